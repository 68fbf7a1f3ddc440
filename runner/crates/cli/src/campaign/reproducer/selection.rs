//! Makes a reproducer: selects the variant with the most failures for its time, and measures its rate.
//!
//! The runs that select a variant overstate its rate, so it is measured with other seeds. For the same reason, no
//! measurement has a say in which variant is kept.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use whitewater_checker::store::run_folder::write_whole;
use whitewater_engine::reproducer::rule::{HITS, Observation, Shown};
use whitewater_engine::reproducer::{Measured, Reproducer, is_stored_flag};
use whitewater_schedule::timing::Timing;

use super::build::Build;
use super::file;
use super::ranking::{Ranking, Trial};
use super::seeds::{Context, Seeds, in_words, observe};
pub(crate) use super::variants::Plans;
use super::variants::{Variant, variants};
use crate::campaign::child_run::{RunRequest, RunResult};
use crate::campaign::executor::{End, Executor, Job, Strategy};
use crate::console::flags;

/// The most new runs of all variants together.
const RUNS_MAX: u32 = 200;
/// The distance between the seeds that select a variant and those that measure it.
const SEEDS_APART: u64 = 1_000_000;

/// Keeps the best reproducer so far in a file.
pub(crate) struct Selection {
    build: Build,
    context: Context,
    path: PathBuf,
    signature: String,
    target: String,
    candidates: Vec<(String, Reproducer)>,
    ranking: Ranking,
    new_runs: u32,
    /// The candidate that this command has measured.
    measured: Option<usize>,
    /// When to give up, and when any variant that has failed will do, because its measurement needs the rest.
    deadlines: [Option<Instant>; 2],
    /// The rate in the file.
    pub(crate) stored: Option<Measured>,
}

impl Selection {
    /// `target` is what the file at `path` calls the target.
    pub(crate) fn new(
        build: Build,
        signature: &str,
        target: String,
        path: PathBuf,
        context: Context,
    ) -> Self {
        let earlier =
            file::read(&path).ok().filter(|it| it.deterministic == build.is_deterministic());
        let (candidates, ranking, new_runs, measured, deadlines) = Default::default();
        let (signature, stored) = (signature.into(), earlier.map(|it| it.measured));
        Self {
            build,
            context,
            path,
            signature,
            target,
            candidates,
            ranking,
            new_runs,
            measured,
            deadlines,
            stored,
        }
    }

    pub(crate) fn is_measured(&self) -> bool {
        self.stored.as_ref().is_some_and(|it| it.failed >= HITS)
    }

    /// Whether an earlier command has chosen a variant, but not finished measuring it.
    pub(crate) fn is_unfinished(&self) -> bool {
        self.candidates.is_empty() && self.stored.is_some() && !self.is_measured()
    }

    /// Why there is no reproducer after a series with this end.
    pub(crate) fn why_missing(&self, end: &End) -> String {
        let runs = self.ranking.runs(None);
        let why = match end {
            End::Done => format!("none of {runs} runs with new seeds failed in the same way"),
            End::Budget => format!("the time ran out after {runs} runs with new seeds"),
            End::Errors(why) => why.clone(),
            End::Signal(_) => "it was interrupted".into(),
        };
        format!("no reproducer: {why}")
    }

    /// Adds the variants of these plans, and measures the best of all unless that has been done. If no variant has
    /// failed after one in `parts` of the remaining time, it gives up.
    pub(crate) fn improve(
        &mut self,
        executor: &mut Executor,
        plans: Plans<'_>,
        parts: u32,
    ) -> anyhow::Result<End> {
        let settling_parts = if self.is_unfinished() { u32::MAX } else { 3 };
        self.add(plans)?;
        let (now, deadline) = (Instant::now(), self.context.deadline);
        self.deadlines = [parts, settling_parts]
            .map(|parts| deadline.map(|it| now + it.saturating_duration_since(now) / parts));
        self.ranking.begin(executor.widths()[usize::from(self.build.is_deterministic())] as usize);
        let end = executor.execute(self)?;
        let best = self.ranking.best().filter(|it| self.measured != Some(*it));
        let Some(best) = best.filter(|_| end.signal().is_none()) else { return Ok(end) };
        // If a slow measurement were dropped and a fast one kept, the rate would be too high on average.
        let left =
            deadline.map_or(Duration::MAX, |it| it.saturating_duration_since(Instant::now()));
        if self.is_measured() && left < self.ranking.time_per_failure(best) * 4 * HITS as u32 {
            return Ok(end);
        }
        self.measured = Some(best);
        let mut reproducer = self.candidates[best].1.clone();
        reproducer.measured = self.ranking.rate(best);
        let first_seed = self.context.first_seed.wrapping_add(SEEDS_APART);
        let context = Context { first_seed, ..self.context.clone() };
        let mut seeds = Seeds::new("the reproducer", &self.build, &reproducer, context);
        let (measured, end) = (seeds.measure(executor)?, seeds.end);
        self.store(
            best,
            if measured.failed > 0 { measured } else { self.unmeasured(measured.runs) },
        )?;
        Ok(end)
    }

    fn add(&mut self, plans: Plans<'_>) -> anyhow::Result<()> {
        let (build, mut refusal) = (&self.build, None);
        let election_ms = Timing::for_target(&*build.target).election_ms;
        for Variant { name, program, settings, worth } in
            variants(plans, &self.signature, election_ms)
        {
            let mut reproducer = Reproducer::new(&self.signature, program, settings);
            (reproducer.target, reproducer.deterministic) =
                (self.target.clone(), build.is_deterministic());
            reproducer.flags = build.flags.clone().without_secrets().to_args(&flags::RUN, |_| true);
            reproducer.flags.retain(|it| is_stored_flag(it));
            reproducer.promises = reproducer.promises_of(&*build.target);
            reproducer.measured_with = build.conditions(&reproducer);
            // A program has stricter rules than a plan.
            match build.request(&reproducer, 0, &self.context.runs_dir, None) {
                _ if self.candidates.iter().any(|it| it.1 == reproducer) => {}
                Ok(request) => {
                    self.ranking.add(request.time, worth);
                    self.candidates.push((name, reproducer));
                }
                Err(error) => {
                    self.context.say(&format!("{name}: not possible: {error}"));
                    refusal = Some(error);
                }
            }
        }
        refusal.filter(|_| self.candidates.is_empty()).map_or(Ok(()), Err)
    }

    /// The rate of a variant that has failed only while it was being selected. One failure in the runs of all variants
    /// requires a thousand passes for each of them, and `compare` never takes it in place of A.
    fn unmeasured(&self, further_runs: u64) -> Measured {
        Measured { failed: 1, runs: self.ranking.runs(None) + further_runs, ..Measured::default() }
    }

    /// Writes the file, unless only the one that is there has a full measurement.
    fn store(&mut self, at: usize, measured: Measured) -> anyhow::Result<()> {
        if measured.failed >= HITS || !self.is_measured() {
            let mut reproducer = self.candidates[at].1.clone();
            reproducer.measured = measured;
            write_whole(&self.path, reproducer.to_toml().as_bytes())
                .with_context(|| format!("write {}", self.path.display()))?;
            self.stored = Some(reproducer.measured);
        }
        Ok(())
    }
}

impl Strategy for Selection {
    /// The candidate's position.
    type Key = usize;

    fn next(&mut self, pending: &[&usize]) -> anyhow::Result<Option<(usize, Job)>> {
        let Some(at) = self.ranking.next(pending).filter(|it| self.is_wanted(it)) else {
            return Ok(None);
        };
        let Context { runs_dir, part, first_seed, .. } = &self.context;
        let number =
            self.ranking.runs(Some(at)) + pending.iter().filter(|it| ***it == at).count() as u64;
        let request = self.build.request(
            &self.candidates[at].1,
            first_seed.wrapping_add(number),
            runs_dir,
            part.clone(),
        )?;
        Ok(Some((at, RunRequest { is_disposable: true, ..request }.into())))
    }

    fn record(&mut self, at: usize, ended: RunResult) -> anyhow::Result<()> {
        let (shown, _) =
            observe(&ended, &self.signature, |_, record| Ok(Observation::from_record(record)))?;
        if !ended.is_earlier {
            self.new_runs += 1;
            self.context.say(&format!(
                "{}: a new seed {}",
                self.candidates[at].0,
                in_words(&shown)
            ));
        }
        let is_new_violation = matches!(shown, Shown::Other(_)) && !self.ranking.has_seen(&shown);
        self.ranking.record(Trial { variant: at, shown, took: ended.took });
        // Another violation may never recur.
        if !is_new_violation {
            ended.discard();
        }
        // Even a command that is killed leaves a reproducer.
        let best =
            self.ranking.best().filter(|_| self.stored.as_ref().is_none_or(|it| it.failed == 1));
        best.map_or(Ok(()), |it| self.store(it, self.unmeasured(0)))
    }

    fn is_wanted(&self, _: &usize) -> bool {
        self.new_runs < RUNS_MAX && !self.ranking.is_settled()
    }

    fn deadline(&self) -> Option<Instant> {
        self.deadlines[usize::from(self.ranking.best().is_some())]
    }
}
