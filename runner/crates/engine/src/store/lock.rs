//! Locks on files and folders, between processes.

use std::fs::{File, TryLockError};

/// An open file that is unlocked when it is dropped.
///
/// Closing the file is not enough. While another thread starts a program, the new process has a copy of every descriptor,
/// and a lock lasts until its last copy is closed.
#[derive(Debug)]
pub struct Lock(File);

impl Lock {
    /// Waits for the exclusive lock. Returns `None` on a file system without locks.
    pub fn exclusive(file: File) -> Option<Self> {
        file.lock().is_ok().then(|| Self(file))
    }

    /// Waits for a shared lock. Returns `None` on a file system without locks.
    pub fn shared(file: File) -> Option<Self> {
        file.lock_shared().is_ok().then(|| Self(file))
    }

    /// Returns `None` if another lock is in the way. A file system without locks never refuses.
    pub fn try_exclusive(file: File) -> Option<Self> {
        (!matches!(file.try_lock(), Err(TryLockError::WouldBlock))).then(|| Self(file))
    }

    /// Like [`Lock::try_exclusive`], but only an exclusive lock is in the way.
    pub fn try_shared(file: File) -> Option<Self> {
        (!matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock))).then(|| Self(file))
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // This fails only where there was no lock.
        let _ = self.0.unlock();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_ends_although_a_copy_of_its_descriptor_is_open() {
        let folder = tempfile::tempdir().unwrap();
        let open = || File::open(folder.path()).unwrap();
        for take in [Lock::exclusive, Lock::shared, Lock::try_exclusive, Lock::try_shared] {
            let file = open();
            let _inherited = file.try_clone().unwrap();
            let lock = take(file).unwrap();
            assert!(Lock::try_exclusive(open()).is_none());
            drop(lock);
            assert!(Lock::try_exclusive(open()).is_some());
        }
    }
}
