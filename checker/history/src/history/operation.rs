//! The compact form of a client operation (56 bytes), and summary counts over a history.

use super::read::dialects::counting::Counting;
use super::value::Value;

/// The type of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(u8)]
pub enum Function {
    /// Returns the state of a register, append list, set or counter.
    Read,
    /// Replaces the state of a register or append list.
    Write,
    /// Replaces a register's value if it equals the expected one.
    Cas,
    /// Makes a register or append list absent.
    Delete,
    /// Adds an element to the end of an append list.
    Append,
    /// Adds an element to a set, or a number to a counter.
    Add,
    /// Removes an element from a set.
    Remove,
    /// Tests whether a set contains an element.
    Contains,
    /// Adds an element to the back of a queue.
    Enqueue,
    /// Removes the front element of a queue, or any element of an unordered queue.
    Dequeue,
    /// Dequeues repeatedly. Each element becomes its own operation with the drain's interval, and
    /// with its position in the drain as `second`.
    Drain,
    /// Acquires a lock.
    Acquire,
    /// Releases a lock.
    Release,
}

impl Function {
    /// Each function with the names that histories use for it. The first name is ours.
    pub(crate) const WORDS: [(Function, &'static [&'static str]); 13] = [
        (Function::Read, &["read", "get"]),
        (Function::Write, &["write", "put"]),
        (Function::Cas, &["cas"]),
        (Function::Delete, &["delete"]),
        (Function::Append, &["append"]),
        (Function::Add, &["add", "increment"]),
        (Function::Remove, &["remove"]),
        (Function::Contains, &["contains"]),
        (Function::Enqueue, &["enqueue"]),
        (Function::Dequeue, &["dequeue"]),
        (Function::Drain, &["drain"]),
        (Function::Acquire, &["acquire", "lock"]),
        (Function::Release, &["release", "unlock"]),
    ];

    #[inline]
    pub(crate) fn from_name(word: &[u8]) -> Option<Function> {
        // Test the three most frequent names first.
        match word {
            b"read" => return Some(Function::Read),
            b"write" => return Some(Function::Write),
            b"cas" => return Some(Function::Cas),
            _ => {}
        }
        Function::WORDS
            .iter()
            .find(|(_, words)| words.iter().any(|known| known.as_bytes() == word))
            .map(|(function, _)| *function)
            .or_else(|| Counting::from_word(word).map(|_| Function::Add))
    }

    /// The name used in our own histories.
    pub fn word(self) -> &'static str {
        Function::WORDS[self as usize].1[0]
    }

    /// Whether the completion carries the operation's result.
    pub(crate) fn value_is_answer(self) -> bool {
        matches!(self, Function::Read | Function::Dequeue | Function::Drain | Function::Contains)
    }
}

/// The outcome of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Outcome {
    /// It took effect.
    Ok,
    /// It had no effect, and gives no information about the state.
    Fail,
    /// A cas that had no effect because the value did not match.
    Rejected,
    /// The outcome is unknown, and the operation may take effect at any later time. This includes
    /// operations that are still open when the history ends.
    Info,
}

impl Outcome {
    /// The name used in histories.
    pub fn word(self) -> &'static str {
        match self {
            Outcome::Ok => "ok",
            Outcome::Fail | Outcome::Rejected => "fail",
            Outcome::Info => "info",
        }
    }
}

/// Which checker an operation belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum OperationKind {
    /// An operation on one key of a built-in data type.
    SingleKey,
    /// A transaction; see [`History::steps`](super::History::steps). Its `key` is that of its first
    /// step.
    Transaction,
    /// An operation of a user's own model; see [`History::custom`](super::History::custom).
    Custom,
}

impl OperationKind {
    /// The `saw` of an operation of this kind. Only a cas needs that field, and a field for the
    /// kind would make every operation eight bytes larger.
    pub(super) fn marker(self) -> Value {
        match self {
            OperationKind::SingleKey => Value::UNTOLD,
            OperationKind::Transaction => Value::of_code(1),
            OperationKind::Custom => Value::of_code(3),
        }
    }

    #[inline]
    pub(crate) fn from_marker(function: Function, saw: Value) -> OperationKind {
        match function {
            Function::Read | Function::Write if saw != Value::UNTOLD => {
                match saw == OperationKind::Transaction.marker() {
                    true => OperationKind::Transaction,
                    false => OperationKind::Custom,
                }
            }
            _ => OperationKind::SingleKey,
        }
    }
}

/// The completion position of an operation that never completed.
pub const NEVER: u32 = u32::MAX;

/// The completion time of an operation that never completed.
pub const NEVER_NS: u64 = u64::MAX;

pub(crate) const NO_NODE: u16 = u16::MAX;

/// A client operation: its invocation and, if there was one, its completion.
///
/// Positions number the history's events from 1, and they alone define the real-time order.
/// Timestamps are only for display.
///
/// If its [`kind`](Operation::kind) is not [`OperationKind::SingleKey`], then `function` is
/// [`Function::Read`] if it only reads and [`Function::Write`] otherwise, and `value`, `second` and
/// `saw` are internal.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Operation {
    /// The client process.
    pub process: u64,
    /// The invocation time, in CLOCK_MONOTONIC nanoseconds.
    pub invoked_at_ns: u64,
    /// The completion time, or [`NEVER_NS`] if the outcome is unknown.
    pub completed_at_ns: u64,
    /// The position of the invocation.
    pub invoked: u32,
    /// The position of the completion, or [`NEVER`] for [`Outcome::Info`].
    pub completed: u32,
    /// The key's number.
    pub key: u32,
    /// The value that was written, read, appended, or expected by a cas.
    pub value: Value,
    /// The new value of a cas, the result of a `contains`, the new sum of an add-and-get, or an
    /// element's position in a `drain`. Otherwise [`Value::UNTOLD`].
    pub second: Value,
    /// The value that a rejected cas saw, or [`Value::UNTOLD`] if it was not recorded.
    pub saw: Value,
    /// The term that the answering node reported, or 0.
    pub term: u32,
    pub(crate) node: u16,
    /// The type of the operation.
    pub function: Function,
    /// The outcome.
    pub outcome: Outcome,
}

impl Operation {
    /// Which checker the operation belongs to.
    #[inline]
    pub fn kind(&self) -> OperationKind {
        OperationKind::from_marker(self.function, self.saw)
    }

    /// Whether the operation never changes any state.
    pub fn is_read_only(&self) -> bool {
        matches!(self.function, Function::Read | Function::Contains)
    }

    #[inline]
    pub(crate) fn is_single_key(&self) -> bool {
        self.kind() == OperationKind::SingleKey
    }

    /// Whether this operation ended before another began, either by their positions or because the
    /// same process executed both.
    pub(crate) fn ended_before(&self, other: &Operation) -> bool {
        let is_own = self.process == other.process && self.completed != NEVER;
        self.completed < other.invoked || is_own && self.invoked < other.invoked
    }

    /// The value that the operation stores.
    pub(crate) fn stored_value(&self) -> Option<Value> {
        use Function::{Add, Append, Cas, Enqueue, Write};
        match self.function {
            _ if !self.is_single_key() => None,
            Write | Append | Add | Enqueue => Some(self.value),
            Cas => Some(self.second),
            _ => None,
        }
    }

    /// The value of a register after the operation takes effect.
    #[doc(hidden)]
    pub fn written(&self) -> Option<Value> {
        match self.function {
            Function::Write if self.is_single_key() => Some(self.value),
            Function::Cas => Some(self.second),
            _ => None,
        }
    }

    /// The result of a successful read. `None` for any other operation.
    #[doc(hidden)]
    pub fn read_result(&self) -> Option<Value> {
        let is_answer = self.function == Function::Read && self.outcome == Outcome::Ok;
        (is_answer && self.is_single_key()).then_some(self.value)
    }

    /// Whether the server answered. A rejected cas counts as answered.
    #[doc(hidden)]
    pub fn is_answered(&self) -> bool {
        matches!(self.outcome, Outcome::Ok | Outcome::Rejected)
    }

    /// Whether this is a write or an append that may have taken effect but has no recorded value.
    #[inline]
    pub(crate) fn is_write_without_value(&self) -> bool {
        self.value == Value::UNTOLD
            && matches!(self.function, Function::Write | Function::Append)
            && self.outcome != Outcome::Fail
    }

    /// For a part of a drain: the element's position in the drain, from 0.
    pub(crate) fn part(&self) -> Option<u32> {
        self.second.number().filter(|_| self.function == Function::Drain)
    }

    /// Whether this drain was recorded as a dequeue that returns a batch of elements. Unlike a real
    /// drain, it does not try to empty the queue.
    pub(crate) fn is_batch(&self) -> bool {
        self.function == Function::Drain && self.saw == Value::NIL
    }

    pub(super) fn make_batch(&mut self) {
        (self.function, self.saw) = (Function::Drain, Value::NIL);
    }

    /// The sum that an add-and-get returned. It is stored in `second`.
    #[inline]
    pub(crate) fn new_sum(&self) -> Option<Value> {
        (self.function == Function::Add && self.second != Value::UNTOLD).then_some(self.second)
    }
}

const _: () = assert!(size_of::<Operation>() <= 64, "an operation fits one cache line");

/// A summary of a history, computed in one pass so that simple questions do not each scan all
/// operations.
#[derive(Clone, Debug, Default)]
pub(crate) struct Census {
    /// The number of operations of each [`OperationKind`]. The other fields are only about
    /// single-key operations.
    pub(super) kinds: [u64; 3],
    functions: [bool; Function::WORDS.len()],
    /// The number of operations that observed the state, such as reads, cas results and granted
    /// locks. An acknowledged write is not counted, because it fits every order.
    pub(crate) observations: u64,
    pub(crate) has_write_without_value: bool,
}

impl Census {
    #[inline]
    pub(super) fn count(&mut self, operation: &Operation) {
        self.kinds[operation.kind() as usize] += 1;
        if !operation.is_single_key() {
            return;
        }
        self.functions[operation.function as usize] = true;
        let is_informative = match operation.outcome {
            Outcome::Ok if operation.new_sum().is_some() => true,
            Outcome::Ok => !matches!(
                operation.function,
                Function::Write
                    | Function::Delete
                    | Function::Append
                    | Function::Add
                    | Function::Remove
                    | Function::Enqueue
                    | Function::Release
            ),
            Outcome::Rejected => operation.saw != Value::UNTOLD,
            Outcome::Fail | Outcome::Info => false,
        };
        self.observations += u64::from(is_informative);
        self.has_write_without_value |= operation.is_write_without_value();
    }

    pub(crate) fn has(&self, function: Function) -> bool {
        self.functions[function as usize]
    }

    pub(crate) fn has_only(&self, functions: &[Function]) -> bool {
        let known = |number: usize| functions.iter().any(|known| *known as usize == number);
        self.functions.iter().enumerate().all(|(number, is_there)| !is_there || known(number))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_function_is_found_by_each_of_its_words() {
        for (index, (function, words)) in Function::WORDS.iter().enumerate() {
            assert_eq!(*function as usize, index, "the table is in the order of the type");
            for word in *words {
                assert_eq!(Function::from_name(word.as_bytes()), Some(*function));
            }
            assert_eq!(function.word(), words[0]);
        }
        assert_eq!(Function::from_name(b"txn"), None);
    }
}
