//! Waits that include a signalfd. It is only ever readable for a thread that has the signal, so not for the tracer.

use libc::*;

use crate::Error;
use crate::x86_64::procfs::SignalSets;
use crate::x86_64::state::{Step, Tracer};
use crate::x86_64::thread::Thread;

impl Tracer<'_> {
    /// Completes a wait if one of its descriptors is a signalfd that has a signal for the thread.
    pub(super) fn poll_signalfds(&mut self, thread: &mut Thread) -> Result<Option<Step>, Error> {
        if !thread.process.has_signalfd.get()
            || !thread.may_have_signal
            || thread.call.watched.is_empty()
        {
            return Ok(None);
        }
        let pending = SignalSets::of(thread.id).pending;
        thread.may_have_signal = pending != 0;
        if pending == 0 {
            return Ok(None);
        }
        let is_epoll =
            [SYS_epoll_wait, SYS_epoll_pwait, SYS_epoll_pwait2].contains(&thread.number());
        let [first, second, third, ..] = thread.arguments();
        for descriptor in thread.process.descriptors_of("anon_inode:[signalfd]") {
            let mask = thread.process.descriptor_info(descriptor, "sigmask:").concat().concat();
            let mask = u64::from_str_radix(&mask, 16).unwrap_or(0);
            if mask & pending == 0 {
                continue;
            } else if !is_epoll {
                if thread.waits_to_read(descriptor) {
                    return Ok(Some(Step::Execute));
                }
                continue;
            }
            // The tracer's poll has taken the signalfd off epoll's ready list. Setting its mask puts it back.
            thread.write_words(thread.scratch(), [mask as i64])?;
            self.execute_before(thread, SYS_signalfd, &[descriptor, thread.scratch(), 8])?;
            if let count @ 1.. =
                self.execute_before(thread, SYS_epoll_wait, &[first, second, third, 0])?
            {
                return Ok(Some(Step::Return(count)));
            }
        }
        Ok(None)
    }
}
