//! Renders the checker's results as reports.
//!
//! From a run folder this crate produces a self-contained `report.html`, `summary.md` for a CI step
//! summary, `junit.xml`, `witness/explain.txt` and the terminal verdict. It also builds an index
//! page over many runs. It makes no decisions: verdicts, findings, witnesses and statistics all
//! come from the checker. Reports label correlation separately from proof, and they work on the
//! incomplete folder of a failed run.
//!
//! `load` reads a run folder, `story` builds the text that all outputs share, and `picture` lays
//! out timelines. `page` renders the HTML report, with one file for each section, and `text_output`
//! the other outputs of a run. `index`, `triage`, `comparison` and `campaign` cover many runs.
//!
//! All recorded text comes from the system under test, so it is escaped wherever it is printed.

use std::path::{Path, PathBuf};
use std::{fs, io};

use whitewater_checker::internal::coordination::{Record, witness_file};
use whitewater_checker::store::run_folder::{
    EXPLANATION, FIGURES, JUNIT, REPORT, RunRecord, SUMMARY, WITNESS, write_json, write_whole,
};
use whitewater_checker::store::statistics::Statistics;
use whitewater_checker::{CheckError, objectives_of_run};
use whitewater_history::analysis::Analysis;
use whitewater_history::history::History;

#[cfg(feature = "campaigns")]
mod campaign;
#[cfg(feature = "campaigns")]
mod comparison;
mod compat;
mod explanation;
mod format;
mod grid;
mod index;
mod lines;
mod load;
mod page;
mod picture;
mod story;
mod text_output;
mod triage;

#[cfg(feature = "campaigns")]
pub use campaign::mutation_test::{Power, PowerRow, write_power};
#[cfg(feature = "campaigns")]
pub use campaign::nightly::Night;
#[cfg(feature = "campaigns")]
pub use comparison::{comparison_headline, comparison_line, comparison_text, write_comparison};
pub use explanation::isolation::{evidence, isolation_lines};
use format::html::Html;
pub use format::html::live_page;
pub use format::palette::fault_look;
pub use format::words::{ascii, counted, group_by_key};
pub use index::{Headlines, run_lines, write_index};
use load::Run;
pub use load::{record, record_with_analysis, verdict_without_record};
use story::Story;
pub use story::{exact_replay, quoted};
pub use text_output::terminal::terminal;

/// Items that only Whitewater's own crates use. They may change in any release.
#[doc(hidden)]
pub mod internal {
    #[cfg(feature = "campaigns")]
    pub use crate::comparison::{Details, comparison_headline_with, comparison_text_with};
    pub use crate::index::line_coverage_summary;
    #[cfg(feature = "campaigns")]
    pub use crate::lines::changed::{Unreached, unreached_ranges};
    pub use crate::story::confirm_fix;
    pub use crate::story::families_untested;
    pub use crate::text_output::terminal::{brief, terminal_for_folder};
    pub use crate::triage::{
        COMMITS_MAX, RETIRED, is_regression_test, share_failures, unexamined_failures,
    };
}

/// An error that prevented a report from being written.
#[derive(Debug, thiserror::Error)]
pub enum ReportError {
    /// A file of the run folder could not be read or written.
    #[error("{action} {}: {source}", path.display())]
    File {
        /// The failed action, such as `read` or `write`.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        source: std::io::Error,
    },
    /// The run folder is unreadable or malformed.
    #[error(transparent)]
    Unread(#[from] CheckError),
}

/// Formatting options for terminal output.
#[derive(Clone, Copy, Debug)]
pub struct TerminalStyle {
    /// Use ANSI colours.
    pub color: bool,
    /// Use box drawing and symbols beyond ASCII.
    pub unicode: bool,
    /// The width of the terminal in columns.
    pub width: usize,
}

/// Writes report.html, summary.md, junit.xml and figures.json (for the index page) into a run
/// folder. If there is a finding, it also writes witness/explain.txt and witness/history.jsonl.
///
/// If run.json is missing because the runner was killed, the recorded files are checked again and
/// the report says that the run did not finish.
pub fn write_all(folder: &Path) -> Result<(), ReportError> {
    write_with(folder, &record(folder)?)
}

/// Like [`write_all`], but uses the given record instead of run.json.
pub fn write_with(folder: &Path, record: &RunRecord) -> Result<(), ReportError> {
    let run = Run::with_record(folder, story::with_possible_checks(record, folder))?;
    let story = Story::from_run(&run);
    // Write the smallest files first, so that CI gets the verdict even if a later write fails.
    let (junit, heading) = match Control::of_run(folder, record) {
        Some(it) => (it.junit(&story::scenario(record), &record.started_at), it.heading()),
        None => (text_output::junit::render(&run, &story), String::new()),
    };
    write(&folder.join(JUNIT), &junit)?;
    write(&folder.join(SUMMARY), &(heading + &text_output::summary::render(&run, &story)))?;
    write_witness(&run, &story)?;
    triage::write_failures(&run, &story)?;
    run.lines.iter().try_for_each(|it| it.write_lcov(folder))?;
    let path = folder.join(FIGURES);
    write_json(&path, &story::figures(&run, &story)).map_err(failed("write", &path))?;
    write(&folder.join(REPORT), &page::render(&run, &story, Html::default(), true))
}

/// The optional output files of the `check` command.
#[derive(Clone, Copy, Debug, Default)]
pub struct Outputs<'a> {
    /// The path of the HTML report.
    pub page: Option<&'a Path>,
    /// The path of the JUnit file.
    pub junit: Option<&'a Path>,
}

/// Writes the reports of a standalone history. `name` is its display name, and `command` is the
/// command line that checks it again.
pub fn write_history(
    history: &History,
    analysis: &Analysis,
    (name, command): (&str, &str),
    outputs: Outputs<'_>,
) -> Result<(), ReportError> {
    let run = page::history::run_of(history, analysis, name);
    let story = page::history::story_of(&run, command);
    write_some(&run, &story, page::history::sections(&run, history), outputs)
}

/// Like [`write_history`], for a file of watches and leases.
#[doc(hidden)]
pub fn write_calls(
    records: &[Record],
    analysis: &Analysis,
    (name, command): (&str, &str),
    outputs: Outputs<'_>,
) -> Result<(), ReportError> {
    let run = page::history::run_of_calls(records, analysis, name);
    write_some(&run, &page::history::story_of(&run, command), Html::default(), outputs)
}

/// Writes the reports of a run folder with the results of a new check. The folder is not modified.
pub fn write_checked(
    folder: &Path,
    analysis: &Analysis,
    outputs: Outputs<'_>,
) -> Result<(), ReportError> {
    let record = story::with_possible_checks(&record_with_analysis(folder, analysis)?, folder);
    let mut run = Run::with_record(folder, record)?;
    run.record.objectives = objectives_of_run(folder).unwrap_or_default();
    let story = Story::from_run(&run);
    write_some(&run, &story, Html::default(), outputs)
}

fn write_some(
    run: &Run,
    story: &Story<'_>,
    of_history: Html,
    outputs: Outputs<'_>,
) -> Result<(), ReportError> {
    if let Some(path) = outputs.junit {
        write(path, &text_output::junit::render(run, story))?;
    }
    if let Some(path) = outputs.page {
        write(path, &page::render(run, story, of_history, false))?;
    }
    Ok(())
}

/// The headline and the explanation of a run, computed without its statistics.
pub fn sentences(record: &RunRecord) -> (String, String) {
    let none = Statistics::default();
    (story::headline(record, &none), story::explanation(record, &none))
}

fn write_witness(run: &Run, story: &Story<'_>) -> Result<(), ReportError> {
    let files = [
        (run.folder.join(EXPLANATION), text_output::terminal::explanation(run, story)),
        (
            WITNESS.path(&run.folder),
            story
                .witnessed()
                .and_then(witness_file)
                .or_else(|| load::witness_history(run, story.witnessed())),
        ),
    ];
    for (path, text) in files.into_iter().filter_map(|(path, text)| Some((path, text?))) {
        let folder = path.parent().unwrap_or(&run.folder);
        fs::create_dir_all(folder).map_err(failed("create", folder))?;
        write(&path, &text)?;
    }
    Ok(())
}

fn write(path: &Path, text: &str) -> Result<(), ReportError> {
    write_whole(path, text.as_bytes()).map_err(failed("write", path))
}

fn failed(action: &'static str, path: &Path) -> impl FnOnce(io::Error) -> ReportError {
    move |source| ReportError::File { action, path: path.to_owned(), source }
}

#[allow(deprecated, reason = "keeps a released path")]
#[deprecated(note = "renamed to `record_with_analysis`")]
#[doc(hidden)]
pub use crate::compat::record_judged;

#[allow(deprecated, reason = "keeps a released path")]
#[deprecated(note = "renamed to `group_by_key`")]
#[doc(hidden)]
pub use crate::compat::together;
#[doc(hidden)]
pub use text_output::control::Control;
