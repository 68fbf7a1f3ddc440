//! Sleeps and timers on the virtual clock. The kernel's timers are never armed.

use std::fs;

use libc::*;
use nix::sys::signal::{self, Signal};

use super::signals::is_interrupted;
use crate::Error;
use crate::x86_64::delays::{CALL_NS, MICROSECOND, NEVER, SECOND};
use crate::x86_64::kernel;
use crate::x86_64::state::{Handled, Step, Timer, Tracer};
use crate::x86_64::thread::{Process, Thread};

/// The root keeps its turn for this many yields in a row, because it may hold a lock that a FUSE thread needs.
const ROOT_YIELDS: i64 = 32;

impl Tracer<'_> {
    pub(super) fn sleep(&self, thread: &mut Thread) -> Handled {
        let [first, second, third, fourth, ..] = thread.arguments();
        let after = |at| thread.time(at, 1).map(|time| thread.call.started.saturating_add(time));
        let (deadline, remaining) = match thread.number() {
            SYS_nanosleep => (after(first)?, second),
            _ if second as i32 & TIMER_ABSTIME == 0 => (after(third)?, fourth),
            _ => (thread.process.time_of(first as i32, thread.time(third, 1)?), 0),
        };
        if deadline <= self.now {
            return Ok(Step::Return(0));
        } else if is_interrupted(thread) {
            thread.write_time(remaining, deadline - self.now, 1)?;
            return Ok(Step::fail(EINTR));
        }
        Ok(Step::Wait(deadline))
    }

    /// A thread that keeps yielding waits longer each time, so that it does not use up the machine.
    pub(super) fn yield_turn(&self, thread: &Thread) -> Step {
        match thread.call.is_repeated || thread.process.is_root() && thread.yields < ROOT_YIELDS {
            true => Step::Return(0),
            false => Step::Delay(self.now + CALL_NS * thread.yields.min(100)),
        }
    }

    pub(super) fn timerfd(&mut self, thread: &Thread) -> Handled {
        let [descriptor, flags, new, old, ..] = thread.arguments();
        let process = &thread.process;
        if thread.number() == SYS_timerfd_create {
            let created = self.execute(thread)?;
            self.timers.remove(&(process.id, Some(created as u32)));
            return Ok(Step::Return(created));
        }
        let Some(clock) = timer_field(process, descriptor as u32, "clockid:") else {
            return Ok(Step::Execute);
        };
        let key = (process.id, Some(descriptor as u32));
        let before = self.timers.get(&key).copied();
        if thread.number() == SYS_timerfd_gettime {
            return self.write_timer(thread, flags, before, 1);
        }
        let (period, value) = (thread.time(new, 1)?, thread.time(new + 16, 1)?);
        // Disarming it clears the expirations that have not been read.
        thread.write_words(thread.scratch(), [0; 4])?;
        self.execute_instead(thread, SYS_timerfd_settime, &[descriptor, 0, thread.scratch()])?;
        let due = match value {
            0 => NEVER,
            _ if flags as i32 & TFD_TIMER_ABSTIME == 0 => self.now.saturating_add(value),
            _ => process.time_of(clock as i32, value),
        };
        self.timers.insert(key, Timer { due, period });
        self.write_timer(thread, old, before, 1)
    }

    pub(super) fn alarm(&mut self, thread: &Thread) -> Handled {
        let [first, second, third, ..] = thread.arguments();
        let key = (thread.process.id, None);
        let before = self.timers.get(&key).copied().filter(|it| it.due != NEVER);
        let (period, value) = match thread.number() {
            SYS_alarm => (0, i64::from(first as u32) * SECOND),
            SYS_getitimer => {
                return self.write_timer(
                    thread,
                    second,
                    before.filter(|_| first == 0),
                    MICROSECOND,
                );
            }
            // The other timers count CPU time, of which a process uses none.
            _ if first as i32 != ITIMER_REAL => {
                return self.write_timer(thread, third, None, MICROSECOND);
            }
            _ => (thread.time(second, MICROSECOND)?, thread.time(second + 16, MICROSECOND)?),
        };
        self.timers.insert(
            key,
            Timer { due: if value == 0 { NEVER } else { self.now.saturating_add(value) }, period },
        );
        match thread.number() {
            SYS_alarm => Ok(Step::Return(
                before.map_or(0, |it| ((it.due - self.now + SECOND / 2) / SECOND).max(1)),
            )),
            _ => self.write_timer(thread, third, before, MICROSECOND),
        }
    }

    fn write_timer(
        &self,
        thread: &Thread,
        address: u64,
        timer: Option<Timer>,
        unit: i64,
    ) -> Handled {
        let timer = timer.filter(|it| it.due != NEVER);
        if address != 0 {
            thread.write_time(address, timer.map_or(0, |it| it.period), unit)?;
            thread.write_time(
                address + 16,
                timer.map_or(0, |it| (it.due - self.now).max(unit)),
                unit,
            )?;
        }
        Ok(Step::Return(0))
    }

    /// Fires the timers that are due, and returns the time of the next one.
    pub(in crate::x86_64) fn fire_timers(&mut self) -> Result<i64, Error> {
        let due: Vec<_> = self.timers.extract_if(.., |_, timer| timer.due <= self.now).collect();
        for (key @ (owner, descriptor), Timer { due, period }) in due {
            let times = 1 + (self.now - due).checked_div(period).unwrap_or(0);
            let process = &self.processes[&owner];
            if let Some(descriptor) = descriptor {
                // It may have been closed.
                let Some(unread) = timer_field(process, descriptor, "ticks:") else { continue };
                let expired = kernel::expire_timer(
                    &process.duplicate(descriptor.into())?,
                    unread + times as u64,
                );
                expired.map_err(Error::setup(
                    "fire a timerfd, which needs CONFIG_CHECKPOINT_RESTORE",
                ))?;
            } else {
                signal::kill(owner, Signal::SIGALRM)?;
                self.announce_signal(|it| it.process.id == owner);
            }
            if period > 0 {
                self.timers.insert(key, Timer { due: due.saturating_add(times * period), period });
            }
        }
        Ok(self.timers.values().map(|it| it.due).min().unwrap_or(NEVER))
    }
}

fn timer_field(process: &Process, descriptor: u32, label: &str) -> Option<u64> {
    let text = fs::read_to_string(format!("/proc/{}/fdinfo/{descriptor}", process.id)).ok()?;
    text.lines().find_map(|line| line.strip_prefix(label))?.trim().parse().ok()
}
