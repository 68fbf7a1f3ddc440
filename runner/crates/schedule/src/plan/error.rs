//! The reasons why a plan cannot be read, generated or executed.

use serde_json::Number;
use whitewater_checker::internal::{Setting, StartedBy};
use whitewater_history::Newer;

use crate::nemesis::TriggerError;

/// A file is not in the format of a plan.
#[derive(Debug, thiserror::Error)]
pub enum PlanFormatError {
    #[error("the file is empty")]
    Empty,
    #[error("not valid UTF-8")]
    NotUtf8,
    #[error("unexpected end of file at line {line} column {column}")]
    Truncated { line: usize, column: usize },
    #[error("invalid JSON at line {line} column {column}")]
    NotJson { line: usize, column: usize },
    #[error("expected a single JSON object")]
    NotAnObject,
    #[error("{0}")]
    Newer(Newer),
    /// `field` is a path such as `faults[0].duration_ms`.
    #[error("{field} is {number}, but must be a whole number up to {most}")]
    Number { field: String, number: Number, most: u64 },
    /// A field is missing, unknown or of the wrong type.
    #[error("{}", reword_type_error(.0))]
    Field(serde_json::Error),
}

/// A plan cannot be executed, or could never pass. An `index` is a position in `faults`.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    #[error("the fault with id {id} {problem}")]
    Program { id: u32, problem: &'static str },
    #[error("{field} is {value}, but must be from {least} to {most}")]
    OutOfRange { field: &'static str, value: u64, least: u64, most: u64 },
    #[error("server_settings.{field} is {value}, but must be at least {least}")]
    ServerSettingTooSmall { field: &'static str, value: u64, least: u64 },
    #[error(transparent)]
    Workload(#[from] crate::workload::WorkloadError),
    #[error(transparent)]
    WorkloadTooSmall(Box<WorkloadTooSmall>),
    #[error("faults[{index}].fault `{slug}` is unknown; `whitewater faults` lists the valid names")]
    UnknownFault { index: usize, slug: String },
    #[error("faults[{index}].nodes has {node}, but must list different nodes from 1 to {nodes}")]
    FaultNode { index: usize, node: u32, nodes: u32 },
    #[error(
        "faults[{index}]: `{slug}` cannot hit these nodes; name at most one, or let it select them"
    )]
    FaultChoosesNodes { index: usize, slug: &'static str },
    #[error("faults[{index}] `{slug}` needs {needed} nodes, but the plan has {nodes}")]
    FaultNeedsNodes { index: usize, slug: &'static str, needed: u32, nodes: u32 },
    #[error("faults[{index}].trigger: {error}")]
    Trigger { index: usize, error: TriggerError },
    #[error("faults[{index}] `{slug}` needs `name`, the name of a fault in the target file")]
    UnnamedCustomFault { index: usize, slug: &'static str },
    #[error("faults[{index}] `{slug}` belongs to the family `{family}`; add that to `families`")]
    UnlistedFamily { index: usize, slug: &'static str, family: &'static str },
    #[error("{}", self.worded_for(StartedBy::Flags))]
    FamilyNeedsLeader { family: String },
    #[error("{}", self.worded_for(StartedBy::Flags))]
    FamilyNeedsNodes { family: String, nodes: u32 },
    /// The fault phase is too short for the required faults. `election_ms` is `None` for the
    /// default timing.
    #[error("{}", self.worded_for(StartedBy::Flags))]
    TimeTooShort {
        time_ms: u64,
        least_ms: u64,
        nodes: u32,
        families: Vec<String>,
        election_ms: Option<u64>,
    },
}

/// The clients cannot be expected to complete the operations that a pass needs in one phase.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.worded_for(StartedBy::Flags))]
pub struct WorkloadTooSmall {
    pub(super) rate: u32,
    pub(super) clients: u32,
    pub(super) keys: u32,
    pub(super) kind: &'static str,
    pub(super) phase: &'static str,
    pub(super) within_ms: u64,
    pub(super) attempted: u64,
    pub(super) expected_ok: u64,
    pub(super) needed: u64,
    /// Each setting that alone would meet all needs, with its least value.
    pub(super) remedies: Vec<(Setting, u32)>,
}

fn seconds(ms: u64) -> f64 {
    ms as f64 / 1000.0
}

fn election_clause(election_ms: Option<u64>) -> String {
    let clause = |ms| format!(", and one fault must outlast an election ({}s)", seconds(ms));
    election_ms.map(clause).unwrap_or_default()
}

impl PlanError {
    /// The message, with the names under which its reader knows the settings.
    pub(super) fn worded_for(&self, by: StartedBy) -> String {
        let time = |ms| by.assignment(Setting::Time, format!("{}s", seconds(ms)));
        match self {
            Self::FamilyNeedsLeader { family } => format!(
                "the fault family `{family}` needs to know the leader, but the target does not \
                 report it; {}",
                by.advise(&[Setting::Faults.remove(family), Setting::Status.give()])
            ),
            Self::FamilyNeedsNodes { family, nodes } => format!(
                "the fault family `{family}` needs more nodes than {nodes}; {}",
                by.advise(&[Setting::Faults.remove("it"), Setting::Nodes.raise()])
            ),
            Self::TimeTooShort { time_ms, least_ms, nodes, families, election_ms } => format!(
                "{} is too short for {} on {nodes} nodes: each family must both hit and spare the \
                 leader, if possible{}; use at least {}",
                time(*time_ms),
                families.join(", "),
                election_clause(*election_ms),
                time(least_ms.next_multiple_of(10))
            ),
            Self::WorkloadTooSmall(error) => error.worded_for(by),
            other => other.to_string(),
        }
    }
}

impl WorkloadTooSmall {
    fn worded_for(&self, by: StartedBy) -> String {
        let Self { clients, keys, kind, phase, attempted, expected_ok, needed, .. } = self;
        let least = |(setting, value): &(Setting, u32)| {
            format!("at least {}", by.assignment(*setting, value))
        };
        let advice = match &self.remedies[..] {
            [] => format!("higher values for all three, or a longer {}", by.name(Setting::Time)),
            remedies => remedies.iter().map(least).collect::<Vec<_>>().join(", or "),
        };
        format!(
            "the workload is too small: {} with {clients} clients on {keys} keys attempts \
             {attempted} {kind} operations in the {} s {phase}, and about {expected_ok} can be \
             expected to succeed, but a pass needs {needed}; use {advice}",
            by.assignment(Setting::Rate, self.rate),
            seconds(self.within_ms)
        )
    }
}

/// Rewords serde's type errors in JSON terms.
fn reword_type_error(error: &serde_json::Error) -> String {
    let names = [
        ("expected struct ", "expected an object: "),
        ("expected u32", "expected a whole number"),
        ("expected u64", "expected a whole number"),
        ("expected a sequence", "expected an array"),
        ("expected a map", "expected an object"),
        ("invalid type: map", "found an object"),
        ("invalid type: sequence", "found an array"),
        ("invalid type: ", "found "),
    ];
    names.into_iter().fold(error.to_string(), |text, (theirs, ours)| text.replace(theirs, ours))
}
