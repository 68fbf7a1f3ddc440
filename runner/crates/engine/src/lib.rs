//! Executes one run against real processes. The command line and the library both call it.
//!
//! [`run`] executes a plan: it starts the servers ([`cluster`]) behind proxies ([`proxy`]), runs
//! [`clients`], injects faults ([`nemesis`]), polls the nodes ([`observe`]) and records
//! everything ([`record`], [`store`]). `whitewater-checker` then checks the run folder, and
//! `whitewater-reports` renders the results.
//!
//! The engine does not print, exit, handle signals or parse flags. Its modules depend on each other in one
//! direction, in the order that the test `the_runners_modules_are_layered` lists.
//!
//! This crate is a part of `whitewater`, and any release may change it.

#![doc(hidden)]
#![cfg_attr(
    not(feature = "cli"),
    allow(dead_code, unused_imports, reason = "only the command line uses a part of the engine")
)]

pub mod clients;
pub mod cluster;
pub mod error;
pub mod machine;
pub mod nemesis;
pub mod node_log;
pub mod observe;
pub(crate) mod polling;
pub mod proxy;
pub mod record;
pub mod reproducer;
pub mod run;
pub mod store;
pub mod version;

#[cfg(test)]
whitewater_redirect::call_before_main!(machine::subprocess::perform_role);
