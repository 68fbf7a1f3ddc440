//! The command line of `whitewater check`.

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueEnum};
use serde_json::Value;
use whitewater_checker::Options;
use whitewater_checker::recording::raft_event::Reduction;
use whitewater_history::generate::{Generate, Transactions};
use whitewater_history::history::Assumption;
use whitewater_history::internal::Mapping;
use whitewater_history::object::ModelKind;
use whitewater_history::options::{FailedCas, Format, Initial, MEMORY_BYTES_DEFAULT};
use whitewater_history::txn::Level;
use whitewater_reports::Outputs;

use crate::console::exit::Expectation;
use crate::console::flags::{StoreArguments, duration};

const HISTORY: &str = "Interpreting a history";
const LIMITS: &str = "Limits";
const OUTPUT: &str = "Output";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct CheckArguments {
    /// A history file, a Jepsen store folder, a report of etcd's robustness tests, - for
    /// standard input, or a run (its folder, a prefix
    /// of its ID, latest, last-failed, or an archive made by `export`)
    #[arg(value_name = "RUN|FILE")]
    pub(crate) subject: String,
    #[command(flatten)]
    pub(crate) store: StoreArguments,
    /// Expect a violation, optionally of one check. Exit with 0 if it is found, and 3 if not
    #[arg(long, value_name = "violation[:CHECK]")]
    pub(crate) expect: Option<Expectation>,
    /// Write a synthetic history to FILE instead of checking it, for example
    /// operations=1000000,keys=10000,seed=1 or transactions=1000000
    #[arg(long, value_name = "SETTINGS", value_parser = synthetic)]
    pub(crate) generate: Option<Synthetic>,

    /// The file format [default: detected from the content]
    #[arg(long, help_heading = HISTORY, value_name = "FORMAT", value_parser = Format::ALL.map(Format::word))]
    format: Option<String>,
    /// What the fields of a JSON history mean, for example call=t0,return=t1,op=cmd.kind,op.1=write.
    /// If a file needs a mapping, the error suggests one [default: inferred from the file]
    #[arg(long, help_heading = HISTORY, value_name = "ROLE=FIELD,...")]
    pub(super) map: Option<Mapping>,
    #[arg(long, help_heading = HISTORY, value_name = "MODEL", help = model_help())]
    model: Option<ModelKind>,
    /// The isolation level that transactions must keep. In a history without transactions, each
    /// operation counts as one [default: strict-serializable]
    #[arg(long, help_heading = HISTORY, value_name = "LEVEL", value_parser = levels(), conflicts_with = "model")]
    pub(super) consistency: Option<Level>,
    /// The value of every key, or of one key, before the history begins. VALUE is JSON or a plain
    /// string. Can be repeated [default: null]
    #[arg(long, help_heading = HISTORY, value_name = "VALUE|KEY=VALUE", allow_negative_numbers = true)]
    initial: Vec<String>,
    /// A value that means "no such key" or "the queue is empty", such as '""' or -1. Can be repeated
    #[arg(long, help_heading = HISTORY, value_name = "VALUE", allow_negative_numbers = true)]
    absent: Vec<String>,
    /// The meaning of a cas that failed without an error: the value did not match (mismatch), or
    /// no information (nothing) [default: mismatch for JSON, nothing for EDN and logs]
    #[arg(long, help_heading = HISTORY, value_name = "MEANING", value_parser = ["mismatch", "nothing"])]
    failed_cas: Option<String>,
    /// Resolve an ambiguity in a history file. A note next to the verdict suggests this option if
    /// it would change the verdict. Can be repeated
    #[arg(long, help_heading = HISTORY, value_name = "ASSUMPTION", value_parser = assumption_names(), value_delimiter = ',')]
    assume: Vec<String>,

    /// For a run: use only some of the Raft events, to measure what they are able to find. Except
    /// for `none`, this needs a run of the bundled server
    #[arg(long, help_heading = HISTORY, value_name = "EVENTS", conflicts_with = "write")]
    pub(super) events: Option<EventSubset>,

    /// The time limit for checking linearizability or isolation
    #[arg(long, help_heading = LIMITS, env = "WHITEWATER_CHECK_BUDGET", default_value = "60s", value_parser = duration, value_name = "DURATION")]
    budget: Duration,
    /// The memory limit for the search, and for a history of transactions, for example 4GiB. It is lowered if the process has less
    /// [default: 2GiB]
    #[arg(long, help_heading = LIMITS, value_parser = bytes, value_name = "SIZE")]
    pub(crate) memory: Option<u64>,
    /// The number of worker threads; 0 means one per core
    #[arg(long, help_heading = LIMITS, default_value_t = 0, value_name = "N")]
    pub(crate) threads: usize,

    /// Show every check and every finding, with the lines that prove it
    #[arg(short, long, help_heading = OUTPUT)]
    pub(crate) verbose: bool,
    /// Print the result as one JSON object
    #[arg(long, help_heading = OUTPUT)]
    pub(crate) json: bool,
    /// Also write an HTML report
    #[arg(long, help_heading = OUTPUT, value_name = "FILE")]
    report: Option<PathBuf>,
    /// Also write the checks as JUnit XML
    #[arg(long, help_heading = OUTPUT, value_name = "FILE")]
    junit: Option<PathBuf>,
    /// Also write the history in Jepsen's EDN format, for use with another checker
    #[arg(long, help_heading = OUTPUT, value_name = "FILE")]
    pub(crate) export: Option<PathBuf>,
    /// For a run: store the new verdict in run.json, and regenerate the reports and the index
    #[arg(long, help_heading = OUTPUT)]
    pub(crate) write: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
pub(super) enum EventSubset {
    /// No events
    None,
    /// The events that etcd-io/raft logs by default
    EtcdLog,
    /// The events that a wrapper around the storage and the state machine can trace
    Storage,
}

impl From<EventSubset> for Reduction {
    fn from(subset: EventSubset) -> Self {
        match subset {
            EventSubset::None => Reduction::Nothing,
            EventSubset::EtcdLog => Reduction::EtcdLog,
            EventSubset::Storage => Reduction::Storage,
        }
    }
}

const EXAMPLES: &str = "\
Examples:
  whitewater check latest                          check the newest run again
  whitewater check last-failed -v                  show every check and finding
  whitewater check history.edn                     check a history from Jepsen or your own test
  whitewater check history.edn --report page.html  also write an HTML report
  whitewater check register.jsonl --absent '\"\"'    treat an empty string as a missing key
  whitewater check ops.json --map key=path         say what a field of your recorder means
  whitewater check transactions.edn --consistency snapshot-isolation

Exit codes: 0 pass, 1 violation, 2 invalid input, 3 undecided.";

fn model_help() -> String {
    format!("The data type: {} [default: detected from the operations]", ModelKind::listed())
}

fn assumption_names() -> PossibleValuesParser {
    let value = |it: &Assumption| PossibleValue::new(it.name()).help(it.description());
    PossibleValuesParser::new(Assumption::NAMED.iter().map(value))
}

fn levels() -> impl TypedValueParser<Value = Level> {
    let value = |level: &Level| match level {
        Level::StrictSerializable => PossibleValue::new(level.name()).alias("strong-serializable"),
        _ => PossibleValue::new(level.name()),
    };
    PossibleValuesParser::new(Level::ALL.iter().rev().map(value))
        .try_map(|name| name.parse::<Level>())
}

/// The settings of a history that `--generate` writes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Synthetic {
    Operations(Generate),
    Transactions(Transactions),
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum InvalidValue {
    #[error("{text:?} is no amount of memory; write for example 512MiB or 4GiB")]
    Memory { text: String },
    #[error("{text:?} is more than 64 bits of bytes")]
    MemoryOverflow { text: String },
    /// The message of the generator's own parser.
    #[error("{0}")]
    Generator(String),
}

fn synthetic(text: &str) -> Result<Synthetic, InvalidValue> {
    match text.split(',').any(|setting| setting.starts_with("transactions=")) {
        true => text.parse().map(Synthetic::Transactions).map_err(InvalidValue::Generator),
        false => text.parse().map(Synthetic::Operations).map_err(InvalidValue::Generator),
    }
}

/// Reads an amount of memory: `512MiB`, `4GiB`, or plain bytes.
fn bytes(text: &str) -> Result<u64, InvalidValue> {
    let units = [("GiB", 1u64 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10), ("", 1)];
    let (number, unit) = units
        .iter()
        .find_map(|(name, unit)| Some((text.strip_suffix(name)?, *unit)))
        .unwrap_or((text, 1));
    let number: u64 =
        number.trim().parse().map_err(|_| InvalidValue::Memory { text: text.to_owned() })?;
    number.checked_mul(unit).ok_or_else(|| InvalidValue::MemoryOverflow { text: text.to_owned() })
}

impl CheckArguments {
    pub(super) fn options(&self) -> Options {
        let word = self.format.as_deref();
        let format = Format::ALL.into_iter().find(|one| Some(one.word()) == word);
        let word = self.failed_cas.as_deref();
        let failed_cas = [FailedCas::Mismatch, FailedCas::Nothing]
            .into_iter()
            .find(|one| Some(one.word()) == word);
        let mut initial = Initial::default();
        self.initial.iter().for_each(|text| initial.take(text));
        Options {
            initial,
            failed_cas,
            budget: self.budget,
            memory_bytes: self.memory.unwrap_or(MEMORY_BYTES_DEFAULT),
            threads: self.threads,
            format,
            model: self.model,
            ..Options::default()
        }
    }

    pub(super) fn assumptions(&self) -> Vec<Assumption> {
        let is_given = |it: &&Assumption| self.assume.iter().any(|name| name == it.name());
        let absent = |text: &String| {
            Assumption::Absent(serde_json::from_str(text).unwrap_or_else(|_| Value::from(&**text)))
        };
        let named = Assumption::NAMED.iter().filter(is_given).cloned();
        named.chain(self.absent.iter().map(absent)).collect()
    }

    /// The names and values of the options that say how to interpret a history.
    pub(super) fn history_options(&self) -> Vec<(&'static str, String)> {
        let options = [
            ("--format", Vec::from_iter(self.format.clone())),
            ("--map", self.map.iter().map(Mapping::to_string).collect()),
            ("--model", self.model.iter().map(ModelKind::to_string).collect()),
            ("--consistency", self.consistency.iter().map(Level::to_string).collect()),
            ("--initial", self.initial.clone()),
            ("--absent", self.absent.clone()),
            ("--failed-cas", Vec::from_iter(self.failed_cas.clone())),
            ("--assume", self.assume.clone()),
        ];
        let each = |(name, values): (_, Vec<_>)| values.into_iter().map(move |value| (name, value));
        options.into_iter().flat_map(each).collect()
    }

    /// The options that were given and that only affect a check.
    pub(super) fn checking_options(&self) -> Vec<&'static str> {
        let others = [
            ("--expect", self.expect.is_some()),
            ("--events", self.events.is_some()),
            ("--memory", self.memory.is_some()),
            ("--threads", self.threads != 0),
            ("--verbose", self.verbose),
            ("--json", self.json),
            ("--report", self.report.is_some()),
            ("--junit", self.junit.is_some()),
            ("--export", self.export.is_some()),
            ("--write", self.write),
        ];
        let others = others.into_iter().filter_map(|(name, is_given)| is_given.then_some(name));
        self.history_options().into_iter().map(|(name, _)| name).chain(others).collect()
    }

    /// A note for each `--initial` that a later one replaces.
    pub(super) fn overridden_initial_values(&self) -> impl Iterator<Item = String> {
        let used = self.options().initial;
        let is_overridden = move |text: &&String| {
            let mut own = Initial::default();
            own.take(text);
            own.all.is_some() && own.all != used.all
                || own.keys.iter().any(|(key, value)| used.keys.get(key) != Some(value))
        };
        let note =
            |text| format!("--initial {text} had no effect, because a later one replaces it");
        self.initial.iter().filter(is_overridden).map(note)
    }

    /// The report files to write, if any were requested.
    pub(super) fn outputs(&self) -> Option<Outputs<'_>> {
        let (page, junit) = (self.report.as_deref(), self.junit.as_deref());
        (page.is_some() || junit.is_some()).then_some(Outputs { page, junit })
    }
}

#[cfg(test)]
mod tests {
    use clap::{Command, FromArgMatches};

    use super::*;

    /// Notes print an assumption as an option, and users paste that into a shell.
    #[test]
    fn every_suggested_option_selects_its_assumption() {
        let absent = ["".into(), (-1).into(), "not-found".into()].map(Assumption::Absent);
        for assumption in Assumption::NAMED.iter().chain(&absent) {
            let line = format!("check history.edn {assumption}").replace('\'', "");
            let command = CheckArguments::augment_args(Command::new("check"));
            let matches = command.try_get_matches_from(line.split(' ')).unwrap();
            let arguments = CheckArguments::from_arg_matches(&matches).unwrap();
            assert_eq!(arguments.assumptions(), std::slice::from_ref(assumption), "{line}");
        }
    }
}
