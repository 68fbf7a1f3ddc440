//! Creates a network namespace for each node, with a veth link whose other end the caller controls.
//!
//! The host's network is not changed and nothing is left behind: a namespace and its link disappear
//! with the last process, thread or descriptor that uses it.
//!
//! All interfaces have the same MAC address and ARP is off, so a frame from one can be delivered to
//! any other unchanged. Interfaces and addresses are configured with rtnetlink(7).

use std::fs::{self, File};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::thread;

use nix::libc::{
    AF_INET, AF_INET6, IFF_NOARP, IFF_UP, NLM_F_ACK, NLM_F_CREATE, RTM_NEWADDR, RTM_NEWLINK,
};
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::socket::SockProtocol;
use nix::unistd::{getegid, geteuid};
use whitewater_redirect::packets;

use crate::netlink;

/// The bits of `CAP_NET_ADMIN`, `CAP_NET_RAW` and `CAP_SYS_ADMIN`; see capabilities(7).
const RIGHTS: u64 = 1 << 12 | 1 << 13 | 1 << 21;
/// The network namespace of the calling thread.
const OWN_NETWORK: &str = "/proc/thread-self/ns/net";
/// The MAC address of all interfaces, from the locally administered range.
const MAC_ADDRESS: [u8; 6] = [2, 0, 0, 0, 0, 1];
/// The index of the loopback interface in every namespace.
const LOOPBACK: u16 = 1;
/// The index of the veth interface in each namespace, above those that the kernel assigns itself.
const INTERFACE: u16 = 100;
/// The flags of an active veth interface.
const UP: i32 = IFF_UP | IFF_NOARP;
/// Caps TCP's retransmission timeout, so that connections resume soon after a partition heals.
/// Needs Linux 6.15; on older kernels a connection can stay idle for as long as the partition
/// lasted.
const RTO_MAX: (&str, &str) = ("/proc/sys/net/ipv4/tcp_rto_max_ms", "1000");

/// Attributes from linux/if_link.h, linux/veth.h and linux/if_addr.h.
const IFLA_ADDRESS: u16 = 1;
const IFLA_IFNAME: u16 = 3;
const IFLA_LINKINFO: u16 = 18;
const IFLA_NET_NS_FD: u16 = 28;
const IFLA_INFO_KIND: u16 = 1;
const IFLA_INFO_DATA: u16 = 2;
const VETH_INFO_PEER: u16 = 1;
const IFA_ADDRESS: u16 = 1;
const IFA_LOCAL: u16 = 2;
const IFA_F_NODAD: u8 = 2;

/// Network namespaces and their links, in the same order.
#[derive(Debug)]
pub struct Networks {
    /// Each descriptor keeps one namespace alive.
    pub networks: Vec<File>,
    /// The outer end of each link. Reading returns a frame sent from the namespace, and writing
    /// delivers a frame to it. Both fail once the namespace is gone.
    pub wires: Vec<File>,
}

/// Ensures that this process can create network namespaces, by entering a new user namespace if
/// necessary. The user and group IDs stay the same. The process must be single-threaded.
///
/// # Errors
/// Fails if the kernel or the container forbids user namespaces.
pub fn ensure_namespace_rights() -> io::Result<()> {
    let status = fs::read_to_string("/proc/self/status")?;
    let rights = status.lines().find_map(|line| line.strip_prefix("CapEff:"));
    let rights = rights.and_then(|rights| u64::from_str_radix(rights.trim(), 16).ok());
    match rights.is_some_and(|rights| rights & RIGHTS == RIGHTS) {
        true => Ok(()),
        false => enter_user_namespace(CloneFlags::empty()),
    }
}

/// Enters a new user namespace, and the other new namespaces in `and`, with full capabilities and
/// unchanged user and group IDs. The process must be single-threaded.
///
/// # Errors
/// Fails if the kernel or the container forbids it.
pub fn enter_user_namespace(and: CloneFlags) -> io::Result<()> {
    let (user, group) = (geteuid(), getegid());
    unshare(CloneFlags::CLONE_NEWUSER | and)?;
    fs::write("/proc/self/setgroups", "deny")?;
    fs::write("/proc/self/uid_map", format!("{user} {user} 1"))?;
    fs::write("/proc/self/gid_map", format!("{group} {group} 1"))
}

/// Moves this thread, and everything it starts later, into a new and empty network namespace.
///
/// # Errors
/// Fails if the process lacks the capability.
pub fn enter_new_network() -> io::Result<()> {
    unshare(CloneFlags::CLONE_NEWNET)?;
    let up = interface(LOOPBACK, IFF_UP);
    send_request(RTM_NEWLINK, 0, &up)?;
    // This fails on older kernels, and in containers with a read-only /proc/sys.
    let _ = fs::write(RTO_MAX.0, RTO_MAX.1);
    Ok(())
}

/// Gives the loopback interface a second address of each family. With `AI_ADDRCONFIG`, glibc resolves no name in a
/// family whose only address is 127.0.0.1 or ::1.
///
/// # Errors
/// Fails if the process lacks the capability.
pub fn configure_address_families() -> io::Result<()> {
    let add = |address| send_request(RTM_NEWADDR, NLM_F_CREATE, &own(LOOPBACK, address));
    // The kernel may lack IPv6.
    let _ = add(Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 1).into());
    add(Ipv4Addr::new(127, 0, 0, 2).into())
}

/// Moves this thread, and everything it starts later, into `network`.
///
/// # Errors
/// Fails if the process lacks the capability.
pub fn enter(network: &File) -> io::Result<()> {
    Ok(setns(network, CloneFlags::CLONE_NEWNET)?)
}

/// Gives the caller's namespace the first address, creates a namespace for each other address, and
/// attaches a link to each. Every address with the same first byte is routed over that link.
///
/// # Errors
/// Fails if the process lacks the capability, or the kernel has no veth(4) support.
pub fn create_networks(addresses: &[IpAddr]) -> io::Result<Networks> {
    let made = thread::scope(|scope| scope.spawn(|| made(addresses)).join());
    made.unwrap_or_else(|_| {
        Err(io::Error::other("the thread that creates the network namespaces panicked"))
    })
}

/// Leaves the calling thread in one of the new namespaces.
fn made(addresses: &[IpAddr]) -> io::Result<Networks> {
    let mut networks = vec![File::open(OWN_NETWORK)?];
    for _ in addresses.iter().skip(1) {
        enter_new_network()?;
        networks.push(File::open(OWN_NETWORK)?);
    }
    // All links end in this namespace. It has no addresses, so only the packet sockets receive
    // frames.
    enter_new_network()?;
    let mut wires = Vec::new();
    for (number, network) in (INTERFACE..).zip(&networks) {
        send_request(RTM_NEWLINK, NLM_F_CREATE, &pair(number, network))?;
        wires.push(File::from(packets(number)?));
    }
    for (network, address) in networks.iter().zip(addresses) {
        enter(network)?;
        send_request(RTM_NEWLINK, 0, &interface(INTERFACE, UP))?;
        send_request(RTM_NEWADDR, NLM_F_CREATE, &own(INTERFACE, *address))?;
    }
    Ok(Networks { networks, wires })
}

/// The request for a veth pair: interface `number` here and its peer in the namespace `there`. The
/// peer cannot be brought up until both exist.
fn pair(number: u16, there: &File) -> Vec<u8> {
    use std::os::fd::AsRawFd;
    let peer = [
        interface(INTERFACE, IFF_NOARP),
        attribute(IFLA_IFNAME, b"eth0\0"),
        attribute(IFLA_ADDRESS, &MAC_ADDRESS),
        attribute(IFLA_NET_NS_FD, &there.as_raw_fd().to_ne_bytes()),
    ];
    let data = attribute(IFLA_INFO_DATA, &attribute(VETH_INFO_PEER, &peer.concat()));
    let kind = attribute(IFLA_INFO_KIND, b"veth\0");
    [interface(number, UP), attribute(IFLA_LINKINFO, &[kind, data].concat())].concat()
}

/// An `ifinfomsg` that sets `flags`.
fn interface(number: u16, flags: i32) -> Vec<u8> {
    [[0; 4], i32::from(number).to_ne_bytes(), flags.to_ne_bytes(), flags.to_ne_bytes()].concat()
}

/// An `ifaddrmsg` with attributes that assign `address`, with a prefix of 8 bits for IPv4 and 64 for IPv6.
fn own(interface: u16, address: IpAddr) -> Vec<u8> {
    let scope = if address.is_loopback() { nix::libc::RT_SCOPE_HOST } else { 0 };
    let (kind, octets) = match address {
        IpAddr::V4(it) => ([AF_INET as u8, 8, 0, scope], it.octets().to_vec()),
        IpAddr::V6(it) => ([AF_INET6 as u8, 64, IFA_F_NODAD, 0], it.octets().to_vec()),
    };
    let head = [kind, i32::from(interface).to_ne_bytes()].concat();
    [head, attribute(IFA_LOCAL, &octets), attribute(IFA_ADDRESS, &octets)].concat()
}

/// An `rtattr`, padded to four bytes.
fn attribute(kind: u16, value: &[u8]) -> Vec<u8> {
    let length = u16::try_from(4 + value.len()).expect("attributes are short");
    let mut bytes = [length.to_ne_bytes(), kind.to_ne_bytes()].concat();
    bytes.extend(value);
    bytes.resize(bytes.len().next_multiple_of(4), 0);
    bytes
}

/// Sends a request that changes this thread's network namespace.
fn send_request(kind: u16, flags: i32, body: &[u8]) -> io::Result<()> {
    netlink::send_request(SockProtocol::NetlinkRoute, (kind, flags | NLM_F_ACK), body, |_| {})
}
