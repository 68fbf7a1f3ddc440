//! How the bundled server is set up where nobody says: every seed draws it, because bugs hide in what usual settings seldom
//! do.

use std::ffi::OsString;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};
use whitewater_checker::Promises;

use crate::dice::Dice;
use crate::tempo::Tempo;

/// Separates this part's draws from the others'.
const PURPOSE: u64 = 3;

/// Settings that a seed drew.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ServerSettings {
    /// Entries after which a node takes a snapshot: so few that one that was away has to be sent one.
    snapshot_entries: u64,
    /// The next node takes so many times more, and so on up to [`INTERVALS`]: who has a long log comes back with what a
    /// snapshot would have covered.
    #[serde(default = "once", skip_serializing_if = "is_once")]
    snapshot_entries_times: u64,
    /// Bytes of a chunk of it: one that is sent comes in many.
    pub(crate) snapshot_chunk_bytes: u64,
    /// Bytes of a file of the log: so few that another one is begun within seconds; `None`: as many as usual.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) segment_bytes: Option<u64>,
    /// The shortest time without a leader before a node campaigns, milliseconds.
    #[serde(default = "usual_min_ms", skip_serializing_if = "is_usual_min")]
    pub(crate) election_timeout_min_ms: u64,
    /// The longest: the closer to the shortest, the more votes are split.
    pub(crate) election_timeout_max_ms: u64,
    #[serde(default, skip_serializing_if = "Elections::is_usual")]
    pub(crate) elections: Elections,
}

/// What keeps elections from disturbing a leader. Safety needs none of it, and it hides bugs of voting: few candidates get as
/// far as to be voted for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Elections {
    /// A trial comes first, nobody votes within a leader's lease, and a leader without a quorum steps down
    #[default]
    PreVote,
    /// The same without trials
    CheckQuorum,
    /// None of it: Figure 2 of the Raft paper
    Plain,
}

impl Elections {
    pub(crate) fn has_pre_vote(self) -> bool {
        self == Self::PreVote
    }

    pub(crate) fn checks_quorum(self) -> bool {
        self != Self::Plain
    }

    fn is_usual(&self) -> bool {
        *self == Self::default()
    }
}

/// Names the kind of [`Elections`].
pub(crate) const ELECTIONS: &str = "WHITEWATER_ELECTIONS";
/// Names the bytes of a file of the log.
pub(crate) const SEGMENT_BYTES: &str = "WHITEWATER_SEGMENT_BYTES";
/// So many intervals between snapshots there are in one cluster.
const INTERVALS: u32 = 4;
/// The timeouts of plans that do not say the shortest.
const USUAL_MIN_MS: u64 = 300;
/// The least that is drawn: three heartbeats.
const TIMEOUT_MIN_MS: u64 = 150;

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
    /// The server's own, whatever is drawn.
    pub(crate) const HEARTBEAT_MS: u64 = 50;

    /// Those of a seed. Elections take half of the usual time, so that twice as much happens in a run.
    pub(crate) fn of(seed: u64) -> Self {
        let mut dice = Dice::new(seed, PURPOSE);
        Self {
            snapshot_entries: 50 << dice.below(3),
            snapshot_entries_times: 4,
            snapshot_chunk_bytes: 64 << dice.below(5),
            segment_bytes: Some(32 << 10 << dice.below(3)),
            election_timeout_min_ms: TIMEOUT_MIN_MS,
            election_timeout_max_ms: TIMEOUT_MIN_MS * [4, 4, 3][dice.index(3)] / 2,
            elections: match dice.below(8) {
                0 => Elections::Plain,
                1 => Elections::CheckQuorum,
                _ => Elections::PreVote,
            },
        }
    }

    /// Refuses what no server starts with; a simulated one has nobody else to do so.
    pub(super) fn validate(self) -> Result<(), String> {
        let (min_ms, max_ms) = (self.election_timeout_min_ms, self.election_timeout_max_ms);
        let limits = [
            ("snapshot_chunk_bytes", Some(self.snapshot_chunk_bytes), 1),
            ("segment_bytes", self.segment_bytes, 4_096),
            ("election_timeout_min_ms", Some(min_ms), 2 * Self::HEARTBEAT_MS),
            ("election_timeout_max_ms", Some(max_ms), min_ms),
        ];
        limits.into_iter().try_for_each(|(field, value, least)| match value {
            Some(value) if value < least => {
                Err(format!("server_settings.{field} is {value}, which must be {least} at least"))
            }
            _ => Ok(()),
        })
    }

    /// Entries after which a node takes a snapshot; the first node is 1.
    pub(crate) fn snapshot_entries(self, node: u32) -> u64 {
        let times = self.snapshot_entries_times.saturating_pow((node - 1) % INTERVALS);
        self.snapshot_entries.saturating_mul(times)
    }

    /// The pace of a server with these settings that would have this one with the usual ones.
    pub(crate) fn pace(self, usual: Tempo) -> Tempo {
        let scaled = |ms: u64| ms * self.election_timeout_min_ms / USUAL_MIN_MS;
        let (election_ms, away_ms) = (scaled(usual.election_ms), scaled(usual.away_ms));
        Tempo { election_ms, away_ms, ..usual }
    }

    /// What a server with these settings promises that would promise this with the usual ones.
    pub(crate) fn bounding(self, usual: Promises) -> Promises {
        let timeouts_ms = Some((self.election_timeout_min_ms, self.election_timeout_max_ms));
        let undisturbed_ms = usual.undisturbed_ms.map(|it| it.min(self.election_timeout_min_ms));
        let undisturbed_ms = undisturbed_ms.filter(|_| self.elections.has_pre_vote());
        Promises { timeouts_ms, undisturbed_ms, ..usual }
    }

    /// The arguments of each node in turn.
    pub(crate) fn arguments(self) -> Vec<Vec<OsString>> {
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

    /// What is set in the environment of every node: a build from before there was a flag for it takes no notice.
    pub(crate) fn environment(self) -> Vec<(OsString, OsString)> {
        let segments =
            self.segment_bytes.map(|bytes| (SEGMENT_BYTES.into(), bytes.to_string().into()));
        let elections = self.elections.to_possible_value().filter(|_| !self.elections.is_usual());
        let elections = elections.map(|it| (ELECTIONS.into(), it.get_name().into()));
        segments.into_iter().chain(elections).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_of_one_cluster_take_snapshots_at_different_times_and_elections_are_quick() {
        for seed in 0..20 {
            let drawn = ServerSettings::of(seed);
            let arguments = drawn.arguments();
            let entries: std::collections::BTreeSet<_> =
                arguments.iter().map(|it| &it[0]).collect();
            let variables = 1 + usize::from(!drawn.elections.is_usual());
            assert_eq!((entries.len(), drawn.environment().len()), (4, variables));
            assert_eq!(drawn.validate(), Ok(()));
            let usual = Tempo::default();
            assert_eq!(drawn.pace(usual).election_ms * 2, usual.election_ms);
        }
    }

    /// What a plan of before says means what it meant.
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
        assert!(read.environment().is_empty() && read.pace(Tempo::default()) == Tempo::default());
        let huge = ServerSettings { snapshot_entries_times: u64::MAX, ..read }.arguments();
        assert_eq!(huge[3][0], *format!("--snapshot-entries={}", u64::MAX));
    }

    #[test]
    fn some_seeds_have_no_trials_and_then_no_leader_is_promised_peace() {
        let usual = Promises { undisturbed_ms: Some(300), ..Promises::default() };
        for kind in Elections::value_variants() {
            let drawn = (0..40).map(ServerSettings::of).find(|it| it.elections == *kind).unwrap();
            let is_promised = drawn.bounding(usual).undisturbed_ms.is_some();
            assert_eq!(is_promised, *kind == Elections::PreVote);
        }
    }

    #[test]
    fn what_no_server_starts_with_is_refused_by_its_name() {
        let good = ServerSettings::of(1);
        for (wrong, field) in [
            (ServerSettings { snapshot_chunk_bytes: 0, ..good }, "snapshot_chunk_bytes is 0"),
            (ServerSettings { segment_bytes: Some(9), ..good }, "segment_bytes is 9"),
            (ServerSettings { election_timeout_min_ms: 0, ..good }, "min_ms is 0"),
            (ServerSettings { election_timeout_max_ms: 149, ..good }, "max_ms is 149"),
        ] {
            assert!(wrong.validate().unwrap_err().contains(field), "{field}");
        }
    }
}
