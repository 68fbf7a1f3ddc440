//! The state of a program's timer.

use nix::unistd::Pid;

use super::delays::NEVER;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TimerId {
    /// A kind of `setitimer`.
    Interval(Pid, i32),
    Posix(Pid, i32),
    /// A timerfd has no inode of its own, so the tracer stores this tag in it, as the interval of the unarmed timer.
    File(i64),
}

impl TimerId {
    pub(super) fn file_tag(unique: u64, clock: i32) -> i64 {
        (unique as i64) << 4 | i64::from(clock)
    }

    pub(super) fn clock_in(tag: i64) -> i32 {
        tag as i32 & 0xf
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Notification {
    None,
    /// The process and the descriptor at which the timerfd was last seen.
    File(Pid, u64),
    Signal {
        signal: i32,
        value: i64,
        thread: Option<Pid>,
    },
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Timer {
    pub(super) clock: i32,
    pub(super) notification: Notification,
    pub(super) due: i64,
    pub(super) period: i64,
    /// The expirations for which its latest signal stands, minus one.
    pub(super) overruns: i64,
}

impl Timer {
    pub(super) fn new(clock: i32, notification: Notification) -> Self {
        Self { clock, notification, due: NEVER, period: 0, overruns: 0 }
    }
}
