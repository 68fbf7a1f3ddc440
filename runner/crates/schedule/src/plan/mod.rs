//! The plan: every random choice of a run, derived from its seed before the run starts and saved as
//! `plan.json`.
//!
//! With the same build, the same seed and settings give the same plan on any machine, except that a
//! server of unknown speed gets the durations that the [`opening`] measures. Later builds can still
//! execute a saved plan. Real processes are not deterministic, so two runs of one plan
//! get the same faults at the same times but interleave differently.
//!
//! This module is pure: it uses no clock, file or process.

mod choices;
mod error;
pub mod for_target;
mod from_program;
mod generator;
mod latency;
mod old_format;
mod opening;
mod pools;
pub mod requirements;
mod server_settings;
#[cfg(test)]
mod tests;
mod tree;
mod unmet;
mod validation;

use std::fmt;

use serde::{Deserialize, Serialize};
use whitewater_checker::internal::FaultCoverage;
use whitewater_checker::recording::bounds::LivenessBounds;
use whitewater_checker::recording::fault::Scope;
use whitewater_checker::recording::target::TargetOutline;
use whitewater_checker::run::ranking::KnownFinding;
use whitewater_checker::store::objectives::Objective;
use whitewater_checker::store::run_folder::plan::SCHEMA_VERSION;
use whitewater_target::CustomFault;
use whitewater_target::choices::{COLD_KEYS, Chosen, SNAPSHOT_ENTRIES, VALUE_BYTES, number};

use crate::nemesis::{
    Block, CUSTOM, Family, FaultSupport, KILL, LivenessDemand, Requirement, SWAP, SWAP_NEXT,
    Statement, Step, effects, family, find, renumber, slugs,
};
use crate::timing::Timing;
use crate::workload::ClientPlan;
pub use crate::workload::WorkloadPlan;
pub use error::PlanError;
pub(crate) use error::PlanFormatError;
pub use from_program::ProgramFile;
use generator::{Brief, FULL_RUN_MS, Generator, Repertoire};
pub use latency::Latency;
use pools::ClusterTraits;
use requirements::PassCriteria;
pub use server_settings::{ELECTIONS, Elections, SEGMENT_BYTES, ServerSettings};
pub use validation::{CLIENTS_MAX, KEYS_MAX, NODES_MAX};

/// How long a node is down during a rolling upgrade. Like a real restart, it is shorter than an
/// election.
const SWAP_DOWN_MS: u64 = 300;
/// The time for a node to restart and catch up before the next step of the upgrade.
const SWAPS_APART_MS: u64 = 1_500;
/// The fault phase has time for this many of the longest waits for an outage.
const OUTAGES_AWAITED: u64 = 2;
/// The default operation deadline, for which liveness bounds are stated.
const USUAL_DEADLINE_MS: u64 = 1_000;

/// The complete specification of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self", deny_unknown_fields)]
pub struct Plan {
    /// [`SCHEMA_VERSION`], or 0 for a plan that predates versioning.
    #[serde(default)]
    pub schema_version: u32,
    /// The seed for all random choices.
    pub seed: u64,
    pub nodes: u32,
    /// The length of the fault phase.
    pub time_ms: u64,
    pub workload: WorkloadPlan,
    /// The requested fault families.
    pub families: Vec<String>,
    /// Extra families, injected if the user requested none. A pass does not depend on them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub extras: Vec<String>,
    /// The faults, in time order.
    pub faults: Vec<Statement>,
    /// The order of the faults.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub program: Vec<Step>,
    /// The lines of a user's program, for the report.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub source: Vec<String>,
    /// The criteria that the run must meet to pass.
    pub requirements: PassCriteria,
    /// The number of entries between snapshots, or `None` for the server's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot_entries: Option<u64>,
    /// What the seed or `--choice` has chosen for each setting that has several values.
    #[serde(default, skip_serializing_if = "Chosen::is_empty")]
    pub choices: Chosen,
    /// The randomized settings of the bundled server, or `None` for its defaults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_settings: Option<ServerSettings>,
    /// The server under test, or `None` for the bundled one. This does not affect the faults or the
    /// workload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<TargetOutline>,
    /// The target's timing guarantees. If `None`, they are not checked.
    #[serde(default, skip_serializing_if = "Option::is_none", alias = "promises")]
    pub bounds: Option<LivenessBounds>,
    /// The service-level objectives that the run must meet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub objectives: Vec<Objective>,
    /// The findings that the run looks past.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub known: Vec<KnownFinding>,
    /// Disables the simulator's background faults. This has no effect on real runs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_calm: bool,
    /// Whether it was generated with `--lean`, and so has weaker pass criteria.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_lean: bool,
    /// Whether the clients stop while a member lags between two sequences.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub idles_for_laggards: bool,
    /// Whether a real run examines the cluster before, between and after the faults.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_examined: bool,
    /// Whether the C library overwrites the memory that a node frees, so that a use after free does harm.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub poisons_memory: bool,
    /// The background latency of a real run.
    #[serde(default, skip_serializing_if = "Latency::is_none")]
    pub latency: Latency,
    /// The sequences that the target can have, and what earlier runs had covered.
    #[serde(default, skip_serializing_if = "FaultCoverage::is_empty")]
    pub covered: FaultCoverage,
    /// Set while the faults after the opening are only an estimate, because the server's speed has
    /// not been measured yet. A plan from a file is always final.
    #[serde(skip)]
    pub provisional: Option<Provisional>,
    /// Whether the faults that are scheduled later must leave the load as it is.
    #[serde(skip)]
    pub has_steady_load: bool,
    /// Whether a test's script is going to inject the faults. It may use the families in `extras`.
    #[serde(skip)]
    pub is_scripted: bool,
    /// The longest stall that the tracer of a deterministic run adds.
    #[serde(skip)]
    pub stall_max_ms: Option<u64>,
}

/// The data with which a plan is completed once the opening has measured the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Provisional {
    /// The number of opening faults.
    opening: usize,
    features: TargetFeatures,
}

/// The optional features of a target that planning depends on. The default is the bundled server.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TargetFeatures {
    pub admin: FaultSupport,
    /// The faults that its target file defines.
    pub custom_faults: Vec<CustomFault>,
    /// Whether its timing is only an estimate, which the run must measure.
    pub(crate) is_timing_estimated: bool,
    /// Whether other runs have the required faults.
    pub is_lean: bool,
    /// What earlier runs of the target have covered.
    pub covered: FaultCoverage,
}

/// The inputs from which a plan is generated.
#[derive(Clone, Debug)]
pub struct PlanSettings {
    /// The seed for all random choices.
    pub seed: u64,
    pub nodes: u32,
    /// The length of the fault phase.
    pub time_ms: u64,
    pub workload: WorkloadPlan,
    /// The requested fault families.
    pub families: Vec<String>,
    /// Extra families to inject, if the cluster supports them.
    pub extras: Vec<String>,
    /// The number of entries between snapshots, or `None` for the server's default.
    pub snapshot_entries: Option<u64>,
    /// Whether the target reports its leader, so that faults can hit or spare it.
    pub reports_leader: bool,
    /// The speed of the server.
    pub timing: Timing,
    pub features: TargetFeatures,
}

impl Plan {
    /// How much longer than planned the faults may take. This allows for a loaded machine, waiting
    /// for a leader, and slow restarts.
    pub fn overrun_ms(&self, timing: Timing) -> u64 {
        let is_down =
            |scope: Scope| matches!(scope, Scope::ProcessDown | Scope::Members | Scope::Disk);
        let scope = |fault: &Statement| find(&fault.fault).map(|(family, _)| family.scope);
        let restarts = self.faults.iter().filter_map(scope).filter(|scope| is_down(*scope)).count();
        let failovers = self.faults.iter().filter_map(|it| it.until_failover);
        let failovers_ms: u64 = failovers.map(|it| it.within_ms + it.after_ms).sum();
        let triggers_ms: u64 = self
            .faults
            .iter()
            .filter(|it| !it.optional || it.line > 0)
            .filter_map(|it| Some(it.trigger?.within_ms))
            .sum();
        let elections_ms = timing.election_ms * self.faults.len() as u64;
        let outages_ms = OUTAGES_AWAITED * self.liveness_demand().wait_max_ms();
        20_000
            + self.extension_ms()
            + failovers_ms
            + triggers_ms
            + elections_ms
            + outages_ms
            + timing.restart_ms * restarts as u64
    }

    /// How much longer a phase may go on to get the faults or operations that a pass still lacks.
    pub fn extension_ms(&self) -> u64 {
        60_000 + self.time_ms / 10
    }

    /// What the plan expects of a healthy majority. A target that reports a leader must replace it.
    pub fn liveness_demand(&self) -> LivenessDemand {
        let bound_ms =
            self.bounds.and_then(|it| it.service_within_ms).filter(|_| !self.is_scripted);
        LivenessDemand {
            bound_ms,
            fails_over: self.reports_leader(),
            do_partitions_leak: false,
            tolerates_one_way_faults: false,
            is_for_leader: !self.workload.has_clients(),
            idles_for_laggards: self.idles_for_laggards,
        }
    }

    /// The time allowed for the final reads. A longer run has more keys to read.
    pub fn final_ms(&self) -> u64 {
        60_000 + self.time_ms / 10
    }

    /// Adds a fault-free period of `calm_ms` at the start of the plan, for measuring the server's own speed.
    pub fn with_quiet_start(mut self, calm_ms: u64) -> Self {
        self.time_ms += calm_ms;
        self.remove_first_start();
        (self.latency, self.poisons_memory) = Default::default();
        self.choices.retain(|name, _| name != COLD_KEYS && name != VALUE_BYTES);
        self.keep_load_steady();
        self.faults.iter_mut().for_each(|fault| fault.at_ms += calm_ms);
        self.program.iter_mut().for_each(|step| step.delay(calm_ms));
        self
    }

    /// Removes the sequences' changes of the load, because a speed is measured at the requested rate.
    fn keep_load_steady(&mut self) {
        (self.has_steady_load, self.idles_for_laggards, self.is_examined) = (true, false, false);
        self.faults.iter_mut().for_each(|it| it.load = None);
    }

    /// Generates a plan. Fails if the run could never pass: the time is too short for the requested
    /// families, or the workload is too small for the required operations.
    pub fn new(settings: PlanSettings) -> Result<Self, PlanError> {
        let PlanSettings { seed, nodes, time_ms, workload, families, timing, features, .. } =
            settings;
        workload.validate().map_err(PlanError::Workload)?;
        let (clients, reports_leader) = (workload.clients, settings.reports_leader);
        let TargetFeatures { admin, is_lean, .. } = features;
        let cluster = ClusterTraits { nodes, clients, reports_leader, admin, timing, is_lean };
        let pools = cluster.pools(&families)?;
        let least_ms = opening::least_ms(cluster, &pools);
        if time_ms < least_ms {
            let election_ms = (timing != Timing::default()).then_some(timing.election_ms);
            return Err(PlanError::TimeTooShort {
                time_ms,
                least_ms,
                nodes,
                families,
                election_ms,
            });
        }
        let requirements = requirements::for_families(&families, cluster, &workload, time_ms)?;
        requirements::reachable(&requirements, &workload, time_ms, timing)?;
        // A fault waits for the previous one, so on a slow server the opening takes longer by itself.
        let expected = if features.is_timing_estimated { timing.fastest() } else { timing };
        // Without a known leader no failover is required, and the server may not even have one.
        let within_ms =
            if reports_leader { timing.fails_over_within_ms() } else { timing.isolation_ms };
        let (opening, from_ms) =
            opening::faults(seed, ClusterTraits { timing: expected, ..cluster }, &pools, within_ms);
        let mut provisional = Provisional { opening: 0, features };
        let mut plan = Self {
            schema_version: SCHEMA_VERSION,
            seed,
            nodes,
            time_ms,
            workload,
            families,
            extras: settings.extras,
            faults: Vec::new(),
            program: Vec::new(),
            source: Vec::new(),
            requirements,
            snapshot_entries: settings.snapshot_entries,
            choices: Chosen::new(),
            server_settings: None,
            target: None,
            bounds: None,
            stall_max_ms: None,
            objectives: Vec::new(),
            known: Vec::new(),
            is_calm: false,
            is_lean: cluster.is_lean,
            idles_for_laggards: true,
            is_examined: time_ms >= FULL_RUN_MS && clients > 0 && !pools.is_empty(),
            poisons_memory: false,
            latency: Latency::default(),
            covered: provisional.features.covered.clone(),
            provisional: None,
            has_steady_load: false,
            is_scripted: false,
        };
        plan.extras.retain(|name| !pools.is_empty() && cluster.usable(name).is_ok());
        plan.first_start_of_seed(cluster).into_iter().chain(opening).for_each(|it| plan.append(it));
        provisional.opening = plan.faults.len();
        plan.schedule_from(from_ms, cluster, &provisional.features.custom_faults);
        match provisional.features.is_timing_estimated && provisional.opening > 0 {
            true => plan.provisional = Some(provisional),
            false => plan.drop_unused_extras(),
        }
        plan.validate()?;
        Ok(plan)
    }

    fn append(&mut self, block: Block) {
        let Block { step, faults } = block.numbered_from(self.faults.len() as u32 + 1);
        self.faults.extend(faults);
        self.program.push(step);
    }

    /// The sequence for the first start, if the seed has one.
    fn first_start_of_seed(&self, cluster: ClusterTraits) -> Option<Block> {
        // A short run has no time to spare, and one with `--faults` has its own purpose.
        let has_time = self.time_ms >= FULL_RUN_MS && !self.extras.is_empty();
        has_time.then(|| self.generator(cluster, &[]).first_start())?
    }

    fn generator<'a>(
        &'a self,
        cluster: ClusterTraits,
        custom_faults: &'a [CustomFault],
    ) -> Generator<'a> {
        let admin = FaultSupport { has_failing_requests: true, ..cluster.admin };
        let cluster = ClusterTraits { admin, ..cluster };
        let names = self.families.iter().chain(&self.extras);
        let families = names.filter_map(|name| Some(cluster.usable(name).ok()?[0].0)).collect();
        // Only a run that leaves the choice of families to the seed has time for slow harm.
        let is_thorough = self.is_examined && !self.is_lean && !self.extras.is_empty();
        let brief = Brief {
            seed: self.seed,
            time_ms: self.time_ms,
            covered: &self.covered,
            snapshot_entries: self.snapshot_entries.or(number(&self.choices, SNAPSHOT_ENTRIES)),
            are_selected: self.extras.is_empty(),
            required: &self.families,
            opening: &self.faults,
            proof_ms: is_thorough.then(|| self.liveness_demand().proof_ms()),
        };
        Generator::new(Repertoire { cluster, families, custom_faults }, brief)
    }

    /// Adds the faults that follow the opening, from `from_ms` on, and numbers all faults.
    fn schedule_from(
        &mut self,
        from_ms: u64,
        cluster: ClusterTraits,
        custom_faults: &[CustomFault],
    ) {
        // The opening knows only the family of these.
        let unnamed = self.faults.iter_mut().filter(|it| it.fault.starts_with(CUSTOM.name));
        for (fault, custom) in
            unnamed.filter(|it| it.name.is_none()).zip(custom_faults.iter().cycle())
        {
            fault.name = Some(custom.name.clone());
        }
        let names = self.generator(cluster, custom_faults).names();
        if !self.families.is_empty() || !self.extras.is_empty() {
            let timeline = self.generator(cluster, custom_faults).fill(from_ms);
            let (mut faults, mut program) = timeline.merged(Vec::new());
            self.prune_program();
            renumber(&mut faults, &mut program, self.faults.len() as u32 + 1);
            self.faults.extend(faults);
            self.program.extend(program);
        }
        let count =
            |name: String| (name.clone(), self.covered.sequences.get(&name).copied().unwrap_or(0));
        self.covered.sequences = names.into_iter().map(count).collect();
        // These are large, and only the generator needs them.
        (self.covered.cells, self.covered.aimed, self.covered.grid, self.covered.hits) =
            Default::default();
        // The counts of a long campaign could exceed what a plan file allows.
        self.covered.steps.iter_mut().for_each(|step| step.seen = 0);
        self.number_faults();
        if self.has_steady_load {
            self.keep_load_steady();
        }
    }

    fn drop_unused_extras(&mut self) {
        let used: Vec<_> = self.faults.iter().filter_map(|it| find(&it.fault)).collect();
        self.extras.retain(|name| used.iter().any(|(family, _)| family.name == name));
    }

    /// The faults that do not depend on a measurement: all of them, unless the plan is provisional.
    pub fn settled_faults(&self) -> &[Statement] {
        &self.faults[..self.provisional.as_ref().map_or(self.faults.len(), |it| it.opening)]
    }

    /// Completes a provisional plan. `executed` are the opening faults with their real times, and
    /// `now_ms` is the time into the fault phase.
    pub fn completed(mut self, executed: &[Statement], now_ms: u64, timing: Timing) -> Self {
        let Some(Provisional { opening, features }) = self.provisional.take() else { return self };
        self.faults.truncate(opening);
        self.covered = features.covered;
        let mut earliest_ms = 0;
        let first_start = self.first_start().map_or(0, |it| it.faults.len());
        for fault in &mut self.faults[first_start..] {
            match executed.iter().find(|it| it.id == fault.id) {
                Some(real) => fault.clone_from(real),
                // The fault was skipped.
                None => fault.at_ms = earliest_ms + fault.after_ms,
            }
            earliest_ms = fault.end_ms();
        }
        let cluster = ClusterTraits { admin: features.admin, timing, ..self.cluster() };
        self.schedule_from(now_ms + cluster.gap_ms(), cluster, &features.custom_faults);
        self.drop_unused_extras();
        self
    }

    /// Whether the plan has, or may still get, a fault with this requirement.
    pub fn needs(&self, needs: Requirement) -> bool {
        self.may_have(|family| family.needs == needs)
    }

    /// Whether the plan has, or may still get, a fault of such a family.
    pub fn may_have(&self, is_it: impl Fn(&Family) -> bool) -> bool {
        let planned = self.faults.iter().filter_map(|it| Some(find(&it.fault)?.0));
        let possible =
            self.extras.iter().filter(|_| self.provisional.is_some() || self.is_scripted);
        planned.chain(possible.filter_map(|name| family(name))).any(is_it)
    }

    /// Whether the run has a use for the nodes' file calls, even without disk faults.
    pub fn uses_file_calls(&self) -> bool {
        let may_get_crashes =
            self.provisional.is_some() && self.may_have(|it| it.scope == Scope::ProcessDown);
        may_get_crashes
            || self.latency.sync_ms > 0
            || self.faults.iter().any(Statement::awaits_step)
    }

    fn cluster(&self) -> ClusterTraits {
        ClusterTraits {
            nodes: self.nodes,
            clients: self.workload.clients,
            reports_leader: self.reports_leader(),
            admin: FaultSupport::default(),
            timing: Timing::default(),
            is_lean: self.is_lean,
        }
    }

    /// Adds the requirements of the plan's families, unless the plan file already specifies them.
    pub fn with_family_requirements(mut self) -> Result<Self, PlanError> {
        let cluster = self.cluster();
        requirements::complete(&mut self.requirements, &self.families, cluster)?;
        Ok(self)
    }

    /// Lowers the requirements to those that this plan's faults and clients can meet, so that a
    /// shrunk plan passes on a correct server.
    pub fn with_attainable_requirements(mut self) -> Self {
        // A wait for a rare event may time out, which must not prevent a pass.
        let may_be_skipped = |it: &Statement| it.trigger.is_some_and(|it| !it.injects_on_timeout);
        self.faults.iter_mut().for_each(|fault| fault.optional &= may_be_skipped(fault));
        // It is no longer the program that a user has written.
        self.source.clear();
        self.faults.iter_mut().for_each(|fault| fault.line = 0);
        self.program
            .iter_mut()
            .filter_map(Step::as_sequence_mut)
            .for_each(|it| it.before_ms = None);
        let requirements = requirements::attainable(&self);
        Self { requirements, ..self }
    }

    /// Requires only a few successes before and after the faults. The usual number would take most of a short run's time.
    pub fn with_short_edges(mut self) -> Self {
        self.requirements
            .operations_ok_min
            .values_mut()
            .for_each(|it| (it.before, it.after) = (3, 3));
        self
    }

    /// Removes the extra families that the target does not support, and their faults.
    pub fn without_extras(mut self, is_lacking: impl Fn(&str) -> bool) -> Self {
        let dropped: Vec<String> = self.extras.extract_if(.., |name| is_lacking(name)).collect();
        let is_of = |fault: &Statement, name: &String| {
            find(&fault.fault).is_some_and(|(family, _)| family.name == name)
        };
        // A sequence still works with a kill in place of a power loss.
        let has_kills = self.families.iter().any(|name| name == KILL.name);
        for fault in self.faults.iter_mut().filter(|it| it.fault == effects::POWER_LOSS) {
            if has_kills && dropped.iter().any(|name| is_of(fault, name)) {
                fault.fault = slugs::PLAIN_KILL.into();
            }
        }
        self.faults.retain(|fault| !dropped.iter().any(|name| is_of(fault, name)));
        self.prune_program();
        self
    }

    /// The same cluster and clients, without any fault, and for as short a time as possible.
    pub fn without_faults(&self) -> Self {
        let (faults, program, families, extras, provisional) = Default::default();
        Self {
            faults,
            program,
            families,
            extras,
            provisional,
            time_ms: 0,
            is_examined: false,
            ..self.clone()
        }
        .with_attainable_requirements()
    }

    /// Sets the timing guarantees to check.
    pub fn with_bounds(mut self, bounds: Option<LivenessBounds>) -> Self {
        self.bounds = bounds;
        self.allow_for_deadline();
        self
    }

    /// Raises the limit for service to what clients with a long operation deadline can observe.
    ///
    /// A client may wait that long for a request that the fault has lost, and then for each node of a minority.
    /// Meanwhile a majority that has recovered gets no request from it.
    fn allow_for_deadline(&mut self) {
        let deadline_ms = self.workload.operation_deadline_ms;
        let Some(bounds) = self.bounds.as_mut().filter(|_| deadline_ms > USUAL_DEADLINE_MS) else {
            return;
        };
        let search_ms = deadline_ms.saturating_mul(u64::from(self.nodes / 2 + 2));
        if let Some(limit_ms) = bounds.service_within_ms.filter(|it| *it < search_ms) {
            // An outage beyond the server's own limit must still not pass.
            bounds.service_expected_ms.get_or_insert(limit_ms);
            bounds.service_within_ms = Some(search_ms);
        }
        bounds.in_office_within_ms = bounds.in_office_within_ms.map(|it| it.max(search_ms));
    }

    /// Extends the liveness bounds by the time for which the tracer can stall a node within them.
    pub fn allow_for_stalls(&mut self) {
        let Some((it, longest)) = self.bounds.as_mut().zip(self.stall_max_ms) else { return };
        let limits = [
            &mut it.leader_within_ms,
            &mut it.service_within_ms,
            &mut it.in_office_within_ms,
            &mut it.stands_within_ms,
            &mut it.service_expected_ms,
        ];
        limits
            .into_iter()
            .flatten()
            .for_each(|ms| *ms += *ms / whitewater_tracer::STALL_SPACING + longest);
    }

    /// Adjusts the server's default timing guarantees for this plan's server settings.
    pub fn adjust_bounds(&self, usual: LivenessBounds) -> LivenessBounds {
        self.server_settings.map_or(usual, |own| own.adjust_bounds(usual))
    }

    /// Sets the target.
    pub(crate) fn with_target(self, target: TargetOutline) -> Self {
        Self { target: Some(target), ..self }
    }

    /// Turns the plan into a rolling upgrade. Each node in turn switches builds `times` times, with
    /// the plan's own faults in between. The plan's length becomes the time that this takes.
    pub fn rolling(mut self, times: u32) -> Self {
        self.remove_first_start();
        let mut own = std::mem::take(&mut self.faults);
        let beside =
            self.program.iter().flat_map(Step::walk).filter(|it| matches!(it, Step::Meanwhile(_)));
        let (beside, mut faults) = (Vec::from_iter(beside.flat_map(Step::ids)), Vec::new());
        // These only prepare for a later stage of their sequence.
        own.retain(|fault| fault.duration_ms > 0 && !fault.is_wait());
        // These only accompany the sequences.
        own.retain(|fault| !beside.contains(&fault.id));
        let swaps = u64::from(self.nodes * times);
        let swap = Statement {
            fault: SWAP_NEXT.to_owned(),
            duration_ms: SWAP_DOWN_MS,
            ..Default::default()
        };
        let mut swaps = (0..swaps).map(|_| swap.clone());
        let mut own = own.into_iter();
        let mut at_ms = SWAPS_APART_MS / 2;
        loop {
            let next: Vec<_> = swaps.next().into_iter().chain(own.next()).collect();
            if next.is_empty() {
                break;
            }
            for fault in next {
                let id = u32::try_from(faults.len() + 1).unwrap_or(u32::MAX);
                let lasts_ms = fault.duration_ms;
                faults.push(Statement {
                    id,
                    at_ms,
                    trigger: None,
                    step: None,
                    hits_same_node: false,
                    ..fault.alone()
                });
                at_ms += lasts_ms + SWAPS_APART_MS;
            }
        }
        self.time_ms = at_ms;
        self.set_timed_faults(faults);
        self.families.push(SWAP.name.to_owned());
        self.with_attainable_requirements()
    }

    pub fn for_clients(&self) -> ClientPlan<'_> {
        let reads = self.target.as_ref().map(|it| it.promises.reads).unwrap_or_default();
        ClientPlan { workload: &self.workload, nodes: self.nodes, seed: self.seed, reads }
    }

    pub fn size(&self) -> Size {
        Size {
            faults: self.faults.iter().filter(|it| !it.is_wait()).count(),
            nodes: self.nodes,
            clients: self.workload.clients,
            keys: self.workload.keys,
            time_ms: self.time_ms,
        }
    }

    /// Whether the target reports its leader.
    pub fn reports_leader(&self) -> bool {
        self.target.as_ref().is_none_or(|target| target.tells_leader)
    }

    /// Adds service-level objectives.
    pub(crate) fn with_objectives(mut self, objectives: &[Objective]) -> Self {
        for objective in objectives {
            if !self.objectives.contains(objective) {
                self.objectives.push(objective.clone());
            }
        }
        self
    }

    /// Adds findings that the run looks past.
    pub(crate) fn with_known(mut self, known: impl Iterator<Item = KnownFinding>) -> Self {
        for finding in known {
            match self.known.iter_mut().find(|it| it.signature == finding.signature) {
                // A stored plan may be older than the expiry, and `--known` overrides an expiry.
                Some(old) if old.has_expired || old.expires.is_some() => *old = finding,
                Some(_) => {}
                None => self.known.push(finding),
            }
        }
        self
    }
}

/// The size of a plan, displayed as `12 faults, 5 nodes, 10 clients, 20 keys, 20 s`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Size {
    pub faults: usize,
    pub nodes: u32,
    pub clients: u32,
    pub keys: u32,
    /// The length of the fault phase.
    pub time_ms: u64,
}

impl fmt::Display for Size {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = [
            (self.faults as u64, "fault"),
            (self.nodes.into(), "node"),
            (self.clients.into(), "client"),
            (self.keys.into(), "key"),
        ];
        for (count, label) in counts {
            let plural = if count == 1 { "" } else { "s" };
            write!(f, "{count} {label}{plural}, ")?;
        }
        write!(f, "{} s", self.time_ms.div_ceil(100) as f64 / 10.0)
    }
}
