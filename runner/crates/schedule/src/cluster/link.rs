//! The ends of a link, the rules for its traffic, and counters of their effects.

use std::fmt;
use std::time::Duration;

/// An endpoint of network traffic.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Endpoint {
    /// A server, numbered from 1.
    Node(u32),
    /// A client, numbered from 0.
    Client(u32),
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Endpoint::Node(number) => write!(f, "n{number}"),
            Endpoint::Client(number) => write!(f, "c{number}"),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Rule {
    #[default]
    Pass,
    /// Nothing is delivered. Connections stall, as they do when packets are lost. Connections that
    /// were open during the block are reset when it ends, so that no old data arrives late.
    Block,
    /// Nothing is delivered until the rule ends, and then everything arrives in order. Connections
    /// stay open, as they do if TCP is still retransmitting when an outage ends.
    Hold,
    /// A connection is held in the middle of a burst, once this much of it has passed. Other
    /// connections go on. Packets and Maelstrom messages are not affected.
    Stall { after_bytes: usize },
    /// Existing and new connections are reset.
    Reset,
    Slow {
        /// The minimum delay.
        delay: Duration,
        /// The maximum extra delay, chosen at random for each piece of data. A byte stream keeps
        /// its order.
        jitter: Duration,
        /// The bandwidth limit, applied before the delay. It must not be 0. `None` means unlimited.
        bytes_per_s: Option<u64>,
    },
    /// Some messages are dropped, and some are delivered again later. A byte stream is not
    /// affected, because TCP would retransmit lost data.
    Unreliable { lost_percent: u8, doubled_percent: u8 },
}

impl Rule {
    /// Delays traffic by `delay` plus up to `jitter`.
    pub const fn delayed(delay: Duration, jitter: Duration) -> Rule {
        Rule::Slow { delay, jitter, bytes_per_s: None }
    }

    /// Limits the bandwidth. The limit must not be 0.
    pub const fn throttled(bytes_per_s: u64) -> Rule {
        let none = Duration::ZERO;
        Rule::Slow { delay: none, jitter: none, bytes_per_s: Some(bytes_per_s) }
    }

    /// Combines two rules. Traffic is stopped if either rule stops it. Two slow rules act like two
    /// slow links in series.
    pub fn and(self, other: Rule) -> Rule {
        match (self, other) {
            (Rule::Block, _) | (_, Rule::Block) => Rule::Block,
            (Rule::Hold, _) | (_, Rule::Hold) => Rule::Hold,
            (Rule::Reset, _) | (_, Rule::Reset) => Rule::Reset,
            (rule @ Rule::Stall { .. }, _) | (_, rule @ Rule::Stall { .. }) => rule,
            (Rule::Pass, rule) | (rule, Rule::Pass) => rule,
            (rule @ Rule::Unreliable { .. }, Rule::Unreliable { .. } | Rule::Slow { .. })
            | (Rule::Slow { .. }, rule @ Rule::Unreliable { .. }) => rule,
            (
                Rule::Slow { delay, jitter, bytes_per_s },
                Rule::Slow { delay: more, jitter: wider, bytes_per_s: other },
            ) => Rule::Slow {
                delay: delay + more,
                jitter: jitter + wider,
                bytes_per_s: bytes_per_s.into_iter().chain(other).min(),
            },
        }
    }
}

/// Counts the traffic of one direction that rules have affected, in bytes, packets or messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TrafficCounters {
    pub passed: u64,
    pub blocked: u64,
    /// Connections that were stalled by a block, plus each SYN that was dropped.
    pub connections_blocked: u64,
    /// Traffic that was delayed.
    pub slowed: u64,
    /// Traffic that had to wait for the end of a hold.
    pub held: u64,
    /// Connections that were reset, or messages that a reset rule dropped.
    pub reset: u64,
    pub duplicated: u64,
    /// When a rule last affected any traffic, or 0 if none has.
    pub last_ns: u64,
}
