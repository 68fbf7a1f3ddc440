//! Selects the few lines that show a violation, and that fail in the same way when they are checked alone.
//!
//! A witness is about a few changes. It has their writes, and every event about them in the watches that it includes.
//! Leaving out all other changes therefore opens no gap in those watches.

use std::collections::BTreeSet;

use super::anomalies::Violation;
use super::calls::{Call, Calls, Line};
use super::changes::{Change, Changes};
use super::states::States;
use crate::recording::coordination::Entry;

/// The number of other watches that are added for comparison.
const PEERS: usize = 2;
/// A flood of repeats is cut off after this many.
const EVENTS_PER_WATCH_MAX: usize = 12;

pub(super) fn lines(
    calls: &Calls<'_>,
    changes: &Changes<'_>,
    violation: &Violation<'_>,
) -> BTreeSet<Line> {
    let mut lines: BTreeSet<Line> =
        violation.proof.iter().copied().chain([violation.line]).collect();
    let has_healed = calls.healed.is_some_and(|it| lines.remove(&it.line));
    let missing = violation.missing.and_then(|it| changes.find(violation.key, it));
    lines.extend(missing.map(|it| it.source));
    let subjects = add_writes(calls, changes, &mut lines);
    let event_of = |line: &Line| match &calls.records[*line].entry {
        Entry::Event(it) => Some((it.key.as_str(), it.revision)),
        _ => None,
    };
    let culprit = calls.at(violation.line);
    let focus = missing.map(|it| (it.key, it.revision)).or(event_of(&violation.line));
    let peers = calls
        .watches()
        .filter(|it| it.call.request.client != culprit.request.client && focus.is_some());
    let peers = peers.filter(|it| {
        it.call.notifications.iter().filter(|line| event_of(line) == focus).count() == 1
    });
    lines.extend(peers.take(PEERS).map(|it| it.call.line));
    let states = States::new(calls, changes);
    for line in lines.clone() {
        let call = calls.at(line);
        let events = call
            .notifications
            .iter()
            .filter(|it| event_of(it).is_some_and(|it| subjects.contains(&it)));
        lines.extend(events.take(EVENTS_PER_WATCH_MAX).chain([&call.line]));
        if let Entry::State { keys, .. } = &calls.records[line].entry {
            let absent = subjects.iter().filter(|(key, _)| keys.iter().all(|it| it.key != *key));
            let deletes = absent.filter_map(|(key, revision)| {
                states.possible_delete(changes.find(key, *revision)?).filter(|it| it.line < line)
            });
            lines.extend(deletes.flat_map(|it| it.lines()));
        }
    }
    lines.extend(compaction(calls, violation).into_iter().flat_map(|it| it.1.lines()));
    lines.extend(calls.healed.filter(|_| has_healed).map(|it| it.line).into_iter().chain([0]));
    lines
}

/// The lowest compaction that reached the missing change in time, with its revision. It proves nothing, but it is often the cause.
pub(super) fn compaction<'a>(
    calls: &'a Calls<'a>,
    violation: &Violation<'_>,
) -> Option<(u64, &'a Call<'a>)> {
    let missing = violation.missing?;
    let earlier = calls.all.iter().filter(|it| it.line < violation.line && it.may_have_effect());
    let covering = earlier.filter_map(|call| match call.request.entry {
        Entry::Compact { revision } if missing <= revision => Some((revision, call)),
        _ => None,
    });
    covering.min_by_key(|(revision, call)| (*revision, !call.is_ok()))
}

/// Adds the write and the source of each change that `lines` mention. Returns their keys and revisions.
fn add_writes<'a>(
    calls: &'a Calls<'a>,
    changes: &Changes<'_>,
    lines: &mut BTreeSet<Line>,
) -> BTreeSet<(&'a str, u64)> {
    let (mut subjects, mut unread) = (BTreeSet::new(), Vec::from_iter(lines.iter().copied()));
    while let Some(line) = unread.pop() {
        let entry = &calls.records[line].entry;
        let reported = entry.changes().iter().map(|it| Change::reported(it, line));
        for change in reported.chain(Change::acknowledged(calls.at(line))) {
            subjects.insert((change.key, change.revision));
            let Some(known) = changes.find(change.key, change.revision) else { continue };
            // One state would lead to another, and so through the whole run.
            let source = (!matches!(entry, Entry::State { .. })).then_some(known.source);
            let more = known.write.map(|it| it.last_line()).into_iter().chain(source);
            let more = more.chain(changes.proof_of_effect(known));
            unread.extend(more.filter(|it| lines.insert(*it)));
        }
    }
    subjects
}
