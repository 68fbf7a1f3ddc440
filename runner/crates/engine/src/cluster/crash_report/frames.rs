//! Finds the server's innermost frame in a stack trace of C, C++, Go, Java, Node.js or Python.

use std::sync::LazyLock;

use regex::bytes::{Captures, Regex};
use whitewater_history::internal::source_place;

use crate::cluster::log_messages::{is_banner, pattern, stated_level};

/// The most lines between a message and its stack trace, or between two parts of a trace.
const GAP_MAX: usize = 6;
/// The most frames that a signal handler adds to the top of a trace.
const HANDLER_FRAMES_MAX: usize = 4;

/// A frame of `backtrace_symbols`, of glog, or of the sanitizers and gdb. It captures the function.
static NATIVE: LazyLock<Regex> = LazyLock::new(|| {
    pattern(concat!(
        r"(?:\(([\w.]*)(?:\+0x[0-9a-f]+)?\) ?|^[^\s(]+)\[0x[0-9a-f]+\]|",
        r"^(?:PC:)?\s+@\s+0x[0-9a-f]+\s*(?:\d+ +|\(unknown\) +)?(.*)|",
        r"^\s*#\d+ +(?:0x[0-9a-f]+ +(?:in )?([^/]*)|([^/ ]+) \S+:\d)",
    ))
});
/// A numbered frame that a signal handler has passed through the logger.
static LOGGED: LazyLock<Regex> = LazyLock::new(|| pattern(r": \d+\. (.*) @ 0x[0-9a-f]+"));
/// A frame of Java or Node.js, or the second line of a frame of Go.
static MANAGED: LazyLock<Regex> = LazyLock::new(|| pattern(r"^\s+at \S|^\s+\S+\.(go|s):\d+"));
/// The frames of runtimes, standard libraries and logging libraries.
static LIBRARY: LazyLock<Regex> = LazyLock::new(|| {
    pattern(concat!(
        r"\blib(c|pthread|stdc\+\+|c\+\+|gcc_s|glog|[atl]san)[.-]|linux-vdso|/include/c\+\+/|",
        r"libsanitizer|compiler-rt|sysdeps/|nptl/|/rustc/|/(anyhow|eyre)-\d|",
        r"\bat (\S+/)?(java|javax|jdk|sun|kotlin|scala|org\.slf4j)\.|\bnode:|",
        r"\.(Preconditions|Requires|Validate|Verify|Assert)\.\w+\(|",
        r#"/lib(64)?/python[\d.]+/(\w+/)*\w+\.py|File "<frozen|"#,
        r"^panic\(|^(runtime|internal|sync|log|reflect|bytes|strings|slices|maps|sort|container|",
        r"encoding|bufio|io|os|fmt|math|time|context|net|syscall)[./]|",
        r"go\.uber\.org/zap|/(logrus|zerolog|klog|glog|go-hclog)[./]|",
        r"\.(?i:(panic|fatal|assert)(f|ln|w|true|_true)?)\(",
    ))
});
/// The native functions that only report a failure, or belong to the runtime.
static HELPER: LazyLock<Regex> = LazyLock::new(|| {
    pattern(concat!(
        r"^(__|_start$|(std|google|absl|logging|spdlog)::)|",
        r"^(abort|raise|gsignal|pthread_kill|start_thread|clone3?|operator|malloc|free|mem(cpy|move|set|cmp))$|",
        r"(?i:assert|panic|(stack|back)_?trace|(sig[a-z]*|segv|crash|fault)_?handler)",
    ))
});

struct Frame {
    /// `None` if the frame is not the server's own, or has only an address, which differs between builds.
    place: Option<String>,
    /// Whether the frames above it may belong to a signal handler.
    may_call_handler: bool,
    /// Whether it is Go's `panic`. The frames above it are deferred functions.
    is_panic: bool,
}

pub(super) fn is_native_frame(line: &str) -> bool {
    NATIVE.is_match(line.as_bytes())
}

pub(super) fn is_logged_frame(line: &str) -> bool {
    LOGGED.is_match(line.as_bytes())
}

pub(super) fn is_own_frame(lines: &[&str], at: usize) -> bool {
    place_of(lines, at).is_some()
}

/// Whether a line is one of the two of a Go frame.
pub(super) fn is_go_frame(lines: &[&str], at: usize) -> bool {
    let is_file = |it: &&str| it.starts_with('\t') && it.contains(".go:");
    lines[at..].iter().take(2).any(is_file)
}

fn frame(lines: &[&str], at: usize) -> Option<Frame> {
    let line = lines[at];
    let is_library = |text: &str| LIBRARY.is_match(text.as_bytes());
    if let Some(captures) =
        NATIVE.captures(line.as_bytes()).or_else(|| LOGGED.captures(line.as_bytes()))
    {
        let function = function_name(&symbol_in(&captures));
        let is_own =
            !is_library(line) && !function.is_empty() && !HELPER.is_match(function.as_bytes());
        let source = source_place(line);
        let may_call_handler = source.is_none() && is_library(line);
        let place = is_own.then(|| source.unwrap_or(function));
        return Some(Frame { place, may_call_handler, is_panic: false });
    }
    let place = match line.trim_start().strip_prefix("File \"") {
        Some(python) => source_place(&python.replace("\", line ", ":")),
        None if MANAGED.is_match(line.as_bytes()) => source_place(line),
        None => return None,
    };
    let function = if line.contains(".go:") { lines[at.saturating_sub(1)] } else { line };
    let place = place.filter(|_| !is_library(function));
    Some(Frame { place, may_call_handler: false, is_panic: function.starts_with("panic(") })
}

/// A function's qualified name, without its parameters and template arguments.
fn function_name(symbol: &str) -> String {
    let Some(mangled) = symbol.strip_prefix("_Z") else {
        let symbol = symbol.replace("(anonymous namespace)::", "");
        let head = symbol.split(['(', '<', '+', '.']).next().unwrap_or_default();
        // A return type may come first.
        let name = head.split(' ').rfind(|it| it.contains("::")).or(head.split(' ').next());
        return name
            .unwrap_or_default()
            .replace(|c: char| !c.is_alphanumeric() && !"_:".contains(c), "");
    };
    // Each part of a mangled name follows its length. One in `std` starts with `S`, and has no parts here.
    let (mut rest, mut parts) = (mangled.trim_start_matches(['Z', 'N', 'K', 'L']), Vec::new());
    loop {
        let (length, text) = rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count());
        let Some((part, after)) = length.parse().ok().and_then(|it| text.split_at_checked(it))
        else {
            return parts.join("::");
        };
        parts.push(part);
        rest = after;
    }
}

/// The function of the frame at `at`. Runtimes number their closures, so the enclosing function stands for those.
pub(super) fn function_of(lines: &[&str], at: usize) -> Option<String> {
    let line = lines[at].trim();
    let qualified = match NATIVE.captures(lines[at].as_bytes()) {
        Some(captures) => function_name(&symbol_in(&captures)),
        None if line.starts_with("File \"") => line.rsplit_once(" in ")?.1.to_owned(),
        None if line.contains(".go:") => lines[at.checked_sub(1)?].rsplit_once('(')?.0.to_owned(),
        None => line.split_once('(')?.0.split(" [").next()?.split_whitespace().last()?.to_owned(),
    };
    let is_name = |it: &&str| {
        !["", "func", "gowrap", "anonymous"].contains(&it.trim_end_matches(char::is_numeric))
    };
    qualified
        .rsplit(|c: char| !c.is_alphanumeric() && !"_:".contains(c))
        .find(is_name)
        .map(Into::into)
}

fn symbol_in(native: &Captures<'_>) -> String {
    let symbol = native.iter().skip(1).flatten().next().map_or(&[][..], |it| it.as_bytes());
    String::from_utf8_lossy(symbol).into_owned()
}

/// The place of the server's innermost frame in the stack trace that belongs to the line at `at`.
pub(super) fn frame_of(lines: &[&str], at: usize) -> Option<String> {
    place_of(lines, own_frame(lines, at)?)
}

pub(super) fn place_of(lines: &[&str], at: usize) -> Option<String> {
    frame(lines, at)?.place
}

/// The line of that frame.
pub(super) fn own_frame(lines: &[&str], at: usize) -> Option<usize> {
    if let Some(start) = traceback_start(lines, at) {
        let count = lines[start + 1..].iter().take_while(|it| it.starts_with(' ')).count();
        return (start..=start + count).rev().find(|at| is_own_frame(lines, *at));
    }
    let (mut frames, mut gap) = (Vec::<(usize, Frame)>::new(), 0);
    for next in at..lines.len() {
        if let Some(frame) = frame(lines, next) {
            frames.push((next, frame));
            gap = 0;
        } else if next > at && !is_go_frame(lines, next) {
            gap += 1;
            // The traces that follow the first useful one are those of other threads.
            let is_found = frames.iter().any(|it| it.1.place.is_some());
            // The heading "STACK TRACE" only looks as if it had a level.
            let is_message = stated_level(lines[next]).is_some() && !is_banner(lines[next]);
            if is_found || gap > GAP_MAX || is_message {
                break;
            }
        }
    }
    let handler = frames.iter().take(HANDLER_FRAMES_MAX).position(|it| it.1.may_call_handler);
    let start = frames.iter().rposition(|it| it.1.is_panic).or(handler).unwrap_or(0);
    frames[start..].iter().chain(&frames).find(|it| it.1.place.is_some()).map(|it| it.0)
}

/// The first line of the Python traceback that starts or ends at `at`.
pub(super) fn traceback_start(lines: &[&str], at: usize) -> Option<usize> {
    let before = lines[..at].iter().rposition(|it| !it.starts_with(' '));
    [Some(at), before].into_iter().flatten().find(|it| lines[*it].starts_with("Traceback ("))
}
