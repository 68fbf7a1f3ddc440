//! Finds a node that won an election while a partition kept it from a majority. Status polls are enough for that.
//!
//! If a node's term has risen during the partition, it asked for that term's votes during the partition too.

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
    let has_fixed_members = observed.faults.iter().all(|it| it.scope() != Scope::Members);
    let partitions =
        observed.stored_faults.iter().filter(|it| it.silenced && is_polled && has_fixed_members);
    let Some(finding) = partitions.into_iter().find_map(|it| elected_during(observed, it)) else {
        return;
    };
    for check in checks
        .iter_mut()
        .filter(|it| it.name == "election-quorum" && it.state != CheckState::Broken)
    {
        (check.state, check.exercise) = (CheckState::Broken, None);
        check.summary = "a minority elected a leader".to_owned();
        *check = check.clone().with([Problem::new(CheckState::Broken, finding.clone())]);
    }
}

fn elected_during(observed: &Observed, fault: &StoredFault) -> Option<Finding> {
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
        let leads = |it: &StatusPoll| it.role == "leader" && it.term > first.term;
        // As everywhere, a role counts once two polls agree.
        let (line, won) = own.windows(2).find(|it| leads(&it[0].1) && leads(&it[1].1))?[0];
        let explanation = format!(
            "During {}, {node} could exchange messages with at most {} of the other {} nodes. It was in term {} then, \
             and became leader of term {} before the partition ended. Check how votes are counted.",
            fault_words(fault),
            side - 1,
            nodes.len() - 1,
            first.term,
            won.term,
        );
        Some(Finding {
            at_ns: Some(won.time_ns),
            nodes: vec![(*node).clone()],
            evidence: vec![
                format!("{STATUS}:{first_line}: {node} is {} in term {}", first.role, first.term),
                format!("{STATUS}:{line}: {node} is leader in term {}", won.term),
            ],
            ..Finding::new("elected-by-minority", "A node became leader without a majority.", explanation)
        })
    })
}

#[cfg(test)]
mod tests {
    use super::super::written::{S, fault, five};
    use super::*;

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
            elected_during(&observed, &fault("partition", cut, 10, Some(20)).into()).is_some()
        };
        assert!(is_found(&[1, 2], 15, 14) && is_found(&[2, 3, 4], 15, 14));
        assert!(!is_found(&[1, 2, 3], 15, 14) && !is_found(&[2, 3], 15, 14));
        // Its votes may have been under way, or have come after the heal.
        assert!(!is_found(&[1], 15, 9) && !is_found(&[1], 15, 11) && !is_found(&[1], 19, 14));
    }
}
