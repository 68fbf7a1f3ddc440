//! `whitewater nightly`: from whitewater.toml to a night of runs, and what it came to.
//!
//! What became of each run is written down at once, so that a night that is killed loses one run and goes on.

use std::collections::BTreeSet;
use std::fs;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context;
use clap::{Args, FromArgMatches};
use tokio::task::JoinSet;
use whitewater_checker::run_folder::night::Night as Nights;
use whitewater_checker::run_folder::night::{
    Examined, Known, NightRecord, NightRun, NightRunEnd, SCHEMA_VERSION, Shard, shards,
};
use whitewater_checker::run_folder::plan::PlanOutline;
use whitewater_checker::run_folder::{
    INDEX, PLAN, Part, REPORT, RunRecord, SHRUNK_PLAN, Shrunk, replays, write_whole,
};
use whitewater_checker::{Verdict, ranking};
use whitewater_reports::Night;

use super::config::ProfileArguments;
use super::{replay, run, shrink};
use crate::ci::Github;
use crate::configuration::{Configuration, Profile, Scenario};
use crate::environment::{self, cores};
use crate::exit::{Exit, Refusal, usage};
use crate::flags::{StoreArguments, duration};
use crate::invocation::typed;
use crate::long_work::LongWork;
use crate::night::earlier::{self, Place};
use crate::night::shard;
use crate::night::{
    Agenda, Allowed, Examination, Failure, Step, controls, is_further, lock, of_night, of_run,
};
use crate::progress::{Loudness, print, print_as_is, print_error};
use crate::run::seen_from_here;
use crate::sentence;
use crate::series::{self, Ended, Looked, Wanted};
use crate::signals::Signals;
use crate::store::Store;

const TIME_BUDGET: Duration = Duration::from_secs(3600);
/// Cores for each of several runs at a time: a cluster and its clients keep two busy, and the check of another run takes
/// whatever there is.
const CORES_PER_RUN: u32 = 4;

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct NightlyArguments {
    #[command(flatten)]
    of: ProfileArguments,
    /// How long the night may take; no run begins that would last longer [default: what the profile says, or 60m]
    #[arg(long, env = "WHITEWATER_TIME_BUDGET", value_parser = duration, value_name = "DURATION")]
    time_budget: Option<Duration>,
    /// New seeds for each scenario [default: what the profile says, or as many as there is time for]
    #[arg(long, env = "WHITEWATER_SEEDS", value_parser = clap::value_parser!(u32).range(1..), value_name = "N")]
    seeds: Option<u32>,
    /// Do one part of the night, such as 2/4; GitLab, Buildkite and Slurm arrays say it themselves
    #[arg(long, value_parser = shard::shard, value_name = "K/N")]
    shard: Option<Shard>,
    /// How many parts there are, where the engine says only which one this is, as Kubernetes does
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..), value_name = "N")]
    shards: Option<u32>,
    /// What the night is called, the same in all of its parts [default: after the CI system's run, or the day]
    #[arg(long, env = "WHITEWATER_NIGHT", value_parser = shard::night, value_name = "NAME")]
    night: Option<String>,
    /// Go on with a night that was killed; where there is none, begin one
    #[arg(long)]
    resume: bool,
    /// Runs at a time; more than one needs four cores for each, as load looks like a fault [default: 1]
    #[arg(long, env = "WHITEWATER_JOBS", value_parser = clap::value_parser!(u32).range(1..), value_name = "N")]
    jobs: Option<u32>,
    /// Known failures (`known` in whitewater.toml) count as undecided until they expire, not as violations
    #[arg(long)]
    allow_known: bool,
    /// Choose the plan of each new run as `run --search` does: the one that leads to most that no night has met
    #[arg(long)]
    search: bool,
    /// Length of every run's fault phase, whatever the file says
    #[arg(long, value_parser = duration, value_name = "DURATION")]
    time: Option<Duration>,
    /// The server's program to test, whatever the file says
    #[arg(long, value_name = "PATH")]
    server: Option<PathBuf>,
    #[command(flatten)]
    store: StoreArguments,
}

const EXAMPLES: &str = "\
Examples:
  whitewater init                                        write a whitewater.toml to begin with
  whitewater nightly --time-budget 10m                   what it says, for ten minutes
  whitewater nightly --profile quick --server ./server   another profile, with the build of a change
  whitewater nightly --shard 2/4 --night 2026-12-17      one of four parts, on a machine of its own
  whitewater nightly --resume                            go on with a night that was killed";

pub(crate) fn run(typed_now: &NightlyArguments) -> anyhow::Result<Exit> {
    let variable = |name: &str| std::env::var(name).ok();
    let this = shard::this(typed_now.shard, typed_now.shards, &variable);
    let this = this.map_err(Refusal::Usage)?;
    let store = typed_now.store.open();
    let engine = shard::night_of_engine(&variable);
    let (name, stored) = night(&store, this, typed_now, engine)?;
    let begun_by = match &stored {
        Some(record) => Some(going_on(&record.given, words())?),
        None => None,
    };
    let arguments = begun_by.as_ref().unwrap_or(typed_now);
    let (configuration, profile) = arguments.of.read()?;
    let jobs = jobs(arguments.jobs.or(profile.jobs).unwrap_or(1), cores())?;
    let scenarios = scenarios(&configuration, &profile, arguments)?;
    let _held = lock(store.root(), &name, this)?;
    // Whoever had it may have come further meanwhile.
    let stored = match stored {
        Some(_) => NightRecord::read(&NightRecord::path(store.root(), &name, this))?,
        None => None,
    };
    let agenda = Agenda {
        night: name,
        shard: this,
        scenarios,
        seeds: arguments.seeds.or(profile.seeds),
        searches: arguments.search,
        time_budget: arguments.time_budget.or(profile.time_budget).unwrap_or(TIME_BUDGET),
    };
    let mut record = match stored {
        Some(record) if record.ended_at.is_some() => {
            print_error(&format!("night {} has come to its end already", record.night));
            return tell(&record, store.root());
        }
        Some(record) => fitting(record, &agenda)?,
        None => begun(&agenda, &configuration, &profile, &store)?,
    };
    let allowed = Allowed {
        is_on: arguments.allow_known || profile.allow_known,
        today: jiff::Timestamp::now().strftime("%Y-%m-%d").to_string(),
    };
    fs::create_dir_all(store.root())
        .with_context(|| format!("create the folder of runs {}", store.root().display()))?;
    record.write(store.root()).context("write the night's record")?;
    let interrupted = drive(&agenda, &mut record, &store, &allowed, jobs)?;
    if let Some(exit) = interrupted {
        let resume = if arguments.resume { "" } else { " --resume" };
        let again = format!("{}{resume}", typed());
        print_error(&format!("night {} was interrupted; `{again}` goes on with it", record.night));
        return Ok(exit);
    }
    record.ended_at = Some(now());
    record.exit = Some(of_night(&record.runs).0.code());
    record.write(store.root()).context("write the night's record")?;
    tell(&record, store.root())
}

fn words() -> Vec<String> {
    std::env::args().skip(2).collect()
}

/// A night goes on by the flags that it was begun with; what is said now counts more.
fn going_on(begun: &[String], now: Vec<String>) -> Result<NightlyArguments, Refusal> {
    let command = NightlyArguments::augment_args(clap::Command::new("nightly"));
    let words = ["nightly".to_owned()].into_iter().chain(begun.iter().cloned()).chain(now);
    let matches = command.args_override_self(true).try_get_matches_from(words);
    let arguments = matches.and_then(|matches| NightlyArguments::from_arg_matches(&matches));
    arguments.map_err(|error| {
        let told = error.to_string();
        let told = told.lines().next().unwrap_or_default().trim_start_matches("error: ");
        Refusal::Usage(format!(
            "the night was begun by `{}`, which does not fit: {told}",
            begun.join(" ")
        ))
    })
}

fn now() -> String {
    jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

fn jobs(asked: u32, cores: u32) -> Result<usize, Refusal> {
    let room = (cores / CORES_PER_RUN).max(1);
    if asked <= room {
        return Ok(asked as usize);
    }
    Err(Refusal::Usage(format!(
        "--jobs {asked} needs {} cores, and there are {cores}: clusters that wait for a core look like broken ones; use \
         --jobs {room}, or --shard on several machines",
        asked * CORES_PER_RUN
    )))
}

/// The scenarios of the night, its controls first. What is wrong with one is said now, and not at three in the morning.
fn scenarios(
    configuration: &Configuration,
    profile: &Profile,
    arguments: &NightlyArguments,
) -> anyhow::Result<Vec<Scenario>> {
    let time = arguments.time.map(|time| ("time", run::in_words(time)));
    let server = arguments.server.as_ref().map(|server| ("server", server.display().to_string()));
    let flags = time.into_iter().chain(server).collect();
    let variable = |name: &str| std::env::var(name).ok();
    let mut scenarios = configuration.scenarios(profile, &flags, &variable)?;
    let Some(like) = scenarios.iter().find(|scenario| scenario.expect().is_none()) else {
        return Err(usage(
            "every scenario of the night expects a violation: one has to be an ordinary run",
        ));
    };
    scenarios.splice(0..0, controls(like));
    for scenario in &scenarios {
        run::hold(&scenario.words(false)).map_err(|error| {
            usage(format!("scenario `{}`: {}", scenario.name, sentence::of(&error)))
        })?;
    }
    Ok(scenarios)
}

fn night(
    store: &Store,
    this: Shard,
    arguments: &NightlyArguments,
    engine: Option<String>,
) -> anyhow::Result<(String, Option<NightRecord>)> {
    let read = |name: &str| NightRecord::read(&NightRecord::path(store.root(), name, this));
    if let Some(name) = arguments.night.clone().or(engine) {
        let mut stored = read(&name)?;
        if arguments.night.is_none() && !arguments.resume {
            // CI was asked to do the same job once more, and its cache has what came of it last time.
            stored = stored.filter(|record| record.given != words());
        }
        if stored.is_some() && !arguments.resume {
            return Err(usage(format!(
                "part {this} of night {name} is in {} already: go on with it by --resume, or name another --night",
                store.root().display()
            )));
        }
        return Ok((name, stored));
    }
    if arguments.resume {
        let mut killed: Vec<NightRecord> = Vec::new();
        for file in shards(store.root()).context("list the nights")? {
            killed.extend(NightRecord::read(&file)?.filter(|record| record.ended_at.is_none()));
        }
        killed.sort_by(|one, other| other.started_at.cmp(&one.started_at));
        if let Some(own) = killed.iter().position(|record| record.shard == this) {
            let last = killed.swap_remove(own);
            return Ok((last.night.clone(), Some(last)));
        }
        if let Some(part) = killed.first() {
            return Err(usage(format!(
                "--resume: what was killed is part {} of night {}: say --shard {}",
                part.shard, part.night, part.shard
            )));
        }
    }
    // A second night of a day has a number; all parts come to the same one.
    let day = jiff::Timestamp::now().strftime("%Y-%m-%d").to_string();
    let names = std::iter::once(day.clone()).chain((2..).map(|number| format!("{day}-{number}")));
    for name in names {
        if read(&name)?.is_none() {
            return Ok((name, None));
        }
    }
    unreachable!("there are more numbers than nights")
}

/// A night that goes on, where the file still has what it consists of; with the seeds that are asked for by now.
fn fitting(mut record: NightRecord, agenda: &Agenda) -> anyhow::Result<NightRecord> {
    let is_gone = |name: &&str| agenda.scenario(name).is_none();
    if let Some(gone) = record.runs.iter().map(|run| run.scenario.as_str()).find(is_gone) {
        return Err(usage(format!(
            "night {} has runs of `{gone}`, which is no scenario of its profile any more: begin another night",
            record.night
        )));
    }
    agenda.complete(&mut record.runs);
    Ok(record)
}

fn begun(
    agenda: &Agenda,
    configuration: &Configuration,
    profile: &Profile,
    store: &Store,
) -> anyhow::Result<NightRecord> {
    let names: Vec<&str> = agenda.scenarios.iter().map(|it| it.name.as_str()).collect();
    let mut failures = earlier::failures(&earlier::runs(store), &names, agenda.shard);
    failures.retain(|failure| fits(failure, agenda, store));
    Ok(NightRecord {
        schema_version: SCHEMA_VERSION,
        night: agenda.night.clone(),
        shard: agenda.shard,
        profile: profile.name.clone(),
        started_at: now(),
        ended_at: None,
        command: typed(),
        given: words(),
        host: environment::host(),
        runs: agenda.first(&failures),
        known: configuration.known.clone(),
        exit: None,
    })
}

/// Whether a failure can still be tried again. The plan of one that cannot, such as for a server that offers less, would be
/// refused in every night from now on.
fn fits(failure: &Failure, agenda: &Agenda, store: &Store) -> bool {
    let plan = stored_plan(store.root(), &failure.run);
    let Some((scenario, plan)) = agenda.scenario(&failure.scenario).zip(plan) else { return true };
    let mut words = scenario.words(true);
    words.push(format!("--plan={}", plan.display()));
    // Any program will do, and with one none is built.
    let program = std::env::current_exe().unwrap_or_default();
    if !words.iter().any(|word| word.starts_with("--server=")) {
        words.push(format!("--server={}", program.display()));
    }
    let held = run::hold(&words);
    if let Err(error) = &held {
        let (seed, why) = (failure.seed, sentence::of(error));
        print_error(&format!(
            "warning: seed {seed} of `{}` failed and is not tried again, for its plan does not fit any more: {why}",
            failure.scenario
        ));
    }
    held.is_ok()
}

fn drive(
    agenda: &Agenda,
    record: &mut NightRecord,
    store: &Store,
    allowed: &Allowed,
    jobs: usize,
) -> anyhow::Result<Option<Exit>> {
    let ended = || record.runs.iter().filter_map(|run| run.ended.as_ref());
    let made_ms: u64 = ended().map(|ended| ended.took_ms).sum();
    let examined_ms: u64 = ended().filter_map(|it| Some(it.examined.as_ref()?.took_ms)).sum();
    let spent = Duration::from_millis(made_ms / jobs as u64 + examined_ms);
    let part = if agenda.shard.of > 1 { format!(", part {}", agenda.shard) } else { String::new() };
    print(&format!(
        "night {}{part}: {} scenarios and controls, {} of time\n",
        agenda.night,
        agenda.scenarios.len(),
        run::in_words(agenda.time_budget)
    ));
    // Off a terminal, each run's line says that something goes on.
    let quiet = !std::io::stderr().is_terminal();
    let work = LongWork::begin("a run is under way", Loudness { json: false, quiet });
    let runs_dir = store.root();
    let earlier = earlier::nights(runs_dir, &agenda.night);
    let mut driver =
        Driver { agenda, record, runs_dir, allowed, jobs, spent, earlier: &earlier, work: &work };
    series::wait_for(driver.drive())
}

struct Driver<'a> {
    agenda: &'a Agenda,
    record: &'a mut NightRecord,
    runs_dir: &'a Path,
    allowed: &'a Allowed,
    jobs: usize,
    /// What was used up before the night was killed.
    spent: Duration,
    earlier: &'a [NightRecord],
    work: &'a LongWork,
}

impl Driver<'_> {
    /// Makes runs until the night is over. `Some`: a signal ended it.
    async fn drive(&mut self) -> anyhow::Result<Option<Exit>> {
        let mut signals = Signals::listen()?;
        let began = Instant::now();
        let mut under_way: JoinSet<(usize, anyhow::Result<Ended>)> = JoinSet::new();
        let mut busy = BTreeSet::new();
        // What ends the night before its time; runs that are under way are waited for.
        let mut stop: Option<anyhow::Result<Exit>> = None;
        loop {
            if stop.is_none() {
                // One may also come between two runs.
                stop = tokio::select! {
                    biased;
                    exit = signals.next() => Some(Ok(exit)),
                    () = std::future::ready(()) => None,
                };
            }
            let spent = self.spent + began.elapsed();
            let mut step = match &stop {
                Some(_) if busy.is_empty() => break,
                Some(_) => Step::Wait,
                None if busy.len() == self.jobs => Step::Wait,
                None => self.agenda.next(&self.record.runs, &busy, spent),
            };
            let is_due = match &step {
                Step::Make(at) => is_further(&self.record.runs, *at),
                Step::Add(_) | Step::Done | Step::OutOfTime => true,
                Step::Wait => false,
            };
            if let Some(examination) = is_due.then(|| self.examination(spent)).flatten() {
                if busy.is_empty() {
                    stop = self.examine(examination).await.transpose();
                    continue;
                }
                // Alone: what is measured beside other runs is not its rate.
                step = Step::Wait;
            }
            match step {
                Step::Make(at) => {
                    let wanted = self.wanted(&self.record.runs[at]);
                    under_way.spawn(async move { (at, series::make(&wanted).await) });
                    busy.insert(at);
                }
                Step::Add(run) => self.record.runs.push(*run),
                Step::Wait => {
                    let ended = under_way.join_next().await.context("no run is under way")?;
                    let (at, ended) = ended.context("wait for a run")?;
                    busy.remove(&at);
                    let noted = ended.and_then(|ended| {
                        // Who goes on with the night makes again what was cut short, unless it has found what the night
                        // is there to find.
                        if ended.interrupted.is_none() || self.has_found(at, &ended) {
                            self.note(at, &ended)?;
                        }
                        Ok(ended.interrupted)
                    });
                    stop = stop.or(noted.transpose());
                }
                Step::Done | Step::OutOfTime => break,
            }
        }
        stop.transpose()
    }

    fn has_found(&self, at: usize, ended: &Ended) -> bool {
        ended.verdict() == Some(Verdict::Violation) && self.record.runs[at].expect.is_none()
    }

    /// The failure that is to be looked into next, of those that were not yet, tonight or before.
    fn examination(&self, spent: Duration) -> Option<Examination> {
        let (runs, known) = (&self.record.runs, &self.record.known);
        let is_examined = |run: &NightRun| {
            let is_tonight = run.ended.as_ref().is_some_and(|ended| ended.examined.is_some());
            is_tonight || repeated_plan(self.runs_dir, run).is_some()
        };
        let examined = (0..runs.len()).filter(|at| is_examined(&runs[*at])).collect();
        self.agenda.examination((runs, known), &examined, spent)
    }

    /// Has a failure made again for its rate, and a smaller plan looked for, and writes down what came of it.
    async fn examine(&mut self, examination: Examination) -> anyhow::Result<Option<Exit>> {
        let Examination { at, replays: times, shrink: budget } = examination;
        let run = self.record.runs[at].ended.as_ref().and_then(|ended| ended.run.as_ref());
        let folder = self.runs_dir.join(run.context("a run that failed has a folder")?);
        let began = Instant::now();
        let replayed = Looked::or_why(replay::after_run(&folder, times).await, "replay");
        if let Some(exit) = replayed.interrupted() {
            return Ok(Some(exit));
        }
        let shrunk = shrink::after_run(&folder, budget, Loudness::SILENT).await;
        let shrunk = Looked::or_why(shrunk, "shrink");
        if let Some(exit) = shrunk.interrupted() {
            return Ok(Some(exit));
        }
        let mut others = shrunk.others;
        others.extend(replayed.others);
        let others = others
            .into_iter()
            .map(|(signature, run)| format!("{signature}: {}", run.join(REPORT).display()));
        let examined = Examined {
            replays: replays(&folder),
            shrunk: Shrunk::read(&folder),
            others: others.collect(),
            missing: replayed.missing.into_iter().chain(shrunk.missing).collect(),
            took_ms: began.elapsed().as_millis() as u64,
        };
        self.hand_on(&folder.join(SHRUNK_PLAN), &folder)?;
        if let Some(ended) = &mut self.record.runs[at].ended {
            ended.examined = Some(examined);
        }
        self.write()?;
        let night = Night { record: self.record, runs_dir: self.runs_dir, missing: &[] };
        let lines = night.examined(at);
        self.work.aside(|| print(&lines));
        Ok(None)
    }

    /// Puts the smallest plan of a run beside the night's record, which nights of other machines are given; runs are not.
    fn hand_on(&self, plan: &Path, run: &Path) -> anyhow::Result<()> {
        if !plan.is_file() {
            return Ok(());
        }
        let name = run.file_name().unwrap_or_default().to_string_lossy();
        let path = NightRecord::plan_path(self.runs_dir, &self.record.night, &name);
        let copied = fs::read(plan).and_then(|text| write_whole(&path, &text));
        copied.with_context(|| format!("copy {} to {}", plan.display(), path.display()))
    }

    fn wanted(&self, run: &NightRun) -> Wanted {
        let plan = run.again.as_ref().and_then(|id| stored_plan(self.runs_dir, id));
        let scenario = self.agenda.scenario(&run.scenario).cloned().unwrap_or_default();
        let mut words = scenario.words(plan.is_some());
        words.push(match &plan {
            Some(plan) => format!("--plan={}", plan.display()),
            None => format!("--seed={}", run.seed),
        });
        words.extend(self.agenda.is_searched(run).then(|| "--search".to_owned()));
        let part = Part::Night {
            night: self.record.night.clone(),
            scenario: run.scenario.clone(),
            control: run.expect.as_ref().is_some_and(|expect| expect != "pass"),
        };
        Wanted {
            arguments: words.into_iter().map(Into::into).collect(),
            time: plan.as_deref().and_then(time_of).unwrap_or(scenario.time()),
            part: Some(part),
            runs_dir: self.runs_dir.to_owned(),
        }
    }

    fn note(&mut self, at: usize, ended: &Ended) -> anyhow::Result<()> {
        let verdict = ended.verdict().unwrap_or(Verdict::Error);
        let signatures = ended.record.as_ref().map(|it| ranking::signatures(&it.analysis));
        let signatures = signatures.unwrap_or_default();
        let known = (self.record.known.as_slice(), self.allowed);
        let run = &self.record.runs[at];
        let exit = of_run(run, (verdict, ended.code), &signatures, known);
        let is_worth_a_word = verdict != Verdict::Pass || exit != Exit::Pass;
        let scenario = self.agenda.scenario(&run.scenario);
        let repository = scenario.and_then(|scenario| scenario.repository.as_deref());
        let repository = repository.and_then(Place::of);
        let chosen = ended.record.as_ref().filter(|_| self.agenda.is_searched(run));
        let noted = NightRunEnd {
            run: ended.id(),
            chosen_seed: chosen.map(|record| record.seed),
            verdict,
            exit: exit.code(),
            signature: ended.signature(),
            beside: beside(&self.record.known, &self.allowed.today, signatures),
            // A run that found something did what it was made for, whatever kept it from its report.
            failed: ended.failed.clone().filter(|_| !self.has_found(at, ended)),
            headline: ended.record.as_ref().filter(|_| is_worth_a_word).map(headline),
            took_ms: ended.took.as_millis() as u64,
            commits: match (verdict, &run.expect, &repository) {
                (Verdict::Violation, None, Some(place)) => {
                    earlier::since_last_pass(self.earlier, &run.scenario, place)
                }
                _ => Vec::new(),
            },
            revision: repository.map(|place| place.revision),
            examined: None,
        };
        self.record.runs[at].ended = Some(noted);
        let plan = repeated_plan(self.runs_dir, &self.record.runs[at]);
        if let (Some(plan), Some(folder)) = (plan, &ended.folder) {
            self.hand_on(&plan, folder)?;
        }
        self.write()?;
        let line = Night { record: self.record, runs_dir: self.runs_dir, missing: &[] }.line(at);
        self.work.aside(|| print(&format!("{line}\n")));
        Ok(())
    }

    fn write(&self) -> anyhow::Result<()> {
        let written = self.record.write(self.runs_dir);
        written.with_context(|| format!("write the night's record in {}", self.runs_dir.display()))
    }
}

/// What a run found beside a failure that somebody knows of, and nobody knows of.
fn beside(known: &[Known], today: &str, mut signatures: Vec<String>) -> Vec<String> {
    let is_known = |signature: &String| known.iter().any(|known| known.covers(signature, today));
    if !signatures.first().is_some_and(is_known) {
        return Vec::new();
    }
    signatures.retain(|signature| !is_known(signature));
    signatures
}

/// What a run's line says of it. What is undecided is told with its reason: that many are is no news.
fn headline(record: &RunRecord) -> String {
    let (headline, explanation) = whitewater_reports::sentences(record);
    match (record.verdict, record.objectives.lines().first()) {
        (Verdict::Pass, Some(missed)) => missed.clone(),
        (Verdict::Undecided | Verdict::Error, _) => {
            format!("{}: {explanation}", headline.trim_end_matches('.'))
        }
        (Verdict::Pass | Verdict::Violation, _) => headline,
    }
}

/// The plan that a failed run is tried again with: the smallest that still fails, else its own.
fn stored_plan(runs_dir: &Path, run: &str) -> Option<PathBuf> {
    let own = || Some(runs_dir.join(run).join(PLAN)).filter(|path| path.is_file());
    smallest_plan(runs_dir, run).or_else(own)
}

/// The smallest plan that was found for a run, in its folder or beside the record of its night.
fn smallest_plan(runs_dir: &Path, run: &str) -> Option<PathBuf> {
    let nights = Nights::names(runs_dir).into_iter().rev();
    let handed_on = nights.map(|night| NightRecord::plan_path(runs_dir, &night, run));
    let mut paths = [runs_dir.join(run).join(SHRUNK_PLAN)].into_iter().chain(handed_on);
    paths.find(|path| path.is_file())
}

/// The smallest plan of an earlier failure, where a run has carried it out and failed in the same way: then that plan is
/// this run's too, and nothing is left to look into.
fn repeated_plan(runs_dir: &Path, run: &NightRun) -> Option<PathBuf> {
    let (then, now) = (run.again_signature.as_ref()?, run.ended.as_ref()?.signature.as_ref()?);
    run.again.as_ref().filter(|_| then == now).and_then(|again| smallest_plan(runs_dir, again))
}

fn time_of(plan: &Path) -> Option<Duration> {
    let text = fs::read(plan).ok()?;
    let plan: PlanOutline = serde_json::from_slice(&text).ok()?;
    Some(Duration::from_millis(plan.time_ms))
}

/// Tells people and CI what the night came to; the exit code is what it counts as.
fn tell(record: &NightRecord, runs_dir: &Path) -> anyhow::Result<Exit> {
    let (exit, missing) = of_night(&record.runs);
    tell_all(record, runs_dir, &missing)?;
    whitewater_reports::write_index(runs_dir).context("write the index")?;
    print(&format!("\n  index  {}\n", seen_from_here(&runs_dir.join(INDEX)).display()));
    Ok(exit)
}

/// Tells what a night came to, or all of its shards together, on the screen, in a summary and to CI; `missing` is what keeps it
/// from being a pass.
pub(super) fn tell_all(
    record: &NightRecord,
    runs_dir: &Path,
    missing: &[String],
) -> anyhow::Result<()> {
    let night = Night { record, runs_dir, missing };
    let summary = night.summary();
    print(&night.terminal());
    let files =
        [(record.summary_path(runs_dir), &summary), (record.junit_path(runs_dir), &night.junit())];
    for (path, text) in files {
        write_whole(&path, text.as_bytes()).with_context(|| format!("write {}", path.display()))?;
    }
    let github = Github::of_environment();
    if let Err(error) = github.add(&summary) {
        print_error(&format!("warning: the step summary could not be written: {error}"));
    }
    print_as_is(&github.annotations(&night.marks()));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_night_goes_on_by_the_flags_it_was_begun_with() {
        let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        let begun = words("--profile quick --seeds 2 --time 10s --resume");
        let of = |now: &str| {
            let it = going_on(&begun, words(now)).unwrap();
            (it.of.profile, it.seeds, it.time, it.resume)
        };
        let time = Some(Duration::from_secs(10));
        assert_eq!(of("--resume"), ("quick".into(), Some(2), time, true));
        assert_eq!(of("--resume --seeds 3"), ("quick".into(), Some(3), time, true));
        assert!(going_on(&words("--gone"), Vec::new()).is_err());
    }

    #[test]
    fn several_runs_at_a_time_need_room() {
        for (asked, cores, allowed) in [
            (1, 1, true),
            (1, 2, true),
            (2, 2, false),
            (2, 7, false),
            (2, 8, true),
            (3, 8, false),
            (4, 16, true),
        ] {
            assert_eq!(jobs(asked, cores).is_ok(), allowed, "{asked} on {cores}");
        }
        let told = jobs(3, 8).unwrap_err().to_string();
        assert!(
            told.contains("needs 12 cores, and there are 8") && told.contains("--jobs 2"),
            "{told}"
        );
    }

    /// A cache between nights has their records, and no runs.
    #[test]
    fn the_smallest_plan_is_found_with_and_without_the_runs_folder() {
        let root = tempfile::tempdir().unwrap();
        let put = |path: PathBuf| {
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, "{}").unwrap();
            path
        };
        assert_eq!(stored_plan(root.path(), "r"), None);
        let own = put(root.path().join("r").join(PLAN));
        assert_eq!(stored_plan(root.path(), "r"), Some(own));
        let handed_on = put(NightRecord::plan_path(root.path(), "yesterday", "r"));
        assert_eq!(stored_plan(root.path(), "r"), Some(handed_on));
        let shrunk = put(root.path().join("r").join(SHRUNK_PLAN));
        assert_eq!(stored_plan(root.path(), "r"), Some(shrunk));
    }

    #[test]
    fn a_failure_is_looked_into_once_and_another_one_under_its_plan_as_well() {
        let root = tempfile::tempdir().unwrap();
        let plan = NightRecord::plan_path(root.path(), "yesterday", "r");
        fs::create_dir_all(plan.parent().unwrap()).unwrap();
        fs::write(&plan, "{}").unwrap();
        let looked = |signature: Option<&str>| {
            let signature = signature.map(str::to_owned);
            let ended = NightRunEnd { signature, ..NightRunEnd::default() };
            let again = NightRun {
                again: Some("r".into()),
                again_signature: Some("a/b".into()),
                ended: Some(ended),
                ..NightRun::default()
            };
            repeated_plan(root.path(), &again)
        };
        assert_eq!(looked(Some("a/b")), Some(plan));
        assert_eq!(looked(Some("c/d")), None, "a failure that nobody looked into");
        assert_eq!(looked(None), None, "it held");
    }
}
