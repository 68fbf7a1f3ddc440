//! Reports what the smoke test is waiting for, if the wait is long enough to notice.

use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use crate::run::progress::{Progress, RunEvent};
use crate::run::setup::RunContext;

/// The time until a wait is first shown, and between repetitions.
const FIRST: Duration = Duration::from_secs(2);
const EVERY: Duration = Duration::from_secs(10);

/// A wait with a time limit.
pub(super) struct Wait<'a> {
    progress: &'a Progress,
    what: String,
    start: Instant,
    within: Duration,
    show_at: Instant,
}

impl<'a> Wait<'a> {
    /// `what` completes the phrase "waiting for".
    pub(super) fn new(context: &'a RunContext, what: String, within: Duration) -> Self {
        let start = Instant::now();
        Self { progress: &context.progress, what, start, within, show_at: start + FIRST }
    }

    pub(super) fn is_over(&self) -> bool {
        self.start.elapsed() >= self.within
    }

    /// Reports a line if one is due. `detail` is appended to it.
    pub(super) fn show(&mut self, detail: impl FnOnce() -> String) {
        if Instant::now() < self.show_at {
            return;
        }
        self.show_at = Instant::now() + EVERY;
        let (waited, limit) = (self.start.elapsed().as_secs(), self.within.as_secs_f64());
        let line = format!("waiting  for {} ({waited} s of {limit:.0} s){}", self.what, detail());
        self.progress.report(RunEvent::Notice(&line));
    }

    /// Runs `work`, which must enforce its own time limit, and shows the wait meanwhile.
    pub(super) async fn during<T>(mut self, work: impl Future<Output = T>) -> T {
        tokio::pin!(work);
        loop {
            tokio::select! {
                result = &mut work => return result,
                () = sleep_until(self.show_at) => self.show(String::new),
            }
        }
    }
}

/// The length of a wait in whole seconds, for a message. It may have ended before its limit.
pub(super) fn seconds_waited(start: Instant, within: Duration) -> u64 {
    start.elapsed().min(within).as_secs()
}
