//! The facts from which [`crate::timeline`] describes the cluster. They are nemesis events in the
//! history, like the released [`Fact`](super::fact::Fact), which cannot grow.

use serde::{Deserialize, Serialize};
use serde_json::json;
use whitewater_history::event::{Event, EventType, Process};

use super::examination::Examined;
use super::member_change::{ChangeOutcome, ChangeRequest};
use super::node_set::NodeSet;
use super::promise::Promise;

/// One fact. The variant is the event's `f`, and its fields are the event's `value`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "f", content = "value", rename_all = "kebab-case")]
pub enum ClusterFact {
    /// What a fault may do from its start until it is healed.
    Footprint {
        /// The fault's id.
        fault: u32,
        /// Its effects.
        #[serde(flatten)]
        footprint: Footprint,
    },
    /// The period in which all of a fault's effects were certain: after the last one was applied,
    /// and before the first one was undone.
    InForce {
        /// The fault's id.
        fault: u32,
        /// The start of the period.
        from_ns: u64,
        /// Its end.
        to_ns: u64,
    },
    /// The leader reported a committed membership with other voters than before.
    Voters {
        /// The new voters.
        nodes: NodeSet,
    },
    /// The leader reported a committed membership with other learners than before.
    Learners {
        /// The new learners.
        nodes: NodeSet,
    },
    /// While the cluster has fewer voters than it once had: the nodes that have applied the latest change of its voters.
    Informed {
        /// All such nodes.
        nodes: NodeSet,
    },
    /// The runner asked for a membership change.
    ChangeRequested(ChangeRequest),
    /// Such a request has ended. There is no such fact if the runner stopped waiting before that.
    ChangeAnswered {
        /// The request.
        #[serde(flatten)]
        request: ChangeRequest,
        /// How it ended.
        outcome: ChangeOutcome,
    },
    /// A node's own list of members, committed or not, has given it a vote or taken it.
    OwnVote {
        /// The node's number.
        node: u32,
        /// Whether it now lists itself as a voter, or gives no list.
        may_vote: bool,
    },
    /// The target claims this with the choices of the run.
    Promised {
        /// The claim.
        promise: Promise,
    },
    /// The target claims that a leader without a majority gives up its role.
    StepsDown {
        /// How soon it does.
        within_ms: u64,
    },
    /// A node was killed, because it had not exited in the time that its target promises.
    StopHung {
        /// The node's number.
        node: u32,
        /// When it got its stop signal.
        signalled_ns: u64,
    },
    /// At the end of the run, a member gave no response to a status request in all the time that the target allows for a recovery.
    StatusUnanswered {
        /// The node's number.
        node: u32,
        /// When the request was sent.
        sent_ns: u64,
    },
    /// The cluster did not serve after the faults of its first start, although a second one without faults did.
    NeverFormed {
        /// What the first one did instead.
        trouble: String,
    },
    /// The runner deleted the data of nodes that were down.
    Wiped {
        /// The nodes.
        nodes: NodeSet,
    },
    /// During an outage, a write got no definite answer although its client allowed it the whole
    /// liveness bound.
    PatientWrite {
        /// When it was invoked.
        invoked_at_ns: u64,
    },
    /// Some traffic between nodes bypassed the partitions.
    PartitionsLeak {},
    /// The nodes share a service, which may choose their leader without a vote.
    SharedService {},
    /// The target allows several leaders in a term.
    SharedTerms {},
    /// A period of an examination has ended.
    Examined(Examined),
}

/// What a fault does to the cluster. A node that it does not mention must work as usual.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Footprint {
    /// The nodes that it kills.
    #[serde(skip_serializing_if = "is_empty")]
    pub killed: NodeSet,
    /// The nodes that it pauses.
    #[serde(skip_serializing_if = "is_empty")]
    pub paused: NodeSet,
    /// The nodes that keep running, but with a faulty disk or clock, degraded links, or a custom
    /// fault that disrupts them.
    #[serde(skip_serializing_if = "is_empty")]
    pub impaired: NodeSet,
    /// Those of them whose disk hangs.
    #[serde(skip_serializing_if = "is_empty")]
    pub hung: NodeSet,
    /// The nodes that it asks the cluster to remove or to add.
    #[serde(skip_serializing_if = "is_empty")]
    pub changing: NodeSet,
    /// Whether those nodes are known to keep their data, so that they can vote in any configuration that has them.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub keeps_data: bool,
    /// The links between nodes on which nothing is delivered.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub cuts: Vec<Cut>,
    /// For each client that writes, the nodes that it cannot reach. Empty if no client is cut off.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub writers_cut_from: Vec<NodeSet>,
}

/// No node of `from` can send to a node of `to`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cut {
    /// The senders.
    pub from: NodeSet,
    /// The receivers.
    pub to: NodeSet,
}

fn is_empty(nodes: &NodeSet) -> bool {
    nodes.is_empty()
}

impl ClusterFact {
    const NAMES: &[&str] = &[
        "never-formed",
        "stop-hung",
        "status-unanswered",
        "own-vote",
        "promised",
        "steps-down",
        "change-requested",
        "change-answered",
        "footprint",
        "in-force",
        "voters",
        "learners",
        "informed",
        "wiped",
        "patient-write",
        "partitions-leak",
        "shared-service",
        "shared-terms",
        "examined",
    ];

    /// Converts the fact to a history event. The caller sets the time.
    pub fn event(&self) -> Event {
        let fact = serde_json::to_value(self).unwrap_or_default();
        let f = fact["f"].as_str().unwrap_or_default();
        Event::new(Process::Nemesis, EventType::Info, f, fact["value"].clone())
    }

    /// Parses a nemesis event. `None` if it is not such a fact.
    pub fn from_event(event: &Event) -> Option<ClusterFact> {
        // Compare `f` first, because parsing every event would be slow.
        let event = Some(event).filter(|it| Self::NAMES.contains(&it.f.as_str()))?;
        serde_json::from_value(json!({ "f": event.f, "value": event.value })).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_fact_is_read_back_from_its_event() {
        let [one, others] = [NodeSet::named("n1"), NodeSet::from_iter([2_u32, 3])];
        let footprint = Footprint {
            changing: one,
            cuts: vec![Cut { from: one, to: others }],
            ..Footprint::default()
        };
        let footprint = ClusterFact::Footprint { fault: 4, footprint };
        let stored = r#"{"changing":["n1"],"cuts":[{"from":["n1"],"to":["n2","n3"]}],"fault":4}"#;
        assert_eq!(footprint.event().value, stored.parse::<serde_json::Value>().unwrap());
        for fact in [
            footprint,
            ClusterFact::InForce { fault: 4, from_ns: 1, to_ns: 2 },
            ClusterFact::Voters { nodes: others },
            ClusterFact::Learners { nodes: one },
            ClusterFact::Informed { nodes: one },
            ClusterFact::Wiped { nodes: one },
            ClusterFact::NeverFormed { trouble: "no leader".into() },
            ClusterFact::PatientWrite { invoked_at_ns: 3 },
            ClusterFact::PartitionsLeak {},
            ClusterFact::SharedService {},
            ClusterFact::SharedTerms {},
        ] {
            assert_eq!(ClusterFact::from_event(&fact.event()), Some(fact));
        }
    }
}
