//! Checks a run while it is in progress, so that it can end at its first violation.
//!
//! The check reads the run folder, and [`Certainty`] decides what a partial history proves. The
//! final verdict still comes from the complete history.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use whitewater_checker::internal::Names;
use whitewater_checker::recording::fault::Scope;
use whitewater_checker::run::certainty::{Certainty, Look};
use whitewater_checker::{Options, check_run};
use whitewater_history::analysis::Analysis;

use super::options::{ANY, RunConfig};

/// The minimum time between two checks, which lets the nodes' traces catch up with each other.
const PAUSE_LEAST: Duration = Duration::from_secs(1);
/// The pause after a check, as a multiple of its duration, so that most CPU time goes to the
/// cluster.
const PAUSE_TIMES: u32 = 9;
/// An interim check has a smaller budget than the final one, which decides anything left open.
const SEARCH: Duration = Duration::from_secs(2);
const MEMORY_BYTES: u64 = 512 << 20;

/// The interim checks of one run.
pub(super) struct InterimChecks {
    folder: PathBuf,
    /// The signature that ends the run, or [`ANY`].
    enough: String,
    certainty: Certainty,
}

impl InterimChecks {
    /// Returns `None` if the run is not to end early.
    pub(super) fn for_run(config: &RunConfig, folder: &Path) -> Option<Self> {
        let certainty =
            Certainty::new(config.plan.may_have(|family| family.scope == Scope::Members));
        Some(Self {
            folder: folder.to_owned(),
            enough: config.options.fail_fast.clone()?,
            certainty,
        })
    }

    /// Checks the run folder once. Only the violation that the user is looking for counts as certain.
    pub(super) fn look(&mut self) -> Look {
        let options = Options {
            budget: SEARCH,
            memory_bytes: MEMORY_BYTES,
            threads: 1,
            ..Options::default()
        };
        // A file that is just being created may be unreadable; the next check will read it.
        let Ok(mut analysis) = check_run(&self.folder, &options) else { return Look::Nothing };
        if self.enough != ANY {
            keep_only(&self.enough, &mut analysis);
        }
        self.certainty.look(&analysis)
    }

    /// Checks until a violation is certain, and stores its signature. Stops if a check panics.
    pub(super) async fn repeat(mut self, certain: Arc<OnceLock<String>>) {
        let mut pause = PAUSE_LEAST;
        loop {
            tokio::time::sleep(pause).await;
            let begun = Instant::now();
            let Ok((look, checks)) = tokio::task::spawn_blocking(move || (self.look(), self)).await
            else {
                return;
            };
            (self, pause) = (checks, pause_after(&look, begun.elapsed()));
            if let Look::Certain(signature) = look {
                return drop(certain.set(signature));
            }
        }
    }
}

/// Removes the findings with other signatures, because one of them would hide this one if it ranked higher.
fn keep_only(signature: &str, analysis: &mut Analysis) {
    analysis.checks.retain_mut(|check| {
        let mut findings = std::mem::take(&mut check.findings);
        findings.retain(|it| Names::of((check, it)).is_covered_by(signature));
        check.findings = findings;
        !check.findings.is_empty()
    });
}

/// The pause after a check that lasted `took`.
pub(super) fn pause_after(look: &Look, took: Duration) -> Duration {
    match look {
        // A violation is likely, so confirm it soon.
        Look::Perhaps => PAUSE_LEAST,
        Look::Nothing | Look::Certain(_) => PAUSE_LEAST.max(took * PAUSE_TIMES),
    }
}

#[cfg(test)]
mod tests {
    use whitewater_history::analysis::{CheckResult, CheckState, Finding};

    use super::*;

    #[test]
    fn another_violation_does_not_hide_the_wanted_one() {
        let check = |name: &str, anomalies: &[&str]| CheckResult {
            name: name.into(),
            state: CheckState::Broken,
            findings: Vec::from_iter(
                anomalies.iter().map(|it| Finding { anomaly: (*it).into(), ..Finding::default() }),
            ),
            ..CheckResult::default()
        };
        let look = |signature| {
            let mut analysis = Analysis::from_checks(vec![
                check("leader-per-term", &["two-leaders"]),
                check("linearizability", &["lost-write", "stale-read"]),
            ]);
            keep_only(signature, &mut analysis);
            Certainty::new(false).look(&analysis)
        };
        let wanted = "linearizability/stale-read";
        assert_eq!(look(wanted), Look::Certain(wanted.into()));
        assert_eq!(look("linearizability/split-read"), Look::Nothing);
    }

    #[test]
    fn interim_checks_use_a_tenth_of_the_time_until_a_violation_is_likely() {
        let second = Duration::from_secs(1);
        assert_eq!(pause_after(&Look::Nothing, Duration::from_millis(20)), second);
        assert_eq!(pause_after(&Look::Nothing, second), 9 * second);
        assert_eq!(pause_after(&Look::Perhaps, second), second);
    }
}
