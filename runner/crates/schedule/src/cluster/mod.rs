//! Plain types that describe a cluster, whether real or simulated: what can be done to it, and what can be seen of it.

mod control_error;
mod disk_effect;
mod disk_fault;
pub mod durability;
mod link;
mod node;
mod poll;
pub mod tier;
mod view;

pub use control_error::ControlError;
pub use disk_effect::{DiskEffect, NoDiskEffect};
pub use disk_fault::DiskFault;
pub use link::{Endpoint, Rule, TrafficCounters};
pub use node::{FileChange, ProcessState, node_name};
pub use poll::{LeaderChange, to_status_poll};
pub use view::{ClusterView, POLL_DEADLINE, PollInterval};
