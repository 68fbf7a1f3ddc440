//! Finishes a run: checks it, and writes its record and reports.
//!
//! Reports matter most when something went wrong, so each step is attempted even if earlier ones
//! failed.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::time::Duration;

use anyhow::Context;
use whitewater_checker::internal::secrets::redact_fields;
use whitewater_checker::internal::{Checked, RunAdvice, StartedBy, check_run_for};
use whitewater_checker::recording::fault::Scope;
use whitewater_checker::store::run_folder::{DATA, Environment, REPORT, RunRecord, write_json};
use whitewater_checker::store::statistics::{Recording, Statistics};
use whitewater_checker::{Options, Verdict};
use whitewater_history::analysis::{Analysis, CheckResult, CheckState, Finding};
use whitewater_processes::monotonic_ns;
use whitewater_reports::TerminalStyle;
use whitewater_reports::internal::{confirm_fix, terminal_for_folder};
use whitewater_schedule::nemesis::{
    FAMILIES, Family, REPLACE, Requirement, replacement_omitted_reason, unsupported_reason,
};
use whitewater_schedule::plan::Plan;
use whitewater_tracer::CpuSplit;
use whitewater_workload::phases::{Ending, PhaseLog};

use super::options::{ExtraCheck, KeepData, RunConfig};
use super::progress::{Progress, RunEvent};
use super::setup::RunContext;
use super::{coverage, relative_to_cwd};
use crate::run::record_builder::RecordInputs;
use crate::store::{RunFolder, Store, masking, removal, retention};

/// A run that was executed and checked.
pub struct FinishedRun {
    pub folder: RunFolder,
    pub record: RunRecord,
    pub statistics: Statistics,
    pub ending: Ending,
    /// The assumptions that the target's clients made, and other doubts about the target file.
    pub warnings: Vec<String>,
    /// The result of writing the reports. An error here must not hide a violation.
    pub reports: anyhow::Result<()>,
}

impl FinishedRun {
    /// The verdict with its explanation, the seed and the path of the report.
    pub fn summary(&self, style: TerminalStyle) -> String {
        let mut text =
            terminal_for_folder(&self.folder.path, &self.record, &self.statistics, style);
        text.extend(self.warnings.iter().map(|warning| format!("  warning: {warning}\n")));
        text + &footer(&self.record, &self.folder.join(REPORT))
    }
}

/// The check budget after an interrupt, when the user is waiting for the terminal.
const INTERRUPTED_BUDGET: Duration = Duration::from_secs(5);

/// What the record needs to know about an executed run, besides the files in its folder.
#[derive(serde::Serialize, serde::Deserialize)]
pub(super) struct Executed {
    /// The plan as it was completed during the run.
    plan: Plan,
    pub(super) ending: Ending,
    log: PhaseLog,
    /// The reason why the history is incomplete.
    unrecorded: Option<String>,
    pub(super) environment: Environment,
    pub(super) time_ns: (u64, u64),
    /// The fault families that the run could not use, each with the reason.
    unavailable: BTreeMap<String, String>,
    warnings: Vec<String>,
    cpu: Option<CpuSplit>,
}

impl Executed {
    pub(super) fn with_cpu(self, cpu: CpuSplit) -> Self {
        Self { cpu: Some(cpu), ..self }
    }

    /// A run that was given up without a chance to complete its history.
    pub(super) fn aborted(
        plan: Plan,
        reason: String,
        environment: Environment,
        time_ns: (u64, u64),
    ) -> Self {
        let (log, unavailable, warnings, cpu) = Default::default();
        let (ending, unrecorded) = (Ending::Environment(reason.clone()), Some(reason));
        Self { plan, ending, log, unrecorded, environment, time_ns, unavailable, warnings, cpu }
    }

    /// When the load had ended: the start of the final phase, or of the shutdown.
    pub(super) fn final_ns(&self) -> u64 {
        let mut phases = self.log.phases.iter();
        phases.find(|(name, _)| name == "final" || name == "end").map_or(self.time_ns.1, |it| it.1)
    }

    /// Flushes the history of a run whose nodes have stopped.
    pub(super) fn new(
        config: &RunConfig,
        context: &RunContext,
        ending: Ending,
        log: PhaseLog,
    ) -> Self {
        let reason = |family: &Family| {
            Some((family.name.to_owned(), unavailable_reason(config, context, family)?))
        };
        Self {
            plan: config.plan.clone(),
            ending,
            log,
            unrecorded: context.recorder.flush().err().map(|error| error.to_string()),
            environment: context.environment.clone(),
            time_ns: (context.origin_ns, monotonic_ns()),
            unavailable: FAMILIES.into_iter().filter_map(reason).collect(),
            warnings: context.target.warnings(),
            cpu: None,
        }
    }
}

/// Checks the run folder, and writes the record and the reports. `save_data` is called if the nodes' data is to be kept.
pub(super) async fn conclude(
    mut config: RunConfig,
    (folder, started): (RunFolder, jiff::Timestamp),
    executed: Executed,
    progress: &Progress,
    save_data: impl FnOnce() -> io::Result<()>,
) -> anyhow::Result<FinishedRun> {
    let statistics = Recording::read(&folder.path).map_or_else(
        |_| Statistics::default(),
        |it| {
            coverage::complete(&executed.plan, &folder, &it, progress);
            Statistics::of_recording(&it)
        },
    );
    progress.report(RunEvent::Checking);
    let Executed { plan, ending, log, unrecorded, environment, time_ns, warnings, .. } = executed;
    let (ending, log, mut warnings) = redact_fields(&(ending, log, warnings))?;
    let not_joined = log.not_joined.clone();
    let warn = |line: &str| progress.report(RunEvent::Notice(line));
    masking::mask_logs(&folder, warn);
    config.plan = plan;
    let extra_check = config.extra_check.take();
    let config = &config;
    let options = options(config, &ending);
    let mut analysis = match unrecorded {
        None => {
            check_folder(extra_check, config.started_by, &folder, &ending, options.clone()).await?
        }
        // The history is incomplete, so it cannot be checked. Report only the reason.
        Some(error) => {
            let reason = match &ending {
                Ending::Environment(reason) => reason.clone(),
                _ => error,
            };
            Analysis::from_checks(vec![error_check("run", "the run was recorded", reason)])
        }
    };
    if config.options.is_size_on_trial {
        super::size::check(config.plan.nodes, &folder, &ending, &analysis)?;
    }
    config.options.size_warning.iter().for_each(|it| super::size::note(it, &mut analysis));
    let inputs = RecordInputs {
        folder: &folder,
        plan: &config.plan,
        target: config.target.name().into(),
        is_simulated: false,
        server: config.build.program.clone(),
        mutant: config.options.mutant.clone(),
        unavailable_reason: &|family| executed.unavailable.get(family.name).cloned(),
        command: &config.command,
        setup: config.setup.clone(),
        part: config.options.part.clone(),
        environment,
        started,
        time_ns,
        log,
        ending: &ending,
        options: &options,
    };
    let mut record = inputs.into_record(analysis);
    record.settings.families_left_out.extend(omitted_fault(config));
    // Nodes that have each formed their own cluster look like a bug. An undecided run already gives this as a reason.
    warnings.extend(not_joined.filter(|_| record.verdict == Verdict::Violation));
    let store = Store::new(config.options.runs_dir.clone());
    store.complete_with_cpu(&folder, &record, executed.cpu)?;
    keep_or_remove_data(config, &folder, record.verdict, save_data).iter().for_each(|it| warn(it));
    masking::mask_data(&folder, warn);
    let reports = whitewater_reports::write_all(&folder.path)
        .context("write the reports")
        .and_then(|()| whitewater_reports::write_index(store.root()).context("write the index"));
    retention::compress_run(&folder, warn);
    if config.options.keep_data != KeepData::Always {
        retention::trim_data(&folder, warn);
    }
    Ok(FinishedRun { folder, record, statistics, ending, warnings, reports: reports.map(drop) })
}

/// Explains why a fault family was unavailable: because of the target, the machine, or a missing
/// option.
fn unavailable_reason(config: &RunConfig, context: &RunContext, family: &Family) -> Option<String> {
    let name = context.target.name();
    if let Some(why) = unsupported_reason(family.name, &*context.target, config.options.tier) {
        return Some(format!("`{name}` {why}"));
    }
    match family.needs {
        Requirement::OtherBuild if config.build.other.is_none() => {
            Some("it needs a second build; pass --other-server".to_owned())
        }
        Requirement::Proxies if context.cannot_partition() => Some(format!(
            "traffic between the nodes of `{name}` cannot be intercepted on this machine"
        )),
        _ if config.plan.may_have(|it| it.name == family.name) => None,
        _ => context
            .support
            .dropped
            .get(family.name)
            .cloned()
            .or_else(|| family.omitted_reason(&*context.target, config.started_by)),
    }
}

/// The fault that a family of this run leaves out, with the reason.
fn omitted_fault(config: &RunConfig) -> Option<(String, String)> {
    let reason = replacement_omitted_reason(&*config.target)?;
    let has_family = config.plan.may_have(|family| family.scope == Scope::Members);
    has_family.then(|| (REPLACE.to_owned(), reason.to_owned()))
}

fn options(config: &RunConfig, ending: &Ending) -> Options {
    let budget = match ending {
        Ending::Interrupted(_) => config.options.check_budget.min(INTERRUPTED_BUDGET),
        Ending::Complete | Ending::Certain(_) | Ending::Environment(_) => {
            config.options.check_budget
        }
    };
    Options { budget, ..Options::default() }
}

async fn check_folder(
    extra_check: Option<ExtraCheck>,
    started_by: StartedBy,
    folder: &RunFolder,
    ending: &Ending,
    options: Options,
) -> anyhow::Result<Analysis> {
    let path = folder.path.clone();
    let check = move || {
        extra_check.map_or(Ok(()), |check| check(&path, &options))?;
        let (analysis, advice, checked) = check_run_for(started_by, &path, &options)?;
        // A full disk must not cost the verdict. Reports can do without these files.
        let _ = write_json(&path.join(RunAdvice::FILE), &advice);
        let _ = write_json(&path.join(Checked::FILE), &checked);
        anyhow::Ok(analysis)
    };
    Ok(match tokio::task::spawn_blocking(check).await.context("check the run")? {
        Ok(analysis) => analysis,
        Err(error) => {
            // A run that cannot be checked gets the verdict `error`, never a pass.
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

/// Returns a warning if that has failed.
fn keep_or_remove_data(
    config: &RunConfig,
    folder: &RunFolder,
    verdict: Verdict,
    save: impl FnOnce() -> io::Result<()>,
) -> Option<String> {
    Some(match (config.options.keep_data, verdict) {
        (KeepData::Never, _) | (KeepData::Failed, Verdict::Pass) => {
            format!(
                "warning: some of the nodes' data was not deleted: {}",
                removal::remove_tree(&folder.join(DATA)).err()?
            )
        }
        _ => format!("warning: the nodes' data could not be saved: {}", save().err()?),
    })
}

/// The lines below the verdict: the seed and the path of the report.
pub fn footer(record: &RunRecord, report: &Path) -> String {
    let seed = record.known_seed().map(|seed| format!("  seed    {seed}\n")).unwrap_or_default();
    let replay =
        report.parent().and_then(|folder| whitewater_reports::exact_replay(record, folder));
    let replay = replay
        .filter(|_| record.verdict != Verdict::Pass)
        .map(|it| format!("  replay  {it}\n"))
        .unwrap_or_default();
    let confirm = report.parent().and_then(|folder| confirm_fix(record, folder));
    let confirm = confirm.map(|it| format!("  fixed?  {it}\n")).unwrap_or_default();
    format!("{seed}{replay}{confirm}  report  {}\n", relative_to_cwd(report).display())
}
