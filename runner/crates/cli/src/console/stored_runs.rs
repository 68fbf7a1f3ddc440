//! Finds and reads the stored runs that users name on the command line.

use std::path::Path;

use anyhow::Context;
use whitewater_checker::CheckError;
use whitewater_checker::store::run_folder::{
    HISTORY, LAST_FAILED, LATEST, PLAN, RUN, RunRecord, TRACES, is_run,
};
use whitewater_engine::store::{RunFolder, Store};
use whitewater_processes::SetupError;

use crate::console::invocation;

/// Finds a run by its folder, `latest`, `last-failed`, or a prefix of its id or of the id's
/// last part.
pub(crate) fn find_run(store: &Store, name: &str) -> anyhow::Result<RunFolder> {
    let as_folder = Path::new(name);
    if as_folder.is_dir() {
        return run_at(as_folder);
    }
    if name == LATEST || name == LAST_FAILED {
        let link = store.root().join(name);
        if link.is_dir() {
            return run_at(&link);
        }
        let none = format!("there is no {name} run in {} yet", store.root().display());
        return Err(SetupError::Usage(none).into());
    }
    let matches = |run: &RunFolder| {
        let suffix = run.id.rsplit('-').next().unwrap_or_default();
        run.id.starts_with(name) || suffix.starts_with(name)
    };
    let mut found: Vec<RunFolder> = store.list()?.into_iter().filter(matches).collect();
    match (found.len(), name.is_empty()) {
        (1, false) => Ok(found.remove(0)),
        (0, _) | (_, true) => Err(SetupError::Usage(format!(
            "{}no run `{name}` in {}; for a run, pass a folder, an id prefix (see `{}`), \
                 {LATEST} or {LAST_FAILED}",
            if as_folder.exists() { "" } else { "no such file or folder, and " },
            store.root().display(),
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

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn store() -> (Store, tempfile::TempDir) {
        let folder = tempfile::tempdir().unwrap();
        (Store::new(folder.path().join("runs")), folder)
    }

    #[test]
    fn a_run_is_found_by_every_name_it_has() {
        let (store, _folder) = store();
        let time: jiff::Timestamp = "2026-11-24T06:40:00Z".parse().unwrap();
        let run = store.create(time, 3).unwrap();
        fs::write(run.join("plan.json"), "{}").unwrap();
        assert!(run.id.starts_with("2026-11-24T06-40-00Z-"));
        let suffix = run.id.rsplit('-').next().unwrap();
        let path = run.path.to_str().unwrap();
        for name in [path, "latest", suffix, &run.id[..20], &run.id] {
            assert_eq!(find_run(&store, name).unwrap().id, run.id, "{name}");
        }
        assert!(run.join("data/n3").is_dir());
        let other = store.create(time, 3).unwrap();
        assert_ne!(other.id, run.id);
        fs::write(other.join("plan.json"), "{}").unwrap();
        assert_eq!(find_run(&store, "latest").unwrap().id, other.id);
        let error = find_run(&store, "2026").unwrap_err().to_string();
        assert!(error.contains("several runs"), "{error}");
    }

    #[test]
    fn last_failed_is_the_newest_violation_whatever_came_after() {
        use whitewater_checker::Verdict;
        use whitewater_checker::store::run_folder::Part;
        let (store, _folder) = store();
        let complete = |minute: i64, verdict| {
            let time = jiff::Timestamp::from_second(minute * 60).unwrap();
            let run = store.create(time, 1).unwrap();
            fs::write(run.join("plan.json"), "{}").unwrap();
            let record = RunRecord { id: run.id.clone(), verdict, ..RunRecord::default() };
            store.complete(&run, &record).unwrap();
            run.id
        };
        complete(1, Verdict::Pass);
        for verdict in [Verdict::Undecided, Verdict::Error] {
            complete(2, verdict);
            assert!(find_run(&store, "last-failed").is_err(), "{verdict:?} is not a violation");
        }
        let first = complete(3, Verdict::Violation);
        for verdict in [Verdict::Undecided, Verdict::Error, Verdict::Pass] {
            let newest = complete(4, verdict);
            assert_eq!(find_run(&store, "last-failed").unwrap().id, first, "{verdict:?}");
            assert_eq!(find_run(&store, "latest").unwrap().id, newest);
        }
        let second = complete(5, Verdict::Violation);
        assert_eq!(find_run(&store, "last-failed").unwrap().id, second);
        let control = store.create(jiff::Timestamp::from_second(360).unwrap(), 1).unwrap();
        let mut record = RunRecord { verdict: Verdict::Violation, ..RunRecord::default() };
        let (night, scenario) = ("n".to_owned(), "canary".to_owned());
        record.settings.part = Some(Part::Night { night, scenario, control: true });
        store.complete(&control, &record).unwrap();
        assert_eq!(
            find_run(&store, "last-failed").unwrap().id,
            second,
            "a control is expected to fail"
        );
    }

    #[test]
    fn a_folder_that_is_not_a_run_is_rejected_with_the_reason() {
        let (store, folder) = store();
        let path = folder.path().to_str().unwrap();
        let error_for = |path: &str| {
            let error = find_run(&store, path).unwrap_err();
            assert_eq!(
                crate::console::exit::Exit::from_error(&error),
                crate::console::exit::Exit::Usage
            );
            error.to_string()
        };
        assert!(
            error_for(path).contains("is not a run: it has none of run.json"),
            "{}",
            error_for(path)
        );
        let run = store.create(jiff::Timestamp::UNIX_EPOCH, 1).unwrap();
        let root = store.root().to_str().unwrap().to_owned();
        assert!(
            error_for(&root).contains("is not a run"),
            "an empty run folder is not a run either"
        );
        for file in ["history.jsonl", "trace/n1.jsonl", "plan.json", RUN] {
            fs::write(run.join(file), "").unwrap();
            assert_eq!(find_run(&store, run.path.to_str().unwrap()).unwrap().id, run.id, "{file}");
            fs::remove_file(run.join(file)).unwrap();
        }
    }

    #[test]
    fn unknown_run_names_are_usage_errors() {
        let (store, _folder) = store();
        for name in ["latest", "last-failed", "7f3a", ""] {
            let error = find_run(&store, name).unwrap_err();
            assert!(error.is::<SetupError>(), "{name}: {error}");
        }
    }

    #[test]
    fn a_malformed_record_names_the_file_and_line() {
        let (store, _folder) = store();
        let run = store.create(jiff::Timestamp::UNIX_EPOCH, 1).unwrap();
        assert!(read_record(&run).unwrap().is_none(), "an incomplete run");
        fs::write(run.join(RUN), "{\"schema_version\": 1,").unwrap();
        let error = read_record(&run).unwrap_err().to_string();
        assert!(error.contains("run.json:1:"), "{error}");
        let schema_version = whitewater_checker::store::run_folder::SCHEMA_VERSION + 1;
        let newer = RunRecord { schema_version, ..RunRecord::default() };
        run.write_json(RUN, &newer).unwrap();
        let error = read_record(&run).unwrap_err().to_string();
        assert!(error.contains("newer whitewater"), "{error}");
    }
}
