//! Tests the way from a log to a signature.

use super::*;

fn report(log: &str, how: &str, is_expected: bool) -> Option<CrashReport> {
    let panics = &RegexSet::new(["FAILED", "Exception in", "differ"]).unwrap();
    let (exit, executable) = (Exit::parse(how), "bin/old".as_ref());
    let (kind, sources, stack) = (crash_kind(log, exit), &Sources::default(), "");
    let is_routine = &|line: &str| line.contains("routine");
    Ended { log, exit, kind, is_expected, executable, panics, sources, is_routine, stack }.report()
}

#[test]
fn each_log_gives_its_signature_and_that_of_the_last_release() {
    let mut wrong = Vec::new();
    for case in include_str!("logs.txt").split("\n>>> ").skip(1) {
        let (head, log) = case.split_once('\n').unwrap();
        let (how, expected) = head.split_once(": ").unwrap();
        let CrashReport { message, frame, name, former_name, fatal_lines, .. } =
            report(log, how, false).unwrap();
        let crash = match fatal_lines.into_iter().next().filter(|it| it.line.starts_with("panic: "))
        {
            Some(it) => {
                Crash { message: Some(it.line), frame: it.frame, name: it.name, ..Crash::default() }
            }
            None => Crash { message, frame, name, former_name, ..Crash::default() },
        };
        let mut found = vec![crash.detail(), crash.former_name()];
        found.dedup();
        let found = found.join(" was ");
        wrong.extend((found != expected).then(|| format!("{found} instead of {expected}")));
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn only_the_lines_of_the_last_report_are_about_the_exit() {
    let log = "replicas differ\n=== ASSERTION FAILED ===\n==> a.c:1 'ok' is not true\nlogs differ";
    let lines = report(log, "signal 11", false).unwrap().fatal_lines;
    assert_eq!(Vec::from_iter(lines.iter().map(|it| it.is_about_exit)), [false, true, false]);
}

#[test]
fn a_killed_process_has_a_report_only_for_its_fatal_lines() {
    assert_eq!(report("ERROR no leader", "signal 9", true), None);
    let log =
        "Exception in thread \"sync\" java.lang.Error\n\tat kv.Log.sync(Log.java:8)\nINFO tick";
    let found = report(log, "signal 9", true).unwrap();
    assert_eq!((found.message, found.fatal_lines[0].frame.as_deref()), (None, Some("Log.java:8")));
}

#[test]
fn the_last_lines_mark_the_message_and_the_servers_own_frames() {
    let stack =
        "panic: no key\nruntime.gopanic()\n\truntime/panic.go:8\nmain.apply()\n\t/src/txn.go:72\n";
    let log = format!("{}{stack}{}", "INFO tick\n".repeat(50), "another goroutine\n".repeat(100));
    let found = report(&log, "exit code 2", false).unwrap();
    let marked = |is: fn(&LastLine) -> bool| {
        Vec::from_iter(found.last_lines.iter().filter(|it| is(it)).map(|it| it.text.trim()))
    };
    assert_eq!(
        [marked(|it| it.is_message), marked(|it| it.is_own_frame)],
        [["panic: no key"], ["/src/txn.go:72"]]
    );
    assert_eq!(
        (found.last_lines.len(), found.later_lines),
        (LINES_BEFORE + LINES_FROM, 105 - LINES_FROM)
    );
}
