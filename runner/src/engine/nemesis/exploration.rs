//! The sequences and situations that the faults of a run have reached, for its coverage.

use std::collections::BTreeMap;

#[derive(Clone, Debug, Default)]
pub(crate) struct Exploration {
    /// For each name, the number of sequences in which every fault had an effect and no wait timed out.
    pub(crate) sequences: BTreeMap<String, u64>,
    /// How often a fault had an effect in each [situation](super::situation).
    pub(crate) situations: BTreeMap<String, u64>,
}

impl Exploration {
    pub(super) fn add(&mut self, later: Self) {
        for (own, counts) in
            [(&mut self.sequences, later.sequences), (&mut self.situations, later.situations)]
        {
            counts.into_iter().for_each(|(name, count)| *own.entry(name).or_default() += count);
        }
    }
}
