//! Limits the size of node logs, and scans them for panics and other lines that match the target's
//! `panics` patterns.
//!
//! Logs are scanned throughout the run. Most panic messages have no timestamp, so the time of the
//! scan is used instead.

use std::fs::{File, OpenOptions};
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use nix::fcntl::{FallocateFlags, fallocate};
use nix::unistd::{Whence, lseek};
use regex::bytes::RegexSet;
use whitewater_checker::fact::Fact;
use whitewater_checker::observation::ProcessChange;

use super::excuses::Excuses;
pub(super) use super::last_words::{ERROR, last_line, last_words, lines_of_panic};
use super::{Cluster, node_name};

/// If a log uses more disk space than this, its beginning is discarded.
const LOG_BYTES_MAX: u64 = 1 << 30;
/// How much of the end of such a log is kept.
const KEPT_BYTES: u64 = 256 << 20;
/// The unit of [`MetadataExt::blocks`].
const BLOCK_BYTES: u64 = 512;
/// The most that one scan reads.
const READ_BYTES: u64 = 1 << 20;
/// The most matching lines that are reported for one log.
const COMPLAINTS_MAX: usize = 5;

/// Punches a hole at the start of a log that uses more than `bytes_max`, which does not disturb the
/// writer. Returns whether it did so.
fn bound(log: &Path, bytes_max: u64) -> io::Result<bool> {
    let metadata = log.metadata()?;
    if metadata.blocks() * BLOCK_BYTES <= bytes_max {
        return Ok(false);
    }
    let file = OpenOptions::new().write(true).open(log)?;
    let kept = KEPT_BYTES.min(bytes_max / 2);
    let gone = i64::try_from(metadata.len().saturating_sub(kept)).unwrap_or(i64::MAX);
    let hole = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
    fallocate(&file, hole, 0, gone)?;
    Ok(true)
}

/// Opens a log for reading, positioned after any discarded beginning.
pub(crate) fn open_log(log: &Path) -> io::Result<BufReader<File>> {
    let file = File::open(log)?;
    // This fails if the file is empty or the file system does not support it. Reading then starts
    // at offset 0.
    let _ = lseek(&file, 0, Whence::SeekData);
    Ok(BufReader::new(file))
}

#[derive(Debug, Default)]
pub(super) struct LogScanner {
    /// The patterns of lines that indicate a broken node; `None` before the first scan.
    patterns: Option<RegexSet>,
    /// The log has been scanned up to this offset.
    offset: u64,
    complaints: Vec<String>,
    /// Whether the beginning of the log was discarded.
    is_cut: bool,
    /// Whether some of the log was discarded before it was scanned.
    is_unread: bool,
}

impl LogScanner {
    /// Scans the next part of the log and returns the new matching lines, each joined with its
    /// continuation lines. `is_over` says that nothing more will be written.
    fn scan(&mut self, log: &Path, excuses: &Excuses, is_over: bool) -> io::Result<Vec<String>> {
        let patterns = self.patterns.clone().unwrap_or_default();
        if patterns.is_empty() || self.complaints.len() >= COMPLAINTS_MAX {
            return Ok(Vec::new());
        }
        let (mut file, mut bytes) = (File::open(log)?, Vec::new());
        let offset = i64::try_from(self.offset).unwrap_or(i64::MAX);
        let data =
            lseek(&file, offset, Whence::SeekData).ok().and_then(|at| u64::try_from(at).ok());
        self.is_unread |= data > Some(self.offset);
        self.offset = data.unwrap_or(self.offset);
        file.seek(SeekFrom::Start(self.offset))?;
        file.take(READ_BYTES).read_to_end(&mut bytes)?;
        let is_more = bytes.len() as u64 == READ_BYTES;
        let mut lines: Vec<&[u8]> = bytes.split_inclusive(|byte| *byte == b'\n').collect();
        // An incomplete line is read again in the next scan, unless it is longer than a whole scan.
        let is_whole = bytes.ends_with(b"\n") || if is_more { lines.len() == 1 } else { is_over };
        if !is_whole {
            lines.pop();
        }
        let (mut at, before) = (0, self.complaints.len());
        while at < lines.len() && self.complaints.len() < COMPLAINTS_MAX {
            let mut taken = 1;
            // Strip the line ending so that `$` matches.
            if patterns.is_match(lines[at].trim_ascii_end()) {
                let rest = lines[at..].concat();
                let rest = String::from_utf8_lossy(&rest);
                let rest: Vec<&str> = rest.lines().collect();
                taken = lines_of_panic(&rest);
                if taken > rest.len() && !is_over {
                    break;
                }
                taken = taken.min(rest.len());
                let words: Vec<&str> = rest[..taken].iter().map(|line| line.trim()).collect();
                match excuses.covers(self.offset + lines[at].len() as u64 - 1) {
                    Some(true) => {}
                    None if !is_over => break,
                    Some(false) | None => self.complaints.push(words.join(" ")),
                }
            }
            self.offset += lines[at..at + taken].iter().map(|line| line.len() as u64).sum::<u64>();
            at += taken;
        }
        Ok(self.complaints[before..].to_vec())
    }
}

impl Cluster {
    /// Records new lines of a node's log that match the `panics` patterns, and limits the size of
    /// the log.
    pub(crate) fn scan_and_trim_log(&self, number: u32) {
        let node = self.node(number);
        let (log, mut read) = (node.setup().log, node.log());
        if read.patterns.is_none() {
            // An invalid pattern is reported at the end of the run.
            read.patterns = RegexSet::new(self.target.profile().panics).ok();
        }
        // After a read error, the final scan tries again.
        self.record_matches(number, &read.scan(&log, &node.excuses, false).unwrap_or_default());
        // If the file system cannot punch holes, the log keeps growing.
        if matches!(bound(&log, LOG_BYTES_MAX), Ok(true)) && !read.is_cut {
            read.is_cut = true;
            let most = LOG_BYTES_MAX >> 30;
            let text =
                format!("the log of n{number} exceeded {most} GiB, so its beginning was discarded");
            self.recorder.event(Fact::Note { text }.event());
        }
    }

    /// Scans the rest of all logs for these patterns and records the matches. Returns all matches
    /// of the run, such as `n2: panic: …`.
    pub(crate) fn finish_log_scan(&self, patterns: &[String]) -> Vec<String> {
        let mut reported = Vec::new();
        let unread = |why: String| {
            let reason = format!("could not search for the `panics` patterns in {why}");
            self.recorder.event(Fact::Incomplete { reason }.event());
        };
        let patterns = match RegexSet::new(patterns) {
            Ok(patterns) => patterns,
            Err(error) => {
                unread(format!("the logs: {error}"));
                return reported;
            }
        };
        for number in self.numbers().filter(|number| self.child(*number).is_some()) {
            let node = self.node(number);
            let (log, mut read) = (node.setup().log, node.log());
            read.patterns = Some(patterns.clone());
            loop {
                let before = read.offset;
                match read.scan(&log, &node.excuses, true) {
                    Ok(news) => self.record_matches(number, &news),
                    Err(error) => unread(format!("the log of n{number}: {error}")),
                }
                if read.offset == before {
                    break;
                }
            }
            if read.is_unread {
                unread(format!(
                    "part of the log of n{number}: it grew too fast and was discarded before it \
                     was read"
                ));
            }
            let name = node_name(number);
            reported.extend(read.complaints.iter().map(|line| format!("{name}: {line}")));
        }
        reported
    }

    fn record_matches(&self, number: u32, lines: &[String]) {
        let pid = self.child(number).map(|child| child.pid()).unwrap_or_default();
        for line in lines {
            let change = ProcessChange::Complained { line: line.clone() };
            self.recorder.process(&node_name(number), pid, change);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn an_oversized_log_loses_its_beginning_and_stays_writable() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("n1.log");
        let mut log = OpenOptions::new().append(true).create(true).open(&path).unwrap();
        let line = [b'x'; 4_095].iter().chain(b"\n").copied().collect::<Vec<u8>>();
        (0..100).for_each(|_| log.write_all(&line).unwrap());
        assert!(!bound(&path, 1 << 20).unwrap());
        (0..400).for_each(|_| log.write_all(&line).unwrap());
        log.sync_all().unwrap();
        assert!(bound(&path, 1 << 20).unwrap());
        log.write_all(b"data corruption at 7\n").unwrap();
        log.sync_all().unwrap();
        let metadata = path.metadata().unwrap();
        assert_eq!(metadata.len(), 500 * 4_096 + 21);
        assert!(metadata.blocks() * BLOCK_BYTES < 1 << 20);
        let mut read = reading(&["^panic: ", "data corruption"]);
        assert_eq!(
            read.scan(&path, &Excuses::new(path.clone()), true).unwrap(),
            ["data corruption at 7"]
        );
        assert!(read.is_unread, "the discarded part was never scanned");
    }

    #[test]
    fn only_panics_between_a_failed_sync_and_the_restart_are_excused() {
        for is_read_at_once in [true, false] {
            let folder = tempfile::tempdir().unwrap();
            let path = folder.path().join("n1.log");
            let mut log = File::create(&path).unwrap();
            let (mut read, excuses) = (reading(&["^panic: "]), Excuses::new(path.clone()));
            let mut write = |text: &str| {
                log.write_all(text.as_bytes()).unwrap();
                if is_read_at_once {
                    read.scan(&path, &excuses, false).unwrap();
                }
            };
            write("panic: before\n");
            excuses.begin();
            write(&"panic: commit failed\n".repeat(COMPLAINTS_MAX));
            let unexcused = 0..excuses.current_start().unwrap();
            assert_eq!(last_words(&path, unexcused, true), ["panic: before"]);
            excuses.end();
            write("panic: after the restart: input/output error\n");
            for (has_sync_failed, line) in [(true, "panic: sync\n"), (false, "panic: index\n")] {
                excuses.begin_provisionally();
                write(line);
                excuses.decide(has_sync_failed);
                assert_eq!(excuses.current_start().is_some(), has_sync_failed);
                excuses.end();
            }
            read.scan(&path, &excuses, true).unwrap();
            let after = "panic: after the restart: input/output error";
            assert_eq!(read.complaints, ["panic: before", after, "panic: index"]);
        }
    }

    fn reading(patterns: &[&str]) -> LogScanner {
        LogScanner { patterns: Some(RegexSet::new(patterns).unwrap()), ..LogScanner::default() }
    }

    #[test]
    fn only_lines_that_fit_a_pattern_are_complaints() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("n1.log");
        std::fs::write(&path, "no panic: all is well\npanic: x\nbye\n").unwrap();
        for pattern in ["^panic: ", "^panic: x$"] {
            assert_eq!(
                reading(&[pattern]).scan(&path, &Excuses::new(path.clone()), true).unwrap(),
                ["panic: x"],
                "{pattern}"
            );
        }
        assert!(reading(&[]).scan(&path, &Excuses::new(path.clone()), true).unwrap().is_empty());
        std::fs::write(&path, "panic: y\n".repeat(9)).unwrap();
        assert_eq!(
            reading(&["^panic: "]).scan(&path, &Excuses::new(path.clone()), true).unwrap().len(),
            COMPLAINTS_MAX
        );
    }

    #[test]
    fn a_panic_written_in_pieces_is_reported_once_with_its_message() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("n1.log");
        let mut log = OpenOptions::new().append(true).create(true).open(&path).unwrap();
        let mut read = reading(&["^thread '.*' .*panicked at "]);
        let mut written = |text: &str, is_over: bool| {
            log.write_all(text.as_bytes()).unwrap();
            read.scan(&path, &Excuses::new(path.clone()), is_over).unwrap()
        };
        let nothing: [&str; 0] = [];
        assert_eq!(written("started\nthread 'raft' pan", false), nothing);
        assert_eq!(
            written("icked at src/node.rs:7:1:\n", false),
            nothing,
            "the panic message has not been written yet"
        );
        let reported =
            "thread 'raft' panicked at src/node.rs:7:1: assertion failed left: 1 right: 2";
        assert_eq!(
            written("assertion failed\n  left: 1\n right: 2\nnote: run\n", false),
            [reported]
        );
        assert_eq!(written("serves on\n", false), nothing, "the panic is reported only once");
        // The log ends in the middle of a panic.
        let last = "thread 'x' panicked at src/y.rs:1:";
        assert_eq!(written(last, false), nothing);
        assert_eq!(written("", true), [last]);
    }
}
