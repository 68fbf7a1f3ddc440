//! What the clients of watches and leases know about each other, and how they end.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::internal::coordination::{
    DURING_FAULTS_MAX, Entry, FAILURES_UNTIL_BROKEN, Record, TTL_FACTOR_MAX,
};
use whitewater_target::coordination::Support;

use crate::history::HistoryWriter;

/// The watched keys. Each of the last two starts with another key, which a watch of that key must not match.
pub(super) const KEYS: [&str; 6] =
    ["watch-a1", "watch-a2", "watch-b1", "watch-b2", "watch-a11", "watch-b21"];
/// A client waits this much longer than a time bound, so that its last request proves the excess.
pub(super) const MARGIN_NS: u64 = 2_000 * MILLISECOND;

#[derive(Clone, Debug, Default)]
pub struct Coordination {
    pub(super) support: Support,
    pub(super) has_started: bool,
    /// Whether faults drop packets. Otherwise each connection continues or is reset when a fault ends.
    pub may_lose_packets: bool,
    /// The clients that have not finished.
    pub(super) active: BTreeSet<u32>,
    /// The writers among them.
    pub(super) writers: BTreeSet<u32>,
    pub(super) calls: u64,
    pub(super) writes: u64,
    /// The revisions of the latest acknowledged writes, oldest first.
    pub(super) recent: VecDeque<u64>,
    /// The highest acknowledged revision of each key.
    pub(super) latest: BTreeMap<&'static str, u64>,
    /// When the last write ended.
    pub(super) written_ns: u64,
    /// The revision of the latest compaction that was requested.
    pub(super) compaction: u64,
    pub(super) finish: Option<Finish>,
    /// The latest lock of each holder that has rivals.
    pub(super) contested: BTreeMap<u32, u64>,
    /// The locks that have been requested, but not acquired after the last fault.
    pub(super) unfreed: BTreeSet<u64>,
    /// The longest time to live that was requested or granted.
    pub(super) longest_ttl_ns: u64,
    /// How each kind of request has fared, by its name.
    pub(super) requests: BTreeMap<&'static str, RequestTally>,
    /// Counted from the start of the fault phase.
    pub(super) successes: Successes,
    /// The clients whose long polls have not finished, and the change that each waits for.
    pub(super) sleepers: BTreeMap<u32, Option<Wakeup>>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct RequestTally {
    pub(super) successes: u64,
    /// Refusals and redirects are not counted.
    pub(super) errors: usize,
}

impl RequestTally {
    pub(super) fn is_broken(&self) -> bool {
        self.successes == 0 && self.errors >= FAILURES_UNTIL_BROKEN
    }
}

/// The successes of which a pass needs a minimum.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Successes {
    writes: u64,
    deliveries: u64,
    grants: u64,
}

impl Successes {
    pub(super) fn count(&mut self, request: &str, response: &Entry) {
        match (request, response) {
            ("put" | "delete", Entry::Ok { .. }) => self.writes += 1,
            ("acquire" | "renew", Entry::Ok { .. }) => self.grants += 1,
            (_, Entry::Event(_) | Entry::State { .. }) => self.deliveries += 1,
            _ => {}
        }
    }
}

/// A write that is to end a long poll.
#[derive(Clone, Copy, Debug)]
pub(super) struct Wakeup {
    /// The end of the key, after the sleeper's prefix.
    pub(super) suffix: char,
    pub(super) is_delete: bool,
    pub(super) due_ns: u64,
    /// When it was acknowledged, and with which revision.
    pub(super) done: Option<(u64, Option<u64>)>,
}

/// The period after the last fault, in which watchers catch up and abandoned locks are taken over.
#[derive(Clone, Copy, Debug)]
pub(super) struct Finish {
    pub(super) since_ns: u64,
    /// How long the cluster may take to recover.
    pub(super) within_ns: u64,
}

impl Coordination {
    pub fn new(support: Support) -> Self {
        let longest_ttl_ns = u64::from(support.lease_ttl_ms.unwrap_or(0)) * MILLISECOND;
        Self { support, longest_ttl_ns, ..Self::default() }
    }

    /// How long a healthy server may keep an abandoned lock.
    pub(super) fn lock_life_ns(&self) -> u64 {
        TTL_FACTOR_MAX * self.longest_ttl_ns
            + u64::from(self.support.lock_delay_ms.unwrap_or(0)) * MILLISECOND
    }

    /// A request that the workload depends on, and that has only had errors. Also says whether they
    /// are enough to prevent a pass.
    pub(crate) fn failing_request(&self) -> Option<(&'static str, bool)> {
        ["put", "watch", "watch_prefix", "acquire"].into_iter().find_map(|name| {
            let tally = self.requests.get(name).filter(|it| it.successes == 0 && it.errors > 0)?;
            Some((name, tally.is_broken()))
        })
    }

    pub(crate) fn begin_faults(&mut self) {
        self.successes = Successes::default();
    }

    /// Whether a longer fault phase would help. `planned` is the minimum of the ordinary workload.
    pub(crate) fn lacks_successes(&self, planned: u64) -> bool {
        let Successes { writes, deliveries, grants } = self.successes;
        let least = planned.min(DURING_FAULTS_MAX);
        let sends = |request| self.requests.contains_key(request);
        let is_short =
            sends("put") && writes.min(deliveries) < least || sends("acquire") && grants < least;
        is_short && !self.requests.values().any(RequestTally::is_broken)
    }

    pub fn is_active(&self) -> bool {
        !self.active.is_empty()
    }

    /// Starts the last period, and returns the time by which the clients should have finished.
    pub fn finish(&mut self, now_ns: u64, within_ms: u64, history: &mut impl HistoryWriter) -> u64 {
        history.coordination(Record::new(0, Entry::Healed { within_ms }));
        let within_ns = within_ms * MILLISECOND;
        self.finish = Some(Finish { since_ns: now_ns, within_ns });
        now_ns + 2 * (within_ns + 2 * MARGIN_NS) + self.lock_life_ns()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fault_phase_waits_for_deliveries_unless_watching_is_broken() {
        let mut shared = Coordination::default();
        assert!(!shared.lacks_successes(1), "the run has no watches");
        shared.requests.insert("put", RequestTally { successes: 1, errors: 0 });
        shared.successes.writes = 1;
        assert!(shared.lacks_successes(1));
        shared.successes.count("watch", &Entry::State { revision: 1, keys: Vec::new() });
        assert!(!shared.lacks_successes(1));
        shared.begin_faults();
        assert!(shared.lacks_successes(1));
        shared
            .requests
            .insert("watch", RequestTally { successes: 0, errors: FAILURES_UNTIL_BROKEN });
        assert_eq!(shared.failing_request(), Some(("watch", true)));
        assert!(!shared.lacks_successes(1));
    }
}
