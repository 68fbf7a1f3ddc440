//! Sends and records one call of a test's script. Unlike a client's operation, it is never retried or redirected.

use std::time::Duration;

use whitewater_history::event::{Event, EventType, ObservedValue, Process};
use whitewater_schedule::cluster::node_name;
use whitewater_schedule::workload::catalogue::number;
use whitewater_schedule::workload::{Action, transactions};
use whitewater_target::{Answered, Client, ClientError, Request, Transaction};
use whitewater_workload::clients::{Call, Reply};

use crate::clients::driver;
use crate::record::Recorder;

#[derive(Debug)]
pub struct ScriptedCall {
    pub node: u32,
    /// Unused by a transaction.
    pub key: String,
    pub action: Action,
}

impl ScriptedCall {
    pub fn keys(&self) -> Vec<&str> {
        match &self.action {
            Action::Transaction(steps) => steps.iter().map(|step| step.key()).collect(),
            _ => vec![&self.key],
        }
    }

    pub async fn execute(
        self,
        process: u64,
        connections: &mut dyn Client,
        recorder: &Recorder,
        time: Duration,
    ) -> Result<Reply, ClientError> {
        let key = self.key.clone();
        let request = match self.action.clone() {
            Action::Read => Call::Single(Request::Get { key, leader_only: false }),
            Action::Change(change) => Call::Single(Request::Write { key, change, command: (0, 0) }),
            Action::Transaction(steps) => Call::Transaction(Transaction::new(steps)),
            Action::Custom(operation) => Call::Custom(key, operation),
        };
        let invocation = Event {
            key: (!matches!(request, Call::Transaction(_))).then(|| self.key.clone()),
            node: Some(node_name(self.node)),
            ..Event::new(
                Process::Client(process),
                EventType::Invoke,
                self.action.f(),
                self.action.value(),
            )
        };
        recorder.event(invocation.clone());
        let result = driver::send(connections, self.node, request, time).await;
        recorder.event(self.completion(invocation, &result));
        result
    }

    fn completion(&self, invocation: Event, result: &Result<Reply, ClientError>) -> Event {
        let ok = Event { kind: EventType::Ok, ..invocation };
        match (result, &self.action) {
            (Ok(Reply::Single(answer)), _) => match &answer.result {
                Answered::Value(stored) => Event { value: number(stored.as_ref()), ..ok },
                Answered::Mismatch(stored) => Event {
                    kind: EventType::Fail,
                    saw: Some(ObservedValue { is: number(stored.as_ref()) }),
                    ..ok
                },
                Answered::Written | Answered::Opened(_) => ok,
            },
            (Ok(Reply::Committed(it)), Action::Transaction(steps)) => {
                Event { value: transactions::to_history(steps, &it.reads), ..ok }
            }
            (Ok(Reply::Committed(_) | Reply::Coordinated(_)), _) => {
                unreachable!("a reply is of the same kind as its call")
            }
            (Ok(Reply::Custom(value)), _) => Event { value: value.clone(), ..ok },
            (Err(error), action) => {
                let kind = if error.is_indefinite && !action.is_read_only() {
                    EventType::Info
                } else {
                    EventType::Fail
                };
                Event { kind, error: Some(error.reason.clone()), ..ok }
            }
        }
    }
}
