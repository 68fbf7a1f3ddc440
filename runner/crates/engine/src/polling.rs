//! Aligns the periodic work of a run.

use std::time::Duration;

/// The time until the next multiple of `period`. Polls that fall on the same instant share one wake-up, and wake-ups are
/// most of the cost of a deterministic run.
pub(crate) fn until_next_poll(period: Duration) -> Duration {
    period - Duration::from_nanos(whitewater_processes::monotonic_ns() % period.as_nanos() as u64)
}
