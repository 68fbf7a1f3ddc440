//! The names and formats of all files in a run folder, and the code that reads and writes them.
//!
//! Real and simulated runs write through this module, and the checker, reports and commands read
//! through it. No other module contains a file name. The formats are documented in docs/formats.md.
//!
//! - A [`Stream`] is a JSON Lines file, written incrementally ([`Lines`]) or all at once. It has a
//!   strict reader for verdicts and a lenient one for reports.
//! - [`RunRecord`], [`PlanOutline`] and [`Figures`] are files with one JSON object.
//! - [`compress`] shrinks a run after it has been checked. Readers handle both forms.
//! - [`write_whole`] and [`write_json`] replace a file atomically.
//!
//! # Versions
//!
//! [`SCHEMA_VERSION`] covers the whole folder, including status polls, processes, faults and
//! traces. It is stored in the first line of the history (the `recording` fact), which exists from
//! the start of a run, and in the run record, which is written at the end. Plans
//! ([`plan::SCHEMA_VERSION`]) and journal replays ([`crate::run::conformance::SCHEMA_VERSION`]) can
//! exist without a run, so they have their own versions. Readers accept older versions and refuse
//! newer ones ([`crate::CheckError::Newer`]).

pub(crate) mod advice;
pub(crate) mod checked;
pub mod comparison;
pub(crate) mod coverage;
pub(crate) mod exact;
pub(crate) mod lines;
pub mod night;
pub(crate) mod peaks;
pub mod plan;
mod record;
pub(crate) mod shrinking;
mod stream;

use std::borrow::Cow;
use std::io::{self, Read};
use std::path::Path;

use serde::de::DeserializeOwned;
use whitewater_history::event::Event;
use whitewater_history::internal::file;
use whitewater_history::{CheckError, Newer};
use whitewater_raft::event::Record;

use crate::recording::exit::StoredProcessEvent;
use crate::recording::fault::FaultRecord;
use crate::recording::observation::{ProcessEvent, StatusPoll};
use crate::recording::raft_event::{EventRecord, EventSources, Source};
use crate::recording::stored_fault::StoredFault;
use crate::run::conformance::JournalReplay;

pub use plan::PlanOutline;
#[cfg(feature = "campaigns")]
pub(crate) use record::read_json;
pub(crate) use record::recorded;
pub use record::{
    CheckedBy, Environment, Figures, FinalStatus, Part, PowerRun, RunLine, RunRecord, Settings,
    Shrunk, replays,
};
pub(crate) use stream::Numbered;
pub use stream::{Lines, Stream, compress, write_json, write_whole};
pub use whitewater_history::internal::file::text as file_text;

/// The version of the run folder format.
///
/// Version 2 added facts to the history and `checked` to the record, and replaced each check's
/// `verdict` with a `state`.
pub const SCHEMA_VERSION: u32 = whitewater_history::internal::SCHEMA_VERSION;

/// The events of the clients and the nemesis.
pub const HISTORY: Stream<Event> =
    Stream::large(Cow::Borrowed(whitewater_history::internal::FILE_NAME));
/// The failed requests of retried and redirected operations.
#[doc(hidden)]
pub const ATTEMPTS: Stream<crate::recording::attempt::Attempt> =
    Stream::large(Cow::Borrowed("attempts.jsonl"));
/// What a third-party server has responded.
#[doc(hidden)]
pub const RESPONSES: Stream<crate::recording::response::Response> =
    Stream::large(Cow::Borrowed("responses.jsonl"));
/// The result of a run with `--expect`.
#[doc(hidden)]
pub const CONTROL: &str = "control.json";
/// The outcome of each fault.
pub const FAULTS: Stream<FaultRecord> = Stream::named("faults.jsonl");
/// The same file with all its fields.
#[doc(hidden)]
pub const STORED_FAULTS: Stream<StoredFault> = Stream::named("faults.jsonl");
/// The nodes' responses to status polls.
pub const STATUS: Stream<StatusPoll> = Stream::large(Cow::Borrowed("status.jsonl"));
/// Starts and exits of the servers.
pub const PROCESSES: Stream<ProcessEvent> = Stream::named("processes.jsonl");
/// The same file with all its fields.
#[doc(hidden)]
pub const STORED_PROCESSES: Stream<StoredProcessEvent> = Stream::named("processes.jsonl");
/// The Raft events and assertions of a third-party server, in the order in which they were read.
pub const EVENTS: Stream<EventRecord> = Stream::large(Cow::Borrowed("events.jsonl"));
/// The calls of the watch and lease workloads.
#[doc(hidden)]
pub const COORDINATION: Stream<crate::recording::coordination::Record> =
    Stream::large(Cow::Borrowed("coordination.jsonl"));
/// The nodes' vital signs.
#[doc(hidden)]
pub const VITALS: Stream<crate::recording::vitals::Vitals> =
    Stream::large(Cow::Borrowed("vitals.jsonl"));
/// The result of replaying each journal.
pub const CONFORMANCE: Stream<JournalReplay> = Stream::named("conformance.jsonl");
/// The smallest failing set of operations.
pub const WITNESS: Stream<Event> = Stream::named("witness/history.jsonl");

/// The plan of the run. [`PlanOutline`] reads the parts that the checker and reports need.
pub const PLAN: &str = "plan.json";
/// The [`crate::recording::raft_event::EventSources`] that the target declared.
pub const EVENT_SOURCES: &str = "event-sources.json";
/// The [`crate::run::custom::Test`] that made the run, and the results of its own model and checks.
pub const TEST: &str = "test.json";
/// The background faults that a simulated run derived from its seed. For information only.
pub const BACKGROUND_FAULTS: &str = "weather.json";
/// The [`RunRecord`]. It is written last, so a run without it did not finish.
pub const RUN: &str = "run.json";
/// The [`Figures`] that the index shows for the run.
pub const FIGURES: &str = "figures.json";
/// The HTML report.
pub const REPORT: &str = "report.html";
/// A short Markdown report, for a CI step summary.
pub const SUMMARY: &str = "summary.md";
/// The checks as JUnit XML.
pub const JUNIT: &str = "junit.xml";
/// How often replays of the plan reproduced the failure, as a [`crate::store::rate::Rate`].
pub const REPLAYS: &str = "replays.json";
/// The runs directory for those replays.
pub const REPLAY_RUNS: &str = "replays";
/// The plan for a replay with only the clients that saw the violation.
pub const WITNESS_PLAN: &str = "replays/witness-plan.json";
/// The smallest plan that still fails in the same way.
pub const SHRUNK_PLAN: &str = "shrunk/plan.json";
/// The [`Shrunk`] summary of that plan.
pub const SHRUNK: &str = "shrunk/shrunk.json";
/// The progress of the shrinker of earlier releases. Their run folders may have it.
pub const SHRINK_STEPS: &str = "shrunk/steps.json";
/// The plan that the shrinker of earlier releases was trying. Their run folders may have it.
pub const SHRINK_CANDIDATE: &str = "shrunk/candidate.json";
/// The runs directory of the shrinker. It keeps the runs of the plans that failed, and its journal.
pub const SHRINK_RUNS: &str = "shrunk/runs";
/// The explanation of the witness, as text.
pub const EXPLANATION: &str = "witness/explain.txt";
/// The runner's own log.
pub const RUNNER_LOG: &str = "logs/whitewater.log";

/// The folder of the nodes' traces.
pub const TRACES: &str = "trace";
/// The folder of the traces and assertion files that third-party servers write.
pub const SERVER_OUTPUT: &str = "events";
/// The folder of the nodes' logs.
pub const LOGS: &str = "logs";
/// The folder of the nodes' data directories.
pub const DATA: &str = "data";
/// Lists the node data that was too large to keep.
pub const DATA_LEFT_OUT: &str = "data/left-out.txt";
/// The folder of the nodes' journals.
pub const JOURNALS: &str = "journal";

/// In the runs directory: a link to the newest run.
pub const LATEST: &str = "latest";
/// In the runs directory: a link to the newest run with a violation.
pub const LAST_FAILED: &str = "last-failed";
/// In the runs directory: the HTML index of all runs.
pub const INDEX: &str = "index.html";
/// In the runs directory: one line for each finished run, kept even after its folder is deleted.
pub const RUN_LINES: Stream<RunLine> = Stream::named(RUN_LINES_NAME);
const RUN_LINES_NAME: &str = "index.jsonl";
/// In the runs directory: one line for each run that measured the power to detect a bug.
pub const POWER: Stream<PowerRun> = Stream::named("power.jsonl");
/// In the runs directory: the report of the latest such measurement.
pub const POWER_PAGE: &str = "power.html";
/// In the runs directory: a folder for each nightly campaign, with one [`night::ShardRecord`] per
/// shard.
pub const NIGHTS: &str = "nights";
/// In the runs directory: a folder for each comparison, with its [`comparison::ComparisonRecord`].
pub const COMPARISONS: &str = "comparisons";

/// The trace of a node such as `n1`.
pub fn trace(node: &str) -> Stream<Record> {
    Stream::large(format!("{TRACES}/{node}.jsonl").into())
}

/// The path of the log of a node such as `n1`.
pub fn log(node: &str) -> String {
    format!("{LOGS}/{node}.log")
}

/// The path of the file that a source's lines are in, for one boot of a node such as `n1`.
pub fn source_file(source: Source, node: &str, boot: u64) -> Option<String> {
    match source {
        Source::Log => Some(log(node)),
        Source::Trace => Some(format!("{SERVER_OUTPUT}/{node}-boot{boot}.trace.jsonl")),
        Source::Assertions => Some(format!("{SERVER_OUTPUT}/{node}-boot{boot}.assertions.jsonl")),
        Source::Bundled => Some(trace(node).to_string()),
        Source::Status | Source::Runner => None,
    }
}

/// The path of the data directory of a node such as `n1`.
pub fn data(node: &str) -> String {
    format!("{DATA}/{node}")
}

/// The traces in a run folder, sorted by name.
///
/// # Errors
/// Fails if the trace folder exists but cannot be listed.
pub fn traces(folder: &Path) -> io::Result<Vec<Stream<Record>>> {
    let traces = folder.join(TRACES);
    if !traces.is_dir() {
        return Ok(Vec::new());
    }
    let mut nodes = Vec::new();
    for entry in traces.read_dir()? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        let name = file::uncompressed(Path::new(&name)).to_str().unwrap_or_default();
        nodes.extend(name.strip_suffix(".jsonl").map(str::to_owned));
    }
    nodes.sort();
    // A kill during compression can leave both forms of a trace.
    nodes.dedup();
    Ok(nodes.iter().map(|node| trace(node)).collect())
}

/// Reads the target's declaration of its events. Returns `None` if the run has none.
pub(crate) fn event_sources(folder: &Path) -> Result<Option<EventSources>, CheckError> {
    read_optional(&folder.join(EVENT_SOURCES), "expected the sources of events")
}

/// Reads a file with one JSON object of this [`SCHEMA_VERSION`]. Returns `None` if it is missing.
pub(crate) fn read_optional<T: DeserializeOwned>(
    path: &Path,
    expected: &str,
) -> Result<Option<T>, CheckError> {
    if_exists(read_versioned(path, SCHEMA_VERSION, Some(expected)))
}

/// Reads a file with one versioned JSON object. `known` is the newest supported version, and
/// `expected` is a prefix for parse errors.
fn read_versioned<T: DeserializeOwned>(
    path: &Path,
    known: u32,
    expected: Option<&str>,
) -> Result<T, CheckError> {
    let mut text = Vec::new();
    file::text(path)?.read_to_end(&mut text).map_err(CheckError::read(path))?;
    // Check the version first, because this build may be unable to parse a newer format.
    match Newer::in_json(known, &text) {
        Some(newer) => Err(CheckError::newer(path)(newer)),
        None => serde_json::from_slice(&text).map_err(CheckError::malformed(path, expected)),
    }
}

fn if_exists<T>(read: Result<T, CheckError>) -> Result<Option<T>, CheckError> {
    match read {
        Err(CheckError::Read { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
            Ok(None)
        }
        read => read.map(Some),
    }
}

/// A file name without its `.gz` suffix.
pub fn plain_name(name: &str) -> &str {
    file::uncompressed(Path::new(name)).to_str().unwrap_or(name)
}

/// The names of the links to runs. If an archiver followed the links, an archive contains folders
/// with these names, which duplicate other runs.
pub const LINKS: [&str; 2] = [LATEST, LAST_FAILED];

/// Whether a folder contains any file that a run writes. An interrupted run may have only a few.
pub fn is_run(folder: &Path) -> bool {
    let names = [PLAN, RUN].map(|name| folder.join(name));
    let streams =
        [HISTORY.path(folder), STATUS.path(folder), FAULTS.path(folder), PROCESSES.path(folder)];
    let has_traces = || traces(folder).is_ok_and(|traces| !traces.is_empty());
    names.iter().chain(&streams).any(|path| path.is_file()) || has_traces()
}
