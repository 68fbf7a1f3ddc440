//! The events and guarantees that a check needs, and which of them a target lacks.

use crate::raft_event::{EventKind, EventSources, Guarantee, Source};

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
}

/// What a check without any [`Need`] lacks.
pub(super) const BUNDLED_ONLY: &str = "the bundled server's trace";

impl Need {
    fn lacking(&self, sources: [&EventSources; 2], primary: Source) -> Vec<String> {
        let is_lacking = |(kind, fields): &&(EventKind, &[&str])| {
            let source = match kind {
                EventKind::Status => Source::Status,
                EventKind::Assertion => Source::Assertions,
                _ => primary,
            };
            !sources.iter().any(|it| it.provides(source, *kind, fields))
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
