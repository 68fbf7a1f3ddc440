//! Drives clients against a real cluster: sends their requests, sleeps, and passes back the
//! results.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;
use whitewater_checker::recording::response::Response;
use whitewater_processes::monotonic_ns;
use whitewater_schedule::cluster::node_name;
use whitewater_schedule::workload::Action;
use whitewater_target::Change;
use whitewater_target::internal::{Previous, ResponseNote};
use whitewater_workload::clients::{Actor, Call, Input, Instruction, Reply, SharedWorkload, Work};

use crate::record::Recorder;

/// A client with its connections and recorder.
pub(crate) struct Worker {
    pub client: Box<dyn Actor>,
    pub connections: Box<dyn whitewater_target::Client>,
    pub recorder: Recorder,
}

/// The clients of a run and their shared state. Dropping this aborts the busy ones.
pub(crate) struct ClientPool {
    shared: Arc<Mutex<SharedWorkload>>,
    idle: Vec<Worker>,
    busy: JoinSet<Worker>,
}

impl ClientPool {
    pub(crate) fn new(workers: Vec<Worker>, shared: SharedWorkload) -> Self {
        Self { shared: Arc::new(Mutex::new(shared)), idle: workers, busy: JoinSet::new() }
    }

    /// Gives `decide` exclusive access to the shared state, for example to set the next work.
    pub(crate) fn with_shared<R>(&self, decide: impl FnOnce(&mut SharedWorkload) -> R) -> R {
        decide(&mut locked(&self.shared))
    }

    /// Whether all clients have run out of work.
    pub(crate) fn is_idle(&mut self) -> bool {
        while let Some(worker) = self.busy.try_join_next() {
            // A client that panicked is reported by the panic hook and is not used again.
            self.idle.extend(worker.ok());
        }
        self.busy.is_empty()
    }

    /// Starts all idle clients on the current work. `timeout_ns` sets a new operation timeout.
    pub(crate) fn work(&mut self, timeout_ns: Option<u64>) {
        for mut worker in self.idle.drain(..) {
            timeout_ns.into_iter().for_each(|timeout_ns| worker.client.set_timeout(timeout_ns));
            self.busy.spawn(drive(worker, self.shared.clone()));
        }
    }

    /// Starts the load again after it was stopped.
    pub(crate) fn resume_load(&mut self) {
        locked(&self.shared).work = Work::Load;
        self.is_idle();
        self.work(None);
    }

    pub(crate) async fn abort(&mut self) {
        self.is_idle();
        self.busy.shutdown().await;
    }
}

fn locked(shared: &Mutex<SharedWorkload>) -> MutexGuard<'_, SharedWorkload> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Drives a client until it runs out of work.
async fn drive(mut worker: Worker, shared: Arc<Mutex<SharedWorkload>>) -> Worker {
    let mut input = Input::Woken;
    loop {
        let Worker { client, recorder, .. } = &mut worker;
        let step = client.step(monotonic_ns(), input, &mut locked(&shared), recorder);
        input = match step {
            Instruction::Idle => return worker,
            Instruction::Wait { until_ns } => {
                match time_until(until_ns) {
                    Duration::ZERO => tokio::task::yield_now().await,
                    time => sleep(time).await,
                }
                Input::Woken
            }
            Instruction::Send { node, request, deadline_ns } => {
                let result =
                    send(&mut *worker.connections, node, request, time_until(deadline_ns)).await;
                worker.client.note_redirect(worker.connections.assumed_redirect());
                let note = worker.connections.take_response();
                if let Some((operation, _)) = worker.client.awaited() {
                    watch_quota(
                        &mut locked(&shared),
                        (&operation.action, node),
                        result.is_ok(),
                        note.as_ref(),
                    );
                }
                if let Some(note) = note {
                    let response = to_record(note, node, &*worker.client, &locked(&shared));
                    worker.recorder.response(&response);
                }
                Input::Response(result)
            }
        };
    }
}

fn watch_quota(
    shared: &mut SharedWorkload,
    (action, node): (&Action, u32),
    is_ok: bool,
    note: Option<&ResponseNote>,
) {
    let failure =
        note.filter(|it| !it.is_unfamiliar).and_then(|it| Some((it.failure?, &*it.response)));
    // A rejected cas needs no space, so only plain writes count.
    match (action, failure) {
        (Action::Change(Change::Put(_)), _) if is_ok => shared.quota.written(),
        (Action::Change(Change::Put(_)), Some(failure))
            if shared.generator.cold.may_fill_quota() =>
        {
            shared.quota.refused(monotonic_ns(), node, failure, shared.patience.outage.is_some());
        }
        _ if is_ok && action.is_read_only() => shared.quota.read(monotonic_ns(), node),
        _ => {}
    }
}

fn to_record(
    note: ResponseNote,
    node: u32,
    client: &dyn Actor,
    shared: &SharedWorkload,
) -> Response {
    let (operation, id) = client.awaited().unzip();
    Response {
        operation: id,
        time_ns: monotonic_ns(),
        node: node_name(node),
        text: note.response,
        read_as: note.reading,
        is_forbidden: note.is_forbidden,
        is_unfamiliar: note.is_unfamiliar,
        may_be_absent: note.may_be_absent,
        existed: note.previous.as_ref().map(|it| *it != Previous::Absent),
        previous: match (note.previous, operation) {
            (Some(Previous::Value(value)), Some(it)) => {
                Some((shared.generator.spec(&it.key).to_history)(Some(&value)))
            }
            _ => None,
        },
    }
}

pub(super) async fn send(
    connections: &mut dyn whitewater_target::Client,
    node: u32,
    call: Call,
    time: Duration,
) -> Result<Reply, whitewater_target::ClientError> {
    match call {
        Call::Single(it) => connections.ask(node, it, time).await.map(Reply::Single),
        Call::Custom(key, it) => {
            connections.invoke(node, key, it.invocation, time).await.map(Reply::Custom)
        }
        Call::Coordinate(it) => {
            connections.coordinate(node, it, time).await.map(Reply::Coordinated)
        }
        Call::Transaction(it) => connections.transact(node, it, time).await.map(Reply::Committed),
    }
}

fn time_until(at_ns: u64) -> Duration {
    Duration::from_nanos(at_ns.saturating_sub(monotonic_ns()))
}
