//! Reads a run folder leniently, into a [`Recording`].
//!
//! The checker's own reader is strict, because a verdict must not depend on a line that could not
//! be read. Statistics and charts are most useful when something went wrong, so this reader skips
//! unreadable lines and reports them in [`Recording::remarks`]. It does not keep the values of
//! operations.

use std::borrow::Cow;
use std::collections::HashMap;
use std::io;
use std::path::Path;

use memchr::memmem;
use whitewater_history::event::EventType;
use whitewater_history::internal::{ClientEvent, Skimmer};

use super::recording::{Operation, Outcome, Recording};
use super::turns;
use crate::recording::fault::add_unrecorded;
use crate::recording::starvation::Starvation;
use crate::store::run_folder::{HISTORY, PROCESSES, PlanOutline, STATUS, STORED_FAULTS, traces};

impl Recording {
    /// Reads whichever files exist. Fails only if the folder itself cannot be listed.
    pub fn read(folder: &Path) -> io::Result<Recording> {
        folder.read_dir()?;
        let mut recording = Recording::default();
        let mut history = HistoryReader::default();
        let remarks = &mut recording.remarks;
        HISTORY.each_line(folder, remarks, |line| history.line(line));
        let faults = STORED_FAULTS.read_leniently(folder, remarks).into_iter();
        recording.faults = faults.filter(|it| !it.is_out_of_time()).map(|it| it.record).collect();
        recording.polls = STATUS.read_leniently(folder, remarks);
        recording.processes = PROCESSES.read_leniently(folder, remarks);
        history.finish(&mut recording);
        let target = PlanOutline::read(folder).ok().flatten().and_then(|plan| plan.target);
        recording.are_roles_logged = target.is_some_and(|target| target.logs_term);
        recording.read_traces(folder);
        recording.sort_and_complete();
        Ok(recording)
    }

    fn read_traces(&mut self, folder: &Path) {
        let traces = traces(folder).unwrap_or_default();
        if traces.is_empty() {
            self.turns = turns::read(folder, &mut self.remarks);
        }
        if traces.is_empty() && self.turns.is_empty() {
            self.remarks.push("no traces: roles and terms are taken from status polls".to_owned());
        }
        for trace in traces {
            let mut last = Vec::new();
            trace.each_line(folder, &mut self.remarks, |line| {
                if is_repeated(line, &mut last) {
                    return line.ends_with(b"}");
                }
                let record = serde_json::from_slice(line).ok();
                let is_read = record.is_some();
                self.turns.extend(record);
                is_read
            });
        }
    }
}

/// Pairs invocations with their outcomes.
#[derive(Default)]
struct HistoryReader {
    skimmer: Skimmer,
    operations: Vec<Operation>,
    open: HashMap<u64, usize>,
    functions: Vec<Cow<'static, str>>,
    times: Option<(u64, u64)>,
}

impl HistoryReader {
    /// Returns false if the line could not be read.
    fn line(&mut self, line: &[u8]) -> bool {
        let Some((time_ns, event)) = self.skimmer.line(line) else { return false };
        let (first, last) = self.times.unwrap_or((time_ns, time_ns));
        self.times = Some((first.min(time_ns), last.max(time_ns)));
        event.is_none_or(|event| self.event(time_ns, event))
    }

    fn event(&mut self, time_ns: u64, event: ClientEvent) -> bool {
        let ClientEvent { node, name, .. } = event;
        let outcome = match event.kind {
            EventType::Invoke => {
                let known = self.functions.iter().position(|known| *known == name);
                let function = known.unwrap_or(self.functions.len());
                if known.is_none() {
                    self.functions.push(name);
                }
                self.open.insert(event.process, self.operations.len());
                self.operations.push(Operation {
                    process: event.process,
                    invoked_at_ns: time_ns,
                    completed_at_ns: None,
                    key: Some(event.key),
                    function: u16::try_from(function).unwrap_or(u16::MAX),
                    node,
                    outcome: Outcome::Info,
                });
                return true;
            }
            EventType::Ok => Outcome::Ok,
            EventType::Fail => Outcome::Fail,
            EventType::Info => Outcome::Info,
        };
        let Some(operation) =
            self.open.remove(&event.process).and_then(|index| self.operations.get_mut(index))
        else {
            return false;
        };
        operation.outcome = outcome;
        operation.completed_at_ns = Some(time_ns);
        operation.node = node.or(operation.node);
        true
    }

    fn finish(&mut self, recording: &mut Recording) {
        recording.operations = std::mem::take(&mut self.operations);
        recording.functions = self.functions.iter().map(|it| it.to_string()).collect();
        recording.keys = self.skimmer.keys();
        recording.nodes = self.skimmer.nodes();
        (recording.first_ns, recording.last_ns) = self.times.unwrap_or_default();
        let nemesis = self.skimmer.nemesis();
        add_unrecorded(&mut recording.faults, nemesis.clone());
        recording.starvation = Starvation::from_events(nemesis.clone());
        recording.phases = nemesis
            .filter(|event| event.f == "phase")
            .filter_map(|event| Some((event.value["name"].as_str()?.to_owned(), event.time_ns)))
            .collect();
    }
}

/// Whether a trace line can be skipped: its event cannot change the role, and its term and role
/// equal those of the previous line, which `last` holds. That is true of most lines, and comparing
/// bytes is much cheaper than parsing.
fn is_repeated(line: &[u8], last: &mut Vec<u8>) -> bool {
    let span = memmem::find(line, b"\"term\":").zip(memmem::find(line, b"\"event\":\""));
    let Some((from, to)) = span.filter(|(from, to)| from < to) else { return false };
    let event = &line[to + b"\"event\":\"".len()..];
    let turning = [&b"boot\""[..], b"vote\"", b"campaign\"", b"leader\"", b"stepdown\""];
    let is_same = line[from..to] == last[..];
    last.clear();
    last.extend_from_slice(&line[from..to]);
    is_same && !turning.iter().any(|name| event.starts_with(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn folder(files: &[(&str, &str)]) -> tempfile::TempDir {
        let folder = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = folder.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        folder
    }

    const HISTORY: &str = r#"{"process":"nemesis","type":"info","f":"phase","value":{"name":"warm-up"},"time_ns":5}
{"process":0,"type":"invoke","f":"write","key":"x","value":1,"time_ns":10,"node":"n1"}
{"process":1,"type":"invoke","f":"read","key":"x","value":null,"time_ns":12}
{"process":0,"type":"ok","f":"write","key":"x","value":1,"time_ns":20,"node":"n2"}
{"process":"nemesis","type":"info","f":"start","value":{"fault":1,"kind":"kill","name":"kill -9","nodes":["n3"]},"time_ns":30}
{"process":1,"type":"ok","f":"rea"#;

    #[test]
    fn a_cut_off_folder_is_read_as_far_as_it_goes() {
        let folder = folder(&[("history.jsonl", HISTORY)]);
        let recording = Recording::read(folder.path()).unwrap();
        assert_eq!(recording.operations.len(), 2);
        assert_eq!(recording.node_of(&recording.operations[0]), Some("n2"));
        assert_eq!(recording.operations[0].latency_ns(), Some(10));
        assert_eq!(recording.operations[1].completed_at_ns, None);
        assert_eq!(recording.phases, [("warm-up".to_owned(), 5)]);
        assert_eq!(recording.faults.len(), 1);
        assert!(matches!(
            recording.faults[0].status,
            crate::recording::fault::FaultStatus::Indeterminate { .. }
        ));
        assert!(recording.remarks.iter().any(|remark| remark.contains("history.jsonl:6")));
        assert!(recording.remarks.iter().any(|remark| remark.contains("faults.jsonl")));
    }

    #[test]
    fn only_role_and_term_changes_are_kept_from_a_trace() {
        let line = |seq: u64, role: &str, event: &str| {
            format!(
                "{{\"node\":1,\"boot\":1,\"seq\":{seq},\"time_ns\":{seq},\"term\":2,\"role\":\"{role}\",{event}}}\n"
            )
        };
        let ack = r#""event":"ack","to":2,"matched":7"#;
        let text = [
            line(1, "candidate", r#""event":"campaign","pre_vote":false,"transfer":false"#),
            line(2, "leader", ack),
            line(3, "leader", ack),
            line(4, "follower", r#""event":"stepdown","cause":"higher term""#),
            "garbage\n".to_owned(),
        ]
        .concat();
        let folder = folder(&[("trace/n1.jsonl", &text)]);
        let recording = Recording::read(folder.path()).unwrap();
        let kept: Vec<u64> = recording.turns.iter().map(|record| record.seq).collect();
        assert_eq!(kept, [1, 2, 4]);
        assert!(recording.remarks.iter().any(|remark| remark.contains("trace/n1.jsonl:5")));
    }

    #[test]
    fn a_missing_folder_is_an_error() {
        assert!(Recording::read(Path::new("/nonexistent/run")).is_err());
    }
}
