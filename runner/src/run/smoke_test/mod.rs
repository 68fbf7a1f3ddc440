//! The smoke test behind `whitewater try`: starts a cluster once and tests each part of its target
//! file.
//!
//! This file has the sequence of tests. `requests` sends the requests and evaluates the responses.

use std::collections::BTreeSet;
use std::time::Duration;

use requests::{
    AFTER_START, advice_after_start, change, check_absent, check_cas, check_durable, check_read,
    check_without_majority, describe, get, put,
};
use tokio::time::Instant;
use whitewater_processes::{listening_in, members};
use whitewater_target::{BUNDLED, Change, Client, ClientError, Next, OperationKind};

use super::RunConfig;
use super::live::{bring_up, early_end, tear_down};
use super::setup::RunContext;
use crate::cluster::{self, node_name};
use crate::error_message::reason;
use crate::nemesis::{ProcessState, signal_only_argument};
use crate::phases::PhaseLog;
use crate::proxy::Router;

mod requests;
mod status;

/// The deadline for one request, the same as in a run.
const REQUEST: Duration = Duration::from_secs(1);
/// How many typical election times to wait before giving up.
const ELECTIONS_MAX: u32 = 10;
/// The pause between retries.
const AGAIN: Duration = Duration::from_millis(50);

/// Smoke-tests the target without executing the plan. Returns the results and, if the cluster
/// failed to start or exited, the reason.
pub(crate) async fn smoke_test(
    order: &mut RunConfig,
) -> anyhow::Result<(TestResults, Option<String>)> {
    let stage = RunContext::create(order).await?;
    Ok(run_tests(&stage).await)
}

async fn run_tests(stage: &RunContext) -> (TestResults, Option<String>) {
    let mut bench = SmokeTest::new(stage);
    bench.report_commands();
    let start = Instant::now();
    let brought_up = tokio::select! {
        brought_up = bring_up(stage) => match brought_up {
            // After a timeout, describe the node that is not ready.
            Err(reason) if start.elapsed() >= stage.profile.manner.ready_within => {
                Err(stage.cluster.explain_not_ready().await.unwrap_or(reason))
            }
            brought_up => brought_up,
        },
        exit = early_end(&stage.cluster) => Err(exit),
    };
    let tried = match brought_up {
        Ok(()) => bench.everything(start).await,
        Err(reason) => Err(reason),
    };
    let mut facts = bench.facts;
    let processes = stage.cluster.numbers().filter_map(|node| stage.cluster.child(node));
    let pids: Vec<u32> = processes.map(|child| child.pid()).collect();
    let mut log = PhaseLog::default();
    let complaints = tear_down(stage, &mut log).await;
    if tried.is_ok() {
        report_shutdown(&mut facts, &log.notes, &pids);
        report_panics(&mut facts, &complaints);
    }
    (facts, tried.err())
}

/// The suggestions if no nodes connect to each other, and if only some do.
const DIALS: [&str; 2] = [
    "ports: list the port on which nodes connect to each other, and pass it with {others.PORT}; \
     UDP and Unix sockets cannot be partitioned",
    "no change is needed if nodes connect only to the leader; a partition has no effect on two \
     nodes until they connect",
];

struct SmokeTest<'a> {
    stage: &'a RunContext,
    nodes: Vec<u32>,
    client: Box<dyn Client>,
    /// The client's session ID and last sequence number.
    session: Option<(u64, u64)>,
    keys: u32,
    /// The node that alone stores all data, if no write succeeds without it.
    keeper: Option<u32>,
    facts: TestResults,
}

impl<'a> SmokeTest<'a> {
    fn new(stage: &'a RunContext) -> Self {
        let nodes: Vec<u32> = stage.cluster.numbers().collect();
        let client = stage.connections(0);
        let (session, keeper, facts) = (None, None, TestResults::default());
        Self { stage, nodes, client, session, keys: 0, keeper, facts }
    }

    fn report_commands(&mut self) {
        for (node, setup) in self.stage.cluster.setups() {
            let command = cluster::command_line(&self.stage.target.launch(&setup));
            self.facts.good(format!("command of n{node}"), command);
        }
    }

    async fn everything(&mut self, start: Instant) -> Result<(), String> {
        let stage = self.stage;
        let wrote = tokio::select! {
            wrote = self.first_write(start) => wrote,
            exit = early_end(&stage.cluster) => return Err(exit),
        };
        if !wrote {
            return Ok(());
        }
        self.through_each_node().await;
        if !self.facts.passed() {
            let seen = "skipped, because reads and writes must work first";
            self.facts.limited(
                "remaining tests",
                seen,
                "fix the problems above, then run `whitewater try` again",
            );
            return Ok(());
        }
        let result = self.anywhere(get("never-written")).await;
        check_absent(&mut self.facts, &result);
        self.cas().await;
        self.report_status().await;
        self.report_states().await;
        let persists = self.stage.profile.promised.persistent;
        if !persists {
            let seen = "skipped here and in runs, because the target is not persistent";
            self.facts.good("kill -9", seen);
        }
        if !persists || self.killed_leader().await? {
            self.without_majority().await?;
            if persists {
                self.all_killed().await?;
            }
        }
        if let Some(router) = self.stage.router.clone() {
            self.report_messages(&router);
            return Ok(());
        }
        self.report_connections();
        self.report_listeners();
        Ok(())
    }

    /// Waits for a first acknowledged write. Returns `false` on timeout.
    async fn first_write(&mut self, start: Instant) -> bool {
        let within = self.stage.profile.manner.ready_within;
        let what = "first acknowledged write";
        let answers = match self.served(start, within.saturating_sub(start.elapsed())).await {
            Ok((node, ms)) => {
                self.facts.good(what, format!("through n{node}, {ms} ms after the start"));
                return true;
            }
            Err(answers) => answers,
        };
        let summary = self.last_answers(&answers, self.nodes[0]);
        let seen = format!("none within {} s; last responses: {summary}", within.as_secs());
        let rest = "add an [[errors]] rule if a response is misclassified, or set `ready` if the nodes \
             need more time";
        let wants_a_key = |failure: &ClientError| {
            ["returned 401", "returned 403"].iter().any(|code| failure.reason.contains(code))
        };
        let advice = match self.stage.target.place_of("write") {
            _ if answers.values().any(wants_a_key) => AFTER_START.to_owned(),
            Some(_) => format!("write: check the request and the port; {rest}"),
            None => format!(
                "[client.…]: check the program, and that it writes its responses to stdout; \
                 {rest}"
            ),
        };
        self.facts.wrong(what, seen, advice);
        false
    }

    async fn through_each_node(&mut self) {
        let mut first = None;
        for node in self.nodes.clone() {
            let key = self.fresh_key();
            let value = format!("{}", 1000 + node);
            let result = self.through(node, put(&key, &value)).await;
            let what = format!("a write through n{node}");
            let wrote = match &result {
                Ok(_) => {
                    self.facts.good(what, "acknowledged");
                    true
                }
                Err(ClientError { next: Next::Leader { node: leader, .. }, .. }) => {
                    self.facts.good(what, describe(&result));
                    self.ask(*leader, put(&key, &value)).await.is_ok()
                }
                Err(failure) if is_redirect(failure) => {
                    self.facts.good(what, describe(&result));
                    self.write_anywhere(&key, &value).await
                }
                Err(failure) => {
                    self.facts.limited(
                        what,
                        describe(&result),
                        if failure.is_indefinite {
                            "[[errors]]: add a rule with means = \"not-leader\" for this \
                             response, or set to = \"leader\" under [client.…]; otherwise every \
                             write through a follower has an unknown outcome"
                        } else {
                            "[[errors]]: if this is a follower's response, add a rule with means \
                             = \"not-leader\" for it"
                        },
                    );
                    self.write_anywhere(&key, &value).await
                }
            };
            if wrote {
                first.get_or_insert_with(|| (key.clone(), value.clone()));
                let what = format!("a read through n{node}");
                self.read(node, &key, &value, what).await;
            }
        }
        // Writing a second key detects a read that ignores the key and returns the last value
        // written.
        let other = self.fresh_key();
        if let Some((key, value)) = first
            && self.facts.passed()
            && self.write_anywhere(&other, "2000").await
        {
            let node = self.in_turn()[0];
            let what = format!("a read through n{node} after a write to another key");
            self.read(node, &key, &value, what).await;
        }
    }

    async fn read(&mut self, node: u32, key: &str, value: &str, what: String) {
        let result = match self.is_stale() {
            true => self.read_until(node, key, value).await,
            false => self.through(node, get(key)).await,
        };
        match &result {
            Err(failure) if is_redirect(failure) => self.facts.good(what, describe(&result)),
            _ => check_read(&mut self.facts, &what, value, &result),
        }
    }

    async fn cas(&mut self) {
        if !self.stage.profile.offers.has(OperationKind::Cas) {
            self.facts.limited(
                "cas",
                "not defined, so the workload only reads and writes",
                "[client.…]: add a `cas` request if the server has compare-and-set; it finds \
                 more bugs",
            );
            return;
        }
        let key = self.fresh_key();
        if !self.write_anywhere(&key, "7").await {
            return;
        }
        let swap = |expected: &'static str, new: &'static str| {
            change(&key, Change::Cas { expected: Some(expected.into()), new: new.into() })
        };
        let hit = self.anywhere(swap("7", "8")).await;
        let miss = self.anywhere(swap("7", "9")).await;
        let after = self.read_anywhere(&key, "8").await;
        check_cas(&mut self.facts, &hit, &miss, &after, "8");
    }

    async fn without_majority(&mut self) -> Result<(), String> {
        if self.nodes.len() < 3 {
            return Ok(());
        }
        let cluster = &self.stage.cluster;
        let asked = self.leader().unwrap_or(self.nodes[0]);
        let others = self.nodes.iter().copied().filter(|node| *node != asked);
        let stopped: Vec<u32> = others.take(self.nodes.len() / 2 + 1).collect();
        for node in &stopped {
            cluster.pause(*node)?;
        }
        for node in &stopped {
            self.until(*node, |state| *state == ProcessState::Stopped).await?;
        }
        let names: Vec<String> = stopped.iter().map(|node| node_name(*node)).collect();
        let key = self.fresh_key();
        let result = self.ask(asked, put(&key, "1")).await;
        check_without_majority(&mut self.facts, &names.join(" "), self.keeper, &result);
        for node in &stopped {
            cluster.resume(*node)?;
        }
        let advice = |_: &ClientError| "[times] election: increase it if the cluster needs more time to elect a leader";
        self.serves_again("after resuming the majority", stopped[0], advice).await;
        Ok(())
    }

    /// Kills and restarts the leader, or the first node if no leader is known. Returns whether
    /// writes succeed afterwards.
    async fn killed_leader(&mut self) -> Result<bool, String> {
        let leader = self.await_leader().await;
        let node = leader.unwrap_or(self.nodes[0]);
        let key = self.fresh_key();
        let wrote = self.write_anywhere(&key, "41").await;
        let before = self.term();
        let start = Instant::now();
        self.kill(&[node]).await?;
        if self.nodes.len() > 2 {
            self.without(node, leader.is_some(), start).await;
            let is_led = self.stage.profile.tells.term && leader.is_some() && before.is_some();
            if is_led {
                self.wait(self.elections(), |it| it.term() != before).await;
            }
            if is_led && self.term() == before {
                self.facts.wrong(
                    "term after a leader change",
                    format!(
                        "the leader was killed, but the nodes still report term {}",
                        before.unwrap_or(0)
                    ),
                    "[status.…] term: check that it extracts the current term",
                );
            }
        }
        if !self.start_again(&[node], &format!("after restarting n{node}")).await? {
            return Ok(false);
        }
        if wrote {
            let result = self.read_until(node, &key, "41").await;
            let ms = start.elapsed().as_millis();
            let what = format!("a read through n{node} after kill -9 and restart ({ms} ms)");
            match &result {
                Err(failure) if is_redirect(failure) => self.facts.good(what, describe(&result)),
                Err(failure) => {
                    // A write shows whether the node was unreachable or refused the request; a
                    // failed read does not.
                    let key = self.fresh_key();
                    let written = self.through(node, put(&key, "1")).await;
                    let advice = advice_after_start(&written.err().unwrap_or(failure.clone()));
                    self.facts.wrong(what, describe(&result), advice);
                }
                Ok(_) => check_durable(&mut self.facts, &what, "41", &result),
            }
        }
        Ok(true)
    }

    /// Tests the remaining nodes while `node` is down. `has_led` says whether it is known to have
    /// been the leader.
    async fn without(&mut self, node: u32, has_led: bool, start: Instant) {
        if has_led {
            self.report_election(node, start).await;
        }
        let what = format!("a write after kill -9 of n{node}");
        let within = self.elections();
        match self.served(start, within).await {
            Ok((_, ms)) => self.facts.good(what, format!("acknowledged after {ms} ms")),
            Err(mut answers) => {
                answers.remove(&node);
                let other = answers.keys().next().copied().unwrap_or(node);
                let summary = self.last_answers(&answers, other);
                let seen = format!("none acknowledged within {} s; {summary}", within.as_secs());
                if has_led {
                    let advice =
                        "[times] election: increase it if the other nodes only need more time";
                    return self.facts.wrong(what, seen, advice);
                }
                self.keeper = Some(node);
                let advice = format!(
                    "no change is needed if n{node} alone stores all data; otherwise this is \
                         a bug in the server"
                );
                self.facts.limited(what, seen, advice);
            }
        }
    }

    /// Restarts killed nodes. Returns whether writes succeed afterwards.
    async fn start_again(&mut self, nodes: &[u32], when: &str) -> Result<bool, String> {
        let cluster = &self.stage.cluster;
        for node in nodes {
            cluster.start(*node).map_err(|error| error.to_string())?;
        }
        for node in nodes {
            if let Err(reason) = cluster.finish_after_start(*node).await {
                let advice = "after_start: the command must succeed once the node is ready; increase \
                     [times] restart if that takes longer";
                self.facts.wrong(format!("`after_start` {when}"), reason, advice);
                return Ok(false);
            }
        }
        Ok(self.serves_again(when, nodes[0], advice_after_start).await)
    }

    /// Tests that an acknowledged write survives killing all nodes.
    async fn all_killed(&mut self) -> Result<(), String> {
        let key = self.fresh_key();
        if !self.write_anywhere(&key, "42").await {
            return Ok(());
        }
        let nodes = self.nodes.clone();
        self.kill(&nodes).await?;
        if self.start_again(&nodes, "after kill -9 of every node").await? {
            let result = self.read_anywhere(&key, "42").await;
            let what = "an acknowledged write, read after kill -9 of every node";
            check_durable(&mut self.facts, what, "42", &result);
        }
        Ok(())
    }

    fn report_connections(&mut self) {
        let what = "connections between nodes";
        let network = &self.stage.network;
        if network.has_packets {
            let sent = |pairs| format!("{pairs} sent packets");
            return self.report_links("traffic between nodes", &network.pairs(), sent, DIALS);
        }
        let Some(dialled) = &self.stage.dialled else {
            let target = &*self.stage.target;
            if target.name() == BUNDLED {
                self.facts
                    .good(what, "not tracked, because the nodes are given the proxies' addresses");
                return;
            }
            self.facts.faults = Some(signal_only_argument(target));
            self.facts.limited(
                what,
                "connections are not intercepted on this machine, so the nodes cannot be \
                 partitioned",
                "run `whitewater doctor` to see what this machine lacks",
            );
            return;
        };
        let undeclared = dialled.undeclared();
        if !undeclared.is_empty() {
            self.facts.wrong(
                what,
                format!("{}: partitions would not block this traffic", undeclared.join(", ")),
                "ports: add that port, and pass it to the nodes with {others.PORT}",
            );
            return;
        }
        let unread = dialled.uninspected();
        if let Some((_, reason)) = unread.first().and_then(|it| it.rsplit_once(": ")) {
            self.facts.faults = Some(signal_only_argument(&*self.stage.target));
            let mut nodes: Vec<&str> =
                unread.iter().filter_map(|it| it.split(':').next()).collect();
            nodes.dedup();
            let (nodes, reason) =
                (nodes.join(" and "), reason.split(" (").next().unwrap_or(reason));
            self.facts.limited(
                what,
                format!(
                    "the connections of {nodes} could not be read ({reason}), so these nodes \
                     cannot be partitioned; their processes are not inspectable, as happens after \
                     setcap, setuid or prctl(PR_SET_DUMPABLE)"
                ),
                "no change is needed to test without partitions; otherwise start the server \
                 without those privileges, or run whitewater as root",
            );
            return;
        }
        self.report_links(what, &dialled.pairs(), |pairs| format!("{pairs} connected"), DIALS);
    }

    /// Reports whether partitions would have any traffic to block. `summary` formats the number of
    /// pairs. `advice` has the suggestions for no connected pairs and for some.
    fn report_links(
        &mut self,
        what: &str,
        seen: &BTreeSet<(u32, u32)>,
        summary: impl Fn(String) -> String,
        advice: [&str; 2],
    ) {
        let all = self.nodes.len() * self.nodes.len().saturating_sub(1);
        let pairs = self.nodes.iter().flat_map(|one| self.nodes.iter().map(|it| (*one, *it)));
        let is_unlinked = |&(one, other): &(u32, u32)| {
            one < other && !seen.contains(&(one, other)) && !seen.contains(&(other, one))
        };
        let missing = pairs.filter(is_unlinked).map(|(one, other)| format!("n{one}-n{other}"));
        let missing: Vec<String> = missing.collect();
        let summary = summary(format!("{} of {all} ordered pairs", seen.len()));
        match (missing.is_empty(), seen.is_empty()) {
            _ if all == 0 => {}
            (true, _) => self.facts.good(what, format!("{summary}; every two nodes are connected")),
            (_, true) => {
                self.facts.wrong(
                    what,
                    format!("{summary}, so partitions would have no effect"),
                    advice[0],
                );
            }
            _ => {
                let seen = format!("{summary}; never connected: {}", missing.join(", "));
                self.facts.limited(what, seen, advice[1]);
            }
        }
    }

    fn report_listeners(&mut self) {
        let what = "listening ports";
        let setups = self.stage.cluster.setups();
        let mut found = BTreeSet::new();
        for node in &self.nodes {
            let Some(child) = self.stage.cluster.child(*node) else { continue };
            match listening_in(child.pid()) {
                Ok(addresses) => {
                    found.extend(addresses.into_iter().map(|address| (*node, address)))
                }
                Err(error) => {
                    let seen = format!(
                        "unknown, because the sockets of n{node} cannot be listed ({})",
                        reason(&error)
                    );
                    return self.facts.good(what, seen);
                }
            }
        }
        let wild: Vec<String> = found
            .iter()
            .filter(|(_, address)| address.ip().is_unspecified())
            .map(|(node, address)| format!("n{node} on port {} of every address", address.port()))
            .collect();
        let declared = |node: u32, port: u16| {
            setups
                .get(&node)
                .is_some_and(|it| it.address().ports.iter().any(|(_, own)| *own == port))
        };
        let strange: Vec<String> = found
            .iter()
            .filter(|(node, address)| !declared(*node, address.port()))
            .map(|(node, address)| format!("n{node} on {address}"))
            .collect();
        let summary = format!("{} listeners, all on declared ports", found.len());
        match (found.is_empty(), strange.is_empty(), wild.is_empty()) {
            (true, ..) => self.facts.limited(
                what,
                "none found in the nodes' process groups; the server may have daemonized",
                "command: add the flag that keeps the server in the foreground",
            ),
            (_, false, _) => self.facts.limited(
                what,
                format!("not in `ports`: {}", strange.join(", ")),
                "ports: list every port on which nodes connect to each other; partitions do not \
                 block other ports",
            ),
            (_, _, false) => self.facts.good(what, format!("{summary}; {}", wild.join(", "))),
            _ => self.facts.good(what, summary),
        }
    }
}

fn report_shutdown(facts: &mut TestResults, notes: &[String], pids: &[u32]) {
    match notes.is_empty() {
        true => facts.good("shutdown", "every node exited after the stop signal"),
        false => facts.limited(
            "shutdown",
            notes.join("; "),
            "stop_within: increase it, or set stop = \"KILL\"",
        ),
    }
    let left: Vec<u32> = pids.iter().flat_map(|pid| members(*pid)).collect();
    match left.is_empty() {
        true => facts.good("leftover processes", "none"),
        false => facts.wrong(
            "leftover processes",
            format!("{left:?} are still running in the nodes' process groups"),
            "command: the server must stay in the foreground and stop its child processes",
        ),
    }
}

/// The server worked throughout this test, so a matching log line suggests that a `panics` pattern
/// is too broad.
fn report_panics(facts: &mut TestResults, complaints: &[String]) {
    if let Some(first) = complaints.first() {
        facts.wrong(
            "panics in the logs",
            format!("{first} ({} matching lines)", complaints.len()),
            "panics: use only patterns that indicate a bug; if this line does, you have found one",
        );
    }
}

/// Whether the node did nothing and answered "not leader", with or without naming the leader.
fn is_redirect(failure: &ClientError) -> bool {
    let is_sent_on = matches!(failure.next, Next::Leader { .. } | Next::NotLeading);
    is_sent_on && !failure.is_indefinite
}

// The tests for Maelstrom nodes and for state hashes.

impl SmokeTest<'_> {
    /// Reports the traffic between nodes, and any output that is not a message.
    fn report_messages(&mut self, router: &Router) {
        self.report_links(
            "traffic between nodes",
            &self.stage.network.pairs(),
            |pairs| format!("messages on {pairs}"),
            [
                "command: nodes must communicate by messages on stdout with `dest` set to n1, \
                 n2, …; their own sockets cannot be partitioned",
                "no change is needed if nodes talk only to the leader; a partition has no effect \
                 on two nodes until they talk",
            ],
        );
        let oddities = router.notes();
        match oddities.is_empty() {
            true => self.facts.good("stdout", "contains only messages"),
            false => self.facts.limited(
                "stdout",
                oddities.join("; "),
                "command: write everything except messages to stderr",
            ),
        }
    }

    /// Tests that all nodes report the same state hash, if the target file has `[state.*]`.
    async fn report_states(&mut self) {
        let Some(_) = self.stage.target.place_of("state") else { return };
        let states = self.stage.observer.states(&self.nodes).await;
        let said =
            states.iter().map(|(node, state)| format!("n{node} {} at {}", state.hash, state.at));
        let said = said.collect::<Vec<_>>().join(", ");
        let mut places = states.values().map(|state| state.at);
        let first = places.next();
        let is_one_place = places.all(|at| Some(at) == first);
        let is_same = states.values().zip(states.values().skip(1)).all(|(one, other)| one == other);
        let what = "state hashes";
        match (states.len() == self.nodes.len(), is_one_place, is_same) {
            (true, _, true) => self.facts.good(what, said),
            (false, _, _) => self.facts.wrong(
                what,
                if said.is_empty() {
                    "no node reported one".to_owned()
                } else {
                    format!("only {said}")
                },
                "[state.…]: check the request, and that `hash` and `at` match the response",
            ),
            (_, true, false) => self.facts.wrong(
                what,
                format!("{said}; they differ although no writes are in progress"),
                "[state.…] hash: it must be equal on nodes that have applied the same entries",
            ),
            (_, false, false) => self.facts.limited(
                what,
                format!(
                    "{said}; the nodes were never at the same index, so the hashes cannot be \
                     compared"
                ),
                "[state.…] at: it must extract the applied index, which does not change while \
                 the cluster is idle",
            ),
        }
    }
}

// The results: one line per test, with a suggestion if something should change.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TestStatus {
    /// The test passed.
    Good,
    /// A run is possible, but checks less than it could.
    Limited,
    /// A run would give a wrong or meaningless result.
    Wrong,
}

impl TestStatus {
    /// The value for `--json`.
    pub(crate) fn word(self) -> &'static str {
        match self {
            TestStatus::Good => "ok",
            TestStatus::Limited => "limited",
            TestStatus::Wrong => "wrong",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TestResult {
    /// The name of the test, such as `a write through n2`.
    pub(crate) what: String,
    pub(crate) standing: TestStatus,
    pub(crate) seen: String,
    /// The suggested change. It starts with the target file key that it concerns, if any.
    pub(crate) advice: Option<String>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct TestResults {
    pub(crate) tried: Vec<TestResult>,
    /// The `--faults` value that a run needs, or `None` if the defaults work.
    pub(crate) faults: Option<String>,
}

impl TestResults {
    pub(crate) fn good(&mut self, what: impl Into<String>, seen: impl Into<String>) {
        self.add(what.into(), TestStatus::Good, seen.into(), None);
    }

    pub(crate) fn limited(
        &mut self,
        what: impl Into<String>,
        seen: impl Into<String>,
        advice: impl Into<String>,
    ) {
        self.add(what.into(), TestStatus::Limited, seen.into(), Some(advice.into()));
    }

    pub(crate) fn wrong(
        &mut self,
        what: impl Into<String>,
        seen: impl Into<String>,
        advice: impl Into<String>,
    ) {
        self.add(what.into(), TestStatus::Wrong, seen.into(), Some(advice.into()));
    }

    fn add(&mut self, what: String, standing: TestStatus, seen: String, advice: Option<String>) {
        self.tried.push(TestResult { what, standing, seen, advice });
    }

    pub(crate) fn passed(&self) -> bool {
        !self.tried.iter().any(|it| it.standing == TestStatus::Wrong)
    }

    /// The distinct suggestions, those for failed tests first.
    pub(crate) fn advice(&self) -> Vec<&str> {
        let mut all: Vec<&str> = Vec::new();
        let (wrong, others): (Vec<&TestResult>, Vec<&TestResult>) =
            self.tried.iter().partition(|it| it.standing == TestStatus::Wrong);
        for advice in wrong.into_iter().chain(others).filter_map(|it| it.advice.as_deref()) {
            if !all.contains(&advice) {
                all.push(advice);
            }
        }
        all
    }
}

impl TestResult {
    pub(crate) fn line(&self) -> String {
        let word = match self.standing {
            // Upper case makes failures stand out.
            TestStatus::Wrong => "WRONG",
            other => other.word(),
        };
        format!("{word:8} {}: {}", self.what, self.seen)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_failure_fails_the_smoke_test_and_suggestions_are_deduplicated() {
        let mut facts = TestResults::default();
        facts.good("a write", "acknowledged after 3 ms");
        facts.limited("status", "none", "[status.http] …");
        facts.limited("terms", "none", "[status.http] …");
        assert!(facts.passed());
        assert_eq!(facts.advice(), ["[status.http] …"]);
        facts.wrong("a read", "another value", "read = …");
        assert!(!facts.passed());
        assert_eq!(facts.advice(), ["read = …", "[status.http] …"]);
        assert_eq!(facts.tried[3].line(), "WRONG    a read: another value");
    }
}
