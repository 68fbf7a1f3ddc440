//! Notices when a run can no longer control a node. Its faults would then be wrong, so the run must end.

use std::time::Duration;

use whitewater_processes::internal::is_traced;

use super::Cluster;

const POLL: Duration = Duration::from_millis(20);

impl Cluster {
    /// Describes a host that is lost, or a process of a node that could not be killed.
    pub(crate) fn control_loss(&self) -> Option<String> {
        self.hosts.loss().or_else(|| {
            self.nodes.iter().find_map(|(number, node)| {
                // A node that is being started has no processes yet, and may hold the lock for long.
                let survivor = node.child.try_lock().ok()?.as_ref()?.survivor()?;
                let host = self.hosts.of(*number).map(|it| format!(" on {}", it.name));
                Some(format!("lost control of n{number}{}: {survivor}", host.unwrap_or_default()))
            })
        })
    }

    /// Waits for a [`Self::control_loss`].
    pub(crate) async fn lost_control(&self) -> String {
        // A deterministic run has neither hosts nor privileged processes, and pays for every wake-up.
        while !is_traced() {
            match self.control_loss() {
                Some(reason) => return reason,
                None => tokio::time::sleep(POLL).await,
            }
        }
        std::future::pending().await
    }
}
