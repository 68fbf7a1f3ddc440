//! Tests of servers from the view of clients and operators, over real gRPC.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod clients;
mod harness;
mod members;
mod operation;
