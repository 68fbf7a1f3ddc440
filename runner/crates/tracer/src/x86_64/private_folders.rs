//! Covers folders such as the home folder with overlays, so that one execution leaves nothing for the next to find.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, chown};
use std::path::{Path, PathBuf};

use nix::fcntl::{OFlag, open};
use nix::mount::{MsFlags, mount};
use nix::sys::stat::Mode;

use crate::Settings;

const NONE: Option<&str> = None;

/// For each mounted folder, whether it is private.
pub(super) struct PrivateFolders(BTreeMap<PathBuf, bool>);

impl PrivateFolders {
    /// Keeps the changes in `memory`. A folder stays shared if the kernel refuses its overlay, which it does in a user
    /// namespace if something is mounted below the folder.
    pub(super) fn mount(settings: &Settings, memory: &Path) -> io::Result<Self> {
        let mounts = String::from_utf8_lossy(&fs::read("/proc/self/mountinfo")?).into_owned();
        let mounts = mounts
            .lines()
            .filter_map(|it| Some(it.split(' ').nth(4)?.replace("\\040", " ").into()));
        let real = |it: &PathBuf| it.canonicalize().ok();
        let private: Vec<_> =
            settings.private.iter().filter_map(real).filter(|it| it.parent().is_some()).collect();
        let shared = settings.shared.iter().filter_map(real).chain(mounts);
        let hidden = shared.filter(|it| private.iter().any(|folder| it.starts_with(folder)));
        // All are opened before any is covered, and outer ones are mounted first.
        let opened = |it: PathBuf| {
            open(&it, OFlag::O_PATH | OFlag::O_CLOEXEC, Mode::empty()).ok().map(|file| (it, file))
        };
        let all: BTreeMap<PathBuf, OwnedFd> =
            hidden.chain(private.clone()).filter_map(opened).collect();
        let mut done = Self(BTreeMap::new());
        for (path, original) in &all {
            let original = format!("/proc/self/fd/{}", original.as_raw_fd());
            let is_private = private.contains(path);
            let is_mounted = match (is_private, done.contains(path)) {
                (true, _) => {
                    overlay(&original, path, &memory.join(done.0.len().to_string())).is_ok()
                }
                // Another program may have removed the mount meanwhile.
                (false, true) => {
                    mount(Some(&*original), path, NONE, MsFlags::MS_BIND | MsFlags::MS_REC, NONE)
                        .is_ok()
                }
                (false, false) => false,
            };
            done.0.extend(is_mounted.then(|| (path.clone(), is_private)));
        }
        Ok(done)
    }

    pub(super) fn contains(&self, path: &Path) -> bool {
        self.mount_of(path).is_some_and(|(_, is_private)| *is_private)
    }

    /// Whether two paths are in the same mounted folder.
    pub(super) fn are_in_the_same(&self, one: &Path, other: &Path) -> bool {
        self.mount_of(one) == self.mount_of(other)
    }

    fn mount_of(&self, path: &Path) -> Option<(&PathBuf, &bool)> {
        path.ancestors().find_map(|it| self.0.get_key_value(it))
    }
}

fn overlay(original: &str, path: &Path, memory: &Path) -> io::Result<()> {
    let (upper, work, metadata) =
        (memory.join("upper"), memory.join("work"), fs::metadata(original)?);
    [&upper, &work].into_iter().try_for_each(fs::create_dir_all)?;
    fs::set_permissions(&upper, metadata.permissions())?;
    // A user namespace has only one user.
    let _ = chown(&upper, Some(metadata.uid()), Some(metadata.gid()));
    let options =
        format!("lowerdir={original},upperdir={},workdir={}", upper.display(), work.display());
    let with = |last| {
        mount(
            Some("overlay"),
            path,
            Some("overlay"),
            MsFlags::empty(),
            Some(&*format!("{options},{last}")),
        )
    };
    // Renaming a folder that was there before needs the first option, which only the real root can use.
    let is_root = fs::read_to_string("/proc/self/uid_map")?.trim().ends_with("4294967295");
    Ok(with(if is_root { "redirect_dir=on" } else { "userxattr" })?)
}
