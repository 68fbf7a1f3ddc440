//! Tests of the crate's public API. They form one binary, because each binary has to link the
//! whole crate.

mod ambiguities;
mod constructed;
mod counters;
mod explanations;
mod foreign;
mod mappings;
mod models;
mod order;
mod parsers;
mod public_histories;
mod records;
mod sense;
mod transaction_forms;
mod transactions;
mod unused_input;
mod values;
mod written;

use std::io::Cursor;

use whitewater_history::analysis::Analysis;
use whitewater_history::{CheckError, HistoryReport, Options, check_reader};

/// Checks a history given as text.
fn check_text(text: &str, options: &Options) -> Result<(Analysis, HistoryReport), CheckError> {
    check_reader("file", Box::new(Cursor::new(text.as_bytes().to_vec())), options)
}
