//! A target whose client, status or admin requests are a test's Rust code. Everything else comes
//! from the target that it wraps.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use whitewater_checker::internal::SourceProblem;
use whitewater_checker::recording::raft_event::{EventKind, EventSources, Source};
use whitewater_processes::{Launch, Spawner};
use whitewater_schedule::nemesis::TRANSFER;
use whitewater_schedule::workload::catalogue::{LEASE, WATCH};
use whitewater_target::choices::{Chosen, NODES};
use whitewater_target::internal::{Capabilities, ClusterSetup};
use whitewater_target::{
    AdminClient, BoxFuture, Client, CustomFault, CustomFaultNodes, FaultPolicy, LeaderHint, Level,
    LogObserver, MessageChannel, MessageObserver, NodeSetup, NodeStatus, OperationKind,
    Preparation, Probe, Profile, SetupStep, StatusFields, Target,
};

use super::operator::{AdminCode, FindNode, Operator};
use super::thread::{Callback, CallbackError, Callbacks, Failure};
use super::workloads::Workload;
use crate::api::fault::Fault;
use crate::api::node::{Node, Status};

/// The parts of a target that a test implements.
#[derive(Clone, Default)]
pub(in crate::api) struct RustParts {
    pub(in crate::api) workload: Option<Workload>,
    /// Whether the test has set a client more than once.
    has_replaced_workload: bool,
    pub(in crate::api) status: Option<Callback<Node, Status>>,
    pub(in crate::api) admin: AdminCode,
}

impl RustParts {
    pub(in crate::api) fn set_workload(&mut self, workload: Workload) {
        self.has_replaced_workload |= self.workload.replace(workload).is_some();
    }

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

    /// Describes the parts of the test and of its target file that other parts override.
    fn overridden(&self) -> Vec<String> {
        let RustParts { workload, has_replaced_workload, admin, .. } = &self.parts;
        let mut warnings = Vec::new();
        if *has_replaced_workload {
            let text = "Only the last call of `key_value`, `transactions`, `watches`, `leases` or `model` has an effect; \
                        use one test for each";
            warnings.push(text.to_owned());
        }
        for (is_replaced, keys, part) in [
            (
                workload.is_some(),
                &["client", "errors", "consistency", WATCH, LEASE][..],
                "its own client",
            ),
            (admin.transfer.is_some(), &[TRANSFER.name], "`transfer_leadership`"),
        ] {
            let located = keys.iter().filter_map(|key| Some((key, self.inner.place_of(key)?)));
            warnings.extend(located.filter(|_| is_replaced).map(|(key, location)| {
                format!("`{key}` has no effect, because the test has {part} ({location})")
            }));
        }
        let is_aimed = |fault: &&Fault| fault.spec.nodes != CustomFaultNodes::Any;
        let aimed = admin.faults.iter().filter(is_aimed).filter(|_| !self.profile().tells.leads);
        warnings.extend(aimed.map(|fault| {
            format!(
                "The fault `{}` hits any node, because `on_leader` and `on_follower` need `status`",
                fault.spec.name
            )
        }));
        warnings
    }

    fn find_node(&self) -> FindNode {
        let nodes = self.nodes.clone();
        Arc::new(move |id| {
            let setup = nodes.get().and_then(|nodes| nodes.get(&id));
            setup.map(|it| Node::new(it, None)).ok_or(CallbackError::NoSuchNode(id))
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
        let node = self.find_node();
        let callbacks = Callbacks::new(&self.failure);
        Some(Arc::new(StatusProbe { status, node, callbacks }))
    }

    fn status_fields(&self) -> Vec<&'static str> {
        if self.parts.status.is_some() {
            vec!["term", "vote", "last_index", "last_term", "snapshot_index"]
        } else {
            self.inner.status_fields()
        }
    }

    fn event_sources(&self) -> EventSources {
        let mut sources = self.inner.event_sources();
        if self.parts.status.is_some() {
            sources.add_event(Source::Status, EventKind::Status, ["term", "role"]);
        }
        sources
    }

    fn operator(&self, addresses: BTreeMap<u32, SocketAddr>) -> Option<Arc<dyn AdminClient>> {
        let from_file = self.inner.operator(addresses);
        let code = self.parts.admin.clone();
        if code.is_empty() {
            return from_file;
        }
        let node = self.find_node();
        let callbacks = Callbacks::new(&self.failure);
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

    fn capabilities(&self) -> Capabilities {
        let mut capabilities = self.inner.capabilities();
        if let Some(workload) = &self.parts.workload {
            capabilities.has_client = true;
            capabilities.coordination = workload.coordination;
            (capabilities.writes_text, capabilities.deletes) = (true, false);
            // The test's client may put a value into a URL or a command as it is.
            capabilities.text_values = Default::default();
        }
        // A test's code may rely on the documented number of nodes.
        capabilities.choices.remove(NODES);
        capabilities
    }

    fn source(&self) -> Option<(&Path, &str)> {
        self.inner.source()
    }

    fn cluster_setup(&self) -> Option<&dyn ClusterSetup> {
        self.inner.cluster_setup()
    }

    fn name(&self) -> &str {
        self.inner.name()
    }

    fn place_of(&self, key: &str) -> Option<String> {
        self.inner.place_of(key)
    }

    fn faults_begin(&self) {
        self.inner.faults_begin();
    }

    fn unconfirmed_status(&self) -> Option<i64> {
        self.inner.unconfirmed_status()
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
        [self.overridden(), self.inner.warnings()].concat()
    }

    fn snapshot_arguments(&self, entries: u64) -> Option<Vec<OsString>> {
        self.inner.snapshot_arguments(entries)
    }

    fn choose(&self, chosen: &Chosen) {
        self.inner.choose(chosen);
    }

    fn set_snapshot_entries(&self, entries: u64) -> bool {
        self.inner.set_snapshot_entries(entries)
    }

    fn writes_event_trace(&self) -> bool {
        self.inner.writes_event_trace()
    }

    fn trace_ids(&self, node: &NodeSetup) -> Option<BTreeMap<String, u32>> {
        self.inner.trace_ids(node)
    }

    fn source_problems(&self, has_served: bool) -> Vec<(Source, SourceProblem)> {
        self.inner.source_problems(has_served)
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

    fn known_entries(&self) -> Vec<whitewater_checker::run::ranking::KnownFinding> {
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

#[cfg(test)]
mod tests {
    use whitewater_target::Rejoin;

    use super::*;
    use crate::api::server::Server;
    use crate::api::{ClientError, KeyValue};

    struct Unused;

    impl crate::api::Client for Unused {
        async fn connect(_: &Node) -> Result<Self, ClientError> {
            Ok(Self)
        }
    }

    impl KeyValue for Unused {
        async fn read(&mut self, _: &str) -> Result<Option<String>, ClientError> {
            Ok(None)
        }

        async fn write(&mut self, _: &str, _: &str) -> Result<(), ClientError> {
            Ok(())
        }
    }

    fn target(settings: &str, parts: &RustParts) -> TestTarget {
        let inner = Server::new("kv").settings(settings).load().unwrap();
        TestTarget::new(inner, parts.clone(), Failure::default())
    }

    #[test]
    fn settings_that_have_no_effect_are_reported() {
        let mut parts = RustParts::default();
        parts.set_workload(Workload::key_value::<Unused>(Default::default()));
        assert_eq!(target("", &parts).warnings(), [""; 0]);
        parts.set_workload(Workload::key_value::<Unused>(Default::default()));
        parts.admin.faults.push(Fault::new("slow", async |_: &Node| Ok(String::new())).on_leader());
        let settings = "promises.consistency = 'serializable'\n\
                        build = { command = 'make', program = 'kv' }\n\
                        errors = [{ status = 500, means = 'refused' }]";
        let warnings = target(settings, &parts).warnings();
        let expected = ["last call", "`errors`", "`consistency`", "`slow`", "[build]"];
        assert_eq!(warnings.len(), expected.len(), "{warnings:?}");
        assert!(warnings.iter().zip(expected).all(|(it, part)| it.contains(part)), "{warnings:?}");
    }

    #[test]
    fn rejoin_applies_to_the_membership_changes_of_a_test() {
        let mut parts = RustParts::default();
        parts.admin.membership = Some(Callback::new(async |_: &_| Ok(())));
        let operator = target("admin.rejoin = 'start-empty-then-add'", &parts).operator([].into());
        assert_eq!(operator.unwrap().rejoin(), Rejoin::StartEmptyThenAdd);
    }
}
