//! The typed result of a check, before it becomes a [`CheckResult`].
//!
//! A check returns an [`Assessment`]. Consequences and known findings are applied to that, and
//! [`Assessment::into_result`] comes last: only it limits the number of findings, and only it
//! writes facts into the text of the released types.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};

use super::advice::{Advice, Remedy, StartedBy};
use super::crash::Crash;
use super::occurrences::Occurrences;
use super::{Analysis, CheckResult, CheckState, Finding, legacy};
use crate::txn::level::{Levels, Timing};

/// The number of findings that most checks list. A violation usually repeats, and the first
/// occurrences are the most useful.
pub const SHOWN_MAX: usize = 8;

/// The name of the check that reports panics and unexpected exits.
pub const CRASHES: &str = "processes";

/// The anomaly class of whatever a known finding leaves undecided.
pub const AFTER_KNOWN: &str = "after-known-finding";

/// The anomaly class of violations that there was no time to explain.
pub const UNEXPLAINED: &str = "unexplained";

/// Whether a finding in a violated check proves a violation. A [`Finding`] has no state of its own,
/// so such a check lists an undecided finding only if it has one of these classes.
pub fn is_violation_class(anomaly: &str) -> bool {
    !["budget", "held-up", "too-little-service", "model-failed", UNEXPLAINED, AFTER_KNOWN]
        .contains(&anomaly)
}

/// The signature of a finding without the details of a crash: `check/anomaly`.
pub fn class_signature(check: &str, anomaly: &str, levels: Option<&Levels>) -> String {
    // Whether a cycle needs real time or only one client's order is a matter of luck. Real time
    // includes each client's order, so a level that respects it gives both one signature.
    let is_real_time = levels.is_some_and(|it| it.required.timing() == Timing::RealTime);
    match anomaly.strip_suffix("-process").filter(|_| is_real_time) {
        Some(cycle) => format!("{check}/{cycle}-realtime"),
        None => format!("{check}/{anomaly}"),
    }
}

/// Everything that one check found. The fields that [`CheckResult`] has too mean the same.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Assessment {
    /// The check's slug.
    pub name: String,
    /// The invariant in plain words.
    pub title: String,
    /// The outcome.
    pub state: CheckState,
    /// The amount of data examined.
    pub summary: String,
    /// The kind of run that would exercise the check.
    pub exercise: Option<String>,
    /// The kind of change that `exercise` asks for.
    pub remedy: Remedy,
    /// The settings that would give such a run.
    pub advice: Vec<Advice>,
    /// Worst first. A violation must not displace what is undecided: if the violation turns out to
    /// be known, the rest decides the state.
    pub findings: Vec<Problem>,
    /// The violations that were only counted, by anomaly class. `None` means that it is unknown.
    pub counted: BTreeMap<Option<String>, u64>,
    /// Where and when those occurred, if the check knows that.
    pub counted_at: Occurrences,
    /// After this many findings, only the first of each further signature is listed.
    pub listed_max: Option<usize>,
    /// The result of the isolation check at every level.
    pub levels: Option<Levels>,
    /// The test that computed this result, if it was only read from the run folder.
    pub stored_by: Option<String>,
}

/// A finding, and the facts about it that later stages need.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Problem {
    /// What reports show.
    pub finding: Finding,
    /// The state that the check would have if this were its only finding.
    pub state: CheckState,
    /// How the process failed, if this is a crash.
    pub crash: Option<Crash>,
    /// The crash that this follows from.
    pub cause: Option<Cause>,
    /// Further nodes whose crash would explain it, besides those in [`Finding::nodes`].
    pub depends_on: Vec<String>,
    /// It is known to have a cause that is not a crash.
    pub has_other_cause: bool,
    /// Alternative changes that may help. They become the last sentence of the explanation.
    pub advice: Vec<Advice>,
}

/// Refers to a finding of the `processes` check.
#[derive(Clone, Debug, PartialEq)]
pub struct Cause {
    /// Its full signature.
    pub signature: String,
    /// Its first line of evidence.
    pub citation: String,
}

impl Problem {
    /// A finding of a check that is in this `state`.
    pub fn new(state: CheckState, finding: Finding) -> Problem {
        let is_open = state == CheckState::Broken && !is_violation_class(&finding.anomaly);
        let state = if is_open { CheckState::Undecided } else { state };
        Problem { finding, state, ..Problem::default() }
    }

    /// See [`Problem::advice`].
    pub fn advising(self, advice: impl IntoIterator<Item = Advice>) -> Problem {
        Problem { advice: advice.into_iter().collect(), ..self }
    }

    /// Whether it proves a violation.
    pub fn is_violation(&self) -> bool {
        self.state == CheckState::Broken
    }

    /// For a crash, the reference that its consequences hold. Repeats of a crash share its
    /// signature.
    pub fn as_cause(&self) -> Cause {
        let detail = self.crash.as_ref().map(Crash::detail).unwrap_or_default();
        let signature = class_signature(CRASHES, &self.anomaly, None) + &detail;
        Cause { signature, citation: self.evidence.first().cloned().unwrap_or_default() }
    }
}

impl Deref for Problem {
    type Target = Finding;

    fn deref(&self) -> &Finding {
        &self.finding
    }
}

impl DerefMut for Problem {
    fn deref_mut(&mut self) -> &mut Finding {
        &mut self.finding
    }
}

impl Assessment {
    /// Adds findings. The check's state becomes the worst of all.
    pub fn with(mut self, problems: impl IntoIterator<Item = Problem>) -> Assessment {
        for problem in problems {
            self.state = self.state.max(problem.state);
            self.findings.push(problem);
        }
        self
    }

    /// Adds findings that make the check undecided, unless it has a violation.
    pub fn with_undecided(self, findings: impl IntoIterator<Item = Finding>) -> Assessment {
        self.with(findings.into_iter().map(|it| Problem::new(CheckState::Undecided, it)))
    }

    /// Adds violations that have no finding.
    pub fn counting(mut self, anomaly: Option<&str>, count: u64) -> Assessment {
        if count > 0 {
            *self.counted.entry(anomaly.map(str::to_owned)).or_default() += count;
        }
        self
    }

    /// See [`Assessment::listed_max`].
    pub fn listing(self, count: usize) -> Assessment {
        Assessment { listed_max: Some(count), ..self }
    }

    /// Where and when all its violations occurred. `None` if that is not known for every one.
    pub fn occurrences(&self) -> Option<Occurrences> {
        let mut all = self.counted_at.clone();
        let is_complete = all.total() == self.counted.values().sum::<u64>();
        self.findings.iter().filter(|it| it.is_violation()).for_each(|it| all.add_finding(it));
        is_complete.then_some(all)
    }

    /// The state that the findings give, or `None` if there are none.
    pub fn worst(&self) -> Option<CheckState> {
        self.findings.iter().map(|problem| problem.state).max()
    }

    /// The signature of this check's findings of an anomaly class.
    pub fn class_signature(&self, anomaly: &str) -> String {
        class_signature(&self.name, anomaly, self.levels.as_ref())
    }

    /// The most specific signature of one of this check's findings.
    pub fn signature(&self, problem: &Problem) -> String {
        let detail = problem.crash.as_ref().map(Crash::detail).unwrap_or_default();
        self.class_signature(&problem.anomaly) + &detail
    }

    /// See [`Assessment::advice`].
    pub fn advising(self, advice: impl IntoIterator<Item = Advice>) -> Assessment {
        Assessment { advice: advice.into_iter().collect(), ..self }
    }

    /// See [`Assessment::remedy`].
    pub fn needing(self, remedy: Remedy) -> Assessment {
        Assessment { remedy, ..self }
    }

    /// Moves all advice into the texts.
    pub fn worded_for(mut self, started_by: StartedBy) -> Assessment {
        let advice = started_by.advise(&std::mem::take(&mut self.advice));
        if let Some(exercise) = self.exercise.as_mut().filter(|_| !advice.is_empty()) {
            *exercise += &format!(" ({advice})");
        }
        for problem in self.findings.iter_mut().filter(|it| !it.advice.is_empty()) {
            let mut advice = started_by.advise(&std::mem::take(&mut problem.advice));
            advice[..1].make_ascii_uppercase();
            problem.explanation += &format!(" {advice}.");
        }
        self
    }

    /// Converts to the released type. Advice that is not worded yet names flags.
    pub fn into_result(mut self) -> CheckResult {
        self = self.worded_for(StartedBy::Flags);
        let mut unlisted: u64 = self.counted.values().sum();
        let (mut findings, mut signatures) = (Vec::new(), BTreeSet::new());
        for problem in std::mem::take(&mut self.findings) {
            let would_accuse = self.state == CheckState::Broken
                && !problem.is_violation()
                && is_violation_class(&problem.anomaly);
            if would_accuse {
                continue;
            }
            let is_first = signatures.insert(self.signature(&problem));
            if is_first || self.listed_max.is_none_or(|max| findings.len() < max) {
                findings.push(legacy::citing(problem.finding, problem.cause.map(|it| it.citation)));
            } else {
                unlisted += u64::from(problem.is_violation());
            }
        }
        let Assessment { name, title, state, summary, exercise, levels, stored_by, .. } = self;
        let summary = legacy::summary_with(summary, levels.as_ref(), stored_by.as_deref());
        let verdict = state.verdict();
        CheckResult { name, title, state, verdict, summary, exercise, findings, unlisted }
    }

    /// Recovers the facts that the released type has. `all` are the results that may hold the crashes
    /// that its findings follow from.
    pub fn from_result(check: &CheckResult, all: &[CheckResult]) -> Assessment {
        let crash = |finding: &Finding| Problem {
            crash: legacy::crash(finding),
            ..Problem::new(CheckState::Broken, finding.clone())
        };
        let crashes = all.iter().filter(|it| it.name == CRASHES).flat_map(|it| &it.findings);
        let problem = |finding: &Finding| {
            let cause = crashes.clone().find(|it| legacy::is_cause(it, finding));
            let cause = cause.map(|it| crash(it).as_cause());
            let own = legacy::without_citation(finding.clone(), cause.is_some());
            let crash = legacy::crash(finding).filter(|_| check.name == CRASHES);
            Problem { crash, cause, ..Problem::new(check.state, own) }
        };
        let (summary, levels) = legacy::without_levels(&check.summary);
        let assessment = Assessment {
            name: check.name.clone(),
            title: check.title.clone(),
            state: check.state,
            summary: summary.to_owned(),
            exercise: check.exercise.clone(),
            findings: check.findings.iter().map(problem).collect(),
            levels,
            ..Assessment::default()
        };
        assessment.counting(None, check.unlisted)
    }
}

/// The analysis that these checks give.
pub fn conclude(checks: impl IntoIterator<Item = Assessment>) -> Analysis {
    Analysis::from_checks(checks.into_iter().map(Assessment::into_result).collect())
}

/// The name and title of a check.
#[derive(Clone, Copy, Debug)]
pub struct Heading {
    /// The check's slug.
    pub name: &'static str,
    title: &'static str,
}

impl Heading {
    /// `title` is the invariant in plain words.
    pub const fn new(name: &'static str, title: &'static str) -> Heading {
        Heading { name, title }
    }

    /// See [`CheckResult::not_exercised`].
    pub fn not_exercised(self, why: &str, exercise: &str) -> Assessment {
        let exercise = Some(exercise.to_owned());
        Assessment { state: CheckState::NotExercised, exercise, ..self.holds(why.to_owned()) }
    }

    /// The result of a check that was exercised, and has found nothing so far.
    pub fn holds(self, summary: String) -> Assessment {
        let (name, title) = (self.name.to_owned(), self.title.to_owned());
        Assessment { name, title, state: CheckState::Holds, summary, ..Assessment::default() }
    }

    /// The result of a check that was exercised. It holds if there are no findings, and otherwise
    /// has the given `state`.
    pub fn result(self, state: CheckState, summary: String, findings: Vec<Finding>) -> Assessment {
        self.holds(summary).with(findings.into_iter().map(|it| Problem::new(state, it)))
    }

    /// Like [`Heading::result`] for violations that all have the same anomaly class. Only the first
    /// [`SHOWN_MAX`] are described, because there may be very many. The rest are counted.
    pub fn broken(
        self,
        summary: String,
        findings: impl ExactSizeIterator<Item = Finding>,
    ) -> Assessment {
        let count = findings.len().saturating_sub(SHOWN_MAX) as u64;
        let described: Vec<Finding> = findings.take(SHOWN_MAX).collect();
        let anomaly = described.first().map(|it| it.anomaly.clone());
        self.result(CheckState::Broken, summary, described).counting(anomaly.as_deref(), count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::txn::Level;

    const HEADING: Heading = Heading::new("isolation", "a title");

    fn findings(classes: &str) -> Vec<Finding> {
        classes.split(' ').map(|class| Finding::new(class, "Bad.", String::new())).collect()
    }

    fn listed(check: Assessment) -> (String, u64) {
        let result = check.into_result();
        let classes: Vec<String> = result.findings.into_iter().map(|it| it.anomaly).collect();
        (classes.join(" "), result.unlisted)
    }

    #[test]
    fn the_limit_keeps_the_first_finding_of_every_signature() {
        let all = findings("a a a b a b budget budget");
        let check = HEADING.result(CheckState::Broken, String::new(), all).counting(Some("a"), 10);
        assert_eq!(listed(check.listing(2)), ("a a b budget".to_owned(), 13));
    }

    #[test]
    fn an_undecided_finding_is_never_listed_as_a_violation() {
        let open = HEADING.holds(String::new()).with_undecided(findings("unread"));
        assert_eq!(
            (open.state, listed(open.clone()).0.as_str()),
            (CheckState::Undecided, "unread")
        );
        let both =
            open.with(findings("lost").into_iter().map(|it| Problem::new(CheckState::Broken, it)));
        assert_eq!((both.state, both.findings.len()), (CheckState::Broken, 2));
        assert_eq!(listed(both), ("lost".to_owned(), 0));
    }

    #[test]
    fn levels_crashes_and_causes_survive_the_released_type() {
        let crash = Crash { message: Some("panic: no leader".to_owned()), ..Crash::default() };
        let evidence = vec![legacy::crash_line("processes.jsonl:4", "n1", &crash)];
        let panic = Finding { evidence, ..Finding::new("panic", "Bad.", String::new()) };
        let panic = Problem { crash: Some(crash), ..Problem::new(CheckState::Broken, panic) };
        let mut other = HEADING.result(CheckState::Broken, "5 committed".into(), findings("G0"));
        other.findings[0].cause = Some(panic.as_cause());
        other.levels = Some(Levels::new(Level::Serializable, &[], &[Level::ReadCommitted]));
        let checks = [Heading::new(CRASHES, "").holds(String::new()).with([panic]), other];
        let results = conclude(checks.clone()).checks;
        let again: Vec<_> =
            results.iter().map(|it| Assessment::from_result(it, &results)).collect();
        assert_eq!(again, checks);
    }
}
