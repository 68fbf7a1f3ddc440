//! Builds the witness that reports draw: labelled operations, the longest valid order, and the
//! reason why the blocked operation fits at no position in it.

use std::collections::BTreeSet;

use super::explain::{labelled, named};
use super::{
    Case, ConfirmRequest, Confirmer, Object, SHOWN_MAX, Shrunk, file, observes, tiny, words,
};
use crate::analysis::{Finding, Gap, OrderStep, Slot, Witness, WitnessOperation};
use crate::history::{History, NEVER_NS, Outcome};
use crate::linear::context::CheckContext;
use crate::linear::machine::{Machine, Problem};
use crate::linear::search::search;
use crate::sorting::SharedSort;

/// Shown as the initial value if operations outside the witness may have changed it.
const AN_EARLIER_VALUE: &str = "an earlier value";

/// The step limit of a search for a valid order of a witness that is too large for the small
/// checker.
const ORDER_STEPS: u64 = 100_000;

/// An operation without which the rest of the witness is linearizable.
struct Blocked {
    operation: u32,
    /// A valid order of the rest, or `None` if it is too long to show.
    order: Option<Vec<u32>>,
}

pub(super) fn finding<O: Object>(
    object: &O,
    request: &ConfirmRequest<'_>,
    shrunk: &Shrunk,
) -> Finding {
    let CheckContext { history, known, budget, .. } = *request.setting;
    let operations = &shrunk.operations;
    let blocked = find_blocked(&Confirmer { object, history, budget }, operations);
    let about = blocked
        .as_ref()
        .map_or_else(|| last_returned(history, operations), |blocked| blocked.operation);
    let case = Case {
        history,
        all: request.all,
        operations,
        blocked: about,
        is_blocked: blocked.is_some(),
        initial: history.initial_of(request.all),
        known,
        budget,
    };
    let explained = object.explain(&case);
    let mut explanation = explained.explanation;
    if !shrunk.is_minimal {
        explanation.push_str(" (Shrinking ran out of time, so a smaller witness may exist.)");
    }
    let context = named(&explanation);
    let shown = DisplayedOperations::new(operations, about, &context);
    let mut explanation = labelled(&explanation, &|index| shown.label(index));
    let left_out = operations.iter().filter(|&&index| !shown.has(index)).count();
    if left_out > 0 {
        explanation.push_str(&format!(" ({left_out} of the operations are not shown.)"));
    }
    let mut witness = witness(object, &case, blocked.as_ref(), &shown);
    witness.file = file::least(object, &case, &context);
    let at = case.blocked();
    let nodes: BTreeSet<&str> =
        operations.iter().filter_map(|&index| history.node(case.operation(index))).collect();
    let key = history.key(at.key);
    Finding {
        key: (!key.is_empty()).then(|| key.to_owned()),
        at_ns: (at.completed_at_ns != NEVER_NS).then_some(at.completed_at_ns),
        nodes: nodes.into_iter().map(str::to_owned).collect(),
        witness: Some(witness),
        ..Finding::new(explained.anomaly, explained.headline, explanation)
    }
}

/// The operations that a witness displays, each with whether it belongs to the proof. The others
/// are only mentioned in the text.
struct DisplayedOperations(Vec<(u32, bool)>);

impl DisplayedOperations {
    /// If the proof is too long to display, keeps the part that leads up to the operation `about`.
    fn new(essential: &[u32], about: u32, named: &[u32]) -> DisplayedOperations {
        let end = essential.partition_point(|&index| index <= about);
        let end = end.max(SHOWN_MAX).min(essential.len());
        let shown = essential[end.saturating_sub(SHOWN_MAX)..end].iter().chain(named);
        let mut shown: Vec<(u32, bool)> =
            shown.map(|index| (*index, essential.binary_search(index).is_ok())).collect();
        shown.sort_unstable();
        shown.dedup();
        DisplayedOperations(shown)
    }

    fn has(&self, index: u32) -> bool {
        self.0.binary_search_by_key(&index, |shown| shown.0).is_ok()
    }

    fn label(&self, index: u32) -> String {
        let position = self.0.binary_search_by_key(&index, |shown| shown.0);
        position.map_or_else(|_| "…".to_owned(), label)
    }
}

/// Chooses the operation to blame: one without which the others are linearizable. Reads make the
/// clearest explanation, and later ones are preferred.
fn find_blocked<O: Object>(opinion: &Confirmer<'_, O>, operations: &[u32]) -> Option<Blocked> {
    let Confirmer { object, history, budget } = *opinion;
    let mut candidates: Vec<u32> = operations
        .iter()
        .copied()
        .filter(|&index| history[index].outcome != Outcome::Info)
        .collect();
    candidates.order_by_key(|&index| {
        let operation = &history[index];
        (observes(object, index) || operation.function.value_is_answer(), operation.invoked)
    });
    let problem = object.problem(operations);
    let mut best: Option<Blocked> = None;
    while let Some(operation) = candidates.pop() {
        if budget.is_over() {
            break;
        }
        let rest: Vec<u32> =
            operations.iter().copied().filter(|&index| index != operation).collect();
        // Also leave out operations that depend on the blocked one.
        let Some(rest) = object.close(&rest) else { continue };
        // That may have removed the real conflict, for example a second enqueue of the same element.
        // The operation then fits into the order, and is not the one to blame.
        if rest.len() + 1 < operations.len() && fits(opinion, &problem, &rest, operation) {
            continue;
        }
        let rest = problem.only(&rest);
        let Some(decision) = opinion.decide(&rest) else {
            let found = search(&rest, &budget.at_most(ORDER_STEPS));
            if found.linearizable == Some(true) {
                return best.or(Some(Blocked { operation, order: None }));
            }
            continue;
        };
        let longest = best.as_ref().and_then(|best| best.order.as_ref()).map(Vec::len);
        if decision.linearizable && Some(decision.longest.len()) > longest {
            let order =
                decision.longest.iter().map(|&position| rest.operations[position]).collect();
            best = Some(Blocked { operation, order: Some(order) });
        }
    }
    best
}

/// Whether `rest` is known to be linearizable together with `operation`.
fn fits<O: Object>(
    opinion: &Confirmer<'_, O>,
    problem: &Problem<O::Machine>,
    rest: &[u32],
    operation: u32,
) -> bool {
    let mut together = [rest, &[operation]].concat();
    together.sort_unstable();
    opinion.decide(&problem.only(&together)).is_some_and(|decision| decision.linearizable)
}

fn last_returned(history: &History, operations: &[u32]) -> u32 {
    let completed = |index: &u32| history[*index].completed_at_ns;
    let returned = operations.iter().filter(|index| completed(index) != NEVER_NS);
    returned.max_by_key(|index| completed(index)).or(operations.last()).copied().unwrap_or(0)
}

/// The label of the operation at this position: `A`, `B`, …, `Z`, `A1`, and so on.
pub(crate) fn label(position: usize) -> String {
    let letter = char::from(b'A' + (position % 26) as u8);
    if position < 26 { letter.to_string() } else { format!("{letter}{}", position / 26) }
}

fn witness<O: Object>(
    object: &O,
    case: &Case<'_>,
    blocked: Option<&Blocked>,
    shown: &DisplayedOperations,
) -> Witness {
    let history = case.history;
    let needed = Confirmer { object, history, budget: case.budget }.needed(case.operations);
    let operations = shown
        .0
        .iter()
        .map(|&(index, essential)| {
            let operation = case.operation(index);
            WitnessOperation {
                label: shown.label(index),
                process: operation.process,
                f: operation.function.word().to_owned(),
                text: words::operation(history, operation),
                invoked_at_ns: operation.invoked_at_ns,
                completed_at_ns: Some(operation.completed_at_ns).filter(|&at| at != NEVER_NS),
                outcome: operation.outcome.word().to_owned(),
                line: Some(history.line(operation.invoked)),
                index: history.index(operation.invoked),
                node: history.node(operation).map(str::to_owned),
                term: (operation.term != 0).then_some(u64::from(operation.term)),
                essential,
                is_needed: needed.contains(&index),
            }
        })
        .collect();
    let mut problem = object.problem(case.operations);
    let initial_state = problem.machine.initial();
    let initial = match file::is_start_open(object, case) {
        true => AN_EARLIER_VALUE.to_owned(),
        false => object.words(&problem.machine, initial_state),
    };
    let mut witness =
        Witness { initial, operations, weaker: weaker(object, case), ..Witness::default() };
    if let Some(Blocked { operation, order: Some(order) }) = blocked {
        Replay { object, case, problem, shown, blocked: *operation, order }.fill(&mut witness);
    }
    witness
}

fn weaker<O: Object>(object: &O, case: &Case<'_>) -> Option<String> {
    let is_before = |one: u32, other: u32| {
        let is_own = case.operation(one).process == case.operation(other).process;
        is_own && case.history.ended_before(one, other)
    };
    let decision = tiny::decide(&object.problem(case.operations), &is_before, case.budget)?;
    decision.linearizable.then(|| {
        "sequential consistency: an order exists that preserves each client's own order, but \
         none that preserves real time between clients"
            .to_owned()
    })
}

/// Tries the blocked operation at each position of the valid order and records why it does not fit.
struct Replay<'a, O: Object> {
    blocked: u32,
    order: &'a [u32],
    object: &'a O,
    case: &'a Case<'a>,
    problem: Problem<O::Machine>,
    shown: &'a DisplayedOperations,
}

impl<O: Object> Replay<'_, O> {
    fn fill(mut self, witness: &mut Witness) {
        let mut state = self.problem.machine.initial();
        let mut states = vec![(state, witness.initial.clone())];
        for &operation in self.order {
            state = self.step(state, operation).unwrap_or(state);
            let words = self.object.words(&self.problem.machine, state);
            states.push((state, words.clone()));
            witness.order.push(OrderStep { label: self.shown.label(operation), state: words });
        }
        witness.blocked = Some(self.shown.label(self.blocked));
        let (mut fitting, mut any) = (None, None);
        for (position, (state, words)) in states.into_iter().enumerate() {
            let (apart, wrong_value) =
                (self.apart(position), self.wrong_value(position, state, &words));
            any = apart.or(any);
            fitting = apart.filter(|_| wrong_value.is_none()).or(fitting);
            let real_time = apart.map(|(ended, began)| self.real_time(ended, began));
            let reason = real_time.or(wrong_value).unwrap_or_default();
            witness.slots.push(Slot { place: self.describe_slot(position), state: words, reason });
        }
        witness.gap = fitting.or(any).map(|(ended, began)| {
            let (before, after) = (self.case.operation(ended), self.case.operation(began));
            Gap {
                before: self.shown.label(ended),
                after: self.shown.label(began),
                gap_ns: after.invoked_at_ns.saturating_sub(before.completed_at_ns),
            }
        });
    }

    fn step(&mut self, state: u32, operation: u32) -> Option<u32> {
        let position = self.problem.operations.iter().position(|&index| index == operation)?;
        self.problem.machine.step(state, self.problem.steps[position].operation)
    }

    fn describe_slot(&self, position: usize) -> String {
        let before = position.checked_sub(1).map(|position| self.shown.label(self.order[position]));
        let after = self.order.get(position).map(|&operation| self.shown.label(operation));
        Slot::describe_between(before, after)
    }

    /// Checks whether placing the blocked operation before `order[position]` breaks real-time order.
    /// If so, returns the operation that ended first and the one that began later.
    fn apart(&self, position: usize) -> Option<(u32, u32)> {
        let (history, own) = (self.case.history, self.blocked);
        let (before, after) = self.order.split_at(position);
        let before_me = after.iter().rev().find(|&&index| history.ended_before(index, own));
        let after_me = before.iter().find(|&&index| history.ended_before(own, index));
        before_me.map(|&ended| (ended, own)).or(after_me.map(|&began| (own, began)))
    }

    fn real_time(&self, ended: u32, began: u32) -> String {
        let (before, after) = (self.case.operation(ended), self.case.operation(began));
        let gap = words::gap_ns(self.case.history, before, after);
        let gap = gap.map_or_else(String::new, |gap| words::duration(gap) + " ");
        let (ended, began) = (self.shown.label(ended), self.shown.label(began));
        format!("real time: {ended} had ended {gap}before {began} began")
    }

    /// Places the blocked operation at `position`, where the state is described by `words`, and
    /// describes the first operation whose result becomes impossible.
    fn wrong_value(&mut self, position: usize, mut state: u32, words: &str) -> Option<String> {
        for &operation in [self.blocked].iter().chain(&self.order[position..]) {
            let Some(next) = self.step(state, operation) else {
                let value = match operation == self.blocked {
                    true => words.to_owned(),
                    false => self.object.words(&self.problem.machine, state),
                };
                let text = words::operation(self.case.history, self.case.operation(operation));
                let label = self.shown.label(operation);
                return Some(format!(
                    "wrong value: {label} is “{text}”, but the value would be {value}"
                ));
            };
            state = next;
        }
        None
    }
}
