//! Drives a leadership transfer to its end.

use whitewater_checker::internal::MILLISECOND;

use super::context::{Context, Observation, Operation};
use super::requests::{Requests, STATUS_DEADLINE_NS};
use crate::nemesis::act::DesiredState;
use crate::nemesis::backend::FaultBackend;

/// How long to wait for a leadership transfer before asking again.
const TRANSFER_PATIENCE_NS: u64 = 800 * MILLISECOND;

#[derive(Debug)]
pub(super) struct Transfer {
    successor: Option<u32>,
    must_fail: bool,
    requests: Requests,
    /// The leader and term at the start.
    first: Option<(u32, u64)>,
    /// For a transfer that must fail: how it started, and the commit index and time when the leader gave up.
    begun: Option<(String, Option<(u64, u64)>)>,
}

impl Operation for Transfer {
    fn step(&mut self, context: &mut Context<'_>) -> Option<Observation> {
        self.requests.poll(context.backend);
        match self.successor {
            Some(successor) if self.must_fail => self.fail_transfer(successor, context.backend),
            successor => {
                self.transfer(successor, context.backend).or_else(|| self.give_up(context))
            }
        }
    }
}

impl Transfer {
    pub(super) fn new(successor: Option<u32>, must_fail: bool, backend: &dyn FaultBackend) -> Self {
        let first = backend.view().leader(backend.now_ns());
        Self { successor, must_fail, requests: Requests::new(backend), first, begun: None }
    }

    fn transfer(
        &mut self,
        target: Option<u32>,
        backend: &mut dyn FaultBackend,
    ) -> Option<Observation> {
        let now_ns = backend.now_ns();
        let Some(first) = self.first else {
            return Some(Observation::no_effect("there was no leader".into()));
        };
        let led = backend.view().leader(now_ns);
        // A target that reports no terms always reports term 0.
        let is_successor =
            |(node, term): &(u32, u64)| *term > first.1 || *term == first.1 && *node != first.0;
        if let Some((next, term)) = led.filter(is_successor) {
            let fact = format!(
                "n{} led term {} and n{next} led term {term} {} ms after the request",
                first.0,
                first.1,
                self.requests.took_ms(now_ns)
            );
            return Some(Observation::at(now_ns, fact));
        }
        if self.requests.is_late(now_ns, self.requests.within_ns) {
            let reason = format!(
                "no leader was elected after term {}{}",
                first.1,
                self.requests.last_error()
            );
            return Some(Observation::no_effect(reason));
        }
        if let Some((leader, _)) = led
            && self.may_request_transfer(backend)
        {
            self.requests.transfer(leader, target, backend);
        }
        None
    }

    /// The program may heal the successor only after this transfer. Both would then wait for the whole time of a recovery.
    fn give_up(&self, context: &Context<'_>) -> Option<Observation> {
        let node = self.successor.filter(|_| !context.is_beside && !context.is_patient)?;
        let is_held = context.active.state_by_faults(node) != DesiredState::Up;
        let was_tried = self.requests.is_late(context.backend.now_ns(), TRANSFER_PATIENCE_NS);
        (is_held && was_tried).then(|| {
            Observation::no_effect(format!("n{node}: another fault keeps it from taking over"))
        })
    }

    /// A leader accepts no writes during a transfer (Raft thesis, section 3.10). Asking again before it has given up
    /// could keep a correct one from ever serving.
    fn may_request_transfer(&self, backend: &dyn FaultBackend) -> bool {
        let Some(sent) = &self.requests.sent else { return true };
        let (now_ns, written_ns) =
            (backend.now_ns(), backend.acknowledged_writes().into_values().max());
        match written_ns.filter(|it| it + TRANSFER_PATIENCE_NS > self.requests.since_ns) {
            // The clients are writing, so a later write shows that the attempt is over.
            Some(written_ns) => {
                written_ns > sent.sent_ns && self.requests.may_send(now_ns, TRANSFER_PATIENCE_NS)
            }
            // Nothing shows that, so each pause is twice as long as the one before.
            None => self
                .requests
                .may_send(now_ns, TRANSFER_PATIENCE_NS + (sent.sent_ns - self.requests.since_ns)),
        }
    }

    /// Asks the leader to transfer to a node that cannot take over. The leader must give up and
    /// resume committing.
    fn fail_transfer(
        &mut self,
        target: u32,
        backend: &mut dyn FaultBackend,
    ) -> Option<Observation> {
        let (now_ns, view) = (backend.now_ns(), backend.view());
        let Some((leader, term)) = self.first else {
            return Some(Observation::no_effect("there was no leader".into()));
        };
        if self.requests.sent.is_none() {
            self.requests.transfer(leader, Some(target), backend);
            return None;
        }
        let own = self
            .requests
            .fresh_status(leader, &view)
            .filter(|it| it.is_leader() && it.term == term);
        if self.begun.is_none() {
            let refused =
                self.requests.error.as_ref().map(|(_, it)| format!("n{leader} refused ({it})"));
            let tries = own.is_some_and(|status| status.transfer == Some(target));
            let begun =
                tries.then(|| format!("n{leader} tried to transfer leadership to n{target}"));
            // Most servers do not report a transfer in progress.
            let asked = (own.is_some() && self.requests.is_late(now_ns, STATUS_DEADLINE_NS))
                .then(|| format!("n{leader} did not refuse to transfer leadership to n{target}"));
            self.begun = begun.or(refused).or(asked).map(|begun| (begun, None));
        }
        let Some((begun, since)) = &mut self.begun else {
            let is_late =
                self.requests.is_late(now_ns, self.requests.answer_within_ns + STATUS_DEADLINE_NS);
            let reason = format!("n{leader} did not start a transfer to n{target}");
            return is_late.then(|| Observation::no_effect(reason));
        };
        if let Some(status) = own.filter(|status| status.transfer.is_none())
            // Any entry committed from now on was committed after the leader gave up.
            && let (commit, since_ns) = *since.get_or_insert((status.commit, now_ns))
            && (status.commit > commit || backend.acknowledged_writes().values().any(|it| *it > since_ns))
        {
            let begun = begun.clone();
            let took_ms = self.requests.took_ms(now_ns);
            let fact = format!("{begun}, and committed again in term {term} after {took_ms} ms");
            return Some(Observation::at(now_ns, fact));
        }
        let begun = begun.clone();
        match view.leader(now_ns) {
            Some((next, later)) if later > term => {
                Some(Observation::no_effect(format!("{begun}, and n{next} led term {later}")))
            }
            _ => self
                .requests
                .is_late(now_ns, self.requests.within_ns)
                .then(|| Observation::no_effect(format!("{begun}, and did not commit again"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nemesis::act::{Act, ActiveActs};
    use crate::nemesis::tests::FakeBackend;

    #[test]
    fn the_program_does_not_wait_for_a_successor_that_it_holds() {
        let end_ms = |held: Act, is_beside, is_patient| {
            let (mut backend, mut active) = (FakeBackend::default(), ActiveActs::default());
            active.add(0, &held);
            let mut transfer = Transfer::new(Some(2), false, &backend);
            (0..5_000).step_by(100).find(|now_ms| {
                backend.now_ns = now_ms * MILLISECOND;
                let (backend, active) = (&mut backend, &mut active);
                let mut context =
                    Context { backend, active, fault: 1, at_once: false, is_patient, is_beside };
                transfer.step(&mut context).is_some()
            })
        };
        for held in [Act::Kill(2), Act::Pause(2)] {
            assert!(matches!(end_ms(held.clone(), false, false), Some(800..=900)));
            assert_eq!(end_ms(held.clone(), true, false), None, "the program goes on");
            assert_eq!(end_ms(held, false, true), None, "a pass depends on it");
        }
        assert_eq!(end_ms(Act::Kill(3), false, false), None);
    }

    #[test]
    fn a_transfer_is_requested_again_only_after_the_leader_has_had_time_to_serve() {
        // The times of the requests that a leader accepts, but never completes.
        let requests_ms = |outage_ms| {
            let mut backend = FakeBackend::default();
            backend.writes_from_ms.insert(1, 0);
            (backend.now_ns, backend.outage_ms) = (2_000 * MILLISECOND, outage_ms);
            let mut request = Transfer::new(None, false, &backend);
            Vec::from_iter((2_000..6_000).step_by(100).filter(|now_ms| {
                backend.now_ns = now_ms * MILLISECOND;
                request.transfer(None, &mut backend);
                request.requests.sent.as_mut().unwrap().answer.take().is_some()
            }))
        };
        assert_eq!(requests_ms(2_000..5_000), [2_000, 5_000, 5_800]);
        assert_eq!(requests_ms(0..9_000), [2_000, 2_800, 4_400], "nobody writes");
    }
}
