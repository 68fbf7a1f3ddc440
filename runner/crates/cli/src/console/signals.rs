//! Listens for SIGINT and SIGTERM.

use anyhow::Context;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::console::exit::Exit;

/// Receives both signals. Once this is created, they no longer terminate the process.
pub(crate) struct Signals {
    interrupts: Signal,
    terminations: Signal,
}

impl Signals {
    pub(crate) fn listen() -> anyhow::Result<Self> {
        let interrupts = signal(SignalKind::interrupt()).context("listen for SIGINT")?;
        let terminations = signal(SignalKind::terminate()).context("listen for SIGTERM")?;
        Ok(Self { interrupts, terminations })
    }

    /// Waits for the next signal and returns the matching exit status.
    pub(crate) async fn next(&mut self) -> Exit {
        tokio::select! {
            _ = self.interrupts.recv() => Exit::Interrupted,
            _ = self.terminations.recv() => Exit::Terminated,
        }
    }
}

/// Lets a signal end the process during `work`, although [`Signals`] exists. That is for a build, which ends with its parent.
pub(crate) fn exiting_on_signal<T>(work: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let mut signals = runtime.block_on(async { Signals::listen() })?;
    let (_working, ended) = tokio::sync::oneshot::channel::<()>();
    std::thread::spawn(move || {
        runtime.block_on(async {
            tokio::select! {
                biased;
                _ = ended => {}
                exit = signals.next() => std::process::exit(exit.code().into()),
            }
        })
    });
    work()
}
