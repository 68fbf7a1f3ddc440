//! Faults that kill, pause or replace server processes.

use super::*;

/// SIGKILL, then a restart with the same disk when the fault ends.
///
/// Evidence of its effect: the exit, and the restarted node responding.
pub static KILL: Family = Family {
    name: "kill",
    is_default: true,
    scope: Scope::ProcessDown,
    needs: Requirement::Signals,
    faults: &[
        Fault { slug: "kill-leader", victims: LEADER, effect: KILLED },
        Fault { slug: "kill-follower", victims: FOLLOWER, effect: KILLED },
        Fault { slug: "kill-minority", victims: MINORITY, effect: KILLED },
        Fault { slug: "kill-majority", victims: MAJORITY, effect: KILLED },
        Fault { slug: "kill-healthy", victims: HEALTHY_NODES, effect: KILLED },
        Fault { slug: "kill-healthy-follower", victims: HEALTHY_FOLLOWER, effect: KILLED },
        Fault { slug: "kill-healthy-followers", victims: HEALTHY_FOLLOWERS, effect: KILLED },
        Fault { slug: "kill-random-majority", victims: RANDOM_MAJORITY, effect: KILLED },
        Fault { slug: PLAIN_KILL, victims: ANYBODY, effect: KILLED },
        Fault { slug: "kill-all", victims: EVERYBODY, effect: KILLED },
        Fault {
            slug: effects::TERMINATE,
            victims: BY_ROLES,
            effect: each(1, "ask {} to stop", Act::Terminate),
        },
    ],
};

const KILLED: Effect = each(1, "kill -9 {}", Act::Kill);

/// SIGSTOP, then SIGCONT when the fault ends. The process does not know that time has passed, so a
/// deposed leader may still act as leader. This models a long GC pause, a stalled disk or a VM
/// migration.
///
/// Evidence of its effect: every process of the node is stopped.
pub(super) static PAUSE: Family = Family {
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
        Fault { slug: PLAIN_PAUSE, victims: ANYBODY, effect: PAUSED },
        Fault { slug: "pause-all", victims: EVERYBODY, effect: PAUSED },
    ],
};

const PAUSED: Effect = each(1, "SIGSTOP {}", Act::Pause);

/// Restarts nodes with a second server build, so that two versions run side by side as in a rolling
/// upgrade. A node that is hit again returns to the first build.
///
/// It needs `--other-server`. Evidence of its effect: the binary that is running.
pub static SWAP: Family = Family {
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
                    Ok(vec![next.ok_or(SkipReason::NoVoters)?])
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

/// The slugs of a kill and a pause without a role.
pub const PLAIN_KILL: &str = "kill-random";
pub const PLAIN_PAUSE: &str = "pause-random";
