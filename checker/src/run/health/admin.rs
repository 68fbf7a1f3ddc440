//! An admin request that worked earlier still works. A server may refuse any single one, so only a lasting refusal counts.

use whitewater_history::analysis::Finding;
use whitewater_history::internal::seconds;

use super::{Loss, Period, Records, lasting, span_of};
use crate::recording::examination::Measurement;
use crate::recording::legacy::fault_words;
use crate::recording::node_set::name;
use crate::timeline::state::ClusterState;

/// A single request that takes the whole time is a matter for the `membership` check.
const REQUESTS_MIN: usize = 3;

pub(super) fn cannot_lead(records: &Records<'_>, watch: &[Period], node: u32) -> Option<Loss> {
    // A witness, or a node with a low priority, may never lead.
    records.reference().find(|it| **it == Measurement::Transfer { node, has_led: true })?;
    let watch = lasting(watch, |it| *it == Measurement::Transfer { node, has_led: false })?;
    let span =
        Some(span_of(watch)).filter(|it| watch.len() >= REQUESTS_MIN && records.is_calm(*it))?;
    let explanation = format!(
        "Before the faults, n{node} became leader on request, and a write then succeeded. Afterwards, none of {} such \
         requests in {} had that result, although no fault was active and n{node} had caught up.",
        watch.len(),
        seconds(span.1 - span.0)
    );
    let finding = Finding::new("cannot-lead", "A voter can no longer lead.", explanation);
    records.timed_loss(watch, Finding { nodes: vec![name(node.into())], ..finding })
}

pub(super) fn change_refused(records: &Records<'_>, watch: &[Period], last: u32) -> Option<Loss> {
    let stored = |id: u32| records.observed.stored_faults.iter().find(|it| it.id == id);
    let has_failed = |measurement: &Measurement| match measurement {
        Measurement::Change { fault } => {
            stored(*fault).is_some_and(|it| it.was_injected() && !it.effective)
        }
        _ => false,
    };
    let watch = lasting(watch, has_failed).filter(|it| it.len() >= REQUESTS_MIN)?;
    let span = Some(span_of(watch))
        .filter(|it| records.is_calm_but_for(*it, ClusterState::has_only_membership_faults))?;
    let last = stored(last)?;
    let earlier = stored(last.repeats?).filter(|it| it.effective)?;
    let explanation = format!(
        "The change of {} had worked. Afterwards, none of {} such changes in {} did, although no other fault was active \
         and every node had caught up. The last one: {}.",
        fault_words(earlier),
        watch.len(),
        seconds(span.1 - span.0),
        last.effects.first().map_or("it had no effect", String::as_str),
    );
    let headline = "The cluster no longer changes its members.";
    records.timed_loss(watch, Finding::new("change-refused", headline, explanation))
}
