//! Shows the progress of a run: bars on a terminal, plain lines otherwise, and JSON for programs.
//!
//! Progress for people goes to stderr and JSON goes to stdout. Without a terminal there are no
//! cursor codes, and at most one heartbeat line every 15 s.

use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::path::Path;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use indicatif::{MultiProgress, ProgressBar};
use serde_json::{Value, json};
use whitewater_checker::fault::FaultStatus;

use crate::console::exit::Exit;
use crate::console::terminal::{bar_style, for_locale};
use crate::engine::error::failed;
use crate::engine::nemesis::FaultUpdate;
use crate::engine::workload::Counts;
use whitewater_processes::monotonic_ns;

/// The interval between heartbeat lines: long enough to keep a CI log readable, short enough to
/// notice a hung job.
const HEARTBEAT_EVERY: Duration = Duration::from_secs(15);

/// Which output is printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Verbosity {
    /// Print JSON lines on stdout. Text for people then goes to stderr.
    pub(crate) json: bool,
    /// Print no text except errors.
    pub(crate) quiet: bool,
}

impl Verbosity {
    /// For a command that runs inside another one, which reports the result itself.
    pub(crate) const SILENT: Self = Self { json: false, quiet: true };

    pub(crate) fn new(json: bool) -> Self {
        Self { json, quiet: false }
    }

    pub(crate) fn info(self, line: &str) {
        match (self.quiet, self.json) {
            (true, _) => {}
            (false, true) => print_error(line),
            (false, false) => print(&format!("{line}\n")),
        }
    }

    pub(crate) fn warn(self, line: &str) {
        if !self.quiet {
            print_error(&format!("warning: {line}"));
        }
    }

    pub(crate) fn event(self, event: &Value) {
        if self.json {
            print_json(event);
        }
    }
}

pub(crate) struct Progress {
    start: Instant,
    loudness: Verbosity,
    bars: Option<Bars>,
    last_heartbeat: Instant,
    log: Option<File>,
}

struct Bars {
    all: MultiProgress,
    time: ProgressBar,
    operations: ProgressBar,
    fault: ProgressBar,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ProgressSnapshot {
    pub(crate) counts: Counts,
    /// Leader and term.
    pub(crate) leader: Option<(u32, u64)>,
}

impl Progress {
    /// Creates the display for a run whose fault phase lasts `time`.
    pub(crate) fn new(loudness: Verbosity, time: Duration) -> Self {
        let now = Instant::now();
        let wants_bars = !loudness.quiet && io::stderr().is_terminal();
        let bars = wants_bars.then(|| Bars::new(time));
        Self { start: now, loudness, bars, last_heartbeat: now, log: None }
    }

    /// Also writes all later messages to this file, even in quiet mode.
    pub(crate) fn log_to(&mut self, path: &Path) -> io::Result<()> {
        self.log = Some(File::create(path)?);
        Ok(())
    }

    pub(crate) fn info(&self, text: &str) {
        self.write_log(text);
        if self.loudness.quiet {
            return;
        }
        match &self.bars {
            // This fails only if the terminal is gone, and then nobody is reading.
            Some(bars) => drop(bars.all.println(for_locale(text))),
            None => print_error(&format!("[{:7.1}s] {text}", self.start.elapsed().as_secs_f64())),
        }
    }

    /// Timestamps are CLOCK_MONOTONIC, as in all of the run's records. Write errors are ignored,
    /// because they must not end the run.
    fn write_log(&self, text: &str) {
        if let Some(mut log) = self.log.as_ref() {
            let micros = monotonic_ns() / 1000;
            let _ = writeln!(log, "{}.{:06} {text}", micros / 1_000_000, micros % 1_000_000);
        }
    }

    pub(crate) fn event(&self, event: &Value) {
        self.loudness.event(event);
    }

    pub(crate) fn phase(&self, name: &str) {
        self.event(&json!({"event": "phase", "phase": name}));
        self.show(name, |bars| &bars.time);
    }

    /// Shows text in the given bar, or as a line if there are no bars.
    fn show(&self, text: &str, bar: fn(&Bars) -> &ProgressBar) {
        match &self.bars {
            Some(bars) => {
                self.write_log(text);
                bar(bars).set_message(for_locale(text).into_owned());
            }
            None => self.info(text),
        }
    }

    pub(crate) fn fault(&self, note: &FaultUpdate) {
        let (word, record) = match note {
            FaultUpdate::Injected(record) => ("fault", record),
            FaultUpdate::Over(record) if record.is_out_of_time() => return,
            FaultUpdate::Over(record) => ("healed", record),
            FaultUpdate::Begins(_) => return,
        };
        self.event(&json!({
            "event": word, "id": record.id, "kind": record.kind, "name": record.name,
            "nodes": record.nodes, "effective": record.effective,
        }));
        let effect = match &record.status {
            FaultStatus::Skipped { reason } => format!("skipped: {reason}"),
            FaultStatus::Indeterminate { reason } => format!("indeterminate: {reason}"),
            FaultStatus::Installed if !record.effective => "no effect observed".into(),
            FaultStatus::Installed => record.detail.clone(),
        };
        let text = format!("{word} {} {}: {effect}", record.id, record.name);
        self.show(&text, |bars| &bars.fault);
    }

    /// Updates the counters. `done` is the time elapsed in the fault phase.
    pub(crate) fn tick(&mut self, snapshot: ProgressSnapshot, done: Option<Duration>) {
        let (leader, counts) = (snapshot.leader, snapshot.counts);
        let leader =
            leader.map_or_else(|| "none".into(), |(node, term)| format!("n{node} t{term}"));
        let text = format!(
            "{} ok  {} rejected  {} unknown  leader {leader}",
            counts.ok, counts.fail, counts.info
        );
        if let Some(bars) = &self.bars {
            bars.operations.set_message(for_locale(&text).into_owned());
            if let Some(done) = done {
                bars.time.set_position(done.as_millis() as u64);
            }
        } else if self.last_heartbeat.elapsed() >= HEARTBEAT_EVERY {
            self.last_heartbeat = Instant::now();
            self.info(&text);
            self.event(&json!({
                "event": "progress", "operations_ok": counts.ok, "operations_failed": counts.fail,
                "operations_unknown": counts.info,
            }));
        }
    }

    pub(crate) fn finish(&mut self) {
        if let Some(bars) = self.bars.take() {
            // This fails only if the terminal is gone.
            let _ = bars.all.clear();
        }
    }
}

impl Bars {
    fn new(time: Duration) -> Self {
        let all = MultiProgress::new();
        let time = all.add(ProgressBar::new(time.as_millis() as u64));
        time.set_style(bar_style("  {msg:9} {wide_bar:.cyan/blue} {percent:>3} %"));
        let operations = all.add(ProgressBar::new_spinner());
        operations.set_style(bar_style("  ops       {msg}"));
        let fault = all.add(ProgressBar::new_spinner());
        fault.set_style(bar_style("  nemesis   {msg}"));
        Self { all, time, operations, fault }
    }
}

/// The first error from writing to stdout.
static STDOUT_ERROR: OnceLock<io::Error> = OnceLock::new();

/// Remembers a write error, such as a full disk, for [`check_stdout`] to report. A closed pipe is not
/// an error.
fn note(written: io::Result<()>) {
    if let Err(error) = written
        && error.kind() != io::ErrorKind::BrokenPipe
    {
        STDOUT_ERROR.get_or_init(|| error);
    }
}

/// Turns the status into an environment error if some output was lost, so that the run is not
/// mistaken for a success. A violation stays a violation.
pub(crate) fn check_stdout(exit: Exit) -> Exit {
    let Some(error) = STDOUT_ERROR.get() else { return exit };
    print_error(&format!("error: {}", failed("write to standard output", error)));
    Exit::worst([exit, Exit::Environment])
}

pub(crate) fn print_json(value: &Value) {
    // `##` can start a CI command. It only occurs inside JSON strings, so it can be escaped.
    let line = value.to_string().replace("##", r"#\u0023");
    let mut stdout = io::stdout().lock();
    note(writeln!(stdout, "{line}").and_then(|()| stdout.flush()));
}

/// Prints a line on stderr, ignoring write errors.
pub(crate) fn print_error(line: &str) {
    let _ = writeln!(anstream::stderr().lock(), "{}", escape_ci_commands(&for_locale(line)));
}

pub(crate) fn print(text: &str) {
    print_raw(&escape_ci_commands(&for_locale(text)));
}

/// Prints unmodified text on stdout, such as a script or a CI command.
pub(crate) fn print_raw(text: &str) {
    let mut stdout = anstream::stdout().lock();
    note(write!(stdout, "{text}").and_then(|()| stdout.flush()));
}

/// Escapes text, such as server logs, so that no CI system interprets it as a command.
///
/// GitHub recognizes `::` at the start of a line (after whitespace) and `##[` anywhere. Azure and
/// TeamCity use `##name[`. A carriage return starts a new line for GitHub and ends a section marker
/// for GitLab.
fn escape_ci_commands(text: &str) -> String {
    let mut inert = String::with_capacity(text.len());
    for line in text.split_inclusive('\n') {
        let begins = line.find(|c: char| c.is_ascii_graphic());
        for (at, c) in line.char_indices() {
            let is_named = |name: &str| name.trim_end_matches(char::is_alphabetic).ends_with("##");
            let is_command = begins == Some(at) && line[at..].starts_with("::")
                || c == '[' && is_named(&line[..at]);
            inert.extend(is_command.then_some('\\'));
            inert.push(if c == '\r' { '\u{fffd}' } else { c });
        }
    }
    inert
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_line_is_a_command_of_a_ci_system() {
        for (input, expected) in [
            ("  ::error::x\nand a::b ::c", "  \\::error::x\nand a::b ::c"),
            ("\u{200b}\t::add-mask::x\n", "\u{200b}\t\\::add-mask::x\n"),
            ("n1 said ###[error]x[1]", "n1 said ###\\[error]x[1]"),
            ("##vso[task.complete]\n##teamcity[x]", "##vso\\[task.complete]\n##teamcity\\[x]"),
            ("x\r::error::x", "x\u{fffd}::error::x"),
            ("section_start:1:x\r\u{1b}[0K", "section_start:1:x\u{fffd}\u{1b}[0K"),
        ] {
            assert_eq!(escape_ci_commands(input), expected);
        }
    }
}
