//! The conditions of each rule, on small recordings. The runner's tests show the same rules on real processes.

use super::growth::{Growth, REST_NS, Suspect, suspects};
use super::*;
use crate::recording::cluster_fact::Footprint;
use crate::recording::examination::{Repetitions, Speed};
use crate::recording::fact::{Fact, StallSymptom};
use crate::recording::fault::FaultRecord;
use crate::run::observed::written::{S, add_fact, add_fault, clients, fault, five};

const HOLDS: (CheckState, &str) = (CheckState::Holds, "");

fn speed(ms: u64) -> Measurement {
    let ns = ms * MILLISECOND;
    Measurement::Speed(Speed { writes: 12, quartile_ns: ns, median_ns: ns })
}

/// A run whose writes took 20 ms before the faults. From second 10 on, it has one of these periods in each second.
fn examined(periods: &[Measurement], is_deterministic: bool) -> Observed {
    let (history, processes) = (Some(clients(5, |_| true)), Some(five()));
    let mut run = Observed { history, processes, vitals: Some(Vec::new()), ..Observed::default() };
    let later = (10..).zip(periods).map(|(second, it)| (1, second, it.clone()));
    for (round, second, measurement) in [(0, 1, speed(20))].into_iter().chain(later) {
        let (from_ns, within_ms) = (second * S, 5_000);
        let period = Examined { round, from_ns, within_ms, is_deterministic, measurement };
        add_fact(&mut run, second + 1, &ClusterFact::Examined(period));
    }
    run
}

#[track_caller]
fn assert_result(run: &Observed, expected: (CheckState, &str)) {
    let found = health(run).unwrap();
    let anomaly = found.findings.first().map_or("", |it| &it.anomaly);
    assert_eq!((found.state, anomaly), expected, "{found:?}");
    assert!(anomaly.is_empty() || is_examined(anomaly));
}

#[test]
fn a_run_without_vital_signs_has_no_such_check_and_one_without_examinations_claims_nothing() {
    assert!(health(&Observed { vitals: None, ..examined(&[speed(20)], true) }).is_none());
    assert_result(&examined(&[], true), (CheckState::NotExercised, ""));
}

#[test]
fn writes_are_slow_only_beyond_both_margins_and_for_a_whole_recovery() {
    let of = |ms: &[u64]| examined(&Vec::from_iter(ms.iter().copied().map(speed)), true);
    assert_result(&of(&[81; 5]), (CheckState::Broken, "slow-writes"));
    for ms in [&[80; 5][..], &[81; 4], &[81, 81, 81, 81, 81, 20], &[81, 81, 20, 81, 81, 81]] {
        assert_result(&of(ms), HOLDS);
    }
    let [fast, slower] = [1, 50].map(|ms| Speed::of(vec![ms * MILLISECOND]).unwrap());
    assert!(!slower.is_worse_than(fast));
}

#[test]
fn a_loss_of_speed_is_a_warning_in_real_time_and_nothing_during_a_fault_or_a_stall() {
    let slow = vec![speed(500); 5];
    assert_result(&examined(&slow, false), (CheckState::NotExercised, "slow-writes"));
    let mut disturbed = examined(&slow, true);
    add_fault(&mut disturbed, 11..12, Footprint::default());
    assert_result(&disturbed, HOLDS);
    let mut stalled = examined(&slow, false);
    let stall = Fact::Starved { for_ms: 2_000, sign: StallSymptom::LateWake }.event();
    let event = whitewater_history::event::Event { time_ns: 13 * S, ..stall };
    stalled.history.as_mut().unwrap().history.nemesis.push((0, event));
    assert_result(&stalled, HOLDS);
}

#[test]
fn a_cluster_whose_removed_node_may_campaign_is_not_accused() {
    let mut run = examined(&vec![speed(500); 5], true);
    add_fact(&mut run, 1, &ClusterFact::Voters { nodes: (1..=5_u32).collect() });
    add_fact(&mut run, 9, &ClusterFact::Voters { nodes: (2..=5_u32).collect() });
    assert_result(&run, HOLDS);
}

#[test]
fn one_election_is_no_loss_and_elections_before_the_faults_leave_a_doubt() {
    let elections = |count| Measurement::Elections { count };
    assert_result(&examined(&[elections(1), elections(0)], true), HOLDS);
    let restless = || examined(&vec![elections(1); 5], true);
    assert_result(&restless(), (CheckState::Broken, "needless-elections"));
    let (mut always, measurement) = (restless(), elections(1));
    let period =
        Examined { round: 0, from_ns: S, within_ms: 5_000, is_deterministic: true, measurement };
    add_fact(&mut always, 3, &ClusterFact::Examined(period));
    assert_result(&always, (CheckState::NotExercised, "needless-elections"));
}

#[test]
fn a_node_that_never_led_need_not_lead() {
    let refused = vec![Measurement::Transfer { node: 2, has_led: false }; 6];
    assert_result(&examined(&refused, true), HOLDS);
}

fn sample(second: u64, descriptors: u64) -> Vitals {
    let (descriptors, clients) = (Some(descriptors), Some(0));
    Vitals { node: 1, boot: 1, time_ns: second * S, descriptors, clients, ..Vitals::default() }
}

/// A fault is repeated once a second. The last two values are those after the control and after the rest.
fn repeated(descriptors: &[u64], edit: impl Fn(&mut Vitals)) -> Observed {
    let count = descriptors.len() as u64 - 2;
    let seconds = (0..count).chain([count + 4, count + 4 + REST_NS / S]);
    let mut series = Vec::from_iter(seconds.zip(descriptors).map(|(at, it)| sample(at, *it)));
    series.iter_mut().for_each(edit);
    let mut samples_ns = Vec::from_iter(series.iter().map(|it| it.time_ns));
    let (rested_ns, control_ns) = (samples_ns.pop(), samples_ns.pop());
    let repetitions =
        Repetitions { sign: Sign::Descriptors, fault: 1, samples_ns, control_ns, rested_ns };
    let run = examined(&[Measurement::Repetitions(repetitions)], false);
    Observed { vitals: Some(series), faults: vec![fault("kill", &[2], 0, Some(1))], ..run }
}

#[test]
fn a_leak_grows_again_and_again_only_with_the_fault_and_does_not_come_back() {
    let growing = |after: [u64; 2]| Vec::from_iter((10..=90).step_by(10).chain(after));
    let leak = repeated(&growing([90, 90]), |_| ());
    assert_result(&leak, (CheckState::Broken, "descriptor-leak"));
    let words = &health(&leak).unwrap().findings[0].explanation;
    assert!(
        words.contains("8 repetitions of fault 1") && words.contains("by 10 per repetition"),
        "{words}"
    );
    assert_result(&repeated(&growing([90, 49]), |_| ()), HOLDS);
    assert_result(
        &repeated(&growing([140, 140]), |_| ()),
        (CheckState::NotExercised, "descriptor-leak"),
    );
    let pool = Vec::from_iter((0..19).map(|it| 10 + (3 * it).min(32)));
    assert_result(&repeated(&pool, |_| ()), HOLDS);
    let slight = Vec::from_iter((10..=26).step_by(2).chain([26, 26]));
    assert_result(&repeated(&slight, |_| ()), (CheckState::NotExercised, "descriptor-leak"));
    let capped = [10, 60, 110, 160, 160, 160, 160, 160];
    assert_result(&repeated(&capped, |_| ()), (CheckState::NotExercised, "descriptor-leak"));
    let sawtooth = [10, 20, 10, 20, 10, 20, 10, 20, 10, 20, 10, 20, 10, 20, 10, 20, 20, 20];
    assert_result(&repeated(&sawtooth, |_| ()), HOLDS);
}

#[test]
fn neither_the_connections_of_clients_nor_another_process_are_a_leak() {
    let growing = Vec::from_iter((10..=90).step_by(10).chain([90, 90]));
    assert_result(&repeated(&growing, |it| it.clients = it.descriptors), HOLDS);
    assert_result(&repeated(&growing, |it| it.boot = it.time_ns / (4 * S)), HOLDS);
    let uncounted = repeated(&growing, |it| it.clients = None);
    assert_result(&uncounted, (CheckState::NotExercised, "descriptor-leak"));
}

/// How often a fault is repeated if it takes `pace_s`, and each of three nodes has these descriptors and clients after each time.
fn repetitions(pace_s: u64, after: impl Fn(u64, u64) -> (u64, u64)) -> u64 {
    let (mut series, mut samples_ns) = (Vec::new(), Vec::new());
    let mut is_over = |count: &u64| {
        series.extend((0..3).map(|node| {
            let (descriptors, clients) = after(*count, node);
            Vitals {
                node: node as u32,
                clients: Some(clients),
                ..sample(count * pace_s, descriptors)
            }
        }));
        samples_ns.push(count * pace_s * S);
        !Growth::of(&series, Sign::Descriptors, &samples_ns).unwrap().needs_more()
    };
    (0..1_000).find(|it| is_over(it)).unwrap()
}

#[test]
fn a_fault_is_repeated_until_the_growth_stops_or_exceeds_a_pool() {
    assert_eq!(repetitions(1, |_, _| (10, 0)), 2);
    assert_eq!(repetitions(1, |count, _| (20 * count, 0)), 8);
    assert_eq!(repetitions(1, |count, _| (count, 0)), 65);
    assert_eq!(repetitions(10, |count, _| (count, 0)), 30);
    // The pool is full after 11.
    assert_eq!(repetitions(1, |count, _| ((3 * count).min(32), 0)), 14);
    // The nodes leak in turn, and at first the clients hide that.
    let in_turn = |count: u64, node: u64| (2 * ((count + node) / 3), 4 * count.min(3));
    assert!(repetitions(1, in_turn) > 96);
}

#[test]
fn a_fault_is_suspected_of_what_a_process_gains_during_it_and_keeps() {
    let faults = [(1, "pause", 1), (2, "kill", 4)].map(|(id, kind, from_s)| FaultRecord {
        id,
        ..fault(kind, &[2], from_s, Some(from_s + 1))
    });
    let suspected = |descriptors: [u64; 8]| {
        let series = Vec::from_iter((0..).zip(descriptors).map(|(at, it)| sample(at, it)));
        suspects(&series, &[sample(0, 10)], &Vec::from_iter(&faults))
    };
    let kill = Suspect { sign: Sign::Descriptors, fault: 2, delay_ns: 0, is_slight: true };
    assert_eq!(suspected([10, 30, 30, 10, 14, 20, 20, 20]), [kill]);
    assert_eq!(suspected([10, 10, 10, 10, 14, 20, 20, 12]), []);
    assert_eq!(suspected([10, 10, 10, 10, 10, 10, 20, 20]), [Suspect { delay_ns: S, ..kill }]);
    // A new process opens its usual files.
    assert_eq!(suspected([3, 5, 10, 10, 10, 10, 10, 10]), []);
}

/// Two nodes commit 10 entries a second. Each takes a snapshot every second, from and until its given second.
fn compacting(periods: [(u64, u64); 2]) -> Observed {
    let sample = |second: u64, node: u32| {
        let (from_s, until_s) = periods[node as usize - 1];
        let snapshot_index = (second >= from_s).then_some(10 * second.min(until_s));
        Vitals {
            node,
            time_ns: second * S,
            commit: Some(10 * second),
            snapshot_index,
            ..Vitals::default()
        }
    };
    let series = Vec::from_iter((1..=28).flat_map(|at| [sample(at, 1), sample(at, 2)]));
    let watch = Measurement::Compaction { node: 1, samples_ns: (20 * S, 28 * S) };
    Observed { vitals: Some(series), ..examined(&[watch], false) }
}

#[test]
fn only_a_node_that_has_compacted_and_is_outdone_by_a_peer_has_surely_stopped() {
    let warning = (CheckState::NotExercised, "no-compaction");
    assert_result(&compacting([(1, 8), (1, 99)]), (CheckState::Broken, "no-compaction"));
    assert_result(&compacting([(99, 99), (1, 99)]), warning);
    assert_result(&compacting([(1, 8), (1, 8)]), warning);
    // The nodes take turns.
    assert_result(&compacting([(1, 8), (9, 99)]), warning);
    assert_result(&compacting([(1, 22), (1, 99)]), HOLDS);
    assert_result(&compacting([(99, 99), (99, 99)]), HOLDS);
}
