//! Tests of the crate's public API. They form one binary, because each binary has to link the whole
//! checker.

mod endings;
mod former_paths;
mod not_exercised;
mod promises;
mod raft;
mod redirects;
mod responses;
