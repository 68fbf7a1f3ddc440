//! Withdraws the results of the isolation check that a history has too little information for.

use crate::analysis::{Assessment, CheckState, Finding};
use crate::history::History;
use crate::txn::level::{Isolation, Level, Levels, Timing};

/// Without invocations, all transactions were treated as concurrent. A violation stands, but an
/// order that was found proves nothing about real time.
pub(super) fn without_real_time(check: Assessment, history: &History) -> Assessment {
    let Some(before) = check.levels.clone().filter(|_| history.lacks_invocations) else {
        return check;
    };
    let Levels { required, mut holds, violated, .. } = before;
    let held = holds.contains(&required);
    holds.retain(|level| level.timing() < Timing::RealTime);
    let check = Assessment { levels: Some(Levels::new(required, &holds, &violated)), ..check };
    let Some(weaker) = holds.iter().rfind(|it| held && required.implies(**it)) else {
        return check;
    };
    let headline = "The history has no invocations, so real time cannot be checked.";
    let explanation = format!(
        "{required} depends on when each transaction began. Record the invocations, or use \
         --consistency {weaker}, which holds."
    );
    let finding = Finding::new("no-invocations", headline, explanation);
    check.with_undecided((*weaker != required).then_some(finding))
}

/// Read uncommitted lets a read see a failed attempt instead of the retry that the check assumed.
/// A violation of that level therefore stands only if it needs no retried value. `violated` returns
/// the levels that another history violates.
pub(super) fn with_dirty_reads(
    check: Assessment,
    history: &History,
    violated: impl FnOnce(&History) -> Vec<Level>,
) -> Assessment {
    let is_weak = |level: &Level| level.isolation() == Isolation::Uncommitted;
    let Some(mut levels) = check.levels.clone().filter(|it| it.violated.iter().any(is_weak)) else {
        return check;
    };
    let Some(certain) = history.without_retried_values().as_ref().map(violated) else {
        return check;
    };
    let was_violated = levels.violated.contains(&levels.required);
    levels.violated.retain(|level| !is_weak(level) || certain.contains(level));
    let is_withdrawn = was_violated && !levels.violated.contains(&levels.required);
    let levels = Some(Levels::new(levels.required, &levels.holds, &levels.violated));
    if !is_withdrawn {
        return Assessment { levels, ..check };
    }
    let headline = "The verdict depends on whether reads saw a failed transaction or its retry.";
    let explanation = "Both wrote the same value, and this level allows a read of either. Use each \
                       value only once for a key, even in a retry.";
    let (state, findings, counted) = (CheckState::Holds, Vec::new(), Default::default());
    Assessment { state, findings, counted, levels, ..check }.with_undecided([Finding::new(
        "retried-value",
        headline,
        explanation.to_owned(),
    )])
}
