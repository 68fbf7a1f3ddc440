//! Runs the processes that all nodes share, such as a name server. No fault affects them.

use std::net::Ipv4Addr;
use std::time::{Duration, Instant};
use std::{fs, io};

use nix::sys::signal::Signal;
use tokio::net::TcpStream;
use whitewater_checker::internal::timeline::ClusterFact;
use whitewater_target::internal::Service;

use super::{Cluster, SIGNAL_DEADLINE, last_words, locked};
use crate::error::target_file_hint;

const POLL: Duration = Duration::from_millis(10);

impl Cluster {
    /// Creates the cluster's folder, and starts each service once the previous one listens.
    pub(crate) async fn start_services(&self) -> io::Result<()> {
        let Some((setup, first)) =
            self.target.cluster_setup().zip(self.setups().into_values().next())
        else {
            return Ok(());
        };
        if self.hosts.is_empty() {
            fs::create_dir_all(first.cluster_dir())?;
        }
        for Service { name, launch, port } in setup.services(&first) {
            self.recorder().event(ClusterFact::SharedService {}.event());
            let child = self.spawner.spawn(&launch, |_, _| {});
            let child = child.map_err(|error| io::Error::other(format!("`{name}`: {error}")))?;
            locked(&self.services).push((name.clone(), launch.log, child));
            let Some(port) = port else { continue };
            let start_ns = whitewater_processes::monotonic_ns();
            while let Err(error) = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await {
                if self.is_overdue(start_ns) {
                    return Err(io::Error::other(format!(
                        "`{name}` does not listen on 127.0.0.1:{port}: {error}"
                    )));
                }
                tokio::time::sleep(POLL).await;
            }
        }
        Ok(())
    }

    /// Describes a service that has exited. The nodes are not to blame for what follows.
    pub(crate) fn explain_service_exit(&self) -> Option<String> {
        locked(&self.services).iter().find_map(|(name, log, child)| {
            let how = child.exit()?;
            let output =
                last_words::last_line(log).map_or("nothing".to_owned(), |line| format!("“{line}”"));
            let hint = target_file_hint(
                self.target.place_of("services"),
                "[services]",
                "it must stay in the foreground until the run ends",
            );
            Some(format!("the service `{name}` ended with {how} and printed {output}{hint}"))
        })
    }

    /// Kills the services, and blocks until they have exited.
    pub(super) fn stop_services(&self) {
        let end = Instant::now() + SIGNAL_DEADLINE;
        for (_, _, child) in locked(&self.services).drain(..) {
            child.expect_exit();
            let _ = child.signal(Signal::SIGKILL);
            while child.is_alive() && Instant::now() < end {
                std::thread::sleep(POLL);
            }
        }
    }
}
