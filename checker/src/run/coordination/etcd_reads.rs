//! Turns the operations of an etcd report into a history of registers, so that its reads count for the verdict.
//!
//! Each step of a transaction, and each key that a range returned, becomes an operation of its own. That only allows more
//! orders, so a violation of this history is one of the report.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Cursor;

use serde::Deserialize;
use serde_json::{Value, json};
use whitewater_history::internal::{Assessment, Guarantees, check_guarantee};
use whitewater_history::{CheckError, Options, history};

/// A record of `operations.json`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Operation {
    pub(super) input: Value,
    pub(super) call: u64,
    pub(super) output: Value,
    pub(super) r#return: u64,
}

impl Operation {
    /// The steps of a transaction that may have run, each with its result. Without a response, those are both branches.
    pub(super) fn steps(&self) -> impl Iterator<Item = (&Value, &Value)> {
        let response = &self.output["Txn"];
        let branches = [("OperationsOnSuccess", false), ("OperationsOnFailure", true)].into_iter();
        let taken =
            branches.filter(|it| !response.is_object() || (response["Failure"] == true) == it.1);
        let steps = taken.flat_map(|it| self.input["Txn"][it.0].as_array().into_iter().flatten());
        steps.enumerate().map(|(at, step)| (step, &response["Results"][at]))
    }
}

#[derive(Default)]
pub(super) struct Registers {
    /// The number of reads of each key, and all its operations as JSON lines.
    keys: BTreeMap<String, (usize, String)>,
    /// The keys that the end of a lease can delete at any time.
    leased: BTreeSet<String>,
}

impl Registers {
    pub(super) fn add(&mut self, client: u32, operation: &Operation) {
        let Operation { input, output, .. } = operation;
        let is_answered = output["Range"].is_object() || output["Txn"].is_object();
        let mut add = |op: &str, key: &Value, value: Option<String>| {
            let (input, output) = match op {
                "get" => (
                    json!({ "op": op, "key": key }),
                    json!({ "found": value.is_some(), "value": value }),
                ),
                _ => (json!({ "op": op, "key": key, "value": value }), Value::Null),
            };
            let (call, end) =
                (operation.call, is_answered.then_some(operation.r#return.max(operation.call)));
            let record = json!({ "client": client, "call": call, "return": end, "input": input, "output": output });
            let (reads, lines) =
                self.keys.entry(key.as_str().unwrap_or_default().to_owned()).or_default();
            *reads += usize::from(op == "get");
            *lines += &format!("{record}\n");
        };
        for (step, result) in operation.steps().chain([(input, &output["Range"])]) {
            let (put, range) = (&step["Put"], &step["Range"]);
            match step["Type"].as_str().unwrap_or_default() {
                "put-operation" if is_set(&put["LeaseID"]) => {
                    self.leased.extend(put["Key"].as_str().map(str::to_owned))
                }
                "put-operation" => add("put", &put["Key"], Some(text(&put["Value"]))),
                "delete-operation" => add("delete", &step["Delete"]["Key"], None),
                "range" | "range-operation"
                    if result.is_object() && !is_set(&range["Revision"]) =>
                {
                    let found = result["KVs"].as_array().map_or(&[][..], Vec::as_slice);
                    // A request for only keys or only their count returns no values.
                    for pair in found.iter().filter(|_| range["KeysOnly"] != true) {
                        add("get", &pair["Key"], Some(text(&pair["Value"])));
                    }
                    if found.is_empty() && !is_set(&range["End"]) && !is_set(&result["Count"]) {
                        add("get", &range["Start"], None);
                    }
                }
                _ => {}
            }
        }
    }

    fn checkable(&self) -> impl Iterator<Item = &(usize, String)> {
        self.keys.iter().filter(|(key, it)| it.0 > 0 && !self.leased.contains(*key)).map(|it| it.1)
    }

    pub(super) fn note(&self) -> String {
        let reads: usize = self.checkable().map(|it| it.0).sum();
        format!(
            "the values of {reads} reads were checked for linearizability. Reads of past revisions or of keys with a lease, keys that are missing from a range, and the conditions and atomicity of transactions were not checked"
        )
    }

    /// `None` if there is no read to check.
    pub(super) fn check(
        &self,
        name: &str,
        options: &Options,
    ) -> Result<Option<Assessment>, CheckError> {
        let lines: String = self.checkable().map(|it| it.1.as_str()).collect();
        if lines.is_empty() {
            return Ok(None);
        }
        let source = history::read_from(name, Box::new(Cursor::new(lines)), options)?;
        Ok(Some(check_guarantee(Guarantees::default(), name, &source, None, options)?.0))
    }
}

fn is_set(json: &Value) -> bool {
    !(json.is_null() || *json == 0 || *json == "")
}

/// etcd records only a hash of a long value.
pub(super) fn text(value: &Value) -> String {
    match value["Hash"].as_u64() {
        Some(hash @ 1..) => format!("(hash {hash})"),
        _ => value["Value"].as_str().unwrap_or_default().to_owned(),
    }
}
