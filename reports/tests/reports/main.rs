//! Tests of all report outputs on synthetic runs with every kind of outcome.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod browser;
mod causes;
mod comparison;
mod custom;
mod history;
mod hostile;
mod index;
mod junit;
mod leftovers;
mod nightly;
mod page;
mod pattern;
mod sample;
mod seen;
mod states;
mod texts;
mod transactions;

use std::path::{Path, PathBuf};

use sample::Shape;
use whitewater_checker::store::run_folder::RunRecord;

/// The number of operations in most test runs: enough to draw, but quick to generate.
const OPERATIONS: usize = 3_000;

/// A run folder with its reports.
struct Reported {
    root: tempfile::TempDir,
    folder: PathBuf,
    record: RunRecord,
}

impl Reported {
    fn new(shape: Shape, operations: usize) -> Reported {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("2026-11-24T06-40-00Z-7f3a");
        std::fs::create_dir(&folder).unwrap();
        let record = sample::write_run(&folder, shape, operations);
        let reported = Reported { root, folder, record };
        reported.report();
        reported
    }

    fn report(&self) {
        whitewater_reports::write_all(&self.folder).unwrap();
    }

    fn read(&self, name: &str) -> String {
        read(&self.folder.join(name))
    }
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("read {}: {error}", path.display()))
}
