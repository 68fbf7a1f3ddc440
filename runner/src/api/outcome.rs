//! The result of a test's run.

use std::fmt;
use std::path::{Path, PathBuf};

use whitewater_checker::run_folder::REPORT;
use whitewater_checker::{Verdict, ranking};
use whitewater_reports::TerminalStyle;

use crate::engine::run::FinishedRun;

/// The style of the summary. A test harness shows it as plain text.
const STYLE: TerminalStyle = TerminalStyle { color: false, unicode: true, width: 100 };

/// The verdict of a run, with its findings and its report. `Display` gives the same explanation as
/// the command line.
///
/// ```no_run
/// use whitewater::{ChaosTest, Server, Verdict};
///
/// let server = Server::from_file("kv.toml").env("BUG", "ack-before-fsync");
/// let outcome = ChaosTest::new(server).run()?;
/// assert_eq!(outcome.verdict(), Verdict::Violation, "{outcome}");
/// assert!(outcome.findings().iter().any(|it| it.anomaly == "lost-write"), "{outcome}");
/// # Ok::<(), whitewater::Error>(())
/// ```
#[derive(Clone, Debug)]
#[must_use = "call `assert_passed`, or the test passes whatever the verdict is"]
pub struct Outcome {
    verdict: Verdict,
    findings: Vec<Finding>,
    seed: u64,
    folder: PathBuf,
    summary: String,
}

/// One violation, or one reason why a run is undecided or failed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Finding {
    /// The name of the check, such as `linearizability` or `processes`.
    pub check: String,
    /// The verdict of that check.
    pub verdict: Verdict,
    /// The class of anomaly, such as `stale-read` or `panic`.
    pub anomaly: String,
    /// Identifies the same failure in other runs. See [`ChaosTest::known`](crate::ChaosTest::known).
    pub signature: String,
    /// One sentence without concrete values.
    pub headline: String,
    /// A few sentences with the values, clients and times.
    pub explanation: String,
}

impl Outcome {
    pub(super) fn new(run: &FinishedRun) -> Self {
        let record = &run.record;
        let finding = |found @ (check, finding): ranking::Found<'_>| Finding {
            check: check.name.clone(),
            verdict: check.verdict,
            anomaly: finding.anomaly.clone(),
            signature: ranking::full_signature(found),
            headline: finding.headline.clone(),
            explanation: finding.explanation.clone(),
        };
        let unwritten = run.reports.as_ref().err().map(|error| format!("  warning: {error:#}\n"));
        Self {
            verdict: record.verdict,
            findings: ranking::ranked(&record.analysis).into_iter().map(finding).collect(),
            seed: record.seed,
            folder: run.folder.path.clone(),
            summary: run.summary(STYLE) + &unwritten.unwrap_or_default(),
        }
    }

    /// The verdict. It is `Undecided` if the run tested too little to pass, and `Error` if the
    /// cluster never worked.
    pub fn verdict(&self) -> Verdict {
        self.verdict
    }

    /// The findings, most important first.
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// The seed. Setting `WHITEWATER_SEED` to it repeats the run's random choices.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// The run folder, which `whitewater show`, `report` and `check` accept.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// The HTML report.
    pub fn report(&self) -> PathBuf {
        self.folder.join(REPORT)
    }

    /// Fails the test unless the verdict is a pass.
    ///
    /// # Panics
    /// Panics with the explanation, the seed, the report's path and the command that repeats the
    /// run.
    #[track_caller]
    pub fn assert_passed(&self) {
        assert!(self.verdict == Verdict::Pass, "{self}");
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.summary)
    }
}
