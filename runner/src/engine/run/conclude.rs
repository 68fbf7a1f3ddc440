//! Finishes a run: checks it, writes its record and reports, and prints the verdict.
//!
//! Reports matter most when something went wrong, so each step is attempted even if earlier ones
//! failed.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use serde_json::json;
use whitewater_checker::analysis::{Analysis, CheckResult, CheckState, Finding};
use whitewater_checker::run_folder::{DATA, REPORT, RunRecord};
use whitewater_checker::statistics::Statistics;
use whitewater_checker::{Options, Verdict, check_run};

use super::setup::RunContext;
use super::{RunConfig, relative_to_cwd};
use crate::console::ci::Github;
use crate::console::exit::{Exit, expected};
use crate::console::flags::KeepData;
use crate::console::progress;
use crate::console::task_progress::TaskProgress;
use crate::console::terminal;
use crate::engine::nemesis::{Family, Requirement, unsupported_reason};
use crate::engine::phases::{Ending, PhaseLog};
use crate::engine::record::builder::RecordInputs;
use crate::engine::store::retention;
use crate::sim::conformance;
use whitewater_processes::monotonic_ns;

/// The check budget after an interrupt, when the user is waiting for the terminal.
const INTERRUPTED_BUDGET: Duration = Duration::from_secs(5);

/// Checks the run folder, writes the record and the reports, and prints the verdict. `noted` is the
/// result of flushing the history.
pub(super) async fn conclude(
    order: &RunConfig,
    stage: &RunContext,
    ending: Ending,
    log: PhaseLog,
    noted: io::Result<()>,
) -> anyhow::Result<Exit> {
    let options = options(order, &ending);
    let analysis = match noted {
        Ok(()) => check_folder(order, stage, &ending, options.clone()).await?,
        // The history is incomplete, so it cannot be checked. Report only the reason.
        Err(error) => {
            let reason = match &ending {
                Ending::Environment(reason) => reason.clone(),
                _ => error.to_string(),
            };
            Analysis::from_checks(vec![error_check("run", "the run was recorded", reason)])
        }
    };
    let account = RecordInputs {
        folder: &stage.folder,
        plan: &order.plan,
        target: stage.target.name().into(),
        is_simulated: false,
        server: order.build.program.clone(),
        mutant: order.arguments.mutant.clone(),
        unavailable_reason: &|family| unavailable_reason(order, stage, family),
        command: &order.command,
        setup: order.setup.clone(),
        part: order.arguments.part.clone(),
        environment: stage.environment.clone(),
        started: stage.started,
        time_ns: (stage.origin_ns, monotonic_ns()),
        log,
        ending: &ending,
        options: &options,
    };
    let record = account.into_record(analysis);
    let store = order.arguments.store.open();
    store.complete(&stage.folder, &record)?;
    drop_data(order, stage, record.verdict);
    let reports = whitewater_reports::write_all(&stage.folder.path)
        .context("write the reports")
        .and_then(|()| whitewater_reports::write_index(store.root()).context("write the index"));
    print_verdict(order, stage, &record);
    report_to_ci(order, stage, &record);
    retention::compress_run(&stage.folder);
    if order.arguments.keep_data != KeepData::Always {
        retention::trim_data(&stage.folder);
    }
    report_write_error(reports.map(drop), record.verdict)?;
    Ok(match ending {
        Ending::Interrupted(exit) => exit,
        Ending::Complete | Ending::Certain(_) | Ending::Environment(_) => {
            let broken = record.analysis.broken();
            let (exit, line) = expected(
                order.arguments.expect.as_ref(),
                record.verdict,
                &broken,
                &record.objectives,
            );
            line.into_iter().for_each(|line| progress::print_error(&line));
            exit
        }
    })
}

/// Explains why a fault family was unavailable: because of the target, the machine, or a missing
/// option.
fn unavailable_reason(order: &RunConfig, stage: &RunContext, family: &Family) -> Option<String> {
    let name = stage.target.name();
    if let Some(why) = unsupported_reason(family.name, &*stage.target, order.arguments.tier) {
        return Some(format!("`{name}` {why}"));
    }
    match family.needs {
        Requirement::OtherBuild if order.build.other.is_none() => {
            Some("it needs a second build; pass --other-server".to_owned())
        }
        Requirement::Proxies if stage.cannot_partition() => Some(format!(
            "traffic between the nodes of `{name}` cannot be intercepted on this machine"
        )),
        _ if order.plan.may_have(|it| it.name == family.name) => None,
        _ => stage
            .dropped
            .get(family.name)
            .cloned()
            .or_else(|| family.omitted_reason(&*stage.target)),
    }
}

/// Failing to write a report is an error, but it must not replace the exit code of a violation.
fn report_write_error(written: anyhow::Result<()>, verdict: Verdict) -> anyhow::Result<()> {
    match written {
        Err(error) if verdict == Verdict::Violation => {
            progress::print_error(&format!("error: {error:#}"));
            Ok(())
        }
        written => written,
    }
}

fn options(order: &RunConfig, ending: &Ending) -> Options {
    let budget = match ending {
        Ending::Interrupted(_) => order.arguments.check_budget.min(INTERRUPTED_BUDGET),
        Ending::Complete | Ending::Certain(_) | Ending::Environment(_) => {
            order.arguments.check_budget
        }
    };
    Options { budget, ..Options::default() }
}

async fn check_folder(
    order: &RunConfig,
    stage: &RunContext,
    ending: &Ending,
    options: Options,
) -> anyhow::Result<Analysis> {
    let path = stage.folder.path.clone();
    let (has_journals, loudness) = (order.arguments.journal, order.arguments.verbosity());
    let check = move || {
        let work = TaskProgress::start("checking", loudness);
        if has_journals {
            conformance::write(&path, &conformance::replay_all(&path, &work))?;
        }
        anyhow::Ok(check_run(&path, &options)?)
    };
    Ok(match tokio::task::spawn_blocking(check).await.context("check the run")? {
        Ok(analysis) => analysis,
        Err(error) => {
            let unread =
                error_check("check", "the recorded run can be checked", format!("{error:#}"));
            let environment = match ending {
                Ending::Environment(reason) => {
                    Some(error_check("run", "the run completed as planned", reason.clone()))
                }
                Ending::Complete | Ending::Certain(_) | Ending::Interrupted(_) => None,
            };
            Analysis::from_checks(environment.into_iter().chain([unread]).collect())
        }
    })
}

fn error_check(name: &str, title: &str, explanation: String) -> CheckResult {
    CheckResult {
        name: name.into(),
        title: title.into(),
        state: CheckState::Error,
        findings: vec![Finding {
            anomaly: "environment".into(),
            headline: "The run could not be executed.".into(),
            explanation,
            ..Finding::default()
        }],
        ..CheckResult::default()
    }
}

/// Removes the nodes' data unless it is to be kept. Errors are ignored.
fn drop_data(order: &RunConfig, stage: &RunContext, verdict: Verdict) {
    let keeps = match order.arguments.keep_data {
        KeepData::Always => true,
        KeepData::Never => false,
        KeepData::Failed => verdict != Verdict::Pass,
    };
    if !keeps {
        let _ = fs::remove_dir_all(stage.folder.join(DATA));
    }
}

fn print_verdict(order: &RunConfig, stage: &RunContext, record: &RunRecord) {
    let statistics = Statistics::of_run(&stage.folder.path).unwrap_or_default();
    // With --json, the text for people goes to stderr.
    let loudness = order.arguments.verbosity();
    let style = terminal::style(loudness.json);
    let mut text = whitewater_reports::terminal(record, &statistics, style);
    text.extend(stage.target.warnings().iter().map(|warning| format!("  warning: {warning}\n")));
    text += &footer(record, &stage.folder.join(REPORT));
    if loudness.json {
        if !loudness.quiet {
            progress::print_error(text.trim_end());
        }
        progress::print_json(&verdict_event(stage, record, &statistics));
    } else {
        progress::print(&text);
    }
}

/// Writes the GitHub Actions summary and annotation. A failure here does not change the exit code.
fn report_to_ci(order: &RunConfig, stage: &RunContext, record: &RunRecord) {
    let github = Github::from_environment();
    if let Err(error) = github.summarise(&stage.folder.path) {
        progress::print_error(&format!("warning: the step summary could not be written: {error}"));
    }
    let report = relative_to_cwd(&stage.folder.join(REPORT));
    match github.annotation(record, &report) {
        Some(line) if order.arguments.json => anstream::eprint!("{line}"),
        Some(line) => progress::print_raw(&line),
        None => {}
    }
}

/// The lines below the verdict: the seed and the path of the report.
pub(crate) fn footer(record: &RunRecord, report: &Path) -> String {
    let seed = record.known_seed().map(|seed| format!("  seed    {seed}\n")).unwrap_or_default();
    format!("{seed}  report  {}\n", relative_to_cwd(report).display())
}

/// The last line of `--json` output.
fn verdict_event(
    stage: &RunContext,
    record: &RunRecord,
    statistics: &Statistics,
) -> serde_json::Value {
    let mut effective: BTreeMap<String, u64> =
        record.settings.faults.iter().map(|family| (family.clone(), 0)).collect();
    for fault in &statistics.faults {
        let fault = &fault.record;
        *effective.entry(fault.kind.clone()).or_default() += u64::from(fault.effective);
    }
    json!({
        "event": "verdict",
        "verdict": record.verdict,
        "run": stage.folder.path,
        "seed": record.seed,
        "operations_ok": statistics.operations.ok,
        "faults_effective": effective,
        "objectives": record.objectives,
    })
}
