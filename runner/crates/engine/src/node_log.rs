//! Reads a node's log without its cluster.

use std::fs::File;
use std::io::{self, BufReader};
use std::path::Path;

use nix::unistd::{Whence, lseek};

/// Opens a log for reading, positioned after any discarded beginning.
pub fn open_log(log: &Path) -> io::Result<BufReader<File>> {
    let file = File::open(log)?;
    // This fails if the file is empty or the file system does not support it. Reading then starts
    // at offset 0.
    let _ = lseek(&file, 0, Whence::SeekData);
    Ok(BufReader::new(file))
}
