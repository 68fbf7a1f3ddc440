//! Runs a tree of unmodified processes deterministically, on a virtual clock.
//!
//! One thread of the whole tree runs at a time. A seccomp filter stops it at every system call that may wait, and it
//! stays in that ptrace stop until the call can complete at once. The next thread is drawn from a seed. If none can run,
//! the clock jumps to the earliest deadline. Time, random bytes, process ids, ports and paths are the same in every
//! execution, and Unix sockets replace TCP, whose timers follow real time.
//!
//! The first process is the *root*. It drives the test, so it is never delayed or preempted. It talks to the tracer
//! through `whitewater_redirect::traced`.
//!
//! This crate is for Whitewater's runner, and may change in any release. It is not a security boundary.
#![doc(hidden)]

mod interface;
#[cfg(target_arch = "x86_64")]
mod x86_64;

pub use interface::*;
#[cfg(target_arch = "x86_64")]
pub use x86_64::trace;

/// Fails, because the tracer needs x86-64.
#[cfg(not(target_arch = "x86_64"))]
pub fn trace(_: &Settings, _: std::process::Command, _: &mut dyn Host) -> Result<Summary, Error> {
    Err(Error::Architecture)
}
