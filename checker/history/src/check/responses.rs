//! Quotes responses in findings, for runs and for imported records alike.

use crate::analysis::{Finding, Witness, WitnessOperation};
use crate::history::History;

/// An explanation quotes the operation that is blamed, and the one that it contradicts.
pub const QUOTED_MAX: usize = 2;

/// The completed operations of a witness, from the one that it blames backwards.
pub fn answered(witness: &Witness) -> Vec<&WitnessOperation> {
    let mut all =
        Vec::from_iter(witness.operations.iter().rev().filter(|it| it.completed_at_ns.is_some()));
    all.sort_by_key(|it| witness.blocked.as_ref() != Some(&it.label));
    all
}

/// A wrong mapping looks like a bug of the server until the user sees how the record was read.
pub(super) fn quote_records(finding: &mut Finding, history: &History) {
    let (Some(witness), Some(origins)) = (&finding.witness, &history.origins) else { return };
    let quote = |it: &WitnessOperation| {
        Some(format!(" For {}: {}.", it.label, origins.quote(it.line?, it.index)?))
    };
    finding.explanation.extend(answered(witness).into_iter().filter_map(quote).take(QUOTED_MAX));
}
