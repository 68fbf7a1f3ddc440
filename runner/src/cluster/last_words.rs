//! Finds the lines of a node's log that explain why it exited.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::Path;

/// How much of the end of a log is searched for last words. This is enough for a panic with its
/// backtrace.
const SCAN_BYTES: u64 = 64 * 1024;
/// The most lines of last words. The latest are kept, because they are closest to the exit.
const LINES_MAX: usize = 20;
/// Text that dying Rust and Go processes print, matched in any case.
const MARKS: [&str; 5] = ["panicked at", "panic:", "fatal", "stack overflow", "segmentation fault"];
/// Text in the first line of a Rust panic.
const RUST_PANIC: &str = "panicked at";
/// The prefix of a line in which a process explains why it exits.
pub(super) const ERROR: &str = "error:";

/// Returns the lines in a byte range of the log that look like a panic or a fatal error. If there
/// are none and the exit was unexpected, returns the last line.
pub(super) fn last_words(log: &Path, range: Range<u64>, is_expected: bool) -> Vec<String> {
    let text = read_end(log, range);
    let is_marked = |line: &&str| {
        let line = line.to_lowercase();
        MARKS.iter().any(|mark| line.contains(mark)) || !is_expected && line.starts_with(ERROR)
    };
    let lines: Vec<&str> = text.lines().collect();
    let (mut found, mut at) = (Vec::new(), 0);
    while let Some(line) = lines.get(at) {
        let end = (at + lines_of_panic(&lines[at..])).min(lines.len());
        if is_marked(line) {
            found.extend(&lines[at..end]);
        }
        at = end;
    }
    if !is_expected && found.is_empty() {
        found.extend(text.lines().rfind(|line| !line.trim().is_empty()));
    }
    let dropped = found.len().saturating_sub(LINES_MAX);
    found[dropped..].iter().map(|line| (*line).to_owned()).collect()
}

/// The last line of a log that is not blank.
pub(super) fn last_line(log: &Path) -> Option<String> {
    let text = read_end(log, 0..u64::MAX);
    text.lines().rfind(|line| !line.trim().is_empty()).map(|line| line.trim().to_owned())
}

/// Returns the number of lines in the message that starts at the first line. Since Rust 1.73, a
/// panic has its location on one line and its text on the next, followed by indented lines. The
/// result exceeds `lines.len()` if the text has not been written yet.
pub(super) fn lines_of_panic(lines: &[&str]) -> usize {
    match lines.first() {
        Some(first) if first.contains(RUST_PANIC) && first.ends_with(':') => {
            2 + lines.iter().skip(2).take_while(|line| line.starts_with(' ')).count()
        }
        _ => 1,
    }
}

/// Reads at most [`SCAN_BYTES`] from the end of a byte range. Returns an empty string if the log
/// cannot be read.
fn read_end(log: &Path, range: Range<u64>) -> String {
    let read = || {
        let mut file = File::open(log)?;
        let end = file.metadata()?.len().min(range.end);
        let start = file.seek(SeekFrom::Start(range.start.max(end.saturating_sub(SCAN_BYTES))))?;
        let mut bytes = Vec::new();
        file.take(end.saturating_sub(start)).read_to_end(&mut bytes)?;
        Ok::<_, std::io::Error>(bytes)
    };
    String::from_utf8_lossy(&read().unwrap_or_default()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_of_this_boot_is_found_and_one_of_an_earlier_boot_is_not() {
        let folder = tempfile::tempdir().unwrap();
        let log = folder.path().join("n1.log");
        let first = "thread 'main' panicked at src/old.rs:1:\n";
        std::fs::write(
            &log,
            format!("{first}started\nthread 'x' panicked at src/a.rs:7:\nno leader\nbye\n"),
        )
        .unwrap();
        let panic = ["thread 'x' panicked at src/a.rs:7:", "no leader"];
        assert_eq!(last_words(&log, first.len() as u64..u64::MAX, true), panic);
        assert_eq!(last_words(&log, first.len() as u64..u64::MAX, false), panic);
        std::fs::write(&log, "fatal: again\n".repeat(30) + "fatal: the last\n").unwrap();
        let many = last_words(&log, 0..u64::MAX, false);
        assert_eq!((many.len(), many[LINES_MAX - 1].as_str()), (LINES_MAX, "fatal: the last"));
        assert!(last_words(&folder.path().join("absent"), 0..u64::MAX, false).is_empty());
    }

    #[test]
    fn an_unexpected_exit_quotes_the_error_or_the_last_line() {
        let folder = tempfile::tempdir().unwrap();
        let log = folder.path().join("n1.log");
        std::fs::write(&log, "started\nerror: the snapshot is damaged\nserved until then\n")
            .unwrap();
        assert_eq!(last_words(&log, 0..u64::MAX, false), ["error: the snapshot is damaged"]);
        assert!(
            last_words(&log, 0..u64::MAX, true).is_empty(),
            "an error line before an expected exit is not a crash"
        );
        std::fs::write(&log, "started\ngiving up: no disk\n\n").unwrap();
        assert_eq!(last_words(&log, 0..u64::MAX, false), ["giving up: no disk"]);
        assert!(last_words(&log, 0..u64::MAX, true).is_empty());
    }
}
