//! Sets up the emulated disks that the `power` fault needs.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::PathBuf;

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
