//! Reads the register workload of Jepsen's etcd test, whose values are `[version value]` pairs.
//!
//! ```text
//! :invoke :write [nil 3]        :ok :write [1 3]
//! :invoke :cas   [nil [3 4]]    :ok :cas   [2 [3 4]]
//! :invoke :read  [nil nil]      :ok :read  [2 4]
//! ```
//!
//! The pairs are split. The values are checked as an ordinary register, and the versions by
//! [`crate::check::versions`].

use std::collections::HashMap;

use serde_json::Value as Json;

use crate::history::{Function, History, Operation, Outcome, Value};

/// The parts of a versioned operation: its version if known, and its one or two values.
type Parts = (Option<u64>, Json, Option<Json>);

impl History {
    /// Moves the versions out of the values, if every operation has the versioned form.
    pub(crate) fn split_versions(&mut self) {
        // This ends at the first operation of an ordinary history.
        if !self.operations.iter().all(|operation| self.parts(operation).is_some()) {
            return;
        }
        let requested: HashMap<u32, (Value, Value)> =
            self.ambiguities.requested.iter().copied().collect();
        // Clients cannot know the version in advance. This distinguishes it from a pair of numbers.
        let is_requested_without_version = |(operation, index): (&Operation, u32)| {
            let (value, second) =
                requested.get(&index).copied().unwrap_or((operation.value, operation.second));
            operation.function == Function::Read
                || matches!(
                    self.parts(&Operation { value, second, ..*operation }),
                    Some((None, ..))
                )
        };
        let has_write = self.operations.iter().any(|it| it.function == Function::Write);
        if !has_write && requested.is_empty()
            || !self.operations.iter().zip(0..).all(is_requested_without_version)
        {
            return;
        }
        for index in 0..self.operations.len() {
            let Some((version, value, second)) = self.parts(&self.operations[index]) else {
                continue;
            };
            let operation = &mut self.operations[index];
            if operation.value != Value::UNTOLD {
                operation.value = self.values.intern(&value);
            }
            operation.second = second.map_or(Value::UNTOLD, |json| self.values.intern(&json));
            self.versions.extend(version.map(|version| (index as u32, version)));
        }
        self.ambiguities.requested.clear();
    }

    fn parts(&self, operation: &Operation) -> Option<Parts> {
        let pair = |value: Value| <[Json; 2]>::try_from(self.values.list(value)?).ok();
        let (version, value, second) = match operation.function {
            _ if !operation.is_single_key() => return None,
            Function::Read if operation.outcome != Outcome::Ok || operation.value == Value::NIL => {
                (Json::Null, Json::Null, None)
            }
            Function::Read | Function::Write => {
                let [version, value] = pair(operation.value)?;
                (version, value, None)
            }
            Function::Cas => {
                let [from, to] = pair(operation.second)?;
                (self.values.json(operation.value), from, Some(to))
            }
            _ => return None,
        };
        (version.is_null() || version.is_u64()).then(|| (version.as_u64(), value, second))
    }
}
