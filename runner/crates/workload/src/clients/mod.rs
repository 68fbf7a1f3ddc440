//! The clients, as state machines.
//!
//! The [`generator`] chooses operations and learns from the responses. A [`Client`] decides when to send them and to which
//! node. The engine drives the clients on a real cluster, and the simulator in its event queue.

mod actor;
mod client;
mod coordination;
mod generator;
mod patience;
mod quota;
mod roster;
mod shared;
mod tally;
pub mod trial;

use serde_json::Value;
use whitewater_schedule::workload::Action;

pub use actor::Actor;
pub(crate) use client::ClientSetup;
pub use client::{Call, Client, IdlePeriod, Input, Instruction, Reply};
pub use generator::{ColdKeys, DataKinds};
pub use roster::actors;
pub(crate) use shared::Task;
pub use shared::{SharedWorkload, Work};
pub use tally::{Counts, Tally};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// For a transaction, the key of its first append, or else of its first step.
    pub key: String,
    /// The key's slot among the keys in use.
    pub slot: usize,
    pub action: Action,
    pub method: Method,
    /// The node to try first, or `None` to let the client choose.
    pub node: Option<u32>,
}

impl Operation {
    /// A plain read of a key, through any node.
    fn read(key: String) -> Self {
        Self { key, slot: 0, action: Action::Read, method: Method::Native, node: None }
    }
}

/// How an operation is performed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// With the target's native request.
    Native,
    /// With a plain write, because this is the key's first update and no other client is writing
    /// it.
    FirstWrite,
    /// With a loop of read and CAS, until the CAS succeeds.
    ByCas,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// The operation took effect. A read includes its value.
    Ok(Option<Value>),
    /// A CAS found this value instead of the expected one.
    Mismatch(Value),
    Fail,
    /// The outcome is unknown.
    Info,
}
