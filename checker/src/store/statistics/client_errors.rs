//! Groups the errors that a run's clients recorded, by text, node and period.

use std::collections::BTreeMap;
use std::path::Path;

use memchr::memmem;
use whitewater_history::event::{Event, EventType, Process};
use whitewater_history::internal::SharedSort;

use super::calls::ClientCalls;
use super::recording::Outcome;
use crate::recording::legacy::is_lost_race;
use crate::store::run_folder::HISTORY;

/// Errors with further texts share one group.
const TEXTS_MAX: usize = 200;
/// The number of words that distinguish one text from another. A long text is often cut at a varying point.
const WORDS_MAX: usize = 20;
/// A longer time without the error ends a period.
const GAP_NS: u64 = 4_000_000_000;

/// Errors whose texts differ only in keys, addresses and other numbers.
#[derive(Clone, Debug, Default)]
pub struct ErrorGroup {
    /// The first text.
    pub example: String,
    /// The key, if all of them have the same.
    pub key: Option<String>,
    /// Whether they only say that another client was first, as in a failed compare-and-set.
    pub is_lost_race: bool,
    /// The number of errors that left an operation's outcome unknown.
    pub unknown: u64,
    /// The times of the errors for each node, in the order of the history.
    pub times_ns: BTreeMap<String, Vec<u64>>,
}

impl ErrorGroup {
    /// Reads the errors in an interval of a run. The largest group is first, and lost races are last.
    pub fn read_all(folder: &Path, (from_ns, to_ns): (u64, u64)) -> Vec<ErrorGroup> {
        let (finder, mut groups) = (memmem::Finder::new(b"\"error\":"), BTreeMap::new());
        // The recording already has remarks about unreadable lines.
        HISTORY.each_line(folder, &mut Vec::new(), |line| {
            let event = finder.find(line).and_then(|_| serde_json::from_slice::<Event>(line).ok());
            event
                .filter(|it| (from_ns..=to_ns).contains(&it.time_ns))
                .into_iter()
                .for_each(|it| add(&mut groups, it));
            true
        });
        for call in ClientCalls::read(folder, &mut Vec::new()).all {
            let Some(time_ns) = call.ended_ns.filter(|it| (from_ns..=to_ns).contains(it)) else {
                continue;
            };
            let kind =
                if call.outcome == Outcome::Info { EventType::Info } else { EventType::Fail };
            let event = Event::new(Process::Client(0), kind, call.name, ().into());
            add(
                &mut groups,
                Event { time_ns, key: call.key, node: call.node, error: call.error, ..event },
            );
        }
        let mut groups: Vec<ErrorGroup> = groups.into_values().collect();
        groups.order_by_key(|group| (group.is_lost_race, std::cmp::Reverse(group.count())));
        groups
    }

    /// The number of errors.
    pub fn count(&self) -> u64 {
        self.times_ns.values().map(|times| times.len() as u64).sum()
    }

    /// The intervals in which one node, or any node, gave the error.
    pub fn periods(&self, node: Option<&str>) -> Vec<(u64, u64)> {
        let own = self.times_ns.iter().filter(|(own, _)| node.is_none_or(|node| node == *own));
        let mut times: Vec<u64> = own.flat_map(|(_, times)| times).copied().collect();
        times.sort_unstable();
        times
            .chunk_by(|one, next| next - one <= GAP_NS)
            .map(|it| (it[0], it[it.len() - 1]))
            .collect()
    }
}

fn add(groups: &mut BTreeMap<String, ErrorGroup>, event: Event) {
    let Some(mut example) = event.error else { return };
    let mut form = message_form(&example);
    if groups.len() >= TEXTS_MAX && !groups.contains_key(&form) {
        (form, example) = (String::new(), format!("(other texts, beyond the first {TEXTS_MAX})"));
    }
    let first = || ErrorGroup {
        is_lost_race: is_lost_race(&example),
        key: event.key.clone(),
        example,
        ..ErrorGroup::default()
    };
    let group = groups.entry(form).or_insert_with(first);
    group.key.take_if(|key| Some(&*key) != event.key.as_ref());
    group.unknown += u64::from(event.kind == EventType::Info);
    group.times_ns.entry(event.node.unwrap_or_else(|| "?".into())).or_default().push(event.time_ns);
}

/// The words of a message that stay the same when it recurs: those without digits, and status codes.
pub fn message_form(text: &str) -> String {
    let mut before = "";
    let words =
        text.split(|it: char| !it.is_alphanumeric() && it != '-').filter(|it| !it.is_empty());
    let kept = words.filter(|word| {
        let is_code =
            ["returned", "error", "status", "code"].contains(&std::mem::replace(&mut before, word));
        is_code && word.len() <= 5 || !word.contains(char::is_numeric)
    });
    kept.take(WORDS_MAX).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {

    use super::*;

    fn groups(errors: impl IntoIterator<Item = (u64, String)>) -> Vec<ErrorGroup> {
        let mut groups = BTreeMap::new();
        for (at_s, text) in errors {
            let event = Event::new(Process::Client(0), EventType::Fail, "read", ().into());
            add(&mut groups, Event { time_ns: at_s * GAP_NS, error: Some(text), ..event });
        }
        groups.into_values().collect()
    }

    #[test]
    fn keys_and_addresses_do_not_split_a_group_but_a_status_does() {
        let error =
            |at, status| (at, format!("GET /append-k{at} returned {status} at 127.0.0.{at}"));
        let found = groups([error(1, 500), error(2, 500), error(3, 503), error(9, 500)]);
        assert_eq!(found.iter().map(ErrorGroup::count).collect::<Vec<_>>(), [3, 1]);
        assert_eq!(found[0].periods(None), [(GAP_NS, 2 * GAP_NS), (9 * GAP_NS, 9 * GAP_NS)]);
    }

    #[test]
    fn errors_beyond_the_limit_are_still_counted() {
        let found = groups((1..=300).map(|length| (0, "x".repeat(length))));
        assert_eq!((found.len(), found.iter().map(ErrorGroup::count).sum()), (TEXTS_MAX + 1, 300));
    }
}
