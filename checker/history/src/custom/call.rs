//! Operations as users' checks see them, and their form in a history.

use std::collections::HashMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use super::model::Model;
use crate::analysis::{OperationId, WitnessOperation};
use crate::event::{Event, EventType, Process};
use crate::linear::witness::words::shortened;
use crate::sorting::SharedSort;

/// The `f` of the history events that record a user's operations.
pub const F: &str = "custom";

/// The `value` of a history event that records a user's operation.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct EventValue {
    /// The kind of operation, such as `acquire`.
    pub name: String,
    /// The operation as reports show it, with its output if it has one.
    #[serde(default)]
    pub text: String,
    /// Whether the operation never changes the state.
    #[serde(default)]
    pub read_only: bool,
    /// The serialized [`Model::Operation`].
    #[serde(default)]
    pub operation: Json,
    /// The serialized [`Model::Output`]. Only `ok` events have one; if it is absent there, it is
    /// null.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output: Option<Json>,
}

impl EventValue {
    /// Describes an operation. Give its output only for an `ok` event.
    ///
    /// # Errors
    /// Fails if the operation or the output cannot be represented as JSON.
    pub fn new<M: Model>(
        model: &M,
        operation: &M::Operation,
        output: Option<&M::Output>,
    ) -> Result<EventValue, serde_json::Error> {
        Ok(EventValue {
            name: model.name(operation),
            text: model.describe(operation, output),
            read_only: model.is_read_only(operation),
            operation: serde_json::to_value(operation)?,
            output: output.map(serde_json::to_value).transpose()?,
        })
    }
}

/// Whether a [`Call`] took effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum CallOutcome {
    /// It took effect, and has an output.
    Ok,
    /// It had no effect.
    Fail,
    /// It may take effect at any time after its invocation, or never.
    Unknown,
}

impl CallOutcome {
    /// The `type` of its completion in a history.
    #[doc(hidden)]
    pub fn word(self) -> &'static str {
        match self {
            CallOutcome::Ok => "ok",
            CallOutcome::Fail => "fail",
            CallOutcome::Unknown => "info",
        }
    }
}

/// A client operation of any workload, from its invocation to its completion.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Call {
    /// The client process.
    pub process: u64,
    /// The key, or an empty string if the operation has none.
    pub key: String,
    /// The kind of operation: `read`, `txn`, or the [`Model::name`] of a user's operation.
    pub name: String,
    /// The operation and its output as reports show them.
    pub text: String,
    /// Whether it took effect.
    pub outcome: CallOutcome,
    /// The request as `serde_json`'s `Value`: a user's operation, or the `value` of the invocation.
    pub input: Json,
    /// The response: a user's output, or the `value` of the completion. `None` unless the outcome
    /// is `Ok`.
    pub output: Option<Json>,
    /// The invocation time, in CLOCK_MONOTONIC nanoseconds.
    pub invoked_at_ns: u64,
    /// The completion time. `None` if the outcome is unknown.
    pub completed_at_ns: Option<u64>,
    /// The node that received the request or responded, such as `n1`.
    pub node: Option<String>,
    /// The term that the node reported in its response.
    pub term: Option<u64>,
    /// The line of the invocation in the history, from 1.
    pub line: u64,
    pub(super) is_custom: bool,
}

impl Call {
    /// The same call with an unknown outcome.
    #[doc(hidden)]
    pub fn without_outcome(&self) -> Call {
        Call { outcome: CallOutcome::Unknown, output: None, completed_at_ns: None, ..self.clone() }
    }

    /// Converts the request to a type, such as a [`Model::Operation`].
    ///
    /// # Errors
    /// Fails if the request does not have that type.
    pub fn input_as<T: DeserializeOwned>(&self) -> Result<T, serde_json::Error> {
        T::deserialize(&self.input)
    }

    /// Converts the response, if there is one, to a type such as a [`Model::Output`].
    ///
    /// # Errors
    /// Fails if the response does not have that type.
    pub fn output_as<T: DeserializeOwned>(&self) -> Result<Option<T>, serde_json::Error> {
        self.output.as_ref().map(T::deserialize).transpose()
    }

    /// Whether this call completed before `other` was invoked.
    pub fn ended_before(&self, other: &Call) -> bool {
        self.completed_at_ns.is_some_and(|at_ns| at_ns < other.invoked_at_ns)
    }

    pub(super) fn id(&self) -> OperationId {
        OperationId { process: self.process, invoked_at_ns: self.invoked_at_ns, part: None }
    }

    /// The text with the outcome, shortened for a report.
    pub(super) fn short_text(&self) -> String {
        let text = shortened(&self.text);
        match self.outcome {
            CallOutcome::Ok => text,
            CallOutcome::Unknown => format!("{text} (outcome unknown)"),
            CallOutcome::Fail => format!("{text} (failed)"),
        }
    }

    pub(super) fn in_witness(&self, label: String, essential: bool) -> WitnessOperation {
        WitnessOperation {
            label,
            process: self.process,
            f: self.name.clone(),
            text: self.short_text(),
            invoked_at_ns: self.invoked_at_ns,
            completed_at_ns: self.completed_at_ns,
            line: Some(self.line),
            index: None,
            outcome: self.outcome.word().to_owned(),
            node: self.node.clone(),
            term: self.term,
            essential,
            is_needed: false,
        }
    }

    fn invoked(process: u64, line: u64, event: &Event) -> Call {
        let is_custom = event.f == F;
        let (name, text, input) = match &event.value {
            value if is_custom => {
                let text = |field: &str| value[field].as_str().unwrap_or(F).to_owned();
                (text("name"), text("text"), value["operation"].clone())
            }
            Json::Null => (event.f.clone(), event.f.clone(), Json::Null),
            value => (event.f.clone(), format!("{} {value}", event.f), value.clone()),
        };
        Call {
            process,
            key: event.key.clone().unwrap_or_default(),
            name,
            text,
            outcome: CallOutcome::Unknown,
            input,
            output: None,
            invoked_at_ns: event.time_ns,
            completed_at_ns: None,
            node: event.node.clone(),
            term: None,
            line,
            is_custom,
        }
    }

    fn complete(&mut self, event: &Event) {
        self.node = event.node.clone().or(self.node.take());
        self.term = event.term;
        self.outcome = match event.kind {
            EventType::Ok => CallOutcome::Ok,
            EventType::Fail => CallOutcome::Fail,
            EventType::Info | EventType::Invoke => return,
        };
        self.completed_at_ns = Some(event.time_ns.max(self.invoked_at_ns));
        if self.outcome != CallOutcome::Ok {
            return;
        }
        let value = &event.value;
        self.output = Some(if self.is_custom { &value["output"] } else { value }.clone());
        match value["text"].as_str() {
            Some(text) if self.is_custom => text.clone_into(&mut self.text),
            _ if self.is_custom || *value == self.input => {}
            _ => self.text = format!("{} → {value}", self.name),
        }
    }
}

/// Pairs the clients' invocations with their completions. The calls are in order of invocation. A
/// call without a completion has an unknown outcome.
pub fn calls(events: &[Event]) -> Vec<Call> {
    numbered_calls((1..).zip(events))
}

/// Like [`calls`], for events with their line numbers.
pub fn numbered_calls<'a>(events: impl Iterator<Item = (u64, &'a Event)>) -> Vec<Call> {
    let mut calls: Vec<Call> = Vec::new();
    let mut open: HashMap<u64, usize> = HashMap::new();
    for (line, event) in events {
        let Process::Client(process) = event.process else { continue };
        if event.kind == EventType::Invoke {
            open.insert(process, calls.len());
            calls.push(Call::invoked(process, line, event));
        } else if let Some(index) = open.remove(&process) {
            calls[index].complete(event);
        }
    }
    calls.order_by_key(|call| call.invoked_at_ns);
    calls
}
