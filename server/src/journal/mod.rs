//! The journal: a record of every input and output of a node's Raft core, in one file per boot.
//!
//! The core ([`whitewater_raft::Raft`]) is deterministic. A journal from a real run can therefore
//! be fed to the core again and must produce the same outputs, byte for byte ([`replay`]). If it
//! does not, the first differing step shows how the recorded node deviated from this core or these
//! rules.
//!
//! - `recorded_core` wraps the core and passes each step to a [`Recorder`], if journalling is enabled.
//! - `step` defines the stored form of a step.
//! - [`Recorder`] writes the file, `Reader` reads it, `replay` runs it, and `describe` explains a
//!   divergence.
//!
//! ```text
//! file    magic "WWJOURNL" | schema version u32 | block block block …
//! block   length u32 | payload crc u32 | crc of these eight bytes u32 | payload
//! payload the first block: a `Header`; later blocks: number of the first step, then step step step …
//! step    input | output
//! ```
//!
//! Framing integers are little-endian and checksums are CRC-32. Payloads use postcard, because JSON
//! field names would take up most of the file and commands are binary. Inputs are stored in full.
//! Entries in outputs already appear in the inputs, so each sequence of them is stored as its first
//! and last position, its length and a 128-bit hash.
//!
//! A block is written after 64 KiB, on every tick, and at shutdown. A killed node's journal
//! therefore lacks the steps since its last tick, and may end inside a block (a torn tail). That is
//! reported but is not an error. Any other damage is an error that gives the offset.
//!
//! The journal does not cover the state machine, sessions or disk, so a bug outside the core does
//! not show up as a divergence.

use std::fmt;
use std::fs::File;
use std::io::{self, BufReader, Read, Write};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use step::Output;
use whitewater_raft::{Config, Input, Restored};

mod describe;
mod recorded_core;
mod replay;
mod step;

pub(crate) use recorded_core::Core;
pub use replay::{Replayed, UnderRules, replay, replay_bytes};

/// The first bytes of every journal.
const MAGIC: &[u8; 8] = b"WWJOURNL";
/// The format version. Readers reject any other, because a replay must understand every input.
pub const SCHEMA_VERSION: u32 = 1;
pub const EXTENSION: &str = "journal";
/// The size of the file header.
const FILE_HEADER_BYTES: usize = 12;
/// The size of a block header.
const BLOCK_HEADER_BYTES: usize = 12;

/// The initial configuration and state of the core. Together with the inputs, it determines every
/// output.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Header {
    pub build: String,
    /// The node's boot number, starting at 1.
    pub boot: u64,
    pub mutant: Option<String>,
    /// The core's settings without its rules, which [`Header::mutant`] identifies.
    pub settings: Config,
    pub restored: Restored,
}

/// Why a journal cannot be replayed.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    #[error("read {}: {source}", path.display())]
    Io { path: PathBuf, source: std::io::Error },
    #[error("{} is not a journal: it does not begin with \"WWJOURNL\"", .0.display())]
    NotAJournal(PathBuf),
    #[error("{} ends within its header, at byte {offset}: the node was killed during startup", path.display())]
    NoHeader { path: PathBuf, offset: u64 },
    #[error("{} has schema version {found}; this build reads version {SCHEMA_VERSION}", path.display())]
    Version { path: PathBuf, found: u32 },
    #[error("{} is damaged at byte {offset}: {why}", path.display())]
    Damaged {
        path: PathBuf,
        /// The offset of the damaged block.
        offset: u64,
        why: String,
    },
    #[error("{} was written by the mutant {name:?}, which this build does not know", path.display())]
    UnknownMutant { path: PathBuf, name: String },
}

impl JournalError {
    /// Whether this is a usage error, meaning that the user named the wrong file.
    pub fn is_usage(&self) -> bool {
        match self {
            JournalError::Io { source, .. } => source.kind() == std::io::ErrorKind::NotFound,
            JournalError::NotAJournal(_)
            | JournalError::Version { .. }
            | JournalError::UnknownMutant { .. } => true,
            JournalError::NoHeader { .. } | JournalError::Damaged { .. } => false,
        }
    }
}

/// The buffer size at which a block is written. A tick also flushes the block.
const BLOCK_BYTES: usize = 64 << 10;

/// Writes the journal of one boot of one node.
pub struct Recorder {
    sink: Box<dyn Write + Send>,
    /// The current block, starting with space for its header. Empty if no step is buffered.
    block: Vec<u8>,
    /// The number of the last recorded step.
    step: u64,
    is_tick: bool,
    failure: Option<io::Error>,
}

impl fmt::Debug for Recorder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Recorder").field("step", &self.step).finish_non_exhaustive()
    }
}

/// The journal path for one boot. For boot 3, both `n1.journal` and `n1` become `n1-boot3.journal`.
pub fn path_of_boot(path: &Path, boot: u64) -> PathBuf {
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    let extension =
        path.extension().map_or(EXTENSION.into(), |extension| extension.to_string_lossy());
    path.with_file_name(format!("{stem}-boot{boot}.{extension}"))
}

impl Recorder {
    /// Creates a journal file.
    ///
    /// # Errors
    /// If the file cannot be created or already exists. An earlier journal is never overwritten.
    pub fn create(path: &Path) -> io::Result<Recorder> {
        Ok(Recorder::to(Box::new(File::create_new(path)?)))
    }

    /// Creates a journal that writes to any sink.
    pub fn to(sink: Box<dyn Write + Send>) -> Recorder {
        Recorder { sink, block: Vec::new(), step: 0, is_tick: false, failure: None }
    }

    /// Writes the file header and the [`Header`] block immediately.
    fn begin(&mut self, header: &Header) {
        let mut opening = MAGIC.to_vec();
        opening.extend_from_slice(&SCHEMA_VERSION.to_le_bytes());
        if let Err(error) = self.sink.write_all(&opening) {
            self.failure.get_or_insert(error);
        }
        self.open_block();
        self.put(header);
        self.flush();
    }

    /// Records an input. [`Recorder::output`] must be called next.
    fn input(&mut self, input: &Input) {
        self.step += 1;
        if self.block.is_empty() {
            self.open_block();
            self.put(&self.step.clone());
        }
        self.is_tick = *input == Input::Tick;
        self.put(input);
    }

    /// Records the output of the last input.
    fn output(&mut self, output: &Output) {
        self.put(output);
        if self.is_tick || self.block.len() >= BLOCK_BYTES {
            self.flush();
        }
    }

    /// Returns and clears the first write error.
    fn check(&mut self) -> io::Result<()> {
        self.failure.take().map_or(Ok(()), Err)
    }

    fn open_block(&mut self) {
        self.block.resize(BLOCK_HEADER_BYTES, 0);
    }

    fn put(&mut self, value: &impl Serialize) {
        let block = std::mem::take(&mut self.block);
        self.block = postcard::to_extend(value, block).expect("encoding into a vector cannot fail");
    }

    /// Writes the buffered block.
    fn flush(&mut self) {
        let Some((header, payload)) = self.block.split_first_chunk_mut::<BLOCK_HEADER_BYTES>()
        else {
            return;
        };
        let length = u32::try_from(payload.len()).expect("a block is far below 4 GiB");
        header[..4].copy_from_slice(&length.to_le_bytes());
        header[4..8].copy_from_slice(&crc32fast::hash(payload).to_le_bytes());
        let crc = crc32fast::hash(&header[..8]);
        header[8..].copy_from_slice(&crc.to_le_bytes());
        if let Err(error) = self.sink.write_all(&self.block) {
            self.failure.get_or_insert(error);
        }
        self.block.clear();
    }
}

impl Drop for Recorder {
    fn drop(&mut self) {
        // An error cannot be reported here. The journal then ends like that of a killed node.
        self.flush();
    }
}

/// An incomplete block at the end of a journal whose writer was killed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Torn {
    /// The end of the last complete block.
    pub offset: u64,
    pub bytes: u64,
}

/// Reads a journal's blocks, distinguishing a torn tail from corruption.
///
/// An append-only file can end anywhere if its writer is killed, but earlier bytes do not change.
/// So an incomplete block is torn, and a complete block with a wrong checksum is corrupt. The
/// header checksum prevents a corrupt length from looking like a torn block.
struct Reader<R> {
    source: R,
    path: PathBuf,
    /// The offset of the next block.
    offset: u64,
    /// The offset of the last block read.
    block_offset: u64,
    length: u64,
    /// Set if the file ends in a torn tail.
    torn: Option<Torn>,
}

impl Reader<BufReader<File>> {
    fn open(path: &Path) -> Result<(Self, Header), JournalError> {
        let io = |source| JournalError::Io { path: path.to_owned(), source };
        let file = File::open(path).map_err(io)?;
        let metadata = file.metadata().map_err(io)?;
        if metadata.is_dir() {
            return Err(io(io::ErrorKind::IsADirectory.into()));
        }
        Reader::new(BufReader::with_capacity(256 << 10, file), metadata.len(), path)
    }
}

impl<R: Read> Reader<R> {
    /// Reads the header. `length` is the size of the file.
    fn new(source: R, length: u64, path: &Path) -> Result<(Self, Header), JournalError> {
        let path = path.to_owned();
        let mut reader = Reader { source, path, offset: 0, block_offset: 0, length, torn: None };
        let mut opening = [0; FILE_HEADER_BYTES];
        let there = opening.len().min(usize::try_from(length).unwrap_or(usize::MAX));
        reader.fill(&mut opening[..there])?;
        let magic = there.min(MAGIC.len());
        if there == 0 || opening[..magic] != MAGIC[..magic] {
            return Err(JournalError::NotAJournal(reader.path));
        }
        if there < FILE_HEADER_BYTES {
            return Err(JournalError::NoHeader { path: reader.path, offset: length });
        }
        let found = u32::from_le_bytes(opening[8..].try_into().expect("four bytes"));
        if found != SCHEMA_VERSION {
            return Err(JournalError::Version { path: reader.path, found });
        }
        let Some(block) = reader.block()? else {
            return Err(JournalError::NoHeader { path: reader.path, offset: length });
        };
        match postcard::from_bytes(&block) {
            Ok(header) => Ok((reader, header)),
            Err(error) => Err(reader.damaged(format!("its header cannot be read: {error}"))),
        }
    }

    /// The next block's payload. `None` at the end of the file, where `torn` describes any
    /// incomplete block.
    fn block(&mut self) -> Result<Option<Vec<u8>>, JournalError> {
        self.block_offset = self.offset;
        let left = self.length - self.offset;
        if left == 0 {
            return Ok(None);
        }
        if left < BLOCK_HEADER_BYTES as u64 {
            return Ok(self.tear(left));
        }
        let mut header = [0; BLOCK_HEADER_BYTES];
        self.fill(&mut header)?;
        let word =
            |at: usize| u32::from_le_bytes(header[at..at + 4].try_into().expect("four bytes"));
        if word(8) != crc32fast::hash(&header[..8]) {
            return Err(self.damaged("the checksum of a block's header is wrong"));
        }
        let length = word(0);
        if u64::from(length) > self.length - self.offset {
            return Ok(self.tear(left));
        }
        let mut payload = vec![0; length as usize];
        self.fill(&mut payload)?;
        if word(4) != crc32fast::hash(&payload) {
            return Err(self.damaged("the checksum of a block is wrong"));
        }
        Ok(Some(payload))
    }

    fn tear(&mut self, bytes: u64) -> Option<Vec<u8>> {
        self.torn = Some(Torn { offset: self.block_offset, bytes });
        None
    }

    /// An error for corruption in the last block read.
    fn damaged(&self, why: impl ToString) -> JournalError {
        let (path, offset) = (self.path.clone(), self.block_offset);
        JournalError::Damaged { path, offset, why: why.to_string() }
    }

    fn fill(&mut self, bytes: &mut [u8]) -> Result<(), JournalError> {
        let read = self.source.read_exact(bytes);
        read.map_err(|source| JournalError::Io { path: self.path.clone(), source })?;
        self.offset += bytes.len() as u64;
        Ok(())
    }
}

/// A step whose replayed output differs from the recorded one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Divergence {
    /// The step number, starting at 1. It is 0 if the core could not be initialized.
    pub step: u64,
    pub headline: String,
    /// The inputs since the last `Ready`, ending with this step's input.
    pub inputs: Vec<String>,
    /// The actions of only the recorded node.
    pub recorded: Vec<String>,
    /// The actions of only the replayed core.
    pub replayed: Vec<String>,
    /// The number of actions that both had in common.
    pub alike: usize,
}

#[cfg(test)]
pub(crate) mod tests;
