//! Makes a deterministic run the replay of an earlier one, and explains a difference between the two.
//!
//! Environment variables select a replay, so that it works in the same way for a command and for a test.

use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::run::ranking;
use whitewater_checker::store::run_folder::RunRecord;
use whitewater_processes::{OWN_PROGRAM, SetupError};
use whitewater_schedule::timing::parse_duration;
use whitewater_tracer::Moment;

use super::execution::{Comparison, Execution, machine};
use crate::machine::environment::digest;
use crate::run::options::Recipe;

/// The folder of the original run.
pub const REPLAY: &str = "WHITEWATER_REPLAY";
/// A [`StopAt`].
pub const STOP_AT: &str = "WHITEWATER_STOP_AT";
/// If set, a stopped replay writes core files and ends.
pub const CORE: &str = "WHITEWATER_CORE";
/// The runner records a crash within this time.
const CRASH_SEEN_WITHIN_NS: u64 = 100 * MILLISECOND;

/// See [`whitewater_tracer::Summary::written`].
type Written = std::collections::BTreeMap<PathBuf, bool>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StopAt {
    Violation,
    /// The time since the start of the run, as in its report.
    Time(Duration),
}

impl FromStr for StopAt {
    type Err = SetupError;

    fn from_str(text: &str) -> Result<Self, SetupError> {
        let wrong = |_| {
            SetupError::Usage(format!(
                "cannot stop at `{text}`; use `violation` or a time such as 12.5s"
            ))
        };
        if text == "violation" {
            Ok(Self::Violation)
        } else {
            parse_duration(text).map(Self::Time).map_err(wrong)
        }
    }
}

pub(super) struct Replay {
    pub(super) folder: PathBuf,
    pub(super) original: Execution,
    pub(super) record: RunRecord,
    pub(super) stop_at_ns: Option<u64>,
    pub(super) writes_cores: bool,
}

impl Replay {
    /// Returns `None` if no replay is requested, or if it is that of another run of the same test.
    pub(super) fn from_environment(recipe: &Recipe) -> anyhow::Result<Option<Self>> {
        let variable = |name| std::env::var_os(name).filter(|it| !it.is_empty());
        let Some(folder) = variable(REPLAY).map(PathBuf::from) else { return Ok(None) };
        // The link `latest` is about to change.
        let folder = folder.canonicalize().unwrap_or(folder);
        let Some((original, record)) = Execution::read(&folder)?.zip(RunRecord::read(&folder)?)
        else {
            let text = format!(
                "{REPLAY}={}: not the folder of a finished deterministic run",
                folder.display()
            );
            return Err(SetupError::Usage(text).into());
        };
        if let (Recipe::Test { number, .. }, Recipe::Test { number: wanted, .. }) =
            (recipe, &original.recipe)
            && number != wanted
        {
            return Ok(None);
        }
        let writes_cores = variable(CORE).is_some();
        let stop_at = variable(STOP_AT).map(|it| it.to_string_lossy().parse()).transpose()?;
        let stop_at = stop_at.or(writes_cores.then_some(StopAt::Violation));
        let stop_at_ns =
            stop_at.map(|it| resolve(it, &record, &original.summary.crashes)).transpose()?;
        Ok(Some(Self { folder, original, record, stop_at_ns, writes_cores }))
    }

    pub(super) fn compare(&self, replay: &Execution) -> Comparison {
        let (then, now) = (&self.original.outputs, &replay.outputs);
        let file = then.keys().chain(now.keys()).find(|name| then.get(*name) != now.get(*name));
        let written = Some(&replay.summary.written);
        let divergence = replay.summary.divergence.as_ref();
        let difference = match (divergence, file) {
            (Some(moment), _) => Some(self.describe(moment, written)),
            _ if replay.summary.digest != self.original.summary.digest => {
                Some(format!("diverged in its last calls; {}", self.cause(None, written)))
            }
            (None, Some(file)) => Some(format!(
                "diverged: the system calls were the same, but {file} differs; {}",
                self.cause(None, written)
            )),
            (None, None) => None,
        };
        let same = || {
            let changed: String =
                self.original.changed_variables().map(|it| format!("; {it}")).collect();
            format!(
                "identical: the same {} system calls at the same times, and the same history and logs{changed}",
                replay.summary.calls
            )
        };
        Comparison {
            is_identical: difference.is_none(),
            diverged_at_ms: divergence.map(|it| self.elapsed(it.at_ns).as_millis() as u64),
            diverged_in: divergence.map(|it| it.label.clone()),
            text: difference.unwrap_or_else(same),
        }
    }

    pub(super) fn elapsed(&self, at_ns: u64) -> Duration {
        Duration::from_nanos(at_ns.saturating_sub(self.record.origin_ns))
    }

    pub(super) fn describe(&self, divergence: &Moment, written: Option<&Written>) -> String {
        format!(
            "diverged at {:.3} s in {}; {}",
            self.elapsed(divergence.at_ns).as_secs_f64(),
            divergence.label,
            self.cause(Some(self.elapsed(divergence.at_ns)), written)
        )
    }

    fn cause(&self, at: Option<Duration>, written: Option<&Written>) -> String {
        let name = |file: &Path| match &self.original.recipe {
            _ if file != Path::new(OWN_PROGRAM) => file.display().to_string(),
            Recipe::Command { .. } => "whitewater".to_owned(),
            Recipe::Test { .. } => "the test's executable".to_owned(),
        };
        let programs = self
            .original
            .programs
            .iter()
            .filter(|(file, then)| digest(file).as_ref() != Some(then));
        let properties = machine()
            .into_iter()
            .filter(|(name, now)| self.original.machine.get(name) != Some(now));
        let mut causes: Vec<String> =
            programs.map(|(file, _)| format!("{} has changed", name(file))).collect();
        causes.extend(self.original.changed_variables());
        causes.extend(properties.map(|(name, _)| format!("the {name} is different")));
        // An interruption ends a run soon, so it does not explain an early divergence.
        let is_late = at.is_none_or(|it| 2 * it.as_millis() >= self.record.duration_ms.into());
        let signal = self.record.interrupted.iter().filter(|_| is_late);
        causes.extend(signal.map(|by| format!("the original run was interrupted by {by}")));
        if causes.is_empty() {
            causes.extend(file_cause(&self.original.summary.written, written));
        }
        if causes.is_empty() {
            causes.push("an input that is not controlled, such as a library or a file outside the data folder".into());
        }
        format!("likely cause: {}", causes.join(", and "))
    }
}

/// Names a file outside the run's folders that one run may have left for the other.
fn file_cause(then: &Written, now: Option<&Written>) -> Option<String> {
    let now = now.unwrap_or(then);
    let only = |run: &str, one: &Written, other: &Written| {
        let file = one.keys().find(|it| !other.contains_key(*it))?;
        Some(format!("only the {run} wrote {}", file.display()))
    };
    let kept: Vec<_> = then
        .iter()
        .filter(|(_, is_private)| !**is_private)
        .map(|it| it.0.display().to_string())
        .take(3)
        .collect();
    let kept = (!kept.is_empty()).then(|| {
        format!("the original run wrote {}, outside its data folders", kept.join(" and "))
    });
    kept.or_else(|| only("original run", then, now)).or_else(|| only("replay", now, then))
}

fn resolve(stop_at: StopAt, record: &RunRecord, crashes: &[Moment]) -> Result<u64, SetupError> {
    let length = Duration::from_millis(record.duration_ms);
    match stop_at {
        StopAt::Time(time) if time < length => Ok(record.origin_ns + time.as_nanos() as u64),
        StopAt::Time(time) => Err(SetupError::Usage(format!(
            "cannot stop at {time:?}, because the run lasted only {length:?}"
        ))),
        StopAt::Violation => {
            let found = ranking::leading(&record.analysis).filter(|_| record.signature.is_some());
            let none = || {
                SetupError::Usage(format!(
                    "{} has no violation with a time; stop at a time such as 12.5s",
                    record.id
                ))
            };
            let (check, at_ns) = found
                .and_then(|(check, it)| Some((check, it.until_ns.or(it.at_ns)?)))
                .ok_or_else(none)?;
            // A crashed node must still exist.
            let is_cause = |it: &&Moment| {
                check.name == "processes"
                    && (it.at_ns..it.at_ns + CRASH_SEEN_WITHIN_NS).contains(&at_ns)
            };
            Ok(crashes.iter().find(is_cause).map_or(at_ns, |it| it.at_ns))
        }
    }
}
