//! The other machines on which a target's nodes run, and how its commands get there.

use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::{BoxFuture, NoResponse};

/// The `[hosts]` section.
#[derive(Debug)]
pub struct HostsSection {
    /// The first node runs on the first host, and so on.
    pub list: Vec<HostEntry>,
    /// The folder of each host in which a run creates its own.
    pub dir: PathBuf,
    /// Whitewater's executable on the hosts. Without it, the running one is copied there.
    pub agent: Option<String>,
    /// The command that runs `nft` on a host.
    pub nft: Vec<String>,
    /// Files and folders to copy to each host, relative to the target file.
    pub copy: Vec<PathBuf>,
}

/// One of the hosts.
#[derive(Debug)]
pub struct HostEntry {
    /// Its name in messages.
    pub name: String,
    /// Its IP address or DNS name.
    pub host: String,
    /// The words that run a program there.
    pub command: Vec<String>,
}

/// A command's exit code and output.
pub type CommandResult = Result<(i64, String), NoResponse>;

/// The hosts of a run, once it has connected to them.
pub trait HostCommands: Debug + Send + Sync {
    /// Where a node's host has its copy of a local file.
    fn path(&self, node: u32, local: &Path) -> PathBuf;

    /// Runs a command on a node's host, in its copy of the target file's folder.
    fn run(&self, node: u32, words: Vec<String>, time: Duration) -> BoxFuture<'_, CommandResult>;

    /// Sets or clears the command with which the host ends a fault if the run cannot do so.
    ///
    /// # Errors
    /// Fails if the host has not confirmed it.
    fn set_undo(&self, node: u32, fault: &str, words: Option<Vec<String>>) -> std::io::Result<()>;
}
