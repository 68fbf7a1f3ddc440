//! `whitewater shrink`: finds a smaller plan that causes the same violation.
//!
//! [`search`] chooses among the [`guesses`] and [`edits`], and [`driver`] executes its choices. This module starts or
//! resumes a search, and stores and reports its result.

mod driver;
pub(crate) mod edits;
mod guesses;
mod search;
#[cfg(test)]
mod tests;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context;
use clap::Args;
use serde_json::json;
use whitewater_checker::internal::{
    ExactRun, SHRUNK_PROGRAM, ShrinkResult, is_covered, shrink_folder, violation_signatures,
};
use whitewater_checker::store::rate::Rate;
use whitewater_checker::store::run_folder::{
    LAST_FAILED, REPORT, SHRINK_RUNS, SHRINK_STEPS, SHRUNK, SHRUNK_PLAN, STORED_FAULTS, Shrunk,
};

use crate::campaign::child_run::FollowUp;
use crate::campaign::executor::{End, Executor, Jobs};
use crate::campaign::replay::OriginalRun;
use crate::console::exit::{Exit, SetupError, usage};
use crate::console::flags::{SHRINK_BUDGET, StoreArguments, duration};
use crate::console::invocation::command;
use crate::console::progress::Verbosity;
use crate::console::run_options::format_duration;
use crate::engine::plan::{Plan, Size};
use crate::engine::program;
use crate::engine::run::relative_to_cwd;
use crate::engine::store::{RunFolder, Store};
use crate::sim::{self, Origin};
use driver::{Driver, Mode, OtherViolation, REBUILT, State, numbered, short};
use guesses::{Clues, guesses};
use search::{MinHits, Rules, Search};

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ShrinkArguments {
    /// A run with a violation: a folder, an id prefix, `latest` or `last-failed`
    #[arg(default_value = LAST_FAILED)]
    run: String,
    /// Time limit for the search. Run the command again to continue
    #[arg(long, default_value = SHRINK_BUDGET, value_parser = duration, value_name = "DURATION")]
    budget: Duration,
    /// Shrink the violation with this signature, if the run has several [default: the one that its report leads with]
    #[arg(long)]
    signature: Option<String>,
    /// Shrink a real-time run with deterministic runs, which is faster and gives a plan that fails every time
    #[arg(long)]
    deterministic: bool,
    /// Accept a plan if at least HITS of TRIES runs reproduce the violation [default: two hits in real time, and
    /// otherwise one]
    #[arg(long, value_name = "HITS/TRIES")]
    min_hits: Option<MinHits>,
    /// Discard earlier progress and start again
    #[arg(long)]
    anew: bool,
    #[command(flatten)]
    jobs: Jobs,
    #[command(flatten)]
    store: StoreArguments,
    /// Print one JSON object per tested plan on stdout, then a summary object
    #[arg(long)]
    json: bool,
    #[arg(skip)]
    ends_when_small: bool,
}

const EXAMPLES: &str = "\
Exit codes:
  0  A plan that reproduces the violation was found
  3  None was found: the violation is too rare, or time ran out

Examples:
  # Shrink the newest run with a violation
  whitewater shrink
  # Shrink a specific run, for longer
  whitewater shrink 7f3a --budget 30m";

pub(crate) fn run(arguments: &ShrinkArguments) -> anyhow::Result<Exit> {
    let executor = &mut Executor::new(arguments.jobs, false)?;
    Ok(shrink(executor, arguments, Verbosity::new(arguments.json))?.exit)
}

impl ShrinkArguments {
    fn new(folder: &Path, budget: Duration) -> Self {
        ShrinkArguments {
            run: folder.display().to_string(),
            budget,
            signature: None,
            deterministic: false,
            min_hits: None,
            anew: false,
            jobs: Jobs::default(),
            store: StoreArguments::containing(folder),
            json: false,
            ends_when_small: false,
        }
    }
}

/// Shrinks the plan of a run that has just failed.
pub(crate) fn after_run(
    executor: &mut Executor,
    folder: &Path,
    budget: Duration,
    verbosity: Verbosity,
) -> anyhow::Result<FollowUp> {
    shrink(executor, &ShrinkArguments::new(folder, budget), verbosity)
}

/// Shrinks one of a campaign's failures. The others need time too, so a small plan ends the search soon.
pub(crate) fn in_campaign(
    executor: &mut Executor,
    folder: &Path,
    signature: &str,
    budget: Duration,
    deterministic: bool,
) -> anyhow::Result<FollowUp> {
    let (signature, usual) = (Some(signature.into()), ShrinkArguments::new(folder, budget));
    shrink(
        executor,
        &ShrinkArguments { signature, deterministic, ends_when_small: true, ..usual },
        Verbosity::SILENT,
    )
}

fn shrink(
    executor: &mut Executor,
    arguments: &ShrinkArguments,
    verbosity: Verbosity,
) -> anyhow::Result<FollowUp> {
    let begun = Instant::now();
    let original = &OriginalRun::find(&arguments.store.open(), &arguments.run)?;
    let signature = full_signature(original, arguments.signature.as_deref())?;
    verbosity.info(&format!("{}: {signature}, {}", original.folder.id, original.plan.size()));
    let path = shrink_folder(&original.folder.path, &original.record.analysis, &signature);
    let folder = &RunFolder { path, ..original.folder.clone() };
    let state = initial_state(arguments, original, (folder, signature), verbosity);
    let faults = STORED_FAULTS.read_leniently(&original.folder.path, &mut Vec::new());
    let guesses = guesses(&original.plan, &Clues::new(&original.record, &faults, &state.signature));
    let runs_dir = folder.join(SHRINK_RUNS);
    fs::create_dir_all(&runs_dir).with_context(|| format!("create {}", runs_dir.display()))?;
    let mut driver = Driver {
        original,
        folder,
        guesses,
        state,
        begun,
        verbosity,
        runs: 0,
        budget: arguments.budget,
        ends_when_small: arguments.ends_when_small,
        changes: 0,
        has_restarted: false,
    };
    let end = executor.execute(&mut driver)?;
    let Driver { state, runs, budget, .. } = driver;
    Conclusion { original, folder, state, end, runs, budget, verbosity }.report()
}

/// The signature of a crash includes its message, because the smaller plan of another crash would explain nothing.
fn full_signature(original: &OriginalRun, wanted: Option<&str>) -> anyhow::Result<String> {
    let all = violation_signatures(&original.record.analysis);
    let Some(wanted) = wanted else {
        return Ok(all.into_iter().next().unwrap_or(original.signature.clone()));
    };
    let found =
        all.iter().find(|it| *it == wanted).or(all.iter().find(|it| is_covered(wanted, it)));
    found.cloned().ok_or_else(|| {
        usage(format!(
            "{} has no violation `{wanted}`; pass one of these as --signature: {}",
            original.folder.id,
            all.join(", ")
        ))
    })
}

/// The saved state if it belongs to the same search, or else a new one.
fn initial_state(
    arguments: &ShrinkArguments,
    original: &OriginalRun,
    (folder, signature): (&RunFolder, String),
    verbosity: Verbosity,
) -> State {
    let (mode, usual) = match original.record.settings.is_simulated() {
        true => (Mode::Simulated, MinHits::EXACT),
        false if original.is_deterministic() || arguments.deterministic => {
            (Mode::Deterministic, MinHits::ANY_SEED)
        }
        false => (Mode::RealTime, MinHits::DEFAULT),
    };
    let rules = Rules {
        wanted: arguments.min_hits.unwrap_or(usual),
        is_exact: mode != Mode::RealTime,
        adapts: arguments.min_hits.is_none() && mode != Mode::Simulated,
    };
    let is_same_server = !original.warn_of_another_build(verbosity);
    let server = original.current_server_digest();
    let saved = fs::read(folder.join(SHRINK_STEPS)).ok().filter(|_| !arguments.anew);
    match saved.map(|it| serde_json::from_slice::<State>(&it)) {
        Some(Ok(it))
            if !it.server.is_empty() && server.as_ref().is_some_and(|now| *now != it.server) =>
        {
            verbosity.info(REBUILT)
        }
        // A search that found nothing may have had bad luck, so it is repeated.
        Some(Ok(it))
            if (&it.signature, it.mode, it.rules()) == (&signature, mode, rules)
                && (it.search.has_result() || rules.is_exact) =>
        {
            verbosity.info(&format!("resuming from {}", it.search.smallest.size()));
            return it;
        }
        Some(Err(_)) => {
            verbosity.info("the saved search is from another version of whitewater; starting again")
        }
        Some(Ok(_)) | None => {}
    }
    let was_exact = mode == Mode::Simulated || original.is_deterministic();
    let is_proven = was_exact && is_same_server && rules.wanted.hits == 1;
    let mut state =
        State::new(signature, mode, Search::new(original.plan.clone(), rules, is_proven));
    state.server = server.filter(|_| mode == Mode::Simulated).unwrap_or_default();
    state
}

/// A plan's faults, after a comment with the settings that they may need to fail.
fn program_file(plan: &Plan) -> String {
    if plan.faults.is_empty() {
        return String::new();
    }
    let (Plan { seed, nodes, time_ms, .. }, load) = (plan, &plan.workload);
    let mut flags =
        format!("--seed {seed} --nodes {nodes} --time {time_ms}ms --workload {}", load.name);
    if load.has_clients() {
        flags += &format!(" --clients {} --keys {} --rate {}", load.clients, load.keys, load.rate);
    }
    flags.extend(plan.snapshot_entries.map(|it| format!(" --snapshot-entries {it}")));
    flags.extend(
        plan.choices
            .iter()
            .map(|(name, value)| format!(" --choice {name}={}", value.escape_debug())),
    );
    format!(
        "# Settings: {flags}\n# Only the plan repeats the run exactly. Check that this program fails before you rely on it.\n{}",
        program::print(&plan.faults, &plan.program)
    )
}

struct Conclusion<'a> {
    original: &'a OriginalRun,
    /// The folder that holds `shrunk/`.
    folder: &'a RunFolder,
    state: State,
    end: End,
    runs: u32,
    budget: Duration,
    verbosity: Verbosity,
}

impl Conclusion<'_> {
    fn report(mut self) -> anyhow::Result<FollowUp> {
        let search = &self.state.search;
        // An exact run whose every edit passes is its own smallest plan.
        let is_own = search.has_result() && self.end == End::Done;
        let rate = search.rate.or(is_own.then_some(Rate { hits: 1, runs: 1 }));
        let after = rate.map(|rate| self.store(rate)).transpose()?;
        let (before, why) = (self.original.plan.size(), self.end_in_words());
        self.add_to_report(after.is_some(), &why)?;
        match (&self.end, after) {
            (End::Errors(reason), None) => {
                return Err(SetupError::Environment(reason.clone()).into());
            }
            (_, None) => self.verbosity.info(&format!("no smaller plan: {why}")),
            (_, Some(after)) => {
                self.verbosity.info(&format!("{before} -> {after}\n  search   {why}"))
            }
        }
        self.print_details(rate);
        let (result, ended_by, exit) = match (&self.end, after) {
            (End::Signal(exit), _) => return Ok(FollowUp::new(*exit, None)),
            (End::Done, Some(_)) => ("shrunk", "exhausted", Exit::Pass),
            (End::Budget, Some(_)) => ("shrunk", "budget", Exit::Pass),
            (End::Errors(_), _) => ("shrunk", "errors", Exit::Pass),
            (End::Done, None) => ("seldom", "exhausted", Exit::Undecided),
            (End::Budget, None) => ("out-of-time", "budget", Exit::Undecided),
        };
        let (folder, Rate { hits, runs }) = (&self.original.folder, rate.unwrap_or_default());
        self.verbosity.event(&json!({
            "event": "summary", "result": result, "ended_by": ended_by, "run": folder.path,
            "signature": short(&self.state.signature), "before": before, "after": after, "hits": hits, "runs": runs,
            "plan": after.map(|_| self.folder.join(SHRUNK_PLAN)), "newest": self.state.newest,
        }));
        let others = self.state.others.into_iter();
        let others =
            others.filter_map(|(signature, other)| Some((signature, other.run?))).collect();
        Ok(FollowUp {
            exit,
            missing: after.is_none().then(|| format!("no smaller plan: {why}")),
            others,
        })
    }

    fn end_in_words(&self) -> String {
        let mut flag = Vec::from_iter(self.adds_deterministic().then_some("--deterministic"));
        flag.extend(
            ["--signature", &self.state.signature].into_iter().filter(|_| !self.is_leading()),
        );
        let folder = relative_to_cwd(&self.original.folder.path).display().to_string();
        let again = command(["shrink", &folder].into_iter().chain(flag));
        let runs = format!("{} run{}", self.runs, if self.runs == 1 { "" } else { "s" });
        match &self.end {
            End::Done if self.runs == 0 => {
                "nothing is left to try; use `--anew` to start again".into()
            }
            End::Done if self.state.search.has_result() => {
                format!("complete after {runs}: no edit of this plan fails in the same way")
            }
            End::Done if self.state.rules().wanted.hits > 1 => {
                format!(
                    "no plan failed often enough in {runs}, not even the original one; try `{again} --min-hits 1/5`"
                )
            }
            End::Done => format!("no plan failed in the same way in {runs}"),
            End::Budget => {
                let budget =
                    format_duration(Duration::from_secs(self.budget.as_secs_f64().round() as u64));
                format!("the budget of {budget} ran out after {runs}; continue with `{again}`")
            }
            End::Errors(reason) => format!("stopped, because {reason}"),
            End::Signal(_) => format!("interrupted; resume with `{again}`"),
        }
    }

    fn is_leading(&self) -> bool {
        self.folder.path == self.original.folder.path
    }

    fn adds_deterministic(&self) -> bool {
        self.state.mode == Mode::Deterministic && !self.original.is_deterministic()
    }

    fn add_to_report(&self, has_plan: bool, ending: &str) -> anyhow::Result<()> {
        let faults = self.state.search.smallest.faults.iter().filter(|it| !it.is_wait());
        let needed = has_plan.then(|| faults.map(|it| it.id).collect());
        let result = ShrinkResult {
            needed,
            is_minimal: self.state.search.is_minimal(),
            ending: ending.into(),
        };
        // The plan of an earlier search is still there, and its result still describes it.
        if has_plan || Shrunk::read(&self.folder.path).is_none() {
            self.folder.write_json(ShrinkResult::FILE, &result)?;
        }
        whitewater_reports::write_all(&self.original.folder.path).context("write the report")
    }

    /// Writes the smallest plan.
    fn store(&mut self, rate: Rate) -> anyhow::Result<Size> {
        let (folder, plan) = (self.folder, numbered(&self.state.search.smallest));
        folder.write_json(SHRUNK_PLAN, &plan)?;
        let path = folder.join(SHRUNK_PROGRAM);
        fs::write(&path, program_file(&plan))
            .with_context(|| format!("write {}", path.display()))?;
        let shrunk = Shrunk {
            faults_before: self.original.plan.size().faults as u64,
            faults: plan.size().faults as u64,
            size: plan.size().to_string(),
            rate,
            command: self.again(),
        };
        folder.write_json(SHRUNK, &shrunk)?;
        if self.state.mode == Mode::Simulated && self.state.newest.is_none() {
            self.state.newest = Some(self.keep_simulated(&plan)?);
        }
        if let Some(run) =
            self.state.newest.as_ref().filter(|_| self.adds_deterministic() && self.is_leading())
        {
            let run = Path::new(SHRINK_RUNS).join(run.file_name().unwrap_or_default());
            folder.write_json(ExactRun::FILE, &ExactRun { run })?;
        }
        folder.write_json(SHRINK_STEPS, &self.state)?;
        Ok(plan.size())
    }

    fn keep_simulated(&self, plan: &Plan) -> anyhow::Result<PathBuf> {
        let mutant = self.original.mutant()?;
        let origin = Origin { command: self.again(), mutant: mutant.map(|it| it.to_string()) };
        let effective = sim::effective_plan(plan, plan.seed).map_err(usage)?;
        let store = Store::new(self.folder.join(SHRINK_RUNS));
        Ok(sim::save(&store, &effective, &sim::simulate(&effective, mutant), &origin)?.path)
    }

    /// The command that runs the smallest plan.
    fn again(&self) -> String {
        let shown = |path: &Path| relative_to_cwd(path).display().to_string();
        let plan = shown(&self.folder.join(SHRUNK_PLAN));
        let mut setup = self.original.setup();
        setup.extend(self.adds_deterministic().then(|| "--deterministic".into()));
        let mutant = self.original.record.settings.mutant.iter().flat_map(|it| ["--mutant", it]);
        match self.state.mode {
            Mode::Simulated => command(["sim", "--plan", &plan].into_iter().chain(mutant)),
            // The original measured the server as it went, so its plan alone may give another run.
            _ if self.state.search.rate.is_none() => {
                command(["replay", &shown(&self.original.folder.path)])
            }
            _ => command(
                ["run", "--plan", &plan].into_iter().chain(setup.iter().map(String::as_str)),
            ),
        }
    }

    fn print_details(&self, rate: Option<Rate>) {
        let line = |label: &str, text: &str| self.verbosity.info(&format!("  {label:8} {text}"));
        let report = |run: &PathBuf| relative_to_cwd(&run.join(REPORT)).display().to_string();
        for (signature, OtherViolation { count, run }) in &self.state.others {
            let (runs, report) =
                (if *count == 1 { "run" } else { "runs" }, run.as_ref().map(report));
            line(
                "also",
                format!(
                    "{signature}: a different violation, in {count} {runs}  {}",
                    report.unwrap_or_default()
                )
                .trim_end(),
            );
        }
        let (Some(Rate { hits, runs }), plan) = (rate, &self.state.search.smallest) else { return };
        match self.state.mode {
            Mode::RealTime => line("fails", &format!("in {hits} of {runs} runs")),
            _ => {
                line("fails", &format!("every time with seed {}, which is in the plan", plan.seed))
            }
        }
        if !plan.faults.is_empty() {
            line(
                "program",
                &relative_to_cwd(&self.folder.join(SHRUNK_PROGRAM)).display().to_string(),
            );
        }
        line("repeat", &self.again());
        self.state.newest.iter().for_each(|run| line("report", &report(run)));
    }
}
