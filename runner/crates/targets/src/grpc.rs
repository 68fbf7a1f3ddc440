//! gRPC connections, for the bundled server and etcd.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint};

use crate::tls::Tls;

/// Short, so that a client of a dead node moves on quickly.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

fn endpoint(address: SocketAddr) -> Endpoint {
    Endpoint::from_shared(format!("http://{address}"))
        .expect("a socket address makes a valid URI")
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
}

/// Creates a channel that connects on first use.
pub(crate) fn lazy_channel(address: SocketAddr) -> Channel {
    endpoint(address).connect_lazy()
}

/// Like [`lazy_channel`], over TLS.
pub(crate) fn lazy_tls_channel(address: SocketAddr, tls: Arc<Tls>) -> Channel {
    endpoint(address).connect_with_connector_lazy(tower::service_fn(move |_| {
        let tls = tls.clone();
        async move {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            tls.handshake(stream, Some("h2")).await.map(TokioIo::new)
        }
    }))
}
