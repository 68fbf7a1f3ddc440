//! Tests of the black-box checks on runs with transactions.

use whitewater_history::analysis::CheckState;
use whitewater_history::history::Source;
use whitewater_history::internal::Assessment;
use whitewater_history::internal::written::{Events, script};
use whitewater_history::txn::Level;

use super::Observed;
use super::strength::{Requirements, RunRequirements};
use super::written::S;

fn check(name: &str, history: Source, consistency: Level) -> Assessment {
    let requirements = RunRequirements::For(Requirements::default());
    let observed =
        Observed { history: Some(history), consistency, requirements, ..Observed::default() };
    observed.checks().into_iter().find(|check| check.name == name).unwrap()
}

/// Two acknowledged appends to `x`, followed by a final read of it through each node.
fn with_final_reads(lists: [&str; 2]) -> Source {
    script(&format!(
        r#"txn [["append","x",1],["append","x",2]] ok
           final
           txn [["r","x",{}]] ok n1
           txn [["r","x",{}]] ok n2"#,
        lists[0], lists[1]
    ))
}

#[test]
fn a_final_read_must_be_current_only_if_the_level_forbids_stale_reads() {
    use CheckState::{Broken, Holds, NotExercised, Undecided};
    let states = |lists, level| {
        ["durability", "agreement"].map(|name| check(name, with_final_reads(lists), level).state)
    };
    for level in [Level::StrictSerializable, Level::StrongSnapshotIsolation] {
        assert_eq!(states(["[1,2]", "[1,2]"], level), [Holds, Holds]);
        assert_eq!(states(["[1,2]", "[]"], level), [Broken, Broken]);
        assert_eq!(states(["[2]", "[2]"], level), [Broken, Holds]);
    }
    for level in [Level::Serializable, Level::SnapshotIsolation, Level::StrongReadCommitted] {
        assert_eq!(states(["[1,2]", "[1,2]"], level), [Holds, Holds]);
        assert_eq!(states(["[1,2]", "[]"], level), [Holds, NotExercised]);
        assert_eq!(states(["[]", "[1,2]"], level), [Holds, NotExercised]);
        assert_eq!(states(["[]", "[]"], level), [Undecided, Holds], "lost or only stale");
    }
}

#[test]
fn every_key_of_a_transaction_needs_a_final_read() {
    let history = |outcome| {
        script(&format!(
            r#"txn [["append","x",1],["append","y",2]] {outcome}
               txn [["append","x",3]] ok
               final
               txn [["r","x",[1,3]]] ok n1"#
        ))
    };
    let found = check("durability", history("ok"), Level::default());
    assert_eq!((found.state, &*found.findings[0].anomaly), (CheckState::Undecided, "unread"));
    assert_eq!(check("durability", history("info"), Level::default()).state, CheckState::Holds);
}

#[test]
fn a_pass_needs_committed_transactions_that_overlap_and_conflict() {
    let strength = |delay_ns: u64, second: &str| {
        let mut events = Events::default();
        for round in 0..10 {
            let (at_ns, second) = (round * S, second.replace('N', &(100 + round).to_string()));
            let first = format!(r#"txn [["r","x",[]],["append","y",{round}]] ok"#);
            events.operation((at_ns, at_ns + 10), &first);
            events.operation((at_ns + delay_ns, at_ns + delay_ns + 10), &format!("txn {second}"));
        }
        check("strength", events.source(), Level::default())
    };
    let conflicting = r#"[["r","y",[]],["append","z",N]] ok"#;
    let enough = strength(5, conflicting);
    assert_eq!(enough.state, CheckState::Holds);
    assert!(enough.summary.contains("20 contended transactions"), "{}", enough.summary);
    for (why, weak) in [
        ("no overlap", strength(20, conflicting)),
        ("other keys", strength(5, r#"[["r","w",[]],["append","z",N]] ok"#)),
        ("only reads are shared", strength(5, r#"[["r","x",[]],["append","z",N]] ok"#)),
        ("aborted", strength(5, &conflicting.replace("ok", "fail"))),
        ("a single step", strength(5, r#"[["append","y",N]] ok"#)),
    ] {
        assert_eq!(weak.state, CheckState::Undecided, "{why}");
        assert!(weak.findings[0].explanation.contains("of the required 20"), "{why}");
    }
}

#[test]
fn a_key_is_stuck_if_every_transaction_that_appends_to_it_fails() {
    let recovery = |outcome: &str| {
        let mut events = Events::default();
        events.phase(28 * S, "recovery");
        for tick in 0..60 {
            let span = (tick * S / 2, tick * S / 2 + 10);
            events.operation(span, &format!(r#"txn [["r","a",[]],["append","b",{tick}]] ok"#));
            events
                .operation(span, &format!(r#"txn [["r","b",[]],["append","a",{tick}]] {outcome}"#));
        }
        check("recovery", events.source(), Level::default())
    };
    assert!(recovery("ok").findings.is_empty());
    let stuck = recovery("fail");
    assert_eq!((stuck.state, stuck.findings[0].key.as_deref()), (CheckState::Broken, Some("a")));
}
