//! Starts, signals and watches local processes, gives them their own addresses, and skews their
//! clocks. No process outlives its parent, and signals reach all descendants.
//!
//! This crate does not know what a node does, why it is killed, or when it is healthy.

mod addresses;
mod clock;
#[cfg(target_arch = "x86_64")]
mod clock_control;
#[cfg(target_arch = "x86_64")]
mod deadline;
mod file_limit;
mod netlink;
mod network;
mod process;
mod process_tree;
mod time;
#[cfg(target_arch = "x86_64")]
mod tracer;
#[cfg(target_arch = "x86_64")]
mod vdso;

pub use addresses::{Block, PORT_DEFAULT, Ports, Reservation};
pub use addresses::{Listener, listeners, listening_in};
pub use clock::{ClockChange, ClockReading, Clocks, Skew};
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
    pub use crate::file_limit::{raise_file_limit, restore_file_limit};
}

/// The former name of [`ClockChange`].
#[deprecated(note = "renamed to `ClockChange`")]
pub use self::ClockChange as Warp;

/// The former name of [`ClockReading`].
#[deprecated(note = "renamed to `ClockReading`")]
pub type Told = ClockReading;

/// The former name of [`group_cpu_ticks`].
#[deprecated(note = "renamed to `group_cpu_ticks`")]
pub use self::group_cpu_ticks as worked;

/// The former name of [`process_cpu_ticks`].
#[deprecated(note = "renamed to `process_cpu_ticks`")]
pub use self::process_cpu_ticks as worked_by;

/// The former name of [`ensure_namespace_rights`].
#[deprecated(note = "renamed to `ensure_namespace_rights`")]
pub use self::ensure_namespace_rights as claim;

/// The former name of [`enter_user_namespace`].
#[deprecated(note = "renamed to `enter_user_namespace`")]
pub use self::enter_user_namespace as own_users;

/// The former name of [`enter_new_network`].
#[deprecated(note = "renamed to `enter_new_network`")]
pub use self::enter_new_network as leave;

/// The former name of [`create_networks`].
#[deprecated(note = "renamed to `create_networks`")]
pub use self::create_networks as wire;

/// The former name of [`SetupError`].
#[deprecated(note = "renamed to `SetupError`")]
pub use self::SetupError as Refusal;
