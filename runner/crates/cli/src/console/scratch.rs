//! Temporary folders that are removed when the command ends, even if a signal ends it.

use std::fs;
use std::path::{Path, PathBuf};
use std::process;
use std::thread;

use anyhow::Context;
use nix::sys::signal::Signal;
use tokio::runtime;
use tokio::signal::unix::{Signal as Hangups, SignalKind, signal};
use whitewater_engine::store::removal::remove_tree;

use crate::console::exit::Exit;
use crate::console::progress::print_error;
use crate::console::signals::Signals;

/// A process that is still writing can recreate files during removal, so removal is tried this many
/// times.
const REMOVALS_MAX: usize = 10;

/// A folder in the system's temporary directory.
#[derive(Debug)]
pub(crate) struct Scratch {
    path: PathBuf,
    is_kept: bool,
}

impl Scratch {
    /// Creates a folder with `purpose` (such as `try`) in its name. From then on, SIGINT, SIGTERM
    /// and SIGHUP remove the folder and exit the process.
    pub(crate) fn new(purpose: &str) -> anyhow::Result<Self> {
        Self::with_file(purpose, None)
    }

    /// Like [`Self::new`], but a signal also removes `file`.
    pub(crate) fn with_file(purpose: &str, file: Option<PathBuf>) -> anyhow::Result<Self> {
        let runtime = runtime::Builder::new_current_thread().enable_io().build()?;
        let context = runtime.enter();
        let mut signals = Signals::listen()?;
        let hangups = (!ignores_hangups()).then(|| signal(SignalKind::hangup()));
        let mut hangups = hangups.transpose().context("listen for SIGHUP")?;
        drop(context);
        let folder = tempfile::Builder::new().prefix(&format!("whitewater-{purpose}-")).tempdir();
        // `TempDir` would also delete what a target file has mounted in the folder.
        let path = folder.context("create a temporary folder")?.keep();
        let scratch = Self { path: path.clone(), is_kept: false };
        thread::spawn(move || {
            let exit = runtime.block_on(async {
                tokio::select! {
                    exit = signals.next() => exit,
                    () = received(hangups.as_mut()) => Exit::Terminated,
                }
            });
            let _ = file.map(fs::remove_file);
            let _ = (0..REMOVALS_MAX).find(|_| remove_tree(&path).is_ok());
            process::exit(exit.code().into());
        });
        Ok(scratch)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn keep(mut self) -> PathBuf {
        self.is_kept = true;
        self.path.clone()
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if !self.is_kept
            && let Err(error) = remove_tree(&self.path)
        {
            print_error(&format!("warning: {} was not deleted: {error}", self.path.display()));
        }
    }
}

/// Whether SIGHUP is ignored, as it is under `nohup`.
fn ignores_hangups() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    ignored.is_some_and(|mask| mask & 1 << (Signal::SIGHUP as u64 - 1) != 0)
}

async fn received(signals: Option<&mut Hangups>) {
    match signals {
        Some(signals) => drop(signals.recv().await),
        None => std::future::pending().await,
    }
}
