//! The runner's only source of randomness: a ChaCha stream derived from the plan's seed.
//!
//! A stored plan's `pick` must choose the same nodes in every release. A ChaCha stream never changes, but the ranges
//! and shuffles of `rand` may, so those are implemented here.

use chacha20::ChaCha8Rng;
use chacha20::rand_core::{Rng, SeedableRng};

/// The choices that a run's seed makes. Each has a stream of its own, so that none determines another.
/// The clients' streams begin at 1,000.
#[derive(Clone, Copy, Debug)]
pub enum Stream {
    Schedule = 1,
    Proxies,
    ServerSettings,
    Opening = 5,
    Latency,
    Probing,
    Mix,
    FirstStart = 10,
    /// The times of the built-in sequences that a program can run.
    Library,
}

impl Stream {
    pub fn of(self, seed: u64) -> SeededRng {
        SeededRng::new(seed, self as u64)
    }
}

/// The value of a named choice for a seed. Each name has a stream of its own.
///
/// People run seeds from 1 on, and a few independent draws often miss a value or repeat one. So each
/// block of as many seeds as there are values has every value once, in a random order.
pub(crate) fn stratified<T: Clone>(seed: u64, name: &str, values: &[T]) -> T {
    let (position, count) = (seed.wrapping_sub(1), values.len() as u64);
    let mut order = values.to_vec();
    SeededRng::new(position / count, 1 << 32 | u64::from(crc32fast::hash(name.as_bytes())))
        .shuffle(&mut order);
    order.swap_remove((position % count) as usize)
}

/// A deterministic random number generator.
#[derive(Debug)]
pub struct SeededRng(ChaCha8Rng);

impl Clone for SeededRng {
    fn clone(&self) -> Self {
        Self(ChaCha8Rng::deserialize_state(&self.0.serialize_state()))
    }
}

impl SeededRng {
    /// Creates the stream for `seed` and `purpose`. Streams are independent, so drawing more
    /// numbers for one purpose does not affect another.
    pub fn new(seed: u64, purpose: u64) -> Self {
        let mut stream = ChaCha8Rng::seed_from_u64(seed);
        stream.set_stream(purpose);
        Self(stream)
    }

    pub fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// A number in `0..end`. Panics if `end` is 0.
    pub fn below(&mut self, end: u64) -> u64 {
        assert!(end > 0, "the range must not be empty");
        // Taking the high half of the product avoids a modulo. The bias is far below 1 in 2^32 for
        // the ranges used here.
        let product = u128::from(self.next_u64()) * u128::from(end);
        u64::try_from(product >> 64).expect("the high half fits")
    }

    /// A number in `from..=to`.
    pub fn between(&mut self, from: u64, to: u64) -> u64 {
        assert!(from <= to, "an empty range: {from} to {to}");
        from + self.below(to - from + 1)
    }

    /// True with probability `1 / times`.
    pub fn one_in(&mut self, times: u64) -> bool {
        self.below(times) == 0
    }

    /// One of the items, which must not be empty.
    pub fn choose<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.index(items.len())]
    }

    /// An index with a probability in proportion to its weight, or `None` if all weights are 0.
    pub(crate) fn weighted(&mut self, weights: impl Iterator<Item = u64> + Clone) -> Option<usize> {
        let mut left = self.below(weights.clone().sum::<u64>().max(1));
        { weights }.position(|weight| left.checked_sub(weight).map(|rest| left = rest).is_none())
    }

    pub(crate) fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.index(last + 1));
        }
    }

    /// An index into a collection of `length` items. Panics if `length` is 0.
    pub fn index(&mut self, length: usize) -> usize {
        usize::try_from(self.below(length as u64)).expect("an index fits")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_always_gives_the_same_numbers() {
        let mut rng = SeededRng::new(1, 0);
        let draws: Vec<u64> = (0..8).map(|_| rng.below(100)).collect();
        assert_eq!(
            draws,
            [40, 8, 59, 21, 28, 71, 46, 15],
            "stored plans and printed seeds depend on this stream"
        );
    }

    #[test]
    fn a_clone_continues_with_the_same_numbers() {
        let mut rng = SeededRng::new(1, 2);
        for _ in 0..200 {
            assert_eq!(rng.clone().next_u64(), rng.next_u64());
        }
    }

    #[test]
    fn streams_are_independent() {
        assert_ne!(SeededRng::new(1, 0).next_u64(), SeededRng::new(1, 1).next_u64());
    }

    #[test]
    fn a_shuffle_keeps_every_item_and_both_ends_of_a_range_are_drawn() {
        let mut rng = SeededRng::new(7, 0);
        let mut items: Vec<u32> = (0..50).collect();
        rng.shuffle(&mut items);
        assert_ne!(items, (0..50).collect::<Vec<_>>());
        items.sort_unstable();
        assert_eq!(items, (0..50).collect::<Vec<_>>());
        let seen: std::collections::BTreeSet<u64> = (0..100).map(|_| rng.between(3, 5)).collect();
        assert_eq!(seen.into_iter().collect::<Vec<_>>(), [3, 4, 5]);
    }

    #[test]
    fn each_block_of_seeds_has_every_value_once() {
        let drawn = Vec::from_iter((1..=300).map(|seed| stratified(seed, "it", &[1, 2, 4])));
        assert!(drawn.chunks(3).all(|block| block.iter().sum::<u32>() == 7));
        assert_eq!(std::collections::BTreeSet::from_iter(drawn.chunks(3)).len(), 6);
    }
}
