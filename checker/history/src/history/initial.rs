//! Initial values of the keys of transactions.
//!
//! The isolation check assumes that every key starts absent, so reads are rewritten relative to the
//! initial value:
//!
//! | The read returned | It becomes |
//! |---|---|
//! | A register's initial value | A read of null |
//! | A list that starts with the initial elements | A read of the other elements |
//! | Null, or a list without the initial elements | A read of a value that nobody wrote |
//!
//! [`History::result_text`] shows what the client really read.

use std::collections::HashSet;

use serde_json::Value as Json;

use super::{Function, History, Outcome, Step, Value};
use crate::error::CheckError;

/// Stands for a read of null from a key that had an initial value. It is not JSON, so it differs
/// from every value that a client wrote, and it is displayed like null.
const VANISHED: &str = "absent";

/// How a key starts.
#[derive(Clone)]
enum Start {
    Absent,
    Register(Value),
    List(Vec<Value>),
}

impl History {
    /// Rewrites the reads of all transactions. Error messages use `file` as the file name.
    pub(super) fn subtract_initial_values(&mut self, file: &str) -> Result<(), CheckError> {
        let starts = self.starts(file)?;
        self.refuse_repeated_values(file, &starts)?;
        let vanished = self.values.intern_text(VANISHED);
        for index in 0..self.operations.len() {
            let operation = self.operations[index];
            for at in (0..self.steps(&operation).len()).filter(|_| operation.outcome == Outcome::Ok)
            {
                let step = self.steps(&operation)[at];
                let rewritten = match &starts[step.key as usize] {
                    Start::Absent => continue,
                    _ if step.function != Function::Read => continue,
                    _ if step.value == Value::NIL => step.with_value(vanished),
                    Start::List(first)
                        if self.list(&step).is_some_and(|it| it.starts_with(first)) =>
                    {
                        step.without_first(first.len())
                    }
                    Start::Register(first) if self.register_value(&step) == *first => {
                        step.with_value(Value::NIL)
                    }
                    _ if self.list(&step).is_none() => continue,
                    _ => step.with_value(self.values.intern(&self.result_json(&step))),
                };
                self.steps.steps_mut(operation.second)[at] = rewritten;
            }
        }
        let lists = starts.into_iter().zip(0..).filter_map(|(start, key)| match start {
            Start::List(first) => Some((key, first)),
            _ => None,
        });
        self.subtracted = Some(lists.collect());
        Ok(())
    }

    fn starts(&self, file: &str) -> Result<Vec<Start>, CheckError> {
        let mut updates = vec![None; self.keys()];
        for step in self.all_steps().filter(|step| step.function != Function::Read) {
            updates[step.key as usize] = Some(step.function);
        }
        let start = |(update, key): (Option<Function>, u32)| {
            let initial = self.initial(key);
            match update {
                _ if initial == Value::NIL => Ok(Start::Absent),
                None | Some(Function::Append) if self.values.is_list(initial) => {
                    let first = self.values.members(initial);
                    Ok(if first.is_empty() { Start::Absent } else { Start::List(first) })
                }
                Some(Function::Append) => Err(CheckError::Initial {
                    file: file.to_owned(),
                    key: self.key(key).to_owned(),
                    message: format!(
                        "transactions append to this key, so it must start as a list, not as {}. \
                         If that value stands for an absent key, use --absent instead",
                        self.values.words(initial)
                    ),
                }),
                _ => Ok(Start::Register(initial)),
            }
        };
        updates.into_iter().zip(0..).map(start).collect()
    }

    fn refuse_repeated_values(&self, file: &str, starts: &[Start]) -> Result<(), CheckError> {
        let mut used = HashSet::new();
        for (start, key) in starts.iter().zip(0_u32..) {
            match start {
                Start::Absent => {}
                Start::Register(value) => used.extend([(key, *value)]),
                Start::List(elements) => used.extend(elements.iter().map(|it| (key, *it))),
            }
        }
        let is_repeated =
            |it: &&Step| it.function != Function::Read && used.contains(&(it.key, it.value));
        for operation in self.operations.iter().filter(|it| it.outcome != Outcome::Fail) {
            let Some(step) = self.steps(operation).iter().find(is_repeated) else { continue };
            let message = format!(
                "key {:?} already has {} at the start, so a read would not show whether it saw \
                 this {}. Use each value only once for a key",
                self.key(step.key),
                self.values.words(step.value),
                step.function.word(),
            );
            let line = self.line(operation.invoked);
            return Err(CheckError::Model { file: file.to_owned(), line, message });
        }
        Ok(())
    }

    /// The result of a read as JSON.
    pub(crate) fn result_json(&self, step: &Step) -> Json {
        match self.list(step) {
            Some(list) => list.iter().map(|&element| self.values.json(element)).collect(),
            None => self.values.json(step.value),
        }
    }

    /// Formats the result of a read as the client saw it.
    pub(crate) fn result_text(&self, step: &Step) -> String {
        let first = self.subtracted.as_ref().map(|lists| lists.get(&step.key));
        match (self.list(step), first) {
            (Some(list), Some(Some(first))) => self.list_text(&[first, list].concat()),
            (Some(list), _) => self.list_text(list),
            (None, Some(_)) if step.value == Value::NIL => self.value_text(self.initial(step.key)),
            (None, _) => self.value_text(step.value),
        }
    }
}
