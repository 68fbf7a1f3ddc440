//! The datatypes that a history can be about, a module each.
//!
//! A module holds all that is its datatype's: the sequential object (a [`Model`](crate::model)), how recorded operations are
//! decided fast, which of them make sense without the others (`close`), how a violation is told (`explain`), and a
//! card with what others ask of it. The cards are listed here; detection, `--model`, the documentation and the check of a
//! key go by that list. What fits no fast method is searched, so a datatype needs none.

pub mod append;
pub mod counter;
pub(crate) mod kind;
pub mod locks;
pub mod queue;
pub mod register;
pub mod set;
#[cfg(test)]
mod small_histories;

use std::collections::HashMap;
use std::str::FromStr;

use serde_json::Value as Json;

use crate::error::CheckError;
use crate::history::{Function, History, Operation, Outcome, Value};
use crate::linear::machine::{Interned, Problem};
use crate::linear::setting::{Decision, Setting, noted_model};
use crate::linear::witness::{Asked, Confirmed};
use crate::model::Model;
pub use kind::ModelKind;

pub(crate) struct Card {
    /// What it is called in flags and files.
    pub(crate) word: &'static str,
    /// Several of its objects: `append lists`.
    pub(crate) plural: &'static str,
    /// One of what there are as many of as its name says, as in `semaphore=2`.
    pub(crate) counted: Option<&'static str>,
    pub(crate) functions: &'static [Function],
    /// Whether a history that does not say what it is about is about such objects, if about none that are listed behind it.
    pub(crate) tells: fn(&History) -> bool,
    /// Whether a key can begin as a value that is not null; an error says as what it has to begin.
    pub(crate) begins: fn(&Json) -> Result<(), &'static str>,
    /// What is wrong with the value of an operation that would be read as something else; `None`: it takes every value.
    pub(crate) trouble: Option<fn(&History, &Operation) -> Option<String>>,
    /// Another one with the same operations, by its word, which may be meant where a history breaks the promises of this one.
    pub(crate) other: Option<&'static str>,
    pub(crate) decide: fn(&Setting<'_>, &[u32]) -> Decision,
    pub(crate) confirm: fn(&Asked<'_>) -> Confirmed,
}

impl Card {
    const fn kind(&self) -> ModelKind {
        ModelKind::new(self.word, None)
    }
}

fn begins_as_list(json: &Json) -> Result<(), &'static str> {
    if json.is_array() { Ok(()) } else { Err("a list of its elements") }
}

/// What is wrong with an operation on an element that does not say which; `null` is what null means instead.
fn unnamed(operation: &Operation, null: &str) -> Option<String> {
    let is_nothing = operation.value == Value::NIL && operation.outcome != Outcome::Fail;
    is_nothing.then(|| format!("{} needs an element; null {null}", operation.function.word()))
}

/// The calls of a model, each with the index of its operation.
fn interned<M: Model>(
    model: M,
    history: &History,
    calls: impl Iterator<Item = (u32, M::Operation)>,
) -> Problem<Interned<M>> {
    Problem::new(placed(history, calls), |operations| Interned::new(model, operations))
}

/// Calls with the invocation and the return of their operations.
fn placed<O>(
    history: &History,
    calls: impl Iterator<Item = (u32, O)>,
) -> impl Iterator<Item = ((u32, u32, u32), O)> {
    calls.map(|(index, operation)| {
        let Operation { invoked, completed, .. } = history[index];
        ((index, invoked, completed), operation)
    })
}

/// Operations by invocation, each once.
fn by_invocation(mut operations: Vec<u32>) -> Vec<u32> {
    operations.sort_unstable();
    operations.dedup();
    operations
}

/// The operations that change each element, or leave each value, by its code.
#[derive(Default)]
struct ByElement(HashMap<u32, Vec<u32>>);

impl ByElement {
    /// Operations are given behind their elements.
    fn new(operations: impl Iterator<Item = (u32, u32)>) -> ByElement {
        let mut elements = ByElement::default();
        operations.for_each(|(element, index)| elements.0.entry(element).or_default().push(index));
        elements
    }

    fn of(&self, element: u32) -> &[u32] {
        self.0.get(&element).map_or(&[], Vec::as_slice)
    }

    /// Whether an element is in view of some operations: all of its own are among them.
    fn is_in_view(&self, element: u32, operations: &[u32]) -> bool {
        self.of(element).iter().all(|index| operations.binary_search(index).is_ok())
    }
}

/// Elements in words, as people sort them where they have no order: numbers first.
fn listed(history: &History, has_order: bool, elements: impl Iterator<Item = u32>) -> String {
    let words = |value: &Value| history.values.words(*value);
    let mut elements: Vec<Value> = elements.map(Value::of_code).collect();
    if !has_order {
        let by_number = |value: &Value| (value.number().unwrap_or(u32::MAX), words(value));
        elements.sort_by_cached_key(by_number);
    }
    list_words(has_order, &elements.iter().map(words).collect::<Vec<String>>())
}

/// A list in words, shortened in the middle where it is long.
fn list_words(has_order: bool, members: &[String]) -> String {
    const SHOWN: usize = 8;
    let inner = if members.len() <= SHOWN {
        members.join(", ")
    } else {
        let (first, last) = (&members[..SHOWN / 2], &members[members.len() - SHOWN / 2..]);
        format!("{}, … {} more …, {}", first.join(", "), members.len() - SHOWN, last.join(", "))
    };
    if has_order { format!("[{inner}]") } else { format!("{{{inner}}}") }
}

/// The recorded operations that may have taken effect.
fn effective<'a>(
    history: &'a History,
    indices: &'a [u32],
) -> impl Iterator<Item = (u32, &'a Operation)> {
    indices
        .iter()
        .map(|&index| (index, &history[index]))
        .filter(|(_, operation)| !matches!(operation.outcome, Outcome::Fail | Outcome::Rejected))
}

/// The code of a JSON value that the history holds; [`Value::UNTOLD`] if it holds it nowhere.
fn find(history: &History, json: &Json) -> Value {
    match json.as_u64().and_then(Value::direct) {
        Some(value) => value,
        None if json.is_null() => Value::NIL,
        None => history.values.find_text(&json.to_string()).unwrap_or(Value::UNTOLD),
    }
}

/// The datatypes, in the order of the documentation. The first is what a history is about if nothing tells another one.
pub(crate) static CARDS: &[&Card] = &[
    &register::CARD,
    &append::CARD,
    &set::CARD,
    &counter::CARD,
    &queue::CARD,
    &queue::UNORDERED_CARD,
    &locks::MUTEX_CARD,
    &locks::OWNER_AWARE_CARD,
    &locks::REENTRANT_CARD,
    &locks::SEMAPHORE_CARD,
];

pub(crate) fn card(kind: ModelKind) -> &'static Card {
    let mut cards = CARDS.iter().copied();
    cards.find(|card| card.word == kind.word()).expect("every kind is of a card that is listed")
}

impl ModelKind {
    /// Every model, in the order of the documentation. Of those that count something, the one with two.
    pub fn all() -> impl Iterator<Item = ModelKind> + Clone {
        CARDS.iter().map(|card| ModelKind::new(card.word, card.counted.map(|_| 2)))
    }

    /// All of them for a person: `register, append or semaphore=N (of N permits)`.
    pub fn listed() -> String {
        let name = |card: &&Card| match card.counted {
            Some(counted) => format!("{}=N (of N {counted}s)", card.word),
            None => card.word.to_owned(),
        };
        let names: Vec<String> = CARDS.iter().map(name).collect();
        let (last, others) = names.split_last().expect("the list has cards");
        format!("{} or {last}", others.join(", "))
    }

    /// What several of its objects are called: `registers`, `append lists`.
    pub fn plural(self) -> String {
        let card = card(self);
        match (card.counted, self.count()) {
            (Some(counted), Some(1)) => format!("{} of 1 {counted}", card.plural),
            (Some(counted), Some(count)) => format!("{} of {count} {counted}s", card.plural),
            _ => card.plural.to_owned(),
        }
    }
}

/// ```
/// use whitewater_checker::object::{ModelKind, locks};
///
/// assert_eq!("semaphore=3".parse(), Ok(locks::semaphore(3)));
/// assert!("semaphore".parse::<ModelKind>().is_err());
/// ```
impl FromStr for ModelKind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        for card in CARDS {
            let (word, rest) = (card.word, text.strip_prefix(card.word));
            match (card.counted, rest) {
                (None, Some("")) => return Ok(card.kind()),
                (Some(counted), Some(rest)) => {
                    let count = rest.strip_prefix('=').and_then(|number| number.parse().ok());
                    let count = count.filter(|&count| count > 0).ok_or_else(|| {
                        format!("{text:?} does not say how many {counted}s there are: {word}=N, with N from 1")
                    })?;
                    return Ok(ModelKind::new(word, Some(count)));
                }
                _ => {}
            }
        }
        let count = |card: &Card| card.counted.map_or("", |_| "=N");
        let known = CARDS.iter().map(|card| format!("{}{}", card.word, count(card)));
        let known: Vec<String> = known.collect();
        Err(format!("known are {}", known.join(", ")))
    }
}

/// What the keys of a history are: mostly all the same.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Models {
    /// Each of them once.
    pub(crate) kinds: Vec<ModelKind>,
    /// Empty where there is one kind.
    by_key: Vec<ModelKind>,
}

impl From<ModelKind> for Models {
    fn from(kind: ModelKind) -> Self {
        Self { kinds: vec![kind], by_key: Vec::new() }
    }
}

impl Models {
    /// Those of a run with several workloads, all of whose keys say what they are: `register-k1`, `append-k2`.
    fn named(history: &History) -> Option<Self> {
        let named = |key: u32| {
            let (model, number) = history.key(key).rsplit_once("-k")?;
            number.parse::<u64>().ok().and(model.parse().ok())
        };
        let by_key: Vec<ModelKind> =
            (0..history.keys() as u32).map(named).collect::<Option<_>>()?;
        let kinds: Vec<_> = ModelKind::all().filter(|kind| by_key.contains(kind)).collect();
        (kinds.len() > 1).then_some(Self { kinds, by_key })
    }

    pub(crate) fn of(&self, key: u32) -> ModelKind {
        *self.by_key.get(key as usize).unwrap_or(&self.kinds[0])
    }
}

/// The models of a history; an error names the first operation that does not fit.
pub(crate) fn models(
    file: &str,
    history: &History,
    asked: Option<ModelKind>,
) -> Result<Models, CheckError> {
    let told = || CARDS.iter().rfind(|card| (card.tells)(history)).map(|card| card.kind());
    let noted = || noted_model(history)?.parse().ok();
    let said = asked.or_else(noted).map(Models::from).or_else(|| Models::named(history));
    let models = said.unwrap_or_else(|| told().expect("the first card takes every history").into());
    models.kinds.iter().try_for_each(|model| fits(file, history, &models, *model, asked))?;
    initial_fits(file, history, &models).map(|()| models)
}

/// Refuses the first operation on a key of this model that is none of its own.
fn fits(
    file: &str,
    history: &History,
    models: &Models,
    model: ModelKind,
    asked: Option<ModelKind>,
) -> Result<(), CheckError> {
    let card = card(model);
    let is_own = |it: &&Operation| models.by_key.is_empty() || models.of(it.key) == model;
    let own = || history.operations.iter().filter(is_own);
    let refused = |position: u32, message: String| CheckError::Model {
        file: file.to_owned(),
        line: history.line(position),
        message,
    };
    let is_stray = |operation: &&Operation| !card.functions.contains(&operation.function);
    if !history.census().has_only(card.functions)
        && let Some(stray) = own().find(is_stray)
    {
        let words: Vec<&str> = card.functions.iter().map(|function| function.word()).collect();
        let message = format!(
            "{} is no operation of {} {}, which has {}{}",
            stray.function.word(),
            model.article(),
            model.word(),
            words.join(", "),
            match (asked, models.kinds.len()) {
                (Some(_), _) => "",
                (None, 1) => " (the model was told by the other operations)",
                (None, _) => " (the model was told by the key's name)",
            },
        );
        return Err(refused(stray.invoked, message));
    }
    if let Some((operation, message)) = misfit(history, card, own()) {
        let is_answer = operation.function == Function::Read;
        let position = if is_answer { operation.completed } else { operation.invoked };
        return Err(refused(position, message));
    }
    Ok(())
}

/// The first operation with a value that the model would read as something else.
fn misfit<'a>(
    history: &History,
    card: &Card,
    mut operations: impl Iterator<Item = &'a Operation>,
) -> Option<(&'a Operation, String)> {
    if !history.census().has_untold_write && card.trouble.is_none() {
        return None;
    }
    operations.find_map(|operation| {
        let message = match operation.is_untold_write() {
            true => Some(format!(
                "a{} {} needs a value; it may be null, but has to be said",
                if operation.function == Function::Append { "n" } else { "" },
                operation.function.word()
            )),
            false => card.trouble.and_then(|trouble| trouble(history, operation)),
        };
        Some((operation, message?))
    })
}

fn initial_fits(file: &str, history: &History, models: &Models) -> Result<(), CheckError> {
    for key in 0..history.keys() as u32 {
        let initial = history.initial(key);
        if initial == Value::NIL {
            continue;
        }
        let (json, model) = (history.values.json(initial), models.of(key));
        (card(model).begins)(&json).map_err(|wanted| CheckError::Initial {
            file: file.to_owned(),
            key: history.key(key).to_owned(),
            message: format!(
                "{} {} begins as {wanted}, not as {json}",
                model.article(),
                model.word()
            ),
        })?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Function;

    /// How the row of a card in the documentation begins: its word, and what its operations are called.
    fn row(card: &Card) -> String {
        let function = |function: &Function| {
            let words = Function::WORDS[*function as usize].1;
            let others = words[1..].iter().map(|word| format!(" (`{word}`)"));
            format!("`{}`{}", words[0], others.collect::<String>())
        };
        let count = card.counted.map_or("", |_| "=N");
        let functions: Vec<String> = card.functions.iter().map(function).collect();
        format!("| `{}{count}` | {} |", card.word, functions.join(", "))
    }

    #[test]
    fn the_documentation_has_every_model_with_its_operations() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/checker.md");
        let text = std::fs::read_to_string(path).unwrap();
        let mut lines = text.lines().skip_while(|line| !line.starts_with("| `--model` |")).skip(2);
        for card in CARDS {
            let line = lines.next().unwrap_or_default();
            assert!(line.starts_with(&row(card)), "docs/checker.md: {line}, not {} …", row(card));
        }
        assert_eq!(lines.next(), Some(""), "docs/checker.md has more models than there are");
    }

    #[test]
    fn names_are_found_and_none_begins_like_one_that_counts() {
        for (place, card) in CARDS.iter().enumerate() {
            assert!(!card.functions.is_empty());
            for other in CARDS.iter().skip(place + 1) {
                assert_ne!(card.word, other.word);
            }
            for other in CARDS.iter().filter(|other| other.counted.is_some()) {
                assert!(card.word == other.word || !card.word.starts_with(other.word));
            }
            let other = card.other.map(|other| super::card(other.parse().unwrap()));
            assert!(other.is_none_or(|other| other.functions == card.functions));
        }
        assert!((CARDS[0].tells)(&crate::history::History::default()));
    }
}
