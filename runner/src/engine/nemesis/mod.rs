//! Fault injection, for both real processes and the simulator.
//!
//! A plan names faults from the [`catalogue`]. Each is *resolved* at injection time, by a pure
//! function from the cluster's state (such as the current leader) to a list of acts. The
//! [`Interpreter`] executes the plan and records the effects, and an [`execution`] applies or undoes
//! each act. [`ActiveActs`] tracks the active acts, so that faults can overlap and everything can be
//! undone at any time.
//!
//! None of these do any I/O. They work through a [`FaultBackend`], which is either a [`RealBackend`] of real
//! processes and proxies, or the simulator.

mod act;
mod active_fault;
mod backend;
mod catalogue;
mod execution;
mod footprint;
pub(crate) mod grid;
mod interpreter;
mod membership;
mod outage_wait;
mod real;
mod recovery;
mod roles;
mod statement;
mod supervisor;
#[cfg(test)]
mod tests;
mod tree;
mod trigger;
mod trigger_event;

pub(crate) use act::{ActiveActs, DesiredState, DirectedLink};
pub(crate) use active_fault::FaultUpdate;
pub(crate) use backend::{AdminError, AdminResponse, BackendError, FaultBackend};
pub(crate) use catalogue::{
    CUSTOM, DISK, FAMILIES, Family, Fault, FaultSupport, KILL, LINK, MEMBERSHIP, PARTITION,
    POWER_STRICT, REPLACE, Requirement, SWAP, SWAP_NEXT, TRANSFER, Targeting, default_argument,
    default_families, effects, families_by_default, family, family_names, find,
    replacement_omitted_reason, signal_only_argument, slugs, unsupported_reason, voters_min,
    without_replacements,
};
pub(crate) use execution::Healer;
pub(crate) use interpreter::{Interpreter, RETRIES_MAX};
pub(crate) use outage_wait::LivenessDemand;
pub(crate) use real::RealBackend;
pub(crate) use roles::Role;
pub(crate) use statement::{PICK_END, Statement, UntilFailover, WAIT};
pub(crate) use tree::{Block, Step, renumber};
pub(crate) use trigger::{Trigger, TriggerError, TriggerKind};
pub(crate) use trigger_event::{BurstDetector, TriggerEvent, TriggerEventKind};
