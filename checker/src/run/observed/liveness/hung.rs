//! Finds a node whose process runs but has stopped responding for good, as in a deadlock.
//!
//! Missed polls prove little, because each waits only for a moment. So the evidence is one request that waited for as long as the
//! target allows a node to recover, after all faults and clients had ended.

use whitewater_history::analysis::Finding;
use whitewater_history::history::{History, Outcome};
use whitewater_history::internal::seconds;

use crate::recording::cluster_fact::ClusterFact;
use crate::recording::node_set::name;
use crate::recording::spans::{Span, length_ns};
use crate::run::observed::{Observed, began_ns};
use crate::store::run_folder::STATUS;

pub(super) fn hung_nodes(observed: &Observed, history: &History, bound_ns: u64) -> Vec<Finding> {
    let unanswered =
        history.nemesis.iter().filter_map(|(_, event)| match ClusterFact::from_event(event)? {
            ClusterFact::StatusUnanswered { node, sent_ns } => {
                Some((node, (sent_ns, sent_ns.max(event.time_ns))))
            }
            _ => None,
        });
    unanswered.filter_map(|it| finding(observed, history, it, bound_ns)).collect()
}

/// If this returns `None`, the silent node still makes the run undecided.
fn finding(
    observed: &Observed,
    history: &History,
    (node, waited): (u32, Span),
    bound_ns: u64,
) -> Option<Finding> {
    let (timeline, own) = (observed.timeline(), name(node.into()));
    let (line, last) = observed
        .status
        .iter()
        .flatten()
        .rfind(|it| it.1.node == own)
        .filter(|it| it.1.time_ns < waited.0)?;
    let healthy_ns = |span| {
        let spans = timeline.following(node.into(), span).into_iter();
        spans.map(|it| timeline.starvation.counted_ns(it)).sum::<u64>()
    };
    let (silent, waited_ns) = ((last.time_ns, waited.1), length_ns(&[waited]));
    // If it served a final read, only its status is broken, or the program that fetches it.
    let mut final_operations =
        history.invoked_during((began_ns(history, "final")?.max(silent.0), silent.1)).iter();
    let has_served =
        final_operations.any(|it| it.outcome == Outcome::Ok && history.node(it) == Some(&own));
    if has_served || healthy_ns(waited) < waited_ns / 10 * 9 || healthy_ns(silent) <= bound_ns {
        return None;
    }
    let explanation = format!(
        "{own} answered no status request in the last {} of the run, although its process was running. One request waited for {}, \
         after all faults and clients had ended. Look for a deadlock or an endless loop. If a node may be busy for that long, \
         raise `[times] restart`.",
        seconds(silent.1 - silent.0),
        seconds(waited_ns),
    );
    Some(Finding {
        at_ns: Some(silent.0),
        until_ns: Some(silent.1),
        evidence: vec![format!("{STATUS}:{line}: the last answer of {own}")],
        nodes: vec![own],
        ..Finding::new("node-hung", "A running node stopped responding.", explanation)
    })
}
