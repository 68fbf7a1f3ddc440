//! Reviews the violations that clients saw, given the earlier attempts of their operations.
//!
//! Unless the target file says what a redirect means, clients assume that it had no effect. That is
//! wrong for a node that first tries to forward the write. A violation therefore counts only if it
//! remains when each such attempt may have taken effect. Otherwise the check is undecided, and not
//! passed, because the assumption is true of most servers.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use whitewater_history::CheckError;
use whitewater_history::analysis::{CheckState, Finding};
use whitewater_history::history::{History, Operation, Outcome, Source};
use whitewater_history::internal::{Assessment, Problem, SHOWN_MAX};

use crate::recording::attempt::Attempt;
use crate::store::run_folder::ATTEMPTS;

const ANOMALY: &str = "redirect-assumed";
const HEADLINE: &str = "Clients saw an anomaly, unless a redirected write took effect.";
const MAY_EXPLAIN: &str = "That may explain it";

/// An attempt with its line number.
type Line = (u32, Attempt);

/// The attempts of each operation, by its process and the time of its invocation.
#[derive(Default)]
pub(crate) struct Attempts(BTreeMap<(u64, u64), Vec<Line>>);

impl Attempts {
    /// Call it after reading the history. A run that is still going then has the redirects of all
    /// its completed operations.
    pub(crate) fn read(folder: &Path) -> Result<Self, CheckError> {
        let mut all = Self::default();
        for (line, attempt) in ATTEMPTS.read(folder)?.unwrap_or_default() {
            all.0
                .entry((attempt.process, attempt.invoked_at_ns))
                .or_default()
                .push((line, attempt));
        }
        Ok(all)
    }

    fn redirects(&self, operation: &Operation) -> usize {
        let own = self.0.get(&(operation.process, operation.invoked_at_ns)).into_iter().flatten();
        own.filter(|(_, attempt)| attempt.redirect.is_some()).count()
    }

    /// Reviews the result of a check of the whole history. `again` repeats it on another one.
    pub(crate) fn review(
        &self,
        mut check: Assessment,
        source: &Source,
        again: impl FnOnce(&Source) -> Result<Option<Assessment>, CheckError>,
    ) -> Assessment {
        if check.state != CheckState::Broken {
            return check;
        }
        let history = &source.history;
        if history.operations.iter().any(|it| self.redirects(it) > 0) {
            let relaxed = history.with_unknown_attempts(|it| self.redirects(it));
            match again(&Source { history: relaxed, ..*source }) {
                Ok(Some(proven)) if proven.state == CheckState::Broken => {
                    check = self.merge(check, proven, history);
                }
                Ok(Some(rest)) if rest.state == CheckState::Holds => {
                    check.levels = rest.levels;
                    self.doubt(&mut check, "That would explain it", |_| true);
                }
                _ => {
                    check.levels = None;
                    let why = "The checker could not decide whether that would explain it";
                    self.doubt(&mut check, why, |_| true);
                }
            }
        }
        check.findings.iter_mut().for_each(|problem| self.cite(problem));
        check
    }

    /// Combines the first result with the violations that are `proven` without the assumption.
    fn merge(
        &self,
        mut first: Assessment,
        mut proven: Assessment,
        history: &History,
    ) -> Assessment {
        for problem in proven.findings.iter_mut().filter(|it| it.is_violation()) {
            let labels = attempts_in(problem, history).join(", ");
            // A second writer of a value obscures the anomaly's class, and so its signature.
            match first.findings.iter().find(|it| it.is_violation() && is_same_result(it, problem))
            {
                _ if labels.is_empty() => {}
                Some(plain) if plain.anomaly != "failed-write-read" => {
                    problem.clone_from(plain);
                    problem.explanation +=
                        " There is no valid order even if redirected writes took effect.";
                }
                _ => {
                    problem.explanation += &format!(
                        " Redirected attempts are shown as operations with an unknown outcome: {labels}."
                    )
                }
            }
        }
        // If the proven classes are known findings, the others must still keep the run from passing.
        first.findings.retain(|own| proven.findings.iter().all(|it| it.anomaly != own.anomaly));
        self.doubt(&mut first, MAY_EXPLAIN, |_| true);
        Assessment { summary: first.summary, ..proven }.with(first.findings)
    }

    /// Reviews the checks of the final reads, which assume that each write took effect at most once.
    pub(crate) fn review_final_reads(&self, checks: &mut [Assessment], history: &History) {
        let is_history_doubted = checks
            .iter()
            .filter(|it| it.state == CheckState::Undecided)
            .flat_map(|it| &it.findings)
            .any(|it| it.anomaly == ANOMALY);
        let is_rewritten = |finding: &Finding| {
            let key = finding.key.as_ref().and_then(|key| history.find_key(key));
            let own = key.map_or(&[][..], |key| history.by_key().operations(key));
            let own = || own.iter().map(|index| &history[*index]);
            let read = own().find(|it| Some(it.completed_at_ns) == finding.at_ns);
            let value = read.and_then(Operation::read_result);
            value.is_some() && own().any(|it| it.written() == value && self.redirects(it) > 0)
        };
        for check in checks.iter_mut().filter(|it| it.state == CheckState::Broken) {
            match check.name.as_str() {
                // A late attempt can bring a register's old value back, but removes no element.
                "durability" => self.doubt(check, MAY_EXPLAIN, is_rewritten),
                // It can also come between two final reads, which are part of the history.
                "agreement" => self.doubt(check, MAY_EXPLAIN, |_| is_history_doubted),
                _ => {}
            }
        }
    }

    /// Makes the chosen violations undecided.
    fn doubt(&self, check: &mut Assessment, why: &str, is_chosen: impl Fn(&Finding) -> bool) {
        let statuses = self.0.values().flatten().filter_map(|(_, attempt)| attempt.redirect);
        let statuses = Vec::from_iter(BTreeSet::from_iter(statuses));
        // Only a rule can make a redirect of any other status.
        let change = match statuses.iter().all(|it| (300..400).contains(it)) {
            true => format!("Add an `[[errors]]` rule with `status = {statuses:?}` to"),
            false => "Remove `assumed` from the `[[errors]]` rule in".to_owned(),
        };
        for problem in check.findings.iter_mut().filter(|it| it.is_violation() && is_chosen(it)) {
            (problem.state, problem.has_other_cause) = (CheckState::Undecided, true);
            ANOMALY.clone_into(&mut problem.anomaly);
            HEADLINE.clone_into(&mut problem.headline);
            problem.explanation += &format!(
                " This assumes that redirected writes had no effect, but a node may forward or append a \
                 write before it redirects it. {why}. {change} \
                 the target file, and run again: `means = \"unknown\"` \
                 if the server may do that, or `means = \"not-leader\"` if it never does."
            );
        }
        if !check.findings.iter().any(Problem::is_violation) {
            check.state = CheckState::Undecided;
            check.counted.clear();
        }
    }

    /// Adds the first attempts of the operations in a witness to its evidence.
    fn cite(&self, finding: &mut Finding) {
        for operation in finding.witness.iter().flat_map(|it| &it.operations) {
            let own = self.0.get(&(operation.process, operation.invoked_at_ns));
            for (line, Attempt { node, error, .. }) in own.into_iter().flatten().take(SHOWN_MAX) {
                let label = &operation.label;
                finding
                    .evidence
                    .push(format!("{ATTEMPTS}:{line}: an attempt of {label} on {node}: {error}"));
            }
        }
    }
}

/// Whether the operation that one finding blames is part of the other's witness.
fn is_same_result(blaming: &Finding, other: &Finding) -> bool {
    let mut operations = other.witness.iter().flat_map(|it| &it.operations);
    blaming.at_ns.is_some()
        && blaming.key == other.key
        && operations.any(|it| it.completed_at_ns == blaming.at_ns)
}

/// The labels of the operations in a witness whose outcome is unknown only because of a redirect.
fn attempts_in<'a>(finding: &'a Finding, history: &History) -> Vec<&'a str> {
    let operations = finding.witness.iter().flat_map(|it| &it.operations);
    let attempts = operations.filter(|shown| {
        let recorded = history.invoked_during((shown.invoked_at_ns, shown.invoked_at_ns + 1));
        let is_unknown =
            |it: &Operation| it.process == shown.process && it.outcome == Outcome::Info;
        shown.completed_at_ns.is_none() && !recorded.iter().any(is_unknown)
    });
    attempts.map(|it| it.label.as_str()).collect()
}
