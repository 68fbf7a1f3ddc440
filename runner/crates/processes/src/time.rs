//! The clock of a run.

use nix::time::{ClockId, clock_gettime};

/// `CLOCK_MONOTONIC` in nanoseconds. All processes on a machine share it, so their records can be
/// ordered.
pub fn monotonic_ns() -> u64 {
    let time = clock_gettime(ClockId::CLOCK_MONOTONIC).expect("Linux has CLOCK_MONOTONIC");
    std::time::Duration::from(time).as_nanos() as u64
}
