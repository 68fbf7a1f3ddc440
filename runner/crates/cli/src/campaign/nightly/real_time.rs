//! Falls back to real time on a machine without deterministic mode, such as an arm64 laptop.
//!
//! A team shares one whitewater.toml between all its machines, so the file cannot make that choice.

use std::sync::LazyLock;

use whitewater_engine::machine::tracer;
use whitewater_engine::reproducer::Reproducer;
use whitewater_engine::reproducer::rule::Answer;

use crate::campaign::configuration::Scenario;
use crate::console::progress::print_error;

/// The settings that only a deterministic run accepts.
const DETERMINISTIC_KEYS: [&str; 3] = ["deterministic", "line_coverage", "line_coverage_path"];

/// Why this machine has no deterministic mode. It is tested only if the campaign asks for that mode.
static OBSTACLE: LazyLock<Option<String>> = LazyLock::new(|| {
    // Without a temporary folder no run can start, and the first one will say so.
    let folder = tempfile::tempdir().ok()?;
    let error = tracer::self_test(folder.path()).err()?;
    Some(format!("deterministic mode is not available: {error}"))
});

/// Moves a deterministic scenario to real time, with a warning, if this machine requires that.
pub(super) fn adapt(scenario: &mut Scenario) {
    if scenario.is_deterministic()
        && let Some(why) = &*OBSTACLE
    {
        scenario.settings.retain(|key, _| !DETERMINISTIC_KEYS.contains(&key.as_str()));
        print_error(&format!(
            "warning: scenario `{}` runs in real time, without exact replays or line coverage, because {why}",
            scenario.name
        ));
    }
}

/// Why a deterministic reproducer has to run in real time, if it has to.
pub(super) fn obstacle(reproducer: &Reproducer) -> Option<&'static str> {
    reproducer.deterministic.then(|| OBSTACLE.as_deref()).flatten()
}

/// A failure counts in either mode. Passes prove a fix only in the mode in which the bug's rate was measured.
pub(super) fn qualify(answer: Answer, obstacle: Option<&str>) -> Answer {
    match (answer, obstacle) {
        (Answer::Fixed, Some(why)) => Answer::CannotTell(format!(
            "it passed in real time, but its rate was measured in deterministic runs, and {why}"
        )),
        (answer, _) => answer,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_other_mode_can_show_a_failure_but_not_a_fix() {
        assert!(matches!(qualify(Answer::Fixed, Some("why")), Answer::CannotTell(_)));
        assert_eq!(qualify(Answer::SameFailure, Some("why")), Answer::SameFailure);
        assert_eq!(qualify(Answer::Fixed, None), Answer::Fixed);
    }
}
