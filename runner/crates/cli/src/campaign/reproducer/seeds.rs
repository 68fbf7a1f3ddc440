//! Runs a reproducer on one build, with one new seed after another.

use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use whitewater_checker::store::run_folder::{Part, RunRecord};
use whitewater_checker::store::statistics::Statistics;
use whitewater_engine::reproducer::rule::{Answer, HITS, Observation, Shown, Tally};
use whitewater_engine::reproducer::{Measured, Reproducer};
use whitewater_schedule::plan::for_target::random_seed;

use super::build::Build;
use crate::campaign::child_run::RunResult;
use crate::campaign::executor::{End, Executor, Job, Strategy};
use crate::console::exit::{Exit, usage};
use crate::console::progress::print_error;
use crate::console::run_options::format_duration;

/// A measurement is given up after this many runs for each failure. A fix would need thousands of runs.
const RUNS_PER_HIT_MAX: u64 = 150;

/// What the series of one command have in common.
#[derive(Clone, Debug)]
pub(crate) struct Context {
    pub(crate) runs_dir: PathBuf,
    pub(crate) part: Option<Part>,
    pub(crate) first_seed: u64,
    pub(crate) begun: Instant,
    pub(crate) deadline: Option<Instant>,
    pub(crate) quiet: bool,
}

impl Context {
    pub(crate) fn say(&self, text: &str) {
        if !self.quiet {
            print_error(&format!("[{:7.1}s] {text}", self.begun.elapsed().as_secs_f64()));
        }
    }
}

/// What a run says about a failure. A mistake in its arguments is an error, because every run would have it.
pub(super) fn observe(
    ended: &RunResult,
    signature: &str,
    read: impl FnOnce(&Path, &RunRecord) -> io::Result<Observation>,
) -> anyhow::Result<(Shown, Observation)> {
    match (ended.error(), &ended.record, &ended.folder) {
        (Some(why), ..) if ended.code == Some(Exit::Usage.code()) => {
            Err(usage(format!("could not run the reproducer: {why}")))
        }
        (None, Some(record), Some(folder)) => {
            let run = read(folder, record)?;
            Ok((run.shows(signature), run))
        }
        (why, ..) => Ok((Shown::Undecided(why.unwrap_or_default()), Observation::default())),
    }
}

pub(super) fn in_words(shown: &Shown) -> String {
    match shown {
        Shown::Same => "fails".into(),
        Shown::Passed => "passes".into(),
        Shown::Other(signature) => format!("fails in another way: {signature}"),
        Shown::Suspect(_) | Shown::Undecided(_) => "is undecided".into(),
    }
}

enum Goal {
    /// Enough failures for a rate, of which one must come within this many runs.
    Rate(u64),
    Passes(u64, Measured),
}

pub(crate) struct Seeds<'a> {
    /// What progress lines call the build.
    name: String,
    build: &'a Build,
    reproducer: &'a Reproducer,
    context: Context,
    goal: Goal,
    /// Whether a run with another violation only does not count. Otherwise it is the answer.
    pub(crate) skips_others: bool,
    pub(crate) tally: Tally,
    /// The latest run with the failure, or if there is none, the latest run.
    pub(crate) evidence: RunResult,
    /// The signature of the failure in that run.
    pub(crate) found: Option<String>,
    /// Why the latest series ended.
    pub(crate) end: End,
    pub(crate) took: Duration,
}

impl<'a> Seeds<'a> {
    pub(crate) fn new(
        name: &str,
        build: &'a Build,
        reproducer: &'a Reproducer,
        context: Context,
    ) -> Self {
        let (skips_others, tally, evidence, took) = Default::default();
        Self {
            name: name.into(),
            build,
            reproducer,
            context,
            goal: Goal::Rate(0),
            skips_others,
            tally,
            evidence,
            found: None,
            end: End::Done,
            took,
        }
    }

    /// Runs until the build has failed often enough for a rate, or has turned out not to.
    pub(crate) fn measure(&mut self, executor: &mut Executor) -> anyhow::Result<Measured> {
        // A build that passes the test does not have this bug.
        let first_within = self.reproducer.measured.passes_needed().saturating_mul(2);
        self.pursue(executor, Goal::Rate(first_within.min(RUNS_PER_HIT_MAX)))?;
        let mut measured = Measured::new(&self.tally, &self.reproducer.signature);
        // A rare crash need not occur in every measurement.
        measured.other_crashes.extend(self.reproducer.measured.other_crashes.clone());
        measured.other_crashes.sort();
        measured.other_crashes.dedup();
        Ok(measured)
    }

    /// Runs until the build has passed `needed` times in all, or there is another answer.
    pub(crate) fn confirm(
        &mut self,
        executor: &mut Executor,
        needed: u64,
        failing: &Measured,
    ) -> anyhow::Result<Answer> {
        self.pursue(executor, Goal::Passes(needed, failing.clone()))?;
        let passed = self.tally.passed;
        Ok(self.tally.answer(needed, failing).unwrap_or_else(|| Answer::CannotTell(match &self.end {
            End::Errors(why) => why.clone(),
            End::Signal(_) => format!("it was interrupted after {passed} of {needed} passes"),
            _ if passed == 0 => format!("the time ran out before the first of {needed} passes"),
            _ => {
                let left = Duration::from_secs(self.took.as_secs().max(1) * (needed - passed) / passed + 1);
                format!("the time ran out after {passed} of {needed} passes; the others would take about {}", format_duration(left))
            }
        })))
    }

    /// Like [`Self::confirm`], against the measurement of a failing build.
    pub(crate) fn test(
        &mut self,
        executor: &mut Executor,
        failing: &Measured,
    ) -> anyhow::Result<Answer> {
        self.confirm(executor, failing.passes_needed(), failing)
    }

    /// Requires a quarter more passes, with seeds that no journal has. A library may have changed since its runs.
    pub(crate) fn test_again(
        &mut self,
        executor: &mut Executor,
        failing: &Measured,
    ) -> anyhow::Result<Answer> {
        self.context.first_seed = self.context.first_seed.wrapping_add(random_seed());
        self.confirm(executor, self.tally.passed + failing.passes_needed() / 4, failing)
    }

    fn pursue(&mut self, executor: &mut Executor, goal: Goal) -> anyhow::Result<()> {
        let begun = Instant::now();
        self.goal = goal;
        self.end = executor.execute(self)?;
        self.took += begun.elapsed();
        Ok(())
    }

    /// How many more runs may be needed.
    fn open(&self) -> u64 {
        let Tally { runs, failed, passed, .. } = self.tally;
        match &self.goal {
            Goal::Rate(_) if failed >= HITS => 0,
            Goal::Rate(first_within) => {
                (first_within + failed * RUNS_PER_HIT_MAX).saturating_sub(runs)
            }
            Goal::Passes(needed, failing) if self.tally.answer(*needed, failing).is_some() => 0,
            Goal::Passes(needed, _) => needed - passed,
        }
    }
}

impl Strategy for Seeds<'_> {
    type Key = u64;

    fn next(&mut self, pending: &[&u64]) -> anyhow::Result<Option<(u64, Job)>> {
        let (Context { runs_dir, part, first_seed, .. }, pending) =
            (&self.context, pending.len() as u64);
        let seed = first_seed.wrapping_add(self.tally.runs + pending);
        let request = (pending < self.open())
            .then(|| self.build.request(self.reproducer, seed, runs_dir, part.clone()));
        Ok(request.transpose()?.map(|it| (seed, it.into())))
    }

    fn record(&mut self, seed: u64, mut ended: RunResult) -> anyhow::Result<()> {
        let (shown, run) = observe(&ended, &self.reproducer.signature, |folder, record| {
            Ok(Observation::new(folder, record, &Statistics::of_run(folder)?))
        })?;
        let words = in_words(&shown);
        match &shown {
            Shown::Other(_) if self.skips_others => self.tally.add(
                &self.reproducer.signature,
                &Shown::Undecided(format!("it {words}")),
                &run,
            ),
            shown => self.tally.add(&self.reproducer.signature, shown, &run),
        }
        let count = match self.goal {
            Goal::Rate(_) => format!("{} of {HITS} failures", self.tally.failed),
            Goal::Passes(needed, _) => format!("{} of {needed} passes", self.tally.passed),
        };
        if !ended.is_earlier {
            self.context.say(&format!("{} {words} with seed {seed} ({count})", self.name));
        }
        if shown == Shown::Passed {
            // The run folder has the plan too, and nobody repeats a pass.
            let _ = ended.plan_file.take().map(std::fs::remove_file);
        }
        if shown == Shown::Same || self.tally.failed == 0 {
            self.evidence = ended;
            self.found = run.name_of(&self.reproducer.signature).cloned();
        }
        Ok(())
    }

    fn is_wanted(&self, _: &u64) -> bool {
        self.open() > 0
    }

    fn deadline(&self) -> Option<Instant> {
        self.context.deadline
    }
}
