//! Tests of the checker's public API. They form one binary, because each binary has to link the
//! whole checker.

mod ambiguities;
mod constructed;
mod counters;
mod endings;
mod explanations;
#[path = "foreign/main.rs"]
mod foreign;
mod models;
mod not_exercised;
mod order;
mod parsers;
mod promises;
mod public_histories;
#[path = "raft/main.rs"]
mod raft;
mod records;
mod sense;
mod transaction_forms;
mod transactions;
mod unused_input;
mod values;
mod written;

use std::io::Cursor;

use whitewater_checker::analysis::Analysis;
use whitewater_checker::{CheckError, HistoryReport, Options, check_reader};

/// Checks a history given as text.
fn check_text(text: &str, options: &Options) -> Result<(Analysis, HistoryReport), CheckError> {
    check_reader("file", Box::new(Cursor::new(text.as_bytes().to_vec())), options)
}
