//! Known findings: violations that the user has marked, so that a run looks past them.
//!
//! A known finding is moved from its check to the `known` check, which never affects the verdict.
//! Its anomaly class there is its full signature. Everything that reads check states, such as
//! the verdict, the ranking and `--fail-fast`, therefore ignores it without further code.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::path::Path;

use serde::{Deserialize, Serialize};
use whitewater_history::CheckError;
use whitewater_history::analysis::{Analysis, CheckResult, CheckState, Finding};
use whitewater_history::internal::{
    AFTER_KNOWN, Assessment, Heading, KNOWN, Problem, SHOWN_MAX, Setting, UNEXPLAINED, conclude,
    file, times,
};

use super::matching::Names;
use super::{CheckLevel, check_level};
use crate::recording::legacy::{ABSENT, EXPIRED};
use crate::store::run_folder::PLAN;

/// A violation that is reported but does not fail a run. It is an entry of `[[known]]` in a target
/// file or in `whitewater.toml`, and of `known` in `plan.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct KnownFinding {
    /// A [`full_signature`](super::full_signature), or its beginning up to a `/`.
    pub signature: String,
    /// Why it is accepted. It may be empty.
    #[serde(default)]
    pub reason: String,
    /// The person responsible for it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// A link to its issue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<String>,
    /// The last day on which it counts as known: `2027-01-31`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
    /// Whether that day had passed when the run was planned. It is stored, so that the verdict of a
    /// run does not depend on when it is checked.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_expired: bool,
}

impl KnownFinding {
    /// Marks the findings with this signature as known.
    pub fn new(signature: impl Into<String>, reason: impl Into<String>) -> Self {
        let (signature, reason) = (signature.into(), reason.into());
        Self { signature, reason, owner: None, link: None, expires: None, has_expired: false }
    }

    /// Whether this entry covers a finding with the given
    /// [`full_signature`](super::full_signature). An entry for an exit with a certain last error
    /// also covers the finding for that log line.
    pub fn matches(&self, signature: &str) -> bool {
        self.covers(&Names::new(signature, &[]))
    }

    fn covers(&self, names: &Names) -> bool {
        !self.has_expired && names.is_covered_by(&self.signature)
    }

    /// The reason, owner, link and expiry, as far as they are given.
    #[doc(hidden)]
    pub fn details(&self) -> String {
        let parts = [
            Some(self.reason.clone()).filter(|reason| !reason.is_empty()),
            self.owner.as_ref().map(|owner| format!("owner {owner}")),
            self.expires.as_ref().map(|day| format!("until {day}")),
            self.link.clone(),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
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
    ///
    /// A known violation in a history can hide others, and this function has no history to check
    /// again. Such a check therefore becomes undecided, unless all of it is marked as known.
    /// [`check_run`](crate::check_run) does not have this limit.
    pub fn apply(known: &[Self], checks: &mut Vec<CheckResult>) {
        if known.is_empty() {
            return;
        }
        let typed = checks.iter().map(|check| {
            let mut own = Assessment::from_result(check, checks);
            let is_history =
                ["linearizability", whitewater_history::txn::CHECK_NAME].contains(&&*check.name);
            if is_history && has_only_known_violations(&own, known) && !is_known(known, &own.name) {
                let reason = "The history was not checked again without them";
                own.findings.push(may_hide_others(&own.name, reason));
            }
            own
        });
        let mut typed = typed.collect();
        apply_known(known, &mut typed);
        *checks = conclude(typed).checks;
    }
}

/// The check that holds a run's known findings, if its plan lists any. Its summary says which of
/// them occurred.
pub fn known_findings(analysis: &Analysis) -> Option<&CheckResult> {
    analysis.checks.iter().find(|check| check.name == KNOWN)
}

pub(super) fn is_known(known: &[KnownFinding], signature: &str) -> bool {
    known.iter().any(|entry| entry.matches(signature))
}

/// Whether the check has violations, and all of them are known.
pub(super) fn has_only_known_violations(check: &Assessment, known: &[KnownFinding]) -> bool {
    let mut violations = check.findings.iter().filter(|it| it.is_violation()).peekable();
    violations.peek().is_some() && violations.all(|it| is_known(known, &check.signature(it)))
}

/// The undecided finding for a check whose known violations kept it from examining everything.
pub(super) fn may_hide_others(check: &str, reason: &str) -> Problem {
    let explanation = format!(
        "The violations that this check found are known, but there may be others. {reason}. Mark \
         all of `{check}` as known, or let the check finish."
    );
    let finding = Finding::new(AFTER_KNOWN, "Known findings may hide others.", explanation);
    Problem::new(CheckState::Undecided, finding)
        .advising([Setting::Time.lower(), Setting::Budget.raise()])
}

/// The known violations of a run.
#[derive(Default)]
struct Occurred {
    findings: Vec<Problem>,
    /// The number of violations of each signature, including those without a finding.
    counts: BTreeMap<String, u64>,
    /// The names of `findings`.
    names: Vec<Names>,
}

/// See [`KnownFinding::apply`].
pub(crate) fn apply_known(known: &[KnownFinding], checks: &mut Vec<Assessment>) {
    if known.is_empty() {
        return;
    }
    // The checks of the run itself, such as the positive control, cannot be marked as known.
    let is_broken = |check: &Assessment| {
        check.state == CheckState::Broken && check_level(&check.name) != CheckLevel::Run
    };
    let mut occurred = Occurred::default();
    for check in checks.iter_mut().filter(|check| is_broken(check)) {
        occurred.take_from(check, known);
    }
    let crashes: BTreeSet<&String> = occurred.counts.keys().collect();
    for check in checks.iter_mut() {
        mark_consequences(&crashes, check);
        if is_broken(check) {
            reassess(check);
        }
    }
    checks.push(occurred.into_check(known));
}

impl Occurred {
    /// Moves the known violations out of a check.
    fn take_from(&mut self, check: &mut Assessment, known: &[KnownFinding]) {
        let is_all_known = is_known(known, &check.name);
        for mut problem in std::mem::take(&mut check.findings) {
            let names = Names::of_problem(check, &problem);
            // Violations of an unknown class are covered only if all classes are.
            let is_violation =
                problem.is_violation() || is_all_known && problem.anomaly == UNEXPLAINED;
            let Some(entry) = known.iter().find(|it| is_violation && it.covers(&names)) else {
                check.findings.push(problem);
                continue;
            };
            problem.headline = match (problem.headline.trim_end_matches('.'), entry.details()) {
                (headline, details) if details.is_empty() => format!("{headline}."),
                (headline, details) => format!("{headline} ({details})."),
            };
            *self.counts.entry(names.signature.clone()).or_default() += 1;
            problem.anomaly = names.signature.clone();
            self.names.push(names);
            self.findings.push(Problem { state: CheckState::NotExercised, ..problem });
        }
        for (anomaly, count) in std::mem::take(&mut check.counted) {
            match anomaly.as_ref().map(|anomaly| check.class_signature(anomaly)) {
                Some(signature) if is_known(known, &signature) => {
                    *self.counts.entry(signature).or_default() += count;
                }
                None if is_all_known => {}
                _ => drop(check.counted.insert(anomaly, count)),
            }
        }
    }

    fn into_check(self, known: &[KnownFinding]) -> Assessment {
        let occurred = self.counts.iter().map(|(signature, count)| match count {
            1 => format!("{signature} occurred"),
            _ => format!("{signature} occurred {}", times(*count)),
        });
        let unused = known.iter().filter(|it| !self.counts.keys().any(|own| it.matches(own)));
        let unused = unused.filter(|it| !self.names.iter().any(|own| it.covers(own)));
        let unused = unused.map(|it| match it.expires.as_ref().filter(|_| it.has_expired) {
            Some(day) => format!("{} expired after {day} and {EXPIRED}", it.signature),
            None => format!("{} is marked as known but {ABSENT}", it.signature),
        });
        let summary = occurred.chain(unused).collect::<Vec<_>>().join("; ");
        /// Lists the known findings that occurred.
        const HEADING: Heading = Heading::new(KNOWN, "known findings");
        let check = HEADING.holds(summary).listing(SHOWN_MAX);
        Assessment { state: CheckState::NotExercised, findings: self.findings, ..check }
    }
}

/// Marks the findings that follow from a known crash. A violation among them becomes undecided.
fn mark_consequences(known: &BTreeSet<&String>, check: &mut Assessment) {
    for mut problem in std::mem::take(&mut check.findings) {
        if let Some(cause) = problem.cause.clone().filter(|it| known.contains(&it.signature)) {
            problem.explanation +=
                &format!(" This follows from the known finding {}.", cause.signature);
            if problem.is_violation() {
                let own = check.signature(&problem);
                problem.explanation += &format!(" To look past it too, mark {own} as known.");
                problem.anomaly = AFTER_KNOWN.to_owned();
                (problem.state, problem.crash) = (CheckState::Undecided, None);
            }
        }
        check.findings.push(problem);
    }
}

/// Sets the state of a violated check from what it has left.
fn reassess(check: &mut Assessment) {
    if check.findings.iter().any(Problem::is_violation) {
        return;
    }
    let count: u64 = check.counted.values().sum();
    if count > 0 {
        let reason = format!("It has {count} more, which were only counted");
        check.findings.push(may_hide_others(&check.name, &reason));
    }
    // It did not hold, so it must not be shown as if it had.
    check.state = check.worst().unwrap_or(CheckState::NotExercised);
    if check.findings.is_empty() {
        check.summary = format!("it found only known violations ({})", check.summary);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Verdict;
    use crate::run::certainty::{Certainty, Look};
    use crate::run::ranking::{cause, full_signature, leading, signature, signatures};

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
