//! Follows everything that the nodes write for Whitewater: logs, traces and assertion files.
//!
//! Each line is read once. A log line goes to the search for panics, and to the target's log
//! observer, which derives status and Raft events from it. Lines rarely have a usable timestamp, so
//! each gets the interval between the two reads that surround it.

mod lines;
mod panics;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{fs, io, thread};

use regex::bytes::RegexSet;
use whitewater_checker::fact::Fact;
use whitewater_checker::observation::ProcessChange;
use whitewater_checker::raft_event::{EventKind, EventRecord, RaftEvent, Source, node_number};
use whitewater_checker::run_folder::{SERVER_OUTPUT, source_file};
use whitewater_processes::monotonic_ns;
use whitewater_target::{LogObserver, Target};

use super::excuses::Excuses;
use super::{Cluster, locked, node_name};
use crate::engine::record::Recorder;
pub(crate) use lines::open_log;
use lines::{FILE_BYTES_MAX, Line, LineReader, bound};
use panics::PanicScanner;

/// The Antithesis SDKs write their assertions to the file that this variable names.
const ASSERTIONS_VARIABLE: &str = "ANTITHESIS_SDK_LOCAL_OUTPUT";
/// The pause between two reads. It limits the precision of event times and of triggers.
const FOLLOW_EVERY: Duration = Duration::from_millis(10);
/// A trace or assertion file is abandoned if this much of it is unread.
const BACKLOG_BYTES_MAX: u64 = 64 << 20;
/// The most bad lines that are recorded for one process.
const BAD_LINES_MAX: u32 = 10;

/// The files of one node.
pub(super) struct NodeOutput {
    log: LineReader,
    panics: PanicScanner,
    observer: Option<Arc<dyn LogObserver>>,
    /// The current process's trace and assertion files, each with whether it is still followed.
    files: Vec<(Source, LineReader, bool)>,
    sink: EventSink,
    pub(super) pid: u32,
    /// Every log line that matched a `panics` pattern.
    complaints: Vec<String>,
    /// Whether the beginning of the log was discarded.
    is_cut: bool,
}

/// Records the events of a node's current process.
struct EventSink {
    recorder: Recorder,
    node: u32,
    /// The number of the node's starts so far.
    boot: u64,
    bad_lines: u32,
}

impl EventSink {
    /// Records the events of a line, or a gap if the line is unusable.
    fn record(&mut self, source: Source, line: &Line<'_>, events: Result<Vec<RaftEvent>, String>) {
        self.bad_lines += u32::from(events.is_err());
        let gap = |reason| (self.bad_lines <= BAD_LINES_MAX).then(|| RaftEvent::gap(reason));
        for event in events.unwrap_or_else(|reason| gap(reason).into_iter().collect()) {
            let (process, origin) = ((self.node.into(), self.boot), (source, line.number));
            self.recorder.raft_event(EventRecord::new(process, origin, line.written_ns, event));
        }
    }

    /// Records an event that no line states.
    fn record_now(&self, origin: (Source, u64), event: RaftEvent) {
        let (process, now_ns) = ((self.node.into(), self.boot), monotonic_ns());
        self.recorder.raft_event(EventRecord::new(process, origin, (now_ns, now_ns), event));
    }
}

impl NodeOutput {
    pub(super) fn new(node: u32, log: PathBuf, target: &dyn Target, recorder: Recorder) -> Self {
        // The patterns were validated when the target was loaded.
        let patterns = RegexSet::new(target.profile().panics).unwrap_or_default();
        Self {
            log: LineReader::new(log),
            panics: PanicScanner::new(patterns),
            observer: target.log_observer(),
            files: Vec::new(),
            sink: EventSink { recorder, node, boot: 0, bad_lines: 0 },
            pid: 0,
            complaints: Vec::new(),
            is_cut: false,
        }
    }

    /// Prepares for a new process. `folder` is the run folder, if the target may write events.
    /// Returns the environment variables for the process.
    pub(super) fn begin_boot(
        &mut self,
        folder: Option<&Path>,
        has_trace: bool,
        is_wiped: bool,
    ) -> io::Result<Vec<(&'static str, PathBuf)>> {
        (self.sink.boot, self.sink.bad_lines) = (self.sink.boot + 1, 0);
        self.observer.iter().for_each(|observer| observer.node_started(self.sink.node, is_wiped));
        let Some(folder) = folder else { return Ok(Vec::new()) };
        fs::create_dir_all(folder.join(SERVER_OUTPUT))?;
        let path = |source| {
            let name = source_file(source, &node_name(self.sink.node), self.sink.boot);
            std::path::absolute(folder.join(name.unwrap_or_default()))
        };
        let (trace, assertions) = (path(Source::Trace)?, path(Source::Assertions)?);
        self.files = vec![(Source::Assertions, LineReader::new(assertions.clone()), true)];
        if has_trace {
            fs::File::create(&trace)?;
            let link = trace_link(folder, self.sink.node);
            // There is none before the first start.
            let _ = fs::remove_file(&link);
            std::os::unix::fs::symlink(&trace, link)?;
            self.files.push((Source::Trace, LineReader::new(trace), true));
        }
        Ok(vec![(ASSERTIONS_VARIABLE, assertions)])
    }

    /// Reads the next part of each file. Returns whether more is waiting.
    fn read(&mut self) -> io::Result<bool> {
        let Self { log, panics, observer, sink, .. } = self;
        let mut has_more = 0 < log.read(|line| {
            panics.push(&line);
            if let Some(observer) = observer {
                let events = observer.line(sink.node, &String::from_utf8_lossy(line.bytes));
                sink.record(Source::Log, &line, events);
            }
        })?;
        for (source, file, is_followed) in self.files.iter_mut().filter(|(.., it)| *it) {
            let read = file.read(|line| sink.record(*source, &line, parse(*source, line.bytes)));
            let problem = match read {
                Ok(unread) if unread <= BACKLOG_BYTES_MAX => {
                    has_more |= unread > 0;
                    continue;
                }
                Ok(_) => "the file grew faster than it could be read".to_owned(),
                Err(error) => format!("the file could not be read: {error}"),
            };
            sink.record_now((*source, file.lines + 1), RaftEvent::gap(problem));
            *is_followed = false;
        }
        Ok(has_more)
    }

    /// Records the log lines that indicate a bug, and returns the first new one.
    fn record_panics(&mut self, excuses: &Excuses, is_over: bool) -> Option<String> {
        let found = self.panics.take(excuses, is_over);
        for line in &found {
            let change = ProcessChange::Complained { line: line.clone() };
            self.sink.recorder.process(&node_name(self.sink.node), self.pid, change);
        }
        let first = found.first().cloned();
        self.complaints.extend(found);
        first
    }

    /// Reads the rest of the output of a process that has exited.
    pub(super) fn end_boot(&mut self, excuses: &Excuses) {
        let problem = loop {
            match self.read() {
                Ok(true) => drop(self.record_panics(excuses, false)),
                Ok(false) if !std::mem::take(&mut self.log.has_hole) => break None,
                Ok(false) => {
                    break Some(
                        "it grew too fast, and was discarded before it was read".to_owned(),
                    );
                }
                Err(error) => break Some(error.to_string()),
            }
        };
        if let Some(problem) = problem {
            let reason =
                format!("could not search all of the log of n{}: {problem}", self.sink.node);
            self.sink.recorder.event(Fact::Incomplete { reason }.event());
        }
        // A torn line can show a panic, but an event in it could have a wrong number.
        self.log.take_rest(|line| self.panics.push(&line));
        self.record_panics(excuses, true);
        self.files.clear();
    }

    /// Records that the node's data was deleted or corrupted, so that it may have forgotten anything.
    pub(super) fn record_data_loss(&self) {
        self.sink.record_now((Source::Runner, 0), RaftEvent::new(EventKind::Wiped));
    }

    /// Limits the disk space of the files. If the file system cannot punch holes, they keep growing.
    fn trim(&mut self) {
        self.files.iter().for_each(|(_, file, _)| drop(bound(&file.path, FILE_BYTES_MAX)));
        if matches!(bound(&self.log.path, FILE_BYTES_MAX), Ok(true)) && !self.is_cut {
            self.is_cut = true;
            let (node, most) = (self.sink.node, FILE_BYTES_MAX >> 30);
            let text =
                format!("the log of n{node} exceeded {most} GiB, so its beginning was discarded");
            self.sink.recorder.event(Fact::Note { text }.event());
        }
    }
}

fn parse(source: Source, line: &[u8]) -> Result<Vec<RaftEvent>, String> {
    let events = match source {
        Source::Trace => RaftEvent::from_trace_line(line, &node_number).map(Vec::from_iter),
        _ => RaftEvent::from_assertion_line(line),
    };
    events.map_err(|error| error.to_string())
}

/// The value of `{trace}`. It links to the current process's file, so that a configuration file
/// that is written only once stays valid.
pub(crate) fn trace_link(folder: &Path, node: u32) -> PathBuf {
    folder.join(SERVER_OUTPUT).join(node_name(node))
}

impl Cluster {
    /// Starts the thread that follows the nodes' output for as long as the cluster exists.
    pub(crate) fn follow_output(self: &Arc<Self>) -> io::Result<()> {
        let weak: Weak<Self> = Arc::downgrade(self);
        let follow = move || {
            while let Some(has_more) = weak.upgrade().map(|cluster| cluster.read_output()) {
                thread::sleep(if has_more { FOLLOW_EVERY / 10 } else { FOLLOW_EVERY });
            }
        };
        thread::Builder::new().name("output".into()).spawn(follow).map(drop)
    }

    /// Reads the next part of every node's output. Returns whether more is waiting.
    fn read_output(&self) -> bool {
        let mut has_more = false;
        for node in self.nodes.values() {
            let mut output = locked(&node.output);
            // After a read error, the end of the process tries again and reports it.
            has_more |= output.read().unwrap_or_default();
            if let Some(line) = output.record_panics(&node.excuses, false) {
                locked(&node.failure).get_or_insert_with(|| format!("logged “{line}”"));
            }
            output.trim();
        }
        has_more
    }

    /// Reads the rest of the output after all nodes have stopped. Returns the run's log lines that
    /// indicate a bug, such as `n2: panic: …`.
    pub(crate) fn finish_output(&self) -> Vec<String> {
        let mut complaints = Vec::new();
        for (number, node) in &self.nodes {
            let mut output = locked(&node.output);
            output.end_boot(&node.excuses);
            complaints.extend(output.complaints.iter().map(|line| format!("n{number}: {line}")));
            self.folder.iter().for_each(|it| drop(fs::remove_file(trace_link(it, *number))));
        }
        // This fails unless the folder is empty.
        self.folder.iter().for_each(|folder| drop(fs::remove_dir(folder.join(SERVER_OUTPUT))));
        complaints
    }
}
