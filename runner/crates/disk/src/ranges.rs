//! A set of integers stored as ranges, so that a huge preallocated file costs one entry.

use std::collections::BTreeMap;
use std::ops::Range;

/// Maps the start of each range to its end. The ranges do not overlap.
#[derive(Debug, Default)]
pub(crate) struct RangeSet(BTreeMap<u64, u64>);

impl RangeSet {
    pub(crate) fn contains(&self, value: u64) -> bool {
        self.0.range(..=value).next_back().is_some_and(|(_, end)| value < *end)
    }

    pub(crate) fn insert(&mut self, range: Range<u64>) {
        if range.is_empty() {
            return;
        }
        self.remove(range.clone());
        let end = self.0.remove(&range.end).unwrap_or(range.end);
        let adjacent = self.0.range(..range.start).next_back().filter(|it| *it.1 == range.start);
        self.0.insert(adjacent.map_or(range.start, |it| *it.0), end);
    }

    pub(crate) fn remove(&mut self, range: Range<u64>) {
        if range.is_empty() {
            return;
        }
        while let Some((&start, &end)) = self.0.range(..range.end).next_back() {
            if end <= range.start {
                break;
            }
            self.0.remove(&start);
            if start < range.start {
                self.0.insert(start, range.start);
            }
            if range.end < end {
                self.0.insert(range.end, end);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agrees_with_a_plain_set_on_all_small_ranges() {
        let ranges = || (0..6).flat_map(|start| (0..6).map(move |end| start..end));
        for (first, second) in ranges().flat_map(|a| ranges().map(move |b| (a.clone(), b))) {
            for removed in ranges() {
                let mut set = RangeSet::default();
                set.insert(first.clone());
                set.insert(second.clone());
                set.remove(removed.clone());
                for value in 0..7 {
                    let is_inserted = first.contains(&value) || second.contains(&value);
                    assert_eq!(set.contains(value), is_inserted && !removed.contains(&value));
                }
            }
        }
    }
}
