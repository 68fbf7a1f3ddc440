//! What a target says about faults: which ones it claims to survive, which ones to skip, and the
//! faults that its target file defines.

use std::collections::{BTreeMap, BTreeSet};

use whitewater_checker::internal::timeline::Promise;

use crate::choices::Chosen;

/// A target's claims and opt-outs, by fault family.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FaultPolicy {
    pub(crate) claimed: BTreeSet<String>,
    /// Each promise, with the choices under which it holds.
    pub(crate) promises: Vec<(Promise, Chosen)>,
    /// The reason for each skipped family.
    pub(crate) skipped: BTreeMap<String, String>,
}

/// The claim that a removed node may be wiped and then added again.
pub(crate) const REPLACEMENT: &str = "replacement";

/// The claim that a cluster forms although its nodes start late, or get faults before the first write.
pub const FIRST_START: &str = "first-start";
/// The claim that a wiped node joins the cluster although it or its peers get faults meanwhile.
pub const JOINING: &str = "joining";
/// The claim that a member which has lost its disk does not vote until it has caught up. It includes `erase`.
pub const ERASE_ALWAYS: &str = "erase-always";
/// The claim to survive a power loss with only the guarantees of POSIX. It includes `power`.
pub(crate) const POWER_STRICT: &str = "power-strict";

impl FaultPolicy {
    /// A policy that claims to survive these families and skips none.
    pub fn claiming(families: &[&str]) -> Self {
        let claimed = families.iter().map(|family| (*family).to_owned()).collect();
        Self { claimed, ..Self::default() }
    }

    /// Whether the target claims to survive a family that is not injected by default.
    pub fn claims(&self, family: &str) -> bool {
        let stronger = [("power", POWER_STRICT), ("erase", ERASE_ALWAYS)];
        self.claimed.contains(family)
            || stronger.iter().any(|it| it.0 == family && self.claimed.contains(it.1))
    }

    /// Whether a removed node may be wiped and then added again under its old name.
    #[doc(hidden)]
    pub fn allows_replacement(&self) -> bool {
        self.claims(REPLACEMENT)
    }

    /// The families that the target opts out of, each with its reason.
    pub fn opt_outs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.skipped.iter().map(|(family, reason)| (family.as_str(), reason.as_str()))
    }
}

/// A fault that a target file defines. [`crate::AdminClient::start_fault`] injects it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CustomFault {
    /// Its name in the target file.
    pub name: String,
    /// The nodes that it may be injected into.
    pub nodes: CustomFaultNodes,
    /// Whether it lasts until [`crate::AdminClient::stop_fault`] is called.
    pub has_stop: bool,
    /// Whether the node is expected to crash, as with a failpoint that panics.
    pub may_exit: bool,
    /// Whether the node may stop serving while the fault lasts.
    pub disrupts: bool,
}

impl CustomFault {
    /// A fault for any node that ends by itself and does not disturb the node.
    pub fn new(name: &str) -> Self {
        let name = name.to_owned();
        let nodes = CustomFaultNodes::Any;
        Self { name, nodes, has_stop: false, may_exit: false, disrupts: false }
    }
}

/// The nodes that a [`CustomFault`] may be injected into.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CustomFaultNodes {
    /// The current leader.
    Leader,
    /// A node other than the leader.
    Follower,
    /// Any node.
    Any,
}

/// How a node that was removed from the cluster becomes a member again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Rejoin {
    /// It can keep running, and be added again with its data. It is wiped only if the target
    /// claims to survive `replacement`.
    #[default]
    WithData,
    /// It must be wiped and started, and is then added.
    StartEmptyThenAdd,
    /// It must be wiped and added, and can only then be started.
    AddThenStartEmpty,
}

/// What an admin client can do beyond the requests that [`crate::AdminClient::supports`] knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AdminFeatures {
    /// A node that is added stays a learner until it is promoted.
    pub has_learners: bool,
    /// One request makes a voter a learner.
    pub demotes: bool,
    /// One request promotes and demotes several nodes.
    pub sets_voters: bool,
    /// The leader accepts its own removal.
    pub removes_leader: bool,
    /// A member can get a new address.
    pub readdresses: bool,
}

/// Those of the bundled server.
impl Default for AdminFeatures {
    fn default() -> Self {
        Self {
            has_learners: true,
            demotes: false,
            sets_voters: false,
            removes_leader: true,
            readdresses: false,
        }
    }
}
