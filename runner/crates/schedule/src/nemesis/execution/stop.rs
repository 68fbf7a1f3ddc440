//! Stops a node as a process manager does: with its stop signal, and with SIGKILL after a while.

use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::internal::timeline::ClusterFact;

use super::context::{Context, Observation, Operation};
use crate::cluster::ProcessState;
use crate::nemesis::backend::StopLimit;

/// The wait if the target states none. Many correct servers wait for their clients to leave, which ours never do.
const UNSTATED_NS: u64 = 1_000 * MILLISECOND;
const KILL_WITHIN_NS: u64 = 5_000 * MILLISECOND;

#[derive(Debug)]
pub(super) struct Stop {
    pub(super) node: u32,
    pub(super) signalled_ns: u64,
    pub(super) limit: StopLimit,
    pub(super) is_killed: bool,
}

impl Operation for Stop {
    fn step(&mut self, context: &mut Context<'_>) -> Option<Observation> {
        let Self { node, signalled_ns, limit, .. } = *self;
        let now_ns = context.backend.now_ns();
        if let ProcessState::Down(how) = context.backend.process(node) {
            let took_ms = (now_ns - signalled_ns) / MILLISECOND;
            let why = if self.is_killed {
                ", because it had not stopped in time; see `stop_within`"
            } else {
                ""
            };
            return Some(Observation::at(
                now_ns,
                format!("n{node}: exited with {how} after {took_ms} ms{why}"),
            ));
        }
        let within_ns = match limit {
            StopLimit::Unknown => UNSTATED_NS,
            StopLimit::Stated(ns) | StopLimit::Promised(ns) => ns,
        };
        let late_ns = now_ns.checked_sub(signalled_ns + within_ns)?;
        if !std::mem::replace(&mut self.is_killed, true) {
            if let StopLimit::Promised(_) = limit {
                context.backend.record(&ClusterFact::StopHung { node, signalled_ns });
            }
            // The node may be exiting just now.
            let _ = context.backend.kill(node, true);
        }
        (late_ns > KILL_WITHIN_NS)
            .then(|| Observation::no_effect(format!("n{node}: did not exit within 5 s of SIGKILL")))
    }
}
