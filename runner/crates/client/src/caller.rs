//! A cluster client for interactive use. It finds the leader, follows redirects and retries.
//!
//! A write opens a session and uses the same sequence number for every attempt, so a retry cannot
//! apply it twice. On a timeout, the error is a definite failure only if no attempt can have
//! reached a log. Otherwise the outcome is reported as unknown.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};
use tonic::transport::{Channel, Endpoint};

use crate::coordination::{self, Notification, Watch};
use crate::transaction::{ListValue, Transaction, TransactionStep};
use crate::{AdminRequest, Answer, Answered, Change, ClientError, Next, Node, NodeStatus, Request};

/// The timeout for connecting and for each attempt.
const TRY_TIME: Duration = Duration::from_millis(1_500);
/// The delay between attempts while the cluster has no leader.
const PAUSE: Duration = Duration::from_millis(50);

/// Why a call failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CallError {
    /// The request was rejected and had no effect. Retrying will not help.
    #[error("{0}")]
    Refused(String),
    /// No node accepted the request. It had no effect.
    #[error("no node accepted the request within {within:?}: {last}")]
    Unreachable {
        /// How long the client kept trying.
        within: Duration,
        /// The last attempt's error.
        last: String,
    },
    /// The request may have taken effect, or may still do so.
    #[error("outcome unknown, it may have taken effect: {0}")]
    Unknown(String),
}

/// The result of a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Written {
    /// The write took effect.
    Done,
    /// A cas found this value instead of the expected one. `None` means that the key was absent.
    Mismatch(Option<Bytes>),
}

/// Builds the endpoint for a `host:port` address.
pub type Connect = dyn Fn(&str) -> Result<Endpoint, tonic::transport::Error> + Send + Sync;

/// A client of a whole cluster.
pub struct ClusterClient {
    endpoints: Vec<String>,
    nodes: BTreeMap<String, Node<Channel>>,
    /// The node to try next.
    current: String,
    time_limit: Duration,
    connect: Box<Connect>,
}

impl fmt::Debug for ClusterClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Caller").field("endpoints", &self.endpoints).finish_non_exhaustive()
    }
}

impl ClusterClient {
    /// Creates a client for these `host:port` endpoints. Each call gives up after `time_limit`.
    pub fn new(endpoints: Vec<String>, time_limit: Duration) -> ClusterClient {
        let current = endpoints.first().cloned().unwrap_or_default();
        let connect = Box::new(|address: &str| Endpoint::from_shared(format!("http://{address}")));
        ClusterClient { endpoints, nodes: BTreeMap::new(), current, time_limit, connect }
    }

    /// Sets how endpoints are built, for example to use TLS.
    #[must_use]
    pub fn over(self, connect: Box<Connect>) -> ClusterClient {
        ClusterClient { connect, ..self }
    }

    /// Performs a linearizable read.
    ///
    /// # Errors
    /// Fails if no node responds in time.
    pub async fn get(&mut self, key: &str) -> Result<Option<Bytes>, CallError> {
        let request = Request::Get { key: key.to_owned(), leader_only: false };
        match self.send(request).await?.result {
            Answered::Value(value) => Ok(value),
            other => Err(odd(&other)),
        }
    }

    /// Writes a key at most once.
    ///
    /// # Errors
    /// Fails if the write is rejected or no node responds in time.
    pub async fn write(&mut self, key: &str, change: Change) -> Result<Written, CallError> {
        let session = self.open_session().await?;
        let request = Request::Write { key: key.to_owned(), change, command: (session, 1) };
        match self.send(request).await?.result {
            Answered::Written => Ok(Written::Done),
            Answered::Mismatch(seen) => Ok(Written::Mismatch(seen)),
            other => Err(odd(&other)),
        }
    }

    /// Executes a transaction at most once. Returns the result of each read step.
    ///
    /// # Errors
    /// Fails if the transaction is rejected or no node responds in time.
    pub async fn transact(
        &mut self,
        steps: Vec<TransactionStep>,
    ) -> Result<Vec<ListValue>, CallError> {
        let mut transaction = Transaction::new(steps);
        if !transaction.is_read_only() {
            transaction.command = (self.open_session().await?, 1);
        }
        let sent = self.retry(async |mut node, time| node.transact(&transaction, Some(time)).await);
        Ok(sent.await?.reads)
    }

    /// Returns the next notifications of a watch, from any node.
    #[doc(hidden)]
    pub async fn watch(&mut self, watch: &Watch) -> Result<Vec<Notification>, CallError> {
        let request =
            |time| coordination::Request::Watch(Watch { wait: time / 2, ..watch.clone() });
        match self.retry(async |mut node, time| node.coordinate(request(time), time).await).await? {
            coordination::Response::Notified(notifications) => Ok(notifications),
            other => Err(CallError::Refused(format!("unexpected response to a watch: {other:?}"))),
        }
    }

    async fn open_session(&mut self) -> Result<u64, CallError> {
        match self.send(Request::OpenSession).await?.result {
            Answered::Opened(session) => Ok(session),
            other => Err(odd(&other)),
        }
    }

    async fn send(&mut self, request: Request) -> Result<Answer, CallError> {
        self.retry(async |mut node, time| node.ask(request.clone(), Some(time)).await).await
    }

    /// Sends a leadership or membership request to the leader. `address` is the address of a node
    /// being added.
    ///
    /// # Errors
    /// Fails unless a node confirms the change.
    pub async fn send_admin(
        &mut self,
        request: AdminRequest,
        address: &str,
    ) -> Result<(), CallError> {
        // A redirect has only the leader's id, so look up the addresses first.
        let statuses = self.statuses().await.into_iter();
        let known = statuses.filter_map(|(endpoint, status)| Some((status.ok()?.node, endpoint)));
        let known: BTreeMap<u32, String> = known.collect();
        self.retry(async |mut node, time| {
            node.send_admin(request, address, Some(time)).await.map_err(|error| match error.next {
                Next::Leader { node, .. } => {
                    let address = known.get(&node).cloned().unwrap_or_default();
                    ClientError { next: Next::Leader { node, address }, ..error }
                }
                _ => error,
            })
        })
        .await
    }

    /// Returns the status of each known node, or the error that prevented reading it.
    pub async fn statuses(&mut self) -> Vec<(String, Result<NodeStatus, String>)> {
        let mut found = Vec::new();
        for endpoint in self.endpoints.clone() {
            let status = self.status(&endpoint).await.map_err(|error| error.reason);
            found.push((endpoint, status));
        }
        found
    }

    async fn status(&mut self, endpoint: &str) -> Result<NodeStatus, ClientError> {
        let status = self.node(endpoint).await?.status(Some(TRY_TIME)).await;
        status.inspect_err(|_| drop(self.nodes.remove(endpoint)))
    }

    /// Retries a request until it succeeds or the time limit is reached.
    async fn retry<T>(
        &mut self,
        mut attempt: impl AsyncFnMut(Node<Channel>, Duration) -> Result<T, ClientError>,
    ) -> Result<T, CallError> {
        let until = Instant::now() + self.time_limit;
        let mut unknown: Option<String> = None;
        loop {
            let time = until.saturating_duration_since(Instant::now()).min(TRY_TIME);
            let address = self.current.clone();
            let tried = match self.node(&address).await {
                Err(error) => Err(error),
                Ok(node) => attempt(node, time).await,
            };
            let ClientError { is_indefinite, next, reason } = match tried {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            if is_indefinite {
                unknown.get_or_insert_with(|| reason.clone());
            }
            let is_over = Instant::now() + PAUSE >= until;
            match next {
                // A refusal is definite only if no earlier attempt may have taken effect.
                Next::GiveUp | Next::NewSession if unknown.is_none() => {
                    return Err(CallError::Refused(reason));
                }
                // Even a write may be sent again, because its session applies it only once.
                Next::Leader { address, .. } if !is_over && !address.is_empty() => {
                    self.current = address;
                }
                Next::Leader { .. } | Next::Later | Next::Elsewhere | Next::NotLeading
                    if !is_over =>
                {
                    self.try_next(&address).await;
                }
                // One indefinite attempt leaves the outcome unknown, whatever the later ones
                // returned.
                _ => {
                    return Err(match unknown {
                        Some(reason) => CallError::Unknown(reason),
                        None => CallError::Unreachable { within: self.time_limit, last: reason },
                    });
                }
            }
        }
    }

    /// Moves on to the node after `address`.
    async fn try_next(&mut self, address: &str) {
        self.nodes.remove(address);
        let index = self.endpoints.iter().position(|endpoint| endpoint == address);
        let next = index.map_or(0, |index| (index + 1) % self.endpoints.len());
        if let Some(endpoint) = self.endpoints.get(next) {
            self.current.clone_from(endpoint);
        }
        sleep(PAUSE).await;
    }

    async fn node(&mut self, address: &str) -> Result<Node<Channel>, ClientError> {
        if let Some(node) = self.nodes.get(address) {
            return Ok(node.clone());
        }
        let failed = |error: &tonic::transport::Error| {
            ClientError::unreachable(false, format!("connect to {address}: {}", root_cause(error)))
        };
        let endpoint = (self.connect)(address)
            .map_err(|error| ClientError { next: Next::GiveUp, ..failed(&error) })?;
        let endpoint = endpoint.connect_timeout(TRY_TIME).tcp_nodelay(true);
        let node = Node::new(endpoint.connect().await.map_err(|error| failed(&error))?);
        self.nodes.insert(address.to_owned(), node.clone());
        Ok(node)
    }
}

fn root_cause(error: &dyn std::error::Error) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    causes.last().map_or_else(|| error.to_string(), ToString::to_string)
}

fn odd(answered: &Answered) -> CallError {
    CallError::Unknown(format!("unexpected response from the node: {answered:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_cluster_that_is_not_there_is_a_definite_failure() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        drop(listener);
        let mut caller = ClusterClient::new(vec![address], Duration::from_millis(200));
        let error = caller.write("k", Change::Delete).await.unwrap_err();
        assert!(matches!(error, CallError::Unreachable { .. }), "{error:?}");
        assert!(error.to_string().contains("refused"), "{error}");
    }

    #[tokio::test]
    async fn an_address_that_is_none_is_refused() {
        let mut caller =
            ClusterClient::new(vec!["not an address".into()], Duration::from_millis(200));
        assert!(matches!(caller.get("k").await, Err(CallError::Refused(_))));
    }
}
