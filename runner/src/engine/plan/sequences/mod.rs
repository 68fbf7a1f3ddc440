//! Fault sequences. Most real bugs need several faults, each placed relative to the effect of the
//! previous one.

mod catalogue;
mod step;

use whitewater_checker::recording::fault::Scope;
use whitewater_target::Rejoin;

use super::pools::{CatalogueEntry, ClusterTraits, named};
use crate::engine::nemesis::{Role, Targeting, find};
use crate::engine::rng::SeededRng;
pub(super) use catalogue::{
    CLOSING, CORE, CRASHES, OTHERS, PLAIN_KILL, POWER_LOSS, RESTARTS, TAKEOVER,
};
use step::Time::{Millis, Tenths};
use step::{END, Step, step};

/// A sequence of the catalogue.
#[derive(Clone, Copy, Debug)]
pub(super) struct SequenceSpec {
    name: &'static str,
    /// The family that it is about, whose share of the time it uses.
    family: &'static str,
    steps: &'static [Step],
    has_takeover: bool,
}

/// A sequence whose faults are all available in a run.
#[derive(Clone, Debug)]
pub(super) struct Sequence {
    /// `None` for a single fault.
    pub(super) name: Option<&'static str>,
    pub(super) family: &'static str,
    pub(super) steps: Vec<Step>,
    /// Whether a [`TAKEOVER`] by the node of the last fault follows.
    pub(super) has_takeover: bool,
}

impl SequenceSpec {
    /// Adapts the sequence to a run. Returns `None` if the run lacks one of its faults.
    pub(super) fn usable(
        &self,
        cluster: ClusterTraits,
        pools: &[Vec<CatalogueEntry>],
    ) -> Option<Sequence> {
        // A two-node cluster cannot spare a node, and it takes five to fill every role.
        let nodes_min = if self.steps.iter().any(|it| it.roles == [Role::Others]) { 5 } else { 3 };
        if cluster.nodes < nodes_min
            || cluster.admin.rejoin != Rejoin::WithData && self.overlaps_rejoin()
        {
            return None;
        }
        let adapt = |step: &Step| {
            let mut slugs = [step.fault].into_iter().chain(step.fallback);
            let mut step = *step;
            step.fault = slugs.find(|slug| is_available(slug, pools))?;
            Some(step)
        };
        let steps = self.steps.iter().map(adapt).collect::<Option<_>>()?;
        Some(Sequence {
            name: Some(self.name),
            family: self.family,
            steps,
            has_takeover: self.has_takeover,
        })
    }

    /// Whether another fault may be active while a member is added. A node that joins with an empty
    /// disk may give up if its peers are unreachable.
    fn overlaps_rejoin(&self) -> bool {
        let is_change =
            |step: &Step| find(step.fault).is_some_and(|it| it.0.scope == Scope::Members);
        let changes = self.steps.iter().filter(|it| is_change(it)).count();
        let ends_alone = self.steps.iter().all(|it| is_change(it) == (it.until == Some(END)));
        changes > 1 || changes == 1 && self.steps.len() > 1 && !ends_alone
    }
}

/// Whether a run can have this fault in a sequence. One that needs no leader only needs its family.
fn is_available(slug: &str, pools: &[Vec<CatalogueEntry>]) -> bool {
    find(slug).is_some_and(|(family, fault)| match fault.victims.aim {
        Targeting::ByRole => named(pools, slug).is_some(),
        _ => pools.iter().any(|pool| pool[0].0.name == family.name),
    })
}

impl Sequence {
    /// Whether it has no takeover, and no fault for the leader's role.
    pub(super) fn spares_leader(&self) -> bool {
        !self.has_takeover && self.steps.iter().all(|step| !step.roles.contains(&Role::Leader))
    }

    /// One fault that lasts just long enough to have an effect, and if possible causes no election.
    pub(super) fn brief(
        pool: &[CatalogueEntry],
        cluster: ClusterTraits,
        rng: &mut SeededRng,
    ) -> Self {
        let mut mild = pool.to_vec();
        mild.retain(|entry| entry.1.victims.keeps_quorum && !cluster.may_depose(*entry));
        let pool = if mild.is_empty() { pool } else { &mild };
        let (family, fault) = pool[rng.index(pool.len())];
        let steps = vec![step(fault.slug, &[], Millis(300, 400))];
        Self { name: None, family: family.name, steps, has_takeover: false }
    }

    /// One fault that is very short, shorter than an election, or longer than one. A leader that
    /// returns in its own term exposes other bugs than one that was replaced.
    pub(super) fn single(
        entry @ (family, fault): CatalogueEntry,
        cluster: ClusterTraits,
        rng: &mut SeededRng,
    ) -> Self {
        let lasting = |time| step(fault.slug, &[], time);
        let step = match (rng.below(3), cluster.may_depose(entry)) {
            (0, _) if family.scope == Scope::ProcessDown => lasting(Millis(100, 200)),
            (0, true) => lasting(Tenths(3, 9)),
            (_, true) => lasting(Tenths(10, 25)).past_a_write(Tenths(3, 3)),
            (_, false) => lasting(Millis(200, 2 * cluster.observable_ms())),
        };
        Self { name: None, family: family.name, steps: vec![step], has_takeover: rng.one_in(3) }
    }
}
