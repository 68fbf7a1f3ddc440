//! Measures for how long running nodes gave no status.
//!
//! Many checks see a server only through its status. A build that withholds it during elections passes them, and has
//! the same bug. An election is shorter than the silences that a report shows, so this counts single polls.

use std::path::Path;

use serde::{Deserialize, Serialize};
use whitewater_checker::store::run_folder::STATUS;
use whitewater_checker::store::statistics::{State, Statistics};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Silence {
    pub(super) silent_ns: u64,
    /// The time between each node's first and last status, without its kills and pauses.
    pub(super) running_ns: u64,
}

impl Silence {
    pub(super) fn of_run(folder: &Path, statistics: &Statistics) -> Self {
        // The run's own checks have reported any line that is unreadable.
        let (polls, mut all) = (STATUS.read_leniently(folder, &mut Vec::new()), Self::default());
        for node in &statistics.nodes {
            let own = polls.iter().filter(|it| it.node == node.node && !it.is_final);
            let away =
                node.spans.iter().filter(|it| !matches!(it.state, State::Running | State::Silent));
            all.add(Self::of_node(
                &Vec::from_iter(own.map(|it| it.time_ns)),
                &Vec::from_iter(away.map(|it| (it.start_ns, it.end_ns))),
            ));
        }
        all
    }

    fn of_node(polls_ns: &[u64], away_ns: &[(u64, u64)]) -> Self {
        let mut gaps = Vec::from_iter(polls_ns.windows(2).map(|pair| {
            let away = away_ns.iter().map(|it| it.1.min(pair[1]).saturating_sub(it.0.max(pair[0])));
            pair[1].saturating_sub(pair[0]).saturating_sub(away.sum())
        }));
        gaps.sort_unstable();
        // Each target has its own interval. A restart can add up to one more.
        let usual = gaps.get(gaps.len() / 2).copied().unwrap_or(0);
        let silent_ns = gaps.iter().filter(|it| **it > 2 * usual).map(|it| it - usual).sum();
        Self { silent_ns, running_ns: gaps.iter().sum() }
    }

    pub(super) fn add(&mut self, other: Self) {
        self.silent_ns += other.silent_ns;
        self.running_ns += other.running_ns;
    }

    /// `None` if there was no status at all.
    pub(super) fn percent(self) -> Option<u64> {
        (100 * self.silent_ns).checked_div(self.running_ns)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_missed_polls_of_a_running_node_count() {
        let polls = [0, 10, 20, 70, 80, 90, 100];
        assert_eq!(Silence::of_node(&polls, &[]).percent(), Some(40));
        assert_eq!(Silence::of_node(&polls, &[(25, 65)]).percent(), Some(0));
        assert_eq!(Silence::of_node(&polls, &[(25, 45)]).percent(), Some(25));
        assert_eq!(Silence::of_node(&[7], &[]).percent(), None);
    }
}
