//! Tests of the duties of a state against an oracle, and of a timeline's periods.

use std::sync::Arc;

use serde_json::json;
use whitewater_history::event::{EventType, Process};

use super::member::{Goal, Lag, Reported, Standing};
use super::state::{ActiveFault, Majority};
use super::*;
use crate::recording::cluster_fact::{ClusterFact, Cut, Footprint};
use crate::recording::fact::{Fact, StallSymptom};
use crate::recording::fault::Scope;
use crate::recording::observation::ProcessChange;

const S: u64 = 1_000_000_000;

fn set(nodes: &[u64]) -> NodeSet {
    nodes.iter().copied().collect()
}

fn state(nodes: u64, footprint: Footprint, leaders: &[u64]) -> ClusterState {
    let fault = ActiveFault { id: 7, footprint: Some(Arc::new(footprint)), is_certain: true };
    let nodes = (1..=nodes).collect();
    ClusterState { nodes, faults: vec![fault], leaders: set(leaders), ..ClusterState::default() }
}

fn cut(links: &[(u64, u64)]) -> Footprint {
    let cuts =
        links.iter().map(|(from, to)| Cut { from: NodeSet::of(*from), to: NodeSet::of(*to) });
    Footprint { cuts: cuts.collect(), ..Footprint::default() }
}

fn reason(state: &ClusterState) -> Option<Reason> {
    state.duty().err().map(|it| it.reason)
}

/// Every set of cut links of four nodes, with every leader and with none.
#[test]
fn progress_is_required_exactly_where_raft_guarantees_it() {
    let all = Vec::from_iter(
        (1..=4).flat_map(|from| (1..=4).map(move |to| (from, to))).filter(|it| it.0 != it.1),
    );
    for chosen in 0..1_u32 << all.len() {
        let links =
            Vec::from_iter((0..all.len()).filter(|it| chosen >> it & 1 == 1).map(|it| all[it]));
        let sends = |from, to| !links.contains(&(from, to));
        let talks = |one, other| sends(one, other) && sends(other, one);
        // Three nodes that reach each other, while the fourth is one of them or cannot be heard.
        let can_elect = (1..=4).any(|out| {
            let rest = || (1..=4).filter(move |it| *it != out);
            rest().all(|one| rest().all(|other| talks(one, other)))
                && (rest().all(|it| talks(out, it)) || rest().all(|it| !sends(out, it)))
        });
        for leader in 0..=4 {
            let can_lead = leader > 0 && (1..=4).filter(|it| talks(leader, *it)).count() >= 3;
            let duty = state(4, cut(&links), &[leader]).duty();
            assert_eq!(duty.is_ok(), can_elect || can_lead, "{links:?}, leader {leader}");
        }
    }
}

#[test]
fn an_impaired_node_excuses_the_others_only_if_it_may_lead() {
    let slow =
        |leaders| state(3, Footprint { impaired: set(&[1]), ..Footprint::default() }, leaders);
    let excuse = Excuse { reason: Reason::ImpairedLeader, nodes: set(&[1]), fault: Some(7) };
    assert_eq!([slow(&[1]).duty(), slow(&[]).duty()], [Err(excuse); 2]);
    let others = |is_disturbed| Ok(Majority { nodes: set(&[2, 3]), is_disturbed });
    assert_eq!(slow(&[2]).duty(), others(true));
    assert_eq!(ClusterState { down: set(&[1]), ..slow(&[]) }.duty(), others(false));
}

#[test]
fn a_membership_change_excuses_nothing_while_every_configuration_has_a_majority() {
    let removing = |nodes, down: &[u64]| ClusterState {
        down: set(down),
        ..state(nodes, Footprint { changing: set(&[1]), ..Footprint::default() }, &[])
    };
    assert_eq!([removing(3, &[]), removing(5, &[2])].each_ref().map(reason), [None; 2]);
    assert_eq!(
        [removing(3, &[2]), removing(5, &[2, 3])].each_ref().map(reason),
        [Some(Reason::NoMajority); 2]
    );
    assert!(
        removing(4, &[]).may_be_quorum(set(&[2, 3]))
            && !removing(4, &[]).may_be_quorum(set(&[1, 2]))
    );
}

#[test]
fn a_majority_of_a_shrunk_cluster_must_serve_once_it_has_applied_the_removals() {
    let shrunk = |informed: &[u64]| ClusterState {
        down: set(&[1]),
        non_voters: set(&[4, 5]),
        informed: set(informed),
        ..state(5, Footprint { changing: set(&[4, 5]), ..Footprint::default() }, &[])
    };
    assert_eq!(shrunk(&[2, 3]).duty(), Ok(Majority { nodes: set(&[2, 3]), is_disturbed: false }));
    assert_eq!(reason(&shrunk(&[1, 2, 4, 5])), Some(Reason::NoMajority));
    let mut growing = shrunk(&[2, 3]);
    growing.faults[0].is_certain = false;
    assert_eq!(reason(&growing), Some(Reason::NoMajority));
}

#[test]
fn a_leader_must_serve_with_a_leaving_voter_if_it_has_a_majority_before_and_after() {
    let removing = |nodes, leaders| ClusterState {
        down: set(&[2]),
        ..state(nodes, Footprint { changing: set(&[1]), ..Footprint::default() }, leaders)
    };
    assert_eq!(
        removing(4, &[3]).duty(),
        Ok(Majority { nodes: set(&[1, 3, 4]), is_disturbed: true })
    );
    let joining = ClusterState { non_voters: set(&[1]), ..removing(4, &[3]) };
    for excused in [removing(4, &[]), removing(4, &[1]), removing(3, &[3]), joining] {
        assert_eq!(reason(&excused), Some(Reason::NoMajority), "{excused:?}");
    }
}

#[test]
fn many_changes_at_once_excuse_nothing_while_all_nodes_work_and_keep_their_data() {
    let changes = Footprint { changing: set(&[1, 2, 3]), keeps_data: true, ..Footprint::default() };
    let with = |footprint| state(5, footprint, &[]);
    let all = Majority { nodes: set(&[1, 2, 3, 4, 5]), is_disturbed: true };
    assert_eq!(with(changes.clone()).duty(), Ok(all));
    for excused in [
        with(Footprint { keeps_data: false, ..changes.clone() }),
        with(Footprint { impaired: set(&[1]), ..changes.clone() }),
        with(Footprint { cuts: cut(&[(1, 4)]).cuts, ..changes.clone() }),
        ClusterState { down: set(&[1]), ..with(changes.clone()) },
        ClusterState { booting: set(&[1]), ..with(changes.clone()) },
    ] {
        assert_eq!(reason(&excused), Some(Reason::NoMajority), "{excused:?}");
    }
}

/// Every set of changing nodes and of nodes that are down, for up to seven nodes, with every leader and with none.
#[test]
fn progress_is_required_only_if_every_order_of_the_changes_allows_it() {
    for size in 1..=7_u64 {
        let sets = || {
            (0..1_u32 << size)
                .map(|bits| Vec::from_iter((1..=size).filter(|it| bits >> (it - 1) & 1 == 1)))
        };
        for (changing, down) in sets().flat_map(|one| sets().map(move |other| (one.clone(), other)))
        {
            // Any of the changes may be in force, and the node of any other one may be waiting for its own to commit.
            let has_votes = |is_led: bool| {
                sets().filter(|gone| gone.iter().all(|it| changing.contains(it))).all(|gone| {
                    let voters = Vec::from_iter((1..=size).filter(|it| !gone.contains(it)));
                    let up = || voters.iter().filter(|it| !down.contains(it));
                    let abstains = !is_led && up().any(|it| changing.contains(it));
                    2 * (up().count() - usize::from(abstains)) > voters.len()
                })
            };
            let steady = (1..=size).find(|it| !changing.contains(it) && !down.contains(it));
            let footprint =
                Footprint { changing: set(&changing), keeps_data: true, ..Footprint::default() };
            for leader in [None, steady] {
                let state = ClusterState {
                    down: set(&down),
                    ..state(size, footprint.clone(), leader.as_slice())
                };
                assert_eq!(state.duty().is_ok(), has_votes(leader.is_some()), "{state:?}");
            }
        }
    }
}

#[test]
fn writers_that_are_all_cut_off_and_leaking_partitions_are_excuses() {
    let isolated = cut(&[(1, 2), (1, 3), (2, 1), (3, 1)]);
    let with =
        |writers_cut_from| state(3, Footprint { writers_cut_from, ..isolated.clone() }, &[1]);
    assert_eq!(reason(&with(vec![set(&[2, 3]), set(&[1])])), None);
    assert_eq!(reason(&with(vec![set(&[2, 3])])), Some(Reason::ClientsCutOff));
    let leaking = ClusterState { do_partitions_leak: true, ..with(Vec::new()) };
    assert_eq!(reason(&leaking), Some(Reason::ImpairedLeader));
    assert!(leaking.may_send(1, 2) && !with(Vec::new()).may_send(1, 2));
}

fn at(second: u64, event: Event) -> Event {
    Event { time_ns: second * S, ..event }
}

fn nemesis(second: u64, f: &str, value: serde_json::Value) -> Event {
    at(second, Event::new(Process::Nemesis, EventType::Info, f, value))
}

fn ready(node: u64, second: u64) -> ProcessEvent {
    let change = ProcessChange::Ready;
    ProcessEvent { node: format!("n{node}"), time_ns: second * S, pid: 1, change }
}

/// A run of three nodes with one fault on n1 from second 10. `restarts` has the seconds at which n1 was ready again.
fn timeline(
    (scope, footprint): (Scope, Footprint),
    healed_s: Option<u64>,
    events: &[Event],
    restarts: &[u64],
) -> Timeline {
    let processes = Vec::from_iter(
        (1..=3).map(|it| ready(it, 0)).chain(restarts.iter().map(|it| ready(1, *it))),
    );
    let fault = FaultRecord {
        id: 1,
        scope: Some(scope),
        nodes: vec!["n1".into()],
        effective: true,
        started_at_ns: Some(10 * S),
        healed_at_ns: healed_s.map(|it| it * S),
        ..FaultRecord::default()
    };
    let footprint = ClusterFact::Footprint { fault: 1, footprint }.event();
    Timeline::new(&Sources {
        nemesis: events.iter().chain([&footprint]).collect(),
        processes: processes.iter().collect(),
        faults: &[fault],
        ..Sources::default()
    })
}

fn failpoint() -> (Scope, Footprint) {
    (Scope::Other, Footprint { impaired: set(&[1]), ..Footprint::default() })
}

#[test]
fn a_node_that_never_votes_does_not_count_towards_the_size_of_the_cluster() {
    let is_excused = |lists: &[&[u64]]| {
        let listed =
            |(second, nodes)| at(second, ClusterFact::Voters { nodes: set(nodes) }.event());
        let events = Vec::from_iter((1..).zip(lists.iter().copied()).map(listed));
        let paused = Footprint { paused: set(&[1]), ..Footprint::default() };
        let timeline = timeline((Scope::ProcessPaused, paused), Some(20), &events, &[]);
        timeline.state_at(15 * S).duty().is_err()
    };
    assert!(!is_excused(&[&[2]]));
    // An earlier configuration may still be in force on some node.
    assert!(is_excused(&[&[1, 2], &[2]]));
}

#[test]
fn a_fault_that_could_not_be_healed_ends_with_its_process_or_with_the_final_healing() {
    let given_up = nemesis(12, "heal", json!({ "fault": 1 }));
    let recovery = nemesis(30, "phase", json!({ "name": "recovery" }));
    let unhealed = at(40, Fact::Unhealed { trouble: String::new() }.event());
    let end_s = |events: &[Event], restarts| {
        let timeline = timeline(failpoint(), None, events, restarts);
        let to_ns = timeline.exemptions((0, 50 * S))[0].to_ns;
        assert_eq!(timeline.unhealed[0].1.min(50 * S), to_ns);
        assert_eq!(timeline.fault_span(1), Some(timeline.unhealed[0]));
        to_ns / S
    };
    assert_eq!(end_s(&[given_up.clone(), recovery.clone()], &[20]), 20);
    assert_eq!(end_s(&[given_up.clone(), recovery.clone()], &[]), 30);
    assert_eq!(end_s(&[given_up, recovery, unhealed], &[]), 50);
}

#[test]
fn every_moment_is_either_required_or_exempt_for_one_reason() {
    let events = [
        nemesis(15, "load", json!(STOPPED)),
        nemesis(25, "load", json!("usual")),
        at(30, Fact::Starved { for_ms: 6_000, sign: StallSymptom::LateWake }.event()),
        at(40, Fact::Starved { for_ms: 5_000, sign: StallSymptom::CpuPressure }.event()),
    ];
    let exemptions = timeline(failpoint(), Some(20), &events, &[]).exemptions((5 * S, 50 * S));
    assert_eq!(
        Vec::from_iter(exemptions.iter().map(|it| (
            it.from_ns / S,
            it.to_ns / S,
            it.excuse.reason
        ))),
        [(10, 20, Reason::ImpairedLeader), (20, 25, Reason::NoLoad), (25, 31, Reason::HostStall)]
    );
}

#[test]
fn an_exemption_names_a_node_only_for_the_time_in_which_it_is_a_cause() {
    let pause = |id: u32, from_s: u64| FaultRecord {
        id,
        scope: Some(Scope::ProcessPaused),
        nodes: vec![format!("n{id}")],
        started_at_ns: Some(from_s * S),
        healed_at_ns: Some(9 * S),
        ..FaultRecord::default()
    };
    let ready = [1, 2, 3].map(|node| ready(node, 0));
    let timeline = Timeline::new(&Sources {
        processes: ready.iter().collect(),
        faults: &[pause(1, 1), pause(2, 2), pause(3, 8)],
        ..Sources::default()
    });
    let exemptions = timeline.exemptions((0, 10 * S));
    assert_eq!(
        Vec::from_iter(exemptions.iter().map(|it| (it.from_ns / S, it.excuse.nodes))),
        [(2, set(&[1, 2])), (8, set(&[1, 2, 3]))]
    );
}

#[test]
fn a_membership_is_in_doubt_only_until_every_node_has_had_time_to_learn_it() {
    let removal = (Scope::Members, Footprint { changing: set(&[1]), ..Footprint::default() });
    assert_eq!(timeline(removal, Some(20), &[], &[]).membership_in_doubt(), [(10 * S, 23 * S)]);
    assert_eq!(timeline(failpoint(), Some(20), &[], &[]).membership_in_doubt(), []);
}

#[test]
fn a_member_is_compared_only_by_the_fields_that_it_has_reported() {
    let leader = Standing { node: 1, term: 3, leader: Some(1), commit: 9, applied: 0, stored: 9 };
    let follower = Standing { node: 2, ..leader };
    let goal = Goal { commit: 8, stored: 9, may_have_forgotten: false };
    let lag = |own: Standing, earlier: Standing, goal| {
        Lag::of(Some(&own), Reported::default().with(&earlier), &leader, goal)
    };
    let blank = Standing { node: 2, ..Standing::default() };
    assert_eq!(lag(blank, blank, goal), None, "a witness");
    assert_eq!(lag(blank, follower, goal), Some(Lag::Commit { has: 0, wanted: 8 }));
    assert_eq!(
        lag(Standing { commit: 8, ..follower }, blank, goal),
        None,
        "it learns the commit index with the next entry"
    );
    let short = Standing { commit: 8, stored: 8, ..follower };
    assert_eq!(lag(short, blank, goal), Some(Lag::Log { has: 8, wanted: 9 }));
    assert_eq!(
        lag(follower, blank, Goal { commit: 50, stored: 50, ..goal }),
        None,
        "it equals its leader"
    );
    for astray in [Standing { leader: None, ..follower }, Standing { term: 2, ..follower }] {
        assert_eq!(lag(astray, follower, goal), Some(Lag::NotFollowing));
    }
    assert_eq!(Lag::of(None, Reported::default(), &leader, goal), Some(Lag::Silent));
}
