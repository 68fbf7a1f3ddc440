//! Checks the states from a server that may skip changes: each must be the state at its revision.
//!
//! Such servers often do not return the revision of a delete, so real time has to place it among the puts.

use std::collections::BTreeSet;

use hashbrown::{HashMap, HashSet};

use whitewater_history::internal::SharedSort;

use super::anomalies::{Violation, WRONG_STATE};
use super::calls::{Call, Calls, Line, Watch};
use super::changes::{Change, Changes, unplaced_deletes};
use crate::recording::coordination::{Entry, KeyChange};

/// A delete without a revision, in a list that is ordered by request.
struct Delete<'a> {
    call: &'a Call<'a>,
    /// Of this and all earlier deletes, the one that can take effect last.
    slowest_so_far: &'a Call<'a>,
    /// Of this and all later deletes, the one that was acknowledged first.
    fastest_from_here: &'a Call<'a>,
}

pub(super) struct States<'a, 'b> {
    calls: &'a Calls<'a>,
    changes: &'b Changes<'a>,
    deletes: HashMap<&'a str, Vec<Delete<'a>>>,
    /// For the key and revision of a put, the revision and line of the newest state that has it.
    last_seen: HashMap<(&'a str, u64), (u64, Line)>,
}

/// One response to a watch.
struct State<'a> {
    watch: Watch<'a>,
    line: Line,
    revision: u64,
    keys: &'a [KeyChange],
}

impl<'a> State<'a> {
    fn all(calls: &'a Calls<'a>, watch: Watch<'a>) -> impl Iterator<Item = Self> {
        watch.call.notifications.iter().filter_map(move |&line| match &calls.records[line].entry {
            Entry::State { revision, keys } => {
                Some(State { watch, line, revision: *revision, keys })
            }
            _ => None,
        })
    }

    fn wrong(&self, key: &'a str, which: &str) -> Violation<'a> {
        let (start, revision) = (self.watch.introduction(), self.revision);
        WRONG_STATE.at(
            self.line,
            key,
            format!("{start} It received the state at revision {revision}, which {which}."),
        )
    }

    fn lacks(&self, change: &Change<'a>, calls: &Calls<'_>) -> Violation<'a> {
        let which = format!("lacks {}", change.with_source(calls));
        Violation { missing: Some(change.revision), ..self.wrong(change.key, &which) }
    }
}

/// The latest change of each key at some revision.
///
/// Keys are also sorted by the two reasons why a state must have them. Checking a state then takes time in proportion to its
/// own size, however many keys have come and gone.
#[derive(Default)]
struct Latest<'a> {
    changes: HashMap<&'a str, (Change<'a>, Line, u64)>,
    /// By the line before which no delete can have removed the key.
    undeleted: BTreeSet<(Line, &'a str)>,
    /// By the highest revision at which a state has the key.
    seen: BTreeSet<(u64, &'a str)>,
}

impl<'a, 'b> States<'a, 'b> {
    pub(super) fn new(calls: &'a Calls<'a>, changes: &'b Changes<'a>) -> Self {
        let deletes = unplaced_deletes(calls).into_iter().map(|(key, own)| {
            let mut all: Vec<_> = own
                .into_iter()
                .map(|call| Delete { call, slowest_so_far: call, fastest_from_here: call })
                .collect();
            for at in 1..all.len() {
                let back = all.len() - 1 - at;
                all[at].slowest_so_far =
                    std::cmp::max_by_key(all[at - 1].slowest_so_far, all[at].call, |it| {
                        it.effect_by_ns()
                    });
                all[back].fastest_from_here =
                    std::cmp::min_by_key(all[back + 1].fastest_from_here, all[back].call, |it| {
                        it.effect_by_ns()
                    });
            }
            (key, all)
        });
        let mut last_seen = HashMap::new();
        for state in calls.watches().flat_map(|it| State::all(calls, it)) {
            for put in state.keys.iter().filter(|it| it.value.is_some()) {
                let last = last_seen.entry((put.key.as_str(), put.revision)).or_insert((0, 0));
                *last = (state.revision, state.line).max(*last);
            }
        }
        Self { calls, changes, deletes: deletes.collect(), last_seen }
    }

    /// The first wrong state of each watch. All follow the same keys, whose `changes` are sorted by revision.
    pub(super) fn check(
        &self,
        watches: &[Watch<'a>],
        changes: &[&Change<'a>],
    ) -> Vec<Violation<'a>> {
        let mut states: Vec<_> =
            watches.iter().flat_map(|it| State::all(self.calls, *it)).collect();
        states.order_by_key(|it| it.revision);
        let (mut changes, mut latest) = (changes.iter().peekable(), Latest::default());
        let mut found = HashMap::new();
        for state in states {
            while let Some(change) = changes.next_if(|it| it.revision <= state.revision) {
                self.apply(change, &mut latest);
            }
            if !found.contains_key(&state.watch.call.line) {
                let present =
                    state.keys.iter().find_map(|it| self.check_present(&state, it, &latest));
                let wrong = present.or_else(|| self.check_absent(&state, &latest));
                found.extend(wrong.map(|it| (state.watch.call.line, it)));
            }
        }
        found.into_values().collect()
    }

    fn apply(&self, change: &Change<'a>, latest: &mut Latest<'a>) {
        let key = change.key;
        let undeleted = match change.value.is_some() && self.calls.start.all_writes {
            true => self.possible_delete(change).map_or(Line::MAX, |it| it.line),
            false => 0,
        };
        let seen = change.value.and(self.last_seen.get(&(key, change.revision))).map(|it| it.0);
        if let Some((_, undeleted, seen)) =
            latest.changes.insert(key, (*change, undeleted, seen.unwrap_or(0)))
        {
            latest.undeleted.remove(&(undeleted, key));
            latest.seen.remove(&(seen, key));
        }
        latest.undeleted.extend((undeleted > 0).then_some((undeleted, key)));
        latest.seen.extend(seen.map(|it| (it, key)));
    }

    fn check_present(
        &self,
        state: &State<'a>,
        held: &'a KeyChange,
        latest: &Latest<'a>,
    ) -> Option<Violation<'a>> {
        let held = Change::reported(held, state.line);
        if held.revision > state.revision {
            return Some(state.wrong(held.key, &format!("already has {held}")));
        }
        // `watch-events` has reported a put that is not among the changes.
        let (latest, ..) =
            latest.changes.get(held.key).filter(|it| it.0.revision >= held.revision)?;
        if latest.revision > held.revision {
            return Some(state.lacks(latest, self.calls));
        }
        let (delete, (later, line)) =
            self.certain_delete(latest).zip(self.changes.last_sent_up_to(state.revision))?;
        (delete.ended_ns() < later.sent_ns()).then(|| {
let which = format!(
"still has {latest}. After that put, {} deleted the key. The delete was acknowledged \
                 before a write that the state's revision includes was sent", delete.sender());
state.wrong(held.key, &which).with([delete.last_line(), line])
})
    }

    fn check_absent(&self, state: &State<'a>, latest: &Latest<'a>) -> Option<Violation<'a>> {
        let present: HashSet<&str> = state.keys.iter().map(|it| it.key.as_str()).collect();
        if let Some((_, key)) =
            latest.undeleted.range((state.line, "")..).find(|it| !present.contains(it.1))
        {
            return Some(state.lacks(&latest.changes[key].0, self.calls));
        }
        // No delete explains the absence if the same put is still there at this revision or a later one.
        let (_, key) =
            latest.seen.range((state.revision, "")..).find(|it| !present.contains(it.1))?;
        let put = &latest.changes[key].0;
        let (revision, line) = self.last_seen[&(*key, put.revision)];
        let which = format!(
            "lacks {put}. But the state at revision {revision}, which {} received, has it",
            self.calls.at(line).sender()
        );
        Some(state.wrong(key, &which).with([line]))
    }

    /// The first delete without a revision that may have removed this put.
    pub(super) fn possible_delete(&self, put: &Change<'_>) -> Option<&'a Call<'a>> {
        let (all, sent_ns) = (self.deletes.get(put.key)?, put.write?.sent_ns());
        Some(all.get(all.partition_point(|it| it.slowest_so_far.effect_by_ns() < sent_ns))?.call)
    }

    /// The first acknowledged delete without a revision that certainly came after this put.
    pub(super) fn certain_delete(&self, put: &Change<'_>) -> Option<&'a Call<'a>> {
        let (all, put_ns) = (self.deletes.get(put.key)?, put.value.and(put.write)?.effect_by_ns());
        let delete =
            all.get(all.partition_point(|it| it.call.sent_ns() <= put_ns))?.fastest_from_here;
        delete.is_ok().then_some(delete)
    }
}
