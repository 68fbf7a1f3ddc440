//! Tests whether the host's disk works, when a server's log says that it does not.

use std::io::{self, Write};
use std::path::Path;

use nix::sys::statvfs::statvfs;

/// With less free space, a server may have failed to allocate a large file although ours fits.
const FREE_BYTES_MIN: u128 = 1 << 30;

/// Whether the disk of `folder` has room, and a new file on it can be written and synced.
pub(super) fn passes(folder: &Path) -> bool {
    let test = || -> io::Result<bool> {
        let mut file = tempfile::tempfile_in(folder)?;
        file.write_all(&[1; 4096])?;
        file.sync_all()?;
        let space = statvfs(folder)?;
        Ok(u128::from(space.blocks_available()) * u128::from(space.fragment_size())
            >= FREE_BYTES_MIN)
    };
    test().unwrap_or(false)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_folder_in_which_no_file_can_be_written_fails() {
        assert!(!super::passes("/proc".as_ref()));
    }
}
