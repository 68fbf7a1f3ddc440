//! A night: runs of many scenarios and seeds, made by one command, or by several at once that share the work.
//!
//! Each shard writes a file of its own beside the run folders, `nights/NIGHT/shard-K-of-N.json`, and writes it anew
//! whenever a run has ended. So a night that was killed goes on where it stopped, and whoever joins the files of all
//! shards sees which of them are missing or did not come to their end.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::{NIGHTS, Shrunk, if_there, read_versioned, write_json};
use crate::error::CheckError;
use crate::rate::Rate;
use crate::verdict::Verdict;

/// The version of a shard's file.
pub const SCHEMA_VERSION: u32 = 1;

/// A night has so many shards at most: whoever joins them names each that is missing.
pub const SHARDS_MAX: u32 = 1000;

/// One part of a night's work: the `index`th `of` so many, from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Shard {
    /// Which, from 1.
    pub index: u32,
    /// How many there are.
    pub of: u32,
}

impl Default for Shard {
    /// All of it.
    fn default() -> Self {
        Shard { index: 1, of: 1 }
    }
}

impl Shard {
    fn file_name(self) -> String {
        format!("shard-{}-of-{}.json", self.index, self.of)
    }

    /// The shard that a file of this name is of; `None`: it is no shard's.
    fn of_file(name: &str) -> Option<Shard> {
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

/// What one shard was to do, and how far it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NightRecord {
    /// [`SCHEMA_VERSION`].
    pub schema_version: u32,
    /// The night's name, the same in all of its shards: `2026-12-17`, or what the CI system calls it.
    pub night: String,
    /// Which part of the night this is.
    pub shard: Shard,
    /// The profile of whitewater.toml.
    pub profile: String,
    /// When it began, RFC 3339 in UTC.
    pub started_at: String,
    /// When it ended; `None`: it goes on, or was killed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended_at: Option<String>,
    /// The command line that repeats it, ready to paste.
    pub command: String,
    /// What followed `nightly` on it: what goes on with the night does so by the same flags.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub given: Vec<String>,
    /// Where it ran.
    pub host: String,
    /// Everything that it was to do, in order.
    pub runs: Vec<NightRun>,
    /// Failures that somebody knows of.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub known: Vec<Known>,
    /// The exit code of the command, once it has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit: Option<u8>,
}

impl NightRun {
    /// Whether it has to find a violation. One that has to pass is a control as well, and reads like any other run.
    pub fn is_to_fail(&self) -> bool {
        self.expect.as_deref().is_some_and(|expect| expect != "pass")
    }
}

/// One run that a night has, or was to have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NightRun {
    /// The scenario's name.
    pub scenario: String,
    /// The seed of its plan.
    pub seed: u64,
    /// What it has to come to: `violation`, `violation:CHECK`, or `pass` where that is what shows that a failure
    /// means something. With one it is a control; `None`: an ordinary run, which is to pass.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expect: Option<String>,
    /// The run of an earlier night that failed, because of which this one is made again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub again: Option<String>,
    /// The signature of that failure.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub again_signature: Option<String>,
    /// What became of it; `None`: it was not made, or not ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ended: Option<NightRunEnd>,
}

/// What became of one run of a night.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NightRunEnd {
    /// Its folder's name; `None`: it did not come to have one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub run: Option<String>,
    /// The seed of its plan, where a search chose that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chosen_seed: Option<u64>,
    /// Its verdict.
    pub verdict: Verdict,
    /// What it counts as in the night's exit code: a control that found its bug counts 0, one that did not 3.
    pub exit: u8,
    /// Groups failures with the same cause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signature: Option<String>,
    /// What it found beside a known failure and nobody knows of, by signature.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub beside: Vec<String>,
    /// Why it could not be carried out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failed: Option<String>,
    /// What its report says first; absent on a pass.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub headline: Option<String>,
    /// How long it took, from the start of its process to its report, milliseconds.
    #[serde(default)]
    pub took_ms: u64,
    /// The commit of the server that it tested, where its repository is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revision: Option<String>,
    /// Commits of the server between the last pass of the scenario and this failure, newest first: `8c1e0d2 a subject`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub commits: Vec<String>,
    /// What was found out about a failure afterwards; `None`: nobody looked into it, or that did not come to its end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub examined: Option<Examined>,
}

impl NightRun {
    /// The seed that repeats it.
    pub fn plan_seed(&self) -> u64 {
        self.ended.as_ref().and_then(|ended| ended.chosen_seed).unwrap_or(self.seed)
    }
}

/// What looking into a failure came to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Examined {
    /// How often the same plan failed in the same way again; `None`: no replay could be carried out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replays: Option<Rate>,
    /// The smallest plan that still fails, where one was found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shrunk: Option<Shrunk>,
    /// Other violations that were seen on the way, each with the report of the first run that had it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub others: Vec<String>,
    /// What could not be found out, and why.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing: Vec<String>,
    /// How long it took, milliseconds.
    #[serde(default)]
    pub took_ms: u64,
}

/// A failure that somebody knows of. It is no pass: it counts as a violation, or where the night was told to allow known
/// ones and it has not expired, as undecided.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Known {
    /// Its signature, as reports and the index show it: `linearizability/stale-read`.
    pub signature: String,
    /// Who looks after it.
    pub owner: String,
    /// Where it is written down.
    pub link: String,
    /// The last day on which it is allowed: `2027-01-31`.
    pub expires: String,
}

impl Known {
    /// Whether this is the failure of that signature, and is still allowed on that day (`2027-01-31`).
    #[must_use]
    pub fn covers(&self, signature: &str, day: &str) -> bool {
        self.signature == signature && *day <= *self.expires
    }
}

impl NightRecord {
    /// Where a shard's file is, in a folder of runs.
    pub fn path(runs_dir: &Path, night: &str, shard: Shard) -> PathBuf {
        runs_dir.join(NIGHTS).join(night).join(shard.file_name())
    }

    /// Beside it: the night in short, as a CI step summary has it.
    pub fn summary_path(&self, runs_dir: &Path) -> PathBuf {
        Self::path(runs_dir, &self.night, self.shard).with_extension("md")
    }

    /// Beside it: the night's runs as JUnit has them.
    pub fn junit_path(&self, runs_dir: &Path) -> PathBuf {
        Self::path(runs_dir, &self.night, self.shard).with_extension("xml")
    }

    /// Beside it: the smallest plan under which a run of the night fails.
    pub fn plan_path(runs_dir: &Path, night: &str, run: &str) -> PathBuf {
        runs_dir.join(NIGHTS).join(night).join(format!("{run}.plan"))
    }

    /// Writes the shard's file.
    ///
    /// # Errors
    /// Where it cannot be written; then what was there before is left.
    pub fn write(&self, runs_dir: &Path) -> std::io::Result<()> {
        let path = Self::path(runs_dir, &self.night, self.shard);
        std::fs::create_dir_all(path.parent().unwrap_or(runs_dir))?;
        write_json(&path, self)
    }

    /// Reads a shard's file; `None` where there is none.
    ///
    /// # Errors
    /// Where it cannot be read, is newer than this build, or is not what it should be.
    pub fn read(path: &Path) -> Result<Option<NightRecord>, CheckError> {
        if_there(read_versioned(path, SCHEMA_VERSION, None))
    }
}

/// The files of all shards of all nights in a folder of runs, by name.
///
/// # Errors
/// Where a folder is there and cannot be listed.
pub fn shards(runs_dir: &Path) -> std::io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    let nights = runs_dir.join(NIGHTS);
    let nights = if nights.is_dir() { Some(nights.read_dir()?) } else { None };
    for night in nights.into_iter().flatten() {
        let night = night?.path();
        if !night.is_dir() {
            continue;
        }
        for shard in night.read_dir()? {
            found.push(shard?.path());
        }
    }
    found.retain(|path| path.extension().is_some_and(|extension| extension == "json"));
    found.sort();
    Ok(found)
}

/// A night as a whole, joined from the files of its shards: which of them there are, which came to their end, and which
/// nobody has heard of.
#[derive(Clone, Debug)]
pub struct Night {
    /// Its name.
    pub name: String,
    /// Every shard that it was divided into, in order.
    pub shards: Vec<(Shard, ShardFile)>,
}

/// What is known of one shard.
#[derive(Clone, Debug)]
pub enum ShardFile {
    /// Its file.
    Read(Box<NightRecord>),
    /// There is a file, and it cannot be read: why.
    Unreadable(String),
    /// There is none: it never began, or its folder never came here.
    Missing,
}

impl Night {
    /// The names of the nights of a folder of runs.
    pub fn names(runs_dir: &Path) -> Vec<String> {
        let folders = runs_dir.join(NIGHTS).read_dir().into_iter().flatten().flatten();
        let folders = folders.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
        let mut names: Vec<String> =
            folders.filter_map(|entry| entry.file_name().into_string().ok()).collect();
        names.sort();
        names
    }

    /// The one of these nights that began last; `None` where there is none.
    pub fn newest_of(runs_dir: &Path, names: impl Iterator<Item = String>) -> Option<Night> {
        let nights = names.filter_map(|name| Night::read(runs_dir, &name));
        nights.max_by(|one, other| one.started_at().cmp(&other.started_at()))
    }

    /// A night by its name; `None` where no shard left a file.
    pub fn read(runs_dir: &Path, name: &str) -> Option<Night> {
        let files = runs_dir.join(NIGHTS).join(name).read_dir().ok()?.flatten();
        let files = files.filter_map(|entry| {
            let shard = Shard::of_file(entry.file_name().to_str()?)?;
            let record = match NightRecord::read(&entry.path()) {
                Ok(Some(record)) => Ok(record),
                Ok(None) => return None,
                Err(error) => Err(error.to_string()),
            };
            Some((shard, record))
        });
        Night::of(name, files.collect())
    }

    /// A night of what its shards' files say. Where it was divided twice, in different ways, the later division counts.
    pub fn of(name: &str, files: BTreeMap<Shard, Result<NightRecord, String>>) -> Option<Night> {
        let began = |file: &Result<NightRecord, String>| {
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
        Some(Night { name: name.to_owned(), shards: shards.collect() })
    }

    /// What the shards say that can be read.
    pub fn records(&self) -> impl Iterator<Item = &NightRecord> {
        self.shards.iter().filter_map(|(_, file)| match file {
            ShardFile::Read(record) => Some(&**record),
            ShardFile::Unreadable(_) | ShardFile::Missing => None,
        })
    }

    /// When its first shard began.
    pub fn started_at(&self) -> Option<&str> {
        self.records().map(|record| record.started_at.as_str()).min()
    }

    /// Every run that it has, or was to have, as far as is known.
    pub fn runs(&self) -> impl Iterator<Item = &NightRun> {
        self.records().flat_map(|record| &record.runs)
    }

    /// The failures that somebody knew of.
    pub fn known(&self) -> impl Iterator<Item = &Known> {
        self.records().flat_map(|record| &record.known)
    }

    /// All that is known of it as the record of one night that was never divided; `None`: no shard can be read.
    pub fn joined(&self) -> Option<NightRecord> {
        let first = self.records().min_by_key(|record| &record.started_at)?;
        let ends = self.records().map(|record| record.ended_at.clone()).collect::<Option<Vec<_>>>();
        let mut known: Vec<Known> = Vec::new();
        for failure in self.known() {
            if !known.contains(failure) {
                known.push(failure.clone());
            }
        }
        Some(NightRecord {
            // The folder's name: whoever wrote the file may have put another into it.
            night: self.name.clone(),
            shard: Shard { index: 1, of: 1 },
            ended_at: ends.and_then(|ends| ends.into_iter().max()),
            runs: self.runs().cloned().collect(),
            known,
            exit: None,
            ..first.clone()
        })
    }

    /// What of it is not there, a sentence for each shard: a night that is not whole is no pass.
    pub fn gaps(&self) -> Vec<String> {
        self.shards.iter().filter_map(|(shard, file)| file.gap(*shard)).collect()
    }
}

impl ShardFile {
    /// What a shard lacks, in words; `None` where it came to its end.
    fn gap(&self, shard: Shard) -> Option<String> {
        match self {
            ShardFile::Missing => {
                Some(format!("shard {shard} is missing: nobody knows what it was to do"))
            }
            ShardFile::Unreadable(why) => Some(format!("shard {shard} cannot be read: {why}")),
            ShardFile::Read(record) if record.ended_at.is_some() => None,
            ShardFile::Read(record) => {
                let made = record.runs.iter().filter(|run| run.ended.is_some()).count();
                let all = record.runs.len();
                Some(format!(
                    "shard {shard} has not ended: {made} of {all} runs were made; it goes on, or was killed"
                ))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(index: u32, of: u32, ended: bool) -> NightRecord {
        let run = |is_made: bool| NightRun {
            scenario: "kill".into(),
            ended: is_made.then(NightRunEnd::default),
            ..NightRun::default()
        };
        NightRecord {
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
    fn a_file_says_which_shard_it_is_of() {
        let of = |name: &str| Shard::of_file(name).map(|shard| (shard.index, shard.of));
        assert_eq!(of("shard-2-of-4.json"), Some((2, 4)));
        for wrong in ["shard-5-of-4.json", "shard-0-of-4.json", "shard-02-of-4.json", "x.json"] {
            assert_eq!(of(wrong), None, "{wrong}");
        }
        assert_eq!(of("shard-1-of-2.json.77.partial"), None);
    }

    #[test]
    fn a_shard_is_read_as_it_was_written_and_a_newer_one_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let night = record(1, 2, false);
        let path = NightRecord::path(folder.path(), "2026-12-17", night.shard);
        assert_eq!(NightRecord::read(&path).unwrap(), None);
        night.write(folder.path()).unwrap();
        assert!(path.ends_with("nights/2026-12-17/shard-1-of-2.json"), "{path:?}");
        assert_eq!(NightRecord::read(&path).unwrap(), Some(night));
        std::fs::write(&path, r#"{"schema_version": 2, "night": []}"#).unwrap();
        let error = NightRecord::read(&path).unwrap_err().to_string();
        assert!(error.contains("schema_version 2 is newer than 1"), "{error}");
    }

    #[test]
    fn a_shard_that_is_missing_killed_or_half_written_is_named() {
        let folder = tempfile::tempdir().unwrap();
        assert!(Night::read(folder.path(), "2026-12-17").is_none());
        record(1, 4, true).write(folder.path()).unwrap();
        record(2, 4, false).write(folder.path()).unwrap();
        let torn = NightRecord::path(folder.path(), "2026-12-17", Shard { index: 4, of: 4 });
        std::fs::write(torn, r#"{"schema_version": 1, "nig"#).unwrap();
        assert_eq!(Night::names(folder.path()), ["2026-12-17"]);
        let night = Night::read(folder.path(), "2026-12-17").unwrap();
        let gaps = night.gaps();
        assert_eq!(gaps.len(), 3, "{gaps:?}");
        assert!(gaps[0].starts_with("shard 2/4 has not ended: 1 of 2 runs were made"), "{gaps:?}");
        assert!(gaps[1].starts_with("shard 3/4 is missing"), "{gaps:?}");
        assert!(
            gaps[2].contains("shard 4/4 cannot be read") && gaps[2].contains(":1:"),
            "{gaps:?}"
        );
        assert_eq!((night.started_at(), night.runs().count()), (Some("2026-12-17T03:44:01Z"), 4));
    }

    #[test]
    fn of_two_divisions_the_later_one_counts() {
        let files =
            [record(1, 2, true), record(1, 3, true), record(2, 3, true), record(3, 3, true)];
        let files = files.into_iter().map(|record| (record.shard, Ok(record))).collect();
        let night = Night::of("2026-12-17", files).unwrap();
        assert_eq!((night.shards.len(), night.gaps()), (3, Vec::new()));
    }
}
