//! Calls that wait for descriptors. The tracer polls duplicates of them, and releases the call once it cannot block.

use std::fs::File;
use std::io::{Seek, SeekFrom};
use std::os::fd::AsFd;

use libc::*;
use nix::errno::Errno;
use nix::fcntl::{self, FcntlArg, OFlag};
use nix::poll::PollFlags;
use nix::sys::socket::{self, sockopt};
use nix::sys::time::TimeValLike;

use super::signals::is_interrupted;
use crate::Error;
use crate::x86_64::delays::{MICROSECOND, MILLISECOND, NEVER};
use crate::x86_64::poller::has_hung_up;
use crate::x86_64::procfs;
use crate::x86_64::state::{Handled, Step, Tracer};
use crate::x86_64::stops::WRITES;
use crate::x86_64::thread::Thread;

/// The pause before a call is tried again, if the tracer does not know what it waits for.
const RETRY_NS: i64 = 10 * MILLISECOND;
/// More descriptors than a traced process can have.
const DESCRIPTORS_MAX: usize = 1 << 16;

pub(super) fn flags(descriptor: impl AsFd) -> nix::Result<OFlag> {
    fcntl::fcntl(descriptor, FcntlArg::F_GETFL).map(OFlag::from_bits_retain)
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
                let Some(text) = procfs::contents(path, self.now, is_paused) else {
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

    /// Reads and accepts, which wait only on a blocking descriptor.
    pub(super) fn receive(&self, thread: &mut Thread) -> Handled {
        let [descriptor, _, third, fourth, ..] = thread.arguments();
        let options = match thread.number() {
            SYS_recvfrom | SYS_recvmmsg => fourth as i32,
            SYS_recvmsg => third as i32,
            _ => 0,
        };
        if options & MSG_DONTWAIT != 0 || thread.number() == SYS_read && third == 0 {
            return Ok(Step::Execute);
        }
        if thread.call.watched.is_empty() {
            thread.watch(descriptor, PollFlags::POLLIN)?;
        }
        let ours = &thread.call.watched[0];
        if flags(ours)?.contains(OFlag::O_NONBLOCK) {
            return Ok(Step::Execute);
        } else if !thread.is_ready()? {
            return Ok(self.wait_for_socket(thread, EAGAIN));
        }
        if options & MSG_WAITALL != 0
            && !has_hung_up(ours)
            && socket::getsockopt(ours, sockopt::SockType) == Ok(socket::SockType::Stream)
        {
            let wanted: u64 = buffers(thread)?.iter().map(|(_, length)| length).sum();
            if rustix::io::ioctl_fionread(ours).is_ok_and(|it| it < wanted) {
                return Err(self.uncontrolled(
                    &thread.process,
                    "waited for the rest of a message with MSG_WAITALL",
                ));
            }
        }
        Ok(Step::Execute)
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

    /// `mask` points to the signal mask for the wait, or is null.
    fn wait_for_any(&self, thread: &mut Thread, timeout: i64, mask: u64) -> Handled {
        let deadline = thread.call.started.saturating_add(timeout);
        if mask != 0 {
            thread.call.signal_mask = Some(thread.words::<1>(mask)?[0] as u64);
        }
        Ok(match timeout <= 0 || thread.is_ready()? {
            true => Step::Execute,
            false if deadline <= self.now => Step::Return(0),
            false => Step::Wait(deadline),
        })
    }

    pub(super) fn epoll(&self, thread: &mut Thread) -> Handled {
        let [descriptor, _, _, timeout, mask, _] = thread.arguments();
        if !thread.call.is_repeated {
            thread.call.watched.push(thread.process.watch_epoll(descriptor)?);
        }
        let timeout = if thread.number() == SYS_epoll_pwait2 {
            thread.time(timeout, 1)?
        } else {
            milliseconds(timeout)
        };
        self.wait_for_any(thread, timeout, if thread.number() == SYS_epoll_wait { 0 } else { mask })
    }

    /// Returns false if the descriptor is closed or is a regular file, so that the call will not wait.
    fn watch_any(&self, thread: &mut Thread, descriptor: u64, events: PollFlags) -> bool {
        let is_safe =
            self.fuse_threads.is_empty() || procfs::can_block(&thread.process, descriptor);
        is_safe && thread.watch(descriptor, events).is_ok()
    }

    pub(super) fn poll(&self, thread: &mut Thread) -> Handled {
        let [list, count, timeout, mask, ..] = thread.arguments();
        let mut entries = thread.read(list, 8 * (count as usize).min(DESCRIPTORS_MAX))?;
        // Another thread may have replaced a descriptor.
        thread.call.watched.clear();
        for entry in entries.as_chunks_mut::<8>().0 {
            let word = u64::from_ne_bytes(*entry);
            if word as i32 >= 0
                && !self.watch_any(thread, word, PollFlags::from_bits_retain((word >> 32) as i16))
            {
                return Ok(Step::Execute);
            }
            entry[6..].fill(0);
        }
        let step = match thread.number() {
            SYS_poll => self.wait_for_any(thread, milliseconds(timeout), 0)?,
            _ => self.wait_for_any(thread, thread.time(timeout, 1)?, mask)?,
        };
        if step == Step::Return(0) {
            thread.write(list, &entries)?;
        }
        Ok(step)
    }

    pub(super) fn select(&self, thread: &mut Thread) -> Handled {
        let [count, reads, writes, errors, limit, mask] = thread.arguments();
        let count = (count as u32 as usize).min(DESCRIPTORS_MAX);
        thread.call.watched.clear();
        let sets = [
            (reads, PollFlags::POLLIN),
            (writes, PollFlags::POLLOUT),
            (errors, PollFlags::POLLPRI),
        ];
        for (set, events) in sets.into_iter().filter(|(set, _)| *set != 0) {
            let bits = thread.read(set, count.div_ceil(8))?;
            let mut members = (0..count).filter(|it| bits[it / 8] >> (it % 8) & 1 == 1);
            if !members.all(|it| self.watch_any(thread, it as u64, events)) {
                return Ok(Step::Execute);
            }
        }
        // Unlike `poll`, `select` does not report a hang-up as an exceptional condition.
        thread.call.watched.retain(|ours| ours.events != PollFlags::POLLPRI || !has_hung_up(ours));
        let (unit, mask) = match thread.number() {
            SYS_select => (MICROSECOND, 0),
            _ => (1, if mask == 0 { 0 } else { thread.words::<1>(mask)?[0] as u64 }),
        };
        let timeout = thread.time(limit, unit)?;
        match self.wait_for_any(thread, timeout, mask)? {
            step @ Step::Wait(_) if !is_interrupted(thread) => Ok(step),
            _ => {
                thread.write_time(
                    limit,
                    timeout.saturating_sub(self.now - thread.call.started),
                    unit,
                )?;
                Ok(Step::Execute)
            }
        }
    }

    /// Takes over a call that blocked in the kernel and has been interrupted. The tracer completes a write itself.
    /// The kernel restarts any other call when the thread resumes.
    pub(in crate::x86_64) fn on_blocked(&mut self, thread: &mut Thread) -> Result<(), Error> {
        self.digest.add_call(thread, self.now)?;
        if !WRITES.contains(&thread.number()) {
            thread.due = self.now + RETRY_NS;
            return Ok(());
        }
        let parts = buffers(thread)?
            .into_iter()
            .map(|(address, length)| thread.read(address, length as usize));
        let data = parts.collect::<nix::Result<Vec<_>>>()?.concat();
        thread.call.write = Some((data, (thread.registers.rax as i64).max(0) as usize));
        (thread.is_in_call, thread.call.started) = (true, self.now);
        Ok(thread.watch(thread.arguments()[0], PollFlags::POLLOUT)?)
    }

    pub(super) fn finish_write(&self, thread: &mut Thread) -> Handled {
        let call = &mut *thread.call;
        let (Some((data, written)), [ours]) = (&mut call.write, &call.watched[..]) else {
            return Ok(Step::Execute);
        };
        let before = flags(ours)?;
        fcntl::fcntl(ours, FcntlArg::F_SETFL(before | OFlag::O_NONBLOCK))?;
        let result = nix::unistd::write(ours, &data[*written..]);
        fcntl::fcntl(ours, FcntlArg::F_SETFL(before))?;
        *written += result.unwrap_or(0);
        let (written, is_complete) = (*written, *written == data.len());
        let is_over =
            is_complete || result.is_err_and(|it| it != Errno::EAGAIN) || is_interrupted(thread);
        // If nothing was written, the kernel restarts the call and reports the error or the signal.
        Ok(match if is_over { Step::Execute } else { self.wait_for_socket(thread, EAGAIN) } {
            Step::Execute | Step::Return(_) if written > 0 => Step::Return(written as i64),
            step => step,
        })
    }
}

fn milliseconds(argument: u64) -> i64 {
    if (argument as i32) < 0 { NEVER } else { i64::from(argument as i32) * MILLISECOND }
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
