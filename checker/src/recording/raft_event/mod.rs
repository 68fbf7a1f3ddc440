//! Raft events: what a node did, according to its status, its log or its trace.
//!
//! Every source is converted to one type, [`RaftEvent`], whose fields are all optional. The checks
//! of Raft's invariants, the fault triggers and the statistics read only that type. The runner
//! stores each event as an [`EventRecord`], and the target's [`EventSources`] beside them.
//! docs/events.md describes the events for users.

mod assertion;
mod bundled;
mod event;
mod kind;
pub(crate) mod parse;
pub(crate) mod problem;
mod reduction;
mod sources;

pub use assertion::{Assertion, AssertionKind};
pub use event::{EventRecord, RaftEvent, Source};
pub use kind::EventKind;
pub use parse::{EventError, LINE_BYTES_MAX, NodeIds, node_number};
pub use reduction::Reduction;
pub use sources::{EventSources, Guarantee};
