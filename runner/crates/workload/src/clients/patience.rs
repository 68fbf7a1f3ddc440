//! Lengthens the clients' timeouts if the server is too slow for them even without faults.
//!
//! A client that abandons a request sends another one, so short timeouts bury a slow server in work that nobody
//! waits for. Clients that wait for their responses cannot exceed its capacity, whatever the rate is.
//!
//! They are also lengthened during an outage, so that a server that a fault has only slowed down is not taken for stuck.

use whitewater_checker::internal::MILLISECOND;
use whitewater_schedule::workload::OutageWatch;

const WINDOW_NS: u64 = 1_500 * MILLISECOND;
/// The timeouts are lengthened if more than one request in this many times out.
const TIMEOUTS_ONE_IN: u64 = 5;
/// The successive minimum timeouts, as multiples of the operation deadline.
const FACTORS: [u64; 3] = [0, 1, 3];
/// During an outage, a write is awaited for 1/n of the time that the schedule has waited. A client that
/// hangs on a paused node then prolongs the outage only by that share.
const OUTAGE_SHARE: u64 = 4;
/// The limit for that, as a multiple of the operation deadline.
const OUTAGE_FACTOR_MAX: u64 = 5;

#[derive(Clone, Debug, Default)]
pub struct Patience {
    /// Set during the warm-up of a real run.
    pub is_measuring: bool,
    /// Set while the schedule waits for a healthy majority to serve.
    pub outage: Option<OutageWatch>,
    level: usize,
    /// The start of the current window. The first one begins with the first success.
    since_ns: Option<u64>,
    requests: u64,
    timeouts: u64,
}

impl Patience {
    pub(super) fn note(&mut self, now_ns: u64, is_ok: bool, has_timed_out: bool) {
        self.since_ns = self.since_ns.or(is_ok.then_some(now_ns));
        let Some(since_ns) = self.since_ns.filter(|_| self.is_measuring) else { return };
        self.requests += 1;
        self.timeouts += u64::from(has_timed_out);
        if now_ns >= since_ns + WINDOW_NS {
            let is_slow = self.timeouts * TIMEOUTS_ONE_IN > self.requests;
            self.level = (self.level + usize::from(is_slow)).min(FACTORS.len() - 1);
            (self.since_ns, self.requests, self.timeouts) = (Some(now_ns), 0, 0);
        }
    }

    pub fn is_slow(&self) -> bool {
        self.level > 0
    }

    /// The time for which every request is awaited, in the unit of `deadline`.
    pub fn least(&self, deadline: u64) -> u64 {
        FACTORS[self.level] * deadline
    }

    /// The time for which a request that starts now is awaited. `write` is its client and node, unless it is a read.
    pub(super) fn for_request(
        &self,
        now_ns: u64,
        deadline_ns: u64,
        write: Option<(u32, u32)>,
    ) -> u64 {
        let outage_ns = match (self.outage, write) {
            // Reads keep their short timeouts, which shows the checker that the clients were not stalled.
            (None, _) | (_, None) => 0,
            // Only a write that was given the whole bound shows that the server is stuck and not slow.
            (Some(it), Some((client, node)))
                if it.patient_client == Some(client) && it.healthy.contains(node) =>
            {
                it.bound_ns
            }
            // Waits get short again near the bound, so that a recovery just before it is seen in time.
            (Some(it), Some(_)) => {
                let (waited_ns, left_ns) = (
                    now_ns.saturating_sub(it.since_ns),
                    it.exceeds_bound_ns.saturating_sub(now_ns),
                );
                (waited_ns.min(left_ns) / OUTAGE_SHARE)
                    .clamp(deadline_ns, OUTAGE_FACTOR_MAX * deadline_ns)
            }
        };
        self.least(deadline_ns).max(outage_ns)
    }

    /// Whether a request that is awaited for this long has the whole bound of the present outage.
    pub(super) fn is_whole_bound(&self, patience_ns: u64) -> bool {
        self.outage.is_some_and(|it| patience_ns >= it.bound_ns)
    }

    /// A sentence for the user, if the timeouts were lengthened.
    pub fn summary(&self, deadline_ms: u64) -> Option<String> {
        self.is_slow().then(|| format!("many requests timed out before any fault, so clients waited {} s for each response, and no heavy load was added", self.least(deadline_ms) as f64 / 1e3))
    }
}

#[cfg(test)]
mod tests {
    use whitewater_checker::internal::timeline::NodeSet;

    use super::*;

    #[test]
    fn only_frequent_timeouts_during_the_warm_up_lengthen_the_wait() {
        let least = |is_measuring, one_in: u64, tenths: u64| {
            let mut patience = Patience { is_measuring, ..Patience::default() };
            (1..=tenths).for_each(|at| {
                patience.note(at * 100 * MILLISECOND, at % one_in > 0, at % one_in == 0)
            });
            patience.least(1)
        };
        assert_eq!([least(true, 2, 20), least(true, 2, 100)], [1, 3]);
        // A cluster that has never responded may still be electing a leader.
        assert_eq!([least(false, 2, 100), least(true, 10, 100), least(true, 1, 100)], [0; 3]);
    }

    #[test]
    fn writes_are_awaited_longest_in_the_middle_of_the_bound() {
        let (healthy, patient_client) = (NodeSet::from_iter([1_u32, 2]), Some(2));
        let outage = OutageWatch {
            since_ns: 100,
            exceeds_bound_ns: 2_000,
            bound_ns: 1_950,
            healthy,
            patient_client,
        };
        let patience = Patience { outage: Some(outage), ..Patience::default() };
        assert_eq!(
            [100, 200, 900, 1_990].map(|now| patience.for_request(now, 10, Some((0, 1)))),
            [10, 25, 50, 10]
        );
        assert_eq!([1, 3].map(|node| patience.for_request(100, 10, Some((2, node)))), [1_950, 10]);
        assert_eq!(patience.for_request(900, 10, None), 0);
        assert_eq!(Patience::default().for_request(900, 10, Some((0, 1))), 0);
    }
}
