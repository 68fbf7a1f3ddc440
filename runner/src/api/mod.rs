//! The public API: chaos tests for `cargo test`. Like the command line, it only configures and calls
//! the [engine](whitewater_engine).

mod adapter;
mod chaos_test;
mod client;
mod coordination;
mod error;
mod fault;
mod harness;
mod launch;
mod node;
mod outcome;
mod regression;
mod scenario;
mod server;
mod test_runs;

pub use chaos_test::ChaosTest;
pub use client::{Client, Generator, KeyValue, Operations, Transactions};
pub use coordination::{Leases, Watches};
pub use error::{ClientError, Error};
pub use fault::Fault;
pub use node::{MembershipChange, Node, Status};
pub use outcome::{Check, Finding, InjectedFault, Outcome};
pub use scenario::{Cluster, FaultHandle, Pending};
pub use server::{Preset, Server};
