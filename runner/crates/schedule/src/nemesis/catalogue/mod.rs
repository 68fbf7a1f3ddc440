//! The catalogue of all faults. Each family has a table of faults, and each fault names its targets
//! and its effect.
//!
//! To add a fault made of existing acts, add a row to its family. To add a family, define it and
//! list it in [`FAMILIES`].

mod admin;
mod clock;
pub mod effects;
mod link;
mod partition;
mod process;
mod roster;
mod selectors;
mod storage;

use std::collections::BTreeMap;
use std::sync::LazyLock;

use whitewater_checker::internal::{Setting, StartedBy};
use whitewater_checker::recording::fault::Scope;
use whitewater_target::{AdminRequest, Rejoin, Target};

use super::act::{Act, DirectedLink};
use crate::cluster::Rule;
use crate::cluster::tier::Tier;
use crate::rng::SeededRng;
pub use admin::{CUSTOM, FaultSupport, MEMBERSHIP, REPLACE, TRANSFER, replacement_omitted_reason};
pub(crate) use admin::{voters_min, without_replacements};
use clock::CLOCK;
pub(crate) use link::LINK;
use link::LOSS;
use partition::Cut;
pub use partition::PARTITION;
use process::PAUSE;
pub(crate) use process::SWAP_NEXT;
pub use process::{KILL, SWAP};
use roster::both_ways;
pub(super) use roster::{ResolvedFault, Roster, SkipReason};
use selectors::*;
pub(crate) use storage::DISK;
pub use storage::POWER_STRICT;
use storage::{CORRUPTION, ERASE, IO, POWER};

/// The faults that scenarios and `whitewater try` inject by name.
pub mod slugs {
    pub(crate) use super::admin::REQUEST_ADD;
    pub use super::admin::{
        CUSTOM_BY_ROLE, CUSTOM_RANDOM, DEMOTE, READDRESS, REMOVE, TRANSFER_ANY, TRANSFER_CHOSEN,
    };
    pub use super::partition::PLAIN_PARTITION;
    pub use super::process::{PLAIN_KILL, PLAIN_PAUSE};
}

/// A family of faults. Its scope determines how reports draw its faults and how checks interpret
/// them.
#[derive(Debug)]
pub struct Family {
    /// The name in `--faults`, such as `kill`.
    pub name: &'static str,
    /// Whether a run without `--faults` requires this family.
    pub is_default: bool,
    pub scope: Scope,
    pub needs: Requirement,
    pub faults: &'static [Fault],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requirement {
    /// The machine must allow signalling and inspecting processes.
    Signals,
    /// The machine must allow proxying connections.
    Proxies,
    /// The target must support admin requests.
    Requests,
    /// The runner must forward individual messages or packets.
    Messages,
    /// The machine must allow intercepting fsync calls.
    Syncs,
    /// There must be a second build of the server.
    OtherBuild,
    /// The machine must allow mounting a simulated disk.
    Disks,
    /// The machine must allow changing a process's clocks.
    Clocks,
}

#[derive(Debug)]
pub struct Fault {
    /// The name in plans, such as `kill-leader`.
    pub slug: &'static str,
    pub victims: NodeSelector,
    effect: Effect,
}

#[derive(Debug)]
pub struct NodeSelector {
    /// A description, such as `leader`.
    pub label: &'static str,
    /// How the nodes are selected.
    pub aim: Targeting,
    /// Whether the leader is among them, if that is known in advance.
    pub has_leader: Option<bool>,
    /// Whether a working majority remains.
    pub(crate) keeps_quorum: bool,
    /// The smallest cluster in which such nodes exist.
    nodes_min: u32,
    choose: fn(&Roster, &mut SeededRng) -> Result<Vec<u32>, SkipReason>,
}

/// How a fault selects its nodes, which determines the schedules that use it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Targeting {
    /// By role. Used if the target reports its leader.
    ByRole,
    /// At random. Used if the target does not report its leader.
    Random,
    /// Used in sequences, whose roles select the nodes. Elsewhere it hits a random node.
    InSequences,
    /// Used only in hand-written plans. Most such faults hit all nodes.
    ManualOnly,
}

/// The effect of a fault on the selected nodes.
#[derive(Debug)]
struct Effect {
    /// A description, in which `{}` is replaced by that of the nodes.
    words: &'static str,
    nodes_min: u32,
    /// The most nodes that a plan may name for it.
    named_max: usize,
    kind: EffectKind,
}

impl Effect {
    const fn naming(self, named_max: usize) -> Self {
        Self { named_max, ..self }
    }
}

#[derive(Debug)]
enum EffectKind {
    /// Applies this act to each node.
    Each(fn(u32) -> Act),
    /// Applies this rule to all links between each node and its peers.
    Links(Rule),
    /// Applies this rule between the nodes and the rest of the cluster.
    Cut(Cut, Rule),
    /// An effect that also depends on the other nodes.
    Whole(fn(&Roster, Vec<u32>, &mut SeededRng) -> Result<ResolvedFault, SkipReason>),
}

const fn each(nodes_min: u32, words: &'static str, act: fn(u32) -> Act) -> Effect {
    Effect { words, nodes_min, named_max: usize::MAX, kind: EffectKind::Each(act) }
}

const fn ruled(words: &'static str, rule: Rule) -> Effect {
    Effect { words, nodes_min: 2, named_max: usize::MAX, kind: EffectKind::Links(rule) }
}

const fn cuts(words: &'static str, cut: Cut) -> Effect {
    Effect { words, nodes_min: 3, named_max: usize::MAX, kind: EffectKind::Cut(cut, Rule::Block) }
}

const fn holds(words: &'static str, cut: Cut) -> Effect {
    Effect { words, nodes_min: 3, named_max: usize::MAX, kind: EffectKind::Cut(cut, Rule::Hold) }
}

const fn whole(
    nodes_min: u32,
    words: &'static str,
    resolve: fn(&Roster, Vec<u32>, &mut SeededRng) -> Result<ResolvedFault, SkipReason>,
) -> Effect {
    Effect { words, nodes_min, named_max: usize::MAX, kind: EffectKind::Whole(resolve) }
}

/// All families, in the order in which they are listed to users.
pub static FAMILIES: [&Family; 15] = [
    &KILL,
    &PAUSE,
    &PARTITION,
    &LINK,
    &LOSS,
    &MEMBERSHIP,
    &TRANSFER,
    &SWAP,
    &POWER,
    &DISK,
    &IO,
    &CORRUPTION,
    &ERASE,
    &CLOCK,
    &CUSTOM,
];

pub fn family_names() -> Vec<&'static str> {
    FAMILIES.iter().map(|family| family.name).collect()
}

/// Why a target cannot have the named family in this tier, or `None` if it can.
pub fn unsupported_reason(name: &str, target: &dyn Target, tier: Tier) -> Option<&'static str> {
    family(name)?.unsupported_reason(target, tier)
}

/// The families that a run of this target injects without `--faults`.
pub fn families_by_default(target: &dyn Target, tier: Tier) -> Vec<String> {
    let is_injected = |family: &&&Family| {
        family.unsupported_reason(target, tier).is_none()
            && family.needs != Requirement::OtherBuild
            && family.omitted_reason(target, StartedBy::Flags).is_none()
    };
    FAMILIES.iter().filter(is_injected).map(|family| family.name.to_owned()).collect()
}

/// The families that a run without `--faults` requires.
pub fn default_families() -> Vec<String> {
    let default = FAMILIES.iter().filter(|family| family.is_default);
    default.map(|family| family.name.to_owned()).collect()
}

/// The default families as a `--faults` value: `kill,pause,partition`.
pub fn default_argument() -> &'static str {
    static ARGUMENT: LazyLock<String> = LazyLock::new(|| default_families().join(","));
    &ARGUMENT
}

/// The default families that work for a target whose network cannot be intercepted, as a `--faults`
/// value.
pub fn signal_only_argument(target: &dyn Target) -> String {
    let is_match = |family: &&&Family| {
        family.is_default
            && family.needs == Requirement::Signals
            && family.unsupported_reason(target, Tier::Auto).is_none()
    };
    FAMILIES.iter().filter(is_match).map(|family| family.name).collect::<Vec<_>>().join(",")
}

pub fn family(name: &str) -> Option<&'static Family> {
    FAMILIES.into_iter().find(|family| family.name == name)
}

/// Looks up a fault and its family by the slug used in plans.
pub fn find(slug: &str) -> Option<(&'static Family, &'static Fault)> {
    // Every slug begins with the name of its family.
    let family = FAMILIES.iter().find(|family| slug.starts_with(family.name))?;
    Some((family, family.faults.iter().find(|fault| fault.slug == slug)?))
}

impl Family {
    /// Whether this family goes beyond what every correct server must survive. It is injected only
    /// on request, or if the target claims to survive it.
    pub fn is_opt_in(&self) -> bool {
        matches!(self.needs, Requirement::Disks | Requirement::Clocks) || self.damages_data()
    }

    /// Whether a node loses or changes data that it has synced.
    pub(crate) fn damages_data(&self) -> bool {
        self.name == CORRUPTION.name || self.name == ERASE.name
    }

    /// Why a run without `--faults` leaves this family out, although the target could have it.
    pub fn omitted_reason(&self, target: &dyn Target, by: StartedBy) -> Option<String> {
        let policy = target.fault_policy();
        if let Some((_, reason)) = policy.opt_outs().find(|(name, _)| *name == self.name) {
            return Some(format!("the target file opts out: {reason}"));
        }
        (self.is_opt_in() && !policy.claims(self.name)).then(|| {
            format!(
                "the target does not claim to survive it; {}",
                by.advise(&[Setting::Faults.set_to(self.name)])
            )
        })
    }

    /// Why a target cannot have these faults, as a phrase that follows the target's name. Returns
    /// `None` if it can.
    fn unsupported_reason(&self, target: &dyn Target, tier: Tier) -> Option<&'static str> {
        if self.needs == Requirement::Requests && !admin::has_requests_for(self, target) {
            return Some(match self.name == CUSTOM.name {
                true => "defines no faults of its own",
                false => "does not support the admin requests that this fault needs",
            });
        }
        let works_on_hosts = self.is_default || self.needs == Requirement::Requests;
        if !works_on_hosts && target.capabilities().hosts.is_some() {
            return Some("runs on other hosts, where this fault is not available");
        }
        let has_messages = target.profile().manner.is_wired || tier == Tier::Namespaces;
        if self.needs == Requirement::Messages && !has_messages {
            return Some("uses TCP, so this fault needs --tier namespaces or `sim`");
        }
        if self.needs == Requirement::Syncs && target.profile().manner.is_wired {
            return Some(
                "communicates over stdin and stdout, and its fsync calls cannot be intercepted",
            );
        }
        if matches!(self.scope, Scope::ProcessDown | Scope::Disk)
            && !target.profile().promised.persistent
        {
            return Some("does not persist its data, so a kill loses data by design");
        }
        None
    }
}

impl Fault {
    /// A description of the fault, such as `kill -9 leader`.
    pub fn name(&self) -> String {
        self.name_for(self.victims.label)
    }

    /// The description if the fault hits these nodes.
    pub(super) fn name_for(&self, label: &str) -> String {
        self.effect.words.replace("{}", label)
    }

    /// Whether a plan may name this many nodes for the fault. Some effects depend on the whole cluster.
    pub(crate) fn accepts_nodes(&self, count: usize) -> bool {
        count <= self.effect.named_max
    }

    pub fn nodes_min(&self) -> u32 {
        self.victims.nodes_min.max(self.effect.nodes_min)
    }

    /// Chooses the nodes and acts for the cluster's current state. Returns the reason if the fault
    /// does not apply.
    pub(super) fn resolve(
        &self,
        roster: &Roster,
        rng: &mut SeededRng,
    ) -> Result<ResolvedFault, SkipReason> {
        self.resolve_on((self.victims.choose)(roster, rng)?, roster, rng)
    }

    /// Like [`Self::resolve`], for nodes that are already chosen.
    pub(super) fn resolve_on(
        &self,
        mut nodes: Vec<u32>,
        roster: &Roster,
        rng: &mut SeededRng,
    ) -> Result<ResolvedFault, SkipReason> {
        if nodes.is_empty() {
            return Err(SkipReason::TooFewVoters(roster.nodes.len()));
        }
        nodes.sort_unstable();
        match &self.effect.kind {
            EffectKind::Each(act) => Ok(roster.resolved_each(nodes, act)),
            EffectKind::Links(rule) => {
                Ok(roster.resolved_each(nodes, |node| Act::Rule(roster.links(node), *rule)))
            }
            EffectKind::Cut(cut, rule) => partition::cut(roster, nodes, *cut, *rule),
            EffectKind::Whole(resolve) => resolve(roster, nodes, rng),
        }
    }
}

#[cfg(test)]
mod tests;
