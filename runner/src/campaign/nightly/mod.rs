//! `whitewater nightly`: runs the campaign that whitewater.toml describes and reports the result.
//!
//! Each result is saved immediately, so a killed campaign loses only the runs in progress and can
//! be resumed.

pub(crate) mod config;
mod coverage;
pub(crate) mod earlier;
mod examination;
mod lean;
pub(crate) mod plan;
pub(crate) mod shard;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context;
use clap::{Args, FromArgMatches};
use whitewater_checker::Verdict;
use whitewater_checker::internal::{is_covered, violation_signatures};
use whitewater_checker::store::run_folder::night::{
    Campaign as StoredCampaign, CampaignRun, CampaignRunResult, KnownFailure, SCHEMA_VERSION,
    Shard, ShardRecord, shards,
};
use whitewater_checker::store::run_folder::plan::PlanOutline;
use whitewater_checker::store::run_folder::{
    INDEX, NIGHTS, PLAN, Part, RunRecord, SHRUNK_PLAN, write_whole,
};
use whitewater_reports::Night;
use whitewater_reports::internal::{line_coverage_summary, share_failures, unexamined_failures};

use crate::campaign::child_run::{RunRequest, RunResult};
use crate::campaign::configuration::{Configuration, Profile, Scenario};
use crate::campaign::executor::{Executor, Job, Jobs, Strategy};
use crate::campaign::nightly::config::ProfileArguments;
use crate::campaign::nightly::coverage::CoverageByTarget;
use crate::campaign::nightly::earlier::Checkout;
use crate::campaign::nightly::plan::{
    CampaignPlan, CampaignStep, Examination, Failure, KnownFailurePolicy, campaign_exit, controls,
    is_further, lock, run_exit,
};
use crate::console::ci::Github;
use crate::console::exit::{Exit, SetupError, usage};
use crate::console::flags::{StoreArguments, duration};
use crate::console::invocation::current_command;
use crate::console::progress::{print, print_error, print_raw};
use crate::console::run_options as run;
use crate::engine::error as error_message;
use crate::engine::machine::environment::{self, cores};
use crate::engine::run::relative_to_cwd;
use crate::engine::store::Store;

const TIME_BUDGET: Duration = Duration::from_secs(3600);

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct NightlyArguments {
    #[command(flatten)]
    of: ProfileArguments,
    /// Time limit for the campaign. No run starts that would exceed it [default: from the profile,
    /// or 60m]
    #[arg(long, env = "WHITEWATER_TIME_BUDGET", value_parser = duration, value_name = "DURATION", help_heading = "Campaign")]
    time_budget: Option<Duration>,
    /// Number of new seeds per scenario [default: from the profile, or as many as time allows]
    #[arg(long, env = "WHITEWATER_SEEDS", value_parser = clap::value_parser!(u32).range(1..), value_name = "N", help_heading = "Campaign")]
    seeds: Option<u32>,
    /// Run one shard of the campaign, such as 2/4. Detected automatically in GitLab, Buildkite and
    /// Slurm job arrays
    #[arg(long, value_parser = shard::parse_shard, value_name = "K/N", help_heading = "Sharding")]
    shard: Option<Shard>,
    /// Total number of shards, for systems such as Kubernetes that provide only the shard index
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..), value_name = "N", help_heading = "Sharding")]
    shards: Option<u32>,
    /// Name of the campaign, which must be the same in all shards [default: from the CI run, or
    /// today's date]
    #[arg(long, env = "WHITEWATER_NIGHT", value_parser = shard::parse_campaign_name, value_name = "NAME", help_heading = "Sharding")]
    night: Option<String>,
    /// Resume an interrupted campaign, or start a new one if there is none
    #[arg(long, help_heading = "Campaign")]
    resume: bool,
    #[command(flatten, next_help_heading = "Campaign")]
    jobs: Jobs,
    /// Count known failures (`[[known]]` in whitewater.toml) as undecided, not as violations, until
    /// they expire
    #[arg(long, help_heading = "Campaign")]
    allow_known: bool,
    /// Not needed: every campaign prefers what earlier runs have not covered
    #[arg(long, help_heading = "Campaign")]
    search: bool,
    /// Length of every run's fault phase, overriding the configuration file
    #[arg(long, value_parser = duration, value_name = "DURATION", help_heading = "Overrides")]
    time: Option<Duration>,
    /// Server executable to test, overriding the configuration file
    #[arg(long, value_name = "PATH", help_heading = "Overrides")]
    server: Option<PathBuf>,
    #[command(flatten)]
    store: StoreArguments,
}

const EXAMPLES: &str = "\
Examples:
  # Create a whitewater.toml, then run it for ten minutes
  whitewater init
  whitewater nightly --time-budget 10m
  # Test a specific build with another profile
  whitewater nightly --profile quick --server ./server
  # Run the second of four shards
  whitewater nightly --shard 2/4 --night 2026-12-17
  # Resume an interrupted campaign
  whitewater nightly --resume";

pub(crate) fn run(typed_now: &NightlyArguments) -> anyhow::Result<Exit> {
    let variable = |name: &str| std::env::var(name).ok();
    let this = shard::current_shard(typed_now.shard, typed_now.shards, &variable);
    let this = this.map_err(usage)?;
    let store = typed_now.store.open();
    let engine = shard::campaign_name_from_scheduler(&variable);
    let (name, stored) = find_campaign(&store, this, typed_now, engine)?;
    let begun_by = match &stored {
        Some(record) => Some(resumed_arguments(&record.given, words())?),
        None => None,
    };
    let arguments = begun_by.as_ref().unwrap_or(typed_now);
    let (configuration, profile) = arguments.of.read()?;
    let scenarios = scenarios(&configuration, &profile, arguments)?;
    let jobs = Jobs { jobs: arguments.jobs.jobs.or(profile.jobs) };
    if !scenarios.iter().any(Scenario::is_deterministic) {
        jobs.check_for_real_time(cores())?;
    }
    let _held = lock(store.root(), &name, this)?;
    // Read the record again, because the previous holder of the lock may have updated it.
    let stored = match stored {
        Some(_) => ShardRecord::read(&ShardRecord::path(store.root(), &name, this))?,
        None => None,
    };
    let agenda = CampaignPlan {
        name,
        shard: this,
        scenarios,
        seeds: arguments.seeds.or(profile.seeds),
        searches: arguments.search,
        time_budget: arguments.time_budget.or(profile.time_budget).unwrap_or(TIME_BUDGET),
    };
    let mut record = match stored {
        Some(record) if record.ended_at.is_some() => {
            print_error(&format!("campaign {} has already finished", record.night));
            return report_result(&record, store.root());
        }
        Some(record) => resumed_record(record, &agenda)?,
        None => begun(&agenda, &configuration, &profile, &store)?,
    };
    let allowed = KnownFailurePolicy {
        is_on: arguments.allow_known || profile.allow_known,
        today: jiff::Timestamp::now().strftime("%Y-%m-%d").to_string(),
    };
    fs::create_dir_all(store.root())
        .with_context(|| format!("create the runs folder {}", store.root().display()))?;
    record.write(store.root()).context("write the campaign record")?;
    let interrupted = drive(&agenda, &mut record, &store, &allowed, jobs)?;
    if let Some(exit) = interrupted {
        let resume = if arguments.resume { "" } else { " --resume" };
        let again = format!("{}{resume}", current_command());
        print_error(&format!(
            "campaign {} was interrupted; resume it with `{again}`",
            record.night
        ));
        return Ok(exit);
    }
    record.ended_at = Some(now());
    record.exit = Some(campaign_exit(&record.runs).0.code());
    record.write(store.root()).context("write the campaign record")?;
    report_result(&record, store.root())
}

fn words() -> Vec<String> {
    std::env::args().skip(2).collect()
}

/// A resumed campaign keeps its original flags, unless the current command line overrides them.
fn resumed_arguments(begun: &[String], now: Vec<String>) -> Result<NightlyArguments, SetupError> {
    let command = NightlyArguments::augment_args(clap::Command::new("nightly"));
    let words = ["nightly".to_owned()].into_iter().chain(begun.iter().cloned()).chain(now);
    let matches = command.args_override_self(true).try_get_matches_from(words);
    let arguments = matches.and_then(|matches| NightlyArguments::from_arg_matches(&matches));
    arguments.map_err(|error| {
        let message = error.to_string();
        let message = message.lines().next().unwrap_or_default().trim_start_matches("error: ");
        SetupError::Usage(format!(
            "cannot resume the campaign with its original flags `{}`: {message}",
            begun.join(" ")
        ))
    })
}

fn now() -> String {
    jiff::Timestamp::now().strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

/// The campaign's scenarios, controls first. All are validated now, so that an error does not
/// appear hours later.
fn scenarios(
    configuration: &Configuration,
    profile: &Profile,
    arguments: &NightlyArguments,
) -> anyhow::Result<Vec<Scenario>> {
    let time = arguments.time.map(|time| ("time", run::format_duration(time)));
    let server = arguments.server.as_ref().map(|server| ("server", server.display().to_string()));
    let flags = time.into_iter().chain(server).collect();
    let variable = |name: &str| std::env::var(name).ok();
    let mut scenarios = configuration.scenarios(profile, &flags, &variable)?;
    let Some(like) = scenarios.iter().find(|scenario| scenario.expect().is_none()) else {
        return Err(usage(
            "every scenario expects a violation; add at least one scenario without `expect`",
        ));
    };
    scenarios.splice(0..0, controls(like));
    for scenario in &scenarios {
        run::validate(&scenario.run_args(false)).map_err(|error| {
            usage(format!("scenario `{}`: {}", scenario.name, error_message::format_error(&error)))
        })?;
    }
    Ok(scenarios)
}

fn find_campaign(
    store: &Store,
    this: Shard,
    arguments: &NightlyArguments,
    engine: Option<String>,
) -> anyhow::Result<(String, Option<ShardRecord>)> {
    let read = |name: &str| ShardRecord::read(&ShardRecord::path(store.root(), name, this));
    if let Some(name) = arguments.night.clone().or(engine) {
        let mut stored = read(&name)?;
        if arguments.night.is_none() && !arguments.resume {
            // The CI job is being retried, and its cache still has the previous attempt.
            stored = stored.filter(|record| record.given != words());
        }
        if stored.is_some() && !arguments.resume {
            return Err(usage(format!(
                "shard {this} of campaign {name} already exists in {}; continue it with \
                 --resume, or choose another name with --night",
                store.root().display()
            )));
        }
        return Ok((name, stored));
    }
    if arguments.resume {
        let mut killed: Vec<ShardRecord> = Vec::new();
        for file in shards(store.root()).context("list the campaigns")? {
            killed.extend(ShardRecord::read(&file)?.filter(|record| record.ended_at.is_none()));
        }
        killed.sort_by(|one, other| other.started_at.cmp(&one.started_at));
        if let Some(own) = killed.iter().position(|record| record.shard == this) {
            let last = killed.swap_remove(own);
            return Ok((last.night.clone(), Some(last)));
        }
        if let Some(part) = killed.first() {
            return Err(usage(format!(
                "--resume: the interrupted work is shard {} of campaign {}; add --shard {}",
                part.shard, part.night, part.shard
            )));
        }
    }
    // Later campaigns on the same day get a number. All shards compute the same one.
    let day = jiff::Timestamp::now().strftime("%Y-%m-%d").to_string();
    let names = std::iter::once(day.clone()).chain((2..).map(|number| format!("{day}-{number}")));
    for name in names {
        if read(&name)?.is_none() {
            return Ok((name, None));
        }
    }
    unreachable!("the sequence of names is endless")
}

/// Prepares a record for resuming: checks that its scenarios still exist, and adds any newly
/// requested seeds.
fn resumed_record(mut record: ShardRecord, agenda: &CampaignPlan) -> anyhow::Result<ShardRecord> {
    let is_gone = |name: &&str| agenda.scenario(name).is_none();
    if let Some(gone) = record.runs.iter().map(|run| run.scenario.as_str()).find(is_gone) {
        return Err(usage(format!(
            "campaign {} has runs of scenario `{gone}`, which is no longer in its profile; start \
             a new campaign",
            record.night
        )));
    }
    agenda.complete(&mut record.runs);
    Ok(record)
}

fn begun(
    agenda: &CampaignPlan,
    configuration: &Configuration,
    profile: &Profile,
    store: &Store,
) -> anyhow::Result<ShardRecord> {
    let names: Vec<&str> = agenda.scenarios.iter().map(|it| it.name.as_str()).collect();
    let mut failures = earlier::failures(&earlier::runs(store), &names, agenda.shard);
    failures.retain(|failure| can_retry(failure, agenda, store));
    Ok(ShardRecord {
        schema_version: SCHEMA_VERSION,
        night: agenda.name.clone(),
        shard: agenda.shard,
        profile: profile.name.clone(),
        started_at: now(),
        ended_at: None,
        command: current_command(),
        given: words(),
        host: environment::host(),
        runs: agenda.initial_runs(&failures),
        known: configuration.known.clone(),
        exit: None,
    })
}

/// Whether an earlier failure can still be retried. A plan that is no longer valid, for example
/// because the server lost a feature, would otherwise fail in every future campaign.
fn can_retry(failure: &Failure, agenda: &CampaignPlan, store: &Store) -> bool {
    let plan = stored_plan(store.root(), &failure.run);
    let Some((scenario, plan)) = agenda.scenario(&failure.scenario).zip(plan) else { return true };
    let mut words = scenario.run_args(true);
    words.push(format!("--plan={}", plan.display()));
    // Any executable will do here, and naming one prevents a build.
    let program = std::env::current_exe().unwrap_or_default();
    if !words.iter().any(|word| word.starts_with("--server=")) {
        words.push(format!("--server={}", program.display()));
    }
    let held = run::validate(&words);
    if let Err(error) = &held {
        let seed = failure.seed;
        let why = error_message::format_error(error);
        print_error(&format!(
            "warning: not retrying failed seed {seed} of `{}`, because its plan is no longer \
             valid: {why}",
            failure.scenario
        ));
    }
    held.is_ok()
}

fn drive(
    agenda: &CampaignPlan,
    record: &mut ShardRecord,
    store: &Store,
    allowed: &KnownFailurePolicy,
    jobs: Jobs,
) -> anyhow::Result<Option<Exit>> {
    let mut executor = Executor::new(jobs, false)?;
    let widths = executor.widths();
    let examined =
        record.runs.iter().filter_map(|it| Some(it.ended.as_ref()?.examined.as_ref()?.took_ms));
    let spent = agenda.times(&record.runs, widths).iter().sum::<Duration>()
        + Duration::from_millis(examined.sum());
    let part =
        if agenda.shard.of > 1 { format!(", shard {}", agenda.shard) } else { String::new() };
    print(&format!(
        "campaign {}{part}: {} scenarios and controls, time budget {}\n",
        agenda.name,
        agenda.scenarios.len(),
        run::format_duration(agenda.time_budget)
    ));
    let runs_dir = store.root();
    let earlier = earlier::campaigns(runs_dir, &agenda.name);
    let mut driver = Driver {
        agenda,
        record,
        runs_dir,
        allowed,
        widths,
        began: Instant::now(),
        spent,
        earlier: &earlier,
        coverage: CoverageByTarget::read(runs_dir),
        examined: BTreeSet::new(),
        lean: lean::LeanShare::new(&agenda.scenarios),
        are_lean: BTreeSet::new(),
        due: None,
    };
    loop {
        let mut interrupted = executor.execute(&mut driver)?.signal();
        match driver.due.take().filter(|_| interrupted.is_none()) {
            Some(failure) => interrupted = driver.examine(&mut executor, failure)?,
            None => return Ok(interrupted),
        }
        if interrupted.is_some() {
            return Ok(interrupted);
        }
    }
}

struct Driver<'a> {
    agenda: &'a CampaignPlan,
    record: &'a mut ShardRecord,
    runs_dir: &'a Path,
    allowed: &'a KnownFailurePolicy,
    /// See [`Executor::widths`].
    widths: [u32; 2],
    began: Instant,
    /// The time used before the campaign was interrupted.
    spent: Duration,
    earlier: &'a [ShardRecord],
    coverage: CoverageByTarget,
    /// The signatures that this process has examined. An examination that fails may leave no trace.
    examined: BTreeSet<String>,
    lean: lean::LeanShare,
    /// The places of the runs that this process has made lean.
    are_lean: BTreeSet<usize>,
    /// The failure for which the runs have paused.
    due: Option<(usize, String, Examination)>,
}

impl Strategy for Driver<'_> {
    /// The run's place in the record.
    type Key = usize;
    /// The plan abandons only the scenario.
    const STOPS_AT_ERRORS: bool = false;

    fn next(&mut self, pending: &[&usize]) -> anyhow::Result<Option<(usize, Job)>> {
        let (busy, spent) =
            (pending.iter().map(|it| **it).collect(), self.spent + self.began.elapsed());
        loop {
            let step = self.agenda.next(&self.record.runs, &busy, spent, self.widths);
            let is_due = match &step {
                CampaignStep::Execute(at) => is_further(&self.record.runs, *at),
                CampaignStep::Add(_) | CampaignStep::Done | CampaignStep::OutOfTime => true,
                CampaignStep::Wait => false,
            };
            let is_last = matches!(step, CampaignStep::Done | CampaignStep::OutOfTime);
            self.due = is_due.then(|| self.examination(spent, is_last)).flatten();
            match step {
                // An examination needs all cores.
                _ if self.due.is_some() => return Ok(None),
                CampaignStep::Execute(at) => return Ok(Some((at, self.wanted(at).into()))),
                CampaignStep::Add(run) => self.record.runs.push(*run),
                _ => return Ok(None),
            }
        }
    }

    fn record(&mut self, at: usize, ended: RunResult) -> anyhow::Result<()> {
        self.note(at, &ended)
    }

    /// It is repeated on resume, unless it has already found a violation.
    fn record_interrupted(&mut self, at: usize, ended: RunResult) -> anyhow::Result<()> {
        if self.has_found(at, &ended) { self.note(at, &ended) } else { Ok(()) }
    }

    fn is_ordered(&self) -> bool {
        false
    }
}

impl Driver<'_> {
    fn has_found(&self, at: usize, ended: &RunResult) -> bool {
        ended.verdict() == Some(Verdict::Violation) && self.record.runs[at].expect.is_none()
    }

    /// The most harmful failure that no campaign has examined yet: its run, its signature and its budget.
    fn examination(&self, spent: Duration, is_last: bool) -> Option<(usize, String, Examination)> {
        let runs = &self.record.runs;
        let mut open = unexamined_failures(self.record, self.runs_dir);
        let is_repeated = |run: &CampaignRun, signature: &str| {
            run.again_signature.as_ref().is_some_and(|it| is_covered(it, signature))
                && repeated_plan(self.runs_dir, run).is_some()
        };
        open.retain(|(_, it)| {
            !self.examined.contains(it) && !runs.iter().any(|run| is_repeated(run, it))
        });
        let (at, signature) = open.first()?.clone();
        Some((
            at,
            signature,
            self.agenda.examination(&runs[at], open.len() as u32, spent, is_last)?,
        ))
    }

    /// Shrinks a failure, measures its rate, and records the results.
    fn examine(
        &mut self,
        executor: &mut Executor,
        (at, signature, mut budget): (usize, String, Examination),
    ) -> anyhow::Result<Option<Exit>> {
        let ended = self.record.runs[at].ended.as_mut().context("a run that failed has ended")?;
        let folder =
            self.runs_dir.join(ended.run.as_ref().context("a run that failed has a folder")?);
        // A replay looks for the violation that the run leads with.
        let is_leading = ended.signature.as_ref().is_some_and(|it| is_covered(it, &signature));
        budget.replays *= u32::from(is_leading);
        let mut examined = match examination::examine(executor, &folder, &signature, budget) {
            Ok(examined) => examined,
            Err(exit) => return Ok(Some(exit)),
        };
        if let Some(earlier) = ended.examined.take() {
            examined.took_ms += earlier.took_ms;
            examined.others.extend(earlier.others);
            examined.missing.extend(earlier.missing);
        }
        ended.examined = Some(examined);
        self.examined.insert(signature.clone());
        self.share_plan(&folder.join(SHRUNK_PLAN), &folder)?;
        share_failures(&folder, &self.folder())?;
        self.write()?;
        let report = Night { record: self.record, runs_dir: self.runs_dir, missing: &[] };
        let lines = report.examined_failure(&signature);
        print(&lines);
        Ok(None)
    }

    /// Copies a run's smallest plan next to the campaign record. Campaigns on other machines
    /// receive that folder, but not the run folders.
    fn share_plan(&self, plan: &Path, run: &Path) -> anyhow::Result<()> {
        if !plan.is_file() {
            return Ok(());
        }
        let name = run.file_name().unwrap_or_default().to_string_lossy();
        let path = ShardRecord::plan_path(self.runs_dir, &self.record.night, &name);
        let copied = fs::read(plan).and_then(|text| write_whole(&path, &text));
        copied.with_context(|| format!("copy {} to {}", plan.display(), path.display()))
    }

    fn folder(&self) -> PathBuf {
        self.runs_dir.join(NIGHTS).join(&self.record.night)
    }

    /// The target whose coverage a run uses and adds to. A control has none.
    fn covered_target(&self, run: &CampaignRun) -> Option<String> {
        let scenario = self.agenda.scenario(&run.scenario).filter(|_| run.expect.is_none())?;
        let target = scenario.text("target").unwrap_or(whitewater_target::BUNDLED);
        Some(relative_to_cwd(Path::new(target)).display().to_string())
    }

    fn wanted(&mut self, at: usize) -> RunRequest {
        let run = &self.record.runs[at];
        let plan = run.again.as_ref().and_then(|id| stored_plan(self.runs_dir, id));
        let scenario = self.agenda.scenario(&run.scenario).cloned().unwrap_or_default();
        let mut words = scenario.run_args(plan.is_some());
        words.push(match &plan {
            Some(plan) => format!("--plan={}", plan.display()),
            None => format!("--seed={}", run.seed),
        });
        if run.again.is_none() && self.lean.is_due(&run.scenario) {
            words.push(lean::FLAG.into());
            self.are_lean.insert(at);
        }
        if let Some(target) = self.covered_target(run).filter(|_| run.again.is_none()) {
            match self.coverage.write_for(&target, (&run.scenario, run.seed), &self.folder()) {
                Ok(file) => words.extend(file.map(|it| format!("--covered={}", it.display()))),
                Err(error) => {
                    print_error(&format!("warning: could not pass on the coverage: {error}"))
                }
            }
        }
        let part = Part::Night {
            night: self.record.night.clone(),
            scenario: run.scenario.clone(),
            control: run.expect.as_ref().is_some_and(|expect| expect != "pass"),
        };
        RunRequest {
            arguments: words.into_iter().map(Into::into).collect(),
            time: plan.as_deref().and_then(time_of).unwrap_or(scenario.time()),
            part: Some(part),
            runs_dir: self.runs_dir.to_owned(),
            ..RunRequest::default()
        }
    }

    fn note(&mut self, at: usize, ended: &RunResult) -> anyhow::Result<()> {
        let verdict = ended.verdict().unwrap_or(Verdict::Error);
        let signatures = ended.record.as_ref().map(|it| violation_signatures(&it.analysis));
        let signatures = signatures.unwrap_or_default();
        let known = (self.record.known.as_slice(), self.allowed);
        let run = &self.record.runs[at];
        if run.again.is_none() && ended.failed.is_none() {
            self.lean.add(&run.scenario, self.are_lean.contains(&at), ended.took);
        }
        let exit = run_exit(run, (verdict, ended.code), &signatures, known);
        let needs_headline = verdict != Verdict::Pass || exit != Exit::Pass;
        let scenario = self.agenda.scenario(&run.scenario);
        let repository = scenario.and_then(|scenario| scenario.repository.as_deref());
        let repository = repository.and_then(Checkout::current);
        let chosen = ended.record.as_ref().filter(|_| self.agenda.is_searched(run));
        let noted = CampaignRunResult {
            run: ended.id(),
            chosen_seed: chosen.map(|record| record.seed),
            verdict,
            exit: exit.code(),
            signature: ended.signature(),
            beside: beside(&self.record.known, &self.allowed.today, signatures),
            // A run that found a violation counts as executed, even if it failed afterwards.
            failed: ended.failed.clone().filter(|_| !self.has_found(at, ended)),
            headline: ended.record.as_ref().filter(|_| needs_headline).map(headline),
            took_ms: ended.took.as_millis() as u64,
            commits: match (verdict, &run.expect, &repository) {
                (Verdict::Violation, None, Some(checkout)) => {
                    earlier::since_last_pass(self.earlier, &run.scenario, checkout)
                }
                _ => Vec::new(),
            },
            revision: repository.map(|checkout| checkout.revision),
            examined: None,
        };
        self.record.runs[at].ended = Some(noted);
        if let Some((target, run)) =
            self.covered_target(&self.record.runs[at]).zip(ended.folder.as_ref())
        {
            let campaign = self.folder();
            self.coverage.add_run(&target, run, &campaign).context("store the run's coverage")?;
        }
        let plan = repeated_plan(self.runs_dir, &self.record.runs[at]);
        if let (Some(plan), Some(folder)) = (plan, &ended.folder) {
            self.share_plan(&plan, folder)?;
        }
        ended.folder.iter().try_for_each(|run| share_failures(run, &self.folder()))?;
        self.write()?;
        let line = Night { record: self.record, runs_dir: self.runs_dir, missing: &[] }.line(at);
        print(&format!("{line}\n"));
        Ok(())
    }

    fn write(&self) -> anyhow::Result<()> {
        let written = self.record.write(self.runs_dir);
        written.with_context(|| format!("write the campaign record in {}", self.runs_dir.display()))
    }
}

/// The unknown violations of a run that reports would show as a known failure. They group runs by
/// the check and anomaly of the main violation, so that may be a crash other than the known one.
fn beside(known: &[KnownFailure], today: &str, mut signatures: Vec<String>) -> Vec<String> {
    let class = signatures.first().map(|it| it.split('/').take(2).collect::<Vec<_>>().join("/"));
    let valid = || known.iter().filter(|known| *today <= *known.expires);
    if !class.is_some_and(|class| valid().any(|known| known.is_about(&class))) {
        return Vec::new();
    }
    signatures.retain(|signature| !valid().any(|known| known.covers(signature, today)));
    signatures
}

/// The one-line summary of a run. An undecided run includes its reason, because the verdict alone
/// says little.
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

/// The plan for retrying a failed run: the smallest that still fails, or else the original.
pub(super) fn stored_plan(runs_dir: &Path, run: &str) -> Option<PathBuf> {
    let own = || Some(runs_dir.join(run).join(PLAN)).filter(|path| path.is_file());
    smallest_plan(runs_dir, run).or_else(own)
}

/// The smallest plan found for a run, from its run folder or from its campaign's folder.
fn smallest_plan(runs_dir: &Path, run: &str) -> Option<PathBuf> {
    let campaigns = StoredCampaign::names(runs_dir).into_iter().rev();
    let shared = campaigns.map(|name| ShardRecord::plan_path(runs_dir, &name, run));
    let mut paths = [runs_dir.join(run).join(SHRUNK_PLAN)].into_iter().chain(shared);
    paths.find(|path| path.is_file())
}

/// The smallest plan of an earlier failure, if this run executed it and failed in the same way.
/// Such a run needs no further examination.
fn repeated_plan(runs_dir: &Path, run: &CampaignRun) -> Option<PathBuf> {
    let (then, now) = (run.again_signature.as_ref()?, run.ended.as_ref()?.signature.as_ref()?);
    run.again.as_ref().filter(|_| then == now).and_then(|again| smallest_plan(runs_dir, again))
}

fn time_of(plan: &Path) -> Option<Duration> {
    let text = fs::read(plan).ok()?;
    let plan: PlanOutline = serde_json::from_slice(&text).ok()?;
    Some(Duration::from_millis(plan.time_ms))
}

/// Reports the campaign's result and returns its exit status.
fn report_result(record: &ShardRecord, runs_dir: &Path) -> anyhow::Result<Exit> {
    let (exit, missing) = campaign_exit(&record.runs);
    report_campaign(record, runs_dir, &missing)?;
    whitewater_reports::write_index(runs_dir).context("write the index")?;
    print(&format!("\n  index  {}\n", relative_to_cwd(&runs_dir.join(INDEX)).display()));
    Ok(exit)
}

/// Reports the result of a campaign, or of all its shards, to the terminal, summary files and CI.
/// `missing` lists the gaps that prevent a pass.
pub(crate) fn report_campaign(
    record: &ShardRecord,
    runs_dir: &Path,
    missing: &[String],
) -> anyhow::Result<()> {
    let report = Night { record, runs_dir, missing };
    let mut coverage = CoverageByTarget::read(runs_dir).describe();
    coverage.extend(line_coverage_summary(runs_dir).map(|it| format!("\n{it}\n")));
    let summary = report.summary() + &coverage;
    print(&(report.terminal() + &coverage));
    let files =
        [(record.summary_path(runs_dir), &summary), (record.junit_path(runs_dir), &report.junit())];
    for (path, text) in files {
        write_whole(&path, text.as_bytes()).with_context(|| format!("write {}", path.display()))?;
    }
    let github = Github::from_environment();
    if let Err(error) = github.add(&summary) {
        print_error(&format!("warning: could not write the step summary: {error}"));
    }
    print_raw(&github.annotations(&report.marks()));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resumed_campaign_keeps_its_original_flags() {
        let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        let begun = words("--profile quick --seeds 2 --time 10s --resume");
        let of = |now: &str| {
            let it = resumed_arguments(&begun, words(now)).unwrap();
            (it.of.profile, it.seeds, it.time, it.resume)
        };
        let time = Some(Duration::from_secs(10));
        assert_eq!(of("--resume"), ("quick".into(), Some(2), time, true));
        assert_eq!(of("--resume --seeds 3"), ("quick".into(), Some(3), time, true));
        assert!(resumed_arguments(&words("--gone"), Vec::new()).is_err());
    }

    /// A CI cache keeps campaign records but not run folders.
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
        let shared = put(ShardRecord::plan_path(root.path(), "yesterday", "r"));
        assert_eq!(stored_plan(root.path(), "r"), Some(shared));
        let shrunk = put(root.path().join("r").join(SHRUNK_PLAN));
        assert_eq!(stored_plan(root.path(), "r"), Some(shrunk));
    }

    #[test]
    fn only_the_same_failure_counts_as_examined() {
        let root = tempfile::tempdir().unwrap();
        let plan = ShardRecord::plan_path(root.path(), "yesterday", "r");
        fs::create_dir_all(plan.parent().unwrap()).unwrap();
        fs::write(&plan, "{}").unwrap();
        let looked = |signature: Option<&str>| {
            let signature = signature.map(str::to_owned);
            let ended = CampaignRunResult { signature, ..CampaignRunResult::default() };
            let again = CampaignRun {
                again: Some("r".into()),
                again_signature: Some("a/b".into()),
                ended: Some(ended),
                ..CampaignRun::default()
            };
            repeated_plan(root.path(), &again)
        };
        assert_eq!(looked(Some("a/b")), Some(plan));
        assert_eq!(looked(Some("c/d")), None, "a different failure has not been examined");
        assert_eq!(looked(None), None, "the run passed");
    }
}
