//! Stores and reports the result of a search: the smallest plan, and the reproducer that is made from it.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use serde_json::json;
use whitewater_checker::internal::{ExactRun, SHRUNK_PROGRAM, ShrinkResult};
use whitewater_checker::store::rate::Rate;
use whitewater_checker::store::run_folder::{REPORT, SHRINK_RUNS, SHRUNK, SHRUNK_PLAN, Shrunk};
use whitewater_engine::reproducer::Measured;
use whitewater_engine::reproducer::rule::HITS;
use whitewater_engine::run::relative_to_cwd;
use whitewater_engine::store::Store;
use whitewater_schedule::plan::{Plan, Size};
use whitewater_schedule::program;
use whitewater_sim as sim;

use super::driver::{Driver, Mode, OtherViolation, numbered, short};
use crate::campaign::child_run::FollowUp;
use crate::campaign::executor::End;
use crate::campaign::reproducer::file::SHRUNK_REPRODUCER;
use crate::console::exit::{Exit, SetupError, usage};
use crate::console::invocation::command;
use crate::simulated::Origin;

/// A plan's faults, after a comment with the settings that they may need to fail.
fn program_file(plan: &Plan) -> String {
    if plan.faults.is_empty() {
        return String::new();
    }
    let (Plan { seed, nodes, time_ms, .. }, load) = (plan, &plan.workload);
    let mut flags =
        format!("--seed {seed} --nodes {nodes} --time {time_ms}ms --workload {}", load.name);
    if load.has_clients() {
        flags += &format!(" --clients {} --keys {} --rate {}", load.clients, load.keys, load.rate);
    }
    flags.extend(plan.snapshot_entries.map(|it| format!(" --snapshot-entries {it}")));
    flags.extend(
        plan.choices
            .iter()
            .map(|(name, value)| format!(" --choice {name}={}", value.escape_debug())),
    );
    format!(
        "# Settings: {flags}\n# Only the plan repeats the run exactly. To test a fix, use the reproducer.\n{}",
        program::print(&plan.faults, &plan.program)
    )
}

pub(super) struct Conclusion<'a> {
    pub(super) driver: Driver<'a>,
    /// Why the search ended.
    pub(super) end: End,
    /// The reproducer's rate, or why there is none. `None` if there was no plan for one.
    pub(super) reproducer: Option<Result<Measured, String>>,
}

impl Conclusion<'_> {
    /// How often the smallest plan failed, if there is one.
    pub(super) fn rate(&self) -> Option<Rate> {
        // An exact run whose every edit passes is its own smallest plan.
        let is_own = self.driver.search.has_result() && self.end == End::Done;
        self.driver.search.rate.or(is_own.then_some(Rate { hits: 1, runs: 1 }))
    }

    pub(super) fn report(mut self) -> anyhow::Result<FollowUp> {
        let rate = self.rate();
        let after = rate.map(|rate| self.store(rate)).transpose()?;
        let (before, why) = (self.driver.original.plan.size(), self.end_in_words());
        self.add_to_report(after.is_some(), &why)?;
        match (&self.end, after) {
            (End::Errors(reason), None) => {
                return Err(SetupError::Environment(reason.clone()).into());
            }
            (_, None) => self.driver.verbosity.info(&format!("no smaller plan: {why}")),
            (_, Some(after)) => {
                self.driver.verbosity.info(&format!("{before} -> {after}\n  search   {why}"))
            }
        }
        self.print_details(rate);
        let (result, ended_by, exit) = match (&self.end, after) {
            (End::Signal(exit), _) => return Ok(FollowUp::new(*exit, None)),
            (End::Done, Some(_)) => ("shrunk", "exhausted", Exit::Pass),
            (End::Budget, Some(_)) => ("shrunk", "budget", Exit::Pass),
            (End::Errors(_), _) => ("shrunk", "errors", Exit::Pass),
            (End::Done, None) => ("seldom", "exhausted", Exit::Undecided),
            (End::Budget, None) => ("out-of-time", "budget", Exit::Undecided),
        };
        let (folder, Rate { hits, runs }) =
            (&self.driver.original.folder, rate.unwrap_or_default());
        self.driver.verbosity.event(&json!({
            "event": "summary", "result": result, "ended_by": ended_by, "run": folder.path,
            "signature": short(&self.driver.signature), "before": before, "after": after, "hits": hits, "runs": runs,
            "plan": after.map(|_| self.driver.folder.join(SHRUNK_PLAN)), "newest": self.driver.seen.newest,
            "reproducer": matches!(self.reproducer, Some(Ok(_))).then(|| self.driver.folder.join(SHRUNK_REPRODUCER)),
        }));
        let others = self.driver.seen.others.into_iter();
        let others =
            others.filter_map(|(signature, other)| Some((signature, other.run?))).collect();
        Ok(FollowUp {
            exit,
            missing: after
                .is_none()
                .then(|| format!("no smaller plan: {why}"))
                .or(self.reproducer.and_then(Result::err)),
            others,
        })
    }

    fn end_in_words(&self) -> String {
        let mut flag =
            Vec::from_iter(self.driver.adds_deterministic().then_some("--deterministic"));
        flag.extend(
            ["--signature", &self.driver.signature].into_iter().filter(|_| !self.is_leading()),
        );
        let folder = relative_to_cwd(&self.driver.original.folder.path).display().to_string();
        let again = command(["shrink", &folder].into_iter().chain(flag));
        let runs = format!(
            "{} run{}",
            self.driver.seen.runs,
            if self.driver.seen.runs == 1 { "" } else { "s" }
        );
        match &self.end {
            End::Done if self.driver.seen.runs == 0 => {
                "nothing is left to try; use `--anew` to start again".into()
            }
            End::Done if self.driver.search.has_result() => {
                format!("complete after {runs}: no edit of this plan fails in the same way")
            }
            End::Done if self.driver.search.rules.wanted.hits > 1 => {
                format!(
                    "no plan failed often enough in {runs}, not even the original one; try `{again} --min-hits 1/5`"
                )
            }
            End::Done => format!("no plan failed in the same way in {runs}"),
            End::Budget if self.driver.has_stalled() => {
                format!(
                    "the plan stopped shrinking after {runs}; try more edits with `{again} --budget 10m`"
                )
            }
            End::Budget => format!(
                "the search used its share of the budget in {runs}; continue with `{again}`"
            ),
            End::Errors(reason) => format!("stopped, because {reason}"),
            End::Signal(_) => format!("interrupted; resume with `{again}`"),
        }
    }

    fn is_leading(&self) -> bool {
        self.driver.folder.path == self.driver.original.folder.path
    }

    fn add_to_report(&self, has_plan: bool, ending: &str) -> anyhow::Result<()> {
        let faults = self.driver.search.smallest.faults.iter().filter(|it| !it.is_wait());
        let needed = has_plan.then(|| faults.map(|it| it.id).collect());
        let result = ShrinkResult {
            needed,
            is_minimal: self.driver.search.is_minimal(),
            ending: ending.into(),
        };
        // The plan of an earlier search is still there, and its result still describes it.
        if has_plan || Shrunk::read(&self.driver.folder.path).is_none() {
            self.driver.folder.write_json(ShrinkResult::FILE, &result)?;
        }
        whitewater_reports::write_all(&self.driver.original.folder.path).context("write the report")
    }

    /// Writes the smallest plan.
    fn store(&mut self, rate: Rate) -> anyhow::Result<Size> {
        let (folder, plan) = (self.driver.folder, numbered(&self.driver.search.smallest));
        folder.write_json(SHRUNK_PLAN, &plan)?;
        let path = folder.join(SHRUNK_PROGRAM);
        fs::write(&path, program_file(&plan))
            .with_context(|| format!("write {}", path.display()))?;
        let shrunk = Shrunk {
            faults_before: self.driver.original.plan.size().faults as u64,
            faults: plan.size().faults as u64,
            size: plan.size().to_string(),
            rate,
            command: self.again(),
        };
        folder.write_json(SHRUNK, &shrunk)?;
        if self.driver.mode == Mode::Simulated && self.driver.seen.newest.is_none() {
            self.driver.seen.newest = Some(self.keep_simulated(&plan)?);
        }
        if let Some(run) = self
            .driver
            .seen
            .newest
            .as_ref()
            .filter(|_| self.driver.adds_deterministic() && self.is_leading())
        {
            let run = Path::new(SHRINK_RUNS).join(run.file_name().unwrap_or_default());
            folder.write_json(ExactRun::FILE, &ExactRun { run })?;
        }
        Ok(plan.size())
    }

    fn keep_simulated(&self, plan: &Plan) -> anyhow::Result<PathBuf> {
        let mutant = self.driver.original.mutant()?;
        let origin = Origin { command: self.again(), mutant: mutant.map(|it| it.to_string()) };
        let effective = sim::effective_plan(plan, plan.seed).map_err(usage)?;
        let store = Store::new(self.driver.folder.join(SHRINK_RUNS));
        Ok(crate::simulated::save(&store, &effective, &sim::simulate(&effective, mutant), &origin)?
            .path)
    }

    /// The command that runs the smallest plan.
    fn again(&self) -> String {
        let shown = |path: &Path| relative_to_cwd(path).display().to_string();
        let plan = shown(&self.driver.folder.join(SHRUNK_PLAN));
        let mut setup = self.driver.original.setup();
        setup.extend(self.driver.adds_deterministic().then(|| "--deterministic".into()));
        let mutant =
            self.driver.original.record.settings.mutant.iter().flat_map(|it| ["--mutant", it]);
        match self.driver.mode {
            Mode::Simulated => command(["sim", "--plan", &plan].into_iter().chain(mutant)),
            // The original measured the server as it went, so its plan alone may give another run.
            _ if self.driver.search.rate.is_none() => {
                command(["replay", &shown(&self.driver.original.folder.path)])
            }
            _ => command(
                ["run", "--plan", &plan].into_iter().chain(setup.iter().map(String::as_str)),
            ),
        }
    }

    fn print_details(&self, rate: Option<Rate>) {
        let line =
            |label: &str, text: &str| self.driver.verbosity.info(&format!("  {label:8} {text}"));
        let report = |run: &PathBuf| relative_to_cwd(&run.join(REPORT)).display().to_string();
        for (signature, OtherViolation { count, run }) in &self.driver.seen.others {
            let (runs, report) =
                (if *count == 1 { "run" } else { "runs" }, run.as_ref().map(report));
            line(
                "also",
                format!(
                    "{signature}: a different violation, in {count} {runs}  {}",
                    report.unwrap_or_default()
                )
                .trim_end(),
            );
        }
        let (Some(Rate { hits, runs }), plan) = (rate, &self.driver.search.smallest) else {
            return;
        };
        match self.driver.mode {
            Mode::RealTime => line("fails", &format!("in {hits} of {runs} runs")),
            _ => line(
                "fails",
                &format!("every time on this build with seed {}, which is in the plan", plan.seed),
            ),
        }
        if !plan.faults.is_empty() {
            line(
                "program",
                &relative_to_cwd(&self.driver.folder.join(SHRUNK_PROGRAM)).display().to_string(),
            );
        }
        line("repeat", &self.again());
        self.driver.seen.newest.iter().for_each(|run| line("report", &report(run)));
        let path = relative_to_cwd(&self.driver.folder.join(SHRUNK_REPRODUCER));
        match &self.reproducer {
            Some(Ok(it @ Measured { failed, runs, .. })) => {
                let rate = match *failed >= HITS {
                    true => format!("fails with {failed} of {runs} new seeds, so a fix must pass {}", it.passes_needed()),
                    false => "has failed, but its rate is not fully measured; shrink again before you change the server".into(),
                };
                line("test", &format!("{} {rate}", path.display()));
                let run = relative_to_cwd(&self.driver.original.folder.path).display().to_string();
                let other = ["--signature", &self.driver.signature]
                    .into_iter()
                    .filter(|_| !self.is_leading());
                line("fixed?", &command(["compare", "--failure", &run].into_iter().chain(other)));
            }
            Some(Err(why)) => line(
                "test",
                &format!("{why}; the plan alone cannot confirm a fix, so shrink again"),
            ),
            None => {}
        }
    }
}
