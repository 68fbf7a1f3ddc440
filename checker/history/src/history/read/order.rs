//! Decides the order of a file's events.
//!
//! Events are ordered by `index` if they have one, otherwise by time, otherwise by line. Most files
//! are already in order and are processed as they stream in. At the first event that is out of
//! order, the reader starts again and sorts.
//!
//! A process is sequential, so its own lines are always in order. If its indices or timestamps go
//! backwards, as after a clock reset, they are not used for ordering at all.
//!
//! Events with the same timestamp keep their line order, except that calls come before returns:
//! intervals are closed, so an operation that ends when another begins overlaps it. [`crate::history::derive`]
//! handles processes that have several events with one timestamp.

use std::collections::{HashMap, HashSet};

use super::line::{CompactEvent, NONE};
use crate::event::EventType;

/// The field that orders the events of a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum OrderField {
    #[default]
    Unknown,
    Index,
    Time,
    Line,
}

impl OrderField {
    #[inline]
    fn from_event(event: &CompactEvent) -> OrderField {
        match (event.index, event.time_ns) {
            (NONE, NONE) => OrderField::Line,
            (NONE, _) => OrderField::Time,
            _ => OrderField::Index,
        }
    }

    #[inline]
    fn number(self, event: &CompactEvent) -> u64 {
        match self {
            OrderField::Index => event.index,
            OrderField::Time => event.time_ns,
            OrderField::Line | OrderField::Unknown => 0,
        }
    }

    fn is_usable(self, events: &[CompactEvent]) -> bool {
        let is_single = || {
            let mut numbers: Vec<u64> = events.iter().map(|event| self.number(event)).collect();
            numbers.sort_unstable();
            numbers.windows(2).all(|two| two[0] != two[1])
        };
        events.iter().all(|event| self.number(event) != NONE)
            && (self != OrderField::Index || is_single())
    }

    /// A note for a field that is not usable, if the events that have it are out of order.
    fn note(self, events: &[CompactEvent]) -> Option<String> {
        let mut numbered = events.iter().filter(|event| self.number(event) != NONE);
        let mut last = self.number(numbered.next()?);
        let mut is_back = |it: &&CompactEvent| std::mem::replace(&mut last, self.number(it)) > last;
        let (line, what) = (numbered.find(&mut is_back)?.line, self.word());
        let why = match events.iter().find(|event| self.number(event) == NONE) {
            Some(event) => format!("the event at line {} has none", event.line),
            None => "they repeat".to_owned(),
        };
        Some(format!(
            "the {what} go backwards at line {line}, but they were not used to order events, \
             because {why}"
        ))
    }

    fn word(self) -> &'static str {
        if self == OrderField::Index { "indices" } else { "times" }
    }
}

#[derive(Debug, Default)]
pub(crate) struct OrderTracker {
    pub(crate) by: OrderField,
    last: u64,
}

impl OrderTracker {
    /// Whether an event comes after the previous ones and uses the same ordering field.
    #[inline]
    pub(crate) fn is_next(&mut self, event: &CompactEvent) -> bool {
        let by = OrderField::from_event(event);
        let number = by.number(event);
        let is_first = self.by == OrderField::Unknown;
        let repeats = by == OrderField::Index && number == self.last;
        let is_next = is_first || by == self.by && number >= self.last && !repeats;
        (self.by, self.last) = (by, number);
        is_next
    }
}

/// An event whose index or timestamp is lower than that of its process's previous event.
struct Regression {
    event: CompactEvent,
    /// The line of that previous event.
    after: u32,
    /// Whether the numbers go backwards only within processes. If so, the file can be one recording
    /// whose clock was reset.
    is_all: bool,
}

/// Neither the numbers nor the lines give the order of the events.
#[derive(Debug, thiserror::Error)]
#[error(
    "the {numbers} of process {} go backwards here, compared with line {after}, and those of other \
     processes are out of order too, so the order of events is unknown. If the lines are in the \
     true order, remove the {numbers}",
    event.process
)]
pub(crate) struct UnknownOrder {
    pub(crate) event: CompactEvent,
    /// The line of the previous event of that process.
    after: u32,
    /// `indices` or `times`.
    numbers: &'static str,
}

/// Sorts all events of a file. Returns the field that was used, and notes for the user.
pub(crate) fn sort(events: &mut [CompactEvent]) -> Result<(OrderField, Vec<String>), UnknownOrder> {
    let mut notes = Vec::new();
    let mut last_back = None;
    for by in [OrderField::Index, OrderField::Time] {
        if !by.is_usable(events) {
            notes.extend(by.note(events));
            continue;
        }
        let is_back = |two: &&[CompactEvent]| by.number(&two[1]) < by.number(&two[0]);
        let Some(two) = events.windows(2).find(is_back) else { return Ok((by, notes)) };
        let (line, after) = (two[1].line, two[0].line);
        let what = by.word();
        let Some(back) = back(events, by) else {
            events.sort_by_key(|event| by.number(event));
            notes.push(format!(
                "the lines were sorted by their {what}, because they are out of order (line \
                 {line} is before line {after})"
            ));
            return Ok((by, notes));
        };
        notes.push(format!(
            "the {what} of process {} go backwards (line {} is before line {}), so they were not \
             used to order events",
            back.event.process, back.event.line, back.after
        ));
        last_back = Some((what, back));
    }
    match last_back {
        Some((what, Regression { event, after, is_all: false })) => {
            Err(UnknownOrder { event, after, numbers: what })
        }
        _ => Ok((OrderField::Line, notes)),
    }
}

/// Finds a process whose numbers go backwards. Returns `None` also if a process starts with a
/// completion, because then the line order is not the true order.
fn back(events: &[CompactEvent], by: OrderField) -> Option<Regression> {
    let mut last: HashMap<u64, (u64, u32)> = HashMap::new();
    let (mut first, mut is_all, mut before) = (None, true, 0);
    let has_invocations = events.iter().any(|event| event.kind == EventType::Invoke);
    for event in events {
        let number = by.number(event);
        let own = last.insert(event.process, (number, event.line));
        if own.is_none() && event.kind != EventType::Invoke && has_invocations {
            return None;
        }
        let own = own.filter(|&(own, _)| number < own);
        is_all &= number >= before || own.is_some();
        first = first.or(own.map(|(_, after)| (*event, after)));
        before = number;
    }
    first.map(|(event, after)| Regression { event, after, is_all })
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct TimedEvent {
    pub(crate) position: u32,
    pub(crate) process: u64,
    pub(crate) operation: u32,
    pub(crate) is_return: bool,
}

#[derive(Debug, Default)]
pub(crate) struct SameTimeEvents {
    time_ns: u64,
    /// There is almost always just one.
    members: Vec<TimedEvent>,
    /// At some timestamp, a process completed one operation and invoked the next while other
    /// processes also had events.
    pub(crate) has_ties: bool,
}

impl SameTimeEvents {
    /// Adds an event. If it starts a new timestamp, returns new positions for the events of the
    /// previous one, so that calls come before returns.
    #[inline]
    pub(crate) fn add(&mut self, time_ns: u64, member: TimedEvent) -> Vec<(u32, TimedEvent)> {
        let mut before = Vec::new();
        if time_ns != self.time_ns {
            before = self.rearranged();
            self.members.clear();
        }
        self.time_ns = time_ns;
        self.members.push(member);
        before
    }

    /// The events with their correct positions. Empty if they are already correct, or if positions
    /// cannot express their order.
    #[inline]
    pub(crate) fn rearranged(&mut self) -> Vec<(u32, TimedEvent)> {
        let members = &self.members;
        if members.windows(2).all(|two| !two[0].is_return || two[1].is_return) {
            return Vec::new();
        }
        let processes: HashSet<u64> = members.iter().map(|member| member.process).collect();
        if processes.len() < members.len() {
            self.has_ties |= processes.len() > 1;
            return Vec::new();
        }
        let (returns, calls): (Vec<TimedEvent>, Vec<TimedEvent>) =
            members.iter().partition(|member| member.is_return);
        let positions = members.iter().map(|member| member.position);
        positions.zip(calls.into_iter().chain(returns)).collect()
    }
}
