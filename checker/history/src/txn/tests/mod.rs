//! Compares the checker with brute force on small histories, at every level.
//!
//! `WHITEWATER_RANDOM` sets the number of random histories, and `WHITEWATER_EXHAUSTIVE`
//! the total number of steps up to which all histories are tried.

pub(super) mod brute_force;
pub(super) mod case;
mod exhaustive;
pub(super) mod limits;
pub(super) mod random;
mod replay;
mod stale;

use std::collections::BTreeSet;

use super::{Level, check_transactions};
use crate::analysis::{CheckResult, CheckState, Finding};
use crate::internal::written::source;
use crate::linear::context::note;
use crate::options::Options;
use case::Case;

pub(super) fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().expect("a whole number"))
}

fn check_text(text: &str, level: Level) -> CheckResult {
    let history = source(text).history;
    let note = note(&history);
    check_transactions("test", &history, level, note.as_ref(), &Options::default())
        .unwrap()
        .result
        .into_result()
}

/// Asserts that every level agrees with brute force, and that every witness is valid. Returns the
/// names of the anomalies that violate `required`.
fn assert_agrees(case: &Case, required: Level) -> Vec<String> {
    let text = case.text(|_| true);
    let result = check_text(&text, required);
    let holding: Vec<Level> =
        Level::ALL.iter().copied().filter(|&level| brute_force::holds(case, level)).collect();
    if result.state == CheckState::NotExercised {
        assert_eq!(holding, Level::ALL, "{text}");
        return Vec::new();
    }
    let levels = result.levels().unwrap();
    assert_eq!((&levels.holds, &levels.undecided[..]), (&holding, &[][..]), "{text}{result:#?}");
    let state = if holding.contains(&required) { CheckState::Holds } else { CheckState::Broken };
    assert_eq!(result.state, state, "{text}");
    for finding in &result.findings {
        let cycle = finding.cycle().unwrap();
        assert!(cycle.violates.contains(&required), "{text}{finding:#?}");
        assert!(cycle.violates.iter().all(|level| !holding.contains(level)), "{text}{finding:#?}");
        assert!(
            cycle.edges.windows(2).all(|pair| pair[0].to == pair[1].from),
            "{text}{finding:#?}"
        );
        assert_eq!(cycle.is_closed(), cycle.edges.len() > 1, "{text}{finding:#?}");
        assert_witness_fails_alone(case, finding);
    }
    result.findings.into_iter().map(|finding| finding.anomaly).collect()
}

fn assert_witness_fails_alone(case: &Case, finding: &Finding) {
    let file = &finding.witness.as_ref().unwrap().file;
    let starts: BTreeSet<u64> = file.operations.iter().map(|id| id.invoked_at_ns).collect();
    let text = file.head(None) + &case.text(|txn| starts.contains(&txn.start));
    let level = file.note.model.as_ref().unwrap().parse().unwrap();
    let again = check_text(&text, level);
    assert_eq!(again.state, CheckState::Broken, "{text}{finding:#?}");
    let is_same = |other: &Finding| other.anomaly == finding.anomaly;
    assert!(again.findings.iter().any(is_same), "{text}{finding:#?}{again:#?}");
    if finding.cycle().unwrap().is_closed() && finding.anomaly != "lost-update" {
        let story = |it: &Finding| (it.explanation.clone(), it.cycle().unwrap().edges);
        assert_eq!(story(&again.findings[0]), story(finding), "{}{text}", case.text(|_| true));
    }
}
