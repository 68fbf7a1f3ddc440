//! `whitewater run --reproducer`: runs a committed reproducer as a regression test.

use std::path::Path;
use std::time::Instant;

use serde_json::json;
use whitewater_checker::Verdict;
use whitewater_checker::store::run_folder::REPORT;
use whitewater_engine::reproducer::rule::Answer;
use whitewater_engine::reproducer::{Measured, Reproducer};
use whitewater_engine::run::relative_to_cwd;
use whitewater_schedule::plan::for_target::random_seed;

use super::build::{Build, flags_of, is_passed_on};
use super::file;
use super::seeds::{Context, Seeds};
use crate::campaign::executor::{End, Executor, Jobs};
use crate::console::exit::{Exit, usage};
use crate::console::flags::RunArguments;
use crate::console::progress::Verbosity;

pub(crate) fn run(path: &Path, arguments: &RunArguments) -> anyhow::Result<Exit> {
    let reproducer = file::read(path)?;
    let Reproducer { signature, measured: measured @ Measured { failed, runs, .. }, .. } =
        &reproducer;
    if arguments.deterministic && !reproducer.deterministic {
        return Err(usage(format!(
            "the rate of {} was measured in real time; remove --deterministic",
            path.display()
        )));
    }
    let build = Build::built(flags_of(&reproducer)?.overridden(&arguments.given, is_passed_on))?;
    let context = Context {
        runs_dir: arguments.store.runs_dir.clone(),
        part: None,
        first_seed: arguments.seed.unwrap_or_else(random_seed),
        begun: Instant::now(),
        deadline: None,
        quiet: arguments.quiet,
    };
    let mut seeds = Seeds::new("the server", &build, &reproducer, context);
    let answer = seeds
        .test(&mut Executor::new(Jobs { jobs: arguments.jobs }, arguments.quiet)?, measured)?;
    let (verdict, sentence) = match answer {
        Answer::Fixed => (
            Verdict::Pass,
            format!(
                "passed with {} seeds; with the bug, {failed} of {runs} failed{}",
                seeds.tally.passed,
                build.changed_test(&reproducer).map(|it| format!(". But {it}")).unwrap_or_default()
            ),
        ),
        Answer::SameFailure => (Verdict::Violation, format!("fails with {signature}")),
        Answer::OtherFailure(it) => {
            (Verdict::Violation, format!("fails in another way, with {it}"))
        }
        Answer::CannotTell(why) if matches!(seeds.end, End::Errors(_)) => (Verdict::Error, why),
        Answer::CannotTell(why) => (Verdict::Undecided, why),
    };
    let (output, run) = (Verbosity::new(arguments.json), &seeds.evidence.folder);
    output.info(&format!("{}  {}: {sentence}", verdict.to_string().to_uppercase(), path.display()));
    run.iter().for_each(|it| {
        output.info(&format!("  report  {}", relative_to_cwd(&it.join(REPORT)).display()))
    });
    output.event(&json!({ "event": "verdict", "verdict": verdict, "run": run, "reproducer": path, "signature": signature, "seeds": seeds.tally }));
    Ok(seeds.end.signal().unwrap_or(Exit::from_verdict(verdict)))
}
