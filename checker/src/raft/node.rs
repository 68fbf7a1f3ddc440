//! The state that all checks share: every node and every command, at one point of the merged trace.
//!
//! Checks see the state *before* a line, and the line is applied afterwards. A killed node's lines
//! may be missing before its next boot line, so nothing is assumed about that gap.

use std::collections::BTreeMap;
use std::hash::Hash;
use std::mem::take;

use hashbrown::HashMap;
use hashbrown::hash_map::Entry;
use whitewater_raft::event::{Event, Record, Role};
use whitewater_raft::{HardState, Index, Membership, NodeId, Position, Term};

use super::finding::{CommandId, Draft, Evidence, LineLocation, number};
use crate::observation::{ProcessChange, ProcessEvent};
use crate::spans::Span;

/// A trace line, and the state before it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Line<'a> {
    pub(crate) record: &'a Record,
    pub(crate) by: Evidence,
    pub(crate) nodes: &'a Nodes,
    /// The node that logged the line.
    pub(crate) node: &'a Node,
}

impl<'a> Line<'a> {
    pub(crate) fn new(record: &'a Record, place: LineLocation, nodes: &'a Nodes) -> Line<'a> {
        let by = Evidence::new((record.node, record.boot), record.time_ns, place);
        Line { record, by, nodes, node: nodes.get(record.node) }
    }

    /// The leader that the node follows, if exactly one other node currently leads its term.
    pub(crate) fn leader(&self) -> Option<(NodeId, &'a Node)> {
        let Record { node: follower, term, .. } = *self.record;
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

/// The first and the last line of one process of a node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProcessSpan {
    pub(crate) first_ns: u64,
    pub(crate) last_ns: u64,
    pub(crate) first_term: Term,
    pub(crate) last_term: Term,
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
    leads: bool,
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
}

impl Nodes {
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
        reigns.sort_by_key(|(_, reign)| reign.span.0);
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

    pub(crate) fn take(&mut self, record: &Record, by: Evidence) {
        self.nodes.entry(record.node).or_default().take(record, by);
        let Event::Command { index, session, sequence, fresh, refused } = record.event else {
            return;
        };
        let effect = self.commands.entry((session, sequence)).or_default();
        if fresh && effect.is_none() {
            let (place, node) = (by.location, by.node);
            *effect = Some(Effect { index, location: place, node, is_refused: refused });
        }
    }
}

/// Whether a node boots with an empty disk and no membership. That means an operator started it to
/// join the cluster, replacing the node that had its ID. A node that lost its disk by accident
/// boots with a membership, and is still expected to have its data.
pub(crate) fn joins(event: &Event) -> bool {
    let Event::Boot { hard_state, snapshot, last, membership, .. } = event else { return false };
    let is_empty = *hard_state == HardState::default() && snapshot.index == 0 && last.index == 0;
    is_empty && *membership == Membership::default()
}

impl Node {
    fn take(&mut self, record: &Record, by: Evidence) {
        self.live(record);
        self.boot = record.boot;
        if record.term >= self.term.value {
            self.term = Logged { value: record.term, by };
        }
        if record.term > self.vote.value.term {
            self.vote = Logged { value: HardState { term: record.term, vote: None }, by };
        }
        let is_over = record.role != Role::Leader
            || matches!(record.event, Event::Leader { .. } | Event::Stepdown { .. });
        if let Some(Leadership { term, span, .. }) = self.leaderships.last_mut() {
            self.leads &= !is_over && *term == record.term;
            if is_over {
                span.1 = span.1.min(record.time_ns);
            }
        }
        match &record.event {
            Event::Boot { .. } => self.take_boot(record, by),
            Event::Vote { candidate, .. } => {
                self.vote =
                    Logged { value: HardState { term: record.term, vote: Some(*candidate) }, by };
            }
            Event::Leader { last, .. } => {
                self.log.ends(*last, self.applied.value);
                let (term, elected_at) = (record.term, *last);
                let may_owe_reads = !self.memberships_led.is_empty();
                let (applied, span) = (self.applied.value, (record.time_ns, u64::MAX));
                self.leaderships.push(Leadership {
                    term,
                    elected_at,
                    by,
                    may_log_earlier_reads: may_owe_reads,
                    applied,
                    span,
                });
                self.leads = true;
                self.lead();
            }
            Event::Campaign { pre_vote, .. } => {
                self.campaigns.push((record.time_ns, (!pre_vote).then_some(record.term)));
            }
            Event::Append { first, last, .. } => self.log.append(*first, *last),
            Event::Truncate { from, .. } => {
                self.log.cut(*from);
                if self.durable.value.index >= *from {
                    self.durable = Logged { value: self.log.last(), by };
                }
            }
            Event::Durable { last, .. } => self.durable = Logged { value: *last, by },
            Event::Commit { to, .. } => self.commit = Logged { value: to.index, by },
            Event::Apply { to, .. } => self.take_applied(to.index, by),
            Event::SnapshotWritten { last, .. } if last.index >= self.snapshot.value => {
                self.snapshot = Logged { value: last.index, by };
            }
            Event::SnapshotInstalled { last, .. } => {
                self.log.reset(*last);
                self.durable = Logged { value: *last, by };
                self.snapshot = Logged { value: last.index, by };
                self.commit = Logged { value: last.index, by };
                self.take_applied(last.index, by);
            }
            Event::Config { membership, .. } => {
                self.take_members(membership, record.time_ns);
                if self.leadership().is_some() {
                    self.lead();
                }
            }
            _ => {}
        }
    }

    fn live(&mut self, record: &Record) {
        let (at_ns, term) = (record.time_ns, record.term);
        match self.processes.last_mut() {
            Some(life) if !matches!(record.event, Event::Boot { .. }) => {
                life.last_ns = life.last_ns.max(at_ns);
                life.last_term = life.last_term.max(term);
            }
            _ => {
                let (first_ns, last_ns, first_term, last_term) = (at_ns, at_ns, term, term);
                self.processes.push(ProcessSpan { first_ns, last_ns, first_term, last_term });
            }
        }
    }

    pub(crate) fn last_line_ns(&self) -> u64 {
        self.processes.last().map_or(0, |life| life.last_ns)
    }

    /// The node's leadership, if it leads its current term.
    pub(crate) fn leadership(&self) -> Option<&Leadership> {
        self.leaderships.last().filter(|_| self.leads)
    }

    fn take_boot(&mut self, record: &Record, by: Evidence) {
        if joins(&record.event) {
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
            self.term = Logged { value: record.term, by };
        }
        let Event::Boot { hard_state, snapshot, last, applied, membership, .. } = &record.event
        else {
            return;
        };
        self.boots += 1;
        self.memberships_led.clear();
        self.vote = Logged { value: *hard_state, by };
        self.commit = Logged { value: snapshot.index, by };
        self.applied = Logged { value: *applied, by };
        self.snapshot = Logged { value: snapshot.index, by };
        self.take_members(membership, record.time_ns);
        if self.log.last().index < snapshot.index {
            self.log.reset(*snapshot);
        }
        self.log.ends(*last, self.applied_ever.value);
        self.durable = Logged { value: *last, by };
    }

    fn take_members(&mut self, membership: &Membership, at_ns: u64) {
        if self.membership != *membership {
            self.membership.clone_from(membership);
            self.memberships.push((at_ns, membership.clone()));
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

/// The terms of a node's log entries, as far as its trace shows them.
///
/// A trace has the first and the last entry of each batch. If both have the same term, so do all
/// entries between them. Otherwise only the ends are known. That answers most questions about a
/// log, and needs memory for each term instead of each entry.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogTerms {
    /// The last index of the snapshot that the log starts from.
    base: Index,
    last: Index,
    /// Each item gives the term of the entries from its index up to the next item, or `None` if it
    /// is unknown.
    terms: Vec<(Index, Option<Term>)>,
}

impl LogTerms {
    /// The last entry, or the base if the log is empty.
    pub(crate) fn last(&self) -> Position {
        Position { index: self.last, term: self.term_at(self.last).unwrap_or_default() }
    }

    /// The term at an index, if it is known.
    pub(crate) fn term_at(&self, index: Index) -> Option<Term> {
        let next = self.terms.partition_point(|(first, _)| *first <= index);
        let term = next.checked_sub(1).map_or(Some(0), |at| self.terms[at].1);
        term.filter(|_| (self.base..=self.last).contains(&index))
    }

    /// Replaces the log with a snapshot that ends at this entry.
    pub(crate) fn reset(&mut self, Position { index, term }: Position) {
        *self = LogTerms { base: index, last: index, terms: vec![(index, Some(term))] };
    }

    /// Appends a batch, replacing any entries at or after its first index.
    pub(crate) fn append(&mut self, first: Position, last: Position) {
        if last.index <= self.base || last.index < first.index {
            return;
        }
        self.cut(first.index);
        // There may be unknown entries between the end of the log and the batch.
        self.push(first.index.saturating_sub(1), None);
        if first.term != last.term && first.index < last.index {
            self.push(first.index, Some(first.term));
            self.push(last.index - 1, None);
        }
        self.push(last.index, Some(last.term));
    }

    /// Removes the entries from this index on.
    pub(crate) fn cut(&mut self, from: Index) {
        let from = from.max(self.base + 1);
        self.terms.truncate(self.terms.partition_point(|(first, _)| *first < from));
        self.last = self.last.min(from - 1);
    }

    /// Records that the log ends at `last`. If that does not match the known log, lines are
    /// missing, and the terms of entries after `sure` become unknown.
    pub(crate) fn ends(&mut self, last: Position, sure: Index) {
        if last.index <= self.base {
            self.reset(last);
        } else if self.term_at(last.index) == Some(last.term) {
            // By Log Matching, the entries before it are the same too.
            self.cut(last.index + 1);
        } else {
            self.cut(sure + 1);
            self.append(last, last);
        }
    }

    /// Extends the log up to index `to` with entries of this term.
    fn push(&mut self, to: Index, term: Option<Term>) {
        if to > self.last {
            if self.term_at(self.last) != term {
                self.terms.push((self.last + 1, term));
            }
            self.last = to;
        }
    }
}

#[cfg(test)]
mod tests {
    use whitewater_raft::Chain;

    use super::*;

    #[test]
    fn a_leader_that_keeps_its_role_in_a_later_term_has_not_won_that_term() {
        let mut nodes = Nodes::default();
        let mut log = |time_ns, (term, role), event| {
            let record = Record { node: 1, boot: 1, seq: 1, time_ns, term, role, event };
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

    fn at(index: Index, term: Term) -> Position {
        Position { index, term }
    }

    fn terms(runs: &LogTerms, to: Index) -> Vec<Option<Term>> {
        (0..=to).map(|index| runs.term_at(index)).collect()
    }

    #[test]
    fn only_the_ends_of_a_batch_with_several_terms_are_known() {
        let mut runs = LogTerms::default();
        runs.append(at(1, 1), at(2, 1));
        runs.append(at(3, 1), at(6, 3));
        let expected = [Some(0), Some(1), Some(1), Some(1), None, None, Some(3), None];
        assert_eq!(terms(&runs, 7), expected);
        runs.append(at(5, 4), at(5, 4));
        assert_eq!(terms(&runs, 6), [Some(0), Some(1), Some(1), Some(1), None, Some(4), None]);
        assert_eq!(runs.last(), at(5, 4));
    }

    #[test]
    fn a_cut_removes_a_suffix_and_a_reset_everything() {
        let mut runs = LogTerms::default();
        runs.append(at(1, 1), at(4, 1));
        runs.append(at(5, 2), at(8, 2));
        runs.cut(7);
        assert_eq!(runs.last(), at(6, 2));
        runs.cut(3);
        assert_eq!(runs.last(), at(2, 1));
        runs.reset(at(9, 2));
        assert_eq!(
            terms(&runs, 10)[2..],
            [None, None, None, None, None, None, None, Some(2), None]
        );
        runs.append(at(8, 2), at(10, 3));
        assert_eq!(terms(&runs, 10)[9..], [Some(2), Some(3)]);
        runs.append(at(2, 1), at(8, 1));
        assert_eq!(runs.last(), at(10, 3), "a batch that a snapshot covers changes nothing");
    }

    #[test]
    fn an_unexpected_last_entry_keeps_only_the_certain_terms() {
        let mut runs = LogTerms::default();
        runs.append(at(1, 1), at(6, 1));
        let mut shorter = runs.clone();
        shorter.ends(at(4, 1), 2);
        assert_eq!(terms(&shorter, 5), [Some(0), Some(1), Some(1), Some(1), Some(1), None]);
        let mut longer = runs.clone();
        longer.ends(at(8, 3), 2);
        let unsure = [Some(0), Some(1), Some(1), None, None, None, None, None, Some(3)];
        assert_eq!(terms(&longer, 8), unsure);
        runs.ends(at(4, 2), 5);
        assert_eq!(terms(&runs, 5), [Some(0), Some(1), Some(1), Some(1), Some(2), None]);
    }
}
