//! Routes messages between nodes that speak Maelstrom's protocol on their standard input and
//! output.
//!
//! Messages follow the rule of their direction and are counted there, like bytes in a proxy. A
//! block or reset rule drops them. A slow rule delays each message separately, so messages can
//! overtake each other. An unreliable rule drops some and duplicates others. If the target has a
//! [`MessageObserver`], it sees all messages between nodes, because that is the only way to learn which
//! node is the leader.
//!
//! The router always reads a node's output, and never waits for a node. Messages that do not fit
//! into a node's inbox are dropped and reported in the run's notes.

mod message;

use std::collections::BTreeMap;
use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader};
use tokio::net::unix::pipe;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout};
use whitewater_processes::Pipes;
use whitewater_schedule::cluster::Rule;
use whitewater_schedule::rng::SeededRng;
use whitewater_target::{BoxFuture, MessageChannel, MessageObserver, NoResponse};

use super::rule::{Fate, Schedule};
use super::{Direction, Endpoint, Network};
use message::{InvalidMessage, NodeMessage, quote};

/// The maximum number of lines that wait for one node to read them.
const INBOX_MAX: usize = 4_096;
/// The maximum number of delayed messages in the whole cluster.
const LATE_MAX: usize = 16_384;
/// A longer line is an invalid message.
const LINE_BYTES_MAX: u64 = 4 << 20;
/// The maximum number of invalid messages that are written to a node's log.
const INVALID_LOGGED_MAX: u32 = 20;

#[derive(Debug)]
pub struct Router {
    network: Arc<Network>,
    nodes: u32,
    listener: Option<Arc<dyn MessageObserver>>,
    /// Never held while a rule is borrowed.
    state: Mutex<RouterState>,
}

#[derive(Debug)]
struct RouterState {
    rng: SeededRng,
    schedules: BTreeMap<(Endpoint, Endpoint), Schedule>,
    sessions: BTreeMap<u32, Session>,
    sessions_started: u64,
    waiting: BTreeMap<u64, Waiting>,
    requests: u64,
    late: usize,
    problems: BTreeMap<u32, Problems>,
}

#[derive(Debug)]
struct Session {
    number: u64,
    inbox: mpsc::Sender<QueuedLine>,
    is_ready: bool,
}

#[derive(Debug)]
struct Waiting {
    client: u32,
    of: SessionId,
    answer: oneshot::Sender<Result<Value, ExitedBeforeReply>>,
}

#[derive(Debug, Default)]
struct Problems {
    invalid: u64,
    last_invalid: String,
    overflowed: u64,
}

/// Identifies one process of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct SessionId {
    node: u32,
    session: u64,
}

#[derive(Clone)]
enum Payload {
    Line(Vec<u8>),
    /// The request ID, the body of its reply, and the size of the reply in bytes.
    Answer(u64, Value, usize),
}

impl Payload {
    fn bytes(&self) -> usize {
        match self {
            Payload::Line(line) => line.len(),
            Payload::Answer(_, _, bytes) => *bytes,
        }
    }
}

/// Why a message certainly did not reach a node.
#[derive(Debug, thiserror::Error)]
enum Undelivered {
    #[error("n{0} is not running")]
    NotRunning(u32),
    #[error("n{0} has not replied to `init` yet")]
    Starting(u32),
    #[error("n{0} is not running or has closed its standard input")]
    Closed(u32),
    #[error("n{0} reads too slowly: {INBOX_MAX} messages are already waiting for it")]
    Full(u32),
}

/// The node exited after it may have received a request.
#[derive(Debug, thiserror::Error)]
#[error("n{node} exited before it replied")]
struct ExitedBeforeReply {
    node: u32,
}

/// A node has not replied to `init`.
#[derive(Debug, thiserror::Error)]
pub enum NotInitialized {
    #[error("it has not replied to `init`")]
    Silent,
    /// Quotes the last invalid line.
    #[error("it has not replied to `init`, but printed {0}")]
    InvalidOutput(String),
}

impl Router {
    /// Creates a router for nodes 1 to `nodes` that applies the network's rules. No node is
    /// attached yet.
    pub fn new(
        network: Arc<Network>,
        nodes: u32,
        rng: SeededRng,
        listener: Option<Arc<dyn MessageObserver>>,
    ) -> Self {
        let state = RouterState {
            rng,
            schedules: BTreeMap::new(),
            sessions: BTreeMap::new(),
            sessions_started: 0,
            waiting: BTreeMap::new(),
            requests: message::INIT,
            late: 0,
            problems: BTreeMap::new(),
        };
        Self { network, nodes, listener, state: Mutex::new(state) }
    }

    /// The listener that infers the leader from the nodes' messages.
    pub fn listener(&self) -> Option<&Arc<dyn MessageObserver>> {
        self.listener.as_ref()
    }

    /// Attaches a node's newly started process, and sends it `init`.
    pub fn attach(self: &Arc<Self>, node: u32, pipes: Pipes, log: &Path) -> io::Result<()> {
        let log = OpenOptions::new().append(true).create(true).open(log)?;
        let stdin = pipe::Sender::from_owned_fd(pipes.stdin.into())?;
        let stdout = pipe::Receiver::from_owned_fd(pipes.stdout.into())?;
        let (inbox, queue) = mpsc::channel(INBOX_MAX);
        let init = QueuedLine { line: message::init(node, self.nodes), direction: None };
        inbox.try_send(init).expect("a new inbox is empty");
        let name = {
            let mut state = self.state();
            state.sessions_started += 1;
            let number = state.sessions_started;
            state.sessions.insert(node, Session { number, inbox, is_ready: false });
            SessionId { node, session: number }
        };
        tokio::spawn(write_inbox(stdin, queue));
        tokio::spawn(read_output(self.clone(), name, stdout, log));
        Ok(())
    }

    pub(crate) fn check_ready(&self, node: u32) -> Result<(), NotInitialized> {
        let state = self.state();
        if state.sessions.get(&node).is_some_and(|session| session.is_ready) {
            return Ok(());
        }
        Err(match state.problems.get(&node).filter(|it| it.invalid > 0) {
            None => NotInitialized::Silent,
            Some(it) => NotInitialized::InvalidOutput(it.last_invalid.clone()),
        })
    }

    pub fn caller(self: &Arc<Self>, client: u32) -> Box<dyn MessageChannel> {
        Box::new(Caller { router: self.clone(), client })
    }

    pub fn notes(&self) -> Vec<String> {
        let state = self.state();
        let notes = state.problems.iter().flat_map(|(node, it)| {
            let invalid = (it.invalid > 0).then(|| {
                let (count, last) = (it.invalid, &it.last_invalid);
                format!("n{node} printed {count} invalid messages; the last one was {last}")
            });
            let overflowed = (it.overflowed > 0).then(|| {
                let count = it.overflowed;
                format!(
                    "n{node} read too slowly: {count} messages to it were dropped because \
                     {INBOX_MAX} were already waiting"
                )
            });
            invalid.into_iter().chain(overflowed)
        });
        notes.collect()
    }

    /// Routes a line that a node printed. If it is not a valid message, returns the reason.
    fn route_line(self: &Arc<Self>, name: SessionId, line: &[u8]) -> Result<(), InvalidMessage> {
        let from = Endpoint::Node(name.node);
        match message::parse(line, self.nodes)? {
            NodeMessage::Node(to, body) => {
                self.listener.iter().for_each(|listener| listener.heard(name.node, &body));
                let sent = self.send(from, Endpoint::Node(to), Payload::Line(line.to_owned()));
                if let Err(Undelivered::Full(_)) = sent {
                    self.state().problems.entry(to).or_default().overflowed += 1;
                }
            }
            NodeMessage::Answer { client, request, body } => {
                // No client is waiting for a late or duplicate reply.
                let is_awaited =
                    self.state().waiting.get(&request).is_some_and(|it| it.client == client);
                if is_awaited {
                    let payload = Payload::Answer(request, body, line.len());
                    let _ = self.send(from, Endpoint::Client(client), payload);
                }
            }
            NodeMessage::Ready => {
                if let Some(session) = self.state().sessions.get_mut(&name.node)
                    && session.number == name.session
                {
                    session.is_ready = true;
                }
            }
        }
        Ok(())
    }

    /// Sends a message under the rule of its direction, which may drop it.
    fn send(
        self: &Arc<Self>,
        from: Endpoint,
        to: Endpoint,
        payload: Payload,
    ) -> Result<(), Undelivered> {
        let Some(direction) = self.network.direction(from, to) else {
            return self.deliver(to, None, payload);
        };
        let rule = direction.current();
        let bytes = payload.bytes();
        let fate = {
            let state = &mut *self.state();
            let now = Instant::now();
            let schedule = state
                .schedules
                .entry((from, to))
                .or_insert_with(|| Schedule::new(now, SeededRng::new(state.rng.next_u64(), 0)));
            match schedule.fate(rule, now, bytes) {
                Fate::Late(_) | Fate::Held if state.late >= LATE_MAX => Fate::Lost,
                Fate::Twice(_) if state.late >= LATE_MAX => Fate::Now,
                fate @ (Fate::Late(_) | Fate::Held | Fate::Twice(_)) => {
                    state.late += 1;
                    fate
                }
                fate => fate,
            }
        };
        match fate {
            Fate::Now => return self.deliver(to, Some(direction), payload),
            Fate::Lost => direction.count_lost(rule, bytes),
            Fate::Late(due) => {
                direction.count(|it| it.slowed += bytes as u64);
                self.deliver_later(from, to, payload, due);
            }
            Fate::Held => {
                direction.count(|it| it.held += bytes as u64);
                self.deliver_later(from, to, payload, Instant::now());
            }
            Fate::Twice(due) => {
                direction.count(|it| it.duplicated += 1);
                self.deliver_later(from, to, payload.clone(), due);
                return self.deliver(to, Some(direction), payload);
            }
        }
        Ok(())
    }

    /// Delivers a message at `due` or after a hold, unless the receiver is down by then.
    fn deliver_later(
        self: &Arc<Self>,
        from: Endpoint,
        to: Endpoint,
        payload: Payload,
        due: Instant,
    ) {
        let router = self.clone();
        tokio::spawn(async move {
            sleep_until(due).await;
            let direction = router.network.direction(from, to);
            if let Some(direction) = direction {
                direction.wait_for_rule(|rule| rule != Rule::Hold).await;
            }
            router.state().late -= 1;
            let _ = router.deliver(to, direction, payload);
        });
    }

    fn deliver(
        &self,
        to: Endpoint,
        direction: Option<&Arc<Direction>>,
        payload: Payload,
    ) -> Result<(), Undelivered> {
        match (to, payload) {
            (Endpoint::Node(node), Payload::Line(line)) => {
                let state = self.state();
                let session = state.sessions.get(&node).ok_or(Undelivered::Closed(node))?;
                let queued = QueuedLine { line, direction: direction.cloned() };
                session.inbox.try_send(queued).map_err(|error| match error {
                    mpsc::error::TrySendError::Closed(_) => Undelivered::Closed(node),
                    mpsc::error::TrySendError::Full(_) => Undelivered::Full(node),
                })
            }
            (_, Payload::Answer(request, body, bytes)) => {
                let answer = || {
                    if let Some(waiting) = self.state().waiting.remove(&request) {
                        let _ = waiting.answer.send(Ok(body));
                    }
                };
                let Some(direction) = direction else {
                    answer();
                    return Ok(());
                };
                let passed = direction.pass(bytes, || {
                    answer();
                    Ok(())
                });
                if let Err(rule) = passed {
                    direction.count_lost(rule, bytes);
                }
                Ok(())
            }
            (Endpoint::Client(_), Payload::Line(_)) => Ok(()),
        }
    }

    fn await_answer(
        &self,
        client: u32,
        node: u32,
    ) -> Result<(u64, oneshot::Receiver<Result<Value, ExitedBeforeReply>>), Undelivered> {
        let state = &mut *self.state();
        let session = state.sessions.get(&node).ok_or(Undelivered::NotRunning(node))?;
        if !session.is_ready {
            return Err(Undelivered::Starting(node));
        }
        let of = SessionId { node, session: session.number };
        let (answer, answered) = oneshot::channel();
        state.requests += 1;
        state.waiting.insert(state.requests, Waiting { client, of, answer });
        Ok((state.requests, answered))
    }

    fn note_invalid(&self, node: u32, text: String) {
        let mut state = self.state();
        let problems = state.problems.entry(node).or_default();
        problems.invalid += 1;
        problems.last_invalid = text;
    }

    /// Detaches a process that has exited, and fails the requests that are waiting for it.
    fn ended(&self, name: SessionId) {
        let mut state = self.state();
        if state.sessions.get(&name.node).is_some_and(|session| session.number == name.session) {
            state.sessions.remove(&name.node);
        }
        let waiting = state.waiting.extract_if(.., |_, waiting| waiting.of == name);
        for (_, waiting) in waiting {
            let _ = waiting.answer.send(Err(ExitedBeforeReply { node: name.node }));
        }
    }

    fn state(&self) -> MutexGuard<'_, RouterState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct Caller {
    router: Arc<Router>,
    client: u32,
}

struct Awaited<'a>(&'a Router, u64);

impl Drop for Awaited<'_> {
    fn drop(&mut self) {
        self.0.state().waiting.remove(&self.1);
    }
}

impl Caller {
    async fn request(&self, node: u32, body: Value, time: Duration) -> Result<Value, NoResponse> {
        // A request that never entered the node's inbox has definitely failed. After that, the node
        // may have executed it, so the outcome is unknown.
        let unsent = |error: Undelivered| NoResponse { is_sent: false, reason: error.to_string() };
        let lost = |reason: String| NoResponse { is_sent: true, reason };
        let (id, answered) = self.router.await_answer(self.client, node).map_err(unsent)?;
        let _awaited = Awaited(&self.router, id);
        let line = Payload::Line(message::request(self.client, node, id, body));
        let sent = self.router.send(Endpoint::Client(self.client), Endpoint::Node(node), line);
        sent.map_err(unsent)?;
        match timeout(time, answered).await {
            Ok(Ok(answer)) => answer.map_err(|error| lost(error.to_string())),
            Ok(Err(_)) => Err(lost("the router has shut down".into())),
            Err(_) => Err(lost(format!("no answer within {} ms", time.as_millis()))),
        }
    }
}

impl MessageChannel for Caller {
    fn ask(
        &mut self,
        node: u32,
        body: Value,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Value, NoResponse>> {
        Box::pin(self.request(node, body, deadline))
    }
}

#[derive(Debug)]
struct QueuedLine {
    /// Includes the trailing newline.
    line: Vec<u8>,
    /// The direction whose rule applies. `None` for messages from the runner or from the node
    /// itself.
    direction: Option<Arc<Direction>>,
}

/// Writes the inbox to the node's standard input, until the node closes it.
async fn write_inbox(stdin: pipe::Sender, mut inbox: mpsc::Receiver<QueuedLine>) {
    while let Some(queued) = inbox.recv().await {
        let mut written = 0;
        while written < queued.line.len() {
            // A paused node does not read, and a partition may begin while the line is waiting.
            let more = match stdin.writable().await {
                Ok(()) => write_some(&stdin, &queued, written),
                Err(error) => Err(error),
            };
            match more {
                Ok(Some(more)) => written += more,
                Ok(None) => break,
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(_) => return,
            }
        }
    }
}

/// Writes while holding a borrow of the rule, so that the rule cannot change. Returns `None` if the
/// rule drops the line. A line that has been started is always finished, because a partial line
/// would corrupt the next one.
fn write_some(
    stdin: &pipe::Sender,
    queued: &QueuedLine,
    written: usize,
) -> io::Result<Option<usize>> {
    let rest = &queued.line[written..];
    let Some(direction) = queued.direction.as_ref().filter(|_| written == 0) else {
        return stdin.try_write(rest).map(Some);
    };
    let length = queued.line.len();
    match direction.pass(length, || stdin.try_write(rest)) {
        Ok(written) => written.map(Some),
        Err(rule) => {
            direction.count_lost(rule, length);
            Ok(None)
        }
    }
}

/// Reads and routes the node's standard output until it is closed.
async fn read_output(router: Arc<Router>, name: SessionId, stdout: pipe::Receiver, mut log: File) {
    let mut stdout = BufReader::new(stdout);
    let mut line = Vec::new();
    let mut is_mid_line = false;
    let mut invalid = 0;
    loop {
        line.clear();
        let read = (&mut stdout).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await;
        if !matches!(read, Ok(1..)) {
            break;
        }
        let is_rest = is_mid_line;
        let is_whole = line.ends_with(b"\n");
        is_mid_line = !is_whole;
        let is_too_long = !is_whole && line.len() as u64 == LINE_BYTES_MAX;
        let trouble = match (is_rest, is_whole) {
            (true, _) => continue,
            (false, true) => router.route_line(name, &line),
            (false, false) if is_too_long => {
                Err(InvalidMessage::TooLong { mib: LINE_BYTES_MAX >> 20 })
            }
            // The node exited in the middle of a line.
            (false, false) => continue,
        };
        let Err(why) = trouble else { continue };
        invalid += 1;
        let text = format!("{} on stdout, which {why}", quote(&line));
        if invalid <= INVALID_LOGGED_MAX {
            // A write error is harmless, because the run's notes report this too.
            let _ = writeln!(log, "whitewater: invalid message: {text}");
        }
        router.note_invalid(name.node, text);
    }
    router.ended(name);
}

#[cfg(test)]
mod tests;
