//! Flags: those of `run`, what follows from how clap defines them, and what several commands have in common.
//!
//! A key of whitewater.toml is a flag of `run` under its own name, and a value is what that flag takes: so whatever `run`
//! learns can be written in the file, and what `run` refuses is refused there, with the line. The words that repeat a
//! command come from what it was [`Given`].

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
use whitewater_processes::{Block, PORT_DEFAULT};
use whitewater_server::mutants::CATALOGUE;
use whitewater_target::description::those_there_are;
use whitewater_target::{BUNDLED, EtcdReads};

use crate::exit::Expectation;
use crate::invocation::quoted;
use crate::nemesis;
use crate::plan::{CLIENTS_MAX, KEYS_MAX, NODES_MAX};
use crate::progress::Loudness;
use crate::store::Store;
use crate::tier::Tier;
use crate::workload;

#[derive(Debug, Args)]
#[command(after_help = RUN_EXAMPLES)]
pub(crate) struct RunArguments {
    #[command(flatten)]
    pub(crate) given: Given,
    /// Number of nodes
    #[arg(long, env = "WHITEWATER_NODES", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=NODES_MAX as i64))]
    pub(crate) nodes: u32,
    /// Length of the fault phase, such as 20s or 5m
    #[arg(long, env = "WHITEWATER_TIME", default_value = "60s", value_parser = duration, value_name = "DURATION")]
    pub(crate) time: Duration,
    /// Where everything random comes from; drawn and printed where not given
    #[arg(long, env = "WHITEWATER_SEED", value_name = "N")]
    pub(crate) seed: Option<u64>,
    /// Draw several plans, and carry out the one that leads a simulated cluster into most situations that no
    /// run in --runs-dir has met
    #[arg(long, conflicts_with = "plan")]
    pub(crate) search: bool,
    /// What clients do; several, separated by commas, share the keys
    #[arg(long, env = "WHITEWATER_WORKLOAD", value_delimiter = ',', default_value = workload::catalogue::DEFAULT, value_parser = PossibleValuesParser::new(workload::catalogue::names()))]
    pub(crate) workload: Vec<String>,
    /// Fault families, separated by commas; `none` for a run without faults. `membership` and `transfer`
    /// need a target that can be asked for such changes [default: those of kill,pause,partition that the target can, and beside
    /// them what else it can]
    #[arg(long, env = "WHITEWATER_FAULTS", value_delimiter = ',', value_parser = PossibleValuesParser::new(fault_names()), value_name = "FAMILIES")]
    pub(crate) faults: Vec<String>,
    /// Concurrent clients; every other one keeps to one node
    #[arg(long, env = "WHITEWATER_CLIENTS", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=CLIENTS_MAX as i64))]
    pub(crate) clients: u32,
    /// Keys in use at a time; each is left for a new one after a few hundred operations
    #[arg(long, env = "WHITEWATER_KEYS", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=KEYS_MAX as i64))]
    pub(crate) keys: u32,
    /// Operations a second, all clients together; 0: as fast as they are answered
    #[arg(long, env = "WHITEWATER_RATE", default_value_t = 1000, value_name = "N")]
    pub(crate) rate: u32,
    /// Entries after which a node takes a snapshot and drops its log; small, so that slow nodes have to
    /// be sent one. The server's own default where not given
    #[arg(long, env = "WHITEWATER_SNAPSHOT_ENTRIES", value_parser = clap::value_parser!(u64).range(1..), value_name = "N")]
    pub(crate) snapshot_entries: Option<u64>,
    /// How long one operation may take before its outcome counts as unknown
    #[arg(long, env = "WHITEWATER_OPERATION_DEADLINE", default_value = "1s", value_parser = duration, value_name = "DURATION")]
    pub(crate) operation_deadline: Duration,
    /// Run a mutant, a server with a bug put in on purpose: a positive control. `canary` makes the checker itself
    /// report a violation
    #[arg(long, env = "WHITEWATER_MUTANT", value_parser = PossibleValuesParser::new(mutant_names()), hide_possible_values = true, value_name = "NAME")]
    pub(crate) mutant: Option<String>,
    /// Another build of the server to test, instead of this executable
    #[arg(long, env = "WHITEWATER_SERVER", value_name = "PATH")]
    pub(crate) server: Option<PathBuf>,
    /// A second build, as which faults of the family `swap` start nodes again: two versions serve side by side
    #[arg(long, env = "WHITEWATER_OTHER_SERVER", value_name = "PATH")]
    pub(crate) other_server: Option<PathBuf>,
    /// An argument passed on to every server, such as --server-arg=--read-mode=lease (repeatable)
    #[arg(long, value_name = "ARGUMENT", allow_hyphen_values = true)]
    pub(crate) server_arg: Vec<String>,
    /// The kind of server under test: bundled, etcd, pysyncobj, nats, ovsdb, redis, minimal, or a description, FILE.toml
    #[arg(long, env = "WHITEWATER_TARGET", default_value = BUNDLED, value_name = "NAME")]
    pub(crate) target: String,
    /// How etcd's own protocol reads, instead of what the description says; `serializable` must be caught
    #[arg(long, value_parser = PossibleValuesParser::new(EtcdReads::NAMES), value_name = "READS")]
    pub(crate) etcd_reads: Option<String>,
    /// Execute a stored plan (a run's plan.json) instead of drawing one
    #[arg(long, value_name = "FILE", conflicts_with_all = DRAWN)]
    pub(crate) plan: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) store: StoreArguments,
    /// Keep the nodes' data folders
    #[arg(long, env = "WHITEWATER_KEEP_DATA", default_value = "failed", value_name = "WHEN")]
    pub(crate) keep_data: KeepData,
    /// Have every node note the inputs and outputs of its core in the run's folder, and replay them at the
    /// end by the paper's rules (bundled server only)
    #[arg(long, env = "WHITEWATER_JOURNAL")]
    pub(crate) journal: bool,
    /// First three numbers of the loopback addresses to use, such as 127.7.1; a free block is found
    /// where not given
    #[arg(long, env = "WHITEWATER_ADDRESS_BLOCK", value_name = "127.X.Y")]
    pub(crate) address_block: Option<Block>,
    /// Port of every node
    #[arg(long, env = "WHITEWATER_PORT", default_value_t = PORT_DEFAULT, value_parser = clap::value_parser!(u16).range(1..))]
    pub(crate) port: u16,
    /// How nodes' connections come to the proxies that partitions are made of
    #[arg(long, env = "WHITEWATER_TIER", value_enum, default_value = "auto")]
    pub(crate) tier: Tier,
    /// How long the checker may search
    #[arg(long, env = "WHITEWATER_CHECK_BUDGET", default_value = "60s", value_parser = duration, value_name = "DURATION")]
    pub(crate) check_budget: Duration,
    /// What the run is to come to beside being right, such as 'failover_p95<3s' or 'served>=99%'
    /// (repeatable): a miss leaves the verdict and makes a pass exit 5
    #[arg(long, env = "WHITEWATER_SLO", value_delimiter = ',', value_name = "OBJECTIVE")]
    pub(crate) slo: Vec<Objective>,
    /// End as soon as a violation is certain; with the signature of a run, as soon as this one is. What is judged only
    /// by the end of a run (recovery, final states) does not end one early
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = ANY, value_parser = signature, value_name = "SIGNATURE")]
    pub(crate) fail_fast: Option<String>,
    /// Where the run has a violation: search for a smaller plan that has it too, for so long; `auto`: 10m
    #[arg(long, value_parser = shrink_time, value_name = "auto|DURATION")]
    pub(crate) shrink: Option<Duration>,
    /// Expect a violation, of this check if one is named (a positive control): exit 0 where it is found, 3
    /// where it is not
    #[arg(long, value_name = "violation[:CHECK]")]
    pub(crate) expect: Option<Expectation>,
    /// What the run is part of, for the record: set by the commands that make runs
    #[arg(long, hide = true, value_name = "JSON")]
    pub(crate) part: Option<Part>,
    /// Print one JSON object a line on stdout; the last one is the verdict
    #[arg(long)]
    pub(crate) json: bool,
    /// Tell people nothing but the verdict
    #[arg(long, short)]
    pub(crate) quiet: bool,
}

impl RunArguments {
    pub(crate) fn loudness(&self) -> Loudness {
        Loudness { json: self.json, quiet: self.quiet }
    }

    pub(crate) fn is_canary(&self) -> bool {
        self.mutant.as_deref() == Some(CANARY)
    }
}

/// The mutant that is no server's: the checker itself is made to report a violation.
pub(crate) const CANARY: &str = "canary";

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum KeepData {
    /// Where the run did not pass, the newest 64 MiB of it.
    Failed,
    /// Always, all of it.
    Always,
    /// Never.
    Never,
}

/// `--fail-fast` without a value: after any violation.
pub(crate) const ANY: &str = "any";

fn signature(text: &str) -> Result<String, String> {
    let is_signature = |(check, anomaly): (&str, &str)| !check.is_empty() && !anomaly.is_empty();
    match text == ANY || text.split_once('/').is_some_and(is_signature) {
        true => Ok(text.to_owned()),
        false => Err("expected the signature of a run, such as vote-once/two-votes".into()),
    }
}

const RUN_EXAMPLES: &str = "\
Examples:
  whitewater run --time 20s --seed 1                     a short run that can be repeated
  whitewater run --mutant leader-local-read --time 40s   a mutant, a server with a bug put in on purpose: must be caught
  whitewater run --faults partition --nodes 3            one kind of fault only
  whitewater run --plan runs/latest/plan.json            the same faults at the same times again";

fn fault_names() -> Vec<PossibleValue> {
    nemesis::family_names().into_iter().chain([NO_FAULTS]).map(PossibleValue::new).collect()
}

fn mutant_names() -> Vec<PossibleValue> {
    let of_server = CATALOGUE.iter().map(|card| PossibleValue::new(card.name).help(card.broken));
    let canary = PossibleValue::new(CANARY).help("the checker is told to report a violation");
    of_server.chain([canary]).collect()
}

/// How long `shrink` searches where nobody says.
pub(crate) const SHRINK_BUDGET: &str = "10m";

fn shrink_time(text: &str) -> Result<Duration, String> {
    duration(if text == "auto" { SHRINK_BUDGET } else { text })
}

/// What a plan is drawn from, and a stored one has.
pub(crate) const DRAWN: [&str; 10] = [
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
/// What says which server is tested, and how.
pub(crate) const SERVER: [&str; 8] =
    ["mutant", "target", "etcd_reads", "server", "other_server", "journal", "tier", "server_arg"];
/// What no file says: where runs go and what they print, and what makes one run another than the next.
const ELSEWHERE: [&str; 8] =
    ["seed", "search", "plan", "runs_dir", "part", "json", "quiet", "shrink"];

#[derive(Clone, Debug)]
pub(crate) struct Flag {
    /// `operation_deadline`.
    pub(crate) key: String,
    /// `operation-deadline`.
    long: String,
    /// The environment's variable that stands for it.
    pub(crate) variable: Option<String>,
    /// What holds where nobody says anything; empty where that depends.
    pub(crate) default: String,
    pub(crate) help: String,
    /// The only values there are; empty: any.
    pub(crate) values: Vec<String>,
    pub(crate) takes: Takes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Takes {
    /// It is there or not.
    Nothing,
    One,
    /// Several, with this between them.
    Joined(char),
    /// One, and it may be there several times.
    Repeated,
}

pub(crate) static RUN: LazyLock<Vec<Flag>> = LazyLock::new(Flag::all::<RunArguments>);

/// Those that a file may set.
pub(crate) fn of_file() -> impl Iterator<Item = &'static Flag> {
    RUN.iter().filter(|flag| !ELSEWHERE.contains(&flag.key.as_str()))
}

pub(crate) fn find(key: &str) -> Option<&'static Flag> {
    of_file().find(|flag| flag.key == key)
}

/// The arguments of `run` that these words are, whatever the environment says.
pub(crate) fn arguments(words: &[String]) -> Result<RunArguments, clap::Error> {
    RunArguments::from_arg_matches(&matches(words)?)
}

/// Deaf to the environment: that has its own place, and is no fault of the file.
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
        command.get_arguments().filter_map(Flag::of).collect()
    }

    fn of(argument: &Arg) -> Option<Flag> {
        let defaults = argument.get_default_values().iter();
        let defaults: Vec<_> = defaults.map(|value| value.to_string_lossy()).collect();
        let takes = match (argument.get_action(), argument.get_value_delimiter()) {
            (ArgAction::SetTrue, _) => Takes::Nothing,
            (_, Some(between)) => Takes::Joined(between),
            (ArgAction::Append, None) => Takes::Repeated,
            _ => Takes::One,
        };
        let values = argument.get_possible_values();
        Some(Flag {
            key: argument.get_id().to_string(),
            long: argument.get_long()?.to_owned(),
            variable: argument.get_env().map(|name| name.to_string_lossy().into_owned()),
            default: if takes == Takes::Nothing { "false".into() } else { defaults.join(",") },
            help: argument.get_help().map(ToString::to_string).unwrap_or_default(),
            values: match takes {
                Takes::Nothing => Vec::new(),
                _ => values.iter().map(|value| value.get_name().to_owned()).collect(),
            },
            takes,
        })
    }

    /// The values that the file gives it, as texts.
    pub(crate) fn texts(&self, value: &Value) -> Result<Vec<String>, String> {
        let expected = match self.takes {
            Takes::Nothing => "true or false",
            Takes::One => "a text or a number",
            Takes::Joined(_) | Takes::Repeated => "a text, or an array of texts",
        };
        let wrong = || format!("`{}` takes {expected}", self.key);
        let one = |value: &Value| match value {
            Value::String(text) => Ok(text.clone()),
            Value::Integer(number) => Ok(number.to_string()),
            Value::Float(number) => Ok(number.to_string()),
            _ => Err(wrong()),
        };
        match (self.takes, value) {
            (Takes::Nothing, Value::Boolean(is_on)) => Ok(vec![is_on.to_string()]),
            (Takes::Nothing, _) => Err(wrong()),
            (Takes::Joined(_) | Takes::Repeated, Value::Array(list)) => {
                list.iter().map(one).collect()
            }
            (_, value) => Ok(vec![one(value)?]),
        }
    }

    /// The words of a command line that give it these values.
    pub(crate) fn words(&self, texts: &[String]) -> Vec<String> {
        let long = &self.long;
        match self.takes {
            Takes::Nothing => {
                texts.iter().filter(|text| *text == "true").map(|_| format!("--{long}")).collect()
            }
            Takes::Joined(between) => {
                vec![format!("--{long}={}", texts.join(&between.to_string()))]
            }
            Takes::One | Takes::Repeated => {
                texts.iter().map(|text| format!("--{long}={text}")).collect()
            }
        }
    }

    /// What is wrong with these values, and what there is instead.
    pub(crate) fn refusal(&self, texts: &[String]) -> Option<(String, Option<String>)> {
        let is_switch = |text: &&String| matches!(text.as_str(), "true" | "false");
        if let (Takes::Nothing, Some(text)) = (self.takes, texts.iter().find(|it| !is_switch(it))) {
            let says = format!("`{text}` is no value of `{}`", self.key);
            return Some((says, Some("write true or false".into())));
        }
        let error = matches(&self.words(texts)).err()?;
        let value = match error.get(ContextKind::InvalidValue) {
            Some(ContextValue::String(value)) => value.clone(),
            _ => texts.join(","),
        };
        let says = format!("`{value}` is no value of `{}`", self.key);
        Some(match std::error::Error::source(&error) {
            Some(reason) => (format!("{says}: {}", in_words(&reason.to_string())), None),
            None => {
                let known: Vec<&str> = self.values.iter().map(String::as_str).collect();
                (says, Some(those_there_are(&value, &known)).filter(|_| !known.is_empty()))
            }
        })
    }
}

/// What a command was given, by the keys of its flags; of several sources the one that counted. It has to be the first field of
/// its arguments: what follows takes the values out.
#[derive(Clone, Debug, Default)]
pub(crate) struct Given(BTreeMap<String, Vec<String>>);

impl Args for Given {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

impl FromArgMatches for Given {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let is_said = |key: &&clap::Id| {
            !matches!(matches.value_source(key.as_str()), None | Some(ValueSource::DefaultValue))
        };
        let said = matches.ids().filter(is_said).map(|key| {
            let texts = matches.get_raw(key.as_str()).into_iter().flatten();
            (key.to_string(), texts.map(|text| text.to_string_lossy().into_owned()).collect())
        });
        Ok(Self(said.collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Given {
    pub(crate) fn set(&mut self, key: &str, text: impl ToString) {
        self.0.insert(key.to_owned(), vec![text.to_string()]);
    }

    pub(crate) fn get(&self, key: &str) -> Option<&str> {
        self.0.get(key)?.first().map(String::as_str)
    }

    pub(crate) fn add<'a>(&mut self, key: &str, texts: impl Iterator<Item = &'a String>) {
        self.0.entry(key.to_owned()).or_default().extend(texts.cloned());
    }

    /// With what held where nobody said anything: another build may have other defaults.
    pub(crate) fn or_defaults(&mut self, flags: &[Flag], keys: &[&str]) {
        let unsaid =
            flags.iter().filter(|flag| !flag.default.is_empty() && !self.0.contains_key(&flag.key));
        let unsaid: Vec<_> = unsaid.filter(|flag| keys.contains(&flag.key.as_str())).collect();
        unsaid.into_iter().for_each(|flag| self.set(&flag.key, &flag.default));
    }

    /// With the paths of files as `resolved` has them.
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

    /// The words that give a command the same, in the order of its flags.
    pub(crate) fn words(&self, flags: &[Flag], is_wanted: impl Fn(&str) -> bool) -> Vec<String> {
        let wanted = flags.iter().filter(|flag| is_wanted(&flag.key));
        wanted.filter_map(|flag| Some(flag.words(self.0.get(&flag.key)?))).flatten().collect()
    }

    /// The same as a person types them.
    pub(crate) fn typed(&self, flags: &[Flag], is_wanted: impl Fn(&str) -> bool) -> Vec<String> {
        let apart = |word: String| match word.split_once('=') {
            // What may be missing, or looks like a flag, stands behind its `=`.
            Some((flag, value)) if flag != "--fail-fast" && !value.starts_with('-') => {
                vec![flag.to_owned(), value.to_owned()]
            }
            _ => vec![word],
        };
        self.words(flags, is_wanted).into_iter().flat_map(apart).collect()
    }

    /// The same to be pasted.
    pub(crate) fn line(&self, flags: &[Flag], is_wanted: impl Fn(&str) -> bool) -> String {
        let words = self.typed(flags, is_wanted);
        words.iter().map(|word| quoted(word)).collect::<Vec<_>>().join(" ")
    }
}

pub(crate) const NO_FAULTS: &str = "none";

/// Where runs are stored.
#[derive(Clone, Debug, Args)]
pub(crate) struct StoreArguments {
    /// Folder in which every run gets a folder of its own
    #[arg(long, env = "WHITEWATER_RUNS_DIR", default_value = "runs", value_name = "DIR")]
    pub(crate) runs_dir: PathBuf,
}

impl StoreArguments {
    pub(crate) fn open(&self) -> Store {
        Store::new(self.runs_dir.clone())
    }

    pub(crate) fn around(run: &Path) -> Self {
        Self { runs_dir: run.parent().unwrap_or(run).to_owned() }
    }
}

/// What the standard library says of text that it cannot read, and what was expected.
const REASONS: [(&str, &str); 7] = [
    ("invalid digit found in string", "expected a whole number, 0 or more"),
    ("cannot parse integer from empty string", "expected a whole number, 0 or more"),
    ("number too large to fit in target type", "expected a smaller number"),
    ("number too small to fit in target type", "expected a whole number, 0 or more"),
    ("invalid float literal", "expected a number"),
    ("cannot parse float from empty string", "expected a number"),
    ("invalid socket address syntax", "expected an address and a port such as 127.0.0.1:7101"),
];

/// A text that may hold the standard library's words for what it cannot read, in ours.
pub(crate) fn in_words(text: &str) -> String {
    REASONS.iter().fold(text.to_owned(), |told, (theirs, ours)| told.replace(theirs, ours))
}

/// Longer than anything here lasts; a plan of so many faults still fits into memory, and no clock runs over.
const LONGEST: Duration = Duration::from_hours(30 * 24);

/// A length of time as people write it: 300ms, 20s, 5m, 1m30s.
pub(crate) fn duration(text: &str) -> Result<Duration, String> {
    let parsed: jiff::SignedDuration = text
        .parse()
        .map_err(|_| "expected a length of time such as 300ms, 20s or 5m".to_owned())?;
    match Duration::try_from(parsed) {
        Ok(duration) if duration > LONGEST => {
            let hours = LONGEST.as_secs() / 3600;
            Err(format!("expected a length of time of at most {hours}h"))
        }
        Ok(duration) if !duration.is_zero() => Ok(duration),
        _ => Err("expected a length of time above zero".into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_of_time_are_read_as_people_write_them() {
        assert_eq!(duration("300ms"), Ok(Duration::from_millis(300)));
        assert_eq!(duration("1m30s"), Ok(Duration::from_secs(90)));
        for wrong in ["", "20", "-5s", "0s", "soon", "99999999999999h", "721h"] {
            assert!(duration(wrong).is_err(), "{wrong}");
        }
        assert!(duration("720h").is_ok());
    }

    fn refusal(key: &str, value: &str) -> String {
        let flag = find(key).unwrap();
        let refusal = flag.refusal(&[value.to_owned()]);
        refusal
            .map(|(says, help)| format!("{says}; {}", help.unwrap_or_default()))
            .unwrap_or_default()
    }

    #[test]
    fn a_run_ends_at_a_signature_or_at_any() {
        assert_eq!(signature(ANY), Ok(ANY.to_owned()));
        assert_eq!(signature("read-index/unconfirmed"), Ok("read-index/unconfirmed".to_owned()));
        for wrong in ["", "soon", "/", "vote-once/"] {
            assert!(signature(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn what_run_refuses_is_refused_in_its_words() {
        assert!(refusal("nodes", "0").contains("`0` is no value of `nodes`: 0 is not in 1..=15"));
        assert!(refusal("nodes", "many").contains("expected a whole number, 0 or more"));
        assert!(refusal("time", "20").contains("such as 300ms, 20s or 5m"));
        let faults = refusal("faults", "kil");
        assert!(faults.contains("`kil` is no value of `faults`; did you mean `kill`?"), "{faults}");
        assert!(refusal("expect", "violation:vote-onec").contains("did you mean vote-once?"));
        assert!(refusal("journal", "1").contains("write true or false"));
        assert_eq!(refusal("journal", "false"), "");
        assert_eq!(refusal("time", "20s") + &refusal("slo", "p99<50ms"), "");
    }

    #[test]
    fn a_value_becomes_the_words_of_its_flag() {
        let words = |key: &str, value: &str| {
            let table: toml::Table = toml::from_str(&format!("it = {value}")).unwrap();
            let flag = find(key).unwrap();
            flag.texts(&table["it"]).map(|texts| flag.words(&texts).join(" "))
        };
        assert_eq!(words("faults", "['kill', 'pause']").unwrap(), "--faults=kill,pause");
        assert_eq!(words("faults", "'kill,pause'").unwrap(), "--faults=kill,pause");
        assert_eq!(words("nodes", "5").unwrap(), "--nodes=5");
        assert_eq!(words("journal", "true").unwrap(), "--journal");
        assert_eq!(words("journal", "false").unwrap(), "");
        let repeated = words("server_arg", "['--a=1', 'b']").unwrap();
        assert_eq!(repeated, "--server-arg=--a=1 --server-arg=b");
        for (key, wrong) in [("journal", "'yes'"), ("nodes", "[1]"), ("time", "{ s = 1 }")] {
            assert!(words(key, wrong).unwrap_err().contains("takes"), "{key}");
        }
        assert!(find("seed").is_none() && find("quiet").is_none(), "the night says these");
    }
}
