//! `whitewater shrink`: finds a smaller plan that causes the same violation.
//!
//! [`Shrink`] decides which plans to try. This module executes them and saves the state after each
//! run, so that an interrupted search can be resumed.

pub(crate) mod search;

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Context;
use clap::Args;
use serde::{Deserialize, Serialize};
use serde_json::json;
use whitewater_checker::internal::SHRUNK_PROGRAM;
use whitewater_checker::store::rate::Rate;
use whitewater_checker::store::run_folder::{
    LAST_FAILED, Part, REPORT, RunRecord, SHRINK_CANDIDATE, SHRINK_RUNS, SHRINK_STEPS, SHRUNK,
    SHRUNK_PLAN, Shrunk,
};
use whitewater_server::AnyMutant;

use crate::campaign::child_run::{self, FollowUp};
use crate::campaign::replay::{OriginalRun, Reproduction};
use crate::campaign::shrink::search::{Decided, MinHits, Next, Shrink};
use crate::console::exit::{Exit, SetupError, usage};
use crate::console::flags::{SHRINK_BUDGET, StoreArguments, duration};
use crate::console::invocation::command;
use crate::console::progress::Verbosity;
use crate::engine::machine::environment::cores;
use crate::engine::plan::{Plan, Size};
use crate::engine::program;
use crate::engine::run::relative_to_cwd;
use crate::engine::store::{RunFolder, Store};
use crate::sim::{self, Origin};

/// The search stops after this many consecutive runs that could not be executed, which indicates a
/// problem with the machine.
const FAILED_MAX: u32 = 3;
/// One failing seed is enough for a deterministic run, because it fails every time.
const ANY_SEED: MinHits = MinHits { hits: 1, tries: 3 };

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ShrinkArguments {
    /// A run with a violation: a folder, an id prefix, `latest` or `last-failed`
    #[arg(default_value = LAST_FAILED)]
    run: String,
    /// Time limit for the search. Run the command again to continue
    #[arg(long, default_value = SHRINK_BUDGET, value_parser = duration, value_name = "DURATION")]
    budget: Duration,
    /// Accept a plan if at least HITS of TRIES runs reproduce the violation [default: 2/3, 1/3 for deterministic runs, or 1/1
    /// for simulated runs]
    #[arg(long, value_name = "HITS/TRIES")]
    min_hits: Option<MinHits>,
    /// Discard earlier progress and start again
    #[arg(long)]
    anew: bool,
    #[command(flatten)]
    store: StoreArguments,
    /// Print one JSON object per tested plan on stdout, then a summary object
    #[arg(long)]
    json: bool,
}

/// Printed if the saved progress was for a different server build.
const REBUILT: &str = "the server has been rebuilt since the last search; starting again";

const EXAMPLES: &str = "\
Exit codes:
  0  A plan that reproduces the violation was found
  3  The violation is too rare to shrink, or time ran out

Examples:
  # Shrink the newest run with a violation
  whitewater shrink
  # Shrink a specific run, for longer
  whitewater shrink 7f3a --budget 30m";

pub(crate) fn run(arguments: &ShrinkArguments) -> anyhow::Result<Exit> {
    Ok(child_run::block_on(shrink(arguments, Verbosity::new(arguments.json)))?.exit)
}

/// Shrinks the plan of a run that has just failed.
pub(crate) async fn after_run(
    folder: &Path,
    budget: Duration,
    verbosity: Verbosity,
) -> anyhow::Result<FollowUp> {
    let arguments = ShrinkArguments {
        run: folder.display().to_string(),
        budget,
        min_hits: None,
        anew: false,
        store: StoreArguments::containing(folder),
        json: false,
    };
    shrink(&arguments, verbosity).await
}

async fn shrink(arguments: &ShrinkArguments, verbosity: Verbosity) -> anyhow::Result<FollowUp> {
    let original = &OriginalRun::find(&arguments.store.open(), &arguments.run)?;
    let is_simulated = original.record.settings.is_simulated();
    let usual = if is_simulated {
        MinHits::EXACT
    } else if original.is_deterministic() {
        ANY_SEED
    } else {
        MinHits::DEFAULT
    };
    let wanted = arguments.min_hits.unwrap_or(usual);
    let runs_dir = original.folder.join(SHRINK_RUNS);
    fs::create_dir_all(&runs_dir).with_context(|| format!("create {}", runs_dir.display()))?;
    let server = original.current_server_digest();
    let is_other = |steps: &SearchState| {
        !steps.server.is_empty() && server.as_ref().is_some_and(|server| *server != steps.server)
    };
    let earlier = SearchState::read(&original.folder).filter(|_| !arguments.anew);
    let is_rebuilt = earlier.as_ref().is_some_and(is_other);
    let kept = earlier
        .filter(|steps| !is_rebuilt && steps.is_of(original) && steps.shrink.wanted() == wanted);
    // If the original plan failed too rarely last time, try it again, but keep the other violations
    // that were found.
    let kept = kept.map(|steps| match steps.shrink.is_too_rare() {
        true => SearchState { shrink: SearchState::new(original, wanted).shrink, ..steps },
        false => steps,
    });
    let mut search = Search {
        original,
        runs_dir,
        steps: kept.unwrap_or_else(|| SearchState::new(original, wanted)),
        begun: Instant::now(),
        budget: arguments.budget,
        longest: Duration::ZERO,
        failed: 0,
        has_restarted: false,
        verbosity,
    };
    verbosity.info(&format!("{}: {}", original.folder.id, original.signature));
    if is_rebuilt {
        verbosity.info(REBUILT);
    }
    if search.steps.shrink.smallest() != &original.plan {
        verbosity.info(&format!("resuming from {}", search.steps.shrink.smallest().size()));
    }
    search.steps.shrink.resume();
    if is_simulated {
        search.steps.server = server.unwrap_or_default();
        search.in_simulator(original.mutant()?)?;
    } else {
        original.warn_of_another_build(verbosity);
        if let Some(exit) = search.on_processes().await? {
            let again = command(["shrink", &original.folder.id]);
            verbosity.info(&format!("interrupted; resume with `{again}`"));
            return Ok(FollowUp::new(exit, None));
        }
    }
    search.conclude()
}

/// The search state that is saved between runs.
#[derive(Serialize, Deserialize)]
struct SearchState {
    signature: String,
    /// The digest of the server under test, once it is known. Results do not carry over to another
    /// build.
    #[serde(default)]
    server: String,
    /// Other violations found during the search, by signature.
    others: BTreeMap<String, OtherViolation>,
    /// The folder of the newest run with the violation.
    newest: Option<PathBuf>,
    shrink: Shrink,
}

/// A violation other than the one being shrunk.
#[derive(Default, Serialize, Deserialize)]
struct OtherViolation {
    count: u64,
    /// The first run that had it. `None` for simulated runs, which are not stored.
    run: Option<PathBuf>,
}

impl SearchState {
    fn new(original: &OriginalRun, wanted: MinHits) -> Self {
        let shrink = Shrink::new(original.plan.clone(), original.suspects(), wanted);
        let server = String::new();
        let others = BTreeMap::new();
        let newest = None;
        Self { signature: original.signature.clone(), server, others, newest, shrink }
    }

    /// Returns `None` if there is no saved state, or if this build cannot read it.
    fn read(folder: &RunFolder) -> Option<Self> {
        serde_json::from_slice(&fs::read(folder.join(SHRINK_STEPS)).ok()?).ok()
    }

    fn is_of(&self, original: &OriginalRun) -> bool {
        self.signature == original.signature && self.shrink.original() == &original.plan
    }

    /// Whether a run used a different server than the earlier runs.
    fn is_of_another(&mut self, record: &RunRecord) -> bool {
        let server = &record.environment.server_digest;
        if self.server.is_empty() {
            self.server.clone_from(server);
        }
        self.server != *server
    }
}

struct Search<'a> {
    original: &'a OriginalRun,
    runs_dir: PathBuf,
    steps: SearchState,
    begun: Instant,
    budget: Duration,
    longest: Duration,
    /// The number of consecutive runs that could not be executed.
    failed: u32,
    /// The search has already restarted because the server changed.
    has_restarted: bool,
    verbosity: Verbosity,
}

impl Search<'_> {
    /// Executes runs until no smaller plan is found or time runs out. Returns an exit status if a
    /// signal arrived.
    async fn on_processes(&mut self) -> anyhow::Result<Option<Exit>> {
        while self.has_time() {
            let Next::Try(mut plan, attempt) = self.steps.shrink.next() else { break };
            if self.original.is_deterministic() {
                plan.seed = plan.seed.wrapping_add(attempt.into());
            }
            self.original.folder.write_json(SHRINK_CANDIDATE, &*plan)?;
            let part = Part::Shrink { run: self.original.folder.id.clone() };
            let file = self.original.folder.join(SHRINK_CANDIDATE);
            let wanted = self.original.run_request(file, self.runs_dir.clone(), part, true);
            let ended = child_run::execute(&wanted).await?;
            if ended.interrupted.is_some() {
                return Ok(ended.interrupted);
            }
            self.longest = self.longest.max(ended.took);
            let other = ended.record.as_ref().filter(|it| self.steps.is_of_another(it));
            // Restart only once, because a server may modify its own files in every run.
            if let Some(record) = other.filter(|_| !self.has_restarted) {
                self.verbosity.info(REBUILT);
                self.has_restarted = true;
                let server = record.environment.server_digest.clone();
                let fresh = SearchState::new(self.original, self.steps.shrink.wanted());
                self.steps = SearchState { server, ..fresh };
                continue;
            }
            let shown = Reproduction::from_run(&ended, &self.original.signature);
            self.keep(&shown, ended.folder.as_deref());
            self.record_result(&plan, &shown)?;
        }
        Ok(None)
    }

    /// Searches in the simulator, with one plan per core. Each plan assumes that those before it do
    /// not reproduce the violation, so results after the first reproduction are discarded.
    fn in_simulator(&mut self, mutant: Option<AnyMutant>) -> anyhow::Result<()> {
        let cores = cores() as usize;
        while self.has_time() {
            let plans = self.steps.shrink.upcoming_runs(cores);
            if plans.is_empty() {
                break;
            }
            let begun = Instant::now();
            let outcomes: Vec<_> = thread::scope(|scope| {
                let simulated = |(plan, attempt): &(Box<Plan>, u32)| {
                    sim::outcome(plan, plan.seed.wrapping_add((*attempt).into()), mutant)
                };
                let threads: Vec<_> =
                    plans.iter().map(|it| scope.spawn(move || simulated(it))).collect();
                threads.into_iter().map(|thread| thread.join()).collect()
            });
            self.longest = self.longest.max(begun.elapsed());
            for ((plan, _), outcome) in plans.iter().zip(outcomes) {
                let outcome = outcome.map_err(|_| anyhow::anyhow!("the simulator failed"))?;
                let outcome = outcome.map_err(usage)?;
                let shown = Reproduction::from_seed(&outcome, &self.original.signature);
                self.record_result(plan, &shown)?;
                if shown == Reproduction::Same {
                    break;
                }
            }
        }
        if let Next::Shrunk(plan, _) = self.steps.shrink.next() {
            self.steps.newest = Some(self.keep_simulated(&self.with_failing_seed(*plan)?, mutant)?);
        }
        Ok(())
    }

    /// Whether there is time for another run. The end of the budget is reserved for confirming the
    /// smallest plan.
    fn has_time(&mut self) -> bool {
        let confirming = self.longest * self.steps.shrink.wanted().tries;
        let is_late = self.begun.elapsed() + confirming >= self.budget;
        !is_late || self.steps.shrink.end_search()
    }

    fn record_result(&mut self, plan: &Plan, shown: &Reproduction) -> anyhow::Result<()> {
        if let Reproduction::Failed(reason) = shown {
            self.failed += 1;
            self.verbosity.info(&format!("{shown}"));
            if self.failed < FAILED_MAX {
                return Ok(());
            }
            let text = format!("{FAILED_MAX} runs in a row could not be executed: {reason}");
            return Err(SetupError::Environment(text).into());
        }
        self.failed = 0;
        if let Reproduction::Other(signature) = shown {
            self.steps.others.entry(signature.clone()).or_default().count += 1;
        }
        let decided = self.steps.shrink.record_run(*shown == Reproduction::Same);
        self.original.folder.write_json(SHRINK_STEPS, &self.steps)?;
        let (word, tries) = match decided {
            Decided::Nothing => return Ok(()),
            Decided::Fails(tries) => ("fails", tries),
            Decided::Passes(tries) => ("passes", tries),
        };
        let (size, Rate { hits, runs }) = (plan.size(), tries.rate());
        let elapsed_s = self.begun.elapsed().as_secs_f64();
        self.verbosity.info(&format!("[{elapsed_s:7.1}s] {word:8}  {hits} of {runs}  {size}"));
        self.verbosity.event(&json!({
            "event": "plan", "fails": word == "fails", "hits": hits, "runs": runs, "size": size,
        }));
        Ok(())
    }

    /// Keeps only the newest run with the violation, which in the end is a run of the smallest
    /// plan. Also keeps the first run of every other violation, because it may never recur.
    fn keep(&mut self, shown: &Reproduction, folder: Option<&Path>) {
        let Some(folder) = folder else { return };
        let left = match shown {
            Reproduction::Same => self.steps.newest.replace(folder.to_owned()),
            Reproduction::Other(signature) if !self.steps.others.contains_key(signature) => {
                let run = Some(folder.to_owned());
                self.steps.others.insert(signature.clone(), OtherViolation { count: 0, run });
                self.verbosity
                    .event(&json!({ "event": "other", "other": signature, "run": folder }));
                None
            }
            _ => Some(folder.to_owned()),
        };
        // A folder that cannot be removed only wastes space.
        let _ = left.map(fs::remove_dir_all);
    }

    /// For a simulated or deterministic plan, sets a seed that shows the violation, so that executing the
    /// plan reproduces it.
    fn with_failing_seed(&self, plan: Plan) -> anyhow::Result<Plan> {
        if let Some(newest) =
            self.steps.newest.as_ref().filter(|_| self.original.is_deterministic())
        {
            return Ok(Plan {
                seed: RunRecord::read(newest)?.map_or(plan.seed, |it| it.seed),
                ..plan
            });
        }
        if !self.original.record.settings.is_simulated() {
            return Ok(plan);
        }
        let mutant = self.original.mutant()?;
        let tries = (0..self.steps.shrink.wanted().tries).map(u64::from);
        let shows = |seed: &u64| {
            let outcome = sim::outcome(&plan, *seed, mutant);
            outcome.is_ok_and(|it| {
                Reproduction::from_seed(&it, &self.original.signature) == Reproduction::Same
            })
        };
        let seed = tries.map(|attempt| plan.seed.wrapping_add(attempt)).find(shows);
        Ok(Plan { seed: seed.unwrap_or(plan.seed), ..plan })
    }

    fn keep_simulated(&self, plan: &Plan, mutant: Option<AnyMutant>) -> anyhow::Result<PathBuf> {
        let mutant = mutant.map(|mutant| mutant.to_string());
        let origin = Origin { command: self.again(), mutant };
        let effective = sim::effective_plan(plan, plan.seed).map_err(usage)?;
        let run = sim::simulate(&effective, self.original.mutant()?);
        let store = Store::new(self.runs_dir.clone());
        Ok(sim::save(&store, &effective, &run, &origin)?.path)
    }

    fn again(&self) -> String {
        let plan = relative_to_cwd(&self.original.folder.join(SHRUNK_PLAN)).display().to_string();
        let setup = self.original.setup();
        let is_simulated = self.original.record.settings.is_simulated();
        let mutant = self.original.record.settings.mutant.iter();
        let server: Vec<&str> = match is_simulated {
            true => mutant.flat_map(|mutant| ["--mutant", mutant]).collect(),
            false => setup.iter().map(String::as_str).collect(),
        };
        let verb = if is_simulated { "sim" } else { "run" };
        command([verb, "--plan", &plan].into_iter().chain(server))
    }

    fn conclude(self) -> anyhow::Result<FollowUp> {
        let before = self.original.plan.size();
        let (plan, rate) = match self.steps.shrink.next() {
            Next::Shrunk(plan, rate) => (plan, rate),
            Next::TooRare(rate) => {
                self.verbosity.info(&format!(
                    "the original plan reproduced the violation in {rate}, but {} are required, \
                     so smaller plans cannot be evaluated; try a lower --min-hits",
                    self.steps.shrink.wanted()
                ));
                self.emit_summary("seldom", before, None, rate);
                let why = "the violation is too rare to evaluate smaller plans";
                return Ok(self.looked(Exit::Undecided, Some(why)));
            }
            Next::Try(..) => {
                let again = command(["shrink", &self.original.folder.id]);
                self.verbosity.info(&format!(
                    "time ran out before any plan was confirmed; continue with `{again}`"
                ));
                self.emit_summary("out-of-time", before, None, Rate::default());
                let why = "time ran out before any plan was confirmed";
                return Ok(self.looked(Exit::Undecided, Some(why)));
            }
        };
        let plan = self.with_failing_seed(*plan)?;
        self.original.folder.write_json(SHRINK_STEPS, &self.steps)?;
        self.original.folder.write_json(SHRUNK_PLAN, &plan)?;
        let (program, path) =
            (program::print(&plan.faults), self.original.folder.join(SHRUNK_PROGRAM));
        std::fs::write(&path, &program).with_context(|| format!("write {}", path.display()))?;
        let after = plan.size();
        let shrunk = Shrunk {
            faults_before: before.faults as u64,
            faults: after.faults as u64,
            size: after.to_string(),
            rate,
            command: self.again(),
        };
        self.original.folder.write_json(SHRUNK, &shrunk)?;
        whitewater_reports::write_all(&self.original.folder.path).context("write the report")?;
        if self.longest.is_zero() {
            self.verbosity.info(
                "nothing left to try; showing the earlier result (use `--anew` to start \
                     again)",
            );
        }
        self.verbosity.info(&format!("{before} -> {after}; {} of {}", rate.hits, rate.runs));
        for (signature, OtherViolation { count, run }) in &self.steps.others {
            let report = run.as_ref().map(|run| relative_to_cwd(&run.join(REPORT)));
            let report = report.map(|path| format!("  {}", path.display())).unwrap_or_default();
            self.verbosity.info(&format!(
                "  also     {signature}: a different violation, seen {count} times{report}"
            ));
        }
        if self.original.is_deterministic() {
            self.verbosity
                .info(&format!("  seed     {}, which is in the plan, fails every time", plan.seed));
        }
        if !program.is_empty() {
            self.verbosity.info(&format!("  program  {}", relative_to_cwd(&path).display()));
        }
        self.verbosity.info(&format!("  repeat   {}", self.again()));
        if let Some(newest) = &self.steps.newest {
            self.verbosity
                .info(&format!("  report   {}", relative_to_cwd(&newest.join(REPORT)).display()));
        }
        self.emit_summary("shrunk", before, Some(after), rate);
        Ok(self.looked(Exit::Pass, None))
    }

    fn looked(self, exit: Exit, missing: Option<&str>) -> FollowUp {
        let others = self.steps.others.into_iter();
        let others =
            others.filter_map(|(signature, other)| Some((signature, other.run?))).collect();
        FollowUp { exit, missing: missing.map(|why| format!("no smaller plan: {why}")), others }
    }

    fn emit_summary(&self, result: &str, before: Size, after: Option<Size>, rate: Rate) {
        let folder = &self.original.folder;
        self.verbosity.event(&json!({
            "event": "summary", "result": result, "run": folder.path, "signature": self.original.signature,
            "before": before, "after": after, "hits": rate.hits, "runs": rate.runs,
            "plan": after.map(|_| folder.join(SHRUNK_PLAN)), "newest": self.steps.newest,
        }));
    }
}
