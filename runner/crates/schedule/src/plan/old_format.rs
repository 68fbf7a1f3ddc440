//! Translates what older plans have in place of a tree: faults with only a time, and the `stage` of format 2.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use whitewater_history::internal::SharedSort;

use super::Plan;
use crate::nemesis::{Block, Role, Statement, Step, place_in_turn};
use crate::workload::Load;

/// The first format in which a sequence says when it is left out.
const HAS_DEADLINES: u32 = 4;

/// A fault's place in its sequence.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Stage {
    /// Sequences run one at a time, in this order, each after the cluster has recovered.
    sequence: u32,
    /// The sequence's name, for coverage.
    name: Option<String>,
    /// A stage begins when the faults of the previous one have lasted their time.
    number: u32,
    /// The pause before this fault.
    #[serde(default)]
    after_ms: u64,
    /// The pause between its end and the next stage.
    #[serde(default)]
    wait_ms: u64,
    /// Keep the fault until this later stage is in effect. Without such a stage, it is kept until the earlier ones are over.
    until: Option<u32>,
    /// The nodes to hit.
    #[serde(default)]
    roles: Vec<Role>,
    /// The load from the start of this stage, until a later one changes it or the sequence ends.
    load: Option<Load>,
}

/// The steps that begin together, by the number of their stage.
type Stages = BTreeMap<u32, Vec<Step>>;

impl Serialize for Plan {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Plan::serialize(self, serializer)
    }
}

/// The translation is here, so that it also applies to a plan inside another file, such as the state of `shrink`.
impl<'de> Deserialize<'de> for Plan {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut plan = Plan::deserialize(deserializer)?;
        // Only the faults in a program have relied on their ids.
        let in_program = || plan.faults.iter().filter(|it| it.was_in_program);
        let mut ids = BTreeSet::from_iter(in_program().map(|it| it.id));
        plan.program =
            Block::all(in_program(), &plan.program).into_iter().map(|it| it.step).collect();
        let mut unused = plan.faults.iter().map(|it| it.id).max().unwrap_or(0).saturating_add(1)..;
        for fault in plan.faults.iter_mut().filter(|it| !it.was_in_program) {
            if !ids.insert(fault.id) {
                fault.id = unused.next().unwrap_or_default();
            }
        }
        let mut sequences: BTreeMap<u32, (Option<String>, Stages)> = BTreeMap::new();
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
            fault.roles = if fault.nodes.is_empty() { roles } else { Vec::new() };
            (fault.was_in_program, fault.is_started, fault.after_ms, fault.load) =
                (true, until.is_some(), after_ms, load);
            // The pause followed the fault's end.
            *(if fault.is_started { &mut fault.rest_ms } else { &mut fault.then_ms }) = wait_ms;
            let (own_name, stages) = sequences.entry(sequence).or_default();
            *own_name = own_name.take().or(name);
            stages.entry(number).or_default().push(Step::Do(fault.id));
            until
                .into_iter()
                .for_each(|it| stages.entry(it).or_default().push(Step::Stop(fault.id)));
        }
        for (name, mut stages) in sequences.into_values() {
            stages.values_mut().for_each(|it| it.order_by_key(|step| step.stopped().is_none()));
            let mut steps = Vec::from_iter(stages.into_values().map(Step::together));
            // The end of a sequence stops its faults anyway.
            steps.pop_if(|it| it.ids().next().is_none());
            plan.program.push(Step::sequence(name, steps));
        }
        place_in_turn(&mut plan.faults, &mut plan.program, |it| !it.was_in_program);
        plan.faults.iter_mut().for_each(|it| it.was_in_program = false);
        if plan.schema_version < HAS_DEADLINES {
            plan.add_deadlines();
        }
        Ok(plan)
    }
}

impl Plan {
    /// Optional sequences were left out once the last one should have ended, except in a user's program.
    fn add_deadlines(&mut self) {
        let optional = || self.faults.iter().filter(|it| it.optional && it.line == 0);
        let ids = BTreeSet::from_iter(optional().map(|it| it.id));
        let end_ms = optional().map(Statement::end_ms).max();
        let steps = self.program.iter_mut().filter(|it| it.ids().all(|id| ids.contains(&id)));
        steps
            .filter_map(Step::as_sequence_mut)
            .for_each(|it| it.before_ms = it.before_ms.or(end_ms));
    }
}
