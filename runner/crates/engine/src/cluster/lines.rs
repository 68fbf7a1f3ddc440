//! Reads the lines of a file while a server writes it, with bounds on memory and disk space.

use std::fs::{File, OpenOptions};
use std::io::{self};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use nix::fcntl::{FallocateFlags, fallocate};
use nix::unistd::{Whence, lseek};
use whitewater_checker::recording::raft_event::LINE_BYTES_MAX;
use whitewater_processes::monotonic_ns;

/// If a file uses more disk space than this, its beginning is discarded.
pub(super) const FILE_BYTES_MAX: u64 = 1 << 30;
/// How much of the end of such a file is kept.
const KEPT_BYTES: u64 = 256 << 20;
/// The unit of [`MetadataExt::blocks`].
const BLOCK_BYTES: u64 = 512;
/// The most that one call reads.
const READ_BYTES: u64 = 1 << 20;
/// How much of what was last read is compared with the file, to notice that it was rewritten.
const TAIL_BYTES: usize = 1 << 10;

/// Punches a hole at the start of a log that uses more than `bytes_max`, which does not disturb the
/// writer. Returns whether it did so.
pub(super) fn bound(log: &Path, bytes_max: u64) -> io::Result<bool> {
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

/// One line of a file, without its line ending.
#[derive(Debug)]
pub(super) struct Line<'a> {
    /// The text. A longer line is cut off one byte after [`LINE_BYTES_MAX`].
    pub(super) bytes: &'a [u8],
    /// The line number, from 1.
    pub(super) number: u64,
    /// The offset of its last byte.
    pub(super) end: u64,
    /// It was written within this interval.
    pub(super) written_ns: (u64, u64),
}

/// Why reading does not continue where it stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Jump {
    /// A part of the file was discarded before it was read.
    OverHole,
    /// The file was truncated, rewritten or replaced.
    ToStart,
}

/// The result of one read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Progress {
    /// The number of bytes that are still unread.
    pub(super) unread: u64,
    /// If this is set, no line was read.
    pub(super) jump: Option<Jump>,
}

impl Progress {
    pub(super) fn has_more(self) -> bool {
        self.unread > 0 || self.jump.is_some()
    }
}

/// A read position in a growing file, which need not exist yet.
#[derive(Debug)]
pub(super) struct LineReader {
    pub(super) path: PathBuf,
    file: Option<File>,
    offset: u64,
    /// The bytes just before `offset`.
    tail: Vec<u8>,
    /// The start of a line whose end has not been read yet.
    rest: Vec<u8>,
    pub(super) lines: u64,
    /// No unread byte was written before this time.
    caught_up_ns: u64,
    /// The same for `rest`.
    rest_ns: u64,
    /// Whether the file was truncated. A writer that keeps its offset then leaves a hole, in which
    /// nothing is lost.
    was_truncated: bool,
    /// If the file is a copy of one on another host: the time up to which it is complete.
    pub(super) copied_ns: Option<Arc<AtomicU64>>,
}

impl LineReader {
    /// Call this before the file's first line can be written.
    pub(super) fn new(path: PathBuf) -> Self {
        let now_ns = monotonic_ns();
        Self {
            path,
            file: None,
            offset: 0,
            tail: Vec::new(),
            rest: Vec::new(),
            lines: 0,
            caught_up_ns: now_ns,
            rest_ns: now_ns,
            was_truncated: false,
            copied_ns: None,
        }
    }

    /// The number of bytes that were read, or `None` if the file has never existed.
    pub(super) fn position(&self) -> Option<u64> {
        self.file.as_ref().map(|_| self.offset)
    }

    /// Makes the next read start at the beginning of the file.
    pub(super) fn rewind(&mut self) {
        self.lines = 0;
        self.seek(0);
    }

    fn seek(&mut self, offset: u64) {
        (self.offset, self.tail, self.rest) = (offset, Vec::new(), Vec::new());
    }

    /// Passes on the complete lines in the next part of the file.
    pub(super) fn read(&mut self, mut each: impl FnMut(Line<'_>)) -> io::Result<Progress> {
        let began_ns =
            self.copied_ns.as_ref().map_or_else(monotonic_ns, |it| it.load(Ordering::SeqCst));
        let (bytes, progress) = self.next_bytes()?;
        let now_ns = monotonic_ns();
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.offset += part.len() as u64;
            let text = part.strip_suffix(b"\n");
            let mut new = text.unwrap_or(part);
            if self.rest.is_empty() {
                self.rest_ns = self.caught_up_ns;
                // A hole reads as zeros where it does not fill a block.
                new = &new[new.iter().take_while(|byte| **byte == 0).count()..];
            }
            let room = (LINE_BYTES_MAX + 1).saturating_sub(self.rest.len());
            self.rest.extend(new.iter().take(room));
            if text.is_some() {
                self.emit(now_ns, &mut each);
            }
        }
        if !progress.has_more() {
            self.caught_up_ns = self.caught_up_ns.max(began_ns);
        }
        Ok(progress)
    }

    /// Returns the next part of the file as it is.
    pub(super) fn read_bytes(&mut self) -> io::Result<(Vec<u8>, Progress)> {
        self.next_bytes().inspect(|(bytes, _)| self.offset += bytes.len() as u64)
    }

    /// Passes on the last line, if it has no line ending. Its writer must have exited.
    pub(super) fn take_rest(&mut self, mut each: impl FnMut(Line<'_>)) {
        if !self.rest.is_empty() {
            self.emit(monotonic_ns(), &mut each);
            // The next process continues the same line of the file.
            self.lines -= 1;
        }
    }

    fn emit(&mut self, now_ns: u64, each: &mut impl FnMut(Line<'_>)) {
        self.lines += 1;
        let bytes = self.rest.strip_suffix(b"\r").unwrap_or(&self.rest);
        each(Line {
            bytes,
            number: self.lines,
            end: self.offset - 1,
            written_ns: (self.rest_ns, now_ns),
        });
        self.rest.clear();
    }

    fn next_bytes(&mut self) -> io::Result<(Vec<u8>, Progress)> {
        let file = match self.file.take().map_or_else(|| File::open(&self.path), Ok) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Default::default()),
            file => self.file.insert(file?),
        };
        let metadata = file.metadata()?;
        let length = metadata.len();
        if length <= self.offset {
            let is_replaced = self.path.metadata().is_ok_and(|now| now.ino() != metadata.ino());
            self.file.take_if(|_| is_replaced);
            let has_changed = is_replaced || length < self.offset;
            return Ok(if has_changed { self.start_again() } else { Default::default() });
        }
        let data = lseek(&*file, self.offset.cast_signed(), Whence::SeekData);
        let data = data.map_or(self.offset, i64::cast_unsigned).min(length);
        if data > self.offset {
            self.seek(data);
            let jump = (!self.was_truncated).then_some(Jump::OverHole);
            return Ok((Vec::new(), Progress { unread: length - data, jump }));
        }
        let known = self.tail.len();
        let mut bytes = vec![0; known + (length - data).min(READ_BYTES) as usize];
        let count = file.read_at(&mut bytes, data - known as u64)?;
        bytes.truncate(count);
        if !bytes.starts_with(&self.tail) {
            return Ok(self.start_again());
        }
        self.tail = bytes[count.saturating_sub(TAIL_BYTES)..].to_vec();
        bytes.drain(..known);
        let unread = if bytes.is_empty() { 0 } else { length - data - bytes.len() as u64 };
        Ok((bytes, Progress { unread, jump: None }))
    }

    fn start_again(&mut self) -> (Vec<u8>, Progress) {
        // Replacing an empty file loses nothing.
        let jump = (self.offset > 0).then_some(Jump::ToStart);
        self.was_truncated |= jump.is_some();
        self.rewind();
        (Vec::new(), Progress { unread: 1, jump })
    }
}
