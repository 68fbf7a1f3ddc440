//! Shows the Raft events that the nodes gave during the smoke test, and the checks that they enable.

use std::collections::BTreeMap;

use whitewater_checker::enabled_checks;
use whitewater_checker::internal::{Severity, SourceProblems};
use whitewater_checker::recording::raft_event::{EventKind, EventRecord, EventSources, Source};
use whitewater_checker::store::run_folder::EVENTS;

use super::SmokeTest;
use super::results::TestResults;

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
        let unused = self.context.cluster.unused_sources(true);
        report_problems(&mut self.facts, records.iter().chain(&unused));
        self.report_enabled_checks(&records);
    }

    fn report_enabled_checks(&mut self, records: &[EventRecord]) {
        let mut seen = EventSources::default();
        records.iter().for_each(|record| seen.observe(record));
        let checks = enabled_checks(&self.context.target.event_sources(), &seen);
        let shares_terms = self.context.target.capabilities().shares_terms;
        let applicable = checks.iter().filter(|check| !(shares_terms && check.needs_unique_terms));
        let enabled = applicable.filter(|check| check.missing.is_none());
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

/// Reports what a run would say about its evidence.
fn report_problems<'a>(facts: &mut TestResults, records: impl Iterator<Item = &'a EventRecord>) {
    let mut problems = SourceProblems::default();
    records.for_each(|record| problems.observe(record));
    for report in problems.reports() {
        let what = "evidence";
        match report.severity {
            Severity::Note => facts.good(what, report.details),
            Severity::Warning if report.anomaly != "unreadable-line" => {
                facts.limited(what, report.details, report.advice);
            }
            _ => facts.wrong(what, report.details, report.advice),
        }
    }
}

#[cfg(test)]
mod tests {
    use whitewater_checker::internal::SourceProblem;
    use whitewater_checker::recording::raft_event::RaftEvent;

    use super::*;

    #[test]
    fn events_are_counted_by_source_and_problems_are_located() {
        let record = |source, line, event| EventRecord::new((2, 1), (source, line), (0, 1), event);
        let missing =
            |event, is_expected| SourceProblem::MissingEvent { event, is_expected }.into();
        let records = [
            record(Source::Log, 1, RaftEvent::new(EventKind::Vote)),
            record(Source::Log, 2, RaftEvent::new(EventKind::Vote)),
            record(Source::Status, 0, RaftEvent::new(EventKind::Status)),
            record(Source::Log, 0, missing(EventKind::Purge, false)),
            record(Source::Log, 0, missing(EventKind::Boot, true)),
            record(Source::Trace, 7, RaftEvent::gap("no `event` field")),
        ];
        assert_eq!(counts(&records), [("the logs", "2 vote".to_owned())]);
        let mut facts = TestResults::default();
        report_problems(&mut facts, records.iter());
        let lines: Vec<String> = facts.tried.iter().map(|it| it.line()).collect();
        let expected = [
            ("WRONG", "n2-boot1.trace.jsonl:7 could not be read (no `event` field)"),
            ("limited", ": boot"),
            ("ok", ": purge"),
        ];
        assert_eq!(lines.len(), expected.len());
        for (line, (start, end)) in lines.iter().zip(expected) {
            assert!(line.starts_with(start) && line.ends_with(end), "{line}");
        }
    }
}
