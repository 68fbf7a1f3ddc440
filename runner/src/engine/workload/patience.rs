//! Lengthens the clients' timeouts if the server is too slow for them even without faults.
//!
//! A client that abandons a request sends another one, so short timeouts bury a slow server in work that nobody
//! waits for. Clients that wait for their responses cannot exceed its capacity, whatever the rate is.

use whitewater_checker::internal::MILLISECOND;

const WINDOW_NS: u64 = 1_500 * MILLISECOND;
/// The timeouts are lengthened if more than one request in this many times out.
const TIMEOUTS_ONE_IN: u64 = 5;
/// The successive minimum timeouts, as multiples of the operation deadline.
const FACTORS: [u64; 3] = [0, 1, 3];

#[derive(Clone, Debug, Default)]
pub(crate) struct Patience {
    /// Set during the warm-up of a real run.
    pub(crate) is_measuring: bool,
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

    pub(crate) fn is_slow(&self) -> bool {
        self.level > 0
    }

    /// The time for which every request is awaited, in the unit of `deadline`.
    pub(crate) fn least(&self, deadline: u64) -> u64 {
        FACTORS[self.level] * deadline
    }

    /// A sentence for the user, if the timeouts were lengthened.
    pub(crate) fn summary(&self, deadline_ms: u64) -> Option<String> {
        self.is_slow().then(|| format!("many requests timed out before any fault, so clients waited {} s for each response, and no heavy load was added", self.least(deadline_ms) as f64 / 1e3))
    }
}

#[cfg(test)]
mod tests {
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
}
