//! Estimates how unusual a thread's place in its program is, so that stalls also reach code that seldom runs.
//!
//! Nearly all calls are those of ordinary requests and heartbeats, while most races are in elections, snapshots and shutdowns. A place
//! is identified by the thread's latest calls. A stack would be more exact, but its addresses are not part of a replay's digest.

use super::delays::Random;

const PLACES: usize = 1 << 12;
/// The number of calls that identify a place, and the bits for each.
const CALLS: u32 = 3;
const CALL_BITS: u32 = 10;

/// The latest calls of one thread.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Place(u64);

impl Place {
    /// Waiting and waking share the number of `futex`, so `wakes` distinguishes them.
    pub(super) fn advance(&mut self, number: i64, wakes: bool) {
        let call = (number as u64) << 1 | u64::from(wakes);
        self.0 = (self.0 << CALL_BITS ^ call) % (1 << (CALLS * CALL_BITS));
    }
}

/// How often the threads of all servers have been at each place.
pub(super) struct Visits {
    counts: Vec<i64>,
    total: i64,
    places: i64,
}

impl Visits {
    pub(super) fn new() -> Self {
        Self { counts: vec![0; PLACES], total: 0, places: 0 }
    }

    /// Counts a visit. Returns the mean number of visits between two stalls at this place, if there is to be one stall in
    /// `calls_per_stall` calls and every place is to get equally many.
    pub(super) fn visits_per_stall(&mut self, place: Place, calls_per_stall: i64) -> i64 {
        let count = &mut self.counts[Random(place.0).next() as usize % PLACES];
        self.places += i64::from(*count == 0);
        (*count, self.total) = (*count + 1, self.total + 1);
        // A place that always stalled would never be seen at its usual speed.
        (calls_per_stall * self.places * *count / self.total).max(3)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rare_place_gets_as_many_stalls_as_a_frequent_one() {
        let (mut visits, mut stalls) = (Visits::new(), [0.0; 2]);
        for call in 1..=100_000 {
            let place = usize::from(call % 100 == 0);
            stalls[place] += 1.0 / visits.visits_per_stall(Place(place as u64), 1_000) as f64;
        }
        assert_eq!(stalls.map(f64::round), [50.0, 50.0]);
    }
}
