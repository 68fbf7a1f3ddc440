//! Tests with real processes that show which faults work on this machine. A run uses them before
//! it starts, and `whitewater doctor` prints them.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::sys::signal::Signal;
use tokio::net::TcpListener;
use whitewater_checker::internal::Exit;
use whitewater_disk::{LossKind, MetadataRules};
use whitewater_processes::{Child, ClockChange, Launch, OWN_PROGRAM, SetupError, Spawner};
use whitewater_redirect::{Answer, Answers, Dial, Dials, Syncs};

use crate::cluster::{mentions_errno, mount_disks};

/// A generous timeout: signals and bytes arrive within milliseconds, and a small cluster elects a
/// leader within a second.
pub const DEADLINE: Duration = Duration::from_secs(10);
const HOUR_MS: i64 = 3_600_000;

/// Why a self-test failed. `how` and `status` are exit statuses.
#[derive(Debug, thiserror::Error)]
pub enum SelfTestError {
    #[error("start a thread: {0}")]
    Thread(io::Error),
    #[error("start a process: {0}")]
    Spawn(io::Error),
    #[error("accept: {0}")]
    Accept(io::Error),
    #[error("cannot change the clocks of a process: {0}")]
    Clocks(String),
    #[error("the test process was not running")]
    NotRunning,
    #[error(
        "a process did not report the injected fsync error (exit status: {status}; last output: \
         “{output}”)"
    )]
    SyncErrorNotSeen { status: String, output: String },
    #[error("the connection was not redirected")]
    NotRedirected,
    #[error("the test process exited with {how}")]
    Exited { how: String },
    #[error("the test process printed “{output}” and exited with {how}")]
    ExitedWithOutput { how: String, output: String },
    #[error("the redirected connection did not arrive")]
    NoConnection,
    #[error("a process did not die from SIGKILL (exit status: {status})")]
    NotKilled { status: String },
    #[error("a process on the simulated disk exited with {how:?}: {output}")]
    DiskWrite { how: Option<String>, output: String },
    #[error(
        "wrong files after a simulated power loss (synced file exists: {kept}, unsynced \
                 file exists: {left})"
    )]
    WrongFiles { kept: bool, left: bool },
    #[error("a process did not stop after SIGSTOP (never in state T in /proc)")]
    NotStopped,
    #[error("a process did not resume after SIGCONT")]
    NotResumed,
    #[error("send {signal}: {error}")]
    Signal { signal: Signal, error: io::Error },
    #[error("listen: {0}")]
    Listen(io::Error),
    /// The reason that the seccomp handler gave.
    #[error("{0}")]
    Interception(String),
    /// The error output of a test that runs in its own process.
    #[error("{0}")]
    Child(String),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl From<SelfTestError> for SetupError {
    fn from(error: SelfTestError) -> Self {
        Self::Environment(error.to_string())
    }
}

/// A description of a self-test's observation, or its failure.
pub type SelfTestResult = Result<String, SelfTestError>;

pub fn millis(since: Instant) -> String {
    format!("{:.1} ms", since.elapsed().as_secs_f64() * 1000.0)
}

/// Starts processes that are killed when it is dropped. Their logs and data go into its folder.
pub struct SelfTest<'a> {
    spawner: Spawner,
    pub folder: &'a Path,
}

impl<'a> SelfTest<'a> {
    pub fn new(folder: &'a Path) -> Result<Self, SelfTestError> {
        let spawner = Spawner::new().map_err(SelfTestError::Thread)?;
        Ok(Self { spawner, folder })
    }

    pub fn start(
        &self,
        name: &str,
        program: &str,
        arguments: Vec<OsString>,
        answers: Answers,
    ) -> Result<Child, SelfTestError> {
        let log = self.folder.join(format!("{name}.log"));
        let launch = Launch { program: program.into(), arguments, ..Launch::into_log(&log) };
        let child = self.spawner.spawn_answered(&launch, answers, |_, _| {});
        child.map_err(SelfTestError::Spawn)
    }

    /// The last non-empty line of a process's log.
    fn last_log_line(&self, name: &str) -> String {
        let log = fs::read_to_string(self.folder.join(format!("{name}.log"))).unwrap_or_default();
        log.lines().rfind(|line| !line.trim().is_empty()).unwrap_or_default().trim().to_owned()
    }

    /// Starts `sleep`, which exists on every machine, as a process to send signals to.
    fn sleeper(&self) -> Result<Child, SelfTestError> {
        self.start("sleep", "sleep", vec!["60".into()], Answers::default())
    }

    /// Sets a process's clocks back and checks that the process sees the change.
    pub async fn clocks(&self) -> SelfTestResult {
        let child = self.sleeper()?;
        let reading = child.change_clocks(ClockChange::Jump(-HOUR_MS));
        end(&child).await;
        let reading = reading.map_err(SelfTestError::Clocks)?;
        reading.map(|reading| format!("a process {reading}")).ok_or(SelfTestError::NotRunning)
    }

    /// Fails a process's fsync and checks that the process gets the error.
    pub async fn syncs(&self) -> SelfTestResult {
        let words = vec!["test-sync".into(), self.folder.join("synced").into()];
        let answers = Answers { dials: None, syncs: Some(Arc::new(FailingSyncs)) };
        let start = Instant::now();
        let child = self.start("syncs", OWN_PROGRAM, words, answers)?;
        let how = child.wait_exit(DEADLINE).await;
        end(&child).await;
        let output = self.last_log_line("syncs");
        match how {
            Some(how) if mentions_errno(&output, Errno::EIO) => Ok(format!(
                "a process got the injected fsync error (EIO) and exited with {how} after {}",
                millis(start)
            )),
            how => Err(SelfTestError::SyncErrorNotSeen {
                status: how.unwrap_or("still running".into()),
                output,
            }),
        }
    }

    /// Checks that a connection to one listener is redirected to another.
    pub async fn redirect(&self) -> SelfTestResult {
        let listen_error = SelfTestError::Listen;
        let listen = || TcpListener::bind((Ipv4Addr::LOCALHOST, 0));
        let (real, proxy) =
            (listen().await.map_err(listen_error)?, listen().await.map_err(listen_error)?);
        let address = |listener: &TcpListener| listener.local_addr().map_err(listen_error);
        let route = (address(&real)?, address(&proxy)?);
        let dials = Arc::new(Route { route, trouble: Mutex::default() });
        let arguments = vec!["test-connect".into(), route.0.to_string().into()];
        let start = Instant::now();
        let child = self.start("dial", OWN_PROGRAM, arguments, dials.clone().into())?;
        let seen = tokio::select! {
            biased;
            accepted = proxy.accept() => accepted.map(drop).map_err(SelfTestError::Accept),
            _ = real.accept() => Err(SelfTestError::NotRedirected),
            how = failure(&child) => Err(match (how, self.last_log_line("dial")) {
                (Some(how), output) if output.is_empty() => SelfTestError::Exited { how},
                (Some(how), output) => SelfTestError::ExitedWithOutput { how, output},
                (None, _) => SelfTestError::NoConnection,
            }),
        };
        let took = millis(start);
        end(&child).await;
        let trouble = dials.trouble.lock().unwrap_or_else(PoisonError::into_inner).take();
        seen.map(|()| format!("a connection was redirected {took} after the process started"))
            .map_err(|error| trouble.map_or(error, SelfTestError::Interception))
    }

    pub async fn kill(&self) -> SelfTestResult {
        let child = self.sleeper()?;
        let start = Instant::now();
        send(&child, Signal::SIGKILL)?;
        match child.wait_exit(DEADLINE).await.as_deref() {
            Some("signal 9") => {
                Ok(format!("a process was killed by signal 9 after {}", millis(start)))
            }
            how => {
                Err(SelfTestError::NotKilled { status: how.unwrap_or("still running").to_owned() })
            }
        }
    }

    /// Writes two files, syncs one, and checks that a power loss removes only the other.
    pub async fn power(&self) -> SelfTestResult {
        let folder = self.folder.join("powerless");
        let power = mount_disks(&BTreeMap::from([(1, folder.clone())]), MetadataRules::Journaled)?;
        let log = self.folder.join("power.log");
        let script =
            format!("cd {} && echo 1 > synced && sync synced && echo 2 > other", folder.display());
        let arguments = vec!["-c".into(), script.into()];
        let launch = Launch { program: "sh".into(), arguments, ..Launch::into_log(&log) };
        let spawner = self.spawner.inside(power.namespaces());
        let child = spawner.spawn(&launch, |_, _| {})?;
        let how = child.wait_exit(DEADLINE).await;
        if how.as_deref() != Some("exit code 0") {
            let output = fs::read_to_string(&log).unwrap_or_default();
            return Err(SelfTestError::DiskWrite { how, output: output.trim().to_owned() });
        }
        let loss = power.folder(1).lose_power(LossKind::Nothing)?;
        match (folder.join("synced").exists(), folder.join("other").exists()) {
            (true, false) => Ok(format!("after a simulated power loss, a process {loss}")),
            (kept, left) => Err(SelfTestError::WrongFiles { kept, left }),
        }
    }

    pub async fn pause(&self) -> SelfTestResult {
        let child = self.sleeper()?;
        let start = Instant::now();
        send(&child, Signal::SIGSTOP)?;
        let is_stopped = child.wait_stopped(true, DEADLINE).await;
        let stopped = millis(start);
        let start = Instant::now();
        send(&child, Signal::SIGCONT)?;
        let is_continued = child.wait_stopped(false, DEADLINE).await;
        let continued = millis(start);
        end(&child).await;
        match (is_stopped, is_continued) {
            (true, true) => Ok(format!(
                "a process stopped (state T in /proc) after {stopped} and resumed after \
                 {continued}"
            )),
            (false, _) => Err(SelfTestError::NotStopped),
            (true, false) => Err(SelfTestError::NotResumed),
        }
    }
}

/// Waits for a process to fail, or for the deadline. A process that connects exits successfully,
/// possibly before the listener has noticed its connection.
async fn failure(child: &Child) -> Option<String> {
    let how = child.wait_exit(DEADLINE).await?;
    if Exit::is_clean(&how) {
        tokio::time::sleep(DEADLINE).await;
    }
    Some(how)
}

pub async fn end(child: &Child) {
    // This fails only if the process has already exited.
    let _ = child.signal(Signal::SIGKILL);
    child.wait_exit(DEADLINE).await;
}

/// Fails every fsync.
struct FailingSyncs;

impl Syncs for FailingSyncs {
    fn answer(&self, _file: Option<&Path>) -> Answer {
        Answer { error: Some(Errno::EIO as i32), ..Answer::default() }
    }
}

struct Route {
    route: (SocketAddr, SocketAddr),
    trouble: Mutex<Option<String>>,
}

impl Dials for Route {
    fn route(&self, destination: SocketAddr) -> Option<SocketAddr> {
        (destination == self.route.0).then_some(self.route.1)
    }

    fn note(&self, dial: Dial) {
        if let Dial::Refused(_, reason) | Dial::Unread(reason) = dial {
            let mut trouble = self.trouble.lock().unwrap_or_else(PoisonError::into_inner);
            trouble.get_or_insert(reason);
        }
    }
}

fn send(child: &Child, signal: Signal) -> Result<(), SelfTestError> {
    child.signal(signal).map(drop).map_err(|error| SelfTestError::Signal { signal, error })
}
