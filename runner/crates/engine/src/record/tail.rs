//! Reads new lines from a file that is still being written.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::path::PathBuf;

/// A read position in a growing file.
#[derive(Debug)]
pub struct Tail {
    path: PathBuf,
    offset: u64,
    /// The start of a line whose end has not been written yet.
    rest: Vec<u8>,
}

impl Tail {
    pub fn from_start(path: PathBuf) -> Self {
        Self::from_offset(path, 0)
    }

    pub(crate) fn from_offset(path: PathBuf, offset: u64) -> Self {
        Self { path, offset, rest: Vec::new() }
    }

    /// Returns the complete lines added since the last call.
    pub fn read_new_lines(&mut self) -> io::Result<Vec<u8>> {
        let mut file = File::open(&self.path)?;
        file.seek(SeekFrom::Start(self.offset))?;
        let mut bytes = std::mem::take(&mut self.rest);
        self.offset += file.read_to_end(&mut bytes)? as u64;
        let end = bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        self.rest = bytes.split_off(end);
        Ok(bytes)
    }
}
