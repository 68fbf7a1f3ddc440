//! Answers questions about the machine. It has one CPU, because runtimes then do not spin while they wait for a thread.

use libc::*;

use crate::x86_64::delays::{MICROSECOND, SECOND};
use crate::x86_64::procfs::MEMORY_BYTES;
use crate::x86_64::state::{Handled, Step};
use crate::x86_64::thread::{Thread, is_cpu_clock};

pub(super) fn answer(thread: &mut Thread, now: i64) -> Handled {
    let [first, second, third, ..] = thread.arguments();
    let wall = thread.process.read_clock(CLOCK_REALTIME, now);
    let (written, result) = match thread.number() {
        SYS_getrandom => (Ok(()), thread.write_random(first, second)?),
        SYS_clock_gettime if first as i32 > CLOCK_TAI => return Ok(Step::Execute),
        SYS_clock_gettime if first as i32 == CLOCK_THREAD_CPUTIME_ID => {
            (thread.write_time(second, thread.cpu_time, 1), 0)
        }
        SYS_clock_gettime if is_cpu_clock(first as i32) => {
            (thread.write_time(second, thread.process.cpu_time.get(), 1), 0)
        }
        SYS_adjtimex => return clock_status(thread, first, wall),
        SYS_clock_adjtime => return clock_status(thread, second, wall),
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

/// Fills in a `timex` for a clock that is synchronized and cannot be adjusted.
fn clock_status(thread: &Thread, address: u64, wall: i64) -> Handled {
    if ![0, ADJ_OFFSET_SS_READ].contains(&thread.integer(address)?) {
        return Ok(Step::fail(EPERM));
    }
    thread.write(address, &[0; size_of::<timex>()])?;
    thread.write_time(address + std::mem::offset_of!(timex, time) as u64, wall, MICROSECOND)?;
    Ok(Step::Return(TIME_OK.into()))
}
