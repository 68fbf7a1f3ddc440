//! Tests the protocol through its public interface, using in-memory clusters.

mod invariants;
mod mutants;
mod network;
mod random;
mod scripts;
mod words;
