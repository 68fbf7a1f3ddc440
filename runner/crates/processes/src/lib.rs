//! Starts, signals and watches local processes, gives them their own addresses, and skews their
//! clocks. No process outlives its parent, and signals reach all descendants.
//!
//! This crate does not know what a node does, why it is killed, or when it is healthy.

mod addresses;
mod adoption;
mod clock;
#[cfg(target_arch = "x86_64")]
mod clock_control;
mod compat;
#[cfg(target_arch = "x86_64")]
mod deadline;
mod file_limit;
mod git_variables;
mod netlink;
mod network;
mod process;
mod process_tree;
mod time;
#[cfg(target_arch = "x86_64")]
mod tracer;
mod usage;
#[cfg(target_arch = "x86_64")]
mod vdso;

pub use addresses::{Block, PORT_DEFAULT, Ports, Reservation};
pub use addresses::{Listener, listeners, listening_in};
pub use clock::{ClockChange, ClockReading, Clocks, Skew};
#[doc(hidden)]
pub use compat::*;
pub use network::{
    Networks, create_networks, ensure_namespace_rights, enter, enter_new_network,
    enter_user_namespace,
};
pub use process::SetupError;
pub use process::server_arguments;
pub use process::{Child, HELPER_NAME, Launch, OWN_PROGRAM, Pipes, Spawner, helper_command, tie};
pub use process_tree::{copy_mark_to_limit, group_cpu_ticks, guard, members, process_cpu_ticks};
pub use time::monotonic_ns;

/// Items for Whitewater's own crates. They may change in any release.
#[doc(hidden)]
pub mod internal {
    pub use crate::addresses::lock_port;
    pub use crate::file_limit::{raise_file_limit, restore_file_limit};
    pub use crate::git_variables::remove_git_variables;
    pub use crate::network::configure_address_families;
    pub use crate::process::{replace_environment, survivor};
    pub use crate::usage::{Usage, UsageMeter};
    #[cfg(target_arch = "x86_64")]
    pub use crate::vdso::{jump, mapped as mapped_vdso};
    pub use whitewater_redirect::traced::is_traced;
}
