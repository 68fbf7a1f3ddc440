//! The log section: node logs, traces, client operations and faults around a violation, merged by
//! time.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;

use whitewater_checker::Verdict;
use whitewater_checker::internal::StatementRecord;
use whitewater_checker::internal::{log_times, message_form};
use whitewater_checker::store::run_folder::{LOGS, log};
use whitewater_checker::store::statistics::Recording;
use whitewater_history::analysis::Finding;
use whitewater_history::event::{Event, EventType, Process};
use whitewater_history::internal::SharedSort;
use whitewater_raft::event::Event as Traced;

use super::log_clock::LogClock;
use crate::format::html::{Html, each, num, section as section_of, table, tag, td};
use crate::format::words::{Clock, dotted, shortened, thousands};
use crate::load::{Run, event_words, read_events};
use crate::picture::{is_blocked, operations};
use crate::story::Story;

/// The maximum number of rows. Those furthest from the violation are dropped first.
const ROWS_MAX: usize = 240;
/// The most rows for client operations that are not part of the witness.
const OPERATIONS_MAX: usize = 24;
/// The lines of one node's log before and after its trouble began, and the time in which they are looked for.
const SUSPECT_ROWS: [usize; 2] = [14, 8];
const SUSPECT_REACH_NS: u64 = 60_000_000_000;
/// The minimum time shown before the violation.
const BEFORE_NS: u64 = 1_000_000_000;
const READ_WITHIN_NS: u64 = 20_000_000;
const AFTER_NS: u64 = 300_000_000;
/// A fault that started at most this long before the violation is shown from its start.
const FAULT_NS: u64 = 5_000_000_000;
/// Longer lines are truncated. The log file has the full text.
const TEXT_MAX: usize = 400;

/// Renders the section. `None` if the run passed or there are no rows.
pub(super) fn section(run: &Run, finding: Option<&Finding>) -> Option<Html> {
    let (from_ns, to_ns) = window(run, finding)?;
    let clock = Clock(run.record.origin_ns);
    let mut rows = Vec::new();
    history_rows(run, finding, (from_ns, to_ns), &mut rows);
    turn_rows(&run.recording, (from_ns, to_ns), &mut rows);
    let others = rows.len();
    let timeless = log_rows(run, None, (from_ns, to_ns), &mut rows);
    let has_logs = rows.len() > others;
    rows.order_by_key(|row| row.time_ns);
    let centre = finding.and_then(|finding| finding.at_ns).unwrap_or(to_ns);
    let dropped = thin(&mut rows, centre);
    let (from, to) = (clock.moment(from_ns), clock.moment(to_ns));
    let nodes = timeless.join(", ");
    let note = dotted([
        Some(format!("nodes, clients and fault injector on one clock · {from} to {to}")),
        (dropped > 0).then(|| format!("{} more distant lines omitted", thousands(dropped as u64))),
        has_logs.then(|| format!("full logs in {LOGS}/")),
        (!nodes.is_empty())
            .then(|| format!("the logs of {nodes} have no readable timestamps; see {LOGS}/")),
    ]);
    let title = match finding.map(|finding| finding.at_ns.is_some()) {
        Some(_) if run.record.verdict == Verdict::Violation => "Logs around the violation",
        Some(true) => "Logs around the finding",
        _ => "The last lines of the run",
    };
    (!rows.is_empty()).then(|| section_of("logs", title, note, drawn(&rows, clock)))
}

/// The log of the node that the findings point to, from before the first of them.
pub(super) fn of_suspect(run: &Run, story: &Story<'_>) -> Option<Html> {
    let (node, at_ns) = story.suspect(&run.statistics)?;
    let (mut lines, clock) = (Vec::new(), Clock(run.record.origin_ns));
    log_rows(
        run,
        Some(&node),
        (at_ns.saturating_sub(SUSPECT_REACH_NS), at_ns + SUSPECT_REACH_NS),
        &mut lines,
    );
    // A process's last lines are read just after its exit.
    let split_ns = at_ns + if story.crash.is_some() { READ_WITHIN_NS } else { 0 };
    let (before, after): (Vec<Row>, Vec<Row>) =
        lines.into_iter().partition(|row| row.time_ns <= split_ns);
    let mut rows = distinct(before.into_iter().rev(), SUSPECT_ROWS[0]);
    rows.reverse();
    rows.extend(distinct(after.into_iter(), SUSPECT_ROWS[1]));
    let shown = rows.first()?.time_ns.min(at_ns)..=rows.last()?.time_ns.max(at_ns);
    for (fault, (from_ns, to_ns)) in
        run.statistics.in_force().filter(|it| it.0.nodes.contains(&node))
    {
        let ends =
            [(from_ns, ""), (to_ns, " healed")].into_iter().filter(|it| shown.contains(&it.0));
        rows.extend(ends.map(|(at_ns, verb)| {
            row(at_ns, "nemesis", FAULT, &format!("fault {}{verb}: {}", fault.id, fault.name), true)
        }));
    }
    let mark = row(at_ns, &node, ("", STUCK.1), "✕ the finding begins here", true);
    rows.extend(story.crash.is_none().then_some(mark));
    rows.order_by_key(|row| row.time_ns);
    let note = format!("around {} · the full log is {}", clock.moment(at_ns), log(&node));
    let title = format!("The log of {node}");
    Some(section_of(
        "node",
        &title,
        note,
        tag("div.card", rows_table(&rows, clock).with("aria-label", &title)),
    ))
}

/// The first `most` different lines, each with the number of its repetitions among them.
fn distinct(rows: impl Iterator<Item = Row>, most: usize) -> Vec<Row> {
    let mut kept: Vec<(String, Row, u64)> = Vec::new();
    for row in rows {
        let (form, is_full) = (message_form(&row.text), kept.len() == most);
        match kept.iter_mut().find(|it| it.0 == form) {
            Some((.., repeats)) => *repeats += 1,
            None if is_full => break,
            None => kept.push((form, row, 0)),
        }
    }
    let noted = |(_, row, repeats): (_, Row, u64)| match repeats {
        0 => row,
        _ => Row { text: format!("{}  (and {} similar)", row.text, thousands(repeats)), ..row },
    };
    kept.into_iter().map(noted).collect()
}

fn rows_table(rows: &[Row], clock: Clock) -> Html {
    let row = |row: &Row| {
        let time = clock.bare(row.time_ns);
        let cells = [num(&time), td(&row.who), td(row.kind.0), tag("td.message", &row.text)];
        let line = tag(&format!("tr.{}", row.kind.1), cells);
        line.with("data-group", row.group()).with("data-from", &time)
    };
    let lines = table("table.log", "time|source|kind|message", rows.iter().map(row));
    tag("div.scroll.log-box", lines).with("tabindex", "0").with("role", "region")
}

fn drawn(rows: &[Row], clock: Clock) -> Html {
    let mut groups: Vec<&str> = rows.iter().map(Row::group).collect();
    groups.order_by_key(|name| (name.len(), *name));
    groups.dedup();
    let button = |group: &str, name: &str, is_pressed: &str| {
        let button = tag("button", name).with("type", "button");
        button.with("data-who", group).with("aria-pressed", is_pressed)
    };
    let buttons = groups.iter().map(|group| button(group, group, "false"));
    let buttons = each("div.tools.script", [button("*", "all", "true")].into_iter().chain(buttons));
    let buttons = buttons.with("role", "group").with("aria-label", "Filter lines by source");
    tag("div.card", [buttons, rows_table(rows, clock).with("aria-label", "Merged log")])
}

/// The label of a row and its CSS class.
type Kind = (&'static str, &'static str);
const FAULT: Kind = ("FAULT", "fault");
const OPERATION: Kind = ("OP", "operation");
const STUCK: Kind = ("OP", "stuck");
const TURN: Kind = ("TRACE", "turn");

struct Row {
    time_ns: u64,
    /// The source of the row: `n1`, `client 6`, `nemesis`.
    who: String,
    kind: Kind,
    text: String,
    kept: bool,
}

impl Row {
    /// The name of the filter button that selects this row.
    fn group(&self) -> &str {
        match self.kind.0 {
            "OP" => "clients",
            "FAULT" => "faults",
            _ => &self.who,
        }
    }
}

/// The interval to show. It starts shortly before the first witness operation or a recent fault,
/// and ends shortly after the violation.
fn window(run: &Run, finding: Option<&Finding>) -> Option<(u64, u64)> {
    if run.record.verdict == Verdict::Pass {
        return None;
    }
    let at_ns = finding.and_then(|finding| finding.at_ns).unwrap_or(run.recording.last_ns);
    let operations = finding.map_or(&[][..], operations);
    let first = operations.iter().map(|operation| operation.invoked_at_ns).min().unwrap_or(at_ns);
    // A witness may span the whole run, so limit how far back the window reaches.
    let first = first.max(at_ns.saturating_sub(2 * FAULT_NS));
    let faults = run.recording.faults.iter().filter_map(|fault| fault.started_at_ns);
    let near = faults.filter(|start| *start <= at_ns && at_ns - start <= FAULT_NS).min();
    let from_ns = near.unwrap_or(first).min(first).saturating_sub(BEFORE_NS / 10);
    // For an outage, show its start and the first few seconds.
    let until_ns = finding.and_then(|finding| finding.until_ns).unwrap_or(at_ns);
    let last_ns = until_ns.min(at_ns + FAULT_NS) + AFTER_NS;
    Some((from_ns.min(at_ns.saturating_sub(BEFORE_NS)), last_ns))
}

/// Drops the rows furthest from the centre and returns their number. Client operations get only a share.
fn thin(rows: &mut Vec<Row>, centre_ns: u64) -> usize {
    let (all, mut operations) = (rows.len(), 0);
    rows.order_by_key(|row| (!row.kept, row.time_ns.abs_diff(centre_ns)));
    rows.retain(|row| {
        let is_optional = row.kind == OPERATION && !row.kept;
        operations += usize::from(is_optional);
        !is_optional || operations <= OPERATIONS_MAX
    });
    rows.truncate(ROWS_MAX);
    rows.order_by_key(|row| row.time_ns);
    all - rows.len()
}

/// Builds a row. A `kept` row has priority when rows are dropped.
fn row(time_ns: u64, who: &str, kind: Kind, text: &str, kept: bool) -> Row {
    Row { time_ns, who: who.to_owned(), kind, text: shortened(text, TEXT_MAX), kept }
}

/// Adds the witness's operations, the others on the violating key, and all nemesis events.
fn history_rows(run: &Run, finding: Option<&Finding>, window: (u64, u64), rows: &mut Vec<Row>) {
    let key = finding.and_then(|finding| finding.key.as_ref());
    read_events(&run.folder, window, |event, _| match (event.process, finding) {
        // The sections "Program" and "Faults" have these.
        (Process::Nemesis, _)
            if [StatementRecord::EVENT, "footprint", "in-force"].contains(&&*event.f) => {}
        (Process::Nemesis, _) => {
            rows.push(row(event.time_ns, "nemesis", FAULT, &nemesis_words(run, &event), true));
        }
        (Process::Client(process), Some(finding)) => {
            let own = operations(finding).iter().filter(|one| one.process == process).find(|one| {
                event.time_ns == one.invoked_at_ns || Some(event.time_ns) == one.completed_at_ns
            });
            if own.is_none() && (key.is_none() || event.key.as_ref() != key) {
                return;
            }
            let label = own.map(|operation| format!("{} ", operation.label)).unwrap_or_default();
            let node = event.node.as_deref().map(|node| format!(" ({node})")).unwrap_or_default();
            let is_stuck =
                own.is_some_and(|one| is_blocked(one, finding)) && event.kind != EventType::Invoke;
            let (kind, stuck) =
                if is_stuck { (STUCK, "  ✕ cannot be linearized") } else { (OPERATION, "") };
            let text = format!("{label}{}{node}{stuck}", event_words(&event));
            rows.push(row(event.time_ns, &format!("client {process}"), kind, &text, own.is_some()));
        }
        _ => {}
    });
}

fn nemesis_words(run: &Run, event: &Event) -> String {
    let id = event.value["fault"].as_u64();
    let fault = run.recording.faults.iter().find(|fault| Some(u64::from(fault.id)) == id);
    let fault = fault.map(|it| (it.id, format!("{} · {}", it.name, it.nodes.join(" "))));
    match (event.f.as_str(), fault) {
        ("start", Some((id, fault))) => format!("fault {id}: {fault}"),
        ("heal", Some((id, fault))) => format!("fault {id} healed: {fault}"),
        ("phase", _) => format!("phase {}", event.value["name"].as_str().unwrap_or_default()),
        (f, _) => format!("{f} {}", event.value),
    }
}

fn turn_rows(recording: &Recording, (from_ns, to_ns): (u64, u64), rows: &mut Vec<Row>) {
    let names =
        |nodes: &[u64]| nodes.iter().map(|node| format!("n{node}")).collect::<Vec<_>>().join(" ");
    for record in
        recording.turns.iter().filter(|record| (from_ns..=to_ns).contains(&record.time_ns))
    {
        let term = record.term;
        let text = match &record.event {
            Traced::Boot { .. } => format!("boot {} in term {term}", record.boot),
            Traced::Term { old } => format!("term {old} → {term}"),
            Traced::Vote { candidate, .. } => format!("votes for n{candidate} in term {term}"),
            Traced::Campaign { pre_vote: true, .. } => {
                format!("starts a pre-vote for term {}", term + 1)
            }
            Traced::Campaign { .. } => format!("campaigns for term {term}"),
            Traced::Leader { votes, .. } if votes.is_empty() => format!("leads term {term}"),
            Traced::Leader { votes, .. } => {
                format!("leads term {term} with the votes of {}", names(votes))
            }
            Traced::Stepdown { cause } => format!("steps down in term {term}: {cause}"),
            _ => continue,
        };
        let kept = matches!(record.event, Traced::Leader { .. } | Traced::Stepdown { .. });
        rows.push(row(record.time_ns, &format!("n{}", record.node), TURN, &text, kept));
    }
}

/// Adds the log lines of all nodes, or of `only` one. Returns the nodes whose logs have no readable timestamps.
fn log_rows(
    run: &Run,
    only: Option<&str>,
    (from_ns, to_ns): (u64, u64),
    rows: &mut Vec<Row>,
) -> Vec<String> {
    let mut timeless = Vec::new();
    for node in run
        .statistics
        .nodes
        .iter()
        .filter(|node| is_plain(&node.node) && only.is_none_or(|it| it == node.node))
    {
        let node = node.node.as_str();
        let path = run.folder.join(log(node));
        let clock = clock(run, node, &path);
        let (mut time_ns, mut has_lines) = (None, false);
        let mut reads = read_times(&path).peekable();
        for (text, number) in lines(&path).zip(1..) {
            has_lines = true;
            while reads.next_if(|it| it.0 < number).is_some() {}
            let (stated, rest) = clock.split(&text);
            // A server may write its log late, so its own time counts, unless that has only whole seconds.
            let is_exact =
                text.starts_with('{') || text[..text.len() - rest.len()].contains(['.', ',']);
            // An indented line, such as a stack frame, belongs to the previous one.
            let previous = time_ns.filter(|_| text.starts_with([' ', '\t']));
            let read = reads.peek().map(|it| it.1);
            time_ns = stated.filter(|_| is_exact).or(previous).or(read).or(stated).or(time_ns);
            let Some(time_ns) = time_ns.filter(|time| (from_ns..=to_ns).contains(time)) else {
                continue;
            };
            // Remove the node name and the padding that aligns the log's columns.
            let rest = rest.strip_prefix(node).unwrap_or(rest);
            let rest = rest.split_whitespace().collect::<Vec<_>>().join(" ");
            let lower = rest.to_ascii_lowercase();
            let is_loud =
                ["warn", "error", "panic", "fatal"].iter().any(|word| lower.contains(word));
            let kind = ("LOG", if is_loud { "loud" } else { "" });
            rows.push(row(time_ns, node, kind, &rest, false));
        }
        timeless.extend((has_lines && time_ns.is_none()).then(|| node.to_owned()));
    }
    timeless
}

/// The last line of each read of a log, and the time of that read. Runs of earlier releases have none.
fn read_times(log: &Path) -> impl Iterator<Item = (u64, u64)> + use<> {
    lines(&log_times(log)).filter_map(|it| {
        let (number, at_ns) = it.split_once(' ')?;
        number.parse().ok().zip(at_ns.parse().ok())
    })
}

/// Whether a recorded name is safe to use in a path inside the run folder.
pub(super) fn is_plain(name: &str) -> bool {
    name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-' || c == '_')
}

/// The clock of a node's log, calibrated by matching its first timestamp with the first boot in the
/// trace.
fn clock(run: &Run, node: &str, path: &Path) -> LogClock {
    let clock = LogClock::new(&run.record);
    let mut boots = run.recording.turns.iter().filter(|it| matches!(it.event, Traced::Boot { .. }));
    let boot = boots.find(|record| format!("n{}", record.node) == node);
    let shown = boot.and_then(|_| lines(path).find_map(|line| clock.split(&line).0));
    match shown.zip(boot) {
        Some((shown_ns, boot)) => clock.set(shown_ns, boot.time_ns),
        None => clock,
    }
}

/// The lines of a log, or none if it is unreadable.
fn lines(path: &Path) -> impl Iterator<Item = String> + use<> {
    let lines = File::open(path).into_iter().flat_map(|file| BufReader::new(file).split(b'\n'));
    let lines = lines.map_while(Result::ok);
    lines.map(|line| String::from_utf8_lossy(&line).trim_end().to_owned())
}
