//! Faults that degrade the links between nodes without cutting them.

use std::time::Duration;

use super::*;

/// Degraded connections between servers. Client links are left alone, because a slow client sees
/// fewer anomalies.
///
/// Evidence of its effect: the proxies' counters.
pub(crate) static LINK: Family = Family {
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
        Fault { slug: effects::STALL, victims: BY_ROLES, effect: STALLED },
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

/// What counts as a large transfer. Some servers send a snapshot in one piece, and others in small chunks.
const STALL_BYTES: [usize; 3] = [1 << 10, 4 << 10, 16 << 10];

const STALLED: Effect = whole(2, "stall large transfers to and from {}", |roster, nodes, rng| {
    let rule = Rule::Stall { after_bytes: rng.choose(&STALL_BYTES) };
    Ok(roster.resolved_each(nodes, |node| Act::Rule(roster.links(node), rule)))
});

/// Loses, duplicates and reorders messages between servers. This needs individual messages or
/// packets: nodes on stdin and stdout, the simulator, or network namespaces. For TCP, the kernel
/// retransmits lost packets.
///
/// A fifth of the packets is lost, and a fifth is duplicated. Evidence of its effect: dropped and duplicated
/// packets.
pub(super) static LOSS: Family = Family {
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
