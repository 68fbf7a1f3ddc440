//! `whitewater mutation-test` (alias `power`) and `whitewater mutants`: measure how often and how
//! quickly runs detect each mutant. Positive and negative controls validate the measurement.
//!
//! `mutation-test` keeps a journal, so an interrupted measurement can be resumed.

pub(crate) mod detection;
mod measurement;
mod results;
mod subject;
#[cfg(test)]
mod tests;

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use whitewater_server::AnyMutant;
use whitewater_server::mutants::UnknownMutant;
use whitewater_target::{BLACK_BOX, BUNDLED};

use crate::campaign::executor::Jobs;
use crate::console::exit::{Exit, usage};
use crate::console::flags::seeds;
use crate::console::flags::{CANARY, StoreArguments, duration};

use measurement::Measurement;
use subject::Subject;

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct MutationTestArguments {
    /// Mutants and controls to test, separated by commas. The controls are `none` (the correct
    /// server) and `canary` (the checker is forced to report a violation) [default: all, unless
    /// --builds is given]
    #[arg(long, value_delimiter = ',', value_parser = mutant, value_name = "all|NAMES", help_heading = "Subjects")]
    mutants: Vec<String>,
    /// Number of real runs per mutant, with seeds starting at 1
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=1000), value_name = "N", help_heading = "Runs")]
    runs: u64,
    /// Length of each run's fault phase
    #[arg(long, default_value = "60s", value_parser = duration, value_name = "DURATION", help_heading = "Runs")]
    time: Duration,
    /// Whether to use real clusters, the simulator, or both
    #[arg(long, value_enum, default_value = "real", help_heading = "Runs")]
    layer: Layer,
    /// Seeds for the simulator
    #[arg(long, default_value = "1..100", value_parser = seeds, value_name = "A..B", help_heading = "Runs")]
    seeds: RangeInclusive<u64>,
    /// Use the workload and faults that expose each bug, instead of the defaults of `run`. A few
    /// mutants have their own plan, which ignores --time
    #[arg(long, help_heading = "Runs")]
    aimed: bool,
    /// Server to test, as for `run --target`
    #[arg(long, default_value = BUNDLED, value_name = "NAME", help_heading = "Subjects")]
    target: String,
    /// Named builds of the target's server to test. The build named `good` must have no violations
    #[arg(long, value_delimiter = ',', value_parser = build, value_name = "good=PATH,bad=PATH", help_heading = "Subjects")]
    builds: Vec<(String, PathBuf)>,
    #[command(flatten, next_help_heading = "Runs")]
    jobs: Jobs,
    #[command(flatten, next_help_heading = "Output")]
    store: StoreArguments,
    #[command(flatten)]
    output: OutputFormat,
}

/// The output format. The default is plain text.
#[derive(Clone, Copy, Debug, Args)]
struct OutputFormat {
    /// Print a Markdown table
    #[arg(long, help_heading = "Output")]
    markdown: bool,
    /// Print one JSON object per line
    #[arg(long, conflicts_with = "markdown", help_heading = "Output")]
    json: bool,
}

const EXAMPLES: &str = "\
`3 of 5 (23-88 %), 12.1 s` means: detected in 3 of 5 runs, with a 95%
confidence interval of 23-88%, after a median of 12.1 s.

To resume an interrupted measurement, run the same command again.
`power` is an alias of this command.

Exit codes:
  0  The measurement is complete
  1  A control failed
  4  A run could not be executed; repeat the command to retry it

Examples:
  # Every mutant, with the defaults of `run` (takes hours)
  whitewater mutation-test
  # One mutant and both controls
  whitewater mutation-test --mutants no-dedupe,none,canary --runs 2
  # Every mutant, tested like a third-party server
  whitewater mutation-test --target black-box --runs 3
  # Real and simulated runs, as a Markdown table
  whitewater mutation-test --layer both --markdown
  # A good and a bad release of etcd
  whitewater mutation-test --target etcd --builds good=etcd-3.4.23,bad=etcd-3.5.1";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Layer {
    Real,
    Sim,
    Both,
}

const ALL: &str = "all";
/// The negative control: the unmodified server.
const NONE: &str = "none";
/// The name of the build that must have no violations.
const GOOD: &str = "good";

#[derive(Debug, thiserror::Error)]
#[error("{0}; also accepted: {ALL}, {NONE}, {CANARY}")]
struct UnknownSubject(UnknownMutant);

fn mutant(name: &str) -> Result<String, UnknownSubject> {
    match name.parse::<AnyMutant>() {
        Err(error) if ![ALL, NONE, CANARY].contains(&name) => Err(UnknownSubject(error)),
        _ => Ok(name.to_owned()),
    }
}

#[derive(Debug, thiserror::Error)]
#[error("expected a name and an executable, such as good=./server")]
struct InvalidBuild;

fn build(text: &str) -> Result<(String, PathBuf), InvalidBuild> {
    let parts = text.split_once('=').filter(|(name, path)| !name.is_empty() && !path.is_empty());
    let (name, path) = parts.ok_or(InvalidBuild)?;
    Ok((name.to_owned(), path.into()))
}

pub(crate) fn run(arguments: &MutationTestArguments) -> anyhow::Result<Exit> {
    let MutationTestArguments { layer, target, time, .. } = arguments;
    if *layer != Layer::Real && (target != BUNDLED || !arguments.builds.is_empty()) {
        return Err(usage(
            "--layer: only the bundled server can be simulated; use `--layer real` for other \
             servers",
        ));
    }
    let measurement = Measurement {
        simulated: (*layer != Layer::Real).then(|| (arguments.seeds.clone(), *time)),
        real: (*layer != Layer::Sim).then_some((1..=arguments.runs, *time)),
        is_aimed: arguments.aimed,
        // Stop each run as soon as a violation is certain.
        words: vec![format!("--target={target}"), "--fail-fast".into()],
        is_resumable: true,
        runs_dir: arguments.store.runs_dir.clone(),
        threads: 0,
        jobs: arguments.jobs,
    };
    measurement.measure(&arguments.subjects(), arguments.output)
}

#[derive(Debug, Args)]
#[command(after_help = MUTANTS_EXAMPLES)]
pub(crate) struct MutantsArguments {
    /// Simulate each mutant with these seeds and report the detection rate. By default, mutants are
    /// only listed
    #[arg(long, value_name = "A..B", value_parser = seeds)]
    seeds: Option<RangeInclusive<u64>>,
    /// Length of each seed's fault phase, in simulated time
    #[arg(long, default_value = "60s", value_parser = duration, value_name = "DURATION")]
    time: Duration,
    /// Run a real cluster of each mutant with these seeds, one at a time, using the workload and
    /// faults that expose its bug
    #[arg(long, value_name = "A..B", value_parser = seeds)]
    real: Option<RangeInclusive<u64>>,
    /// Length of each real run's fault phase
    #[arg(long, default_value = "40s", value_parser = duration, value_name = "DURATION")]
    real_time: Duration,
    /// Only these mutants, separated by commas
    #[arg(long, value_delimiter = ',', value_name = "NAMES")]
    only: Vec<AnyMutant>,
    #[command(flatten, next_help_heading = "Output")]
    store: StoreArguments,
    /// Number of worker threads, or 0 for one per core
    #[arg(long, default_value_t = 0, value_name = "N")]
    threads: usize,
    #[command(flatten)]
    output: OutputFormat,
}

const MUTANTS_EXAMPLES: &str = "\
Examples:
  # List the mutants and their bugs
  whitewater mutants
  # Measure which ones the simulator detects, and how quickly
  whitewater mutants --seeds 1..100
  # Test one mutant on real clusters
  whitewater mutants --real 1..2 --only no-dedupe
  # Both, as a Markdown table
  whitewater mutants --seeds 1..100 --real 1..2 --markdown";

/// Lists the mutants, and optionally tests each with the workload and faults that expose it.
pub(crate) fn mutants(arguments: &MutantsArguments) -> anyhow::Result<Exit> {
    let only = &arguments.only;
    let measurement = Measurement {
        simulated: arguments.seeds.clone().map(|seeds| (seeds, arguments.time)),
        real: arguments.real.clone().map(|seeds| (seeds, arguments.real_time)),
        is_aimed: true,
        words: Vec::new(),
        is_resumable: false,
        runs_dir: arguments.store.runs_dir.clone(),
        threads: arguments.threads,
        jobs: Jobs::default(),
    };
    let mutants = AnyMutant::all().filter(|mutant| only.is_empty() || only.contains(mutant));
    measurement.measure(&mutants.map(Subject::from_mutant).collect::<Vec<_>>(), arguments.output)
}

impl MutationTestArguments {
    fn subjects(&self) -> Vec<Subject> {
        let is_all = self.mutants.iter().any(|name| name == ALL)
            || self.mutants.is_empty() && self.builds.is_empty();
        let controls = [
            Subject::new(NONE, "control: no bug, so no violation may be found", Some(false)),
            Subject::new(
                CANARY,
                "control: the checker is forced to report a violation",
                Some(true),
            ),
        ];
        // Only the bundled server has mutants.
        let mutants =
            AnyMutant::all().filter(|_| !is_all || [BUNDLED, BLACK_BOX].contains(&&*self.target));
        let all = mutants.map(Subject::from_mutant).chain(controls.clone());
        let named = all.filter(|it| is_all || self.mutants.contains(&it.name));
        let builds = self.builds.iter().map(|(name, path)| {
            let subject = match name == GOOD {
                true => controls[0].clone(),
                false => Subject::new(name, "a build with a bug", None),
            };
            Subject { name: name.clone(), program: Some(path.clone()), ..subject }
        });
        named.chain(builds).collect()
    }
}
