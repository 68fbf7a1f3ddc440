//! Reads and writes. The tracer completes a call in parts if it cannot complete at once.

use std::fs::File;
use std::io::{Seek, SeekFrom};
use std::os::fd::{AsFd, AsRawFd};

use libc::*;
use nix::errno::Errno;
use nix::fcntl::{self, FcntlArg, OFlag};
use nix::poll::PollFlags;
use nix::sys::socket::{self, MsgFlags, sockopt};
use nix::sys::time::TimeValLike;

use super::signals::is_interrupted;
use crate::Error;
use crate::x86_64::delays::{MICROSECOND, MILLISECOND, NEVER};
use crate::x86_64::network::{SocketId, State};
use crate::x86_64::poller::{Watch, is_blocking};
use crate::x86_64::procfs;
use crate::x86_64::state::{Handled, Step, Tracer};
use crate::x86_64::stops::WRITES;
use crate::x86_64::thread::Thread;

/// The pause before a call is tried again, if the tracer does not know what it waits for.
const RETRY_NS: i64 = 10 * MILLISECOND;

fn without_blocking<T>(descriptor: &Watch, call: impl FnOnce() -> T) -> nix::Result<T> {
    let before = OFlag::from_bits_retain(fcntl::fcntl(descriptor, FcntlArg::F_GETFL)?);
    fcntl::fcntl(descriptor, FcntlArg::F_SETFL(before | OFlag::O_NONBLOCK))?;
    let result = call();
    fcntl::fcntl(descriptor, FcntlArg::F_SETFL(before)).map(|_| result)
}

impl Tracer<'_> {
    pub(super) fn read_file(&mut self, thread: &mut Thread) -> Handled {
        let descriptor = thread.arguments()[0];
        let mut count = 0;
        match &*thread.call.file {
            "/dev/random" | "/dev/urandom" => {
                for (address, length) in buffers(thread)? {
                    count += thread.write_random(address, length)?;
                }
            }
            "/dev/fuse" if thread.process.is_root() && !thread.call.is_repeated => {
                thread.watch(descriptor, PollFlags::POLLIN)?;
                return Ok(if thread.is_ready()? { Step::Execute } else { Step::AwaitRequest });
            }
            path => {
                // `/proc` has a folder for each thread too.
                let is_paused =
                    |id| self.threads.iter().any(|it| it.id == id && it.process.is_paused.get());
                let Some(text) =
                    procfs::contents(path, self.now, self.settings.wall_offset(), is_paused)
                else {
                    return Ok(Step::Execute);
                };
                let mut file = File::from(thread.process.duplicate(descriptor)?);
                let mut rest =
                    text.as_bytes().get(file.stream_position()? as usize..).unwrap_or_default();
                for (address, length) in buffers(thread)? {
                    let part =
                        rest.split_off(..rest.len().min(length as usize)).unwrap_or_default();
                    thread.write(address, part)?;
                    count += part.len() as i64;
                }
                file.seek(SeekFrom::Current(count))?;
            }
        }
        Ok(Step::Return(count))
    }

    /// Returns the pending error of an emulated socket, and clears it.
    pub(super) fn take_error(&mut self, id: SocketId, theirs: impl AsFd) -> Option<i32> {
        let error = self.network.socket(id).error.take()?;
        // The Unix socket has an error of its own, so that a poll shows one.
        let _ = socket::getsockopt(&theirs, sockopt::SocketError);
        Some(error as i32)
    }

    /// Reads and accepts, which wait only on a blocking descriptor.
    pub(super) fn receive(&mut self, thread: &mut Thread) -> Handled {
        if thread.number() == SYS_read && thread.arguments()[2] == 0
            || self.is_plain_read(thread)?
        {
            return Ok(Step::Execute);
        }
        let (ours, options) = (thread.watch_first_argument(PollFlags::POLLIN)?, options(thread));
        let step = self.receive_from(thread, &ours, options)?;
        // TCP returns no address.
        let Some(at) = thread.call.socket.and_then(|_| address_length_at(thread)) else {
            return Ok(step);
        };
        let step = if step == Step::Execute { Step::Return(self.execute(thread)?) } else { step };
        if let Step::Return(0..) = step {
            thread.write(at, &[0; 4])?;
        }
        Ok(step)
    }

    /// Whether the kernel can be left to answer. This is the most frequent call of all, so it must be cheap.
    fn is_plain_read(&mut self, thread: &mut Thread) -> nix::Result<bool> {
        let Some(socket) = thread.call.socket.map(|it| self.network.socket(it)) else {
            return Ok(false);
        };
        if !socket.is_non_blocking {
            socket.is_non_blocking = !is_blocking(thread.watch_first_argument(PollFlags::POLLIN)?)?;
        }
        Ok(socket.is_non_blocking
            && (socket.state, socket.error) == (State::Connected, None)
            && options(thread) == 0
            && address_length_at(thread).is_none())
    }

    fn receive_from(&mut self, thread: &mut Thread, ours: &Watch, options: i32) -> Handled {
        if let Some(step) = self.special_tcp_result(thread, ours) {
            return Ok(step);
        }
        if options & (MSG_DONTWAIT | MSG_ERRQUEUE | MSG_OOB) == 0 && is_blocking(ours)? {
            if options & MSG_WAITALL != 0
                && socket::getsockopt(&ours, sockopt::SockType) == Ok(socket::SockType::Stream)
            {
                let wanted: u64 = buffers(thread)?.iter().map(|(_, length)| length).sum();
                if thread.call.done > 0 || (1..wanted).contains(&unread(ours)) {
                    return self.receive_part(thread, ours, wanted as usize);
                }
            }
            if !thread.is_ready()? {
                return Ok(self.wait_for_socket(thread, EAGAIN));
            }
        }
        Ok(Step::Execute)
    }

    /// The result of a read from an emulated socket, if its Unix socket would give another.
    fn special_tcp_result(&mut self, thread: &Thread, ours: &Watch) -> Option<Step> {
        let id = thread.call.socket?;
        let socket = self.network.socket(id);
        match (socket.state, socket.error) {
            _ if options(thread) & MSG_ERRQUEUE != 0 => Some(Step::fail(EAGAIN)),
            (State::New | State::Listening, None) => Some(Step::fail(ENOTCONN)),
            (_, None) => None,
            _ if unread(ours) > 0 => None,
            // The peer had sent its FIN before the reset, or data is returned first.
            (_, error) if error == Some(Errno::EPIPE) || thread.call.done > 0 => {
                Some(Step::Return(thread.call.done as i64))
            }
            _ => self.take_error(id, ours).map(Step::fail),
        }
    }

    /// For `MSG_WAITALL`.
    fn receive_part(&mut self, thread: &mut Thread, ours: &Watch, wanted: usize) -> Handled {
        if thread.number() != SYS_recvfrom || options(thread) & MSG_PEEK != 0 {
            return Err(self.uncontrolled(
                &thread.process,
                "used MSG_WAITALL with recvmsg or MSG_PEEK for a partial message",
            ));
        }
        let mut part = vec![0; (wanted - thread.call.done).min(unread(ours) as usize)];
        if !part.is_empty() {
            let length = socket::recv(ours.as_fd().as_raw_fd(), &mut part, MsgFlags::MSG_DONTWAIT)?;
            thread.write(thread.arguments()[1] + thread.call.done as u64, &part[..length])?;
            thread.call.done += length;
        }
        // If it is still ready, the connection has ended.
        let is_over = thread.call.done == wanted || thread.is_ready()?;
        Ok(self.continue_transfer(thread, is_over))
    }

    /// Waits for the watched descriptor, and fails with `errno` after the socket's own timeout.
    pub(super) fn wait_for_socket(&self, thread: &Thread, errno: i32) -> Step {
        let timeout = match &thread.call.watched[0] {
            ours if ours.events == PollFlags::POLLIN => {
                socket::getsockopt(ours, sockopt::ReceiveTimeout)
            }
            ours => socket::getsockopt(ours, sockopt::SendTimeout),
        };
        let timeout = timeout.map_or(0, |it| it.num_microseconds().saturating_mul(MICROSECOND));
        let deadline =
            if timeout == 0 { NEVER } else { thread.call.started.saturating_add(timeout) };
        if deadline <= self.now { Step::fail(errno) } else { Step::Wait(deadline) }
    }

    fn continue_transfer(&self, thread: &mut Thread, is_over: bool) -> Step {
        // If nothing was transferred, the kernel executes the call and reports the error or the signal.
        match if is_over || is_interrupted(thread) {
            Step::Execute
        } else {
            self.wait_for_socket(thread, EAGAIN)
        } {
            Step::Execute | Step::Return(_) if thread.call.done > 0 => {
                Step::Return(thread.call.done as i64)
            }
            step => step,
        }
    }

    /// Makes a write fail with its socket's pending error. While a process has one, it stops at all its calls.
    pub(in crate::x86_64) fn on_any_call(&mut self, thread: &Thread) -> Result<(), Error> {
        let is_entry = thread.registers.rax as i64 == -i64::from(ENOSYS);
        if is_entry
            && let Some(descriptor) = written_descriptor(thread)
            && let Some(id) = self.network.find(&thread.process.describe(descriptor))
            && let Some(errno) = self.take_error(id, thread.process.duplicate(descriptor)?)
            // The kernel reports that one itself, with SIGPIPE.
            && errno != EPIPE
        {
            // Seccomp filters run after this stop. They would take a skipped call, whose number is -1, for an invalid
            // one, and answer it themselves. So the call keeps its number, and fails on a bad descriptor.
            self.execute_instead(thread, thread.number(), &[u64::MAX])?;
            thread.set_result((-errno).into())?;
        }
        Ok(())
    }

    /// Takes over a call that blocked in the kernel and has been interrupted. The tracer completes a write itself.
    /// The kernel restarts any other call when the thread resumes.
    pub(in crate::x86_64) fn on_blocked(&mut self, thread: &mut Thread) -> Result<(), Error> {
        self.digest.add_call(thread, self.now)?;
        if !WRITES.contains(&thread.number()) {
            thread.due = self.now + RETRY_NS;
            return Ok(());
        }

        (thread.is_in_call, thread.call.started) = (true, self.now);
        self.take_over_write(thread, (thread.registers.rax as i64).max(0) as usize).map(drop)
    }

    pub(super) fn take_over_write(&mut self, thread: &mut Thread, done: usize) -> Handled {
        let parts = buffers(thread)?
            .into_iter()
            .map(|(address, length)| thread.read(address, length as usize));
        thread.call.write = Some(parts.collect::<nix::Result<Vec<_>>>()?.concat());
        thread.call.done = done;
        Ok(Step::Delay(self.now))
    }

    pub(super) fn finish_write(&mut self, thread: &mut Thread) -> Handled {
        let ours = thread.watch_first_argument(PollFlags::POLLOUT)?;
        let rest = &thread.call.write.as_deref().unwrap_or_default()[thread.call.done..];
        let result = without_blocking(&ours, || nix::unistd::write(&ours, rest))?;
        let is_over = result == Ok(rest.len())
            || result.is_err_and(|it| it != Errno::EAGAIN)
            || options(thread) & MSG_DONTWAIT != 0
            || !is_blocking(&ours)?;
        thread.call.done += result.unwrap_or(0);
        match self.continue_transfer(thread, is_over) {
            // It is a `sendto` or `sendmsg` whose address the kernel must not see.
            Step::Execute if thread.call.socket.is_some() && !is_over => self.interrupt(thread),
            Step::Execute if thread.call.socket.is_some() => {
                // Nothing was sent, so any part of the data gives the error.
                let part = buffers(thread)?.into_iter().find(|(_, length)| *length > 0);
                let ((address, length), flags) = (part.unwrap_or_default(), options(thread) as u64);
                let arguments = [thread.arguments()[0], address, length, flags, 0, 0];
                self.execute_instead(thread, SYS_sendto, &arguments).map(Step::Return)
            }
            step => Ok(step),
        }
    }

    pub(super) fn sendfile(&mut self, thread: &mut Thread) -> Handled {
        let [to, from, offset, count, ..] = thread.arguments();
        if !procfs::can_block(&thread.process, to) {
            return Ok(Step::Execute);
        }
        let ours = thread.watch_first_argument(PollFlags::POLLOUT)?;
        if !is_blocking(&ours)? {
            return Ok(Step::Execute);
        }
        loop {
            let arguments = [to, from, offset, count - thread.call.done as u64];
            match without_blocking(&ours, || {
                self.execute_before(thread, SYS_sendfile, &arguments)
            })?? {
                sent @ 1.. => thread.call.done += sent as usize,
                // A second attempt would be interrupted by the SIGPIPE of this one, again and again.
                result if result == -i64::from(EPIPE) && thread.call.done == 0 => {
                    return Ok(Step::Return(result));
                }
                result => return Ok(self.continue_transfer(thread, result != -i64::from(EAGAIN))),
            }
        }
    }
}

/// The descriptor to which a call sends data, if that can be a socket.
fn written_descriptor(thread: &Thread) -> Option<u64> {
    let [first, _, third, offset, ..] = thread.arguments();
    match thread.number() {
        SYS_sendfile | SYS_sendmmsg => Some(first),
        SYS_pwritev2 if offset == u64::MAX => Some(first),
        SYS_splice => Some(third),
        number => WRITES.contains(&number).then_some(first),
    }
}

fn unread(ours: &Watch) -> u64 {
    rustix::io::ioctl_fionread(ours).unwrap_or(0)
}

/// The `MSG_` flags of a call.
fn options(thread: &Thread) -> i32 {
    match thread.number() {
        SYS_recvfrom | SYS_recvmmsg | SYS_sendto => thread.arguments()[3] as i32,
        SYS_recvmsg | SYS_sendmsg => thread.arguments()[2] as i32,
        _ => 0,
    }
}

/// Where a read stores the length of the sender's address, if it asks for one.
fn address_length_at(thread: &Thread) -> Option<u64> {
    let [_, header, _, _, address, length_at] = thread.arguments();
    match thread.number() {
        SYS_recvfrom if address != 0 => Some(length_at),
        SYS_recvmsg if thread.words(header).ok()? != [0] => Some(header + 8),
        _ => None,
    }
}

/// The address and the length of each buffer of a read or a write.
fn buffers(thread: &Thread) -> nix::Result<Vec<(u64, u64)>> {
    let [_, second, third, ..] = thread.arguments();
    let [list, count] = match thread.number() {
        SYS_readv | SYS_writev => [second, third],
        SYS_recvmsg | SYS_recvmmsg | SYS_sendmsg => {
            thread.words(second + 16)?.map(i64::cast_unsigned)
        }
        _ => return Ok(vec![(second, third)]),
    };
    (0..count)
        .map(|index| Ok(thread.words(list + 16 * index)?.map(i64::cast_unsigned).into()))
        .collect()
}
