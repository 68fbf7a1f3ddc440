//! Makes file calls fail, once or for as long as the disk is full. Such a call then has no effect, and no data is lost.

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use nix::errno::Errno;

use super::Folder;
use crate::tree::Inode;

/// The kind of call that is to fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailingCall {
    /// A read that the page cache cannot answer.
    Read,
    /// A write by a system call. The error of a mapped page would only be reported by a sync.
    Write,
    /// A sync of a file or a directory.
    Sync,
    /// A create, truncate, allocate, rename or unlink.
    Step,
}

/// Gets a description of the call before the server gets its error. The mutex keeps [`Folder`] `Sync` and unwind safe.
type Report = Mutex<Box<dyn FnOnce(String) + Send>>;
/// The same for each call of a full disk.
type Reports = Mutex<Box<dyn Fn(String) + Send>>;

#[derive(Default)]
pub(super) struct IoError {
    full: Option<Reports>,
    armed: Option<(FailingCall, Report)>,
    /// The first of the two requests that one read needs to fail.
    bad_range: Option<(Inode, Range<u64>)>,
    /// The files whose read has failed. Every boot reads the same file first, and the others need a turn too.
    spared: BTreeSet<String>,
}

impl fmt::Debug for IoError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.armed.as_ref().map(|it| it.0).fmt(f)
    }
}

impl Folder {
    /// Makes the next call of this kind fail. `report` is called while the folder is locked.
    #[doc(hidden)]
    pub fn fail_once(&mut self, call: FailingCall, report: impl FnOnce(String) + Send + 'static) {
        self.io_error.armed = Some((call, Mutex::new(Box::new(report))));
        self.io_error.bad_range = None;
    }

    /// Makes every call fail that needs more space. `report` is called while the folder is locked.
    #[doc(hidden)]
    pub fn fill(&mut self, report: impl Fn(String) + Send + 'static) {
        self.io_error.full = Some(Mutex::new(Box::new(report)));
    }

    fn fail_if_full(&self, verb: &str, file: &str) -> io::Result<()> {
        let Some(report) = &self.io_error.full else { return Ok(()) };
        report.lock().unwrap_or_else(PoisonError::into_inner)(format!(
            "`{verb} {file}` failed with ENOSPC"
        ));
        Err(Errno::ENOSPC.into())
    }

    /// Frees the disk, and withdraws an error that no call has got.
    #[doc(hidden)]
    pub fn cancel_failure(&mut self) {
        self.io_error.full = None;
        if let Some((FailingCall::Read, _)) = self.io_error.armed.take() {
            self.io_error.spared.clear();
        }
    }

    /// Returns the error if a call of this kind is to fail. `call` is its verb and its file.
    pub(super) fn fail_if_due(
        &mut self,
        (kind, errno): (FailingCall, Errno),
        call: impl FnOnce(&Self) -> String,
    ) -> io::Result<()> {
        let Some((_, report)) = self.io_error.armed.take_if(|it| it.0 == kind) else {
            return Ok(());
        };
        let report = report.into_inner().unwrap_or_else(PoisonError::into_inner);
        report(format!("`{}` failed with {errno:?}", call(self)));
        Err(errno.into())
    }

    pub(super) fn fail_step_if_due(&mut self, verb: &str, file: &str) -> io::Result<()> {
        if ["create", "allocate"].contains(&verb) {
            self.fail_if_full(verb, file)?;
        }
        self.fail_if_due((FailingCall::Step, Errno::EIO), |_| format!("{verb} {file}"))
    }

    /// Linux ignores an error during readahead, and reads the page again when it is needed. Only that second error reaches the
    /// server.
    pub(super) fn fail_read_if_due(&mut self, inode: Inode, bytes: Range<u64>) -> io::Result<()> {
        let IoError { armed: Some((FailingCall::Read, _)), bad_range, spared, .. } =
            &mut self.io_error
        else {
            return Ok(());
        };
        let name = self.tree.file_name(inode);
        match bad_range {
            _ if spared.contains(&name) => Ok(()),
            Some((own, bad)) if *own == inode && bad.contains(&bytes.start) => {
                let call = format!("read {name}");
                spared.insert(name);
                self.fail_if_due((FailingCall::Read, Errno::EIO), |_| call)
            }
            _ => {
                *bad_range = Some((inode, bytes));
                Err(Errno::EIO.into())
            }
        }
    }

    /// A full disk refuses a write that needs new blocks. Any other write fails if its page cannot be read first.
    pub(crate) fn fail_write_if_due(&mut self, handle: u64, end: u64) -> io::Result<()> {
        let may_fail = self.io_error.armed.is_some() || self.io_error.full.is_some();
        let Some(own) = self.handles.get(&handle).filter(|_| may_fail) else {
            return Ok(());
        };
        let errno = if end > own.file.metadata()?.len() { Errno::ENOSPC } else { Errno::EIO };
        let name = self.tree.file_name(own.inode);
        if errno == Errno::ENOSPC {
            self.fail_if_full("write", &name)?;
        }
        self.fail_if_due((FailingCall::Write, errno), |_| format!("write {name}"))
    }
}
