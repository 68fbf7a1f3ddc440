//! `whitewater run`: executes one run, shows its progress and prints its verdict.

mod display;
mod interrupt;
mod search;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use serde_json::json;
use whitewater_checker::internal::Checked;
use whitewater_checker::store::run_folder::REPORT;
use whitewater_checker::{Options, Verdict};
use whitewater_engine::machine::namespaces;
use whitewater_engine::run::deterministic::{self, Job, Stopped};
use whitewater_engine::run::size::UnfitSize;
use whitewater_engine::run::{
    self, Cancellation, FinishedRun, RunConfig, RunEvent, relative_to_cwd,
};
use whitewater_reports::Control;
use whitewater_target::choices::NODES;
use whitewater_workload::phases::{CancelReason, Ending};

use crate::campaign::executor::{Executor, Jobs};
use crate::campaign::reproducer::regression;
use crate::campaign::shrink;
use crate::conformance;
use crate::console::ci::Github;
use crate::console::exit::{Exit, expected};
use crate::console::flags::{self, RunArguments};
use crate::console::progress::{self, Verbosity, print_error};
use crate::console::run_options::{recipe_arguments, run_config};
use crate::console::{invocation, terminal};
use display::Display;
use interrupt::Interrupt;

pub(crate) fn run(arguments: &RunArguments) -> anyhow::Result<Exit> {
    if let Some(file) = &arguments.reproducer {
        return regression::run(file, arguments);
    }
    let finished = match execute(arguments) {
        Ok(finished) => finished,
        Err(error) => {
            return Ok(if error.downcast::<Stopped>()?.is_exact {
                Exit::Pass
            } else {
                Exit::Undecided
            });
        }
    };
    print_verdict(&finished, arguments.verbosity());
    let (expect, record) = (arguments.expect.as_ref(), &finished.record);
    let (exit, control) =
        expected(expect, record.verdict, &record.analysis.broken(), &record.objectives);
    let control = control.filter(|_| finished.ending.signal().is_none());
    control.iter().for_each(|it| print_error(&it.message));
    let stored = control.iter().try_for_each(|it| store_control(&finished.folder.path, it));
    report_to_ci(&finished, control, arguments.json);
    let FinishedRun { folder, record, ending, reports, .. } = finished;
    let has_failed = record.verdict == Verdict::Violation;
    match reports.and(stored) {
        // This error must not replace the exit code of a violation.
        Err(error) if has_failed => print_error(&format!("error: {error:#}")),
        reports => reports?,
    }
    // A signal outranks the verdict, so that a calling script or campaign stops too.
    match ending {
        Ending::Interrupted(CancelReason::Terminated) => return Ok(Exit::Terminated),
        Ending::Interrupted(_) => return Ok(Exit::Interrupted),
        Ending::Complete | Ending::Certain(_) | Ending::Environment(_) => {}
    }
    let Some(budget) = arguments.shrink.filter(|_| has_failed) else { return Ok(exit) };
    // Shrinking does not change the run's exit status.
    let executor = &mut Executor::new(Jobs::default(), arguments.quiet)?;
    let shrunk = shrink::after_run(executor, &folder.path, budget, Verbosity::new(arguments.json))?;
    Ok(shrunk.interrupted().unwrap_or(exit))
}

/// If this is the inner process of a deterministic run, executes that run and exits.
pub(crate) fn continue_under_tracer() {
    let is_inner = std::env::args_os().nth(1).is_some_and(|it| it == Job::COMMAND);
    let Some(job) = is_inner.then(Job::current).flatten() else { return };
    // The run must not depend on the folder in which it was started.
    let folder = std::env::temp_dir();
    let words = std::env::set_current_dir(&folder)
        .map_err(Into::into)
        .and_then(|()| recipe_arguments(&job.recipe, &folder));
    let config = words.and_then(|words| run_config(&flags::arguments(&words)?));
    config
        .and_then(|it| deterministic::run_traced(it, job, Cancellation::default()))
        .unwrap_or_else(deterministic::report_failure);
    std::process::exit(0)
}

fn execute(arguments: &RunArguments) -> anyhow::Result<FinishedRun> {
    namespaces::acquire_privileges(arguments.tier)?;
    let arguments = search::resolved(arguments)?;
    // A control must fail for its own reason, and the canary's violation would hide any other.
    let is_open = arguments.plan.is_none()
        && arguments.expect.is_none()
        && !arguments.plan_options().fixed.contains_key(NODES);
    let mut config = run_config(&RunArguments { tries_sizes: is_open, ..arguments.clone() })?;
    let (own, usual, seed) = (config.target.capabilities(), arguments.nodes, config.plan.seed);
    config.options.is_size_on_trial = is_open
        && config.plan.nodes != usual
        && !own.choices.contains_key(NODES)
        && own.hosts.is_none();
    namespaces::leave_host_network(arguments.tier)?;
    let unfit = match execute_config(config, &arguments) {
        Err(error) => error.downcast::<UnfitSize>()?,
        finished => return finished,
    };
    let warning = format!(
        "{unfit}, so the run was repeated with {usual}; list the sizes that must work under [choices] in the target file, as in \
         `nodes = [{usual}]`"
    );
    print_error(&format!("warning: {warning}"));
    let mut config = run_config(&RunArguments { seed: Some(seed), ..arguments.clone() })?;
    config.options.size_warning = Some(warning.clone());
    let mut finished = execute_config(config, &arguments)?;
    finished.warnings.push(warning);
    Ok(finished)
}

fn execute_config(mut config: RunConfig, arguments: &RunArguments) -> anyhow::Result<FinishedRun> {
    let display = Arc::new(Mutex::new(Display::new(arguments.verbosity())));
    if arguments.journal {
        let display = display.clone();
        config.extra_check = Some(Box::new(move |folder: &Path, _: &Options| {
            let display = locked(&display);
            let work = display.checking.as_ref().expect("the check has begun");
            conformance::write(folder, &conformance::replay_all(folder, work))
        }));
    }
    let shown = display.clone();
    let cancellation = Cancellation::default();
    let _interrupt = Interrupt::listen(cancellation.clone())?;
    let sink = Arc::new(move |event: &RunEvent<'_>| locked(&shown).show(event));
    let result = run::execute(config, sink, cancellation);
    // After a hang, another thread may still hold the lock.
    let Ok(mut display) = display.try_lock() else { return result };
    display.finish();
    if let (Err(error), Some(folder)) = (&result, &display.folder)
        && Exit::from_error(error) == Exit::Internal
        && !error.is::<Stopped>()
        && !error.is::<UnfitSize>()
    {
        let folder = folder.display().to_string();
        let check = invocation::command(["check", &folder]);
        print_error(&format!("the data recorded so far is in {folder}; run `{check}` to check it"));
    }
    result
}

fn locked(display: &Mutex<Display>) -> MutexGuard<'_, Display> {
    display.lock().unwrap_or_else(PoisonError::into_inner)
}

fn print_verdict(run: &FinishedRun, verbosity: Verbosity) {
    // With --json, the text for people goes to stderr.
    let parts = (&*run.folder.path, &run.record, &run.statistics);
    let text =
        whitewater_reports::internal::brief(parts, &run.warnings, terminal::style(verbosity.json));
    if verbosity.json {
        if !verbosity.quiet {
            print_error(text.trim_end());
        }
        progress::print_json(&verdict_event(run));
    } else {
        progress::print(&text);
    }
}

/// The reports are written again, because the engine does not know what its caller expects.
fn store_control(folder: &Path, control: &Control) -> anyhow::Result<()> {
    use whitewater_checker::store::run_folder::{CONTROL, write_json};
    write_json(&folder.join(CONTROL), control)?;
    Ok(whitewater_reports::write_all(folder)?)
}

/// Writes the GitHub Actions summary and annotation. A failure here does not change the exit code.
fn report_to_ci(run: &FinishedRun, control: Option<Control>, is_json: bool) {
    let github = Github::from_environment();
    if let Err(error) = github.summarise(&run.folder.path) {
        print_error(&format!("warning: the step summary could not be written: {error}"));
    }
    let report = relative_to_cwd(&run.folder.join(REPORT));
    let annotation = match control {
        Some(it) => {
            (!it.has_worked).then(|| github.annotations(&[(true, "control".into(), it.message)]))
        }
        None => github.annotation(&run.record, &report),
    };
    match annotation {
        Some(line) if is_json => anstream::eprint!("{line}"),
        Some(line) => progress::print_raw(&line),
        None => {}
    }
}

/// The last line of `--json` output.
fn verdict_event(run: &FinishedRun) -> serde_json::Value {
    let FinishedRun { record, statistics, .. } = run;
    let mut effective: BTreeMap<String, u64> =
        record.settings.faults.iter().map(|family| (family.clone(), 0)).collect();
    for fault in &statistics.faults {
        let fault = &fault.record;
        *effective.entry(fault.kind.clone()).or_default() += u64::from(fault.effective);
    }
    json!({
        "event": "verdict",
        "verdict": record.verdict,
        "signatures": whitewater_checker::internal::violation_signatures(&record.analysis),
        "run": run.folder.path,
        "seed": record.seed,
        "operations_ok": statistics.operations.ok,
        "faults_effective": effective,
        "progress_required": Checked::read(&run.folder.path).progress.map(|it| it.share),
        "objectives": record.objectives,
    })
}
