//! Formats operations, values and durations for explanations.

pub(crate) use crate::history::shortened;
use crate::history::{Function, History, NEVER_NS, Operation, OperationKind, Outcome, Value};

/// The most steps of a transaction that are shown.
const STEPS_MAX: usize = 12;

/// Formats an operation and its result, as in `read → 37`, `write 41` or `cas 3 → 5 rejected, saw
/// 4`.
pub fn operation(history: &History, operation: &Operation) -> String {
    let text = match operation.kind() {
        OperationKind::SingleKey => single_key(history, operation),
        OperationKind::Transaction => transaction(history, operation),
        OperationKind::Custom => history.custom(operation).map(|it| it.text).unwrap_or_default(),
    };
    match operation.outcome {
        Outcome::Info => format!("{text} (outcome unknown)"),
        Outcome::Fail => format!("{text} (failed)"),
        Outcome::Ok | Outcome::Rejected => text,
    }
}

fn transaction(history: &History, operation: &Operation) -> String {
    let steps = history.steps(operation);
    let shown = steps.iter().take(STEPS_MAX).map(|step| history.step_text(operation, step));
    let text = shown.collect::<Vec<_>>().join("; ");
    match steps.len() {
        0 => "empty transaction".to_owned(),
        1..=STEPS_MAX => text,
        all => format!("{text}; … ({all} steps)"),
    }
}

fn single_key(history: &History, operation: &Operation) -> String {
    let first = value(history, operation.value);
    let second = value(history, operation.second);
    match operation.function {
        Function::Read => match operation.outcome {
            Outcome::Ok => format!("read → {first}"),
            _ => "read".to_owned(),
        },
        Function::Dequeue => match operation.outcome {
            Outcome::Ok if operation.value == Value::NIL => "dequeue → empty".to_owned(),
            Outcome::Ok => format!("dequeue → {first}"),
            _ => "dequeue".to_owned(),
        },
        Function::Drain => match operation.outcome {
            Outcome::Ok if operation.part().is_none() => "drain → nothing".to_owned(),
            Outcome::Ok => format!("drain → {first}"),
            _ => "drain".to_owned(),
        },
        Function::Contains => match operation.outcome {
            Outcome::Ok if operation.second.number() == Some(1) => {
                format!("contains {first} → yes")
            }
            Outcome::Ok => format!("contains {first} → no"),
            _ => format!("contains {first}"),
        },
        Function::Cas => match operation.outcome {
            Outcome::Rejected if operation.saw == Value::UNTOLD => {
                format!("cas {first} → {second} rejected")
            }
            Outcome::Rejected => {
                format!("cas {first} → {second} rejected, saw {}", value(history, operation.saw))
            }
            _ => format!("cas {first} → {second}"),
        },
        Function::Delete | Function::Acquire | Function::Release => {
            operation.function.word().to_owned()
        }
        Function::Add if operation.new_sum().is_some() => format!("add {first} → {second}"),
        function => format!("{} {first}", function.word()),
    }
}

pub(crate) fn value(history: &History, value: Value) -> String {
    shortened(&history.values.words(value))
}

pub(crate) fn client(operation: &Operation) -> String {
    format!("client {}", operation.process)
}

/// The time from the end of `before` to the start of `after`, in nanoseconds. Returns `None` if the
/// history has no timestamps, or if the gap is under a microsecond, which may be due to a coarse
/// clock.
pub(crate) fn gap_ns(history: &History, before: &Operation, after: &Operation) -> Option<u64> {
    if !history.has_times || before.completed_at_ns == NEVER_NS {
        return None;
    }
    after.invoked_at_ns.checked_sub(before.completed_at_ns).filter(|&gap| gap >= 1_000)
}

pub(crate) fn capital(text: &str) -> String {
    let mut letters = text.chars();
    match letters.next() {
        Some(first) => first.to_uppercase().chain(letters).collect(),
        None => String::new(),
    }
}

/// Joins items as `A`, `A and B` or `A, B and C`.
pub(crate) fn listed(items: &[String]) -> String {
    match items {
        [] => String::new(),
        [alone] => alone.clone(),
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}

/// Formats a duration with about three significant digits.
pub(crate) fn duration(nanoseconds: u64) -> String {
    let milliseconds = nanoseconds as f64 / 1e6;
    match milliseconds {
        ms if ms >= 10_000.0 => format!("{:.1} s", ms / 1e3),
        ms if ms >= 100.0 => format!("{ms:.0} ms"),
        ms if ms >= 1.0 => format!("{ms:.1} ms"),
        ms => format!("{ms:.3} ms"),
    }
}

#[cfg(test)]
mod tests {
    use super::duration;

    #[test]
    fn durations_read_well() {
        assert_eq!(duration(208_400_000), "208 ms");
        assert_eq!(duration(2_340_000), "2.3 ms");
        assert_eq!(duration(1_000), "0.001 ms");
        assert_eq!(duration(12_340_000_000), "12.3 s");
    }
}
