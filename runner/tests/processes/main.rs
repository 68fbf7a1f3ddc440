//! The real binary with real processes: whole runs, mutants, and everything people do wrong.

#![expect(clippy::unwrap_used, reason = "what is missing here fails the test")]

mod bench;
mod cli;
mod comparison;
mod engines;
mod errors;
mod finished;
mod habits;
mod harness;
mod interrupted;
mod journal;
mod json_fields;
mod maelstrom;
mod mutants;
mod needs;
mod night;
mod playground;
mod power;
mod run;
mod sim;
mod stores;
mod two_worlds;
mod wrapper;
