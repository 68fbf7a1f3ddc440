//! Raft's safety properties (paper Figure 3), checked while a schedule runs.
//!
//! Like the real checker, this uses traces and state machines. It inspects a node's internal state
//! only when the node is elected.

use std::collections::BTreeMap;

use whitewater_raft::event::{Event, Role};
use whitewater_raft::{Chain, Entry, Index, NodeId, Position, Status, Term};

use crate::network::Cluster;

/// The observations so far, across all nodes and restarts.
#[derive(Default)]
pub(crate) struct Invariants {
    leaders: BTreeMap<Term, NodeId>,
    votes: BTreeMap<(NodeId, Term), NodeId>,
    chains: BTreeMap<Position, Chain>,
    committed: BTreeMap<Index, Chain>,
    /// The highest entry that a leader of a term committed.
    committed_by_term: BTreeMap<Term, (Index, Chain)>,
    /// The last term in each node's trace, across restarts.
    terms: BTreeMap<NodeId, Term>,
    /// The commit index of each node and boot.
    commits: BTreeMap<(NodeId, u64), Index>,
    applied: BTreeMap<Index, Entry>,
    checked: BTreeMap<(NodeId, u64), usize>,
    /// The highest committed index at the start of each read.
    read_floors: BTreeMap<u64, Index>,
    pub(crate) seen: Seen,
}

/// Event counts, used to confirm that the schedules exercise the protocol.
#[derive(Debug, Default)]
pub(crate) struct Seen(BTreeMap<&'static str, u64>);

impl Seen {
    pub(crate) fn times(&self, kind: &str) -> u64 {
        self.0.get(kind).copied().unwrap_or(0)
    }

    pub(crate) fn add(&mut self, other: &Seen) {
        for (kind, times) in &other.0 {
            *self.0.entry(kind).or_default() += times;
        }
    }

    fn note(&mut self, event: &Event) {
        let kind = match event {
            Event::Leader { .. } => "leader",
            Event::Stepdown { .. } => "stepdown",
            Event::Truncate { .. } => "truncate",
            Event::Commit { .. } => "commit",
            Event::Purge { .. } => "purge",
            Event::Read { .. } => "read",
            Event::Campaign { transfer: true, .. } => "transfer",
            Event::Config { membership, .. } if membership.is_joint() => "joint",
            Event::Config { .. } => "config",
            Event::SnapshotInstalled { .. } => "snapshot",
            _ => return,
        };
        *self.0.entry(kind).or_default() += 1;
    }
}

impl Invariants {
    /// The highest index that any leader committed.
    pub(crate) fn committed(&self) -> Index {
        self.committed.keys().next_back().copied().unwrap_or(0)
    }

    /// Records the start of a read.
    pub(crate) fn read_begins(&mut self, context: u64) {
        self.read_floors.insert(context, self.committed());
    }

    /// Checks the events and applied entries since the last call.
    pub(crate) fn check(&mut self, cluster: &mut Cluster) -> Result<(), Violation> {
        let ids: Vec<NodeId> = cluster.nodes.keys().copied().collect();
        for id in ids {
            let node = cluster.nodes.get_mut(&id).ok_or(Violation::NoSuchNode)?;
            let boot = node.boot;
            for traced in std::mem::take(&mut node.trace) {
                self.seen.note(&traced.event);
                let at_event = |violation| Violation::AtEvent {
                    violation: Box::new(violation),
                    id,
                    term: traced.term,
                    event: Box::new(traced.event.clone()),
                };
                let before = self.terms.insert(id, traced.term).unwrap_or(0);
                if before > traced.term {
                    return Err(at_event(Violation::TermDecreased { before }));
                }
                let is_leader = traced.role == Role::Leader;
                let broken = match traced.event {
                    Event::Leader { .. } => self.leader(cluster, id, traced.term),
                    Event::Vote { candidate, .. } => self.vote(id, traced.term, candidate),
                    Event::Append { last, chain, .. } | Event::Durable { last, chain } => {
                        self.log_matching(last, chain)
                    }
                    Event::Commit { to, chain, .. } => {
                        self.commit((id, boot), traced.term, is_leader, to, chain)
                    }
                    _ => Ok(()),
                };
                broken.map_err(at_event)?;
            }
            self.applied(cluster, id, boot)?;
            self.reads(cluster, id)?;
        }
        Ok(())
    }

    /// Election Safety, and Leader Completeness for entries committed in earlier terms.
    fn leader(&mut self, cluster: &Cluster, id: NodeId, term: Term) -> Result<(), Violation> {
        let other = *self.leaders.entry(term).or_insert(id);
        if other != id {
            return Err(Violation::ElectionSafety { other, term });
        }
        let Some(raft) = cluster.raft(id) else { return Ok(()) };
        for (earlier, (index, chain)) in self.committed_by_term.range(..term) {
            let is_held = index < &raft.log_base().index || raft.chain_at(*index) == Some(*chain);
            if !is_held {
                return Err(Violation::LeaderCompleteness { index: *index, earlier: *earlier });
            }
        }
        Ok(())
    }

    /// At most one vote per term, even across restarts (section 5.2).
    fn vote(&mut self, id: NodeId, term: Term, candidate: NodeId) -> Result<(), Violation> {
        let earlier = *self.votes.entry((id, term)).or_insert(candidate);
        if earlier == candidate { Ok(()) } else { Err(Violation::SecondVote { earlier }) }
    }

    /// Log Matching: one chain for each index and term.
    fn log_matching(&mut self, last: Position, chain: Chain) -> Result<(), Violation> {
        let known = *self.chains.entry(last).or_insert(chain);
        if known == chain { Ok(()) } else { Err(Violation::LogMatching { known }) }
    }

    /// The commit index never decreases, and committed entries never change.
    fn commit(
        &mut self,
        boot: (NodeId, u64),
        term: Term,
        is_leader: bool,
        to: Position,
        chain: Chain,
    ) -> Result<(), Violation> {
        self.log_matching(to, chain)?;
        let before = self.commits.insert(boot, to.index).unwrap_or(0);
        if before > to.index {
            return Err(Violation::CommitDecreased { before });
        }
        let known = *self.committed.entry(to.index).or_insert(chain);
        if known != chain {
            return Err(Violation::CommittedReplaced { known });
        }
        if is_leader {
            let highest = self.committed_by_term.entry(term).or_default();
            *highest = (*highest).max((to.index, chain));
        }
        Ok(())
    }

    /// State Machine Safety: every node applies the same entry at the same index, without gaps.
    fn applied(&mut self, cluster: &Cluster, id: NodeId, boot: u64) -> Result<(), Violation> {
        let applied = &cluster.nodes[&id].applied;
        let checked = self.checked.entry((id, boot)).or_default();
        for (entry, index) in applied.iter().zip(1..).skip((*checked).min(applied.len())) {
            if entry.index != index {
                return Err(Violation::ApplyOrder { id, position: entry.position(), index });
            }
            let known = self.applied.entry(index).or_insert_with(|| entry.clone());
            if known != entry {
                return Err(Violation::StateMachineSafety {
                    id,
                    entry: Box::new(entry.clone()),
                    known: Box::new(known.clone()),
                });
            }
        }
        *checked = applied.len();
        Ok(())
    }

    /// A read sees everything that was committed before it began.
    fn reads(&mut self, cluster: &mut Cluster, id: NodeId) -> Result<(), Violation> {
        let node = cluster.nodes.get_mut(&id).ok_or(Violation::NoSuchNode)?;
        for read in std::mem::take(&mut node.reads) {
            let Some(index) = read.index else { continue };
            let floor = self.read_floors.get(&read.context).copied().unwrap_or(0);
            let applied = node.applied.len() as u64;
            if index < floor || applied < index {
                return Err(Violation::StaleRead { id, index, applied, floor });
            }
        }
        Ok(())
    }
}

/// A violated property.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Violation {
    #[error("{violation}: n{id} term {term} {event:?}")]
    AtEvent { violation: Box<Violation>, id: NodeId, term: Term, event: Box<Event> },
    #[error("no such node")]
    NoSuchNode,
    #[error("term goes back from {before}")]
    TermDecreased { before: Term },
    #[error("election safety: n{other} leads term {term} already")]
    ElectionSafety { other: NodeId, term: Term },
    #[error("leader completeness: lacks {index} committed in {earlier}")]
    LeaderCompleteness { index: Index, earlier: Term },
    #[error("voted for n{earlier} before")]
    SecondVote { earlier: NodeId },
    #[error("log matching: {known} was here")]
    LogMatching { known: Chain },
    #[error("commit index falls from {before}")]
    CommitDecreased { before: Index },
    #[error("committed entry replaced: {known} was here")]
    CommittedReplaced { known: Chain },
    #[error("n{id} applies {position:?} where {index} is due")]
    ApplyOrder { id: NodeId, position: Position, index: Index },
    #[error("state machine safety: n{id} applies {entry:?}, not {known:?}")]
    StateMachineSafety { id: NodeId, entry: Box<Entry>, known: Box<Entry> },
    #[error(
        "stale read: n{id} reads at {index} having applied {applied}; {floor} was committed when \
         the read began"
    )]
    StaleRead { id: NodeId, index: Index, applied: Index, floor: Index },
    #[error("liveness: the healed cluster does not commit:\n{}", lines(statuses))]
    Liveness { statuses: Vec<Status> },
}

fn lines(statuses: &[Status]) -> String {
    statuses.iter().map(|status| format!("{status:?}")).collect::<Vec<_>>().join("\n")
}
