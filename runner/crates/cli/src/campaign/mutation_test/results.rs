//! Formats the detection results as text, Markdown and JSON, and derives the exit status.

use std::collections::BTreeMap;

use serde_json::json;
use whitewater_checker::Verdict;
use whitewater_checker::store::run_folder::PowerRun;

use super::detection::Detection;
use crate::console::exit::Exit;
use crate::console::progress::print_error;

use super::subject::Subject;

/// The detection results for one subject. A layer that was not run is `None`.
pub(super) struct Measured<'a> {
    pub(super) subject: &'a Subject,
    pub(super) simulated: Option<Detection>,
    pub(super) real: Option<Detection>,
}

pub(super) const HEAD: &str = "\
| mutant | bug | rule | seam | exposed by | simulator | real runs | runs for 95 % | first check to fire | model checker |
|---|---|---|---|---|---|---|---|---|---|
";

impl Measured<'_> {
    pub(super) fn layers(&self) -> impl Iterator<Item = (&'static str, &Detection)> {
        let simulated = self.simulated.iter().map(|it| ("simulator", it));
        simulated.chain(self.real.iter().map(|it| ("real runs", it)))
    }

    pub(super) fn row(&self) -> String {
        let mut row = format!("{:26} {}\n", self.subject.name, self.subject.broken);
        for (layer, detection) in self.layers() {
            let runs = detection.found().runs_for_95();
            let runs = runs.map(|runs| format!("; {runs} runs for 95 %")).unwrap_or_default();
            let checks = detection.checks().into_iter();
            let checks: Vec<String> =
                checks.map(|(name, count)| format!("{name} {count}")).collect();
            let checks =
                if checks.is_empty() { String::new() } else { format!("; {}", checks.join(", ")) };
            row += &format!("  {layer}  {}{runs}{checks}\n", detection.cell());
        }
        row
    }

    pub(super) fn row_markdown(&self) -> String {
        let Subject { name, .. } = self.subject;
        let spec = self.subject.spec();
        let cell = |detection: &Option<Detection>| {
            detection.as_ref().map_or("not run".to_owned(), Detection::cell)
        };
        let runs = self.real.as_ref().and_then(|it| it.found().runs_for_95());
        // Prefer real runs, because they are what users see.
        let found = [&self.real, &self.simulated].into_iter().flatten();
        let checks = found.map(Detection::checks).find(|checks| !checks.is_empty());
        let checks = checks.unwrap_or_default().into_iter().take(2).map(|(check, _)| check);
        let cells = [
            format!("`{name}`"),
            self.subject.broken.to_owned(),
            spec.map(|spec| spec.rule.to_owned()).unwrap_or_default(),
            spec.map(|spec| spec.bug.seam().to_owned()).unwrap_or_default(),
            spec.map(|spec| spec.expose.to_owned()).unwrap_or_default(),
            cell(&self.simulated),
            cell(&self.real),
            runs.map(|runs| runs.to_string()).unwrap_or_default(),
            checks.collect::<Vec<_>>().join(", "),
            if spec.is_some_and(|spec| spec.is_model_checked) { "found" } else { "" }.to_owned(),
        ];
        format!("| {} |\n", cells.join(" | "))
    }

    pub(super) fn row_json(&self) -> serde_json::Value {
        let (simulated, real) = (self.simulated.as_ref(), self.real.as_ref());
        let checks = |it: &Detection| it.checks().into_iter().collect::<BTreeMap<_, _>>();
        json!({
            "mutant": self.subject.name,
            "broken": self.subject.broken,
            "rule": self.subject.spec().map(|spec| spec.rule),
            "seeds": simulated.map(|it| it.0.len()),
            "found": simulated.map(|it| it.found().hits),
            "interval": simulated.map(|it| it.found().interval()),
            "runs_for_95": simulated.and_then(|it| it.found().runs_for_95()),
            "median_detection_s": simulated.and_then(Detection::median_s),
            "checks": simulated.map(checks),
            "real_runs": real.map(|it| it.0.len()),
            "real_found": real.map(|it| it.found().hits),
            "real_passed": real.map(|it| it.rate(Verdict::Pass).hits),
            "real_interval": real.map(|it| it.found().interval()),
            "real_runs_for_95": real.and_then(|it| it.found().runs_for_95()),
            "real_median_s": real.and_then(Detection::median_s),
            "real_checks": real.map(checks),
            "real": real.map(|it| it.0.iter().map(|run| json!({
                "seed": run.seed, "run": run.run, "verdict": run.verdict, "check": run.check,
                "after_s": run.after_s, "failed": run.failed,
            })).collect::<Vec<_>>()),
            "model_checked": self.subject.spec().is_some_and(|spec| spec.is_model_checked),
        })
    }

    /// Explains why this control failed, which invalidates the measurement. Returns `None` if it
    /// succeeded or is not a control.
    pub(super) fn failed_control(&self) -> Option<String> {
        let has_to_find = self.subject.has_to_find?;
        let name = &self.subject.name;
        let is_wrong = |run: &&PowerRun| {
            run.failed.is_none() && (run.verdict == Verdict::Violation) != has_to_find
        };
        let (layer, run) =
            self.layers().find_map(|(layer, runs)| Some((layer, runs.0.iter().find(is_wrong)?)))?;
        let found = match &run.check {
            Some(check) => format!("`{check}` reported a violation in a correct server"),
            None => {
                "the checker was forced to report a violation, but none was reported".to_owned()
            }
        };
        let folder = run.run.as_ref().map(|run| format!(", run {run}")).unwrap_or_default();
        Some(format!("the control `{name}` failed ({layer}, seed {}{folder}): {found}", run.seed))
    }
}

/// Summarizes each layer, as in `real runs: 33 of 35 bugs found, 30 of them in most runs`.
pub(super) fn summary(all: &[Measured<'_>]) -> String {
    let mut bugs: BTreeMap<String, Vec<&Detection>> = BTreeMap::new();
    for measured in all.iter().filter(|it| it.subject.has_to_find.is_none()) {
        let workload =
            measured.subject.workload().map(|it| format!(" (--workload {it})")).unwrap_or_default();
        for (layer, runs) in measured.layers() {
            bugs.entry(format!("{layer}{workload}")).or_default().push(runs);
        }
    }
    let line = |(layer, bugs): (String, Vec<&Detection>)| {
        let rates: Vec<_> = bugs.iter().map(|runs| runs.found()).collect();
        let found = rates.iter().filter(|rate| rate.hits > 0).count();
        let mostly = rates.iter().filter(|rate| 2 * rate.hits > rate.runs).count();
        format!("\n{layer}: {found} of {} bugs found, {mostly} of them in most runs\n", bugs.len())
    };
    bugs.into_iter().map(line).collect()
}

/// The error of the first real run that could not be executed. Such a run says nothing about its
/// bug.
pub(super) fn failed(all: &[Measured<'_>]) -> Option<String> {
    let why = all.iter().find_map(|it| it.real.as_ref()?.failed())?;
    Some(format!("some real runs could not be executed: {why}"))
}

/// The overall exit status. A failed control outranks a run that could not be executed.
pub(super) fn end(all: &[Measured<'_>]) -> Exit {
    let controls: Vec<String> = all.iter().filter_map(Measured::failed_control).collect();
    controls.iter().for_each(|why| print_error(&format!("error: {why}")));
    let failed = failed(all).inspect(|why| print_error(&format!("error: {why}")));
    match (controls.is_empty(), failed) {
        (false, _) => Exit::Violation,
        (true, Some(_)) => Exit::Environment,
        (true, None) => Exit::Pass,
    }
}
