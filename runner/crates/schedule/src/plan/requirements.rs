//! The pass criteria of a run. They are derived from the user's settings, never from the schedule
//! that happened to be generated.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

use serde::{Deserialize, Serialize};
use whitewater_checker::internal::Setting;
use whitewater_checker::run::strength::{FamilyMinimum, PhaseMinimum, RequiredFault, Requirements};

use super::error::{PlanError, WorkloadTooSmall};
use super::pools::{ClusterTraits, with_role};
use super::{CLIENTS_MAX, KEYS_MAX, Plan, WorkloadPlan, opening};
use crate::nemesis::find;
use crate::timing::Timing;
use crate::workload::{self, Routing};

/// The successful operations of each kind required before the first fault and after the last. This
/// is enough to show that the workload works.
const EDGE_MINIMUM: u64 = 20;
/// At least one in this many requested operations must succeed during the fault phase. Otherwise
/// the cluster was mostly down, and little was tested.
const DURING_SHARE: u64 = 20;
/// The lower and upper limits on the minimum for the fault phase.
const DURING_LIMITS: (u64, u64) = (20, 500);
/// The rate assumed for `--rate 0`.
const RATE_ASSUMED: u64 = 500;

/// The percentage of attempted operations that can be expected to succeed. Faults take up some of
/// the time, and some CAS operations lose a race.
const EXPECTED_OK_PERCENT: u64 = 50;

/// The `requirements` of a plan file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PassCriteria {
    #[serde(flatten)]
    general: Requirements,
    /// The specific faults that must have had an effect. Older plans have none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub faults: Vec<RequiredFault>,
}

impl Deref for PassCriteria {
    type Target = Requirements;

    fn deref(&self) -> &Requirements {
        &self.general
    }
}

impl DerefMut for PassCriteria {
    fn deref_mut(&mut self) -> &mut Requirements {
        &mut self.general
    }
}

/// The requirements for a plan with these families.
pub(super) fn for_families(
    families: &[String],
    cluster: ClusterTraits,
    workload: &WorkloadPlan,
    time_ms: u64,
) -> Result<PassCriteria, PlanError> {
    let rate = if workload.rate == 0 { RATE_ASSUMED } else { u64::from(workload.rate) };
    let load = rate * time_ms / 1000;
    // At the rate of a lean run, the usual numbers would take longer than its faults.
    let divisor = if cluster.is_lean { 5 } else { 1 };
    let mut operations_ok_min = BTreeMap::new();
    for (kind, percent) in workload::kinds(workload) {
        let during = load * u64::from(percent) / 100 / DURING_SHARE;
        let minimum = PhaseMinimum {
            before: EDGE_MINIMUM / divisor,
            during: during.clamp(DURING_LIMITS.0, DURING_LIMITS.1) / divisor,
            after: EDGE_MINIMUM / divisor,
        };
        operations_ok_min.insert(kind.to_owned(), minimum);
    }
    let pools = cluster.pools(families)?;
    let leader_replaced =
        cluster.reports_leader && pools.iter().flatten().any(|it| cluster.may_depose(*it));
    let mut general =
        Requirements { operations_ok_min, leader_replaced, ..Requirements::default() };
    complete(&mut general, families, cluster)?;
    Ok(PassCriteria { general, faults: opening::required(cluster, &pools) })
}

/// The requirements that a shrunk plan can meet: its own faults, and a share of its clients'
/// operations.
pub(super) fn attainable(plan: &Plan) -> PassCriteria {
    let workload = &plan.workload;
    let rate = if workload.rate == 0 { RATE_ASSUMED } else { u64::from(workload.rate) };
    let rate = rate.min(RATE_PER_CLIENT * u64::from(workload.clients));
    let minimum = |percent: u32| {
        let during = rate * plan.time_ms / 1000 * u64::from(percent) / 100 / DURING_SHARE;
        PhaseMinimum {
            before: EDGE_MINIMUM,
            during: during.min(DURING_LIMITS.1),
            after: EDGE_MINIMUM,
        }
    };
    let kinds = workload::kinds(workload).into_iter();
    let mut families: BTreeMap<String, FamilyMinimum> = BTreeMap::new();
    let injected = plan.faults.iter().filter(|planned| !planned.optional).filter_map(|planned| {
        Some((find(&planned.fault)?, planned.nodes.is_empty() && planned.roles.is_empty()))
    });
    let is_extra = |name: &str| plan.extras.iter().any(|extra| extra == name);
    for ((family, fault), selects) in injected.filter(|((family, _), _)| !is_extra(family.name)) {
        let own = families.entry(family.name.to_owned()).or_default();
        own.leader_hit |= selects && fault.victims.has_leader == Some(true);
        own.leader_spared |= selects && fault.victims.has_leader == Some(false);
    }
    let general = Requirements {
        operations_ok_min: kinds
            .map(|(kind, percent)| (kind.to_owned(), minimum(percent)))
            .collect(),
        fault_kinds: families.keys().cloned().collect(),
        families,
        ..Requirements::default()
    };
    PassCriteria { general, faults: Vec::new() }
}

/// Adds any missing requirements of these families.
pub(super) fn complete(
    requirements: &mut Requirements,
    families: &[String],
    cluster: ClusterTraits,
) -> Result<(), PlanError> {
    for family in families {
        let pool = cluster.usable(family)?;
        let [leader_hit, leader_spared] =
            [true, false].map(|it| !cluster.is_lean && !with_role(&pool, it).is_empty());
        let minimum = FamilyMinimum { leader_hit, leader_spared };
        requirements.families.entry(family.clone()).or_insert(minimum);
    }
    requirements.fault_kinds.extend(families.iter().cloned());
    requirements.fault_kinds.sort_unstable();
    requirements.fault_kinds.dedup();
    Ok(())
}

/// Fails if the workload is too small to meet the requirements.
pub(super) fn reachable(
    requirements: &Requirements,
    workload: &WorkloadPlan,
    time_ms: u64,
    timing: Timing,
) -> Result<(), PlanError> {
    // Without a rate limit, the throughput is not known in advance.
    if workload.rate == 0 {
        return Ok(());
    }
    let load = LoadSettings::of(workload);
    let mut needs = Vec::new();
    for (kind, percent) in workload::kinds(workload) {
        let Some(minimum) = requirements.operations_ok_min.get(kind) else { continue };
        let parts = [
            ("before the faults", minimum.before, timing.starts_within_ms()),
            ("during the faults", minimum.during, time_ms),
            ("after the faults", minimum.after, timing.recovers_within_ms()),
        ];
        for (when, least, within_ms) in parts {
            needs.push(Need { kind, percent, when, least, within_ms });
        }
    }
    // Report the need with the largest relative shortfall.
    let part = |need: &&Need| need.expected_ok(load) * 1000 / need.least.max(1);
    match needs.iter().filter(|need| !need.is_met(load)).min_by_key(part) {
        None => Ok(()),
        Some(worst) => Err(PlanError::WorkloadTooSmall(Box::new(worst.to_error(load, &needs)))),
    }
}

/// The workload settings that determine how many operations are attempted.
#[derive(Clone, Copy, Debug)]
struct LoadSettings {
    rate: u32,
    clients: u32,
    keys: u32,
}

impl LoadSettings {
    fn of(workload: &WorkloadPlan) -> Self {
        Self { rate: workload.rate, clients: workload.clients, keys: workload.keys }
    }

    /// The number of clients that write. The others are pinned to a node and only read.
    fn writers(&self) -> u64 {
        (0..self.clients).filter(|it| !Routing::for_client(*it, 1).only_reads()).count() as u64
    }
}

/// The required successes of one kind of operation in one phase.
struct Need {
    kind: &'static str,
    /// This kind's share of a writing client's operations.
    percent: u32,
    when: &'static str,
    least: u64,
    within_ms: u64,
}

/// Far above any rate that the clients can reach.
const RATE_MAX: u32 = 1_000_000;
/// The operations per second expected from one client. A client works sequentially, and each write
/// waits for an fsync on a majority.
const RATE_PER_CLIENT: u64 = 100;

impl Need {
    /// The number of operations of this kind that clients attempt in the phase. Pinned clients only
    /// read.
    fn attempted(&self, load: LoadSettings) -> u64 {
        let clients = u64::from(load.clients.max(1));
        let writers = load.writers();
        let rate = u64::from(load.rate).min(clients * RATE_PER_CLIENT);
        let share = match self.kind {
            "read" => writers * u64::from(self.percent) + (clients - writers) * 100,
            _ => writers * u64::from(self.percent),
        };
        rate * self.within_ms * share / clients / 100 / 1000
    }

    /// The number of those that can be expected to succeed. A CAS fails if another client changes
    /// the key first, either during the CAS or while the expected value is being read.
    fn expected_ok(&self, load: LoadSettings) -> u64 {
        let counted = self.attempted(load) * EXPECTED_OK_PERCENT / 100;
        if self.kind != "cas" {
            return counted;
        }
        let keys = u64::from(load.keys);
        let rivals = 2 * load.writers().saturating_sub(1);
        counted * keys / (keys + rivals).max(1)
    }

    fn is_met(&self, load: LoadSettings) -> bool {
        self.expected_ok(load) >= self.least
    }

    /// The error, with the numbers and each single setting that would meet all needs.
    fn to_error(&self, load: LoadSettings, needs: &[Need]) -> WorkloadTooSmall {
        let are_met = |load| needs.iter().all(|need| need.is_met(load));
        let rate = (1..RATE_MAX).find(|rate| are_met(LoadSettings { rate: *rate, ..load }));
        let limit = |most: u64| 1..=u32::try_from(most).unwrap_or(u32::MAX);
        let mut clients = limit(CLIENTS_MAX).skip_while(|clients| *clients <= load.clients);
        let clients = clients.find(|clients| are_met(LoadSettings { clients: *clients, ..load }));
        let keys = limit(KEYS_MAX).find(|keys| are_met(LoadSettings { keys: *keys, ..load }));
        let flags = [(Setting::Rate, rate), (Setting::Clients, clients), (Setting::Keys, keys)];
        WorkloadTooSmall {
            rate: load.rate,
            clients: load.clients,
            keys: load.keys,
            kind: self.kind,
            phase: self.when,
            within_ms: self.within_ms,
            attempted: self.attempted(load),
            expected_ok: self.expected_ok(load),
            needed: self.least,
            remedies: flags.into_iter().filter_map(|(flag, least)| Some((flag, least?))).collect(),
        }
    }
}
