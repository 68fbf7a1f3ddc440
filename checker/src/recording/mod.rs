//! What a run records besides its history: faults, observations of the nodes, and Raft events.
//!
//! The runner writes these types, [`crate::run`] checks them, and [`crate::store`] puts them in files.

#[doc(hidden)]
pub mod attempt;
pub mod bounds;
pub(crate) mod cluster_fact;
pub(crate) mod coordination;
pub(crate) mod crash_point;
pub(crate) mod examination;
pub(crate) mod exit;
pub mod fact;
pub mod fault;
pub(crate) mod legacy;
pub(crate) mod member_change;
pub(crate) mod node_set;
pub mod observation;
pub(crate) mod promise;
pub mod raft_event;
#[doc(hidden)]
pub mod response;
pub(crate) mod skip;
pub(crate) mod spans;
pub mod starvation;
pub(crate) mod statement;
pub(crate) mod stored_fault;
pub mod target;
pub(crate) mod vitals;
