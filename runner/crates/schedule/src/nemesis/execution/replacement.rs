//! Replaces a node that could also rejoin with its data. Its disk is wiped only once every voter has its committed removal, when its
//! votes and acknowledgements no longer matter. If that takes too long, it keeps its data.

use std::fmt::Display;

use whitewater_checker::internal::MILLISECOND;

use super::context::{Context, Observation, Operation};
use super::member::Move;
use super::removal::{RemovalWatch, Unconfirmed};
use crate::cluster::ProcessState;
use crate::nemesis::act::Act;
use crate::nemesis::backend::FaultBackend;

/// The delay before starting a wiped node. No message is in flight for this long, so the new node
/// receives none that was meant for the old one, whose votes and acknowledgements are lost.
const QUIET_NS: u64 = 1_500 * MILLISECOND;

#[derive(Debug)]
pub(super) struct Replacement {
    node: u32,
    leaving: Move,
    /// The effects so far, and the earliest time at which the node may start.
    emptied: Option<(Vec<String>, Option<u64>)>,
    removal: Option<RemovalWatch>,
    /// What happened to the data, once only the restart is left.
    outcome: Option<String>,
}

impl Operation for Replacement {
    fn step(&mut self, context: &mut Context<'_>) -> Option<Observation> {
        if self.outcome.is_some() {
            return self.restart(context);
        }
        let node = self.node;
        let now_ns = context.backend.now_ns();
        let hold = Act::Kill(node);
        let (Some((facts, from_ns)), Some(removal)) = (&mut self.emptied, &mut self.removal) else {
            let seen = self.leaving.step(context)?;
            if seen.at_ns.is_none() {
                return Some(seen);
            }
            // Keep the node down until it is wiped and old messages have drained.
            context.active.add(context.fault, &hold);
            let is_down = matches!(context.backend.process(node), ProcessState::Down(_));
            let killed = if is_down { Ok(()) } else { context.backend.kill(node, false) };
            self.emptied = Some((seen.effects, None));
            self.removal = Some(RemovalWatch::new(node, now_ns));
            return killed.err().map(|error| self.not_emptied(node, error, context));
        };
        if let (None, ProcessState::Down(how)) = (*from_ns, context.backend.process(node)) {
            facts.push(format!("n{node}: exited with {how}"));
            *from_ns = Some(now_ns + QUIET_NS);
        }
        let confirmed = removal.poll(&context.active.members, context.backend);
        let from_ns = from_ns.filter(|from_ns| now_ns >= *from_ns)?;
        let outcome = match confirmed {
            // Every voter has the removal, so none of them counts on the data that the node loses.
            Ok(()) => context
                .backend
                .wipe(node)
                .map(|()| "disk wiped, restarted as a joining node".into()),
            // A voter may still catch up.
            Err(Unconfirmed::Leader | Unconfirmed::Member(_))
                if now_ns
                    < from_ns + context.backend.timing().recovers_within_ms() * MILLISECOND =>
            {
                return None;
            }
            // A wipe could now make a correct server lose committed entries. The removal alone is
            // the fault's effect.
            Err(reason) => Ok(reason.to_string()),
        };
        match outcome {
            Ok(outcome) => self.outcome = Some(outcome),
            Err(error) => return Some(self.not_emptied(node, error, context)),
        }
        self.restart(context)
    }
}

impl Replacement {
    pub(super) fn new(node: u32, backend: &dyn FaultBackend) -> Self {
        Self {
            node,
            leaving: Move::new(node, backend),
            emptied: None,
            removal: None,
            outcome: None,
        }
    }

    fn restart(&mut self, context: &mut Context<'_>) -> Option<Observation> {
        let (node, now_ns) = (self.node, context.backend.now_ns());
        let outcome = self.outcome.take_if(|_| context.backend.poll_prepared(node))?;
        context.active.remove(context.fault, &Act::Kill(node));
        if let Err(error) = context.start(node) {
            return Some(self.not_emptied(node, format_args!("start failed: {error}"), context));
        }
        let mut effects = self.emptied.take().map_or_else(Vec::new, |(facts, _)| facts);
        effects.push(format!("n{node}: {outcome}"));
        Some(Observation { at_ns: Some(now_ns), effects })
    }

    fn not_emptied(
        &mut self,
        node: u32,
        error: impl Display,
        context: &mut Context<'_>,
    ) -> Observation {
        context.active.remove(context.fault, &Act::Kill(node));
        let mut effects = self.emptied.take().map_or_else(Vec::new, |(facts, _)| facts);
        effects.push(format!("n{node}: {error}"));
        Observation { at_ns: None, effects }
    }
}
