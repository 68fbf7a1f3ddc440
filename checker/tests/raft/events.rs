//! Each check fails on a small history of a third-party server's events, and passes on a similar
//! one that its source's guarantees can explain.

use serde_json::{Map, Value};
use whitewater_checker::recording::fault::{FaultRecord, Scope};
use whitewater_checker::recording::raft_event::Guarantee::{self, Complete, Durable};
use whitewater_checker::recording::raft_event::{EventKind, EventRecord, EventSources, Source};
use whitewater_checker::{check_events, enabled_checks};
use whitewater_history::analysis::{Analysis, CheckState};

const BOTH: &[Guarantee] = &[Complete, Durable];

/// Parses events such as `1 vote term=2 peer=3; 1 restart; 2 status commit=7`. Each has its own
/// time window. `restart` starts the node's next boot, and lists are in JSON.
pub(crate) fn records(script: &str) -> Vec<EventRecord> {
    let (mut boots, mut records) = ([1; 6], Vec::new());
    for (line, text) in (1..).zip(script.split(';')) {
        let words: Vec<&str> = text.split_whitespace().collect();
        let node: usize = words[0].parse().unwrap();
        let source = match words[1] {
            "restart" => {
                boots[node] += 1;
                continue;
            }
            "status" => Source::Status,
            "wiped" if words.len() == 2 => Source::Runner,
            _ => Source::Log,
        };
        let mut fields = Map::from_iter([("event".to_owned(), words[1].into())]);
        for (name, text) in words[2..].iter().map(|word| word.split_once('=').unwrap()) {
            let value = serde_json::from_str(text).ok().filter(|_| !name.ends_with("hash"));
            fields.insert(name.to_owned(), value.unwrap_or(text.into()));
        }
        let event = serde_json::from_value(Value::Object(fields)).unwrap();
        let times = (line * 10, line * 10 + 5);
        records.push(EventRecord::new((node as u64, boots[node]), (source, line), times, event));
    }
    records
}

pub(crate) fn declared(guarantees: &[Guarantee]) -> EventSources {
    let mut declared = EventSources::default();
    declared.add_source(Source::Log, guarantees);
    declared.add_event(Source::Log, EventKind::SnapshotInstalled, ["index"]);
    declared
}

fn signatures(analysis: &Analysis) -> Vec<String> {
    whitewater_checker::run::ranking::signatures(analysis)
}

fn check(guarantees: &[Guarantee], script: &str) -> Analysis {
    check_events(&declared(guarantees), &records(script), &[])
}

#[track_caller]
fn is_clean(guarantees: &[Guarantee], script: &str) {
    assert_eq!(signatures(&check(guarantees, script)), [""; 0], "{script}");
}

/// Each `<good|bad>` in the script selects a text. The check must hold with the first ones and fail
/// with the second ones. Every guarantee must be necessary, and the check's declared needs met.
#[track_caller]
fn detects(signature: &str, guarantees: &[Guarantee], script: &str) {
    let [good, bad] = [0, 1].map(|choice| {
        let part = |(at, text): (usize, &'_ str)| match at % 2 {
            0 => text.to_owned(),
            _ => text.split('|').nth(choice).unwrap().to_owned(),
        };
        script.split(['<', '>']).enumerate().map(part).collect::<String>()
    });
    let name = signature.split('/').next().unwrap();
    is_clean(guarantees, &good);
    let clean = check(guarantees, &good);
    let result = clean.checks.iter().find(|check| check.name == name).unwrap();
    assert_eq!(result.state, CheckState::Holds, "{result:?}");
    let found = signatures(&check(guarantees, &bad));
    assert!(found.iter().any(|it| it == signature), "{found:?}");
    for removed in guarantees {
        let fewer: Vec<Guarantee> = guarantees.iter().copied().filter(|it| it != removed).collect();
        let found = signatures(&check(&fewer, &bad));
        assert!(!found.iter().any(|it| it == signature), "it does not need {removed:?}");
    }
    let mut seen = EventSources::default();
    records(&bad).iter().for_each(|record| seen.observe(record));
    let support = enabled_checks(&declared(guarantees), &seen);
    assert_eq!(support.iter().find(|it| it.name == name).unwrap().missing, None);
}

#[test]
fn a_late_boot_line_is_compared_only_with_votes_from_before_its_process() {
    let forgets = |guarantees, script, started_ns| {
        let mut events = records(script);
        events.last_mut().unwrap().started_ns = started_ns;
        !signatures(&check_events(&declared(guarantees), &events, &[])).is_empty()
    };
    assert!(!forgets(&[], "2 vote_received term=3 peer=1; 1 boot term=2", None), "a first boot");
    let late = "1 restart; 2 vote_received term=3 peer=1; 1 boot term=2";
    assert!(!forgets(&[], late, Some(10)) && forgets(&[], late, Some(26)));
    assert!(forgets(&[Complete], late, Some(10)), "the line was written in time");
    let both =
        "2 vote_received term=3 peer=1; 1 restart; 2 vote_received term=4 peer=1; 1 boot term=2";
    assert!(forgets(&[], both, Some(20)), "a later vote hides no earlier one");
}

#[test]
fn a_term_has_one_leader() {
    detects("leader-per-term/two-leaders", &[], "1 leader term=2; 2 leader term=<3|2>");
    let without_terms = "1 campaign term=2; 1 leader; 2 campaign term=<3|2>; 2 leader";
    detects("leader-per-term/two-leaders", &[Complete], without_terms);
}

#[test]
fn a_node_votes_once_unless_an_unused_vote_was_lost_in_a_crash() {
    let twice = "vote-once/double-vote";
    detects(twice, &[], "1 vote term=2 peer=2; 1 vote term=2 peer=<2|3>");
    detects(twice, &[Durable], "1 vote term=2 peer=2; 1 restart; 1 vote term=2 peer=<2|3>");
    detects(twice, &[], "2 vote_received term=2 peer=1; 3 vote_received term=<3|2> peer=1");
    is_clean(BOTH, "1 vote term=2 peer=2; 1 wiped; 1 restart; 1 boot term=0; 1 vote term=2 peer=3");
}

#[test]
fn a_received_vote_was_cast() {
    let script = "1 term term=1; 3 vote term=2 peer=2; <1 vote term=2 peer=2;|> \
        2 vote_received term=2 peer=1; 1 term term=3";
    detects("vote-once/vote-never-given", &[Complete], script);
}

#[test]
fn a_leader_has_a_majority() {
    let minority = "election-quorum/minority-leader";
    let received = "1 config voters=[1,2,3]; 1 campaign term=2; 1 vote_received term=2 peer=1; \
        <1 vote_received term=2 peer=3;|> 1 leader term=2";
    detects(minority, &[Complete], received);
    detects(minority, &[Complete], "1 config voters=[1,2,3]; 1 leader term=2 vote_count=<2|1>");
    let joint = "1 config voters=[1,2] old_voters=[1,3]; 1 leader term=2 peers=[1,2<,3|>]";
    detects(minority, &[Complete], joint);
    let installed =
        "1 config voters=[2,3]; 1 snapshot_installed index=9; 1 leader term=2 peers=[1,2]";
    is_clean(&[Complete], installed);
    is_clean(&[Complete], "1 config voters=[1,2,3]; 1 gap; 1 leader term=2 vote_count=1");
    is_clean(&[Complete], "1 config voters=[1,2,3]; 1 config; 1 leader term=2 vote_count=1");
    is_clean(&[Complete], "1 config voters=[1,2,3]; 1 campaign term=2; 1 leader term=2");
}

#[test]
fn the_voters_traces_show_whether_a_leader_has_a_majority() {
    let script = "1 config index=1 voters=[1,2,3]; 2 term term=1; 3 term term=1; \
        2 vote term=2 peer=<1|3>; 1 leader term=2 last_index=1; 2 term term=3; 3 term term=3";
    detects("election-quorum/minority-leader", &[Complete], script);
    let change = FaultRecord { scope: Some(Scope::Members), ..FaultRecord::default() };
    let events = records(&script.replace("<1|3>", "3"));
    assert_eq!(signatures(&check_events(&declared(BOTH), &events, &[change])), [""; 0]);
}

#[test]
fn votes_go_to_candidates() {
    let script = "2 campaign term=1; <2 campaign term=2;|> 1 vote term=2 peer=2; 2 term term=3";
    detects("vote-for-candidate/vote-without-campaign", &[Complete], script);
    is_clean(BOTH, "2 campaign term=1 seq=1; 1 vote term=2 peer=2; 2 term term=3 seq=3");
    is_clean(BOTH, "2 term term=1; 1 vote term=2 peer=2; 2 term term=3");
}

#[test]
fn votes_go_to_logs_that_are_up_to_date() {
    let old = "election-restriction/vote-for-old-log";
    let vote = "1 vote term=3 peer=2 last_index=5 last_term=2";
    detects(old, &[], &format!("{vote} candidate_index=9 candidate_term=<2|1>"));
    detects(old, &[Durable], &format!("{vote}; 2 campaign term=3 last_index=<5|4> last_term=2"));
}

#[test]
fn copies_of_an_entry_are_equal_and_follow_the_same_entry() {
    let hashes = "1 append index=3 entry_term=2 hash=a; 2 append index=3 entry_term=2 hash=<a|b>";
    detects("log-matching/logs-diverge", &[], hashes);
    let previous = "1 append index=2 entry_term=2; 1 append index=3 entry_term=2; \
        2 append index=2 entry_term=<2|1>; 2 append index=3 entry_term=2";
    detects("log-matching/logs-diverge", &[Complete], previous);
    let replaced = previous.replace("<2|1>;", "1; 2 snapshot_installed index=2;");
    is_clean(BOTH, &replaced);
}

#[test]
fn state_machines_agree() {
    let diverge = "state-machine-safety/states-diverge";
    detects(diverge, &[], "1 apply index=3 state_hash=a; 2 apply index=3 state_hash=<a|b>");
    detects(diverge, &[], "1 apply index=3 hash=a; 2 apply index=3 hash=<a|b>");
}

#[test]
fn terms_and_indexes_only_grow() {
    detects("monotonic/term-went-back", &[], "1 term term=3; 1 follower term=<3|2>");
    let restarted = "1 term term=3; 1 restart; 1 term term=<3|2>";
    detects("monotonic/term-lower-at-start", &[Durable], restarted);
    detects("monotonic/commit-went-back", &[], "1 commit index=3; 1 commit index=<4|2>");
    detects("monotonic/applied-out-of-order", &[], "1 apply index=3; 1 apply index=<5|3>");
    let skipped = "1 apply first_index=1 index=3; 1 apply first_index=<4|5> index=6";
    detects("monotonic/applied-out-of-order", &[Complete], skipped);
}

#[test]
fn polled_indexes_only_grow_within_a_boot() {
    detects("monotonic/commit-went-back", &[], "1 status commit=5; 1 status commit=<5|4>");
    detects("monotonic/applied-went-back", &[], "1 status applied=5; 1 status applied=<6|4>");
    is_clean(BOTH, "1 status term=2 commit=5; 1 restart; 1 status term=2 commit=4");
    let mut overlapping = records("1 status commit=5; 1 status commit=4");
    overlapping[1].after_ns = overlapping[0].after_ns;
    assert_eq!(signatures(&check_events(&declared(&[]), &overlapping, &[])), [""; 0]);
}

#[test]
fn committed_entries_stay() {
    let replaced = "1 commit index=3 entry_term=2; 2 commit index=3 entry_term=<2|1>";
    detects("commit-immutable/commit-replaced", &[], replaced);
    let removed = "1 boot commit=5 last_index=9; 1 truncate index=<6|5>";
    detects("commit-immutable/commit-removed", &[], removed);
    // The state machine may get an entry before the log has replaced its own.
    is_clean(
        BOTH,
        "1 append index=3 entry_term=1; 1 apply index=3 entry_term=2; 1 truncate index=3",
    );
}

#[test]
fn leaders_have_the_committed_entries() {
    let lacks = "leader-completeness/leader-lacks-commit";
    detects(lacks, &[], "2 leader term=3 last_index=<5|4>; 1 commit term=2 index=5");
    let campaign = "2 campaign term=3 last_index=<5|4> last_term=2; 2 leader term=3";
    detects(lacks, &[Complete], &format!("1 boot term=2 commit=5; {campaign}"));
    let polls = "1 status term=2 commit=5; 1 status term=2; 2 status term=2 role=follower; \
        2 status term=3 role=leader; 2 status term=3 role=leader last_index=<6|4>";
    detects(lacks, &[], polls);
    // The commit may belong to a later term than the poll or the last line shows.
    is_clean(BOTH, "1 status term=2 commit=5; 1 status term=4; 2 leader term=3 last_index=4");
    let late = "2 campaign term=3 last_index=4 last_term=2; 1 term term=2; 1 apply index=5; \
        2 leader term=3";
    is_clean(BOTH, late);
}

#[test]
fn a_majority_has_a_committed_entry_on_disk() {
    let script = "1 boot last_index=1; 2 boot last_index=1; 3 boot last_index=1; \
        1 config index=1 voters=[1,2,3]; 1 durable index=2; <2 durable index=2;|> \
        1 commit index=2; 2 durable index=2; 3 durable index=2";
    detects("commit-rule/minority-commit", &[Complete], script);
}

#[test]
fn nodes_agree_on_the_membership() {
    let script = "1 config index=4 voters=[1,2]; 1 apply index=4; \
        2 config index=4 voters=[1,<2|3>]; 2 apply index=5";
    detects("members-agree/members-differ", &[Complete], script);
    is_clean(BOTH, &script.replace("<2|3>];", "3]; 2 append index=4 entry_term=2;"));
}

#[test]
fn entries_are_durable_before_they_are_acknowledged() {
    let script = "1 durable index=3; <1 durable index=4;|> 1 ack index=4";
    detects("durable-first/not-durable", &[Complete], script);
    is_clean(BOTH, "1 durable index=3 seq=1; 1 ack index=4 seq=3");
    is_clean(BOTH, "1 durable index=3; 1 apply index=4");
}

#[test]
fn a_restarted_node_has_what_was_durable() {
    let forgot = "boot-equals-disk/disk-forgot";
    detects(forgot, &[Durable], "1 vote term=3 peer=2; 1 restart; 1 boot term=3 vote=<2|0>");
    detects(forgot, &[], "2 vote_received term=3 peer=1; 1 restart; 1 boot term=<3|2>");
    let entries = "1 term term=2; 1 durable index=5 entry_term=2; 1 restart; \
        1 boot term=2 last_index=<6|4> last_term=2";
    detects(forgot, &[Durable], entries);
    is_clean(BOTH, "1 vote term=3 peer=2; 1 restart; 1 boot term=3");
    is_clean(&[], "2 vote_received term=3 peer=1; 1 wiped; 1 restart; 1 boot term=0");
    is_clean(&[], "1 vote_received term=3 peer=1; 1 restart; 1 boot term=2");
    // A later leader may have truncated the entries of an earlier term.
    is_clean(BOTH, &entries.replace("boot term=2 last_index=<6|4>", "boot term=3 last_index=4"));
}

#[test]
fn leaders_only_append() {
    let start = "1 leader term=2 last_index=4 last_term=1; 1 append term=2 index=5 entry_term=2";
    let truncates = format!("{start}; 1 truncate term=<3|2> index=5");
    detects("leader-append-only/leader-truncates", &[Complete], &truncates);
    let overwrites = format!("{start}; 1 append term=2 index=<6|5> entry_term=2");
    detects("leader-append-only/leader-overwrites", &[Complete], &overwrites);
    is_clean(BOTH, &format!("{start}; 1 truncate index=5"));
}

#[test]
fn snapshots_move_forward_and_cover_purged_entries() {
    let purge = "1 snapshot_written index=5; 1 purge index=<5|6>";
    detects("snapshot/purged-too-early", &[Complete], purge);
    detects(
        "snapshot/snapshot-went-back",
        &[],
        "1 apply index=5; 1 snapshot_installed index=<9|4>",
    );
    let ahead = "1 apply first_index=1 index=5; 1 snapshot_written index=<5|6>";
    detects("snapshot/snapshot-ahead", &[Complete], ahead);
    is_clean(BOTH, "1 boot term=1; 1 purge index=6");
}

#[test]
fn a_check_without_its_events_names_them() {
    let analysis = check(&[], "1 vote term=2 peer=2");
    let result = |name| analysis.checks.iter().find(|check| check.name == name).unwrap();
    assert_eq!(result("vote-once").state, CheckState::Holds);
    assert_eq!(result("vote-for-candidate").state, CheckState::NotExercised);
    let missing = "it needs `campaign` events and the guarantee `complete`";
    assert_eq!(result("vote-for-candidate").summary, missing);
    assert_eq!(result("read-index").summary, "it needs the bundled server's trace");
}

#[test]
fn a_boot_has_the_membership_of_its_snapshot() {
    let change = "1 config index=5 voters=[1,2]; 1 apply index=9; 1 term term=1; 1 restart; \
                  1 boot last_index=9";
    let script = format!("{change} snapshot_index=7 voters=[1,2<|,3>]");
    detects("members-agree/members-rolled-back", &[Complete], &script);
    is_clean(BOTH, &format!("{change} snapshot_index=4 voters=[1,2,3]"));
    is_clean(
        BOTH,
        &format!("{change} snapshot_index=7 voters=[1,2,3]; 2 config index=8 voters=[1,2,3]"),
    );
}

#[test]
fn an_entry_that_no_node_traced_may_be_a_change() {
    let is_rolled_back = |before: &str, after: &str| {
        let script = format!(
            "1 config index=5 voters=[1,2]; 1 apply index=5; {before}; 1 restart; B last_index=9; {after}"
        );
        let script = script.replace('B', "1 boot snapshot_index=5 last_term=2 voters=[1,2,3]");
        let script = script.replace('A', "append entry_term=2").replace('T', "term term=3");
        signatures(&check_events(&declared(&[Complete]), &records(&script), &[]))
            .contains(&"members-agree/members-rolled-back".to_owned())
    };
    assert!(is_rolled_back("1 A index=9; 1 T", "1 T"));
    assert!(!is_rolled_back("1 A index=8; 1 T", "1 T"), "both lines of the entry may be lost");
    assert!(!is_rolled_back("1 A index=9", "1 T"), "the `config` line may have been next");
    assert!(is_rolled_back("1 T", "2 A index=9; 2 T"), "another node has the same entry");
    assert!(!is_rolled_back("1 T", "2 append entry_term=3 index=9; 2 T"), "it was replaced");
    let again = "1 A index=10; 1 T; 1 restart; B last_index=10";
    assert!(!is_rolled_back("1 T", again), "the entry is still in the log");
}

#[test]
fn the_voters_of_an_idle_node_survive_a_restart() {
    let is_rolled_back = |polls: usize, last_index: u64| {
        let leader = format!("1 status role=leader voters=[1,2] applied=5 last_index={last_index}");
        let restarted = "2 status voters=[1,2,3] applied=5; ".repeat(polls);
        let script =
            format!("{leader}; 2 status voters=[1,2] applied=5; 2 restart; {restarted}{leader}");
        let mut polls = records(&script);
        for poll in &mut polls {
            poll.after_ns = poll.line * 500_000_000;
            poll.time_ns = poll.after_ns + 1;
        }
        signatures(&check_events(&declared(&[]), &polls, &[]))
            == ["members-agree/members-rolled-back"]
    };
    assert!(is_rolled_back(8, 5));
    assert!(!is_rolled_back(5, 5), "the fields may be read at different times");
    assert!(!is_rolled_back(8, 6), "the change may be in an entry that the node had not synced");
}

#[test]
fn the_voters_in_a_status_survive_a_restart() {
    let is_rolled_back = |index: &str, step_ms: u64, rest: &str| {
        let script = format!(
            "1 status role=leader voters=[1,2] I=5; 2 status voters=[1,2] I=5; 2 restart; \
             2 status voters=[1,2,3] I=6; 2 status voters=[1,2,3] I=8; {rest}"
        );
        let mut polls = records(&script.replace('I', index));
        for poll in &mut polls {
            poll.after_ns = poll.line * step_ms * 1_000_000;
            poll.time_ns = poll.after_ns + 1;
        }
        signatures(&check_events(&declared(&[]), &polls, &[]))
            == ["members-agree/members-rolled-back"]
    };
    let (same, changed) =
        ("1 status role=leader voters=[1,2] I=9", "1 status role=leader voters=[1,2,3] I=10");
    assert!(is_rolled_back("applied", 400, same));
    assert!(!is_rolled_back("applied", 100, same), "the fields may be read at different times");
    assert!(!is_rolled_back("applied", 400, changed), "the node was the first to show a change");
    assert!(!is_rolled_back("applied", 400, &same.replace('9', "7")), "the leader may be deposed");
    assert!(is_rolled_back("commit", 1_100, &format!("{same}; {changed}")));
    assert!(!is_rolled_back("commit", 1_100, same), "the node may be replaying its log");
    assert!(!is_rolled_back(
        "commit",
        1_100,
        &format!("{same}; 2 status voters=[1,2] I=9; {changed}")
    ));
}

#[test]
fn a_restarted_node_may_replay_a_change_that_was_reversed() {
    let script = "L voters=[1,2,3] applied=9; L voters=[1,2] applied=20; 2 status voters=[1,2] applied=5; \
                  2 restart; F applied=6; F applied=8; L voters=[1,2] applied=30";
    let script =
        script.replace('L', "1 status role=leader").replace('F', "2 status voters=[1,2,3]");
    let mut polls = records(&script);
    for poll in &mut polls {
        poll.after_ns = poll.line * 400_000_000;
        poll.time_ns = poll.after_ns + 1;
    }
    assert!(signatures(&check_events(&declared(&[]), &polls, &[])).is_empty());
}

#[test]
fn a_follower_that_keeps_up_has_the_voters_of_its_leader() {
    let script =
        "L commit=2; L commit=3; L commit=4; F applied=5; L commit=6; F applied=7; L commit=9";
    let differs = |script: &str, step_ms: u64| {
        let script = script.replace('L', "1 status role=leader term=2 voters=[1,2,3]");
        let mut polls = records(&script.replace('F', "2 status term=2 voters=[1,2]"));
        for poll in &mut polls {
            poll.after_ns = poll.line * step_ms * 1_000_000;
            poll.time_ns = poll.after_ns + 1;
        }
        let found = signatures(&check_events(&declared(&[]), &polls, &[]));
        found.iter().any(|it| it == "members-agree/members-differ")
    };
    assert!(differs(script, 200));
    assert!(!differs(script, 100), "the fields may be read at different times");
    assert!(!differs(script, 400), "the polls may have missed a change");
    for (from, to, why) in [
        ("applied=5", "applied=3", "the follower was catching up"),
        ("applied=7", "applied=5", "the follower was cut off"),
        ("F applied", "F commit", "the follower may be replaying its log"),
        ("L commit", "L applied=1 commit", "the leader has not applied the change yet"),
        (
            "L commit",
            "L commit=9 applied",
            "the follower may not have the leader's last change yet",
        ),
        ("F", "2 status term=3 voters=[1,2]", "it follows a later leader"),
        ("F", "4 status term=2 voters=[1,2]", "it is no voter"),
        ("F", "2 status term=2 voters=[1,2,3]", "they agree"),
        (
            "L commit=9",
            "1 status role=leader term=2 voters=[1,2] commit=9",
            "it showed a change first",
        ),
    ] {
        assert!(!differs(&script.replace(from, to), 200), "{why}");
    }
}
