//! The run folder: what every file in it is called, what form it has, and how it is read and written.
//!
//! Real runs and the simulator write through this module; checker, reports and commands read through it.
//! No name of a file stands anywhere else. docs/formats.md is the page for people.
//!
//! - A [`Stream`] is a file of JSON lines, written as things happen ([`Lines`]) or as a whole. Its strict reader
//!   is for verdicts, its lenient one for pictures.
//! - [`RunRecord`], [`PlanOutline`] and [`Figures`] are files of one JSON object.
//! - [`compress`] makes a run small once it was judged; readers do not notice.
//! - [`write_whole`] and [`write_json`] write what is read as a whole: nobody ever sees half of it.
//!
//! # Versions
//!
//! One number covers the folder: [`SCHEMA_VERSION`]. It stands in the first line of the history (as the fact
//! `recording`), which is there from the beginning, and in the run's record, which is there at the end; so also
//! status, processes, faults and traces have it. The plan ([`plan::SCHEMA_VERSION`]) and a replay of journals
//! ([`crate::conformance::SCHEMA_VERSION`]) can be made without a run and have their own. A reader refuses
//! what is newer ([`crate::CheckError::Newer`]) and reads what is older.

pub mod comparison;
pub mod night;
pub mod plan;
mod record;
mod stream;

use std::borrow::Cow;
use std::io::{self, Read};
use std::path::Path;

use serde::de::DeserializeOwned;
use whitewater_raft::event::Record;

use crate::conformance::JournalReplay;
use crate::error::CheckError;
use crate::event::Event;
use crate::fault::FaultRecord;
use crate::file;
use crate::observation::{ProcessEvent, StatusPoll};
use crate::version::Newer;

pub use crate::file::text as file_text;
pub use plan::PlanOutline;
pub(crate) use record::recorded;
pub use record::{
    Environment, Figures, FinalStatus, Judged, Part, PowerRun, RunLine, RunRecord, Settings,
    Shrunk, replays,
};
pub(crate) use stream::Numbered;
pub use stream::{Lines, Stream, compress, write_json, write_whole};

/// The version of the folder's format.
///
/// Version 2 has facts in the history, `judged` in the record, and checks with a `state` in place of a
/// `verdict`.
pub const SCHEMA_VERSION: u32 = 2;

/// What clients did and saw, and what the nemesis did.
pub const HISTORY: Stream<Event> = Stream::large(Cow::Borrowed("history.jsonl"));
/// What became of each fault.
pub const FAULTS: Stream<FaultRecord> = Stream::named("faults.jsonl");
/// Answers of the nodes to status polls.
pub const STATUS: Stream<StatusPoll> = Stream::large(Cow::Borrowed("status.jsonl"));
/// Starts and exits of the servers.
pub const PROCESSES: Stream<ProcessEvent> = Stream::named("processes.jsonl");
/// What a replay of each journal found.
pub const CONFORMANCE: Stream<JournalReplay> = Stream::named("conformance.jsonl");
/// The smallest failing set of operations.
pub const WITNESS: Stream<Event> = Stream::named("witness/history.jsonl");

/// What was decided before the run: [`PlanOutline`] for readers who do not carry it out.
pub const PLAN: &str = "plan.json";
/// What the seed of a simulated run drew beside the plan; for people.
pub const WEATHER: &str = "weather.json";
/// The run's record, [`RunRecord`]. Written last; absent means that the run did not end.
pub const RUN: &str = "run.json";
/// What the index needs of a run: [`Figures`].
pub const FIGURES: &str = "figures.json";
/// The page.
pub const REPORT: &str = "report.html";
/// The page in short, for a CI step summary.
pub const SUMMARY: &str = "summary.md";
/// The checks as JUnit has them.
pub const JUNIT: &str = "junit.xml";
/// How often the same plan failed in the same way again: [`crate::rate::Rate`].
pub const REPLAYS: &str = "replays.json";
/// The runs of these replays: a folder of runs of its own.
pub const REPLAY_RUNS: &str = "replays";
/// The plan of a replay with only the clients that saw the violation.
pub const WITNESS_PLAN: &str = "replays/witness-plan.json";
/// The smallest plan that still fails in the same way.
pub const SHRUNK_PLAN: &str = "shrunk/plan.json";
/// What it is like: [`Shrunk`].
pub const SHRUNK: &str = "shrunk/shrunk.json";
/// How far the search for it is, for whoever goes on with it.
pub const SHRINK_STEPS: &str = "shrunk/steps.json";
/// The plan that it tries.
pub const SHRINK_CANDIDATE: &str = "shrunk/candidate.json";
/// Its runs, of which the newest with the violation is kept: a folder of runs of its own.
pub const SHRINK_RUNS: &str = "shrunk/runs";
/// What the witness says, in words.
pub const EXPLANATION: &str = "witness/explain.txt";
/// What the runner logged.
pub const RUNNER_LOG: &str = "logs/whitewater.log";

/// The folder of the nodes' traces.
pub const TRACES: &str = "trace";
/// The folder of the nodes' logs.
pub const LOGS: &str = "logs";
/// The folder of the nodes' disks.
pub const DATA: &str = "data";
/// What of the nodes' disks is not kept, where they were too large.
pub const DATA_LEFT_OUT: &str = "data/left-out.txt";
/// The folder of the nodes' journals.
pub const JOURNALS: &str = "journal";

/// Beside the folders of runs: the link to the newest one.
pub const LATEST: &str = "latest";
/// Beside the folders of runs: the link to the newest one with a violation.
pub const LAST_FAILED: &str = "last-failed";
/// Beside the folders of runs: the page over all of them.
pub const INDEX: &str = "index.html";
/// Beside the folders of runs: a line for each run that ended, also where its folder is gone.
pub const RUN_LINES: Stream<RunLine> = Stream::named("index.jsonl");
/// Beside the folders of runs: a line for each run that was to find a bug.
pub const POWER: Stream<PowerRun> = Stream::named("power.jsonl");
/// Beside the folders of runs: the page of the newest measurement of that kind.
pub const POWER_PAGE: &str = "power.html";
/// Beside the folders of runs: a folder for each night, with a file for each of its shards ([`night::NightRecord`]).
pub const NIGHTS: &str = "nights";
/// Beside the folders of runs: a folder for each comparison of two builds ([`comparison::ComparisonRecord`]).
pub const COMPARISONS: &str = "comparisons";

/// What a node says of itself; `node` as `n1`.
pub fn trace(node: &str) -> Stream<Record> {
    Stream::large(format!("{TRACES}/{node}.jsonl").into())
}

/// What a node logged; `node` as `n1`.
pub fn log(node: &str) -> String {
    format!("{LOGS}/{node}.log")
}

/// A node's disk; `node` as `n1`.
pub fn data(node: &str) -> String {
    format!("{DATA}/{node}")
}

/// The traces that a folder has, by name.
///
/// # Errors
/// Where there is a folder of traces and it cannot be listed.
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
    // Where a kill left it plain and compressed.
    nodes.dedup();
    Ok(nodes.iter().map(|node| trace(node)).collect())
}

/// A file of one JSON object, which says its version; `known` is the newest one. `expected` is put before the parser's words.
fn read_versioned<T: DeserializeOwned>(
    path: &Path,
    known: u32,
    expected: Option<&str>,
) -> Result<T, CheckError> {
    let mut text = Vec::new();
    file::text(path)?.read_to_end(&mut text).map_err(CheckError::read(path))?;
    // The version first: a newer form need not be one that this build can read.
    match Newer::in_json(known, &text) {
        Some(newer) => Err(CheckError::newer(path)(newer)),
        None => serde_json::from_slice(&text).map_err(CheckError::malformed(path, expected)),
    }
}

fn if_there<T>(read: Result<T, CheckError>) -> Result<Option<T>, CheckError> {
    match read {
        Err(CheckError::Read { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
            Ok(None)
        }
        read => read.map(Some),
    }
}

/// What a file is called where it is not compressed.
pub fn plain_name(name: &str) -> &str {
    file::uncompressed(Path::new(name)).to_str().unwrap_or(name)
}

/// Names of links that lead to runs. An archive of a folder of runs may have folders in their place, as whoever packed it
/// followed them: copies of runs that it has as well.
pub const LINKS: [&str; 2] = [LATEST, LAST_FAILED];

/// Whether a folder holds anything that a run leaves; one that was cut short may have little of it.
pub fn is_run(folder: &Path) -> bool {
    let names = [PLAN, RUN].map(|name| folder.join(name));
    let streams =
        [HISTORY.path(folder), STATUS.path(folder), FAULTS.path(folder), PROCESSES.path(folder)];
    let has_traces = || traces(folder).is_ok_and(|traces| !traces.is_empty());
    names.iter().chain(&streams).any(|path| path.is_file()) || has_traces()
}
