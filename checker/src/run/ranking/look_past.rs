//! Checks a history again without its known violations, because they can hide others.
//!
//! A check of a history stops at the first violation on a key, or at the weakest violated isolation
//! level. If every violation that it found is known, the operations that prove them are given an
//! unknown outcome, and the check runs again. That only allows more orders, so whatever it then
//! finds is a violation in the real history too. If this does not finish within the budget,
//! the check is undecided.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use whitewater_history::internal::{Assessment, Problem, UNEXPLAINED, times};

use super::known::{KnownFinding, has_only_known_violations, is_known, may_hide_others};

/// Operations, each as its process and the time of its invocation.
pub(crate) type Operations = BTreeSet<(u64, u64)>;

/// Completes `check` with what its known violations hide. `again` repeats the check within the
/// given time and without the outcomes of the given operations. It returns `None` if it cannot.
pub(crate) fn look_past(
    mut check: Assessment,
    known: &[KnownFinding],
    end: Instant,
    mut again: impl FnMut(&Operations, Duration) -> Option<Assessment>,
) -> Assessment {
    let is_all_known = is_known(known, &check.name);
    let (mut earlier, mut ignored, mut rounds) = (Vec::new(), Operations::new(), 0);
    while has_only_known_violations(&check, known) {
        // If any violation would be known, only an undecided key is worth more time.
        if is_all_known
            && check.findings.iter().all(|it| it.is_violation() || it.anomaly == UNEXPLAINED)
        {
            break;
        }
        let before = ignored.len();
        ignored.extend(check.findings.iter().filter(|it| it.is_violation()).flat_map(proof));
        let time = end.saturating_duration_since(Instant::now());
        let can_go_on = ignored.len() > before && !time.is_zero();
        let Some(next) = can_go_on.then(|| again(&ignored, time)).flatten() else {
            let reason = match time.is_zero() {
                true => {
                    "The budget ran out before the rest of the history was checked without them"
                }
                false => "The rest of the history could not be checked without them",
            };
            check.findings.extend((!is_all_known).then(|| may_hide_others(&check.name, reason)));
            break;
        };
        let found = std::mem::replace(&mut check.findings, next.findings);
        earlier.extend(found.into_iter().filter(Problem::is_violation));
        check.findings.iter_mut().for_each(|problem| explain_ignored(problem, &ignored));
        (check.counted, rounds) = (next.counted, rounds + 1);
    }
    if rounds > 0 {
        check.summary += &format!(", checked again {} past known violations", times(rounds));
        check.findings.splice(..0, earlier);
    }
    check
}

fn proof(problem: &Problem) -> impl Iterator<Item = (u64, u64)> {
    let operations = problem.witness.iter().flat_map(|witness| &witness.operations);
    operations.filter(|it| it.essential).map(|it| (it.process, it.invoked_at_ns))
}

/// Says why a witness shows an unknown outcome where the history has a known one.
fn explain_ignored(problem: &mut Problem, ignored: &Operations) {
    let operations = problem.witness.iter().flat_map(|witness| &witness.operations);
    let own = operations.filter(|it| ignored.contains(&(it.process, it.invoked_at_ns)));
    let labels = own.map(|it| it.label.as_str()).collect::<Vec<_>>().join(", ");
    if !labels.is_empty() {
        problem.explanation += &format!(
            " The outcome of {labels} was ignored, because it is part of a known violation."
        );
    }
}
