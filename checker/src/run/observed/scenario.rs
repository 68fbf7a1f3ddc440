//! The `scenario` check: the assertions in a test's script held.

use whitewater_history::analysis::{CheckState, Finding};
use whitewater_history::history::History;
use whitewater_history::internal::{Assessment, Heading};

/// The name of the check, and of the nemesis event that records how the script ended.
pub const SCENARIO: &str = "scenario";
/// The assertions of a scripted test hold. Other runs do not have this check.
const HEADING: Heading = Heading::new(SCENARIO, "the scenario's assertions hold");

/// `None` unless a script has returned or panicked.
pub(super) fn scenario(history: Option<&History>) -> Option<Assessment> {
    let (_, end) = history?.nemesis.iter().find(|(_, event)| event.f == SCENARIO)?;
    let Some(message) = end.value["failure"].as_str() else {
        return Some(HEADING.holds("the script ran to its end".to_owned()));
    };
    let message = message.split_whitespace().collect::<Vec<_>>().join(" ");
    let finding = Finding::new(
        "failed",
        "An assertion of the scenario failed.",
        format!("The script panicked with “{message}”."),
    );
    let finding = Finding { at_ns: Some(end.time_ns), ..finding };
    Some(HEADING.result(CheckState::Broken, "the script panicked".to_owned(), vec![finding]))
}
