//! The terms of the entries in a node's log, reconstructed from its events.

use whitewater_raft::{Index, Position, Term};

/// The terms of a node's log entries, as far as its trace shows them.
///
/// A trace has the first and the last entry of each batch. If both have the same term, so do all
/// entries between them. Otherwise only the ends are known. That answers most questions about a
/// log, and needs memory for each term instead of each entry.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogTerms {
    /// The last index of the snapshot that the log starts from.
    base: Index,
    last: Index,
    /// Each item gives the term of the entries from its index up to the next item, or `None` if it
    /// is unknown.
    terms: Vec<(Index, Option<Term>)>,
}

impl LogTerms {
    /// The last entry, or the base if the log is empty.
    pub(crate) fn last(&self) -> Position {
        Position { index: self.last, term: self.term_at(self.last).unwrap_or_default() }
    }

    /// The term at an index, if it is known.
    pub(crate) fn term_at(&self, index: Index) -> Option<Term> {
        let next = self.terms.partition_point(|(first, _)| *first <= index);
        let term = next.checked_sub(1).map_or(Some(0), |at| self.terms[at].1);
        term.filter(|_| (self.base..=self.last).contains(&index))
    }

    /// Replaces the log with a snapshot that ends at this entry.
    pub(crate) fn reset(&mut self, Position { index, term }: Position) {
        *self = LogTerms { base: index, last: index, terms: vec![(index, Some(term))] };
    }

    /// Appends a batch, replacing any entries at or after its first index.
    pub(crate) fn append(&mut self, first: Position, last: Position) {
        if last.index <= self.base || last.index < first.index {
            return;
        }
        self.cut(first.index);
        // There may be unknown entries between the end of the log and the batch.
        self.push(first.index.saturating_sub(1), None);
        if first.term != last.term && first.index < last.index {
            self.push(first.index, Some(first.term));
            self.push(last.index - 1, None);
        }
        self.push(last.index, Some(last.term));
    }

    /// Removes the entries from this index on.
    pub(crate) fn cut(&mut self, from: Index) {
        let from = from.max(self.base + 1);
        self.terms.truncate(self.terms.partition_point(|(first, _)| *first < from));
        self.last = self.last.min(from - 1);
    }

    /// Records that the log ends at `last`. If that does not match the known log, lines are
    /// missing, and the terms of entries after `sure` become unknown.
    pub(crate) fn ends(&mut self, last: Position, sure: Index) {
        if last.index <= self.base {
            self.reset(last);
        } else if self.term_at(last.index) == Some(last.term) {
            // By Log Matching, the entries before it are the same too.
            self.cut(last.index + 1);
        } else {
            self.cut(sure + 1);
            self.append(last, last);
        }
    }

    /// Extends the log up to index `to` with entries of this term.
    fn push(&mut self, to: Index, term: Option<Term>) {
        if to > self.last {
            if self.term_at(self.last) != term {
                self.terms.push((self.last + 1, term));
            }
            self.last = to;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(index: Index, term: Term) -> Position {
        Position { index, term }
    }

    fn terms(runs: &LogTerms, to: Index) -> Vec<Option<Term>> {
        (0..=to).map(|index| runs.term_at(index)).collect()
    }

    #[test]
    fn only_the_ends_of_a_batch_with_several_terms_are_known() {
        let mut runs = LogTerms::default();
        runs.append(at(1, 1), at(2, 1));
        runs.append(at(3, 1), at(6, 3));
        let expected = [Some(0), Some(1), Some(1), Some(1), None, None, Some(3), None];
        assert_eq!(terms(&runs, 7), expected);
        runs.append(at(5, 4), at(5, 4));
        assert_eq!(terms(&runs, 6), [Some(0), Some(1), Some(1), Some(1), None, Some(4), None]);
        assert_eq!(runs.last(), at(5, 4));
    }

    #[test]
    fn a_cut_removes_a_suffix_and_a_reset_everything() {
        let mut runs = LogTerms::default();
        runs.append(at(1, 1), at(4, 1));
        runs.append(at(5, 2), at(8, 2));
        runs.cut(7);
        assert_eq!(runs.last(), at(6, 2));
        runs.cut(3);
        assert_eq!(runs.last(), at(2, 1));
        runs.reset(at(9, 2));
        assert_eq!(
            terms(&runs, 10)[2..],
            [None, None, None, None, None, None, None, Some(2), None]
        );
        runs.append(at(8, 2), at(10, 3));
        assert_eq!(terms(&runs, 10)[9..], [Some(2), Some(3)]);
        runs.append(at(2, 1), at(8, 1));
        assert_eq!(runs.last(), at(10, 3), "a batch that a snapshot covers changes nothing");
    }

    #[test]
    fn an_unexpected_last_entry_keeps_only_the_certain_terms() {
        let mut runs = LogTerms::default();
        runs.append(at(1, 1), at(6, 1));
        let mut shorter = runs.clone();
        shorter.ends(at(4, 1), 2);
        assert_eq!(terms(&shorter, 5), [Some(0), Some(1), Some(1), Some(1), Some(1), None]);
        let mut longer = runs.clone();
        longer.ends(at(8, 3), 2);
        let unsure = [Some(0), Some(1), Some(1), None, None, None, None, None, Some(3)];
        assert_eq!(terms(&longer, 8), unsure);
        runs.ends(at(4, 2), 5);
        assert_eq!(terms(&runs, 5), [Some(0), Some(1), Some(1), Some(1), Some(2), None]);
    }
}
