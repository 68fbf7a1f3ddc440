//! Waits for nodes that join in the background, if their status cannot show that they have.
//!
//! The first node serves by itself meanwhile. A fault on it would stop the cluster, and the checks would blame the others for
//! not electing a leader. The only evidence is traffic: a member gets a heartbeat in every election time. A node that retries
//! its join is either silent for longer than that, or retries often enough to succeed while it is being observed.

use std::collections::BTreeMap;

use tokio::time::{Instant, sleep};
use whitewater_schedule::cluster::node_name;

use super::setup::RunContext;

/// The keys that treat the first node differently from the others.
const JOIN_KEYS: [&str; 4] = ["prepare_first", "bootstrap", "join", "join_after"];
/// For how many election times in a row a member has traffic. One refused request can fall into two of them.
const STEADY_PERIODS: u32 = 3;

/// Returns the nodes that are still in doubt when it gives up. That is no error, because some servers are silent while they
/// are idle. They must have traffic once the clients write.
pub(super) async fn await_members(context: &RunContext) -> Joiners {
    let (status, manner) = (context.profile.tells, &context.profile.manner);
    let joins = JOIN_KEYS.iter().any(|key| context.target.place_of(key).is_some());
    let is_reported = status.leads && (status.leader || status.term && !status.in_log);
    let sees_traffic = context.dial_stats.is_some() || context.network.has_packets;
    if !joins || is_reported || !sees_traffic {
        return Joiners::default();
    }
    let deadline = Instant::now() + manner.ready_within + STEADY_PERIODS * manner.election;
    let waiting = Vec::from_iter(context.cluster.numbers().skip(1).map(Joiner::new));
    let mut joiners = Joiners { waiting, period_end: None };
    while !joiners.waiting.is_empty() && Instant::now() < deadline {
        // The caller reports an exit.
        if context.cluster.explain_early_exit().is_some() {
            return Joiners::default();
        }
        sleep(manner.election).await;
        joiners.observe(context);
    }
    joiners
}

/// The nodes that have not yet had the traffic of a member.
#[derive(Default)]
pub(super) struct Joiners {
    waiting: Vec<Joiner>,
    period_end: Option<Instant>,
}

impl Joiners {
    /// Looks at the traffic, unless it has already done so in this election time.
    pub(super) fn observe(&mut self, context: &RunContext) {
        if self.waiting.is_empty() || self.period_end.is_some_and(|it| Instant::now() < it) {
            return;
        }
        self.period_end = Some(Instant::now() + context.profile.manner.election);
        let sent = context.network.sent();
        self.waiting.retain_mut(|it| !it.is_steady_after(&sent));
    }

    /// Names the nodes, and says what to check. `None` if all have joined.
    pub(super) fn doubt(&self) -> Option<String> {
        let names = self.waiting.iter().map(|it| node_name(it.node));
        let names = names.reduce(|all, next| format!("{all}, {next}"))?;
        Some(format!(
            "{names} had no steady traffic with other nodes, and may not have joined; check the \
             nodes' logs and the join in the target file, or add a polled status with `term` or `leader`"
        ))
    }
}

struct Joiner {
    node: u32,
    traffic: u64,
    busy_periods: u32,
}

impl Joiner {
    fn new(node: u32) -> Self {
        Self { node, traffic: 0, busy_periods: 0 }
    }

    /// Takes the totals of all links at the end of a period.
    fn is_steady_after(&mut self, sent: &BTreeMap<(u32, u32), u64>) -> bool {
        let own = sent.iter().filter(|((from, to), _)| [*from, *to].contains(&self.node));
        let traffic = own.map(|(_, count)| count).sum();
        self.busy_periods = if traffic > self.traffic { self.busy_periods + 1 } else { 0 };
        self.traffic = traffic;
        self.busy_periods >= STEADY_PERIODS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_retries_nor_the_heartbeats_of_others_count_as_joining() {
        let mut joiner = Joiner::new(3);
        let steady = [1, 2, 2, 3, 3, 4, 5, 6].into_iter().zip(1..).position(|(own, other)| {
            joiner.is_steady_after(&BTreeMap::from([((1, 2), other), ((1, 3), own)]))
        });
        assert_eq!(steady, Some(7));
    }
}
