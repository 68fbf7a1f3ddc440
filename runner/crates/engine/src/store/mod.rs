//! The runs folder: creates, finds and removes run folders.
//!
//! The process that executes a run holds a lock on its folder. The kernel releases the lock however
//! the process ends, so other processes can see which runs are in progress. The links `latest` and
//! `last-failed` point to the newest run and the newest violation.

mod lock;
pub(crate) mod masking;
pub mod removal;
pub mod retention;

use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::Context;
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use serde::Serialize;
use whitewater_checker::Verdict;
use whitewater_checker::store::run_folder::{
    LAST_FAILED, LATEST, LOGS, PLAN, PROCESSES, Part, RUN, RunRecord, TRACES, data, is_run,
    write_json,
};
use whitewater_history::internal::SharedSort;
use whitewater_schedule::cluster::node_name;
use whitewater_tracer::CpuSplit;

pub use lock::Lock;
use removal::{MountPoints, remove_tree};
use whitewater_processes::SetupError;

/// The suffix of a run folder that is being removed.
const REMOVED: &str = "-removed";

#[derive(Clone, Debug)]
pub struct Store {
    root: PathBuf,
}

#[derive(Clone, Debug)]
pub struct RunFolder {
    pub id: String,
    pub path: PathBuf,
}

const ID_TIME: &str = "%Y-%m-%dT%H-%M-%SZ";

/// The content of `run.json`. [`RunRecord`] is released, and cannot get further fields.
#[derive(serde::Serialize)]
struct StoredRecord<'a> {
    #[serde(flatten)]
    record: &'a RunRecord,
    #[serde(skip_serializing_if = "Option::is_none")]
    cpu_ms: Option<CpuSplit>,
}

impl RunFolder {
    /// Replaces the record, and keeps what is stored beside it.
    pub fn replace_record(&self, record: &RunRecord) -> anyhow::Result<()> {
        let stored = fs::read(self.join(RUN)).unwrap_or_default();
        let stored: serde_json::Value = serde_json::from_slice(&stored).unwrap_or_default();
        let cpu_ms = serde_json::from_value(stored["cpu_ms"].clone()).ok();
        self.write_json(RUN, &StoredRecord { record, cpu_ms })
    }

    /// Marks the run as in progress, until the lock is dropped or the process ends.
    pub fn lock_running(&self) -> Option<Lock> {
        Lock::exclusive(File::open(&self.path).ok()?)
    }

    /// Protects the run from removal, until the lock is dropped or the process ends. It does not
    /// count as in progress.
    pub fn lock_in_use(&self) -> Option<Lock> {
        Lock::shared(File::open(&self.path).ok()?)
    }

    /// Whether any process is executing or using the run.
    pub fn is_in_use(&self) -> bool {
        File::open(&self.path).is_ok_and(|folder| Lock::try_exclusive(folder).is_none())
    }

    /// The start time encoded in the id. Returns `None` if the folder was not named by this tool.
    pub fn started(&self) -> Option<Timestamp> {
        let (time, suffix) = self.id.rsplit_once('-')?;
        let is_suffix = suffix.len() == 4 && suffix.chars().all(|c| c.is_ascii_hexdigit());
        let time = DateTime::strptime(ID_TIME, time).ok().filter(|_| is_suffix)?;
        TimeZone::UTC.to_timestamp(time).ok()
    }

    /// Whether the process that executes the run is still alive.
    pub fn is_running(&self) -> bool {
        // Use a shared lock, so that two observers do not mistake each other for the runner. On a
        // file system without locks, a run in progress is recognizable only by its missing record.
        File::open(&self.path).is_ok_and(|folder| Lock::try_shared(folder).is_none())
    }

    /// Moves the run to `name` beside the runs, in place of an earlier one, and returns its path.
    /// If it cannot be moved, it stays as an unfinished run.
    pub(crate) fn set_aside(&self, name: &str) -> PathBuf {
        let aside = self.path.with_file_name(name);
        // The runs of a campaign share a target, so they often get here at the same moment.
        let _held = lock_parent(&aside);
        let _ = remove_tree(&aside);
        if fs::rename(&self.path, &aside).is_ok() { aside } else { self.path.clone() }
    }

    pub fn join(&self, name: impl AsRef<Path>) -> PathBuf {
        self.path.join(name)
    }

    pub fn write_json<T: Serialize>(&self, name: &str, value: &T) -> anyhow::Result<()> {
        let path = self.join(name);
        write_json(&path, value).with_context(|| format!("write {}", path.display()))
    }
}

impl Store {
    /// Opens the runs folder `root`, which need not exist yet.
    pub fn new(root: PathBuf) -> Self {
        Self { root }
    }

    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Creates the folder for a new run and points `latest` at it.
    pub fn create(&self, started: jiff::Timestamp, nodes: u32) -> anyhow::Result<RunFolder> {
        fs::create_dir_all(&self.root)
            .with_context(|| format!("create the runs folder {}", self.root.display()))?;
        for name in [LATEST, LAST_FAILED] {
            self.clear_link_path(&self.root.join(name))?;
        }
        let root = self.root.canonicalize().context("resolve the runs folder")?;
        let time = started.strftime(ID_TIME);
        // Use a random suffix, not the PID. Containers on different machines have the same small
        // PIDs, and their runs may be merged.
        let mut suffix = RandomState::new().hash_one(std::process::id());
        let folder = loop {
            let id = format!("{time}-{:04x}", suffix & 0xffff);
            let path = root.join(&id);
            match fs::create_dir(&path) {
                Ok(()) => break RunFolder { id, path },
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => suffix += 1,
                Err(error) => {
                    return Err(error).with_context(|| format!("create {}", path.display()));
                }
            }
        };
        let mut parts = vec![TRACES.to_owned(), LOGS.to_owned()];
        parts.extend((1..=nodes).map(|node| data(&node_name(node))));
        for part in parts {
            fs::create_dir_all(folder.join(&part))
                .with_context(|| format!("create {part} in {}", folder.path.display()))?;
        }
        self.link(LATEST, &folder)?;
        Ok(folder)
    }

    pub fn complete(&self, folder: &RunFolder, record: &RunRecord) -> anyhow::Result<()> {
        self.complete_with_cpu(folder, record, None)
    }

    pub(crate) fn complete_with_cpu(
        &self,
        folder: &RunFolder,
        record: &RunRecord,
        cpu_ms: Option<CpuSplit>,
    ) -> anyhow::Result<()> {
        folder.write_json(RUN, &StoredRecord { record, cpu_ms })?;
        if is_failure(record) {
            self.link(LAST_FAILED, folder)?;
        }
        Ok(())
    }

    pub fn list(&self) -> anyhow::Result<Vec<RunFolder>> {
        let entries = match fs::read_dir(&self.root) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(error) => {
                return Err(error).with_context(|| format!("read {}", self.root.display()));
            }
        };
        let mut runs = Vec::new();
        for entry in entries {
            let entry = entry.with_context(|| format!("read {}", self.root.display()))?;
            let id = entry.file_name().to_string_lossy().into_owned();
            let is_folder = entry.file_type().is_ok_and(|kind| kind.is_dir());
            if is_folder && id.starts_with("20") {
                runs.push(RunFolder { id, path: entry.path() });
            }
        }
        runs.order_by(|one, other| one.id.cmp(&other.id));
        Ok(runs)
    }

    /// Removes a run unless it is in use, and returns whether it did. The folder is renamed first,
    /// so a half-removed run is never mistaken for a run.
    pub fn remove(&self, folder: &RunFolder) -> anyhow::Result<bool> {
        let context = || format!("remove {}", folder.path.display());
        let opened = File::open(&folder.path).with_context(context)?;
        // On a file system without locks, the run counts as unused.
        let Some(_claimed) = Lock::try_exclusive(opened) else { return Ok(false) };
        MountPoints::find(&folder.path).and_then(|it| it.ensure_none()).with_context(context)?;
        let gone = self.root.join(format!(".{}{REMOVED}", folder.id));
        let removed = fs::rename(&folder.path, &gone).and_then(|()| remove_tree(&gone));
        removed.with_context(context).map(|()| true)
    }

    /// Finishes any removals that were interrupted.
    pub fn finish_removals(&self) {
        for entry in fs::read_dir(&self.root).into_iter().flatten().flatten() {
            let name = entry.file_name().to_string_lossy().into_owned();
            let id = name.strip_prefix('.').and_then(|name| name.strip_suffix(REMOVED));
            let was_run = id.map(|id| RunFolder { id: id.to_owned(), path: entry.path() });
            if was_run.is_some_and(|run| run.started().is_some()) {
                let _ = remove_tree(&entry.path());
            }
        }
    }

    /// Atomically points `latest` or `last-failed` at a run.
    fn link(&self, name: &str, folder: &RunFolder) -> anyhow::Result<()> {
        let link_path = self.root.join(name);
        self.clear_link_path(&link_path)?;
        let fresh = self.root.join(format!(".{name}-{}", folder.id));
        let _ = fs::remove_file(&fresh);
        symlink(&folder.id, &fresh)
            .and_then(|()| fs::rename(&fresh, &link_path))
            .with_context(|| format!("point {} at {}", link_path.display(), folder.id))
    }

    /// Clears a folder that is in the way of a link. Archivers that follow links leave a copy of a
    /// run there. The copy is deleted, or becomes the run if the original is missing.
    fn clear_link_path(&self, link_path: &Path) -> anyhow::Result<()> {
        let is_folder = || link_path.symlink_metadata().is_ok_and(|it| it.is_dir());
        if !is_folder() {
            return Ok(());
        }
        // A run that started at the same moment may be clearing it.
        let _held = lock_parent(link_path);
        if !is_folder() {
            return Ok(());
        }
        let moved =
            if is_run(link_path) && self.list()?.iter().any(|run| is_copy(link_path, &run.path)) {
                remove_tree(link_path)
            } else if let Some(own) = self.proper_path(link_path).filter(|own| !own.exists()) {
                fs::rename(link_path, own)
            } else {
                let text = format!(
                    "{} should be a link to a run, but is a folder; move it away",
                    link_path.display()
                );
                return Err(SetupError::Environment(text).into());
            };
        moved.with_context(|| format!("move {} out of the way", link_path.display()))
    }

    /// The proper path for a misplaced run. The id comes from its record, or from its plan's
    /// modification time if the runner was killed before writing one.
    fn proper_path(&self, link_path: &Path) -> Option<PathBuf> {
        let named = |id: String| RunFolder { path: self.root.join(&id), id };
        let record = RunRecord::read(link_path).ok()?;
        let recorded = record.map(|it| named(it.id)).filter(|own| own.started().is_some());
        if let Some(own) = recorded {
            return Some(own.path);
        }
        let planned = link_path.join(PLAN).metadata().and_then(|plan| plan.modified()).ok()?;
        let time = Timestamp::try_from(planned).ok()?.strftime(ID_TIME).to_string();
        let suffix = RandomState::new().hash_one(time.as_str()) & 0xffff;
        Some(named(format!("{time}-{suffix:04x}")).path)
    }

    /// Updates `last-failed` after a run has been checked again.
    pub fn update_last_failed(&self, folder: &RunFolder, record: &RunRecord) -> anyhow::Result<()> {
        let link_path = self.root.join(LAST_FAILED);
        // The run's parent folder may not be a runs folder.
        if !self.root.join(LATEST).is_symlink() {
            return Ok(());
        }
        let linked = fs::read_link(&link_path).ok().map(|to| to.to_string_lossy().into_owned());
        if is_failure(record) {
            let is_newest = linked.is_none_or(|linked| linked < folder.id);
            return if is_newest { self.link(LAST_FAILED, folder) } else { Ok(()) };
        }
        if linked.as_ref() != Some(&folder.id) {
            return Ok(());
        }
        let has_failed = |run: &RunFolder| {
            RunRecord::read(&run.path).ok().flatten().is_some_and(|it| is_failure(&it))
        };
        match self.list()?.into_iter().rev().find(has_failed) {
            Some(run) => self.link(LAST_FAILED, &run),
            None => fs::remove_file(&link_path)
                .with_context(|| format!("remove the link {}", link_path.display())),
        }
    }
}

/// Waits until no other run is replacing a folder beside `path`, and keeps them waiting until the
/// lock is dropped. On a file system without locks, nothing waits.
fn lock_parent(path: &Path) -> Option<Lock> {
    Lock::exclusive(File::open(path.parent()?).ok()?)
}

/// Whether the run qualifies as `last-failed`. Campaign controls do not, because they are expected
/// to fail.
fn is_failure(record: &RunRecord) -> bool {
    let is_control = matches!(record.settings.part, Some(Part::Night { control: true, .. }));
    record.verdict == Verdict::Violation && !is_control
}

/// Whether `folder` is a copy of `run`. No two runs have the same record, or the same process ids
/// and times.
fn is_copy(folder: &Path, run: &Path) -> bool {
    let are_alike =
        |path: fn(&Path) -> PathBuf| fs::read(path(folder)).ok() == fs::read(path(run)).ok();
    // If the runner was killed, only one of the two may have been checked since.
    let is_one_checked = folder.join(RUN).exists() != run.join(RUN).exists();
    are_alike(|it| it.join(PLAN))
        && are_alike(|it| PROCESSES.path(it))
        && (is_one_checked || are_alike(|it| it.join(RUN)))
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::time::Duration;

    use super::*;

    /// A store in a temporary folder.
    pub(super) fn store() -> (Store, tempfile::TempDir) {
        let folder = tempfile::tempdir().unwrap();
        (Store::new(folder.path().join("runs")), folder)
    }

    /// Calls `work` for all items at the same moment, each in its own thread.
    fn at_once<T: Sync, R: Send>(items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
        let barrier = Barrier::new(items.len());
        let work = |item| (barrier.wait(), work(item)).1;
        std::thread::scope(|scope| {
            let threads: Vec<_> = items.iter().map(|it| scope.spawn(move || work(it))).collect();
            threads.into_iter().map(|it| it.join().unwrap()).collect()
        })
    }

    #[test]
    fn a_run_is_locked_while_in_use_and_removed_completely() {
        let (store, _folder) = store();
        let time: Timestamp = "2026-11-24T06:40:00Z".parse().unwrap();
        let run = store.create(time, 1).unwrap();
        let listed = store.list().unwrap().remove(0);
        assert_eq!(listed.started(), Some(time));
        assert!(!listed.is_running());
        let held = run.lock_running();
        assert!(listed.is_running());
        drop(held);
        assert!(!listed.is_running() && !listed.is_in_use());
        let shielded = run.lock_in_use();
        assert!(
            listed.is_in_use() && !listed.is_running(),
            "a replayed run is in use, but not running"
        );
        drop(shielded);
        // A removal was interrupted.
        let half = store.root().join(format!(".{}-removed", listed.id));
        fs::create_dir_all(half.join("data")).unwrap();
        fs::create_dir(store.root().join(".notes-removed")).unwrap();
        store.finish_removals();
        let shielded = run.lock_in_use();
        assert!(!store.remove(&listed).unwrap() && listed.path.exists());
        drop(shielded);
        assert!(store.remove(&listed).unwrap());
        assert!(!half.exists() && !listed.path.exists());
        assert!(
            store.root().join(".notes-removed").exists(),
            "this folder does not belong to the store"
        );
        for name in ["2026-11-24T06-40-00Z", "2026-11-24T06-40-00Z-copy", "2026-notes", "20"] {
            assert_eq!(RunFolder { id: name.into(), path: "x".into() }.started(), None, "{name}");
        }
    }

    #[test]
    fn a_folder_that_cannot_be_made_is_an_error_that_names_it() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("file"), "").unwrap();
        let store = Store::new(folder.path().join("file/runs"));
        let error = format!("{:#}", store.create(jiff::Timestamp::UNIX_EPOCH, 1).unwrap_err());
        assert!(error.contains("create the runs folder") && error.contains("file/runs"), "{error}");
    }

    /// An archiver may have replaced the links with copies.
    #[test]
    fn a_copy_that_replaced_a_link_is_moved_and_no_run_is_lost() {
        let (store, _folder) = store();
        let time: Timestamp = "2026-11-24T06:40:00Z".parse().unwrap();
        let run = store.create(time, 1).unwrap();
        let record = RunRecord { id: run.id.clone(), ..RunRecord::default() };
        run.write_json(RUN, &record).unwrap();
        let latest = store.root().join(LATEST);
        let as_folder = || {
            fs::remove_file(&latest).unwrap();
            fs::create_dir(&latest).unwrap();
            fs::copy(run.join(RUN), latest.join(RUN)).unwrap();
        };
        as_folder();
        store.link(LATEST, &run).unwrap();
        assert!(latest.is_symlink() && run.path.is_dir());
        as_folder();
        fs::remove_dir_all(&run.path).unwrap();
        store.link(LATEST, &run).unwrap();
        assert!(latest.is_symlink() && run.join(RUN).is_file(), "the copy became the run");
        fs::remove_file(&latest).unwrap();
        fs::create_dir(&latest).unwrap();
        let error = store.link(LATEST, &run).unwrap_err().to_string();
        assert!(error.contains("move it away"), "{error}");
    }

    #[test]
    fn runs_that_are_set_aside_at_once_leave_one_whole_folder() {
        let (store, _folder) = store();
        for _ in 0..50 {
            let runs = [(); 4].map(|()| store.create(Timestamp::UNIX_EPOCH, 1).unwrap());
            let aside = runs[0].path.with_file_name("aside");
            for folder in at_once(&runs, |run| run.set_aside("aside")) {
                assert_eq!(folder, aside);
            }
            assert!(aside.join(LOGS).is_dir() && runs.iter().all(|run| !run.path.exists()));
        }
    }

    /// A campaign starts several runs in a folder that was restored from an archive.
    #[test]
    fn runs_that_start_at_once_all_get_past_a_copy() {
        let time: Timestamp = "2026-11-24T06:40:00Z".parse().unwrap();
        for _ in 0..50 {
            let (store, _folder) = store();
            let run = store.create(time, 1).unwrap();
            let record = RunRecord { id: run.id.clone(), ..RunRecord::default() };
            fs::write(run.join(RUN), serde_json::to_vec(&record).unwrap()).unwrap();
            let latest = store.root().join(LATEST);
            fs::remove_file(&latest).unwrap();
            fs::create_dir(&latest).unwrap();
            fs::copy(run.join(RUN), latest.join(RUN)).unwrap();
            for created in at_once(&[(); 4], |()| store.create(time, 1)) {
                created.unwrap();
            }
            assert!(latest.is_symlink() && run.join(RUN).is_file());
            assert_eq!(store.list().unwrap().len(), 5);
        }
    }

    /// A job that is killed at its time limit leaves a run without a record, and its archive
    /// contains that run twice.
    #[test]
    fn a_copy_of_a_run_whose_runner_was_killed_makes_way_too() {
        // A long run's process log is compressed.
        for processes in ["processes.jsonl", "processes.jsonl.gz"] {
            a_copy_makes_way(processes);
        }
    }

    fn a_copy_makes_way(processes: &str) {
        let (store, _folder) = store();
        let time: Timestamp = "2026-11-24T06:40:00Z".parse().unwrap();
        let [killed, other] = [(); 2].map(|()| store.create(time, 1).unwrap());
        for (run, pid) in [(&killed, "11"), (&other, "12")] {
            fs::write(run.join(PLAN), "{}").unwrap();
            fs::write(run.join(processes), pid).unwrap();
        }
        let latest = store.root().join(LATEST);
        let as_folder = || {
            fs::remove_file(&latest).unwrap();
            fs::create_dir(&latest).unwrap();
            fs::write(latest.join(PLAN), "{}").unwrap();
            fs::write(latest.join(processes), "11").unwrap();
        };
        as_folder();
        store.link(LATEST, &other).unwrap();
        assert!(latest.is_symlink());
        assert_eq!(store.list().unwrap().len(), 2, "the copy of an existing run was deleted");
        as_folder();
        fs::remove_dir_all(&killed.path).unwrap();
        store.link(LATEST, &other).unwrap();
        let runs = store.list().unwrap();
        let kept = runs.iter().find(|run| run.id != other.id).unwrap();
        assert_eq!(fs::read_to_string(kept.join(processes)).unwrap(), "11");
        assert!(latest.is_symlink() && kept.started().is_some());
    }

    #[test]
    fn last_failed_follows_a_run_that_was_checked_again() {
        let (store, _folder) = store();
        let failed = || {
            let run = store.root().join(LAST_FAILED).canonicalize().ok()?;
            Some(run.file_name()?.to_str()?.to_owned())
        };
        let check_as = |run: &RunFolder, verdict| {
            let record = RunRecord { id: run.id.clone(), verdict, ..RunRecord::default() };
            run.write_json(RUN, &record).unwrap();
            store.update_last_failed(run, &record).unwrap();
        };
        let time: Timestamp = "2026-11-24T06:40:00Z".parse().unwrap();
        let runs = [0, 1, 2].map(|second| {
            let time = time + Duration::from_secs(second);
            let run = store.create(time, 1).unwrap();
            check_as(&run, Verdict::Pass);
            run
        });
        assert_eq!(failed(), None);
        check_as(&runs[1], Verdict::Violation);
        check_as(&runs[0], Verdict::Violation);
        assert_eq!(failed().as_ref(), Some(&runs[1].id), "the newest");
        check_as(&runs[2], Verdict::Pass);
        check_as(&runs[1], Verdict::Pass);
        assert_eq!(failed().as_ref(), Some(&runs[0].id));
        check_as(&runs[0], Verdict::Undecided);
        assert_eq!(failed(), None);
    }

    /// Runs the calling test again in a mount namespace of its own, and returns whether this is that second run.
    fn is_in_own_namespace() -> bool {
        const INSIDE: &str = "WHITEWATER_TEST_HAS_MOUNT_NAMESPACE";
        if std::env::var_os(INSIDE).is_some() {
            return true;
        }
        let unshare = || {
            let mut command = std::process::Command::new("unshare");
            command.args(["--map-root-user", "--mount"]).env(INSIDE, "1");
            command
        };
        if !unshare().arg("true").output().is_ok_and(|it| it.status.success()) {
            eprintln!("skipped: the tests of mount points need user namespaces");
            return false;
        }
        let (program, test) = (std::env::current_exe().unwrap(), std::thread::current());
        let output =
            unshare().arg(program).args(["--exact", test.name().unwrap()]).output().unwrap();
        let printed = String::from_utf8_lossy(&output.stdout);
        assert!(printed.contains("ok. 1 passed"), "{printed}");
        false
    }

    #[test]
    fn nothing_behind_a_mount_point_is_removed_or_changed() {
        const KEY: &str = "-----BEGIN EC PRIVATE KEY-----\nAbc+\n-----END EC PRIVATE KEY-----\n";
        if !is_in_own_namespace() {
            return;
        }
        let (store, top) = store();
        let run = store.create(Timestamp::UNIX_EPOCH, 1).unwrap();
        let (volume, node) = (top.path().join("volume"), run.join("data/n1"));
        let (disk, own) = (node.join("a disk"), node.join("own"));
        [&volume, &disk, &own].iter().for_each(|it| fs::create_dir_all(it).unwrap());
        // Masking would overwrite this file, and trimming would rename it.
        fs::write(volume.join("a:key"), KEY).unwrap();
        let (flags, none) = (nix::mount::MsFlags::MS_BIND, None::<&str>);
        nix::mount::mount(Some(&volume), &disk, none, flags, none).unwrap();

        masking::mask_data(&run, |_| {});
        retention::trim_data(&run, |warning| panic!("{warning}"));
        let refused = [removal::empty_folder(&node), removal::empty_folder(&disk)];
        assert!(store.remove(&run).is_err() && own.exists());
        for result in refused.into_iter().chain([removal::remove_tree(&run.path)]) {
            assert!(result.unwrap_err().to_string().contains("data/n1/a disk, and"));
        }
        assert_eq!(fs::read_to_string(volume.join("a:key")).unwrap(), KEY);
        assert!(!own.exists());
        nix::mount::umount(&disk).unwrap();
    }
}
