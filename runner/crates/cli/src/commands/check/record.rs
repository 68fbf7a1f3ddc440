//! Compares a new verdict with the one stored in a run's `run.json`, and replaces it for `--write`.

use anyhow::Context;
use serde::Serialize;
use whitewater_checker::internal::Checked;
use whitewater_checker::run::conformance::JournalReplay;
use whitewater_checker::store::objectives::Outcomes;
use whitewater_checker::store::run_folder::{CheckedBy, INDEX, RunRecord};
use whitewater_checker::{Verdict, is_partial};
use whitewater_engine::store::{RunFolder, Store, retention};
use whitewater_history::analysis::Analysis;

use crate::conformance;
use crate::console::progress::print_error;

/// A run's verdict with its basis.
#[derive(Serialize)]
pub(super) struct StoredVerdict {
    pub(super) verdict: Verdict,
    pub(super) broken: Vec<String>,
    /// The build and the budget.
    pub(super) judged: Option<CheckedBy>,
    pub(super) objectives: Outcomes,
}

impl StoredVerdict {
    pub(super) fn from_record(record: RunRecord) -> Self {
        let RunRecord { verdict, judged, objectives, analysis, .. } = record;
        Self { verdict, broken: analysis.broken(), judged, objectives }
    }

    /// Whether both have the same results, regardless of build and budget.
    pub(super) fn agrees(&self, other: &Self) -> bool {
        let has_same = self.broken == other.broken && self.objectives == other.objectives;
        has_same && self.verdict == other.verdict
    }

    pub(super) fn line(&self, name: &str) -> String {
        let broken = match self.broken.as_slice() {
            [] => String::new(),
            broken => format!(" ({})", broken.join(", ")),
        };
        format!("  {name}  {}{broken}, {}\n", self.verdict, described(self.judged.as_ref()))
    }
}

/// Stores the new verdict, and regenerates the reports and the index.
pub(super) fn write(
    store: &Store,
    folder: &RunFolder,
    (analysis, checked, now): (&Analysis, &Checked, &StoredVerdict),
    replayed: Option<&[JournalReplay]>,
) -> anyhow::Result<()> {
    if let Some(replayed) = replayed {
        conformance::write(&folder.path, replayed)?;
    }
    let record = RunRecord {
        judged: now.judged.clone(),
        objectives: now.objectives.clone(),
        ..whitewater_reports::record_with_analysis(&folder.path, analysis)?
    };
    folder.write_json(Checked::FILE, checked)?;
    folder.replace_record(&record)?;
    whitewater_reports::write_all(&folder.path).context("write the reports")?;
    retention::compress_run(folder, print_error);
    let runs = folder.path.parent().unwrap_or(store.root());
    Store::new(runs.to_owned()).update_last_failed(folder, &record)?;
    if runs.join(INDEX).exists() {
        whitewater_reports::write_index(runs).context("write the index")?;
    }
    Ok(())
}

/// Whether the stored verdict must be kept: it is a violation, and parts of the run have since gone
/// missing.
pub(super) fn must_keep(recorded: Verdict, now: &Analysis) -> bool {
    let is_lost = recorded == Verdict::Violation && now.verdict != Verdict::Violation;
    is_lost && is_partial(now)
}

fn described(checker: Option<&CheckedBy>) -> String {
    let Some(checker) = checker else { return "by an unknown build".to_owned() };
    let commit = match checker.tool_commit.is_empty() {
        true => String::new(),
        false => format!(" ({})", checker.tool_commit),
    };
    format!(
        "by whitewater {}{commit}, budget {:.1} s and {} MiB",
        checker.tool_version,
        checker.budget_ms as f64 / 1e3,
        checker.memory_bytes >> 20
    )
}
