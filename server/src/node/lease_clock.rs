//! Counts the ticks that a node missed, so that a read lease expires in real time.
//!
//! The Raft core measures a lease in ticks, and a paused or starved process does not tick. Without
//! this correction, a leader that resumes would serve stale reads from a lease that expired long ago.

use std::time::Duration;

use whitewater_raft::{Config, ReadMode};

#[derive(Debug)]
pub(crate) struct LeaseClock {
    /// The time up to which ticks have been delivered.
    covered_ns: u64,
    /// The ticks delivered since `covered_ns` was last updated.
    ticks: u64,
    /// Every lease has expired after this many ticks, so there is no need to make up more.
    missed_max: u64,
}

impl LeaseClock {
    /// Returns a clock if the node serves reads from a lease.
    pub(crate) fn for_config(config: &Config) -> Option<LeaseClock> {
        let missed_max = config.election_timeout_ticks_min.into();
        (config.read_mode == ReadMode::Lease && config.rules.makes_up_missed_ticks())
            .then_some(LeaseClock { covered_ns: 0, ticks: 0, missed_max })
    }

    /// Records a regular tick.
    pub(crate) fn tick(&mut self) {
        self.ticks += 1;
    }

    /// Returns how many ticks are overdue by a whole interval, and counts them as delivered.
    pub(crate) fn take_missed(&mut self, now_ns: u64, tick: Duration) -> u64 {
        let tick_ns = u64::try_from(tick.as_nanos()).unwrap_or(u64::MAX).max(1);
        // Ticks that came early must not offset a later pause.
        self.covered_ns = now_ns.min(self.covered_ns + std::mem::take(&mut self.ticks) * tick_ns);
        let missed = ((now_ns - self.covered_ns) / tick_ns).saturating_sub(1);
        self.covered_ns += missed * tick_ns;
        missed.min(self.missed_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_pause_is_made_up_and_only_until_the_lease_has_expired() {
        let tick = Duration::from_nanos(10);
        let mut clock = LeaseClock { covered_ns: 0, ticks: 0, missed_max: 30 };
        for now_ns in [10, 21, 35, 40] {
            assert_eq!(clock.take_missed(now_ns - 1, tick), 0);
            clock.tick();
            assert_eq!(clock.take_missed(now_ns, tick), 0);
        }
        assert_eq!(clock.take_missed(140, tick), 9);
        assert_eq!(clock.take_missed(141, tick), 0);
        assert_eq!(clock.take_missed(9_000, tick), 30);
        assert_eq!(clock.take_missed(9_001, tick), 0);
    }
}
