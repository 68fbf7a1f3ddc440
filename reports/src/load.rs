//! Loads a run folder for reporting. Missing data becomes a remark in the report instead of an
//! error, because reports matter most when a run went wrong.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use memchr::memmem;
use serde_json::Value;
use whitewater_checker::internal::health::Vitals;
use whitewater_checker::internal::{FaultCoverage, LineCoverage};
use whitewater_checker::run::custom::Test;
use whitewater_checker::run::ranking;
use whitewater_checker::store::rate::Rate;
use whitewater_checker::store::run_folder::{
    Figures, HISTORY, PlanOutline, RUN, RunRecord, SCHEMA_VERSION, Settings, Shrunk, VITALS,
    replays,
};
use whitewater_checker::store::statistics::{ClientCalls, Recording, Statistics};
use whitewater_checker::{CheckError, Options, Verdict, check_run, objectives_of_run};
use whitewater_history::analysis::{Analysis, Finding, OperationId, WitnessOperation};
use whitewater_history::custom;
use whitewater_history::event::{Event, EventType, Process};

use crate::lines::Lines;
use crate::{ReportError, failed};

#[derive(Debug, Default)]
pub(crate) struct Run {
    pub(crate) folder: PathBuf,
    /// The contents of run.json, or a reconstruction if it is missing.
    pub(crate) record: RunRecord,
    pub(crate) recording: Recording,
    pub(crate) statistics: Statistics,
    pub(crate) vitals: Vec<Vitals>,
    /// How often replays of the plan failed in the same way, if it was replayed.
    pub(crate) replays: Option<Rate>,
    /// The smallest plan that fails in the same way, if it was shrunk.
    pub(crate) shrunk: Option<Shrunk>,
    /// The Rust test that made the run, if one did.
    pub(crate) test: Option<Test>,
    pub(crate) coverage: Option<Result<FaultCoverage, CheckError>>,
    pub(crate) lines: Option<Lines>,
    /// Whether this is a history without timestamps, whose times only count events.
    pub(crate) is_untimed: bool,
}

impl Run {
    /// Whether this is a standalone file without the operations of a history, such as one that has only watches.
    pub(crate) fn has_only_checks(&self) -> bool {
        self.is_history() && self.recording.operations.is_empty()
    }

    pub(crate) fn with_record(folder: &Path, mut record: RunRecord) -> Result<Run, ReportError> {
        let mut recording = Recording::read(folder).map_err(failed("read", folder))?;
        // Totals, latency and availability are those of the history, as in the objectives. A node can answer a renewal
        // while the cluster is down.
        let statistics = Statistics::of_recording(&recording);
        let calls = ClientCalls::read(folder, &mut recording.remarks);
        calls.add_to(&mut recording);
        let vitals = VITALS.read_leniently(folder, &mut recording.remarks);
        if record.origin_ns == 0 {
            record.origin_ns = recording.first_ns;
        }
        if record.phases.is_empty() {
            record.phases.clone_from(&recording.phases);
        }
        let (folder, replays, shrunk) = (folder.to_owned(), replays(folder), Shrunk::read(folder));
        let test = Test::read(&folder).ok().flatten();
        let coverage = FaultCoverage::read(&folder.join(FaultCoverage::FILE)).transpose();
        Ok(Run {
            lines: Lines::merge(LineCoverage::read(&folder)),
            folder,
            record,
            recording,
            statistics,
            vitals,
            replays,
            shrunk,
            test,
            coverage,
            is_untimed: false,
        })
    }

    /// Whether this is a standalone history, with no data on nodes, faults or seed.
    pub(crate) fn is_history(&self) -> bool {
        self.folder.as_os_str().is_empty()
    }

    /// The folder's path, relative to the current directory if possible.
    pub(crate) fn path_shown(&self) -> String {
        let here = std::env::current_dir().unwrap_or_default();
        let path = self.folder.strip_prefix(&here).unwrap_or(&self.folder);
        if path.as_os_str().is_empty() { ".".to_owned() } else { path.display().to_string() }
    }
}

/// Reads a run's record. If there is none, because the runner was killed or is still running,
/// checks the recorded files and reconstructs it.
pub fn record(folder: &Path) -> Result<RunRecord, CheckError> {
    if let Some(record) = RunRecord::read(folder)? {
        return Ok(record);
    }
    let analysis = match check_run(folder, &Options::default()) {
        Err(CheckError::NothingToCheck { .. }) => {
            Analysis { verdict: Verdict::Undecided, ..Analysis::default() }
        }
        checked => checked?,
    };
    reconstruct(folder, &analysis)
}

/// A run's record, updated with the results of a new check. A missing or malformed record is
/// reconstructed from the other files.
pub fn record_with_analysis(folder: &Path, analysis: &Analysis) -> Result<RunRecord, CheckError> {
    let record = match RunRecord::read(folder) {
        Ok(Some(record)) => record,
        Ok(None) | Err(CheckError::Malformed { .. }) => return reconstruct(folder, analysis),
        Err(error) => return Err(error),
    };
    let (schema_version, verdict) = (SCHEMA_VERSION, analysis.verdict);
    let (signature, analysis) = (ranking::signature(analysis), analysis.clone());
    Ok(RunRecord { schema_version, verdict, signature, analysis, ..record })
}

fn reconstruct(folder: &Path, analysis: &Analysis) -> Result<RunRecord, CheckError> {
    let plan = PlanOutline::read(folder)?.unwrap_or_default();
    let id = folder.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    Ok(RunRecord {
        schema_version: SCHEMA_VERSION,
        started_at: time_of_name(&id),
        id,
        verdict: analysis.verdict,
        seed: plan.seed,
        settings: settings_of(plan),
        interrupted: Some(format!("the runner stopped before it wrote {RUN}")),
        signature: ranking::signature(analysis),
        analysis: analysis.clone(),
        // The check has already reported a plan with unreadable objectives.
        objectives: objectives_of_run(folder).unwrap_or_default(),
        ..RunRecord::default()
    })
}

/// The verdict of a run without run.json, taken from its last report. Undecided if it has no
/// report.
pub fn verdict_without_record(folder: &Path) -> Verdict {
    Figures::read(folder).and_then(|figures| figures.verdict).unwrap_or(Verdict::Undecided)
}

/// The settings that can be recovered from a plan.
pub(crate) fn settings_of(plan: PlanOutline) -> Settings {
    Settings {
        target: plan.target.map(|target| target.name).unwrap_or_default(),
        workload: plan.workload.name,
        nodes: plan.nodes,
        time_ms: plan.time_ms,
        faults: plan.families,
        clients: plan.workload.clients,
        keys: plan.workload.keys,
        rate: plan.workload.rate,
        snapshot_entries: plan.snapshot_entries,
        ..Settings::default()
    }
}

/// Converts the `2026-11-24T06-40-00Z` prefix of a folder name to RFC 3339. Empty if there is no
/// such prefix.
pub(crate) fn time_of_name(name: &str) -> String {
    let (date, time) = name.get(..20).and_then(|time| time.split_once('T')).unwrap_or_default();
    let text = format!("{date}T{}", time.replace('-', ":"));
    text.parse::<jiff::Timestamp>().map(|time| time.to_string()).unwrap_or_default()
}

/// Calls `take` with each history event in a time window and its raw line, in file order. The
/// statistics do not keep values, so the few that a report shows are read again here.
pub(crate) fn read_events(
    folder: &Path,
    (from_ns, to_ns): (u64, u64),
    mut take: impl FnMut(Event, &[u8]),
) {
    // A standalone history has no folder. Do not read an unrelated file from the current directory.
    if folder.as_os_str().is_empty() {
        return;
    }
    let finder = memmem::Finder::new(b"\"time_ns\":");
    // Read errors are ignored, because the recording already has remarks for them.
    HISTORY.each_line(folder, &mut Vec::new(), |line| {
        // The window is short, so check the timestamp before parsing the whole line.
        let digits = finder.find(line).map(|found_at| &line[found_at + 10..]).unwrap_or_default();
        let time = digits.trim_ascii_start().iter().take_while(|byte| byte.is_ascii_digit());
        let time = time
            .fold(0u64, |time, byte| time.wrapping_mul(10).wrapping_add(u64::from(byte - b'0')));
        if (from_ns..=to_ns).contains(&time)
            && let Ok(event) = serde_json::from_slice(line)
        {
            take(event, line);
        }
        true
    });
}

/// Builds witness/history.jsonl, which this or another checker can check on its own. It has a
/// header with the initial value and the proof, followed by the recorded lines of the smallest
/// failing set. `None` if the finding has no witness or the history no longer contains it.
pub(crate) fn witness_history(run: &Run, finding: Option<&Finding>) -> Option<String> {
    let finding = finding?;
    let witness = finding.witness.as_ref()?;
    let id = |&WitnessOperation { process, invoked_at_ns, .. }: &WitnessOperation| OperationId {
        process,
        invoked_at_ns,
        part: None,
    };
    // Records of older builds do not list the file's operations.
    let ids = match witness.file.operations.as_slice() {
        [] => witness.operations.iter().map(id).collect(),
        ids => ids.to_vec(),
    };
    let first = ids.iter().map(|id| id.invoked_at_ns).min()?;
    let mut lines = String::new();
    // Track each client's pending invocation, to match its completion.
    let mut open: BTreeMap<u64, u64> = BTreeMap::new();
    read_events(&run.folder, (first, u64::MAX), |event, line| {
        let Process::Client(process) = event.process else { return };
        let invoked_at_ns = match event.kind {
            EventType::Invoke => {
                open.insert(process, event.time_ns);
                event.time_ns
            }
            _ => open.get(&process).copied().unwrap_or(u64::MAX),
        };
        let is_it = |id: &OperationId| (id.process, id.invoked_at_ns) == (process, invoked_at_ns);
        if ids.iter().any(is_it) {
            lines.push_str(&String::from_utf8_lossy(line));
            lines.push('\n');
        }
    });
    (!lines.is_empty()).then(|| witness.file.head(finding.key.as_deref()) + &lines)
}

pub(crate) fn event_words(event: &Event) -> String {
    let value = |value: &Value| match value {
        Value::Null => "absent".to_owned(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    let key = event.key.as_deref().unwrap_or_default();
    let arrow = match (event.kind, event.f.as_str()) {
        (EventType::Invoke, "read") => format!("read {key}"),
        (EventType::Ok, "read") => format!("read {key} → {}", value(&event.value)),
        (_, "cas") => match event.value.as_array().map(Vec::as_slice) {
            Some([from, to]) => format!("cas {key} {} → {}", value(from), value(to)),
            _ => format!("cas {key} {}", value(&event.value)),
        },
        (_, custom::F) => format!("{key}: {}", event.value["text"].as_str().unwrap_or(custom::F)),
        (_, "txn") => format!("txn {}", event.value),
        (_, f) => format!("{f} {key} {}", value(&event.value)),
    };
    let outcome = match event.kind {
        EventType::Invoke => " …",
        EventType::Ok => " ok",
        EventType::Fail => " rejected",
        EventType::Info => " unknown",
    };
    let error = event.error.as_deref().map(|error| format!(": {error}")).unwrap_or_default();
    format!("{arrow}{outcome}{error}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_start_time_is_parsed_from_a_folder_name() {
        assert_eq!(time_of_name("2026-11-24T06-40-00Z-7f3a"), "2026-11-24T06:40:00Z");
        assert_eq!(time_of_name("notes"), "");
    }
}
