//! Copies files to and from a host.
//!
//! A local file keeps its whole path below the run's folder on the host, so relative paths between files stay valid.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};

use whitewater_processes::Launch;

use super::super::locked;
use super::host::Host;
use super::protocol::{PIECE_BYTES, Request};

const COPIES: &str = "files";
/// The most entries in a folder that is copied. Each file takes two round trips.
const ENTRIES_MAX: usize = 20_000;
/// The most that is fetched of one node's data.
const DATA_BYTES_MAX: u64 = 256 << 20;

impl Host {
    pub(in crate::cluster) fn create_folder(&self, path: &Path) -> io::Result<()> {
        self.request(Request::CreateFolder(path.to_owned()))
    }

    pub(in crate::cluster) fn empty_folder(&self, path: &Path) -> io::Result<()> {
        self.request(Request::EmptyFolder(path.to_owned()))
    }

    /// Writes a new file.
    pub(in crate::cluster) fn write(
        &self,
        path: &Path,
        mode: u32,
        mut content: impl Read,
    ) -> io::Result<()> {
        loop {
            let mut piece = Vec::new();
            let count = (&mut content).take(PIECE_BYTES).read_to_end(&mut piece)?;
            self.call(Request::Append { path: path.to_owned(), mode }, piece)?;
            if (count as u64) < PIECE_BYTES {
                return Ok(());
            }
        }
    }

    /// The path of a local file's copy.
    pub(super) fn copy_path(&self, local: &Path) -> PathBuf {
        let local = std::path::absolute(local).unwrap_or_default();
        self.login.folder.join(COPIES).join(without_dots(&local))
    }

    pub(super) fn copy_files_of(&self, launch: &Launch) -> io::Result<()> {
        let values = launch.environment.iter().map(|(_, value)| value);
        let words = launch.arguments.iter().chain(values).map(PathBuf::from);
        self.copy_named(words.chain([launch.program.clone()]))
    }

    /// Copies the local files whose copies these words name.
    pub(super) fn copy_named(&self, words: impl Iterator<Item = PathBuf>) -> io::Result<()> {
        let copies = self.login.folder.join(COPIES);
        let named =
            words.filter_map(|word| Some(Path::new("/").join(word.strip_prefix(&copies).ok()?)));
        named.filter(|local| local.is_file()).try_for_each(|local| self.copy(&local))
    }

    /// Copies a local file or folder, unless the host has it already.
    pub(super) fn copy(&self, local: &Path) -> io::Result<()> {
        if local.is_dir() {
            return files_below(local)?
                .iter()
                .try_for_each(|(_, name)| self.copy(&local.join(name)));
        }
        // The lock keeps another command from using half a file.
        let mut copied = locked(&self.copied);
        let path = self.copy_path(local);
        if copied.contains_key(&path) {
            return Ok(());
        }
        let written = File::open(local).and_then(|file| {
            path.parent().map_or(Ok(()), |folder| self.create_folder(folder))?;
            self.write(&path, file.metadata()?.permissions().mode() & 0o777 | 0o600, file)
        });
        written.map_err(|error| {
            io::Error::other(format!(
                "could not copy {} to {}: {error}",
                local.display(),
                self.name
            ))
        })?;
        copied.insert(path, local.to_owned());
        Ok(())
    }

    /// Fetches a folder, with the smallest files first.
    pub(super) fn fetch(&self, remote: &Path, local: &Path) -> io::Result<()> {
        let mut files = self.call(Request::ListFiles(remote.to_owned()), Vec::new())?.0.files;
        files.sort();
        let mut room = DATA_BYTES_MAX;
        for (bytes, name) in files {
            room = room.checked_sub(bytes).filter(|_| is_below(&name)).ok_or_else(|| {
                let (name, most) = (name.display(), DATA_BYTES_MAX >> 20);
                io::Error::other(format!(
                    "{name} and any larger files were left out; the limit is {most} MiB in total"
                ))
            })?;
            local.join(&name).parent().map_or(Ok(()), fs::create_dir_all)?;
            let mut file = File::create(local.join(&name))?;
            for offset in (0..bytes).step_by(PIECE_BYTES as usize) {
                file.write_all(
                    &self.call(Request::Read { path: remote.join(&name), offset }, Vec::new())?.1,
                )?;
            }
        }
        Ok(())
    }
}

/// Whether a relative path stays inside the folder that it starts from.
pub(super) fn is_below(path: &Path) -> bool {
    path.components().all(|it| matches!(it, Component::Normal(_)))
}

/// An absolute path as a relative one from the root, without `.` and `..`.
fn without_dots(path: &Path) -> PathBuf {
    let mut plain = PathBuf::new();
    for component in path.components() {
        match component {
            Component::Normal(name) => plain.push(name),
            Component::ParentDir => drop(plain.pop()),
            _ => {}
        }
    }
    plain
}

/// The size and the relative path of each file below a folder. Links are followed.
pub(super) fn files_below(top: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let (mut files, mut folders, mut entries) = (Vec::new(), vec![PathBuf::new()], 0);
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(top.join(&folder))? {
            let name = folder.join(entry?.file_name());
            match fs::metadata(top.join(&name)) {
                Ok(it) if it.is_dir() => folders.push(name),
                Ok(it) if it.is_file() => files.push((it.len(), name)),
                // A socket or a broken link has no content.
                _ => {}
            }
            entries += 1;
            if entries > ENTRIES_MAX {
                return Err(io::Error::other(format!(
                    "{} has more than {ENTRIES_MAX} entries",
                    top.display()
                )));
            }
        }
    }
    Ok(files)
}
