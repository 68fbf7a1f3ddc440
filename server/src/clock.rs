//! All clock reads go through this module.
//!
//! Traces, histories and status replies use CLOCK_MONOTONIC. All processes on a machine share it,
//! so their records can be ordered. The wall clock is only used for log time (session expiry) and
//! for display. A clock fault may skew the time that this process sees, but recorded times still
//! come from the host's clock.

use std::sync::LazyLock;
use std::time::{SystemTime, UNIX_EPOCH};

use nix::sys::time::TimeSpec;
use nix::sys::timerfd::{self, Expiration, TimerFd, TimerFlags, TimerSetTimeFlags};
use nix::time::{ClockId, clock_gettime};

/// CLOCK_MONOTONIC in nanoseconds.
pub fn monotonic_ns() -> u64 {
    nanos(clock_gettime(ClockId::CLOCK_MONOTONIC).expect("Linux has CLOCK_MONOTONIC"))
}

fn nanos(time: TimeSpec) -> u64 {
    let seconds = u64::try_from(time.tv_sec()).expect("CLOCK_MONOTONIC is never negative");
    let nanos = u64::try_from(time.tv_nsec()).expect("nanoseconds are never negative");
    seconds * 1_000_000_000 + nanos
}

/// A timer deadline that is never reached: centuries after boot, in seconds.
const NEVER_S: i64 = 1 << 33;

/// The host's CLOCK_MONOTONIC in nanoseconds, even under injected clock skew. It is derived from
/// the remaining time of a kernel timer, which the fault does not intercept.
pub fn host_ns() -> u64 {
    static TIMER: LazyLock<Option<TimerFd>> = LazyLock::new(|| {
        let timer =
            TimerFd::new(timerfd::ClockId::CLOCK_MONOTONIC, TimerFlags::TFD_CLOEXEC).ok()?;
        let end = Expiration::OneShot(TimeSpec::new(NEVER_S, 0));
        timer.set(end, TimerSetTimeFlags::TFD_TIMER_ABSTIME).ok()?;
        Some(timer)
    });
    match TIMER.as_ref().and_then(|timer| timer.get().ok()?) {
        Some(Expiration::OneShot(left)) => nanos(TimeSpec::new(NEVER_S, 0) - left),
        _ => monotonic_ns(),
    }
}

/// Milliseconds since the Unix epoch, or 0 before it. This clock may jump.
pub fn wall_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    #[test]
    fn monotonic_time_does_not_go_back() {
        let first = super::monotonic_ns();
        assert!(first > 0);
        assert!(super::monotonic_ns() >= first);
        let (before, host, after) =
            (super::monotonic_ns(), super::host_ns(), super::monotonic_ns());
        assert!((before..=after).contains(&host), "{before} {host} {after}");
        assert!(super::wall_ms() > 1_600_000_000_000);
    }
}
