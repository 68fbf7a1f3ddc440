//! Decides when the cluster has recovered enough for the next fault sequence.
//!
//! Most faults cause an election or a restart, and either repairs a leader that has stopped serving
//! or replicating. A stalled cluster is therefore left alone, so that the checks can see the stall.

use whitewater_checker::internal::MILLISECOND;
use whitewater_checker::internal::timeline::{Goal, Lag, reached_by_majority};

use super::backend::FaultBackend;
use crate::cluster::ProcessState;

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
pub struct RecoveryWait {
    /// When the last fault ended.
    healed_ns: u64,
    begun_ns: u64,
    /// How far the cluster had come at the beginning of the wait.
    goal: Goal,
}

impl RecoveryWait {
    pub fn begin(healed_ns: u64, backend: &dyn FaultBackend) -> Self {
        let begun_ns = backend.now_ns();
        let goal = backend.view().progress(begun_ns);
        Self {
            healed_ns,
            begun_ns,
            goal: if backend.has_clients() { goal } else { goal.without_writes() },
        }
    }

    /// `is_faulted` says whether a fault is still active, which could explain a stall.
    pub(super) fn readiness(&self, is_faulted: bool, backend: &dyn FaultBackend) -> Readiness {
        let (timing, waited_ms) =
            (backend.timing(), (backend.now_ns() - self.begun_ns) / MILLISECOND);
        // This is `None` if the workload has no writes.
        let has_written =
            backend.acknowledged_writes().into_values().max().map(|at_ns| at_ns >= self.healed_ns);
        // A node that has crashed for good is reported anyway, and must not end the faults.
        let is_stuck = |(node, lag): (u32, Lag)| {
            lag.is_behind()
                || lag == Lag::Silent
                    && matches!(backend.process(node), ProcessState::Runs(_))
                    && backend.failure(node).is_none()
        };
        if !is_faulted && (has_written == Some(false) || self.lagging(backend).any(is_stuck)) {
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

    /// Whether a write has succeeded, and every member runs and has caught up. Unlike [`Self::readiness`], it has no time limit.
    pub fn is_over(&self, backend: &dyn FaultBackend) -> bool {
        backend.acknowledged_writes().into_values().any(|at_ns| at_ns >= self.healed_ns)
            && self.is_led(backend)
            && self.lagging(backend).next().is_none()
    }

    /// Whether a member is still behind, although the cluster serves and the member has had half an election.
    pub(super) fn has_overdue_member(&self, backend: &dyn FaultBackend) -> bool {
        let waited_ms = (backend.now_ns() - self.begun_ns) / MILLISECOND;
        2 * waited_ms >= backend.timing().election_ms
            && backend.acknowledged_writes().into_values().any(|at_ns| at_ns >= self.healed_ns)
            && self.lagging(backend).any(|(_, lag)| lag.is_behind())
    }

    fn lagging(&self, backend: &dyn FaultBackend) -> impl Iterator<Item = (u32, Lag)> {
        backend.view().lagging(&backend.nodes(), self.goal, backend.now_ns()).into_iter()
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
    /// A member is behind a majority.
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
    let commits: Vec<u64> = members.iter().map(commit).collect::<Option<_>>()?;
    if *commits.iter().max()? == 0 {
        return Some(Progress::Unreported);
    }
    let goal = Goal { commit: reached_by_majority(commits), ..view.progress(now_ns) };
    Some(match view.lagging(&members, goal, now_ns).iter().any(|(_, lag)| lag.is_behind()) {
        true => Progress::Lagging,
        false => Progress::CaughtUp { leader },
    })
}
