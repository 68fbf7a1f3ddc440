//! Reads files of watches and leases, and checks one on its own.

use std::io::{BufRead, Read};
use std::path::Path;
use std::time::Instant;

use hashbrown::HashSet;
use rayon::prelude::*;
use whitewater_history::analysis::Analysis;
use whitewater_history::internal::{canary, conclude, file, without_location};
use whitewater_history::{CheckError, HistoryReport, Options};

use super::{Circumstances, assess, etcd};
use crate::recording::coordination::{Entry, Record};

/// The text is parsed in blocks of about this size.
const BLOCK_BYTES: u64 = 4 << 20;
const LINE_BYTES_MAX: u64 = 16 << 20;
/// A record and its part of the checker's tables take about this much memory, besides its text.
const RECORD_BYTES: u64 = 200;

pub(super) fn to_line(record: &Record) -> String {
    serde_json::to_string(record).expect("a record has no maps")
}

/// The records of a file. The second value describes a last line that was cut off, as by a killed runner.
pub(crate) fn read(
    path: &Path,
    options: &Options,
) -> Result<(Vec<Record>, Option<String>), CheckError> {
    let (mut text, name) = (file::text(path)?, path.display().to_string());
    let (mut records, mut block, mut bytes) = (Vec::new(), Vec::new(), 0);
    loop {
        block.clear();
        text.by_ref().take(BLOCK_BYTES).read_to_end(&mut block).map_err(CheckError::read(path))?;
        let rest = text
            .by_ref()
            .take(LINE_BYTES_MAX)
            .read_until(b'\n', &mut block)
            .map_err(CheckError::read(path))?;
        if rest as u64 == LINE_BYTES_MAX {
            return Err(CheckError::TooLarge {
                file: name,
                what: "bytes in one line",
                limit: LINE_BYTES_MAX,
            });
        }
        bytes += block.len() as u64;
        if bytes + records.len() as u64 * RECORD_BYTES > options.memory_bytes {
            return Err(CheckError::TooLarge {
                file: name,
                what: "MiB of memory are needed (see --memory)",
                limit: options.memory_bytes >> 20,
            });
        }
        let (is_whole, lines) = (block.ends_with(b"\n"), block.trim_ascii_end());
        if block.is_empty() {
            return Ok((records, None));
        }
        let mut start = 0;
        let ends =
            memchr::memchr_iter(b'\n', lines).chain([lines.len()]).filter(|_| !lines.is_empty());
        let lines: Vec<&[u8]> =
            ends.map(|end| &lines[std::mem::replace(&mut start, end + 1)..end]).collect();
        let last = records.len() + lines.len();
        for parsed in lines.into_par_iter().map(parse).collect::<Vec<_>>() {
            let line = records.len() + 1;
            match parsed {
                Ok(record) => records.push(record),
                Err(_) if line == last && !is_whole => {
                    return Ok((records, Some(format!("{name}:{line} is incomplete"))));
                }
                Err(error) => {
                    return Err(CheckError::Malformed {
                        file: name,
                        line: line as u64,
                        column: error.column() as u64,
                        message: without_location(&error),
                    });
                }
            }
        }
        // A running test may complete the line later, and its rest is not a line of its own.
        if !is_whole {
            return Ok((records, None));
        }
    }
}

fn parse(line: &[u8]) -> serde_json::Result<Record> {
    // Validating the whole line is faster than validating each string.
    str::from_utf8(line).map_or_else(|_| serde_json::from_slice(line), serde_json::from_str)
}

/// Whether a path is a file of watches and leases, a `watch.json` of etcd's robustness tests, or a folder of those.
pub fn is_coordination(path: &Path) -> bool {
    is_native(path) || !etcd::watch_files(path).is_empty()
}

fn is_native(path: &Path) -> bool {
    // Reading from a pipe would take its first line away.
    let Some(Ok(text)) = path.is_file().then(|| file::text(path)) else { return false };
    text.take(4_096).split(b'\n').next().is_some_and(|line| line.is_ok_and(|it| parse(&it).is_ok()))
}

/// Checks a path for which [`is_coordination`] holds.
///
/// # Errors
/// Fails if a file is unreadable, malformed or too large.
pub fn check_coordination(
    path: &Path,
    options: &Options,
) -> Result<(Analysis, HistoryReport), CheckError> {
    let began = Instant::now();
    let (format, name, records, mut notes) = if is_native(path) {
        let (records, torn) = read(path, options)?;
        (
            "coordination",
            path.display().to_string(),
            records,
            Vec::from_iter(torn.map(|it| it + " and was left out")),
        )
    } else {
        let (records, note) = etcd::read(path, options)?;
        ("etcd-watch", "converted".to_owned(), records, vec![note])
    };
    let parsed = Instant::now();
    let analysis = conclude(
        assess(&name, &records, &Circumstances::default())?
            .into_iter()
            .chain(options.canary.then(canary)),
    );
    if records.iter().any(|it| matches!(it.entry, Entry::Acquire { .. } | Entry::Healed { .. })) {
        notes.push("the time bounds assume correct clocks and an idle machine; to allow for clock faults and stalls, check the whole run".to_owned());
    }
    let (mut operations, mut keys) = (0, HashSet::new());
    for record in &records {
        operations += u64::from(record.client > 0 || record.entry.position().is_some());
        if let Entry::Put { key, .. }
        | Entry::Delete { key }
        | Entry::Acquire { key, .. }
        | Entry::Watch { key, .. } = &record.entry
        {
            keys.insert(key);
        }
    }
    let [parse_ms, check_ms] = [parsed - began, parsed.elapsed()].map(|it| it.as_secs_f64() * 1e3);
    Ok((
        analysis,
        HistoryReport {
            operations,
            keys: keys.len() as u64,
            format: format.to_owned(),
            parse_ms,
            check_ms,
            notes,
            ..HistoryReport::default()
        },
    ))
}
