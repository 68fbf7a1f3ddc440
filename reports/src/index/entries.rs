//! Lists the runs in a runs directory, including those whose folder was deleted and that only have
//! a line in index.jsonl.
//!
//! index.jsonl is also a cache. Each line stores the modification time of its run, and the folder
//! is only read again if that changes. Two runs that end together may overwrite each other's line.
//! The next writer finds the folder and restores the line.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use whitewater_checker::internal::health::{Peaks, RunPeaks};
use whitewater_checker::store::run_folder::{
    Figures, LINKS, Part, PlanOutline, REPORT, RUN, RUN_LINES, RunLine, RunRecord, is_run,
};
use whitewater_checker::{CheckError, Verdict};
use whitewater_history::internal::SharedSort;

use crate::ReportError;
use crate::load::{settings_of, time_of_name};
use crate::story::{self, quoted, scenario, tagline};

/// The default runs directory.
const RUNS: &str = "runs";

#[derive(Clone, Debug, Default)]
pub(super) struct Entry {
    pub(super) line: RunLine,
    pub(super) peaks: Peaks,
    /// The start time, formatted for display and sorting.
    pub(super) began: String,
    /// Whether the run has neither run.json nor a later report. It is still running or was killed.
    pub(super) is_incomplete: bool,
    pub(super) has_folder: bool,
    /// The URL of the report, relative to the index. Empty if there is none.
    pub(super) link: String,
    /// The name of the runs directory. Commands are written to be run from its parent.
    pub(super) runs_dir_name: String,
}

impl Entry {
    /// Whether the run used a mutant, so that a violation is expected.
    pub(super) fn is_canary(&self) -> bool {
        self.line.mutant.is_some()
    }

    /// Whether the run was started manually, and not as part of a series.
    pub(super) fn is_by_hand(&self) -> bool {
        self.line.part.is_none()
    }

    /// The campaign that the run belongs to, and whether it was a control there.
    pub(super) fn campaign(&self) -> Option<(&str, bool)> {
        match &self.line.part {
            Some(Part::Night { night, control, .. }) => Some((night, *control)),
            _ => None,
        }
    }

    pub(super) fn signature(&self) -> Option<&str> {
        self.line.figures.signature.as_deref()
    }

    /// The suggested next command. A violation is replayed, using its shrunk plan if there is one.
    /// Any other run is shown. Empty if the folder is gone.
    pub(super) fn command(&self) -> String {
        if let Some(shrunk) = self.line.shrunk.as_ref().filter(|_| self.has_folder) {
            return moved(&shrunk.command, &self.line.id, &self.runs_dir_name);
        }
        let elsewhere = match self.runs_dir_name.as_str() {
            "" | RUNS => String::new(),
            runs_dir_name => format!(" --runs-dir={}", quoted(runs_dir_name)),
        };
        let verb = match self.line.verdict() {
            Verdict::Violation if !self.is_incomplete => "replay",
            _ => "show",
        };
        match self.has_folder {
            true => format!("whitewater {verb} {}{elsewhere}", quoted(&self.line.id)),
            false => String::new(),
        }
    }
}

/// Fixes the path into a run in a command if the run has moved to another runs directory.
pub(super) fn moved(command: &str, id: &str, runs_dir_name: &str) -> String {
    let Some(at) = command.find(id).filter(|_| !runs_dir_name.is_empty()) else {
        return command.to_owned();
    };
    let plan = command[at..].split(' ').next().unwrap_or_default();
    let start = command[..at].rfind([' ', '=']).map_or(0, |before| before + 1);
    let folder = Path::new(&command[start..at]);
    let is_there = match folder.is_absolute() {
        true => folder.join(plan).exists(),
        false => folder.ends_with(runs_dir_name),
    };
    // The start of a quoted path cannot be found without parsing the shell syntax.
    if is_there || command[..at].contains('\'') {
        return command.to_owned();
    }
    let path = format!("{runs_dir_name}/{plan}");
    format!("{}{}{}", &command[..start], quoted(&path), &command[at + plan.len()..])
}

#[derive(Debug, Default)]
pub(super) struct Runs {
    pub(super) entries: Vec<Entry>,
    /// The new contents of index.jsonl. `None` if it is up to date.
    lines: Option<Vec<RunLine>>,
    peaks: RunPeaks,
    pub(super) remarks: Vec<String>,
}

impl Runs {
    /// Reads new and changed run folders, and takes the other runs from index.jsonl.
    pub(super) fn read(runs_dir: &Path) -> Result<Runs, ReportError> {
        let mut remarks = Vec::new();
        let kept = RunLine::read_all(runs_dir, &mut remarks)?;
        let (count, mut peaks) = (kept.len(), RunPeaks::default());
        peaks.add_index(runs_dir);
        let mut lines: BTreeMap<String, RunLine> =
            kept.into_iter().map(|line| (line.id.clone(), line)).collect();
        let mut is_changed = !remarks.is_empty() || lines.len() < count;
        // Runs that are unfinished or have an unreadable record.
        let mut others = Vec::new();
        let mut has_folder = BTreeSet::new();
        for name in folders(runs_dir)? {
            let folder = runs_dir.join(&name);
            let changed_ms = RunLine::changed_ms(&folder);
            let is_known = |line: &RunLine| Some(line.changed_ms) == changed_ms;
            if lines.get(&name).is_some_and(is_known) {
                has_folder.insert(name);
                continue;
            }
            match RunLine::from_folder(&folder, scenario, tagline) {
                Ok(Some(mut line)) => {
                    is_changed = true;
                    // Save space: the headline of an ordinary pass can be rebuilt from the figures.
                    if line.figures.headline == of_pass(&line) {
                        line.figures.headline.clear();
                    }
                    peaks.add_run(&name, &folder);
                    lines.insert(name.clone(), line);
                    has_folder.insert(name);
                }
                Ok(None) if !is_run(&folder) => {}
                other => others.push(incomplete(&folder, &name, other.err())),
            }
        }
        let is_other = |id: &str| others.iter().any(|other| other.line.id == id);
        let own = lines.values().filter(|line| !is_other(&line.id));
        let mut entries: Vec<Entry> = own.map(gone).collect();
        for entry in entries.iter_mut().filter(|entry| has_folder.contains(&entry.line.id)) {
            entry.has_folder = true;
            entry.link = link(&runs_dir.join(&entry.line.id), &entry.line.id);
        }
        entries.extend(others);
        let runs_dir_name = runs_dir.canonicalize().ok();
        let runs_dir_name = runs_dir_name
            .as_deref()
            .and_then(Path::file_name)
            .unwrap_or_default()
            .to_string_lossy();
        for entry in &mut entries {
            entry.runs_dir_name = runs_dir_name.to_string();
            entry.peaks = peaks.0.get(&entry.line.id).cloned().unwrap_or_default();
        }
        entries
            .order_by(|one, other| (&one.began, &one.line.id).cmp(&(&other.began, &other.line.id)));
        Ok(Runs {
            entries,
            lines: is_changed.then(|| lines.into_values().collect()),
            peaks,
            remarks,
        })
    }

    /// Writes index.jsonl if it is out of date.
    pub(super) fn keep(&self, runs_dir: &Path) -> Result<(), ReportError> {
        let Some(lines) = &self.lines else { return Ok(()) };
        let path = RUN_LINES.path(runs_dir);
        self.peaks.write_index(runs_dir, lines).map_err(crate::failed("write", &path))
    }
}

/// The names of the subfolders of a runs directory, except those reserved for links.
fn folders(runs_dir: &Path) -> Result<Vec<String>, ReportError> {
    let list = fs::read_dir(runs_dir).map_err(crate::failed("read", runs_dir))?;
    let folders = list.flatten().filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    let names = folders.filter_map(|entry| entry.file_name().into_string().ok());
    Ok(names.filter(|name| !LINKS.contains(&name.as_str())).collect())
}

fn gone(line: &RunLine) -> Entry {
    let mut line = line.clone();
    if line.figures.headline.is_empty() && line.verdict() == Verdict::Pass {
        line.figures.headline = of_pass(&line);
    }
    Entry { began: readable(&line.started_at), line, ..Entry::default() }
}

fn of_pass(line: &RunLine) -> String {
    // Only a run without clients can pass without an operation.
    story::pass_headline(
        "No violation found",
        Some(line.figures.ok).filter(|it| *it > 0),
        line.figures.faults_effective,
    )
}

fn incomplete(folder: &Path, name: &str, error: Option<CheckError>) -> Entry {
    let figures = Figures::read(folder);
    let drawn = figures.as_ref().and_then(|figures| figures.verdict);
    let mut figures = figures.unwrap_or_default();
    match error {
        Some(error) => figures.headline = error.to_string(),
        None if figures.headline.is_empty() => {
            figures.headline = format!("no {RUN}: still running, or its runner was killed");
        }
        None => {}
    }
    figures.verdict = Some(drawn.unwrap_or(Verdict::Undecided));
    Entry {
        began: of_name(name),
        // If a killed run has a report, it has been checked and has a verdict.
        is_incomplete: drawn.is_none(),
        has_folder: true,
        link: link(folder, name),
        line: RunLine {
            id: name.to_owned(),
            scenario: scenario_of_plan(folder),
            figures,
            ..RunLine::default()
        },
        ..Entry::default()
    }
}

/// The relative URL of a run's report. Empty if there is none.
fn link(folder: &Path, name: &str) -> String {
    match folder.join(REPORT).exists() {
        true => format!("{}/{REPORT}", encoded(name)),
        false => String::new(),
    }
}

/// The scenario of a run without a record, taken from its plan.
fn scenario_of_plan(folder: &Path) -> String {
    let settings = settings_of(PlanOutline::read(folder).ok().flatten().unwrap_or_default());
    match settings.workload.is_empty() {
        true => "unknown".to_owned(),
        false => scenario(&RunRecord { settings, ..RunRecord::default() }),
    }
}

/// Formats `2026-11-24T06:40:00Z` as `2026-11-24 06:40:00`, which still sorts correctly.
pub(super) fn readable(time: &str) -> String {
    let text = time.trim_end_matches('Z').replacen('T', " ", 1);
    text.split('.').next().unwrap_or_default().to_owned()
}

/// A run's start time from its folder name, formatted like the other times so that it sorts with
/// them. A name without a time is returned unchanged.
fn of_name(name: &str) -> String {
    match time_of_name(name).as_str() {
        "" => name.to_owned(),
        time => readable(time),
    }
}

fn encoded(name: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte);
    let letter = |byte: u8| match is_plain(byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    name.bytes().map(letter).collect()
}

#[cfg(test)]
mod tests {
    use whitewater_checker::store::run_folder::{Shrunk, write_json};

    use super::*;

    #[test]
    fn times_read_and_sort() {
        assert_eq!(readable("2026-11-24T06:40:00.123Z"), "2026-11-24 06:40:00");
        assert_eq!(readable(""), "");
        assert_eq!(of_name("2026-11-24T06-40-00Z-7f3a"), "2026-11-24 06:40:00");
        assert_eq!(of_name("notes"), "notes");
    }

    #[test]
    fn commands_are_for_the_folder_that_the_run_lies_in_now() {
        let of = |runs_dir_name: &str, command: Option<&str>| {
            let shrunk =
                command.map(|command| Shrunk { command: command.into(), ..Shrunk::default() });
            let line = RunLine { id: "r-1".into(), shrunk, ..RunLine::default() };
            Entry {
                line,
                has_folder: true,
                runs_dir_name: runs_dir_name.into(),
                ..Entry::default()
            }
            .command()
        };
        assert_eq!(of("runs", None), "whitewater show r-1");
        assert_eq!(of("all", None), "whitewater show r-1 --runs-dir=all");
        let made = "whitewater run --plan runs-2/r-1/shrunk/plan.json --mutant x";
        assert_eq!(
            of("all", Some(made)),
            "whitewater run --plan all/r-1/shrunk/plan.json --mutant x"
        );
        assert_eq!(
            of("all (1)", Some(made)),
            "whitewater run --plan 'all (1)/r-1/shrunk/plan.json' --mutant x"
        );
        let nested = "whitewater run --plan=ci/all/r-1/shrunk/plan.json";
        assert_eq!(of("all", Some(nested)), nested);
        let root = tempfile::tempdir().unwrap();
        let plan = root.path().join("all/r-1/shrunk/plan.json");
        let absolute = format!("whitewater run --plan={}", plan.display());
        assert_eq!(of("all", Some(&absolute)), "whitewater run --plan=all/r-1/shrunk/plan.json");
        fs::create_dir_all(plan.parent().unwrap()).unwrap();
        fs::write(&plan, "{}").unwrap();
        assert_eq!(of("all", Some(&absolute)), absolute, "the plan is still there");
        let odd = "whitewater run --plan '/a b/r-1/shrunk/plan.json'";
        assert_eq!(of("all", Some(odd)), odd);
    }

    #[test]
    fn a_folder_name_cannot_leave_its_address() {
        assert_eq!(encoded("2026-11-24T06-40-00Z-7f3a"), "2026-11-24T06-40-00Z-7f3a");
        assert_eq!(encoded("a b/#\"ü"), "a%20b%2F%23%22%C3%BC");
    }

    /// Creates a run folder with the given verdict.
    fn run(root: &Path, id: &str, verdict: Verdict) {
        let folder = root.join(id);
        fs::create_dir_all(&folder).unwrap();
        let started_at = "2026-12-17T03:40:00Z".to_owned();
        let record = RunRecord { id: id.into(), verdict, started_at, ..RunRecord::default() };
        write_json(&folder.join(RUN), &record).unwrap();
    }

    fn verdicts(root: &Path) -> Vec<(String, Verdict, bool)> {
        let runs = Runs::read(root).unwrap();
        runs.keep(root).unwrap();
        let summary =
            |entry: &Entry| (entry.line.id.clone(), entry.line.verdict(), entry.has_folder);
        runs.entries.iter().map(summary).collect()
    }

    #[test]
    fn a_run_outlives_its_folder_and_is_read_again_only_where_it_changed() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        run(root, "a", Verdict::Pass);
        run(root, "b", Verdict::Pass);
        let (a, b) =
            (|verdict, is| ("a".to_owned(), verdict, is), |is| ("b".to_owned(), Verdict::Pass, is));
        assert_eq!(verdicts(root), [a(Verdict::Pass, true), b(true)]);
        assert!(Runs::read(root).unwrap().lines.is_none(), "nothing is new");
        // An unchanged run is not read again, so corrupting b's record has no effect.
        let record = root.join("b").join(RUN);
        let time = fs::metadata(&record).unwrap().modified().unwrap();
        fs::write(&record, "{").unwrap();
        fs::File::options().write(true).open(&record).unwrap().set_modified(time).unwrap();
        // A run that was checked again is read again.
        run(root, "a", Verdict::Violation);
        let later = time + std::time::Duration::from_secs(7);
        let a_record = root.join("a").join(RUN);
        fs::File::options().write(true).open(a_record).unwrap().set_modified(later).unwrap();
        assert_eq!(verdicts(root), [a(Verdict::Violation, true), b(true)]);
        fs::remove_dir_all(root.join("a")).unwrap();
        assert_eq!(verdicts(root), [a(Verdict::Violation, false), b(true)]);
    }

    #[test]
    fn the_peaks_of_a_run_outlast_its_folder() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        run(root, "a", Verdict::Pass);
        fs::write(root.join("a/vitals.jsonl"), "{\"threads\":9,\"syncs\":5}\n{\"threads\":4}\n")
            .unwrap();
        verdicts(root);
        fs::remove_dir_all(root.join("a")).unwrap();
        run(root, "b", Verdict::Pass);
        verdicts(root);
        let peaks = &Runs::read(root).unwrap().entries[0].peaks;
        assert_eq!(serde_json::to_string(peaks).unwrap(), r#"{"threads":9}"#);
    }

    #[test]
    fn a_line_that_another_writer_lost_comes_back() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        run(root, "a", Verdict::Pass);
        let earlier = Runs::read(root).unwrap();
        run(root, "b", Verdict::Pass);
        assert_eq!(verdicts(root).len(), 2);
        // Simulate a writer that read the directory before b ended and writes afterwards.
        earlier.keep(root).unwrap();
        assert_eq!(RunLine::read_all(root, &mut Vec::new()).unwrap().len(), 1);
        assert_eq!(verdicts(root).len(), 2);
        assert_eq!(RunLine::read_all(root, &mut Vec::new()).unwrap().len(), 2);
    }

    #[test]
    fn a_newer_file_is_left_as_it_is() {
        let root = tempfile::tempdir().unwrap();
        run(root.path(), "a", Verdict::Pass);
        let newer = r#"{"schema_version":9,"id":"z"}"#;
        fs::write(RUN_LINES.path(root.path()), newer).unwrap();
        let error = Runs::read(root.path()).unwrap_err().to_string();
        assert!(error.contains("use a newer whitewater"), "{error}");
    }
}
