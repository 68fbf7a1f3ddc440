//! The inputs and results of a traced execution.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

/// The path at which traced processes see [`Settings::folder`].
pub const FOLDER: &str = "/dev/shm/run";
/// An empty folder for temporary files.
pub const TEMPORARY: &str = "/dev/shm/tmp";
/// The first reading of the virtual monotonic clock.
pub const START_NS: u64 = 1_000_000_000_000;
/// After the start of a stall, its process has no other for this many times its length.
pub const STALL_SPACING: u64 = 20;

/// The file in which the tracer leaves the stack of a crashed process that has this [label](Moment::label).
pub fn stack_file(label: &str) -> PathBuf {
    format!("{TEMPORARY}/.whitewater-stack-{label}").into()
}

/// Everything that defines an execution, besides its command.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Settings {
    /// The seed for the schedule, the delays and all random bytes.
    pub seed: u64,
    /// The longest stall of a thread or a process.
    pub stall_max_ns: u64,
    /// The CPU time without an intercepted call after which a thread counts as spinning.
    pub spin_limit_ms: u64,
    /// The folder that is mounted at [`FOLDER`].
    pub folder: PathBuf,
    /// A subfolder that is kept in memory, where inode numbers and the order of entries are predictable.
    pub data: PathBuf,
    /// The file that receives one character for each turn of a thread.
    pub turns: PathBuf,
    /// That file of an earlier execution, to compare with.
    pub expected_turns: Option<PathBuf>,
    /// The virtual time at which to freeze all processes.
    pub stop_at_ns: Option<u64>,
    /// A file that receives one line for each intercepted call.
    pub call_log: Option<PathBuf>,
    /// A file that receives one line of JSON for each stall.
    pub stalls: Option<PathBuf>,
    /// The date at the start, in seconds since 1970. The default is 2027-01-15T08:00:00Z.
    pub date: Option<i64>,
    /// The hard limit for open files.
    pub file_limit: Option<u64>,
    /// The most bytes that all files in memory may take.
    pub memory_limit: Option<u64>,
    /// Folders whose changes are discarded at the end.
    pub private: Vec<PathBuf>,
    /// Exceptions inside those.
    pub shared: Vec<PathBuf>,
}

#[cfg(target_arch = "x86_64")]
impl Settings {
    /// The virtual wall clock minus the monotonic clock.
    pub(crate) fn wall_offset(&self) -> i64 {
        self.date.unwrap_or(1_800_000_000) * 1_000_000_000 - START_NS as i64
    }

    pub(crate) fn stop_at(&self) -> i64 {
        self.stop_at_ns.and_then(|it| it.try_into().ok()).unwrap_or(i64::MAX)
    }
}

/// The world outside the execution. Virtual time stands still during its methods.
pub trait Host {
    /// Receives [`Settings::data`], which stays readable for as long as this file is open.
    fn started(&mut self, data: File) -> io::Result<()>;
    /// Answers a message of a traced process.
    fn answer(&mut self, message: &[u8]) -> io::Result<Vec<u8>>;
    /// Reports that the processes are stopped and that a debugger can attach. They stay so until the tracer is killed.
    fn frozen(&mut self, frozen: Frozen) -> io::Result<()>;
    /// Receives the cost of an execution that has ended.
    fn finished(&mut self, _cpu: CpuSplit) {}
    /// Whether a process with this [label](Moment::label) and these arguments is to get breakpoints.
    fn wants_breakpoints(&self, _label: &str, _arguments: &[&[u8]]) -> bool {
        false
    }
    /// The breakpoints of a program. It is asked once for each.
    fn breakpoints(&mut self, _program: &Path) -> io::Result<Breakpoints> {
        Ok(Breakpoints::default())
    }
}

/// The instructions of a program whose first execution is to be recorded, by their addresses in its file.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Breakpoints {
    /// The program's entry point.
    pub entry: u64,
    /// In ascending order.
    pub addresses: Vec<u64>,
}

/// A process at one instant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moment {
    /// The virtual time.
    pub at_ns: u64,
    /// The name of its log file without the extension, or else of its program.
    pub label: String,
    /// The process id inside the execution.
    pub pid: i32,
}

/// The result of an execution whose root has exited.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// A hash of the thread, number and time of all intercepted calls.
    pub digest: String,
    /// The number of those calls.
    pub calls: u64,
    /// The processes that crashed or exited with an error, at the last instant at which they existed.
    pub crashes: Vec<Moment>,
    /// The first turn that differed from [`Settings::expected_turns`].
    pub divergence: Option<Moment>,
    /// The first paths outside the execution's folders that were created or opened for writing, and whether each was
    /// private.
    #[serde(default)]
    pub written: BTreeMap<PathBuf, bool>,
    /// For each program with [`Breakpoints`], those that were reached, each with the virtual time of the first hit.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub hits: BTreeMap<PathBuf, Vec<(u64, u64)>>,
}

/// The real CPU time of an execution, in milliseconds. Unlike its [`Summary`], it differs each time.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct CpuSplit {
    /// All processes that the root has started.
    pub servers: u64,
    /// The tracer itself.
    pub tracer: u64,
    /// The root.
    pub runner: u64,
}

/// An execution that has reached [`Settings::stop_at_ns`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Frozen {
    /// The PID namespace, as `/proc/PID/ns/pid` names it.
    pub namespace: PathBuf,
    /// All processes but the root.
    pub processes: Vec<Moment>,
    /// See [`Summary::divergence`].
    pub divergence: Option<Moment>,
}

/// Why an execution could not be started or completed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The CPU is not supported.
    #[error("it needs x86-64, but this machine is {}", std::env::consts::ARCH)]
    Architecture,
    /// The kernel or a container refused a step of the setup.
    #[error("could not {0}: {1}")]
    Setup(&'static str, io::Error),
    /// A process did something that the tracer cannot control.
    #[error("{} {what} after {:.3} s", .moment.label, (.moment.at_ns - START_NS) as f64 / 1e9)]
    Uncontrolled {
        /// The process.
        moment: Moment,
        /// A phrase such as "used ptrace".
        what: String,
    },
    /// The files have outgrown [`Settings::memory_limit`].
    #[error("it keeps the nodes' files in memory, and they have outgrown the limit of {} MiB", .0 >> 20)]
    Memory(u64),
    /// No thread can ever run again.
    #[error("all threads wait for each other")]
    Deadlock,
    /// An operation of the tracer itself failed.
    #[error("the tracer failed: {0}")]
    Io(#[from] io::Error),
}

impl From<nix::Error> for Error {
    fn from(error: nix::Error) -> Self {
        Self::Io(error.into())
    }
}

#[cfg(target_arch = "x86_64")]
impl Error {
    pub(crate) fn setup<E: Into<io::Error>>(step: &'static str) -> impl FnOnce(E) -> Self {
        move |error| Self::Setup(step, error.into())
    }

    pub(crate) fn errno(&self) -> Option<i32> {
        if let Self::Io(error) = self { error.raw_os_error() } else { None }
    }
}
