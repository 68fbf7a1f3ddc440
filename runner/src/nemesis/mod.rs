//! Faults: what can be done to a cluster, and doing it, on real processes and in the simulator alike.
//!
//! A fault of the [`catalogue`] is planned by name and *resolved* when it strikes: who leads now, which
//! followers are there. Resolving is a pure function from what is known of the cluster to a list of
//! acts. The [`Injector`] carries a plan out and records what was seen; each act is carried out and undone by an
//! [`action`]; [`InForce`] holds what is in force, so that faults may overlap and everything can
//! be undone at any time. All of these decide only. What they do, and where they look, is a [`Ground`]: a [`Field`] of
//! processes and proxies, or a simulated world.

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
