//! Mutants with a bug in watches or leases. Raft's invariants hold, so only those workloads expose them.

use whitewater_raft::Index;

use crate::coordination::{Batch, CoordinationRules, Event, Response};
use crate::kv::Kv;

/// A variant of the server with one deliberate bug in its watches or leases.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[non_exhaustive]
pub enum CoordinationMutant {
    CurrentValue,
    RepeatsEvent,
    CompactsDelete,
    SkipsCompacted,
    FutureStartsNow,
    ProgressAhead,
    HoldsLastEvent,
    LocalRenewal,
    TokenReused,
    LocalExpiry,
    TimerLost,
}

pub(super) struct Spec {
    pub(super) mutant: CoordinationMutant,
    pub(super) name: &'static str,
    check: &'static str,
    pub(super) broken: &'static str,
}

/// In the order of the variants.
pub(super) static SPECS: [Spec; 11] = [
    Spec {
        mutant: CoordinationMutant::CurrentValue,
        name: "watch-current-value",
        check: "watch-events",
        broken: "an old event carries the key's current value",
    },
    Spec {
        mutant: CoordinationMutant::RepeatsEvent,
        name: "watch-repeats-event",
        check: "watch-order",
        broken: "a watcher that is far behind gets the last event of a batch twice",
    },
    Spec {
        mutant: CoordinationMutant::CompactsDelete,
        name: "watch-compacts-delete",
        check: "watch-complete",
        broken: "a compaction also discards a delete at its own revision",
    },
    Spec {
        mutant: CoordinationMutant::SkipsCompacted,
        name: "watch-skips-compacted",
        check: "watch-complete",
        broken: "a watch skips compacted events without reporting it",
    },
    Spec {
        mutant: CoordinationMutant::FutureStartsNow,
        name: "watch-future-starts-now",
        check: "watch-resume",
        broken: "a watch from a revision that the node does not have yet starts at once",
    },
    Spec {
        mutant: CoordinationMutant::ProgressAhead,
        name: "watch-progress-ahead",
        check: "watch-progress",
        broken: "progress is the node's revision, even for a watcher that is behind",
    },
    Spec {
        mutant: CoordinationMutant::HoldsLastEvent,
        name: "watch-holds-last-event",
        check: "watch-catch-up",
        broken: "an event is only sent once there is another one after it",
    },
    Spec {
        mutant: CoordinationMutant::LocalRenewal,
        name: "lease-local-renewal",
        check: "lease-exclusion",
        broken: "a renewal only restarts the leader's timer, so the next leader ends the lease early",
    },
    Spec {
        mutant: CoordinationMutant::TokenReused,
        name: "lease-token-reused",
        check: "lease-fencing",
        broken: "a client that takes over an expired lease gets its token",
    },
    Spec {
        mutant: CoordinationMutant::LocalExpiry,
        name: "lease-local-expiry",
        check: "lease-expiry",
        broken: "the leader reports an expiry without writing it to the log",
    },
    Spec {
        mutant: CoordinationMutant::TimerLost,
        name: "lease-timer-lost",
        check: "lease-release",
        broken: "a new leader never ends the leases that it inherits",
    },
];

impl CoordinationMutant {
    pub(super) fn spec(self) -> &'static Spec {
        &SPECS[self as usize]
    }

    /// The check that finds it.
    pub fn check(self) -> &'static str {
        self.spec().check
    }

    /// The workload that exposes it.
    pub fn workload(self) -> &'static str {
        self.check().split('-').next().unwrap_or_default()
    }
}

impl CoordinationRules for CoordinationMutant {
    fn start(&self, from: Index, oldest: Index, applied: Index) -> Index {
        match self {
            Self::SkipsCompacted => from.max(oldest),
            Self::FutureStartsNow => from.min(applied + 1),
            _ => from,
        }
    }

    fn keeps(&self, event: &Event, compaction: Index) -> bool {
        event.revision
            >= compaction + u64::from(*self == Self::CompactsDelete && event.value.is_none())
    }

    fn finish(&self, batch: &mut Batch, applied: Index, kv: &Kv) {
        match self {
            Self::CurrentValue => {
                batch.events.iter_mut().for_each(|it| it.value = kv.get(&it.key).cloned())
            }
            Self::RepeatsEvent if batch.progress < applied => {
                batch.events.extend(batch.events.last().cloned())
            }
            Self::ProgressAhead => batch.progress = applied,
            Self::HoldsLastEvent => {
                batch.progress = batch.events.pop().map_or(batch.progress, |it| it.revision - 1)
            }
            _ => {}
        }
    }

    fn token(&self, index: Index, expired: Option<u64>) -> u64 {
        expired.filter(|_| *self == Self::TokenReused).unwrap_or(index)
    }

    fn expires_inherited(&self) -> bool {
        *self != Self::TimerLost
    }

    fn renew_locally(&self, is_expired: bool) -> Option<Response> {
        match (self, is_expired) {
            (Self::LocalRenewal, false) => Some(Response::Done),
            (Self::LocalExpiry, true) => Some(Response::Refused),
            _ => None,
        }
    }
}
