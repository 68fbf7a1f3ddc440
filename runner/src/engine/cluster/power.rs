//! Sets up the emulated disks that the `power` fault needs.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use whitewater_disk::{Disks, MetadataRules};
use whitewater_processes::helper_command;

/// Mounts an emulated disk over each node's data folder.
pub(crate) fn mount_disks(
    folders: &BTreeMap<u32, PathBuf>,
    names: MetadataRules,
) -> io::Result<Disks> {
    folders.values().try_for_each(fs::create_dir_all)?;
    Disks::mount(helper_command("mount"), folders, names)
}

/// Removes the contents of a folder but keeps the folder, which may be a mount point.
pub(super) fn empty(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        match entry.file_type()?.is_dir() {
            true => fs::remove_dir_all(entry.path())?,
            false => fs::remove_file(entry.path())?,
        }
    }
    Ok(())
}
