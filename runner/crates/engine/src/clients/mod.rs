//! Sends the requests of clients, of probes and of a test's script to a real cluster.

mod acceptance;
mod driver;
pub mod scripted;

pub(crate) use acceptance::DataProbe;
pub(crate) use driver::{ClientPool, Worker};
