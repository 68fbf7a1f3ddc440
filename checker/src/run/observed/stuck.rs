//! Detects stuck keys: keys that can be read but no longer written, while other keys can be
//! written.
//!
//! A typical cause is a transaction or lock that outlives its owner. Two conditions rule out a slow
//! recovery and chance. First, a failed write only counts if a read of the same key succeeded at
//! about the same time, which shows that the key's server is up. Second, there must be too many
//! such failures for the failure rate of other keys to explain them.

use std::collections::HashSet;
use std::ops::Range;

use whitewater_history::analysis::{CheckState, Finding};
use whitewater_history::history::{Function, History, Operation, Outcome, Value};
use whitewater_history::internal::SharedSort;
use whitewater_history::internal::{grouped, seconds};

use crate::recording::bounds::{UNDECIDED_CHANCE, VIOLATION_CHANCE};

/// A read within this time of a write attempt counts as simultaneous.
const BESIDE_NS: u64 = 1_000_000_000;
/// When final writes are repeated, the reads wait for the failing writes. Two reads can be two timeouts apart.
const ROUND_MAX_NS: u64 = 7_000_000_000;
/// Most abandoned locks expire within this time.
pub const LOCK_EXPIRY_NS: u64 = 15_000_000_000;
/// The minimum number of failed writes after the last fault was healed.
const LATE_MIN: usize = 3;
/// The maximum number of further keys that a finding lists.
const NAMED_MAX: usize = 5;

/// The state and finding for keys that are stuck at the end of the history, if there are any.
/// `healed_ns` is when the last fault was healed.
pub(super) fn stuck(history: &History, healed_ns: u64) -> Option<(CheckState, Finding)> {
    let outage_ns = last_outage(history, healed_ns);
    let all =
        (0..history.keys() as u32).filter_map(|key| Stuck::of(history, key, healed_ns, &outage_ns));
    let mut keys: Vec<Stuck> = all.collect();
    // The baseline failure rate must exclude the suspect keys.
    let suspects: HashSet<u32> = keys.iter().map(|it| it.key).collect();
    let others = Others::of(history, &suspects);
    let count = history.keys() as f64;
    for key in &mut keys {
        key.tries_ns.retain(|at_ns| others.were_served(*at_ns, key.span_ns.0));
        key.chance = count * others.all_fail(&key.tries_ns);
    }
    keys.retain(|it| it.chance < UNDECIDED_CHANCE);
    keys.order_by_key(|it| std::cmp::Reverse(it.served_ns));
    let first = keys.first()?;
    let finding = first.finding(history, &keys[1..]);
    // Keep the keys that were stuck for longer than a lock lives. Each of them makes chance a less
    // likely explanation.
    let lasting = keys.iter().take_while(|it| it.served_ns >= LOCK_EXPIRY_NS);
    let chance = lasting.map(|it| it.chance).reduce(|all, one| all * one);
    if chance.is_some_and(|chance| chance < VIOLATION_CHANCE) {
        return Some((CheckState::Broken, finding));
    }
    let doubt = match chance {
        Some(chance) => format!(
            "Writes to other keys failed too, so this would happen by chance in 1 of {} runs. A \
             violation requires 1 in {} or less",
            grouped((1.0 / chance) as u64),
            grouped((1.0 / VIOLATION_CHANCE) as u64)
        ),
        None => format!(
            "Reads were served for only {} of that time, and a lock may take {} to expire",
            seconds(first.served_ns),
            seconds(LOCK_EXPIRY_NS)
        ),
    };
    let explanation = format!("{} {doubt}.", finding.explanation);
    let headline = "Some keys could not be written at the end of the run.".to_owned();
    Some((CheckState::Undecided, Finding { headline, explanation, ..finding }))
}

/// The time around the last heal in which no write succeeded. A server can answer polls before it takes writes.
fn last_outage(history: &History, healed_ns: u64) -> Range<u64> {
    let served = || {
        let acknowledged = writes(history.operations.iter()).filter(|it| it.outcome == Outcome::Ok);
        acknowledged.map(|it| it.invoked_at_ns)
    };
    let from_ns = served().filter(|at_ns| *at_ns < healed_ns).max().unwrap_or(0);
    from_ns..served().filter(|at_ns| *at_ns >= healed_ns).min().unwrap_or(healed_ns)
}

/// A key whose last writes all failed.
struct Stuck {
    key: u32,
    /// The invocation times of the first and last of these failed writes.
    span_ns: (u64, u64),
    /// The time within `span_ns` in which a lock could have expired: this key was being read, or
    /// other keys were while no client used this one.
    served_ns: u64,
    /// The invocation times of the failed writes that coincided with a successful read, and with a write to another key.
    tries_ns: Vec<u64>,
    /// The number of failed writes invoked after the last fault was healed.
    late: usize,
    /// The probability that all these writes fail on some key by chance, given the failure rate of
    /// healthy keys at the same times.
    chance: f64,
}

impl Stuck {
    fn of(history: &History, key: u32, healed_ns: u64, outage_ns: &Range<u64>) -> Option<Stuck> {
        let own = history.by_key().operations(key).iter();
        let own = own.map(|at| &history.operations[*at as usize]);
        // Fast path: on most keys the last write succeeded, so the reads do not matter.
        let last = writes(own.clone().rev()).find(|it| it.outcome != Outcome::Rejected)?;
        if last.outcome == Outcome::Ok {
            return None;
        }
        let reads: Vec<(u64, Value)> =
            own.clone().filter_map(|it| Some((it.invoked_at_ns, it.read_result()?))).collect();
        let has_failed = |it: &&Operation| match it.outcome {
            // A cas mismatch does not show whether the key can be written, and is filtered out
            // below.
            Outcome::Fail | Outcome::Rejected => true,
            Outcome::Info => {
                it.written().is_some_and(|own| reads.iter().all(|(_, seen)| *seen != own))
            }
            Outcome::Ok => false,
        };
        let mut served: Vec<u64> = reads.iter().map(|(at_ns, _)| *at_ns).collect();
        let is_served = |it: &&Operation| is_beside(it.invoked_at_ns, &served);
        let tail = writes(own.clone().rev()).take_while(has_failed);
        let mut tail: Vec<&Operation> = tail.filter(|it| it.outcome != Outcome::Rejected).collect();
        tail.reverse();
        let span_ns = (tail.first()?.invoked_at_ns, tail.last()?.invoked_at_ns);
        let late = tail.iter().filter(|it| it.invoked_at_ns >= healed_ns).count();
        // Failures during an outage of all keys say nothing about this one.
        let own_failures = tail.iter().filter(|it| !outage_ns.contains(&it.invoked_at_ns)).count();
        if late.min(own_failures) < LATE_MIN || span_ns.1 < outage_ns.end {
            return None;
        }
        let tries_ns = tail.into_iter().filter(is_served).map(|it| it.invoked_at_ns).collect();
        let invoked_ns: Vec<u64> = own.map(|it| it.invoked_at_ns).collect();
        let unasked = invoked_ns.windows(2).filter(|pair| pair[1] - pair[0] > 2 * BESIDE_NS);
        let others = unasked.flat_map(|pair| history.invoked_during((pair[0], pair[1])));
        served.extend(others.filter(|it| it.read_result().is_some()).map(|it| it.invoked_at_ns));
        served.sort_unstable();
        let is_between = |at_ns: &u64| (span_ns.0..=span_ns.1).contains(at_ns);
        served.retain(is_between);
        let gap_max_ns =
            |from_ns| if from_ns < outage_ns.end { 2 * BESIDE_NS } else { ROUND_MAX_NS };
        let is_up = |pair: &&[u64]| pair[1] - pair[0] <= gap_max_ns(pair[0]);
        let served_ns = served.windows(2).filter(is_up).map(|pair| pair[1] - pair[0]).sum();
        Some(Stuck { key, span_ns, served_ns, tries_ns, late, chance: 1.0 })
    }

    fn finding(&self, history: &History, more: &[Stuck]) -> Finding {
        let (name, (from_ns, to_ns)) = (history.key(self.key), self.span_ns);
        let others = match more.len() {
            0 => String::new(),
            count => {
                let named = more.iter().take(NAMED_MAX).map(|it| history.key(it.key));
                let dots = if count > NAMED_MAX { ", …" } else { "" };
                let named = named.collect::<Vec<_>>().join(", ");
                format!(" {} more keys are affected: {named}{dots}.", grouped(count as u64))
            }
        };
        let explanation = format!(
            "No write to key {name} succeeded in the last {} of the run. {} writes failed while \
             the key could be read and other keys could be written, and all {} writes after the \
             last fault was healed failed.{others}",
            seconds(to_ns - from_ns),
            grouped(self.tries_ns.len() as u64),
            grouped(self.late as u64),
        );
        Finding {
            key: Some(name.to_owned()),
            at_ns: Some(from_ns),
            until_ns: Some(to_ns),
            ..Finding::new("stuck-key", "Some keys can no longer be written.", explanation)
        }
    }
}

/// The outcomes of writes to healthy keys, in order of invocation.
struct Others {
    begun_ns: Vec<u64>,
    /// Prefix sums: element `i` is the number of answered writes among the first `i`.
    decided: Vec<u32>,
}

impl Others {
    fn of(history: &History, suspects: &HashSet<u32>) -> Others {
        let sound = writes(history.operations.iter()).filter(|it| !suspects.contains(&it.key));
        let mut all: Vec<(u64, bool)> =
            sound.map(|it| (it.invoked_at_ns, it.is_answered())).collect();
        all.sort_unstable();
        let counts = all.iter().scan(0, |count, (_, is_decided)| {
            *count += u32::from(*is_decided);
            Some(*count)
        });
        let decided = std::iter::once(0).chain(counts).collect();
        Others { begun_ns: all.into_iter().map(|(at_ns, _)| at_ns).collect(), decided }
    }

    /// Whether a write to a healthy key was answered near this time. One before `since_ns` says nothing about a later failure.
    fn were_served(&self, at_ns: u64, since_ns: u64) -> bool {
        let before = |at_ns: u64| self.decided[self.begun_ns.partition_point(|it| *it < at_ns)];
        before(at_ns + BESIDE_NS) > before(at_ns.saturating_sub(BESIDE_NS).max(since_ns))
    }

    /// The probability that writes at all these times fail, given the failure rate of healthy keys
    /// near each time.
    fn all_fail(&self, moments_ns: &[u64]) -> f64 {
        let failed = |from: usize, to: usize, one_more: f64| {
            let (all, decided) = ((to - from) as f64, self.decided[to] - self.decided[from]);
            (all - f64::from(decided) + one_more) / (all + 1.0)
        };
        let index = |at_ns: u64| self.begun_ns.partition_point(|it| *it < at_ns);
        let near = |at_ns: u64| (index(at_ns.saturating_sub(BESIDE_NS)), index(at_ns + BESIDE_NS));
        let (Some(first), Some(last)) = (moments_ns.first(), moments_ns.last()) else { return 1.0 };
        // Add one failure, so that no data means a failure rate of 1. The overall rate is then the
        // prior for each local rate, which has few samples.
        let usual = failed(near(*first).0, near(*last).1, 1.0);
        let at_moment = |at_ns: &u64| failed(near(*at_ns).0, near(*at_ns).1, usual);
        moments_ns.iter().map(at_moment).product()
    }
}

/// Whether any of the sorted `moments_ns` is within [`BESIDE_NS`] of `at_ns`.
fn is_beside(at_ns: u64, moments_ns: &[u64]) -> bool {
    let next = moments_ns.partition_point(|it| *it < at_ns);
    let near = moments_ns[next.saturating_sub(1)..].iter().take(2);
    near.into_iter().any(|it| it.abs_diff(at_ns) <= BESIDE_NS)
}

/// Whether an operation changes the state if it succeeds. That includes transactions and a user's
/// operations, unless they only read. A dequeue and the operations of a lock are excluded, because a
/// correct server may refuse them for any length of time.
pub(crate) fn is_write(operation: &Operation) -> bool {
    use Function::{Add, Append, Cas, Delete, Enqueue, Remove, Write};
    matches!(operation.function, Write | Cas | Delete | Append | Add | Remove | Enqueue)
}

/// When the last successful write before this time was invoked, or 0.
pub(super) fn last_write_ns(history: &History, before_ns: u64) -> u64 {
    let earlier = history.invoked_during((0, before_ns)).iter().rev();
    writes(earlier).find(|it| it.outcome == Outcome::Ok).map_or(0, |it| it.invoked_at_ns)
}

/// Keeps the operations that [write](is_write).
pub(super) fn writes<'a>(
    operations: impl Iterator<Item = &'a Operation>,
) -> impl Iterator<Item = &'a Operation> {
    operations.filter(|it| is_write(it))
}

#[cfg(test)]
mod tests {
    use whitewater_history::internal::written::Events;

    use super::*;

    const S: u64 = 1_000_000_000;

    /// Twice a second from 1 s to 30 s, clients read key `a`, write `b` and write `a`. Writes to
    /// `a` fail from `locked_s` on, and faults are healed at 28 s. `change` can replace or drop
    /// each operation.
    fn checked(
        locked_s: u64,
        change: impl Fn(&str, u64) -> Option<String>,
    ) -> Option<(CheckState, Finding)> {
        let mut events = Events::default();
        for half in 2..60_u64 {
            let tried = if half >= 2 * locked_s { "a write fail" } else { "a write ok" };
            for (index, own) in (0..).zip(["a read ok", "b write ok", tried]) {
                let Some(line) = change(own, half / 2) else { continue };
                let words: Vec<&str> = line.split(' ').collect();
                let [key, f, outcome] = words[..] else { panic!("{line}") };
                let value = if f == "read" { 0 } else { half };
                let at_ns = half * S / 2 + 2 * index;
                events.operation((at_ns, at_ns + 1), &format!("{f} {value} {outcome} n1 {key}"));
            }
        }
        stuck(&events.source().history, 28 * S)
    }

    fn same(line: &str, _: u64) -> Option<String> {
        Some(line.to_owned())
    }

    #[test]
    fn a_key_that_is_read_and_never_changed_again_is_stuck() {
        let (state, finding) = checked(12, same).unwrap();
        assert_eq!((state, finding.key.as_deref()), (CheckState::Broken, Some("a")));
        assert_eq!((finding.at_ns.unwrap() / S, finding.until_ns.unwrap() / S), (12, 29));
        assert_eq!(
            finding.explanation,
            "No write to key a succeeded in the last 17.5 s of the run. 36 writes failed while \
             the key could be read and other keys could be written, and all 4 writes after the \
             last fault was healed failed."
        );
        // A write with an unknown outcome counts as failed if no read ever returns its value.
        let unknown = |line: &str, _| Some(line.replace("fail", "info"));
        assert_eq!(checked(12, unknown).unwrap().0, CheckState::Broken);
    }

    #[test]
    fn a_key_is_not_stuck_for_failures_during_an_outage_of_all_keys() {
        let outage =
            |line: &str, at_s| (line != "b write ok" || at_s != 28).then(|| line.to_owned());
        assert_eq!(checked(28, outage), None);
        assert_eq!(checked(12, outage).unwrap().0, CheckState::Broken, "it had failed before");
    }

    /// Clients move on to new keys and return to this one at the end.
    #[test]
    fn time_without_requests_for_a_key_counts_towards_lock_expiry() {
        fn left(line: &str, at_s: u64, others: &str) -> Option<String> {
            match (line, at_s) {
                ("a read ok", 12..28) => Some(others.into()),
                ("a write fail", 12..28) => None,
                _ => Some(line.into()),
            }
        }
        let state = |others| checked(4, |line, at_s| left(line, at_s, others)).unwrap().0;
        assert_eq!(state("b read ok"), CheckState::Broken);
        assert_eq!(state("b read fail"), CheckState::Undecided, "no read succeeded");
        let is_down = |line: &str, at_s| match (line, at_s) {
            ("a read ok", 12..28) => Some("b read ok".to_owned()),
            _ => Some(line.to_owned()),
        };
        assert_eq!(
            checked(4, is_down).unwrap().0,
            CheckState::Undecided,
            "reads of the key failed"
        );
    }

    /// Each round of repeated final writes waits for a write that times out.
    #[test]
    fn slow_rounds_after_the_recovery_show_a_stuck_key() {
        let state = |round_s: usize, healed_s: u64| {
            let mut events = Events::default();
            for at_s in (2..=60).step_by(round_s) {
                let controls = (0..8).map(|key| format!("write {at_s} ok n1 b{key}"));
                let own = ["read 0 ok n1 a".to_owned(), format!("write {at_s} info n1 a")];
                for (index, line) in (0..).zip(controls.chain(own)) {
                    let at_ns = at_s * S + 2 * index;
                    events.operation((at_ns, at_ns + 1), &line);
                }
            }
            stuck(&events.source().history, healed_s * S).unwrap().0
        };
        assert_eq!(state(3, 1), CheckState::Broken);
        assert_eq!(
            state(3, 50),
            CheckState::Undecided,
            "a fault may have stopped the lock's timer"
        );
        assert_eq!(state(10, 1), CheckState::Undecided, "the key's server may have been down");
    }

    #[test]
    fn writes_from_before_the_failures_do_not_single_out_a_key() {
        let found = |others_until_s: u64| {
            let mut events = Events::default();
            for tick in 20..600_u64 {
                let at_ns = tick * S / 20;
                let own = if at_ns < 12 * S { "ok" } else { "fail" };
                events.operation((at_ns, at_ns + 1), "read 0 ok n1 a");
                events.operation((at_ns + 2, at_ns + 3), &format!("write {tick} {own} n1 a"));
                if at_ns < others_until_s * S {
                    events.operation((at_ns + 4, at_ns + 5), &format!("write {tick} ok n1 b"));
                }
            }
            stuck(&events.source().history, S).map(|it| it.0)
        };
        assert_eq!((found(30), found(12)), (Some(CheckState::Broken), None));
    }

    #[test]
    fn many_stuck_keys_do_not_excuse_each_other() {
        let third = |line: &str, _| Some(line.replace("b write ok", "c write fail"));
        assert_eq!(checked(12, third), None, "no key can be written");
        let half = |line: &str, at_s: u64| {
            Some(if at_s.is_multiple_of(2) {
                line.replace("b write ok", "c write fail")
            } else {
                line.into()
            })
        };
        let (state, finding) = checked(12, half).unwrap();
        assert_eq!(state, CheckState::Broken, "{}", finding.explanation);
    }

    #[test]
    fn temporary_or_explained_failures_are_not_violations() {
        assert_eq!(
            checked(22, same).unwrap().0,
            CheckState::Undecided,
            "a lock may still expire after 8 s"
        );
        type Change = fn(&str, u64) -> Option<String>;
        let near: [(&str, Change); 4] = [
            ("the last write succeeded", |line, at_s| {
                Some(if at_s == 29 { line.replace("fail", "ok") } else { line.into() })
            }),
            ("too few writes were attempted", |line, at_s| {
                (line != "a write fail" || at_s == 28).then(|| line.into())
            }),
            ("it was not read either", |line, at_s| {
                (line != "a read ok" || at_s < 12).then(|| line.into())
            }),
            ("most writes to other keys failed", |line, at_s| {
                Some(if at_s % 8 > 0 {
                    line.replace("b write ok", "b write fail")
                } else {
                    line.into()
                })
            }),
        ];
        for (why, change) in near {
            let found = checked(12, change);
            assert!(
                found.as_ref().is_none_or(|(state, _)| *state != CheckState::Broken),
                "{why}: {found:?}"
            );
        }
        assert_eq!(checked(40, same), None);
    }
}
