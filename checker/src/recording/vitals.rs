//! The format of `vitals.jsonl`: what each node holds and does, measured from outside at short intervals.

use serde::{Deserialize, Serialize};

/// One sample of a running node. A field is `None` if the run cannot measure it, for example on another host.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Vitals {
    /// The node's number.
    pub node: u32,
    /// The same for all nodes that were sampled together.
    pub time_ns: u64,
    /// How often the node has been started.
    pub boot: u64,
    /// The open file descriptors of all its processes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub descriptors: Option<u64>,
    /// The connections that the workload's clients have open to it. They explain some descriptors and threads.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clients: Option<u64>,
    /// The threads of all its processes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub threads: Option<u64>,
    /// Their resident memory, without mapped files.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<u64>,
    /// The length of all files in its data folder.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_bytes: Option<u64>,
    /// What its current processes have passed to `write`: for files, pipes and some sockets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub written_bytes: Option<u64>,
    /// Its syncs since the start of the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub syncs: Option<u64>,
    /// What it has sent to its peers since the start of the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sent_bytes: Option<u64>,
    /// The lines of its log since the start of the run.
    pub log_lines: u64,
    /// The commit index in its latest status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub commit: Option<u64>,
    /// The snapshot index in its latest status. It is `None` until that is above 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot_index: Option<u64>,
}

/// A field of [`Vitals`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[expect(missing_docs, reason = "the fields have it")]
pub enum Sign {
    Descriptors,
    Threads,
    Memory,
    Data,
    Written,
    Syncs,
    Sent,
    LogLines,
}

impl Sign {
    /// All signs, in the order in which they are shown.
    pub const ALL: [Sign; 8] = [
        Sign::Descriptors,
        Sign::Threads,
        Sign::Memory,
        Sign::Data,
        Sign::Written,
        Sign::Syncs,
        Sign::Sent,
        Sign::LogLines,
    ];

    /// Its value in a sample.
    pub fn of(self, sample: &Vitals) -> Option<u64> {
        match self {
            Sign::Descriptors => sample.descriptors,
            Sign::Threads => sample.threads,
            Sign::Memory => sample.memory_bytes,
            Sign::Data => sample.data_bytes,
            Sign::Written => sample.written_bytes,
            Sign::Syncs => sample.syncs,
            Sign::Sent => sample.sent_bytes,
            Sign::LogLines => Some(sample.log_lines),
        }
    }

    /// Whether it counts work that was done. The others are amounts that a node holds.
    pub fn is_counter(self) -> bool {
        matches!(self, Sign::Written | Sign::Syncs | Sign::Sent | Sign::LogLines)
    }

    /// A noun for reports.
    pub fn words(self) -> &'static str {
        match self {
            Sign::Descriptors => "open descriptors",
            Sign::Threads => "threads",
            Sign::Memory => "memory",
            Sign::Data => "data on disk",
            Sign::Written => "bytes written",
            Sign::Syncs => "syncs",
            Sign::Sent => "traffic to peers",
            Sign::LogLines => "log lines",
        }
    }

    /// Formats a value, such as `1,204` or `3.5 MiB`.
    pub fn format(self, value: f64) -> String {
        let is_bytes = matches!(self, Sign::Memory | Sign::Data | Sign::Written | Sign::Sent);
        let (scale, unit) = match value {
            _ if !is_bytes => (1.0, ""),
            ..1024.0 => (1.0, " B"),
            ..1_048_576.0 => (1024.0, " KiB"),
            _ => (1_048_576.0, " MiB"),
        };
        match value / scale {
            scaled if scaled.fract() == 0.0 || scaled >= 100.0 => {
                whitewater_history::internal::grouped(scaled.round() as u64) + unit
            }
            scaled if scaled < 1.0 => format!("{scaled:.2}{unit}"),
            scaled => format!("{scaled:.1}{unit}"),
        }
    }
}

/// The samples of each process of each node, in time order.
pub fn by_process(series: &[Vitals]) -> Vec<Vec<&Vitals>> {
    let mut all = std::collections::BTreeMap::<_, Vec<_>>::new();
    series.iter().for_each(|it| all.entry((it.node, it.boot)).or_default().push(it));
    all.into_values().collect()
}

/// The samples that were taken at this time.
pub fn sampled_at(series: &[Vitals], time_ns: u64) -> &[Vitals] {
    let later = &series[series.partition_point(|it| it.time_ns < time_ns)..];
    &later[..later.partition_point(|it| it.time_ns == time_ns)]
}
