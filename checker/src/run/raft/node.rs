//! The state that all checks share: every node and every command, at one point of the merged trace.
//!
//! Checks see the state *before* a line, and the line is applied afterwards. A killed node's lines
//! may be missing before its next boot line, so nothing is assumed about that gap. This file
//! applies the bundled server's lines, and [`super::partial`] those of other servers.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hash;
use std::mem::take;
use std::sync::Arc;

use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use whitewater_history::internal::SharedSort;
use whitewater_raft::event::Role;
use whitewater_raft::{HardState, Index, Membership, NodeId, Position, Term};

use super::finding::{CommandId, Draft, Evidence, LineLocation, number};
use super::log_terms::LogTerms;
use crate::recording::observation::{ProcessChange, ProcessEvent};
use crate::recording::raft_event::{
    EventKind, EventRecord, EventSources, Guarantee, RaftEvent, Source,
};
use crate::recording::spans::Span;

/// A trace line, and the state before it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Line<'a> {
    pub(crate) record: &'a EventRecord,
    pub(crate) event: &'a RaftEvent,
    pub(crate) by: Evidence,
    pub(crate) nodes: &'a Nodes,
    /// The node that logged the line.
    pub(crate) node: &'a Node,
}

impl<'a> Line<'a> {
    pub(crate) fn new(
        record: &'a EventRecord,
        location: LineLocation,
        nodes: &'a Nodes,
    ) -> Line<'a> {
        let by = Evidence::new((record.node, record.boot), record.time_ns, location);
        Line { record, event: &record.event, by, nodes, node: nodes.get(record.node) }
    }

    /// Whether the line is from the bundled server. Its trace has every event and exact times, so
    /// the state of all nodes is known at each line.
    pub(crate) fn is_exact(&self) -> bool {
        self.record.source == Source::Bundled
    }

    /// Whether every earlier line of this boot is known.
    pub(crate) fn is_whole(&self) -> bool {
        self.is_exact() || self.node.is_whole
    }

    /// Whether a term or a vote in this line is on disk.
    pub(crate) fn is_durable(&self) -> bool {
        self.is_exact() || self.nodes.is_durable
    }

    /// The node's term. It is only a lower bound if the line itself has none.
    pub(crate) fn term(&self) -> Term {
        self.event.term.unwrap_or(self.node.term.value)
    }

    /// Whether the line says that its node is a leader.
    pub(crate) fn is_of_leader(&self) -> bool {
        self.event.role == Some(Role::Leader)
    }

    /// The leader that the node follows, if exactly one other node currently leads its term.
    pub(crate) fn leader(&self) -> Option<(NodeId, &'a Node)> {
        let (follower, term) = (self.record.node, self.term());
        let leads = |node: &Node| node.leadership().is_some_and(|reign| reign.term == term);
        let mut leaders = self.nodes.nodes.iter().filter(|(_, node)| leads(node));
        let (id, leader) = leaders.next()?;
        (leaders.next().is_none() && *id != follower).then_some((*id, leader))
    }

    /// Creates a finding about this line. `before` holds the lines that it contradicts.
    pub(crate) fn draft(
        &self,
        anomaly: &str,
        headline: &str,
        explanation: String,
        before: &[Evidence],
    ) -> Draft {
        Draft::new(anomaly, headline, explanation, &[before, &[self.by]].concat())
    }
}

/// A logged value, and the line that logged it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Logged<T> {
    pub(crate) value: T,
    pub(crate) by: Evidence,
}

impl<T> Logged<T> {
    /// If `line` comes from the same node, returns phrases for when the earlier and the later value
    /// were logged.
    pub(super) fn same_node_phrases(
        &self,
        line: &Line<'_>,
    ) -> Option<(&'static str, &'static str)> {
        let is_restarted = !self.by.is_same_boot(&line.by);
        (self.by.node() == line.record.node).then_some(match is_restarted {
            false => ("first", "later in the same boot"),
            true => ("before a restart", "after it"),
        })
    }
}

/// A node's time as leader of one term, according to its trace.
#[derive(Clone, Debug)]
pub(crate) struct Leadership {
    pub(crate) term: Term,
    /// The leader's last entry when it was elected.
    pub(crate) elected_at: Position,
    pub(crate) by: Evidence,
    /// Whether the node led earlier in this boot, so that it may still log reads that it confirmed
    /// then.
    pub(crate) may_log_earlier_reads: bool,
    /// The leader's applied index when it was elected.
    pub(crate) applied: Index,
    /// The time during which it acted as leader, even in a later term. It ends at [`u64::MAX`] if
    /// no end is known.
    pub(crate) span: Span,
}

/// A node's campaign in its current term.
#[derive(Clone, Debug)]
pub(super) struct Candidacy {
    pub(super) term: Term,
    /// The campaign's first line was written at or after this time.
    pub(super) after_ns: u64,
    pub(super) last: Option<Position>,
    /// The nodes whose votes it has received, or `None` if one of them is unknown.
    pub(super) voters: Option<BTreeSet<NodeId>>,
}

/// The first and the last line of one process of a node. No line between them is missing.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProcessSpan {
    pub(crate) first_ns: u64,
    pub(crate) last_ns: u64,
    pub(crate) first_term: Term,
    pub(crate) last_term: Term,
}

impl ProcessSpan {
    pub(super) fn new(at_ns: u64, term: Term) -> ProcessSpan {
        ProcessSpan { first_ns: at_ns, last_ns: at_ns, first_term: term, last_term: term }
    }
}

/// What a node may have forgotten when it lost its data.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wipe {
    /// It cannot have voted or campaigned in a later term before.
    pub(super) term: Term,
    pub(super) at_ns: u64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Node {
    /// The number of the current boot, or 0 if none was logged.
    pub(crate) boot: u64,
    /// The number of boot lines so far.
    pub(crate) boots: u64,
    /// The latest term, across all boots.
    pub(crate) term: Logged<Term>,
    /// The term and vote that were last logged as durable.
    pub(crate) vote: Logged<HardState>,
    /// The commit index in this boot.
    pub(crate) commit: Logged<Index>,
    /// The last entry applied in this boot.
    pub(crate) applied: Logged<Index>,
    /// The last entry ever applied, across all boots.
    pub(crate) applied_ever: Logged<Index>,
    /// The last durable entry.
    pub(crate) durable: Logged<Position>,
    /// The last entry of the latest durable snapshot.
    pub(crate) snapshot: Logged<Index>,
    pub(crate) log: LogTerms,
    pub(crate) membership: Membership,
    /// Whether the node won its current term and has not stepped down.
    pub(super) leads: bool,
    /// Whether the source is complete and no line of this boot was lost. This field and the
    /// following ones, up to `knows_snapshot`, are used only for third-party servers.
    pub(super) is_whole: bool,
    /// Whether the last of `processes` belongs to this boot.
    pub(super) has_span: bool,
    /// The latest loss of the node's data, if the runner has ever deleted or damaged it.
    pub(super) wipe: Option<Wipe>,
    pub(super) candidacy: Option<Candidacy>,
    /// The highest index that was durable in this boot, even if it was truncated later.
    pub(super) durable_high: Option<Index>,
    /// The highest committed entry that the node's own log is known to contain.
    pub(super) kept: Logged<Index>,
    /// Whether `applied` accounts for every entry, and is not just a lower bound.
    pub(super) follows_applied: bool,
    /// Whether `snapshot` is the latest snapshot, and not just a lower bound.
    pub(super) knows_snapshot: bool,
    /// Every membership under which the node led in this boot.
    pub(crate) memberships_led: Vec<Membership>,
    /// This field and the following ones cover all nodes with this ID, across boots and replaced
    /// disks.
    pub(crate) processes: Vec<ProcessSpan>,
    pub(crate) leaderships: Vec<Leadership>,
    /// The time and term of each campaign. The term is `None` for a pre-vote.
    pub(crate) campaigns: Vec<(u64, Option<Term>)>,
    /// The time of each membership change, and the new membership.
    pub(crate) memberships: Vec<(u64, Membership)>,
}

/// Where a command first took effect. It is kept small, because there is one for every command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Effect {
    pub(crate) index: Index,
    location: LineLocation,
    node: u32,
    /// Whether the state machine refused the command, so that nothing changed.
    pub(crate) is_refused: bool,
}

impl Effect {
    /// The line that logged it. The time is not kept, because any line that contradicts it comes
    /// later.
    pub(crate) fn by(&self) -> Evidence {
        Evidence::new((self.node.into(), 0), 0, self.location)
    }
}

/// All nodes and commands that the traces have mentioned.
#[derive(Clone, Debug, Default)]
pub(crate) struct Nodes {
    pub(crate) nodes: BTreeMap<NodeId, Node>,
    empty: Node,
    /// `None` if a command was logged only as a duplicate, so that it is unknown where it took
    /// effect.
    pub(crate) commands: HashMap<CommandId, Option<Effect>>,
    /// The source of the lines, and its guarantees.
    source: Option<Source>,
    pub(super) is_complete: bool,
    pub(super) is_durable: bool,
    declares_installs: bool,
    /// Whether a node promises to have an entry on its own disk before it reports it as committed.
    pub(super) keeps_committed: bool,
    /// The events and fields so far.
    pub(super) seen: EventSources,
    /// Each new membership, with its index and the time at which it first appeared.
    pub(super) known_members: Vec<(Index, u64, Membership)>,
    /// The most voters in any of them.
    pub(super) voters_max: usize,
    /// The periods in which a fault may have been changing the membership, in order.
    pub(super) membership_in_doubt: Arc<[Span]>,
    /// For status polls: when a membership change was requested or answered, in order.
    pub(super) change_requests_ns: Vec<u64>,
    /// The highest term of any node so far.
    pub(super) highest_term: Term,
}

impl Nodes {
    /// The state for the lines of one source of a third-party server.
    pub(super) fn of_source(source: Source, declared: &EventSources) -> Nodes {
        let has = |guarantee| source != Source::Status && declared.guarantees(source, guarantee);
        Nodes {
            source: Some(source),
            is_complete: has(Guarantee::Complete),
            is_durable: has(Guarantee::Durable),
            declares_installs: declared.provides(source, EventKind::SnapshotInstalled, &[]),
            ..Nodes::default()
        }
    }

    /// Whether the lines come from the bundled server.
    pub(crate) fn is_exact(&self) -> bool {
        self.source.is_none()
    }

    /// Whether the source has shown an event with these fields. Until it has, their absence may
    /// only mean that a pattern does not match.
    pub(super) fn has(&self, kind: EventKind, fields: &[&str]) -> bool {
        self.source.is_none_or(|source| self.seen.provides(source, kind, fields))
    }

    /// Whether a snapshot cannot replace a node's log and state without a line.
    pub(super) fn shows_installs(&self) -> bool {
        self.declares_installs || self.has(EventKind::SnapshotInstalled, &[])
    }

    /// The state of a node. It is empty if the node has logged nothing yet.
    pub(crate) fn get(&self, id: NodeId) -> &Node {
        self.nodes.get(&id).unwrap_or(&self.empty)
    }

    /// Whether a node's trace continues after `at_ns`. Only then does the absence of an event prove
    /// that it did not happen. One trace may end before the others, for example while a run is
    /// still in progress.
    pub(crate) fn trace_continues_after(&self, id: NodeId, at_ns: u64) -> bool {
        self.get(id).last_line_ns() > at_ns
    }

    /// All leaderships with their nodes, in order of time.
    pub(crate) fn leaderships(&self) -> Vec<(NodeId, &Leadership)> {
        let nodes = self.nodes.iter();
        let own = nodes.flat_map(|(id, node)| node.leaderships.iter().map(|reign| (*id, reign)));
        let mut reigns: Vec<(NodeId, &Leadership)> = own.collect();
        reigns.order_by_key(|(_, reign)| reign.span.0);
        reigns
    }

    /// Ends each leadership when its process exited, because a killed leader does not log that it
    /// stopped leading.
    pub(crate) fn end_with(&mut self, processes: &[(u32, ProcessEvent)]) {
        let ends = |event: &&ProcessEvent| matches!(event.change, ProcessChange::Exited { .. });
        for event in processes.iter().map(|(_, event)| event).filter(ends) {
            let node = number(&event.node).and_then(|id| self.nodes.get_mut(&id));
            let Some(node) = node else { continue };
            let begun = node.leaderships.partition_point(|reign| reign.span.0 < event.time_ns);
            if let Some(Leadership { span, .. }) = node.leaderships[..begun].last_mut() {
                span.1 = span.1.min(event.time_ns);
            }
        }
    }

    /// Discards leaderships and campaigns. Use it if the traces do not cover them to the end of the
    /// run.
    pub(crate) fn forget_elections(&mut self) {
        for node in self.nodes.values_mut() {
            (node.leaderships, node.campaigns) = Default::default();
        }
    }

    pub(crate) fn effect(&self, command: CommandId) -> Option<Effect> {
        self.commands.get(&command).copied().flatten()
    }

    /// Applies a line of the bundled server.
    pub(crate) fn take(&mut self, record: &EventRecord, by: Evidence) {
        self.nodes.entry(record.node).or_default().take(record, by);
        let event = &record.event;
        let Some((command, index)) = event.command.zip(event.index) else { return };
        let effect = self.commands.entry(command).or_default();
        if event.duplicate != Some(true) && effect.is_none() {
            let is_refused = event.refused == Some(true);
            *effect = Some(Effect { index, location: by.location, node: by.node, is_refused });
        }
    }
}

impl Node {
    fn take(&mut self, record: &EventRecord, by: Evidence) {
        let event = &record.event;
        let term = event.term.unwrap_or(self.term.value);
        self.live(record, term);
        self.boot = record.boot;
        if term >= self.term.value {
            self.term = Logged { value: term, by };
        }
        if term > self.vote.value.term {
            self.vote = Logged { value: HardState { term, vote: None }, by };
        }
        let is_over = event.role != Some(Role::Leader)
            || matches!(event.kind, EventKind::Leader | EventKind::Follower);
        if let Some(Leadership { term: led, span, .. }) = self.leaderships.last_mut() {
            self.leads &= !is_over && *led == term;
            if is_over {
                span.1 = span.1.min(record.time_ns);
            }
        }
        match event.kind {
            EventKind::Boot => self.take_boot(record, by),
            EventKind::Vote => {
                self.vote = Logged { value: HardState { term, vote: event.peer }, by };
            }
            EventKind::Leader => {
                let last = event.last().unwrap_or_default();
                self.log.ends(last, self.applied.value);
                self.begin_leadership(term, last, by);
            }
            EventKind::PreVote => self.campaigns.push((record.time_ns, None)),
            EventKind::Campaign => self.campaigns.push((record.time_ns, Some(term))),
            EventKind::Truncate => {
                let from = event.index.unwrap_or_default();
                self.log.cut(from);
                if self.durable.value.index >= from {
                    self.durable = Logged { value: self.log.last(), by };
                }
            }
            EventKind::Config => {
                self.take_members(event, record.time_ns);
                if self.leadership().is_some() {
                    self.lead();
                }
            }
            _ => self.take_entry(event, by),
        }
    }

    fn take_entry(&mut self, event: &RaftEvent, by: Evidence) {
        let Some(entry) = event.entry() else { return };
        let index = Logged { value: entry.index, by };
        match event.kind {
            EventKind::Append => self.log.append(event.first().unwrap_or(entry), entry),
            EventKind::Durable => self.durable = Logged { value: entry, by },
            EventKind::Commit => self.commit = index,
            EventKind::Apply => self.take_applied(entry.index, by),
            EventKind::SnapshotWritten if entry.index >= self.snapshot.value => {
                self.snapshot = index;
            }
            EventKind::SnapshotInstalled => {
                self.log.reset(entry);
                self.durable = Logged { value: entry, by };
                (self.snapshot, self.commit) = (index, index);
                self.take_applied(entry.index, by);
            }
            _ => {}
        }
    }

    pub(super) fn begin_leadership(&mut self, term: Term, elected_at: Position, by: Evidence) {
        self.leaderships.push(Leadership {
            term,
            elected_at,
            by,
            may_log_earlier_reads: !self.memberships_led.is_empty(),
            applied: self.applied.value,
            span: (by.at_ns, u64::MAX),
        });
        self.leads = true;
        self.lead();
    }

    fn live(&mut self, record: &EventRecord, term: Term) {
        match self.processes.last_mut() {
            Some(life) if record.event.kind != EventKind::Boot => {
                life.last_ns = life.last_ns.max(record.time_ns);
                life.last_term = life.last_term.max(term);
            }
            _ => self.processes.push(ProcessSpan::new(record.time_ns, term)),
        }
    }

    pub(crate) fn last_line_ns(&self) -> u64 {
        self.processes.last().map_or(0, |life| life.last_ns)
    }

    /// The node's leadership, if it leads its current term.
    pub(crate) fn leadership(&self) -> Option<&Leadership> {
        self.leaderships.last().filter(|_| self.leads)
    }

    fn take_boot(&mut self, record: &EventRecord, by: Evidence) {
        let event = &record.event;
        if record.joins() {
            // The state on the replaced node's disk was discarded on purpose.
            let Node {
                boot,
                boots,
                membership,
                processes: lives,
                leaderships: reigns,
                campaigns: stood,
                memberships,
                ..
            } = take(self);
            let of_all = Node {
                processes: lives,
                leaderships: reigns,
                campaigns: stood,
                memberships,
                ..Node::default()
            };
            *self = Node { boot, boots, membership, ..of_all };
            self.term = Logged { value: event.term.unwrap_or_default(), by };
        }
        let (snapshot, last) = event.snapshot().zip(event.last()).unwrap_or_default();
        let term = event.vote_term.unwrap_or_default();
        self.boots += 1;
        self.memberships_led.clear();
        self.vote = Logged { value: HardState { term, vote: event.vote.filter(|it| *it > 0) }, by };
        self.commit = Logged { value: snapshot.index, by };
        self.applied = Logged { value: event.applied.unwrap_or_default(), by };
        self.snapshot = Logged { value: snapshot.index, by };
        self.take_members(event, record.time_ns);
        if self.log.last().index < snapshot.index {
            self.log.reset(snapshot);
        }
        self.log.ends(last, self.applied_ever.value);
        self.durable = Logged { value: last, by };
    }

    fn take_members(&mut self, event: &RaftEvent, at_ns: u64) {
        if let Some(membership) = event.membership().filter(|it| *it != self.membership) {
            self.membership.clone_from(&membership);
            self.memberships.push((at_ns, membership));
        }
    }

    fn lead(&mut self) {
        if !self.memberships_led.contains(&self.membership) {
            self.memberships_led.push(self.membership.clone());
        }
    }

    fn take_applied(&mut self, index: Index, by: Evidence) {
        self.applied = Logged { value: index, by };
        if index >= self.applied_ever.value {
            self.applied_ever = Logged { value: index, by };
        }
    }
}

/// Values that all nodes must agree on, by key. The first logged value is kept, so that later ones
/// can be compared with it. The check that owns the map does the comparison.
#[derive(Debug)]
pub(super) struct FirstLogged<K, T> {
    known: HashMap<K, Logged<T>>,
    compared: u64,
}

impl<K, T> Default for FirstLogged<K, T> {
    fn default() -> Self {
        FirstLogged { known: HashMap::new(), compared: 0 }
    }
}

impl<K: Eq + Hash, T> FirstLogged<K, T> {
    /// Returns the value that was logged for a key before this line. If there is none, stores `is`
    /// and returns `None`.
    pub(super) fn before(&mut self, line: &Line<'_>, thing: K, is: T) -> Option<&mut Logged<T>> {
        match self.known.entry(thing) {
            Entry::Vacant(vacant) => {
                vacant.insert(Logged { value: is, by: line.by });
                None
            }
            Entry::Occupied(occupied) => {
                self.compared += 1;
                Some(occupied.into_mut())
            }
        }
    }

    pub(super) fn get(&self, thing: &K) -> Option<&Logged<T>> {
        self.known.get(thing)
    }

    /// The number of keys, and how many times a known key was logged again.
    pub(super) fn counts(&self) -> (u64, u64) {
        (self.known.len() as u64, self.compared)
    }
}

#[cfg(test)]
mod tests {
    use whitewater_raft::Chain;
    use whitewater_raft::event::{Event, Record};

    use super::*;

    #[test]
    fn a_leader_that_keeps_its_role_in_a_later_term_has_not_won_that_term() {
        let mut nodes = Nodes::default();
        let mut log = |time_ns, (term, role), event| {
            let record = Record { node: 1, boot: 1, seq: 1, time_ns, term, role, event };
            let record = EventRecord::from(&record);
            let by = Line::new(&record, LineLocation::default(), &nodes).by;
            nodes.take(&record, by);
            (nodes.get(1).leadership().is_some(), nodes.leaderships()[0].1.span)
        };
        let (votes, last, chain) = (vec![1], Position::default(), Chain::default());
        let won = log(1, (4, Role::Leader), Event::Leader { votes, last, chain });
        assert_eq!(won, (true, (1, u64::MAX)));
        let later = log(5, (5, Role::Leader), Event::Term { old: 4 });
        assert_eq!(later, (false, (1, u64::MAX)));
        assert_eq!(log(9, (6, Role::Follower), Event::Term { old: 5 }), (false, (1, 9)));
    }

    #[test]
    fn a_killed_leader_led_until_it_was_killed() {
        let mut nodes = Nodes::default();
        let mut log = |boot, time_ns, role, event| {
            let record = Record { node: 1, boot, seq: 1, time_ns, term: 4, role, event };
            let record = EventRecord::from(&record);
            let by = Line::new(&record, LineLocation::default(), &nodes).by;
            nodes.take(&record, by);
        };
        let (last, chain) = (Position::default(), Chain::default());
        log(1, 1, Role::Leader, Event::Leader { votes: vec![1], last, chain });
        log(2, 9, Role::Follower, Event::Term { old: 4 });
        let changes = [ProcessChange::Started, exited(), ProcessChange::Started, exited()];
        let events = [0, 5, 8, 20].into_iter().zip(changes);
        let event = |(time_ns, change)| ProcessEvent { node: "n1".into(), time_ns, pid: 1, change };
        let events: Vec<_> = events.map(|it| (1, event(it))).collect();
        assert_eq!(nodes.leaderships()[0].1.span, (1, 9));
        nodes.end_with(&events);
        assert_eq!(nodes.leaderships()[0].1.span, (1, 5));
    }

    fn exited() -> ProcessChange {
        ProcessChange::Exited { how: "signal 9".into(), expected: true, last_words: Vec::new() }
    }
}
