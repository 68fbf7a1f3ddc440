//! Binds, listens, connects and accepts.
//!
//! A listener's Unix socket has data while its queue has a connection. A connecting one has a full send buffer. If a
//! listener's queue is full, the attempt is repeated when Linux would repeat its SYN.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::fd::{AsRawFd, BorrowedFd};

use nix::errno::Errno;
use nix::sys::socket::{self, Backlog, Shutdown, SockaddrStorage, sockopt};

use super::end::{End, discard};
use super::socket::{Socket, SocketId, State, Stream};
use super::table::{Attempt, Network};
use crate::x86_64::delays::{NEVER, Random, SECOND};

/// The seconds between the SYNs of one attempt, as in Linux 6.5.
const SYN_INTERVALS: [i64; 11] = [1, 1, 1, 1, 1, 2, 4, 8, 16, 32, 64];
const EPHEMERAL_PORTS: std::ops::Range<u16> = 32_768..61_000;
/// The default of `net.core.somaxconn`.
const BACKLOG_MAX: usize = 4_096;

/// The inner result is that of the program's call. The outer error is one of the tracer.
type Outcome = io::Result<nix::Result<()>>;

impl Network {
    pub(in crate::x86_64) fn next_port(&mut self) -> u16 {
        self.ports_used += 1;
        EPHEMERAL_PORTS.start + (self.ports_used % EPHEMERAL_PORTS.len()) as u16
    }

    /// Makes a call on a socket's shadow. The shadow of a closed socket must not keep its address.
    fn claim(
        &mut self,
        id: SocketId,
        call: impl Fn(BorrowedFd<'_>) -> nix::Result<()>,
    ) -> nix::Result<()> {
        call(self.socket(id).options.shadow()?).or_else(|_| {
            self.sweep();
            call(self.socket(id).options.shadow()?)
        })
    }

    pub(in crate::x86_64) fn bind(&mut self, id: SocketId, address: SocketAddr) -> nix::Result<()> {
        if self.socket(id).local.is_some() {
            return Err(Errno::EINVAL);
        }
        for _ in EPHEMERAL_PORTS {
            let port = if address.port() == 0 { self.next_port() } else { address.port() };
            let chosen = SockaddrStorage::from(SocketAddr::new(address.ip(), port));
            match self.claim(id, |shadow| socket::bind(shadow.as_raw_fd(), &chosen)) {
                Err(Errno::EADDRINUSE) if address.port() == 0 => continue,
                result => result?,
            }
            self.socket(id).local = Some((address.ip().to_canonical(), port).into());
            return Ok(());
        }
        Err(Errno::EADDRINUSE)
    }

    pub(in crate::x86_64) fn listen(
        &mut self,
        id: SocketId,
        theirs: BorrowedFd<'_>,
        backlog: usize,
    ) -> Outcome {
        let socket = self.socket(id);
        socket.backlog = backlog.min(BACKLOG_MAX);
        let bound = match (socket.state, socket.address()) {
            (State::Listening, _) => return Ok(Ok(())),
            (State::New, any) if socket.local.is_none() => self.bind(id, any),
            (State::New, _) => Ok(()),
            _ => Err(Errno::EINVAL),
        };
        let result =
            bound.and_then(|()| self.claim(id, |it| socket::listen(&it, Backlog::MAXCONN)));
        if result.is_ok() {
            self.attach(id, theirs)?;
            // A listener is never writable, and a write to it fails with EPIPE.
            socket::setsockopt(&theirs, sockopt::SndBuf, &0)?;
            self.with_end(id, |end, filler| end.block_writes(theirs, filler)).transpose()?;
            socket::shutdown(theirs.as_raw_fd(), Shutdown::Write)?;
            self.socket(id).state = State::Listening;
            self.listeners.insert((self.sockets[&id].address().port(), id));
            self.publish_listeners()?;
        }
        Ok(result)
    }

    /// Starts an attempt. The socket's state then tells its result.
    pub(in crate::x86_64) fn connect(
        &mut self,
        id: SocketId,
        theirs: BorrowedFd<'_>,
        to: SocketAddr,
        now: i64,
    ) -> Outcome {
        let ip = to.ip().to_canonical();
        let loopback: IpAddr =
            if ip.is_ipv4() { Ipv4Addr::LOCALHOST.into() } else { Ipv6Addr::LOCALHOST.into() };
        let specified = |ip: IpAddr| if ip.is_unspecified() { loopback } else { ip };
        if !specified(ip).is_loopback() {
            return Ok(Err(Errno::ENETUNREACH));
        }
        let from = self.socket(id).local.unwrap_or_else(|| (loopback, self.next_port()).into());
        // The root polls nodes that are down. An immediate refusal saves it two stops each time.
        if self.socket(id).user.is_none()
            && self.listener_for(from, (specified(ip), to.port()).into()).is_none()
        {
            return Ok(Err(Errno::ECONNREFUSED));
        }
        let socket = self.socket(id);
        socket.local = Some((specified(from.ip()), from.port()).into());
        socket.remote = Some((specified(ip), to.port()).into());
        (socket.state, socket.has_attempt, socket.error) = (State::Connecting, true, None);
        socket.stream = Stream::default();
        self.attach(id, theirs)?;
        self.send_syn(Attempt { id, due: now, sent: 0 })?;
        if self.socket(id).state == State::Connecting {
            self.with_end(id, |end, filler| end.block_writes(theirs, filler)).transpose()?;
        }
        Ok(Ok(()))
    }

    /// Prefers an exact address. Listeners that share one with `SO_REUSEPORT` get callers by a hash, as in Linux.
    fn listener_for(&self, from: SocketAddr, to: SocketAddr) -> Option<SocketId> {
        let on_port = self.listeners.range((to.port(), 0)..=(to.port(), SocketId::MAX));
        let rank = |id: &SocketId| {
            (self.sockets[id].address() == to, Random(id << 16 | u64::from(from.port())).next())
        };
        on_port.map(|(_, id)| *id).filter(|id| self.sockets[id].accepts(to)).max_by_key(rank)
    }

    fn send_syn(&mut self, Attempt { id, due, sent }: Attempt) -> io::Result<()> {
        let Socket { local, remote, .. } = *self.socket(id);
        let Some(interval) = SYN_INTERVALS.get(sent) else {
            return self.fail(id, Errno::ETIMEDOUT);
        };
        let Some(listening) = local.zip(remote).and_then(|(from, to)| self.listener_for(from, to))
        else {
            return self.fail(id, Errno::ECONNREFUSED);
        };
        let listener = self.socket(listening);
        if listener.queue.len() > listener.backlog {
            listener.drops += 1;
            self.attempts.push(Attempt { id, due: due + interval * SECOND, sent: sent + 1 });
            return Ok(());
        }
        let accepted = Socket {
            state: State::Connected,
            local: remote,
            remote: local,
            options: listener.options.inherit(),
            stream: Stream { peer: id, ..Stream::default() },
            ..Socket::default()
        };
        let accepted = self.insert(accepted);
        self.socket(listening).queue.push_back(accepted);
        self.with_end(listening, |end, _| end.deliver(&[0]));
        let caller = self.socket(id);
        (caller.state, caller.stream.peer) = (State::Connected, accepted);
        self.with_end(id, End::acknowledge);
        Ok(())
    }

    /// Repeats the SYNs that are due, and returns the time of the next one.
    pub(in crate::x86_64) fn retransmit(&mut self, now: i64) -> io::Result<i64> {
        let due: Vec<Attempt> = self.attempts.extract_if(.., |it| it.due <= now).collect();
        due.into_iter().try_for_each(|it| self.send_syn(it))?;
        Ok(self.attempts.iter().map(|it| it.due).min().unwrap_or(NEVER))
    }

    pub(in crate::x86_64) fn next_connection(&self, listener: SocketId) -> Option<SocketId> {
        self.sockets[&listener].queue.front().copied()
    }

    /// Gives the [`Self::next_connection`] to the Unix socket `new`.
    pub(in crate::x86_64) fn accept(
        &mut self,
        listener: SocketId,
        theirs: BorrowedFd<'_>,
        new: BorrowedFd<'_>,
    ) -> io::Result<()> {
        let Some(id) = self.socket(listener).queue.pop_front() else { return Ok(()) };
        if self.next_connection(listener).is_none() {
            discard(theirs, &mut self.scratch);
        }
        self.socket(id).user = self.socket(listener).user;
        self.assign(id, new)?;
        self.attach(id, new)?;
        self.deliver_and_resume(id)
    }
}
