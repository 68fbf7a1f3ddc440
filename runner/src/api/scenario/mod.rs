//! Scripted scenarios: the handle with which a test controls its running cluster.
//!
//! This file starts the script and has its waits. [`faults`] and [`calls`] have the other methods.

mod calls;
mod faults;

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{fmt, thread};

use whitewater_engine::run::script::{Command, Script};
use whitewater_processes::monotonic_ns;
use whitewater_schedule::plan::Plan;
use whitewater_target::Target;

use super::adapter::{Failure, panic_message};
use super::error::Error;
use super::node::Status;
pub use calls::Pending;
pub use faults::FaultHandle;

const POLL: Duration = Duration::from_millis(5);

pub(super) type Scenario = Box<dyn FnOnce(&Cluster) + Send + Sync>;

/// The running cluster of a [scenario](crate::ChaosTest::scenario). Nodes are numbered from 1.
///
/// A method that injects or heals a fault blocks until that has happened. If a step cannot be
/// completed, the script ends there and the run is undecided. A mistake such as an unknown node ends
/// it with [`Error::Config`].
pub struct Cluster {
    commands: Sender<Command>,
    plan: Plan,
    target: Arc<dyn Target>,
    failure: Failure,
    /// When a fault was last injected or healed. An older status may be out of date.
    changed_ns: Cell<u64>,
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster").field("nodes", &self.plan.nodes).finish_non_exhaustive()
    }
}

/// Unwinds a script whose run does not need it any more.
struct Ended;

fn end_script() -> ! {
    resume_unwind(Box::new(Ended))
}

/// The function with which the engine starts a scenario on its own thread.
pub(super) fn to_script(scenario: Scenario, target: Arc<dyn Target>, failure: Failure) -> Script {
    let scenario = Mutex::new(Some(scenario));
    Arc::new(move |plan, commands| {
        let Some(scenario) = scenario.lock().unwrap_or_else(PoisonError::into_inner).take() else {
            return;
        };
        let cluster = Cluster {
            commands,
            plan: plan.clone(),
            target: target.clone(),
            failure: failure.clone(),
            changed_ns: Cell::new(0),
        };
        let run = move || {
            let panic = catch_unwind(AssertUnwindSafe(|| {
                cluster.stop_load();
                scenario(&cluster);
            }))
            .err();
            if !panic.as_ref().is_some_and(|it| it.is::<Ended>()) {
                let _ = cluster
                    .commands
                    .send(Command::End(panic.map(|it| panic_message(&*it).to_owned())));
            }
        };
        if let Err(error) = thread::Builder::new().name("whitewater-scenario".into()).spawn(run) {
            failure.set(Error::Environment(format!("could not start a thread: {error}")));
        }
    })
}

impl Cluster {
    /// All nodes.
    pub fn nodes(&self) -> Vec<u32> {
        (1..=self.plan.nodes).collect()
    }

    /// Waits for a leader. If several nodes claim to lead, the highest term wins. This needs the nodes' status.
    pub fn leader(&self) -> u32 {
        self.await_leader("a leader", |_| true)
    }

    /// Waits until a node other than `old` is the leader.
    pub fn leader_other_than(&self, old: u32) -> u32 {
        self.check_node(old);
        self.await_leader(&format!("a leader other than n{old}"), |node| node != old)
    }

    /// A node's latest status, or `None` if it has not responded lately. Nodes are polled several times per second.
    pub fn status(&self, node: u32) -> Option<Status> {
        self.check_node(node);
        self.require(
            self.target.profile().tells.any(),
            "`status` needs `ChaosTest::status` or [status.*]",
        );
        let view = self.ask(Command::View);
        view.fresh(monotonic_ns()).find(|it| it.0 == node).map(|(_, status)| Status(status.clone()))
    }

    /// Evaluates `condition` every few milliseconds until it holds. `what` completes the phrase "waiting
    /// for", which is shown if the scenario runs out of time.
    pub fn wait_until(&self, what: &str, mut condition: impl FnMut() -> bool) {
        self.wait_for(what, || condition().then_some(()));
    }

    /// Starts the workload's own clients, which use other keys than the script.
    pub fn start_load(&self) {
        self.ask(|reply| Command::Load(true, reply));
    }

    /// Stops those clients, and waits for their open operations. A script begins with the load stopped.
    pub fn stop_load(&self) {
        self.ask(|reply| Command::Load(false, reply));
    }

    fn await_leader(&self, what: &str, is_wanted: impl Fn(u32) -> bool) -> u32 {
        self.require(
            self.target.profile().tells.leads,
            "finding the leader needs `ChaosTest::status` or [status.*]",
        );
        self.wait_for(what, || {
            let mut view = self.ask(Command::View);
            let (_, term) = view.leader(monotonic_ns())?;
            view.answers.retain(|node, (at_ns, it)| {
                is_wanted(*node) && it.term == term && *at_ns > self.changed_ns.get()
            });
            view.leader(monotonic_ns()).map(|(node, _)| node)
        })
    }

    fn wait_for<T>(&self, what: &str, mut look: impl FnMut() -> Option<T>) -> T {
        loop {
            self.send(Command::Awaits(what.to_owned()));
            if let Some(found) = look() {
                self.send(Command::Awaits(String::new()));
                return found;
            }
            thread::sleep(POLL);
        }
    }

    fn send(&self, command: Command) {
        self.commands.send(command).unwrap_or_else(|_| end_script());
    }

    fn ask<T>(&self, command: impl FnOnce(Sender<T>) -> Command) -> T {
        let (reply, result) = channel();
        self.send(command(reply));
        result.recv().unwrap_or_else(|_| end_script())
    }

    fn check_node(&self, node: u32) {
        self.require(
            self.nodes().contains(&node),
            format_args!(
                "there is no node {node}; they are numbered from 1 to {}",
                self.plan.nodes
            ),
        );
    }

    fn require(&self, condition: bool, mistake: impl fmt::Display) {
        if !condition {
            self.reject(mistake);
        }
    }

    fn reject(&self, mistake: impl fmt::Display) -> ! {
        self.failure.set(Error::Config(format!("in the scenario, {mistake}")));
        end_script()
    }
}
