//! The client calls of a scenario. They go into the history like the workload's operations.

use std::sync::mpsc::{Receiver, channel};

use bytes::Bytes;
use serde_json::json;
use whitewater_engine::clients::scripted::ScriptedCall;
use whitewater_engine::run::script::Command;
use whitewater_history::custom::{EventValue, Model};
use whitewater_schedule::workload::{Action, CustomOperation, catalogue};
use whitewater_target::{
    Answer, Answered, Change, ListValue, Next, OperationKind, TransactionStep,
};
use whitewater_workload::clients::Reply;

use super::{Cluster, end_script};
use crate::api::error::ClientError;

type Response = Result<Reply, whitewater_target::ClientError>;

/// A call that has been started. It is sent once, to one node, and has 10 seconds, or the
/// [`operation_timeout`](crate::ChaosTest::operation_timeout) if that is longer. Its result is recorded
/// and checked even if this is dropped.
#[derive(Debug)]
#[must_use = "call `wait`, or the script goes on before the call is answered"]
pub struct Pending<T> {
    response: Receiver<Response>,
    convert: fn(Response) -> Result<T, ClientError>,
}

impl<T> Pending<T> {
    /// Blocks until the call is answered or times out.
    ///
    /// # Errors
    /// Returns the client's error. A redirect is an error too.
    pub fn wait(self) -> Result<T, ClientError> {
        (self.convert)(self.response.recv().unwrap_or_else(|_| end_script()))
    }
}

fn stored(number: u64) -> Bytes {
    number.to_string().into()
}

fn unexpected(response: Response) -> ClientError {
    response.map_or_else(ClientError, |reply| {
        ClientError::unknown(format!("unexpected response: {reply:?}"))
    })
}

impl Cluster {
    /// Reads a key through a node. The result is `None` if the key does not exist.
    pub fn read(&self, node: u32, key: &str) -> Pending<Option<u64>> {
        self.call(catalogue::DEFAULT, (node, key), Action::Read, |response| match response {
            Ok(Reply::Single(Answer { result: Answered::Value(value), .. })) => {
                Ok(value.map(|it| String::from_utf8_lossy(&it).parse()).transpose()?)
            }
            other => Err(unexpected(other)),
        })
    }

    /// Writes a key through a node. A violation is easiest to read if no key gets the same value twice.
    pub fn write(&self, node: u32, key: &str, value: u64) -> Pending<()> {
        let action = Action::Change(Change::Put(stored(value)));
        self.call(catalogue::DEFAULT, (node, key), action, |response| {
            response.map(drop).map_err(ClientError)
        })
    }

    /// Sets a key to `new` if it holds `old`. The result says whether it did.
    pub fn cas(&self, node: u32, key: &str, old: u64, new: u64) -> Pending<bool> {
        self.require(
            self.target.profile().offers.has(OperationKind::Cas),
            "`cas` needs a client that has it",
        );
        let action = Action::Change(Change::Cas { expected: Some(stored(old)), new: stored(new) });
        self.call(catalogue::DEFAULT, (node, key), action, |response| match response {
            Ok(Reply::Single(answer)) => Ok(answer.result == Answered::Written),
            Err(error) if error.next == Next::Reread => Ok(false),
            other => Err(unexpected(other)),
        })
    }

    /// Executes a transaction through a node. The result has one list for each read. An element may be
    /// appended to a key only once.
    pub fn transact(&self, node: u32, steps: &[TransactionStep]) -> Pending<Vec<Vec<u64>>> {
        self.call(catalogue::TXN, (node, ""), Action::Transaction(steps.to_vec()), |response| {
            let Ok(Reply::Committed(committed)) = response else {
                return Err(unexpected(response));
            };
            let list = |read| match read {
                ListValue::Absent => Ok(Vec::new()),
                ListValue::Elements(elements) => Ok(elements),
                other => Err(ClientError::unknown(format!("{other} is not a list"))),
            };
            committed.reads.into_iter().map(list).collect()
        })
    }

    /// Executes an operation of the test's [`model`](crate::ChaosTest::model) through a node.
    pub fn invoke<M: Model>(
        &self,
        model: &M,
        node: u32,
        key: &str,
        operation: &M::Operation,
    ) -> Pending<M::Output> {
        let value = EventValue::new(model, operation, None).unwrap_or_else(|error| {
            self.reject(format_args!("an operation does not convert to JSON: {error}"))
        });
        let action = Action::Custom(CustomOperation {
            is_read_only: value.read_only,
            invocation: json!(value),
        });
        self.call(catalogue::CUSTOM, (node, key), action, |response| match response {
            Ok(Reply::Custom(mut value)) => Ok(serde_json::from_value(value["output"].take())?),
            other => Err(unexpected(other)),
        })
    }

    fn call<T>(
        &self,
        workload: &str,
        (node, key): (u32, &str),
        action: Action,
        convert: fn(Response) -> Result<T, ClientError>,
    ) -> Pending<T> {
        let (own, call) =
            (&self.plan.workload.name, ScriptedCall { node, key: key.to_owned(), action });
        self.check_node(node);
        self.require(
            own == workload,
            format_args!(
                "`{}` needs the workload `{workload}`, but the test has `{own}`",
                call.action.f()
            ),
        );
        for key in call.keys() {
            let is_taken =
                key.strip_prefix('k').is_some_and(|number| number.parse::<u64>().is_ok());
            self.require(!is_taken && !key.is_empty(), format_args!("the key {key:?} cannot be used; it must not be empty, and k1, k2 and so on belong to the workload"));
        }
        let (reply, response) = channel();
        self.send(Command::Call(call, reply));
        Pending { response, convert }
    }
}
