//! A node's process, and the place where its programs run: this machine or another host.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use nix::sys::signal::Signal;
use whitewater_processes::internal::survivor;
use whitewater_processes::{Child, Launch, Spawner, listening_in};

use super::hosts::{Host, RemoteProcess};
use crate::store::removal::empty_folder;

/// Its methods mean the same as those of [`Child`].
#[derive(Clone)]
pub enum Process {
    Local(Child),
    Remote(RemoteProcess),
}

impl Process {
    /// The process, if this machine's kernel knows it.
    pub fn local(&self) -> Option<&Child> {
        match self {
            Process::Local(child) => Some(child),
            Process::Remote(_) => None,
        }
    }

    /// Its id on its own host.
    pub fn pid(&self) -> u32 {
        match self {
            Process::Local(child) => child.pid(),
            Process::Remote(process) => process.status().pid,
        }
    }

    pub(crate) fn is_alive(&self) -> bool {
        self.exit().is_none()
    }

    pub(crate) fn expect_exit(&self) {
        match self {
            Process::Local(child) => child.expect_exit(),
            Process::Remote(process) => process.expect_exit(),
        }
    }

    /// The TCP addresses on which it listens.
    pub(crate) fn listening(&self) -> io::Result<Vec<SocketAddr>> {
        match self {
            Process::Local(child) => listening_in(child.pid()),
            Process::Remote(process) => Ok(process.status().listening),
        }
    }

    pub(super) fn exit(&self) -> Option<String> {
        match self {
            Process::Local(child) => child.exit(),
            Process::Remote(process) => process.exit(),
        }
    }

    /// Describes one of its processes that could not be killed.
    pub(super) fn survivor(&self) -> Option<String> {
        match self {
            Process::Local(child) => survivor(child),
            Process::Remote(process) => process.status().survivor,
        }
    }

    /// Whether it is alive, and a kill may still end it.
    pub(super) fn can_be_killed(&self) -> bool {
        self.is_alive() && self.survivor().is_none()
    }

    pub(super) fn signal(&self, signal: Signal) -> io::Result<bool> {
        match self {
            Process::Local(child) => child.signal(signal),
            Process::Remote(process) => process.signal(signal),
        }
    }

    pub(super) fn state(&self) -> Option<char> {
        match self {
            Process::Local(child) => child.state(),
            Process::Remote(process) => process.status().state,
        }
    }

    pub(super) async fn wait_exit(&self, deadline: Duration) -> Option<String> {
        match self {
            Process::Local(child) => child.wait_exit(deadline).await,
            Process::Remote(process) => process.wait_exit(deadline),
        }
    }
}

/// Where a node's files and setup commands are.
pub(super) enum Site {
    Local(Spawner),
    Remote(Arc<Host>),
}

impl Site {
    /// Runs a program to completion, or kills it after `within`. Returns how it ended.
    pub(super) fn run(&self, launch: &Launch, within: Duration) -> io::Result<String> {
        match self {
            Site::Local(spawner) => spawner.run(launch, within),
            Site::Remote(host) => {
                let process = RemoteProcess::spawn(host, launch, Vec::new(), |_, _| {})?;
                let how = process.wait_exit(within);
                let killed = process.signal(Signal::SIGKILL);
                process.status().survivor.map_or(killed, |it| Err(io::Error::other(it)))?;
                Ok(how.unwrap_or_else(|| format!("a timeout after {} s", within.as_secs())))
            }
        }
    }

    pub(super) fn create_folder(&self, path: &Path) -> io::Result<()> {
        match self {
            Site::Local(_) => fs::create_dir_all(path),
            Site::Remote(host) => host.create_folder(path),
        }
    }

    pub(super) fn empty_folder(&self, path: &Path) -> io::Result<()> {
        match self {
            Site::Local(_) => empty_folder(path),
            Site::Remote(host) => host.empty_folder(path),
        }
    }

    pub(super) fn write(&self, path: &Path, text: &str) -> io::Result<()> {
        path.parent().map_or(Ok(()), |folder| self.create_folder(folder))?;
        match self {
            Site::Local(_) => fs::write(path, text),
            Site::Remote(host) => host.write(path, 0o666, text.as_bytes()),
        }
    }
}
