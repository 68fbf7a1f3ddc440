//! An in-memory volume that tests can inspect, corrupt and copy cheaply. Recovery tests need tens
//! of thousands of them. Power loss is simulated and tested in `runner/crates/sim/src/`.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use whitewater_server::storage::{Volume, VolumeFile};

/// The files' contents by name.
pub(crate) type Files = BTreeMap<String, Vec<u8>>;

/// Clones share the same volume.
#[derive(Clone, Debug, Default)]
pub(crate) struct Memory(Arc<Mutex<BTreeMap<String, File>>>);

/// Shared, so that an open file stays valid when it is renamed.
#[derive(Clone, Debug, Default)]
struct File(Arc<Mutex<Vec<u8>>>);

impl File {
    fn content(&self) -> MutexGuard<'_, Vec<u8>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Memory {
    pub(crate) fn of(files: Files) -> Memory {
        let file = |(name, content)| (name, File(Arc::new(Mutex::new(content))));
        Memory(Arc::new(Mutex::new(files.into_iter().map(file).collect())))
    }

    /// A copy of the current files.
    pub(crate) fn files(&self) -> Files {
        let copy = |(name, file): (&String, &File)| (name.clone(), file.content().clone());
        self.table().iter().map(copy).collect()
    }

    /// The names with this extension, in order.
    pub(crate) fn with_extension(&self, extension: &str) -> Vec<String> {
        self.table().keys().filter(|name| name.ends_with(extension)).cloned().collect()
    }

    fn table(&self) -> MutexGuard<'_, BTreeMap<String, File>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn file(&self, name: &str) -> io::Result<File> {
        self.table().get(name).cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }
}

impl Volume for Memory {
    fn path(&self, name: &str) -> PathBuf {
        name.into()
    }
    fn names(&self) -> io::Result<Vec<String>> {
        Ok(self.table().keys().cloned().collect())
    }
    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        Ok(self.file(name)?.content().clone())
    }
    fn create(&self, name: &str) -> io::Result<Box<dyn VolumeFile>> {
        self.table().insert(name.to_owned(), File::default());
        self.open(name)
    }
    fn open(&self, name: &str) -> io::Result<Box<dyn VolumeFile>> {
        Ok(Box::new(self.file(name)?))
    }
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let files = &mut self.table();
        let file = files.remove(from).ok_or(io::ErrorKind::NotFound)?;
        files.insert(to.to_owned(), file);
        Ok(())
    }
    fn remove(&self, name: &str) -> io::Result<()> {
        self.table().remove(name).map(drop).ok_or_else(|| io::ErrorKind::NotFound.into())
    }
    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
    fn elapsed(&self) -> Duration {
        Duration::ZERO
    }
    fn wait(&self, _time: Duration) {}
}

impl VolumeFile for File {
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        let offset = usize::try_from(offset).map_err(io::Error::other)?;
        let (end, mut content) = (offset + bytes.len(), self.content());
        let longer = content.len().max(end);
        content.resize(longer, 0);
        content[offset..end].copy_from_slice(bytes);
        Ok(())
    }
    fn allocate(&mut self, bytes: u64) -> io::Result<()> {
        let length = usize::try_from(bytes).map_err(io::Error::other)?;
        let mut content = self.content();
        let longer = content.len().max(length);
        content.resize(longer, 0);
        Ok(())
    }
    fn sync(&mut self) -> io::Result<()> {
        Ok(())
    }
}
