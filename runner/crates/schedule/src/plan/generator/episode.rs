//! Walks from a recovered cluster, or from the middle of a sequence, through a few random steps, and then heals everything.
//!
//! A step ends some faults, waits for an event or a time, starts a fault, and stays for a while under some load. The
//! [`Model`] rejects what is forbidden. Everything here only makes a step more or less likely, by two rules: a cluster is most
//! fragile while it recovers, and most bugs need several faults on one node.

use std::collections::VecDeque;

use whitewater_target::CustomFaultNodes;

use super::model::{Active, Event, Forbidden, Kind, Model, Repertoire, Stage};
use super::outline::{Ends, Given, Outline};
use super::weights::{Stay, Weights, draw};
use crate::nemesis::effects::{self, CRASH, Impact};
use crate::nemesis::{Block, Role, Statement, Step, Trigger, TriggerKind, UntilFailover, WAIT};
use crate::nemesis::{CUSTOM, find, slugs};
use crate::rng::SeededRng;
use crate::workload::Load;

/// How many effects a step tries before the walk goes on without it, and how often it tries each.
const TRIES: (usize, usize) = (4, 6);
/// Even a server with its own settings has compacted its log after so many writes.
const FLOOD_WRITES: (u64, u64) = (6_000, 8_000);
/// Each role, and how likely a step is to begin with it.
const ROLES: [(&[Role], u64); 15] = {
    use Role::*;
    [
        (&[Chosen], 14),
        (&[Leader], 12),
        (&[CurrentLeader], 8),
        (&[Minority], 5),
        (&[NonVoters], 8),
        (&[Previous], 1),
        (&[Others], 1),
        (&[Spare], 1),
        (&[Followers], 2),
        (&[All], 2),
        (&[Leader, Others], 2),
        (&[Chosen, Others], 1),
        (&[Leader, Minority], 1),
        (&[Leader, NonVoters], 4),
        (&[All, NonVoters], 1),
    ]
};
/// The events that a working cluster has all the time.
const ROUTINE: [TriggerKind; 4] =
    [TriggerKind::Append, TriggerKind::Sync, TriggerKind::Step, TriggerKind::NextStep];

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
            (0..TRIES.0).any(|_| self.step(&given));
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

    /// Draws an effect, and then the rest of a step until that is allowed. Otherwise an effect would be the rarer, the more is
    /// forbidden beside it.
    fn step(&mut self, given: &Given) -> bool {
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
        (0..TRIES.1).any(|tries| {
            let heals_first = 2 * tries >= TRIES.1 && given.ends != Ends::Nothing;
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

    /// A fault with its nodes.
    fn statement(
        &mut self,
        (slug, given): (&str, &Given),
        event: Option<&Event>,
        focus: &[Role],
    ) -> Statement {
        let effect = effects::of_slug(slug);
        let has_non_voters = !self.model.with(Kind::Change).is_empty();
        let usable = ROLES.map(|(roles, weight)| {
            (roles, weight * u64::from(has_non_voters || !roles.contains(&Role::NonVoters)))
        });
        let roles = match (event, self.rng.below(100)) {
            _ if effect.is_none() => &[][..],
            (Some((on, own)), _) if on.is_step() => own,
            _ if let Some(roles) = &given.roles => roles,
            // The node of the event.
            (Some((_, own)), ..40) if own == &[Role::Followers] => &[],
            (Some((_, own)), ..50) => own,
            (Some(_), ..75) => &[Role::CurrentLeader],
            (None, ..40) if !focus.is_empty() => focus,
            _ => draw(self.rng, &usable).unwrap_or_default(),
        };
        // These end by themselves, or must not be overlapped.
        let is_started = match Kind::of(slug) {
            _ if given.passes => false,
            None | Some(Kind::Damage) => false,
            Some(Kind::Request) => effect.is_some_and(|it| it.impact != Impact::Exclusive),
            _ => effect.is_some() || find(slug).is_some_and(|it| !it.0.damages_data()),
        };
        let mut fault = Statement { is_started, ..Statement::new(slug, roles, self.rng) };
        self.add_details(&mut fault, given.custom);
        fault
    }

    fn add_details(&mut self, fault: &mut Statement, custom: Option<usize>) {
        let Some((family, _)) = find(&fault.fault) else { return };
        let leads = fault.roles.iter().any(|it| matches!(it, Role::Leader | Role::CurrentLeader));
        fault.at_once = CRASH.contains(&&*fault.fault) && self.rng.one_in(2);
        fault.burst = leads && Kind::of(&fault.fault) == Some(Kind::Away) && self.rng.one_in(3);
        fault.by_ms = match &*fault.fault {
            effects::DELAY => Some(self.scaled_ms(0.01, 0.8)),
            // A server often needs several syncs before it responds.
            effects::SLOW_DISK => Some(self.scaled_ms(0.01, 0.4)),
            _ => None,
        };
        let defined = self.repertoire.custom_faults;
        if family.name == CUSTOM.name && !defined.is_empty() {
            let custom = &defined[custom.unwrap_or_else(|| self.rng.index(defined.len()))];
            fault.name = Some(custom.name.clone());
            if self.repertoire.cluster.reports_leader && custom.nodes != CustomFaultNodes::Any {
                (fault.fault, fault.roles) = (slugs::CUSTOM_BY_ROLE.into(), Vec::new());
            }
        }
    }

    /// Makes a statement wait for the event that the latest steps cause, for a routine one, or for a moment.
    fn lead_in(&mut self, fault: &mut Statement, event: Option<Event>) {
        let is_crash = CRASH.contains(&&*fault.fault);
        let is_routine = self.rng.one_in(if is_crash { 3 } else { 12 });
        let routine = is_routine.then(|| self.rng.choose(&ROUTINE));
        // A step halts its node for up to a second, unless a crash or a disk fault takes over.
        let can_release = effects::of_slug(&fault.fault).is_some_and(|it| {
            is_crash || it.slows_disk() || it.impact != Impact::Request && self.rng.one_in(3)
        });
        let on = event.map(|it| it.0).or(routine).filter(|it| !it.is_step() || can_release);
        let timing = self.repertoire.cluster.timing;
        match on {
            Some(on) => {
                let half_elections = match on {
                    TriggerKind::Election | TriggerKind::NewLeader | TriggerKind::Vote => 3,
                    // A leader backs off from a follower that was away, for up to about an election.
                    _ if self.model.active.iter().any(|it| it.needs_snapshot) => 2,
                    _ => 1,
                };
                let within_ms = timing.boot_ms + timing.election_ms * half_elections / 2;
                // Races have windows of every size. A transfer of a snapshot takes the longest.
                let most = if on == TriggerKind::CatchUp { 0.5 } else { 0.1 };
                let after_ms = self.scaled_ms(0.001, most) - 1;
                fault.trigger = Some(self.trigger(on, within_ms, after_ms));
                fault.at_once |= is_crash;
            }
            None if self.rng.one_in(2) => fault.after_ms = self.scaled_ms(0.003, 0.7),
            None => {}
        }
    }

    /// Leaves a fault out unless every node has all entries, and the last requests have had time to end.
    fn await_idle_cluster(&mut self, fault: &mut Statement) {
        let trigger = self.trigger(TriggerKind::CaughtUp, 3 * self.model.election_ms(), 300);
        fault.trigger = Some(Trigger { injects_on_timeout: false, ..trigger });
        (fault.load, fault.is_started) = (Some(Load::Stopped), false);
    }

    /// Another load, if it changes in this step.
    fn load(&mut self, given: &Given) -> Option<Load> {
        // More writes than usual cost CPU time, and would repair what the next fault does.
        let is_due = matches!(self.model.load, Load::Heavy | Load::Flood)
            || given.slug.is_none() && self.rng.one_in(4);
        let has_clients =
            self.repertoire.cluster.clients > 0 && self.model.stage != Stage::FirstStart;
        let load = given.load.or(draw(self.rng, &self.weights.loads).filter(|_| is_due));
        load.filter(|it| has_clients && *it != self.model.load)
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

    /// The wait before the next step. `after` is the cluster once `fault` has begun.
    fn stay(&mut self, after: &Model<'_>, fault: &Statement, given: Option<Stay>) -> Statement {
        let (serves, election_ms) = (after.serves(), after.election_ms());
        let lags = |it: &Active| it.is_absence() && !it.needs_snapshot;
        let weights = self.weights.stays.map(|(stay, weight)| {
            let factor = match stay {
                Stay::No if fault.is_wait() && fault.trigger.is_none() => 0,
                // A recovery that was interrupted begins again.
                Stay::Brief if fault.trigger.is_some() => 18,
                Stay::Write if !serves || !after.load.has_writes() => 0,
                Stay::Snapshot if !serves || self.repertoire.cluster.clients == 0 => 0,
                Stay::Snapshot if !after.active.iter().any(lags) => 1,
                Stay::Timeout | Stay::Long if !serves => 3,
                _ => 6,
            };
            (stay, given.map_or(weight, |it| u64::from(it == stay)) * factor)
        });
        let mut wait = Statement::wait();
        match draw(self.rng, &weights).unwrap_or(Stay::No) {
            Stay::No => {}
            Stay::Brief => wait.duration_ms = self.scaled_ms(0.02, 0.4),
            Stay::Timeout => wait.duration_ms = self.scaled_ms(0.5, 2.5),
            Stay::Long => wait.duration_ms = self.scaled_ms(3.0, 8.0),
            // Clients then have time to read the keys in use.
            Stay::Write => {
                let until = UntilFailover::usual(election_ms, self.rng.between(40, 250));
                wait.until_failover =
                    Some(UntilFailover { within_ms: 5 * election_ms / 2, ..until });
            }
            Stay::Snapshot => {
                let floods = self.weights.floods > 0 && after.active.iter().any(lags);
                let (load, (least, most), within_ms) = match floods {
                    true => (Load::Flood, FLOOD_WRITES, 15_000),
                    false => (Load::Heavy, (self.snapshot_writes, 2 * self.snapshot_writes), 3_000),
                };
                let writes = Some(self.rng.between(least, most) as u32);
                let within_ms = within_ms + election_ms;
                let until =
                    UntilFailover { writes, within_ms, ..UntilFailover::usual(election_ms, 0) };
                (wait.load, wait.until_failover) = (Some(load), Some(until));
            }
        }
        wait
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

fn is_empty_wait(fault: &Statement) -> bool {
    *fault == Statement { pick: fault.pick, ..Statement::wait() }
}

fn ids<'a>(faults: impl IntoIterator<Item = &'a Active>) -> Vec<u32> {
    faults.into_iter().map(|it| it.id).collect()
}
