//! Selects the faults of the catalogue that a cluster can have, and the durations that suit it.

use std::collections::BTreeSet;

use whitewater_checker::recording::fault::Scope;

use super::error::PlanError;
use crate::nemesis::{Family, Fault, FaultSupport, Role, Statement, Targeting, family, find};
use crate::timing::Timing;

// These durations suit an election time of 700 ms. They shrink for faster servers, but do not grow
// for slower ones, because they do not involve an election.
/// The minimum duration of a required fault, so that its effect can be observed.
const LEAST_MS: u64 = 700;
/// The minimum fault-free time between faults.
const WORK_MS: u64 = 500;

/// A fault and its family.
pub(super) type CatalogueEntry = (&'static Family, &'static Fault);

/// The properties of a cluster that planning depends on.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClusterTraits {
    pub(super) nodes: u32,
    pub(super) clients: u32,
    /// Whether the target reports its leader.
    pub(super) reports_leader: bool,
    pub(super) admin: FaultSupport,
    pub(super) timing: Timing,
    pub(super) is_lean: bool,
}

impl ClusterTraits {
    /// Scales down a duration chosen for an election time of 700 ms, if elections are faster.
    pub(super) fn scaled_ms(self, usual_ms: u64) -> u64 {
        let usual = Timing::default().election_ms;
        usual_ms * self.timing.election_ms.min(usual) / usual
    }

    /// The shortest duration in which a fault has an observable effect.
    pub(super) fn observable_ms(self) -> u64 {
        self.scaled_ms(LEAST_MS)
    }

    /// The shortest fault-free time between two faults.
    pub(super) fn gap_ms(self) -> u64 {
        self.scaled_ms(WORK_MS)
    }

    /// Whether the fault can take the leader away while the others are still able to elect a new
    /// one.
    pub(super) fn may_depose(self, entry @ (_, fault): CatalogueEntry) -> bool {
        let may_hit_leader = fault.victims.has_leader != Some(false);
        takes_nodes_away(entry) && may_hit_leader && fault.victims.keeps_quorum && self.nodes >= 3
    }

    /// Why a statement cannot be executed on this cluster, even if the run has its family.
    pub(super) fn unusable_reason(self, planned: &Statement) -> Option<String> {
        let nodes = self.nodes;
        let named = planned.nodes.len() + Role::count(&planned.roles, nodes);
        let distinct: BTreeSet<_> =
            planned.nodes.iter().filter(|it| (1..=nodes).contains(it)).collect();
        if distinct.len() < planned.nodes.len() {
            return Some(format!(
                "expected different nodes from n1 to n{nodes}; change them, or the number of nodes"
            ));
        } else if named == 0 && !planned.roles.is_empty() {
            return Some(format!("no node has this role in a cluster of {nodes}; use more nodes"));
        }
        if planned.awaits_first_start() && self.admin.first_start_crash.is_none() {
            return Some("a server need not survive faults in its first start; add \"first-start\" to `survives` in [promises]".into());
        }
        let (_, fault) = find(&planned.fault)?;
        if fault.nodes_min() > nodes {
            Some(format!("this fault needs {} nodes, but the run has {nodes}", fault.nodes_min()))
        } else if !fault.accepts_nodes(named) {
            Some(format!(
                "this fault cannot hit these nodes; name {}",
                if fault.accepts_nodes(1) { "only one" } else { "none" }
            ))
        } else if fault.victims.aim == Targeting::ByRole && !self.reports_leader {
            Some(
                "this fault needs to know the leader; add a status request to the target file"
                    .into(),
            )
        } else {
            (!self.admin.allows(fault)).then(|| {
                "the target does not allow this admin request; see `whitewater faults`".into()
            })
        }
    }

    /// The usable faults of each family.
    pub(super) fn pools(self, families: &[String]) -> Result<Vec<Vec<CatalogueEntry>>, PlanError> {
        families.iter().map(|family| self.usable(family)).collect()
    }

    /// The faults of a family that can be used in this cluster.
    pub(super) fn usable(self, name: &str) -> Result<Vec<CatalogueEntry>, PlanError> {
        let aim = if self.reports_leader { Targeting::ByRole } else { Targeting::Random };
        let entries = |family: &'static Family| family.faults.iter().map(move |it| (family, it));
        let mut usable: Vec<CatalogueEntry> = family(name).into_iter().flat_map(entries).collect();
        usable.retain(|(_, fault)| fault.victims.aim == aim && self.admin.allows(fault));
        if usable.is_empty() && !self.reports_leader {
            return Err(PlanError::FamilyNeedsLeader { family: name.to_owned() });
        }
        usable.retain(|(_, fault)| fault.nodes_min() <= self.nodes);
        if usable.is_empty() {
            return Err(PlanError::FamilyNeedsNodes { family: name.to_owned(), nodes: self.nodes });
        }
        Ok(usable)
    }
}

/// The faults that are certain to hit (or to spare) the leader while keeping a majority.
pub(super) fn with_role(pool: &[CatalogueEntry], hits_leader: bool) -> Vec<CatalogueEntry> {
    let has_role = |(_, fault): &CatalogueEntry| {
        fault.victims.has_leader == Some(hits_leader) && fault.victims.keeps_quorum
    };
    pool.iter().copied().filter(has_role).collect()
}

/// Whether the fault makes its nodes unavailable to the others.
fn takes_nodes_away((family, _): CatalogueEntry) -> bool {
    matches!(family.scope, Scope::ProcessDown | Scope::ProcessPaused | Scope::LinksCut)
}

/// Looks up a usable fault by its slug.
pub(super) fn named(pools: &[Vec<CatalogueEntry>], slug: &str) -> Option<CatalogueEntry> {
    pools.iter().flatten().copied().find(|(_, fault)| fault.slug == slug)
}
