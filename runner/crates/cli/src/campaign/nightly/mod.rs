//! `whitewater nightly`: runs the campaign that whitewater.toml describes and reports the result.
//!
//! Each result is saved immediately in the campaign's record, so a killed campaign loses only the runs
//! in progress. It resumes from that record, and needs no journal.

pub(crate) mod config;
mod coverage;
mod driver;
pub(crate) mod earlier;
mod examination;
mod lean;
pub(crate) mod plan;
mod real_time;
mod regressions;
pub(crate) mod shard;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use clap::{Args, FromArgMatches};
use whitewater_checker::store::run_folder::night::{SCHEMA_VERSION, Shard, ShardRecord, shards};
use whitewater_checker::store::run_folder::{INDEX, write_whole};
use whitewater_engine::error as error_message;
use whitewater_engine::machine::environment::{self, cores};
use whitewater_engine::run::relative_to_cwd;
use whitewater_engine::store::Store;
use whitewater_history::internal::SharedSort;
use whitewater_reports::Night;
use whitewater_reports::internal::{RETIRED, line_coverage_summary};

use crate::campaign::configuration::{Configuration, Profile, Scenario};
use crate::campaign::executor::Jobs;
use crate::campaign::nightly::config::ProfileArguments;
use crate::campaign::nightly::coverage::CoverageByTarget;
use crate::campaign::nightly::plan::{
    CampaignPlan, Failure, KnownFailurePolicy, campaign_exit, controls, lock,
};
use crate::campaign::nightly::regressions::{find_shared, stored_reproducer};
use crate::console::ci::Github;
use crate::console::exit::{Exit, SetupError, usage};
use crate::console::flags::{StoreArguments, duration};
use crate::console::invocation::current_command;
use crate::console::progress::{print, print_error, print_raw};
use crate::console::run_options as run;
use driver::drive;
pub(super) use driver::stored_plan;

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
    let jobs = Jobs { jobs: arguments.jobs.jobs.or(profile.jobs) };
    let scenarios = scenarios(&configuration, &profile, arguments, jobs)?;
    let _held = lock(store.root(), &name, this)?;
    // Read the record again, because the previous holder of the lock may have updated it.
    let stored = match stored {
        Some(_) => ShardRecord::read(&ShardRecord::path(store.root(), &name, this))?,
        None => None,
    };
    let agenda = CampaignPlan {
        name,
        shard: this,
        committed: regressions::committed(&configuration.file, &scenarios)?,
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
    jobs: Jobs,
) -> anyhow::Result<Vec<Scenario>> {
    let time = arguments.time.map(|time| ("time", run::format_duration(time)));
    let server = arguments.server.as_ref().map(|server| ("server", server.display().to_string()));
    let flags = time.into_iter().chain(server).collect();
    let variable = |name: &str| std::env::var(name).ok();
    let mut scenarios = configuration.scenarios(profile, &flags, &variable)?;
    // This comes before the fallback. Jobs that were meant for deterministic runs are reduced, not refused.
    if !scenarios.iter().any(Scenario::is_deterministic) {
        jobs.check_for_real_time(cores())?;
    }
    scenarios.iter_mut().for_each(real_time::adapt);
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
        killed.order_by(|one, other| other.started_at.cmp(&one.started_at));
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
    let fate = |run: &str| earlier::Fate {
        has_reproducer: stored_reproducer(store.root(), run).is_some(),
        is_retired: find_shared(store.root(), run, RETIRED).is_some(),
    };
    let campaigns = earlier::campaigns(store.root(), &agenda.name);
    let mut failures =
        earlier::failures(&earlier::runs(store), &campaigns, &names, agenda.shard, fate);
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
}
