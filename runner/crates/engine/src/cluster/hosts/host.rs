//! The runner's side of one host: a thread that sends the requests, polls between them, and applies each reply.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Child;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};
use std::{io, thread};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::NamedTempFile;
use tokio::sync::oneshot;
use tokio::task::block_in_place;
use whitewater_processes::monotonic_ns;

use super::super::{last_words, locked};
use super::connection::{Connection, Login};
use super::mirror::Mirror;
use super::protocol::{Outcome, REPLY_WITHIN, Reply, Request};

/// The pause between two polls. Together with a round trip, it limits the precision of event times.
pub(super) const POLL: Duration = Duration::from_millis(10);
/// A login may go through a proxy or an identity provider.
const LOGIN_WITHIN: Duration = Duration::from_secs(30);

type Response = (Reply, Vec<u8>);
/// `None` closes the connection.
type Call = Option<(Request, Vec<u8>, mpsc::Sender<Response>)>;
pub(super) type ReplyObserver = Box<dyn FnMut(&Reply) + Send>;

pub(in crate::cluster) struct Host {
    pub(in crate::cluster) name: String,
    pub(super) login: Login,
    calls: mpsc::Sender<Call>,
    /// The user's command, and its stderr.
    command: Mutex<Option<Child>>,
    errors: NamedTempFile,
    /// The host is lost if it has not replied by then.
    deadline: Mutex<Instant>,
    loss: OnceLock<String>,
    /// Why the cleanup has left something on the host.
    pub(super) left_behind: Mutex<Option<String>>,
    ids: AtomicU64,
    pub(super) processes: Mutex<BTreeMap<u64, Arc<Mirror>>>,
    pub(super) commands: Mutex<BTreeMap<u64, oneshot::Sender<Outcome>>>,
    pub(super) observer: Mutex<Option<ReplyObserver>>,
    /// The local file for each of its copies.
    pub(super) copied: Mutex<BTreeMap<PathBuf, PathBuf>>,
    /// All output that was written before this time, by the runner's clock, is in the local files.
    pub(in crate::cluster) complete_ns: Arc<AtomicU64>,
}

impl Host {
    /// Begins to connect. The first call waits for that.
    pub(super) fn connect(name: &str, login: Login) -> io::Result<Arc<Self>> {
        let (calls, inbox) = mpsc::channel();
        let host = Arc::new(Self {
            name: name.to_owned(),
            login,
            calls,
            command: Mutex::default(),
            errors: NamedTempFile::new()?,
            deadline: Mutex::new(Instant::now() + LOGIN_WITHIN),
            loss: OnceLock::new(),
            left_behind: Mutex::default(),
            ids: AtomicU64::default(),
            processes: Mutex::default(),
            commands: Mutex::default(),
            observer: Mutex::default(),
            copied: Mutex::default(),
            complete_ns: Arc::default(),
        });
        let shared = host.clone();
        thread::Builder::new().name("host".into()).spawn(move || match shared.serve(&inbox) {
            Ok(()) => shared.give_up("the run has ended".into()),
            Err(error) => shared.give_up(shared.explain(&error)),
        })?;
        Ok(host)
    }

    fn serve(&self, inbox: &mpsc::Receiver<Call>) -> io::Result<()> {
        let (mut connection, command) = Connection::open(&self.login, self.errors.reopen()?)?;
        *locked(&self.command) = Some(command);
        connection.start_agent(&self.login, || self.extend(LOGIN_WITHIN))?;
        let mut pause = POLL;
        while self.loss().is_none() {
            self.extend(REPLY_WITHIN);
            let (request, payload, caller) = match inbox.recv_timeout(pause) {
                Ok(Some((request, payload, caller))) => (request, payload, Some(caller)),
                Err(RecvTimeoutError::Timeout) => (Request::Poll, Vec::new(), None),
                Ok(None) | Err(RecvTimeoutError::Disconnected) => break,
            };
            let sent_ns = monotonic_ns();
            let (mut reply, payload) = connection.exchange(&request, &payload)?;
            let rest = self.apply(&mut reply, &payload)?;
            pause = if reply.has_more { Duration::ZERO } else { POLL };
            if !reply.has_more {
                self.complete_ns.store(sent_ns, Ordering::SeqCst);
            }
            if let Some(caller) = caller {
                let _ = caller.send((reply, rest));
            }
        }
        *locked(&self.left_behind) = connection.close();
        Ok(())
    }

    /// Returns the part of the payload that is the request's result.
    fn apply(&self, reply: &mut Reply, mut payload: &[u8]) -> io::Result<Vec<u8>> {
        locked(&self.observer).iter_mut().for_each(|observer| observer(reply));
        for report in reply.processes.drain(..) {
            let mirror = match report.exit {
                Some(_) => locked(&self.processes).remove(&report.id),
                None => locked(&self.processes).get(&report.id).cloned(),
            };
            mirror.ok_or(io::ErrorKind::InvalidData)?.apply(report, &mut payload)?;
        }
        for (id, outcome) in reply.outcomes.drain(..) {
            if let Some(caller) = locked(&self.commands).remove(&id) {
                let _ = caller.send(outcome);
            }
        }
        Ok(payload.to_vec())
    }

    /// Blocks until the host has executed a request, or is lost.
    pub(super) fn call(&self, request: Request, payload: Vec<u8>) -> io::Result<Response> {
        match self.exchange(request, payload)? {
            (Reply { error: Some(error), .. }, _) => Err(io::Error::other(error)),
            response => Ok(response),
        }
    }

    /// Like [`Self::call`], but also returns the reply to a request that has failed.
    pub(super) fn exchange(&self, request: Request, payload: Vec<u8>) -> io::Result<Response> {
        let (caller, response) = mpsc::channel();
        let _ = self.calls.send(Some((request, payload, caller.clone())));
        block_in_place(|| {
            loop {
                if let Some(reason) = self.loss() {
                    return Err(io::Error::other(reason));
                }
                if let Ok(response) = response.recv_timeout(POLL) {
                    return Ok(response);
                }
            }
        })
    }

    pub(super) fn request(&self, request: Request) -> io::Result<()> {
        self.call(request, Vec::new()).map(drop)
    }

    /// Waits until the local files have all output so far.
    pub(in crate::cluster) fn catch_up(&self) {
        let (now_ns, end) = (monotonic_ns(), Instant::now() + REPLY_WITHIN);
        while self.complete_ns.load(Ordering::SeqCst) < now_ns
            && self.request(Request::Poll).is_ok()
        {
            if Instant::now() > end {
                self.give_up("the node's output grew faster than it could be sent".into());
            }
        }
    }

    pub(super) fn next_id(&self) -> u64 {
        self.ids.fetch_add(1, Ordering::SeqCst)
    }

    fn extend(&self, time: Duration) {
        *locked(&self.deadline) = Instant::now() + time;
    }

    /// Why the host can no longer be controlled. Its own thread may be blocked, so the callers watch the deadline.
    pub(super) fn loss(&self) -> Option<&str> {
        if self.loss.get().is_none() && Instant::now() > *locked(&self.deadline) {
            let command = locked(&self.command).take();
            self.give_up(format!("it did not respond in time{}", self.last_error()));
            command.into_iter().for_each(terminate);
        }
        self.loss.get().map(String::as_str)
    }

    /// Ends the session for good. The host then cleans up by itself. The command gets no signal, because it may carry
    /// other sessions. It ends once the host's thread has closed its input.
    pub(super) fn give_up(&self, reason: String) {
        let _ = self.loss.set(reason);
        locked(&self.commands).clear();
        locked(&self.command).take().into_iter().for_each(reap);
    }

    /// Asks the host to clean up. It counts as lost once it has done so.
    pub(super) fn close(&self) {
        let _ = self.calls.send(None);
    }

    fn explain(&self, error: &io::Error) -> String {
        if !matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::BrokenPipe) {
            return error.to_string();
        }
        // `ssh` closes its output before it says why.
        let end = Instant::now() + Duration::from_secs(1);
        let is_running =
            || locked(&self.command).as_mut().is_some_and(|it| matches!(it.try_wait(), Ok(None)));
        while is_running() && Instant::now() < end {
            thread::sleep(POLL);
        }
        format!("`{} sh` ended{}", self.login.command.join(" "), self.last_error())
    }

    fn last_error(&self) -> String {
        let line = last_words::last_line(self.errors.path());
        line.map(|line| format!(" and printed “{}”", line.trim())).unwrap_or_default()
    }
}

/// Ends a command that hangs, which releases the host's thread.
fn terminate(mut command: Child) {
    // The id of a command that has been reaped may belong to another process by now.
    if !matches!(command.try_wait(), Ok(None)) {
        return;
    }
    // A command that asks for a password is stopped, because it is not in the terminal's foreground.
    for signal in [Signal::SIGTERM, Signal::SIGCONT] {
        let _ = kill(Pid::from_raw(command.id().cast_signed()), signal);
    }
    reap(command);
}

fn reap(mut command: Child) {
    let _ = thread::Builder::new().spawn(move || command.wait());
}
