//! Prepares this process for the tier that gives each node a network namespace.

use std::io;

use whitewater_processes::{SetupError, ensure_namespace_rights, enter_new_network};
use whitewater_schedule::cluster::tier::Tier;

/// Acquires the privilege to create networks, if this tier needs it. The process must still be
/// single-threaded.
pub fn acquire_privileges(tier: Tier) -> Result<(), SetupError> {
    if tier == Tier::Namespaces { or_unavailable(ensure_namespace_rights()) } else { Ok(()) }
}

/// Leaves the host's network, if this tier requires it. Call this after all downloads have
/// finished.
pub fn leave_host_network(tier: Tier) -> Result<(), SetupError> {
    if tier == Tier::Namespaces { or_unavailable(enter_new_network()) } else { Ok(()) }
}

fn or_unavailable(result: io::Result<()>) -> Result<(), SetupError> {
    result.map_err(|why| {
        SetupError::Environment(format!(
            "--tier namespaces is not available: this user cannot create network namespaces \
             ({why}); run as root, enable user namespaces, or use --tier auto"
        ))
    })
}
