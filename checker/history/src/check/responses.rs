//! Reports wrong previous values and quotes responses, for runs and for imported records alike.

use crate::analysis::{Assessment, Finding, Heading, Witness, WitnessOperation};
use crate::error::CheckError;
use crate::history::{History, Source};
use crate::numbers::grouped;
use crate::options::Options;
use crate::sorting::SharedSort;

/// An update returns the right previous value (`wrong-previous-value`), and no node gives an error that the target
/// file forbids (`forbidden-error`). It is listed only if a run has such responses.
pub const HEADING: Heading =
    Heading::new("responses", "no wrong previous value or forbidden error");
/// Its anomaly.
pub const WRONG_PREVIOUS: &str = "wrong-previous-value";

/// An explanation quotes the operation that is blamed, and the one that it contradicts.
pub const QUOTED_MAX: usize = 2;

/// The completed operations of a witness: the one that it blames, then the updates, and then the reads.
pub fn answered(witness: &Witness) -> Vec<&WitnessOperation> {
    let mut all =
        Vec::from_iter(witness.operations.iter().rev().filter(|it| it.completed_at_ns.is_some()));
    all.order_by_key(|it| (witness.blocked.as_ref() != Some(&it.label), it.f == "read"));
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

/// Adds to a check what the linearizability check found in [`History::with_previous_values`].
pub fn with_wrong_previous(check: Assessment, strict: Assessment) -> Assessment {
    let Assessment { mut findings, counted, .. } = strict;
    for finding in findings.iter_mut().filter(|it| it.is_violation()) {
        finding.anomaly = WRONG_PREVIOUS.into();
        finding.headline = "An update returned a previous value that its key did not have.".into();
        finding
            .explanation
            .insert_str(0, "What an update returned is shown here as a cas or a read. ");
        // The lines of the history alone do not prove it.
        finding.witness.iter_mut().for_each(|it| it.file = Default::default());
    }
    check.with(findings).counting(Some(WRONG_PREVIOUS), counted.values().sum())
}

/// Checks the previous values of imported records.
pub(super) fn check_records(
    name: &str,
    source: &Source,
    options: &Options,
) -> Result<Assessment, CheckError> {
    let history = &source.history;
    crate::history::read::memory::ensure(3 * history.bytes())
        .map_err(CheckError::read(name.as_ref()))?;
    let count = history.operations.iter().filter_map(|it| history.recorded_previous(it)).count();
    let strict = Source {
        history: history.with_previous_values(|it| history.recorded_previous(it)),
        ..*source
    };
    let check =
        HEADING.broken(format!("{} previous values", grouped(count as u64)), std::iter::empty());
    Ok(with_wrong_previous(check, super::linearizability(name, &strict, None, options)?.0))
}
