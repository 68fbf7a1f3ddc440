//! The clients that change the watched keys, and the one that compacts their history.

use std::collections::BTreeSet;

use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::internal::coordination::Entry;
use whitewater_target::ClientError;
use whitewater_target::coordination::{Request, Response};

use super::Role;
use super::caller::{RETRY_PAUSE_NS, Turn};
use super::shared::KEYS;
use crate::clients::Instruction;

const DELETE_ONCE_IN: u64 = 3;
/// Watches and compactions go back by at most this many writes.
const RECENT_MAX: usize = 1_000;
/// Writes go on for this long after the last fault, so that every watcher has something to catch up with.
const LAST_WRITES_NS: u64 = 1_000 * MILLISECOND;
const COMPACTION_PAUSE_MS: (u64, u64) = (200, 2_500);

#[derive(Debug)]
pub(super) struct Writer {
    has_deletes: bool,
    mean_pause_ns: u64,
    key: &'static str,
    is_deleting: bool,
    /// The keys that it has tried to delete, and has not put since.
    deleted: BTreeSet<&'static str>,
}

impl Writer {
    pub(super) fn new(has_deletes: bool, mean_pause_ns: u64) -> Self {
        Self {
            has_deletes,
            mean_pause_ns,
            key: KEYS[0],
            is_deleting: false,
            deleted: BTreeSet::new(),
        }
    }
}

impl Role for Writer {
    fn act(&mut self, turn: &mut Turn<'_>) -> Instruction {
        // A delete may have no revision or no event, so a watcher cannot wait for it. Each key therefore ends with a put.
        let ending = turn.shared.finish.filter(|it| turn.now_ns > it.since_ns + LAST_WRITES_NS);
        let restored = ending
            .filter(|it| turn.now_ns < it.since_ns + it.within_ns && !turn.is_hopeless())
            .and(self.deleted.first().copied());
        if ending.is_some() && restored.is_none() {
            turn.shared.writers.remove(&turn.caller.number);
            return Instruction::Idle;
        }
        turn.shared.writers.insert(turn.caller.number);
        if turn.is_quiet {
            return turn.wait(RETRY_PAUSE_NS);
        }
        let contested = turn.caller.race.take().map(|it| KEYS[it as usize % KEYS.len()]);
        self.key = restored.or(contested).unwrap_or_else(|| turn.pick(&KEYS));
        self.is_deleting = ending.is_none() && self.has_deletes && turn.one_in(DELETE_ONCE_IN);
        self.deleted.extend(self.is_deleting.then_some(self.key));
        turn.write(self.key.to_owned(), self.is_deleting)
    }

    fn learn(&mut self, turn: &mut Turn<'_>, response: Result<Response, ClientError>) -> u64 {
        turn.shared.written_ns = turn.now_ns;
        let Some(response) = turn.complete(response) else { return RETRY_PAUSE_NS };
        if let Response::Done(Some(revision)) = response {
            if !self.is_deleting {
                self.deleted.remove(self.key);
            }
            let latest = turn.shared.latest.entry(self.key).or_default();
            *latest = revision.max(*latest);
            turn.shared.recent.push_back(revision);
            if turn.shared.recent.len() > RECENT_MAX {
                turn.shared.recent.pop_front();
            }
        }
        turn.pause_or_race(0, 2 * self.mean_pause_ns)
    }
}

#[derive(Debug, Default)]
pub(super) struct Compactor {
    due_ns: u64,
}

impl Role for Compactor {
    fn act(&mut self, turn: &mut Turn<'_>) -> Instruction {
        if turn.shared.finish.is_some() {
            return Instruction::Idle;
        }
        let is_due = turn.now_ns >= self.due_ns && !turn.is_quiet;
        let Some(revision) = turn.past_revision().filter(|_| is_due) else {
            return turn.wait(RETRY_PAUSE_NS);
        };
        turn.shared.compaction = revision;
        turn.call(Entry::Compact { revision }, Request::Compact(revision))
    }

    fn learn(&mut self, turn: &mut Turn<'_>, response: Result<Response, ClientError>) -> u64 {
        if turn.complete(response).is_some() {
            turn.shared.recent.retain(|it| *it > turn.shared.compaction);
            self.due_ns = turn.now_ns
                + turn.between(COMPACTION_PAUSE_MS.0, COMPACTION_PAUSE_MS.1) * MILLISECOND;
        }
        RETRY_PAUSE_NS
    }
}
