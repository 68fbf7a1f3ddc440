//! Parses and validates target files, the TOML files that describe a third-party server.
//!
//! Nothing here starts a process or sends a request. The keys are declared in `keys/`, and the
//! other modules read them and check that they fit together.
//!
//! Every value is validated while it is parsed: in a file
//! that was accepted, every placeholder can be expanded, every regular expression compiles, and the
//! client and status sections are complete. Only running the server shows whether the file is also
//! correct.

mod admin;
mod choices;
mod client;
pub(crate) mod coordination;
mod document;
mod error;
mod events;
mod exchange;
#[cfg(feature = "grpc")]
mod grpc;
mod hosts;
pub(crate) mod keys;
pub(crate) mod known;
mod merge;
mod notation;
mod plain;
mod policy;
#[cfg(feature = "postgres")]
mod postgres;
mod reader;
mod request;
mod setup;
mod status;
mod text_values;
mod unused;

pub(crate) use admin::{FaultRequests, MembersSource, SNAPSHOT};
pub(crate) use client::{ClientSection, DELETE, READ_LOCAL, SESSION_WORDS, TXN};
pub(crate) use document::{BuildSection, read_without_client};
pub use document::{SCHEMA, TargetFile, from_toml, read};
pub use error::{FileError, suggest_names};
pub(crate) use events::LinePattern;
pub use keys::EtcdReads;
pub(crate) use keys::NUMBER_FIELDS;
pub(crate) use merge::read_merged;
pub(crate) use notation::{Arguments, Pattern, PatternError};
#[cfg(feature = "postgres")]
pub(crate) use postgres::{PostgresSection, Statement};
#[cfg(feature = "grpc")]
pub(crate) use request::GRPC_CODES;
pub(crate) use request::{
    Before, Capture, ErrorClass, ErrorRule, Exchange, Extractor, RequestTemplate, Rule,
};
pub(crate) use setup::service_port;
pub(crate) use status::{StatusSource, WireStatus};

#[doc(hidden)]
pub use crate::compat::description::*;
