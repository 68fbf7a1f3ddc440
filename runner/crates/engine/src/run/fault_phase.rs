//! Drives the nemesis of a real run. If the server's speed is only an estimate, the opening faults
//! measure it, and the rest of the schedule is planned from the result. Faults that a pass still
//! lacks at the end are repeated.

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use tokio::sync::mpsc;
use whitewater_checker::internal::timeline::Promise;
use whitewater_checker::internal::{MILLISECOND, StoredFault};
use whitewater_checker::recording::fact::Fact;
use whitewater_checker::store::run_folder::{PLAN, TRACES, write_json};
use whitewater_processes::monotonic_ns;
use whitewater_schedule::nemesis::{
    FaultUpdate, Interpreter, LivenessDemand, RETRIES_MAX, Statement,
};
use whitewater_schedule::plan::Plan;
use whitewater_schedule::timing::{Samples, Timing};
use whitewater_target::Target;

use super::examination::{EXAMINE_EVERY_MS, Examiner, Injector};
use super::setup::{Measured, RunContext};
use crate::nemesis::RealBackend;
use crate::proxy::DialStats;
use crate::record::Recorder;

pub(super) struct FaultPhase {
    plan: Plan,
    target: Arc<dyn Target>,
    backend: Arc<RealBackend>,
    recorder: Recorder,
    folder: PathBuf,
    updates: mpsc::UnboundedSender<FaultUpdate>,
    measured: Arc<OnceLock<Measured>>,
    origin_ns: u64,
    dial_stats: Option<Arc<DialStats>>,
    examiner: Option<Arc<Examiner>>,
}

impl FaultPhase {
    /// Creates a fault phase that starts now.
    pub(super) fn new(
        plan: &Plan,
        context: &RunContext,
        examiner: Option<Arc<Examiner>>,
        updates: mpsc::UnboundedSender<FaultUpdate>,
    ) -> Self {
        Self {
            plan: plan.clone(),
            target: context.target.clone(),
            backend: context.backend.clone(),
            recorder: context.recorder.clone(),
            folder: context.folder.path.clone(),
            examiner,
            updates,
            measured: context.measured.clone(),
            origin_ns: monotonic_ns(),
            dial_stats: context.dial_stats.clone(),
        }
    }

    /// `earlier` are the faults of the first start.
    pub(super) async fn run(mut self, earlier: Vec<StoredFault>) {
        let mut interpreter = Interpreter::new(&[], self.plan.workload.clients, self.origin_ns);
        interpreter.outcomes = earlier;
        let settled = self.plan.settled_faults().len();
        if self.plan.provisional.is_none() {
            self.schedule_examination(&mut interpreter, self.origin_ns, 0);
        }
        self.inject(&mut interpreter, &self.plan.faults[..settled]).await;
        if self.plan.provisional.is_some() && !interpreter.is_stopped() {
            let measured = self.complete_plan(&interpreter);
            if let Err(error) = write_json(&self.folder.join(PLAN), &measured.plan) {
                let reason = format!("could not save the plan for the measured timing: {error}");
                self.recorder.event(Fact::Incomplete { reason }.event());
                return;
            }
            self.backend.set_timing(measured.limits);
            self.plan = measured.plan.clone();
            self.measured.get_or_init(|| measured);
            self.schedule_examination(&mut interpreter, self.origin_ns, 0);
            self.inject(&mut interpreter, &self.plan.faults[settled..]).await;
        }
        interpreter.resume(monotonic_ns());
        self.repeat_what_is_lacking(&mut interpreter).await;
        self.examine_at_end(&mut interpreter).await;
    }

    /// Asks for the next pause, `done_ms` into the schedule. There is none shortly before the examination at the end.
    fn schedule_examination(&self, interpreter: &mut Interpreter, now_ns: u64, done_ms: u64) {
        // A user's program has its own times.
        if self.examiner.is_some()
            && self.plan.source.is_empty()
            && done_ms + EXAMINE_EVERY_MS * 3 / 2 <= self.plan.time_ms
        {
            interpreter.pause_after(now_ns + EXAMINE_EVERY_MS * MILLISECOND);
        }
    }

    async fn examine_at_end(&self, interpreter: &mut Interpreter) {
        let Some(examiner) = self.examiner.as_ref().filter(|_| interpreter.is_examinable()) else {
            return;
        };
        let session = examiner.begin();
        let examine = async {
            examiner.examine().await?;
            examiner.follow_up(self, interpreter).await
        };
        let is_stopped = tokio::select! {
            _ = examine => false,
            () = self.backend.stopped() => true,
        };
        drop(session);
        if is_stopped {
            // A repeated fault may be active.
            interpreter.stop();
            self.inject(interpreter, &[]).await;
        }
    }

    /// Returns when all these faults are over.
    async fn inject(&self, interpreter: &mut Interpreter, faults: &[Statement]) {
        interpreter.demand(self.demand());
        interpreter.add(faults, &self.plan.program);
        let traces = self.folder.join(TRACES);
        for rounds in 1.. {
            self.backend.run(interpreter, &self.recorder, &traces, &self.updates).await;
            let Some(examiner) = self.examiner.as_ref().filter(|_| interpreter.is_paused()) else {
                return;
            };
            if interpreter.is_examinable() {
                examiner.examine_alone().await;
            }
            interpreter.resume(monotonic_ns());
            self.schedule_examination(interpreter, monotonic_ns(), rounds * EXAMINE_EVERY_MS);
        }
    }

    async fn repeat_what_is_lacking(&self, interpreter: &mut Interpreter) {
        let end_ms = self.elapsed_ms() + self.plan.extension_ms();
        for round in 1..=RETRIES_MAX {
            let now_ms = self.elapsed_ms();
            let repeats = self.plan.unmet(&interpreter.outcomes, round);
            // After an outage beyond the bound, the run cannot pass whatever follows.
            let is_decided = interpreter.is_stopped() || interpreter.has_exceeded_bound();
            if repeats.is_empty() || is_decided || now_ms >= end_ms {
                return;
            }
            let names =
                repeats.iter().flat_map(|it| &it.faults).map(|it| format!("fault {}", it.id));
            let text = format!(
                "the run repeats {}, because it would otherwise be undecided",
                Vec::from_iter(names).join(", ")
            );
            self.recorder.event(Fact::Note { text: text.clone() }.event());
            // The receiver may be gone.
            let _ = self.updates.send(FaultUpdate::Info(text));
            for block in repeats {
                interpreter.retry(block);
                self.inject(interpreter, &[]).await;
            }
        }
    }

    fn elapsed_ms(&self) -> u64 {
        (monotonic_ns() - self.origin_ns) / MILLISECOND
    }

    fn demand(&self) -> LivenessDemand {
        let mut demand = self.plan.liveness_demand();
        demand.fails_over |= self.target.liveness_limit().is_some();
        demand.tolerates_one_way_faults =
            self.target.capabilities().promises.contains(&Promise::ToleratesOneWayFaults);
        demand.do_partitions_leak = self
            .dial_stats
            .as_ref()
            .is_some_and(|it| !it.undeclared().is_empty() || !it.uninspected().is_empty());
        demand
    }

    fn complete_plan(&self, interpreter: &Interpreter) -> Measured {
        let declared = Timing::for_target(&*self.target);
        let timing = declared.measured(&interpreter.samples);
        let limits = timing.at_least(declared);
        let now_ms = self.elapsed_ms();
        let mut plan = self.plan.clone().completed(&interpreter.executed, now_ms, timing);
        // An outage that was kept until its bound had passed must be checked against that bound.
        if plan.target.is_some() && !interpreter.has_exceeded_bound() {
            plan = plan.with_bounds(Some(limits.liveness_bounds(self.target.liveness_limit())));
            plan.allow_for_stalls();
        }
        // More time would not help a cluster that was stuck, or a node that cannot restart.
        let is_stuck = interpreter.has_exceeded_bound() || interpreter.has_lost_a_node();
        let needed_ms = if is_stuck { 0 } else { now_ms };
        let summary = describe(&interpreter.samples, timing, needed_ms, plan.time_ms);
        Measured { is_extended: needed_ms > plan.time_ms, plan, limits, summary }
    }
}

impl Injector for FaultPhase {
    async fn inject_queued(&self, interpreter: &mut Interpreter) {
        self.inject(interpreter, &[]).await;
    }
}

/// Says what was measured, and whether the required faults needed more time than was given.
fn describe(samples: &Samples, timing: Timing, took_ms: u64, time_ms: u64) -> String {
    let seconds = |ms: u64| format!("{} s", ms as f64 / 1000.0);
    let mut text = format!("the schedule assumes {} for an election", seconds(timing.election_ms));
    text += if timing.ordinary_elections(samples).is_empty() {
        " (not measured)"
    } else {
        " (measured)"
    };
    if !samples.restarts_ms.is_empty() {
        text += &format!(" and {} for a restart (measured)", seconds(timing.boot_ms));
    }
    if took_ms > time_ms {
        let needed_s = took_ms.div_ceil(1_000);
        text += &format!(
            "; the faults that a pass requires took {needed_s} s, so the run was extended beyond \
             --time, and had no others; use at least --time {}s",
            2 * needed_s
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_that_was_extended_reports_how_long_it_needs() {
        let samples = Samples { elections_ms: vec![4_000], restarts_ms: vec![950] };
        let described =
            |took_ms| describe(&samples, Timing::default().measured(&samples), took_ms, 20_000);
        let measured = "the schedule assumes 4 s for an election (measured) and 0.95 s for a restart (measured)";
        assert_eq!(described(19_000), measured);
        assert!(described(24_100).ends_with("took 25 s, so the run was extended beyond --time, and had no others; use at least --time 50s"));
    }
}
