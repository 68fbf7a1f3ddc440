//! What the examinations of a cluster have measured. The `health` check compares each with the first one.

use serde::{Deserialize, Serialize};

use super::vitals::Sign;

/// One period of an examination. It ends at the time of its event.
///
/// A period that looks worse than the reference is followed by another of its kind, until one does not or
/// `within_ms` has passed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Examined {
    /// The number of the examination. Number 0 is the reference, before the faults.
    pub round: u32,
    /// The start of the period.
    pub from_ns: u64,
    /// The time that the target allows for a recovery.
    pub within_ms: u64,
    /// Whether the clock was virtual, so that the machine's load cannot have affected the result.
    pub is_deterministic: bool,
    /// The result.
    #[serde(flatten)]
    pub measurement: Measurement,
}

/// What one period has shown. A time is that of a sample in `vitals.jsonl`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "measured", rename_all = "kebab-case")]
pub enum Measurement {
    /// The latency of writes under the usual load.
    Speed(Speed),
    /// The clients were stopped between these two samples.
    Idle {
        /// Their times.
        samples_ns: (u64, u64),
    },
    /// Nobody asked for another leader.
    Elections {
        /// How often the leader changed anyway.
        count: u64,
    },
    /// The leader was asked to transfer its leadership.
    Transfer {
        /// The successor.
        node: u32,
        /// Whether that became leader, and a write then succeeded.
        has_led: bool,
    },
    /// A membership change that had worked earlier was requested again.
    Change {
        /// The id of the fault that requested it.
        fault: u32,
    },
    /// The load was heavy between these two samples, because a node had not taken a snapshot for long.
    Compaction {
        /// That node.
        node: u32,
        /// The times of the samples.
        samples_ns: (u64, u64),
    },
    /// A fault was repeated, because something had grown during it.
    Repetitions(Repetitions),
}

/// The latencies of some acknowledged writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Speed {
    /// Their number.
    pub writes: u64,
    /// A quarter of them took at most this long.
    pub quartile_ns: u64,
    /// Half of them took at most this long.
    pub median_ns: u64,
}

/// The samples around the repetitions of one fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repetitions {
    /// What had grown.
    pub sign: Sign,
    /// The id of the fault that was repeated.
    pub fault: u32,
    /// The sample before the first repetition, and the one after each.
    pub samples_ns: Vec<u64>,
    /// If something kept growing: the sample after a period with the same load but no fault.
    pub control_ns: Option<u64>,
    /// In that case, the sample after the cluster had then been idle.
    pub rested_ns: Option<u64>,
}
