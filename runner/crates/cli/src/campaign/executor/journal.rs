//! Remembers the finished runs of a command, so that it does not execute them again when it is resumed.
//!
//! A resumed command starts from the beginning, and gets those results at once. A command that gives a verdict on a
//! server resumes only on request, because a server can change in a library or a module, which its digest does not cover.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use serde::{Deserialize, Serialize};
use whitewater_checker::store::run_folder::RunRecord;
use whitewater_engine::machine::environment::{digest, digest_of};
use whitewater_schedule::plan::for_target::random_seed;

use crate::campaign::child_run::RunResult;
use crate::console::progress::print_error;

/// The folder of the journals, within the runs folder.
const FOLDER: &str = "unfinished";

/// What a command chooses at its start, and must choose again to ask for the same runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Origin {
    pub(crate) name: String,
    pub(crate) seed: u64,
}

impl Origin {
    pub(crate) fn new(seed: Option<u64>) -> Self {
        let time = jiff::Timestamp::now().strftime("%Y-%m-%dT%H-%M-%SZ");
        let name = format!("{time}-{:04x}", std::process::id() & 0xffff);
        Self { name, seed: seed.unwrap_or_else(random_seed) }
    }
}

/// How the journal knows a job.
pub(super) struct Name {
    pub(super) identity: String,
    pub(super) is_disposable: bool,
}

#[derive(Serialize, Deserialize)]
struct Entry {
    job: String,
    code: Option<u8>,
    run: Option<PathBuf>,
    took: Duration,
    /// Takes the place of the record of a run that may be deleted.
    summary: Option<RunRecord>,
}

/// A file with the [`Origin`] in its first line, and an [`Entry`] in each of the others.
pub(super) struct Journal {
    path: PathBuf,
    file: File,
    earlier: Vec<Entry>,
    /// The digests of the servers' files. They hold for one series, because the next may have another build.
    pub(super) digests: BTreeMap<PathBuf, Option<String>>,
    has_warned: bool,
}

impl Journal {
    /// With `resumes`, also returns the origin of the earlier command, if there is one.
    pub(super) fn open(
        runs_dir: &Path,
        command: &[String],
        new: &Origin,
        resumes: bool,
    ) -> anyhow::Result<(Self, Option<Origin>)> {
        let folder = runs_dir.join(FOLDER);
        let path = folder.join(digest_of(command.join("\0").into_bytes()));
        let text = fs::read_to_string(&path).ok().filter(|_| resumes).unwrap_or_default();
        let origin = text.lines().next().and_then(|it| serde_json::from_str(it).ok());
        // A torn line only costs its run.
        let earlier = Vec::from_iter(text.lines().filter_map(|it| serde_json::from_str(it).ok()));
        let open = || -> std::io::Result<File> {
            fs::create_dir_all(&folder)?;
            let mut file = File::options().create(true).append(true).open(&path)?;
            match origin {
                Some(_) if text.ends_with('\n') => {}
                Some(_) => file.write_all(b"\n")?,
                None => file.set_len(0).and_then(|()| append(&mut file, new))?,
            }
            Ok(file)
        };
        let file = open().with_context(|| format!("write {}", path.display()))?;
        Ok((Self { path, file, earlier, digests: BTreeMap::new(), has_warned: false }, origin))
    }

    /// An earlier result of this job, if it is still there and its server has not changed. Each is given once.
    pub(super) fn take(&mut self, job: &str) -> Option<RunResult> {
        let mut is_stale = false;
        let mut entries = self.earlier.extract_if(.., |it| it.job == job);
        let found = entries.find_map(|Entry { code, run, took, summary, .. }| {
            let record = summary.or_else(|| RunRecord::read(run.as_ref()?).ok()?)?;
            // The files of a built-in target are unpacked for each run, and are gone.
            is_stale = record.environment.server_files.iter().any(|(file, then)| {
                let now = self.digests.entry(file.clone()).or_insert_with(|| digest(file));
                now.as_ref().is_some_and(|now| now != then)
            });
            let earlier =
                RunResult { code, folder: run, took, is_earlier: true, ..RunResult::default() };
            (!is_stale).then_some(RunResult { record: Some(record), ..earlier })
        });
        if is_stale && !std::mem::replace(&mut self.has_warned, true) {
            print_error(
                "warning: the server has changed, so the earlier runs of this command do not count",
            );
        }
        found
    }

    pub(super) fn add(&mut self, job: Name, result: &RunResult) -> anyhow::Result<()> {
        let is_new = result.failed.is_none() && !result.is_earlier;
        let Some(record) = result.record.as_ref().filter(|_| is_new) else { return Ok(()) };
        let (code, took, run) = (result.code, result.took, result.folder.clone());
        let summary = job.is_disposable.then(|| summary(record));
        append(&mut self.file, &Entry { job: job.identity, code, run, took, summary })
            .with_context(|| format!("write {}", self.path.display()))
    }

    pub(super) fn remove(self) {
        // The folder stays if another command is unfinished.
        let _ = (fs::remove_file(&self.path), self.path.parent().map(fs::remove_dir));
    }
}

/// A record without most of its text, which would make the journal of a long search take many megabytes.
fn summary(record: &RunRecord) -> RunRecord {
    let mut record = record.clone();
    for check in &mut record.analysis.checks {
        check.findings.iter_mut().for_each(|it| it.witness = None);
        if check.findings.is_empty() {
            (check.title, check.summary, check.exercise) = Default::default();
        }
    }
    record
}

fn append(file: &mut File, value: &impl Serialize) -> std::io::Result<()> {
    file.write_all((serde_json::to_string(value)? + "\n").as_bytes())
}
