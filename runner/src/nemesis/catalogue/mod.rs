//! The catalogue of all faults. Each family has a table of faults, and each fault names its targets
//! and its effect.
//!
//! To add a fault made of existing acts, add a row to its family. To add a family, define it and
//! list it in [`FAMILIES`].

mod partition;
mod roster;

use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

use nix::errno::Errno;
use whitewater_checker::fault::Scope;
use whitewater_disk::LossKind;
use whitewater_processes::ClockChange;
use whitewater_target::Target;

use super::act::{Act, AdminOperation, DirectedLink, DiskFault};
use crate::proxy::Rule;
use crate::rng::SeededRng;
use crate::tier::Tier;
use partition::Cut;
pub(crate) use partition::PARTITION;
use roster::both_ways;
pub(super) use roster::{ResolvedFault, Roster};

/// A family of faults. Its scope determines how reports draw its faults and how checks interpret
/// them.
#[derive(Debug)]
pub(crate) struct Family {
    /// The name in `--faults`, such as `kill`.
    pub(crate) name: &'static str,
    /// Whether a run without `--faults` requires this family.
    pub(crate) is_default: bool,
    pub(crate) scope: Scope,
    pub(crate) needs: Requirement,
    pub(crate) faults: &'static [Fault],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Requirement {
    /// The machine must allow signalling and inspecting processes.
    Signals,
    /// The machine must allow proxying connections.
    Proxies,
    /// The target must support admin requests.
    Requests,
    /// The runner must forward individual messages or packets.
    Messages,
    /// The machine must allow intercepting fsync calls.
    Syncs,
    /// There must be a second build of the server.
    OtherBuild,
    /// The machine must allow mounting a simulated disk.
    Disks,
    /// The machine must allow changing a process's clocks.
    Clocks,
}

#[derive(Debug)]
pub(crate) struct Fault {
    /// The name in plans, such as `kill-leader`.
    pub(crate) slug: &'static str,
    pub(crate) victims: NodeSelector,
    effect: Effect,
}

#[derive(Debug)]
pub(crate) struct NodeSelector {
    /// A description, such as `leader`.
    pub(crate) label: &'static str,
    /// How the nodes are selected.
    pub(crate) aim: Targeting,
    /// Whether the leader is among them, if that is known in advance.
    pub(crate) has_leader: Option<bool>,
    /// Whether a working majority remains.
    pub(crate) keeps_quorum: bool,
    /// The smallest cluster in which such nodes exist.
    nodes_min: u32,
    choose: fn(&Roster, &mut SeededRng) -> Result<Vec<u32>, String>,
}

/// How a fault selects its nodes, which determines the schedules that use it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Targeting {
    /// By role. Used if the target reports its leader.
    ByRole,
    /// At random. Used if the target does not report its leader.
    Random,
    /// Used only in hand-written plans. Most such faults hit all nodes.
    ManualOnly,
}

/// The effect of a fault on the selected nodes.
#[derive(Debug)]
struct Effect {
    /// A description, in which `{}` is replaced by that of the nodes.
    words: &'static str,
    nodes_min: u32,
    kind: EffectKind,
}

#[derive(Debug)]
enum EffectKind {
    /// Applies this act to each node.
    Each(fn(u32) -> Act),
    /// Applies this rule to all links between each node and its peers.
    Links(Rule),
    Cut(Cut),
    /// An effect that also depends on the other nodes.
    Whole(fn(&Roster, Vec<u32>, &mut SeededRng) -> Result<ResolvedFault, String>),
}

const fn each(nodes_min: u32, words: &'static str, act: fn(u32) -> Act) -> Effect {
    Effect { words, nodes_min, kind: EffectKind::Each(act) }
}

const fn ruled(words: &'static str, rule: Rule) -> Effect {
    Effect { words, nodes_min: 2, kind: EffectKind::Links(rule) }
}

const fn cuts(words: &'static str, cut: Cut) -> Effect {
    Effect { words, nodes_min: 3, kind: EffectKind::Cut(cut) }
}

const fn whole(
    nodes_min: u32,
    words: &'static str,
    resolve: fn(&Roster, Vec<u32>, &mut SeededRng) -> Result<ResolvedFault, String>,
) -> Effect {
    Effect { words, nodes_min, kind: EffectKind::Whole(resolve) }
}

const LEADER: NodeSelector = NodeSelector {
    label: "leader",
    aim: Targeting::ByRole,
    has_leader: Some(true),
    keeps_quorum: true,
    nodes_min: 1,
    choose: |roster, _| Ok(vec![roster.leader()?]),
};

const FOLLOWER: NodeSelector = NodeSelector {
    label: "a follower",
    has_leader: Some(false),
    nodes_min: 2,
    choose: |roster, rng| roster.followers(1, rng),
    ..LEADER
};

/// Any one node. If the fault has a trigger, the node that the trigger concerns.
const ANYBODY: NodeSelector = NodeSelector {
    label: "a node",
    aim: Targeting::Random,
    has_leader: None,
    choose: |roster, rng| {
        let pick_one = roster.nodes.get(rng.index(roster.nodes.len().max(1))).copied();
        let node = roster.subject.or(pick_one).ok_or("the cluster has no voters")?;
        Ok(vec![node])
    },
    ..LEADER
};

/// The largest minority, with or without the leader.
const MINORITY: NodeSelector = NodeSelector {
    label: "a minority",
    has_leader: None,
    nodes_min: 3,
    choose: |roster, rng| roster.leader().map(|_| roster.random_nodes(roster.minority(), rng)),
    ..LEADER
};

/// The fewest nodes whose loss stops the cluster, including the leader.
const MAJORITY: NodeSelector = NodeSelector {
    label: "a majority with the leader",
    keeps_quorum: false,
    nodes_min: 3,
    choose: |roster, rng| {
        let followers = roster.followers(roster.nodes.len() / 2, rng)?;
        Ok([followers, vec![roster.leader()?]].concat())
    },
    ..LEADER
};

const EVERYBODY: NodeSelector = NodeSelector {
    label: "every node",
    aim: Targeting::ManualOnly,
    has_leader: None,
    keeps_quorum: false,
    choose: |roster, _| Ok(roster.nodes.clone()),
    ..LEADER
};

/// All families, in the order in which they are listed to users.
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

/// Why a target cannot have the named family in this tier, or `None` if it can.
pub(crate) fn unsupported_reason(
    name: &str,
    target: &dyn Target,
    tier: Tier,
) -> Option<&'static str> {
    family(name)?.unsupported_reason(target, tier)
}

/// The families that a run of this target can inject without an explicit request.
pub(crate) fn supported_families(
    target: &dyn Target,
    has_other_build: bool,
    tier: Tier,
) -> Vec<String> {
    let is_possible = |family: &&&Family| {
        family.unsupported_reason(target, tier).is_none()
            && !family.is_opt_in()
            && (has_other_build || family.needs != Requirement::OtherBuild)
    };
    FAMILIES.iter().filter(is_possible).map(|family| family.name.to_owned()).collect()
}

/// The families that a run without `--faults` requires.
pub(crate) fn default_families() -> Vec<String> {
    let default = FAMILIES.iter().filter(|family| family.is_default);
    default.map(|family| family.name.to_owned()).collect()
}

/// The default families as a `--faults` value: `kill,pause,partition`.
pub(crate) fn default_argument() -> &'static str {
    static ARGUMENT: LazyLock<String> = LazyLock::new(|| default_families().join(","));
    &ARGUMENT
}

/// The default families that work for a target whose network cannot be intercepted, as a `--faults`
/// value.
pub(crate) fn signal_only_argument(target: &dyn Target) -> String {
    let is_match = |family: &&&Family| {
        family.is_default
            && family.needs == Requirement::Signals
            && family.unsupported_reason(target, Tier::Auto).is_none()
    };
    FAMILIES.iter().filter(is_match).map(|family| family.name).collect::<Vec<_>>().join(",")
}

pub(crate) fn family(name: &str) -> Option<&'static Family> {
    FAMILIES.into_iter().find(|family| family.name == name)
}

/// Looks up a fault and its family by the slug used in plans.
pub(crate) fn find(slug: &str) -> Option<(&'static Family, &'static Fault)> {
    FAMILIES
        .into_iter()
        .find_map(|family| Some((family, family.faults.iter().find(|fault| fault.slug == slug)?)))
}

impl Family {
    /// Whether this family is injected only on request. Such families either slow nodes down
    /// throughout the run, or go beyond what every correct server must survive.
    pub(crate) fn is_opt_in(&self) -> bool {
        matches!(self.needs, Requirement::Disks | Requirement::Clocks)
            || self.name == CORRUPTION.name
    }

    /// Why a target cannot have these faults, as a phrase that follows the target's name. Returns
    /// `None` if it can.
    fn unsupported_reason(&self, target: &dyn Target, tier: Tier) -> Option<&'static str> {
        if self.needs == Requirement::Requests && target.operator(BTreeMap::new()).is_none() {
            return Some("does not support the admin requests that this fault needs");
        }
        let has_messages = target.profile().manner.is_wired || tier == Tier::Namespaces;
        if self.needs == Requirement::Messages && !has_messages {
            return Some("uses TCP, so this fault needs --tier namespaces or `sim`");
        }
        if self.needs == Requirement::Syncs && target.profile().manner.is_wired {
            return Some(
                "communicates over stdin and stdout, and its fsync calls cannot be intercepted",
            );
        }
        if matches!(self.scope, Scope::ProcessDown | Scope::Disk)
            && !target.profile().promised.persistent
        {
            return Some("does not persist its data, so a kill loses data by design");
        }
        None
    }
}

impl Fault {
    /// A description of the fault, such as `kill -9 leader`.
    pub(crate) fn name(&self) -> String {
        self.effect.words.replace("{}", self.victims.label)
    }

    pub(crate) fn nodes_min(&self) -> u32 {
        self.victims.nodes_min.max(self.effect.nodes_min)
    }

    /// Chooses the nodes and acts for the cluster's current state. Returns the reason if the fault
    /// does not apply.
    pub(super) fn resolve(
        &self,
        roster: &Roster,
        rng: &mut SeededRng,
    ) -> Result<ResolvedFault, String> {
        let mut nodes = (self.victims.choose)(roster, rng)?;
        nodes.sort_unstable();
        match &self.effect.kind {
            EffectKind::Each(act) => Ok(roster.resolved_each(nodes, act)),
            EffectKind::Links(rule) => {
                Ok(roster.resolved_each(nodes, |node| Act::Rule(roster.links(node), *rule)))
            }
            EffectKind::Cut(cut) => partition::cut(roster, nodes, *cut),
            EffectKind::Whole(resolve) => resolve(roster, nodes, rng),
        }
    }
}

/// SIGKILL, then a restart with the same disk when the fault ends.
pub(crate) static KILL: Family = Family {
    name: "kill",
    is_default: true,
    scope: Scope::ProcessDown,
    needs: Requirement::Signals,
    faults: &[
        Fault { slug: "kill-leader", victims: LEADER, effect: KILLED },
        Fault { slug: "kill-follower", victims: FOLLOWER, effect: KILLED },
        Fault { slug: "kill-minority", victims: MINORITY, effect: KILLED },
        Fault { slug: "kill-majority", victims: MAJORITY, effect: KILLED },
        Fault { slug: "kill-random", victims: ANYBODY, effect: KILLED },
        Fault { slug: "kill-all", victims: EVERYBODY, effect: KILLED },
    ],
};

const KILLED: Effect = each(1, "kill -9 {}", Act::Kill);

/// SIGSTOP, then SIGCONT when the fault ends. The process does not know that time has passed, so a
/// deposed leader may still act as leader. This models a long GC pause, a stalled disk or a VM
/// migration.
static PAUSE: Family = Family {
    name: "pause",
    is_default: true,
    scope: Scope::ProcessPaused,
    needs: Requirement::Signals,
    faults: &[
        Fault { slug: "pause-leader", victims: LEADER, effect: PAUSED },
        Fault { slug: "pause-follower", victims: FOLLOWER, effect: PAUSED },
        Fault { slug: "pause-minority", victims: MINORITY, effect: PAUSED },
        Fault { slug: "pause-majority", victims: MAJORITY, effect: PAUSED },
        Fault { slug: "pause-followers", victims: FOLLOWERS, effect: PAUSED },
        Fault { slug: "pause-random", victims: ANYBODY, effect: PAUSED },
        Fault { slug: "pause-all", victims: EVERYBODY, effect: PAUSED },
    ],
};

const PAUSED: Effect = each(1, "SIGSTOP {}", Act::Pause);

/// The fewest followers whose loss stops the cluster. The leader remains, but cannot commit.
const FOLLOWERS: NodeSelector = NodeSelector {
    label: "a majority without the leader",
    has_leader: Some(false),
    choose: |roster, rng| roster.followers(roster.nodes.len() / 2 + 1, rng),
    ..MAJORITY
};

/// Degraded connections between servers. Client links are left alone, because a slow client sees
/// fewer anomalies.
static LINK: Family = Family {
    name: "link",
    is_default: false,
    scope: Scope::LinksDegraded,
    needs: Requirement::Proxies,
    faults: &[
        Fault { slug: "link-delay-leader", victims: LEADER, effect: DELAYED },
        Fault { slug: "link-delay-follower", victims: FOLLOWER, effect: DELAYED },
        Fault { slug: "link-slow-leader", victims: LEADER, effect: NARROWED },
        Fault { slug: "link-slow-follower", victims: FOLLOWER, effect: NARROWED },
        Fault { slug: "link-reset-leader", victims: LEADER, effect: RESET },
        Fault { slug: "link-reset-follower", victims: FOLLOWER, effect: RESET },
        Fault { slug: "link-delay-random", victims: ANYBODY, effect: DELAYED },
        Fault { slug: "link-slow-random", victims: ANYBODY, effect: NARROWED },
        Fault { slug: "link-reset-random", victims: ANYBODY, effect: RESET },
    ],
};

/// Gives a round trip of 40 to 120 ms. Elections (300 ms) still succeed, but heartbeats overlap
/// with earlier responses, and messages from an old term arrive in the new one.
const DELAYED: Effect = ruled(
    "delay messages of {}",
    Rule::delayed(Duration::from_millis(20), Duration::from_millis(40)),
);

/// Limits bandwidth so that heartbeats get through but entries queue up.
const NARROWED: Effect = ruled("limit the bandwidth of {}", Rule::throttled(20_000));
const RESET: Effect = ruled("reset connections of {}", Rule::Reset);

/// Loses, duplicates and reorders messages between servers. This needs individual messages or
/// packets: nodes on stdin and stdout, the simulator, or network namespaces. For TCP, the kernel
/// retransmits lost packets.
static LOSS: Family = Family {
    name: "loss",
    is_default: false,
    scope: Scope::LinksDegraded,
    needs: Requirement::Messages,
    faults: &[
        Fault { slug: "loss-leader", victims: LEADER, effect: LOSSY },
        Fault { slug: "loss-follower", victims: FOLLOWER, effect: LOSSY },
        Fault { slug: "loss-random", victims: ANYBODY, effect: LOSSY },
    ],
};

/// At this rate, elections and appends often need a retry but still finish.
const LOSSY: Effect = ruled(
    "drop and duplicate messages of {}",
    Rule::Unreliable { lost_percent: 20, doubled_percent: 20 },
);

/// Membership changes, as when a machine is repaired or replaced. Every fault restores the original
/// membership: the removed node is added as a learner and then promoted.
pub(crate) static MEMBERSHIP: Family = Family {
    name: "membership",
    is_default: false,
    scope: Scope::Members,
    needs: Requirement::Requests,
    faults: &[
        Fault { slug: "membership-remove-follower", victims: FOLLOWER, effect: REMOVED },
        Fault { slug: "membership-remove-leader", victims: LEADER, effect: REMOVED },
        Fault {
            slug: "membership-replace-follower",
            victims: FOLLOWER,
            effect: whole(3, "replace {} with an empty node", |roster, nodes, _| {
                removal(roster, nodes, |node| Act::Admin(AdminOperation::Replace(node)))
            }),
        },
        Fault {
            slug: "membership-cut-off-leader",
            victims: LEADER,
            effect: whole(
                3,
                "isolate {}, and ask it to remove a follower",
                |roster, nodes, rng| {
                    let (leader, node) = (nodes[0], roster.followers(1, rng)?[0]);
                    let ask = Act::Admin(AdminOperation::RemoveUncommitted { leader, node });
                    let resolved = removal(roster, nodes, |_| ask.clone())?;
                    let detail = format!("{} to remove n{node}", resolved.detail);
                    Ok(ResolvedFault {
                        detail,
                        acts: vec![roster.isolate(leader), ask],
                        ..resolved
                    })
                },
            ),
        },
    ],
};

const REMOVED: Effect = whole(3, "remove {}, and add it again", |roster, nodes, _| {
    removal(roster, nodes, |node| Act::Admin(AdminOperation::Remove(node)))
});

/// A fault that removes nodes. It needs at least three voters.
fn removal(
    roster: &Roster,
    nodes: Vec<u32>,
    act: impl Fn(u32) -> Act,
) -> Result<ResolvedFault, String> {
    match roster.nodes.len() {
        few @ 0..3 => Err(format!("there are only {few} voters")),
        _ => Ok(roster.resolved_each(nodes, act)),
    }
}

/// Leadership transfers, as before maintenance.
///
/// A successful transfer changes the leader of a healthy cluster while requests are in flight. The
/// other transfers must fail, because the new leader is isolated or paused. The old leader must
/// then give up and serve again, and the chosen node may act on the transfer much later.
static TRANSFER: Family = Family {
    name: "transfer",
    is_default: false,
    scope: Scope::Leadership,
    needs: Requirement::Requests,
    faults: &[
        Fault {
            slug: "transfer-any",
            victims: LEADER,
            effect: whole(2, "{} transfers leadership", |roster, nodes, _| {
                let acts = vec![Act::Admin(AdminOperation::Transfer(None))];
                Ok(transfer(roster, nodes, "any node", acts))
            }),
        },
        Fault {
            slug: "transfer-follower",
            victims: LEADER,
            effect: whole(
                2,
                "{} transfers leadership to a chosen follower",
                |roster, nodes, rng| {
                    let to = roster.followers(1, rng)?[0];
                    let acts = vec![Act::Admin(AdminOperation::Transfer(Some(to)))];
                    Ok(transfer(roster, nodes, &format!("n{to}"), acts))
                },
            ),
        },
        Fault {
            slug: "transfer-paused",
            victims: FOLLOWER,
            effect: whole(
                3,
                "leadership transfer to a paused follower, which must fail",
                |roster, nodes, _| Ok(failing_transfer(roster, nodes[0], Act::Pause(nodes[0]))),
            ),
        },
        Fault {
            slug: "transfer-cut-off",
            victims: FOLLOWER,
            effect: whole(
                3,
                "leadership transfer to an isolated follower, which must fail",
                |roster, nodes, _| Ok(failing_transfer(roster, nodes[0], roster.isolate(nodes[0]))),
            ),
        },
    ],
};

fn transfer(roster: &Roster, nodes: Vec<u32>, to: &str, acts: Vec<Act>) -> ResolvedFault {
    let leader = roster.leader.map_or_else(String::new, |(leader, _)| roster.describe(leader));
    ResolvedFault { detail: format!("{leader} to {to}"), ..roster.resolved(nodes, acts) }
}

/// A transfer that must fail. `keeps` runs first and prevents the follower from taking over.
fn failing_transfer(roster: &Roster, to: u32, keeps: Act) -> ResolvedFault {
    let acts = vec![keeps, Act::Admin(AdminOperation::FailTransfer(to))];
    transfer(roster, vec![to], &format!("n{to}"), acts)
}

/// Restarts nodes with a second server build, so that two versions run side by side as in a rolling
/// upgrade. A node that is hit again returns to the first build.
pub(crate) static SWAP: Family = Family {
    name: "swap",
    is_default: false,
    scope: Scope::ProcessDown,
    needs: Requirement::OtherBuild,
    faults: &[
        Fault { slug: "swap-leader", victims: LEADER, effect: SWAPPED },
        Fault { slug: "swap-follower", victims: FOLLOWER, effect: SWAPPED },
        Fault { slug: "swap-random", victims: ANYBODY, effect: SWAPPED },
        Fault {
            slug: SWAP_NEXT,
            victims: NodeSelector {
                label: "the next node",
                // In a written plan, one such fault per node upgrades the cluster, and a second
                // round downgrades it.
                aim: Targeting::ManualOnly,
                choose: |roster, _| {
                    let next = roster.next_swap.or(roster.nodes.first().copied());
                    Ok(vec![next.ok_or("the cluster has no voters")?])
                },
                ..ANYBODY
            },
            effect: SWAPPED,
        },
    ],
};

/// The fault of a rolling upgrade.
pub(crate) const SWAP_NEXT: &str = "swap-next";

const SWAPPED: Effect = each(2, "restart {} with the other build", Act::Swap);

/// Power loss: a kill that also discards unsynced writes. This is the only fault that shows whether
/// a server waits for fsync.
static POWER: Family = Family {
    name: "power",
    is_default: false,
    scope: Scope::ProcessDown,
    needs: Requirement::Disks,
    faults: &[
        Fault { slug: "power-leader", victims: LEADER, effect: WITHOUT_POWER },
        Fault { slug: "power-follower", victims: FOLLOWER, effect: WITHOUT_POWER },
        Fault { slug: "power-minority", victims: MINORITY, effect: WITHOUT_POWER },
        Fault { slug: "power-majority", victims: MAJORITY, effect: WITHOUT_POWER },
        Fault {
            slug: "power-cluster",
            victims: NodeSelector {
                aim: Targeting::ByRole,
                has_leader: Some(true),
                choose: |roster, _| roster.leader().map(|_| roster.nodes.clone()),
                ..EVERYBODY
            },
            effect: WITHOUT_POWER,
        },
        Fault { slug: "power-random", victims: ANYBODY, effect: WITHOUT_POWER },
        Fault {
            slug: "power-all",
            victims: NodeSelector { aim: Targeting::Random, ..EVERYBODY },
            effect: WITHOUT_POWER,
        },
        Fault {
            slug: POWER_STRICT,
            victims: EVERYBODY,
            effect: Effect {
                words: "power loss of {}, with strict POSIX directory durability",
                ..WITHOUT_POWER
            },
        },
    ],
};

/// In a plan with this fault, a directory entry is durable only after its directory is synced,
/// which is all that POSIX guarantees.
pub(crate) const POWER_STRICT: &str = "power-strict";

const WITHOUT_POWER: Effect = whole(1, "power loss of {}", |roster, nodes, rng| {
    let left = [LossKind::Nothing, LossKind::Nothing, LossKind::TornWrite, LossKind::FailedSync]
        [rng.index(4)];
    Ok(roster.resolved_each(nodes, |node| Act::CutPower(node, left)))
});

/// Disk faults that every correct server survives: either the lost data was never acknowledged, or
/// the server got an error.
static DISK: Family = Family {
    name: "disk",
    is_default: false,
    scope: Scope::Disk,
    needs: Requirement::Syncs,
    faults: &[
        Fault { slug: "disk-torn-leader", victims: LEADER, effect: TORN },
        Fault { slug: "disk-torn-follower", victims: FOLLOWER, effect: TORN },
        Fault { slug: "disk-torn-random", victims: ANYBODY, effect: TORN },
        Fault { slug: "disk-fails-leader", victims: LEADER, effect: FAILING },
        Fault { slug: "disk-fails-follower", victims: FOLLOWER, effect: FAILING },
        Fault { slug: "disk-fails-random", victims: ANYBODY, effect: FAILING },
        Fault { slug: "disk-full-leader", victims: LEADER, effect: FULL },
        Fault { slug: "disk-full-follower", victims: FOLLOWER, effect: FULL },
        Fault { slug: "disk-full-random", victims: ANYBODY, effect: FULL },
        Fault { slug: "disk-slow-leader", victims: LEADER, effect: SLOW },
        Fault { slug: "disk-slow-follower", victims: FOLLOWER, effect: SLOW },
        Fault { slug: "disk-slow-followers", victims: FOLLOWERS, effect: SLOW },
        Fault { slug: "disk-slow-random", victims: ANYBODY, effect: SLOW },
    ],
};

const TORN: Effect = each(1, "tear a write of {}", |node| Act::Disk(node, DiskFault::Torn));
const FAILING: Effect =
    each(1, "fail fsync on {} with EIO", |node| Act::Disk(node, DiskFault::Fails(Errno::EIO)));
const FULL: Effect = each(1, "fail fsync on {} with ENOSPC", |node| {
    Act::Disk(node, DiskFault::Fails(Errno::ENOSPC))
});
const SLOW: Effect = each(1, "slow down fsync on {}", |node| Act::Disk(node, DiskFault::Slow));

/// Silent corruption of synced data while a node is down. A correct server refuses to use the data.
/// Truncation is different: a node cannot detect that the end of its log is gone, and Raft itself
/// can then lose entries.
static CORRUPTION: Family = Family {
    name: "corruption",
    is_default: false,
    scope: Scope::Disk,
    needs: Requirement::Signals,
    faults: &[
        Fault { slug: "corruption-flip-leader", victims: LEADER, effect: FLIPPED },
        Fault { slug: "corruption-flip-follower", victims: FOLLOWER, effect: FLIPPED },
        Fault { slug: "corruption-flip-random", victims: ANYBODY, effect: FLIPPED },
        Fault {
            slug: "corruption-cut-random",
            victims: NodeSelector { aim: Targeting::ManualOnly, ..ANYBODY },
            effect: each(1, "truncate the data on the disk of {}", |node| {
                Act::Disk(node, DiskFault::Truncated)
            }),
        },
    ],
};

const FLIPPED: Effect =
    each(1, "corrupt a byte on the disk of {}", |node| Act::Disk(node, DiskFault::Flipped));

/// Clock skew: the wall clock jumps or runs at the wrong speed until the fault ends, as with a bad
/// time server or a VM migration. Raft is unaffected, but a server that measures time with the wall
/// clock can lose its guarantees. Only clock readings change; timers and sleeps keep their real
/// length.
static CLOCK: Family = Family {
    name: "clock",
    is_default: false,
    scope: Scope::Clock,
    needs: Requirement::Clocks,
    faults: &[
        Fault { slug: "clock-jump-leader", victims: LEADER, effect: JUMPED },
        Fault { slug: "clock-jump-follower", victims: FOLLOWER, effect: JUMPED },
        Fault { slug: "clock-jump-minority", victims: MINORITY, effect: JUMPED },
        Fault { slug: "clock-jump-random", victims: ANYBODY, effect: JUMPED },
        Fault { slug: "clock-speed-leader", victims: LEADER, effect: SPED },
        Fault { slug: "clock-speed-follower", victims: FOLLOWER, effect: SPED },
        Fault { slug: "clock-speed-random", victims: ANYBODY, effect: SPED },
        Fault {
            slug: "clock-leap-one",
            victims: NodeSelector { aim: Targeting::ManualOnly, ..ANYBODY },
            effect: LEAPT,
        },
        Fault { slug: "clock-leap-all", victims: EVERYBODY, effect: LEAPT },
    ],
};

/// Shorter than an election, longer than an election, longer than most leases, and longer than most
/// sessions.
const JUMPS_MS: [i64; 4] = [250, 3_000, 60_000, 3_600_000];
const SPEEDS_PERCENT: [u32; 4] = [50, 90, 110, 200];
const LEAPS_MS: [u32; 3] = [250, 3_000, 60_000];

const JUMPED: Effect = whole(1, "the wall clock of {} jumps", |roster, nodes, rng| {
    let way = if rng.one_in(2) { 1 } else { -1 };
    warped(roster, nodes, ClockChange::Jump(way * pick_one(&JUMPS_MS, rng)))
});

const SPED: Effect =
    whole(1, "the wall clock of {} runs at the wrong speed", |roster, nodes, rng| {
        warped(roster, nodes, ClockChange::Speed(pick_one(&SPEEDS_PERCENT, rng)))
    });

/// Models a VM that resumes. Servers may assume that the monotonic clock does not leap, so only
/// hand-written plans use this.
const LEAPT: Effect = whole(1, "the monotonic clock of {} leaps ahead", |roster, nodes, rng| {
    warped(roster, nodes, ClockChange::Leap(pick_one(&LEAPS_MS, rng)))
});

fn warped(roster: &Roster, nodes: Vec<u32>, warp: ClockChange) -> Result<ResolvedFault, String> {
    Ok(roster.resolved_each(nodes, |node| Act::Clock(node, warp)))
}

fn pick_one<T: Copy>(choices: &[T], rng: &mut SeededRng) -> T {
    choices[rng.index(choices.len())]
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use whitewater_target::{BUNDLED, ServerBuild, by_name};

    use super::*;
    use crate::proxy::Endpoint;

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
        }
    }

    fn resolve(slug: &str, roster: &Roster, seed: u64) -> Result<ResolvedFault, String> {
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
    fn only_supported_families_are_offered() {
        let target = |name: &str| by_name(name, &ServerBuild::default()).unwrap();
        let has = |target: &dyn Target, other, name: &str| {
            supported_families(target, other, Tier::Auto).iter().any(|family| family == name)
        };
        let (ours, etcd) = (target(BUNDLED), target("etcd"));
        assert!(has(&*ours, false, "membership") && !has(&*etcd, false, "membership"));
        assert!(has(&*ours, true, "swap") && !has(&*ours, false, "swap"));
        assert!(has(&*etcd, false, "kill") && !has(&*etcd, false, "loss"));
        assert!(unsupported_reason("loss", &*etcd, Tier::Namespaces).is_none());
    }

    /// Membership changes can leave fewer voters than the plan expected.
    #[test]
    fn every_fault_finds_a_target_with_few_voters() {
        for ((family, fault), voters, seed) in
            faults().flat_map(|it| (2..=7).flat_map(move |n| (0..20).map(move |s| (it, n, s))))
        {
            let what = format!("{} of {voters} voters", fault.slug);
            let resolved = match resolve(fault.slug, &roster(voters), seed) {
                Ok(resolved) => resolved,
                Err(reason) => {
                    assert!(voters < 3 && family.scope == Scope::Members, "{what}: {reason}");
                    continue;
                }
            };
            assert!(!resolved.nodes.is_empty() && !resolved.acts.is_empty(), "{what}");
            let has_far_side = resolved.nodes.len() < voters as usize;
            assert!(has_far_side || family.scope != Scope::LinksCut, "{what}");
        }
    }

    #[test]
    fn every_family_can_hit_and_spare_a_leader_of_three_nodes() {
        for (family, is_match) in FAMILIES.iter().flat_map(|it| [(it, true), (it, false)]) {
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
        let is_hit_twice = |struck: &[u32]| {
            let roster = Roster { faulted: struck.to_vec(), ..roster(5) };
            (0..20).any(|pick| {
                struck.contains(&resolve("pause-follower", &roster, pick).unwrap().nodes[0])
            })
        };
        assert!(!is_hit_twice(&[1]) && is_hit_twice(&[1, 3]));
    }

    #[test]
    fn link_faults_affect_both_directions_of_one_node_only() {
        for fault in LINK.faults {
            let resolved = resolve(fault.slug, &roster(3), 1).unwrap();
            let (ways, struck) = (resolved.acts[0].links(), Endpoint::Node(resolved.nodes[0]));
            assert_eq!(ways.len(), 4);
            assert!(ways.iter().all(|(from, to)| *from == struck || *to == struck));
        }
    }

    fn partition(slug: &str) -> (ResolvedFault, BTreeSet<DirectedLink>) {
        let resolved = resolve(&format!("partition-{slug}"), &roster(5), 3).unwrap();
        let [Act::Rule(pairs, Rule::Block)] = resolved.acts.as_slice() else {
            panic!("{resolved:?}")
        };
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
    fn the_leader_is_on_the_side_the_name_says() {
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
    fn two_voters_are_too_few_to_lose_one() {
        for fault in MEMBERSHIP.faults {
            let refused = resolve(fault.slug, &roster(2), 1).unwrap_err();
            assert_eq!(refused, "there are only 2 voters");
        }
    }

    #[test]
    fn a_failing_transfer_disables_the_follower_first() {
        for (slug, to) in [("transfer-any", false), ("transfer-follower", true)] {
            let resolved = resolve(slug, &roster(3), 1).unwrap();
            let [Act::Admin(AdminOperation::Transfer(target))] = resolved.acts[..] else {
                panic!()
            };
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
        let four =
            Roster { nodes: vec![1, 2, 3, 5], clients: 20, leader: Some((5, 7)), ..roster(5) };
        let detail = resolve("partition-leader-with-clients", &four, 1).unwrap().detail;
        assert!(detail.ends_with("c19 | n1 n2 n3"), "{detail}");
    }
}
