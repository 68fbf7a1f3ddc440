//! Finds a server that did not exit after its stop signal. The findings belong to the `processes` check.

use whitewater_history::analysis::{CheckState, Finding};
use whitewater_history::event::Event;
use whitewater_history::internal::{Assessment, Problem, seconds};

use super::Observed;
use crate::recording::cluster_fact::ClusterFact;
use crate::recording::node_set::name;
use crate::recording::starvation::unproven;

pub(super) fn with_hung_stop(mut check: Assessment, observed: &Observed) -> Assessment {
    let events = observed.history().into_iter().flat_map(|it| &it.nemesis);
    let all = events.filter_map(|(_, event)| hung_stop(event, observed));
    let Some(first) = all.min_by_key(|it| it.state != CheckState::Broken) else { return check };
    check.summary += "; a node did not stop in time";
    check.with([first])
}

fn hung_stop(event: &Event, observed: &Observed) -> Option<Problem> {
    let ClusterFact::StopHung { node, signalled_ns } = ClusterFact::from_event(event)? else {
        return None;
    };
    let (timeline, span) = (observed.timeline(), (signalled_ns.min(event.time_ns), event.time_ns));
    // A server may wait for its disk, or for a peer to take over.
    if timeline.states(span).any(|it| it.faults.len() > 1 || !(it.down | it.stopped).is_empty()) {
        return None;
    }
    let explanation = format!(
        "n{node} was still running {} after its stop signal, and was killed. No other fault was active. The target promises \
         `stops_in_time`; if a stop may take that long, raise `stop_within`.",
        seconds(span.1 - span.0)
    );
    let finding = Finding {
        at_ns: Some(span.0),
        until_ns: Some(span.1),
        nodes: vec![name(node.into())],
        ..Finding::new("stop-hung", "A server did not exit when it was asked to stop.", explanation)
    };
    Some(match timeline.starvation.describe(span) {
        Some(stalls) => Problem::new(CheckState::Undecided, unproven(finding, &stalls)),
        None => Problem::new(CheckState::Broken, finding),
    })
}
