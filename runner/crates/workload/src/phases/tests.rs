//! Tests of the phases against a scripted cluster and a fake clock.

use serde_json::Value;
use whitewater_history::event::Event;
use whitewater_schedule::nemesis::UntilFailover;
use whitewater_schedule::plan::{PlanSettings, WorkloadPlan};
use whitewater_schedule::timing::Timing;

use super::*;
use crate::clients::{Outcome, Task};

/// The cluster's scripted behaviour, and the commands it received.
struct Cluster {
    now_ns: u64,
    reported: StatusFields,
    never_healthy: bool,
    ended: Option<String>,
    /// No operation succeeds from this phase on.
    serves_until: &'static str,
    /// The time between two successes of each kind.
    pace_ns: u64,
    /// Clients never become idle in this phase.
    busy_in: &'static str,
    /// The clients retry the final write of the first key until the list of writes is withdrawn.
    has_stuck_key: bool,
    /// Final writes of the first key fail at once, this many times.
    refusals: u32,
    is_calm: bool,
    /// A fault of the plan waits for a write for up to this long.
    awaits_write_ms: u64,
    is_lost: bool,
    trouble: Vec<String>,
    /// A violation becomes certain in this phase.
    certain_in: Option<&'static str>,
    rest_ns: u64,
    /// How long the clients take to start.
    learning_ns: u64,
    timing: Timing,
    workload: &'static str,
    agrees: bool,
    rotates_leader: bool,
    /// The age of the first node's status.
    poll_age_ns: u64,
    /// Adds a second node that stays at this commit index until this time.
    behind: Option<(u64, u64)>,
    orders: Vec<PhaseCommand>,
    events: Vec<Event>,
}

impl Default for Cluster {
    fn default() -> Self {
        Cluster {
            now_ns: SECOND,
            reported: StatusFields::ALL,
            never_healthy: false,
            ended: None,
            serves_until: "no phase",
            pace_ns: 1,
            busy_in: "no phase",
            has_stuck_key: false,
            refusals: 0,
            is_calm: true,
            awaits_write_ms: 0,
            is_lost: false,
            trouble: Vec::new(),
            certain_in: None,
            rest_ns: 0,
            learning_ns: 0,
            timing: Timing::default(),
            workload: "register",
            agrees: true,
            rotates_leader: false,
            poll_age_ns: 0,
            behind: None,
            orders: Vec::new(),
            events: Vec::new(),
        }
    }
}

struct History<'a>(&'a mut Cluster);

impl HistoryWriter for History<'_> {
    fn coordination(&mut self, _: whitewater_checker::internal::coordination::Record) {}

    fn event(&mut self, event: Event) -> u64 {
        self.0.events.push(event);
        self.0.now_ns
    }
}

impl Cluster {
    fn sight(&self, phase: &str, has_work: bool) -> PhaseInput {
        let status = |applied| NodeStatus {
            role: if self.never_healthy { "candidate" } else { "leader" }.into(),
            term: 3,
            leader: Some(1),
            commit: 7,
            applied,
            version: "9.9".into(),
            ..NodeStatus::default()
        };
        let applied = if self.agrees { 7 } else { 6 };
        let mut answers = BTreeMap::from([(1, (self.now_ns - self.poll_age_ns, status(applied)))]);
        if let Some((commit, until_ns)) = self.behind {
            let commit = if self.now_ns < until_ns { commit } else { 7 };
            let follower = NodeStatus { role: "follower".into(), commit, ..status(commit) };
            answers.insert(2, (self.now_ns, follower));
        }
        PhaseInput {
            elected_ns: Vec::new(),
            now_ns: self.now_ns,
            nodes: answers.keys().copied().collect(),
            view: ClusterView { answers, ..ClusterView::default() },
            unexpected_exit: self.ended.clone(),
            is_idle: !has_work && phase != self.busy_in,
            is_examining: false,
            are_faults_over: self.is_calm,
            has_lost_majority: self.is_lost,
            unhealed: Some(self.trouble.clone()),
            certain: self.certain_in.filter(|it| *it == phase).map(|_| "a/b".to_owned()),
        }
    }

    fn execute(&mut self) -> (Ending, PhaseLog) {
        let mut plan = plan(self.workload);
        plan.workload.reads_at_every_node |= self.rotates_leader;
        let until = UntilFailover::usual(self.awaits_write_ms / 4, 0);
        plan.faults.iter_mut().for_each(|it| it.until_failover = Some(until));
        let mut shared = SharedWorkload::new(&plan.workload, plan.nodes);
        let mut phases = Phases::new(&plan, self.reported, self.timing);
        phases.rest_ns = self.rest_ns;
        phases.rotates_leader = self.rotates_leader;
        let ending = loop {
            let phase = phases.log.phases.last().map_or("", |(phase, _)| phase).to_owned();
            if phase == self.serves_until {
                self.serves_until = "for good";
            }
            let has_clients = !["", "start"].contains(&&*phase);
            let is_listed =
                matches!(&shared.work, Work::List(list) if list.iter().any(writes_first_key));
            let is_stuck = self.has_stuck_key && is_listed;
            if has_clients
                && !(is_stuck && unanswered(&shared) == 1)
                && self.serves_until != "for good"
                && self.now_ns.is_multiple_of(self.pace_ns)
            {
                let ok = Outcome::Ok(None);
                kinds(&plan.workload).iter().for_each(|(kind, _)| shared.tally.count(kind, &ok));
                if let Work::List(list) = &mut shared.work {
                    for task in std::mem::take(list) {
                        match writes_first_key(&task) {
                            true if is_stuck => list.push_back(task),
                            true if self.refusals > 0 => self.refusals -= 1,
                            _ => shared.generator.learn_final(&task.operation, &ok),
                        }
                    }
                }
            }
            let sight = self.sight(&phase, shared.work == Work::Load || is_stuck);
            match phases.step(sight, &mut shared, &mut History(self)) {
                PhaseInstruction::Do(order) => {
                    if order == PhaseCommand::Work(None) {
                        self.now_ns += std::mem::take(&mut self.learning_ns);
                    }
                    self.orders.push(order);
                }
                PhaseInstruction::Wait { until_ns } => {
                    assert!(until_ns > self.now_ns, "a wait ends in the future: {phase}");
                    self.now_ns = until_ns.min(self.now_ns + 100 * MILLISECOND);
                }
                PhaseInstruction::Over(ending) => break ending,
            }
        };
        phases.log.note(&ending, &mut History(self));
        (ending, phases.log)
    }

    /// The number of lists of final operations.
    fn sweeps(&self) -> usize {
        let sweep = PhaseCommand::Work(Some(FINAL_OPERATION_DEADLINE_NS));
        self.orders.iter().filter(|it| **it == sweep).count()
    }

    fn facts(&self, f: &str) -> Vec<Value> {
        self.events.iter().filter(|event| event.f == f).map(|event| event.value.clone()).collect()
    }
}

fn writes_first_key(task: &Task) -> bool {
    task.operation.key == "k1" && !task.operation.action.is_read_only()
}

fn plan(workload: &str) -> Plan {
    Plan::new(PlanSettings {
        seed: 1,
        nodes: 1,
        time_ms: 20_000,
        workload: WorkloadPlan {
            name: workload.into(),
            clients: 2,
            keys: 3,
            rate: 200,
            ..WorkloadPlan::for_tests()
        },
        families: vec!["kill".into()],
        extras: Vec::new(),
        snapshot_entries: None,
        reports_leader: true,
        features: Default::default(),
        timing: Timing::default(),
    })
    .unwrap()
}

#[test]
fn a_good_run_goes_through_every_phase_and_nothing_is_noted() {
    let mut cluster = Cluster::default();
    let (ending, log) = cluster.execute();
    assert_eq!(ending, Ending::Complete);
    let names: Vec<&str> = log.phases.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(names, ["start", "warm-up", "faults", "recovery", "final", "quiesce"]);
    let last = PhaseCommand::Work(Some(FINAL_OPERATION_DEADLINE_NS));
    let load = [
        PhaseCommand::Start,
        PhaseCommand::Work(None),
        PhaseCommand::StartFaults,
        PhaseCommand::Heal,
        PhaseCommand::Work(None),
    ];
    let end =
        [PhaseCommand::AbortClients, last, last, PhaseCommand::AbortClients, PhaseCommand::Poll];
    assert_eq!(cluster.orders, [load, end].concat());
    let lists = [&log.unhealed, &log.incomplete, &log.notes];
    assert!(lists.iter().all(|list| list.is_empty()), "{lists:?}");
    assert_eq!(log.server_version, "9.9");
    assert_eq!(
        log.phases[3].1 - log.phases[2].1,
        20 * SECOND,
        "the fault phase has its planned length"
    );
    assert_eq!(cluster.facts("end").len(), 1);
    assert_eq!(cluster.facts("phase")[3]["deadline_ms"], 10_000);
}

#[test]
fn clients_that_are_slow_to_start_do_not_use_up_the_warm_up() {
    assert_eq!(
        Cluster { learning_ns: 100 * SECOND, ..Cluster::default() }.execute().0,
        Ending::Complete
    );
}

#[test]
fn a_cluster_that_never_works_ends_the_run_with_a_reason() {
    let mut sick = Cluster { never_healthy: true, ..Cluster::default() };
    let (ending, log) = sick.execute();
    let reason = "the cluster did not become healthy within 30 s: n1 is candidate in term 3; see the node \
         logs in the run's `logs` folder";
    assert_eq!(ending, Ending::Environment(reason.into()));
    assert_eq!((log.phases.len(), sick.orders), (1, vec![PhaseCommand::Start]));
    let ended = Some("n1 ended at once".to_owned());
    let mut dead = Cluster { never_healthy: true, ended, ..Cluster::default() };
    assert_eq!(dead.execute().0, Ending::Environment("n1 ended at once".into()));
    assert_eq!(dead.now_ns, SECOND, "the run does not wait for a dead node");
    let reported = StatusFields::default();
    let mut silent = Cluster { never_healthy: true, agrees: false, reported, ..Cluster::default() };
    let (ending, log) = silent.execute();
    assert_eq!(
        (ending, log.notes.len()),
        (Ending::Complete, 0),
        "the run does not wait for unreported status fields"
    );
    let mut idle = Cluster { serves_until: "warm-up", ..Cluster::default() };
    let (Ending::Environment(reason), _) = idle.execute() else { panic!("the run completed") };
    assert!(reason.contains("too few operations succeeded in the 30 s before the first fault"));
    assert_eq!(idle.facts("environment")[0]["reason"], reason);
}

#[test]
fn a_certain_violation_ends_the_run_after_healing() {
    let mut early = Cluster { certain_in: Some("faults"), ..Cluster::default() };
    let (ending, log) = early.execute();
    assert_eq!((&ending, ending.signal()), (&Ending::Certain("a/b".into()), None));
    assert_eq!(early.orders.last(), Some(&PhaseCommand::StopFaults));
    assert_eq!(log.phases.last().map(|(name, _)| name.as_str()), Some("faults"));
    assert_eq!(early.facts("certain")[0]["signature"], "a/b");
    let mut stuck = Cluster { certain_in: Some("faults"), is_calm: false, ..Cluster::default() };
    let (ending, log) = stuck.execute();
    assert_eq!(
        ending,
        Ending::Certain("a/b".into()),
        "a fault that cannot be healed does not block the run"
    );
    assert_eq!(stuck.now_ns - log.phases[2].1, EARLY_HEAL_DEADLINE_NS);
}

#[test]
fn timeouts_are_recorded_and_the_run_continues() {
    let trouble = vec!["n2: restart failed".to_owned()];
    let mut slow = Cluster { is_calm: false, agrees: false, trouble, ..Cluster::default() };
    let (ending, log) = slow.execute();
    assert_eq!(ending, Ending::Complete);
    assert_eq!(log.incomplete, ["the faults took too long and were stopped early"]);
    assert_eq!(
        log.notes,
        ["the nodes had not reached the same applied index 10 s after the last operation"]
    );
    assert_eq!(slow.facts("unhealed")[0]["trouble"], "n2: restart failed");
    assert_eq!(slow.facts("note").len(), 1);

    let mut mute = Cluster { serves_until: "recovery", ..Cluster::default() };
    let (_, log) = mute.execute();
    assert_eq!(log.notes, ["too few operations succeeded after the last fault"]);
    let missed = log.incomplete.concat();
    assert!(missed.contains("keys, and the final read for") && !missed.contains(" 0"), "{missed}");

    let mut late = Cluster { busy_in: "final", ..Cluster::default() };
    let (_, log) = late.execute();
    assert_eq!(log.incomplete, ["the final writes and reads took longer than 62 s"]);
}

/// A single election of some servers takes longer than the bundled server's whole recovery timeout.
#[test]
fn the_recovery_timeout_follows_the_target_and_has_a_minimum() {
    let usual = Timing::default();
    let waited_ns = |timing| {
        let mut mute = Cluster { serves_until: "recovery", timing, ..Cluster::default() };
        let (_, log) = mute.execute();
        assert_eq!(log.notes, ["too few operations succeeded after the last fault"]);
        log.phases[4].1 - log.phases[3].1
    };
    assert_eq!(waited_ns(Timing { election_ms: 8_000, ..usual }) - waited_ns(usual), 30 * SECOND);
    assert_eq!(waited_ns(Timing { restart_ms: 120_000, ..usual }) - waited_ns(usual), 110 * SECOND);
    assert_eq!(waited_ns(Timing { election_ms: 300, ..usual }), waited_ns(usual));
}

#[test]
fn a_run_ends_early_if_the_cluster_cannot_serve() {
    let mut lost = Cluster { is_lost: true, ..Cluster::default() };
    let (ending, log) = lost.execute();
    assert_eq!(ending, Ending::Complete, "the run is still checked");
    assert!(log.incomplete[0].contains("no majority was left, so the remaining faults"), "{log:?}");
    assert!(log.phases[3].1 - log.phases[2].1 < SECOND, "{:?}", log.phases);
    // The limit is the longest fault plus twice the recovery timeout.
    let mut mute = Cluster { serves_until: "faults", is_calm: false, ..Cluster::default() };
    let (_, log) = mute.execute();
    assert!(log.incomplete[0].starts_with("no operation succeeded for 2"), "{log:?}");
    let mut mute = Cluster { serves_until: "faults", is_calm: false, ..Cluster::default() };
    mute.awaits_write_ms = 10_000;
    let (_, log) = mute.execute();
    assert!(log.incomplete[0].starts_with("no operation succeeded for 3"), "{log:?}");
    let mut mute = Cluster { serves_until: "recovery", busy_in: "final", ..Cluster::default() };
    let (_, log) = mute.execute();
    assert!(
        log.incomplete[0].starts_with("in the final phase, no operation succeeded for 10"),
        "{log:?}"
    );
    assert!(log.phases[5].1 - log.phases[4].1 < 12 * SECOND, "{:?}", log.phases);
}

#[test]
fn a_key_that_refuses_every_write_does_not_prevent_the_final_reads() {
    let mut cluster = Cluster { has_stuck_key: true, ..Cluster::default() };
    let (_, log) = cluster.execute();
    assert_eq!(log.incomplete, ["the final write failed for 1 keys"]);
    assert_eq!(cluster.sweeps(), 5, "the writes, three rounds of 10 s, and the reads");
}

#[test]
fn the_final_reads_are_tried_even_if_no_final_write_succeeds() {
    let mut cluster = Cluster { serves_until: "final", has_stuck_key: true, ..Cluster::default() };
    let (_, log) = cluster.execute();
    assert!(log.incomplete[0].starts_with("the final write failed for 3 keys, and"), "{log:?}");
}

#[test]
fn a_failed_final_write_is_repeated_until_a_lock_would_have_expired() {
    for workload in ["register", "append", "set", "counter", "txn"] {
        let mut brief = Cluster { refusals: 3, workload, ..Cluster::default() };
        let (_, log) = brief.execute();
        assert!(log.incomplete.is_empty() && log.notes.is_empty(), "{log:?}");
        assert_eq!(brief.sweeps(), 5, "the writes, three rounds, and the reads");

        let mut stuck = Cluster { refusals: u32::MAX, workload, ..Cluster::default() };
        let (_, log) = stuck.execute();
        assert_eq!(log.incomplete, ["the final write failed for 1 keys"]);
        assert_eq!((log.phases[5].1 - log.phases[4].1) / SECOND, 19);
    }
}

/// Lost elements only show when the queue is drained, so an undrained queue proves nothing.
#[test]
fn a_queue_that_cannot_be_emptied_at_the_end_leaves_the_run_incomplete() {
    let mut mute = Cluster { serves_until: "final", workload: "queue", ..Cluster::default() };
    let (_, log) = mute.execute();
    assert_eq!(log.incomplete, ["the final read failed for 3 keys"]);
    assert!(log.notes.is_empty(), "{:?}", log.notes);
}

/// Lagging nodes get time to catch up before their values are compared.
#[test]
fn a_quiet_period_precedes_the_final_reads() {
    let ended_ns = |rest_ns| {
        let mut cluster = Cluster { rest_ns, ..Cluster::default() };
        assert_eq!(cluster.execute().0, Ending::Complete);
        cluster.now_ns
    };
    assert_eq!(ended_ns(2 * SECOND), ended_ns(0) + 2 * SECOND);
}

/// PySyncObj backtracks through a follower's log one entry at a time, and the follower serves
/// nothing meanwhile.
#[test]
fn the_final_operations_wait_for_a_lagging_node() {
    let waited = |behind| {
        let (_, log) = Cluster { behind: Some(behind), ..Cluster::default() }.execute();
        (log.phases[4].1, log.phases[5].1 - log.phases[4].1, log.notes)
    };
    let (begun_ns, usual_ns, _) = waited((7, 0));
    assert_eq!(waited((3, begun_ns + 4 * SECOND)), (begun_ns, usual_ns + 4 * SECOND, vec![]));
    let note = "10 s after the workload stopped, n2 had committed only 3 of 7 entries".to_owned();
    let (_, waited_ns, notes) = waited((3, u64::MAX));
    assert_eq!((waited_ns, &notes[0]), (usual_ns + 10 * SECOND, &note));
    assert_eq!(waited((0, u64::MAX)).1, usual_ns, "the commit index is not reported");
}

#[test]
fn no_final_transfer_repairs_a_stuck_follower() {
    let transfers = |behind| {
        let mut cluster = Cluster { behind, rotates_leader: true, ..Cluster::default() };
        cluster.execute();
        cluster.orders.contains(&PhaseCommand::Lead(1))
    };
    assert!(transfers(None) && !transfers(Some((3, u64::MAX))));
}

#[test]
fn polls_from_before_the_quiesce_phase_do_not_end_it() {
    let mut cluster = Cluster { poll_age_ns: 50 * MILLISECOND, ..Cluster::default() };
    let (_, log) = cluster.execute();
    assert!(cluster.now_ns >= log.phases[5].1 + cluster.poll_age_ns && log.notes.is_empty());
}

#[test]
fn a_slow_cluster_gets_more_time_in_each_phase_within_a_limit() {
    let (ending, log) = Cluster { pace_ns: 2 * SECOND, ..Cluster::default() }.execute();
    assert_eq!(ending, Ending::Complete);
    let extended: Vec<_> = log.notes.iter().map(|it| it.split('`').nth(1)).collect();
    assert_eq!(extended, ["warm-up", "faults", "recovery"].map(Some), "{:?}", log.notes);
    let mut too_slow = Cluster { pace_ns: 9 * SECOND, ..Cluster::default() };
    assert!(matches!(too_slow.execute().0, Ending::Environment(_)));
    assert!((90..100).contains(&(too_slow.now_ns / SECOND)));
}
