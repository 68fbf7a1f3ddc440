//! A deterministic simulator: it executes whole runs on a virtual clock, network and disk. A seed
//! always produces the same run.
//!
//! The simulator runs the production code: the Raft core, the node around it, the state machine
//! with its sessions, and the log with its recovery. It shares plans, workloads, file formats, the
//! checker and reports with real runs. It does not cover gRPC, or real threads and processes.
//!
//! [`World`] holds the state of a run. [`Conditions`] holds the background faults of links, disks and
//! clocks that a seed adds to its plan.
//!
//! This crate is a part of `whitewater`, and any release may change it.

#![doc(hidden)]

mod batch;
mod conditions;
mod host;
mod network;
mod record;
mod rng;
mod volume;
mod world;

use whitewater_checker::internal::coordination::check_recorded_with;
use whitewater_checker::{Options, Recorded};
use whitewater_history::analysis::Analysis;
use whitewater_schedule::plan::Plan;
use whitewater_server::{AnyMutant, Mutant};
use whitewater_workload::phases::{Ending, PhaseLog};

pub use batch::{
    Batch, MainFinding, SeedOutcome, Summary, effective_plan, outcome, threads, workload_of,
};
pub use conditions::Conditions;
use host::ServerSetup;
pub use record::hash_of;
use record::{Journals, Recording};
use world::World;

/// The plans that `--aimed` uses for bugs that need fault timings which random schedules rarely
/// hit.
pub const AIMED_PLANS: [(Mutant, &str); 4] = [
    (Mutant::StaleVoteCounted, include_str!("../plans/stale-vote-counted.json")),
    (Mutant::LengthBeforeTerm, include_str!("../plans/length-before-term.json")),
    (Mutant::ChunkMisplaced, include_str!("../plans/chunk-misplaced.json")),
    (Mutant::NoBacktrack, include_str!("../plans/no-backtrack.json")),
];

#[derive(Debug)]
pub struct Simulated {
    pub recording: Recording,
    pub ending: Ending,
    pub log: PhaseLog,
    /// The inputs and outputs of each Raft core, if they were recorded.
    pub journals: Option<Journals>,
    pub simulated_ns: u64,
    pub events: u64,
}

impl Simulated {
    /// A hash of the whole history. Two runs with the same hash are considered identical.
    pub fn hash(&self) -> u64 {
        self.recording.hash()
    }
}

pub fn simulate(plan: &Plan, mutant: Option<AnyMutant>) -> Simulated {
    run_world(plan, mutant, None)
}

/// Simulates a plan and records the journal of every Raft core.
pub fn simulate_with_journals(plan: &Plan, mutant: Option<AnyMutant>) -> Simulated {
    run_world(plan, mutant, Some(Journals::default()))
}

fn run_world(plan: &Plan, mutant: Option<AnyMutant>, journals: Option<Journals>) -> Simulated {
    let conditions = Conditions::for_plan(plan);
    let mut world =
        World::new(ServerSetup { plan, mutant, conditions, journals: journals.clone() });
    let (ending, log) = world.run_to_end();
    let (simulated_ns, happened) = (world.now_ns, world.events);
    let recording = std::mem::take(&mut world.recording);
    // Running processes flush their journals when they are dropped.
    drop(world);
    Simulated { recording, ending, log, journals, simulated_ns, events: happened }
}

/// Checks a run with the same checker as real runs, but in memory.
pub fn check(plan: &Plan, run: &Simulated) -> Analysis {
    let recording = &run.recording;
    let recorded = Recorded {
        history: &recording.history,
        trace: &recording.trace,
        status: &recording.status,
        processes: &recording.processes,
        faults: &recording.fault_records(),
        requirements: Some(&plan.requirements),
        promises: plan.bounds,
    };
    // Runs are small, and a batch already checks one run per thread.
    let options = Options { threads: 1, ..Options::default() };
    check_recorded_with(&recorded, &recording.coordination, &options)
        .expect("a simulated history is well-formed")
}

#[cfg(test)]
mod tests;
