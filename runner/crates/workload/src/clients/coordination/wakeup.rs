//! Tests that a change wakes a long poll.
//!
//! The other watchers wait only briefly, so the end of each wait would hide a server that wakes nobody. After the last
//! fault, each sleeper therefore polls a key of its own for longer than `watch-catch-up` allows. The waker puts that key,
//! and then deletes it. A prefix gets two keys, because a server may only notice that it becomes empty or non-empty.

use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::internal::coordination::Entry;
use whitewater_target::ClientError;
use whitewater_target::coordination::{Response, WatchSupport};

use super::Role;
use super::caller::{RETRY_PAUSE_NS, Turn};
use super::shared::{MARGIN_NS, RequestTally, Wakeup};
use super::watcher::{WAIT_NS, Watcher};
use crate::clients::Instruction;

/// The time for a poll to reach its node. A write that comes first has nobody to wake.
const HEAD_START_NS: u64 = 300 * MILLISECOND;

/// The writes that must each wake a poll: the end of the key, and whether it is a delete.
const KEY_WRITES: &[(char, bool)] = &[('a', false), ('a', true)];
const PREFIX_WRITES: &[(char, bool)] = &[('a', false), ('b', false), ('a', true), ('b', true)];

fn prefix(sleeper: u32) -> String {
    format!("wake-{sleeper}-")
}

fn key(sleeper: u32, suffix: char) -> String {
    format!("{}{suffix}", prefix(sleeper))
}

/// How the requests of this kind have fared so far.
fn tally(turn: &Turn<'_>, request: &Entry) -> RequestTally {
    request.request_name().and_then(|it| turn.shared.requests.get(it)).cloned().unwrap_or_default()
}

#[derive(Debug)]
pub(super) struct Sleeper {
    watcher: Watcher,
    is_prefix: bool,
    /// The number of writes that it has asked for.
    asked: usize,
    errors: u32,
}

impl Sleeper {
    pub(super) fn new(support: WatchSupport, is_prefix: bool) -> Self {
        Self {
            watcher: Watcher::new(support, None),
            is_prefix: is_prefix && support.prefixes,
            asked: 0,
            errors: 0,
        }
    }

    fn ask_for_next(&mut self, turn: &mut Turn<'_>) -> Instruction {
        let has_deletes = tally(turn, &Entry::Delete { key: String::new() }).successes > 0;
        let writes = if self.is_prefix { PREFIX_WRITES } else { KEY_WRITES };
        let next = writes.get(self.asked).filter(|(_, is_delete)| has_deletes || !is_delete);
        let Some(&(suffix, is_delete)) = next else { return self.end(turn) };
        self.asked += 1;
        let wakeup = Wakeup { suffix, is_delete, due_ns: turn.now_ns + HEAD_START_NS, done: None };
        turn.shared.sleepers.insert(turn.caller.number, Some(wakeup));
        turn.wait(0)
    }

    fn end(&mut self, turn: &mut Turn<'_>) -> Instruction {
        self.watcher.close(turn, Entry::Closed);
        turn.shared.sleepers.remove(&turn.caller.number);
        Instruction::Idle
    }
}

impl Role for Sleeper {
    fn act(&mut self, turn: &mut Turn<'_>) -> Instruction {
        let number = turn.caller.number;
        let wakeup = *turn.shared.sleepers.entry(number).or_default();
        let Some(finish) = turn.shared.finish else { return turn.wait(WAIT_NS) };
        let Some(Wakeup { suffix, is_delete, due_ns, done }) = wakeup else {
            // Nothing could end the poll.
            if tally(turn, &Entry::Put { key: String::new(), value: String::new() }).is_broken() {
                return self.end(turn);
            }
            self.watcher.follow(
                turn,
                if self.is_prefix { prefix(number) } else { key(number, 'a') },
                self.is_prefix,
            );
            return self.ask_for_next(turn);
        };
        let end_ns = done.map_or(due_ns, |it| it.0) + finish.within_ns + MARGIN_NS;
        if turn.now_ns >= end_ns || self.watcher.has_failed || turn.is_hopeless() {
            return self.end(turn);
        }
        let is_shown = self.watcher.present.contains(&key(number, suffix)) != is_delete;
        match done {
            // The event has overtaken the response to the write. Another poll would not be woken.
            None if is_shown => turn.wait(RETRY_PAUSE_NS),
            Some((_, revision))
                if is_delete && is_shown
                    || revision.is_some_and(|it| self.watcher.has_reached(it)) =>
            {
                self.ask_for_next(turn)
            }
            // The server may not accept such a long wait.
            _ if self.errors > turn.caller.nodes => self.watcher.poll(turn, WAIT_NS),
            // The second margin allows for a slow write.
            _ => self.watcher.poll(turn, end_ns + MARGIN_NS - turn.now_ns),
        }
    }

    fn learn(&mut self, turn: &mut Turn<'_>, response: Result<Response, ClientError>) -> u64 {
        self.errors += u32::from(response.is_err());
        self.watcher.learn(turn, response)
    }
}

/// Makes the writes that the sleepers ask for, and repeats each until it succeeds.
#[derive(Debug, Default)]
pub(super) struct Waker {
    /// The one for which it writes.
    sleeper: u32,
}

impl Role for Waker {
    fn act(&mut self, turn: &mut Turn<'_>) -> Instruction {
        if turn.shared.finish.is_none() {
            return turn.wait(WAIT_NS);
        }
        if turn.shared.sleepers.is_empty() {
            return Instruction::Idle;
        }
        let mut wakeups =
            turn.shared.sleepers.iter().filter_map(|(number, it)| Some((*number, (*it)?)));
        let Some((sleeper, wakeup)) =
            wakeups.find(|(_, it)| it.done.is_none() && it.due_ns <= turn.now_ns)
        else {
            return turn.wait(RETRY_PAUSE_NS);
        };
        self.sleeper = sleeper;
        turn.write(key(sleeper, wakeup.suffix), wakeup.is_delete)
    }

    fn learn(&mut self, turn: &mut Turn<'_>, response: Result<Response, ClientError>) -> u64 {
        let Some(response) = turn.complete(response) else { return RETRY_PAUSE_NS };
        let Some(Some(wakeup)) = turn.shared.sleepers.get_mut(&self.sleeper) else { return 0 };
        if let Response::Done(revision) = response {
            wakeup.done = Some((turn.now_ns, revision));
            return 0;
        }
        // The delete found no key, so only a put is sure to end the poll.
        wakeup.is_delete = false;
        RETRY_PAUSE_NS
    }
}
