//! Linux AIO. `io_submit` takes as long as a sync, and returns when its requests are complete, which Linux allows.

use std::time::{Duration, Instant};

use libc::*;

use crate::x86_64::state::{Handled, Step, Tracer};
use crate::x86_64::thread::{Awaited, Thread};

const POLL_COMMAND: u16 = 5;
/// The default of `fs.aio-max-nr`.
const REQUESTS_MAX: i64 = 1 << 16;

impl Tracer<'_> {
    pub(super) fn submit_io(&mut self, thread: &mut Thread) -> Handled {
        let [context, count, list, ..] = thread.arguments();
        let Ok(before) = completed(thread, context) else { return Ok(Step::Execute) };
        // The eventfd of each request, if it has one.
        let mut eventfds = Vec::new();
        for index in 0..(count as i64).clamp(0, REQUESTS_MAX) as u64 {
            let [request] = thread.words(list + 8 * index)?;
            let [_, _, command, .., flags_and_eventfd] = thread.words::<8>(request as u64)?;
            if command as u16 == POLL_COMMAND {
                return Err(
                    self.uncontrolled(&thread.process, "polled a descriptor with Linux AIO")
                );
            }
            eventfds.push((flags_and_eventfd & 1 == 1).then_some(flags_and_eventfd as u64 >> 32));
        }
        let counters: Vec<_> = eventfds.iter().map(|it| it.map(|it| counter(thread, it))).collect();
        let result = self.execute(thread)?;
        eventfds.truncate(result.max(0) as usize);
        let is_signalled = |(eventfd, before): (&Option<u64>, &Option<usize>)| {
            let requests = eventfds.iter().filter(|it| *it == eventfd).count();
            eventfd.zip(*before).is_none_or(|(it, before)| counter(thread, it) >= before + requests)
        };
        // Syncs and direct I/O complete in the background, in real time.
        let end = Instant::now() + Duration::from_millis(self.settings.spin_limit_ms);
        while completed(thread, context)? < before + result
            || !eventfds.iter().zip(&counters).all(is_signalled)
        {
            if Instant::now() > end {
                return Err(
                    self.uncontrolled(&thread.process, "submitted Linux AIO that did not complete")
                );
            } else if !self.serve_fuse()? {
                std::thread::sleep(Duration::from_micros(20));
            }
        }
        self.wake_all(Awaited::Io(context));
        Ok(Step::Return(result))
    }

    /// The threads that wait for the context then find it gone. MariaDB ends its I/O thread in this way.
    pub(super) fn destroy_io(&mut self, thread: &Thread) -> Handled {
        self.wake_all(Awaited::Io(thread.arguments()[0]));
        Ok(Step::Execute)
    }

    pub(super) fn await_io(&mut self, thread: &mut Thread) -> Handled {
        let [context, least, most, _, timeout, _] = thread.arguments();
        let deadline = thread.call.started.saturating_add(thread.time(timeout, 1)?);
        if least > most || !completed(thread, context).is_ok_and(|it| it < least as i64) {
            return Ok(Step::Execute);
        } else if deadline <= self.now {
            return self.execute_instead(thread, SYS_io_getevents, &[context, 0]).map(Step::Return);
        }
        thread.awaits = Some(Awaited::Io(context));
        Ok(Step::Wait(deadline))
    }
}

/// The number of results that have not been taken. A context is the address of its `aio_ring`.
fn completed(thread: &Thread, context: u64) -> nix::Result<i64> {
    let [id_and_size, head_and_tail] = thread.words(context)?;
    Ok(((head_and_tail >> 32) - i64::from(head_and_tail as u32))
        .rem_euclid((id_and_size >> 32).max(1)))
}

fn counter(thread: &Thread, eventfd: u64) -> usize {
    let text = thread.process.descriptor_info(eventfd, "eventfd-count:").concat().concat();
    usize::from_str_radix(&text, 16).unwrap_or(0)
}
