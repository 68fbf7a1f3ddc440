//! Starts runs on behalf of other commands, such as `replay`, `shrink`, `compare` and `nightly`.
//!
//! Each run is a separate `whitewater run` process, so a crash affects only that run. Its result is
//! read from its run folder. Ctrl-C is forwarded to the current run, which heals its faults and
//! stops its servers; then the parent command exits too. A run that hangs is terminated.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::{Output, Stdio};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Context;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use tokio::process::Command;
use tokio::sync::mpsc::UnboundedReceiver;
use whitewater_checker::Verdict;
use whitewater_checker::run::ranking;
use whitewater_checker::store::run_folder::{Part, RunRecord};
use whitewater_engine::error as error_message;
use whitewater_engine::machine::environment::digest_of;
use whitewater_engine::reproducer::Conditions;
use whitewater_engine::store::removal::remove_tree;
use whitewater_processes::{OWN_PROGRAM, helper_command};
use whitewater_schedule::plan::Plan;

use crate::console::exit::Exit;
use crate::console::flags::{self, Flag, PLAN_FLAGS, SERVER_FLAGS};
use crate::console::progress::print_error;

/// How long a run may take in addition to its fault phase. Every phase and the checker have their
/// own deadlines, so this only catches a run that hangs despite them.
const HANG_TIMEOUT: Duration = Duration::from_secs(3600);
/// How long a run gets to heal faults and stop its servers after a signal.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(60);

/// The same for an abandoned run in real time. All that a deterministic run has started ends with its namespaces.
const ABANDON_TIMEOUT: Duration = Duration::from_secs(5);
/// The folder of the plans that are given to runs, within their runs folder.
const PLANS: &str = "given-plans";
pub(crate) const DETERMINISTIC: &str = "--deterministic";

#[derive(Clone, Debug, Default)]
pub(crate) struct RunRequest {
    /// The arguments of `run`: the server under test, and unless there is a `plan`, what to run.
    pub(crate) arguments: Vec<OsString>,
    pub(crate) plan: Option<Plan>,
    pub(crate) time: Duration,
    pub(crate) part: Option<Part>,
    pub(crate) runs_dir: PathBuf,
    /// The environment variables to set or to remove, in this order.
    pub(crate) variables: Vec<(String, Option<OsString>)>,
    /// Whether the run talks to the user itself.
    pub(crate) inherits_stderr: bool,
    /// Whether it must have the machine to itself, because it measures speed or builds the server.
    pub(crate) is_exclusive: bool,
    /// Whether only its verdict and findings are needed. The journal keeps those, so its folder may be deleted.
    pub(crate) is_disposable: bool,
}

impl RunRequest {
    pub(crate) fn is_deterministic(&self) -> bool {
        self.arguments.iter().any(|it| it == DETERMINISTIC)
    }

    /// A text that differs between requests for different runs, and changes with the target's file, scripts and variables.
    pub(crate) fn identity(&self) -> String {
        let words = Vec::from_iter(self.arguments.iter().filter_map(|it| it.to_str()));
        let apart = words.windows(2).filter(|it| it[0] == "--target").map(|it| it[1]);
        let target = words.iter().filter_map(|it| it.strip_prefix("--target=")).chain(apart).next();
        digest_of(format!("{self:?} {:?}", target.map(Conditions::of_target)).into_bytes())
    }

    fn write_plan(&self, plan: &Plan) -> anyhow::Result<PathBuf> {
        let folder = self.runs_dir.join(PLANS);
        fs::create_dir_all(&folder)?;
        let file = tempfile::Builder::new().prefix("").suffix(".json").tempfile_in(folder)?;
        fs::write(&file, serde_json::to_vec_pretty(plan)?)?;
        Ok(file.keep()?.1)
    }
}

/// Why a run must end early.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Stop {
    /// It still checks what it has recorded.
    Interrupt,
    Abandon,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct RunResult {
    /// The exit code, or `None` if a signal killed the process.
    pub(crate) code: Option<u8>,
    /// Why the run could not be executed, for reasons unrelated to the target or the plan.
    pub(crate) failed: Option<String>,
    pub(crate) folder: Option<PathBuf>,
    /// The run's record, if it is readable.
    pub(crate) record: Option<RunRecord>,
    pub(crate) took: Duration,
    /// The file of the request's plan. It is kept, because the run's report names it.
    pub(crate) plan_file: Option<PathBuf>,
    /// Whether it comes from the journal.
    pub(crate) is_earlier: bool,
}

impl RunResult {
    /// Builds the result from the process's exit status, stdout and stderr.
    fn from_output(output: &Output) -> Self {
        let folder = String::from_utf8_lossy(&output.stdout).lines().rev().find_map(|line| {
            let event: Value = serde_json::from_str(line).ok()?;
            event["run"].as_str().map(PathBuf::from)
        });
        let record = folder.as_deref().and_then(|folder| RunRecord::read(folder).ok().flatten());
        let code = output.status.code().and_then(|code| u8::try_from(code).ok());
        let how = match (code, output.status.signal()) {
            // A run that missed an objective was still executed.
            (Some(0 | 1 | 3 | 5), _) => None,
            (Some(code), _) => Some(format!("exit code {code}")),
            (None, signal) => Some(format!("signal {}", signal.unwrap_or(0))),
        };
        let errors = String::from_utf8_lossy(&output.stderr);
        let error = errors.lines().find_map(|line| line.strip_prefix("error: "));
        let failed = how.map(|how| error.map_or(how.clone(), |error| format!("{how}: {error}")));
        Self { code, failed, folder, record, ..Self::default() }
    }

    /// Why the run says nothing about the server, if so.
    pub(crate) fn error(&self) -> Option<String> {
        let Some(record) = &self.record else {
            return Some(self.failed.clone().unwrap_or("the run wrote no record".into()));
        };
        let why = ranking::leading(&record.analysis).map(|it| format!(": {}", it.1.explanation));
        let failed = self.failed.clone()?;
        // A refused run has already printed the reason that its record gives.
        let why = why.filter(|it| !failed.contains(it.trim_end_matches('.')));
        Some(failed + &why.unwrap_or_default())
    }

    /// Deletes the run. What cannot be deleted only wastes space.
    pub(crate) fn discard(self) {
        let _ = (self.folder.as_deref().map(remove_tree), self.plan_file.map(fs::remove_file));
    }

    pub(crate) fn id(&self) -> Option<String> {
        Some(self.folder.as_ref()?.file_name()?.to_string_lossy().into_owned())
    }

    pub(crate) fn verdict(&self) -> Option<Verdict> {
        self.record.as_ref().map(|record| record.verdict)
    }

    pub(crate) fn signature(&self) -> Option<String> {
        self.record.as_ref()?.signature.clone()
    }
}

/// Executes a run, and terminates it if it hangs.
pub(crate) async fn execute(
    wanted: &RunRequest,
    mut stops: UnboundedReceiver<Stop>,
) -> anyhow::Result<RunResult> {
    let plan_file = wanted.plan.as_ref().map(|it| wanted.write_plan(it)).transpose();
    let plan_file =
        plan_file.with_context(|| format!("write a plan to {}", wanted.runs_dir.display()))?;
    let mut command = command(wanted);
    plan_file.iter().for_each(|it| _ = command.arg("--plan").arg(it));
    let begun = Instant::now();
    let child = command.spawn().context("start a run")?;
    let id = child.id().and_then(|id| i32::try_from(id).ok()).map(Pid::from_raw);
    let output = child.wait_with_output();
    tokio::pin!(output);
    let (mut limit, mut is_stopping) = (wanted.time + HANG_TIMEOUT, false);
    let output = loop {
        let signal;
        (signal, limit) = tokio::select! {
            output = &mut output => break output.context("wait for a run")?,
            Some(stop) = stops.recv() => match stop {
                Stop::Interrupt => (Signal::SIGINT, SHUTDOWN_TIMEOUT),
                Stop::Abandon if wanted.is_deterministic() => (Signal::SIGTERM, Duration::ZERO),
                Stop::Abandon => (Signal::SIGTERM, ABANDON_TIMEOUT),
            },
            () = tokio::time::sleep(limit) => {
                (if is_stopping { Signal::SIGKILL } else { Signal::SIGTERM }, SHUTDOWN_TIMEOUT)
            }
        };
        // This fails only if the process has already exited.
        let _ = id.map(|id| kill(id, signal));
        is_stopping = true;
    };
    relay_warnings(&String::from_utf8_lossy(&output.stderr));
    Ok(RunResult { took: begun.elapsed(), plan_file, ..RunResult::from_output(&output) })
}

/// Nobody else sees a child's output. Most runs of a series have the same warnings, so each is printed once.
fn relay_warnings(stderr: &str) {
    static PRINTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let mut printed = PRINTED.lock().unwrap_or_else(PoisonError::into_inner);
    stderr
        .lines()
        .filter(|it| it.starts_with("warning: ") && printed.insert((*it).into()))
        .for_each(print_error);
}

/// The command for a child run. If this process is killed, the child gets a signal and cleans up.
/// The kernel sends that signal when the spawning thread exits, so callers must use a single
/// thread.
fn command(wanted: &RunRequest) -> Command {
    let mut command = Command::from(helper_command("exec-node"));
    let parent = std::process::id().to_string();
    command.args(["--gently", "--parent", &parent, "--", OWN_PROGRAM]);
    command.args(["run", "--json", "--quiet", "--runs-dir"]);
    command.arg(&wanted.runs_dir).args(&wanted.arguments);
    if let Some(part) = &wanted.part {
        command.args(["--part", &part.to_string()]);
    }
    // Only the arguments and the defaults may define the run. Inherited variables would change it,
    // or conflict with a stored plan.
    let defines_run = |flag: &&Flag| {
        let key = flag.key.as_str();
        PLAN_FLAGS.contains(&key) || SERVER_FLAGS.contains(&key) && key != "tier" || key == "slo"
    };
    for name in flags::RUN.iter().filter(defines_run).filter_map(|flag| flag.variable.as_ref()) {
        command.env_remove(name);
    }
    for (name, value) in &wanted.variables {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    command
        // The parent reports to CI once, for all of its runs.
        .env_remove("GITHUB_ACTIONS")
        .env_remove("GITHUB_STEP_SUMMARY")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(if wanted.inherits_stderr { Stdio::inherit() } else { Stdio::piped() })
        // Ctrl-C from the terminal reaches only this process, which forwards it once.
        .process_group(0);
    command
}

/// Runs a future on a single-threaded runtime, which is required for starting child processes.
pub(crate) fn block_on<T>(made: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(made)
}

/// The result of replaying or shrinking a failure.
#[derive(Debug)]
pub(crate) struct FollowUp {
    pub(crate) exit: Exit,
    /// The part of the investigation that produced no result, and why.
    pub(crate) missing: Option<String>,
    /// Other violations found along the way, each with the first run that had it.
    pub(crate) others: BTreeMap<String, PathBuf>,
}

impl FollowUp {
    pub(crate) fn new(exit: Exit, missing: Option<String>) -> Self {
        Self { exit, missing, others: BTreeMap::new() }
    }

    /// Turns an error into a result that describes it, for callers that must continue.
    pub(crate) fn from_result(looked: anyhow::Result<Self>, command: &str) -> Self {
        looked.unwrap_or_else(|error| {
            let why = error_message::format_error(&error);
            let missing = format!("`{command}` could not be executed: {why}");
            Self::new(Exit::from_error(&error), Some(missing))
        })
    }

    /// The status that the caller must exit with, if a signal arrived.
    pub(crate) fn interrupted(&self) -> Option<Exit> {
        Some(self.exit).filter(|exit| matches!(exit, Exit::Interrupted | Exit::Terminated))
    }
}

#[cfg(test)]
mod tests {
    use std::process::ExitStatus;

    use super::*;

    #[test]
    fn the_result_is_built_from_exit_status_and_output() {
        let of = |status: i32, stdout: &str, stderr: &str| {
            let [stdout, stderr] = [stdout, stderr].map(|text| text.as_bytes().to_vec());
            RunResult::from_output(&Output { status: ExitStatus::from_raw(status), stdout, stderr })
        };
        let coded = |code: i32| {
            let output = "{\"event\":\"start\",\"run\":\"/runs/a\"}\n{\"event\":\"verdict\"}\n";
            of(code << 8, output, "error: no room\n")
        };
        for executed in [0, 1, 3, 5] {
            assert_eq!(coded(executed).failed, None, "{executed}");
        }
        assert_eq!(coded(4).failed.as_deref(), Some("exit code 4: no room"));
        assert_eq!((coded(1).code, coded(1).id().as_deref()), (Some(1), Some("a")));
        let killed = of(9, "", "");
        assert_eq!((killed.code, killed.failed.as_deref()), (None, Some("signal 9")));
        assert!(killed.folder.is_none() && killed.record.is_none());
    }
}
