//! The fault sequences, durability steps and situations that a run has covered, or that several runs have together.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};
use whitewater_history::CheckError;

use crate::recording::crash_point::DurabilityStep;

/// The content of `coverage.json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultCoverage {
    /// Each sequence that the target can have, and how often all its faults had an effect without a wait timing out.
    pub sequences: BTreeMap<String, u64>,
    /// The durability steps that the nodes took.
    pub steps: Vec<StepCoverage>,
    /// Each combination of a fault and a state of the cluster in which that fault had an effect, and how often.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub situations: BTreeMap<String, u64>,
}

/// The copy of a run's coverage in its campaign's folder, which outlives the run's.
#[derive(Debug, Serialize, Deserialize)]
pub struct RunCoverage {
    /// The target's name.
    pub target: String,
    /// What the run has covered.
    pub coverage: FaultCoverage,
}

impl RunCoverage {
    /// The extension after the run's id. In a campaign's folder, `json` is reserved for shard records.
    pub const EXTENSION: &str = "coverage";
}

/// How often a step was taken, and how often a node was crashed there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepCoverage {
    /// The step.
    #[serde(flatten)]
    pub step: DurabilityStep,
    /// The number of calls.
    pub seen: u32,
    /// The crashes just before the call.
    pub before: u32,
    /// The crashes just after the call.
    pub after: u32,
}

impl StepCoverage {
    /// The crashes on either side of the call.
    pub fn crashes(&self) -> u32 {
        self.before.saturating_add(self.after)
    }
}

impl FaultCoverage {
    /// The file's name in a run folder.
    pub const FILE: &str = "coverage.json";

    /// Reads a file. Returns `None` if it is missing.
    ///
    /// # Errors
    /// Fails if the file is unreadable or malformed.
    pub fn read(path: &Path) -> Result<Option<Self>, CheckError> {
        super::read_optional(path, "expected the coverage of a run")
    }

    /// Whether there is no sequence, step or situation.
    pub fn is_empty(&self) -> bool {
        self.sequences.is_empty() && self.steps.is_empty() && self.situations.is_empty()
    }

    /// Adds the coverage of another run.
    pub fn add(&mut self, other: &Self) {
        add_counts(&mut self.sequences, &other.sequences);
        add_counts(&mut self.situations, &other.situations);
        for theirs in &other.steps {
            let Some(own) = self.steps.iter_mut().find(|own| own.step == theirs.step) else {
                self.steps.push(theirs.clone());
                continue;
            };
            own.seen = own.seen.saturating_add(theirs.seen);
            own.before = own.before.saturating_add(theirs.before);
            own.after = own.after.saturating_add(theirs.after);
        }
    }

    /// For example, `31 of 52 fault sequences, crashes at 9 of 14 durability steps, and 60 situations`.
    pub fn summary(&self) -> String {
        let covered = self.sequences.values().filter(|count| **count > 0).count();
        let hit = self.steps.iter().filter(|step| step.crashes() > 0).count();
        let [sequences, steps, situations] =
            [self.sequences.len(), self.steps.len(), self.situations.len()];
        let parts = [
            (sequences, format!("{covered} of {sequences} fault sequences")),
            (steps, format!("crashes at {hit} of {steps} durability steps")),
            (
                situations,
                format!("{situations} situation{}", if situations == 1 { "" } else { "s" }),
            ),
        ];
        let mut parts = Vec::from_iter(parts.into_iter().filter(|it| it.0 > 0).map(|it| it.1));
        match parts.pop() {
            None => "nothing".into(),
            Some(last) if parts.is_empty() => last,
            Some(last) => format!("{}, and {last}", parts.join(", ")),
        }
    }
}

fn add_counts(total: &mut BTreeMap<String, u64>, counts: &BTreeMap<String, u64>) {
    for (name, count) in counts {
        let own = total.entry(name.clone()).or_default();
        *own = own.saturating_add(*count);
    }
}
