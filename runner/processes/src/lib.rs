//! Starts, signals and watches local processes, gives them their own addresses, and skews their
//! clocks. No process outlives its parent, and signals reach all descendants.
//!
//! This crate does not know what a node does, why it is killed, or when it is healthy.

mod addresses;
mod clock;
#[cfg(target_arch = "x86_64")]
mod deadline;
#[cfg(target_arch = "x86_64")]
mod held;
mod kin;
mod netlink;
mod network;
mod process;
#[cfg(target_arch = "x86_64")]
mod tracer;
#[cfg(target_arch = "x86_64")]
mod vdso;

pub use addresses::{Block, PORT_DEFAULT, Ports, Reservation};
pub use addresses::{Listener, listeners, listening_in};
pub use clock::{Clocks, Skew, Told, Warp};
pub use kin::{guard, members, worked, worked_by};
pub use network::{Networks, claim, enter, leave, own_users, wire};
pub use process::Refusal;
pub use process::server_arguments;
pub use process::{Child, Launch, OWN_PROGRAM, Pipes, Spawner, tie};
