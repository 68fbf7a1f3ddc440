//! Converts a report of etcd's robustness tests: the `watch.json` and `operations.json` in each `client-N` folder.
//!
//! Keys there also change when a lease ends, so an event without a write is not a violation.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use whitewater_history::internal::file;
use whitewater_history::{CheckError, Options};

use crate::recording::coordination::{Entry, KeyChange, Record};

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
    #[serde(default)]
    value: Value,
    revision: u64,
}

#[derive(PartialEq, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum EventType {
    PutOperation,
    DeleteOperation,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Operation {
    input: Value,
    call: u64,
    output: Value,
    r#return: u64,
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

/// Returns the records, and a note on what they leave out.
pub(super) fn read(path: &Path, options: &Options) -> Result<(Vec<Record>, String), CheckError> {
    let mut records =
        vec![Record::new(0, Entry::Start { watches: true, leases: false, all_writes: false })];
    // What cannot be read stays in the list, so that it is reported below.
    let mut files: Vec<_> = candidates(path, OPERATIONS)
        .filter(|it| it.is_file() || is_inaccessible(it))
        .chain(candidates(path, WATCHES).filter(|it| is_inaccessible(it)))
        .chain(watch_files(path))
        .collect();
    files.sort();
    if files.iter().filter_map(|it| it.metadata().ok()).map(|it| it.len()).sum::<u64>()
        > options.memory_bytes
    {
        return Err(CheckError::TooLarge {
            file: path.display().to_string(),
            what: "MiB of memory are needed (see --memory)",
            limit: options.memory_bytes >> 20,
        });
    }
    for file in files {
        let folder = file.parent().and_then(Path::file_name).and_then(|it| it.to_str());
        let client = folder.and_then(|it| it.strip_prefix("client-")?.parse().ok()).unwrap_or(1);
        match file.ends_with(OPERATIONS) {
            true => each(&file, |it| add_writes(&mut records, client, &it))?,
            false => each(&file, |it| add_watch(&mut records, client, it))?,
        }
    }
    records.sort_by_key(|it| it.time_ns);
    let writes = records.iter().filter(|it| matches!(it.entry, Entry::Ok { .. })).count();
    let note = format!(
        "these are watches of etcd's robustness tests. They were compared with each other and with {writes} acknowledged writes. Previous values, create flags, the grouping of events into responses, events without a write, and reads were not checked"
    );
    Ok((records, note))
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
            let value = (it.r#type == EventType::PutOperation).then(|| text(&it.value));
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
    let branch =
        if response["Failure"] == true { "OperationsOnFailure" } else { "OperationsOnSuccess" };
    for (at, step) in operation.input["Txn"][branch].as_array().into_iter().flatten().enumerate() {
        let key = |kind: &str| step[kind]["Key"].as_str().unwrap_or_default().to_owned();
        let entry = match EventType::deserialize(&step["Type"]) {
            Ok(EventType::PutOperation) => {
                Entry::Put { key: key("Put"), value: text(&step["Put"]["Value"]) }
            }
            Ok(EventType::DeleteOperation) if response["Results"][at]["Deleted"] == 1 => {
                Entry::Delete { key: key("Delete") }
            }
            _ => continue,
        };
        let call = records.len() as u64;
        records.push(Record { time_ns: operation.call, client, ..Record::new(call, entry) });
        records.push(Record {
            time_ns: operation.r#return.max(operation.call),
            ..Record::new(call, Entry::Ok { revision: Some(revision), token: None })
        });
    }
}

/// etcd records only a hash of a long value.
fn text(value: &Value) -> String {
    match value["Hash"].as_u64() {
        Some(hash @ 1..) => format!("(hash {hash})"),
        _ => value["Value"].as_str().unwrap_or_default().to_owned(),
    }
}
