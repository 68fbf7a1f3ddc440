//! The socket calls, which make the Unix sockets of the emulated network look like TCP sockets.

use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsFd, AsRawFd};

use libc::*;
use nix::errno::Errno;
use nix::poll::PollFlags;
use nix::sys::socket::{self, Shutdown, SockaddrStorage};

use super::signals::is_interrupted;
use crate::Error;
use crate::x86_64::kernel;
use crate::x86_64::network::{Options, SocketId, State};
use crate::x86_64::poller::is_blocking;
use crate::x86_64::state::{Handled, Step, Tracer};
use crate::x86_64::thread::Thread;

const SO_MEMINFO: i32 = 55;

impl Tracer<'_> {
    pub(super) fn create_socket(&mut self, thread: &Thread) -> Handled {
        let [family, kind, protocol, ..] = thread.arguments().map(|it| it as i32);
        if ![AF_INET, AF_INET6].contains(&family) || kind & 0xf != SOCK_STREAM {
            return Ok(Step::Execute);
        } else if ![0, IPPROTO_TCP].contains(&protocol) {
            return Ok(Step::fail(EPROTONOSUPPORT));
        }
        let created = self.execute_instead(thread, SYS_socket, &unix_socket(kind))?;
        if created >= 0 {
            self.network
                .add(thread.process.duplicate(created as u64)?.as_fd(), family == AF_INET6)?;
        }
        Ok(Step::Return(created))
    }

    pub(super) fn socket_call(&mut self, thread: &mut Thread) -> Handled {
        let [descriptor, second, third, fourth, fifth, _] = thread.arguments();
        let Some(id) = thread.call.socket else {
            return match thread.number() {
                SYS_accept | SYS_accept4 => self.receive(thread),
                SYS_bind | SYS_connect | SYS_sendto => self.choose_udp_port(thread),
                _ => Ok(Step::Execute),
            };
        };
        let (socket, option) = (self.network.socket(id), (second as i32, third as i32));
        let (theirs, is_v6) = (|| thread.process.duplicate(descriptor), socket.options.is_v6);
        Ok(Step::from_result(match thread.number() {
            // Linux would succeed, so no error would be fair to the program.
            SYS_connect if thread.read(second, 2)? == [AF_UNSPEC as u8, 0] => {
                let what = "disconnected a TCP socket with AF_UNSPEC";
                return Err(self.uncontrolled(&thread.process, what));
            }
            SYS_connect if socket.is_disconnecting => Err(Errno::EINVAL),
            SYS_connect => return self.connect(thread, id),
            SYS_accept | SYS_accept4 if socket.state != State::Listening => Err(Errno::EINVAL),
            SYS_accept | SYS_accept4 => return self.accept(thread, id),
            SYS_bind => {
                read_address(thread)?.ok_or(Errno::EINVAL).and_then(|it| self.network.bind(id, it))
            }
            SYS_listen => self.network.listen(id, theirs()?.as_fd(), second as u32 as usize)?,
            SYS_shutdown => match [Shutdown::Read, Shutdown::Write, Shutdown::Both]
                .get(second as u32 as usize)
            {
                None => Err(Errno::EINVAL),
                Some(_) if matches!(socket.state, State::New | State::Closed) => {
                    socket.is_disconnecting = socket.has_attempt;
                    Err(Errno::ENOTCONN)
                }
                Some(how) => Ok(self.network.shutdown(id, theirs()?.as_fd(), *how)?),
            },
            SYS_getsockname => return write_address(thread, Some(socket.address()), is_v6),
            SYS_getpeername => {
                return write_address(
                    thread,
                    socket.remote.filter(|_| socket.state == State::Connected),
                    is_v6,
                );
            }
            SYS_getsockopt => return self.get_option(thread, id, option),
            SYS_setsockopt => {
                let length = kernel::option_bytes_max(option).min(fifth as u32 as usize);
                match socket.options.set(option, thread.read(fourth, length)?) {
                    Ok(()) if Options::is_mirrored(option) => return Ok(Step::Execute),
                    result => result,
                }
            }
            SYS_ioctl if second as u32 == TIOCOUTQ as u32 => {
                thread.write(third, &(socket.unsent() as u32).to_ne_bytes())
            }
            SYS_ioctl => return self.ask_about_interface(thread),
            // TCP ignores the address, but a Unix socket would reject it.
            SYS_sendto if fourth as i32 & MSG_OOB == 0 => return self.take_over_write(thread, 0),
            SYS_sendmsg if third as i32 & MSG_OOB == 0 => return self.take_over_write(thread, 0),
            _ => {
                return Err(self.uncontrolled(&thread.process, "sent urgent TCP data with MSG_OOB"));
            }
        }))
    }

    /// Any IP socket gives the same answer.
    fn ask_about_interface(&mut self, thread: &Thread) -> Handled {
        let other =
            self.execute_before(thread, SYS_socket, &[AF_INET as u64, SOCK_DGRAM as u64, 0])?
                as u64;
        let result = self.execute_before(thread, SYS_ioctl, &[other])?;
        self.execute_instead(thread, SYS_close, &[other]).map(|_| Step::Return(result))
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

    /// Prepares a socket for another `connect` or `listen`. A Unix socket cannot be used twice, so it is replaced.
    pub(super) fn renew_socket(&mut self, thread: &Thread, id: SocketId) -> Result<(), Error> {
        let (socket, process, descriptor) =
            (self.network.socket(id), &thread.process, thread.arguments()[0]);
        if socket.state != State::New || !socket.is_used {
            return Ok(());
        }
        let flags = process.descriptor_info(descriptor, "flags:").concat().concat();
        let flags = i32::from_str_radix(&flags, 8).unwrap_or(0);
        let epolls = process.descriptors_of("anon_inode:[eventpoll]").into_iter();
        let epolls: Vec<_> =
            epolls.filter_map(|it| Some((it, process.registration(it, descriptor)?))).collect();
        let new = self.execute_before(thread, SYS_socket, &unix_socket(flags & O_NONBLOCK))? as u64;
        self.network.assign(id, process.duplicate(new)?.as_fd())?;
        self.execute_before(thread, SYS_dup3, &[new, descriptor, (flags & O_CLOEXEC) as u64])?;
        self.execute_before(thread, SYS_close, &[new])?;
        for (epoll, (events, data)) in epolls {
            thread.write(
                thread.scratch(),
                &[&events.to_ne_bytes()[..], &data.to_ne_bytes()].concat(),
            )?;
            self.execute_before(
                thread,
                SYS_epoll_ctl,
                &[epoll, EPOLL_CTL_ADD as u64, descriptor, thread.scratch()],
            )?;
        }
        Ok(())
    }

    /// Follows `__inet_stream_connect` in Linux.
    fn connect(&mut self, thread: &mut Thread, id: SocketId) -> Handled {
        let theirs = thread.watch_first_argument(PollFlags::POLLOUT)?;
        let (socket, is_blocking) = (self.network.socket(id), is_blocking(&theirs)?);
        if socket.state == State::New && !socket.is_used {
            let started = match read_address(thread)? {
                Some(to) if to.is_ipv6() == socket.options.is_v6 => {
                    self.network.connect(id, theirs.as_fd(), to, self.now)?
                }
                _ => Err(Errno::EAFNOSUPPORT),
            };
            if started.is_err() || !is_blocking {
                return Ok(Step::from_result(started.and(Err(Errno::EINPROGRESS))));
            }
        }
        let socket = self.network.socket(id);
        Ok(match socket.state {
            State::Connecting if !is_blocking => Step::fail(EALREADY),
            State::Connecting if is_interrupted(thread) => return self.interrupt(thread),
            State::Connecting => self.wait_for_socket(thread, EINPROGRESS),
            state if !std::mem::take(&mut socket.has_attempt) && state != State::New => {
                Step::fail(EISCONN)
            }
            State::Connected => Step::Return(0),
            _ => {
                socket.state = State::New;
                Step::fail(self.take_error(id, &theirs).unwrap_or(ECONNABORTED))
            }
        })
    }

    /// Turns the call into one that creates a socket.
    fn accept(&mut self, thread: &mut Thread, listener: SocketId) -> Handled {
        let theirs = thread.watch_first_argument(PollFlags::POLLIN)?;
        let Some(id) = self.network.next_connection(listener) else {
            return match is_blocking(&theirs)? {
                false => Ok(Step::fail(EAGAIN)),
                true if is_interrupted(thread) => self.interrupt(thread),
                true => Ok(self.wait_for_socket(thread, EAGAIN)),
            };
        };
        let [_, address, _, options, ..] = thread.arguments();
        let options = if thread.number() == SYS_accept4 { options as i32 } else { 0 };
        let new = self.execute_instead(thread, SYS_socket, &unix_socket(options))?;
        if new >= 0 {
            self.network.accept(
                listener,
                theirs.as_fd(),
                thread.process.duplicate(new as u64)?.as_fd(),
            )?;
            let socket = self.network.socket(id);
            write_address(thread, socket.remote.filter(|_| address != 0), socket.options.is_v6)?;
        }
        Ok(Step::Return(new))
    }

    fn get_option(&mut self, thread: &Thread, id: SocketId, option: (i32, i32)) -> Handled {
        let [descriptor, _, _, address, length_at, _] = thread.arguments();
        let socket = self.network.socket(id);
        let integer = |it: i32| it.to_ne_bytes().to_vec();
        let mut bytes = match option {
            (SOL_SOCKET, SO_TYPE) => return Ok(Step::Execute),
            (SOL_SOCKET, SO_ERROR) => {
                integer(self.take_error(id, thread.process.duplicate(descriptor)?).unwrap_or(0))
            }
            (SOL_SOCKET, SO_MEMINFO) => {
                [vec![0; 4 * SK_MEMINFO_DROPS as usize], integer(socket.drops as i32)].concat()
            }
            (IPPROTO_TCP, TCP_MAXSEG) if socket.state == State::Connected => integer(32_768),
            // Only the state is filled in.
            (IPPROTO_TCP, TCP_INFO) => [vec![socket.tcp_state()], vec![0; 231]].concat(),
            _ => match kernel::get_option(socket.options.shadow()?, option) {
                Ok(bytes) => bytes,
                Err(error) => return Ok(Step::fail(error as i32)),
            },
        };
        bytes.truncate(thread.integer(length_at)? as usize);
        thread.write(address, &bytes)?;
        thread.write(length_at, &(bytes.len() as u32).to_ne_bytes())?;
        Ok(Step::Return(0))
    }
}

/// The arguments of `socket`.
fn unix_socket(flags: i32) -> [u64; 3] {
    [AF_UNIX as u64, (SOCK_STREAM | flags) as u64, 0]
}

/// Reads the argument of `bind`, `connect` or `sendto`. Returns `None` if it is not an IP address.
fn read_address(thread: &Thread) -> nix::Result<Option<SocketAddr>> {
    let at = if thread.number() == SYS_sendto { 4 } else { 1 };
    let [address, length] = [at, at + 1].map(|it| thread.arguments()[it]);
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
