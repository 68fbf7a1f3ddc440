//! Network partitions.

use super::*;
use crate::cluster::Endpoint;
use crate::workload::Routing;

/// Network partitions. Unless a fault says otherwise, clients can still reach every node, because
/// clients on both sides are what reveals stale reads.
///
/// Evidence of its effect: blocked or held bytes, and blocked connections.
pub static PARTITION: Family = Family {
    name: "partition",
    is_default: true,
    scope: Scope::LinksCut,
    needs: Requirement::Proxies,
    faults: &[
        Fault { slug: "partition-isolate-leader", victims: LEADER, effect: ISOLATED },
        Fault { slug: "partition-isolate-follower", victims: FOLLOWER, effect: ISOLATED },
        Fault {
            slug: "partition-halves",
            victims: NodeSelector {
                label: "a minority of followers",
                choose: |roster, rng| roster.followers(roster.minority(), rng),
                ..FOLLOWER
            },
            effect: cuts("halves, leader in majority", Cut::BothWays),
        },
        Fault {
            slug: "partition-leader-in-minority",
            victims: LEADER_AND_FOLLOWERS,
            effect: cuts("halves, leader in minority", Cut::BothWays),
        },
        Fault {
            slug: "partition-leader-deaf",
            // The others do not elect a new leader unless this one steps down.
            victims: NodeSelector { keeps_quorum: false, ..LEADER },
            effect: cuts("one-way, leader receives nothing", Cut::Incoming),
        },
        Fault {
            slug: "partition-leader-mute",
            victims: LEADER,
            effect: cuts("one-way, leader's messages are dropped", Cut::Outgoing),
        },
        Fault {
            slug: "partition-leader-with-clients",
            victims: LEADER,
            effect: cuts("isolate leader with its clients", Cut::WithClients),
        },
        Fault {
            slug: "partition-minority-with-clients",
            victims: LEADER_AND_FOLLOWERS,
            effect: cuts("isolate leader's minority with its clients", Cut::WithClients),
        },
        Fault { slug: "partition-ring", victims: ALL_BUT_ONE, effect: IN_A_RING },
        Fault { slug: "partition-bridge", victims: ALL_BUT_ONE, effect: BRIDGED },
        Fault {
            slug: PLAIN_PARTITION,
            victims: NodeSelector {
                choose: |roster, rng| Ok(roster.random_nodes(1, rng)),
                ..ANYBODY
            },
            effect: ISOLATED,
        },
        Fault {
            slug: "partition-random-halves",
            victims: NodeSelector {
                label: "a minority",
                choose: |roster, rng| Ok(roster.random_nodes(roster.minority(), rng)),
                ..ANYBODY
            },
            effect: cuts("halves", Cut::BothWays),
        },
        Fault {
            slug: "partition-isolate-each",
            victims: BY_ROLES,
            effect: Effect { nodes_min: 3, ..ruled("cut every link of {}", Rule::Block) },
        },
        Fault {
            slug: "partition-with-clients",
            victims: BY_ROLES,
            effect: cuts("isolate {} with some clients", Cut::WithClients),
        },
        Fault {
            slug: "partition-incoming",
            victims: BY_ROLES,
            effect: cuts("drop messages to {}", Cut::Incoming),
        },
        Fault {
            slug: "partition-outgoing",
            victims: BY_ROLES,
            effect: cuts("drop messages from {}", Cut::Outgoing),
        },
        Fault {
            slug: "partition-between",
            victims: NodeSelector { keeps_quorum: false, ..BY_ROLES },
            effect: CUT_BETWEEN,
        },
        Fault {
            slug: "partition-hold",
            victims: BY_ROLES,
            effect: holds("hold messages to and from {}", Cut::BothWays),
        },
        Fault {
            slug: "partition-hold-outgoing",
            victims: BY_ROLES,
            effect: holds("hold messages from {}", Cut::Outgoing),
        },
        Fault {
            slug: "partition-hold-incoming",
            victims: BY_ROLES,
            effect: holds("hold messages to {}", Cut::Incoming),
        },
        Fault {
            slug: "partition-hold-each",
            victims: BY_ROLES,
            effect: Effect { nodes_min: 3, ..ruled("hold every link of {}", Rule::Hold) },
        },
    ],
};

const LEADER_AND_FOLLOWERS: NodeSelector = NodeSelector {
    label: "a minority with the leader",
    nodes_min: 5,
    choose: |roster, rng| {
        let followers = roster.followers(roster.minority() - 1, rng)?;
        Ok([followers, vec![roster.leader()?]].concat())
    },
    ..LEADER
};

/// For partial partitions, where it is not known in advance whether a majority can work. The list
/// includes at least one end of every cut link.
const ALL_BUT_ONE: NodeSelector = NodeSelector {
    label: "all but one node",
    keeps_quorum: false,
    nodes_min: 3,
    choose: |roster, rng| {
        let followers = roster.followers(roster.nodes.len().saturating_sub(2), rng)?;
        Ok([followers, vec![roster.leader()?]].concat())
    },
    ..LEADER
};

/// Each node reaches just enough neighbours on both sides to form a majority, and every node's
/// majority is different.
const IN_A_RING: Effect =
    whole(4, "ring, each node reaches only its neighbours", |roster, nodes, rng| {
        let ring = roster.random_nodes(roster.nodes.len(), rng);
        let reach = (ring.len() / 2).div_ceil(2);
        let is_cut = |one: usize, other: usize| (other - one).min(one + ring.len() - other) > reach;
        cut_pairs(roster, nodes, &ring, "in a ring", is_cut)
    })
    .naming(0);

const BRIDGED: Effect = whole(3, "bridge, two halves share one node", |roster, nodes, rng| {
    let line = roster.random_nodes(roster.nodes.len(), rng);
    let bridge = line.len().saturating_sub(1) / 2;
    let is_cut = |one, other| one < bridge && bridge < other;
    cut_pairs(roster, nodes, &line, &format!("bridged by n{}", line[bridge]), is_cut)
})
.naming(0);

/// A partial partition: the nodes lose each other, but still reach the rest. A single node loses the
/// leader, or one follower if it is the leader.
const CUT_BETWEEN: Effect = whole(3, "cut some links of {}", |roster, mut nodes, rng| {
    if let [node] = nodes[..] {
        let mut peers = roster.leader().into_iter().chain(roster.random_nodes(2, rng));
        nodes.extend(peers.find(|peer| *peer != node));
    }
    cut_pairs(roster, nodes.clone(), &nodes, "cannot reach each other", |_, _| true)
});

/// The slug of a partition without a role.
pub const PLAIN_PARTITION: &str = "partition-isolate-random";
const ISOLATED: Effect = cuts("isolate {}", Cut::BothWays);

/// Cuts each pair of nodes for which `is_cut` returns true, given their positions in `row` in
/// ascending order.
fn cut_pairs(
    roster: &Roster,
    nodes: Vec<u32>,
    row: &[u32],
    how: &str,
    is_cut: impl Fn(usize, usize) -> bool,
) -> Result<ResolvedFault, SkipReason> {
    let pairs_in_row = (0..row.len()).flat_map(|one| (one + 1..row.len()).map(move |it| (one, it)));
    let mut cut: Vec<_> = pairs_in_row.filter(|(one, other)| is_cut(*one, *other)).collect();
    // After membership changes, the cluster may be too small for the pattern to cut any link.
    if cut.is_empty() && row.len() > 1 {
        cut.push((0, row.len() - 1));
    }
    if cut.is_empty() {
        return Err(SkipReason::NothingToCut);
    }
    let cut = cut.into_iter();
    let ways = cut.flat_map(|(one, other)| both_ways(row[one], [row[other]].into_iter()));
    let ways: Vec<DirectedLink> = ways.collect();
    let names: Vec<String> = row.iter().map(|node| roster.describe(*node)).collect();
    let detail = format!("{} {how}", names.join(" "));
    Ok(ResolvedFault { detail, ..roster.resolved(nodes, vec![Act::block(ways)]) })
}

/// The directions that are cut between a group of nodes and the rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cut {
    BothWays,
    /// Both directions. Clients pinned to the group, and every third client, are isolated with it.
    WithClients,
    /// Only messages that the group sends.
    Outgoing,
    /// Only messages that the group receives.
    Incoming,
}

/// Isolates a group of nodes. The detail looks like `n3 (leader, term 7) c0 c3 | n1 n2 n4 n5`.
pub(super) fn cut(
    roster: &Roster,
    nodes: Vec<u32>,
    cut: Cut,
    rule: Rule,
) -> Result<ResolvedFault, SkipReason> {
    let is_inside = |client: &u32| match Routing::for_client(*client, roster.size) {
        Routing::Pinned(home) if nodes.contains(&home) => true,
        Routing::Pinned(_) | Routing::Roaming => client.is_multiple_of(3),
    };
    let is_cut_off = |client: &u32| cut == Cut::WithClients && is_inside(client);
    let (with, without): (Vec<u32>, Vec<u32>) = (0..roster.clients).partition(is_cut_off);
    // A learner or a removed node that reached both sides would carry a new term across.
    let far = (1..=roster.size).filter(|node| !nodes.contains(node));
    let far: Vec<Endpoint> = far.map(Endpoint::Node).collect();
    if far.is_empty() {
        return Err(SkipReason::NothingToCut);
    }
    let near: Vec<Endpoint> = nodes.iter().copied().map(Endpoint::Node).collect();
    let mut ways = between(&near, &far, cut);
    if !with.is_empty() {
        let [with, without] = [&with, &without].map(|clients| {
            clients.iter().copied().map(Endpoint::Client).collect::<Vec<Endpoint>>()
        });
        ways.extend(between(&with, &far, cut));
        ways.extend(between(&near, &without, cut));
    }
    let relation = match cut {
        Cut::Outgoing => "cannot send to",
        Cut::Incoming => "cannot receive from",
        Cut::BothWays | Cut::WithClients => "|",
    };
    let near = nodes.iter().map(|node| roster.describe(*node));
    let near: Vec<String> = near.chain(with.iter().map(|client| format!("c{client}"))).collect();
    let far: Vec<String> = far.iter().map(Endpoint::to_string).collect();
    let detail = format!("{} {relation} {}", near.join(" "), far.join(" "));
    Ok(ResolvedFault { detail, ..roster.resolved(nodes, vec![Act::Rule(ways, rule)]) })
}

fn between(near: &[Endpoint], far: &[Endpoint], cut: Cut) -> Vec<DirectedLink> {
    let pairs = near.iter().flat_map(|one| far.iter().map(move |other| (*one, *other)));
    let cut_ways = |(one, other)| match cut {
        Cut::BothWays | Cut::WithClients => vec![(one, other), (other, one)],
        Cut::Outgoing => vec![(one, other)],
        Cut::Incoming => vec![(other, one)],
    };
    pairs.flat_map(cut_ways).collect()
}
