//! The calls that clients record outside the history, in one form for all charts, counts and lists of errors.
//!
//! A workload with a file of its own is added to [`ClientCalls::read`].

use std::collections::HashMap;
use std::path::Path;

use whitewater_history::internal::SharedSort;

use super::recording::{Operation, Outcome, Recording};
use crate::recording::coordination::{Entry, Record};
use crate::store::run_folder::COORDINATION;

/// A request and how it ended.
#[derive(Debug)]
pub(super) struct ClientCall {
    pub(super) name: &'static str,
    client: u32,
    pub(super) node: Option<String>,
    pub(super) key: Option<String>,
    sent_ns: u64,
    pub(super) ended_ns: Option<u64>,
    pub(super) outcome: Outcome,
    pub(super) error: Option<String>,
    /// It stays open for as long as its client likes, so it has no latency.
    is_stream: bool,
}

/// The calls of the watch and lease workloads, in the order of their requests.
#[derive(Debug, Default)]
pub struct ClientCalls {
    pub(super) all: Vec<ClientCall>,
    positions: HashMap<u64, usize>,
}

impl ClientCalls {
    /// Reads those of a run. Unreadable lines are skipped, and reported in `remarks`.
    pub fn read(folder: &Path, remarks: &mut Vec<String>) -> Self {
        let mut calls = Self::default();
        if COORDINATION.path(folder).exists() {
            COORDINATION.each_line(folder, remarks, |line| {
                serde_json::from_slice(line).map(|it| calls.add(&it)).is_ok()
            });
        }
        calls
    }

    /// The calls of a file that has been read.
    pub fn from_records(records: &[Record]) -> Self {
        let mut calls = Self::default();
        records.iter().for_each(|it| calls.add(it));
        calls
    }

    fn add(&mut self, record: &Record) {
        if let Some(name) = record.entry.request_name() {
            let key = match &record.entry {
                Entry::Renew { lease } | Entry::Release { lease } => {
                    self.positions.get(lease).and_then(|it| self.all[*it].key.clone())
                }
                other => other.key().map(str::to_owned),
            };
            self.positions.insert(record.call, self.all.len());
            self.all.push(ClientCall {
                name,
                client: record.client,
                node: (record.node > 0).then(|| format!("n{}", record.node)),
                key,
                sent_ns: record.time_ns,
                ended_ns: None,
                outcome: Outcome::Info,
                error: None,
                is_stream: matches!(record.entry, Entry::Watch { .. }),
            });
        } else if let Some(call) = self.positions.get(&record.call).map(|it| &mut self.all[*it]) {
            (call.outcome, call.error) = match &record.entry {
                Entry::Ok { .. } | Entry::Closed | Entry::Compacted => (Outcome::Ok, None),
                Entry::Refused => (Outcome::Fail, None),
                Entry::Fail { error } | Entry::Unusable { error } => {
                    (Outcome::Fail, Some(error.clone()))
                }
                Entry::Unknown { error } => (Outcome::Info, Some(error.clone())),
                _ => return,
            };
            call.ended_ns = Some(record.time_ns);
        }
    }

    /// Adds the calls that have one response to the operations of a recording.
    pub fn add_to(&self, recording: &mut Recording) {
        // Both files number their clients from the start. A round offset keeps the numbers recognizable.
        let highest = recording.operations.iter().map(|it| it.process).max();
        let offset = highest.map_or(0, |it| 10_u64.saturating_pow(it.max(100).ilog10() + 1));
        let mut nodes: HashMap<_, _> = recording.nodes.iter().cloned().zip(0..).collect();
        // The `acquire` of a lease is not that of the mutex workload, so names are not shared.
        let (mut functions, mut keys) = Default::default();
        for call in &self.all {
            recording.last_ns = recording.last_ns.max(call.ended_ns.unwrap_or(call.sent_ns));
        }
        for call in self.all.iter().filter(|it| !it.is_stream) {
            recording.operations.push(Operation {
                process: offset.saturating_add(call.client.into()),
                invoked_at_ns: call.sent_ns,
                completed_at_ns: call.ended_ns,
                key: call.key.as_ref().map(|it| index(&mut recording.keys, &mut keys, it) as u32),
                function: index(&mut recording.functions, &mut functions, call.name) as u16,
                node: call
                    .node
                    .as_ref()
                    .map(|it| index(&mut recording.nodes, &mut nodes, it) as u16),
                outcome: call.outcome,
            });
        }
        recording.operations.order_by_key(|it| it.invoked_at_ns);
    }
}

/// The position of a name in a table, to which it is added unless it is `known`.
fn index(table: &mut Vec<String>, known: &mut HashMap<String, usize>, name: &str) -> usize {
    *known.entry(name.to_owned()).or_insert_with(|| {
        table.push(name.to_owned());
        table.len() - 1
    })
}
