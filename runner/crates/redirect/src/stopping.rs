//! Stops a thread before it can make another intercepted call.

use std::time::{Duration, Instant};
use std::{fs, io, thread};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

/// A thread that takes longer to stop is still in its call, and cannot miss the signal.
const STOP_WAIT: Duration = Duration::from_millis(250);
const STOP_POLL: Duration = Duration::from_micros(100);

/// Sends SIGSTOP to the process of a thread, and waits for its effect.
///
/// The thread may already be in its next call. The signal interrupts that call only as long as the supervisor has not
/// received it, so the supervisor must not go on before the thread has stopped.
pub(crate) fn stop(thread: Pid) -> io::Result<()> {
    kill(thread, Signal::SIGSTOP)?;
    // The tracer keeps the order of the answer and the signal, and a wait would change stored runs.
    if crate::traced::is_traced() {
        return Ok(());
    }
    let (id, began) = (thread.as_raw().cast_unsigned(), Instant::now());
    while matches!(state(id), Some('R' | 'S' | 'D')) && began.elapsed() < STOP_WAIT {
        thread::sleep(STOP_POLL);
    }
    Ok(())
}

/// A thread only stops once it has returned from its call. A traced one has the state `t`.
#[doc(hidden)]
pub fn is_stopped(thread: u32) -> bool {
    matches!(state(thread), Some('T' | 't'))
}

fn state(thread: u32) -> Option<char> {
    let stat = fs::read_to_string(format!("/proc/{thread}/stat")).ok()?;
    stat.rsplit_once(") ")?.1.chars().next()
}
