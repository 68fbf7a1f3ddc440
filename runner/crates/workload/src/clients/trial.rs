//! A few requests of each workload with their correct results, for `whitewater try`.

use bytes::Bytes;
use serde_json::{Value, json};
use whitewater_target::{Change, Request};

#[derive(Debug)]
pub enum Expected {
    Done,
    Refused,
    /// The value as the history would have it.
    Value(Value),
}

/// A workload's requests on a new key, each with its name in the target file and its correct result.
pub fn script(workload: &str, key: &str) -> Vec<(&'static str, Request, Expected)> {
    let change = |change| Request::Write { key: key.to_owned(), change, command: (0, 0) };
    let done = |name, kind: fn(Bytes) -> Change, value: &'static str| {
        (name, change(kind(value.into())), Expected::Done)
    };
    let read = |value| {
        ("read", Request::Get { key: key.to_owned(), leader_only: false }, Expected::Value(value))
    };
    let dequeue = |value| ("dequeue", change(Change::Dequeue), Expected::Value(value));
    match workload {
        "append" => vec![
            done("append", Change::Append, "1;"),
            done("append", Change::Append, "2;"),
            read(json!("1;2;")),
        ],
        "set" => {
            vec![done("add", Change::Add, "1"), done("add", Change::Add, "2"), read(json!([1, 2]))]
        }
        "counter" => vec![
            done("increment", Change::Increment, "1"),
            done("increment", Change::Increment, "1"),
            read(json!(2)),
        ],
        "queue" => vec![
            done("enqueue", Change::Enqueue, "1"),
            done("enqueue", Change::Enqueue, "2"),
            dequeue(json!(1)),
            dequeue(json!(2)),
            dequeue(Value::Null),
        ],
        "lock" => vec![
            done("acquire", Change::Acquire, "1"),
            ("acquire", change(Change::Acquire("2".into())), Expected::Refused),
            done("release", Change::Release, "1"),
            done("acquire", Change::Acquire, "3"),
        ],
        _ => Vec::new(),
    }
}
