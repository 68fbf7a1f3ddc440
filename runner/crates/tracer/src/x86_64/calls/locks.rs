//! Waits for POSIX record locks. The kernel finds a deadlock only among threads that sleep in it, and ours never do.

use libc::*;
use nix::unistd::Pid;

use crate::x86_64::delays::MILLISECOND;
use crate::x86_64::state::{Handled, Step, Tracer};
use crate::x86_64::thread::Thread;

/// Nothing announces the release of a lock.
const POLL_NS: i64 = 5 * MILLISECOND;

impl Tracer<'_> {
    /// Handles `F_SETLKW`.
    pub(super) fn await_lock(&mut self, thread: &mut Thread) -> Handled {
        let ([descriptor, _, request, ..], copy) = (thread.arguments(), thread.scratch());
        thread.write_words(copy, thread.words::<4>(request)?)?;
        let result = self.execute_before(thread, SYS_fcntl, &[descriptor, F_GETLK as u64, copy])?;
        let [kind, _, _, holder] = thread.words(copy)?;
        // The call releases a lock, gets it at once, or is invalid.
        if result < 0 || kind as i16 == F_UNLCK as i16 {
            return Ok(Step::Execute);
        }
        let holder = Pid::from_raw(holder as i32);
        thread.call.lock_holder = Some((holder, self.now));
        Ok(match self.closes_cycle(thread, holder) {
            true => Step::fail(EDEADLK),
            false => Step::Wait(self.now + POLL_NS),
        })
    }

    /// Whether `holder` waits for this thread's process, directly or not. As in Linux, the last to wait gets the error.
    fn closes_cycle(&self, thread: &Thread, holder: Pid) -> bool {
        let started = thread.call.started;
        let awaited_by = |process: &Pid| {
            let own = self.threads.iter().filter(|it| it.process.id == *process);
            let mut waits =
                own.filter(|it| it.call.started <= started).filter_map(|it| it.call.lock_holder);
            // A lock that was seen before this call may have been released since.
            waits.find(|(_, seen)| *seen >= started).map(|(holder, _)| holder)
        };
        let chain = std::iter::successors(Some(holder), awaited_by);
        chain.take(self.processes.len()).any(|it| it == thread.process.id)
    }
}
