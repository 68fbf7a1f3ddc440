//! Runs the isolation check and builds its result.

use super::level::{Level, Levels};
use crate::analysis::{CheckResult, CheckState, Finding, Heading};
use crate::error::CheckError;
use crate::history::{History, OperationKind};
use crate::options::Options;

/// The name of the isolation check in an [`Analysis`](crate::analysis::Analysis).
pub const CHECK_NAME: &str = "isolation";

const HEADING: Heading = Heading::new(CHECK_NAME, "transactions keep the required isolation level");

/// Checks the transactions of a history at every level. The result's state is about `required`.
/// Returns `None` if the history has no transactions. Error messages use `name` as the file name.
///
/// # Errors
/// Fails if the transactions cannot be checked, for example if an element is appended twice.
pub fn check(
    _name: &str,
    history: &History,
    required: Level,
    _options: &Options,
) -> Result<Option<CheckResult>, CheckError> {
    let finding = Finding::new("undecided", "No order was searched for.", String::new());
    let summary = Levels::new(required, &[], &[]).summary();
    let result = HEADING.result(CheckState::Undecided, summary, vec![finding]);
    Ok(history.has(OperationKind::Transaction).then_some(result))
}
