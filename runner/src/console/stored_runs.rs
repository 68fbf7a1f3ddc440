//! Finds and reads the stored runs that users name on the command line.

use std::path::Path;

use anyhow::Context;
use whitewater_checker::CheckError;
use whitewater_checker::store::run_folder::{
    HISTORY, LAST_FAILED, LATEST, PLAN, RUN, RunRecord, TRACES, is_run,
};
use whitewater_processes::SetupError;

use crate::console::invocation;
use crate::engine::store::{RunFolder, Store};

impl Store {
    /// Finds a run by its folder, `latest`, `last-failed`, or a prefix of its id or of the id's
    /// last part.
    pub(crate) fn find(&self, name: &str) -> anyhow::Result<RunFolder> {
        let as_folder = Path::new(name);
        if as_folder.is_dir() {
            return run_at(as_folder);
        }
        if name == LATEST || name == LAST_FAILED {
            let link = self.root().join(name);
            if link.is_dir() {
                return run_at(&link);
            }
            let none = format!("there is no {name} run in {} yet", self.root().display());
            return Err(SetupError::Usage(none).into());
        }
        let matches = |run: &RunFolder| {
            let suffix = run.id.rsplit('-').next().unwrap_or_default();
            run.id.starts_with(name) || suffix.starts_with(name)
        };
        let mut found: Vec<RunFolder> = self.list()?.into_iter().filter(matches).collect();
        match (found.len(), name.is_empty()) {
            (1, false) => Ok(found.remove(0)),
            (0, _) | (_, true) => Err(SetupError::Usage(format!(
                "{}no run `{name}` in {}; for a run, pass a folder, an id prefix (see `{}`), \
                 {LATEST} or {LAST_FAILED}",
                if as_folder.exists() { "" } else { "no such file or folder, and " },
                self.root().display(),
                invocation::command(["ls"])
            ))
            .into()),
            _ => {
                let ids: Vec<&str> = found.iter().map(|run| run.id.as_str()).collect();
                let many = format!("`{name}` matches several runs: {}", ids.join(", "));
                Err(SetupError::Usage(many).into())
            }
        }
    }
}

/// Opens the run at `path`. Any other folder is rejected, so that nothing is written into it.
pub(crate) fn run_at(path: &Path) -> anyhow::Result<RunFolder> {
    if is_run(path) {
        return folder_of(path);
    }
    let inside = Store::new(path.to_owned()).list().unwrap_or_default();
    let reason = match inside.iter().rev().find(|run| is_run(&run.path)) {
        Some(run) => format!(
            "it is a folder of several runs; pass one of them, such as the newest, {}, or use \
             --runs-dir {}",
            run.path.display(),
            invocation::quoted(&path.display().to_string())
        ),
        None => format!(
            "it has none of {RUN}, {PLAN}, {HISTORY} and {TRACES}/; `{}` lists the runs",
            invocation::command(["ls"])
        ),
    };
    Err(SetupError::Usage(format!("{} is not a run: {reason}", path.display())).into())
}

fn folder_of(path: &Path) -> anyhow::Result<RunFolder> {
    let path = path.canonicalize().with_context(|| format!("resolve {}", path.display()))?;
    let id = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    Ok(RunFolder { id, path })
}

/// Reads a run's record. Returns `None` if the run is incomplete.
pub(crate) fn read_record(folder: &RunFolder) -> anyhow::Result<Option<RunRecord>> {
    RunRecord::read(&folder.path).map_err(|error| refused(folder, error))
}

/// Reads a run's record, or reconstructs one from the files of an incomplete run.
pub(crate) fn record_or_reconstruction(folder: &RunFolder) -> anyhow::Result<RunRecord> {
    whitewater_reports::record(&folder.path).map_err(|error| refused(folder, error))
}

fn refused(folder: &RunFolder, error: CheckError) -> anyhow::Error {
    match error {
        CheckError::Malformed { .. } => {
            let again = invocation::command(["check", &folder.id]);
            SetupError::Usage(format!("{error}; run `{again}` to check the run again")).into()
        }
        other => other.into(),
    }
}
