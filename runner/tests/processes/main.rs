//! End-to-end tests of the binary with real processes: full runs, mutants and user errors.

#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod bench;
mod ci_jobs;
mod cli;
mod comparison;
mod errors;
mod evidence;
mod builtin_targets;
mod misbehaviour;
mod harness;
mod interrupted;
mod journal;
mod json_fields;
mod library;
mod maelstrom;
mod mutants;
mod requirements;
mod campaign;
mod playground;
mod power;
mod run;
mod sim;
mod sql;
mod stores;
mod real_and_simulated;
mod wrapper;
