//! Composes a sequence of random statements.
//!
//! A fault that waits for a random event mostly waits in vain, because a healthy cluster has no elections
//! or catch-ups. So each event is preceded by a random fault that can cause it.

use super::mix::{Ending, MINORITIES, Occasion};
use super::soundness::{impact, leaves_majority};
use super::{Chain, Generator};
use crate::engine::nemesis::effects::{HALT, ISOLATE_EACH, Impact, STALL};
use crate::engine::nemesis::{Role, Statement, Trigger, TriggerKind, UntilFailover};
use crate::engine::plan::stages::{Sequence, Staged};
use crate::engine::program::library;
use crate::engine::workload::Load;

/// The effects that can overlap others and need no working cluster.
pub(super) const ANY: &[Impact] =
    &[Impact::Crash, Impact::Absence, Impact::Disruption, Impact::Window, Impact::Degradation];
const AWAY: &[Impact] = &[Impact::Crash, Impact::Absence];
/// How long a fault waits for an event that needs no election.
const SOON_MS: u64 = 600;
/// A slow server gets fewer writes in a flood.
const FLOOD_WITHIN_MS: u64 = 12_000;

/// The stage after the last statement.
pub(super) fn next_stage(faults: &[Staged]) -> u32 {
    faults.iter().map(|it| it.number + 1).max().unwrap_or(0)
}

impl Generator<'_> {
    pub(super) fn composed(&mut self) -> Option<Chain> {
        let mut faults = Vec::new();
        for _ in 0..self.rng.between(1, self.mix.occasions_max) {
            self.add_occasion(&mut faults)?;
        }
        let ending = self.mix.endings.draw(&mut self.rng);
        Some(self.ended(faults, ending))
    }

    pub(in crate::engine::plan) fn flood(&mut self) -> Chain {
        let draw = |it: &mut Self| {
            let mut faults = Vec::new();
            it.add(Occasion::LongCatchUp, &mut faults)?;
            Some(it.ended(faults, Ending::Takeover))
        };
        self.sound(draw, |_| true).unwrap_or_default()
    }

    pub(super) fn add_occasion(&mut self, faults: &mut Vec<Staged>) -> Option<()> {
        let occasion = self.mix.occasions.draw(&mut self.rng);
        self.add(occasion, faults)
    }

    /// Adds a cause, and faults at the events that follow from it.
    fn add(&mut self, occasion: Occasion, faults: &mut Vec<Staged>) -> Option<()> {
        let stage = next_stage(faults);
        let mut cause = self.cause(occasion, stage)?;
        let count = match occasion {
            Occasion::Any | Occasion::Election => 1,
            // An interrupted recovery begins again, so one cause serves several faults.
            Occasion::CatchUp | Occasion::Boot => self.rng.between(1, 3),
            Occasion::LongCatchUp => self.rng.between(4, 7),
            // A stage waits until its request is complete, so only a fault of the same stage can interrupt that.
            Occasion::Request => {
                let impacts = if self.rng.one_in(3) { &[Impact::Request] } else { ANY };
                let mut fault = self.statement(impacts, stage)?;
                fault.until = None;
                let later = if self.rng.one_in(2) { &mut cause } else { &mut fault };
                later.after_ms = self.short_delay_ms();
                faults.extend([cause, fault]);
                return Some(());
            }
        };
        faults.push(cause.clone());
        for left in (0..count).rev() {
            self.add_at_event(occasion, &cause, left > 0, faults)?;
        }
        Some(())
    }

    /// If `must_recur` is set, the fault keeps the node from finishing its recovery.
    fn add_at_event(
        &mut self,
        occasion: Occasion,
        cause: &Staged,
        must_recur: bool,
        faults: &mut Vec<Staged>,
    ) -> Option<()> {
        use TriggerKind::*;
        // A leader backs off from a follower that was down, for up to about an election.
        let soon_ms = SOON_MS + self.available.cluster.timing.boot_ms + self.elections_ms(1.0, 1.0);
        let (events, within_ms): (&[_], _) = match occasion {
            Occasion::Any | Occasion::Request => (&[Append, Sync, Step, NewFile], SOON_MS),
            Occasion::Election => {
                (&[Election, NewLeader, NewLeader, Sync], self.elections_ms(2.5, 3.0))
            }
            Occasion::CatchUp | Occasion::LongCatchUp => {
                (&[CatchUp, NextStep, NextStep, NextStep, NewFile, RenamedFile], soon_ms)
            }
            Occasion::Boot => (&[Restart, Step, Step, Sync], SOON_MS),
        };
        let impacts = if must_recur { &[Impact::Crash, Impact::Window] } else { ANY };
        let mut fault = self.statement(impacts, next_stage(faults))?;
        let is_recovery = !matches!(occasion, Occasion::Any | Occasion::Election);
        if must_recur || is_recovery && !self.rng.one_in(3) {
            fault.roles = cause.roles.clone();
        }
        if cause.load.is_some() || self.rng.one_in(4) {
            fault.load = Some(self.mix.loads.draw(&mut self.rng));
        }
        if fault.fault == STALL {
            // It must be in place before the transfer begins.
            fault.duration_ms = fault.duration_ms.max(soon_ms);
        } else if occasion != Occasion::Any || self.rng.one_in(2) {
            self.add_trigger(&mut fault, events, within_ms);
        }
        if impact(&fault) == Impact::Window {
            let mut inside =
                self.statement(if must_recur { &[Impact::Crash] } else { ANY }, fault.number + 1)?;
            // A node that is held in a window has no next write to crash in.
            inside.at_once = impact(&inside) == Impact::Crash;
            if must_recur || self.rng.one_in(3) {
                inside.roles = vec![Role::Previous];
            }
            fault.until = Some(inside.number + u32::from(!must_recur));
            faults.push(std::mem::replace(&mut fault, inside));
        }
        if must_recur {
            // The node restarts when the next fault is waiting for it.
            fault.until = Some(fault.number + 1);
            (fault.duration_ms, fault.until_failover) = (40 + self.short_delay_ms(), None);
        }
        faults.push(fault);
        Some(())
    }

    fn cause(&mut self, occasion: Occasion, stage: u32) -> Option<Staged> {
        let impacts = match occasion {
            Occasion::Any => ANY,
            Occasion::Election | Occasion::CatchUp => AWAY,
            // A node that is only paused or held would find the flood in its connections.
            Occasion::Boot | Occasion::LongCatchUp => &[Impact::Crash],
            Occasion::Request => &[Impact::Request],
        };
        let mut cause = self.statement(impacts, stage)?;
        match occasion {
            Occasion::Any | Occasion::Request => {}
            Occasion::Election => {
                cause.roles = self.rng.choose(&[&[Role::CurrentLeader], MINORITIES[1]]).to_vec();
                cause.until = Some(stage + self.rng.choose(&[2, 2, 3]));
                // The last appends of the old leader are synced by then.
                (cause.duration_ms, cause.until_failover) = (self.rng.between(30, 60), None);
            }
            Occasion::CatchUp => {
                // A former leader returns with entries that the others have replaced.
                cause.roles = vec![self.rng.choose(&[Role::Chosen, Role::Chosen, Role::Leader])];
                cause.load = Some(Load::Heavy);
                cause.until = Some(stage + 1);
                cause.duration_ms = 0;
                cause.until_failover.insert(self.until_write()).after_ms = 300 << self.rng.below(4);
            }
            Occasion::LongCatchUp => {
                (cause.until, cause.roles, cause.load) =
                    (Some(stage + 1), vec![Role::Chosen], Some(Load::Flood));
                let writes = Some(self.rng.between(5_000, 8_000) as u32);
                (cause.duration_ms, cause.until_failover) = (
                    0,
                    Some(UntilFailover {
                        is_required: false,
                        writes,
                        after_ms: 0,
                        within_ms: FLOOD_WITHIN_MS,
                    }),
                );
            }
            Occasion::Boot => cause.until = Some(stage + 1),
        }
        Some(cause)
    }

    /// A random effect with one of these impacts, on random nodes, for a random time.
    pub(super) fn statement(&mut self, impacts: &[Impact], stage: u32) -> Option<Staged> {
        let available = self.available;
        let effect = self
            .mix
            .effects
            .draw_if(|it| impacts.contains(&it.impact) && available.has(it.slug), &mut self.rng)?;
        let roles = match effect.impact {
            Impact::Request => {
                self.rng.choose::<&[_]>(&[&[], &[Role::Chosen], &[Role::CurrentLeader]])
            }
            _ => self.mix.victims.draw(&mut self.rng),
        };
        let mut fault = Staged::from(Statement::new(effect.slug, roles, &mut self.rng));
        fault.number = stage;
        // A slow disk or link only matters for what else happens meanwhile.
        if matches!(effect.impact, Impact::Degradation | Impact::Window)
            || self.chance(self.mix.overlap_percent)
        {
            fault.until = Some(stage + self.rng.between(2, 4) as u32);
        }
        fault.duration_ms = 40 + self.short_delay_ms();
        if effect.impact != Impact::Degradation && self.chance(self.mix.long_percent) {
            match AWAY.contains(&effect.impact) && self.rng.one_in(2) {
                true => fault.until_failover = Some(self.until_write()),
                false => fault.duration_ms = self.elections_ms(0.5, 2.5),
            }
        }
        fault.at_once = effect.impact == Impact::Crash && self.rng.one_in(2);
        let hits_leader = matches!(roles.first(), Some(Role::Leader | Role::CurrentLeader));
        fault.burst = hits_leader && effect.impact != Impact::Crash && self.rng.one_in(2);
        Some(fault)
    }

    /// Makes a fault wait for one of the events, of which at least one must suit its effect.
    pub(super) fn add_trigger(
        &mut self,
        fault: &mut Staged,
        events: &[TriggerKind],
        within_ms: u64,
    ) {
        let holds_thread = fault.fault == HALT;
        // A step halts its node, which would disturb any other effect.
        let is_crash = impact(fault) == Impact::Crash;
        let on = self.rng.choose(&Vec::from_iter(
            events.iter().copied().filter(|it| is_crash || it.is_step() == holds_thread),
        ));
        let after_ms = if holds_thread { 0 } else { self.short_delay_ms() / 4 };
        fault.at_once |= is_crash;
        fault.trigger =
            Some(Trigger { on, entries: None, after_ms, within_ms, injects_on_timeout: true });
    }

    /// Up to a quarter of a second. Races have windows of every size, so each order of magnitude is as likely.
    pub(super) fn short_delay_ms(&mut self) -> u64 {
        let longest_ms = 4 << self.rng.below(7);
        self.rng.below(longest_ms)
    }

    /// Completes a list of statements.
    pub(super) fn ended(&mut self, mut faults: Vec<Staged>, ending: Ending) -> Chain {
        faults.sort_by_key(|it| it.number);
        let end = next_stage(&faults);
        for fault in &mut faults {
            // A removed node returns last, when the cluster can add it again.
            let latest = if impact(fault) == Impact::Request { end + 1 } else { end };
            fault.until = fault.until.map(|until| until.min(latest));
        }
        self.drop_futile_waits(&mut faults);
        if ending == Ending::NoRescue && self.available.has(ISOLATE_EACH) {
            let mut cut = Staged::from(Statement::new(
                ISOLATE_EACH,
                self.rng.choose(&MINORITIES),
                &mut self.rng,
            ));
            cut.until_failover = Some(self.until_write());
            cut.number = end;
            cut.load = Some(Load::Usual);
            faults.push(cut);
        }
        if ending == Ending::Idle && self.available.cluster.reports_leader {
            self.go_idle(&mut faults, end);
        }
        let takeover = (ending == Ending::Takeover).then(|| {
            Sequence::from_block(&self.available.read(|it| library::takeover(it, &mut self.rng)))
        });
        [faults.into()].into_iter().chain(takeover.filter(|it| self.available.allows(it))).collect()
    }

    /// Lets the open operations finish while the last faults are still active, and then heals those.
    fn go_idle(&mut self, faults: &mut Vec<Staged>, end: u32) {
        for fault in faults.iter_mut().filter(|it| it.until.unwrap_or(it.number + 1) == end) {
            fault.until = Some(end + 1);
        }
        let within_ms =
            SOON_MS + self.available.cluster.timing.boot_ms + self.elections_ms(3.0, 3.0);
        let trigger = Some(Trigger {
            on: TriggerKind::CaughtUp,
            entries: None,
            after_ms: 0,
            within_ms,
            injects_on_timeout: true,
        });
        let stop = Statement {
            duration_ms: self.rng.between(200, 400),
            load: Some(Load::Stopped),
            ..Statement::wait()
        };
        faults.push(Staged { number: end, ..stop.into() });
        faults
            .push(Staged { number: end + 1, ..Statement { trigger, ..Statement::wait() }.into() });
    }

    /// Replaces each wait for a write that cannot come with a fixed time.
    fn drop_futile_waits(&mut self, faults: &mut [Staged]) {
        let mut load = Load::Usual;
        for at in 0..faults.len() {
            load = faults[at].load.unwrap_or(load);
            let can_write = load.has_writes()
                && leaves_majority(faults, faults[at].number, self.available.cluster.nodes);
            if faults[at].until_failover.take_if(|_| !can_write).is_some() {
                faults[at].duration_ms = self.elections_ms(0.5, 2.0);
            }
        }
    }
}
