//! The [`Strategy`] that gives a [`Search`] its runs, until it is exhausted, makes no progress, or the time is up.
//!
//! Results count in the order of their runs. The search is therefore the same on any machine, and when it is resumed.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Instant;

use serde_json::json;
use whitewater_checker::internal::violation_signatures;
use whitewater_checker::run::ranking;
use whitewater_checker::store::rate::Rate;
use whitewater_checker::store::run_folder::{Part, SHRINK_RUNS, STORED_FAULTS};
use whitewater_engine::machine::environment::digest_of;
use whitewater_engine::reproducer::Measured;
use whitewater_engine::reproducer::rule::{Observation, Shown, shown_again};
use whitewater_engine::store::RunFolder;
use whitewater_schedule::nemesis::MEMBERSHIP;
use whitewater_schedule::plan::Plan;
use whitewater_sim as sim;

use super::guesses::Guess;
use super::search::{Attempt, Decided, Search};
use crate::campaign::child_run::{DETERMINISTIC, RunRequest, RunResult};
use crate::campaign::executor::{End, Executor, Job, Strategy};
use crate::campaign::replay::{OriginalRun, simulated};
use crate::console::exit::usage;
use crate::console::progress::Verbosity;

/// A person can read a plan with this many faults at a glance.
const SMALL_FAULTS: usize = 3;
/// A plan with this many is still short enough for a reproducer.
const USABLE_FAULTS: usize = 20;
/// After this many runs without the loss of a fault, a plan's likeliest edits have been tried. Those that would make a small
/// plan's reproducer cheaper take half as many.
const PATIENCE: u32 = 12;

/// How plans are executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    RealTime,
    Deterministic,
    Simulated,
}

/// When a search stops before it is exhausted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Goal {
    /// At a plan that is small enough for a reproducer, and has stopped losing faults.
    Reproducer,
    /// At a small plan whose likeliest edits have been tried.
    Readable,
    Smallest,
}

/// A violation other than the one being shrunk.
pub(super) struct OtherViolation {
    pub(super) count: u64,
    /// The first run that had it. `None` for simulated runs, which are not stored.
    pub(super) run: Option<PathBuf>,
}

pub(super) struct Driver<'a> {
    pub(super) original: &'a OriginalRun,
    /// The folder that holds `shrunk/`.
    pub(super) folder: &'a RunFolder,
    /// The signature that a run must have. For a crash it includes the message.
    pub(super) signature: String,
    pub(super) mode: Mode,
    pub(super) guesses: Vec<Guess>,
    pub(super) search: Search,
    pub(super) begun: Instant,
    pub(super) verbosity: Verbosity,
    pub(super) goal: Goal,
    /// When the search must end while it has no plan, and once it has one.
    pub(super) deadlines: [Instant; 2],
    /// Why the search ended.
    pub(super) end: End,
    pub(super) seen: Seen,
}

/// What the runs of a search have shown.
#[derive(Default)]
pub(super) struct Seen {
    /// Without those from the journal.
    pub(super) runs: u32,
    /// Whether the smallest plan is not one that an earlier command had.
    pub(super) has_new_plan: bool,
    /// Other violations, by signature.
    pub(super) others: BTreeMap<String, OtherViolation>,
    /// The folder of a failed run of the smallest plan.
    pub(super) newest: Option<PathBuf>,
    /// The first and the latest plan of the search that failed, [as they happened](as_happened).
    pub(super) failed: Option<[Plan; 2]>,
    /// The reproducer's rate, or why there is none. `None` if there was no plan for one.
    pub(super) reproducer: Option<Result<Measured, String>>,
    /// The runs that count against the [`PATIENCE`].
    idle: u32,
    hits: u32,
    /// The digest of the server, and whether it has ever changed.
    server: Option<(String, bool)>,
    printed: String,
}

impl Strategy for Driver<'_> {
    /// With the number of hits before it. It was chosen on the assumption that there would be no other.
    type Key = (Attempt, u32);

    fn next(&mut self, pending: &[&Self::Key]) -> anyhow::Result<Option<(Self::Key, Job)>> {
        let pending = Vec::from_iter(pending.iter().map(|it| &it.0));
        let attempt = self.search.next(&self.guesses, &pending).filter(|_| !self.has_stalled());
        let Some(attempt) = attempt else { return Ok(None) };
        let job = self.job(numbered(&attempt.plan))?;
        Ok(Some(((attempt, self.seen.hits), job)))
    }

    fn record(&mut self, (attempt, _): Self::Key, mut ended: RunResult) -> anyhow::Result<()> {
        let (None, Some(record)) = (ended.error(), &ended.record) else {
            let why = ended.error().unwrap_or_default();
            self.verbosity.info(&format!("could not be executed (not counted): {why}"));
            self.search.reject(&attempt);
            ended.discard();
            return Ok(());
        };
        let shown = match self.mode {
            Mode::Simulated => shown_again(record, &short(&self.signature)),
            _ if self.original.is_other_build => {
                Observation::from_record(record).shows(&self.signature)
            }
            _ => shown_again(record, &self.signature),
        };
        self.note_server(&record.environment.server_digest);
        let (before, is_hit) =
            (self.search.rate.map(|_| self.search.smallest.size()), shown == Shown::Same);
        let decided = self.search.record(&attempt, is_hit);
        let is_accepted = matches!(decided, Decided::Fails(_));
        if !ended.is_earlier {
            self.seen.runs += 1;
            self.seen.has_new_plan |= is_accepted || before.is_none();
            self.show_progress(&attempt.plan, decided, before == Some(attempt.plan.size()));
        }
        let has_lost_faults = before.is_none_or(|it| attempt.plan.size().faults < it.faults);
        self.seen.hits += u32::from(is_hit);
        self.seen.idle = match self.goal {
            _ if is_accepted && has_lost_faults => 0,
            Goal::Reproducer => self.seen.idle + u32::from(is_accepted || !is_hit),
            // A command that is repeated goes further than before.
            _ => self.seen.idle + u32::from(!is_hit && !ended.is_earlier),
        };
        if is_accepted {
            // The run is kept, because a resumed search reads its faults again.
            let plan = as_happened(&attempt.plan, &ended);
            self.seen.failed.get_or_insert_with(|| [plan.clone(), plan.clone()])[1] = plan.clone();
            self.seen.newest = std::mem::take(&mut ended).folder;
        } else if let Shown::Other(signature) = shown {
            self.note_other(&signature, &mut ended);
        }
        ended.discard();
        Ok(())
    }

    fn is_wanted(&self, (_, hits): &Self::Key) -> bool {
        *hits == self.seen.hits && !self.has_stalled()
    }

    fn deadline(&self) -> Option<Instant> {
        Some(self.deadlines[usize::from(self.search.rate.is_some())])
    }
}

impl Driver<'_> {
    /// Continues the search, up to this goal.
    pub(super) fn pursue(&mut self, executor: &mut Executor, goal: Goal) -> anyhow::Result<()> {
        (self.goal, self.seen.idle) = (goal, 0);
        self.end = match executor.execute(self)? {
            End::Done if !self.is_exhausted() => End::Budget,
            end => end,
        };
        Ok(())
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.search.next(&self.guesses, &[]).is_none()
    }

    /// Whether the search has reached its goal, although it may have edits left.
    pub(super) fn has_stalled(&self) -> bool {
        let (faults, idle) = (self.search.smallest.size().faults, self.seen.idle);
        match self.goal {
            _ if self.search.rate.is_none() => false,
            Goal::Reproducer if faults <= SMALL_FAULTS => idle >= PATIENCE / 2,
            Goal::Reproducer => faults <= USABLE_FAULTS && idle >= PATIENCE,
            Goal::Readable => faults <= SMALL_FAULTS && idle >= PATIENCE,
            Goal::Smallest => false,
        }
    }

    fn job(&self, plan: Plan) -> anyhow::Result<Job> {
        let (original, signature) = (self.original, &self.signature);
        if self.mode == Mode::Simulated {
            let (mutant, identity) = (original.mutant()?, digest_of(serde_json::to_vec(&plan)?));
            let simulate =
                move || Ok(simulated(&sim::outcome(&plan, plan.seed, mutant).map_err(usage)?));
            return Ok(Job::Simulation(identity, Box::new(simulate)));
        }
        // After another crash, a run would mostly wait for a recovery. But if the original had that crash first too, this
        // one must go on.
        let is_leading = violation_signatures(&original.record.analysis).first() == Some(signature);
        let stops_at = if is_leading { &short(signature) } else { signature };
        let part = Part::Shrink { run: original.folder.id.clone() };
        let mut request =
            original.run_request(plan, self.folder.join(SHRINK_RUNS), part, Some(stops_at));
        request.arguments.extend(self.adds_deterministic().then(|| DETERMINISTIC.into()));
        Ok(RunRequest { is_disposable: true, ..request }.into())
    }

    pub(super) fn adds_deterministic(&self) -> bool {
        self.mode == Mode::Deterministic && !self.original.is_deterministic()
    }

    /// Warns only once, because a server may modify its own files in every run.
    fn note_server(&mut self, digest: &str) {
        let (first, has_changed) = self.seen.server.get_or_insert_with(|| (digest.into(), false));
        if first != digest && !std::mem::replace(has_changed, true) {
            self.verbosity.warn(
                "the server has changed during the search; shrink again to use only the new build",
            );
        }
    }

    /// Keeps the first run of every other violation, because it may never recur.
    fn note_other(&mut self, signature: &str, ended: &mut RunResult) {
        let first = || {
            let folder = std::mem::take(ended).folder;
            let event = |run| json!({ "event": "other", "other": signature, "run": run });
            folder.iter().for_each(|run| self.verbosity.event(&event(run)));
            OtherViolation { count: 0, run: folder }
        };
        self.seen.others.entry(signature.to_owned()).or_insert_with(first).count += 1;
    }

    /// Many edits change only a setting. People are not shown the same size again for each.
    fn show_progress(&mut self, plan: &Plan, decided: Decided, is_same_size: bool) {
        let (fails, Rate { hits, runs }) = match decided {
            Decided::Nothing => return,
            Decided::Fails(rate) => (true, rate),
            Decided::Passes(rate) => (false, rate),
        };
        let (word, size) = (if fails { "fails" } else { "passes" }, plan.size());
        let line = format!("{word:8}  {hits} of {runs}  {size}");
        if !is_same_size && std::mem::replace(&mut self.seen.printed, line.clone()) != line {
            self.verbosity.info(&format!("[{:7.1}s] {line}", self.begun.elapsed().as_secs_f64()));
        }
        self.verbosity.event(
            &json!({ "event": "plan", "fails": fails, "hits": hits, "runs": runs, "size": size }),
        );
    }
}

/// The plan as it is executed and stored, with its faults numbered from 1.
pub(super) fn numbered(plan: &Plan) -> Plan {
    let mut plan = plan.clone();
    plan.number_faults();
    plan
}

/// Requires the faults that had an effect in a failed run, and makes those optional that had none. A refused request can
/// trigger a bug too, and a fix could never pass if it had to succeed.
fn as_happened(plan: &Plan, failed: &RunResult) -> Plan {
    let mut plan = numbered(plan);
    let faults = Vec::from_iter(
        failed.folder.iter().flat_map(|it| STORED_FAULTS.read_leniently(it, &mut Vec::new())),
    );
    let mut findings = failed.record.iter().flat_map(|it| ranking::leading(&it.analysis));
    // From this time on, the bug itself may keep a fault from working. A lost membership change is noticed only later.
    let violation_ns = match findings.next() {
        Some((check, _)) if check.name == MEMBERSHIP.name => 0,
        found => found.and_then(|it| it.1.at_ns).unwrap_or(u64::MAX),
    };
    for statement in &mut plan.faults {
        let mut tries = faults.iter().filter(|it| it.planned_id() == statement.id);
        let has_ended = tries.clone().any(|it| it.healed_at_ns.is_some_and(|it| it < violation_ns));
        statement.optional = (statement.optional || has_ended) && !tries.any(|it| it.effective);
    }
    plan
}

/// The check and the anomaly of a signature. The simulator reports no more.
pub(super) fn short(signature: &str) -> String {
    Vec::from_iter(signature.split('/').take(2)).join("/")
}
