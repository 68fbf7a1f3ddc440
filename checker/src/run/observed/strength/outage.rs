//! Finds the outage that explains why a run has too few operations or no failover.

use whitewater_history::analysis::Finding;
use whitewater_history::history::{History, Outcome};
use whitewater_history::internal::{grouped, seconds};

use crate::recording::spans::{Span, between, intersection, length_ns, without};
use crate::run::observed::began_ns;
use crate::run::observed::stuck::is_write;
use crate::timeline::{STOPPED, Timeline};

/// The anomaly of the finding.
pub const OUTAGE: &str = "outage";
/// A shorter time without writes may be an ordinary election.
const OUTAGE_MIN_NS: u64 = 3_000_000_000;
/// An outage explains a shortfall if it covers 1/n of the time in question.
const SHARE: u64 = 3;

/// The interval without an acknowledged write that covers most of `during`, or of the time under load.
/// Only the time in which a majority had to serve counts.
pub(super) fn outage(
    history: &History,
    timeline: &Timeline,
    during: Option<Span>,
) -> Option<Finding> {
    let load = (began_ns(history, "faults")?, began_ns(history, "final")?);
    let during = during.unwrap_or(load);
    let writes = || history.operations.iter().filter(|it| is_write(it));
    let acknowledged = writes().filter(|it| it.outcome == Outcome::Ok).map(|it| it.completed_at_ns);
    let required_ns =
        |gap: Span| intersection(gap, during).map_or(0, |part| length_ns(&timeline.required(part)));
    let gap = without(between(acknowledged, load), &timeline.load_spans(&[STOPPED]))
        .into_iter()
        .filter(|gap| gap.1 - gap.0 >= OUTAGE_MIN_NS)
        .max_by_key(|gap| required_ns(*gap))?;
    let tried = writes()
        .filter(|it| (gap.0..gap.1).contains(&it.invoked_at_ns) && it.outcome != Outcome::Ok)
        .count();
    if tried == 0 || required_ns(gap) < OUTAGE_MIN_NS.max(during.1.saturating_sub(during.0) / SHARE)
    {
        return None;
    }
    let headline = format!("The cluster acknowledged no write for {}.", seconds(gap.1 - gap.0));
    let explanation = format!(
        "{} writes failed or timed out in that time{}. The outage kept the run from testing \
         enough for a pass. Look at the nodes' logs for that time.",
        grouped(tried as u64),
        if gap.1 == load.1 { ", which lasted until the load stopped" } else { "" },
    );
    Some(Finding {
        at_ns: Some(gap.0),
        until_ns: Some(gap.1),
        ..Finding::new(OUTAGE, &headline, explanation)
    })
}

#[cfg(test)]
mod tests {
    use whitewater_history::internal::written::Events;

    use super::*;
    use crate::run::observed::Observed;
    use crate::run::observed::written::{S, fault, five};

    #[test]
    fn only_a_long_time_of_failing_writes_is_an_outage() {
        let found = |length: u64, meanwhile: &str, during| {
            let mut events = Events::default();
            events.phase(0, "faults");
            for at in 0..60 {
                let what = if (11..10 + length).contains(&at) { meanwhile } else { "write 1 ok" };
                events.operation((at * S, at * S + 1), what);
            }
            events.phase(60 * S, "final");
            let faults = vec![fault("kill", &[1, 2, 3], 40, Some(60))];
            let observed = Observed { processes: Some(five()), faults, ..Observed::default() };
            outage(&events.source().history, observed.timeline(), during)
                .map(|it| (it.at_ns.unwrap() / S, it.until_ns.unwrap() / S))
        };
        assert_eq!(found(16, "write 1 fail", Some((10 * S, 25 * S))), Some((10, 26)));
        assert_eq!(found(30, "write 1 fail", None), Some((10, 40)));
        assert_eq!(found(16, "write 1 fail", Some((40 * S, 55 * S))), None);
        assert_eq!(found(50, "write 1 fail", Some((40 * S, 55 * S))), None, "no majority ran");
        assert_eq!(found(4, "write 1 fail", None), None);
        assert_eq!(found(30, "read 1 ok", None), None);
    }
}
