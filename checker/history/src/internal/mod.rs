//! Items that only Whitewater's own crates use. They may change in any release.

pub mod written;

/// Decides what a response means.
pub mod response {
    pub use crate::check::responses::{
        HEADING, QUOTED_MAX, WRONG_PREVIOUS, answered, with_wrong_previous,
    };
    pub use crate::response::{ErrorClass, Expects, Meaning, Response, Shown, classify};
}

pub use crate::analysis::advice::{Advice, Remedy, Setting, StartedBy};
pub use crate::analysis::assessment::{
    AFTER_KNOWN, Assessment, CRASHES, Cause, Heading, Problem, SHOWN_MAX, UNEXPLAINED,
    class_signature, conclude, is_violation_class,
};
pub use crate::analysis::crash::{Crash, is_date_word, place_and_words, readable, source_place};
pub use crate::analysis::legacy::{
    BUSY, crash, crash_line, further_crash_lines, is_cause, is_record_line, is_still_running,
    is_stored,
};
pub use crate::analysis::occurrences::{NodeOccurrences, Occurrences};
pub use crate::check::guarantees::{Guarantees, Reads};
pub use crate::check::{HEADING, canary, check_guarantee, in_pool};
pub use crate::custom::call::numbered_calls;
pub use crate::custom::check::assess as assess_model;
pub use crate::error::without_location;
pub use crate::history::read::formats::records::mapping::{Mapping, MappingError};
pub use crate::history::read::skim::{ClientEvent, Skimmer};
pub use crate::history::read::typed::{TypedLine, TypedLines, ensure_memory};
pub use crate::history::read::{read_file, read_mapped, read_mapped_from};
pub use crate::linear::context::Effect;
pub use crate::numbers::{MILLISECOND, grouped, seconds, times};
pub use crate::sorting::SharedSort;
pub use crate::txn::check::assess as assess_transactions;

/// The name of the check that holds the known findings.
pub const KNOWN: &str = crate::analysis::KNOWN;

/// The name under which Whitewater stores a history.
pub const FILE_NAME: &str = crate::event::FILE_NAME;

/// The newest format of a history.
pub const SCHEMA_VERSION: u32 = crate::event::SCHEMA_VERSION;

/// Opens files that may be compressed.
pub mod file {
    pub use crate::history::read::file::{Plain, compressed, pipe, text, text_of, uncompressed};
}

/// The bytes of memory that this machine, or this container, has left.
pub fn free_memory() -> Option<u64> {
    let limits = crate::linear::search::headroom::limits().into_iter();
    limits.filter(|(limit, _)| !limit.is_rlimit()).map(|(_, left)| left).min()
}
