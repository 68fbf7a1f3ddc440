//! A client that competes for a lock. It renews its lease a few times, and then releases it, abandons it, or stalls and
//! tries to renew or release it late.

use std::time::Duration;

use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::internal::coordination::{Entry, TTL_FACTOR_MAX};
use whitewater_target::coordination::{Grant, Lease, Request, Response};
use whitewater_target::{ClientError, Next};

use super::Role;
use super::caller::{RETRY_PAUSE_NS, Turn};
use super::shared::{Finish, MARGIN_NS};
use crate::clients::Instruction;

/// Many servers restart all timers at each election, so an abandoned lock can stay held for as long as the faults last.
/// With this many locks, holders still find a free one.
const LOCKS: u64 = 48;
const RENEWALS_MAX: u64 = 12;
/// The pause between two requests for a lock.
const CONTEND_PAUSE_NS: (u64, u64) = (20 * MILLISECOND, 200 * MILLISECOND);
/// How often a lease is renewed after it was reported as expired.
const PROBES: u32 = 5;
/// Clients wait as if no longer time to live had been granted, so that a run ends in a known time.
const TTL_MAX: Duration = Duration::from_secs(120);

/// How a client chooses its locks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rivalry {
    /// It takes any lock, and shows it to the rivals.
    Contested,
    /// It takes any lock, and hides it. Usually nothing but the server's timer then ends the lease.
    Alone,
    /// It asks for the locks that others hold.
    Rival,
}

#[derive(Clone, Copy, Debug)]
enum State {
    Contending,
    Holding {
        renewals_left: u64,
    },
    Releasing,
    /// It releases a lease that has probably expired, as a `finally` block does after a stall.
    ReleasingLate,
    /// It asks for the same lock again. If the late release has freed another client's lease, that makes two holders.
    Retaking,
    /// It renews a lease from after the last fault once, to show that renewals still work.
    Confirming,
    Expired {
        probes_left: u32,
    },
}

#[derive(Debug)]
pub(super) struct Holder {
    rivalry: Rivalry,
    lock: u64,
    lease: Lease,
    /// The time to live that the server last granted.
    ttl_ns: u64,
    /// The call that acquired the lease.
    acquire: u64,
    state: State,
    due_ns: u64,
    /// Whether the latest request was sent after the last fault.
    is_final: bool,
    /// The latest lease that it has stopped using without a release, and the call that acquired it.
    abandoned: Option<(u64, Lease)>,
    /// Whether it has seen that every lock was taken over after the last fault.
    is_ending: bool,
}

impl Holder {
    pub(super) fn new(rivalry: Rivalry, ttl_ms: u32) -> Self {
        let mut lease = Lease::default();
        lease.ttl = Duration::from_millis(ttl_ms.into());
        Self {
            rivalry,
            lock: 0,
            lease,
            ttl_ns: u64::from(ttl_ms) * MILLISECOND,
            acquire: 0,
            state: State::Contending,
            due_ns: 0,
            is_final: false,
            abandoned: None,
            is_ending: false,
        }
    }

    fn choose_lock(&mut self, turn: &mut Turn<'_>) {
        let race = turn.caller.race.take();
        let wanted: Vec<u64> = match self.rivalry {
            _ if self.is_final => turn.shared.unfreed.iter().copied().collect(),
            _ if let Some(number) = race => vec![1 + number % LOCKS],
            Rivalry::Rival => turn.shared.contested.values().copied().collect(),
            Rivalry::Contested | Rivalry::Alone => Vec::new(),
        };
        self.lock = if wanted.is_empty() { turn.between(1, LOCKS) } else { turn.pick(&wanted) };
        self.lease.key = format!("lease-{}", self.lock);
        turn.shared.unfreed.insert(self.lock);
    }

    /// The next state of a valid lease, and the pause before it.
    fn hold(&self, turn: &mut Turn<'_>, renewals_left: u64) -> (State, u64) {
        let usual_ns = turn.between(self.ttl_ns / 10, self.ttl_ns / 2);
        let stall_ns = turn.between(self.ttl_ns * 3 / 4, self.ttl_ns * TTL_FACTOR_MAX + usual_ns);
        match (renewals_left, turn.between(1, 6)) {
            (1.., _) => (State::Holding { renewals_left: renewals_left - 1 }, usual_ns),
            (0, 1) => (State::Releasing, usual_ns),
            (0, 2) => (State::Contending, usual_ns),
            (0, 3) => (State::ReleasingLate, stall_ns + self.ttl_ns / 2),
            // This renewal races with the expiry, which a server may have decided but not yet committed.
            (0, 4) => (
                State::Holding { renewals_left: 1 },
                turn.between(self.ttl_ns, self.ttl_ns + self.ttl_ns / 20),
            ),
            (0, _) => (State::Holding { renewals_left: 0 }, stall_ns),
        }
    }

    /// Goes on to `state`, and remembers a lease that is given up by that.
    fn enter(&mut self, state: State) {
        if matches!(
            (self.state, state),
            (State::Holding { .. } | State::Expired { .. }, State::Contending)
        ) {
            self.abandoned = Some((self.acquire, self.lease.clone()));
        }
        self.state = state;
    }

    /// Chooses the next request after the last fault. Returns false if there is none.
    fn wind_down(&mut self, turn: &Turn<'_>, finish: Finish) -> bool {
        if matches!(self.state, State::Confirming) {
            return true;
        }
        if self.is_ending {
            return matches!(self.state, State::Expired { .. });
        }
        // Every lease is abandoned, so that only its expiry can free the lock.
        self.enter(State::Contending);
        if !std::mem::replace(&mut self.is_final, true) {
            self.due_ns = 0;
        }
        if !turn.shared.unfreed.is_empty() {
            let end_ns =
                finish.since_ns + turn.shared.lock_life_ns() + finish.within_ns + MARGIN_NS;
            return turn.now_ns <= end_ns && !turn.is_hopeless();
        }
        // A stall may never outlast a server that keeps its leases for long. But now each old lease has certainly ended.
        let Some(abandoned) = self.abandoned.take() else { return false };
        (self.acquire, self.lease) = abandoned;
        (self.state, self.is_ending) = (State::Expired { probes_left: PROBES }, true);
        true
    }
}

impl Role for Holder {
    fn act(&mut self, turn: &mut Turn<'_>) -> Instruction {
        if turn.shared.finish.is_some_and(|it| !self.wind_down(turn, it)) {
            return Instruction::Idle;
        }
        if turn.now_ns < self.due_ns {
            return turn.wait((self.due_ns - turn.now_ns).min(MARGIN_NS / 10));
        }
        let lease = self.acquire;
        match self.state {
            State::Contending | State::Retaking => {
                if let State::Contending = std::mem::replace(&mut self.state, State::Contending) {
                    self.choose_lock(turn);
                }
                self.acquire = turn.shared.calls + 1;
                (self.lease.holder, self.lease.id) =
                    (format!("holder-{}", self.acquire), String::new());
                let entry = Entry::Acquire {
                    key: self.lease.key.clone(),
                    ttl_ms: self.lease.ttl.as_millis() as u64,
                };
                turn.call(entry, Request::Acquire(self.lease.clone()))
            }
            State::Holding { .. } | State::Confirming | State::Expired { .. } => {
                turn.call(Entry::Renew { lease }, Request::Renew(self.lease.clone()))
            }
            State::Releasing | State::ReleasingLate => {
                turn.call(Entry::Release { lease }, Request::Release(self.lease.clone()))
            }
        }
    }

    fn learn(&mut self, turn: &mut Turn<'_>, response: Result<Response, ClientError>) -> u64 {
        let response = turn.complete(response);
        if response.is_some() && matches!(self.state, State::Expired { .. }) {
            turn.move_on(&Next::Elsewhere);
        }
        if let Some(Response::Granted(Grant { ttl: Some(ttl), .. }) | Response::Renewed(ttl)) =
            response
        {
            self.ttl_ns = ttl.min(TTL_MAX).as_nanos() as u64;
            turn.shared.longest_ttl_ns = self.ttl_ns.max(turn.shared.longest_ttl_ns);
        }
        let (state, pause_ns) = match (self.state, response) {
            (State::Contending, Some(Response::Granted(grant))) => {
                self.lease.id = grant.id;
                if self.is_final {
                    turn.shared.unfreed.remove(&self.lock);
                    self.state = State::Confirming;
                    return 0;
                }
                self.state = State::Holding { renewals_left: 0 };
                if self.rivalry == Rivalry::Contested {
                    turn.shared.contested.insert(turn.caller.number, self.lock);
                }
                let renewals = if self.rivalry == Rivalry::Rival || turn.one_in(2) {
                    0
                } else {
                    turn.between(1, RENEWALS_MAX)
                };
                self.hold(turn, renewals)
            }
            (State::Holding { renewals_left }, Some(Response::Done(_) | Response::Renewed(_))) => {
                self.hold(turn, renewals_left)
            }
            (State::Holding { .. }, Some(_)) => {
                (State::Expired { probes_left: PROBES }, MILLISECOND)
            }
            (State::Expired { probes_left: left @ 2.. }, _) => {
                (State::Expired { probes_left: left - 1 }, RETRY_PAUSE_NS)
            }
            (State::Expired { .. }, _) if turn.one_in(2) => (State::ReleasingLate, RETRY_PAUSE_NS),
            (State::Confirming, _) => (State::Contending, 0),
            (State::ReleasingLate, _) => (State::Retaking, 0),
            (state @ (State::Holding { .. } | State::Contending), None) => (state, RETRY_PAUSE_NS),
            _ => (State::Contending, turn.pause_or_race(CONTEND_PAUSE_NS.0, CONTEND_PAUSE_NS.1)),
        };
        self.enter(state);
        self.due_ns = turn.now_ns + pause_ns;
        0
    }
}
