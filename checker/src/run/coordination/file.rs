//! Checks a file of watches and leases on its own.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::time::Instant;

use hashbrown::HashSet;
use whitewater_history::analysis::Analysis;
use whitewater_history::internal::{Assessment, TypedLines, canary, conclude};
use whitewater_history::{CheckError, HistoryReport, Options};

use super::{Circumstances, assess, etcd};
use crate::recording::coordination::{Entry, Record};

type Records = TypedLines<Record>;

/// The result of checking a file.
#[derive(Debug)]
pub struct CheckedFile {
    /// The results of the checks.
    pub analysis: Analysis,
    /// The statistics and notes.
    pub report: HistoryReport,
    /// What the file contains.
    pub records: Vec<Record>,
}

pub(super) fn to_line(record: &Record) -> String {
    serde_json::to_string(record).expect("a record has no maps")
}

/// Whether a path is a file of watches and leases, a `watch.json` of etcd's robustness tests, or a folder of those.
pub fn is_coordination(path: &Path) -> bool {
    is_native(path) || !etcd::watch_files(path).is_empty()
}

fn is_native(path: &Path) -> bool {
    // Reading from a pipe would take its first line away.
    path.is_file() && File::open(path).is_ok_and(Records::recognizes)
}

/// Returns whether a stream has watches and leases, and the whole stream.
///
/// # Errors
/// Fails if the stream is unreadable.
pub fn recognize_stream(
    mut input: Box<dyn Read + Send>,
) -> io::Result<(bool, Box<dyn Read + Send>)> {
    let mut start = Vec::new();
    input.by_ref().take(Records::START_BYTES).read_to_end(&mut start)?;
    Ok((Records::recognizes(&start[..]), Box::new(io::Cursor::new(start).chain(input))))
}

/// Checks a path for which [`is_coordination`] holds.
///
/// # Errors
/// Fails if a file is unreadable, malformed or too large.
pub fn check_coordination(path: &Path, options: &Options) -> Result<CheckedFile, CheckError> {
    if is_native(path) {
        let file = File::open(path).map_err(CheckError::read(path))?;
        return check_stream(&path.display().to_string(), file, options);
    }
    let began = Instant::now();
    let (records, reads) = etcd::read(path, options)?;
    check(("etcd-watch", etcd::NAME), records, began, options, || reads.check(etcd::NAME, options))
}

/// Checks the content of a `coordination.jsonl`. Messages use `name` as the file name.
///
/// # Errors
/// See [`check_coordination`].
pub fn check_stream(
    name: &str,
    input: impl Read + Send,
    options: &Options,
) -> Result<CheckedFile, CheckError> {
    let began = Instant::now();
    check(("coordination", name), Records::read(name, input, options)?, began, options, || Ok(None))
}

fn check(
    (format, name): (&str, &str),
    file: Records,
    began: Instant,
    options: &Options,
    check_reads: impl FnOnce() -> Result<Option<Assessment>, CheckError>,
) -> Result<CheckedFile, CheckError> {
    let (Records { lines: records, bytes, mut notes, cut_at }, parsed) = (file, Instant::now());
    let own = assess(name, &records, &Circumstances::default(), options.budget)?;
    let analysis =
        conclude(check_reads()?.into_iter().chain(own).chain(options.canary.then(canary)));
    notes.extend(cut_at.map(|line| format!("{name}:{line} is incomplete and was left out")));
    if records.iter().any(|it| matches!(it.entry, Entry::Acquire { .. } | Entry::Healed { .. })) {
        notes.push("the time bounds assume correct clocks and an idle machine; to allow for clock faults and stalls, check the whole run".to_owned());
    }
    let entries = records.iter().map(|it| &it.entry);
    let keys = entries.clone().filter_map(Entry::key).collect::<HashSet<_>>().len() as u64;
    let operations =
        entries.filter(|it| it.request_name().is_some() || it.position().is_some()).count() as u64;
    let [parse_ms, check_ms] = [parsed - began, parsed.elapsed()].map(|it| it.as_secs_f64() * 1e3);
    let format = format.to_owned();
    let report = HistoryReport {
        operations,
        keys,
        format,
        bytes,
        parse_ms,
        check_ms,
        notes,
        ..HistoryReport::default()
    };
    Ok(CheckedFile { analysis, report, records })
}
