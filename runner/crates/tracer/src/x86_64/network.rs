//! Emulates TCP on loopback with Unix stream sockets, which have no timers.
//!
//! A program's socket is connected to the tracer when it listens or connects, so the tracer holds its other end.
//! - For a listener, the tracer sends each new connection over that end, and `accept` receives it.
//! - For a connection, that end is the one that is accepted. Until then the program's send buffer is kept full, so the
//!   socket is not writable. If the listener's queue is full, the attempt is repeated when Linux would repeat its SYN.
//!
//! Data then flows between the two programs without the tracer.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{self, UnixListener, UnixStream};

use nix::poll::{PollFd, PollFlags};
use nix::sys::socket::{MsgFlags, UnixAddr, connect, recv, send, setsockopt, sockopt};
use nix::sys::stat::fstat;
use whitewater_redirect::send_descriptor;

use super::delays::{NEVER, SECOND};
use super::poller::{has_hung_up, poll_now};

const NAME: &[u8] = b"whitewater-tracer";
/// The largest send buffer that every Linux allows by default.
const BUFFER_BYTES: usize = 212_992;
/// The seconds between the SYNs of one attempt, as in Linux 6.5.
const SYN_INTERVALS: [i64; 11] = [1, 1, 1, 1, 1, 2, 4, 8, 16, 32, 64];
const EPHEMERAL_PORTS: std::ops::Range<u16> = 32_768..61_000;

/// A socket's inode. It differs between executions, so nothing may depend on its order.
pub(super) type SocketId = u64;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum State {
    #[default]
    New,
    Listening,
    Connecting,
    /// The connection exists, but no `connect` has returned success yet.
    Established,
    Connected,
    Failed(i32),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Socket {
    pub(super) is_v6: bool,
    pub(super) state: State,
    /// IPv4-mapped addresses are stored as IPv4.
    pub(super) local: Option<SocketAddr>,
    pub(super) peer: Option<SocketAddr>,
    /// The integer options that have no meaning for a Unix socket, by level and name.
    pub(super) options: BTreeMap<(i32, i32), u32>,
    /// The number of SYNs dropped because the queue was full.
    pub(super) drops: u32,
}

impl Socket {
    pub(super) fn address(&self) -> SocketAddr {
        let any: IpAddr =
            if self.is_v6 { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() };
        self.local.unwrap_or((any, 0).into())
    }

    fn is_set(&self, level: i32, name: i32) -> bool {
        self.options.get(&(level, name)).is_some_and(|it| *it != 0)
    }

    fn accepts(&self, to: SocketAddr) -> bool {
        let own = self.address();
        let is_dual = own.is_ipv6() && !self.is_set(libc::IPPROTO_IPV6, libc::IPV6_V6ONLY);
        let is_wildcard = own.ip().is_unspecified() && (is_dual || own.is_ipv4() == to.is_ipv4());
        own.port() == to.port() && (own.ip() == to.ip() || is_wildcard)
    }
}

struct Listener {
    id: SocketId,
    end: UnixStream,
    backlog: usize,
    queue: VecDeque<SocketId>,
}

struct Attempt {
    id: SocketId,
    end: UnixStream,
    to: SocketAddr,
    due: i64,
    sent: usize,
}

pub(super) struct Network {
    hub: UnixListener,
    sockets: BTreeMap<SocketId, Socket>,
    listeners: Vec<Listener>,
    attempts: Vec<Attempt>,
    ports_used: usize,
    /// The number of sockets at which the closed ones are forgotten.
    sweep_at: usize,
}

impl Network {
    pub(super) fn new() -> io::Result<Self> {
        let hub = UnixListener::bind_addr(&net::SocketAddr::from_abstract_name(NAME)?)?;
        Ok(Self {
            hub,
            sockets: BTreeMap::new(),
            listeners: Vec::new(),
            attempts: Vec::new(),
            ports_used: 0,
            sweep_at: 4_096,
        })
    }

    /// Starts treating a new Unix socket as a TCP socket.
    pub(super) fn add(&mut self, socket: &OwnedFd, is_v6: bool) -> io::Result<()> {
        if self.sockets.len() >= self.sweep_at {
            let table = fs::read("/proc/net/unix")?;
            let inode = |line: &str| line.split_whitespace().nth(6)?.parse().ok();
            let mut open: BTreeSet<SocketId> =
                String::from_utf8_lossy(&table).lines().filter_map(inode).collect();
            open.extend(self.listeners.iter().map(|it| it.id));
            self.sockets.retain(|id, _| open.contains(id));
            self.sweep_at = self.sweep_at.max(2 * self.sockets.len());
        }
        self.sockets.insert(fstat(socket)?.st_ino, Socket { is_v6, ..Socket::default() });
        Ok(())
    }

    /// Looks up a description such as `socket:[7]`.
    pub(super) fn find(&self, description: &str) -> Option<SocketId> {
        let id = description.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()?;
        self.sockets.contains_key(&id).then_some(id)
    }

    pub(super) fn socket(&mut self, id: SocketId) -> &mut Socket {
        self.sockets.entry(id).or_default()
    }

    pub(super) fn next_port(&mut self) -> u16 {
        self.ports_used += 1;
        EPHEMERAL_PORTS.start + (self.ports_used % EPHEMERAL_PORTS.len()) as u16
    }

    fn is_taken(&self, socket: &Socket) -> bool {
        let shares = |it: &Socket| it.is_set(libc::SOL_SOCKET, libc::SO_REUSEPORT);
        self.listeners.iter().any(|listener| {
            let other = &self.sockets[&listener.id];
            let overlaps = other.accepts(socket.address()) || socket.accepts(other.address());
            overlaps && !(shares(socket) && shares(other)) && !has_hung_up(&listener.end)
        })
    }

    /// Returns 0 or an error number, as do `listen` and `connect`.
    pub(super) fn bind(&mut self, id: SocketId, address: SocketAddr) -> i32 {
        let mut socket = self.socket(id).clone();
        if socket.local.is_some() {
            return libc::EINVAL;
        } else if !address.ip().is_loopback() && !address.ip().is_unspecified() {
            return libc::EADDRNOTAVAIL;
        }
        loop {
            let port = if address.port() == 0 { self.next_port() } else { address.port() };
            socket.local = Some((address.ip(), port).into());
            if !self.is_taken(&socket) {
                self.sockets.insert(id, socket);
                return 0;
            } else if address.port() != 0 {
                return libc::EADDRINUSE;
            }
        }
    }

    pub(super) fn listen(
        &mut self,
        id: SocketId,
        theirs: &OwnedFd,
        backlog: usize,
    ) -> io::Result<i32> {
        if let Some(listener) = self.listeners.iter_mut().find(|it| it.id == id) {
            listener.backlog = backlog;
            return Ok(0);
        }
        let socket = self.socket(id).clone();
        if socket.state != State::New {
            return Ok(libc::EINVAL);
        } else if self.is_taken(&socket) {
            return Ok(libc::EADDRINUSE);
        }
        self.bind(id, socket.address());
        self.socket(id).state = State::Listening;
        let end = self.attach(theirs)?;
        end.set_nonblocking(true)?;
        self.listeners.retain(|it| !has_hung_up(&it.end));
        self.listeners.push(Listener { id, end, backlog, queue: VecDeque::new() });
        Ok(0)
    }

    /// Connects a program's socket to the tracer, and returns the other end.
    fn attach(&self, theirs: &OwnedFd) -> io::Result<UnixStream> {
        connect(theirs.as_raw_fd(), &UnixAddr::new_abstract(NAME)?)?;
        let (end, _) = self.hub.accept()?;
        setsockopt(theirs, sockopt::SndBuf, &BUFFER_BYTES)?;
        setsockopt(&end, sockopt::SndBuf, &BUFFER_BYTES)?;
        Ok(end)
    }

    pub(super) fn connect(
        &mut self,
        id: SocketId,
        theirs: &OwnedFd,
        mut to: SocketAddr,
        now: i64,
    ) -> io::Result<i32> {
        let loopback: IpAddr =
            if to.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() };
        if to.ip().is_unspecified() {
            to.set_ip(loopback);
        }
        if !to.ip().is_loopback() {
            return Ok(libc::ENETUNREACH);
        }
        self.bind(id, (loopback, 0).into());
        let socket = self.socket(id);
        socket
            .local
            .iter_mut()
            .filter(|it| it.ip().is_unspecified())
            .for_each(|it| it.set_ip(loopback));
        socket.state = State::Connecting;
        let end = self.attach(theirs)?;
        // Taking the filler out wakes a thread that has registered the socket with epoll already.
        send(theirs.as_raw_fd(), &[0], MsgFlags::MSG_DONTWAIT)?;
        self.send_syn(Attempt { id, end, to, due: now, sent: 0 })?;
        if self.socket(id).state == State::Connecting {
            let filler = vec![0; BUFFER_BYTES];
            while send(theirs.as_raw_fd(), &filler, MsgFlags::MSG_DONTWAIT).is_ok() {}
        }
        Ok(libc::EINPROGRESS)
    }

    /// Whether a connection to a local address would be refused.
    pub(super) fn refuses(&self, to: SocketAddr) -> bool {
        to.ip().is_loopback() && self.listener_for(to).is_none()
    }

    fn listener_for(&self, to: SocketAddr) -> Option<usize> {
        self.listeners
            .iter()
            .position(|it| self.sockets[&it.id].accepts(to) && !has_hung_up(&it.end))
    }

    fn send_syn(&mut self, attempt: Attempt) -> io::Result<()> {
        let (Some(index), Some(interval)) =
            (self.listener_for(attempt.to), SYN_INTERVALS.get(attempt.sent))
        else {
            let errno = if attempt.sent < SYN_INTERVALS.len() {
                libc::ECONNREFUSED
            } else {
                libc::ETIMEDOUT
            };
            self.socket(attempt.id).state = State::Failed(errno);
            return Ok(());
        };
        let listener = &mut self.listeners[index];
        let (listening, accepted) = (listener.id, fstat(&attempt.end)?.st_ino);
        if listener.queue.len() > listener.backlog
            || send_descriptor(listener.end.as_fd(), attempt.end.as_fd()).is_err()
        {
            self.socket(listening).drops += 1;
            self.attempts.push(Attempt {
                due: attempt.due + interval * SECOND,
                sent: attempt.sent + 1,
                ..attempt
            });
            return Ok(());
        }
        listener.queue.push_back(accepted);
        while matches!(
            recv(attempt.end.as_raw_fd(), &mut [0; 16_384], MsgFlags::MSG_DONTWAIT),
            Ok(1..)
        ) {}
        let caller = self.socket(attempt.id);
        (caller.state, caller.peer) = (State::Established, Some(attempt.to));
        let (local, peer) = (caller.peer, caller.local);
        let socket =
            Socket { state: State::Connected, local, peer, ..self.socket(listening).clone() };
        self.sockets.insert(accepted, socket);
        Ok(())
    }

    /// Repeats the SYNs that are due, and returns the time of the next one.
    pub(super) fn retransmit(&mut self, now: i64) -> io::Result<i64> {
        let due: Vec<Attempt> = self.attempts.extract_if(.., |it| it.due <= now).collect();
        due.into_iter().filter(|it| !has_hung_up(&it.end)).try_for_each(|it| self.send_syn(it))?;
        Ok(self.attempts.iter().map(|it| it.due).min().unwrap_or(NEVER))
    }

    /// Removes the connection that a program has just received from its listener's queue.
    pub(super) fn dequeue(&mut self, listener: SocketId) -> Option<SocketId> {
        self.listeners.iter_mut().find(|it| it.id == listener)?.queue.pop_front()
    }

    /// A line with the address and the inode of each listener.
    pub(super) fn list_listeners(&mut self) -> io::Result<String> {
        let mut ends: Vec<_> = self
            .listeners
            .iter()
            .map(|it| PollFd::new(it.end.as_fd(), PollFlags::empty()))
            .collect();
        if poll_now(&mut ends)? {
            self.listeners.retain(|it| !has_hung_up(&it.end));
        }
        Ok(self
            .listeners
            .iter()
            .map(|it| format!("{} {:020}\n", self.sockets[&it.id].address(), it.id))
            .collect())
    }
}
