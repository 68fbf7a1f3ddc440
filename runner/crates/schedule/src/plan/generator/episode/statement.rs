//! Draws the details of a step's fault: its nodes, the event that it waits for, its load, and the stay after it.

use whitewater_target::CustomFaultNodes;

use super::Episode;
use crate::nemesis::effects::{self, CRASH, Impact};
use crate::nemesis::{CUSTOM, Role, Statement, Trigger, TriggerKind, UntilFailover, find, slugs};
use crate::plan::generator::model::{Active, Event, Kind, Model, Stage};
use crate::plan::generator::outline::Given;
use crate::plan::generator::weights::{Stay, draw};
use crate::workload::Load;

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

impl Episode<'_> {
    /// A fault with its nodes.
    pub(super) fn statement(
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
        self.add_details(&mut fault, given);
        fault
    }

    fn add_details(&mut self, fault: &mut Statement, given: &Given) {
        let Some((family, _)) = find(&fault.fault) else { return };
        let leads = fault.roles.iter().any(|it| matches!(it, Role::Leader | Role::CurrentLeader));
        fault.at_once = CRASH.contains(&&*fault.fault) && self.rng.one_in(2);
        let may_diverge = leads && Kind::of(&fault.fault) == Some(Kind::Away);
        fault.burst = may_diverge && (given.burst || self.rng.one_in(3));
        fault.by_ms = match &*fault.fault {
            effects::DELAY => Some(self.scaled_ms(0.01, 0.8)),
            // A server often needs several syncs before it responds.
            effects::SLOW_DISK => Some(self.scaled_ms(0.01, 0.4)),
            _ => None,
        };
        let defined = self.repertoire.custom_faults;
        if family.name == CUSTOM.name && !defined.is_empty() {
            let custom = &defined[given.custom.unwrap_or_else(|| self.rng.index(defined.len()))];
            fault.name = Some(custom.name.clone());
            if self.repertoire.cluster.reports_leader && custom.nodes != CustomFaultNodes::Any {
                (fault.fault, fault.roles) = (slugs::CUSTOM_BY_ROLE.into(), Vec::new());
            }
        }
    }

    /// Makes a statement wait for the event that the latest steps cause, for a routine one, or for a moment.
    pub(super) fn lead_in(&mut self, fault: &mut Statement, event: Option<Event>) {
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
    pub(super) fn await_idle_cluster(&mut self, fault: &mut Statement) {
        let trigger = self.trigger(TriggerKind::CaughtUp, 3 * self.model.election_ms(), 300);
        fault.trigger = Some(Trigger { injects_on_timeout: false, ..trigger });
        (fault.load, fault.is_started) = (Some(Load::Stopped), false);
    }

    /// Another load, if it changes in this step.
    pub(super) fn load(&mut self, given: &Given) -> Option<Load> {
        // More writes than usual cost CPU time, and would repair what the next fault does.
        let is_due = matches!(self.model.load, Load::Heavy | Load::Flood)
            || given.slug.is_none() && self.rng.one_in(4);
        let has_clients =
            self.repertoire.cluster.clients > 0 && self.model.stage != Stage::FirstStart;
        let load = given.load.or(draw(self.rng, &self.weights.loads).filter(|_| is_due));
        load.filter(|it| has_clients && *it != self.model.load)
    }

    /// The wait before the next step. `after` is the cluster once `fault` has begun.
    pub(super) fn stay(
        &mut self,
        after: &Model<'_>,
        fault: &Statement,
        given: Option<Stay>,
    ) -> Statement {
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
}
