//! Executes the runs that a [`Search`] asks for, several at a time, until it is exhausted or the time is up.
//!
//! The state is saved after each run, so that an interrupted search can be resumed.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::task::Poll;
use std::time::{Duration, Instant};

use anyhow::Context;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::oneshot;
use whitewater_checker::internal::violation_signatures;
use whitewater_checker::store::rate::Rate;
use whitewater_checker::store::run_folder::{Part, SHRINK_RUNS, SHRINK_STEPS};

use super::guesses::Guess;
use super::search::{Attempt, Decided, Rules, Search};
use crate::campaign::child_run;
use crate::campaign::replay::{OriginalRun, Reproduction};
use crate::console::exit::{Exit, usage};
use crate::console::progress::Verbosity;
use crate::engine::machine::environment::cores;
use crate::engine::plan::Plan;
use crate::engine::store::RunFolder;
use crate::engine::store::removal::remove_tree;
use crate::sim;

/// A person can read a plan with this many faults at a glance.
const SMALL_FAULTS: usize = 3;
/// The time for the likeliest edits of such a plan, if other work is waiting.
const AFTER_SMALL: Duration = Duration::from_secs(20);
/// The search stops after this many consecutive runs that could not be executed, which indicates a
/// problem with the machine.
const FAILED_MAX: u32 = 3;
/// The time in which an abandoned run must heal its faults and stop its servers. A deterministic run needs none,
/// because everything that it has started ends with its namespaces.
const STOP_WITHIN: Duration = Duration::from_secs(5);
/// A cluster in real time and its clients keep this many cores busy.
const CORES_IN_REAL_TIME: u32 = 2;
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
            search,
        }
    }

    pub(super) fn rules(&self) -> Rules {
        self.search.rules
    }
}

/// What ended a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// Nothing is left to try.
    Exhausted,
    Budget,
    /// Runs could not be executed, for this reason.
    Errors(String),
    Signal(Exit),
}

#[derive(Default)]
struct Outcome {
    /// `None` if the run was abandoned or interrupted.
    shown: Option<Reproduction>,
    folder: Option<PathBuf>,
    server: Option<String>,
    interrupted: Option<Exit>,
}

struct Running<'a> {
    attempt: Attempt,
    /// Dropping it abandons the run.
    wanted: Option<oneshot::Sender<()>>,
    outcome: Pin<Box<dyn Future<Output = anyhow::Result<Outcome>> + 'a>>,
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
    /// The number of consecutive runs that could not be executed.
    pub(super) failed: u32,
    /// Whether the search has already restarted because the server changed.
    pub(super) has_restarted: bool,
}

impl<'a> Driver<'a> {
    /// With `ends_when_small`, a small plan reduces the budget.
    pub(super) async fn drive(
        &mut self,
        budget: &mut Duration,
        ends_when_small: bool,
    ) -> anyhow::Result<End> {
        let mode = self.state.mode;
        let jobs = if mode == Mode::RealTime { cores() / CORES_IN_REAL_TIME } else { cores() };
        let (mut running, mut end) = (Vec::<Running<'a>>::new(), None);
        loop {
            let search = &self.state.search;
            if ends_when_small
                && search.rate.is_some()
                && search.smallest.size().faults <= SMALL_FAULTS
            {
                *budget = (*budget).min(self.begun.elapsed() + AFTER_SMALL);
            }
            if end.is_none() && self.begun.elapsed() >= *budget {
                end = Some(End::Budget);
            }
            while end.is_none() && running.len() < jobs.max(1) as usize {
                let wanted = running.iter().filter(|it| it.wanted.is_some()).map(|it| &it.attempt);
                let Some(next) = self.state.search.next(&self.guesses, &Vec::from_iter(wanted))
                else {
                    break;
                };
                running.push(self.start(next)?);
            }
            if running.is_empty() {
                return Ok(end.unwrap_or(End::Exhausted));
            }
            running.iter_mut().filter(|_| end.is_some()).for_each(|it| it.wanted = None);
            let left = budget.saturating_sub(self.begun.elapsed());
            // Simulated runs are taken in order, so that the result does not depend on the machine.
            let count = if mode == Mode::Simulated { 1 } else { running.len() };
            let (at, outcome) = tokio::select! {
                finished = first_finished(&mut running[..count]) => finished,
                () = tokio::time::sleep(left), if end.is_none() => continue,
            };
            let (Running { attempt, wanted, .. }, mut outcome) = (running.remove(at), outcome?);
            outcome.shown.take_if(|_| wanted.is_none());
            end = outcome.interrupted.map(End::Signal).or(end);
            if self.record(&attempt, outcome, &mut end)? {
                let is_useful =
                    |it: &Attempt| mode != Mode::Simulated && self.state.search.is_useful(it);
                running
                    .iter_mut()
                    .filter(|it| !is_useful(&it.attempt))
                    .for_each(|it| it.wanted = None);
            }
        }
    }

    fn start(&self, attempt: Attempt) -> anyhow::Result<Running<'a>> {
        let (wanted, abandoned) = oneshot::channel();
        let (plan, signature) = (numbered(&attempt.plan), self.state.signature.clone());
        let outcome: Pin<Box<dyn Future<Output = _>>> = match self.state.mode {
            Mode::Simulated => Box::pin(simulate(self.original, plan, signature, abandoned)?),
            mode => Box::pin(execute(
                self.original,
                self.folder.join(SHRINK_RUNS),
                plan,
                signature,
                mode,
                abandoned,
            )),
        };
        Ok(Running { attempt, wanted: Some(wanted), outcome })
    }

    /// Returns whether the smallest plan has changed.
    fn record(
        &mut self,
        attempt: &Attempt,
        outcome: Outcome,
        end: &mut Option<End>,
    ) -> anyhow::Result<bool> {
        let Outcome { shown, mut folder, server, .. } = outcome;
        let mut has_changed = false;
        match shown {
            None => {}
            Some(Reproduction::Failed(reason)) => {
                self.verbosity.info(&Reproduction::Failed(reason.clone()).to_string());
                self.state.search.reject(attempt);
                self.failed += 1;
                if self.failed >= FAILED_MAX {
                    end.get_or_insert(End::Errors(format!(
                        "{FAILED_MAX} runs in a row could not be executed: {reason}"
                    )));
                }
            }
            Some(_) if self.restarts_for(server) => has_changed = true,
            Some(shown) => {
                (self.failed, self.runs) = (0, self.runs + 1);
                if let Reproduction::Other(signature) = &shown {
                    self.note_other(signature, &mut folder);
                }
                let decided = self.state.search.record(attempt, shown == Reproduction::Same);
                has_changed = matches!(decided, Decided::Fails(_));
                if has_changed {
                    folder = std::mem::replace(&mut self.state.newest, folder);
                }
                self.report(&attempt.plan, decided);
                self.folder.write_json(SHRINK_STEPS, &self.state)?;
            }
        }
        // A folder that cannot be removed only wastes space.
        let _ = folder.as_deref().map(remove_tree);
        Ok(has_changed)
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
            self.state.search = Search::new(self.original.plan.clone(), self.state.rules(), false);
        }
        self.has_restarted
    }

    /// Keeps the first run of every other violation, because it may never recur.
    fn note_other(&mut self, signature: &str, folder: &mut Option<PathBuf>) {
        let first = || {
            let event = |run| json!({ "event": "other", "other": signature, "run": run });
            folder.iter().for_each(|run| self.verbosity.event(&event(run)));
            OtherViolation { count: 0, run: folder.take() }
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

async fn first_finished(running: &mut [Running<'_>]) -> (usize, anyhow::Result<Outcome>) {
    std::future::poll_fn(|context| {
        let mut polls = running.iter_mut().map(|it| it.outcome.as_mut().poll(context)).enumerate();
        polls.find(|it| it.1.is_ready()).map_or(Poll::Pending, |(at, poll)| poll.map(|it| (at, it)))
    })
    .await
}

/// The plan as it is executed and stored, with its faults numbered from 1.
pub(super) fn numbered(plan: &Plan) -> Plan {
    let mut plan = plan.clone();
    plan.number_faults();
    plan
}

async fn execute(
    original: &OriginalRun,
    runs_dir: PathBuf,
    plan: Plan,
    signature: String,
    mode: Mode,
    abandoned: oneshot::Receiver<()>,
) -> anyhow::Result<Outcome> {
    let file = candidate_file(&runs_dir, &plan)
        .with_context(|| format!("write a plan to {}", runs_dir.display()))?;
    let part = Part::Shrink { run: original.folder.id.clone() };
    // After another crash, a run would mostly wait for a recovery. But if the original had that crash first too, this
    // one must go on.
    let is_leading = violation_signatures(&original.record.analysis).first() == Some(&signature);
    let stops_at = if is_leading { short(&signature) } else { signature.clone() };
    let mut request = original.run_request(file.path().into(), runs_dir, part, Some(&stops_at));
    if mode == Mode::Deterministic && !original.is_deterministic() {
        request.arguments.push("--deterministic".into());
    }
    let grace = async {
        _ = abandoned.await;
        if mode == Mode::RealTime { STOP_WITHIN } else { Duration::ZERO }
    };
    let ended = child_run::execute_until(&request, grace).await?;
    Ok(Outcome {
        shown: ended.interrupted.is_none().then(|| Reproduction::from_run(&ended, &signature)),
        server: ended.record.map(|it| it.environment.server_digest),
        folder: ended.folder,
        interrupted: ended.interrupted,
    })
}

fn candidate_file(folder: &Path, plan: &Plan) -> anyhow::Result<tempfile::NamedTempFile> {
    let file = tempfile::Builder::new().prefix("candidate-").suffix(".json").tempfile_in(folder)?;
    fs::write(&file, serde_json::to_vec_pretty(plan)?)?;
    Ok(file)
}

/// Starts a simulation at once. An abandoned one runs to its end, but nothing waits for it.
fn simulate(
    original: &OriginalRun,
    plan: Plan,
    signature: String,
    abandoned: oneshot::Receiver<()>,
) -> anyhow::Result<impl Future<Output = anyhow::Result<Outcome>> + use<>> {
    let (mutant, (finished, result)) = (original.mutant()?, oneshot::channel());
    std::thread::spawn(move || finished.send(sim::outcome(&plan, plan.seed, mutant)).is_ok());
    Ok(async move {
        let outcome = tokio::select! {
            outcome = result => outcome.context("the simulator failed")?.map_err(usage)?,
            _ = abandoned => return Ok(Outcome::default()),
        };
        Ok(Outcome {
            shown: Some(Reproduction::from_seed(&outcome, &short(&signature))),
            ..Outcome::default()
        })
    })
}

/// The check and the anomaly of a signature. The simulator reports no more.
pub(super) fn short(signature: &str) -> String {
    Vec::from_iter(signature.split('/').take(2)).join("/")
}
