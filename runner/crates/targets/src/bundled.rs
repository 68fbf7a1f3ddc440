//! The bundled server as a target: `whitewater server`, from this executable or another build.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tonic::transport::Channel;
use whitewater_checker::internal::timeline::Promise;
use whitewater_checker::recording::bounds::{ElectionSettings, LivenessBounds};
use whitewater_client::Node;

use super::{
    AdminClient, AdminRequest, Answer, BUNDLED, BoxFuture, Client, ClientError, Committed,
    FaultPolicy, Guarantees, LeaderHint, Level, Lifecycle, Next, NodeSetup, NodeStatus,
    OperationKind, Probe, Profile, Request, ServerBuild, StatusFields, Target, Transaction,
};
use crate::capabilities::Capabilities;
use crate::choices::NODES;
use crate::coordination::{self, Support};
use crate::grpc::lazy_channel;
use crate::node::NoSuchNode;
use whitewater_processes::{Launch, OWN_PROGRAM, server_arguments};

/// How long a node may take to shut down after SIGTERM.
const STOP_WITHIN: Duration = Duration::from_secs(5);

/// On loopback, votes arrive within one tick. Delays on a busy machine are covered by `LOAD`.
const VOTES_MS: u64 = 10;
/// The slowdown factor allowed for a busy machine. Without it, machine load alone could cause a
/// violation.
const LOAD: u64 = 2;
/// Two operation deadlines: one to find the leader and one to get a response.
const CLIENT_MS: u64 = 2_000;

/// The server's liveness guarantees with its default settings.
pub(super) fn promises(nodes: u32) -> LivenessBounds {
    let any = std::net::SocketAddr::from(([127, 0, 0, 1], 0));
    let config = whitewater_server::Config::new(1, "", any, std::path::PathBuf::new());
    let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let settings = ElectionSettings {
        nodes,
        timeout_ms: (ms(config.election_timeout_min), ms(config.election_timeout_max)),
        tick_ms: ms(config.tick),
        window_ms: VOTES_MS,
        load: LOAD,
        client_ms: CLIENT_MS,
        pre_vote: true,
    };
    LivenessBounds::from_settings(&settings)
        .with_expected_service(&settings)
        .with_recovery_allowance(&settings)
}

#[derive(Clone, Debug)]
pub(crate) struct Bundled {
    build: ServerBuild,
}

impl Bundled {
    /// Uses this executable unless `build` names another program.
    pub(crate) fn new(build: ServerBuild) -> Self {
        Self { build }
    }
}

impl Target for Bundled {
    fn name(&self) -> &str {
        BUNDLED
    }

    fn profile(&self) -> Profile {
        Profile {
            ports: vec!["listen".into()],
            ports_apart: false,
            offers: [OperationKind::Cas, OperationKind::Append].into_iter().collect(),
            tells: StatusFields::ALL,
            promised: Guarantees::default(),
            manner: Lifecycle { stop_within: STOP_WITHIN, ..Lifecycle::default() },
            traces: true,
            panics: Vec::new(),
        }
    }

    fn capabilities(&self) -> Capabilities {
        Capabilities {
            has_client: true,
            uses_proxy_addresses: true,
            takes_server_settings: true,
            has_known_timing: true,
            liveness_bounds: Some(promises),
            is_implied_by_plans: true,
            writes_journals: true,
            promises: vec![Promise::DurableChanges, Promise::StopsInTime],
            choices: [(NODES.into(), ["5", "5", "3", "3", "3", "4"].map(Into::into).into())].into(),
            writes_text: true,
            deletes: true,
            coordination: Support::BUNDLED,
            ..Capabilities::default()
        }
    }

    fn consistency(&self) -> Option<Level> {
        Some(Level::StrictSerializable)
    }

    fn launch(&self, node: &NodeSetup) -> Launch {
        let mut addresses = node.peers.clone();
        addresses.insert(node.number, node.address().client_address());
        let mut arguments =
            server_arguments(node.number, &node.cluster_id, &addresses, &node.data_dir);
        let mut flag = |name: &str, value: OsString| arguments.extend([name.into(), value]);
        for (name, file) in [("--trace", &node.trace), ("--journal", &node.journal)] {
            if let Some(file) = file {
                flag(name, file.clone().into());
            }
        }
        flag("--color", "never".into());
        if let Some(mutant) = &self.build.mutant {
            flag("--mutant", mutant.into());
        }
        if node.joins {
            arguments.push("--join".into());
        }
        let each = &self.build.arguments_each;
        let own = each.get((node.number as usize - 1) % each.len().max(1)).into_iter().flatten();
        arguments.extend(own.chain(&self.build.arguments).cloned());
        let program = self.build.program.clone().unwrap_or_else(|| OWN_PROGRAM.into());
        let environment = self.build.environment.clone();
        Launch { program, arguments, environment, ..Launch::into_log(&node.log) }
    }

    /// The nodes redirect clients to the leader, so the client needs no hint.
    fn client(&self, addresses: BTreeMap<u32, SocketAddr>, _leader: LeaderHint) -> Box<dyn Client> {
        Box::new(BundledClient { addresses, nodes: BTreeMap::new() })
    }

    fn probe(&self, nodes: &BTreeMap<u32, NodeSetup>) -> Option<Arc<dyn Probe>> {
        let addresses = nodes.iter().map(|(node, setup)| (*node, setup.address().client_address()));
        Some(Arc::new(BundledAdmin::new(addresses.collect())))
    }

    fn snapshot_arguments(&self, entries: u64) -> Option<Vec<OsString>> {
        Some(vec![format!("--snapshot-entries={entries}").into()])
    }

    fn fault_policy(&self) -> FaultPolicy {
        FaultPolicy::claiming(&[
            crate::faults::POWER_STRICT,
            "clock",
            crate::faults::REPLACEMENT,
            "io",
            crate::faults::FIRST_START,
        ])
    }

    fn operator(&self, addresses: BTreeMap<u32, SocketAddr>) -> Option<Arc<dyn AdminClient>> {
        Some(Arc::new(BundledAdmin::new(addresses)))
    }
}

/// A client with one connection per node.
struct BundledClient {
    addresses: BTreeMap<u32, SocketAddr>,
    nodes: BTreeMap<u32, Node<Channel>>,
}

impl BundledClient {
    fn connection(&mut self, node: u32) -> Result<&mut Node<Channel>, ClientError> {
        let Some(address) = self.addresses.get(&node) else {
            let reason = format!("n{node} is not part of this cluster");
            return Err(ClientError { is_indefinite: false, next: Next::Later, reason });
        };
        Ok(self.nodes.entry(node).or_insert_with(|| Node::new(lazy_channel(*address))))
    }

    /// Reconnects after a timeout, because a connection can stay stalled after the fault has ended.
    fn on_error(&mut self, node: u32, error: &ClientError) {
        if error.next == Next::Elsewhere {
            self.nodes.remove(&node);
        }
    }
}

impl Client for BundledClient {
    fn coordinate(
        &mut self,
        node: u32,
        request: coordination::Request,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<coordination::Response, ClientError>> {
        Box::pin(async move {
            let result = self.connection(node)?.coordinate(request, deadline).await;
            result.inspect_err(|error| self.on_error(node, error))
        })
    }

    fn ask(
        &mut self,
        node: u32,
        request: Request,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Answer, ClientError>> {
        Box::pin(async move {
            let result = self.connection(node)?.ask(request, Some(deadline)).await;
            let answer = result.inspect_err(|error| self.on_error(node, error))?;
            Ok(Answer { node: if answer.node == 0 { node } else { answer.node }, ..answer })
        })
    }

    fn transact(
        &mut self,
        node: u32,
        transaction: Transaction,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Committed, ClientError>> {
        Box::pin(async move {
            let result = self.connection(node)?.transact(&transaction, Some(deadline)).await;
            result.inspect_err(|error| self.on_error(node, error))
        })
    }
}

/// Sends status and admin requests directly to the nodes, bypassing the proxies.
struct BundledAdmin {
    nodes: BTreeMap<u32, Node<Channel>>,
}

impl BundledAdmin {
    fn new(addresses: BTreeMap<u32, SocketAddr>) -> Self {
        let connect = |(node, address)| (node, Node::new(lazy_channel(address)));
        Self { nodes: addresses.into_iter().map(connect).collect() }
    }

    fn node(&self, node: u32) -> Result<Node<Channel>, NoSuchNode> {
        self.nodes.get(&node).cloned().ok_or(NoSuchNode)
    }
}

impl AdminClient for BundledAdmin {
    fn ask(
        &self,
        node: u32,
        request: AdminRequest,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            // No address is needed: each node was given the proxy addresses of its peers at
            // startup.
            let done = self
                .node(node)
                .map_err(|error| error.to_string())?
                .send_admin(request, "", Some(deadline))
                .await;
            done.map_err(|error| error.reason)
        })
    }
}

impl Probe for BundledAdmin {
    fn status(&self, node: u32, deadline: Duration) -> BoxFuture<'_, Result<NodeStatus, String>> {
        Box::pin(async move {
            let status =
                self.node(node).map_err(|error| error.to_string())?.status(Some(deadline)).await;
            status.map_err(|error| error.reason)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::Change;
    use super::*;
    use crate::node::addresses;

    #[tokio::test]
    async fn a_refused_connection_is_definite_and_a_silent_one_is_not() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let target = Bundled::new(ServerBuild::default());
        let mut client = target.client(BTreeMap::from([(1, address)]), LeaderHint::default());
        let change = Change::Put("1".into());
        let request = Request::Write { key: "k".into(), change, command: (5, 1) };
        let silent = client.ask(1, request.clone(), Duration::from_secs(1)).await.unwrap_err();
        assert!(silent.is_indefinite, "{silent:?}");
        crate::node::stop_listening(&listener);
        let refused = client.ask(1, request, Duration::from_secs(5)).await.unwrap_err();
        assert!(!refused.is_indefinite, "{refused:?}");
        assert_eq!(refused.next, Next::Elsewhere);
    }

    #[test]
    fn the_command_line_has_the_peers_and_the_mutant() {
        let target = Bundled::new(ServerBuild {
            mutant: Some("no-dedupe".into()),
            ..ServerBuild::default()
        });
        let addresses = Arc::new(addresses("127.7.7", 2, &[("p", 7_100)]));
        let journal = Some("j/n2.journal".into());
        let peers = BTreeMap::from([(1, "127.7.7.1:9000".parse().unwrap())]);
        let first = NodeSetup::first(2, "c", &addresses, "d".into(), "l".into());
        let node = NodeSetup { journal, peers, ..first };
        let arguments = target.launch(&node).arguments;
        let line = arguments.join(std::ffi::OsStr::new(" ")).into_string().unwrap();
        assert!(line.starts_with("server --node-id 2 --cluster-id c --listen 127.7.7.2:7100"));
        assert!(line.contains("--journal j/n2.journal"), "{line}");
        assert!(line.contains("--peer 1=127.7.7.1:9000") && line.ends_with("--mutant no-dedupe"));
    }
}
