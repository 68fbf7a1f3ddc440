//! Answers questions about the machine. It has one CPU, because runtimes then do not spin while they wait for a thread.

use libc::*;

use crate::x86_64::delays::{MICROSECOND, SECOND};
use crate::x86_64::procfs::MEMORY_BYTES;
use crate::x86_64::state::{Handled, Step};
use crate::x86_64::thread::Thread;

pub(super) fn answer(thread: &mut Thread, now: i64) -> Handled {
    let [first, second, third, ..] = thread.arguments();
    let wall = thread.process.read_clock(CLOCK_REALTIME, now);
    let (written, result) = match thread.number() {
        SYS_getrandom => (Ok(()), thread.write_random(first, second)?),
        SYS_clock_gettime => {
            (thread.write_time(second, thread.process.read_clock(first as i32, now), 1), 0)
        }
        SYS_gettimeofday => (thread.write_time(first, wall, MICROSECOND), 0),
        SYS_time => (thread.write_words(first, [wall / SECOND]), wall / SECOND),
        SYS_times => (thread.write_words(first, [0; 4]), now / (SECOND / 100)),
        SYS_getrusage => (thread.write(second, &[0; size_of::<rusage>()]), 0),
        SYS_sysinfo => (
            thread.write_words(
                first,
                [now / SECOND, 0, 0, 0, MEMORY_BYTES, MEMORY_BYTES, 0, 0, 0, 0, 1, 0, 0, 1],
            ),
            0,
        ),
        SYS_getcpu => (
            [first, second]
                .iter()
                .filter(|it| **it != 0)
                .try_for_each(|it| thread.write(*it, &[0; 4])),
            0,
        ),
        SYS_sched_getaffinity if second >= 8 => (thread.write_words(third, [1]), 8),
        SYS_sched_setaffinity => (Ok(()), 0),
        _ => return Ok(Step::Execute),
    };
    written?;
    Ok(Step::Return(result))
}
