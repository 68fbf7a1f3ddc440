//! The `watch-catch-up` check: once all faults are healed, no open watch waits too long for an acknowledged write, and
//! each client's last watch reaches all of them.

use hashbrown::{HashMap, HashSet};
use whitewater_history::internal::{SharedSort, seconds};

use super::anomalies::{CATCH_UP, Results, STALLED_WATCH, Violation};
use super::calls::{Calls, Filter, Healed, Line, Watch};
use super::changes::{Change, Changes};
use super::states::States;
use crate::recording::coordination::Entry;

pub(super) fn check<'a>(
    calls: &'a Calls<'a>,
    changes: &Changes<'a>,
    states: &States<'a, '_>,
    results: &mut Results<'a>,
) {
    let last: HashMap<u32, Line> =
        calls.watches().map(|it| (it.call.request.client, it.call.line)).collect();
    results.examined(
        CATCH_UP,
        calls.healed.map_or(0, |_| last.len()),
        "watchers after the last fault",
        "a run that ends normally",
    );
    let Some(healed) = calls.healed else { return };
    let resumed: HashSet<u64> = calls.watches().filter_map(|it| it.resumes).collect();
    let mut backlogs = HashMap::new();
    for watch in calls.watches() {
        let (call, position) = (watch.call, watch.from.checked_sub(1));
        let is_last = last[&call.request.client] == call.line
            || call.end.is_none() && !resumed.contains(&call.request.call);
        if !is_last && call.last_line() < healed.line || results.is_late() {
            continue;
        }
        let backlog =
            backlogs.entry(watch.filter).or_insert_with(|| Backlog::new(changes, watch.filter));
        let mut wait = Wait {
            backlog,
            calls,
            changes,
            states,
            healed,
            watch,
            position,
            heard: call.line,
            news: call.line,
        };
        match wait.find_stall() {
            Some(violation) => results.violations.push(violation),
            None if is_last => results.undecided.extend(wait.shortfall().map(|it| (CATCH_UP, it))),
            None => {}
        }
    }
}

/// The acknowledged changes that match one filter. Watchers share it, so that none of them has to visit every key.
///
/// Each entry has the highest start from which a watch is owed some change, and the change that was acknowledged first
/// among that one and those of all later entries.
struct Backlog<'a, 'b>(Vec<(u64, &'b Change<'a>)>);

impl<'a, 'b> Backlog<'a, 'b> {
    fn new(changes: &'b Changes<'a>, filter: Filter<'a>) -> Self {
        let acknowledged = changes.matching(filter).flatten().filter(|it| it.is_acknowledged());
        let mut all = Vec::from_iter(acknowledged.filter_map(|it| Some((it.last_start()?, it))));
        all.order_by_key(|it| it.0);
        for at in (1..all.len()).rev() {
            all[at - 1].1 = std::cmp::min_by_key(all[at - 1].1, all[at].1, |it| it.source);
        }
        Self(all)
    }

    /// Of the changes that a watch from `start` is owed, the one that was acknowledged first.
    fn first_from(&self, start: u64) -> Option<&'b Change<'a>> {
        self.0.get(self.0.partition_point(|it| it.0 < start)).map(|it| it.1)
    }
}

/// A watch between two notifications.
struct Wait<'a, 'b> {
    backlog: &'b Backlog<'a, 'b>,
    calls: &'a Calls<'a>,
    changes: &'b Changes<'a>,
    states: &'b States<'a, 'b>,
    healed: Healed,
    watch: Watch<'a>,
    /// The revision that it has reached, if that is known.
    position: Option<u64>,
    /// Its latest notification, or its request.
    heard: Line,
    /// The same without progress notifications and repeated states.
    news: Line,
}

/// A write that a watch has yet to show.
struct Due<'a> {
    key: &'a str,
    revision: Option<u64>,
    acknowledged: Line,
    text: String,
}

impl<'a> Wait<'a, '_> {
    fn find_stall(&mut self) -> Option<Violation<'a>> {
        let (call, records) = (self.watch.call, self.calls.records);
        for &line in &call.notifications {
            let is_news = match (&records[line].entry, &records[self.news].entry) {
                (Entry::State { keys, .. }, Entry::State { keys: known, .. }) => keys != known,
                (entry, _) => !matches!(entry, Entry::Progress { .. }),
            };
            if is_news {
                if let Some(violation) = self.stall_until(line) {
                    return Some(violation);
                }
                self.news = line;
            }
            (self.heard, self.position) = (line, self.position.max(records[line].entry.position()));
        }
        // A watch may end with an error at any time.
        self.stall_until(call.end.filter(|it| it.1.entry == Entry::Closed)?.0)
    }

    /// Of the writes that are due, the one that was acknowledged first.
    fn due(&self) -> Option<Due<'a>> {
        let next = self.position?.checked_add(1)?;
        let placed = self.backlog.first_from(next).map(|it| Due {
            key: it.key,
            revision: Some(it.revision),
            acknowledged: it.source,
            text: it.with_source(self.calls),
        });
        // A delete needs no revision to be due, if the watch still shows a put from before it. But a watch with a future
        // start has not asked for it.
        let shown = &self.calls.records[self.news].entry;
        let has_begun =
            self.calls.records[self.heard].entry.position() >= self.watch.from.checked_sub(1);
        let unplaced = shown.changes().iter().filter(|_| has_begun).filter_map(|put| {
            let delete = self.states.certain_delete(self.changes.find(&put.key, put.revision)?)?;
            let text =
                format!("“delete {}”, which was acknowledged to {}", put.key, delete.sender());
            Some(Due { key: &put.key, revision: None, acknowledged: delete.last_line(), text })
        });
        unplaced.chain(placed).min_by_key(|it| it.acknowledged)
    }

    /// When a wait between these lines began to count, if it was too long.
    fn overdue_since_ns(&self, from: Line, until: Line) -> Option<u64> {
        let since_ns = self.calls.time_ns(from.max(self.healed.line));
        (self.calls.time_ns(until).saturating_sub(since_ns) > self.healed.within_ns)
            .then_some(since_ns)
    }

    /// `end` is the line that ends the wait.
    fn stall_until(&self, end: Line) -> Option<Violation<'a>> {
        // This is much cheaper than finding out what is due.
        self.overdue_since_ns(self.news, end)?;
        let due = self.due()?;
        let (since_ns, until_ns) =
            (self.overdue_since_ns(self.news.max(due.acknowledged), end)?, self.calls.time_ns(end));
        let (verb, hint) = match self.calls.records[end].entry {
            Entry::Closed => ("never received", ""),
            _ => (
                "had to wait for",
                " If this is a long poll, the change must wake it before its wait ends.",
            ),
        };
        let text = format!(
            "{} It {verb} {}. With no fault active, the watch stayed open for another {} without an event or an error.{hint}",
            self.watch.introduction(),
            due.text,
            seconds(until_ns - since_ns)
        );
        let proof = [self.healed.line, self.heard, self.news, due.acknowledged];
        Some(Violation {
            missing: due.revision,
            overdue: Some(((since_ns, until_ns), self.healed.within_ns)),
            ..STALLED_WATCH.at(end, due.key, text).with(proof)
        })
    }

    /// Why a watch that has not stalled is not known to have caught up either.
    fn shortfall(&self) -> Option<String> {
        let (due, call) = (self.due()?, self.watch.call);
        let why = match call.outcome() {
            Some(Entry::Fail { error } | Entry::Unusable { error }) => {
                format!("it ended with “{error}”")
            }
            // A client closes its watch at the highest acknowledged revision, and this delete has none.
            Some(Entry::Closed) if due.revision.is_none() && self.has_every_revision() => {
                return None;
            }
            _ => "it did not stay open for long enough to prove that it was stuck".to_owned(),
        };
        Some(format!(
            "{} This last watch did not reach {}: {why}.",
            self.watch.introduction(),
            due.text
        ))
    }

    fn has_every_revision(&self) -> bool {
        Wait { news: self.watch.call.line, ..*self }.due().is_none()
    }
}
