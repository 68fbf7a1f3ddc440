//! Reads and writes the JSON Lines files of a run folder, and replaces files atomically.
//!
//! A verdict must not depend on an unreadable line, so the strict reader refuses one. The exception
//! is the last line, which a killed runner may leave incomplete. Reports are needed most when
//! something went wrong, so the lenient reader skips unreadable lines and reports them.
//!
//! After a run has been checked, [`compress`] compresses its large streams: the history, the status
//! polls and the traces, which make up about 95% of its size. Both readers accept either form, and
//! writers produce the plain form. The small streams and the witness stay plain so that people can
//! read them.
//!
//! The format is gzip because every system and browser can open it, and the library is already a
//! dependency. At its default level, zstd does not make these files smaller, and its library takes
//! 40 s of CPU time to build.

use std::borrow::Cow;
use std::fmt;
use std::fs::{self, File};
use std::io::{self, BufRead, BufWriter, Write};
use std::marker::PhantomData;
use std::path::{Path, PathBuf};

use flate2::Compression;
use flate2::write::GzEncoder;
use rayon::prelude::*;
use serde::Serialize;
use serde::de::DeserializeOwned;
use whitewater_history::CheckError;
use whitewater_history::internal::{file, without_location};

use super::{ATTEMPTS, COORDINATION, EVENTS, HISTORY, RESPONSES, STATUS, VITALS, traces};

/// The size of the write buffer.
const BUFFER_BYTES: usize = 64 * 1024;

/// The items of a file, each with its line number.
pub(crate) type Numbered<T> = Vec<(u32, T)>;

/// A JSON Lines file with one `T` per line.
#[derive(Clone, Debug)]
pub struct Stream<T> {
    name: Cow<'static, str>,
    /// Whether the file is compressed after the run has been checked.
    is_large: bool,
    line: PhantomData<fn() -> T>,
}

impl<T> Stream<T> {
    pub(super) const fn named(name: &'static str) -> Self {
        Self { name: Cow::Borrowed(name), is_large: false, line: PhantomData }
    }

    pub(super) const fn large(name: Cow<'static, str>) -> Self {
        Self { name, is_large: true, line: PhantomData }
    }

    /// The file's name after compression. Reports link to this name, although they are written
    /// before the file is compressed.
    pub fn kept_name(&self) -> String {
        match self.is_large {
            true => file::compressed(Path::new(&*self.name)).display().to_string(),
            false => self.name.clone().into_owned(),
        }
    }

    /// The file's path in a run folder, in whichever form exists.
    pub fn path(&self, folder: &Path) -> PathBuf {
        let plain = self.plain_path(folder);
        let compressed = file::compressed(&plain);
        // If a kill left both forms, both are complete, and the plain one may be newer.
        if !plain.exists() && compressed.exists() { compressed } else { plain }
    }

    /// The path of the uncompressed file.
    pub(super) fn plain_path(&self, folder: &Path) -> PathBuf {
        folder.join(&*self.name)
    }

    /// Calls `take` with each line that is not blank. A missing file, and lines for which `take`
    /// returns false, are reported in `remarks`.
    pub fn each_line(
        &self,
        folder: &Path,
        remarks: &mut Vec<String>,
        mut take: impl FnMut(&[u8]) -> bool,
    ) {
        let mut reader = match file::text(&self.path(folder)) {
            Ok(text) => text,
            Err(error) => {
                let reason = error.reason();
                remarks.push(format!("{self} could not be opened: {reason}"));
                return;
            }
        };
        let (mut line, mut number, mut refused) = (Vec::new(), 0u64, Vec::new());
        loop {
            line.clear();
            match reader.read_until(b'\n', &mut line) {
                Ok(0) => break,
                Ok(_) => number += 1,
                Err(error) => {
                    remarks.push(format!("{self} could not be read past line {number}: {error}"));
                    break;
                }
            }
            let text = line.trim_ascii();
            if !text.is_empty() && !take(text) {
                refused.push(number);
            }
        }
        match refused.as_slice() {
            [] => {}
            [one] => remarks.push(format!("{self}:{one} could not be read and was left out")),
            [first, ..] => remarks.push(format!(
                "{self}: {} lines could not be read and were left out, the first is line {first}",
                refused.len()
            )),
        }
    }
}

impl<T: DeserializeOwned> Stream<T> {
    /// The strict reader. Returns `None` if the file does not exist. An incomplete last line is
    /// ignored.
    #[doc(hidden)]
    pub fn read(&self, folder: &Path) -> Result<Option<Numbered<T>>, CheckError> {
        self.read_some(folder, |_| true)
    }

    /// Like [`Self::read`], for a file that is too large to keep whole.
    pub(crate) fn read_some(
        &self,
        folder: &Path,
        is_wanted: impl Fn(&T) -> bool,
    ) -> Result<Option<Numbered<T>>, CheckError> {
        let path = self.path(folder);
        if !path.exists() {
            return Ok(None);
        }
        let text = file::text(&path)?;
        let (mut items, mut torn) = (Vec::new(), None);
        for (number, line) in (1..).zip(text.split(b'\n')) {
            let line = line.map_err(CheckError::read(&path))?;
            if line.iter().all(u8::is_ascii_whitespace) {
                continue;
            }
            if let Some(error) = torn.take() {
                return Err(error);
            }
            match serde_json::from_slice(&line) {
                Ok(item) => items.extend(is_wanted(&item).then_some((number, item))),
                Err(error) => {
                    torn = Some(CheckError::Malformed {
                        file: path.display().to_string(),
                        line: number.into(),
                        column: error.column() as u64,
                        message: without_location(&error),
                    });
                }
            }
        }
        Ok(Some(items))
    }

    /// Describes the last line if it cannot be parsed. The readers ignore such a line, because a
    /// killed runner leaves one.
    pub(crate) fn torn_end(&self, folder: &Path) -> Result<Option<String>, CheckError> {
        let path = self.path(folder);
        if !path.exists() {
            return Ok(None);
        }
        let mut last = None;
        for (number, line) in (1u64..).zip(file::text(&path)?.split(b'\n')) {
            let line = line.map_err(CheckError::read(&path))?;
            if !line.iter().all(u8::is_ascii_whitespace) {
                last = Some((number, line));
            }
        }
        let torn = last.filter(|(_, line)| serde_json::from_slice::<T>(line).is_err());
        Ok(torn.map(|(number, _)| format!("{self}:{number} is incomplete")))
    }

    /// The lenient reader. Returns the lines that could be parsed.
    pub fn read_leniently(&self, folder: &Path, remarks: &mut Vec<String>) -> Vec<T> {
        let mut items = Vec::new();
        self.each_line(folder, remarks, |line| {
            let item = serde_json::from_slice(line).ok();
            let is_read = item.is_some();
            items.extend(item);
            is_read
        });
        items
    }
}

impl<T: Serialize> Stream<T> {
    /// Creates the file for a new run.
    ///
    /// # Errors
    /// Fails if the file cannot be created. The error includes its path.
    pub fn create(&self, folder: &Path) -> io::Result<Lines<T>> {
        let path = self.plain_path(folder);
        let file = File::create(&path).map_err(|error| named("create", &path, &error))?;
        let file = BufWriter::with_capacity(BUFFER_BYTES, file);
        Ok(Lines { path, file, text: Vec::new(), line: PhantomData })
    }

    /// Writes all lines at once.
    ///
    /// # Errors
    /// Fails if the file cannot be written. The error includes its path.
    pub fn write<'a>(&self, folder: &Path, items: impl IntoIterator<Item = &'a T>) -> io::Result<()>
    where
        T: 'a,
    {
        let mut text = Vec::new();
        items.into_iter().try_for_each(|item| encode(item, &mut text))?;
        let path = self.plain_path(folder);
        write_whole(&path, &text).map_err(|error| named("write", &path, &error))?;
        // An existing compressed copy is now out of date.
        match fs::remove_file(file::compressed(&path)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

impl<T> fmt::Display for Stream<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.name)
    }
}

/// A JSON Lines file that is open for writing. Lines that were not flushed are lost if the process
/// dies.
#[derive(Debug)]
pub struct Lines<T> {
    path: PathBuf,
    file: BufWriter<File>,
    text: Vec<u8>,
    line: PhantomData<fn(&T)>,
}

impl<T: Serialize> Lines<T> {
    /// Appends a line.
    ///
    /// # Errors
    /// Fails if the file cannot be written. The error includes its path.
    pub fn write(&mut self, line: &T) -> io::Result<()> {
        self.text.clear();
        encode(line, &mut self.text)?;
        crate::secrets::redact_json(&mut self.text);
        self.file.write_all(&self.text).map_err(|error| named("write", &self.path, &error))
    }

    /// Writes all buffered lines to the file.
    ///
    /// # Errors
    /// Fails if the file cannot be written. The error includes its path.
    pub fn flush(&mut self) -> io::Result<()> {
        self.file.flush().map_err(|error| named("write", &self.path, &error))
    }
}

fn encode<T: Serialize>(line: &T, text: &mut Vec<u8>) -> io::Result<()> {
    serde_json::to_writer(&mut *text, line).map_err(io::Error::other)?;
    text.push(b'\n');
    Ok(())
}

fn named(verb: &str, path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{verb} {}: {error}", path.display()))
}

/// This level shrinks the traces of a real run to a ninth. Level 6 reaches a tenth, but takes three
/// times as long.
const LEVEL: u32 = 4;

/// Compresses the large streams of a run that has been checked. They must no longer be written to.
///
/// If this is interrupted, each stream is still complete: compressed, plain, or both.
///
/// # Errors
/// Fails if a stream cannot be read or written. The error includes its path, and that stream is
/// unchanged.
pub fn compress(folder: &Path) -> io::Result<()> {
    let traces = traces(folder)?.into_iter().map(|trace| trace.plain_path(folder));
    let paths: Vec<PathBuf> = [
        HISTORY.plain_path(folder),
        ATTEMPTS.plain_path(folder),
        RESPONSES.plain_path(folder),
        STATUS.plain_path(folder),
        EVENTS.plain_path(folder),
        COORDINATION.plain_path(folder),
        VITALS.plain_path(folder),
    ]
    .into_iter()
    .chain(traces)
    .collect();
    paths
        .par_iter()
        .filter(|path| path.is_file())
        .try_for_each(|path| compress_one(path).map_err(|error| named("compress", path, &error)))
}

fn compress_one(path: &Path) -> io::Result<()> {
    let mut plain = File::open(path)?;
    write_by(&file::compressed(path), |file| {
        let mut encoder = GzEncoder::new(file, Compression::new(LEVEL));
        io::copy(&mut plain, &mut encoder)?;
        encoder.finish().map(drop)
    })?;
    fs::remove_file(path)
}

/// Replaces a file atomically, by writing and syncing a temporary file and renaming it. If the path
/// is a pipe, a device or a symbolic link, it is written directly instead.
///
/// # Errors
/// Fails if the file cannot be written. No temporary file is left behind.
pub fn write_whole(path: &Path, content: &[u8]) -> io::Result<()> {
    if fs::symlink_metadata(path).is_ok_and(|there| !there.is_file() && !there.is_dir()) {
        return File::create(path)?.write_all(content);
    }
    write_by(path, |file| file.write_all(content))
}

/// Like [`write_whole`], but `content` streams the data into the file.
fn write_by(path: &Path, content: impl FnOnce(&mut File) -> io::Result<()>) -> io::Result<()> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    // The thread ID separates concurrent writers, such as two runs that both update the index. They
    // may be tests in one process.
    let thread = fs::read_link("/proc/thread-self").ok();
    let thread = thread.as_deref().and_then(Path::file_name).map(|id| id.display().to_string());
    let writer = thread.unwrap_or_else(|| std::process::id().to_string());
    let fresh = path.with_file_name(format!("{name}.{writer}.partial"));
    let write = || {
        let mut file = File::create(&fresh)?;
        content(&mut file)?;
        file.sync_all()?;
        fs::rename(&fresh, path)
    };
    write().inspect_err(|_| drop(fs::remove_file(&fresh)))
}

/// Atomically writes a file with one JSON value.
///
/// # Errors
/// Fails if the file cannot be written. No temporary file is left behind.
pub fn write_json<T: Serialize>(path: &Path, value: &T) -> io::Result<()> {
    let mut text = serde_json::to_vec_pretty(value).map_err(io::Error::other)?;
    text.push(b'\n');
    write_whole(path, &text)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::store::run_folder::{FAULTS, trace};

    const STREAM: Stream<Value> = Stream::named("stream.jsonl");

    #[test]
    fn only_the_last_line_may_be_incomplete() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(STREAM.read(folder.path()).unwrap(), None);
        let write = |text: &str| std::fs::write(STREAM.path(folder.path()), text).unwrap();
        write("1\n\n2\n{\"a\":");
        assert_eq!(STREAM.read(folder.path()).unwrap().unwrap(), [(1, json!(1)), (3, json!(2))]);
        write("1\n{\"a\":\n2\n");
        let error = STREAM.read(folder.path()).unwrap_err().to_string();
        assert!(error.contains("stream.jsonl:2:"), "{error}");
        let mut remarks = Vec::new();
        assert_eq!(STREAM.read_leniently(folder.path(), &mut remarks), [json!(1), json!(2)]);
        assert_eq!(remarks, ["stream.jsonl:2 could not be read and was left out"]);
    }

    #[test]
    fn both_writers_write_the_same_lines() {
        let folder = tempfile::tempdir().unwrap();
        let items = [json!({"a": 1}), json!("b")];
        let mut lines = STREAM.create(folder.path()).unwrap();
        items.iter().for_each(|item| lines.write(item).unwrap());
        lines.flush().unwrap();
        let text = || std::fs::read_to_string(STREAM.path(folder.path())).unwrap();
        let as_it_happened = text();
        STREAM.write(folder.path(), &items).unwrap();
        assert_eq!((text(), text()), (as_it_happened, "{\"a\":1}\n\"b\"\n".to_owned()));
    }

    /// A run folder with one line in each stream.
    fn run() -> tempfile::TempDir {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("trace")).unwrap();
        for name in ["history.jsonl", "status.jsonl", "faults.jsonl", "trace/n1.jsonl"] {
            fs::write(folder.path().join(name), format!("{{\"a\":\"{name}\"}}\n")).unwrap();
        }
        folder
    }

    fn names(folder: &Path) -> Vec<String> {
        let entries = folder.read_dir().unwrap().chain(folder.join("trace").read_dir().unwrap());
        let mut names: Vec<String> =
            entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
        names.sort();
        names
    }

    #[test]
    fn large_streams_are_compressed_under_the_names_that_pages_have() {
        let run = run();
        let folder = run.path();
        compress(folder).unwrap();
        let kept = ["faults.jsonl", "history.jsonl.gz", "n1.jsonl.gz", "status.jsonl.gz", "trace"];
        assert_eq!(names(folder), kept);
        for stream in [HISTORY.kept_name(), FAULTS.kept_name(), trace("n1").kept_name()] {
            assert!(folder.join(&stream).is_file(), "{stream}");
        }
        let mut remarks = Vec::new();
        HISTORY.each_line(folder, &mut remarks, |line| line == br#"{"a":"history.jsonl"}"#);
        assert_eq!(remarks, [""; 0]);
        compress(folder).unwrap();
        assert_eq!(names(folder), kept, "there is nothing left to do");
    }

    #[test]
    fn a_kill_leaves_either_form_whole() {
        let run = run();
        let folder = run.path();
        let plain = fs::read(folder.join("trace/n1.jsonl")).unwrap();
        compress(folder).unwrap();
        // A kill between the rename and the removal leaves both forms. They count as one trace.
        fs::write(folder.join("trace/n1.jsonl"), &plain).unwrap();
        let found = traces(folder).unwrap();
        assert_eq!(found.len(), 1);
        assert_eq!(found[0].path(folder), folder.join("trace/n1.jsonl"));
        // A kill during the write leaves a partial file under another name.
        fs::write(folder.join("trace/n1.jsonl.gz.77.partial"), b"half").unwrap();
        assert_eq!(traces(folder).unwrap().len(), 1);
        compress(folder).unwrap();
        assert_eq!(found[0].path(folder), folder.join("trace/n1.jsonl.gz"));
    }

    #[test]
    fn a_stream_that_cannot_be_compressed_stays_as_it_was() {
        let run = run();
        let folder = run.path();
        // A file cannot replace a folder with the same name.
        fs::create_dir_all(folder.join("history.jsonl.gz/inside")).unwrap();
        let error = compress(folder).unwrap_err().to_string();
        assert!(error.contains("compress") && error.contains("history.jsonl"), "{error}");
        assert!(folder.join("history.jsonl").is_file());
    }

    #[test]
    fn rewriting_a_stream_removes_its_compressed_copy() {
        let run = run();
        let folder = run.path();
        compress(folder).unwrap();
        STATUS.write(folder, []).unwrap();
        assert_eq!(fs::read_to_string(STATUS.path(folder)).unwrap(), "");
        assert!(!folder.join("status.jsonl.gz").exists());
    }

    #[test]
    fn a_file_that_cannot_be_written_stays_as_it_was_and_leaves_nothing_beside_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("one.json");
        write_json(&path, &1).unwrap();
        write_whole(&path, b"2\n").unwrap();
        // A file cannot replace a folder with the same name.
        let taken = folder.path().join("taken");
        fs::create_dir_all(taken.join("inside")).unwrap();
        write_whole(&taken, b"3\n").unwrap_err();
        let mut left: Vec<_> =
            folder.path().read_dir().unwrap().map(|entry| entry.unwrap().file_name()).collect();
        left.sort();
        assert_eq!(left, ["one.json", "taken"]);
        assert_eq!(fs::read_to_string(&path).unwrap(), "2\n");
        // The link's target is written, and the link is kept.
        let link = folder.path().join("link");
        std::os::unix::fs::symlink(&path, &link).unwrap();
        write_whole(&link, b"4\n").unwrap();
        assert!(link.is_symlink() && fs::read_to_string(&path).unwrap() == "4\n");
    }
}
