//! Tracks the durable contents of a node's files during a disk fault, and rolls the files back before the node restarts.
//!
//! Writes are not intercepted. A file is copied at each successful sync, and at each other call that can make its data durable
//! or change its length. A file whose data can become durable without such a call is never rolled back.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Read, Seek};
use std::mem;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::SystemTime;

use nix::unistd::Pid;
use whitewater_redirect::FileEffect;

use super::image::Image;
use super::procfs::{self, Descriptor, FileId};

/// Larger files are not copied, and so are never rolled back.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// Why a file's durable contents are unknown. A rollback could then remove durable data, and blame
/// a correct server.
#[derive(Debug, thiserror::Error)]
enum NoRollback {
    #[error("the server writes to it with O_SYNC, O_DSYNC or RWF_DSYNC")]
    SynchronousWrites,
    #[error("the server uses Linux AIO")]
    AsyncIo,
    #[error("the server edits it with fallocate")]
    EditRange,
    #[error("the server made a call whose effect on it is unknown")]
    UnknownCall,
    #[error("it could not be opened: {0}")]
    Open(io::Error),
    #[error("it could not be copied: {0}")]
    Copy(io::Error),
}

/// The files of one node, from the start of its process on.
#[derive(Default)]
pub(super) struct TrackedFiles {
    /// The files that were synced since the fault began.
    files: BTreeMap<FileId, TrackedFile>,
    /// Files that were opened or written with a flag that makes writes synchronous.
    synchronous: BTreeSet<FileId>,
    /// Process groups that used such a flag on a file that we could not identify, usually because the call created it.
    synchronous_groups: BTreeSet<Pid>,
    uses_async_io: bool,
}

/// A regular file in the node's data folder.
pub(super) struct TrackedFile {
    id: FileId,
    name: String,
    /// Our own handle and the durable contents, or the reason why the file must not be rolled back.
    model: Result<(File, Image), NoRollback>,
    /// Whether the fault has not answered a sync of this file before. That sync succeeds, and defines the durable contents.
    is_new: bool,
    failure: Option<SyncFailure>,
    /// Whether a sync of the file was failed or interrupted.
    is_hit: bool,
}

/// The latest failed sync of a file.
struct SyncFailure {
    /// The modification time and the contents at the failure.
    version: (SystemTime, Vec<u8>),
    /// The descriptors that have received the error.
    reported_to: Vec<Descriptor>,
}

impl TrackedFiles {
    /// Returns the file at `path`, and starts tracking it if `name` says that it is in the data folder.
    pub(super) fn track(
        &mut self,
        path: &Path,
        name: Option<String>,
    ) -> io::Result<Option<&mut TrackedFile>> {
        let metadata = fs::metadata(path)?;
        let id = FileId::from(&metadata);
        match (self.files.get_mut(&id), name) {
            // ext4 writes a file back before a rename that replaces another file.
            (Some(file), Some(name)) if file.name != name && !file.is_hit => {
                (file.name, file.is_new) = (name, true);
            }
            (None, Some(name)) if metadata.is_file() => {
                let model = self.open(path, id).map(|file| (file, Image::new(Vec::new(), None)));
                let file =
                    TrackedFile { id, name, model, is_new: true, failure: None, is_hit: false };
                self.files.insert(id, file);
            }
            _ => {}
        }
        Ok(self.files.get_mut(&id))
    }

    fn open(&self, path: &Path, id: FileId) -> Result<File, NoRollback> {
        if self.uses_async_io {
            return Err(NoRollback::AsyncIo);
        }
        if self.synchronous.contains(&id)
            || procfs::is_open_synchronously(id, &self.synchronous_groups)
        {
            return Err(NoRollback::SynchronousWrites);
        }
        let file = File::options().read(true).write(true).open(path);
        file.map_err(NoRollback::Open)
    }

    /// Accounts for a call that `thread` is about to make on `path`, or on any file if `path` is `None`.
    pub(super) fn observe(&mut self, thread: u32, path: Option<&Path>, effect: FileEffect) {
        let id = || path.and_then(|path| fs::metadata(path).ok()).map(|it| FileId::from(&it));
        match effect {
            FileEffect::AsyncIo => self.uses_async_io = true,
            FileEffect::SynchronousWrites => match id() {
                Some(id) => self.synchronous.extend([id]),
                None => self.synchronous_groups.extend(procfs::process_group(thread)),
            },
            _ => {}
        }
        if self.files.is_empty() {
            return;
        }
        let id = id();
        for file in self.files.values_mut().filter(|file| path.is_none() || id == Some(file.id)) {
            match effect {
                FileEffect::Writeback => file.checkpoint(|_| None),
                FileEffect::SynchronousWrites if id.is_some() => {
                    file.leave_alone(NoRollback::SynchronousWrites)
                }
                FileEffect::SetLength(length) if id.is_some() => file.checkpoint(|_| Some(length)),
                FileEffect::Allocate(end) => file.checkpoint(|length| Some(end.max(length))),
                FileEffect::EditRange => file.leave_alone(NoRollback::EditRange),
                FileEffect::AsyncIo => file.leave_alone(NoRollback::AsyncIo),
                _ => file.leave_alone(NoRollback::UnknownCall),
            }
        }
    }

    /// Takes the current contents of all files as durable.
    pub(super) fn checkpoint(&mut self) {
        self.files.values_mut().for_each(|file| file.checkpoint(|_| None));
    }

    /// Forgets the durable contents, but not how the process has opened its files.
    pub(super) fn clear(&mut self) {
        self.files.clear();
    }

    /// Rolls back the files that the fault has hit, and describes the result for each. The node must be down.
    pub(super) fn roll_back(&mut self, is_torn: bool) -> Vec<String> {
        let hit = mem::take(self).files.into_values().filter(|file| file.is_hit);
        hit.map(|TrackedFile { name, model, .. }| match model {
            Ok((file, image)) => match roll_back(&file, &image, is_torn) {
                Ok((kept, all)) => format!("{kept} of {all} unsynced sectors of {name} survived"),
                Err(error) => format!("{name} could not be rolled back: {error}"),
            },
            Err(reason) => format!("{name} was left alone and lost no data, because {reason}"),
        })
        .collect()
    }
}

impl TrackedFile {
    /// Decides whether a sync through `path` fails while the disk rejects all writes.
    ///
    /// A sync fails if there is new data. Like Linux since 4.13, we also report that failure once to every other descriptor. A
    /// retry without a new write succeeds, although the data is lost.
    pub(super) fn sync_fails(&mut self, path: &Path) -> bool {
        if mem::take(&mut self.is_new) {
            self.checkpoint(|_| None);
            return false;
        }
        let (Some(version), Ok((_, image))) = (self.version(), &self.model) else {
            self.is_hit = true;
            return true;
        };
        if self.failure.is_none() && image.is_current(&version.1) {
            self.model
                .iter_mut()
                .for_each(|(_, image)| *image = Image::new(version.1.clone(), None));
            return false;
        }
        let earlier = self.failure.take().filter(|failure| failure.version == version);
        let failure = earlier.unwrap_or(SyncFailure { version, reported_to: Vec::new() });
        let failure = self.failure.insert(failure);
        self.is_hit = true;
        match Descriptor::at(path) {
            Some(descriptor) if failure.reported_to.contains(&descriptor) => return false,
            // The server could write the same bytes again through a mapping, which we would not notice.
            Some(descriptor) if !descriptor.may_be_mapped(self.id) => {
                failure.reported_to.push(descriptor)
            }
            _ => {}
        }
        true
    }

    /// Decides whether the node is killed during this sync. Unless `accepts_any`, the unsynced data must be tearable.
    pub(super) fn sync_is_interrupted(&mut self, accepts_any: bool) -> bool {
        let is_new = mem::take(&mut self.is_new);
        let version = self.version();
        self.is_hit = match (version, &mut self.model) {
            (Some((_, now)), Ok((_, image))) => {
                let is_hit =
                    !is_new && (image.can_tear(&now) || accepts_any && !image.is_current(&now));
                if !is_hit {
                    *image = Image::new(now, None);
                }
                is_hit
            }
            _ => accepts_any,
        };
        self.is_hit
    }

    /// Takes the current contents as durable, which is always valid because the kernel may write data back at any time.
    /// `requested_length` maps the current length to the one that the server is about to set.
    fn checkpoint(&mut self, requested_length: impl FnOnce(u64) -> Option<u64>) {
        if let (Some((_, now)), Ok((_, image))) = (self.version(), &mut self.model) {
            let length = requested_length(now.len() as u64).and_then(|it| it.try_into().ok());
            *image = Image::new(now, length);
        }
    }

    /// The modification time and the contents, or `None` if the file is left alone.
    fn version(&mut self) -> Option<(SystemTime, Vec<u8>)> {
        let (file, _) = self.model.as_ref().ok()?;
        let version = file.metadata().and_then(|it| Ok((it.modified()?, read(file)?)));
        version.map_err(|error| self.leave_alone(NoRollback::Copy(error))).ok()
    }

    fn leave_alone(&mut self, reason: NoRollback) {
        if self.model.is_ok() {
            self.model = Err(reason);
        }
    }
}

fn read(mut file: &File) -> io::Result<Vec<u8>> {
    if file.metadata()?.len() > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("it is larger than {} MiB", FILE_BYTES_MAX >> 20)));
    }
    let mut bytes = Vec::new();
    file.rewind()?;
    file.read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Returns how many unsynced sectors survived, and how many there were.
fn roll_back(file: &File, image: &Image, is_torn: bool) -> io::Result<(usize, usize)> {
    const CHUNK_BYTES: usize = 4_096;
    let now = read(file)?;
    let crashed = image.crash(&now, is_torn);
    let chunks = crashed.bytes.chunks(CHUNK_BYTES).zip(now.chunks(CHUNK_BYTES)).enumerate();
    for (index, (old, _)) in chunks.filter(|(_, (old, new))| !new.starts_with(old)) {
        file.write_all_at(old, (index * CHUNK_BYTES) as u64)?;
    }
    file.set_len(crashed.bytes.len() as u64)?;
    // Otherwise a later `power` fault could undo the rollback.
    file.sync_all()?;
    Ok((crashed.kept_sectors, crashed.unsynced_sectors))
}
