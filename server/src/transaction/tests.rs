//! Tests transactions on a state machine.

use super::*;
use crate::command::Command;
use crate::machine::{Machine, Reply};

/// Parses steps such as `a b+1`, which reads `a` and appends `1` to `b`.
pub(crate) fn transaction(command: (SessionId, u64), text: &str) -> Transaction {
    let step = |word: &str| match word.split_once('+') {
        Some((key, suffix)) => Step::new(key.into(), Some(suffix.to_owned().into())),
        None => Step::new(word.into(), None),
    };
    Transaction::new(0, command, text.split(' ').map(step).collect())
}

/// Applies a transaction. Returns its reads with `-` for an absent key, or why it failed.
pub(crate) fn apply(machine: &mut Machine, transaction: &Transaction) -> String {
    let reply = machine.apply(machine.applied() + 1, &transaction.encode()).reply;
    let Reply::Effect(effect) = &reply else { return format!("{reply:?}") };
    let text = |read: Option<Bytes>| read.map_or("-".into(), |it| it.escape_ascii().to_string());
    match Verdict::from_effect(effect) {
        Some(Verdict::Committed(reads)) => {
            reads.into_iter().map(text).collect::<Vec<_>>().join(" ")
        }
        Some(Verdict::Aborted) => "aborted".into(),
        None => format!("{effect:?}"),
    }
}

#[test]
fn a_read_sees_the_earlier_steps_of_its_transaction() {
    let mut machine = Machine::default();
    assert_eq!(apply(&mut machine, &transaction((0, 0), "a a+1 a b+2 a+3")), "- 1");
    assert_eq!(apply(&mut machine, &transaction((0, 0), "a b c")), "13 2 -");
}

#[test]
fn a_retry_gets_the_first_reads_even_after_a_snapshot() {
    let mut machine = Machine::default();
    machine.apply(1, &Command::OpenSession { time_ms: 0, expiry_ms: 1 }.encode());
    let first = transaction((1, 1), "a a+1 a");
    assert_eq!(apply(&mut machine, &first), "- 1");
    apply(&mut machine, &transaction((0, 0), "a+2"));
    let mut restarted = Machine::default();
    restarted.load(&machine.save()).unwrap();
    assert_eq!(apply(&mut restarted, &first), "- 1");
    assert_eq!(restarted.get("a").unwrap(), "12");
    assert_eq!(apply(&mut restarted, &transaction((9, 1), "a+3")), "UnknownSession");
}

#[test]
fn a_transaction_that_exceeds_a_limit_changes_nothing() {
    let mut machine = Machine::default();
    apply(&mut machine, &transaction((0, 0), &format!("a+{}", "x".repeat(VALUE_BYTES_MAX))));
    let hash = machine.state_hash();
    for steps in ["b+1 a+1", "b+1 a b"] {
        let expected = format!("TooLong {{ bytes: {} }}", VALUE_BYTES_MAX + 1);
        assert_eq!(apply(&mut machine, &transaction((0, 0), steps)), expected);
    }
    assert_eq!(machine.state_hash(), hash);
}

/// Both are stored in data folders.
#[test]
fn the_encodings_are_pinned() {
    let entry = transaction((3, 4), "a b+x").encode();
    assert_eq!(*entry, *b"\x02\x00\x03\x04\x02\x01a\x00\x01b\x01\x01x\x00");
    let result = Verdict::Committed(vec![None, Some("x".into())]).to_effect();
    assert_eq!(result, Effect::Written { previous: Some("\x02\x00\x01\x01x".into()) });
}

#[test]
fn the_decoder_of_earlier_builds_rejects_a_transaction() {
    let error = Command::decode(&transaction((0, 0), "a+1").encode()).unwrap_err();
    assert!(matches!(error, DecodeError::Version { found: 2, .. }), "{error}");
}
