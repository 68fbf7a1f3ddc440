//! A client that follows a key or a prefix through one watch after another.
//!
//! One watcher stays on each node with long watches, which live through partitions and snapshots. The others change
//! their node and their start revision often.

use std::collections::BTreeSet;
use std::time::Duration;

use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::internal::coordination::{Entry, KeyChange};
use whitewater_target::coordination::{
    Notification, Request, Response, Watch, WatchEvent, WatchSupport,
};
use whitewater_target::{ClientError, Next};

use super::Role;
use super::caller::{RETRY_PAUSE_NS, Turn};
use super::shared::{Finish, KEYS, MARGIN_NS};
use crate::clients::Instruction;

const PREFIXES: [&str; 3] = ["watch-", "watch-a", "watch-b"];
pub(super) const WAIT_NS: u64 = 200 * MILLISECOND;
const LONG_LIFE_MS: (u64, u64) = (1_000, 20_000);
const SHORT_LIFE_MS: (u64, u64) = (50, 800);
/// The pause of a slow watcher after each response.
const SLOW_PAUSE_MS: (u64, u64) = (20, 600);
/// The pause after a response without news, in case the server does not wait.
const IDLE_PAUSE_NS: u64 = 5 * MILLISECOND;
const FUTURE_REVISIONS_MAX: u64 = 300;
/// A watch may deliver this much, plus the second amount for each write of the run. More is a flood.
const ALLOWANCE_BYTES: (u64, u64) = (1 << 20, 1 << 10);
/// The size of a record without its keys and values.
const RECORD_BYTES: usize = 64;

#[derive(Debug)]
pub(super) struct Watcher {
    support: WatchSupport,
    home: Option<u32>,
    /// The next request. Its key is empty if a new one is to be chosen.
    watch: Watch,
    /// The watch that has delivered everything before `watch.from`.
    resumes: Option<u64>,
    open: Option<OpenWatch>,
    pub(super) has_failed: bool,
    /// Whether its latest watch ended with an error, such as the timeout of a poll.
    was_interrupted: bool,
    /// The keys that exist according to its notifications.
    pub(super) present: BTreeSet<String>,
}

#[derive(Debug, Default)]
struct OpenWatch {
    ends_ns: u64,
    pause_ns: u64,
    asks_for_progress: bool,
    /// When it was opened, or last delivered anything.
    heard_ns: u64,
    /// The same without progress notifications.
    delivered_ns: u64,
    bytes: u64,
    last_state: Option<Entry>,
    /// The revision of its latest notification.
    position: u64,
}

impl Watcher {
    pub(super) fn new(support: WatchSupport, home: Option<u32>) -> Self {
        Self {
            support,
            home,
            watch: Watch::default(),
            resumes: None,
            open: None,
            has_failed: false,
            was_interrupted: false,
            present: BTreeSet::new(),
        }
    }

    /// Makes the next watch follow these keys from now on.
    pub(super) fn follow(&mut self, turn: &Turn<'_>, key: String, is_prefix: bool) {
        (self.watch.key, self.watch.is_prefix, self.watch.from) =
            (key, is_prefix, next_revision(turn));
    }

    pub(super) fn has_reached(&self, revision: u64) -> bool {
        // After a compaction, only a new watch records where the client goes on.
        (self.open.is_some() || self.was_interrupted) && revision < self.watch.from
    }

    /// Asks for the next notifications, in a new watch if none is open.
    pub(super) fn poll(&mut self, turn: &mut Turn<'_>, wait_ns: u64) -> Instruction {
        let open = self.open.take().unwrap_or_else(|| self.open(turn));
        self.watch.wants_progress = open.asks_for_progress && turn.one_in(4);
        (self.open, self.watch.wait) = (Some(open), Duration::from_nanos(wait_ns));
        // Consul adds up to a sixteenth to the wait.
        turn.send(
            Request::Watch(self.watch.clone()),
            wait_ns + wait_ns / 16 + turn.caller.timeout_ns,
        )
    }

    fn choose_keys_and_start(&mut self, turn: &mut Turn<'_>) {
        self.watch.is_prefix = self.support.prefixes && !turn.one_in(3);
        self.watch.key =
            turn.pick(if self.watch.is_prefix { &PREFIXES[..] } else { &KEYS }).to_owned();
        let next = next_revision(turn);
        let from = match turn.between(1, 6) {
            1 => next,
            2 if turn.shared.finish.is_none() => {
                next.saturating_add(turn.between(1, FUTURE_REVISIONS_MAX))
            }
            // The oldest revision that must still be there, and its neighbours.
            3 | 4 if self.support.compaction => {
                turn.shared.compaction.saturating_add_signed(turn.pick(&[-1, 0, 0, 1]))
            }
            _ => turn.past_revision().unwrap_or(next),
        };
        (self.watch.from, self.resumes) = (from.max(1), None);
    }

    fn open(&mut self, turn: &mut Turn<'_>) -> OpenWatch {
        if self.watch.id == 0 {
            turn.caller.node = self.home.unwrap_or(turn.caller.node);
        }
        if self.watch.key.is_empty() {
            self.choose_keys_and_start(turn);
        }
        turn.begin(Entry::Watch {
            key: self.watch.key.clone(),
            prefix: self.watch.is_prefix,
            from: self.watch.from,
            resumes: self.resumes,
        });
        self.watch.id = turn.caller.call;
        let life_ms =
            if self.home == Some(turn.caller.node) { LONG_LIFE_MS } else { SHORT_LIFE_MS };
        OpenWatch {
            ends_ns: turn.now_ns + turn.between(life_ms.0, life_ms.1) * MILLISECOND,
            pause_ns: if turn.one_in(4) {
                turn.between(SLOW_PAUSE_MS.0, SLOW_PAUSE_MS.1) * MILLISECOND
            } else {
                0
            },
            asks_for_progress: turn.one_in(3),
            heard_ns: turn.now_ns,
            delivered_ns: turn.now_ns,
            ..OpenWatch::default()
        }
    }

    pub(super) fn close(&mut self, turn: &mut Turn<'_>, entry: Entry) {
        self.was_interrupted = matches!(entry, Entry::Fail { .. });
        self.has_failed |= matches!(entry, Entry::Unusable { .. });
        if self.open.take().is_some() {
            turn.record(entry);
        }
    }

    /// Whether it has reached every acknowledged write, or has had more than enough time for that.
    fn is_done(&self, turn: &Turn<'_>, finish: Finish) -> bool {
        if !turn.shared.writers.is_empty() {
            return false;
        }
        let Watch { key, is_prefix, .. } = &self.watch;
        let mut watched = turn
            .shared
            .latest
            .iter()
            .filter(|(it, _)| *it == key || *is_prefix && it.starts_with(key));
        let end_ns = |open: &OpenWatch| {
            open.delivered_ns.max(turn.shared.written_ns) + finish.within_ns + MARGIN_NS
        };
        watched.all(|(_, revision)| self.has_reached(*revision))
            || self.open.as_ref().is_some_and(|it| turn.now_ns > end_ns(it))
            || turn.is_hopeless()
    }

    fn note_keys(&mut self, entry: &Entry) {
        if matches!(entry, Entry::State { .. }) {
            self.present.clear();
        }
        for change in entry.changes() {
            match change.value {
                Some(_) => self.present.insert(change.key.clone()),
                None => self.present.remove(&change.key),
            };
        }
    }

    /// Records a notification, unless it only repeats what is known. Returns whether it was an event or a new state.
    fn receive(&mut self, turn: &mut Turn<'_>, notification: Notification) -> bool {
        let Some(open) = &mut self.open else { return false };
        let mut entry = match notification {
            // A stream must not go back. But each poll is a request of its own, which a restarted node may answer.
            Notification::Progress(revision)
                if self.support.every_change
                    && revision < self.watch.from
                    && !(self.support.streamed && revision < open.position) =>
            {
                return false;
            }
            Notification::Compacted(oldest) => {
                (self.watch.from, self.resumes) =
                    (if oldest > self.watch.from { oldest } else { next_revision(turn) }, None);
                Entry::Compacted
            }
            other => to_entry(other, self.support.every_change),
        };
        let sizes = entry
            .changes()
            .iter()
            .map(|it| RECORD_BYTES + it.key.len() + it.value.as_ref().map_or(0, String::len));
        let bytes = open.bytes + (RECORD_BYTES + sizes.sum::<usize>()) as u64;
        if bytes > ALLOWANCE_BYTES.0 + ALLOWANCE_BYTES.1 * turn.shared.writes {
            entry = Entry::Unusable {
                error: format!(
                    "the watch flooded its client with {} KiB, after only {} writes",
                    bytes >> 10,
                    turn.shared.writes
                ),
            };
        }
        let Some(next) = entry.position().map(|it| it.saturating_add(1)) else {
            self.close(turn, entry);
            return false;
        };
        if !self.support.every_change
            && open.last_state.replace(entry.clone()).as_ref() == Some(&entry)
        {
            return false;
        }
        // A state from before a future start revision still is the newest that this client has seen.
        self.watch.from = if self.support.every_change || self.resumes.is_some() {
            next.max(self.watch.from)
        } else {
            next
        };
        let is_news = !matches!(entry, Entry::Progress { .. });
        (self.resumes, open.heard_ns, open.bytes) = (Some(self.watch.id), turn.now_ns, bytes);
        open.position = next - 1;
        if is_news {
            open.delivered_ns = turn.now_ns;
            self.note_keys(&entry);
        }
        turn.record(entry);
        is_news
    }
}

fn to_entry(notification: Notification, every_change: bool) -> Entry {
    let change = |WatchEvent { key, value, revision, .. }| KeyChange { key, value, revision };
    match (notification, every_change) {
        (Notification::Event(event), true) => Entry::Event(change(event)),
        (Notification::State(revision, keys), false) => {
            Entry::State { revision, keys: keys.into_iter().map(change).collect() }
        }
        (Notification::Progress(revision), true) => Entry::Progress { revision },
        (Notification::Unusable(error), _) => Entry::Unusable { error },
        (_, true) => Entry::Unusable {
            error: "it is a state, but the target declares that it delivers every change".into(),
        },
        (_, false) => Entry::Unusable {
            error: "it is not a state, but the target declares that it delivers only the latest"
                .into(),
        },
    }
}

fn next_revision(turn: &Turn<'_>) -> u64 {
    turn.shared.latest.values().max().map_or(1, |it| it.saturating_add(1))
}

impl Role for Watcher {
    fn act(&mut self, turn: &mut Turn<'_>) -> Instruction {
        if self.has_failed || turn.shared.finish.is_some_and(|it| self.is_done(turn, it)) {
            self.close(turn, Entry::Closed);
            return Instruction::Idle;
        }
        match (&self.open, turn.shared.finish) {
            // After lost packets, TCP may wait for minutes. Only a new connection shows whether the node is stuck.
            (Some(open), Some(finish))
                if turn.shared.may_lose_packets
                    && open.heard_ns <= finish.since_ns
                    && turn.now_ns > finish.since_ns + MARGIN_NS =>
            {
                self.close(turn, Entry::Closed)
            }
            (Some(open), None) if turn.now_ns > open.ends_ns => {
                self.close(turn, Entry::Closed);
                turn.move_on(&Next::Elsewhere);
                turn.caller.node = self.home.unwrap_or(turn.caller.node);
                if turn.one_in(2) {
                    self.watch.key.clear();
                }
            }
            _ => {}
        }
        self.poll(turn, WAIT_NS)
    }

    fn learn(&mut self, turn: &mut Turn<'_>, response: Result<Response, ClientError>) -> u64 {
        let mut has_news = false;
        match response {
            Ok(Response::Notified(all)) => {
                all.into_iter().for_each(|it| has_news |= self.receive(turn, it))
            }
            Ok(other) => self.close(
                turn,
                Entry::Unusable { error: format!("{other:?} is not the response to a watch") },
            ),
            Err(error) => {
                self.close(turn, Entry::Fail { error: error.reason });
                turn.move_on(&error.next);
            }
        }
        match &self.open {
            None => RETRY_PAUSE_NS,
            Some(_) if !has_news => IDLE_PAUSE_NS,
            Some(_) if turn.shared.finish.is_some() => 0,
            Some(open) => open.pause_ns,
        }
    }
}
