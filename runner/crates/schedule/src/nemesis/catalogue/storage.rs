//! Faults of the nodes' disks: power loss, I/O errors, corruption and the loss of a whole disk.

use std::time::Duration;

use nix::errno::Errno;
use whitewater_disk::{FailingCall, LossKind};

use super::*;
use crate::cluster::DiskFault;

/// Power loss: a kill that also discards unsynced writes. This is the only fault that shows whether
/// a server waits for fsync.
///
/// Evidence of its effect: as for `kill`, plus the unsynced data lost from each file.
pub(super) static POWER: Family = Family {
    name: "power",
    is_default: false,
    scope: Scope::ProcessDown,
    needs: Requirement::Disks,
    faults: &[
        Fault { slug: "power-leader", victims: LEADER, effect: WITHOUT_POWER },
        Fault { slug: "power-follower", victims: FOLLOWER, effect: WITHOUT_POWER },
        Fault { slug: "power-healthy-follower", victims: HEALTHY_FOLLOWER, effect: WITHOUT_POWER },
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
pub const POWER_STRICT: &str = "power-strict";

const WITHOUT_POWER: Effect = whole(1, "power loss of {}", |roster, nodes, rng| {
    let left = [LossKind::Nothing, LossKind::Nothing, LossKind::TornWrite, LossKind::FailedSync]
        [rng.index(4)];
    Ok(roster.resolved_each(nodes, |node| Act::CutPower(node, left)))
});

/// Disk faults that every correct server survives: either the lost data was never acknowledged, or
/// the server got an error.
///
/// Evidence of its effect: the affected calls and the surviving sectors.
pub(crate) static DISK: Family = Family {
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
        Fault {
            slug: "disk-hang",
            victims: BY_ROLES,
            effect: each(1, "hang the disk of {}", |node| Act::Disk(node, DiskFault::Hangs)),
        },
        Fault {
            slug: effects::HALT,
            victims: BY_ROLES,
            effect: each(1, "halt a thread of {} in a file call", |node| {
                Act::Disk(node, DiskFault::HaltsThread)
            }),
        },
    ],
};

const TORN: Effect = each(1, "tear a write of {}", |node| Act::Disk(node, DiskFault::Torn));
const FAILING: Effect =
    each(1, "fail fsync on {} with EIO", |node| Act::Disk(node, DiskFault::Fails(Errno::EIO)));
const FULL: Effect = each(1, "fail fsync on {} with ENOSPC", |node| {
    Act::Disk(node, DiskFault::Fails(Errno::ENOSPC))
});
const SLOW: Effect = each(1, "slow down fsync on {}", |node| {
    Act::Disk(node, DiskFault::Slow(Duration::from_millis(100)))
});

/// Errors that pass: one call fails, or the disk is full for a while, and the node keeps running. Some correct servers then wait for their operator.
///
/// Evidence of its effect: the call and its file.
pub(super) static IO: Family = Family {
    name: "io",
    is_default: false,
    scope: Scope::Disk,
    needs: Requirement::Disks,
    faults: &[
        Fault { slug: "io-write-leader", victims: LEADER, effect: FAILED_WRITE },
        Fault { slug: "io-write-follower", victims: FOLLOWER, effect: FAILED_WRITE },
        Fault { slug: "io-write-random", victims: ANYBODY, effect: FAILED_WRITE },
        Fault {
            slug: "io-sync",
            victims: BY_ROLES,
            effect: each(1, "fail one fsync on {}", |node| fail_once(node, FailingCall::Sync)),
        },
        Fault {
            slug: "io-step",
            victims: BY_ROLES,
            effect: each(1, "fail one file operation on {}", |node| {
                fail_once(node, FailingCall::Step)
            }),
        },
        Fault {
            slug: "io-full",
            victims: BY_ROLES,
            effect: each(1, "keep the disk of {} full", |node| Act::Disk(node, DiskFault::Full)),
        },
        Fault {
            slug: "io-read",
            victims: BY_ROLES,
            effect: each(1, "fail one read on {}", |node| fail_once(node, FailingCall::Read)),
        },
    ],
};

const FAILED_WRITE: Effect =
    each(1, "fail one write on {}", |node| fail_once(node, FailingCall::Write));

fn fail_once(node: u32, call: FailingCall) -> Act {
    Act::Disk(node, DiskFault::FailsOnce(call))
}

/// Silent corruption of synced data while a node is down. A correct server refuses to use the data.
/// Truncation is different: a node cannot detect that the end of its log is gone, and Raft itself
/// can then lose entries.
///
/// Evidence of its effect: the server's reaction.
pub(super) static CORRUPTION: Family = Family {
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

/// A member loses its disk, and is restarted without having been removed. It has forgotten its votes and its
/// acknowledgements, which Raft tolerates only if every other node has all entries.
///
/// Evidence of its effect: as for `kill`, and the emptied folder.
pub(super) static ERASE: Family = Family {
    name: "erase",
    is_default: false,
    scope: Scope::ProcessDown,
    needs: Requirement::Signals,
    faults: &[
        Fault {
            slug: "erase-follower",
            victims: NodeSelector { nodes_min: 3, ..FOLLOWER },
            effect: ERASED,
        },
        Fault { slug: effects::ERASE_ANY, victims: BY_ROLES, effect: ERASED },
    ],
};

const ERASED: Effect = each(3, "erase the disk of {}", Act::Erase);
