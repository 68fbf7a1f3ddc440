//! The simulated network, which delays, drops, duplicates, reorders and partitions messages.
//!
//! Each ordered pair of endpoints has its own link. Links between nodes are subject to the seed's
//! background faults. Client links are fast and rarely drop messages, because a lost or late reply
//! hides a result that could have revealed a bug. There are no streams: each message gets its own
//! delay, so messages can overtake each other.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use whitewater_schedule::cluster::{Endpoint, Rule, TrafficCounters};
use whitewater_schedule::nemesis::DirectedLink;

use super::rng::SimRng;

#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct LinkProfile {
    /// The minimum and maximum normal delay.
    pub(super) delay_ns: (u64, u64),
    /// The number of messages per million that are delayed much longer.
    pub(super) late_in_a_million: u32,
    /// The minimum and maximum delay of those messages.
    pub(super) late_ns: (u64, u64),
    pub(super) lost_in_a_million: u32,
    pub(super) doubled_in_a_million: u32,
    pub(super) client_lost_in_a_million: u32,
}

/// The queue of a bandwidth-limited link is full when draining it would take this long.
const QUEUE_NS: u64 = 2_000_000_000;
/// The minimum and maximum delay between a client and a node.
const CLIENT_DELAY_NS: (u64, u64) = (50_000, 500_000);

#[derive(Debug, Default)]
pub(super) struct Network {
    profile: LinkProfile,
    rng: SimRng,
    rules: BTreeMap<DirectedLink, Rule>,
    /// How many messages the rules have affected on each link since the start of the run.
    counters: BTreeMap<DirectedLink, TrafficCounters>,
    /// The time at which each bandwidth-limited link will have drained its queue.
    free_ns: BTreeMap<DirectedLink, u64>,
}

impl Network {
    pub(super) fn new(habits: LinkProfile, rng: SimRng) -> Self {
        Self { profile: habits, rng, ..Self::default() }
    }

    /// Returns the arrival times of a message sent now between two nodes. It arrives zero, one or
    /// two times.
    pub(super) fn peer(&mut self, now_ns: u64, from: u32, to: u32, bytes: u64) -> [Option<u64>; 2] {
        let way = (Endpoint::Node(from), Endpoint::Node(to));
        let Some(late_ns) = self.apply_rule(now_ns, way, bytes) else { return [None, None] };
        if self.rng.in_a_million(self.profile.lost_in_a_million) {
            return [None, None];
        }
        let first = now_ns + late_ns + self.delay_ns();
        let second =
            self.is_duplicated(way) || self.rng.in_a_million(self.profile.doubled_in_a_million);
        [Some(first), second.then(|| now_ns + late_ns + self.delay_ns())]
    }

    /// Returns the arrival time of a message to or from a client, or `None` if it is dropped.
    pub(super) fn client(&mut self, now_ns: u64, from: Endpoint, to: Endpoint) -> Option<u64> {
        let late_ns = self.apply_rule(now_ns, (from, to), 0)?;
        if self.rng.in_a_million(self.profile.client_lost_in_a_million) {
            return None;
        }
        Some(now_ns + late_ns + self.rng.between(CLIENT_DELAY_NS))
    }

    /// Whether a message that is sent now has to wait for the end of a hold. If so, it is counted.
    pub(super) fn holds(&mut self, now_ns: u64, way: DirectedLink, bytes: u64) -> bool {
        let is_held = match self.rules.get(&way) {
            Some(Rule::Stall { after_bytes }) => bytes > *after_bytes as u64,
            rule => rule == Some(&Rule::Hold),
        };
        if is_held {
            let counters = self.counters.entry(way).or_default();
            (counters.held, counters.last_ns) = (counters.held + 1, now_ns);
        }
        is_held
    }

    fn delay_ns(&mut self) -> u64 {
        let is_late = self.rng.in_a_million(self.profile.late_in_a_million);
        self.rng.between(if is_late { self.profile.late_ns } else { self.profile.delay_ns })
    }

    /// Applies the link's rule to a message and counts the effect. Returns the extra delay, or
    /// `None` if the message is dropped.
    fn apply_rule(&mut self, now_ns: u64, way: DirectedLink, bytes: u64) -> Option<u64> {
        let Some(rule) = self.rules.get(&way).copied() else { return Some(0) };
        let touched = self.counters.entry(way).or_default();
        touched.last_ns = now_ns;
        match rule {
            Rule::Pass | Rule::Stall { .. } => Some(0),
            // A held message only gets here if the link's buffer is full.
            Rule::Block | Rule::Hold => {
                touched.blocked += 1;
                None
            }
            // A reset loses the messages in flight, and the sender has to retry.
            Rule::Reset => {
                touched.reset += 1;
                None
            }
            Rule::Unreliable { lost_percent, .. } => {
                let is_lost = self.rng.below(100) < u64::from(lost_percent);
                touched.blocked += u64::from(is_lost);
                (!is_lost).then_some(0)
            }
            Rule::Slow { delay, jitter, bytes_per_s } => {
                touched.slowed += 1;
                let mut late_ns = nanos(delay);
                if jitter > Duration::ZERO {
                    late_ns += self.rng.below(nanos(jitter) + 1);
                }
                let Some(bytes_per_s) = bytes_per_s else { return Some(late_ns) };
                let takes_ns = bytes * 1_000_000_000 / bytes_per_s.max(1);
                let free_ns = self.free_ns.entry(way).or_default();
                let done_ns = (*free_ns).max(now_ns) + takes_ns;
                // A full queue drops new messages.
                if done_ns - now_ns > QUEUE_NS {
                    return None;
                }
                *free_ns = done_ns;
                Some(late_ns + done_ns - now_ns)
            }
        }
    }

    /// Decides whether the link's rule duplicates a message, and counts it if so.
    fn is_duplicated(&mut self, way: DirectedLink) -> bool {
        let Some(Rule::Unreliable { doubled_percent, .. }) = self.rules.get(&way) else {
            return false;
        };
        let is_doubled = self.rng.below(100) < u64::from(*doubled_percent);
        self.counters.entry(way).or_default().duplicated += u64::from(is_doubled);
        is_doubled
    }

    /// Returns how many messages the rules have affected on this link since the start of the run.
    pub(super) fn counters(&self, way: DirectedLink) -> TrafficCounters {
        self.counters.get(&way).copied().unwrap_or_default()
    }

    pub(super) fn set_rule(&mut self, way: DirectedLink, rule: Rule) {
        match rule {
            Rule::Pass => self.rules.remove(&way),
            rule => self.rules.insert(way, rule),
        };
        self.free_ns.remove(&way);
    }

    /// Stops the random message loss and long delays.
    pub(super) fn stop_random_faults(&mut self) {
        self.profile.late_in_a_million = 0;
        self.profile.lost_in_a_million = 0;
        self.profile.client_lost_in_a_million = 0;
    }
}

fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAY: DirectedLink = (Endpoint::Node(1), Endpoint::Node(2));

    /// A network with these settings and a fixed delay range.
    fn network(habits: LinkProfile) -> Network {
        Network::new(LinkProfile { delay_ns: (100, 200), ..habits }, SimRng::new(1, 0))
    }

    #[test]
    fn a_rule_applies_in_one_direction_and_its_effects_are_counted() {
        let mut network = network(LinkProfile::default());
        network.set_rule(WAY, Rule::Block);
        assert_eq!(network.peer(7, 1, 2, 100), [None, None]);
        assert!(network.peer(7, 2, 1, 100)[0].is_some());
        network.set_rule(WAY, Rule::Reset);
        assert_eq!(network.peer(8, 1, 2, 100), [None, None]);
        let (delay, jitter) = (Duration::from_micros(1), Duration::from_micros(1));
        network.set_rule(WAY, Rule::delayed(delay, jitter));
        let late_ns = network.peer(9, 1, 2, 100)[0].unwrap() - 9;
        assert!((1_100..=2_200).contains(&late_ns), "{late_ns}");
        network.set_rule(WAY, Rule::Unreliable { lost_percent: 50, doubled_percent: 50 });
        let fates: Vec<_> = (0..100).map(|_| network.peer(9, 1, 2, 100)).collect();
        let (lost, doubled) = (network.counters(WAY).blocked - 1, network.counters(WAY).duplicated);
        assert_eq!(fates.iter().filter(|fate| fate[0].is_none()).count() as u64, lost);
        assert_eq!(fates.iter().filter(|fate| fate[1].is_some()).count() as u64, doubled);
        assert!(lost > 20 && doubled > 10, "{lost} lost, {doubled} duplicated");
        network.set_rule(WAY, Rule::Pass);
        assert!(network.peer(10, 1, 2, 100)[0].unwrap() <= 210);
        let touched = TrafficCounters {
            blocked: 1 + lost,
            duplicated: doubled,
            reset: 1,
            slowed: 1,
            last_ns: 9,
            ..TrafficCounters::default()
        };
        assert_eq!(network.counters(WAY), touched);
        assert_eq!(network.counters((WAY.1, WAY.0)), TrafficCounters::default());
    }

    #[test]
    fn a_bandwidth_limit_queues_messages_until_the_queue_is_full() {
        let mut network = network(LinkProfile::default());
        network.set_rule(WAY, Rule::throttled(1_000));
        let mut arrives = |bytes| network.peer(0, 1, 2, bytes)[0].map(|at_ns| at_ns / 1_000_000);
        assert_eq!([arrives(500), arrives(1_000), arrives(1_000)], [Some(500), Some(1_500), None]);
        assert_eq!(arrives(400), Some(1_900), "a dropped message uses no bandwidth");
        let late = Rule::delayed(Duration::from_millis(30), Duration::ZERO);
        network.set_rule(WAY, Rule::throttled(1_000).and(late));
        let mut arrives = |bytes| network.peer(0, 1, 2, bytes)[0].map(|at_ns| at_ns / 1_000_000);
        assert_eq!(
            [arrives(500), arrives(500)],
            [Some(530), Some(1_030)],
            "both the limit and the delay apply"
        );
    }

    #[test]
    fn messages_are_lost_and_duplicated_at_the_configured_rates() {
        let (lost_in_a_million, doubled_in_a_million) = (100_000, 200_000);
        let habits =
            LinkProfile { lost_in_a_million, doubled_in_a_million, ..LinkProfile::default() };
        let mut network = network(habits);
        let arrivals: Vec<_> = (0..10_000).map(|_| network.peer(1_000, 1, 2, 0)).collect();
        let lost = arrivals.iter().filter(|arrival| arrival[0].is_none()).count();
        let doubled = arrivals.iter().filter(|arrival| arrival[1].is_some()).count();
        assert!((800..1_200).contains(&lost), "{lost} of 10,000 lost");
        assert!((1_600..2_000).contains(&doubled), "{doubled} of 10,000 duplicated");
        assert!(arrivals.iter().flatten().flatten().all(|at_ns| (1_100..=1_200).contains(at_ns)));
    }

    #[test]
    fn clients_lose_messages_until_background_faults_stop() {
        let client_lost_in_a_million = 100_000;
        let mut network =
            network(LinkProfile { client_lost_in_a_million, ..LinkProfile::default() });
        let (client, server) = (Endpoint::Client(0), Endpoint::Node(1));
        let mut lost =
            || (0..10_000).filter(|_| network.client(0, client, server).is_none()).count();
        let before = lost();
        assert!((800..1_200).contains(&before), "{before} of 10,000 lost");
        network.stop_random_faults();
        assert!((0..10_000).all(|_| network.client(0, client, server).is_some()));
    }
}
