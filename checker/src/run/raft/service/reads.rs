//! Checks ReadIndex reads (thesis 6.4). The leader must have committed an entry in its own term, a
//! majority must confirm a heartbeat round that began after the read, and the state machine must
//! have reached the read's index.
//!
//! A read must also not miss another leader's commit. Suppose the leader of term T assigns an index
//! to a read after some node has logged a commit of a later term. A majority had moved to that term
//! by then, so no majority can confirm a later round of T. A read served at an index before that
//! entry is stale. Commits of T itself are the leader's own, and those of earlier terms precede its
//! first commit. This rule is not checked for reads that a follower serves.

use std::collections::{BTreeMap, BTreeSet};

use hashbrown::HashMap;
use whitewater_history::internal::Heading;
use whitewater_raft::{Index, NodeId, Position, Term};

use crate::recording::raft_event::EventKind;
use crate::run::raft::election::leaders::{is_quorum, list, voters};
use crate::run::raft::finding::{Draft, Evidence, Findings};
use crate::run::raft::node::{Line, Logged};
use crate::run::raft::{Check, CheckSummary};

/// A read is confirmed by a majority. Its index is applied, was committed in the leader's term, and is not behind
/// an earlier commit (thesis 6.4).
const READ_INDEX: Heading =
    Heading::new("read-index", "reads are confirmed by a majority and served at a committed index");

/// How many pending rounds are tracked for each node. Older ones are forgotten.
const ROUNDS_MAX: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct ReadIndex {
    /// The newest committed entry, and the first line that logged it.
    newest: Logged<Position>,
    nodes: HashMap<NodeId, Reads>,
    reads: u64,
}

/// The reads of a node in one boot.
#[derive(Debug, Default)]
struct Reads {
    /// The number of boot lines so far. The boot number would not do, because it starts again with
    /// an empty disk.
    boots: u64,
    /// For each round and index at which reads began: the leader's term, and the newest commit at
    /// that time.
    begun: BTreeMap<(u64, Index), (Logged<Term>, Logged<Position>)>,
    latest: Option<Latest>,
}

/// The highest round in which reads were served, and the range of their indexes.
#[derive(Clone, Copy, Debug)]
struct Latest {
    round: u64,
    low: Index,
    high: Index,
    by: Evidence,
}

impl Reads {
    /// Checks that a read includes the entries that were committed in a later term before it began.
    fn check_no_missed_commit(
        &self,
        line: &Line<'_>,
        round: u64,
        index: Index,
        found: &mut Findings,
    ) {
        let Some((term, newest)) = self.begun.get(&(round, index)) else { return };
        if newest.value.term <= term.value || newest.value.index <= index {
            return;
        }
        let detail = format!(
            "served a read that began in term {} at index {index}, but before it began, n{} had \
             logged entry {}/{} (index/term) as committed",
            term.value,
            newest.by.node(),
            newest.value.index,
            newest.value.term
        );
        let headline =
            "A read was served at an index that another leader had already committed past.";
        let draft = draft(line, "read-missed-commit", headline, &detail, &[newest.by, term.by]);
        found.add(draft.about(line.record.node));
    }

    /// Checks that indexes grow with rounds. A read that waits for a later round arrived later, and
    /// the commit index never decreases.
    fn check_order(&mut self, line: &Line<'_>, round: u64, index: Index, found: &mut Findings) {
        if round == 0 {
            return;
        }
        let fresh = Latest { round, low: index, high: index, by: line.by };
        let latest = self.latest.get_or_insert(fresh);
        let is_back = round > latest.round && index < latest.high
            || round < latest.round && index > latest.low;
        if is_back {
            let (before, at) = (latest.round, latest.high);
            let detail = format!("read at {index} in round {round} and at {at} in round {before}");
            let headline = "A later read was served at an earlier index.";
            found.add(draft(line, "read-went-back", headline, &detail, &[latest.by]));
        }
        if round > latest.round {
            *latest = fresh;
        } else if round == latest.round {
            (latest.low, latest.high) = (latest.low.min(index), latest.high.max(index));
        }
    }
}

impl Check for ReadIndex {
    fn summary(&self) -> CheckSummary {
        CheckSummary::new(READ_INDEX)
            .exercised_if(self.reads > 0, ["no read was served", "a run in which clients read"])
            .with_summary("{} batches of reads", &[self.reads])
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        let boots = line.node.boots;
        let reads = self.nodes.entry(line.record.node).or_default();
        if reads.boots != boots {
            *reads = Reads { boots, ..Reads::default() };
        }
        let event = line.event;
        let (round, index) = (event.round.unwrap_or_default(), event.index.unwrap_or_default());
        match event.kind {
            EventKind::Commit => {
                let to = event.entry().unwrap_or_default();
                let newest = self.newest.value;
                if (to.term, to.index) > (newest.term, newest.index) {
                    self.newest = Logged { value: to, by: line.by };
                }
            }
            // The leader assigns an index to a read.
            EventKind::ReadBegun => {
                if let Some(latest) = reads.latest.filter(|latest| latest.round >= round) {
                    let detail = format!(
                        "let a read wait for heartbeat round {round}, although round {} was \
                         already answered",
                        latest.round
                    );
                    let headline = "A read relied on heartbeats that were sent before it arrived.";
                    found.add(draft(line, "read-round-reused", headline, &detail, &[latest.by]));
                }
                if reads.begun.len() == ROUNDS_MAX {
                    reads.begun.pop_first();
                }
                // Of reads with the same round and index, the last one has the strictest
                // requirement. Equal timestamps prove nothing.
                if self.newest.by.at_ns < line.by.at_ns {
                    let term = Logged { value: line.term(), by: line.by };
                    reads.begun.insert((round, index), (term, self.newest));
                }
            }
            EventKind::Read => {
                let confirmed = event.peers.as_deref().unwrap_or_default();
                self.reads += 1;
                check_applied(line, index, event.applied.unwrap_or_default(), found);
                check_confirmed(line, round, index, confirmed, found);
                check_own_term(line, round, index, found);
                reads.check_order(line, round, index, found);
                reads.check_no_missed_commit(line, round, index, found);
            }
            _ => {}
        }
    }
}

fn check_applied(line: &Line<'_>, index: Index, applied: Index, found: &mut Findings) {
    let applied = applied.min(line.node.applied.value);
    if index > applied {
        let detail = format!("read at index {index}, but had applied only up to {applied}");
        let headline = "A read was served before the state machine had reached its index.";
        found.add(draft(line, "read-too-early", headline, &detail, &[line.node.applied.by]));
    }
}

fn check_confirmed(
    line: &Line<'_>,
    round: u64,
    index: Index,
    confirmed: &[NodeId],
    found: &mut Findings,
) {
    let memberships = &line.node.memberships_led;
    // The membership may have changed between the confirmation and this line.
    let is_by = |membership| is_quorum(membership, |id| confirmed.contains(&id));
    if round == 0 || memberships.is_empty() || memberships.iter().any(is_by) {
        return;
    }
    let confirmed: BTreeSet<NodeId> = confirmed.iter().copied().collect();
    let detail = format!(
        "served a read at index {index} with round {round} confirmed by {}; the voters were {}",
        list(&confirmed),
        voters(&line.node.membership)
    );
    let headline = "A read was served before a majority had confirmed the leader.";
    found.add(draft(line, "read-unconfirmed", headline, &detail, &[]));
}

/// Checks that a leader serves reads only after it has committed an entry of its own term. Until
/// then it does not know the commit index.
///
/// There are two exceptions. If the node led earlier in this boot, it may only now log reads that
/// it confirmed then. And a read that the previous leader confirmed while this node was a follower
/// has no round, and may have been waiting for its index to be applied.
fn check_own_term(line: &Line<'_>, round: u64, index: Index, found: &mut Findings) {
    let reign = line.node.leadership().filter(|_| line.is_of_leader());
    let Some(reign) = reign else { return };
    let is_of_follower = round == 0 && index > reign.applied;
    let elected_at = reign.elected_at.index;
    if index > elected_at || reign.may_log_earlier_reads || is_of_follower {
        return;
    }
    let detail = format!(
        "read at index {index}, which is from an earlier term: its log ended at index \
         {elected_at} when it was elected"
    );
    let headline = "A new leader served a read before it had committed an entry of its term.";
    found.add(draft(line, "read-before-commit", headline, &detail, &[reign.by]));
}

fn draft(
    line: &Line<'_>,
    anomaly: &str,
    headline: &str,
    detail: &str,
    before: &[Evidence],
) -> Draft {
    let explanation = format!("n{} in term {} {detail}.", line.record.node, line.term());
    line.draft(anomaly, headline, explanation, before)
}
