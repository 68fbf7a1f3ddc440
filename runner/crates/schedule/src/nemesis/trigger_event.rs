//! The cluster events that can trigger a fault, and their detection from traces, status polls and
//! traffic.

use std::collections::{BTreeMap, BTreeSet};

use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::internal::timeline::MemberChange;
use whitewater_checker::recording::raft_event::{EventKind, EventRecord};
use whitewater_history::event::{Event as HistoryEvent, EventType};
use whitewater_raft::event::{Record, Role};
use whitewater_target::NodeStatus;

use crate::cluster::FileChange;
use crate::cluster::durability::CrashPoint;
use crate::cluster::{ClusterView, LeaderChange};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TriggerEvent {
    /// When the event happened, or when a poll detected it.
    pub at_ns: u64,
    /// The node concerned, such as the new leader, the receiver of a snapshot or the lagging
    /// follower.
    pub node: u32,
    pub kind: TriggerEventKind,
    /// The event was detected by a status poll, some time after it happened.
    pub is_polled: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TriggerEventKind {
    Led { term: u64 },
    Appended,
    SnapshotSent { from: u32 },
    SnapshotInstalled,
    Behind { entries: u64 },
    Campaigned,
    Voted,
    LostLeader,
    Restarted,
    FileChanged(FileChange, String),
    Burst { from: u32, bytes: u64 },
    Served,
    CaughtUp,
    Halted(CrashPoint),
    ChangeRequested(MemberChange),
}

impl TriggerEvent {
    pub fn new(at_ns: u64, node: u32, what: TriggerEventKind) -> Self {
        Self { at_ns, node, kind: what, is_polled: false }
    }

    /// Derives a trigger event from a successful client operation.
    pub fn from_client(event: &HistoryEvent) -> Option<Self> {
        let node = event.node.as_deref()?.strip_prefix('n')?.parse().ok()?;
        (event.kind == EventType::Ok)
            .then(|| Self::new(event.time_ns, node, TriggerEventKind::Served))
    }

    /// Derives a trigger event from a Raft event. `leader` is the node that is known to lead, for
    /// events that do not state their node's role.
    pub fn from_raft_event(record: &EventRecord, leader: Option<u32>) -> Option<Self> {
        let (own, event) = (record.node, &record.event);
        let leads = event.role.map_or(leader.map(u64::from) == Some(own), |it| it == Role::Leader);
        let (node, kind) = match event.kind {
            EventKind::PreVote | EventKind::Campaign => (own, TriggerEventKind::Campaigned),
            EventKind::Vote => (own, TriggerEventKind::Voted),
            EventKind::Leader => (own, TriggerEventKind::Led { term: event.term? }),
            EventKind::Append if leads => (own, TriggerEventKind::Appended),
            EventKind::SnapshotSent => {
                (event.peer?, TriggerEventKind::SnapshotSent { from: own.try_into().ok()? })
            }
            // Not every source has the sending of a snapshot.
            EventKind::SnapshotInstalled => (own, TriggerEventKind::SnapshotInstalled),
            EventKind::Commit => {
                let matched = event.matched.as_ref()?;
                let (_, most) = matched.iter().find(|(node, _)| *node == own)?;
                let behind = matched.iter().filter(|(_, index)| index < most);
                let (node, least) = behind.min_by_key(|(_, index)| *index)?;
                (*node, TriggerEventKind::Behind { entries: most - least })
            }
            _ => return None,
        };
        Some(Self::new(record.time_ns, node.try_into().ok()?, kind))
    }

    /// Derives a trigger event from a record of the bundled server's trace.
    pub fn from_trace(record: &Record) -> Option<Self> {
        Self::from_raft_event(&record.into(), None)
    }

    /// Describes the event, as in `n2 led term 7` or `a status poll showed that n2 led term 7`.
    pub fn describe(&self) -> String {
        let node = self.node;
        let what = match &self.kind {
            // The target reports no terms.
            TriggerEventKind::Led { term: 0 } => format!("n{node} led"),
            TriggerEventKind::Led { term } => format!("n{node} led term {term}"),
            TriggerEventKind::Appended => format!("n{node} appended as leader"),
            TriggerEventKind::SnapshotSent { from } => format!("n{from} sent n{node} a snapshot"),
            TriggerEventKind::SnapshotInstalled => format!("n{node} installed a snapshot"),
            TriggerEventKind::Behind { entries } => format!("n{node} was {entries} entries behind"),
            TriggerEventKind::Campaigned => format!("n{node} began an election"),
            TriggerEventKind::CaughtUp => format!("every member had caught up with n{node}"),
            TriggerEventKind::Voted => format!("n{node} voted"),
            TriggerEventKind::LostLeader => format!("n{node} had no leader"),
            TriggerEventKind::Restarted => format!("n{node} was restarted"),
            TriggerEventKind::FileChanged(FileChange::Created, name) => {
                format!("n{node} created the file {name}")
            }
            TriggerEventKind::FileChanged(FileChange::Renamed, name) => {
                format!("n{node} renamed a file to {name}")
            }
            TriggerEventKind::FileChanged(FileChange::Removed, name) => {
                format!("n{node} removed the file {name}")
            }
            TriggerEventKind::Burst { from, bytes } => {
                format!("n{from} sent n{node} a burst of {bytes} bytes")
            }
            TriggerEventKind::ChangeRequested(change) => {
                format!("the request to {} n{node}", change.verb())
            }
            TriggerEventKind::Served => format!("n{node} served a client"),
            TriggerEventKind::Halted(point) => format!("n{node} was halted {point}"),
        };
        if self.is_polled { format!("a status poll showed that {what}") } else { what }
    }
}

/// Derives trigger events from status polls.
#[derive(Debug)]
pub struct PollDetector {
    /// Statuses up to this time have been processed.
    known_ns: u64,
    /// Leader changes up to this time have been processed.
    pub led_ns: u64,
    /// The last polled leader and its commit index.
    leader: Option<(u32, u64)>,
    /// The nodes that reported a leader in their last status.
    followers: BTreeSet<u32>,
}

impl PollDetector {
    /// Starts detecting events from `now_ns`.
    pub fn since(now_ns: u64) -> Self {
        Self { known_ns: now_ns, led_ns: now_ns, leader: None, followers: BTreeSet::new() }
    }

    /// Returns the new events: first the leader changes, then those from the statuses, each in time
    /// order.
    pub fn new_events(
        &mut self,
        view: &ClusterView,
        leaders: &[LeaderChange],
    ) -> Vec<TriggerEvent> {
        let detected =
            |at_ns, node, what| TriggerEvent { at_ns, node, kind: what, is_polled: true };
        let new = leaders.iter().filter(|led| led.at_ns > self.led_ns);
        let mut trigger_events: Vec<TriggerEvent> = new
            .map(|led| detected(led.at_ns, led.node, TriggerEventKind::Led { term: led.term }))
            .collect();
        self.led_ns = leaders.last().map_or(self.led_ns, |led| led.at_ns.max(self.led_ns));
        let answers = view.answers.iter();
        let mut answers: Vec<(u64, u32, &NodeStatus)> =
            answers.map(|(node, (at_ns, status))| (*at_ns, *node, status)).collect();
        answers.retain(|(at_ns, ..)| *at_ns > self.known_ns);
        answers.sort_unstable_by_key(|(at_ns, ..)| *at_ns);
        for (at_ns, node, status) in answers {
            self.known_ns = at_ns;
            let before = self.leader;
            let commit = status.commit;
            if status.role.contains("candidate") {
                trigger_events.push(detected(at_ns, node, TriggerEventKind::Campaigned));
            } else if status.leader.is_none() && self.followers.remove(&node) {
                trigger_events.push(detected(at_ns, node, TriggerEventKind::LostLeader));
            }
            if status.leader.is_some() {
                self.followers.insert(node);
            }
            if status.is_leader() {
                self.leader = Some((node, commit));
                let grew = before.is_some_and(|(led, known)| led == node && known < commit);
                trigger_events
                    .extend(grew.then(|| detected(at_ns, node, TriggerEventKind::Appended)));
            } else if let Some((_, known)) = before.filter(|(_, known)| *known > commit) {
                // The leader had already committed this many more entries before this node was
                // polled.
                trigger_events.push(detected(
                    at_ns,
                    node,
                    TriggerEventKind::Behind { entries: known - commit },
                ));
            }
        }
        trigger_events
    }
}

/// The window over which traffic is summed.
const WINDOW_NS: u64 = 10 * MILLISECOND;
/// A burst is at least this many bytes in one window.
const BURST_BYTES: u64 = 4 << 10;
/// A burst is also at least this many times the usual traffic.
const BURST_FACTOR: u64 = 8;

/// Detects that a node is catching up, from a burst in the traffic sent to it.
#[derive(Debug, Default)]
pub struct BurstDetector {
    since_ns: u64,
    /// The bytes sent in the current window, by sender and receiver.
    sent: BTreeMap<(u32, u32), u64>,
    /// Each sender's usual maximum to one peer per window, as a moving average in which the newest
    /// window has weight 1/4.
    usual: BTreeMap<u32, u64>,
}

impl BurstDetector {
    pub fn record(
        &mut self,
        at_ns: u64,
        (from, to): (u32, u32),
        bytes: u64,
    ) -> Option<TriggerEvent> {
        if at_ns >= self.since_ns + WINDOW_NS {
            self.since_ns = at_ns;
            let mut most: BTreeMap<u32, u64> = BTreeMap::new();
            for ((from, _), bytes) in std::mem::take(&mut self.sent) {
                let most = most.entry(from).or_default();
                *most = bytes.max(*most);
            }
            for (from, most) in most {
                let usual = self.usual.entry(from).or_insert(most);
                *usual = (3 * *usual + most) / 4;
            }
        }
        let sent = self.sent.entry((from, to)).or_default();
        let before = *sent;
        *sent += bytes;
        let threshold = BURST_BYTES.max(BURST_FACTOR * self.usual.get(&from)?);
        let what = TriggerEventKind::Burst { from, bytes: *sent };
        (before < threshold && *sent >= threshold).then(|| TriggerEvent::new(at_ns, to, what))
    }
}

#[cfg(test)]
mod tests {
    use whitewater_checker::recording::raft_event::{RaftEvent, Source};
    use whitewater_raft::event::Event;
    use whitewater_raft::{Chain, Position};

    use super::*;

    fn record(node: u64, role: Role, event: Event) -> Record {
        Record { node, boot: 1, seq: 1, time_ns: 5, term: 7, role, event }
    }

    fn committed(matched: &[(u64, u64)]) -> Record {
        let to = Position { index: 20, term: 7 };
        let commit = Event::Commit { to, chain: Chain(1), matched: matched.to_vec() };
        record(1, Role::Leader, commit)
    }

    #[test]
    fn polls_detect_leaders_appends_and_lag_once_each() {
        let answer = |node: u32, at_ns, commit| {
            let role = if node == 1 { "leader" } else { "follower" }.to_owned();
            (node, (at_ns, NodeStatus { role, term: 7, commit, ..NodeStatus::default() }))
        };
        let view =
            |answers: [_; 3]| ClusterView { answers: answers.into(), ..ClusterView::default() };
        let words = |trigger_events: Vec<TriggerEvent>| -> Vec<String> {
            let detected =
                |it: &TriggerEvent| it.describe().replace("a status poll showed that ", "");
            trigger_events.iter().map(detected).collect()
        };
        let (old, new) = (
            LeaderChange { at_ns: 90, node: 2, term: 6 },
            LeaderChange { at_ns: 110, node: 1, term: 7 },
        );
        let mut polls = PollDetector::since(100);
        let first = view([answer(1, 110, 50), answer(2, 105, 10), answer(3, 120, 41)]);
        let detected = ["n1 led term 7", "n3 was 9 entries behind"];
        assert_eq!(
            words(polls.new_events(&first, &[old, new])),
            detected,
            "n2 was polled before its leader"
        );
        assert_eq!(polls.new_events(&first, &[old, new]), [], "nothing is new");
        let then = view([answer(1, 130, 60), answer(2, 140, 60), answer(3, 120, 41)]);
        assert_eq!(words(polls.new_events(&then, &[old, new])), ["n1 appended as leader"]);
    }

    #[test]
    fn polls_detect_elections_from_candidates_and_lost_leaders() {
        let view = |at_ns, role: &str, leader| {
            let answer = NodeStatus { role: role.into(), leader, ..NodeStatus::default() };
            ClusterView { answers: [(3, (at_ns, answer))].into(), ..ClusterView::default() }
        };
        let mut polls = PollDetector::since(0);
        let mut detected = |view| -> Vec<TriggerEventKind> {
            polls.new_events(&view, &[]).into_iter().map(|it| it.kind).collect()
        };
        assert_eq!(detected(view(1, "follower", None)), [], "the target may never report a leader");
        assert_eq!(detected(view(2, "follower", Some(1))), []);
        assert_eq!(detected(view(3, "follower", None)), [TriggerEventKind::LostLeader]);
        assert_eq!(detected(view(4, "follower", None)), [], "the event is reported only once");
        assert_eq!(detected(view(5, "pre_candidate", None)), [TriggerEventKind::Campaigned]);
    }

    #[test]
    fn a_traffic_burst_signals_a_catch_up() {
        let mut traffic = BurstDetector::default();
        let ms = |at: u64| at * MILLISECOND;
        for at in 10..100 {
            let usual = [traffic.record(ms(at), (1, 2), 600), traffic.record(ms(at), (1, 3), 600)];
            assert_eq!(usual, [None, None], "{at}");
        }
        assert_eq!(traffic.record(ms(100), (1, 3), 32_000), None);
        let fed = traffic.record(ms(102), (1, 3), 17_000);
        let words = fed.map(|it| it.describe());
        assert_eq!(words, Some("n1 sent n3 a burst of 49000 bytes".into()));
        assert_eq!(
            traffic.record(ms(104), (1, 3), 90_000),
            None,
            "the event is reported only once"
        );
        // Sustained high traffic is not a burst.
        for at in 11..30 {
            traffic.record(ms(at * 10), (1, 3), 50_000);
        }
        assert_eq!(traffic.record(ms(300), (1, 3), 50_000), None);
    }

    #[test]
    fn an_append_without_a_role_counts_only_on_the_known_leader() {
        let append = RaftEvent::new(EventKind::Append);
        let record = EventRecord::new((2, 1), (Source::Trace, 1), (4, 5), append);
        let detected = |leader| TriggerEvent::from_raft_event(&record, leader).map(|it| it.kind);
        assert_eq!(detected(Some(2)), Some(TriggerEventKind::Appended));
        assert_eq!((detected(Some(1)), detected(None)), (None, None));
    }

    #[test]
    fn a_leaders_commit_reveals_lagging_followers() {
        let detected = TriggerEvent::from_trace(&committed(&[(1, 25), (2, 24), (3, 5)]));
        assert_eq!(
            detected,
            Some(TriggerEvent::new(5, 3, TriggerEventKind::Behind { entries: 20 }))
        );
        assert_eq!(TriggerEvent::from_trace(&committed(&[])), None, "a follower's commit");
    }

    #[test]
    fn a_snapshot_is_detected_at_its_sender_or_receiver() {
        let (last, chain) = (Position { index: 20, term: 7 }, Chain(1));
        let words = |node, event| {
            TriggerEvent::from_trace(&record(node, Role::Leader, event)).unwrap().describe()
        };
        assert_eq!(words(1, Event::SnapshotSent { to: 3, last }), "n1 sent n3 a snapshot");
        let installed =
            Event::SnapshotInstalled { last, chain, state_hash: chain, applied_before: 0 };
        assert_eq!(words(3, installed), "n3 installed a snapshot");
    }
}
