//! The clients that give a cut-off leader a long uncommitted tail, and then wait for its responses.
//!
//! Ordinary clients leave such a leader after one write each, and have timed out before it rejoins.
//! They therefore never see what it answers once its entries have been replaced.
//!
//! Between bursts, the same clients add the writes of a [heavy load](Load::Heavy). Flood clients only write
//! in a [flood](Load::Flood).

use whitewater_checker::internal::MILLISECOND;
use whitewater_schedule::workload::{Burst, Load};

use super::invocation::Origin;
use super::{Client, ClientContext, Instruction, NO_SESSION};
use crate::clients::Operation;

/// The writes that each client sends in one burst. It waits only for the last one.
const WRITES: u32 = 8;
/// One client in this many waits for its first write, whose entry is among the first to be replaced.
const PATIENT_ONE_IN: u32 = 3;
/// The time after which each of the others is abandoned.
const ABANDON_NS: u64 = 10 * MILLISECOND;
/// The last write is sent at most this long after the request, before the leader steps down.
const SEND_WITHIN_NS: u64 = 130 * MILLISECOND;
/// Under a heavy load, a patient client waits this many times as long as an ordinary one.
const PATIENT_DEADLINES: u64 = 3;
/// A client that was busy for longer than this misses the burst.
const EXPIRY_NS: u64 = 1_000 * MILLISECOND;
const POLL_NS: u64 = 20 * MILLISECOND;
/// Flood clients are many and mostly idle, so they wake up rarely, and all at the same instant.
const FLOOD_POLL_NS: u64 = 200 * MILLISECOND;

/// A client's progress in its latest burst.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct BurstProgress {
    burst: Option<Burst>,
    writes_left: u32,
    /// The earliest time of its next write in a heavy load.
    due_ns: u64,
}

impl Client {
    /// Sends the next write of the current burst or of a heavy load, or waits for either.
    pub(super) fn continue_burst(&mut self, context: &mut ClientContext<'_>) -> Instruction {
        let now_ns = context.now_ns;
        let (burst, loads, until_ns): (_, &[_], _) = match self.is_flood_client() {
            true => (None, &[Load::Flood], (now_ns + 1).next_multiple_of(FLOOD_POLL_NS)),
            false => (context.shared.burst, &[Load::Heavy, Load::Flood], now_ns + POLL_NS),
        };
        // Clients that wake up together cost less. Those of older plans keep their times.
        let until_ns =
            until_ns - if self.setup.probing.heavy_times > 0 { until_ns % POLL_NS } else { 0 };
        let wait = Instruction::Wait { until_ns };
        let (node, deadline_ns) = match self.next_in_burst(now_ns, burst) {
            Some((node, deadline_ns)) => (Some(node), deadline_ns),
            None if loads.contains(&context.shared.load) && !context.shared.patience.is_slow() => {
                // Without flood clients, the others have to make the flood.
                let is_alone =
                    context.shared.load == Load::Flood && self.setup.probing.flood_clients == 0;
                let due_ns = &mut self.burst.get_or_insert_default().due_ns;
                if now_ns < *due_ns && !is_alone {
                    return Instruction::Wait { until_ns: until_ns.min(*due_ns) };
                }
                *due_ns = now_ns + self.setup.heavy_pause_ns;
                (None, now_ns + self.heavy_timeout_ns())
            }
            None => return wait,
        };
        let Some(write) = context.shared.generator.next_write(&mut self.rng) else { return wait };
        // A leader without a majority cannot open a session.
        self.session = Some((NO_SESSION, 0));
        let node = node.or(context.shared.generator.last_acknowledger());
        let mut invocation = self.prepare(context, Operation { node, ..write }, Origin::Load);
        invocation.deadline_ns = deadline_ns;
        self.record_and_send(context, invocation)
    }

    pub(super) fn is_flood_client(&self) -> bool {
        let probing = self.setup.probing;
        self.setup.number >= self.setup.clients + probing.leader_readers + probing.burst_clients
    }

    fn is_patient(&self) -> bool {
        self.setup.number.is_multiple_of(PATIENT_ONE_IN)
    }

    /// If the leader is cut off, some clients wait for its return and the others load its successor.
    fn heavy_timeout_ns(&self) -> u64 {
        match (self.is_patient(), self.setup.probing.impatient) {
            (true, _) => PATIENT_DEADLINES * self.setup.deadline_ns,
            (false, true) => self.setup.deadline_ns / 2,
            (false, false) => self.setup.deadline_ns,
        }
    }

    /// The node and the deadline of this client's next write in a burst, if it has one left.
    fn next_in_burst(&mut self, now_ns: u64, burst: Option<Burst>) -> Option<(u32, u64)> {
        let burst = burst.filter(|it| now_ns < it.at_ns + EXPIRY_NS)?;
        let is_patient = self.is_patient();
        let own = self.burst.as_mut()?;
        if own.burst.replace(burst) != Some(burst) {
            own.writes_left = if is_patient { 1 } else { WRITES };
        }
        let later = own.writes_left.checked_sub(1)?;
        let may_abandon = self.setup.probing.impatient && now_ns < burst.at_ns + SEND_WITHIN_NS;
        own.writes_left = if may_abandon { later } else { 0 };
        Some((burst.node, if own.writes_left > 0 { now_ns + ABANDON_NS } else { burst.until_ns }))
    }
}
