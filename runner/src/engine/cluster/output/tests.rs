//! Tests of following a node's files while they are written.

use std::fs::{File, OpenOptions};
use std::io::Write;

use tempfile::TempDir;
use whitewater_checker::raft_event::{EventSources, LINE_BYTES_MAX};
use whitewater_checker::run_folder::EVENTS;
use whitewater_target::{BUNDLED, ServerBuild, by_name};

use super::panics::COMPLAINTS_MAX;
use super::*;

/// A started node with these `panics` patterns.
struct Fixture {
    folder: TempDir,
    output: NodeOutput,
    excuses: Excuses,
    log: File,
}

fn appending(path: &Path) -> File {
    OpenOptions::new().append(true).create(true).open(path).unwrap()
}

impl Fixture {
    fn new(patterns: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("n1.log");
        let recorder = Recorder::create(folder.path()).unwrap();
        recorder.record_raft_events(folder.path(), &EventSources::default()).unwrap();
        let target = by_name(BUNDLED, &ServerBuild::default()).unwrap();
        let mut output = NodeOutput::new(1, path.clone(), &*target, recorder);
        output.panics = PanicScanner::new(RegexSet::new(patterns).unwrap());
        output.begin_boot(Some(folder.path()), true, false).unwrap();
        Self { log: appending(&path), excuses: Excuses::new(path), output, folder }
    }

    fn read(&mut self) {
        while self.output.read().unwrap() {}
        self.output.record_panics(&self.excuses, false);
    }

    fn logs(&mut self, text: &str) -> &[String] {
        self.log.write_all(text.as_bytes()).unwrap();
        self.read();
        &self.output.complaints
    }

    fn traces(&mut self, text: &str) {
        appending(&trace_link(self.folder.path(), 1)).write_all(text.as_bytes()).unwrap();
        self.read();
    }

    fn restart(&mut self) {
        self.output.end_boot(&self.excuses);
        self.excuses.end();
        self.output.begin_boot(Some(self.folder.path()), true, false).unwrap();
    }

    fn events(&self) -> Vec<EventRecord> {
        self.output.sink.recorder.flush().unwrap();
        EVENTS.read_leniently(self.folder.path(), &mut Vec::new())
    }
}

#[test]
fn an_oversized_log_loses_its_beginning_and_stays_writable() {
    let mut node = Fixture::new(&["data corruption"]);
    let (path, line) = (node.output.log.path.clone(), "x".repeat(4_095) + "\n");
    node.log.write_all(line.repeat(100).as_bytes()).unwrap();
    assert!(!bound(&path, 1 << 20).unwrap());
    node.log.write_all(line.repeat(400).as_bytes()).unwrap();
    node.log.sync_all().unwrap();
    assert!(bound(&path, 1 << 20).unwrap());
    assert_eq!(node.logs("data corruption at 7\n"), ["data corruption at 7"]);
    assert_eq!(path.metadata().unwrap().len(), 500 * 4_096 + 21);
    assert!(node.output.log.has_hole, "the discarded part was never read");
}

#[test]
fn only_panics_between_a_failed_sync_and_the_restart_are_excused() {
    let mut node = Fixture::new(&["^panic: "]);
    node.log.write_all(b"panic: before\n").unwrap();
    node.excuses.begin();
    node.logs(&"panic: commit failed\n".repeat(COMPLAINTS_MAX));
    node.restart();
    node.logs("panic: after the restart\n");
    for (has_sync_failed, line) in [(true, "panic: sync\n"), (false, "panic: index\n")] {
        node.excuses.begin_provisionally();
        node.logs(line);
        node.excuses.decide(has_sync_failed);
        node.restart();
    }
    assert_eq!(
        node.output.complaints,
        ["panic: before", "panic: after the restart", "panic: index"]
    );
}

#[test]
fn only_matching_lines_are_reported_and_only_a_few_for_each_process() {
    for pattern in ["^panic: ", "^panic: x$"] {
        let mut node = Fixture::new(&[pattern]);
        assert_eq!(node.logs("no panic: all is well\npanic: x\nbye\n"), ["panic: x"], "{pattern}");
        assert_eq!(node.logs(&"panic: x\n".repeat(9)).len(), COMPLAINTS_MAX);
        node.restart();
        assert_eq!(node.logs("panic: x\n").len(), COMPLAINTS_MAX + 1);
    }
    assert!(Fixture::new(&[]).logs("panic: x\n").is_empty());
}

#[test]
fn a_panic_written_in_pieces_is_reported_once_with_its_message() {
    let mut node = Fixture::new(&["^thread '.*' .*panicked at "]);
    assert!(node.logs("started\nthread 'raft' pan").is_empty());
    assert!(node.logs("icked at src/node.rs:7:1:\n").is_empty(), "the message is still missing");
    let panic = "thread 'raft' panicked at src/node.rs:7:1: assertion failed left: 1 right: 2";
    assert_eq!(node.logs("assertion failed\n  left: 1\n right: 2\nnote: run\n"), [panic]);
    // The process dies in the middle of a panic.
    let last = "thread 'x' panicked at src/y.rs:1:";
    assert_eq!(node.logs(&format!("serves on\n{last}")), [panic]);
    node.restart();
    assert_eq!(node.output.complaints, [panic, last]);
}

#[test]
fn a_trace_line_gets_its_boot_its_number_and_the_time_in_which_it_was_written() {
    let mut node = Fixture::new(&[]);
    node.traces("{\"event\":\"term\",\"term\":1}\n{\"event\":\"term\",");
    let between_ns = monotonic_ns();
    node.read();
    node.traces("\"term\":2}\n{\"event\":\"term\",\"term\":3");
    node.restart();
    node.traces("{\"event\":\"term\",\"term\":4}\n");
    let events = node.events();
    let found: Vec<_> = events.iter().map(|it| (it.boot, it.line, it.event.term)).collect();
    assert_eq!(
        found,
        [(1, 1, Some(1)), (1, 2, Some(2)), (2, 1, Some(4))],
        "a torn line is dropped"
    );
    assert!(events[1].after_ns < between_ns && between_ns < events[1].time_ns);
}

#[test]
fn bad_and_endless_trace_lines_become_a_few_gaps() {
    let mut node = Fixture::new(&[]);
    node.traces(&format!("{}\n", "x".repeat(3 * LINE_BYTES_MAX)));
    node.traces(&"not json\n".repeat(100));
    let events = node.events();
    assert_eq!(events.len(), BAD_LINES_MAX as usize);
    assert!(events.iter().all(|it| it.event.kind == EventKind::Gap));
    assert_eq!(events[0].event.cause.as_deref(), Some("the line is longer than 1 MiB"));
    assert_eq!(events[1].line, 2);
}
