//! Tests that each Raft check fails on a trace that violates its invariant, and passes on one that
//! does not.
//!
//! Traces are written as short scripts. Each case changes one thing in a correct trace, so that the
//! intended check fires. See [`script::found`] for the format of the cases.

use serde_json::json;
use whitewater_history::analysis::CheckState;

use super::script::{self, changed, check};

/// A correct trace with three nodes, an election, a few commands, a kill and a restart.
pub(crate) const CLEAN: &str = "
    1 boot; 2 boot; 3 boot
    1 term 1; 1 vote 1; 1 campaign
    2 term 1; 2 vote 1
    3 term 1; 3 vote 1
    1 leader 1,2 last 0/0; 1 append 1/1..1/1
    2 append 1/1..1/1; 2 durable 1/1; 2 ack 1 1
    1 durable 1/1; 1 commit 1/1 matched 1:1,2:1,3:0; 1 apply 1..1/1; 1 append 2/1..4/1
    3 append 1/1..4/1; 3 durable 4/1; 3 ack 1 4
    1 durable 4/1; 1 commit 4/1 matched 1:4,2:1,3:4; 1 command 2 session 7 sequence 1 fresh
    1 command 3 session 7 sequence 2 fresh; 1 command 4 session 7 sequence 2; 1 apply 2..4/1; 1 begin-read 1 index 4
    1 read 1 index 4 confirmed 1,3
    2 append 2/1..4/1; 2 durable 4/1; 2 ack 1 4; 2 commit 4/1; 2 command 2 session 7 sequence 1 fresh
    2 command 3 session 7 sequence 2 fresh; 2 command 4 session 7 sequence 2; 2 apply 1..4/1; 2 read 0 index 4
    3 commit 4/1; 3 command 2 session 7 sequence 1 fresh; 3 command 3 session 7 sequence 2 fresh
    3 command 4 session 7 sequence 2; 3 apply 1..4/1
    1 append 5/1..6/1; 1 durable 6/1; 1 killed
    2 term 2; 2 vote 2; 2 campaign
    3 term 2; 3 vote 2
    2 leader 2,3 last 4/1; 2 append 5/2..5/2
    3 append 5/2..5/2; 3 durable 5/2; 3 ack 2 5
    2 durable 5/2; 2 commit 5/2 matched 1:0,2:5,3:5; 2 apply 5..5/2
    1 boot term 1 vote 1 last 6/1; 1 term 2; 1 truncate 5 from 6/1; 1 append 5/2..5/2; 1 durable 5/2; 1 ack 2 5
    1 commit 5/2; 1 command 2 session 7 sequence 1 fresh; 1 command 3 session 7 sequence 2 fresh
    1 command 4 session 7 sequence 2; 1 apply 1..5/2
    2 snapshot 5/2; 2 purge 5
";

#[test]
fn a_clean_trace_passes_every_check() {
    let verdicts = check(CLEAN);
    verdicts.none_fires();
    let exercised = "leader-per-term election-quorum vote-once election-restriction log-matching state-machine-safety monotonic \
                  commit-immutable leader-completeness commit-rule durable-first boot-equals-disk read-index \
                  leader-append-only append-entries snapshot exactly-once";
    for name in exercised.split_whitespace() {
        assert_ne!(verdicts.state(name), CheckState::NotExercised, "{name} was not exercised");
    }
}

#[test]
fn two_leaders_of_a_term_are_found_by_traces_and_by_polls() {
    let verdicts = check(&changed(CLEAN, "=> 3 leader 2,3 last 5/2"));
    verdicts.fires("leader-per-term", "two-leaders", "In term 2 n2 became leader");
    verdicts.fires("vote-once", "double-vote", "n2 and n3 both counted the vote of n2");
    let [n2, n3] = verdicts.evidence("leader-per-term") else { panic!("{verdicts}") };
    assert!(n2.starts_with("trace/n2.jsonl:") && n3.starts_with("trace/n3.jsonl:"), "{n2} {n3}");
    let polled = |poll: &str| script::check_with(CLEAN, &[("status.jsonl", poll)]);
    let contradicts = polled(&script::poll("n3", 2, "leader"));
    contradicts.fires("leader-per-term", "two-leaders", "n3 reported being leader");
    polled(&script::poll("n2", 2, "leader")).none_fires();
    polled(&script::poll("n3", 2, "follower")).none_fires();
}

#[test]
fn every_check_finds_violations_of_its_invariant() {
    script::found(CLEAN, FOUND);
}

const FOUND: &str = "
    1 leader 1,2 last 0/0 => 1 leader 1 last 0/0
    only election-quorum minority-leader with the votes of n1; the voters were n1, n2 and n3

    # A deposed leader keeps acting as leader in its successor's term.
    => 3 term 3; 1 term 3; 1 vote 3; 3 vote 3; 3 campaign; 3 leader 1,3 last 5/2; 2 term 3 leads; 2 append 6/3..6/3
    finds leader-per-term two-leaders In term 3 n3 became leader, and 0.0 ms later n2 appended an entry as leader

    => 3 term 3; 1 term 3; 1 vote 3; 3 vote 3; 3 campaign; 3 leader 1,3 last 5/2; 2 term 3; 3 append 6/3..6/3; 2 append 6/3..6/3
    none

    # A second vote in a term, within one boot and across a restart.
    => 3 vote 1
    only vote-once double-vote n3 voted for n2 in term 2, and later

    => 3 killed; 3 boot term 2 last 5/2; 3 vote 1
    finds vote-once double-vote n3 voted for n2 in term 2

    3 vote 2 => 3 durable 4/1
    only vote-once vote-never-given n2 counted the vote of n3 in term 2, but the trace of n3 has no vote in that term

    # The voter was killed after its disk had the vote; its boot line shows it.
    3 vote 2 => 3 killed; 3 boot term 2 vote 2 last 4/1
    none

    3 vote 2 => 3 vote 2 last 4/1 own 5/1
    only election-restriction vote-for-old-log whose log ended at index 4 of term 1; its own ended at index 5 of term 1

    3 vote 2 => 3 vote 2 last 9/1 own 4/2
    only election-restriction vote-for-old-log index 9 of term 1; its own ended at index 4 of term 2

    3 vote 2 => 3 vote 2 last 4/2 own 9/1
    none

    # A different prefix of the same entry.
    => 3 append 6/2..6/2 chain 7; 2 append 6/2..6/2
    finds log-matching logs-diverge The entry at index 6 of term 2

    # n1 keeps its entry of term 1 where the leader has one of term 2, and says that they match.
    1 truncate 5 from 6/1; 1 append 5/2..5/2; 1 durable 5/2; 1 ack 2 5; 1 commit 5/2 => 1 ack 2 5
    finds log-matching unmatched-entry But there n1 has an entry of term 1, and the leader has one of term 2.

    # n1 keeps its entry of term 1 at index 5 and takes the leader's next one.
    1 truncate 5 from 6/1; 1 append 5/2..5/2; 1 durable 5/2; 1 ack 2 5; 1 commit 5/2 => 2 append 6/2..6/2; 1 truncate 6 from 6/1; 1 append 6/2..6/2
    finds log-matching unmatched-entry Before them, at index 5, it has an entry of term 1, and the leader has one of term 2.

    3 ack 2 5 => 3 ack 2 9
    finds log-matching unmatched-entry match up to index 9, but the log of n2 ended at index 5.

    # A follower removes entries that its leader has.
    => 3 truncate 4 from 5/2
    finds append-entries needless-truncate from index 4 on, where it had an entry of term 1. n2, the leader of term 2, has the same entry.
    finds commit-immutable commit-removed n3 removed its log from index 4 on, although it had committed up to 4

    # Entries are removed and not replaced.
    => 1 truncate 5 from 5/2; 1 term 3; 1 vote 3 last 5/2 own 4/1
    finds append-entries removed-for-nothing n1 removed its log from index 5 to 5 and took part in the election of term 3 without those entries

    => 1 term 3; 1 vote 3 last 5/2
    none

    # The node was killed before it could replace them.
    => 1 append 6/2..6/2; 1 truncate 6 from 6/2; 1 killed; 1 boot term 2 last 6/2; 1 term 3; 1 vote 3 last 6/2
    none

    1 term 2 => 1 term 2; 1 commit 5/1
    finds append-entries commit-beyond-match committed up to index 5, where it had an entry of term 1. n2, the leader of term 2, has one of term 2

    2 apply 5..5/2 => 2 apply 5..5/2 state 9
    finds state-machine-safety states-diverge the same log, and states with hashes

    3 apply 1..4/1 => 3 apply 1..4/3
    finds state-machine-safety states-diverge entries of terms 1 and 3

    2 snapshot 5/2 => 2 snapshot 5/2 state 3
    only state-machine-safety state-changed the same log, and states with hashes

    # Terms and indexes that decrease.
    1 boot term 1 vote 1 last 6/1 => 1 boot term 0 last 6/1
    finds monotonic term-lower-at-start n1 was in term 1 and is in term 0 now
    finds boot-equals-disk disk-forgot it was in term 0, although it had been in term 1

    => 1 term 0
    finds monotonic term-went-back and is in term 0 now

    => 3 commit 3/1
    finds monotonic commit-went-back had committed up to 4 and now

    => 1 apply 4..4/1
    finds monotonic applied-out-of-order applied 4 to 4 when 6

    => 3 apply 5..5/2
    finds monotonic applied-uncommitted applied up to 5, but had committed only

    2 commit 4/1 => 2 commit 4/2
    finds commit-immutable commit-replaced At index 4 n1 committed an entry of term 1

    2 leader 2,3 last 4/1 => 2 leader 2,3 last 3/1
    finds leader-completeness leader-lacks-commit When n2 was elected leader of term 2, its log ended at index 3

    1 killed => 1 commit 6/1 matched 1:6,2:6,3:0; 1 killed
    finds leader-completeness leader-lacks-commit index 6 of term 1 was committed

    # The deposed leader learns of the commit when its successor already leads.
    2 leader 2,3 last 4/1 => 2 leader 2,3 last 4/1; 1 commit 6/1 matched 1:6,2:6,3:0
    finds leader-completeness leader-lacks-commit its log ended at index 4

    => 3 term 3; 3 truncate 5 from 5/2; 3 append 5/1..6/1; 3 vote 3; 3 leader 2,3 last 6/1
    finds leader-completeness leader-lacks-commit had an entry of term 1 there

    # Commits that break the commit rule.
    2 commit 5/2 matched 1:0,2:5,3:5 => 2 commit 4/1 matched 1:0,2:5,3:5
    finds commit-rule old-term-committed n2 committed index 4 of term 1 by counting replicas, as leader of term 2

    2 commit 5/2 matched 1:0,2:5,3:5 => 2 commit 5/2 matched 1:0,2:5,3:4
    only commit-rule minority-commit with match indexes n1 0, n2 5, n3 4; the voters were n1, n2 and n3

    2 durable 5/2 => 2 campaign
    finds commit-rule undurable-commit n2 counted itself for index 5, but its log was durable only up to 4

    # Entries that are acknowledged or applied before they are durable.
    3 durable 5/2 => 3 campaign
    only durable-first not-durable n3 acknowledged up to index 5 when its log was durable only up to 4

    => 3 append 6/2..6/2; 3 commit 6/2; 3 apply 5..6/2
    only durable-first not-durable n3 applied up to index 6 when its log was durable only up to 5

    # A disk that loses data.
    1 boot term 1 vote 1 last 6/1 => 1 boot term 1 last 6/1
    finds boot-equals-disk disk-forgot its vote for n1 in term 1 was gone

    1 boot term 1 vote 1 last 6/1 => 1 boot term 1 vote 2 last 6/1
    finds boot-equals-disk disk-forgot its vote in term 1 was for n2, not for n1

    1 boot term 1 vote 1 last 6/1 => 1 boot term 1 vote 1 last 3/1
    finds boot-equals-disk disk-forgot its log ended at index 3 of term 1, although it had applied

    1 boot term 1 vote 1 last 6/1 => 1 boot term 1 vote 1 last 5/1
    finds boot-equals-disk disk-forgot although it had been durable up to index 6

    => 2 killed; 2 boot term 2 vote 2 last 5/2
    only boot-equals-disk disk-forgot its snapshot ended at index 0, although it had written one up to 5

    # A disk may hold more than the node had logged.
    1 boot term 1 vote 1 last 6/1 => 1 boot term 1 vote 1 last 9/1
    none

    1 boot term 1 vote 1 last 6/1 => 1 boot term 2 last 6/1
    none

    # A later leader's snapshot replaced the log, and the node died before it wrote that leader's term.
    => 1 append 6/2..8/2; 1 durable 8/2; 1 killed; 1 boot term 2 snapshot 7/3
    none

    => 1 append 6/2..8/2; 1 durable 8/2; 1 killed; 1 boot term 2 snapshot 7/2
    finds boot-equals-disk disk-forgot although it had been durable up to index 8

    # A later leader had truncated the log, and the node died before it logged that.
    1 boot term 1 vote 1 last 6/1 => 1 boot term 2 last 5/2
    none

    1 boot term 1 vote 1 last 6/1 => 1 boot term 2 last 4/1
    none

    => 2 killed; 2 boot term 2 vote 2 snapshot 5/2
    none

    # Reads that break the ReadIndex rules.
    1 read 1 index 4 confirmed 1,3 => 1 read 1 index 4 confirmed 1
    only read-index read-unconfirmed served a read at index 4 with round 1 confirmed by n1; the voters were n1, n2 and n3

    2 read 0 index 4 => 2 read 0 index 5
    only read-index read-too-early read at index 5, but had applied only up to 4

    2 append 5/2..5/2 => 2 append 5/2..5/2; 2 read 1 index 4 confirmed 2,3
    only read-index read-before-commit n2 in term 2 read at index 4, which is from an earlier term

    1 read 1 index 4 confirmed 1,3 => 1 read 1 index 4 confirmed 1,3; 1 read 2 index 3 confirmed 1,3
    only read-index read-went-back read at 3 in round 2 and at 4 in round 1

    1 read 1 index 4 confirmed 1,3 => 1 read 1 index 4 confirmed 1,3; 1 begin-read 1 index 4
    only read-index read-round-reused let a read wait for heartbeat round 1, although round 1 was already answered

    # Reads share the round that begins after them.
    1 read 1 index 4 confirmed 1,3 => 1 begin-read 1 index 4; 1 read 1 index 4 confirmed 1,3; 1 begin-read 2 index 4
    none

    # A read confirmed in an earlier term as leader may be logged in the next one.
    => 2 stepdown; 2 term 3; 2 vote 2; 2 campaign; 3 term 3; 3 vote 2; 2 leader 2,3 last 5/2; 2 read 9 index 5 confirmed 2,3
    none

    => 2 truncate 5 from 5/2
    finds leader-append-only leader-truncates n2 removed its

    => 2 append 5/2..6/2
    only leader-append-only leader-overwrites n2 wrote index 5 when its log ended at 5, as leader of term 2

    => 2 append 6/1..6/1
    only leader-append-only foreign-term n2 appended entries of terms 1 to 1

    2 snapshot 5/2 => 2 snapshot 6/2
    only snapshot snapshot-ahead n2 wrote a snapshot up to index 6, but had applied only up to 5

    2 purge 5 => 2 purge 6
    only snapshot purged-too-early n2 purged its log up to 6, but its snapshot covers only up to 5

    => 2 install 4/1
    only snapshot snapshot-went-back n2 installed a snapshot up to index 4, but had already applied up to 5

    => 3 install 5/2; 3 append 6/2..6/2; 3 durable 6/2
    none

    1 command 4 session 7 sequence 2 => 1 command 4 session 7 sequence 2 fresh
    finds exactly-once applied-twice took effect at index 3 (logged by n1) and again at index 4

    2 command 3 session 7 sequence 2 fresh => 2 command 3 session 7 sequence 2
    only exactly-once nodes-disagree n2 ignored it as a duplicate
";

/// These cases assert only the state of a check.
#[test]
fn a_violation_is_reported_only_by_the_right_check() {
    let with = |change: &str| check(&changed(CLEAN, change));
    // A killed leader may have logged the entry in lines that are missing.
    let killed = with("3 ack 2 5 => 3 ack 2 9; 2 killed; 2 boot term 2 vote 2 last 5/2");
    assert_ne!(killed.state("log-matching"), CheckState::Broken);
    // A follower that keeps and commits its own entry violates Log Matching instead.
    let kept = with(
        "1 truncate 5 from 6/1; 1 append 5/2..5/2; 1 durable 5/2; 1 ack 2 5; 1 commit 5/2 => 1 ack 2 5; 1 commit 5/1",
    );
    assert_eq!(kept.state("append-entries"), CheckState::Holds);
    assert_eq!(kept.state("log-matching"), CheckState::Broken);
}

#[test]
fn a_commit_that_a_follower_never_had_is_found_if_its_trace_continues() {
    let undurable = changed(CLEAN, "3 append 5/2..5/2; 3 durable 5/2; 3 ack 2 5 =>");
    check(&changed(&undurable, "=> 3 commit 4/1")).fires_only(
        "commit-rule",
        "undurable-commit",
        "n2 counted n3 for entries up to index 5 of term 2",
    );
}

/// n3 is replaced by a node with an empty disk, which receives the log again.
#[test]
fn only_a_replacement_node_may_start_with_an_empty_disk() {
    let again = "3 term 2; 3 append 1/1..5/2; 3 durable 5/2; 3 commit 5/2; 3 apply 1..5/2";
    let cases = "
        => 3 killed; 3 boot joins; AGAIN
        none

        # The replaced node's vote in this term does not bind the new node.
        => 3 killed; 3 boot joins; AGAIN; 3 vote 1
        none

        => 3 killed; 3 boot
        finds boot-equals-disk disk-forgot its log ended at index 0 of term 0
        finds monotonic term-lower-at-start n3 was in term 2 and is in term 0 now

        # From then on it must keep its data like any other node.
        => 3 killed; 3 boot joins; AGAIN; 3 killed; 3 boot term 2 last 4/1
        finds boot-equals-disk disk-forgot although it had applied up to 5";
    script::found(CLEAN, &cases.replace("AGAIN", again));
}

/// The deposed leader serves a read, and claims that a majority confirmed its round.
#[test]
fn a_read_that_misses_another_leaders_commit_is_found() {
    let alive = changed(CLEAN, "1 killed =>");
    let commit = "2 commit 5/2 matched 1:0,2:5,3:5";
    let (begin, serve) = ("1 begin-read 2 index 4", "1 read 2 index 4 confirmed 1,3; 1 killed");
    let cases = format!(
        "{commit} => {commit}; {begin}; {serve}
        only read-index read-missed-commit n1 in term 1 served a read that began in term 1 at index 4, but before it began, n2 had logged entry 5/2 (index/term) as committed

        # The read may miss entries that are committed after it began.
        {commit} => {begin}; {commit}; {serve}
        none"
    );
    script::found(&alive, &cases);
}

/// The simulator found this case with seed 289.
#[test]
fn a_read_that_the_old_leader_confirmed_may_be_logged_by_the_new_one() {
    let late = changed(CLEAN, "2 apply 1..4/1; 2 read 0 index 4 => 2 apply 1..3/1");
    let change = "2 append 5/2..5/2 => 2 append 5/2..5/2; 2 apply 4..4/1; 2 read 0 index 4";
    check(&changed(&late, change)).none_fires();
}

/// If a later read misses a write, the traces decide the anomaly: a lost write if none shows it
/// taking effect, and otherwise a stale read.
#[test]
fn traces_distinguish_a_lost_write_from_a_stale_read() {
    let check = |sequence: u64| {
        let written = written(sequence, 5, [90, 91]);
        let read = |kind: &str, time_ns: u64| json!({"process": 2, "type": kind, "f": "read", "key": "k", "value": null, "time_ns": time_ns, "node": "n1"});
        let history = format!("{written}{}\n{}\n", read("invoke", 92), read("ok", 93));
        script::check_with(CLEAN, &[("history.jsonl", &history)])
    };
    check(1).fires("linearizability", "stale-read", "shows that it was applied at index");
    check(3).fires("linearizability", "lost-write", "and no trace shows that it was applied");
}

/// A write whose command belongs to the session in the trace.
fn written(sequence: u64, value: u64, times_ns: [u64; 2]) -> String {
    let event = |(kind, time_ns)| {
        let event = json!({
            "process": 1, "type": kind, "f": "write", "key": "k", "value": value, "time_ns": time_ns,
            "node": "n1", "command": [7, sequence],
        });
        format!("{event}\n")
    };
    ["invoke", "ok"].into_iter().zip(times_ns).map(event).collect()
}

#[test]
fn a_command_that_was_acknowledged_and_never_applied_is_found() {
    let check = |sequences: std::ops::RangeInclusive<u64>| {
        let history = sequences.map(|it| written(it, it, [2 * it, 2 * it + 1])).collect::<String>();
        script::check_with(CLEAN, &[("history.jsonl", &history)])
    };
    check(1..=2).none_fires();
    let verdicts = check(1..=3);
    verdicts.fires_only(
        "exactly-once",
        "acknowledged-not-applied",
        "n1 answered command 3 of session 7 with success",
    );
    assert!(verdicts.evidence("exactly-once")[0].starts_with("history.jsonl:6: {"));
}
