//! The parts of the last examination that repeat a fault of the schedule: one during which something grew, and a
//! membership change that has stopped working.

use std::time::Duration;

use whitewater_checker::internal::health::{
    Growth, Measurement, REPEAT_NS, REST_NS, Repetitions, Sign, Suspect, suspects,
};
use whitewater_checker::internal::{MILLISECOND, StoredFault};
use whitewater_checker::recording::fault::Scope;
use whitewater_processes::monotonic_ns;
use whitewater_schedule::nemesis::{Block, Interpreter, Role, SWAP, Statement, slugs};
use whitewater_schedule::workload::Load;

use super::{DRAIN, Examiner, IDLE};

/// Each suspect costs at least two more faults.
const SUSPECTS_MAX: usize = 2;
/// A fault may have lasted much longer while the schedule waited for an outage.
const DURATION_MAX_MS: u64 = 5_000;
/// The longest time for which the load goes on without the fault.
const CONTROL_MAX_NS: u64 = 60_000 * MILLISECOND;
/// The time that following up on growth can take.
pub(in crate::run) const GROWTH_MAX: Duration =
    Duration::from_nanos(SUSPECTS_MAX as u64 * REPEAT_NS + CONTROL_MAX_NS + REST_NS);
/// The pause between two refused changes.
const REFUSED_PAUSE: Duration = Duration::from_secs(1);

/// Executes the faults that an interpreter has queued.
pub(in crate::run) trait Injector: Sync {
    fn inject_queued(&self, interpreter: &mut Interpreter) -> impl Future<Output = ()> + Send;
}

impl Examiner {
    /// Follows up on what the faults so far have shown.
    pub(in crate::run) async fn follow_up(
        &self,
        injector: &impl Injector,
        interpreter: &mut Interpreter,
    ) -> Option<()> {
        // A disk fault may have damaged data, and a swap is not undone.
        let is_repeatable =
            |it: &&StoredFault| it.effective && it.scope() != Scope::Disk && it.kind != SWAP.name;
        let faults =
            Vec::from_iter(interpreter.outcomes.iter().filter(is_repeatable).map(|it| &it.record));
        let reference = self.state().reference.samples.clone();
        let all = self.vitals.with_series(|it| suspects(it, &reference, &faults));
        let all = all.into_iter().filter(|it| !it.is_slight || self.follows_slight_growth);
        for suspect in all.take(SUSPECTS_MAX) {
            if self.repeat_suspect(suspect, injector, interpreter).await? {
                break;
            }
        }
        self.repeat_refused_change(injector, interpreter).await
    }

    /// Returns whether something has kept growing.
    async fn repeat_suspect(
        &self,
        Suspect { sign, fault, delay_ns, .. }: Suspect,
        injector: &impl Injector,
        interpreter: &mut Interpreter,
    ) -> Option<bool> {
        // Writes take memory by themselves.
        let load = if sign == Sign::Memory { Load::Stopped } else { Load::Usual };
        let statement = Statement { load: Some(load), ..alone(interpreter, fault)? };
        let mut samples_ns = vec![self.vitals.sample()];
        let has = |samples_ns: &[u64], property: fn(&Growth<'_>) -> bool| {
            self.vitals
                .with_series(|it| Growth::of(it, sign, samples_ns).is_some_and(|it| property(&it)))
        };
        while has(&samples_ns, |it| it.needs_more()) {
            if samples_ns.len() == 4 {
                self.inform(&format!("a node's {} grew during fault {fault}; repeating it to see whether that goes on", sign.words()));
            }
            self.repeat(statement.clone(), injector, interpreter).await?;
            // Without a status, the end of a recovery cannot be seen. The next repetition must not cut it short.
            let healed_ns = interpreter.outcomes.last()?.healed_at_ns?;
            tokio::time::sleep(Duration::from_nanos(
                (healed_ns + delay_ns + DRAIN.as_nanos() as u64).saturating_sub(monotonic_ns()),
            ))
            .await;
            samples_ns.push(self.vitals.sample());
        }
        let is_suspicious = has(&samples_ns, |it| it.is_suspicious());
        let from_ns = samples_ns[0];
        let mut repetitions =
            Repetitions { sign, fault, samples_ns, control_ns: None, rested_ns: None };
        if is_suspicious {
            self.rest(load, &mut repetitions).await;
        }
        self.record(from_ns, Measurement::Repetitions(repetitions));
        Some(is_suspicious)
    }

    /// Lets the load go on without the fault, and then gives the idle cluster time to release what it has gained.
    async fn rest(&self, load: Load, repetitions: &mut Repetitions) {
        let Repetitions { sign, samples_ns, .. } = &*repetitions;
        self.inform(&format!(
            "waiting for up to {} s to see whether the growth comes back",
            REST_NS / MILLISECOND / 1_000
        ));
        self.set_load(load);
        let span_ns = CONTROL_MAX_NS.min((monotonic_ns() - samples_ns[0]) / 2);
        tokio::time::sleep(Duration::from_nanos(span_ns)).await;
        let control_ns = self.vitals.sample();
        self.set_load(Load::Stopped);
        let remains = |at_ns| {
            self.vitals.with_series(|it| {
                Growth::of(it, *sign, samples_ns).is_some_and(|own| own.remains_at(it, at_ns))
            })
        };
        let mut rested_ns = control_ns;
        while rested_ns < control_ns + REST_NS && remains(rested_ns) {
            tokio::time::sleep(IDLE).await;
            rested_ns = self.vitals.sample();
        }
        self.set_load(Load::Usual);
        (repetitions.control_ns, repetitions.rested_ns) = (Some(control_ns), Some(rested_ns));
    }

    /// If the latest membership change has failed, asks again for one that had worked.
    async fn repeat_refused_change(
        &self,
        injector: &impl Injector,
        interpreter: &mut Interpreter,
    ) -> Option<()> {
        let changes = interpreter
            .outcomes
            .iter()
            .filter(|it| it.scope() == Scope::Members && it.started_at_ns.is_some());
        changes.clone().next_back().filter(|it| !it.effective)?;
        let mut earlier =
            changes.rev().filter(|it| it.effective).filter_map(|it| alone(interpreter, it.id));
        let statement =
            earlier.find(|it| [slugs::REMOVE, slugs::DEMOTE].contains(&it.fault.as_str()))?;
        // Any follower will do, while a change of the leader may be refused for good reasons.
        let statement =
            Statement { nodes: Vec::new(), roles: vec![Role::Chosen], duration_ms: 0, ..statement };
        let since_ns = monotonic_ns();
        let mut from_ns = since_ns;
        loop {
            let (fault, is_effective) =
                self.repeat(statement.clone(), injector, interpreter).await?;
            from_ns = self.record(from_ns, Measurement::Change { fault });
            if is_effective || from_ns >= self.bound_ns(since_ns) {
                return Some(());
            }
            tokio::time::sleep(REFUSED_PAUSE).await;
        }
    }

    /// Injects one fault, and waits until the cluster has recovered. Returns its id, and whether it had an effect.
    async fn repeat(
        &self,
        statement: Statement,
        injector: &impl Injector,
        interpreter: &mut Interpreter,
    ) -> Option<(u32, bool)> {
        let count = interpreter.outcomes.len();
        interpreter.retry(Block::single(statement));
        injector.inject_queued(interpreter).await;
        let outcome = interpreter.outcomes.get(count).filter(|_| interpreter.is_examinable())?;
        let outcome = (outcome.id, outcome.effective);
        self.await_recovery().await?;
        // A node may close the connections of the fault a moment after it has caught up.
        tokio::time::sleep(DRAIN).await;
        Some(outcome)
    }
}

/// A fault as it was executed, without what tied it to its sequence. A pass does not depend on it.
fn alone(interpreter: &Interpreter, id: u32) -> Option<Statement> {
    let Statement { fault, duration_ms, pick, nodes, roles, name, burst, .. } =
        interpreter.executed.iter().find(|it| it.id == id)?.clone();
    let duration_ms = duration_ms.min(DURATION_MAX_MS);
    Some(Statement {
        id,
        fault,
        duration_ms,
        pick,
        nodes,
        roles,
        name,
        burst,
        optional: true,
        ..Statement::default()
    })
}
