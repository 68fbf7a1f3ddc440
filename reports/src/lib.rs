//! Draws what the checker found.
//!
//! A run folder goes in; what comes out is one self-contained `report.html`, `summary.md` for a CI
//! step summary, `junit.xml`, `witness/explain.txt`, the verdict for the terminal, and an index page
//! over many runs. This crate never decides anything: verdicts, findings and witnesses come from the
//! checker, figures from its statistics. It keeps proof and correlation apart, and it draws whatever
//! is left of a run that went wrong.
//!
//! `load` reads a run folder, `story` puts it into the words that all outputs share, `picture` places it in time. Each
//! output is a file or a folder of its own, and decides how that looks.
//!
//! Everything recorded comes from a system under test and is escaped wherever it is printed.

use std::path::{Path, PathBuf};
use std::{fs, io};

use whitewater_checker::analysis::Analysis;
use whitewater_checker::history::History;
use whitewater_checker::run_folder::{
    EXPLANATION, FIGURES, JUNIT, REPORT, RunRecord, SUMMARY, WITNESS, write_json, write_whole,
};
use whitewater_checker::statistics::Statistics;
use whitewater_checker::{CheckError, objectives_of_run};

mod comparison;
mod correlation;
mod history_page;
mod html;
mod index;
mod junit;
mod load;
mod night;
mod page;
mod palette;
mod picture;
mod power;
mod story;
mod summary;
mod svg;
mod terminal;
mod words;

pub use comparison::{comparison_headline, comparison_line, comparison_text, write_comparison};
use html::Html;
pub use html::live_page;
pub use index::{Headlines, run_lines, write_index};
use load::Run;
pub use load::{record, record_judged, verdict_without_record};
pub use night::Night;
pub use palette::fault_look;
pub use power::{Power, PowerRow, write_power};
use story::Story;
pub use story::quoted;
pub use terminal::terminal;
pub use words::{ascii, counted, together};

/// Why a report could not be made.
#[derive(Debug, thiserror::Error)]
pub enum ReportError {
    /// A file of the run folder could not be read or written.
    #[error("{action} {}: {source}", path.display())]
    File {
        /// What was tried: `read`, `write`.
        action: &'static str,
        /// The file.
        path: PathBuf,
        /// What the system said.
        source: std::io::Error,
    },
    /// The run folder could not be read, or is not what it should be.
    #[error(transparent)]
    Unread(#[from] CheckError),
}

/// How the terminal verdict is to look.
#[derive(Clone, Copy, Debug)]
pub struct TerminalStyle {
    /// Use ANSI colours.
    pub color: bool,
    /// Use box drawing and symbols beyond ASCII.
    pub unicode: bool,
    /// The width of the terminal in columns.
    pub width: usize,
}

/// Writes report.html, summary.md, junit.xml, figures.json (for the index page) and, where something
/// was found, witness/explain.txt and witness/history.jsonl into a run folder.
///
/// Without run.json (the runner was killed) the recorded files are judged anew and the report says
/// that the run has no verdict of its own.
pub fn write_all(folder: &Path) -> Result<(), ReportError> {
    write_with(folder, &record(folder)?)
}

/// Like [`write_all`] for a record that is at hand, whether run.json exists or not.
pub fn write_with(folder: &Path, record: &RunRecord) -> Result<(), ReportError> {
    let run = Run::with_record(folder, record.clone())?;
    let story = Story::of(&run);
    // The smallest files first: whatever stops a later one, CI still learns the verdict.
    write(&folder.join(JUNIT), &junit::render(&run, &story))?;
    write(&folder.join(SUMMARY), &summary::render(&run, &story))?;
    write_witness(&run, &story)?;
    let path = folder.join(FIGURES);
    write_json(&path, &story::figures(&run, &story)).map_err(failed("write", &path))?;
    write(&folder.join(REPORT), &page::render(&run, &story, Html::default(), true))
}

/// Where `check` writes what it found, beside the verdict.
#[derive(Clone, Copy, Debug, Default)]
pub struct Outputs<'a> {
    /// The page.
    pub page: Option<&'a Path>,
    /// The JUnit file.
    pub junit: Option<&'a Path>,
}

/// Writes the page of a history that has no run around it. `name` is what the page calls it, `command`
/// the line that judges it again.
pub fn write_history(
    history: &History,
    analysis: &Analysis,
    (name, command): (&str, &str),
    outputs: Outputs<'_>,
) -> Result<(), ReportError> {
    let run = history_page::run_of(history, analysis, name);
    let story = history_page::story_of(&run, command);
    write_some(&run, &story, history_page::sections(&run, history), outputs)
}

/// Writes the page of a run folder with what a new check of it found, and leaves the folder as it is.
pub fn write_checked(
    folder: &Path,
    analysis: &Analysis,
    outputs: Outputs<'_>,
) -> Result<(), ReportError> {
    let mut run = Run::with_record(folder, record_judged(folder, analysis)?)?;
    run.record.objectives = objectives_of_run(folder).unwrap_or_default();
    let story = Story::of(&run);
    write_some(&run, &story, Html::default(), outputs)
}

fn write_some(
    run: &Run,
    story: &Story<'_>,
    of_history: Html,
    outputs: Outputs<'_>,
) -> Result<(), ReportError> {
    if let Some(path) = outputs.junit {
        write(path, &junit::render(run, story))?;
    }
    if let Some(path) = outputs.page {
        write(path, &page::render(run, story, of_history, false))?;
    }
    Ok(())
}

/// The headline of a run and what explains it, each without what only figures tell.
pub fn sentences(record: &RunRecord) -> (String, String) {
    let none = Statistics::default();
    (story::headline(record, &none), story::explanation(record, &none))
}

fn write_witness(run: &Run, story: &Story<'_>) -> Result<(), ReportError> {
    let files = [
        (run.folder.join(EXPLANATION), terminal::explanation(run, story)),
        (WITNESS.path(&run.folder), load::witness_history(run, story.witnessed())),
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
