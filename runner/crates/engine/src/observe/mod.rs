//! Polls the status of every node, bypassing the proxies, and tracks leader changes.
//!
//! The latest responses form a [`ClusterView`]. Code that waits for a healthy cluster, a leader or
//! converged states watches this view.

pub(crate) mod replicas;
pub(crate) mod vitals;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};
use whitewater_checker::internal::ProbeRequest;
use whitewater_checker::internal::timeline::ClusterFact;
use whitewater_checker::recording::observation::ProcessChange;
use whitewater_checker::recording::raft_event::{EventRecord, RaftEvent, Source};
use whitewater_schedule::cluster::{
    ClusterView, LeaderChange, POLL_DEADLINE, PollInterval, node_name, to_status_poll,
};
use whitewater_workload::history::HistoryWriter;

use crate::cluster::{Cluster, NotReady};
use crate::observe::replicas::Replicas;
use crate::record::Recorder;
use whitewater_processes::monotonic_ns;
use whitewater_target::{BoxFuture, LeaderHint, NodeStatus, Probe, StateHash};

/// The timeout for a poll after the workload has stopped.
const FINAL_DEADLINE: Duration = Duration::from_secs(1);
/// How long an idle cluster may take to converge. The states after this time count as final.
const CONVERGE_WITHIN: Duration = Duration::from_secs(5);

/// The vote of a status that leaves it out. 0 means that the node has not voted.
pub const VOTE_UNKNOWN: u64 = u64::MAX;

/// Polls all nodes until it is dropped.
pub struct Observer {
    shared: Arc<Shared>,
    tasks: Vec<JoinHandle<()>>,
}

pub struct ObserverConfig {
    /// Fetches a node's status. `None` if the target does not report one.
    pub probe: Option<Arc<dyn Probe>>,
    pub(crate) pace: PollInterval,
    /// Receives each new leader.
    pub leader: LeaderHint,
}

struct Shared {
    cluster: Arc<Cluster>,
    watch: ObserverConfig,
    recorder: Recorder,
    /// The numeric fields that the nodes respond with. Empty if the status comes from their logs.
    status_fields: Vec<&'static str>,
    view: watch::Sender<ClusterView>,
    leaders: Mutex<Vec<LeaderChange>>,
}

impl Observer {
    pub fn start(cluster: Arc<Cluster>, watch: ObserverConfig, recorder: Recorder) -> Self {
        let view = ClusterView { pace: watch.pace, ..ClusterView::default() };
        let mut status_fields = cluster.target().status_fields();
        status_fields.retain(|_| !cluster.target().profile().tells.in_log);
        let shared = Arc::new(Shared {
            status_fields,
            cluster,
            watch,
            recorder,
            view: watch::Sender::new(view),
            leaders: Mutex::default(),
        });
        let watch = |node| tokio::spawn(watch_node(shared.clone(), node));
        let tasks = shared.cluster.numbers().map(watch).collect();
        Self { shared, tasks }
    }

    /// Ends the polls.
    pub fn stop(&self) {
        self.tasks.iter().for_each(JoinHandle::abort);
    }

    pub fn view(&self) -> ClusterView {
        self.shared.view.borrow().clone()
    }

    /// The leader changes observed since `since_ns`.
    pub(crate) fn leaders_since(&self, since_ns: u64) -> Vec<LeaderChange> {
        let leaders = self.shared.leaders.lock().unwrap_or_else(PoisonError::into_inner);
        leaders.iter().copied().filter(|led| led.at_ns >= since_ns).collect()
    }

    /// Gives each member that has fallen silent one request with a long deadline, which distinguishes a hung node from a slow one.
    pub(crate) async fn await_silent(&self, within: Duration) {
        let (view, sent_ns, mut requests) = (self.view(), monotonic_ns(), JoinSet::new());
        let members = view.members(self.shared.cluster.numbers(), sent_ns).into_iter();
        let is_silent = |node: &u32| {
            view.answers.contains_key(node) && view.fresh(sent_ns).all(|it| it.0 != *node)
        };
        for node in members.filter(is_silent).filter(|_| !self.shared.is_overheard()) {
            let shared = self.shared.clone();
            requests.spawn(async move {
                // An error is a response too, so the request's own deadline must not come first.
                if tokio::time::timeout(within, shared.status(node, 2 * within)).await.is_err() {
                    shared.recorder.event(ClusterFact::StatusUnanswered { node, sent_ns }.event());
                }
            });
        }
        requests.join_all().await;
    }

    /// Polls every member once more and records the responses as final. If the target has no state
    /// hash, the nodes' states are compared by reading `keys` locally, for up to `within`.
    pub(crate) async fn final_poll(
        &self,
        keys: &[String],
        within: Duration,
    ) -> BTreeMap<u32, NodeStatus> {
        let mut answers = BTreeMap::new();
        for node in self.view().members(self.shared.cluster.numbers(), monotonic_ns()) {
            if let Ok(status) = self.shared.status(node, FINAL_DEADLINE).await {
                answers.insert(node, status);
            }
        }
        let nodes: Vec<u32> = answers.keys().copied().collect();
        replace_hashes(&mut answers, self.states(&nodes).await);
        let cluster = &self.shared.cluster;
        let reader = cluster.target().local_reader(&cluster.setups()).filter(|_| !keys.is_empty());
        let hashes: BTreeSet<_> = answers.values().filter_map(|it| it.state_hash.clone()).collect();
        let reader = reader.filter(|_| hashes.len() != 1);
        let mut recorder = self.shared.recorder.clone();
        let builds: BTreeMap<_, _> = nodes
            .iter()
            .filter_map(|it| Some((node_name(*it), cluster.builds_so_far(*it)?)))
            .collect();
        if !builds.is_empty() {
            recorder.nemesis("builds", serde_json::json!(builds));
        }
        if let Some(reader) = &reader {
            let reader = LocalReader { inner: &**reader, cluster };
            match hashes.is_empty() {
                true => Replicas::read(&reader, &nodes, keys, within)
                    .await
                    .record(&mut answers, &mut recorder),
                // The hashes differ, and the keys only show where.
                false => Replicas::read(&reader, &nodes, keys, Duration::ZERO)
                    .await
                    .record_differences(&mut recorder),
            }
        }
        if self.shared.watch.probe.is_some() || reader.is_some() {
            let poll = |(node, status)| to_status_poll(node, monotonic_ns(), status, true);
            let polls = answers.iter().map(|(node, status)| poll((*node, status)));
            polls.for_each(|poll| self.shared.recorder.status(&poll));
        }
        answers
    }

    /// Why a node has no status now, if it has none.
    pub(crate) async fn status_error(&self, node: u32) -> Option<NotReady> {
        self.shared.status(node, FINAL_DEADLINE).await.err()
    }

    /// Fetches the nodes' states, for targets whose status does not include them. Retries until all
    /// states match or time runs out, because a follower may lag briefly.
    pub(crate) async fn states(&self, nodes: &[u32]) -> BTreeMap<u32, StateHash> {
        let Some(probe) = &self.shared.watch.probe else { return BTreeMap::new() };
        let end = tokio::time::Instant::now() + CONVERGE_WITHIN;
        loop {
            let mut seen = BTreeMap::new();
            for node in nodes {
                let state = probe.state(*node, FINAL_DEADLINE).await;
                self.shared.cluster.requests.note(*node, ProbeRequest::State, &state);
                if let Ok(Some(state)) = state {
                    seen.insert(*node, state);
                }
            }
            let is_same = seen.len() == nodes.len()
                && seen.values().zip(seen.values().skip(1)).all(|(one, other)| one == other);
            if is_same || seen.is_empty() || tokio::time::Instant::now() >= end {
                return seen;
            }
            tokio::time::sleep(self.shared.watch.pace.every).await;
        }
    }
}

/// Gives each status the result of its node's state request. A status may use another hash function, so a node that did not respond
/// to that request is left without a hash, unless no node did.
fn replace_hashes(statuses: &mut BTreeMap<u32, NodeStatus>, mut states: BTreeMap<u32, StateHash>) {
    if states.is_empty() {
        return;
    }
    for (node, status) in statuses {
        let state = states.remove(node);
        status.applied = state.as_ref().map_or(status.applied, |it| it.at);
        status.state_hash = state.map(|it| it.hash);
    }
}

/// Notes the results of local reads.
struct LocalReader<'a> {
    inner: &'a dyn Probe,
    cluster: &'a Cluster,
}

impl Probe for LocalReader<'_> {
    fn status(&self, node: u32, deadline: Duration) -> BoxFuture<'_, Result<NodeStatus, String>> {
        self.inner.status(node, deadline)
    }

    fn read_local(
        &self,
        node: u32,
        key: &str,
        deadline: Duration,
    ) -> BoxFuture<'_, Result<Option<Vec<u8>>, String>> {
        let read = self.inner.read_local(node, key, deadline);
        Box::pin(async move {
            let value = read.await;
            self.cluster.requests.note(node, ProbeRequest::LocalRead, &value);
            value
        })
    }
}

impl Drop for Observer {
    fn drop(&mut self) {
        self.stop();
    }
}

async fn watch_node(shared: Arc<Shared>, node: u32) {
    let (mut ready_pid, mut ghost_pid, mut stopped_pid) = (None, None, None);
    loop {
        note_stop(&shared, node, &mut stopped_pid);
        let boot = shared.cluster.boots(node);
        let sent_ns = monotonic_ns();
        // A process that exited before the poll cannot have sent the response.
        let ended = shared.cluster.child(node).filter(|child| !child.is_alive());
        // If the status is inferred from earlier output, ignore it once the process has exited.
        let is_silent = ended.is_some() && shared.is_overheard();
        let status = shared.status(node, POLL_DEADLINE).await;
        if let Ok(status) = status
            && !is_silent
            // The response may be from the previous process.
            && boot == shared.cluster.boots(node)
        {
            let pid = shared.cluster.child(node).map(|child| child.pid());
            let ended = ended.map(|child| child.pid()).filter(|ended| pid == Some(*ended));
            if let Some(ended) = ended {
                if ghost_pid.replace(ended) != Some(ended) {
                    let change = ProcessChange::AnsweredWhileDown;
                    shared.recorder.process(&node_name(node), ended, change);
                }
            } else if let Some(pid) = pid.filter(|pid| Some(*pid) != ready_pid) {
                shared.recorder.process(&node_name(node), pid, ProcessChange::Ready);
                shared.cluster.file_calls.note_ready(node);
                ready_pid = Some(pid);
            }
            shared.record(node, &status);
            shared.record_event((node, boot), sent_ns, &status);
            shared.note_leader(node, &status);
            shared.view.send_modify(|view| {
                for fact in view
                    .note_status(node, &status)
                    .into_iter()
                    .chain(view.note_own_vote(node, &status))
                {
                    shared.recorder.event(fact.event());
                }
                view.answers.insert(node, (monotonic_ns(), status));
            });
        }
        tokio::time::sleep(shared.watch.pace.every).await;
    }
}

/// Records when something outside the runner stops or resumes the node's process.
fn note_stop(shared: &Shared, node: u32, stopped_pid: &mut Option<u32>) {
    let Some(child) = shared.cluster.child(node) else { return };
    let Some(is_stopped) = shared.cluster.is_stopped_from_outside(node) else { return };
    let record_change = |change| shared.recorder.process(&node_name(node), child.pid(), change);
    let was_stopped = *stopped_pid == Some(child.pid());
    match (was_stopped, is_stopped) {
        (false, true) => {
            *stopped_pid = Some(child.pid());
            record_change(ProcessChange::StoppedFromOutside);
        }
        (true, false) => {
            *stopped_pid = None;
            // A process that was killed while stopped has not been resumed.
            if child.is_alive() {
                record_change(ProcessChange::ContinuedFromOutside);
            }
        }
        (true, true) | (false, false) => {}
    }
}

impl Shared {
    async fn status(&self, node: u32, deadline: Duration) -> Result<NodeStatus, NotReady> {
        let status = self.cluster.status(node, self.watch.probe.as_deref(), deadline).await;
        if self.watch.probe.is_some() {
            self.cluster.requests.note(node, ProbeRequest::Status, &status);
        }
        status
    }

    /// Whether a status may be left over from an earlier process of the node.
    fn is_overheard(&self) -> bool {
        self.watch.probe.as_ref().is_none_or(|probe| probe.is_overheard())
    }

    fn record(&self, node: u32, status: &NodeStatus) {
        if self.watch.probe.is_none() {
            return;
        }
        self.recorder.status(&to_status_poll(node, monotonic_ns(), status, false));
    }

    /// Records a third-party server's status as a Raft event, with the fields that it really reports.
    fn record_event(&self, (node, boot): (u32, u64), sent_ns: u64, status: &NodeStatus) {
        let fields = &self.status_fields;
        let now_ns = monotonic_ns();
        let poll = (!fields.is_empty()).then(|| to_status_poll(node, now_ns, status, false));
        let Some(mut event) = poll.as_ref().and_then(RaftEvent::from_status) else { return };
        let reported = |field, value: u64| fields.contains(&field).then_some(value);
        event.vote = reported("vote", status.voted_for).filter(|vote| *vote != VOTE_UNKNOWN);
        // A number that is missing from the response is 0 too.
        let known = |field, value| reported(field, value).filter(|value| *value > 0);
        event.last_index = known("last_index", status.last_index);
        event.last_term = known("last_term", status.last_term);
        event.snapshot_index = known("snapshot_index", status.snapshot_index);
        let members = &status.members;
        if !members.voters.is_empty() && members.index <= status.commit {
            let ids = |nodes: &BTreeSet<u32>| nodes.iter().copied().map(u64::from).collect();
            event.voters = Some(ids(&members.voters));
            event.old_voters = (!members.outgoing.is_empty()).then(|| ids(&members.outgoing));
        }
        let process = (node.into(), boot);
        let origin = (Source::Status, 0);
        self.recorder.raft_event(EventRecord::new(process, origin, (sent_ns, now_ns), event));
    }

    fn note_leader(&self, node: u32, status: &NodeStatus) {
        if !status.is_leader() {
            return;
        }
        // Targets that do not report a term always have the same one.
        // If two nodes claim to lead, the newer claim wins.
        let view = self.view.borrow();
        let has_claimed =
            |node| view.fresh(monotonic_ns()).any(|(it, status)| it == node && status.is_leader());
        let is_other = |last: &LeaderChange| {
            let is_older_claim = has_claimed(node) && has_claimed(last.node);
            status.term > last.term
                || status.term == last.term && node != last.node && !is_older_claim
        };
        let mut leaders = self.leaders.lock().unwrap_or_else(PoisonError::into_inner);
        if leaders.last().is_none_or(is_other) {
            self.watch.leader.set(node);
            leaders.push(LeaderChange { at_ns: monotonic_ns(), node, term: status.term });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_final_hashes_all_come_from_one_source() {
        let hashes = |responded: &[u32]| {
            let status = NodeStatus { state_hash: Some("status".into()), ..NodeStatus::default() };
            let mut statuses = BTreeMap::from([(1, status.clone()), (2, status)]);
            let state = |node: &u32| (*node, StateHash { hash: "state".into(), at: 7 });
            replace_hashes(&mut statuses, responded.iter().map(state).collect());
            Vec::from_iter(statuses.into_values().map(|it| it.state_hash.unwrap_or_default()))
        };
        assert_eq!(hashes(&[1, 2]), ["state", "state"]);
        assert_eq!(hashes(&[1]), ["state", ""]);
        assert_eq!(hashes(&[]), ["status", "status"]);
    }
}
