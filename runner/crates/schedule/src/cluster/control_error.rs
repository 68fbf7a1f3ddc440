//! The reasons why a command for a node's process or disk could not be given.

use std::io;
use std::path::PathBuf;

use nix::sys::signal::Signal;

#[derive(Debug, thiserror::Error)]
pub enum ControlError {
    #[error("n{node} was never started")]
    NeverStarted { node: u32 },
    /// `status` is the exit status, such as `signal 9`.
    #[error("n{node} had already ended with {status}")]
    NotRunning { node: u32, status: String },
    /// The process exited between the check that it runs and the signal.
    #[error("process {pid} has already ended")]
    JustExited { pid: u32 },
    #[error("could not send {signal} to process {pid}: {error}")]
    Signal { signal: Signal, pid: u32, error: io::Error },
    #[error("could not start a thread: {0}")]
    Thread(io::Error),
    #[error("the node is not on an emulated disk that supports power losses")]
    NoEmulatedDisk,
    #[error("this fault does not work on another host")]
    OtherHost,
    #[error("only one server build was given; pass a second one with --other-server")]
    NoOtherBuild,
    #[error("could not empty {}: {error}", folder.display())]
    Wipe { folder: PathBuf, error: io::Error },
    /// The message of `Child::change_clocks`.
    #[error("{0}")]
    Clock(String),
}
