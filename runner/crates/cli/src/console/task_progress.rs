//! Shows the progress of long tasks on stderr: a bar on a terminal, otherwise a line every 15 s.
//!
//! The task updates a shared state and a background thread prints it, so output continues even if
//! one step takes minutes. Stdout is reserved for results.

use std::io::{self, IsTerminal};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use indicatif::ProgressBar;

use crate::console::progress::{Verbosity, print_error};
use crate::console::terminal::{bar_style, for_locale};

/// The interval between lines: long enough to keep a CI log readable, short enough to notice a hung
/// job.
const EVERY: Duration = Duration::from_secs(15);
const BAR_TICK: Duration = Duration::from_millis(200);

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ProgressState {
    /// The activity, such as `checking`.
    activity: String,
    done: u64,
    /// 0 if the total is unknown.
    total: u64,
    /// The unit of the count, such as `keys`.
    unit: &'static str,
    /// An interim result, such as `2 did not pass`.
    note: String,
}

impl ProgressState {
    /// Formats a line such as `checking, 120 of 10000 keys, 2 did not pass`.
    fn line(&self) -> String {
        let Self { activity, done, total, unit, note } = self;
        let count = match (*done, *total) {
            (_, 0) if unit.is_empty() => String::new(),
            (done, 0) => format!(", {done} {unit}"),
            (done, total) => format!(", {done} of {total} {unit}"),
        };
        let note = if note.is_empty() { String::new() } else { format!(", {note}") };
        format!("{activity}{count}{note}")
    }
}

/// Shows the progress of a task until it is dropped.
pub(crate) struct TaskProgress {
    shared: Arc<Shared>,
    /// Dropping this stops the thread.
    end: Option<mpsc::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

struct Shared {
    state: Mutex<ProgressState>,
    bar: Option<ProgressBar>,
}

impl TaskProgress {
    /// Starts showing progress, unless `loudness` is quiet.
    pub(crate) fn start(activity: &str, verbosity: Verbosity) -> Self {
        // If stdout and stderr are both a terminal, JSON lines and the bar would overwrite each
        // other.
        let is_bar = io::stderr().is_terminal() && !(verbosity.json && io::stdout().is_terminal());
        let bar = (is_bar && !verbosity.quiet).then(ProgressBar::no_length);
        if let Some(bar) = &bar {
            bar.enable_steady_tick(BAR_TICK);
        }
        let shared = Arc::new(Shared { state: Mutex::default(), bar });
        let (end, is_over) = mpsc::channel();
        let thread = (!is_bar && !verbosity.quiet).then(|| {
            let shared = shared.clone();
            let start = Instant::now();
            thread::spawn(move || {
                let wait =
                    |pause| is_over.recv_timeout(pause) == Err(mpsc::RecvTimeoutError::Timeout);
                print_every(EVERY, wait, || start.elapsed(), &shared, print_error);
            })
        });
        let work = Self { shared, end: Some(end), thread };
        work.update(activity, 0, 0, "");
        work
    }

    /// Updates the progress. Pass 0 for `total` if it is unknown.
    pub(crate) fn update(&self, activity: &str, done: u64, total: u64, unit: &'static str) {
        let mut state = self.shared.state();
        let is_new = state.activity != activity || (state.total == 0) != (total == 0);
        activity.clone_into(&mut state.activity);
        (state.done, state.total, state.unit) = (done, total, unit);
        if let Some(bar) = &self.shared.bar {
            if is_new {
                bar.set_style(bar_style(match total {
                    0 => "{spinner} {msg}  {elapsed}",
                    _ => "{wide_bar} {percent:>3} %  {msg}  {eta}",
                }));
            }
            if total > 0 {
                bar.set_length(total);
                bar.set_position(done);
            }
            bar.set_message(for_locale(&state.line()).into_owned());
        }
    }

    /// Counts one more item as done and updates the note.
    pub(crate) fn step(&self, note: &str) {
        let ProgressState { activity, done, total, unit, .. } = {
            let mut state = self.shared.state();
            note.clone_into(&mut state.note);
            state.clone()
        };
        self.update(&activity, done + 1, total, unit);
    }

    /// Hides the bar while `print` runs.
    pub(crate) fn suspend<T>(&self, print: impl FnOnce() -> T) -> T {
        match &self.shared.bar {
            Some(bar) => bar.suspend(print),
            None => print(),
        }
    }
}

impl Drop for TaskProgress {
    fn drop(&mut self) {
        drop(self.end.take());
        if let Some(thread) = self.thread.take() {
            // The thread only prints, so there is no error to report.
            let _ = thread.join();
        }
        if let Some(bar) = &self.shared.bar {
            bar.finish_and_clear();
        }
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, ProgressState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Prints a line after each interval, until `wait` returns false.
fn print_every(
    every: Duration,
    wait: impl Fn(Duration) -> bool,
    elapsed: impl Fn() -> Duration,
    shared: &Shared,
    emit: impl Fn(&str),
) {
    while wait(every) {
        let line = shared.state().line();
        emit(&format!("[{:7.1}s] {line}", elapsed().as_secs_f64()));
    }
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};

    use super::*;

    fn silent() -> TaskProgress {
        TaskProgress::start("checking", Verbosity::SILENT)
    }

    #[test]
    fn a_line_is_printed_every_15_s_even_without_progress() {
        let work = silent();
        let (now, waits) = (Cell::new(Duration::ZERO), Cell::new(0));
        let lines = RefCell::new(Vec::new());
        let wait = |pause: Duration| {
            assert_eq!(pause, Duration::from_secs(15));
            now.set(now.get() + pause);
            waits.set(waits.get() + 1);
            match waits.get() {
                2 => work.update("checking", 120, 10_000, "keys"),
                4 => work.step("2 did not pass"),
                _ => {}
            }
            // The task ends during the fifth interval.
            waits.get() < 5
        };
        let emit = |line: &str| lines.borrow_mut().push(line.to_owned());
        print_every(EVERY, wait, || now.get(), &work.shared, emit);
        let expected = [
            "[   15.0s] checking",
            "[   30.0s] checking, 120 of 10000 keys",
            "[   45.0s] checking, 120 of 10000 keys",
            "[   60.0s] checking, 121 of 10000 keys, 2 did not pass",
        ];
        assert_eq!(*lines.borrow(), expected);
    }

    #[test]
    fn an_unknown_total_is_omitted() {
        let work = silent();
        work.update("reading", 7, 0, "bytes");
        assert_eq!(work.shared.state().line(), "reading, 7 bytes");
    }

    #[test]
    fn the_thread_stops_immediately_on_drop() {
        let start = Instant::now();
        // In tests, stderr is a file or a pipe.
        drop(TaskProgress::start("checking", Verbosity::default()));
        assert!(start.elapsed() < EVERY, "{:?}", start.elapsed());
        assert!(silent().thread.is_none(), "quiet mode starts no thread");
    }
}
