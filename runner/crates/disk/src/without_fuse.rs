//! Replaces the FUSE file system if the feature `fuse` is off. No disk can be mounted then.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::MutexGuard;

use crate::folder::Folder;

#[derive(Debug)]
pub(crate) enum Served {}

impl Served {
    pub(crate) fn start(_: Folder, _: OwnedFd) -> io::Result<Self> {
        Err(io::Error::other("this build has no FUSE support"))
    }

    pub(crate) fn folder(&self) -> MutexGuard<'_, Folder> {
        match *self {}
    }
}
