//! Learns how a server ended after its start script has died.
//!
//! A shell dies of the stop signal at once, while the server below it is still shutting down. Linux gives such an orphan,
//! and with it its exit status, to process 1. During a stop, this process therefore asks to inherit orphans instead. It does
//! not always ask, because it would then have to reap every orphan, also those of a test that uses us as a library.

use std::sync::{Mutex, PoisonError};

use nix::sys::prctl::set_child_subreaper;
use nix::sys::signal::Signal;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};

use crate::process_tree::pid_of;

/// How many stops are in progress. The setting belongs to the whole process.
static ADOPTIONS: Mutex<usize> = Mutex::new(0);

/// The descendants of a child that is being stopped.
#[derive(Debug)]
pub(crate) struct Adoption {
    signal: Signal,
    pids: Vec<u32>,
}

impl Adoption {
    /// Call this before `signal` is sent.
    pub(crate) fn begin(signal: Signal, pids: Vec<u32>) -> Self {
        count(|it| it + 1);
        Self { signal, pids }
    }

    /// Reaps the orphans, which must all have ended. If `own` shows that the child did not handle the signal, returns the
    /// status of the one that failed instead: by another signal, or else with an exit code.
    pub(crate) fn end(self, own: WaitStatus) -> WaitStatus {
        let reap = |pid: &u32| waitpid(pid_of(*pid), Some(WaitPidFlag::WNOHANG)).ok();
        let all = Vec::from_iter(self.pids.iter().filter_map(reap));
        // We kill whatever outlasts the stop, and a pipeline's other commands die of SIGPIPE.
        let is_ours = |it: &Signal| [self.signal, Signal::SIGKILL, Signal::SIGPIPE].contains(it);
        let crashed =
            all.iter().find(|it| matches!(it, WaitStatus::Signaled(_, by, _) if !is_ours(by)));
        let failed = || all.iter().find(|it| matches!(it, WaitStatus::Exited(_, 1..)));
        match own {
            WaitStatus::Signaled(_, by, _) if by == self.signal => {
                *crashed.or_else(failed).unwrap_or(&own)
            }
            _ => own,
        }
    }
}

impl Drop for Adoption {
    fn drop(&mut self) {
        count(|it| it - 1);
    }
}

fn count(change: fn(usize) -> usize) {
    let mut adoptions = ADOPTIONS.lock().unwrap_or_else(PoisonError::into_inner);
    *adoptions = change(*adoptions);
    // This cannot fail since Linux 3.4.
    let _ = set_child_subreaper(*adoptions > 0);
}
