//! Removes folders that a server or a target file's commands could change, without crossing a mount point.
//!
//! `prepare` may mount a disk below a node's data folder. The files there need not come from this run, so nothing may
//! delete or change them. A bind mount can have the device number of its parent, so only the mount table shows it.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

/// The mount points at or below a folder. Each path starts with the folder as the caller has written it.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct MountPoints(BTreeSet<PathBuf>);

impl MountPoints {
    /// There are none if the folder is missing or is a symbolic link.
    pub fn find(folder: &Path) -> io::Result<Self> {
        if !folder.symlink_metadata().is_ok_and(|it| it.is_dir()) {
            return Ok(Self::default());
        }
        Ok(Self::parse(&fs::read("/proc/self/mountinfo")?, &folder.canonicalize()?, folder))
    }

    /// The fifth field of each line is a mount point, without links.
    fn parse(table: &[u8], resolved: &Path, folder: &Path) -> Self {
        let lines = table.split(|byte| *byte == b'\n');
        let all = lines.filter_map(|line| line.split(|byte| *byte == b' ').nth(4)).map(unescaped);
        let below = |path: PathBuf| {
            Some(
                folder.components().chain(path.strip_prefix(resolved).ok()?.components()).collect(),
            )
        };
        Self(all.filter_map(below).collect())
    }

    pub fn contains(&self, path: &Path) -> bool {
        self.0.contains(path)
    }

    /// Whether one of them is at or below `path`.
    pub(crate) fn has_any_in(&self, path: &Path) -> bool {
        self.0.iter().any(|it| it.starts_with(path))
    }

    /// Fails with a message that names the mount points, if there are any.
    pub fn ensure_none(&self) -> io::Result<()> {
        if self.0.is_empty() {
            return Ok(());
        }
        let paths = Vec::from_iter(self.0.iter().map(|it| it.display().to_string())).join(", ");
        Err(io::Error::other(format!(
            "something is mounted at {paths}, and Whitewater deletes nothing behind a mount point; unmount it first"
        )))
    }
}

/// The mount table writes a blank, a tab, a newline or a backslash as a backslash and three octal digits.
fn unescaped(field: &[u8]) -> PathBuf {
    let mut parts = field.split(|byte| *byte == b'\\');
    let mut bytes = parts.next().unwrap_or_default().to_vec();
    for (digits, rest) in parts.filter_map(|part| part.split_at_checked(3)) {
        bytes.push(digits.iter().fold(0, |byte, digit| byte << 3 | digit & 7));
        bytes.extend(rest);
    }
    OsString::from_vec(bytes).into()
}

/// Removes a folder, which may be missing. Mount points and the folders above them stay, and the error names them.
pub fn remove_tree(folder: &Path) -> io::Result<()> {
    let mounts = MountPoints::find(folder)?;
    let removed = remove(folder, &mounts);
    mounts.ensure_none().and(removed)
}

/// Removes the contents of a folder. If some of them are behind a mount point or a link, it removes nothing.
pub(crate) fn empty_folder(folder: &Path) -> io::Result<()> {
    if folder.is_symlink() {
        return Err(io::Error::other("it is a link, and Whitewater deletes nothing behind one"));
    }
    let mounts = MountPoints::find(folder)?;
    mounts.ensure_none()?;
    remove_entries(folder, &mounts)
}

fn remove(path: &Path, mounts: &MountPoints) -> io::Result<()> {
    let removed = path.symlink_metadata().and_then(|metadata| {
        if mounts.contains(path) {
            return Ok(());
        } else if !metadata.is_dir() {
            return fs::remove_file(path);
        }
        // Some servers make their snapshots read-only. If this fails, so does the next step.
        if metadata.permissions().mode() & 0o700 != 0o700 {
            let _ = fs::set_permissions(path, Permissions::from_mode(0o700));
        }
        remove_entries(path, mounts).and_then(|()| fs::remove_dir(path))
    });
    removed
        .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// Goes on after an error, so that as little as possible remains.
fn remove_entries(folder: &Path, mounts: &MountPoints) -> io::Result<()> {
    let entries = Vec::from_iter(fs::read_dir(folder)?);
    let results = Vec::from_iter(entries.into_iter().map(|it| remove(&it?.path(), mounts)));
    results.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn mount_points_are_found_under_the_callers_name_for_the_folder() {
        let table = br"1 0 8:1 / / rw - ext4 /dev/a rw
2 1 8:1 /x /real/a\040b/c\134d\012 rw - ext4 /dev/a rw
3 1 8:1 /real/a\040b/e /real/a\040bc rw - ext4 /dev/a rw
4 1 0:9 / /real/a\040b rw - tmpfs none rw";
        let found = MountPoints::parse(table, "/real/a b".as_ref(), "./link".as_ref());
        assert_eq!(found, MountPoints(["./link".into(), "./link/c\\d\n".into()].into()));
    }

    #[test]
    fn nothing_behind_a_link_is_removed() {
        let top = tempfile::tempdir().unwrap();
        let [own, other] = ["own", "other"].map(|it| top.path().join(it));
        fs::create_dir_all(other.join("kept")).unwrap();
        fs::create_dir_all(own.join("read-only/inner")).unwrap();
        fs::set_permissions(own.join("read-only"), Permissions::from_mode(0o500)).unwrap();
        symlink(&other, own.join("link")).unwrap();
        empty_folder(&own.join("link")).unwrap_err();
        remove_tree(&own).unwrap();
        assert!(!own.exists() && other.join("kept").exists());
    }
}
