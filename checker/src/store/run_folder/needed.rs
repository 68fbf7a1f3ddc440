//! What shrinking has shown about the faults of a run. [`Shrunk`](super::Shrunk) is released and cannot grow.

use std::path::Path;

use serde::{Deserialize, Serialize};

/// The faults of a run's smallest failing plan, as a program.
pub const SHRUNK_PROGRAM: &str = "shrunk/program.faults";

/// The faults of a run that its smallest failing plan still has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NeededFaults {
    /// Their ids in the original run.
    pub ids: Vec<u32>,
    /// Whether the search has tried to remove each of them. Otherwise it ran out of time first.
    pub is_minimal: bool,
}

impl NeededFaults {
    /// Its file in the run folder.
    pub const FILE: &str = "shrunk/needed.json";

    /// Returns `None` if the run has not been shrunk.
    pub fn read(folder: &Path) -> Option<Self> {
        super::record::read_json(folder, Self::FILE)
    }
}
