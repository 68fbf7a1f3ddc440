//! Runs the outermost sequences one at a time.

use whitewater_checker::internal::MILLISECOND;

use super::Interpreter;
use super::cursor::{Cursor, Pass};
use super::outcomes::Attempt;
use super::pause::Pause;
use super::scopes::{OUTSIDE, Scopes};
use crate::nemesis::catalogue::SkipReason;
use crate::nemesis::roles::Roles;
use crate::nemesis::{Block, FaultBackend, Statement};
use crate::rng::SeededRng;

/// The RNG stream for roles.
const ROLES_PURPOSE: u64 = 1;

impl Interpreter {
    /// Leaves out the next sequences if their time is up, so that slow elections and restarts do not prolong the run.
    pub(super) fn keep_to_time(&mut self, now_ns: u64) {
        let elapsed_ms = now_ns.saturating_sub(self.origin_ns) / MILLISECOND;
        let is_late = |it: &mut Block| {
            it.step.as_sequence().and_then(|it| it.before_ms).is_some_and(|it| it <= elapsed_ms)
        };
        while let Some(block) = self.queued.pop_front_if(is_late) {
            self.skip_all(block.faults, &SkipReason::OutOfTime);
        }
    }

    /// When the next sequence is due, unless another one is running.
    pub(super) fn next_due_ns(&self) -> Option<u64> {
        let next = self.queued.front().filter(|_| self.running.is_none())?;
        Some(self.origin_ns + next.start_ms() * MILLISECOND)
    }

    /// Begins the next sequence if it is due. Otherwise returns that time.
    pub(super) fn begin_sequence(&mut self, backend: &dyn FaultBackend) -> Option<u64> {
        let (now_ns, due_ns) = (backend.now_ns(), self.next_due_ns()?);
        if now_ns < due_ns {
            return Some(due_ns);
        }
        if self.may_pause_before(&self.queued[0], now_ns) {
            self.pause = Pause::Since(now_ns);
            return None;
        }
        let scope = self.scopes.open(self.assign_roles(self.queued[0].faults.first(), backend));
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
            for fault in self.live.iter_mut().filter(|it| it.is_kept) {
                (fault.is_kept, pass.has_changed) = (false, true);
            }
        }
        pass
    }

    pub(super) fn is_program_over(&self) -> bool {
        self.queued.is_empty() && self.running.is_none() && self.beside.is_empty()
    }
}
