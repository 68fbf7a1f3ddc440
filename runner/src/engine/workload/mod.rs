//! Workloads: the operations that clients send to the cluster.
//!
//! Everything except the [`driver`] is pure. The [`generator`] chooses operations and learns from
//! the responses. A [`Client`] decides when to send them and to which node. Clients are run by the
//! driver on a real cluster, and by the event queue in the simulator.

pub(crate) mod catalogue;
mod client;
mod custom;
mod driver;
mod generator;
mod probing;
mod transactions;

use std::collections::BTreeSet;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use whitewater_reports::group_by_key;
use whitewater_target::{Change, Level, OperationKind, SupportedOperations, TransactionStep};

use catalogue::{Need, WeightedOperation, WorkloadSpec, number};
pub(crate) use client::{Call, Client, ClientSetup, IdlePeriod, Input, Reply, Step};
pub(crate) use custom::{CustomOperation, CustomWorkload};
pub(crate) use driver::{ClientPool, Worker};
pub(crate) use generator::{Counts, SharedWorkload, Tally, Task, Work};
pub(crate) use probing::Probing;

/// The workload section of a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct WorkloadPlan {
    /// One workload, or a comma-separated list of workloads that divide the keys among them.
    pub(crate) name: String,
    pub(crate) clients: u32,
    pub(crate) keys: u32,
    /// Total operations per second, or 0 for no limit.
    pub(crate) rate: u32,
    /// The timeout for one operation.
    pub(crate) operation_deadline_ms: u64,
    /// A key is retired after this many operations, so that its history stays cheap to check.
    pub(crate) operations_per_key: u32,
    /// A key is also retired after this many operations with an unknown outcome, which make
    /// checking expensive.
    pub(crate) unknown_per_key: u32,
    /// The workload's kinds of operation that the target does not support.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) without: Vec<String>,
    /// The kinds of operation that the target lacks and that are emulated with a read and a CAS.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) by_cas: Vec<String>,
    /// Read every key through every node at the end. This is needed if nothing else shows whether
    /// the nodes agree.
    #[serde(default, skip_serializing_if = "is_false")]
    pub(crate) reads_at_every_node: bool,
    /// Extra client behaviours that expose wrong responses.
    #[serde(default, skip_serializing_if = "Probing::is_none")]
    pub(crate) scrutiny: Probing,
    /// The isolation level that transactions are checked against. Other workloads have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) consistency: Option<Level>,
}

impl WorkloadPlan {
    pub(crate) fn named(name: &str) -> Self {
        let specs = catalogue::specs(name);
        let least = |of: fn(&&WorkloadSpec) -> u32| specs.iter().map(of).min().unwrap_or(1);
        Self {
            name: name.into(),
            clients: 10,
            keys: 20,
            rate: 1_000,
            operation_deadline_ms: 1_000,
            operations_per_key: least(|spec| spec.operations_per_key),
            unknown_per_key: least(|spec| spec.unknown_per_key),
            without: Vec::new(),
            by_cas: Vec::new(),
            reads_at_every_node: false,
            scrutiny: Probing::default(),
            consistency: specs.iter().any(|spec| spec.is_transactional()).then(Level::default),
        }
    }

    pub(crate) fn is_transactional(&self) -> bool {
        self.name == catalogue::TXN
    }

    /// Rejects unknown workloads and invalid combinations.
    pub(crate) fn validate(&self) -> Result<(), String> {
        let Self { name, keys, .. } = self;
        let specs = catalogue::specs(name);
        let count = name.split(',').count();
        if specs.len() < count {
            let known = catalogue::names().join(", ");
            return Err(format!("workload.name `{name}` is unknown; expected one of {known}"));
        }
        let distinct: BTreeSet<&str> = name.split(',').collect();
        match specs.iter().find(|spec| !spec.has_reads()) {
            _ if count == 1 => Ok(()),
            _ if distinct.len() < count => {
                Err(format!("--workload {name}: list each workload only once"))
            }
            _ if distinct.contains(catalogue::TXN) => Err(format!(
                "--workload {name}: `txn` cannot be combined with other workloads; run it separately"
            )),
            Some(WorkloadSpec { name: alone, .. }) => Err(format!(
                "--workload {name}: `{alone}` cannot be combined with other workloads, because \
                 it has no reads and half of the clients only read; run it separately"
            )),
            None if (*keys as usize) < count => Err(format!(
                "--workload {name}: each workload needs a key; use at least --keys {count}"
            )),
            None => Ok(()),
        }
    }

    #[cfg(test)]
    pub(crate) fn for_tests() -> Self {
        Self::named(catalogue::DEFAULT)
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_false(flag: &bool) -> bool {
    !flag
}

/// The workload's kinds of operation that the target supports, with their shares in percent.
pub(crate) fn kinds(workload: &WorkloadPlan) -> Vec<(&'static str, u32)> {
    let specs = catalogue::specs(&workload.name);
    let all = specs.iter().flat_map(|spec| spec.kinds);
    let is_there = |kind: &&WeightedOperation| {
        !workload.without.iter().any(|missing| missing == kind.function)
    };
    let shares = group_by_key(all.filter(is_there).map(|kind| (kind.function, kind.percent)));
    let mean = |percents: Vec<u32>| percents.iter().sum::<u32>() / specs.len() as u32;
    shares.into_iter().map(|(word, percents)| (word, mean(percents))).collect()
}

/// Adapts a workload to a target. Unsupported operations are emulated with CAS or left out.
///
/// # Errors
/// Fails if the workload needs an operation that the target cannot provide.
pub(crate) fn adapt_to_target(
    workload: WorkloadPlan,
    offers: &SupportedOperations,
) -> Result<WorkloadPlan, String> {
    let (mut without, mut by_cas) = (Vec::new(), Vec::new());
    for kind in catalogue::specs(&workload.name).iter().flat_map(|spec| spec.kinds) {
        match kind.needs {
            Need::Nothing | Need::Transactions => {}
            Need::Optional(offer) | Need::OrCas(offer) | Need::Required(offer)
                if offers.has(offer) => {}
            Need::Optional(_) => without.push(kind.function.to_owned()),
            Need::OrCas(_) if offers.has(OperationKind::Cas) => {
                by_cas.push(kind.function.to_owned())
            }
            Need::OrCas(offer) | Need::Required(offer) => {
                let or = if kind.needs == Need::Required(offer) { "" } else { ", or cas" };
                return Err(format!(
                    "--workload {} needs a target whose clients can {}{or}; add that request to \
                     the target file, or use --workload register",
                    workload.name,
                    offer.name(),
                ));
            }
        }
    }
    // Both sets and counters have an `add` operation.
    by_cas.sort_unstable();
    by_cas.dedup();
    Ok(WorkloadPlan { without, by_cas, ..workload })
}

/// Describes how the workload was adapted to the target, or returns `None` if it is unchanged.
pub(crate) fn adaptation_note(workload: &WorkloadPlan) -> Option<String> {
    let WorkloadPlan { name, without, by_cas, .. } = workload;
    let has_none = |words: &[String], treatment: &str| {
        let sentence =
            format!("{} {treatment}, because the target has no such request", words.join(", "));
        (!words.is_empty()).then_some(sentence)
    };
    let made = has_none(by_cas, "is emulated with a read and a cas");
    let left_out = has_none(without, "is left out");
    let sentences: Vec<String> = made.into_iter().chain(left_out).collect();
    (!sentences.is_empty()).then(|| format!("workload {name}: {}", sentences.join("; ")))
}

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

    /// The key's value after applying this operation to `held`. Returns `None` if it cannot be
    /// applied.
    fn applied_to(&self, held: Option<&Bytes>) -> Option<Bytes> {
        let Action::Change(change) = self else { return None };
        let held_bytes = held.map_or(&[][..], |it| it);
        match change {
            Change::Append(word) => Some([held_bytes, word].concat().into()),
            Change::Add(element) => Some([held_bytes, element, b";"].concat().into()),
            Change::Increment(_) => catalogue::incremented(held),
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

    /// The client whose connection to `node` a watcher shares: the one pinned to that node, if any.
    /// A node that is isolated with its clients is then still observed.
    pub(crate) fn watcher_host(node: u32, clients: u32) -> u32 {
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
