//! Replays a deterministic run, and looks for a deterministic run that repeats a failure from real time.

use std::fs;
use std::path::Path;
use std::process::Stdio;

use anyhow::Context;
use serde_json::json;
use whitewater_checker::internal::ExactRun;
use whitewater_checker::store::rate::Rate;
use whitewater_checker::store::run_folder::{Part, REPLAY_RUNS, REPLAYS, REPORT};

use super::{OriginalRun, ReplayArguments, Reproduction, report_run, summary};
use crate::campaign::child_run::{self, FollowUp, RunRequest, RunResult};
use crate::console::archive::OpenedRun;
use crate::console::exit::{Exit, SetupError, usage};
use crate::console::flags;
use crate::console::invocation::{command, quoted};
use crate::console::progress::Verbosity;
use crate::console::run_options::{absolute_path, recipe_arguments};
use crate::console::stored_runs::record_or_reconstruction;
use crate::engine::plan::Plan;
use crate::engine::run::deterministic::{CORE, Execution, REPLAY, STOP_AT};
use crate::engine::run::{Recipe, relative_to_cwd};
use crate::engine::store::removal::remove_tree;
use crate::engine::timing::LONGEST;

/// Executes a deterministic run again, and reports whether it was identical.
pub(super) async fn replay(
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
    let (times, mut rate, mut are_identical) =
        (arguments.times.unwrap_or(1), Rate::default(), true);
    for number in 1..=times {
        let ended = execute(arguments, run, execution).await?;
        let replayed = ended.folder.as_deref().map(Execution::read).transpose()?.flatten();
        let Some(comparison) =
            replayed.and_then(|it| it.comparison).filter(|_| ended.interrupted.is_none())
        else {
            return without_verdict(arguments, ended).map(|exit| FollowUp::new(exit, None));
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
        rate =
            Rate { hits: rate.hits + u64::from(shown == Reproduction::Same), runs: rate.runs + 1 };
        are_identical &= comparison.is_identical;
    }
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

async fn execute(
    arguments: &ReplayArguments,
    run: &OpenedRun,
    execution: &Execution,
) -> anyhow::Result<RunResult> {
    let variables = execution.variables_for_replay()?.0;
    let files = tempfile::tempdir().context("create a temporary folder")?;
    let mut words = recipe_arguments(&execution.recipe, files.path())?;
    for (flag, path) in [("--target=", &arguments.target), ("--server=", &arguments.server)] {
        words.retain(|word| path.is_none() || !word.starts_with(flag));
        words.extend(path.iter().map(|path| format!("{flag}{}", path.display())));
    }
    let request = RunRequest {
        arguments: words.into_iter().map(Into::into).collect(),
        // The run has its own watchdog, and a debugging session has no limit.
        time: LONGEST,
        part: Some(Part::Replay { run: run.folder.id.clone() }),
        runs_dir: if run.archive().is_some() {
            arguments.store.runs_dir.clone()
        } else {
            run.folder.join(REPLAY_RUNS)
        },
    };
    child_run::execute_with(&request, |command| {
        for name in
            flags::RUN.iter().filter_map(|flag| flag.variable.as_ref()).chain(variables.keys())
        {
            command.env_remove(name);
        }
        command.envs(variables.iter().filter_map(|(name, value)| Some((name, value.as_ref()?))));
        command
            .env(REPLAY, &run.folder.path)
            .env(STOP_AT, arguments.stop_at.as_deref().unwrap_or_default());
        command.env(CORE, if arguments.core { "1" } else { "" });
        if arguments.stops() {
            command.stderr(Stdio::inherit());
        }
    })
    .await
}

/// The exit status after a replay that was stopped or interrupted, or that failed.
fn without_verdict(arguments: &ReplayArguments, ended: RunResult) -> anyhow::Result<Exit> {
    // A replay that was to stop has printed its own messages.
    let own = [Exit::Pass, Exit::Usage, Exit::Undecided, Exit::Environment].into_iter();
    let own = own.filter(|_| arguments.stops()).find(|exit| Some(exit.code()) == ended.code);
    let failed =
        || format!("the replay could not be executed: {}", ended.failed.unwrap_or_default());
    Ok(own.or(ended.interrupted).ok_or_else(|| SetupError::Environment(failed()))?)
}

/// Executes the plan of a real-time failure in deterministic mode, with one seed after another, until it fails in the
/// same way. That run is recorded in the original's folder.
pub(super) async fn search(
    original: &OriginalRun,
    tries: u32,
    verbosity: Verbosity,
) -> anyhow::Result<FollowUp> {
    let scratch = tempfile::NamedTempFile::new()?;
    let part = Part::Replay { run: original.folder.id.clone() };
    let mut request = original.run_request(
        scratch.path().into(),
        original.folder.join(REPLAY_RUNS),
        part,
        Some(&original.signature),
    );
    request.arguments.push("--deterministic".into());
    let (mut result, mut rate) = (FollowUp::new(Exit::Undecided, None), Rate::default());
    while rate.hits == 0 && rate.runs < tries.into() {
        let plan = Plan {
            seed: original.plan.seed.wrapping_add(rate.runs),
            objectives: Vec::new(),
            ..original.plan.clone()
        };
        fs::write(&scratch, serde_json::to_vec(&plan)?)?;
        let ended = child_run::execute(&request).await?;
        if let Some(exit) = ended.interrupted {
            return Ok(FollowUp::new(exit, None));
        }
        rate.runs += 1;
        let shown = Reproduction::from_run(&ended, &original.signature);
        report_run((rate.runs as u32, tries), &shown, &ended, verbosity);
        match (shown, ended.folder) {
            (Reproduction::Failed(why), _) => return Err(SetupError::Environment(why).into()),
            (Reproduction::Same, Some(found)) => {
                (rate.hits, result.exit) = (1, Exit::Violation);
                record_exact_run(original, &found, verbosity)?;
            }
            (Reproduction::Other(signature), Some(found)) => {
                result.others.entry(signature).or_insert(found);
            }
            (_, folder) => drop(folder.as_deref().map(remove_tree)),
        }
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
