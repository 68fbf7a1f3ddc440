//! Groups process events by process, and describes how each process failed.

use std::collections::{BTreeMap, BTreeSet};

use whitewater_history::analysis::{CheckState, Finding};
use whitewater_history::history::History;
use whitewater_history::internal::{Crash, Problem, grouped, readable, seconds};

use crate::recording::cluster_fact::ClusterFact;
use crate::recording::exit::{CrashReport, CrashReports, FatalLine};
use crate::recording::legacy;
use crate::recording::member_change::{ChangeOutcome, MemberChange};
use crate::recording::node_set::number;
use crate::recording::observation::{ProcessChange, ProcessEvent};
use crate::recording::spans::Span;
use crate::run::observed::liveness::OUTAGE_OPERATIONS_MIN;
use crate::run::observed::outside::{is_disk_full, is_sent, machine, signal};
use crate::store::run_folder::PROCESSES;

/// Markers of a panic in Rust (after the thread name) and Go logs.
const PANICS: [&str; 3] = ["panicked at ", "panic: ", "fatal error: "];

/// The most characters of a log line that an explanation quotes. The evidence has all of it.
const QUOTED_MAX: usize = 400;

/// The usual delay with which a log line is read.
const READ_WITHIN_NS: u64 = 50_000_000;

/// One process of a node, from start to exit.
#[derive(Default)]
pub(super) struct Life<'a> {
    pub(super) node: &'a str,
    started_ns: Option<u64>,
    /// Its fatal log lines: the line number in `processes.jsonl`, the time it was read, and the
    /// text.
    complaints: Vec<(u32, u64, &'a str)>,
    /// The names that were recorded with those lines.
    names: BTreeMap<&'a str, &'a String>,
    exit: Option<Exit<'a>>,
}

/// How a process ended.
#[derive(Clone, Copy)]
struct Exit<'a> {
    line: u32,
    at_ns: u64,
    how: &'a str,
    is_expected: bool,
    last_words: &'a [String],
    report: Option<&'a CrashReport>,
}

impl Exit<'_> {
    /// The line that explains it. Without a report, that is the last word, which is the most specific.
    fn message(&self) -> Option<&str> {
        self.report.map_or(self.last_words.last(), |it| it.message.as_ref()).map(|it| it.trim())
    }

    fn has_crashed(&self) -> bool {
        self.report.is_some_and(|it| it.kind.is_some())
            || legacy::is_crash(signal(self.how), self.last_words)
    }

    fn fatal_line(&self, message: &str) -> Option<&FatalLine> {
        self.report?.fatal_lines.iter().find(|it| it.line == message.trim())
    }

    /// Whether a fatal log line and this exit are one failure, like an assertion and its abort.
    fn includes(&self, message: &str) -> bool {
        self.message() == Some(message)
            || self.fatal_line(message).is_some_and(|it| it.is_about_exit)
    }
}

/// Groups events by process. Failures of the host are left to the `outside` check.
pub(super) fn lives<'a>(
    events: &'a [(u32, ProcessEvent)],
    reports: &'a CrashReports,
) -> Vec<Life<'a>> {
    let is_full = is_disk_full(events, reports);
    let events =
        events.iter().filter(|(line, it)| machine((*line, &it.change), reports, is_full).is_none());
    let mut by_node: BTreeMap<&str, Vec<Life<'_>>> = BTreeMap::new();
    for (line, event) in events {
        let own = by_node.entry(&event.node).or_default();
        let is_new = match &event.change {
            ProcessChange::Started => true,
            ProcessChange::Exited { .. } => own.last().is_none_or(|life| life.exit.is_some()),
            ProcessChange::Complained { .. } => own.is_empty(),
            _ => continue,
        };
        if is_new {
            own.push(Life { node: &event.node, ..Life::default() });
        }
        let Some(last) = own.len().checked_sub(1) else { continue };
        match &event.change {
            ProcessChange::Exited { how, expected, last_words } => {
                let (line, at_ns, is_expected) = (*line, event.time_ns, *expected);
                let report = reports.get(&line);
                own[last].exit = Some(Exit { line, at_ns, how, is_expected, last_words, report });
            }
            ProcessChange::Complained { line: message } => {
                // Logs are read with a delay, so the node may have been restarted in the meantime.
                // The same line may also be a repeat by the new process.
                let own_words = own.iter().rposition(|life| life.has_last_words(message));
                let own_words =
                    own_words.filter(|at| own[*at].complaints.iter().all(|it| it.2 != message));
                let life = &mut own[own_words.unwrap_or(last)];
                life.complaints.push((*line, event.time_ns, message));
                let name = reports.get(line).and_then(|it| it.name.as_ref());
                life.names.extend(name.map(|it| (message.as_str(), it)));
            }
            _ => own[last].started_ns = Some(event.time_ns),
        }
    }
    by_node.into_values().flatten().collect()
}

fn is_panic(message: &str) -> bool {
    PANICS.iter().any(|mark| message.contains(mark))
}

impl Life<'_> {
    fn has_last_words(&self, message: &str) -> bool {
        let words = self.exit.iter().flat_map(|exit| exit.last_words);
        words.map(|word| word.trim()).any(|word| !word.is_empty() && message.starts_with(word))
            || self.exit.is_some_and(|exit| exit.fatal_line(message).is_some())
    }

    /// This process's distinct failures, the first one first. Each is a panic, another fatal log
    /// line, or an exit that no panic explains.
    pub(super) fn failures(&self, history: Option<&History>) -> Vec<Problem> {
        let exited_ns = self.exit.map_or(u64::MAX, |exit| exit.at_ns);
        let wrong_exit = self.wrong_exit(history);
        let failed = self.exit.filter(|_| wrong_exit.is_some());
        let read =
            self.complaints.iter().filter(|it| !failed.is_some_and(|exit| exit.includes(it.2)));
        let read = read.map(|(line, at_ns, message)| match is_panic(message) {
            true => self.panic(message, *line, Some(*at_ns), history),
            false => self.complaint(message, *line, exited_ns.min(*at_ns)),
        });
        let mut all: Vec<Problem> = read.collect();
        if let Some(exit) = self.exit {
            for (first, words) in panics_in(exit.last_words) {
                if !self.complaints.iter().any(|(_, _, message)| message.starts_with(first)) {
                    all.push(self.panic(&words, exit.line, None, history));
                }
            }
        }
        all.extend(wrong_exit);
        let mut seen = BTreeSet::new();
        all.retain(|finding| seen.insert(identity(finding)));
        all
    }

    /// The time from which this process no longer served, because of its failure at `failed_ns`.
    /// `None` if it went on serving until the run stopped it.
    pub(super) fn out_since_ns(&self, failed_ns: u64, history: Option<&History>) -> Option<u64> {
        let exited_ns = self.exit.map_or(u64::MAX, |exit| exit.at_ns);
        match served(history, self.node, (failed_ns, exited_ns)) {
            (_, 0) => Some(failed_ns),
            _ => self.exit.filter(|exit| !exit.is_expected).map(|exit| exit.at_ns),
        }
    }

    /// The finding for a panic, even if the process kept running or was killed afterwards. `read`
    /// is when it was read from the log, or `None` if it was only found after the exit.
    fn panic(
        &self,
        words: &str,
        line: u32,
        read: Option<u64>,
        history: Option<&History>,
    ) -> Problem {
        // If the time of the panic is unknown, the exit time is an upper bound.
        let exited_ns = self.exit.map(|exit| exit.at_ns);
        let at_ns = read.into_iter().chain(exited_ns).min().unwrap_or_default();
        let own_end = self.exit.filter(|exit| !exit.is_expected);
        let since = self.started_ns.filter(|_| read.is_some() || own_end.is_some());
        let since = since.map(|from_ns| {
            format!(" {} after it was started", seconds(at_ns.saturating_sub(from_ns)))
        });
        let (headline, then) = match own_end {
            Some(exit) => ("A server panicked.", format!("It ended with {}.", named(exit.how))),
            None => self.lived_on(read.map(|_| at_ns), history),
        };
        let (node, since) = (self.node, since.unwrap_or_default());
        let explanation = format!("{node} panicked{since}: {} {then}", sentence(words));
        self.finding(
            Finding::new("panic", headline, explanation),
            at_ns,
            (line, self.logged(words)),
        )
    }

    /// The headline and description for a process that survived its panic. `read_ns` is when the
    /// panic was read from the log, or `None` if it was only found after the exit.
    fn lived_on(&self, read_ns: Option<u64>, history: Option<&History>) -> (&'static str, String) {
        let exit = self.exit.map(|exit| (exit.at_ns, named(exit.how)));
        let Some(read_ns) = read_ns else {
            let how = exit.map(|(_, how)| how).unwrap_or_default();
            return ("A server panicked.", format!("The run stopped it later ({how})."));
        };
        let end_ns = exit.as_ref().map_or(u64::MAX, |(at_ns, _)| *at_ns);
        let lived = match exit {
            // Logs are read with a delay, so the stop may have come first, and caused the panic.
            Some((at_ns, how)) if at_ns < read_ns + READ_WITHIN_NS => {
                format!("The run was stopping it at about that time, and it ended with {how}")
            }
            Some((at_ns, how)) => {
                let lived = seconds(at_ns.saturating_sub(read_ns));
                format!("The process kept running for {lived}, until the run stopped it ({how})")
            }
            None => "The process kept running".to_owned(),
        };
        let then = match served(history, self.node, (read_ns, end_ns)) {
            (0, _) => format!("{lived}."),
            (sent, 0) if sent >= OUTAGE_OPERATIONS_MIN => {
                let sent = grouped(sent as u64);
                let then = format!(
                    "{lived}, and none of the {sent} operations sent to it in that time \
                     succeeded."
                );
                return ("A server panicked and kept running without serving requests.", then);
            }
            (sent, served) => {
                format!("{lived}, and served {served} of {sent} operations in that time.")
            }
        };
        ("A server panicked.", then)
    }

    /// The finding for an unexpected exit or a crash that no panic explains.
    fn wrong_exit(&self, history: Option<&History>) -> Option<Problem> {
        let exit = self.exit?;
        let has_panicked = exit.last_words.iter().any(|words| is_panic(words))
            || self.complaints.iter().any(|(_, _, message)| is_panic(message));
        let has_crashed = exit.has_crashed();
        // The `outside` check reports processes that were killed externally.
        let is_explained = if exit.is_expected { !has_crashed } else { is_sent(exit.how) };
        if has_panicked || is_explained {
            return None;
        }
        let (node, how) = (self.node, named(exit.how));
        let (anomaly, headline, ended) = match exit.is_expected {
            true => (
                "crash-on-stop",
                "A server crashed when it was asked to stop.",
                format!("{node} was asked to stop or to leave the cluster, and ended with {how}."),
            ),
            false if !has_crashed && history.is_some_and(|it| is_leaving(it, node, exit.at_ns)) => {
                (
                    "unexpected-exit",
                    "A server exited unexpectedly.",
                    format!(
                        "{node} ended with {how} after the run had asked for its removal. If removed nodes exit \
                     by design, `rejoin` under `[admin]` must not be `with-data`, which is the default."
                    ),
                )
            }
            false => (
                "unexpected-exit",
                "A server exited unexpectedly.",
                format!("{node} ended with {how}, although the run had not stopped it."),
            ),
        };
        let explanation = match exit.message() {
            Some(words) => format!("{ended} Its log says: {}", sentence(words)),
            // The line that matched is in the evidence, or has a finding of its own.
            None if !self.complaints.is_empty() => ended,
            None => format!("{ended} No line of its log could be identified as the reason."),
        };
        let own = || self.complaints.iter().filter(|it| exit.includes(it.2));
        let crash = Crash {
            exit: Some(exit.how.to_owned()),
            message: exit.message().map(str::to_owned),
            frame: exit.report.and_then(|it| it.frame.clone()),
            fatal_lines: own().map(|it| it.2.to_owned()).collect(),
            last_word: exit.last_words.last().cloned(),
            name: exit.report.and_then(|it| it.name.clone()),
            former_name: exit.report.and_then(|it| it.former_name.clone()),
        };
        Some(self.finding(
            Finding::new(anomaly, headline, explanation),
            own().map(|it| it.1).fold(exit.at_ns, u64::min),
            (exit.line, crash),
        ))
    }

    /// The finding for a fatal log line other than a panic.
    fn complaint(&self, message: &str, line: u32, at_ns: u64) -> Problem {
        let explanation = format!(
            "{} logged a line that matches a `panics` pattern of its target: {}",
            self.node,
            sentence(message)
        );
        let finding = Finding::new("complaint", "A server logged a fatal error.", explanation);
        self.finding(finding, at_ns, (line, self.logged(message)))
    }

    fn logged(&self, words: &str) -> Crash {
        let frame = self.exit.and_then(|exit| exit.fatal_line(words)?.frame.clone());
        // The stack trace is only read at the exit, when an early line may be out of reach.
        let mut at_exit = self.exit.iter().flat_map(|it| it.report).flat_map(|it| &it.fatal_lines);
        let at_exit = at_exit.find(|it| match it.line.ends_with(':') {
            true => words.trim().starts_with(&it.line),
            false => words.trim() == it.line,
        });
        let when_read = self.names.get(words).copied().filter(|_| frame.is_none());
        let name = when_read.or(at_exit.and_then(|it| it.name.as_ref())).cloned();
        Crash { message: Some(words.trim().to_owned()), frame, name, ..Crash::default() }
    }

    /// Adds the time, the node and the evidence to a finding. `line` is where the crash is recorded.
    fn finding(&self, mut finding: Finding, at_ns: u64, (line, crash): (u32, Crash)) -> Problem {
        let (node, location) = (self.node, format!("{PROCESSES}:{line}"));
        let mut evidence = vec![legacy::crash_line(&location, node, &crash)];
        let end = self.exit.filter(|_| crash.exit.is_none());
        evidence.extend(end.map(|it| format!("{PROCESSES}:{}: {node} {}", it.line, it.how)));
        evidence.extend(legacy::further_crash_lines(&location, node, &crash));
        evidence.extend(self.exit.iter().flat_map(|it| it.last_words).cloned());
        finding
            .explanation
            .extend(crash.frame.iter().map(|it| format!(" Its stack trace points to {it}.")));
        let nodes = vec![node.to_owned()];
        let finding = Finding { at_ns: Some(at_ns), nodes, evidence, ..finding };
        Problem { crash: Some(crash), ..Problem::new(CheckState::Broken, finding) }
    }
}

/// Whether the latest request about a node was to remove it, and was not refused.
fn is_leaving(history: &History, node: &str, at_ns: u64) -> bool {
    let earlier = history.nemesis.iter().rev().filter(|it| it.1.time_ns <= at_ns);
    let mut requests = earlier.filter_map(|it| match ClusterFact::from_event(&it.1)? {
        ClusterFact::ChangeRequested(request) => Some((request, false)),
        ClusterFact::ChangeAnswered { request, outcome } => {
            Some((request, outcome == ChangeOutcome::Failed))
        }
        _ => None,
    });
    let own = requests.find(|it| number(node) == Some(it.0.member.into()));
    own.is_some_and(|(request, is_refused)| request.change == MemberChange::Remove && !is_refused)
}

/// What repeats of a failure have in common. No edit moves a line during a run, so the frame counts too.
pub(super) fn identity(failure: &Problem) -> String {
    let frame = failure.crash.as_ref().and_then(|it| it.frame.as_deref());
    failure.as_cause().signature + frame.unwrap_or_default()
}

/// A log line for an explanation: shortened, and ending like a sentence.
fn sentence(line: &str) -> String {
    let text = readable(line);
    match text.char_indices().nth(QUOTED_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None if text.ends_with(['.', '!', '?']) => text,
        None => text + ".",
    }
}

/// The number of operations invoked in `span` whose last attempt went to `node`, and the number of
/// those that it served.
fn served(history: Option<&History>, node: &str, span: Span) -> (usize, usize) {
    let Some(history) = history else { return (0, 0) };
    let own = history.invoked_during(span).iter().filter(|it| history.node(it) == Some(node));
    own.fold((0, 0), |(sent, served), it| (sent + 1, served + usize::from(it.is_answered())))
}

/// The panics in a process's last words, each as its first line and its whole message. A Rust panic
/// has its text on the line after its location, followed by indented lines.
fn panics_in(last_words: &[String]) -> impl Iterator<Item = (&str, String)> {
    let firsts = last_words.iter().enumerate().filter(|(_, line)| is_panic(line));
    firsts.map(|(at, first)| {
        let rest = last_words[at + 1..].iter().enumerate();
        let rest = rest.take_while(|(at, line)| {
            first.ends_with(':') && !is_panic(line) && (*at == 0 || line.starts_with(' '))
        });
        let lines = std::iter::once(first).chain(rest.map(|(_, line)| line));
        (first.trim(), lines.map(|line| line.trim()).collect::<Vec<_>>().join(" "))
    })
}

/// The Linux numbers of the fatal signals that servers commonly receive (signal(7)).
const SIGNALS: [(u8, &str); 15] = [
    (1, "SIGHUP"),
    (2, "SIGINT"),
    (3, "SIGQUIT"),
    (4, "SIGILL"),
    (5, "SIGTRAP"),
    (6, "SIGABRT"),
    (7, "SIGBUS"),
    (8, "SIGFPE"),
    (9, "SIGKILL"),
    (11, "SIGSEGV"),
    (13, "SIGPIPE"),
    (14, "SIGALRM"),
    (15, "SIGTERM"),
    (24, "SIGXCPU"),
    (25, "SIGXFSZ"),
];

/// Adds the signal's name to a text like `signal 6`. Other texts are returned unchanged.
fn named(how: &str) -> String {
    let is_it = |(number, _): &&(u8, &str)| how == format!("signal {number}");
    let name = SIGNALS.iter().find(is_it);
    name.map_or_else(|| how.to_owned(), |(_, name)| format!("{name} ({how})"))
}
