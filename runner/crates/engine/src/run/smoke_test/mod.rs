//! The smoke test behind `whitewater try`: starts a cluster once and tests each part of its target
//! file.
//!
//! This file has the sequence of tests. The tests themselves are in its modules.
//! The sequence stops after the first group with
//! a failure, because later tests would only wait for their timeouts.

use std::collections::BTreeSet;
use std::io;
use std::time::Duration;

use tokio::time::Instant;
use whitewater_schedule::cluster::ControlError;
use whitewater_target::Client;
use whitewater_workload::phases::PhaseLog;

use super::live::tear_down;
use super::options::RunConfig;
use super::progress::ProgressSink;
use super::setup::RunContext;
use super::start::{StartError, bring_up, early_end};
use crate::cluster;
use processes::{report_panics, report_shutdown, unexpected_exit};
pub use results::{Suspect, TestResults};
use waiting::Wait;

mod admin;
mod causes;
mod coordination;
mod elections;
mod events;
mod faults;
mod guesses;
mod network;
mod operations;
mod processes;
mod requests;
mod responses;
mod results;
mod status;
mod transactions;
mod unclaimed;
mod waiting;
mod workloads;

/// Why the smoke test could not go on. A test that fails is a result, not an error.
#[derive(Debug, thiserror::Error)]
pub enum SmokeTestError {
    #[error(transparent)]
    Start(#[from] StartError),
    #[error(transparent)]
    Control(#[from] ControlError),
    #[error("{0}")]
    Restart(io::Error),
    #[error("{0}")]
    ControlLost(String),
    #[error("n{node} did not react to a signal within {} s", within.as_secs())]
    SignalIgnored { node: u32, within: Duration },
}

/// Smoke-tests the target without executing the plan, and adds to `results`. Returns them and, if
/// the cluster failed to start, the reason.
pub async fn smoke_test(
    config: &mut RunConfig,
    sink: ProgressSink,
    results: TestResults,
) -> anyhow::Result<(TestResults, Option<SmokeTestError>)> {
    let context = RunContext::create(config, sink).await?;
    let mut test = SmokeTest::new(&context, results);
    test.report_commands();
    // Before any request, the only warnings are those about the file itself.
    for warning in context.target.warnings() {
        test.facts.limited("the target file", warning, "correct the key, or remove it");
    }
    let hosts = context.cluster.hosts();
    let tried = tokio::select! {
        biased;
        reason = context.cluster.lost_control() => Err(SmokeTestError::ControlLost(reason)),
        tried = test.run() => tried,
    };
    let mut facts = test.facts;
    let processes = context.cluster.numbers().filter_map(|node| context.cluster.child(node));
    let pids: Vec<u32> = processes.filter_map(|child| Some(child.local()?.pid())).collect();
    let mut log = PhaseLog::default();
    let wait =
        Wait::new(&context, "the nodes to stop".to_owned(), context.profile.manner.stop_within);
    let complaints = wait.during(tear_down(&context, &mut log)).await;
    // A process that cannot be killed may only show when the nodes are stopped.
    let tried =
        context.cluster.control_loss().map_or(tried, |it| Err(SmokeTestError::ControlLost(it)));
    if tried.is_ok() {
        report_shutdown(&mut facts, &log.notes, &pids);
        report_panics(&mut facts, &complaints);
    }
    if (tried.is_err() || !facts.passed())
        && let Err(error) = hosts.fetch_data(&context.folder.path)
    {
        context.progress.info(&format!("the nodes' data could not be saved: {error}"));
    }
    Ok((facts, tried.err()))
}

struct SmokeTest<'a> {
    context: &'a RunContext,
    nodes: Vec<u32>,
    client: Box<dyn Client>,
    /// The client's session ID and last sequence number.
    session: Option<(u64, u64)>,
    keys: u32,
    /// The node that alone stores all data, if no write succeeds without it.
    keeper: Option<u32>,
    /// Whether any write has been acknowledged.
    has_written: bool,
    /// The node that acknowledged the latest write.
    last_writer: Option<u32>,
    /// The keys that had a write with an unknown outcome.
    unknown_writes: BTreeSet<String>,
    facts: TestResults,
}

impl<'a> SmokeTest<'a> {
    fn new(context: &'a RunContext, facts: TestResults) -> Self {
        let nodes: Vec<u32> = context.cluster.numbers().collect();
        let client = context.connections(0);
        Self {
            context,
            nodes,
            client,
            session: None,
            keys: 0,
            keeper: None,
            has_written: false,
            last_writer: None,
            unknown_writes: BTreeSet::new(),
            facts,
        }
    }

    fn has_client(&self) -> bool {
        self.context.target.capabilities().has_client
    }

    fn report_commands(&mut self) {
        for (node, setup) in self.context.cluster.setups() {
            let command = cluster::command_line(&self.context.target.launch(&setup));
            self.facts.good(format!("command of n{node}"), command);
        }
    }

    /// Starts the cluster and runs the tests. Fails if the cluster does not start.
    async fn run(&mut self) -> Result<(), SmokeTestError> {
        let context = self.context;
        tokio::select! {
            started = self.start() => started?,
            exit = early_end(context) => return Err(exit.into()),
        }
        if !self.facts.passed() {
            return Ok(());
        }
        let (exit, advice) = tokio::select! {
            tried = self.tests() => return tried,
            exit = unexpected_exit(&context.folder.path) => exit,
        };
        self.facts.wrong("the nodes stay up", exit, advice);
        // A paused node would not react to the stop signal.
        self.nodes.iter().for_each(|node| drop(context.cluster.resume(*node)));
        Ok(())
    }

    /// Starts the nodes and waits for a first acknowledged write.
    async fn start(&mut self) -> Result<(), SmokeTestError> {
        let context = self.context;
        let start = Instant::now();
        let within = context.profile.manner.ready_within;
        match Wait::new(context, "the nodes to start".to_owned(), within)
            .during(bring_up(context))
            .await
        {
            Ok(()) if self.has_client() => self.first_write(start).await,
            Ok(()) => self.first_leader(start).await,
            // After a timeout, describe the node that is not ready.
            Err(reason) if start.elapsed() >= within => {
                let explanation = context.cluster.explain_not_ready().await;
                return Err(explanation.map_or(reason, StartError::Timeout).into());
            }
            Err(reason) => return Err(reason.into()),
        }
        if self.facts.passed()
            && let Some(note) = super::joining::await_members(context).await.doubt()
        {
            self.facts.has_doubtful_join = true;
            self.facts.limited(
                "joining",
                note,
                "no change is needed if the server is silent while it is idle",
            );
        }
        Ok(())
    }

    async fn tests(&mut self) -> Result<(), SmokeTestError> {
        if !self.has_client() {
            return self.elections_only().await;
        }
        if self.has_registers() {
            self.client.learn_responses(self.context.profile.manner.election).await;
            self.through_each_node().await;
        }
        if !self.may_go_on("reads and writes must work first") {
            return Ok(());
        }
        if self.has_registers() {
            self.absent_key().await;
            self.second_write().await;
            self.cas().await;
            self.previous_values().await;
        }
        self.other_workloads().await;
        self.transactions().await;
        self.watches_and_leases().await;
        self.report_status().await;
        self.report_states().await;
        if !self.may_go_on("they need a target file that works without faults") {
            return Ok(());
        }
        self.faults().await?;
        if self.may_go_on("the cluster may no longer be healthy") {
            self.report_network();
            self.admin_requests().await;
        }
        self.report_events();
        Ok(())
    }

    /// Whether all tests so far have passed. If not, reports that the rest is skipped, and why.
    fn may_go_on(&mut self, why: &str) -> bool {
        if !self.facts.passed() {
            let advice = "fix the problems above, then run `whitewater try` again";
            self.facts.limited("remaining tests", format!("skipped, because {why}"), advice);
        }
        self.facts.passed()
    }
}
