//! Transactions in independent groups of keys.
//!
//! `jepsen.independent` wraps a transaction as `[group, steps]`, and a `key` field means the same.
//! Each group has its own keys, so key 0 of group 5 gets the name `5/0`.

use std::borrow::Cow;
use std::collections::HashMap;

use serde_json::Value as Json;

use crate::history::History;
use crate::history::value::{Interner, Value, word};

/// For each key whose name starts with a `key` field, its name without that field.
pub(crate) type Labels = HashMap<String, String>;

/// The group of one transaction.
#[derive(Debug, Default)]
pub(crate) struct Group {
    /// The `key` field.
    pub(crate) field: Option<Json>,
    /// The first member of `[group, steps]`.
    pub(crate) pair: Option<Json>,
}

impl Group {
    /// The name of a step's key in the whole history.
    pub(crate) fn key<'a>(&self, key: &'a Json, labels: &mut Labels) -> Cow<'a, str> {
        let plain = match &self.pair {
            Some(group) => joined(&word(group), &word(key)).into(),
            None => word(key),
        };
        // A step on the key that the field names must meet the single-key operations on that key.
        let Some(group) = self.field.as_ref().map(word).filter(|group| *group != plain) else {
            return plain;
        };
        let name = joined(&group, &plain);
        if !labels.contains_key(&name) {
            labels.insert(name.clone(), plain.into_owned());
        }
        name.into()
    }
}

/// Quotes a group's name if the result would otherwise be ambiguous.
fn joined(group: &str, key: &str) -> String {
    match group.contains(['/', '"']) {
        true => format!("{group:?}/{key}"),
        false => format!("{group}/{key}"),
    }
}

impl History {
    /// Merges the groups that `key` fields made. Returns false if there are none.
    pub(crate) fn merge_groups(&mut self) -> bool {
        let labels = std::mem::take(&mut self.ambiguities.labels);
        if labels.is_empty() {
            return false;
        }
        let mut keys = Interner::default();
        let plain = self.keys.texts().map(|name| labels.get(name).map_or(name, String::as_str));
        let merged: Vec<u32> = plain.map(|name| keys.intern(name)).collect();
        let mut initial = vec![Value::NIL; keys.len()];
        for (&value, &key) in self.initial.iter().zip(&merged).filter(|(it, _)| **it != Value::NIL)
        {
            initial[key as usize] = value;
        }
        self.operations.iter_mut().for_each(|it| it.key = merged[it.key as usize]);
        self.steps.iter_mut().for_each(|step| step.key = merged[step.key as usize]);
        (self.keys, self.initial) = (keys, initial);
        true
    }
}
