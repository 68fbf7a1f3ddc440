//! Finds a node that won an election while a partition kept it from a majority. Status polls are enough for that.
//!
//! If a node's term has risen during the partition, it asked for that term's votes during the partition too. Without a polled
//! term, the votes may be older. A run without clients, which has no other way to see this bug, is then undecided.

use std::collections::BTreeSet;

use whitewater_history::analysis::{CheckState, Finding};
use whitewater_history::internal::{Assessment, Problem};

use super::Observed;
use crate::recording::fault::Scope;
use crate::recording::legacy::fault_words;
use crate::recording::observation::StatusPoll;
use crate::recording::starvation::Starvation;
use crate::recording::stored_fault::StoredFault;
use crate::store::run_folder::STATUS;

/// Adds such elections to the check `election-quorum`, which otherwise needs the votes as events.
pub(crate) fn review_quorum(observed: &Observed, checks: &mut [Assessment]) {
    // A log may not show the term of a campaign that began earlier, and a change of members changes the quorum.
    let is_polled = observed.target.as_ref().is_none_or(|it| it.tells_term && !it.logs_term);
    let changes = observed.faults.iter().filter(|it| it.scope() == Scope::Members);
    let changed_ns = changes.filter_map(|it| it.started_at_ns).min().unwrap_or(u64::MAX);
    let is_usable = |it: &&StoredFault| {
        it.silenced
            && it.healed_at_ns < Some(changed_ns)
            && (is_polled || observed.is_without_clients && is_clear_cut(observed, it))
    };
    let mut partitions = observed.stored_faults.iter().filter(is_usable);
    let Some(finding) = partitions.find_map(|it| elected_during(observed, it, is_polled)) else {
        return;
    };
    let state = if is_polled { CheckState::Broken } else { CheckState::Undecided };
    for check in checks
        .iter_mut()
        .filter(|it| it.name == "election-quorum" && it.state != CheckState::Broken)
    {
        (check.state, check.exercise) = (state, None);
        check.summary = "a node in a minority became leader".to_owned();
        *check = check.clone().with([Problem::new(state, finding.clone())]);
    }
}

/// Whether a partition hit a cluster with a leader and no other fault. An election is then unlikely to have been in progress.
fn is_clear_cut(observed: &Observed, fault: &StoredFault) -> bool {
    let (Some(from_ns), Some(to_ns)) = (fault.effective_at_ns, fault.healed_at_ns) else {
        return false;
    };
    let overlaps = |it: &StoredFault| {
        it.id != fault.id
            && it.injected_at_ns().is_some_and(|at| at < to_ns)
            && it.healed_at_ns.is_none_or(|at| at > from_ns)
    };
    let mut seen = BTreeSet::new();
    let polls = observed.status.iter().flatten().map(|it| &it.1);
    let mut first =
        polls.filter(|it| (from_ns..to_ns).contains(&it.time_ns) && seen.insert(&it.node));
    !observed.stored_faults.iter().any(overlaps) && first.any(|it| it.role == "leader")
}

fn elected_during(observed: &Observed, fault: &StoredFault, is_polled: bool) -> Option<Finding> {
    let span = (fault.effective_at_ns?, fault.healed_at_ns?);
    // The end of a partition is recorded a moment late, and a stall could stretch that moment.
    if Starvation::from_history(observed.history()).describe(span).is_some() {
        return None;
    }
    let all = observed.status.as_deref()?;
    let nodes = BTreeSet::from_iter(observed.processes.iter().flatten().map(|it| &it.1.node));
    nodes.iter().find_map(|node| {
        let is_inside = fault.nodes.contains(node);
        let side = nodes.iter().filter(|it| fault.nodes.contains(it) == is_inside).count();
        let is_own = |it: &&(u32, StatusPoll)| {
            it.1.node == **node && it.1.groups.is_empty() && (span.0..span.1).contains(&it.1.time_ns)
        };
        // The first poll may have been answered before the partition.
        let own = Vec::from_iter(all.iter().filter(is_own).skip(1));
        let (first_line, first) = own.first().filter(|_| 2 * side <= nodes.len())?;
        let leads = |it: &StatusPoll| {
            it.role == "leader" && (it.term > first.term || !is_polled && first.role != "leader")
        };
        // As everywhere, a role counts once two polls agree.
        let (line, won) = own.windows(2).find(|it| leads(&it[0].1) && leads(&it[1].1))?[0];
        let (headline, outcome) = match is_polled {
            true => (
                "A node became leader without a majority.",
                format!("It was in term {} then, and became leader of term {} before the partition ended.", first.term, won.term),
            ),
            false => (
                "A node seems to have become leader without a majority.",
                "It became leader before the partition ended. Only a polled term could prove that its votes were not older.".into(),
            ),
        };
        let explanation = format!(
            "During {}, {node} could exchange messages with at most {} of the other {} nodes. {outcome} Check how \
             votes are counted.",
            fault_words(fault),
            side - 1,
            nodes.len() - 1,
        );
        Some(Finding {
            at_ns: Some(won.time_ns),
            nodes: vec![(*node).clone()],
            evidence: vec![
                format!("{STATUS}:{first_line}: {node} is {} in term {}", first.role, first.term),
                format!("{STATUS}:{line}: {node} is leader in term {}", won.term),
            ],
            ..Finding::new(if is_polled { "elected-by-minority" } else { "minority-suspected" }, headline, explanation)
        })
    })
}

#[cfg(test)]
mod tests {
    use super::super::written::{S, fault, five};
    use super::*;

    #[test]
    fn without_a_polled_term_a_win_is_suspected_only_after_a_clear_cut() {
        let is_suspected = |had_leader: bool, other_until_s: u64| {
            let poll = |node: &str, second: u64, leads: bool| {
                let role = if leads { "leader" } else { "follower" }.into();
                (
                    1,
                    StatusPoll {
                        node: node.into(),
                        time_ns: second * S,
                        role,
                        ..StatusPoll::default()
                    },
                )
            };
            let polls =
                (0..30).flat_map(|at| [poll("n1", at, at >= 15), poll("n5", at, had_leader)]);
            let cut: StoredFault = fault("partition", &[1, 2], 10, Some(20)).into();
            let mut other = fault("pause", &[1], 5, Some(other_until_s));
            other.id = cut.id + 1;
            let observed = Observed {
                status: Some(polls.collect()),
                processes: Some(five()),
                stored_faults: vec![other.into(), cut.clone()],
                ..Observed::default()
            };
            is_clear_cut(&observed, &cut) && elected_during(&observed, &cut, false).is_some()
        };
        assert!(is_suspected(true, 8) && !is_suspected(false, 8) && !is_suspected(true, 14));
    }

    #[test]
    fn only_a_new_term_on_the_smaller_side_proves_it() {
        let is_found = |cut: &[u64], elected_s: u64, campaigns_s: u64| {
            let poll = |second: u64| {
                let role = if second >= elected_s { "leader" } else { "candidate" }.into();
                let term = 1 + u64::from(second >= campaigns_s);
                (
                    1,
                    StatusPoll {
                        node: "n1".into(),
                        time_ns: second * S,
                        role,
                        term,
                        ..StatusPoll::default()
                    },
                )
            };
            let observed = Observed {
                status: Some((0..30).map(poll).collect()),
                processes: Some(five()),
                ..Observed::default()
            };
            elected_during(&observed, &fault("partition", cut, 10, Some(20)).into(), true).is_some()
        };
        assert!(is_found(&[1, 2], 15, 14) && is_found(&[2, 3, 4], 15, 14));
        assert!(!is_found(&[1, 2, 3], 15, 14) && !is_found(&[2, 3], 15, 14));
        // Its votes may have been under way, or have come after the heal.
        assert!(!is_found(&[1], 15, 9) && !is_found(&[1], 15, 11) && !is_found(&[1], 19, 14));
    }
}
