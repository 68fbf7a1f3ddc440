//! The messages between the runner and an agent.
//!
//! The runner sends one request at a time. Every reply also reports what has happened on the host, so the
//! runner can date that with its own clock. No message contains a reading of a clock.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// An agent's first line. Both sides must be the same version, so the messages need no compatibility.
pub(super) fn greeting() -> String {
    format!("whitewater agent {} {}", env!("CARGO_PKG_VERSION"), crate::version::commit())
        .trim_end()
        .into()
}

/// Starts the line that says why the cleanup has left something on the host.
pub(super) const LEFT_BEHIND: &str = "whitewater: left behind: ";
/// The runner gives a host up after this time without a reply.
pub(super) const REPLY_WITHIN: Duration = Duration::from_secs(10);
/// An agent cleans up after this time without a request. By then, the runner no longer relies on it.
pub(super) const REQUEST_WITHIN: Duration = Duration::from_secs(15);
/// Files are copied in pieces of this size.
pub(super) const PIECE_BYTES: u64 = 1 << 20;
/// A longer part of a message shows that something else has written to the connection.
const PART_BYTES_MAX: usize = 64 << 20;

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    Poll,
    /// Checks that the node can listen on these addresses, and gives up those of an earlier claim.
    Claim {
        /// The first is the one for clients.
        addresses: Vec<SocketAddr>,
        /// Whether to keep other runs away from the ports until the agent ends.
        needs_locks: bool,
    },
    CreateTable(Table),
    Filter(Filter),
    CreateFolder(PathBuf),
    EmptyFolder(PathBuf),
    /// Appends the payload to a file.
    Append {
        path: PathBuf,
        mode: u32,
    },
    ListFiles(PathBuf),
    Read {
        path: PathBuf,
        offset: u64,
    },
    /// Starts a process, which later messages name by this number.
    Spawn(u64, Program),
    ExpectExit(u64),
    Signal(u64, i32),
    /// Starts a command, whose result will come under this number.
    Run(u64, Command, Duration),
    /// Sets or clears the command that ends the custom fault with this name.
    SetUndo(String, Option<Command>),
}

/// The nftables table of one node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Table {
    pub(super) nft: Vec<String>,
    pub(super) name: String,
    pub(super) node: u32,
    pub(super) peers: BTreeMap<u32, IpAddr>,
}

/// The traffic that a host drops.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Filter {
    pub(super) blocked: BTreeSet<u32>,
    /// The ports of every node.
    pub(super) ports: BTreeMap<u32, BTreeSet<u16>>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Program {
    pub(super) path: PathBuf,
    pub(super) arguments: Vec<OsString>,
    pub(super) environment: Vec<(OsString, OsString)>,
    pub(super) folder: Option<PathBuf>,
    /// The files to follow. The first gets stdout and stderr.
    pub(super) outputs: Vec<PathBuf>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Command {
    pub(super) folder: PathBuf,
    pub(super) words: Vec<String>,
}

/// A command's exit code and output, or whether it was started and what went wrong.
pub(super) type Outcome = Result<(i64, String), (bool, String)>;

/// Its payload has the new output of the processes, and then the result of [`Request::Read`].
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Reply {
    /// Why the request failed.
    pub(super) error: Option<String>,
    /// Whether a [`Request::Claim`] failed because another run or program has one of the ports.
    pub(super) is_port_taken: bool,
    /// The size and the relative path of each file, for [`Request::ListFiles`].
    pub(super) files: Vec<(u64, PathBuf)>,
    pub(super) processes: Vec<ProcessReport>,
    /// Whether some output did not fit into this reply.
    pub(super) has_more: bool,
    pub(super) outcomes: Vec<(u64, Outcome)>,
    /// Whether the clients' port has a listener.
    pub(super) is_open: bool,
    /// The totals for each peer.
    pub(super) traffic: BTreeMap<u32, Traffic>,
    /// The kernel's total of CPU pressure.
    pub(super) waited_us: Option<u64>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct ProcessReport {
    pub(super) id: u64,
    pub(super) status: ProcessStatus,
    pub(super) outputs: Vec<Growth>,
    /// How it ended, and whether that was expected. This is its last report, and completes its output.
    pub(super) exit: Option<(String, bool)>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(in crate::cluster) struct ProcessStatus {
    pub(in crate::cluster) pid: u32,
    pub(in crate::cluster) state: Option<char>,
    pub(in crate::cluster) listening: Vec<SocketAddr>,
    /// Describes a process that could not be killed.
    pub(in crate::cluster) survivor: Option<String>,
}

/// What has happened to a followed file.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Growth {
    Missing,
    Bytes(usize),
    /// It was truncated or replaced.
    Restarted,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Traffic {
    pub(super) dropped_bytes: u64,
    pub(super) has_passed: bool,
}

/// Writes the message as JSON and then the payload, each after its length.
pub(super) fn send(
    to: &mut impl Write,
    message: &impl Serialize,
    payload: &[u8],
) -> io::Result<()> {
    let mut frame = Vec::new();
    for part in [&serde_json::to_vec(message)?, payload] {
        frame.extend(u32::try_from(part.len()).map_err(io::Error::other)?.to_be_bytes());
        frame.extend_from_slice(part);
    }
    // With two writes, Nagle's algorithm could delay the second.
    to.write_all(&frame)
}

pub(super) fn receive<T: DeserializeOwned>(from: &mut impl Read) -> io::Result<(T, Vec<u8>)> {
    Ok((serde_json::from_slice(&receive_part(from)?)?, receive_part(from)?))
}

fn receive_part(from: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    from.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    if length > PART_BYTES_MAX {
        return Err(io::Error::other("another program has written to the connection"));
    }
    let mut part = vec![0; length];
    from.read_exact(&mut part).map(|()| part)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_message_is_received() {
        let mut frame = Vec::new();
        send(&mut frame, &7, b"\0\n\xff").unwrap();
        assert_eq!(receive(&mut &frame[..]).unwrap(), (7, b"\0\n\xff".to_vec()));
        assert!((0..frame.len()).all(|cut| receive::<u32>(&mut &frame[..cut]).is_err()));
        let noise = receive::<u32>(&mut &b"Broadcast message"[..]).unwrap_err();
        assert_eq!(noise.kind(), io::ErrorKind::Other);
    }
}
