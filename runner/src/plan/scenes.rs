//! Sequences that are known to bite. What broke real systems mostly took several faults, each at the right moment of the
//! one before it.

use crate::dice::Dice;
use crate::nemesis::{On, Trigger};

/// Faults that belong together, in the order in which they strike.
pub(super) type Scene = &'static [Beat];

/// One fault of a scene.
#[derive(Debug)]
pub(super) struct Beat {
    /// The catalogue's slug.
    pub(super) fault: &'static str,
    /// When it strikes: after so many hundredths of the length of the one before it.
    pub(super) after_percent: (u64, u64),
    /// For how many tenths of an election; `None`: it is over at once.
    pub(super) elections: Option<(u64, u64)>,
    /// The moment that it waits for from then on, an election long or some; then it strikes without it.
    pub(super) on: Option<On>,
    /// It strikes whom the one before it struck, if its victims' role allows.
    pub(super) strikes_again: bool,
}

/// A fault strikes less than so long after its moment.
const LATE_MS: u64 = 40;
/// A blink: shorter than an election.
const AT_ONCE_MS: (u64, u64) = (50, 200);

impl Beat {
    const fn on(self, on: On) -> Beat {
        Beat { on: Some(on), ..self }
    }

    const fn again(self) -> Beat {
        Beat { strikes_again: true, ..self }
    }

    /// What it waits for, on a server whose elections take so long.
    pub(super) fn trigger(&self, election_ms: u64, dice: &mut Dice) -> Option<Trigger> {
        let on = self.on?;
        // A snapshot or a segment is begun now and then.
        let is_seldom = matches!(on, On::NewFile | On::RenamedFile | On::RemovedFile);
        let within_ms = if is_seldom { 3 * election_ms } else { election_ms };
        let after_ms = dice.below(LATE_MS);
        Some(Trigger { on, entries: None, after_ms, within_ms, strikes_anyway: true })
    }

    /// How long it lasts on a server whose elections take so long.
    pub(super) fn lasts_ms(&self, election_ms: u64, dice: &mut Dice) -> u64 {
        let (from_ms, to_ms) = match self.elections {
            None => (AT_ONCE_MS.0, AT_ONCE_MS.1.min(election_ms / 2)),
            Some((from, to)) => (from * election_ms / 10, to * election_ms / 10),
        };
        dice.between(from_ms, to_ms)
    }
}

const fn first(fault: &'static str, elections: Option<(u64, u64)>) -> Beat {
    then((0, 0), fault, elections)
}

const fn then(
    after_percent: (u64, u64),
    fault: &'static str,
    elections: Option<(u64, u64)>,
) -> Beat {
    Beat { fault, after_percent, elections, on: None, strikes_again: false }
}

/// The next one strikes as this one ends: it may be a moment too early or too late.
const AS_IT_ENDS: (u64, u64) = (95, 102);
/// Long enough for another leader, and for what that one commits.
const REPLACED: Option<(u64, u64)> = Some((14, 20));
/// So long that the log has moved on without the node.
const LONG_AWAY: Option<(u64, u64)> = Some((35, 50));
const AT_ONCE: Option<(u64, u64)> = None;

/// What comes behind a scene in which nodes were away.
pub(super) static DIES_AS_IT_CATCHES_UP: Beat = first("kill-follower", AT_ONCE).on(On::CatchUp);

/// What some runs have beside all scenes, for half of their time.
pub(super) static STAYS_AWAY: Beat = first("membership-remove-follower", LONG_AWAY);

/// What every run has, as far as there is time: each of them shows bugs that hardly anything else does.
pub(super) static SHARPEST: &[Scene] = &[
    SUCCESSOR_DIES,
    ASLEEP_AND_CUT_OFF,
    HEARD_AND_DEAF,
    KILLED_AS_IT_WRITES,
    SENDER_DIES,
    SENT_TWICE,
    HALF_OF_THE_MEMBERS,
    CHANGED_TWICE,
    HANDED_OVER_IN_VAIN,
    FAILED_DISKS,
    DIES_CUT_OFF,
    DIES_AS_IT_IS_BACK,
    SUCCESSOR_WITH_WRITES_DIES,
    HANDED_OVER_AND_CUT_OFF,
    LEADER_LEAVES,
    LEFT_AND_RESTARTED,
    AWAY_OVER_A_CHANGE,
    SLOW_AND_CUT_OFF,
];

/// All of them, by what they try. A run takes one of each in turn.
pub(super) static SCENES: [&[Scene]; 6] = [SUCCESSION, DEPOSED, RECOVERY, LINKS, REQUESTS, DISKS];

/// A leader that was written to while nobody heard it has the longest log, and not the latest. Its successor dies with its
/// first entries.
const SUCCESSOR_DIES: Scene = &[
    first("kill-follower", Some((32, 38))),
    then((5, 10), "partition-isolate-leader", REPLACED),
    then((5, 10), "kill-leader", Some((20, 25))).on(On::NewLeader),
];

/// A leader that was cut off with entries of its own dies with them: it has to know that nobody else may have them.
const DIES_CUT_OFF: Scene = &[
    first("partition-isolate-leader", Some((24, 30))),
    then((55, 70), "kill-follower", AT_ONCE).again(),
];

/// The same leader dies as it is told to drop them.
const DIES_AS_IT_IS_BACK: Scene = &[
    first("partition-isolate-leader", REPLACED),
    then((101, 110), "kill-follower", AT_ONCE).again(),
];

/// A leader that was cut off comes back to the second one after it.
const SUCCESSOR_WITH_WRITES_DIES: Scene =
    &[first("partition-isolate-leader", Some((26, 34))), then((55, 65), "kill-leader", REPLACED)];

/// Leaders that go one after the other, and logs that differ.
const SUCCESSION: &[Scene] = &[
    // Raft's Figure 8: one leader after the other is cut off with entries of its own, and each comes back as the next one goes.
    // As another node is away, nobody can be elected without those who come back.
    &[
        first("kill-follower", Some((42, 50))),
        then((5, 10), "partition-isolate-leader", REPLACED),
        then((5, 10), "partition-isolate-leader", REPLACED).on(On::NewLeader),
        then((100, 110), "kill-leader", AT_ONCE),
    ],
    SUCCESSOR_DIES,
    DIES_CUT_OFF,
    DIES_AS_IT_IS_BACK,
    SUCCESSOR_WITH_WRITES_DIES,
    // A leader dies as it takes office, before or after its first entry, with the old one still away.
    &[first("kill-leader", REPLACED), then((5, 10), "kill-leader", REPLACED).on(On::NewLeader)],
    // The next one is back before anybody else is elected.
    &[first("kill-leader", AT_ONCE), then((100, 400), "kill-leader", Some((7, 9)))],
    // A follower that misses a change of leaders, and with it what the old one had told it.
    &[first("pause-follower", LONG_AWAY), then((15, 30), "kill-leader", REPLACED)],
];

/// A leader that wakes up to waiting reads, and to nobody who could tell it of its successor.
const ASLEEP_AND_CUT_OFF: Scene = &[
    first("partition-leader-with-clients", Some((30, 40))),
    then((0, 2), "pause-leader", REPLACED),
];

/// A leader that is heard and hears nobody: when it gives up, the others have what it was asked for.
const HEARD_AND_DEAF: Scene = &[first("partition-leader-deaf", REPLACED)];

/// Leaders that do not know that they were deposed, or have just learned it.
const DEPOSED: &[Scene] = &[
    // A leader whose clock stands still for its lease goes on serving clients that reach nobody else.
    &[
        first("clock-jump-leader", Some((40, 50))),
        then((5, 15), "partition-leader-with-clients", Some((25, 30))),
    ],
    // Who comes back stands for election at once, while the leader that was cut off just now believes in its lease.
    &[
        first("partition-isolate-follower", REPLACED),
        then(AS_IT_ENDS, "partition-leader-with-clients", REPLACED),
    ],
    // Leaders that sleep over their lease and wake up while another one serves, and those who asked them still wait.
    &[first("pause-leader", Some((9, 13))), then(AS_IT_ENDS, "pause-leader", REPLACED)],
    ASLEEP_AND_CUT_OFF,
    HEARD_AND_DEAF,
    // A leader is cut off as it hands over, with clients that go on reading from it.
    &[
        first("transfer-follower", Some((5, 8))),
        then((0, 5), "partition-leader-with-clients", REPLACED),
    ],
];

/// Killed between two steps of writing a snapshot and dropping the log.
const KILLED_AS_IT_WRITES: Scene = &[
    first("kill-follower", AT_ONCE).on(On::NewFile),
    then((400, 500), "kill-follower", AT_ONCE).on(On::RenamedFile),
    then((400, 500), "kill-leader", AT_ONCE).on(On::RemovedFile),
];

/// Away until it has to be sent a snapshot, whose sender dies.
const SENDER_DIES: Scene =
    &[first("kill-follower", LONG_AWAY), then((95, 99), "kill-leader", AT_ONCE).on(On::CatchUp)];

/// What a node is sent takes long, and breaks off in the middle of it, twice: something has arrived, and the answer has not.
const SENT_TWICE: Scene = &[
    first("kill-follower", Some((20, 30))),
    then((85, 95), "link-delay-follower", Some((25, 30))).again(),
    then((25, 35), "link-reset-follower", AT_ONCE).again(),
    then((300, 500), "partition-isolate-follower", AT_ONCE).again(),
];

/// Nodes that start again, and what they have to be sent.
const RECOVERY: &[Scene] = &[
    // Killed again before it has recovered.
    &[
        first("kill-follower", AT_ONCE),
        then((100, 110), "kill-follower", AT_ONCE).again(),
        then((100, 130), "kill-follower", AT_ONCE).again(),
    ],
    // A rolling restart while one node is cut off.
    &[
        first("partition-isolate-follower", Some((40, 50))),
        then((5, 15), "kill-follower", AT_ONCE),
        then((500, 700), "kill-follower", AT_ONCE),
        then((500, 700), "kill-leader", AT_ONCE),
    ],
    KILLED_AS_IT_WRITES,
    SENDER_DIES,
    SENT_TWICE,
];

/// What a run ends with, the first of them that there is. Where a leader lost its way to the others, nothing that follows helps
/// it out.
pub(super) static LAST: [Scene; 2] = [
    &[
        first("membership-replace-follower", REPLACED),
        then((0, 10), "kill-follower", Some((20, 25))),
        then((101, 110), "partition-isolate-leader", AT_ONCE),
        then((150, 300), "partition-isolate-leader", AT_ONCE),
    ],
    FLAPPING_LEADER,
];

/// Links that come and go faster than anybody is elected.
const FLAPPING_LEADER: Scene = &[
    first("partition-isolate-leader", AT_ONCE),
    then((150, 300), "partition-isolate-leader", AT_ONCE),
    then((150, 300), "partition-isolate-leader", AT_ONCE),
];

/// Links that are slow, that come and go, and that not all nodes have.
const LINKS: &[Scene] = &[
    // What clients ask for waits, they ask again elsewhere, and then both are committed: followers that sleep for less than
    // an election, and links that carry too little.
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
    // Elections among nodes that do not all hear each other.
    &[first("partition-ring", Some((20, 30))), then((20, 40), "kill-leader", AT_ONCE)],
    &[first("partition-bridge", Some((20, 30))), then((20, 40), "pause-leader", REPLACED)],
    // What a new leader sends first is long on its way.
    &[
        first("link-delay-follower", Some((25, 35))),
        then((0, 5), "link-delay-follower", Some((25, 35))),
        then((20, 40), "kill-leader", AT_ONCE),
    ],
];

/// While some are slow to answer, others make a majority of the old members, and not of the new ones.
const HALF_OF_THE_MEMBERS: Scene = &[
    first("link-delay-follower", Some((30, 40))),
    then((0, 5), "link-delay-follower", Some((30, 40))),
    then((5, 10), "membership-remove-follower", Some((8, 12))),
];

/// Two changes in two terms, the first of them at a leader that nobody hears.
const CHANGED_TWICE: Scene = &[
    first("membership-cut-off-leader", Some((28, 35))),
    then((50, 65), "membership-remove-follower", REPLACED),
];

/// A leader that is to hand over to somebody who does not answer has to go on itself.
const HANDED_OVER_IN_VAIN: Scene = &[first("transfer-cut-off", REPLACED)];

/// Who took over when it was told to is cut off, gives up and comes back.
const HANDED_OVER_AND_CUT_OFF: Scene = &[
    first("transfer-follower", Some((3, 6))),
    then((120, 200), "partition-isolate-leader", REPLACED),
];

/// Who leads has to go, and the others go on.
const LEADER_LEAVES: Scene = &[first("membership-remove-leader", REPLACED)];

/// Nodes that start again while a member is away have to know that it is.
const LEFT_AND_RESTARTED: Scene = &[
    first("membership-remove-follower", LONG_AWAY),
    then((20, 30), "kill-follower", AT_ONCE),
    then((200, 300), "kill-leader", AT_ONCE),
];

/// A node that was away has to learn of the members with what it is sent.
const AWAY_OVER_A_CHANGE: Scene = &[
    first("kill-follower", Some((22, 28))),
    then((10, 20), "membership-remove-follower", LONG_AWAY),
];

/// Members that change, and a leader that is to make way.
const REQUESTS: &[Scene] = &[
    HANDED_OVER_AND_CUT_OFF,
    LEADER_LEAVES,
    LEFT_AND_RESTARTED,
    AWAY_OVER_A_CHANGE,
    HALF_OF_THE_MEMBERS,
    CHANGED_TWICE,
    HANDED_OVER_IN_VAIN,
    // Elections while a member is away, and while another one starts from nothing.
    &[first("membership-remove-follower", Some((30, 40))), then((10, 25), "kill-leader", REPLACED)],
    &[first("membership-replace-follower", Some((30, 40))), then((40, 90), "kill-leader", AT_ONCE)],
];

/// A node dies with half of a write on its disk, and another one is told that its disk did not write.
const FAILED_DISKS: Scene = &[
    first("disk-torn-follower", Some((8, 12))),
    then((110, 130), "disk-fails-follower", Some((8, 12))),
];

/// What a leader is still writing when it is cut off has to be dropped before it is written.
const SLOW_AND_CUT_OFF: Scene = &[
    first("disk-slow-leader", Some((30, 35))),
    then((15, 25), "partition-isolate-leader", Some((12, 16))),
];

/// Disks that fail.
const DISKS: &[Scene] = &[
    SLOW_AND_CUT_OFF,
    // What a node is sent that was away, while its leader is still writing it.
    &[first("kill-follower", LONG_AWAY), then((60, 75), "disk-slow-leader", Some((20, 25)))],
    FAILED_DISKS,
    // Who takes over has what the leader's disk lost.
    &[first("disk-fails-leader", REPLACED)],
    &[first("disk-torn-leader", AT_ONCE), then((100, 400), "kill-leader", AT_ONCE)],
    // Votes wait for disks until their candidate has given up, and stands again.
    &[first("disk-slow-followers", Some((35, 45))), then((5, 10), "kill-leader", Some((30, 35)))],
    // A leader that waits for its disk goes on being heard.
    &[first("disk-slow-leader", REPLACED), then((30, 60), "disk-slow-follower", REPLACED)],
];
