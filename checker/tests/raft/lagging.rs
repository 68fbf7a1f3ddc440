//! One field of a status may trail the others for many polls. That alone is never a violation.

use whitewater_checker::check_events;
use whitewater_checker::run::ranking::signatures;

use super::events::{declared, records};

/// The signatures for a script whose lines are 300 ms apart. `*N` repeats a line, and `NEW` is an
/// index that grows with each line.
fn found(script: &str) -> String {
    let lines = script.split(';').flat_map(|line| {
        let (line, times) = line.split_once('*').unwrap_or((line, "1"));
        std::iter::repeat_n(line, times.parse().unwrap())
    });
    let lines: Vec<_> =
        lines.zip(10..).map(|(it, at)| it.replace("NEW", &at.to_string())).collect();
    let mut polls = records(&lines.join(";"));
    for poll in &mut polls {
        poll.after_ns = poll.line * 300_000_000;
        poll.time_ns = poll.after_ns + 1;
    }
    signatures(&check_events(&declared(&[]), &polls, &[])).join(" ")
}

/// The polls of n1 while it applies entries, for just long enough to settle its state.
fn applying(term: u64, vote: u64) -> String {
    format!("1 status term={term} vote={vote} applied=NEW *4")
}

#[test]
fn a_commit_beside_an_old_term_binds_only_a_node_that_had_not_campaigned() {
    let follows = "2 status term=2 role=follower";
    for role in ["follower", "leader"] {
        let commit = format!("1 status term=2 role={role} commit=5 *30");
        for leads in ["2 status term=3 role=leader last_index=4 *2", "2 leader term=3 last_index=4"]
        {
            assert_eq!(found(&format!("{follows}; {leads}; {commit}")), "");
            assert_eq!(found(&format!("{follows}; {commit}; {leads}")), "", "n2 may be deposed");
            let lacks = found(&format!("{commit}; {follows}; {leads}"));
            assert_eq!(lacks, "leader-completeness/leader-lacks-commit");
        }
        let leads = "2 status term=3 role=leader last_index=4 commit=5 *2";
        assert_eq!(found(&format!("{commit}; {follows}; {leads}")), "", "the last index trails");
    }
}

#[test]
fn a_vote_stays_for_its_term() {
    let voted = applying(2, 3);
    for (vote, signature) in [(0, "vote-once/vote-forgotten"), (2, "vote-once/double-vote")] {
        let changed = applying(2, vote);
        assert_eq!(found(&format!("{voted}; {changed}")), signature);
        // One poll is enough if the vote cannot be from the term before.
        let glimpse =
            |before| found(&format!("1 status {before} *2; 1 status term=2 vote=3; {changed}"));
        assert_eq!(["term=1 vote=2", "term=1 vote=0 last_term=1"].map(glimpse), [signature; 2]);
        assert_eq!(["term=1 vote=3", "term=1 vote=0", "term=2 vote=3"].map(glimpse), [""; 3]);
    }
}

#[test]
fn a_lasting_vote_needs_no_applied_index() {
    let votes = "3 status term=2; 1 status term=2 vote=3 *11; 1 status term=2 vote=2 *11";
    assert_eq!(found(&format!("2 status term=2; {votes}")), "vote-once/double-vote");
    assert_eq!(found(&format!("2 status term=3; {votes}")), "", "the term may trail the vote");
}

#[test]
fn a_term_that_waits_for_the_disk_may_hide_or_replace_the_vote() {
    for (restart, vote) in [("", 0), ("", 1), ("", 2), ("1 restart;", 0), ("1 restart;", 2)] {
        let old = format!("1 status term=2 vote={vote} applied=NEW");
        for waiting in [
            // It applies the entries of the next leader, which may be polled a little later.
            format!("{old} *2; 2 status term=3 role=leader; {old} *30"),
            // It applies entries that it had already.
            format!("{old} last_index=99 *30"),
            format!("3 status term=2 applied=99; {old} *30"),
        ] {
            assert_eq!(found(&format!("{}; {restart} {waiting}", applying(2, 3))), "", "{waiting}");
        }
    }
}

#[test]
fn a_settled_vote_survives_a_restart() {
    let voted = applying(2, 3);
    let after = |before: &str, (term, vote)| {
        found(&format!("{before}; 1 restart; {}", applying(term, vote)))
    };
    for lost in [(2, 0), (1, 0)] {
        assert_eq!(after(&voted, lost), "boot-equals-disk/disk-forgot");
        assert_eq!(after(&format!("{voted}; 1 wiped"), lost), "");
        assert_eq!(after(&voted.replace("*4", "*3"), lost), "");
        let stalled = "3 status term=2; 1 status term=2 vote=3 applied=5 *30";
        assert_eq!(after(stalled, lost), "", "the vote may not have reached the disk");
    }
    assert_eq!([(2, 3), (3, 0), (0, 0)].map(|state| after(&voted, state)), [""; 3]);
}

#[test]
fn a_vote_that_has_not_changed_with_the_term_must_last_longer() {
    let after = |polls: &str| {
        found(&[applying(1, 3), applying(2, 3).replace("*4", polls), applying(2, 2)].join(";"))
    };
    assert_eq!(["*6", "*12"].map(after), ["", "vote-once/double-vote"]);
}

#[test]
fn a_second_leader_may_be_the_only_sign_of_a_later_term() {
    let [first, second] =
        [3, 2].map(|id| format!("{id} status term=2 role=leader; {}", applying(2, id)));
    assert_eq!(found(&format!("{first}; {second}")), "");
}
