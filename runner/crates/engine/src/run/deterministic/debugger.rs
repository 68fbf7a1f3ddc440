//! Hands the frozen processes of a replay to the user's debugger.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::Context;
use whitewater_checker::store::run_folder::{DATA, LOGS};
use whitewater_processes::SetupError;
use whitewater_reports::quoted;
use whitewater_tracer::{Frozen, Moment};

use super::replay::Replay;
use crate::run::progress::Progress;
use crate::run::{Cancellation, RunEvent, relative_to_cwd};
use crate::store::RunFolder;

/// Without it, gdb looks for libraries in the process's mount namespace, which only root may enter.
const SYSROOT: &str = "set sysroot /";

/// The end of a replay that was stopped for a debugger.
#[derive(Debug, thiserror::Error)]
#[error("the replay was stopped as requested, so it has no verdict")]
pub struct Stopped {
    pub is_exact: bool,
}

/// Prints a gdb command for each process of a node. Waits for a cancellation, unless it writes core files.
pub(super) async fn offer(
    frozen: &Frozen,
    replay: &Replay,
    folder: &RunFolder,
    progress: &Progress,
    cancellation: &Cancellation,
) -> anyhow::Result<()> {
    let say = |line: &str| progress.report(RunEvent::Notice(line));
    let seconds = replay.elapsed(replay.stop_at_ns.unwrap_or_default()).as_secs_f64();
    say(&match &frozen.divergence {
        None => {
            format!("stopped at {seconds:.3} s, after the same system calls as in the original run")
        }
        Some(moment) => {
            format!("stopped at {seconds:.3} s, but the replay {}", replay.describe(moment, None))
        }
    });
    for node in (1..=replay.record.settings.nodes).map(|it| format!("n{it}")) {
        let processes: Vec<&Moment> =
            frozen.processes.iter().filter(|it| it.label == node).collect();
        if processes.is_empty() {
            say(&format!("  {node}  is down"));
        }
        for process in processes {
            let pid = host_pid(&frozen.namespace, process.pid)
                .with_context(|| format!("find {node} in /proc"))?;
            let program = fs::read_link(format!("/proc/{pid}/exe"))?;
            let mut target = format!("-iex '{SYSROOT}' -p {pid}");
            if replay.writes_cores {
                let core = write_core(
                    &program,
                    &pid,
                    &folder.path,
                    &format!("{node}.{}.core", process.pid),
                )?;
                target = quoted(&relative_to_cwd(&core).to_string_lossy());
            }
            let is_crashing = replay.original.summary.crashes.contains(process);
            let remark = if is_crashing { "   # about to crash" } else { "" };
            say(&format!("  {node}  gdb {} {target}{remark}", quoted(&program.to_string_lossy())));
        }
    }
    say(&format!(
        "In gdb, `thread apply all bt` prints the stacks. The logs so far are in {}",
        relative_to_cwd(&folder.join(LOGS)).display()
    ));
    say(&format!(
        "The data folders have been copied to {}",
        relative_to_cwd(&folder.join(DATA)).display()
    ));
    if !replay.writes_cores {
        say("Press Ctrl-C to end the replay.");
        cancellation.wait().await;
    }
    Ok(())
}

/// The id that a process of another PID namespace has here.
fn host_pid(namespace: &Path, inside: i32) -> Option<String> {
    let is_wanted = |process: &PathBuf| {
        let status = fs::read_to_string(process.join("status")).unwrap_or_default();
        let has_id = status
            .lines()
            .any(|it| it.starts_with("NSpid:") && it.ends_with(&format!("\t{inside}")));
        has_id && fs::read_link(process.join("ns/pid")).is_ok_and(|it| it == namespace)
    };
    let found = fs::read_dir("/proc").ok()?.flatten().map(|it| it.path()).find(is_wanted)?;
    Some(found.file_name()?.to_str()?.to_owned())
}

fn write_core(program: &Path, pid: &str, folder: &Path, name: &str) -> Result<PathBuf, SetupError> {
    let failed =
        |why: String| SetupError::Environment(format!("could not write {name} with gdb: {why}"));
    let mut gdb = Command::new("gdb");
    gdb.arg(program).args([
        "-nx",
        "-batch",
        "-iex",
        SYSROOT,
        "-p",
        pid,
        "-ex",
        &format!("gcore {name}"),
    ]);
    let output = gdb
        .current_dir(folder)
        .stdin(Stdio::null())
        .output()
        .map_err(|error| failed(format!("{error}; install gdb")))?;
    // Allocators reserve gigabytes, which older versions of gdb write out as zeros. A failure only wastes space.
    let _ = Command::new("fallocate").args(["--dig-holes", name]).current_dir(folder).output();
    match output.status.success() {
        true => Ok(folder.join(name)),
        false => Err(failed(String::from_utf8_lossy(&output.stderr).trim().to_owned())),
    }
}
