//! The file in which a test stores the results of its own model and checks.

use std::io;
use std::path::Path;

use serde::{Deserialize, Serialize};
use whitewater_history::CheckError;
use whitewater_history::analysis::{CheckResult, CheckState, Finding};
use whitewater_history::custom::Call;
use whitewater_history::internal::{Assessment, HEADING, Heading, numbered_calls};

use crate::recording::legacy;
use crate::store::run_folder::{HISTORY, SCHEMA_VERSION, TEST, read_optional, write_json};

/// A Rust test ran its own checks on this history. It is listed only if their results are missing or outdated.
const OWN_CHECKS: Heading = Heading::new("custom-checks", "the test's own checks ran");

/// Reads the calls in the history of a run folder.
///
/// # Errors
/// Fails if the history is missing, unreadable or malformed.
pub fn read_calls(folder: &Path) -> Result<Vec<Call>, CheckError> {
    let events = HISTORY.read(folder)?.ok_or_else(|| CheckError::NothingToCheck {
        path: folder.to_owned(),
        wanted: HISTORY.to_string(),
    })?;
    Ok(numbered_calls(events.iter().map(|(line, event)| (u64::from(*line), event))))
}

/// Whether a result of [`crate::check_run`] was computed by a test and only read from the folder.
pub fn is_stored(check: &CheckResult) -> bool {
    legacy::is_stored(check)
}

/// The Rust test that made a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Test {
    /// The test's name, such as `locks::survive_partitions`.
    pub name: String,
    /// A shell command that runs the test again with the same seed.
    pub command: String,
}

/// The content of [`TEST`].
#[derive(Debug, Serialize, Deserialize)]
struct TestFile {
    schema_version: u32,
    #[serde(flatten)]
    test: Test,
    /// The checksum of the calls that were checked. `None` until the checks have run.
    history_crc: Option<u32>,
    checks: Vec<CheckResult>,
}

impl Test {
    /// Names a test and the command that runs it.
    pub fn new(name: impl Into<String>, command: impl Into<String>) -> Test {
        Test { name: name.into(), command: command.into() }
    }

    /// Records that this test makes the run in `folder`. The run cannot pass until
    /// [`Test::finish`] is called.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn begin(&self, folder: &Path) -> io::Result<()> {
        self.write(folder, None, Vec::new())
    }

    /// Stores the results of the test's checks, if it has any. `calls` is the history that they
    /// checked; the results no longer count if it changes.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn finish(
        &self,
        folder: &Path,
        calls: &[Call],
        checks: Vec<CheckResult>,
    ) -> io::Result<()> {
        self.write(folder, Some(checksum(calls)), checks)
    }

    /// The test that made a run, or `None` if no test did.
    ///
    /// # Errors
    /// Fails if the file is unreadable, malformed or from a newer version.
    pub fn read(folder: &Path) -> Result<Option<Test>, CheckError> {
        Ok(read(folder)?.map(|file| file.test))
    }

    fn write(&self, folder: &Path, crc: Option<u32>, checks: Vec<CheckResult>) -> io::Result<()> {
        let test = self.clone();
        let file = TestFile { schema_version: SCHEMA_VERSION, test, history_crc: crc, checks };
        write_json(&folder.join(TEST), &file)
    }
}

fn read(folder: &Path) -> Result<Option<TestFile>, CheckError> {
    read_optional(&folder.join(TEST), "expected the results of a test")
}

fn checksum(calls: &[Call]) -> u32 {
    let mut crc = flate2::Crc::new();
    for call in calls {
        let times = (call.invoked_at_ns, call.completed_at_ns);
        let what = (&call.key, &call.name, call.outcome.word(), &call.input, &call.output);
        crc.update(&serde_json::to_vec(&(call.process, times, what)).unwrap_or_default());
    }
    crc.sum()
}

/// What a run folder says about the checks that only a test can run.
#[derive(Debug, Default)]
pub(crate) enum StoredResults {
    /// No test made the run, or its file is gone.
    #[default]
    NoTest,
    /// The results are not usable, for the given reason.
    Unusable(Test, String),
    Results(Test, Vec<CheckResult>),
}

impl StoredResults {
    pub(crate) fn read(folder: &Path) -> Result<StoredResults, CheckError> {
        let Some(TestFile { test, history_crc, checks, .. }) = read(folder)? else {
            return Ok(StoredResults::NoTest);
        };
        let is_current =
            |crc| Ok(HISTORY.path(folder).exists() && checksum(&read_calls(folder)?) == crc);
        let reason = match history_crc {
            None => "the test ended before it checked the history".to_owned(),
            Some(crc) if checks.is_empty() || is_current(crc)? => {
                return Ok(StoredResults::Results(test, checks));
            }
            Some(_) => format!("{HISTORY} has changed since the test checked it"),
        };
        Ok(StoredResults::Unusable(test, reason))
    }

    /// The stored checks. If the history has custom operations, the first is always the
    /// linearizability check, which is undecided if its result is missing.
    pub(crate) fn checks(&self, has_custom_operations: bool) -> Vec<Assessment> {
        let heading = if has_custom_operations { HEADING } else { OWN_CHECKS };
        let (test, stored) = match self {
            StoredResults::NoTest if has_custom_operations => {
                return vec![unchecked(heading, None, &format!("{TEST} is missing"))];
            }
            StoredResults::NoTest => return Vec::new(),
            StoredResults::Unusable(test, why) => return vec![unchecked(heading, Some(test), why)],
            StoredResults::Results(test, stored) => (test, stored),
        };
        let mark = |check: &CheckResult| {
            let mut own = Assessment::from_result(check, &[]);
            // All violations of a user's check have the same class.
            if let Some(first) = check.findings.first().filter(|_| check.name != HEADING.name) {
                own.counted.clear();
                own = own.counting(Some(&first.anomaly), check.unlisted);
            }
            Assessment { stored_by: Some(test.name.clone()), ..own }
        };
        let (mut checks, own): (Vec<_>, Vec<_>) =
            stored.iter().map(mark).partition(|check| check.name == HEADING.name);
        if has_custom_operations && checks.is_empty() {
            checks.push(unchecked(HEADING, Some(test), "the test stored no result of a model"));
        }
        checks.extend(own);
        checks
    }

    /// A note that says which results were not computed again, and how to repeat them.
    pub(crate) fn note(&self) -> Option<String> {
        let StoredResults::Results(Test { name, command }, checks) = self else { return None };
        let names: Vec<&str> = checks.iter().map(|check| check.name.as_str()).collect();
        (!names.is_empty()).then(|| {
            format!(
                "The result of {} is the one that the test {name} stored, because only the test \
                 has that code. To repeat it, run: {command}",
                names.join(", ")
            )
        })
    }
}

fn unchecked(heading: Heading, test: Option<&Test>, reason: &str) -> Assessment {
    let advice = match test {
        Some(Test { name, command }) => format!("Run the test {name} again: {command}"),
        None => "Run the test that made this run again.".to_owned(),
    };
    let explanation = format!("Only the test has the code for this check, and {reason}. {advice}");
    let headline = "The history was not checked against the test's own model and checks.";
    let finding = Finding::new("not-checked", headline, explanation);
    heading.result(CheckState::Undecided, reason.to_owned(), vec![finding])
}
