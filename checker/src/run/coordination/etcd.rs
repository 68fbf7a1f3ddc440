//! Converts a report of etcd's robustness tests: the `watch.json` and `operations.json` in each `client-N` folder.
//!
//! Keys there also change when a lease ends, so an event without a write is not a violation.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use whitewater_history::internal::SharedSort;
use whitewater_history::internal::{TypedLines, ensure_memory, file};
use whitewater_history::{CheckError, Options};

use super::etcd_reads::{Operation, Registers, text};
use crate::recording::coordination::{Entry, KeyChange, Record, Start};

/// The file name with which findings cite the converted lines.
pub(super) const NAME: &str = "converted";
/// The memory for converting a report, as a multiple of its size.
const CONVERTED_FACTOR: usize = 6;

const WATCHES: &str = "watch.json";
const OPERATIONS: &str = "operations.json";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Watch {
    request: Request,
    responses: Option<Vec<Response>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Request {
    key: String,
    revision: i64,
    with_prefix: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Response {
    events: Option<Vec<Event>>,
    is_progress_notify: bool,
    revision: u64,
    time: u64,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Event {
    r#type: EventType,
    key: String,
    #[serde(default, deserialize_with = "value_text")]
    value: String,
    revision: u64,
}

/// Keeping the JSON tree of each value would take many times the memory.
fn value_text<'de, D: serde::Deserializer<'de>>(json: D) -> Result<String, D::Error> {
    Value::deserialize(json).map(|it| text(&it))
}

#[derive(PartialEq, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum EventType {
    PutOperation,
    DeleteOperation,
}

/// Where a file of this name may be: in the folder, or one level below it.
fn candidates(folder: &Path, name: &str) -> impl Iterator<Item = PathBuf> {
    let below = folder.read_dir().into_iter().flatten().flatten().map(|it| it.path());
    below.chain([folder.to_owned()]).map(move |it| it.join(name))
}

/// The watch files that a path stands for: itself, that of a client's folder, or those of a report.
pub(super) fn watch_files(path: &Path) -> Vec<PathBuf> {
    let own = file::uncompressed(path).ends_with(WATCHES).then(|| path.to_owned());
    candidates(path, WATCHES).chain(own).filter(|it| it.is_file()).collect()
}

/// Whether a file may exist but cannot be reached, for example because of permissions or a broken link.
fn is_inaccessible(path: &Path) -> bool {
    path.metadata().is_err_and(|error| match error.kind() {
        ErrorKind::NotFound => path.ancestors().any(|it| it.is_symlink() && !it.exists()),
        ErrorKind::NotADirectory => false,
        _ => true,
    })
}

/// Returns the watches with the writes, and the reads with the writes.
pub(super) fn read(
    path: &Path,
    options: &Options,
) -> Result<(TypedLines<Record>, Registers), CheckError> {
    let mut records = vec![Record::new(
        0,
        Entry::Start(Start { watches: true, all_writes: false, ..Start::default() }),
    )];
    // What cannot be read stays in the list, so that it is reported below.
    let mut files: Vec<_> = candidates(path, OPERATIONS)
        .filter(|it| it.is_file() || is_inaccessible(it))
        .chain(candidates(path, WATCHES).filter(|it| is_inaccessible(it)))
        .chain(watch_files(path))
        .collect();
    files.sort();
    // A file may be compressed.
    let size = |it: &PathBuf| {
        io::copy(&mut file::text(it)?, &mut io::sink()).map_err(CheckError::read(it))
    };
    let bytes = files.iter().map(size).sum::<Result<u64, _>>()?;
    if bytes > options.memory_bytes {
        return Err(CheckError::TooLarge {
            file: path.display().to_string(),
            what: "MiB of memory are needed (see --memory)",
            limit: options.memory_bytes >> 20,
        });
    }
    ensure_memory(&path.display().to_string(), CONVERTED_FACTOR * bytes as usize)?;
    // One client alone has read values that it did not write.
    let is_whole = path.is_dir() && files.iter().all(|it| it.parent() != Some(path));
    let mut registers = Registers::default();
    for file in files {
        let folder = file.parent().and_then(Path::file_name).and_then(|it| it.to_str());
        let client = folder.and_then(|it| it.strip_prefix("client-")?.parse().ok()).unwrap_or(1);
        match file.ends_with(OPERATIONS) {
            true => each(&file, |it| {
                add_writes(&mut records, client, &it);
                if is_whole {
                    registers.add(client, &it);
                }
            })?,
            false => each(&file, |it| add_watch(&mut records, client, it))?,
        }
    }
    records.order_by_key(|it| it.time_ns);
    let writes = records.iter().filter(|it| matches!(it.entry, Entry::Ok { .. })).count();
    let note = format!(
        "these are watches of etcd's robustness tests. They were compared with each other and with {writes} acknowledged writes. Previous values, create flags, the grouping of events into responses, and events without a write were not checked"
    );
    let reads = if is_whole {
        registers.note()
    } else {
        "reads were not checked; for that, check the folder of the whole report".to_owned()
    };
    Ok((TypedLines { lines: records, bytes, notes: vec![note, reads], cut_at: None }, registers))
}

fn each<T: DeserializeOwned>(path: &Path, mut add: impl FnMut(T)) -> Result<(), CheckError> {
    let mut values = serde_json::Deserializer::from_reader(file::text(path)?).into_iter();
    values
        .try_for_each(|it| it.map(&mut add))
        .map_err(CheckError::malformed(path, Some("expected a file of etcd's robustness tests")))
}

fn add_watch(records: &mut Vec<Record>, client: u32, Watch { request, responses }: Watch) {
    let (call, responses) = (records.len() as u64, responses.unwrap_or_default());
    let mut time_ns = responses.first().map_or(0, |it| it.time);
    let from = request.revision.try_into().unwrap_or(0);
    records.push(Record {
        time_ns,
        client,
        ..Record::new(
            call,
            Entry::Watch { key: request.key, prefix: request.with_prefix, from, resumes: None },
        )
    });
    for response in responses {
        // Sorting by time must not reorder the responses.
        time_ns = time_ns.max(response.time);
        let events = response.events.into_iter().flatten().map(|it| {
            let value = (it.r#type == EventType::PutOperation).then_some(it.value);
            Entry::Event(KeyChange { key: it.key, value, revision: it.revision })
        });
        let progress =
            response.is_progress_notify.then_some(Entry::Progress { revision: response.revision });
        records.extend(
            events.chain(progress).map(|entry| Record { time_ns, ..Record::new(call, entry) }),
        );
    }
}

fn add_writes(records: &mut Vec<Record>, client: u32, operation: &Operation) {
    let response = &operation.output["Txn"];
    let Some(revision) =
        operation.output["Revision"].as_u64().filter(|it| *it > 0 && response.is_object())
    else {
        return;
    };
    for (step, result) in operation.steps() {
        let key = |kind: &str| step[kind]["Key"].as_str().unwrap_or_default().to_owned();
        let entry = match EventType::deserialize(&step["Type"]) {
            Ok(EventType::PutOperation) => {
                Entry::Put { key: key("Put"), value: text(&step["Put"]["Value"]) }
            }
            Ok(EventType::DeleteOperation) if result["Deleted"] == 1 => {
                Entry::Delete { key: key("Delete") }
            }
            _ => continue,
        };
        let call = records.len() as u64;
        records.push(Record { time_ns: operation.call, client, ..Record::new(call, entry) });
        records.push(Record {
            time_ns: operation.r#return.max(operation.call),
            ..Record::new(call, Entry::ok(Some(revision)))
        });
    }
}
