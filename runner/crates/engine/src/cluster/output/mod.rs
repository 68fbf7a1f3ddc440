//! Follows everything that the nodes write for Whitewater: logs, traces and assertion files.
//!
//! Each line is read once. A log line goes to the search for panics, and to the target's log
//! observer, which derives status and Raft events from it. Lines rarely have a usable timestamp, so
//! each gets the interval between the two reads that surround it. Whatever cannot be read or used is
//! recorded as a [`SourceProblem`].

mod missing;
mod panics;
mod sink;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Weak};
use std::time::Duration;
use std::{fs, io, thread};

use regex::bytes::RegexSet;
use whitewater_checker::internal::{CrashReport, EvidenceLimit, SourceProblem, log_times};
use whitewater_checker::recording::fact::Fact;
use whitewater_checker::recording::observation::ProcessChange;
use whitewater_checker::recording::raft_event::{
    EventKind, EventRecord, LINE_BYTES_MAX, RaftEvent, Source,
};
use whitewater_checker::store::run_folder::{SERVER_OUTPUT, source_file};
use whitewater_processes::monotonic_ns;
use whitewater_schedule::cluster::node_name;
use whitewater_target::{LogObserver, NodeSetup, Target};

use super::crash_report::Sources;
use super::excuses::Excuses;
use super::lines::{FILE_BYTES_MAX, Jump, LineReader, Progress, bound};
use super::{Cluster, locked};
use crate::record::Recorder;
use panics::{COMPLAINTS_MAX, PanicScanner};
use sink::EventSink;

/// The Antithesis SDKs write their assertions to the file that this variable names.
const ASSERTIONS_VARIABLE: &str = "ANTITHESIS_SDK_LOCAL_OUTPUT";
/// The pause between two reads. It limits the precision of event times and of triggers.
const FOLLOW_EVERY: Duration = Duration::from_millis(10);
/// The sizes of the files are checked less often, unless they grow faster than they are read.
const ROUNDS_PER_TRIM: u32 = 20;
/// A trace or assertion file is abandoned if this much of it is unread.
const BACKLOG_BYTES_MAX: u64 = 64 << 20;
const TIMES_BYTES_MAX: usize = 16 << 10;

/// The files of one node.
pub(super) struct NodeOutput {
    log: LineReader,
    /// The lines of the file [`log_times`] that have not been written yet.
    times: String,
    panics: PanicScanner,
    observer: Option<Arc<dyn LogObserver>>,
    /// The current process's trace and assertion files.
    files: Vec<JsonFile>,
    sink: EventSink,
    pub(super) pid: u32,
    pub(super) sources: Sources,
    /// Every log line that matched a `panics` pattern.
    complaints: Vec<String>,
    /// Whether the beginning of the log was discarded.
    is_cut: bool,
    /// Whether a part of the current process's log was discarded before it was read.
    has_hole: bool,
}

/// A trace or an assertion file.
struct JsonFile {
    source: Source,
    reader: LineReader,
    is_abandoned: bool,
}

impl JsonFile {
    fn new(source: Source, path: PathBuf) -> Self {
        Self { source, reader: LineReader::new(path), is_abandoned: false }
    }

    /// Reads the next part. Returns whether more is waiting.
    fn read(&mut self, sink: &mut EventSink) -> bool {
        if self.is_abandoned {
            return false;
        }
        let source = self.source;
        let problem = match self.reader.read(|line| sink.json_line(source, &line, false)) {
            Ok(progress) if progress.unread <= BACKLOG_BYTES_MAX => {
                record_jump(sink, source, progress);
                return progress.has_more();
            }
            Ok(_) => SourceProblem::Overrun,
            Err(error) => SourceProblem::UnreadableFile { error: error.to_string() },
        };
        sink.problem((source, self.reader.lines + 1), problem);
        self.is_abandoned = true;
        false
    }

    /// Call this after the last read, when the writer has exited.
    fn finish(mut self, sink: &mut EventSink) {
        let source = self.source;
        match self.reader.position().filter(|_| source == Source::Assertions) {
            Some(0) => sink.problem((source, 0), SourceProblem::EmptyFile),
            // Processes that do not append overwrite each other's lines, also behind the reader.
            Some(..=BACKLOG_BYTES_MAX) => {
                self.reader.rewind();
                while self.read(sink) {}
            }
            _ => {}
        }
        if !self.is_abandoned {
            self.reader.take_rest(|line| sink.json_line(source, &line, true));
        }
    }
}

fn record_jump(sink: &EventSink, source: Source, progress: Progress) {
    match progress.jump {
        Some(Jump::OverHole) => sink.problem((source, 0), SourceProblem::Overrun),
        Some(Jump::ToStart) => sink.problem((source, 0), SourceProblem::Truncated),
        None => {}
    }
}

impl NodeOutput {
    pub(super) fn new(setup: &NodeSetup, target: &dyn Target, recorder: Recorder) -> Self {
        // The patterns were validated when the target was loaded.
        let patterns = RegexSet::new(target.profile().panics).unwrap_or_default();
        Self {
            log: LineReader::new(setup.log.clone()),
            times: String::new(),
            panics: PanicScanner::new(patterns),
            observer: target.log_observer(),
            files: Vec::new(),
            sink: EventSink::new(recorder, setup, target.trace_ids(setup)),
            pid: 0,
            sources: Sources::default(),
            complaints: Vec::new(),
            is_cut: false,
            has_hole: false,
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
        self.sink.begin_boot();
        self.observer.iter().for_each(|observer| observer.node_started(self.sink.node, is_wiped));
        let Some(folder) = folder else { return Ok(Vec::new()) };
        fs::create_dir_all(folder.join(SERVER_OUTPUT))?;
        let path = |source| {
            let name = source_file(source, &node_name(self.sink.node), self.sink.boot);
            std::path::absolute(folder.join(name.unwrap_or_default()))
        };
        let (trace, assertions) = (path(Source::Trace)?, path(Source::Assertions)?);
        self.files = vec![JsonFile::new(Source::Assertions, assertions.clone())];
        if has_trace {
            fs::File::create(&trace)?;
            let link = trace_link(folder, self.sink.node);
            // There is none before the first start.
            let _ = fs::remove_file(&link);
            std::os::unix::fs::symlink(&trace, &link)?;
            // A server that rotates its trace replaces the link.
            self.files.push(JsonFile::new(Source::Trace, link));
        }
        self.files.iter_mut().for_each(|it| it.reader.copied_ns.clone_from(&self.log.copied_ns));
        Ok(vec![(ASSERTIONS_VARIABLE, assertions)])
    }

    /// Says that the files are copies of those on another host, and complete only up to this time.
    pub(super) fn set_copied(&mut self, complete_ns: Arc<AtomicU64>) {
        self.log.copied_ns = Some(complete_ns);
    }

    /// The current process's files besides its log.
    pub(super) fn paths(&self) -> Vec<PathBuf> {
        self.files.iter().map(|it| it.reader.path.clone()).collect()
    }

    /// The target's `panics` patterns.
    pub(super) fn patterns(&self) -> RegexSet {
        self.panics.patterns.clone()
    }

    /// Reads the next part of each file. Returns whether more is waiting.
    fn read(&mut self) -> io::Result<bool> {
        let Self { log, panics, observer, sink, .. } = self;
        let mut has_more = false;
        for file in &mut self.files {
            has_more |= file.read(sink);
        }
        let mut last = None;
        let progress = log.read(|line| {
            last = Some((line.number, line.written_ns.1));
            panics.push(&line);
            let Some(observer) = observer else { return };
            if line.bytes.len() > LINE_BYTES_MAX {
                sink.event(Source::Log, &line, SourceProblem::LongLine.into());
            }
            match observer.line(sink.node, &String::from_utf8_lossy(line.bytes)) {
                Ok(events) => events.into_iter().for_each(|it| sink.event(Source::Log, &line, it)),
                Err(error) => sink.bad_line(Source::Log, &line, error),
            }
        })?;
        record_jump(sink, Source::Log, progress);
        self.has_hole |= progress.jump == Some(Jump::OverHole);
        self.times.extend(last.map(|(number, at_ns)| format!("{number} {at_ns}\n")));
        Ok(has_more || progress.has_more())
    }

    /// Only the report reads these times, so an error does not affect the run.
    fn save_times(&mut self) {
        let times = std::mem::take(&mut self.times);
        let file = fs::File::options().append(true).create(true).open(log_times(&self.log.path));
        let _ = file.and_then(|mut it| io::Write::write_all(&mut it, times.as_bytes()));
    }

    /// Records the log lines that indicate a bug, and returns the first new one.
    fn record_panics(&mut self, excuses: &Excuses, is_over: bool) -> Option<String> {
        let found = self.panics.take(excuses, is_over);
        for line in &found {
            let change = ProcessChange::Complained { line: line.clone() };
            let report = CrashReport {
                name: Some(self.sources.name_of_line(line)),
                ..CrashReport::default()
            };
            self.sink.recorder.exit(&node_name(self.sink.node), self.pid, change, Some(report));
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
                Ok(false) if !std::mem::take(&mut self.has_hole) => break None,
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
        self.log.take_rest(|line| {
            self.panics.push(&line);
            if self.observer.is_some() {
                self.sink.event(Source::Log, &line, SourceProblem::TornLine.into());
            }
        });
        self.record_panics(excuses, true);
        self.save_times();
        if std::mem::take(&mut self.panics.has_skipped) {
            let limit = EvidenceLimit::Panics;
            let max = COMPLAINTS_MAX as u64;
            self.sink.problem((Source::Log, 0), SourceProblem::Limit { limit, max });
        }
        for mut file in self.files.drain(..) {
            while file.read(&mut self.sink) {}
            file.finish(&mut self.sink);
        }
        self.sink.end_boot();
    }

    /// Records that the node's data was deleted or corrupted, so that it may have forgotten anything.
    pub(super) fn record_data_loss(&self) {
        self.sink.event_now((Source::Runner, 0), RaftEvent::new(EventKind::Wiped));
    }

    /// Limits the disk space of the files. If the file system cannot punch holes, they keep growing.
    fn trim(&mut self) {
        if self.times.len() > TIMES_BYTES_MAX {
            self.save_times();
        }
        self.files.iter().for_each(|file| drop(bound(&file.reader.path, FILE_BYTES_MAX)));
        if matches!(bound(&self.log.path, FILE_BYTES_MAX), Ok(true)) && !self.is_cut {
            self.is_cut = true;
            let node = self.sink.node;
            let most = FILE_BYTES_MAX >> 30;
            let text =
                format!("the log of n{node} exceeded {most} GiB, so its beginning was discarded");
            self.sink.recorder.event(Fact::Note { text }.event());
        }
    }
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
            for trims in (0..ROUNDS_PER_TRIM).map(|it| it == 0).cycle() {
                let Some(has_more) = weak.upgrade().map(|it| it.read_output(trims)) else { return };
                thread::sleep(if has_more { FOLLOW_EVERY / 10 } else { FOLLOW_EVERY });
            }
        };
        thread::Builder::new().name("output".into()).spawn(follow).map(drop)
    }

    /// The lines of a node's log that have been read so far.
    pub(crate) fn log_lines(&self, number: u32) -> u64 {
        locked(&self.node(number).output).log.lines
    }

    /// Reads the next part of every node's output. Returns whether more is waiting.
    fn read_output(&self, trims: bool) -> bool {
        let mut has_more = false;
        for node in self.nodes.values() {
            let mut output = locked(&node.output);
            // After a read error, the end of the process tries again and reports it.
            has_more |= output.read().unwrap_or_default();
            if let Some(line) = output.record_panics(&node.excuses, false) {
                locked(&node.failure).get_or_insert_with(|| format!("logged “{line}”"));
            }
            if trims || has_more {
                output.trim();
            }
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
        let has_served = !self.recorder.acknowledged_writes().is_empty();
        self.unused_sources(has_served).into_iter().for_each(|it| self.recorder.raft_event(it));
        // This fails unless the folder is empty.
        self.folder.iter().for_each(|folder| drop(fs::remove_dir(folder.join(SERVER_OUTPUT))));
        complaints
    }

    /// The problems that only the whole run shows: what was never seen, and what never succeeded.
    /// `has_served` says whether the cluster has acknowledged a write.
    pub(crate) fn unused_sources(&self, has_served: bool) -> Vec<EventRecord> {
        // It is no news that a node that could not start has no status.
        let has_run = |node| self.boots(node) > 0 && locked(&self.node(node).failure).is_none();
        let failed = self.requests.failures().into_iter().filter(|(node, _)| has_run(*node));
        let mut all: Vec<_> = failed.map(|(node, it)| (node, Source::Status, it)).collect();
        let of_target = self.target.source_problems(has_served).into_iter();
        all.extend(of_target.map(|(source, problem)| (0, source, problem)));
        if has_served {
            let seen =
                self.nodes.iter().map(|(node, it)| (*node, locked(&it.output).sink.seen.clone()));
            let (declared, has_trace) =
                (self.target.event_sources(), self.target.writes_event_trace());
            all.extend(missing::missing_events(&declared, has_trace, &seen.collect()));
        }
        let now_ns = monotonic_ns();
        let record = |(node, source, problem): (u32, Source, SourceProblem)| {
            let process = (node.into(), if node > 0 { self.boots(node) } else { 0 });
            EventRecord::new(process, (source, 0), (now_ns, now_ns), problem.into())
        };
        all.into_iter().map(record).collect()
    }
}
