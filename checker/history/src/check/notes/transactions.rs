//! Finds the ambiguities of a history in the steps of its transactions.

use std::collections::{HashMap, HashSet};

use serde_json::Value as Json;

use super::guess::{Guess, is_placeholder};
use crate::history::{Function, History, Operation, Outcome, Step, Value};

/// The reads that have a result, with their transactions.
pub(super) fn reads(history: &History) -> impl Iterator<Item = (&Operation, &Step)> {
    let committed = history.operations.iter().filter(|it| it.outcome == Outcome::Ok);
    let steps = committed.flat_map(|it| history.steps(it).iter().map(move |step| (it, step)));
    steps.filter(|(_, step)| step.function == Function::Read)
}

/// Whether each key is an append list.
pub(super) fn lists(history: &History) -> Vec<bool> {
    let mut is_list = vec![false; history.keys()];
    let appends = history.all_steps().filter(|step| step.function == Function::Append);
    appends.for_each(|step| is_list[step.key as usize] = true);
    is_list
}

/// For each key without an initial value, the first result that no transaction can have written.
pub(super) fn guess_initial_values(history: &History) -> Vec<Guess> {
    let mut first_write: HashMap<(u32, Value), u32> = HashMap::new();
    let mut first_update = vec![u32::MAX; history.keys()];
    for operation in &history.operations {
        for step in history.steps(operation).iter().filter(|it| it.function != Function::Read) {
            first_write.entry((step.key, step.value)).or_insert(operation.invoked);
            let first = &mut first_update[step.key as usize];
            *first = operation.invoked.min(*first);
        }
    }
    let (is_list, mut guessed) = (lists(history), HashSet::new());
    let guess = |(operation, step): (&Operation, &Step)| {
        let key = step.key;
        if step.value == Value::NIL || history.initial(key) != Value::NIL || guessed.contains(&key)
        {
            return None;
        }
        let is_unwritten = |value: &Value| {
            // Only a value such as 0 is likely to be both the initial one and written again.
            let is_later = |at: &u32| {
                *at > operation.completed
                    && !history.lacks_invocations
                    && !is_list[key as usize]
                    && is_placeholder(&history.values.json(*value))
            };
            first_write.get(&(key, *value)).is_none_or(is_later)
        };
        let first_update = first_update[key as usize];
        let value = match history.list(step) {
            Some([]) if first_update == u32::MAX => return None,
            Some(list) if is_list[key as usize] => {
                let first = list.iter().copied().take_while(is_unwritten);
                let first: Vec<Json> = first.map(|element| history.values.json(element)).collect();
                (!first.is_empty()).then_some(first)?.into()
            }
            _ if is_list[key as usize] => return None,
            _ => is_unwritten(&history.register_value(step)).then(|| history.result_json(step))?,
        };
        guessed.insert(key);
        let is_first = operation.completed < first_update || operation.invoked == first_update;
        Some(Guess { key, value, is_certain: is_first && !history.lacks_invocations })
    };
    reads(history).filter_map(guess).collect()
}

/// A result that stores commonly return for a missing key, and that no transaction wrote.
pub(super) fn placeholder(history: &History) -> Option<Json> {
    let writes = || history.all_steps().filter(|step| step.function == Function::Write);
    let mut seen: HashSet<Value> = writes().map(|step| step.value).collect();
    let registers: HashSet<u32> = writes().map(|step| step.key).collect();
    let is_candidate = |(_, step): &(&Operation, &Step)| match history.list(step) {
        // An empty list is an ordinary state of an append list.
        Some([]) => registers.contains(&step.key) && seen.insert(history.register_value(step)),
        Some(_) => false,
        None => seen.insert(step.value),
    };
    let candidates = reads(history).filter(is_candidate);
    candidates.map(|(_, step)| history.result_json(step)).find(is_placeholder)
}
