//! Translates a plan of format 2, in which each fault has a `stage`, into a tree.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Plan;
use super::stages::{Sequence, Staged};
use crate::engine::nemesis::{Role, Statement};
use crate::engine::workload::Load;

/// docs/compatibility.md explains the fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Stage {
    sequence: u32,
    name: Option<String>,
    number: u32,
    #[serde(default)]
    after_ms: u64,
    #[serde(default)]
    wait_ms: u64,
    until: Option<u32>,
    #[serde(default)]
    roles: Vec<Role>,
    load: Option<Load>,
}

impl Serialize for Plan {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Plan::serialize(self, serializer)
    }
}

/// The translation is here, so that it also applies to a plan inside another file, such as the state of `shrink`.
impl<'de> Deserialize<'de> for Plan {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut plan = Plan::deserialize(deserializer)?;
        // Format 2 did not rely on the ids.
        if plan.program.is_empty()
            && BTreeSet::from_iter(plan.faults.iter().map(|it| it.id)).len() < plan.faults.len()
        {
            plan.number_faults();
        }
        let mut sequences: BTreeMap<u32, (Sequence, Vec<usize>)> = BTreeMap::new();
        for (index, fault) in plan.faults.iter_mut().enumerate() {
            let Some(stage) = fault.old_stage.take() else { continue };
            let Stage { sequence, name, number, after_ms, wait_ms, until, roles, load } =
                serde_json::from_value(stage)
                    .map_err(|it| D::Error::custom(format!("faults[{index}].stage: {it}")))?;
            if until.is_some_and(|it| it <= number) {
                return Err(D::Error::custom(format!(
                    "faults[{index}].stage.until must be greater than its `number`; name a later stage, or remove it"
                )));
            }
            // Numbers used to replace roles.
            let roles = if fault.nodes.is_empty() { roles } else { Vec::new() };
            let statement = Statement {
                in_program: true,
                after_ms,
                then_ms: wait_ms,
                roles,
                load,
                ..fault.clone()
            };
            let (sequence, places) = sequences.entry(sequence).or_default();
            sequence.name = sequence.name.take().or(name);
            sequence.faults.push(Staged { statement, number, until });
            places.push(index);
        }
        for (sequence, places) in sequences.into_values() {
            let block = sequence.into_block();
            places.into_iter().zip(block.faults).for_each(|(at, it)| plan.faults[at] = it);
            plan.program.push(block.step);
        }
        Ok(plan)
    }
}
