//! Randomized settings for the bundled server, used unless the user specifies any. Each seed gets
//! its own, because bugs hide in code paths that the default settings rarely reach.

use std::ffi::OsString;

use serde::{Deserialize, Serialize};
use whitewater_checker::recording::bounds::LivenessBounds;

use super::error::PlanError;
use crate::rng::Stream;
use crate::timing::Timing;

/// The server settings generated from a seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ServerSettings {
    /// The entries between snapshots. It is small, so that a node that was down needs a snapshot.
    snapshot_entries: u64,
    /// Each successive node multiplies that interval by this factor, cycling after [`INTERVALS`]
    /// nodes. A node with a long log then returns with entries that the others have compacted.
    #[serde(default = "once", skip_serializing_if = "is_once")]
    snapshot_entries_times: u64,
    /// The snapshot chunk size. It is small, so that a snapshot takes many chunks.
    pub snapshot_chunk_bytes: u64,
    /// The log segment size. It is small, so that a new segment starts within seconds. `None` means
    /// the default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub segment_bytes: Option<u64>,
    /// The minimum election timeout.
    #[serde(default = "usual_min_ms", skip_serializing_if = "is_usual_min")]
    pub election_timeout_min_ms: u64,
    /// The maximum election timeout. The closer it is to the minimum, the more often votes are
    /// split.
    pub election_timeout_max_ms: u64,
    #[serde(default, skip_serializing_if = "Elections::is_usual")]
    pub elections: Elections,
}

/// The protections against disruptive elections. Safety does not depend on them, but they hide
/// voting bugs, because few candidates get as far as a real vote.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "cli", derive(clap::ValueEnum))]
#[serde(rename_all = "kebab-case")]
pub enum Elections {
    /// Pre-vote and CheckQuorum: no node votes during a leader's lease, and a leader without a
    /// quorum steps down
    #[default]
    PreVote,
    /// CheckQuorum and leases, without pre-vote
    CheckQuorum,
    /// Neither, as in Figure 2 of the Raft paper
    Plain,
}

impl Elections {
    pub fn has_pre_vote(self) -> bool {
        self == Self::PreVote
    }

    pub fn checks_quorum(self) -> bool {
        self != Self::Plain
    }

    fn is_usual(&self) -> bool {
        *self == Self::default()
    }
}

/// The environment variable that selects [`Elections`].
pub const ELECTIONS: &str = "WHITEWATER_ELECTIONS";
/// The environment variable that sets the log segment size.
pub const SEGMENT_BYTES: &str = "WHITEWATER_SEGMENT_BYTES";
/// The number of different snapshot intervals in one cluster.
const INTERVALS: u32 = 4;
/// The minimum election timeout for plans that do not specify one.
const USUAL_MIN_MS: u64 = 300;
/// The minimum election timeout in generated settings: three heartbeats.
const TIMEOUT_MIN_MS: u64 = 150;

/// The value of `{snapshot_entries}` for a plan that does not state it.
pub(super) fn snapshot_interval(seed: u64) -> u64 {
    100 << Stream::ServerSettings.of(seed).below(4)
}

const fn once() -> u64 {
    1
}

fn is_once(times: &u64) -> bool {
    *times == once()
}

const fn usual_min_ms() -> u64 {
    USUAL_MIN_MS
}

fn is_usual_min(ms: &u64) -> bool {
    *ms == USUAL_MIN_MS
}

impl ServerSettings {
    /// The server's heartbeat interval, which is not randomized.
    pub const HEARTBEAT_MS: u64 = 50;

    /// Generates settings from a seed. Elections take half the default time, so twice as much
    /// happens in a run.
    pub fn from_seed(seed: u64) -> Self {
        let mut rng = Stream::ServerSettings.of(seed);
        Self {
            snapshot_entries: 50 << rng.below(3),
            snapshot_entries_times: 4,
            snapshot_chunk_bytes: 64 << rng.below(5),
            segment_bytes: Some(32 << 10 << rng.below(3)),
            election_timeout_min_ms: TIMEOUT_MIN_MS,
            election_timeout_max_ms: TIMEOUT_MIN_MS * [4, 4, 3][rng.index(3)] / 2,
            elections: match rng.below(8) {
                0 => Elections::Plain,
                1 => Elections::CheckQuorum,
                _ => Elections::PreVote,
            },
        }
    }

    /// Raises the snapshot interval and the chunk size to at least these values.
    pub(super) fn for_data(self, entries: u64, chunk_bytes: u64) -> Self {
        Self {
            snapshot_entries: self.snapshot_entries.max(entries),
            snapshot_chunk_bytes: self.snapshot_chunk_bytes.max(chunk_bytes),
            ..self
        }
    }

    /// Rejects settings that a server would not start with. The simulator has no other validation.
    pub(super) fn validate(self) -> Result<(), PlanError> {
        let (min_ms, max_ms) = (self.election_timeout_min_ms, self.election_timeout_max_ms);
        let limits = [
            ("snapshot_chunk_bytes", Some(self.snapshot_chunk_bytes), 1),
            ("segment_bytes", self.segment_bytes, 4_096),
            ("election_timeout_min_ms", Some(min_ms), 2 * Self::HEARTBEAT_MS),
            ("election_timeout_max_ms", Some(max_ms), min_ms),
        ];
        limits.into_iter().try_for_each(|(field, value, least)| match value {
            Some(value) if value < least => {
                Err(PlanError::ServerSettingTooSmall { field, value, least })
            }
            _ => Ok(()),
        })
    }

    /// The snapshot interval of a node. Nodes are numbered from 1.
    pub fn snapshot_entries(self, node: u32) -> u64 {
        let times = self.snapshot_entries_times.saturating_pow((node - 1) % INTERVALS);
        self.snapshot_entries.saturating_mul(times)
    }

    /// Adjusts the default timing for these settings.
    pub(crate) fn adjust_timing(self, usual: Timing) -> Timing {
        let scaled = |ms: u64| ms * self.election_timeout_min_ms / USUAL_MIN_MS;
        let (election_ms, away_ms) = (scaled(usual.election_ms), scaled(usual.isolation_ms));
        Timing { election_ms, isolation_ms: away_ms, ..usual }
    }

    /// Adjusts the default timing guarantees for these settings.
    pub fn adjust_bounds(self, usual: LivenessBounds) -> LivenessBounds {
        let timeouts_ms = Some((self.election_timeout_min_ms, self.election_timeout_max_ms));
        let undisturbed_ms = usual.undisturbed_ms.map(|it| it.min(self.election_timeout_min_ms));
        let undisturbed_ms = undisturbed_ms.filter(|_| self.elections.has_pre_vote());
        LivenessBounds { timeouts_ms, undisturbed_ms, ..usual }
    }

    /// The server arguments for each node. Larger clusters cycle through them.
    pub fn arguments(self) -> Vec<Vec<OsString>> {
        let of_node = |node: u32| {
            let entries = self.snapshot_entries(node);
            let timeouts = (self.election_timeout_min_ms, self.election_timeout_max_ms);
            let arguments = [
                format!("--snapshot-entries={entries}"),
                format!("--snapshot-chunk-bytes={}", self.snapshot_chunk_bytes),
                format!("--election-timeout={}ms-{}ms", timeouts.0, timeouts.1),
            ];
            arguments.into_iter().map(OsString::from).collect()
        };
        (1..=INTERVALS).map(of_node).collect()
    }

    /// The environment variables for every node. These settings are not passed as flags, so that
    /// older builds can ignore them.
    pub fn environment(self) -> Vec<(OsString, OsString)> {
        let segments =
            self.segment_bytes.map(|bytes| (SEGMENT_BYTES.into(), bytes.to_string().into()));
        let name = serde_json::json!(self.elections);
        let name = name.as_str().filter(|_| !self.elections.is_usual());
        let elections = name.map(|name| (ELECTIONS.into(), name.into()));
        segments.into_iter().chain(elections).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_of_one_cluster_take_snapshots_at_different_times_and_elections_are_quick() {
        for seed in 0..20 {
            let settings = ServerSettings::from_seed(seed);
            let arguments = settings.arguments();
            let entries: std::collections::BTreeSet<_> =
                arguments.iter().map(|it| &it[0]).collect();
            let variables = 1 + usize::from(!settings.elections.is_usual());
            assert_eq!((entries.len(), settings.environment().len()), (4, variables));
            assert_eq!(settings.validate(), Ok(()));
            let usual = Timing::default();
            assert_eq!(settings.adjust_timing(usual).election_ms * 2, usual.election_ms);
        }
    }

    /// Older plans keep their meaning.
    #[test]
    fn settings_without_the_newer_fields_are_those_of_every_node() {
        let text =
            r#"{"snapshot_entries":200,"snapshot_chunk_bytes":512,"election_timeout_max_ms":450}"#;
        let read: ServerSettings = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_string(&read).unwrap(), text);
        let expected = [
            "--snapshot-entries=200",
            "--snapshot-chunk-bytes=512",
            "--election-timeout=300ms-450ms",
        ];
        assert!(read.arguments().iter().all(|it| *it == expected));
        assert!(
            read.environment().is_empty()
                && read.adjust_timing(Timing::default()) == Timing::default()
        );
        let huge = ServerSettings { snapshot_entries_times: u64::MAX, ..read }.arguments();
        assert_eq!(huge[3][0], *format!("--snapshot-entries={}", u64::MAX));
    }

    #[test]
    fn some_seeds_disable_pre_vote_and_its_guarantee() {
        let usual = LivenessBounds { undisturbed_ms: Some(300), ..LivenessBounds::default() };
        for kind in <Elections as clap::ValueEnum>::value_variants() {
            let settings =
                (0..40).map(ServerSettings::from_seed).find(|it| it.elections == *kind).unwrap();
            let is_guaranteed = settings.adjust_bounds(usual).undisturbed_ms.is_some();
            assert_eq!(is_guaranteed, *kind == Elections::PreVote);
        }
    }

    #[test]
    fn invalid_settings_are_rejected_by_name() {
        let good = ServerSettings::from_seed(1);
        for (wrong, field) in [
            (ServerSettings { snapshot_chunk_bytes: 0, ..good }, "snapshot_chunk_bytes is 0"),
            (ServerSettings { segment_bytes: Some(9), ..good }, "segment_bytes is 9"),
            (ServerSettings { election_timeout_min_ms: 0, ..good }, "min_ms is 0"),
            (ServerSettings { election_timeout_max_ms: 149, ..good }, "max_ms is 149"),
        ] {
            assert!(wrong.validate().unwrap_err().to_string().contains(field), "{field}");
        }
    }
}
