//! The stored results of a run: its record, its figures, and the results of later replays and
//! shrinking.
//!
//! `run.json` is written last and atomically, so a run without it is incomplete. `figures.json`
//! lets the index page show a run without reading its history. `index.jsonl` in the runs directory
//! has a line for each finished run. It outlives the run folders, so trends and "seen before"
//! include deleted runs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use whitewater_history::analysis::{Analysis, CheckState};
use whitewater_history::{CheckError, Newer, Verdict};

use super::{FIGURES, REPLAYS, RUN, RUN_LINES, SCHEMA_VERSION, SHRUNK, if_exists, read_versioned};
use crate::recording::fault::LEGACY_FAMILIES;
use crate::recording::legacy;
use crate::recording::target::BUNDLED;
use crate::store::objectives::Outcomes;
use crate::store::rate::Rate;

/// The content of `run.json`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct RunRecord {
    /// [`SCHEMA_VERSION`], which covers the whole folder.
    pub schema_version: u32,
    /// The run folder's name.
    pub id: String,
    /// The verdict of `analysis`, repeated for readers that look for nothing else.
    pub verdict: Verdict,
    /// The seed of the plan.
    pub seed: u64,
    /// The settings that the run was started with.
    pub settings: Settings,
    /// The machine and the software versions.
    pub environment: Environment,
    /// The start time, as RFC 3339 in UTC.
    pub started_at: String,
    /// The CLOCK_MONOTONIC time, in nanoseconds, that reports show as zero.
    pub origin_ns: u64,
    /// The duration of the whole run in milliseconds.
    pub duration_ms: u64,
    /// Each phase (`start`, `warm-up`, `faults`, `recovery`, `final reads`, `quiesce`, `end`) with
    /// its start time, in CLOCK_MONOTONIC nanoseconds.
    pub phases: Vec<(String, u64)>,
    /// The reason why the run was interrupted, such as `SIGINT`.
    pub interrupted: Option<String>,
    /// The final status of each node, by node name.
    pub final_status: BTreeMap<String, FinalStatus>,
    /// Groups failures with the same cause ([`crate::run::ranking::signature`]). `None` if there is no
    /// violation, and in records of older builds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signature: Option<String>,
    /// The results of the checks.
    pub analysis: Analysis,
    /// The build and the budget that produced the verdict. `None` in version 1 records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub judged: Option<CheckedBy>,
    /// The results of the plan's objectives, if it has any. They do not affect the verdict.
    #[serde(flatten)]
    pub objectives: Outcomes,
}

impl RunRecord {
    /// Reads a run's record and upgrades it to the current format. Returns `None` if there is none.
    ///
    /// # Errors
    /// Fails if the file is unreadable, malformed, or from a newer version.
    pub fn read(folder: &Path) -> Result<Option<RunRecord>, CheckError> {
        let record = read_versioned(&folder.join(RUN), SCHEMA_VERSION, None);
        Ok(if_exists(record)?.map(RunRecord::upgraded))
    }

    /// Version 1 recorded a check that was not exercised as a pass, with a remark in its summary.
    fn upgraded(mut self) -> RunRecord {
        let checks = self.analysis.checks.iter_mut().filter(|_| self.schema_version == 1);
        for check in checks.filter(|check| check.state == CheckState::Holds) {
            if let Some(why) = legacy::not_checked(&check.summary) {
                check.summary = why.to_owned();
                check.state = CheckState::NotExercised;
            }
        }
        self
    }

    /// The seed, if there was a plan. A standalone history has none, and neither does a run that
    /// was killed before it wrote its plan. In both cases the node count is 0.
    pub fn known_seed(&self) -> Option<u64> {
        (self.settings.nodes > 0).then_some(self.seed)
    }
}

/// Reads the settings and the analysis from a run's record. Returns `None` if there is no record,
/// and default values if it is malformed.
///
/// # Errors
/// Fails if the record is from a newer version, because then the whole folder is.
pub(crate) fn recorded(folder: &Path) -> Result<Option<(Settings, Analysis)>, CheckError> {
    #[derive(Deserialize)]
    struct Record {
        #[serde(default)]
        settings: Settings,
        analysis: Analysis,
    }
    match read_versioned::<Record>(&folder.join(RUN), SCHEMA_VERSION, None) {
        Err(error @ CheckError::Newer { .. }) => Err(error),
        Err(CheckError::Malformed { .. }) => Ok(Some(Default::default())),
        Err(_) => Ok(None),
        Ok(Record { settings, analysis }) => Ok(Some((settings, analysis))),
    }
}

/// The build and the budget that produced a verdict. Another build may have more checks, and a
/// larger budget may decide more keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckedBy {
    /// The version of Whitewater.
    pub tool_version: String,
    /// The git commit it was built from, possibly with `-dirty`. Empty if unknown.
    pub tool_commit: String,
    /// The time limit of the linearizability check in milliseconds.
    pub budget_ms: u64,
    /// The memory limit of its searches in bytes.
    pub memory_bytes: u64,
}

/// The settings of a run. They are sufficient to print the command that repeats it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Settings {
    /// `bundled`, `etcd`, ….
    pub target: String,
    /// Whether the run was simulated. If so, its times come from a virtual clock.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub simulated: bool,
    /// The server's executable, if one was given.
    pub server: Option<String>,
    /// The mutant, if any.
    pub mutant: Option<String>,
    /// Number of nodes.
    pub nodes: u32,
    /// The length of the fault phase in milliseconds.
    pub time_ms: u64,
    /// `register`, `append`, ….
    pub workload: String,
    /// The requested fault families.
    pub faults: Vec<String>,
    /// All fault families that the build offered. Empty in records of older builds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub families: Vec<String>,
    /// The fault families that the plan does not use, each with the reason: the target, the
    /// machine, or the plan itself.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub families_left_out: BTreeMap<String, String>,
    /// Concurrent clients.
    pub clients: u32,
    /// Keys in use at a time.
    pub keys: u32,
    /// The requested operations per second, or 0 for no limit.
    pub rate: u32,
    /// The number of log entries between snapshots. `None` means the server's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot_entries: Option<u64>,
    /// The command line that repeats the run.
    pub command: String,
    /// The flags of `run` that select and configure the server. Together with a plan, they repeat
    /// the run from any directory. Empty for simulated runs and in records of older builds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub setup: Vec<String>,
    /// The series that the run belongs to. `None` for a standalone run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part: Option<Part>,
}

impl Settings {
    /// All fault families that the build offered.
    pub fn families(&self) -> impl Iterator<Item = &str> {
        let before = LEGACY_FAMILIES.iter().map(|(name, _)| *name);
        let before = before.filter(|_| self.families.is_empty());
        self.families.iter().map(String::as_str).chain(before)
    }

    /// Whether the run tested a third-party server.
    pub fn is_foreign(&self) -> bool {
        !self.target.is_empty() && !self.target.starts_with(BUNDLED)
    }

    /// The flags of `run` that start the same server in the same way. They are less complete for
    /// records of older builds.
    pub fn server_flags(&self) -> Vec<String> {
        if !self.setup.is_empty() {
            return self.setup.clone();
        }
        let flags = [
            ("--target", self.is_foreign().then_some(&self.target)),
            ("--mutant", self.mutant.as_ref()),
            ("--server", self.server.as_ref()),
        ];
        let given =
            flags.into_iter().filter_map(|(flag, value)| Some([flag.to_owned(), value?.clone()]));
        given.flatten().collect()
    }

    /// Whether the run was simulated. Older builds recorded this only in the target's name.
    pub fn is_simulated(&self) -> bool {
        self.simulated || self.target.ends_with("(simulated)")
    }
}

/// The machine and the software versions of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Environment {
    /// The tool's version.
    pub tool_version: String,
    /// The git commit it was built from, possibly with `-dirty`. Empty if unknown.
    pub tool_commit: String,
    /// The version that the server reports.
    pub server_version: String,
    /// The length and CRC-32 of the server's executable in hex, to distinguish builds. For a server
    /// with several files, it is the digest of their digests.
    pub server_digest: String,
    /// The digest of each file that identifies the build: the executable, and any script that an
    /// interpreter runs.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub server_files: BTreeMap<PathBuf, String>,
    /// Host name.
    pub host: String,
    /// `Linux 6.18.44 x86_64`.
    pub system: String,
    /// Number of cores.
    pub cores: u32,
    /// Main memory in MiB.
    pub memory_mib: u64,
    /// File system type of the run folder.
    pub file_system: String,
    /// The network fault backend (`redirect` or `proxy`), its limitations, and the reason for
    /// choosing it if the user did not.
    pub fault_tier: String,
    /// The CI system and the link to the job, if known.
    pub ci: Option<String>,
    /// The load average at the start and at the end of the run.
    pub load_average: (f64, f64),
    /// The machine's speed: the mean time of a fixed computation during the run, including time
    /// stolen by a hypervisor. `None` if it was not measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pace_ns: Option<f64>,
}

/// The status that a node reported after the final phase.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct FinalStatus {
    /// Its role.
    pub role: String,
    /// Its term.
    pub term: u64,
    /// The index it had applied.
    pub applied: u64,
    /// Its state hash at that index, as 16 hex digits.
    pub state_hash: String,
    /// The chain hash at that index.
    pub chain: String,
}

/// The series that a run belongs to. Runs of different kinds are not compared, because they are
/// selected differently: a replay happens only after a failure, while nightly runs happen
/// regardless.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "of", rename_all = "kebab-case")]
pub enum Part {
    /// A run of a nightly campaign.
    Night {
        /// The campaign's name: a date such as `2026-12-17`, or a name from the CI system.
        night: String,
        /// The scenario's name in whitewater.toml.
        scenario: String,
        /// Whether the run is a positive control, which must find a violation.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        control: bool,
    },
    /// One run of a comparison of two builds.
    Compare {
        /// The comparison's name.
        comparison: String,
        /// `a` or `b`.
        side: String,
    },
    /// A replay of another run's plan.
    Replay {
        /// That run's name.
        run: String,
    },
    /// A run that tests whether a smaller version of another run's plan still fails.
    Shrink {
        /// That run's name.
        run: String,
    },
}

impl std::str::FromStr for Part {
    type Err = String;

    /// Parses the JSON object that a command passes to the runs that it starts.
    fn from_str(text: &str) -> Result<Self, String> {
        serde_json::from_str(text).map_err(|error| format!("expected a part as JSON: {error}"))
    }
}

impl std::fmt::Display for Part {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&serde_json::to_string(self).map_err(|_| std::fmt::Error)?)
    }
}

/// The summary figures of a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Figures {
    /// The version of the run folder's format.
    pub schema_version: u32,
    /// The verdict in the report, for runs that have no record. Older files do not have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verdict: Option<Verdict>,
    /// Groups failures with the same cause; absent on a pass.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signature: Option<String>,
    /// The headline of the report.
    pub headline: String,
    /// Operations that succeeded.
    pub ok: u64,
    /// Operations that failed without effect.
    pub fail: u64,
    /// Operations with an unknown outcome.
    pub info: u64,
    /// Faults in the plan.
    pub faults: u64,
    /// Faults with an observed effect.
    pub faults_effective: u64,
    /// p50 of ok operations, nanoseconds.
    pub latency_p50_ns: u64,
    /// p99 of ok operations, nanoseconds.
    pub latency_p99_ns: u64,
    /// p99 of ok operations that overlapped no fault, nanoseconds.
    pub latency_p99_without_fault_ns: u64,
    /// Median time from the loss of a leader to the next election, nanoseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failover_p50_ns: Option<u64>,
    /// Nanoseconds from the start of the run until the main violation became certain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certain_after_ns: Option<u64>,
    /// The fraction of the time under load in which the cluster was available.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub availability: Option<f64>,
    /// The [state coverage](crate::store::statistics::StateCoverage::met) of the run. It shows which states a
    /// later run reaches for the first time.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub situations: BTreeSet<String>,
    /// The subset that is in [`NAMED_SITUATIONS`](crate::store::statistics::NAMED_SITUATIONS).
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub situations_named: BTreeSet<String>,
    /// The fault families that the run did not test, each with the reason.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub families_untested: BTreeMap<String, String>,
}

impl Figures {
    /// Reads a run's figures. Returns `None` if they are missing or unreadable.
    pub fn read(folder: &Path) -> Option<Figures> {
        read_json(folder, FIGURES)
    }
}

/// The result of shrinking a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shrunk {
    /// The number of faults in the original plan.
    pub faults_before: u64,
    /// The number of faults in the smallest plan that fails in the same way.
    pub faults: u64,
    /// A description of that plan's size.
    pub size: String,
    /// How often that plan failed when it was run again.
    pub rate: Rate,
    /// The command that runs it.
    pub command: String,
}

impl Shrunk {
    /// Reads the result from a run folder. Returns `None` if no smaller plan was searched for or
    /// found.
    pub fn read(folder: &Path) -> Option<Shrunk> {
        read_json(folder, SHRUNK)
    }
}

/// How often replays reproduced a run's failure. Returns `None` if there were no replays.
pub fn replays(folder: &Path) -> Option<Rate> {
    read_json(folder, REPLAYS).filter(|rate: &Rate| rate.runs > 0)
}

/// Ignores errors, because these files only add detail to a report.
pub(crate) fn read_json<T: DeserializeOwned>(folder: &Path, name: &str) -> Option<T> {
    serde_json::from_slice(&std::fs::read(folder.join(name)).ok()?).ok()
}

/// A run's line in `index.jsonl`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct RunLine {
    /// The run folder's name.
    pub id: String,
    /// The start time, as RFC 3339 in UTC.
    pub started_at: String,
    /// The duration of the whole run in milliseconds.
    pub duration_ms: u64,
    /// The length of the fault phase in milliseconds. Only runs of equal length are compared.
    pub time_ms: u64,
    /// The name of the nightly scenario, or a description of the workload and the faults.
    pub scenario: String,
    /// The series that the run belongs to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part: Option<Part>,
    /// The mutant, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mutant: Option<String>,
    /// The seed of the plan, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seed: Option<u64>,
    /// Descriptions of the objectives that were missed or could not be measured.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub objectives: Vec<String>,
    /// How often replays reproduced the failure, if there were any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replays: Option<Rate>,
    /// The smallest plan that still fails in the same way, if one was found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shrunk: Option<Shrunk>,
    /// The latest modification time of the line's source files, in milliseconds since 1970. The
    /// folder is read again only if they have changed.
    #[serde(default)]
    pub changed_ms: u64,
    /// The verdict, signature, headline and figures.
    #[serde(flatten)]
    pub figures: Figures,
}

impl RunLine {
    /// Builds the line from a run's record. `words` describes a run that has no scenario.
    pub fn from_record(
        record: &RunRecord,
        figures: Figures,
        words: impl FnOnce(&RunRecord) -> String,
    ) -> Self {
        let scenario = match &record.settings.part {
            Some(Part::Night { scenario, .. }) => scenario.clone(),
            _ => words(record),
        };
        Self {
            id: record.id.clone(),
            started_at: record.started_at.clone(),
            duration_ms: record.duration_ms,
            time_ms: record.settings.time_ms,
            scenario,
            part: record.settings.part.clone(),
            mutant: record.settings.mutant.clone(),
            seed: record.known_seed(),
            objectives: record.objectives.lines(),
            replays: None,
            shrunk: None,
            changed_ms: 0,
            figures: Figures {
                schema_version: SCHEMA_VERSION,
                verdict: Some(record.verdict),
                signature: record.signature.clone().or(figures.signature),
                ..figures
            },
        }
    }

    /// Builds the line from a run folder. Returns `None` if the run did not finish. The line's ID
    /// is the folder's name, because links use it. `headline` is called if the run has no figures.
    ///
    /// # Errors
    /// Fails if the record is unreadable, malformed, or from a newer version.
    pub fn from_folder(
        folder: &Path,
        words: impl FnOnce(&RunRecord) -> String,
        headline: impl FnOnce(&RunRecord) -> String,
    ) -> Result<Option<Self>, CheckError> {
        // Take the time first, so that a concurrent change is picked up next time.
        let Some(changed_ms) = Self::changed_ms(folder) else { return Ok(None) };
        let Some(record) = RunRecord::read(folder)? else { return Ok(None) };
        let mut figures = Figures::read(folder).unwrap_or_default();
        if figures.headline.is_empty() {
            figures.headline = headline(&record);
        }
        let name = folder.file_name().map(|name| name.to_string_lossy().into_owned());
        Ok(Some(Self {
            id: name.unwrap_or_else(|| record.id.clone()),
            replays: replays(folder),
            shrunk: Shrunk::read(folder),
            changed_ms,
            ..Self::from_record(&record, figures, words)
        }))
    }

    /// The latest modification time of the line's source files. Returns `None` if the run did not
    /// finish.
    pub fn changed_ms(folder: &Path) -> Option<u64> {
        let changed = |name: &str| {
            let modified = std::fs::metadata(folder.join(name)).ok()?.modified().ok()?;
            u64::try_from(modified.duration_since(UNIX_EPOCH).ok()?.as_millis()).ok()
        };
        let record = changed(RUN)?;
        Some([FIGURES, REPLAYS, SHRUNK].into_iter().filter_map(changed).fold(record, u64::max))
    }

    /// Reads all lines of a runs directory. Unreadable lines are skipped and reported in `remarks`.
    ///
    /// # Errors
    /// Fails if a line is from a newer version, because rewriting the file would lose its data.
    pub fn read_all(
        runs_dir: &Path,
        remarks: &mut Vec<String>,
    ) -> Result<Vec<RunLine>, CheckError> {
        let path = RUN_LINES.path(runs_dir);
        let (mut lines, mut newer) = (Vec::new(), None);
        if !path.exists() {
            return Ok(lines);
        }
        RUN_LINES.each_line(runs_dir, remarks, |text| {
            let line = serde_json::from_slice::<RunLine>(text).ok();
            newer = newer.or_else(|| match &line {
                Some(line) => Newer::than(SCHEMA_VERSION, line.figures.schema_version.into()),
                None => Newer::in_json(SCHEMA_VERSION, text),
            });
            let is_read = line.is_some();
            lines.extend(line);
            is_read
        });
        match newer {
            Some(newer) => Err(CheckError::newer(&path)(newer)),
            None => Ok(lines),
        }
    }

    /// The run's verdict.
    pub fn verdict(&self) -> Verdict {
        self.figures.verdict.unwrap_or(Verdict::Undecided)
    }
}

/// A run that measures whether a bug is detected.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PowerRun {
    /// The digests of Whitewater and of the tested server. Results apply only to these builds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub programs: Vec<String>,
    /// The arguments that followed `run`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub arguments: Vec<String>,
    /// The seed of its plan.
    pub seed: u64,
    /// The name of the run folder, if one was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<String>,
    /// Its verdict.
    pub verdict: Verdict,
    /// The check with the main finding, if there is a violation.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub check: Option<String>,
    /// How many seconds into the run the violation was certain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after_s: Option<f64>,
    /// The reason why the run could not be executed. Such a run is no evidence about the bug.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<String>,
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn read(text: &str) -> Result<RunRecord, CheckError> {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join(RUN), text).unwrap();
        RunRecord::read(folder.path()).map(Option::unwrap)
    }

    #[test]
    fn a_newer_record_is_refused_with_advice() {
        // A future format that this build cannot parse.
        let error = read(r#"{"schema_version": 3, "verdict": []}"#).unwrap_err().to_string();
        assert!(error.contains("run.json") && error.contains("use a newer whitewater"), "{error}");
        assert!(error.contains("schema_version 3 is newer than 2"), "{error}");
    }

    #[test]
    fn skipped_checks_of_version_1_become_not_exercised() {
        let check = |summary: &str| serde_json::json!({"name": "", "title": "", "verdict": "pass", "summary": summary, "findings": []});
        let mut record = serde_json::to_value(RunRecord::default()).unwrap();
        record["schema_version"] = 1.into();
        record["analysis"]["checks"] =
            serde_json::json!([check("not checked: no status.jsonl"), check("3 keys")]);
        let checks = read(&record.to_string()).unwrap().analysis.checks;
        assert_eq!(checks[0].state, CheckState::NotExercised);
        assert_eq!(checks[0].summary, "no status.jsonl");
        assert_eq!((checks[1].state, checks[1].summary.as_str()), (CheckState::Holds, "3 keys"));
    }

    #[test]
    fn a_broken_record_names_its_line() {
        let error = read("{\n  \"schema_version\": 2,\n  \"id\": 7\n}").unwrap_err().to_string();
        assert!(error.contains("run.json:3:"), "{error}");
        assert!(RunRecord::read(Path::new("/no/such/folder")).unwrap().is_none());
    }

    #[test]
    fn a_part_round_trips_through_its_text_form() {
        let parts = [
            Part::Night { night: "2026-12-17".into(), scenario: "kill".into(), control: true },
            Part::Compare { comparison: "old-new".into(), side: "a".into() },
            Part::Replay { run: "2026-12-17T03-40-00Z-7f3a".into() },
            Part::Shrink { run: "2026-12-17T03-40-00Z-7f3a".into() },
        ];
        for part in parts {
            assert_eq!(part.to_string().parse(), Ok(part.clone()));
        }
        let text = Part::Replay { run: "x".into() }.to_string();
        assert_eq!(text, r#"{"of":"replay","run":"x"}"#);
        assert!("replay".parse::<Part>().unwrap_err().contains("as JSON"));
    }

    #[test]
    fn a_nightly_run_is_named_after_its_scenario() {
        let mut record =
            RunRecord { id: "x".into(), verdict: Verdict::Violation, ..RunRecord::default() };
        let words = |_: &RunRecord| "register · kill".to_owned();
        let line = RunLine::from_record(&record, Figures::default(), words);
        assert_eq!(
            (line.scenario.as_str(), line.verdict()),
            ("register · kill", Verdict::Violation)
        );
        let (night, scenario) = ("2026-12-17".to_owned(), "kills".to_owned());
        record.settings.part = Some(Part::Night { night, scenario, control: false });
        let line = RunLine::from_record(&record, Figures::default(), words);
        assert_eq!(line.scenario, "kills");
        let text = serde_json::to_string(&line).unwrap();
        assert_eq!(serde_json::from_str::<RunLine>(&text).unwrap(), line, "{text}");
    }

    #[test]
    fn lines_of_another_form_are_left_out_and_newer_ones_are_refused() {
        let folder = tempfile::tempdir().unwrap();
        let read = |text: &str| {
            std::fs::write(RUN_LINES.path(folder.path()), text).unwrap();
            let mut remarks = Vec::new();
            let lines = RunLine::read_all(folder.path(), &mut remarks);
            lines.map(|lines| (lines.len(), remarks)).map_err(|error| error.to_string())
        };
        let line = serde_json::to_string(&RunLine { id: "a".into(), ..RunLine::default() });
        let line = line.unwrap();
        let (count, remarks) = read(&format!("{line}\n{{\"run\": 7}}\n{line}\n{{\"id\":")).unwrap();
        assert_eq!(count, 2);
        assert!(remarks[0].contains("2 lines could not be read"), "{remarks:?}");
        // A newer version is refused whether or not this build can parse the line.
        for newer in
            [r#"{"schema_version":3,"id":[]}"#, &line.replace("version\":0", "version\":3")]
        {
            let error = read(newer).unwrap_err();
            assert!(error.contains("index.jsonl: schema_version 3 is newer"), "{error}");
        }
    }

    #[test]
    fn a_line_records_the_latest_change_of_its_source_files() {
        let folder = tempfile::tempdir().unwrap();
        let words = |word: &'static str| move |_: &RunRecord| word.to_owned();
        let read =
            || RunLine::from_folder(folder.path(), words("scenario"), words("headline")).unwrap();
        assert!(read().is_none());
        let record = RunRecord { id: "another".into(), ..RunRecord::default() };
        crate::store::run_folder::write_json(&folder.path().join(RUN), &record).unwrap();
        crate::store::run_folder::write_json(
            &folder.path().join(REPLAYS),
            &Rate { hits: 8, runs: 10 },
        )
        .unwrap();
        let later = UNIX_EPOCH + std::time::Duration::from_secs(4_000_000_000);
        let file = std::fs::File::options().write(true).open(folder.path().join(REPLAYS)).unwrap();
        file.set_modified(later).unwrap();
        let line = read().unwrap();
        assert_eq!(
            (line.scenario.as_str(), line.figures.headline.as_str()),
            ("scenario", "headline")
        );
        assert_eq!(
            (line.replays, line.changed_ms),
            (Some(Rate { hits: 8, runs: 10 }), 4_000_000_000_000)
        );
        assert_eq!(line.id, folder.path().file_name().unwrap().to_string_lossy());
    }
}
