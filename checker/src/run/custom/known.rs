//! Checks a user's model past the violations that are known.

use std::time::Instant;

use whitewater_history::Options;
use whitewater_history::analysis::CheckResult;
use whitewater_history::custom::{Call, Model};
use whitewater_history::internal::{Assessment, assess_model};

use crate::run::ranking::{KnownFinding, look_past};

/// Like [`whitewater_history::custom::check_model`], but goes on past the violations that are `known`.
pub fn check_model_past_known<M: Model>(
    model: &M,
    calls: &[Call],
    known: &[KnownFinding],
    options: &Options,
) -> CheckResult {
    let end = Instant::now() + options.budget;
    let check = look_past(assess_model(model, calls, options), known, end, |ignored, budget| {
        let relax = |call: &Call| match ignored.contains(&(call.process, call.invoked_at_ns)) {
            true => call.without_outcome(),
            false => call.clone(),
        };
        let calls: Vec<Call> = calls.iter().map(relax).collect();
        Some(assess_model(model, &calls, &Options { budget, ..options.clone() }))
    });
    // The stored result has no classes for what it only counts, so it lists every violation.
    let listed_max = check.listed_max.filter(|_| known.is_empty());
    Assessment { listed_max, ..check }.into_result()
}
