//! Finds a leader that committed its own removal, and did not step down (Raft thesis, section 4.2.2).

use whitewater_history::analysis::Finding;
use whitewater_history::internal::seconds;

use super::{Observed, Poll, STEPS_DOWN_WITHIN_NS, cited};
use crate::recording::node_set::{NodeSet, name, number};
use crate::timeline::state::ClusterState;

pub(super) fn find(observed: &Observed) -> Option<Finding> {
    let timeline = observed.timeline();
    let polls = observed.status.iter().flatten();
    let claims =
        Vec::from_iter(polls.filter(|(_, it)| it.role == "leader" && it.groups.is_empty()));
    let leaders = claims.iter().filter_map(|(_, it)| number(&it.node));
    leaders.collect::<NodeSet>().iter().find_map(|node| {
        // Another fault could keep it from learning that its removal is committed.
        // A learner is still a member, and openraft lets it lead on purpose.
        let is_removed = |it: &ClusterState| {
            (it.removed() - it.learners).contains(node) && it.faults.len() == 1 && it.duty().is_ok()
        };
        timeline.when((0, u64::MAX), is_removed).into_iter().find_map(|(from_ns, to_ns)| {
            let during = claims.iter().filter(|(_, it)| (from_ns..to_ns).contains(&it.time_ns));
            // A removed node may stop updating its status. That is harmless once another node leads.
            let own = Vec::from_iter(during.take_while(|(_, it)| it.node == name(node)));
            let (first, last) = (**own.first()?, **own.last()?);
            let led_ns = timeline.starvation.counted_ns((first.1.time_ns, last.1.time_ns));
            (first.1.term == last.1.term && led_ns > STEPS_DOWN_WITHIN_NS)
                .then(|| finding(first, last))
        })
    })
}

fn finding(first: &Poll, last: &Poll) -> Finding {
    let (node, term) = (&first.1.node, first.1.term);
    let explanation = format!(
        "The removal of {node} was committed. It still reported being the leader of term {term} for {}, and no \
         other node did. An operator may switch off or wipe such a node at any time. Check that a leader steps \
         down once its removal is committed.",
        seconds(last.1.time_ns - first.1.time_ns),
    );
    Finding {
        at_ns: Some(first.1.time_ns),
        until_ns: Some(last.1.time_ns),
        nodes: vec![node.clone()],
        evidence: vec![cited(first), cited(last)],
        ..Finding::new("removed-leader-stays", "A removed leader did not step down.", explanation)
    }
}
