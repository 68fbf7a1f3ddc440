//! Expresses what updates have returned as operations that the models already have.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;

use super::{Function, History, Operation, Outcome, Previous, Value};
use crate::object::{self, ModelKind};

impl History {
    /// What an imported update has returned, if it succeeded.
    pub(crate) fn recorded_previous(&self, update: &Operation) -> Option<(bool, Option<&Json>)> {
        let (line, index) = (self.line(update.invoked) as u32, self.index(update.invoked));
        let order = |it: &Previous| it.call.cmp(&(line, index.map_or(it.call.1, |it| it as u32)));
        let found = &self.previous[self.previous.binary_search_by(order).ok()?];
        (update.outcome == Outcome::Ok).then_some((found.existed, found.value.as_ref()))
    }

    /// A copy that is linearizable only if each update has found what it reported. `reported` says whether the key existed,
    /// and with which value if that is known.
    ///
    /// A write that returns the previous value is exactly a cas from that value. Any other report becomes an observation
    /// during the update, by a process of its own.
    #[doc(hidden)]
    pub fn with_previous_values<'a>(
        &self,
        reported: impl Fn(&Operation) -> Option<(bool, Option<&'a Json>)>,
    ) -> History {
        use Function::{Append, Cas, Delete, Read, Write};
        let (mut strict, mut observations) = (self.clone(), BTreeMap::new());
        let empty = ["".into(), 0.into(), false.into()].map(|it| strict.values.intern(&it));
        let may_hold_empty = |it: &&Operation| {
            let stored = if it.function == Cas { it.second } else { it.value };
            !it.is_read_only() && empty.contains(&stored) || empty.contains(&self.initial(it.key))
        };
        let emptied =
            BTreeSet::from_iter(self.operations.iter().filter(may_hold_empty).map(|it| it.key));
        let models = object::models("", self, None).ok();
        let has_cas =
            |key| models.as_ref().is_some_and(|it| it.for_key(key) == ModelKind::Register);
        for (index, &own) in self.operations.iter().enumerate() {
            let Some((existed, value)) =
                reported(&own).filter(|_| own.outcome == Outcome::Ok && own.is_single_key())
            else {
                continue;
            };
            let old = match value {
                Some(value) => Some(value.clone()),
                // Many servers report an empty value like an absent key.
                None if !existed && emptied.contains(&own.key) => continue,
                None if !existed => Some(Json::Null),
                // An observation could see the update's own value.
                None => self.is_first_update(&own).then(|| "some value".into()),
            };
            match (own.function, old) {
                (Write | Delete | Cas, Some(old)) if has_cas(own.key) => {
                    let second = match own.function {
                        Write => own.value,
                        Cas => own.second,
                        _ => Value::NIL,
                    };
                    let value = strict.values.intern(&old);
                    strict.operations[index] = Operation { function: Cas, value, second, ..own };
                }
                // Only a key that exists refuses a cas from "absent".
                (Write | Delete, None) if has_cas(own.key) => {
                    let (value, second, outcome) = (Value::NIL, Value::NIL, Outcome::Rejected);
                    observations
                        .insert(index, Operation { function: Cas, value, second, outcome, ..own });
                }
                (Write | Delete, Some(old)) => {
                    let value = strict.values.intern(&old);
                    observations.insert(index, Operation { function: Read, value, ..own });
                }
                (Append, Some(old)) => {
                    let parts = [old, self.values.json(own.value)];
                    let whole: String = parts.iter().filter_map(Json::as_str).collect();
                    let value = strict.values.intern(&whole.into());
                    observations.insert(index, Operation { function: Read, value, ..own });
                }
                _ => {}
            }
        }
        strict.add_beside(&observations);
        strict
    }

    /// A copy in which each of these reads has found no value. That includes one that succeeded in a later attempt, because its
    /// interval contains all attempts.
    #[doc(hidden)]
    pub fn with_absent_reads(&self, is_absent: impl Fn(&Operation) -> bool) -> History {
        let mut literal = self.clone();
        let is_ended =
            |it: &&mut Operation| it.function == Function::Read && it.outcome != Outcome::Info;
        for read in literal.operations.iter_mut().filter(is_ended).filter(|it| is_absent(it)) {
            (read.outcome, read.value) = (Outcome::Ok, Value::NIL);
        }
        literal.reindex();
        literal
    }

    /// Whether nothing else can have created the key before this update ended.
    fn is_first_update(&self, own: &Operation) -> bool {
        let others = self.by_key().operations(own.key).iter().map(|index| &self[*index]);
        self.initial(own.key) == Value::NIL
            && others
                .take_while(|it| it.invoked < own.completed)
                .all(|it| it.invoked == own.invoked || it.is_read_only())
    }

    /// Adds each operation with the interval of the one at its index.
    fn add_beside(&mut self, added: &BTreeMap<usize, Operation>) {
        let mut positions =
            Vec::from_iter(added.values().flat_map(|it| [it.invoked, it.completed]));
        positions.sort_unstable();
        self.insert_positions(&positions);
        let mut process = self.operations.iter().map(|it| it.process).max().unwrap_or(0);
        let mut moved = Vec::new();
        for (index, own) in std::mem::take(&mut self.operations).into_iter().enumerate() {
            moved.push(self.operations.len() as u32);
            self.operations.push(own);
            if let Some(other) = added.get(&index) {
                process += 1;
                self.operations.push(Operation {
                    process,
                    invoked: own.invoked + 1,
                    completed: own.completed + 1,
                    ..*other
                });
            }
        }
        self.renumber(&moved);
        self.reindex();
    }
}
