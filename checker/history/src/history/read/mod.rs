//! Reads a file into a [`History`].
//!
//! Chunks of whole lines are parsed in parallel, while the next chunks are read and the previous
//! ones are assembled. Memory therefore holds only a few chunks and the compact history. A file
//! that does not have one event per line is read into memory as a single chunk.

pub(crate) mod assemble;
pub(crate) mod dialects;
pub(crate) mod entry;
pub(crate) mod error;
pub(crate) mod file;
pub(crate) mod formats;
pub(crate) mod line;
pub(crate) mod memory;
pub(crate) mod order;
pub(crate) mod skim;
pub(crate) mod typed;
pub(crate) mod unused;

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use rayon::prelude::*;

use super::{History, steps};
use crate::error::CheckError;
use crate::options::{FailedCas, Format, Options, Progress};
use assemble::{Assembler, ReadMode, Stop};
use entry::KeyLayout;
use error::ParseProblem;
use file::{Rewind, Rewindable};
use formats::records::Refusal;
use formats::records::mapping::Mapping;
use formats::{detect, edn, log, records};
use line::{Chunk, LineError};
use memory::Memory;
use memory::footprint::{self, PARSED_FACTOR};
use memory::limits::Limits;

/// The approximate size of a chunk. It is large enough to amortize a chunk's own tables, and small
/// enough that two batches take little memory.
const CHUNK_BYTES: usize = 1 << 20;

const CHUNKS_PER_THREAD: usize = 4;

/// The maximum line length, so that a file without line breaks cannot exhaust memory.
const LINE_BYTES_MAX: usize = 256 << 20;

/// While a whole text is parsed, memory is reserved for this much of it at a time.
const RESERVED_TEXT_BYTES: usize = 256 << 10;

/// The maximum number of passes over a file. Each pass corrects one assumption about it.
const READINGS_MAX: usize = 8;

/// A history with information about its file.
#[derive(Clone, Debug)]
pub struct Source {
    /// The history.
    pub history: History,
    /// The file format.
    pub format: Format,
    /// The size of the text in bytes.
    pub bytes: u64,
    /// The time to read it, in milliseconds.
    pub parse_ms: f64,
}

/// Reads a history from a file or a pipe. Format, compression and encoding are detected from the
/// content.
///
/// Reading fails if the process has too little memory. Reading transactions also fails if it exceeds
/// the time or memory limit of `options`.
pub fn read(path: &Path, options: &Options) -> Result<Source, CheckError> {
    read_mapped(path, None, options)
}

/// Like [`read`], with a mapping for the fields of a JSON history.
pub fn read_mapped(
    path: &Path,
    mapping: Option<&Mapping>,
    options: &Options,
) -> Result<Source, CheckError> {
    refuse_single_etcd_client(path)?;
    match file::pipe(path)? {
        Some(pipe) => {
            read_mapped_from(&path.display().to_string(), Box::new(pipe), mapping, options)
        }
        None => read_path(path, mapping, options, false),
    }
}

/// etcd's robustness tests write one file per client. One of them alone would show reads of values
/// that nobody wrote.
fn refuse_single_etcd_client(path: &Path) -> Result<(), CheckError> {
    const NAME: &str = "operations.json";
    let is_client = |folder: &Path| {
        folder.file_name().is_some_and(|name| name.to_string_lossy().starts_with("client-"))
            && folder.join(NAME).is_file()
    };
    let absolute = std::path::absolute(path).unwrap_or_default();
    let own = absolute.parent().filter(|folder| path.ends_with(NAME) && is_client(folder));
    let Some(report) = own.and_then(Path::parent) else { return Ok(()) };
    let folders = report.read_dir().into_iter().flatten().flatten();
    if folders.filter(|entry| is_client(&entry.path())).count() < 2 {
        return Ok(());
    }
    let message = format!(
        "this file has the operations of only one client. Check all clients together: \
         cat {}/client-*/{NAME} | whitewater check -",
        report.display()
    );
    Err(CheckError::read(path)(io::Error::new(io::ErrorKind::InvalidData, message)))
}

/// Reads the history of a run. Runs compress their files atomically, so truncation is an error. The
/// limits of `options` do not apply, because the run's other checks need the history too.
pub fn read_file(path: &Path, options: &Options) -> Result<Source, CheckError> {
    read_path(path, None, options, true)
}

fn read_path(
    path: &Path,
    mapping: Option<&Mapping>,
    options: &Options,
    is_run: bool,
) -> Result<Source, CheckError> {
    let file = file::open(path)?;
    let is_compressed = file::uncompressed(path) != path;
    let bytes_total = match file.metadata() {
        Ok(metadata) if !is_compressed => metadata.len(),
        // The uncompressed size is unknown.
        _ => 0,
    };
    let memory = Memory::default();
    Reading { file: path.display().to_string(), options, mapping, memory, bytes_total, is_run }
        .read(file)
}

/// Reads a history from any reader. Error messages use `name` as the file name.
pub fn read_from(
    name: &str,
    input: Box<dyn Read + Send>,
    options: &Options,
) -> Result<Source, CheckError> {
    read_mapped_from(name, input, None, options)
}

/// Like [`read_from`], with a mapping for the fields of a JSON history.
pub fn read_mapped_from(
    name: &str,
    input: Box<dyn Read + Send>,
    mapping: Option<&Mapping>,
    options: &Options,
) -> Result<Source, CheckError> {
    Reading {
        file: name.to_owned(),
        options,
        mapping,
        memory: Memory::default(),
        bytes_total: 0,
        is_run: false,
    }
    .read(Rewindable::new(input))
}

struct Reading<'a> {
    file: String,
    options: &'a Options,
    mapping: Option<&'a Mapping>,
    memory: Memory,
    bytes_total: u64,
    /// Any other file may be a truncated gzip stream, as a killed recorder leaves it.
    is_run: bool,
}

impl Reading<'_> {
    /// Reads a history, and starts again whenever an assumption about the file turns out to be
    /// wrong.
    fn read(&self, mut input: impl Rewind) -> Result<Source, CheckError> {
        let begun = Instant::now();
        let (mut mode, limits) = (ReadMode::default(), Limits::new(self.options));
        for _ in 0..READINGS_MAX {
            match self.once(&mut input, mode, &limits) {
                Err(Stop::Again(other)) => mode = other,
                Err(Stop::Error(mut error)) => {
                    if let CheckError::Malformed { message, .. } = &mut error {
                        message.extend(
                            self.fitting_mapping(&mut input).as_ref().map(records::suggestion),
                        );
                    }
                    return Err(error);
                }
                Ok(mut source) => {
                    source.history.notes.extend(self.unused_option(&source.history));
                    let parse_ms = begun.elapsed().as_secs_f64() * 1e3;
                    return Ok(Source { parse_ms, ..source });
                }
            }
            input.restart().map_err(|error| self.failed(error))?;
        }
        panic!("{}: too many passes; the next would use {mode:?}", self.file);
    }

    /// A mapping for a file that looks like our own format but breaks its rules, for example with
    /// named processes. It is only suggested, because the file may instead be damaged.
    fn fitting_mapping(&self, input: &mut impl Rewind) -> Option<Mapping> {
        input.restart().ok().filter(|()| !self.is_run && self.mapping.is_none())?;
        let (start, input) = file::peek(file::plain(input).ok()?, detect::PEEK_BYTES).ok()?;
        let format = self.options.format.unwrap_or(detect::format(&start));
        if !is_json(format) || records::is_foreign(&start) || steps::has_several(&start) {
            return None;
        }
        match records::parse(&self.all(input).ok()?, &Mapping::default(), &self.memory) {
            Ok(parsed) => Some(parsed.origins.mapping),
            Err(Refusal::Invalid(_, suggested)) => suggested,
            Err(Refusal::Memory(_)) => None,
        }
    }

    fn unused_option(&self, history: &History) -> Option<String> {
        let meaning = self.options.failed_cas?.word();
        history.unexplained_cas_failures.is_empty().then(|| {
            format!("--failed-cas {meaning} had no effect, because no cas failed without a reason")
        })
    }

    fn once(
        &self,
        input: &mut impl Rewind,
        mode: ReadMode,
        limits: &Limits,
    ) -> Result<Source, Stop> {
        let is_cut = AtomicBool::new(false);
        let (start, input) = file::plain_until_cut(input, (!self.is_run).then_some(&is_cut))
            .and_then(|text| file::peek(text, detect::PEEK_BYTES))
            .map_err(|error| self.failed(error))?;
        let detected = detect::format(&start);
        let format = self.options.format.unwrap_or(detected);
        if self.mapping.is_some() && !is_json(format) {
            let message =
                format!("--map applies only to JSON, but the format is {}", format.word());
            return Err(self.failed(io::Error::new(io::ErrorKind::InvalidData, message)).into());
        }
        if self.mapping.is_some() || is_json(format) && !self.is_run && records::is_foreign(&start)
        {
            return self.records(input, format, &is_cut);
        }
        let failed_cas = self.options.failed_cas.unwrap_or(format.failed_cas());
        let is_whole = mode.is_whole || detect::is_whole(format, &start);
        let mode = ReadMode {
            is_mismatch: failed_cas == FailedCas::Mismatch,
            is_sorted: mode.is_sorted || is_whole,
            is_whole,
            ..mode
        };
        let has_steps = mode.keys == KeyLayout::InSteps || steps::has_several(&start);
        let limits = (has_steps && !self.is_run).then_some(limits);
        let input: Box<dyn Read + Send> = match limits {
            Some(limits) => Box::new(limits.apply(input, is_whole)),
            None => Box::new(input),
        };
        let mut assembler = Assembler::new(&self.file, mode);
        let (bytes, tail) = if is_whole {
            (self.whole(input, &mut assembler, (format, mode), limits)?, None)
        } else {
            let mut lines = Lines::new(input, &is_cut, &self.memory);
            self.lines(&mut lines, &mut assembler, (format, mode))?;
            (lines.bytes, lines.tail)
        };
        let mut history = assembler.finish(&self.options.initial, &self.memory)?;
        history.reading_time = limits.map(Limits::used).unwrap_or_default();
        history.notes.extend(
            tail.map(|(behind, what)| {
                format!("the last line ({}) {what}", history.events + behind)
            }),
        );
        if is_cut.load(Ordering::Relaxed) {
            let note = "the compressed file is truncated, probably because the recorder was \
                        killed. Only the events before that point were checked";
            history.notes.push(note.to_owned());
        }
        Ok(Source { history, format, bytes, parse_ms: 0.0 })
    }

    /// Reads a JSON history through a mapping.
    fn records(
        &self,
        input: impl Read,
        format: Format,
        is_cut: &AtomicBool,
    ) -> Result<Source, Stop> {
        let text = self.all(input).map_err(|error| self.failed(error))?;
        if is_cut.load(Ordering::Relaxed) {
            let message = "the compressed file is truncated. A history with one record per \
                           operation must be complete, because a missing write looks like a violation";
            return Err(self.failed(io::Error::new(io::ErrorKind::InvalidData, message)).into());
        }
        let parsed =
            records::parse(&text, self.mapping.unwrap_or(&Mapping::default()), &self.memory);
        let mut parsed = parsed.map_err(|refusal| match refusal {
            Refusal::Memory(error) => self.failed(error),
            Refusal::Invalid(LineError { line, column, message }, _) => {
                let (file, line, column) = (self.file.clone(), line.into(), column.into());
                CheckError::Malformed { file, line, column, message }
            }
        })?;
        let bytes = text.len() as u64;
        parsed.origins.text = text;
        let is_mismatch = self
            .options
            .failed_cas
            .map_or(!parsed.marks_mismatches, |it| it == FailedCas::Mismatch);
        let mode = ReadMode { is_mismatch, keys: KeyLayout::Apart, ..ReadMode::default() };
        let (mut assembler, operations) = (Assembler::new(&self.file, mode), parsed.operations);
        assembler.take_ordered(
            parsed.tables,
            operations.count(),
            || operations.into_events(),
            &self.memory,
        )?;
        let mut history = assembler.finish(&self.options.initial, &self.memory)?;
        history.notes.splice(..0, parsed.notes);
        history.origins = Some(parsed.origins.into());
        history.previous = parsed.previous;
        if parsed.is_empty_absent {
            history.replace_with_null(&"".into());
            history.reindex();
        }
        Ok(Source { history, format, bytes, parse_ms: 0.0 })
    }

    /// Reads all of a text into memory.
    fn all(&self, mut input: impl Read) -> io::Result<Vec<u8>> {
        let mut text = Vec::new();
        // The extra byte shows that the file has ended, without another allocation.
        let mut more = usize::try_from(self.bytes_total).unwrap_or(0).min(LINE_BYTES_MAX) + 1;
        loop {
            let _reserved = self.memory.reserve(text.len() + more)?;
            text.try_reserve_exact(more)?;
            if input.by_ref().take(more as u64).read_to_end(&mut text)? < more {
                return Ok(text);
            }
            more = text.len().max(CHUNK_BYTES);
        }
    }

    /// Reads a text that does not have one event per line, and returns its size.
    fn whole(
        &self,
        input: impl Read,
        assembler: &mut Assembler,
        (format, mode): (Format, ReadMode),
        limits: Option<&Limits>,
    ) -> Result<u64, Stop> {
        let text = self.all(input).map_err(|error| self.failed(error))?;
        let notation = if format == Format::Edn { &edn::NOTATION } else { &detect::JSON };
        let tree = footprint::tree_bytes(&text, b"process", separator(format));
        let more = PARSED_FACTOR * RESERVED_TEXT_BYTES.min(text.len()) + tree / 2;
        let (mut reserved_until, mut reserved) = (0, Ok(()));
        let mut may_go_on = |chunk: &Chunk, at: usize| {
            if at >= reserved_until {
                reserved = self.memory.reserve(footprint::growth(chunk.tables(), more)).map(drop);
                reserved_until = at + RESERVED_TEXT_BYTES;
                reserved.as_ref().map_err(|_| ParseProblem::OutOfMemory)?;
            }
            limits.map_or(Ok(()), |it| it.check_time(at as u64).map_err(ParseProblem::Limit))
        };
        let chunk = detect::parse(&text, mode.keys, notation, &mut may_go_on);
        reserved.map_err(|error| self.failed(error))?;
        let bytes = text.len() as u64;
        drop(text);
        assembler.take(Chunk { tree_bytes: tree, ..chunk }, &self.memory)?;
        Ok(bytes)
    }

    fn lines(
        &self,
        lines: &mut Lines<'_>,
        assembler: &mut Assembler,
        (format, mode): (Format, ReadMode),
    ) -> Result<(), Stop> {
        let take_line = match format {
            Format::Edn => edn::line,
            Format::Log if mode.needs_prefix => log::prefixed_line,
            Format::Log => log::line,
            Format::Jsonl | Format::Json => Chunk::line,
        };
        let mut take = |chunk: Chunk| {
            let is_bad = chunk.error.is_some();
            match assembler.take(chunk, &self.memory) {
                // The error may only mean that a map spans several lines.
                Err(Stop::Error(CheckError::Malformed { .. }))
                    if is_bad && format == Format::Edn =>
                {
                    let keys = KeyLayout::Unsure;
                    Err(Stop::Again(ReadMode { is_whole: true, keys, ..mode }))
                }
                taken => taken,
            }
        };
        let batch_chunks = CHUNKS_PER_THREAD * rayon::current_num_threads();
        let mut parsed: Vec<Chunk> = Vec::new();
        let mut batch = lines.batch(batch_chunks).map_err(|error| self.failed(error))?;
        while !batch.is_empty() {
            let parse = |piece: &Vec<u8>| {
                let tree = footprint::tree_bytes(piece, b"\n", separator(format));
                let tables = PARSED_FACTOR * piece.len().min(2 * CHUNK_BYTES);
                let _reserved = self.memory.reserve(tables + tree)?;
                Ok(Chunk { tree_bytes: tree, ..Chunk::from_lines(piece, mode.keys, take_line) })
            };
            let (next_parsed, next_batch) = rayon::join(
                || batch.par_iter().map(parse).collect::<io::Result<Vec<Chunk>>>(),
                || -> Result<_, Stop> {
                    parsed.drain(..).try_for_each(&mut take)?;
                    Ok(lines.batch(batch_chunks).map_err(|error| self.failed(error))?)
                },
            );
            batch = next_batch?;
            parsed = next_parsed.map_err(|error| self.failed(error))?;
            if let Some(progress) = &self.options.progress {
                let (bytes, bytes_total) = (lines.bytes, self.bytes_total);
                progress.report(Progress::Reading { bytes, bytes_total });
            }
        }
        parsed.into_iter().try_for_each(take)
    }

    fn failed(&self, source: io::Error) -> CheckError {
        CheckError::Read { path: self.file.clone().into(), source }
    }
}

/// The byte between the members of a list.
fn separator(format: Format) -> u8 {
    if is_json(format) { b',' } else { b' ' }
}

fn is_json(format: Format) -> bool {
    matches!(format, Format::Jsonl | Format::Json)
}

/// Splits a stream into chunks at line breaks.
struct Lines<'a> {
    input: Box<dyn Read + Send + 'a>,
    /// The start of a line whose end has not been read yet.
    carry: Vec<u8>,
    bytes: u64,
    ended: bool,
    /// The stream is known to be truncated.
    is_cut: &'a AtomicBool,
    memory: &'a Memory,
    /// A remark about the last line, with that line's distance from the last position.
    tail: Option<(u64, &'static str)>,
}

impl<'a> Lines<'a> {
    fn new(input: Box<dyn Read + Send + 'a>, is_cut: &'a AtomicBool, memory: &'a Memory) -> Self {
        Lines { input, carry: Vec::new(), bytes: 0, ended: false, is_cut, memory, tail: None }
    }

    /// The next chunks. A chunk with a long line counts as several.
    fn batch(&mut self, pieces: usize) -> io::Result<Vec<Vec<u8>>> {
        let (mut batch, mut size) = (Vec::with_capacity(pieces), 0);
        while size < pieces
            && let Some(piece) = self.piece()?
        {
            size += (piece.len() / CHUNK_BYTES).max(1);
            batch.push(piece);
        }
        Ok(batch)
    }

    /// The next chunk: whole lines, or a last line without a line break.
    fn piece(&mut self) -> io::Result<Option<Vec<u8>>> {
        let mut bytes = std::mem::take(&mut self.carry);
        while !self.ended {
            let is_full = bytes.capacity() - bytes.len() < CHUNK_BYTES;
            let growth = if is_full { 2 * bytes.capacity() } else { 0 };
            let _reserved = self.memory.reserve(growth + CHUNK_BYTES)?;
            bytes.try_reserve(CHUNK_BYTES)?;
            let (known, wanted) = (bytes.len(), CHUNK_BYTES as u64);
            let read = (&mut self.input).take(wanted).read_to_end(&mut bytes)?;
            self.bytes += read as u64;
            self.ended = (read as u64) < wanted;
            if let Some(end) = memchr::memrchr(b'\n', &bytes[known..]) {
                self.carry = bytes.split_off(known + end + 1);
                return Ok(Some(bytes));
            }
            if bytes.len() > LINE_BYTES_MAX {
                let message = format!("a line is longer than {} MiB", LINE_BYTES_MAX >> 20);
                return Err(io::Error::new(io::ErrorKind::InvalidData, message));
            }
        }
        if bytes.is_empty() {
            return Ok(None);
        }
        // The line has no line break, so the recorder may have been killed while writing it.
        let is_only = bytes.len() as u64 == self.bytes;
        let value = log::value(&bytes);
        let looks_cut = !is_only && (is_cut(&bytes) || value.is_some_and(<[u8]>::is_empty));
        if looks_cut || self.is_cut.load(Ordering::Relaxed) {
            self.tail = Some((1, "is incomplete and was ignored"));
            return Ok(None);
        }
        let is_word = bytes.last().is_some_and(u8::is_ascii_alphanumeric);
        if is_word && value.is_some_and(|value| value != b"nil") {
            self.tail = Some((0, "has no line break, so its value may be incomplete"));
        }
        Ok(Some(bytes))
    }
}

/// Whether a line has an unclosed bracket or string, or zero bytes where data never reached the
/// disk.
fn is_cut(line: &[u8]) -> bool {
    let mut rest = line;
    while let Some(at) = rest.iter().position(|byte| matches!(byte, b'{' | b'[' | b'"')) {
        match detect::length(&rest[at..]) {
            Some(length) => rest = &rest[at + length..],
            None => return true,
        }
    }
    line.contains(&0)
}

/// The history files in a Jepsen store folder, best first. The EDN file has exact values, the text
/// file has only the events, and the log mixes them with other output. Each may be compressed.
const STORED: [&str; 3] = ["history.edn", "history.txt", "jepsen.log"];

/// The history file of a Jepsen store folder. Returns `None` if there is none.
pub fn in_store(folder: &Path) -> Option<PathBuf> {
    if !folder.is_dir() {
        return None;
    }
    let names = STORED.iter().map(|name| folder.join(name));
    let forms = |name: PathBuf| [name.clone(), file::compressed(&name)];
    names.flat_map(forms).find(|path| path.is_file())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::linear::search::headroom::Limit;

    #[test]
    fn every_format_stops_before_memory_runs_out() {
        let long = "1, ".repeat(400_000);
        let json = format!(r#"{{"process":0,"type":"invoke","f":"write","value":[{long}1]}}"#);
        let edn = format!("{{:process 0 :type :invoke :f :write :value [{long}]}}");
        for text in [
            format!("{json}\n"),
            format!("[{json}]"),
            format!("{edn}\n"),
            format!("[{edn}]"),
            format!("0 :invoke :write [{long}]\n"),
            format!(
                r#"{{"call":0,"input":{{"op":"get"}}}} {{"call":1,"input":{{"op":"put","value":[{long}1]}}}}"#
            ),
        ] {
            let read = |memory| {
                let (file, options) = ("file".to_owned(), &Options::default());
                let reading =
                    Reading { file, options, mapping: None, memory, bytes_total: 0, is_run: false };
                reading.read(Rewindable::new(text.as_bytes())).map(|_| ())
            };
            let error = read(Memory::new(|| vec![(Limit::Cgroup, 50 << 20)])).unwrap_err();
            assert!(error.to_string().contains("limit of the cgroup"), "{error}");
            read(Memory::new(|| vec![(Limit::Cgroup, 400 << 20)])).unwrap();
        }
    }

    #[test]
    fn the_best_file_of_a_store_is_its_history() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str| std::fs::write(folder.path().join(name), "").unwrap();
        assert_eq!(in_store(folder.path()), None);
        write("jepsen.log");
        assert_eq!(in_store(folder.path()), Some(folder.path().join("jepsen.log")));
        write("history.edn.gz");
        assert_eq!(in_store(folder.path()), Some(folder.path().join("history.edn.gz")));
        write("history.edn");
        assert_eq!(in_store(folder.path()), Some(folder.path().join("history.edn")));
        assert_eq!(in_store(&folder.path().join("history.edn")), None);
    }
}
