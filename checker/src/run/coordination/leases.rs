//! Checks the leases on each lock.
//!
//! A server starts a lease's timer after the request was sent. So the lease is certainly valid from the response that
//! granted it, until its time to live has passed since the last successful request was *sent*.

use std::collections::BTreeMap;

use whitewater_history::internal::SharedSort;
use whitewater_history::internal::{MILLISECOND, seconds};

use super::anomalies::{
    self as checks, LEASE_CAME_BACK, NEVER_RELEASED, Results, TOKEN_NOT_HIGHER, TWO_HOLDERS,
    Violation,
};
use super::calls::{Call, Calls, Healed};
use crate::recording::coordination::Entry;
use crate::recording::spans::Span;

/// A server may round its times, and so end a lease this much too early.
pub(super) const ROUNDING_NS: u64 = 10 * MILLISECOND;
/// A server may keep a lease for this many times its time to live, as Consul does.
pub const TTL_FACTOR_MAX: u64 = 2;

/// An attempt to take a lock, and the calls that refer to it.
#[derive(Debug)]
pub(super) struct Lease<'a> {
    key: &'a str,
    pub(super) acquire: &'a Call<'a>,
    requested_ns: u64,
    renewals: Vec<&'a Call<'a>>,
    /// The first release that may have taken effect.
    release: Option<&'a Call<'a>>,
    /// The first release that was acknowledged or refused.
    answered_release: Option<&'a Call<'a>>,
}

/// The period in which a lease was certainly valid. It is empty if the response came too late.
pub(super) struct Hold<'a, 'b> {
    lease: &'b Lease<'a>,
    pub(super) from_ns: u64,
    pub(super) until_ns: u64,
    /// The request that `until_ns` is measured from.
    extended_by: &'a Call<'a>,
}

pub(super) fn leases<'a>(calls: &'a Calls<'a>) -> Vec<Lease<'a>> {
    let mut all = BTreeMap::new();
    for call in &calls.all {
        match &call.request.entry {
            Entry::Acquire { key, ttl_ms } => {
                let requested_ns = ttl_ms.saturating_mul(MILLISECOND);
                all.insert(
                    call.request.call,
                    Lease {
                        key,
                        acquire: call,
                        requested_ns,
                        renewals: Vec::new(),
                        release: None,
                        answered_release: None,
                    },
                );
            }
            Entry::Renew { lease } => {
                all.entry(*lease).and_modify(|it| it.renewals.push(call));
            }
            // A refused release shows that the lease was over, and its client no longer relied on it.
            Entry::Release { lease } if call.may_have_effect() || call.is_refused() => {
                all.entry(*lease).and_modify(|it| {
                    it.release = it.release.or(Some(call));
                    let answered = Some(call).filter(|it| it.is_ok() || it.is_refused());
                    it.answered_release = it.answered_release.or(answered);
                });
            }
            _ => {}
        }
    }
    all.into_values().collect()
}

/// Whether one of these sorted, disjoint periods touches `span`.
fn touches(periods: &[Span], span: Span) -> bool {
    periods.get(periods.partition_point(|it| it.1 < span.0)).is_some_and(|it| it.0 <= span.1)
}

impl<'a> Lease<'a> {
    fn extensions(&self) -> impl Iterator<Item = &'a Call<'a>> + Clone {
        std::iter::once(self.acquire).chain(self.renewals.iter().copied())
    }

    /// The time to live from the grant, or else the requested one, and that of each renewal which states one.
    fn ttls_ns(&self) -> impl Iterator<Item = (u64, &'a Call<'a>)> {
        let first = (self.acquire.granted_ns().unwrap_or(self.requested_ns), self.acquire);
        std::iter::once(first)
            .chain(self.renewals.iter().filter_map(|it| Some((it.granted_ns()?, *it))))
    }

    /// The time to live that the client can rely on, and the call that gave it. A renewal may shorten it.
    fn shortest_ttl(&self) -> (u64, &'a Call<'a>) {
        self.ttls_ns().min_by_key(|it| it.0).expect("the grant is always there")
    }

    /// A request that is sent before this time can expect to find the lease.
    pub(super) fn expected_until_ns(&self) -> u64 {
        let extended_ns = self.extensions().filter(|it| it.is_ok()).map(Call::sent_ns).max();
        let until_ns = extended_ns.map_or(0, |it| it.saturating_add(self.shortest_ttl().0));
        until_ns.min(self.first_expiry().map_or(u64::MAX, Call::ended_ns))
    }

    fn first_expiry(&self) -> Option<&'a Call<'a>> {
        self.renewals.iter().copied().filter(|it| it.is_refused()).min_by_key(|it| it.ended_ns())
    }

    fn token(&self) -> Option<u64> {
        if let Entry::Ok { token, .. } = self.acquire.outcome()? { *token } else { None }
    }

    /// `skewed` has the periods of clock faults. In those, a renewal only proves that the lease was valid until then.
    pub(super) fn hold(&self, skewed: &[Span]) -> Option<Hold<'a, '_>> {
        let ttl_ns = self.shortest_ttl().0;
        let valid_until = |call: &Call<'_>| {
            let end_ns = call.sent_ns().saturating_add(ttl_ns.saturating_sub(ROUNDING_NS));
            if touches(skewed, (call.sent_ns(), end_ns)) { call.sent_ns() } else { end_ns }
        };
        let given_up_ns = self
            .release
            .map_or(u64::MAX, Call::sent_ns)
            .min(self.first_expiry().map_or(u64::MAX, Call::ended_ns));
        let extended_by = self
            .extensions()
            .filter(|it| it.is_ok() && it.sent_ns() <= given_up_ns)
            .max_by_key(|it| valid_until(it))?;
        let until_ns = valid_until(extended_by).min(given_up_ns);
        self.acquire.is_ok().then(|| Hold {
            lease: self,
            from_ns: self.acquire.ended_ns(),
            until_ns,
            extended_by,
        })
    }
}

pub(super) fn check<'a>(calls: &'a Calls<'a>, skewed: &[Span], results: &mut Results<'a>) {
    let mut all = leases(calls);
    all.order_by_key(|it| (it.key, it.acquire.ended_ns()));
    let (mut handovers, mut tokens, mut freed) = (0, 0, 0);
    let granted_ns = calls.all.iter().filter_map(Call::granted_ns).max().unwrap_or(0);
    let delay_ns = u64::from(calls.start.lock_delay_ms) * MILLISECOND;
    for lock in all.chunk_by(|a, b| a.key == b.key) {
        if results.is_late() {
            break;
        }
        handovers += exclusion(lock, skewed, results);
        tokens += fencing(lock, skewed, results);
        freed += calls.healed.map_or(0, |healed| {
            let healed = Healed { within_ns: healed.within_ns.saturating_add(delay_ns), ..healed };
            release(lock, longest_ttl_ns(lock, granted_ns), healed, skewed, results)
        });
    }
    let expired = all.iter().map(|lease| expiry(lease, results)).sum();
    results.examined(
        checks::EXCLUSION,
        handovers,
        "grants of a lock that had an earlier holder",
        "a longer run",
    );
    results.examined(
        checks::FENCING,
        tokens,
        "successive fencing tokens",
        "a target that returns fencing tokens",
    );
    results.examined(checks::EXPIRY, expired, "renewals of an expired lease", "a longer run");
    results.examined(
        checks::RELEASE,
        freed,
        "locks requested after the last fault",
        "a run that ends normally",
    );
}

/// Two leases conflict if neither can have ended before the other was granted. Like the other checks of one lock,
/// this returns how many cases it has examined.
fn exclusion<'a>(lock: &[Lease<'a>], skewed: &[Span], results: &mut Results<'a>) -> usize {
    let holds: Vec<_> = lock.iter().filter_map(|it| it.hold(skewed)).collect();
    // Each of these ends later than all that were granted before it.
    let mut longest: Vec<&Hold<'_, '_>> = Vec::new();
    for second in &holds {
        let first = longest[..longest.partition_point(|it| it.from_ns < second.until_ns)].last();
        results.violations.extend(
            first.filter(|it| it.until_ns > second.from_ns).map(|first| two_holders(first, second)),
        );
        if longest.last().is_none_or(|it| it.until_ns < second.until_ns) {
            longest.push(second);
        }
    }
    holds.len().saturating_sub(1)
}

fn two_holders<'a>(first: &Hold<'a, '_>, second: &Hold<'a, '_>) -> Violation<'a> {
    let (Lease { key, acquire, .. }, request) = (second.lease, first.extended_by);
    let kind = if request.line == first.lease.acquire.line { "acquire" } else { "renew" };
    let gap_ms = second.from_ns.abs_diff(request.sent_ns()) / MILLISECOND;
    let when = match request.sent_ns() <= second.from_ns {
        true => format!(
            "only {gap_ms} ms earlier, and the time to live is {} ms",
            first.lease.shortest_ttl().0 / MILLISECOND
        ),
        false => format!("{gap_ms} ms later"),
    };
    let holder = request.request.client;
    let text = format!(
        "The lock {key} was granted to {} while client {holder} held it. Client {holder}’s request to {kind} its lease succeeded{}. It was sent {when}.",
        acquire.sender(),
        request.place()
    );
    // Usually the second client asked after the first grant, so its renewals do not matter.
    let renewal = (acquire.sent_ns() <= first.from_ns).then_some(second.extended_by);
    let proof = [(first, Some(request)), (second, renewal)].map(|(Hold { lease, .. }, renewal)| {
        let (ttl_ns, granting) = lease.shortest_ttl();
        let end_ns = renewal.unwrap_or(lease.acquire).sent_ns().saturating_add(ttl_ns);
        let [release, expiry] =
            [lease.release, lease.first_expiry()].map(|it| it.filter(|it| it.sent_ns() < end_ns));
        [Some(lease.acquire), Some(granting), renewal, release, expiry]
    });
    TWO_HOLDERS
        .at(acquire.last_line(), key, text)
        .with(proof.into_iter().flatten().flatten().map(Call::last_line))
}

fn fencing<'a>(lock: &[Lease<'a>], skewed: &[Span], results: &mut Results<'a>) -> usize {
    let grants = || lock.iter().filter_map(|it| Some((it.token()?, it)));
    // Each of these has a higher token than all that were acknowledged before it.
    let mut highest: Vec<(u64, Hold<'_, '_>)> = Vec::new();
    for (token, lease) in grants() {
        if highest.last().is_none_or(|it| it.0 < token) {
            highest.extend(lease.hold(&[]).map(|it| (token, it)));
        }
    }
    let highest_before =
        |at_ns| highest[..highest.partition_point(|it| it.1.from_ns < at_ns)].last();
    let mut owners = BTreeMap::new();
    for (token, lease) in grants() {
        let call = lease.acquire;
        let violation = |other: u64, owner: &Call<'_>, doubt: &str| {
            let text = format!(
                "The lock {} was granted to {} with token {token}. Before that, it had been granted to {} with token {other}.{doubt}",
                lease.key,
                call.sender(),
                owner.sender()
            );
            TOKEN_NOT_HIGHER.at(call.last_line(), lease.key, text).with(owner.lines())
        };
        let before = highest_before(call.sent_ns()).map(|it| (it.0, it.1.lease.acquire));
        let same = owners.insert(token, call).map(|owner| (token, owner));
        if let Some((other, owner)) = before.filter(|it| it.0 >= token).or(same) {
            results.violations.push(violation(other, owner, ""));
        } else if let Some(own) = lease.hold(skewed)
&& let Some((other, first)) = highest_before(own.until_ns)
&& *other > token
// If the other lease cannot have been first either, `lease-exclusion` reports it.
&& first.until_ns <= own.from_ns
        {
            let doubt = " The requests overlapped, but in the other order both clients would have held the lock at once.";
            let first = first.lease;
            let proof = [
                Some(own.extended_by),
                Some(first.shortest_ttl().1),
                first.release,
                first.first_expiry(),
            ];
            let proof = proof.into_iter().flatten().map(Call::last_line);
            results.violations.push(violation(*other, first.acquire, doubt).with(proof));
        }
    }
    grants().count().saturating_sub(1)
}

fn expiry<'a>(lease: &Lease<'a>, results: &mut Results<'a>) -> usize {
    let ends = lease.first_expiry().into_iter().chain(lease.answered_release);
    let Some(expired) = ends.min_by_key(|it| it.ended_ns()) else { return 0 };
    let later = lease
        .renewals
        .iter()
        .filter(|it| it.sent_ns() > expired.ended_ns() && (it.is_ok() || it.is_refused()));
    if let Some(renewed) = later.clone().find(|it| it.is_ok()) {
        let gap_ms = (renewed.sent_ns() - expired.ended_ns()) / MILLISECOND;
        let text = format!(
            "Client {}’s lease of {} was {}{}. The client renewed it again {gap_ms} ms later{}, and that succeeded.",
            expired.request.client,
            lease.key,
            if expired.is_ok() { "released" } else { "reported as expired" },
            expired.place(),
            renewed.place()
        );
        results.violations.push(
            LEASE_CAME_BACK
                .at(renewed.last_line(), lease.key, text)
                .with(expired.lines())
                .with(lease.acquire.lines()),
        );
    }
    later.count()
}

/// `granted_ns` is the longest time to live that the server gave to anyone. A request whose response was lost may have got it too.
fn longest_ttl_ns(lock: &[Lease<'_>], granted_ns: u64) -> u64 {
    let is_unknown =
        lock.iter().flat_map(Lease::extensions).any(|it| it.may_have_effect() && !it.is_ok());
    let known = lock.iter().flat_map(Lease::ttls_ns).map(|it| it.0);
    known.chain(is_unknown.then_some(granted_ns)).max().unwrap_or(0)
}

/// Each refusal after the last fault needs a grant or a renewal that can still be in force.
fn release<'a>(
    lock: &[Lease<'a>],
    ttl_ns: u64,
    healed: Healed,
    skewed: &[Span],
    results: &mut Results<'a>,
) -> usize {
    let (key, mut attempts) =
        (lock[0].key, lock.iter().map(|it| it.acquire).filter(|it| it.line > healed.line));
    let bound_ns = ttl_ns.saturating_mul(TTL_FACTOR_MAX).saturating_add(healed.within_ns);
    let extensions =
        lock.iter().flat_map(|lease| lease.extensions().map(move |call| (lease, call)));
    let mut extensions: Vec<_> = extensions.filter(|it| it.1.may_have_effect()).collect();
    extensions.order_by_key(|it| it.1.line);
    let mut extensions = extensions.into_iter().peekable();
    let (mut last, mut granted_ns, mut skewed_ns) = (None::<(&Lease<'_>, &Call<'_>)>, 0, None);
    let (mut stuck, mut is_excused) = (None, false);
    for refused in attempts.clone().filter(|it| it.is_refused()) {
        while let Some((lease, call)) =
            extensions.next_if(|it| it.1.sent_ns() <= refused.ended_ns())
        {
            last = last.filter(|it| it.1.ended_ns() > call.ended_ns()).or(Some((lease, call)));
            granted_ns = if call.is_ok() { call.sent_ns() } else { granted_ns };
            if touches(skewed, (call.sent_ns(), call.ended_ns())) {
                skewed_ns = skewed_ns.max(Some(call.ended_ns()));
            }
        }
        let since_ns = last.map_or(0, |it| it.1.ended_ns()).max(healed.at_ns);
        match refused.sent_ns().saturating_sub(since_ns) > bound_ns {
            // A deadline that was computed from a wrong clock can be arbitrarily late.
            true if skewed_ns >= Some(granted_ns) => is_excused = true,
            true => stuck = Some((refused, since_ns, last)),
            false => {}
        }
    }
    if let Some((refused, since_ns, last)) = stuck {
        let text = format!(
            "The lock {key} was refused to {}, although for {} no fault had been active and no client had acquired or renewed it. Its time to live is {} ms.",
            refused.sender(),
            seconds(refused.sent_ns() - since_ns),
            ttl_ns / MILLISECOND
        );
        let proof = last
            .into_iter()
            .flat_map(|(lease, call)| [lease.acquire.last_line(), call.last_line()]);
        let violation =
            NEVER_RELEASED.at(refused.last_line(), key, text).with([healed.line]).with(proof);
        results.violations.push(Violation {
            overdue: Some(((since_ns, refused.sent_ns()), bound_ns)),
            ..violation
        });
    } else if is_excused {
        return 0;
    } else if !attempts.any(Call::is_ok) {
        let text = format!(
            "No client acquired {key} after the last fault, but it was not refused for long enough to prove that it was stuck."
        );
        results.undecided.push((checks::RELEASE, text));
    }
    1
}
