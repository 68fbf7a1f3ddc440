//! The capabilities and guarantees of a target, which a run needs to know before it starts.

use std::collections::BTreeSet;
use std::time::Duration;

use nix::sys::signal::Signal;
use whitewater_checker::recording::target::Guarantees;
use whitewater_processes::{Ports, Reservation};

use crate::node::NodeAddress;
use crate::template::split_offset;

/// The static properties of a target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Profile {
    /// The port names. Clients use the first. Derived ports, such as `http+10000`, come last.
    pub ports: Vec<String>,
    /// Whether each node needs its own port numbers, because it may bind 0.0.0.0.
    pub ports_apart: bool,
    /// The operations that its clients support.
    pub offers: SupportedOperations,
    /// The fields that its nodes report in their status.
    pub tells: StatusFields,
    /// The guarantees that it is checked against.
    pub promised: Guarantees,
    /// How its nodes are started and stopped.
    pub manner: Lifecycle,
    /// Whether its nodes write traces, from which the Raft invariants are checked.
    pub traces: bool,
    /// Regular expressions for log lines that indicate a bug in the server.
    pub panics: Vec<String>,
}

impl Profile {
    /// The port layout for its nodes, starting at `first`. Nodes that bind only their own address
    /// all use the same number.
    pub fn ports_from(&self, first: u16) -> Ports {
        if !self.ports_apart {
            return Ports::same(first);
        }
        let index = |base| self.ports.iter().position(|port| port == base)?.try_into().ok();
        let derived = self.ports.iter().filter_map(|port| split_offset(port));
        let derived: Vec<_> =
            derived.filter_map(|(base, offset)| Some((index(base)?, offset))).collect();
        let own = u16::try_from(self.ports.len() - derived.len()).unwrap_or(u16::MAX);
        let derive = |ports: Ports, (index, offset)| ports.with_derived(index, offset);
        derived.into_iter().fold(Ports::apart(first, own), derive)
    }

    /// The address and ports of a node within a reservation.
    pub fn node_address(&self, reservation: &Reservation, node: u32) -> NodeAddress {
        let ports = self.ports.iter().cloned().zip(reservation.ports(node)).collect();
        NodeAddress { host: reservation.block.node(node), ports }
    }
}

/// An operation that a client may support.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OperationKind {
    /// Reads a key.
    Read,
    /// Sets a key.
    Write,
    /// Sets a key if it holds an expected value.
    Cas,
    /// Appends to a key.
    Append,
    /// Adds an element to a set.
    Add,
    /// Adds a number to a counter.
    Increment,
    /// Adds an element to a queue.
    Enqueue,
    /// Removes an element from a queue.
    Dequeue,
    /// Acquires a lock.
    Acquire,
    /// Releases a lock.
    Release,
}

impl OperationKind {
    /// All operations, with their names in target files and shim requests.
    pub(crate) const ALL: [(&'static str, OperationKind); 10] = [
        ("read", OperationKind::Read),
        ("write", OperationKind::Write),
        ("cas", OperationKind::Cas),
        ("append", OperationKind::Append),
        ("add", OperationKind::Add),
        ("increment", OperationKind::Increment),
        ("enqueue", OperationKind::Enqueue),
        ("dequeue", OperationKind::Dequeue),
        ("acquire", OperationKind::Acquire),
        ("release", OperationKind::Release),
    ];

    /// The name used in target files.
    pub fn name(self) -> &'static str {
        Self::ALL.iter().find(|(_, kind)| *kind == self).map_or("", |(name, _)| name)
    }

    /// Whether the operation takes effect only if a condition holds, as the response must say.
    pub(crate) fn is_conditional(self) -> bool {
        matches!(self, OperationKind::Cas | OperationKind::Acquire | OperationKind::Release)
    }

    /// Whether the operation returns a value, which may be absent.
    pub(crate) fn has_value(self) -> bool {
        matches!(self, OperationKind::Read | OperationKind::Dequeue)
    }
}

/// The operations that clients support. `default` and `collect` always include read and write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SupportedOperations(BTreeSet<OperationKind>);

/// The fields that a node's status contains. The default, none, means that nodes are not polled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StatusFields {
    /// Whether the node is the leader.
    pub leads: bool,
    /// Which node it believes is the leader.
    pub leader: bool,
    /// The current term.
    pub term: bool,
    /// The terms and leaders of several Raft groups, instead of a single term.
    pub groups: bool,
    /// The status comes from the node's log file, which may show a term before it is durable.
    pub in_log: bool,
    /// The commit index and the applied index.
    pub applied: bool,
    /// The source, named as in the target file: `http` means `[status.http]`. Empty for the bundled
    /// server's own protocol.
    pub source: &'static str,
}

/// How nodes are started, polled and stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lifecycle {
    /// Nodes speak the Maelstrom protocol over stdin and stdout. They have no ports, and the runner
    /// routes their messages.
    pub is_wired: bool,
    /// Each node is started only after the previous one is ready.
    pub one_by_one: bool,
    /// The readiness check.
    pub ready: Readiness,
    /// The time limit for a node to become ready, and for the cluster to start serving.
    pub ready_within: Duration,
    /// The signal that asks a node to shut down.
    pub stop: Signal,
    /// The time limit for shutting down.
    pub stop_within: Duration,
    /// The typical time to elect a new leader.
    pub election: Duration,
    /// The interval between status polls.
    pub poll_every: Duration,
}

/// How to detect that a node is ready. In addition, a run always waits for a first acknowledged
/// write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// Its client port accepts a connection.
    Listens,
    /// A line of its log matches this regular expression.
    Logs(String),
    /// An HTTP GET returns the expected status.
    Answers {
        /// The path, such as `/health`.
        path: String,
        /// The expected status, such as 200.
        status: u16,
    },
}

impl SupportedOperations {
    /// Whether clients support an operation.
    pub fn has(&self, kind: OperationKind) -> bool {
        self.0.contains(&kind)
    }

    pub(crate) fn only(kinds: impl Iterator<Item = OperationKind>) -> Self {
        Self(kinds.collect())
    }
}

impl Default for SupportedOperations {
    fn default() -> Self {
        Self::from_iter([])
    }
}

impl FromIterator<OperationKind> for SupportedOperations {
    fn from_iter<I: IntoIterator<Item = OperationKind>>(kinds: I) -> Self {
        Self::only(kinds.into_iter().chain([OperationKind::Read, OperationKind::Write]))
    }
}

impl StatusFields {
    /// A status with all fields of a single Raft group.
    pub const ALL: StatusFields = StatusFields {
        leads: true,
        leader: true,
        term: true,
        groups: false,
        in_log: false,
        applied: true,
        source: "",
    };

    /// Whether nodes report any status at all.
    pub fn any(self) -> bool {
        self != StatusFields::default()
    }
}

impl Default for Lifecycle {
    fn default() -> Self {
        Self {
            is_wired: false,
            one_by_one: false,
            ready: Readiness::Listens,
            ready_within: Duration::from_secs(30),
            stop: Signal::SIGTERM,
            stop_within: Duration::from_secs(10),
            election: Duration::from_secs(1),
            poll_every: Duration::from_millis(75),
        }
    }
}
