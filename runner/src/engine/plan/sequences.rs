//! Fault sequences that are known to expose bugs. Most real bugs need several faults, each timed
//! relative to the previous one.

use crate::engine::nemesis::{Trigger, TriggerKind, UntilFailover};
use crate::engine::rng::SeededRng;

/// A sequence of related faults, in injection order.
pub(super) type FaultSequence = &'static [SequenceStep];

/// One fault in a sequence.
#[derive(Debug)]
pub(super) struct SequenceStep {
    /// The slug in the catalogue.
    pub(super) fault: &'static str,
    /// The range for the start time, as a percentage of the previous fault's duration after its
    /// start.
    pub(super) after_percent: (u64, u64),
    /// The range for the duration, in tenths of an election. `None` means very short.
    pub(super) elections: Option<(u64, u64)>,
    /// The trigger to wait for after the start time. If it does not fire within one or a few
    /// elections, the fault is injected anyway.
    pub(super) on: Option<TriggerKind>,
    /// Hit the same node as the previous fault, if the role allows it.
    pub(super) same_node: bool,
    /// Go on beyond the planned duration until another leader has acknowledged a write, and then for
    /// this many tenths of an election.
    pub(super) after_failover: Option<u64>,
}

/// Long enough after a failover for clients to read from both leaders, in tenths of an election.
pub(super) const BRIEFLY: u64 = 3;

/// The wait for a failover outside the opening. The fault continues for `tenths` of an election.
pub(super) fn failover(election_ms: u64, tenths: u64) -> UntilFailover {
    UntilFailover { after_ms: tenths * election_ms / 10, within_ms: 4 * election_ms }
}

/// The maximum delay between a trigger and its fault.
const LATE_MS: u64 = 40;
/// The duration of a very short fault, which is less than an election.
const AT_ONCE_MS: (u64, u64) = (50, 200);

impl SequenceStep {
    const fn on(self, on: TriggerKind) -> SequenceStep {
        SequenceStep { on: Some(on), ..self }
    }

    const fn again(self) -> SequenceStep {
        SequenceStep { same_node: true, ..self }
    }

    const fn until_failover(self) -> SequenceStep {
        self.beyond_failover(BRIEFLY)
    }

    const fn beyond_failover(self, tenths: u64) -> SequenceStep {
        SequenceStep { after_failover: Some(tenths), ..self }
    }

    /// The trigger, with timeouts scaled to the server's election time.
    pub(super) fn trigger(&self, election_ms: u64, rng: &mut SeededRng) -> Option<Trigger> {
        let on = self.on?;
        // File events are rare, because snapshots and log segments are only created occasionally.
        let is_seldom = matches!(
            on,
            TriggerKind::NewFile | TriggerKind::RenamedFile | TriggerKind::RemovedFile
        );
        let within_ms = if is_seldom { 3 * election_ms } else { election_ms };
        let after_ms = rng.below(LATE_MS);
        Some(Trigger { on, entries: None, after_ms, within_ms, injects_on_timeout: true })
    }

    /// A random duration, scaled to the server's election time.
    pub(super) fn lasts_ms(&self, election_ms: u64, rng: &mut SeededRng) -> u64 {
        let (from_ms, to_ms) = match self.elections {
            None => (AT_ONCE_MS.0, AT_ONCE_MS.1.min(election_ms / 2)),
            Some((from, to)) => (from * election_ms / 10, to * election_ms / 10),
        };
        rng.between(from_ms, to_ms)
    }
}

const fn first(fault: &'static str, elections: Option<(u64, u64)>) -> SequenceStep {
    then((0, 0), fault, elections)
}

const fn then(
    after_percent: (u64, u64),
    fault: &'static str,
    elections: Option<(u64, u64)>,
) -> SequenceStep {
    SequenceStep {
        fault,
        after_percent,
        elections,
        on: None,
        same_node: false,
        after_failover: None,
    }
}

/// Start at about the time the previous fault ends, slightly before or after.
const AS_IT_ENDS: (u64, u64) = (95, 102);
/// Long enough for a new leader to be elected and to commit.
const UNTIL_REELECTION: Option<(u64, u64)> = Some((14, 20));
/// Long enough for the log to move far ahead of the node.
const LONG_AWAY: Option<(u64, u64)> = Some((35, 50));
const AT_ONCE: Option<(u64, u64)> = None;

/// Follows a sequence in which nodes were down or isolated.
pub(super) static KILL_DURING_CATCH_UP: SequenceStep =
    first("kill-follower", AT_ONCE).on(TriggerKind::CatchUp);

/// In some runs, removes a member for half of the run, alongside the other sequences.
pub(super) static LONG_REMOVAL: SequenceStep = first("membership-remove-follower", LONG_AWAY);

/// The opening's faults on the leader. A pass requires a failover during each.
pub(super) const LEADER_FAULTS: [&str; 3] =
    ["kill-leader", "pause-leader", "partition-leader-with-clients"];
pub(super) const LEADER_FAULTS_FOR_FEW_CLIENTS: [&str; 3] =
    ["kill-leader", "pause-leader", "partition-isolate-leader"];
/// A pass requires the first of these that the target supports.
pub(super) const MAJORITY_KILLS: [&str; 2] = ["kill-majority", "kill-random-majority"];

/// The sequences that come first, because they turn the most bugs into something that clients or
/// status polls can see. There are two themes, which alternate: leaders that are cut off, and
/// crashes. Each entry lists variants, of which the first usable one is taken.
pub(super) static CORE: [&[&[FaultSequence]]; 2] = [
    &[&[SPLIT_BRAIN, SPLIT_BRAIN_OF_THREE], &[PAUSED_AND_ISOLATED], &[DIES_CUT_OFF]],
    &[&[LEADER_RESTARTS], &[BARE_MAJORITY_LOSES_POWER, BARE_MAJORITY_DIES], &[BLACKOUT]],
];

/// Both sides of a partition have several nodes and clients that write.
const SPLIT_BRAIN: FaultSequence =
    &[first("partition-minority-with-clients", UNTIL_REELECTION).until_failover()];
const SPLIT_BRAIN_OF_THREE: FaultSequence =
    &[first("partition-leader-with-clients", UNTIL_REELECTION).until_failover()];

/// The leader is back before another one is elected, and may serve while it replays its log.
const LEADER_RESTARTS: FaultSequence = &[first("kill-leader", AT_ONCE)];

/// Writes are acknowledged by a bare majority, which then crashes. Only one of its nodes returns, to
/// form a majority with those that were cut off. The writes survive only if that node has persisted
/// them and refuses to vote for a shorter log.
const BARE_MAJORITY_DIES: FaultSequence = &[
    first("partition-halves", Some((12, 16))),
    then((35, 45), "kill-healthy-follower", AT_ONCE),
    then((0, 0), "kill-healthy", UNTIL_REELECTION).until_failover(),
];
const BARE_MAJORITY_LOSES_POWER: FaultSequence = &[
    first("partition-halves", Some((12, 16))),
    then((35, 45), "power-healthy-follower", AT_ONCE),
    then((0, 0), "kill-healthy", UNTIL_REELECTION).until_failover(),
];

/// Like [`BARE_MAJORITY_DIES`], but the node that returns is the leader, whose disk was behind its
/// followers'.
const SLOW_LEADER_RETURNS_ALONE: FaultSequence = &[
    first("partition-halves", Some((20, 24))),
    then((5, 10), "disk-slow-leader", Some((14, 16))),
    then((55, 65), "kill-healthy-followers", Some((20, 25))).until_failover(),
    then((0, 0), "kill-leader", AT_ONCE),
];

/// All nodes lose power at once.
const BLACKOUT: FaultSequence = &[first("power-cluster", AT_ONCE)];

/// A voter is cut off after an election and restarts, so that its status shows only what it had
/// persisted. No leader can repair its term or its log first.
const VOTER_RESTARTS_ISOLATED: FaultSequence = &[
    first("pause-leader", UNTIL_REELECTION),
    then((5, 10), "partition-isolate-follower", Some((16, 20))).on(TriggerKind::NewLeader),
    then((95, 100), "kill-follower", AT_ONCE).again(),
];

/// A new leader is slow to commit its first entry, while clients read from it.
const SLOW_SUCCESSION: FaultSequence = &[
    first("link-delay-follower", Some((25, 35))),
    then((0, 5), "link-delay-follower", Some((25, 35))),
    then((20, 40), "kill-leader", AT_ONCE),
];

/// The sequences that follow the core ones, if there is time. Each exposes bugs that almost nothing
/// else does.
pub(super) static ESSENTIAL: &[FaultSequence] = &[
    SUCCESSOR_DIES,
    SLOW_LEADER_RETURNS_ALONE,
    VOTER_RESTARTS_ISOLATED,
    SLOW_SUCCESSION,
    LEADER_CANNOT_RECEIVE,
    KILLED_AS_IT_WRITES,
    SENDER_DIES,
    SENT_TWICE,
    HALF_OF_THE_MEMBERS,
    CHANGED_TWICE,
    FAILED_TRANSFER,
    FAILED_DISKS,
    CLOCK_JUMPS_THEN_ISOLATED,
    DIES_AS_IT_IS_BACK,
    SUCCESSOR_WITH_WRITES_DIES,
    TRANSFER_THEN_ISOLATED,
    LEADER_LEAVES,
    LEFT_AND_RESTARTED,
    AWAY_OVER_A_CHANGE,
    SLOW_AND_CUT_OFF,
];

/// All sequences, grouped by theme. A run takes one from each group in turn.
pub(super) static SEQUENCES: [&[FaultSequence]; 6] =
    [SUCCESSION, DEPOSED, RECOVERY, LINKS, REQUESTS, DISKS];

/// An isolated leader that accepted writes has the longest log, but not the most up-to-date one.
/// Its successor dies while writing its first entries.
const SUCCESSOR_DIES: FaultSequence = &[
    first("kill-follower", Some((32, 38))),
    then((5, 10), "partition-isolate-leader", UNTIL_REELECTION),
    then((5, 10), "kill-leader", Some((20, 25))).on(TriggerKind::NewLeader),
];

/// An isolated leader dies with uncommitted entries. After the restart, it must not assume that
/// other nodes have them.
const DIES_CUT_OFF: FaultSequence = &[
    first("partition-isolate-leader", Some((24, 30))),
    then((55, 70), "kill-follower", AT_ONCE).again(),
];

/// An isolated leader dies just as it is told to truncate its uncommitted entries.
const DIES_AS_IT_IS_BACK: FaultSequence = &[
    first("partition-isolate-leader", UNTIL_REELECTION),
    then((101, 110), "kill-follower", AT_ONCE).again(),
];

/// An isolated leader rejoins after two leader changes.
const SUCCESSOR_WITH_WRITES_DIES: FaultSequence = &[
    first("partition-isolate-leader", Some((26, 34))),
    then((55, 65), "kill-leader", UNTIL_REELECTION),
];

/// Rapid leader changes that leave diverging logs.
const SUCCESSION: &[FaultSequence] = &[
    // Figure 8 of the Raft paper: successive leaders are isolated with uncommitted entries, and
    // each rejoins as the next one leaves. Another node is down, so no election can succeed without
    // the nodes that rejoin.
    &[
        first("kill-follower", Some((42, 50))),
        then((5, 10), "partition-isolate-leader", UNTIL_REELECTION),
        then((5, 10), "partition-isolate-leader", UNTIL_REELECTION).on(TriggerKind::NewLeader),
        then((100, 110), "kill-leader", AT_ONCE),
    ],
    SUCCESSOR_DIES,
    DIES_CUT_OFF,
    DIES_AS_IT_IS_BACK,
    SUCCESSOR_WITH_WRITES_DIES,
    // A new leader dies just before or after its first entry, while the old leader is still down.
    &[
        first("kill-leader", UNTIL_REELECTION),
        then((5, 10), "kill-leader", UNTIL_REELECTION).on(TriggerKind::NewLeader),
    ],
    // The leader restarts before another one is elected, and the leader is then killed again.
    &[first("kill-leader", AT_ONCE), then((100, 400), "kill-leader", Some((7, 9)))],
    // A follower misses a leader change, and with it the old leader's last messages.
    &[first("pause-follower", LONG_AWAY), then((15, 30), "kill-leader", UNTIL_REELECTION)],
];

/// A paused leader resumes with reads pending, and cannot learn of its successor.
const PAUSED_AND_ISOLATED: FaultSequence = &[
    first("partition-leader-with-clients", Some((26, 32))).beyond_failover(12),
    then((0, 2), "pause-leader", UNTIL_REELECTION).until_failover(),
];

/// A leader can send but not receive. When it steps down, the others already have the writes it
/// accepted.
const LEADER_CANNOT_RECEIVE: FaultSequence = &[first("partition-leader-deaf", UNTIL_REELECTION)];

/// A leader's clock jumps, which can extend its lease, while it serves clients that cannot reach any
/// other node.
const CLOCK_JUMPS_THEN_ISOLATED: FaultSequence = &[
    first("clock-jump-leader", Some((30, 35))),
    then((5, 15), "partition-leader-with-clients", Some((20, 25))).until_failover(),
];

/// Leaders that do not know they were deposed, or have only just found out.
const DEPOSED: &[FaultSequence] = &[
    CLOCK_JUMPS_THEN_ISOLATED,
    SPLIT_BRAIN,
    // A rejoining node starts an election at once, while the newly isolated leader still trusts its
    // lease.
    &[
        first("partition-isolate-follower", UNTIL_REELECTION),
        then(AS_IT_ENDS, "partition-leader-with-clients", UNTIL_REELECTION),
    ],
    // Leaders are paused beyond their lease. They resume while another leader serves and their
    // clients are still waiting.
    &[first("pause-leader", Some((9, 13))), then(AS_IT_ENDS, "pause-leader", UNTIL_REELECTION)],
    PAUSED_AND_ISOLATED,
    LEADER_CANNOT_RECEIVE,
    // A leader is isolated during a leadership transfer, together with clients that keep reading
    // from it.
    &[
        first("transfer-follower", Some((5, 8))),
        then((0, 5), "partition-leader-with-clients", UNTIL_REELECTION),
    ],
];

/// Kills nodes between the steps of writing a snapshot and compacting the log.
const KILLED_AS_IT_WRITES: FaultSequence = &[
    first("kill-follower", AT_ONCE).on(TriggerKind::NewFile),
    then((400, 500), "kill-follower", AT_ONCE).on(TriggerKind::RenamedFile),
    then((400, 500), "kill-leader", AT_ONCE).on(TriggerKind::RemovedFile),
];

/// A node is down until it needs a snapshot, and the sender then dies.
const SENDER_DIES: FaultSequence = &[
    first("kill-follower", LONG_AWAY),
    then((95, 99), "kill-leader", AT_ONCE).on(TriggerKind::CatchUp),
];

/// A slow catch-up is interrupted twice, after some data has arrived but before its acknowledgement
/// has.
const SENT_TWICE: FaultSequence = &[
    first("kill-follower", Some((20, 30))),
    then((85, 95), "link-delay-follower", Some((25, 30))).again(),
    then((25, 35), "link-reset-follower", AT_ONCE).again(),
    then((300, 500), "partition-isolate-follower", AT_ONCE).again(),
];

/// Restarts and catch-up.
const RECOVERY: &[FaultSequence] = &[
    // A node is killed again before it has recovered.
    &[
        first("kill-follower", AT_ONCE),
        then((100, 110), "kill-follower", AT_ONCE).again(),
        then((100, 130), "kill-follower", AT_ONCE).again(),
    ],
    // A rolling restart while one node is isolated.
    &[
        first("partition-isolate-follower", Some((40, 50))),
        then((5, 15), "kill-follower", AT_ONCE),
        then((500, 700), "kill-follower", AT_ONCE),
        then((500, 700), "kill-leader", AT_ONCE),
    ],
    KILLED_AS_IT_WRITES,
    SENDER_DIES,
    SENT_TWICE,
    LEADER_RESTARTS,
    BARE_MAJORITY_DIES,
    VOTER_RESTARTS_ISOLATED,
];

/// A run ends with the first of these that it supports. No later fault can then hide a leader that
/// has failed to reconnect to its peers.
pub(super) static LAST: [FaultSequence; 2] = [
    &[
        first("membership-replace-follower", UNTIL_REELECTION),
        then((0, 10), "kill-follower", Some((20, 25))),
        then((101, 110), "partition-isolate-leader", AT_ONCE),
        then((150, 300), "partition-isolate-leader", AT_ONCE),
    ],
    FLAPPING_LEADER,
];

/// The leader's links go down and up faster than an election.
const FLAPPING_LEADER: FaultSequence = &[
    first("partition-isolate-leader", AT_ONCE),
    then((150, 300), "partition-isolate-leader", AT_ONCE),
    then((150, 300), "partition-isolate-leader", AT_ONCE),
];

/// Slow, flapping and partial connectivity.
const LINKS: &[FaultSequence] = &[
    // Requests stall, clients retry elsewhere, and both copies are committed. This is caused by
    // pausing followers for less than an election, or by limiting bandwidth.
    &[
        first("pause-followers", Some((4, 6))),
        then((250, 300), "pause-followers", Some((4, 6))),
        then((250, 300), "pause-followers", Some((4, 6))),
    ],
    &[first("link-slow-leader", Some((20, 30)))],
    FLAPPING_LEADER,
    &[
        first("partition-isolate-follower", AT_ONCE),
        then((150, 300), "partition-isolate-follower", AT_ONCE).again(),
        then((150, 300), "partition-isolate-follower", AT_ONCE).again(),
        then((150, 300), "partition-isolate-follower", AT_ONCE).again(),
    ],
    // Elections in a partially connected cluster.
    &[first("partition-ring", Some((20, 30))), then((20, 40), "kill-leader", AT_ONCE)],
    &[first("partition-bridge", Some((20, 30))), then((20, 40), "pause-leader", UNTIL_REELECTION)],
    SLOW_SUCCESSION,
];

/// While some nodes are slow, the others form a majority of the old configuration but not of the
/// new one.
const HALF_OF_THE_MEMBERS: FaultSequence = &[
    first("link-delay-follower", Some((30, 40))),
    then((0, 5), "link-delay-follower", Some((30, 40))),
    then((5, 10), "membership-remove-follower", Some((8, 12))),
];

/// Two membership changes in two terms, the first on an isolated leader.
const CHANGED_TWICE: FaultSequence = &[
    first("membership-cut-off-leader", Some((28, 35))),
    then((50, 65), "membership-remove-follower", UNTIL_REELECTION),
];

/// A leader must resume its work after a transfer to an unresponsive node.
const FAILED_TRANSFER: FaultSequence = &[first("transfer-cut-off", UNTIL_REELECTION)];

/// The new leader after a transfer is isolated, steps down and rejoins.
const TRANSFER_THEN_ISOLATED: FaultSequence = &[
    first("transfer-follower", Some((3, 6))),
    then((120, 200), "partition-isolate-leader", UNTIL_REELECTION),
];

/// The leader is removed, and the others continue.
const LEADER_LEAVES: FaultSequence = &[first("membership-remove-leader", UNTIL_REELECTION)];

/// Nodes that restart after a member's removal must remember the removal.
const LEFT_AND_RESTARTED: FaultSequence = &[
    first("membership-remove-follower", LONG_AWAY),
    then((20, 30), "kill-follower", AT_ONCE),
    then((200, 300), "kill-leader", AT_ONCE),
];

/// A node that was down must learn of a membership change while it catches up.
const AWAY_OVER_A_CHANGE: FaultSequence = &[
    first("kill-follower", Some((22, 28))),
    then((10, 20), "membership-remove-follower", LONG_AWAY),
];

/// Membership changes and leadership transfers.
const REQUESTS: &[FaultSequence] = &[
    TRANSFER_THEN_ISOLATED,
    LEADER_LEAVES,
    LEFT_AND_RESTARTED,
    AWAY_OVER_A_CHANGE,
    HALF_OF_THE_MEMBERS,
    CHANGED_TWICE,
    FAILED_TRANSFER,
    // Elections while a member is removed, and while one starts with an empty disk.
    &[
        first("membership-remove-follower", Some((30, 40))),
        then((10, 25), "kill-leader", UNTIL_REELECTION),
    ],
    &[first("membership-replace-follower", Some((30, 40))), then((40, 90), "kill-leader", AT_ONCE)],
];

/// One node dies with a torn write, and another gets an fsync error.
const FAILED_DISKS: FaultSequence = &[
    first("disk-torn-follower", Some((8, 12))),
    then((110, 130), "disk-fails-follower", Some((8, 12))),
];

/// A leader is isolated while its writes are still pending, and must truncate entries that are not
/// on disk yet.
const SLOW_AND_CUT_OFF: FaultSequence = &[
    first("disk-slow-leader", Some((30, 35))),
    then((15, 25), "partition-isolate-leader", Some((12, 16))),
];

/// Disk faults.
const DISKS: &[FaultSequence] = &[
    BARE_MAJORITY_LOSES_POWER,
    SLOW_LEADER_RETURNS_ALONE,
    BLACKOUT,
    SLOW_AND_CUT_OFF,
    // A restarted node receives entries that its leader is still writing.
    &[first("kill-follower", LONG_AWAY), then((60, 75), "disk-slow-leader", Some((20, 25)))],
    FAILED_DISKS,
    // The new leader has the entries that the old leader's disk lost.
    &[first("disk-fails-leader", UNTIL_REELECTION)],
    &[first("disk-torn-leader", AT_ONCE), then((100, 400), "kill-leader", AT_ONCE)],
    // Slow disks delay votes until the candidate has timed out and started another election.
    &[first("disk-slow-followers", Some((35, 45))), then((5, 10), "kill-leader", Some((30, 35)))],
    // A leader keeps sending messages while it waits for its disk.
    &[
        first("disk-slow-leader", UNTIL_REELECTION),
        then((30, 60), "disk-slow-follower", UNTIL_REELECTION),
    ],
];
