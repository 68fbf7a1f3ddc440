//! Tests the checks that work on status polls alone, without a trace.

use super::script;

#[test]
fn polls_alone_show_two_leaders() {
    let polls = script::poll("n1", 7, "leader") + &script::poll("n2", 7, "leader");
    let verdicts = script::check_with("", &[("status.jsonl", &polls)]);
    verdicts.fires_only("leader-per-term", "two-leaders", "In term 7");
    assert_eq!(verdicts.summary("vote-once"), "no trace");
}

#[test]
fn every_raft_group_has_leaders_of_its_own() {
    let poll = |node: &str, group: &str| {
        let groups = format!(r#"{{"{group}":{{"term":7,"leads":true}}}}"#);
        format!(
            r#"{{"node":"{node}","time_ns":1,"role":"follower","term":7,"commit":0,"applied":0,"groups":{groups}}}"#
        ) + "\n"
    };
    let check = |polls: String| script::check_with("", &[("status.jsonl", &polls)]);
    check(poll("n1", "orders") + &poll("n2", "stock")).none_fires();
    let one = check(poll("n1", "orders") + &poll("n2", "orders"));
    one.fires_only("leader-per-term", "two-leaders", "In term 7 of group orders");
}

/// A server may read its role and its term separately, while it or another node is being elected.
#[test]
fn a_poll_that_mixes_the_role_and_term_of_two_terms_is_not_a_claim() {
    let check = |others: &[(u64, &str)]| {
        let led = script::poll("n2", 7, "leader").repeat(2);
        let others = others.iter().map(|(term, role)| script::poll("n1", *term, role));
        script::check_with("", &[("status.jsonl", &(led + &others.collect::<String>()))])
    };
    check(&[(6, "leader"), (7, "leader"), (7, "leader"), (7, "follower")]).none_fires();
    check(&[(6, "follower"), (7, "leader"), (8, "leader"), (8, "leader")]).none_fires();
    check(&[(7, "follower"), (7, "leader"), (7, "leader"), (8, "leader")]).none_fires();
    check(&[(5, "follower"), (7, "leader"), (7, "leader"), (7, "follower")]).none_fires();
    let fires = [
        [(6, "follower"), (7, "leader"), (7, "follower")],
        [(5, "follower"), (7, "leader"), (8, "follower")],
        [(6, "follower"), (7, "leader"), (7, "leader")],
        [(6, "follower"), (7, "leader"), (8, "follower")],
    ];
    for others in fires {
        check(&others).fires_only("leader-per-term", "two-leaders", "In term 7");
    }
}

#[test]
fn a_node_that_stays_leader_in_a_later_term_claims_that_term() {
    let at = |time_ns: u64, term| {
        let poll = script::poll("n1", term, "leader");
        poll.replace("\"time_ns\":1000000", &format!("\"time_ns\":{time_ns}"))
    };
    let paused = script::poll("n2", 7, "leader") + &at(0, 6) + &at(1, 7) + &at(4_000_000_000, 7);
    script::check_with("", &[("status.jsonl", &paused)]).none_fires();
    let polls = paused + &at(5_000_000_000, 7) + &at(6_000_000_000, 7);
    let verdicts = script::check_with("", &[("status.jsonl", &polls)]);
    verdicts.fires_only("leader-per-term", "two-leaders", "In term 7");
}
