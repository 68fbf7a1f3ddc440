//! A FUSE file system that simulates power loss for unmodified servers.
//!
//! Killing a process loses none of its writes, because the kernel still has them. Only a power loss
//! shows whether a server syncs its data before it acknowledges a request. This crate mounts a file
//! system over the server's data folder ([`mount_over`]). The file system applies each operation to
//! the real folder at once, and also tracks the state that the disk would have.
//! [`Folder::lose_power`] rolls the folder back to that state.
//!
//! By default the surviving state is one that ext4 can leave with its default options
//! ([`MetadataRules::Journaled`]), so a server that fails here can fail on its users' machines. A test
//! compares the two on random sequences of operations.
//!
//! Mounting needs access to `/dev/fuse`, and either root or user namespaces. The mounts live in a
//! private mount namespace, which disappears when its last process exits.
//!
//! The crate knows nothing about servers or faults. It only deals with folders.

#![cfg_attr(
    not(feature = "fuse"),
    allow(dead_code, reason = "only FUSE calls the file operations")
)]

mod attributes;
mod compat;
mod folder;
mod journal;
mod loss;
mod mount;
mod pages;
mod ranges;
mod renames;
#[cfg_attr(not(feature = "fuse"), path = "without_fuse.rs")]
mod serve;
mod tree;

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::MutexGuard;

#[doc(hidden)]
pub use compat::*;
#[doc(hidden)]
pub use folder::FailingCall;
pub use folder::{Folder, SECTOR_BYTES};
pub use journal::MetadataRules;
pub use loss::{Loss, LossKind};
pub use mount::{enter, mount_over};
pub use renames::{EntryChange, EntryGroup, EntryLog};
use serve::Served;

/// The emulated disks of a cluster, by node ID.
#[derive(Debug)]
pub struct Disks {
    folders: BTreeMap<u32, Served>,
    namespaces: Vec<OwnedFd>,
}

impl Disks {
    /// Mounts a separate disk over each node's folder, which must exist. `mounter` must be a
    /// command that calls [`mount_over`] with the folders appended to its arguments, and with its
    /// standard input as the socket.
    ///
    /// # Errors
    /// Fails with a readable message if this machine does not allow the mounts.
    pub fn mount(
        mut mounter: Command,
        folders: &BTreeMap<u32, PathBuf>,
        names: MetadataRules,
    ) -> io::Result<Self> {
        let (ours, theirs) = UnixStream::pair()?;
        mounter.args(folders.values()).stdin(OwnedFd::from(theirs)).stdout(Stdio::null());
        let mut child = mounter.stderr(Stdio::piped()).spawn()?;
        // The command holds the other end of the socket, which would keep us from reading to the
        // end.
        drop(mounter);
        let received = mount::receive_mounts(&ours, folders.len());
        let mut message = String::new();
        if let Some(mut errors) = child.stderr.take() {
            errors.read_to_string(&mut message)?;
        }
        let ended = child.wait()?;
        let Some((devices, namespaces)) = received? else {
            let message =
                message.lines().next().map(|line| line.trim_start_matches("error: ").to_owned());
            return Err(io::Error::other(message.unwrap_or_else(|| {
                format!("the mount helper failed without a message ({ended})")
            })));
        };
        let mut served = BTreeMap::new();
        for ((node, path), device) in folders.iter().zip(devices) {
            served.insert(*node, Served::start(Folder::new(path, names)?, device)?);
        }
        Ok(Self { folders: served, namespaces })
    }

    /// The paths of the namespaces that contain the mounts, to be passed to [`enter`].
    pub fn namespaces(&self) -> impl Iterator<Item = PathBuf> + '_ {
        let own = std::process::id();
        self.namespaces.iter().map(move |it| format!("/proc/{own}/fd/{}", it.as_raw_fd()).into())
    }

    /// Locks a node's folder. The node's file operations block until the guard is dropped.
    ///
    /// # Panics
    /// Panics if no disk was mounted for this node.
    pub fn folder(&self, node: u32) -> MutexGuard<'_, Folder> {
        self.folders[&node].folder()
    }
}

impl Drop for Disks {
    fn drop(&mut self) {
        self.folders.values().for_each(|served| drop(served.folder().tree.remove_trash()));
    }
}
