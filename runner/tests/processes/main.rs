//! End-to-end tests of the binary with real processes: full runs, mutants and user errors.

#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod bench;
mod ci_jobs;
mod cli;
mod comparison;
mod errors;
mod evidence;
mod finished;
mod habits;
mod harness;
mod interrupted;
mod journal;
mod json_fields;
mod library;
mod maelstrom;
mod mutants;
mod needs;
mod night;
mod playground;
mod power;
mod run;
mod sim;
mod sql;
mod stores;
mod two_worlds;
mod wrapper;
