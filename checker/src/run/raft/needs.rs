//! The events and guarantees that a check needs, and which of them a target lacks.

use whitewater_history::internal::Remedy;

use crate::recording::raft_event::{EventKind, EventSources, Guarantee, Source};

/// One way to enable a check: these guarantees, and these events with these fields.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Need(
    pub(super) &'static [Guarantee],
    pub(super) &'static [(EventKind, &'static [&'static str])],
);

/// Whether a target's events enable a check.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CheckSupport {
    /// The check's name, such as `vote-once`.
    pub name: &'static str,
    /// What would enable the check, such as `` `vote` events ``. `None` if it is enabled.
    pub missing: Option<String>,
    /// Whether it applies only if a term has one leader.
    #[doc(hidden)]
    pub needs_unique_terms: bool,
}

/// What a check without any [`Need`] lacks.
const BUNDLED_ONLY: &str = "the bundled server's trace";

impl Need {
    pub(super) fn is_met(&self, declared: &EventSources, seen: &EventSources) -> bool {
        self.lacking([declared, seen], declared.primary()).is_empty()
    }

    fn lacking(&self, sources: [&EventSources; 2], primary: Source) -> Vec<String> {
        let is_lacking = |(kind, fields): &&(EventKind, &[&str])| {
            !sources.iter().any(|it| it.provides(source_of(*kind, primary), *kind, fields))
        };
        let describe = |(kind, fields): &(EventKind, &[&str])| match fields {
            [] => format!("`{kind}` events"),
            _ => format!("`{kind}` events with `{}`", fields.join("`, `")),
        };
        let guarantees = self.0.iter().filter(|it| !sources[0].guarantees(primary, **it));
        let guarantees = guarantees.map(|it| format!("the guarantee `{}`", it.name()));
        self.1.iter().filter(is_lacking).map(describe).chain(guarantees).collect()
    }
}

/// Describes the smallest addition that would meet one of the needs, or returns `None` if one is
/// met.
pub(super) fn missing(
    needs: &[Need],
    declared: &EventSources,
    seen: &EventSources,
) -> Option<String> {
    let lacking = needs.iter().map(|need| need.lacking([declared, seen], declared.primary()));
    match lacking.min_by_key(Vec::len) {
        None => Some(BUNDLED_ONLY.to_owned()),
        Some(lacking) => (!lacking.is_empty()).then(|| lacking.join(" and ")),
    }
}

/// The kind of addition that [`missing`] describes.
pub(super) fn remedy(needs: &[Need], declared: &EventSources, seen: &EventSources) -> Remedy {
    match needs.iter().min_by_key(|need| need.lacking([declared, seen], declared.primary()).len()) {
        None => Remedy::BundledServer,
        Some(Need(_, [(EventKind::Status, _)])) => Remedy::Status,
        Some(Need(_, [(EventKind::Assertion, _)])) => Remedy::Assertions,
        Some(_) => Remedy::Trace,
    }
}

/// The events of the needs that are used, each with its source.
pub(super) fn inputs(
    needs: &[Need],
    primary: Source,
    is_used: impl Fn(&Need) -> bool,
) -> Vec<(Source, EventKind, &'static [&'static str])> {
    let events = needs.iter().filter(|need| is_used(need)).flat_map(|need| need.1);
    events.map(|(kind, fields)| (source_of(*kind, primary), *kind, *fields)).collect()
}

fn source_of(kind: EventKind, primary: Source) -> Source {
    match kind {
        EventKind::Status => Source::Status,
        EventKind::Assertion => Source::Assertions,
        _ => primary,
    }
}
