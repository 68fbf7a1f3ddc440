//! The files with which a run is replayed exactly.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// The inputs and digests of a deterministic run.
pub const EXECUTION: &str = "execution.json";
/// One character of a running hash for each turn of a thread in a deterministic run.
pub const TURNS: &str = "turns.txt";
/// The stalls of threads and processes that a deterministic run has injected.
pub const STALLS: &str = "stalls.jsonl";

/// A deterministic run that fails in the same way as a run in real time.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ExactRun {
    /// Its folder, relative to that of the run in real time.
    pub run: PathBuf,
}

impl ExactRun {
    /// Its file in the folder of the run in real time.
    pub const FILE: &str = "exact.json";

    /// The folder of a deterministic run with the result of the run in `folder`, which may be that run itself.
    pub fn find(folder: &Path) -> Option<PathBuf> {
        let other =
            super::record::read_json(folder, Self::FILE).map(|it: Self| folder.join(it.run));
        Some(other.unwrap_or(folder.to_owned())).filter(|it| it.join(EXECUTION).exists())
    }
}
