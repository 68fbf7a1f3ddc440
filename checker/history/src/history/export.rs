//! Writes a history as Jepsen's `history.edn`, for use with Knossos or another checker.
//!
//! Keys become `[key value]` tuples as in `jepsen.independent`, unless there is only one unnamed
//! object. Transactions are written as Elle expects them. A rejected cas keeps the value that it saw in `:saw`. The nemesis's events are omitted.
//! If equal timestamps make operations concurrent, no `:index` is written, because it would order
//! them.

use std::io::{self, Write};

use serde_json::Value as Json;

use super::{Function, History, NEVER, Operation, OperationKind, Outcome, Step, Value};

/// Writes all client operations, one map per line, in real-time order.
pub fn edn(history: &History, out: &mut dyn Write) -> io::Result<()> {
    let mut events: Vec<(u32, u32, bool)> = Vec::with_capacity(2 * history.operations.len());
    // A drain is written once, for its first element, with the list of all elements.
    let is_written = |operation: &Operation| {
        operation.function != Function::Drain
            || operation.second.number().is_none_or(|part_index| part_index == 0)
    };
    for (index, operation) in history.operations.iter().enumerate() {
        if !is_written(operation) {
            continue;
        }
        if !history.lacks_invocations {
            events.push((operation.invoked, index as u32, true));
        }
        if operation.completed != NEVER {
            events.push((operation.completed, index as u32, false));
        } else if operation.kind() == OperationKind::Transaction {
            // Its process may go on, so write the `info`. Its position does not matter.
            events.push((operation.invoked, index as u32, false));
        }
    }
    events.sort_unstable_by_key(|&(position, index, is_call)| (position, index, !is_call));
    let one_object = history.keys() == 1 && history.key(0).is_empty();
    let mut out = io::BufWriter::new(out);
    for key in 0..history.keys() as u32 {
        let initial = history.initial(key);
        if initial != Value::NIL {
            let value = text(&history.values.json(initial));
            let key = match one_object {
                true => String::new(),
                false => format!(", :key {}", Json::from(history.key(key))),
            };
            writeln!(out, "{{:process :init, :type :ok, :f :init{key}, :value {value}}}")?;
        }
    }
    for (number, (_, index, is_invocation)) in events.into_iter().enumerate() {
        let operation = &history[index];
        let key = text(&Json::from(history.key(operation.key)));
        let value = || value(history, index, is_invocation);
        let (f, value) = match operation.kind() {
            OperationKind::Transaction => ("txn", steps(history, operation, is_invocation)),
            OperationKind::Custom => {
                ("custom", format!("{}, :key {key}", custom(history, operation)))
            }
            OperationKind::SingleKey => (
                name(operation),
                match history.is_single_key() {
                    true if one_object => value(),
                    true => format!("[{key} {}]", value()),
                    false => format!("{}, :key {key}", value()),
                },
            ),
        };
        let (kind, time) = match (is_invocation, operation.outcome) {
            (true, _) => ("invoke", operation.invoked_at_ns),
            (false, Outcome::Info) => ("info", operation.invoked_at_ns),
            (false, outcome) => (outcome.word(), operation.completed_at_ns),
        };
        let mut fields: Vec<String> = Vec::new();
        fields.extend((!history.has_ties).then(|| format!(":index {number}")));
        fields.extend(history.has_times.then(|| format!(":time {time}")));
        let process = operation.process;
        fields.push(format!(":type :{kind}, :process {process}, :f :{f}, :value {value}"));
        fields.extend(match (operation.outcome, operation.saw) {
            _ if is_invocation => None,
            // Without an error, a failed cas could be read as a mismatch.
            (Outcome::Fail, _) => Some(":error :no-effect".to_owned()),
            // Jepsen's `fail` says nothing about the value, so mark the mismatch explicitly.
            (Outcome::Rejected, Value::UNTOLD) => Some(":rejected true".to_owned()),
            (Outcome::Rejected, saw) => Some(format!(":saw {}", text(&history.values.json(saw)))),
            _ => None,
        });
        writeln!(out, "{{{}}}", fields.join(", "))?;
    }
    out.flush()
}

fn name(operation: &Operation) -> &'static str {
    match operation.new_sum() {
        Some(_) => "add-and-get",
        None if operation.is_batch() => Function::Dequeue.word(),
        None => operation.function.word(),
    }
}

fn steps(history: &History, operation: &Operation, is_invocation: bool) -> String {
    let show = |value: Value| text(&history.values.json(value));
    let has_results = !is_invocation && operation.outcome == Outcome::Ok;
    let step = |step: &Step| {
        let (f, value) = match (step.function, history.list(step)) {
            (Function::Read, _) if !has_results => ("r", "nil".to_owned()),
            (Function::Read, Some(list)) => {
                let elements: Vec<String> = list.iter().map(|&element| show(element)).collect();
                ("r", format!("[{}]", elements.join(" ")))
            }
            (Function::Read, None) => ("r", show(step.value)),
            (Function::Append, _) => ("append", show(step.value)),
            _ => ("w", show(step.value)),
        };
        format!("[:{f} {} {value}]", Json::from(history.key(step.key)))
    };
    format!("[{}]", history.steps(operation).iter().map(step).collect::<Vec<_>>().join(" "))
}

fn custom(history: &History, operation: &Operation) -> String {
    text(&serde_json::to_value(history.custom(operation)).unwrap_or_default())
}

fn value(history: &History, index: u32, is_invocation: bool) -> String {
    let operation = &history[index];
    let show = |value: Value| text(&history.values.json(value));
    let unanswered = is_invocation || operation.outcome != Outcome::Ok;
    match operation.function {
        Function::Read | Function::Dequeue | Function::Drain if unanswered => "nil".to_owned(),
        Function::Drain => {
            let parts = drained(&history.operations[index as usize..]);
            let taken = parts.iter().filter(|part| part.value != Value::UNTOLD);
            let taken: Vec<String> = taken.map(|part| show(part.value)).collect();
            format!("[{}]", taken.join(" "))
        }
        Function::Cas => format!("[{} {}]", show(operation.value), show(operation.second)),
        Function::Contains if !unanswered => {
            format!("[{} {}]", show(operation.value), operation.second.number() == Some(1))
        }
        _ => show(operation.new_sum().filter(|_| !unanswered).unwrap_or(operation.value)),
    }
}

fn text(json: &Json) -> String {
    match json {
        Json::Null => "nil".to_owned(),
        Json::Array(members) => {
            let members: Vec<String> = members.iter().map(text).collect();
            format!("[{}]", members.join(" "))
        }
        Json::Object(fields) => {
            let fields: Vec<String> = fields
                .iter()
                .map(|(name, value)| format!("{} {}", Json::from(name.as_str()), text(value)))
                .collect();
            format!("{{{}}}", fields.join(", "))
        }
        other => other.to_string(),
    }
}

/// The parts of the drain at the start of `operations`.
fn drained(operations: &[Operation]) -> &[Operation] {
    let Some(first) = operations.first() else { return operations };
    let is_part = |operation: &&Operation| {
        (operation.process, operation.invoked) == (first.process, first.invoked)
    };
    &operations[..operations.iter().take_while(is_part).count()]
}
