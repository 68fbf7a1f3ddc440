//! Remembers which fault sequences and durability steps the campaigns have covered for each target.
//!
//! Each run's coverage is copied next to the campaign record. Those files outlive the run folders,
//! and `merge` brings them together from several machines.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use whitewater_checker::internal::{FaultCoverage, RunCoverage};
use whitewater_checker::store::run_folder::night::Campaign;
use whitewater_checker::store::run_folder::{NIGHTS, write_json};

use crate::campaign::nightly::plan::stable_hash;
use crate::console::progress::print_error;

/// The extension of the file that a run gets as `--covered`.
const BEFORE_RUN: &str = "covered";

/// The total coverage of each target.
#[derive(Debug, Default)]
pub(super) struct CoverageByTarget(BTreeMap<String, FaultCoverage>);

impl CoverageByTarget {
    /// Adds up the runs of all campaigns. An unreadable file gives a warning.
    pub(super) fn read(runs_dir: &Path) -> Self {
        let mut all = Self::default();
        let folders =
            Campaign::names(runs_dir).into_iter().map(|name| runs_dir.join(NIGHTS).join(name));
        let files = folders.flat_map(std::fs::read_dir).flatten().flatten().map(|it| it.path());
        for file in
            files.filter(|file| file.extension().is_some_and(|it| it == RunCoverage::EXTENSION))
        {
            match std::fs::read(&file).and_then(|text| Ok(serde_json::from_slice(&text)?)) {
                Ok(RunCoverage { target, coverage }) => {
                    all.0.entry(target).or_default().add(&coverage)
                }
                Err(error) => {
                    print_error(&format!("warning: ignoring {}: {error}", file.display()))
                }
            }
        }
        all
    }

    /// Adds a finished run, and stores its coverage in the campaign's folder.
    pub(super) fn add_run(
        &mut self,
        target: &str,
        run: &Path,
        campaign: &Path,
    ) -> anyhow::Result<()> {
        let Some(coverage) = FaultCoverage::read(&run.join(FaultCoverage::FILE))? else {
            return Ok(());
        };
        self.0.entry(target.to_owned()).or_default().add(&coverage);
        let name =
            format!("{}.{}", run.file_name().unwrap_or_default().display(), RunCoverage::EXTENSION);
        Ok(write_json(&campaign.join(name), &RunCoverage { target: target.to_owned(), coverage })?)
    }

    /// Writes the file from which a new run learns what is covered, if anything is. The file stays,
    /// because the command that repeats the run names it.
    pub(super) fn write_for(
        &self,
        target: &str,
        (scenario, seed): (&str, u64),
        campaign: &Path,
    ) -> io::Result<Option<PathBuf>> {
        let Some(coverage) = self.0.get(target) else { return Ok(None) };
        let path = campaign.join(format!("{:x}-{seed}.{BEFORE_RUN}", stable_hash(&[scenario])));
        write_json(&path, coverage).map(|()| Some(path))
    }

    /// A paragraph for each target.
    pub(super) fn describe(&self) -> String {
        let paragraph = |(target, coverage): (&String, &FaultCoverage)| {
            format!("\nCoverage of `{target}` in all campaigns: {}.\n", coverage.summary())
        };
        self.0.iter().map(paragraph).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_campaigns_get_the_sum_for_their_own_target() {
        let root = tempfile::tempdir().unwrap();
        let campaign = root.path().join(NIGHTS).join("monday");
        std::fs::create_dir_all(&campaign).unwrap();
        for (id, target, counts) in
            [("a", "etcd", [1, 0, 0]), ("b", "etcd", [1, 1, 0]), ("c", "mine", [0, 0, 1])]
        {
            let run = root.path().join(id);
            std::fs::create_dir(&run).unwrap();
            let sequences = ["x", "y", "z"].map(str::to_owned).into_iter().zip(counts).collect();
            write_json(
                &run.join(FaultCoverage::FILE),
                &FaultCoverage { sequences, ..FaultCoverage::default() },
            )
            .unwrap();
            CoverageByTarget::default().add_run(target, &run, &campaign).unwrap();
            std::fs::remove_dir_all(run).unwrap();
        }
        let all = CoverageByTarget::read(root.path());
        assert!(all.describe().contains("`etcd` in all campaigns: 2 of 3 fault sequences."));
        let file = all.write_for("etcd", ("default", 7), &campaign).unwrap().unwrap();
        assert!(FaultCoverage::read(&file).unwrap().unwrap().sequences.into_values().eq([2, 1, 0]));
        assert_eq!(all.write_for("other", ("default", 7), &campaign).unwrap(), None);
    }
}
