//! Finds the lines of a node's log that explain why it exited.
//!
//! The last line of a log rarely does: servers log the error, and then a stack trace, their
//! shutdown and their exit code. So the end of the log is grouped into messages, and the last ones
//! that report an error are kept, without stack frames. The most specific line comes last.
//!
//! These lines are evidence; `crash_report` decides what identifies a crash. Earlier releases named
//! a crash by the last of them, so choosing another would break the signatures that users have stored.

use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::Path;

use whitewater_checker::internal::{Exit, secrets};

use super::log_messages::{ANNOUNCES_EXIT, Level, messages};

/// How much of the end of a log is searched for last words. This is enough for a panic with its
/// backtrace.
const SCAN_BYTES: u64 = 64 * 1024;
/// The most lines of last words. The latest are kept, because they are closest to the exit.
const LINES_MAX: usize = 20;
/// How many of the last messages are searched for errors, and how many errors are kept.
pub(super) const MESSAGES_SEARCHED: usize = 40;
const ERRORS_MAX: usize = 3;
/// Text that the Rust and Go runtimes print in a crash, matched in any case.
const CRASHES: [&str; 5] =
    ["panicked at", "panic:", "fatal error:", "stack overflow", "segmentation fault"];
/// Text in the first line of a Rust panic.
const RUST_PANIC: &str = "panicked at";
/// The prefix of a line in which a process explains why it exits.
pub(super) const ERROR: &str = "error:";

/// Returns the lines in a byte range of the log that show a panic or a fatal error. If the exit was
/// unexpected and no panic explains it, returns the last errors, or else the last line.
pub(super) fn last_words(log: &Path, range: Range<u64>, is_expected: bool) -> Vec<String> {
    let text = read_end(log, range);
    let found = explaining_lines(&text, is_expected);
    let dropped = found.len().saturating_sub(LINES_MAX);
    found[dropped..].iter().map(|line| (*line).to_owned()).collect()
}

/// Drops last words that report no error, if the process has ended with SIGILL, SIGBUS, SIGFPE or SIGSEGV. It had no
/// chance to say why, so its last line is arbitrary, and would give one crash many signatures.
pub(super) fn related_to(exit: Option<Exit>, words: Vec<String>) -> Vec<String> {
    let lines = Vec::from_iter(words.iter().map(String::as_str));
    let has_error = lines.iter().any(|it| is_crash(it))
        || messages(&lines).iter().any(|it| it.level >= Level::Error);
    let is_sudden = matches!(exit, Some(Exit::Signal(4 | 7 | 8 | 11)));
    if is_sudden && !has_error { Vec::new() } else { words }
}

pub(super) fn is_crash(line: &str) -> bool {
    CRASHES.iter().any(|mark| line.to_lowercase().contains(mark))
}

fn explaining_lines(text: &str, is_expected: bool) -> Vec<&str> {
    let lines: Vec<&str> = text.lines().collect();
    if !is_expected && !lines.iter().any(|line| is_crash(line)) {
        return last_errors(&lines);
    }
    let mut found = Vec::new();
    let mut at = 0;
    while let Some(line) = lines.get(at) {
        let end = (at + lines_of_panic(&lines[at..])).min(lines.len());
        let lower = line.to_lowercase();
        if is_crash(line) || lower.contains("fatal") || !is_expected && lower.starts_with(ERROR) {
            found.extend(&lines[at..end]);
        }
        at = end;
    }
    found
}

/// The lines of the last error messages, up to the last fatal one if there is one.
fn last_errors<'a>(lines: &[&'a str]) -> Vec<&'a str> {
    let mut messages = messages(lines);
    messages.retain(|it| it.lines.len() > 1 || !ANNOUNCES_EXIT.is_match(it.lines[0].as_bytes()));
    let recent = &messages[messages.len().saturating_sub(MESSAGES_SEARCHED)..];
    // Errors after a fatal one come from the shutdown.
    let end =
        recent.iter().rposition(|it| it.level == Level::Fatal).map_or(recent.len(), |at| at + 1);
    let errors: Vec<_> = recent[..end].iter().filter(|it| it.level >= Level::Error).collect();
    let errors = &errors[errors.len().saturating_sub(ERRORS_MAX)..];
    match (errors, recent.last()) {
        ([], Some(last)) => last.lines.clone(),
        ([], None) => lines.iter().copied().rfind(|it| !it.trim().is_empty()).into_iter().collect(),
        (errors, _) => errors.iter().flat_map(|it| it.lines.iter().copied()).collect(),
    }
}

/// A log's path for a message. A deterministic run sees its folder at a path that does not exist outside it.
pub(super) fn shown_path(log: &Path) -> String {
    match log.strip_prefix(whitewater_tracer::FOLDER) {
        Ok(inside) => format!("{} in the run folder", inside.display()),
        Err(_) => log.display().to_string(),
    }
}

/// The last line of a log that is not blank.
pub(super) fn last_line(log: &Path) -> Option<String> {
    let text = read_end(log, 0..u64::MAX);
    text.lines().rfind(|line| !line.trim().is_empty()).map(|line| line.trim().to_owned())
}

/// Returns the number of lines in the message that starts at the first line. Since Rust 1.73, a
/// panic has its location on one line and its text on the next, followed by indented lines. The
/// result exceeds `lines.len()` if the text has not been written yet.
pub(super) fn lines_of_panic(lines: &[&str]) -> usize {
    match lines.first() {
        Some(first) if first.contains(RUST_PANIC) && first.ends_with(':') => {
            2 + lines.iter().skip(2).take_while(|line| line.starts_with(' ')).count()
        }
        _ => 1,
    }
}

/// Reads at most [`SCAN_BYTES`] from the end of a byte range. Returns an empty string if the log
/// cannot be read.
pub(super) fn read_end(log: &Path, range: Range<u64>) -> String {
    let read = || {
        let mut file = File::open(log)?;
        let end = file.metadata()?.len().min(range.end);
        // More is read, so that a secret across the cut is still whole.
        let start = range.start.max(end.saturating_sub(2 * SCAN_BYTES));
        file.seek(SeekFrom::Start(start))?;
        let mut bytes = Vec::new();
        file.take(end.saturating_sub(start)).read_to_end(&mut bytes)?;
        Ok::<_, std::io::Error>(bytes)
    };
    secrets::tail(&String::from_utf8_lossy(&read().unwrap_or_default()), SCAN_BYTES as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each log marks the lines to be quoted with a leading `>`.
    const LOGS: [&str; 11] = [
        // Consul
        r#"==> Starting Consul agent...
>    2026-12-26T07:40:50.184Z [ERROR] agent: Error starting agent: error="Failed to setup node ID: uuid string is wrong length"
    2026-12-26T07:40:50.184Z [INFO]  agent: Exit code: code=1"#,
        // ZooKeeper
        "[main] WARN QuorumPeer - Cannot open channel to 2
java.net.ConnectException: Connection refused
\tat java.base/sun.nio.ch.Net.pollConnect(Native Method)
>[main] ERROR QuorumPeerMain - Unexpected exception, exiting abnormally
>java.lang.RuntimeException: Unable to run quorum server
\tat org.apache.zookeeper.server.quorum.QuorumPeer.start(QuorumPeer.java:1131)
>Caused by: java.io.IOException: No snapshot found, but there are log entries.
\t... 4 more
[main] INFO ZKAuditProvider - ZooKeeper audit is disabled.
[main] ERROR ServiceUtils - Exiting JVM with code 1",
        r#"Traceback (most recent call last):
  File "store.py", line 90, in <module>
    main()
>  File "store.py", line 12, in load
    raise ValueError("ERROR in the log")
>ValueError: entry 7 is torn
bye"#,
        "listening\n>store: wal.c:88: replay: Assertion `crc == expected' failed.\nAborted",
        "starting\n>terminate called after throwing an instance of 'std::out_of_range'\n>  what():  at",
        ">Error: open the log\n\n>Caused by:\n>    0: read entry 7\n>    1: bad checksum\n\nStack backtrace:\n   0: anyhow::error",
        r#"{"level":"info","msg":"no error so far"}
>{"level":"fatal","msg":"failed to open WAL","error":"crc mismatch"}
{"level":"error","msg":"failed to close the listener"}"#,
        ">ts=1 level=error msg=\"bad segment\"\nts=2 level=info msg=\"stopped after an error\"",
        ">F0102 15:04:05.000000 7 raft.go:12] bad term\ngoroutine 1 [running]:\nmain.main()\nexit status 255",
        ">2026/01/02 15:04:05 cannot read the manifest\n2026/01/02 15:04:05 bye\nexit status 1",
        "INFO started\n>INFO lost the lease\nINFO exiting with code 3",
    ];

    #[test]
    fn the_error_is_quoted_instead_of_the_last_line() {
        for log in LOGS {
            let quoted: Vec<&str> = log.lines().filter_map(|it| it.strip_prefix('>')).collect();
            let lines: Vec<&str> = log.lines().map(|it| it.trim_start_matches('>')).collect();
            assert_eq!(explaining_lines(&lines.join("\n"), false), quoted);
        }
    }

    #[test]
    fn an_old_error_does_not_explain_an_exit() {
        let log =
            format!("ERROR no leader\n{}INFO the end", "INFO tick\n".repeat(MESSAGES_SEARCHED));
        assert_eq!(explaining_lines(&log, false), ["INFO the end"]);
        assert_eq!(explaining_lines("exit status 1", false), ["exit status 1"]);
    }

    #[test]
    fn a_panic_of_this_boot_is_found_and_one_of_an_earlier_boot_is_not() {
        let folder = tempfile::tempdir().unwrap();
        let log = folder.path().join("n1.log");
        let first = "thread 'main' panicked at src/old.rs:1:\n";
        std::fs::write(
            &log,
            format!("{first}started\nthread 'x' panicked at src/a.rs:7:\nno leader\nbye\n"),
        )
        .unwrap();
        let panic = ["thread 'x' panicked at src/a.rs:7:", "no leader"];
        assert_eq!(last_words(&log, first.len() as u64..u64::MAX, true), panic);
        assert_eq!(last_words(&log, first.len() as u64..u64::MAX, false), panic);
        std::fs::write(&log, "panic: again\n".repeat(30) + "panic: the last\n").unwrap();
        let many = last_words(&log, 0..u64::MAX, false);
        assert_eq!((many.len(), many[LINES_MAX - 1].as_str()), (LINES_MAX, "panic: the last"));
        assert!(last_words(&folder.path().join("absent"), 0..u64::MAX, false).is_empty());
    }

    #[test]
    fn an_ordinary_line_does_not_explain_a_segmentation_fault() {
        let is_kept = |how, line: &str| !related_to(Exit::parse(how), vec![line.into()]).is_empty();
        assert!(!is_kept("signal 11", "leader in term 1"));
        assert!(is_kept("signal 11", "ERROR no entry 1") && is_kept("exit code 1", "giving up"));
    }

    #[test]
    fn an_unexpected_exit_quotes_the_error_or_the_last_line() {
        let folder = tempfile::tempdir().unwrap();
        let log = folder.path().join("n1.log");
        std::fs::write(&log, "started\nerror: the snapshot is damaged\nserved until then\n")
            .unwrap();
        assert_eq!(last_words(&log, 0..u64::MAX, false), ["error: the snapshot is damaged"]);
        assert!(
            last_words(&log, 0..u64::MAX, true).is_empty(),
            "an error line before an expected exit is not a crash"
        );
        std::fs::write(&log, "started\ngiving up: no disk\n\n").unwrap();
        assert_eq!(last_words(&log, 0..u64::MAX, false), ["giving up: no disk"]);
        assert!(last_words(&log, 0..u64::MAX, true).is_empty());
    }

    #[test]
    fn a_long_line_does_not_begin_inside_a_secret() {
        let (placeholder, labels) = ("{X}".to_owned(), Default::default());
        secrets::register([secrets::Secret {
            placeholder,
            value: "last-words-token".into(),
            labels,
        }]);
        let log = tempfile::NamedTempFile::new().unwrap();
        let rest = ".".repeat(SCAN_BYTES as usize - 5);
        std::fs::write(&log, format!("last-words-token{rest}")).unwrap();
        assert_eq!(last_line(log.path()).unwrap().trim_end_matches('.'), "{X}");
    }
}
