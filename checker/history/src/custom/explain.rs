//! Describes a violation of a user's model as a finding with a witness.

use std::collections::BTreeSet;

use super::adapter::{Failure, Object, States};
use super::call::Call;
use super::model::Model;
use super::window::{Window, order};
use crate::analysis::{Finding, Gap, OrderStep, Slot, Witness, WitnessFile};
use crate::event::FILE_NAME;
use crate::history::NEVER;
use crate::linear::machine::Step;
use crate::linear::search::Budget;
use crate::linear::witness::words::duration;
use crate::linear::witness::{SHOWN_MAX, delta_debug, label};
use crate::numbers::grouped;
use crate::sorting::SharedSort;

/// The most optional calls to show that the valid order does not use.
const OPTIONAL_SHOWN: usize = 3;

const HEADLINE: &str = "An operation returned a result that the model does not allow.";

/// Converts a user's text to the form of a check name or an anomaly.
pub(super) fn slug(text: &str) -> String {
    let words = text.split(|it: char| !it.is_alphanumeric()).filter(|word| !word.is_empty());
    words.collect::<Vec<_>>().join("-").to_lowercase()
}

fn about(blocked: &Call, explanation: String) -> Finding {
    let anomaly = slug(&format!("illegal {}", blocked.name));
    Finding { at_ns: blocked.completed_at_ns, ..Finding::new(&anomaly, HEADLINE, explanation) }
}

/// The finding for a violation that could not be reduced. `failed` is the call whose return made it
/// certain.
pub(super) fn without_witness(operations: usize, failed: Option<&Call>) -> Finding {
    let explanation = format!(
        "The key's {} operations have no order that the model allows. The search was too large to \
         reduce them to a witness; fewer concurrent clients or more keys make it smaller.",
        grouped(operations as u64)
    );
    let Some(call) = failed else { return Finding::new("illegal", HEADLINE, explanation) };
    let (text, line) = (call.short_text(), call.line);
    let explanation =
        format!("{explanation} The first that fits nowhere is “{text}” ({FILE_NAME}:{line}).");
    Finding { operations: vec![call.id()], ..about(call, explanation) }
}

pub(super) fn finding<M: Model>(
    object: &Object<'_, M>,
    window: &Window<M::State>,
    budget: &Budget,
) -> Result<Finding, Failure> {
    let order = order_of_the_rest(object, window, budget)?;
    let shown = shown(window, order.as_deref().unwrap_or_default());
    let picture = Picture { object, window, shown };
    let mut witness = Witness {
        initial: window.start.text(),
        operations: (picture.shown.iter())
            .map(|&(index, is_required)| {
                picture.call(index).in_witness(picture.label(index), is_required)
            })
            .collect(),
        blocked: Some(picture.label(window.blocked)),
        file: WitnessFile {
            operations: window.calls.iter().map(|&(index, _)| picture.call(index).id()).collect(),
            ..WitnessFile::default()
        },
        ..Witness::default()
    };
    if let Some(order) = &order {
        picture.replay(order, &mut witness)?;
    }
    let nodes = picture.shown.iter().filter(|(_, is_required)| *is_required);
    let nodes: BTreeSet<&String> = nodes.flat_map(|it| &picture.call(it.0).node).collect();
    let explanation = picture.explanation(order.as_deref(), &witness);
    Ok(Finding {
        nodes: nodes.into_iter().cloned().collect(),
        witness: Some(witness),
        ..about(picture.call(window.blocked), explanation)
    })
}

/// A valid order of the window without the blocked call, with as few optional calls as possible.
fn order_of_the_rest<M: Model>(
    object: &Object<'_, M>,
    window: &Window<M::State>,
    budget: &Budget,
) -> Result<Option<Vec<u32>>, Failure> {
    let rest = window.calls.iter().copied().filter(|(index, _)| *index != window.blocked);
    let (optional, required): (Vec<_>, Vec<_>) = rest.partition(|(_, step)| step.returned == NEVER);
    let with = |optional: &[(u32, Step)]| {
        order(object, &window.start, &[&required, optional].concat(), budget)
    };
    if let Some(order) = with(&[])? {
        return Ok(Some(order));
    }
    let mut best = with(&optional)?;
    delta_debug(optional, budget, |fewer, _| {
        best = Some(with(&fewer).ok()??);
        Some(fewer)
    });
    Ok(best)
}

/// The calls to display in order of invocation, each with whether it must take effect.
fn shown<S>(window: &Window<S>, order: &[u32]) -> Vec<(u32, bool)> {
    let calls = window.calls.iter().rev().map(|(index, step)| (*index, step.returned != NEVER));
    let (mut shown, unused): (Vec<_>, Vec<_>) =
        calls.partition(|(index, is_required)| *is_required || order.contains(index));
    shown.order_by_key(|(index, _)| *index != window.blocked);
    shown.truncate(SHOWN_MAX + 1);
    shown.extend(unused.into_iter().take(OPTIONAL_SHOWN));
    shown.sort_unstable();
    shown
}

/// A window and the calls of it that the report displays.
struct Picture<'a, M: Model> {
    object: &'a Object<'a, M>,
    window: &'a Window<M::State>,
    shown: Vec<(u32, bool)>,
}

impl<M: Model> Picture<'_, M> {
    fn call(&self, index: u32) -> &Call {
        self.object.calls[index as usize]
    }

    fn label(&self, index: u32) -> String {
        let position = self.shown.binary_search_by_key(&index, |shown| shown.0);
        position.map_or_else(|_| "…".to_owned(), label)
    }

    fn named(&self, index: u32) -> String {
        format!("{} ({})", self.label(index), self.call(index).short_text())
    }

    fn step(&self, states: &States<M::State>, index: u32) -> Result<States<M::State>, Failure> {
        Ok(self.object.step(states, self.object.steps[index as usize].operation)?.0)
    }

    /// Tries the blocked call at each position of `order`, and records why it does not fit.
    fn replay(&self, order: &[u32], witness: &mut Witness) -> Result<(), Failure> {
        let blocked = self.call(self.window.blocked);
        let mut states = self.window.start.clone();
        for position in 0..=order.len() {
            let (before, after) = order.split_at(position);
            let illegal = self.first_illegal(&states, after)?;
            let ended = after.iter().rev().find(|&&index| self.call(index).ended_before(blocked));
            let gap = ended.map(|&ended| Gap {
                before: self.label(ended),
                after: self.label(self.window.blocked),
                gap_ns: blocked.invoked_at_ns - self.call(ended).completed_at_ns.unwrap_or(0),
            });
            let reason = match (&gap, &illegal) {
                (Some(Gap { before, after, gap_ns }), _) => {
                    format!(
                        "real time: {before} had ended {} before {after} began",
                        duration(*gap_ns)
                    )
                }
                (None, illegal) => illegal.clone().unwrap_or_default(),
            };
            if illegal.is_none() && gap.is_some() {
                witness.gap = gap;
            }
            let label = |index: Option<&u32>| index.map(|&index| self.label(index));
            let place = Slot::describe_between(label(before.last()), label(after.first()));
            witness.slots.push(Slot { place, state: states.text(), reason });
            if let Some(&next) = after.first() {
                states = self.step(&states, next)?;
                witness.order.push(OrderStep { label: self.label(next), state: states.text() });
            }
        }
        Ok(())
    }

    /// Applies the blocked call and then `rest`, and describes the first step that is illegal.
    fn first_illegal(
        &self,
        states: &States<M::State>,
        rest: &[u32],
    ) -> Result<Option<String>, Failure> {
        let mut states = states.clone();
        for &index in [self.window.blocked].iter().chain(rest) {
            let next = self.step(&states, index)?;
            if next.len() == 0 {
                let (call, state) = (self.named(index), states.text());
                return Ok(Some(format!("the model does not allow {call} in state {state}")));
            }
            states = next;
        }
        Ok(None)
    }

    fn explanation(&self, order: Option<&[u32]>, witness: &Witness) -> String {
        let (window, blocked) = (self.window, self.call(self.window.blocked));
        let through = blocked.node.as_ref().map(|node| format!(" through {node}"));
        let mut text = format!(
            "Client {} completed {}{}",
            blocked.process,
            self.named(window.blocked),
            through.unwrap_or_default()
        );
        let state = witness.order.last().map_or(&witness.initial, |step| &step.state);
        text += &match order.map(<[u32]>::last) {
            Some(last) => format!(
                ", but{} the model was in state {state}, which does not allow that.",
                last.map(|&last| format!(" after {}", self.named(last))).unwrap_or_default()
            ),
            None => {
                ", but the model does not allow that after the operations before it.".to_owned()
            }
        };
        if let Some(Gap { before, after, gap_ns }) = &witness.gap {
            let gap = duration(*gap_ns);
            text += &format!(" {after} would fit before {before}, but began {gap} after it ended.");
        }
        if window.calls.len() > 2 {
            text += " No other order of these operations works either.";
        }
        text += &match window.earlier {
            _ if order.is_some_and(<[u32]>::is_empty) && window.earlier == 0 => String::new(),
            0 => format!(" The key starts in state {}.", witness.initial),
            1 => format!(" The operation before these leads to state {}.", witness.initial),
            count => {
                let count = grouped(count as u64);
                format!(" The {count} operations before these lead to state {}.", witness.initial)
            }
        };
        match window.calls.len() - self.shown.len() {
            0 => text,
            count => format!("{text} ({count} more were considered but are not shown.)"),
        }
    }
}
