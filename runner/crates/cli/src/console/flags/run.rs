//! The flags of `run`.

use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use clap::builder::{PossibleValue, PossibleValuesParser, Resettable};
use clap::{ArgMatches, Args, Command, FromArgMatches};
use whitewater_checker::internal::StartedBy;
use whitewater_checker::store::objectives::Objective;
use whitewater_checker::store::run_folder::Part;
use whitewater_engine::run::{ANY, CANARY, KeepData, RunOptions};
use whitewater_history::txn::Level;
use whitewater_processes::{Block, PORT_DEFAULT};
use whitewater_schedule::cluster::tier::Tier;
use whitewater_schedule::plan::for_target::{NO_FAULTS, PlanOptions};
use whitewater_schedule::plan::{CLIENTS_MAX, KEYS_MAX, NODES_MAX};
use whitewater_schedule::timing::{DurationError, parse_duration as duration};
use whitewater_schedule::{nemesis, workload};
use whitewater_server::AnyMutant;
use whitewater_target::choices::NODES;
use whitewater_target::{BUNDLED, EtcdReads};

use super::StoreArguments;
use super::explicit::{ExplicitFlags, Flag};
use crate::console::exit::Expectation;
use crate::console::progress::Verbosity;

#[derive(Clone, Debug, Args)]
#[command(after_help = RUN_EXAMPLES)]
pub(crate) struct RunArguments {
    #[command(flatten)]
    pub(crate) given: ExplicitFlags,
    /// Whether the seed may choose a size that the target has not listed. The caller must handle a target that rejects it.
    #[arg(skip)]
    pub(crate) tries_sizes: bool,
    /// Number of nodes in the cluster. Without it, the seed chooses 3 to 5, or one of the sizes that the target lists
    #[arg(long, env = "WHITEWATER_NODES", default_value_t = 5, hide_default_value = true, value_parser = clap::value_parser!(u32).range(1..=NODES_MAX as i64), help_heading = "Cluster")]
    pub(crate) nodes: u32,
    /// Length of the fault phase, such as 20s or 5m
    #[arg(long, env = "WHITEWATER_TIME", default_value = "60s", value_parser = duration, value_name = "DURATION", help_heading = "Faults")]
    pub(crate) time: Duration,
    /// Seed for all random choices [default: a random seed, which is printed]
    #[arg(long, env = "WHITEWATER_SEED", value_name = "N", help_heading = "Faults")]
    pub(crate) seed: Option<u64>,
    /// Run one thread at a time on a virtual clock, so that the seed repeats the whole run exactly.
    /// This lowers the default --rate to 200
    #[arg(long, env = "WHITEWATER_DETERMINISTIC", help_heading = "Faults")]
    pub(crate) deterministic: bool,
    /// Spend less CPU on each fault: little load, often three nodes, and one required failover. Most runs of a campaign are lean
    #[arg(long, conflicts_with_all = ["program", "slo"], help_heading = "Faults")]
    pub(crate) lean: bool,
    /// Like --covered, with the total of this target's runs in --runs-dir
    #[arg(long, conflicts_with = "plan", help_heading = "Faults")]
    pub(crate) search: bool,
    /// Prefer the fault sequences and durability steps that this coverage.json of an earlier run lacks
    #[arg(long, conflicts_with = "plan", value_name = "FILE", help_heading = "Faults")]
    pub(crate) covered: Option<PathBuf>,
    /// Client workload. Several workloads, separated by commas, divide the keys among them
    /// [default: register, with append or counter if the target has such a request;
    /// elections if it has no client]
    #[arg(long, env = "WHITEWATER_WORKLOAD", value_delimiter = ',', value_parser = PossibleValuesParser::new(workload::catalogue::names()), help_heading = "Workload")]
    pub(crate) workload: Vec<String>,
    /// Isolation level to check for with --workload txn, such as serializable or snapshot-isolation
    /// [default: the level that the target guarantees]
    #[arg(long, value_parser = PossibleValuesParser::new(Level::ALL.iter().map(|it| it.name())), hide_possible_values = true, value_name = "LEVEL", help_heading = "Workload")]
    pub(crate) consistency: Option<String>,
    /// Fault families to inject, separated by commas, or `none`. `membership`, `transfer` and `custom`
    /// need requests in the target file [default: kill,pause,partition plus every extra family that
    /// the target supports and claims to survive]
    #[arg(long, env = "WHITEWATER_FAULTS", value_delimiter = ',', value_parser = PossibleValuesParser::new(fault_names()), value_name = "FAMILIES", help_heading = "Faults")]
    pub(crate) faults: Vec<String>,
    /// Inject the faults of this program (see docs/programs.md) instead of generated ones. The fault
    /// phase ends with it, unless a longer --time is given
    #[arg(long, conflicts_with_all = ["search", "covered"], value_name = "FILE", help_heading = "Faults")]
    pub(crate) program: Option<PathBuf>,
    /// Number of concurrent clients. Every second client is pinned to one node
    #[arg(long, env = "WHITEWATER_CLIENTS", default_value_t = 10, default_value_if("lean", "true", "4"), value_parser = clap::value_parser!(u32).range(1..=CLIENTS_MAX as i64), help_heading = "Workload")]
    pub(crate) clients: u32,
    /// Number of keys in use at a time. Each key is replaced after a few hundred operations
    #[arg(long, env = "WHITEWATER_KEYS", default_value_t = 20, default_value_if("lean", "true", "6"), value_parser = clap::value_parser!(u32).range(1..=KEYS_MAX as i64), help_heading = "Workload")]
    pub(crate) keys: u32,
    /// Total operations per second, or 0 for no limit. Some sequences add 3 times as many writes for about a second, and a
    /// flood 20 times more
    #[arg(
        long,
        env = "WHITEWATER_RATE",
        default_value_t = 1000,
        default_value_if("lean", "true", "60"),
        default_value_if("deterministic", "true", DETERMINISTIC_RATE),
        value_name = "N",
        help_heading = "Workload"
    )]
    pub(crate) rate: u32,
    /// Make nodes take a snapshot and compact the log every N entries. A small N forces snapshot
    /// transfers to lagging nodes. Without it, the seed chooses
    #[arg(long, env = "WHITEWATER_SNAPSHOT_ENTRIES", value_parser = clap::value_parser!(u64).range(1..), value_name = "N", help_heading = "Cluster")]
    pub(crate) snapshot_entries: Option<u64>,
    /// Fix a setting that the seed would choose: cold_keys, value_bytes, or one under `[choices]` in the
    /// target file. Can be repeated
    #[arg(long, value_parser = choice, value_name = "NAME=VALUE", help_heading = "Cluster")]
    pub(crate) choice: Vec<(String, String)>,
    /// Timeout for one operation, after which its outcome is unknown
    #[arg(long, env = "WHITEWATER_OPERATION_DEADLINE", default_value = "1s", value_parser = duration, value_name = "DURATION", help_heading = "Workload")]
    pub(crate) operation_deadline: Duration,
    /// Run a mutant (the bundled server with a deliberate bug) as a positive control; see
    /// `whitewater mutants`. `canary` makes the checker itself report a violation
    #[arg(long, env = "WHITEWATER_MUTANT", value_parser = PossibleValuesParser::new(mutant_names()), hide_possible_values = true, value_name = "NAME", help_heading = "Cluster")]
    pub(crate) mutant: Option<String>,
    /// Server executable to test, instead of the target's default
    #[arg(long, env = "WHITEWATER_SERVER", value_name = "PATH", help_heading = "Cluster")]
    pub(crate) server: Option<PathBuf>,
    /// A second server build. `swap` faults restart nodes with it, so that two versions run side by
    /// side
    #[arg(long, env = "WHITEWATER_OTHER_SERVER", value_name = "PATH", help_heading = "Cluster")]
    pub(crate) other_server: Option<PathBuf>,
    /// Pass an argument to every server, as in --server-arg=--read-mode=lease. Can be repeated
    #[arg(long, value_name = "ARGUMENT", allow_hyphen_values = true, help_heading = "Cluster")]
    pub(crate) server_arg: Vec<String>,
    /// Server to test: bundled, black-box (the bundled server without its instrumentation), etcd,
    /// consul, zookeeper, nats, pysyncobj, ovsdb, redis, postgres, mariadb, minimal, or the path of
    /// a target file (FILE.toml)
    #[arg(long, env = "WHITEWATER_TARGET", default_value = BUNDLED, value_name = "NAME", help_heading = "Cluster")]
    pub(crate) target: String,
    /// Read mode of the etcd client, overriding the target file. `serializable` allows stale reads,
    /// so expect a violation
    #[arg(long, value_parser = PossibleValuesParser::new(EtcdReads::NAMES), value_name = "READS", help_heading = "Workload")]
    pub(crate) etcd_reads: Option<String>,
    /// Execute a stored plan (a run's plan.json) instead of generating one
    #[arg(long, value_name = "FILE", conflicts_with_all = PLAN_FLAGS, help_heading = "Faults")]
    pub(crate) plan: Option<PathBuf>,
    /// Run this reproducer, which `shrink` writes, with as many seeds as its rate requires. --seed is the first one
    #[arg(long, value_name = "FILE", conflicts_with_all = &PLAN_FLAGS[1..], conflicts_with_all = NOT_WITH_REPRODUCER, help_heading = "Faults")]
    pub(crate) reproducer: Option<PathBuf>,
    /// Number of parallel runs of a reproducer [default: one deterministic run on each core, or a single run in real time]
    #[arg(long, requires = "reproducer", value_parser = clap::value_parser!(u32).range(1..), value_name = "N", help_heading = "Faults")]
    pub(crate) jobs: Option<u32>,
    #[command(flatten, next_help_heading = "Output")]
    pub(crate) store: StoreArguments,
    /// When to keep the nodes' data folders
    #[arg(
        long,
        env = "WHITEWATER_KEEP_DATA",
        default_value = "failed",
        value_name = "WHEN",
        help_heading = "Output"
    )]
    pub(crate) keep_data: KeepData,
    /// Record the inputs and outputs of each node's Raft core, and replay them under the paper's
    /// rules after the run (bundled server only)
    #[arg(long, env = "WHITEWATER_JOURNAL", help_heading = "Checking")]
    pub(crate) journal: bool,
    /// Record which source lines of the server are reached. This needs --deterministic, and a Go program or one with
    /// DWARF line tables
    #[arg(long, help_heading = "Checking")]
    pub(crate) line_coverage: bool,
    /// Like --line-coverage, for the source files whose path contains TEXT. Can be repeated [default: the server's own
    /// code and its Raft library]
    #[arg(long, value_name = "TEXT", help_heading = "Checking")]
    pub(crate) line_coverage_path: Vec<String>,
    /// First three octets of the nodes' loopback addresses, such as 127.7.1 [default: a free block]
    #[arg(
        long,
        env = "WHITEWATER_ADDRESS_BLOCK",
        value_name = "127.X.Y",
        help_heading = "Network"
    )]
    pub(crate) address_block: Option<Block>,
    /// First port for the nodes. If it is taken, higher ports are used, unless --address-block is given
    #[arg(long, env = "WHITEWATER_PORT", default_value_t = PORT_DEFAULT, value_parser = clap::value_parser!(u16).range(1..), help_heading = "Network")]
    pub(crate) port: u16,
    /// How to intercept traffic between nodes for network faults
    #[arg(
        long,
        env = "WHITEWATER_TIER",
        value_enum,
        default_value = "auto",
        help_heading = "Network"
    )]
    pub(crate) tier: Tier,
    /// Time limit for the checker
    #[arg(long, env = "WHITEWATER_CHECK_BUDGET", default_value = "60s", value_parser = duration, value_name = "DURATION", help_heading = "Checking")]
    pub(crate) check_budget: Duration,
    /// Service-level objective that the run must meet, such as 'failover_p95<3s' or 'served>=99%'.
    /// A miss does not change the verdict, but a pass exits with code 5. Can be repeated
    #[arg(
        long,
        env = "WHITEWATER_SLO",
        value_delimiter = ',',
        value_name = "OBJECTIVE",
        help_heading = "Checking"
    )]
    pub(crate) slo: Vec<Objective>,
    /// Report violations with this SIGNATURE, or with one that continues it after a `/`, as known. They then do
    /// not fail the run. With SIGNATURE=REASON, the report shows the reason. Can be repeated
    #[arg(long, value_parser = known_signature, value_name = "SIGNATURE", help_heading = "Checking")]
    pub(crate) known: Vec<String>,
    /// Stop as soon as a violation is certain, or only for the violation with this SIGNATURE.
    /// Checks that need the whole run (recovery, final states) never stop it early
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = ANY, value_parser = signature, value_name = "SIGNATURE", help_heading = "Checking")]
    pub(crate) fail_fast: Option<String>,
    /// After a violation, search this long for a smaller plan that reproduces it. `auto` means 10m
    #[arg(long, value_parser = shrink_time, value_name = "auto|DURATION", help_heading = "Checking")]
    pub(crate) shrink: Option<Duration>,
    /// Expect a violation, optionally from a specific CHECK (a positive control). Exit with 0 if it
    /// is found and with 3 if not
    #[arg(long, value_name = "violation[:CHECK]", help_heading = "Checking")]
    pub(crate) expect: Option<Expectation>,
    /// The campaign, comparison or replay that this run belongs to. Set by the parent command
    #[arg(long, hide = true, value_name = "JSON")]
    pub(crate) part: Option<Part>,
    /// Print one JSON object per line on stdout. The last one is the verdict
    #[arg(long, help_heading = "Output")]
    pub(crate) json: bool,
    /// Print only the verdict
    #[arg(long, short, help_heading = "Output")]
    pub(crate) quiet: bool,
}

impl RunArguments {
    pub(crate) fn verbosity(&self) -> Verbosity {
        Verbosity { json: self.json, quiet: self.quiet }
    }

    pub(crate) fn ends_with_program(&self) -> bool {
        self.program.is_some() && self.given.get("time").is_none()
    }

    pub(crate) fn plan_options(&self) -> PlanOptions {
        PlanOptions {
            started_by: StartedBy::Flags,
            nodes: self.nodes,
            is_lean: self.lean,
            tries_sizes: self.tries_sizes,
            fixed: self
                .choice
                .iter()
                .cloned()
                .chain(self.given.get(NODES).map(|_| (NODES.into(), self.nodes.to_string())))
                .collect(),
            time: if self.ends_with_program() { Duration::ZERO } else { self.time },
            program: None,
            workload: Some(self.workload.join(",")).filter(|names| !names.is_empty()),
            covered: Default::default(),
            consistency: self.consistency.as_deref().and_then(|name| name.parse().ok()),
            faults: self.faults.clone(),
            clients: self.clients,
            keys: self.keys,
            rate: self.rate,
            snapshot_entries: self.snapshot_entries,
            operation_deadline: self.operation_deadline,
            tier: self.tier,
            has_server_arguments: !self.server_arg.is_empty(),
            objectives: self.slo.clone(),
            known: self.known.clone(),
        }
    }

    pub(crate) fn run_options(&self) -> RunOptions {
        RunOptions {
            is_size_on_trial: false,
            size_warning: None,
            runs_dir: self.store.runs_dir.clone(),
            keep_data: self.keep_data,
            tier: self.tier,
            address_block: self.address_block,
            port: self.port,
            check_budget: self.check_budget,
            fail_fast: self.fail_fast.clone(),
            mutant: self.mutant.clone(),
            journal_extension: self.journal.then_some(whitewater_server::journal::EXTENSION),
            line_coverage: (self.line_coverage || !self.line_coverage_path.is_empty())
                .then(|| self.line_coverage_path.clone()),
            part: self.part.clone(),
        }
    }
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum SignatureError {
    #[error("expected a violation signature, such as vote-once/two-votes")]
    Syntax,
    #[error(
        "there is no check `{check}`; expected a violation signature, such as vote-once/two-votes"
    )]
    UnknownCheck { check: String },
}

fn signature(text: &str) -> Result<String, SignatureError> {
    let is_signature = |(check, anomaly): (&str, &str)| !check.is_empty() && !anomaly.is_empty();
    match text == ANY || text.split_once('/').is_some_and(is_signature) {
        true => Ok(text.to_owned()),
        false => Err(SignatureError::Syntax),
    }
}

fn choice(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE, such as value_bytes=0")?;
    Ok((name.to_owned(), value.to_owned()))
}

fn known_signature(text: &str) -> Result<String, SignatureError> {
    let check = text.split(['/', '=']).next().unwrap_or_default();
    let is_users = check.starts_with(whitewater_history::custom::CHECK_PREFIX);
    match is_users || whitewater_checker::check_names().iter().any(|name| name == check) {
        true => Ok(text.to_owned()),
        false => Err(SignatureError::UnknownCheck { check: check.to_owned() }),
    }
}

const RUN_EXAMPLES: &str = "\
Examples:
  # A short run with a repeatable plan
  whitewater run --time 20s --seed 1
  # Test a server with a deliberate bug; expect a violation
  whitewater run --mutant leader-local-read --time 40s
  # Inject only network partitions
  whitewater run --faults partition --nodes 3
  # Repeat the previous run's faults at the same times
  whitewater run --plan runs/latest/plan.json";

fn fault_names() -> Vec<PossibleValue> {
    nemesis::family_names().into_iter().chain([NO_FAULTS]).map(PossibleValue::new).collect()
}

fn mutant_names() -> Vec<PossibleValue> {
    let of_server = AnyMutant::all().map(|it| PossibleValue::new(it.name()).help(it.broken()));
    let canary = PossibleValue::new(CANARY).help("the checker is forced to report a violation");
    of_server.chain([canary]).collect()
}

/// The default rate of a deterministic run, which has only one core.
pub(crate) const DETERMINISTIC_RATE: &str = "200";

/// The default time limit for `shrink`.
pub(crate) const SHRINK_BUDGET: &str = "10m";

fn shrink_time(text: &str) -> Result<Duration, DurationError> {
    duration(if text == "auto" { SHRINK_BUDGET } else { text })
}

/// The flags from which a plan is generated. They conflict with `--plan`.
pub(crate) const PLAN_FLAGS: [&str; 13] = [
    "seed",
    "lean",
    "nodes",
    "time",
    "workload",
    "faults",
    "program",
    "choice",
    "clients",
    "keys",
    "rate",
    "snapshot_entries",
    "operation_deadline",
];
/// A reproducer decides these too, and all of [`PLAN_FLAGS`] but the first.
const NOT_WITH_REPRODUCER: [&str; 9] = [
    "plan",
    "search",
    "covered",
    "consistency",
    "slo",
    "shrink",
    "expect",
    "line_coverage",
    "line_coverage_path",
];
/// The flags that select and configure the server.
pub(crate) const SERVER_FLAGS: [&str; 9] = [
    "mutant",
    "target",
    "etcd_reads",
    "server",
    "other_server",
    "journal",
    "tier",
    "server_arg",
    "deterministic",
];
pub(crate) static RUN: LazyLock<Vec<Flag>> = LazyLock::new(Flag::all::<RunArguments>);

/// Parses arguments of `run`, ignoring the environment.
pub(crate) fn arguments(words: &[String]) -> Result<RunArguments, clap::Error> {
    RunArguments::from_arg_matches(&matches(words)?)
}

/// Ignores environment variables. They are a separate configuration layer, and a bad one must not
/// be reported as an error in the file.
pub(super) fn matches(words: &[String]) -> Result<ArgMatches, clap::Error> {
    let command = RunArguments::augment_args(Command::new("run"))
        .disable_help_flag(true)
        .disable_version_flag(true)
        .mut_args(|argument| argument.env(Resettable::Reset));
    command.try_get_matches_from(std::iter::once("run").chain(words.iter().map(String::as_str)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_parsed() {
        assert_eq!(duration("300ms"), Ok(Duration::from_millis(300)));
        assert_eq!(duration("1m30s"), Ok(Duration::from_secs(90)));
        for wrong in ["", "20", "-5s", "0s", "soon", "99999999999999h", "721h"] {
            assert!(duration(wrong).is_err(), "{wrong}");
        }
        assert!(duration("720h").is_ok());
    }

    #[test]
    fn fail_fast_takes_a_signature_or_any() {
        assert_eq!(signature(ANY), Ok(ANY.to_owned()));
        assert_eq!(signature("read-index/unconfirmed"), Ok("read-index/unconfirmed".to_owned()));
        for wrong in ["", "soon", "/", "vote-once/"] {
            assert!(signature(wrong).is_err(), "{wrong}");
        }
    }
}
