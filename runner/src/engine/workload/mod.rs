//! Workloads: the operations that clients send to the cluster.
//!
//! Everything except the [`driver`] is pure. The [`generator`] chooses operations and learns from
//! the responses. A [`Client`] decides when to send them and to which node. Clients are run by the
//! driver on a real cluster, and by the event queue in the simulator.

mod acceptance;
mod actor;
pub(crate) mod catalogue;
mod client;
mod coordination;
mod custom;
mod driver;
mod generator;
mod patience;
mod plan;
mod probing;
mod quota;
mod roster;
pub(crate) mod scripted;
mod shared;
mod tally;
mod transactions;
pub(crate) mod trial;
mod values;

use bytes::Bytes;
use serde_json::Value;
use whitewater_target::{Change, TransactionStep};

pub(crate) use acceptance::DataProbe;
pub(crate) use actor::Actor;
use catalogue::number;
pub(crate) use client::{Call, Client, ClientSetup, IdlePeriod, Input, Instruction, Reply};
pub(crate) use custom::{CustomOperation, CustomWorkload};
pub(crate) use driver::{ClientPool, Worker};
pub(crate) use generator::{ColdKeys, DataKinds};
pub(crate) use patience::OutageWatch;
pub(crate) use plan::{
    ClientPlan, WorkloadError, WorkloadPlan, adapt_to_target, adaptation_note, kinds,
};
pub(crate) use probing::Probing;
pub(crate) use roster::actors;
pub(crate) use shared::{Burst, Load, SharedWorkload, Task, Work};
pub(crate) use tally::{Counts, Tally};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Operation {
    /// For a transaction, the key of its first append, or else of its first step.
    pub(crate) key: String,
    /// The key's slot among the keys in use.
    pub(crate) slot: usize,
    pub(crate) action: Action,
    pub(crate) method: Method,
    /// The node to try first, or `None` to let the client choose.
    pub(crate) node: Option<u32>,
}

impl Operation {
    /// A plain read of a key, through any node.
    fn read(key: String) -> Self {
        Self { key, slot: 0, action: Action::Read, method: Method::Native, node: None }
    }
}

/// How an operation is performed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Method {
    /// With the target's native request.
    Native,
    /// With a plain write, because this is the key's first update and no other client is writing
    /// it.
    FirstWrite,
    /// With a loop of read and CAS, until the CAS succeeds.
    ByCas,
}

/// An operation on a key. Written values, words, elements and lock holder names are all unique.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Read,
    Change(Change),
    /// Several steps, each with its own key.
    Transaction(Vec<TransactionStep>),
    Custom(CustomOperation),
}

impl Action {
    /// Whether the operation changes nothing, so that it needs no session and can be retried freely.
    pub(crate) fn is_read_only(&self) -> bool {
        match self {
            Action::Read => true,
            Action::Change(_) => false,
            Action::Custom(operation) => operation.is_read_only,
            Action::Transaction(steps) => steps.iter().all(|step| step.element().is_none()),
        }
    }

    fn is_dequeue(&self) -> bool {
        *self == Action::Change(Change::Dequeue)
    }

    /// The number of keys in a final operation.
    fn key_count(&self) -> usize {
        if let Action::Transaction(steps) = self { steps.len() } else { 1 }
    }

    /// The name under which outcomes are counted. A read-only transaction counts as a read, because
    /// it does not show that the cluster can commit.
    fn tally_name(&self) -> &'static str {
        if self.is_read_only() { "read" } else { self.f() }
    }

    /// The operation's name in the history.
    pub(crate) fn f(&self) -> &'static str {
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
    pub(crate) fn value(&self) -> Value {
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
    fn applied_to(&self, current: Option<&Bytes>) -> Option<Bytes> {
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

/// How a client chooses its node. Faults and plans rely on this assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Routing {
    /// Follows redirects, and moves on from nodes that do not respond.
    Roaming,
    /// Always tries this node first and waits for it, to observe its responses during a partition
    /// or after a pause. It only reads: a write would block it until the timeout on a leader
    /// without a majority, and it would miss stale reads.
    Pinned(u32),
}

impl Routing {
    /// Every second client is pinned, to each node in turn. The first client roams, so that a
    /// single client performs all operations.
    pub(crate) fn for_client(client: u32, nodes: u32) -> Self {
        if client.is_multiple_of(2) {
            Routing::Roaming
        } else {
            Routing::Pinned(client / 2 % nodes + 1)
        }
    }

    /// The client whose connection to `node` a leader reader shares: the one pinned to that node, if any.
    /// A node that is isolated with its clients is then still observed.
    pub(crate) fn leader_reader_host(node: u32, clients: u32) -> u32 {
        let pinned = 2 * node - 1;
        if pinned < clients { pinned } else { 0 }
    }

    pub(crate) fn only_reads(self) -> bool {
        matches!(self, Routing::Pinned(_))
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Outcome {
    /// The operation took effect. A read includes its value.
    Ok(Option<Value>),
    /// A CAS found this value instead of the expected one.
    Mismatch(Value),
    Fail,
    /// The outcome is unknown.
    Info,
}
