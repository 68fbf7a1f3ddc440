//! Runs the outermost sequences one at a time, each on a cluster that has recovered.

use whitewater_checker::internal::MILLISECOND;

use super::cursor::{Cursor, Pass};
use super::outcomes::Attempt;
use super::pause::Pause;
use super::scopes::{OUTSIDE, Scopes};
use super::{Interpreter, LEADER_POLL_NS};
use crate::nemesis::catalogue::SkipReason;
use crate::nemesis::recovery::{Readiness, RecoveryWait};
use crate::nemesis::roles::Roles;
use crate::nemesis::{FaultBackend, Statement};
use crate::rng::SeededRng;

/// The RNG stream for roles.
const ROLES_PURPOSE: u64 = 1;

impl Interpreter {
    /// Begins the next sequence if it is due and the cluster has recovered. Otherwise returns the
    /// time at which to look again.
    pub(super) fn begin_sequence(&mut self, backend: &dyn FaultBackend) -> Option<u64> {
        let first = self.queued.front()?.faults.first().filter(|_| self.running.is_none())?;
        let (now_ns, due_ns) =
            (backend.now_ns(), self.origin_ns + self.queued[0].due_ms() * MILLISECOND);
        if now_ns < due_ns || self.is_blocked(first) {
            return Some(due_ns.max(now_ns + LEADER_POLL_NS));
        }
        let recovery =
            self.recovery.get_or_insert_with(|| RecoveryWait::begin(self.over_ns, backend));
        // Nobody may be writing, if an `at` has changed the load.
        match recovery.readiness(!self.live.is_empty() || !self.scopes.load().has_writes(), backend)
        {
            _ if self.is_first_start => {}
            Readiness::Ready => {}
            Readiness::NotYet => return Some(now_ns + LEADER_POLL_NS),
            Readiness::Stalled => {
                self.skip_pending(|_| true, &SkipReason::Stalled);
                return None;
            }
        }
        if self.may_pause_before(&self.queued[0], now_ns) {
            self.pause = Pause::Since(now_ns);
            return None;
        }
        let scope = self.scopes.open(self.assign_roles(Some(first), backend));
        let block = self.queued.pop_front()?;
        self.future.extend(block.faults.iter().map(|it| (it.id, it.clone())));
        self.running = Some((
            Cursor::sequence(scope, &block.step),
            Attempt::new(block, now_ns, self.last_hit),
        ));
        self.recovery = None;
        None
    }

    /// The roles for a block with this first statement.
    pub(super) fn assign_roles(
        &self,
        first: Option<&Statement>,
        backend: &dyn FaultBackend,
    ) -> Roles {
        let roster = self.roster(None, backend);
        let chosen = self.last_hit.filter(|_| first.is_some_and(|it| it.hits_same_node));
        let rng = &mut SeededRng::new(first.map_or(0, |it| it.pick), ROLES_PURPOSE);
        Roles::assign(&roster.nodes, roster.leader.map(|it| it.0), chosen, rng)
    }

    pub(super) fn poll_program<'a>(&mut self, backend: &'a dyn FaultBackend) -> Pass<'a> {
        let mut pass = Pass { backend, has_changed: false, again_ns: None };
        if let Some((mut cursor, attempt)) = self.running.take() {
            match self.poll(&mut cursor, OUTSIDE, &mut pass) {
                true => self.conclude(attempt, backend.now_ns()),
                false => self.running = Some((cursor, attempt)),
            }
        }
        let mut beside = std::mem::take(&mut self.beside);
        beside.retain_mut(|it| !self.poll(it, OUTSIDE, &mut pass));
        self.beside = beside;
        // What an outermost `at` has begun lasts until the program ends.
        if self.is_program_over() {
            self.scopes = Scopes::default();
            self.set_load(self.scopes.load());
            for fault in self.live.iter_mut().filter(|it| it.is_kept && it.planned.in_program) {
                (fault.is_kept, pass.has_changed) = (false, true);
            }
        }
        pass
    }

    pub(super) fn is_program_over(&self) -> bool {
        self.queued.is_empty() && self.running.is_none() && self.beside.is_empty()
    }

    /// Removes and returns the matching statements of the sequences that have not begun.
    pub(super) fn cancel_queued(&mut self, is_it: fn(&Statement) -> bool) -> Vec<Statement> {
        let cancelled = self
            .queued
            .iter_mut()
            .flat_map(|block| block.faults.extract_if(.., |it| is_it(it)))
            .collect();
        self.queued.retain(|it| !it.faults.is_empty());
        cancelled
    }
}
