//! Keeps a client at the plan's rate: decides when its next operation is due.

use whitewater_checker::internal::MILLISECOND;

use super::{Client, ClientContext, ClientSetup, Instruction};
use crate::clients::Work;

/// A client that falls further behind schedule than this does not catch up. The rate is an upper
/// limit, and a burst after each fault would be an extra load.
const LAG_MAX_NS: u64 = 100 * MILLISECOND;
/// Clients that run transactions start them in groups of this size. Two of each group write.
const GROUP_SIZE: u32 = 4;
/// Without a rate limit, races are as frequent as with this interval between two operations.
const RACE_PAUSE_MIN_NS: u64 = 2 * MILLISECOND;

impl Client {
    /// Waits until the next operation is due.
    pub(super) fn wait_until_due(&mut self, context: &ClientContext<'_>) -> Instruction {
        let now_ns = context.now_ns;
        let is_load = context.shared.work == Work::Load;
        self.due_ns += self.setup.pause_ns;
        if self.due_ns + LAG_MAX_NS < now_ns || !is_load {
            self.due_ns = now_ns;
        }
        if self.setup.is_grouped && self.setup.pause_ns > 0 {
            // Go back to the last instant at which this client's group was due.
            let ClientSetup { number, pause_ns, .. } = self.setup;
            let offset_ns = pause_ns * u64::from(number - number % GROUP_SIZE) / self.process_step;
            let late_ns = (self.due_ns + pause_ns - offset_ns) % pause_ns;
            self.due_ns = self.due_ns.saturating_sub(late_ns);
        }
        if let Some(idle) = self.setup.idle
            && is_load
            && self.idle_rng.below(1_000_000) < idle.in_a_million.into()
        {
            self.due_ns = now_ns + idle.for_ns;
        }
        let due_ns = self.due_ns.max(now_ns);
        let race_ns = self.join_race(due_ns).filter(|_| is_load);
        Instruction::Wait { until_ns: race_ns.map_or(due_ns, |it| it.max(now_ns)) }
    }

    /// Races begin at fixed times, so that clients meet without knowing of each other. Returns the time of the one that the
    /// operation due at `due_ns` takes part in, if any. The operation is only moved forward, so the rate stays.
    fn join_race(&mut self, due_ns: u64) -> Option<u64> {
        let ClientSetup { pause_ns, probing, is_grouped, .. } = self.setup;
        let period_ns = u64::from(probing.races_once_in) * pause_ns.max(RACE_PAUSE_MIN_NS);
        let is_writer = !self.routing.only_reads() && self.setup.number < self.setup.clients;
        let number = due_ns.checked_div(period_ns).filter(|_| is_writer && !is_grouped)?;
        self.race = (number, number > self.race.0);
        self.race.1.then_some(number * period_ns)
    }
}
