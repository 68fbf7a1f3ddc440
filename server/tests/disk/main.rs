//! Tests of a node's storage on an in-memory volume.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod formats;
mod memory;
mod mutants;
mod recovery;
