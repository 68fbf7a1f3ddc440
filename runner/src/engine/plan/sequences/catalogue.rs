//! The list of fault sequences. A role always means the node that had it when the sequence began.

use super::SequenceSpec;
use super::step::Time::{Millis, Tenths};
use super::step::{END, Step, Time, step};
use crate::engine::nemesis::{Role, TriggerKind};
use crate::engine::workload::Load::{Heavy, ReadOnly, Usual};

const LEADER: &[Role] = &[Role::Leader];
const CHOSEN: &[Role] = &[Role::Chosen];
const MINORITY: &[Role] = &[Role::Minority];
const FOLLOWERS: &[Role] = &[Role::Followers];
const LEADER_SIDE: &[Role] = &[Role::Leader, Role::Others];
const CHOSEN_SIDE: &[Role] = &[Role::Chosen, Role::Others];
const ALL: &[Role] = &[Role::Leader, Role::Followers];

pub(in crate::engine::plan) const POWER_LOSS: &str = "power-random";
pub(in crate::engine::plan) const PLAIN_KILL: &str = crate::engine::nemesis::slugs::PLAIN_KILL;

const NONE: Time = Time::ZERO;
/// The downtime of an immediate restart, or the time for a few writes.
const MOMENT: Time = Millis(40, 100);
/// Long enough for clients to read every key in use.
const READS: Time = Millis(150, 250);
/// Long enough for several status polls to show the same state.
const POLLS: Time = Millis(700, 800);
const ELECTION: Time = Tenths(14, 20);
/// Long enough for the others to compact their logs under a heavy load, if they take frequent snapshots.
const ABSENCE: Time = Millis(900, 1_300);

const fn sequence(
    name: &'static str,
    family: &'static str,
    steps: &'static [Step],
) -> SequenceSpec {
    SequenceSpec { name, family, steps, has_takeover: false }
}

const fn with_takeover(
    name: &'static str,
    family: &'static str,
    steps: &'static [Step],
) -> SequenceSpec {
    SequenceSpec { name, family, steps, has_takeover: true }
}

/// A fault that selects its nodes when it is injected.
const fn fault(slug: &'static str, lasts: Time) -> Step {
    step(slug, &[], lasts)
}

const fn hold(roles: &'static [Role], lasts: Time) -> Step {
    step("partition-hold", roles, lasts)
}

const fn isolate(roles: &'static [Role], lasts: Time) -> Step {
    step("partition-isolate-random", roles, lasts)
}

const fn pause(roles: &'static [Role], lasts: Time) -> Step {
    step("pause-random", roles, lasts)
}

const fn delay(roles: &'static [Role]) -> Step {
    step("link-delay-random", roles, NONE).until(END)
}

const fn slow_disk(roles: &'static [Role]) -> Step {
    step("disk-slow-random", roles, NONE)
}

const fn kill(roles: &'static [Role], lasts: Time) -> Step {
    step(PLAIN_KILL, roles, lasts)
}

/// A power loss if the run has them, and otherwise a kill.
const fn crash(roles: &'static [Role]) -> Step {
    step(POWER_LOSS, roles, MOMENT).or(PLAIN_KILL)
}

const fn at_step(crash: Step) -> Step {
    crash.on(TriggerKind::Step, Millis(600, 1_000), Millis(0, 20))
}

/// One of several crashes that walk through the steps of what the chosen node does after each restart.
const fn at_next_step(stage: u32) -> Step {
    let crash = crash(CHOSEN).on(TriggerKind::NextStep, Millis(600, 600), NONE);
    crash.stage(stage).until(stage + 1)
}

/// A crash during a sync that hangs, while the node's other threads may acknowledge its data.
const fn crash_in_sync(roles: &'static [Role]) -> Step {
    crash(roles).on(TriggerKind::Sync, Millis(300, 300), Millis(50, 80)).at_once()
}

const fn on_new_leader(step: Step) -> Step {
    step.on(TriggerKind::NewLeader, Tenths(30, 30), Millis(0, 10))
}

const fn in_catch_up(step: Step) -> Step {
    step.on(TriggerKind::CatchUp, Millis(500, 500), Millis(0, 40))
}

const REMOVAL: Step = step("membership-remove-follower", CHOSEN, READS).until(END);

/// Keeps the chosen node down until it needs a snapshot.
const FALLS_BEHIND: Step = kill(CHOSEN, ABSENCE).under(Heavy).until(1);

/// Leaves a bare majority, and lets it acknowledge writes that the rest does not have.
const BARE_MAJORITY: Step = hold(MINORITY, NONE).past_a_write(MOMENT).until(2);

/// Takes away all other copies of those writes. The remaining node has the longest log of the new
/// majority, so only it can be elected, and clients read its state.
const fn without(other_copies: &'static [Role]) -> Step {
    hold(other_copies, NONE).stage(2).past_a_write(READS)
}

/// A takeover with a fault on the deciding node in the middle, so that no other node can repair it.
/// The load is heavy until then, because a single lost write is often overwritten before it is read.
const fn decides(damage: Step) -> [Step; 3] {
    let (bare_majority, other_copies) = match damage.roles {
        // Held messages from the leader would be one more copy of what it is about to lose.
        [Role::Leader] => (isolate(MINORITY, NONE).past_a_write(MOMENT).until(2), CHOSEN_SIDE),
        _ => (BARE_MAJORITY, LEADER_SIDE),
    };
    [bare_majority.under(Heavy), damage.stage(1).until(2), without(other_copies).under(Usual)]
}

/// Makes the node of the previous fault the leader. It can follow any sequence or single fault.
pub(in crate::engine::plan) const TAKEOVER: SequenceSpec =
    sequence("takeover", "partition", &[BARE_MAJORITY, without(LEADER_SIDE)]);

/// Every follower is killed inside a write, so that whichever leads next has recovered from one.
const CRASHES_IN_WRITES: SequenceSpec = sequence(
    "crashes-in-writes",
    "kill",
    &[kill(MINORITY, MOMENT), kill(CHOSEN_SIDE, MOMENT).stage(1)],
);

/// These need no election, so even the slowest server has time for them.
pub(in crate::engine::plan) static RESTARTS: &[SequenceSpec] = &[
    CRASHES_IN_WRITES,
    // The leader is back before another one is elected, and may serve while it replays its log.
    sequence("leader-restarts", "kill", &[kill(LEADER, MOMENT)]),
];

/// Crash-recovery bugs need many crashes, so these recur between the other sequences. The leader
/// stays in office, and notices a follower that has lost what it acknowledged.
pub(in crate::engine::plan) static CRASHES: &[SequenceSpec] = &[
    sequence(
        "crashes-at-steps",
        "kill",
        &[
            at_step(crash(FOLLOWERS)),
            at_step(crash(FOLLOWERS)).stage(1),
            at_step(kill(FOLLOWERS, MOMENT)).stage(2),
            at_step(crash(FOLLOWERS)).stage(3),
        ],
    ),
    // Each crash waits for its step from the moment when the node is started.
    sequence(
        "crashes-at-boot",
        "kill",
        &[
            crash(CHOSEN).until(1),
            at_step(crash(CHOSEN)).stage(1).until(2),
            at_step(crash(CHOSEN)).stage(2).until(3),
            at_step(crash(CHOSEN)).stage(3).until(4),
            at_step(crash(CHOSEN)).stage(4),
        ],
    ),
    SequenceSpec { name: "crash-in-write-decides", has_takeover: true, ..CRASHES_IN_WRITES },
];

/// The most revealing sequences, in this order. Each tests another part of Raft, and turns hidden
/// damage into something that clients or status polls can see.
pub(in crate::engine::plan) static CORE: &[SequenceSpec] = &[
    // A cut-off leader rejoins while its clients are still waiting. It truncates its log, and then
    // has to recover from that log.
    with_takeover(
        "long-tail-truncated",
        "partition",
        &[
            hold(LEADER, NONE).with_burst().past_a_write(NONE),
            kill(LEADER, MOMENT).or("pause-random").stage(1).after(Millis(250, 350)),
        ],
    ),
    // The voters crash before the new leader's first entry has made their votes durable in passing.
    sequence(
        "voters-crash-after-election",
        "kill",
        &[
            slow_disk(FOLLOWERS).or("link-delay-random").until(3),
            hold(LEADER, NONE).stage(1).until(3),
            on_new_leader(crash(FOLLOWERS)).at_once().stage(2).until(3),
        ],
    ),
    sequence("crashed-follower-decides", "kill", &decides(crash_in_sync(CHOSEN))),
    sequence(
        "restart-after-removal",
        "membership",
        &[
            fault("membership-remove-follower", READS).until(END),
            fault("kill-follower", MOMENT).stage(1).then_wait(Millis(1_500, 1_600)),
        ],
    ),
    // A paused leader resumes with reads pending, and cannot learn of its successor.
    sequence(
        "paused-leader-cut-off",
        "pause",
        &[
            fault("partition-leader-with-clients", NONE).past_a_write(Millis(500, 600)),
            pause(LEADER, NONE).past_a_write(READS),
        ],
    ),
    sequence("failed-sync-decides", "disk", &decides(step("disk-fails-random", CHOSEN, READS))),
    // The old leader has the longest log, but only the chosen node has the new leader's writes. That
    // node lags at first, so that it does not become the new leader itself.
    sequence(
        "long-tail-campaigns",
        "partition",
        &[
            hold(CHOSEN, NONE).past_a_write(NONE).until(1),
            hold(LEADER_SIDE, NONE).stage(1).with_burst().past_a_write(MOMENT).until(2),
            hold(MINORITY, NONE).stage(2).past_a_write(READS),
        ],
    ),
    sequence("blackout", "power", &[step(POWER_LOSS, ALL, MOMENT)]),
    sequence("crashed-leader-decides", "kill", &decides(crash_in_sync(LEADER))),
    // Both sides of a partition have several nodes and clients that write.
    sequence(
        "split-brain",
        "partition",
        &[fault("partition-minority-with-clients", ELECTION)
            .or("partition-leader-with-clients")
            .past_a_write(READS)],
    ),
    // The second restart reads what the node has written after the torn record.
    sequence(
        "torn-write-two-restarts",
        "disk",
        &[step("disk-torn-random", MINORITY, MOMENT), kill(MINORITY, MOMENT).stage(1).after(READS)],
    ),
    // A new leader has not heard of the last commits, and is slow to commit its own first entry.
    sequence(
        "slow-succession",
        "link",
        &[
            delay(LEADER).under(Heavy),
            hold(LEADER, NONE).or(PLAIN_KILL).stage(1).after(READS).past_a_write(NONE),
            slow_disk(MINORITY).or("link-delay-random").stage(1).after(Millis(260, 260)).until(END),
        ],
    ),
    // The others commit the leader's last writes, but it gets their replies only in a later term.
    sequence(
        "replies-after-leader-change",
        "partition",
        &[
            step("partition-hold-incoming", LEADER, READS).with_burst().until(1),
            hold(LEADER, NONE).stage(1).past_a_write(MOMENT),
        ],
    ),
    // A slow catch-up is interrupted after some data has arrived, but before its acknowledgement has.
    // Without writes, no newer snapshot replaces the one whose transfer was interrupted.
    with_takeover(
        "catch-up-interrupted",
        "link",
        &[
            FALLS_BEHIND,
            delay(CHOSEN).stage(1).under(ReadOnly),
            step("partition-hold-outgoing", CHOSEN, READS)
                .stage(2)
                .after(Millis(250, 450))
                .until(3),
            step("link-reset-random", CHOSEN, MOMENT).stage(3),
            step("link-reset-random", CHOSEN, MOMENT).stage(4).after(Millis(250, 450)),
        ],
    ),
    // Like a suspended virtual machine, the leader misses the election and has no time to step down.
    // The first message of the new term that it sees comes from its successor.
    sequence(
        "suspended-leader-returns",
        "pause",
        &[
            pause(LEADER, NONE).until(END),
            isolate(LEADER, NONE).past_a_write(NONE).then_wait(Millis(400, 500)),
        ],
    ),
    // A jump of the leader's clock can extend its lease.
    sequence(
        "clock-jump-then-cut-off",
        "clock",
        &[
            step("clock-jump-back", LEADER, MOMENT).until(END),
            fault("partition-leader-with-clients", ELECTION).stage(1).past_a_write(READS),
        ],
    ),
    // Followers compact their logs and restart within one term, and are polled for what they had persisted.
    sequence(
        "voters-restart",
        "kill",
        &[kill(MINORITY, MOMENT).under(Heavy).after(ABSENCE).then_wait(POLLS)],
    ),
    // The leader must give up the transfer and resume its work.
    sequence("transfer-to-cut-off", "transfer", &[fault("transfer-cut-off", MOMENT)]),
    // All nodes campaign for several timeouts, and then get each other's old requests at once.
    sequence(
        "no-majority",
        "partition",
        &[step("partition-hold-each", ALL, Tenths(25, 35)).with_burst()],
    ),
    // The leader stays in office and reconnects. Its old connections then deliver what it has resent.
    sequence(
        "old-connections-deliver-late",
        "partition",
        &[hold(MINORITY, Tenths(25, 30)).then_wait(Millis(400, 400))],
    ),
    // A crash after each step of a snapshot's installation, and then a restart from the result.
    with_takeover(
        "crashes-in-catch-up",
        "kill",
        &[
            FALLS_BEHIND,
            at_next_step(1).under(Usual),
            at_next_step(2),
            at_next_step(3),
            at_next_step(4),
            kill(CHOSEN, MOMENT).stage(5).after(Millis(300, 400)),
        ],
    ),
    // The rest is a majority of the old voters but not of the new ones, so the change cannot finish.
    sequence(
        "crash-inside-change",
        "membership",
        &[
            hold(MINORITY, Millis(500, 600)),
            REMOVAL.after(MOMENT),
            crash(LEADER).at_once().after(Millis(300, 400)),
        ],
    ),
    // A new leader must serve the last writes, although no client's entry follows them.
    sequence(
        "idle-failover-and-restart",
        "kill",
        &[
            hold(LEADER, ELECTION).under(ReadOnly),
            crash(ALL).at_once().stage(1).after(READS).then_wait(Tenths(25, 30)),
        ],
    ),
    // The change is truncated, and the old leader must return to the previous membership.
    sequence(
        "change-on-cut-off-leader",
        "membership",
        &[fault("membership-cut-off-leader", ELECTION).then_wait(Millis(1_200, 1_300))],
    ),
    // The others commit the leader's last writes and compact them, while its clients are waiting.
    with_takeover(
        "old-leader-gets-snapshot",
        "partition",
        &[
            step("partition-hold-incoming", LEADER, MOMENT).under(Heavy).after(READS).until(1),
            isolate(LEADER, NONE).stage(1).past_a_write(Millis(700, 900)),
        ],
    ),
    // A node that was down must learn of a change from a snapshot.
    sequence(
        "follower-misses-change",
        "membership",
        &[
            kill(&[Role::Others], ABSENCE).at_once().under(Heavy).then_wait(Millis(1_300, 1_400)),
            REMOVAL.after(MOMENT),
        ],
    ),
];

/// The remaining sequences, by theme. A run takes one from each theme in turn.
pub(in crate::engine::plan) static OTHERS: [&[SequenceSpec]; 6] =
    [SUCCESSION, DELAYS, RECOVERY, LINKS, REQUESTS, DISKS];

/// Rapid leader changes that leave diverging logs.
const SUCCESSION: &[SequenceSpec] = &[
    // Figure 8 of the Raft paper: successive leaders are isolated with uncommitted entries, and each
    // rejoins as the next one leaves.
    sequence(
        "figure-8",
        "partition",
        &[
            isolate(LEADER_SIDE, NONE).with_burst().until(2),
            on_new_leader(fault("partition-isolate-leader", NONE)).stage(1).until(3),
            on_new_leader(fault("kill-leader", ELECTION)).stage(2),
        ],
    ),
    sequence(
        "successor-dies",
        "kill",
        &[kill(LEADER, NONE).until(2), on_new_leader(fault("kill-leader", MOMENT)).stage(1)],
    ),
    // After its restart, the old leader must not assume that other nodes have its entries.
    sequence(
        "leader-dies-cut-off",
        "kill",
        &[
            isolate(LEADER, NONE).with_burst().past_a_write(MOMENT).until(END),
            kill(LEADER, MOMENT).stage(1),
        ],
    ),
    with_takeover(
        "crash-in-truncation",
        "kill",
        &[
            hold(LEADER, NONE).with_burst().past_a_write(NONE).until(1),
            at_step(crash(LEADER)).stage(1),
        ],
    ),
    sequence(
        "rejoin-after-two-leaders",
        "partition",
        &[
            isolate(LEADER, NONE).with_burst().past_a_write(MOMENT).until(1),
            fault("kill-leader", NONE).stage(1).past_a_write(READS),
        ],
    ),
    sequence(
        "follower-misses-election",
        "pause",
        &[pause(CHOSEN, READS).until(END), kill(LEADER, ELECTION).or("pause-random").stage(1)],
    ),
    sequence(
        "two-leaders-paused",
        "pause",
        &[
            pause(LEADER, NONE).past_a_write(MOMENT),
            fault("pause-leader", NONE).stage(1).past_a_write(READS),
        ],
    ),
];

/// Messages that arrive in a later term.
const DELAYS: &[SequenceSpec] = &[
    // The leader has the longest log of a bare majority, so it is elected again. It then gets the
    // replies from its earlier term.
    sequence(
        "replies-when-leading-again",
        "partition",
        &[
            step("partition-hold-outgoing", MINORITY, READS).until(END),
            isolate(LEADER, Tenths(20, 25)).with_burst().stage(1),
            hold(MINORITY, NONE).stage(2).past_a_write(MOMENT),
        ],
    ),
    sequence(
        "appends-during-election",
        "partition",
        &[
            step("partition-hold-outgoing", LEADER, NONE).with_burst().until(2),
            step("link-delay-random", CHOSEN, NONE)
                .stage(1)
                .on(TriggerKind::Election, ELECTION, NONE)
                .until(END),
            step("partition-hold-incoming", LEADER, READS).stage(2),
        ],
    ),
    // Slow disks make candidates compete, and their votes are then held until a later election.
    sequence(
        "votes-in-later-election",
        "partition",
        &[
            slow_disk(FOLLOWERS).or("link-delay-random").until(END),
            hold(LEADER, NONE).stage(1).until(END),
            step("partition-hold-outgoing", MINORITY, ELECTION).stage(2).on(
                TriggerKind::Election,
                ELECTION,
                MOMENT,
            ),
            hold(LEADER, NONE).stage(3).past_a_write(NONE),
        ],
    ),
    // Rejoining nodes start an election at once, while the newly isolated leader trusts its lease.
    sequence(
        "election-within-lease",
        "partition",
        &[
            hold(MINORITY, ELECTION).until(1),
            fault("partition-leader-with-clients", NONE).stage(1).past_a_write(READS),
        ],
    ),
    sequence("leader-cannot-receive", "partition", &[fault("partition-leader-deaf", ELECTION)]),
];

/// Restarts and catch-up.
const RECOVERY: &[SequenceSpec] = &[
    sequence("crash-at-step-decides", "kill", &decides(at_step(crash(CHOSEN)))),
    sequence("killed-follower-decides", "kill", &decides(kill(CHOSEN, NONE))),
    // One leader's retries, queues and timeouts for a peer reach their limits.
    sequence("long-absence", "kill", &[kill(CHOSEN, Millis(6_000, 8_000))]),
    // A follower that has caught up without any new entry must be able to lead.
    sequence(
        "idle-catch-up",
        "kill",
        &[
            FALLS_BEHIND,
            hold(MINORITY, POLLS).stage(1).under(ReadOnly).until(2),
            hold(LEADER_SIDE, ELECTION).stage(2),
        ],
    ),
    // Without a leader, the only syncs are those of terms and votes.
    sequence(
        "crashes-in-votes",
        "kill",
        &[
            hold(LEADER, MOMENT).until(END),
            crash_in_sync(FOLLOWERS).stage(1),
            crash_in_sync(FOLLOWERS).stage(2),
        ],
    ),
    sequence("sender-dies", "kill", &[FALLS_BEHIND, in_catch_up(kill(LEADER, MOMENT)).stage(1)]),
    sequence(
        "rolling-restart",
        "kill",
        &[
            isolate(MINORITY, MOMENT).until(END),
            kill(CHOSEN, MOMENT).stage(1),
            at_step(crash(LEADER)).stage(2).after(READS),
        ],
    ),
    // No leader can repair the voter's term or log before it is polled.
    sequence(
        "voter-restarts-cut-off",
        "kill",
        &[
            pause(LEADER, NONE).until(2),
            on_new_leader(isolate(CHOSEN, READS)).stage(1).until(END),
            crash(CHOSEN).stage(2),
        ],
    ),
];

/// Slow, flapping and partial connectivity.
const LINKS: &[SequenceSpec] = &[
    // Requests stall, clients retry elsewhere, and both copies are committed.
    sequence(
        "commits-stall",
        "pause",
        &[
            pause(FOLLOWERS, Millis(220, 300)),
            pause(FOLLOWERS, Millis(220, 300)).stage(1).after(READS),
        ],
    ),
    sequence("congested-leader", "link", &[step("link-slow-random", LEADER, Millis(800, 1_200))]),
    sequence(
        "flapping-follower",
        "partition",
        &[
            isolate(CHOSEN, ELECTION),
            isolate(CHOSEN, MOMENT).stage(1).after(READS),
            isolate(CHOSEN, MOMENT).stage(2).after(MOMENT),
        ],
    ),
    sequence(
        "election-in-ring",
        "partition",
        &[fault("partition-ring", Tenths(20, 30)), kill(LEADER, MOMENT).after(Tenths(4, 10))],
    ),
    sequence(
        "election-over-bridge",
        "partition",
        &[fault("partition-bridge", Tenths(20, 30)), pause(LEADER, ELECTION).after(Tenths(4, 10))],
    ),
];

/// Membership changes and leadership transfers.
const REQUESTS: &[SequenceSpec] = &[
    sequence(
        "partition-inside-change",
        "membership",
        &[
            hold(MINORITY, Millis(400, 400)),
            REMOVAL.after(MOMENT),
            hold(LEADER, ELECTION).after(Millis(350, 350)),
        ],
    ),
    // Two changes in two terms, the first on an isolated leader.
    sequence(
        "two-changes",
        "membership",
        &[
            fault("membership-cut-off-leader", Tenths(28, 35)),
            fault("membership-remove-follower", ELECTION).after(Tenths(15, 22)),
        ],
    ),
    with_takeover("leader-leaves", "membership", &[fault("membership-remove-leader", ELECTION)]),
    sequence("election-after-removal", "membership", &[REMOVAL, kill(LEADER, ELECTION).stage(1)]),
    with_takeover(
        "replaced-follower",
        "membership",
        &[fault("membership-replace-follower", MOMENT)],
    ),
    // The follower may act on the transfer much later.
    sequence("transfer-to-paused", "transfer", &[fault("transfer-paused", MOMENT)]),
    sequence(
        "cut-off-in-transfer",
        "transfer",
        &[
            fault("transfer-follower", MOMENT),
            step("partition-leader-with-clients", LEADER, ELECTION).after(Millis(1, 10)),
        ],
    ),
    sequence(
        "cut-off-after-transfer",
        "transfer",
        &[
            fault("transfer-follower", MOMENT),
            fault("partition-isolate-leader", NONE).stage(1).past_a_write(MOMENT),
        ],
    ),
];

const DISKS: &[SequenceSpec] = &[
    sequence("torn-write-decides", "disk", &decides(step("disk-torn-random", CHOSEN, NONE))),
    sequence("full-disk-decides", "disk", &decides(step("disk-full-random", LEADER, READS))),
    sequence("power-loss-decides", "power", &decides(step(POWER_LOSS, CHOSEN, NONE))),
    // The leader must truncate entries that are not on its disk yet.
    sequence(
        "slow-leader-cut-off",
        "disk",
        &[
            slow_disk(LEADER).until(END),
            hold(LEADER, NONE)
                .stage(1)
                .after(READS)
                .with_burst()
                .past_a_write(NONE)
                .then_wait(READS),
        ],
    ),
    sequence(
        "leader-tears-write",
        "disk",
        &[step("disk-torn-random", LEADER, MOMENT), kill(LEADER, MOMENT).stage(1).after(ELECTION)],
    ),
];

/// A run ends with this sequence. No later fault can then hide a leader that
/// has failed to reconnect to its peers.
pub(in crate::engine::plan) const CLOSING: SequenceSpec = sequence(
    "flapping-leader",
    "partition",
    &[
        isolate(LEADER, MOMENT),
        isolate(LEADER, MOMENT).stage(1).after(READS),
        isolate(LEADER, MOMENT).stage(2).after(READS),
    ],
);
