//! Calls that wait for descriptors. The tracer polls duplicates of them, and releases the call once it cannot block.

use libc::*;
use nix::poll::PollFlags;

use super::signals::is_interrupted;
use crate::x86_64::delays::{MICROSECOND, MILLISECOND, NEVER};
use crate::x86_64::poller::has_hung_up;
use crate::x86_64::procfs;
use crate::x86_64::state::{Handled, Step, Tracer};
use crate::x86_64::thread::Thread;

/// More descriptors than a traced process can have.
const DESCRIPTORS_MAX: usize = 1 << 20;

impl Tracer<'_> {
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
}

fn milliseconds(argument: u64) -> i64 {
    if (argument as i32) < 0 { NEVER } else { i64::from(argument as i32) * MILLISECOND }
}
