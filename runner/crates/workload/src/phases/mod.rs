//! The phases of a run as a state machine: the current phase, the condition it waits for, its
//! deadline, and the notes recorded on a timeout.
//!
//! It has no clock, socket or task. A driver passes in observations ([`PhaseInput`]) and executes the
//! returned [`PhaseInstruction`]. The driver is [`whitewater_engine::run`] for a real cluster, or the
//! simulator's event queue.

mod extension;
mod retries;

use std::collections::BTreeMap;

use whitewater_checker::internal::timeline::{Goal, Lag};
use whitewater_checker::internal::{EXAMINATION, MILLISECOND, UNSTABLE_LEADER_CHANGES};
use whitewater_checker::recording::fact::Fact;
use whitewater_checker::recording::response::STOPPED_BY;
use whitewater_checker::run::strength::PhaseMinimum;
use whitewater_checker::store::run_folder::FinalStatus;
use whitewater_schedule::cluster::ClusterView;
use whitewater_schedule::plan::Plan;
use whitewater_schedule::timing::Timing;
use whitewater_schedule::workload::kinds;

use crate::clients::{Operation, SharedWorkload, Tally, Work};
use crate::history::HistoryWriter;
use whitewater_target::{NodeStatus, StatusFields};

const SECOND: u64 = 1_000 * MILLISECOND;
/// The timeout for each final operation. It can be longer than usual, because no more faults are
/// injected.
const FINAL_OPERATION_DEADLINE_NS: u64 = 3 * SECOND;
/// The time allowed for healing when a run ends early. After that, the servers are stopped in any
/// state.
const EARLY_HEAL_DEADLINE_NS: u64 = 5 * SECOND;
/// Clients must stop within one operation timeout plus this margin.
const STOP_LOAD_GRACE_NS: u64 = 2 * SECOND;

/// Without clients, the faults begin when one leader has lasted for this many election times.
pub const ELECTIONS_TO_LAST: u64 = 3;

/// How the execution of a run ended.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Ending {
    Complete,
    /// The run stopped early, because a violation with this signature was certain.
    Certain(String),
    /// The caller cancelled the run.
    Interrupted(CancelReason),
    /// The machine failed, or the cluster never worked.
    Environment(String),
}

/// Why a run was cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum CancelReason {
    /// SIGINT.
    Interrupted,
    /// SIGTERM.
    Terminated,
    /// The test that started the run has failed or stopped waiting.
    Test,
}

impl Ending {
    pub fn signal(&self) -> Option<&'static str> {
        match self {
            Ending::Interrupted(CancelReason::Terminated) => Some("SIGTERM"),
            Ending::Interrupted(CancelReason::Interrupted) => Some("SIGINT"),
            Ending::Interrupted(CancelReason::Test) => Some("its test"),
            Ending::Complete | Ending::Certain(_) | Ending::Environment(_) => None,
        }
    }
}

#[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct PhaseLog {
    /// Each phase and its start time.
    pub phases: Vec<(String, u64)>,
    pub final_status: BTreeMap<u32, FinalStatus>,
    pub server_version: String,
    /// Descriptions of faults that could not be undone.
    pub unhealed: Vec<String>,
    /// Descriptions of parts of the plan that were not executed.
    pub incomplete: Vec<String>,
    /// Descriptions of other problems.
    pub notes: Vec<String>,
    /// Describes the unusual write that has stopped the server, until it is seen to work again.
    pub stopped_by: Option<String>,
    /// Describes the nodes that may not be members, until they are seen to work as such.
    #[serde(default)]
    pub not_joined: Option<String>,
}

impl PhaseLog {
    pub fn add_final_status(&mut self, node: u32, status: NodeStatus) {
        let NodeStatus { role, term, applied, state_hash, chain, .. } = status;
        let [state_hash, chain] = [state_hash, chain].map(Option::unwrap_or_default);
        self.final_status.insert(node, FinalStatus { role, term, applied, state_hash, chain });
    }

    /// Whether the cluster has worked well enough for the fault phase.
    pub fn has_begun_faults(&self) -> bool {
        self.phases.iter().any(|(name, _)| name == "faults")
    }

    /// Records the start of a phase, here and in the history.
    pub fn begin(
        &mut self,
        phase: &str,
        deadline_ns: Option<u64>,
        history: &mut impl HistoryWriter,
    ) {
        let at_ns = history.phase(phase, deadline_ns.map(|it| it / MILLISECOND));
        self.phases.push((phase.to_owned(), at_ns));
    }

    /// Writes the log and an end marker to the history, where the checker reads them.
    pub fn note(&self, ending: &Ending, history: &mut impl HistoryWriter) {
        if let Some(text) = &self.stopped_by {
            history.nemesis(STOPPED_BY, serde_json::json!({ "text": text }));
        }
        let unhealed = self.unhealed.iter().map(|text| Fact::Unhealed { trouble: text.clone() });
        let incomplete = self.incomplete.iter().chain(&self.stopped_by).chain(&self.not_joined);
        let incomplete = incomplete.map(|text| Fact::Incomplete { reason: text.clone() });
        let notes = self.notes.iter().map(|text| Fact::Note { text: text.clone() });
        let cut_short = ending.signal().map(|signal| Fact::Interrupted { signal: signal.into() });
        let other = match ending {
            Ending::Environment(reason) => Some(Fact::Environment { reason: reason.clone() }),
            Ending::Certain(signature) => Some(Fact::Certain { signature: signature.clone() }),
            Ending::Complete | Ending::Interrupted(_) => None,
        };
        let facts = unhealed.chain(incomplete).chain(notes).chain(cut_short).chain(other);
        for fact in facts.chain([Fact::End {}]) {
            history.fact(&fact);
        }
    }
}

#[derive(Debug, Default)]
pub struct PhaseInput {
    pub now_ns: u64,
    pub nodes: Vec<u32>,
    pub view: ClusterView,
    /// When each leader so far was first seen. It is only needed before the faults.
    pub elected_ns: Vec<u64>,
    /// Describes a node that exited on its own, if any.
    pub unexpected_exit: Option<String>,
    /// Whether so many nodes have exited that no majority is left.
    pub has_lost_majority: bool,
    /// Whether all clients have run out of work.
    pub is_idle: bool,
    /// Whether every planned fault is over.
    pub are_faults_over: bool,
    /// Whether the cluster is being examined. That time does not count as part of the fault phase.
    pub is_examining: bool,
    /// Set once healing has finished. Lists the faults that could not be undone.
    pub unhealed: Option<Vec<String>>,
    /// The signature of a certain violation that should end the run early.
    pub certain: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PhaseCommand {
    Start,
    /// Idle clients start on the current work. The value is a new operation timeout, if it changes.
    Work(Option<u64>),
    /// Examine the cluster, as the reference for later examinations. This counts as a fault that is not over.
    Examine,
    /// The nemesis starts executing the plan, with times relative to now.
    StartFaults,
    /// Stop the nemesis and heal everything.
    Heal,
    /// The nemesis heals its active faults and injects no more.
    StopFaults,
    /// Abort the clients that are still busy. Their operations get no completion, so the outcomes
    /// are unknown.
    AbortClients,
    /// Try to make this node the leader.
    Lead(u32),
    /// Poll every member once more for its final status.
    Poll,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PhaseInstruction {
    /// Execute this command, then call `step` again.
    Do(PhaseCommand),
    /// Call `step` again when something changes, or at this time at the latest.
    Wait {
        until_ns: u64,
    },
    Over(Ending),
}

#[derive(Debug)]
pub struct Phases<'a> {
    plan: &'a Plan,
    /// The status fields that the target reports. Conditions on other fields are skipped.
    reported: StatusFields,
    /// The source of the timeouts.
    pub timing: Timing,
    /// The longest time for which the nemesis waits for an outage to end.
    pub outage_wait_ms: u64,
    /// The quiet period between the final writes and the final reads. It lets delayed updates
    /// arrive, so that nodes that still differ have really diverged.
    pub rest_ns: u64,
    /// Whether each node is made the leader before the final reads through it.
    pub rotates_leader: bool,
    /// Whether the cluster is examined before the faults.
    pub examines: bool,
    /// The successes of the warm-up, and its length.
    warm_up: (Tally, u64),
    /// The time of the previous step.
    stepped_ns: u64,
    /// The number of final reads that have failed.
    unread: usize,
    /// Descriptions of the first few final writes that have failed.
    write_failures: Vec<String>,
    /// Whether enough operations succeeded after the last fault.
    has_recovered: bool,
    /// When each round of repeated final writes began.
    rounds_ns: Vec<u64>,
    /// The number of successful operations, and the time of the latest one.
    served: (u64, u64),
    is_cut_short: bool,
    awaited: Awaited,
    until_ns: u64,
    /// The violation that ends the run early.
    certain: Option<String>,
    /// When the current phase went on past its time.
    extended_ns: Option<u64>,
    /// The operation counts at the start of the fault phase, the recovery, or the final writes or reads.
    since: Tally,
    /// The highest commit index at the start of the recovery.
    committed: Option<u64>,
    /// The last entry of a majority when the clients last stopped.
    stored: Option<u64>,
    /// The final reads, until they start.
    reads: Vec<Operation>,
    pub log: PhaseLog,
}

#[derive(Clone, Copy, Debug)]
enum Awaited {
    Beginning,
    Started,
    Health,
    /// The start of the clients.
    Clients,
    Service,
    /// The examination before the faults.
    Reference,
    /// Waiting for the plan to finish. Its times are relative to this timestamp.
    Plan(u64),
    Healing,
    /// Waiting for the cluster to become healthy and to serve enough operations.
    Recovery {
        was_healthy: bool,
    },
    /// Waiting for watchers to catch up and for leases to expire. The load goes on meanwhile.
    Coordination,
    EndOfLoad,
    LoadEnded,
    /// Waiting for nodes to reach the commit index from the start of recovery. A lagging node may
    /// serve nothing, but the final reads query it.
    CatchingUp,
    Changes,
    /// The pause before the final writes that have failed are tried again.
    Retry,
    /// The quiet period.
    Rest,
    /// The final reads.
    Reads,
    Agreement,
    FinalPoll,
    /// Waiting for active faults to be healed, so that every injected fault is recorded.
    Calm,
}

impl<'a> Phases<'a> {
    pub fn new(plan: &'a Plan, reported: StatusFields, timing: Timing) -> Self {
        Self {
            plan,
            reported,
            timing,
            outage_wait_ms: plan.liveness_demand().wait_max_ms(),
            rest_ns: 0,
            rotates_leader: false,
            examines: false,
            warm_up: Default::default(),
            stepped_ns: 0,
            unread: 0,
            write_failures: Vec::new(),
            has_recovered: false,
            rounds_ns: Vec::new(),
            served: (0, 0),
            is_cut_short: false,
            awaited: Awaited::Beginning,
            until_ns: 0,
            certain: None,
            extended_ns: None,
            since: Tally::default(),
            committed: None,
            stored: None,
            reads: Vec::new(),
            log: PhaseLog::default(),
        }
    }

    /// Whether the current phase waits for the nodes. The driver must supply their statuses and
    /// exits only then.
    pub fn awaits_nodes(&self) -> bool {
        use Awaited::{Agreement, CatchingUp, Health, LoadEnded, Recovery};
        matches!(self.awaited, Health | Recovery { .. } | LoadEnded | CatchingUp | Agreement)
    }

    /// Whether the nodes have started, but the faults have not.
    pub fn is_warming_up(&self) -> bool {
        matches!(self.awaited, Awaited::Health | Awaited::Clients | Awaited::Service)
    }

    /// The time elapsed in the fault phase, or `None` in any other phase.
    pub fn faults_for_ns(&self, now_ns: u64) -> Option<u64> {
        match self.awaited {
            Awaited::Plan(origin_ns) => Some(now_ns - origin_ns),
            _ => None,
        }
    }

    /// Processes an observation and returns the next step.
    pub fn step(
        &mut self,
        input: PhaseInput,
        shared: &mut SharedWorkload,
        history: &mut impl HistoryWriter,
    ) -> PhaseInstruction {
        let now_ns = input.now_ns;
        self.note_time(&input, shared.tally.total().ok);
        // Nothing can undo a certain violation, so skip the remaining phases. Active faults are
        // still healed, so that each of them is recorded.
        if self.certain.is_none() && input.certain.is_some() {
            self.certain = input.certain;
            shared.work = Work::Nothing;
            let until_ns = now_ns + EARLY_HEAL_DEADLINE_NS;
            return self.order(PhaseCommand::StopFaults, Awaited::Calm, until_ns);
        }
        let is_late = now_ns >= self.until_ns;
        let next = match self.awaited {
            Awaited::Beginning => {
                self.log.begin("start", None, history);
                Some(self.order(PhaseCommand::Start, Awaited::Started, 0))
            }
            Awaited::Started => self.await_health(&input, shared, history),
            Awaited::Health => self.warm_up(&input, is_late, shared, history),
            // Learning the responses of a slow server must leave the clients half of the warm-up. With all of it, a
            // setup that never serves would exceed the liveness bound, and be reported as a violation.
            Awaited::Clients => {
                let until_ns = now_ns + self.timing.starts_within_ms() * MILLISECOND / 2;
                (self.awaited, self.until_ns) = (Awaited::Service, until_ns.max(self.until_ns));
                self.faults(&input, false, shared, history)
            }
            Awaited::Service => self.faults(&input, is_late, shared, history),
            Awaited::Reference => {
                input.are_faults_over.then(|| self.start_faults(now_ns, shared, history))
            }
            Awaited::Plan(origin_ns) => self.heal_when_done(&input, origin_ns, is_late, shared),
            Awaited::Healing => self.recover(input, shared, history),
            Awaited::Recovery { was_healthy } => {
                self.end_recovery(was_healthy, &input, is_late, shared, history)
            }
            Awaited::Coordination => self.end_load(now_ns, is_late, shared),
            // Operations that are still open are aborted, and their outcomes stay unknown.
            Awaited::EndOfLoad => (is_late || input.is_idle)
                .then(|| self.order(PhaseCommand::AbortClients, Awaited::LoadEnded, 0)),
            Awaited::LoadEnded => {
                self.log.begin("final", None, history);
                let until_ns = now_ns + self.timing.recovers_within_ms() * MILLISECOND;
                (self.awaited, self.until_ns) = (Awaited::CatchingUp, until_ns);
                self.final_writes(&input, false, shared)
            }
            Awaited::CatchingUp => self.final_writes(&input, is_late, shared),
            // Without all final reads a lost write could go unseen, so the run is incomplete.
            Awaited::Changes | Awaited::Reads if is_late => {
                let seconds = self.plan.final_ms() / 1_000;
                let slow = format!("the final writes and reads took longer than {seconds} s");
                self.log.incomplete.push(slow);
                Some(self.quiesce(now_ns, shared, history))
            }
            Awaited::Changes | Awaited::Reads if !input.is_idle => {
                self.end_silent_sweep(&input, shared, history)
            }
            Awaited::Changes => {
                self.write_failures = std::mem::take(&mut shared.failures);
                self.after_writes(now_ns, shared)
            }
            Awaited::Retry => self.after_writes(now_ns, shared),
            Awaited::Rest => self.final_reads(now_ns, shared),
            Awaited::Reads => self.after_reads(now_ns, shared, history),
            Awaited::Agreement => self.await_agreement(input, is_late),
            Awaited::FinalPoll => Some(PhaseInstruction::Over(Ending::Complete)),
            Awaited::Calm => {
                let signature = self.certain.clone().unwrap_or_default();
                (is_late || input.are_faults_over)
                    .then_some(PhaseInstruction::Over(Ending::Certain(signature)))
            }
        };
        next.unwrap_or(PhaseInstruction::Wait { until_ns: self.until_ns })
    }

    /// Starting the nodes has its own timeouts, and so have the faults of the first start. This deadline begins after both.
    fn await_health(
        &mut self,
        input: &PhaseInput,
        shared: &mut SharedWorkload,
        history: &mut impl HistoryWriter,
    ) -> Option<PhaseInstruction> {
        if !input.are_faults_over && self.plan.first_start().is_some() {
            return Some(PhaseInstruction::Wait { until_ns: input.now_ns + SECOND });
        }
        let until_ns = input.now_ns + self.timing.starts_within_ms() * MILLISECOND;
        (self.awaited, self.until_ns) = (Awaited::Health, until_ns);
        self.warm_up(input, false, shared, history)
    }

    fn await_agreement(&mut self, input: PhaseInput, is_late: bool) -> Option<PhaseInstruction> {
        let has_hashes = self.reported.applied
            || input.view.answers.values().any(|(_, it)| it.state_hash.is_some());
        let is_settled =
            self.laggards(&input).is_empty() && (!has_hashes || self.is_settled(input));
        self.poll(is_settled, is_late)
    }

    fn note_time(&mut self, input: &PhaseInput, ok: u64) {
        let now_ns = input.now_ns;
        let passed_ns = now_ns.saturating_sub(std::mem::replace(&mut self.stepped_ns, now_ns));
        if let (Awaited::Plan(origin_ns), true) = (&mut self.awaited, input.is_examining) {
            *origin_ns += passed_ns;
            self.until_ns += passed_ns;
            self.served.1 += passed_ns;
        }
        if ok > self.served.0 {
            self.served = (ok, now_ns);
        }
    }

    fn order(&mut self, order: PhaseCommand, awaited: Awaited, until_ns: u64) -> PhaseInstruction {
        (self.awaited, self.until_ns) = (awaited, until_ns);
        PhaseInstruction::Do(order)
    }

    fn warm_up(
        &mut self,
        input: &PhaseInput,
        is_late: bool,
        shared: &mut SharedWorkload,
        history: &mut impl HistoryWriter,
    ) -> Option<PhaseInstruction> {
        let is_healthy = self.is_healthy(input);
        if !is_healthy && !is_late && input.unexpected_exit.is_none() {
            return None;
        }
        let first = input.view.answers.values().next();
        self.log.server_version =
            first.map(|(_, status)| status.version.clone()).unwrap_or_default();
        if !is_healthy {
            // No fault has been injected yet, so this is a setup problem and not a violation.
            return Some(match input.unexpected_exit.clone() {
                Some(exit) => PhaseInstruction::Over(Ending::Environment(exit)),
                None => self.end_before_faults(input, self.describe_unhealthy(input)),
            });
        }
        self.log.begin("warm-up", None, history);
        shared.work = Work::Load;
        let until_ns = input.now_ns + self.timing.starts_within_ms() * MILLISECOND;
        Some(self.order(PhaseCommand::Work(None), Awaited::Clients, until_ns))
    }

    /// A cluster has started if a write has stopped it, or if its leaders come and go. Those are results about the server.
    fn end_before_faults(&mut self, input: &PhaseInput, trouble: String) -> PhaseInstruction {
        if self.log.stopped_by.is_some() {
            return PhaseInstruction::Over(Ending::Complete);
        }
        if input.elected_ns.len() as u64 <= UNSTABLE_LEADER_CHANGES {
            return PhaseInstruction::Over(Ending::Environment(trouble));
        }
        self.log.incomplete.push("the leader kept changing, so no fault was injected".into());
        PhaseInstruction::Over(Ending::Complete)
    }

    /// Whether the cluster works well enough for faults. Without clients, its leader must have lasted for a while.
    fn is_warm(&self, input: &PhaseInput, shared: &SharedWorkload) -> bool {
        let lasted_ns = input.elected_ns.last().map_or(0, |it| input.now_ns.saturating_sub(*it));
        match self.plan.workload.has_clients() {
            true => self.has_served(shared, |minimum| minimum.before),
            false => lasted_ns >= ELECTIONS_TO_LAST * self.timing.election_ms * MILLISECOND,
        }
    }

    fn faults(
        &mut self,
        input: &PhaseInput,
        is_late: bool,
        shared: &mut SharedWorkload,
        history: &mut impl HistoryWriter,
    ) -> Option<PhaseInstruction> {
        let now_ns = input.now_ns;
        // Faults start only once the workload is known to work. Otherwise later failures could not
        // be attributed to them.
        if self.is_warm(input, shared) {
            // A watch or a lock may need a moment longer than the first writes.
            let failing =
                shared.coordination.failing_request().filter(|_| !self.plan.faults.is_empty());
            if failing.is_some()
                && now_ns
                    < self.log.phases.last()?.1 + self.timing.settles_within_ms() * MILLISECOND
                && !is_late
            {
                return None;
            }
            self.note_extension(now_ns);
            self.warm_up = (shared.tally.clone(), now_ns.saturating_sub(self.log.phases.last()?.1));
            if let Some((request, true)) = failing {
                self.begin_faults(now_ns, shared, history);
                self.log.incomplete.push(format!(
                    "no `{request}` request succeeded in the warm-up, so the faults were skipped"
                ));
                return Some(self.order(PhaseCommand::Heal, Awaited::Healing, u64::MAX));
            }
            if self.examines {
                self.log.begin(EXAMINATION, None, history);
                // Each of its waits has its own deadline.
                return Some(self.order(PhaseCommand::Examine, Awaited::Reference, u64::MAX));
            }
            return Some(self.start_faults(now_ns, shared, history));
        }
        let within_s =
            now_ns.saturating_sub(self.log.phases.last()?.1).saturating_add(SECOND / 2) / SECOND;
        let trouble = || match self.plan.workload.has_clients() {
            true => warm_up_error(&shared.tally, within_s),
            false => format!(
                "no leader lasted in the {within_s} s before the first fault; check the node logs"
            ),
        };
        let trouble = is_late.then(trouble)?;
        (!self.extends(&shared.tally, now_ns)).then(|| self.end_before_faults(input, trouble))
    }

    fn begin_faults(
        &mut self,
        now_ns: u64,
        shared: &mut SharedWorkload,
        history: &mut impl HistoryWriter,
    ) {
        self.since = shared.tally.clone();
        shared.coordination.begin_faults();
        self.log.begin("faults", None, history);
        self.served.1 = now_ns;
    }

    fn start_faults(
        &mut self,
        now_ns: u64,
        shared: &mut SharedWorkload,
        history: &mut impl HistoryWriter,
    ) -> PhaseInstruction {
        self.begin_faults(now_ns, shared, history);
        let overrun_ns = self.plan.overrun_ms(self.timing) * MILLISECOND;
        let until_ns = now_ns + self.faults_ns() + overrun_ns;
        self.order(PhaseCommand::StartFaults, Awaited::Plan(now_ns), until_ns)
    }

    fn heal_when_done(
        &mut self,
        input: &PhaseInput,
        origin_ns: u64,
        is_late: bool,
        shared: &SharedWorkload,
    ) -> Option<PhaseInstruction> {
        // More faults cannot test a cluster that is already down. The checks decide whether the
        // outage is a violation, but the run can no longer pass.
        if !self.is_cut_short
            && let Some(reason) = self.give_up_reason(input)
        {
            self.is_cut_short = true;
            self.log.incomplete.push(format!("{reason}, so the remaining faults were skipped"));
            return Some(self.order(
                PhaseCommand::StopFaults,
                Awaited::Plan(origin_ns),
                self.until_ns,
            ));
        }
        if is_late && !input.are_faults_over {
            let cut = "the faults took too long and were stopped early";
            self.log.incomplete.push(cut.into());
        } else if !input.are_faults_over {
            return None;
        }
        let end_ns = origin_ns + self.faults_ns();
        if input.are_faults_over && !self.is_cut_short && !self.plan.is_scripted {
            // The load goes on for the planned time, even if the faults have finished early.
            if input.now_ns < end_ns {
                return Some(PhaseInstruction::Wait { until_ns: end_ns });
            }
            // A cluster that has stopped serving is left to the recovery phase.
            let is_serving =
                input.now_ns < self.served.1 + self.timing.settles_within_ms() * MILLISECOND;
            if is_serving && self.lacks_operations(shared, input.now_ns) {
                let until_ns = self.extension_end_ns(input.now_ns);
                if input.now_ns < until_ns {
                    return Some(PhaseInstruction::Wait { until_ns });
                }
            }
        }
        self.note_extension(input.now_ns);
        // Healing has its own timeouts.
        Some(self.order(PhaseCommand::Heal, Awaited::Healing, u64::MAX))
    }

    /// Starts the recovery phase once healing has finished. Healing can take longer than the
    /// recovery timeout, which applies only from the point when no fault is active.
    fn recover(
        &mut self,
        input: PhaseInput,
        shared: &SharedWorkload,
        history: &mut impl HistoryWriter,
    ) -> Option<PhaseInstruction> {
        self.log.unhealed.extend(input.unhealed?);
        // Several faults can fail for the same reason.
        self.log.unhealed.dedup();
        let within_ns = self.timing.recovers_within_ms() * MILLISECOND;
        self.log.begin("recovery", Some(within_ns), history);
        self.since = shared.tally.clone();
        self.awaited = Awaited::Recovery { was_healthy: false };
        self.until_ns = input.now_ns + within_ns;
        None
    }

    fn end_recovery(
        &mut self,
        was_healthy: bool,
        input: &PhaseInput,
        is_late: bool,
        shared: &mut SharedWorkload,
        history: &mut impl HistoryWriter,
    ) -> Option<PhaseInstruction> {
        let (now_ns, is_healthy) = (input.now_ns, was_healthy || self.is_healthy(input));
        let has_answers = input.view.fresh(now_ns).next().is_some();
        self.committed = self.committed.or(has_answers.then(|| input.view.progress(now_ns).commit));
        let has_served = self.has_served(shared, |minimum| minimum.after);
        let is_over = match has_served {
            // An extension is only for the operations.
            true => is_healthy || is_late || self.extended_ns.is_some(),
            false => is_late && !self.extends(&shared.tally, now_ns),
        };
        if !is_over {
            self.awaited = Awaited::Recovery { was_healthy: is_healthy };
            return None;
        }
        self.note_extension(now_ns);
        // These are only notes. The checks decide from the history whether the cluster recovered.
        let notes = &mut self.log.notes;
        let disagreement = "the nodes did not agree on a leader after the last fault";
        match is_healthy {
            true => {}
            false if self.plan.workload.has_clients() => notes.push(disagreement.into()),
            // No final read would show a node that does not follow.
            false => self.log.incomplete.push(disagreement.into()),
        }
        if !has_served {
            notes.push("too few operations succeeded after the last fault".into());
        }
        self.has_recovered = has_served;
        // In a cluster that has not recovered, a stuck watch or lock would only be a consequence.
        if shared.coordination.is_active() && has_served {
            self.until_ns =
                shared.coordination.finish(now_ns, self.timing.recovers_within_ms(), history);
            self.awaited = Awaited::Coordination;
        }
        self.end_load(now_ns, !has_served, shared)
    }

    fn end_load(
        &mut self,
        now_ns: u64,
        is_late: bool,
        shared: &mut SharedWorkload,
    ) -> Option<PhaseInstruction> {
        if shared.coordination.is_active() && !is_late {
            return None;
        }
        shared.work = Work::Nothing;
        let deadline_ns = self.plan.workload.operation_deadline_ms * MILLISECOND;
        let deadline_ns = deadline_ns.max(shared.patience.least(deadline_ns));
        let until_ns = now_ns + deadline_ns + STOP_LOAD_GRACE_NS;
        Some(self.order(PhaseCommand::Work(None), Awaited::EndOfLoad, until_ns))
    }

    fn final_writes(
        &mut self,
        input: &PhaseInput,
        is_late: bool,
        shared: &mut SharedWorkload,
    ) -> Option<PhaseInstruction> {
        let (now_ns, within_s) = (input.now_ns, self.timing.recovers_within_ms() / 1_000);
        let behind = self.laggards(input).into_iter();
        let behind: Vec<_> =
            behind.map(|it| format!("{within_s} s after the workload stopped, {it}")).collect();
        if !behind.is_empty() && !is_late {
            return None;
        }
        // A new leader could repair a stuck follower before the final poll shows it.
        self.rotates_leader &= behind.is_empty();
        self.log.notes.extend(behind);
        let changes;
        (changes, self.reads) = shared.generator.final_operations();
        Some(self.sweep(Work::list(changes), Awaited::Changes, now_ns, shared))
    }

    /// Describes each member that is behind or has lost its vote. The verdict is left to the `liveness` check.
    fn laggards(&mut self, input: &PhaseInput) -> Vec<String> {
        let stored = *self.stored.get_or_insert_with(|| input.view.progress(input.now_ns).stored);
        let goal = Goal { commit: self.committed.unwrap_or(0), stored, may_have_forgotten: false };
        let goal = if self.plan.workload.has_clients() { goal } else { goal.without_writes() };
        let lagging = input.view.lagging(&input.nodes, goal, input.now_ns).into_iter();
        // Some servers demote a silent node, and promote it again once it has been stable for a while.
        let demoted = input.nodes.iter().filter(|it| input.view.demoted.contains(**it));
        lagging
            .filter(|it| it.1.is_behind())
            .chain(demoted.map(|it| (*it, Lag::Demoted)))
            .map(|(node, lag)| format!("n{node} {}", lag.words()))
            .collect()
    }

    /// Shares a list of operations among all clients.
    fn sweep(
        &mut self,
        list: Work,
        next: Awaited,
        now_ns: u64,
        shared: &mut SharedWorkload,
    ) -> PhaseInstruction {
        shared.unanswered = 0;
        shared.work = list;
        self.since = shared.tally.clone();
        self.served.1 = now_ns;
        let until_ns = now_ns + self.plan.final_ms() * MILLISECOND;
        self.order(PhaseCommand::Work(Some(FINAL_OPERATION_DEADLINE_NS)), next, until_ns)
    }

    /// Ends the final writes or reads before their deadline if nothing has succeeded for too long.
    fn end_silent_sweep(
        &mut self,
        input: &PhaseInput,
        shared: &mut SharedWorkload,
        history: &mut impl HistoryWriter,
    ) -> Option<PhaseInstruction> {
        let reason = self.give_up_reason(input)?;
        let has_served = self.has_recovered || shared.tally.total().ok > self.since.total().ok;
        // If the cluster has served since the last fault, the silence may only mean that the remaining keys are stuck.
        // Withdraw the list, and go on when the open writes have ended.
        if matches!(self.awaited, Awaited::Changes) && has_served && !input.has_lost_majority {
            shared.work = Work::Nothing;
            return None;
        }
        self.log.incomplete.push(format!("in the final phase, {reason}"));
        Some(self.quiesce(input.now_ns, shared, history))
    }

    /// Prepares the next final reads, which start at `from_ns`.
    fn next_reader(
        &mut self,
        from_ns: u64,
        now_ns: u64,
        shared: &mut SharedWorkload,
    ) -> Option<PhaseInstruction> {
        (self.awaited, self.until_ns) = (Awaited::Rest, from_ns);
        match self.reads.first().and_then(|read| read.node).filter(|_| self.rotates_leader) {
            Some(node) => Some(PhaseInstruction::Do(PhaseCommand::Lead(node))),
            None => self.final_reads(now_ns, shared),
        }
    }

    fn after_reads(
        &mut self,
        now_ns: u64,
        shared: &mut SharedWorkload,
        history: &mut impl HistoryWriter,
    ) -> Option<PhaseInstruction> {
        self.unread += unanswered(shared);
        if !self.reads.is_empty() {
            return self.next_reader(now_ns, now_ns, shared);
        }
        self.note_missing(shared.generator.unwritten_keys(), self.unread, &shared.failures);
        Some(self.quiesce(now_ns, shared, history))
    }

    fn final_reads(
        &mut self,
        now_ns: u64,
        shared: &mut SharedWorkload,
    ) -> Option<PhaseInstruction> {
        if now_ns < self.until_ns {
            return None;
        }
        let node = self.reads.first().and_then(|read| read.node);
        let reads =
            self.reads.extract_if(.., |it| !self.rotates_leader || it.node == node).collect();
        Some(self.sweep(Work::list(reads), Awaited::Reads, now_ns, shared))
    }

    fn note_missing(&mut self, unchanged: usize, unread: usize, read_failures: &[String]) {
        let failures = if unread > 0 { read_failures } else { &self.write_failures };
        let why = match failures {
            [] => String::new(),
            failures => format!(" ({})", failures.join("; ")),
        };
        match (unchanged, unread) {
            (0, 0) => {}
            // Such a key may be stuck, even if the history is too sparse to prove it.
            (_, 0) => {
                self.log
                    .incomplete
                    .push(format!("the final write failed for {unchanged} keys{why}"));
            }
            // A key that was not read may have lost a write, which prevents a pass.
            (0, _) => {
                self.log.incomplete.push(format!("the final read failed for {unread} keys{why}"));
            }
            _ => self.log.incomplete.push(format!(
                "the final write failed for {unchanged} keys, and the final read for {unread}{why}"
            )),
        }
    }

    fn quiesce(
        &mut self,
        now_ns: u64,
        shared: &mut SharedWorkload,
        history: &mut impl HistoryWriter,
    ) -> PhaseInstruction {
        shared.work = Work::Nothing;
        self.stored = None;
        self.log.begin("quiesce", None, history);
        self.order(PhaseCommand::AbortClients, Awaited::Agreement, now_ns + self.quiesce_ns())
    }

    /// Only polls from the quiesce phase count, because earlier ones can agree on an outdated index.
    fn is_settled(&self, mut input: PhaseInput) -> bool {
        let begun_ns = self.until_ns - self.quiesce_ns();
        input.view.answers.retain(|_, (at_ns, _)| *at_ns >= begun_ns);
        input.view.is_settled(input.nodes.len(), input.now_ns)
    }

    fn poll(&mut self, is_settled: bool, is_late: bool) -> Option<PhaseInstruction> {
        if is_late && !is_settled {
            self.log.notes.push(format!(
                "the nodes had not reached the same applied index {} s after the last operation",
                self.quiesce_ns() / SECOND
            ));
        }
        (is_late || is_settled).then(|| self.order(PhaseCommand::Poll, Awaited::FinalPoll, 0))
    }

    /// Whether all nodes follow one leader, as far as the target reports it.
    fn is_healthy(&self, input: &PhaseInput) -> bool {
        // A status may lack the term, and then only clients could show that two nodes lead.
        let leaders = input.view.fresh(input.now_ns).filter(|it| it.1.is_leader());
        if !self.plan.workload.has_clients() && leaders.count() > 1 {
            return false;
        }
        !self.reported.leads
            || input.view.is_healthy(input.nodes.len(), self.reported, input.now_ns)
    }

    /// Long enough to distinguish a stuck follower from a slow one.
    fn quiesce_ns(&self) -> u64 {
        let within_ms = self.plan.bounds.and_then(|bounds| bounds.leader_within_ms);
        let stuck_ns = within_ms.map_or(0, |within_ms| within_ms * MILLISECOND + SECOND);
        stuck_ns.max(self.timing.settles_within_ms() * MILLISECOND)
    }

    /// The reason to give up, if any: no majority is running, or nothing has succeeded for longer
    /// than a recovery can take.
    fn give_up_reason(&self, input: &PhaseInput) -> Option<String> {
        if input.has_lost_majority {
            return Some(
                "so many servers failed and did not recover that no majority was left".into(),
            );
        }
        // A script decides by itself whether there is any load.
        let is_scripted = self.plan.is_scripted && matches!(self.awaited, Awaited::Plan(_));
        if is_scripted || !self.plan.workload.has_clients() {
            return None;
        }
        let patience_ms = if matches!(self.awaited, Awaited::Plan(_)) {
            // A correct cluster may serve nothing during a fault and its recovery.
            let faults = self.plan.faults.iter();
            let longest_ms = faults
                .map(|it| it.duration_ms + it.until_failover.map_or(0, |until| until.within_ms))
                .max();
            let recovery_ms = self.timing.recovers_within_ms();
            longest_ms.unwrap_or(0) + recovery_ms + recovery_ms.max(self.outage_wait_ms)
        } else {
            // All faults are healed, and the recovery time has already passed.
            self.timing.settles_within_ms()
        };
        let silent_ms = (input.now_ns - self.served.1) / MILLISECOND;
        (silent_ms >= patience_ms)
            .then(|| format!("no operation succeeded for {} s", silent_ms / 1_000))
    }

    fn faults_ns(&self) -> u64 {
        self.plan.time_ms * MILLISECOND
    }

    /// Whether every kind of operation has succeeded as often in this phase as the plan requires.
    fn has_served(&self, shared: &SharedWorkload, minimum: impl Fn(&PhaseMinimum) -> u64) -> bool {
        let least = self.plan.requirements.operations_ok_min.values().map(minimum).max();
        shared.tally.has_served(&kinds(&self.plan.workload), &self.since, least.unwrap_or(0))
    }

    fn describe_unhealthy(&self, input: &PhaseInput) -> String {
        let states = input.nodes.iter().map(|node| match input.view.answers.get(node) {
            None => format!("n{node} never responded"),
            Some((_, status)) => {
                // Most targets say only whether a node leads, so a "follower" may be a candidate.
                let role = if status.role == "follower" { "not leader" } else { &status.role };
                match status.term {
                    0 => format!("n{node} is {role}"),
                    term => format!("n{node} is {role} in term {term}"),
                }
            }
        });
        format!(
            "the cluster did not become healthy within {} s: {}; see the node logs in the run's `logs` folder",
            self.timing.starts_within_ms() / 1_000,
            states.collect::<Vec<_>>().join(", "),
        )
    }
}

/// The error for a cluster that served too few operations during warm-up.
fn warm_up_error(tally: &Tally, within_s: u64) -> String {
    let counts = tally.counts.iter().map(|(kind, counts)| format!("{} ok {kind}", counts.ok));
    format!(
        "too few operations succeeded in the {within_s} s before the first fault ({}); check the \
         node logs, and the client section of the target file",
        counts.collect::<Vec<_>>().join(", ")
    )
}

/// The number of listed operations that failed or were never started.
fn unanswered(shared: &SharedWorkload) -> usize {
    let left = if let Work::List(list) = &shared.work { list.len() } else { 0 };
    shared.unanswered + left
}

#[cfg(test)]
mod tests;
