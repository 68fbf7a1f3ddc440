//! Draws one step of a walk: which faults end, which effect begins, and how their lines are ordered.

use super::{Episode, Lines, ids};
use crate::nemesis::effects::{self, CRASH};
use crate::nemesis::{Statement, Step, WAIT, find};
use crate::plan::generator::model::{Active, Event, Kind, Model};
use crate::plan::generator::outline::{Ends, Given};
use crate::plan::generator::weights::draw;
use crate::workload::Load;

/// How often a step draws the details of its effect.
const TRIES: usize = 6;

impl Episode<'_> {
    /// Draws an effect, and then the rest of a step until that is allowed. Otherwise an effect would be the rarer, the more is
    /// forbidden beside it.
    pub(super) fn step(&mut self, given: &Given) -> bool {
        let mut stopped = self.stops(given.ends);
        let mut events = self.model.events.clone();
        events.extend(stopped.iter().flat_map(|it| self.model.events_of_stop(it.id)));
        // A given fault belongs at its place in the outline. Only a crash waits, for the work that its node has begun.
        if let Some((slug, roles)) = given.slug.zip(given.roles.as_deref()) {
            events.retain(|it| CRASH.contains(&slug) && it.1 == Model::one_of(roles));
        }
        let mut event = (!events.is_empty() && self.rng.below(100) < 65)
            .then(|| events.swap_remove(self.rng.index(events.len())));
        event = given.on.zip(given.roles.clone()).or(event);
        let slug = given.slug.unwrap_or_else(|| self.effect(event.as_ref(), !stopped.is_empty()));
        (0..TRIES).any(|tries| {
            let heals_first = 2 * tries >= TRIES && given.ends != Ends::Nothing;
            if heals_first {
                (stopped, event) = (Self::kept(&self.model, false), None);
            }
            self.try_step((slug, given), (&stopped, heals_first), event.clone())
        })
    }

    /// Unless the step `heals_first`, its fault begins before the `stopped` ones end.
    fn try_step(
        &mut self,
        (slug, given): (&str, &Given),
        (stopped, heals_first): (&[Active], bool),
        event: Option<Event>,
    ) -> bool {
        // A request may be unable to finish until other faults are healed, so the walk does not wait for its end.
        let is_request = |it: &&Active| match it.kind {
            Kind::Change => self.repertoire.cluster.admin.disturbs_joins,
            kind => kind == Kind::Request,
        };
        let (requests, others): (Vec<_>, Vec<_>) = stopped.iter().partition(is_request);
        let steps = requests.iter().map(|it| Step::Meanwhile(vec![Step::Stop(it.id)])).collect();
        let (mut lines, mut replaced) = (Lines { faults: Vec::new(), steps }, ids(others));
        // An idle cluster shows at once whether it has healed, which the next fault or write could hide.
        let is_stopped = |it: &Active| stopped.iter().any(|own| own.id == it.id);
        let is_healed = self.model.load == Load::Stopped
            && event.is_none()
            && given.slug.is_none()
            && Self::kept(&self.model, false).iter().all(is_stopped);
        if heals_first || is_healed {
            self.stop_all(&std::mem::take(&mut replaced), is_healed, &mut lines);
        }
        let focus = stopped.last().map_or(self.focus.clone(), |it| it.roles.clone());
        let mut fault = self.statement((slug, given), event.as_ref(), &focus);
        if !fault.is_wait() || given.slug.is_none() {
            self.lead_in(&mut fault, event);
        }
        fault.load = self.load(given);
        if slug == effects::ERASE_ANY && !self.repertoire.cluster.admin.erases_always {
            self.await_idle_cluster(&mut fault);
        }
        let focus = if fault.is_wait() { focus } else { Model::one_of(&fault.roles) };
        let is_placed = self.place((fault, given), &replaced, &mut lines).is_some();
        let is_taken = is_placed && self.take(lines);
        if is_taken {
            self.focus = focus;
        }
        is_taken
    }

    /// The faults that end in this step. Slow nodes and non-voters are a setting for other faults, so they tend to stay.
    fn stops(&mut self, ends: Ends) -> Vec<Active> {
        let serves = self.model.serves();
        let mut stopped = self.model.active.clone();
        stopped.retain(|it| {
            let percent = match it.kind {
                Kind::Mild | Kind::Change if ends == Ends::Any => 15,
                Kind::Mild | Kind::Change => 0,
                _ if ends != Ends::Any => 100 * u64::from(ends == Ends::Absences),
                Kind::Request => 50,
                _ if it.needs_snapshot || !serves => 70,
                _ => 35,
            };
            it.is_kept && self.rng.below(100) < percent
        });
        stopped
    }

    /// The slug of the next fault, or of a wait.
    fn effect(&mut self, event: Option<&Event>, has_stops: bool) -> &'static str {
        let earlier = Vec::from_iter(self.taken.faults.iter().filter_map(|it| find(&it.fault)));
        let slug = match self.rng.below(100) {
            ..10 if has_stops || !self.model.active.is_empty() => Some(WAIT),
            // Only a crash is quick enough for a durability step.
            ..60 if event.is_some_and(|it| it.0.is_step()) => draw(self.rng, &self.crashes()),
            ..30 if event.is_some() => draw(self.rng, &self.crashes()),
            // Faults of one family use the same code of the server, and so are the likeliest to interfere.
            60..80 if !earlier.is_empty() => {
                let family = self.rng.choose(&earlier).0.name;
                let own = self.weights.effects.iter().filter(|it| it.0.starts_with(family));
                draw(self.rng, &Vec::from_iter(own.copied()))
            }
            // These wait for a leader, and select their nodes without regard to other faults.
            80.. if self.model.active.is_empty() => draw(self.rng, &self.weights.shorthands),
            _ => None,
        };
        slug.or_else(|| draw(self.rng, &self.weights.effects)).unwrap_or(WAIT)
    }

    /// Adds the lines of a fault, and of the stay after it. Returns `None` if it has to be drawn again.
    fn place(
        &mut self,
        (mut fault, given): (Statement, &Given),
        replaced: &[u32],
        lines: &mut Lines,
    ) -> Option<()> {
        let (mut after, mut trial) = (self.model.clone(), lines.clone());
        self.push(&mut trial, fault.clone(), replaced, false);
        trial.steps.iter().try_for_each(|it| after.run(it, &trial.faults)).ok()?;
        let id = trial.faults.last()?.id;
        if after.hits_only_down_nodes(id) {
            return None;
        }
        let is_request = matches!(Kind::of(&fault.fault), Some(Kind::Change | Kind::Request));
        // Such a request waits for a leader, and then for its result. A paused node does not respond at all.
        let may_block = !after.serves() || !self.model.serves() || after.asks_absent_node(id);
        if is_request && !fault.is_started && may_block {
            return None;
        }
        let is_raced = may_block || given.custom.is_some() || !self.rng.one_in(3);
        let is_beside = is_request && fault.is_started && is_raced;
        let mut stay = self.stay(&after, &fault, given.stay);
        if is_beside {
            let (trigger, after_ms) = (fault.trigger.take(), std::mem::take(&mut fault.after_ms));
            if trigger.is_some() || after_ms > 0 || !replaced.is_empty() {
                let wait =
                    Statement { trigger, after_ms, load: fault.load.take(), ..Statement::wait() };
                self.push(lines, wait, replaced, false);
            }
            self.push(lines, fault, &[], true);
        } else {
            if stay.load.is_none() {
                fault.duration_ms = std::mem::take(&mut stay.duration_ms);
                fault.until_failover = stay.until_failover.take();
            }
            if !is_empty_wait(&fault) || !replaced.is_empty() {
                self.push(lines, fault, replaced, false);
            }
        }
        if stay != Statement::wait() {
            self.push(lines, stay, &[], false);
        }
        Some(())
    }
}

fn is_empty_wait(fault: &Statement) -> bool {
    *fault == Statement { pick: fault.pick, ..Statement::wait() }
}
