//! End-to-end tests of the binary with real processes: full runs, mutants and user errors.

#![expect(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod bench;
mod builtin_targets;
mod campaign;
mod catalogue;
mod ci_jobs;
mod cleanup;
mod cli;
mod comparison;
mod coordination;
mod data;
mod deterministic;
mod elections;
mod errors;
mod evidence;
mod grpc;
mod harness;
mod hosts;
mod interception;
mod interrupted;
mod journal;
mod json_fields;
mod keys;
mod library;
mod line_coverage;
mod maelstrom;
mod misbehaviour;
mod mutants;
mod playground;
mod power;
mod programs;
mod real_and_simulated;
mod redirects;
mod requirements;
mod run;
mod secrets;
mod secured;
mod sequences;
mod sim;
mod sql;
mod stores;
mod stuck;
mod timeline;
mod triage;
mod wrapper;
