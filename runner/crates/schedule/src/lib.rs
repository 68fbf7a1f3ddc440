//! Decides which faults a run injects, and when. It starts no process and opens no socket.
//!
//! A [`plan`] follows from a seed or from a [`program`], and the [`nemesis`] executes it on any backend.
//!
//! This crate is a part of `whitewater`, and any release may change it.

#![doc(hidden)]

pub mod cluster;
pub mod nemesis;
pub mod plan;
pub mod program;
pub mod rng;
pub mod timing;
pub mod workload;
