//! Sends the smoke test's requests, with retries.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, sleep};
use whitewater_history::internal::SharedSort;
use whitewater_processes::monotonic_ns;
use whitewater_schedule::cluster::ProcessState;
use whitewater_target::{
    Answer, Answered, Change, ClientError, Next, Reads, Request, Transaction, TransactionStep,
};

use super::responses::{RequestResult, describe, is_foreign_value, is_redirect};
use super::results::Suspect;
use super::waiting::{Wait, seconds_waited};
use super::{SmokeTest, SmokeTestError};

/// The deadline for one request, the same as in a run.
pub(super) const REQUEST: Duration = Duration::from_secs(1);
/// How many typical election times to wait before giving up.
const ELECTIONS_MAX: u32 = 10;
/// The pause between retries.
pub(super) const AGAIN: Duration = Duration::from_millis(50);
/// The time that a busy machine may need to show a change that has already happened.
const SETTLE_MIN: Duration = Duration::from_secs(5);
/// The time limit for a signal to take effect.
const SIGNAL: Duration = Duration::from_secs(5);
/// The number of responses to show when no node succeeded.
const ANSWERS_SHOWN: usize = 3;
/// The number of election times after which every node should know the leader.
const ELECTIONS_TO_JOIN: u32 = 4;

pub(super) fn get(key: &str) -> Request {
    Request::Get { key: key.to_owned(), leader_only: false }
}

pub(super) fn put(key: &str, value: &str) -> Request {
    change(key, Change::Put(Bytes::copy_from_slice(value.as_bytes())))
}

/// Builds a write. Its session and sequence number are set when it is sent.
pub(super) fn change(key: &str, change: Change) -> Request {
    Request::Write { key: key.to_owned(), change, command: (0, 0) }
}

impl SmokeTest<'_> {
    pub(super) fn fresh_key(&mut self) -> String {
        self.keys += 1;
        format!("try-{}", self.keys)
    }

    pub(super) fn leader(&self) -> Option<u32> {
        self.context.observer.view().leader(monotonic_ns()).map(|(leader, _)| leader)
    }

    pub(super) fn term(&self) -> Option<u64> {
        let view = self.context.observer.view();
        view.fresh(monotonic_ns()).map(|(_, status)| status.term).max()
    }

    pub(super) async fn send_once(&mut self, node: u32, mut request: Request) -> RequestResult {
        // Only a target with nothing but transactions is sent a write that it does not have.
        if let Request::Write { key, change: Change::Put(_), .. } = &request
            && !self.has_registers()
        {
            let append =
                Transaction::new(vec![TransactionStep::Append { key: key.clone(), element: 1 }]);
            let committed = self.client.transact(node, append, REQUEST).await?;
            return Ok(Answer { result: Answered::Written, node, term: committed.term });
        }
        let Request::Write { command, key, .. } = &mut request else {
            return self.client.ask(node, request, REQUEST).await;
        };
        if self.session.is_none() {
            let opened = self.client.ask(node, Request::OpenSession, REQUEST).await?;
            if let Answered::Opened(session) = opened.result {
                self.session = Some((session, 0));
            }
        }
        let Some((session, sequence)) = &mut self.session else {
            return Err(ClientError::unreachable(false, "no session was opened"));
        };
        *sequence += 1;
        *command = (*session, *sequence);
        let key = key.clone();
        let response = self.client.ask(node, request, REQUEST).await;
        self.last_writer = response.is_ok().then_some(node).or(self.last_writer);
        if let Err(error) = &response {
            self.unknown_writes.extend(error.is_indefinite.then_some(key));
            self.session = None;
        }
        response
    }

    /// Sends a request to `node`, or to each node in turn, until `is_enough` accepts the result or
    /// time runs out. If the cluster is up and keeps giving definite answers that are not
    /// accepted, more time will not help, so it gives up sooner.
    pub(super) async fn send_until(
        &mut self,
        node: Option<u32>,
        mut request: Request,
        within: Duration,
        mut is_enough: impl FnMut(u32, &RequestResult) -> bool,
    ) -> RequestResult {
        let kind = if matches!(request, Request::Get { .. }) { "read" } else { "write" };
        let through = node.map(|node| format!(" through n{node}")).unwrap_or_default();
        let mut wait = Wait::new(self.context, format!("a {kind}{through} to succeed"), within);
        let mut definite_since = None;
        let mut tried = BTreeSet::new();
        loop {
            let mut last = Err(ClientError::unreachable(false, "there is no node"));
            let mut is_definite = self.has_written || self.leader().is_some();
            for node in node.map_or_else(|| self.in_turn(), |node| vec![node]) {
                // An earlier attempt may have taken the lock.
                if let Request::Write { key, change: Change::Acquire(_), .. } = &mut request {
                    *key = self.fresh_key();
                }
                last = self.send_once(node, request.clone()).await;
                // The result of an earlier request, which was really sent, is more informative.
                let is_informative =
                    tried.insert(node) || last.is_ok() || !self.client.was_held_back();
                if is_informative && is_enough(node, &last) {
                    return last;
                }
                is_definite &= match &last {
                    Ok(_) => !self.is_stale(),
                    Err(failure) => failure.next == Next::GiveUp,
                };
                wait.show(|| format!("; last response from n{node}: {}", describe(&last)));
            }
            definite_since = is_definite.then(|| definite_since.unwrap_or_else(Instant::now));
            if wait.is_over() || definite_since.is_some_and(|at| at.elapsed() >= self.settling()) {
                return last;
            }
            sleep(AGAIN).await;
        }
    }

    pub(super) async fn write_anywhere(&mut self, key: &str, value: &str) -> bool {
        self.anywhere(put(key, value)).await.is_ok()
    }

    /// Tries each node in turn until one responds.
    pub(super) async fn anywhere(&mut self, request: Request) -> RequestResult {
        let is_cas = matches!(request, Request::Write { change: Change::Cas { .. }, .. });
        // Do not retry a cas after an unknown outcome, because it could see its own write. A
        // mismatch is a final answer.
        let is_final =
            |failure: &ClientError| failure.is_indefinite || failure.next == Next::Reread;
        let is_answered = |_, response: &RequestResult| {
            response.as_ref().map_or_else(|it| is_cas && is_final(it), |_| true)
        };
        self.send_until(None, request, self.patience(), is_answered).await
    }

    /// Reads a key from a cluster that is known to work, and so needs no time for an election.
    pub(super) async fn read_soon(&mut self, key: &str) -> RequestResult {
        match self.send_until(None, get(key), self.settling(), |_, it| it.is_ok()).await {
            // The last failure may be the refusal of a follower, which says nothing about the key.
            Err(_) => self.send_once(self.in_turn()[0], get(key)).await,
            answer => answer,
        }
    }

    /// Whether any node returns this value soon.
    pub(super) async fn is_readable(&mut self, key: &str, value: &str) -> bool {
        let is_it = |response: &RequestResult| matches!(response, Ok(Answer { result: Answered::Value(Some(it)), .. }) if it == value.as_bytes());
        is_it(&self.send_until(None, get(key), self.settling(), |_, it| is_it(it)).await)
    }

    /// Sends a request to one node, and retries for a few election times: the node may have started
    /// last and not know its peers yet.
    pub(super) async fn through(&mut self, node: u32, request: Request) -> RequestResult {
        let within = self.context.profile.manner.election * ELECTIONS_TO_JOIN;
        let is_enough =
            |_, response: &RequestResult| response.as_ref().map_or_else(is_redirect, |_| true);
        self.send_until(Some(node), request, within, is_enough).await
    }

    /// Waits until a restarted node acknowledges a write or names the leader. It may never do either.
    pub(super) async fn await_service_from(&mut self, node: u32) {
        let _ = self.context.cluster.ready(node).await;
        let write = self.any_write();
        let is_up = |_, it: &RequestResult| {
            matches!(it, Ok(_) | Err(ClientError { next: Next::Leader { .. }, .. }))
        };
        let _ = self.send_until(Some(node), write, self.settling(), is_up).await;
    }

    /// Whether the target allows stale reads.
    pub(super) fn is_stale(&self) -> bool {
        self.context.profile.promised.reads == Reads::Stale
    }

    /// Reads through any node. If stale reads are allowed, retries as [`Self::read_until`] does.
    pub(super) async fn read_anywhere(
        &mut self,
        key: &str,
        wanted: &str,
        earlier: Option<&str>,
    ) -> RequestResult {
        match self.is_stale() {
            true => self.read_until(self.in_turn()[0], key, wanted, earlier).await,
            false => self.anywhere(get(key)).await,
        }
    }

    /// Reads through one node until the value is `wanted`, or is certainly wrong, or time runs out.
    /// `earlier` is the value that `wanted` replaced, if any.
    pub(super) async fn read_until(
        &mut self,
        node: u32,
        key: &str,
        wanted: &str,
        earlier: Option<&str>,
    ) -> RequestResult {
        let is_it = |_, response: &RequestResult| match response {
            _ if is_foreign_value(response, wanted, earlier) => true,
            Ok(answer) => {
                matches!(&answer.result, Answered::Value(Some(it)) if it == wanted.as_bytes())
            }
            Err(failure) => is_redirect(failure),
        };
        self.send_until(Some(node), get(key), self.patience(), is_it).await
    }

    /// Writes until a node acknowledges. Returns that node and the milliseconds since `start`, or
    /// else each node's last error.
    pub(super) async fn served(
        &mut self,
        start: Instant,
        within: Duration,
    ) -> Result<(u32, u128), BTreeMap<u32, ClientError>> {
        let write = self.any_write();
        let mut answers = BTreeMap::new();
        let mut by = 0;
        let is_done = |node, response: &RequestResult| {
            by = node;
            let Err(failure) = response else { return true };
            answers.insert(node, failure.clone());
            false
        };
        match self.send_until(None, write, within, is_done).await {
            Ok(_) => Ok((by, start.elapsed().as_millis())),
            Err(_) => Err(answers),
        }
    }

    /// Formats the nodes' errors, starting with node `first`, followed by that node's last log
    /// line.
    pub(super) fn last_answers(&self, answers: &BTreeMap<u32, ClientError>, first: u32) -> String {
        let mut all: Vec<(&u32, &ClientError)> = answers.iter().collect();
        all.order_by_key(|(node, _)| (**node != first, **node));
        let all = all.into_iter().take(ANSWERS_SHOWN);
        let summary =
            all.map(|(node, failure)| format!("n{node}: {}", describe(&Err(failure.clone()))));
        let logged = self.context.cluster.last_line(first);
        let logged = logged.map(|line| format!("last log line of n{first}: “{line}”"));
        summary.chain(logged).collect::<Vec<_>>().join("; ")
    }

    /// Waits for an acknowledged write and reports how long it took. On failure, the suggestion is
    /// based on the error from node `touched`.
    pub(super) async fn serves_again(
        &mut self,
        when: &str,
        touched: u32,
        advice: impl Fn(&ClientError) -> &'static str,
    ) -> bool {
        let what = format!("a write {when}");
        let within = self.patience();
        let start = Instant::now();
        match self.served(start, within).await {
            Ok((_, ms)) => {
                self.facts.good(what, format!("acknowledged after {ms} ms"));
                true
            }
            Err(answers) => {
                let summary = self.last_answers(&answers, touched);
                let seen = format!(
                    "none acknowledged within {} s; {summary}",
                    seconds_waited(start, within)
                );
                self.facts.wrong_in(Suspect::Either, what, seen, advice(&answers[&touched]));
                false
            }
        }
    }

    /// Waits for a reported leader, because writes can succeed before any status shows one.
    pub(super) async fn await_leader(&self) -> Option<u32> {
        let reported = self.context.profile.tells.leads;
        let is_seen = |it: &Self| !reported || it.leader().is_some();
        self.wait("the status to show a leader", self.settling(), is_seen).await;
        self.leader()
    }

    /// Waits until a condition holds or time runs out.
    pub(super) async fn wait(&self, what: &str, within: Duration, is_seen: impl Fn(&Self) -> bool) {
        let mut wait = Wait::new(self.context, what.to_owned(), within);
        while !is_seen(self) && !wait.is_over() {
            wait.show(String::new);
            sleep(AGAIN).await;
        }
    }

    /// How long to wait for a working cluster to show something that needs no election.
    pub(super) fn settling(&self) -> Duration {
        (self.context.profile.manner.election * 2).max(SETTLE_MIN).min(self.elections())
    }

    pub(super) fn elections(&self) -> Duration {
        self.context.profile.manner.election * ELECTIONS_MAX
    }

    /// All nodes, with the leader first if it is known or likely.
    pub(super) fn in_turn(&self) -> Vec<u32> {
        let leader = self.leader().or(self.last_writer);
        let mut nodes = self.nodes.clone();
        nodes.order_by_key(|node| (Some(*node) != leader, *node));
        nodes
    }

    pub(super) fn patience(&self) -> Duration {
        self.elections().max(self.context.profile.manner.ready_within)
    }

    pub(super) async fn kill(&self, nodes: &[u32]) -> Result<(), SmokeTestError> {
        for node in nodes {
            self.context.cluster.kill(*node)?;
        }
        for node in nodes {
            self.until(*node, |state| matches!(state, ProcessState::Down(_))).await?;
        }
        Ok(())
    }

    pub(super) async fn until(
        &self,
        node: u32,
        is_it: impl Fn(&ProcessState) -> bool,
    ) -> Result<(), SmokeTestError> {
        let end = Instant::now() + SIGNAL;
        while !is_it(&self.context.cluster.process(node)) {
            if Instant::now() >= end {
                return Err(SmokeTestError::SignalIgnored { node, within: SIGNAL });
            }
            sleep(Duration::from_millis(1)).await;
        }
        Ok(())
    }
}
