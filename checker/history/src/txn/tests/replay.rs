//! The replay must reject wrong orders, because it is what makes a pass trustworthy.

use crate::internal::written::source;
use crate::txn::Level;
use crate::txn::replay::Moment::{self, Begin, Commit};
use crate::txn::replay::replay;

/// Replays sequential transactions, each written as `PROCESS OUTCOME STEPS`. In the order, a digit
/// is a whole transaction, and `a`, `b`, … and `A`, `B`, … are begins and commits.
fn rejection(transactions: &[&str], order: &str, level: Level) -> Option<&'static str> {
    let lines = transactions.iter().flat_map(|text| {
        let [process, outcome, steps] = text.split(' ').collect::<Vec<_>>()[..] else { panic!() };
        ["invoke", outcome].map(|kind| {
            format!("{{\"process\":{process},\"type\":\"{kind}\",\"value\":{steps}}}\n")
        })
    });
    let moments = |letter: u8| match letter {
        b'a'.. => vec![Begin((letter - b'a').into())],
        b'A'.. => vec![Commit((letter - b'A').into())],
        _ => vec![Begin((letter - b'0').into()), Commit((letter - b'0').into())],
    };
    let order: Vec<Moment> = order.bytes().flat_map(moments).collect();
    replay(&source(lines.collect::<String>()).history, &order, level).err().map(|(_, why)| why)
}

#[test]
fn each_rule_rejects_an_order_that_a_weaker_level_or_another_order_accepts() {
    use Level::{ReadCommitted, ReadUncommitted, Serializable, SnapshotIsolation};
    let append = r#"0 ok [["append",1,1]]"#;
    let stale = [append, r#"0 ok [["r",1,[]]]"#];
    let skew = [r#"0 ok [["r",1,[]],["w",2,1]]"#, r#"1 ok [["r",2,null],["append",1,1]]"#];
    let blind = [append, r#"1 ok [["append",1,2]]"#];
    let aborted = [r#"0 fail [["w",1,1]]"#, r#"1 ok [["r",1,1]]"#];
    let unknown = [r#"0 info [["append",1,1]]"#, r#"1 ok [["r",1,[1]]]"#];
    let part = [r#"0 ok [["append",1,1],["append",1,2]]"#, r#"1 ok [["r",1,[1]]]"#];
    for (history, good, bad, reason) in [
        (stale, ("10", Serializable), ("01", Serializable), "different result"),
        (stale, ("01", ReadCommitted), ("01", SnapshotIsolation), "different result"),
        (stale, ("10", Serializable), ("10", Level::StrictSerializable), "a later one"),
        (stale, ("10", Serializable), ("10", Level::StrongSessionSerializable), "its client's"),
        (stale, ("10", Serializable), ("1", Serializable), "outcome"),
        (stale, ("10", Serializable), ("100", Serializable), "twice"),
        (stale, ("10", Serializable), ("1A", Serializable), "out of turn"),
        (skew, ("abAB", SnapshotIsolation), ("abAB", Serializable), "overlaps"),
        (blind, ("01", SnapshotIsolation), ("abAB", SnapshotIsolation), "the same key"),
        (aborted, ("1", ReadUncommitted), ("1", ReadCommitted), "different result"),
        (aborted, ("1", ReadUncommitted), ("01", ReadCommitted), "outcome"),
        (unknown, ("01", Serializable), ("1", Serializable), "different result"),
        (part, ("01", ReadUncommitted), ("01", ReadCommitted), "different result"),
    ] {
        assert_eq!(rejection(&history, good.0, good.1), None, "{history:?} {good:?}");
        let found = rejection(&history, bad.0, bad.1);
        assert!(found.is_some_and(|it| it.contains(reason)), "{history:?} {bad:?}: {found:?}");
    }
}

#[test]
fn read_uncommitted_still_rejects_impossible_reads() {
    let appends = [r#"0 ok [["append",1,1]]"#, r#"0 ok [["append",1,2]]"#];
    for (steps, is_valid) in [
        (r#"[["r",1,[1,2]]]"#, true),
        (r#"[["r",1,[2,1]]]"#, false),
        (r#"[["r",1,[1,7]]]"#, false),
        (r#"[["r",1,"text"]]"#, false),
        (r#"[["append",1,3],["r",1,[1,2]]]"#, false),
        (r#"[["r",1,[1,2,3]],["append",1,3]]"#, false),
        (r#"[["r",2,3],["w",2,3]]"#, false),
    ] {
        let history = [appends[0], appends[1], &format!("1 ok {steps}")];
        assert_eq!(
            rejection(&history, "012", Level::ReadUncommitted).is_none(),
            is_valid,
            "{steps}"
        );
    }
}
