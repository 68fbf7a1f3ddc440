//! The backend that applies faults and observes their effects: a real cluster or a simulated one.
//!
//! Every method returns immediately. Commands take effect later, so the caller must poll for the
//! effect: sending a signal proves nothing.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;

use tokio::sync::oneshot;
use whitewater_checker::internal::timeline::{ChangeRequest, ClusterFact, MemberChange};
use whitewater_disk::LossKind;
use whitewater_target::internal::AdminFeatures;

use super::act::{Act, DirectedLink};
use crate::cluster::{ClusterView, LeaderChange};
use crate::cluster::{ControlError, DiskEffect, NoDiskEffect};
use crate::cluster::{DiskFault, ProcessState};
use crate::cluster::{Endpoint, Rule, TrafficCounters};
use crate::timing::Timing;
use whitewater_processes::{ClockChange, ClockReading};
use whitewater_target::{AdminRequest, CustomFault, Members, Rejoin};

/// Why a backend did not accept a command. The command then has no effect.
#[derive(Debug, thiserror::Error)]
pub enum BackendError {
    #[error(transparent)]
    Control(#[from] ControlError),
    /// The node's process could not be started.
    #[error("{0}")]
    Start(io::Error),
    #[error("the node is still starting")]
    StillStarting,
    #[error("the nodes have no simulated disks")]
    NoPowerLosses,
    #[error("there is only one server build")]
    NoOtherBuild,
    #[error("disk faults are not supported here")]
    NoDiskFaults,
}

/// Why an admin request was not confirmed.
#[derive(Debug, thiserror::Error)]
pub enum AdminError {
    #[error("this target does not support admin requests")]
    Unsupported,
    #[error("the request was not sent")]
    NotSent,
    /// The message of the server or of the target's client. The request may still have taken effect.
    #[error("{0}")]
    Failed(String),
}

/// The pending response to an admin request. It may never arrive.
pub type AdminResponse<T> = oneshot::Receiver<Result<T, AdminError>>;

/// A change as the released type, which has no demotion.
pub fn admin_request(request: ChangeRequest) -> Option<AdminRequest> {
    match request.change {
        MemberChange::Add => Some(AdminRequest::AddLearner(request.member)),
        MemberChange::Promote => Some(AdminRequest::Promote(request.member)),
        MemberChange::Remove => Some(AdminRequest::Remove(request.member)),
        MemberChange::Demote => None,
    }
}

pub trait FaultBackend {
    fn now_ns(&self) -> u64;

    fn nodes(&self) -> Vec<u32>;

    fn view(&self) -> ClusterView;

    fn leaders_since(&self, since_ns: u64) -> Vec<LeaderChange>;

    fn has_clients(&self) -> bool {
        true
    }

    /// For each node, when the latest write that it acknowledged was invoked. Without clients, a poll that shows the
    /// node as leader counts as a write.
    fn acknowledged_writes(&self) -> BTreeMap<u32, u64>;

    /// How many writes have been acknowledged.
    fn write_count(&self) -> u64;

    /// Whether reads have worked before, and all fail now.
    fn are_reads_failing(&self) -> bool;

    /// The end of the machine's latest stall, or 0 if there was none.
    fn stalled_ns(&self) -> u64 {
        0
    }

    fn process(&self, node: u32) -> ProcessState;

    /// Whether the node has ever had a process.
    fn has_started(&self, _: u32) -> bool {
        true
    }

    /// Describes how the node's latest process has failed, if it exited unexpectedly or logged a
    /// panic. Always `None` if such nodes must not be restarted.
    fn failure(&self, _: u32) -> Option<String> {
        None
    }

    /// Notes whether the node's current process may exit by itself, because it is leaving the cluster.
    fn set_leaving(&mut self, _: u32, _: bool) {}

    /// Kills a process, either immediately or at its next disk write if that comes soon.
    fn kill(&mut self, node: u32, at_once: bool) -> Result<(), BackendError>;

    /// Sends a process its stop signal, and returns how long it may take. A simulated process has no handler, and so just ends.
    fn terminate(&mut self, node: u32) -> Result<StopLimit, BackendError> {
        self.kill(node, true).map(|()| StopLimit::Unknown)
    }

    /// Kills a process and discards its unsynced writes.
    fn cut_power(&mut self, _: u32, _: LossKind, _at_once: bool) -> Result<(), BackendError> {
        Err(BackendError::NoPowerLosses)
    }

    /// Starts a node, unless it is already running.
    fn start(&mut self, node: u32) -> Result<(), BackendError>;

    /// How long nodes take to start and to elect a leader.
    fn timing(&self) -> Timing {
        Timing::default()
    }

    fn pause(&mut self, node: u32) -> Result<(), BackendError>;

    fn resume(&mut self, node: u32) -> Result<(), BackendError>;

    /// Switches a node to the other server build, from its next start.
    fn swap(&mut self, _: u32) -> Result<(), BackendError> {
        Err(BackendError::NoOtherBuild)
    }

    /// The first of the nodes that have been swapped least often. `None` if there is only one
    /// build.
    fn next_swap(&self) -> Option<u32> {
        None
    }

    /// The build that a node starts with. `None` if there is only one build.
    fn build(&self, _: u32) -> Option<String> {
        None
    }

    /// Changes a node's clocks and returns its next reading. Returns `None` if the clocks were
    /// already correct and stay so.
    fn warp(&mut self, node: u32, warp: ClockChange) -> Result<Option<ClockReading>, BackendError>;

    /// Deletes all data of a node that is down. It then starts as a joining node.
    fn wipe(&mut self, node: u32) -> Result<(), BackendError>;

    /// Deletes all data of a node that is down. It then starts as before.
    fn erase(&mut self, _: u32) -> Result<(), BackendError> {
        Err(BackendError::NoDiskFaults)
    }

    /// Prepares a wiped node in the background. Returns whether [`Self::start`] would return at once.
    fn poll_prepared(&mut self, _: u32) -> bool {
        true
    }

    /// Gives a node that is down another address for its peers, and returns it.
    fn switch_address(&mut self, _: u32) -> io::Result<SocketAddr> {
        Err(io::Error::other("the node has only one address"))
    }

    fn fail_disk(&mut self, _: u32, _: DiskFault) -> Result<(), BackendError> {
        Err(BackendError::NoDiskFaults)
    }

    /// Ends a disk fault. Returns false if writes were lost, in which case the node must be
    /// restarted.
    fn heal_disk(&mut self, _: u32) -> bool {
        true
    }

    /// Undoes the corruption of a stopped node's files. Returns false if they were not corrupted.
    fn restore_disk(&mut self, _: u32) -> bool {
        false
    }

    /// Whether a responding node has accepted its files. A node may respond before it reads corrupt
    /// data, so `has_read` says whether it has had enough time.
    fn accepts_disk(&mut self, _: u32, _has_read: bool) -> bool {
        true
    }

    /// How a disk fault took effect on a node, or the reason why it has not.
    fn disk_effect(&self, _: u32) -> Result<DiskEffect, NoDiskEffect> {
        Err(NoDiskEffect::NotMonitored)
    }

    /// Sets the rule of a link.
    fn set_rule(&mut self, way: DirectedLink, rule: Rule);

    /// Once this returns, no traffic that the rules block gets through.
    fn enforce_rules(&mut self) {}

    /// The link's cumulative counters of affected traffic.
    fn link_counters(&self, way: DirectedLink) -> TrafficCounters;

    /// The unit of those counters: `bytes`, `packets` or `messages`.
    fn unit(&self) -> &'static str;

    /// Sends an admin request to a node. The result is an error unless the node confirms it, and
    /// may never arrive.
    fn send_admin_request(&mut self, node: u32, request: AdminRequest) -> AdminResponse<()>;

    /// The same for a membership change, whose response may take this long.
    fn send_change(&mut self, request: ChangeRequest, _within_ns: u64) -> AdminResponse<()> {
        admin_request(request)
            .map_or_else(|| oneshot::channel().1, |it| self.send_admin_request(request.to, it))
    }

    /// Asks a node to make exactly these members the voters.
    fn send_voters(&mut self, _node: u32, _voters: Vec<u32>, _within_ns: u64) -> AdminResponse<()> {
        oneshot::channel().1
    }

    /// Asks a node to use the current address of `member`.
    fn send_address(&mut self, _node: u32, _member: u32) -> AdminResponse<()> {
        oneshot::channel().1
    }

    fn admin_features(&self) -> AdminFeatures {
        AdminFeatures::default()
    }

    /// Adds a fact to the history.
    fn record(&mut self, fact: &ClusterFact);

    /// Asks any node for the members that it knows of. The result may never arrive.
    fn request_members(&mut self, _node: u32) -> AdminResponse<Members> {
        oneshot::channel().1
    }

    /// How a removed node becomes a member again.
    fn rejoin(&self) -> Rejoin {
        Rejoin::WithData
    }

    /// Whether generated faults may hit while a node joins without data.
    fn disturbs_joins(&self) -> bool {
        true
    }

    /// The fault of this name in the target file.
    fn custom_fault(&self, _name: &str) -> Option<CustomFault> {
        None
    }

    /// Starts or stops a fault from the target file. The result is the response, as evidence.
    fn switch_custom_fault(
        &mut self,
        _node: u32,
        _: &CustomFault,
        _is_start: bool,
    ) -> AdminResponse<String> {
        oneshot::channel().1
    }
}

/// Watches the counters of the links that a fault affects.
#[derive(Debug, Default)]
pub(super) struct LinkWatch {
    ways: Vec<(DirectedLink, Rule, TrafficCounters)>,
    /// When a rule first affected any traffic.
    pub(super) first_ns: Option<u64>,
}

impl LinkWatch {
    /// Reads the counters before the rules are applied.
    pub(super) fn start(acts: &[Act], backend: &dyn FaultBackend) -> Self {
        let mut ways = Vec::new();
        for act in acts {
            if let Act::Rule(touched, rule) = act {
                ways.extend(touched.iter().map(|way| (*way, *rule, backend.link_counters(*way))));
            }
        }
        // Blocked client traffic does not prove that a partition between nodes had an effect.
        let is_between_nodes = |(way, ..): &(DirectedLink, Rule, TrafficCounters)| {
            matches!(way, (Endpoint::Node(_), Endpoint::Node(_)))
        };
        if ways.iter().any(is_between_nodes) {
            ways.retain(is_between_nodes);
        }
        Self { ways, first_ns: None }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.ways.is_empty()
    }

    pub(super) fn poll(&mut self, backend: &dyn FaultBackend) {
        if self.first_ns.is_some() {
            return;
        }
        let touched = self.ways.iter().filter_map(|(way, rule, before)| {
            let now = backend.link_counters(*way);
            let affected = affected(*rule, now, *before);
            affected.iter().any(|count| *count > 0).then_some(now.last_ns)
        });
        self.first_ns = touched.min();
    }

    /// Describes the affected traffic so far. Returns `None` if there was none.
    pub(super) fn report(&self, backend: &dyn FaultBackend) -> Option<String> {
        let mut sum = [0; 7];
        let mut directions = 0;
        for (way, rule, before) in &self.ways {
            let done = affected(*rule, backend.link_counters(*way), *before);
            directions += usize::from(done.iter().any(|count| *count > 0));
            sum.iter_mut().zip(done).for_each(|(sum, count)| *sum += count);
        }
        let unit = backend.unit();
        let label = [
            format!("{unit} blocked"),
            "connections blocked".into(),
            format!("{unit} delayed"),
            if unit == "messages" { "messages lost" } else { "connections reset" }.into(),
            format!("{unit} lost"),
            if unit == "packets" { "packets duplicated" } else { "messages duplicated" }.into(),
            format!("{unit} held"),
        ];
        let facts = sum.iter().zip(label).filter(|(count, _)| **count > 0);
        let facts: Vec<String> = facts.map(|(count, label)| format!("{count} {label}")).collect();
        let all = self.ways.len();
        (directions > 0)
            .then(|| format!("{} in {directions} of {all} directions", facts.join(", ")))
    }
}

/// The traffic that this kind of rule affected between two readings. Several rules can be active on
/// one link, so only the rule's own counters are used.
fn affected(rule: Rule, now: TrafficCounters, before: TrafficCounters) -> [u64; 7] {
    let blocked =
        [now.blocked - before.blocked, now.connections_blocked - before.connections_blocked];
    match rule {
        Rule::Pass => [0; 7],
        Rule::Block => [blocked[0], blocked[1], 0, 0, 0, 0, 0],
        Rule::Slow { .. } => [0, 0, now.slowed - before.slowed, 0, 0, 0, 0],
        Rule::Reset => [0, 0, 0, now.reset - before.reset, 0, 0, 0],
        Rule::Unreliable { .. } => [0, 0, 0, 0, blocked[0], now.duplicated - before.duplicated, 0],
        Rule::Hold | Rule::Stall { .. } => [0, 0, 0, 0, 0, 0, now.held - before.held],
    }
}

/// What a target says about the time that a node needs to stop, in nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopLimit {
    Unknown,
    /// The node gets this long, but may need more.
    Stated(u64),
    /// To need more is a violation.
    Promised(u64),
}
