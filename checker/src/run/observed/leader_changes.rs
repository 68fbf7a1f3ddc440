//! Counts the leader changes in status polls.

use std::collections::BTreeMap;

use crate::recording::observation::StatusPoll;

/// The number of leader changes since `since_ns`. A change is a leader in a higher term. If the
/// target reports no terms, it is a different leader, and if it reports no leaders, it is a higher
/// term. `None` if it reports neither.
pub(super) fn replaced(polls: &[(u32, StatusPoll)], since_ns: u64) -> Option<u64> {
    let reported =
        || polls.iter().flat_map(|(_, poll)| poll.of_groups().map(move |own| (poll, own)));
    let has_leaders = reported().any(|(_, (_, own))| own.leads);
    let (mut last, mut count) = (BTreeMap::new(), 0);
    let mut roles = BTreeMap::new();
    for (poll, (group, own)) in reported() {
        // The polls of an old leader and its successor alternate until the old one steps down.
        let has_led = roles.insert((group, &poll.node), own.leads) == Some(true);
        if !own.leads && (has_leaders || own.term == 0) {
            continue;
        }
        let (term, node) = last.entry(group).or_insert((own.term, &poll.node));
        if own.term > *term || own.term == 0 && *node != &poll.node && !has_led {
            (*term, *node) = (own.term, &poll.node);
            count += u64::from(poll.time_ns >= since_ns);
        }
    }
    (!last.is_empty()).then_some(count)
}
