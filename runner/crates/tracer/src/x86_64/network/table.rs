//! The table of all emulated sockets.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::os::fd::{BorrowedFd, RawFd};
use std::rc::Rc;
use std::sync::atomic::AtomicI64;

use nix::sys::epoll::EpollFlags;
use nix::sys::stat::fstat;
use nix::unistd::Pid;
use whitewater_redirect::traced::{BYPASSED_BYTES, LISTENERS};

use super::end::{End, Hub, WeakSocket};
use super::options::Options;
use super::socket::{Socket, SocketId};
use crate::x86_64::kernel;
use crate::x86_64::poller::{Poller, Source};

pub(super) const END_EVENTS: EpollFlags = EpollFlags::EPOLLIN.union(EpollFlags::EPOLLRDHUP);
const SWEEP_EVERY: u64 = 128;
/// Further links always use their proxies.
const BYPASSED_LINKS_MAX: usize = 4_096;

/// A connection attempt whose SYN has been dropped.
pub(super) struct Attempt {
    pub(super) id: SocketId,
    pub(super) due: i64,
    pub(super) sent: usize,
}

pub(in crate::x86_64) struct Network {
    hub: Hub,
    pub(super) poller: Rc<Poller>,
    pub(super) sockets: BTreeMap<SocketId, Box<Socket>>,
    by_inode: BTreeMap<u64, SocketId>,
    /// By port.
    pub(super) listeners: BTreeSet<(u16, SocketId)>,
    pub(super) attempts: Vec<Attempt>,
    /// The sockets that may have an error to report, with their users.
    pub(super) failed: Vec<(Pid, SocketId)>,
    created: u64,
    pub(super) ports_used: usize,
    pub(super) scratch: Vec<u8>,
    /// See [`BYPASSED_BYTES`].
    pub(super) bypassed: &'static [AtomicI64; BYPASSED_LINKS_MAX],
    /// When data in flight on a bypass arrives, and its inlet. The bypass may have ended since.
    pub(super) arrivals: BTreeSet<(i64, SocketId)>,
    /// The virtual time at which the tracer last caught up.
    pub(super) now: i64,
}

impl Network {
    pub(in crate::x86_64) fn new(poller: Rc<Poller>) -> io::Result<Self> {
        File::create_new(LISTENERS)?;
        let counts = File::create_new(BYPASSED_BYTES)?;
        counts.set_len(8 * BYPASSED_LINKS_MAX as u64)?;
        Ok(Self {
            bypassed: kernel::share(&counts, 0)?,
            arrivals: BTreeSet::new(),
            now: 0,
            hub: Hub::new()?,
            poller,
            sockets: BTreeMap::new(),
            by_inode: BTreeMap::new(),
            listeners: BTreeSet::new(),
            attempts: Vec::new(),
            failed: Vec::new(),
            created: 0,
            ports_used: 0,
            scratch: vec![0; 64 << 10],
        })
    }

    /// Starts treating a new Unix socket as a TCP socket.
    pub(in crate::x86_64) fn add(
        &mut self,
        theirs: BorrowedFd<'_>,
        is_v6: bool,
    ) -> io::Result<SocketId> {
        let id = self.insert(Socket { options: Options::new(is_v6), ..Socket::default() });
        self.assign(id, theirs).map(|()| id)
    }

    pub(super) fn insert(&mut self, socket: Socket) -> SocketId {
        self.created += 1;
        if self.created.is_multiple_of(SWEEP_EVERY) {
            self.sweep();
        }
        self.sockets.insert(self.created, Box::new(socket));
        self.created
    }

    /// Makes a new Unix socket the one that stands for `id`.
    pub(in crate::x86_64) fn assign(
        &mut self,
        id: SocketId,
        theirs: BorrowedFd<'_>,
    ) -> io::Result<()> {
        let (socket, inode) = (self.socket(id), fstat(theirs)?.st_ino);
        socket.options.mirror(theirs)?;
        (socket.theirs, socket.is_used) = (Some(WeakSocket::new(theirs)?), false);
        let former = std::mem::replace(&mut socket.inode, inode);
        self.by_inode.remove(&former);
        self.by_inode.insert(inode, id);
        Ok(())
    }

    /// Connects a program's socket to the tracer.
    pub(super) fn attach(&mut self, id: SocketId, theirs: BorrowedFd<'_>) -> io::Result<()> {
        let end = self.hub.attach(theirs)?;
        self.poller.add(&end, END_EVENTS, Source::Socket(id))?;
        let socket = self.socket(id);
        (socket.end, socket.is_used) = (Some(end), true);
        Ok(())
    }

    /// Calls `action` with a socket's end, if it has one, and a buffer.
    pub(super) fn with_end<T>(
        &mut self,
        id: SocketId,
        action: impl FnOnce(&mut End, &mut [u8]) -> T,
    ) -> Option<T> {
        Some(action(self.sockets.get_mut(&id)?.end.as_mut()?, &mut self.scratch))
    }

    pub(super) fn remove(&mut self, id: SocketId) {
        if let Some(socket) = self.sockets.remove(&id) {
            self.by_inode.remove(&socket.inode);
        }
    }

    /// Forgets the closed sockets that have no end. Nothing tells the tracer when those are closed.
    pub(super) fn sweep(&mut self) {
        for (_, socket) in self.sockets.extract_if(.., |_, it| it.end.is_none() && it.is_released())
        {
            self.by_inode.remove(&socket.inode);
        }
        self.failed.retain(|(_, id)| self.sockets.contains_key(id));
    }

    /// Whether a descriptor is known to refer to this socket.
    pub(in crate::x86_64) fn is_open_as(
        &self,
        id: SocketId,
        process: Pid,
        descriptor: RawFd,
    ) -> bool {
        let theirs = self.sockets.get(&id).and_then(|it| it.theirs.as_ref());
        theirs.is_some_and(|it| it.is_open_as(process, descriptor))
    }

    /// Looks up a description such as `socket:[7]`.
    pub(in crate::x86_64) fn find(&self, description: &str) -> Option<SocketId> {
        let inode = description.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()?;
        self.by_inode.get(&inode).copied()
    }

    pub(in crate::x86_64) fn socket(&mut self, id: SocketId) -> &mut Socket {
        self.sockets.get_mut(&id).expect("a socket is only removed once no program can use it")
    }

    /// Whether a write of this process may have to report an error that the kernel does not know.
    pub(in crate::x86_64) fn has_error_for(&mut self, process: Pid) -> bool {
        let is_pending =
            |id| self.sockets.get(&id).is_some_and(|it| it.error.is_some() && !it.is_released());
        self.failed.retain(|(user, id)| *user != process || is_pending(*id));
        self.failed.iter().any(|(user, _)| *user == process)
    }

    /// Brings [`LISTENERS`] up to date.
    pub(super) fn publish_listeners(&self) -> io::Result<()> {
        // Only the root's own listeners have no user. Its many proxies are left out, because it polls this list. But one on a
        // server's port forwards to a server that listens only on 127.0.0.1, and stands for that server.
        let is_used = |port: u16| {
            let mut on_port = self.listeners.range((port, 0)..=(port, SocketId::MAX));
            on_port.any(|(_, id)| self.sockets[id].user.is_some())
        };
        let wanted = self.listeners.iter().filter(|(port, _)| is_used(*port));
        let wanted = wanted.map(|(_, id)| &self.sockets[id]);
        let lines = wanted.map(|it| format!("{} {:020}\n", it.address(), it.inode));
        std::fs::write(LISTENERS, String::from_iter(lines))
    }
}
