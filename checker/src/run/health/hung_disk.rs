//! A leader whose disk hangs gives way. Basic Raft lets it go on sending heartbeats, so a violation needs a promise.

use whitewater_history::analysis::Finding;
use whitewater_history::history::Outcome;
use whitewater_history::internal::{MILLISECOND, seconds};

use super::Loss;
use crate::recording::node_set::{NodeSet, name};
use crate::recording::promise::Promise;
use crate::recording::spans::{between, without};
use crate::run::observed::Observed;
use crate::run::observed::stuck::is_write;
use crate::timeline::state::ClusterState;
use crate::timeline::{READ_ONLY, STOPPED};

pub(super) fn stubborn_leader(observed: &Observed) -> Option<Loss> {
    let (history, timeline) = (observed.history()?, observed.timeline());
    let limit_ns = observed.bounds?.service_within_ms?.saturating_mul(MILLISECOND);
    let hung = timeline.state_at(0).nodes.iter().flat_map(|node| {
        let is_alone = |it: &ClusterState| {
            it.leaders == NodeSet::of(node)
                && it.has_only_hung_disk(node)
                && it.is_quorum(it.nodes - it.non_voters - NodeSet::of(node))
        };
        let spans = timeline.when((0, u64::MAX), is_alone);
        without(spans, &timeline.load_spans(&[STOPPED, READ_ONLY]))
            .into_iter()
            .map(move |it| (node, it))
    });
    let (node, gap) = hung
        .flat_map(|(node, span)| {
            let writes =
                history.operations.iter().filter(|it| is_write(it) && it.outcome == Outcome::Ok);
            between(writes.map(|it| it.completed_at_ns), span).into_iter().map(move |it| (node, it))
        })
        .filter(|(_, gap)| timeline.starvation.counted_ns(*gap) > limit_ns)
        .find(|(_, gap)| history.invoked_during(*gap).iter().any(is_write))?;
    let explanation = format!(
        "The disk of n{node} hung, and it kept leading for {} without acknowledging a write. The other nodes were healthy, \
         and could have elected a leader. The limit is {}.",
        seconds(gap.1.min(history.operations.last()?.invoked_at_ns).saturating_sub(gap.0)),
        seconds(limit_ns)
    );
    let is_promised = timeline.promises.contains(&Promise::LeavesHungDisk);
    let doubt = "Raft allows that. If your server should give way, add `leaves_hung_disk = true` to [promises].";
    let finding = Finding {
        at_ns: Some(gap.0),
        until_ns: Some(gap.1),
        nodes: vec![name(node)],
        ..Finding::new("hung-leader", "A leader whose disk hung did not give way.", explanation)
    };
    Some(Loss { finding, doubt: (!is_promised).then(|| doubt.into()) })
}
