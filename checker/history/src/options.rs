//! Options for a check. The defaults are meant for interactive use.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

pub use crate::object::kind::ModelKind;

/// The default time limit of the linearizability check. Histories of our own workloads need
/// milliseconds, and a history that is not decided in a minute is rarely decided in ten.
pub const BUDGET_DEFAULT: Duration = Duration::from_secs(60);

/// The default memory limit of the searches. On an 8 GiB machine, 2 GiB leaves room for a browser
/// and a cluster.
pub const MEMORY_BYTES_DEFAULT: u64 = 2 << 30;

/// Options for a check.
#[derive(Clone, Debug)]
pub struct Options {
    /// The wall-clock limit for the whole linearizability check. Keys that take longer are
    /// undecided.
    pub budget: Duration,
    /// The memory limit for all searches together, in bytes. The history itself is counted only if it has transactions. Up
    /// to 16 MiB, but at most a quarter, is reserved for the program, and a quarter of the rest for
    /// the allocator. Keys that need more are undecided.
    pub memory_bytes: u64,
    /// Worker threads; 0 means one per core.
    pub threads: usize,
    /// The data type of the keys. `None` detects it from the operations.
    pub model: Option<ModelKind>,
    /// The values of keys before their first operation.
    pub initial: Initial,
    /// The meaning of a cas that failed without an error. `None` uses the format's convention.
    pub failed_cas: Option<FailedCas>,
    /// The file format. `None` detects it from the content.
    pub format: Option<Format>,
    /// Report a fake violation, as a positive control for everything that consumes the verdict.
    pub canary: bool,
    /// Receives progress updates during a long check, from any thread.
    pub progress: Option<ProgressSink>,
}

impl Default for Options {
    fn default() -> Self {
        Options {
            budget: BUDGET_DEFAULT,
            memory_bytes: MEMORY_BYTES_DEFAULT,
            threads: 0,
            model: None,
            initial: Initial::default(),
            failed_cas: None,
            format: None,
            canary: false,
            progress: None,
        }
    }
}

impl Options {
    /// The number of worker threads to use, never 0.
    pub fn worker_threads(&self) -> usize {
        match self.threads {
            0 => std::thread::available_parallelism().map_or(1, std::num::NonZero::get),
            threads => threads,
        }
    }
}

/// The enum variants of earlier releases, kept for compatibility.
#[expect(non_upper_case_globals, missing_docs, reason = "these were enum variants")]
impl ModelKind {
    pub const Register: ModelKind = ModelKind::new("register", None);
    pub const Append: ModelKind = ModelKind::new("append", None);
    pub const Set: ModelKind = ModelKind::new("set", None);
    pub const Counter: ModelKind = ModelKind::new("counter", None);
    pub const Queue: ModelKind = ModelKind::new("queue", None);
    pub const Mutex: ModelKind = ModelKind::new("mutex", None);
}

/// The values of keys before their first operation. For a set or a queue, give a list of its
/// elements. The values are applied when a history is read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Initial {
    /// The value of every key that has no value of its own.
    pub all: Option<Json>,
    /// The values of individual keys. They override `init` events in the file.
    pub keys: BTreeMap<String, Json>,
}

impl Initial {
    /// Whether no initial value is given.
    pub fn is_empty(&self) -> bool {
        self.all.is_none() && self.keys.is_empty()
    }

    /// Adds a command-line argument: `VALUE` for all keys, or `KEY=VALUE` for one. A value that is
    /// not valid JSON is a plain string. Valid JSON is never split at an equals sign.
    ///
    /// ```
    /// use whitewater_history::options::Initial;
    ///
    /// let mut initial = Initial::default();
    /// initial.take("42");
    /// initial.take("a=[1,2]");
    /// assert_eq!(initial.all, Some(42.into()));
    /// assert_eq!(initial.keys["a"], serde_json::json!([1, 2]));
    /// ```
    pub fn take(&mut self, text: &str) {
        let value = |text: &str| serde_json::from_str(text).unwrap_or_else(|_| Json::from(text));
        let is_json = serde_json::from_str::<Json>(text).is_ok();
        match text.split_once('=') {
            Some((key, own)) if !is_json => {
                self.keys.insert(key.to_owned(), value(own));
            }
            _ => self.all = Some(value(text)),
        }
    }
}

/// The meaning of a failed cas that has neither an error nor an observed value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum FailedCas {
    /// The current value differed from the expected one. This is the convention of our JSON Lines
    /// format.
    Mismatch,
    /// The cas had no effect, for an unknown reason. This is Jepsen's convention.
    Nothing,
}

impl FailedCas {
    /// The name used on the command line.
    pub fn word(self) -> &'static str {
        match self {
            FailedCas::Mismatch => "mismatch",
            FailedCas::Nothing => "nothing",
        }
    }
}

/// The file format of a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    /// One JSON object per line; see [`crate::event`].
    Jsonl,
    /// The same objects in one JSON array.
    Json,
    /// Jepsen's `history.edn`: one EDN map per line, or one vector of maps.
    Edn,
    /// Log lines like `INFO  jepsen.util - 0  :invoke  :read  nil`, as used by Knossos and
    /// Porcupine.
    Log,
}

impl Format {
    /// Every format, in the order of the documentation.
    pub const ALL: [Format; 4] = [Format::Jsonl, Format::Json, Format::Edn, Format::Log];

    /// The format's convention for a cas that failed without an error.
    pub fn failed_cas(self) -> FailedCas {
        match self {
            Format::Jsonl | Format::Json => FailedCas::Mismatch,
            Format::Edn | Format::Log => FailedCas::Nothing,
        }
    }

    /// The name used in files and on the command line.
    pub fn word(self) -> &'static str {
        match self {
            Format::Jsonl => "jsonl",
            Format::Json => "json",
            Format::Edn => "edn",
            Format::Log => "log",
        }
    }
}

/// The progress of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// The history is being read.
    Reading {
        /// Bytes read so far.
        bytes: u64,
        /// The size of the file in bytes, or 0 if it is unknown.
        bytes_total: u64,
    },
    /// Keys are being checked.
    Checking {
        /// The number of keys that are finished.
        keys: u64,
        /// Keys in the history, or 0 during a search of transactions, whose length is unknown.
        keys_total: u64,
    },
}

/// A callback for progress updates.
#[derive(Clone)]
pub struct ProgressSink(Arc<dyn Fn(Progress) + Send + Sync>);

impl ProgressSink {
    /// Wraps a function. It is called from worker threads and must be quick.
    pub fn new(sink: impl Fn(Progress) + Send + Sync + 'static) -> Self {
        ProgressSink(Arc::new(sink))
    }

    /// Reports progress to the callback.
    pub fn report(&self, progress: Progress) {
        (self.0)(progress);
    }
}

impl fmt::Debug for ProgressSink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ProgressSink")
    }
}
