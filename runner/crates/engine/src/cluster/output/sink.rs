//! Turns the lines of a node's trace and assertion file into events, and records the events and the
//! problems of all of its sources.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::hash::BuildHasher;

use whitewater_checker::internal::{EvidenceLimit, NodeLookup, SourceProblem, assertions_in};
use whitewater_checker::recording::raft_event::{
    EventError, EventKind, EventRecord, RaftEvent, Source,
};
use whitewater_processes::monotonic_ns;
use whitewater_schedule::cluster::node_name;
use whitewater_target::NodeSetup;

use super::super::lines::Line;
use crate::record::Recorder;

/// The most bad lines that are recorded for one process and source. Further ones are counted.
pub(super) const BAD_LINES_MAX: u64 = 10;
/// The most unknown ids that are recorded for one process.
const UNKNOWN_IDS_MAX: usize = 10;
/// The most assertion lines that are remembered for one process. Others may be recorded twice.
const REMEMBERED_MAX: usize = 100_000;

/// Records the events of one node.
pub(super) struct EventSink {
    pub(super) recorder: Recorder,
    pub(super) node: u32,
    /// The number of the node's starts so far.
    pub(super) boot: u64,
    /// The kinds of event that each source has given in any boot.
    pub(super) seen: BTreeSet<(Source, EventKind)>,
    /// The node for each id that a trace may use.
    ids: BTreeMap<String, u32>,
    /// Whether the target file gives those ids.
    is_mapped: bool,
    process: Process,
}

/// What is kept about the current process.
#[derive(Default)]
struct Process {
    started_ns: u64,
    bad_lines: BTreeMap<Source, u64>,
    unknown_ids: BTreeSet<String>,
    /// The hashes of its assertion lines, because that file is read more than once.
    assertions: HashSet<u64>,
}

impl EventSink {
    /// `mapped` holds the ids of the trace, if they are not the nodes' numbers.
    pub(super) fn new(
        recorder: Recorder,
        setup: &NodeSetup,
        mapped: Option<BTreeMap<String, u32>>,
    ) -> Self {
        let nodes = setup.places.keys().copied();
        let is_mapped = mapped.is_some();
        let mut ids: BTreeMap<_, _> = nodes.clone().map(|node| (node_name(node), node)).collect();
        ids.extend(mapped.unwrap_or_else(|| nodes.map(|node| (node.to_string(), node)).collect()));
        let (seen, process) = Default::default();
        Self { recorder, node: setup.number, boot: 0, seen, ids, is_mapped, process }
    }

    /// Call this before a process is started.
    pub(super) fn begin_boot(&mut self) {
        self.boot += 1;
        self.process = Process { started_ns: monotonic_ns(), ..Process::default() };
    }

    /// Call this after the last line of a process.
    pub(super) fn end_boot(&mut self) {
        for (source, count) in std::mem::take(&mut self.process.bad_lines) {
            if let Some(count @ 1..) = count.checked_sub(BAD_LINES_MAX) {
                self.problem((source, 0), SourceProblem::MoreUnreadableLines { count });
            }
        }
    }

    /// Records a line of a trace or an assertion file. `is_last` says that it has no line ending.
    /// It is used anyway if it is complete, which JSON shows by itself.
    pub(super) fn json_line(&mut self, source: Source, line: &Line<'_>, is_last: bool) {
        let read = match source {
            Source::Trace => self.trace_line(line),
            _ => self.assertion_line(line),
        };
        match read {
            Ok(()) => {}
            Err(_) if is_last && is_unfinished(line.bytes) => {
                self.event(source, line, SourceProblem::TornLine.into());
            }
            Err(error) => self.bad_line(source, line, error.to_string()),
        }
    }

    fn trace_line(&mut self, line: &Line<'_>) -> Result<(), EventError> {
        let ids = |id: &str| self.ids.get(id).copied().map(u64::from);
        let mut lookup = NodeLookup::new(&ids);
        let event = lookup.trace_line(line.bytes)?;
        let unknown = lookup.unknown;
        event.into_iter().for_each(|event| self.event(Source::Trace, line, event));
        for id in unknown {
            let problem = match self.process.unknown_ids.len() {
                _ if self.process.unknown_ids.contains(&id) => continue,
                ..UNKNOWN_IDS_MAX => SourceProblem::unknown_node(&id, self.is_mapped),
                UNKNOWN_IDS_MAX => {
                    let limit = EvidenceLimit::UnknownIds;
                    let max = UNKNOWN_IDS_MAX as u64;
                    SourceProblem::Limit { limit, max }
                }
                _ => break,
            };
            self.process.unknown_ids.insert(id);
            self.event(Source::Trace, line, problem.into());
        }
        Ok(())
    }

    fn assertion_line(&mut self, line: &Line<'_>) -> Result<(), EventError> {
        let known = &mut self.process.assertions;
        let hash = known.hasher().hash_one(line.bytes);
        if known.contains(&hash) {
            return Ok(());
        }
        known.extend((known.len() < REMEMBERED_MAX).then_some(hash));
        assertions_in(line.bytes)
            .try_for_each(|event| event.map(|event| self.event(Source::Assertions, line, event)))
    }

    pub(super) fn bad_line(&mut self, source: Source, line: &Line<'_>, error: String) {
        let count = self.process.bad_lines.entry(source).or_default();
        *count += 1;
        if *count <= BAD_LINES_MAX {
            self.event(source, line, SourceProblem::UnreadableLine { error }.into());
        }
    }

    pub(super) fn event(&mut self, source: Source, line: &Line<'_>, event: RaftEvent) {
        self.seen.insert((source, event.kind));
        let process = (self.node.into(), self.boot);
        let origin = (source, line.number);
        let mut record = EventRecord::new(process, origin, line.written_ns, event);
        record.started_ns =
            (record.event.kind == EventKind::Boot).then_some(self.process.started_ns);
        self.recorder.raft_event(record);
    }

    pub(super) fn problem(&self, origin: (Source, u64), problem: SourceProblem) {
        self.event_now(origin, problem.into());
    }

    /// Records an event that no line states.
    pub(super) fn event_now(&self, origin: (Source, u64), event: RaftEvent) {
        let process = (self.node.into(), self.boot);
        let now_ns = monotonic_ns();
        self.recorder.raft_event(EventRecord::new(process, origin, (now_ns, now_ns), event));
    }
}

/// Whether the text is JSON that stops too early.
fn is_unfinished(text: &[u8]) -> bool {
    let mut values =
        serde_json::Deserializer::from_slice(text).into_iter::<serde::de::IgnoredAny>();
    values.find_map(Result::err).is_some_and(|error| error.is_eof())
}
