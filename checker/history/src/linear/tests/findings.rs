//! Verifies a finding against its history. The witness must be a minimal proof, every statement
//! about its operations must be true, and its file must give the same finding.

use super::case::Case;
use super::{Tried, with_setting};
use crate::analysis::{Finding, Slot, Witness, WitnessOperation};
use crate::internal::written::source;
use crate::linear::witness::{Confirmed, Object, tiny};
use crate::object::{self, ModelKind, register, set};

/// Up to this many operations, every subset is tried. Above it, operations are removed one at a
/// time.
const SELECTED_MAX: usize = 5;

/// Verifies that [`Object::close`] turns any subset of a linearizable history into a linearizable
/// one.
pub(super) fn parts_have_orders<O: Object>(object: &O, tried: &Tried<'_>) {
    let Tried { setting, own, case, .. } = *tried;
    let left_out: Vec<u64> = match own.len() {
        0..=SELECTED_MAX => (1..1 << own.len()).collect(),
        more => (0..more).map(|position| 1 << position).collect(),
    };
    for out in left_out {
        let rest = (0..own.len())
            .filter(|position| out >> position & 1 == 0)
            .map(|position| own[position]);
        let Some(rest) = object.close(&rest.collect::<Vec<u32>>()) else { continue };
        let is_before = |one, other| setting.history.ended_before(one, other);
        let found = tiny::decide(&object.problem(&rest), &is_before, setting.budget);
        let found = found.expect("few operations");
        assert!(found.linearizable, "{rest:?} of {own:?}\n{}", case.text());
    }
}

pub(super) fn holds(finding: &Finding, key: usize, case: &Case) {
    let model = case.model;
    let mut all = String::new();
    case.write(key, &mut all);
    let witness = finding.witness.as_ref().expect("a witness");
    names(finding, witness, &all);
    slots(model, witness, &all);
    let essential = witness.operations.iter().filter(|operation| operation.essential);
    let needed = essential.clone().filter(|operation| operation.is_needed).count();
    // Other models have operations that cannot be removed individually, such as counter additions
    // and dequeues with an unknown outcome.
    let is_whole = !matches!(model, register::KIND | set::KIND);
    let all_needed = needed == essential.count();
    assert!(all_needed || is_whole, "not minimal: {finding:#?}\n{all}");
    again(model, finding, witness, &all);
}

fn operation<'a>(witness: &'a Witness, label: &str, all: &str) -> &'a WitnessOperation {
    let mut operations = witness.operations.iter();
    let found = operations.find(|operation| operation.label == label);
    found.unwrap_or_else(|| panic!("{label} is not in {witness:#?}\n{all}"))
}

/// Verifies that every label in the text refers to a displayed operation and quotes it correctly.
fn names(finding: &Finding, witness: &Witness, all: &str) {
    for (position, _) in finding.explanation.match_indices("” (") {
        let (before, after) = finding.explanation.split_at(position);
        let label = after["” (".len()..].split(')').next().expect("a label");
        let text = before.rsplit('“').next().expect("a quotation");
        assert_eq!(operation(witness, label, all).text, text, "{finding:#?}\n{all}");
    }
    let order = witness.order.iter().map(|step| &step.label).chain(&witness.blocked);
    order.for_each(|label| assert_eq!(&operation(witness, label, all).label, label));
    assert!(!finding.explanation.contains(['…', '\u{1}']), "{finding:#?}");
    assert!(!finding.explanation.contains("these 1 "), "{finding:#?}");
}

/// Verifies the reason given for each slot against the timestamps and the state.
fn slots(model: ModelKind, witness: &Witness, all: &str) {
    let Some(blocked) = &witness.blocked else { return };
    assert_eq!(witness.slots.len(), witness.order.len() + 1);
    let position_of = |label: &str| witness.order.iter().position(|step| step.label == label);
    for (position, slot) in witness.slots.iter().enumerate() {
        if let Some(reason) = slot.reason.strip_prefix("real time: ") {
            let words: Vec<&str> = reason.split(' ').collect();
            let (ended, began) = (words[0], words[words.len() - 2]);
            let end = operation(witness, ended, all).completed_at_ns.expect("it ended");
            assert!(end < operation(witness, began, all).invoked_at_ns, "{slot:?}\n{all}");
            // The slot must put the two operations in the opposite order.
            let is_wrong = match (ended == blocked, began == blocked) {
                (true, false) => position_of(began).expect("in the order") < position,
                (false, true) => position_of(ended).expect("in the order") >= position,
                _ => false,
            };
            assert!(is_wrong, "{slot:?} {witness:#?}\n{all}");
        } else if model == register::KIND {
            let state = match position {
                0 => &witness.initial,
                position => &witness.order[position - 1].state,
            };
            assert_eq!(&slot.state, state);
            wrong_value(witness, slot, position, all);
        } else {
            assert!(slot.reason.starts_with("wrong value: "), "{slot:?}\n{all}");
        }
    }
}

/// Applies a formatted register operation to a value. Returns `None` if its result is impossible.
fn after(text: &str, value: &str) -> Option<String> {
    let text = text.trim_end_matches(" (outcome unknown)");
    if let Some(read) = text.strip_prefix("read → ") {
        return (read == value).then(|| value.to_owned());
    }
    if let Some(written) = text.strip_prefix("write ") {
        return Some(written.to_owned());
    }
    let Some(cas) = text.strip_prefix("cas ") else { return Some("absent".to_owned()) };
    let (from, rest) = cas.split_once(" → ")?;
    match rest.split_once(" rejected") {
        None => (from == value).then(|| rest.to_owned()),
        Some((_, "")) => (from != value).then(|| value.to_owned()),
        Some((_, saw)) => {
            let saw = saw.trim_start_matches(", saw ");
            (saw == value && saw != from).then(|| value.to_owned())
        }
    }
}

fn wrong_value(witness: &Witness, slot: &Slot, position: usize, all: &str) {
    let blocked = witness.blocked.as_deref().expect("a blocked operation");
    let reason = slot.reason.strip_prefix("wrong value: ").expect("a wrong value");
    let (label, rest) = reason.split_once(" is “").expect("an operation");
    let (text, value) = rest.split_once("”, but the value would be ").expect("a value");
    assert_eq!(operation(witness, label, all).text, text);
    let mut state = slot.state.clone();
    let after_it = witness.order[position..].iter().map(|step| step.label.as_str());
    for next in [blocked].into_iter().chain(after_it) {
        let text = &operation(witness, next, all).text;
        match after(text, &state) {
            Some(_) if next == label => panic!("it fits: {slot:?} {witness:#?}\n{all}"),
            Some(then) => state = then,
            None => {
                assert_eq!((next, state.as_str()), (label, value), "{witness:#?}\n{all}");
                return;
            }
        }
    }
    panic!("nothing is wrong: {slot:?} {witness:#?}\n{all}");
}

/// Verifies that checking the witness file gives the same finding.
fn again(model: ModelKind, finding: &Finding, witness: &Witness, all: &str) {
    let mut text = witness.file.head(finding.key.as_deref());
    let ids = &witness.file.operations;
    let mut open = std::collections::HashMap::new();
    for line in all.lines() {
        let event: crate::event::Event = serde_json::from_str(line).expect("an event");
        let crate::event::Process::Client(process) = event.process else { continue };
        if event.kind == crate::event::EventType::Invoke {
            open.insert(process, event.time_ns);
        }
        let is_it = |id: &&crate::analysis::OperationId| {
            id.process == process && open.get(&process) == Some(&id.invoked_at_ns)
        };
        if ids.iter().any(|id| is_it(&id)) {
            text.push_str(line);
            text.push('\n');
        }
    }
    let history = source(text.clone()).history;
    let detected = object::models("file", &history, None).expect("a model").for_key(0);
    assert_eq!(detected, model, "{text}");
    let other = with_setting(&history, model, |setting| {
        let decision = setting.decide(setting.operations(0));
        assert_eq!(decision.linearizable, Some(false), "{finding:#?}\n{all}\nits file:\n{text}");
        match setting.explain(setting.operations(0), &decision, setting.budget.deadline) {
            Confirmed::Finding(other) => other,
            Confirmed::Unconfirmed(why) => panic!("{why}: {finding:#?}\n{all}\nits file:\n{text}"),
        }
    });
    let summary = |finding: &Finding| {
        [finding.anomaly.clone(), finding.headline.clone(), finding.explanation.clone()]
    };
    assert_eq!(summary(&other), summary(finding), "{finding:#?}\n{all}\nits file:\n{text}");
    let other = other.witness.expect("a witness");
    assert_eq!(other.slots, witness.slots, "{all}\nits file:\n{text}");
}
