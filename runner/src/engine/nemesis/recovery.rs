//! Decides when the cluster has recovered enough for the next fault sequence.
//!
//! Most faults cause an election or a restart, and either repairs a leader that has stopped serving
//! or replicating. A stalled cluster is therefore left alone, so that the checks can see the stall.

use whitewater_checker::internal::MILLISECOND;

use super::backend::FaultBackend;

/// A sequence waits at most this many elections for a cluster that is not known to be stalled.
const ELECTIONS_TO_SERVE: u64 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Readiness {
    Ready,
    NotYet,
    /// The cluster has had the time that it gets at the end of a run.
    Stalled,
}

/// The wait between two sequences.
#[derive(Clone, Copy, Debug)]
pub(super) struct RecoveryWait {
    /// When the last fault ended.
    healed_ns: u64,
    begun_ns: u64,
    /// The highest commit index at the beginning of the wait.
    committed: u64,
}

impl RecoveryWait {
    pub(super) fn begin(healed_ns: u64, backend: &dyn FaultBackend) -> Self {
        let committed = commits(backend).into_iter().max().unwrap_or(0);
        Self { healed_ns, begun_ns: backend.now_ns(), committed }
    }

    /// `is_faulted` says whether a fault is still active, which could explain a stall.
    pub(super) fn readiness(&self, is_faulted: bool, backend: &dyn FaultBackend) -> Readiness {
        let (timing, waited_ms) =
            (backend.timing(), (backend.now_ns() - self.begun_ns) / MILLISECOND);
        // This is `None` if the workload has no writes.
        let has_written =
            backend.acknowledged_writes().into_values().max().map(|at_ns| at_ns >= self.healed_ns);
        if !is_faulted && (has_written == Some(false) || self.has_lagging_node(backend)) {
            return if waited_ms < timing.recovers_within_ms() {
                Readiness::NotYet
            } else {
                Readiness::Stalled
            };
        }
        let has_recovered = has_written == Some(true) && self.is_led(backend);
        match has_recovered || waited_ms >= ELECTIONS_TO_SERVE * timing.election_ms {
            true => Readiness::Ready,
            false => Readiness::NotYet,
        }
    }

    /// Whether a member is still behind, although the cluster serves and the member has had half an election.
    pub(super) fn has_overdue_member(&self, backend: &dyn FaultBackend) -> bool {
        let waited_ms = (backend.now_ns() - self.begun_ns) / MILLISECOND;
        2 * waited_ms >= backend.timing().election_ms
            && backend.acknowledged_writes().into_values().any(|at_ns| at_ns >= self.healed_ns)
            && self.has_lagging_node(backend)
    }

    fn has_lagging_node(&self, backend: &dyn FaultBackend) -> bool {
        let commits = commits(backend);
        let wanted = commits.iter().max().map_or(0, |highest| self.committed.min(*highest));
        // A commit index of 0 means that the node does not report it.
        commits.iter().any(|commit| (1..wanted).contains(commit))
    }

    /// Whether a poll has confirmed the leader, if the target reports one.
    fn is_led(&self, backend: &dyn FaultBackend) -> bool {
        let view = backend.view();
        let highest = view.fresh(backend.now_ns()).map(|(_, status)| status.term).max();
        match view.leader(backend.now_ns()) {
            Some((node, term)) => view.answers[&node].0 >= self.healed_ns && Some(term) == highest,
            None => backend.leaders_since(0).is_empty(),
        }
    }
}

/// What the members' commit indexes show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    /// The leader alone may be ahead, because some servers count its election as an entry.
    CaughtUp { leader: u32 },
    /// A member has committed less than a majority has.
    Lagging,
    /// The status has no commit index.
    Unreported,
}

/// `None` unless there is a leader, and all members have answered since this time.
pub(super) fn progress_since(since_ns: u64, backend: &dyn FaultBackend) -> Option<Progress> {
    let (view, now_ns) = (backend.view(), backend.now_ns());
    let (leader, _) = view.leader(now_ns)?;
    let members = view.members(backend.nodes().into_iter(), now_ns);
    let commit = |node| view.answers.get(node).filter(|it| it.0 >= since_ns).map(|it| it.1.commit);
    let mut commits: Vec<u64> = members.iter().map(commit).collect::<Option<_>>()?;
    commits.sort_unstable();
    Some(match *commits.last()? {
        0 => Progress::Unreported,
        _ if commits[0] < commits[(commits.len() - 1) / 2] => Progress::Lagging,
        _ => Progress::CaughtUp { leader },
    })
}

/// The commit indexes of the members that answer status polls.
fn commits(backend: &dyn FaultBackend) -> Vec<u64> {
    let (view, now_ns) = (backend.view(), backend.now_ns());
    let members = view.members(backend.nodes().into_iter(), now_ns);
    view.fresh(now_ns).filter(|(node, _)| members.contains(node)).map(|(_, it)| it.commit).collect()
}
