//! A closed-loop load generator. Each client has its own connection to one node and one operation
//! in flight.
//!
//! The same code drives every server. It runs on a single dedicated thread, so its cost is at most
//! one core and can be measured. Reads are compared with the written value, and a wrong result
//! counts as an error.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use chacha20::ChaCha8Rng;
use hdrhistogram::Histogram;
use rand::{Rng, RngExt, SeedableRng};
use serde::Serialize;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::{CLIENTS_MAX, Contender, NODES_MAX, as_seconds, count, time};
use crate::direct::DirectClient;
use whitewater_server::clock::monotonic_ns;

/// Why the load gave no usable measurement.
#[derive(Debug, thiserror::Error)]
pub(super) enum LoadError {
    #[error("the load generator panicked")]
    Panicked,
    #[error("the load generator ended before its window and gave no reason")]
    EndedEarly,
    #[error(
        "{clients} clients did not connect and write {KEYS} keys within {PREPARATION_DEADLINE:?}"
    )]
    SlowPreparation { clients: usize },
    #[error("no operation of {clients} clients succeeded within {time:?}: {first_error}")]
    NoSuccess { clients: usize, time: Duration, first_error: String },
    #[error("{key} holds another value than the one written")]
    WrongValue { key: String },
    #[error("{key} is absent although it was written")]
    Absent { key: String },
}

/// The number of keys. Operations choose among them uniformly.
const KEYS: usize = 1000;

/// The unmeasured time in which connections, caches and batch sizes settle.
const WARM_UP: Duration = Duration::from_secs(1);

/// How long connecting and writing all keys once may take.
const PREPARATION_DEADLINE: Duration = Duration::from_secs(60);

/// How long to wait for operations still in flight after the window. They are not counted.
const LAST_ANSWERS_DEADLINE: Duration = Duration::from_secs(10);

/// The delay after a failed operation, so that a dead node does not cause a busy loop.
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(10);

/// The highest latency that the histogram holds. Longer ones are clamped to it.
const LATENCY_US_MAX: u64 = 60_000_000;

/// The operation to benchmark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, clap::ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Operation {
    /// Write values of the given size
    Put,
    /// Perform linearizable reads
    Get,
}

/// The benchmark's parameters.
#[derive(Clone, Debug, clap::Args, Serialize)]
pub struct Parameters {
    /// Number of nodes
    #[arg(long, default_value_t = 3, value_parser = count(1..=NODES_MAX))]
    pub nodes: usize,
    /// Number of clients; each has its own connection and one operation in flight
    #[arg(long, default_value_t = 64, value_parser = count(1..=CLIENTS_MAX))]
    pub clients: usize,
    /// Measured duration of each round, such as 10s or 1m
    #[arg(long, default_value = "10s", value_parser = time)]
    #[serde(serialize_with = "as_seconds", rename = "time_s")]
    pub time: Duration,
    /// Operation to benchmark
    #[arg(long = "op", value_enum, default_value_t = Operation::Put)]
    pub operation: Operation,
    /// Size of each value in bytes
    #[arg(long, default_value_t = 64, value_parser = count(1..=1_000_000))]
    pub value_bytes: usize,
    /// Number of rounds for each target, each on a fresh cluster
    #[arg(long, default_value_t = 1, value_parser = count(1..=1000))]
    pub rounds: usize,
}

/// The measurement window. Only operations that complete within it are counted.
#[derive(Clone, Copy, Debug)]
pub(super) struct Window {
    pub(super) begin_ns: u64,
    pub(super) end_ns: u64,
}

impl Window {
    fn after_warm_up(now_ns: u64, time: Duration) -> Window {
        let begin_ns = now_ns + nanoseconds(WARM_UP);
        Window { begin_ns, end_ns: begin_ns + nanoseconds(time) }
    }

    fn holds(self, time_ns: u64) -> bool {
        (self.begin_ns..self.end_ns).contains(&time_ns)
    }
}

/// The results counted within the window.
#[derive(Clone, Debug)]
pub(super) struct Tally {
    /// The latencies of successful operations, in microseconds.
    pub(super) latencies_us: Histogram<u64>,
    /// The number of operations that failed or read a wrong value.
    pub(super) errors: u64,
    pub(super) first_error: Option<String>,
}

impl Tally {
    pub(super) fn new() -> Tally {
        let latencies_us =
            Histogram::new_with_bounds(1, LATENCY_US_MAX, 3).expect("these bounds are valid");
        Tally { latencies_us, errors: 0, first_error: None }
    }

    pub(super) fn count(&mut self, latency_ns: u64, outcome: Result<()>) {
        match outcome {
            Ok(()) => self.latencies_us.saturating_record((latency_ns / 1000).max(1)),
            Err(error) => {
                self.errors += 1;
                self.first_error.get_or_insert_with(|| error.to_string());
            }
        }
    }
}

#[derive(Debug)]
pub(super) struct Running {
    window: oneshot::Receiver<Window>,
    tally: oneshot::Receiver<Result<Tally>>,
}

impl Running {
    /// Waits until all clients are connected and all keys written.
    pub(super) async fn window(&mut self) -> Option<Window> {
        (&mut self.window).await.ok()
    }

    /// Waits for the results. Call this after [`Running::window`].
    pub(super) async fn tally(self) -> Result<Tally> {
        self.tally.await.map_err(|_| LoadError::Panicked)?
    }
}

/// Starts the load. The window opens one second after all keys have been written.
pub(super) fn start(
    contender: Contender,
    address: SocketAddr,
    load: Parameters,
) -> Result<Running> {
    let (announce, window) = oneshot::channel();
    let (finish, tally) = oneshot::channel();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("start a runtime")?;
    let work = move || {
        // The receiver is gone if the benchmark was interrupted.
        let _ = finish.send(runtime.block_on(generate((contender, address), &load, announce)));
    };
    thread::Builder::new()
        .name("load".into())
        .spawn(work)
        .context("start the load generator's thread")?;
    Ok(Running { window, tally })
}

async fn generate(
    to: (Contender, SocketAddr),
    load: &Parameters,
    announce: oneshot::Sender<Window>,
) -> Result<Tally> {
    let script = Arc::new(Script::new(load.operation, load.value_bytes));
    let prepared =
        tokio::time::timeout(PREPARATION_DEADLINE, prepare(to, load.clients, &script)).await;
    let clients = prepared.map_err(|_| LoadError::SlowPreparation { clients: load.clients })??;
    let window = Window::after_warm_up(monotonic_ns(), load.time);
    // The receiver is gone if the benchmark was interrupted.
    let _ = announce.send(window);
    let tally = Arc::new(Mutex::new(Tally::new()));
    let mut loops = JoinSet::new();
    for (number, client) in clients.into_iter().enumerate() {
        loops.spawn(closed_loop(number as u64, client, script.clone(), window, tally.clone()));
    }
    let all_ended = async { while loops.join_next().await.is_some() {} };
    let _ = tokio::time::timeout(WARM_UP + load.time + LAST_ANSWERS_DEADLINE, all_ended).await;
    let tally = tally.lock().unwrap_or_else(PoisonError::into_inner).clone();
    if tally.latencies_us.is_empty() {
        let why = tally.first_error.as_deref().unwrap_or("no operation was answered");
        bail!(LoadError::NoSuccess {
            clients: load.clients,
            time: load.time,
            first_error: why.to_owned()
        });
    }
    Ok(tally)
}

/// Connects all clients and writes every key once, so that reads find a value.
async fn prepare(
    (contender, address): (Contender, SocketAddr),
    count: usize,
    script: &Arc<Script>,
) -> Result<Vec<DirectClient>> {
    let mut clients = Vec::with_capacity(count);
    for number in 1..=count {
        let client = DirectClient::connect(contender, address, PREPARATION_DEADLINE).await;
        clients.push(client.with_context(|| format!("connect client {number} of {count}"))?);
    }
    let mut writers = JoinSet::new();
    for (number, mut client) in clients.iter().cloned().enumerate() {
        let script = script.clone();
        writers.spawn(async move {
            for key in script.keys.iter().skip(number).step_by(count) {
                let written = client.put(key, script.value.clone()).await;
                written.with_context(|| format!("write key {key}"))?;
            }
            anyhow::Ok(())
        });
    }
    while let Some(written) = writers.join_next().await {
        written.context("write all keys")??;
    }
    Ok(clients)
}

async fn closed_loop(
    number: u64,
    mut client: DirectClient,
    script: Arc<Script>,
    window: Window,
    tally: Arc<Mutex<Tally>>,
) {
    let mut rng = ChaCha8Rng::seed_from_u64(number);
    loop {
        let invoked_ns = monotonic_ns();
        if invoked_ns >= window.end_ns {
            return;
        }
        let key = &script.keys[rng.random_range(0..KEYS)];
        let outcome = script.execute(&mut client, key).await;
        let answered_ns = monotonic_ns();
        let has_failed = outcome.is_err();
        if window.holds(answered_ns) {
            let mut tally = tally.lock().unwrap_or_else(PoisonError::into_inner);
            tally.count(answered_ns - invoked_ns, outcome);
        }
        if has_failed {
            tokio::time::sleep(PAUSE_AFTER_ERROR).await;
        }
    }
}

/// The keys, value and operation that all clients use.
#[derive(Debug)]
struct Script {
    operation: Operation,
    keys: Vec<String>,
    value: Bytes,
}

impl Script {
    fn new(operation: Operation, value_bytes: usize) -> Script {
        let mut value = vec![0; value_bytes];
        ChaCha8Rng::seed_from_u64(0).fill_bytes(&mut value);
        Script {
            operation,
            keys: (0..KEYS).map(|key| format!("key-{key:04}")).collect(),
            value: value.into(),
        }
    }

    async fn execute(&self, client: &mut DirectClient, key: &str) -> Result<()> {
        match self.operation {
            Operation::Put => client.put(key, self.value.clone()).await,
            Operation::Get => self.compare(key, client.get(key).await?.as_ref()),
        }
    }

    /// Fails unless a read returned the written value.
    fn compare(&self, key: &str, read: Option<&Bytes>) -> Result<()> {
        match read {
            Some(value) if *value == self.value => Ok(()),
            Some(_) => bail!(LoadError::WrongValue { key: key.to_owned() }),
            None => bail!(LoadError::Absent { key: key.to_owned() }),
        }
    }
}

fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).expect("run times are far below 500 years")
}

#[cfg(test)]
pub(super) const PUTS: Parameters = Parameters {
    nodes: 3,
    clients: 64,
    time: Duration::from_secs(10),
    operation: Operation::Put,
    value_bytes: 64,
    rounds: 2,
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_answers_inside_the_window_count() {
        let window = Window::after_warm_up(500, Duration::from_secs(2));
        assert_eq!((window.begin_ns, window.end_ns), (1_000_000_500, 3_000_000_500));
        assert!(!window.holds(1_000_000_499));
        assert!(window.holds(1_000_000_500));
        assert!(!window.holds(3_000_000_500));
    }

    #[test]
    fn failures_are_counted_apart_and_the_first_is_kept() {
        let mut tally = Tally::new();
        tally.count(1_500, Ok(()));
        tally.count(400, Ok(()));
        tally.count(u64::MAX, Ok(()));
        tally.count(1, Err(std::io::Error::other("first").into()));
        tally.count(1, Err(std::io::Error::other("second").into()));
        assert_eq!((tally.latencies_us.len(), tally.errors), (3, 2));
        assert_eq!(tally.latencies_us.min(), 1, "less than a microsecond counts as one");
        assert_eq!(tally.first_error.as_deref(), Some("first"));
    }

    #[test]
    fn a_read_of_something_else_than_was_written_is_an_error() {
        let script = Script::new(Operation::Get, 16);
        script.compare("k", Some(&script.value)).unwrap();
        let refused = |read| script.compare("k", read).unwrap_err().to_string();
        let other = Bytes::from_static(b"x");
        assert!(refused(Some(&other)).contains("another"));
        assert!(refused(None).contains("k is absent"));
    }

    #[tokio::test]
    async fn a_generator_without_a_server_names_the_unreachable_address() {
        let not_listening = tokio::net::TcpSocket::new_v4().unwrap();
        not_listening.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let port = not_listening.local_addr().unwrap();
        let load = Parameters { clients: 2, ..PUTS };
        let mut running = start(Contender::Etcd, port, load).unwrap();
        assert!(running.window().await.is_none(), "there is no window without a connection");
        let message = format!("{:#}", running.tally().await.unwrap_err());
        assert!(
            message.contains("connect client 1 of 2") && message.contains(&port.to_string()),
            "{message}"
        );
    }
}
