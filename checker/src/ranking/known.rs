//! Known findings: violations that the user has marked, so that a run looks past them.
//!
//! A known finding is moved from its check to the `known` check, which never affects the verdict.
//! Its anomaly class there is its [`full_signature`]. Everything that reads check states, such as
//! the verdict, the ranking and `--fail-fast`, therefore ignores it without further code.

use std::collections::BTreeSet;
use std::io::Read;
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::{AFTER_KNOWN, CheckLevel, OPEN, check_level, full_signature};
use crate::analysis::{Analysis, CheckResult, CheckState, Finding, KNOWN};
use crate::error::CheckError;
use crate::file;
use crate::run_folder::PLAN;

/// A violation that is reported but does not fail a run. It is an entry of `known` in `plan.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KnownFinding {
    /// A [`full_signature`], or its beginning up to a `/`.
    pub signature: String,
    /// Why it is accepted, such as a link to its issue. It may be empty.
    #[serde(default)]
    pub reason: String,
}

impl KnownFinding {
    /// Marks the findings with this signature as known.
    pub fn new(signature: impl Into<String>, reason: impl Into<String>) -> Self {
        Self { signature: signature.into(), reason: reason.into() }
    }

    /// Whether this entry covers a finding with the given [`full_signature`].
    pub fn matches(&self, signature: &str) -> bool {
        let rest = signature.strip_prefix(self.signature.trim_end_matches('/'));
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// Reads the entries in the plan of a run folder. There are none if it has no plan.
    ///
    /// # Errors
    /// Fails if the plan is unreadable or malformed.
    pub fn read_all(folder: &Path) -> Result<Vec<Self>, CheckError> {
        #[derive(Deserialize)]
        struct Plan {
            #[serde(default)]
            known: Vec<KnownFinding>,
        }
        let (path, mut text) = (folder.join(PLAN), Vec::new());
        if !path.exists() {
            return Ok(Vec::new());
        }
        file::text(&path)?.read_to_end(&mut text).map_err(CheckError::read(&path))?;
        let plan = serde_json::from_slice::<Plan>(&text);
        Ok(plan.map_err(CheckError::malformed(&path, None))?.known)
    }

    /// Moves the violations that `known` covers into a new last check. A violation that follows
    /// from one of them becomes undecided. Does nothing if `known` is empty.
    pub fn apply(known: &[Self], checks: &mut Vec<CheckResult>) {
        if known.is_empty() {
            return;
        }
        let is_broken = |check: &CheckResult| {
            check.state == CheckState::Broken && check_level(&check.name) != CheckLevel::Run
        };
        let mut found = Vec::new();
        let mut taken = Vec::new();
        for check in checks.iter_mut() {
            let own = if is_broken(check) { take_known(known, check) } else { Vec::new() };
            taken.push(!own.is_empty());
            found.extend(own);
        }
        for (check, has_known) in checks.iter_mut().zip(taken) {
            let has_consequence = mark_consequences(&found, check);
            if is_broken(check) && (has_known || has_consequence) {
                reassess(known, check);
            }
        }
        checks.push(known_check(known, found));
    }
}

/// The check that holds a run's known findings, if its plan lists any. Its summary says which of
/// them occurred.
pub fn known_findings(analysis: &Analysis) -> Option<&CheckResult> {
    analysis.checks.iter().find(|check| check.name == KNOWN)
}

fn is_violation(finding: &Finding) -> bool {
    !OPEN.contains(&finding.anomaly.as_str())
}

/// Removes the known violations from a check, and returns them with their reasons.
fn take_known(known: &[KnownFinding], check: &mut CheckResult) -> Vec<Finding> {
    let mut found = Vec::new();
    for finding in std::mem::take(&mut check.findings) {
        let signature = full_signature((check, &finding));
        match known.iter().find(|it| it.matches(&signature) && is_violation(&finding)) {
            None => check.findings.push(finding),
            Some(KnownFinding { reason, .. }) => {
                let headline = match (finding.headline.trim_end_matches('.'), reason.as_str()) {
                    (headline, "") => format!("{headline}."),
                    (headline, reason) => format!("{headline} ({reason})."),
                };
                found.push(Finding { anomaly: signature, headline, ..finding });
            }
        }
    }
    found
}

/// Marks the findings that follow from a known crash. Returns whether one of them was a violation.
fn mark_consequences(known: &[Finding], check: &mut CheckResult) -> bool {
    let mut has_changed = false;
    for mut finding in std::mem::take(&mut check.findings) {
        let is_cause = |it: &&Finding| {
            it.anomaly.starts_with(super::CRASHES) && it.evidence.first() == finding.evidence.last()
        };
        if let Some(cause) = known.iter().find(is_cause) {
            let own = full_signature((check, &finding));
            finding.explanation +=
                &format!(" This follows from the known finding {}.", cause.anomaly);
            if check.state == CheckState::Broken && is_violation(&finding) {
                finding.explanation += &format!(" To look past it too, mark {own} as known.");
                (finding.anomaly, has_changed) = (AFTER_KNOWN.to_owned(), true);
            }
        }
        check.findings.push(finding);
    }
    has_changed
}

/// Sets the state of a violated check from the findings that it has left.
fn reassess(known: &[KnownFinding], check: &mut CheckResult) {
    // A check lists only its first findings, and the others may be of another class.
    if known.iter().any(|it| it.matches(&check.name)) {
        check.unlisted = 0;
    }
    if check.findings.iter().any(is_violation) {
        return;
    }
    if check.unlisted > 0 {
        let explanation = format!(
            "The listed findings of this check are known, but it has {} more, which may be new. \
             Run again with a shorter --time, or mark all of `{}` as known.",
            check.unlisted, check.name
        );
        let headline = "Known findings may hide others.";
        check.findings.push(Finding::new(AFTER_KNOWN, headline, explanation));
    }
    if check.findings.is_empty() {
        // It did not hold, so it must not be shown as if it had.
        check.state = CheckState::NotExercised;
        check.summary = format!("it found only known violations ({})", check.summary);
    } else {
        check.state = CheckState::Undecided;
    }
}

fn known_check(known: &[KnownFinding], findings: Vec<Finding>) -> CheckResult {
    let occurred: BTreeSet<&str> = findings.iter().map(|it| it.anomaly.as_str()).collect();
    let absent = known.iter().filter(|it| !occurred.iter().any(|signature| it.matches(signature)));
    let absent = absent.map(|it| format!("{} is marked as known but did not occur", it.signature));
    let parts: Vec<String> =
        occurred.iter().map(|it| format!("{it} occurred")).chain(absent).collect();
    CheckResult {
        name: KNOWN.to_owned(),
        title: "known findings".to_owned(),
        state: CheckState::NotExercised,
        summary: parts.join("; "),
        findings,
        ..CheckResult::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::certainty::{Certainty, Look};
    use crate::ranking::{cause, leading, signature, signatures};

    fn finding(anomaly: &str, at_ns: u64, evidence: &[&str]) -> Finding {
        let evidence = evidence.iter().map(|line| (*line).to_owned()).collect();
        Finding { at_ns: Some(at_ns), evidence, ..Finding::new(anomaly, "Bad.", String::new()) }
    }

    fn broken(name: &str, findings: Vec<Finding>) -> CheckResult {
        let (name, state) = (name.to_owned(), CheckState::Broken);
        CheckResult { name, state, findings, ..CheckResult::default() }
    }

    fn with_known(signatures: &[&str], mut checks: Vec<CheckResult>) -> Analysis {
        let known: Vec<_> = signatures.iter().map(|it| KnownFinding::new(*it, "issue 7")).collect();
        KnownFinding::apply(&known, &mut checks);
        Analysis::from_checks(checks)
    }

    const FIRST: &str = "processes.jsonl:4: n1 logged: panic: no leader";
    const SECOND: &str = "processes.jsonl:9: n2 logged: panic: bad index";

    #[test]
    fn a_signature_matches_whole_or_up_to_a_slash() {
        let matches = |known: &str| KnownFinding::new(known, "").matches("processes/panic/a-b");
        assert!(["processes", "processes/panic/", "processes/panic/a-b"].into_iter().all(matches));
        assert!(!["", "/", "process", "processes/panic/a", "panic"].into_iter().any(matches));
    }

    #[test]
    fn a_known_finding_is_shown_but_neither_fails_nor_stops_the_run() {
        let checks = vec![broken("processes", vec![finding("panic", 1, &[FIRST])])];
        let analysis = with_known(&["processes/panic/no-leader", "terms"], checks);
        assert_eq!((analysis.verdict, leading(&analysis)), (Verdict::Pass, None));
        assert_eq!(analysis.count(CheckState::Holds), 0);
        assert_eq!(Certainty::default().look(&analysis), Look::Nothing);
        let known = known_findings(&analysis).unwrap();
        assert_eq!(known.findings[0].headline, "Bad (issue 7).");
        assert_eq!(
            known.summary,
            "processes/panic/no-leader occurred; terms is marked as known but did not occur"
        );
    }

    #[test]
    fn a_known_panic_hides_no_other_violation() {
        let after = finding("panic", 2, &["processes.jsonl:5: n1 logged: panic: poisoned", FIRST]);
        let panics =
            vec![finding("panic", 1, &[FIRST]), after, finding("panic", 1 << 40, &[SECOND])];
        let stale = broken("linearizability", vec![finding("stale-read", 3, &[])]);
        let analysis =
            with_known(&["processes/panic/no-leader"], vec![broken("processes", panics), stale]);
        assert_eq!(full_signature(leading(&analysis).unwrap()), "processes/panic/bad-index");
        assert_eq!(signature(&analysis).unwrap(), "processes/panic");
        assert_eq!(signatures(&analysis), ["processes/panic", "linearizability/stale-read"]);
    }

    #[test]
    fn a_consequence_of_a_known_crash_is_undecided() {
        let verdict = |evidence: &[&str]| {
            let outage = broken("recovery", vec![finding("no-recovery", 2, evidence)]);
            let checks = vec![broken("processes", vec![finding("panic", 1, &[FIRST])]), outage];
            let analysis = with_known(&["processes/panic"], checks);
            let first = leading(&analysis).unwrap().1;
            (analysis.verdict, cause(&analysis, first).map(full_signature))
        };
        assert_eq!(
            verdict(&[FIRST]),
            (Verdict::Undecided, Some("processes/panic/no-leader".into()))
        );
        assert_eq!(verdict(&[]), (Verdict::Violation, None));
    }

    #[test]
    fn marking_cannot_pass_what_was_not_examined() {
        let stale = broken("linearizability", vec![finding("stale-read", 3, &[])]);
        let verdict =
            |known, check: &CheckResult| with_known(&[known], vec![check.clone()]).verdict;
        let many = CheckResult { unlisted: 3, ..stale };
        assert_eq!(verdict("linearizability/stale-read", &many), Verdict::Undecided);
        assert_eq!(verdict("linearizability", &many), Verdict::Pass);
        let open = broken(
            "linearizability",
            vec![finding("stale-read", 3, &[]), finding("budget", 4, &[])],
        );
        assert_eq!(verdict("linearizability", &open), Verdict::Undecided);
        let weak = broken("strength", vec![finding("too-weak", 1, &[])]);
        assert_eq!(
            verdict("strength", &CheckResult { state: CheckState::Undecided, ..weak }),
            Verdict::Undecided
        );
        assert_eq!(
            verdict("canary", &broken("canary", vec![finding("canary", 1, &[])])),
            Verdict::Violation
        );
    }

    #[test]
    fn the_entries_are_read_from_the_plan() {
        let folder = tempfile::tempdir().unwrap();
        let read = |text: &str| {
            std::fs::write(folder.path().join(PLAN), text).unwrap();
            KnownFinding::read_all(folder.path())
        };
        assert!(KnownFinding::read_all(folder.path()).unwrap().is_empty());
        assert!(read("{}").unwrap().is_empty());
        assert_eq!(
            read(r#"{"known":[{"signature":"a/b"}]}"#).unwrap(),
            [KnownFinding::new("a/b", "")]
        );
        assert!(read(r#"{"known":[7]}"#).unwrap_err().to_string().contains("plan.json:1:"));
    }
}
