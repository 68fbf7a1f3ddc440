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

impl Driver<'_> {
    /// How often the smallest plan failed, if there is one.
    pub(super) fn rate(&self) -> Option<Rate> {
        // An exact run whose every edit passes is its own smallest plan.
        let is_own = self.search.has_result() && self.is_exhausted();
        self.search.rate.or(is_own.then_some(Rate { hits: 1, runs: 1 }))
    }

    pub(super) fn report(mut self) -> anyhow::Result<FollowUp> {
        let rate = self.rate();
        let after = rate.map(|rate| self.store(rate)).transpose()?;
        let (before, why) = (self.original.plan.size(), self.end_in_words());
        self.add_to_report(after.is_some(), &why)?;
        match (&self.end, after) {
            (End::Errors(reason), None) => {
                return Err(SetupError::Environment(reason.clone()).into());
            }
            (_, None) => self.verbosity.info(&format!("no smaller plan: {why}")),
            (_, Some(after)) => {
                self.verbosity.info(&format!("{before} -> {after}\n  search   {why}"))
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
        let (folder, Rate { hits, runs }) = (&self.original.folder, rate.unwrap_or_default());
        self.verbosity.event(&json!({
            "event": "summary", "result": result, "ended_by": ended_by, "run": folder.path,
            "signature": short(&self.signature), "before": before, "after": after, "hits": hits, "runs": runs,
            "plan": after.map(|_| self.folder.join(SHRUNK_PLAN)), "newest": self.seen.newest,
            "reproducer": matches!(self.seen.reproducer, Some(Ok(_))).then(|| self.folder.join(SHRUNK_REPRODUCER)),
        }));
        let others = self.seen.others.into_iter();
        let others =
            others.filter_map(|(signature, other)| Some((signature, other.run?))).collect();
        Ok(FollowUp {
            exit,
            missing: after
                .is_none()
                .then(|| format!("no smaller plan: {why}"))
                .or(self.seen.reproducer.and_then(Result::err)),
            others,
        })
    }

    fn end_in_words(&self) -> String {
        let again = self.command_for_failure(
            &["shrink"],
            self.adds_deterministic().then_some("--deterministic"),
        );
        let runs = format!("{} run{}", self.seen.runs, if self.seen.runs == 1 { "" } else { "s" });
        match &self.end {
            End::Done if self.seen.runs == 0 => {
                "nothing is left to try; use `--anew` to start again".into()
            }
            End::Done if self.search.has_result() => {
                format!("complete after {runs}: no edit of this plan fails in the same way")
            }
            End::Done if self.search.rules.wanted.hits > 1 => {
                format!(
                    "no plan failed often enough in {runs}, not even the original one; try `{again} --min-hits 1/5`"
                )
            }
            End::Done => format!("no plan failed in the same way in {runs}"),
            End::Budget if self.has_stalled() => {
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

    /// A command that is about this failure of the original run.
    fn command_for_failure(&self, words: &[&str], flag: Option<&str>) -> String {
        let run = relative_to_cwd(&self.original.folder.path).display().to_string();
        let signature = ["--signature", &self.signature].into_iter().filter(|_| !self.is_leading());
        command(words.iter().copied().chain([&*run]).chain(flag).chain(signature))
    }

    fn is_leading(&self) -> bool {
        self.folder.path == self.original.folder.path
    }

    fn add_to_report(&self, has_plan: bool, ending: &str) -> anyhow::Result<()> {
        let faults = self.search.smallest.faults.iter().filter(|it| !it.is_wait());
        let needed = has_plan.then(|| faults.map(|it| it.id).collect());
        let result =
            ShrinkResult { needed, is_minimal: self.search.is_minimal(), ending: ending.into() };
        // The plan of an earlier search is still there, and its result still describes it.
        if has_plan || Shrunk::read(&self.folder.path).is_none() {
            self.folder.write_json(ShrinkResult::FILE, &result)?;
        }
        whitewater_reports::write_all(&self.original.folder.path).context("write the report")
    }

    /// Writes the smallest plan.
    fn store(&mut self, rate: Rate) -> anyhow::Result<Size> {
        let (folder, plan) = (self.folder, numbered(&self.search.smallest));
        folder.write_json(SHRUNK_PLAN, &plan)?;
        let path = folder.join(SHRUNK_PROGRAM);
        fs::write(&path, program_file(&plan))
            .with_context(|| format!("write {}", path.display()))?;
        let shrunk = Shrunk {
            faults_before: self.original.plan.size().faults as u64,
            faults: plan.size().faults as u64,
            size: plan.size().to_string(),
            rate,
            command: self.again(),
        };
        folder.write_json(SHRUNK, &shrunk)?;
        if self.mode == Mode::Simulated && self.seen.newest.is_none() {
            self.seen.newest = Some(self.keep_simulated(&plan)?);
        }
        if let Some(run) =
            self.seen.newest.as_ref().filter(|_| self.adds_deterministic() && self.is_leading())
        {
            let run = Path::new(SHRINK_RUNS).join(run.file_name().unwrap_or_default());
            folder.write_json(ExactRun::FILE, &ExactRun { run })?;
        }
        Ok(plan.size())
    }

    fn keep_simulated(&self, plan: &Plan) -> anyhow::Result<PathBuf> {
        let mutant = self.original.mutant()?;
        let origin = Origin { command: self.again(), mutant: mutant.map(|it| it.to_string()) };
        let effective = sim::effective_plan(plan, plan.seed).map_err(usage)?;
        let store = Store::new(self.folder.join(SHRINK_RUNS));
        Ok(crate::simulated::save(&store, &effective, &sim::simulate(&effective, mutant), &origin)?
            .path)
    }

    /// The command that runs the smallest plan.
    fn again(&self) -> String {
        let shown = |path: &Path| relative_to_cwd(path).display().to_string();
        let plan = shown(&self.folder.join(SHRUNK_PLAN));
        let mut setup = self.original.setup();
        setup.extend(self.adds_deterministic().then(|| "--deterministic".into()));
        let mutant = self.original.record.settings.mutant.iter().flat_map(|it| ["--mutant", it]);
        match self.mode {
            Mode::Simulated => command(["sim", "--plan", &plan].into_iter().chain(mutant)),
            // The original measured the server as it went, so its plan alone may give another run.
            _ if self.search.rate.is_none() => {
                command(["replay", &shown(&self.original.folder.path)])
            }
            _ => command(
                ["run", "--plan", &plan].into_iter().chain(setup.iter().map(String::as_str)),
            ),
        }
    }

    fn print_details(&self, rate: Option<Rate>) {
        let line = |label: &str, text: &str| self.verbosity.info(&format!("  {label:8} {text}"));
        let report = |run: &PathBuf| relative_to_cwd(&run.join(REPORT)).display().to_string();
        for (signature, OtherViolation { count, run }) in &self.seen.others {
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
        let (Some(Rate { hits, runs }), plan) = (rate, &self.search.smallest) else {
            return;
        };
        match self.mode {
            Mode::RealTime => line("fails", &format!("in {hits} of {runs} runs")),
            _ => line(
                "fails",
                &format!("every time on this build with seed {}, which is in the plan", plan.seed),
            ),
        }
        if !plan.faults.is_empty() {
            line(
                "program",
                &relative_to_cwd(&self.folder.join(SHRUNK_PROGRAM)).display().to_string(),
            );
        }
        line("repeat", &self.again());
        self.seen.newest.iter().for_each(|run| line("report", &report(run)));
        let path = relative_to_cwd(&self.folder.join(SHRUNK_REPRODUCER));
        match &self.seen.reproducer {
            Some(Ok(it @ Measured { failed, runs, .. })) => {
                let rate = match *failed >= HITS {
                    true => format!("fails with {failed} of {runs} new seeds, so a fix must pass {}", it.passes_needed()),
                    false => "has failed, but its rate is not fully measured; shrink again before you change the server".into(),
                };
                line("test", &format!("{} {rate}", path.display()));
                line("fixed?", &self.command_for_failure(&["compare", "--failure"], None));
            }
            Some(Err(why)) => line(
                "test",
                &format!("{why}; the plan alone cannot confirm a fix, so shrink again"),
            ),
            None => {}
        }
    }
}
