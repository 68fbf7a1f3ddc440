//! Reads the JSON lines of a workload whose calls do not fit into a history.
//!
//! The text goes through the same steps as a history. A workload that defines its [`TypedLine`] thus gets the same
//! handling of encodings, blank lines, truncation, memory limits, progress and unknown fields.

use std::io::{self, BufRead, Read};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use rayon::prelude::*;
use serde::de::DeserializeOwned;

use super::memory::footprint::{self, PARSED_FACTOR, Table};
use super::memory::{self, Memory};
use super::unused::{Unused, UnusedInput};
use super::{CHUNKS_PER_THREAD, Lines, file};
use crate::error::{CheckError, without_location};
use crate::options::{Options, Progress};

/// One line of a workload's file.
pub trait TypedLine: DeserializeOwned + Send {
    /// The typical memory for a line and its part of the checker's tables, besides its text.
    const BYTES: u64;

    /// Stores the line's number in its file, starting at 1.
    fn set_number(&mut self, number: u32);
}

/// The content of a workload's file.
#[derive(Debug)]
pub struct TypedLines<T> {
    /// The lines that are not blank.
    pub lines: Vec<T>,
    /// The size of the text.
    pub bytes: u64,
    /// What was not used.
    pub notes: Vec<String>,
    /// The number of the line at which the file was cut off, as by a killed recorder.
    pub cut_at: Option<u32>,
}

impl<T: TypedLine> TypedLines<T> {
    /// The first line must end within this many bytes to be recognized.
    pub const START_BYTES: u64 = 4_096;

    /// Whether the first line that is not blank has this type.
    pub fn recognizes(input: impl Read + Send) -> bool {
        let is_cut = AtomicBool::new(false);
        let Ok(text) = file::plain_until_cut(input, Some(&is_cut)) else { return false };
        let mut lines = text.take(Self::START_BYTES).split(b'\n').map_while(Result::ok);
        let first = lines.find(|it| !it.trim_ascii().is_empty());
        first.is_some_and(|it| serde_json::from_slice::<T>(&it).is_ok())
    }

    /// Reads a file of a run. As for its history, the memory limit of `options` does not apply.
    ///
    /// # Errors
    /// See [`Self::read`]. Runs compress their files atomically, so a truncated gzip stream is an error too.
    pub fn read_run(path: &Path, options: &Options) -> Result<Self, CheckError> {
        let options = Options { memory_bytes: u64::MAX, ..options.clone() };
        Self::read(&path.display().to_string(), file::text(path)?, &options)
    }

    /// Reads any input. Error messages use `name` as the file name.
    ///
    /// # Errors
    /// Fails if the input is unreadable or malformed, or if it needs too much memory.
    pub fn read(
        name: &str,
        input: impl Read + Send,
        options: &Options,
    ) -> Result<Self, CheckError> {
        Self::read_within(name, input, options, &Memory::default())
    }

    fn read_within(
        name: &str,
        input: impl Read + Send,
        options: &Options,
        memory: &Memory,
    ) -> Result<Self, CheckError> {
        let failed = |error| CheckError::read(name.as_ref())(error);
        let too_large = |what, limit| CheckError::TooLarge { file: name.to_owned(), what, limit };
        let is_cut = AtomicBool::new(false);
        let text = file::plain_until_cut(input, Some(&is_cut)).map_err(failed)?;
        let mut text = Lines::new(Box::new(text), &is_cut, memory);
        let (mut lines, mut unused, mut count) = (Vec::new(), UnusedInput::default(), 0_u32);
        loop {
            let batch =
                text.batch(CHUNKS_PER_THREAD * rayon::current_num_threads()).map_err(failed)?;
            if text.bytes + lines.len() as u64 * T::BYTES > options.memory_bytes {
                return Err(too_large(
                    "MiB of memory are needed (see --memory)",
                    options.memory_bytes >> 20,
                ));
            }
            if batch.is_empty() {
                break;
            }
            let chunks = batch.par_iter().map(|it| TypedChunk::<T>::parse(it, memory));
            for chunk in chunks.collect::<io::Result<Vec<_>>>().map_err(failed)? {
                let before = count;
                count = count
                    .checked_add(chunk.count)
                    .ok_or_else(|| too_large("lines", u32::MAX.into()))?;
                if let Some(error) = chunk.error {
                    let (line, column) = (count.into(), error.column() as u64);
                    let (file, message) = (name.to_owned(), without_location(&error));
                    return Err(CheckError::Malformed { file, line, column, message });
                }
                let growth = footprint::growth(
                    [Table::from_vec(&lines)].into_iter(),
                    size_of_val(&chunk.lines[..]),
                );
                let _reserved = memory.reserve(growth).map_err(failed)?;
                unused.absorb(&chunk.unused, before);
                lines.extend(chunk.lines.into_iter().map(|(number, mut line)| {
                    line.set_number(before + number);
                    line
                }));
            }
            if let Some(progress) = &options.progress {
                progress.report(Progress::Reading { bytes: text.bytes, bytes_total: 0 });
            }
        }
        let is_cut = text.tail.is_some() || is_cut.load(Ordering::Relaxed);
        let cut_at = is_cut.then_some(count.saturating_add(1));
        Ok(Self { lines, bytes: text.bytes, notes: unused.notes().collect(), cut_at })
    }
}

/// Asks for the memory of a check before it builds its tables.
///
/// # Errors
/// Fails if the process cannot allocate this much more. The message names the limit and the file `name`.
pub fn ensure_memory(name: &str, bytes: usize) -> Result<(), CheckError> {
    memory::ensure(bytes).map_err(CheckError::read(name.as_ref()))
}

/// A part of the file. Its lines are numbered from 1.
struct TypedChunk<T> {
    lines: Vec<(u32, T)>,
    /// The number of lines, including blank ones, up to the first error.
    count: u32,
    unused: UnusedInput,
    error: Option<serde_json::Error>,
}

impl<T: TypedLine> TypedChunk<T> {
    fn parse(text: &[u8], memory: &Memory) -> io::Result<Self> {
        let _reserved = memory.reserve(PARSED_FACTOR * text.len())?;
        let mut chunk =
            Self { lines: Vec::new(), count: 0, unused: UnusedInput::default(), error: None };
        let (text, mut start) = (text.strip_suffix(b"\n").unwrap_or(text), 0);
        for end in memchr::memchr_iter(b'\n', text).chain([text.len()]) {
            let line = &text[std::mem::replace(&mut start, end + 1)..end];
            chunk.count += 1;
            if !line.trim_ascii().is_empty()
                && let Err(error) = chunk.add(line)
            {
                return Ok(Self { error: Some(error), ..chunk });
            }
        }
        Ok(chunk)
    }

    fn add(&mut self, line: &[u8]) -> serde_json::Result<()> {
        // Validating the whole line is faster than validating each string.
        let line = str::from_utf8(line).map_err(serde::de::Error::custom)?;
        let mut json = serde_json::Deserializer::from_str(line);
        let parsed = serde_ignored::deserialize(&mut json, |path| {
            if let serde_ignored::Path::Map { key, .. } = path {
                self.unused.add(Unused::Field, &key, self.count);
            }
        })?;
        self.lines.push((self.count, parsed));
        json.end()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::linear::search::headroom::Limit;

    #[derive(Debug, serde::Deserialize)]
    struct Numbered {
        #[serde(skip)]
        number: u32,
    }

    impl TypedLine for Numbered {
        const BYTES: u64 = 4;

        fn set_number(&mut self, number: u32) {
            self.number = number;
        }
    }

    #[test]
    fn lines_keep_their_numbers_across_chunks_and_need_memory() {
        let text = format!("{{}}{:999}\n\r\n", "").repeat(3_000) + "{\"other\":1}\n{";
        let read = |memory| {
            TypedLines::<Numbered>::read_within(
                "file",
                text.as_bytes(),
                &Options::default(),
                &memory,
            )
        };
        let all = read(Memory::default()).unwrap();
        assert_eq!((all.lines[3_000].number, all.cut_at), (6_001, Some(6_002)));
        assert_eq!(all.notes, ["ignored these fields (first at line 6001): `other`"]);
        let error = read(Memory::new(|| vec![(Limit::Cgroup, 30 << 20)])).unwrap_err();
        assert!(error.to_string().contains("limit of the cgroup"), "{error}");
    }
}
