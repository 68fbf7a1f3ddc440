//! Compares each watch with the sequence of changes, in one pass over its notifications.

use hashbrown::{HashMap, HashSet};

use super::anomalies::{
    self as checks, Anomaly, BEFORE_START, GAP_AFTER_RESUME, MISSING_EVENT, OUT_OF_ORDER,
    PROGRESS_AHEAD, PROGRESS_WENT_BACK, REPEATED_EVENT, Results, Violation,
};
use super::calls::{Calls, Line, Watch};
use super::changes::{Change, Changes};
use super::states::States;
use crate::recording::coordination::Entry;

pub(super) fn check<'a>(
    calls: &'a Calls<'a>,
    changes: &Changes<'a>,
    states: &States<'a, '_>,
    results: &mut Results<'a>,
) {
    let mut by_filter: HashMap<_, Vec<_>> = HashMap::new();
    let (mut received, mut progress, mut started) = (0, 0, 0);
    for watch in calls.watches() {
        let all = watch.call.notifications.iter().map(|line| &calls.records[*line].entry);
        let Some(first) = all.clone().next() else { continue };
        received += all.len();
        progress += all.filter(|it| matches!(it, Entry::Progress { .. })).count();
        started += usize::from(match first {
            Entry::State { .. } => watch.resumes.is_some() && !calls.start.stale_reads,
            _ => watch.resumes.is_some() || watch.from > 0,
        });
        by_filter.entry(watch.filter).or_default().push(watch);
    }
    for (filter, watches) in by_filter {
        if results.is_late() {
            break;
        }
        let mut expected: Vec<_> =
            changes.matching(filter).flatten().filter(|it| it.is_due(0)).collect();
        expected.sort_by_cached_key(|it| it.revision);
        for watch in &watches {
            if !results.is_late() {
                results.violations.extend(follow(calls, *watch, &expected));
            }
        }
        results.violations.extend(states.check(&watches, &expected));
    }
    for check in [checks::EVENTS, checks::ORDER, checks::COMPLETE] {
        results.examined(check, received - progress, "delivered events or states", "a longer run");
    }
    let exercise =
        if calls.start.stale_reads { "a target without stale reads" } else { "a longer run" };
    results.examined(checks::RESUME, started, "watches from a given revision", exercise);
    results.examined(
        checks::PROGRESS,
        progress,
        "progress notifications",
        "a target that sends progress notifications",
    );
}

/// Checks a watch that has notifications against the changes of its keys.
fn follow<'a>(
    calls: &'a Calls<'a>,
    watch: Watch<'a>,
    expected: &[&Change<'a>],
) -> Vec<Violation<'a>> {
    let start = match (watch.from, &calls.records[watch.call.notifications[0]].entry) {
        (0, Entry::Progress { revision }) => revision.saturating_add(1),
        (0, first) => first.position().unwrap_or(0),
        (from, _) => from,
    };
    let due = &expected[expected.partition_point(|it| it.revision < start)..];
    let (last, last_keys, announced, found) = Default::default();
    let mut cursor = Cursor { calls, watch, start, due, last, last_keys, announced, found };
    for &line in &watch.call.notifications {
        match &calls.records[line].entry {
            Entry::Event(event) => cursor.event(Change::reported(event, line)),
            Entry::State { revision, .. } => cursor.state(line, *revision),
            other => cursor.progress(line, other.position().unwrap_or(0)),
        }
    }
    cursor.found
}

/// How far one watch has come.
struct Cursor<'a, 'b> {
    calls: &'a Calls<'a>,
    watch: Watch<'a>,
    /// The first revision that it must deliver.
    start: u64,
    /// The changes that it has not moved past yet.
    due: &'b [&'b Change<'a>],
    /// The revision and line of its highest event or state.
    last: Option<(u64, Line)>,
    /// The keys that it has received at that revision. A transaction changes several.
    last_keys: HashSet<&'a str>,
    /// The revision and line of its highest progress notification.
    announced: Option<(u64, Line)>,
    /// The first violation of each kind.
    found: Vec<Violation<'a>>,
}

impl<'a> Cursor<'a, '_> {
    fn event(&mut self, event: Change<'a>) {
        let Change { key, revision, source: line, .. } = event;
        if revision < self.watch.from {
            return self.report(BEFORE_START, line, key, None, || event.to_string());
        }
        if let Some((last, _)) =
            self.last.filter(|it| revision < it.0 || self.has_just_received(&event))
        {
            return self.went_back(event, last);
        }
        if let Some((announced, at)) = self.announced.filter(|it| revision <= it.0) {
            self.report(PROGRESS_AHEAD, line, key, Some(at), || {
                format!("{event} after a progress notification for revision {announced}")
            });
        }
        if let Some(skipped) = self.advance(|due| due < revision) {
            let is_first = self.watch.resumes.is_some() && self.watch.call.notifications[0] == line;
            self.report_skipped(
                if is_first { GAP_AFTER_RESUME } else { MISSING_EVENT },
                line,
                &event.to_string(),
                skipped,
            );
        }
        if self.last.replace((revision, line)).is_some_and(|it| it.0 < revision) {
            self.last_keys.clear();
            // Clearing takes time in proportion to the capacity.
            self.last_keys.shrink_to(4);
        }
        self.last_keys.insert(key);
    }

    fn went_back(&mut self, event: Change<'a>, last: u64) {
        if self.has_found(REPEATED_EVENT) || self.has_found(OUT_OF_ORDER) {
            return;
        }
        let is_same = |line: &Line| {
            self.calls.records[*line]
                .entry
                .changes()
                .iter()
                .any(|it| it.key == event.key && it.revision == event.revision)
        };
        match self
            .watch
            .call
            .notifications
            .iter()
            .copied()
            .find(is_same)
            .filter(|it| *it < event.source)
        {
            first @ Some(_) => self.report(REPEATED_EVENT, event.source, event.key, first, || {
                format!("{event} twice")
            }),
            None => self.report(OUT_OF_ORDER, event.source, event.key, None, || {
                format!("{event} after an event at revision {last}")
            }),
        }
    }

    fn progress(&mut self, line: Line, revision: u64) {
        // Below its start, a watch has promised nothing yet: the node may just be behind.
        let reached = self.last.max(self.announced).filter(|it| it.0 >= self.watch.from);
        if let Some((reached, at)) = reached.filter(|it| revision < it.0) {
            self.report(PROGRESS_WENT_BACK, line, self.watch.filter.key, Some(at), || {
format!("a progress notification for revision {revision} after it had reached revision {reached}")
});
        }
        let before = self.due;
        if let Some(skipped) = self.advance(|due| due <= revision) {
            // The change is still due. If it never comes, that is a second violation.
            self.due = before;
            self.report_skipped(
                PROGRESS_AHEAD,
                line,
                &format!("a progress notification for revision {revision}"),
                skipped,
            );
        }
        self.announced = self.announced.max(Some((revision, line)));
    }

    /// A long poll that times out returns the current state, which may be from before the revision that it waited for.
    /// So a state only must not be older than one that the client has seen, and with stale reads not even that.
    fn state(&mut self, line: Line, revision: u64) {
        let (anomaly, seen) = match (self.last, self.watch.resumes) {
            (Some((last, _)), _) => (OUT_OF_ORDER, last),
            (None, Some(_)) => (BEFORE_START, self.watch.from.saturating_sub(1)),
            (None, None) => (BEFORE_START, 0),
        };
        if revision < seen && !self.calls.start.stale_reads {
            self.report(anomaly, line, self.watch.filter.key, None, || {
                format!("the state at revision {revision} after that at revision {seen}")
            });
        }
        self.last = self.last.max(Some((revision, line)));
        self.advance(|due| due <= revision);
    }

    fn has_just_received(&self, change: &Change<'_>) -> bool {
        self.last.is_some_and(|it| it.0 == change.revision) && self.last_keys.contains(change.key)
    }

    /// Moves past the revisions that `is_passed` accepts. Returns the first change among them that was not delivered.
    fn advance(&mut self, is_passed: impl Fn(u64) -> bool) -> Option<Change<'a>> {
        while let [next, rest @ ..] = self.due
            && is_passed(next.revision)
        {
            if next.is_due(self.start) && !self.has_just_received(next) {
                self.due = &rest[rest.partition_point(|it| is_passed(it.revision))..];
                return Some(**next);
            }
            self.due = rest;
        }
        None
    }

    fn has_found(&self, anomaly: Anomaly) -> bool {
        self.found.iter().any(|it| it.anomaly == anomaly)
    }

    fn report_skipped(
        &mut self,
        anomaly: Anomaly,
        line: Line,
        received: &str,
        skipped: Change<'a>,
    ) {
        let (calls, count) = (self.calls, self.found.len());
        // Without an earlier event, the first notification shows that the watch had begun.
        let first = self.last.is_none().then(|| self.watch.call.notifications[0]);
        self.report(anomaly, line, skipped.key, first, || {
            format!("{received}, but had not received {}", skipped.with_source(calls))
        });
        self.found[count..].iter_mut().for_each(|it| it.missing = Some(skipped.revision));
    }

    fn report(
        &mut self,
        anomaly: Anomaly,
        line: Line,
        key: &'a str,
        proof: Option<Line>,
        received: impl FnOnce() -> String,
    ) {
        if !self.has_found(anomaly) {
            let text = format!("{} It received {}.", self.watch.introduction(), received());
            self.found.push(anomaly.at(line, key, text).with(proof).with(self.last.map(|it| it.1)));
        }
    }
}
