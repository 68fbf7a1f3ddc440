//! The results of all checks: verdicts, findings and witnesses. Reports are rendered from these
//! types.

pub(crate) mod advice;
pub(crate) mod assessment;
pub(crate) mod crash;
pub(crate) mod legacy;
pub(crate) mod occurrences;
pub(crate) mod verdict;

use serde::{Deserialize, Deserializer, Serialize};

use crate::analysis::verdict::Verdict;
use crate::txn::cycle::Cycle;
use crate::txn::level::Levels;
pub(crate) use assessment::{Assessment, Heading, Problem, SHOWN_MAX, UNEXPLAINED, conclude};

/// The `f` of the nemesis event in a witness file that lists the operations that form the proof.
pub(crate) const NOTE: &str = "witness";

/// The name of the check that holds the known findings. It checks nothing itself.
pub(crate) const KNOWN: &str = "known";

/// The result of checking a run or a history.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Analysis {
    /// The worst verdict of all checks.
    pub verdict: Verdict,
    /// One result per check, in display order.
    #[serde(deserialize_with = "with_verdicts")]
    pub checks: Vec<CheckResult>,
}

impl Analysis {
    /// Combines check results. The overall verdict is the worst of their verdicts.
    pub fn from_checks(checks: Vec<CheckResult>) -> Analysis {
        let checks = with_verdicts_set(checks);
        let verdicts = checks.iter().map(|check| check.verdict);
        let verdict = verdicts.fold(Verdict::Pass, Verdict::merge);
        Analysis { verdict, checks }
    }

    /// The names of the checks that found a violation.
    pub fn broken(&self) -> Vec<String> {
        let broken = self.checks.iter().filter(|check| check.state == CheckState::Broken);
        broken.map(|check| check.name.clone()).collect()
    }

    /// The total number of findings, including those that are counted but not listed.
    pub fn findings_total(&self) -> u64 {
        self.checks.iter().map(|check| check.findings.len() as u64 + check.unlisted).sum()
    }

    /// The number of checks in the given state.
    pub fn count(&self, state: CheckState) -> u64 {
        self.checks.iter().filter(|check| check.state == state && check.name != KNOWN).count()
            as u64
    }

    /// The warning that much of the run was not checked for liveness, because the machine was busy.
    pub fn busy_machine(&self) -> Option<&str> {
        self.checks.iter().find(|check| check.name == "run").and_then(legacy::busy_note)
    }
}

/// Sets the `verdict` of every check from its `state`.
fn with_verdicts_set(mut checks: Vec<CheckResult>) -> Vec<CheckResult> {
    checks.iter_mut().for_each(|check| check.verdict = check.state.verdict());
    checks
}

fn with_verdicts<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<CheckResult>, D::Error> {
    Vec::deserialize(from).map(with_verdicts_set)
}

/// The outcome of one check. A check can only hold if it had something to examine.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum CheckState {
    /// The behaviour under test occurred, and it was correct.
    #[serde(alias = "pass")]
    Holds,
    /// Nothing happened that could have violated the invariant, or the data is missing. Reports
    /// show this in grey, never in green. It does not affect the verdict.
    #[default]
    NotExercised,
    /// A search budget ran out, or the run did too little to support a pass.
    Undecided,
    /// The check could not run because the environment or the tool failed.
    Error,
    /// The invariant was violated, and a finding proves it.
    #[serde(alias = "violation")]
    Broken,
}

impl CheckState {
    /// This state's contribution to the overall verdict.
    pub fn verdict(self) -> Verdict {
        match self {
            CheckState::Holds | CheckState::NotExercised => Verdict::Pass,
            CheckState::Undecided => Verdict::Undecided,
            CheckState::Error => Verdict::Error,
            CheckState::Broken => Verdict::Violation,
        }
    }

    /// The state as shown in reports.
    pub fn word(self) -> &'static str {
        match self {
            CheckState::Holds => "holds",
            CheckState::NotExercised => "not exercised",
            CheckState::Undecided => "undecided",
            CheckState::Error => "error",
            CheckState::Broken => "broken",
        }
    }
}

/// The state of a check that was exercised and reached this verdict.
impl From<Verdict> for CheckState {
    fn from(verdict: Verdict) -> CheckState {
        match verdict {
            Verdict::Pass => CheckState::Holds,
            Verdict::Undecided => CheckState::Undecided,
            Verdict::Error => CheckState::Error,
            Verdict::Violation => CheckState::Broken,
        }
    }
}

fn is_zero(number: &u64) -> bool {
    *number == 0
}

/// The result of one check.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CheckResult {
    /// A stable slug: `linearizability`, `leader-per-term`, `vote-once`, `strength`, ….
    pub name: String,
    /// The invariant in plain words, such as `one leader per term`.
    pub title: String,
    /// The outcome. Version 1 files call this field `verdict`.
    #[serde(alias = "verdict")]
    pub state: CheckState,
    /// This check's contribution to the overall verdict. [`Analysis`] derives it from `state`, so
    /// run files do not store it.
    #[serde(skip)]
    pub verdict: Verdict,
    /// The amount of data examined, such as `1,204 keys, 61,233 operations, 0 undecided, 12 ms`. If
    /// the check was not exercised, the reason.
    #[serde(flatten, with = "legacy::summary")]
    pub summary: String,
    /// If the check was not exercised, the kind of run that would exercise it, such as `a run with
    /// --faults kill`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exercise: Option<String>,
    /// The problems found, worst first. Empty if the check holds or was not exercised.
    pub findings: Vec<Finding>,
    /// The number of further findings of the same kinds that are not listed.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub unlisted: u64,
}

impl CheckResult {
    /// For the isolation check: the levels that hold, are violated or are undecided.
    pub fn levels(&self) -> Option<Levels> {
        legacy::without_levels(&self.summary).1
    }

    /// The result of a check that had nothing to examine. `why` is the reason, and `exercise`
    /// describes a run that would exercise the check.
    pub fn not_exercised(name: &str, title: &str, why: &str, exercise: &str) -> CheckResult {
        CheckResult {
            name: name.to_owned(),
            title: title.to_owned(),
            state: CheckState::NotExercised,
            summary: why.to_owned(),
            exercise: Some(exercise.to_owned()),
            ..CheckResult::default()
        }
    }
}

/// One violation, or one reason why a check is undecided.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Finding {
    /// The anomaly class as a slug: `stale-read`, `lost-write`, `two-leaders`, `panic`,
    /// `no-recovery`, `too-weak`, ….
    pub anomaly: String,
    /// One sentence for the top of a report, without concrete values.
    pub headline: String,
    /// A few sentences with the values, clients and times involved. They state only facts that
    /// follow from the recorded data. An undecided finding also says what to do next.
    pub explanation: String,
    /// The affected key.
    pub key: Option<String>,
    /// When the violation became certain, in CLOCK_MONOTONIC nanoseconds. For an outage, when
    /// service stopped.
    pub at_ns: Option<u64>,
    /// If the finding covers an interval that starts at `at_ns`, its end in CLOCK_MONOTONIC
    /// nanoseconds. An outage ends with the next successful operation, or when the clients stop.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_ns: Option<u64>,
    /// The affected nodes, such as `n1`.
    pub nodes: Vec<String>,
    /// The recorded lines that support the finding, if any. An isolation anomaly has one line that
    /// is not for display; [`Finding::cycle`] decodes it.
    #[serde(flatten, with = "legacy::evidence")]
    pub evidence: Vec<String>,
    /// The smallest failing set of operations.
    pub witness: Option<Witness>,
    /// The client operations involved in a server-side finding, if they can be identified.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub operations: Vec<OperationId>,
    /// The first and last index of the log entries involved.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub entries: Option<(u64, u64)>,
}

impl Finding {
    /// For an isolation anomaly: its transactions and the dependencies between them.
    pub fn cycle(&self) -> Option<Cycle> {
        self.evidence.iter().find_map(|line| legacy::cycle_in(line))
    }

    /// A finding with only a class, a headline and an explanation.
    #[doc(hidden)]
    pub fn new(anomaly: &str, headline: &str, explanation: String) -> Finding {
        let (anomaly, headline) = (anomaly.to_owned(), headline.to_owned());
        Finding { anomaly, headline, explanation, ..Finding::default() }
    }
}

/// A minimal failing sub-history and the reason why it fails.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Witness {
    /// The key's value before the first operation, formatted for display (`absent`, `37`).
    pub initial: String,
    /// The operations in order of invocation, labelled A, B, C, ….
    pub operations: Vec<WitnessOperation>,
    /// The longest valid order found.
    pub order: Vec<OrderStep>,
    /// The label of the operation that cannot be linearized at any position.
    pub blocked: Option<String>,
    /// For each position in `order`, the reason why the blocked operation does not fit there.
    pub slots: Vec<Slot>,
    /// The real-time ordering that makes the sub-history invalid.
    pub gap: Option<Gap>,
    /// A description of a weaker guarantee that this sub-history still satisfies.
    pub weaker: Option<String>,
    /// The data needed to write the witness as a standalone history. Empty in files before version
    /// 2.
    #[serde(default)]
    pub file: WitnessFile,
}

/// A witness as a standalone history that can be checked without the rest of the run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct WitnessFile {
    /// The operations to write, in order of invocation: the proof, other operations that the
    /// explanation mentions, and the writes of the values they observed.
    pub operations: Vec<OperationId>,
    /// The key's value before the first operation. `None` means the default initial value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub initial: Option<serde_json::Value>,
    /// Context that the operations alone do not carry.
    pub note: WitnessNote,
}

impl WitnessFile {
    /// The lines that precede the operations in the file: the key's initial value and the note.
    pub fn head(&self, key: Option<&str>) -> String {
        let mut lines = String::new();
        let mut line = |json: serde_json::Value| lines.push_str(&format!("{json}\n"));
        if let Some(initial) = &self.initial {
            line(serde_json::json!({
                "process": "init", "type": "ok", "f": "init", "key": key, "value": initial
            }));
        }
        if self.note.proof.is_empty() {
            return lines;
        }
        let begun = self.operations.iter().map(|operation| operation.invoked_at_ns).min();
        line(serde_json::json!({
            "process": "nemesis", "type": "info", "f": NOTE, "value": self.note,
            "time_ns": begun.unwrap_or(0)
        }));
        lines
    }
}

/// Identifies an operation in a history. A client runs one operation at a time, so the process and
/// the invocation time are unique.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct OperationId {
    /// The client process.
    pub process: u64,
    /// The invocation time, in CLOCK_MONOTONIC nanoseconds.
    pub invoked_at_ns: u64,
    /// For a drain, the index of one of the removed elements, starting at 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub part: Option<u32>,
}

/// Metadata of a witness file, stored as the value of a `witness` nemesis event.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct WitnessNote {
    /// The operations that have no valid order. The checker tries them first, but verifies the
    /// claim.
    pub proof: Vec<OperationId>,
    /// The name of the key's model. A few operations are not always enough to infer it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub model: Option<String>,
    /// The effects of acknowledged operations, according to the traces.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub effects: Vec<WitnessEffect>,
    /// Whether omitted operations may have changed the key before the first listed one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_start_open: bool,
}

/// Where an acknowledged operation was applied, according to the traces.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct WitnessEffect {
    /// The operation.
    pub operation: OperationId,
    /// The node that applied it, such as `n1`. Absent if no trace shows it being applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The log index at which it was applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
}

/// One operation of a witness.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct WitnessOperation {
    /// `A`, `B`, ….
    pub label: String,
    /// The client process.
    pub process: u64,
    /// `read`, `write`, `cas`, ….
    pub f: String,
    /// The operation formatted for display: `read → 37`, `write 41`, `cas 3 → 5`, `cas 3 → 5
    /// rejected, saw 4`.
    pub text: String,
    /// The invocation time, in CLOCK_MONOTONIC nanoseconds.
    pub invoked_at_ns: u64,
    /// The completion time. `None` if it never completed or its outcome is unknown.
    pub completed_at_ns: Option<u64>,
    /// The line number of its invocation in the history file, starting at 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line: Option<u64>,
    /// The `index` field of its invocation, if the file has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub index: Option<u64>,
    /// `ok`, `fail`, `info`.
    pub outcome: String,
    /// The node that responded, such as `n1`.
    pub node: Option<String>,
    /// The term that the node reported in its response.
    pub term: Option<u64>,
    /// Whether the proof uses this operation. If not, it is shown only for context.
    pub essential: bool,
    /// Whether the second checker confirmed that this operation is necessary: it found a valid
    /// order of the essential operations after removing this one and those that depend on it.
    #[serde(default)]
    pub is_needed: bool,
}

/// One step of a valid order.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct OrderStep {
    /// The label of the operation.
    pub label: String,
    /// The key's state after this step, formatted for display.
    pub state: String,
}

/// A position in the valid order, and the reason why the blocked operation cannot go there.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Slot {
    /// `before A`, `between A and B`, `after C`.
    pub place: String,
    /// The key's state at this position, formatted for display.
    pub state: String,
    /// The reason: either real-time order or a wrong value.
    pub reason: String,
}

impl Slot {
    /// Names the position between two labels.
    pub(crate) fn describe_between(before: Option<String>, after: Option<String>) -> String {
        match (before, after) {
            (None, None) => "alone".to_owned(),
            (None, Some(after)) => format!("before {after}"),
            (Some(before), None) => format!("after {before}"),
            (Some(before), Some(after)) => format!("between {before} and {after}"),
        }
    }
}

/// A real-time ordering between two operations that the proof relies on.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Gap {
    /// The label of the operation that completed first.
    pub before: String,
    /// The label of the operation that was invoked afterwards.
    pub after: String,
    /// The time between the two, in nanoseconds.
    pub gap_ns: u64,
}

/// Statistics on the check of one key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct KeyReport {
    /// The key.
    pub key: String,
    /// The number of operations on the key.
    pub operations: u64,
    /// The algorithm that reached the verdict.
    pub method: String,
    /// The number of configurations that the searches visited. 0 if the zone algorithm was used.
    pub configurations: u64,
    /// The time taken, in milliseconds.
    pub ms: f64,
    /// The verdict for this key.
    pub verdict: Verdict,
    /// If the key is undecided, how far the search got.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<String>,
}
