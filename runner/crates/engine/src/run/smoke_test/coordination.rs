//! Smoke-tests each request of the watch and lease workloads.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use whitewater_checker::internal::coordination::TTL_FACTOR_MAX;
use whitewater_history::internal::SharedSort;
use whitewater_schedule::workload::catalogue::{LEASE, WATCH};
use whitewater_target::ClientError;
use whitewater_target::coordination::{
    Grant, Lease, Notification, Request, Response, Watch, WatchEvent, WatchSupport,
};

use super::SmokeTest;
use super::requests::AGAIN;
use super::waiting::Wait;

const TIMEOUT: Duration = Duration::from_secs(5);
/// An election can spoil an attempt.
const ATTEMPTS: u32 = 2;

#[derive(Debug, thiserror::Error)]
#[error("{expected}, but {seen}")]
struct Mistake {
    expected: String,
    seen: String,
}

fn mistake(expected: &str, result: Result<Response, ClientError>) -> Mistake {
    let seen = match result {
        Ok(Response::Refused) => "it was refused".to_owned(),
        Ok(Response::Done(Some(revision))) => format!("it succeeded with revision {revision}"),
        Ok(Response::Granted(Grant { token: Some(token), .. })) => {
            format!("it succeeded with token {token}")
        }
        Ok(_) => "it succeeded".to_owned(),
        Err(error) => format!("it failed: {error}"),
    };
    Mistake { expected: expected.to_owned(), seen }
}

fn listed(events: &[WatchEvent]) -> String {
    let one = |it: &WatchEvent| {
        format!(
            "{:.60} = {:.60} at revision {}",
            it.key,
            it.value.as_deref().unwrap_or("deleted"),
            it.revision
        )
    };
    format!("[{}]", events.iter().take(8).map(one).collect::<Vec<_>>().join(", "))
}

impl SmokeTest<'_> {
    pub(super) async fn watches_and_leases(&mut self) {
        let support = self.context.target.capabilities().coordination;
        if let Some(watches) = support.watches {
            self.attempt(WATCH, "watches deliver the right changes", async |it| {
                it.watches(watches).await
            })
            .await;
        }
        if let Some(ttl) = support.lease_ttl_ms.map(|it| Duration::from_millis(it.into())) {
            let delay = Duration::from_millis(support.lock_delay_ms.unwrap_or(0).into());
            self.attempt(
                LEASE,
                "a lock is granted, renewed and released, and it expires",
                async |it| it.leases(ttl, delay).await,
            )
            .await;
        }
    }

    async fn attempt(
        &mut self,
        workload: &str,
        success: &str,
        test: impl AsyncFn(&mut Trial<'_>) -> Result<(), Mistake>,
    ) {
        let what = format!("--workload {workload}");
        for attempt in 1..=ATTEMPTS {
            let (key, settling) = (self.fresh_key(), self.settling());
            let node = self.served(Instant::now(), settling).await.map_or(self.nodes[0], |it| it.0);
            let mut trial =
                Trial { client: self.context.connections(0), node, key: &key, settling };
            match Wait::new(self.context, format!("the requests of {what}"), settling)
                .during(test(&mut trial))
                .await
            {
                Ok(()) => return self.facts.good(what, success),
                Err(mistake)
                    if attempt == ATTEMPTS
                        && !self.context.target.capabilities().declares_coordination =>
                {
                    return self.facts.limited(what, mistake.to_string(), "the server may lack this part of the protocol; the other workloads do not need it");
                }
                Err(mistake) if attempt == ATTEMPTS => {
                    return self.facts.wrong(
                        what,
                        mistake.to_string(),
                        format!("{workload}: check this request, and how its response is read"),
                    );
                }
                Err(_) => sleep(AGAIN).await,
            }
        }
    }
}

struct Trial<'a> {
    client: Box<dyn whitewater_target::Client>,
    node: u32,
    /// An unused key.
    key: &'a str,
    settling: Duration,
}

impl Trial<'_> {
    async fn send(&mut self, request: Request) -> Result<Response, ClientError> {
        self.client.coordinate(self.node, request, TIMEOUT).await
    }

    async fn expect(
        &mut self,
        request: Request,
        response: Response,
        expected: &str,
    ) -> Result<(), Mistake> {
        let result = match self.send(request).await {
            Ok(Response::Renewed(_)) => Ok(Response::Done(None)),
            other => other,
        };
        if result == Ok(response) { Ok(()) } else { Err(mistake(expected, result)) }
    }

    /// Makes a few changes, and returns their events. A delete has revision 0 if the server does not return it.
    async fn write(&mut self, support: WatchSupport) -> Result<Vec<WatchEvent>, Mistake> {
        let (mut events, mut last) = (Vec::new(), 0);
        for (suffix, value) in [
            ("a", Some("1")),
            ("a", Some("2")),
            ("ab", Some("3")),
            ("b", Some("4")),
            ("b", None),
            ("a", Some("5")),
        ] {
            let key = format!("{}-{suffix}", self.key);
            let (name, request) = match value {
                Some(value) => ("put", Request::Put { key: key.clone(), value: value.into() }),
                None if support.deletes => ("delete", Request::Delete { key: key.clone() }),
                None => continue,
            };
            let revision = match self.send(request).await {
                Ok(Response::Done(Some(revision))) if revision > last => revision,
                Ok(Response::Done(None)) if value.is_none() && !support.every_change => 0,
                other => {
                    return Err(mistake(
                        &format!("`{name}` should return a revision above {last}"),
                        other,
                    ));
                }
            };
            last = last.max(revision);
            events.push(WatchEvent::new(key, value, revision));
        }
        Ok(events)
    }

    async fn watches(&mut self, support: WatchSupport) -> Result<(), Mistake> {
        let mut events = self.write(support).await?;
        let (first, last) = (events.remove(0), events[events.len() - 1].revision);
        let mut watch = Watch::default();
        (watch.from, watch.wait) = (events[0].revision, Duration::from_millis(200));
        if !support.every_change {
            let latest: BTreeMap<_, _> =
                events.into_iter().map(|it| (it.key.clone(), it)).collect();
            events = latest.into_values().filter(|it| it.value.is_some()).collect();
        }
        for is_prefix in [false, true].into_iter().filter(|it| support.prefixes || !it) {
            (watch.id, watch.is_prefix) = (watch.id + 1, is_prefix);
            watch.key = if is_prefix { format!("{}-", self.key) } else { first.key.clone() };
            let due: Vec<_> =
                events.iter().filter(|it| is_prefix || it.key == first.key).cloned().collect();
            self.follow(watch.clone(), &due, last, false).await?;
        }
        if support.deletes {
            let result = self.send(Request::Delete { key: format!("{}-absent", self.key) }).await;
            if !matches!(result, Ok(Response::Refused | Response::Done(_))) {
                return Err(mistake(
                    "`delete` of an absent key should succeed or be refused",
                    result,
                ));
            }
        }
        if support.compaction {
            self.expect(Request::Compact(last), Response::Done(None), "`compact` should succeed")
                .await?;
            events.retain(|it| watch.is_prefix || it.key == first.key);
            watch.id += 1;
            self.follow(watch, &events, last, true).await?;
        }
        Ok(())
    }

    /// Reads a watch until it has reached the revision `last`.
    async fn follow(
        &mut self,
        mut watch: Watch,
        due: &[WatchEvent],
        last: u64,
        is_compacted: bool,
    ) -> Result<(), Mistake> {
        let kind = if watch.is_prefix { "prefix" } else { "key" };
        let goal = if is_compacted {
            "report a compaction".to_owned()
        } else {
            format!("deliver {}", listed(due))
        };
        let expected = format!(
            "a watch of the {kind} {} from revision {} should {goal}",
            watch.key, watch.from
        );
        let (mut seen, end) = (Vec::new(), Instant::now() + TIMEOUT);
        while watch.from <= last && Instant::now() < end && seen.len() <= 2 * due.len() {
            let notifications = match self.send(Request::Watch(watch.clone())).await {
                Ok(Response::Notified(all)) => all,
                other => return Err(mistake(&expected, other)),
            };
            for notification in notifications {
                let revision = match notification {
                    Notification::Event(event) => seen.push_mut(event).revision,
                    Notification::State(revision, keys) => {
                        seen = keys;
                        seen.order_by(|a, b| a.key.cmp(&b.key));
                        revision
                    }
                    Notification::Progress(revision) => revision,
                    Notification::Unusable(seen) => return Err(Mistake { expected, seen }),
                    _ if is_compacted => return Ok(()),
                    _ => return Err(Mistake { expected, seen: "it reported a compaction".into() }),
                };
                watch.from = watch.from.max(revision.saturating_add(1));
            }
        }
        if seen == due {
            Ok(())
        } else {
            Err(Mistake { expected, seen: format!("it delivered {}", listed(&seen)) })
        }
    }

    async fn leases(&mut self, ttl: Duration, delay: Duration) -> Result<(), Mistake> {
        let named = |holder: &str| {
            let mut lease = Lease::default();
            (lease.key, lease.holder, lease.ttl) =
                (self.key.to_owned(), format!("{}-{holder}", self.key), ttl);
            lease
        };
        let [mut first, rival, mut second, mut third] = ["1", "2", "3", "4"].map(named);
        let (Grant { token, .. }, _) =
            self.acquire(&mut first, None, Duration::ZERO, "`acquire` of a free lock").await?;
        self.expect(
            Request::Acquire(rival),
            Response::Refused,
            "`acquire` of a held lock should be refused",
        )
        .await?;
        self.expect(Request::Renew(first.clone()), Response::Done(None), "`renew` should succeed")
            .await?;
        self.expect(Request::Release(first), Response::Done(None), "`release` should succeed")
            .await?;
        let within = if delay.is_zero() { delay } else { delay + self.settling };
        let (Grant { token, ttl: granted, .. }, start) =
            self.acquire(&mut second, token, within, "`acquire` after a release").await?;
        let ttl = granted.unwrap_or(ttl);
        self.acquire(
            &mut third,
            token,
            ttl * TTL_FACTOR_MAX as u32 + delay + self.settling,
            "`acquire` after an expiry",
        )
        .await?;
        if start.elapsed() < ttl * 9 / 10 {
            return Err(Mistake {
                expected: format!("a lease should last for {ttl:?}"),
                seen: format!(
                    "its lock was free after {} ms; if the server grants less, capture that as `granted_ms` or `granted_s`",
                    start.elapsed().as_millis()
                ),
            });
        }
        self.expect(
            Request::Renew(second),
            Response::Refused,
            "`renew` of an expired lease should be refused",
        )
        .await?;
        self.expect(Request::Release(third), Response::Done(None), "`release` should succeed").await
    }

    /// Waits up to `within` for the lock, and returns the grant and when it was requested.
    async fn acquire(
        &mut self,
        lease: &mut Lease,
        earlier: Option<u64>,
        within: Duration,
        what: &str,
    ) -> Result<(Grant, Instant), Mistake> {
        let end = Instant::now() + within;
        loop {
            let sent = Instant::now();
            match self.send(Request::Acquire(lease.clone())).await {
                Ok(Response::Granted(grant)) if earlier.is_none() || grant.token > earlier => {
                    lease.id.clone_from(&grant.id);
                    return Ok((grant, sent));
                }
                Ok(Response::Refused) if Instant::now() < end => sleep(AGAIN).await,
                other => {
                    let token =
                        earlier.map(|it| format!(" with a token above {it}")).unwrap_or_default();
                    return Err(mistake(&format!("{what} should succeed{token}"), other));
                }
            }
        }
    }
}
