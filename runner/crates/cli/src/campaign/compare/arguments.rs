//! The flags of `compare`.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::PossibleValuesParser;
use clap::{Arg, Args, Command};
use whitewater_checker::store::run_folder::comparison::Measure;

use crate::campaign::executor::{Executor, Jobs, Origin};
use crate::console::flags::{
    ExplicitFlags, Flag, PLAN_FLAGS, RunArguments, StoreArguments, duration,
};

#[derive(Debug, Args)]
#[command(after_help = COMPARE_HELP, args = flags_of_run())]
pub(crate) struct CompareArguments {
    #[command(flatten)]
    pub(super) given: ExplicitFlags,
    /// The baseline: a server executable or script, or a git revision, which is built once and cached [default with
    /// --failure: the build that failed]
    #[arg(
        long,
        required_unless_present = "failure",
        value_name = "PATH|REVISION",
        help_heading = "Builds"
    )]
    pub(super) a: Option<String>,
    /// The candidate, given in the same way [default with --failure: the working tree]
    #[arg(
        long,
        required_unless_present = "failure",
        value_name = "PATH|REVISION",
        help_heading = "Builds"
    )]
    pub(super) b: Option<String>,
    /// Test only whether B fixes this failure: a run with a violation, or a reproducer. That decides the
    /// faults, the load and the number of runs, so their flags are refused
    #[arg(long, value_name = "RUN|FILE", conflicts_with_all = &PLAN_FLAGS[1..], conflicts_with_all = NOT_WITH_FAILURE, help_heading = "One failure")]
    pub(super) failure: Option<String>,
    /// The violation to test, if the run has several [default: the one that its report leads with]
    #[arg(long, requires = "failure", help_heading = "One failure")]
    pub(super) signature: Option<String>,
    /// Find the first commit with this failure, between the good revision A and the bad revision B [default B: HEAD]
    #[arg(long, requires_all = ["failure", "a"], conflicts_with_all = ["a_server_arg", "b_server_arg"], help_heading = "One failure")]
    pub(super) bisect: bool,
    /// Length of each run's fault phase. Runs start with an extra 5 s without faults
    #[arg(long, default_value = "20s", value_parser = duration, value_name = "DURATION", help_heading = "Faults")]
    pub(super) time: Duration,
    /// Number of pairs of runs. Both builds execute each plan. Without this flag, a deterministic comparison runs up to 50,
    /// and stops when it knows
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1000), value_name = "N", help_heading = "Comparison")]
    pub(super) runs: u32,
    /// Do not start a run that would end after this time. Build time does not count
    #[arg(long, default_value = "30m", value_parser = duration, value_name = "DURATION", help_heading = "Comparison")]
    pub(super) time_budget: Duration,
    /// Tolerated change in throughput, median latency and availability. For p99 latency and
    /// failover time, the margin is three times as large. The margins of --deterministic are multiples of it
    #[arg(long, default_value = "10%", value_parser = percent, value_name = "PERCENT", help_heading = "Comparison")]
    pub(super) margin: f64,
    /// Test a rolling upgrade from A to B and back. Each run starts on A and restarts the nodes one
    /// by one with the other build, under load and faults. etcd is not downgraded to an older minor
    /// version
    #[arg(long, conflicts_with_all = ["a_server_arg", "b_server_arg"], help_heading = "Builds")]
    pub(super) rolling: bool,
    /// Use deterministic runs, which suit a busy machine. They compare counts and virtual times, show which changed lines were
    /// reached, aim at those, and try the stored failures in --runs-dir first
    #[arg(long, conflicts_with_all = ["measures", "rolling"], help_heading = "Comparison")]
    pub(super) deterministic: bool,
    /// The change from A to B as a unified diff, if they are not git revisions
    #[arg(long, value_name = "FILE", requires = "deterministic", help_heading = "Comparison")]
    pub(super) diff: Option<PathBuf>,
    /// Metrics to compare in addition to violations, separated by commas [default: all]
    #[arg(long, value_delimiter = ',', value_parser = PossibleValuesParser::new(Measure::ALL.map(Measure::name)), value_name = "MEASURES", help_heading = "Comparison")]
    pub(super) measures: Vec<String>,
    /// Pass an argument only to A's servers. Can be repeated
    #[arg(long, value_name = "ARGUMENT", allow_hyphen_values = true, help_heading = "Builds")]
    pub(super) a_server_arg: Vec<String>,
    /// Pass an argument only to B's servers, as in --b-server-arg=--read-mode=lease. Can be
    /// repeated
    #[arg(long, value_name = "ARGUMENT", allow_hyphen_values = true, help_heading = "Builds")]
    pub(super) b_server_arg: Vec<String>,
    /// Seed of the first plan; later plans use the following seeds [default: a random seed, which
    /// is printed]
    #[arg(long, value_name = "N", help_heading = "Faults")]
    pub(super) seed: Option<u64>,
    /// Execute this plan in every run instead of generating plans
    #[arg(long, value_name = "FILE", conflicts_with_all = PLAN_FLAGS, help_heading = "Faults")]
    pub(super) plan: Option<PathBuf>,
    /// Count the finished runs of the same command, which was interrupted or ran out of time
    #[arg(long, help_heading = "Comparison")]
    pub(super) resume: bool,
    #[command(flatten, next_help_heading = "Comparison")]
    pub(super) jobs: Jobs,
    #[command(flatten, next_help_heading = "Output")]
    pub(super) store: StoreArguments,
    /// Print only the result
    #[arg(long, short, help_heading = "Output")]
    pub(super) quiet: bool,
    /// Print the result as one line of JSON, with the content of compare.json
    #[arg(long, help_heading = "Output")]
    pub(super) json: bool,
}

/// A reproducer decides these, and all of [`PLAN_FLAGS`] but the seed.
const NOT_WITH_FAILURE: [&str; 7] =
    ["runs", "margin", "rolling", "diff", "measures", "plan", "line_coverage_path"];

/// The flags that a run needs in addition to its plan.
pub(super) const SETUP: [&str; 10] = [
    "fail_fast",
    "known",
    "target",
    "etcd_reads",
    "server_arg",
    "tier",
    "address_block",
    "port",
    "check_budget",
    "line_coverage_path",
];

/// The flags of `run` that this command also accepts and forwards.
fn flags_of_run() -> Vec<Arg> {
    let is_taken = |key: &str| {
        SETUP.contains(&key) || PLAN_FLAGS.contains(&key) && !["seed", "time"].contains(&key)
    };
    let run = RunArguments::augment_args(Command::new("run"));
    let taken = run.get_arguments().filter(|flag| is_taken(flag.get_id().as_str())).cloned();
    taken
        .map(
            |it| {
                if it.get_id() == "line_coverage_path" { it.requires("deterministic") } else { it }
            },
        )
        .collect()
}

const COMPARE_HELP: &str = "\
Exit codes:
  0  B is the same as A, or better
  1  B has a violation and A does not
  3  Undecided, or A has a violation
  5  B is worse than A by more than the margin in some metric

With --failure:
  0  Fixed, or with --bisect, the first bad commit was found
  1  Not fixed: B fails in the same way, or in another way
  3  Undecided; the message says what would decide it

Examples:
  # Does the working tree fix the latest failure?
  whitewater compare --failure last-failed
  # Which commit since v1.2 introduced it?
  whitewater compare --failure last-failed --bisect --a v1.2
  # Two revisions of the bundled server
  whitewater compare --a main --b HEAD
  # Two executables, including their maximum throughput
  whitewater compare --a old/server --b new/server --rate 0
  # A pull request: what became worse, and which changed lines does no run reach?
  whitewater compare --target store.toml --a main --b HEAD --deterministic
  # Two releases of etcd
  whitewater compare --target etcd --a PATH/etcd --b etcd
  # A rolling upgrade and downgrade under load
  whitewater compare --a main --b HEAD --rolling";

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected a percentage above 0% and below 100%, such as 10%")]
struct InvalidPercentage;

/// Parses a percentage such as `10%` or `2.5%` into a fraction.
fn percent(text: &str) -> Result<f64, InvalidPercentage> {
    let number = text.strip_suffix('%').and_then(|number| number.trim().parse::<f64>().ok());
    number
        .filter(|number| *number > 0.0 && *number < 100.0)
        .map(|number| number / 100.0)
        .ok_or(InvalidPercentage)
}

impl CompareArguments {
    /// An executor with the journal of this command. A resumed command may have another budget.
    pub(super) fn executor(&self) -> anyhow::Result<(Executor, Origin)> {
        let is_defining =
            |key: &str| !["resume", "time_budget", "jobs", "quiet", "json"].contains(&key);
        let words = self.given.to_args(&Flag::all::<Self>(), is_defining);
        let mut executor = Executor::new(self.jobs, self.quiet)?;
        let origin = executor.keep_journal(
            &self.store.runs_dir,
            &words,
            Origin::new(self.seed),
            self.resume,
        )?;
        Ok((executor, origin))
    }

    /// The flags for generating plans. They include both sides' server arguments, so that no plan
    /// relies on a default that either side overrides.
    pub(super) fn drawn_from(&self) -> ExplicitFlags {
        let mut given = self.given.clone();
        given.set("time", format!("{}ms", self.time.as_millis()));
        given.add("server_arg", self.a_server_arg.iter().chain(&self.b_server_arg));
        given
    }
}
