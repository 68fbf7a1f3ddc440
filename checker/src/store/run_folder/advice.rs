//! The format of `advice.json`: what reports need for their advice, beyond the released `run.json`.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};
use whitewater_history::internal::{Remedy, StartedBy};

use super::{TEST, read_optional};

/// Who reads a run's advice, and what would exercise more of its checks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunAdvice {
    /// How the run was started.
    pub started_by: StartedBy,
    /// The remedy for each check that was not exercised.
    pub remedies: BTreeMap<String, Remedy>,
}

impl RunAdvice {
    /// The name of the file.
    pub const FILE: &str = "advice.json";

    /// Reads the file. No verdict depends on it, so a run without a readable one gets general advice.
    pub fn read(folder: &Path) -> RunAdvice {
        let stored = read_optional(&folder.join(Self::FILE), "expected advice");
        stored.ok().flatten().unwrap_or_else(|| RunAdvice {
            started_by: if folder.join(TEST).exists() { StartedBy::Test } else { StartedBy::Flags },
            remedies: BTreeMap::new(),
        })
    }
}
