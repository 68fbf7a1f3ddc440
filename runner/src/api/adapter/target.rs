//! A target whose client, status or admin requests are a test's Rust code. Everything else comes
//! from the target that it wraps.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use whitewater_checker::raft_event::{EventKind, EventSources, Source};
use whitewater_processes::{Launch, Spawner};
use whitewater_target::{
    AdminClient, BoxFuture, Client, CustomFault, FaultPolicy, LeaderHint, Level, LogObserver,
    MessageChannel, MessageObserver, NodeSetup, NodeStatus, OperationKind, Preparation, Probe,
    Profile, SetupStep, StatusFields, Target,
};

use super::operator::{AdminCode, FindNode, Operator};
use super::thread::{Callback, Callbacks, Failure};
use super::workloads::Workload;
use crate::api::node::{Node, Status};

/// The parts of a target that a test implements.
#[derive(Clone, Default)]
pub(in crate::api) struct RustParts {
    pub(in crate::api) workload: Option<Workload>,
    pub(in crate::api) status: Option<Callback<Node, Status>>,
    pub(in crate::api) admin: AdminCode,
}

impl RustParts {
    pub(in crate::api) fn is_empty(&self) -> bool {
        self.workload.is_none() && self.status.is_none() && self.admin.is_empty()
    }
}

pub(in crate::api) struct TestTarget {
    inner: Arc<dyn Target>,
    parts: RustParts,
    failure: Failure,
    /// Set when the engine asks for a probe, which it does before it starts anything.
    nodes: Arc<OnceLock<BTreeMap<u32, NodeSetup>>>,
}

impl TestTarget {
    pub(in crate::api) fn new(inner: Arc<dyn Target>, parts: RustParts, failure: Failure) -> Self {
        Self { inner, parts, failure, nodes: Arc::default() }
    }

    fn find_node(&self) -> FindNode {
        let nodes = self.nodes.clone();
        Arc::new(move |id| {
            let setup = nodes.get().and_then(|nodes| nodes.get(&id));
            setup.map(|it| Node::new(it, None)).ok_or_else(|| format!("there is no node n{id}"))
        })
    }
}

// A method that is added to the trait must be forwarded too.
#[deny(clippy::missing_trait_methods)]
impl Target for TestTarget {
    fn profile(&self) -> Profile {
        let mut profile = self.inner.profile();
        if let Some(workload) = &self.parts.workload {
            profile.offers = workload.has_cas.then_some(OperationKind::Cas).into_iter().collect();
        }
        if self.parts.status.is_some() {
            profile.tells = StatusFields { leads: true, term: true, ..StatusFields::default() };
        }
        profile
    }

    fn client(&self, addresses: BTreeMap<u32, SocketAddr>, leader: LeaderHint) -> Box<dyn Client> {
        let Some(workload) = &self.parts.workload else {
            return self.inner.client(addresses, leader);
        };
        let setups = self.nodes.get().into_iter().flatten();
        (workload.connect)(
            setups.map(|(id, it)| Node::new(it, addresses.get(id).copied())).collect(),
        )
    }

    fn consistency(&self) -> Option<Level> {
        self.parts.workload.as_ref().map_or_else(|| self.inner.consistency(), |it| it.isolation)
    }

    fn probe(&self, nodes: &BTreeMap<u32, NodeSetup>) -> Option<Arc<dyn Probe>> {
        self.nodes.get_or_init(|| nodes.clone());
        let Some(status) = self.parts.status.clone() else { return self.inner.probe(nodes) };
        let (node, callbacks) = (self.find_node(), Callbacks::new(&self.failure));
        Some(Arc::new(StatusProbe { status, node, callbacks }))
    }

    fn status_fields(&self) -> Vec<&'static str> {
        if self.parts.status.is_some() { vec!["term"] } else { self.inner.status_fields() }
    }

    fn event_sources(&self) -> EventSources {
        let mut sources = self.inner.event_sources();
        if self.parts.status.is_some() {
            sources.add_event(Source::Status, EventKind::Status, ["term", "role"]);
        }
        sources
    }

    fn operator(&self, addresses: BTreeMap<u32, SocketAddr>) -> Option<Arc<dyn AdminClient>> {
        let (from_file, code) = (self.inner.operator(addresses), self.parts.admin.clone());
        if code.is_empty() {
            return from_file;
        }
        let (node, callbacks) = (self.find_node(), Callbacks::new(&self.failure));
        Some(Arc::new(Operator { code, from_file, node, callbacks }))
    }

    fn custom_faults(&self) -> Vec<CustomFault> {
        let own = self.parts.admin.faults.iter().map(|fault| fault.spec.clone());
        own.chain(self.inner.custom_faults()).collect()
    }

    /// The target file's local reads may not see what the test's own client has written.
    fn local_reader(&self, nodes: &BTreeMap<u32, NodeSetup>) -> Option<Arc<dyn Probe>> {
        self.inner.local_reader(nodes).filter(|_| self.parts.workload.is_none())
    }

    fn name(&self) -> &str {
        self.inner.name()
    }

    fn place_of(&self, key: &str) -> Option<String> {
        self.inner.place_of(key)
    }

    fn file_error(&self) -> Option<String> {
        self.inner.file_error()
    }

    fn minor_version(&self, spawner: &Spawner, program: &Path) -> Option<(u32, u32)> {
        self.inner.minor_version(spawner, program)
    }

    fn launch(&self, node: &NodeSetup) -> Launch {
        self.inner.launch(node)
    }

    fn prepare(&self, node: &NodeSetup) -> Preparation {
        self.inner.prepare(node)
    }

    fn step(&self, step: SetupStep, node: &NodeSetup) -> Vec<Launch> {
        self.inner.step(step, node)
    }

    fn wired_client(
        &self,
        wire: Box<dyn MessageChannel>,
        leader: LeaderHint,
    ) -> Option<Box<dyn Client>> {
        self.inner.wired_client(wire, leader)
    }

    fn listener(&self) -> Option<Arc<dyn MessageObserver>> {
        self.inner.listener()
    }

    fn use_namespaces(&self, namespaces: Vec<PathBuf>) {
        self.inner.use_namespaces(namespaces);
    }

    fn warnings(&self) -> Vec<String> {
        self.inner.warnings()
    }

    fn snapshot_arguments(&self, entries: u64) -> Option<Vec<OsString>> {
        self.inner.snapshot_arguments(entries)
    }

    fn set_snapshot_entries(&self, entries: u64) -> bool {
        self.inner.set_snapshot_entries(entries)
    }

    fn writes_event_trace(&self) -> bool {
        self.inner.writes_event_trace()
    }

    fn log_observer(&self) -> Option<Arc<dyn LogObserver>> {
        self.inner.log_observer()
    }

    fn fault_policy(&self) -> FaultPolicy {
        self.inner.fault_policy()
    }

    fn liveness_limit(&self) -> Option<Duration> {
        self.inner.liveness_limit()
    }

    fn known_findings(&self) -> Vec<(String, String)> {
        self.inner.known_findings()
    }

    fn known_entries(&self) -> Vec<whitewater_checker::ranking::KnownFinding> {
        self.inner.known_entries()
    }

    fn syncs_first_boot(&self) -> bool {
        self.inner.syncs_first_boot()
    }
}

struct StatusProbe {
    status: Callback<Node, Status>,
    node: FindNode,
    callbacks: Callbacks,
}

impl Probe for StatusProbe {
    fn status(&self, node: u32, within: Duration) -> BoxFuture<'_, Result<NodeStatus, String>> {
        Box::pin(async move {
            let Status(status) =
                self.callbacks.call(&self.status, (self.node)(node)?, within).await?;
            Ok(NodeStatus { node, ..status })
        })
    }
}
