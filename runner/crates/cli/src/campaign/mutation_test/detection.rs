//! Measures how often and how quickly a set of real or simulated runs detected a bug.

use whitewater_checker::Verdict;
use whitewater_checker::run::ranking;
use whitewater_checker::store::rate::Rate;
use whitewater_checker::store::run_folder::{PowerRun, RunRecord};
use whitewater_history::internal::SharedSort;
use whitewater_sim::{SeedOutcome, Summary};

use crate::campaign::child_run::RunResult;
use crate::console::exit::Exit;

/// The real runs, or the simulated runs, against one bug.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Detection(pub(crate) Vec<PowerRun>);

impl From<&Summary> for Detection {
    fn from(summary: &Summary) -> Self {
        Self(summary.seeds.iter().map(simulated).collect())
    }
}

fn simulated(outcome: &SeedOutcome) -> PowerRun {
    let SeedOutcome { seed, verdict, simulated, finding, .. } = outcome;
    let finding = finding.as_ref().filter(|_| *verdict == Verdict::Violation);
    PowerRun {
        seed: *seed,
        verdict: *verdict,
        check: finding.map(|it| it.check.clone()),
        after_s: finding.map(|it| it.after.unwrap_or(*simulated).as_secs_f64()),
        ..PowerRun::default()
    }
}

/// The result of a real run.
pub(crate) fn real(seed: u64, ended: RunResult) -> PowerRun {
    let is_found = ended.code == Some(Exit::Violation.code());
    let found = is_found.then(|| leading_check(&ended.record.clone().unwrap_or_default()));
    let (check, after_s) = found.unzip();
    PowerRun {
        seed,
        run: ended.id(),
        verdict: match is_found {
            true => Verdict::Violation,
            false => ended.verdict().unwrap_or(Verdict::Error),
        },
        check,
        after_s,
        failed: ended.failed,
        ..PowerRun::default()
    }
}

/// The check that the report shows first, and the time in seconds at which its finding became
/// certain. Uses the end of the run if the finding has no time.
fn leading_check(record: &RunRecord) -> (String, f64) {
    let Some((check, finding)) = ranking::leading(&record.analysis) else {
        return Default::default();
    };
    let end_s = record.duration_ms as f64 / 1e3;
    let after_s = |at_ns: u64| at_ns.saturating_sub(record.origin_ns) as f64 / 1e9;
    (check.name.clone(), finding.at_ns.map_or(end_s, after_s))
}

impl Detection {
    /// The share of runs with this verdict. Runs that could not be executed are not counted.
    pub(crate) fn rate(&self, verdict: Verdict) -> Rate {
        let count = |is_counted: &dyn Fn(&PowerRun) -> bool| {
            self.0.iter().filter(|run| run.failed.is_none() && is_counted(run)).count() as u64
        };
        Rate { hits: count(&|run| run.verdict == verdict), runs: count(&|_| true) }
    }

    pub(crate) fn found(&self) -> Rate {
        self.rate(Verdict::Violation)
    }

    /// The median time to detection, among the runs that detected the bug.
    pub(crate) fn median_s(&self) -> Option<f64> {
        let mut times: Vec<f64> = self.0.iter().filter_map(|run| run.after_s).collect();
        times.order_by(f64::total_cmp);
        times.get(times.len() / 2).copied()
    }

    /// The checks that detected the bug, most frequent first.
    pub(crate) fn checks(&self) -> Vec<(String, usize)> {
        let mut counts: Vec<(String, usize)> = Vec::new();
        for check in self.0.iter().filter_map(|run| run.check.as_ref()) {
            match counts.iter_mut().find(|(name, _)| name == check) {
                Some((_, count)) => *count += 1,
                None => counts.push((check.clone(), 1)),
            }
        }
        counts.order_by(|one, other| other.1.cmp(&one.1).then(one.0.cmp(&other.0)));
        counts
    }

    /// The error of the first run that could not be executed, if any.
    pub(crate) fn failed(&self) -> Option<&String> {
        self.0.iter().find_map(|run| run.failed.as_ref())
    }

    /// Formats a table cell such as `3 of 5 (23–88 %), 12.1 s`. If the bug was never detected,
    /// shows the number of passes instead of the time.
    pub(crate) fn cell(&self) -> String {
        let found = self.found();
        let (low, high) = found.interval();
        let mut cell = match found.runs {
            0 => found.to_string(),
            _ => format!(
                "{} of {} ({:.0}–{:.0} %)",
                found.hits,
                found.runs,
                low * 100.0,
                high * 100.0
            ),
        };
        cell += &match self.median_s() {
            Some(median_s) => format!(", {median_s:.1} s"),
            None => format!(", {} passed", self.rate(Verdict::Pass).hits),
        };
        match self.0.iter().filter(|run| run.failed.is_some()).count() {
            0 => cell,
            failed => format!("{cell}, {failed} failed"),
        }
    }
}

#[cfg(test)]
mod tests {
    use whitewater_history::analysis::{Analysis, CheckResult, CheckState, Finding};

    use super::*;

    #[test]
    fn a_bug_is_found_by_the_check_that_leads_the_report() {
        let check = |name: &str, at_ns| CheckResult {
            name: name.to_owned(),
            state: CheckState::Broken,
            findings: vec![Finding { at_ns, ..Finding::default() }],
            ..CheckResult::default()
        };
        let checks = vec![
            check("linearizability", Some(2_000_000_000)),
            check("log-matching", Some(7_000_000_000)),
            check("commit-rule", Some(4_500_000_000)),
        ];
        let record = RunRecord {
            origin_ns: 1_000_000_000,
            duration_ms: 9_000,
            analysis: Analysis::from_checks(checks),
            ..RunRecord::default()
        };
        // Round-trip through JSON, as for a stored record.
        let record = serde_json::from_str(&serde_json::to_string(&record).unwrap()).unwrap();
        assert_eq!(leading_check(&record), ("commit-rule".to_owned(), 3.5));
        let checks = vec![check("recovery", None)];
        let record = RunRecord { analysis: Analysis::from_checks(checks), ..record };
        assert_eq!(leading_check(&record), ("recovery".to_owned(), 9.0));
    }

    #[test]
    fn a_run_that_could_not_execute_is_not_a_miss() {
        let run = |code: u8, failed: Option<&str>| {
            let record =
                (code < 4).then(|| RunRecord { verdict: Verdict::Pass, ..RunRecord::default() });
            let failed = failed.map(str::to_owned);
            real(1, RunResult { code: Some(code), failed, record, ..RunResult::default() })
        };
        let runs = Detection(vec![run(1, None), run(0, None), run(4, Some("full"))]);
        assert_eq!(runs.cell(), "1 of 2 (9–91 %), 0.0 s, 1 failed");
        assert_eq!(runs.failed().map(String::as_str), Some("full"));
        assert_eq!(Detection(vec![run(0, None)]).cell(), "0 of 1 (0–79 %), 1 passed");
        assert_eq!(Detection(vec![run(4, Some("full"))]).cell(), "no run, 0 passed, 1 failed");
    }
}
