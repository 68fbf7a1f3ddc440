//! Carries the faults of a plan out, each at its time or its moment, and records what was seen. It decides only; what it
//! does is done on a [`Ground`].

use std::mem;

use serde_json::json;
use whitewater_checker::MILLISECOND;
use whitewater_checker::event::{Event, EventType, Process};
use whitewater_checker::fault::{FaultRecord, FaultStatus};

use super::act::{Act, InForce, ProcessState, Wanted};
use super::action::{Action, Context};
use super::catalogue::{Aim, Fault, Roster, Strike, find};
use super::ground::{Ground, LinkWatch};
use super::moment::{Moment, What};
use super::trigger::{On, PlannedFault};
use crate::cluster::node_name;
use crate::dice::Dice;

const LEADER_LOOK_NS: u64 = 10 * MILLISECOND;
/// How often counters are read until they show that a rule touched something.
const EFFECT_LOOK_NS: u64 = 5 * MILLISECOND;
/// Heartbeats are 50 ms apart: who waits to be told of a fault on links is told so long after it at the latest.
const EFFECT_DEADLINE_NS: u64 = 800 * MILLISECOND;

#[derive(Debug, Default)]
pub(crate) struct Injector {
    origin_ns: u64,
    clients: u32,
    waiting: Vec<Waiting>,
    live: Vec<Live>,
    /// When one was over last, and when that was to be by the plan, milliseconds.
    over_ns: u64,
    over_by_plan_ms: Option<u64>,
    /// Numbers faults in the order in which they struck.
    struck: u32,
    /// Whom the last of them struck.
    struck_last: Option<u32>,
    /// Who did not come back from a fault, and when that was given up.
    given_up: Vec<(u32, u64)>,
    notes: Vec<Note>,
}

/// A planned fault that has not struck.
#[derive(Debug)]
struct Waiting {
    planned: PlannedFault,
    /// Since when its moment is waited for.
    armed_ns: Option<u64>,
    /// When its moment came, and what it was.
    sprung: Option<(u64, Moment)>,
    leaderless_since_ns: Option<u64>,
}

impl Injector {
    /// A nemesis with a plan, whose times count from `origin_ns`.
    pub(crate) fn new(faults: &[PlannedFault], clients: u32, origin_ns: u64) -> Self {
        let waiting = |planned: &PlannedFault| Waiting {
            planned: planned.clone(),
            armed_ns: None,
            sprung: None,
            leaderless_since_ns: None,
        };
        Self {
            origin_ns,
            clients,
            waiting: faults.iter().map(waiting).collect(),
            ..Self::default()
        }
    }

    pub(crate) fn is_over(&self) -> bool {
        self.waiting.is_empty() && self.live.is_empty()
    }

    /// The kinds of moments that are waited for now.
    pub(crate) fn awaited(&self) -> impl Iterator<Item = On> {
        let armed = self.waiting.iter().filter(|it| it.is_armed());
        armed.filter_map(|it| Some(it.planned.trigger?.on))
    }

    pub(crate) fn take_notes(&mut self) -> Vec<Note> {
        mem::take(&mut self.notes)
    }

    /// Something happened in the cluster. Whether a fault waited for it, and the next step is due.
    pub(crate) fn notice(&mut self, now_ns: u64, moment: &Moment) -> bool {
        let over_ns = self.over_ns;
        let is_met = |it: &&mut Waiting| {
            let trigger = it.planned.trigger.filter(|_| it.is_armed());
            // Clients are served all the time: what counts is the first one after a fault that ended meanwhile.
            let is_again = || it.armed_ns < Some(over_ns) && over_ns < moment.at_ns;
            trigger.is_some_and(|trigger| trigger.is_met_by(moment))
                && (moment.what != What::Served || is_again())
        };
        let met = self.waiting.iter_mut().find(is_met);
        met.map(|it| it.sprung = Some((now_ns, moment.clone()))).is_some()
    }

    /// Nothing strikes any more, and what is in force is lifted with the next step.
    pub(crate) fn stop(&mut self) {
        self.waiting.clear();
        self.live.iter_mut().for_each(Live::cut_short);
    }

    /// Does what is due. When to look again; `None`: nothing is under way, and nothing will be by itself.
    pub(crate) fn step(&mut self, ground: &mut dyn Ground, in_force: &mut InForce) -> Option<u64> {
        let mut again_ns = self.advance(ground, in_force);
        // What ended may have been in the way of what is next.
        let mut place = 0;
        while place < self.waiting.len() {
            match self.when(&self.waiting[place], ground) {
                When::Never => {
                    let waiting = self.waiting.remove(place);
                    let missed = waiting.planned.trigger.map(|it| it.missed());
                    let reason = format!("its trigger never came: {}", missed.unwrap_or_default());
                    let record = self.skipped(&waiting, reason);
                    self.notes.push(Note::Over(record));
                    again_ns = Some(ground.now_ns());
                }
                When::Now => {
                    let waiting = self.waiting.remove(place);
                    self.strike(&waiting, ground);
                    let then_ns = self.advance(ground, in_force);
                    again_ns = sooner(again_ns, then_ns);
                }
                // Seen again at once: from here on its wait has an end.
                When::Armed => self.waiting[place].armed_ns = Some(ground.now_ns()),
                When::Leaderless => {
                    self.waiting[place].leaderless_since_ns.get_or_insert(ground.now_ns());
                    again_ns = sooner(again_ns, Some(ground.now_ns() + LEADER_LOOK_NS));
                    place += 1;
                }
                When::At(at_ns) => {
                    again_ns = sooner(again_ns, Some(at_ns));
                    place += 1;
                }
                When::Blocked => place += 1,
            }
        }
        again_ns
    }

    fn advance(&mut self, ground: &mut dyn Ground, in_force: &mut InForce) -> Option<u64> {
        let mut again_ns = None;
        for live in &mut self.live {
            again_ns = sooner(again_ns, live.step(ground, in_force, &mut self.notes));
        }
        for over in self.live.extract_if(.., |live| live.stage == Stage::Over) {
            (self.over_ns, self.over_by_plan_ms) = (ground.now_ns(), Some(over.plan_end_ms));
            if over.record.healed_at_ns.is_none() {
                let restart_ns = ground.tempo().restart_ms * MILLISECOND;
                let silent_ns = self.over_ns.saturating_sub(restart_ns);
                let answers = ground.view().answers;
                let is_silent = |node: &u32| answers.get(node).is_none_or(|it| it.0 <= silent_ns);
                let silent = over.nodes.into_iter().filter(is_silent);
                self.given_up.extend(silent.map(|node| (node, self.over_ns)));
            }
        }
        for (at_ns, node) in mem::take(&mut in_force.started) {
            let now_ns = ground.now_ns();
            if self.notice(now_ns, &Moment::new(at_ns, node, What::Restarted)) {
                again_ns = Some(now_ns);
            }
        }
        again_ns
    }

    /// Who leads, as far as that is known. Where nodes are seldom asked, what one said before the last fault was over may be
    /// long untrue.
    fn leader(&self, ground: &dyn Ground) -> Option<(u32, u64)> {
        let view = ground.view();
        let leader = view.leader(ground.now_ns())?;
        let said_ns = view.answers.get(&leader.0).map_or(0, |(time_ns, _)| *time_ns);
        (!view.pace.is_slow() || said_ns >= self.over_ns).then_some(leader)
    }

    /// When a planned fault may strike.
    fn when(&self, it: &Waiting, ground: &dyn Ground) -> When {
        let now_ns = ground.now_ns();
        let planned = &it.planned;
        let mut at_ns = it.at_ns(self.origin_ns);
        if now_ns < at_ns {
            return When::At(at_ns);
        }
        if self.is_blocked(it) {
            return When::Blocked;
        }
        // Where a server takes longer to come back than the plan has for it, the pause after that stays.
        let pause_ms = self.over_by_plan_ms.and_then(|end_ms| planned.at_ms.checked_sub(end_ms));
        if self.over_ns > at_ns {
            at_ns = self.over_ns + pause_ms.unwrap_or(0) * MILLISECOND;
        }
        if let Some(trigger) = planned.trigger {
            let end_ns = |armed_ns| armed_ns + trigger.within_ms * MILLISECOND;
            match (&it.sprung, it.armed_ns.map(end_ns)) {
                (Some((seen_ns, _)), _) => at_ns = seen_ns + trigger.after_ms * MILLISECOND,
                (None, Some(end_ns)) if now_ns < end_ns => return When::At(end_ns),
                (None, Some(_)) if !trigger.strikes_anyway => return When::Never,
                (None, Some(end_ns)) => at_ns = end_ns,
                (None, None) if now_ns >= at_ns => return When::Armed,
                (None, None) => return When::At(at_ns),
            }
        }
        let is_aimed =
            find(&planned.fault).is_none_or(|(_, fault)| fault.victims.aim == Aim::ByRole);
        let is_led = || !is_aimed || self.leader(ground).is_some();
        // A fault that is skipped costs the run its pass.
        let leaderless_ns = now_ns - it.leaderless_since_ns.unwrap_or(now_ns);
        let patience_ns = ground.tempo().recovers_within_ms() * MILLISECOND;
        match now_ns >= at_ns {
            false => When::At(at_ns),
            true if is_led() || leaderless_ns >= patience_ns => When::Now,
            true => When::Leaderless,
        }
    }

    /// Whether a fault that by the plan is over before this one begins is not.
    fn is_blocked(&self, it: &Waiting) -> bool {
        let begins_ms = it.planned.at_ms;
        let mut waiting = self.waiting.iter().map(|other| other.planned.end_ms());
        let mut live = self.live.iter().map(|live| live.plan_end_ms);
        waiting.any(|end_ms| end_ms <= begins_ms) || live.any(|end_ms| end_ms <= begins_ms)
    }

    fn strike(&mut self, waiting: &Waiting, ground: &dyn Ground) {
        let planned = &waiting.planned;
        let Some((_, fault)) = find(&planned.fault) else {
            let record = self.skipped(waiting, "it is not in the catalogue".into());
            return self.notes.push(Note::Over(record));
        };
        let moment = waiting.sprung.as_ref().map(|(_, moment)| moment);
        let mut roster = self.roster(moment, ground);
        if planned.strikes_again {
            roster.subject = self.struck_last.or(roster.subject);
        }
        let strike = fault.resolve(&roster, &mut Dice::new(planned.pick, 0));
        let strike = match strike.and_then(|strike| self.in_reach(strike, ground)) {
            Ok(strike) => strike,
            Err(reason) => {
                let record = self.skipped(waiting, reason);
                return self.notes.push(Note::Over(record));
            }
        };
        self.struck_last = strike.nodes.first().copied();
        let now_ns = ground.now_ns();
        let record = FaultRecord {
            nodes: strike.nodes.iter().copied().map(node_name).collect(),
            detail: strike.detail,
            leader_hit: strike.leader_hit,
            started_at_ns: Some(now_ns),
            effects: waiting.moment_words(now_ns).into_iter().collect(),
            ..self.record(waiting)
        };
        self.notes.push(Note::Begins(record.clone()));
        self.struck += 1;
        self.live.push(Live {
            number: self.struck,
            nodes: strike.nodes,
            record,
            watch: LinkWatch::start(&strike.acts, ground),
            acts: strike.acts,
            actions: Vec::new(),
            stage: Stage::Installing,
            until_ns: now_ns + planned.duration_ms * MILLISECOND,
            plan_end_ms: planned.end_ms(),
            // It is at work on its files already.
            at_once: moment.is_some_and(|moment| matches!(moment.what, What::Filed(..))),
            is_noted: false,
        });
    }

    /// Nobody is struck who has not come back twice: it would be waited for once more, for as long.
    fn in_reach(&self, strike: Strike, ground: &dyn Ground) -> Result<Strike, String> {
        let answers = ground.view().answers;
        let is_missing = |node: &u32| {
            let answered_ns = answers.get(node).map_or(0, |(time_ns, _)| *time_ns);
            let since = self.given_up.iter().filter(|it| it.0 == *node && it.1 > answered_ns);
            // One that ended by itself is started again by the next fault.
            matches!(ground.process(*node), ProcessState::Runs(_)) && since.count() > 1
        };
        match strike.nodes.iter().all(is_missing) {
            true => Err(format!("{} had not come back from earlier faults", strike.detail)),
            false => Ok(strike),
        }
    }

    fn roster(&self, moment: Option<&Moment>, ground: &dyn Ground) -> Roster {
        let view = ground.view();
        // Who has just begun to lead was asked last before that, as the one before it was.
        let new_leader = moment.and_then(|moment| match moment.what {
            What::Led { term } => Some((moment.node, term)),
            _ => None,
        });
        let leader = self.leader(ground).into_iter().chain(new_leader).max_by_key(|it| it.1);
        let led = leader.and_then(|(leader, _)| view.answers.get(&leader));
        // Only a voter is worth striking. A target that does not tell its voters has all of them.
        let nodes = match led.map(|(_, status)| &status.members.voters) {
            Some(voters) if !voters.is_empty() => voters.iter().copied().collect(),
            _ => ground.nodes(),
        };
        let is_struck = |node: &u32| self.live.iter().any(|live| live.nodes.contains(node));
        let struck = nodes.iter().copied().filter(is_struck).collect();
        let subject = moment.map(|moment| moment.node);
        let (size, clients) = (ground.nodes().len() as u32, self.clients);
        Roster { nodes, size, clients, leader, subject, struck, turn: ground.turn() }
    }

    fn record(&self, waiting: &Waiting) -> FaultRecord {
        let (family, fault) = find(&waiting.planned.fault).unzip();
        FaultRecord {
            id: waiting.planned.id,
            kind: family.map_or("unknown", |family| family.name).into(),
            scope: family.map(|family| family.scope),
            name: fault.map_or(waiting.planned.fault.clone(), Fault::name),
            target: fault.map_or("", |fault| fault.victims.words).into(),
            planned_at_ns: waiting.at_ns(self.origin_ns),
            ..FaultRecord::default()
        }
    }

    fn skipped(&self, waiting: &Waiting, reason: String) -> FaultRecord {
        FaultRecord { status: FaultStatus::Skipped { reason }, ..self.record(waiting) }
    }
}

/// When a planned fault may strike.
enum When {
    Now,
    At(u64),
    /// As soon as somebody leads.
    Leaderless,
    /// When another one is over.
    Blocked,
    /// When its moment comes, which is waited for from now on.
    Armed,
    /// Its moment did not come.
    Never,
}

impl Waiting {
    fn at_ns(&self, origin_ns: u64) -> u64 {
        origin_ns + self.planned.at_ms * MILLISECOND
    }

    /// Whether it waits for its moment, now.
    fn is_armed(&self) -> bool {
        self.armed_ns.is_some() && self.sprung.is_none()
    }

    /// Of one that waited for a moment and strikes now: how long after that, or that it did not come.
    fn moment_words(&self, now_ns: u64) -> Option<String> {
        let trigger = self.planned.trigger?;
        Some(match &self.sprung {
            None => format!("struck without its moment: {}", trigger.missed()),
            Some((_, moment)) => {
                let late_ms = now_ns.saturating_sub(moment.at_ns) as f64 / MILLISECOND as f64;
                format!("struck {late_ms:.1} ms after {}", moment.words())
            }
        })
    }
}

/// A fault that struck.
#[derive(Debug)]
struct Live {
    number: u32,
    nodes: Vec<u32>,
    record: FaultRecord,
    acts: Vec<Act>,
    actions: Vec<Action>,
    watch: LinkWatch,
    stage: Stage,
    /// When it is undone, unless it is still being put in force.
    until_ns: u64,
    /// When the plan has it end at the latest, milliseconds.
    plan_end_ms: u64,
    /// Whoever is killed is killed at once, and not when it writes next.
    at_once: bool,
    is_noted: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Installing,
    InForce,
    Healing,
    Over,
}

impl Live {
    /// It ends with the next step, whatever of it is still being put in force.
    fn cut_short(&mut self) {
        if self.stage == Stage::Installing {
            self.actions.iter_mut().for_each(Action::give_up);
        }
        self.until_ns = 0;
    }

    /// Does what is next. When to look again, where it is not over.
    fn step(
        &mut self,
        ground: &mut dyn Ground,
        in_force: &mut InForce,
        notes: &mut Vec<Note>,
    ) -> Option<u64> {
        let mut context = Context { ground, in_force, fault: self.number, at_once: self.at_once };
        loop {
            let stage = self.stage;
            self.watch.look(context.ground);
            let again_ns = match stage {
                Stage::Installing => self.install(&mut context),
                Stage::InForce => self.hold(&mut context, notes),
                Stage::Healing => {
                    let again_ns = stepped(&mut self.actions, &mut context);
                    if again_ns.is_none() {
                        self.close(context.ground, notes);
                    }
                    again_ns
                }
                Stage::Over => return None,
            };
            if stage == self.stage {
                return again_ns;
            }
        }
    }

    /// Carries out all acts at once, so that a majority dies in one moment; requests when their stage is set.
    fn install(&mut self, context: &mut Context<'_>) -> Option<u64> {
        // Requests come last in every strike.
        let others = self.acts.iter().filter(|act| !act.is_request()).count();
        for end in [others, self.acts.len()] {
            for act in self.acts[..end].iter().skip(self.actions.len()) {
                self.actions.push(Action::carry_out(act, context));
            }
            let again_ns = stepped(&mut self.actions, context);
            if again_ns.is_some() {
                return again_ns;
            }
        }
        self.note_effects();
        self.stage = Stage::InForce;
        None
    }

    fn note_effects(&mut self) {
        let has_request = self.acts.iter().any(Act::is_request);
        let mut missing = 0;
        for (act, action) in self.acts.iter().zip(&self.actions) {
            let Some(seen) = action.seen() else { continue };
            self.record.effects.extend(seen.effects.iter().cloned());
            match seen.at_ns {
                // What rules do is seen by their counters.
                Some(_) if !act.ways().is_empty() => {}
                Some(_) if has_request && !act.is_request() => {}
                Some(at_ns) => {
                    let effective_at_ns = &mut self.record.effective_at_ns;
                    *effective_at_ns = (*effective_at_ns).max(Some(at_ns));
                }
                None => missing += 1,
            }
        }
        self.record.effective = self.record.effective_at_ns.is_some();
        if missing > 0 {
            let reason = format!("{missing} of {} acts had no effect", self.acts.len());
            self.record.status = FaultStatus::Indeterminate { reason };
        }
    }

    fn hold(&mut self, context: &mut Context<'_>, notes: &mut Vec<Note>) -> Option<u64> {
        let now_ns = context.ground.now_ns();
        self.note_touched();
        let is_seen = self.record.effective || self.watch.is_idle();
        let tell_ns = self.record.started_at_ns.unwrap_or(now_ns) + EFFECT_DEADLINE_NS;
        if !self.is_noted && (is_seen || now_ns >= tell_ns) {
            self.is_noted = true;
            notes.push(Note::Struck(self.record.clone()));
        }
        if now_ns >= self.until_ns {
            self.verify_pauses(context);
            self.actions = self.acts.iter().map(|act| Action::undo(act, context)).collect();
            self.stage = Stage::Healing;
            return None;
        }
        let look_ns = (!is_seen).then_some(now_ns + EFFECT_LOOK_NS);
        sooner(Some(self.until_ns), look_ns)
    }

    /// What rules did, where they are what counts.
    fn note_touched(&mut self) {
        if !self.watch.is_idle() && !self.acts.iter().any(Act::is_request) {
            self.record.effective_at_ns = self.watch.first_ns;
            self.record.effective = self.watch.first_ns.is_some();
        }
    }

    /// A process that something else continued was not paused.
    fn verify_pauses(&mut self, context: &Context<'_>) {
        let in_force = &context.in_force;
        for act in &self.acts {
            let Act::Pause(node) = act else { continue };
            let is_killed = in_force.owed.contains(node) || in_force.wanted(*node) == Wanted::Down;
            let state = match context.ground.process(*node) {
                ProcessState::Stopped => continue,
                // Another fault killed it where it stood.
                ProcessState::Down(_) if is_killed => continue,
                ProcessState::Down(how) => format!("down ({how})"),
                ProcessState::Runs(state) => {
                    (self.record.effective, self.record.effective_at_ns) = (false, None);
                    format!("in state {state}")
                }
            };
            let reason = format!("n{node} was {state} when it was to be resumed");
            self.record.status = FaultStatus::Indeterminate { reason };
        }
    }

    fn close(&mut self, ground: &dyn Ground, notes: &mut Vec<Note>) {
        self.watch.look(ground);
        self.note_touched();
        self.record.effects.extend(self.watch.report(ground));
        for act in &self.acts {
            if let Act::Disk(node, _) = act
                && let Ok((_, seen)) = ground.disk_seen(*node)
            {
                self.record.effects.push(format!("n{node}: {seen}"));
            }
        }
        let mut is_healed = true;
        for seen in self.actions.iter().filter_map(Action::seen) {
            self.record.effects.extend(seen.effects.iter().cloned());
            is_healed &= seen.at_ns.is_some();
        }
        self.record.healed_at_ns = is_healed.then(|| ground.now_ns());
        self.note_leaders(ground);
        self.stage = Stage::Over;
        notes.push(Note::Over(self.record.clone()));
    }

    /// Elections that followed, as far as seen when the fault was lifted.
    fn note_leaders(&mut self, ground: &dyn Ground) {
        let Some(started_ns) = self.record.started_at_ns else { return };
        for led in ground.leaders_since(started_ns) {
            let after_s = (led.at_ns - started_ns) as f64 / 1e9;
            let fact = format!("n{} led term {} after {after_s:.2} s", led.node, led.term);
            self.record.effects.push(fact);
        }
    }
}

/// Lets every action go on. When to look again; `None`: all are over.
fn stepped(actions: &mut [Action], context: &mut Context<'_>) -> Option<u64> {
    actions.iter_mut().filter_map(|action| action.step(context)).min()
}

fn sooner(one: Option<u64>, other: Option<u64>) -> Option<u64> {
    one.into_iter().chain(other).min()
}

/// What became of a fault.
#[derive(Clone, Debug)]
pub(crate) enum Note {
    /// It is going to be put in force.
    Begins(FaultRecord),
    Struck(FaultRecord),
    /// It is over, or was skipped.
    Over(FaultRecord),
}

impl Note {
    pub(crate) fn event(&self) -> Option<Event> {
        let (f, record) = match self {
            Note::Begins(record) => ("start", record),
            Note::Over(record) if record.started_at_ns.is_some() => ("heal", record),
            Note::Over(_) | Note::Struck(_) => return None,
        };
        let value = json!({
            "fault": record.id, "kind": record.kind, "scope": record.scope(), "name": record.name,
            "nodes": record.nodes,
        });
        Some(Event::new(Process::Nemesis, EventType::Info, f, value))
    }
}
