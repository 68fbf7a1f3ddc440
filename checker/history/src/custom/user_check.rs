//! Turns the result of a user's own check over the history into a check result.

use std::collections::BTreeSet;

use super::adapter::catch_panic;
use super::call::Call;
use super::explain::slug;
use crate::analysis::{CheckResult, CheckState, Finding, SHOWN_MAX, Witness, WitnessFile};
use crate::linear::witness;
use crate::sorting::SharedSort;

/// The names of users' checks start with this, so that they never clash with built-in ones.
pub const CHECK_PREFIX: &str = "custom-";

/// A problem that a user's check found in the history.
#[derive(Clone, Debug, PartialEq)]
pub struct Violation {
    message: String,
    calls: Vec<Call>,
}

impl Violation {
    /// A violation with a message that says what is wrong, and the calls that show it. The report
    /// draws these calls on a time axis.
    pub fn new<'a>(
        message: impl Into<String>,
        calls: impl IntoIterator<Item = &'a Call>,
    ) -> Violation {
        Violation { message: message.into(), calls: calls.into_iter().cloned().collect() }
    }

    fn finding(mut self, check: &str) -> Finding {
        self.calls.order_by_key(|call| (call.invoked_at_ns, call.line));
        self.calls.dedup();
        let calls = &self.calls;
        let shown = calls[calls.len().saturating_sub(witness::SHOWN_MAX)..].iter().enumerate();
        let witness = Witness {
            operations: shown.map(|(at, call)| call.in_witness(witness::label(at), true)).collect(),
            file: WitnessFile {
                operations: calls.iter().map(Call::id).collect(),
                ..WitnessFile::default()
            },
            ..Witness::default()
        };
        let keys: BTreeSet<&String> = calls.iter().map(|call| &call.key).collect();
        let nodes: BTreeSet<&String> = calls.iter().flat_map(|call| &call.node).collect();
        let headline = format!("The test's check “{check}” failed.");
        Finding {
            key: keys
                .first()
                .filter(|key| keys.len() == 1 && !key.is_empty())
                .map(|it| it.to_string()),
            at_ns: calls.iter().map(|it| it.completed_at_ns.unwrap_or(it.invoked_at_ns)).max(),
            nodes: nodes.into_iter().cloned().collect(),
            witness: (!calls.is_empty()).then_some(witness),
            ..Finding::new("failed", &headline, self.message)
        }
    }
}

/// Runs a user's check over the calls of a history. It holds if `check` returns no violation, and
/// is an error if `check` panics.
///
/// `name` states the invariant. For `tokens increase`, the result's name is
/// `custom-tokens-increase`.
pub fn check_with(
    name: &str,
    calls: &[Call],
    check: impl FnOnce(&[Call]) -> Vec<Violation>,
) -> CheckResult {
    let (state, found, findings) = match catch_panic(|| check(calls)) {
        Ok(violations) if violations.is_empty() => (CheckState::Holds, 0, Vec::new()),
        Ok(violations) => {
            let count = violations.len();
            let listed = violations.into_iter().take(SHOWN_MAX);
            (CheckState::Broken, count, listed.map(|it| it.finding(name)).collect())
        }
        Err(message) => {
            let headline = format!("The test's check “{name}” panicked.");
            let explanation = format!(
                "The panic was: {message}. To report a problem in the history, return a violation."
            );
            (CheckState::Error, 1, vec![Finding::new("check-panicked", &headline, explanation)])
        }
    };
    CheckResult {
        name: format!("{CHECK_PREFIX}{}", slug(name)),
        title: name.to_owned(),
        state,
        verdict: state.verdict(),
        summary: format!("{} operations", crate::numbers::grouped(calls.len() as u64)),
        exercise: None,
        unlisted: (found - findings.len()) as u64,
        findings,
    }
}
