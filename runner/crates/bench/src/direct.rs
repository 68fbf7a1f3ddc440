//! A minimal single-node client for benchmarks.
//!
//! It has no sessions, retries or redirects, so a measurement covers only one gRPC call and the
//! server's work, and is comparable between servers. Chaos runs use the target's full client
//! instead.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use anyhow::{Result, bail};
use bytes::Bytes;
use h2::client::SendRequest;
use http::Uri;
use http_body::{Body, Frame};
use tokio::net::TcpStream;
use tower_service::Service;
use whitewater_client::{Answered, Change, EtcdMember, Node, Request};

use super::Contender;

/// A failure that the server did not report itself.
#[derive(Debug, thiserror::Error)]
enum DirectError {
    #[error("connect to {address}: {error}")]
    Connect { address: SocketAddr, error: io::Error },
    #[error("the reply is empty")]
    EmptyReply,
}

/// Benchmarks never retry, so they need no session.
const NO_SESSION: (u64, u64) = (0, 0);

#[derive(Clone, Debug)]
pub(crate) enum DirectClient {
    Bundled(Box<Node<Channel>>),
    Etcd(EtcdMember<Channel>),
}

impl DirectClient {
    /// Connects to a node, failing after `deadline`.
    pub(crate) async fn connect(
        contender: Contender,
        address: SocketAddr,
        deadline: Duration,
    ) -> Result<Self> {
        let connected = tokio::time::timeout(deadline, Channel::connect(address)).await;
        let connected = connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
        let channel = connected.map_err(|error| DirectError::Connect { address, error })?;
        let origin = Channel::origin(address);
        Ok(match contender {
            Contender::Bundled => Self::Bundled(Box::new(Node::with_origin(channel, origin))),
            Contender::Etcd => Self::Etcd(EtcdMember::with_origin(channel, origin)),
        })
    }

    /// Writes a key. `Ok` means that a quorum has persisted it.
    pub(crate) async fn put(&mut self, key: &str, value: Bytes) -> Result<()> {
        let change = Change::Put(value);
        match self.send(Request::Write { key: key.to_owned(), change, command: NO_SESSION }).await?
        {
            Answered::Written => Ok(()),
            _ => bail!(DirectError::EmptyReply),
        }
    }

    /// Performs a linearizable read. Returns `None` if the key is absent.
    pub(crate) async fn get(&mut self, key: &str) -> Result<Option<Bytes>> {
        match self.send(Request::Get { key: key.to_owned(), leader_only: false }).await? {
            Answered::Value(value) => Ok(value),
            _ => bail!(DirectError::EmptyReply),
        }
    }

    async fn send(&mut self, request: Request) -> Result<Answered> {
        let answer = match self {
            Self::Bundled(node) => node.ask(request, None).await,
            Self::Etcd(member) => member.ask(request, false, None).await,
        };
        Ok(answer?.result)
    }
}

// A bare HTTP/2 connection for generated gRPC clients, which sends headers and body in one write.
//
// tonic's channel uses a queue and two writes per request. That costs the load generator and the
// server about a fifth of their work per call, which distorts results when they share a machine.
// This connection has no reconnection, load balancing or TLS.

/// The initial flow control window of each stream and the connection. It is larger than any
/// benchmark reply, so flow control never delays one.
const WINDOW_BYTES: u32 = 4 << 20;

/// A connection that supports concurrent requests.
#[derive(Clone, Debug)]
pub(crate) struct Channel {
    requests: SendRequest<Bytes>,
}

impl Channel {
    /// Connects and performs the HTTP/2 handshake. A task on the current runtime drives the
    /// connection until all clones are dropped or the node closes it.
    pub(crate) async fn connect(address: SocketAddr) -> io::Result<Channel> {
        let socket = TcpStream::connect(address).await?;
        // Requests are small and sequential, so Nagle's algorithm would only delay them.
        socket.set_nodelay(true)?;
        let (requests, connection) = h2::client::Builder::new()
            .initial_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES)
            .handshake(socket)
            .await
            .map_err(io::Error::other)?;
        // A connection error is also delivered to every pending request.
        tokio::spawn(async move { drop(connection.await) });
        Ok(Channel { requests })
    }

    /// The scheme and authority for a generated client's `with_origin`, which HTTP/2 requires.
    pub(crate) fn origin(address: SocketAddr) -> Uri {
        let origin =
            Uri::builder().scheme("http").authority(address.to_string()).path_and_query("/");
        origin.build().expect("a socket address is an authority")
    }
}

impl Service<http::Request<tonic::body::Body>> for Channel {
    type Response = http::Response<Reply>;
    type Error = tonic::Status;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.requests.poll_ready(context).map_err(broken)
    }

    fn call(&mut self, request: http::Request<tonic::body::Body>) -> Self::Future {
        // Use the instance that was polled for readiness, as `Service` requires.
        let ready = self.requests.clone();
        let mut requests = std::mem::replace(&mut self.requests, ready);
        Box::pin(async move {
            let (parts, body) = request.into_parts();
            let message = single_message(body).await?;
            let head = http::Request::from_parts(parts, ());
            let (response, mut stream) = requests.send_request(head, false).map_err(broken)?;
            stream.send_data(message, true).map_err(broken)?;
            Ok(response.await.map_err(broken)?.map(|stream| Reply { stream }))
        })
    }
}

/// Extracts the single frame of a unary call's body.
async fn single_message(body: tonic::body::Body) -> Result<Bytes, tonic::Status> {
    let mut body = std::pin::pin!(body);
    let frame = std::future::poll_fn(|context| body.as_mut().poll_frame(context)).await;
    let frame = frame.ok_or_else(|| tonic::Status::internal("the request has no message"))??;
    frame.into_data().map_err(|_| tonic::Status::internal("the request begins with trailers"))
}

/// Maps a transport error to `Unavailable`, because the command's outcome is unknown.
fn broken(error: h2::Error) -> tonic::Status {
    tonic::Status::unavailable(error.to_string())
}

#[derive(Debug)]
pub(crate) struct Reply {
    stream: h2::RecvStream,
}

impl Body for Reply {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        match ready!(self.stream.poll_data(context)) {
            Some(Ok(data)) => {
                self.stream.flow_control().release_capacity(data.len())?;
                Poll::Ready(Some(Ok(Frame::data(data))))
            }
            Some(Err(error)) => Poll::Ready(Some(Err(error))),
            None => {
                let trailers = ready!(self.stream.poll_trailers(context))?;
                Poll::Ready(trailers.map(|trailers| Ok(Frame::trailers(trailers))))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.stream.is_end_stream()
    }
}
