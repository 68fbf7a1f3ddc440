//! `whitewater shrink`: finds a smaller plan that causes the same violation.
//!
//! [`search`] chooses among the [`guesses`] and [`edits`], and [`driver`] executes its choices. This module makes a
//! reproducer as soon as the plan is small, and only then improves both. [`conclusion`] stores and reports the result.

mod conclusion;
mod driver;
pub(crate) mod edits;
mod guesses;
mod search;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::time::{Duration, Instant};

use clap::Args;
use whitewater_checker::internal::{Names, shrink_folder, violation_signatures};
use whitewater_checker::run::ranking::ranked;
use whitewater_checker::store::run_folder::{
    LAST_FAILED, Part, SHRINK_RUNS, SHRINK_STEPS, STORED_FAULTS,
};
use whitewater_engine::machine::environment::digest;
use whitewater_engine::run::relative_to_cwd;
use whitewater_engine::store::RunFolder;
use whitewater_processes::OWN_PROGRAM;
use whitewater_target::BUNDLED;

use crate::campaign::child_run::{DETERMINISTIC, FollowUp};
use crate::campaign::executor::{End, Executor, Jobs};
use crate::campaign::replay::OriginalRun;
use crate::campaign::reproducer::build::{Build, parse_flags};
use crate::campaign::reproducer::file::SHRUNK_REPRODUCER;
use crate::campaign::reproducer::seeds::Context;
use crate::campaign::reproducer::selection::{Plans, Selection};
use crate::console::exit::{Exit, usage};
use crate::console::flags::{SHRINK_BUDGET, StoreArguments, duration};
use crate::console::progress::Verbosity;
use driver::{Driver, Goal, Mode, Seen, numbered};
use guesses::{Clues, guesses};
use search::{MinHits, Rules, Search};

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ShrinkArguments {
    /// A run with a violation: a folder, an id prefix, `latest` or `last-failed`
    #[arg(default_value = LAST_FAILED)]
    run: String,
    /// Search for this long, even after the plan is small. Run the command again to continue [default: until the plan
    /// is small and stops shrinking, for up to 10m]
    #[arg(long, value_parser = duration, value_name = "DURATION")]
    budget: Option<Duration>,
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
    goal: Option<Goal>,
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
            budget: Some(budget),
            signature: None,
            deterministic: false,
            min_hits: None,
            anew: false,
            jobs: Jobs::default(),
            store: StoreArguments::containing(folder),
            json: false,
            goal: None,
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
        &ShrinkArguments { signature, deterministic, goal: Some(Goal::Readable), ..usual },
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
        goal: Some(Goal::Reproducer),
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
    if std::fs::remove_file(folder.join(SHRINK_STEPS)).is_ok() {
        verbosity.info("the saved search is from another version of whitewater; starting again");
    }
    let (mode, search) = new_search(arguments, original, verbosity);
    let faults = STORED_FAULTS.read_leniently(&original.folder.path, &mut Vec::new());
    // Simulated runs are cheap.
    let is_thorough = arguments.budget.is_some() || mode == Mode::Simulated;
    let goal = arguments.goal.unwrap_or(if is_thorough { Goal::Smallest } else { Goal::Readable });
    let name =
        format!("{signature} {mode:?} {:?} {:?}", search.rules, digest(OWN_PROGRAM.as_ref()));
    let mut driver = Driver {
        guesses: guesses(&original.plan, &Clues::new(&original.record, &faults, &signature)),
        deadlines: [begun + arguments.budget.map_or_else(|| duration(SHRINK_BUDGET), Ok)?; 2],
        end: End::Done,
        seen: Seen::default(),
        original,
        folder,
        signature,
        mode,
        search,
        begun,
        verbosity,
        goal,
    };
    let target = relative_to_cwd(own_flags.get("target").unwrap_or(BUNDLED).as_ref());
    executor.with_journal(
        &folder.join(SHRINK_RUNS),
        &[name],
        !arguments.anew,
        |executor, origin| {
            match mode {
                Mode::Simulated => driver.pursue(executor, goal)?,
                _ => search_and_reproduce(executor, &mut driver, &target, origin.seed)?,
            }
            // In real time, a search that found nothing may have had bad luck.
            if mode == Mode::RealTime && driver.end == End::Done && driver.rate().is_none() {
                executor.finish();
            }
            // A comparison goes on, and has its own advice.
            driver.verbosity.quiet |= arguments.setup.is_some();
            driver.report()
        },
    )
}

/// Searches until the plan is good enough for a reproducer, and makes that. Then it does both again, for the final goal.
/// `target` is the failed run's own, and not its copy in a revision.
fn search_and_reproduce(
    executor: &mut Executor,
    driver: &mut Driver<'_>,
    target: &Path,
    first_seed: u64,
) -> anyhow::Result<()> {
    let goal = driver.goal;
    // The smaller plan is worth having even without a reproducer.
    let mut selection = match new_selection(driver, target, first_seed) {
        Ok(selection) => selection,
        Err(why) => {
            driver.seen.reproducer = Some(Err(format!("no reproducer: {why:#}")));
            return driver.pursue(executor, goal);
        }
    };
    driver.seen.reproducer = selection.stored.clone().map(Ok);
    let (was_measured, mut is_resumed) = (selection.is_measured(), selection.is_unfinished());
    // Each step of the first round gets half of the remaining time.
    for (step, parts) in [(Goal::Reproducer, 2), (goal.max(Goal::Readable), 1)] {
        let mut left = driver.deadlines[0].saturating_duration_since(Instant::now());
        // Another plan would waste the runs that have begun to measure the reproducer, so only the journal's runs count.
        if std::mem::take(&mut is_resumed) {
            left = Duration::ZERO;
        }
        driver.deadlines[1] = Instant::now() + left * 2 / (2 + parts);
        driver.pursue(executor, step)?;
        if driver.rate().is_none() || driver.end.signal().is_some() {
            break;
        } else if was_measured && !driver.seen.has_new_plan {
            continue;
        }
        let own = &numbered(&driver.search.smallest);
        let [first, smallest] = driver.seen.failed.as_ref().map_or([own; 2], <[_; 2]>::each_ref);
        let end = selection.improve(executor, Plans { smallest, first }, parts);
        let end = end.unwrap_or_else(|why| End::Errors(format!("{why:#}")));
        driver.seen.reproducer =
            Some(selection.stored.clone().ok_or_else(|| selection.why_missing(&end)));
        if end.signal().is_some() {
            driver.end = end;
        }
        let is_enough = goal == Goal::Reproducer && selection.is_measured();
        if is_enough || matches!(driver.end, End::Signal(_) | End::Errors(_)) {
            break;
        }
    }
    Ok(())
}

fn new_selection(driver: &Driver<'_>, target: &Path, first_seed: u64) -> anyhow::Result<Selection> {
    let Driver { original, folder, begun, deadlines: [end, _], verbosity, .. } = *driver;
    let mut flags = parse_flags(&original.setup())?;
    flags.set("deterministic", driver.mode == Mode::Deterministic);
    flags.set("keep_data", "never");
    let (runs_dir, part) =
        (folder.join(SHRINK_RUNS), Some(Part::Shrink { run: original.folder.id.clone() }));
    let context =
        Context { runs_dir, part, first_seed, begun, deadline: Some(end), quiet: verbosity.quiet };
    let (target, path) = (target.display().to_string(), folder.join(SHRUNK_REPRODUCER));
    Ok(Selection::new(Build::as_it_is(flags)?, &driver.signature, target, path, context))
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

fn new_search(
    arguments: &ShrinkArguments,
    original: &OriginalRun,
    verbosity: Verbosity,
) -> (Mode, Search) {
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
    let was_exact = mode == Mode::Simulated || original.is_deterministic();
    let is_proven = was_exact && is_same_server && rules.wanted.hits == 1;
    (mode, Search::new(original.plan.clone(), rules, is_proven))
}
