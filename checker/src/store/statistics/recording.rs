//! The compact form of a run that statistics and charts need.

use whitewater_history::internal::SharedSort;
use whitewater_raft::event::{Event as TraceEvent, Record};

use crate::recording::fault::FaultRecord;
use crate::recording::observation::{ProcessEvent, StatusPoll};
use crate::recording::starvation::Starvation;

/// How an operation ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// It took effect.
    Ok,
    /// It took no effect.
    Fail,
    /// Its outcome is unknown.
    Info,
}

/// One client operation. Names are stored as indices into the recording's tables.
#[derive(Clone, Copy, Debug)]
pub struct Operation {
    /// The client process.
    pub process: u64,
    /// When it was invoked, in CLOCK_MONOTONIC nanoseconds.
    pub invoked_at_ns: u64,
    /// When its outcome was recorded, or `None` if it never was.
    pub completed_at_ns: Option<u64>,
    /// An index into [`Recording::keys`].
    pub key: Option<u32>,
    /// An index into [`Recording::functions`].
    pub function: u16,
    /// An index into [`Recording::nodes`].
    pub node: Option<u16>,
    /// How it ended.
    pub outcome: Outcome,
}

impl Operation {
    /// How long the operation took, if it completed.
    pub fn latency_ns(&self) -> Option<u64> {
        self.completed_at_ns.map(|end| end.saturating_sub(self.invoked_at_ns))
    }
}

/// The contents of a run folder, as far as they could be read.
///
/// - `operations` is sorted by invocation.
/// - `turns`, `polls` and `processes` are sorted by time.
#[derive(Clone, Debug, Default)]
pub struct Recording {
    /// The clients' operations.
    pub operations: Vec<Operation>,
    /// Operation names in order of first use.
    pub functions: Vec<String>,
    /// Keys in order of first use.
    pub keys: Vec<String>,
    /// Node names: first those that answered clients, then the others in sorted order.
    pub nodes: Vec<String>,
    /// Each phase with its start time, in CLOCK_MONOTONIC nanoseconds.
    pub phases: Vec<(String, u64)>,
    /// The faults, including any that an interrupted run injected but did not record.
    pub faults: Vec<FaultRecord>,
    /// Trace records at which a node's role or term changed. For a third-party server they are built
    /// from its events, and their other fields may be empty.
    pub turns: Vec<Record>,
    /// Status polls.
    pub polls: Vec<StatusPoll>,
    /// Process starts and exits.
    pub processes: Vec<ProcessEvent>,
    /// Whether roles are parsed from the nodes' logs. Such a log shows a restarted leader as
    /// leading until it logs a new role.
    pub are_roles_logged: bool,
    /// The times at which an overloaded machine stalled the run.
    pub starvation: Starvation,
    /// The earliest time in the history.
    pub first_ns: u64,
    /// The latest time in any file.
    pub last_ns: u64,
    /// One remark for each thing that was missing or unreadable.
    pub remarks: Vec<String>,
}

impl Recording {
    /// Builds a recording without client operations, for a run that has no folder.
    pub fn of_cluster(
        trace: &[Record],
        processes: &[ProcessEvent],
        faults: &[FaultRecord],
    ) -> Recording {
        let turns = trace.iter().filter(|it| may_change_role(&it.event)).cloned().collect();
        let (processes, faults) = (processes.to_vec(), faults.to_vec());
        let mut recording = Recording { turns, processes, faults, ..Recording::default() };
        recording.sort_and_complete();
        recording
    }

    /// The name of an operation's node, if it is known.
    pub fn node_of(&self, operation: &Operation) -> Option<&str> {
        operation.node.map(|index| self.nodes[usize::from(index)].as_str())
    }

    pub(super) fn sort_and_complete(&mut self) {
        self.operations.order_by_key(|operation| operation.invoked_at_ns);
        // Sort by start time, because unplanned faults have the highest IDs but may start at any
        // time.
        self.faults
            .order_by_key(|fault| (fault.started_at_ns.unwrap_or(fault.planned_at_ns), fault.id));
        self.turns.order_by_key(|record| record.time_ns);
        self.polls.order_by_key(|poll| poll.time_ns);
        self.processes.order_by_key(|event| event.time_ns);
        let turns = self.turns.iter().map(|record| record.time_ns);
        let others = self.polls.iter().map(|poll| poll.time_ns);
        let others = others.chain(self.processes.iter().map(|event| event.time_ns));
        let times = || turns.clone().chain(others.clone());
        self.last_ns = times().fold(self.last_ns, u64::max);
        if self.first_ns == 0 {
            self.first_ns = times().min().unwrap_or_default();
        }
        // These go after the nodes that answered clients, because operations hold indices into this
        // table.
        let mut others: Vec<String> = Vec::new();
        others.extend(self.turns.iter().map(|record| format!("n{}", record.node)));
        others.extend(self.polls.iter().map(|poll| poll.node.clone()));
        others.extend(self.processes.iter().map(|event| event.node.clone()));
        others.extend(self.faults.iter().flat_map(|fault| fault.nodes.iter().cloned()));
        others.sort();
        others.dedup();
        others.retain(|name| !self.nodes.contains(name));
        self.nodes.extend(others);
    }
}

/// Whether a node's role or term may change at this event.
fn may_change_role(event: &TraceEvent) -> bool {
    use TraceEvent::{Boot, Campaign, Leader, Stepdown, Term, Vote};
    matches!(
        event,
        Boot { .. } | Term { .. } | Vote { .. } | Campaign { .. } | Leader { .. } | Stepdown { .. }
    )
}
