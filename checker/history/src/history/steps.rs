//! The steps of transactions: how they are parsed, stored and displayed.
//!
//! An [`Operation`] has a fixed size, so it only holds the number of its list in the [`StepTable`].

use std::borrow::Cow;
use std::ops::Range;

use serde_json::Value as Json;

use super::History;
use super::operation::{Function, Operation, OperationKind, Outcome};
use super::read::memory;
use super::read::memory::footprint::Table;
use super::value::{Value, Values, shortened};
use crate::error::CheckError;
use crate::numbers::grouped;

/// The most steps in one transaction. Parsing takes about 200 bytes for each.
pub(super) const STEPS_MAX: usize = 1_000_000;

/// The forms of a step, for error messages.
const FORMS: &str = r#"["r", key, result], ["append", key, element] or ["w", key, value]"#;

/// A transaction has more than [`STEPS_MAX`] steps.
#[derive(Debug, thiserror::Error)]
#[error("this transaction has more than {} steps; split it", grouped(STEPS_MAX as u64))]
pub(crate) struct TooManySteps;

/// Why a value is not a list of steps. Each variant holds the shortened JSON at fault.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StepError {
    #[error("invalid txn {0}; expected a list of steps, each of them {FORMS}")]
    NotList(String),
    #[error("{0} is not a valid txn step; expected {FORMS}")]
    UnknownForm(String),
    #[error("{0} is not a valid txn step; its key is null")]
    NullKey(String),
    #[error("{0} is not a valid txn step; null is not an element")]
    NullElement(String),
}

/// Why a single-key operation cannot become a transaction.
#[derive(Debug, thiserror::Error)]
enum WrapError {
    #[error("this {} needs a value", .0.word())]
    NoValue(Function),
    #[error(
        "key {key:?} is checked for isolation, which supports read, write and append, but not {}",
        function.word()
    )]
    Unsupported { key: String, function: Function },
}

/// A longer list is displayed with only its first and last elements.
const SHOWN_ELEMENTS_MAX: usize = 8;

/// One read, append or write in a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Step {
    /// The key's number.
    pub key: u32,
    /// [`Function::Read`], [`Function::Append`] or [`Function::Write`].
    pub function: Function,
    /// The value that was appended, written or read. It is [`Value::UNTOLD`] if a read returned a
    /// list, which [`History::list`] provides. Only the reads of an `ok` transaction have results.
    pub value: Value,
    /// The range of a list in [`StepTable::elements`].
    list: (u32, u32),
}

impl Step {
    pub(crate) fn is_null_read(&self) -> bool {
        self.function == Function::Read && self.value == Value::NIL
    }

    /// The same read with a result that is not a list.
    pub(super) fn with_value(self, value: Value) -> Step {
        Step { value, ..self }
    }

    /// The same read without the first elements of its list.
    pub(super) fn without_first(self, elements: usize) -> Step {
        Step { list: (self.list.0 + elements as u32, self.list.1), ..self }
    }
}

/// The step lists of all transactions. An invocation and its completion each have their own list.
#[derive(Clone, Debug, Default)]
pub(crate) struct StepTable {
    /// The end of each list in `steps`.
    ends: Vec<u32>,
    steps: Vec<Step>,
    elements: Vec<Value>,
}

impl StepTable {
    pub(super) fn lists(&self) -> u32 {
        self.ends.len() as u32
    }

    /// The length of the longest table, which must fit in 32 bits.
    pub(super) fn size(&self) -> u64 {
        self.steps.len().max(self.elements.len()).max(2 * self.ends.len()) as u64
    }

    /// The memory of the steps and their lists.
    fn bytes(&self) -> usize {
        size_of_val(&self.steps[..]) + size_of_val(&self.elements[..])
    }

    pub(super) fn tables(&self) -> [Table; 3] {
        [Table::from_vec(&self.ends), Table::from_vec(&self.steps), Table::from_vec(&self.elements)]
    }

    #[inline]
    fn range(&self, list: Value) -> Range<usize> {
        let Some(list) = list.number().map(|it| it as usize) else { return 0..0 };
        let start = list.checked_sub(1).map_or(0, |before| self.ends[before]);
        start as usize..self.ends[list] as usize
    }

    pub(super) fn steps(&self, list: Value) -> &[Step] {
        &self.steps[self.range(list)]
    }

    pub(super) fn steps_mut(&mut self, list: Value) -> &mut [Step] {
        let range = self.range(list);
        &mut self.steps[range]
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Step> {
        self.steps.iter_mut()
    }

    /// Adds an element to the list that the next step returns.
    #[inline]
    pub(super) fn push_element(&mut self, element: Value) {
        self.elements.push(element);
    }

    /// Adds a step to the open list.
    #[inline]
    pub(super) fn push_step(&mut self, function: Function, key: u32, value: Value) {
        let start = self.steps.last().map_or(0, |step| step.list.1);
        self.steps.push(Step { key, function, value, list: (start, self.elements.len() as u32) });
    }

    /// Ends the open list, and returns its number.
    pub(super) fn close(&mut self) -> Value {
        self.ends.push(self.steps.len() as u32);
        Value::direct(u64::from(self.lists() - 1)).unwrap_or(Value::UNTOLD)
    }

    /// Removes the steps of the open list.
    pub(super) fn discard(&mut self) {
        self.steps.truncate(self.ends.last().map_or(0, |&end| end as usize));
        self.elements.truncate(self.steps.last().map_or(0, |step| step.list.1 as usize));
    }

    /// Parses the `value` of a transaction into the open list. `key_number` interns a key.
    pub(super) fn parse(
        &mut self,
        json: &Json,
        mut key_number: impl FnMut(&Json) -> u32,
        values: &mut Values,
    ) -> Result<(), StepError> {
        let text = |json: &Json| shortened(&json.to_string());
        let steps = json.as_array().ok_or_else(|| StepError::NotList(text(json)))?;
        for step in steps {
            let (function, key, value) =
                parts(step).ok_or_else(|| StepError::UnknownForm(text(step)))?;
            let value = match (function, value) {
                _ if key.is_null() => return Err(StepError::NullKey(text(step))),
                (Function::Append, Json::Null) => return Err(StepError::NullElement(text(step))),
                (Function::Read, Json::Array(elements)) => {
                    self.elements.extend(elements.iter().map(|element| values.intern(element)));
                    Value::UNTOLD
                }
                _ => values.intern(value),
            };
            self.push_step(function, key_number(key), value);
        }
        Ok(())
    }

    /// Appends the lists of a chunk, and translates its keys and values.
    pub(super) fn absorb(&mut self, other: &Self, keys: &[u32], value: impl Fn(Value) -> Value) {
        let (steps, elements) = (self.steps.len() as u32, self.elements.len() as u32);
        self.ends.extend(other.ends.iter().map(|end| steps + end));
        self.steps.extend(other.steps.iter().map(|step| Step {
            key: keys[step.key as usize],
            function: step.function,
            value: value(step.value),
            list: (elements + step.list.0, elements + step.list.1),
        }));
        self.elements.extend(other.elements.iter().map(|&element| value(element)));
    }

    /// Replaces a value with null wherever a step read or wrote it. `members` has its members if it
    /// is a list. Returns whether it occurred.
    pub(super) fn replace_with_null(&mut self, absent: Value, members: Option<&[Value]>) -> bool {
        let mut has_occurred = false;
        for step in self.steps.iter_mut().filter(|step| step.function != Function::Append) {
            let list = &self.elements[step.list.0 as usize..step.list.1 as usize];
            if step.value == absent || step.value == Value::UNTOLD && Some(list) == members {
                (step.value, has_occurred) = (Value::NIL, true);
            }
        }
        has_occurred
    }

    /// Replaces an element in the result of one read.
    pub(super) fn replace_element(&mut self, list: Value, at: usize, (old, new): (Value, Value)) {
        let (start, end) = self.steps(list)[at].list;
        let elements = self.elements[start as usize..end as usize].iter_mut();
        elements.filter(|element| **element == old).for_each(|element| *element = new);
    }

    /// Whether a completion repeats the steps of its invocation, apart from the results of reads.
    pub(super) fn is_same_request(&self, invoked: Value, completed: Value) -> bool {
        let request =
            |it: &Step| (it.function, it.key, (it.function != Function::Read).then_some(it.value));
        self.steps(invoked).iter().map(request).eq(self.steps(completed).iter().map(request))
    }
}

/// Whether JSON text has more than [`STEPS_MAX`] steps. This needs no memory, unlike parsing it.
pub(super) fn has_too_many_steps(text: &[u8]) -> bool {
    text.len() > STEPS_MAX && starts(text).count() > STEPS_MAX
}

/// The offsets at which steps begin in JSON or EDN text.
pub(super) fn starts(text: &[u8]) -> impl Iterator<Item = usize> {
    memchr::memchr_iter(b'[', text).filter(|at| {
        let name = match text[at + 1..].trim_ascii_start() {
            [b'"', name @ ..] | name @ [b':', ..] => name,
            _ => return false,
        };
        // Without this bound, a text without separators would take quadratic time.
        let name = &name[..name.len().min(":append ".len())];
        name.split(|byte| matches!(byte, b'"' | b' ' | b',')).next().and_then(function).is_some()
    })
}

/// Whether a text has a step that directly follows another.
pub(super) fn has_several(text: &[u8]) -> bool {
    let is_separator = |byte: &&u8| byte.is_ascii_whitespace() || **byte == b',';
    starts(text).any(|at| text[..at].iter().rev().find(|it| !is_separator(it)) == Some(&b']'))
}

/// Whether a value is a list of one or more steps.
#[inline]
pub(super) fn are_steps(json: &Json) -> bool {
    json.as_array().is_some_and(|it| !it.is_empty() && it.iter().all(|step| parts(step).is_some()))
}

/// Splits a step into its function, key and value. A read may omit a value of null.
pub(super) fn parts(step: &Json) -> Option<(Function, &Json, &Json)> {
    match step.as_array()?.as_slice() {
        [Json::String(name), key, value] => Some((function(name.as_bytes())?, key, value)),
        [Json::String(name), key] if function(name.as_bytes()) == Some(Function::Read) => {
            Some((Function::Read, key, &Json::Null))
        }
        _ => None,
    }
}

#[inline]
pub(super) fn function(name: &[u8]) -> Option<Function> {
    match name {
        b"r" | b"read" => Some(Function::Read),
        b"w" | b"write" => Some(Function::Write),
        b"append" => Some(Function::Append),
        [b':', name @ ..] if name.first() != Some(&b':') => function(name),
        _ => None,
    }
}

impl History {
    /// The memory of the operations and their steps.
    pub(crate) fn transaction_bytes(&self) -> usize {
        size_of_val(&self.operations[..]) + self.steps.bytes()
    }

    /// The steps of a transaction, in order. Empty for any other operation.
    pub fn steps(&self, operation: &Operation) -> &[Step] {
        match operation.kind() {
            OperationKind::Transaction => self.steps.steps(operation.second),
            _ => &[],
        }
    }

    /// The steps of all transactions.
    pub(crate) fn all_steps(&self) -> impl Iterator<Item = &Step> {
        self.operations.iter().flat_map(|operation| self.steps(operation))
    }

    /// Removes steps of transactions, and elements of the lists that they read. `keeps_element`
    /// gets a key and an element.
    pub(super) fn retain_steps(
        &mut self,
        keeps_step: impl Fn(&Operation, &Step) -> bool,
        keeps_element: impl Fn(u32, Value) -> bool,
    ) {
        let mut kept = StepTable::default();
        for index in 0..self.operations.len() {
            let operation = self.operations[index];
            if operation.kind() != OperationKind::Transaction {
                continue;
            }
            for step in self.steps(&operation).iter().filter(|step| keeps_step(&operation, step)) {
                let elements = self.list(step).unwrap_or_default().iter().copied();
                kept.elements.extend(elements.filter(|&element| keeps_element(step.key, element)));
                kept.push_step(step.function, step.key, step.value);
            }
            self.operations[index].second = kept.close();
        }
        self.steps = kept;
    }

    /// The list that a read returned. `None` if it returned null or a single value.
    pub fn list(&self, step: &Step) -> Option<&[Value]> {
        let (start, end) = (step.list.0 as usize, step.list.1 as usize);
        (step.value == Value::UNTOLD).then(|| &self.steps.elements[start..end])
    }

    /// The value that a read of a register returned, even if it is a list. [`Value::UNTOLD`] if it
    /// is a list that nobody wrote.
    pub(crate) fn register_value(&self, step: &Step) -> Value {
        if self.list(step).is_none() {
            return step.value;
        }
        self.values.find_text(&self.result_json(step).to_string()).unwrap_or(Value::UNTOLD)
    }

    /// The start and the end of a transaction. One precedes another in real time if its end is less
    /// than the other's start.
    pub(crate) fn interval(&self, operation: &Operation) -> (u64, u64) {
        // With equal timestamps, positions would invent an order.
        match self.has_ties {
            _ if self.lacks_invocations => (0, operation.completed.into()),
            true => (operation.invoked_at_ns, operation.completed_at_ns),
            false => (operation.invoked.into(), operation.completed.into()),
        }
    }

    /// Turns the single-key operations on the selected keys into transactions with one step, and
    /// makes all reads refer to the right attempt and relative to the initial values. Error messages use `file` as the file name.
    pub(crate) fn with_transactions(
        &self,
        file: &str,
        is_selected: &[bool],
    ) -> Result<Cow<'_, History>, CheckError> {
        let mut history = Cow::Borrowed(self);
        if self.has(OperationKind::SingleKey) || !self.initial.is_empty() {
            memory::ensure(2 * self.bytes()).map_err(CheckError::read(file.as_ref()))?;
        }
        for key in (0..self.keys() as u32).filter(|&key| is_selected[key as usize]) {
            for &index in self.by_key().operations(key) {
                history.to_mut().wrap_in_transaction(index).map_err(|error| {
                    let line = self.line(self[index].invoked);
                    CheckError::Model { file: file.to_owned(), line, message: error.to_string() }
                })?;
            }
        }
        if let Cow::Owned(history) = &mut history {
            history.reindex();
        }
        let dirty_reads = history.dirty_reads();
        if !dirty_reads.is_empty() {
            memory::ensure(self.bytes()).map_err(CheckError::read(file.as_ref()))?;
            history.to_mut().give_aliases(&dirty_reads);
        }
        if (0..).zip(is_selected).any(|(key, is_it)| *is_it && self.initial(key) != Value::NIL) {
            history.to_mut().subtract_initial_values(file)?;
        }
        Ok(history)
    }

    fn wrap_in_transaction(&mut self, index: u32) -> Result<(), WrapError> {
        let Operation { function, key, mut value, outcome, .. } = self[index];
        match function {
            Function::Read if outcome != Outcome::Ok => value = Value::NIL,
            Function::Read if self.values.is_list(value) => {
                for element in self.values.list(value).unwrap_or_default() {
                    self.steps.push_element(self.values.intern(&element));
                }
                value = Value::UNTOLD;
            }
            Function::Read => {}
            Function::Append | Function::Write if value != Value::UNTOLD => {}
            Function::Append | Function::Write => return Err(WrapError::NoValue(function)),
            _ => return Err(WrapError::Unsupported { key: self.key(key).to_owned(), function }),
        }
        self.steps.push_step(function, key, value);
        let operation = &mut self.operations[index as usize];
        operation.function = if function == Function::Read { function } else { Function::Write };
        (operation.value, operation.second) = (Value::UNTOLD, self.steps.close());
        operation.saw = OperationKind::Transaction.marker();
        Ok(())
    }

    /// Formats a step of `operation`: `read x → [1, 2]`, `append 5 to x` or `write 5 to x`.
    pub fn step_text(&self, operation: &Operation, step: &Step) -> String {
        let key = self.key_text(step.key);
        match step.function {
            Function::Read if operation.outcome != Outcome::Ok => format!("read {key}"),
            Function::Read => format!("read {key} → {}", self.result_text(step)),
            function => format!("{} {} to {key}", function.word(), self.value_text(step.value)),
        }
    }

    pub(super) fn value_text(&self, value: Value) -> String {
        shortened(&self.values.words(value))
    }

    /// Formats a key for a sentence. A name that could be taken for a value is marked as a key.
    pub(crate) fn key_text(&self, key: u32) -> String {
        let name = self.key(key);
        let is_plain = name.chars().all(|it| it.is_alphanumeric() || "-_./:".contains(it));
        shortened(&match name.chars().next() {
            Some(first) if is_plain && first.is_alphabetic() => name.to_owned(),
            Some(_) if is_plain => format!("key {name}"),
            _ => format!("key {name:?}"),
        })
    }

    /// Formats a list. A long one keeps its start and its end.
    pub(crate) fn list_text(&self, list: &[Value]) -> String {
        let text = |part: &[Value]| {
            let words = part.iter().map(|&element| self.value_text(element));
            words.collect::<Vec<_>>().join(", ")
        };
        match list.len() {
            ..=SHOWN_ELEMENTS_MAX => format!("[{}]", text(list)),
            length => format!("[{}, …, {}]", text(&list[..2]), text(&list[length - 4..])),
        }
    }
}
