//! Finds the events that a target declared but never gave, and decides which of them must have
//! happened.

use std::collections::{BTreeMap, BTreeSet};

use whitewater_checker::internal::SourceProblem;
use whitewater_checker::recording::raft_event::{EventKind, EventSources, Source};

/// The kinds of event that a node gave, with their sources.
type Seen = BTreeSet<(Source, EventKind)>;

/// The problems of a cluster that has acknowledged a write, each with its node, or 0, and its source.
pub(super) fn missing_events(
    declared: &EventSources,
    has_trace: bool,
    seen: &BTreeMap<u32, Seen>,
) -> Vec<(u32, Source, SourceProblem)> {
    let has = |source, kind| seen.values().any(|own| own.contains(&(source, kind)));
    let has_any = |own: &Seen, source| own.iter().any(|(from, _)| *from == source);
    let mut problems = Vec::new();
    for source in [Source::Log, Source::Trace] {
        let is_unwritten =
            source == Source::Trace && has_trace && !seen.values().any(|own| has_any(own, source));
        // Without `boot` events, a follower may have nothing to say.
        if is_unwritten || has(source, EventKind::Boot) {
            let silent = seen.iter().filter(|(_, own)| !has_any(own, source));
            problems.extend(silent.map(|(node, _)| (*node, source, SourceProblem::NoEvents)));
        }
        for (_, event) in declared.events().filter(|it| it.0 == source && !has(source, it.1)) {
            let is_expected = must_happen(event, seen.len());
            problems.push((0, source, SourceProblem::MissingEvent { event, is_expected }));
        }
    }
    problems
}

/// Whether a cluster of this size cannot acknowledge a write without this event.
fn must_happen(kind: EventKind, nodes: usize) -> bool {
    use EventKind as K;
    match kind {
        K::Boot | K::Leader | K::Append | K::Durable | K::Commit | K::Apply => true,
        K::Campaign | K::Vote | K::VoteReceived | K::Follower | K::Ack => nodes > 1,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use EventKind::{Boot, Leader, Truncate, Vote};

    use super::*;

    fn problems(source: Source, declared: &[EventKind], seen: &[&[EventKind]]) -> Vec<String> {
        let mut sources = EventSources::default();
        declared.iter().for_each(|kind| sources.add_event(source, *kind, []));
        let seen = seen.iter().map(|own| own.iter().map(|kind| (source, *kind)).collect());
        let found = missing_events(&sources, source == Source::Trace, &(1..).zip(seen).collect());
        let describe = |(node, _, problem)| match problem {
            SourceProblem::MissingEvent { event, is_expected: true } => format!("{event}!"),
            SourceProblem::MissingEvent { event, .. } => event.to_string(),
            _ => format!("n{node}"),
        };
        found.into_iter().map(describe).collect()
    }

    #[test]
    fn an_event_is_expected_only_if_the_cluster_cannot_work_without_it() {
        let declared = [Boot, Vote, Leader, Truncate];
        assert_eq!(problems(Source::Log, &declared, &[&[Boot, Leader]]), ["vote", "truncate"]);
        assert_eq!(
            problems(Source::Log, &declared, &[&[Leader], &[]]),
            ["boot!", "vote!", "truncate"]
        );
    }

    #[test]
    fn a_node_without_events_is_named_if_it_must_have_had_some() {
        assert_eq!(problems(Source::Log, &[Boot], &[&[Boot], &[]]), ["n2"]);
        assert_eq!(problems(Source::Trace, &[], &[&[], &[]]), ["n1", "n2"]);
        assert_eq!(problems(Source::Trace, &[], &[&[Leader], &[]]), [""; 0]);
    }
}
