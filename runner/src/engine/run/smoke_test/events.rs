//! Shows the Raft events that the nodes gave during the smoke test, and the checks that they enable.

use std::collections::BTreeMap;

use whitewater_checker::enabled_checks;
use whitewater_checker::raft_event::{EventKind, EventRecord, EventSources, Source};
use whitewater_checker::run_folder::{EVENTS, source_file};

use super::SmokeTest;
use crate::engine::cluster::node_name;

/// At most this many unreadable lines are listed.
const BAD_LINES_MAX: usize = 3;

impl SmokeTest<'_> {
    pub(super) fn report_events(&mut self) {
        if self.context.profile.traces {
            return;
        }
        if let Err(error) = self.context.cluster.recorder().flush() {
            let advice = "free some disk space, or choose another folder with --store";
            return self.facts.limited("events", format!("could not be stored: {error}"), advice);
        }
        let records = EVENTS.read_leniently(&self.context.folder.path, &mut Vec::new());
        for (source, counts) in counts(&records) {
            self.facts.good(format!("events from {source}"), counts);
        }
        for line in bad_lines(&records) {
            let advice = "fix the pattern under [events], or the line that the server writes; \
                          docs/events.md has the formats";
            self.facts.wrong("an event", line, advice);
        }
        let patterns = self.context.target.log_observer().map(|logs| logs.pattern_matches());
        let unmatched = patterns.into_iter().flatten().filter(|(_, matches)| *matches == 0);
        let unmatched: Vec<String> = unmatched.map(|(name, _)| name).collect();
        if !unmatched.is_empty() {
            let seen =
                format!("{}; some need faults that `try` does not inject", unmatched.join(", "));
            self.facts.good("patterns that never matched", seen);
        }
        self.report_enabled_checks(&records);
    }

    fn report_enabled_checks(&mut self, records: &[EventRecord]) {
        let mut seen = EventSources::default();
        records.iter().for_each(|record| seen.observe(record));
        let checks = enabled_checks(&self.context.target.event_sources(), &seen);
        let enabled = checks.iter().filter(|check| check.missing.is_none());
        let enabled: Vec<&str> = enabled.map(|check| check.name).collect();
        let listed = if enabled.is_empty() { "none".to_owned() } else { enabled.join(", ") };
        self.facts.good(
            "checks of Raft's invariants",
            format!("{listed}; docs/events.md says which events enable more"),
        );
    }
}

/// For each source that the user configures, the number of events of each kind.
fn counts(records: &[EventRecord]) -> Vec<(&'static str, String)> {
    let sources = [
        (Source::Log, "the logs"),
        (Source::Trace, "the trace"),
        (Source::Assertions, "assertions"),
    ];
    let of_source = |(source, name): (Source, &'static str)| {
        let mut counts: BTreeMap<EventKind, u64> = BTreeMap::new();
        for record in records.iter().filter(|it| it.source == source) {
            *counts.entry(record.event.kind).or_default() += 1;
        }
        counts.remove(&EventKind::Gap);
        let counts: Vec<String> =
            counts.iter().map(|(kind, count)| format!("{count} {kind}")).collect();
        (!counts.is_empty()).then(|| (name, counts.join(", ")))
    };
    sources.into_iter().filter_map(of_source).collect()
}

/// The first lines that could not be read, each with its file, line number and cause.
fn bad_lines(records: &[EventRecord]) -> Vec<String> {
    let describe = |record: &EventRecord| {
        let cause =
            record.event.cause.as_deref().filter(|_| record.event.kind == EventKind::Gap)?;
        let node = node_name(u32::try_from(record.node).ok()?);
        let file = source_file(record.source, &node, record.boot)?;
        Some(format!("{file}:{} could not be read: {cause}", record.line))
    };
    records.iter().filter_map(describe).take(BAD_LINES_MAX).collect()
}

#[cfg(test)]
mod tests {
    use whitewater_checker::raft_event::RaftEvent;

    use super::*;

    #[test]
    fn events_are_counted_by_source_and_bad_lines_are_located() {
        let record = |source, line, kind| {
            EventRecord::new((2, 1), (source, line), (0, 1), RaftEvent::new(kind))
        };
        let mut bad = record(Source::Trace, 7, EventKind::Gap);
        bad.event.cause = Some("no `event` field".into());
        let records = [
            record(Source::Log, 1, EventKind::Vote),
            record(Source::Log, 2, EventKind::Vote),
            record(Source::Status, 0, EventKind::Status),
            bad,
        ];
        assert_eq!(counts(&records), [("the logs", "2 vote".to_owned())]);
        let [line] = &bad_lines(&records)[..] else { panic!("expected one bad line") };
        assert!(
            line.ends_with("n2-boot1.trace.jsonl:7 could not be read: no `event` field"),
            "{line}"
        );
    }
}
