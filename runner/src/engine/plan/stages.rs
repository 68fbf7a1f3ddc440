//! A sequence as numbered stages, whose statements begin together. Plans of format 2 store this form. The generator edits it,
//! because it shows at a glance which faults overlap. Only trees are executed.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

use crate::engine::nemesis::{Block, Statement, Step};

#[derive(Clone, Debug)]
pub(super) struct Staged {
    pub(super) statement: Statement,
    pub(super) number: u32,
    /// The later stage that stops the fault.
    pub(super) until: Option<u32>,
}

impl From<Statement> for Staged {
    fn from(statement: Statement) -> Self {
        Self { statement, number: 0, until: None }
    }
}

impl Deref for Staged {
    type Target = Statement;

    fn deref(&self) -> &Statement {
        &self.statement
    }
}

impl DerefMut for Staged {
    fn deref_mut(&mut self) -> &mut Statement {
        &mut self.statement
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Sequence {
    pub(super) name: Option<String>,
    pub(super) faults: Vec<Staged>,
}

impl From<Vec<Staged>> for Sequence {
    fn from(faults: Vec<Staged>) -> Self {
        Self { name: None, faults }
    }
}

impl Sequence {
    /// For a sequence of the library, which nests no blocks.
    pub(super) fn from_block(block: &Block) -> Self {
        let stages = block.step.children();
        let stage = |leaf: Step| {
            stages.iter().take_while(|it| it.walk().all(|it| *it != leaf)).count() as u32
        };
        let staged = |it: &Statement| Staged {
            statement: it.clone(),
            number: stage(Step::Do(it.id)),
            until: it.is_started.then(|| stage(Step::Stop(it.id))),
        };
        Self {
            name: block.name().map(Into::into),
            faults: block.faults.iter().map(staged).collect(),
        }
    }

    /// For a generated sequence, whose statements have no ids yet.
    pub(super) fn numbered(mut self) -> Self {
        self.faults.sort_by_key(|it| (it.number, it.after_ms));
        self.faults.iter_mut().zip(1..).for_each(|(it, id)| it.id = id);
        self
    }

    pub(super) fn into_block(mut self) -> Block {
        let mut stages: BTreeMap<u32, Vec<Step>> = BTreeMap::new();
        for fault in &mut self.faults {
            let Some(until) = fault.until else { continue };
            stages.entry(until).or_default().push(Step::Stop(fault.id));
            // Its pause still follows its end.
            if !std::mem::replace(&mut fault.is_started, true) {
                fault.rest_ms = std::mem::take(&mut fault.then_ms);
            }
        }
        self.faults
            .iter()
            .for_each(|it| stages.entry(it.number).or_default().push(Step::Do(it.id)));
        let mut steps = Vec::from_iter(stages.into_values().map(Step::together));
        // The end of a sequence stops its faults anyway.
        steps.pop_if(|it| it.ids().next().is_none());
        Block {
            step: Step::sequence(self.name, steps),
            faults: self.faults.into_iter().map(|it| it.statement).collect(),
        }
    }
}
