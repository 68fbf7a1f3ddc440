//! Registers beside the keys in use: many that change a few times, and two with large values.
//!
//! A key in use is overwritten within a moment, which repairs whatever a snapshot or a recovery did to it.
//! A cold key stays as it is, or stays deleted, until an audit or the final reads. Its history is so short that
//! deletes and empty values, which are not unique, cost the checker nothing.

use std::collections::BTreeMap;

use bytes::Bytes;
use whitewater_checker::internal::MILLISECOND;
use whitewater_schedule::rng::SeededRng;
use whitewater_schedule::workload::catalogue::bytes;
use whitewater_schedule::workload::values::{SPECIALS, padded, special};
use whitewater_target::Change;

use crate::clients::Outcome;

/// The keys are named like the others, from numbers that those never reach.
const COLD_BASE: u64 = 800_000_000;
/// Only two keys are large, so that the log grows much more quickly than a snapshot does. The first is written once.
const LARGE_KEPT: &str = "k900000001";
const LARGE_REWRITTEN: &str = "k900000002";
/// The longest value of an ordinary cold key, unless the run has large ones.
const SMALL_BYTES: usize = 100;
/// Such a key is then up to this many times smaller than a large one. A snapshot of them takes many chunks, each of which has whole
/// keys, so that clients see a chunk that is lost, repeated or taken from another snapshot.
const LARGE_TO_SMALL: usize = 32;
/// Their longest values add up to no more than this. On average they have half as much.
const SMALL_TOTAL_BYTES: usize = 12 << 20;
/// The most that a run writes to the large keys. It is more than a log segment of most servers.
const LARGE_TOTAL_BYTES: u64 = 120 << 20;
const LARGE_WRITES_MAX: u64 = 300;
/// A shorter run writes no faster than one of this length.
const PACED_MS: u64 = 45_000;

/// The data that a server accepts, besides numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DataKinds {
    pub deletes: bool,
    /// Deletes of deleted keys. They test something only if the server says whether the key existed.
    pub second_deletes: bool,
    pub empty_values: bool,
    /// The size of the largest value, or 0 if values must be numbers.
    pub value_bytes: usize,
    /// Which of the special characters a value can have.
    pub specials: [bool; SPECIALS.len()],
}

#[derive(Clone, Debug, Default)]
pub struct ColdKeys {
    kinds: DataKinds,
    /// The time over which the changes are spread.
    time_ns: u64,
    keys: u64,
    created: u64,
    /// The keys that will change once more, and whether that is a delete.
    unfinished: Vec<(u64, bool)>,
    /// Those that are being read, by name, and those whose read has succeeded. A change would hide a lost value.
    reading: BTreeMap<String, (u64, bool)>,
    read: Vec<(u64, bool)>,
    small_due_ns: u64,
    large_due_ns: u64,
    /// The part of `time_ns` that the large writes have used up.
    large_spent_ns: u64,
    /// Writes and reads of the large keys take turns.
    large_operations: usize,
    /// Whether the server has refused the last large value.
    is_large_refused: bool,
}

impl ColdKeys {
    pub fn new(keys: u64, kinds: DataKinds, time_ms: u64) -> Self {
        Self { keys, kinds, time_ns: time_ms.max(PACED_MS) * MILLISECOND, ..Self::default() }
    }

    /// Whether the large values add up to more than a MiB.
    pub fn may_fill_quota(&self) -> bool {
        self.large_operations / 2 * self.kinds.value_bytes > 1 << 20
    }

    /// The key and the change that are due, if any. Without a change, the key is to be read.
    /// `fresh` is an unused number.
    pub(super) fn next(
        &mut self,
        now_ns: u64,
        fresh: u64,
        rng: &mut SeededRng,
    ) -> Option<(String, Option<Change>)> {
        let is_large_due = self.kinds.value_bytes > SMALL_BYTES
            && now_ns >= self.large_due_ns
            && self.large_spent_ns < self.time_ns;
        let is_small_due = now_ns >= self.small_due_ns
            && (self.created < self.keys || !self.unfinished.is_empty())
            || !self.read.is_empty();
        // Even on a slow server, most operations are left to the keys in use.
        if !(is_large_due || is_small_due) || !rng.one_in(3) {
            return None;
        }
        Some(if is_large_due {
            self.large(now_ns, fresh, rng)
        } else {
            self.small(now_ns, fresh, rng)
        })
    }

    /// Takes the outcome of an operation on any key.
    pub(super) fn learn(&mut self, key: &str, is_read: bool, outcome: &Outcome) {
        // With several workloads, a key begins with the name of its own.
        let name = key.rsplit('-').next().unwrap_or(key);
        match outcome {
            _ if !is_read => {
                self.is_large_refused |= name == LARGE_REWRITTEN && *outcome == Outcome::Fail;
            }
            Outcome::Ok(_) => self.read.extend(self.reading.remove(name)),
            _ => self.unfinished.extend(self.reading.remove(name)),
        }
    }

    fn large(&mut self, now_ns: u64, fresh: u64, rng: &mut SeededRng) -> (String, Option<Change>) {
        self.large_operations += 1;
        let is_kept = self.large_operations == 1 || self.large_operations % 8 == 2;
        let key = if is_kept { LARGE_KEPT } else { LARGE_REWRITTEN }.to_owned();
        if self.large_operations.is_multiple_of(2) {
            // A limit on sizes is no bug. A number shows whether the key can still be written at all.
            return match std::mem::take(&mut self.is_large_refused) {
                true => (LARGE_REWRITTEN.into(), Some(Change::Put(bytes(fresh)))),
                false => (key, None),
            };
        }
        let longest = self.kinds.value_bytes >> rng.choose(&[0, 0, 0, 1, 3, 6]);
        // Even a short run tests the largest size.
        let length = match self.large_operations {
            1 | 3 => self.kinds.value_bytes,
            _ => longest - rng.index(longest / 4 + 1),
        };
        let share_ns = self.time_ns / LARGE_WRITES_MAX.min(LARGE_TOTAL_BYTES / length as u64);
        // Writes pause whenever the cluster is down, so they go twice as fast while it is not.
        self.large_due_ns = now_ns + rng.between(0, share_ns);
        self.large_spent_ns += share_ns;
        (key, Some(Change::Put(padded(fresh, length))))
    }

    fn small_bytes_max(&self) -> usize {
        let share = SMALL_TOTAL_BYTES / self.keys.max(1) as usize;
        (self.kinds.value_bytes / LARGE_TO_SMALL)
            .min(share)
            .max(SMALL_BYTES)
            .min(self.kinds.value_bytes)
    }

    fn small(&mut self, now_ns: u64, fresh: u64, rng: &mut SeededRng) -> (String, Option<Change>) {
        let is_new = self.read.is_empty();
        if is_new {
            self.small_due_ns = now_ns + self.time_ns / (3 * self.keys);
            // Keys pile up before they change again, so that a snapshot is often taken in between.
            if self.created == self.keys
                || rng.below(self.keys / 2 + 1) < self.unfinished.len() as u64
            {
                let next = self.unfinished.swap_remove(rng.index(self.unfinished.len()));
                self.reading.insert(small_name(next.0), next);
                return (small_name(next.0), None);
            }
            self.created += 1;
        }
        let (key, deletes) = self.read.pop().unwrap_or((self.created, false));
        if rng.below(4) < if is_new || deletes && self.kinds.second_deletes { 3 } else { 1 } {
            let may_delete = self.kinds.deletes && (!deletes || self.kinds.second_deletes);
            let next = (key, may_delete && !rng.one_in(4));
            // Some follow at once, so that a short run has them too.
            match deletes && next.1 && rng.one_in(2) {
                true => self.read.push(next),
                false => self.unfinished.push(next),
            }
        }
        // If all are accepted, half of the keys have special characters.
        let kind = key as usize % (2 * SPECIALS.len());
        let change = match self.small_bytes_max() {
            _ if deletes => Change::Delete,
            _ if is_new && self.kinds.empty_values && rng.one_in(8) => Change::Put(Bytes::new()),
            0 => Change::Put(bytes(fresh)),
            _ if self.kinds.specials.get(kind) == Some(&true) => Change::Put(special(fresh, kind)),
            longest => Change::Put(padded(fresh, 1 + rng.index(longest))),
        };
        (small_name(key), Some(change))
    }
}

fn small_name(number: u64) -> String {
    format!("k{}", COLD_BASE + number)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The changes of ten minutes, in a run that was planned for one.
    fn changes(kinds: DataKinds) -> Vec<(String, Change)> {
        changes_with(kinds, &Outcome::Ok(None))
    }

    fn changes_with(kinds: DataKinds, outcome: &Outcome) -> Vec<(String, Change)> {
        let (mut cold, rng) = (ColdKeys::new(100, kinds, 60_000), &mut SeededRng::new(1, 0));
        (0..60_000)
            .filter_map(|at| {
                cold.next(at * 10 * MILLISECOND, at, rng)
                    .inspect(|(key, change)| cold.learn(key, change.is_none(), outcome))
            })
            .filter_map(|(key, change)| Some((key, change?)))
            .collect()
    }

    #[test]
    fn some_keys_stay_deleted_or_empty_and_large_values_stay_within_their_total() {
        let all = changes(DataKinds {
            deletes: true,
            second_deletes: false,
            empty_values: true,
            value_bytes: 1 << 20,
            specials: [true; 4],
        });
        let total: usize =
            all.iter().map(|it| if let Change::Put(value) = &it.1 { value.len() } else { 0 }).sum();
        assert!((64 << 20..125 << 20).contains(&total), "{total}");
        let last = BTreeMap::from_iter(all);
        assert_eq!(last.len(), 100 + 2);
        assert!(
            [Change::Delete, Change::Put(Bytes::new())]
                .iter()
                .all(|it| last.values().any(|own| own == it))
        );
    }

    #[test]
    fn the_largest_values_come_with_megabytes_of_cold_keys() {
        let state_bytes = |value_bytes| {
            let last =
                BTreeMap::from_iter(changes(DataKinds { value_bytes, ..DataKinds::default() }));
            let cold = last.iter().filter(|it| it.0.starts_with("k8"));
            cold.map(|it| if let Change::Put(value) = it.1 { value.len() } else { 0 })
                .sum::<usize>()
        };
        assert!(state_bytes(100) < 10_000);
        assert!((3 << 20..SMALL_TOTAL_BYTES).contains(&state_bytes(3 << 20)));
    }

    #[test]
    fn no_change_hides_a_value_that_was_not_read() {
        let kinds = DataKinds {
            deletes: true,
            second_deletes: false,
            empty_values: true,
            value_bytes: 5_000,
            specials: [true; 4],
        };
        assert_eq!(changes(kinds).iter().filter(|it| it.0 == LARGE_KEPT).count(), 1);
        let unread = changes_with(kinds, &Outcome::Info);
        let keys =
            Vec::from_iter(unread.iter().map(|it| &it.0).filter(|it| *it != LARGE_REWRITTEN));
        assert!(
            keys.len() > 20 && keys.len() == std::collections::BTreeSet::from_iter(&keys).len()
        );
    }

    #[test]
    fn a_refused_large_value_is_followed_by_one_number() {
        let all =
            changes_with(DataKinds { value_bytes: 5_000, ..DataKinds::default() }, &Outcome::Fail);
        let own = all.iter().filter(|it| it.0 == LARGE_REWRITTEN);
        let are_long = own.map(|it| matches!(&it.1, Change::Put(value) if value[0] == b'x'));
        assert_eq!(Vec::from_iter(are_long.take(4)), [true, false, true, false]);
    }

    #[test]
    fn a_server_that_accepts_nothing_else_gets_only_numbers() {
        let is_number = |value: &Bytes| str::from_utf8(value).unwrap().parse::<u64>().is_ok();
        let all = changes(DataKinds::default());
        assert!(
            all.len() > 100
                && all.iter().all(|it| matches!(&it.1, Change::Put(value) if is_number(value)))
        );
    }
}
