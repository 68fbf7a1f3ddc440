//! `whitewater check` stays within `--memory` and within the process's rlimit.

#![expect(clippy::unwrap_used, reason = "what is missing here fails the test")]

use std::fmt::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

use nix::sys::resource::{UsageWho, getrusage};
use whitewater_history::generate::Random;

/// A history that is too hard for any search: one register, 40 clients, four values, some writes
/// with an unknown outcome, and a stale read at the end.
fn hard() -> String {
    let mut random = Random::new(7);
    let mut text = String::new();
    let mut time = 0;
    let mut line = |time: u64, process: usize, kind: &str, f: &str, value: Option<u64>| {
        let value = value.map_or("null".to_owned(), |value| value.to_string());
        writeln!(
            text,
            "{{\"process\":{process},\"type\":\"{kind}\",\"f\":\"{f}\",\"key\":\"r\",\"value\":{value},\
             \"time_ns\":{time}}}"
        )
        .unwrap();
    };
    /// An open operation: the value it writes, and the state it saw once it took effect.
    struct Open {
        written: Option<u64>,
        seen: Option<Option<u64>>,
    }
    let mut processes: Vec<usize> = (0..40).collect();
    let mut open: Vec<Option<Open>> = (0..40).map(|_| None).collect();
    let (mut state, mut next, mut done) = (None, 40, 0);
    while done < 3000 {
        let client = random.below(40) as usize;
        time += 1 + random.below(50);
        let process = processes[client];
        let Some(own) = &mut open[client] else {
            let written = (random.below(3) > 0).then(|| random.below(4));
            let f = if written.is_some() { "write" } else { "read" };
            line(time, process, "invoke", f, written);
            open[client] = Some(Open { written, seen: None });
            continue;
        };
        let Some(seen) = own.seen else {
            state = own.written.or(state);
            own.seen = Some(state);
            continue;
        };
        if random.below(2) == 0 {
            continue;
        }
        match own.written {
            Some(written) if random.below(100) < 15 => {
                line(time, process, "info", "write", Some(written));
                processes[client] = next;
                next += 1;
            }
            Some(written) => line(time, process, "ok", "write", Some(written)),
            None => line(time, process, "ok", "read", seen),
        }
        open[client] = None;
        done += 1;
    }
    time += 1000;
    let (writer, reader) = (next, next + 1);
    for (process, kind, f, value) in [
        (writer, "invoke", "write", Some(77)),
        (writer, "ok", "write", Some(77)),
        (writer, "invoke", "write", Some(78)),
        (writer, "ok", "write", Some(78)),
        (reader, "invoke", "read", None),
        (reader, "ok", "read", Some(77)),
    ] {
        time += 1;
        line(time, process, kind, f, value);
    }
    text
}

/// Runs a check and returns the largest peak memory of all child processes so far, in bytes.
fn peak(file: &Path, memory: &str) -> u64 {
    let status = Command::new(env!("CARGO_BIN_EXE_whitewater"))
        .args(["check", &file.display().to_string()])
        .args(["--budget", "12s", "--threads", "1", "--memory", memory])
        .stdout(Stdio::null())
        .status()
        .unwrap();
    assert_eq!(status.code(), Some(3), "undecided");
    getrusage(UsageWho::RUSAGE_CHILDREN).unwrap().max_rss() as u64 * 1024
}

#[test]
fn a_search_stays_within_the_memory_option_and_the_rlimit() {
    const LIMIT_BYTES: u64 = 16 << 20;
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("hard.jsonl");
    let text = hard();
    std::fs::write(&file, &text).unwrap();
    // The baseline without a search: the program and the history.
    let without = peak(&file, "64KiB");
    let with = peak(&file, "16MiB") - without;
    let allowed = LIMIT_BYTES + LIMIT_BYTES / 10 + 3 * text.len() as u64;
    assert!(with <= allowed, "{with} bytes, allowed are {allowed}");
    assert!(with > LIMIT_BYTES / 8, "{with} bytes: the limit was not tried");

    // This is not a test of its own, because its peak would count in the measurements above.
    let output = Command::new("sh")
        .args(["-c", r#"ulimit -d 150000 && exec "$0" check "$1" --budget 10m --threads 1"#])
        .arg(env!("CARGO_BIN_EXE_whitewater"))
        .arg(&file)
        .output()
        .unwrap();
    assert_eq!(output.status.code(), Some(3), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stdout).contains("ulimit"), "{output:?}");
}
