//! Replays the nodes' journals under the rules of the Raft paper.
//!
//! `whitewater-server` does the replay. This module finds a run's journals and stores the result of
//! each in the run folder, for the checker.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::console::task_progress::TaskProgress;
use anyhow::Context;
use whitewater_checker::run::conformance::{self, JournalDivergence, JournalReplay};
use whitewater_checker::store::run_folder::{CONFORMANCE, JOURNALS};
use whitewater_history::internal::SharedSort;
use whitewater_server::journal::{Divergence, EXTENSION, JournalError, UnderRules, replay};

/// A run's journals, sorted by node and boot.
pub(crate) fn journals(run: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(run.join(JOURNALS)) {
        Ok(entries) => entries,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let mut found = Vec::new();
    for entry in entries {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == EXTENSION) {
            found.push(path);
        }
    }
    found.order_by_key(|path| numbers(&name(path)));
    Ok(found)
}

pub(crate) fn name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// The numbers in a file name, so that n2-boot10 sorts after n2-boot9.
fn numbers(name: &str) -> Vec<u64> {
    name.split(|c: char| !c.is_ascii_digit()).filter_map(|digits| digits.parse().ok()).collect()
}

/// Replays all of a run's journals under the paper's rules.
pub(crate) fn replay_all(run: &Path, work: &TaskProgress) -> Vec<JournalReplay> {
    match journals(run) {
        Ok(paths) => {
            let one = |(done, path): (usize, &PathBuf)| {
                work.update("replaying", done as u64, paths.len() as u64, "journals");
                replay_one(path)
            };
            paths.iter().enumerate().map(one).collect()
        }
        Err(error) => {
            vec![JournalReplay {
                error: Some(format!("list the journals: {error}")),
                ..blank(JOURNALS)
            }]
        }
    }
}

fn blank(journal: &str) -> JournalReplay {
    let schema_version = conformance::SCHEMA_VERSION;
    JournalReplay { schema_version, journal: journal.to_owned(), ..JournalReplay::default() }
}

fn replay_one(path: &Path) -> JournalReplay {
    let blank = blank(&name(path));
    match replay(path, UnderRules::Of(None)) {
        Ok(replayed) => JournalReplay {
            node: Some(format!("n{}", replayed.header.settings.id)),
            boot: Some(replayed.header.boot),
            steps: replayed.steps,
            entries: replayed.entries,
            torn: replayed.torn.is_some(),
            divergence: replayed.divergence.as_ref().map(|divergence| JournalDivergence {
                step: divergence.step,
                headline: divergence.headline.clone(),
                lines: lines(divergence),
            }),
            ..blank
        },
        // The node was killed before it wrote its first step.
        Err(JournalError::NoHeader { .. }) => JournalReplay { torn: true, ..blank },
        // Store only the file name, because the run folder may be moved.
        Err(error) => {
            let text = error.to_string().replace(&path.display().to_string(), &name(path));
            JournalReplay { error: Some(text), ..blank }
        }
    }
}

/// Stores the replay results in the run folder, for the checker.
pub(crate) fn write(run: &Path, replays: &[JournalReplay]) -> anyhow::Result<()> {
    CONFORMANCE.write(run, replays).context("write the journal replay results")
}

pub(crate) fn has_journals(run: &Path) -> bool {
    run.join(JOURNALS).is_dir()
}

/// Formats a divergence: one line per input, and one per output that only one side produced.
pub(crate) fn lines(divergence: &Divergence) -> Vec<String> {
    let mut lines: Vec<String> =
        divergence.inputs.iter().map(|input| format!("input     {input}")).collect();
    lines.extend(divergence.recorded.iter().map(|line| format!("recorded  {line}")));
    lines.extend(divergence.replayed.iter().map(|line| format!("replayed  {line}")));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::console::progress::Verbosity;

    #[test]
    fn journals_are_sorted_by_node_and_boot() {
        let run = tempfile::tempdir().unwrap();
        assert!(journals(run.path()).unwrap().is_empty());
        fs::create_dir(run.path().join(JOURNALS)).unwrap();
        for name in ["n10-boot1.journal", "n2-boot10.journal", "n2-boot9.journal", "notes.txt"] {
            fs::write(run.path().join(JOURNALS).join(name), "").unwrap();
        }
        let names: Vec<_> = journals(run.path()).unwrap().iter().map(|path| name(path)).collect();
        assert_eq!(names, ["n2-boot9.journal", "n2-boot10.journal", "n10-boot1.journal"]);
    }

    #[test]
    fn empty_and_damaged_journals_are_recorded() {
        let run = tempfile::tempdir().unwrap();
        let work = TaskProgress::start("replaying", Verbosity::SILENT);
        assert_eq!(replay_all(run.path(), &work), []);
        fs::create_dir(run.path().join(JOURNALS)).unwrap();
        let path = |boot| run.path().join(JOURNALS).join(format!("n1-boot{boot}.journal"));
        fs::write(path(1), "WWJOURNL\x01\0\0\0").unwrap();
        fs::write(path(2), "WWJOURNL\x01\0\0\0damaged beyond a doubt").unwrap();
        let replays = replay_all(run.path(), &work);
        assert!(replays[0].torn && replays[0].error.is_none(), "{replays:?}");
        let error = replays[1].error.as_deref().unwrap();
        assert!(error.contains("damaged at byte 12"), "{error}");
        assert!(!error.contains('/'), "{error}");
        write(run.path(), &replays).unwrap();
        let analysis =
            whitewater_checker::check_run(run.path(), &whitewater_checker::Options::default());
        // The folder has no history yet, so there is nothing to check.
        assert!(analysis.is_err());
        fs::write(run.path().join("history.jsonl"), "").unwrap();
        let analysis =
            whitewater_checker::check_run(run.path(), &whitewater_checker::Options::default())
                .unwrap();
        let check = analysis.checks.iter().find(|check| check.name == "conformance").unwrap();
        assert_eq!(check.state, whitewater_history::analysis::CheckState::Error);
    }
}
