//! The state of one emulated TCP socket.

use std::collections::VecDeque;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use nix::errno::Errno;
use nix::unistd::Pid;

use super::end::{End, WeakSocket};
use super::options::Options;

/// Sockets are numbered in the order of their creation.
pub(in crate::x86_64) type SocketId = u64;

/// With the two Unix sockets, a connection holds about as much as on Linux's loopback.
const INBOX_BYTES: usize = 2 << 20;
const INBOX_BYTES_MIN: usize = 4_096;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::x86_64) enum State {
    #[default]
    New,
    Listening,
    Connecting,
    Connected,
    /// The attempt has failed, the connection was reset, or both sides have sent their FIN.
    Closed,
}

#[derive(Default)]
pub(in crate::x86_64) struct Socket {
    pub(in crate::x86_64) state: State,
    /// IPv4-mapped addresses are stored as IPv4.
    pub(super) local: Option<SocketAddr>,
    pub(in crate::x86_64) remote: Option<SocketAddr>,
    pub(in crate::x86_64) options: Options,
    /// The error that the next call reports.
    pub(in crate::x86_64) error: Option<Errno>,
    /// Whether `connect` has yet to report the result of an attempt.
    pub(in crate::x86_64) has_attempt: bool,
    /// Whether it was shut down after a failed attempt. Linux then rejects any further one.
    pub(in crate::x86_64) is_disconnecting: bool,
    /// Whether the Unix socket has been connected to the tracer, which is possible only once.
    pub(in crate::x86_64) is_used: bool,
    /// Whether it was non-blocking at its last read, and no call may have changed that since.
    pub(in crate::x86_64) is_non_blocking: bool,
    /// The process that last made a call on it, not counting the root.
    pub(in crate::x86_64) user: Option<Pid>,
    /// The number of SYNs dropped because the queue was full.
    pub(in crate::x86_64) drops: u32,
    /// It differs between executions, so nothing may depend on its order.
    pub(super) inode: u64,
    /// `None` until it is accepted.
    pub(super) theirs: Option<WeakSocket>,
    pub(super) end: Option<End>,
    pub(super) backlog: usize,
    pub(super) queue: VecDeque<SocketId>,
    pub(super) stream: Stream,
}

/// The state of one side of a connection.
#[derive(Default)]
pub(super) struct Stream {
    pub(super) peer: SocketId,
    /// Data that has arrived, and does not fit into the Unix socket.
    pub(super) inbox: VecDeque<u8>,
    /// Whether the inbox has ever been needed. From then on, the tracer hears of the program's reads.
    pub(super) has_overflowed: bool,
    pub(super) has_received_fin: bool,
    pub(super) has_sent_fin: bool,
    pub(super) is_read_shut: bool,
    pub(super) is_write_shut: bool,
    /// Whether the program has closed it. Its last data may still be on the way.
    pub(super) is_orphan: bool,
    /// Whether it waits for room in its peer's inbox.
    pub(super) is_stalled: bool,
    pub(super) bypass: Option<Bypass>,
}

/// Where the data for a proxy's socket, the inlet, goes instead.
pub(super) struct Bypass {
    /// The socket to which the proxy would write it.
    pub(super) outlet: SocketId,
    pub(super) link: usize,
    pub(super) latency_ns: i64,
    /// Each piece with the time of its arrival, which is also in `Network::arrivals`.
    pub(super) in_flight: VecDeque<(i64, Vec<u8>)>,
}

impl Socket {
    pub(in crate::x86_64) fn address(&self) -> SocketAddr {
        let any: IpAddr = if self.options.is_v6 {
            Ipv6Addr::UNSPECIFIED.into()
        } else {
            Ipv4Addr::UNSPECIFIED.into()
        };
        self.local.unwrap_or((any, 0).into())
    }

    pub(super) fn accepts(&self, to: SocketAddr) -> bool {
        let own = self.address();
        let is_dual = || {
            own.is_ipv6()
                && self
                    .options
                    .get((libc::IPPROTO_IPV6, libc::IPV6_V6ONLY))
                    .is_none_or(|it| it[0] == 0)
        };
        let is_wildcard =
            || own.ip().is_unspecified() && (own.is_ipv4() == to.is_ipv4() || is_dual());
        own.port() == to.port() && (own.ip() == to.ip() || is_wildcard())
    }

    /// Whether no program has it open any more. Only valid if it has no end, or its end has hung up.
    pub(super) fn is_released(&self) -> bool {
        self.theirs.as_ref().is_some_and(|it| !it.is_ready())
    }

    /// The number of bytes that it can receive now, or `None` if it answers data with a reset.
    pub(super) fn window(&self) -> Option<usize> {
        let Stream { is_orphan, is_read_shut, is_write_shut, ref inbox, .. } = self.stream;
        let size = self
            .options
            .get((libc::SOL_SOCKET, libc::SO_RCVBUF))
            .map_or(INBOX_BYTES, |[it, _]| (it as usize).clamp(INBOX_BYTES_MIN, INBOX_BYTES));
        let refuses = self.state != State::Connected || is_orphan || is_read_shut && is_write_shut;
        (!refuses).then(|| size.saturating_sub(inbox.len()))
    }

    pub(in crate::x86_64) fn unsent(&self) -> usize {
        self.end.as_ref().map_or(0, End::unsent)
    }

    /// The state as `TCP_INFO` numbers it.
    pub(in crate::x86_64) fn tcp_state(&self) -> u8 {
        match self.state {
            State::Connected if self.stream.has_sent_fin => 5,
            State::Connected if self.stream.has_received_fin => 8,
            State::Connected => 1,
            State::Connecting => 2,
            State::New | State::Closed => 7,
            State::Listening => 10,
        }
    }
}
