//! Append lists. Every read reveals the order of all earlier appends, so little is left to search
//! for.
//!
//! `lists` splits reads into elements, and `decide` checks the order that they reveal.

mod decide;
mod lists;

use std::collections::HashMap;

use serde_json::Value as Json;

use super::{ByElement, ModelKind, ModelSpec, by_invocation, effective, interned, list_words};
use crate::history::{Function, History, Operation, Outcome, Value};
use crate::linear::machine::{Interned, Problem};
use crate::linear::model::Model;
use crate::linear::search::{Budget, search};
use crate::linear::witness::{Case, Explanation, Object, Wording, confirm, words};
use crate::numbers::times;
pub(crate) use decide::PrefixMachine;
use lists::{Lists, element_name, element_text, reads_are_lists};

/// The append list model.
pub const KIND: ModelKind = SPEC.kind();

pub(crate) const SPEC: ModelSpec = ModelSpec {
    name: "append",
    plural: "append lists",
    counted: None,
    functions: &[Function::Append, Function::Read, Function::Write, Function::Delete],
    matches: |history| history.census().has(Function::Append),
    validate_initial: |_| Err(super::ExpectedInitial::Empty),
    validate_value: None,
    other: None,
    decide: decide::decide,
    confirm: |request| confirm(&ListObject::new(request.setting.history, request.all), request),
};

/// A list whose elements are identified by numbers.
#[derive(Clone, Debug, Default)]
pub struct List;

/// An operation on a list, with its result.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ListOperation {
    /// A read that returned this list.
    Read(Vec<u32>),
    /// Appends these elements.
    Append(Vec<u32>),
    /// Replaces the list. A delete is a write of the empty list.
    Write(Vec<u32>),
    /// An operation that is invalid in every state.
    Impossible,
}

impl Model for List {
    type State = Vec<u32>;
    type Operation = ListOperation;

    fn initial(&self) -> Self::State {
        Vec::new()
    }

    fn step(&self, state: &Self::State, operation: &ListOperation) -> Option<Self::State> {
        match operation {
            ListOperation::Read(list) => (state == list).then(|| state.clone()),
            ListOperation::Append(elements) => {
                let mut list = state.clone();
                list.extend_from_slice(elements);
                Some(list)
            }
            ListOperation::Write(list) => Some(list.clone()),
            ListOperation::Impossible => None,
        }
    }

    fn observes(&self, operation: &ListOperation) -> bool {
        matches!(operation, ListOperation::Read(_) | ListOperation::Impossible)
    }

    fn overwrites(&self, operation: &ListOperation) -> bool {
        matches!(operation, ListOperation::Write(_))
    }

    fn heap_bytes(&self, state: &Self::State) -> usize {
        state.capacity() * 4
    }
}

pub(crate) struct ListObject<'a> {
    history: &'a History,
    /// The reads split into elements. If they cannot be split, this is `None` and they are compared
    /// as bytes or members.
    pub(crate) lists: Option<Lists>,
    producers: ByElement,
    changing: Vec<u32>,
    emptying: Vec<u32>,
    /// Used only if reads cannot be split: whether they are lists rather than strings, and a number
    /// for each member.
    is_of_members: bool,
    members: HashMap<String, u32>,
}

impl<'a> ListObject<'a> {
    pub(crate) fn new(history: &'a History, operations: &[u32]) -> Self {
        let lists = Lists::new(history, operations).ok();
        let mut producers = Vec::new();
        let mut emptying = Vec::new();
        for (index, operation) in effective(history, operations) {
            let element = lists.as_ref().and_then(|lists| lists.element_of.get(&index));
            match (operation.function, element) {
                (Function::Delete, _) | (Function::Write, Some(None)) => emptying.push(index),
                (_, Some(Some(element))) => producers.push((*element, index)),
                _ => {}
            }
        }
        let changing = effective(history, operations)
            .filter(|(_, operation)| operation.function != Function::Read)
            .map(|(index, _)| index)
            .collect();
        let (is_of_members, members) = match lists {
            Some(_) => (false, HashMap::new()),
            None => (reads_are_lists(history, operations), number_members(history, operations)),
        };
        let producers = ByElement::new(producers.into_iter());
        ListObject { history, lists, producers, changing, emptying, is_of_members, members }
    }

    pub(crate) fn element(&self, element: u32) -> String {
        let Some(&producer) = self.producers(element).first() else {
            return "an element that no client appended".to_owned();
        };
        self.history.values.words(self.history[producer].value)
    }

    pub(crate) fn producers(&self, element: u32) -> &[u32] {
        self.producers.get(element)
    }

    /// The model calls for some operations. Elements whose appends are not all among them are
    /// removed from the reads.
    pub(crate) fn calls(&self, operations: &[u32]) -> Vec<(u32, ListOperation)> {
        let mut calls = Vec::with_capacity(operations.len());
        for (index, operation) in effective(self.history, operations) {
            if operation.function == Function::Read && operation.outcome != Outcome::Ok {
                continue;
            }
            let elements = match (&self.lists, operation.function) {
                (None, function) => self.raw(function, operation.value),
                (Some(lists), function) => {
                    let mut elements = match function {
                        Function::Read => lists.elements(lists.results[&index]).to_vec(),
                        _ => lists.element_of.get(&index).copied().flatten().into_iter().collect(),
                    };
                    elements.retain(|&element| self.producers.is_in_view(element, operations));
                    elements
                }
            };
            calls.push((index, call(operation.function, elements)));
        }
        calls
    }

    /// Used if reads cannot be split. Returns a value's members if reads are lists, and its bytes
    /// otherwise.
    fn raw(&self, function: Function, value: Value) -> Vec<u32> {
        let json = self.history.values.json(value);
        if !self.is_of_members {
            return element_text(&json).bytes().map(u32::from).collect();
        }
        match (function, json) {
            (Function::Append, json) => vec![self.member(&json)],
            (_, Json::Array(members)) => members.iter().map(|member| self.member(member)).collect(),
            (_, json) if element_text(&json).is_empty() => Vec::new(),
            (_, json) => vec![self.member(&json)],
        }
    }

    fn member(&self, json: &Json) -> u32 {
        self.members.get(&json.to_string()).copied().unwrap_or(u32::MAX)
    }
}

/// Numbers the members of all lists and all appended values.
fn number_members(history: &History, operations: &[u32]) -> HashMap<String, u32> {
    let mut members = HashMap::new();
    for (_, operation) in effective(history, operations) {
        let value = history.values.json(operation.value);
        let own = value.as_array().cloned().unwrap_or_default();
        for member in own.iter().chain([&value]) {
            let next = members.len() as u32;
            members.entry(member.to_string()).or_insert(next);
        }
    }
    members
}

impl Object for ListObject<'_> {
    type Machine = Interned<List>;

    fn problem(&self, operations: &[u32]) -> Problem<Self::Machine> {
        interned(List, self.history, self.calls(operations).into_iter())
    }

    fn search(&self, operations: &[u32], budget: &Budget) -> Option<bool> {
        search(&PrefixMachine::problem(self.history, &self.calls(operations)), budget).linearizable
    }

    fn words(&self, machine: &Self::Machine, state: u32) -> String {
        let Some(list) = machine.state(state) else { return String::new() };
        if self.lists.is_none() {
            return format!("{} bytes or members", list.len());
        }
        let members: Vec<String> = list.iter().map(|&element| self.element(element)).collect();
        list_words(true, &members)
    }

    /// Appended elements are independent, so an element that is left out is removed from all reads.
    /// If a write or a delete is left out, so are the reads that may depend on it.
    fn close(&self, operations: &[u32]) -> Option<Vec<u32>> {
        let is_kept = |index: &u32| operations.binary_search(index).is_ok();
        let Some(lists) = &self.lists else {
            // Individual bytes cannot be left out, so only reads may be dropped.
            return self.changing.iter().all(is_kept).then(|| operations.to_vec());
        };
        let all_empty = self.emptying.iter().all(is_kept);
        let stays = |index: &u32| {
            let Some(&shown) = lists.results.get(index) else { return true };
            let Some(&first) = lists.elements(shown).first() else { return all_empty };
            let producers = self.producers(first);
            let is_write = |producer: &u32| self.history[*producer].function == Function::Write;
            // If the first element was appended, the list must have been empty before.
            let is_written = !producers.is_empty() && producers.iter().all(is_write);
            let has_producers = producers.iter().all(is_kept);
            match producers.iter().any(is_write) {
                true => has_producers && (is_written || all_empty),
                false => all_empty,
            }
        };
        Some(operations.iter().copied().filter(stays).collect())
    }

    /// A string can be split only if the appends of its elements are present.
    fn read_with(&self, operations: &[u32]) -> Vec<u32> {
        self.complete(operations)
    }

    /// Adds the appends of the elements that the reads returned, and the operations that empty the
    /// list.
    fn complete(&self, operations: &[u32]) -> Vec<u32> {
        let Some(lists) = &self.lists else { return self.changing.clone() };
        let mut complete: Vec<u32> = operations.to_vec();
        complete.extend(&self.emptying);
        for index in operations {
            if let Some(&shown) = lists.results.get(index) {
                let producers =
                    lists.elements(shown).iter().flat_map(|&element| self.producers(element));
                complete.extend(producers);
            }
        }
        by_invocation(complete)
    }

    /// Classifies the violation. It considers only elements whose operations are all in the minimal
    /// set, or that have no operations. The proof removes all other elements from every read.
    fn explain(&self, case: &Case<'_>) -> Explanation {
        let view = self.lists.as_ref().map(|lists| Explainer { object: self, lists, case });
        let shown = view.as_ref().and_then(|view| Some((view, view.shown(case.blocked)?)));
        let Some((view, elements)) = shown.filter(|_| case.is_blocked) else {
            return case.fallback("");
        };
        let is_unknown = |element: &&u32| view.lists.unknown.contains(element);
        let mut unknown = elements.iter().filter(is_unknown);
        let found = unknown.find_map(|&element| view.unmade(element));
        let found = found.or_else(|| view.repeated(&elements));
        let found = found.or_else(|| elements.iter().find_map(|&element| view.unmade(element)));
        let found = found.or_else(|| view.missing(&elements)).or_else(|| view.split(&elements));
        found.unwrap_or_else(|| case.fallback(&view.out_of_order(&elements).unwrap_or_default()))
    }
}

fn call(function: Function, elements: Vec<u32>) -> ListOperation {
    match function {
        Function::Read => ListOperation::Read(elements),
        Function::Append => ListOperation::Append(elements),
        Function::Write => ListOperation::Write(elements),
        Function::Delete => ListOperation::Write(Vec::new()),
        // Unreachable in practice: a history with other functions has a different model.
        _ => ListOperation::Impossible,
    }
}

struct Explainer<'a> {
    object: &'a ListObject<'a>,
    lists: &'a Lists,
    case: &'a Case<'a>,
}

impl Explainer<'_> {
    fn shown(&self, read: u32) -> Option<Vec<u32>> {
        let mut shown = self.lists.elements(*self.lists.results.get(&read)?).to_vec();
        shown.retain(|&element| self.object.producers.is_in_view(element, self.case.operations));
        Some(shown)
    }

    fn replaces(operation: &Operation) -> bool {
        operation.outcome != Outcome::Fail
            && matches!(operation.function, Function::Delete | Function::Write)
    }

    fn is_only_appended(&self) -> bool {
        !self.case.own().any(|(_, operation)| Explainer::replaces(operation))
    }

    /// The read returned an element that no client can have appended by then.
    fn unmade(&self, element: u32) -> Option<Explanation> {
        const NOUNS: Wording = Wording {
            unmade: [
                "A read returned an element that was never appended.",
                "returned #, which no client appended",
            ],
            failed: [
                "A read returned an element whose append had been reported as failed.",
                "shows it",
            ],
            early: [
                "A read returned an element before its append began.",
                "returned #, and no client had begun to append it by then",
            ],
        };
        let name = self.lists.name(element).unwrap_or_default();
        let would_make = |operation: &Operation| {
            let json = self.case.history.values.json(operation.value);
            let text = element_text(&json);
            let is_start = !text.is_empty() && name.starts_with(&text);
            matches!(operation.function, Function::Append | Function::Write)
                && (is_start || element_name(&json) == name)
        };
        let makes = |index: u32, operation: &Operation| match operation.outcome {
            Outcome::Fail => would_make(operation),
            _ => self.object.producers(element).contains(&index),
        };
        let shown = match self.object.producers(element) {
            [] => format!("“{name}”"),
            _ => self.object.element(element),
        };
        self.case.explain_unwritten(&NOUNS, &shown, makes)
    }

    /// The read contains an element more often than it was appended.
    fn repeated(&self, elements: &[u32]) -> Option<Explanation> {
        let case = self.case;
        let count = |element: u32| elements.iter().filter(|&&other| other == element).count();
        let producers = |element: u32| self.object.producers(element);
        let is_repeated = |element: &&u32| {
            !producers(**element).is_empty() && count(**element) > producers(**element).len()
        };
        let &element = elements.iter().find(is_repeated)?;
        let explanation = format!(
            "{} was appended {}, by {}, and {} shows it {}.",
            words::capital(&self.object.element(element)),
            times(producers(element).len() as u64),
            case.several(producers(element)),
            case.describe(case.blocked),
            times(count(element) as u64),
        );
        Some(Explanation::new(
            "duplicate-apply",
            "A read returned an element more often than it was appended.",
            explanation,
        ))
    }

    /// The read lacks an element that was acknowledged, or returned by another read, before it
    /// began.
    fn missing(&self, elements: &[u32]) -> Option<Explanation> {
        let case = self.case;
        let blocked = case.blocked();
        let ended = case.others().filter(|(_, operation)| operation.ended_before(blocked));
        let stays = |index: u32, operation: &Operation| {
            !case.others().any(|(other, replacing)| {
                other != index
                    && Explainer::replaces(replacing)
                    && replacing.completed > operation.invoked
                    && replacing.invoked < blocked.completed
            })
        };
        let is_missing = |element: &u32| !elements.contains(element);
        let found = ended.filter(|&(index, operation)| stays(index, operation)).find_map(
            |(index, operation)| {
                let element = match operation.function {
                    Function::Append | Function::Write => {
                        self.lists.element_of.get(&index).copied().flatten().filter(is_missing)
                    }
                    _ => self.shown(index)?.into_iter().find(is_missing),
                };
                Some((index, operation, element?))
            },
        );
        let (index, operation, element) = found?;
        let name = self.object.element(element);
        let lacks = format!(", and {name} is not in it");
        let stale = "A read is missing an element that was already in the list.";
        if operation.function == Function::Read {
            let (read, began) = (case.describe_capitalized(index), case.began(index));
            let explanation = format!("{read} had shown {name}. {began}{lacks}.");
            return Some(Explanation::new("stale-read", stale, explanation));
        }
        let shows = |other: u32, _: &Operation| {
            let shown = self.lists.results.get(&other);
            shown.is_some_and(|&shown| self.lists.elements(shown).contains(&element))
        };
        let replaces = |_: u32, operation: &Operation| Explainer::replaces(operation);
        let headlines = [
            stale,
            "An append was acknowledged and then lost.",
            "An append was acknowledged, and no later read shows it.",
        ];
        let text = case.acknowledged(index, &lacks);
        Some(case.explain_missing(headlines, (index, &name, text), shows, replaces))
    }

    /// Two reads of which neither is a prefix of the other.
    fn split(&self, elements: &[u32]) -> Option<Explanation> {
        let case = self.case;
        if !self.is_only_appended() {
            return None;
        }
        let (other, _) = case.others().find(|&(index, _)| {
            let Some(other) = self.shown(index) else { return false };
            let common = elements.len().min(other.len());
            elements[..common] != other[..common]
        })?;
        let explanation = format!(
            "{} and {} disagree: neither list is a prefix of the other, but a list only grows at \
             its end.",
            case.describe_capitalized(other),
            case.describe(case.blocked),
        );
        let headline = "Two reads disagree about the order of a list.";
        Some(Explanation::new("split-read", headline, explanation))
    }

    /// Two adjacent elements of the read whose appends happened in the opposite order.
    fn out_of_order(&self, elements: &[u32]) -> Option<String> {
        if !self.is_only_appended() {
            return None;
        }
        let producers: Vec<u32> = elements
            .iter()
            .filter_map(|&element| match self.object.producers(element) {
                [alone] => Some(*alone),
                _ => None,
            })
            .collect();
        let case = self.case;
        let pairs = producers.windows(2).map(|pair| (pair[0], pair[1]));
        let mut wrong = pairs.filter(|&(first, then)| case.history.ended_before(then, first));
        wrong.next().map(|(first, then)| {
            format!(
                "It shows {} before {}, but {} had ended before {} began.",
                words::value(case.history, case.operation(first).value),
                words::value(case.history, case.operation(then).value),
                case.describe(then),
                case.describe(first),
            )
        })
    }
}
