//! Cancels a run on SIGINT or SIGTERM.
//!
//! The first signal starts an orderly shutdown, and a later one exits at once. Signals within one
//! second count as one: `timeout` signals both the process and its group, and a terminal and a
//! supervisor may each forward a signal. The listener has its own thread, so it works even if
//! everything else hangs.

use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::oneshot;
use whitewater_engine::run::Cancellation;
use whitewater_workload::phases::CancelReason;

use crate::console::exit::Exit;
use crate::console::signals::Signals;

/// Signals within this interval count as one.
const ONE_REQUEST: Duration = Duration::from_secs(1);

/// Listens until it is dropped. Any later work in this process has its own handlers.
pub(super) struct Interrupt {
    _stop: oneshot::Sender<()>,
}

impl Interrupt {
    /// Installs the signal handlers. From now on, the signals no longer kill the process.
    pub(super) fn listen(cancellation: Cancellation) -> anyhow::Result<Self> {
        let (stop, stopped) = oneshot::channel();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let signals = runtime.block_on(async { Signals::listen() })?;
        let listen = async move {
            tokio::select! {
                _ = stopped => {}
                () = relay(signals, &cancellation) => {}
            }
        };
        thread::Builder::new().name("interrupt".into()).spawn(move || runtime.block_on(listen))?;
        Ok(Self { _stop: stop })
    }
}

async fn relay(mut signals: Signals, cancellation: &Cancellation) {
    let mut first: Option<Instant> = None;
    loop {
        let exit = signals.next().await;
        match reaction(first.map(|first| first.elapsed())) {
            // The servers die with this process.
            SignalReaction::EndAtOnce => std::process::exit(exit.code().into()),
            SignalReaction::EndInOrder => {
                first = Some(Instant::now());
                cancellation.cancel(match exit {
                    Exit::Terminated => CancelReason::Terminated,
                    _ => CancelReason::Interrupted,
                });
            }
            SignalReaction::Ignore => {}
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SignalReaction {
    EndInOrder,
    /// A duplicate of the previous signal.
    Ignore,
    EndAtOnce,
}

/// The reaction to a signal that arrives this long after the first; `None` for the first signal.
fn reaction(since_first: Option<Duration>) -> SignalReaction {
    match since_first {
        None => SignalReaction::EndInOrder,
        Some(since) if since < ONE_REQUEST => SignalReaction::Ignore,
        Some(_) => SignalReaction::EndAtOnce,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signals_within_a_second_are_one_request_and_a_later_one_ends_at_once() {
        assert_eq!(reaction(None), SignalReaction::EndInOrder);
        assert_eq!(reaction(Some(Duration::ZERO)), SignalReaction::Ignore);
        assert_eq!(reaction(Some(Duration::from_millis(999))), SignalReaction::Ignore);
        assert_eq!(reaction(Some(Duration::from_secs(1))), SignalReaction::EndAtOnce);
    }
}
