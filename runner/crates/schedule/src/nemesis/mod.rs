//! Fault injection, for both real processes and the simulator.
//!
//! A plan names faults from the [`catalogue`]. Each is *resolved* at injection time, by a pure
//! function from the cluster's state (such as the current leader) to a list of acts. The
//! [`Interpreter`] executes the plan and records the effects, and an [`execution`] applies or undoes
//! each act. [`ActiveActs`] tracks the active acts, so that faults can overlap and everything can be
//! undone at any time.
//!
//! None of these do any I/O. They work through a [`FaultBackend`], which is either the engine's backend of real
//! processes and proxies, or the simulator.

mod act;
mod active_fault;
mod backend;
mod catalogue;
mod execution;
mod footprint;
pub mod grid;
mod in_turn;
mod interpreter;
mod membership;
mod outage;
mod recovery;
mod roles;
mod statement;
mod supervisor;
#[cfg(test)]
mod tests;
mod tree;
mod trigger;
pub mod trigger_event;

pub use act::{ActiveActs, DesiredState, DirectedLink};
pub use active_fault::FaultUpdate;
pub use backend::{
    AdminError, AdminResponse, BackendError, FaultBackend, StopLimit, admin_request,
};
pub use catalogue::{
    CUSTOM, FAMILIES, Family, Fault, FaultSupport, KILL, MEMBERSHIP, PARTITION, POWER_STRICT,
    REPLACE, Requirement, SWAP, TRANSFER, Targeting, default_argument, default_families, effects,
    families_by_default, family, family_names, find, replacement_omitted_reason,
    signal_only_argument, slugs, unsupported_reason,
};
pub(crate) use catalogue::{DISK, LINK, SWAP_NEXT, voters_min, without_replacements};
pub use execution::Healer;
pub use in_turn::place_in_turn;
pub use interpreter::{Interpreter, RETRIES_MAX};
pub use outage::LivenessDemand;
pub use recovery::RecoveryGoal;
pub use roles::Role;
pub(crate) use roles::Roles;
pub use statement::{PICK_END, Statement, UntilFailover, WAIT};
pub use supervisor::Supervisor;
pub(crate) use tree::renumber;
pub use tree::{Block, Sequence, Step};
pub(crate) use trigger::TriggerError;
pub use trigger::{Trigger, TriggerKind};
pub use trigger_event::{BurstDetector, TriggerEvent, TriggerEventKind};
