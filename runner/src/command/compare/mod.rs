//! `whitewater compare`: two builds under the same plans, one run after the other, and what that comes to.
//!
//! What is compared how is the checker's (`whitewater_checker::comparison`). Here runs are made, and kept: the record is
//! written anew whenever one has ended, so that an interrupted comparison is judged from what there is.

mod side;
#[cfg(test)]
mod tests;

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context;
use clap::builder::PossibleValuesParser;
use clap::{Arg, Args, Command};
use whitewater_checker::comparison::{broken, judge, may_end_at};
use whitewater_checker::run_folder::comparison::{
    self, ComparedBuild, ComparedRun, ComparisonOutcome, ComparisonRecord, Measure, Measured,
    SCHEMA_VERSION, Side,
};
use whitewater_checker::run_folder::{PLAN, Part, REPORT, SHRUNK_PLAN, Shrunk, write_json};
use whitewater_checker::statistics::Statistics;
use whitewater_checker::target::BUNDLED;
use whitewater_processes::Spawner;
use whitewater_reports::{
    TerminalStyle, comparison_headline, comparison_line, comparison_text, write_comparison,
};

use crate::ci::Github;
use crate::exit::{Exit, Refusal, usage};
use crate::flags::{self, DRAWN, Flag, Given, RunArguments, StoreArguments, duration};
use crate::invocation::{command, program};
use crate::plan::{Elections, Plan};
use crate::progress::{Loudness, print, print_error, print_json};
use crate::run::seen_from_here;
use crate::series::{self, Ended, Looked, Wanted, read_plan};
use crate::terminal;

use super::run::{in_words, target_and_plan};
use super::shrink;

#[derive(Debug, Args)]
#[command(after_help = COMPARE_HELP, args = flags_of_run())]
pub(crate) struct CompareArguments {
    #[command(flatten)]
    given: Given,
    /// The base: a server's program, or a git revision, which is built once and kept
    #[arg(long, value_name = "PATH|REVISION")]
    a: String,
    /// The candidate
    #[arg(long, value_name = "PATH|REVISION")]
    b: String,
    /// Length of each run's faults; 5 s without any come before them
    #[arg(long, default_value = "20s", value_parser = duration, value_name = "DURATION")]
    time: Duration,
    /// Pairs of runs: each plan is carried out by both builds
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1000), value_name = "N")]
    runs: u32,
    /// No run begins that would not end within this; building does not count
    #[arg(long, default_value = "30m", value_parser = duration, value_name = "DURATION")]
    time_budget: Duration,
    /// A change of throughput, median latency and time served that does not matter; of p99 and failover three times as much
    #[arg(long, default_value = "10%", value_parser = percent, value_name = "PERCENT")]
    margin: f64,
    /// Compare the way from A to B and back: every run begins as A, and its nodes are started again one by one as the
    /// build in question, under load and with faults in between. etcd does not go back to an older minor version
    #[arg(long, conflicts_with_all = ["a_server_arg", "b_server_arg"])]
    rolling: bool,
    /// What is compared beside violations, separated by commas [default: all]
    #[arg(long, value_delimiter = ',', value_parser = PossibleValuesParser::new(Measure::ALL.map(Measure::name)), value_name = "MEASURES")]
    measures: Vec<String>,
    /// An argument for the servers of A alone (repeatable)
    #[arg(long, value_name = "ARGUMENT", allow_hyphen_values = true)]
    a_server_arg: Vec<String>,
    /// An argument for the servers of B alone, such as --b-server-arg=--read-mode=lease (repeatable)
    #[arg(long, value_name = "ARGUMENT", allow_hyphen_values = true)]
    b_server_arg: Vec<String>,
    /// Seed of the first plan; the others have those that follow. Drawn and printed where not given
    #[arg(long, value_name = "N")]
    seed: Option<u64>,
    /// Carry out this plan in every run instead of drawing them
    #[arg(long, value_name = "FILE", conflicts_with_all = DRAWN)]
    plan: Option<PathBuf>,
    #[command(flatten)]
    store: StoreArguments,
    /// Tell nothing but the result
    #[arg(long, short)]
    quiet: bool,
    /// Print the result as one line of JSON: what compare.json has
    #[arg(long)]
    json: bool,
}

/// What a run needs beside its plan.
const SETUP: [&str; 7] =
    ["target", "etcd_reads", "server_arg", "tier", "address_block", "port", "check_budget"];

/// The flags of `run` that are taken as well, and handed on: defined once, there.
fn flags_of_run() -> Vec<Arg> {
    let is_taken = |key: &str| {
        SETUP.contains(&key) || DRAWN.contains(&key) && !["seed", "time"].contains(&key)
    };
    let run = RunArguments::augment_args(Command::new("run"));
    run.get_arguments().filter(|flag| is_taken(flag.get_id().as_str())).cloned().collect()
}

/// A smaller plan is looked for in what is left of the time, at most so long, or for twice the runs that it takes.
const SHRINK_MAX: Duration = Duration::from_secs(600);
/// So many runs have to fit into it: the plan itself and one that is smaller are each tried up to three times.
const SHRINK_RUNS_MIN: u32 = 6;
/// So long a drawn run is served before its first fault: between faults there is little time to measure.
const CALM_MS: u64 = 5_000;

const COMPARE_HELP: &str = "\
Exit codes:
  0    B is the same, or better        3    can't tell, or A is broken as well
  1    B is broken, and A is not       5    B is worse in something by more than the margin

Examples:
  whitewater compare --a main --b HEAD                       two revisions of the bundled server
  whitewater compare --a old/server --b new/server --rate 0  also what each can do at most
  whitewater compare --target etcd --a PATH/etcd --b etcd    two releases
  whitewater compare --a main --b HEAD --rolling             an upgrade of a cluster that goes on serving, and back";

/// A share as people write it: `10%`, `2.5%`.
fn percent(text: &str) -> Result<f64, String> {
    let number = text.strip_suffix('%').and_then(|number| number.trim().parse::<f64>().ok());
    number
        .filter(|number| *number > 0.0 && *number < 100.0)
        .map(|number| number / 100.0)
        .ok_or_else(|| "expected a share above 0% and below 100%, such as 10%".to_owned())
}

struct Comparison {
    record: ComparisonRecord,
    runs_dir: PathBuf,
    plans: Plans,
    /// How often each node changes its build in a run.
    swaps: u32,
    arguments: CompareArguments,
    /// Where the description of a side lies that was built from a revision: A's first.
    descriptions: [Option<PathBuf>; 2],
    time: Duration,
    start: Instant,
    longest: Duration,
}

enum Plans {
    One(Box<Plan>),
    /// A seed each, from this one on.
    Drawn {
        from: Given,
        seed: u64,
        server: PathBuf,
    },
}

impl Plans {
    fn of(&self, pair: u32, swaps: u32) -> anyhow::Result<Plan> {
        let rolled = |plan: Plan| if swaps > 0 { plan.rolling(swaps) } else { plan };
        match self {
            Plans::One(plan) => Ok(rolled((**plan).clone())),
            Plans::Drawn { from, seed, server } => {
                let mut from = from.clone();
                from.set("seed", seed.wrapping_add(u64::from(pair) - 1));
                Ok(rolled(plan_of(from, server)?).after_calm(CALM_MS))
            }
        }
    }
}

/// The plan that `run` has where it is given the same.
fn plan_of(mut given: Given, server: &Path) -> anyhow::Result<Plan> {
    given.set("server", server.display());
    let is_said = |key: &str| {
        SETUP.contains(&key) || DRAWN.contains(&key) || ["plan", "server"].contains(&key)
    };
    let run = flags::arguments(&given.words(&flags::RUN, is_said));
    let run = run.map_err(|error| Refusal::Usage(error.to_string()))?;
    let mut plan = target_and_plan(&run)?.1;
    // An older build takes no notice of other elections, and would be the quicker one for that.
    if let Some(drawn) = plan.server_settings.as_mut().filter(|_| run.plan.is_none()) {
        drawn.elections = Elections::default();
        let usual = whitewater_target::promises(&run.target, plan.nodes);
        plan.bounds = usual.map(|usual| plan.bounding(usual));
    }
    Ok(plan)
}

impl CompareArguments {
    /// What plans are drawn from. What either side changes of its servers, none may count on.
    fn drawn_from(&self) -> Given {
        let mut given = self.given.clone();
        given.set("time", format!("{}ms", self.time.as_millis()));
        given.add("server_arg", self.a_server_arg.iter().chain(&self.b_server_arg));
        given
    }
}

pub(crate) fn run(arguments: CompareArguments) -> anyhow::Result<Exit> {
    let mut comparison = begin(arguments)?;
    comparison.say(&format!(
        "up to {} pairs of runs: {}",
        comparison.record.pairs_wanted,
        seen_from_here(&comparison.page()).display()
    ));
    if comparison.swaps == 1 {
        comparison
            .say("etcd does not go back to an older minor version: nodes become B, and stay it");
    }
    let ended = series::wait_for(comparison.make_all())?;
    comparison.end()?;
    if ended.is_none() {
        // What that comes to changes nothing of what was proven.
        series::wait_for(comparison.shrink())?;
    }
    if comparison.arguments.json {
        print_json(&serde_json::to_value(&comparison.record)?);
    } else {
        let text = comparison_text(&comparison.record, terminal::style(false));
        print(&format!("{text}{}", comparison.links()));
    }
    comparison.tell_ci();
    Ok(ended.unwrap_or_else(|| exit_of(&comparison.record)))
}

fn begin(arguments: CompareArguments) -> anyhow::Result<Comparison> {
    let CompareArguments { given, runs, margin, .. } = &arguments;
    let runs_dir = std::path::absolute(&arguments.store.runs_dir).context("find --runs-dir")?;
    let spawner = Spawner::new().context("start a thread")?;
    let place = side::Place::new(given.get("target").unwrap_or(BUNDLED), &runs_dir, spawner);
    // Both names first: whoever mistyped the second one does not wait for the first to be built.
    let (a, b) = (place.find("--a", &arguments.a)?, place.find("--b", &arguments.b)?);
    let build = |found, name: &String, own: &Vec<String>| -> anyhow::Result<_> {
        let side::Side { program, revision, description } = place.side(found, arguments.quiet)?;
        let arguments = own.clone();
        Ok((ComparedBuild { name: name.clone(), program, revision, arguments }, description))
    };
    let (a, described_a) = build(a, &arguments.a, &arguments.a_server_arg)?;
    let (b, described_b) = build(b, &arguments.b, &arguments.b_server_arg)?;
    let seed = arguments.seed.unwrap_or_else(super::run::drawn_seed);
    let server = a.program.clone();
    let plans = match &arguments.plan {
        Some(_) => Plans::One(Box::new(plan_of(given.clone(), &server)?)),
        None => Plans::Drawn { from: arguments.drawn_from(), seed, server },
    };
    let swaps = if arguments.rolling { place.swaps(&a.program, &b.program)? } else { 0 };
    // What is wrong with the flags is told before anything runs.
    let first = plans.of(1, swaps)?;
    let measures = measures(&arguments.measures, first.workload.rate)?;
    let started = jiff::Timestamp::now();
    let record = ComparisonRecord {
        schema_version: SCHEMA_VERSION,
        name: format!(
            "{}-{:04x}",
            started.strftime("%Y-%m-%dT%H-%M-%SZ"),
            std::process::id() & 0xffff
        ),
        started_at: started.to_string(),
        command: command_line(&arguments, seed, [&a, &b]),
        a,
        b,
        is_rolling: arguments.rolling,
        pairs_wanted: *runs,
        margin: *margin,
        rate: first.workload.rate,
        measures,
        ..ComparisonRecord::default()
    };
    let time = Duration::from_millis(first.time_ms);
    Ok(Comparison {
        record,
        runs_dir,
        plans,
        swaps,
        arguments,
        descriptions: [described_a, described_b],
        time,
        start: Instant::now(),
        longest: time,
    })
}

/// What was asked for, or all; refuses what would say nothing.
fn measures(names: &[String], rate: u32) -> Result<Vec<Measure>, Refusal> {
    if rate > 0 && names.iter().any(|name| name == Measure::Throughput.name()) {
        let text = format!(
            "--measures throughput: clients are held to {rate} operations a second; add --rate 0"
        );
        return Err(Refusal::Usage(text));
    }
    let is_wanted = |it: &Measure| names.is_empty() || names.iter().any(|name| name == it.name());
    Ok(Measure::ALL.into_iter().filter(is_wanted).collect())
}

fn command_line(arguments: &CompareArguments, seed: u64, builds: [&ComparedBuild; 2]) -> String {
    let flags = Flag::all::<CompareArguments>();
    let mut given = arguments.given.clone();
    // A branch is another commit tomorrow.
    let [a, b] = builds.map(|build| build.revision.as_ref().unwrap_or(&build.name));
    given.set("a", a);
    given.set("b", b);
    given.or_defaults(&flags, &["runs", "time_budget", "margin"]);
    if arguments.plan.is_none() {
        given.or_defaults(&flags, &["time"]);
        given.set("seed", seed);
    }
    let line = given.line(&flags, |key| !["runs_dir", "quiet", "json"].contains(&key));
    format!("{} compare {line}", program())
}

impl Comparison {
    /// Makes runs until the question is answered. `Some`: a signal ended them, or no run was possible.
    async fn make_all(&mut self) -> anyhow::Result<Option<Exit>> {
        loop {
            let (pair, side, again) = match next(&self.record, |runs| self.has_time(runs)) {
                Next::Run { pair, side, again } => (pair, side, again),
                Next::End(why) => {
                    self.record.ended_early = why;
                    return Ok(None);
                }
                Next::GiveUp(why) => {
                    print_error(&format!("error: {why}"));
                    self.record.ended_early = Some(why);
                    return Ok(Some(Exit::Environment));
                }
            };
            let ended = series::make(&self.wanted(pair, side, again)?).await?;
            if ended.interrupted.is_some() {
                self.record.ended_early = Some("it was interrupted".into());
                return Ok(ended.interrupted);
            }
            if ended.code == Some(Exit::Usage.code()) {
                let why = ended.failed.unwrap_or_default();
                return Err(usage(format!("a run of {side}: {why}")));
            }
            self.longest = self.longest.max(ended.took);
            self.take(ComparedRun { pair, side, again, ..told(ended, side) })?;
        }
    }

    fn wanted(&self, pair: u32, side: Side, again: bool) -> anyhow::Result<Wanted> {
        let (name, build) = (&self.record.name, self.record.build(side));
        let file = comparison::plan(&self.runs_dir, name, pair);
        if !file.exists() {
            let folder = file.parent().unwrap_or(Path::new("."));
            fs::create_dir_all(folder).with_context(|| format!("create {}", folder.display()))?;
            write_json(&file, &self.plans.of(pair, self.swaps)?)
                .with_context(|| format!("write {}", file.display()))?;
        }
        let mut arguments: Vec<OsString> = vec!["--plan".into(), file.into()];
        if self.record.is_rolling {
            let from = self.record.build(Side::A).program.clone();
            arguments.extend(["--server".into(), from.into(), "--other-server".into()]);
        } else {
            arguments.push("--server".into());
        }
        arguments.push(build.program.clone().into());
        // Every run of a rolling upgrade begins as A.
        let described = usize::from(side == Side::B && !self.record.is_rolling);
        let described = self.descriptions[described].as_ref();
        let mut given = self.arguments.given.clone();
        described.iter().for_each(|path| given.set("target", path.display()));
        let setup = given.words(&flags::RUN, |key| SETUP.contains(&key));
        arguments.extend(setup.into_iter().map(OsString::from));
        arguments.extend(build.arguments.iter().map(|it| format!("--server-arg={it}").into()));
        // It is made to see whether its build breaks, and for no measure.
        arguments.extend(again.then(|| "--fail-fast".into()));
        let part =
            Part::Compare { comparison: name.clone(), side: side.to_string().to_lowercase() };
        let runs_dir = self.runs_dir.clone();
        Ok(Wanted { arguments, time: self.time, part: Some(part), runs_dir })
    }

    fn take(&mut self, run: ComparedRun) -> anyhow::Result<()> {
        self.record.runs.push(run);
        self.record.judgement = judge(&self.record);
        self.write()?;
        if let Some(line) = comparison_line(&self.record) {
            self.say(&line);
        }
        Ok(())
    }

    fn end(&mut self) -> anyhow::Result<()> {
        self.record.ended_at = Some(jiff::Timestamp::now().to_string());
        self.record.judgement = judge(&self.record);
        self.write()
    }

    fn write(&self) -> anyhow::Result<()> {
        let folder = comparison::folder(&self.runs_dir, &self.record.name);
        self.record.write(&self.runs_dir).with_context(|| format!("write {}", folder.display()))?;
        Ok(write_comparison(&self.runs_dir, &self.record)?)
    }

    /// Looks for a smaller plan under which B breaks, in what is left of the time.
    async fn shrink(&mut self) -> anyhow::Result<()> {
        let most = SHRINK_MAX.max(self.longest * SHRINK_RUNS_MIN * 2);
        let left = self.arguments.time_budget.saturating_sub(self.start.elapsed()).min(most);
        let is_proven = self.record.judgement.outcome == ComparisonOutcome::BBroken;
        let has_time = left >= self.longest * SHRINK_RUNS_MIN;
        let Some(folder) = self.failure().filter(|_| is_proven && has_time) else {
            return Ok(());
        };
        let budget = in_words(Duration::from_secs(left.as_secs()));
        self.say(&format!("B is broken; a smaller plan is looked for, within {budget}"));
        // Whoever interrupts that has the result all the same.
        let looked = shrink::after_run(&folder, left, Loudness::SILENT).await;
        Looked::or_why(looked, "shrink").missing.iter().for_each(|why| self.say(why));
        // Where the time was over too soon, the smallest plan is the one that the run had.
        let size = |name| read_plan(&folder.join(name)).ok().map(|plan| plan.size());
        let [own, smallest] = [PLAN, SHRUNK_PLAN].map(size);
        self.record.shrunk = Shrunk::read(&folder).filter(|_| own != smallest);
        self.write()
    }

    /// The run in which B broke first.
    fn failure(&self) -> Option<PathBuf> {
        let first = broken(&self.record, Side::B).find_map(|run| run.run.as_ref());
        first.map(|run| self.runs_dir.join(run))
    }

    fn links(&self) -> String {
        let page = seen_from_here(&self.page());
        let failure = self.failure().map(|folder| seen_from_here(&folder.join(REPORT)));
        let failure = failure.map(|path| format!("  failure {}\n", path.display()));
        let is_proven = self.record.judgement.outcome == ComparisonOutcome::BBroken;
        let smaller = match (&self.record.shrunk, self.failure().filter(|_| is_proven)) {
            (Some(shrunk), _) => {
                format!(
                    "  smaller {}; {}\n  again   {}\n",
                    shrunk.size, shrunk.rate, shrunk.command
                )
            }
            (None, Some(folder)) => {
                let folder = seen_from_here(&folder).display().to_string();
                format!("  smaller {}\n", command(["shrink", &folder]))
            }
            (None, None) => String::new(),
        };
        let failure = failure.unwrap_or_default();
        format!("{failure}{smaller}  report  {}\n", page.display())
    }

    fn tell_ci(&self) {
        let github = Github::of_environment();
        let plain = TerminalStyle { color: false, unicode: true, width: 110 };
        let text = comparison_text(&self.record, plain);
        if let Err(error) = github.add(&format!("```\n{text}```\n")) {
            print_error(&format!("warning: the step summary could not be written: {error}"));
        }
        let exit = exit_of(&self.record);
        let is_error = matches!(exit, Exit::Violation | Exit::Objective);
        let mark = (is_error, "compare".to_owned(), comparison_headline(&self.record));
        let annotation = github.annotations(&[mark]);
        if exit != Exit::Pass && !annotation.is_empty() {
            anstream::eprint!("{annotation}");
        }
    }

    fn page(&self) -> PathBuf {
        comparison::page(&self.runs_dir, &self.record.name)
    }

    /// Whether so many more runs end within the budget, if each takes as long as the longest one.
    fn has_time(&self, runs: u32) -> bool {
        self.start.elapsed() + self.longest * runs <= self.arguments.time_budget
    }

    fn say(&self, text: &str) {
        if !self.arguments.quiet {
            print_error(&format!("[{:7.1}s] {text}", self.start.elapsed().as_secs_f64()));
        }
    }
}

fn told(ended: Ended, side: Side) -> ComparedRun {
    let statistics = ended.folder.as_deref().and_then(|folder| Statistics::of_run(folder).ok());
    ComparedRun {
        pair: 0,
        side,
        again: false,
        run: ended.id(),
        verdict: ended.verdict(),
        signature: ended.signature(),
        failed: ended.failed,
        measured: statistics.map(|it| Measured::of(&it)).unwrap_or_default(),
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

/// So often both builds carry out the plan again under which B broke first: if B breaks each time and A never, chance is
/// ruled out at 5 %.
const AGAIN: usize = 4;
/// So many runs of a build in a row that could not be carried out are no accident.
const FAILED_MAX: usize = 3;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Next {
    Run {
        pair: u32,
        side: Side,
        /// It was carried out before, and B broke.
        again: bool,
    },
    /// Nothing; in words why, where not all pairs were made.
    End(Option<String>),
    /// Nothing, because a build's runs cannot be carried out.
    GiveUp(String),
}

/// Which run comes next, and when the question is answered: by the record alone. `has_time` says whether so many more runs fit into the budget.
fn next(record: &ComparisonRecord, has_time: impl Fn(u32) -> bool) -> Next {
    if let Some(why) = hopeless(record) {
        return match record.judgement.outcome {
            // That is proven, and stays so.
            ComparisonOutcome::BBroken => Next::End(Some(why)),
            _ => Next::GiveUp(why),
        };
    }
    let out_of_time = || Next::End(Some("the time budget is used up".into()));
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
            return Next::End(Some("something is worse, which is what was to be known".into()));
        }
        // Where nothing is wrong, each further run can still find a violation.
        _ => {}
    }
    match made {
        made if made >= record.pairs_wanted => Next::End(None),
        // One pair is made in any case: a comparison of nothing helps nobody.
        1.. if !has_time(2) => out_of_time(),
        _ => Next::Run { pair: made + 1, side: turn(made as usize * 2), again: false },
    }
}

/// B broke, and A did not: whether A can break under that plan, too.
fn prove(record: &ComparisonRecord, has_time: bool) -> Next {
    let again = record.runs.iter().filter(|run| run.again).count();
    let first = broken(record, Side::B).next().map(|run| run.pair);
    match first {
        Some(pair) if again < 2 * AGAIN && has_time => {
            Next::Run { pair, side: turn(again), again: true }
        }
        _ => Next::End(Some("B is broken, which more runs would not change".into())),
    }
}

/// A, B, B, A, and so on: what changes steadily with the hour does as much to both.
fn turn(run: usize) -> Side {
    [Side::A, Side::B, Side::B, Side::A][run % 4]
}

fn hopeless(record: &ComparisonRecord) -> Option<String> {
    [Side::A, Side::B].into_iter().find_map(|side| {
        let runs: Vec<_> = record.runs.iter().filter(|run| run.side == side).collect();
        // In a row: a night has its accidents.
        let failed = runs.iter().rev().take_while(|run| run.failed.is_some()).count();
        let is_hopeless = failed >= FAILED_MAX || failed == runs.len();
        let last = runs.last()?.failed.as_ref().filter(|_| is_hopeless)?;
        let name = &record.build(side).name;
        Some(format!("the runs of {side} ({name}) cannot be carried out: {last}"))
    })
}
