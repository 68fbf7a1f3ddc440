//! Line coverage of one executable: the sum of its runs, its LCOV file, and its blocks of lines.

#[cfg(feature = "campaigns")]
pub(crate) mod changed;
mod section;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use whitewater_checker::internal::LineCoverage;
use whitewater_history::internal::SharedSort;

use crate::ReportError;
use crate::format::words::{counted, thousands};
pub(crate) use section::section;

/// Lines that are further apart belong to different blocks, even if there is no code between them.
const GAP_LINES_MAX: u32 = 8;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Count {
    runs: u32,
    /// Whether a run has reached it before its first fault, or only after its load had ended.
    has_run_without_faults: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reach {
    Never,
    UnderFaults,
    Usually,
}

impl Count {
    fn reach(self) -> Reach {
        match self {
            Count { runs: 0, .. } => Reach::Never,
            Count { has_run_without_faults: false, .. } => Reach::UnderFaults,
            _ => Reach::Usually,
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Lines {
    /// The first run, for what all runs share.
    first: LineCoverage,
    runs: u64,
    files: BTreeMap<String, BTreeMap<u32, Count>>,
}

/// Consecutive lines with code in one function.
#[derive(Debug, PartialEq, Eq)]
struct Block<'a> {
    file: &'a str,
    lines: Vec<u32>,
    function: Option<&'a str>,
}

impl Lines {
    /// Adds up the runs that have the executable of the first one.
    pub(crate) fn merge(runs: impl IntoIterator<Item = LineCoverage>) -> Option<Lines> {
        let mut runs = runs.into_iter();
        let first = runs.next()?;
        let mut all = Lines::default();
        all.add(&first);
        runs.filter(|it| it.digest == first.digest).for_each(|it| all.add(&it));
        Some(Lines { first, ..all })
    }

    fn add(&mut self, run: &LineCoverage) {
        self.runs += 1;
        for (path, file) in &run.files {
            let counts = self.files.entry(path.clone()).or_default();
            for (number, first_ms) in &file.lines {
                let count = counts.entry(*number).or_default();
                count.runs += u32::from(first_ms.is_some());
                count.has_run_without_faults |= first_ms.is_some_and(|it| !run.is_under_faults(it));
            }
        }
    }

    fn count(&self, reach: Reach) -> u64 {
        self.files.values().flat_map(BTreeMap::values).filter(|it| it.reach() == reach).count()
            as u64
    }

    pub(crate) fn summary(&self) -> String {
        if let Some(why) = &self.first.missing {
            return format!("There is no line coverage: {why}.");
        }
        let [never, under_faults, usually] =
            [Reach::Never, Reach::UnderFaults, Reach::Usually].map(|it| self.count(it));
        format!(
            "{} reached {} of the {} lines with code in {} of {}, {} of them only after faults had begun.",
            counted(self.runs, "run"),
            thousands(under_faults + usually),
            thousands(never + under_faults + usually),
            counted(self.files.len() as u64, "file"),
            self.first.program.file_name().unwrap_or_default().display(),
            thousands(under_faults),
        )
    }

    /// The largest first.
    fn blocks(&self, reach: Reach) -> Vec<Block<'_>> {
        let mut blocks = Vec::new();
        for (file, counts) in &self.files {
            let functions = self.first.files.get(file).map(|it| &it.functions);
            let function =
                |number: u32| functions?.range(..=number).next_back().map(|it| it.1.as_str());
            let lines: Vec<_> =
                counts.iter().map(|(number, count)| (*number, count.reach())).collect();
            let runs = lines.chunk_by(|one, next| {
                one.1 == next.1
                    && next.0 - one.0 <= GAP_LINES_MAX
                    && function(one.0) == function(next.0)
            });
            blocks.extend(runs.filter(|it| it[0].1 == reach).map(|it| Block {
                file,
                lines: it.iter().map(|it| it.0).collect(),
                function: function(it[0].0),
            }));
        }
        blocks.order_by_key(|it| std::cmp::Reverse(it.lines.len()));
        blocks
    }

    /// The count of a line is the number of runs that have reached it.
    fn lcov(&self) -> String {
        let mut text = String::new();
        // A line break in a path would start another record.
        for (path, counts) in self.files.iter().filter(|it| !it.0.contains(char::is_control)) {
            let _ = writeln!(text, "TN:\nSF:{path}");
            text.extend(
                counts.iter().map(|(number, count)| format!("DA:{number},{}\n", count.runs)),
            );
            let reached = counts.values().filter(|it| it.runs > 0).count();
            let _ = writeln!(text, "LF:{}\nLH:{reached}\nend_of_record", counts.len());
        }
        text
    }

    pub(crate) fn write_lcov(&self, folder: &Path) -> Result<(), ReportError> {
        if self.files.is_empty() {
            Ok(())
        } else {
            crate::write(&folder.join(LineCoverage::LCOV), &self.lcov())
        }
    }
}

#[cfg(test)]
mod tests {
    use whitewater_checker::internal::FileLines;

    use super::*;

    pub(super) fn run(digest: &str, path: &str, lines: &[(u32, Option<u32>)]) -> LineCoverage {
        let file =
            FileLines { lines: lines.to_vec(), functions: [(30, "other".to_owned())].into() };
        LineCoverage {
            digest: digest.into(),
            files: [(path.to_owned(), file)].into(),
            faults_ms: (100, 900),
            ..LineCoverage::default()
        }
    }

    #[test]
    fn runs_of_one_executable_are_added_up() {
        let with = |digest, [one, two, three]: [Option<u32>; 3]| {
            run(
                digest,
                "a.go",
                &[(1, one), (2, two), (3, three), (5, None), (20, None), (28, None), (30, None)],
            )
        };
        let runs = [
            with("x", [Some(5), Some(200), None]),
            with("x", [Some(300), Some(400), None]),
            with("y", [Some(1); 3]),
        ];
        let lines = Lines::merge(runs).unwrap();
        let blocks = |reach| Vec::from_iter(lines.blocks(reach).into_iter().map(|it| it.lines));
        assert_eq!(blocks(Reach::Never), [vec![3, 5], vec![20, 28], vec![30]]);
        assert_eq!(blocks(Reach::UnderFaults), [[2]]);
        assert!(lines.lcov().starts_with("TN:\nSF:a.go\nDA:1,2\nDA:2,2\nDA:3,0\n"));
        assert!(lines.lcov().ends_with("LF:7\nLH:2\nend_of_record\n"));
        assert!(lines.summary().starts_with("2 runs reached 2 of the 7 lines with code in 1 file"));
    }
}
