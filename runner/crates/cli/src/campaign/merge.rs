//! Merges several runs folders, such as those of a campaign's shards, into one.
//!
//! The result is self-contained. Files are hard-linked if possible, which is safe because none is
//! ever modified in place. Symbolic links are skipped, because they could point anywhere. Merging
//! is idempotent, and the next merge completes an interrupted one, because each run's record is
//! copied last.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Metadata};
use std::io;
use std::path::{Path, PathBuf};

use anyhow::Context;
use tempfile::NamedTempFile;
use whitewater_checker::internal::health::RunPeaks;
use whitewater_checker::store::run_folder::night::{Campaign, ShardRecord};
use whitewater_checker::store::run_folder::{
    LINKS, NIGHTS, RUN, RUN_LINES, RunLine, RunRecord, is_run,
};

use crate::campaign::nightly::plan::LOCK;
use crate::console::exit::Exit;

#[derive(Debug, Default)]
pub(crate) struct Merged {
    pub(crate) runs: usize,
    /// Descriptions of missing data. Any entry prevents a pass.
    pub(crate) missing: Vec<String>,
    pub(crate) campaigns: BTreeSet<String>,
    /// Shard records that lost to another with the same name. Their violations still count.
    pub(crate) left_out: Vec<ShardRecord>,
}

/// Merges `folders` into `into`, which may already contain runs and may be one of `folders`.
pub(crate) fn merge(folders: &[PathBuf], into: &Path) -> anyhow::Result<Merged> {
    fs::create_dir_all(into).with_context(|| format!("create {}", into.display()))?;
    let mut merged = Merged::default();
    let mut lines: BTreeMap<String, RunLine> = BTreeMap::new();
    let (mut runs, mut peaks) = (BTreeSet::new(), RunPeaks::default());
    let own = into.canonicalize().with_context(|| format!("resolve {}", into.display()))?;
    for folder in folders.iter().map(PathBuf::as_path).chain([into]) {
        let is_own = folder.canonicalize().ok().as_ref() == Some(&own);
        let found = match list(folder) {
            Ok(found) => found,
            Err(why) => {
                merged.missing.push(why.to_string());
                continue;
            }
        };
        // Every shard that started has at least one run, besides the data it was given from earlier
        // campaigns.
        if found.is_empty() && !is_own {
            merged.missing.push(format!("{} contains no runs", folder.display()));
        }
        let mut remarks = Vec::new();
        peaks.add_index(folder);
        for line in RunLine::read_all(folder, &mut remarks)? {
            // If a run has two index lines, keep the one made from newer files.
            let is_later = |old: &RunLine| old.changed_ms < line.changed_ms;
            if lines.get(&line.id).is_none_or(is_later) {
                lines.insert(line.id.clone(), line);
            }
        }
        if is_own {
            continue;
        }
        for name in found {
            if let Err(why) = take_run(&folder.join(&name), &into.join(&name))? {
                merged.missing.push(why.to_string());
            }
            runs.insert(name);
        }
        merged.campaigns.extend(Campaign::names(folder));
        take_campaigns(folder, into, &mut merged)?;
    }
    merged.runs = runs.len();
    let path = RUN_LINES.path(into);
    let context = || format!("write {}", path.display());
    peaks.write_index(into, lines.values()).with_context(context)?;
    Ok(merged)
}

/// Why runs are missing from a merge, which goes on without them.
#[derive(Debug, thiserror::Error)]
enum MissingRuns {
    #[error("{} is missing: {}", folder.display(), whitewater_engine::error::reason(error))]
    Unreadable { folder: PathBuf, error: std::io::Error },
    #[error(
        "{} was skipped, because a different run with the same name is already in {}",
        run.display(),
        into.display()
    )]
    NameTaken { run: PathBuf, into: PathBuf },
}

/// The names of the runs in a folder, or the reason why it cannot be read.
fn list(folder: &Path) -> Result<Vec<String>, MissingRuns> {
    let entries = folder
        .read_dir()
        .map_err(|error| MissingRuns::Unreadable { folder: folder.to_owned(), error })?;
    let folders = entries.flatten().filter(|it| it.file_type().is_ok_and(|kind| kind.is_dir()));
    let names = folders.filter_map(|entry| entry.file_name().into_string().ok());
    let is_own = |name: &String| !LINKS.contains(&name.as_str()) && is_run(&folder.join(name));
    let mut names: Vec<String> = names.filter(is_own).collect();
    names.sort();
    Ok(names)
}

/// Copies a run folder. The inner error says why it was skipped.
fn take_run(from: &Path, into: &Path) -> anyhow::Result<Result<(), MissingRuns>> {
    if let (Ok(theirs), Ok(ours)) = (fs::metadata(from.join(RUN)), fs::metadata(into.join(RUN)))
        && !is_same(&theirs, &ours)
        && are_different_runs(from, into)
    {
        return Ok(Err(MissingRuns::NameTaken {
            run: from.to_owned(),
            into: into.parent().unwrap_or(into).to_owned(),
        }));
    }
    take_folder(from, into)?;
    if from.join(RUN).is_file() {
        take_file(&from.join(RUN), &into.join(RUN))?;
    }
    Ok(Ok(()))
}

/// Whether two folders with the same name are different runs. Machines that start in the same
/// second can choose the same name.
fn are_different_runs(one: &Path, other: &Path) -> bool {
    let identity = |folder: &Path| {
        let record = RunRecord::read(folder).ok().flatten()?;
        Some((record.started_at, record.seed, record.environment.host))
    };
    identity(one).zip(identity(other)).is_some_and(|(one, other)| one != other)
}

/// Copies a folder's content, except the run's record.
fn take_folder(from: &Path, into: &Path) -> anyhow::Result<()> {
    fs::create_dir_all(into).with_context(|| format!("create {}", into.display()))?;
    let entries = from.read_dir().with_context(|| format!("read {}", from.display()))?;
    for entry in entries {
        let entry = entry.with_context(|| format!("read {}", from.display()))?;
        let kind = entry.file_type().with_context(|| format!("read {}", from.display()))?;
        let from = entry.path();
        let into = into.join(entry.file_name());
        if kind.is_dir() {
            take_folder(&from, &into)?;
        } else if kind.is_file() && entry.file_name() != RUN {
            take_file(&from, &into)?;
            remove_partial_stream(&from, &into).with_context(|| {
                format!("remove the outdated uncompressed copy of {}", into.display())
            })?;
        }
    }
    Ok(())
}

/// Removes an uncompressed partial stream that was copied while the run was in progress. Readers
/// would prefer it to the complete compressed one.
fn remove_partial_stream(from: &Path, into: &Path) -> io::Result<()> {
    let is_compressed = from.extension().is_some_and(|extension| extension == "gz");
    let (theirs, ours) = (from.with_extension(""), into.with_extension(""));
    if is_compressed && !theirs.exists() && ours.is_file() { fs::remove_file(ours) } else { Ok(()) }
}

/// Copies a file, unless the destination is the same or newer.
fn take_file(from: &Path, into: &Path) -> anyhow::Result<()> {
    let is_due = || -> io::Result<bool> {
        let theirs = fs::metadata(from)?;
        match fs::metadata(into) {
            Ok(ours) => Ok(!is_same(&theirs, &ours) && ours.modified()? <= theirs.modified()?),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(true),
            Err(error) => Err(error),
        }
    };
    let take = || if is_due()? { put(from, into) } else { Ok(()) };
    take().with_context(|| format!("copy {} to {}", from.display(), into.display()))
}

/// Links or copies a file, replacing the destination. It is not synced: that would take minutes for
/// thousands of files, and a merge can be repeated after a crash.
fn put(from: &Path, into: &Path) -> io::Result<()> {
    if fs::hard_link(from, into).is_ok() {
        return Ok(());
    }
    let fresh = NamedTempFile::new_in(into.parent().unwrap_or(into))?;
    fs::copy(from, fresh.path())?;
    // Keep the modification time, which is used to detect changes.
    fresh.as_file().set_modified(fs::metadata(from)?.modified()?)?;
    fresh.persist(into)?;
    Ok(())
}

fn is_same(one: &Metadata, other: &Metadata) -> bool {
    one.len() == other.len() && one.modified().ok() == other.modified().ok()
}

/// Copies the campaign files. A shard can have two records if it was resumed elsewhere or repeated;
/// [`precedence`] decides which one counts. If they were started with different flags, they are
/// different campaigns with the same name.
fn take_campaigns(from: &Path, into: &Path, merged: &mut Merged) -> anyhow::Result<()> {
    for name in Campaign::names(from) {
        let (theirs, ours) = (from.join(NIGHTS).join(&name), into.join(NIGHTS).join(&name));
        fs::create_dir_all(&ours).with_context(|| format!("create {}", ours.display()))?;
        for entry in theirs.read_dir().with_context(|| format!("read {}", theirs.display()))? {
            let entry = entry.with_context(|| format!("read {}", theirs.display()))?;
            let file = ours.join(entry.file_name());
            if !entry.file_type().is_ok_and(|kind| kind.is_file()) {
                continue;
            }
            if file.extension().is_some_and(|extension| extension == LOCK) {
                continue;
            }
            if file.extension().is_none_or(|extension| extension != "json") {
                // For summaries and JUnit files, the newest wins.
                take_file(&entry.path(), &file)?;
                continue;
            }
            let theirs = read(&entry.path());
            let ours = read(&file);
            let is_further = precedence(theirs.as_ref()) > precedence(ours.as_ref());
            if let (Some(theirs), Some(ours)) = (&theirs, &ours)
                && theirs.given != ours.given
            {
                let left_out = if is_further { ours } else { theirs };
                merged.missing.push(format!(
                    "shard {} of campaign {name} exists twice, started by `{}` and by `{}`; give \
                     each a different --night",
                    ours.shard, ours.command, theirs.command
                ));
                merged.left_out.push(left_out.clone());
            }
            if is_further || !file.exists() {
                let copied = put(&entry.path(), &file);
                copied.with_context(|| format!("copy {}", entry.path().display()))?;
            }
        }
    }
    Ok(())
}

fn read(file: &Path) -> Option<ShardRecord> {
    ShardRecord::read(file).ok().flatten()
}

/// The precedence of a shard record. A violation ranks first, because a repeat must not erase it;
/// then completion, start time and progress. An unreadable record ranks lowest.
fn precedence(record: Option<&ShardRecord>) -> Option<(bool, bool, &str, usize, Option<&str>)> {
    let record = record?;
    let ended = || record.runs.iter().filter_map(|run| run.ended.as_ref());
    let has_found = ended().any(|run| run.exit == Exit::Violation.code());
    let ended_at = record.ended_at.as_deref();
    Some((has_found, ended_at.is_some(), &record.started_at, ended().count(), ended_at))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use whitewater_checker::store::run_folder::night::{
        CampaignRun, CampaignRunResult, SCHEMA_VERSION,
    };
    use whitewater_checker::store::run_folder::write_json;

    use super::*;

    fn run(runs: &Path, id: &str, seed: u64) -> PathBuf {
        let folder = runs.join(id);
        fs::create_dir_all(folder.join("logs")).unwrap();
        fs::write(folder.join("logs/n1.log"), format!("{seed}")).unwrap();
        let record = RunRecord { id: id.into(), seed, ..RunRecord::default() };
        write_json(&folder.join(RUN), &record).unwrap();
        folder
    }

    /// Every file under a folder, with its content.
    fn files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
        let mut found = BTreeMap::new();
        for entry in folder.read_dir().unwrap().map(Result::unwrap) {
            match entry.file_type().unwrap().is_dir() {
                true => found.extend(files(&entry.path())),
                false => drop(found.insert(entry.path(), fs::read(entry.path()).unwrap())),
            }
        }
        found
    }

    #[test]
    fn a_run_in_two_folders_is_one_and_a_second_merge_changes_nothing() {
        let root = tempfile::tempdir().unwrap();
        let [one, two, all] = ["one", "two", "all"].map(|name| root.path().join(name));
        run(&one, "a", 1);
        let b = run(&one, "b", 2);
        run(&two, "c", 3);
        symlink("/etc", b.join("away")).unwrap();
        symlink("b", one.join("latest")).unwrap();
        // The same run as a CI artifact delivers it: separate files with different times.
        run(&two, "a", 1);
        let merged = merge(&[one.clone(), two.clone()], &all).unwrap();
        assert_eq!((merged.runs, merged.missing.len()), (3, 0), "{merged:?}");
        let first = files(&all);
        assert_eq!(first.len(), 7, "two files per run, and the index lines: {first:?}");
        assert!(!all.join("b/away").exists());
        merge(&[two, one, all.clone()], &all).unwrap();
        assert_eq!(files(&all), first);
    }

    #[test]
    fn a_partial_stream_is_replaced_by_the_complete_one() {
        let folder = tempfile::tempdir().unwrap();
        let (from, into) = (folder.path().join("from"), folder.path().join("into"));
        fs::create_dir(&from).unwrap();
        fs::write(from.join("history.jsonl"), "half").unwrap();
        take_folder(&from, &into).unwrap();
        fs::remove_file(from.join("history.jsonl")).unwrap();
        fs::write(from.join("history.jsonl.gz"), "whole").unwrap();
        take_folder(&from, &into).unwrap();
        assert_eq!(files(&into).into_keys().collect::<Vec<_>>(), [into.join("history.jsonl.gz")]);
    }

    /// Artifact uploads follow links, which turns `latest` into a copy.
    #[test]
    fn a_copy_that_replaced_a_link_is_not_a_separate_run() {
        let root = tempfile::tempdir().unwrap();
        let [one, two, all] = ["one", "two", "all"].map(|name| root.path().join(name));
        for (part, seed) in [(&one, 1), (&two, 2)] {
            run(part, &format!("run-{seed}"), seed);
            LINKS.iter().for_each(|link| drop(run(part, link, seed)));
        }
        let merged = merge(&[one, two], &all).unwrap();
        assert_eq!((merged.runs, merged.missing.as_slice()), (2, &[][..]));
        assert!(!all.join("latest").exists());
    }

    /// The record of a single-shard campaign with `made` runs.
    fn shard_record(given: &str, made: usize, ended_at: Option<&str>) -> ShardRecord {
        let ended = Some(CampaignRunResult { exit: 1, ..CampaignRunResult::default() });
        ShardRecord {
            schema_version: SCHEMA_VERSION,
            night: "n".into(),
            given: vec![given.into()],
            runs: vec![CampaignRun { ended, ..CampaignRun::default() }; made],
            ended_at: ended_at.map(str::to_owned),
            ..ShardRecord::default()
        }
    }

    const END: Option<&str> = Some("2026-12-17T04:40:00Z");

    #[test]
    fn the_more_advanced_shard_record_wins() {
        let root = tempfile::tempdir().unwrap();
        let [killed, resumed, torn, all] =
            ["killed", "resumed", "torn", "all"].map(|name| root.path().join(name));
        let file = |runs: &Path| runs.join(NIGHTS).join("n/shard-1-of-1.json");
        shard_record("", 0, END).write(&resumed).unwrap();
        shard_record("", 0, None).write(&killed).unwrap();
        shard_record("", 0, None).write(&torn).unwrap();
        fs::write(file(&torn), "{").unwrap();
        for folders in [[&killed, &resumed, &torn], [&torn, &resumed, &killed]] {
            merge(&folders.map(PathBuf::clone), &all).unwrap();
            assert_eq!(fs::read(file(&all)).unwrap(), fs::read(file(&resumed)).unwrap());
            fs::remove_dir_all(&all).unwrap();
        }
    }

    #[test]
    fn two_campaigns_with_one_name_are_reported_and_both_count() {
        let root = tempfile::tempdir().unwrap();
        let [all, other] = ["all", "other"].map(|name| root.path().join(name));
        shard_record("--profile=a", 2, END).write(&all).unwrap();
        shard_record("--profile=b", 1, END).write(&other).unwrap();
        let merged = merge(std::slice::from_ref(&other), &all).unwrap();
        assert!(merged.missing.iter().any(|it| it.contains("exists twice")), "{merged:?}");
        assert_eq!(merged.left_out.len(), 1);
        assert_eq!(merged.left_out[0].given, ["--profile=b"]);
        // A repeat of the same shard is not a different campaign.
        shard_record("--profile=a", 3, END).write(&other).unwrap();
        assert!(merge(&[other], &all).unwrap().left_out.is_empty());
    }

    #[test]
    fn missing_folders_are_reported_and_the_rest_is_merged() {
        let root = tempfile::tempdir().unwrap();
        let [one, two, all] = ["one", "two", "all"].map(|name| root.path().join(name));
        run(&one, "a", 1);
        fs::create_dir(root.path().join("empty")).unwrap();
        let folders = [root.path().join("none"), root.path().join("empty"), one];
        let merged = merge(&folders, &all).unwrap();
        assert_eq!(merged.runs, 1);
        assert!(merged.missing[0].contains("none is missing: "), "{merged:?}");
        assert!(merged.missing[1].contains("empty contains no runs"), "{merged:?}");
        // A shard that died before its first run has only the data from earlier campaigns.
        let seeded = root.path().join("seeded");
        fs::create_dir_all(seeded.join(NIGHTS).join("yesterday")).unwrap();
        fs::write(seeded.join("index.jsonl"), "").unwrap();
        let merged = merge(&[seeded], &root.path().join("all")).unwrap();
        assert!(merged.missing[0].contains("seeded contains no runs"), "{merged:?}");
        let nothing = merge(&folders[..1], &root.path().join("new")).unwrap();
        assert_eq!(
            nothing.missing.len(),
            1,
            "a new destination is not reported as missing: {nothing:?}"
        );
        // A different run with the same name, started on another machine in the same second.
        run(&two, "a", 7);
        let merged = merge(&[two], &all).unwrap();
        assert!(merged.missing[0].contains("a different run with the same name"), "{merged:?}");
        assert_eq!(fs::read_to_string(all.join("a/logs/n1.log")).unwrap(), "1");
    }
}
