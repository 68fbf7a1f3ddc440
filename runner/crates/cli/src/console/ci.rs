//! Reports results to GitHub Actions, as a step summary and as annotations.

use std::ffi::OsString;
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use whitewater_checker::Verdict;
use whitewater_checker::store::run_folder::{RunRecord, SUMMARY};

/// GitHub drops a step summary that is larger than this. All commands in a step share one summary.
const SUMMARY_BYTES_MAX: usize = 1 << 20;
/// Follows the first line of a summary that had to be truncated.
const TRUNCATED: &str = "Truncated: GitHub allows 1 MiB of summary per step.";

/// The settings that GitHub Actions passes to a step.
#[derive(Debug, Default)]
pub(crate) struct Github {
    /// `GITHUB_STEP_SUMMARY`: the file that collects the step's summary.
    summary: Option<PathBuf>,
    /// True if `GITHUB_ACTIONS` is `true`, which means that annotations can be printed.
    annotates: bool,
}

impl Github {
    pub(crate) fn from_environment() -> Self {
        let set = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty());
        Self::new(set("GITHUB_STEP_SUMMARY"), set("GITHUB_ACTIONS"))
    }

    fn new(summary: Option<OsString>, actions: Option<OsString>) -> Self {
        Self { summary: summary.map(Into::into), annotates: actions.is_some_and(|on| on == "true") }
    }

    /// Appends the run's summary to the step summary. One step may contain many runs.
    pub(crate) fn summarise(&self, folder: &Path) -> io::Result<()> {
        if self.summary.is_none() {
            return Ok(());
        }
        self.add(&fs::read_to_string(folder.join(SUMMARY))?)
    }

    /// Appends text to the step summary. If the text does not fit, appends only its first line, or
    /// nothing.
    pub(crate) fn add(&self, text: &str) -> io::Result<()> {
        let Some(path) = &self.summary else { return Ok(()) };
        let mut file = fs::OpenOptions::new().create(true).append(true).open(path)?;
        let taken = usize::try_from(file.metadata()?.len()).unwrap_or(usize::MAX);
        let has_room = |text: &str| text.len() < SUMMARY_BYTES_MAX.saturating_sub(taken);
        let first = text.lines().find(|line| line.contains(char::is_alphanumeric));
        let short = format!("{}\n\n{TRUNCATED}\n", first.unwrap_or_default());
        match [text, &short].into_iter().find(|text| has_room(text)) {
            Some(text) => writeln!(file, "{text}"),
            None => Ok(()),
        }
    }

    /// The annotation for a run. Returns `None` for a pass that met its objectives.
    pub(crate) fn annotation(&self, record: &RunRecord, report: &Path) -> Option<String> {
        if !self.annotates {
            return None;
        }
        let objectives = record.objectives.lines();
        let (command, word) = match record.verdict {
            Verdict::Pass if objectives.is_empty() => return None,
            Verdict::Pass if record.objectives.objectives_missed.is_empty() => {
                ("warning", "objective not measured")
            }
            Verdict::Pass => ("error", "objective missed"),
            Verdict::Violation => ("error", "violation"),
            Verdict::Error => ("error", "error"),
            Verdict::Undecided => ("warning", "undecided"),
        };
        let (headline, explanation) = whitewater_reports::sentences(record);
        let objectives: String = objectives.iter().map(|line| format!("{line}. ")).collect();
        let text = format!(
            "{headline}. {explanation} {objectives}Seed {}, report {}",
            record.seed,
            report.display()
        );
        Some(mark(command, word, &text))
    }

    /// An annotation on lines of a file in the repository, which GitHub shows in a pull request's diff.
    pub(crate) fn warning_at(&self, file: &str, (first, last): (u32, u32), text: &str) -> String {
        let file: String = file.chars().filter(|c| !c.is_control()).collect();
        let file = file.replace('%', "%25").replace(':', "%3A").replace(',', "%2C");
        match self.annotates {
            true => format!(
                "::warning file={file},line={first},endLine={last},title=whitewater%3A not reached::{text}\n"
            ),
            false => String::new(),
        }
    }

    /// The annotations for a campaign. Each entry is `(is_error, title, text)`.
    pub(crate) fn annotations(&self, marks: &[(bool, String, String)]) -> String {
        let command = |is_error: bool| if is_error { "error" } else { "warning" };
        let marks = marks.iter().filter(|_| self.annotates);
        marks.map(|(is_error, word, text)| mark(command(*is_error), word, text)).collect()
    }
}

/// Formats a GitHub workflow command.
fn mark(command: &str, word: &str, text: &str) -> String {
    let text = text.replace('%', "%25").replace('\r', "%0D").replace('\n', "%0A");
    let text: String = text.chars().filter(|c| !c.is_control()).collect();
    format!("::{command} title=whitewater%3A {word}::{text}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(verdict: Verdict) -> RunRecord {
        RunRecord {
            verdict,
            seed: 7,
            interrupted: Some("50 %\nof it".into()),
            ..RunRecord::default()
        }
    }

    #[test]
    fn an_annotation_is_always_one_line() {
        let github = Github::new(None, Some("true".into()));
        let line = |verdict| github.annotation(&record(verdict), Path::new("runs/x/report.html"));
        assert_eq!(line(Verdict::Pass), None);
        let undecided = line(Verdict::Undecided).unwrap();
        assert!(undecided.starts_with("::warning title=whitewater%3A undecided::"), "{undecided}");
        assert!(
            undecided.contains("50 %25%0Aof it") && undecided.lines().count() == 1,
            "{undecided}"
        );
        assert!(line(Verdict::Violation).unwrap().starts_with("::error "));
        assert!(line(Verdict::Error).unwrap().contains("Seed 7, report runs/x/report.html"));
        let mut missed = record(Verdict::Pass);
        missed.objectives.objectives_missed.push(
            whitewater_checker::store::objectives::MeasuredObjective {
                objective: "served>=99%".to_owned(),
                seen: "97.1%".to_owned(),
            },
        );
        let output = github.annotation(&missed, Path::new("x")).unwrap();
        assert!(output.starts_with("::error title=whitewater%3A objective missed::"), "{output}");
        assert!(
            output.contains("objective missed: served>=99%25, measured 97.1%25. Seed 7"),
            "{output}"
        );
        let outside = Github::new(None, None);
        assert_eq!(outside.annotation(&record(Verdict::Error), Path::new("x")), None);
    }

    #[test]
    fn every_run_of_a_step_adds_its_summary() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("summary.md"), "## one").unwrap();
        let all = folder.path().join("step.md");
        let github = Github::new(Some(all.clone().into()), None);
        github.summarise(folder.path()).unwrap();
        github.summarise(folder.path()).unwrap();
        assert_eq!(fs::read_to_string(all).unwrap(), "## one\n## one\n");
        Github::default().summarise(Path::new("/nonexistent")).unwrap();
    }

    #[test]
    fn summaries_are_truncated_at_the_size_limit() {
        let folder = tempfile::tempdir().unwrap();
        let all = folder.path().join("step.md");
        let github = Github::new(Some(all.clone().into()), None);
        let summary = format!("```\nPASS {}\n```\n", "x\n".repeat(200 << 10));
        for _ in 0..6 {
            github.add(&summary).unwrap();
        }
        github.add("## the last one").unwrap();
        let output = fs::read_to_string(&all).unwrap();
        assert!(output.len() <= SUMMARY_BYTES_MAX, "{} bytes", output.len());
        assert_eq!((output.matches("PASS x").count(), output.matches(TRUNCATED).count()), (6, 4));
        assert!(output.ends_with("## the last one\n"));
        fs::write(&all, vec![b'x'; SUMMARY_BYTES_MAX]).unwrap();
        github.add("## no room at all").unwrap();
        assert_eq!(fs::metadata(&all).unwrap().len(), SUMMARY_BYTES_MAX as u64);
    }
}
