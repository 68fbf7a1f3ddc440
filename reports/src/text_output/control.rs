//! The result of a command with `--expect`. It decides the exit code, so the files for CI follow it and not the verdict.

use std::path::Path;

use serde::{Deserialize, Serialize};
use whitewater_checker::Verdict;
use whitewater_checker::store::run_folder::{CONTROL, RunRecord};

use super::junit::{Case, Suite, document, ending};

/// How a positive control has ended.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Control {
    /// The verdict that was compared with the expectation.
    pub verdict: Verdict,
    /// Whether the expected violation was found.
    pub has_worked: bool,
    /// What was expected, and what was found.
    pub message: String,
}

impl Control {
    /// The stored result, unless a later check has changed the verdict.
    pub(crate) fn of_run(folder: &Path, record: &RunRecord) -> Option<Self> {
        let stored: Self =
            serde_json::from_slice(&std::fs::read(folder.join(CONTROL)).ok()?).ok()?;
        (stored.verdict == record.verdict).then_some(stored)
    }

    /// A JUnit file with one case, as a campaign has for a control.
    pub fn junit(&self, name: &str, began: &str) -> String {
        let ending = ending("error", "control", &self.message, "").filter(|_| !self.has_worked);
        document(&[Suite {
            name: name.to_owned(),
            began: began.to_owned(),
            host: String::new(),
            took_ms: 0,
            properties: Vec::new(),
            cases: vec![Case {
                name: "the expected violation is found".into(),
                took_ms: 0,
                ending,
            }],
            outputs: vec![self.message.clone()],
        }])
    }

    /// The first lines of the summary.
    pub(crate) fn heading(&self) -> String {
        format!(
            "## The positive control {}\n\n{}\n\n",
            if self.has_worked { "passed" } else { "FAILED" },
            self.message
        )
    }
}
