//! The built-in models, one module each.
//!
//! A model's module contains its sequential specification (a [`Model`]), its direct
//! algorithms, the dependencies between its operations (`close`), its explanations (`explain`), and
//! a spec that describes it to the rest of the checker. This module lists the specs, and model
//! detection and `--model` use that list. Direct algorithms are optional, because any key that they
//! do not decide is searched.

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
use crate::linear::context::{CheckContext, Decision, noted_model};
use crate::linear::machine::{Interned, Problem};
use crate::linear::model::Model;
use crate::linear::witness::{ConfirmRequest, Confirmed};
pub use kind::ModelKind;

pub(crate) struct ModelSpec {
    /// The model's name in flags and files.
    pub(crate) name: &'static str,
    /// The plural for messages, such as `append lists`.
    pub(crate) plural: &'static str,
    /// If the name takes a count, as in `semaphore=2`, the singular noun for the thing counted.
    pub(crate) counted: Option<&'static str>,
    pub(crate) functions: &'static [Function],
    /// Whether a history without a declared model looks like this one. If several models match, the
    /// last in the list wins.
    pub(crate) matches: fn(&History) -> bool,
    /// Validates a non-null initial value.
    pub(crate) validate_initial: fn(&Json) -> Result<(), ExpectedInitial>,
    /// Returns an error message if the model would misread an operation's value. `None` means that
    /// the model accepts every value.
    pub(crate) validate_value: Option<fn(&History, &Operation) -> Option<String>>,
    /// The name of another model with the same operations. It is suggested if a history violates
    /// this one.
    pub(crate) other: Option<&'static str>,
    pub(crate) decide: fn(&CheckContext<'_>, &[u32]) -> Decision,
    pub(crate) confirm: fn(&ConfirmRequest<'_>) -> Confirmed,
}

/// The initial value that a model expects in place of an invalid one.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum ExpectedInitial {
    #[error("a list of its elements")]
    List,
    #[error("a whole number")]
    Integer,
    #[error("empty (for initial contents, put a write or an append at the start of the history)")]
    Empty,
    #[error("free (if it is held initially, put an acquire at the start of the history)")]
    Free,
}

impl ModelSpec {
    const fn kind(&self) -> ModelKind {
        ModelKind::new(self.name, None)
    }
}

fn begins_as_list(json: &Json) -> Result<(), ExpectedInitial> {
    if json.is_array() { Ok(()) } else { Err(ExpectedInitial::List) }
}

/// Returns an error message if an operation has no element. `null` says what a null value means in
/// this model.
fn unnamed(operation: &Operation, null: &str) -> Option<String> {
    let is_nothing = operation.value == Value::NIL && operation.outcome != Outcome::Fail;
    is_nothing.then(|| format!("{} needs an element; null {null}", operation.function.word()))
}

/// Builds a search problem from a model's calls, each given with its history index.
fn interned<M: Model>(
    model: M,
    history: &History,
    calls: impl Iterator<Item = (u32, M::Operation)>,
) -> Problem<Interned<M>> {
    Problem::new(placed(history, calls), |operations| Interned::new(model, operations))
}

/// Adds the invocation and return positions to each call.
fn placed<O>(
    history: &History,
    calls: impl Iterator<Item = (u32, O)>,
) -> impl Iterator<Item = ((u32, u32, u32), O)> {
    calls.map(|(index, operation)| {
        let Operation { invoked, completed, .. } = history[index];
        ((index, invoked, completed), operation)
    })
}

/// Sorts operation indices into invocation order and removes duplicates.
fn by_invocation(mut operations: Vec<u32>) -> Vec<u32> {
    operations.sort_unstable();
    operations.dedup();
    operations
}

/// Maps the code of each element or value to the operations that write it.
#[derive(Default)]
struct ByElement(HashMap<u32, Vec<u32>>);

impl ByElement {
    /// Builds the map from (element, operation index) pairs.
    fn new(operations: impl Iterator<Item = (u32, u32)>) -> ByElement {
        let mut elements = ByElement::default();
        operations.for_each(|(element, index)| elements.0.entry(element).or_default().push(index));
        elements
    }

    fn get(&self, element: u32) -> &[u32] {
        self.0.get(&element).map_or(&[], Vec::as_slice)
    }

    /// Whether the sorted `operations` include every operation on this element.
    fn is_in_view(&self, element: u32, operations: &[u32]) -> bool {
        self.get(element).iter().all(|index| operations.binary_search(index).is_ok())
    }
}

/// Formats elements as a list. Unordered elements are sorted, numbers first.
fn listed(history: &History, has_order: bool, elements: impl Iterator<Item = u32>) -> String {
    let words = |value: &Value| history.values.words(*value);
    let mut elements: Vec<Value> = elements.map(Value::of_code).collect();
    if !has_order {
        let by_number = |value: &Value| (value.number().unwrap_or(u32::MAX), words(value));
        elements.sort_by_cached_key(by_number);
    }
    list_words(has_order, &elements.iter().map(words).collect::<Vec<String>>())
}

/// Formats a list, cutting out the middle if it is long.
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

/// Filters out the operations that certainly had no effect.
fn effective<'a>(
    history: &'a History,
    indices: &'a [u32],
) -> impl Iterator<Item = (u32, &'a Operation)> {
    indices
        .iter()
        .map(|&index| (index, &history[index]))
        .filter(|(_, operation)| !matches!(operation.outcome, Outcome::Fail | Outcome::Rejected))
}

/// Looks up the code of a JSON value. Returns [`Value::UNTOLD`] if the history does not contain it.
fn find(history: &History, json: &Json) -> Value {
    match json.as_u64().and_then(Value::direct) {
        Some(value) => value,
        None if json.is_null() => Value::NIL,
        None => history.values.find_text(&json.to_string()).unwrap_or(Value::UNTOLD),
    }
}

/// All models, in the order of the documentation. The first is the default.
pub(crate) static MODELS: &[&ModelSpec] = &[
    &register::SPEC,
    &append::SPEC,
    &set::SPEC,
    &counter::SPEC,
    &queue::SPEC,
    &queue::UNORDERED_SPEC,
    &locks::MUTEX_SPEC,
    &locks::OWNER_AWARE_SPEC,
    &locks::REENTRANT_SPEC,
    &locks::SEMAPHORE_SPEC,
];

pub(crate) fn model_spec(kind: ModelKind) -> &'static ModelSpec {
    let mut specs = MODELS.iter().copied();
    specs.find(|spec| spec.name == kind.word()).expect("every model kind has a spec in the list")
}

impl ModelKind {
    /// Returns every model, in the order of the documentation. Models that take a count are given a
    /// count of 2.
    pub fn all() -> impl Iterator<Item = ModelKind> + Clone {
        MODELS.iter().map(|spec| ModelKind::new(spec.name, spec.counted.map(|_| 2)))
    }

    /// Lists the model names for a message, as in `register, append or semaphore=N (of N permits)`.
    pub fn listed() -> String {
        let name = |spec: &&ModelSpec| match spec.counted {
            Some(counted) => format!("{}=N (of N {counted}s)", spec.name),
            None => spec.name.to_owned(),
        };
        let names: Vec<String> = MODELS.iter().map(name).collect();
        let (last, others) = names.split_last().expect("the list is not empty");
        format!("{} or {last}", others.join(", "))
    }

    /// The plural for messages, such as `registers` or `append lists`.
    pub fn plural(self) -> String {
        let spec = model_spec(self);
        match (spec.counted, self.count()) {
            (Some(counted), Some(1)) => format!("{} of 1 {counted}", spec.plural),
            (Some(counted), Some(count)) => format!("{} of {count} {counted}s", spec.plural),
            _ => spec.plural.to_owned(),
        }
    }
}

/// ```
/// use whitewater_history::object::{ModelKind, locks};
///
/// assert_eq!("semaphore=3".parse(), Ok(locks::semaphore(3)));
/// assert!("semaphore".parse::<ModelKind>().is_err());
/// ```
impl FromStr for ModelKind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        for spec in MODELS {
            let (word, rest) = (spec.name, text.strip_prefix(spec.name));
            match (spec.counted, rest) {
                (None, Some("")) => return Ok(spec.kind()),
                (Some(counted), Some(rest)) => {
                    let count = rest.strip_prefix('=').and_then(|number| number.parse().ok());
                    let count = count.filter(|&count| count > 0).ok_or_else(|| {
                        format!(
                            "{text:?} needs the number of {counted}s: write {word}=N, where N is \
                             at least 1"
                        )
                    })?;
                    return Ok(ModelKind::new(word, Some(count)));
                }
                _ => {}
            }
        }
        let count = |spec: &ModelSpec| spec.counted.map_or("", |_| "=N");
        let known = MODELS.iter().map(|spec| format!("{}{}", spec.name, count(spec)));
        let known: Vec<String> = known.collect();
        Err(format!("the known models are {}", known.join(", ")))
    }
}

/// The model of each key in a history. Usually all keys have the same one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Models {
    /// The distinct models.
    pub(crate) kinds: Vec<ModelKind>,
    /// The model of each key, or empty if there is only one model.
    by_key: Vec<ModelKind>,
}

impl From<ModelKind> for Models {
    fn from(kind: ModelKind) -> Self {
        Self { kinds: vec![kind], by_key: Vec::new() }
    }
}

impl Models {
    /// Reads the models from key names such as `register-k1` and `append-k2`, which a run with
    /// several workloads uses. Returns `None` unless every key has such a name.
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

    pub(crate) fn for_key(&self, key: u32) -> ModelKind {
        *self.by_key.get(key as usize).unwrap_or(&self.kinds[0])
    }
}

/// Determines the models of a history. Fails at the first operation that its model does not
/// support.
pub(crate) fn models(
    file: &str,
    history: &History,
    requested: Option<ModelKind>,
) -> Result<Models, CheckError> {
    let inferred = || MODELS.iter().rfind(|spec| (spec.matches)(history)).map(|spec| spec.kind());
    let noted = || noted_model(history)?.parse().ok();
    let declared = requested.or_else(noted).map(Models::from).or_else(|| Models::named(history));
    let models = declared
        .unwrap_or_else(|| inferred().expect("the default model matches every history").into());
    models.kinds.iter().try_for_each(|model| fits(file, history, &models, *model, requested))?;
    initial_fits(file, history, &models).map(|()| models)
}

/// Fails at the first operation that `model` does not support, among the keys of that model.
fn fits(
    file: &str,
    history: &History,
    models: &Models,
    model: ModelKind,
    requested: Option<ModelKind>,
) -> Result<(), CheckError> {
    let spec = model_spec(model);
    let is_own = |it: &&Operation| models.by_key.is_empty() || models.for_key(it.key) == model;
    let own = || history.operations.iter().filter(is_own);
    let refused = |position: u32, message: String| CheckError::Model {
        file: file.to_owned(),
        line: history.line(position),
        message,
    };
    let is_stray = |operation: &&Operation| !spec.functions.contains(&operation.function);
    if !history.census().has_only(spec.functions)
        && let Some(stray) = own().find(is_stray)
    {
        let words: Vec<&str> = spec.functions.iter().map(|function| function.word()).collect();
        let message = format!(
            "{} is not an operation of {} {}, which supports {}{}",
            stray.function.word(),
            model.article(),
            model.word(),
            words.join(", "),
            match (requested, models.kinds.len()) {
                (Some(_), _) => "",
                (None, 1) =>
                    " (the model was inferred from the other operations; choose one with --model)",
                (None, _) => " (the model was inferred from the key's name)",
            },
        );
        return Err(refused(stray.invoked, message));
    }
    if let Some((operation, message)) = misfit(history, spec, own()) {
        let is_answer = operation.function == Function::Read;
        let position = if is_answer { operation.completed } else { operation.invoked };
        return Err(refused(position, message));
    }
    Ok(())
}

/// Finds the first operation whose value the model would misread.
fn misfit<'a>(
    history: &History,
    spec: &ModelSpec,
    mut operations: impl Iterator<Item = &'a Operation>,
) -> Option<(&'a Operation, String)> {
    if !history.census().has_write_without_value && spec.validate_value.is_none() {
        return None;
    }
    operations.find_map(|operation| {
        let message = match operation.is_write_without_value() {
            true => Some(format!(
                "a{} {} needs a value; write null explicitly if that is the value",
                if operation.function == Function::Append { "n" } else { "" },
                operation.function.word()
            )),
            false => spec.validate_value.and_then(|trouble| trouble(history, operation)),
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
        let (json, model) = (history.values.json(initial), models.for_key(key));
        (model_spec(model).validate_initial)(&json).map_err(|wanted| CheckError::Initial {
            file: file.to_owned(),
            key: history.key(key).to_owned(),
            message: format!(
                "the initial value of {} {} must be {wanted}, not {json}",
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

    /// The expected start of a model's row in the documentation: its name and its operations.
    fn row(spec: &ModelSpec) -> String {
        let function = |function: &Function| {
            let words = Function::WORDS[*function as usize].1;
            let others = words[1..].iter().map(|word| format!(" (`{word}`)"));
            format!("`{}`{}", words[0], others.collect::<String>())
        };
        let count = spec.counted.map_or("", |_| "=N");
        let functions: Vec<String> = spec.functions.iter().map(function).collect();
        format!("| `{}{count}` | {} |", spec.name, functions.join(", "))
    }

    #[test]
    fn the_documentation_has_every_model_with_its_operations() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/workloads.md");
        let text = std::fs::read_to_string(path).unwrap();
        let mut lines = text.lines().skip_while(|line| !line.starts_with("| `--model` |")).skip(2);
        for spec in MODELS {
            let line = lines.next().unwrap_or_default();
            assert!(line.starts_with(&row(spec)), "docs/workloads.md: {line}, not {} …", row(spec));
        }
        assert_eq!(lines.next(), Some(""), "docs/workloads.md has more models than there are");
    }

    #[test]
    fn names_are_found_and_none_begins_like_one_that_counts() {
        for (index, spec) in MODELS.iter().enumerate() {
            assert!(!spec.functions.is_empty());
            for other in MODELS.iter().skip(index + 1) {
                assert_ne!(spec.name, other.name);
            }
            for other in MODELS.iter().filter(|other| other.counted.is_some()) {
                assert!(spec.name == other.name || !spec.name.starts_with(other.name));
            }
            let other = spec.other.map(|other| super::model_spec(other.parse().unwrap()));
            assert!(other.is_none_or(|other| other.functions == spec.functions));
        }
        assert!((MODELS[0].matches)(&crate::history::History::default()));
    }
}
