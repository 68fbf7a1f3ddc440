//! Replays a deterministic run, and looks for a deterministic run that repeats a failure from real time.

use std::path::Path;

use anyhow::Context;
use serde_json::json;
use whitewater_checker::internal::ExactRun;
use whitewater_checker::store::rate::Rate;
use whitewater_checker::store::run_folder::{Part, REPLAY_RUNS, REPLAYS, REPORT, RunRecord};
use whitewater_engine::run::deterministic::{CORE, Execution, REPLAY, STOP_AT};
use whitewater_engine::run::{Recipe, relative_to_cwd};
use whitewater_schedule::plan::Plan;
use whitewater_schedule::timing::LONGEST;

use super::{OriginalRun, ReplayArguments, Reproduction, report_run, summary};
use crate::campaign::child_run::{DETERMINISTIC, FollowUp, RunRequest, RunResult};
use crate::campaign::executor::{Each, Executor, Job, Strategy};
use crate::console::archive::OpenedRun;
use crate::console::exit::{Exit, SetupError, usage};
use crate::console::flags;
use crate::console::invocation::{command, quoted};
use crate::console::progress::Verbosity;
use crate::console::run_options::{absolute_path, recipe_arguments};
use crate::console::stored_runs::record_or_reconstruction;

/// Executes a deterministic run again, and reports whether it was identical.
pub(super) fn replay(
    executor: &mut Executor,
    arguments: &ReplayArguments,
    run: &OpenedRun,
    execution: &Execution,
    verbosity: Verbosity,
) -> anyhow::Result<FollowUp> {
    let (folder, _shield) = (&run.folder, run.folder.lock_in_use());
    let record = record_or_reconstruction(folder)?;
    if let Recipe::Test { name, .. } = &execution.recipe {
        let path = quoted(&absolute_path(&folder.path).to_string_lossy());
        return Err(usage(format!(
            "{} was made by the test {name}; to replay it, run: {REPLAY}={path} {}",
            folder.id, record.settings.command
        )));
    } else if arguments.witness || arguments.keep_going {
        return Err(usage(
            "--witness and --keep-going would change a deterministic run; use `shrink` or `run`",
        ));
    }
    let files = tempfile::tempdir().context("create a temporary folder")?;
    let mut replays = Replays {
        request: request(arguments, run, execution, files.path())?,
        numbers: 1..=arguments.times.unwrap_or(1),
        record: &record,
        verbosity,
        shown: Vec::new(),
        unfinished: None,
    };
    let interrupted = executor.execute(&mut replays)?.signal();
    if replays.unfinished.is_some() || interrupted.is_some() {
        let exit = without_verdict(arguments, replays.unfinished.unwrap_or_default(), interrupted)?;
        return Ok(FollowUp::new(exit, None));
    }
    let hits = replays.shown.iter().filter(|it| it.2).count() as u64;
    let rate = Rate { hits, runs: replays.shown.len() as u64 };
    let are_identical = replays.shown.iter().all(|it| it.0);
    verbosity.event(&summary(folder, record.signature.as_deref(), rate, 0));
    if are_identical && rate.hits > 0 {
        folder.write_json(REPLAYS, &rate)?;
    }
    let exit = match rate.hits {
        1.. => Exit::Violation,
        0 if are_identical && record.signature.is_none() => Exit::Pass,
        0 => Exit::Undecided,
    };
    Ok(FollowUp::new(
        exit,
        (!are_identical).then(|| "the replay diverged from the original run".into()),
    ))
}

struct Replays<'a> {
    request: RunRequest,
    numbers: std::ops::RangeInclusive<u32>,
    record: &'a RunRecord,
    verbosity: Verbosity,
    /// For each distinct run: whether it is identical to the original, when it diverged, and whether it has the violation.
    shown: Vec<(bool, Option<u64>, bool)>,
    /// A replay that was stopped or interrupted, or that failed.
    unfinished: Option<RunResult>,
}

impl Strategy for Replays<'_> {
    type Key = u32;

    fn next(&mut self, _: &[&u32]) -> anyhow::Result<Option<(u32, Job)>> {
        let number = self.numbers.next().filter(|_| self.unfinished.is_none());
        Ok(number.map(|it| (it, self.request.clone().into())))
    }

    fn record(&mut self, number: u32, ended: RunResult) -> anyhow::Result<()> {
        let Self { record, verbosity, .. } = *self;
        let replayed = ended.folder.as_deref().map(Execution::read).transpose()?.flatten();
        let Some(comparison) = replayed.and_then(|it| it.comparison) else {
            return self.record_interrupted(number, ended);
        };
        let shown = Reproduction::from_run(&ended, record.signature.as_deref().unwrap_or_default());
        let result = match (&record.signature, &shown) {
            (Some(signature), Reproduction::Same) => format!("reproduced {signature}"),
            (None, Reproduction::Nothing(verdict)) => format!("verdict: {verdict}"),
            _ => shown.to_string(),
        };
        let report = relative_to_cwd(&ended.folder.clone().unwrap_or_default().join(REPORT));
        verbosity.info(&format!(
            "{result}\n  replay  {}\n  report  {}",
            comparison.text,
            report.display()
        ));
        verbosity.event(&json!({
            "event": "run", "number": number, "shown": shown.word(), "other": shown.other(), "run": ended.folder,
            "duration_ms": ended.record.map(|it| it.duration_ms), "is_identical": comparison.is_identical,
            "diverged_at_ms": comparison.diverged_at_ms, "diverged_in": comparison.diverged_in,
        }));
        let run = (comparison.is_identical, comparison.diverged_at_ms, shown == Reproduction::Same);
        self.shown.extend(Some(run).filter(|it| !self.shown.contains(it)));
        Ok(())
    }

    fn record_interrupted(&mut self, _: u32, ended: RunResult) -> anyhow::Result<()> {
        self.unfinished = Some(ended);
        Ok(())
    }
}

/// The recipe's files are written to `files`.
fn request(
    arguments: &ReplayArguments,
    run: &OpenedRun,
    execution: &Execution,
    files: &Path,
) -> anyhow::Result<RunRequest> {
    let flags = flags::RUN.iter().filter_map(|flag| Some((flag.variable.clone()?, None)));
    let stored = execution.variables_for_replay()?.0.into_iter();
    let own = [
        (REPLAY, run.folder.path.clone().into()),
        (STOP_AT, arguments.stop_at.clone().unwrap_or_default().into()),
        (CORE, if arguments.core { "1" } else { "" }.into()),
    ];
    let variables = flags.chain(stored.map(|(name, value)| (name, value.map(Into::into))));
    let mut words = recipe_arguments(&execution.recipe, files)?;
    for (flag, path) in [("--target=", &arguments.target), ("--server=", &arguments.server)] {
        words.retain(|word| path.is_none() || !word.starts_with(flag));
        words.extend(path.iter().map(|path| format!("{flag}{}", path.display())));
    }
    Ok(RunRequest {
        arguments: words.into_iter().map(Into::into).collect(),
        // The run has its own watchdog, and a debugging session has no limit.
        time: LONGEST,
        part: Some(Part::Replay { run: run.folder.id.clone() }),
        runs_dir: if run.archive().is_some() {
            arguments.store.runs_dir.clone()
        } else {
            run.folder.join(REPLAY_RUNS)
        },
        variables: variables.chain(own.map(|(name, it)| (name.into(), Some(it)))).collect(),
        inherits_stderr: arguments.stops(),
        // It may build the server.
        is_exclusive: true,
        ..RunRequest::default()
    })
}

/// The exit status after a replay that was stopped or interrupted, or that failed.
fn without_verdict(
    arguments: &ReplayArguments,
    ended: RunResult,
    interrupted: Option<Exit>,
) -> anyhow::Result<Exit> {
    // A replay that was to stop has printed its own messages.
    let own = [Exit::Pass, Exit::Usage, Exit::Undecided, Exit::Environment].into_iter();
    let own = own.filter(|_| arguments.stops()).find(|exit| Some(exit.code()) == ended.code);
    let failed =
        || format!("the replay could not be executed: {}", ended.failed.unwrap_or_default());
    Ok(own.or(interrupted).ok_or_else(|| SetupError::Environment(failed()))?)
}

/// Executes the plan of a real-time failure in deterministic mode, with one seed after another, until it fails in the
/// same way. That run is recorded in the original's folder.
pub(super) fn search(
    executor: &mut Executor,
    original: &OriginalRun,
    tries: u32,
    verbosity: Verbosity,
) -> anyhow::Result<FollowUp> {
    let requests = (0..tries.into()).map(|number| {
        let seed = original.plan.seed.wrapping_add(number);
        let plan = Plan { seed, objectives: Vec::new(), ..original.plan.clone() };
        let (folder, stops_at) = (&original.folder, Some(&*original.signature));
        let part = Part::Replay { run: folder.id.clone() };
        let mut request = original.run_request(plan, folder.join(REPLAY_RUNS), part, stops_at);
        request.arguments.push(DETERMINISTIC.into());
        request
    });
    let (mut result, mut rate) = (FollowUp::new(Exit::Undecided, None), Rate::default());
    let end = executor.execute(&mut Each::new(requests, |_, ended| {
        rate.runs += 1;
        let shown = Reproduction::from_run(&ended, &original.signature);
        report_run((rate.runs as u32, tries), &shown, &ended, verbosity);
        match (shown, ended.folder.clone()) {
            (Reproduction::Failed(why), _) => return Err(SetupError::Environment(why).into()),
            (Reproduction::Same, Some(found)) => {
                (rate.hits, result.exit) = (1, Exit::Violation);
                record_exact_run(original, &found, verbosity)?;
            }
            (Reproduction::Other(signature), Some(found)) => {
                result.others.entry(signature).or_insert(found);
            }
            _ => ended.discard(),
        }
        Ok(rate.hits == 0)
    }))?;
    if let Some(exit) = end.signal() {
        return Ok(FollowUp::new(exit, None));
    }
    result.missing = (rate.hits == 0).then(|| {
        format!("no exact replay: none of {} deterministic runs failed in the same way", rate.runs)
    });
    result.missing.iter().for_each(|text| verbosity.info(text));
    verbosity.event(&summary(&original.folder, Some(&original.signature), rate, 0));
    Ok(result)
}

fn record_exact_run(
    original: &OriginalRun,
    found: &Path,
    verbosity: Verbosity,
) -> anyhow::Result<()> {
    let run = Path::new(REPLAY_RUNS).join(found.file_name().unwrap_or_default());
    original.folder.write_json(ExactRun::FILE, &ExactRun { run })?;
    whitewater_reports::write_all(&original.folder.path).context("write the report")?;
    verbosity.info(&format!(
        "replay it exactly with: {}",
        command(["replay", &relative_to_cwd(found).to_string_lossy()])
    ));
    Ok(())
}
