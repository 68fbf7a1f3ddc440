//! Faults of the nodes' clocks.

use whitewater_processes::ClockChange;

use super::*;

/// Clock skew: the wall clock jumps or runs at the wrong speed until the fault ends, as with a bad
/// time server or a VM migration. Raft is unaffected, but a server that measures time with the wall
/// clock can lose its guarantees. Only clock readings change; timers and sleeps keep their real
/// length.
///
/// Evidence of its effect: the time that the node reads.
pub(super) static CLOCK: Family = Family {
    name: "clock",
    is_default: false,
    scope: Scope::Clock,
    needs: Requirement::Clocks,
    faults: &[
        Fault { slug: "clock-jump-leader", victims: LEADER, effect: JUMPED },
        Fault { slug: "clock-jump-follower", victims: FOLLOWER, effect: JUMPED },
        Fault { slug: "clock-jump-minority", victims: MINORITY, effect: JUMPED },
        Fault { slug: "clock-jump-random", victims: ANYBODY, effect: JUMPED },
        Fault { slug: "clock-jump-back", victims: BY_ROLES, effect: SET_BACK },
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
    warped(roster, nodes, ClockChange::Jump(way * rng.choose(&JUMPS_MS)))
});

/// Extends a lease by more than an election.
const SET_BACK: Effect = whole(1, "the wall clock of {} jumps back", |roster, nodes, rng| {
    warped(roster, nodes, ClockChange::Jump(-rng.choose(&JUMPS_MS[2..])))
});

const SPED: Effect =
    whole(1, "the wall clock of {} runs at the wrong speed", |roster, nodes, rng| {
        warped(roster, nodes, ClockChange::Speed(rng.choose(&SPEEDS_PERCENT)))
    });

/// Models a VM that resumes. Servers may assume that the monotonic clock does not leap, so only
/// hand-written plans use this.
const LEAPT: Effect = whole(1, "the monotonic clock of {} leaps ahead", |roster, nodes, rng| {
    warped(roster, nodes, ClockChange::Leap(rng.choose(&LEAPS_MS)))
});

fn warped(
    roster: &Roster,
    nodes: Vec<u32>,
    warp: ClockChange,
) -> Result<ResolvedFault, SkipReason> {
    Ok(roster.resolved_each(nodes, |node| Act::Clock(node, warp)))
}
