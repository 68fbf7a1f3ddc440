//! The source lines that a run has reached, and the changed lines of a comparison.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use serde::{Deserialize, Serialize};

const SOURCE_BYTES_MAX: u64 = 10 << 20;
const EXTENSIONS: [&str; 10] = ["rs", "go", "c", "cc", "cpp", "cxx", "h", "hh", "hpp", "hxx"];

/// The content of `lines.json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LineCoverage {
    /// The executable.
    pub program: PathBuf,
    /// Its digest. Only runs with the same one can be merged.
    pub digest: String,
    /// When it was built, in seconds since 1970. A source file that is newer may have other lines.
    pub built_at: u64,
    /// The selected source files, by the paths that the compiler has recorded.
    pub files: BTreeMap<String, FileLines>,
    /// The times of the first fault and of the final phase, in milliseconds since the start of the run.
    pub faults_ms: (u32, u32),
    /// Why there are no files, and what to do.
    pub missing: Option<String>,
}

/// The lines of a file that have code.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FileLines {
    /// For each line, when a node first reached it, in milliseconds since the start of the run.
    pub lines: Vec<(u32, Option<u32>)>,
    /// The function that begins at each of these lines, as far as the executable names them.
    pub functions: BTreeMap<u32, String>,
}

impl LineCoverage {
    /// Its file in a run folder.
    pub const FILE: &str = "lines.json";
    /// The same lines for other tools, in a run folder and beside the index.
    pub const LCOV: &str = "lines.lcov";

    /// Returns `None` if the run was not asked to record its lines.
    pub fn read(folder: &Path) -> Option<Self> {
        super::record::read_json(folder, Self::FILE)
    }

    /// Whether the file is in a language that can be covered.
    pub fn is_source(path: &str) -> bool {
        path.rsplit_once('.').is_some_and(|it| EXTENSIONS.contains(&it.1))
    }

    /// The text at a recorded path. `None` if it is not on this machine, or may have changed since the executable was built.
    pub fn source(&self, path: &str) -> Option<String> {
        // An executable may name any path, and only source code belongs into a report.
        let path = Some(Path::new(path)).filter(|it| it.is_absolute() && Self::is_source(path))?;
        path.metadata().ok().filter(|it| it.is_file() && it.len() <= SOURCE_BYTES_MAX)?;
        (!self.is_older_than(path)).then(|| std::fs::read_to_string(path).ok())?
    }

    /// Whether a file has changed since the executable was built.
    pub fn is_older_than(&self, file: &Path) -> bool {
        let modified = file.metadata().and_then(|it| it.modified()).ok();
        modified
            .and_then(|it| it.duration_since(UNIX_EPOCH).ok())
            .is_some_and(|it| it.as_secs() > self.built_at)
    }

    /// Whether a line that was first reached at this time had not run without faults before.
    pub fn is_under_faults(&self, first_ms: u32) -> bool {
        (self.faults_ms.0..self.faults_ms.1).contains(&first_ms)
    }
}

/// What a deterministic comparison knows beyond its record, which is released and cannot grow.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ChangedLines {
    /// The lines that B has added or changed, by the file's path in the repository.
    pub files: BTreeMap<String, Vec<ChangedLine>>,
    /// Where B has only removed lines: the number of the next line, and the runs that have reached the code on either side.
    pub removals: BTreeMap<String, Vec<ChangedLine>>,
    /// The number of B's runs that have recorded their lines.
    pub runs: u32,
    /// Why nothing is known about the lines, and what to do.
    pub missing: Option<String>,
    /// A sentence for each stored failure that was tried.
    pub stored_failures: Vec<String>,
}

/// A line of B.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangedLine {
    /// From 1.
    pub number: u32,
    /// Its source.
    pub text: String,
    /// The number of runs that have reached it. `None` if the covered part of the executable has no code for it.
    pub runs: Option<u32>,
}

impl ChangedLines {
    /// Its file in a comparison's folder.
    pub const FILE: &str = "changed-lines.json";

    /// Returns `None` for a comparison in real time.
    pub fn read(folder: &Path) -> Option<Self> {
        super::record::read_json(folder, Self::FILE)
    }
}
