//! Parses and validates target files, the TOML files that describe a third-party server.
//!
//! Nothing here starts a process or sends a request. The keys are documented in `schema.json` for
//! editors and in the manual for people. Every value is validated while it is parsed: in a file
//! that was accepted, every placeholder can be expanded, every regular expression compiles, and the
//! client and status sections are complete. Only running the server shows whether the file is also
//! correct.

mod client;
mod document;
mod exchange;
mod flaw;
mod notation;
mod reader;
mod status;

pub(crate) use client::Client;
pub use client::EtcdReads;
pub(crate) use document::Build;
pub use document::{Description, SCHEMA, read, tables};
pub(crate) use exchange::{Ask, ErrorRule, Exchange, Means, Rule, Sign};
pub use flaw::{Flaw, those_there_are};
pub(crate) use notation::{Arguments, Pattern};
pub(crate) use status::{Status, WireStatus};
