//! Suggests `--initial` or `--absent` if clients saw a value that nobody had written.

use std::collections::{HashMap, HashSet};

use serde_json::{Value as Json, json};

use super::Checked;
use crate::history::{Assumption, Function, History, Operation, Outcome, Value, shell_word};
use crate::verdict::Verdict;

/// How many keys a note lists with their own initial values.
const KEYS_MAX: usize = 5;

/// The value that a key appears to have had before the history began.
struct Guess {
    key: u32,
    value: Json,
    /// It was seen before any update began, and no client ever wrote it.
    is_certain: bool,
}

impl Checked<'_> {
    /// Prefers whichever option explains the whole history.
    pub(super) fn initial_or_absent(&self) -> Option<String> {
        if !self.is_violation() {
            return None;
        }
        match self.initial() {
            Some((note, Verdict::Pass)) => Some(note),
            initial => self.absent().or(initial.map(|(note, _)| note)),
        }
    }

    /// The note, and the verdict with the suggested initial values.
    fn initial(&self) -> Option<(String, Verdict)> {
        let (history, model) = (self.history, self.model()?);
        let guess = if self.is_register() { guess_register } else { guess_collection };
        let keys = (0..history.keys() as u32).filter(|&key| history.initial(key) == Value::NIL);
        let guesses: Vec<Guess> = keys.clone().filter_map(|key| guess(history, key)).collect();
        let first = guesses.first()?;
        let is_shared = guesses.iter().all(|guess| guess.value == first.value)
            && (guesses.len() > 1 || history.key(first.key).is_empty());
        let mut variant = history.clone();
        let option = if is_shared {
            keys.for_each(|key| variant.set_initial(key, &first.value));
            format!("--initial {}", shell_word(&first.value.to_string()))
        } else {
            guesses.iter().for_each(|guess| variant.set_initial(guess.key, &guess.value));
            per_key_options(history, &guesses)
        };
        let result = self.check(&variant, model)?;
        let observed = match history.key(first.key) {
            "" => format!("a client saw {} before any client had written it", first.value),
            key => format!(
                "a client saw {} in key {key:?} before any client had written it",
                first.value
            ),
        };
        let condition = "the data existed before the history began";
        let note = self.note(condition, &result, &option).or_else(|| {
            // The verdict stays, but the witness would blame the wrong operations.
            let is_certain = guesses.iter().any(|guess| guess.is_certain);
            is_certain.then(|| format!("If {condition}, use {option}"))
        })?;
        Some((format!("{observed}. {note}"), result.verdict))
    }

    /// Looks for a value that stores commonly return for a missing key or an empty queue.
    fn absent(&self) -> Option<String> {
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
        let observed = format!("clients saw {value}, which was treated as an ordinary value");
        self.suggest(&observed, "it means \"absent\" or \"empty\"", &Assumption::Absent(value))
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

fn is_placeholder(json: &Json) -> bool {
    const WORDS: [&str; 10] =
        ["", "nil", "null", "none", "notfound", "missing", "absent", "empty", "nokey", "errnokey"];
    match json {
        Json::String(text) => {
            let letters: String = text.chars().filter(|it| it.is_alphanumeric()).collect();
            WORDS.contains(&letters.to_lowercase().as_str())
        }
        other => [json!(0), json!(-1), json!(false), json!([]), json!({})].contains(other),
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

fn operations(history: &History, key: u32) -> impl Iterator<Item = &Operation> + Clone {
    history.by_key().operations(key).iter().map(|&index| &history[index])
}

/// Whether an operation could be the source of a value. A failed update could: if a client saw its
/// value, a wrong `fail` is more likely than an initial value. A failed cas is too common to count.
fn may_be_source(operation: &&Operation) -> bool {
    operation.function != Function::Cas || matches!(operation.outcome, Outcome::Ok | Outcome::Info)
}

/// The position at which the first update of a key was invoked.
fn first_update(history: &History, key: u32) -> u32 {
    let mut updates = operations(history, key).filter(may_be_source);
    updates.find(|it| !it.function.value_is_answer()).map_or(u32::MAX, |it| it.invoked)
}

/// The first value that was seen before any write of it began. Only an initial value can be.
fn guess_register(history: &History, key: u32) -> Option<Guess> {
    let mut first_write: HashMap<Value, u32> = HashMap::new();
    for operation in operations(history, key).filter(may_be_source) {
        // A cas from a value to itself is not the source of that value.
        if let Some(value) = operation.written().filter(|it| observed(operation) != Some(*it)) {
            first_write.entry(value).or_insert(operation.invoked);
        }
    }
    let (operation, value) = operations(history, key).find_map(|operation| {
        let value = observed(operation).filter(|value| *value != Value::NIL)?;
        let is_early = first_write.get(&value).is_none_or(|&at| at > operation.completed);
        is_early.then_some((operation, value))
    })?;
    let first_update = first_update(history, key);
    let is_certain = (operation.completed < first_update || operation.invoked == first_update)
        && operations(history, key).all(|other| other.written() != Some(value));
    Some(Guess { key, value: history.values.json(value), is_certain })
}

/// The content of a counter, set or queue that clients saw before the first update began.
fn guess_collection(history: &History, key: u32) -> Option<Guess> {
    let first_update = first_update(history, key);
    let mut early = operations(history, key)
        .filter(|it| it.completed < first_update && observed(it).is_some_and(|it| it != Value::NIL))
        .map(|operation| history.values.json(operation.value));
    let value = match history.census().has(Function::Dequeue) {
        true => early.collect(),
        false => early.next()?,
    };
    (value != json!([]) && value != 0).then_some(Guess { key, value, is_certain: false })
}
