//! Witnesses for registers: the dependencies between operations, and the explanation of each
//! anomaly.
//!
//! In a subset of a history, a cas whose expected value has a missing writer is treated as a plain
//! write of its new value. This only weakens the cas. A valid order of the whole history,
//! restricted to the subset, is still valid: a write fits anywhere, and every other operation that
//! needs a value has all its possible writers in the subset. A violation in the subset therefore
//! proves one in the whole history, and a witness does not need to include an entire chain of cas
//! operations.

use super::calls::{Call, Codes, Effect, NIL, RegisterMachine, register_calls};
use crate::history::{Function, History, NEVER, Operation, Outcome, Value};
use crate::linear::machine::Problem;
use crate::linear::witness::{Case, Explanation, Object, Wording, words};
use crate::object::{ByElement, by_invocation};
use crate::sorting::SharedSort;

pub(crate) struct RegisterObject<'a> {
    history: &'a History,
    codes: Codes,
    writers: Vec<Call>,
    by_value: ByElement,
}

impl<'a> RegisterObject<'a> {
    pub(crate) fn new(history: &'a History, operations: &[u32]) -> Self {
        let mut writers = register_calls(history, operations);
        writers.retain(|call| call.leaves().is_some());
        let left = writers.iter().map(|call| (call.leaves().unwrap_or(NIL), call.index));
        let by_value = ByElement::new(left);
        RegisterObject { history, codes: Codes::new(history, operations), writers, by_value }
    }

    fn calls(&self, operations: &[u32]) -> Vec<Call> {
        let mut calls = register_calls(self.history, operations);
        for index in self.unexplained(&calls) {
            let call = &mut calls[index];
            (call.effect, call.a, call.b) = (Effect::Write, call.b, NIL);
        }
        calls
    }

    /// Returns the positions of the cas calls whose expected value has a writer outside `calls`.
    fn unexplained(&self, calls: &[Call]) -> Vec<usize> {
        let overwriting = Overwriting::new(calls);
        let is_unexplained = |call: &Call| {
            call.effect == Effect::Cas && !self.has_writers(calls, &overwriting, call)
        };
        (0..calls.len()).filter(|&index| is_unexplained(&calls[index])).collect()
    }

    /// Whether `calls` include every writer that `call` may have read from. Without its real
    /// writer, the call could wrongly be matched with another.
    fn has_writers(&self, calls: &[Call], overwriting: &Overwriting, call: &Call) -> bool {
        let Some(value) = call.needs() else { return true };
        let newest = overwriting.newest_before(call.invoked);
        let stays = |index: &u32| calls.binary_search_by_key(index, |call| call.index).is_ok();
        let writers = self.by_value.get(value);
        // Keep at least one writer, or the reader would appear to see a value that was never
        // written.
        (writers.is_empty() || writers.iter().any(stays))
            && writers.iter().all(|index| {
                let writer = &self.history[*index];
                // A writer may be omitted if it began too late or was certainly overwritten.
                writer.invoked > call.returned || writer.completed < newest || stays(index)
            })
    }

    /// Whether a rejected cas ("the value was not `a`") can stay in the subset `kept`. It can if no
    /// omitted operation could have changed the value. It also can if `a` has a single writer and
    /// was certainly present both before and after the rejection, because then the whole history is
    /// invalid anyway.
    fn negative_stays(&self, negative: &Call, kept: &[Call]) -> bool {
        if self.by_value.get(negative.a).len() == 1 && negative.a != NIL {
            let before = kept
                .iter()
                .filter(|call| call.leaves().or(call.needs()) == Some(negative.a))
                .any(|call| call.returned < negative.invoked);
            let after = kept
                .iter()
                .filter(|call| call.needs() == Some(negative.a))
                // An operation with an unknown outcome proves nothing.
                .any(|call| call.invoked > negative.returned && !call.is_optional());
            if before && after {
                return true;
            }
        }
        let newest = kept
            .iter()
            .filter(|call| call.leaves() == Some(negative.a) && call.returned < negative.invoked)
            .map(|call| call.invoked)
            .max()
            .unwrap_or(0);
        self.writers.iter().all(|writer| {
            writer.leaves() == Some(negative.a)
                || writer.invoked > negative.returned
                || writer.returned < newest
                || kept.iter().any(|call| call.index == writer.index)
        })
    }
}

impl Object for RegisterObject<'_> {
    type Machine = RegisterMachine;

    fn problem(&self, operations: &[u32]) -> Problem<RegisterMachine> {
        RegisterMachine::problem(&self.calls(operations))
    }

    fn words(&self, _machine: &RegisterMachine, state: u32) -> String {
        self.history.values.words(self.codes.value(state))
    }

    /// Removes a reader if any writer that it may have read from is missing.
    fn close(&self, operations: &[u32]) -> Option<Vec<u32>> {
        let mut calls = self.calls(operations);
        loop {
            let overwriting = Overwriting::new(&calls);
            let has_writers = |call: &&Call| self.has_writers(&calls, &overwriting, call);
            let kept: Vec<Call> = calls.iter().filter(has_writers).copied().collect();
            let kept: Vec<Call> = kept
                .iter()
                .filter(|call| call.effect != Effect::NotEqual || self.negative_stays(call, &kept))
                .copied()
                .collect();
            if kept.len() == calls.len() {
                return Some(calls.iter().map(|call| call.index).collect());
            }
            calls = kept;
        }
    }

    /// Adds the direct writers of the values that the operations observed.
    fn complete(&self, operations: &[u32]) -> Vec<u32> {
        let calls = register_calls(self.history, operations);
        let seen = calls.iter().filter_map(Call::needs);
        let writers = seen.flat_map(|value| self.by_value.get(value));
        by_invocation(operations.iter().chain(writers).copied().collect())
    }

    fn is_start_known(&self, operations: &[u32]) -> bool {
        let calls = self.calls(operations);
        // If a call observed the initial value, that value is part of the proof.
        if calls.iter().any(|call| call.needs() == Some(NIL)) {
            return true;
        }
        let last = calls.iter().map(|call| call.returned).filter(|&at| at != NEVER).max();
        self.writers.iter().all(|writer| {
            Some(writer.invoked) > last || operations.binary_search(&writer.index).is_ok()
        })
    }

    fn explain(&self, case: &Case<'_>) -> Explanation {
        let mut explanation = explain(case);
        let calls = register_calls(self.history, case.operations);
        for call in self.unexplained(&calls).into_iter().map(|index| &calls[index]) {
            explanation.explanation.push_str(&format!(
                " When {} took effect the value was {}; how it had got there does not matter here.",
                case.describe(call.index),
                self.history.values.words(self.codes.value(call.a)),
            ));
        }
        explanation
    }
}

fn explain(case: &Case<'_>) -> Explanation {
    const NOUNS: Wording = Wording {
        unmade: [
            "A client saw a value that was never written.",
            "saw a value that no client ever wrote",
        ],
        failed: [
            "A client saw the value of a write that had been reported as failed.",
            "saw #, and no other operation invoked by then writes that value",
        ],
        early: [
            "A client saw a value before its write was invoked.",
            "saw #, and no client had begun to write # by then",
        ],
    };
    let blocked = case.blocked();
    if blocked.outcome == Outcome::Rejected && seen(blocked).is_none_or(|saw| saw == blocked.value)
    {
        return wrong_rejection(case);
    }
    let Some(value) = seen(blocked).filter(|_| case.is_blocked) else {
        return case.fallback("");
    };
    let makes = |_: u32, operation: &Operation| match operation.outcome {
        Outcome::Fail | Outcome::Rejected => operation.written() == Some(value),
        _ => left(operation) == Some(value),
    };
    let is_initial = value == case.initial;
    if !is_initial
        && let Some(explanation) =
            case.explain_unwritten(&NOUNS, &words::value(case.history, value), makes)
    {
        return explanation;
    }
    let early = case.whole().filter(|(_, operation)| {
        left(operation) == Some(value) && operation.invoked < blocked.completed
    });
    let early = early.map(|(index, _)| index).collect();
    let older = Older { case, value, is_initial, early };
    let is_update = blocked.function == Function::Cas && blocked.outcome == Outcome::Ok;
    let explanation = is_update.then(|| two_updates(case, &older)).flatten();
    explanation.or_else(|| replaced(case, &older)).unwrap_or_else(|| case.fallback(""))
}

/// The completed writers in return order, each with the latest invocation so far.
struct Overwriting(Vec<(u32, u32)>);

impl Overwriting {
    fn new(calls: &[Call]) -> Overwriting {
        let mut writers: Vec<(u32, u32)> = calls
            .iter()
            .filter(|call| call.leaves().is_some() && !call.is_optional())
            .map(|call| (call.returned, call.invoked))
            .collect();
        writers.sort_unstable();
        for index in 1..writers.len() {
            writers[index].1 = writers[index].1.max(writers[index - 1].1);
        }
        Overwriting(writers)
    }

    /// Returns the latest invocation among the writers that returned before `position`. Any writer
    /// that returned before that invocation had been overwritten by `position`.
    fn newest_before(&self, position: u32) -> u32 {
        let returned = self.0.partition_point(|&(at, _)| at < position);
        returned.checked_sub(1).map_or(0, |last| self.0[last].1)
    }
}

fn seen(operation: &Operation) -> Option<Value> {
    match (operation.function, operation.outcome) {
        (Function::Read, Outcome::Ok) => Some(operation.value),
        (Function::Cas, Outcome::Ok) => Some(operation.value),
        (Function::Cas, Outcome::Rejected) if operation.saw != Value::UNTOLD => Some(operation.saw),
        _ => None,
    }
}

/// The value that an operation writes, if it may have changed the register.
fn left(operation: &Operation) -> Option<Value> {
    match (operation.function, operation.outcome) {
        (_, Outcome::Fail | Outcome::Rejected) => None,
        (Function::Write, _) => Some(operation.value),
        (Function::Cas, _) if operation.value != operation.second => Some(operation.second),
        (Function::Delete, _) => Some(Value::NIL),
        _ => None,
    }
}

fn wrong_rejection(case: &Case<'_>) -> Explanation {
    let blocked = case.blocked();
    let expected = words::value(case.history, blocked.value);
    let headline = "A compare-and-set was rejected although the value was the expected one.";
    let text = case.describe_capitalized(case.blocked);
    if seen(blocked).is_some() {
        let explanation = format!("{text} was rejected, and saw {expected}, which it expected.");
        return Explanation::new("wrong-rejection", headline, explanation);
    }
    if !case.is_blocked {
        return case.fallback("");
    }
    let others: Vec<u32> = case.others().map(|(index, _)| index).collect();
    let others = match others.as_slice() {
        [] => String::new(),
        several => format!(", in every order of {}", case.several(several)),
    };
    let explanation = format!(
        "{text} was rejected without an error, which means that the value was different. But the \
         value was {expected} for the whole duration of the operation{others}.",
    );
    Explanation::new("wrong-rejection", headline, explanation)
}

/// Explains a lost update in which two cas operations succeeded on a value that was written once.
fn two_updates(case: &Case<'_>, older: &Older<'_>) -> Option<Explanation> {
    let other = case.others().find(|(_, operation)| {
        operation.function == Function::Cas
            && operation.outcome == Outcome::Ok
            && operation.value == older.value
            && left(operation).is_some()
    })?;
    let in_set = |index: &u32| case.operations.binary_search(index).is_ok();
    let writers: Vec<u32> = older.early.iter().copied().filter(in_set).collect();
    let was_there = match (older.is_initial, writers.as_slice()) {
        (true, []) => "the key's initial value".to_owned(),
        (false, &[writer]) => format!("which only {} had written", case.describe(writer)),
        _ => return None,
    };
    let explanation = format!(
        "{} and {} both succeeded on {}, {was_there}: the first to take effect replaced it, so the other \
         overwrote an update that it had not seen.",
        case.describe_capitalized(other.0),
        case.describe(case.blocked),
        words::value(case.history, older.value),
    );
    Some(Explanation::new(
        "lost-update",
        "Two compare-and-sets succeeded on the same value.",
        explanation,
    ))
}

struct Older<'a> {
    case: &'a Case<'a>,
    value: Value,
    /// The value is the key's initial value.
    is_initial: bool,
    /// The writers of the value that began before the blocked operation ended.
    early: Vec<u32>,
}

impl Older<'_> {
    /// Returns the writers that the blocked operation may have read from, because the witness does
    /// not certainly overwrite them. `RegisterObject::close` keeps all of them in the witness.
    fn possible(&self) -> Vec<u32> {
        let case = self.case;
        let is_overwritten = |writer: &Operation| {
            case.others().any(|(_, other)| {
                left(other).is_some()
                    && other.ended_before(case.blocked())
                    && writer.ended_before(other)
            })
        };
        let early = self.early.iter().copied();
        early.filter(|&index| !is_overwritten(case.operation(index))).collect()
    }

    /// Returns a clause that says why the value is older than the one written by `newer`, or `None`
    /// if that is not certain.
    fn than(&self, newer: u32) -> Option<String> {
        let case = self.case;
        let (operation, label) = (case.operation(newer), case.label(newer));
        let possible = self.possible();
        if possible.iter().all(|&writer| case.operation(writer).ended_before(operation)) {
            let before = |&&index: &&u32| case.operation(index).ended_before(operation);
            let last = self.early.iter().filter(before);
            return match last.max_by_key(|&&index| case.operation(index).completed) {
                Some(&writer) => Some(format!(
                    ", which is older: {} had ended before {label} began",
                    case.describe(writer)
                )),
                None => self.is_initial.then(|| ", the key's initial value".to_owned()),
            };
        }
        let [writer] = possible.as_slice() else { return None };
        if self.is_initial || *writer == newer {
            return None;
        }
        if operation.function == Function::Cas && operation.value == self.value {
            return Some(format!(", which {label} had replaced"));
        }
        let has_shown = |(_, other): &(u32, &Operation)| {
            seen(other) == Some(self.value) && other.ended_before(operation)
        };
        // Shrinking may have found a proof without this read. If the value has only one writer, any
        // read of it shows that this writer had taken effect.
        let outside = || case.whole().filter(has_shown).last().filter(|_| self.early.len() == 1);
        let (reader, _) = case.others().find(has_shown).or_else(outside)?;
        let reader = case.describe(reader);
        Some(format!(", which is older: {reader} had shown it before {label} began"))
    }
}

/// Evidence that the register held another value before the blocked operation began.
#[derive(Clone, Copy)]
struct Newer {
    shown_by: u32,
    value: Value,
    is_writer: bool,
}

/// Finds the operations that wrote or observed another value and ended before the blocked one
/// began. Writes come first, and later ones before earlier ones.
fn newer_values(case: &Case<'_>, value: Value) -> Vec<Newer> {
    let ended = case.others().filter(|(_, operation)| operation.ended_before(case.blocked()));
    let shown = ended.filter_map(|(index, operation)| {
        let left = left(operation);
        let value = left.or(seen(operation))?;
        Some(Newer { shown_by: index, value, is_writer: left.is_some() })
    });
    let mut newer: Vec<Newer> = shown.filter(|newer| newer.value != value).collect();
    let completed = |newer: &Newer| case.operation(newer.shown_by).completed;
    newer.order_by_key(|newer| std::cmp::Reverse((newer.is_writer, completed(newer))));
    newer
}

/// Explains a value that had already been replaced, as a stale read, a lost write or a disagreement
/// about order.
fn replaced(case: &Case<'_>, older: &Older<'_>) -> Option<Explanation> {
    let newer = newer_values(case, older.value);
    for &newer in &newer {
        if newer.is_writer {
            if let Some(reason) = older.than(newer.shown_by) {
                return Some(acknowledged(case, older, newer, &reason));
            }
            continue;
        }
        // The argument must hold for every possible writer of the newer value.
        let mut writers = case
            .others()
            .filter(|(_, operation)| left(operation) == Some(newer.value))
            .map(|(index, _)| Some((index, older.than(index)?)));
        if newer.value != case.initial
            && let Some(Some((writer, reason))) = writers.next()
            && writers.all(|reason| reason.is_some())
        {
            return Some(shown(case, older, newer, writer, &reason));
        }
    }
    newer.into_iter().find_map(|newer| split(case, older, newer))
}

/// Explains that the blocked operation saw the value from before an acknowledged write.
fn acknowledged(case: &Case<'_>, older: &Older<'_>, newer: Newer, reason: &str) -> Explanation {
    let got = words::value(case.history, older.value);
    let explanation = case.acknowledged(newer.shown_by, &format!(" and got {got}{reason}"));
    if case.blocked().function == Function::Cas && case.blocked().outcome == Outcome::Ok {
        let headline = "A compare-and-set succeeded on a value older than an acknowledged one.";
        return Explanation::new("lost-update", headline, explanation + UNSEEN_UPDATE);
    }
    let value = words::value(case.history, newer.value);
    let shows = |_: u32, operation: &Operation| seen(operation) == Some(newer.value);
    let replaces = |_: u32, operation: &Operation| {
        left(operation).is_some_and(|left| left != newer.value && left != older.value)
    };
    let headlines = [
        "A client read a value older than an acknowledged one.",
        "A write was acknowledged and then lost.",
        "A write was acknowledged, and no later read shows it.",
    ];
    case.explain_missing(headlines, (newer.shown_by, &value, explanation), shows, replaces)
}

const UNSEEN_UPDATE: &str = " It overwrote an update that it had not seen.";

/// Explains that another client had already read a newer value.
fn shown(
    case: &Case<'_>,
    older: &Older<'_>,
    newer: Newer,
    writer: u32,
    reason: &str,
) -> Explanation {
    let explanation = format!(
        "{} had shown {}, from {}. {} and got {}{reason}.",
        case.describe_capitalized(newer.shown_by),
        words::value(case.history, newer.value),
        case.describe(writer),
        case.began(newer.shown_by),
        words::value(case.history, older.value),
    );
    if case.blocked().function == Function::Cas && case.blocked().outcome == Outcome::Ok {
        let headline = "A compare-and-set succeeded on a value older than one already read.";
        return Explanation::new("lost-update", headline, explanation + UNSEEN_UPDATE);
    }
    let headline = "A client read a value after another had read a newer one.";
    Explanation::new("stale-read", headline, explanation)
}

/// Explains that reads observed two concurrent writes in both orders.
fn split(case: &Case<'_>, older: &Older<'_>, newer: Newer) -> Option<Explanation> {
    let &[own] = older.possible().as_slice() else { return None };
    let mut writers = case.others().filter(|(_, operation)| left(operation) == Some(newer.value));
    let (other, None) = (writers.next()?.0, writers.next()) else { return None };
    let overlap = !case.history.ended_before(own, other) && !case.history.ended_before(other, own);
    if !overlap || older.is_initial || newer.value == case.initial || own == other {
        return None;
    }
    // Find a read of the other value that began after this value had been present.
    let shows_own =
        |index: u32, operation: &Operation| index == own || seen(operation) == Some(older.value);
    let (first, then) = case.others().find_map(|(then, reader)| {
        if then == other || seen(reader) != Some(newer.value) {
            return None;
        }
        let mut before = case.others().filter(|(_, before)| before.ended_before(reader));
        let first = before.find(|&(index, operation)| shows_own(index, operation))?;
        Some((first.0, then))
    })?;
    let value = |value| words::value(case.history, value);
    let after = |index: u32, writer: u32| {
        if index == writer {
            format!("after {} had ended", case.label(writer))
        } else {
            format!("after {} had seen the other", case.describe(index))
        }
    };
    let explanation = format!(
        "{} and {} overlapped, so either may be the newer. But {} got {}, and began {}; and {} got {}, and \
         began {}. So both orders were seen.",
        case.describe_capitalized(own),
        case.describe(other),
        case.describe(then),
        value(newer.value),
        after(first, own),
        case.describe(case.blocked),
        value(older.value),
        after(newer.shown_by, other),
    );
    Some(Explanation::new(
        "split-read",
        "Reads disagree about which of two values is newer.",
        explanation,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::internal::written::{lines, source};

    /// Returns the subset of `operations` that `close` keeps.
    fn closed(events: &[&str], operations: &[u32]) -> Option<Vec<u32>> {
        let history = source(lines(events)).history;
        RegisterObject::new(&history, history.by_key().operations(0)).close(operations)
    }

    /// The delete may have come between the write and the rejection.
    #[test]
    fn a_rejection_goes_with_what_may_have_been_its_reason_unless_the_value_was_surely_there() {
        let events = [
            "0 invoke write 1",
            "1 invoke delete null",
            "0 ok write 1",
            "0 invoke cas [1,9]",
            "0 fail cas [1,9]",
            "0 invoke cas [1,2]",
            "1 ok delete null",
        ];
        assert_eq!(closed(&events, &[0, 2, 3]), Some(vec![0, 3]), "the last cas may do nothing");
        let ended = [&events[..], &["0 ok cas [1,2]"]].concat();
        assert_eq!(closed(&ended, &[0, 2, 3]), Some(vec![0, 2, 3]));
    }
}
