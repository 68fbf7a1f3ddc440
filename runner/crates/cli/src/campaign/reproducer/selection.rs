//! Makes a reproducer: selects the variant that fails most often, and measures its rate.

use std::time::Instant;

use whitewater_engine::reproducer::rule::{Shown, Tally};
use whitewater_engine::reproducer::{Measured, Reproducer, is_stored_flag};
use whitewater_schedule::timing::Timing;

use super::build::Build;
use super::seeds::{Context, Seeds, in_words, observe};
pub(crate) use super::variants::Plans;
use super::variants::{Variant, variants};
use crate::campaign::child_run::RunResult;
use crate::campaign::executor::{End, Executor, Job, Strategy};
use crate::console::flags;

/// The first variant with this many failures is taken.
const WINNING_HITS: u64 = 3;
/// The most runs of all variants together.
const RUNS_MAX: u64 = 200;

/// Why there is no reproducer.
pub(crate) struct Missing {
    pub(crate) end: End,
    pub(crate) why: String,
}

pub(crate) fn make(
    executor: &mut Executor,
    build: &Build,
    signature: &str,
    plans: Plans<'_>,
    context: &Context,
) -> anyhow::Result<Result<Reproducer, Missing>> {
    let mut selection = Selection::new(build, signature, plans, context)?;
    let end = executor.execute(&mut selection)?;
    let missing = |end: End, runs: u64| {
        let why = match &end {
            End::Done => format!("none of {runs} runs with new seeds failed in the same way"),
            End::Budget => format!("the time ran out after {runs} runs with new seeds"),
            End::Errors(why) => why.clone(),
            End::Signal(_) => "it was interrupted".into(),
        };
        Ok(Err(Missing { end, why }))
    };
    let runs = selection.candidates.iter().map(|it| it.tally.runs).sum();
    let failing =
        selection.candidates.into_iter().filter(|it| it.tally.failed > 0 && end.signal().is_none());
    let best = failing.max_by_key(|it| (it.tally.failed, std::cmp::Reverse(it.tally.runs)));
    let Some(Candidate { mut reproducer, tally, .. }) = best else { return missing(end, runs) };
    // The winner's own runs would overstate its rate, so it is measured with other seeds.
    reproducer.measured = Measured::new(&tally, signature);
    let context =
        Context { first_seed: context.first_seed.wrapping_add(RUNS_MAX), ..context.clone() };
    let mut seeds = Seeds::new("the reproducer", build, &reproducer, context);
    let measured = seeds.measure(executor)?;
    if measured.failed == 0 || seeds.end.signal().is_some() {
        return missing(seeds.end, measured.runs);
    }
    reproducer.measured = measured;
    reproducer.measured_with = build.conditions(&reproducer);
    Ok(Ok(reproducer))
}

struct Candidate {
    name: String,
    worth: f64,
    reproducer: Reproducer,
    tally: Tally,
}

impl Candidate {
    /// Its expected rate by Laplace's rule, so a variant stays in front while it fails. A run that neither fails nor
    /// passes counts twice, because such runs could not confirm a fix.
    fn promise(&self, pending: usize) -> f64 {
        let Tally { runs, failed, passed, .. } = self.tally;
        self.worth * (failed + 1) as f64
            / ((2 * runs - failed - passed + 2) as f64 + pending as f64 / 3.0)
    }
}

struct Selection<'a> {
    build: &'a Build,
    context: &'a Context,
    candidates: Vec<Candidate>,
    started: u64,
    /// The time from which any variant that has failed will do, because the measurement needs the rest.
    settles_at: Option<Instant>,
}

impl<'a> Selection<'a> {
    fn new(
        build: &'a Build,
        signature: &str,
        plans: Plans<'_>,
        context: &'a Context,
    ) -> anyhow::Result<Self> {
        let (mut candidates, mut refusal) = (Vec::new(), None);
        for Variant { name, program, settings, worth } in
            variants(plans, signature, Timing::for_target(&*build.target).election_ms)
        {
            let mut reproducer = Reproducer::new(signature, program, settings);
            reproducer.deterministic = build.flags.get("deterministic") == Some("true");
            reproducer.flags = build.flags.clone().without_secrets().to_args(&flags::RUN, |_| true);
            reproducer.flags.retain(|it| is_stored_flag(it));
            reproducer.promises = reproducer.promises_of(&*build.target);
            // A program has stricter rules than a plan.
            match build.request(&reproducer, 0, &context.runs_dir, None) {
                Ok(_) => {
                    candidates.push(Candidate { name, worth, reproducer, tally: Tally::default() })
                }
                Err(error) => {
                    context.say(&format!("{name}: not possible: {error}"));
                    refusal = Some(error);
                }
            }
        }
        refusal.filter(|_| candidates.is_empty()).map_or(Ok(()), Err)?;
        let now = Instant::now();
        let settles_at = context.deadline.map(|it| now + it.saturating_duration_since(now) / 3);
        Ok(Self { build, context, candidates, started: 0, settles_at })
    }

    fn has_hits(&self, hits: u64) -> bool {
        self.candidates.iter().any(|it| it.tally.failed >= hits)
    }
}

impl Strategy for Selection<'_> {
    /// The candidate's position.
    type Key = usize;

    fn next(&mut self, pending: &[&usize]) -> anyhow::Result<Option<(usize, Job)>> {
        let promise = |at: &usize| {
            self.candidates[*at].promise(pending.iter().filter(|it| **it == at).count())
        };
        let best =
            (0..self.candidates.len()).max_by(|one, other| promise(one).total_cmp(&promise(other)));
        let Some(at) = best.filter(|it| self.started < RUNS_MAX && self.is_wanted(it)) else {
            return Ok(None);
        };
        let Context { runs_dir, part, first_seed, .. } = self.context;
        let seed = first_seed.wrapping_add(self.started);
        self.started += 1;
        Ok(Some((
            at,
            self.build
                .request(&self.candidates[at].reproducer, seed, runs_dir, part.clone())?
                .into(),
        )))
    }

    fn record(&mut self, at: usize, ended: RunResult) -> anyhow::Result<()> {
        let Candidate { name, reproducer, tally, .. } = &mut self.candidates[at];
        let (shown, run) = observe(&ended, &reproducer.signature)?;
        tally.add(&reproducer.signature, &shown, &run);
        self.context.say(&format!("{name}: a new seed {}", in_words(&shown)));
        // Another violation may never recur.
        if !matches!(shown, Shown::Other(it) if tally.others[&it] == 1) {
            ended.discard();
        }
        Ok(())
    }

    fn is_wanted(&self, _: &usize) -> bool {
        !self.has_hits(WINNING_HITS)
    }

    fn deadline(&self) -> Option<Instant> {
        if self.has_hits(1) { self.settles_at } else { self.context.deadline }
    }

    fn is_ordered(&self) -> bool {
        false
    }
}
