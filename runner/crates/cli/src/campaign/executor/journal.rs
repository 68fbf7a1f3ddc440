//! Remembers the finished runs of a command, so that `--resume` does not execute them again.
//!
//! A resumed command starts from the beginning, and gets those results at once. This is never automatic, because a
//! server can change in a library or a module, which its digest does not cover.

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

#[derive(Serialize, Deserialize)]
struct Entry {
    job: String,
    code: Option<u8>,
    run: PathBuf,
    took: Duration,
}

/// A file with the [`Origin`] in its first line, and an [`Entry`] in each of the others.
pub(super) struct Journal {
    path: PathBuf,
    file: File,
    earlier: Vec<Entry>,
}

impl Journal {
    pub(super) fn open(
        runs_dir: &Path,
        command: &[String],
        new: Origin,
        resumes: bool,
    ) -> anyhow::Result<(Self, Origin)> {
        let folder = runs_dir.join(FOLDER);
        let path = folder.join(digest_of(command.join("\0").into_bytes()));
        let text = fs::read_to_string(&path).ok().filter(|_| resumes).unwrap_or_default();
        let origin: Option<Origin> =
            text.lines().next().and_then(|it| serde_json::from_str(it).ok());
        if resumes && origin.is_none() {
            print_error(
                "warning: --resume: no command with these arguments is unfinished, so this one starts over",
            );
        }
        // A torn line only costs its run.
        let earlier = Vec::from_iter(text.lines().filter_map(|it| serde_json::from_str(it).ok()));
        let origin = origin.unwrap_or(new);
        let create = || -> std::io::Result<File> {
            fs::create_dir_all(&folder)?;
            let mut file = File::create(&path)?;
            append(&mut file, &origin)?;
            earlier.iter().try_for_each(|it: &Entry| append(&mut file, it)).map(|()| file)
        };
        let file = create().with_context(|| format!("write {}", path.display()))?;
        Ok((Self { path, file, earlier }, origin))
    }

    /// An earlier result of this job, if its run is still there and its server has not changed. Each is given once.
    pub(super) fn take(&mut self, job: &str) -> Option<RunResult> {
        self.earlier.extract_if(.., |it| it.job == job).find_map(
            |Entry { code, run, took, .. }| {
                let record = RunRecord::read(&run).ok()??;
                let mut files = record.environment.server_files.iter();
                files.all(|(file, then)| digest(file).as_ref() == Some(then)).then(|| RunResult {
                    code,
                    folder: Some(run),
                    record: Some(record),
                    took,
                    ..RunResult::default()
                })
            },
        )
    }

    pub(super) fn add(&mut self, job: &str, result: &RunResult) -> anyhow::Result<()> {
        let Some(run) = result.folder.clone().filter(|_| result.failed.is_none()) else {
            return Ok(());
        };
        let entry = Entry { job: job.into(), code: result.code, run, took: result.took };
        append(&mut self.file, &entry).with_context(|| format!("write {}", self.path.display()))
    }

    pub(super) fn remove(self) {
        // The folder stays if another command is unfinished.
        let _ = (fs::remove_file(&self.path), self.path.parent().map(fs::remove_dir));
    }
}

fn append(file: &mut File, value: &impl Serialize) -> std::io::Result<()> {
    file.write_all((serde_json::to_string(value)? + "\n").as_bytes())
}
