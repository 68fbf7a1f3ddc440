//! Selects the violations of a run that are probably different bugs.

use whitewater_checker::Verdict;
use whitewater_checker::run::ranking::{self, CheckLevel, Found};
use whitewater_history::analysis::{Analysis, Finding};
use whitewater_history::internal::{CRASHES, crash, is_violation_class, readable};

/// What a failure costs the server's users, the worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Harm {
    LostData,
    WrongData,
    BrokenInvariant,
    Crash,
    Outage,
}

impl Harm {
    pub(crate) fn of(signature: &str) -> Harm {
        let mut parts = signature.split('/');
        let (check, anomaly) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
        match ranking::check_level(check) {
            CheckLevel::Clients if check == "durability" || anomaly.starts_with("lost-") => {
                Harm::LostData
            }
            CheckLevel::Clients => Harm::WrongData,
            _ if anomaly == "states-diverge" => Harm::WrongData,
            CheckLevel::Servers if check == "processes" => Harm::Crash,
            CheckLevel::Servers => Harm::BrokenInvariant,
            CheckLevel::Service | CheckLevel::Run => Harm::Outage,
        }
    }
}

/// The first violation of each harm, each different crash, and split brain. Further violations of one harm usually have the same
/// cause, and so do those that the recording links to an earlier one.
pub(crate) fn distinct(analysis: &Analysis) -> Vec<Found<'_>> {
    let mut all: Vec<(Found<'_>, String)> = Vec::new();
    for found @ (check, finding) in ranking::ranked(analysis) {
        let signature = ranking::full_signature(found);
        let harm = |it: &str| Harm::of(it).max(Harm::WrongData);
        // In the records of earlier releases, a failed assertion is both a fatal line and an exit.
        let is_same_crash = |other: &Finding| {
            harm(&signature) == Harm::Crash
                && finding.anomaly != other.anomaly
                && message(finding).is_some()
                && message(finding) == message(other)
        };
        // Two leaders in a term must not hide behind a milder invariant that was broken earlier.
        let stands_alone = harm(&signature) == Harm::Crash || check.name == "leader-per-term";
        let is_like = |((_, other), other_signature): &(Found<'_>, String)| {
            *other_signature == signature
                || harm(other_signature) == harm(&signature) && !stands_alone
                || ranking::link(other, finding).is_some()
                || is_same_crash(other)
        };
        let is_violation =
            check.state.verdict() == Verdict::Violation && is_violation_class(&finding.anomaly);
        if is_violation
            && (all.is_empty()
                || ranking::cause(analysis, finding).is_none() && !all.iter().any(is_like))
        {
            all.push((found, signature));
        }
    }
    all.into_iter().map(|it| as_exit(it.0)).collect()
}

/// What the server said about its crash.
pub(crate) fn server_error((check, finding): Found<'_>) -> Option<String> {
    message(finding).filter(|_| check.name == CRASHES).map(|it| readable(&it))
}

fn message(finding: &Finding) -> Option<String> {
    crash(finding)?.message
}

/// The exit that belongs to a fatal log line. Which of the two is noticed first differs from run to run.
fn as_exit((check, finding): Found<'_>) -> Found<'_> {
    let is_its_exit = |it: &&Finding| {
        finding.anomaly == "complaint"
            && it.anomaly == "unexpected-exit"
            && message(it) == message(finding)
    };
    (check, check.findings.iter().find(is_its_exit).unwrap_or(finding))
}

#[cfg(test)]
mod tests {
    use whitewater_history::analysis::{CheckResult, CheckState};

    use super::*;

    #[test]
    fn split_brain_has_an_entry_even_after_another_broken_invariant() {
        let checks = ["terms", "monotonic", "leader-per-term"].into_iter().zip(1..);
        let analysis = Analysis::from_checks(Vec::from_iter(checks.map(|(name, at_s)| {
            let at_ns = Some(at_s * 1_000_000_000);
            let findings = vec![Finding { anomaly: name.into(), at_ns, ..Finding::default() }];
            CheckResult {
                name: name.into(),
                state: CheckState::Broken,
                findings,
                ..Default::default()
            }
        })));
        let names = Vec::from_iter(distinct(&analysis).into_iter().map(|it| &it.0.name));
        assert_eq!(names, ["terms", "leader-per-term"]);
    }
}
