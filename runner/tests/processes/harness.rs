//! Runs the real binary in a temporary folder, with a deadline on every wait.
//!
//! Clusters in real time mostly wait, so `.cargo/config.toml` runs more tests at once than a small
//! machine has cores. Too many would saturate the cores, and runs would become undecided. Each
//! command therefore reserves its share of the CPU, with file locks that all test processes see.

use std::cell::Cell;
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::LazyLock;
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;

use crate::tiers::{count_clusters, runs_in};

/// The binary under test.
pub(crate) const WHITEWATER: &str = env!("CARGO_BIN_EXE_whitewater");
/// Longer than anything in these tests takes on a loaded machine.
const DEADLINE: Duration = Duration::from_secs(300);

/// A load for tests that are not about the workload. An operation costs milliseconds of CPU time in a
/// development build, and a run lasts until each kind has succeeded often enough, which is slow for a cas.
pub(crate) const LIGHT_LOAD: &str = "--workload append --rate 80 --clients 4";

/// Has the real `python3` first. A version manager's wrapper takes a third of a short deterministic run.
static PATH: LazyLock<String> = LazyLock::new(|| {
    let path = std::env::var("PATH").unwrap();
    let script = "import os, sys; print(os.path.dirname(sys.executable), end=':')";
    let folder = Command::new("python3").args(["-c", script]).output().map(|it| it.stdout);
    String::from_utf8(folder.unwrap_or_default()).unwrap() + &path
});

/// A temporary runs directory, removed on drop.
pub(crate) struct Bench {
    folder: tempfile::TempDir,
    /// See [`crate::recordings::run`].
    pub(crate) uses_recordings: bool,
}

/// The exit code and output of a command.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) exit: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
    /// The command line, for reproducing a failure.
    pub(crate) line: String,
}

impl Outcome {
    /// The last JSON object on stdout.
    pub(crate) fn json(&self) -> Value {
        let last = self.stdout.lines().last().unwrap_or_default();
        serde_json::from_str(last).unwrap_or_else(|error| panic!("{error} in {self:?}"))
    }

    /// Asserts the exit code.
    pub(crate) fn expect(self, exit: i32) -> Self {
        assert_eq!(self.exit, exit, "{}\n{}\n{}", self.line, self.stdout, self.stderr);
        self
    }
}

impl Bench {
    pub(crate) fn new() -> Self {
        Self { folder: tempfile::tempdir().unwrap(), uses_recordings: false }
    }

    /// For a test of the checker's rules. It cannot show a change in the runner until it is recorded again.
    pub(crate) fn recorded() -> Self {
        let mut bench = Self::new();
        bench.uses_recordings = true;
        bench
    }

    /// Uses the build's disk, because benchmarks reject in-memory file systems.
    pub(crate) fn on_disk() -> Self {
        Self {
            folder: tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap(),
            uses_recordings: false,
        }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Builds a command that uses this runs directory.
    pub(crate) fn command(&self, arguments: &str) -> Command {
        // These leave no run folder.
        count_clusters(
            ["try ", "cluster ", "bench "].iter().filter(|it| arguments.starts_with(*it)).count(),
        );
        let mut command = self.program(WHITEWATER);
        command.args(arguments.split_whitespace());
        command
    }

    /// The same for another program, which starts the binary.
    pub(crate) fn program(&self, name: &str) -> Command {
        let mut command = Command::new(name);
        command
            .env("PATH", &*PATH)
            .env("WHITEWATER_RUNS_DIR", self.path("runs"))
            .env("NO_COLOR", "1");
        // Without a UTF-8 locale, messages have other quotation marks than the tests expect.
        command.env("LANG", "C.UTF-8").env_remove("LC_ALL").env_remove("LC_CTYPE");
        command.env_remove("GITHUB_ACTIONS").env_remove("GITHUB_STEP_SUMMARY");
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// Runs a command to completion, once the machine has room for it.
    pub(crate) fn call(&self, arguments: &str) -> Outcome {
        let _slots = room_for(arguments);
        finish(self.command(arguments).spawn().unwrap(), arguments)
    }

    /// Calls `whitewater run --json`.
    pub(crate) fn run_decided(&self, arguments: &str) -> Outcome {
        self.call(&format!("run --json {arguments}"))
    }

    /// Whether this machine can inject a fault family. Prints a skip if not.
    pub(crate) fn has_family(&self, name: &str) -> bool {
        let families = self.call("faults --json").expect(0).stdout;
        let own =
            families.lines().find(|it| it.contains(&format!(r#""family":"{name}""#))).unwrap();
        let is_available = own.contains(r#""lacking":null"#);
        if !is_available {
            eprintln!("skipped: {own}");
        }
        is_available
    }

    /// Returns the latest run folder.
    pub(crate) fn latest(&self) -> PathBuf {
        self.path("runs/latest").canonicalize().unwrap()
    }

    /// Reads a file of the latest run.
    pub(crate) fn read(&self, name: &str) -> String {
        text(&self.latest().join(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
    }

    /// Returns the latest run's `run.json`.
    pub(crate) fn record(&self) -> Value {
        serde_json::from_str(&self.read("run.json")).unwrap()
    }

    /// Returns the process ids of the latest run's live servers.
    pub(crate) fn servers(&self) -> Vec<u32> {
        servers(self.latest().file_name().unwrap().to_str().unwrap())
    }

    /// Writes a fault program, and returns the flag that selects it.
    pub(crate) fn faults(&self, program: &str) -> String {
        let path = self.path("it.faults");
        fs::write(&path, program).unwrap();
        format!("--program {}", path.display())
    }

    /// Writes an executable shell script.
    pub(crate) fn script(&self, text: &str) -> PathBuf {
        let script = self.path("server.sh");
        fs::write(&script, format!("#!/bin/sh\n{text}\n")).unwrap();
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
        script
    }
}

impl Drop for Bench {
    fn drop(&mut self) {
        count_clusters(runs_in(self.folder.path()));
    }
}

/// Like [`Bench::call`], but with the bench as the working folder and with a cache of its own.
pub(crate) fn call_inside(bench: &Bench, line: &str) -> Outcome {
    let (_slots, mut command) = (room_for(line), bench.command(line));
    command.current_dir(bench.path("")).env("XDG_CACHE_HOME", bench.path("cache"));
    finish(command.spawn().unwrap(), line)
}

/// Runs a script in the bench. Its git commands cannot reach the repository of a hook that runs the tests.
pub(crate) fn shell(bench: &Bench, script: &str) {
    let mut command = Command::new("sh");
    whitewater_processes::internal::remove_git_variables(&mut command);
    let status = command.args(["-ec", script]).current_dir(bench.path("")).status();
    assert!(status.unwrap().success(), "{script}");
}

pub(crate) fn signal(child: &Child, signal: Signal) {
    kill(Pid::from_raw(child.id().cast_signed()), signal).unwrap();
}

/// Reads a run file, which is compressed once the run has been checked.
pub(crate) fn text(path: &Path) -> std::io::Result<String> {
    let mut text = String::new();
    match File::open(path) {
        Ok(mut file) => file.read_to_string(&mut text)?,
        Err(_) => {
            let compressed = File::open(format!("{}.gz", path.display()))?;
            flate2::read::MultiGzDecoder::new(compressed).read_to_string(&mut text)?
        }
    };
    Ok(text)
}

/// Reads a run file as JSON lines.
pub(crate) fn lines(path: &Path) -> Vec<Value> {
    let text = text(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Waits for a process with a deadline and collects its output.
pub(crate) fn finish(mut child: Child, arguments: &str) -> Outcome {
    let collect = |stream: Option<Box<dyn Read + Send>>| {
        thread::spawn(move || {
            let mut text = String::new();
            let _ = stream.map(|mut stream| stream.read_to_string(&mut text));
            text
        })
    };
    let stdout = collect(child.stdout.take().map(|out| Box::new(out) as Box<dyn Read + Send>));
    let stderr = collect(child.stderr.take().map(|err| Box::new(err) as Box<dyn Read + Send>));
    let status = wait(&mut child);
    Outcome {
        exit: status.code().unwrap_or(-1),
        stdout: stdout.join().unwrap(),
        stderr: stderr.join().unwrap(),
        line: format!("whitewater {arguments}"),
    }
}

fn wait(child: &mut Child) -> ExitStatus {
    let end = Instant::now() + DEADLINE;
    loop {
        if let Some(status) = child.try_wait().unwrap() {
            return status;
        }
        if Instant::now() > end {
            let _ = child.kill();
            panic!("process {} did not end within {DEADLINE:?}", child.id());
        }
        thread::sleep(Duration::from_millis(10));
    }
}

/// Polls `fact` until it returns `Some`.
pub(crate) fn until<T>(what: &str, fact: impl FnMut() -> Option<T>) -> T {
    within(DEADLINE, what, fact)
}

fn within<T>(deadline: Duration, what: &str, mut fact: impl FnMut() -> Option<T>) -> T {
    let end = Instant::now() + deadline;
    loop {
        if let Some(result) = fact() {
            return result;
        }
        assert!(Instant::now() < end, "timed out after {deadline:?} waiting for: {what}");
        thread::sleep(Duration::from_millis(10));
    }
}

/// Returns the ids of the servers whose command line contains `mark`, excluding zombies.
pub(crate) fn servers(mark: &str) -> Vec<u32> {
    let mut found = processes(mark);
    found.retain(|pid| command_line(*pid).contains("server"));
    found
}

/// Returns the ids of all processes whose command line contains `mark`.
pub(crate) fn processes(mark: &str) -> Vec<u32> {
    let entries = fs::read_dir("/proc").unwrap().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    pids.filter(|pid| command_line(*pid).contains(mark)).collect()
}

fn command_line(pid: u32) -> String {
    let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    String::from_utf8_lossy(&line).replace('\0', " ")
}

/// The state letter of a process.
pub(crate) fn state(pid: u32) -> Option<char> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.rsplit_once(')')?.1.trim_start().chars().next()
}

thread_local! {
    static HAS_SLOTS: Cell<bool> = const { Cell::new(false) };
}

/// One lock for each half of a core that a test may use, released on drop. While a thread has some, its
/// further reservations are empty, so that it cannot wait for itself.
pub(crate) struct Slots(Vec<File>);

impl Drop for Slots {
    fn drop(&mut self) {
        if !self.0.is_empty() {
            HAS_SLOTS.set(false);
        }
    }
}

/// Waits until the machine has room for up to three nodes in real time, at a low rate.
pub(crate) fn small_cluster() -> Slots {
    take_slots(1)
}

/// Waits until the machine has room for work that never waits, such as a deterministic run.
pub(crate) fn one_core() -> Slots {
    take_slots(2)
}

/// Waits until the machine has room for five nodes at a high rate, or for clients without a rate limit.
pub(crate) fn large_cluster() -> Slots {
    take_slots(3)
}

/// Waits until the machine has room for a command that uses every core.
pub(crate) fn all_cores() -> Slots {
    take_slots(2 * thread::available_parallelism().map_or(1, usize::from))
}

/// Waits until the machine has room for a command. A test that needs more reserves that first.
pub(crate) fn room_for(arguments: &str) -> Slots {
    match arguments.split_whitespace().next().unwrap_or_default() {
        "run" if arguments.contains("--deterministic") || arguments.contains("--reproducer") => {
            one_core()
        }
        "run" | "try" | "doctor" => small_cluster(),
        "compare" | "nightly" | "replay" | "shrink" | "sim" => one_core(),
        _ => Slots(Vec::new()),
    }
}

fn take_slots(wanted: usize) -> Slots {
    // A deterministic run starts its test again under the tracer, while the original has the slots.
    if HAS_SLOTS.get() || whitewater_processes::internal::is_traced() {
        return Slots(Vec::new());
    }
    // The extra slot makes up for those that are idle while the next test waits for more.
    let all = 2 * thread::available_parallelism().map_or(1, usize::from) + 1;
    // Only one test at a time collects slots, so two cannot each hold a part of what they need.
    let queue = lock("queue");
    queue.lock().unwrap();
    let mut taken = Vec::new();
    within(Duration::from_secs(3_600), "room for a cluster", || {
        let missing = wanted - taken.len();
        let slots = (0..all).map(|number| lock(&format!("slot-{number}")));
        taken.extend(slots.filter(|slot| slot.try_lock().is_ok()).take(missing));
        (taken.len() == wanted).then_some(())
    });
    HAS_SLOTS.set(true);
    Slots(taken)
}

fn lock(name: &str) -> File {
    let path = std::env::temp_dir().join(format!("whitewater-tests-{name}.lock"));
    // The file may belong to another user who ran the tests. Reading is enough to lock it.
    File::open(&path).or_else(|_| File::create(&path)).unwrap()
}
