//! Suggests `--initial` or `--absent` if clients saw a value that nobody had written.

use std::collections::{HashMap, HashSet};

use serde_json::{Value as Json, json};

use super::guess::{Guess, is_placeholder};
use super::{Checked, transactions};
use crate::analysis::verdict::Verdict;
use crate::history::read::memory;
use crate::history::{Assumption, Function, History, Operation, Outcome, Value, shell_word};

/// How many keys a note lists with their own initial values.
const KEYS_MAX: usize = 5;

impl Checked<'_> {
    /// Prefers whichever option explains the whole history.
    pub(super) fn initial_or_absent(&self) -> Option<String> {
        // The guesses need tables of about the history's size.
        if !self.is_violation() || memory::ensure(self.history.bytes()).is_err() {
            return None;
        }
        match self.initial() {
            Some((note, Verdict::Pass)) => Some(note),
            initial => self.absent().or(initial.map(|(note, _)| note)),
        }
    }

    /// The note, and the verdict with the suggested initial values.
    fn initial(&self) -> Option<(String, Verdict)> {
        let history = self.history;
        let guess = if self.is_register() { guess_register } else { guess_collection };
        let keys = (0..history.keys() as u32).filter(|&key| history.initial(key) == Value::NIL);
        let guesses: Vec<Guess> = match self.transactions() {
            Some(history) => transactions::guess_initial_values(history),
            None => self
                .model()
                .map(|_| keys.clone().filter_map(|key| guess(history, key)).collect())?,
        };
        let first = guesses.first()?;
        let is_shared = guesses.iter().all(|guess| guess.value == first.value)
            && (guesses.len() > 1 || history.key(first.key).is_empty());
        let option = match is_shared {
            true => format!("--initial {}", shell_word(&first.value.to_string())),
            false => per_key_options(history, &guesses),
        };
        let result = self.check(|variant| match is_shared {
            true => keys.for_each(|key| variant.set_initial(key, &first.value)),
            false => guesses.iter().for_each(|guess| variant.set_initial(guess.key, &guess.value)),
        });
        // Transactions that write an initial value again are refused, which is better than a false
        // violation.
        let result = result.or(self.transactions().map(|_| self.result))?;
        let observed = match history.key(first.key) {
            "" => format!("a client saw {} before any client had written it", first.value),
            key => format!(
                "a client saw {} in key {key:?} before any client had written it",
                first.value
            ),
        };
        let condition = "the data existed before the history began";
        let note = self.note(condition, result, &option).or_else(|| {
            // The verdict stays, but the witness would blame the wrong operations.
            let is_certain = guesses.iter().any(|guess| guess.is_certain);
            is_certain.then(|| format!("If {condition}, use {option}"))
        })?;
        Some((format!("{observed}. {note}"), result.verdict))
    }

    fn absent(&self) -> Option<String> {
        let value =
            self.transactions().map_or_else(|| self.placeholder(), transactions::placeholder)?;
        let observed = format!("clients saw {value}, which was treated as an ordinary value");
        self.suggest(&observed, "it means \"absent\" or \"empty\"", &Assumption::Absent(value))
    }

    /// Looks for a value that stores commonly return for a missing key or an empty queue.
    fn placeholder(&self) -> Option<Json> {
        let history = self.history;
        if !self.is_register() && !history.census().has(Function::Dequeue) {
            return None;
        }
        let written: HashSet<Value> =
            history.operations.iter().filter_map(Operation::stored_value).collect();
        let mut seen = HashSet::new();
        let values = history.operations.iter().filter_map(observed).filter(|it| seen.insert(*it));
        let mut candidates = values.map(|value| (value, history.values.json(value)));
        let (_, value) = candidates.find(|(value, json)| {
            is_placeholder(json) && (!written.contains(value) || *json == "" && self.is_register())
        })?;
        Some(value)
    }
}

fn per_key_options(history: &History, guesses: &[Guess]) -> String {
    let option = |guess: &Guess| {
        format!("--initial {}", shell_word(&format!("{}={}", history.key(guess.key), guess.value)))
    };
    let options = guesses.iter().take(KEYS_MAX).map(option).collect::<Vec<_>>().join(" ");
    match guesses.len().saturating_sub(KEYS_MAX) {
        0 => options,
        more => format!("{options}, and likewise for {more} more"),
    }
}

/// The value that an operation found in a register or a queue.
fn observed(operation: &Operation) -> Option<Value> {
    match (operation.function, operation.outcome) {
        (Function::Read | Function::Cas | Function::Dequeue, Outcome::Ok) => Some(operation.value),
        (_, Outcome::Rejected) if operation.saw != Value::UNTOLD => Some(operation.saw),
        _ => None,
    }
}

/// Whether an operation could be the source of a value. A failed update could: if a client saw its
/// value, a wrong `fail` is more likely than an initial value. A failed cas is too common to count.
fn may_be_source(operation: &&Operation) -> bool {
    operation.function != Function::Cas || matches!(operation.outcome, Outcome::Ok | Outcome::Info)
}

/// The position at which the first update of a key was invoked.
fn first_update(history: &History, key: u32) -> u32 {
    let mut updates = history.operations_of(key).filter(may_be_source);
    updates.find(|it| !it.function.value_is_answer()).map_or(u32::MAX, |it| it.invoked)
}

/// The first value that was seen before any write of it began. Only an initial value can be.
fn guess_register(history: &History, key: u32) -> Option<Guess> {
    let mut first_write: HashMap<Value, u32> = HashMap::new();
    for operation in history.operations_of(key).filter(may_be_source) {
        // A cas from a value to itself is not the source of that value.
        if let Some(value) = operation.written().filter(|it| observed(operation) != Some(*it)) {
            first_write.entry(value).or_insert(operation.invoked);
        }
    }
    let (operation, value) = history.operations_of(key).find_map(|operation| {
        let value = observed(operation).filter(|value| *value != Value::NIL)?;
        let is_early = first_write.get(&value).is_none_or(|&at| at > operation.completed);
        is_early.then_some((operation, value))
    })?;
    let first_update = first_update(history, key);
    let is_certain = (operation.completed < first_update || operation.invoked == first_update)
        && history.operations_of(key).all(|other| other.written() != Some(value));
    Some(Guess { key, value: history.values.json(value), is_certain })
}

/// The content of a counter, set or queue that clients saw before the first update began.
fn guess_collection(history: &History, key: u32) -> Option<Guess> {
    let first_update = first_update(history, key);
    let mut early = history
        .operations_of(key)
        .filter(|it| it.completed < first_update && observed(it).is_some_and(|it| it != Value::NIL))
        .map(|operation| history.values.json(operation.value));
    let value = match history.census().has(Function::Dequeue) {
        true => early.collect(),
        false => early.next()?,
    };
    (value != json!([]) && value != 0).then_some(Guess { key, value, is_certain: false })
}
