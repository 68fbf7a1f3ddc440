//! The socket calls, which make the Unix sockets of the emulated network look like TCP sockets.

use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;

use libc::*;
use nix::fcntl::{self, FcntlArg, OFlag};
use nix::poll::PollFlags;
use nix::sys::socket::{self, SockaddrStorage};

use super::descriptors::flags;
use super::signals::is_interrupted;
use crate::x86_64::network::{SocketId, State};
use crate::x86_64::state::{Handled, Step, Tracer};
use crate::x86_64::thread::Thread;

const SO_MEMINFO: i32 = 55;
/// The options at the socket level that the Unix socket handles itself.
const REAL_OPTIONS: [i32; 5] = [SO_RCVTIMEO, SO_SNDTIMEO, SO_LINGER, SO_TYPE, SO_RCVLOWAT];
/// The kernel's internal result for a call that a signal has interrupted.
const RESTART: i64 = -512;

impl Tracer<'_> {
    pub(super) fn create_socket(&mut self, thread: &Thread) -> Handled {
        let [family, kind, protocol, ..] = thread.arguments().map(|it| it as i32);
        if ![AF_INET, AF_INET6].contains(&family) || kind & 0xf != SOCK_STREAM {
            return Ok(Step::Execute);
        } else if ![0, IPPROTO_TCP].contains(&protocol) {
            return Ok(Step::fail(EPROTONOSUPPORT));
        }
        let created = self.execute_instead(thread, SYS_socket, [AF_UNIX as u64, kind as u64, 0])?;
        if created >= 0 {
            self.network.add(&thread.process.duplicate(created as u64)?, family == AF_INET6)?;
        }
        Ok(Step::Return(created))
    }

    pub(super) fn socket_call(&mut self, thread: &mut Thread) -> Handled {
        let [descriptor, second, third, fourth, fifth, _] = thread.arguments();
        let Some(id) = self.network.find(&thread.process.describe(descriptor)) else {
            return match thread.number() {
                SYS_accept | SYS_accept4 => self.receive(thread),
                SYS_bind | SYS_connect => self.choose_udp_port(thread),
                _ => Ok(Step::Execute),
            };
        };
        let option = (second as i32, third as i32);
        let socket = self.network.socket(id);
        let errno = match thread.number() {
            SYS_connect => return self.connect(thread, id),
            SYS_accept | SYS_accept4 if socket.state != State::Listening => EINVAL,
            SYS_accept | SYS_accept4 => return self.accept(thread, id),
            SYS_bind => {
                read_address(thread)?.map_or(EINVAL, |it| self.network.bind(id, canonical(it)))
            }
            SYS_listen => self.network.listen(
                id,
                &thread.process.duplicate(descriptor)?,
                second as u32 as usize,
            )?,
            SYS_getsockname => return write_address(thread, Some(socket.address()), socket.is_v6),
            SYS_getpeername => return write_address(thread, socket.peer, socket.is_v6),
            _ if option.0 == SOL_SOCKET && REAL_OPTIONS.contains(&option.1) => {
                return Ok(Step::Execute);
            }
            SYS_getsockopt => return self.get_option(thread, id, option),
            _ => {
                socket
                    .options
                    .insert(option, if fifth as u32 >= 4 { thread.integer(fourth)? } else { 0 });
                0
            }
        };
        Ok(Step::fail(errno))
    }

    /// UDP stays with the kernel, which would choose a port at random.
    fn choose_udp_port(&mut self, thread: &Thread) -> Handled {
        let Some(mut address) = read_address(thread)? else { return Ok(Step::Execute) };
        let is_bind = thread.number() == SYS_bind;
        if !is_bind {
            address.set_ip(if address.is_ipv4() { [0_u8; 4].into() } else { [0_u8; 16].into() });
        } else if address.port() != 0 {
            return Ok(Step::Execute);
        }
        address.set_port(self.network.next_port());
        let theirs = thread.process.duplicate(thread.arguments()[0])?;
        let bound = socket::bind(theirs.as_raw_fd(), &SockaddrStorage::from(address));
        Ok(if is_bind && bound.is_ok() { Step::Return(0) } else { Step::Execute })
    }

    fn connect(&mut self, thread: &mut Thread, id: SocketId) -> Handled {
        if thread.call.watched.is_empty() {
            thread.watch(thread.arguments()[0], PollFlags::POLLOUT)?;
        }
        let theirs = &thread.process.duplicate(thread.arguments()[0])?;
        let is_blocking = !flags(theirs)?.contains(OFlag::O_NONBLOCK);
        if self.network.socket(id).state == State::New {
            let errno = match read_address(thread)?.map(canonical) {
                None => EAFNOSUPPORT,
                // The socket can then be used for another attempt.
                Some(to) if is_blocking && self.network.refuses(to) => ECONNREFUSED,
                Some(to) => self.network.connect(id, theirs, to, self.now)?,
            };
            if errno != EINPROGRESS || !is_blocking {
                return Ok(Step::fail(errno));
            }
        }
        let state = &mut self.network.socket(id).state;
        Ok(match *state {
            State::Established => {
                *state = State::Connected;
                Step::Return(0)
            }
            State::Failed(errno) => Step::fail(errno),
            State::Connecting if !is_blocking => Step::fail(EALREADY),
            State::Connecting if is_interrupted(thread) => return self.interrupt(thread),
            State::Connecting => self.wait_for_socket(thread, EINPROGRESS),
            State::New | State::Listening | State::Connected => Step::fail(EISCONN),
        })
    }

    /// Ends an emulated call for a pending signal. The kernel restarts it, or makes it fail with EINTR.
    fn interrupt(&mut self, thread: &mut Thread) -> Handled {
        self.execute_instead(thread, SYS_getpid, [0; 3])?;
        thread.registers.rax = RESTART as u64;
        thread.store_registers()?;
        Ok(Step::Execute)
    }

    /// Turns the call into a `recvmsg` that receives the connection's descriptor.
    fn accept(&mut self, thread: &mut Thread, listener: SocketId) -> Handled {
        match self.receive(thread)? {
            Step::Execute if thread.is_ready()? => {}
            Step::Execute => return Ok(Step::fail(EAGAIN)),
            Step::Wait(_) if is_interrupted(thread) => return self.interrupt(thread),
            step => return Ok(step),
        }
        let [descriptor, address, _, options, ..] = thread.arguments();
        let options = if thread.number() == SYS_accept4 { options as i32 } else { 0 };
        // A `msghdr`, an `iovec`, its one byte, and a control message.
        let header = thread.scratch();
        let [vector, byte, control] = [56, 72, 80].map(|offset| header as i64 + offset);
        thread.write_words(header, [0, 0, vector, 1, control, 24, 0, byte, 1, 0, 0, 0, -1])?;
        let receiving =
            MSG_DONTWAIT | if options & SOCK_CLOEXEC == 0 { 0 } else { MSG_CMSG_CLOEXEC };
        let received =
            self.execute_instead(thread, SYS_recvmsg, [descriptor, header, receiving as u64])?;
        let Some(id) = self.network.dequeue(listener).filter(|_| received == 1) else {
            return Ok(Step::fail(EINVAL));
        };
        let accepted = thread.integer(control as u64 + 16)?;
        if accepted == u32::MAX {
            return Ok(Step::fail(EMFILE));
        }
        if options & SOCK_NONBLOCK != 0 {
            fcntl::fcntl(
                thread.process.duplicate(accepted.into())?,
                FcntlArg::F_SETFL(OFlag::O_NONBLOCK),
            )?;
        }
        if address != 0 {
            let socket = self.network.socket(id);
            write_address(thread, socket.peer, socket.is_v6)?;
        }
        Ok(Step::Return(accepted.into()))
    }

    fn get_option(&mut self, thread: &Thread, id: SocketId, option: (i32, i32)) -> Handled {
        let [_, _, _, address, length_at, _] = thread.arguments();
        let socket = self.network.socket(id);
        let words = match (option, socket.state) {
            ((SOL_SOCKET, SO_ERROR), State::Failed(errno)) => vec![errno],
            ((SOL_SOCKET, SO_ACCEPTCONN), State::Listening) => vec![1],
            ((SOL_SOCKET, SO_DOMAIN), _) => vec![if socket.is_v6 { AF_INET6 } else { AF_INET }],
            ((SOL_SOCKET, SO_PROTOCOL), _) => vec![IPPROTO_TCP],
            ((SOL_SOCKET, SO_SNDBUF | SO_RCVBUF), _) => return Ok(Step::Execute),
            ((SOL_SOCKET, SO_MEMINFO), _) => {
                [vec![0; SK_MEMINFO_DROPS as usize], vec![socket.drops as i32]].concat()
            }
            ((IPPROTO_TCP, TCP_MAXSEG), _) => vec![32_768],
            // Only the state is filled in: established or closed.
            ((IPPROTO_TCP, TCP_INFO), _) => {
                [vec![if socket.peer.is_some() { 1 } else { 7 }], vec![0; 57]].concat()
            }
            _ => vec![socket.options.get(&option).map_or(0, |it| *it as i32)],
        };
        let bytes: Vec<u8> = words
            .into_iter()
            .flat_map(i32::to_ne_bytes)
            .take(thread.integer(length_at)? as usize)
            .collect();
        thread.write(address, &bytes)?;
        thread.write(length_at, &(bytes.len() as u32).to_ne_bytes())?;
        Ok(Step::Return(0))
    }
}

fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

/// Reads the argument of `bind` or `connect`. Returns `None` if it is not an IP address.
fn read_address(thread: &Thread) -> nix::Result<Option<SocketAddr>> {
    let [_, address, length, ..] = thread.arguments();
    let bytes = thread.read(address, (length as u32 as usize).min(size_of::<sockaddr_in6>()))?;
    let ip = match bytes.first().map(|family| i32::from(*family)) {
        Some(AF_INET) if bytes.len() >= 16 => IpAddr::from(bytes[4..].as_chunks::<4>().0[0]),
        Some(AF_INET6) if bytes.len() >= 24 => IpAddr::from(bytes[8..].as_chunks::<16>().0[0]),
        _ => return Ok(None),
    };
    Ok(Some(SocketAddr::new(ip, u16::from_be_bytes([bytes[2], bytes[3]]))))
}

/// Writes the result of `accept`, `getsockname` or `getpeername`.
fn write_address(thread: &Thread, address: Option<SocketAddr>, is_v6: bool) -> Handled {
    let Some(address) = address else { return Ok(Step::fail(ENOTCONN)) };
    let port = address.port().to_be_bytes();
    let six = |ip: [u8; 16]| [&[AF_INET6 as u8, 0][..], &port, &[0; 4], &ip, &[0; 4]].concat();
    let bytes = match address.ip() {
        IpAddr::V4(ip) if is_v6 => six(ip.to_ipv6_mapped().octets()),
        IpAddr::V4(ip) => [&[AF_INET as u8, 0][..], &port, &ip.octets(), &[0; 8]].concat(),
        IpAddr::V6(ip) => six(ip.octets()),
    };
    let [_, buffer, length_at, ..] = thread.arguments();
    thread.write(buffer, &bytes[..bytes.len().min(thread.integer(length_at)? as usize)])?;
    thread.write(length_at, &(bytes.len() as u32).to_ne_bytes())?;
    Ok(Step::Return(0))
}
