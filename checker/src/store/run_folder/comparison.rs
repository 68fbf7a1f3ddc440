//! The stored result of comparing two builds under the same plans.
//!
//! The file is `comparisons/NAME/compare.json` in the runs directory. It is rewritten after every
//! run, so an interrupted comparison can still be evaluated. The statistics are in
//! [`crate::store::comparison`].

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use whitewater_history::{CheckError, Verdict};

use super::{COMPARISONS, Environment, Shrunk, read_versioned, write_json};
use crate::store::rate::Rate;

/// The version of the `compare.json` format.
pub const SCHEMA_VERSION: u32 = 1;

const RECORD: &str = "compare.json";
const PAGE: &str = "compare.html";
/// The folder for the plans that both builds ran.
const PLANS: &str = "plans";

/// The folder of a comparison in the runs directory.
pub fn folder(runs_dir: &Path, name: &str) -> PathBuf {
    runs_dir.join(COMPARISONS).join(name)
}

/// The path of a comparison's HTML report.
pub fn page(runs_dir: &Path, name: &str) -> PathBuf {
    folder(runs_dir, name).join(PAGE)
}

/// The path of a pair's plan. Pairs are numbered from 1.
pub fn plan(runs_dir: &Path, name: &str, pair: u32) -> PathBuf {
    folder(runs_dir, name).join(PLANS).join(format!("{pair}.json"))
}

/// One of the two builds that are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Side {
    /// The baseline.
    A,
    /// The candidate.
    B,
}

impl Side {
    /// The other build.
    pub fn other(self) -> Side {
        match self {
            Side::A => Side::B,
            Side::B => Side::A,
        }
    }
}

impl std::fmt::Display for Side {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Side::A => "A",
            Side::B => "B",
        })
    }
}

/// The runs of both builds, and the conclusion.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ComparisonRecord {
    /// [`SCHEMA_VERSION`].
    pub schema_version: u32,
    /// The name of the comparison's folder.
    pub name: String,
    /// The start time, as RFC 3339 in UTC.
    pub started_at: String,
    /// The end time. `None` if the comparison is still running or was killed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<String>,
    /// The reason for stopping before all pairs had run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_early: Option<String>,
    /// The command line that repeats the comparison.
    pub command: String,
    /// The baseline.
    pub a: ComparedBuild,
    /// The candidate.
    pub b: ComparedBuild,
    /// Whether this is a rolling upgrade test. Each run starts with the baseline, restarts the
    /// nodes one by one with its own side's build, and then rolls them back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_rolling: bool,
    /// The number of pairs of runs that was requested.
    pub pairs_wanted: u32,
    /// The relative change that is too small to matter. [`Measure::margin`] scales it for each
    /// measure.
    pub margin: f64,
    /// The clients' rate limit in operations per second, or 0 for no limit.
    pub rate: u32,
    /// The measures that are compared, in addition to violations.
    pub measures: Vec<Measure>,
    /// The runs, in the order in which they were executed.
    pub runs: Vec<ComparedRun>,
    /// The conclusion.
    pub judgement: Conclusion,
    /// A smaller plan under which B fails, if one was found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shrunk: Option<Shrunk>,
}

/// A build, and how its servers are started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ComparedBuild {
    /// The path or revision that the user gave.
    pub name: String,
    /// The server executable.
    pub program: PathBuf,
    /// The commit, if the comparison built the executable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// Arguments that only this build's servers get.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub arguments: Vec<String>,
}

/// One run of a comparison.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ComparedRun {
    /// The number of the pair, from 1. Both runs of a pair execute the same plan.
    pub pair: u32,
    /// The build that was tested.
    pub side: Side,
    /// Whether this run repeats a plan under which B failed. Such a run shows which build is at
    /// fault, and its measurements are not used.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub again: bool,
    /// The name of the run folder, if one was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<String>,
    /// The verdict, if the run reached one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub verdict: Option<Verdict>,
    /// Groups failures with the same cause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signature: Option<String>,
    /// The reason why the run could not be executed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<String>,
    /// The measurements.
    pub measured: Measured,
    /// The machine and the software versions.
    pub environment: Environment,
}

/// The measurements of one run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Measured {
    /// Successful operations per second while no fault was active.
    pub throughput_per_s: Option<f64>,
    /// The median latency of successful operations that overlapped no fault.
    pub latency_p50_ms: Option<f64>,
    /// The 99th percentile of the same latencies.
    pub latency_p99_ms: Option<f64>,
    /// The time from each loss of a leader to the election of the next.
    pub failovers_ms: Vec<f64>,
    /// The fraction of the time under load in which the cluster was available.
    pub served: Option<f64>,
}

/// A quantity by which two builds are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Measure {
    /// Successful operations per second while no fault is active.
    Throughput,
    /// The median latency while no fault is active.
    P50,
    /// The 99th percentile latency while no fault is active.
    P99,
    /// The mean time from the loss of a leader to the election of the next.
    Failover,
    /// The fraction of the time under load in which the cluster was available.
    Served,
}

impl Measure {
    /// All measures, in the order in which they are reported.
    pub const ALL: [Measure; 5] =
        [Measure::Throughput, Measure::P50, Measure::P99, Measure::Failover, Measure::Served];

    /// The name on the command line and in files.
    pub fn name(self) -> &'static str {
        match self {
            Measure::Throughput => "throughput",
            Measure::P50 => "p50",
            Measure::P99 => "p99",
            Measure::Failover => "failover",
            Measure::Served => "served",
        }
    }

    /// The relative change that is too small to matter for this measure. Tail latencies and
    /// failovers get three times the margin: they depend on random election timeouts, so a
    /// practical number of runs could not decide them otherwise.
    pub fn margin(self, margin: f64) -> f64 {
        match self {
            Measure::P99 | Measure::Failover => 3.0 * margin,
            Measure::Throughput | Measure::P50 | Measure::Served => margin,
        }
    }
}

/// The overall result of a comparison.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ComparisonOutcome {
    /// B had a violation, and A had none.
    BBroken,
    /// Both builds had violations.
    BothBroken,
    /// A had a violation. B had none, which may be luck.
    ABroken,
    /// B had no violation, but at least one measure is worse.
    Worse,
    /// There is too little data.
    #[default]
    Undecided,
    /// All measures are the same within their margins.
    Same,
    /// No measure is worse, and at least one is better.
    Better,
}

/// The result for one measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MeasureResult {
    /// B is worse by more than the margin.
    Worse,
    /// B is better.
    Better,
    /// A change larger than the margin is ruled out.
    Same,
    /// The data supports none of the other results.
    CantTell,
}

/// The conclusion of a comparison, with the statistics behind it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Conclusion {
    /// The overall result.
    pub outcome: ComparisonOutcome,
    /// How many of A's decided runs had a violation.
    pub violations_a: Rate,
    /// How many of B's decided runs had a violation.
    pub violations_b: Rate,
    /// The two-sided p-value of Fisher's exact test on the two violation rates.
    pub violations_p: f64,
    /// A violation that occurs in this fraction of B's runs would have been seen with 95%
    /// probability.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub violations_seen_from: Option<f64>,
    /// The smallest rise from a violation rate of zero that Fisher's test detects with 80% power.
    /// `None` if there are too few runs to detect any rise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rise_seen_from: Option<f64>,
    /// The confidence level of each interval, chosen so that all intervals hold together with 95%
    /// probability.
    pub confidence: f64,
    /// The result for each measure.
    pub measures: Vec<ComparedMeasure>,
    /// The measures that could not be compared, each with the reason.
    pub left_out: Vec<(Measure, String)>,
    /// Caveats that affect how far the result can be trusted.
    pub warnings: Vec<String>,
}

/// One measure for both builds. Changes are relative to A's value: 0.1 means 10% more.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ComparedMeasure {
    /// The measure.
    pub measure: Measure,
    /// The geometric mean of A's runs.
    pub a: f64,
    /// The geometric mean of B's runs.
    pub b: f64,
    /// The number of pairs in which both runs have a value.
    pub pairs: u32,
    /// The change from A to B, corrected for variations in the machine's speed.
    pub change: f64,
    /// The size of that correction, if one was applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<f64>,
    /// The confidence interval on which `word` is based. Its level is 90% if the result is `Same`,
    /// and [`Conclusion::confidence`] otherwise. `None` if there are too few pairs.
    pub interval: Option<(f64, f64)>,
    /// The change that is too small to matter.
    pub margin: f64,
    /// The smallest regression that would have been detected with 80% power.
    pub seen_from: Option<f64>,
    /// The result.
    pub word: MeasureResult,
}

impl ComparisonRecord {
    /// The build of one side.
    pub fn build(&self, side: Side) -> &ComparedBuild {
        match side {
            Side::A => &self.a,
            Side::B => &self.b,
        }
    }

    /// Writes the record atomically, and creates its folder if necessary.
    ///
    /// # Errors
    /// Fails if the folder or the file cannot be written.
    pub fn write(&self, runs_dir: &Path) -> std::io::Result<()> {
        let folder = folder(runs_dir, &self.name);
        std::fs::create_dir_all(&folder)?;
        write_json(&folder.join(RECORD), self)
    }

    /// Reads the record from a comparison's folder.
    ///
    /// # Errors
    /// Fails if the file is unreadable, malformed, or from a newer version.
    pub fn read(folder: &Path) -> Result<Self, CheckError> {
        read_versioned(&folder.join(RECORD), SCHEMA_VERSION, None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_comparison_is_read_as_it_was_written_and_a_newer_one_is_refused() {
        let runs = tempfile::tempdir().unwrap();
        let mut record = ComparisonRecord {
            schema_version: SCHEMA_VERSION,
            name: "old-new".into(),
            measures: Measure::ALL.to_vec(),
            ..ComparisonRecord::default()
        };
        record.write(runs.path()).unwrap();
        let folder = folder(runs.path(), "old-new");
        assert_eq!(ComparisonRecord::read(&folder).unwrap(), record);
        record.schema_version += 1;
        record.write(runs.path()).unwrap();
        let error = ComparisonRecord::read(&folder).unwrap_err().to_string();
        assert!(error.contains("compare.json") && error.contains("newer whitewater"), "{error}");
    }

    #[test]
    fn a_measure_is_called_the_same_everywhere() {
        for measure in Measure::ALL {
            assert_eq!(serde_json::to_value(measure).unwrap(), measure.name());
        }
    }
}
