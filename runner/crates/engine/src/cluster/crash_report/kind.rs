//! Decides whether a process crashed, and how. Nothing else in a run answers that question.
//!
//! A signal says so by itself. But most runtimes catch the crash, print a report and exit with a code, which servers that
//! stop in order do too. So only text that a runtime prints as it gives up counts here, and no line of a logger.

use std::sync::LazyLock;

use regex::bytes::Regex;
use whitewater_checker::internal::{CrashKind, Exit};

use super::cause::{SCRIPT_LINES_MAX, crash_signal, handler_start, node_exception, shell_report};
use crate::cluster::log_messages::pattern;

/// The line with which Go, Rust or its panic hook, the JVM, C++, glibc or a sanitizer begins a report. A leak is no crash.
static REPORT: LazyLock<Regex> = LazyLock::new(|| {
    pattern(concat!(
        r#"^panic: |^thread '.*' .*panicked at |^Exception in thread ""#,
        r"|^terminate called after throwing |\[backtrace=.*\[location=",
        r"|ERROR: (Address|Memory|UndefinedBehavior)Sanitizer: ",
        r"|^(free|malloc|realloc|munmap_chunk)\(\): |^double free or ",
    ))
});
/// What the runtimes call a programming error.
static DEFECT: LazyLock<Regex> = LazyLock::new(|| {
    pattern(concat!(
        r"SIGSEGV|(?i:signal:? 11\b)|Sanitizer: (SEGV|[a-z])|^panic: runtime error: |",
        r"^(free|malloc|realloc|munmap_chunk)\(\): |^double free or |",
        r"instance of 'std::(out_of_range|bad_optional_access|bad_variant_access)'|",
        r"index out of bounds|on a `None` value|^attempt to .* (overflow|zero)|",
        r"^(Type|Attribute|Name|UnboundLocal|Key|Index|ZeroDivision|Reference|Range)Error\b|",
        r#"(" |^Caused by: )java\.lang\.(NullPointer|\w*IndexOutOfBounds|ClassCast|Arithmetic)Exception\b"#,
    ))
});
/// The exceptions with which Python and Java deliver a request to stop.
static STOPS: LazyLock<Regex> = LazyLock::new(|| {
    pattern(concat!(
        r"KeyboardInterrupt|SystemExit|Shutdown in progress|",
        r"(Cancel|Interrupt|Reject|Closed|AsynchronousClose|Socket)\w*(Error|Exception)\b",
    ))
});

/// `log` is what the process printed since the moment that matters, such as the request to stop.
pub(in crate::cluster) fn crash_kind(log: &str, exit: Option<Exit>) -> Option<CrashKind> {
    let signal = crash_signal(exit);
    let lines = Vec::from_iter(log.lines().filter(|it| !it.trim().is_empty()));
    let report = match exit? {
        // The process did not end by itself.
        Exit::Code(0 | 137) | Exit::Signal(9) => None,
        exit => runtime_report(&lines, exit),
    };
    let is_defect = report.iter().flatten().any(|it| DEFECT.is_match(it.as_bytes()));
    match signal {
        _ if is_defect => Some(CrashKind::Defect),
        // SIGFPE and SIGSEGV. The others can be deliberate, or come from a memory map on a failing disk.
        Some(8 | 11) => Some(CrashKind::Defect),
        // A runtime may deliver the stop signal as an exception.
        None if report?.iter().any(|it| STOPS.is_match(it.as_bytes())) => None,
        _ => Some(CrashKind::Abort),
    }
}

/// Whether the server below a start script has shown a defect. The script may print more, and exit with any code.
pub(in crate::cluster) fn has_defect_below_script(log: &str) -> bool {
    let lines = Vec::from_iter(log.lines());
    let is_defect = |count| {
        let own = lines[..lines.len().saturating_sub(count)].join("\n");
        crash_kind(&own, Some(Exit::Code(1))) == Some(CrashKind::Defect)
    };
    matches!(shell_report(&lines), Some((_, 8 | 11))) || (0..=SCRIPT_LINES_MAX).any(is_defect)
}

/// The lines in which a runtime names the failure. Of several reports, the first one counts, because one failed thread
/// often makes others fail.
fn runtime_report<'a>(lines: &[&'a str], exit: Exit) -> Option<Vec<&'a str>> {
    let last = lines.len().checked_sub(1)?;
    if let Some(at) = lines.iter().position(|it| REPORT.is_match(it.as_bytes())) {
        // Rust has the text on the next line, and Java has the causes after the frames.
        let rest = lines[at + 1..].iter().enumerate().take_while(|(offset, it)| {
            it.starts_with([' ', '\t']) || it.starts_with("Caused by: ") || *offset == 0
        });
        let rest = rest.map(|it| *it.1).filter(|it| !it.starts_with([' ', '\t']));
        return Some([lines[at]].into_iter().chain(rest).collect());
    }
    let at = match handler_start(lines) {
        Some(at) => at,
        None if exit != Exit::Code(1) => return None,
        None if lines[last].starts_with("Node.js v") => node_exception(lines).unwrap_or(last),
        None => return uncaught_in_python(lines),
    };
    Some(vec![lines[at]])
}

/// The exceptions of a traceback that has ended the process. A group has several, and its lines have a margin.
fn uncaught_in_python<'a>(lines: &[&'a str]) -> Option<Vec<&'a str>> {
    let is_heading = |it: &&str| {
        it.starts_with("Traceback (") || it.starts_with("  + Exception Group Traceback (")
    };
    let rest = &lines[lines.iter().rposition(is_heading)? + 1..];
    // A traceback begins where its exception was caught, so only one from the top of the program can be uncaught.
    let function = rest.first()?.rsplit_once(", in ").map(|it| it.1);
    let is_caught = function.is_some_and(|it| !["<module>", "_run_module_as_main"].contains(&it));
    // A process that logs more after the exception has survived it.
    let is_last = rest.iter().filter(|it| !it.starts_with(' ')).count() <= 1;
    let unindented = rest.iter().map(|it| it.trim_start().strip_prefix("| ").unwrap_or(it));
    (is_last && !is_caught).then(|| unindented.filter(|it| !it.starts_with(' ')).collect())
}

#[cfg(test)]
mod tests {
    use CrashKind::{Abort, Defect};

    use super::*;

    const PYTHON: &str = "Traceback (most recent call last):\n  File \"a.py\", line 1\n";
    const GROUP: &str = "  + Exception Group Traceback (most recent call last):\n  |   File \"a.py\", line 1, in <module>\n  \
        | ExceptionGroup: two\n  +-+--- 1 ---\n    | KeyError: 1\n    +---";
    const NODE: &str = "\n    at stop (a.js:1:32)\n\nNode.js v20.20.2";
    const JAVA: &str = "Exception in thread \"Thread-0\" java.lang.";
    const RUST: &str = "thread 'main' panicked at src/a.rs:7:1:\n";

    #[test]
    fn only_a_signal_or_the_report_of_a_runtime_is_a_crash() {
        for (how, log, expected) in [
            ("signal 11", &[""][..], Some(Defect)),
            ("signal 8", &[""], Some(Defect)),
            ("signal 6", &["free(): double free detected in tcache 2"], Some(Defect)),
            ("exit code 139", &[""], Some(Defect)),
            ("signal 6", &["ERROR the journal failed"], Some(Abort)),
            ("signal 6", &["#  SIGSEGV (0xb) at pc=0x7f, pid=7"], Some(Defect)),
            (
                "signal 6",
                &["terminate called after throwing an instance of 'std::out_of_range'"],
                Some(Defect),
            ),
            (
                "signal 6",
                &["terminate called after throwing an instance of 'std::system_error'"],
                Some(Abort),
            ),
            (
                "exit code 1",
                &["[FATAL] [\"no vote\"] [backtrace=\"0\"] [location=a.rs:7]"],
                Some(Abort),
            ),
            ("exit code 1", &["ERROR the listener is closed"], None),
            ("exit code 1", &["FATAL TypeError in the request"], None),
            (
                "exit code 1",
                &["==7==ERROR: AddressSanitizer: heap-use-after-free on"],
                Some(Defect),
            ),
            ("exit code 1", &["==7==ERROR: AddressSanitizer: ABRT on unknown"], Some(Abort)),
            ("exit code 1", &["==7==ERROR: LeakSanitizer: detected memory leaks"], None),
            ("exit code 2", &["panic: runtime error: index out of range [5]"], Some(Defect)),
            ("exit code 2", &["panic: sync wal: input/output error"], Some(Abort)),
            ("exit code 101", &[RUST, "called `Option::unwrap()` on a `None` value"], Some(Defect)),
            (
                "exit code 101",
                &[RUST, "Os { code: 5 }\n", RUST, "index out of bounds"],
                Some(Abort),
            ),
            ("exit code 1", &[PYTHON, "KeyError: 1"], Some(Defect)),
            ("exit code 1", &[PYTHON, "OSError: [Errno 5] Input/output error"], Some(Abort)),
            ("exit code 1", &[PYTHON, "KeyError: 1\nstopped"], None),
            ("exit code 1", &[PYTHON, "asyncio.CancelledError"], None),
            ("exit code 1", &[PYTHON, "RuntimeError: broken:\n  applied=3"], Some(Abort)),
            (
                "exit code 1",
                &[&PYTHON.replace("line 1", "line 1, in <module>"), "OSError"],
                Some(Abort),
            ),
            ("exit code 1", &[&PYTHON.replace("line 1", "line 1, in stop"), "OSError"], None),
            ("exit code 1", &[GROUP], Some(Defect)),
            ("exit code 0", &[PYTHON, "KeyError: 1"], None),
            ("signal 15", &[PYTHON, "KeyError: 1"], None),
            ("exit code 1", &["a.js:1\n  ^\n\nTypeError: null", NODE], Some(Defect)),
            ("exit code 1", &["Error: EIO: i/o error, fsync", NODE], Some(Abort)),
            ("exit code 143", &[JAVA, "IllegalStateException: a lock is held"], Some(Abort)),
            (
                "exit code 143",
                &[JAVA, "Error\n\tat A.a\nCaused by: java.lang.InterruptedException"],
                None,
            ),
            ("exit code 1", &[JAVA, "NullPointerException\n\tat A.a(A.java:1)"], Some(Defect)),
            ("signal 9", &[JAVA, "NullPointerException"], None),
        ] {
            assert_eq!(crash_kind(&log.concat(), Exit::parse(how)), expected, "{how}: {log:?}");
        }
    }
}
