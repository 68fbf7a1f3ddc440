//! Servers under test: how to start their nodes and how to talk to them.
//!
//! Code outside this crate does not need to know which target it is testing. A target classifies
//! each response: did the operation take effect, and can it still do so? Retries, redirects and
//! recording are left to the workload's client. The request and response types come from the
//! bundled server's client library.

#[cfg(feature = "bundled")]
mod black_box;
mod build;
#[cfg(feature = "bundled")]
mod bundled;
mod capabilities;
mod catalogue;
#[doc(hidden)]
pub mod choices;
mod cluster_setup;
mod compat;
pub mod description;
mod faults;
#[cfg(feature = "etcd")]
mod grpc;
mod hosts;
#[doc(hidden)]
pub mod internal;
mod node;
mod profile;
#[cfg(feature = "grpc")]
mod protobuf;
mod readiness;
mod response_note;
mod script;
mod template;
mod third_party;
mod tls;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use whitewater_checker::internal::SourceProblem;
use whitewater_checker::recording::bounds::LivenessBounds;
use whitewater_checker::recording::raft_event::{EventSources, RaftEvent, Source};
/// The name of the bundled server, the only target that writes journals.
pub use whitewater_checker::recording::target::BUNDLED;
pub use whitewater_checker::recording::target::{Guarantees, Reads};
#[doc(hidden)]
pub use whitewater_client::coordination;
pub use whitewater_client::{
    ANSWER_GRACE, AdminRequest, Answer, Answered, Change, ClientError, GroupStatus, Members, Next,
    NodeStatus, Request,
};
pub use whitewater_client::{Committed, ListValue, Transaction, TransactionStep};
pub use whitewater_history::txn::Level;

#[cfg(feature = "bundled")]
use black_box::BlackBox;
pub use build::run_build;
#[cfg(feature = "bundled")]
use bundled::Bundled;
use capabilities::Capabilities;
pub use catalogue::{build_in_folder, kinds, template_for};
#[doc(hidden)]
pub use compat::root::*;
pub use description::EtcdReads;
pub use faults::{CustomFault, CustomFaultNodes, FaultPolicy, Rejoin};
pub use node::{NodeAddress, NodeSetup, Preparation, SetupStep};
pub use profile::{
    Lifecycle, OperationKind, Profile, Readiness, StatusFields, SupportedOperations,
};
use whitewater_processes::{Launch, SetupError, Spawner};

/// The name of the bundled server when it is tested like a third-party one.
pub const BLACK_BOX: &str = "black-box";

/// The names of the built-in targets.
pub fn names() -> impl Iterator<Item = &'static str> {
    std::iter::once(BUNDLED).chain(catalogue::names()).chain([BLACK_BOX])
}

/// Selects the build of a server to test, and extra settings for its nodes.
#[derive(Clone, Debug, Default)]
pub struct ServerBuild {
    /// The executable, or `None` for the target's default.
    pub program: Option<PathBuf>,
    /// A second executable, which nodes run after a `swap` fault.
    pub other: Option<PathBuf>,
    /// The mutant to enable.
    pub mutant: Option<String>,
    /// Extra arguments for every node.
    pub arguments: Vec<OsString>,
    /// Extra arguments per node, assigned round-robin.
    pub arguments_each: Vec<Vec<OsString>>,
    /// Extra environment variables for every node.
    pub environment: Vec<(OsString, OsString)>,
    /// Overrides the `reads` setting of `[client.etcd]`.
    pub etcd_reads: Option<EtcdReads>,
}

/// Loads a built-in target by name, or a target file by path.
///
/// # Errors
/// Returns a message if there is no such target, or its file is invalid.
pub fn by_name(name: &str, build: &ServerBuild) -> Result<Arc<dyn Target>, String> {
    match name {
        #[cfg(feature = "bundled")]
        BUNDLED => Ok(Arc::new(Bundled::new(build.clone()))),
        #[cfg(feature = "bundled")]
        BLACK_BOX => Ok(Arc::new(BlackBox::new(build.clone()))),
        #[cfg(not(feature = "bundled"))]
        BUNDLED | BLACK_BOX => Err(missing_feature(&format!("the target `{name}`"), "cli")),
        other => {
            Ok(Arc::new(catalogue::find(other, build, false).map_err(|error| error.to_string())?))
        }
    }
}

/// Where a target is defined.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum TargetSource<'a> {
    /// A built-in target or the path of a target file, as for [`by_name`].
    Name(&'a str),
    /// The content of a target file. `{here}` is the current folder.
    Text {
        /// The name shown in reports.
        name: &'a str,
        /// The TOML.
        text: &'a str,
    },
    /// Like `Text`, with several TOML documents that are merged. Each ends with a newline.
    #[doc(hidden)]
    Parts { name: &'a str, parts: &'a [String] },
}

/// Loads a third-party target. If `has_client` is set, the caller brings its own client: the target
/// file then needs no `[client.*]` section, and [`Target::client`] must not be used.
///
/// # Errors
/// Fails if there is no such target, or its file is invalid.
pub fn load(
    source: TargetSource<'_>,
    build: &ServerBuild,
    has_client: bool,
) -> Result<Arc<dyn Target>, SetupError> {
    let target = match source {
        TargetSource::Name(name @ (BUNDLED | BLACK_BOX)) => {
            Err(catalogue::LoadError::CommandLineOnly(name.to_owned()))
        }
        TargetSource::Name(name) => catalogue::find(name, build, has_client),
        TargetSource::Text { name, text } => {
            catalogue::from_text(name, &[text.to_owned()], build, has_client)
        }
        TargetSource::Parts { name, parts } => catalogue::from_text(name, parts, build, has_client),
    };
    Ok(Arc::new(target.map_err(|error| SetupError::Usage(error.to_string()))?))
}

/// The liveness guarantees of a target, if they are known.
pub fn promises(name: &str, nodes: u32) -> Option<LivenessBounds> {
    match (name, nodes) {
        #[cfg(feature = "bundled")]
        (BUNDLED, nodes) => Some(bundled::promises(nodes)),
        _ => None,
    }
}

/// The error for something that was not compiled in.
#[allow(dead_code, reason = "unused if all features are enabled")]
fn missing_feature(what: &str, feature: &str) -> String {
    format!("{what} needs the Cargo feature `{feature}`; enable it on your `whitewater` dependency")
}

/// A boxed future, as returned by trait objects.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A kind of server under test.
pub trait Target: Send + Sync {
    /// The name shown in reports.
    fn name(&self) -> &str;

    /// Its capabilities and guarantees.
    fn profile(&self) -> Profile;

    /// What the engine has to know about it beyond its [`Profile`].
    #[doc(hidden)]
    fn capabilities(&self) -> Capabilities {
        Capabilities { has_client: true, ..Capabilities::default() }
    }

    /// The isolation level that its transactions guarantee. Returns `None` if its clients do not
    /// support [`Client::transact`].
    fn consistency(&self) -> Option<Level> {
        None
    }

    /// The location of a key in the target file, such as `store.toml, line 3`, for an error
    /// message. Returns `None` if the key is not set or the target has no file.
    fn place_of(&self, _key: &str) -> Option<String> {
        None
    }

    /// The major and minor version of `program`, for servers that cannot be downgraded once all
    /// members were upgraded.
    fn minor_version(&self, _spawner: &Spawner, _program: &Path) -> Option<(u32, u32)> {
        None
    }

    /// The command that starts a node.
    fn launch(&self, node: &NodeSetup) -> Launch;

    /// The files to write and commands to run before a node's first start.
    fn prepare(&self, _node: &NodeSetup) -> Preparation {
        Preparation::default()
    }

    /// The commands to run for a node at `step`, in order.
    fn step(&self, _step: SetupStep, _node: &NodeSetup) -> Vec<Launch> {
        Vec::new()
    }

    /// The folder and the text of its target file, if it has one.
    #[doc(hidden)]
    fn source(&self) -> Option<(&Path, &str)> {
        None
    }

    /// Its shared services and setup requests, if it can have any.
    #[doc(hidden)]
    fn cluster_setup(&self) -> Option<&dyn cluster_setup::ClusterSetup> {
        None
    }

    /// Creates a client with its own connections and session. `addresses` says where it reaches
    /// each node's client port.
    fn client(&self, addresses: BTreeMap<u32, SocketAddr>, leader: LeaderHint) -> Box<dyn Client>;

    /// Creates a client for nodes that communicate over stdin and stdout. Returns `None` for other
    /// targets.
    fn wired_client(
        &self,
        _wire: Box<dyn MessageChannel>,
        _leader: LeaderHint,
    ) -> Option<Box<dyn Client>> {
        None
    }

    /// Derives node status from the messages between stdin/stdout nodes. Returns `None` unless the
    /// target file has `[status.wire]`.
    fn listener(&self) -> Option<Arc<dyn MessageObserver>> {
        None
    }

    /// Makes the target's client, shim, status and state programs enter these namespaces, so that
    /// they see the same data folders as the nodes.
    fn use_namespaces(&self, _namespaces: Vec<PathBuf>) {}

    /// Ends the time in which a new kind of response is taken for a normal one.
    #[doc(hidden)]
    fn faults_begin(&self) {}

    /// A successful HTTP status, such as 202, with which a write was answered but not acknowledged.
    #[doc(hidden)]
    fn unconfirmed_status(&self) -> Option<i64> {
        None
    }

    /// A mistake in the target file that only the running server can show, such as invalid SQL,
    /// with its location. Waiting for the cluster to serve requests is then pointless.
    fn file_error(&self) -> Option<String> {
        None
    }

    /// Assumptions that its clients made and responses that they ignored, to be shown with the verdict.
    fn warnings(&self) -> Vec<String> {
        Vec::new()
    }

    /// Creates the status probe. Returns `None` if the nodes do not report their status.
    fn probe(&self, nodes: &BTreeMap<u32, NodeSetup>) -> Option<Arc<dyn Probe>>;

    /// The arguments that make a node take a snapshot every `entries` entries, if the server has
    /// such a setting.
    fn snapshot_arguments(&self, _entries: u64) -> Option<Vec<OsString>> {
        None
    }

    /// Applies the values that a run has chosen for its [`Capabilities`], for all later starts.
    #[doc(hidden)]
    fn choose(&self, _chosen: &choices::Chosen) {}

    /// Sets the value of `{snapshot_entries}` for all later starts. Returns false if the target
    /// file does not use that placeholder.
    fn set_snapshot_entries(&self, _entries: u64) -> bool {
        false
    }

    /// Creates the client for admin requests and custom faults. Returns `None` if the target has
    /// neither. [`AdminClient::supports`] says which requests it has.
    fn operator(&self, _addresses: BTreeMap<u32, SocketAddr>) -> Option<Arc<dyn AdminClient>> {
        None
    }

    /// Creates a probe for [`Probe::read_local`], which also works if the nodes report no status.
    /// Returns `None` if the target has no local reads.
    fn local_reader(&self, _nodes: &BTreeMap<u32, NodeSetup>) -> Option<Arc<dyn Probe>> {
        None
    }

    /// The numeric status fields that the target file gives, out of `term`, `commit`, `vote`,
    /// `last_index`, `last_term`, `applied` and `snapshot_index`.
    fn status_fields(&self) -> Vec<&'static str> {
        Vec::new()
    }

    /// The Raft events that its status, its log and its trace provide.
    fn event_sources(&self) -> EventSources {
        EventSources::default()
    }

    /// Whether its nodes write Raft events to [`NodeSetup::trace`], as JSON lines. This is not the
    /// bundled server's format, which [`Profile::traces`] stands for.
    fn writes_event_trace(&self) -> bool {
        false
    }

    /// The node for each id in the trace of this node, if the target file maps them.
    #[doc(hidden)]
    fn trace_ids(&self, _node: &NodeSetup) -> Option<BTreeMap<String, u32>> {
        None
    }

    /// What it could not use of the nodes' logs, status responses and member lists so far.
    /// `has_served` says whether the cluster has acknowledged a write.
    #[doc(hidden)]
    fn source_problems(&self, _has_served: bool) -> Vec<(Source, SourceProblem)> {
        Vec::new()
    }

    /// The receiver of the nodes' log lines, which is always the same instance. Returns `None` if
    /// the target takes nothing from its logs. Otherwise the caller must pass it every line, because
    /// the status may depend on them.
    fn log_observer(&self) -> Option<Arc<dyn LogObserver>> {
        None
    }

    /// The fault families that it claims to survive, and those that it opts out of.
    fn fault_policy(&self) -> FaultPolicy {
        FaultPolicy::default()
    }

    /// The faults that its target file defines.
    fn custom_faults(&self) -> Vec<CustomFault> {
        Vec::new()
    }

    /// How soon a healthy majority must serve requests again, if the target file states it.
    fn liveness_limit(&self) -> Option<Duration> {
        None
    }

    /// The findings that a run should look past, each as its signature and a reason.
    fn known_findings(&self) -> Vec<(String, String)> {
        Vec::new()
    }

    /// Like [`Target::known_findings`], with the owner, link and expiry of each.
    #[doc(hidden)]
    fn known_entries(&self) -> Vec<whitewater_checker::run::ranking::KnownFinding> {
        let entry = |(signature, reason)| {
            whitewater_checker::run::ranking::KnownFinding::new(signature, reason)
        };
        self.known_findings().into_iter().map(entry).collect()
    }

    /// Whether everything that a node writes during its first boot counts as synced, so that a
    /// power loss cannot take it.
    fn syncs_first_boot(&self) -> bool {
        false
    }
}

/// The last known leader, shared with clients of servers that do not redirect.
#[derive(Clone, Debug, Default)]
pub struct LeaderHint(Arc<AtomicU32>);

impl LeaderHint {
    /// The node last seen as leader, if any.
    pub fn node(&self) -> Option<u32> {
        Some(self.0.load(Ordering::Relaxed)).filter(|node| *node != 0)
    }

    /// Records the current leader.
    pub fn set(&self, node: u32) {
        self.0.store(node, Ordering::Relaxed);
    }
}

/// A client's connections to the cluster.
pub trait Client: Send {
    /// Sends a request to a node and waits up to `deadline` for the response.
    fn ask(
        &mut self,
        node: u32,
        request: Request,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Answer, ClientError>>;

    /// Executes a transaction on a node and waits up to `deadline` for the result. It must not be
    /// retried. An abort is [`ClientError::aborted`]. If the transaction has appends and may have
    /// committed, the error must be indefinite.
    fn transact(
        &mut self,
        _node: u32,
        _transaction: Transaction,
        _deadline: Duration,
    ) -> BoxFuture<'_, Result<Committed, ClientError>> {
        let reason = "the target has no transactions".into();
        let error = ClientError { is_indefinite: false, next: Next::GiveUp, reason };
        Box::pin(std::future::ready(Err(error)))
    }

    /// Executes an operation of a test's own model on `key`. `invocation` and the result are the
    /// values of its events in the history; see [`whitewater_history::custom::EventValue`].
    fn invoke(
        &mut self,
        _node: u32,
        _key: String,
        _invocation: serde_json::Value,
        _deadline: Duration,
    ) -> BoxFuture<'_, Result<serde_json::Value, ClientError>> {
        let reason = "the target has no custom operations".into();
        let error = ClientError { is_indefinite: false, next: Next::GiveUp, reason };
        Box::pin(std::future::ready(Err(error)))
    }

    /// Sends a request of the watch or lease workload. It must not be retried.
    #[doc(hidden)]
    fn coordinate(
        &mut self,
        _node: u32,
        _request: coordination::Request,
        _deadline: Duration,
    ) -> BoxFuture<'_, Result<coordination::Response, ClientError>> {
        let reason = "the target has no watches or leases".into();
        Box::pin(std::future::ready(Err(ClientError {
            is_indefinite: false,
            next: Next::GiveUp,
            reason,
        })))
    }

    /// Whether the last request was not sent, because the client was still waiting for an earlier
    /// response. Its error then says nothing about the node.
    fn was_held_back(&self) -> bool {
        false
    }

    /// The status of the last response, if it redirected a write and no rule is sure what it
    /// means. Its error is then definite only by assumption.
    #[doc(hidden)]
    fn assumed_redirect(&self) -> Option<u16> {
        None
    }

    /// Reads and writes a few keys of its own, so that all clients of the target can distinguish a success from an error with
    /// a success status. `within` is the time that the cluster may need to serve.
    #[doc(hidden)]
    fn learn_responses(&mut self, _within: Duration) -> BoxFuture<'_, ()> {
        Box::pin(std::future::ready(()))
    }

    /// The response to the last request, if it had to be interpreted.
    #[doc(hidden)]
    fn take_response(&mut self) -> Option<response_note::ResponseNote> {
        None
    }
}

/// Carries Maelstrom message bodies between a client and nodes that communicate over stdin and
/// stdout.
pub trait MessageChannel: Send {
    /// Sends a message body to a node and waits for the reply. The implementation handles `msg_id`
    /// and `in_reply_to`.
    fn ask(
        &mut self,
        node: u32,
        body: serde_json::Value,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<serde_json::Value, NoResponse>>;
}

/// A request that got no response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoResponse {
    /// Whether the node may have received the request.
    pub is_sent: bool,
    /// The reason, for people.
    pub reason: String,
}

/// Queries nodes directly, bypassing the proxies.
pub trait Probe: Send + Sync {
    /// Records, before a poll, which process of the node is running.
    #[doc(hidden)]
    fn note_process(&self, _node: u32, _pid: Option<u32>) {}

    /// Returns a node's status, or a message that says why it is unavailable.
    fn status(&self, node: u32, deadline: Duration) -> BoxFuture<'_, Result<NodeStatus, String>>;

    /// Returns a node's state hash if that needs a separate request, and `None` otherwise.
    fn state(&self, _: u32, _: Duration) -> BoxFuture<'_, Result<Option<StateHash>, String>> {
        Box::pin(std::future::ready(Ok(None)))
    }

    /// Whether [`Self::read_local`] is supported.
    fn has_local_reads(&self) -> bool {
        false
    }

    /// Reads a key from one node's own state, which may be stale. Returns `None` if the key is
    /// absent there.
    fn read_local(
        &self,
        _node: u32,
        _key: &str,
        _deadline: Duration,
    ) -> BoxFuture<'_, Result<Option<Vec<u8>>, String>> {
        Box::pin(std::future::ready(Err("the target has no local reads".into())))
    }

    /// Whether the status is derived from observed messages. If so, a node that has just exited may
    /// still appear to respond.
    fn is_overheard(&self) -> bool {
        false
    }
}

/// A summary of a node's state machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateHash {
    /// A hash of the state.
    pub hash: String,
    /// The applied index, or 0 if the node does not report it.
    pub at: u64,
}

/// Derives node status from the messages between nodes.
pub trait MessageObserver: Probe + std::fmt::Debug {
    /// Called for each message that node `from` sends to another node.
    fn heard(&self, from: u32, body: &serde_json::Value);
}

/// Derives Raft events and node status from the nodes' logs.
pub trait LogObserver: Send + Sync {
    /// Called at each start of a node, after the last line of its previous boot. `is_wiped` says
    /// that its data was deleted since then.
    fn node_started(&self, node: u32, is_wiped: bool);

    /// Called for each complete line of a node's log, in order. Returns the line's events.
    ///
    /// # Errors
    /// Returns a message if a pattern matches, but one of its groups cannot be used.
    fn line(&self, node: u32, line: &str) -> Result<Vec<RaftEvent>, String>;

    /// Each pattern's name and location, with the number of lines that it has matched.
    fn pattern_matches(&self) -> Vec<(String, u64)>;

    /// The line that set a node's current role, if the status comes from the log.
    fn role_line(&self, node: u32) -> Option<String>;
}

/// Sends admin requests directly to the nodes, bypassing the proxies.
pub trait AdminClient: Send + Sync {
    /// Sends an admin request to a node. After an error, the request may still take effect.
    fn ask(
        &self,
        node: u32,
        request: AdminRequest,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<(), String>>;

    /// Whether the target has this kind of request. The node in `request` does not matter.
    fn supports(&self, _request: AdminRequest) -> bool {
        true
    }

    /// What else the target can do.
    #[doc(hidden)]
    fn features(&self) -> faults::AdminFeatures {
        faults::AdminFeatures::default()
    }

    /// Asks a node to make `member` a learner. The released [`AdminRequest`] has no such variant.
    #[doc(hidden)]
    fn demote(
        &self,
        _node: u32,
        _member: u32,
        _deadline: Duration,
    ) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(std::future::ready(Err("the target has no `demote` request".into())))
    }

    /// Asks a node to make exactly these members the voters.
    #[doc(hidden)]
    fn set_voters(
        &self,
        _node: u32,
        _voters: Vec<u32>,
        _deadline: Duration,
    ) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(std::future::ready(Err("the target has no `set_voters` request".into())))
    }

    /// Asks a node to use the current address of `member` from now on.
    #[doc(hidden)]
    fn readdress(
        &self,
        _node: u32,
        _member: u32,
        _deadline: Duration,
    ) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(std::future::ready(Err("the target has no `readdress` request".into())))
    }

    /// How a removed node becomes a member again.
    fn rejoin(&self) -> Rejoin {
        Rejoin::WithData
    }

    /// Asks a node, which need not be the leader, for the members that it knows of.
    fn members(&self, _node: u32, _deadline: Duration) -> BoxFuture<'_, Result<Members, String>> {
        Box::pin(std::future::ready(Err("the target has no request that lists members".into())))
    }

    /// Injects a [`CustomFault`] into a node. Returns the response, as evidence for the report.
    /// After an error, the fault may still take effect.
    fn start_fault(
        &self,
        name: &str,
        _node: u32,
        _deadline: Duration,
    ) -> BoxFuture<'_, Result<String, String>> {
        Box::pin(std::future::ready(Err(format!("the target has no fault `{name}`"))))
    }

    /// Ends a [`CustomFault`] that has a stop request. Returns the response.
    fn stop_fault(
        &self,
        name: &str,
        _node: u32,
        _deadline: Duration,
    ) -> BoxFuture<'_, Result<String, String>> {
        Box::pin(std::future::ready(Err(format!("the target has no fault `{name}`"))))
    }
}

#[cfg(test)]
#[cfg(all(feature = "etcd", feature = "grpc", feature = "postgres", feature = "tls"))]
mod tests;
