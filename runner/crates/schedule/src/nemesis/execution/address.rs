//! Restarts a member at a new address under its old id, and informs the leader, as when a container is rescheduled.

use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::internal::timeline::ChangeOutcome;

use super::context::{Context, Observation, Operation};
use super::requests::Requests;
use crate::cluster::ProcessState;
use crate::nemesis::act::Act;

/// The pause before a refused request is sent again.
const RETRY_PAUSE_NS: u64 = 100 * MILLISECOND;

#[derive(Debug)]
pub(super) struct Readdress {
    node: u32,
    /// Whether the node has yet to exit and to get its address.
    must_move: bool,
    requests: Requests,
    effects: Vec<String>,
}

impl Readdress {
    pub(super) fn begin(node: u32, context: &mut Context<'_>) -> Self {
        // Nothing else may start the node at its old address.
        context.active.add(context.fault, &Act::Kill(node));
        // The node may be down already.
        let _ = context.backend.kill(node, true);
        Self { must_move: true, ..Self::resume(node, context) }
    }

    /// Completes a move that was interrupted or refused.
    pub(super) fn resume(node: u32, context: &Context<'_>) -> Self {
        Self {
            node,
            must_move: false,
            requests: Requests::new(context.backend),
            effects: Vec::new(),
        }
    }

    fn switch(&mut self, context: &mut Context<'_>) -> Result<(), String> {
        let node = self.node;
        context.active.remove(context.fault, &Act::Kill(node));
        let address = context.backend.switch_address(node);
        context.start_unless_held(node).map_err(|error| format!("start failed: {error}"))?;
        let address = address.map_err(|error| error.to_string())?;
        context.active.members.unannounced.insert(node);
        self.effects.push(format!("n{node}: restarted at {address}"));
        Ok(())
    }

    fn finish(&mut self, at_ns: Option<u64>, effect: String) -> Option<Observation> {
        self.effects.push(effect);
        Some(Observation { at_ns, effects: std::mem::take(&mut self.effects) })
    }
}

impl Operation for Readdress {
    fn step(&mut self, context: &mut Context<'_>) -> Option<Observation> {
        let (node, now_ns) = (self.node, context.backend.now_ns());
        if self.must_move && matches!(context.backend.process(node), ProcessState::Down(_)) {
            self.must_move = false;
            if let Err(error) = self.switch(context) {
                return self.finish(None, format!("n{node}: {error}"));
            }
        }
        let took_ms = self.requests.took_ms(now_ns);
        if self.requests.poll(context.backend) == Some(ChangeOutcome::Acknowledged) {
            context.active.members.unannounced.remove(&node);
            let effect =
                format!("the leader acknowledged the address of n{node} after {took_ms} ms");
            return self.finish(Some(self.requests.since_ns), effect);
        }
        if self.requests.is_late(now_ns, self.requests.within_ns) {
            let (seconds, error) = (took_ms / 1_000, self.requests.last_error());
            let effect =
                format!("no leader acknowledged the address of n{node} in {seconds} s{error}");
            return self.finish(None, effect);
        }
        if let Some((leader, _)) = context.backend.view().leader(now_ns)
            && !self.must_move
            && self.requests.may_send(now_ns, RETRY_PAUSE_NS)
        {
            self.requests.address(leader, node, context.backend);
        }
        None
    }
}
