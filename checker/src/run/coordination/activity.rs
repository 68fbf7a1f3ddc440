//! Prevents a pass if a part of a workload never worked, or if too little succeeded.

use std::collections::BTreeMap;

use hashbrown::{HashMap, HashSet};
use whitewater_history::internal::Heading;

use super::anomalies::{CATCH_UP, COMPLETE, EVENTS, EXCLUSION, Results};
use super::calls::{Call, Calls};
use super::leases::leases;
use crate::recording::coordination::{DURING_FAULTS_MAX, Entry, FAILURES_UNTIL_BROKEN};
use crate::recording::spans::Span;

/// Requires that each kind of request has succeeded, unless it was hardly tried.
///
/// A refusal counts as a failure, because a wrong path gets the same 404 as an expired lease.
pub(super) fn require_each_request(calls: &Calls<'_>, results: &mut Results<'_>) {
    let has_succeeded = |it: &&Call<'_>| it.is_ok() || !it.notifications.is_empty();
    let working: HashSet<_> = calls
        .all
        .iter()
        .filter(has_succeeded)
        .filter_map(|it| it.request.entry.request_name())
        .collect();
    if working.contains("renew") {
        require_late_renewal(calls, results);
    }
    let is_suspect =
        |it: &&Call<'_>| it.request.entry.request_name().is_some_and(|it| !working.contains(it));
    if !calls.all.iter().any(|it| is_suspect(&it)) {
        return;
    }
    let valid_until: HashMap<_, _> =
        leases(calls).iter().map(|it| (it.acquire.request.call, it.expected_until_ns())).collect();
    let puts = calls
        .all
        .iter()
        .rev()
        .filter(|it| it.is_ok() && matches!(it.request.entry, Entry::Put { .. }));
    let first_puts: HashMap<_, _> =
        puts.map(|it| (it.request.entry.key(), it.last_line())).collect();
    let mut failures: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for call in calls.all.iter().filter(is_suspect) {
        let (check, should_succeed) = match &call.request.entry {
            Entry::Delete { key } if call.is_refused() => {
                (EVENTS, first_puts.get(&Some(key.as_str())).is_some_and(|it| *it < call.line))
            }
            Entry::Renew { lease } | Entry::Release { lease } => {
                (EXCLUSION, call.sent_ns() < valid_until[lease])
            }
            Entry::Acquire { .. } => (EXCLUSION, true),
            _ => (EVENTS, true),
        };
        let error = match call.outcome().filter(|_| should_succeed) {
            Some(Entry::Fail { error } | Entry::Unknown { error }) => Some(error),
            Some(Entry::Refused) => None,
            _ => continue,
        };
        failures
            .entry(call.request.entry.request_name().unwrap_or_default())
            .or_default()
            .push((check, error));
    }
    for (name, all) in failures.into_iter().filter(|it| it.1.len() >= FAILURES_UNTIL_BROKEN) {
        let (check, error) = all[all.len() - 1];
        let how = match error {
            Some(error) => format!("The last error was “{error}”"),
            None => "The last one was refused; a wrong path can look like that".to_owned(),
        };
        results.undecided.push((
            check,
            format!("No `{name}` request succeeded. {how}. `whitewater try` tests each request."),
        ));
    }
}

/// Requires that leases from after the faults can be renewed. Earlier successes do not show that.
fn require_late_renewal(calls: &Calls<'_>, results: &mut Results<'_>) {
    let Some(healed) = calls.healed else { return };
    let late = leases(calls).into_iter().filter(|it| it.acquire.line > healed.line);
    let valid_until: HashMap<_, _> =
        late.map(|it| (it.acquire.request.call, it.expected_until_ns())).collect();
    let is_in_time = |call: &&Call<'_>| match call.request.entry {
        Entry::Renew { lease } => valid_until.get(&lease).is_some_and(|it| call.sent_ns() < *it),
        _ => false,
    };
    let renewals = Vec::from_iter(calls.all.iter().filter(is_in_time));
    if renewals.len() >= FAILURES_UNTIL_BROKEN && !renewals.iter().any(|it| it.is_ok()) {
        let text = format!(
            "None of {} renewals of new leases succeeded after the faults.",
            renewals.len()
        );
        results.undecided.push((EXCLUSION, text));
    }
}

/// Requires that every response says what the checks need to know.
pub(super) fn require_usable_responses(calls: &Calls<'_>, results: &mut Results<'_>) {
    results.undecided.extend(calls.all.iter().filter_map(|call| {
        match (&call.request.entry, call.outcome()?) {
            (_, Entry::Unusable { error }) => Some((
                EVENTS,
                format!("A response to the watch of {} could not be used: {error}.", call.sender()),
            )),
            _ => None,
        }
    }));
    let is_bare = |it: &&Call<'_>| {
        matches!(
            (&it.request.entry, it.outcome()),
            (Entry::Put { .. }, Some(Entry::Ok { revision: None, .. }))
        )
    };
    if let Some(put) = calls.all.iter().find(is_bare) {
        let text = format!(
            "The `ok` of call {} has no `revision`, so a watch could skip that put unnoticed. Record the revision of every put.",
            put.request.call
        );
        results.undecided.push((COMPLETE, text));
    }
}

/// Requires an event, and a handover of a lock.
pub(super) fn require_any(results: &mut Results<'_>) {
    let empty = results
        .examined
        .iter()
        .filter(|it| it.count == 0 && [EVENTS.name, EXCLUSION.name].contains(&it.check.name));
    results.undecided.extend(empty.map(|it| (it.check, format!("There were no {}.", it.what))));
}

/// Requires successes during the `faults` of a run and after them. `planned` is the minimum of the ordinary workload.
pub(super) fn require_in_each_phase(
    calls: &Calls<'_>,
    faults: Span,
    planned: u64,
    results: &mut Results<'_>,
) {
    // Other checks report a run that did not recover.
    let Some(healed) = calls.healed else { return };
    let successes = |(from_ns, to_ns): Span, is_kind: fn(&Entry) -> bool| {
        let own = calls.all.iter().filter(|it| is_kind(&it.request.entry));
        let lines = own.flat_map(|it| {
            it.notifications.iter().copied().chain(it.is_ok().then(|| it.last_line()))
        });
        let records = lines
            .map(|it| &calls.records[it])
            .filter(|it| !matches!(it.entry, Entry::Progress { .. }));
        records.filter(|it| (from_ns..to_ns).contains(&it.time_ns)).count() as u64
    };
    let mut require = |check: Heading, what: &str, count: u64, least: u64| {
        if count < least {
            let text = format!(
                "Too few {what}: {count} of the required {least}. Look at the client errors in the report."
            );
            results.undecided.push((check, text));
        }
    };
    let least = planned.min(DURING_FAULTS_MAX);
    if calls.start.watches {
        let writes =
            |span| successes(span, |it| matches!(it, Entry::Put { .. } | Entry::Delete { .. }));
        let delivered = successes(faults, |it| matches!(it, Entry::Watch { .. }));
        require(
            EVENTS,
            "writes of watched keys succeeded during the faults",
            writes(faults),
            least,
        );
        require(EVENTS, "events or states were delivered during the faults", delivered, least);
        require(
            CATCH_UP,
            "writes of watched keys succeeded after the faults",
            writes((healed.at_ns, u64::MAX)),
            1,
        );
    }
    // After the faults, `lease-release` needs a grant of every lock.
    if calls.start.leases {
        let granted =
            successes(faults, |it| matches!(it, Entry::Acquire { .. } | Entry::Renew { .. }));
        require(EXCLUSION, "leases were granted or renewed during the faults", granted, least);
    }
}
