//! The cluster at one moment, and what Raft lets us expect of it.
//!
//! Two kinds of question are asked of it, and doubt is resolved in opposite directions:
//!
//! - [`ClusterState::duty`] requires progress only of nodes and links that are known to work.
//! - [`ClusterState::may_act`] and [`ClusterState::may_send`] rule out only what is known to be
//!   impossible.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use whitewater_raft::NodeId;

use crate::recording::cluster_fact::Footprint;
use crate::recording::node_set::NodeSet;

/// A run has at most 15 nodes, so this only keeps a damaged recording from taking forever.
const CONFIGURATIONS_MAX: usize = 1 << 15;

/// Everything that is known about the cluster at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterState {
    /// All nodes of the run.
    pub nodes: NodeSet,
    /// The nodes without a process.
    pub down: NodeSet,
    /// The nodes whose process has not responded yet.
    pub booting: NodeSet,
    /// The nodes that something outside the run has stopped.
    pub stopped: NodeSet,
    /// The nodes that the leader does not list as voters.
    pub non_voters: NodeSet,
    /// Those of them that it lists as learners.
    pub learners: NodeSet,
    /// The nodes that are known to have applied the latest change of the voters.
    pub informed: NodeSet,
    /// The nodes that are voters at no time of the run, such as permanent learners.
    pub never_voters: NodeSet,
    /// The nodes that report being leader.
    pub leaders: NodeSet,
    /// The faults that have begun and are not healed.
    pub faults: Vec<ActiveFault>,
    /// The voter sets that the nodes' traces show. Empty if there are no traces.
    pub traced_voters: Vec<NodeSet>,
    /// Whether some traffic between nodes bypasses the partitions.
    pub do_partitions_leak: bool,
    /// Whether the target claims that a node which receives nothing does not stop the others.
    pub tolerates_one_way_faults: bool,
}

/// A fault that may be in effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActiveFault {
    /// Its id in `faults.jsonl`.
    pub id: u32,
    /// `None` if an older release recorded too little to say what the fault did.
    pub footprint: Option<Arc<Footprint>>,
    /// Whether it is known to be in effect, and is not being injected or healed.
    pub is_certain: bool,
}

/// Who must make progress, or why nobody has to.
pub type Duty = Result<Majority, Excuse>;

/// Healthy nodes that can form a quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Majority {
    /// The nodes.
    pub nodes: NodeSet,
    /// Whether a node outside it may depose its leader, so that short outages are to be expected.
    pub is_disturbed: bool,
}

/// Why progress is not required, and the node and fault that are the cause, if there is one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Excuse {
    /// The reason.
    pub reason: Reason,
    /// The nodes that it is about.
    pub nodes: NodeSet,
    /// The id of the fault that it is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fault: Option<u32>,
}

/// The reasons for which a correct cluster may serve nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reason {
    /// Too few nodes are running, connected and free of faults.
    NoMajority,
    /// A node that is impaired or partly connected may be the leader, or may depose every other.
    ImpairedLeader,
    /// No client that writes can reach the majority.
    ClientsCutOff,
    /// An older release did not record what a fault does.
    UnknownFault,
    /// The clients were stopped.
    NoLoad,
    /// The machine stalled the run.
    HostStall,
}

impl Reason {
    /// A few words for reports.
    pub fn words(self) -> &'static str {
        match self {
            Reason::NoMajority => "no healthy majority",
            Reason::ImpairedLeader => "an impaired node may lead",
            Reason::ClientsCutOff => "all writers cut off",
            Reason::UnknownFault => "a fault of unknown effect",
            Reason::NoLoad => "clients stopped",
            Reason::HostStall => "machine stalled",
        }
    }
}

impl Excuse {
    pub(super) fn new(reason: Reason) -> Excuse {
        Excuse { reason, nodes: NodeSet::EMPTY, fault: None }
    }
}

impl ClusterState {
    /// Decides who must make progress.
    ///
    /// # Errors
    /// Returns the reason why a correct cluster may serve nothing.
    pub fn duty(&self) -> Duty {
        if let Some(fault) = self.faults.iter().find(|it| it.footprint.is_none()) {
            return Err(Excuse { fault: Some(fault.id), ..Excuse::new(Reason::UnknownFault) });
        }
        let working = self.nodes - self.inactive() - self.booting - self.impaired();
        let steady = working - self.non_voters - self.changing();
        // A node that joins with an empty disk is of no use until a leader has reached it.
        let usable = (working & self.possible_voters()) - (self.may_be_empty() & self.non_voters);
        match self.majority_among(steady, steady) {
            // A node that has not heard of its own change may campaign.
            Err(excuse) if excuse.reason == Reason::NoMajority && usable != steady => self
                .majority_among(steady, usable)
                .map(|it| Majority { is_disturbed: true, ..it })
                .map_err(|_| excuse),
            duty => duty,
        }
    }

    /// Looks for a majority of the `usable` nodes around one of the `steady` ones, whose votes are not in doubt.
    fn majority_among(&self, steady: NodeSet, usable: NodeSet) -> Duty {
        let groups = steady.iter().map(|node| (node, self.peers(node, usable)));
        let mut quorums = groups.filter(|(_, group)| self.is_quorum(*group)).peekable();
        let Some(&(_, first)) = quorums.peek() else {
            return Err(Excuse { nodes: self.nodes - usable, ..Excuse::new(Reason::NoMajority) });
        };
        let majority = quorums.find_map(|(node, nodes)| match self.can_elect(nodes) {
            true => Some(Majority { nodes, is_disturbed: false }),
            // Basic Raft may never elect a healthy node. But a leader needs nothing except its own
            // links to a majority, so one that has been elected must serve for as long as it leads.
            false => self.leaders.contains(node).then_some(Majority { nodes, is_disturbed: true }),
        });
        match majority {
            None => Err(self.blame(first)),
            Some(it) if !self.has_writer_for(it.nodes) => Err(Excuse::new(Reason::ClientsCutOff)),
            Some(it) => Ok(it),
        }
    }

    /// Whether nothing can keep these nodes from electing a leader (Raft paper, section 5.2).
    fn can_elect(&self, nodes: NodeSet) -> bool {
        // An empty node may refuse to vote. And the node of the latest change may have the longest log, so that it votes for
        // nobody, and yet not campaign (Raft thesis, section 4.2.2).
        let has_votes = |voters: NodeSet| {
            let own = (nodes & voters) - self.may_be_empty();
            let abstainer = (own & self.doubtful_voters()).iter().take(1).collect();
            (own - abstainer).is_majority_of(voters)
        };
        self.is_connected(nodes)
            && self.disturbers(nodes).is_empty()
            && self.configurations(nodes).all(has_votes)
    }

    /// Whether these nodes are a majority in every configuration that may be in force.
    pub fn is_quorum(&self, nodes: NodeSet) -> bool {
        self.configurations(nodes).all(|voters| nodes.is_majority_of(voters))
    }

    /// Each set of voters on which one of these nodes may act. All questions about majorities follow from this.
    fn configurations(&self, nodes: NodeSet) -> impl Iterator<Item = NodeSet> {
        let possible = self.possible_voters();
        // A node that has applied a removal never acts on an earlier configuration again. Without evidence of that, any one
        // remaining voter may be the only one that knows of the commit.
        let have_moved_on = (nodes & self.informed).is_majority_of(possible)
            || !nodes.is_empty() && nodes.includes(possible);
        let widest = if have_moved_on { possible } else { self.nodes - self.never_voters };
        let doubtful = widest & (self.non_voters | self.changing());
        // Some traces show a change only once it is applied, which is too late for the node that it is about.
        let is_traced = !have_moved_on && !self.traced_voters.is_empty() && !nodes.meets(doubtful);
        let traced = self.traced_voters.iter().copied().filter(move |_| !have_moved_on);
        let untraced = doubtful
            .subsets()
            .take(if is_traced { 0 } else { CONFIGURATIONS_MAX })
            .map(move |it| widest - it);
        // A cluster never has no voters, but a run may have no nodes.
        traced.chain(untraced.filter(move |it| !it.is_empty() || widest.is_empty()))
    }

    /// The nodes that a change may have left without their data.
    fn may_be_empty(&self) -> NodeSet {
        self.union(|it| if it.keeps_data { NodeSet::EMPTY } else { it.changing })
    }

    /// Whether a change from two voters to one may be unfinished. A fault during it can stop a correct cluster for good, even once
    /// all nodes work again.
    pub(crate) fn may_have_stopped_for_good(&self) -> bool {
        !self.changing().is_empty() && (self.nodes - self.never_voters - self.changing()).len() < 2
    }

    /// The voters of the latest committed configuration, and of any that may follow it.
    fn possible_voters(&self) -> NodeSet {
        self.nodes - self.never_voters - self.removed()
    }

    /// Whether these nodes are a majority in any configuration that may be in force.
    pub(crate) fn may_be_quorum(&self, nodes: NodeSet) -> bool {
        // The most favourable configuration has no doubtful voter that is not one of these nodes.
        nodes.is_majority_of(self.nodes - (self.doubtful_voters() - nodes))
            || self.traced_voters.iter().any(|voters| nodes.is_majority_of(*voters))
    }

    /// The nodes that some configuration that may be in force does not have as voters.
    pub(crate) fn doubtful_voters(&self) -> NodeSet {
        match self.faults.iter().any(|it| it.footprint.is_none()) {
            true => self.nodes,
            false => self.non_voters | self.changing(),
        }
    }

    /// The nodes that are voters at some time of the run, but not now.
    pub(crate) fn demoted(&self) -> NodeSet {
        self.non_voters - self.never_voters
    }

    /// The nodes whose removal or demotion is committed, and that the runner has not begun to add again.
    pub(crate) fn removed(&self) -> NodeSet {
        let unsettled =
            self.faults.iter().filter(|it| !it.is_certain).filter_map(|it| it.footprint.as_deref());
        (self.non_voters & self.certain().map(|it| it.changing).collect())
            - unsettled.map(|it| it.changing).collect()
    }

    /// Whether a fault has made this node a learner, and nothing keeps it from following `majority`.
    pub(crate) fn is_healthy_learner(&self, node: NodeId, majority: NodeSet) -> bool {
        let unable = self.inactive() | self.booting | self.impaired();
        ((self.learners & self.removed()) - unable).contains(node)
            && self.peers(node, majority) == majority
    }

    /// Whether no fault does anything but change the members.
    pub(crate) fn has_only_membership_faults(&self) -> bool {
        let is_it = |it: &Footprint| {
            *it == Footprint {
                changing: it.changing,
                keeps_data: it.keeps_data,
                ..Default::default()
            }
        };
        self.faults.iter().all(|it| it.footprint.as_deref().is_some_and(is_it))
    }

    /// Whether this node's disk is known to hang, while nothing else is wrong with any node.
    pub(crate) fn has_only_hung_disk(&self, node: NodeId) -> bool {
        let own = NodeSet::of(node);
        let hang = Footprint { impaired: own, hung: own, ..Footprint::default() };
        (self.down | self.booting | self.stopped).is_empty()
            && self.faults.len() == 1
            && self.certain().eq([&hang])
    }

    /// Whether a former voter is none now. A removal can commit after its fault, and the removed node may campaign forever.
    pub fn lacks_voter(&self) -> bool {
        !(self.non_voters - self.never_voters).is_empty()
    }

    /// The nodes that a fault may be pausing.
    pub(crate) fn paused(&self) -> NodeSet {
        self.union(|it| it.paused)
    }

    /// The nodes that a fault may be removing or adding.
    pub(crate) fn changing(&self) -> NodeSet {
        self.union(|it| it.changing)
    }

    /// The nodes that a fault may be impairing.
    pub(crate) fn impaired(&self) -> NodeSet {
        self.union(|it| it.impaired)
    }

    /// The nodes that may be able to handle a message. A node that something else has stopped is
    /// one of them, because it is only noticed late when that ends.
    pub(crate) fn may_act(&self) -> NodeSet {
        self.nodes - self.down - self.certain().map(|it| it.paused).collect()
    }

    /// Whether a message from one node may reach the other.
    pub(crate) fn may_send(&self, from: NodeId, to: NodeId) -> bool {
        self.do_partitions_leak || !self.certain().any(|it| cuts(it, from, to))
    }

    /// The writers that can reach all of these nodes, by their position among all `count` writers.
    pub fn writers_for(&self, nodes: NodeSet, count: usize) -> impl Iterator<Item = usize> {
        (0..count).filter(move |writer| {
            let mut unreachable =
                self.footprints().filter_map(|it| it.writers_cut_from.get(*writer));
            !unreachable.any(|it| it.meets(nodes))
        })
    }

    /// With very few clients, all writers can be cut off together with the leader.
    fn has_writer_for(&self, nodes: NodeSet) -> bool {
        let count = self.footprints().map(|it| it.writers_cut_from.len()).max().unwrap_or(0);
        count == 0 || self.writers_for(nodes, count).next().is_some()
    }

    /// The nodes that do not run, or may not.
    fn inactive(&self) -> NodeSet {
        self.down | self.stopped | self.union(|it| it.killed | it.paused)
    }

    /// A node, and those of `among` with which it is known to be connected in both directions.
    fn peers(&self, node: NodeId, among: NodeSet) -> NodeSet {
        among.iter().filter(|it| !self.is_cut(node, *it) && !self.is_cut(*it, node)).collect()
    }

    fn is_connected(&self, nodes: NodeSet) -> bool {
        nodes.iter().all(|node| self.peers(node, nodes) == nodes)
    }

    /// The other nodes that can keep a group from serving. An impaired leader holds back its
    /// followers without being replaced. A node that can send to the group, but does not hear all
    /// of it, keeps its followers or deposes every new leader.
    fn disturbers(&self, group: NodeSet) -> NodeSet {
        let impaired = self.impaired();
        let disturbs = |node: &NodeId| {
            let is_heard =
                self.do_partitions_leak || group.iter().any(|to| !self.is_cut(*node, to));
            let is_tolerated = self.tolerates_one_way_faults
                && !self.do_partitions_leak
                && group.iter().all(|from| self.is_cut(from, *node));
            is_heard
                && (impaired.contains(*node) || !is_tolerated && self.peers(*node, group) != group)
        };
        (self.nodes - group - self.inactive()).iter().filter(disturbs).collect()
    }

    /// The excuse for a group that is large enough, but has no leader of its own.
    fn blame(&self, group: NodeSet) -> Excuse {
        let disturbers = Some(self.disturbers(group)).filter(|it| !it.is_empty());
        let nodes = disturbers.unwrap_or(group);
        let is_cause = |it: &Footprint| {
            it.impaired.meets(nodes) || it.cuts.iter().any(|cut| (cut.from | cut.to).meets(nodes))
        };
        let fault = self.faults.iter().find(|it| it.footprint.as_deref().is_some_and(is_cause));
        Excuse { reason: Reason::ImpairedLeader, nodes, fault: fault.map(|it| it.id) }
    }

    /// Whether a fault may be cutting this link.
    fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.footprints().any(|it| cuts(it, from, to))
    }

    fn union(&self, nodes: impl Fn(&Footprint) -> NodeSet) -> NodeSet {
        self.footprints().map(nodes).collect()
    }

    fn footprints(&self) -> impl Iterator<Item = &Footprint> {
        self.faults.iter().filter_map(|it| it.footprint.as_deref())
    }

    fn certain(&self) -> impl Iterator<Item = &Footprint> {
        self.faults.iter().filter(|it| it.is_certain).filter_map(|it| it.footprint.as_deref())
    }
}

fn cuts(footprint: &Footprint, from: NodeId, to: NodeId) -> bool {
    footprint.cuts.iter().any(|cut| cut.from.contains(from) && cut.to.contains(to))
}
