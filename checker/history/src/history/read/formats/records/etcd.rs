//! Translates the requests and responses in the `operations.json` files of etcd's robustness tests.
//!
//! Gets, puts and deletes of single keys are register operations. Requests that involve several
//! keys, revisions or leases cannot be expressed as registers, and are refused.

use serde_json::{Value as Json, json};

use super::error::{Problem, Unsupported};
use super::json::Kind;
use super::operations::Batch;
use super::reply::{Reply, Request, Rule};
use super::table::{Field, Table};
use super::time::NEVER;
use super::view::View;
use crate::history::Function;
use crate::history::read::unused::Unused;
use crate::response::{ErrorClass, Shown};

pub(super) const NOTE: &str = "this is a history of etcd's robustness tests. The values of keys \
    were checked; revisions, delete counts and reads of past revisions were not";

/// An operation, its key, and the value that it writes or reads.
type Translated = (Function, Json, Json);

/// The columns of the input and the output, if the file is etcd's.
pub(super) fn columns(table: &Table<'_>) -> Option<[Option<usize>; 2]> {
    let input = table.child(0, "input")?;
    let field = |name: &str| {
        table
            .child(input, &name.to_lowercase())
            .filter(|&it| table.columns[it].path.ends_with(name))
    };
    field("Txn").or(field("Range")).and(table.child(0, "call"))?;
    table.columns[field("Type")?]
        .counts
        .has(Kind::Text)
        .then(|| [Some(input), table.child(0, "output")])
}

/// The type of a request that neither reads nor changes the current value of a key.
fn ignored(input: &Json) -> Option<&str> {
    match input["Type"].as_str()? {
        "range" if is_set(&input["Range"]["Revision"]) => Some("range at a revision"),
        // A put with a lease is refused, so no key can depend on these leases.
        request @ ("leaseGrant" | "leaseRevoke" | "defragment" | "compact") => Some(request),
        _ => None,
    }
}

pub(super) fn add(
    batch: &mut Batch,
    view: &View<'_>,
    columns: [Option<usize>; 2],
) -> Result<(), Problem> {
    let row = view.record.call;
    let [input, output] =
        columns.map(|it| it.and_then(|it| row.get(it)).map_or("null", Field::json));
    let (input, output): (Json, Json) =
        (serde_json::from_str(input)?, serde_json::from_str(output)?);
    if let Some(request) = ignored(&input) {
        batch.tables.unused.add(Unused::Request, request, row.line());
        return Ok(());
    }
    let (function, key, value) = match input["Type"].as_str().unwrap_or_default() {
        "range" => get(&input["Range"], &output["Range"])?,
        "txn" => transaction(&input["Txn"], &output["Txn"])?,
        other => return Err(Unsupported::Request(other.to_owned()).into()),
    };
    let (key, value) = (key.to_string(), value.to_string());
    let has_output = output["Range"].is_object() || output["Txn"].is_object();
    let reply = Reply {
        unanswered: (view.returned == NEVER)
            .then_some(Rule::NoReturn)
            .or((!has_output).then_some(Rule::NoOutput)),
        error: is_set(&output["Error"]).then_some((ErrorClass::Unknown, Rule::Error)),
        value: if function == Function::Read {
            Shown::Value(Some(&*value))
        } else {
            Shown::Nothing
        },
        is_swapped: None,
    };
    let value = (function == Function::Write).then_some(&*value);
    batch.add(
        view,
        &Request { function, counting: None, key: Some(&key), value, expected: None },
        &reply,
    )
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
        "put-operation" => Ok((Function::Write, key(&put["Key"])?, value(put))),
        "delete-operation" => Ok((Function::Delete, key(&delete["Key"])?, Json::Null)),
        other => Err(Unsupported::Operation(other.to_owned())),
    }
}

fn get(request: &Json, response: &Json) -> Result<Translated, Unsupported> {
    if is_set(&request["End"]) {
        return Err(Unsupported::Range);
    }
    Ok((Function::Read, key(&request["Start"])?, response["KVs"].get(0).map_or(Json::Null, value)))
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
