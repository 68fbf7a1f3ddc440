//! Passes a filter's listener to the supervisor over a Unix socket, before the process executes the
//! program under test.

use std::io::{self, IoSlice, IoSliceMut};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;

use nix::cmsg_space;
use nix::errno::Errno;
use nix::sys::prctl;
use nix::sys::socket::{ControlMessage, MsgFlags, recvmsg, sendmsg};

use crate::filter::{Architecture, Calls};
use crate::{kernel, listener};

/// Creates a socket pair: one end for [`crate::supervise`], and one for [`hand_over`] in the
/// supervised process.
///
/// # Errors
/// Fails if the process has run out of descriptors.
pub fn pair() -> io::Result<(UnixStream, OwnedFd)> {
    let (ours, theirs) = UnixStream::pair()?;
    Ok((ours, theirs.into()))
}

/// Installs the filter and sends its listener over `socket`. From then on, the supervisor answers
/// the selected calls of this thread and its descendants, also after `exec`. Call this before
/// starting other threads, because existing threads are not filtered.
///
/// # Errors
/// Fails if the kernel is older than Linux 5.9, if a container's own filter forbids it, or if the
/// process already has a filter with a listener (EBUSY).
pub fn hand_over(socket: BorrowedFd<'_>, calls: Calls) -> io::Result<()> {
    hand_over_with(socket, calls, false)
}

/// Like [`hand_over`]. `has_writes` is the result of [`crate::Syncs::watches_writes`].
#[doc(hidden)]
pub fn hand_over_with(socket: BorrowedFd<'_>, calls: Calls, has_writes: bool) -> io::Result<()> {
    let machine =
        Architecture::current().ok_or_else(|| io::Error::from(io::ErrorKind::Unsupported))?;
    prctl::set_no_new_privs()?;
    let listener = listener::install(machine.filter(calls, has_writes))?;
    send_descriptor(socket, listener.as_fd())
}

/// Sends a copy of a descriptor over a Unix socket.
///
/// # Errors
/// Fails if the other end is closed.
pub fn send_descriptor(socket: BorrowedFd<'_>, descriptor: BorrowedFd<'_>) -> io::Result<()> {
    let descriptors = [descriptor.as_raw_fd()];
    let message = [ControlMessage::ScmRights(&descriptors)];
    sendmsg::<()>(socket.as_raw_fd(), &[IoSlice::new(b"l")], &message, MsgFlags::empty(), None)?;
    Ok(())
}

/// Waits for a descriptor. Returns `None` if the other end is closed without sending one.
///
/// # Errors
/// Fails if the socket cannot be read.
pub fn receive_descriptor(socket: &UnixStream) -> io::Result<Option<OwnedFd>> {
    let mut byte = [0];
    let mut parts = [IoSliceMut::new(&mut byte)];
    let mut space = cmsg_space!([i32; 1]);
    let flags = MsgFlags::MSG_CMSG_CLOEXEC;
    let received = loop {
        match recvmsg::<()>(socket.as_raw_fd(), &mut parts, Some(&mut space), flags) {
            Err(Errno::EINTR) => {}
            other => break other?,
        }
    };
    Ok(received.cmsgs()?.flat_map(kernel::received).next())
}
