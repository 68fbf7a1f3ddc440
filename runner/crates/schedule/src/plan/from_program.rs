//! Gives a plan the faults of a user's program, in place of a generated schedule.

use std::collections::BTreeSet;

use whitewater_checker::run::strength::RequiredFault;

use super::pools::ClusterTraits;
use super::{Plan, requirements};
use crate::nemesis::{CUSTOM, Family, FaultSupport, Statement, find};
use crate::program::{Environment, ProgramError, Timeline, library, parse};
use crate::rng::Stream;

/// The time before the first sequence, and after the last fault.
const MARGIN_MS: u64 = 400;

#[derive(Clone, Debug)]
pub struct ProgramFile {
    /// What error messages call the program.
    pub name: String,
    pub text: String,
}

impl Plan {
    /// `lacking_reason` says why the run cannot have a family. The fault phase is extended to the program's end.
    pub(super) fn with_program(
        mut self,
        text: &str,
        cluster: ClusterTraits,
        custom_faults: &[String],
        lacking_reason: impl Fn(&Family) -> Option<String>,
    ) -> Result<Self, ProgramError> {
        let cluster = ClusterTraits {
            admin: FaultSupport { has_failing_requests: true, ..cluster.admin },
            ..cluster
        };
        let unusable_reason = &|fault: &Statement| {
            let family = find(&fault.fault).map(|it| it.0);
            let naming = match (family.is_some_and(|it| it.name == CUSTOM.name), &fault.name) {
                (false, None) => None,
                (false, Some(_)) => Some("only `custom` takes `named`; remove it".into()),
                (true, Some(name)) if custom_faults.contains(name) => None,
                (true, _) => Some(format!(
                    "expected `named` with one of the target's faults: {}",
                    custom_faults.join(", ")
                )),
            };
            family.and_then(&lacking_reason).or(naming).or_else(|| cluster.unusable_reason(fault))
        };
        let rng = &mut Stream::Schedule.of(self.seed);
        let environment = Environment {
            election_ms: cluster.timing.election_ms,
            unusable_reason,
            is_strict: true,
            library: &[],
        };
        let library = &library::all(environment, &mut Stream::Library.of(self.seed));
        let program = parse(text, Environment { library, ..environment }, rng)?;
        let mut timeline = Timeline::starting_at(MARGIN_MS);
        program.blocks.into_iter().for_each(|it| timeline.push(it, cluster.timing));
        let waits_ms = |it: &Statement| it.trigger.map_or(0, |it| it.within_ms + it.after_ms);
        let ends_ms = program.timed.iter().map(|it| it.end_ms() + waits_ms(it));
        let end_ms = ends_ms.fold(timeline.at_ms, u64::max);
        self.time_ms = self.time_ms.max(end_ms + MARGIN_MS);
        (self.faults, self.program) = timeline.merged(program.timed);
        self.is_examined = self.workload.has_clients() && !self.has_steady_load;
        self.source = text.lines().map(Into::into).collect();
        (self.provisional, self.covered) = Default::default();
        Ok(self.requiring_its_faults())
    }

    /// The interpreter requires each statement. These criteria also hold if the run's records are incomplete.
    fn requiring_its_faults(mut self) -> Self {
        let entries = |optional| {
            self.faults
                .iter()
                .filter(move |it| it.optional == optional)
                .filter_map(|it| find(&it.fault))
        };
        let families =
            |optional| BTreeSet::from_iter(entries(optional).map(|it| it.0.name.to_owned()));
        self.families = families(false).into_iter().collect();
        self.extras = (&families(true) - &families(false)).into_iter().collect();
        let slugs: BTreeSet<_> = entries(false).map(|it| it.1.slug).collect();
        self.requirements = requirements::attainable(&self);
        self.requirements.faults =
            slugs.into_iter().map(|slug| RequiredFault::new(slug, false)).collect();
        // A program may keep the cluster down or idle for its whole length.
        self.requirements.operations_ok_min.values_mut().for_each(|minimum| minimum.during = 0);
        self
    }
}
