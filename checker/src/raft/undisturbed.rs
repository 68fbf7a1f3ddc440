//! A leader in contact with a quorum is left in peace: no node that comes back from a partition or a pause
//! deposes it (pre-vote, thesis 9.6; no vote within a leader's lease, 4.2.3). A promise of the settings,
//! so only judged where the plan makes it.
//!
//! What shows contact is the leader's own trace: a commit tells whose acknowledgements are new, a read who
//! confirmed. A leader is in contact while a quorum showed that within a third of the shortest election
//! timeout. An election into a higher term breaks the promise where it began, its trial included, while
//! the leader had been in contact without a gap of another third since one such timeout before: any quorum
//! that lets a candidate pass has a node in it that heard of the leader too lately. A machine that starves its
//! processes leaves a gap in the leader's trace, or hands it answers that are old: an election that began while it
//! held the run up, or shortly after, proves nothing ([`crate::starvation`]), unless it had no trial: no machine is to blame
//! for that. Hand-overs are no disturbance. It is told when the leader steps down for it.

use std::collections::BTreeMap;

use whitewater_raft::event::{Event, Record, Role};
use whitewater_raft::{Index, Membership, NodeId, Term};

use super::elections::is_quorum;
use super::finding::{Findings, Sighting, Texts};
use super::node::Line;
use super::{Card, Check};
use crate::analysis::Finding;
use crate::numbers::MILLISECOND;
use crate::starvation::{Starvation, unproven};

#[derive(Debug, Default)]
pub(crate) struct Undisturbed {
    /// The shortest election timeout; `None`: nothing is promised.
    promised_ns: Option<u64>,
    /// Without those whose time a rightful campaign ended.
    leaders: BTreeMap<NodeId, Leading>,
    /// By node: the first trial in its present term.
    trials: BTreeMap<NodeId, (Term, u64)>,
    /// The highest term that anyone campaigned for.
    campaigned: Term,
    reigns: u64,
    starvation: Starvation,
    /// The first leader that was deposed while the machine held the run up.
    doubt: Option<Finding>,
}

/// A leader as far as its trace told.
#[derive(Clone, Debug)]
struct Leading {
    term: Term,
    /// By peer: the highest index it was told to have matched, and when it last showed anything new.
    shown: BTreeMap<NodeId, (Index, u64)>,
    /// Without a gap in contact since then.
    steady_ns: u64,
    contact_ns: u64,
    rival: Option<Rival>,
}

/// The first campaign for a higher term, where it should not have come to that.
#[derive(Clone, Copy, Debug)]
struct Rival {
    by: Sighting,
    term: Term,
    /// How long before that the leader was last in contact with a quorum.
    contact_before_ns: u64,
    /// It tried first whether it could win.
    has_tried: bool,
}

impl Undisturbed {
    pub(crate) fn new(promised_ms: Option<u64>, starvation: Starvation) -> Undisturbed {
        let promised_ns = promised_ms.map(|it| it.saturating_mul(MILLISECOND));
        Undisturbed { promised_ns, starvation, ..Undisturbed::default() }
    }

    fn elected(&mut self, record: &Record) {
        self.reigns += 1;
        self.leaders.remove(&record.node);
        // Whoever is ahead already was there before this leader.
        if self.campaigned <= record.term {
            let (term, steady_ns, contact_ns) = (record.term, record.time_ns, record.time_ns);
            let leading =
                Leading { term, shown: BTreeMap::new(), steady_ns, contact_ns, rival: None };
            self.leaders.insert(record.node, leading);
        }
    }

    /// Peers showed something: with whoever did so lately, that may be a quorum.
    fn contact(&mut self, record: &Record, membership: &Membership, promised_ns: u64) {
        let Some(leading) = self.leaders.get_mut(&record.node) else { return };
        let now_ns = record.time_ns;
        match &record.event {
            Event::Commit { matched, .. } => {
                for (node, index) in matched {
                    let shown = leading.shown.entry(*node).or_default();
                    if *index > shown.0 {
                        *shown = (*index, now_ns);
                    }
                }
            }
            Event::Read { confirmed, .. } => {
                for node in confirmed {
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
        let (node, term, at_ns) = (line.record.node, line.record.term, line.record.time_ns);
        let trial = self.trials.get(&node).filter(|(tried, _)| tried + 1 == term);
        // Without a trial, the decision came before the vote was on disk: allow for that.
        let began_ns = trial.map_or(at_ns.saturating_sub(2 * promised_ns), |(_, at_ns)| *at_ns);
        self.campaigned = self.campaigned.max(term);
        let (by, has_tried) = (line.by, trial.is_some());
        self.leaders.retain(|leader, leading| {
            if leading.term >= term || leading.rival.is_some() || *leader == node {
                return true;
            }
            let contact_before_ns = at_ns.saturating_sub(leading.contact_ns);
            let is_steady =
                leading.steady_ns + promised_ns <= began_ns && contact_before_ns <= promised_ns / 3;
            let rival = Rival { by, term, contact_before_ns, has_tried };
            leading.rival = (is_steady && !transfer).then_some(rival);
            leading.rival.is_some()
        });
    }

    fn stepdown(&mut self, line: &Line<'_>, cause: &str, found: &mut Findings) {
        let record = line.record;
        let Some(leading) = self.leaders.remove(&record.node) else { return };
        let Some(rival) = leading.rival else { return };
        if record.role != Role::Leader || !cause.contains("higher term") {
            return;
        }
        let explanation = format!(
            "n{} led term {} and had heard from a quorum {:.0} ms before n{} began an election for \
             term {}{}, and all the time before. {:.1} s later it stepped down ({cause}). Pre-vote \
             and leases promise that it does not come to such an election.",
            record.node,
            leading.term,
            rival.contact_before_ns as f64 / 1e6,
            rival.by.node(),
            rival.term,
            if rival.has_tried { "" } else { " without a trial" },
            record.time_ns.saturating_sub(rival.by.at_ns) as f64 / 1e9,
        );
        let headline = "A leader in contact with a quorum was deposed by a node that was not.";
        let draft = line.draft("disturbed-leader", headline, explanation, &[rival.by]);
        // Whoever was woken too late may have counted from an old moment, twice the timeout before at most.
        let counted_ns = rival.by.at_ns.saturating_sub(2 * self.promised_ns.unwrap_or(0));
        let starved = self.starvation.told((counted_ns, rival.by.at_ns));
        match starved.filter(|_| rival.has_tried) {
            Some(told) => {
                let doubt = || unproven(draft.finding(&Texts::default()), &told);
                self.doubt.get_or_insert_with(doubt);
            }
            None => found.add(draft),
        }
    }
}

impl Check for Undisturbed {
    fn card(&self) -> Card {
        let title = "no leader in contact with a quorum is deposed by a node that comes back";
        let not_promised =
            ["the plan does not guarantee stable leaders", "a plan with undisturbed_ms"];
        Card::new("undisturbed-leader", title)
            .unless(self.promised_ns.is_some(), not_promised)
            .unless(self.reigns > 0, ["nobody led", "a run that elects a leader"])
            .of("{} reigns", &[self.reigns])
    }

    fn see(&mut self, line: &Line<'_>, found: &mut Findings) {
        let Some(promised_ns) = self.promised_ns else { return };
        let record = line.record;
        match &record.event {
            Event::Leader { .. } => self.elected(record),
            Event::Commit { .. } | Event::Read { round: 1.., .. } => {
                self.contact(record, &line.node.membership, promised_ns);
            }
            Event::Campaign { pre_vote: true, .. } => {
                let trial = self.trials.entry(record.node).or_default();
                if trial.0 != record.term {
                    *trial = (record.term, record.time_ns);
                }
            }
            Event::Campaign { pre_vote: false, transfer } => {
                self.campaign(line, *transfer, promised_ns);
            }
            Event::Stepdown { cause } => self.stepdown(line, cause, found),
            Event::Boot { .. } => {
                self.leaders.remove(&record.node);
                self.trials.remove(&record.node);
            }
            _ => {}
        }
    }

    fn needs_pre_vote(&self) -> bool {
        true
    }

    fn doubt(&self) -> Option<Finding> {
        self.doubt.clone()
    }
}
