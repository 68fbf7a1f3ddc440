//! `whitewater compare`: runs two builds alternately under the same plans and compares the results.
//!
//! The statistics are in `whitewater_checker::store::comparison`; this module schedules the runs. The
//! record is rewritten after every run, so an interrupted comparison still has a result.

mod arguments;
mod change;
mod costs;
mod diff;
mod exact;
mod failure;
mod focus;
mod plans;
mod relocation;
#[cfg(test)]
mod revision_tests;
mod side;
#[cfg(test)]
mod tests;
mod untracked;

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context;
use whitewater_checker::internal::ChangedLines;
use whitewater_checker::internal::costs::{ComparedCosts, evaluate_with};
use whitewater_checker::internal::secrets::redact;
use whitewater_checker::recording::target::BUNDLED;
use whitewater_checker::store::comparison::{broken, may_end_at};
use whitewater_checker::store::run_folder::comparison::{
    self, ComparedBuild, ComparedRun, ComparisonOutcome, ComparisonRecord, Measure, Measured,
    SCHEMA_VERSION, Side,
};
use whitewater_checker::store::run_folder::{PLAN, Part, REPORT, SHRUNK_PLAN, Shrunk, write_json};
use whitewater_checker::store::statistics::Statistics;
use whitewater_engine::run::relative_to_cwd;
use whitewater_processes::Spawner;
use whitewater_reports::internal::{
    Details, comparison_headline_with, comparison_text_with, unreached_ranges,
};
use whitewater_reports::{comparison_line, write_comparison};
use whitewater_schedule::plan::Plan;

use crate::campaign::child_run::{FollowUp, RunRequest, RunResult};
use crate::campaign::executor::{Executor, FAILED_MAX, Job, Origin, Strategy};
use crate::console::ci::Github;
use crate::console::exit::{Exit, SetupError, usage};
use crate::console::flags::{self, Flag};
use crate::console::invocation::{command, program};
use crate::console::plan_file::read_plan;
use crate::console::progress::{Verbosity, print, print_error, print_json};
use crate::console::terminal;

use crate::campaign::shrink;
use crate::console::run_options::{format_duration, unbuilt_target};
pub(crate) use arguments::CompareArguments;
use arguments::SETUP;
use costs::Costs;
use exact::Change;
use plans::Plans;

/// Shrinking uses the remaining budget, up to this limit. It is not begun with less than the minimum.
const SHRINK_MAX: Duration = Duration::from_secs(600);
const SHRINK_MIN: Duration = Duration::from_secs(10);
const OUT_OF_TIME: &str = "the time budget ran out";

struct Comparison {
    record: ComparisonRecord,
    runs_dir: PathBuf,
    plans: Plans,
    /// How many times each node switches builds during a run.
    swaps: u32,
    arguments: CompareArguments,
    /// The target files of A and B, for a side that was built from a revision.
    target_files: [Option<PathBuf>; 2],
    time: Duration,
    start: Instant,
    longest: Duration,
    /// Set for a deterministic comparison.
    change: Option<Change>,
    /// Set for a deterministic comparison.
    costs: Option<Costs>,
    /// Set if a build cannot be run.
    has_given_up: bool,
}

pub(crate) fn run(arguments: CompareArguments) -> anyhow::Result<Exit> {
    if let Some(name) = &arguments.failure {
        return failure::run(&arguments, name);
    }
    let (mut comparison, mut executor) = begin(arguments)?;
    comparison.report_line(&format!(
        "running up to {} pairs of runs; report: {}",
        comparison.record.pairs_wanted,
        relative_to_cwd(&comparison.page()).display()
    ));
    if comparison.swaps == 1 {
        comparison.report_line(
            "etcd cannot be downgraded to an older minor version, so nodes stay on B after \
                 the upgrade",
        );
    }
    let interrupted = match comparison.retry_stored_failures(&mut executor)? {
        None => executor.execute(&mut comparison)?.signal(),
        interrupted => interrupted,
    };
    if interrupted.is_some() {
        comparison.record.ended_early = Some("it was interrupted".into());
    }
    comparison.end()?;
    let ended = interrupted.or(comparison.has_given_up.then_some(Exit::Environment));
    if ended.is_none() {
        if comparison.record.ended_early.as_deref() != Some(OUT_OF_TIME) {
            executor.finish();
        }
        // The outcome of shrinking does not affect the result.
        comparison.shrink(&mut executor)?;
    }
    if comparison.arguments.json {
        let mut result = serde_json::to_value(&comparison.record)?;
        if let Details { changed: Some(changed), costs } = comparison.details() {
            result["changed_lines"] = serde_json::to_value(changed)?;
            result["costs"] = serde_json::to_value(costs)?;
        }
        print_json(&result);
    } else {
        let text =
            comparison_text_with(&comparison.record, comparison.details(), terminal::style(false));
        print(&format!("{text}{}", comparison.links()));
    }
    comparison.report_to_ci();
    Ok(ended.unwrap_or_else(|| exit_of(&comparison.record)))
}

fn begin(arguments: CompareArguments) -> anyhow::Result<(Comparison, Executor)> {
    let CompareArguments { given, runs, margin, .. } = &arguments;
    let runs_dir = std::path::absolute(&arguments.store.runs_dir).context("resolve --runs-dir")?;
    let spawner = Spawner::new().context("start a thread")?;
    let mut cache =
        side::BuildCache::new(given.get("target").unwrap_or(BUNDLED), &runs_dir, spawner);
    cache.needs_line_tables = arguments.deterministic;
    // Loading the target says what is secret.
    unbuilt_target(&cache.target)?;
    // Resolve both names first, so that a typo in the second is reported before the first is built.
    let [name_a, name_b] = [&arguments.a, &arguments.b].map(|it| it.clone().unwrap_or_default());
    let (a, b) = (cache.find("--a", &name_a)?, cache.find("--b", &name_b)?);
    let build = |found, name: &String, own: &Vec<String>| -> anyhow::Result<_> {
        let side::ResolvedSide { program, revision, target_file: description } =
            cache.side(found, arguments.quiet)?;
        // These are printed and stored. A run puts the secrets back.
        let arguments = own.iter().map(|it| redact(it).into_owned()).collect();
        Ok((ComparedBuild { name: name.clone(), program, revision, arguments }, description))
    };
    let (a, described_a) = build(a, &name_a, &arguments.a_server_arg)?;
    let (b, described_b) = build(b, &name_b, &arguments.b_server_arg)?;
    let (executor, Origin { name, seed }) = arguments.executor()?;
    let plans = Plans::new(&arguments, seed, &a.program)?;
    let swaps = if arguments.rolling { cache.swaps(&a.program, &b.program)? } else { 0 };
    // Report invalid flags before anything runs.
    let first = plans.for_pair(1, swaps, None, false)?;
    let change = arguments
        .deterministic
        .then(|| Change::new(arguments.diff.as_deref(), &cache.here, [&a, &b]))
        .transpose()?;
    let measures = if change.is_some() {
        Vec::new()
    } else {
        measures(&arguments.measures, first.workload.rate)?
    };
    let costs = arguments.deterministic.then(|| Costs::new(given.get("runs").is_none()));
    let started = jiff::Timestamp::now();
    let record = ComparisonRecord {
        schema_version: SCHEMA_VERSION,
        name,
        started_at: started.to_string(),
        command: command_line(&arguments, seed, [&a, &b]),
        a,
        b,
        is_rolling: arguments.rolling,
        pairs_wanted: costs.as_ref().map_or(*runs, |it| it.pairs_wanted(*runs)),
        margin: *margin,
        rate: first.workload.rate,
        measures,
        ..ComparisonRecord::default()
    };
    let time = Duration::from_millis(first.time_ms);
    let comparison = Comparison {
        record,
        runs_dir,
        plans,
        swaps,
        arguments,
        target_files: [described_a, described_b],
        time,
        start: Instant::now(),
        longest: if change.is_some() { Duration::ZERO } else { time },
        change,
        costs,
        has_given_up: false,
    };
    Ok((comparison, executor))
}

/// The requested metrics, or all of them. Rejects throughput under a rate limit, where it is
/// meaningless.
fn measures(names: &[String], rate: u32) -> Result<Vec<Measure>, SetupError> {
    if rate > 0 && names.iter().any(|name| name == Measure::Throughput.name()) {
        let text = format!(
            "--measures throughput: clients are limited to {rate} operations per second; add \
             --rate 0"
        );
        return Err(SetupError::Usage(text));
    }
    let is_wanted = |it: &Measure| names.is_empty() || names.iter().any(|name| name == it.name());
    Ok(Measure::ALL.into_iter().filter(is_wanted).collect())
}

fn command_line(arguments: &CompareArguments, seed: u64, builds: [&ComparedBuild; 2]) -> String {
    let flags = Flag::all::<CompareArguments>();
    let mut given = arguments.given.clone();
    // Print the commit, because a branch can move.
    let [a, b] = builds.map(|build| build.revision.as_ref().unwrap_or(&build.name));
    given.set("a", a);
    given.set("b", b);
    // A deterministic comparison is briefer without `--runs` and `--time`.
    let defaults = ["runs", "time_budget", "margin"];
    given.fill_defaults(&flags, &defaults[usize::from(arguments.deterministic)..]);
    if arguments.plan.is_none() {
        given.fill_defaults(&flags, &["time"][usize::from(arguments.deterministic)..]);
        given.set("seed", seed);
    }
    let line =
        given.to_shell_line(&flags, |key| !["runs_dir", "quiet", "json", "resume"].contains(&key));
    format!("{} compare {line}", program())
}

impl Strategy for Comparison {
    /// A run without its result.
    type Key = ComparedRun;
    /// [`give_up_reason`] counts them for each build.
    const STOPS_AT_ERRORS: bool = false;

    fn next(&mut self, pending: &[&ComparedRun]) -> anyhow::Result<Option<(ComparedRun, Job)>> {
        let mut record = self.record.clone();
        record.runs.extend(pending.iter().copied().cloned());
        let is_known = |made| self.costs.as_ref()?.reason_to_end(&record, made);
        let step = next(&record, |runs| self.has_time(runs), is_known);
        // Only the runs of one plan share the machine, because the next plan depends on their results.
        let is_like = |it: &&ComparedRun| matches!(step, Next::Run { pair, again, .. } if (pair, again) == (it.pair, it.again));
        match step.clone() {
            _ if !pending.iter().all(is_like) => {}
            Next::Run { pair, side, again } => {
                let repeats = record.runs.iter().filter(|it| it.again).count() as u64;
                let plan = self.plan_file(pair, again.then_some(repeats / 2 + 1))?;
                let run = ComparedRun { pair, again, ..compared_run(RunResult::default(), side) };
                return Ok(Some((run, self.run_request(&plan, side, again).into())));
            }
            Next::End(why) => self.record.ended_early = why,
            Next::GiveUp(why) => {
                print_error(&format!("error: {why}"));
                (self.record.ended_early, self.has_given_up) = (Some(why), true);
            }
        }
        Ok(None)
    }

    fn record(&mut self, run: ComparedRun, ended: RunResult) -> anyhow::Result<()> {
        let ComparedRun { pair, side, again, .. } = run;
        if ended.code == Some(Exit::Usage.code()) {
            let why = ended.failed.unwrap_or_default();
            return Err(usage(format!("could not run {side}: {why}")));
        }
        self.longest = self.longest.max(ended.took);
        self.change.iter_mut().filter(|_| side == Side::B).for_each(|it| it.add_run(&ended));
        if let Some(costs) = self.costs.as_mut().filter(|_| !again) {
            costs.add_run(pair, side, &ended, self.record.margin)?;
        }
        self.take(ComparedRun { pair, again, ..compared_run(ended, side) })
    }
}

impl Comparison {
    /// The file with the plan of the next run.
    fn plan_file(&mut self, pair: u32, repeat: Option<u64>) -> anyhow::Result<PathBuf> {
        let file = comparison::plan(&self.runs_dir, &self.record.name, pair);
        let is_brief =
            self.costs.as_mut().is_some_and(|it| repeat.is_none() && it.wants_brief(pair));
        if !file.exists() {
            let focus = self.change.as_mut().and_then(|it| it.focus_for(pair));
            focus.iter().for_each(|_| {
                self.report_line(&format!(
                    "pair {pair} repeats faults and settings that have reached changed lines"
                ))
            });
            write_plan(&file, &self.plans.for_pair(pair, self.swaps, focus, is_brief)?)?;
        }
        let Some(round) = repeat.filter(|_| self.change.is_some()) else { return Ok(file) };
        // The same seed would only repeat the run. Others show whether A has the bug too.
        let (plan, other) = (read_plan(&file)?, file.with_extension(format!("{round}.json")));
        write_plan(
            &other,
            &Plan { seed: plan.seed.wrapping_add(round * REPEAT_SEEDS_APART), ..plan },
        )
        .map(|()| other)
    }

    fn details(&self) -> Details<'_> {
        let costs = self.costs.as_ref().map(|it| &it.compared);
        Details { changed: self.change.as_ref().map(|it| &it.lines), costs }
    }

    fn run_request(&self, file: &Path, side: Side, again: bool) -> RunRequest {
        let (name, build) = (&self.record.name, self.record.build(side));
        let mut arguments: Vec<OsString> = vec!["--plan".into(), file.into()];
        if self.record.is_rolling {
            let from = self.record.build(Side::A).program.clone();
            arguments.extend(["--server".into(), from.into(), "--other-server".into()]);
        } else {
            arguments.push("--server".into());
        }
        arguments.push(build.program.clone().into());
        // Every run of a rolling upgrade starts on A.
        let described = usize::from(side == Side::B && !self.record.is_rolling);
        let described = self.target_files[described].as_ref();
        let mut given = self.arguments.given.clone();
        described.iter().for_each(|path| given.set("target", path.display()));
        // Only B has the changed lines, but the breakpoints take memory, so A gets them too.
        let is_covered = self.change.as_ref().is_some_and(|it| it.is_known);
        let setup = given.to_args(&flags::RUN, |key| {
            SETUP.contains(&key) && (is_covered || key != "line_coverage_path")
        });
        arguments.extend(self.change.as_ref().map(|_| "--deterministic".into()));
        arguments.extend(is_covered.then(|| "--line-coverage".into()));
        arguments.extend(setup.into_iter().map(OsString::from));
        arguments.extend(build.arguments.iter().map(|it| format!("--server-arg={it}").into()));
        // A repeated run only checks for violations and contributes no metrics.
        arguments.extend((again && given.get("fail_fast").is_none()).then(|| "--fail-fast".into()));
        let part =
            Part::Compare { comparison: name.clone(), side: side.to_string().to_lowercase() };
        let runs_dir = self.runs_dir.clone();
        RunRequest {
            arguments,
            time: self.time,
            part: Some(part),
            runs_dir,
            is_exclusive: self.change.is_none(),
            ..RunRequest::default()
        }
    }

    fn take(&mut self, mut run: ComparedRun) -> anyhow::Result<()> {
        if self.change.is_some() {
            // Virtual time says nothing about speed.
            run.measured = Measured::default();
        }
        self.record.runs.push(run);
        self.record.judgement = evaluate_with(&self.record, self.details().costs);
        self.write()?;
        if let Some(line) = comparison_line(&self.record) {
            self.report_line(&line);
        }
        Ok(())
    }

    fn end(&mut self) -> anyhow::Result<()> {
        self.record.ended_at = Some(jiff::Timestamp::now().to_string());
        self.record.judgement = evaluate_with(&self.record, self.details().costs);
        self.write()
    }

    fn write(&self) -> anyhow::Result<()> {
        let folder = comparison::folder(&self.runs_dir, &self.record.name);
        self.record.write(&self.runs_dir).with_context(|| format!("write {}", folder.display()))?;
        if let Details { changed: Some(changed), costs: Some(costs) } = self.details() {
            write_json(&folder.join(ChangedLines::FILE), changed)
                .and_then(|()| write_json(&folder.join(ComparedCosts::FILE), costs))
                .with_context(|| format!("write {}", folder.display()))?;
        }
        Ok(write_comparison(&self.runs_dir, &self.record)?)
    }

    /// Uses the remaining time to search for a smaller plan that breaks B.
    fn shrink(&mut self, executor: &mut Executor) -> anyhow::Result<()> {
        let left = self.arguments.time_budget.saturating_sub(self.start.elapsed()).min(SHRINK_MAX);
        let is_proven = self.record.judgement.outcome == ComparisonOutcome::BBroken;
        let has_time = left >= SHRINK_MIN;
        let Some(folder) = self.failure().filter(|_| is_proven && has_time) else {
            return Ok(());
        };
        let budget = format_duration(Duration::from_secs(left.as_secs()));
        self.report_line(&format!(
            "B has a violation; searching for a smaller plan for up to {budget}"
        ));
        // The result is still reported if shrinking is interrupted.
        let looked = shrink::after_run(executor, &folder, left, Verbosity::SILENT);
        FollowUp::from_result(looked, "shrink")
            .missing
            .iter()
            .for_each(|why| self.report_line(why));
        // An exact run may be its own smallest plan.
        let size = |name| read_plan(&folder.join(name)).ok().map(|plan| plan.size());
        let [own, smallest] = [PLAN, SHRUNK_PLAN].map(size);
        self.record.shrunk = Shrunk::read(&folder).filter(|_| own != smallest);
        self.write()
    }

    /// The folder of B's first run with a violation.
    fn failure(&self) -> Option<PathBuf> {
        let first = broken(&self.record, Side::B).find_map(|run| run.run.as_ref());
        first.map(|run| self.runs_dir.join(run))
    }

    fn links(&self) -> String {
        let page = relative_to_cwd(&self.page());
        let failure = self.failure().map(|folder| relative_to_cwd(&folder.join(REPORT)));
        let failure = failure.map(|path| format!("  failure {}\n", path.display()));
        let is_proven = self.record.judgement.outcome == ComparisonOutcome::BBroken;
        let smaller = match (&self.record.shrunk, self.failure().filter(|_| is_proven)) {
            (Some(shrunk), _) => {
                format!(
                    "  smaller {}; {}\n  repeat  {}\n",
                    shrunk.size, shrunk.rate, shrunk.command
                )
            }
            (None, Some(folder)) => {
                let folder = relative_to_cwd(&folder).display().to_string();
                format!("  smaller {}\n", command(["shrink", &folder]))
            }
            (None, None) => String::new(),
        };
        let failure = failure.unwrap_or_default();
        format!("{failure}{smaller}  report  {}\n", page.display())
    }

    fn report_to_ci(&self) {
        let github = Github::from_environment();
        if let Err(error) = github.summarise(&comparison::folder(&self.runs_dir, &self.record.name))
        {
            print_error(&format!("warning: could not write the step summary: {error}"));
        }
        let exit = exit_of(&self.record);
        let is_error = matches!(exit, Exit::Violation | Exit::Objective);
        let mark = (
            is_error,
            "compare".to_owned(),
            comparison_headline_with(&self.record, self.details()),
        );
        let annotation = github.annotations(&[mark]);
        if exit != Exit::Pass && !annotation.is_empty() {
            anstream::eprint!("{annotation}");
        }
        for range in self.details().changed.into_iter().flat_map(unreached_ranges) {
            anstream::eprint!(
                "{}",
                github.warning_at(range.file, range.lines, "No run reached these changed lines.")
            );
        }
    }

    fn page(&self) -> PathBuf {
        comparison::page(&self.runs_dir, &self.record.name)
    }

    /// Whether `runs` more runs fit in the budget, assuming each takes as long as the longest so
    /// far.
    fn has_time(&self, runs: u32) -> bool {
        self.start.elapsed() + self.longest * runs <= self.arguments.time_budget
    }

    fn report_line(&self, text: &str) {
        if !self.arguments.quiet {
            print_error(&format!("[{:7.1}s] {text}", self.start.elapsed().as_secs_f64()));
        }
    }
}

fn write_plan(file: &Path, plan: &Plan) -> anyhow::Result<()> {
    let folder = file.parent().unwrap_or(Path::new("."));
    fs::create_dir_all(folder).with_context(|| format!("create {}", folder.display()))?;
    write_json(file, plan).with_context(|| format!("write {}", file.display()))
}

fn compared_run(ended: RunResult, side: Side) -> ComparedRun {
    let statistics = ended.folder.as_deref().and_then(|folder| Statistics::of_run(folder).ok());
    ComparedRun {
        pair: 0,
        side,
        again: false,
        run: ended.id(),
        verdict: ended.verdict(),
        signature: ended.signature(),
        failed: ended.failed,
        measured: statistics.map(|it| Measured::from_statistics(&it)).unwrap_or_default(),
        environment: ended.record.map(|record| record.environment).unwrap_or_default(),
    }
}

fn exit_of(record: &ComparisonRecord) -> Exit {
    match record.judgement.outcome {
        ComparisonOutcome::BBroken => Exit::Violation,
        ComparisonOutcome::Worse => Exit::Objective,
        ComparisonOutcome::BothBroken
        | ComparisonOutcome::ABroken
        | ComparisonOutcome::Undecided => Exit::Undecided,
        ComparisonOutcome::Same | ComparisonOutcome::Better => Exit::Pass,
    }
}

/// How many times both builds repeat the plan that first broke B. If B always fails and A never
/// does, the difference is significant at the 5% level.
const REPEATS: usize = 4;
/// More than the number of pairs, so that no repeat has the seed of one.
const REPEAT_SEEDS_APART: u64 = 10_000;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Next {
    Run {
        pair: u32,
        side: Side,
        /// This run repeats a plan that broke B.
        again: bool,
    },
    /// Stop. Holds the reason if not all pairs were run.
    End(Option<String>),
    /// Stop, because one build cannot be run.
    GiveUp(String),
}

/// Decides from the record which run comes next, or whether to stop. `has_time` says whether a
/// number of runs still fits in the budget, and `is_known` why the costs need no more than a number of pairs.
fn next(
    record: &ComparisonRecord,
    has_time: impl Fn(u32) -> bool,
    is_known: impl Fn(u32) -> Option<&'static str>,
) -> Next {
    if let Some(why) = give_up_reason(record) {
        return match record.judgement.outcome {
            // The violation is proven, and later errors do not change that.
            ComparisonOutcome::BBroken => Next::End(Some(why)),
            _ => Next::GiveUp(why),
        };
    }
    let out_of_time = || Next::End(Some(OUT_OF_TIME.into()));
    let pairs: Vec<_> = record.runs.iter().filter(|run| !run.again).collect();
    if let (Some(last), 1) = (pairs.last(), pairs.len() % 2) {
        return match has_time(1) {
            true => Next::Run { pair: last.pair, side: last.side.other(), again: false },
            false => out_of_time(),
        };
    }
    let made = u32::try_from(pairs.len() / 2).unwrap_or(u32::MAX);
    match record.judgement.outcome {
        ComparisonOutcome::BBroken => return prove(record, has_time(1)),
        ComparisonOutcome::Worse if may_end_at(record.pairs_wanted) == Some(made) => {
            return Next::End(Some("a regression is already confirmed".into()));
        }
        // Continue even if nothing is worse, because each run can still find a violation.
        _ => {}
    }
    match made {
        made if made >= record.pairs_wanted => Next::End(None),
        made if let Some(why) = is_known(made) => Next::End(Some(why.into())),
        // The first pair always runs, so that there is something to compare.
        1.. if !has_time(2) => out_of_time(),
        _ => Next::Run { pair: made + 1, side: turn(made as usize * 2), again: false },
    }
}

/// After only B had a violation, repeats that plan to see whether A fails too.
fn prove(record: &ComparisonRecord, has_time: bool) -> Next {
    let again = record.runs.iter().filter(|run| run.again).count();
    let first = broken(record, Side::B).next().map(|run| run.pair);
    match first {
        Some(pair) if again < 2 * REPEATS && has_time => {
            Next::Run { pair, side: turn(again), again: true }
        }
        _ => Next::End(Some("B has a violation, and more runs would not change that".into())),
    }
}

/// The order A, B, B, A makes a steady drift in machine speed affect both builds equally.
fn turn(run: usize) -> Side {
    [Side::A, Side::B, Side::B, Side::A][run % 4]
}

fn give_up_reason(record: &ComparisonRecord) -> Option<String> {
    [Side::A, Side::B].into_iter().find_map(|side| {
        let runs: Vec<_> = record.runs.iter().filter(|run| run.side == side).collect();
        // Count only consecutive errors, because a long comparison has occasional ones.
        let failed = runs.iter().rev().take_while(|run| run.failed.is_some()).count();
        let is_hopeless = failed >= FAILED_MAX || failed == runs.len();
        let last = runs.last()?.failed.as_ref().filter(|_| is_hopeless)?;
        let name = &record.build(side).name;
        Some(format!("cannot run {side} ({name}): {last}"))
    })
}
