//! The bundled server as a third-party target, for measuring how many bugs a user's server would
//! reveal.
//!
//! It offers only what a target file can describe. There are no traces, no sessions, no leader-only
//! reads, and no settings that vary with the seed except the snapshot interval. The status has the
//! fields of `[status.*]` and `[admin.members]`.

use crate::BLACK_BOX;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use whitewater_checker::internal::timeline::Promise;
use whitewater_checker::recording::raft_event::{EventKind, EventSources, Source};
use whitewater_processes::Launch;

use crate::bundled::Bundled;
use crate::capabilities::Capabilities;
use crate::choices::{Chosen, least_chunk_bytes};
use crate::coordination::{self, Support};
use crate::{
    AdminClient, Answer, Answered, BoxFuture, Client, ClientError, Committed, FaultPolicy,
    LeaderHint, Level, NodeSetup, NodeStatus, Probe, Profile, Request, ServerBuild, Target,
    Transaction,
};

/// Test settings, such as a user would put into a target file's `command`.
const ELECTION_TIMEOUT: &str = "--election-timeout=150ms-300ms";
const CHUNK_BYTES: u64 = 256;
const ELECTIONS: &str = "elections";
/// The setting with both pre-vote and CheckQuorum.
const PRE_VOTE: &str = "pre-vote";
const ENVIRONMENT: [(&str, &str); 1] = [("WHITEWATER_SEGMENT_BYTES", "65536")];
const STATUS_FIELDS: [&str; 7] =
    ["term", "commit", "applied", "vote", "last_index", "last_term", "snapshot_index"];

pub(crate) struct BlackBox {
    server: Bundled,
    /// Whether the user gave server arguments, which replace the test settings.
    has_arguments: bool,
    /// The snapshot interval, or 0 for the server's default.
    snapshot_entries: AtomicU64,
    chosen: Mutex<Chosen>,
}

impl BlackBox {
    pub(crate) fn new(build: ServerBuild) -> Self {
        let has_arguments = !build.arguments.is_empty();
        Self {
            server: Bundled::new(build),
            has_arguments,
            snapshot_entries: AtomicU64::default(),
            chosen: Mutex::default(),
        }
    }
}

impl Target for BlackBox {
    fn name(&self) -> &str {
        BLACK_BOX
    }

    fn profile(&self) -> Profile {
        Profile { traces: false, panics: vec!["panicked at ".into()], ..self.server.profile() }
    }

    /// The server could do more, but a target file could not declare it.
    fn capabilities(&self) -> Capabilities {
        let mut choices = self.server.capabilities().choices;
        choices.insert(
            ELECTIONS.into(),
            [PRE_VOTE, PRE_VOTE, "check-quorum", "plain"].map(Into::into).into(),
        );
        let chosen = self.chosen.lock().unwrap_or_else(PoisonError::into_inner);
        let has_pre_vote =
            !self.has_arguments && chosen.get(ELECTIONS).is_some_and(|it| it == PRE_VOTE);
        let with_pre_vote = [Promise::ToleratesOneWayFaults, Promise::IgnoresRemovedNodes];
        let mut promises = self.server.capabilities().promises;
        promises.extend(with_pre_vote.into_iter().filter(|_| has_pre_vote));
        Capabilities {
            choices,
            promises,
            writes_text: true,
            deletes: true,
            has_client: true,
            coordination: Support::BUNDLED,
            ..Capabilities::default()
        }
    }

    fn consistency(&self) -> Option<Level> {
        self.server.consistency()
    }

    fn launch(&self, node: &NodeSetup) -> Launch {
        let mut launch =
            self.server.launch(&NodeSetup { trace: None, journal: None, ..node.clone() });
        if !self.has_arguments {
            let entries = Some(self.snapshot_entries.load(Ordering::Relaxed)).filter(|it| *it > 0);
            let snapshots = entries.and_then(|entries| self.server.snapshot_arguments(entries));
            let chosen = self.chosen.lock().unwrap_or_else(PoisonError::into_inner);
            let chunks =
                format!("--snapshot-chunk-bytes={}", least_chunk_bytes(&chosen).max(CHUNK_BYTES));
            launch
                .environment
                .extend(chosen.get(ELECTIONS).map(|it| ("WHITEWATER_ELECTIONS".into(), it.into())));
            launch.arguments.extend(
                [ELECTION_TIMEOUT, &chunks]
                    .map(Into::into)
                    .into_iter()
                    .chain(snapshots.unwrap_or_default()),
            );
            launch.environment.extend(ENVIRONMENT.map(|(name, value)| (name.into(), value.into())));
        }
        launch
    }

    fn client(&self, addresses: BTreeMap<u32, SocketAddr>, leader: LeaderHint) -> Box<dyn Client> {
        Box::new(PlainClient(self.server.client(addresses, leader)))
    }

    fn probe(&self, nodes: &BTreeMap<u32, NodeSetup>) -> Option<Arc<dyn Probe>> {
        Some(Arc::new(StatusPage(self.server.probe(nodes)?)))
    }

    fn choose(&self, chosen: &Chosen) {
        self.chosen.lock().unwrap_or_else(PoisonError::into_inner).clone_from(chosen);
    }

    fn set_snapshot_entries(&self, entries: u64) -> bool {
        self.snapshot_entries.store(entries, Ordering::Relaxed);
        true
    }

    fn operator(&self, addresses: BTreeMap<u32, SocketAddr>) -> Option<Arc<dyn AdminClient>> {
        self.server.operator(addresses)
    }

    fn status_fields(&self) -> Vec<&'static str> {
        STATUS_FIELDS.to_vec()
    }

    fn event_sources(&self) -> EventSources {
        let mut sources = EventSources::default();
        sources.add_source(Source::Status, &[]);
        sources.add_event(
            Source::Status,
            EventKind::Status,
            STATUS_FIELDS.into_iter().chain(["role", "peer"]),
        );
        sources
    }

    fn fault_policy(&self) -> FaultPolicy {
        self.server.fault_policy()
    }
}

/// A client that does not use sessions or leader-only reads.
struct PlainClient(Box<dyn Client>);

impl Client for PlainClient {
    fn coordinate(
        &mut self,
        node: u32,
        request: coordination::Request,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<coordination::Response, ClientError>> {
        self.0.coordinate(node, request, deadline)
    }

    fn ask(
        &mut self,
        node: u32,
        request: Request,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Answer, ClientError>> {
        Box::pin(async move {
            let request = match request {
                // Session 0 means that the server has no sessions.
                Request::OpenSession => {
                    return Ok(Answer { result: Answered::Opened(0), node, term: None });
                }
                Request::Get { key, .. } => Request::Get { key, leader_only: false },
                write @ Request::Write { .. } => write,
            };
            let answer = self.0.ask(node, request, deadline).await?;
            Ok(Answer { result: answer.result, node, term: None })
        })
    }

    fn transact(
        &mut self,
        node: u32,
        transaction: Transaction,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Committed, ClientError>> {
        Box::pin(
            async move { Ok(self.0.transact(node, transaction, deadline).await?.at(node, None)) },
        )
    }
}

/// A probe that drops the status fields that a target file cannot describe.
struct StatusPage(Arc<dyn Probe>);

impl Probe for StatusPage {
    fn status(&self, node: u32, deadline: Duration) -> BoxFuture<'_, Result<NodeStatus, String>> {
        Box::pin(async move {
            let status = self.0.status(node, deadline).await?;
            let role = if status.is_leader() { "leader" } else { "follower" }.to_owned();
            Ok(NodeStatus { role, chain: None, transfer: None, peers: Vec::new(), ..status })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::addresses;

    #[tokio::test]
    async fn it_has_no_trace_and_no_sessions() {
        let target = BlackBox::new(ServerBuild::default());
        assert!(!target.profile().traces && target.set_snapshot_entries(200));
        let first = NodeSetup::first(
            1,
            "c",
            &Arc::new(addresses("127.7.7", 1, &[("p", 1)])),
            "d".into(),
            "l".into(),
        );
        let arguments = target.launch(&NodeSetup { trace: Some("t".into()), ..first }).arguments;
        assert!(arguments.iter().all(|it| it != "--trace"), "{arguments:?}");
        assert!(arguments.iter().any(|it| it == "--snapshot-entries=200"), "{arguments:?}");
        let mut client = target.client(BTreeMap::new(), LeaderHint::default());
        let opened = client.ask(1, Request::OpenSession, Duration::ZERO).await.unwrap();
        assert_eq!(opened.result, Answered::Opened(0));
    }
}
