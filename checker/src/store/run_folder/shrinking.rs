//! What shrinking has shown about a run. [`Shrunk`](super::Shrunk) is released and cannot grow.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use whitewater_history::analysis::Analysis;

use crate::run::ranking::violation_signatures;

/// The faults of a run's smallest failing plan, as a program.
pub const SHRUNK_PROGRAM: &str = "shrunk/program.faults";
/// The regression test that is made from that plan.
pub const REPRODUCER: &str = "shrunk/reproducer.toml";
/// The longest folder name that is made from a signature.
const NAME_CHARS_MAX: usize = 150;

/// The outcome of the latest search.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShrinkResult {
    /// The faults that the smallest failing plan still has, by their ids in the original run. `None` if no plan failed.
    pub needed: Option<Vec<u32>>,
    /// Whether the search has tried to remove each of them.
    pub is_minimal: bool,
    /// What ended the search, in words.
    pub ending: String,
}

impl ShrinkResult {
    /// Its file in the [`shrink_folder`].
    pub const FILE: &str = "shrunk/result.json";

    /// Returns `None` if there has been no search.
    pub fn read(folder: &Path) -> Option<Self> {
        super::record::read_json(folder, Self::FILE)
    }
}

/// The folder that holds `shrunk/` for a violation with this full signature. For the leading one it is the run's own.
pub fn shrink_folder(run: &Path, analysis: &Analysis, signature: &str) -> PathBuf {
    if violation_signatures(analysis).first().is_none_or(|leading| leading == signature) {
        return run.to_owned();
    }
    let plain = |it: char| if it.is_ascii_alphanumeric() || it == '-' { it } else { '_' };
    run.join("also").join(signature.chars().take(NAME_CHARS_MAX).map(plain).collect::<String>())
}
