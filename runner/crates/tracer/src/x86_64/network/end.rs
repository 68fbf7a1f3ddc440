//! The tracer's end of a program's Unix socket, with which it makes that socket readable, writable or broken.
//!
//! The tracer peeks at the program's data, and takes it out only now and then. Unlike TCP, a Unix socket wakes its
//! writer whenever data is taken out. One byte always stays, because closing an end with unread data is the only way to
//! give the program's socket an error.

use std::io;
use std::net::Shutdown;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, RawFd};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};

use nix::poll::PollTimeout;
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags};
use nix::sys::socket::{MsgFlags, UnixAddr, connect, recv, send, setsockopt, sockopt};
use nix::unistd::Pid;

use crate::x86_64::kernel;

const NAME: &[u8] = b"whitewater-tracer";
/// The largest send buffer that every Linux allows by default.
const BUFFER_BYTES: usize = 212_992;
/// Each peek walks past the data of the earlier ones.
const PEEKS_MAX: u32 = 32;
const NOW: MsgFlags = MsgFlags::MSG_DONTWAIT.union(MsgFlags::MSG_NOSIGNAL);

/// A reference to a program's socket that does not keep it open.
pub(super) struct WeakSocket(Epoll, RawFd);

impl WeakSocket {
    pub(super) fn new(theirs: BorrowedFd<'_>) -> nix::Result<Self> {
        let epoll = Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?;
        epoll
            .add(theirs, EpollEvent::new(EpollFlags::EPOLLOUT, 0))
            .map(|()| Self(epoll, theirs.as_raw_fd()))
    }

    pub(super) fn is_open_as(&self, process: Pid, descriptor: RawFd) -> bool {
        kernel::is_watched_file(self.0.0.as_fd(), self.1, process, descriptor)
    }

    /// Whether the socket still exists, and is writable or has hung up.
    pub(super) fn is_ready(&self) -> bool {
        self.0.wait(&mut [EpollEvent::empty()], PollTimeout::ZERO) == Ok(1)
    }
}

/// The listener to which all emulated sockets are connected.
pub(super) struct Hub(UnixListener);

impl Hub {
    pub(super) fn new() -> io::Result<Self> {
        UnixListener::bind_addr(&SocketAddr::from_abstract_name(NAME)?).map(Self)
    }

    pub(super) fn attach(&self, theirs: BorrowedFd<'_>) -> io::Result<End> {
        connect(theirs.as_raw_fd(), &UnixAddr::new_abstract(NAME)?)?;
        let (stream, _) = self.0.accept()?;
        setsockopt(&theirs, sockopt::SndBuf, &BUFFER_BYTES)?;
        setsockopt(&stream, sockopt::SndBuf, &BUFFER_BYTES)?;
        // Taking out the first of these wakes a thread that has registered the socket with epoll already.
        (0..2).try_for_each(|_| send(theirs.as_raw_fd(), &[0], NOW).map(drop))?;
        let mut end = End { stream, seen: 0, peeks: 0, is_shut: false };
        Ok(end.skip(2).map(|()| end)?)
    }
}

pub(super) struct End {
    stream: UnixStream,
    /// The number of bytes that have been peeked at, but not taken out.
    seen: usize,
    peeks: u32,
    is_shut: bool,
}

impl End {
    fn skip(&mut self, bytes: usize) -> nix::Result<()> {
        self.seen += bytes;
        kernel::set_option(
            self.as_fd(),
            (libc::SOL_SOCKET, libc::SO_PEEK_OFF),
            &(self.seen as i32).to_ne_bytes(),
        )
    }

    /// Fills the program's send buffer, so that its socket is not writable until [`Self::acknowledge`].
    pub(super) fn block_writes(
        &mut self,
        theirs: BorrowedFd<'_>,
        filler: &[u8],
    ) -> nix::Result<()> {
        let sent = std::iter::from_fn(|| send(theirs.as_raw_fd(), filler, NOW).ok()).sum();
        self.skip(sent)
    }

    /// Returns the program's next data.
    pub(super) fn peek(&mut self, buffer: &mut [u8]) -> nix::Result<usize> {
        let length = recv(self.stream.as_raw_fd(), buffer, NOW | MsgFlags::MSG_PEEK)?;
        (self.seen, self.peeks) = (self.seen + length, self.peeks + 1);
        Ok(length)
    }

    pub(super) fn is_acknowledgement_due(&self, theirs: &WeakSocket) -> bool {
        self.peeks >= PEEKS_MAX || !theirs.is_ready()
    }

    /// Frees the part of the program's send buffer that has been peeked at.
    pub(super) fn acknowledge(&mut self, scratch: &mut [u8]) {
        self.peeks = 0;
        while let wanted @ 1.. = scratch.len().min(self.seen - 1)
            && let Ok(taken @ 1..) = recv(self.stream.as_raw_fd(), &mut scratch[..wanted], NOW)
        {
            self.seen -= taken;
        }
    }

    /// The number of bytes that the program has written and the tracer has not passed on.
    pub(super) fn unsent(&self) -> usize {
        (rustix::io::ioctl_fionread(self).unwrap_or(0) as usize).saturating_sub(self.seen)
    }

    /// Returns how much of the data the program's socket has taken.
    pub(super) fn deliver(&self, data: &[u8]) -> usize {
        send(self.stream.as_raw_fd(), data, NOW).unwrap_or(0)
    }

    pub(super) fn deliver_end_of_file(&mut self) {
        if !std::mem::replace(&mut self.is_shut, true) {
            // This cannot fail for a Unix socket.
            let _ = self.stream.shutdown(Shutdown::Write);
        }
    }

    /// Whether the program has closed its socket before it had read everything.
    pub(super) fn was_abandoned(&self) -> bool {
        matches!(self.stream.take_error(), Ok(Some(_)))
    }

    /// Hangs up without an error. Dropping the end gives the program's socket an error too.
    pub(super) fn close(self, scratch: &mut [u8]) {
        discard(self.as_fd(), scratch);
    }
}

impl AsFd for End {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.stream.as_fd()
    }
}

/// Drops all data that has arrived at a socket.
pub(super) fn discard(socket: BorrowedFd<'_>, scratch: &mut [u8]) {
    while recv(socket.as_raw_fd(), scratch, NOW) == Ok(scratch.len()) {}
}
