//! The `watch-catch-up` check: once all faults are healed, each watcher's last watch reaches every acknowledged write.

use std::collections::BTreeMap;

use whitewater_history::internal::seconds;

use super::anomalies::{CATCH_UP, Results, STALLED_WATCH, Violation};
use super::calls::{Calls, Healed, Watch};
use super::changes::{Change, Changes};
use crate::recording::coordination::Entry;

pub(super) fn check<'a>(calls: &'a Calls<'a>, changes: &Changes<'a>, results: &mut Results<'a>) {
    let last: BTreeMap<u32, Watch<'_>> =
        calls.watches().map(|it| (it.call.request.client, it)).collect();
    results.examined(
        CATCH_UP,
        calls.healed.map_or(0, |_| last.len()),
        "watchers after the last fault",
        "a run that ends normally",
    );
    let Some(healed) = calls.healed else { return };
    for watch in last.into_values() {
        let positions = watch
            .call
            .notifications
            .iter()
            .filter_map(|line| calls.records[*line].entry.position());
        let Some(position) = positions.chain(watch.from.checked_sub(1)).max() else { continue };
        let due = changes.matching(watch.filter).filter_map(|own| {
            own[own.partition_point(|it| it.revision <= position)..]
                .iter()
                .find(|it| it.is_acknowledged())
        });
        let Some(due) = due.min_by_key(|it| it.source) else { continue };
        match stalled(calls, watch, due, healed) {
            Some(violation) => results.violations.push(violation),
            None => {
                let why = match watch.call.outcome() {
                    Some(Entry::Fail { error } | Entry::Unusable { error }) => {
                        format!("it ended with “{error}”")
                    }
                    _ => {
                        "it did not stay open for long enough to prove that it was stuck".to_owned()
                    }
                };
                results.undecided.push((
                    CATCH_UP,
                    format!("{} This last watch did not reach {due}: {why}.", watch.introduction()),
                ));
            }
        }
    }
}

fn stalled<'a>(
    calls: &Calls<'_>,
    watch: Watch<'_>,
    due: &Change<'a>,
    healed: Healed,
) -> Option<Violation<'a>> {
    let call = watch.call;
    let heard = call.notifications.last().copied().unwrap_or(call.line);
    let delivered = call
        .notifications
        .iter()
        .copied()
        .rfind(|line| !matches!(calls.records[*line].entry, Entry::Progress { .. }));
    let since_ns =
        calls.records[delivered.unwrap_or(call.line).max(healed.line).max(due.source)].time_ns;
    let waited_ns = call.end?.1.time_ns.checked_sub(since_ns)?;
    if call.outcome() != Some(&Entry::Closed) || waited_ns <= healed.within_ns {
        return None;
    }
    let text = format!(
        "{} It never received {}. With no fault active, the watch stayed open for another {} without an event or an error.",
        watch.introduction(),
        due.with_source(calls),
        seconds(waited_ns)
    );
    let violation = STALLED_WATCH
        .at(call.last_line(), due.key, text)
        .with([healed.line, heard])
        .with(delivered);
    Some(Violation {
        missing: Some(due.revision),
        overdue: Some(((since_ns, call.ended_ns()), healed.within_ns)),
        ..violation
    })
}
