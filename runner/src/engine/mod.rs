//! Executes one run against real processes. The command line and the library both call it.
//!
//! [`run`] executes a [`plan`]: it starts the servers ([`cluster`]) behind proxies ([`proxy`]), runs
//! clients ([`workload`]), injects faults ([`nemesis`]), polls the nodes ([`observe`]) and records
//! everything ([`record`], [`store`]). `whitewater-checker` then checks the run folder, and
//! `whitewater-reports` renders the results.
//!
//! The engine does not print, exit, handle signals or parse flags. Its modules depend on each other in one
//! direction, in the order that the test `the_engines_modules_are_layered` lists.

pub(crate) mod cluster;
pub(crate) mod error;
pub(crate) mod machine;
pub(crate) mod nemesis;
pub(crate) mod node;
pub(crate) mod observe;
pub(crate) mod phases;
pub(crate) mod plan;
pub(crate) mod program;
pub(crate) mod proxy;
pub(crate) mod record;
pub(crate) mod reproducer;
pub(crate) mod rng;
pub(crate) mod run;
pub(crate) mod store;
pub(crate) mod timing;
pub(crate) mod workload;
