//! The workload section of a plan: its defaults, its validation, and its adaptation to a target.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use whitewater_target::coordination::Support;
use whitewater_target::{Level, OperationKind, Reads, SupportedOperations};

use super::Probing;
use super::catalogue::{self, Need, WeightedOperation, WorkloadSpec};

/// Why a workload cannot run. `name` is the plan's comma-separated list of workloads.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WorkloadError {
    #[error("workload.name `{name}` is unknown; expected one of {}", catalogue::names().join(", "))]
    Unknown { name: String },
    #[error(
        "the workload `{0}` needs a target that offers it; define [{0}] in the target file (see docs/watches-and-leases.md)"
    )]
    NotOffered(&'static str),
    #[error("the workload `{name}`: list each workload only once")]
    Repeated { name: String },
    #[error(
        "the workload `{name}`: `txn` cannot be combined with other workloads; run it separately"
    )]
    CombinedWithTransactions { name: String },
    #[error(
        "the workload `{name}`: `elections` has no clients, and every other workload checks elections too; remove it"
    )]
    CombinedWithElections { name: String },
    #[error(
        "the workload `{name}`: `{without_reads}` cannot be combined with other workloads, because it \
         has no reads and half of the clients only read; run it separately"
    )]
    CombinedWithoutReads { name: String, without_reads: &'static str },
    #[error("the workload `{name}`: each workload needs a key; use at least {workloads} keys")]
    TooFewKeys { name: String, workloads: usize },
    #[error(
        "the workload `{name}` needs a target whose clients can {}{}; add that request to the target \
         file, or use the workload `{instead}`",
        operation.name(),
        if *can_use_cas { ", or cas" } else { "" }
    )]
    Unsupported { name: String, operation: OperationKind, can_use_cas: bool, instead: &'static str },
}

/// The workload section of a plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WorkloadPlan {
    /// One workload, or a comma-separated list of workloads that divide the keys among them.
    pub name: String,
    pub clients: u32,
    pub keys: u32,
    /// Total operations per second, or 0 for no limit.
    pub rate: u32,
    /// The timeout for one operation.
    pub operation_deadline_ms: u64,
    /// A key is retired after this many operations, so that its history stays cheap to check.
    pub operations_per_key: u32,
    /// A key is also retired after this many operations with an unknown outcome, which make
    /// checking expensive.
    pub unknown_per_key: u32,
    /// The workload's kinds of operation that the target does not support.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub without: Vec<String>,
    /// The kinds of operation that the target lacks and that are emulated with a read and a CAS.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub by_cas: Vec<String>,
    /// Read every key through every node at the end. This is needed if nothing else shows whether
    /// the nodes agree.
    #[serde(default, skip_serializing_if = "is_false")]
    pub reads_at_every_node: bool,
    /// Extra client behaviours that expose wrong responses.
    #[serde(rename = "scrutiny", default, skip_serializing_if = "Probing::is_none")]
    pub probing: Probing,
    /// The isolation level that transactions are checked against. Other workloads have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consistency: Option<Level>,
    /// The target's watches and leases, if the workload uses them. `None` stands for those of the bundled server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub coordination: Option<Support>,
}

/// The parts of a plan from which its clients are made.
#[derive(Clone, Copy, Debug)]
pub struct ClientPlan<'a> {
    pub workload: &'a WorkloadPlan,
    pub nodes: u32,
    pub seed: u64,
    pub reads: Reads,
}

impl WorkloadPlan {
    pub fn named(name: &str) -> Self {
        let specs = catalogue::specs(name);
        let minimum = |of: fn(&&WorkloadSpec) -> u32| specs.iter().map(of).min().unwrap_or(1);
        Self {
            name: name.into(),
            clients: 10,
            keys: 20,
            rate: 1_000,
            operation_deadline_ms: 1_000,
            operations_per_key: minimum(|spec| spec.operations_per_key),
            unknown_per_key: minimum(|spec| spec.unknown_per_key),
            without: Vec::new(),
            by_cas: Vec::new(),
            reads_at_every_node: false,
            probing: Probing::default(),
            coordination: None,
            consistency: specs.iter().any(|spec| spec.is_transactional()).then(Level::default),
        }
    }

    pub fn is_transactional(&self) -> bool {
        self.name == catalogue::TXN
    }

    pub fn has_clients(&self) -> bool {
        self.name != catalogue::ELECTIONS
    }

    pub fn has_registers(&self) -> bool {
        catalogue::specs(&self.name).iter().any(|spec| spec.name == catalogue::DEFAULT)
    }

    fn has(&self, workload: &str) -> bool {
        self.name.split(',').any(|it| it == workload)
    }

    /// The watches and leases that the workload uses.
    pub fn coordination(&self) -> Support {
        let Support { watches, lease_ttl_ms, lock_delay_ms } =
            self.coordination.unwrap_or(Support::BUNDLED);
        Support {
            watches: watches.filter(|_| self.has(catalogue::WATCH)),
            lease_ttl_ms: lease_ttl_ms.filter(|_| self.has(catalogue::LEASE)),
            lock_delay_ms: lock_delay_ms.filter(|_| self.has(catalogue::LEASE)),
        }
    }

    /// Uses the watches and leases that a target offers.
    pub(crate) fn coordinate_with(&mut self, offered: Support) -> Result<(), WorkloadError> {
        self.coordination =
            catalogue::COORDINATION.iter().any(|it| self.has(it)).then_some(offered);
        let all = [
            (catalogue::WATCH, offered.watches.is_some()),
            (catalogue::LEASE, offered.lease_ttl_ms.is_some()),
        ];
        all.into_iter()
            .find(|(name, is_offered)| self.has(name) && !is_offered)
            .map_or(Ok(()), |it| Err(WorkloadError::NotOffered(it.0)))
    }

    /// Rejects unknown workloads and invalid combinations.
    pub fn validate(&self) -> Result<(), WorkloadError> {
        let name = self.name.clone();
        let specs = catalogue::specs(&self.name);
        let workloads = self.name.split(',').count();
        let distinct: BTreeSet<&str> = self.name.split(',').collect();
        if distinct.iter().any(|it| catalogue::specs(it).is_empty()) {
            Err(WorkloadError::Unknown { name })
        } else if workloads == 1 {
            Ok(())
        } else if distinct.len() < workloads {
            Err(WorkloadError::Repeated { name })
        } else if distinct.contains(catalogue::ELECTIONS) {
            Err(WorkloadError::CombinedWithElections { name })
        } else if distinct.contains(catalogue::TXN) {
            Err(WorkloadError::CombinedWithTransactions { name })
        } else if let Some(spec) = specs.iter().find(|spec| specs.len() > 1 && !spec.has_reads()) {
            Err(WorkloadError::CombinedWithoutReads { name, without_reads: spec.name })
        } else if (self.keys as usize) < specs.len() {
            Err(WorkloadError::TooFewKeys { name, workloads: specs.len() })
        } else {
            Ok(())
        }
    }

    pub fn for_tests() -> Self {
        Self::named(catalogue::DEFAULT)
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_false(flag: &bool) -> bool {
    !flag
}

/// The workload's kinds of operation that the target supports, with their shares in percent.
pub fn kinds(workload: &WorkloadPlan) -> Vec<(&'static str, u32)> {
    let specs = catalogue::specs(&workload.name);
    let all = specs.iter().flat_map(|spec| spec.kinds);
    let is_supported = |kind: &&WeightedOperation| {
        !workload.without.iter().any(|missing| missing == kind.function)
    };
    let mut shares: Vec<(&str, u32)> = Vec::new();
    for kind in all.filter(is_supported) {
        match shares.iter_mut().find(|(function, _)| *function == kind.function) {
            Some((_, sum)) => *sum += kind.percent,
            None => shares.push((kind.function, kind.percent)),
        }
    }
    shares.into_iter().map(|(function, sum)| (function, sum / specs.len() as u32)).collect()
}

/// Adapts a workload to a target. Unsupported operations are emulated with CAS or left out.
///
/// # Errors
/// Fails if the workload needs an operation that the target cannot provide.
pub fn adapt_to_target(
    workload: WorkloadPlan,
    supported: &SupportedOperations,
) -> Result<WorkloadPlan, WorkloadError> {
    let mut without = Vec::new();
    let mut by_cas = Vec::new();
    for kind in catalogue::specs(&workload.name).iter().flat_map(|spec| spec.kinds) {
        match kind.needs {
            Need::Nothing | Need::Transactions => {}
            Need::Optional(operation) | Need::OrCas(operation) | Need::Required(operation)
                if supported.has(operation) => {}
            Need::Optional(_) => without.push(kind.function.to_owned()),
            Need::OrCas(_)
                if supported.has(OperationKind::Cas) && supported.has(OperationKind::Write) =>
            {
                by_cas.push(kind.function.to_owned())
            }
            Need::OrCas(operation) | Need::Required(operation) => {
                let can_use_cas =
                    kind.needs == Need::OrCas(operation) && supported.has(OperationKind::Write);
                let name = workload.name;
                let instead = catalogue::default_for(supported);
                return Err(WorkloadError::Unsupported { name, operation, can_use_cas, instead });
            }
        }
    }
    // Both sets and counters have an `add` operation.
    by_cas.sort_unstable();
    by_cas.dedup();
    Ok(WorkloadPlan { without, by_cas, ..workload })
}

/// Describes how the workload was adapted to the target, or returns `None` if it is unchanged.
pub fn adaptation_note(workload: &WorkloadPlan) -> Option<String> {
    let WorkloadPlan { name, without, by_cas, .. } = workload;
    let describe = |functions: &[String], treatment: &str| {
        let sentence =
            format!("{} {treatment}, because the target has no such request", functions.join(", "));
        (!functions.is_empty()).then_some(sentence)
    };
    let emulated = describe(by_cas, "is emulated with a read and a cas");
    let left_out = describe(without, "is left out");
    let sentences: Vec<String> = emulated.into_iter().chain(left_out).collect();
    (!sentences.is_empty()).then(|| format!("workload {name}: {}", sentences.join("; ")))
}
