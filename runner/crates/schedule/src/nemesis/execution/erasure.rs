//! Kills a member and deletes its data, as when its disk is swapped without a membership change.

use super::context::{Context, Observation, Operation};
use super::{ProcessGoal, check_process};

#[derive(Debug)]
pub(super) struct Erasure {
    node: u32,
    since_ns: u64,
}

impl Erasure {
    pub(super) fn begin(node: u32, context: &mut Context<'_>) -> Self {
        // The node may be down already.
        let _ = context.backend.kill(node, true);
        Self { node, since_ns: context.backend.now_ns() }
    }
}

impl Operation for Erasure {
    fn step(&mut self, context: &mut Context<'_>) -> Option<Observation> {
        let node = self.node;
        let mut seen = check_process(node, ProcessGoal::Ended, self.since_ns, context.backend)?;
        match seen.at_ns.map(|_| context.backend.erase(node)) {
            Some(Ok(())) => seen.effects.push(format!("n{node}: its data folder was emptied")),
            Some(Err(error)) => seen = Observation::no_effect(format!("n{node}: {error}")),
            None => {}
        }
        Some(seen)
    }
}
