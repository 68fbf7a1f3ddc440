//! Gives a revision the files of the user's checkout that git does not track, such as a virtual environment.
//!
//! They are copies, because a build would write through a link into the checkout. The paths in them are
//! [relocated](Relocation).

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};

use anyhow::Context;
use serde::{Deserialize, Serialize};

use super::relocation::Relocation;
use crate::campaign::git::query_bytes;

/// A larger file or folder is not copied for each revision.
const COPY_BYTES_MAX: u64 = 1 << 30;
/// A larger file is not searched for the checkout's path.
const TEXT_BYTES_MAX: u64 = 4 << 20;
/// These would give a revision another repository's state, or today's compiled modules.
const LEFT_OUT: [&str; 2] = [".git", "__pycache__"];

/// The untracked files of a checkout. Their paths are relative to it.
#[derive(Default)]
pub(super) struct UntrackedFiles {
    checkout: PathBuf,
    files: BTreeMap<PathBuf, Metadata>,
    /// The topmost files and folders among them.
    pub(super) names: Vec<PathBuf>,
    /// The canonical path and the name of each folder that is outside the checkout, and is copied in the place of a link.
    followed: Vec<(PathBuf, PathBuf)>,
    /// The output of builds, and what is too large to copy. A revision gets links to them after its build.
    linked: Vec<PathBuf>,
    /// What its build does not get although it might need it, each with the reason.
    pub(super) warnings: Vec<String>,
}

/// The absolute paths that are treated specially.
pub(super) struct Places<'a> {
    pub(super) checkout: &'a Path,
    /// The folder of the target file.
    pub(super) here: &'a Path,
    /// The program that `[build]` produces.
    pub(super) program: Option<PathBuf>,
    /// Whitewater's own files and folders.
    pub(super) own: Vec<PathBuf>,
    /// The submodules of the revision. Git leaves one behind when it checks out a commit without it, and that is other code.
    pub(super) submodules: Vec<PathBuf>,
}

/// The length, the mode, and the time of the last write in seconds and nanoseconds.
type Stamp = (u64, u32, i64, i64);

fn stamp(file: &Metadata) -> Stamp {
    (file.len(), file.mode(), file.mtime(), file.mtime_nsec())
}

/// A file or link that we have put into a revision's folder.
#[derive(Serialize, Deserialize)]
pub(super) struct Provided {
    path: Vec<u8>,
    /// `None` for a link into the checkout.
    original: Option<Stamp>,
    own: Stamp,
}

impl Provided {
    fn new(revision: &Path, path: &Path, original: Option<Stamp>) -> io::Result<Self> {
        let own = stamp(&revision.join(path).symlink_metadata()?);
        Ok(Self { path: path.as_os_str().as_bytes().into(), original, own })
    }

    fn path(&self) -> &Path {
        Path::new(OsStr::from_bytes(&self.path))
    }

    /// Whether no build or checkout has replaced it.
    fn is_intact(&self, revision: &Path) -> bool {
        let own = revision.join(self.path()).symlink_metadata();
        own.is_ok_and(|it| stamp(&it) == self.own) && stays_inside(revision, self.path())
    }
}

impl UntrackedFiles {
    pub(super) fn list(places: &Places<'_>) -> anyhow::Result<Self> {
        let words = ["-c", "core.fsmonitor=", "ls-files", "-z", "--others", "--directory"];
        let listed = query_bytes(places.checkout, &words)?;
        let mut all = Self { checkout: places.checkout.into(), ..Self::default() };
        for name in listed.split(|it| *it == 0).filter(|it| !it.is_empty()) {
            let name = name.strip_suffix(b"/").unwrap_or(name);
            all.add_topmost(Path::new(OsStr::from_bytes(name)), places);
        }
        Ok(all)
    }

    fn add_topmost(&mut self, name: &Path, places: &Places<'_>) {
        let path = self.checkout.join(name);
        // The target file's folder may be untracked as a whole, but is more than the output of a build.
        if places.here.starts_with(&path) {
            return self.children(name).iter().for_each(|it| self.add_topmost(it, places));
        }
        if places.program.as_ref().is_some_and(|it| it.starts_with(&path)) {
            return self.linked.push(name.into());
        }
        // A virtual environment may be shared with another worktree. A build must not install into it.
        let outside = path.canonicalize().ok().filter(|it| {
            it.is_dir() && !it.starts_with(&self.checkout) && !self.checkout.starts_with(it)
        });
        let Some(found) = self.walk(name, outside.as_ref().unwrap_or(&path), places) else {
            self.warnings.push(format!("{}, which is larger than 1 GiB", name.display()));
            return self.linked.push(name.into());
        };
        self.names.extend(found.iter().any(|it| !it.1.is_dir()).then(|| name.into()));
        self.followed.extend(outside.filter(|_| !found.is_empty()).map(|it| (it, name.into())));
        self.files.extend(found);
    }

    /// Lists what is to be copied of the file or folder `name`, whose content is at `top`. Returns `None` if that is too much.
    fn walk(
        &mut self,
        name: &Path,
        top: &Path,
        places: &Places<'_>,
    ) -> Option<Vec<(PathBuf, Metadata)>> {
        let (mut open, mut found, mut bytes) = (vec![name.to_owned()], Vec::new(), 0);
        while let Some(next) = open.pop() {
            let path = PathBuf::from_iter(top.iter().chain(next.iter().skip(name.iter().count())));
            let is_wanted = !places.own.contains(&path)
                && !places.submodules.iter().any(|it| self.checkout.join(&next).starts_with(it))
                && !LEFT_OUT.iter().any(|it| next.ends_with(it));
            // A file may have been removed since it was listed.
            let Some(file) = path.symlink_metadata().ok().filter(|_| is_wanted) else { continue };
            bytes += file.len();
            if bytes > COPY_BYTES_MAX {
                return None;
            } else if is_build_cache(&path) {
                self.linked.push(next);
            } else if file.is_dir() {
                open.extend(self.children(&next));
                found.push((next, file));
            } else if file.is_file()
                && let Err(error) = File::open(&path)
            {
                self.note_unreadable(&next, &error);
            } else if file.is_file() || file.is_symlink() {
                found.push((next, file));
            }
        }
        Some(found)
    }

    fn children(&mut self, folder: &Path) -> Vec<PathBuf> {
        let entries = self.checkout.join(folder).read_dir();
        let entries = entries.inspect_err(|error| self.note_unreadable(folder, error));
        entries.into_iter().flatten().flatten().map(|it| folder.join(it.file_name())).collect()
    }

    fn note_unreadable(&mut self, name: &Path, error: &io::Error) {
        self.warnings.push(format!("{}, which cannot be read: {error}", name.display()));
    }

    fn is_current(&self, copy: &Provided) -> bool {
        copy.original.is_some() && copy.original == self.files.get(copy.path()).map(stamp)
    }

    /// Whether a revision has these files as they are now.
    pub(super) fn are_in(&self, revision: &Path, provided: &[Provided]) -> bool {
        provided.iter().all(|it| it.original.is_none() || self.is_current(it))
            && !self.files.iter().any(|(path, file)| !file.is_dir() && is_vacant(revision, path))
    }

    /// Prepares a revision for its build: removes links and outdated copies, and copies what it lacks.
    pub(super) fn copy_to(
        &self,
        revision: &Path,
        provided: &mut Vec<Provided>,
    ) -> anyhow::Result<()> {
        provided.retain(|it| it.is_intact(revision));
        for outdated in provided.extract_if(.., |it| !self.is_current(it)) {
            let path = revision.join(outdated.path());
            fs::remove_file(&path).with_context(|| format!("remove {}", path.display()))?;
        }
        let mut folders = vec![(self.checkout.clone(), revision.to_owned())];
        folders.extend(self.followed.iter().map(|it| (it.0.clone(), revision.join(&it.1))));
        let relocation = Relocation::new(folders);
        for (path, file) in self.files.iter().filter(|it| is_vacant(revision, it.0)) {
            self.copy(path, file, revision, &relocation).with_context(|| {
                format!("copy the untracked {} to {}", path.display(), revision.display())
            })?;
            if !file.is_dir() {
                provided.push(Provided::new(revision, path, Some(stamp(file)))?);
            }
        }
        Ok(())
    }

    fn copy(
        &self,
        path: &Path,
        file: &Metadata,
        revision: &Path,
        relocation: &Relocation,
    ) -> io::Result<()> {
        let (from, to) = (self.checkout.join(path), revision.join(path));
        fs::create_dir_all(to.parent().unwrap_or(revision))?;
        if file.is_dir() {
            return fs::create_dir(to);
        } else if file.is_symlink() {
            let written = from.read_link()?;
            let real = from.canonicalize().unwrap_or_else(|_| written.clone());
            return symlink(relocation.copy_of(&real).unwrap_or(real), to);
        }
        let mut copy = File::create_new(to)?;
        match file.len() <= TEXT_BYTES_MAX {
            true => io::copy(&mut &*relocation.rewrite(fs::read(from)?), &mut copy)?,
            false => io::copy(&mut File::open(from)?, &mut copy)?,
        };
        copy.set_permissions(file.permissions())?;
        // An object file of today's code is then older than the revision's sources, and is compiled again.
        copy.set_modified(file.modified()?)
    }

    /// Links what was not copied, unless the revision's build has made its own.
    pub(super) fn link_into(
        &self,
        revision: &Path,
        provided: &mut Vec<Provided>,
    ) -> io::Result<()> {
        for path in self.linked.iter().filter(|it| is_vacant(revision, it)) {
            let link = revision.join(path);
            fs::create_dir_all(link.parent().unwrap_or(revision))?;
            symlink(self.checkout.join(path), link)?;
            provided.push(Provided::new(revision, path, None)?);
        }
        Ok(())
    }
}

/// Cargo and other tools tag their output as a cache. uv also tags a virtual environment, which is an input.
fn is_build_cache(folder: &Path) -> bool {
    folder.join("CACHEDIR.TAG").exists() && !folder.join("pyvenv.cfg").exists()
}

/// Whether the way to a path has no link or file.
fn stays_inside(revision: &Path, path: &Path) -> bool {
    let mut above = path.ancestors().skip(1).flat_map(|it| revision.join(it).symlink_metadata());
    above.all(|it| it.is_dir())
}

fn is_vacant(revision: &Path, path: &Path) -> bool {
    revision.join(path).symlink_metadata().is_err() && stays_inside(revision, path)
}
