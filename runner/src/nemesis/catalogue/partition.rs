//! Parties that do not hear each other.

use super::*;
use crate::proxy::Party;
use crate::workload::Habit;

/// Parties that cannot hear each other. Clients keep reaching every node unless the fault says otherwise: a client on each
/// side of a cut is what makes a stale answer visible.
pub(crate) static PARTITION: Family = Family {
    name: "partition",
    is_default: true,
    scope: Scope::LinksCut,
    needs: Needs::Proxies,
    faults: &[
        Fault { slug: "partition-isolate-leader", victims: LEADER, harm: ISOLATED },
        Fault { slug: "partition-isolate-follower", victims: FOLLOWER, harm: ISOLATED },
        Fault {
            slug: "partition-halves",
            victims: Victims {
                words: "a minority of followers",
                choose: |roster, dice| roster.followers(roster.minority(), dice),
                ..FOLLOWER
            },
            harm: cuts("halves, leader in majority", Cut::BothWays),
        },
        Fault {
            slug: "partition-leader-in-minority",
            victims: LEADER_AND_FOLLOWERS,
            harm: cuts("halves, leader in minority", Cut::BothWays),
        },
        Fault {
            slug: "partition-leader-deaf",
            // As long as it does not step down by itself, the others have no reason to elect another one.
            victims: Victims { keeps_quorum: false, ..LEADER },
            harm: cuts("one-way, leader hears nobody", Cut::From),
        },
        Fault {
            slug: "partition-leader-mute",
            victims: LEADER,
            harm: cuts("one-way, nobody hears leader", Cut::To),
        },
        Fault {
            slug: "partition-leader-with-clients",
            victims: LEADER,
            harm: cuts("isolate leader with its clients", Cut::WithClients),
        },
        Fault {
            slug: "partition-minority-with-clients",
            victims: LEADER_AND_FOLLOWERS,
            harm: cuts("isolate leader's minority with its clients", Cut::WithClients),
        },
        Fault { slug: "partition-ring", victims: ALL_BUT_ONE, harm: IN_A_RING },
        Fault { slug: "partition-bridge", victims: ALL_BUT_ONE, harm: BRIDGED },
        Fault {
            slug: "partition-isolate-random",
            victims: Victims { choose: |roster, dice| Ok(roster.drawn(1, dice)), ..ANYBODY },
            harm: ISOLATED,
        },
        Fault {
            slug: "partition-random-halves",
            victims: Victims {
                words: "a minority",
                choose: |roster, dice| Ok(roster.drawn(roster.minority(), dice)),
                ..ANYBODY
            },
            harm: cuts("halves", Cut::BothWays),
        },
    ],
};

const LEADER_AND_FOLLOWERS: Victims = Victims {
    words: "a minority with the leader",
    nodes_min: 5,
    choose: |roster, dice| {
        let followers = roster.followers(roster.minority() - 1, dice)?;
        Ok([followers, vec![roster.leader()?]].concat())
    },
    ..LEADER
};

/// Of nodes that hear only some of the others nobody can say who goes on. At least one end of each link is named so.
const ALL_BUT_ONE: Victims = Victims {
    words: "all but one node",
    keeps_quorum: false,
    nodes_min: 3,
    choose: |roster, dice| {
        let followers = roster.followers(roster.nodes.len().saturating_sub(2), dice)?;
        Ok([followers, vec![roster.leader()?]].concat())
    },
    ..LEADER
};

/// Each hears as many on either side as make a majority with it, and every node another one.
const IN_A_RING: Harm =
    whole(4, "a ring, each hears its neighbours only", |roster, nodes, dice| {
        let ring = roster.drawn(roster.nodes.len(), dice);
        let reach = (ring.len() / 2).div_ceil(2);
        let is_cut = |one: usize, other: usize| (other - one).min(one + ring.len() - other) > reach;
        cut_pairs(roster, nodes, &ring, "in a ring", is_cut)
    });

const BRIDGED: Harm = whole(3, "halves that share one node", |roster, nodes, dice| {
    let line = roster.drawn(roster.nodes.len(), dice);
    let bridge = line.len().saturating_sub(1) / 2;
    let is_cut = |one, other| one < bridge && bridge < other;
    cut_pairs(roster, nodes, &line, &format!("over n{}", line[bridge]), is_cut)
});

const ISOLATED: Harm = cuts("isolate {}", Cut::BothWays);

/// Cuts those pairs that are told by their places in a row, of which the first comes first.
fn cut_pairs(
    roster: &Roster,
    nodes: Vec<u32>,
    row: &[u32],
    how: &str,
    is_cut: impl Fn(usize, usize) -> bool,
) -> Result<Strike, String> {
    let places = (0..row.len()).flat_map(|one| (one + 1..row.len()).map(move |it| (one, it)));
    let mut cut: Vec<_> = places.filter(|(one, other)| is_cut(*one, *other)).collect();
    // Members leave, and a few would all hear each other.
    if cut.is_empty() && row.len() > 1 {
        cut.push((0, row.len() - 1));
    }
    if cut.is_empty() {
        return Err("there is nobody on the other side".into());
    }
    let cut = cut.into_iter();
    let ways = cut.flat_map(|(one, other)| both_ways(row[one], [row[other]].into_iter()));
    let ways: Vec<Way> = ways.collect();
    let names: Vec<String> = row.iter().map(|node| roster.describe(*node)).collect();
    let detail = format!("{} {how}", names.join(" "));
    Ok(Strike { detail, ..roster.strike(nodes, vec![Act::block(ways)]) })
}

/// What is cut between some nodes and the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cut {
    BothWays,
    /// Both ways, and clients are cut off with them: those pinned to them, and every third.
    WithClients,
    /// What they send.
    To,
    /// What they are sent.
    From,
}

/// Cuts some nodes off. The detail is `n3 (leader, term 7), c0 c3 | n1 n2 n4 n5`.
pub(super) fn cut(roster: &Roster, nodes: Vec<u32>, cut: Cut) -> Result<Strike, String> {
    let is_inside = |client: &u32| match Habit::of(*client, roster.size) {
        Habit::Pinned(home) if nodes.contains(&home) => true,
        Habit::Pinned(_) | Habit::Roaming => client.is_multiple_of(3),
    };
    let is_cut_off = |client: &u32| cut == Cut::WithClients && is_inside(client);
    let (with, without): (Vec<u32>, Vec<u32>) = (0..roster.clients).partition(is_cut_off);
    let far = roster.nodes.iter().copied().filter(|node| !nodes.contains(node));
    let far: Vec<Party> = far.map(Party::Node).collect();
    if far.is_empty() {
        return Err("there is nobody on the other side".into());
    }
    let near: Vec<Party> = nodes.iter().copied().map(Party::Node).collect();
    let mut ways = between(&near, &far, cut);
    if !with.is_empty() {
        let [with, without] = [&with, &without]
            .map(|clients| clients.iter().copied().map(Party::Client).collect::<Vec<Party>>());
        ways.extend(between(&with, &far, cut));
        ways.extend(between(&near, &without, cut));
    }
    let relation = match cut {
        Cut::To => "hears, is not heard by",
        Cut::From => "does not hear, is heard by",
        Cut::BothWays | Cut::WithClients => "|",
    };
    let near = nodes.iter().map(|node| roster.describe(*node));
    let near: Vec<String> = near.chain(with.iter().map(|client| format!("c{client}"))).collect();
    let far: Vec<String> = far.iter().map(Party::to_string).collect();
    let detail = format!("{} {relation} {}", near.join(" "), far.join(" "));
    Ok(Strike { detail, ..roster.strike(nodes, vec![Act::block(ways)]) })
}

fn between(near: &[Party], far: &[Party], cut: Cut) -> Vec<Way> {
    let pairs = near.iter().flat_map(|one| far.iter().map(move |other| (*one, *other)));
    let cut_ways = |(one, other)| match cut {
        Cut::BothWays | Cut::WithClients => vec![(one, other), (other, one)],
        Cut::To => vec![(one, other)],
        Cut::From => vec![(other, one)],
    };
    pairs.flat_map(cut_ways).collect()
}
