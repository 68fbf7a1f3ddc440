//! The fault sequences, durability steps and cells of the grid that a run has covered, or that several runs have together.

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
    /// How often each cell was reached, by a name such as `snapshot, throttle, kill, partner`. Older runs have other
    /// combinations of a fault and a state here, and no `grid`.
    #[serde(default, rename = "situations", skip_serializing_if = "BTreeMap::is_empty")]
    pub cells: BTreeMap<String, u64>,
    /// How often each named sequence was tried. Older runs also have cells here.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub aimed: BTreeMap<String, u64>,
    /// For each recovery and each way to prolong it, the number of cells that the run's faults allow.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub grid: BTreeMap<String, BTreeMap<String, usize>>,
    /// The faults that hit the transfer of a snapshot in runs without a flood of writes.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub cheap_snapshots: u64,
    /// The evidence for the cells of one run. A sum of runs has none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hits: Vec<CellHit>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// A fault that took effect inside a recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CellHit {
    /// The cell's name.
    pub cell: String,
    /// The fault's id.
    pub fault: u32,
    /// The nodes that were recovering.
    pub nodes: Vec<String>,
    /// When the recovery was first and last seen to be in progress.
    pub recovery_ns: (u64, u64),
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

    /// Whether there is no sequence, step or cell.
    pub fn is_empty(&self) -> bool {
        self.sequences.is_empty() && self.steps.is_empty() && self.cells.is_empty()
    }

    /// Adds the coverage of another run.
    pub fn add(&mut self, other: &Self) {
        add_counts(&mut self.sequences, &other.sequences);
        add_counts(&mut self.cells, &other.cells);
        add_counts(&mut self.aimed, &other.aimed);
        self.cheap_snapshots = self.cheap_snapshots.saturating_add(other.cheap_snapshots);
        for (recovery, sizes) in &other.grid {
            let row = self.grid.entry(recovery.clone()).or_default();
            for (prolongation, size) in sizes {
                let own = row.entry(prolongation.clone()).or_default();
                *own = *size.max(own);
            }
        }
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

    /// The cells that were reached in a recovery, each as its prolongation, its second fault and that fault's victim.
    pub fn reached<'a>(&'a self, recovery: &'a str) -> impl Iterator<Item = [&'a str; 3]> {
        self.cells.keys().filter_map(move |name| match Vec::from_iter(name.split(", "))[..] {
            [own, prolongation, family, victim] if own == recovery => {
                Some([prolongation, family, victim])
            }
            _ => None,
        })
    }

    /// How many cells with these two parts were reached, and how many there are. `None` if there are none.
    pub fn share(&self, recovery: &str, prolongation: &str) -> Option<(usize, usize)> {
        let size = self.grid.get(recovery)?.get(prolongation)?;
        let reached = self.reached(recovery).filter(|it| it[0] == prolongation).count();
        // Runs with different families can reach more together than any one of them has.
        Some((reached, reached.max(*size)))
    }

    /// The same for the whole grid.
    pub fn total_share(&self) -> (usize, usize) {
        let all = self
            .grid
            .iter()
            .flat_map(|(recovery, row)| row.keys().filter_map(|it| self.share(recovery, it)));
        all.fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1))
    }

    /// For example, `31 of 52 fault sequences, crashes at 9 of 14 durability steps, and 60 of 700 cells of the recovery grid`.
    pub fn summary(&self) -> String {
        let covered = self.sequences.values().filter(|count| **count > 0).count();
        let hit = self.steps.iter().filter(|step| step.crashes() > 0).count();
        let (sequences, steps, (reached, cells)) =
            (self.sequences.len(), self.steps.len(), self.total_share());
        let situations = if self.grid.is_empty() { self.cells.len() } else { 0 };
        let parts = [
            (sequences, format!("{covered} of {sequences} fault sequences")),
            (steps, format!("crashes at {hit} of {steps} durability steps")),
            (cells, format!("{reached} of {cells} cells of the recovery grid")),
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
