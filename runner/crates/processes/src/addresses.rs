//! Allocates loopback addresses and ports for a run.
//!
//! Each node gets its own address. Its ports are below the ephemeral range, so they are still free
//! when the node restarts. A run holds a *block*, 127.x.y.0/24, by listening on the block's last
//! address, which keeps concurrent runs apart. If a port is taken, the run moves to higher ones.
//!
//! Servers that may bind 0.0.0.0 need ports that are free on every address of the machine, even
//! while the server is down. Their run holds each port by binding an abstract Unix socket that is
//! named after it.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{self, UnixDatagram};
use std::str::FromStr;
use std::thread;

use nix::libc::{AF_INET, AF_INET6, IPPROTO_TCP, NLM_F_DUMP};
use nix::sys::socket::SockProtocol;
use whitewater_redirect::traced;

use crate::netlink::{number, send_request};
use crate::network::enter;
use crate::process::SetupError;
use crate::process_tree;

/// The default for the first port.
pub const PORT_DEFAULT: u16 = 7100;
/// The number of blocks to try. Each attempt costs a few system calls.
const BLOCKS_TRIED_MAX: u32 = 50;
/// The number of slots reserved for each port name, which exceeds the maximum number of nodes.
const NODES_MAX: u16 = 16;
/// The start of Linux's default ephemeral port range.
const FIRST_EPHEMERAL_PORT: u16 = 32_768;
/// The maximum number of derived ports per node.
const DERIVED_MAX: usize = 8;
/// The largest distance between the ports of two nodes that is tried.
const STRIDE_MAX: u16 = 256;
/// The last byte of the address whose listener reserves a block.
const RESERVATION: u8 = 254;
/// The last byte of the proxies' address.
const PROXIES: u8 = 253;

/// The first three bytes of a block of addresses, on loopback or in the nodes' network namespaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Block([u8; 3]);

impl Block {
    /// The address of node `number`.
    pub fn node(self, number: u32) -> IpAddr {
        self.ip(u8::try_from(number).expect("far fewer than 200 nodes"))
    }

    /// The address on which the proxies listen.
    pub fn proxies(self) -> IpAddr {
        self.ip(PROXIES)
    }

    fn ip(self, last: u8) -> IpAddr {
        let [first, second, third] = self.0;
        IpAddr::V4(Ipv4Addr::new(first, second, third, last))
    }
}

impl FromStr for Block {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let wrong =
            || "expected the first three numbers of a loopback address, such as 127.7.1".to_owned();
        let mut parts = text.split('.').map(str::parse::<u8>);
        match (parts.next(), parts.next(), parts.next(), parts.next()) {
            (Some(Ok(127)), Some(Ok(second)), Some(Ok(third)), None) => {
                Ok(Block([127, second, third]))
            }
            _ => Err(wrong()),
        }
    }
}

/// The port layout of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ports {
    first: u16,
    of_each: u16,
    are_apart: bool,
    /// Further ports of each node, each as the index of one of its own ports and an offset from it.
    derived: [Option<(u16, i32)>; DERIVED_MAX],
    /// The distance between the ports of two consecutive nodes.
    stride: u16,
}

impl Ports {
    /// One port per node, the same for all nodes. For servers that bind only their own address.
    pub fn same(port: u16) -> Self {
        Self { are_apart: false, ..Self::apart(port, 1) }
    }

    /// `of_each` ports per node, starting at `first`, with no number used twice. For servers that may bind 0.0.0.0.
    pub fn apart(first: u16, of_each: u16) -> Self {
        Self { first, of_each, are_apart: true, derived: [None; DERIVED_MAX], stride: 1 }
    }

    /// Gives each node one more port, at `offset` from its port number `index`. The nodes' ports are
    /// spread out as far as needed to keep all numbers distinct.
    ///
    /// # Panics
    /// Panics if there are already 8 derived ports.
    #[must_use]
    pub fn with_derived(mut self, index: u16, offset: i32) -> Self {
        let slot = self.derived.iter_mut().find(|slot| slot.is_none());
        *slot.expect("at most 8 derived ports") = Some((index, offset));
        let mut spread = self;
        spread.are_apart = true;
        for stride in 1..=STRIDE_MAX {
            spread.stride = stride;
            let mut seen = BTreeSet::new();
            if (0..NODES_MAX).flat_map(|slot| spread.numbers(slot)).all(|port| seen.insert(port)) {
                self.stride = stride;
                break;
            }
        }
        self
    }

    /// Checks that the derived ports of `nodes` nodes can be bound without privileges and cannot be
    /// taken by an outgoing connection.
    ///
    /// # Errors
    /// Returns a message that names the port and says what to change.
    pub fn check_derived(self, nodes: u32) -> Result<(), String> {
        for slot in (0..NODES_MAX).take(nodes as usize) {
            let derived = self.numbers(slot).into_iter().skip(self.of_each.into());
            for (port, (_, offset)) in derived.zip(self.derived.into_iter().flatten()) {
                if !(1_024..FIRST_EPHEMERAL_PORT.into()).contains(&port) {
                    return Err(format!(
                        "n{} would need port {port} ({}{offset:+}), but a derived port must be between 1024 and {}; \
                         choose another --port or a smaller offset",
                        slot + 1,
                        port - i64::from(offset),
                        FIRST_EPHEMERAL_PORT - 1
                    ));
                }
            }
        }
        Ok(())
    }

    /// The port numbers of the node in `slot` (from 0), which may be out of range. Derived ports come last.
    fn numbers(self, slot: u16) -> Vec<i64> {
        let slot = if self.are_apart { i64::from(slot) } else { 0 };
        let own = |index: u16| {
            i64::from(self.first)
                + i64::from(self.stride) * (i64::from(index) * i64::from(NODES_MAX) + slot)
        };
        let derived = self.derived.into_iter().flatten();
        let derived = derived.map(|(index, offset)| own(index) + i64::from(offset));
        (0..self.of_each).map(own).chain(derived).collect()
    }

    /// The ports of node `number`, or `None` if one of them is out of range.
    fn for_node(self, number: u32) -> Option<Vec<u16>> {
        let slot = u16::try_from(number).ok()?.checked_sub(1)?;
        self.numbers(slot).into_iter().map(|port| u16::try_from(port).ok()).collect()
    }

    /// The port of the listener that reserves a block. No node needs it on 0.0.0.0.
    fn reservation_port(self) -> u16 {
        match self.are_apart {
            false => self.first,
            true => self.first.saturating_add((NODES_MAX - 1) * self.stride),
        }
    }

    /// The same layout, moved up to make room for `runs` other runs. It is not moved if that would reach the ephemeral range.
    fn beside(self, runs: u16) -> Self {
        let distance = self.of_each.saturating_mul(NODES_MAX * self.stride).saturating_mul(runs);
        let moved = Self { first: self.first.saturating_add(distance), ..self };
        let is_below =
            moved.numbers(NODES_MAX).iter().all(|port| *port < FIRST_EPHEMERAL_PORT.into());
        if is_below { moved } else { self }
    }
}

/// A block of addresses that is reserved until this value is dropped.
#[derive(Debug)]
pub struct Reservation {
    /// The reserved block.
    pub block: Block,
    ports: Ports,
    _listener: Option<TcpListener>,
    _port_locks: Vec<UnixDatagram>,
}

impl Reservation {
    /// The address and first port of node `number`.
    pub fn node(&self, number: u32) -> SocketAddr {
        SocketAddr::new(self.block.node(number), self.ports(number)[0])
    }

    /// The ports of node `number`.
    pub fn ports(&self, number: u32) -> Vec<u16> {
        self.ports.for_node(number).expect("all ports were checked when the block was reserved")
    }

    /// Addresses for nodes in their own network namespaces. Nothing needs to be reserved, and all
    /// nodes use the same ports.
    pub fn alone(ports: Ports) -> Self {
        let ports = Ports { are_apart: false, ..ports };
        Self { block: Block([10, 0, 0]), ports, _listener: None, _port_locks: Vec::new() }
    }

    /// Reserves the block `requested`, or else the first free block from number `start`, for `nodes`
    /// nodes.
    pub fn take(
        requested: Option<Block>,
        start: u32,
        ports: Ports,
        nodes: u32,
    ) -> Result<Self, SetupError> {
        ports.check_derived(nodes).map_err(SetupError::Usage)?;
        if let Some(block) = requested {
            return Self::try_take(block, ports, nodes, false).map_err(|error| {
                SetupError::Environment(format!(
                    "the requested addresses are not free: {error}; choose another \
                     --address-block or --port, or omit both"
                ))
            });
        }
        let mut last = String::new();
        for attempt in 0..BLOCKS_TRIED_MAX {
            let block = nth_block(start.wrapping_add(attempt));
            let beside = ports.beside(u16::try_from(attempt).unwrap_or(0));
            match Self::try_take(block, beside, nodes, true) {
                Ok(reservation) => return Ok(reservation),
                Err(error) => last = error.to_string(),
            }
        }
        Err(SetupError::Environment(format!(
            "found no free block of loopback addresses in {BLOCKS_TRIED_MAX} attempts (last \
             error: {last}); choose another --port, or look for leftover listeners with `ss -ltn`"
        )))
    }

    /// If `can_move` is set, the ports must also be safe from servers that bind 0.0.0.0.
    fn try_take(block: Block, ports: Ports, nodes: u32, can_move: bool) -> io::Result<Self> {
        let (everywhere, on_every) = (Ipv4Addr::UNSPECIFIED.into(), can_move && ports.are_apart);
        let beyond = |number| io::Error::other(format!("n{number} would need a port above 65535"));
        let of = |number| Ok((number, ports.for_node(number).ok_or_else(|| beyond(number))?));
        let nodes: Vec<(u32, Vec<u16>)> = (1..=nodes).map(of).collect::<io::Result<_>>()?;
        let (reserving, mut locks) = (ports.reservation_port(), Vec::new());
        // One kind of run locks and then looks for listeners, and the other listens and then looks
        // for a lock. Of two that start at the same time, at least one therefore sees the other.
        if on_every {
            let all = nodes.iter().flat_map(|(_, ports)| ports).copied().chain([reserving]);
            let all: BTreeSet<u16> = all.collect();
            locks = all.into_iter().map(lock_port).collect::<io::Result<_>>()?;
            bind(SocketAddr::new(everywhere, reserving))?;
        }
        let listener = bind(SocketAddr::new(block.ip(RESERVATION), reserving))?;
        if can_move && !on_every && is_locked(reserving)? {
            return Err(port_is_reserved(reserving));
        }
        for (number, ports) in nodes {
            let host = if on_every { everywhere } else { block.node(number) };
            for port in ports {
                bind(SocketAddr::new(host, port))?;
            }
        }
        Ok(Self { block, ports, _listener: Some(listener), _port_locks: locks })
    }
}

/// Abstract names have the same scope as ports, the network namespace, and leave no file behind.
fn lock_name(port: u16) -> io::Result<net::SocketAddr> {
    net::SocketAddr::from_abstract_name(format!("whitewater-port-{port}"))
}

/// Keeps other runs in this network namespace away from a port, until the result is dropped.
///
/// # Errors
/// Fails with [`ErrorKind::AddrInUse`] if another run has the port.
pub fn lock_port(port: u16) -> io::Result<UnixDatagram> {
    UnixDatagram::bind_addr(&lock_name(port)?).map_err(|error| match error.kind() {
        ErrorKind::AddrInUse => port_is_reserved(port),
        kind => io::Error::new(kind, format!("reserve port {port}: {error}")),
    })
}

fn is_locked(port: u16) -> io::Result<bool> {
    Ok(UnixDatagram::unbound()?.connect_addr(&lock_name(port)?).is_ok())
}

fn port_is_reserved(port: u16) -> io::Error {
    io::Error::new(ErrorKind::AddrInUse, format!("another run has reserved port {port}"))
}

fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    TcpListener::bind(address)
        .map_err(|error| io::Error::new(error.kind(), format!("listen on {address}: {error}")))
}

/// Blocks 127.16.0 to 127.215.249. They avoid 127.0.x.x, where resolvers and desktop services
/// listen.
fn nth_block(number: u32) -> Block {
    let number = number % (200 * 250);
    let byte = |value: u32| u8::try_from(value).expect("within the ranges above");
    Block([127, byte(16 + number / 250), byte(number % 250)])
}

// Listening sockets are found with sock_diag(7), as `ss` does. That takes microseconds, while
// reading /proc/net can take 10 ms.

/// `SOCK_DIAG_BY_FAMILY` in linux/sock_diag.h.
const BY_FAMILY: u16 = 20;
/// The state mask that selects `TCP_LISTEN`.
const LISTEN: u32 = 1 << 10;

/// A listening TCP socket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listener {
    /// The local address.
    pub address: SocketAddr,
    /// Identifies the socket among a process's file descriptors.
    inode: u64,
}

/// Lists the listening TCP sockets in the current network namespace.
///
/// # Errors
/// Fails if the kernel does not support sock_diag.
pub fn listeners() -> io::Result<Vec<Listener>> {
    if traced::is_traced() {
        let parse = |line: &str| {
            let (address, inode) = line.split_once(' ')?;
            Some(Listener { address: address.parse().ok()?, inode: inode.parse().ok()? })
        };
        let list = traced::read_untraced(traced::LISTENERS)?;
        return Ok(String::from_utf8_lossy(&list).lines().filter_map(parse).collect());
    }
    let mut all = of_family(AF_INET)?;
    // The kernel may lack IPv6.
    all.extend(of_family(AF_INET6).unwrap_or_default());
    Ok(all)
}

/// Lists the addresses on which a process group listens.
///
/// # Errors
/// Fails if the kernel does not support sock_diag, or the processes' file descriptors cannot be
/// read.
pub fn listening_in(group: u32) -> io::Result<Vec<SocketAddr>> {
    let all = thread::spawn(move || {
        // The group may have its own network namespace. If it does not, entering may fail, which is
        // harmless.
        let _ = File::open(format!("/proc/{group}/ns/net")).and_then(|it| enter(&it));
        listeners()
    });
    let all = all.join().unwrap_or_else(|_| Err(ErrorKind::Other.into()))?;
    let (mut found, mut denied) = (Vec::new(), None);
    for pid in process_tree::members(group) {
        match sockets(pid) {
            Ok(own) => {
                let own = all.iter().filter(|it| own.contains(&it.inode));
                found.extend(own.map(|it| it.address));
            }
            Err(error) if error.kind() == ErrorKind::PermissionDenied => denied = Some(error),
            Err(_) => {}
        }
    }
    denied.filter(|_| found.is_empty()).map_or(Ok(found), Err)
}

/// The inodes of a process's sockets.
fn sockets(pid: u32) -> io::Result<Vec<u64>> {
    let mut links = Vec::new();
    for entry in fs::read_dir(format!("/proc/{pid}/fd"))?.flatten() {
        match fs::read_link(entry.path()) {
            Ok(link) => links.push(link),
            // Root without CAP_SYS_PTRACE, as in a container, can list the folder but not read it.
            Err(error) if error.kind() == ErrorKind::PermissionDenied => return Err(error),
            Err(_) => {}
        }
    }
    let inode = |link: std::path::PathBuf| {
        link.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
    };
    Ok(links.into_iter().filter_map(inode).collect())
}

fn of_family(family: i32) -> io::Result<Vec<Listener>> {
    // An `inet_diag_req_v2` that matches any address.
    let [family, protocol] = [family, IPPROTO_TCP]
        .map(|number| u8::try_from(number).expect("these constants fit in a byte"));
    let request = [&[family, protocol, 0, 0][..], &LISTEN.to_ne_bytes(), &[0; 48]].concat();
    let mut found = Vec::new();
    let on_message = |body: &[u8]| found.extend(listener(body));
    send_request(SockProtocol::NetlinkSockDiag, (BY_FAMILY, NLM_F_DUMP), &request, on_message)?;
    Ok(found)
}

/// Parses an `inet_diag_msg`.
fn listener(body: &[u8]) -> Option<Listener> {
    let port = u16::from_be_bytes(body.get(4..6)?.try_into().ok()?);
    let ip = match i32::from(*body.first()?) {
        AF_INET => IpAddr::V4(Ipv4Addr::from(<[u8; 4]>::try_from(body.get(8..12)?).ok()?)),
        _ => {
            let six = Ipv6Addr::from(<[u8; 16]>::try_from(body.get(8..24)?).ok()?);
            six.to_ipv4_mapped().map_or(IpAddr::V6(six), IpAddr::V4)
        }
    };
    Some(Listener { address: SocketAddr::new(ip, port), inode: number(body, 68).into() })
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_taken_block_is_refused_and_another_one_is_found() {
        let ports = Ports::same(7311);
        let first = Reservation::take(None, 4711, ports, 3).unwrap();
        let error = Reservation::take(Some(first.block), 0, ports, 3).unwrap_err();
        assert!(error.to_string().contains("not free"), "{error}");
        let second = Reservation::take(None, 4711, ports, 3).unwrap();
        assert_ne!(first.block, second.block);
    }

    #[test]
    fn a_port_that_one_node_needs_is_named() {
        let block: Block = "127.219.3".parse().unwrap();
        let _squatter = TcpListener::bind("127.219.3.2:7311").unwrap();
        let error =
            Reservation::take(Some(block), 0, Ports::same(7311), 3).unwrap_err().to_string();
        assert!(error.contains("listen on 127.219.3.2:7311"), "{error}");
    }

    #[test]
    fn spread_ports_are_unique_and_in_range() {
        let ports = Ports::apart(7411, 3);
        let all: Vec<u16> = (1..=15).flat_map(|node| ports.for_node(node).unwrap()).collect();
        let once: std::collections::BTreeSet<u16> = all.iter().copied().collect();
        assert_eq!((all.len(), once.len()), (45, 45));
        assert_eq!(ports.for_node(2), Some(vec![7412, 7428, 7444]));
        assert_eq!(Ports::same(7411).for_node(2), Some(vec![7411]));
        let error = Reservation::take(None, 4712, Ports::apart(65_530, 2), 3).unwrap_err();
        assert!(error.to_string().contains("above 65535"), "{error}");
    }

    #[test]
    fn derived_ports_keep_their_offset_and_collide_with_no_other_port() {
        for offsets in [&[10_000][..], &[1], &[1, 2], &[-1, 16], &[100, 1_000]] {
            let derive = |ports: Ports, offset: &i32| ports.with_derived(0, *offset);
            let ports = offsets.iter().fold(Ports::apart(7_100, 2), derive);
            let mut seen = BTreeSet::from([ports.reservation_port()]);
            for own in (1..=15).map(|node| ports.for_node(node).unwrap()) {
                let actual: Vec<i32> =
                    own[2..].iter().map(|it| i32::from(*it) - i32::from(own[0])).collect();
                assert_eq!(actual, offsets);
                assert!(own.iter().all(|port| seen.insert(*port)), "{offsets:?}: {own:?}");
            }
        }
    }

    #[test]
    fn a_derived_port_that_is_taken_or_out_of_range_is_refused() {
        let block: Block = "127.219.4".parse().unwrap();
        let _squatter = TcpListener::bind("127.219.4.2:17612").unwrap();
        let take = |offset| {
            let ports = Ports::apart(7_611, 1).with_derived(0, offset);
            Reservation::take(Some(block), 0, ports, 3).unwrap_err().to_string()
        };
        assert!(take(10_000).contains("127.219.4.2:17612"), "{}", take(10_000));
        assert!(take(30_000).contains("port 37611 (7611+30000)"), "{}", take(30_000));
        assert!(take(-7_000).contains("port 611 (7611-7000)"), "{}", take(-7_000));
    }

    #[test]
    fn concurrent_runs_get_distinct_ports_for_wildcard_listeners() {
        let first = Reservation::take(None, 4713, Ports::apart(7_511, 2), 3).unwrap();
        let second = Reservation::take(None, 4714, Ports::apart(7_511, 2), 3).unwrap();
        for reservation in [&first, &second] {
            for port in (1..=3).flat_map(|node| reservation.ports(node)) {
                bind(SocketAddr::new(Ipv4Addr::UNSPECIFIED.into(), port)).unwrap();
            }
        }
        assert!(second.ports(1)[0] >= first.ports(1)[0] + 32, "{first:?} {second:?}");
        let last = Ports::apart(32_736, 2);
        assert_eq!(last.beside(1), last.beside(0), "higher ports are ephemeral");
    }

    #[test]
    fn a_port_that_is_taken_on_every_address_is_avoided() {
        let _squatter = TcpListener::bind("0.0.0.0:7711").unwrap();
        for ports in [Ports::same(7_711), Ports::apart(7_711, 1)] {
            assert_ne!(Reservation::take(None, 4715, ports, 3).unwrap().ports(1), [7_711]);
        }
    }

    #[test]
    fn no_run_gets_a_port_of_a_wildcard_server_that_is_down() {
        let layouts = |first| {
            let derived = Ports::apart(first, 1).with_derived(0, 1);
            [Ports::same(first), Ports::apart(first, 1), Ports::apart(first, 2), derived]
        };
        let used = |it: &Reservation| -> BTreeSet<u16> {
            (1..=3).flat_map(|node| it.ports(node)).chain([it.ports.reservation_port()]).collect()
        };
        for first in layouts(8_111) {
            for second in [8_111, 8_112, 8_126, 8_127].into_iter().flat_map(layouts) {
                let one = Reservation::take(None, 4_800, first, 3).unwrap();
                let other = Reservation::take(None, 4_900, second, 3).unwrap();
                let may_share = !first.are_apart && !second.are_apart;
                assert!(may_share || used(&one).is_disjoint(&used(&other)), "{one:?} {other:?}");
            }
        }
    }

    #[test]
    fn a_block_is_three_numbers_of_the_loopback_range() {
        assert_eq!("127.7.1".parse(), Ok(Block([127, 7, 1])));
        for wrong in ["10.0.0", "127.7", "127.7.1.1", "127.7.300", ""] {
            assert!(wrong.parse::<Block>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn our_own_listeners_are_found_and_closed_ones_are_not() {
        let group = u32::try_from(nix::unistd::getpgrp().as_raw()).unwrap();
        // No other test uses this address.
        let listener = TcpListener::bind("127.219.5.1:0").unwrap();
        let closed = listener.local_addr().unwrap();
        // Unlike `drop`, this also closes the copy in a process that another test is starting.
        let descriptor = std::os::fd::AsRawFd::as_raw_fd(&listener);
        nix::sys::socket::shutdown(descriptor, nix::sys::socket::Shutdown::Both).unwrap();
        let all = ["127.0.0.1:0", "0.0.0.0:0", "[::1]:0", "[::ffff:127.0.0.1]:0"];
        // The machine may lack IPv6.
        let open: Vec<TcpListener> =
            all.iter().filter_map(|it| TcpListener::bind(it).ok()).collect();
        let found = listening_in(group).unwrap();
        for listener in &open {
            let address = listener.local_addr().unwrap();
            let ip = match address.ip() {
                IpAddr::V6(six) => six.to_ipv4_mapped().map_or(address.ip(), IpAddr::V4),
                four => four,
            };
            assert!(found.contains(&SocketAddr::new(ip, address.port())), "{address}: {found:?}");
        }
        assert!(open.len() >= 2 && !found.contains(&closed), "{closed} was closed: {found:?}");
        assert!(listening_in(u32::MAX).unwrap().is_empty());
    }

    #[test]
    fn a_netlink_error_is_returned() {
        let refused = of_family(0).unwrap_err();
        assert!(refused.raw_os_error().is_some_and(|number| number > 0), "{refused:?}");
    }
}
