//! Exit codes and their meanings.
//!
//! CI depends on these codes, so they are stable. A server bug, a usage error, a problem with the
//! machine and a bug in this tool each have their own code. No other module uses the numbers.

use std::io;

use whitewater_checker::Verdict;
use whitewater_checker::store::objectives::Outcomes;
use whitewater_engine::error::is_malformed;
pub(crate) use whitewater_processes::SetupError;
use whitewater_reports::Control;

/// The exit status of the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Exit {
    /// All checks passed, and the run tested enough for that to be meaningful.
    Pass = 0,
    /// The target violated a guarantee.
    Violation = 1,
    /// The command line or the configuration is invalid.
    Usage = 2,
    /// The run tested too little, or a budget ran out.
    Undecided = 3,
    /// The run could not execute: a port, permission or disk problem, or a server that does not
    /// start.
    Environment = 4,
    /// A service-level objective was missed.
    Objective = 5,
    /// A bug in this tool.
    Internal = 70,
    /// Stopped by SIGINT. The data recorded so far is kept.
    Interrupted = 130,
    /// Stopped by SIGTERM. The data recorded so far is kept.
    Terminated = 143,
}

impl Exit {
    /// All statuses, most severe first: signals, a server bug, a bug in this tool, then errors that
    /// prevented a run.
    pub(crate) const ALL: [Exit; 9] = [
        Exit::Interrupted,
        Exit::Terminated,
        Exit::Violation,
        Exit::Internal,
        Exit::Environment,
        Exit::Usage,
        Exit::Objective,
        Exit::Undecided,
        Exit::Pass,
    ];

    pub(crate) fn code(self) -> u8 {
        self as u8
    }

    pub(crate) fn from_code(code: u8) -> Option<Exit> {
        Exit::ALL.into_iter().find(|exit| exit.code() == code)
    }

    /// The most severe of several statuses. An empty list is undecided.
    pub(crate) fn worst(exits: impl IntoIterator<Item = Exit>) -> Exit {
        let rank = |exit: &Exit| Exit::ALL.iter().position(|other| other == exit);
        exits.into_iter().min_by_key(rank).unwrap_or(Exit::Undecided)
    }

    pub(crate) fn from_verdict(verdict: Verdict) -> Exit {
        match verdict {
            Verdict::Pass => Exit::Pass,
            Verdict::Undecided => Exit::Undecided,
            Verdict::Error => Exit::Environment,
            Verdict::Violation => Exit::Violation,
        }
    }

    /// The status for a verdict and its objectives. Objectives only affect a pass, and a missed
    /// objective outranks one that could not be measured.
    pub(crate) fn from_run(verdict: Verdict, objectives: &Outcomes) -> Exit {
        let missed = !objectives.objectives_missed.is_empty();
        let not_measured = !objectives.objectives_not_measured.is_empty();
        match (Exit::from_verdict(verdict), missed, not_measured) {
            // The server was correct, but too slow.
            (Exit::Pass, true, _) => Exit::Objective,
            // An objective without a measurement must not pass silently.
            (Exit::Pass, false, true) => Exit::Undecided,
            // Any other verdict says more than the figures of such a run.
            (exit, _, _) => exit,
        }
    }

    /// The status for an error. A [`SetupError`] carries its own status, a malformed file is a usage
    /// error, an I/O error is an environment error, and anything else is a bug in this tool.
    pub(crate) fn from_error(error: &anyhow::Error) -> Exit {
        if let Some(refusal) = error.chain().find_map(|cause| cause.downcast_ref::<SetupError>()) {
            return match refusal {
                SetupError::Usage(_) => Exit::Usage,
                SetupError::Environment(_) => Exit::Environment,
            };
        }
        if error.chain().any(is_malformed) {
            return Exit::Usage;
        }
        if error.chain().any(|cause| cause.is::<io::Error>()) {
            return Exit::Environment;
        }
        Exit::Internal
    }
}

/// Creates a usage error. The message should say what is wrong and how to fix it.
pub(crate) fn usage(why: impl std::fmt::Display) -> anyhow::Error {
    SetupError::Usage(why.to_string()).into()
}

/// An expected violation, used as a positive control in CI. Written as `violation` or
/// `violation:CHECK`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Expectation {
    /// The check that must report the violation, or `None` for any check.
    check: Option<String>,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ExpectationError {
    #[error("expected `violation` or `violation:CHECK`, such as violation:vote-once")]
    Syntax,
    #[error("{}", unknown_check(check, known))]
    UnknownCheck { check: String, known: Vec<String> },
}

impl std::str::FromStr for Expectation {
    type Err = ExpectationError;

    fn from_str(text: &str) -> Result<Self, ExpectationError> {
        match text.split_once(':') {
            None if text == "violation" => Ok(Self { check: None }),
            Some(("violation", check)) if !check.is_empty() => {
                let known = whitewater_checker::check_names();
                match known.iter().any(|name| name == check) {
                    true => Ok(Self { check: Some(check.to_owned()) }),
                    false => Err(ExpectationError::UnknownCheck { check: check.to_owned(), known }),
                }
            }
            _ => Err(ExpectationError::Syntax),
        }
    }
}

/// The error for an unknown check. It suggests the closest name and lists all valid ones.
fn unknown_check(check: &str, known: &[String]) -> String {
    let nearest = known
        .iter()
        .map(|name| (strsim::jaro_winkler(name, check), name))
        .filter(|(similarity, _)| *similarity > SIMILARITY_MIN)
        .max_by(|one, other| one.0.total_cmp(&other.0))
        .map(|(_, name)| format!(" (did you mean {name}?)"))
        .unwrap_or_default();
    format!("unknown check `{check}`{nearest}; valid checks: {}", known.join(", "))
}

/// The similarity above which a name is suggested for a typo. clap uses the same threshold.
const SIMILARITY_MIN: f64 = 0.7;

impl std::fmt::Display for Expectation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.check {
            None => f.write_str("violation"),
            Some(check) => write!(f, "violation:{check}"),
        }
    }
}

impl Expectation {
    /// Compares a verdict with this expectation, and returns the status and a message. `broken`
    /// lists the checks that found a violation.
    pub(crate) fn exit(&self, verdict: Verdict, broken: &[String]) -> (Exit, String) {
        let is_found = verdict == Verdict::Violation
            && self.check.as_ref().is_none_or(|wanted| broken.contains(wanted));
        let by = match broken {
            [] => "no check reported a violation".to_owned(),
            _ => format!("found by {}", broken.join(", ")),
        };
        match (is_found, verdict) {
            // The control worked: the setup can find this bug.
            (true, _) => (Exit::Pass, format!("expected {self}: {by}")),
            // The run could not execute, so it says nothing about the control.
            (false, Verdict::Error) => (Exit::Environment, format!("expected {self}: {by}")),
            // A control that misses its bug shows that the setup tests too little.
            (false, _) => (Exit::Undecided, format!("expected {self}, but it was not found: {by}")),
        }
    }
}

/// The status for a verdict, with the result for CI if `--expect` was given.
pub(crate) fn expected(
    expect: Option<&Expectation>,
    verdict: Verdict,
    broken: &[String],
    objectives: &Outcomes,
) -> (Exit, Option<Control>) {
    match expect {
        None => (Exit::from_run(verdict, objectives), None),
        Some(expect) => {
            let (exit, message) = expect.exit(verdict, broken);
            (exit, Some(Control { verdict, has_worked: exit == Exit::Pass, message }))
        }
    }
}

#[cfg(test)]
mod tests {
    use anyhow::Context;
    use whitewater_checker::store::statistics::{Latency, Statistics};

    use super::*;

    #[test]
    fn an_error_keeps_its_exit_code_under_context() {
        let usage =
            anyhow::Error::new(SetupError::Usage("no such file".into())).context("read plan");
        assert_eq!(Exit::from_error(&usage), Exit::Usage);
        let disk = Err::<(), _>(io::Error::from(io::ErrorKind::StorageFull)).context("write");
        assert_eq!(Exit::from_error(&disk.unwrap_err()), Exit::Environment);
        assert_eq!(Exit::from_error(&anyhow::anyhow!("impossible")), Exit::Internal);
    }

    #[test]
    fn an_expected_violation_is_found_or_it_is_not() {
        let exit = |wanted: &str, verdict, broken: &[&str]| {
            let broken: Vec<String> = broken.iter().map(|name| (*name).to_owned()).collect();
            wanted.parse::<Expectation>().unwrap().exit(verdict, &broken).0
        };
        let found = ["vote-once"];
        assert_eq!(exit("violation", Verdict::Violation, &found), Exit::Pass);
        assert_eq!(exit("violation:vote-once", Verdict::Violation, &found), Exit::Pass);
        assert_eq!(exit("violation:commit-rule", Verdict::Violation, &found), Exit::Undecided);
        assert_eq!(exit("violation", Verdict::Pass, &[]), Exit::Undecided);
        assert_eq!(exit("violation", Verdict::Undecided, &[]), Exit::Undecided);
        assert_eq!(exit("violation", Verdict::Error, &[]), Exit::Environment);
        for wrong in ["", "pass", "violation:", "violations"] {
            assert!(wrong.parse::<Expectation>().is_err(), "{wrong}");
        }
        let unknown = "violation:vote-onec".parse::<Expectation>().unwrap_err().to_string();
        let meant =
            "unknown check `vote-onec` (did you mean vote-once?); valid checks: linearizability, ";
        assert!(unknown.starts_with(meant), "{unknown}");
        assert!(
            "violation:zzz"
                .parse::<Expectation>()
                .unwrap_err()
                .to_string()
                .contains("`zzz`; valid checks")
        );
        // Every check name is accepted.
        for name in whitewater_checker::check_names() {
            assert!(format!("violation:{name}").parse::<Expectation>().is_ok(), "{name}");
        }
    }

    #[test]
    fn objectives_only_affect_a_pass() {
        let statistics = Statistics::default();
        let unmeasured = Outcomes::evaluate(&["p99<1us".parse().unwrap()], &statistics);
        let statistics = Statistics {
            latency: Latency { count: 1, p99_ns: 2_000, ..Latency::default() },
            ..Statistics::default()
        };
        let met = Outcomes::evaluate(&["p99<3us".parse().unwrap()], &statistics);
        let missed = Outcomes::evaluate(&["p99<1us".parse().unwrap()], &statistics);
        let both = Outcomes::evaluate(
            &["p99<1us".parse().unwrap(), "failover_p50<1s".parse().unwrap()],
            &statistics,
        );
        let codes = |verdict| {
            let outcomes = [&Outcomes::default(), &met, &missed, &both, &unmeasured];
            outcomes.map(|outcomes| expected(None, verdict, &[], outcomes).0.code())
        };
        assert_eq!(codes(Verdict::Pass), [0, 0, 5, 5, 3]);
        assert_eq!(codes(Verdict::Undecided), [3; 5]);
        assert_eq!(codes(Verdict::Error), [4; 5]);
        assert_eq!(codes(Verdict::Violation), [1; 5]);
        // A missing expected violation outranks a missed objective.
        let wanted = Some("violation".parse().unwrap());
        assert_eq!(expected(wanted.as_ref(), Verdict::Pass, &[], &missed).0, Exit::Undecided);
    }

    #[test]
    fn the_most_severe_status_wins() {
        let worst = |codes: &[u8]| {
            Exit::worst(codes.iter().map(|code| Exit::from_code(*code).unwrap())).code()
        };
        // Combine each code with all less severe ones.
        let order = [1, 70, 4, 2, 5, 3, 0];
        for (rank, code) in order.into_iter().enumerate() {
            let mut rest = order[rank..].to_vec();
            rest.reverse();
            assert_eq!(worst(&rest), code);
        }
        assert_eq!(worst(&[]), 3, "an empty list is not a pass");
        assert_eq!(Exit::from_code(6), None);
    }

    #[test]
    fn exit_codes_are_stable() {
        assert_eq!(Exit::ALL.map(Exit::code), [130, 143, 1, 70, 4, 2, 5, 3, 0]);
    }

    #[test]
    fn an_undecided_run_is_never_a_pass() {
        assert_eq!(Exit::from_verdict(Verdict::Undecided).code(), 3);
        assert_eq!(Exit::from_verdict(Verdict::Pass).code(), 0);
    }
}
