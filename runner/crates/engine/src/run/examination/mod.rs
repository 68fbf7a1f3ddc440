//! Examines a cluster that has recovered: before the faults, between some sequences, and after the last one.
//!
//! An examination only measures. The rules are those of the checker's `health` check, which compares each examination
//! with the first one. Whatever looks worse is watched until it has passed, or has outlasted the time for a recovery.
//! A healthy cluster therefore costs only a few seconds, most of them idle.

mod repetition;

use std::collections::BTreeSet;
use std::mem::{Discriminant, discriminant};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::mpsc;
use whitewater_checker::internal::health::{
    Backlog, Examined, Idle, Measurement, Speed, Vitals, overdue_node, sampled_at,
};
use whitewater_checker::internal::timeline::ClusterFact;
use whitewater_checker::internal::{MILLISECOND, UNSTABLE_LEADER_CHANGES};
use whitewater_processes::internal::is_traced;
use whitewater_processes::monotonic_ns;
use whitewater_schedule::nemesis::{FaultBackend, FaultUpdate, RecoveryGoal};
use whitewater_schedule::plan::Plan;
use whitewater_schedule::timing::Timing;
use whitewater_schedule::workload::Load;
use whitewater_target::AdminRequest;
use whitewater_target::choices::split_node;
use whitewater_workload::phases::Phases;

pub(super) use repetition::{GROWTH_MAX, Injector};

use super::setup::RunContext;
use crate::nemesis::RealBackend;
use crate::observe::vitals::VitalsMonitor;
use crate::polling::until_next_poll;
use crate::record::Recorder;

/// The time of faults between two examinations.
pub(super) const EXAMINE_EVERY_MS: u64 = 30_000;
const POLL: Duration = Duration::from_millis(20);
/// The writes whose latencies are one measurement.
const WRITES: usize = 12;
/// The time for open requests to end after the clients have been stopped.
const DRAIN: Duration = Duration::from_millis(300);
/// One measurement of an idle cluster. It must be longer than the interval of heartbeats.
const IDLE: Duration = Duration::from_millis(1_500);
/// A leader has stayed once it has lasted for this long, and for five elections.
const TENURE_MS: u64 = 5_000;

/// The examinations of one run.
pub(super) struct Examiner {
    backend: Arc<RealBackend>,
    recorder: Recorder,
    vitals: Arc<VitalsMonitor>,
    updates: mpsc::UnboundedSender<FaultUpdate>,
    /// Whether the run may transfer the leadership to a node of its choice.
    transfers: bool,
    /// Whether the target has one leader, and reports it.
    has_one_leader: bool,
    /// Nodes with different settings may compact at different times.
    are_nodes_alike: bool,
    /// Repetitions take a sixth of a usual run, so most seeds spend that only on large growth. A program or a shrunk plan
    /// may be about a small leak.
    follows_slight_growth: bool,
    is_examining: AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The number of the current examination.
    round: u32,
    reference: Reference,
    /// The kinds of measurement that have outlasted a recovery. Watching them again would only take time.
    lost: Vec<Discriminant<Measurement>>,
}

/// What the first examination has shown.
#[derive(Default)]
struct Reference {
    speed: Option<Speed>,
    idle: Option<Idle>,
    samples: Vec<Vitals>,
    /// The nodes that became leader on request.
    leaders: BTreeSet<u32>,
}

/// While it exists, the clock of the fault phase stands still. Dropping it also gives the clients their usual load back.
pub(super) struct Session<'a>(&'a Examiner);

impl Drop for Session<'_> {
    fn drop(&mut self) {
        self.0.set_load(Load::Usual);
        self.0.state().round += 1;
        self.0.is_examining.store(false, Ordering::SeqCst);
    }
}

impl Examiner {
    /// `None` if the run has no examinations.
    pub(super) fn for_run(
        plan: &Plan,
        context: &RunContext,
        phases: &Phases<'_>,
        updates: &mpsc::UnboundedSender<FaultUpdate>,
    ) -> Option<Arc<Self>> {
        let examiner = Self {
            backend: context.backend.clone(),
            recorder: context.recorder.clone(),
            vitals: context.vitals.clone(),
            updates: updates.clone(),
            transfers: phases.rotates_leader,
            has_one_leader: context.profile.tells.leads && !context.profile.tells.groups,
            are_nodes_alike: plan.choices.keys().all(|name| split_node(name).1.is_none()),
            follows_slight_growth: plan.seed.is_multiple_of(4)
                || !plan.source.is_empty()
                || plan.time_ms < EXAMINE_EVERY_MS && !plan.is_lean,
            is_examining: AtomicBool::new(false),
            state: Mutex::default(),
        };
        phases.examines.then(|| Arc::new(examiner))
    }

    pub(super) fn is_examining(&self) -> bool {
        self.is_examining.load(Ordering::SeqCst)
    }

    pub(super) fn begin(&self) -> Session<'_> {
        self.is_examining.store(true, Ordering::SeqCst);
        Session(self)
    }

    /// An examination without any repeated fault. It ends at once if the run is stopped.
    pub(super) async fn examine_alone(&self) {
        let _session = self.begin();
        tokio::select! {
            _ = self.examine() => {}
            // The request is also meant for the interpreter.
            () = self.backend.stopped() => self.backend.stop(),
        }
    }

    /// Executes the parts that inject no fault. Returns `None` if the cluster did not work well enough for all of them.
    /// Other checks report that.
    pub(super) async fn examine(&self) -> Option<()> {
        // A workload without writes has no reference, and neither has a cluster that was not ready for the first examination.
        if self.recorder.write_count() == 0
            || !self.is_first() && self.state().reference.idle.is_none()
        {
            return None;
        }
        self.await_recovery().await?;
        if self.backend().view().membership(&self.backend().nodes()).lacks_voter() {
            return None;
        }
        let since_ns = monotonic_ns();
        self.watch(|| self.measure_speed()).await?;
        self.watch_leader(since_ns).await;
        let since_ns = monotonic_ns();
        self.set_load(Load::Stopped);
        tokio::time::sleep(DRAIN).await;
        self.watch(|| async { Some(self.measure_idle().await) }).await?;
        self.watch_leader(since_ns).await;
        self.watch_compaction().await;
        self.set_load(Load::Usual);
        // These come last, because a new leader repairs much.
        self.transfer_to_each().await
    }

    /// Takes one measurement after another, until one is no worse than the reference or a recovery would be over.
    async fn watch<F: Future<Output = Option<(Measurement, bool)>>>(
        &self,
        measure: impl Fn() -> F,
    ) -> Option<()> {
        let (since_ns, mut is_announced) = (monotonic_ns(), false);
        let mut from_ns = since_ns;
        loop {
            let (measurement, is_worse) = measure().await?;
            let (kind, is_over) =
                (discriminant(&measurement), monotonic_ns() >= self.bound_ns(since_ns));
            from_ns = self.record(from_ns, measurement);
            if !is_worse || self.state().lost.contains(&kind) {
                return Some(());
            } else if is_over {
                self.state().lost.push(kind);
                return Some(());
            } else if from_ns > since_ns + TENURE_MS * MILLISECOND
                && !std::mem::replace(&mut is_announced, true)
            {
                self.inform("the cluster works less well than before the faults; waiting to see whether that passes");
            }
        }
    }

    async fn measure_speed(&self) -> Option<(Measurement, bool)> {
        let since_ns = monotonic_ns();
        let latencies = || self.recorder.write_latencies_ns(since_ns);
        until(self.bound_ns(since_ns), || latencies().len() >= WRITES).await?;
        let speed = Speed::of(latencies())?;
        let reference = *self.state().reference.speed.get_or_insert(speed);
        Some((Measurement::Speed(speed), speed.is_worse_than(reference)))
    }

    async fn measure_idle(&self) -> (Measurement, bool) {
        let first_ns = self.vitals.sample();
        tokio::time::sleep(IDLE).await;
        let samples_ns = (first_ns, self.vitals.sample());
        let (idle, samples) = self
            .vitals
            .with_series(|it| (Idle::between(it, samples_ns), sampled_at(it, first_ns).to_vec()));
        let reference = &mut self.state().reference;
        if reference.idle.is_none() {
            reference.samples = samples;
        }
        (Measurement::Idle { samples_ns }, idle.is_worse_than(*reference.idle.get_or_insert(idle)))
    }

    /// Counts the elections since this time. After each, waits for another one, under the same load.
    async fn watch_leader(&self, mut from_ns: u64) {
        if !self.has_one_leader {
            return;
        }
        let kind = discriminant(&Measurement::Elections { count: 0 });
        let tenure_ns = TENURE_MS.max(5 * self.timing().election_ms) * MILLISECOND;
        let mut total = 0;
        loop {
            let count = self.backend().leaders_since(from_ns).len() as u64;
            (from_ns, total) =
                (self.record(from_ns, Measurement::Elections { count }), total + count);
            if count == 0 || self.is_first() || self.state().lost.contains(&kind) {
                return;
            } else if total >= UNSTABLE_LEADER_CHANGES {
                return self.state().lost.push(kind);
            }
            until(from_ns + tenure_ns, || !self.backend().leaders_since(from_ns).is_empty()).await;
        }
    }

    /// If a node should have taken a snapshot, writes heavily until it has or its peers have taken several.
    async fn watch_compaction(&self) -> Option<()> {
        let kind = discriminant(&Measurement::Compaction { node: 0, samples_ns: (0, 0) });
        if !self.are_nodes_alike || self.state().lost.contains(&kind) {
            return None;
        }
        let first_ns = self.vitals.sample();
        let node = self.vitals.with_series(|it| overdue_node(it, first_ns))?;
        let backlog = |at_ns| self.vitals.with_series(|it| Backlog::of(it, node, at_ns));
        let (first, mut last_ns) = (backlog(first_ns)?, first_ns);
        self.set_load(Load::Heavy);
        while last_ns < self.bound_ns(first_ns) && !backlog(last_ns)?.ends_watch(first) {
            tokio::time::sleep(DRAIN).await;
            last_ns = self.vitals.sample();
        }
        self.record(first_ns, Measurement::Compaction { node, samples_ns: (first_ns, last_ns) });
        Some(())
    }

    /// Makes each voter the leader. The current one comes last, so that it leads again afterwards.
    async fn transfer_to_each(&self) -> Option<()> {
        if !self.transfers || !self.has_one_leader {
            return Some(());
        }
        let view = self.backend().view();
        let (leader, _) = view.leader(monotonic_ns())?;
        let non_voters = view.membership(&self.backend().nodes()).non_voters;
        let mut nodes = self.backend().nodes();
        nodes.retain(|it| !non_voters.contains(*it) && *it != leader);
        for node in nodes.into_iter().chain([leader]) {
            let has_led_before = self.state().reference.leaders.contains(&node);
            if !has_led_before && !self.is_first() {
                continue;
            }
            let attempt = || async move {
                let has_led = self.transfer_to(node).await?;
                self.state().reference.leaders.extend(has_led.then_some(node));
                Some((Measurement::Transfer { node, has_led }, has_led_before && !has_led))
            };
            self.watch(attempt).await?;
        }
        Some(())
    }

    /// Asks once, and returns whether the node then led while a write succeeded. Returns `None` if none did.
    async fn transfer_to(&self, node: u32) -> Option<bool> {
        let leader = || self.backend().view().leader(monotonic_ns()).map(|it| it.0);
        until(self.bound_ns(monotonic_ns()), || leader().is_some()).await?;
        if let Some(old) = leader().filter(|it| *it != node) {
            // The status shows the result.
            drop(self.backend().send_admin_request(old, AdminRequest::Transfer(Some(node))));
        }
        let within_ns = self.timing().admin_answers_within_ms() * MILLISECOND;
        let has_led = until(monotonic_ns() + within_ns, || leader() == Some(node)).await.is_some();
        // A leader takes no writes during a transfer, so another request before a write could cause an outage.
        let since_ns = monotonic_ns();
        let has_written = || !self.recorder.write_latencies_ns(since_ns).is_empty();
        until(self.bound_ns(since_ns), has_written).await.map(|()| has_led)
    }

    async fn await_recovery(&self) -> Option<()> {
        let since_ns = monotonic_ns();
        let goal = RecoveryGoal::new(since_ns, &self.backend());
        let until_ns = since_ns + self.timing().settles_within_ms() * MILLISECOND;
        until(until_ns, || goal.is_reached(&self.backend())).await
    }

    /// Records a period that ends now, and returns that time.
    fn record(&self, from_ns: u64, measurement: Measurement) -> u64 {
        let (round, within_ms) = (self.state().round, self.timing().recovers_within_ms());
        let examined =
            Examined { round, from_ns, within_ms, is_deterministic: is_traced(), measurement };
        self.recorder.event(ClusterFact::Examined(examined).event())
    }

    fn set_load(&self, load: Load) {
        let update = FaultUpdate::Load(load);
        self.recorder.fault_update(&update);
        // The receiver may be gone.
        let _ = self.updates.send(update);
    }

    fn inform(&self, text: &str) {
        let _ = self.updates.send(FaultUpdate::Info(text.into()));
    }

    /// The end of a recovery that begins at this time.
    fn bound_ns(&self, since_ns: u64) -> u64 {
        since_ns + self.timing().recovers_within_ms() * MILLISECOND
    }

    fn is_first(&self) -> bool {
        self.state().round == 0
    }

    fn timing(&self) -> Timing {
        self.backend().timing()
    }

    fn backend(&self) -> &RealBackend {
        &self.backend
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Waits for a condition. Returns `None` if it has not come true by this time.
async fn until(end_ns: u64, holds: impl Fn() -> bool) -> Option<()> {
    while !holds() {
        if monotonic_ns() >= end_ns {
            return None;
        }
        tokio::time::sleep(until_next_poll(POLL)).await;
    }
    Some(())
}
