//! Chooses the method for a counter, and confirms its violations.

use hashbrown::HashSet;

use super::timeline::Timeline;
use super::witness::CounterObject;
use super::{bounds, mixed, uniform};
use crate::history::NEVER;
use crate::linear::context::{CheckContext, Decision};
use crate::linear::witness::{self, ConfirmRequest, Confirmed, Object};

/// The windows that are searched around a call at which a construction got stuck: how many calls on each side, and
/// whether plain additions are included or only accounted for by their totals.
const WINDOWS: [(usize, bool); 5] = [(16, false), (8, true), (64, false), (24, true), (96, true)];

/// The search steps for one window.
const WINDOW_STEPS: u64 = 200_000;

pub(super) fn decide(setting: &CheckContext<'_>, operations: &[u32]) -> Decision {
    decide_directly(setting, operations).unwrap_or_else(|| {
        setting.search(&CounterObject::new(setting.history, operations).problem(operations))
    })
}

/// Returns `None` if the key needs the general search.
pub(super) fn decide_directly(setting: &CheckContext<'_>, operations: &[u32]) -> Option<Decision> {
    let timeline = Timeline::new(setting.history, operations)?;
    if let Some(core) = bounds::find_violation(&timeline) {
        return Some(Decision::violation("bounds", core));
    }
    if let Some(amount) = uniform::common_amount(&timeline) {
        const METHOD: &str = "counting";
        let replayed = uniform::construct(&timeline, amount).and_then(|it| timeline.replay(&it));
        let Err(stuck) = replayed else { return Some(Decision::order(METHOD)) };
        let core = refute_near(setting, operations, &timeline, stuck);
        return Some(Decision::violation(METHOD, core.unwrap_or_else(|| operations.to_vec())));
    }
    match mixed::construct(&timeline, setting.budget) {
        Ok(order) => timeline.replay(&order).is_ok().then(|| Decision::order("construction")),
        Err(stuck) => {
            let core = refute_near(setting, operations, &timeline, stuck?)?;
            Some(Decision::violation("window", core))
        }
    }
}

/// Looks for operations around the completion of `stuck` that have no valid order.
fn refute_near(
    setting: &CheckContext<'_>,
    operations: &[u32],
    timeline: &Timeline,
    stuck: u32,
) -> Option<Vec<u32>> {
    let object = CounterObject::new(setting.history, operations);
    let (calls, stuck) = (&timeline.calls, timeline.call(stuck));
    let center = calls.partition_point(|call| call.invoked < stuck.completed);
    WINDOWS.into_iter().find_map(|(radius, has_additions)| {
        let near = calls[center.saturating_sub(radius)..calls.len().min(center + radius)].iter();
        let near =
            near.filter(|call| call.is_observation() || has_additions && call.completed != NEVER);
        let mut window: Vec<u32> = near.chain([stuck]).map(|call| call.index).collect();
        window.sort_unstable();
        window.dedup();
        let has_order = object.search(&window, &setting.budget.at_most(WINDOW_STEPS));
        (has_order == Some(false)).then_some(window)
    })
}

pub(super) fn confirm(request: &ConfirmRequest<'_>) -> Confirmed {
    let (history, all) = (request.setting.history, request.all);
    // A candidate for a witness's file comes without a decision, and may be too long to search.
    let is_undecided = request.decision.linearizable.is_none();
    let direct = is_undecided.then(|| decide_directly(request.setting, all)).flatten();
    let decision = direct.as_ref().unwrap_or(request.decision);
    if decision.linearizable == Some(true) {
        return Confirmed::Unconfirmed("the operations have a valid order");
    }
    let object = CounterObject::new(history, all);
    let mut confirmed = witness::confirm(&object, &ConfirmRequest { decision, ..*request });
    if let Confirmed::Finding(finding) = &mut confirmed
        && let Some(witness) = &mut finding.witness
    {
        let file = &mut witness.file;
        let ids: HashSet<_> =
            file.note.proof.iter().map(|id| (id.process, id.invoked_at_ns)).collect();
        let is_proof =
            |&index: &u32| ids.contains(&(history[index].process, history[index].invoked_at_ns));
        let proof: Vec<u32> = all.iter().copied().filter(is_proof).collect();
        if let Some(initial) = object.file_initial(&proof) {
            file.initial = Some(initial.into());
        }
    }
    confirmed
}
