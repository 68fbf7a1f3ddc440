//! Reads the records that can show a recovery, and keeps only what that needs.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;

use whitewater_checker::internal::StoredFault;
use whitewater_checker::internal::timeline::NodeSet;
use whitewater_checker::recording::fault::Scope;
use whitewater_checker::recording::observation::ProcessEvent;
use whitewater_checker::recording::raft_event::{EventKind, EventRecord, RaftEvent, Source};
use whitewater_checker::store::run_folder::{EVENTS, STORED_FAULTS, traces};
use whitewater_checker::store::statistics::{Outcome, Recording};
use whitewater_history::internal::SharedSort;
use whitewater_raft::event::{Record, Role};
use whitewater_schedule::nemesis::effects::{self, NamedEffect};
use whitewater_schedule::plan::Plan;

/// Most lines of a trace are about single entries, and matching this is cheaper than parsing them.
const WANTED: &str =
    r#""(status|boot|pre_vote|campaign|vote|leader|truncate|snapshot_\w+|config)""#;

/// A status or a Raft event. A number that it does not have is 0.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sign {
    pub(super) kind: EventKind,
    pub(super) node: NodeSet,
    pub(super) boot: u64,
    /// It happened between these two times.
    pub(super) after_ns: u64,
    pub(super) at_ns: u64,
    pub(super) term: u64,
    pub(super) leads: bool,
    pub(super) campaigns: bool,
    pub(super) knows_leader: bool,
    /// How much of the log the node had applied.
    pub(super) position: u64,
    pub(super) last_index: u64,
    pub(super) last_term: u64,
    pub(super) snapshot_index: u64,
}

impl Sign {
    /// `None` for one of several Raft groups, whose terms and indexes cannot be compared.
    pub(super) fn new(record: &EventRecord) -> Option<Self> {
        use EventKind::*;
        let event = Some(&record.event).filter(|it| it.group.is_none())?;
        let position = match event.kind {
            Status => event.applied.or(event.commit),
            SnapshotWritten | SnapshotInstalled => event.index,
            _ => None,
        };
        let has_role = |role| event.kind == Status && event.role == Some(role);
        Some(Self {
            kind: event.kind,
            node: NodeSet::of(record.node),
            boot: record.boot,
            after_ns: record.after_ns,
            at_ns: record.time_ns,
            term: event.term.unwrap_or(0),
            leads: event.kind == Leader || has_role(Role::Leader),
            campaigns: matches!(event.kind, PreVote | Campaign)
                || has_role(Role::Candidate)
                || has_role(Role::PreCandidate),
            knows_leader: event.peer.is_some(),
            position: position.unwrap_or(0),
            last_index: event.last_index.unwrap_or(0),
            last_term: event.last_term.unwrap_or(0),
            snapshot_index: event.snapshot_index.unwrap_or(0),
        })
    }

    pub(super) fn is_status(&self) -> bool {
        self.kind == EventKind::Status
    }
}

/// Every list is in the order of time.
#[derive(Debug, Default)]
pub(super) struct Records {
    pub(super) signs: Vec<Sign>,
    /// Those that had an effect.
    pub(super) faults: Vec<StoredFault>,
    /// The effect of each planned fault that is one of the language's, by id.
    pub(super) effects: BTreeMap<u32, &'static NamedEffect>,
    pub(super) processes: Vec<ProcessEvent>,
    /// The completion and the node of each successful operation.
    pub(super) served: Vec<(u64, NodeSet)>,
}

impl Records {
    /// The checks report unreadable lines. Here they can only hide a recovery.
    pub(super) fn read(plan: &Plan, folder: &Path, recording: &Recording) -> Self {
        let (mut signs, remarks) = (Vec::new(), &mut Vec::new());
        let wanted = regex::bytes::Regex::new(&format!(r#""event":{WANTED}"#))
            .expect("the pattern is valid");
        EVENTS.each_line(folder, remarks, |line| {
            !wanted.is_match(line)
                || serde_json::from_slice(line).map(|it| signs.extend(Sign::new(&it))).is_ok()
        });
        for trace in traces(folder).unwrap_or_default() {
            trace.each_line(folder, remarks, |line| {
                !wanted.is_match(line)
                    || serde_json::from_slice(line)
                        .map(|it: Record| signs.extend(Sign::new(&(&it).into())))
                        .is_ok()
            });
        }
        if !signs.iter().any(Sign::is_status) {
            signs.extend(recording.polls.iter().filter(|it| !it.is_final).filter_map(|it| {
                let (node, event) =
                    (NodeSet::named(&it.node).iter().next()?, RaftEvent::from_status(it)?);
                Sign::new(&EventRecord::new(
                    (node, 0),
                    (Source::Status, 0),
                    (it.time_ns, it.time_ns),
                    event,
                ))
            }));
        }
        signs.order_by_key(|it| it.at_ns);
        let successes = recording.operations.iter().filter(|it| it.outcome == Outcome::Ok);
        let mut served =
            Vec::from_iter(successes.filter_map(|it| {
                Some((it.completed_at_ns?, NodeSet::named(recording.node_of(it)?)))
            }));
        served.order_by_key(|it| it.0);
        let mut faults = STORED_FAULTS.read_leniently(folder, remarks);
        faults.retain(|it| it.effective);
        faults.order_by_key(|it| it.started_at_ns);
        let effects = plan
            .faults
            .iter()
            .filter_map(|it| Some((it.id, effects::of_slug(&it.fault)?)))
            .collect();
        Self { signs, faults, effects, processes: recording.processes.clone(), served }
    }

    pub(super) fn effect(&self, fault: &StoredFault) -> Option<&'static NamedEffect> {
        self.effects.get(&fault.planned_id()).copied()
    }

    pub(super) fn signs_in(&self, span_ns: Range<u64>) -> &[Sign] {
        let at = |time_ns| self.signs.partition_point(|it| it.at_ns < time_ns);
        self.signs.get(at(span_ns.start)..at(span_ns.end)).unwrap_or_default()
    }

    /// The latest status of a node before this time.
    pub(super) fn status_before(&self, node: NodeSet, time_ns: u64) -> Option<&Sign> {
        self.signs_in(0..time_ns).iter().rfind(|it| it.node == node && it.is_status())
    }

    /// The successful operations before and after this time.
    pub(super) fn served_around(&self, time_ns: u64) -> [&[(u64, NodeSet)]; 2] {
        self.served.split_at(self.served.partition_point(|it| it.0 < time_ns)).into()
    }
}

/// Whether a fault keeps its nodes from following the leader.
pub(super) fn is_absence(fault: &StoredFault) -> bool {
    matches!(fault.scope(), Scope::ProcessDown | Scope::ProcessPaused | Scope::LinksCut)
}
