//! Says how far the cluster has recovered from its last fault.

use whitewater_checker::internal::timeline::{Goal, Lag, reached_by_majority};

use super::backend::FaultBackend;
use crate::cluster::ProcessState;

/// A write must succeed, and every member must come as far as the cluster was when this goal was set.
#[derive(Clone, Copy, Debug)]
pub struct RecoveryGoal {
    /// When the last fault ended.
    healed_ns: u64,
    pub(super) begun_ns: u64,
    goal: Goal,
}

impl RecoveryGoal {
    pub fn new(healed_ns: u64, backend: &dyn FaultBackend) -> Self {
        let begun_ns = backend.now_ns();
        let goal = backend.view().progress(begun_ns);
        let goal = if backend.has_clients() { goal } else { goal.without_writes() };
        Self { healed_ns, begun_ns, goal }
    }

    pub fn is_reached(&self, backend: &dyn FaultBackend) -> bool {
        self.is_served(backend) && self.lagging(backend).next().is_none()
    }

    /// Whether a write has succeeded, and the leader is known.
    pub(super) fn is_served(&self, backend: &dyn FaultBackend) -> bool {
        self.has_written(backend) == Some(true) && self.is_led(backend)
    }

    /// Whether writes or reads fail, or a member is behind or silent.
    pub(super) fn is_stuck(&self, backend: &dyn FaultBackend) -> bool {
        // A node that has crashed for good is reported anyway, and must not end the faults.
        let is_stuck = |(node, lag): (u32, Lag)| {
            lag.is_behind()
                || lag == Lag::Silent
                    && matches!(backend.process(node), ProcessState::Runs(_))
                    && backend.failure(node).is_none()
        };
        self.has_written(backend) == Some(false)
            || backend.are_reads_failing()
            || self.lagging(backend).any(is_stuck)
    }

    pub(super) fn lacks_only_catch_up(&self, backend: &dyn FaultBackend) -> bool {
        self.has_written(backend) == Some(true) && self.lagging(backend).any(|it| it.1.is_behind())
    }

    /// `None` if the workload has no writes.
    fn has_written(&self, backend: &dyn FaultBackend) -> Option<bool> {
        backend.acknowledged_writes().into_values().max().map(|at_ns| at_ns >= self.healed_ns)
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
    // The fault that ended at `since_ns` may have been a restart.
    let may_have_forgotten = backend.acknowledged_writes().values().all(|at_ns| *at_ns < since_ns);
    let goal =
        Goal { commit: reached_by_majority(commits), may_have_forgotten, ..view.progress(now_ns) };
    Some(match view.lagging(&members, goal, now_ns).iter().any(|(_, lag)| lag.is_behind()) {
        true => Progress::Lagging,
        false => Progress::CaughtUp { leader },
    })
}
