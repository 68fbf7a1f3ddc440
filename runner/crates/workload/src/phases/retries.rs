//! Repeats the final writes that have failed, until they succeed or a lock would have expired.
//!
//! Keys are retired quickly, so the load may write a stuck key only a few times. That does not distinguish it from a key
//! with bad luck. These rounds give the checker the evidence that it needs, and cost nothing if every final write succeeds.

use whitewater_checker::internal::LOCK_EXPIRY_NS;

use super::{Awaited, FINAL_OPERATION_DEADLINE_NS, PhaseInstruction, Phases, SECOND};
use crate::clients::{SharedWorkload, Work};

/// The least time between the starts of two rounds. It limits the number of writes with an unknown outcome.
const ROUND_NS: u64 = SECOND;
/// The time from the first round to the last. The checker counts the time between two reads of the key, and the last round's read may come
/// too late to count, so this allows for one more round.
const ROUNDS_NS: u64 = LOCK_EXPIRY_NS + FINAL_OPERATION_DEADLINE_NS + ROUND_NS;

impl Phases<'_> {
    /// Starts the next round when it is due, or else prepares the final reads.
    pub(super) fn after_writes(
        &mut self,
        now_ns: u64,
        shared: &mut SharedWorkload,
    ) -> Option<PhaseInstruction> {
        let rounds = self.rounds_ns.first().zip(self.rounds_ns.last());
        let is_over = rounds.is_some_and(|(first_ns, last_ns)| last_ns - first_ns >= ROUNDS_NS);
        // In a cluster that has not recovered, a stuck key would only be a consequence.
        if is_over || !self.has_recovered || !shared.generator.has_write_to_repeat() {
            return self.next_reader(now_ns + self.rest_ns, now_ns, shared);
        }
        let due_ns = self.rounds_ns.last().map_or(now_ns, |last_ns| last_ns + ROUND_NS);
        if now_ns < due_ns {
            (self.awaited, self.until_ns) = (Awaited::Retry, due_ns);
            return None;
        }
        let mut round = shared.generator.repeat_final_writes();
        // In a fixed order, a key could always go to the same client, whose node may be the real problem.
        let shift = self.rounds_ns.len() % round.len();
        round.rotate_left(shift);
        self.rounds_ns.push(now_ns);
        Some(self.sweep(Work::last_tries(round), Awaited::Changes, now_ns, shared))
    }
}
