//! Walks from a recovered cluster, or from the middle of a sequence, through a few random steps, and then heals everything.
//!
//! A step ends some faults, waits for an event or a time, starts a fault, and stays for a while under some load. The
//! [`Model`] rejects what is forbidden. Everything here only makes a step more or less likely, by two rules: a cluster is most
//! fragile while it recovers, and most bugs need several faults on one node.

mod statement;
mod step;

use std::collections::VecDeque;

use super::model::{Active, Forbidden, Kind, Model, Repertoire, Stage};
use super::outline::{Ends, Given, Outline};
use super::weights::{Weights, draw};
use crate::nemesis::effects::CRASH;
use crate::nemesis::{Block, Role, Statement, Step, Trigger, TriggerKind};
use crate::rng::SeededRng;
use crate::workload::Load;

/// How many effects a step tries before the walk goes on without it.
const EFFECT_TRIES: usize = 4;

/// Steps that are taken together or not at all.
#[derive(Clone, Default)]
struct Lines {
    faults: Vec<Statement>,
    steps: Vec<Step>,
}

pub(super) struct Episode<'a> {
    repertoire: &'a Repertoire<'a>,
    weights: &'a mut Weights,
    rng: &'a mut SeededRng,
    /// The writes after which the log has probably been compacted, if the server does that at the configured interval.
    snapshot_writes: u64,
    model: Model<'a>,
    taken: Lines,
    /// The nodes of the latest fault that has begun or ended.
    focus: Vec<Role>,
}

impl<'a> Episode<'a> {
    pub(super) fn new(
        (repertoire, stage): (&'a Repertoire<'a>, Stage),
        snapshot_writes: u64,
        weights: &'a mut Weights,
        rng: &'a mut SeededRng,
    ) -> Self {
        let (model, taken, focus) = (Model::new(repertoire, stage), Lines::default(), Vec::new());
        Self { repertoire, weights, rng, snapshot_writes, model, taken, focus }
    }

    /// Begins with the first steps of a sequence, if the walk can end after them.
    pub(super) fn follow(&mut self, sequence: &Block) {
        let all = sequence.step.children();
        let steps = all[..1 + self.rng.index(all.len())].to_vec();
        let ids = Vec::from_iter(steps.iter().flat_map(Step::ids));
        let faults = sequence.faults.iter().filter(|it| ids.contains(&it.id)).cloned().collect();
        self.take(Lines { faults, steps });
        self.focus = vec![Role::Previous];
    }

    /// Returns the sequence, unless it has no fault.
    pub(super) fn walk(mut self, ends_with_takeover: bool) -> Option<Block> {
        let mut left = VecDeque::from(self.outline());
        if self.model.stage == Stage::FirstStart {
            let trigger = Some(self.trigger(TriggerKind::FirstStart, 1, 0));
            self.take_alone(Statement { trigger, ..Statement::wait() }, false);
        } else if self.rng.below(100) < self.weights.armed_percent {
            self.arm_crash();
        }
        while let Some(given) = left.pop_front() {
            let is_flood = |it: &Statement| it.load == Some(Load::Flood);
            let before = self.taken.faults.len();
            (0..EFFECT_TRIES).any(|_| self.step(&given));
            if self.taken.faults[before..].iter().any(is_flood) {
                self.weights.floods -= 1;
                let absent = self.model.active.iter().find(|it| it.is_absence());
                let node = absent.map_or(&self.focus, |it| &it.roles);
                // The rest of an absence comes first. Its return is drawn again.
                let rest = left.iter().take_while(|it| it.ends == Ends::Nothing).count();
                left.truncate(rest);
                left.extend(
                    Outline::new(self.repertoire, self.weights, self.rng).after_flood(node).steps,
                );
            }
        }
        self.heal(ends_with_takeover);
        let Lines { mut faults, steps } = self.taken;
        faults.iter_mut().for_each(|it| it.optional = true);
        let has_fault = faults.iter().any(|it| !it.is_wait());
        has_fault.then(|| Block { step: Step::sequence(None, steps), faults })
    }

    fn outline(&mut self) -> Vec<Given> {
        let outline = Outline::new(self.repertoire, self.weights, self.rng);
        match self.model.stage {
            Stage::FirstStart => outline.free(2, 4).steps,
            Stage::Middle if self.taken.steps.is_empty() => outline.any().steps,
            Stage::Middle | Stage::Last => outline.free(2, 8).steps,
        }
    }

    /// Adds these lines if they are allowed, and the walk can still be healed after them.
    fn take(&mut self, lines: Lines) -> bool {
        let mut model = self.model.clone();
        let result = lines.steps.iter().try_for_each(|it| model.run(it, &lines.faults));
        if result.and_then(|()| Self::try_healing(model.clone())).is_err() {
            return false;
        }
        self.model = model;
        self.taken.faults.extend(lines.faults);
        self.taken.steps.extend(lines.steps);
        true
    }

    fn take_alone(&mut self, fault: Statement, is_beside: bool) -> bool {
        let mut lines = Lines::default();
        self.push(&mut lines, fault, &[], is_beside);
        self.take(lines)
    }

    /// Adds a statement that replaces the faults in `stopped`.
    fn push(&self, lines: &mut Lines, fault: Statement, stopped: &[u32], is_beside: bool) {
        let earlier = self.taken.faults.iter().chain(&lines.faults);
        let id = earlier.map(|it| it.id + 1).max().unwrap_or(0);
        let steps = stopped.iter().map(|it| Step::Stop(*it)).chain([Step::Do(id)]).collect();
        lines.steps.push(if is_beside { Step::Meanwhile(steps) } else { Step::together(steps) });
        lines.faults.push(Statement { id, ..fault });
    }

    /// Some steps, such as those of a log rotation, come once a minute, and no line can wait for them.
    fn arm_crash(&mut self) {
        let Some(slug) = draw(self.rng, &self.crashes()) else { return };
        let trigger = self.trigger(TriggerKind::NewStep, 10_000, 0);
        let trigger = Some(Trigger { injects_on_timeout: false, ..trigger });
        let duration_ms = self.rng.between(40, 100);
        let crash = Statement { trigger, duration_ms, ..Statement::new(slug, &[], self.rng) };
        self.take_alone(crash, true);
    }

    fn crashes(&self) -> Vec<(&'static str, u64)> {
        self.weights.effects.iter().copied().filter(|it| CRASH.contains(&it.0)).collect()
    }

    /// Ends faults. If the cluster `idles`, every member must then catch up without a write.
    fn stop_all(&self, ids: &[u32], idles: bool, lines: &mut Lines) {
        let cluster = self.repertoire.cluster;
        if idles && cluster.reports_leader {
            let within_ms = cluster.timing.boot_ms + 3 * cluster.timing.election_ms;
            let trigger = Some(self.trigger(TriggerKind::CaughtUp, within_ms, 0));
            let load = Some(Load::Stopped).filter(|it| *it != self.model.load);
            self.push(lines, Statement { trigger, load, ..Statement::wait() }, ids, false);
        } else if !ids.is_empty() {
            lines.steps.push(Step::together(ids.iter().copied().map(Step::Stop).collect()));
        }
    }

    /// The kept faults that are membership changes, or the others.
    fn kept(model: &Model<'_>, are_changes: bool) -> Vec<Active> {
        let is_it = |it: &&Active| it.is_kept && (it.kind == Kind::Change) == are_changes;
        model.active.iter().filter(is_it).cloned().collect()
    }

    /// Members return last, because they need a working cluster for that.
    fn try_healing(mut model: Model<'_>) -> Result<(), Forbidden> {
        [false, true].into_iter().try_for_each(|are_changes| {
            let stops = ids(&Self::kept(&model, are_changes)).into_iter().map(Step::Stop);
            model.run(&Step::Parallel(stops.collect()), &[])
        })
    }

    /// Heals in a way that shows damage. A new entry, a promotion or another node's log would usually repair it first.
    fn heal(&mut self, ends_with_takeover: bool) {
        let (cluster, mut lines) = (self.repertoire.cluster, Lines::default());
        let (faults, changes) =
            (ids(&Self::kept(&self.model, false)), ids(&Self::kept(&self.model, true)));
        let can_idle =
            cluster.reports_leader && cluster.clients > 0 && self.model.stage != Stage::FirstStart;
        let idles = can_idle && (!self.model.load.has_writes() || self.rng.one_in(2));
        // A partition would otherwise end before it has met a message.
        let after_ms = self.scaled_ms(0.02, 0.2);
        if self
            .taken
            .faults
            .last()
            .is_some_and(|it| it.duration_ms == 0 && it.until_failover.is_none())
        {
            self.push(
                &mut lines,
                Statement { duration_ms: after_ms, ..Statement::wait() },
                &[],
                false,
            );
        }
        self.stop_all(&faults, idles, &mut lines);
        if !changes.is_empty() || ends_with_takeover {
            // The takeover makes this node the leader.
            let roles = if ends_with_takeover { self.focus.clone() } else { Vec::new() };
            let load = (idles || self.model.load != Load::Usual).then_some(Load::Usual);
            self.push(&mut lines, Statement { roles, load, ..Statement::wait() }, &changes, false);
        }
        assert!(self.take(lines), "every step has left the walk a way to heal");
    }

    fn trigger(&self, on: TriggerKind, within_ms: u64, after_ms: u64) -> Trigger {
        Trigger { on, entries: None, after_ms, within_ms, injects_on_timeout: true }
    }

    /// A time between these numbers of elections, and of at least 1 ms. Every order of magnitude is equally likely.
    fn scaled_ms(&mut self, least: f64, most: f64) -> u64 {
        let election_ms = self.model.election_ms() as f64;
        let (least_ms, most_ms) =
            (((least * election_ms) as u64).max(1), (most * election_ms) as u64);
        // Powers of floating-point numbers may differ between machines.
        let doublings = (most_ms / least_ms).max(1).ilog2();
        let from_ms = least_ms << self.rng.below(u64::from(doublings) + 1);
        self.rng.between(from_ms, (2 * from_ms).min(most_ms).max(from_ms))
    }
}

fn ids<'a>(faults: impl IntoIterator<Item = &'a Active>) -> Vec<u32> {
    faults.into_iter().map(|it| it.id).collect()
}
