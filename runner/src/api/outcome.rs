//! The result of a test's run.

use std::fmt;
use std::path::{Path, PathBuf};

use whitewater_checker::Verdict;
use whitewater_checker::run::ranking;
use whitewater_checker::store::run_folder::REPORT;
use whitewater_history::custom::CHECK_PREFIX;
use whitewater_reports::TerminalStyle;

use crate::engine::run::FinishedRun;

/// The style of the summary. A test harness shows it as plain text.
const STYLE: TerminalStyle = TerminalStyle { color: false, unicode: true, width: 100 };

/// The flags that the checks' advice can name, each with the method that sets the same.
const METHODS: [(&str, &str); 9] = [
    ("--budget", "check_budget"),
    ("--clients", "clients"),
    ("--fail-fast", "fail_fast"),
    ("--faults", "faults"),
    ("--keys", "keys"),
    ("--known", "known"),
    ("--rate", "rate"),
    ("--time", "time"),
    ("--workload", "workload"),
];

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
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
#[must_use = "call `assert_passed`, or the test passes whatever the verdict is"]
pub struct Outcome {
    verdict: Verdict,
    findings: Vec<Finding>,
    seed: u64,
    folder: PathBuf,
    summary: String,
}

/// One violation, or one reason why a run is undecided or failed.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct Finding {
    /// The name of the check, such as `isolation` or `processes`. A model's check is
    /// `linearizability`. Your own check "tokens increase" is `custom-tokens-increase`.
    pub check: String,
    /// The verdict of that check.
    pub verdict: Verdict,
    /// The class of anomaly, such as `stale-read` or `panic`. If a model rejects an operation named
    /// `acquire`, it is `illegal-acquire`. For your own checks, it is `failed`.
    pub anomaly: String,
    /// `check/anomaly`, followed by the location for a crash. It is the same in other runs. See [`ChaosTest::known`](crate::ChaosTest::known).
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
        let ranked = ranking::ranked(&record.analysis);
        // The summary explains only the first finding, but a test's own checks must not be hidden.
        let is_own = |(check, finding): &&ranking::Found<'_>| {
            check.name.starts_with(CHECK_PREFIX) && std::ptr::eq(*finding, &check.findings[0])
        };
        let line = |(check, it): &ranking::Found<'_>| {
            format!("  failed  “{}”: {}\n", check.title, it.explanation)
        };
        let own: String = ranked.iter().skip(1).filter(is_own).map(line).collect();
        let summary = run.summary(STYLE) + &own;
        let methods = methods_for_flags(&summary);
        Self {
            verdict: record.verdict,
            findings: ranked.into_iter().map(finding).collect(),
            seed: record.seed,
            folder: run.folder.path.clone(),
            summary: summary + &methods + &unwritten.unwrap_or_default(),
        }
    }

    /// The verdict. It is `Error` if the cluster never worked.
    ///
    /// It is `Undecided` if the run tested too little to pass, or if the search for a model's order
    /// used up its [`check_budget`](crate::ChaosTest::check_budget). Fewer [`clients`](crate::ChaosTest::clients) or more
    /// [`keys`](crate::ChaosTest::keys) make that search cheaper.
    ///
    /// While the machine is overloaded, a slow server is not a violation. The output then has a
    /// warning, and the run can still pass.
    pub fn verdict(&self) -> Verdict {
        self.verdict
    }

    /// The findings, most important first. Each check lists only its first few.
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// The seed. Setting `WHITEWATER_SEED` to it repeats the run's random choices.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// The run folder. It has `summary.md`, `history.jsonl`, and each node's output, as in
    /// `logs/n1.log`. The commands `whitewater show`, `report` and `check` accept it.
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

/// A line that translates the flags in `text`, which is empty if there are none. The text itself is
/// not changed, because it also quotes commands and the servers' output.
fn methods_for_flags(text: &str) -> String {
    let words: Vec<&str> = text.split(|it: char| it != '-' && !it.is_alphanumeric()).collect();
    let named = METHODS.iter().filter(|(flag, _)| words.contains(flag));
    let named: Vec<String> =
        named.map(|(flag, method)| format!("{flag} is `ChaosTest::{method}`")).collect();
    if named.is_empty() { String::new() } else { format!("  In a test, {}.\n", named.join(", ")) }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.summary)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_flags_are_translated() {
        assert_eq!(
            methods_for_flags("Raise --rate, or --time."),
            "  In a test, --rate is `ChaosTest::rate`, --time is `ChaosTest::time`.\n"
        );
        assert_eq!(methods_for_flags("kv --timeout 5 --keys-dir x"), "");
    }
}
