//! Checks the states from a server that may skip changes: each must be the state at its revision.
//!
//! Such servers often do not return the revision of a delete, so real time has to place it among the puts.

use hashbrown::HashMap;

use super::anomalies::{Violation, WRONG_STATE};
use super::calls::{Call, Calls, Line, Watch};
use super::changes::{Change, Changes, unplaced_deletes};
use crate::recording::coordination::KeyChange;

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
        Self { calls, changes, deletes: deletes.collect() }
    }

    pub(super) fn check(
        &self,
        watch: Watch<'a>,
        line: Line,
        revision: u64,
        keys: &'a [KeyChange],
    ) -> Option<Violation<'a>> {
        let wrong = |key, text: String| {
            WRONG_STATE.at(
                line,
                key,
                format!(
                    "{} It received the state at revision {revision}, which {text}.",
                    watch.introduction()
                ),
            )
        };
        let present = keys.iter().map(|it| Change::reported(it, line));
        if let Some(future) = present.clone().find(|it| it.revision > revision) {
            return Some(wrong(future.key, format!("already has {future}")));
        }
        let present: HashMap<_, _> = present.map(|it| (it.key, it.revision)).collect();
        self.changes.matching(watch.filter).find_map(|own| {
            let latest = own[..own.partition_point(|it| it.revision <= revision)].last()?;
            match present.get(latest.key) {
                // `watch-events` has reported a put that is not among the changes.
Some(held) if *held > latest.revision => None,
Some(held) if *held == latest.revision => {
                    let (delete, later) = self.certain_delete(latest, revision)?;
                    let text = format!("still has {latest}. After that put, {} deleted the key. The delete was acknowledged before a write that the state's revision includes was sent", delete.sender());
                    Some(wrong(latest.key, text).with([delete.last_line(), later]))
                }
                None if latest.value.is_none() || !self.calls.has_all_writes || self.possible_delete(latest, line).is_some() => None,
                _ => Some(Violation { missing: Some(latest.revision), ..wrong(latest.key, format!("lacks {}", latest.with_source(self.calls))) }),
            }
        })
    }

    /// A delete that may have removed this put before the notification in `line`.
    pub(super) fn possible_delete(&self, put: &Change<'_>, line: Line) -> Option<&'a Call<'a>> {
        let all = self.deletes.get(put.key)?;
        let delete = all[..all.partition_point(|it| it.call.line < line)].last()?.slowest_so_far;
        (delete.effect_by_ns() >= put.write?.sent_ns()).then_some(delete)
    }

    /// A delete that has removed this put before `revision`, and the line of a later write that proves it.
    fn certain_delete(&self, put: &Change<'_>, revision: u64) -> Option<(&'a Call<'a>, Line)> {
        let (all, put_ns) = (self.deletes.get(put.key)?, put.value.and(put.write)?.effect_by_ns());
        let delete =
            all.get(all.partition_point(|it| it.call.sent_ns() <= put_ns))?.fastest_from_here;
        let (later, line) = self.changes.last_sent_up_to(revision)?;
        (delete.effect_by_ns() < later.sent_ns()).then_some((delete, line))
    }
}
