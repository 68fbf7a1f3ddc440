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
