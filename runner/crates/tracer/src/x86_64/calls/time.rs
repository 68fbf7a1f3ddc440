//! Sleeps and yields on the virtual clock.

use libc::*;

use super::signals::is_interrupted;
use crate::x86_64::delays::{CALL_NS, MICROSECOND, MILLISECOND, TIMER_SLACK_NS};
use crate::x86_64::state::{Handled, Step, Tracer};
use crate::x86_64::thread::Thread;

/// The root keeps its turn for this many yields in a row, because it may hold a lock that a FUSE thread needs.
const ROOT_YIELDS: i64 = 32;

/// The shortest and the longest pause of the monitor thread in Go's runtime. It polls at the first whenever the
/// program is active, which would be a quarter of all calls. But it has work only if another thread is held up in a call.
const MONITOR_PAUSE_NS: (i64, i64) = (20 * MICROSECOND, 10 * MILLISECOND);
/// The monitor notes a call in one round, and hands off the processor in the next.
const MONITOR_ROUNDS: u8 = 2;

impl Tracer<'_> {
    pub(super) fn sleep(&mut self, thread: &mut Thread) -> Handled {
        let [first, second, third, fourth, ..] = thread.arguments();
        let (deadline, remaining) = match thread.number() {
            SYS_nanosleep => (thread.deadline_after(first)?, second),
            _ if second as i32 & TIMER_ABSTIME == 0 => (thread.deadline_after(third)?, fourth),
            _ => (thread.process.time_of(first as i32, thread.time(third, 1)?), 0),
        };
        let is_monitor = thread.number() == SYS_nanosleep
            && deadline - thread.call.started == MONITOR_PAUSE_NS.0;
        if deadline <= self.now {
            let siblings = self
                .threads
                .iter_mut()
                .filter(|it| is_monitor && it.process.id == thread.process.id);
            siblings
                .filter(|it| it.is_in_call)
                .for_each(|it| it.call.monitor_rounds = it.call.monitor_rounds.saturating_add(1));
            return Ok(Step::Return(0));
        } else if is_interrupted(thread) {
            thread.write_time(remaining, deadline - self.now, 1)?;
            return Ok(Step::fail(EINTR));
        }
        let mut siblings = self.threads.iter().filter(|it| it.process.id == thread.process.id);
        thread.call.is_idle_monitor = is_monitor && !siblings.any(|it| self.is_held_up(it));
        let extension = if thread.call.is_idle_monitor { MONITOR_PAUSE_NS.1 } else { 0 };
        Ok(Step::Wait(deadline + extension))
    }

    /// Ends the long pause of a process's monitor thread, if this thread needs it.
    pub(in crate::x86_64) fn wake_monitor(&mut self, thread: &Thread) {
        if self.is_held_up(thread) {
            let siblings = self.threads.iter_mut().filter(|it| it.process.id == thread.process.id);
            for monitor in siblings.filter(|it| it.call.is_idle_monitor) {
                monitor.due = monitor.due.min(self.now + TIMER_SLACK_NS);
            }
        }
    }

    /// Whether a thread cannot go on, although it is not idle, and the monitor may not have handed its work to another yet.
    fn is_held_up(&self, thread: &Thread) -> bool {
        thread.due > self.now
            && thread.call.monitor_rounds < MONITOR_ROUNDS
            && !matches!(thread.number(), SYS_futex | SYS_epoll_pwait)
    }

    /// A thread that keeps yielding waits longer each time, so that it does not use up the machine.
    pub(super) fn yield_turn(&self, thread: &Thread) -> Step {
        match thread.call.is_repeated || thread.process.is_root() && thread.yields < ROOT_YIELDS {
            true => Step::Return(0),
            false => Step::Delay(self.now + CALL_NS * thread.yields.min(100)),
        }
    }
}
