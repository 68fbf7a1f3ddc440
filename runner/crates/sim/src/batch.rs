//! Simulates and checks a range of seeds in parallel, and collects the results.
//!
//! Seeds are independent, so the outcome of a seed never depends on the batch that it ran in.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use whitewater_checker::Verdict;
use whitewater_checker::run::ranking;
use whitewater_history::analysis::Analysis;
use whitewater_processes::SetupError;
use whitewater_schedule::nemesis::default_families;
use whitewater_schedule::nemesis::{CUSTOM, FAMILIES, Family, Requirement};
use whitewater_schedule::plan::{Plan, PlanError, PlanSettings, WorkloadPlan};
use whitewater_schedule::timing::Timing;
use whitewater_server::AnyMutant;
use whitewater_target::{BUNDLED, ServerBuild, by_name};

use super::conditions::Conditions;
use super::{check, simulate};

#[derive(Clone, Debug)]
pub struct Batch {
    pub seeds: RangeInclusive<u64>,
    /// The number of nodes. If `None`, each seed chooses its own.
    pub nodes: Option<u32>,
    /// The length of each run's fault phase.
    pub time_ms: u64,
    pub workload: WorkloadPlan,
    pub families: Vec<String>,
    /// If set, every seed executes this plan instead of generating its own.
    pub fixed_plan: Option<Plan>,
    /// Injects only the faults in the plan, without random background faults.
    pub is_calm: bool,
    pub mutant: Option<AnyMutant>,
    pub threads: usize,
}

/// The result of simulating one seed.
#[derive(Clone, Debug)]
pub struct SeedOutcome {
    pub seed: u64,
    pub nodes: u32,
    pub verdict: Verdict,
    /// The hash of the run's history.
    pub hash: u64,
    pub simulated: Duration,
    pub events: u64,
    /// The names of the checks that found a violation.
    pub violated_checks: Vec<String>,
    /// The main finding of the report, if the run did not pass.
    pub finding: Option<MainFinding>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MainFinding {
    pub check: String,
    pub anomaly: String,
    pub headline: String,
    /// The time into the run at which the finding became certain. `None` means at the end.
    pub after: Option<Duration>,
}

#[derive(Clone, Debug, Default)]
pub struct Summary {
    pub seeds: Vec<SeedOutcome>,
    pub wall: Duration,
    /// CPU time for simulating and checking, summed over all cores.
    pub cpu: Duration,
    pub threads: usize,
}

impl Batch {
    /// Three seeds of five nodes.
    pub fn for_tests(mutant: Option<AnyMutant>, workload: &str, time_ms: u64) -> Batch {
        let mut families = default_families();
        families.sort();
        Batch {
            seeds: 1..=3,
            nodes: Some(5),
            time_ms,
            workload: WorkloadPlan {
                name: workload.into(),
                rate: 200,
                ..WorkloadPlan::for_tests()
            },
            families,
            fixed_plan: None,
            is_calm: false,
            mutant,
            threads: 2,
        }
    }

    /// A batch that executes this plan with a single seed.
    fn from_plan(plan: &Plan, seed: u64, mutant: Option<AnyMutant>) -> Self {
        Self {
            seeds: seed..=seed,
            nodes: None,
            time_ms: plan.time_ms,
            workload: plan.workload.clone(),
            families: Vec::new(),
            fixed_plan: Some(plan.clone()),
            is_calm: plan.is_calm,
            mutant,
            threads: 1,
        }
    }

    pub fn nodes(&self, seed: u64) -> u32 {
        let given = self.fixed_plan.as_ref().map(|plan| plan.nodes);
        given.or(self.nodes).unwrap_or_else(|| Conditions::nodes(seed))
    }

    pub fn plan(&self, seed: u64) -> Result<Plan, PlanError> {
        let mut plan = match &self.fixed_plan {
            Some(given) => Plan { seed, ..given.clone() },
            None => Plan::new(PlanSettings {
                seed,
                nodes: self.nodes(seed),
                time_ms: self.time_ms,
                workload: self.workload.clone(),
                families: self.families.clone(),
                extras: if self.is_calm { Vec::new() } else { extra_families(&self.families) },
                reports_leader: true,
                features: Default::default(),
                timing: Timing::default(),
                snapshot_entries: None,
            })?,
        };
        plan.requirements.faults.clear();
        // A background fault may take down the node that a planned one was aimed at. To keep such a
        // seed from being undecided, require a hit on the leader and a spared leader from the run
        // as a whole, not from each fault family.
        let families = std::mem::take(&mut plan.requirements.families);
        plan.requirements.leader_hit = families.values().any(|it| it.leader_hit);
        plan.requirements.leader_spared = families.values().any(|it| it.leader_spared);
        // Background faults also cost throughput. Halve the minimum number of
        // successful operations, so that the seed still gets a verdict.
        for minimum in plan.requirements.operations_ok_min.values_mut() {
            minimum.during /= 2;
        }
        plan.is_calm |= self.is_calm;
        let promises = Conditions::for_plan(&plan).bounds(plan.nodes);
        Ok(plan.with_bounds(Some(promises)))
    }

    /// Simulates every seed. The callback receives each outcome as soon as it is ready, in no
    /// particular order.
    pub fn run(&self, on_outcome: impl Fn(&SeedOutcome) + Sync) -> Result<Summary, PlanError> {
        // Validate all plans before simulating any. Seeds differ in cluster size, so only some may
        // be invalid.
        self.seeds.clone().try_for_each(|seed| self.plan(seed).map(drop))?;
        let started = Instant::now();
        let cpu_before = cpu_time();
        let next = AtomicU64::new(*self.seeds.start());
        let outcomes = Mutex::new(Vec::new());
        let threads = self.threads.max(1);
        thread::scope(|scope| {
            for _ in 0..threads {
                scope.spawn(|| {
                    loop {
                        let seed = next.fetch_add(1, Ordering::Relaxed);
                        if seed > *self.seeds.end() {
                            return;
                        }
                        let outcome = self.seed(seed);
                        on_outcome(&outcome);
                        outcomes.lock().unwrap_or_else(PoisonError::into_inner).push(outcome);
                    }
                });
            }
        });
        let mut seeds = outcomes.into_inner().unwrap_or_else(PoisonError::into_inner);
        seeds.sort_by_key(|outcome| outcome.seed);
        let cpu = cpu_time().saturating_sub(cpu_before);
        Ok(Summary { seeds, wall: started.elapsed(), cpu, threads })
    }

    fn seed(&self, seed: u64) -> SeedOutcome {
        let plan = self.plan(seed).expect("all plans were validated before the batch started");
        let run = simulate(&plan, self.mutant);
        let analysis = check(&plan, &run);
        SeedOutcome {
            seed,
            nodes: plan.nodes,
            verdict: analysis.verdict,
            hash: run.hash(),
            simulated: Duration::from_nanos(run.simulated_ns),
            events: run.events,
            violated_checks: analysis.broken(),
            finding: found(&analysis),
        }
    }
}

/// The default fault families that were not requested. They are injected too, as in a real run
/// without `--faults`.
fn extra_families(families: &[String]) -> Vec<String> {
    let is_extra = |family: &&&Family| {
        let is_usual = !family.is_opt_in()
            && family.needs != Requirement::OtherBuild
            && family.name != CUSTOM.name;
        is_usual && !families.iter().any(|name| name == family.name)
    };
    FAMILIES.iter().filter(is_extra).map(|family| family.name.to_owned()).collect()
}

/// Simulates a plan once, with the background faults of this seed.
///
/// # Errors
/// Fails if the simulator cannot execute the plan.
pub fn outcome(
    plan: &Plan,
    seed: u64,
    mutant: Option<AnyMutant>,
) -> Result<SeedOutcome, PlanError> {
    let batch = Batch::from_plan(plan, seed, mutant);
    batch.plan(seed)?;
    Ok(batch.seed(seed))
}

/// Returns the plan as the simulator executes it for this seed.
///
/// # Errors
/// See [`outcome`].
pub fn effective_plan(plan: &Plan, seed: u64) -> Result<Plan, PlanError> {
    Batch::from_plan(plan, seed, None).plan(seed)
}

/// The CPU time that this process has used, summed over all cores.
fn cpu_time() -> Duration {
    use nix::sys::resource::{UsageWho, getrusage};
    let Ok(usage) = getrusage(UsageWho::RUSAGE_SELF) else { return Duration::ZERO };
    let duration = |time: nix::sys::time::TimeVal| {
        let micros = u64::try_from(time.tv_usec()).unwrap_or(0);
        Duration::from_secs(u64::try_from(time.tv_sec()).unwrap_or(0))
            + Duration::from_micros(micros)
    };
    duration(usage.user_time()) + duration(usage.system_time())
}

fn found(analysis: &Analysis) -> Option<MainFinding> {
    let (check, finding) = ranking::leading(analysis)?;
    Some(MainFinding {
        check: check.name.clone(),
        anomaly: finding.anomaly.clone(),
        headline: finding.headline.clone(),
        after: finding.at_ns.map(Duration::from_nanos),
    })
}

impl Summary {
    /// The seeds that ended with this verdict.
    pub fn with_verdict(&self, verdict: Verdict) -> impl Iterator<Item = &SeedOutcome> {
        self.seeds.iter().filter(move |outcome| outcome.verdict == verdict)
    }

    pub fn verdict(&self) -> Verdict {
        self.seeds.iter().map(|outcome| outcome.verdict).max().unwrap_or(Verdict::Undecided)
    }

    /// The names of the checks that found a violation in any seed.
    pub fn violated_checks(&self) -> Vec<String> {
        let names: BTreeSet<&String> =
            self.seeds.iter().flat_map(|seed| &seed.violated_checks).collect();
        names.into_iter().cloned().collect()
    }

    pub fn simulated(&self) -> Duration {
        self.seeds.iter().map(|outcome| outcome.simulated).sum()
    }

    /// Simulated seconds per CPU second. Other load on the machine does not affect this figure.
    pub fn speed(&self) -> f64 {
        self.simulated().as_secs_f64() / self.cpu.as_secs_f64().max(1e-9)
    }
}

/// The number of threads to use. 0 means one per core.
pub fn threads(requested: usize) -> usize {
    if requested == 0 { thread::available_parallelism().map_or(1, usize::from) } else { requested }
}

/// A workload, adapted to the bundled server.
pub fn workload_of(name: &str, clients: u32, rate: u32) -> Result<WorkloadPlan, SetupError> {
    let plan = WorkloadPlan { clients, rate, ..WorkloadPlan::named(name) };
    whitewater_schedule::workload::adapt_to_target(
        plan,
        &by_name(BUNDLED, &ServerBuild::default()).map_err(SetupError::Usage)?.profile().offers,
    )
    .map_err(|error| SetupError::Usage(error.to_string()))
}
