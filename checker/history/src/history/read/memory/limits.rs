//! Stops reading a history of transactions once it needs more time or memory than the check has.
//!
//! One transaction can be as large as a whole history of other operations, and parsing it takes many
//! times its size. The need is therefore estimated from the text, before it is parsed.

use std::io::{self, Read};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use memchr::{memchr_iter, memrchr};

use crate::history::steps::{self, STEPS_MAX, TooManySteps};
use crate::numbers::grouped;
use crate::options::Options;

/// The memory for a step that has been parsed, including its share of the key table and the spare
/// capacity of growing tables.
const BYTES_PER_STEP: u64 = 64;
/// The memory for a step while its line is a JSON tree.
const BYTES_PER_PARSED_STEP: u64 = 320;
/// The memory for an element of a list, which is preceded by a space or a comma.
const BYTES_PER_ELEMENT: u64 = 4;
const BYTES_PER_PARSED_ELEMENT: u64 = 64;
/// A shorter text is always read, so that a tiny limit gives an undecided check instead of an error.
const UNLIMITED_BYTES: u64 = 1 << 20;

/// The limit that stopped the reading.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LimitError {
    #[error(
        "the time limit was reached after reading {} MiB of transactions; use a larger --budget",
        grouped(read_bytes >> 20)
    )]
    Time { read_bytes: u64 },
    #[error(
        "the memory limit of {} MiB was reached after reading {} MiB of transactions; use a larger \
         --memory",
        grouped(limit_bytes >> 20),
        grouped(read_bytes >> 20)
    )]
    Memory { limit_bytes: u64, read_bytes: u64 },
    #[error("line {line}: {}", TooManySteps)]
    Steps { line: usize },
}

/// The limits of all passes over one file.
pub(crate) struct Limits {
    budget: Duration,
    memory_bytes: u64,
    begun: Instant,
    /// Waiting for the input does not count, because a pipe may come from a running test.
    waited_ns: AtomicU64,
}

impl Limits {
    pub(crate) fn new(options: &Options) -> Self {
        let (budget, memory_bytes) = (options.budget, options.memory_bytes);
        Self { budget, memory_bytes, begun: Instant::now(), waited_ns: AtomicU64::new(0) }
    }

    /// The part of the budget that has been used.
    pub(crate) fn used(&self) -> Duration {
        let waited = Duration::from_nanos(self.waited_ns.load(Ordering::Relaxed));
        self.begun.elapsed().saturating_sub(waited)
    }

    /// Fails if the budget is used up after `bytes` of the text.
    pub(crate) fn check_time(&self, bytes: u64) -> Result<(), LimitError> {
        if bytes <= UNLIMITED_BYTES || self.used() <= self.budget {
            return Ok(());
        }
        Err(LimitError::Time { read_bytes: bytes })
    }

    /// Makes reading `input` fail at a limit. `is_whole` says that all of the text stays in memory.
    pub(crate) fn apply<R>(&self, input: R, is_whole: bool) -> Limited<'_, R> {
        let (all, line_breaks, line, longest) = Default::default();
        Limited { input, limits: self, is_whole, all, line_breaks, line, longest }
    }
}

/// What a text contains.
#[derive(Clone, Copy, Default)]
struct Size {
    bytes: u64,
    steps: u64,
    /// An upper bound.
    elements: u64,
}

impl Size {
    fn add(&mut self, text: &[u8]) {
        self.bytes += text.len() as u64;
        self.steps += steps::starts(text).count() as u64;
        let separators = |byte| memchr_iter(byte, text).count() as u64;
        self.elements += separators(b',').max(separators(b' '));
    }
}

pub(crate) struct Limited<'a, R> {
    input: R,
    limits: &'a Limits,
    is_whole: bool,
    all: Size,
    line_breaks: usize,
    /// The line that is being read.
    line: Size,
    /// The most memory that parsing one line takes.
    longest: u64,
}

impl<R> Limited<'_, R> {
    fn count(&mut self, text: &[u8]) -> Result<(), LimitError> {
        self.all.add(text);
        match memrchr(b'\n', text) {
            Some(end) => {
                self.line_breaks += memchr_iter(b'\n', text).count();
                self.line = Size::default();
                self.line.add(&text[end..]);
            }
            None => self.line.add(text),
        }
        let (all, line) = (self.all, self.line);
        // In a whole text, one line may hold many events, which are parsed one at a time.
        let (held, trees) = match self.is_whole {
            true => (all.bytes, line.steps.min(STEPS_MAX as u64) * BYTES_PER_PARSED_STEP),
            false if line.steps > STEPS_MAX as u64 => {
                return Err(LimitError::Steps { line: self.line_breaks + 1 });
            }
            false => {
                let elements = line.elements.saturating_sub(3 * line.steps);
                (0, line.steps * BYTES_PER_PARSED_STEP + elements * BYTES_PER_PARSED_ELEMENT)
            }
        };
        self.longest = self.longest.max(trees + 2 * line.bytes);
        let tables = all.steps * BYTES_PER_STEP + all.elements * BYTES_PER_ELEMENT;
        if all.bytes > UNLIMITED_BYTES && held + tables + self.longest > self.limits.memory_bytes {
            return Err(LimitError::Memory {
                limit_bytes: self.limits.memory_bytes,
                read_bytes: all.bytes,
            });
        }
        self.limits.check_time(all.bytes)
    }
}

impl<R: Read> Read for Limited<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        // Lines that begin and end within one call are too short to matter.
        let (length, begun) = (buffer.len().min(64 << 10), Instant::now());
        let length = self.input.read(&mut buffer[..length])?;
        self.limits.waited_ns.fetch_add(begun.elapsed().as_nanos() as u64, Ordering::Relaxed);
        let counted = self.count(&buffer[..length]);
        counted.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        Ok(length)
    }
}
