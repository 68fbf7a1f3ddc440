//! The background conditions of a seed: how links, disks and clocks behave apart from the planned
//! faults.
//!
//! Each seed chooses its own conditions, from benign to hostile, so that different seeds explore
//! different behavior.

use serde::Serialize;
use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::recording::bounds::{ElectionSettings, LivenessBounds};
use whitewater_schedule::plan::{Plan, ServerSettings};

use super::network::LinkProfile;
use super::rng::SimRng;
use super::volume::DiskProfile;

const MICROSECOND: u64 = 1_000;
/// The length of a server tick.
pub(crate) const TICK_NS: u64 = 10 * MILLISECOND;
/// The default idle timeout of a session. It is longer than any run.
const SESSION_EXPIRY_MS: u64 = 3_600_000;
/// The time a client needs: one operation deadline to find the leader, and another to get a reply.
const CLIENT_MS: u64 = 2_000;

#[derive(Clone, Copy, Debug, Serialize)]
pub struct Conditions {
    pub links: LinkProfile,
    pub(crate) disks: DiskProfile,
    /// The number of crashes per million that are power losses. The others only kill the process.
    pub(crate) power_in_a_million: u32,
    pub snapshot_entries: u64,
    /// The size of a snapshot chunk. Seeds vary it, so that a snapshot takes many chunks or only one.
    pub(crate) chunk_bytes: usize,
    pub segment_bytes: usize,
    /// The minimum and maximum election timeout, in ticks.
    pub(crate) election_ticks: (u32, u32),
    pub(crate) heartbeat_ticks: u32,
    /// Whether pre-vote is enabled.
    pub pre_vote: bool,
    /// Whether CheckQuorum is enabled: leaders hold leases, and step down if they lose their
    /// quorum.
    pub check_quorum: bool,
    /// How many times slower the slowest disk may be than the fastest.
    pub(crate) disk_spread: u64,
    /// The maximum drift of a node's clock, in parts per thousand.
    pub(crate) drift_in_a_thousand: u64,
    /// The idle timeout of a session, measured by the timestamps in the log.
    pub(crate) session_expiry_ms: u64,
    /// The number of client pauses per million that last longer than the session timeout.
    pub(crate) doze_in_a_million: u32,
    /// All clocks tick at the same instants and at the same rate.
    pub(crate) is_in_step: bool,
}

impl Conditions {
    /// The conditions under which a plan is executed.
    pub fn for_plan(plan: &Plan) -> Self {
        let conditions = Self::for_seed(plan.seed);
        let conditions =
            plan.server_settings.map_or(conditions, |settings| conditions.with_settings(settings));
        if plan.is_calm { conditions.without_faults() } else { conditions }
    }

    /// Applies the plan's server settings, because its faults are timed for those election
    /// timeouts.
    fn with_settings(self, settings: ServerSettings) -> Self {
        let ticks = |ms: u64| u32::try_from(ms.div_ceil(TICK_NS / MILLISECOND)).unwrap_or(u32::MAX);
        Self {
            snapshot_entries: settings.snapshot_entries(1),
            chunk_bytes: settings.snapshot_chunk_bytes as usize,
            segment_bytes: settings.segment_bytes.map_or(self.segment_bytes, |it| it as usize),
            election_ticks: (
                ticks(settings.election_timeout_min_ms),
                ticks(settings.election_timeout_max_ms),
            ),
            heartbeat_ticks: ticks(ServerSettings::HEARTBEAT_MS),
            pre_vote: settings.elections.has_pre_vote(),
            check_quorum: settings.elections.checks_quorum(),
            ..self
        }
    }

    /// Keeps the server settings but removes all background faults: links and disks are healthy,
    /// and clocks agree.
    fn without_faults(self) -> Self {
        let links = LinkProfile {
            late_in_a_million: 0,
            lost_in_a_million: 0,
            doubled_in_a_million: 0,
            client_lost_in_a_million: 0,
            ..self.links
        };
        let disks = DiskProfile { slow_in_a_million: 0, failing_in_a_million: 0, ..self.disks };
        Self {
            links,
            disks,
            disk_spread: 1,
            drift_in_a_thousand: 0,
            session_expiry_ms: SESSION_EXPIRY_MS,
            doze_in_a_million: 0,
            ..self
        }
    }

    pub(crate) fn for_seed(seed: u64) -> Self {
        let mut conditions = Self::new(&mut SimRng::new(seed, 0));
        // Use a separate random stream, so that existing seeds keep the values from the first one.
        conditions.add_sessions(&mut SimRng::new(seed, 4));
        // Some seeds take a snapshot every few entries, or after every entry. Snapshots are then
        // taken, sent and installed while the log is changing.
        let rng = &mut SimRng::new(seed, 6);
        if rng.below(8) == 0 {
            conditions.snapshot_entries = rng.between((1, 12));
        }
        // Chunk sizes range from a few values to a whole snapshot.
        conditions.chunk_bytes = 64 << SimRng::new(seed, 7).below(8);
        // In some seeds, disks occasionally fail a sync.
        let rng = &mut SimRng::new(seed, 10);
        if rng.below(4) == 0 {
            conditions.disks.failing_in_a_million = in_a_million(rng, (200, 2_000));
        }
        conditions
    }

    /// Chooses session expiry, message loss on client links, and whether clocks tick in lockstep.
    fn add_sessions(&mut self, rng: &mut SimRng) {
        if rng.below(4) == 0 {
            self.session_expiry_ms = rng.between((300, 2_000));
            self.doze_in_a_million = 10_000;
        }
        if rng.below(3) == 0 {
            self.links.client_lost_in_a_million = in_a_million(rng, (500, 5_000));
        }
        self.is_in_step = rng.below(6) == 0;
        if self.is_in_step {
            self.drift_in_a_thousand = 0;
        }
    }

    /// The cluster size of a seed if the user does not set one. Most seeds have five nodes.
    pub fn nodes(seed: u64) -> u32 {
        match SimRng::new(seed, 9).below(8) {
            0 => 3,
            1 => 4,
            2 => 6,
            _ => 5,
        }
    }

    /// The liveness bounds that a correct server meets under these conditions.
    pub fn bounds(&self, nodes: u32) -> LivenessBounds {
        let tick_ms = TICK_NS / MILLISECOND;
        let (shortest, longest) = self.election_ticks;
        // Allow for a slow clock, and round up to whole milliseconds.
        let slowest = |ticks: u32| {
            (u64::from(ticks) * tick_ms * (1_000 + self.drift_in_a_thousand)).div_ceil(1_000)
        };
        let votes_ns = 2 * self.links.delay_ns.1 + self.disks.sync_ns.1 * self.disk_spread;
        let stall_ns = self.disks.slow_ns.1 * self.disk_spread;
        let settings = ElectionSettings {
            nodes,
            timeout_ms: (u64::from(shortest) * tick_ms, slowest(longest)),
            tick_ms,
            window_ms: votes_ns.div_ceil(MILLISECOND),
            load: 1,
            client_ms: CLIENT_MS + stall_ns / MILLISECOND,
            pre_vote: self.pre_vote,
        };
        LivenessBounds::from_settings(&settings).with_recovery_allowance(&settings)
    }

    fn new(rng: &mut SimRng) -> Self {
        let severity = rng.below(4);
        let rarely = |rng: &mut SimRng, most: u64| in_a_million(rng, (0, most * severity));
        let shortest = rng.between((50 * MICROSECOND, 500 * MICROSECOND));
        let longest = shortest + rng.between((100 * MICROSECOND, 2 * MILLISECOND));
        let (shortest_ticks, heartbeat_ticks) = match rng.below(3) {
            0 => (10, 3),
            1 => (16, 4),
            _ => (30, 5),
        };
        let spread_ticks = if rng.below(3) == 0 { 2 } else { shortest_ticks };
        Self {
            links: LinkProfile {
                delay_ns: (shortest, longest),
                late_in_a_million: rarely(rng, 4_000),
                late_ns: (10 * MILLISECOND, 200 * MILLISECOND * (severity + 1)),
                lost_in_a_million: rarely(rng, 4_000),
                doubled_in_a_million: rarely(rng, 8_000),
                client_lost_in_a_million: 0,
            },
            disks: DiskProfile {
                sync_ns: (80 * MICROSECOND, rng.between((200 * MICROSECOND, 3 * MILLISECOND))),
                slow_in_a_million: rarely(rng, 2_000),
                slow_ns: (5 * MILLISECOND, 400 * MILLISECOND),
                failing_in_a_million: rarely(rng, 20),
            },
            power_in_a_million: 500_000,
            snapshot_entries: rng.between((20, 400)),
            chunk_bytes: 1 << 20,
            segment_bytes: 4_096 << rng.below(4),
            election_ticks: (shortest_ticks, shortest_ticks + spread_ticks),
            heartbeat_ticks,
            pre_vote: rng.below(4) > 0,
            check_quorum: true,
            disk_spread: 1 + rng.below(3) * rng.below(8),
            drift_in_a_thousand: rng.below(4) * 10,
            session_expiry_ms: SESSION_EXPIRY_MS,
            doze_in_a_million: 0,
            is_in_step: false,
        }
    }
}

fn in_a_million(rng: &mut SimRng, range: (u64, u64)) -> u32 {
    u32::try_from(rng.between(range)).expect("the range is below a million")
}
