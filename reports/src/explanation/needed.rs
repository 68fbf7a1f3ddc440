//! Names the faults that a violation has needed, once its plan has been shrunk. That is an experiment, so it
//! replaces the hints about the faults that were merely near.

use std::path::Path;

use whitewater_checker::internal::{ShrinkResult, StoredFault};
use whitewater_checker::store::run_folder::STORED_FAULTS;
use whitewater_history::analysis::Finding;
use whitewater_history::internal::SharedSort;

use super::correlation::nodes_hit;
use crate::format::words::listed;

/// The most faults that the sentence lists.
const FAULTS_MAX: usize = 5;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Needed {
    pub(crate) sentence: String,
    /// The ids of the recorded faults, in the order of their injection.
    pub(crate) ids: Vec<u32>,
    /// Whether all of them came after the violation. The small plan is then another way to cause it.
    pub(crate) are_later: bool,
}

impl Needed {
    /// `shrink_folder` holds the results of the search. `None` if it has found no plan.
    pub(crate) fn read(run: &Path, shrink_folder: &Path, finding: &Finding) -> Option<Self> {
        let result = ShrinkResult::read(shrink_folder)?;
        Some(Self::new(
            &result.needed?,
            result.is_minimal,
            finding.until_ns.or(finding.at_ns).unwrap_or(u64::MAX),
            STORED_FAULTS.read_leniently(run, &mut Vec::new()),
        ))
    }

    fn new(needed: &[u32], is_minimal: bool, found_ns: u64, mut faults: Vec<StoredFault>) -> Self {
        faults.retain(|it| needed.contains(&it.planned_id()) && it.started_at_ns.is_some());
        faults.order_by_key(|it| it.started_at_ns);
        let are_later = faults.first().is_some_and(|it| it.started_at_ns > Some(found_ns));
        faults.retain(|it| it.started_at_ns <= Some(found_ns));
        let describe = |it: &StoredFault| {
            let step = it.step.as_ref().map(|point| format!(", {point}")).unwrap_or_default();
            format!("fault {} ({}, {}{step})", it.id, it.name, nodes_hit(it))
        };
        let last: Vec<_> =
            faults[faults.len().saturating_sub(FAULTS_MAX)..].iter().map(describe).collect();
        let mut sentence = match needed.len() {
            0 => "It also happens without any fault.".to_owned(),
            _ if are_later => "The small plan causes it too, with other faults than those that came before it in this run.".to_owned(),
all if all <= last.len() => format!("It also happens with only {}.", listed(&last)),
            all if last.is_empty() => {
                format!("It also happens with only {all} of the planned faults.")
            }
            all => {
                format!("It also happens with only {all} faults, which include {}.", listed(&last))
            }
        };
        if !is_minimal && needed.len() > 1 {
            sentence += " The search has not yet tried to remove each of them.";
        }
        Self { sentence, are_later, ids: faults.iter().map(|it| it.id).collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_after_the_violation_is_not_its_cause() {
        let fault = |id: u32| {
            let mut fault = StoredFault::default();
            (fault.record.id, fault.record.started_at_ns) = (id, Some(10 * u64::from(id)));
            fault
        };
        let named = |found_ns| {
            let needed = Needed::new(&[2, 3], false, found_ns, [1, 2, 3].map(fault).into());
            (needed.ids, needed.are_later)
        };
        assert_eq!(
            [named(35), named(25), named(15)],
            [(vec![2, 3], false), (vec![2], false), (vec![], true)]
        );
    }
}
