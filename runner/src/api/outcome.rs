//! The result of a test's run.

use std::fmt;
use std::path::{Path, PathBuf};

use whitewater_checker::Verdict;
use whitewater_checker::internal::evidence_check;
use whitewater_checker::recording::fault::FaultRecord;
use whitewater_checker::run::ranking;
use whitewater_checker::store::run_folder::REPORT;
use whitewater_engine::reproducer::rule::Observation;
use whitewater_engine::run::{FinishedRun, relative_to_cwd};
use whitewater_history::analysis::{CheckResult, CheckState};
use whitewater_history::custom::CHECK_PREFIX;
use whitewater_reports::TerminalStyle;
use whitewater_reports::internal::families_untested;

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
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
#[must_use = "call `assert_passed`, or the test passes whatever the verdict is"]
pub struct Outcome {
    verdict: Verdict,
    findings: Vec<Finding>,
    #[serde(default)]
    checks: Vec<Check>,
    #[serde(default)]
    faults: Vec<InjectedFault>,
    #[serde(default)]
    families_untested: Vec<(String, String)>,
    #[serde(default)]
    warnings: Vec<String>,
    #[serde(default)]
    pub(super) observation: Observation,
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

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct Check {
    /// Its name, such as `linearizability` or `vote-once`.
    pub name: String,
    /// `None` if the run did not exercise the check.
    pub verdict: Option<Verdict>,
    /// What it examined, or why it examined nothing.
    pub summary: String,
    /// What would exercise it, if the run did not.
    pub needs: Option<String>,
}

impl Check {
    fn new(check: &CheckResult) -> Self {
        let verdict = (check.state != CheckState::NotExercised).then(|| check.state.verdict());
        Self {
            name: check.name.clone(),
            verdict,
            summary: check.summary.clone(),
            needs: check.exercise.clone(),
        }
    }
}

/// A fault that a run injected.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[non_exhaustive]
pub struct InjectedFault {
    /// Its family, such as `kill`.
    pub family: String,
    /// A description such as `kill -9 leader`, or the name of your own fault.
    pub name: String,
    /// The nodes that it hit.
    pub nodes: Vec<u32>,
    /// Whether it had an observed effect.
    pub is_effective: bool,
    /// The observations, as in the report.
    pub effects: Vec<String>,
}

impl InjectedFault {
    /// `None` if the fault was skipped.
    fn new(fault: &FaultRecord) -> Option<Self> {
        fault.started_at_ns.map(|_| Self {
            family: fault.kind.clone(),
            name: fault.name.clone(),
            nodes: fault.nodes.iter().filter_map(|it| it.strip_prefix('n')?.parse().ok()).collect(),
            is_effective: fault.effective,
            effects: fault.effects.clone(),
        })
    }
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
        let evidence = evidence_check(&record.analysis)
            .into_iter()
            .flat_map(|it| &it.findings)
            .map(|it| it.explanation.clone());
        let busy = record.analysis.busy_machine().map(str::to_owned);
        Self {
            verdict: record.verdict,
            findings: ranked.into_iter().map(finding).collect(),
            checks: record.analysis.checks.iter().map(Check::new).collect(),
            faults: run
                .statistics
                .faults
                .iter()
                .filter_map(|it| InjectedFault::new(&it.record))
                .collect(),
            families_untested: families_untested(record, &run.statistics),
            warnings: run.warnings.iter().cloned().chain(evidence).chain(busy).collect(),
            observation: Observation::new(&run.folder.path, record, &run.statistics),
            seed: record.seed,
            folder: run.folder.path.clone(),
            summary: summary + &unwritten.unwrap_or_default(),
        }
    }

    /// Makes this run stand for the series that it has ended.
    pub(super) fn concluding(self, verdict: Verdict, sentence: &str) -> Self {
        Self { verdict, summary: format!("{sentence}. Its last run:\n{}", self.summary), ..self }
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

    /// Every check, including those that the run did not exercise.
    pub fn checks(&self) -> &[Check] {
        &self.checks
    }

    /// The faults in the order of their injection.
    pub fn faults(&self) -> &[InjectedFault] {
        &self.faults
    }

    /// What weakens the verdict: settings without an effect, unusable evidence, and an overloaded machine.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Fails the test unless the run exercised this check. A pass alone does not say that it did.
    ///
    /// # Panics
    /// Panics with what the check needs, or with all names if there is no such check.
    #[track_caller]
    pub fn require_check(&self, name: &str) -> &Self {
        let Some(check) = self.checks.iter().find(|it| it.name == name) else {
            let names: Vec<&str> = self.checks.iter().map(|it| it.name.as_str()).collect();
            panic!("the run has no check `{name}`; it has {}\n{self}", names.join(", "));
        };
        let why =
            check.needs.as_ref().map_or(check.summary.clone(), |needs| format!("it needs {needs}"));
        assert!(check.verdict.is_some(), "the check `{name}` was not exercised: {why}\n{self}");
        self
    }

    /// Fails the test unless a fault of this family had an effect.
    ///
    /// # Panics
    /// Panics with the reason why none did.
    #[track_caller]
    pub fn require_family(&self, family: &str) -> &Self {
        let why = self
            .families_untested
            .iter()
            .find(|it| it.0 == family)
            .map_or("none was injected", |it| &it.1);
        assert!(
            self.faults.iter().any(|it| it.family == family && it.is_effective),
            "no `{family}` fault had an effect: {why}\n{self}"
        );
        self
    }

    /// What a pass does not cover, in one line.
    pub(super) fn gaps_of_pass(&self) -> Option<String> {
        let idle = self.checks.iter().filter(|it| it.verdict.is_none()).count();
        let families: Vec<&str> = self.families_untested.iter().map(|it| it.0.as_str()).collect();
        let warnings = whitewater_reports::counted(self.warnings.len() as u64, "warning");
        (self.verdict == Verdict::Pass).then(|| {
            format!(
                "PASS with {warnings}; not tested: {idle} of {} checks, and the faults {}; see {}",
                self.checks.len(),
                families.join(", "),
                relative_to_cwd(&self.report()).display()
            )
        })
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

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.summary)
    }
}
