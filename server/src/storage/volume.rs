//! The file system interface of the log and snapshots, which is one flat directory, and the
//! server's data directory.
//!
//! The server uses [`Directory`]. The simulator has an in-memory volume that loses unsynced data,
//! so its crashes exercise the real write and recovery code.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};
use serde::{Deserialize, Serialize};

use super::{StorageError, sync_names};
use crate::clock::monotonic_ns;

/// A sync policy. It is given the sync operation and decides whether to call it.
pub type Syncing = fn(&mut dyn FnMut() -> io::Result<()>) -> io::Result<()>;

/// Syncs once and returns the result.
pub(crate) fn synced(sync: &mut dyn FnMut() -> io::Result<()>) -> io::Result<()> {
    sync()
}

/// Skips the sync.
pub(crate) fn skipped(_: &mut dyn FnMut() -> io::Result<()>) -> io::Result<()> {
    Ok(())
}

/// A flat directory, with a clock for mutants.
pub trait Volume: Debug + Send + Sync {
    /// The path of a file, for messages.
    fn path(&self, name: &str) -> PathBuf;
    /// The file names, in any order.
    fn names(&self) -> io::Result<Vec<String>>;
    fn read(&self, name: &str) -> io::Result<Vec<u8>>;
    /// Creates a file, or truncates an existing one.
    fn create(&self, name: &str) -> io::Result<Box<dyn VolumeFile>>;
    /// Opens an existing file for writing.
    fn open(&self, name: &str) -> io::Result<Box<dyn VolumeFile>>;
    /// Renames a file atomically, replacing any file with the new name.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;
    fn remove(&self, name: &str) -> io::Result<()>;
    /// Makes all creations, renames and removals durable.
    fn sync(&self) -> io::Result<()>;
    /// The time since an arbitrary origin. Only mutants use this.
    fn elapsed(&self) -> Duration;
    /// Sleeps. Only mutants use this.
    fn wait(&self, time: Duration);
}

pub trait VolumeFile: Debug + Send {
    /// Writes all bytes at `offset`.
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Extends the file to at least this length with allocated, zeroed blocks.
    fn allocate(&mut self, bytes: u64) -> io::Result<()>;
    /// Makes the contents and length durable, like fsync.
    fn sync(&mut self) -> io::Result<()>;
    /// Makes the contents durable, and the length if that is needed to read them, like fdatasync.
    fn sync_data(&mut self) -> io::Result<()> {
        self.sync()
    }
}

/// A directory of the real file system.
#[derive(Clone, Debug)]
pub struct Directory(PathBuf);

impl Directory {
    /// Wraps an existing directory.
    pub fn new(path: &Path) -> Directory {
        Directory(path.to_owned())
    }
}

impl Volume for Directory {
    fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    fn names(&self) -> io::Result<Vec<String>> {
        let names = fs::read_dir(&self.0)?.map(|file| Ok(file?.file_name().into_string()));
        // Ignore names that are not UTF-8, since the server never creates any.
        Ok(names.collect::<io::Result<Vec<_>>>()?.into_iter().flatten().collect())
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        fs::read(self.path(name))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn VolumeFile>> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(true);
        Ok(Box::new(options.open(self.path(name))?))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn VolumeFile>> {
        Ok(Box::new(OpenOptions::new().read(true).write(true).open(self.path(name))?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path(from), self.path(to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.path(name))
    }

    fn sync(&self) -> io::Result<()> {
        File::open(&self.0)?.sync_all()
    }

    fn elapsed(&self) -> Duration {
        Duration::from_nanos(monotonic_ns())
    }

    fn wait(&self, time: Duration) {
        thread::sleep(time);
    }
}

impl VolumeFile for File {
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.write_all_at(bytes, offset)
    }

    fn allocate(&mut self, bytes: u64) -> io::Result<()> {
        let length = i64::try_from(bytes).map_err(io::Error::other)?;
        Ok(nix::fcntl::posix_fallocate(self, 0, length)?)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.sync_all()
    }

    fn sync_data(&mut self) -> io::Result<()> {
        File::sync_data(self)
    }
}

/// The format version of the whole directory. Increase it for any incompatible change to a file.
const FORMAT: u32 = 1;

/// The owner of a data directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    pub cluster_id: String,
    pub node_id: u64,
}

#[derive(Debug, Serialize, Deserialize)]
struct NodeFile {
    format: u32,
    #[serde(flatten)]
    identity: Identity,
    boots: u64,
    /// The voters at the first start. Older files do not have this field.
    #[serde(default)]
    bootstrap: Option<BTreeSet<u64>>,
}

/// A data directory that this process has locked until the value is dropped.
///
/// `node.json` records the cluster, node and format. A server rejects another node's directory,
/// because nodes that swap logs can vote twice. The file also keeps the voters from the first
/// start, while later changes are in the log. If each start could configure different voters, two
/// nodes could use different majorities. The file `lock` keeps other processes out.
#[derive(Debug)]
pub struct DataDirectory {
    /// The boot number, starting at 1.
    pub boot: u64,
    /// The voters that the node first started with.
    pub bootstrap: BTreeSet<u64>,
    _lock: Flock<File>,
}

impl DataDirectory {
    /// Opens or creates the directory, verifies its owner, and increments the boot number.
    /// `bootstrap` is only used at the first start.
    pub fn open(
        path: &Path,
        identity: &Identity,
        bootstrap: &BTreeSet<u64>,
    ) -> Result<DataDirectory, StorageError> {
        fs::create_dir_all(path)
            .map_err(|source| StorageError::io("create data directory", path, source))?;
        let lock = lock(path)?;
        let file = path.join("node.json");
        let before = match fs::read(&file) {
            Ok(bytes) => Some(known(path, &file, &bytes, identity)?),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => None,
            Err(error) => return Err(StorageError::io("read", &file, error)),
        };
        let boot = before.as_ref().map_or(0, |before| before.boots) + 1;
        let first = before.and_then(|before| before.bootstrap);
        let bootstrap = first.unwrap_or_else(|| bootstrap.clone());
        let content = NodeFile {
            format: FORMAT,
            identity: identity.clone(),
            boots: boot,
            bootstrap: Some(bootstrap.clone()),
        };
        write(path, &file, &content)?;
        Ok(DataDirectory { boot, bootstrap, _lock: lock })
    }
}

fn lock(directory: &Path) -> Result<Flock<File>, StorageError> {
    let path = directory.join("lock");
    let file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&path)
        .map_err(|source| StorageError::io("open", &path, source))?;
    Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|(_, errno)| match errno {
        Errno::EWOULDBLOCK => StorageError::InUse(directory.to_owned()),
        errno => StorageError::io("lock", &path, errno.into()),
    })
}

fn known(
    directory: &Path,
    file: &Path,
    bytes: &[u8],
    expected: &Identity,
) -> Result<NodeFile, StorageError> {
    let found: NodeFile = serde_json::from_slice(bytes)
        .map_err(|error| StorageError::corrupt(file, error.column() as u64, error.to_string()))?;
    let name = |identity: &Identity, format: u32| {
        format!("node {} of cluster {:?} (format {format})", identity.node_id, identity.cluster_id)
    };
    if found.identity != *expected || found.format != FORMAT {
        return Err(StorageError::Foreign {
            path: directory.to_owned(),
            found: name(&found.identity, found.format),
            expected: name(expected, FORMAT),
        });
    }
    Ok(found)
}

fn write(directory: &Path, file: &Path, content: &NodeFile) -> Result<(), StorageError> {
    let temporary = file.with_extension("json.tmp");
    let save = || {
        let mut out = File::create(&temporary)?;
        serde_json::to_writer(&mut out, content)?;
        out.write_all(b"\n")?;
        out.sync_all()?;
        fs::rename(&temporary, file)
    };
    save().map_err(|source| StorageError::io("write", file, source))?;
    sync_names(&Directory::new(directory), synced)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn identity(cluster: &str, node_id: u64) -> Identity {
        Identity { cluster_id: cluster.into(), node_id }
    }

    fn open(path: &Path, identity: &Identity) -> Result<DataDirectory, StorageError> {
        DataDirectory::open(path, identity, &[1, 2, 3].into())
    }

    #[test]
    fn the_voters_are_those_of_the_first_start() {
        let directory = tempfile::tempdir().unwrap();
        let (path, identity) = (directory.path(), identity("c", 1));
        assert_eq!(open(path, &identity).unwrap().bootstrap, [1, 2, 3].into());
        let grown = DataDirectory::open(path, &identity, &[1, 2, 3, 4, 5].into()).unwrap();
        assert_eq!(grown.bootstrap, [1, 2, 3].into());
        drop(grown);
        // A joining node has no initial voters, even after a restart.
        let joining = tempfile::tempdir().unwrap();
        drop(DataDirectory::open(joining.path(), &identity, &[].into()).unwrap());
        assert!(open(joining.path(), &identity).unwrap().bootstrap.is_empty());
    }

    #[test]
    fn starts_are_counted_and_strangers_refused() {
        let directory = tempfile::tempdir().unwrap();
        for boot in 1..=3 {
            let opened = open(directory.path(), &identity("c", 1)).unwrap();
            assert_eq!(opened.boot, boot);
        }
        let error = open(directory.path(), &identity("c", 2)).unwrap_err();
        assert!(error.to_string().contains("belongs to node 1 of cluster \"c\""), "{error}");
    }

    #[test]
    fn a_second_process_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let first = open(directory.path(), &identity("c", 1)).unwrap();
        let second = open(directory.path(), &identity("c", 1));
        assert!(matches!(second, Err(StorageError::InUse(_))));
        drop(first);
        assert!(open(directory.path(), &identity("c", 1)).is_ok());
    }
}
