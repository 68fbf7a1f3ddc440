//! Saves and restores the mode, owner and extended attributes of a backing file.

use std::ffi::{OsStr, OsString};
use std::fs::{self, Metadata, Permissions};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt, lchown};
use std::path::Path;

use rustix::fs::{XattrFlags, lgetxattr, llistxattr, lremovexattr, lsetxattr};

/// Linux limits both the value of an extended attribute and the list of names to this size.
const XATTR_BYTES_MAX: usize = 1 << 16;

/// A snapshot of the inode fields that ext4 journals, other than the length and the timestamps.
#[derive(Debug)]
pub(crate) struct Attributes {
    metadata: Metadata,
    xattrs: Vec<(OsString, Vec<u8>)>,
}

impl Attributes {
    pub(crate) fn read(path: &Path) -> io::Result<Self> {
        let with_value = |name: OsString| xattr(path, &name).ok().map(|value| (name, value));
        // The backing file system may not support extended attributes.
        let names = xattr_names(path).unwrap_or_default();
        let xattrs = names.into_iter().filter_map(with_value).collect();
        Ok(Self { metadata: fs::symlink_metadata(path)?, xattrs })
    }

    pub(crate) fn restore(&self, path: &Path) -> io::Result<()> {
        lchown(path, Some(self.metadata.uid()), Some(self.metadata.gid()))?;
        if self.metadata.is_symlink() {
            return Ok(());
        }
        // Changing extended attributes requires write permission.
        fs::set_permissions(path, Permissions::from_mode(0o700))?;
        let current = Self::read(path)?.xattrs;
        for (name, _) in current.iter().filter(|it| self.xattrs.iter().all(|old| old.0 != it.0)) {
            lremovexattr(path, name)?;
        }
        for (name, value) in self.xattrs.iter().filter(|it| !current.contains(it)) {
            lsetxattr(path, name, value, XattrFlags::empty())?;
        }
        fs::set_permissions(path, self.metadata.permissions())
    }
}

pub(crate) fn xattr(path: &Path, name: &OsStr) -> io::Result<Vec<u8>> {
    let mut value = vec![0; XATTR_BYTES_MAX];
    let length = lgetxattr(path, name, &mut value[..])?;
    value.truncate(length);
    Ok(value)
}

pub(crate) fn xattr_names(path: &Path) -> io::Result<Vec<OsString>> {
    let mut list = vec![0_u8; XATTR_BYTES_MAX];
    let length = llistxattr(path, &mut list[..])?;
    let names = list[..length].split(|byte| *byte == 0).filter(|name| !name.is_empty());
    Ok(names.map(|name| OsStr::from_bytes(name).to_owned()).collect())
}
