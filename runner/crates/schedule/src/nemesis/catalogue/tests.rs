//! Tests that every fault in the catalogue does what it declares.

use std::collections::BTreeSet;

use whitewater_target::{BUNDLED, CustomFault, ServerBuild, by_name};

use super::*;
use crate::cluster::Endpoint;
use crate::nemesis::act::AdminOperation;

/// A cluster in which node 2 is the leader.
fn roster(size: u32) -> Roster {
    let (nodes, leader) = ((1..=size).collect(), Some((2, 7)));
    Roster {
        nodes,
        size,
        clients: 4,
        leader,
        subject: None,
        faulted: Vec::new(),
        next_swap: None,
        custom: Some(CustomFault::new("compact")),
    }
}

fn resolve(slug: &str, roster: &Roster, seed: u64) -> Result<ResolvedFault, SkipReason> {
    find(slug).unwrap().1.resolve(roster, &mut SeededRng::new(seed, 0))
}

fn faults() -> impl Iterator<Item = (&'static Family, &'static Fault)> {
    FAMILIES.iter().flat_map(|family| family.faults.iter().map(move |fault| (*family, fault)))
}

#[test]
fn slugs_are_unique_found_and_begin_with_their_familys_name() {
    let mut slugs = BTreeSet::new();
    for (family, fault) in faults() {
        assert!(slugs.insert(fault.slug), "{}", fault.slug);
        assert!(fault.slug.starts_with(family.name) && !fault.name().contains('{'));
    }
    assert_eq!(find("kill-leader").unwrap().1.name(), "kill -9 leader");
    assert!(find("kil-leader").is_none());
}

#[test]
fn only_supported_families_are_available() {
    let target = |name: &str| by_name(name, &ServerBuild::default()).unwrap();
    let by_default = |target: &dyn Target| families_by_default(target, Tier::Auto).join(",");
    let (ours, etcd) = (target(BUNDLED), target("etcd"));
    let all = "kill,pause,partition,link,membership,transfer,power,disk,io,clock";
    assert_eq!(by_default(&*ours), all);
    assert_eq!(by_default(&*etcd), format!("{all},custom"));
    // This file has no admin requests and claims nothing.
    let nats = target("nats");
    assert!(!by_default(&*nats).contains("membership") && !by_default(&*nats).contains("power"));
    assert!(
        POWER
            .omitted_reason(&*nats, Default::default())
            .unwrap()
            .contains("does not claim to survive it")
    );
    assert!(unsupported_reason("loss", &*etcd, Tier::Namespaces).is_none());
}

/// Membership changes can leave fewer voters than the plan expected.
#[test]
fn every_fault_finds_a_target_with_few_voters() {
    for ((family, fault), voters, seed) in
        faults().flat_map(|it| (2..=7).flat_map(move |n| (0..20).map(move |s| (it, n, s))))
    {
        let what = format!("{} of {voters} voters", fault.slug);
        let resolved = resolve(fault.slug, &roster(voters), seed);
        if (fault.slug, voters) == (slugs::READDRESS, 2) {
            assert_eq!(resolved.err(), Some(SkipReason::LastVoter), "one could not commit it");
            continue;
        }
        let resolved = resolved.expect(&what);
        assert!(!resolved.nodes.is_empty() && !resolved.acts.is_empty(), "{what}");
        let cuts_a_link = resolved.acts.iter().any(|act| !act.links().is_empty());
        assert!(cuts_a_link || family.scope != Scope::LinksCut, "{what}");
    }
}

#[test]
fn every_family_can_hit_and_spare_a_leader_of_three_nodes() {
    for (family, is_match) in FAMILIES.iter().flat_map(|it| [(it, true), (it, false)]) {
        // The target file decides the role, and only an idle leader may lose its disk.
        if family.name == CUSTOM.name || family.name == ERASE.name && is_match {
            continue;
        }
        let is_it = |it: &Fault| it.nodes_min() <= 3 && it.victims.has_leader == Some(is_match);
        assert!(family.faults.iter().any(is_it), "{}, {is_match}", family.name);
    }
}

/// The properties that a fault declares hold for every cluster size and seed.
#[test]
fn every_fault_hits_its_declared_nodes_and_role_faults_need_a_leader() {
    for (_, fault) in faults() {
        let sizes = fault.nodes_min().max(2)..=7;
        for (nodes, seed) in sizes.flat_map(|n| (0..20).map(move |s| (n, s))) {
            let roster = roster(nodes);
            let resolved = resolve(fault.slug, &roster, seed).unwrap();
            assert!(resolved.nodes.iter().all(|node| roster.nodes.contains(node)));
            if fault.victims.has_leader.is_some() {
                assert_eq!(resolved.leader_hit, fault.victims.has_leader, "{}", fault.slug);
            }
            let quorum = resolved.nodes.len() * 2 < nodes as usize || nodes == 2;
            assert!(quorum || !fault.victims.keeps_quorum, "{} of {nodes}", fault.slug);
            let is_majority = resolved.nodes.len() * 2 > nodes as usize;
            assert!(is_majority || fault.victims.label != MAJORITY.label);
            let unled = Roster { leader: None, ..roster };
            let unled = fault.resolve(&unled, &mut SeededRng::new(seed, 0));
            assert_eq!(unled.is_ok(), fault.victims.aim != Targeting::ByRole, "{}", fault.slug);
        }
    }
}

#[test]
fn the_follower_of_the_trigger_is_chosen() {
    for subject in [1, 3, 5] {
        let roster = Roster { subject: Some(subject), ..roster(5) };
        assert_eq!(resolve("pause-follower", &roster, 7).unwrap().nodes, [subject]);
    }
}

#[test]
fn overlapping_faults_hit_different_nodes_while_a_majority_is_healthy() {
    let is_hit_twice = |faulted: &[u32]| {
        let roster = Roster { faulted: faulted.to_vec(), ..roster(5) };
        (0..20).any(|pick| {
            faulted.contains(&resolve("pause-follower", &roster, pick).unwrap().nodes[0])
        })
    };
    assert!(!is_hit_twice(&[1]) && is_hit_twice(&[1, 3]));
}

#[test]
fn link_faults_affect_both_directions_of_one_node_only() {
    for fault in LINK.faults {
        let resolved = resolve(fault.slug, &roster(3), 1).unwrap();
        let (ways, victim) = (resolved.acts[0].links(), Endpoint::Node(resolved.nodes[0]));
        assert_eq!(ways.len(), 4);
        assert!(ways.iter().all(|(from, to)| *from == victim || *to == victim));
    }
}

fn partition(slug: &str) -> (ResolvedFault, BTreeSet<DirectedLink>) {
    let resolved = resolve(&format!("partition-{slug}"), &roster(5), 3).unwrap();
    let [Act::Rule(pairs, Rule::Block)] = resolved.acts.as_slice() else { panic!("{resolved:?}") };
    let pairs = pairs.iter().copied().collect();
    (resolved, pairs)
}

#[test]
fn isolation_cuts_both_ways_and_leaves_clients_alone() {
    let (resolved, pairs) = partition("isolate-leader");
    assert_eq!((resolved.nodes, resolved.leader_hit), (vec![2], Some(true)));
    assert_eq!(resolved.detail, "n2 (leader, term 7) | n1 n3 n4 n5");
    assert_eq!(pairs, both_ways(2, [1, 3, 4, 5].into_iter()).into_iter().collect());
}

#[test]
fn one_way_cuts_are_one_way() {
    let (_, deaf) = partition("leader-deaf");
    assert!(deaf.iter().all(|(_, to)| *to == Endpoint::Node(2)), "{deaf:?}");
    let (resolved, mute) = partition("leader-mute");
    assert!(mute.iter().all(|(from, _)| *from == Endpoint::Node(2)), "{mute:?}");
    assert_eq!((deaf.len(), mute.len()), (4, 4));
    assert_eq!(resolved.detail, "n2 (leader, term 7) cannot send to n1 n3 n4 n5");
}

#[test]
fn the_leaders_side_matches_the_faults_name() {
    for (slug, has_leader) in [("halves", false), ("leader-in-minority", true)] {
        let (resolved, _) = partition(slug);
        assert_eq!((resolved.nodes.len(), resolved.leader_hit), (2, Some(has_leader)));
    }
}

#[test]
fn clients_cut_off_with_the_leader_reach_it_and_nobody_else() {
    let (_, pairs) = partition("leader-with-clients");
    for (client, node, is_cut) in [(0, 2, false), (0, 1, true), (1, 2, true), (1, 1, false)] {
        let (client, node) = (Endpoint::Client(client), Endpoint::Node(node));
        let ways = [(client, node), (node, client)];
        assert_eq!(ways.map(|way| pairs.contains(&way)), [is_cut; 2], "{client} {node}");
    }
}

#[test]
fn a_failing_transfer_disables_the_follower_first() {
    for (slug, to) in [("transfer-any", false), ("transfer-follower", true)] {
        let resolved = resolve(slug, &roster(3), 1).unwrap();
        let [Act::Admin(AdminOperation::Transfer(target))] = resolved.acts[..] else { panic!() };
        assert!(target.is_some() == to && target != Some(2));
    }
    for slug in ["transfer-paused", "transfer-cut-off"] {
        let roster = roster(3);
        let ResolvedFault { nodes, acts, .. } = resolve(slug, &roster, 1).unwrap();
        let keeps = [Act::Pause(nodes[0]), roster.isolate(nodes[0])];
        assert!(keeps.contains(&acts[0]), "{acts:?}");
        assert_eq!(acts[1], Act::Admin(AdminOperation::FailTransfer(nodes[0])));
    }
}

#[test]
fn a_leader_is_cut_off_with_its_own_clients_while_a_member_is_away() {
    let four = Roster { nodes: vec![1, 2, 3, 5], clients: 20, leader: Some((5, 7)), ..roster(5) };
    let detail = resolve("partition-leader-with-clients", &four, 1).unwrap().detail;
    assert!(detail.ends_with("c19 | n1 n2 n3 n4"), "{detail}");
}

#[test]
fn the_healthy_nodes_are_those_that_no_fault_affects() {
    let roster = Roster { faulted: vec![1, 4], ..roster(5) };
    let nodes = |slug| resolve(slug, &roster, 1).unwrap().nodes;
    assert_eq!(nodes("kill-healthy"), [2, 3, 5]);
    assert_eq!(nodes("kill-healthy-followers"), [3, 5]);
    assert!(matches!(nodes("kill-healthy-follower")[..], [3 | 5]));
}

#[test]
fn a_non_voter_does_not_bridge_a_partition() {
    let roster = Roster { size: 4, subject: Some(2), ..roster(3) };
    for slug in ["partition-isolate-leader", "partition-isolate-each"] {
        let acts = resolve(slug, &roster, 1).unwrap().acts;
        assert!(acts[0].links().contains(&(Endpoint::Node(4), Endpoint::Node(2))), "{slug}");
    }
}
