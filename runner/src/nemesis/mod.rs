//! Fault injection, for both real processes and the simulator.
//!
//! A plan names faults from the [`catalogue`]. Each is *resolved* at injection time, by a pure
//! function from the cluster's state (such as the current leader) to a list of acts. The
//! [`Injector`] executes the plan and records the effects, and an [`action`] executes or undoes
//! each act. [`InForce`] tracks the active acts, so that faults can overlap and everything can be
//! undone at any time.
//!
//! None of these do any I/O. They work through a [`Ground`], which is either a [`Field`] of real
//! processes and proxies, or the simulator.

mod act;
mod action;
mod catalogue;
mod ground;
mod injector;
mod moment;
mod real;
#[cfg(test)]
mod tests;
mod trigger;

pub(crate) use act::{DiskFault, InForce, ProcessState, Wanted, Way};
pub(crate) use action::Mender;
pub(crate) use catalogue::{
    Aim, FAMILIES, Family, Fault, Needs, PARTITION, POWER_STRICT, SWAP, SWAP_NEXT,
    default_argument, default_families, families_of, family, family_names, find, lacking,
    uncut_argument,
};
#[cfg(test)]
pub(crate) use catalogue::{KILL, MEMBERSHIP};
pub(crate) use ground::Ground;
pub(crate) use injector::{Injector, Note};
pub(crate) use moment::{Moment, Traffic, What};
pub(crate) use real::Field;
pub(crate) use trigger::{On, PlannedFault, Trigger};
