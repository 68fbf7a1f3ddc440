//! Tests of the interpreter against a fake backend, in which commands take effect immediately and the
//! test controls time.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::oneshot;
use whitewater_checker::recording::fault::{FaultRecord, FaultStatus};

use super::trigger::{Trigger, TriggerKind};
use super::*;
use crate::cluster::ProcessState;
use crate::cluster::{ClusterView, LeaderChange, PollInterval};
use crate::cluster::{Endpoint, Rule, TrafficCounters};
use whitewater_checker::internal::timeline::{ClusterFact, NodeSet};
use whitewater_processes::{ClockChange, ClockReading};
use whitewater_target::{AdminRequest, Members, NodeStatus, Rejoin};

const MS: u64 = 1_000_000;

/// Three nodes. Node 1 is the leader whenever it is running.
#[derive(Default)]
pub(super) struct FakeBackend {
    pub(super) now_ns: u64,
    /// The status poll interval, or 0 for continuous polling.
    poll_every_ms: u64,
    /// How long a node takes to respond after it is started.
    pub(super) starts_ms: u64,
    /// How long a node takes to learn the term after it is started.
    pub(super) joins_ms: u64,
    pub(super) survives_joining: bool,
    down: BTreeMap<u32, String>,
    stopped: BTreeMap<u32, ()>,
    rules: BTreeMap<DirectedLink, Rule>,
    pub(super) starts: Vec<(u64, u32)>,
    warps: Vec<(u32, ClockChange)>,
    /// The time from which each node acknowledges writes.
    pub(super) writes_from_ms: BTreeMap<u32, u64>,
    /// The nodes that have panicked, each with the number of restarts after which it panics again.
    broken_starts: BTreeMap<u32, usize>,
    membership: Option<FakeMembership>,
    /// The voters that the leader has listed, if any.
    pub(super) voters: NodeSet,
    pub(super) wipes_ms: Vec<u64>,
    /// The commit index of node 3 is behind until this time.
    pub(super) lags_until_ms: u64,
    /// That of every node.
    pub(super) last_index: u64,
    /// No write is acknowledged in this time.
    pub(super) outage_ms: std::ops::Range<u64>,
    pub(super) reads_fail_until_ms: u64,
    /// The machine is overloaded until this time.
    pub(super) stalls_until_ms: u64,
}

/// How a follower shows which entries it has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Evidence {
    Commit,
    Members,
    /// It lists its members when it is asked.
    Request,
    None,
}

/// The leader commits each change at once. Followers learn of a removal `lag_ms` later.
pub(super) struct FakeMembership {
    rejoin: Rejoin,
    evidence: Evidence,
    lag_ms: u64,
    /// The removed node, and when it was removed.
    removed: Option<(u32, u64)>,
}

impl FakeMembership {
    pub(super) fn new(rejoin: Rejoin, evidence: Evidence, lag_ms: u64) -> Self {
        Self { rejoin, evidence, lag_ms, removed: None }
    }

    /// A node's commit index and members.
    fn known_to(&self, node: u32, now_ns: u64) -> (u64, Members) {
        let removed = self.removed.filter(|it| node == 1 || now_ns >= it.1 + self.lag_ms * MS);
        let voters = (1..=3).filter(|voter| removed.is_none_or(|it| it.0 != *voter)).collect();
        (7 + u64::from(removed.is_some()), Members { voters, ..Members::default() })
    }

    fn add_to(&self, status: &mut NodeStatus, node: u32, now_ns: u64) {
        let (commit, members) = self.known_to(node, now_ns);
        if self.evidence == Evidence::Commit {
            status.commit = commit;
        }
        if node == 1 || self.evidence == Evidence::Members {
            status.members = members;
        }
    }
}

impl FakeBackend {
    pub(super) fn with_membership(membership: FakeMembership) -> Self {
        Self { membership: Some(membership), ..Self::default() }
    }

    fn is_up(&self, node: u32) -> bool {
        !self.down.contains_key(&node) && !self.stopped.contains_key(&node)
    }
}

impl FaultBackend for FakeBackend {
    fn now_ns(&self) -> u64 {
        self.now_ns
    }

    fn nodes(&self) -> Vec<u32> {
        vec![1, 2, 3]
    }

    fn view(&self) -> ClusterView {
        let answer = |node: &u32| {
            let role = if *node == 1 { "leader" } else { "follower" };
            let mut status = NodeStatus { role: role.into(), term: 1, ..NodeStatus::default() };
            let joins =
                |(at_ms, it): &(u64, u32)| it == node && self.now_ns < (at_ms + self.joins_ms) * MS;
            status.term -= u64::from(self.starts.iter().any(joins));
            self.membership.iter().for_each(|it| it.add_to(&mut status, *node, self.now_ns));
            if self.lags_until_ms > 0 {
                let lags = *node == 3 && self.now_ns < self.lags_until_ms * MS;
                (status.commit, status.last_index) = (if lags { 5 } else { 9 }, self.last_index);
            }
            let every_ns = self.poll_every_ms.max(1) * MS;
            (*node, (self.now_ns / every_ns * every_ns, status))
        };
        // A paused node's last status stays valid for a while.
        let is_starting = |node: &u32| {
            let ends_ms = |(at_ms, it): &(u64, u32)| (it == node).then_some(at_ms + self.starts_ms);
            self.starts.iter().filter_map(ends_ms).any(|ends_ms| self.now_ns < ends_ms * MS)
        };
        let is_up = |node: &u32| !self.down.contains_key(node) && !is_starting(node);
        let reported = [1, 2, 3].into_iter().filter(is_up);
        let pace = match self.poll_every_ms {
            0 => PollInterval::default(),
            every_ms => PollInterval::every(Duration::from_millis(every_ms)),
        };
        ClusterView {
            answers: reported.map(|node| answer(&node)).collect(),
            pace,
            voters: (1, self.voters),
            ..ClusterView::default()
        }
    }

    fn leaders_since(&self, _since_ns: u64) -> Vec<LeaderChange> {
        Vec::new()
    }

    fn write_count(&self) -> u64 {
        self.now_ns / MS
    }

    fn acknowledged_writes(&self) -> BTreeMap<u32, u64> {
        let since = self.writes_from_ms.iter().filter(|(_, at_ms)| **at_ms * MS <= self.now_ns);
        let is_out = self.outage_ms.contains(&(self.now_ns / MS));
        let latest_ns = if is_out { self.outage_ms.start * MS } else { self.now_ns };
        since.map(|(node, _)| (*node, latest_ns)).collect()
    }

    fn are_reads_failing(&self) -> bool {
        self.now_ns < self.reads_fail_until_ms * MS
    }

    fn stalled_ns(&self) -> u64 {
        self.now_ns.min(self.stalls_until_ms * MS)
    }

    fn failure(&self, node: u32) -> Option<String> {
        let starts = self.starts.iter().filter(|(_, it)| *it == node).count();
        self.broken_starts.get(&node).filter(|broken| starts <= **broken).map(|_| "panicked".into())
    }

    fn process(&self, node: u32) -> ProcessState {
        match self.down.get(&node) {
            Some(how) => ProcessState::Down(how.clone()),
            None if self.stopped.contains_key(&node) => ProcessState::Stopped,
            None => ProcessState::Runs('S'),
        }
    }

    fn kill(&mut self, node: u32, _at_once: bool) -> Result<(), BackendError> {
        self.stopped.remove(&node);
        self.down.insert(node, "signal 9".into());
        Ok(())
    }

    fn start(&mut self, node: u32) -> Result<(), BackendError> {
        if self.down.remove(&node).is_some() {
            self.starts.push((self.now_ns / MS, node));
        }
        Ok(())
    }

    fn pause(&mut self, node: u32) -> Result<(), BackendError> {
        self.stopped.insert(node, ());
        Ok(())
    }

    fn resume(&mut self, node: u32) -> Result<(), BackendError> {
        self.stopped.remove(&node);
        Ok(())
    }

    fn warp(&mut self, node: u32, warp: ClockChange) -> Result<Option<ClockReading>, BackendError> {
        self.warps.push((node, warp));
        Ok(Some(ClockReading { ahead_ns: 0, after_ns: 0 }))
    }

    fn wipe(&mut self, _node: u32) -> Result<(), BackendError> {
        self.wipes_ms.push(self.now_ns / MS);
        Ok(())
    }

    fn set_rule(&mut self, way: DirectedLink, rule: Rule) {
        self.rules.insert(way, rule);
    }

    fn link_counters(&self, way: DirectedLink) -> TrafficCounters {
        // Every link that ever had a rule blocks one message per millisecond.
        let blocked = if self.rules.contains_key(&way) { self.now_ns / MS } else { 0 };
        TrafficCounters {
            blocked,
            held: blocked,
            last_ns: self.now_ns,
            ..TrafficCounters::default()
        }
    }

    fn unit(&self) -> &'static str {
        "messages"
    }

    fn record(&mut self, _: &ClusterFact) {}

    fn send_admin_request(&mut self, _node: u32, request: AdminRequest) -> AdminResponse<()> {
        match (&mut self.membership, request) {
            (Some(it), AdminRequest::Remove(node)) => it.removed = Some((node, self.now_ns)),
            (Some(it), AdminRequest::AddLearner(_)) => it.removed = None,
            _ => {}
        }
        oneshot::channel().1
    }

    fn request_members(&mut self, node: u32) -> AdminResponse<Members> {
        let (waiting, answer) = oneshot::channel();
        let membership = self.membership.as_ref().filter(|it| it.evidence == Evidence::Request);
        let members = membership.map(|it| it.known_to(node, self.now_ns).1);
        waiting
            .send(members.ok_or_else(|| AdminError::Failed("not the leader".to_owned())))
            .unwrap();
        answer
    }

    fn rejoin(&self) -> Rejoin {
        self.membership.as_ref().map_or(Rejoin::WithData, |it| it.rejoin)
    }

    fn disturbs_joins(&self) -> bool {
        self.survives_joining || self.rejoin() == Rejoin::WithData
    }
}

pub(super) fn planned(id: u32, fault: &str, (at_ms, duration_ms): (u64, u64)) -> Statement {
    let fault = fault.into();
    Statement { id, fault, at_ms, duration_ms, pick: 7, ..Statement::default() }
}

/// An interpreter whose first sequence may begin at once.
pub(super) fn interpreting(program: &str) -> Interpreter {
    let (faults, steps) = crate::program::for_tests::read(program).unwrap();
    let mut interpreter = Interpreter::new(&[], 4, 0);
    interpreter.add(&faults, &steps);
    interpreter
}

pub(super) fn waits_for(on: TriggerKind, within_ms: u64) -> Trigger {
    Trigger { on, entries: None, after_ms: 0, within_ms, injects_on_timeout: false }
}

/// Executes a plan and delivers each event at its time.
fn execute(
    faults: &[Statement],
    trigger_events: &[(u64, TriggerEvent)],
) -> (FakeBackend, Vec<FaultRecord>) {
    execute_on(FakeBackend::default(), faults, trigger_events)
}

pub(super) fn execute_on(
    backend: FakeBackend,
    faults: &[Statement],
    trigger_events: &[(u64, TriggerEvent)],
) -> (FakeBackend, Vec<FaultRecord>) {
    execute_with(backend, &mut Interpreter::new(faults, 4, 0), trigger_events)
}

pub(super) fn execute_with(
    mut backend: FakeBackend,
    interpreter: &mut Interpreter,
    trigger_events: &[(u64, TriggerEvent)],
) -> (FakeBackend, Vec<FaultRecord>) {
    let mut active_acts = ActiveActs::default();
    let mut records = Vec::new();
    while !interpreter.is_over() {
        for (_, trigger_event) in
            trigger_events.iter().filter(|(at_ms, _)| at_ms * MS == backend.now_ns)
        {
            interpreter.on_event(backend.now_ns, trigger_event);
        }
        interpreter.step(&mut backend, &mut active_acts);
        records.extend(interpreter.take_updates().into_iter().filter_map(|note| match note {
            FaultUpdate::Over(fault) => Some(fault.record),
            _ => None,
        }));
        backend.now_ns += MS;
        assert!(backend.now_ns < 60_000 * MS, "the plan never finishes");
    }
    (backend, records)
}

/// The start and end of a fault, in milliseconds.
pub(super) fn times(record: &FaultRecord) -> (u64, u64) {
    let ms = |at_ns: Option<u64>| at_ns.unwrap_or(0) / MS;
    (ms(record.started_at_ns), ms(record.healed_at_ns))
}

#[test]
fn a_node_that_was_killed_while_it_was_paused_stays_down_until_both_faults_are_over() {
    let faults = [planned(1, "pause-leader", (0, 500)), planned(2, "kill-leader", (0, 300))];
    let (backend, records) = execute(&faults, &[]);
    assert_eq!(backend.starts, [(500, 1)], "the pause deferred the restart");
    assert!(records.iter().all(|record| record.effective && record.healed_at_ns.is_some()));
    let kill = records.iter().find(|record| record.id == 2).unwrap();
    assert!(kill.effects.contains(&"n1: another fault keeps it down".to_owned()), "{kill:?}");
    assert!(records.iter().all(|record| record.status == FaultStatus::Installed), "{records:?}");
}

#[test]
fn a_node_that_two_faults_hold_down_is_started_by_the_second_that_ends() {
    let mut both = [planned(1, "kill-follower", (0, 500)), planned(2, "kill-minority", (100, 200))];
    both[1].fault = "kill-follower".into();
    let (backend, records) = execute(&both, &[]);
    assert_eq!(backend.starts.len(), 1);
    assert_eq!(backend.starts[0].0, 500);
    // The second fault found the node already down, and its record says so.
    let late = records.iter().find(|record| record.id == 2).unwrap();
    assert!(
        !late.effective && matches!(late.status, FaultStatus::Indeterminate { .. }),
        "{late:?}"
    );
}

#[test]
fn two_blocks_on_one_way_are_lifted_when_the_last_one_ends() {
    let faults = [
        planned(1, "partition-isolate-leader", (0, 200)),
        planned(2, "partition-leader-deaf", (100, 300)),
    ];
    let (mut backend, mut active_acts) = (FakeBackend::default(), ActiveActs::default());
    let mut interpreter = Interpreter::new(&faults, 4, 0);
    let (to, from) =
        ((Endpoint::Node(2), Endpoint::Node(1)), (Endpoint::Node(1), Endpoint::Node(2)));
    let mut seen = Vec::new();
    for at_ms in 0..=450 {
        backend.now_ns = at_ms * MS;
        interpreter.step(&mut backend, &mut active_acts);
        if [50, 150, 250, 450].contains(&at_ms) {
            let rule = |way| *backend.rules.get(&way).unwrap_or(&Rule::Pass) == Rule::Block;
            seen.push((rule(to), rule(from)));
        }
    }
    assert_eq!(seen, [(true, true), (true, true), (true, false), (false, false)]);
    assert!(interpreter.is_over());
}

#[test]
fn a_stale_status_does_not_identify_the_leader() {
    let faults = [planned(1, "pause-leader", (0, 1_300)), planned(2, "kill-leader", (1_400, 100))];
    for (poll_every_ms, injected_ms) in [(0, 1_400), (1_000, 2_000)] {
        let backend = FakeBackend { poll_every_ms, ..FakeBackend::default() };
        let (_, records) = execute_on(backend, &faults, &[]);
        let kill = records.iter().find(|record| record.id == 2).unwrap();
        let late_ms = times(kill).0 - injected_ms;
        assert!(late_ms < 100, "{poll_every_ms}: {kill:?}");
    }
}

#[test]
fn a_pause_that_was_resumed_externally_had_no_effect() {
    for continued in [false, true] {
        let (mut backend, mut active_acts) = (FakeBackend::default(), ActiveActs::default());
        let mut interpreter = Interpreter::new(&[planned(1, "pause-leader", (0, 200))], 4, 0);
        let mut records = Vec::new();
        for at_ms in 0..=300 {
            backend.now_ns = at_ms * MS;
            interpreter.step(&mut backend, &mut active_acts);
            records.extend(interpreter.take_updates().into_iter().filter_map(|note| match note {
                FaultUpdate::Over(fault) => Some(fault.record),
                _ => None,
            }));
            if continued && at_ms == 100 {
                backend.resume(1).unwrap();
            }
        }
        let [record] = &records[..] else { panic!("{records:?}") };
        assert_eq!(record.effective, !continued, "{record:?}");
        let reason = "n1 was in state S instead of stopped when the pause ended".to_owned();
        let doubted = record.status == FaultStatus::Indeterminate { reason };
        assert_eq!(doubted, continued, "{record:?}");
    }
}

#[test]
fn clocks_are_restored_except_after_a_leap() {
    for (fault, warps, is_undone) in [("clock-jump-leader", 2, true), ("clock-leap-all", 3, false)]
    {
        let (backend, records) = execute(&[planned(1, fault, (0, 200))], &[]);
        assert_eq!(times(&records[0]), (0, 200));
        assert_eq!(
            records[0].effects[0],
            format!("n1: {}", ClockReading { ahead_ns: 0, after_ns: 0 })
        );
        assert_eq!(backend.warps.len(), warps);
        assert_eq!(backend.warps.last() == Some(&(1, ClockChange::Right)), is_undone);
    }
}

#[test]
fn a_fault_waits_only_for_those_planned_to_end_before_it() {
    // A restart is observed one poll later, so the first fault ends late.
    let faults = [
        planned(1, "kill-follower", (0, 100)),
        planned(2, "pause-follower", (100, 100)),
        planned(3, "partition-isolate-leader", (150, 100)),
    ];
    let (_, records) = execute(&faults, &[]);
    let [one, two, three] =
        [1, 2, 3].map(|id| times(records.iter().find(|record| record.id == id).unwrap()));
    assert!(one.1 > 100 && two.0 == one.1, "{one:?} {two:?}");
    assert_eq!(three.0, two.0 + 50, "the third fault is meant to overlap the second");
    assert!(two.1 > 150);
}

#[test]
fn a_quarter_of_the_planned_gap_follows_a_slow_recovery() {
    let faults = [planned(1, "kill-leader", (0, 100)), planned(2, "pause-follower", (350, 100))];
    for (starts_ms, injected_ms) in [(150, 350), (1_000, 1_162), (5_000, 5_162)] {
        let (_, records) =
            execute_on(FakeBackend { starts_ms, ..FakeBackend::default() }, &faults, &[]);
        let (back, hit) = (times(&records[0]).1, times(&records[1]).0);
        assert!((injected_ms..injected_ms + 10).contains(&hit), "{back}, {hit}");
    }
}

#[test]
fn a_server_that_does_not_come_back_is_waited_for_twice() {
    let fault = |id| planned(id, "kill-all", (u64::from(id) * 500, 100));
    let faults: Vec<Statement> = (1..=5).map(fault).collect();
    let backend = FakeBackend { starts_ms: 40_000, ..FakeBackend::default() };
    let (backend, records) = execute_on(backend, &faults, &[]);
    let reason = "n1, n2, n3 did not recover from earlier faults";
    let is_skipped =
        |record: &&FaultRecord| record.status == FaultStatus::Skipped { reason: reason.to_owned() };
    assert_eq!((records[1].healed_at_ns, backend.starts.len()), (None, 6), "{records:?}");
    assert_eq!(records.iter().filter(is_skipped).count(), 3, "{records:?}");
}

#[test]
fn a_triggered_fault_hits_the_events_node_after_its_delay() {
    let trigger =
        Some(Trigger { entries: Some(9), after_ms: 5, ..waits_for(TriggerKind::Behind, 900) });
    let fault = Statement { trigger, ..planned(1, "kill-follower", (100, 50)) };
    let behind = |node, entries| TriggerEvent::new(0, node, TriggerEventKind::Behind { entries });
    let trigger_events =
        [(50, behind(2, 99)), (150, behind(2, 8)), (200, behind(3, 9)), (210, behind(2, 9))];
    let (backend, records) = execute(&[fault], &trigger_events);
    assert_eq!(times(&records[0]).0, 205, "armed at 100, fired at 200");
    assert_eq!(records[0].nodes, ["n3"]);
    assert!(records[0].effects[0].ends_with("ms after n3 was 9 entries behind"));
    assert_eq!(backend.starts.len(), 1);
}

#[test]
fn a_fault_with_an_optional_trigger_records_whether_it_fired() {
    let trigger = Trigger { injects_on_timeout: true, ..waits_for(TriggerKind::NewLeader, 400) };
    // The first fault overruns, which delays the start of the second one's wait.
    let fault = Statement { trigger: Some(trigger), ..planned(2, "kill-leader", (200, 50)) };
    let faults = [planned(1, "kill-follower", (0, 100)), fault];
    let led = TriggerEvent {
        is_polled: true,
        ..TriggerEvent::new(999 * MS, 1, TriggerEventKind::Led { term: 7 })
    };
    for (trigger_events, injected_ms, reported) in [
        (vec![], 1_025 + 400, "injected without its trigger: no new leader was seen within 0.4 s"),
        (
            vec![(500, led.clone()), (1_200, led)],
            1_200,
            "injected 201.0 ms after a status poll showed that n1 led term 7",
        ),
    ] {
        let (_, records) = execute_on(
            FakeBackend { starts_ms: 900, ..FakeBackend::default() },
            &faults,
            &trigger_events,
        );
        let hit = records.iter().find(|record| record.id == 2).unwrap();
        assert!((injected_ms..injected_ms + 10).contains(&times(hit).0), "{hit:?}");
        assert_eq!((hit.effects[0].as_str(), &hit.status), (reported, &FaultStatus::Installed));
    }
}

#[test]
fn a_fault_can_hit_the_same_node_as_the_previous_one() {
    let repeats_node = |hits_same_node, pick| {
        let first = Statement { pick, ..planned(1, "pause-follower", (0, 100)) };
        let then = Statement { hits_same_node, ..planned(2, "kill-follower", (110, 50)) };
        let (_, records) = execute(&[first, then], &[]);
        records[0].nodes == records[1].nodes
    };
    assert!((0..10).all(|pick| repeats_node(true, pick)));
    assert!(!(0..10).all(|pick| repeats_node(false, pick)));
}

#[test]
fn a_new_leader_event_overrides_older_statuses() {
    let fault = Statement {
        trigger: Some(waits_for(TriggerKind::NewLeader, 400)),
        ..planned(1, "kill-leader", (0, 50))
    };
    for (term, hit) in [(2, "n3"), (0, "n1")] {
        let led = TriggerEvent::new(100 * MS, 3, TriggerEventKind::Led { term });
        let (_, records) = execute(std::slice::from_ref(&fault), &[(100, led)]);
        assert_eq!(records[0].nodes, [hit], "n1 claims to be the leader of term 1");
    }
}

#[test]
fn a_fault_is_skipped_if_its_trigger_never_fires() {
    let trigger = Some(waits_for(TriggerKind::NewLeader, 400));
    let fault = Statement { trigger, ..planned(1, "kill-leader", (100, 50)) };
    let (backend, records) = execute(&[fault, planned(2, "pause-leader", (550, 10))], &[]);
    let reason = "the trigger did not fire: no new leader was seen within 0.4 s".to_owned();
    assert_eq!(records[0].status, FaultStatus::Skipped { reason });
    assert!(backend.starts.is_empty());
    assert_eq!(times(&records[1]).0, 550);
}

#[test]
fn stopping_heals_and_records_active_faults() {
    let (mut backend, mut active_acts) = (FakeBackend::default(), ActiveActs::default());
    let faults = [planned(1, "pause-leader", (0, 9_000)), planned(2, "kill-leader", (9_500, 10))];
    let mut interpreter = Interpreter::new(&faults, 4, 0);
    interpreter.step(&mut backend, &mut active_acts);
    assert!(!backend.is_up(1));
    interpreter.stop();
    interpreter.step(&mut backend, &mut active_acts);
    assert!(backend.is_up(1) && interpreter.is_over());
    let over =
        interpreter.take_updates().into_iter().filter(|note| matches!(note, FaultUpdate::Over(_)));
    assert_eq!(over.count(), 1);
}

#[test]
fn the_healer_undoes_all_active_faults() {
    let (mut backend, mut active_acts) = (FakeBackend::default(), ActiveActs::default());
    let faults = [
        planned(1, "pause-follower", (0, 9_000)),
        planned(2, "kill-leader", (0, 9_000)),
        planned(3, "partition-halves", (0, 9_000)),
    ];
    let mut interpreter = Interpreter::new(&faults, 4, 0);
    interpreter.step(&mut backend, &mut active_acts);
    drop(interpreter);
    let mut healer = Healer::new(&mut backend, &mut active_acts);
    while healer.step(&mut backend, &mut active_acts).is_some() {
        backend.now_ns += MS;
    }
    assert_eq!(healer.failures, [""; 0]);
    assert!([1, 2, 3].iter().all(|node| backend.is_up(*node)));
    assert!(backend.rules.values().all(|rule| *rule == Rule::Pass));
}

#[test]
fn a_fault_lasts_until_another_node_acknowledges_a_write() {
    let until_failover =
        Some(UntilFailover { is_required: false, writes: None, after_ms: 100, within_ms: 5_000 });
    let fault = Statement { until_failover, ..planned(1, "pause-leader", (0, 300)) };
    for (writer, from_ms, healed_ms) in [(2, 1_000, 1_100), (2, 50, 300), (1, 1_000, 5_000)] {
        let backend =
            FakeBackend { writes_from_ms: [(writer, from_ms)].into(), ..FakeBackend::default() };
        let (_, records) = execute_on(backend, std::slice::from_ref(&fault), &[]);
        assert_eq!(times(&records[0]), (0, healed_ms), "{:?}", records[0]);
    }
}

#[test]
fn a_panicked_node_is_restarted_with_growing_pauses_until_it_is_hopeless() {
    for (broken_starts, restarts_ms) in [(1, &[401, 1_203][..]), (9, &[401, 1_203, 2_805, 6_007])] {
        let mut backend =
            FakeBackend { broken_starts: [(2, broken_starts)].into(), ..FakeBackend::default() };
        let (mut supervisor, mut active) =
            (supervisor::Supervisor::default(), ActiveActs::default());
        for at_ms in 0..20_000 {
            backend.now_ns = at_ms * MS;
            supervisor.step(&mut backend, &mut active);
        }
        assert_eq!(backend.starts.iter().map(|(at_ms, _)| *at_ms).collect::<Vec<_>>(), restarts_ms);
        assert_eq!(active.given_up.contains(&2), broken_starts > 1);
    }
}

#[test]
fn a_node_that_has_failed_is_not_recorded_as_answering() {
    let backend = FakeBackend { broken_starts: [(1, 9)].into(), ..FakeBackend::default() };
    let (_, records) = execute_on(backend, &[planned(1, "kill-leader", (0, 100))], &[]);
    assert!(!records[0].effects.concat().contains("answered"), "{:?}", records[0]);
    assert_eq!(records[0].healed_at_ns, None);
}
