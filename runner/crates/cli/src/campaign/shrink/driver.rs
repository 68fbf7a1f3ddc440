//! The [`Strategy`] that gives a [`Search`] its runs, until it is exhausted or the time is up.
//!
//! The state is saved after each run, so that an interrupted search can be resumed.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use serde_json::json;
use whitewater_checker::internal::violation_signatures;
use whitewater_checker::run::ranking;
use whitewater_checker::store::rate::Rate;
use whitewater_checker::store::run_folder::{Part, SHRINK_RUNS, SHRINK_STEPS, STORED_FAULTS};
use whitewater_engine::reproducer::symptoms::{is_same_failure, is_same_symptom};
use whitewater_engine::store::RunFolder;
use whitewater_schedule::nemesis::MEMBERSHIP;
use whitewater_schedule::plan::Plan;
use whitewater_sim as sim;

use super::guesses::Guess;
use super::search::{Attempt, Decided, Rules, Search};
use crate::campaign::child_run::{DETERMINISTIC, RunResult};
use crate::campaign::executor::{Job, Strategy};
use crate::campaign::replay::{OriginalRun, Reproduction, simulated};
use crate::console::exit::usage;
use crate::console::progress::Verbosity;

/// A person can read a plan with this many faults at a glance.
const SMALL_FAULTS: usize = 3;
/// The time for the likeliest edits of such a plan, if other work is waiting.
const AFTER_SMALL: Duration = Duration::from_secs(20);
/// The same for a plan that is still short enough for a reproducer, from its last loss of a fault.
const USABLE_FAULTS: usize = 20;
const AFTER_USABLE: Duration = Duration::from_secs(45);
/// Printed if the saved progress was for a different server build.
pub(super) const REBUILT: &str =
    "the server has been rebuilt since the last search; starting again";

/// How plans are executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Mode {
    RealTime,
    Deterministic,
    Simulated,
}

/// The content of `steps.json`.
#[derive(Serialize, Deserialize)]
pub(super) struct State {
    /// The signature that a run must have. For a crash it includes the message.
    pub(super) signature: String,
    pub(super) mode: Mode,
    /// The digest of the server under test, once it is known. Results do not carry over to another build.
    pub(super) server: String,
    /// Other violations found during the search, by signature.
    pub(super) others: BTreeMap<String, OtherViolation>,
    /// The folder of a failed run of the smallest plan.
    pub(super) newest: Option<PathBuf>,
    pub(super) search: Search,
    /// The first and the latest plan of the search that failed, [as they happened](as_happened).
    #[serde(default)]
    pub(super) failed: Option<[Plan; 2]>,
}

/// A violation other than the one being shrunk.
#[derive(Serialize, Deserialize)]
pub(super) struct OtherViolation {
    pub(super) count: u64,
    /// The first run that had it. `None` for simulated runs, which are not stored.
    pub(super) run: Option<PathBuf>,
}

impl State {
    pub(super) fn new(signature: String, mode: Mode, search: Search) -> Self {
        Self {
            signature,
            mode,
            server: String::new(),
            others: BTreeMap::new(),
            newest: None,
            failed: None,
            search,
        }
    }

    pub(super) fn rules(&self) -> Rules {
        self.search.rules
    }
}

pub(super) struct Driver<'a> {
    pub(super) original: &'a OriginalRun,
    /// The folder that holds `shrunk/`.
    pub(super) folder: &'a RunFolder,
    pub(super) guesses: Vec<Guess>,
    pub(super) state: State,
    pub(super) begun: Instant,
    pub(super) verbosity: Verbosity,
    /// The runs that this command has completed.
    pub(super) runs: u32,
    pub(super) budget: Duration,
    /// Whether a small plan reduces the budget.
    pub(super) ends_when_small: bool,
    /// Since when the plan has had this number of faults.
    pub(super) small_since: Option<(Instant, usize)>,
    /// How often the smallest plan has changed.
    pub(super) changes: u32,
    /// Whether the search has already restarted because the server changed.
    pub(super) has_restarted: bool,
}

impl Strategy for Driver<'_> {
    /// With the number of changes before it.
    type Key = (Attempt, u32);

    fn next(&mut self, pending: &[&Self::Key]) -> anyhow::Result<Option<(Self::Key, Job)>> {
        let search = &self.state.search;
        let faults = search.smallest.size().faults.max(SMALL_FAULTS);
        let is_fewer = faults < self.small_since.map_or(USABLE_FAULTS + 1, |it| it.1);
        if self.ends_when_small && search.rate.is_some() && is_fewer {
            self.small_since = Some((Instant::now(), faults));
        }
        let pending = Vec::from_iter(pending.iter().map(|it| &it.0));
        let Some(attempt) = search.next(&self.guesses, &pending) else { return Ok(None) };
        let job = self.job(numbered(&attempt.plan))?;
        Ok(Some(((attempt, self.changes), job)))
    }

    fn record(&mut self, (attempt, _): Self::Key, mut ended: RunResult) -> anyhow::Result<()> {
        let is_simulated = self.state.mode == Mode::Simulated;
        let signature = &self.state.signature;
        let signature = if is_simulated { &short(signature) } else { signature };
        let record = ended.record.as_ref().filter(|_| !is_simulated);
        let server = record.map(|it| it.environment.server_digest.clone());
        let is_same = if self.original.is_other_build { is_same_failure } else { is_same_symptom };
        let found =
            Vec::from_iter(record.into_iter().flat_map(|it| violation_signatures(&it.analysis)));
        let same = found.iter().find(|it| is_same(signature, it));
        match Reproduction::from_run(&ended, same.unwrap_or(signature)) {
            failed @ Reproduction::Failed(_) => {
                self.verbosity.info(&failed.to_string());
                self.state.search.reject(&attempt);
            }
            _ if self.restarts_for(server) => self.changes += 1,
            shown => {
                self.runs += 1;
                if let Reproduction::Other(signature) = &shown {
                    self.note_other(signature, &mut ended);
                }
                let decided = self.state.search.record(&attempt, shown == Reproduction::Same);
                if matches!(decided, Decided::Fails(_)) {
                    let plan = as_happened(&attempt.plan, &ended);
                    self.state.failed.get_or_insert_with(|| [plan.clone(), plan.clone()])[1] =
                        plan.clone();
                    std::mem::swap(&mut self.state.newest, &mut ended.folder);
                    (self.changes, ended.plan_file) = (self.changes + 1, None);
                }
                self.report(&attempt.plan, decided);
                self.folder.write_json(SHRINK_STEPS, &self.state)?;
            }
        }
        ended.discard();
        Ok(())
    }

    fn is_wanted(&self, (attempt, changes): &Self::Key) -> bool {
        *changes == self.changes || !self.is_ordered() && self.state.search.is_useful(attempt)
    }

    fn deadline(&self) -> Option<Instant> {
        // Once there is a plan for it, the reproducer gets a third of the time.
        let is_shared = self.state.mode != Mode::Simulated && self.state.search.rate.is_some();
        let end = self.begun + if is_shared { self.budget * 2 / 3 } else { self.budget };
        let patience = |faults| if faults == SMALL_FAULTS { AFTER_SMALL } else { AFTER_USABLE };
        Some(self.small_since.map_or(end, |(since, faults)| end.min(since + patience(faults))))
    }

    /// The result of a simulated search must not depend on the machine.
    fn is_ordered(&self) -> bool {
        self.state.mode == Mode::Simulated
    }
}

impl Driver<'_> {
    fn job(&self, plan: Plan) -> anyhow::Result<Job> {
        let (original, signature) = (self.original, &self.state.signature);
        if self.state.mode == Mode::Simulated {
            let mutant = original.mutant()?;
            let simulate =
                move || Ok(simulated(&sim::outcome(&plan, plan.seed, mutant).map_err(usage)?));
            return Ok(Job::Simulation(String::new(), Box::new(simulate)));
        }
        // After another crash, a run would mostly wait for a recovery. But if the original had that crash first too, this
        // one must go on.
        let is_leading = violation_signatures(&original.record.analysis).first() == Some(signature);
        let stops_at = if is_leading { &short(signature) } else { signature };
        let part = Part::Shrink { run: original.folder.id.clone() };
        let mut request =
            original.run_request(plan, self.folder.join(SHRINK_RUNS), part, Some(stops_at));
        if self.state.mode == Mode::Deterministic && !original.is_deterministic() {
            request.arguments.push(DETERMINISTIC.into());
        }
        Ok(request.into())
    }

    /// Starts again if a run used another server than the earlier ones. It does so only once, because a server may
    /// modify its own files in every run.
    fn restarts_for(&mut self, server: Option<String>) -> bool {
        let Some(server) = server.filter(|it| *it != self.state.server && !self.has_restarted)
        else {
            return false;
        };
        self.has_restarted = !std::mem::replace(&mut self.state.server, server).is_empty();
        if self.has_restarted {
            self.verbosity.info(REBUILT);
            self.state.failed = None;
            self.state.search = Search::new(self.original.plan.clone(), self.state.rules(), false);
        }
        self.has_restarted
    }

    /// Keeps the first run of every other violation, because it may never recur.
    fn note_other(&mut self, signature: &str, ended: &mut RunResult) {
        let first = || {
            let folder = std::mem::take(ended).folder;
            let event = |run| json!({ "event": "other", "other": signature, "run": run });
            folder.iter().for_each(|run| self.verbosity.event(&event(run)));
            OtherViolation { count: 0, run: folder }
        };
        self.state.others.entry(signature.to_owned()).or_insert_with(first).count += 1;
    }

    fn report(&self, plan: &Plan, decided: Decided) {
        let (fails, Rate { hits, runs }) = match decided {
            Decided::Nothing => return,
            Decided::Fails(rate) => (true, rate),
            Decided::Passes(rate) => (false, rate),
        };
        let (word, size) = (if fails { "fails" } else { "passes" }, plan.size());
        let elapsed_s = self.begun.elapsed().as_secs_f64();
        self.verbosity.info(&format!("[{elapsed_s:7.1}s] {word:8}  {hits} of {runs}  {size}"));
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
