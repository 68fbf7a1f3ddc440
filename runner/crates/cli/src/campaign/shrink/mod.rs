//! `whitewater shrink`: finds a smaller plan that causes the same violation.
//!
//! [`search`] chooses among the [`guesses`] and [`edits`], and [`driver`] executes its choices. This module starts or
//! resumes a search, and [`conclusion`] stores and reports its result.

mod conclusion;
mod driver;
pub(crate) mod edits;
mod guesses;
mod search;
#[cfg(test)]
mod tests;

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use clap::Args;
use whitewater_checker::internal::{Names, shrink_folder, violation_signatures};
use whitewater_checker::run::ranking::ranked;
use whitewater_checker::store::run_folder::{
    LAST_FAILED, Part, SHRINK_RUNS, SHRINK_STEPS, STORED_FAULTS,
};
use whitewater_engine::store::RunFolder;
use whitewater_schedule::plan::for_target::random_seed;

use crate::campaign::child_run::DETERMINISTIC;
use crate::campaign::child_run::FollowUp;
use crate::campaign::executor::{Executor, Jobs};
use crate::campaign::replay::OriginalRun;
use crate::campaign::reproducer::build::parse_flags;
use crate::campaign::reproducer::seeds::Context;
use crate::console::exit::{Exit, usage};
use crate::console::flags::{SHRINK_BUDGET, StoreArguments, duration};
use crate::console::progress::Verbosity;
use conclusion::Conclusion;
use driver::{Driver, Mode, REBUILT, State};
use guesses::{Clues, guesses};
use search::{MinHits, Rules, Search};

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ShrinkArguments {
    /// A run with a violation: a folder, an id prefix, `latest` or `last-failed`
    #[arg(default_value = LAST_FAILED)]
    run: String,
    /// Time limit for the search and for making the reproducer. Run the command again to continue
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
    /// The flags of another build that has the bug.
    #[arg(skip)]
    setup: Option<Vec<String>>,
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
            setup: None,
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

/// Makes the reproducer for a comparison, on the build with these flags.
pub(crate) fn for_comparison(
    executor: &mut Executor,
    folder: &Path,
    signature: &str,
    setup: Vec<String>,
    budget: Duration,
    verbosity: Verbosity,
) -> anyhow::Result<FollowUp> {
    let (signature, usual) = (Some(signature.into()), ShrinkArguments::new(folder, budget));
    let deterministic = setup.iter().any(|it| it == DETERMINISTIC);
    let arguments = ShrinkArguments {
        signature,
        deterministic,
        setup: Some(setup),
        ends_when_small: true,
        ..usual
    };
    shrink(executor, &arguments, verbosity)
}

fn shrink(
    executor: &mut Executor,
    arguments: &ShrinkArguments,
    verbosity: Verbosity,
) -> anyhow::Result<FollowUp> {
    let begun = Instant::now();
    let mut original = OriginalRun::find(&arguments.store.open(), &arguments.run)?;
    let own_flags = parse_flags(&original.setup())?;
    arguments.setup.iter().for_each(|it| original.use_build(it));
    let original = &original;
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
        small_since: None,
        has_restarted: false,
    };
    let end = executor.execute(&mut driver)?;
    let Driver { state, runs, changes, .. } = driver;
    let mut conclusion = Conclusion {
        original,
        folder,
        state,
        end,
        runs,
        budget: begun.elapsed(),
        verbosity,
        reproducer: None,
    };
    let context = Context {
        runs_dir,
        part: Some(Part::Shrink { run: original.folder.id.clone() }),
        // Another try must not repeat the seeds of this one.
        first_seed: random_seed(),
        begun,
        deadline: Some(begun + arguments.budget),
        quiet: verbosity.quiet,
    };
    conclusion.make_reproducer(executor, &context, own_flags.get("target"), changes > 0)?;
    // A comparison goes on, and has its own advice.
    conclusion.verbosity.quiet |= arguments.setup.is_some();
    conclusion.report()
}

/// The signature of a crash includes its message, because the smaller plan of another crash would explain nothing.
pub(crate) fn full_signature(
    original: &OriginalRun,
    wanted: Option<&str>,
) -> anyhow::Result<String> {
    let all = violation_signatures(&original.record.analysis);
    let Some(wanted) = wanted else {
        return Ok(all.into_iter().next().unwrap_or(original.signature.clone()));
    };
    let names = Vec::from_iter(ranked(&original.record.analysis).into_iter().map(Names::of));
    let is_named =
        |own: &&String| names.iter().any(|it| it.signature == **own && it.is_covered_by(wanted));
    let found = all.iter().find(|it| *it == wanted).or(all.iter().find(is_named));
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
    let is_same_server = !original.warn_of_another_build(verbosity) && !original.is_other_build;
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
