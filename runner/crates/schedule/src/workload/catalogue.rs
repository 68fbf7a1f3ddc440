//! The catalogue of workloads that `--workload` and plans can name. Each lists its kinds of
//! operation, how they are generated, and how values are read back.
//!
//! If an operation is emulated with CAS, the new value has never been stored before: words and
//! elements are unique, and a sum only grows. A late or duplicated CAS therefore finds a different
//! value and has no effect.

use bytes::Bytes;
use serde_json::Value;
pub use whitewater_checker::internal::ELECTIONS;
pub use whitewater_checker::internal::coordination::{LEASE, WATCH};
use whitewater_target::{Change, OperationKind, SupportedOperations};

use super::{Action, values};
use crate::rng::SeededRng;

#[derive(Debug)]
pub struct WorkloadSpec {
    pub name: &'static str,
    /// The kinds of operation and their shares.
    pub kinds: &'static [WeightedOperation],
    /// Generates the next operation on a key. The arguments are its last observed value, an unused
    /// number, whether the target supports CAS, and the RNG.
    pub next: fn(Option<Bytes>, u64, bool, &mut SeededRng) -> Action,
    /// The final write to each key in use, if the workload has one.
    pub final_write: Option<fn(u64) -> Action>,
    /// The operation that observes each key at the end, if there is one.
    pub final_read: Option<Action>,
    /// Converts a stored value to its form in the history. A value that no client could have
    /// written is kept as is, for the checker to report.
    pub to_history: fn(Option<&Bytes>) -> Value,
    /// A key is retired after this many operations, so that its history stays cheap to check and
    /// display.
    pub operations_per_key: u32,
    /// A key is also retired after this many operations with an unknown outcome, because each can
    /// double the checker's search.
    pub unknown_per_key: u32,
    /// Whether a key with many concurrent clients can still be checked without a search.
    pub tolerates_contention: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WeightedOperation {
    /// The operation's name in the history.
    pub function: &'static str,
    /// Its share of a writing client's operations.
    pub percent: u32,
    /// The support that it needs from the target.
    pub needs: Need,
}

/// The support that a kind of operation needs from the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    Nothing,
    /// Optional: without it, the workload uses only its other operations.
    Optional(OperationKind),
    /// Required, but it can be emulated with CAS.
    OrCas(OperationKind),
    /// Required.
    Required(OperationKind),
    /// The target must support transactions.
    Transactions,
}

impl WorkloadSpec {
    /// Whether a target has a single-key request for each operation that the workload needs.
    pub fn is_native_to(&self, supported: &SupportedOperations) -> bool {
        self.kinds.iter().all(|kind| match kind.needs {
            Need::Required(operation) | Need::OrCas(operation) => supported.has(operation),
            Need::Nothing | Need::Optional(_) => true,
            Need::Transactions => false,
        })
    }

    /// Whether the workload has a read-only operation.
    pub fn has_reads(&self) -> bool {
        self.final_read == Some(Action::Read)
    }

    /// Whether its operations are transactions over several keys.
    pub fn is_transactional(&self) -> bool {
        self.name == TXN
    }
}

/// `register`: reads, writes and compare-and-set on many independent registers.
///
/// Each value is written only once per key, so a read identifies its write and checking is nearly
/// linear.
static REGISTER: WorkloadSpec = WorkloadSpec {
    name: "register",
    kinds: &[
        WeightedOperation {
            function: "read",
            percent: 50,
            needs: Need::Required(OperationKind::Read),
        },
        WeightedOperation {
            function: "write",
            percent: 30,
            needs: Need::Required(OperationKind::Write),
        },
        WeightedOperation {
            function: "cas",
            percent: 20,
            needs: Need::Optional(OperationKind::Cas),
        },
    ],
    next,
    final_write: Some(|fresh| change(Change::Put, fresh)),
    final_read: Some(Action::Read),
    to_history: number,
    operations_per_key: 300,
    // With unique values, unknown outcomes are cheap to check.
    unknown_per_key: 20,
    tolerates_contention: true,
};

fn next(expected: Option<Bytes>, fresh: u64, has_cas: bool, rng: &mut SeededRng) -> Action {
    match rng.below(100) {
        0..50 => Action::Read,
        50..80 => change(Change::Put, fresh),
        _ if !has_cas => change(Change::Put, fresh),
        // Expect the newest value that any client has seen, so that the CAS succeeds unless it
        // loses a race.
        _ => Action::Change(Change::Cas { expected, new: bytes(fresh) }),
    }
}

fn change(kind: fn(Bytes) -> Change, number: u64) -> Action {
    Action::Change(kind(bytes(number)))
}

/// `append`: appends a word to a string, and reads the whole string.
///
/// A read reveals the order of all earlier appends, so checking is linear. A command that was
/// applied twice shows as a duplicate word.
static APPEND: WorkloadSpec = WorkloadSpec {
    name: "append",
    kinds: &[
        WeightedOperation {
            function: "read",
            percent: 50,
            needs: Need::Required(OperationKind::Read),
        },
        WeightedOperation {
            function: "append",
            percent: 50,
            needs: Need::OrCas(OperationKind::Append),
        },
    ],
    next: |_, fresh, _, rng| match rng.one_in(2) {
        true => Action::Read,
        false => append(fresh),
    },
    final_write: Some(append),
    final_read: Some(Action::Read),
    to_history: |stored| stored.map(text).into(),
    operations_per_key: 300,
    unknown_per_key: 20,
    tolerates_contention: true,
};

/// `set`: adds an element to a set, and reads the whole set.
///
/// Each element is added only once, so an element that is lost or reappears maps to a single
/// operation.
static SET: WorkloadSpec = WorkloadSpec {
    name: "set",
    kinds: &[
        WeightedOperation {
            function: "read",
            percent: 50,
            needs: Need::Required(OperationKind::Read),
        },
        WeightedOperation { function: "add", percent: 50, needs: Need::OrCas(OperationKind::Add) },
    ],
    next: |_, fresh, _, rng| match rng.one_in(2) {
        true => Action::Read,
        false => change(Change::Add, fresh),
    },
    final_write: Some(|fresh| change(Change::Add, fresh)),
    final_read: Some(Action::Read),
    to_history: |stored| stored.map(elements).into(),
    operations_per_key: 300,
    unknown_per_key: 20,
    tolerates_contention: true,
};

/// `counter`: increments a counter, and reads it.
///
/// A sum does not identify its increments, so checking needs a search and keys are retired early.
static COUNTER: WorkloadSpec = WorkloadSpec {
    name: "counter",
    kinds: &[
        WeightedOperation {
            function: "read",
            percent: 50,
            needs: Need::Required(OperationKind::Read),
        },
        WeightedOperation {
            function: "add",
            percent: 50,
            needs: Need::OrCas(OperationKind::Increment),
        },
    ],
    next: |_, _, _, rng| match rng.one_in(2) {
        true => Action::Read,
        false => change(Change::Increment, 1),
    },
    final_write: Some(|_| change(Change::Increment, 1)),
    final_read: Some(Action::Read),
    to_history: sum,
    operations_per_key: 300,
    unknown_per_key: 5,
    tolerates_contention: false,
};

/// `queue`: enqueues and dequeues elements.
///
/// Each element is enqueued only once. All queues are drained at the end, so that a lost element
/// has a witness.
static QUEUE: WorkloadSpec = WorkloadSpec {
    name: "queue",
    kinds: &[
        WeightedOperation {
            function: "enqueue",
            percent: 50,
            needs: Need::Required(OperationKind::Enqueue),
        },
        WeightedOperation {
            function: "dequeue",
            percent: 50,
            needs: Need::Required(OperationKind::Dequeue),
        },
    ],
    next: |_, fresh, _, rng| match rng.one_in(2) {
        true => Action::Change(Change::Dequeue),
        false => change(Change::Enqueue, fresh),
    },
    final_write: None,
    final_read: Some(Action::Change(Change::Dequeue)),
    to_history: number,
    operations_per_key: 300,
    unknown_per_key: 5,
    tolerates_contention: false,
};

/// `lock`: acquires and releases a lock.
///
/// A client that acquires a lock releases it in its next operation. A lock whose state is unknown
/// is retired.
static LOCK: WorkloadSpec = WorkloadSpec {
    name: "lock",
    kinds: &[
        WeightedOperation {
            function: "acquire",
            percent: 50,
            needs: Need::Required(OperationKind::Acquire),
        },
        WeightedOperation {
            function: "release",
            percent: 50,
            needs: Need::Required(OperationKind::Release),
        },
    ],
    next: |_, fresh, _, _| change(Change::Acquire, fresh),
    final_write: None,
    final_read: None,
    to_history: number,
    operations_per_key: 300,
    unknown_per_key: 1,
    tolerates_contention: false,
};

/// The name of the transaction workload, and of its operations in the history.
pub const TXN: &str = "txn";

/// `txn`: transactions that read lists and append unique elements to them.
///
/// The generator combines several keys into each transaction, so it does not use `next` and
/// `final_write`.
static TRANSACTIONS: WorkloadSpec = WorkloadSpec {
    name: TXN,
    kinds: &[WeightedOperation { function: TXN, percent: 100, needs: Need::Transactions }],
    // Short lives keep the lists in the history short. They also make many first appends, which
    // databases handle with other code than later ones: an insert instead of an update.
    operations_per_key: 16,
    next: |_, _, _, _| Action::Read,
    final_write: None,
    final_read: Some(Action::Read),
    to_history: number,
    unknown_per_key: 20,
    tolerates_contention: true,
};

/// The name of the workload that a test defines, and of its operations in the history.
pub const CUSTOM: &str = whitewater_history::custom::F;

/// A test's own operations, which its [`super::CustomWorkload`] generates. The command line cannot
/// run this workload.
static TEST_DEFINED: WorkloadSpec = WorkloadSpec {
    name: CUSTOM,
    kinds: &[WeightedOperation { function: CUSTOM, percent: 50, needs: Need::Nothing }],
    next: |_, _, _, _| Action::Read,
    final_write: None,
    final_read: Some(Action::Read),
    to_history: number,
    // An arbitrary model always needs a search.
    operations_per_key: 200,
    unknown_per_key: 4,
    tolerates_contention: false,
};

/// `elections`: no clients. Only the status shows what the cluster does.
static NO_CLIENTS: WorkloadSpec = WorkloadSpec {
    name: ELECTIONS,
    kinds: &[],
    next: |_, _, _, _| Action::Read,
    final_write: None,
    final_read: None,
    to_history: number,
    operations_per_key: 1,
    unknown_per_key: 1,
    tolerates_contention: false,
};

/// The workload of a key-value store.
pub const DEFAULT: &str = "register";

/// The default workloads of a target. An entry that is applied twice rarely changes a register, so
/// they include an operation that is not idempotent if the target has one.
pub fn default_for(supported: &SupportedOperations) -> &'static str {
    if !REGISTER.is_native_to(supported) {
        return WORKLOADS
            .iter()
            .find(|spec| spec.is_native_to(supported))
            .map_or(TXN, |spec| spec.name);
    }
    match [OperationKind::Append, OperationKind::Increment].map(|kind| supported.has(kind)) {
        [true, _] => "register,append",
        [false, true] => "register,counter",
        [false, false] => DEFAULT,
    }
}

/// All workloads. The default is first.
pub static WORKLOADS: [&WorkloadSpec; 7] =
    [&REGISTER, &APPEND, &SET, &COUNTER, &QUEUE, &LOCK, &TRANSACTIONS];

/// The workloads with clients and keys of their own. They run beside any others, or else beside `register`.
pub const COORDINATION: [&str; 2] = [WATCH, LEASE];

pub fn names() -> Vec<&'static str> {
    WORKLOADS.iter().map(|spec| spec.name).chain(COORDINATION).chain([ELECTIONS]).collect()
}

/// Looks up a comma-separated list of workloads, skipping unknown names.
pub fn specs(names: &str) -> Vec<&'static WorkloadSpec> {
    let spec = |name: &str| {
        WORKLOADS.into_iter().chain([&TEST_DEFINED, &NO_CLIENTS]).find(|spec| spec.name == name)
    };
    if names.split(',').all(|name| COORDINATION.contains(&name)) {
        return vec![&REGISTER];
    }
    names.split(',').filter_map(spec).collect()
}

fn text(stored: &Bytes) -> String {
    String::from_utf8_lossy(stored).into_owned()
}

/// The stored value as a number if possible, otherwise as text.
pub fn number(stored: Option<&Bytes>) -> Value {
    let Some(stored) = stored else { return Value::Null };
    let number = str::from_utf8(stored).ok().and_then(|text| text.parse::<u64>().ok());
    number.map_or_else(|| values::to_history(stored), Value::from)
}

/// The stored form of a number.
pub fn bytes(number: u64) -> Bytes {
    number.to_string().into()
}

/// Appends a number as a word. The terminator keeps adjacent words distinct.
fn append(number: u64) -> Action {
    Action::Change(Change::Append(format!("{number};").into()))
}

/// The elements of a set in ascending order. The stored form is either a list of words, or a JSON
/// array from a server with native sets.
fn elements(stored: &Bytes) -> Vec<Value> {
    let text = text(stored);
    if let Ok(Value::Array(elements)) = serde_json::from_str(&text) {
        // Treat `7` and `"7"` as the same element.
        let element = |element: Value| match element.as_str().and_then(|it| it.parse::<u64>().ok())
        {
            Some(number) => number.into(),
            None => element,
        };
        return ascending(elements.into_iter().map(element).collect());
    }
    let element = |word: &str| match word.strip_suffix(';').and_then(|it| it.parse::<u64>().ok()) {
        Some(number) => number.into(),
        // A partial word, or one that no client added.
        None => word.into(),
    };
    ascending(text.split_inclusive(';').map(element).collect())
}

/// Sorts the elements, because nodes may return them in any order.
fn ascending(mut elements: Vec<Value>) -> Vec<Value> {
    elements.sort_by_cached_key(|element| (element.as_u64(), element.to_string()));
    elements
}

/// The value of a counter. An absent key counts as 0.
fn sum(stored: Option<&Bytes>) -> Value {
    let Some(text) = stored.map(text) else { return 0.into() };
    text.parse::<i64>().map_or_else(|_| text.into(), Value::from)
}

/// The stored value after one increment. Returns `None` if the current value is not a number.
pub(crate) fn incremented(stored: Option<&Bytes>) -> Option<Bytes> {
    let sum = sum(stored).as_i64()?.checked_add(1)?;
    Some(sum.to_string().into())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn workload_names_are_unique_and_shares_sum_to_100() {
        for spec in WORKLOADS {
            assert_eq!(WORKLOADS.iter().filter(|other| other.name == spec.name).count(), 1);
            let shares: u32 = spec.kinds.iter().map(|kind| kind.percent).sum();
            assert_eq!(shares, 100, "{}", spec.name);
        }
    }

    #[test]
    fn sets_are_normalized() {
        let of = |text: &'static str| Value::from(elements(&Bytes::from(text)));
        assert_eq!(of("7;12;3;"), json!([3, 7, 12]));
        assert_eq!(of("[7, 12, 3]"), json!([3, 7, 12]));
        assert_eq!(
            of(r#"["7", "12", 3]"#),
            json!([3, 7, 12]),
            "numbers and strings are equivalent"
        );
        assert_eq!(of(""), json!([]));
        assert_eq!(of("7;12"), json!(["12", 7]), "a partial word does not match an added element");
    }

    #[test]
    fn only_numbers_are_incremented() {
        let after = |text: &'static str| incremented(Some(&Bytes::from(text)));
        assert_eq!(incremented(None), Some("1".into()));
        assert_eq!(after("41"), Some("42".into()));
        assert_eq!(after("forty"), None);
        assert_eq!(sum(Some(&"forty".into())), json!("forty"));
        assert_eq!(sum(None), json!(0));
    }
}
