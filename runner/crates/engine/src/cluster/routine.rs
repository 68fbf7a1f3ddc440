//! Knows the lines that healthy processes of a run print. Such a line never explains a crash.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use whitewater_history::internal::readable;

use super::last_words::read_end;

/// How many of the latest processes are read.
const PROCESSES_MAX: usize = 12;
/// A process has survived a line if it has printed this many after it.
const SURVIVED_LINES: usize = 200;

/// The part of a log that one process has written.
#[derive(Clone)]
struct Part {
    log: PathBuf,
    start: u64,
    /// Where the process stopped in order, if it has.
    stopped_at: Option<u64>,
}

/// The logs of a run's processes, in the order of their starts.
#[derive(Clone, Default)]
pub(super) struct Routine(Arc<Mutex<Vec<Part>>>);

impl Routine {
    fn parts(&self) -> std::sync::MutexGuard<'_, Vec<Part>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the number of the process.
    pub(super) fn started(&self, log: &Path, start: u64) -> usize {
        let mut parts = self.parts();
        parts.push(Part { log: log.to_owned(), start, stopped_at: None });
        parts.len() - 1
    }

    pub(super) fn stopped_in_order(&self, process: usize, at: u64) {
        self.parts()[process].stopped_at = Some(at);
    }

    /// The lines of the other processes, as [`shape`] gives them.
    pub(super) fn lines(&self, except: usize) -> BTreeSet<String> {
        let (parts, mut found) = (self.parts().clone(), BTreeSet::new());
        for (at, part) in
            parts.iter().enumerate().rev().take(PROCESSES_MAX).filter(|it| it.0 != except)
        {
            let next = parts[at + 1..].iter().find(|it| it.log == part.log).map(|it| it.start);
            let text =
                read_end(&part.log, part.start..part.stopped_at.or(next).unwrap_or(u64::MAX));
            // Any other process may have ended with the same crash, or be about to. Its stack traces may be long.
            let is_certain = part.stopped_at.is_some();
            let lines = Vec::from_iter(
                text.lines().filter(|it| is_certain || it.contains(' ') && !is_stack(it)),
            );
            let count = lines.len().saturating_sub(if is_certain { 0 } else { SURVIVED_LINES });
            found.extend(lines[..count].iter().map(|it| shape(it)));
        }
        found.remove("");
        found
    }
}

fn is_stack(line: &str) -> bool {
    line.starts_with([' ', '\t']) || line.starts_with("goroutine ") || line.ends_with(')')
}

/// What two occurrences of a line have in common.
pub(super) fn shape(line: &str) -> String {
    let text = readable(line);
    Vec::from_iter(text.split_whitespace().filter(|it| !it.contains(char::is_numeric))).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_is_routine_only_if_its_process_survived_it() {
        let (file, routine) = (tempfile::NamedTempFile::new().unwrap(), Routine::default());
        let stopped = "8:00 closing the listener\n";
        let killed = format!(
            "8:01 no route to n2\n{}8:02 the log is torn\n",
            "a tick\n".repeat(SURVIVED_LINES - 1)
        );
        std::fs::write(&file, format!("{stopped}{killed}{}", "its own\n".repeat(300))).unwrap();
        routine.stopped_in_order(routine.started(file.path(), 0), stopped.len() as u64);
        routine.started(file.path(), stopped.len() as u64);
        let own = routine.started(file.path(), (stopped.len() + killed.len()) as u64);
        assert_eq!(Vec::from_iter(routine.lines(own)), ["closing the listener", "no route to"]);
    }
}
