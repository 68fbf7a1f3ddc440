//! File operations that survive a power loss.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

/// Returns the content of a file, or `None` if it does not exist.
pub fn read(path: &Path) -> io::Result<Option<Vec<u8>>> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        content => content.map(Some),
    }
}

/// Replaces a file atomically and durably, and returns it open for appending.
pub fn replace(path: &Path, content: &[u8]) -> File {
    or_exit(|| {
        let fresh = path.with_extension("new");
        let mut file = File::create(&fresh)?;
        file.write_all(content)?;
        file.sync_all()?;
        fs::rename(&fresh, path)?;
        File::open(path.parent().unwrap_or(Path::new(".")))?.sync_all()?;
        Ok(file)
    })
}

/// Runs a blocking write, and exits if it fails. After a failed fsync, nobody knows what is on the
/// disk, and a second fsync would report success.
pub fn or_exit<T>(write: impl FnOnce() -> io::Result<T>) -> T {
    tokio::task::block_in_place(write).unwrap_or_else(|error| {
        eprintln!("stopping after a disk error: {error}");
        std::process::exit(1)
    })
}
