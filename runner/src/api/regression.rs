//! Runs a reproducer from a test, one seed after another.

use std::path::Path;

use whitewater_checker::Verdict;
use whitewater_checker::internal::text_of;
use whitewater_engine::error::failed;
use whitewater_engine::reproducer::Reproducer;
use whitewater_engine::reproducer::rule::{Answer, Tally};
use whitewater_schedule::plan::for_target::random_seed;

use super::error::Error;
use super::harness::Harness;
use super::launch::Settings;
use super::outcome::Outcome;

pub(super) fn run(file: &Path, test: &mut dyn FnMut() -> Settings) -> Result<Outcome, Error> {
    let name = file.display().to_string();
    let text = text_of(file).map_err(|it| Error::Config(failed(&format!("read {name}"), &it)))?;
    let reproducer = Reproducer::parse(&name, &text).map_err(Error::from_setup)?;
    let Reproducer { signature, measured, .. } = &reproducer;
    let (mut tally, random) = (Tally::default(), random_seed());
    loop {
        let (settings, mut harness) =
            (configured(test(), &reproducer, &name)?, Harness::current()?);
        // A fixed seed is the first one. It would otherwise give the same run every time.
        harness.seed =
            Some(harness.seed.or(settings.seed).unwrap_or(random).wrapping_add(tally.runs));
        // The rate holds only for the kind of run in which it was measured.
        harness.is_deterministic = false;
        let outcome = settings.run(&harness)?;
        tally.add(signature, &outcome.observation.shows(signature), &outcome.observation);
        let (verdict, sentence) = match tally.answer(measured.passes_needed(), measured) {
            _ if outcome.verdict() == Verdict::Error => return Ok(outcome),
            None => continue,
            Some(Answer::Fixed) => (Verdict::Pass, format!("passed with {} seeds", tally.passed)),
            Some(Answer::SameFailure) => (Verdict::Violation, format!("fails with {signature}")),
            Some(Answer::OtherFailure(it)) => {
                (Verdict::Violation, format!("fails in another way, with {it}"))
            }
            Some(Answer::CannotTell(why)) => (Verdict::Undecided, format!("is undecided: {why}")),
        };
        return Ok(outcome.concluding(verdict, &format!("{name} {sentence}")));
    }
}

fn configured(
    mut settings: Settings,
    reproducer: &Reproducer,
    name: &str,
) -> Result<Settings, Error> {
    if settings.scenario.is_some() || settings.plan.program.is_some() {
        return Err(Error::Config(format!(
            "{name} has its own faults; remove the call to `scenario` or `program`"
        )));
    }
    for flag in &reproducer.flags {
        let refusal = || {
            format!(
                "{name} needs {flag}, which a test cannot set; use `whitewater run --reproducer`"
            )
        };
        let argument =
            flag.strip_prefix("--server-arg=").ok_or_else(|| Error::Config(refusal()))?;
        settings.server.added_arguments.push(argument.into());
    }
    let is_deterministic = reproducer.deterministic;
    Ok(Settings {
        reproducer: Some(reproducer.clone()),
        fail_fast: true,
        is_deterministic,
        ..settings
    })
}
