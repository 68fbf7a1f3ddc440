//! The small processes that a run starts besides the servers.
//!
//! They are this same executable, which may be the `whitewater` binary or a user's test harness. A
//! harness has its own `main`, so the role is chosen before `main` runs: if `argv[0]` is
//! `whitewater` and the first argument names a role, the process performs it and exits.
//!
//! - `exec-node` asks the kernel to kill it when its parent dies, and then executes the server. A
//!   process can request that only for itself, and the request survives exec. So does the seccomp
//!   filter that intercepts the server's system calls; its listener is passed to the parent over
//!   stdin, which is then a socket.
//! - `guard` outlives the runner and kills the servers' descendants, which do not inherit the
//!   parent-death signal. Its stdin is a pipe from the runner, so it notices the runner's exit, even
//!   after SIGKILL.
//! - `mount` mounts the emulated disks, and passes them to the parent over stdin.
//! - `host-agent` runs a node on another host, for the runner at the other end of stdin and stdout.
//! - `host-cleanup` deletes the agent's folder afterwards.
//! - `trace` is the tracer of a deterministic run.
//! - `test-sync` and `test-connect` each make one system call, for the self-tests of the machine.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, Write};
use std::net::TcpStream;
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::Context;
use nix::sys::prctl;
use nix::sys::signal::Signal;
use nix::unistd::getppid;
use whitewater_processes::{HELPER_NAME, OWN_PROGRAM};
use whitewater_redirect::{Calls, hand_over_with};

use crate::cluster::hosts::agent;
use crate::error::format_error;

/// The exit code after a failure, which is also the command line's code for an environment error.
const FAILED: i32 = 4;

/// Returns only if this process has no role. Every executable that starts runs must call this before `main`.
pub fn perform_role() {
    // Before `main`, `std::env::args` is empty with some C libraries.
    let Ok(line) = fs::read("/proc/self/cmdline") else { return };
    let words = line.strip_suffix(&[0]).unwrap_or(&line).split(|byte| *byte == 0);
    let words: Vec<&OsStr> = words.map(OsStr::from_bytes).collect();
    let [name, role, arguments @ ..] = &words[..] else { return };
    if !Path::new(name).ends_with(HELPER_NAME) {
        return;
    }
    let result = match (role.as_bytes(), arguments) {
        (b"exec-node", _) => ExecNode::parse(arguments).and_then(ExecNode::execute),
        (b"guard", [marks]) => {
            whitewater_processes::guard(&marks.to_string_lossy());
            Ok(())
        }
        (b"mount", _) => {
            let folders: Vec<PathBuf> = arguments.iter().map(Into::into).collect();
            let mounted = whitewater_disk::mount_over(&folders, io::stdin());
            mounted.map_err(|error| anyhow::anyhow!("{error}"))
        }
        (b"host-agent", [folder]) => host_agent(Path::new(folder)),
        (b"host-cleanup", [folder]) => {
            agent::clean_up(Path::new(folder), io::stdout()).context("report to the runner")
        }
        (b"trace", []) => crate::machine::tracer::serve(),
        (b"test-sync", [path]) => {
            File::create(path).and_then(|file| file.sync_all()).context("sync a file")
        }
        (b"test-connect", [address]) => {
            TcpStream::connect(&*address.to_string_lossy()).map(drop).context("connect")
        }
        _ => return,
    };
    if let Err(error) = &result {
        let _ = writeln!(io::stderr(), "error: {}", format_error(error));
    }
    std::process::exit(result.map_or(FAILED, |()| 0));
}

fn host_agent(folder: &Path) -> anyhow::Result<()> {
    let output = io::stdout().as_fd().try_clone_to_owned()?.into();
    Ok(agent::serve(folder, output, super::starvation::waited_us)?)
}

/// The arguments of `exec-node`.
#[derive(Debug, Default, PartialEq, Eq)]
struct ExecNode {
    /// The process that this one dies with.
    parent: i32,
    /// Let the parent intercept outgoing connections.
    redirects: bool,
    /// Let the parent intercept fsync and similar calls.
    answers_syncs: bool,
    /// Let it intercept writes too.
    answers_writes: bool,
    /// Receive SIGTERM instead of SIGKILL when the parent dies.
    is_gentle: bool,
    /// The namespaces to enter first.
    namespaces: Vec<PathBuf>,
    /// The program and its arguments.
    command: Vec<OsString>,
}

impl ExecNode {
    fn parse(arguments: &[&OsStr]) -> anyhow::Result<Self> {
        let mut parsed = Self::default();
        let mut rest = arguments.iter();
        while let Some(flag) = rest.next() {
            let mut value = || rest.next().context("a flag of exec-node has no value");
            match flag.as_bytes() {
                b"--parent" => parsed.parent = value()?.to_string_lossy().parse()?,
                b"--enter" => parsed.namespaces.push(value()?.into()),
                b"--redirect" => parsed.redirects = true,
                b"--answer-syncs" => parsed.answers_syncs = true,
                b"--answer-writes" => parsed.answers_writes = true,
                b"--gently" => parsed.is_gentle = true,
                b"--" => break,
                _ => anyhow::bail!("exec-node has no flag {}", flag.display()),
            }
        }
        Ok(Self { command: rest.map(Into::into).collect(), ..parsed })
    }

    /// Executes the program. Returns only on failure.
    fn execute(self) -> anyhow::Result<()> {
        // This comes first, because entering a user namespace clears the parent-death signal.
        if !self.namespaces.is_empty() {
            whitewater_disk::enter(&self.namespaces).context("enter the node's namespaces")?;
        }
        let signal = if self.is_gentle { Signal::SIGTERM } else { Signal::SIGKILL };
        prctl::set_pdeathsig(signal).context("set the parent-death signal")?;
        whitewater_processes::copy_mark_to_limit();
        // If the parent died before the request, the signal will never come.
        let parent = getppid().as_raw();
        anyhow::ensure!(
            parent == self.parent,
            "not starting, because the parent process {} has exited (the parent is now {parent})",
            self.parent
        );
        let (program, rest) =
            self.command.split_first().context("exec-node needs a program to execute")?;
        let mut command = Command::new(program);
        command.args(rest);
        let calls = Calls { dials: self.redirects, syncs: self.answers_syncs };
        if calls.dials || calls.syncs {
            hand_over_with(io::stdin().as_fd(), calls, self.answers_writes)
                .map_err(explain_busy_listener)
                .context("let the parent intercept system calls")?;
            command.stdin(Stdio::null());
        }
        if program == OWN_PROGRAM {
            command.arg0(HELPER_NAME);
        }
        whitewater_processes::internal::restore_file_limit(&mut command);
        let error = command.exec();
        Err(error).with_context(|| format!("start {}", program.display()))
    }
}

/// Linux allows one seccomp listener for a process, and WSL 2's mirrored networking gives every process one.
fn explain_busy_listener(error: io::Error) -> io::Error {
    match error.kind() {
        io::ErrorKind::ResourceBusy => io::Error::other(
            "another program already intercepts them; on WSL 2, set networkingMode=nat in .wslconfig",
        ),
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use whitewater_processes::helper_command;

    #[test]
    fn a_test_harness_can_be_its_own_subprocess() {
        let parent = std::process::id().to_string();
        let mut command = helper_command("exec-node");
        command.args(["--parent", &parent, "--", "printf", "[%s]", "", "--redirect", ""]);
        assert_eq!(command.output().unwrap().stdout, b"[][--redirect][]");
    }

    #[test]
    fn a_server_is_not_started_for_a_parent_that_has_exited() {
        let output = helper_command("exec-node").args(["--parent", "-7", "--", "true"]).output();
        let output = output.unwrap();
        assert_eq!(output.status.code(), Some(super::FAILED));
        assert!(String::from_utf8_lossy(&output.stderr).contains("-7 has exited"));
    }
}
