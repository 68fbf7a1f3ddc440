//! The in-memory log since the last compaction.
//!
//! It stores entries with their terms and chain hashes. [`crate::Raft`] tracks which entries are
//! durable, committed and applied, and decides which may be appended or removed.

use std::collections::VecDeque;

use crate::message::{Chain, Entry, Index, NodeId, Payload, Position, Term};
use crate::rng::mix;

/// Consecutive entries that follow a base position.
///
/// The methods assert these invariants:
/// - Entry `k`, counting from 0, has index `base.index + 1 + k`.
/// - `slots[k].chain` is the hash of the log up to that entry.
/// - `runs` holds the first position of each run of entries with the same term, in order.
/// - Nothing at or before the base is truncated.
///
/// This type does not enforce that terms increase or that committed entries stay. A mutant must be
/// able to break those rules so that its trace shows it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Log {
    base: Position,
    base_chain: Chain,
    slots: VecDeque<Slot>,
    runs: VecDeque<Position>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Slot {
    entry: Entry,
    chain: Chain,
}

impl Log {
    /// Creates an empty log that starts after `base`.
    pub(crate) fn new(base: Position, base_chain: Chain) -> Self {
        Self { base, base_chain, slots: VecDeque::new(), runs: VecDeque::new() }
    }

    /// The position before the first stored entry: a snapshot's last entry, or zero.
    pub(crate) fn base(&self) -> Position {
        self.base
    }

    /// The position of the last entry, or the base if the log is empty.
    pub(crate) fn last(&self) -> Position {
        self.slots.back().map_or(self.base, |slot| slot.entry.position())
    }

    /// The term at an index between the base and the last entry, inclusive.
    pub(crate) fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.base.index {
            return Some(self.base.term);
        }
        self.slot(index).map(|slot| slot.entry.term)
    }

    /// The chain hash at an index between the base and the last entry, inclusive.
    pub(crate) fn chain_at(&self, index: Index) -> Option<Chain> {
        if index == self.base.index {
            return Some(self.base_chain);
        }
        self.slot(index).map(|slot| slot.chain)
    }

    pub(crate) fn position_at(&self, index: Index) -> Option<Position> {
        self.term_at(index).map(|term| Position { index, term })
    }

    /// Appends an entry, which must have the next index.
    pub(crate) fn append(&mut self, entry: Entry) {
        let last = self.last();
        assert_eq!(entry.index, last.index + 1, "an entry after {last:?} would leave a gap");
        let chain = self.slots.back().map_or(self.base_chain, |slot| slot.chain).next(&entry);
        if self.runs.back().is_none_or(|run| run.term != entry.term) {
            self.runs.push_back(entry.position());
        }
        self.slots.push_back(Slot { entry, chain });
    }

    /// Removes the entry at `from` and everything after it.
    pub(crate) fn truncate(&mut self, from: Index) {
        assert!(from > self.base.index, "truncating from {from} reaches the base {:?}", self.base);
        let kept = usize::try_from(from - self.base.index - 1).unwrap_or(usize::MAX);
        self.slots.truncate(kept);
        while self.runs.back().is_some_and(|run| run.index >= from) {
            self.runs.pop_back();
        }
    }

    /// Drops all entries up to `to`, which becomes the base. Does nothing if that entry is not
    /// stored.
    pub(crate) fn compact(&mut self, to: Index) {
        if to <= self.base.index {
            return;
        }
        let Some(slot) = self.slot(to) else { return };
        let (base, base_chain) = (slot.entry.position(), slot.chain);
        let dropped = usize::try_from(to - self.base.index).unwrap_or(usize::MAX);
        self.slots.drain(..dropped);
        (self.base, self.base_chain) = (base, base_chain);
        while self.runs.get(1).is_some_and(|run| run.index <= to + 1) {
            self.runs.pop_front();
        }
        match (self.runs.front_mut(), self.slots.front()) {
            (Some(run), Some(first)) if run.index <= to => *run = first.entry.position(),
            (Some(_), None) => self.runs.clear(),
            _ => {}
        }
    }

    /// Clones up to `entries_max` entries starting at `from`. Their payloads total at most
    /// `bytes_max`, except that the first entry is always returned.
    pub(crate) fn read(&self, from: Index, entries_max: usize, bytes_max: usize) -> Vec<Entry> {
        assert!(from > self.base.index, "reading from {from} reaches the base {:?}", self.base);
        let start = usize::try_from(from - self.base.index - 1).unwrap_or(usize::MAX);
        let available = self.slots.len().saturating_sub(start).min(entries_max);
        let mut entries = Vec::with_capacity(available);
        let mut bytes = 0;
        for slot in self.slots.iter().skip(start).take(available) {
            bytes += payload_bytes(&slot.entry.payload);
            if !entries.is_empty() && bytes > bytes_max {
                break;
            }
            entries.push(slot.entry.clone());
        }
        entries
    }

    /// The first stored index with the same term as the entry at `index`.
    pub(crate) fn run_start(&self, index: Index) -> Option<Index> {
        let next = self.runs.partition_point(|run| run.index <= index);
        self.runs.get(next.checked_sub(1)?).map(|run| run.index)
    }

    /// The last stored index of a term.
    pub(crate) fn last_of_term(&self, term: Term) -> Option<Index> {
        let at = self.runs.iter().rposition(|run| run.term == term)?;
        Some(self.runs.get(at + 1).map_or(self.last().index, |next| next.index - 1))
    }

    fn slot(&self, index: Index) -> Option<&Slot> {
        let offset = index.checked_sub(self.base.index + 1)?;
        self.slots.get(usize::try_from(offset).ok()?)
    }
}

/// The size that a payload counts toward the limit of an AppendEntries.
fn payload_bytes(payload: &Payload) -> usize {
    match payload {
        Payload::Command(bytes) => bytes.len(),
        Payload::Noop | Payload::Membership(_) => 0,
    }
}

// The chain hash identifies a whole log prefix: `chain(i) = H(chain(i-1), term, index, payload)`.
//
// Traces and snapshots store chain hashes, so the function must never change; the test vectors
// below pin it. It is FNV-1a over 64-bit words, with a fold after each word because FNV-1a never
// moves high bits down, followed by the SplitMix64 finalizer. It is not cryptographic.

/// FNV's 64-bit prime.
const PRIME: u64 = 0x0000_0100_0000_01B3;
/// FNV's 64-bit offset basis.
const BASIS: u64 = 0xCBF2_9CE4_8422_2325;

impl Chain {
    /// Extends the chain hash of the previous entry with `entry`.
    #[must_use]
    pub fn next(self, entry: &Entry) -> Chain {
        let mut hash = Hash(BASIS);
        hash.word(self.0);
        hash.word(entry.term);
        hash.word(entry.index);
        match &entry.payload {
            Payload::Noop => hash.word(0),
            Payload::Command(bytes) => {
                hash.word(1);
                hash.bytes(bytes);
            }
            Payload::Membership(membership) => {
                hash.word(2);
                hash.ids(&membership.voters);
                hash.ids(&membership.voters_outgoing);
                hash.ids(&membership.learners);
            }
        }
        Chain(mix(hash.0))
    }
}

/// The state of the hash.
struct Hash(u64);

impl Hash {
    fn word(&mut self, word: u64) {
        self.0 = (self.0 ^ word).wrapping_mul(PRIME);
        self.0 ^= self.0 >> 32;
    }

    fn bytes(&mut self, bytes: &[u8]) {
        self.word(bytes.len() as u64);
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.word(u64::from_le_bytes(word));
        }
    }

    fn ids(&mut self, ids: &std::collections::BTreeSet<NodeId>) {
        self.word(ids.len() as u64);
        for id in ids {
            self.word(*id);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::message::Membership;

    /// Builds a log whose entries 1, 2, … have these terms.
    fn log(terms: &[Term]) -> Log {
        let mut log = Log::new(Position::default(), Chain::default());
        for (index, term) in (1..).zip(terms) {
            let payload = Payload::Command(Arc::from([0; 10].as_slice()));
            log.append(Entry { index, term: *term, payload });
        }
        log
    }

    fn indexes(entries: &[Entry]) -> Vec<Index> {
        entries.iter().map(|entry| entry.index).collect()
    }

    #[test]
    fn compaction_and_truncation_leave_what_a_shorter_history_would_have() {
        // Compare every compaction and truncation of a log with one that was built without those
        // entries.
        let terms = [1, 1, 2, 4, 4, 4, 7];
        for end in 0..=terms.len() {
            for base in 0..=end {
                let mut cut = log(&terms);
                cut.compact(base as Index);
                if end < terms.len() {
                    cut.truncate(end as Index + 1);
                }
                let mut expected = log(&terms[..base]);
                expected = Log::new(expected.last(), expected.chain_at(base as Index).unwrap());
                for entry in log(&terms).read(1, end, usize::MAX).split_off(base) {
                    expected.append(entry);
                }
                assert_eq!(cut, expected, "entries {base} to {end} of {terms:?}");
            }
        }
    }

    #[test]
    fn terms_and_runs_are_found_by_index_and_by_term() {
        let mut log = log(&[1, 1, 2, 4, 4, 4, 7]);
        log.compact(1);
        assert_eq!(log.term_at(0), None);
        assert_eq!(log.term_at(1), Some(1), "the base has a term");
        assert_eq!(log.term_at(8), None);
        assert_eq!(
            (2..=7).map(|at| log.run_start(at)).collect::<Vec<_>>(),
            [Some(2), Some(3), Some(4), Some(4), Some(4), Some(7)]
        );
        assert_eq!(
            [1, 2, 4, 7].map(|term| log.last_of_term(term)),
            [Some(2), Some(3), Some(6), Some(7)]
        );
        assert_eq!(log.last_of_term(3), None);
    }

    #[test]
    fn a_read_is_bounded_but_never_empty() {
        let log = log(&[1; 6]);
        assert_eq!(indexes(&log.read(2, 3, usize::MAX)), [2, 3, 4]);
        assert_eq!(indexes(&log.read(2, 9, 25)), [2, 3], "two of ten bytes fit in 25");
        assert_eq!(indexes(&log.read(2, 9, 5)), [2], "one entry always goes");
        assert_eq!(indexes(&log.read(7, 9, 5)), [] as [Index; 0]);
    }

    #[test]
    #[should_panic(expected = "would leave a gap")]
    fn a_gap_is_refused() {
        log(&[1, 1]).append(Entry { index: 4, term: 1, payload: Payload::Noop });
    }

    #[test]
    #[should_panic(expected = "reaches the base")]
    fn what_is_compacted_cannot_be_truncated() {
        let mut log = log(&[1, 1, 1]);
        log.compact(2);
        log.truncate(2);
    }

    fn entry(payload: Payload) -> Entry {
        Entry { index: 7, term: 3, payload }
    }

    fn command(bytes: &[u8]) -> Payload {
        Payload::Command(Arc::from(bytes))
    }

    #[test]
    fn chains_are_the_same_for_ever() {
        // Stored files and traces contain these hashes, so they must never change.
        let start = Chain(0x0123_4567_89AB_CDEF);
        let membership =
            Membership { voters: [1, 2, 3].into(), learners: [4].into(), ..Membership::default() };
        let chains = [
            start.next(&entry(Payload::Noop)),
            start.next(&entry(command(b""))),
            start.next(&entry(command(b"set x to 42"))),
            start.next(&entry(Payload::Membership(membership))),
        ];
        let words = chains.map(|chain| chain.to_string());
        assert_eq!(
            words,
            ["824b7c85c6910608", "3489b0482607d6ea", "dbe1bbf7cfb663e8", "a7330b6125538cd2"]
        );
    }

    #[test]
    fn every_part_of_an_entry_and_of_its_past_counts() {
        let base = entry(command(b"a"));
        let others = [
            Entry { index: 8, ..base.clone() },
            Entry { term: 4, ..base.clone() },
            entry(command(b"b")),
            entry(command(b"a\0")),
            entry(command(b"")),
            entry(Payload::Noop),
            entry(Payload::Membership(Membership::default())),
        ];
        let chain = Chain::default().next(&base);
        assert_ne!(chain, Chain(1).next(&base), "the chain before");
        for other in others {
            assert_ne!(chain, Chain::default().next(&other), "{other:?}");
        }
    }

    #[test]
    fn one_bit_changes_about_half_the_bits() {
        let chain = Chain::default().next(&entry(command(&[0; 16])));
        for bit in 0..128 {
            let mut bytes = [0_u8; 16];
            bytes[bit / 8] = 1 << (bit % 8);
            let other = Chain::default().next(&entry(command(&bytes)));
            let changed = (chain.0 ^ other.0).count_ones();
            assert!((16..=48).contains(&changed), "bit {bit} changes {changed} bits");
        }
    }
}
