//! Checks the assertions that a server evaluates itself, through an Antithesis SDK.

use std::collections::BTreeMap;

use whitewater_history::internal::{Assessment, Heading, Remedy, SHOWN_MAX, grouped};

use super::finding::Findings;
use super::needs::Need;
use super::node::Line;
use super::{Check, CheckSummary};
use crate::recording::raft_event::{Assertion, AssertionKind, EventKind};

/// None of the server's own assertions fails.
const ASSERTIONS: Heading = Heading::new("assertions", "the server's own assertions hold");

/// The number of distinct assertions that are tracked. Failures of further ones are still reported.
const ASSERTIONS_MAX: usize = 10_000;

/// Lists the server's assertions that should have held at least once but never did, as not tested.
const COVERAGE: Heading = Heading::new(
    "assertion-coverage",
    "the run reaches the states that the server's assertions name",
);

/// No `always` assertion fails, and no `unreachable` one is reached.
#[derive(Debug, Default)]
pub(crate) struct Assertions {
    /// By kind and message, which is how the SDKs identify an assertion.
    known: BTreeMap<(AssertionKind, String), Known>,
}

#[derive(Debug, Default)]
struct Known {
    location: String,
    has_held: bool,
    has_failed: bool,
}

impl Check for Assertions {
    fn needs(&self) -> &'static [Need] {
        &[Need(&[], &[(EventKind::Assertion, &[])])]
    }

    fn needs_trace(&self) -> bool {
        false
    }

    fn summary(&self) -> CheckSummary {
        // The server's text must not pass through the template, so only numbers go in here.
        let could_fail = self.known.iter().filter(|((kind, _), known)| match kind {
            AssertionKind::Sometimes | AssertionKind::Reachable => false,
            AssertionKind::Unreachable => true,
            _ => known.has_held || known.has_failed,
        });
        let counts = [could_fail.count() as u64, self.known.len() as u64];
        let idle = [
            "the server evaluated no assertion that can fail",
            "a server with Antithesis SDK assertions; see docs/events.md",
        ];
        let summary = match self.known.len() {
            ..ASSERTIONS_MAX => "{} of {} assertions could have failed",
            _ => {
                "{} of the first {} assertions could have failed; of further ones, only failures count"
            }
        };
        CheckSummary::new(ASSERTIONS)
            .exercised_if(counts[0] > 0, idle)
            .needing(Remedy::Assertions)
            .with_summary(summary, &counts)
    }

    fn on_line(&mut self, _line: &Line<'_>, _found: &mut Findings) {}

    fn on_assertion(&mut self, line: &Line<'_>, assertion: &Assertion, found: &mut Findings) {
        let Assertion { kind, message, location, condition, details } = assertion;
        let key = (*kind, message.clone());
        let mut is_new = assertion.is_violated();
        if self.known.len() < ASSERTIONS_MAX || self.known.contains_key(&key) {
            let known = self.known.entry(key).or_default();
            known.location.clone_from(location);
            is_new &= !known.has_failed;
            known.has_failed |= assertion.is_violated();
            known.has_held |= *condition == Some(true);
        }
        if !is_new {
            return;
        }
        let (anomaly, headline, what) = match kind {
            AssertionKind::Unreachable => (
                "unreachable-reached",
                "A server reached code that it asserts is unreachable.",
                "was reached",
            ),
            _ => ("assertion-failed", "An assertion in the server failed.", "failed"),
        };
        let node = line.record.node;
        let mut explanation =
            format!("The assertion \"{message}\" at {location} {what} on n{node}.");
        if !details.is_empty() {
            explanation.push_str(&format!(" Its details are {details}."));
        }
        found.add(line.draft(anomaly, headline, explanation, &[]));
    }

    /// Lists the assertions that had to hold at least once, but never did.
    fn untested(&self) -> Option<Assessment> {
        use AssertionKind::{Always, Reachable, Sometimes};
        let untested = self.known.iter().filter(|((kind, _), known)| {
            matches!(kind, Always | Sometimes | Reachable) && !known.has_held && !known.has_failed
        });
        let count = untested.clone().count();
        let shown = untested.take(SHOWN_MAX);
        let mut names: Vec<String> = shown
            .map(|((_, message), known)| format!("\"{message}\" at {}", known.location))
            .collect();
        if count > SHOWN_MAX {
            names.push(format!("and {} more", grouped((count - SHOWN_MAX) as u64)));
        }
        let why = format!("these assertions never held: {}", names.join(", "));
        (count > 0).then(|| COVERAGE.not_exercised(&why, "a longer run, or other faults"))
    }
}
