//! Lets a phase go on past its time while it lacks successful operations.
//!
//! A slow server or a busy machine then makes a run longer instead of undecided.

use whitewater_checker::internal::{MILLISECOND, needed_during};
use whitewater_schedule::workload::kinds;

use super::{Phases, SECOND};
use crate::clients::{SharedWorkload, Tally};

/// The fault phase ends only after healing, and a slow server's minimum grows with its length.
const HEALING_NS: u64 = 2 * SECOND;

impl Phases<'_> {
    /// Whether the warm-up or the recovery, whose time is up, gets more. That only helps if every
    /// kind of operation has succeeded in it.
    pub(super) fn extends(&mut self, tally: &Tally, now_ns: u64) -> bool {
        if self.extended_ns.is_some()
            || !self.plan.workload.has_clients()
            || !tally.has_served(&kinds(&self.plan.workload), &self.since, 1)
        {
            return false;
        }
        self.until_ns = self.extension_end_ns(now_ns);
        true
    }

    /// The limit of the current phase's extension, which begins with the first call.
    pub(super) fn extension_end_ns(&mut self, now_ns: u64) -> u64 {
        *self.extended_ns.get_or_insert(now_ns) + self.plan.extension_ms() * MILLISECOND
    }

    /// Ends the current phase's extension, if it had one.
    pub(super) fn note_extension(&mut self, now_ns: u64) {
        if let Some((since_ns, (phase, _))) = self.extended_ns.take().zip(self.log.phases.last()) {
            let seconds = (now_ns - since_ns) as f64 / 1e9;
            self.log.notes.push(format!("the phase `{phase}` was extended by {seconds:.1} s, because too few operations had succeeded"));
        }
    }

    /// Whether the fault phase has fewer successes than the checks will ask for.
    pub(super) fn lacks_operations(&self, shared: &SharedWorkload, now_ns: u64) -> bool {
        let planned = self.plan.requirements.operations_ok_min.values().map(|it| it.during).min();
        if !self.plan.faults.is_empty() && shared.coordination.lacks_successes(planned.unwrap_or(0))
        {
            return true;
        }
        let [.., (_, faults_ns)] = self.log.phases[..] else { return false };
        let (warm_up, warm_up_ns) = &self.warm_up;
        let ratio = (*warm_up_ns > 0)
            .then(|| (now_ns + HEALING_NS - faults_ns) as f64 / *warm_up_ns as f64);
        kinds(&self.plan.workload).into_iter().any(|(kind, _)| {
            let requested =
                self.plan.requirements.operations_ok_min.get(kind).map_or(0, |it| it.during);
            shared.tally.ok(kind) - self.since.ok(kind)
                < needed_during(requested, warm_up.ok(kind), ratio)
        })
    }
}
