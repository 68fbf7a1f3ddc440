//! The workloads that a plan can name, their settings and their operations. `whitewater-workload` has the clients.

pub mod catalogue;
mod custom;
mod load;
mod plan;
mod probing;
mod routing;
pub mod transactions;
pub mod values;

use bytes::Bytes;
use serde_json::Value;
use whitewater_target::{Change, TransactionStep};

use catalogue::number;
pub use custom::{CustomOperation, CustomWorkload};
pub use load::{Burst, Load, OutageWatch};
pub use plan::{ClientPlan, WorkloadError, WorkloadPlan, adapt_to_target, adaptation_note, kinds};
pub use probing::Probing;
pub use routing::Routing;

/// An operation on a key. Written values, words, elements and lock holder names are all unique.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    Read,
    Change(Change),
    /// Several steps, each with its own key.
    Transaction(Vec<TransactionStep>),
    Custom(CustomOperation),
}

impl Action {
    /// Whether the operation changes nothing, so that it needs no session and can be retried freely.
    pub fn is_read_only(&self) -> bool {
        match self {
            Action::Read => true,
            Action::Change(_) => false,
            Action::Custom(operation) => operation.is_read_only,
            Action::Transaction(steps) => steps.iter().all(|step| step.element().is_none()),
        }
    }

    pub fn is_dequeue(&self) -> bool {
        *self == Action::Change(Change::Dequeue)
    }

    /// The number of keys in a final operation.
    pub fn key_count(&self) -> usize {
        if let Action::Transaction(steps) = self { steps.len() } else { 1 }
    }

    /// The name under which outcomes are counted. A read-only transaction counts as a read, because
    /// it does not show that the cluster can commit.
    pub fn tally_name(&self) -> &'static str {
        if self.is_read_only() { "read" } else { self.f() }
    }

    /// The operation's name in the history.
    pub fn f(&self) -> &'static str {
        let change = match self {
            Action::Read => return "read",
            Action::Custom(_) => return catalogue::CUSTOM,
            Action::Transaction(_) => return catalogue::TXN,
            Action::Change(change) => change,
        };
        match change {
            Change::Put(_) => "write",
            Change::Delete => "delete",
            Change::Cas { .. } => "cas",
            Change::Append(_) => "append",
            Change::Add(_) | Change::Increment(_) => "add",
            Change::Enqueue(_) => "enqueue",
            Change::Dequeue => "dequeue",
            Change::Acquire(_) => "acquire",
            Change::Release(_) => "release",
        }
    }

    /// The value of the invocation in the history.
    pub fn value(&self) -> Value {
        let change = match self {
            Action::Read => return Value::Null,
            Action::Custom(operation) => return operation.invocation.clone(),
            Action::Transaction(steps) => return transactions::to_history(steps, &[]),
            Action::Change(change) => change,
        };
        match change {
            Change::Cas { expected, new } => {
                vec![number(expected.as_ref()), number(Some(new))].into()
            }
            Change::Put(it) | Change::Append(it) | Change::Add(it) => number(Some(it)),
            Change::Increment(it) | Change::Enqueue(it) => number(Some(it)),
            Change::Delete | Change::Dequeue | Change::Acquire(_) | Change::Release(_) => {
                Value::Null
            }
        }
    }

    /// The key's value after applying this operation to `current`. Returns `None` if it cannot be
    /// applied.
    pub fn applied_to(&self, current: Option<&Bytes>) -> Option<Bytes> {
        let Action::Change(change) = self else { return None };
        let current_bytes = current.map_or(&[][..], |it| it);
        match change {
            Change::Append(word) => Some([current_bytes, word].concat().into()),
            Change::Add(element) => Some([current_bytes, element, b";"].concat().into()),
            Change::Increment(_) => catalogue::incremented(current),
            Change::Put(value) | Change::Cas { new: value, .. } => Some(value.clone()),
            _ => None,
        }
    }
}
