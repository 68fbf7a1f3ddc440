//! Command-line flags that several commands share.

mod explicit;
mod from_toml;
mod run;

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use clap::Args;
use whitewater_engine::store::Store;

pub(crate) use explicit::{Arity, ExplicitFlags, Flag};
pub(crate) use from_toml::{configurable, find};
pub(crate) use run::{
    DETERMINISTIC_RATE, PLAN_FLAGS, RUN, RunArguments, SERVER_FLAGS, SHRINK_BUDGET, arguments,
};
pub(crate) use whitewater_engine::run::CANARY;
pub(crate) use whitewater_schedule::plan::for_target::NO_FAULTS;
pub(crate) use whitewater_schedule::timing::parse_duration as duration;

/// The location of stored runs.
#[derive(Clone, Debug, Args)]
pub(crate) struct StoreArguments {
    /// Folder that holds the run folders
    #[arg(
        long,
        env = "WHITEWATER_RUNS_DIR",
        default_value = "runs",
        value_name = "DIR",
        help_heading = "Output"
    )]
    pub(crate) runs_dir: PathBuf,
}

impl StoreArguments {
    pub(crate) fn open(&self) -> Store {
        Store::new(self.runs_dir.clone())
    }

    pub(crate) fn containing(run: &Path) -> Self {
        Self { runs_dir: run.parent().unwrap_or(run).to_owned() }
    }
}

/// Parse errors of the standard library, each with its replacement.
const REASONS: [(&str, &str); 7] = [
    ("invalid digit found in string", "expected a whole number, 0 or more"),
    ("cannot parse integer from empty string", "expected a whole number, 0 or more"),
    ("number too large to fit in target type", "expected a smaller number"),
    ("number too small to fit in target type", "expected a whole number, 0 or more"),
    ("invalid float literal", "expected a number"),
    ("cannot parse float from empty string", "expected a number"),
    ("invalid socket address syntax", "expected an address and a port such as 127.0.0.1:7101"),
];

/// Replaces the standard library's parse errors in `text` with messages that say which input was
/// expected.
pub(crate) fn reword_parse_error(text: &str) -> String {
    REASONS.iter().fold(text.to_owned(), |result, (theirs, ours)| result.replace(theirs, ours))
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum SeedsError {
    #[error("expected a seed such as 17, or a range such as 1..200")]
    Syntax,
    #[error("the range {text} is empty; put the lower seed first")]
    Empty { text: String },
}

/// Parses a seed or a range of seeds.
pub(crate) fn seeds(text: &str) -> Result<RangeInclusive<u64>, SeedsError> {
    let wrong = |_| SeedsError::Syntax;
    let (from, to) = text.split_once("..").unwrap_or((text, text));
    let (from, to) = (from.parse().map_err(wrong)?, to.parse().map_err(wrong)?);
    if from > to {
        return Err(SeedsError::Empty { text: text.to_owned() });
    }
    Ok(from..=to)
}
