//! Each kind of recovery, with a fault just inside it and just outside it. Times are in milliseconds.

use serde_json::{Value, json};
use whitewater_checker::internal::timeline::NodeSet;
use whitewater_checker::internal::{CrashPoint, MILLISECOND, Side, StoredFault};
use whitewater_checker::recording::fault::FaultRecord;
use whitewater_checker::recording::observation::{ProcessChange, ProcessEvent};
use whitewater_checker::recording::raft_event::{EventRecord, Source};
use whitewater_schedule::nemesis::effects;

use super::hits;
use super::signs::{Records, Sign};

#[derive(Default)]
struct Run(Records);

impl Run {
    fn led_by_n1() -> Self {
        Self::default().sign(10, 1, json!({"event": "leader", "term": 1}))
    }

    fn sign(mut self, at_ms: u64, node: u64, event: Value) -> Self {
        let (at_ns, event) = (at_ms * MILLISECOND, serde_json::from_value(event).unwrap());
        self.0.signs.extend(Sign::new(&EventRecord::new(
            (node, 1),
            (Source::Log, 1),
            (at_ns, at_ns),
            event,
        )));
        self
    }

    fn status(
        self,
        at_ms: u64,
        node: u64,
        [applied, last_index, last_term, snapshot]: [u64; 4],
    ) -> Self {
        let role = if node == 1 { "leader" } else { "follower" };
        self.sign(at_ms, node, json!({"event": "status", "role": role, "applied": applied, "last_index": last_index, "last_term": last_term, "snapshot_index": snapshot}))
    }

    /// The times are the fault's start, its effect and its end. A request is about n2.
    fn fault(mut self, word: &str, node: &str, times_ms: [u64; 3]) -> Self {
        let (effect, id) = (effects::named(word).unwrap(), self.0.faults.len() as u32);
        let [started_at_ns, effective_at_ns, healed_at_ns] =
            times_ms.map(|it| Some(it * MILLISECOND));
        let (kind, scope, nodes) =
            (effect.family().name.into(), Some(effect.family().scope), vec![node.into()]);
        let record = FaultRecord {
            id,
            kind,
            scope,
            nodes,
            started_at_ns,
            effective_at_ns,
            healed_at_ns,
            ..Default::default()
        };
        self.0.faults.push(StoredFault { subject: Some("n2".into()), ..record.into() });
        self.0.effects.insert(id, effect);
        self
    }

    fn served(mut self, at_ms: u64, node: &str) -> Self {
        self.0.served.push((at_ms * MILLISECOND, NodeSet::named(node)));
        self
    }

    /// The cells that a pause at this time reaches.
    fn paused(self, node: &str, at_ms: u64) -> String {
        let Run(mut records) = self.fault("pause", node, [at_ms, at_ms, at_ms + 5]);
        records.faults.sort_by_key(|it| it.started_at_ns);
        let cells = hits::all(&records).into_iter().map(|it| it.cell);
        cells.filter(|it| it.contains("pause")).collect()
    }
}

/// n2 returns at 200, is last seen behind at 300, and has caught up at 400.
fn returning(behind: [u64; 4], caught_up: [u64; 4]) -> Run {
    let run =
        Run::led_by_n1().fault("isolate", "n2", [100, 100, 200]).status(190, 1, [90, 90, 2, 80]);
    run.status(300, 2, behind).status(400, 2, caught_up)
}

#[test]
fn a_catch_up_lasts_until_the_last_sign_that_the_node_is_behind() {
    let run = || returning([20, 20, 1, 0], [95, 95, 2, 0]);
    for (node, victim) in [("n2", "node"), ("n1", "partner"), ("n3", "rest")] {
        assert_eq!(run().paused(node, 250), format!("catch-up, none, pause, {victim}"));
    }
    assert_eq!([150, 350].map(|it| run().paused("n1", it)), ["", ""]);
    assert_eq!(
        run().fault("hold", "n2", [220, 220, 280]).paused("n1", 250),
        "",
        "it is away again"
    );
}

#[test]
fn a_prolongation_counts_only_while_it_has_an_effect_on_the_recovery() {
    for (node, times, way) in [
        ("n2", [200, 210, 300], "throttle"),
        ("n3", [200, 210, 300], "none"),
        ("n2", [200, 260, 300], "none"),
        ("n2", [200, 210, 240], "none"),
    ] {
        let run = returning([20, 20, 1, 0], [95, 95, 2, 0]).fault("throttle", node, times);
        assert_eq!(run.paused("n2", 250), format!("catch-up, {way}, pause, node"));
    }
}

#[test]
fn a_detailed_status_shows_a_snapshot_or_a_truncation() {
    for (last_index, snapshot, recovery) in
        [(20, 80, "snapshot"), (20, 70, "catch-up"), (90, 0, "truncation"), (89, 0, "catch-up")]
    {
        let run = returning([20, last_index, 1, 0], [95, 95, 2, snapshot]);
        assert_eq!(run.paused("n2", 250), format!("{recovery}, none, pause, node"));
    }
}

#[test]
fn a_log_shows_them_too_unless_the_node_had_served_before() {
    for (event, recovery) in [("snapshot_installed", "snapshot"), ("truncate", "truncation")] {
        let run = || {
            Run::led_by_n1().fault("isolate", "n2", [100, 100, 200]).sign(
                900,
                2,
                json!({"event": event, "index": 7}),
            )
        };
        assert_eq!(run().paused("n1", 800), format!("{recovery}, none, pause, partner"));
        assert_eq!(run().served(300, "n2").paused("n1", 800), "");
        assert_eq!(
            run().fault("kill", "n2", [500, 500, 700]).served(600, "n1").paused("n1", 400),
            "",
            "the kill has caused it"
        );
    }
}

#[test]
fn a_logged_truncation_lasts_while_its_sync_hangs() {
    for (hangs_ms, expected) in [(302, "truncation, hang-disk, pause, partner"), (350, "")] {
        let run = Run::led_by_n1().fault("isolate", "n2", [100, 100, 200]).sign(
            300,
            2,
            json!({"event": "truncate", "index": 7}),
        );
        let mut run = run.fault("hang-disk", "n2", [hangs_ms, hangs_ms, 600]);
        run.0.faults[1].step = Some(CrashPoint { step: Default::default(), side: Side::Before });
        assert_eq!(run.paused("n1", 500), expected);
    }
}

#[test]
fn an_election_lasts_from_a_candidacy_without_service_until_the_winner_serves() {
    let campaign = || json!({"event": "campaign", "term": 2});
    let run = || {
        Run::led_by_n1()
            .sign(50, 3, campaign())
            .served(100, "n1")
            .sign(200, 2, campaign())
            .sign(300, 2, json!({"event": "leader", "term": 2}))
            .served(320, "n2")
    };
    assert_eq!(run().paused("n2", 310), "election, none, pause, node");
    assert_eq!(run().paused("n3", 250), "election, none, pause, partner");
    assert_eq!([60, 150, 330].map(|it| run().paused("n2", it)), ["", "", ""]);
}

#[test]
fn a_boot_and_a_change_end_a_poll_before_their_end_was_seen() {
    let boot = || {
        let mut run = Run::led_by_n1();
        let event = |(at_ms, change)| ProcessEvent {
            node: "n2".into(),
            time_ns: at_ms * MILLISECOND,
            pid: 1,
            change,
        };
        run.0
            .processes
            .extend([(100, ProcessChange::Started), (300, ProcessChange::Ready)].map(event));
        run
    };
    assert_eq!([200, 250].map(|it| boot().paused("n2", it)), ["boot, none, pause, node", ""]);
    let change = || Run::led_by_n1().fault("remove", "n2", [100, 300, 900]);
    assert_eq!(
        [200, 250].map(|it| change().paused("n1", it)),
        ["membership, none, pause, partner", ""]
    );
    assert_eq!(change().sign(150, 1, json!({"event": "config"})).paused("n1", 200), "");
}

#[test]
fn a_transfer_is_about_the_named_successor_whoever_wins() {
    let run = || {
        Run::led_by_n1().fault("transfer-to", "n1", [100, 400, 400]).sign(
            200,
            3,
            json!({"event": "leader", "term": 2}),
        )
    };
    assert_eq!([150, 350].map(|it| run().paused("n2", it)), ["transfer, none, pause, node", ""]);
}

#[test]
fn a_victim_has_the_role_of_that_moment() {
    let campaign = || json!({"event": "campaign", "term": 2});
    let election = Run::led_by_n1().sign(200, 2, campaign()).sign(
        300,
        3,
        json!({"event": "leader", "term": 3}),
    );
    assert_eq!(election.paused("n3", 250), "election, none, pause, partner");
    let deposed = Run::led_by_n1().fault("remove", "n2", [100, 300, 900]).sign(150, 1, campaign());
    assert_eq!(deposed.paused("n1", 200), "membership, none, pause, rest");
}

#[test]
fn a_long_silence_after_a_start_is_no_boot() {
    let mut run = Run::led_by_n1();
    let changes = [ProcessChange::Started, ProcessChange::Ready].into_iter().cycle();
    for (at_ms, change) in [0, 200, 300, 500, 600, 9_000].into_iter().zip(changes) {
        run.0.processes.push(ProcessEvent {
            node: "n2".into(),
            time_ns: at_ms * MILLISECOND,
            pid: 1,
            change,
        });
    }
    assert_eq!(run.paused("n2", 5_000), "");
}
