//! gRPC connections, for the bundled server and etcd.

use std::net::SocketAddr;
use std::time::Duration;

use tonic::transport::{Channel, Endpoint};

/// Short, so that a client of a dead node moves on quickly.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// Creates a channel that connects on first use.
pub(crate) fn lazy_channel(address: SocketAddr) -> Channel {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))
        .expect("a socket address makes a valid URI")
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true);
    endpoint.connect_lazy()
}
