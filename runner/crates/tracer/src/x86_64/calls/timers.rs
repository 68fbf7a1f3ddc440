//! Interval timers, timerfds and POSIX timers on the virtual clock. The kernel creates them, but they are never armed.

use std::os::fd::{AsFd, OwnedFd};

use libc::*;
use nix::poll::{PollFd, PollFlags};
use nix::sys::signal::{self, Signal};
use nix::unistd::Pid;

use crate::Error;
use crate::x86_64::delays::{MICROSECOND, NEVER, SECOND};
use crate::x86_64::kernel;
use crate::x86_64::poller::poll_now;
use crate::x86_64::state::{Handled, Step, Tracer};
use crate::x86_64::thread::{Process, Thread, is_cpu_clock};
use crate::x86_64::timer::{Notification, Timer, TimerId};

const TIMERFD: &str = "anon_inode:[timerfd]";

impl Tracer<'_> {
    pub(super) fn timerfd(&mut self, thread: &Thread) -> Handled {
        let descriptor = thread.arguments()[0];
        let Some((ours, mut tag)) = open_timerfd(&thread.process, descriptor) else {
            return Ok(Step::Execute);
        };
        if thread.number() == SYS_timerfd_gettime {
            return self.get_timer(thread, TimerId::File(tag), thread.arguments()[1], 1);
        }
        if tag == 0 {
            let clock = thread.process.descriptor_info(descriptor, "clockid:").concat().concat();
            tag = TimerId::file_tag(self.digest.summary.calls, clock.parse().unwrap_or(0));
        }
        // This also clears the expirations that have not been read.
        kernel::tag_timer(&ours, tag)?;
        let new = || Timer::new(TimerId::clock_in(tag), Notification::None);
        self.timers.entry(TimerId::File(tag)).or_insert_with(new).notification =
            Notification::File(thread.process.id, descriptor);
        self.set_timer(thread, TimerId::File(tag))
    }

    pub(super) fn posix_timer(&mut self, thread: &Thread) -> Handled {
        let [first, second, ..] = thread.arguments();
        let id = TimerId::Posix(thread.process.id, first as i32);
        match (thread.number(), self.timers.get(&id)) {
            (SYS_timer_create, _) => self.create_posix_timer(thread),
            (SYS_timer_settime, Some(_)) => self.set_timer(thread, id),
            (SYS_timer_gettime, Some(_)) => self.get_timer(thread, id, second, 1),
            (SYS_timer_getoverrun, Some(timer)) => Ok(Step::Return(timer.overruns)),
            _ => {
                self.timers.remove(&id);
                Ok(Step::Execute)
            }
        }
    }

    fn create_posix_timer(&mut self, thread: &Thread) -> Handled {
        let [clock, event, id_at, ..] = thread.arguments();
        let result = self.execute(thread)?;
        if result == 0 {
            let id = thread.integer(id_at)? as i32;
            // The start of a `sigevent`.
            let [value, signal_and_kind, target] =
                if event == 0 { [id.into(), SIGALRM.into(), 0] } else { thread.words(event)? };
            let notification = match (signal_and_kind >> 32) as i32 {
                SIGEV_NONE => Notification::None,
                kind => Notification::Signal {
                    signal: signal_and_kind as i32,
                    value,
                    thread: (kind == SIGEV_THREAD_ID).then(|| Pid::from_raw(target as i32)),
                },
            };
            self.timers.insert(
                TimerId::Posix(thread.process.id, id),
                Timer::new(clock as i32, notification),
            );
        }
        Ok(Step::Return(result))
    }

    /// For `timerfd_settime` and `timer_settime`, which have the same arguments.
    fn set_timer(&mut self, thread: &Thread, id: TimerId) -> Handled {
        let [_, flags, new, old, ..] = thread.arguments();
        let (period, value) = (thread.time(new, 1)?, thread.time(new + 16, 1)?);
        let step = self.get_timer(thread, id, old, 1)?;
        self.timers.entry(id).and_modify(|timer| {
            timer.period = period;
            timer.due = match value {
                _ if value == 0 || is_cpu_clock(timer.clock) => NEVER,
                _ if flags as i32 & TIMER_ABSTIME == 0 => self.now.saturating_add(value),
                _ => thread.process.time_of(timer.clock, value),
            };
        });
        Ok(step)
    }

    pub(super) fn alarm(&mut self, thread: &Thread) -> Handled {
        let [first, second, third, ..] = thread.arguments();
        let kind = if thread.number() == SYS_alarm { ITIMER_REAL } else { first as i32 };
        let id = TimerId::Interval(thread.process.id, kind);
        let (period, value, step) = match thread.number() {
            _ if !(ITIMER_REAL..=ITIMER_PROF).contains(&kind) => return Ok(Step::fail(EINVAL)),
            SYS_getitimer => return self.get_timer(thread, id, second, MICROSECOND),
            SYS_alarm => {
                let left = self
                    .timers
                    .get(&id)
                    .map(|it| (it.due - self.now).saturating_add(SECOND / 2) / SECOND);
                (0, i64::from(first as u32) * SECOND, Step::Return(left.map_or(0, |it| it.max(1))))
            }
            _ => (
                thread.time(second, MICROSECOND)?,
                thread.time(second + 16, MICROSECOND)?,
                self.get_timer(thread, id, third, MICROSECOND)?,
            ),
        };
        self.timers.remove(&id);
        // The other kinds count CPU time. Only profilers use them.
        if value != 0 && kind == ITIMER_REAL {
            let due = self.now.saturating_add(value);
            self.timers.insert(
                id,
                Timer { due, period, ..Timer::new(CLOCK_MONOTONIC, Notification::None) },
            );
        }
        Ok(step)
    }

    fn get_timer(&self, thread: &Thread, id: TimerId, address: u64, unit: i64) -> Handled {
        let timer = self.timers.get(&id).filter(|it| it.due != NEVER);
        let [period, left] = timer.map_or([0, 0], |it| [it.period, (it.due - self.now).max(unit)]);
        thread.write_words(
            address,
            [period / SECOND, period % SECOND / unit, left / SECOND, left % SECOND / unit],
        )?;
        Ok(Step::Return(0))
    }

    /// Fires the timers that are due, and returns the time of the next one.
    pub(in crate::x86_64) fn fire_timers(&mut self) -> Result<i64, Error> {
        let due: Vec<_> = self.timers.extract_if(.., |_, timer| timer.due <= self.now).collect();
        for (id, mut timer) in due {
            let times = 1 + (self.now - timer.due).checked_div(timer.period).unwrap_or(0);
            timer.due = if timer.period > 0 {
                timer.due.saturating_add(times * timer.period)
            } else {
                NEVER
            };
            if self.notify(id, &mut timer, times)? {
                self.timers.insert(id, timer);
            }
        }
        self.timers.retain(|id, timer| timer.due != NEVER || matches!(id, TimerId::Posix(..)));
        Ok(self.timers.values().map(|it| it.due).min().unwrap_or(NEVER))
    }

    /// Returns false if the timer no longer exists.
    fn notify(&mut self, id: TimerId, timer: &mut Timer, times: i64) -> Result<bool, Error> {
        match (id, timer.notification) {
            (TimerId::File(tag), Notification::File(owner, descriptor)) => {
                let Some((ours, place)) = self.find_timerfd(tag, owner, descriptor) else {
                    return Ok(false);
                };
                timer.notification = place;
                let mut unread = [0; 8];
                if poll_now(&mut [PollFd::new(ours.as_fd(), PollFlags::POLLIN)])? {
                    nix::unistd::read(&ours, &mut unread)?;
                }
                kernel::expire_timer(&ours, u64::from_ne_bytes(unread) + times as u64).map_err(
                    Error::setup("fire a timerfd, which needs CONFIG_CHECKPOINT_RESTORE"),
                )?;
            }
            (TimerId::Interval(owner, _), _) => {
                signal::kill(owner, Signal::SIGALRM)?;
                self.announce_signal(|it| it.process.id == owner);
            }
            (TimerId::Posix(owner, number), Notification::Signal { signal, value, thread }) => {
                // A timer has at most one signal queued.
                if kernel::has_timer_signal(thread.unwrap_or(owner), thread.is_none(), number) {
                    timer.overruns += times;
                } else {
                    timer.overruns = times - 1;
                    // The thread may have exited.
                    let _ = kernel::send_timer_signal(
                        owner,
                        thread,
                        signal,
                        [i64::from(number) | timer.overruns << 32, value],
                    );
                    self.announce_signal(|it| it.process.id == owner);
                }
            }
            _ => {}
        }
        Ok(true)
    }

    /// Looks where a timerfd was last seen, and then everywhere: it may have been duplicated or inherited.
    fn find_timerfd(
        &self,
        tag: i64,
        owner: Pid,
        descriptor: u64,
    ) -> Option<(OwnedFd, Notification)> {
        let last = self.processes.get(&owner).map(|it| (it, descriptor));
        let all = self.processes.values().flat_map(|it| {
            it.descriptors_of(TIMERFD).into_iter().map(move |descriptor| (it, descriptor))
        });
        last.into_iter().chain(all).find_map(|(process, descriptor)| {
            let (ours, _) = open_timerfd(process, descriptor).filter(|it| it.1 == tag)?;
            Some((ours, Notification::File(process.id, descriptor)))
        })
    }
}

/// Returns a duplicate and its tag, which is 0 if the timer has never been set.
fn open_timerfd(process: &Process, descriptor: u64) -> Option<(OwnedFd, i64)> {
    let ours =
        (process.describe(descriptor) == TIMERFD).then(|| process.duplicate(descriptor))?.ok()?;
    kernel::timer_tag(&ours).ok().map(|tag| (ours, tag))
}
