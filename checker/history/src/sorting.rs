//! A stable sort whose machine code exists once.
//!
//! The standard library compiles its whole sort again for each closure, which takes longer than most of our sorts ever
//! run. Searches and other hot code keep using it.

use std::cmp::Ordering;

/// The same results as `sort_by` and `sort_by_key`.
pub trait SharedSort<T> {
    /// Like `sort_by`.
    fn order_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// Like `sort_by_key`.
    fn order_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.order_by(|one, other| key(one).cmp(&key(other)));
    }
}

impl<T> SharedSort<T> for [T] {
    fn order_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let sources =
            sorted_indices(self.len(), &mut |one, other| compare(&self[one], &self[other]));
        permute(sources, &mut |one, other| self.swap(one, other));
    }
}

fn sorted_indices(length: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    let mut indices = Vec::from_iter(0..length);
    indices.sort_by(|one, other| compare(*one, *other));
    indices
}

/// Brings the item at `sources[i]` to `i`, one cycle after the other.
fn permute(mut sources: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..sources.len() {
        let mut place = start;
        // A place that has its item becomes its own source.
        while let source = std::mem::replace(&mut sources[place], place)
            && source != start
        {
            swap(place, source);
            place = source;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_short_list_is_sorted_as_by_the_standard_library() {
        for length in 0..=6_u32 {
            for digits in 0..length.pow(length) {
                let mut ours =
                    Vec::from_iter((0..length).map(|at| (digits / length.pow(at) % length, at)));
                let mut expected = ours.clone();
                ours.order_by_key(|it| it.0);
                expected.sort_by_key(|it| it.0);
                assert_eq!(ours, expected);
            }
        }
    }
}
