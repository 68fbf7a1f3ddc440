//! Reads the stored events of a run, and merges the bundled server's trace files by time.
//!
//! Each file is read in batches of lines that are parsed in parallel, so only a few thousand lines
//! are in memory however long the files are. A node's own lines keep their order, whatever their
//! timestamps.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::BufRead;
use std::path::{Path, PathBuf};

use memchr::memmem;
use rayon::prelude::*;
use serde::de::DeserializeOwned;
use whitewater_history::CheckError;
use whitewater_history::internal::file::{self, Plain};
use whitewater_history::internal::without_location;
use whitewater_raft::event::{Event, Record};

use super::finding::{LineLocation, name};
use crate::recording::raft_event::EventRecord;
use crate::recording::raft_event::problem::SourceProblem;
use crate::store::run_folder::{EVENTS, TRACES, source_file, traces};

/// The lines that are parsed at a time: enough to keep all cores busy, and few enough to need
/// little memory.
const BATCH_LINES: usize = 8_192;

/// The maximum length of a line. A normal trace line has a few hundred bytes.
const LINE_BYTES_MAX: u64 = 16 << 20;

/// The trace files of a run, ordered by name.
pub(crate) struct TraceFiles {
    readers: Vec<Reader<Record>>,
}

impl TraceFiles {
    /// Opens every `*.jsonl` file in a run's `trace` folder. Returns `None` if there are none.
    pub(crate) fn open(folder: &Path) -> Result<Option<TraceFiles>, CheckError> {
        let paths = traces(folder).map_err(CheckError::read(&folder.join(TRACES)))?;
        if paths.is_empty() {
            return Ok(None);
        }
        let paths = paths.iter().map(|trace| trace.path(folder));
        let is_boot = |record: &Record| matches!(record.event, Event::Boot { .. });
        let readers = paths.map(|path| Reader::open(path, is_boot)).collect::<Result<_, _>>()?;
        Ok(Some(TraceFiles { readers }))
    }

    /// The paths of the files, indexed by file number.
    pub(crate) fn paths(&self) -> Vec<PathBuf> {
        self.readers.iter().map(|reader| reader.path.clone()).collect()
    }
}

impl Iterator for TraceFiles {
    type Item = Result<(LineLocation, Record), CheckError>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut earliest: Option<(u64, usize)> = None;
        for (file, reader) in self.readers.iter_mut().enumerate() {
            match reader.peek().map(|next| next.map(|record| record.time_ns)) {
                Err(error) => return Some(Err(error)),
                Ok(Some(time_ns)) if earliest.is_none_or(|(known, _)| time_ns < known) => {
                    earliest = Some((time_ns, file));
                }
                Ok(_) => {}
            }
        }
        let (_, file) = earliest?;
        let (line, record) = self.readers[file].parsed.pop_front()?;
        let location = LineLocation { file: u32::try_from(file).unwrap_or(u32::MAX), line };
        Some(Ok((location, record)))
    }
}

/// An event and its line, or the error that ended the input.
pub(crate) type ReadEvent = Result<(LineLocation, EventRecord), CheckError>;

/// The events of a third-party server, if the run has any. `file` is the number of their file.
pub(crate) fn stored_events(
    folder: &Path,
    file: u32,
) -> Result<Option<impl Iterator<Item = ReadEvent>>, CheckError> {
    let path = EVENTS.path(folder);
    if !path.exists() {
        return Ok(None);
    }
    let mut reader = Reader::open(path, |_| false)?;
    Ok(Some(std::iter::from_fn(move || {
        if let Err(error) = reader.peek() {
            return Some(Err(error));
        }
        let (line, record) = reader.parsed.pop_front()?;
        Some(Ok((LineLocation { file, line }, record)))
    })))
}

struct Reader<T> {
    path: PathBuf,
    input: Plain,
    lines_read: u32,
    parsed: VecDeque<(u32, T)>,
    is_boot: fn(&T) -> bool,
    /// The error for a line that could not be parsed. A node that is killed while writing leaves
    /// such a line, so it is allowed at the end of the file and before a boot line (the server
    /// terminates the line when it restarts).
    torn: Option<CheckError>,
    ended: bool,
}

impl<T: DeserializeOwned + Send> Reader<T> {
    fn open(path: PathBuf, is_boot: fn(&T) -> bool) -> Result<Reader<T>, CheckError> {
        let (input, parsed) = (file::text(&path)?, VecDeque::new());
        Ok(Reader { path, input, lines_read: 0, parsed, is_boot, torn: None, ended: false })
    }

    /// The next record.
    fn peek(&mut self) -> Result<Option<&T>, CheckError> {
        while self.parsed.is_empty() && !self.ended {
            self.refill()?;
        }
        Ok(self.parsed.front().map(|(_, record)| record))
    }

    fn refill(&mut self) -> Result<(), CheckError> {
        let mut lines = Vec::with_capacity(BATCH_LINES);
        while lines.len() < BATCH_LINES && !self.ended {
            let mut line = Vec::new();
            read_line(&mut self.input, &mut line).map_err(CheckError::read(&self.path))?;
            self.ended = line.is_empty();
            lines.push(line);
        }
        let first = self.lines_read + 1;
        self.lines_read += u32::try_from(lines.len()).unwrap_or(u32::MAX);
        let results: Vec<_> =
            lines.par_iter().map(|line| serde_json::from_slice::<T>(line)).collect();
        for ((text, result), number) in lines.iter().zip(results).zip(first..) {
            if text.iter().all(u8::is_ascii_whitespace) {
                continue;
            }
            let boots = result.as_ref().is_ok_and(self.is_boot);
            if let Some(torn) = self.torn.take().filter(|_| !boots) {
                return Err(torn);
            }
            match result {
                Ok(record) => self.parsed.push_back((number, record)),
                Err(error) => {
                    self.torn = Some(CheckError::Malformed {
                        file: self.path.display().to_string(),
                        line: number.into(),
                        column: error.column() as u64,
                        message: format!("expected a trace line: {}", without_location(&error)),
                    });
                }
            }
        }
        Ok(())
    }
}

fn read_line(input: &mut impl BufRead, line: &mut Vec<u8>) -> std::io::Result<()> {
    use std::io::Read;
    line.reserve(256);
    let read = input.take(LINE_BYTES_MAX).read_until(b'\n', line)?;
    if read as u64 == LINE_BYTES_MAX {
        let message = format!("a line is longer than {} MiB", LINE_BYTES_MAX >> 20);
        return Err(std::io::Error::new(std::io::ErrorKind::InvalidData, message));
    }
    Ok(())
}

/// Reads evidence lines again, and formats each as `trace/n1.jsonl:12: {...}`.
pub(crate) fn fetch(
    paths: &[PathBuf],
    locations: &BTreeSet<LineLocation>,
) -> Result<BTreeMap<LineLocation, String>, CheckError> {
    let mut texts = BTreeMap::new();
    for (number, path) in (0..).zip(paths) {
        let wanted: Vec<LineLocation> =
            locations.iter().copied().filter(|at| at.file == number).collect();
        if wanted.is_empty() {
            continue;
        }
        let mut input = file::text(path)?;
        let (mut at, rewritten) = (0, rewritten_files(path));
        for location in wanted {
            let mut line = Vec::new();
            while at < location.line {
                line.clear();
                read_line(&mut input, &mut line).map_err(CheckError::read(path))?;
                at += 1;
            }
            let own = || {
                let text = String::from_utf8_lossy(&line);
                format!("{}:{}: {}", short(path), location.line, text.trim_end())
            };
            texts.insert(location, original(path, &line, &rewritten).unwrap_or_else(own));
        }
    }
    Ok(texts)
}

/// If `path` holds a run's stored events, the servers' files whose line numbers have changed since
/// they were read.
fn rewritten_files(path: &Path) -> BTreeSet<String> {
    let mut files = BTreeSet::new();
    let Some(folder) = path.parent().filter(|it| EVENTS.path(it) == path) else { return files };
    let has_problem = memmem::Finder::new(b"\"problem\":");
    EVENTS.each_line(folder, &mut Vec::new(), |line| {
        let record = has_problem.find(line).and_then(|_| serde_json::from_slice(line).ok());
        let is_truncation =
            |it: &EventRecord| it.event.problem.as_deref() == Some(&SourceProblem::Truncated);
        files.extend(record.filter(is_truncation).as_ref().and_then(file_of));
        true
    });
    files
}

fn file_of(record: &EventRecord) -> Option<String> {
    source_file(record.source, &name(record.node), record.boot)
}

/// The line of a server's log or trace that a stored event came from, if it is still there.
fn original(path: &Path, stored: &[u8], rewritten: &BTreeSet<String>) -> Option<String> {
    const CHARS_MAX: usize = 600;
    let record: EventRecord = serde_json::from_slice(stored).ok()?;
    let name = file_of(&record).filter(|name| !rewritten.contains(name))?;
    let (mut input, mut line) = (file::text(&path.with_file_name(&name)).ok()?, Vec::new());
    for _ in 0..record.line {
        line.clear();
        read_line(&mut input, &mut line).ok().filter(|()| !line.is_empty())?;
    }
    let text = String::from_utf8_lossy(line.trim_ascii());
    let text: String = text.chars().filter(|it| !it.is_control()).take(CHARS_MAX).collect();
    (!text.is_empty()).then(|| format!("{name}:{}: {text}", record.line))
}

/// A file's path within its run folder, without any compression suffix.
fn short(path: &Path) -> String {
    let path = file::uncompressed(path);
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    match path.parent().and_then(Path::file_name) {
        Some(parent) if parent == TRACES => format!("{TRACES}/{name}"),
        _ => name.into_owned(),
    }
}
