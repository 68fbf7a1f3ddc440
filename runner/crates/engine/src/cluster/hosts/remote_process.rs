//! Starts and signals a process on another host.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{io, thread};

use nix::sys::signal::Signal;
use tokio::task::block_in_place;
use whitewater_processes::Launch;

use super::super::locked;
use super::host::{Host, POLL};
use super::mirror::Mirror;
use super::protocol::{ProcessStatus, Program, Request};

#[derive(Clone)]
pub struct RemoteProcess {
    host: Arc<Host>,
    id: u64,
    mirror: Arc<Mirror>,
}

impl RemoteProcess {
    /// `launch.log` and `outputs` are local files. The process writes each output at its [`Host::output_path`].
    pub(in crate::cluster) fn spawn(
        host: &Arc<Host>,
        launch: &Launch,
        outputs: Vec<PathBuf>,
        on_exit: impl FnOnce(&str, bool) + Send + 'static,
    ) -> io::Result<Self> {
        host.copy_files_of(launch)?;
        let id = host.next_id();
        let Launch { program: path, arguments, environment, folder, log } = launch.clone();
        let mut remote = vec![host.login.folder.join(format!("output-{id}"))];
        remote.extend(outputs.iter().map(|it| host.output_path(it)));
        let mirror = Arc::new(Mirror::new([vec![log], outputs].concat(), Box::new(on_exit)));
        locked(&host.processes).insert(id, mirror.clone());
        host.request(Request::Spawn(
            id,
            Program { path, arguments, environment, folder, outputs: remote },
        ))?;
        Ok(Self { host: host.clone(), id, mirror })
    }

    /// It is at least as new as the last signal.
    pub(in crate::cluster) fn status(&self) -> ProcessStatus {
        locked(&self.mirror.status).clone()
    }

    /// The process of a lost host counts as ended, so that nothing waits for it. No exit is recorded for it.
    pub(in crate::cluster) fn exit(&self) -> Option<String> {
        let unknown = || self.host.loss().map(|_| "an unknown status (its host was lost)".into());
        self.mirror.exit.get().cloned().or_else(unknown)
    }

    /// Only the host knows whether the process has crashed just before. An error means that the host is lost.
    pub(in crate::cluster) fn expect_exit(&self) {
        let _ = self.host.request(Request::ExpectExit(self.id));
    }

    pub(in crate::cluster) fn signal(&self, signal: Signal) -> io::Result<bool> {
        if self.exit().is_some() {
            return Ok(false);
        }
        self.host.request(Request::Signal(self.id, signal as i32)).map(|()| true)
    }

    /// Gives up early if one of its processes could not be killed.
    pub(in crate::cluster) fn wait_exit(&self, within: Duration) -> Option<String> {
        let end = Instant::now() + within;
        block_in_place(|| {
            while self.exit().is_none() && self.status().survivor.is_none() && Instant::now() < end
            {
                thread::sleep(POLL);
            }
        });
        self.exit()
    }
}

impl Host {
    /// Where a process has to write what is to arrive in this local file.
    pub(in crate::cluster) fn output_path(&self, local: &Path) -> PathBuf {
        self.login.folder.join(local.file_name().unwrap_or_default())
    }
}
