//! The tree of a program. Its leaves name statements by id, so that the statements stay one list in a plan.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use whitewater_history::internal::SharedSort;

use super::statement::{Statement, is_default};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Step {
    Do(u32),
    /// Heals a started fault. In a `Parallel`, it first lets the statements beside it take effect.
    Stop(u32),
    /// One step after the other, with each `At` beside them.
    Series(Vec<Step>),
    Parallel(Vec<Step>),
    /// A series that owns its load and its started faults.
    Sequence(Sequence),
    /// Statements and stops for which the next step does not wait. The end of their sequence does, except for an event.
    Meanwhile(Vec<Step>),
    /// A series that begins at a time of the fault phase.
    At {
        at_ms: u64,
        steps: Vec<Step>,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sequence {
    /// The name under which it counts as covered.
    #[serde(default, skip_serializing_if = "is_default")]
    pub name: Option<String>,
    /// Its earliest start.
    #[serde(default, skip_serializing_if = "is_default")]
    pub at_ms: Option<u64>,
    /// An outermost one is left out unless it begins before this time.
    #[serde(default, skip_serializing_if = "is_default")]
    pub before_ms: Option<u64>,
    /// Whether an outermost one begins without waiting for the cluster to recover.
    #[serde(default, skip_serializing_if = "is_default")]
    pub at_once: bool,
    /// Whether it assigns the roles again, although it is inside another block.
    #[serde(default, skip_serializing_if = "is_default")]
    pub new_roles: bool,
    pub steps: Vec<Step>,
}

impl Step {
    pub fn sequence(name: Option<String>, steps: Vec<Step>) -> Self {
        Self::Sequence(Sequence { name, steps, ..Sequence::default() })
    }

    pub fn as_sequence(&self) -> Option<&Sequence> {
        if let Self::Sequence(it) = self { Some(it) } else { None }
    }

    pub fn as_sequence_mut(&mut self) -> Option<&mut Sequence> {
        if let Self::Sequence(it) = self { Some(it) } else { None }
    }

    /// These steps one after the other.
    pub(crate) fn in_series(mut steps: Vec<Step>) -> Self {
        if steps.len() == 1 { steps.remove(0) } else { Self::Series(steps) }
    }

    /// These steps at the same time.
    pub fn together(mut steps: Vec<Step>) -> Self {
        if steps.len() == 1 { steps.remove(0) } else { Self::Parallel(steps) }
    }

    pub fn children(&self) -> &[Step] {
        match self {
            Self::Do(_) | Self::Stop(_) => &[],
            Self::Series(steps)
            | Self::Parallel(steps)
            | Self::Meanwhile(steps)
            | Self::Sequence(Sequence { steps, .. })
            | Self::At { steps, .. } => steps,
        }
    }

    fn children_mut(&mut self) -> Option<&mut Vec<Step>> {
        match self {
            Self::Do(_) | Self::Stop(_) => None,
            Self::Series(steps)
            | Self::Parallel(steps)
            | Self::Meanwhile(steps)
            | Self::Sequence(Sequence { steps, .. })
            | Self::At { steps, .. } => Some(steps),
        }
    }

    /// This step and all steps inside it, in the order of the source.
    pub fn walk(&self) -> impl Iterator<Item = &Step> {
        let mut stack = vec![self];
        std::iter::from_fn(move || {
            stack.pop().inspect(|it| stack.extend(it.children().iter().rev()))
        })
    }

    pub fn depth(&self) -> usize {
        1 + self.children().iter().map(Self::depth).max().unwrap_or(0)
    }

    pub fn statement(&self) -> Option<u32> {
        if let Self::Do(id) = self { Some(*id) } else { None }
    }

    pub fn stopped(&self) -> Option<u32> {
        if let Self::Stop(id) = self { Some(*id) } else { None }
    }

    /// The ids of its statements, in the order of the source.
    pub fn ids(&self) -> impl Iterator<Item = u32> {
        self.walk().filter_map(Self::statement)
    }

    /// Whether a part of it is bound to a time, and so cannot be moved or repeated.
    pub fn has_time(&self) -> bool {
        self.walk().any(|it| matches!(it, Self::At { .. }))
    }

    /// Moves its times later.
    pub fn delay(&mut self, by_ms: u64) {
        match self {
            Self::At { at_ms, .. } => *at_ms += by_ms,
            Self::Sequence(Sequence { at_ms, before_ms, .. }) => {
                at_ms.iter_mut().chain(before_ms).for_each(|it| *it += by_ms)
            }
            _ => {}
        }
        self.children_mut().into_iter().flatten().for_each(|it| it.delay(by_ms));
    }

    /// Points each leaf at the statement that now stands for its id, or removes it. Returns whether anything is left.
    pub(crate) fn relink(&mut self, by_id: &BTreeMap<u32, &Statement>) -> bool {
        match self {
            Self::Do(id) => by_id.get(id).map(|it| *id = it.id).is_some(),
            Self::Stop(id) => {
                by_id.get(id).filter(|it| it.is_started).map(|it| *id = it.id).is_some()
            }
            _ => self.children_mut().is_some_and(|steps| {
                steps.retain_mut(|it| it.relink(by_id));
                !steps.is_empty()
            }),
        }
    }
}

/// Numbers statements from `first`, and keeps the steps pointing at them.
pub(crate) fn renumber(faults: &mut [Statement], steps: &mut [Step], first: u32) {
    let renumbered =
        faults.iter_mut().zip(first..).map(|(it, id)| (std::mem::replace(&mut it.id, id), &*it));
    let by_id = renumbered.collect();
    steps.iter_mut().for_each(|it| _ = it.relink(&by_id));
}

/// An outermost step with its statements, of which it has at least one. Sequences run one at a time, and any other step
/// runs beside them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    pub step: Step,
    pub faults: Vec<Statement>,
}

impl Block {
    /// The blocks of a program, as far as `faults` has their statements. Those keep their order.
    pub fn all<'a>(faults: impl IntoIterator<Item = &'a Statement>, steps: &[Step]) -> Vec<Block> {
        let faults = Vec::from_iter(faults);
        let by_id = faults.iter().map(|it| (it.id, *it)).collect();
        let places: BTreeMap<u32, usize> = faults.iter().map(|it| it.id).zip(0..).collect();
        let block = |mut step: Step| {
            step.relink(&by_id).then_some(())?;
            let mut faults = Vec::from_iter(step.ids().map(|id| by_id[&id].clone()));
            faults.order_by_key(|it| places[&it.id]);
            (!faults.is_empty()).then_some(Block { step, faults })
        };
        steps.iter().cloned().filter_map(block).collect()
    }

    /// Groups each sequence with the following ones that continue on its last node.
    pub fn chains(all: &[Block]) -> impl Iterator<Item = &[Block]> {
        all.chunk_by(|_, next| next.faults[0].hits_same_node)
    }

    /// One fault as a sequence.
    pub fn single(fault: Statement) -> Self {
        Self { step: Step::sequence(None, vec![Step::Do(fault.id)]), faults: vec![fault] }
    }

    pub(crate) fn is_sequence(&self) -> bool {
        self.step.as_sequence().is_some()
    }

    /// Whether it runs while the cluster is started, instead of in the fault phase.
    pub fn is_first_start(&self) -> bool {
        self.is_sequence() && self.faults.iter().any(Statement::awaits_first_start)
    }

    pub fn name(&self) -> Option<&str> {
        self.step.as_sequence()?.name.as_deref()
    }

    /// Its own time, or else the earliest at which a statement's turn is expected.
    pub fn start_ms(&self) -> u64 {
        self.step
            .as_sequence()
            .and_then(|it| it.at_ms)
            .or(self.faults.iter().map(|it| it.at_ms.saturating_sub(it.after_ms)).min())
            .unwrap_or(0)
    }

    pub fn has(&self, id: u32) -> bool {
        self.faults.iter().any(|it| it.id == id)
    }

    pub(crate) fn numbered_from(mut self, first: u32) -> Self {
        renumber(&mut self.faults, std::slice::from_mut(&mut self.step), first);
        self
    }
}
