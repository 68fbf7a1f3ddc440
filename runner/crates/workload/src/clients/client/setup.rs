//! The settings of one client, derived from the plan.

use whitewater_checker::internal::MILLISECOND;
use whitewater_schedule::workload::{ClientPlan, Probing};

/// A leader reader sends requests this many times less often than a client. Most of its reads reveal
/// nothing.
const LEADER_READER_SLOWDOWN: u64 = 5;
/// The shortest interval between two reads of a leader reader.
const LEADER_READER_PAUSE_MIN_NS: u64 = 50 * MILLISECOND;

#[derive(Clone, Copy, Debug)]
pub struct ClientSetup {
    /// The client's number, starting at 0.
    pub number: u32,
    pub clients: u32,
    /// The number of nodes, which are numbered from 1.
    pub nodes: u32,
    pub seed: u64,
    pub deadline_ns: u64,
    /// The interval between the starts of two operations, or 0 for no rate limit.
    pub(crate) pause_ns: u64,
    /// The same for the writes that this client adds to a heavy load or a flood.
    pub(crate) heavy_pause_ns: u64,
    /// Whether clients start their operations in groups. On a fast server, evenly spaced
    /// transactions would never overlap, and so would not test isolation.
    pub is_grouped: bool,
    /// Extra client behaviours. Leader readers are numbered after the ordinary clients.
    pub probing: Probing,
    /// Idle periods that let the session expire, if any.
    pub idle: Option<IdlePeriod>,
}

#[derive(Clone, Copy, Debug)]
pub struct IdlePeriod {
    /// The probability of an idle period after an operation, per million.
    pub in_a_million: u32,
    pub for_ns: u64,
}

impl ClientSetup {
    pub fn from_plan(plan: ClientPlan<'_>, number: u32) -> Self {
        let workload = plan.workload;
        let pause_ns = match workload.rate {
            0 => 0,
            rate => 1_000 * MILLISECOND * u64::from(workload.clients) / u64::from(rate),
        };
        let pause_ns = match number < workload.clients {
            true => pause_ns,
            false if number >= workload.clients + workload.probing.leader_readers => 0,
            false => (pause_ns * LEADER_READER_SLOWDOWN).max(LEADER_READER_PAUSE_MIN_NS),
        };
        let Probing {
            leader_readers, burst_clients, flood_clients, heavy_times, flood_times, ..
        } = workload.probing;
        let is_flood = number >= workload.clients + leader_readers + burst_clients;
        let (sharing, times) =
            if is_flood { (flood_clients, flood_times) } else { (burst_clients, heavy_times) };
        Self {
            heavy_pause_ns: (1_000 * MILLISECOND * u64::from(sharing))
                .checked_div(u64::from(times) * u64::from(workload.rate))
                .unwrap_or(0),
            number,
            clients: workload.clients,
            nodes: plan.nodes,
            seed: plan.seed,
            deadline_ns: workload.operation_deadline_ms * MILLISECOND,
            pause_ns,
            is_grouped: workload.is_transactional(),
            probing: workload.probing,
            idle: None,
        }
    }
}
