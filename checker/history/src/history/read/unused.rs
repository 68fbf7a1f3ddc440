//! Counts the parts of a file that the reader did not use, so that a note can name them.

use std::collections::{BTreeMap, BTreeSet};

use crate::history::value::shortened;
use crate::numbers::grouped;

/// How many names a note lists.
const NAMES_MAX: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Unused {
    /// An event of a process that is not a client. The name is the process's.
    Process,
    /// A line of a log that looks like part of an event.
    LogLine,
    /// An event without the prefix that the log's other events have.
    BareEvent,
    /// A request of etcd that has no meaning for a register. The name is its type.
    Request,
    /// The error of an invocation or an `ok`.
    Error,
    /// An `init` event. The name is its key.
    InitialValue,
    Field,
    Comment,
    /// A record that the mapping skips. The name is its operation or event.
    Record,
    /// A record whose outcome is unknown. The name is the reason.
    Reply,
}

#[derive(Clone, Debug)]
struct Tally {
    count: u64,
    first_line: u32,
    /// At most one more than [`NAMES_MAX`].
    names: BTreeSet<String>,
}

impl Tally {
    fn name(&mut self, name: &str) {
        if self.names.len() <= NAMES_MAX && !self.names.contains(name) {
            self.names.insert(name.to_owned());
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct UnusedInput(BTreeMap<Unused, Tally>);

impl UnusedInput {
    fn tally(&mut self, what: Unused, count: u64, line: u32) -> &mut Tally {
        let new = || Tally { count: 0, first_line: line, names: BTreeSet::new() };
        let tally = self.0.entry(what).or_insert_with(new);
        (tally.count, tally.first_line) = (tally.count + count, tally.first_line.min(line));
        tally
    }

    pub(crate) fn add(&mut self, what: Unused, name: &str, line: u32) {
        self.tally(what, 1, line).name(name);
    }

    /// Adds the counts of a chunk that follows `lines_before` lines.
    pub(crate) fn absorb(&mut self, chunk: &UnusedInput, lines_before: u32) {
        for (&what, other) in &chunk.0 {
            let tally = self.tally(what, other.count, lines_before + other.first_line);
            other.names.iter().for_each(|name| tally.name(name));
        }
    }

    pub(crate) fn forget(&mut self, what: Unused) {
        self.0.remove(&what);
    }

    pub(crate) fn notes(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(&what, tally)| note(what, tally))
    }
}

fn note(what: Unused, tally: &Tally) -> String {
    let Tally { count, first_line, names } = tally;
    let counted = |noun: &str| match count {
        1 => format!("1 {noun} (at line {first_line})"),
        _ => format!("{} {noun}s (first at line {first_line})", grouped(*count)),
    };
    let listed = names.iter().take(NAMES_MAX).map(|name| format!("`{}`", shortened(name)));
    let others = if names.len() > NAMES_MAX { " and others" } else { "" };
    let names = listed.collect::<Vec<_>>().join(", ") + others;
    match what {
        Unused::Process => format!(
            "ignored {} of {names}, because only a process with a number is a client",
            counted("event")
        ),
        Unused::LogLine => format!(
            "ignored {} with only part of an event. An event has the form `0 :invoke :read nil`",
            counted("line")
        ),
        Unused::BareEvent => format!(
            "ignored {} without the logger's prefix, because Jepsen repeats events in that form in its analysis",
            counted("event")
        ),
        Unused::Comment => format!("ignored {}", counted("comment line")),
        Unused::Record => {
            format!("skipped {} of type {}", counted("record"), names.replace("``", "(none)"))
        }
        Unused::Reply => format!("the outcome of {} is unknown: {names}", counted("operation")),
        Unused::Request => format!("ignored {} of type {names}", counted("request")),
        Unused::Error => format!(
            "ignored the error or the text after the value in {} of type `invoke` or `ok`. \
             Record an operation that did not succeed as `fail` or `info`",
            counted("event")
        ),
        Unused::InitialValue => {
            format!("ignored {}, because no operation uses key {names}", counted("initial value"))
        }
        Unused::Field => format!("ignored these fields (first at line {first_line}): {names}"),
    }
}
