//! The human-readable log: one line per event with the time, node, role and term.
//!
//! Each node has its own colour, which helps in the merged logs of a cluster. NO_COLOR and
//! `--color` are respected. Level 0 logs events of interest to an operator, level 1 (`-v`) adds
//! votes and pre-votes, and level 2 (`-vv`) adds commits and all other trace events.

use std::fmt::Display;
use std::io::Write;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use anstream::{AutoStream, ColorChoice};
use anstyle::{AnsiColor, Style};
use whitewater_raft::event::{Event, Record, Role, Traced};
use whitewater_raft::{NodeId, Term};

/// Node colours that are readable on dark and light backgrounds. Red is reserved for warnings.
const COLORS: [AnsiColor; 6] = [
    AnsiColor::Cyan,
    AnsiColor::Green,
    AnsiColor::Yellow,
    AnsiColor::Blue,
    AnsiColor::Magenta,
    AnsiColor::BrightBlack,
];

/// The colour of a node.
pub fn node_style(node: NodeId) -> Style {
    let color_index = usize::try_from(node.saturating_sub(1)).unwrap_or(0) % COLORS.len();
    COLORS[color_index].on_default()
}

/// The log of one node. Clones share the same output.
#[derive(Clone, Debug)]
pub struct Log {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    node: NodeId,
    verbosity: u8,
    out: Mutex<AutoStream<std::io::Stderr>>,
    /// The role and term of the last event. This has its own lock, because a slow reader can block
    /// `out`.
    now: Mutex<(Role, Term)>,
}

impl Log {
    pub fn new(node: NodeId, verbosity: u8, color: ColorChoice) -> Log {
        let out = Mutex::new(AutoStream::new(std::io::stderr(), color));
        Log { inner: Arc::new(Inner { node, verbosity, out, now: Mutex::default() }) }
    }

    /// Logs an informational message.
    pub fn info(&self, message: impl Display) {
        self.line(Style::new(), message);
    }

    /// Logs a warning.
    pub fn warn(&self, message: impl Display) {
        self.line(AnsiColor::Red.on_default(), message);
    }

    /// Logs a trace event if the verbosity is high enough.
    pub fn event(&self, traced: &Traced) {
        *lock(&self.inner.now) = (traced.role, traced.term);
        let (level, style) = level_and_style(&traced.event);
        if self.inner.verbosity >= level {
            self.line(style, describe(&traced.event));
        }
    }

    fn line(&self, style: Style, message: impl Display) {
        let inner = &self.inner;
        let time = jiff::Timestamp::now().strftime("%H:%M:%S%.3f").to_string();
        let (role, term) = *lock(&inner.now);
        let node = node_style(inner.node);
        let dim = Style::new().dimmed();
        let (role, mut out) = (role.name(), lock(&inner.out));
        // A failure to write the log must not stop the node.
        let _ = writeln!(
            out,
            "{dim}{time}{dim:#} {node}n{}{node:#} {role:<13} t{term:<4} {style}{message}{style:#}",
            inner.node
        );
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn level_and_style(event: &Event) -> (u8, Style) {
    match event {
        Event::Leader { .. } => (0, Style::new().bold()),
        Event::Stepdown { .. }
        | Event::Truncate { .. }
        | Event::Config { .. }
        | Event::SnapshotInstalled { .. }
        | Event::Boot { .. } => (0, Style::new()),
        Event::Campaign { .. }
        | Event::Vote { .. }
        | Event::Term { .. }
        | Event::SnapshotSent { .. }
        | Event::SnapshotWritten { .. } => (1, Style::new()),
        _ => (2, Style::new().dimmed()),
    }
}

/// Formats a trace record as a log line. `None` if the event is not logged at this verbosity.
pub fn line(record: &Record, verbosity: u8) -> Option<String> {
    let Record { node, time_ns, term, role, event, .. } = record;
    (level_and_style(event).0 <= verbosity).then(|| {
        let (seconds, millis) = (time_ns / 1_000_000_000, time_ns / 1_000_000 % 1_000);
        let (role, text) = (role.name(), describe(event));
        format!("{seconds}.{millis:03} n{node} {role:<13} t{term:<4} {text}")
    })
}

fn describe(event: &Event) -> String {
    match event {
        Event::Boot { hard_state, last, snapshot, mutant, .. } => {
            let mutant = mutant.as_ref().map_or(String::new(), |name| format!(", MUTANT {name}"));
            format!(
                "starts with term {}, snapshot {}, last entry {}{mutant}",
                hard_state.term, snapshot.index, last.index
            )
        }
        Event::Term { old } => format!("left term {old}"),
        Event::Vote { candidate, .. } => format!("votes for n{candidate}"),
        Event::Campaign { pre_vote: true, .. } => "starts a pre-vote".into(),
        Event::Campaign { transfer: true, .. } => "campaigns for a leadership transfer".into(),
        Event::Campaign { .. } => "campaigns".into(),
        Event::Leader { votes, last, .. } => {
            let votes: Vec<_> = votes.iter().map(|vote| format!("n{vote}")).collect();
            format!("leads with the votes of {}, last entry {}", votes.join(" "), last.index)
        }
        Event::Stepdown { cause } => format!("steps down: {cause}"),
        Event::Truncate { from, old_last } => {
            format!("drops entries {from} to {} that conflict with the leader's", old_last.index)
        }
        Event::Config { membership, .. } => {
            let mut text = format!("voters are now {}", nodes(&membership.voters));
            if !membership.voters_outgoing.is_empty() {
                text += &format!(", and also {}", nodes(&membership.voters_outgoing));
            }
            if !membership.learners.is_empty() {
                text += &format!("; learners {}", nodes(&membership.learners));
            }
            text
        }
        Event::SnapshotSent { to, last } => format!("sends n{to} its snapshot at {}", last.index),
        Event::SnapshotWritten { last, .. } => format!("snapshot at {} is durable", last.index),
        Event::SnapshotInstalled { last, applied_before, .. } => {
            format!("installs the leader's snapshot at {} (was at {applied_before})", last.index)
        }
        other => describe_detail(other),
    }
}

/// Describes the events that are only logged at the highest verbosity.
fn describe_detail(event: &Event) -> String {
    match event {
        Event::Append { first, last, .. } => {
            format!("has entries {} to {} of term {}", first.index, last.index, last.term)
        }
        Event::Durable { last, .. } => format!("log is durable up to {}", last.index),
        Event::Ack { to, matched } => format!("acknowledges entries up to {matched} to n{to}"),
        Event::Commit { to, .. } => format!("committed up to {} of term {}", to.index, to.term),
        Event::Apply { from, to, .. } => format!("applied {from} to {}", to.index),
        Event::Purge { to } => format!("dropped entries up to {to}, which a snapshot covers"),
        Event::ReadBegun { round, index } => {
            format!("reads at {index} wait for heartbeat round {round}")
        }
        Event::Read { round, index, .. } => format!("answers reads at {index}, round {round}"),
        Event::Command { index, session, sequence, fresh, refused } => {
            let outcome = match (fresh, refused) {
                (false, _) => "is a duplicate",
                (true, true) => "changes nothing",
                (true, false) => "takes effect",
            };
            format!("command {sequence} of session {session} at {index} {outcome}")
        }
        // `describe` handles all other events.
        _ => String::new(),
    }
}

fn nodes<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> String {
    let names: Vec<String> = nodes.into_iter().map(|node| format!("n{node}")).collect();
    names.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mutant_is_named_in_the_first_line() {
        let event = Event::Boot {
            hard_state: whitewater_raft::HardState::default(),
            snapshot: whitewater_raft::Position::default(),
            last: whitewater_raft::Position::default(),
            chain: whitewater_raft::Chain(0),
            applied: 0,
            state_hash: whitewater_raft::Chain(0),
            mutant: Some("no-dedupe".into()),
            membership: whitewater_raft::Membership::default(),
        };
        assert!(describe(&event).ends_with("MUTANT no-dedupe"));
    }
}
