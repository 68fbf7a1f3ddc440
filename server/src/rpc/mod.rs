//! The gRPC layer, which is the only module that uses generated types.
//!
//! One port serves clients ([`client`]), peers ([`peer`]) and operators ([`admin`]). [`link`] holds
//! the outgoing connection to each peer. These modules only translate between gRPC and the inputs
//! and responses of [`crate::event_loop`]. The client library is a separate crate.

use std::collections::BTreeMap;
use std::net::TcpListener;
use std::path::Path;
use std::sync::{Arc, RwLock};
use std::time::Duration;

use tokio::sync::mpsc::{self, error::TrySendError};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};
use tonic::transport::server::TcpIncoming;
use tonic::transport::{
    Certificate, ClientTlsConfig, Endpoint, Error as TransportError, Identity, Server,
    ServerTlsConfig,
};
use whitewater_proto::{admin as admin_proto, kv as kv_proto, raft as raft_proto};
use whitewater_raft::NodeId;

use crate::ServeError;
use crate::answer::{Answer, Failure, FailureKind, Outcome};
use crate::config::{Config, TlsFiles};
use crate::event_loop::inbox::{Client, ClientRequest, PeerInput};
use crate::mutants::AnyMutant;

mod admin;
mod client;
mod convert;
mod coordination;
mod link;
mod peer;

pub(crate) use link::{Link, LinkSettings};

/// The maximum size of a request or reply. It leaves ample room for an append at its byte limit or
/// a single value of [`crate::kv::VALUE_BYTES_MAX`], plus headers.
pub(crate) const MESSAGE_BYTES_MAX: usize = 16 << 20;
pub(crate) const KEY_BYTES_MAX: usize = 4 << 10;

/// The state shared by all services, including the queues to the event loop.
#[derive(Clone, Debug)]
pub(crate) struct ServiceContext {
    pub(crate) config: Arc<Config>,
    pub(crate) mutant: Option<AnyMutant>,
    pub(crate) addresses: Addresses,
    pub(crate) clients: mpsc::Sender<ClientRequest>,
    pub(crate) peers: mpsc::Sender<PeerInput>,
}

impl ServiceContext {
    /// Queues a request for the event loop and waits up to `time` for the response.
    async fn submit(
        &self,
        time: Duration,
        is_write: bool,
        request: impl FnOnce(Client) -> ClientRequest,
    ) -> Answer {
        let deadline = Instant::now() + time;
        let (reply, answer) = oneshot::channel();
        let failure = match self.clients.try_send(request(Client { reply, deadline })) {
            Ok(()) => {
                // The request was queued, so without a response a write's outcome is unknown.
                let (kind, text) = match timeout_at(deadline, answer).await {
                    Ok(Ok(answer)) => return answer,
                    Ok(Err(_)) => (FailureKind::Stopping, "the node stopped".to_owned()),
                    Err(_) => (FailureKind::TimedOut, format!("no answer in {time:?}")),
                };
                Failure { is_indefinite: is_write, ..Failure::definite(kind, text) }
            }
            Err(TrySendError::Full(_)) => Failure::definite(
                FailureKind::Overloaded,
                "too many requests are waiting on this node",
            ),
            Err(TrySendError::Closed(_)) => {
                Failure::definite(FailureKind::Stopping, "the node is stopping")
            }
        };
        Answer { outcome: Outcome::Failure(failure), term: 0, index: 0 }
    }
}

/// The node addresses given to clients. The configured client address takes precedence, then the
/// address from the log, then the configured peer address.
#[derive(Clone, Debug)]
pub(crate) struct Addresses {
    config: Arc<Config>,
    learned: Arc<RwLock<BTreeMap<NodeId, String>>>,
}

impl Addresses {
    pub(crate) fn new(config: Arc<Config>) -> Addresses {
        Addresses { config, learned: Arc::default() }
    }

    pub(crate) fn learn(&self, addresses: &BTreeMap<NodeId, String>) {
        let mut learned = self.learned.write().unwrap_or_else(std::sync::PoisonError::into_inner);
        learned.clone_from(addresses);
    }

    pub(crate) fn client_address(&self, node: NodeId) -> String {
        let learned = self.learned.read().unwrap_or_else(std::sync::PoisonError::into_inner);
        let Config { client_addresses, peers, node_id, listen, .. } = &*self.config;
        let known = client_addresses.get(&node).or_else(|| learned.get(&node));
        let own = || if node == *node_id { listen.to_string() } else { String::new() };
        known.or_else(|| peers.get(&node)).cloned().unwrap_or_else(own)
    }
}

/// Serves all services until `stop` completes, then shuts down gracefully.
pub(crate) async fn serve(
    context: ServiceContext,
    tls: Option<Arc<Tls>>,
    listener: TcpListener,
    stop: impl Future<Output = ()> + Send + 'static,
) -> Result<(), ServeError> {
    let internal = |error: String| ServeError::Internal(error);
    listener.set_nonblocking(true).map_err(|error| internal(error.to_string()))?;
    let listener =
        tokio::net::TcpListener::from_std(listener).map_err(|error| internal(error.to_string()))?;
    let incoming = TcpIncoming::from(listener).with_nodelay(Some(true));
    let kv = kv_proto::kv_server::KvServer::new(client::KvService(context.clone()))
        .max_decoding_message_size(MESSAGE_BYTES_MAX);
    let transactions =
        kv_proto::transactions_server::TransactionsServer::new(client::KvService(context.clone()))
            .max_decoding_message_size(MESSAGE_BYTES_MAX);
    let coordination =
        kv_proto::coordination_server::CoordinationServer::new(client::KvService(context.clone()));
    let raft = raft_proto::raft_server::RaftServer::new(peer::RaftService::new(context.clone()))
        .max_decoding_message_size(MESSAGE_BYTES_MAX);
    let admin = admin_proto::admin_server::AdminServer::new(admin::AdminService(context));
    let mut server = Server::builder();
    if let Some(tls) = tls {
        server = server.tls_config(tls.server()).map_err(|error| {
            ServeError::Config(format!("use the TLS certificate: {}", root_cause(&error)))
        })?;
    }
    server
        .http2_keepalive_interval(Some(Duration::from_secs(5)))
        .http2_keepalive_timeout(Some(Duration::from_secs(5)))
        .add_service(kv)
        .add_service(transactions)
        .add_service(coordination)
        .add_service(raft)
        .add_service(admin)
        .serve_with_incoming_shutdown(incoming, stop)
        .await
        .map_err(|error| internal(error.to_string()))
}

/// The innermost cause of an error. Transport errors themselves only say "transport error".
fn root_cause(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.last().map_or_else(|| error.to_string(), ToString::to_string)
}

/// Mutual TLS for peers and clients: both sides present a certificate from the same CA.
///
/// A node uses one certificate in both directions, so it must contain the host names or addresses
/// that others connect to. Without TLS, nothing is encrypted and anyone may connect. The two modes
/// cannot be mixed.
#[derive(Clone, Debug)]
pub struct Tls {
    identity: Identity,
    ca: Certificate,
}

impl Tls {
    /// Loads the certificates and the key.
    ///
    /// # Errors
    /// If a file cannot be read or lacks the expected PEM block.
    pub fn load(files: &TlsFiles) -> Result<Tls, ServeError> {
        let identity =
            Identity::from_pem(read(&files.cert, "CERTIFICATE")?, read(&files.key, "PRIVATE KEY")?);
        let ca = Certificate::from_pem(read(&files.ca, "CERTIFICATE")?);
        Ok(Tls { identity, ca })
    }

    fn server(&self) -> ServerTlsConfig {
        ServerTlsConfig::new().identity(self.identity.clone()).client_ca_root(self.ca.clone())
    }

    /// A TLS endpoint at `host:port`.
    ///
    /// # Errors
    /// If the address or a certificate is invalid.
    pub fn endpoint(&self, address: &str) -> Result<Endpoint, TransportError> {
        let own = ClientTlsConfig::new().identity(self.identity.clone());
        let tls = own.ca_certificate(self.ca.clone());
        Endpoint::from_shared(format!("https://{address}"))?.tls_config(tls)
    }
}

/// An endpoint at `host:port`, with TLS if it is configured.
fn endpoint(address: &str, tls: Option<&Tls>) -> Result<Endpoint, TransportError> {
    match tls {
        None => Endpoint::from_shared(format!("http://{address}")),
        Some(tls) => tls.endpoint(address),
    }
}

/// Reads a PEM file and checks that it has the expected block, because rustls gives a vague error
/// otherwise.
fn read(path: &Path, expected: &str) -> Result<String, ServeError> {
    let wrong = |why: String| ServeError::Config(format!("read {}: {why}", path.display()));
    let text = std::fs::read_to_string(path).map_err(|error| wrong(error.to_string()))?;
    let has_block =
        text.lines().any(|line| line.starts_with("-----BEGIN") && line.contains(expected));
    if has_block {
        Ok(text)
    } else {
        Err(wrong(format!("it contains no {expected} in PEM format")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_moved_is_listed_with_its_new_address() {
        let mut config = Config::new(1, "c", "127.0.0.1:7101".parse().unwrap(), "data".into());
        config.peers = [(2, "h:2".to_owned()), (3, "h:3".to_owned())].into();
        config.client_addresses = [(3, "public:3".to_owned())].into();
        let addresses = Addresses::new(Arc::new(config));
        addresses.learn(&[(2, "new:2".to_owned()), (3, "new:3".to_owned())].into());
        let of = |node| addresses.client_address(node);
        assert_eq!([1, 2, 3, 4].map(of), ["127.0.0.1:7101", "new:2", "public:3", ""]);
    }

    #[test]
    fn missing_and_wrong_files_are_named() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("ca.pem");
        let files = TlsFiles { cert: path.clone(), key: path.clone(), ca: path.clone() };
        let error = Tls::load(&files).unwrap_err().to_string();
        assert!(error.contains("ca.pem") && error.contains("No such file"), "{error}");
        std::fs::write(&path, "-----BEGIN CERTIFICATE-----\n").unwrap();
        let error = Tls::load(&files).unwrap_err().to_string();
        assert!(error.contains("no PRIVATE KEY"), "{error}");
    }
}
