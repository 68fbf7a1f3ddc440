//! Resolves ambiguities in a history after it has been read.
//!
//! Recorders disagree about what some events mean. The reader picks the most common meaning and
//! keeps enough information, in [`Ambiguities`], to switch to another one. The checker uses this to
//! test whether the choice affects the verdict, and callers use it to make the choice themselves.

use std::collections::HashMap;
use std::fmt;

use serde_json::Value as Json;

use super::read::dialects::failure::ErrorAnswer;
use super::read::dialects::groups::Labels;
use super::value::Interner;
use super::{Function, History, NEVER, NONE, Operation, Outcome, Step, Value};

/// A statement about how a history was recorded. Apply it with [`History::assume`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Assumption {
    /// This value means "the key does not exist" or "the queue is empty", like null.
    Absent(Json),
    /// Errors such as `404`, `not-found`, `precondition-failed` and `empty` are answers.
    ErrorsAreAnswers,
    /// No error is an answer, not even `key-does-not-exist`.
    ErrorsAreFailures,
    /// The completion of an update holds the server's reply, not the value that was stored.
    CompletionsAreReplies,
    /// A read that returned null has an unknown result, as in Knossos.
    NullIsUnknown,
    /// The last successful drain of a queue continued until the queue was empty.
    DrainEmptiesQueue,
    /// The value of an acquire or release is the name of the lock.
    ValuesNameLocks,
    /// All acquires and releases refer to the same lock.
    OneLock,
    /// Timestamps give the order of events, even if the events have indices.
    TimeOrder,
    /// The `key` field of a transaction is only a label, not an independent group of keys.
    KeysAreLabels,
}

impl Assumption {
    /// The assumptions that take no value, in the order in which they are applied.
    pub const NAMED: &'static [Assumption] = &[
        Assumption::KeysAreLabels,
        Assumption::CompletionsAreReplies,
        Assumption::NullIsUnknown,
        Assumption::ErrorsAreAnswers,
        Assumption::ErrorsAreFailures,
        Assumption::OneLock,
        Assumption::ValuesNameLocks,
        Assumption::TimeOrder,
        Assumption::DrainEmptiesQueue,
    ];

    /// The name used on the command line.
    pub fn name(&self) -> &'static str {
        match self {
            Assumption::Absent(_) => "absent",
            Assumption::ErrorsAreAnswers => "errors-are-answers",
            Assumption::ErrorsAreFailures => "errors-are-failures",
            Assumption::CompletionsAreReplies => "completions-are-replies",
            Assumption::NullIsUnknown => "null-is-unknown",
            Assumption::DrainEmptiesQueue => "drain-empties-queue",
            Assumption::ValuesNameLocks => "values-name-locks",
            Assumption::OneLock => "one-lock",
            Assumption::TimeOrder => "time-order",
            Assumption::KeysAreLabels => "keys-are-labels",
        }
    }

    /// A one-line description for help texts.
    pub fn description(&self) -> &'static str {
        match self {
            Assumption::Absent(_) => "This value means that a key does not exist",
            Assumption::ErrorsAreAnswers => "Errors such as 404, not-found or empty are answers",
            Assumption::ErrorsAreFailures => "No error is an answer, not even key-does-not-exist",
            Assumption::CompletionsAreReplies => "An update's completion holds the server's reply",
            Assumption::NullIsUnknown => "A read of null has an unknown result, as in Knossos",
            Assumption::DrainEmptiesQueue => "The last successful drain left the queue empty",
            Assumption::ValuesNameLocks => "The value of an acquire or release names the lock",
            Assumption::OneLock => "All acquires and releases refer to the same lock",
            Assumption::TimeOrder => "Order events by timestamp instead of by index",
            Assumption::KeysAreLabels => {
                "The key field of a transaction does not name a group of keys"
            }
        }
    }

    /// The reason why the assumption may apply to nothing in a history.
    fn reason_for_no_effect(&self) -> &'static str {
        match self {
            Assumption::Absent(_) => "no read, write, cas or dequeue has that value",
            Assumption::ErrorsAreAnswers | Assumption::ErrorsAreFailures => {
                "no single-key operation has an error that could still be an answer"
            }
            Assumption::CompletionsAreReplies => "every update completes with its own value",
            Assumption::NullIsUnknown => "no read returned null",
            Assumption::DrainEmptiesQueue => "no drain succeeded",
            Assumption::ValuesNameLocks => "it needs a history of only locks, with values",
            Assumption::OneLock => "it needs a history of only locks",
            Assumption::TimeOrder => "the timestamps give no other valid order",
            Assumption::KeysAreLabels => "no `key` field puts a transaction into a group",
        }
    }
}

/// Formats the option of `whitewater check` that selects the assumption.
impl fmt::Display for Assumption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Assumption::Absent(value) => write!(f, "--absent {}", shell_word(&value.to_string())),
            named => write!(f, "--assume {}", named.name()),
        }
    }
}

/// Quotes a text for a POSIX shell, if it needs quotes.
pub(crate) fn shell_word(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_=.,:/".contains(&byte);
    match text.bytes().all(is_plain) {
        true => text.to_owned(),
        false => format!("'{}'", text.replace('\'', "'\\''")),
    }
}

/// Operations that can be interpreted in more than one way, by index.
#[derive(Clone, Debug, Default)]
pub(crate) struct Ambiguities {
    /// Failed operations whose error looks like an answer.
    pub(crate) errors: Vec<(u32, ErrorAnswer)>,
    /// Updates that completed with a different value, each with the two values of its invocation.
    pub(crate) requested: Vec<(u32, (Value, Value))>,
    /// Lock operations had values like `[11, "ann"]`, and the first member was used as the key.
    pub(crate) has_lock_pairs: bool,
    pub(crate) labels: Labels,
}

impl History {
    /// Reinterprets the history. The order of the assumptions does not matter. One that applies to
    /// no operation has no effect, and adds a line to [`History::notes`].
    ///
    /// ```
    /// use whitewater_history::history::{Assumption, read_from};
    /// use whitewater_history::{Options, Verdict, check_source};
    ///
    /// let log = "0 :invoke :read nil\n0 :ok :read -1\n";
    /// let options = Options::default();
    /// let mut source = read_from("log", Box::new(log.as_bytes()), &options)?;
    /// assert_eq!(check_source("log", &source, &options)?.0.verdict, Verdict::Violation);
    ///
    /// source.history.assume(&[Assumption::Absent((-1).into())]);
    /// assert_eq!(check_source("log", &source, &options)?.0.verdict, Verdict::Pass);
    /// # Ok::<(), whitewater_history::CheckError>(())
    /// ```
    pub fn assume(&mut self, assumptions: &[Assumption]) {
        let named = Assumption::NAMED.iter().filter(|named| assumptions.contains(named));
        let absent = assumptions.iter().filter(|it| matches!(it, Assumption::Absent(_)));
        for assumption in named.chain(absent) {
            let has_effect = match assumption {
                Assumption::Absent(value) => self.replace_with_null(value),
                Assumption::ErrorsAreAnswers => self.resolve_errors(true),
                Assumption::ErrorsAreFailures => self.resolve_errors(false),
                Assumption::CompletionsAreReplies => self.restore_requested_values(),
                Assumption::NullIsUnknown => self.drop_null_reads(),
                Assumption::DrainEmptiesQueue => self.add_empty_dequeues(),
                Assumption::ValuesNameLocks => self.key_locks_by_value(),
                Assumption::OneLock => self.merge_locks(),
                Assumption::TimeOrder => self.order_by_time(),
                Assumption::KeysAreLabels => self.merge_groups(),
            };
            if !has_effect {
                let reason = assumption.reason_for_no_effect();
                self.notes.push(format!("{assumption} had no effect, because {reason}"));
            }
            self.reindex();
        }
    }

    /// Applies the default for errors: an error that says "no such key" is an answer.
    pub(super) fn accept_missing_keys(&mut self) {
        // Whitewater's own clients have already separated answers from errors.
        if self.nemesis.iter().any(|(_, event)| matches!(&*event.f, "recording" | "phase")) {
            return;
        }
        for &(index, answer) in &self.ambiguities.errors {
            // An initial value may be the recorder's stand-in for a key that does not exist yet.
            if answer == ErrorAnswer::MissingKey && self.initial(self[index].key) == Value::NIL {
                answer.apply(&mut self.operations[index as usize]);
            }
        }
    }

    fn resolve_errors(&mut self, are_answers: bool) -> bool {
        let has_errors = !self.ambiguities.errors.is_empty();
        for (index, answer) in std::mem::take(&mut self.ambiguities.errors) {
            let operation = &mut self.operations[index as usize];
            (operation.outcome, operation.saw) = (Outcome::Fail, Value::UNTOLD);
            if are_answers {
                answer.apply(operation);
            }
        }
        has_errors
    }

    pub(super) fn replace_with_null(&mut self, absent: &Json) -> bool {
        use Function::{Cas, Dequeue, Read, Write};
        for previous in self.previous.iter_mut().filter(|it| it.value.as_ref() == Some(absent)) {
            (previous.existed, previous.value) = (false, None);
        }
        let (is_list, absent) = (absent.is_array(), self.values.intern(absent));
        let members = is_list.then(|| self.values.members(absent));
        let mut has_occurred = self.steps.replace_with_null(absent, members.as_deref());
        let operations = self.operations.iter_mut();
        let values = operations
            .filter(|it| matches!(it.function, Read | Write | Cas | Dequeue) && it.is_single_key())
            .flat_map(|it| [&mut it.value, &mut it.second, &mut it.saw]);
        for value in values.chain(&mut self.initial).filter(|value| **value == absent) {
            (*value, has_occurred) = (Value::NIL, true);
        }
        has_occurred
    }

    fn restore_requested_values(&mut self) -> bool {
        let has_updates = !self.ambiguities.requested.is_empty();
        for (index, (value, second)) in std::mem::take(&mut self.ambiguities.requested) {
            let operation = &mut self.operations[index as usize];
            // Only an increment and a cas have a meaning if the invocation has no value.
            let is_complete = matches!(operation.function, Function::Add | Function::Cas);
            if value != Value::UNTOLD && (value != Value::NIL || is_complete) {
                (operation.value, operation.second) = (value, second);
            }
        }
        has_updates
    }

    fn drop_null_reads(&mut self) -> bool {
        let is_kept =
            |it: &Operation, step: &Step| it.outcome != Outcome::Ok || !step.is_null_read();
        let is_changed = |it: &Operation| self.steps(it).iter().any(|step| !is_kept(it, step));
        let mut has_dropped = self.operations.iter().any(is_changed);
        self.retain_steps(is_kept, |_, _| true);
        for operation in
            self.operations.iter_mut().filter(|it| it.read_result() == Some(Value::NIL))
        {
            (operation.outcome, has_dropped) = (Outcome::Fail, true);
        }
        has_dropped
    }

    /// A lock has no initial value. If one is given, it must remain so that the model refuses it.
    fn has_only_locks(&self) -> bool {
        self.is_single_key()
            && self.initial.iter().all(|value| *value == Value::NIL)
            && self.census().has_only(&[Function::Acquire, Function::Release])
    }

    /// Gives each lock name its own key. A release without a value refers to the lock that its
    /// process acquired last.
    fn key_locks_by_value(&mut self) -> bool {
        if !self.has_only_locks() || self.operations.iter().all(|it| it.value == Value::NIL) {
            return false;
        }
        let mut keys = Interner::default();
        let mut held: HashMap<(u64, u32), Value> = HashMap::new();
        for operation in &mut self.operations {
            let lock = held.entry((operation.process, operation.key)).or_insert(Value::NIL);
            if operation.function == Function::Acquire || operation.value != Value::NIL {
                *lock = operation.value;
            }
            let name = format!("{} {}", self.keys.text(operation.key), self.values.words(*lock));
            operation.key = keys.intern(name.trim_start());
            operation.value = Value::NIL;
        }
        (self.keys, self.initial) = (keys, Vec::new());
        self.ambiguities.has_lock_pairs = false;
        true
    }

    fn merge_locks(&mut self) -> bool {
        if !self.has_only_locks() {
            return false;
        }
        let mut keys = Interner::default();
        for operation in &mut self.operations {
            (operation.key, operation.value) = (keys.intern(""), Value::NIL);
        }
        (self.keys, self.initial) = (keys, Vec::new());
        self.ambiguities.has_lock_pairs = false;
        true
    }

    /// The successful drain of a key that completed last. Of its parts, the last one.
    pub(crate) fn final_drain(&self, key: u32) -> Option<u32> {
        let is_drain = |index: &u32| {
            (self[*index].function, self[*index].outcome) == (Function::Drain, Outcome::Ok)
                && !self[*index].is_batch()
        };
        let drains = self.by_key().operations(key).iter().copied().filter(is_drain);
        drains.max_by_key(|&index| self[index].completed)
    }

    /// Adds a dequeue that finds the queue empty during each final drain. The queue model then
    /// decides whether timed-out dequeues can account for the elements that never came out.
    fn add_empty_dequeues(&mut self) -> bool {
        let mut drains: Vec<u32> =
            (0..self.keys() as u32).filter_map(|key| self.final_drain(key)).collect();
        if drains.is_empty() || self.events >= u64::from(NEVER / 2) {
            return false;
        }
        drains.sort_unstable();
        self.double_positions();
        let mut process = self.operations.iter().map(|it| it.process).max().unwrap_or(0);
        let before = std::mem::take(&mut self.operations);
        let mut moved = Vec::with_capacity(before.len());
        for (operation, index) in before.into_iter().zip(0..) {
            moved.push(self.operations.len() as u32);
            self.operations.push(operation);
            if drains.binary_search(&index).is_ok() {
                // It overlaps the drain, so it needs a process of its own.
                process = process.wrapping_add(1);
                self.operations.push(Operation {
                    process,
                    invoked: operation.invoked + 1,
                    completed: operation.completed + 1,
                    function: Function::Dequeue,
                    value: Value::NIL,
                    second: Value::UNTOLD,
                    ..operation
                });
            }
        }
        self.renumber(&moved);
        true
    }

    /// Renumbers the events so that there is room to insert one after each. An inserted event is
    /// reported with the line and `:index` of the event before it.
    fn double_positions(&mut self) {
        let positions = 0..2 * (self.events as u32 + 1);
        let lines = positions.clone().map(|at| self.line(at / 2) as u32).collect();
        self.indices = positions.map(|at| self.index(at / 2).unwrap_or(NONE)).collect();
        self.lines = lines;
        self.moved.clear();
        self.events = 2 * self.events + 1;
        for operation in &mut self.operations {
            operation.invoked *= 2;
            operation.completed = operation.completed.saturating_mul(2);
        }
        self.nemesis.iter_mut().for_each(|(position, _)| *position *= 2);
    }
}
