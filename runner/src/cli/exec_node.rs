//! Hidden subcommands that the runner starts as helper processes.
//!
//! `exec-node` asks the kernel to kill it when its parent dies, and then executes the server. A
//! process can request that only for itself, between fork and exec. Doing it in a subcommand needs
//! no `unsafe` and no change to the server, because the request survives exec. So does the seccomp
//! filter that intercepts the server's connections; its listener is passed to the parent over
//! stdin, which is then a socket.
//!
//! `guard` outlives the runner and kills the servers' descendants, which do not inherit the
//! parent-death signal. Its stdin is a pipe from the runner, so it notices the runner's exit, even
//! after SIGKILL.

use std::ffi::OsString;
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use anyhow::Context;
use nix::sys::prctl;
use nix::sys::signal::Signal;
use nix::unistd::getppid;
use whitewater_redirect::{Calls, hand_over};

use crate::console::exit::{Exit, SetupError};

#[derive(Debug, clap::Args)]
pub(crate) struct ExecNodeArguments {
    /// ID of the parent process; this process dies with it
    #[arg(long)]
    parent: i32,
    /// Let the parent, connected to stdin, intercept outgoing connections of this process and its
    /// descendants
    #[arg(long)]
    redirect: bool,
    /// Namespace to enter first; can be repeated
    #[arg(long)]
    enter: Vec<PathBuf>,
    /// Let the parent intercept fsync and similar calls
    #[arg(long)]
    answer_syncs: bool,
    /// Receive SIGTERM instead of SIGKILL when the parent dies
    #[arg(long)]
    gently: bool,
    /// Program to execute, and its arguments
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, required = true, num_args = 1..)]
    program: Vec<OsString>,
}

/// Executes the program. Returns only on failure.
pub(crate) fn run(arguments: &ExecNodeArguments) -> anyhow::Result<Exit> {
    // This comes first, because entering a user namespace clears the parent-death signal.
    if !arguments.enter.is_empty() {
        whitewater_disk::enter(&arguments.enter).context("enter the node's namespaces")?;
    }
    let signal = if arguments.gently { Signal::SIGTERM } else { Signal::SIGKILL };
    prctl::set_pdeathsig(signal).context("set the parent-death signal")?;
    // If the parent died before the request, the signal will never come.
    let parent = getppid().as_raw();
    anyhow::ensure!(
        parent == arguments.parent,
        "not starting, because the parent process {} has exited (the parent is now {parent})",
        arguments.parent
    );
    let (program, rest) =
        arguments.program.split_first().context("exec-node needs a program to execute")?;
    let mut command = Command::new(program);
    command.args(rest);
    let calls = Calls { dials: arguments.redirect, syncs: arguments.answer_syncs };
    if calls.dials || calls.syncs {
        hand_over(std::io::stdin().as_fd(), calls)
            .context("let the parent intercept system calls")?;
        command.stdin(Stdio::null());
    }
    if program == whitewater_processes::OWN_PROGRAM {
        command.arg0(env!("CARGO_PKG_NAME"));
    }
    let error = command.exec();
    Err(error).with_context(|| format!("start {}", program.display()))
}

#[derive(Debug, clap::Args)]
pub(crate) struct GuardArguments {
    /// Kill the processes whose marker variable starts with this prefix
    marks: String,
}

/// Waits until stdin closes, then kills the marked processes.
pub(crate) fn guard(arguments: &GuardArguments) -> anyhow::Result<Exit> {
    whitewater_processes::guard(&arguments.marks);
    Ok(Exit::Pass)
}

#[derive(Debug, clap::Args)]
pub(crate) struct MountArguments {
    /// Folders that lose unsynced data in a power loss
    folders: Vec<PathBuf>,
}

/// Mounts the emulated disks over the folders and passes them to the parent over stdin.
pub(crate) fn mount(arguments: &MountArguments) -> anyhow::Result<Exit> {
    let mounted = whitewater_disk::mount_over(&arguments.folders, std::io::stdin());
    mounted.map_err(|error| SetupError::Environment(error.to_string()))?;
    Ok(Exit::Pass)
}
