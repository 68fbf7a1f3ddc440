//! The flags of `run`, introspection of clap's flag definitions, and flags that several commands
//! share.
//!
//! Each key in whitewater.toml is a flag of `run` and is validated by that flag's parser. A new
//! flag is therefore available in the file automatically. Commands that repeat a run are built from
//! [`ExplicitFlags`].

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::Duration;

use clap::builder::{PossibleValue, PossibleValuesParser, Resettable};
use clap::error::{ContextKind, ContextValue};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use toml::Value;
use whitewater_checker::objectives::Objective;
use whitewater_checker::run_folder::Part;
use whitewater_checker::txn::Level;
use whitewater_processes::{Block, PORT_DEFAULT};
use whitewater_server::AnyMutant;
use whitewater_target::description::suggest_names;
use whitewater_target::{BUNDLED, EtcdReads};

use crate::console::exit::Expectation;
use crate::console::invocation::quoted;
use crate::console::progress::Verbosity;
use crate::engine::machine::tier::Tier;
use crate::engine::nemesis;
pub(crate) use crate::engine::plan::for_target::NO_FAULTS;
use crate::engine::plan::for_target::PlanOptions;
pub(crate) use crate::engine::plan::timing::parse_duration as duration;
use crate::engine::plan::{CLIENTS_MAX, KEYS_MAX, NODES_MAX};
pub(crate) use crate::engine::run::{ANY, CANARY};
use crate::engine::run::{KeepData, RunOptions};
use crate::engine::store::Store;
use crate::engine::workload;

#[derive(Debug, Args)]
#[command(after_help = RUN_EXAMPLES)]
pub(crate) struct RunArguments {
    #[command(flatten)]
    pub(crate) given: ExplicitFlags,
    /// Number of nodes in the cluster
    #[arg(long, env = "WHITEWATER_NODES", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=NODES_MAX as i64), help_heading = "Cluster")]
    pub(crate) nodes: u32,
    /// Length of the fault phase, such as 20s or 5m
    #[arg(long, env = "WHITEWATER_TIME", default_value = "60s", value_parser = duration, value_name = "DURATION", help_heading = "Faults")]
    pub(crate) time: Duration,
    /// Seed for all random choices [default: a random seed, which is printed]
    #[arg(long, env = "WHITEWATER_SEED", value_name = "N", help_heading = "Faults")]
    pub(crate) seed: Option<u64>,
    /// Generate several plans, simulate them, and run the one that reaches the most cluster states
    /// not yet covered by the runs in --runs-dir
    #[arg(long, conflicts_with = "plan", help_heading = "Faults")]
    pub(crate) search: bool,
    /// Client workload. Several workloads, separated by commas, divide the keys among them
    #[arg(long, env = "WHITEWATER_WORKLOAD", value_delimiter = ',', default_value = workload::catalogue::DEFAULT, value_parser = PossibleValuesParser::new(workload::catalogue::names()), help_heading = "Workload")]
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
    /// Number of concurrent clients. Every second client is pinned to one node
    #[arg(long, env = "WHITEWATER_CLIENTS", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=CLIENTS_MAX as i64), help_heading = "Workload")]
    pub(crate) clients: u32,
    /// Number of keys in use at a time. Each key is replaced after a few hundred operations
    #[arg(long, env = "WHITEWATER_KEYS", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=KEYS_MAX as i64), help_heading = "Workload")]
    pub(crate) keys: u32,
    /// Total operations per second, or 0 for no limit
    #[arg(
        long,
        env = "WHITEWATER_RATE",
        default_value_t = 1000,
        value_name = "N",
        help_heading = "Workload"
    )]
    pub(crate) rate: u32,
    /// Make nodes take a snapshot and compact the log every N entries. A small N forces snapshot
    /// transfers to lagging nodes [default: the server's own setting]
    #[arg(long, env = "WHITEWATER_SNAPSHOT_ENTRIES", value_parser = clap::value_parser!(u64).range(1..), value_name = "N", help_heading = "Cluster")]
    pub(crate) snapshot_entries: Option<u64>,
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
    /// First three octets of the nodes' loopback addresses, such as 127.7.1 [default: a free block]
    #[arg(
        long,
        env = "WHITEWATER_ADDRESS_BLOCK",
        value_name = "127.X.Y",
        help_heading = "Network"
    )]
    pub(crate) address_block: Option<Block>,
    /// Port that every node listens on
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
    /// Report violations with this SIGNATURE, or with one that starts with it, as known. They then do
    /// not fail the run. Can be repeated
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

    pub(crate) fn plan_options(&self) -> PlanOptions {
        PlanOptions {
            nodes: self.nodes,
            time: self.time,
            workload: self.workload.join(","),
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
            runs_dir: self.store.runs_dir.clone(),
            keep_data: self.keep_data,
            tier: self.tier,
            address_block: self.address_block,
            port: self.port,
            check_budget: self.check_budget,
            fail_fast: self.fail_fast.clone(),
            mutant: self.mutant.clone(),
            journal_extension: self.journal.then_some(whitewater_server::journal::EXTENSION),
            part: self.part.clone(),
        }
    }
}

fn signature(text: &str) -> Result<String, String> {
    let is_signature = |(check, anomaly): (&str, &str)| !check.is_empty() && !anomaly.is_empty();
    match text == ANY || text.split_once('/').is_some_and(is_signature) {
        true => Ok(text.to_owned()),
        false => Err("expected a violation signature, such as vote-once/two-votes".into()),
    }
}

fn known_signature(text: &str) -> Result<String, String> {
    let check = text.split('/').next().unwrap_or_default();
    let is_users = check.starts_with(whitewater_checker::custom::CHECK_PREFIX);
    match is_users || whitewater_checker::check_names().iter().any(|name| name == check) {
        true => Ok(text.to_owned()),
        false => Err(format!(
            "there is no check `{check}`; expected a violation signature, such as vote-once/two-votes"
        )),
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

/// The default time limit for `shrink`.
pub(crate) const SHRINK_BUDGET: &str = "10m";

fn shrink_time(text: &str) -> Result<Duration, String> {
    duration(if text == "auto" { SHRINK_BUDGET } else { text })
}

/// The flags from which a plan is generated. They conflict with `--plan`.
pub(crate) const PLAN_FLAGS: [&str; 10] = [
    "seed",
    "nodes",
    "time",
    "workload",
    "faults",
    "clients",
    "keys",
    "rate",
    "snapshot_entries",
    "operation_deadline",
];
/// The flags that select and configure the server.
pub(crate) const SERVER_FLAGS: [&str; 8] =
    ["mutant", "target", "etcd_reads", "server", "other_server", "journal", "tier", "server_arg"];
/// The flags that whitewater.toml cannot set: output options, and options that differ from run to
/// run.
const NOT_IN_FILE: [&str; 8] =
    ["seed", "search", "plan", "runs_dir", "part", "json", "quiet", "shrink"];

#[derive(Clone, Debug)]
pub(crate) struct Flag {
    /// The key in whitewater.toml, such as `operation_deadline`.
    pub(crate) key: String,
    /// The long flag name, such as `operation-deadline`.
    long: String,
    /// The environment variable that sets this flag.
    pub(crate) variable: Option<String>,
    /// The default value. Empty if there is no fixed default.
    pub(crate) default: String,
    pub(crate) help: String,
    /// The allowed values. Empty if the flag does not have a fixed list.
    pub(crate) values: Vec<String>,
    pub(crate) takes: Arity,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arity {
    /// A switch without a value.
    Nothing,
    One,
    /// Several values, separated by this character.
    Joined(char),
    /// One value per occurrence; the flag can be repeated.
    Repeated,
}

pub(crate) static RUN: LazyLock<Vec<Flag>> = LazyLock::new(Flag::all::<RunArguments>);

/// The flags that whitewater.toml can set.
pub(crate) fn configurable() -> impl Iterator<Item = &'static Flag> {
    RUN.iter().filter(|flag| !NOT_IN_FILE.contains(&flag.key.as_str()))
}

pub(crate) fn find(key: &str) -> Option<&'static Flag> {
    configurable().find(|flag| flag.key == key)
}

/// Parses arguments of `run`, ignoring the environment.
pub(crate) fn arguments(words: &[String]) -> Result<RunArguments, clap::Error> {
    RunArguments::from_arg_matches(&matches(words)?)
}

/// Ignores environment variables. They are a separate configuration layer, and a bad one must not
/// be reported as an error in the file.
fn matches(words: &[String]) -> Result<ArgMatches, clap::Error> {
    let command = RunArguments::augment_args(Command::new("run"))
        .disable_help_flag(true)
        .disable_version_flag(true)
        .mut_args(|argument| argument.env(Resettable::Reset));
    command.try_get_matches_from(std::iter::once("run").chain(words.iter().map(String::as_str)))
}

impl Flag {
    pub(crate) fn all<A: Args>() -> Vec<Flag> {
        let command = A::augment_args(Command::new("it"));
        command.get_arguments().filter_map(Flag::from_arg).collect()
    }

    fn from_arg(argument: &Arg) -> Option<Flag> {
        let defaults = argument.get_default_values().iter();
        let defaults: Vec<_> = defaults.map(|value| value.to_string_lossy()).collect();
        let takes = match (argument.get_action(), argument.get_value_delimiter()) {
            (ArgAction::SetTrue, _) => Arity::Nothing,
            (_, Some(between)) => Arity::Joined(between),
            (ArgAction::Append, None) => Arity::Repeated,
            _ => Arity::One,
        };
        let values = argument.get_possible_values();
        Some(Flag {
            key: argument.get_id().to_string(),
            long: argument.get_long()?.to_owned(),
            variable: argument.get_env().map(|name| name.to_string_lossy().into_owned()),
            default: if takes == Arity::Nothing { "false".into() } else { defaults.join(",") },
            help: argument.get_help().map(ToString::to_string).unwrap_or_default(),
            values: match takes {
                Arity::Nothing => Vec::new(),
                _ => values.iter().map(|value| value.get_name().to_owned()).collect(),
            },
            takes,
        })
    }

    /// Converts a TOML value to this flag's values.
    pub(crate) fn values_from_toml(&self, value: &Value) -> Result<Vec<String>, String> {
        let expected = match self.takes {
            Arity::Nothing => "true or false",
            Arity::One => "a string or a number",
            Arity::Joined(_) | Arity::Repeated => "a string or an array of strings",
        };
        let wrong = || format!("`{}` must be {expected}", self.key);
        let one = |value: &Value| match value {
            Value::String(text) => Ok(text.clone()),
            Value::Integer(number) => Ok(number.to_string()),
            Value::Float(number) => Ok(number.to_string()),
            _ => Err(wrong()),
        };
        match (self.takes, value) {
            (Arity::Nothing, Value::Boolean(is_on)) => Ok(vec![is_on.to_string()]),
            (Arity::Nothing, _) => Err(wrong()),
            (Arity::Joined(_) | Arity::Repeated, Value::Array(list)) => {
                list.iter().map(one).collect()
            }
            (_, value) => Ok(vec![one(value)?]),
        }
    }

    /// The command-line arguments that set this flag to these values.
    pub(crate) fn to_args(&self, texts: &[String]) -> Vec<String> {
        let long = &self.long;
        match self.takes {
            Arity::Nothing => {
                texts.iter().filter(|text| *text == "true").map(|_| format!("--{long}")).collect()
            }
            Arity::Joined(between) => {
                vec![format!("--{long}={}", texts.join(&between.to_string()))]
            }
            Arity::One | Arity::Repeated => {
                texts.iter().map(|text| format!("--{long}={text}")).collect()
            }
        }
    }

    /// Validates values for this flag. Returns an error message and an optional hint if they are
    /// invalid.
    pub(crate) fn validate(&self, texts: &[String]) -> Option<(String, Option<String>)> {
        let is_switch = |text: &&String| matches!(text.as_str(), "true" | "false");
        if let (Arity::Nothing, Some(text)) = (self.takes, texts.iter().find(|it| !is_switch(it))) {
            let message = format!("invalid value `{text}` for `{}`", self.key);
            return Some((message, Some("use true or false".into())));
        }
        let error = matches(&self.to_args(texts)).err()?;
        let value = match error.get(ContextKind::InvalidValue) {
            Some(ContextValue::String(value)) => value.clone(),
            _ => texts.join(","),
        };
        let message = format!("invalid value `{value}` for `{}`", self.key);
        Some(match std::error::Error::source(&error) {
            Some(reason) => {
                (format!("{message}: {}", reword_parse_error(&reason.to_string())), None)
            }
            None => {
                let known: Vec<&str> = self.values.iter().map(String::as_str).collect();
                (message, Some(suggest_names(&value, &known)).filter(|_| !known.is_empty()))
            }
        })
    }
}

/// The flag values that the user set, on the command line or in the environment, by key.
///
/// This must be the first field of an arguments struct, because parsing the other fields removes
/// their values from clap's matches.
#[derive(Clone, Debug, Default)]
pub(crate) struct ExplicitFlags(BTreeMap<String, Vec<String>>);

impl Args for ExplicitFlags {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

impl FromArgMatches for ExplicitFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let is_set = |key: &&clap::Id| {
            !matches!(matches.value_source(key.as_str()), None | Some(ValueSource::DefaultValue))
        };
        let explicit = matches.ids().filter(is_set).map(|key| {
            let texts = matches.get_raw(key.as_str()).into_iter().flatten();
            (key.to_string(), texts.map(|text| text.to_string_lossy().into_owned()).collect())
        });
        Ok(Self(explicit.collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl ExplicitFlags {
    pub(crate) fn set(&mut self, key: &str, text: impl ToString) {
        self.0.insert(key.to_owned(), vec![text.to_string()]);
    }

    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key)?.first().map(String::as_str)
    }

    pub(crate) fn add<'a>(&mut self, key: &str, texts: impl Iterator<Item = &'a String>) {
        self.0.entry(key.to_owned()).or_default().extend(texts.cloned());
    }

    /// Adds the defaults of the flags in `keys` that were not set, because another build may have
    /// different defaults.
    pub(crate) fn fill_defaults(&mut self, flags: &[Flag], keys: &[&str]) {
        let unset =
            flags.iter().filter(|flag| !flag.default.is_empty() && !self.0.contains_key(&flag.key));
        let unset: Vec<_> = unset.filter(|flag| keys.contains(&flag.key.as_str())).collect();
        unset.into_iter().for_each(|flag| self.set(&flag.key, &flag.default));
    }

    /// Applies `resolved` to the values that are file paths.
    pub(crate) fn with_paths(mut self, resolved: impl Fn(&Path) -> PathBuf) -> Self {
        for key in ["target", "server", "other_server"] {
            for text in self.0.get_mut(key).into_iter().flatten() {
                if Path::new(text).is_file() {
                    *text = resolved(Path::new(text)).display().to_string();
                }
            }
        }
        self
    }

    /// The arguments that reproduce these values, in the order of `flags`.
    pub(crate) fn to_args(&self, flags: &[Flag], is_wanted: impl Fn(&str) -> bool) -> Vec<String> {
        let wanted = flags.iter().filter(|flag| is_wanted(&flag.key));
        wanted.filter_map(|flag| Some(flag.to_args(self.0.get(&flag.key)?))).flatten().collect()
    }

    /// Like [`Self::to_args`], but in the form a person would type: `--flag value`.
    pub(crate) fn to_split_args(
        &self,
        flags: &[Flag],
        is_wanted: impl Fn(&str) -> bool,
    ) -> Vec<String> {
        let apart = |word: String| match word.split_once('=') {
            // Optional values and values that look like flags need the `=`.
            Some((flag, value)) if flag != "--fail-fast" && !value.starts_with('-') => {
                vec![flag.to_owned(), value.to_owned()]
            }
            _ => vec![word],
        };
        self.to_args(flags, is_wanted).into_iter().flat_map(apart).collect()
    }

    /// Like [`Self::to_split_args`], but quoted for a shell and joined into one line.
    pub(crate) fn to_shell_line(&self, flags: &[Flag], is_wanted: impl Fn(&str) -> bool) -> String {
        let words = self.to_split_args(flags, is_wanted);
        words.iter().map(|word| quoted(word)).collect::<Vec<_>>().join(" ")
    }
}

/// The location of stored runs.
#[derive(Clone, Debug, Args)]
pub(crate) struct StoreArguments {
    /// Folder that holds the run folders
    #[arg(
        long,
        env = "WHITEWATER_RUNS_DIR",
        default_value = "runs",
        value_name = "DIR",
        help_heading = "Output"
    )]
    pub(crate) runs_dir: PathBuf,
}

impl StoreArguments {
    pub(crate) fn open(&self) -> Store {
        Store::new(self.runs_dir.clone())
    }

    pub(crate) fn containing(run: &Path) -> Self {
        Self { runs_dir: run.parent().unwrap_or(run).to_owned() }
    }
}

/// Parse errors of the standard library, each with its replacement.
const REASONS: [(&str, &str); 7] = [
    ("invalid digit found in string", "expected a whole number, 0 or more"),
    ("cannot parse integer from empty string", "expected a whole number, 0 or more"),
    ("number too large to fit in target type", "expected a smaller number"),
    ("number too small to fit in target type", "expected a whole number, 0 or more"),
    ("invalid float literal", "expected a number"),
    ("cannot parse float from empty string", "expected a number"),
    ("invalid socket address syntax", "expected an address and a port such as 127.0.0.1:7101"),
];

/// Replaces the standard library's parse errors in `text` with messages that say which input was
/// expected.
pub(crate) fn reword_parse_error(text: &str) -> String {
    REASONS.iter().fold(text.to_owned(), |result, (theirs, ours)| result.replace(theirs, ours))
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

    fn refusal(key: &str, value: &str) -> String {
        let flag = find(key).unwrap();
        let refusal = flag.validate(&[value.to_owned()]);
        refusal
            .map(|(message, help)| format!("{message}; {}", help.unwrap_or_default()))
            .unwrap_or_default()
    }

    #[test]
    fn fail_fast_takes_a_signature_or_any() {
        assert_eq!(signature(ANY), Ok(ANY.to_owned()));
        assert_eq!(signature("read-index/unconfirmed"), Ok("read-index/unconfirmed".to_owned()));
        for wrong in ["", "soon", "/", "vote-once/"] {
            assert!(signature(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn values_are_validated_by_the_parsers_of_run() {
        assert!(
            refusal("nodes", "0").contains("invalid value `0` for `nodes`: 0 is not in 1..=15")
        );
        assert!(refusal("nodes", "many").contains("expected a whole number, 0 or more"));
        assert!(refusal("time", "20").contains("such as 300ms, 20s or 5m"));
        let faults = refusal("faults", "kil");
        assert!(
            faults.contains("invalid value `kil` for `faults`; did you mean `kill`?"),
            "{faults}"
        );
        assert!(refusal("expect", "violation:vote-onec").contains("did you mean vote-once?"));
        assert!(refusal("journal", "1").contains("use true or false"));
        assert_eq!(refusal("journal", "false"), "");
        assert_eq!(refusal("time", "20s") + &refusal("slo", "p99<50ms"), "");
    }

    #[test]
    fn toml_values_become_arguments() {
        let words = |key: &str, value: &str| {
            let table: toml::Table = toml::from_str(&format!("it = {value}")).unwrap();
            let flag = find(key).unwrap();
            flag.values_from_toml(&table["it"]).map(|texts| flag.to_args(&texts).join(" "))
        };
        assert_eq!(words("faults", "['kill', 'pause']").unwrap(), "--faults=kill,pause");
        assert_eq!(words("faults", "'kill,pause'").unwrap(), "--faults=kill,pause");
        assert_eq!(words("nodes", "5").unwrap(), "--nodes=5");
        assert_eq!(words("journal", "true").unwrap(), "--journal");
        assert_eq!(words("journal", "false").unwrap(), "");
        let repeated = words("server_arg", "['--a=1', 'b']").unwrap();
        assert_eq!(repeated, "--server-arg=--a=1 --server-arg=b");
        for (key, wrong) in [("journal", "'yes'"), ("nodes", "[1]"), ("time", "{ s = 1 }")] {
            assert!(words(key, wrong).unwrap_err().contains("must be"), "{key}");
        }
        assert!(find("seed").is_none() && find("quiet").is_none(), "the campaign sets these");
    }
}
