//! Tests of following a node's files while they are written.

use std::fs::{File, OpenOptions};
use std::io::Write;

use tempfile::TempDir;
use whitewater_checker::recording::raft_event::{EventSources, LINE_BYTES_MAX};
use whitewater_checker::store::run_folder::EVENTS;
use whitewater_target::{BUNDLED, NodeAddress, ServerBuild, by_name};

use super::sink::BAD_LINES_MAX;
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
        let address = NodeAddress { host: [127, 0, 0, 1].into(), ports: vec![("p".into(), 1)] };
        let addresses = Arc::new((1..=3).map(|node| (node, address.clone())).collect());
        let setup = NodeSetup::first(1, "c", &addresses, "data".into(), path.clone());
        let mut output = NodeOutput::new(&setup, &*target, recorder);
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

    fn assertions(&self) -> PathBuf {
        self.folder.path().join(source_file(Source::Assertions, "n1", 1).unwrap())
    }

    /// Each event as its term, the message of its assertion, or the kind of its problem.
    fn summary(&self) -> Vec<String> {
        let describe = |record: &EventRecord| {
            let event = serde_json::to_value(&record.event).unwrap();
            let texts = [&event["problem"]["kind"], &event["assertion"]["message"]];
            let text = texts.into_iter().find_map(|it| it.as_str());
            text.map_or_else(|| event["term"].to_string(), str::to_owned)
        };
        self.events().iter().map(describe).collect()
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
    assert!(node.output.has_hole, "the discarded part was never read");
    assert_eq!(node.summary(), ["overrun"]);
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
        node.restart();
        assert_eq!(node.summary(), ["limit"]);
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
    assert_eq!(found, [(1, 1, Some(1)), (1, 2, Some(2)), (1, 3, None), (2, 1, Some(4))]);
    assert_eq!(node.summary()[2], "torn_line");
    assert!(events[1].after_ns < between_ns && between_ns < events[1].time_ns);
}

#[test]
fn bad_and_endless_trace_lines_become_a_few_gaps() {
    let mut node = Fixture::new(&[]);
    node.traces(&format!("{}\n", "x".repeat(3 * LINE_BYTES_MAX)));
    node.traces(&"not json\n".repeat(100));
    node.restart();
    let problems: Vec<_> = node.events().into_iter().map(|it| *it.event.problem.unwrap()).collect();
    assert_eq!(problems.len() as u64, BAD_LINES_MAX + 1);
    let error = "the line is longer than 1 MiB".to_owned();
    assert_eq!(problems[0], SourceProblem::UnreadableLine { error });
    let count = 101 - BAD_LINES_MAX;
    assert_eq!(problems.last(), Some(&SourceProblem::MoreUnreadableLines { count }));
}

fn term(term: u64) -> String {
    format!("{{\"event\":\"term\",\"term\":{term}}}\n")
}

fn assertion(message: &str) -> String {
    let fields = r#""assert_type":"always","hit":true,"must_hit":true,"condition":false"#;
    format!("{{\"antithesis_assert\":{{\"message\":\"{message}\",{fields}}}}}\n")
}

#[test]
fn a_file_is_read_again_if_it_is_rewritten_with_any_length() {
    for terms in [&[][..], &[7], &[7, 8], &[7, 8, 9]] {
        let mut node = Fixture::new(&[]);
        node.traces(&(term(1) + &term(2)));
        let text: String = terms.iter().copied().map(term).collect();
        fs::write(trace_link(node.folder.path(), 1), text).unwrap();
        node.read();
        node.traces(&term(10));
        let expected = ["1", "2", "truncated"].map(str::to_owned).into_iter();
        let expected = expected.chain(terms.iter().chain(&[10]).map(u64::to_string));
        assert_eq!(node.summary(), expected.collect::<Vec<_>>());
    }
}

#[test]
fn a_rotated_trace_is_read_to_its_end_before_its_successor() {
    let mut node = Fixture::new(&[]);
    node.traces(&term(1));
    let link = trace_link(node.folder.path(), 1);
    appending(&link).write_all(term(2).as_bytes()).unwrap();
    fs::rename(&link, link.with_extension("old")).unwrap();
    node.traces(&term(3));
    node.read();
    assert_eq!(node.summary(), ["1", "2", "truncated", "3"]);
}

#[test]
fn a_truncated_log_is_still_searched_also_behind_a_hole() {
    let mut node = Fixture::new(&["^panic"]);
    let mut writer = OpenOptions::new().write(true).open(&node.output.log.path).unwrap();
    writer.write_all("noise\n".repeat(2_000).as_bytes()).unwrap();
    node.read();
    writer.set_len(0).unwrap();
    writer.write_all(b"panic: x\n").unwrap();
    assert_eq!(node.logs("").len(), 1);
    assert_eq!((node.summary(), node.output.has_hole), (vec!["truncated".to_owned()], false));
}

#[test]
fn an_assertion_is_found_wherever_a_second_process_writes_it() {
    let mut node = Fixture::new(&[]);
    let others: Vec<String> = (0..20).map(|number| number.to_string()).collect();
    let text: String = others.iter().map(|it| assertion(it)).collect();
    fs::write(node.assertions(), assertion("old") + &text).unwrap();
    node.read();
    let mut file = OpenOptions::new().write(true).open(node.assertions()).unwrap();
    file.write_all(assertion("new").as_bytes()).unwrap();
    node.restart();
    assert_eq!(node.summary(), [&["old".to_owned()], &others[..], &["new".to_owned()]].concat());
}

#[test]
fn the_end_of_an_assertion_file_is_used_as_far_as_it_is_complete() {
    let (a, b) = (assertion("a"), assertion("b"));
    for (text, expected) in [
        (a.trim().to_owned(), &["a"][..]),
        (a.trim().to_owned() + &b[..30], &["a", "torn_line"]),
        (a.trim().to_owned() + "?\n" + &b, &["a", "unreadable_line", "b"]),
        (a.clone() + "?", &["a", "unreadable_line"]),
        (String::new(), &["empty_file"]),
    ] {
        let mut node = Fixture::new(&[]);
        fs::write(node.assertions(), &text).unwrap();
        node.restart();
        assert_eq!(node.summary(), expected, "{text}");
    }
}

#[test]
fn each_id_that_is_not_a_node_of_the_run_is_reported_once() {
    let mut node = Fixture::new(&[]);
    for peer in ["3", "\"n2\"", "4", "0", "\"east\"", "4"] {
        node.traces(&format!("{{\"event\":\"vote\",\"term\":1,\"peer\":{peer}}}\n"));
    }
    node.restart();
    node.traces("{\"event\":\"follower\",\"peer\":0}\n{\"event\":\"boot\",\"vote\":0}\n");
    let events = node.events();
    let problems: Vec<_> =
        events.iter().filter_map(|it| it.event.problem.as_deref().cloned()).collect();
    assert_eq!(problems, ["4", "0", "east"].map(|id| SourceProblem::unknown_node(id, false)));
    let boot = events.last().unwrap();
    assert!(boot.started_ns.is_some_and(|it| events[0].time_ns < it && it <= boot.after_ns));
}

#[test]
fn a_line_from_another_host_may_be_older_than_the_last_read() {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    let mut reader = LineReader::new(file.path().into());
    let complete_ns = monotonic_ns();
    reader.copied_ns = Some(Arc::new(complete_ns.into()));
    reader.read(|_| unreachable!()).unwrap();
    writeln!(file, "late").unwrap();
    let mut earliest_ns = Vec::new();
    reader.read(|line| earliest_ns.push(line.written_ns.0)).unwrap();
    assert_eq!(earliest_ns, [complete_ns]);
}
