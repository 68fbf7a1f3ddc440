//! Translates the requests and responses in the `operations.json` files of etcd's robustness tests.
//!
//! Gets, puts and deletes of single keys are register operations. Requests that involve several
//! keys, revisions or leases cannot be expressed as registers, and are refused.

use serde_json::{Value as Json, json};

use super::{Record, Translated};
use crate::event::EventType;

pub(super) const NOTE: &str = "this is a history of etcd's robustness tests. The values of keys \
    were checked; revisions, delete counts and reads of past revisions were not";

/// A request that cannot be expressed as an operation on a register.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unsupported {
    #[error("cannot check a request of type {0:?}. {ADVICE}")]
    Request(String),
    #[error("cannot check an operation of type {0:?}. {ADVICE}")]
    Operation(String),
    #[error("cannot check a transaction that compares revisions or versions. {ADVICE}")]
    Conditions,
    #[error("cannot check a transaction with several operations. {ADVICE}")]
    SeveralOperations,
    #[error("cannot check a put with a lease. {ADVICE}")]
    Lease,
    #[error("cannot check a read of a range of keys. {ADVICE}")]
    Range,
    #[error("cannot check a request without a key. {ADVICE}")]
    NoKey,
}

const ADVICE: &str = "From etcd's robustness tests, only gets, puts and deletes of single keys are \
    supported; use etcd's own validator for this history";

pub(super) fn is_request(input: &Json) -> bool {
    input["Type"].is_string() && (input.get("Txn").is_some() || input.get("Range").is_some())
}

/// The type of a request that neither reads nor changes the current value of a key.
pub(super) fn ignored(input: &Json) -> Option<&str> {
    match input["Type"].as_str()? {
        "range" if is_set(&input["Range"]["Revision"]) => Some("range at a revision"),
        // A put with a lease is refused, so no key can depend on these leases.
        request @ ("leaseGrant" | "leaseRevoke" | "defragment" | "compact") => Some(request),
        _ => None,
    }
}

pub(super) fn translate(record: &Record) -> Result<Translated, Unsupported> {
    let Record { input, output, .. } = record;
    let mut operation = match input["Type"].as_str().unwrap_or_default() {
        "range" => get(&input["Range"], &output["Range"])?,
        "txn" => transaction(&input["Txn"], &output["Txn"])?,
        other => return Err(Unsupported::Request(other.to_owned())),
    };
    let is_answered = output["Range"].is_object() || output["Txn"].is_object();
    if is_set(&output["Error"]) || !is_answered {
        operation.outcome = EventType::Info;
    }
    Ok(operation)
}

fn transaction(request: &Json, response: &Json) -> Result<Translated, Unsupported> {
    let list = |name: &str| request[name].as_array().map_or(&[][..], Vec::as_slice);
    if !list("Conditions").is_empty() {
        return Err(Unsupported::Conditions);
    }
    let [step] = list("OperationsOnSuccess") else {
        return Err(Unsupported::SeveralOperations);
    };
    let (put, delete) = (&step["Put"], &step["Delete"]);
    match step["Type"].as_str().unwrap_or_default() {
        "range-operation" => get(&step["Range"], &response["Results"][0]),
        "put-operation" if is_set(&put["LeaseID"]) => Err(Unsupported::Lease),
        "put-operation" => Ok(Translated::new("put", Some(key(&put["Key"])?), Some(value(put)))),
        "delete-operation" => Ok(Translated::new("delete", Some(key(&delete["Key"])?), None)),
        other => Err(Unsupported::Operation(other.to_owned())),
    }
}

fn get(request: &Json, response: &Json) -> Result<Translated, Unsupported> {
    if is_set(&request["End"]) {
        return Err(Unsupported::Range);
    }
    let result = Some(response["KVs"].get(0).map_or(Json::Null, value));
    Ok(Translated { result, ..Translated::new("get", Some(key(&request["Start"])?), None) })
}

fn key(json: &Json) -> Result<Json, Unsupported> {
    json.is_string().then(|| json.clone()).ok_or(Unsupported::NoKey)
}

/// The value of a put or of a returned key. etcd records only a hash of a long value.
fn value(holder: &Json) -> Json {
    let value = &holder["Value"];
    match is_set(&value["Hash"]) {
        true => json!({"hash": value["Hash"]}),
        false => value["Value"].as_str().unwrap_or_default().into(),
    }
}

fn is_set(json: &Json) -> bool {
    !(json.is_null() || *json == 0 || *json == "")
}
