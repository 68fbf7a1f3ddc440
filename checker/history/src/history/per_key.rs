//! Splits transactions into single-key operations, for the checks that look at one key at a time.

use std::borrow::Cow;

use serde_json::Value as Json;

use super::History;
use super::operation::{Function, Operation, OperationKind, Outcome};
use super::steps::Step;
use super::value::Value;

impl History {
    /// The history with each transaction replaced by what it did to each key: its first read, its
    /// last write, and its appends. They all have the transaction's interval and outcome.
    ///
    /// Lists take much space, so only reads invoked from `lists_from_ns` on keep theirs. Earlier
    /// ones have [`Value::UNTOLD`].
    #[doc(hidden)]
    pub fn per_key(&self, lists_from_ns: u64) -> Cow<'_, History> {
        if !self.has(OperationKind::Transaction) {
            return Cow::Borrowed(self);
        }
        let mut split = History {
            nemesis: self.nemesis.clone(),
            values: self.values.clone(),
            keys: self.keys.clone(),
            nodes: self.nodes.clone(),
            initial: self.initial.clone(),
            lines: self.lines.clone(),
            moved: self.moved.clone(),
            ..History::default()
        };
        for operation in &self.operations {
            if operation.is_single_key() {
                split.operations.push(*operation);
            }
            let steps = self.steps(operation);
            for (_, step) in (0..).zip(steps).filter(|(at, _)| is_visible(operation, steps, *at)) {
                let list = self.list(step).filter(|_| operation.invoked_at_ns >= lists_from_ns);
                let value = list.map_or(step.value, |list| {
                    let elements = list.iter().map(|&element| self.values.json(element));
                    split.values.intern(&Json::Array(elements.collect()))
                });
                let (key, function, none) = (step.key, step.function, Value::UNTOLD);
                let part =
                    Operation { key, function, value, second: none, saw: none, ..*operation };
                split.operations.push(part);
            }
        }
        split.reindex();
        Cow::Owned(split)
    }
}

/// Whether a step says something about its key outside the transaction.
fn is_visible(operation: &Operation, steps: &[Step], at: usize) -> bool {
    let is_same_key = |other: &&Step| other.key == steps[at].key;
    let is_last_update = || {
        !steps[at + 1..].iter().filter(is_same_key).any(|later| later.function != Function::Read)
    };
    match steps[at].function {
        Function::Read => !steps[..at].iter().any(|earlier| is_same_key(&earlier)),
        // A failed transaction counts as one attempt to write the key.
        Function::Append => operation.outcome == Outcome::Ok || is_last_update(),
        _ => is_last_update(),
    }
}
