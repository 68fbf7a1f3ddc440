//! Tests of elections that the status polls of five nodes show.

use std::ops::Range;

use whitewater_history::internal::written::Events;

use super::super::poll_details::Details;
use super::super::written::{S, add_fact, add_fault, cut_off, fault, five, process};
use super::*;
use crate::recording::cluster_fact::{ClusterFact, Cut, Footprint};
use crate::recording::observation::ProcessChange;
use crate::recording::stored_fault::StoredFault;
use crate::recording::target::TargetOutline;

/// A run of 40 s. `status` gives n1's term in each second, and whether it leads. n5 leads term 1 throughout.
fn run(status: impl Fn(u64) -> (u64, bool)) -> Observed {
    let poll = |node: &str, second: u64, (term, leads): (u64, bool)| {
        let role = if leads { "leader" } else { "follower" }.into();
        (
            1,
            StatusPoll {
                node: node.into(),
                time_ns: second * S,
                role,
                term,
                ..StatusPoll::default()
            },
        )
    };
    let polls = (0..40).flat_map(|at| [poll("n1", at, status(at)), poll("n5", at, (1, true))]);
    let mut events = Events::default();
    events.phase(0, "warm-up");
    Observed {
        status: Some(polls.collect()),
        processes: Some(five()),
        history: Some(events.source()),
        ..Observed::default()
    }
}

/// n1 enters term 2 at one second, and leads it during the others.
fn wins(campaigns_s: u64, leads_s: Range<u64>) -> Observed {
    run(move |at| (1 + u64::from(at >= campaigns_s), leads_s.contains(&at)))
}

fn found(observed: &Observed) -> String {
    first_problem(observed).map(|it| it.anomaly.clone()).unwrap_or_default()
}

fn changing(nodes: &[u64]) -> Footprint {
    Footprint { changing: nodes.iter().copied().collect(), ..Footprint::default() }
}

#[test]
fn only_a_new_term_on_the_smaller_side_proves_it() {
    let is_found = |cut: &[u64], elected_s: u64, campaigns_s: u64| {
        let mut observed = wins(campaigns_s, elected_s..40);
        add_fault(&mut observed, 10..20, cut_off(cut));
        found(&observed) == "elected-by-minority"
    };
    assert!(is_found(&[1, 2], 15, 14) && is_found(&[2, 3, 4], 15, 14));
    assert!(!is_found(&[1, 2, 3], 15, 14) && !is_found(&[2, 3], 15, 14));
    // Its votes may have been under way, or have come after the heal.
    assert!(!is_found(&[1], 15, 9) && !is_found(&[1], 15, 11) && !is_found(&[1], 20, 14));
}

#[test]
fn a_status_that_is_known_to_be_old_proves_nothing() {
    let with = |refreshed_s: u64, campaigns_s: u64| {
        let mut observed = wins(campaigns_s, campaigns_s + 1..40);
        let mut events = Events::default();
        events.phase(0, "warm-up");
        (0..9).for_each(|at| events.operation((at * S + 1, at * S + 2), &format!("write {at} ok")));
        events.phase(9 * S, "faults");
        observed.history = Some(events.source());
        for (_, poll) in observed.status.iter_mut().flatten() {
            poll.commit = 1 + poll.time_ns / S / refreshed_s;
        }
        add_fault(&mut observed, 10..30, cut_off(&[1]));
        found(&observed)
    };
    assert_eq!(
        [with(1, 14), with(4, 14), with(4, 24)],
        ["elected-by-minority", "", "minority-suspected"]
    );
}

#[test]
fn killed_paused_and_unheard_nodes_cannot_have_voted() {
    let exited =
        ProcessChange::Exited { how: "signal 9".into(), expected: true, last_words: Vec::new() };
    let with = |second: Footprint, restarts_ms: u64| {
        let mut observed = wins(14, 15..40);
        let events =
            [process(2, 10_000, exited.clone()), process(2, restarts_ms, ProcessChange::Started)];
        observed.processes.as_mut().unwrap().extend(events);
        add_fault(
            &mut observed,
            10..20,
            Footprint { paused: NodeSet::of(3_u64), ..Footprint::default() },
        );
        add_fault(&mut observed, 10..20, second);
        found(&observed)
    };
    let cuts = vec![Cut { from: NodeSet::of(4_u64), to: NodeSet::of(1_u64) }];
    let unheard = Footprint { cuts, ..Footprint::default() };
    assert_eq!(with(unheard.clone(), 20_000), "elected-by-minority");
    assert_eq!(with(unheard, 14_500), "");
    assert_eq!(with(Footprint::default(), 20_000), "");
}

#[test]
fn a_membership_change_counts_only_while_the_winner_may_not_know_its_end() {
    let with = |removed_s: Range<u64>| {
        let mut observed = wins(24, 25..40);
        add_fault(&mut observed, removed_s, changing(&[3, 4]));
        add_fault(&mut observed, 20..30, cut_off(&[1, 2]));
        found(&observed)
    };
    assert_eq!([with(5..10), with(31..35)], ["elected-by-minority"; 2]);
    assert_eq!([with(5..19), with(5..35)], [""; 2]);
}

#[test]
fn nothing_is_proven_if_the_nodes_may_have_agreed_in_another_way() {
    for fact in [ClusterFact::PartitionsLeak {}, ClusterFact::SharedService {}] {
        let mut observed = wins(14, 15..40);
        add_fault(&mut observed, 10..20, cut_off(&[1]));
        add_fact(&mut observed, 0, &fact);
        assert_eq!(found(&observed), "", "{fact:?}");
    }
}

#[test]
fn a_leader_that_resumes_its_term_after_loading_needs_no_votes() {
    let mut observed = run(|at| match at {
        0..9 => (1, false),
        9..15 => (0, false),
        _ => (2, true),
    });
    add_fault(&mut observed, 10..20, cut_off(&[1]));
    assert_eq!(found(&observed), "");
}

#[test]
fn a_removed_node_may_win_but_must_not_keep_leading() {
    let with = |leads_s: Range<u64>, voters: &[u64]| {
        let mut observed = wins(leads_s.start, leads_s);
        add_fault(&mut observed, 10..30, changing(&[1]));
        add_fact(
            &mut observed,
            10,
            &ClusterFact::Voters { nodes: voters.iter().copied().collect() },
        );
        found(&observed)
    };
    assert_eq!(with(15..25, &[2, 3, 4, 5]), "removed-node-elected");
    assert_eq!(with(15..18, &[2, 3, 4, 5]), "");
    assert_eq!(with(15..25, &[1, 2, 3, 4, 5]), "", "the removal was never committed");
    assert_eq!(with(29..40, &[2, 3, 4, 5]), "", "it was added again");
}

/// Makes n1 list these voters from this second on.
fn list_voters(observed: &mut Observed, second: u64, voters: &[u64]) {
    let voters = voters.iter().copied().collect();
    observed.poll_details.add(1, second * S, Details { voters, ..Details::default() });
}

#[test]
fn a_winner_needs_a_majority_of_the_voters_that_it_lists() {
    let with = |later: &[u64]| {
        let mut observed = wins(14, 15..20);
        add_fault(&mut observed, 5..30, changing(&[3]));
        add_fault(&mut observed, 10..20, cut_off(&[1, 2, 3]));
        list_voters(&mut observed, 6, &[1, 2, 4, 5]);
        list_voters(&mut observed, 17, later);
        found(&observed)
    };
    assert_eq!(with(&[1, 2, 4, 5]), "minority-suspected");
    assert_eq!([with(&[1, 2, 3, 4, 5]), with(&[])], [""; 2], "its log had a later membership");
}

#[test]
fn a_learner_that_waits_for_its_promotion_must_not_keep_leading() {
    let with = |listed_s: u64| {
        let mut observed = wins(15, 15..25);
        add_fault(&mut observed, 10..30, changing(&[1]));
        let history = &mut observed.history.as_mut().unwrap().history;
        history.nemesis.retain(|(_, event)| event.f != "in-force");
        add_fact(&mut observed, 10, &ClusterFact::Voters { nodes: (2..=5_u64).collect() });
        list_voters(&mut observed, 10, &[2, 3, 4, 5]);
        list_voters(&mut observed, listed_s, &[1, 2, 3, 4, 5]);
        // The old leader is away when the learner wins.
        add_fault(
            &mut observed,
            12..17,
            Footprint { paused: NodeSet::of(5_u64), ..Footprint::default() },
        );
        found(&observed)
    };
    assert_eq!([with(22), with(19)], ["removed-node-elected", ""]);
}

#[test]
fn without_a_polled_term_a_win_is_suspected_only_after_a_clear_cut() {
    let with = |has_leader: bool, other_until_s: u64| {
        let mut observed = run(|at| (0, at >= 15));
        observed.status.as_mut().unwrap().retain(|it| has_leader || it.1.node == "n1");
        (observed.target, observed.is_without_clients) = (Some(TargetOutline::default()), true);
        add_fault(
            &mut observed,
            5..other_until_s,
            Footprint { paused: NodeSet::of(2_u64), ..Footprint::default() },
        );
        add_fault(&mut observed, 10..20, cut_off(&[1, 2]));
        found(&observed)
    };
    assert_eq!([with(true, 8), with(false, 8), with(true, 14)], ["minority-suspected", "", ""]);
}

#[test]
fn a_run_of_an_older_release_proves_it_only_for_a_partition_that_it_marked() {
    let with = |silenced| {
        let partition = fault("partition", &[1], 10, Some(20));
        let stored_faults = vec![StoredFault { silenced, ..partition.clone().into() }];
        found(&Observed { faults: vec![partition], stored_faults, ..wins(14, 15..40) })
    };
    assert_eq!([with(true), with(false)], ["elected-by-minority", ""]);
}

#[test]
fn the_check_holds_only_if_a_node_was_polled_without_a_majority() {
    let state = |change: fn(&mut Observed)| {
        let mut observed = run(|_| (1, false));
        change(&mut observed);
        let name = "election-quorum".to_owned();
        let mut checks =
            [Assessment { name, state: CheckState::NotExercised, ..Assessment::default() }];
        review_quorum(&observed, &mut checks);
        checks[0].state
    };
    assert_eq!(state(|it| add_fault(it, 10..20, cut_off(&[1, 2]))), CheckState::Holds);
    assert_eq!(state(|it| add_fault(it, 10..20, cut_off(&[2, 3]))), CheckState::NotExercised);
    let without_terms: fn(&mut Observed) = |it| {
        add_fault(it, 10..20, cut_off(&[1, 2]));
        it.target = Some(TargetOutline::default());
    };
    assert_eq!(state(without_terms), CheckState::NotExercised);
}

#[test]
fn a_leader_must_step_down_after_its_own_removal() {
    let with = |leads_until_s: u64, replaced_s: u64, learner: u64| {
        let mut observed = run(|at| (1, at < leads_until_s));
        let polls = observed.status.as_mut().unwrap();
        polls.retain(|(_, it)| it.node == "n1" || it.time_ns >= replaced_s * S);
        add_fault(&mut observed, 10..30, changing(&[1]));
        add_fact(&mut observed, 10, &ClusterFact::Voters { nodes: (2..=5_u64).collect() });
        add_fact(&mut observed, 10, &ClusterFact::Learners { nodes: NodeSet::of(learner) });
        found(&observed)
    };
    assert_eq!(with(20, 21, 6), "removed-leader-stays");
    assert_eq!(with(13, 21, 6), "", "it stepped down in time");
    assert_eq!(with(20, 12, 6), "", "only its status was old");
    assert_eq!(with(20, 21, 1), "", "it was only demoted");
}
