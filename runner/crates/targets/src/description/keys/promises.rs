//! The keys that say what a server guarantees, and what a run should leave out.

use whitewater_checker::recording::target::Reads;
use whitewater_history::txn::Level;

use super::declare::*;
use super::forms::*;
use crate::faults::{ERASE_ALWAYS, FIRST_START, JOINING, POWER_STRICT, REPLACEMENT};

const FAMILIES: &str = "kill pause partition link loss membership transfer swap power disk io corruption erase clock custom";

fn family_keys() -> Vec<KeySpec> {
    FAMILIES
        .split(' ')
        .map(|name| KeySpec::new(name, String::SHAPE, "Why this family is left out."))
        .collect()
}

words! {
    ReadGuarantee: Reads = [("linearizable", Reads::Linearizable), ("stale", Reads::Stale)];
    Isolation: Level = Level::ALL.iter().map(|level| (level.name(), *level));
    OptionalFault: &'static str =
        ["power", POWER_STRICT, "clock", REPLACEMENT, "io", FIRST_START, JOINING, "erase", ERASE_ALWAYS].map(|it| (it, it));
}

named_forms! { PROMISE_FORMS:
    /// `true`, or the choices with which a guarantee holds, such as `{ pre_vote = true }`. It is checked only if you claim it.
    Claim "claim": Or<bool, Map<Scalar>>, None;
}

sections! { PROMISE_SECTIONS:
    /// The guarantees that are checked. Most servers do more than Raft requires, and the last six keys claim that. Section
    /// numbers refer to Ongaro's thesis.
    Promises "`[promises]`" {
        /// With `stale`, a read may return any earlier value.
        READS "reads": ReadGuarantee = "linearizable";
        /// Whether a node keeps its state when it is killed. The default is true, or false for Maelstrom nodes.
        PERSISTENT "persistent": bool;
        /// Set this to false if a leader can be replaced within its term, as with openraft's default ids. `leader-per-term`,
        /// `vote-once` and `log-matching` are then not checked.
        ONE_LEADER_PER_TERM "one_leader_per_term": bool = true;
        /// Adds faults to a default run. `power`, `clock` and `io` are those families. `power-strict` gives a power loss only the
        /// guarantees of POSIX. `replacement` wipes a removed node before it is added again. `first-start` adds late starts, and
        /// faults before the first write. `joining` adds faults while a wiped node joins. `erase` empties the disk of a member of a healthy
        /// cluster, and `erase-always` does that among other faults too.
        SURVIVES "survives": Vec<OptionalFault>;
        /// The isolation level of transactions. The default is `strict-serializable`, or `serializable` if reads are stale.
        CONSISTENCY "consistency": Isolation;
        /// A node starts no election once it lists itself without a vote, or has applied its removal or demotion. In Raft it
        /// campaigns until it knows that the change is committed (4.2.2).
        ONLY_VOTERS_CAMPAIGN "only_voters_campaign": Claim;
        /// Members never adopt the term of a removed node. In Raft they do, unless they have just heard from a leader (4.1, 4.2.3).
        IGNORES_REMOVED_NODES "ignores_removed_nodes": Claim;
        /// A node that can send but not receive does not stop a connected majority. That needs pre-vote, and a leader that steps
        /// down without a quorum.
        TOLERATES_ONE_WAY_FAULTS "tolerates_one_way_faults": Claim;
        /// A committed change of the voters is never undone without a request. Some servers change their members by themselves.
        CHANGES_ONLY_ON_REQUEST "changes_only_on_request": Claim;
        /// Like `changes_only_on_request`, and a change that was acknowledged is never lost. Some servers respond before the commit.
        DURABLE_CHANGES "durable_changes": Claim;
        /// A node exits within `stop_within` of its stop signal, even under load. Some servers wait for their clients to disconnect.
        STOPS_IN_TIME "stops_in_time": Claim;
        /// If the leader's disk hangs, another node takes over within the liveness bound. Basic Raft lets the leader stay.
        LEAVES_HUNG_DISK "leaves_hung_disk": Claim;
        /// A restarted node still has the entries that it had reported as committed or applied. Raft lets a node report them before
        /// its own disk has them. The check needs a `boot` event with `last_index`.
        KEEPS_COMMITTED "keeps_committed": Claim;
    }

    /// After the last fault, the cluster has five election times or one restart time to recover, whichever is longer, and at
    /// least 10 s.
    Times "`[times]`" {
        /// How long it usually takes from the loss of a leader until the next one serves requests.
        ELECTION "election": Time = "1s";
        /// How long a node may take to start and respond. It gets up to 20 s more while the machine is stalled.
        RESTART "restart": Time = "30s";
        /// How soon a healthy majority must serve again. A longer outage is a violation, even if the server reports no leader.
        /// Without it, Whitewater derives cautious bounds.
        LIVENESS "liveness": Time;
        /// How soon a leader that hears from no majority must give up its role. Without it, that is not checked.
        STEP_DOWN "step_down": Time;
    }

    /// Each key leaves out a fault family, and the report shows your reason.
    Skip "`[skip]`" (derived: family_keys) {}

    /// A run looks past a known finding, so that it cannot hide others. An entry needs a `reason`, or all of `owner`, `link` and
    /// `expires`.
    Known "`[[known]]`" {
        /// The finding's signature, from the report.
        SIGNATURE "signature": String, required("add the signature of the failure: signature = \"linearizability/stale-read\"");
        /// Why it is tolerated.
        REASON "reason": String;
        /// Who is responsible for it.
        OWNER "owner": String;
        /// A link to its bug report.
        LINK "link": String;
        /// The last day on which it counts as known, such as `2027-01-31`.
        EXPIRES "expires": String;
    }
}
