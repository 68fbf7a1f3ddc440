//! The stored state of a nightly campaign: runs of many scenarios and seeds, optionally split into
//! shards that run in parallel.
//!
//! Each shard has its own file, `nights/NIGHT/shard-K-of-N.json` in the runs directory, and
//! rewrites it after every run. A killed campaign can therefore resume, and joining the files shows
//! which shards are missing or unfinished.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use whitewater_history::{CheckError, Verdict};

use super::{NIGHTS, Shrunk, if_exists, read_versioned, write_json};
use crate::run::ranking::is_covered;
use crate::store::rate::Rate;

/// The version of the shard file format.
pub const SCHEMA_VERSION: u32 = 1;

/// The maximum number of shards. It is limited because every missing shard is reported by name.
pub const SHARDS_MAX: u32 = 1000;

/// One part of a nightly campaign.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Shard {
    /// The number of this shard, from 1.
    pub index: u32,
    /// The total number of shards.
    pub of: u32,
}

impl Default for Shard {
    /// The whole campaign.
    fn default() -> Self {
        Shard { index: 1, of: 1 }
    }
}

impl Shard {
    fn file_name(self) -> String {
        format!("shard-{}-of-{}.json", self.index, self.of)
    }

    /// Parses the name of a shard file.
    fn from_file_name(name: &str) -> Option<Shard> {
        let (index, of) = name.strip_prefix("shard-")?.strip_suffix(".json")?.split_once("-of-")?;
        let shard = Shard { index: index.parse().ok()?, of: of.parse().ok()? };
        let is_one = (1..=shard.of.min(SHARDS_MAX)).contains(&shard.index);
        (is_one && shard.file_name() == name).then_some(shard)
    }
}

impl std::fmt::Display for Shard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.index, self.of)
    }
}

/// The planned runs of one shard, and its progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardRecord {
    /// [`SCHEMA_VERSION`].
    pub schema_version: u32,
    /// The campaign's name, shared by all its shards: a date such as `2026-12-17`, or a name from
    /// the CI system.
    pub night: String,
    /// The shard that this record describes.
    pub shard: Shard,
    /// The profile in whitewater.toml.
    pub profile: String,
    /// The start time, as RFC 3339 in UTC.
    pub started_at: String,
    /// The end time. `None` if the shard is still running or was killed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<String>,
    /// The command line that repeats the shard.
    pub command: String,
    /// The arguments that followed `nightly`. A resumed campaign uses the same ones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub given: Vec<String>,
    /// The host name.
    pub host: String,
    /// All planned runs, in order.
    pub runs: Vec<CampaignRun>,
    /// The known failures.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub known: Vec<KnownFailure>,
    /// The exit code of the command, once it has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit: Option<u8>,
}

impl CampaignRun {
    /// Whether the run is expected to find a violation. A control that is expected to pass is
    /// reported like an ordinary run.
    pub fn is_to_fail(&self) -> bool {
        self.expect.as_deref().is_some_and(|expect| expect != "pass")
    }
}

/// A planned or finished run of a nightly campaign.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CampaignRun {
    /// The scenario's name.
    pub scenario: String,
    /// The seed of its plan.
    pub seed: u64,
    /// The expected result of a control run: `violation`, `violation:CHECK`, or `pass` for a
    /// negative control. `None` for an ordinary run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expect: Option<String>,
    /// The failed run of an earlier campaign that this run repeats.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub again: Option<String>,
    /// The signature of that failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub again_signature: Option<String>,
    /// The result. `None` if the run has not started or did not finish.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<CampaignRunResult>,
}

/// The result of one run of a nightly campaign.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CampaignRunResult {
    /// The name of the run folder, if one was created.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<String>,
    /// The seed of the plan, if a search chose it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chosen_seed: Option<u64>,
    /// The verdict.
    pub verdict: Verdict,
    /// The run's contribution to the campaign's exit code. For a control, it is 0 if the bug was
    /// found and 3 if not.
    pub exit: u8,
    /// Groups failures with the same cause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signature: Option<String>,
    /// The signatures of new failures that the run found in addition to a known one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub beside: Vec<String>,
    /// The reason why the run could not be executed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<String>,
    /// The headline of the report. `None` for a pass.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub headline: Option<String>,
    /// Milliseconds from the start of the run's process to its report.
    #[serde(default)]
    pub took_ms: u64,
    /// The commit of the tested server, if its repository is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// The server's commits between the scenario's last pass and this failure, newest first, as in
    /// `8c1e0d2 a subject`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub commits: Vec<String>,
    /// The result of investigating the failure. `None` if the investigation did not start or did
    /// not finish.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub examined: Option<Investigation>,
}

impl CampaignRun {
    /// The seed that reproduces the run.
    pub fn plan_seed(&self) -> u64 {
        self.ended.as_ref().and_then(|ended| ended.chosen_seed).unwrap_or(self.seed)
    }
}

/// The result of replaying and shrinking a failure.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Investigation {
    /// How often replays reproduced the failure. `None` if no replay could be executed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replays: Option<Rate>,
    /// The smallest plan that still fails, if one was found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shrunk: Option<Shrunk>,
    /// Other violations seen during the investigation, each with the report of the first run that
    /// showed it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub others: Vec<String>,
    /// The steps that gave no result, each with the reason.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<String>,
    /// The duration in milliseconds.
    #[serde(default)]
    pub took_ms: u64,
}

/// A known failure. It never counts as a pass. It counts as undecided if the campaign allows known
/// failures and the entry has not expired, and as a violation otherwise.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KnownFailure {
    /// Its signature, as reports and the index show it: `linearizability/stale-read`.
    pub signature: String,
    /// The person responsible for it.
    pub owner: String,
    /// A link to its issue.
    pub link: String,
    /// The last day on which it is allowed: `2027-01-31`.
    pub expires: String,
}

impl KnownFailure {
    /// Whether this entry matches a signature and is still valid on a day such as `2027-01-31`.
    #[must_use]
    pub fn covers(&self, signature: &str, day: &str) -> bool {
        is_covered(&self.signature, signature) && *day <= *self.expires
    }

    /// Whether this entry is about failures with a [`signature`](crate::run::ranking::signature). It may
    /// be more specific, and then covers only some of them.
    #[doc(hidden)]
    #[must_use]
    pub fn is_about(&self, signature: &str) -> bool {
        is_covered(&self.signature, signature) || is_covered(signature, &self.signature)
    }
}

impl ShardRecord {
    /// The path of a shard's file in the runs directory.
    pub fn path(runs_dir: &Path, campaign: &str, shard: Shard) -> PathBuf {
        runs_dir.join(NIGHTS).join(campaign).join(shard.file_name())
    }

    /// The path of the shard's Markdown summary for CI.
    pub fn summary_path(&self, runs_dir: &Path) -> PathBuf {
        Self::path(runs_dir, &self.night, self.shard).with_extension("md")
    }

    /// The path of the shard's JUnit file.
    pub fn junit_path(&self, runs_dir: &Path) -> PathBuf {
        Self::path(runs_dir, &self.night, self.shard).with_extension("xml")
    }

    /// The path of the smallest plan that reproduces a failed run.
    pub fn plan_path(runs_dir: &Path, campaign: &str, run: &str) -> PathBuf {
        runs_dir.join(NIGHTS).join(campaign).join(format!("{run}.plan"))
    }

    /// Writes the shard's file atomically.
    ///
    /// # Errors
    /// Fails if the file cannot be written. The previous content is then kept.
    pub fn write(&self, runs_dir: &Path) -> std::io::Result<()> {
        let path = Self::path(runs_dir, &self.night, self.shard);
        std::fs::create_dir_all(path.parent().unwrap_or(runs_dir))?;
        write_json(&path, self)
    }

    /// Reads a shard's file. Returns `None` if it does not exist.
    ///
    /// # Errors
    /// Fails if the file is unreadable, malformed, or from a newer version.
    pub fn read(path: &Path) -> Result<Option<ShardRecord>, CheckError> {
        if_exists(read_versioned(path, SCHEMA_VERSION, None))
    }
}

/// The shard files of all campaigns in a runs directory, sorted by path.
///
/// # Errors
/// Fails if a folder exists but cannot be listed.
pub fn shards(runs_dir: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    let campaigns = runs_dir.join(NIGHTS);
    let campaigns = if campaigns.is_dir() { Some(campaigns.read_dir()?) } else { None };
    for campaign in campaigns.into_iter().flatten() {
        let folder = campaign?.path();
        if !folder.is_dir() {
            continue;
        }
        for shard in folder.read_dir()? {
            found.push(shard?.path());
        }
    }
    found.retain(|path| path.extension().is_some_and(|extension| extension == "json"));
    found.sort();
    Ok(found)
}

/// A whole nightly campaign, joined from the files of its shards. It includes shards that are
/// unfinished or missing.
#[derive(Clone, Debug)]
pub struct Campaign {
    /// The campaign's name.
    pub name: String,
    /// All shards, in order.
    pub shards: Vec<(Shard, ShardFile)>,
}

/// The state of one shard's file.
#[derive(Clone, Debug)]
pub enum ShardFile {
    /// The file was read.
    Read(Box<ShardRecord>),
    /// The file exists but cannot be read, for this reason.
    Unreadable(String),
    /// There is no file. The shard never started, or its results were not copied here.
    Missing,
}

impl Campaign {
    /// The names of the campaigns in a runs directory.
    pub fn names(runs_dir: &Path) -> Vec<String> {
        let folders = runs_dir.join(NIGHTS).read_dir().into_iter().flatten().flatten();
        let folders = folders.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
        let mut names: Vec<String> =
            folders.filter_map(|entry| entry.file_name().into_string().ok()).collect();
        names.sort();
        names
    }

    /// Of the named campaigns, the one that started last.
    pub fn newest_of(runs_dir: &Path, names: impl Iterator<Item = String>) -> Option<Campaign> {
        let campaigns = names.filter_map(|name| Campaign::read(runs_dir, &name));
        campaigns.max_by(|one, other| one.started_at().cmp(&other.started_at()))
    }

    /// Reads a campaign by name. Returns `None` if no shard wrote a file.
    pub fn read(runs_dir: &Path, name: &str) -> Option<Campaign> {
        let files = runs_dir.join(NIGHTS).join(name).read_dir().ok()?.flatten();
        let files = files.filter_map(|entry| {
            let shard = Shard::from_file_name(entry.file_name().to_str()?)?;
            let record = match ShardRecord::read(&entry.path()) {
                Ok(Some(record)) => Ok(record),
                Ok(None) => return None,
                Err(error) => Err(error.to_string()),
            };
            Some((shard, record))
        });
        Campaign::from_shards(name, files.collect())
    }

    /// Joins shard files. If the campaign was split twice with different shard counts, the later
    /// split is used.
    pub fn from_shards(
        name: &str,
        files: BTreeMap<Shard, Result<ShardRecord, String>>,
    ) -> Option<Campaign> {
        let began = |file: &Result<ShardRecord, String>| {
            file.as_ref().map(|record| record.started_at.clone()).unwrap_or_default()
        };
        let of = files.iter().map(|(shard, file)| (began(file), shard.of)).max()?.1;
        let mut files = files;
        let shards = (1..=of).map(|index| {
            let shard = Shard { index, of };
            let file = match files.remove(&shard) {
                Some(Ok(record)) => ShardFile::Read(Box::new(record)),
                Some(Err(why)) => ShardFile::Unreadable(why),
                None => ShardFile::Missing,
            };
            (shard, file)
        });
        Some(Campaign { name: name.to_owned(), shards: shards.collect() })
    }

    /// The records of all readable shards.
    pub fn records(&self) -> impl Iterator<Item = &ShardRecord> {
        self.shards.iter().filter_map(|(_, file)| match file {
            ShardFile::Read(record) => Some(&**record),
            ShardFile::Unreadable(_) | ShardFile::Missing => None,
        })
    }

    /// The start time of the earliest shard.
    pub fn started_at(&self) -> Option<&str> {
        self.records().map(|record| record.started_at.as_str()).min()
    }

    /// The planned and finished runs of all readable shards.
    pub fn runs(&self) -> impl Iterator<Item = &CampaignRun> {
        self.records().flat_map(|record| &record.runs)
    }

    /// The known failures of all readable shards.
    pub fn known(&self) -> impl Iterator<Item = &KnownFailure> {
        self.records().flat_map(|record| &record.known)
    }

    /// Merges all shards into one record, as if the campaign had not been split. Returns `None` if
    /// no shard is readable.
    pub fn joined(&self) -> Option<ShardRecord> {
        let first = self.records().min_by_key(|record| &record.started_at)?;
        let ends = self.records().map(|record| record.ended_at.clone()).collect::<Option<Vec<_>>>();
        let mut known: Vec<KnownFailure> = Vec::new();
        for failure in self.known() {
            if !known.contains(failure) {
                known.push(failure.clone());
            }
        }
        Some(ShardRecord {
            // Use the folder's name, because the file may contain a different one.
            night: self.name.clone(),
            shard: Shard { index: 1, of: 1 },
            ended_at: ends.and_then(|ends| ends.into_iter().max()),
            runs: self.runs().cloned().collect(),
            known,
            exit: None,
            ..first.clone()
        })
    }

    /// One sentence for each shard that is missing, unreadable or unfinished. A campaign with gaps
    /// does not pass.
    pub fn gaps(&self) -> Vec<String> {
        self.shards.iter().filter_map(|(shard, file)| file.gap(*shard)).collect()
    }
}

impl ShardFile {
    /// Describes the problem with a shard. Returns `None` if the shard finished.
    fn gap(&self, shard: Shard) -> Option<String> {
        match self {
            ShardFile::Missing => {
                Some(format!("shard {shard} is missing, so its planned runs are unknown"))
            }
            ShardFile::Unreadable(why) => Some(format!("shard {shard} cannot be read: {why}")),
            ShardFile::Read(record) if record.ended_at.is_some() => None,
            ShardFile::Read(record) => {
                let made = record.runs.iter().filter(|run| run.ended.is_some()).count();
                let all = record.runs.len();
                Some(format!(
                    "shard {shard} has not ended: {made} of {all} runs were made; it is still \
                     running or was killed"
                ))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(index: u32, of: u32, ended: bool) -> ShardRecord {
        let run = |is_made: bool| CampaignRun {
            scenario: "kill".into(),
            ended: is_made.then(CampaignRunResult::default),
            ..CampaignRun::default()
        };
        ShardRecord {
            schema_version: SCHEMA_VERSION,
            night: "2026-12-17".into(),
            shard: Shard { index, of },
            profile: "nightly".into(),
            started_at: format!("2026-12-17T03:4{of}:0{index}Z"),
            ended_at: ended.then(|| "2026-12-17T04:40:00Z".into()),
            command: "whitewater nightly".into(),
            given: Vec::new(),
            host: "ci".into(),
            runs: vec![run(true), run(ended)],
            known: Vec::new(),
            exit: ended.then_some(0),
        }
    }

    #[test]
    fn a_file_identifies_its_shard() {
        let of = |name: &str| Shard::from_file_name(name).map(|shard| (shard.index, shard.of));
        assert_eq!(of("shard-2-of-4.json"), Some((2, 4)));
        for wrong in ["shard-5-of-4.json", "shard-0-of-4.json", "shard-02-of-4.json", "x.json"] {
            assert_eq!(of(wrong), None, "{wrong}");
        }
        assert_eq!(of("shard-1-of-2.json.77.partial"), None);
    }

    #[test]
    fn a_shard_is_read_as_it_was_written_and_a_newer_one_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let shard_record = record(1, 2, false);
        let path = ShardRecord::path(folder.path(), "2026-12-17", shard_record.shard);
        assert_eq!(ShardRecord::read(&path).unwrap(), None);
        shard_record.write(folder.path()).unwrap();
        assert!(path.ends_with("nights/2026-12-17/shard-1-of-2.json"), "{path:?}");
        assert_eq!(ShardRecord::read(&path).unwrap(), Some(shard_record));
        std::fs::write(&path, r#"{"schema_version": 2, "night": []}"#).unwrap();
        let error = ShardRecord::read(&path).unwrap_err().to_string();
        assert!(error.contains("schema_version 2 is newer than 1"), "{error}");
    }

    #[test]
    fn a_shard_that_is_missing_killed_or_half_written_is_named() {
        let folder = tempfile::tempdir().unwrap();
        assert!(Campaign::read(folder.path(), "2026-12-17").is_none());
        record(1, 4, true).write(folder.path()).unwrap();
        record(2, 4, false).write(folder.path()).unwrap();
        let torn = ShardRecord::path(folder.path(), "2026-12-17", Shard { index: 4, of: 4 });
        std::fs::write(torn, r#"{"schema_version": 1, "nig"#).unwrap();
        assert_eq!(Campaign::names(folder.path()), ["2026-12-17"]);
        let campaign = Campaign::read(folder.path(), "2026-12-17").unwrap();
        let gaps = campaign.gaps();
        assert_eq!(gaps.len(), 3, "{gaps:?}");
        assert!(gaps[0].starts_with("shard 2/4 has not ended: 1 of 2 runs were made"), "{gaps:?}");
        assert!(gaps[1].starts_with("shard 3/4 is missing"), "{gaps:?}");
        assert!(
            gaps[2].contains("shard 4/4 cannot be read") && gaps[2].contains(":1:"),
            "{gaps:?}"
        );
        assert_eq!(
            (campaign.started_at(), campaign.runs().count()),
            (Some("2026-12-17T03:44:01Z"), 4)
        );
    }

    #[test]
    fn of_two_divisions_the_later_one_counts() {
        let files =
            [record(1, 2, true), record(1, 3, true), record(2, 3, true), record(3, 3, true)];
        let files = files.into_iter().map(|record| (record.shard, Ok(record))).collect();
        let campaign = Campaign::from_shards("2026-12-17", files).unwrap();
        assert_eq!((campaign.shards.len(), campaign.gaps()), (3, Vec::new()));
    }
}
