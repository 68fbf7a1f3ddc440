//! One fault or wait. A [`Step`](super::Step) says when its turn comes.

use serde::{Deserialize, Serialize, Serializer};
use whitewater_checker::internal::CrashPoint;

use super::roles::Role;
use super::trigger::{Trigger, TriggerKind};
use crate::rng::SeededRng;
use crate::workload::Load;

/// The slug of a statement that has no effect. It only takes time, waits for its trigger or changes the load.
pub const WAIT: &str = "wait";
/// Generated picks stay below this, so that they are easy to read.
pub const PICK_END: u64 = 1_000;
/// The usual limit of a wait for a failover, in elections.
const FAILOVER_ELECTIONS: u64 = 4;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Statement {
    /// The fault's number, starting at 1.
    pub id: u32,
    /// The slug in the catalogue, such as `kill-leader`.
    pub fault: String,
    /// When its turn is expected, from the start of the fault phase. No sequence begins before its first statement's.
    pub at_ms: u64,
    pub duration_ms: u64,
    /// The seed for choices that the role leaves open, such as which follower to hit.
    pub pick: u64,
    /// The nodes to hit, instead of those that the fault would select.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<u32>,
    /// The event to wait for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trigger: Option<Trigger>,
    /// The only durability step that a `step` trigger accepts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub step: Option<CrashPoint>,
    /// Hit the same node as the previous fault, if the role allows it.
    #[serde(default, rename = "strikes_again", skip_serializing_if = "std::ops::Not::not")]
    pub hits_same_node: bool,
    /// For a slow link or disk: the least time that it adds to each message or sync, in place of the usual one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by_ms: Option<u64>,
    /// Makes the fault last beyond `duration_ms` until the cluster has failed over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_failover: Option<UntilFailover>,
    /// A pass does not depend on the fault, so a refused request is not repeated for long.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub optional: bool,
    /// For the `custom` family: the fault's name in the target file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Only the loader reads this, and it leaves `false` here. In a file, a fault without it has a time in place of a step.
    #[serde(default, rename = "in_program", serialize_with = "always")]
    pub was_in_program: bool,
    /// Its line in a user's program, or 0. The report shows its outcome there, and a pass needs it unless it is optional.
    #[serde(default, skip_serializing_if = "is_default")]
    pub line: u32,
    /// The roles of further nodes to hit.
    #[serde(default, skip_serializing_if = "is_default")]
    pub roles: Vec<Role>,
    /// The fault stays active until it is stopped, or its sequence ends.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_started: bool,
    /// The pause before the statement.
    #[serde(default, skip_serializing_if = "is_default")]
    pub after_ms: u64,
    /// The pause before the next line.
    #[serde(default, skip_serializing_if = "is_default")]
    pub then_ms: u64,
    /// The pause after the fault has been healed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub rest_ms: u64,
    /// The load from this statement until another one changes it, or its sequence ends.
    #[serde(default, skip_serializing_if = "is_default")]
    pub load: Option<Load>,
    /// Only the loader of old plans reads this, and it leaves nothing here.
    #[serde(default, skip_serializing, rename = "stage")]
    pub old_stage: Option<serde_json::Value>,
    /// Crash immediately, instead of at the node's next disk write.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub at_once: bool,
    /// Clients send a burst of writes to the affected leader, and wait for its responses.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub burst: bool,
    /// The id of the fault that this one repeats. Repeats are not part of a stored plan.
    #[serde(skip)]
    pub repeats: Option<u32>,
}

/// Ends a fault once a node that it does not affect has acknowledged a new write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UntilFailover {
    /// How long the fault continues after that write, so that clients can read from both sides.
    #[serde(default)]
    pub after_ms: u64,
    /// How long to wait for the write, from the start of the fault.
    pub within_ms: u64,
    /// The number of writes that the cluster must have acknowledged too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writes: Option<u32>,
    /// Whether the run is undecided if the wait times out.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_required: bool,
}

impl UntilFailover {
    pub fn usual(election_ms: u64, after_ms: u64) -> Self {
        Self {
            after_ms,
            writes: None,
            is_required: false,
            within_ms: FAILOVER_ELECTIONS * election_ms,
        }
    }
}

impl Statement {
    /// A statement of a program. Without roles it selects its own nodes.
    pub fn new(slug: &str, roles: &[Role], rng: &mut SeededRng) -> Self {
        Self {
            fault: slug.into(),
            pick: rng.below(PICK_END),
            roles: roles.to_vec(),
            ..Self::wait()
        }
    }

    /// A statement that does nothing yet.
    pub fn wait() -> Self {
        Self { fault: WAIT.into(), ..Self::default() }
    }

    /// The same fault without what ties it to a sequence.
    pub fn alone(self) -> Self {
        Self {
            roles: Vec::new(),
            is_started: false,
            after_ms: 0,
            then_ms: 0,
            rest_ms: 0,
            load: None,
            ..self
        }
    }

    pub fn is_wait(&self) -> bool {
        self.fault == WAIT
    }

    /// Whether the fault waits for a node to reach a durability step.
    pub fn awaits_step(&self) -> bool {
        self.trigger.is_some_and(|trigger| trigger.on.is_step())
    }

    pub(crate) fn awaits_first_start(&self) -> bool {
        self.trigger.is_some_and(|trigger| trigger.on == TriggerKind::FirstStart)
    }

    /// Its expected end, if it waits for nothing.
    pub fn end_ms(&self) -> u64 {
        self.at_ms.saturating_add(self.duration_ms.max(1))
    }
}

fn always<S: Serializer>(_: &bool, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_bool(true)
}

pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
