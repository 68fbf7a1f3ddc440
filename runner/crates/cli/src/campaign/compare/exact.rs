//! What `compare --deterministic` adds: it tries stored failures first, follows the changed lines, and aims at them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use whitewater_checker::Verdict;
use whitewater_checker::internal::{
    ChangedLines, LineCoverage, MILLISECOND, text_of, violation_signatures,
};
use whitewater_checker::store::run_folder::comparison::{self, ComparedBuild, ComparedRun, Side};
use whitewater_checker::store::run_folder::{PLAN, STORED_FAULTS};
use whitewater_engine::reproducer::rule::Observation;
use whitewater_engine::run::relative_to_cwd;
use whitewater_history::internal::SharedSort;
use whitewater_schedule::plan::Plan;

use super::change::KnownFiles;
use super::focus::Focus;
use super::{Comparison, Plans, change, compared_run, diff, write_plan};
use crate::campaign::child_run::RunResult;
use crate::campaign::executor::{Each, Executor};
use crate::campaign::git::PrivateClone;
use crate::campaign::nightly::stored_plan;
use crate::console::exit::{Exit, usage};
use crate::console::plan_file::read_plan;

/// The most stored failures that are tried, so that there is time for new seeds.
const STORED_MAX: usize = 5;

pub(super) struct Change {
    pub(super) lines: ChangedLines,
    /// Whether there is a diff. Without one, recording the lines would only take time.
    pub(super) is_known: bool,
    files: KnownFiles,
    /// What has reached changed lines under faults, and has not been repeated yet.
    focuses: Vec<Focus>,
}

impl Change {
    /// Takes the changed lines from a file, or else from the revisions.
    pub(super) fn new(
        diff: Option<&Path>,
        repository: &Path,
        [a, b]: [&ComparedBuild; 2],
    ) -> anyhow::Result<Self> {
        let mut lines = ChangedLines::default();
        let mut files = KnownFiles::default();
        match (diff, a.revision.as_deref().zip(b.revision.as_deref())) {
            (Some(path), _) => (lines, files) = from_file(path)?,
            (None, Some((a, b))) => (lines, files) = from_revisions(repository, a, b)?,
            (None, None) => {
                lines.missing = Some(
                    "the builds are not both git revisions; pass their difference as --diff".into(),
                )
            }
        }
        files.paths.extend(lines.files.keys().chain(lines.removals.keys()).cloned());
        Ok(Self { is_known: lines.missing.is_none(), lines, files, focuses: Vec::new() })
    }

    pub(super) fn add_run(&mut self, ended: &RunResult) {
        let Some((folder, record)) = ended.folder.as_deref().zip(ended.record.as_ref()) else {
            return;
        };
        let Some(mut run) = LineCoverage::read(folder) else { return };
        // A file that was compiled through a link has another path in the repository.
        let resolved = |path: String| {
            let real = Some(Path::new(&path))
                .filter(|it| it.is_absolute())
                .and_then(|it| it.canonicalize().ok());
            real.map_or(path, |it| it.display().to_string())
        };
        run.files = std::mem::take(&mut run.files)
            .into_iter()
            .map(|(path, it)| (resolved(path), it))
            .collect();
        // A diff names only the changed files. The current folder is likely to have the others.
        for path in run.files.keys().filter(|_| !self.files.is_complete) {
            let ends = path.match_indices('/').map(|it| &path[it.0 + 1..]);
            self.files.paths.extend(ends.filter(|it| Path::new(it).is_file()).map(str::to_owned));
        }
        let mut changed = self.lines.files.keys().chain(self.lines.removals.keys());
        let is_stale = |path: &&String| {
            run.is_older_than(Path::new(path))
                && run.files.keys().any(|it| Path::new(it).ends_with(path))
        };
        if let Some(path) = changed.find(is_stale).filter(|_| !self.files.is_complete) {
            self.lines.missing =
                Some(format!("{path} is newer than B's executable; build B again"));
            return;
        }
        // Git's own diff needs no check.
        let source = |path: &str| run.source(path).filter(|_| !self.files.is_complete);
        let reached = change::add_run(&mut self.lines, &self.files, &run, source).into_iter();
        // A time is rounded down to a millisecond.
        let reached: Vec<_> = reached
            .map(|(ms, runs)| (record.origin_ns + u64::from(ms + 1) * MILLISECOND, runs))
            .collect();
        let faults = STORED_FAULTS.read_leniently(folder, &mut Vec::new());
        self.focuses.extend(
            read_plan(&folder.join(PLAN))
                .ok()
                .and_then(|plan| Focus::new(&plan, &faults, &reached)),
        );
    }

    /// The focus of a new pair. Every second pair goes without while a changed line has not been reached, because only
    /// other programs and settings can reach it. Otherwise every fourth does.
    pub(super) fn focus_for(&mut self, pair: u32) -> Option<Focus> {
        let has_unreached = self.lines.files.values().flatten().any(|it| it.runs == Some(0));
        if pair % if has_unreached { 2 } else { 4 } == 1 {
            return None;
        }
        let best = (0..self.focuses.len())
            .max_by(|one, other| self.focuses[*one].worth.total_cmp(&self.focuses[*other].worth))?;
        Some(self.focuses.swap_remove(best))
    }
}

fn from_file(path: &Path) -> anyhow::Result<(ChangedLines, KnownFiles)> {
    let wrong = |why: &dyn std::fmt::Display| usage(format!("--diff {}: {why}", path.display()));
    let added = diff::parse(&text_of(path).map_err(|it| wrong(&it))?).map_err(|it| wrong(&it))?;
    let mut files = KnownFiles::default();
    let folders: BTreeSet<_> = added
        .files
        .keys()
        .chain(added.removals.keys())
        .flat_map(|it| Path::new(it).ancestors())
        .collect();
    for file in folders.iter().flat_map(|it| KnownFiles::GO_FILES.map(|name| it.join(name))) {
        if let Ok(text) = std::fs::read_to_string(&file) {
            files.add_go_file(&file.to_string_lossy(), &text);
        }
    }
    Ok((added, files))
}

fn from_revisions(
    repository: &Path,
    a: &str,
    b: &str,
) -> anyhow::Result<(ChangedLines, KnownFiles)> {
    // A partial clone downloads the files that it compares.
    let folder = tempfile::tempdir()?;
    let clone = PrivateClone::create(repository, folder.path())?;
    // The user's settings and attributes must not change the format, or hide a file.
    let format = "-c core.quotePath=false diff --unified=0 --text --no-color --no-ext-diff --no-textconv \
                  --no-relative --find-renames --dst-prefix=b/";
    let words: Vec<&str> = format.split(' ').chain([a, b]).collect();
    let added = diff::parse(&clone.git(&words)?).unwrap_or_default();
    let tree = clone.git(&["ls-tree", "-r", "-z", "--name-only", "--full-tree", b])?;
    let mut files = KnownFiles::default();
    files.is_complete = true;
    for path in tree.split('\0') {
        files.paths.insert(path.to_owned());
        if path.rsplit('/').next().is_some_and(|it| KnownFiles::GO_FILES.contains(&it)) {
            files.add_go_file(path, &clone.git(&["show", &format!("{b}:{path}")])?);
        }
    }
    Ok((added, files))
}

impl Comparison {
    /// Runs B with the plans of earlier failures. One with a violation that only B has becomes the first pair. The others do not
    /// count, because a known failure of both would hide a new one. Returns an exit status if a signal arrived.
    pub(super) fn retry_stored_failures(
        &mut self,
        executor: &mut Executor,
    ) -> anyhow::Result<Option<Exit>> {
        if self.change.is_none() || matches!(self.plans, Plans::One(..)) {
            return Ok(None);
        }
        let target = self.plans.for_pair(1, self.swaps, None, false)?.target.map(|it| it.name);
        for (signature, file) in stored_failures(&self.runs_dir) {
            let is_ours = |it: &Plan| it.target.as_ref().map(|it| &it.name) == target.as_ref();
            let Some(plan) = read_plan(&file).ok().filter(|it| is_ours(it) && self.has_time(4))
            else {
                continue;
            };
            let requests = [Side::B, Side::A].map(|side| self.run_request(&file, side, true));
            let mut results = <[RunResult; 2]>::default();
            let end = executor.execute(&mut Each::new(requests.into_iter(), |at, ended| {
                results[at] = ended;
                Ok(results[at].verdict() == Some(Verdict::Violation))
            }))?;
            if let Some(exit) = end.signal() {
                return Ok(Some(exit));
            }
            let [b, a] = results;
            // A fix may turn a crash into a loss of data.
            let new = new_violations(&a, &b).join(", ");
            let is_new = a.verdict().is_some() && !new.is_empty();
            let other_way = format!("fails on B in another way than on A: {new}");
            let result = match (b.verdict(), a.verdict()) {
                (Some(Verdict::Pass), _) => "passes on B with one seed, which does not show a fix",
                (_, Some(Verdict::Violation)) if is_new => &other_way,
                (Some(Verdict::Violation), Some(Verdict::Violation)) => {
                    "fails on both builds, which does not count against B"
                }
                (Some(Verdict::Violation), _) => "fails on B, but not on A",
                _ => "gave no verdict on B",
            };
            let sentence = format!(
                "The stored failure {signature} ({}) {result}.",
                relative_to_cwd(&file).display()
            );
            self.report_line(&sentence);
            self.change.iter_mut().for_each(|it| it.add_run(&b));
            self.change.iter_mut().for_each(|it| it.lines.stored_failures.push(sentence.clone()));
            if is_new {
                write_plan(&comparison::plan(&self.runs_dir, &self.record.name, 1), &plan)?;
                self.take(ComparedRun { pair: 1, ..compared_run(a, Side::A) })?;
                self.take(ComparedRun { pair: 1, ..compared_run(b, Side::B) })?;
                break;
            }
        }
        Ok(None)
    }
}

/// The violations of B's run that A's run does not show.
fn new_violations(a: &RunResult, b: &RunResult) -> Vec<String> {
    let a = a.record.as_ref().map(Observation::from_record).unwrap_or_default();
    let all = b.record.iter().flat_map(|it| violation_signatures(&it.analysis));
    all.filter(|it| a.name_of(it).is_none()).collect()
}

/// The newest stored failure of each signature, with its smallest plan. Those of mutants are left out.
fn stored_failures(runs_dir: &Path) -> Vec<(String, PathBuf)> {
    let (lines, mut seen) =
        (whitewater_reports::run_lines(runs_dir).unwrap_or_default(), BTreeSet::new());
    let failed = lines
        .into_iter()
        .rev()
        .filter(|it| it.verdict() == Verdict::Violation && it.mutant.is_none());
    let mut stored: Vec<_> = failed
        .filter_map(|it| {
            Some((it.shrunk.is_none(), it.figures.signature?, stored_plan(runs_dir, &it.id)?))
        })
        .collect();
    stored.order_by_key(|it| it.0);
    stored
        .into_iter()
        .filter(|it| seen.insert(it.1.clone()))
        .map(|it| (it.1, it.2))
        .take(STORED_MAX)
        .collect()
}
