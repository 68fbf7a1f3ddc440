//! The oracle tries every second for each grant, and marks the seconds in which each lease must be valid.

use super::*;

const TTL: u64 = 4;
const TTL_MS: u64 = TTL * 1_000 + crate::run::coordination::leases::ROUNDING_NS / 1_000_000;

#[derive(Clone, Copy)]
struct Call {
    sent: u64,
    ended: u64,
    /// `None` if the outcome is unknown.
    is_ok: Option<bool>,
}

struct Lease {
    /// The acquire, then the renewals.
    calls: Vec<Call>,
    release: Option<Call>,
    token: u64,
}

fn lease(random: &mut Random) -> Lease {
    let mut now = random.below(30);
    let (token, renewals, is_released) =
        (now + random.below(6), random.below(3), random.below(3) == 0);
    let mut call = || {
        let sent = now + 1 + random.below(2);
        now = sent + random.below(3) * random.below(4);
        Call {
            sent,
            ended: now,
            is_ok: [None, Some(false), Some(true)][random.below(7).min(2) as usize],
        }
    };
    let acquire = call();
    let is_granted = acquire.is_ok == Some(true);
    let calls =
        [acquire].into_iter().chain((0..renewals).filter(|_| is_granted).map(|_| call())).collect();
    Lease { calls, release: (is_granted && is_released).then(call), token }
}

fn must_hold(lease: &Lease, second: u64, ttl: u64) -> bool {
    let mut known = lease.calls.iter().take_while(|it| it.is_ok != Some(false));
    known.any(|it| it.is_ok == Some(true) && second < it.sent + ttl)
        && lease.release.is_none_or(|it| second < it.sent)
        && !lease.calls.iter().any(|it| it.is_ok == Some(false) && it.ended <= second)
}

fn expected(
    leases: &[Lease],
    is_skewed: bool,
    healed: u64,
    found: &BTreeSet<String>,
) -> BTreeSet<String> {
    let granted: Vec<_> = leases.iter().filter(|it| it.calls[0].is_ok == Some(true)).collect();
    let pairs = || {
        (0..granted.len())
            .flat_map(|a| (0..granted.len()).filter(move |b| a != *b).map(move |b| (a, b)))
    };
    let moments: Vec<Vec<u64>> =
        granted.iter().map(|it| (it.calls[0].sent..=it.calls[0].ended).collect()).collect();
    let is_exclusive = any_combination(&moments, &mut Vec::new(), &|grants| {
        let can_precede = |a: usize, b: usize| {
            grants[a] <= grants[b]
                && !must_hold(granted[a], grants[b], if is_skewed { 0 } else { TTL })
        };
        pairs().all(|(a, b)| can_precede(a, b) || can_precede(b, a))
    });
    let is_fenced = any_combination(&moments, &mut Vec::new(), &|grants| {
        pairs().all(|(a, b)| {
            granted[a].token > granted[b].token
                || granted[a].token < granted[b].token && grants[a] <= grants[b]
        })
    });
    // One order must satisfy both rules.
    let is_both = any_combination(&moments, &mut Vec::new(), &|grants| {
        pairs().filter(|(a, b)| granted[*a].token < granted[*b].token).all(|(a, b)| {
            grants[a] <= grants[b]
                && !must_hold(granted[a], grants[b], if is_skewed { 0 } else { TTL })
        })
    });
    // The checker need not look for that order if there are two holders anyway, or during a clock fault.
    let is_fenced = is_fenced
        && (is_both || (!is_exclusive || is_skewed) && !found.contains("token-not-higher"));
    let comes_back = granted.iter().any(|it| {
        it.calls.iter().skip_while(|it| it.is_ok != Some(false)).any(|it| it.is_ok == Some(true))
    });
    let is_stuck =
        leases.iter().map(|it| it.calls[0]).filter(|it| it.is_ok == Some(false)).any(|refused| {
            let extended = leases
                .iter()
                .flat_map(|it| &it.calls)
                .filter(|it| it.is_ok != Some(false) && it.sent <= refused.ended);
            !(is_skewed && extended.clone().count() > 0)
                && extended
                    .map(|it| it.ended)
                    .chain([healed])
                    .all(|since| refused.sent > since + 2 * TTL + 1)
        });
    let all = [
        (!is_exclusive, "two-holders"),
        (!is_fenced, "token-not-higher"),
        (comes_back, "lease-came-back"),
        (is_stuck, "never-released"),
    ];
    all.into_iter().filter(|it| it.0).map(|it| it.1.to_owned()).collect()
}

fn records(leases: &[Lease], healed: u64) -> Vec<Record> {
    let mut all = vec![at(healed, 0, Entry::Healed { within_ms: 1_000 })];
    for (first, lease) in (10..).step_by(10).zip(leases) {
        let requests = [Entry::Acquire { key: "lock".into(), ttl_ms: TTL_MS }]
            .into_iter()
            .chain(std::iter::repeat(Entry::Renew { lease: first }));
        let calls = lease
            .calls
            .iter()
            .zip(requests)
            .chain(lease.release.iter().zip([Entry::Release { lease: first }]));
        for (number, (call, request)) in (first..).zip(calls) {
            let outcome = match call.is_ok {
                Some(true) => Entry::Ok { revision: None, token: Some(lease.token), ttl_ms: None },
                Some(false) => Entry::Refused,
                None => Entry::Unknown { error: String::new() },
            };
            all.extend([at(call.sent, number, request), at(call.ended, number, outcome)]);
        }
    }
    sorted(all)
}

#[test]
fn each_check_agrees_with_brute_force_with_and_without_a_clock_fault() {
    let mut counts = BTreeMap::new();
    for seed in 0..20_000 {
        let random = &mut Random::new(seed);
        let (leases, healed, is_skewed) =
            ([(); 3].map(|()| lease(random)), random.below(20), seed % 4 == 0);
        let clock = FaultRecord {
            scope: Some(Scope::Clock),
            started_at_ns: Some(0),
            healed_at_ns: Some(99 * SECOND),
            ..FaultRecord::default()
        };
        let records = records(&leases, healed);
        let found =
            anomalies(&records, &Circumstances::from_faults(is_skewed.then_some(clock).as_slice()));
        assert_eq!(
            found,
            expected(&leases, is_skewed, healed, &found),
            "seed {seed}\n{}",
            shown(&records)
        );
        found.into_iter().for_each(|it| *counts.entry(it).or_insert(0) += 1);
    }
    assert!(counts.len() == 4 && counts.values().all(|it| (20..10_000).contains(it)), "{counts:?}");
}

#[test]
fn a_stall_or_a_fault_that_is_still_in_effect_makes_a_stuck_lock_undecided() {
    let records = records(
        &[Lease {
            calls: vec![Call { sent: 12, ended: 13, is_ok: Some(false) }],
            release: None,
            token: 0,
        }],
        1,
    );
    let mut stall = crate::recording::fact::Fact::Starved {
        for_ms: 3_000,
        sign: crate::recording::fact::StallSymptom::LateWake,
    }
    .event();
    stall.time_ns = 7 * SECOND;
    let state = |starvation, unhealed: &[_]| {
        let circumstances = Circumstances {
            starvation,
            unhealed: unhealed.to_vec(),
            ..Circumstances::from_faults(&[])
        };
        assess("test", &records, &circumstances, Duration::MAX).unwrap().pop().unwrap().state
    };
    assert_eq!(state(Starvation::default(), &[]), CheckState::Broken);
    assert_eq!(state(Starvation::from_events([&stall]), &[]), CheckState::Undecided);
    assert_eq!(state(Starvation::default(), &[(0, u64::MAX)]), CheckState::Undecided);
    assert_eq!(
        state(Starvation::default(), &[(0, 1), (60 * SECOND, u64::MAX)]),
        CheckState::Broken
    );
}
