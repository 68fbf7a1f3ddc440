//! Sleeps and yields on the virtual clock.

use libc::*;

use super::signals::is_interrupted;
use crate::x86_64::delays::CALL_NS;
use crate::x86_64::state::{Handled, Step, Tracer};
use crate::x86_64::thread::Thread;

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
}
