//! Tests of the availability limits on small synthetic runs.

use whitewater_history::internal::written::source;

use super::*;
use crate::recording::bounds::LivenessBounds;
use crate::recording::fact::{Fact, StallSymptom};
use crate::recording::fault::FaultStatus;
use crate::run::observed::written::{self, S, clients, five, process};

fn fault(
    kind: &str,
    nodes: &[u64],
    from_s: u64,
    to_s: u64,
    leader_hit: Option<bool>,
) -> FaultRecord {
    FaultRecord { leader_hit, ..written::fault(kind, nodes, from_s, Some(to_s)) }
}

fn served(
    is_served: impl Fn(u64) -> bool,
    processes: &[(u32, ProcessEvent)],
    faults: &[FaultRecord],
) -> Availability {
    Availability::measure(&observed(is_served, processes, faults, Some(2_000))).unwrap()
}

fn observed(
    is_served: impl Fn(u64) -> bool,
    processes: &[(u32, ProcessEvent)],
    faults: &[FaultRecord],
    recovery_allowance_ms: Option<u64>,
) -> Observed {
    Observed {
        history: Some(clients(20, is_served)),
        processes: Some(processes.to_vec()),
        faults: faults.to_vec(),
        bounds: Some(LivenessBounds { recovery_allowance_ms, ..LivenessBounds::default() }),
        ..Observed::default()
    }
}

fn is_enough(is_served: impl Fn(u64) -> bool, faults: &[FaultRecord]) -> bool {
    served(is_served, &five(), faults).shortfall().is_none()
}

#[test]
fn only_the_time_with_a_running_majority_counts() {
    let faults: Vec<FaultRecord> = (0..8)
        .map(|number| {
            // There is no leader after 6 s, so later faults do not hit one.
            let leader_hit = (number < 2).then_some(true);
            fault("kill", &[4], 3 * number + 1, 3 * number + 2, leader_hit)
        })
        .collect();
    let until_6_s = |at_ms: u64| !(6_000..15_400).contains(&at_ms);
    let text = served(until_6_s, &five(), &faults).shortfall().unwrap();
    assert!(text.contains("excluding 2.0 s after each leader loss"), "{text}");
    // An unplanned exit is reported by `processes`, and is not also an outage of a majority.
    for expected in [false, true] {
        let how = "signal 9".to_owned();
        let exited = ProcessChange::Exited { how, expected, last_words: Vec::new() };
        let down = (1..=3).map(|node| process(node, 6_000, exited.clone()));
        let up = (1..=3).map(|node| process(node, 14_500, ProcessChange::Ready));
        let processes = [five(), down.chain(up).collect()].concat();
        assert_eq!(served(until_6_s, &processes, &faults).shortfall(), None);
    }
}

#[test]
fn a_loss_of_the_leader_excuses_one_recovery_and_a_follower_none() {
    let faults = |leader_hit| -> Vec<FaultRecord> {
        (0..10).map(|it| fault("kill", &[1 + it % 5], 3 * it + 1, 3 * it + 2, leader_hit)).collect()
    };
    // The cluster is down for 1.9 s after each fault, every 3 s.
    let flapping = |at_ms: u64| !(1_000..2_900).contains(&(at_ms % 3_000));
    assert!(is_enough(flapping, &faults(Some(true))));
    assert!(is_enough(flapping, &faults(None)), "the cluster was serving, so it had a leader");
    assert!(!is_enough(flapping, &faults(Some(false))));
    assert!(!is_enough(flapping, &[]));
    // Downtime beyond the recovery allowance counts.
    let slow = |at_ms: u64| !(10_000..18_000).contains(&at_ms);
    let one = [fault("kill", &[1], 10, 11, Some(true))];
    let found = served(slow, &five(), &one);
    assert_eq!((found.lost_ns + 50 * MILLISECOND) / S, 6, "{found:?}");
    assert!(found.shortfall().is_some());
}

#[test]
fn repeated_leader_faults_do_not_excuse_an_endless_outage() {
    // Every fault hits a leader, so no stable time remains. Service stops at 4 s.
    let faults: Vec<FaultRecord> = (0..19)
        .map(|it| fault("pause", &[1], 3 * it / 2 + 1, 3 * it / 2 + 2, Some(true)))
        .collect();
    let found = served(|at_ms| at_ms < 4_000, &five(), &faults);
    assert_eq!(found.expected_ns, 0, "{found:?}");
    let text = found.shortfall().unwrap();
    assert!(text.contains("2.0 s for each of 4 leader losses and one spare"), "{text}");
    assert!(is_enough(|at_ms| at_ms % 1_500 < 700, &faults));
}

#[test]
fn the_limit_leaves_room_for_spontaneous_elections() {
    // The stable time is 28 s, so the limit is 2.8 s plus one recovery of 2 s.
    let away = |ms: u64| move |at_ms: u64| !(10_000..10_000 + ms).contains(&at_ms);
    assert!(is_enough(|_| true, &[]));
    assert!(is_enough(away(4_600), &[]));
    assert!(!is_enough(away(5_000), &[]));
    // Short gaps are not downtime.
    assert!(is_enough(|at_ms| at_ms % 600 < 200, &[]));
}

#[test]
fn a_machine_that_starts_servers_slowly_recovers_slowly() {
    let with_start = |took_ms: u64| {
        let start = [process(1, 20_000, ProcessChange::Started)];
        [five(), start.to_vec(), vec![process(1, 20_000 + took_ms, ProcessChange::Ready)]].concat()
    };
    let found = |took_ms| served(|_| true, &with_start(took_ms), &[]).allowance_ns / MILLISECOND;
    assert_eq!(found(0), 2_000);
    assert_eq!(found(700), 2_700);
    assert_eq!(found(9_000), 4_000, "the extension is capped at the allowance");
}

#[test]
fn no_service_is_expected_without_a_majority() {
    let away = |at_ms: u64| !(10_000..18_000).contains(&at_ms);
    assert!(!is_enough(away, &[]));
    assert!(is_enough(away, &[fault("pause", &[1, 2, 3], 10, 17, Some(true))]));
    // A link fault may slow down every node.
    assert!(is_enough(away, &[fault("link", &[1], 10, 17, Some(false))]));
    let skipped = FaultStatus::Skipped { reason: "nobody led".into() };
    let skipped = FaultRecord { status: skipped, ..fault("pause", &[1, 2, 3], 10, 17, Some(true)) };
    assert!(!is_enough(away, &[skipped]));
}

#[test]
fn availability_needs_clients_and_an_allowance() {
    assert_eq!(Availability::measure(&observed(|_| true, &five(), &[], None)), None);
    let nobody = observed(|_| true, &five(), &[], Some(1));
    assert_eq!(Availability::measure(&Observed { history: Some(source("")), ..nobody }), None);
    let summary = served(|_| true, &five(), &[]).summary().unwrap();
    assert_eq!(
        summary,
        "available for 100 % of the 29.9 s with a majority, 100 % of the 27.9 s outside \
         recoveries"
    );
}

#[test]
fn interval_arithmetic() {
    assert_eq!(union(vec![(5, 7), (1, 3), (2, 4)]), [(1, 4), (5, 7)]);
    assert_eq!(without([(0, 10)], &[(1, 4), (5, 7)]), [(0, 1), (4, 5), (7, 10)]);
    assert_eq!(without([(2, 6), (8, 9)], &[(0, 3), (6, 20)]), [(3, 6)]);
    assert_eq!(without([(0, 2)], &[]), [(0, 2)]);
    assert_eq!(overlap_ns((0, 5), (3, 9)), 2);
    assert_eq!(overlap_ns((0, 2), (3, 9)), 0);
}

#[test]
fn only_a_measured_stall_excuses_downtime() {
    let mut run = observed(|at_ms| !(10_000..20_000).contains(&at_ms), &five(), &[], Some(2_000));
    let text = Availability::measure(&run).unwrap().shortfall().unwrap();
    assert!(!text.contains("machine"), "{text}");
    let mut stall = Fact::Starved { for_ms: 9_000, sign: StallSymptom::CpuPressure }.event();
    stall.time_ns = 19 * S;
    run.history.as_mut().unwrap().history.nemesis.push((0, stall));
    run.timeline.take();
    assert_eq!(Availability::measure(&run).unwrap().shortfall(), None);
}
