//! Every fault there is, as a table: a family of faults is a card, and each of its faults a row that says whom it
//! strikes and what it does to them.
//!
//! A new fault of known acts is a row, and a new family a card with its rows and a place in [`FAMILIES`].

mod partition;
mod roster;

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use nix::errno::Errno;
use whitewater_checker::fault::Scope;
use whitewater_disk::Left;
use whitewater_processes::Warp;
use whitewater_target::Target;

use super::act::{Act, DiskFault, Request, Way};
use crate::dice::Dice;
use crate::proxy::Rule;
use crate::tier::Tier;
use partition::Cut;
pub(crate) use partition::PARTITION;
use roster::both_ways;
pub(super) use roster::{Roster, Strike};

/// A family of faults. How its faults are drawn in reports and what checks make of them follows from its scope.
#[derive(Debug)]
pub(crate) struct Family {
    /// What a user asks for: `kill`.
    pub(crate) name: &'static str,
    /// Whether a run that asks for none in particular has it.
    pub(crate) is_default: bool,
    pub(crate) scope: Scope,
    pub(crate) needs: Needs,
    pub(crate) faults: &'static [Fault],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Needs {
    /// A machine on which processes can be signalled and watched.
    Signals,
    /// A machine on which connections can be proxied.
    Proxies,
    /// A target whose nodes can be asked for changes.
    Requests,
    /// Nodes whose messages or packets are carried one by one.
    Messages,
    /// A machine on which calls for durability can be answered in the disk's place.
    Syncs,
    /// A second build of the server.
    OtherBuild,
    /// A machine on which a node's folder can be put on a disk of ours.
    Disks,
    /// A machine on which the clocks of processes can be changed.
    Clocks,
}

#[derive(Debug)]
pub(crate) struct Fault {
    /// The name in plans: `kill-leader`.
    pub(crate) slug: &'static str,
    pub(crate) victims: Victims,
    harm: Harm,
}

#[derive(Debug)]
pub(crate) struct Victims {
    /// In words: `leader`.
    pub(crate) words: &'static str,
    /// When a schedule takes such a fault.
    pub(crate) aim: Aim,
    /// Whether the leader is among them, where that is known beforehand.
    pub(crate) has_leader: Option<bool>,
    /// Whether a majority is left that can go on.
    pub(crate) keeps_quorum: bool,
    /// The smallest cluster that has such.
    nodes_min: u32,
    choose: fn(&Roster, &mut Dice) -> Result<Vec<u32>, String>,
}

/// By what a fault finds its victims, and so when a schedule takes it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Aim {
    /// By who leads: in schedules of clusters that tell.
    ByRole,
    /// By lot: in schedules of those that do not.
    AtAnybody,
    /// At all of them: in plans that are written by hand.
    AtAll,
}

/// What a fault does to those whom it strikes.
#[derive(Debug)]
struct Harm {
    /// In words; `{}` stands for its victims.
    words: &'static str,
    nodes_min: u32,
    does: Does,
}

#[derive(Debug)]
enum Does {
    /// This to each of them.
    Each(fn(u32) -> Act),
    /// A rule on all that travels between each of them and the others.
    Links(Rule),
    Cut(Cut),
    /// What depends on the others too.
    Whole(fn(&Roster, Vec<u32>, &mut Dice) -> Result<Strike, String>),
}

const fn each(nodes_min: u32, words: &'static str, act: fn(u32) -> Act) -> Harm {
    Harm { words, nodes_min, does: Does::Each(act) }
}

const fn ruled(words: &'static str, rule: Rule) -> Harm {
    Harm { words, nodes_min: 2, does: Does::Links(rule) }
}

const fn cuts(words: &'static str, cut: Cut) -> Harm {
    Harm { words, nodes_min: 3, does: Does::Cut(cut) }
}

const fn whole(
    nodes_min: u32,
    words: &'static str,
    strike: fn(&Roster, Vec<u32>, &mut Dice) -> Result<Strike, String>,
) -> Harm {
    Harm { words, nodes_min, does: Does::Whole(strike) }
}

const LEADER: Victims = Victims {
    words: "leader",
    aim: Aim::ByRole,
    has_leader: Some(true),
    keeps_quorum: true,
    nodes_min: 1,
    choose: |roster, _| Ok(vec![roster.leader()?]),
};

const FOLLOWER: Victims = Victims {
    words: "a follower",
    has_leader: Some(false),
    nodes_min: 2,
    choose: |roster, dice| roster.followers(1, dice),
    ..LEADER
};

/// One node, whoever it is; whoever a trigger was about, where there was one.
const ANYBODY: Victims = Victims {
    words: "a node",
    aim: Aim::AtAnybody,
    has_leader: None,
    choose: |roster, dice| {
        let drawn = roster.nodes.get(dice.index(roster.nodes.len().max(1))).copied();
        let node = roster.subject.or(drawn).ok_or("the cluster has no voter")?;
        Ok(vec![node])
    },
    ..LEADER
};

/// As many nodes as the cluster can spare, the leader among them or not.
const MINORITY: Victims = Victims {
    words: "a minority",
    has_leader: None,
    nodes_min: 3,
    choose: |roster, dice| roster.leader().map(|_| roster.drawn(roster.minority(), dice)),
    ..LEADER
};

/// The fewest nodes without which the cluster cannot go on, the leader among them.
const MAJORITY: Victims = Victims {
    words: "a majority with the leader",
    keeps_quorum: false,
    nodes_min: 3,
    choose: |roster, dice| {
        let followers = roster.followers(roster.nodes.len() / 2, dice)?;
        Ok([followers, vec![roster.leader()?]].concat())
    },
    ..LEADER
};

const EVERYBODY: Victims = Victims {
    words: "every node",
    aim: Aim::AtAll,
    has_leader: None,
    keeps_quorum: false,
    choose: |roster, _| Ok(roster.nodes.clone()),
    ..LEADER
};

/// The families, in the order in which people are told of them.
pub(crate) static FAMILIES: [&Family; 12] = [
    &KILL,
    &PAUSE,
    &PARTITION,
    &LINK,
    &LOSS,
    &MEMBERSHIP,
    &TRANSFER,
    &SWAP,
    &POWER,
    &DISK,
    &CORRUPTION,
    &CLOCK,
];

pub(crate) fn family_names() -> Vec<&'static str> {
    FAMILIES.iter().map(|family| family.name).collect()
}

/// What a target lacks for the faults of a family, by its name, where the network is in the runner's hands in this way; `None`:
/// nothing.
pub(crate) fn lacking(name: &str, target: &dyn Target, tier: Tier) -> Option<&'static str> {
    family(name)?.lacking(target, tier)
}

/// The names of the families that a run of this target, with or without a second build of it, can have.
pub(crate) fn families_of(target: &dyn Target, has_other_build: bool, tier: Tier) -> Vec<String> {
    let is_possible = |family: &&&Family| {
        family.lacking(target, tier).is_none()
            && !family.is_asked_for()
            && (has_other_build || family.needs != Needs::OtherBuild)
    };
    FAMILIES.iter().filter(is_possible).map(|family| family.name.to_owned()).collect()
}

/// Those of a run that asks for none in particular.
pub(crate) fn default_families() -> Vec<String> {
    let default = FAMILIES.iter().filter(|family| family.is_default);
    default.map(|family| family.name.to_owned()).collect()
}

/// The same as an argument: `kill,pause,partition`.
pub(crate) fn default_argument() -> &'static str {
    static ARGUMENT: LazyLock<String> = LazyLock::new(|| default_families().join(","));
    &ARGUMENT
}

/// Of these what strikes a target where nothing can be done to the network between its nodes.
pub(crate) fn uncut_argument(target: &dyn Target) -> String {
    let strikes = |family: &&&Family| {
        family.is_default
            && family.needs == Needs::Signals
            && family.lacking(target, Tier::Auto).is_none()
    };
    FAMILIES.iter().filter(strikes).map(|family| family.name).collect::<Vec<_>>().join(",")
}

pub(crate) fn family(name: &str) -> Option<&'static Family> {
    FAMILIES.into_iter().find(|family| family.name == name)
}

/// The fault of a plan's slug, and its family.
pub(crate) fn find(slug: &str) -> Option<(&'static Family, &'static Fault)> {
    FAMILIES
        .into_iter()
        .find_map(|family| Some((family, family.faults.iter().find(|fault| fault.slug == slug)?)))
}

impl Family {
    /// Whether it strikes only where somebody asks for it: it costs nodes time all along, or is more than every correct server
    /// survives.
    pub(crate) fn is_asked_for(&self) -> bool {
        matches!(self.needs, Needs::Disks | Needs::Clocks) || self.name == CORRUPTION.name
    }

    /// What a target lacks for these faults, as the end of a sentence that begins with its name; `None`: nothing.
    fn lacking(&self, target: &dyn Target, tier: Tier) -> Option<&'static str> {
        if self.needs == Needs::Requests && target.operator(BTreeMap::new()).is_none() {
            return Some("cannot be asked for this");
        }
        let has_messages = target.profile().manner.is_wired || tier == Tier::Namespaces;
        if self.needs == Needs::Messages && !has_messages {
            return Some("speaks over TCP: this takes --tier namespaces, or `sim`");
        }
        if self.needs == Needs::Syncs && target.profile().manner.is_wired {
            return Some(
                "speaks on stdin and stdout, and nobody answers its calls in the disk's place",
            );
        }
        if matches!(self.scope, Scope::ProcessDown | Scope::Disk)
            && !target.profile().promised.persistent
        {
            return Some("keeps nothing on a disk, so that a kill loses data by design");
        }
        None
    }
}

impl Fault {
    /// What it does, in words: `kill -9 leader`.
    pub(crate) fn name(&self) -> String {
        self.harm.words.replace("{}", self.victims.words)
    }

    pub(crate) fn nodes_min(&self) -> u32 {
        self.victims.nodes_min.max(self.harm.nodes_min)
    }

    /// Decides what to do to this cluster, now; or why nothing can be done.
    pub(super) fn resolve(&self, roster: &Roster, dice: &mut Dice) -> Result<Strike, String> {
        let mut nodes = (self.victims.choose)(roster, dice)?;
        nodes.sort_unstable();
        match &self.harm.does {
            Does::Each(act) => Ok(roster.strike_each(nodes, act)),
            Does::Links(rule) => {
                Ok(roster.strike_each(nodes, |node| Act::Rule(roster.links(node), *rule)))
            }
            Does::Cut(cut) => partition::cut(roster, nodes, *cut),
            Does::Whole(strike) => strike(roster, nodes, dice),
        }
    }
}

/// SIGKILL, and a restart on the same disk when the fault ends.
pub(crate) static KILL: Family = Family {
    name: "kill",
    is_default: true,
    scope: Scope::ProcessDown,
    needs: Needs::Signals,
    faults: &[
        Fault { slug: "kill-leader", victims: LEADER, harm: KILLED },
        Fault { slug: "kill-follower", victims: FOLLOWER, harm: KILLED },
        Fault { slug: "kill-minority", victims: MINORITY, harm: KILLED },
        Fault { slug: "kill-majority", victims: MAJORITY, harm: KILLED },
        Fault { slug: "kill-random", victims: ANYBODY, harm: KILLED },
        Fault { slug: "kill-all", victims: EVERYBODY, harm: KILLED },
    ],
};

const KILLED: Harm = each(1, "kill -9 {}", Act::Kill);

/// SIGSTOP, and SIGCONT when the fault ends. A resumed process believes that no time has passed: a leader may still think
/// that it leads. This is what a long garbage collection, a stalled disk or a migrated virtual machine does to a server.
static PAUSE: Family = Family {
    name: "pause",
    is_default: true,
    scope: Scope::ProcessPaused,
    needs: Needs::Signals,
    faults: &[
        Fault { slug: "pause-leader", victims: LEADER, harm: PAUSED },
        Fault { slug: "pause-follower", victims: FOLLOWER, harm: PAUSED },
        Fault { slug: "pause-minority", victims: MINORITY, harm: PAUSED },
        Fault { slug: "pause-majority", victims: MAJORITY, harm: PAUSED },
        Fault { slug: "pause-followers", victims: FOLLOWERS, harm: PAUSED },
        Fault { slug: "pause-random", victims: ANYBODY, harm: PAUSED },
        Fault { slug: "pause-all", victims: EVERYBODY, harm: PAUSED },
    ],
};

const PAUSED: Harm = each(1, "SIGSTOP {}", Act::Pause);

/// The fewest followers without which the cluster cannot go on: the leader still leads, and can commit nothing.
const FOLLOWERS: Victims = Victims {
    words: "a majority without the leader",
    has_leader: Some(false),
    choose: |roster, dice| roster.followers(roster.nodes.len() / 2 + 1, dice),
    ..MAJORITY
};

/// Connections between servers that work badly instead of not at all. Links to clients are left alone: a slow client sees
/// fewer anomalies, not more.
static LINK: Family = Family {
    name: "link",
    is_default: false,
    scope: Scope::LinksDegraded,
    needs: Needs::Proxies,
    faults: &[
        Fault { slug: "link-delay-leader", victims: LEADER, harm: DELAYED },
        Fault { slug: "link-delay-follower", victims: FOLLOWER, harm: DELAYED },
        Fault { slug: "link-slow-leader", victims: LEADER, harm: NARROWED },
        Fault { slug: "link-slow-follower", victims: FOLLOWER, harm: NARROWED },
        Fault { slug: "link-reset-leader", victims: LEADER, harm: RESET },
        Fault { slug: "link-reset-follower", victims: FOLLOWER, harm: RESET },
        Fault { slug: "link-delay-random", victims: ANYBODY, harm: DELAYED },
        Fault { slug: "link-slow-random", victims: ANYBODY, harm: NARROWED },
        Fault { slug: "link-reset-random", victims: ANYBODY, harm: RESET },
    ],
};

/// A round trip of 40 to 120 ms: elections (300 ms) still succeed, heartbeats overtake each other's answers, and
/// messages of an old term arrive in the new one.
const DELAYED: Harm =
    ruled("delay messages of {}", Rule::late(Duration::from_millis(20), Duration::from_millis(40)));

/// Heartbeats pass, entries pile up.
const NARROWED: Harm = ruled("narrow the links of {}", Rule::narrow(20_000));
const RESET: Harm = ruled("reset connections of {}", Rule::Reset);

/// Messages between servers that get lost, or arrive twice and out of order. Only where they are carried one by one: for
/// nodes on standard input and output, in the simulator, and as packets of nodes that have networks of their own. Of what is sent
/// over TCP, kernels repeat what was lost.
static LOSS: Family = Family {
    name: "loss",
    is_default: false,
    scope: Scope::LinksDegraded,
    needs: Needs::Messages,
    faults: &[
        Fault { slug: "loss-leader", victims: LEADER, harm: LOSSY },
        Fault { slug: "loss-follower", victims: FOLLOWER, harm: LOSSY },
        Fault { slug: "loss-random", victims: ANYBODY, harm: LOSSY },
    ],
};

/// Elections and appends mostly need another attempt, and still come to an end.
const LOSSY: Harm = ruled(
    "lose and double messages of {}",
    Rule::Unreliable { lost_percent: 20, doubled_percent: 20 },
);

/// Members leave and come back, as when a machine is taken out for repair or replaced. Every fault ends with the members it
/// began with: the node that left is added as a learner and then made a voter.
pub(crate) static MEMBERSHIP: Family = Family {
    name: "membership",
    is_default: false,
    scope: Scope::Members,
    needs: Needs::Requests,
    faults: &[
        Fault { slug: "membership-remove-follower", victims: FOLLOWER, harm: REMOVED },
        Fault { slug: "membership-remove-leader", victims: LEADER, harm: REMOVED },
        Fault {
            slug: "membership-replace-follower",
            victims: FOLLOWER,
            harm: whole(3, "replace {}: it comes back with an empty disk", |roster, nodes, _| {
                spare(roster, nodes, |node| Act::Ask(Request::Replace(node)))
            }),
        },
        Fault {
            slug: "membership-cut-off-leader",
            victims: LEADER,
            harm: whole(3, "isolate {}, and ask it to remove a follower", |roster, nodes, dice| {
                let (leader, node) = (nodes[0], roster.followers(1, dice)?[0]);
                let ask = Act::Ask(Request::RemoveInVain { leader, node });
                let strike = spare(roster, nodes, |_| ask.clone())?;
                let detail = format!("{} to remove n{node}", strike.detail);
                Ok(Strike { detail, acts: vec![roster.isolate(leader), ask], ..strike })
            }),
        },
    ],
};

const REMOVED: Harm = whole(3, "remove {}, and add it again", |roster, nodes, _| {
    spare(roster, nodes, |node| Act::Ask(Request::Remove(node)))
});

/// The cluster is asked to do without a node.
fn spare(roster: &Roster, nodes: Vec<u32>, act: impl Fn(u32) -> Act) -> Result<Strike, String> {
    match roster.nodes.len() {
        few @ 0..3 => Err(format!("there are only {few} voters")),
        _ => Ok(roster.strike_each(nodes, act)),
    }
}

/// The leader is asked to hand over, as an operator does before maintenance.
///
/// Hand-overs that work make a leader change without anything being broken, at a moment when requests are on their way. The
/// others cannot succeed, because the target is cut off or stopped: the leader has to notice, give up and serve again, and a
/// target that wakes up much later still has its order.
static TRANSFER: Family = Family {
    name: "transfer",
    is_default: false,
    scope: Scope::Leadership,
    needs: Needs::Requests,
    faults: &[
        Fault {
            slug: "transfer-any",
            victims: LEADER,
            harm: whole(2, "{} hands over", |roster, nodes, _| {
                let acts = vec![Act::Ask(Request::Transfer(None))];
                Ok(handed_over(roster, nodes, "whom it likes", acts))
            }),
        },
        Fault {
            slug: "transfer-follower",
            victims: LEADER,
            harm: whole(2, "{} hands over to a given follower", |roster, nodes, dice| {
                let to = roster.followers(1, dice)?[0];
                let acts = vec![Act::Ask(Request::Transfer(Some(to)))];
                Ok(handed_over(roster, nodes, &format!("n{to}"), acts))
            }),
        },
        Fault {
            slug: "transfer-paused",
            victims: FOLLOWER,
            harm: whole(
                3,
                "hand-over to a paused follower, which must fail",
                |roster, nodes, _| Ok(in_vain(roster, nodes[0], Act::Pause(nodes[0]))),
            ),
        },
        Fault {
            slug: "transfer-cut-off",
            victims: FOLLOWER,
            harm: whole(
                3,
                "hand-over to a follower that is cut off, which must fail",
                |roster, nodes, _| Ok(in_vain(roster, nodes[0], roster.isolate(nodes[0]))),
            ),
        },
    ],
};

fn handed_over(roster: &Roster, nodes: Vec<u32>, to: &str, acts: Vec<Act>) -> Strike {
    let leader = roster.leader.map_or_else(String::new, |(leader, _)| roster.describe(leader));
    Strike { detail: format!("{leader} to {to}"), ..roster.strike(nodes, acts) }
}

/// The same to a follower that something keeps from taking over, which comes first.
fn in_vain(roster: &Roster, to: u32, keeps: Act) -> Strike {
    let acts = vec![keeps, Act::Ask(Request::FailTransfer(to))];
    handed_over(roster, vec![to], &format!("n{to}"), acts)
}

/// Nodes are started again as another build of the server, so that two versions serve side by side, as in a rolling
/// upgrade. Whoever is struck again goes back to the first build.
pub(crate) static SWAP: Family = Family {
    name: "swap",
    is_default: false,
    scope: Scope::ProcessDown,
    needs: Needs::OtherBuild,
    faults: &[
        Fault { slug: "swap-leader", victims: LEADER, harm: SWAPPED },
        Fault { slug: "swap-follower", victims: FOLLOWER, harm: SWAPPED },
        Fault { slug: "swap-random", victims: ANYBODY, harm: SWAPPED },
        Fault {
            slug: SWAP_NEXT,
            victims: Victims {
                words: "the next node",
                // In plans that are written, one such fault for each node makes an upgrade, and as many more the way back.
                aim: Aim::AtAll,
                choose: |roster, _| {
                    let next = roster.turn.or(roster.nodes.first().copied());
                    Ok(vec![next.ok_or("the cluster has no voter")?])
                },
                ..ANYBODY
            },
            harm: SWAPPED,
        },
    ],
};

/// The fault of a rolling upgrade.
pub(crate) const SWAP_NEXT: &str = "swap-next";

const SWAPPED: Harm = each(2, "restart {} as the other build", Act::Swap);

/// The power is lost: a kill, and what was not synced is gone. Only this shows whether a server waits for its disk.
static POWER: Family = Family {
    name: "power",
    is_default: false,
    scope: Scope::ProcessDown,
    needs: Needs::Disks,
    faults: &[
        Fault { slug: "power-leader", victims: LEADER, harm: WITHOUT_POWER },
        Fault { slug: "power-follower", victims: FOLLOWER, harm: WITHOUT_POWER },
        Fault { slug: "power-minority", victims: MINORITY, harm: WITHOUT_POWER },
        Fault { slug: "power-majority", victims: MAJORITY, harm: WITHOUT_POWER },
        Fault {
            slug: "power-cluster",
            victims: Victims {
                aim: Aim::ByRole,
                has_leader: Some(true),
                choose: |roster, _| roster.leader().map(|_| roster.nodes.clone()),
                ..EVERYBODY
            },
            harm: WITHOUT_POWER,
        },
        Fault { slug: "power-random", victims: ANYBODY, harm: WITHOUT_POWER },
        Fault {
            slug: "power-all",
            victims: Victims { aim: Aim::AtAnybody, ..EVERYBODY },
            harm: WITHOUT_POWER,
        },
        Fault {
            slug: POWER_STRICT,
            victims: EVERYBODY,
            harm: Harm { words: "power loss of {}, names as POSIX has them", ..WITHOUT_POWER },
        },
    ],
};

/// In a plan that has this fault a file's name lasts once its folder was synced, as POSIX promises, and not before.
pub(crate) const POWER_STRICT: &str = "power-strict";

const WITHOUT_POWER: Harm = whole(1, "power loss of {}", |roster, nodes, dice| {
    let left = [Left::Nothing, Left::Nothing, Left::TornWrite, Left::FailedSync][dice.index(4)];
    Ok(roster.strike_each(nodes, |node| Act::CutPower(node, left)))
});

/// Disks that fail a node in ways that every correct server survives: it acknowledged nothing that is lost, or was told.
static DISK: Family = Family {
    name: "disk",
    is_default: false,
    scope: Scope::Disk,
    needs: Needs::Syncs,
    faults: &[
        Fault { slug: "disk-torn-leader", victims: LEADER, harm: TORN },
        Fault { slug: "disk-torn-follower", victims: FOLLOWER, harm: TORN },
        Fault { slug: "disk-torn-random", victims: ANYBODY, harm: TORN },
        Fault { slug: "disk-fails-leader", victims: LEADER, harm: FAILING },
        Fault { slug: "disk-fails-follower", victims: FOLLOWER, harm: FAILING },
        Fault { slug: "disk-fails-random", victims: ANYBODY, harm: FAILING },
        Fault { slug: "disk-full-leader", victims: LEADER, harm: FULL },
        Fault { slug: "disk-full-follower", victims: FOLLOWER, harm: FULL },
        Fault { slug: "disk-full-random", victims: ANYBODY, harm: FULL },
        Fault { slug: "disk-slow-leader", victims: LEADER, harm: SLOW },
        Fault { slug: "disk-slow-follower", victims: FOLLOWER, harm: SLOW },
        Fault { slug: "disk-slow-followers", victims: FOLLOWERS, harm: SLOW },
        Fault { slug: "disk-slow-random", victims: ANYBODY, harm: SLOW },
    ],
};

const TORN: Harm = each(1, "tear a write of {}", |node| Act::Disk(node, DiskFault::Torn));
const FAILING: Harm =
    each(1, "fail the syncs of {} with EIO", |node| Act::Disk(node, DiskFault::Fails(Errno::EIO)));
const FULL: Harm = each(1, "fail the syncs of {} with ENOSPC", |node| {
    Act::Disk(node, DiskFault::Fails(Errno::ENOSPC))
});
const SLOW: Harm = each(1, "slow down the syncs of {}", |node| Act::Disk(node, DiskFault::Slow));

/// Disks that lie: what was durable is another thing when the node comes back. A server that refuses it is right; one that
/// serves it is not. Raft itself loses entries where a node silently loses the end of its log, which nobody can see.
static CORRUPTION: Family = Family {
    name: "corruption",
    is_default: false,
    scope: Scope::Disk,
    needs: Needs::Signals,
    faults: &[
        Fault { slug: "corruption-flip-leader", victims: LEADER, harm: FLIPPED },
        Fault { slug: "corruption-flip-follower", victims: FOLLOWER, harm: FLIPPED },
        Fault { slug: "corruption-flip-random", victims: ANYBODY, harm: FLIPPED },
        Fault {
            slug: "corruption-cut-random",
            victims: Victims { aim: Aim::AtAll, ..ANYBODY },
            harm: each(1, "cut the end of what {} has on its disk", |node| {
                Act::Disk(node, DiskFault::Cut)
            }),
        },
    ],
};

const FLIPPED: Harm =
    each(1, "change a byte of what {} has on its disk", |node| Act::Disk(node, DiskFault::Flipped));

/// The wall clock jumps, or runs at another speed, until it is set right: what a wrong time server or a migrated virtual
/// machine does. A cluster that measures time by it loses what it promises; Raft does not. What a server waits for comes when it
/// ever did: only what it reads changes.
static CLOCK: Family = Family {
    name: "clock",
    is_default: false,
    scope: Scope::Clock,
    needs: Needs::Clocks,
    faults: &[
        Fault { slug: "clock-jump-leader", victims: LEADER, harm: JUMPED },
        Fault { slug: "clock-jump-follower", victims: FOLLOWER, harm: JUMPED },
        Fault { slug: "clock-jump-minority", victims: MINORITY, harm: JUMPED },
        Fault { slug: "clock-jump-random", victims: ANYBODY, harm: JUMPED },
        Fault { slug: "clock-speed-leader", victims: LEADER, harm: SPED },
        Fault { slug: "clock-speed-follower", victims: FOLLOWER, harm: SPED },
        Fault { slug: "clock-speed-random", victims: ANYBODY, harm: SPED },
        Fault {
            slug: "clock-leap-one",
            victims: Victims { aim: Aim::AtAll, ..ANYBODY },
            harm: LEAPT,
        },
        Fault { slug: "clock-leap-all", victims: EVERYBODY, harm: LEAPT },
    ],
};

/// Less than an election, more than one, more than most leases, and more than most sessions.
const JUMPS_MS: [i64; 4] = [250, 3_000, 60_000, 3_600_000];
const SPEEDS_PERCENT: [u32; 4] = [50, 90, 110, 200];
const LEAPS_MS: [u32; 3] = [250, 3_000, 60_000];

const JUMPED: Harm = whole(1, "the wall clock of {} jumps", |roster, nodes, dice| {
    let way = if dice.once_in(2) { 1 } else { -1 };
    warped(roster, nodes, Warp::Jump(way * drawn(&JUMPS_MS, dice)))
});

const SPED: Harm = whole(1, "the wall clock of {} runs at another speed", |roster, nodes, dice| {
    warped(roster, nodes, Warp::Speed(drawn(&SPEEDS_PERCENT, dice)))
});

/// As when a virtual machine wakes up. Servers may rely on a monotonic clock that does not do this, so only plans that are
/// written by hand have it.
const LEAPT: Harm = whole(1, "the monotonic clock of {} leaps ahead", |roster, nodes, dice| {
    warped(roster, nodes, Warp::Leap(drawn(&LEAPS_MS, dice)))
});

fn warped(roster: &Roster, nodes: Vec<u32>, warp: Warp) -> Result<Strike, String> {
    Ok(roster.strike_each(nodes, |node| Act::Clock(node, warp)))
}

fn drawn<T: Copy>(choices: &[T], dice: &mut Dice) -> T {
    choices[dice.index(choices.len())]
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use whitewater_target::{BUNDLED, Build, by_name};

    use super::*;
    use crate::proxy::Party;

    /// Nodes of which the second leads.
    fn roster(size: u32) -> Roster {
        let (nodes, leader) = ((1..=size).collect(), Some((2, 7)));
        Roster { nodes, size, clients: 4, leader, subject: None, struck: Vec::new(), turn: None }
    }

    fn strike(slug: &str, roster: &Roster, seed: u64) -> Result<Strike, String> {
        find(slug).unwrap().1.resolve(roster, &mut Dice::new(seed, 0))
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
    fn a_run_is_offered_what_its_target_can_have() {
        let target = |name: &str| by_name(name, &Build::default()).unwrap();
        let has = |target: &dyn Target, other, name: &str| {
            families_of(target, other, Tier::Auto).iter().any(|family| family == name)
        };
        let (ours, etcd) = (target(BUNDLED), target("etcd"));
        assert!(has(&*ours, false, "membership") && !has(&*etcd, false, "membership"));
        assert!(has(&*ours, true, "swap") && !has(&*ours, false, "swap"));
        assert!(has(&*etcd, false, "kill") && !has(&*etcd, false, "loss"));
        assert!(lacking("loss", &*etcd, Tier::Namespaces).is_none());
    }

    /// Members leave, so a fault may find fewer voters than the cluster has that it was planned for.
    #[test]
    fn every_fault_is_aimed_at_somebody_however_few_voters_are_left() {
        for ((family, fault), voters, seed) in
            faults().flat_map(|it| (2..=7).flat_map(move |n| (0..20).map(move |s| (it, n, s))))
        {
            let what = format!("{} of {voters} voters", fault.slug);
            let strike = match strike(fault.slug, &roster(voters), seed) {
                Ok(strike) => strike,
                Err(reason) => {
                    assert!(voters < 3 && family.scope == Scope::Members, "{what}: {reason}");
                    continue;
                }
            };
            assert!(!strike.nodes.is_empty() && !strike.acts.is_empty(), "{what}");
            let has_far_side = strike.nodes.len() < voters as usize;
            assert!(has_far_side || family.scope != Scope::LinksCut, "{what}");
        }
    }

    #[test]
    fn every_family_can_hit_and_spare_a_leader_of_three_nodes() {
        for (family, strikes) in FAMILIES.iter().flat_map(|it| [(it, true), (it, false)]) {
            let is_it = |it: &Fault| it.nodes_min() <= 3 && it.victims.has_leader == Some(strikes);
            assert!(family.faults.iter().any(is_it), "{}, {strikes}", family.name);
        }
    }

    /// What a row says beforehand is what comes of it, for every size and draw.
    #[test]
    fn every_fault_strikes_whom_its_row_says_and_nobody_where_nobody_leads() {
        for (_, fault) in faults() {
            let sizes = fault.nodes_min().max(2)..=7;
            for (nodes, seed) in sizes.flat_map(|n| (0..20).map(move |s| (n, s))) {
                let roster = roster(nodes);
                let strike = strike(fault.slug, &roster, seed).unwrap();
                assert!(strike.nodes.iter().all(|node| roster.nodes.contains(node)));
                if fault.victims.has_leader.is_some() {
                    assert_eq!(strike.leader_hit, fault.victims.has_leader, "{}", fault.slug);
                }
                let quorum = strike.nodes.len() * 2 < nodes as usize || nodes == 2;
                assert!(quorum || !fault.victims.keeps_quorum, "{} of {nodes}", fault.slug);
                let is_majority = strike.nodes.len() * 2 > nodes as usize;
                assert!(is_majority || fault.victims.words != MAJORITY.words);
                let unled = Roster { leader: None, ..roster };
                let unled = fault.resolve(&unled, &mut Dice::new(seed, 0));
                assert_eq!(unled.is_ok(), fault.victims.aim != Aim::ByRole, "{}", fault.slug);
            }
        }
    }

    #[test]
    fn a_follower_that_a_trigger_was_about_is_the_one_that_is_struck() {
        for subject in [1, 3, 5] {
            let roster = Roster { subject: Some(subject), ..roster(5) };
            assert_eq!(strike("pause-follower", &roster, 7).unwrap().nodes, [subject]);
        }
    }

    #[test]
    fn faults_at_the_same_time_strike_different_nodes_while_a_majority_has_none() {
        let is_struck_twice = |struck: &[u32]| {
            let roster = Roster { struck: struck.to_vec(), ..roster(5) };
            (0..20).any(|pick| {
                struck.contains(&strike("pause-follower", &roster, pick).unwrap().nodes[0])
            })
        };
        assert!(!is_struck_twice(&[1]) && is_struck_twice(&[1, 3]));
    }

    #[test]
    fn both_ways_of_one_nodes_peer_links_are_touched_and_no_others() {
        for fault in LINK.faults {
            let strike = strike(fault.slug, &roster(3), 1).unwrap();
            let (ways, struck) = (strike.acts[0].ways(), Party::Node(strike.nodes[0]));
            assert_eq!(ways.len(), 4);
            assert!(ways.iter().all(|(from, to)| *from == struck || *to == struck));
        }
    }

    fn partition(slug: &str) -> (Strike, BTreeSet<Way>) {
        let strike = strike(&format!("partition-{slug}"), &roster(5), 3).unwrap();
        let [Act::Rule(pairs, Rule::Block)] = strike.acts.as_slice() else { panic!("{strike:?}") };
        let pairs = pairs.iter().copied().collect();
        (strike, pairs)
    }

    #[test]
    fn isolation_cuts_both_ways_and_leaves_clients_alone() {
        let (strike, pairs) = partition("isolate-leader");
        assert_eq!((strike.nodes, strike.leader_hit), (vec![2], Some(true)));
        assert_eq!(strike.detail, "n2 (leader, term 7) | n1 n3 n4 n5");
        assert_eq!(pairs, both_ways(2, [1, 3, 4, 5].into_iter()).into_iter().collect());
    }

    #[test]
    fn one_way_cuts_are_one_way() {
        let (_, deaf) = partition("leader-deaf");
        assert!(deaf.iter().all(|(_, to)| *to == Party::Node(2)), "{deaf:?}");
        let (strike, mute) = partition("leader-mute");
        assert!(mute.iter().all(|(from, _)| *from == Party::Node(2)), "{mute:?}");
        assert_eq!((deaf.len(), mute.len()), (4, 4));
        assert_eq!(strike.detail, "n2 (leader, term 7) hears, is not heard by n1 n3 n4 n5");
    }

    #[test]
    fn the_leader_is_on_the_side_the_name_says() {
        for (slug, has_leader) in [("halves", false), ("leader-in-minority", true)] {
            let (strike, _) = partition(slug);
            assert_eq!((strike.nodes.len(), strike.leader_hit), (2, Some(has_leader)));
        }
    }

    #[test]
    fn clients_cut_off_with_the_leader_reach_it_and_nobody_else() {
        let (_, pairs) = partition("leader-with-clients");
        for (client, node, is_cut) in [(0, 2, false), (0, 1, true), (1, 2, true), (1, 1, false)] {
            let (client, node) = (Party::Client(client), Party::Node(node));
            let ways = [(client, node), (node, client)];
            assert_eq!(ways.map(|way| pairs.contains(&way)), [is_cut; 2], "{client} {node}");
        }
    }

    #[test]
    fn two_voters_are_too_few_to_lose_one() {
        for fault in MEMBERSHIP.faults {
            let refused = strike(fault.slug, &roster(2), 1).unwrap_err();
            assert_eq!(refused, "there are only 2 voters");
        }
    }

    #[test]
    fn what_keeps_a_follower_from_taking_over_comes_first() {
        for (slug, to) in [("transfer-any", false), ("transfer-follower", true)] {
            let strike = strike(slug, &roster(3), 1).unwrap();
            let [Act::Ask(Request::Transfer(target))] = strike.acts[..] else { panic!() };
            assert!(target.is_some() == to && target != Some(2));
        }
        for slug in ["transfer-paused", "transfer-cut-off"] {
            let roster = roster(3);
            let Strike { nodes, acts, .. } = strike(slug, &roster, 1).unwrap();
            let keeps = [Act::Pause(nodes[0]), roster.isolate(nodes[0])];
            assert!(keeps.contains(&acts[0]), "{acts:?}");
            assert_eq!(acts[1], Act::Ask(Request::FailTransfer(nodes[0])));
        }
    }

    #[test]
    fn a_leader_is_cut_off_with_its_own_clients_while_a_member_is_away() {
        let four =
            Roster { nodes: vec![1, 2, 3, 5], clients: 20, leader: Some((5, 7)), ..roster(5) };
        let detail = strike("partition-leader-with-clients", &four, 1).unwrap().detail;
        assert!(detail.ends_with("c19 | n1 n2 n3"), "{detail}");
    }
}
