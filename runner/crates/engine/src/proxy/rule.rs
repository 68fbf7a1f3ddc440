//! Applies a rule to the traffic from one endpoint to another, and counts its effects.

use std::io;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;
use whitewater_processes::monotonic_ns;
use whitewater_schedule::cluster::{Rule, TrafficCounters};
use whitewater_schedule::rng::SeededRng;

use super::bypass::Bypass;
use super::half_close::Places;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Now,
    Lost,
    Late(Instant),
    /// The message waits until the rule changes.
    Held,
    /// The message is delivered now, and again at this time.
    Twice(Instant),
}

/// The maximum delay of a duplicate. It is long enough for later messages to arrive first.
const AGAIN_WITHIN: Duration = Duration::from_millis(50);

/// Decides when the data of one connection or direction is delivered.
#[derive(Debug)]
pub(crate) struct Schedule {
    last_due: Instant,
    /// The time at which all earlier data will have passed the bandwidth limit.
    free: Instant,
    rng: SeededRng,
}

impl Schedule {
    pub(crate) fn new(now: Instant, rng: SeededRng) -> Self {
        Self { last_due: now, free: now, rng }
    }

    /// The time at which `length` bytes of a stream that arrived now are due. They never overtake
    /// earlier data.
    pub(crate) fn due(&mut self, rule: Rule, now: Instant, length: usize) -> Instant {
        self.last_due = self.last_due.max(self.due_alone(rule, now, length));
        self.last_due
    }

    /// Forgets the queue at the bandwidth limit. Returns whether there was one.
    pub(super) fn drain(&mut self, now: Instant) -> bool {
        let has_queue = self.free > now;
        if has_queue {
            (self.free, self.last_due) = (now, now);
        }
        has_queue
    }

    /// Whether the queue at the bandwidth limit takes longer than `wait` to drain.
    pub(crate) fn is_behind(&self, now: Instant, wait: Duration) -> bool {
        self.free > now + wait
    }

    /// Decides the fate of a message that arrived now. Each message is delayed separately, so later
    /// ones may overtake it.
    pub(crate) fn fate(&mut self, rule: Rule, now: Instant, length: usize) -> Fate {
        match rule {
            Rule::Pass | Rule::Stall { .. } => Fate::Now,
            Rule::Hold => Fate::Held,
            Rule::Block | Rule::Reset => Fate::Lost,
            Rule::Slow { .. } => Fate::Late(self.due_alone(rule, now, length)),
            Rule::Unreliable { lost_percent, doubled_percent } => {
                let (lost, doubled) = (u64::from(lost_percent), u64::from(doubled_percent));
                match self.rng.below(100) {
                    drawn if drawn < lost => Fate::Lost,
                    drawn if drawn < lost + doubled => {
                        let after = self.rng.between(1, AGAIN_WITHIN.as_micros() as u64);
                        Fate::Twice(now + Duration::from_micros(after))
                    }
                    _ => Fate::Now,
                }
            }
        }
    }

    fn due_alone(&mut self, rule: Rule, now: Instant, length: usize) -> Instant {
        match rule {
            Rule::Pass
            | Rule::Block
            | Rule::Hold
            | Rule::Stall { .. }
            | Rule::Reset
            | Rule::Unreliable { .. } => now,
            Rule::Slow { delay, jitter, bytes_per_s } => {
                if let Some(bytes_per_s) = bytes_per_s {
                    let seconds = length as f64 / bytes_per_s.max(1) as f64;
                    self.free = self.free.max(now) + Duration::from_secs_f64(seconds);
                }
                let extra = self.rng.between(0, jitter.as_micros() as u64);
                self.free.max(now) + delay + Duration::from_micros(extra)
            }
        }
    }
}

/// The rule and the counters for traffic from one endpoint to another, on any connection.
///
/// A writer only passes bytes to the kernel while it holds `rule.borrow()`, and changing the rule
/// waits for all such borrows. After [`Direction::set`] returns, no byte can pass in violation of
/// the new rule.
#[derive(Debug, Default)]
pub struct Direction {
    pub(super) rule: watch::Sender<Rule>,
    lock_counters: Mutex<TrafficCounters>,
    /// The latency of the link without any fault.
    latency: OnceLock<Rule>,
    pub(super) bypass: Bypass,
    pub(super) abandoned: Places,
}

impl Direction {
    /// Activates a rule. Once this returns, no traffic that the rule forbids can pass.
    pub fn set(&self, rule: Rule) {
        let rule = rule.and(self.healthy());
        if self.rule.send_replace(rule) != rule {
            self.bypass.end();
        }
    }

    /// The rule while there is no fault.
    pub(super) fn healthy(&self) -> Rule {
        self.latency.get().copied().unwrap_or_default()
    }

    /// Delays all traffic from now on, in addition to any fault.
    pub(super) fn add_latency(&self, delay: Duration) {
        self.latency.get_or_init(|| Rule::delayed(delay, Duration::ZERO));
        self.set(self.current());
    }

    pub fn current(&self) -> Rule {
        *self.rule.borrow()
    }

    pub fn counters(&self) -> TrafficCounters {
        let counters = *self.lock_counters();
        TrafficCounters { passed: counters.passed + self.bypass.passed(), ..counters }
    }

    fn lock_counters(&self) -> MutexGuard<'_, TrafficCounters> {
        self.lock_counters.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn count(&self, change: impl FnOnce(&mut TrafficCounters)) {
        let mut touched = self.lock_counters();
        change(&mut touched);
        touched.last_ns = monotonic_ns();
    }

    /// Delivers a message by calling `hand_over` while the rule cannot change, and counts it if
    /// that succeeds.
    ///
    /// # Errors
    /// Returns the rule if it stops the message. The caller has to count the loss.
    pub(super) fn pass<T>(
        &self,
        bytes: usize,
        hand_over: impl FnOnce() -> io::Result<T>,
    ) -> Result<io::Result<T>, Rule> {
        let look = self.rule.borrow();
        if matches!(*look, Rule::Block | Rule::Hold | Rule::Reset) {
            return Err(*look);
        }
        let handed = hand_over();
        if handed.is_ok() {
            self.count_passed(bytes);
        }
        Ok(handed)
    }

    /// Counts a message that this rule dropped.
    pub(super) fn count_lost(&self, rule: Rule, bytes: usize) {
        self.count(|it| {
            it.blocked += bytes as u64;
            it.reset += u64::from(rule == Rule::Reset);
        });
    }

    /// Takes over the counts of another host's firewall, which holds traffic by dropping it. They are read too
    /// rarely to show bursts, so it only counts whether anything has passed.
    pub(crate) fn set_totals(&self, dropped: u64, has_passed: bool) {
        self.lock_counters().passed = has_passed.into();
        if dropped > self.counters().blocked {
            self.count(|it| (it.blocked, it.held) = (dropped, dropped));
        }
    }

    pub(super) fn count_passed(&self, bytes: usize) {
        self.lock_counters().passed += bytes as u64;
    }

    /// Waits until the rule satisfies a condition.
    pub(super) async fn wait_for_rule(&self, is_such: impl Fn(Rule) -> bool) {
        // `self` owns the sender, so the wait cannot fail.
        let _ = self.rule.subscribe().wait_for(|rule| is_such(*rule)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn schedule(now: Instant) -> Schedule {
        Schedule::new(now, SeededRng::new(1, 0))
    }

    #[tokio::test]
    async fn jitter_never_reorders_a_stream() {
        let now = Instant::now();
        let rule = Rule::delayed(Duration::from_millis(20), Duration::from_millis(30));
        let mut schedule = schedule(now);
        let due: Vec<Instant> = (0..100).map(|_| schedule.due(rule, now, 10)).collect();
        assert!(due.is_sorted());
        assert!(due[0] >= now + Duration::from_millis(20));
        assert!(due[99] <= now + Duration::from_millis(50));
    }

    #[tokio::test]
    async fn an_unreliable_rule_drops_and_duplicates_messages_but_not_streams() {
        let now = Instant::now();
        let rule = Rule::Unreliable { lost_percent: 20, doubled_percent: 10 };
        let mut schedule = schedule(now);
        let fates: Vec<Fate> = (0..1_000).map(|_| schedule.fate(rule, now, 10)).collect();
        let lost = fates.iter().filter(|fate| **fate == Fate::Lost).count();
        let twice = fates.iter().filter(|fate| matches!(fate, Fate::Twice(at) if *at > now));
        let twice = twice.count();
        assert!((150..250).contains(&lost) && (60..140).contains(&twice), "{lost} {twice}");
        assert_eq!(schedule.due(rule, now, 10), now);
        assert_eq!(rule.and(Rule::Block), Rule::Block);
        assert_eq!(Rule::throttled(7).and(rule), rule);
    }

    #[tokio::test]
    async fn jitter_reorders_messages() {
        let now = Instant::now();
        let rule = Rule::delayed(Duration::from_millis(20), Duration::from_millis(30));
        let mut schedule = schedule(now);
        let due: Vec<Instant> = (0..100)
            .map(|_| match schedule.fate(rule, now, 10) {
                Fate::Late(due) => due,
                other => panic!("{other:?}"),
            })
            .collect();
        assert!(!due.is_sorted());
        assert!(due.iter().all(|due| *due >= now + Duration::from_millis(20)));
        assert_eq!(schedule.fate(Rule::Pass, now, 10), Fate::Now);
        assert_eq!(schedule.fate(Rule::Block, now, 10), Fate::Lost);
        assert_eq!(schedule.fate(Rule::Reset, now, 10), Fate::Lost);
    }

    #[tokio::test]
    async fn a_rate_spreads_pieces_by_their_length() {
        let now = Instant::now();
        let rule = Rule::throttled(1_000_000);
        let mut schedule = schedule(now);
        schedule.due(rule, now, 500_000);
        assert_eq!(schedule.due(rule, now, 500_000), now + Duration::from_secs(1));
    }

    #[tokio::test]
    async fn two_slow_rules_act_in_series() {
        let now = Instant::now();
        let late = Rule::delayed(Duration::from_millis(20), Duration::ZERO);
        let both = late.and(Rule::throttled(1_000_000)).and(Rule::throttled(2_000_000)).and(late);
        let mut schedule = schedule(now);
        let wait = |seconds: f64| now + Duration::from_secs_f64(seconds);
        assert_eq!(schedule.due(both, now, 500_000), wait(0.54));
        assert_eq!(schedule.due(both, now, 500_000), wait(1.04));
        assert_eq!(both.and(Rule::Pass), both);
        assert_eq!(both.and(Rule::Reset), Rule::Reset);
        assert_eq!(Rule::Block.and(Rule::Reset), Rule::Block);
    }
}
