//! Tests that this machine can use loopback addresses other than 127.0.0.1.
//!
//! Every node has such an address. If a firewall drops their packets, listening still succeeds, and the server would
//! look as if it never became ready.

use std::io;
use std::net::{IpAddr, TcpListener, TcpStream};
use std::time::Duration;

use whitewater_processes::{Block, SetupError};

pub const ADVICE: &str = "bring `lo` up with the address 127.0.0.1/8, and allow all of 127.0.0.0/8 in the \
    firewall or VPN. Or use --tier namespaces, which has its own network (see docs/laptops.md)";
/// The first of the blocks from which a run chooses.
const USUAL_BLOCK: &str = "127.16.0";
/// The kernel completes the handshake by itself, so a busy machine does not need longer.
const TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, thiserror::Error)]
#[error("each node needs its own loopback address, but this machine cannot {step} {host}: {error}")]
pub struct LoopbackError {
    step: &'static str,
    host: IpAddr,
    error: io::Error,
}

impl From<LoopbackError> for SetupError {
    fn from(error: LoopbackError) -> Self {
        Self::Environment(format!("{error}; {ADVICE}"))
    }
}

/// Connects to a listener of our own, in the block that the user has requested or else in a usual one.
pub fn check(requested: Option<Block>) -> Result<(), LoopbackError> {
    let block = requested.unwrap_or_else(|| USUAL_BLOCK.parse().expect("a valid block"));
    // Another run may hold the block. Its proxies also let the kernel choose their ports, so nothing collides.
    let host = block.proxies();
    let failed = |step| move |error| LoopbackError { step, host, error };
    let listener = TcpListener::bind((host, 0)).map_err(failed("listen on"))?;
    let connected = listener.local_addr().and_then(|it| TcpStream::connect_timeout(&it, TIMEOUT));
    connected.map(drop).map_err(failed("connect to"))
}
