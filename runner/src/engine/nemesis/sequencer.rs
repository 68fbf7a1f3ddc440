//! Advances fault sequences from one stage to the next.
//!
//! A stage begins when the previous one has had its effect, and not at a fixed time. A sequence
//! therefore reaches the same state on a slow server as on a fast one. Sequences run one at a time.

use std::collections::{BTreeMap, VecDeque};

use whitewater_checker::internal::MILLISECOND;

use super::active_fault::ActiveFault;
use super::backend::FaultBackend;
use super::exploration::Exploration;
use super::interpreter::waiting::Waiting;
use super::roles::Roles;
use super::trigger::Statement;
use crate::engine::workload::Load;

#[derive(Debug, Default)]
pub(super) struct Sequencer {
    /// The faults of each sequence that has not begun.
    queued: VecDeque<Vec<Statement>>,
    running: Option<RunningSequence>,
    pub(super) exploration: Exploration,
}

#[derive(Debug)]
struct RunningSequence {
    name: Option<String>,
    roles: Roles,
    /// The current stage, or `None` before the first.
    stage: Option<u32>,
    /// The faults of the later stages.
    later: Vec<Statement>,
    /// The number of faults that have not ended with an effect yet.
    unproven: usize,
    /// The next stage does not begin before this time.
    resumes_ns: u64,
    load: Load,
}

impl Sequencer {
    /// Queues the faults that belong to sequences.
    pub(super) fn add(&mut self, faults: &[Statement]) {
        let mut sequences: BTreeMap<u32, Vec<Statement>> = BTreeMap::new();
        for (stage, fault) in faults.iter().filter_map(|it| Some((it.stage.as_ref()?, it))) {
            sequences.entry(stage.sequence).or_default().push(fault.clone());
        }
        self.queued.extend(sequences.into_values());
    }

    pub(super) fn is_over(&self) -> bool {
        self.queued.is_empty() && self.running.is_none()
    }

    /// The first fault of the next sequence, unless one is running.
    pub(super) fn next(&self) -> Option<&Statement> {
        self.queued.front()?.first().filter(|_| self.running.is_none())
    }

    /// The faults that are due next: the rest of the running sequence, and the one after it.
    pub(super) fn upcoming(&self) -> impl Iterator<Item = &Statement> {
        self.running.iter().map(|it| &it.later).chain(self.queued.front()).flatten()
    }

    pub(super) fn roles(&self) -> Option<&Roles> {
        self.running.as_ref().map(|running| &running.roles)
    }

    /// Moves the roles that follow the cluster, as far as their new nodes are known.
    pub(super) fn move_roles(&mut self, leader: Option<u32>, previous: Option<u32>) {
        let Some(RunningSequence { roles, .. }) = &mut self.running else { return };
        roles.current_leader = leader.or(roles.current_leader);
        roles.previous = previous.or(roles.previous);
    }

    pub(super) fn load(&self) -> Load {
        self.running.as_ref().map_or(Load::Usual, |running| running.load)
    }

    pub(super) fn begin_next(&mut self, roles: Roles) {
        self.running = self.queued.pop_front().map(|later| {
            let name = later.iter().find_map(|it| it.stage.as_ref()?.name.clone());
            RunningSequence {
                name,
                roles,
                stage: None,
                resumes_ns: 0,
                load: Load::Usual,
                unproven: later.len(),
                later,
            }
        });
    }

    /// Notes that a fault has ended.
    pub(super) fn note_end(&mut self, fault: &ActiveFault, now_ns: u64) {
        for situation in fault.situations.iter().filter(|_| fault.record.effective) {
            *self.exploration.situations.entry(situation.clone()).or_default() += 1;
        }
        let Some((running, stage)) = self.running.as_mut().zip(fault.planned.stage.as_ref()) else {
            return;
        };
        running.unproven -= usize::from(fault.record.effective && !fault.has_timed_out);
        running.resumes_ns = running.resumes_ns.max(now_ns + stage.wait_ms * MILLISECOND);
    }

    /// The end of the running sequence's pause, if it has one after this time.
    pub(super) fn resumes_ns(&self, now_ns: u64) -> Option<u64> {
        self.running.as_ref().map(|running| running.resumes_ns).filter(|it| *it > now_ns)
    }

    /// Removes and returns the matching faults of the sequences that have not begun.
    pub(super) fn cancel_queued(&mut self, is_it: fn(&Statement) -> bool) -> Vec<Statement> {
        let faults = self.queued.iter_mut().flat_map(|all| all.extract_if(.., |it| is_it(it)));
        let cancelled = faults.collect();
        self.queued.retain(|faults| !faults.is_empty());
        cancelled
    }

    /// Removes and returns all matching faults whose stage has not begun.
    pub(super) fn cancel(&mut self, is_it: fn(&Statement) -> bool) -> Vec<Statement> {
        let later = self.running.iter_mut().flat_map(|it| it.later.extract_if(.., |it| is_it(it)));
        [later.collect(), self.cancel_queued(is_it)].concat()
    }

    /// Ends the faults that were kept for the current stage, or moves the next stage's faults to
    /// `waiting`. Returns whether anything changed.
    pub(super) fn advance(
        &mut self,
        waiting: &mut Vec<Waiting>,
        live: &mut [ActiveFault],
        backend: &dyn FaultBackend,
    ) -> bool {
        let Some(running) = &mut self.running else { return false };
        let mut own: Vec<_> = live.iter_mut().filter(|it| it.planned.stage.is_some()).collect();
        // New faults take effect before old ones end, so that the cluster cannot recover in between.
        if waiting.iter().any(Waiting::opens_stage) || own.iter().any(|it| it.is_installing()) {
            return false;
        }
        let mut has_released = false;
        for fault in &mut own {
            has_released |= fault.kept_until.take_if(|it| Some(*it) <= running.stage).is_some();
        }
        let is_busy = backend.now_ns() < running.resumes_ns
            || waiting.iter().any(|it| it.planned.stage.is_some())
            || own.iter().any(|it| it.delays_next_stage(backend));
        if has_released || is_busy {
            return has_released;
        }
        let number = |fault: &Statement| fault.stage.as_ref().map(|stage| stage.number);
        let kept = own.iter().filter_map(|it| it.kept_until);
        if let Some(next) = running.later.iter().filter_map(number).chain(kept).min() {
            running.stage = Some(next);
            for planned in running.later.extract_if(.., |it| number(it) == Some(next)) {
                running.load =
                    planned.stage.as_ref().and_then(|it| it.load).unwrap_or(running.load);
                waiting.push(Waiting::in_stage(planned, backend.now_ns()));
            }
            return true;
        }
        let Some(over) = self.running.take_if(|_| own.is_empty()) else { return false };
        if let Some(name) = over.name {
            *self.exploration.sequences.entry(name).or_default() += u64::from(over.unproven == 0);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{FakeBackend, execute_on, planned, times, waits_for};
    use super::super::{Role, Stage, TriggerEvent, TriggerEventKind, TriggerKind, UntilFailover};
    use super::*;
    use crate::engine::cluster::durability::{CrashPoint, Side};
    use crate::engine::nemesis::tests::execute_with;
    use crate::engine::nemesis::{Interpreter, LivenessDemand, Trigger, WAIT};

    fn staged(id: u32, fault: &str, role: Role, (number, until): (u32, Option<u32>)) -> Statement {
        let stage = Stage { number, until, roles: vec![role], ..Stage::default() };
        Statement { stage: Some(stage), ..planned(id, fault, (0, 100)) }
    }

    /// A cluster in which n1 acknowledges writes from this time on.
    fn serving_from(at_ms: u64) -> FakeBackend {
        let mut backend = FakeBackend::default();
        backend.writes_from_ms.insert(1, at_ms);
        backend
    }

    fn spans(backend: FakeBackend, faults: &[Statement]) -> Vec<(u64, u64)> {
        let (_, mut records) = execute_on(backend, faults, &[]);
        records.sort_by_key(|record| record.id);
        records.iter().map(times).collect()
    }

    #[test]
    fn a_stage_waits_for_the_effect_of_the_previous_one_and_no_gap_opens_between_them() {
        let until_failover =
            Some(UntilFailover { is_required: false, writes: None, after_ms: 0, within_ms: 5_000 });
        let faults = [
            Statement { until_failover, ..staged(1, "partition-hold", Role::Leader, (0, Some(2))) },
            staged(2, "kill-random", Role::Chosen, (1, Some(2))),
            staged(3, "pause-random", Role::Minority, (2, None)),
        ];
        for failover_ms in [300, 3_000] {
            let mut backend = serving_from(0);
            backend.writes_from_ms.insert(2, failover_ms);
            let end_ms = failover_ms + 100;
            assert_eq!(
                spans(backend, &faults),
                [(0, end_ms), (failover_ms, end_ms + 1), (end_ms, end_ms + 100)]
            );
        }
    }

    #[test]
    fn a_sequence_waits_for_the_cluster_to_serve_but_not_forever() {
        let faults = [staged(1, "pause-random", Role::Chosen, (0, Some(9)))];
        assert_eq!(spans(serving_from(500), &faults), [(500, 600)]);
        assert_eq!(spans(FakeBackend::default(), &faults), [(2_800, 2_900)]);
    }

    #[test]
    fn no_fault_repairs_a_follower_that_does_not_catch_up() {
        let faults = [staged(1, "kill-random", Role::Leader, (0, None))];
        let started_ms = |lags_until_ms| {
            let mut backend = serving_from(0);
            backend.lags_until_ms = lags_until_ms;
            execute_on(backend, &faults, &[]).1[0].started_at_ns.map(|it| it / MILLISECOND)
        };
        assert_eq!([0, 4_000, 99_000].map(started_ms), [Some(0), Some(4_000), None]);
    }

    #[test]
    fn a_node_that_does_not_answer_after_its_restart_holds_up_no_stage() {
        let mut backend = serving_from(0);
        backend.starts_ms = 5_000;
        let faults = [
            staged(1, "kill-random", Role::Chosen, (0, None)),
            staged(2, "pause-random", Role::Leader, (1, None)),
        ];
        assert_eq!(spans(backend, &faults), [(0, 5_100), (1_200, 1_300)]);
    }

    #[test]
    fn a_crash_hits_the_halted_node_and_the_next_sequence_can_choose_that_node() {
        let trigger = Some(waits_for(TriggerKind::Step, 1_000));
        let crash = Statement { trigger, ..staged(1, "kill-random", Role::Followers, (0, None)) };
        let mut next =
            Statement { hits_same_node: true, ..staged(2, "kill-random", Role::Chosen, (0, None)) };
        next.stage.as_mut().unwrap().sequence = 1;
        let point = CrashPoint { step: Default::default(), side: Side::Before };
        let halted = |node| TriggerEvent::new(0, node, TriggerEventKind::Halted(point.clone()));
        for node in [2, 3] {
            let events = [(10, halted(1)), (20, halted(node))];
            let (backend, _) = execute_on(serving_from(0), &[crash.clone(), next.clone()], &events);
            assert_eq!(backend.starts, [(120, node), (221, node)]);
        }
    }

    #[test]
    fn a_sequence_is_covered_only_if_no_wait_has_timed_out() {
        for (has_event, has_write) in [(true, true), (false, true), (true, false)] {
            let trigger =
                Some(Trigger { injects_on_timeout: true, ..waits_for(TriggerKind::Vote, 100) });
            let until_failover = Some(UntilFailover::usual(50, 0));
            let mut fault = Statement {
                trigger,
                until_failover,
                ..staged(1, "kill-random", Role::Chosen, (0, None))
            };
            fault.stage_mut().name = Some("it".into());
            let mut backend = serving_from(0);
            backend.outage_ms = 1..if has_write { 1 } else { 9_000 };
            let vote = has_event.then(|| (10, TriggerEvent::new(0, 2, TriggerEventKind::Voted)));
            let mut interpreter = Interpreter::new(&[fault], 4, 0);
            execute_with(backend, &mut interpreter, vote.as_slice());
            assert_eq!(
                interpreter.take_exploration().sequences["it"],
                u64::from(has_event && has_write)
            );
        }
    }

    #[test]
    fn a_wait_takes_an_event_of_its_own_nodes_and_passes_that_node_on() {
        let wait = Statement {
            trigger: Some(waits_for(TriggerKind::Vote, 1_000)),
            ..staged(1, WAIT, Role::Followers, (0, None))
        };
        let faults = [wait, staged(2, "kill-random", Role::Previous, (1, None))];
        for node in [2, 3] {
            let votes = [(10, 1), (20, node)]
                .map(|(ms, node)| (ms, TriggerEvent::new(0, node, TriggerEventKind::Voted)));
            let (backend, records) = execute_on(serving_from(0), &faults, &votes);
            assert_eq!((backend.starts, records.len()), (vec![(220, node)], 1));
        }
    }

    #[test]
    fn a_target_without_a_commit_index_is_not_awaited_to_catch_up() {
        let trigger =
            Some(Trigger { injects_on_timeout: true, ..waits_for(TriggerKind::CaughtUp, 5_000) });
        let faults = [
            Statement { trigger, duration_ms: 0, ..staged(1, WAIT, Role::All, (0, None)) },
            staged(2, "pause-random", Role::Chosen, (1, None)),
        ];
        assert!(spans(serving_from(0), &faults)[0].0 < 500);
    }

    #[test]
    fn an_idle_cluster_is_left_alone_until_it_has_caught_up_or_its_bound_has_passed() {
        let trigger =
            Some(Trigger { injects_on_timeout: true, ..waits_for(TriggerKind::CaughtUp, 100) });
        let mut fault = Statement { trigger, ..planned(1, "kill-random", (0, 10)) };
        fault.stage_mut().load = Some(Load::Stopped);
        // The sequence begins during a pause, because it would not begin on a healthy cluster with a lagging node.
        let faults = [planned(2, "pause-follower", (0, 50)), Statement { at_ms: 10, ..fault }];
        for (lags_until_ms, expected_ms) in [(3_000, 3_000), (50_000, 51 + 6_500)] {
            let (mut backend, mut interpreter) = (serving_from(0), Interpreter::new(&faults, 4, 0));
            backend.lags_until_ms = lags_until_ms;
            interpreter.demand(LivenessDemand { bound_ms: Some(5_000), ..Default::default() });
            assert_eq!(times(&execute_with(backend, &mut interpreter, &[]).1[1]).0, expected_ms);
        }
    }
}
