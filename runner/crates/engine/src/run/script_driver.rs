//! Executes the commands of a test's script, in place of a fault schedule.
//!
//! The script runs on its own thread, and waits for the reply to each command. If the run ends first, the channels
//! close.

use std::collections::BTreeSet;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use serde_json::json;
use tokio::task::JoinSet;
use whitewater_checker::internal::{MILLISECOND, SCENARIO, StoredFault};
use whitewater_checker::recording::fact::Fact;
use whitewater_checker::recording::fault::FaultRecord;
use whitewater_checker::store::run_folder::PLAN;
use whitewater_history::internal::SharedSort;
use whitewater_processes::monotonic_ns;
use whitewater_schedule::nemesis::{FaultUpdate, Interpreter, Statement, Step, find};
use whitewater_schedule::plan::Plan;
use whitewater_schedule::timing::Timing;
use whitewater_target::ClientError;
use whitewater_workload::clients::{Reply, Work};
use whitewater_workload::history::HistoryWriter;

use super::script::{Command, Script};
use super::setup::{Measured, RunContext};
use crate::clients::ClientPool;
use crate::clients::scripted::ScriptedCall;

/// The shortest timeout of a call. A script may leave one open across an election.
const CALL_WITHIN_MS: u64 = 10_000;

pub(super) struct ScriptDriver<'a> {
    plan: &'a Plan,
    context: &'a RunContext,
    /// `None` once the script has ended.
    commands: Option<Receiver<Command>>,
    origin_ns: u64,
    awaited: String,
    interpreter: Interpreter,
    faults: u32,
    active: BTreeSet<u32>,
    injecting: Vec<(u32, Sender<FaultRecord>)>,
    healing: Vec<(Option<u32>, Sender<()>)>,
    stopping: Vec<Sender<()>>,
    calls: u64,
    open_calls: JoinSet<()>,
}

impl<'a> ScriptDriver<'a> {
    pub(super) fn start(script: &Script, plan: &'a Plan, context: &'a RunContext) -> Self {
        let ((sender, commands), origin_ns) = (channel(), monotonic_ns());
        script(plan, sender);
        Self {
            plan,
            context,
            commands: Some(commands),
            origin_ns,
            awaited: String::new(),
            interpreter: Interpreter::new(&[], plan.workload.clients, origin_ns),
            faults: 0,
            active: BTreeSet::new(),
            injecting: Vec::new(),
            healing: Vec::new(),
            stopping: Vec::new(),
            calls: 0,
            open_calls: JoinSet::new(),
        }
    }

    /// Does the work that is due. Returns true once the script, its faults and its calls are over.
    pub(super) fn poll(&mut self, clients: &mut ClientPool) -> bool {
        while let Some(command) = self.commands.as_ref().and_then(|it| it.try_recv().ok()) {
            self.execute(command, clients);
        }
        if self.commands.is_some() && self.elapsed_ms() > self.plan.time_ms {
            let awaited = if self.awaited.is_empty() {
                "running".to_owned()
            } else {
                format!("waiting for {}", self.awaited)
            };
            self.give_up(format!("the scenario was still {awaited} at its time limit of {} s, which `ChaosTest::time` sets", self.plan.time_ms as f64 / 1e3));
        }
        self.context.backend.step(&mut self.interpreter);
        for update in self.interpreter.take_updates() {
            self.context.recorder.fault_update(&update);
            self.context.progress.fault(&update);
            if let FaultUpdate::Over(record) = &update {
                self.active.remove(&record.id);
            }
            if let FaultUpdate::Injected(record) | FaultUpdate::Over(StoredFault { record, .. }) =
                update
            {
                self.injecting
                    .extract_if(.., |it| it.0 == record.id)
                    .for_each(|it| drop(it.1.send(record.clone())));
            }
        }
        let healed = self.healing.extract_if(.., |(id, _)| {
            id.map_or(self.active.is_empty(), |id| !self.active.contains(&id))
        });
        for reply in
            healed.map(|it| it.1).chain(self.stopping.extract_if(.., |_| clients.is_idle()))
        {
            let _ = reply.send(());
        }
        while self.open_calls.try_join_next().is_some() {}
        self.commands.is_none() && self.interpreter.is_over() && self.open_calls.is_empty()
    }

    /// Ends the script, and starts to heal its faults.
    pub(super) fn stop(&mut self) {
        self.commands = None;
        self.interpreter.stop();
    }

    /// Stores the plan of what the script did.
    pub(super) fn finish(mut self) {
        self.record_load("usual");
        let mut faults = std::mem::take(&mut self.interpreter.executed);
        faults.order_by_key(|fault| fault.id);
        let families = BTreeSet::from_iter(
            faults.iter().filter_map(|it| Some(find(&it.fault)?.0.name.to_owned())),
        );
        let (families, time_ms) = (Vec::from_iter(families), self.elapsed_ms().max(1));
        let mut plan =
            Plan { families, time_ms, extras: Vec::new(), is_scripted: false, ..self.plan.clone() };
        plan.set_timed_faults(faults);
        // Each of its families must have had an effect, but it need not have had any load.
        let mut plan = plan.with_attainable_requirements();
        plan.requirements.operations_ok_min.values_mut().for_each(|minimum| minimum.during = 0);
        if let Err(error) = self.context.folder.write_json(PLAN, &plan) {
            self.give_up(format!("the plan of the scenario could not be saved: {error:#}"));
        }
        let summary = format!("the scenario had {} faults and {} calls", self.faults, self.calls);
        let limits = Timing::for_target(&*self.context.target);
        self.context.measured.get_or_init(|| Measured {
            plan,
            limits,
            summary,
            is_extended: false,
        });
    }

    /// Without load, a time without a success is no outage.
    fn record_load(&self, load: &str) {
        self.context.recorder.clone().nemesis("load", json!(load));
    }

    fn give_up(&mut self, reason: String) {
        self.context.recorder.event(Fact::Incomplete { reason }.event());
        self.stop();
    }

    fn elapsed_ms(&self) -> u64 {
        (monotonic_ns() - self.origin_ns) / MILLISECOND
    }

    fn execute(&mut self, command: Command, clients: &mut ClientPool) {
        match command {
            Command::Inject(fault, reply) => {
                self.faults += 1;
                let (id, pick) =
                    (self.faults, self.plan.seed.wrapping_add(self.faults.into()) % 1_000_000);
                // It lasts until the script heals it, or ends.
                let (at_ms, duration_ms) = (self.elapsed_ms(), 2 * self.plan.time_ms);
                let fault = Statement { id, pick, at_ms, duration_ms, ..fault };
                self.interpreter.add(&[fault], &[Step::Do(id)]);
                self.active.insert(id);
                self.injecting.push((id, reply));
            }
            Command::Heal(id, reply) => {
                self.interpreter.end(|it| id.is_none_or(|id| id == it));
                self.healing.push((id, reply));
            }
            Command::Call(call, reply) => {
                clients.with_shared(|shared| {
                    call.keys().into_iter().for_each(|key| shared.generator.adopt(key))
                });
                self.call(call, reply);
            }
            Command::Load(true, reply) => {
                self.record_load("usual");
                clients.resume_load();
                let _ = reply.send(());
            }
            Command::Load(false, reply) => {
                self.record_load("stopped");
                clients.with_shared(|shared| shared.work = Work::Nothing);
                self.stopping.push(reply);
            }
            Command::View(reply) => drop(reply.send(self.context.observer.view())),
            Command::Awaits(what) => self.awaited = what,
            Command::End(failure) => {
                self.context.recorder.clone().nemesis(SCENARIO, json!({ "failure": failure }));
                self.stop();
            }
            Command::GiveUp(reason) => self.give_up(reason),
        }
    }

    fn call(&mut self, call: ScriptedCall, reply: Sender<Result<Reply, ClientError>>) {
        // A connection of an earlier call may have been broken by a fault since.
        let mut connections = self.context.connections(0);
        let clients = self.plan.workload.clients + self.plan.workload.probing.extra_clients();
        let (process, recorder) =
            ((self.calls + 1) * u64::from(clients) - 1, self.context.recorder.clone());
        let time =
            Duration::from_millis(self.plan.workload.operation_deadline_ms.max(CALL_WITHIN_MS));
        self.calls += 1;
        self.open_calls.spawn(async move {
            // The script need not wait for the result.
            let _ = reply.send(call.execute(process, &mut *connections, &recorder, time).await);
        });
    }
}
