//! Walks the tree of a program. Each running step has a cursor.
//!
//! A step begins when the previous one has had its effect, and not at a fixed time. A program therefore reaches the same
//! state on a slow server as on a fast one. Branches are visited in the order of the source.

use std::collections::VecDeque;

use whitewater_checker::internal::MILLISECOND;

use super::Interpreter;
use super::scopes::{OUTSIDE, ScopeId};
use super::waiting::Waiting;
use crate::nemesis::active_fault::{ActiveFault, sooner};
use crate::nemesis::{FaultBackend, Sequence, Step};

/// An `at` that begins later than this has not happened as written.
const LATE_NS: u64 = 1_000 * MILLISECOND;

#[derive(Debug)]
pub(super) enum Cursor {
    Do {
        id: u32,
        then_ms: u64,
    },
    /// `after` are the statements that replace the fault.
    Stop {
        id: u32,
        after: Vec<u32>,
    },
    /// Ends at this time.
    Pause(u64),
    /// Becomes the step at this time.
    Timer(u64, Step),
    Series(Box<Cursor>, VecDeque<Step>),
    Parallel(Vec<Cursor>),
    /// A sequence has the ids of its statements. An outermost `at` has only roles.
    Scope(ScopeId, Box<Cursor>, Option<Vec<u32>>),
}

impl Cursor {
    const DONE: Self = Self::Parallel(Vec::new());

    /// Begins a step in the next pass.
    pub(super) fn before(step: Step) -> Self {
        Self::Series(Box::new(Self::DONE), [step].into())
    }

    pub(super) fn sequence(scope: ScopeId, step: &Step) -> Self {
        Self::Scope(
            scope,
            Box::new(Self::before(Step::Series(step.children().to_vec()))),
            Some(step.ids().collect()),
        )
    }
}

/// One visit of all cursors.
pub(super) struct Pass<'a> {
    pub(super) backend: &'a dyn FaultBackend,
    /// If so, the faults must take a step before the next pass.
    pub(super) has_changed: bool,
    pub(super) again_ns: Option<u64>,
}

impl Interpreter {
    fn begin(&mut self, step: Step, scope: ScopeId, pass: &mut Pass<'_>) -> Cursor {
        pass.has_changed = true;
        match step {
            Step::Do(id) => {
                // It is gone if it was cancelled.
                let Some(planned) = self.future.remove(&id) else { return Cursor::DONE };
                let cursor = Cursor::Do { id, then_ms: planned.then_ms };
                self.scopes.change_load(scope, planned.load);
                self.waiting.push(Waiting::new(planned, scope, pass.backend.now_ns()));
                cursor
            }
            Step::Stop(id) => Cursor::Stop { id, after: Vec::new() },
            Step::Meanwhile(_) => {
                step.walk().for_each(|it| self.begin_beside(it, scope, pass));
                Cursor::DONE
            }
            Step::Parallel(steps) => {
                let after = Vec::from_iter(steps.iter().filter_map(Step::statement));
                let branches = steps.into_iter().map(|step| match step {
                    Step::Stop(id) => Cursor::Stop { id, after: after.clone() },
                    step => self.begin(step, scope, pass),
                });
                Cursor::Parallel(branches.collect())
            }
            Step::Series(steps) => {
                let (timed, mut rest): (VecDeque<_>, _) =
                    steps.into_iter().partition(|it| matches!(it, Step::At { .. }));
                let first = rest.pop_front().map_or(Cursor::DONE, |it| self.begin(it, scope, pass));
                let timed = timed.into_iter().map(|it| self.begin(it, scope, pass));
                Cursor::Parallel(
                    [Cursor::Series(Box::new(first), rest)].into_iter().chain(timed).collect(),
                )
            }
            Step::Sequence(Sequence { at_ms, .. }) => {
                Cursor::Timer(self.origin_ns + at_ms.unwrap_or(0) * MILLISECOND, step)
            }
            Step::At { at_ms, .. } => Cursor::Timer(self.origin_ns + at_ms * MILLISECOND, step),
        }
    }

    fn begin_beside(&mut self, step: &Step, scope: ScopeId, pass: &mut Pass<'_>) {
        let Some(id) = step.statement().or(step.stopped()) else { return };
        if step.statement().is_some() {
            self.begin(step.clone(), scope, pass);
        }
        // A fault that is stopped before it has begun lasts for its own time.
        let is_stop = step.stopped().is_some();
        for it in self.waiting.iter_mut().filter(|it| it.planned.id == id) {
            (it.is_beside, it.planned.is_started) = (true, it.planned.is_started && !is_stop);
        }
        for it in self.live.iter_mut().filter(|it| it.planned.id == id) {
            (it.is_beside, it.is_kept) = (true, false);
        }
    }

    /// Enters an `at` or an inner sequence whose time has come.
    fn enter(
        &mut self,
        step: &Step,
        due_ns: u64,
        outer: ScopeId,
        backend: &dyn FaultBackend,
    ) -> Cursor {
        let is_at = matches!(step, Step::At { .. });
        let has_exact_time = is_at && !matches!(step.children(), [Step::Meanwhile(_)]);
        if has_exact_time && backend.now_ns() > due_ns + LATE_NS {
            self.late.extend(step.walk().filter_map(|it| it.statement().or(it.stopped())));
        }
        let body = || Cursor::before(Step::Series(step.children().to_vec()));
        let roles = match self.scopes.roles(outer) {
            _ if is_at && outer != OUTSIDE => return body(),
            // With its own copy, a branch's `previous` does not depend on the other branches.
            Some(roles) if step.as_sequence().is_none_or(|it| !it.new_roles) => roles.clone(),
            _ => self.assign_roles(step.ids().find_map(|id| self.future.get(&id)), backend),
        };
        let scope = self.scopes.open(roles);
        if is_at {
            Cursor::Scope(scope, Box::new(body()), None)
        } else {
            Cursor::sequence(scope, step)
        }
    }

    /// Moves a cursor on by at most one step in each branch. Returns whether it has reached its end.
    pub(super) fn poll(
        &mut self,
        cursor: &mut Cursor,
        scope: ScopeId,
        pass: &mut Pass<'_>,
    ) -> bool {
        match cursor {
            Cursor::Do { id, .. } if self.is_pending(*id) || self.delays(*id, pass) => false,
            Cursor::Do { id, then_ms } => {
                let paused_ns =
                    self.active(*id).map(|_| pass.backend.now_ns() + *then_ms * MILLISECOND);
                *cursor = Cursor::Pause(paused_ns.unwrap_or(self.rested_ns(*id)));
                self.poll(cursor, scope, pass)
            }
            Cursor::Stop { id, after } => self.poll_stop(*id, after, pass),
            Cursor::Pause(end_ns) => self.has_come(*end_ns, pass),
            Cursor::Timer(due_ns, step) => {
                if self.has_come(*due_ns, pass) {
                    (*cursor, pass.has_changed) =
                        (self.enter(step, *due_ns, scope, pass.backend), true);
                }
                false
            }
            Cursor::Series(current, rest) => {
                if !self.poll(current, scope, pass) {
                    return false;
                }
                let Some(next) = rest.pop_front() else { return true };
                **current = self.begin(next, scope, pass);
                false
            }
            Cursor::Parallel(branches) => {
                branches.retain_mut(|it| !self.poll(it, scope, pass));
                branches.is_empty()
            }
            Cursor::Scope(own, body, None) => self.poll(body, *own, pass),
            Cursor::Scope(own, body, Some(ids)) => {
                let is_over = self.poll(body, *own, pass)
                    && self.poll_healing(body, ids, (scope == OUTSIDE, pass));
                if is_over {
                    self.scopes.close(*own, scope);
                    (*cursor, pass.has_changed) = (Cursor::DONE, true);
                }
                is_over
            }
        }
    }

    fn poll_stop(&mut self, id: u32, after: &[u32], pass: &mut Pass<'_>) -> bool {
        // New faults take effect before old ones end, so that the cluster cannot recover in between.
        let is_early =
            self.waiting.iter().any(|it| it.is_imminent() && after.contains(&it.planned.id))
                || self.live.iter().any(|it| it.is_installing() && after.contains(&it.planned.id));
        if is_early || self.is_pending(id) {
            return false;
        }
        if let Some(fault) = self.live.iter_mut().find(|it| it.planned.id == id && it.is_kept) {
            (fault.is_kept, pass.has_changed) = (false, true);
        }
        !self.delays(id, pass) && self.has_come(self.rested_ns(id), pass)
    }

    /// Stops the faults that a sequence has left active. Returns true once they are healed.
    fn poll_healing(
        &mut self,
        body: &mut Cursor,
        ids: &[u32],
        (is_outermost, pass): (bool, &mut Pass<'_>),
    ) -> bool {
        // The event of a `meanwhile` has had its chance.
        for it in self.waiting.iter_mut().filter(|it| ids.contains(&it.planned.id)) {
            let Some(armed_ns) = it.armed_ns.filter(|_| it.is_armed()) else { continue };
            let waited_ms = (pass.backend.now_ns() - armed_ns) / MILLISECOND;
            if let Some(trigger) = it.planned.trigger.as_mut().filter(|it| it.within_ms > waited_ms)
            {
                (trigger.within_ms, pass.has_changed) = (waited_ms, true);
            }
        }
        let own = || self.live.iter().filter(|it| ids.contains(&it.planned.id));
        let kept =
            Vec::from_iter(own().filter(|it| it.is_kept).map(|it| Step::Stop(it.planned.id)));
        if !kept.is_empty() {
            *body = self.begin(Step::Parallel(kept), OUTSIDE, pass);
            return false;
        }
        // Inside another block, a restarted node may be unable to answer until an outer fault ends.
        let is_healed = own().all(|it| !is_outermost && !it.delays_next_line(pass.backend));
        self.has_come(ids.iter().map(|id| self.rested_ns(*id)).max().unwrap_or(0), pass)
            && is_healed
            && !self.waiting.iter().any(|it| ids.contains(&it.planned.id))
    }

    fn has_come(&self, time_ns: u64, pass: &mut Pass<'_>) -> bool {
        let has_come = self.is_stopped || pass.backend.now_ns() >= time_ns;
        pass.again_ns = sooner(pass.again_ns, (!has_come).then_some(time_ns));
        has_come
    }

    fn active(&self, id: u32) -> Option<&ActiveFault> {
        self.live.iter().find(|it| it.planned.id == id)
    }

    fn is_pending(&self, id: u32) -> bool {
        self.future.contains_key(&id) || self.waiting.iter().any(|it| it.planned.id == id)
    }

    fn delays(&self, id: u32, pass: &Pass<'_>) -> bool {
        self.active(id).is_some_and(|it| it.delays_next_line(pass.backend))
    }

    fn rested_ns(&self, id: u32) -> u64 {
        self.rests_ns.get(&id).copied().unwrap_or(0)
    }
}
