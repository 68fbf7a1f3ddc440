//! Checks that a node that returns from a partition or a pause does not depose a leader that is in
//! contact with a quorum. Pre-vote (thesis 9.6) and refusing votes during a leader's lease (thesis
//! 4.2.3) guarantee this. Both depend on the target's settings, so it is checked only if the plan
//! guarantees it.
//!
//! The leader's own trace shows contact: a commit shows whose acknowledgements are new, and a read
//! shows who confirmed it. Let T be the shortest election timeout. A leader is *in contact* if it
//! has heard from a quorum within T/3. An election for a higher term is a violation if the leader
//! had been in contact, with no gap longer than T/3, since T before the election or its pre-vote
//! began. Any quorum that lets the candidate proceed then includes a node that heard from the
//! leader too recently. The violation is reported when the leader steps down. Leadership transfers
//! are exempt.
//!
//! An overloaded machine can leave gaps in the leader's trace or deliver old responses to it. So an
//! election that began during a stall, or shortly after one, proves nothing (see
//! [`crate::recording::starvation`]). The exception is an election without a pre-vote, which no stall can
//! explain.

use std::collections::BTreeMap;

use whitewater_history::analysis::Finding;
use whitewater_history::internal::{Heading, MILLISECOND};
use whitewater_raft::{Index, NodeId, Term};

use super::leaders::is_quorum;
use crate::recording::legacy;
use crate::recording::raft_event::EventKind;
use crate::recording::starvation::{Starvation, unproven};
use crate::run::raft::finding::{Evidence, EvidenceTexts, Findings};
use crate::run::raft::node::Line;
use crate::run::raft::{Check, CheckSummary};

/// With pre-vote enabled, a rejoining node does not depose a leader that has a quorum (thesis 9.6).
const UNDISTURBED_LEADER: Heading = Heading::new(
    "undisturbed-leader",
    "a returning node does not depose a leader that is in contact with a quorum",
);

#[derive(Debug, Default)]
pub(crate) struct Undisturbed {
    /// The shortest election timeout, or `None` if the target guarantees nothing.
    promised_ns: Option<u64>,
    /// The current leaders, except those that face a legitimate campaign.
    leaders: BTreeMap<NodeId, Leading>,
    /// Each node's first pre-vote in its current term.
    pre_votes: BTreeMap<NodeId, (Term, u64)>,
    /// The highest term that any node campaigned for.
    campaigned: Term,
    elections: u64,
    starvation: Starvation,
    /// The first leader that was deposed during a stall of the machine.
    doubt: Option<Finding>,
}

/// A leader's state according to its trace.
#[derive(Clone, Debug)]
struct Leading {
    term: Term,
    /// For each peer: its highest match index, and when the leader last heard from it.
    shown: BTreeMap<NodeId, (Index, u64)>,
    /// The time since which contact has had no gap.
    steady_ns: u64,
    contact_ns: u64,
    rival: Option<Rival>,
}

/// The first campaign for a higher term that should not have happened.
#[derive(Clone, Copy, Debug)]
struct Rival {
    by: Evidence,
    term: Term,
    /// The time from the leader's last contact with a quorum to the campaign.
    contact_before_ns: u64,
    /// Whether a pre-vote came first.
    has_pre_vote: bool,
}

impl Undisturbed {
    pub(crate) fn new(promised_ms: Option<u64>, starvation: Starvation) -> Undisturbed {
        let promised_ns = promised_ms.map(|it| it.saturating_mul(MILLISECOND));
        Undisturbed { promised_ns, starvation, ..Undisturbed::default() }
    }

    fn elected(&mut self, line: &Line<'_>) {
        let record = line.record;
        self.elections += 1;
        self.leaders.remove(&record.node);
        // If a node has already campaigned for a higher term, it did so before this leader was
        // elected.
        if self.campaigned <= line.term() {
            let (term, steady_ns, contact_ns) = (line.term(), record.time_ns, record.time_ns);
            let leading =
                Leading { term, shown: BTreeMap::new(), steady_ns, contact_ns, rival: None };
            self.leaders.insert(record.node, leading);
        }
    }

    /// Records the peers that a leader heard from, and whether the recent ones form a quorum.
    fn contact(&mut self, line: &Line<'_>, promised_ns: u64) {
        let (record, event, membership) = (line.record, line.event, &line.node.membership);
        let Some(leading) = self.leaders.get_mut(&record.node) else { return };
        let now_ns = record.time_ns;
        match event.kind {
            EventKind::Commit => {
                for (node, index) in event.matched.iter().flatten() {
                    let shown = leading.shown.entry(*node).or_default();
                    if *index > shown.0 {
                        *shown = (*index, now_ns);
                    }
                }
            }
            EventKind::Read if event.round > Some(0) => {
                for node in event.peers.iter().flatten() {
                    leading.shown.entry(*node).or_default().1 = now_ns;
                }
            }
            _ => return,
        }
        let is_lately = |id: NodeId| {
            let shown = leading.shown.get(&id);
            id == record.node || shown.is_some_and(|(_, at_ns)| at_ns + promised_ns / 3 >= now_ns)
        };
        if membership.voters.is_empty() || !is_quorum(membership, is_lately) {
            return;
        }
        if now_ns.saturating_sub(leading.contact_ns) > promised_ns / 3 {
            leading.steady_ns = now_ns;
        }
        leading.contact_ns = now_ns;
    }

    fn campaign(&mut self, line: &Line<'_>, transfer: bool, promised_ns: u64) {
        let (node, term, at_ns) = (line.record.node, line.term(), line.record.time_ns);
        let pre_vote = self.pre_votes.get(&node).filter(|(tried, _)| tried + 1 == term);
        // Without a pre-vote, the node decided to campaign some time before its vote was on disk
        // and logged.
        let began_ns = pre_vote.map_or(at_ns.saturating_sub(2 * promised_ns), |(_, at_ns)| *at_ns);
        self.campaigned = self.campaigned.max(term);
        let (by, has_pre_vote) = (line.by, pre_vote.is_some());
        self.leaders.retain(|leader, leading| {
            if leading.term >= term || leading.rival.is_some() || *leader == node {
                return true;
            }
            let contact_before_ns = at_ns.saturating_sub(leading.contact_ns);
            let is_steady =
                leading.steady_ns + promised_ns <= began_ns && contact_before_ns <= promised_ns / 3;
            let rival = Rival { by, term, contact_before_ns, has_pre_vote };
            leading.rival = (is_steady && !transfer).then_some(rival);
            leading.rival.is_some()
        });
    }

    fn stepdown(&mut self, line: &Line<'_>, cause: &str, found: &mut Findings) {
        let record = line.record;
        let Some(leading) = self.leaders.remove(&record.node) else { return };
        let Some(rival) = leading.rival else { return };
        if !line.is_of_leader() || !legacy::saw_higher_term(cause) {
            return;
        }
        let explanation = format!(
            "n{} led term {} and was in continuous contact with a quorum. It had last heard from \
             one {:.0} ms before n{} began an election for term {}{}. {:.1} s later it stepped \
             down ({cause}). Pre-vote and leader leases should prevent such an election.",
            record.node,
            leading.term,
            rival.contact_before_ns as f64 / 1e6,
            rival.by.node(),
            rival.term,
            if rival.has_pre_vote { "" } else { " without a pre-vote" },
            record.time_ns.saturating_sub(rival.by.at_ns) as f64 / 1e9,
        );
        let headline = "A leader in contact with a quorum was deposed by a node that was not.";
        let draft = line.draft("disturbed-leader", headline, explanation, &[rival.by]);
        // A node that was woken late may have started its timer up to two timeouts earlier.
        let counted_ns = rival.by.at_ns.saturating_sub(2 * self.promised_ns.unwrap_or(0));
        let starved = self.starvation.describe((counted_ns, rival.by.at_ns));
        match starved.filter(|_| rival.has_pre_vote) {
            Some(stall) => {
                let doubt = || unproven(draft.finding(&EvidenceTexts::default()), &stall);
                self.doubt.get_or_insert_with(doubt);
            }
            None => found.add(draft),
        }
    }
}

impl Check for Undisturbed {
    fn summary(&self) -> CheckSummary {
        let not_promised =
            ["the plan does not guarantee stable leaders", "a plan with undisturbed_ms"];
        CheckSummary::new(UNDISTURBED_LEADER)
            .exercised_if(self.promised_ns.is_some(), not_promised)
            .exercised_if(
                self.elections > 0,
                ["no leader was elected", "a run that elects a leader"],
            )
            .with_summary("{} leaders elected", &[self.elections])
    }

    fn on_line(&mut self, line: &Line<'_>, found: &mut Findings) {
        let Some(promised_ns) = self.promised_ns else { return };
        let record = line.record;
        match line.event.kind {
            EventKind::Leader => self.elected(line),
            EventKind::Commit | EventKind::Read => self.contact(line, promised_ns),
            EventKind::PreVote => {
                let pre_vote = self.pre_votes.entry(record.node).or_default();
                if pre_vote.0 != line.term() {
                    *pre_vote = (line.term(), record.time_ns);
                }
            }
            EventKind::Campaign => {
                self.campaign(line, line.event.transfer == Some(true), promised_ns);
            }
            EventKind::Follower => {
                self.stepdown(line, line.event.cause.as_deref().unwrap_or_default(), found);
            }
            EventKind::Boot => {
                self.leaders.remove(&record.node);
                self.pre_votes.remove(&record.node);
            }
            _ => {}
        }
    }

    fn needs_pre_vote(&self) -> bool {
        true
    }

    fn unproven_finding(&self) -> Option<Finding> {
        self.doubt.clone()
    }
}
