//! Child processes that never outlive the runner.
//!
//! One [`Spawner`] thread starts all children, because the parent-death signal fires when the
//! spawning *thread* exits: a child of a pool thread would die with that thread. Each child has a
//! waiter thread that records its exit. Signals are sent under the same lock as reaping, so they
//! never reach a reused process ID.
//!
//! Signals go to all descendants of a child. When the child exits, its remaining descendants are
//! killed, and only once they are gone does it count as exited. If the runner is killed, the parent-death signal
//! kills the children, and a separate guard process kills their descendants.
//!
//! Output goes to files, because a full pipe would block the server. The exception is a node that
//! communicates over stdout; the caller must read that pipe to the end.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{File, OpenOptions};
use std::io::{self, PipeReader, PipeWriter};
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, OnceLock, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use nix::errno::Errno;
use nix::sys::signal::Signal;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use tokio::sync::watch;
use whitewater_redirect::{Answers, traced, wait_event};

use crate::adoption::Adoption;
use crate::clock::{ClockChange, ClockReading};
use crate::network::enter;
use crate::process_tree::{self, Killed, MARK, ProcessTree, pid_of};

/// The path of the running executable. It stays valid if a new build replaces the file.
pub const OWN_PROGRAM: &str = "/proc/self/exe";

/// A wrapper script may exit before its server has finished shutting down.
const STOP_GRACE: Duration = Duration::from_secs(3);

/// The pause between two attempts to kill descendants that have outlived SIGKILL.
const SURVIVOR_PAUSE: Duration = Duration::from_millis(500);

/// How long the waiter thread backs off while a traced child is stopped.
const TRACER_TURN: Duration = Duration::from_millis(1);
/// The `argv[0]` of helper processes, by which they recognize themselves and which `ps` shows.
pub const HELPER_NAME: &str = "whitewater";

/// A command to start.
#[derive(Clone, Debug, Default)]
pub struct Launch {
    /// The executable.
    pub program: PathBuf,
    /// The arguments.
    pub arguments: Vec<OsString>,
    /// Additional environment variables.
    pub environment: Vec<(OsString, OsString)>,
    /// The working directory, or `None` to inherit it.
    pub folder: Option<PathBuf>,
    /// The file to which stdout and stderr are appended.
    pub log: PathBuf,
}

impl Launch {
    /// An otherwise empty command that logs to `log`.
    pub fn into_log(log: &Path) -> Self {
        Self { log: log.to_owned(), ..Self::default() }
    }
}

/// The parent's ends of a child's pipes.
#[derive(Debug)]
pub struct Pipes {
    /// The child's stdin.
    pub stdin: PipeWriter,
    /// The child's stdout, which must be read to the end.
    pub stdout: PipeReader,
}

/// Starts processes from one thread that lives as long as the runner.
#[derive(Clone, Debug)]
pub struct Spawner {
    own: Vec<OsString>,
    /// The namespaces that children enter, in order.
    namespaces: Vec<PathBuf>,
    requests: mpsc::Sender<Request>,
}

/// The state that ties all descendants to this process's lifetime.
static TIES: LazyLock<Ties> = LazyLock::new(Ties::new);

#[derive(Debug)]
struct Ties {
    /// The marker prefix, unique to this process.
    marks: String,
    spawned: AtomicU64,
    /// The guard's stdin, which closes when this process exits.
    guarded: Mutex<Option<ChildStdin>>,
}

impl Ties {
    fn new() -> Self {
        let nanos = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
        let marks = format!("{}-{nanos}-", std::process::id());
        Self { marks, spawned: AtomicU64::new(0), guarded: Mutex::default() }
    }

    /// Returns a unique marker for a new child, and starts the guard process if it is not running
    /// yet.
    fn mark(&self, own: &[OsString]) -> io::Result<String> {
        let mut guarded = self.guarded.lock().unwrap_or_else(PoisonError::into_inner);
        if guarded.is_none() {
            let mut command = own_command(own);
            command.args(["guard", &self.marks]).process_group(0);
            command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
            let mut guard = command.spawn()?;
            *guarded = guard.stdin.take();
            thread::Builder::new().name("guard".into()).spawn(move || guard.wait())?;
        }
        Ok(format!("{}{}", self.marks, self.spawned.fetch_add(1, Ordering::Relaxed)))
    }
}

/// Marks a command that the caller will start, so that its descendants do not outlive this process.
///
/// # Errors
/// Fails if the guard process cannot be started.
pub fn tie(command: &mut Command) -> io::Result<()> {
    command.env(MARK, TIES.mark(&[OWN_PROGRAM.into()])?);
    Ok(())
}

/// The command that starts this executable as the helper process `role`, such as `exec-node`.
pub fn helper_command(role: &str) -> Command {
    own_command(&[OWN_PROGRAM.into(), role.into()])
}

static ENVIRONMENT: OnceLock<BTreeMap<String, String>> = OnceLock::new();

/// Makes all later children inherit these variables instead of this process's. Only the first call has an effect.
pub fn replace_environment(variables: BTreeMap<String, String>) {
    ENVIRONMENT.get_or_init(|| variables);
}

fn own_command(own: &[OsString]) -> Command {
    let mut command = Command::new(&own[0]);
    command.arg0(HELPER_NAME).args(&own[1..]);
    if let Some(variables) = ENVIRONMENT.get() {
        command.env_clear().envs(variables);
    }
    crate::git_variables::remove_git_variables(&mut command);
    crate::file_limit::pass_to(&mut command);
    command
}

#[derive(Debug)]
struct Request {
    command: Command,
    reply: mpsc::Sender<io::Result<u32>>,
}

impl Spawner {
    /// Starts the spawning thread.
    ///
    /// # Errors
    /// Fails if the thread cannot be created.
    pub fn new() -> io::Result<Self> {
        Self::through(&[OWN_PROGRAM])
    }

    /// Like [`Spawner::new`], but children start in the given network namespace.
    ///
    /// # Errors
    /// Fails if the thread cannot be created. If it cannot enter the namespace, every spawn fails
    /// instead.
    pub fn in_network(network: File) -> io::Result<Self> {
        Self::start(&[OWN_PROGRAM], Some(network))
    }

    /// Like [`Spawner::new`], but runs `own` instead of this executable, with the arguments of
    /// `exec-node`.
    ///
    /// # Errors
    /// See [`Spawner::new`].
    pub fn through(own: &[&str]) -> io::Result<Self> {
        Self::start(own, None)
    }

    fn start(own: &[&str], network: Option<File>) -> io::Result<Self> {
        let (requests, inbox) = mpsc::channel::<Request>();
        thread::Builder::new().name("spawner".into()).spawn(move || {
            let entered = network.map_or(Ok(()), |network| enter(&network));
            for mut request in inbox {
                // The child is reaped by its ID, so the handle can be dropped.
                let result = match &entered {
                    Ok(()) => request.command.spawn().map(|child| child.id()),
                    Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
                };
                let _ = request.reply.send(result);
            }
        })?;
        let own = own.iter().map(OsString::from).collect();
        Ok(Self { own, namespaces: Vec::new(), requests })
    }

    /// A spawner on the same thread whose children enter these namespaces before exec.
    #[must_use]
    pub fn inside(&self, namespaces: impl IntoIterator<Item = PathBuf>) -> Self {
        Self { namespaces: namespaces.into_iter().collect(), ..self.clone() }
    }

    /// Starts a process that dies with the runner. The waiter thread calls `on_exit` once, after
    /// reaping it.
    pub fn spawn(
        &self,
        launch: &Launch,
        on_exit: impl FnOnce(&str, bool) + Send + 'static,
    ) -> io::Result<Child> {
        self.spawn_answered(launch, Answers::default(), on_exit)
    }

    /// Runs a program to completion, or kills it after `within`. Returns how it ended, such as
    /// `exit code 0`.
    pub fn run(&self, launch: &Launch, within: Duration) -> io::Result<String> {
        let (ended, end) = mpsc::channel();
        let child = self.spawn(launch, move |how, _| {
            // The receiver is gone after a timeout.
            let _ = ended.send(how.to_owned());
        })?;
        end.recv_timeout(within).or_else(|_| {
            let killed = child.signal(Signal::SIGKILL);
            survivor(&child).map_or(killed, |it| Err(io::Error::other(it)))?;
            Ok(format!("a timeout after {} s", within.as_secs_f32()))
        })
    }

    /// Starts a process whose intercepted system calls, and those of its descendants, are handled
    /// by `answers`.
    pub fn spawn_answered(
        &self,
        launch: &Launch,
        answers: Answers,
        on_exit: impl FnOnce(&str, bool) + Send + 'static,
    ) -> io::Result<Child> {
        let mut command = self.tied_command();
        command.stdin(Stdio::null());
        let calls = answers.calls();
        let has_writes = answers.syncs.as_ref().is_some_and(|it| it.watches_writes());
        if calls.dials || calls.syncs {
            let (ours, theirs) = whitewater_redirect::pair()?;
            whitewater_redirect::supervise(ours, answers)?;
            command.args(calls.dials.then_some("--redirect")).stdin(theirs);
            command.args(calls.syncs.then_some("--answer-syncs"));
            command.args(has_writes.then_some("--answer-writes"));
        }
        fill(&mut command, launch);
        self.spawn_command(command, &launch.log, None, on_exit)
    }

    /// Starts a process with pipes for stdin and stdout. Only its stderr goes to the log.
    pub fn spawn_piped(
        &self,
        launch: &Launch,
        on_exit: impl FnOnce(&str, bool) + Send + 'static,
    ) -> io::Result<(Child, Pipes)> {
        let mut command = self.tied_command();
        let (theirs, stdin) = io::pipe()?;
        let (stdout, out) = io::pipe()?;
        command.stdin(theirs);
        fill(&mut command, launch);
        let child = self.spawn_command(command, &launch.log, Some(out.into()), on_exit)?;
        Ok((child, Pipes { stdin, stdout }))
    }

    /// The `exec-node` command line, up to the program name.
    fn tied_command(&self) -> Command {
        let mut command = own_command(&self.own);
        command.args(["exec-node", "--parent", &std::process::id().to_string()]);
        for namespace in &self.namespaces {
            command.arg("--enter").arg(namespace);
        }
        command
    }

    fn spawn_command(
        &self,
        mut command: Command,
        log: &Path,
        out: Option<Stdio>,
        on_exit: impl FnOnce(&str, bool) + Send + 'static,
    ) -> io::Result<Child> {
        let errors = open_log(log)?;
        let out = out.map_or_else(|| errors.try_clone().map(Stdio::from), Ok)?;
        command.stdout(out).stderr(errors).process_group(0);
        let mark = TIES.mark(&self.own)?;
        command.env(MARK, &mark);
        let (reply, answer) = mpsc::channel();
        let gone = || io::Error::other("the spawning thread has exited");
        self.requests.send(Request { command, reply }).map_err(|_| gone())?;
        let pid = answer.recv().map_err(|_| gone())??;
        Child::watch(ProcessTree { first: pid, mark }, on_exit)
    }
}

/// Appends the program, its arguments and its environment to an `exec-node` command.
fn fill(command: &mut Command, launch: &Launch) {
    command.arg("--").arg(&launch.program).args(&launch.arguments);
    command.envs(launch.environment.iter().map(|(name, value)| (name, value)));
    if let Some(folder) = &launch.folder {
        command.current_dir(folder);
    }
}

fn open_log(path: &Path) -> io::Result<File> {
    OpenOptions::new()
        .create(true)
        .append(true)
        .open(path)
        .map_err(|error| io::Error::new(error.kind(), format!("open {}: {error}", path.display())))
}

/// A child process that is running or has exited.
#[derive(Clone, Debug)]
pub struct Child {
    tree: ProcessTree,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    exit_state: Mutex<ExitState>,
    exit: watch::Sender<Option<String>>,
    /// Started at the first clock change.
    clocks: OnceLock<ClockControl>,
    /// The first process that we were not allowed to kill.
    survivor: OnceLock<String>,
}

impl Shared {
    fn note_survivors(&self, pids: &[u32]) {
        // In a deterministic run, no process can gain privileges.
        if !traced::is_traced()
            && let Some(it) = pids.iter().find_map(|pid| process_tree::describe_if_protected(*pid))
        {
            self.survivor.get_or_init(|| it);
        }
    }
}

/// Describes a process of `child` that could not be killed for lack of permission, and says what to do. The child does
/// not count as exited while that runs.
pub fn survivor(child: &Child) -> Option<String> {
    Some(format!(
        "{} belongs to another user, so it could not be killed and is still running; end it yourself, and \
         start it without sudo, or log in as that user",
        child.shared.survivor.get()?
    ))
}

#[derive(Debug, Default)]
struct ExitState {
    is_reaped: bool,
    is_exit_expected: bool,
    /// Set once a child with descendants has been asked to stop.
    adoption: Option<Adoption>,
}

impl Child {
    fn watch(
        tree: ProcessTree,
        on_exit: impl FnOnce(&str, bool) + Send + 'static,
    ) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            exit_state: Mutex::default(),
            exit: watch::Sender::new(None),
            clocks: OnceLock::new(),
            survivor: OnceLock::new(),
        });
        let child = Self { tree: tree.clone(), shared: shared.clone() };
        thread::Builder::new().name(format!("waiter-{}", tree.first)).spawn(move || {
            let (status, is_expected) = reap(tree.first, &shared);
            let is_stopping =
                is_expected && !matches!(status, Ok(WaitStatus::Signaled(_, Signal::SIGKILL, _)));
            let grace = if is_stopping { STOP_GRACE } else { Duration::ZERO };
            let Killed { count: left, mut alive } = tree.kill_survivors(grace);
            // A restart would otherwise run beside the old server, on the same data and ports.
            while !alive.is_empty() {
                shared.note_survivors(&alive);
                thread::sleep(SURVIVOR_PAUSE);
                alive = tree.kill_survivors(Duration::ZERO).alive;
            }
            let adoption =
                shared.exit_state.lock().unwrap_or_else(PoisonError::into_inner).adoption.take();
            let mut how = describe_exit(status.map(|own| adoption.map_or(own, |it| it.end(own))));
            if left > 0 && !is_expected {
                how += &format!(", and {left} leftover process(es) were killed");
            }
            on_exit(&how, is_expected);
            shared.exit.send_replace(Some(how));
        })?;
        Ok(child)
    }

    /// The process ID.
    pub fn pid(&self) -> u32 {
        self.tree.first
    }

    pub(crate) fn tree(&self) -> &ProcessTree {
        &self.tree
    }

    /// Whether the child or any of its descendants is still running, as far as is known.
    pub fn is_alive(&self) -> bool {
        self.shared.exit.borrow().is_none()
    }

    /// How it ended, such as `exit code 0` or `signal 9`.
    pub fn exit(&self) -> Option<String> {
        self.shared.exit.borrow().clone()
    }

    /// Marks its coming exit as caused by the runner.
    pub fn expect_exit(&self) {
        self.exit_state().is_exit_expected = true;
    }

    /// Sends a signal to the child and its descendants. Returns `false` if it has exited.
    pub fn signal(&self, signal: Signal) -> io::Result<bool> {
        let mut exit_state = self.exit_state();
        if exit_state.is_reaped {
            return Ok(false);
        }
        if exit_state.is_exit_expected
            && ![Signal::SIGKILL, Signal::SIGSTOP, Signal::SIGCONT].contains(&signal)
        {
            let below =
                Vec::from_iter(self.tree.living(false).into_keys().filter(|it| *it != self.pid()));
            exit_state.adoption = (!below.is_empty()).then(|| Adoption::begin(signal, below));
        }
        let sent = self.tree.signal(signal);
        // The waiter thread examines the descendants, but only after the child itself has died.
        if signal == Signal::SIGKILL {
            self.shared.note_survivors(&[self.tree.first]);
        }
        sent.map(|()| true)
    }

    /// Makes the kernel kill the child's process group as soon as `descriptor` has new input.
    ///
    /// # Errors
    /// Fails if the child has exited, or the descriptor does not support signal-driven I/O.
    pub fn kill_on_input(&self, descriptor: impl AsFd) -> io::Result<()> {
        let exit_state = self.exit_state();
        if exit_state.is_reaped {
            return Err(Errno::ESRCH.into());
        }
        whitewater_redirect::kill_on_input(descriptor, self.tree.first)
    }

    /// Changes the clocks of the child and its descendants, and returns a reading of the changed
    /// clock. Returns `None` if asked to reset a clock that was never changed.
    ///
    /// # Errors
    /// Returns the reason if the clock of any of these processes could not be changed.
    pub fn change_clocks(&self, change: ClockChange) -> Result<Option<ClockReading>, String> {
        let exit_state = self.exit_state();
        if exit_state.is_reaped {
            return Err("it has exited".into());
        }
        if traced::is_traced() {
            let mut living = self.tree.living(false).into_keys();
            let reading =
                living.try_fold(None, |reading, pid| change.request(pid).map(|it| it.or(reading)));
            return reading.map_err(|error| error.to_string());
        }
        let clocks = match self.shared.clocks.get() {
            Some(clocks) => clocks,
            None if change == ClockChange::Right => return Ok(None),
            None => {
                let started =
                    ClockControl::start(self.tree.first).map_err(|error| error.to_string())?;
                self.shared.clocks.get_or_init(|| started)
            }
        };
        let mut reading = None;
        for pid in self.tree.living(false).into_keys() {
            match clocks.change_clocks(pid, change) {
                // A descendant has exited in the meantime.
                Err(_)
                    if pid != self.tree.first
                        && process_tree::state(pid).is_none_or(|it| it == 'Z') => {}
                result => reading = result.map_err(|error| error.to_string())?.or(reading),
            }
        }
        Ok(reading)
    }

    /// Waits for the exit. Returns `None` if the deadline passes first.
    pub async fn wait_exit(&self, deadline: Duration) -> Option<String> {
        let mut exit = self.shared.exit.subscribe();
        let ended = exit.wait_for(Option::is_some);
        let ended = tokio::time::timeout(deadline, ended).await.ok()?.ok()?;
        ended.clone()
    }

    /// The state letter from /proc, such as `R`, `S`, `T` (stopped) or `Z`, or `None` if the
    /// process is gone. It is `T` only if all descendants are stopped too; otherwise it is the
    /// state of one that is not.
    pub fn state(&self) -> Option<char> {
        // /proc shows `t` for every stop of a traced process. Only the tracer knows which are SIGSTOP.
        let is_paused = |pid| self.shared.clocks.get().is_some_and(|clocks| clocks.is_paused(pid));
        let untraced = |pid, state| if state == 't' && is_paused(pid) { 'T' } else { state };
        let own = untraced(self.tree.first, process_tree::state(self.tree.first)?);
        if own != 'T' {
            return Some(own);
        }
        let others = self.tree.living(false).into_iter();
        Some(
            others
                .map(|(pid, state)| untraced(pid, state))
                .find(|state| *state != 'T')
                .unwrap_or(own),
        )
    }

    /// Waits until the child is stopped (`T`), or until it is running again.
    pub async fn wait_stopped(&self, is_stopped: bool, deadline: Duration) -> bool {
        let end = tokio::time::Instant::now() + deadline;
        loop {
            let reached = match self.state() {
                Some('T') => is_stopped,
                Some(_) => !is_stopped,
                None => return false,
            };
            if reached {
                return true;
            }
            if tokio::time::Instant::now() >= end {
                return false;
            }
            // Signals arrive within a millisecond, and /proc can only be polled.
            tokio::time::sleep(Duration::from_micros(200)).await;
        }
    }

    fn exit_state(&self) -> MutexGuard<'_, ExitState> {
        self.shared.exit_state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Blocks until the process exits, then reaps it under the lock that `signal` takes.
fn reap(pid: u32, shared: &Shared) -> (nix::Result<WaitStatus>, bool) {
    let watch_only = WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT;
    loop {
        match wait_event(Some(pid_of(pid).as_raw()), watch_only.bits()) {
            Ok(Some(event)) if event.has_exited => break,
            Err(error) if error.kind() != io::ErrorKind::Interrupted => break,
            // A ptrace stop is reported here too, again and again until the tracer has taken it.
            _ => thread::sleep(TRACER_TURN),
        }
    }
    let mut exit_state = shared.exit_state.lock().unwrap_or_else(PoisonError::into_inner);
    let status = waitpid(pid_of(pid), None);
    exit_state.is_reaped = true;
    (status, exit_state.is_exit_expected)
}

fn describe_exit(status: nix::Result<WaitStatus>) -> String {
    match status {
        Ok(WaitStatus::Exited(_, code)) => format!("exit code {code}"),
        Ok(WaitStatus::Signaled(_, signal, _)) => format!("signal {}", signal as i32),
        Ok(other) => format!("{other:?}"),
        Err(error) => format!("unknown ({error})"),
    }
}

#[cfg(target_arch = "x86_64")]
use crate::clock_control::ClockControl;

/// Clock faults are not available on this architecture, so this type has no values.
#[cfg(not(target_arch = "x86_64"))]
#[derive(Debug)]
enum ClockControl {}

#[cfg(not(target_arch = "x86_64"))]
#[derive(Debug, thiserror::Error)]
#[error("clock faults need x86-64, but this machine is {}", std::env::consts::ARCH)]
struct UnsupportedArchitecture;

#[cfg(not(target_arch = "x86_64"))]
impl ClockControl {
    fn start(_: u32) -> Result<Self, UnsupportedArchitecture> {
        Err(UnsupportedArchitecture)
    }

    fn change_clocks(
        &self,
        _: u32,
        _: ClockChange,
    ) -> Result<Option<ClockReading>, UnsupportedArchitecture> {
        match *self {}
    }

    fn is_paused(&self, _: u32) -> bool {
        match *self {}
    }
}

/// An error that says whether the invocation or the environment is at fault.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SetupError {
    /// The user can fix it by changing the arguments.
    #[error("{0}")]
    Usage(String),
    /// The run is impossible on this machine, or the server failed before the first fault.
    #[error("{0}")]
    Environment(String),
}

/// The arguments that start node `number` of the bundled server. `addresses` lists all nodes.
/// Callers may append further flags.
///
/// # Panics
/// Panics if `addresses` does not contain the node.
pub fn server_arguments(
    number: u32,
    cluster_id: &str,
    addresses: &BTreeMap<u32, SocketAddr>,
    data_dir: &Path,
) -> Vec<OsString> {
    let mut arguments: Vec<OsString> = vec!["server".into()];
    let mut flag = |name: &str, value: OsString| arguments.extend([name.into(), value]);
    flag("--node-id", number.to_string().into());
    flag("--cluster-id", cluster_id.into());
    flag("--listen", addresses[&number].to_string().into());
    for (peer, address) in addresses.iter().filter(|(peer, _)| **peer != number) {
        flag("--peer", format!("{peer}={address}").into());
    }
    flag("--data-dir", data_dir.into());
    arguments
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const DEADLINE: Duration = Duration::from_secs(5);

    /// Spawns without `exec-node`, because in unit tests this executable is the test harness.
    fn spawn(arguments: &[&str]) -> (Child, mpsc::Receiver<(String, bool)>, tempfile::TempDir) {
        let folder = tempfile::tempdir().unwrap();
        let (sender, exits) = mpsc::channel();
        let mut command = Command::new(arguments[0]);
        command.args(&arguments[1..]).stdin(Stdio::null());
        let child = Spawner::new()
            .unwrap()
            .spawn_command(command, &folder.path().join("log"), None, move |how, expected| {
                let _ = sender.send((how.to_owned(), expected));
            })
            .unwrap();
        (child, exits, folder)
    }

    #[tokio::test]
    async fn an_exit_is_reported_with_its_code_and_output_goes_to_the_log() {
        let (child, exits, folder) = spawn(&["sh", "-c", "echo hello; exit 3"]);
        assert_eq!(child.wait_exit(DEADLINE).await.as_deref(), Some("exit code 3"));
        assert_eq!(exits.recv_timeout(DEADLINE).unwrap(), ("exit code 3".into(), false));
        assert_eq!(fs::read_to_string(folder.path().join("log")).unwrap(), "hello\n");
        assert!(!child.signal(Signal::SIGKILL).unwrap(), "an exited child cannot be signalled");
    }

    #[tokio::test]
    async fn the_usage_of_a_child_includes_its_descendants_and_ends_with_it() {
        let script = "(exec 3</dev/null 4</dev/null; kill -STOP $$ $BASHPID) & wait";
        let (child, _exits, _folder) = spawn(&["bash", "-c", script]);
        assert!(child.wait_stopped(true, DEADLINE).await);
        let mut meter = crate::usage::UsageMeter::new(&child);
        let usage = meter.read().unwrap();
        assert!(
            usage.threads == 2 && usage.descriptors >= 2 * 3 + 2 && usage.memory_bytes > 0,
            "{usage:?}"
        );
        child.signal(Signal::SIGKILL).unwrap();
        child.wait_exit(DEADLINE).await.unwrap();
        assert_eq!(meter.read(), None);
    }

    #[tokio::test]
    async fn a_killed_process_ends_as_expected_even_while_stopped() {
        let (child, exits, _folder) = spawn(&["sleep", "60"]);
        assert!(child.signal(Signal::SIGSTOP).unwrap());
        assert!(child.wait_stopped(true, DEADLINE).await, "it should reach state T");
        child.expect_exit();
        child.signal(Signal::SIGKILL).unwrap();
        assert_eq!(child.wait_exit(DEADLINE).await.as_deref(), Some("signal 9"));
        assert_eq!(exits.recv_timeout(DEADLINE).unwrap(), ("signal 9".into(), true));
    }

    #[cfg(target_arch = "x86_64")]
    #[tokio::test]
    async fn a_child_with_skewed_clocks_can_be_paused_resumed_and_reaped() {
        let (child, exits, _folder) = spawn(&["sleep", "60"]);
        for change in [
            ClockChange::Jump(5_000),
            ClockChange::Jump(-5_000),
            ClockChange::Speed(50),
            ClockChange::Right,
        ] {
            assert!(child.change_clocks(change).unwrap().is_some());
            child.signal(Signal::SIGSTOP).unwrap();
            assert!(child.wait_stopped(true, DEADLINE).await);
            assert!(child.change_clocks(change).unwrap().is_some());
            assert!(
                child.wait_stopped(true, DEADLINE).await,
                "a clock change must not end a pause"
            );
            child.signal(Signal::SIGCONT).unwrap();
            assert!(child.wait_stopped(false, DEADLINE).await);
        }
        child.signal(Signal::SIGKILL).unwrap();
        assert_eq!(child.wait_exit(DEADLINE).await.as_deref(), Some("signal 9"));
        assert!(exits.recv_timeout(DEADLINE).is_ok());
    }

    #[tokio::test]
    async fn stopping_and_continuing_is_seen_in_proc() {
        let (child, _exits, _folder) = spawn(&["sleep", "60"]);
        child.signal(Signal::SIGSTOP).unwrap();
        assert!(child.wait_stopped(true, DEADLINE).await);
        child.signal(Signal::SIGCONT).unwrap();
        assert!(child.wait_stopped(false, DEADLINE).await);
        child.signal(Signal::SIGKILL).unwrap();
        assert!(child.wait_exit(DEADLINE).await.is_some());
    }

    /// A wrapper with descendants in its group, outside its group, and orphaned.
    const FAMILY: &str =
        "setsid sleep 60 & (sleep 60 & setsid sh -c 'sleep 60 & wait' & sleep 60); true";

    async fn until_members(child: &Child, count: usize) -> Vec<u32> {
        let waiting = async {
            loop {
                let living = child.tree.living(child.exit().is_some());
                if living.len() >= count {
                    return living.into_keys().collect();
                }
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(DEADLINE, waiting).await.expect("all processes should start")
    }

    #[tokio::test]
    async fn signals_reach_all_descendants_of_a_wrapper() {
        let (child, exits, _folder) = spawn(&["sh", "-c", FAMILY]);
        let pids = until_members(&child, 6).await;
        let states = |wanted: char| {
            let states = pids.iter().map(|pid| process_tree::state(*pid));
            states.filter(|state| *state == Some(wanted)).count()
        };
        child.signal(Signal::SIGSTOP).unwrap();
        assert!(child.wait_stopped(true, DEADLINE).await);
        assert_eq!(states('T'), pids.len(), "all descendants should be stopped");
        child.signal(Signal::SIGCONT).unwrap();
        assert!(child.wait_stopped(false, DEADLINE).await);
        assert_eq!(states('T'), 0);
        child.expect_exit();
        child.signal(Signal::SIGKILL).unwrap();
        assert_eq!(child.wait_exit(DEADLINE).await.as_deref(), Some("signal 9"));
        let is_alive = |pid: &u32| !matches!(process_tree::state(*pid), None | Some('Z'));
        assert_eq!(pids.iter().filter(|pid| is_alive(pid)).count(), 0);
        assert_eq!(exits.recv_timeout(DEADLINE).unwrap(), ("signal 9".into(), true));
    }

    #[tokio::test]
    async fn a_child_is_not_stopped_while_a_descendant_runs() {
        let (child, _exits, _folder) = spawn(&["sh", "-c", "sleep 60; true"]);
        let pids = until_members(&child, 2).await;
        nix::sys::signal::kill(pid_of(child.pid()), Signal::SIGSTOP).unwrap();
        let own = async {
            while process_tree::state(pids[0]) != Some('T') {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(DEADLINE, own).await.unwrap();
        // It is sleeping, or about to.
        assert!(child.state().is_some_and(|state| state != 'T'), "the other process still runs");
        child.signal(Signal::SIGKILL).unwrap();
        assert!(child.wait_exit(DEADLINE).await.is_some());
    }

    #[tokio::test]
    async fn leftover_processes_are_killed_and_reported() {
        let (child, exits, _folder) = spawn(&["sh", "-c", "setsid sleep 60 & exit 0"]);
        let how = "exit code 0, and 1 leftover process(es) were killed";
        assert_eq!(child.wait_exit(DEADLINE).await.as_deref(), Some(how));
        assert_eq!(exits.recv_timeout(DEADLINE).unwrap(), (how.into(), false));
    }

    #[tokio::test]
    async fn a_leftover_without_markers_is_found_by_its_group() {
        let script = "mkfifo $0; env -i sh -c 'echo >$0; exec sleep 60' $0 & read x <$0";
        let folder = tempfile::tempdir().unwrap();
        let fifo = folder.path().join("started");
        let (child, _exits, _folder) = spawn(&["sh", "-c", script, fifo.to_str().unwrap()]);
        let how = "exit code 0, and 1 leftover process(es) were killed";
        assert_eq!(child.wait_exit(DEADLINE).await.as_deref(), Some(how));
    }

    #[test]
    fn a_missing_program_is_a_not_found_error() {
        let folder = tempfile::tempdir().unwrap();
        let command = Command::new("/nowhere/server");
        let error = Spawner::new()
            .unwrap()
            .spawn_command(command, &folder.path().join("log"), None, |_, _| {})
            .unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn server_arguments_list_only_the_other_nodes_as_peers() {
        let address = |node: u32| (node, format!("127.9.9.{node}:7301").parse().unwrap());
        let addresses = (1..=3).map(address).collect();
        let words = server_arguments(2, "one", &addresses, Path::new("/data/n2"));
        let words: Vec<&str> = words.iter().map(|word| word.to_str().unwrap()).collect();
        assert_eq!(
            words.join(" "),
            "server --node-id 2 --cluster-id one --listen 127.9.9.2:7301 --peer 1=127.9.9.1:7301 \
             --peer 3=127.9.9.3:7301 --data-dir /data/n2"
        );
    }
}
