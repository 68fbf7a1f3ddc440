//! The clients that give a cut-off leader a long uncommitted tail, and then wait for its responses.
//!
//! Ordinary clients leave such a leader after one write each, and have timed out before it rejoins.
//! They therefore never see what it answers once its entries have been replaced.

use whitewater_checker::internal::MILLISECOND;

use super::invocation::Origin;
use super::{Client, NO_SESSION, Step, StepContext};
use crate::engine::workload::{Burst, Operation};

/// The writes that each client sends in one burst. It waits only for the last one.
const WRITES: u32 = 8;
/// One client in this many waits for its first write, whose entry is among the first to be replaced.
const PATIENT_ONE_IN: u32 = 3;
/// The time after which each of the others is abandoned.
const ABANDON_NS: u64 = 10 * MILLISECOND;
/// The last write is sent at most this long after the request, before the leader steps down.
const SEND_WITHIN_NS: u64 = 130 * MILLISECOND;
/// A client that was busy for longer than this misses the burst.
const EXPIRY_NS: u64 = 1_000 * MILLISECOND;
const POLL_NS: u64 = 20 * MILLISECOND;

/// A client's progress in its latest burst.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct BurstProgress {
    burst: Option<Burst>,
    writes_left: u32,
}

impl Client {
    /// Sends the next write of the current burst, or waits for a new one.
    pub(super) fn continue_burst(&mut self, context: &mut StepContext<'_>) -> Step {
        let now_ns = context.now_ns;
        let wait = Step::Wait { until_ns: now_ns + POLL_NS };
        let burst = context.shared.burst.filter(|it| now_ns < it.at_ns + EXPIRY_NS);
        let (Some(burst), Some(own)) = (burst, &mut self.burst) else { return wait };
        if own.burst.replace(burst) != Some(burst) {
            own.writes_left =
                if self.setup.number.is_multiple_of(PATIENT_ONE_IN) { 1 } else { WRITES };
        }
        if own.writes_left == 0 {
            return wait;
        }
        let may_abandon = self.setup.probing.impatient && now_ns < burst.at_ns + SEND_WITHIN_NS;
        own.writes_left = if may_abandon { own.writes_left - 1 } else { 0 };
        let deadline_ns = if own.writes_left > 0 { now_ns + ABANDON_NS } else { burst.until_ns };
        let Some(write) = context.shared.generator.next_write(&mut self.rng) else { return wait };
        // A leader without a majority cannot open a session.
        self.session = Some((NO_SESSION, 0));
        let write = Operation { node: Some(burst.node), ..write };
        let mut invocation = self.prepare(context, write, Origin::Load);
        invocation.deadline_ns = deadline_ns;
        self.record_and_send(context, invocation)
    }
}
