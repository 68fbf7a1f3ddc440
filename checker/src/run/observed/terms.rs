//! The `terms` check: a node's term never decreases, and a new leader has a new term.
//!
//! It uses status polls, so it also applies to targets without traces. A node whose term decreases
//! has lost durable state, including its vote (Raft paper, section 5.2: the current term is
//! persisted before responding). If a killed leader is replaced but no node ever reports a
//! different term, the target file must be reading the wrong value. The check is then undecided.

use std::collections::{BTreeMap, BTreeSet};

use whitewater_history::analysis::{CheckState, Finding};
use whitewater_history::internal::{
    Assessment, Heading, Problem, Remedy, Setting, grouped, seconds,
};

use crate::recording::fault::{FaultRecord, Scope};
use crate::recording::node_set::NodeSet;
use crate::recording::observation::{GroupPoll, ProcessChange, ProcessEvent, StatusPoll};
use crate::recording::target::TargetOutline;
use crate::store::run_folder::STATUS;
use crate::timeline::Timeline;

/// A persistent node's term never decreases unless Whitewater wiped it, and a new leader has a new term. After a
/// restart, term 0 counts as "still loading", and beyond the liveness bound it makes the run undecided
/// (`term-not-loaded`). Undecided if a killed leader was replaced but no node ever reported another term. Needs
/// `[status]`.
const HEADING: Heading =
    Heading::new("terms", "terms never decrease, and a new leader has a new term");

/// Checks the status polls of a target that reports its term.
pub(crate) fn terms(
    polls: Option<&[(u32, StatusPoll)]>,
    (faults, timeline): (&[FaultRecord], &Timeline),
    target: Option<&TargetOutline>,
) -> Assessment {
    let idle = |why: &str| {
        HEADING
            .not_exercised(why, "a status with the term")
            .needing(Remedy::Status)
            .advising([Setting::Status.give()])
    };
    // `None` means the bundled server, which reports its term.
    let has_term = target.is_none_or(|target| target.tells_term);
    let polls = polls.unwrap_or_default();
    if polls.is_empty() {
        return idle(&format!("no {STATUS} polls"));
    }
    if !has_term {
        return idle("the nodes do not report their term");
    }
    let is_logged = target.is_some_and(|target| target.logs_term);
    let decreases = if is_logged { Vec::new() } else { decreases(polls, timeline, target) };
    let groups = polls.iter().flat_map(|(_, poll)| poll.of_groups());
    let terms: BTreeSet<(&str, u64)> = groups.map(|(group, own)| (group, own.term)).collect();
    let lost = faults.iter().filter(|fault| is_leader_replaced(fault, polls)).count() as u64;
    let mut summary =
        format!("{} polls, {} terms", grouped(polls.len() as u64), grouped(terms.len() as u64));
    if !decreases.is_empty() {
        summary.push_str(&format!(", {} term decreases", grouped(decreases.len() as u64)));
        return HEADING.broken(summary, decreases.into_iter().map(went_back));
    }
    if terms.len() < 2 && lost > 0 {
        return HEADING.result(CheckState::Undecided, summary, vec![never_changed(lost)]);
    }
    if is_logged {
        let why = "the term is read from a log, where it may appear before it is durable";
        return HEADING
            .not_exercised(
                why,
                "a target file that reads `term` through [status.http], [status.command] or \
             [status.resp]",
            )
            .needing(Remedy::Status);
    }
    HEADING.result(CheckState::Holds, summary, Vec::new())
}

/// Names the restart before each decrease. The nearest fault is misleading if the node has crashed by itself.
pub(crate) fn with_restarts(
    mut check: Assessment,
    events: &[(u32, ProcessEvent)],
    polls: &[(u32, StatusPoll)],
) -> Assessment {
    for Problem { finding, .. } in &mut check.findings {
        let (Some(at_ns), [node]) = (finding.at_ns, &finding.nodes[..]) else { continue };
        let earlier =
            events.iter().map(|it| &it.1).filter(|it| it.node == *node && it.time_ns < at_ns);
        let exit = earlier.rev().find_map(|it| match &it.change {
            ProcessChange::Exited { how, expected, .. } => Some((it.time_ns, how, *expected)),
            _ => None,
        });
        // If the new process has reported the higher term itself, the restart is not the cause.
        let before =
            polls.iter().rfind(|(_, it)| it.node == *node && it.time_ns < at_ns && it.term > 0);
        let exit = exit.filter(|exit| before.is_none_or(|it| it.1.time_ns <= exit.0));
        if let Some((exited_ns, how, is_planned)) = exit {
            let verb = if is_planned { "been stopped" } else { "crashed" };
            let sentence = format!(
                " It had {verb} ({how}) {} earlier, and was restarted.",
                seconds(at_ns - exited_ns)
            );
            let end = finding.explanation.find(". ").map_or(finding.explanation.len(), |it| it + 1);
            finding.explanation.insert_str(end, &sentence);
        }
    }
    check
}

/// A reported term: the group, the term, the poll and its line number.
type ReportedTerm<'a> = (&'a str, u64, &'a StatusPoll, u32);

/// The pairs of consecutive polls in which a node's term decreased.
fn decreases<'a>(
    polls: &'a [(u32, StatusPoll)],
    timeline: &Timeline,
    target: Option<&TargetOutline>,
) -> Vec<[ReportedTerm<'a>; 2]> {
    let (mut last, mut found) = (BTreeMap::<_, ReportedTerm<'_>>::new(), Vec::new());
    // A node without persistence starts from scratch after a restart.
    if target.is_some_and(|target| !target.promises.persistent) {
        return found;
    }
    for (line, poll) in polls {
        for (group, own) in poll.of_groups() {
            let reported = (group, own.term, poll, *line);
            let before = last.entry((&poll.node, group)).or_insert(reported);
            if own.term < before.1 {
                let (node, since) = (NodeSet::named(&poll.node), (before.2.time_ns, poll.time_ns));
                let has_restarted = || timeline.states(since).any(|it| it.down.meets(node));
                match own.term {
                    // The runner has replaced it by an empty node with the same name.
                    _ if timeline.may_be_wiped(node, since) => {}
                    // Nobody votes or leads in term 0, and a third-party server may report it until
                    // it has loaded its state. Its next term is compared instead.
                    0 if target.is_some() && !own.leads && has_restarted() => continue,
                    _ => found.push([*before, reported]),
                }
            }
            *before = reported;
        }
    }
    found
}

/// Whether this fault killed the leader and a different node led afterwards. A restarted leader may
/// resume in its old term: openraft, for example, persists that it was elected.
fn is_leader_replaced(fault: &FaultRecord, polls: &[(u32, StatusPoll)]) -> bool {
    let is_lost =
        fault.effective && fault.leader_hit == Some(true) && fault.scope() == Scope::ProcessDown;
    let leads = |poll: &StatusPoll| poll.of_groups().any(|(_, own)| own.leads);
    let is_next = |poll: &StatusPoll| {
        fault.effective_at_ns.is_some_and(|at_ns| at_ns < poll.time_ns)
            && !fault.nodes.contains(&poll.node)
            && leads(poll)
    };
    is_lost && polls.iter().any(|(_, poll)| is_next(poll))
}

fn went_back(reported: [ReportedTerm<'_>; 2]) -> Finding {
    let [(_, before, ..), (group, after, poll, _)] = reported;
    let node = &poll.node;
    let of_group = if group.is_empty() { String::new() } else { format!(" of group {group}") };
    let line = |(_, term, poll, line): ReportedTerm<'_>| match group.is_empty() {
        true => format!("{STATUS}:{line}: {node} is {} in term {term}", poll.role),
        false => format!("{STATUS}:{line}: {node} is in term {term}{of_group}"),
    };
    let explanation = format!(
        "{node} reported term {before}{of_group}, and later term {after}. It has forgotten its \
         state in the higher term, including its vote. It can therefore vote twice, which can \
         produce two leaders in one term."
    );
    let headline = &format!("{node} went back from term {before} to term {after}{of_group}.");
    Finding {
        at_ns: Some(poll.time_ns),
        nodes: vec![node.clone()],
        evidence: reported.map(line).to_vec(),
        ..Finding::new("term-went-back", headline, explanation)
    }
}

fn never_changed(lost: u64) -> Finding {
    let explanation = format!(
        "{} leaders were killed and replaced, so the term must have increased. The value that \
         the target file reads is therefore not the Raft term, and leaders could not be checked. \
         Fix `term` in its `[status.*]` section.",
        grouped(lost)
    );
    let headline = "Leaders were replaced, but no node ever reported a new term.";
    Finding::new("term-never-changed", headline, explanation)
}

/// Keeps the polls in which a node repeats its previous term and leadership status, for each group.
///
/// A third-party server may read its role and term non-atomically while it steps down, or report a
/// term that is not yet durable. Its status therefore only counts once two consecutive polls agree.
/// The bundled server responds from one durable state, so its polls do not need this filter.
pub(crate) fn settled(polls: &[(u32, StatusPoll)]) -> Vec<(u32, StatusPoll)> {
    let mut reported: BTreeMap<(&str, &str), GroupPoll> = BTreeMap::new();
    let mut settled = Vec::new();
    for (line, poll) in polls {
        let mut repeats =
            |(group, own)| reported.insert((poll.node.as_str(), group), own) == Some(own);
        let repeated: Vec<&str> =
            poll.of_groups().filter(|it| repeats(*it)).map(|(group, _)| group).collect();
        if !repeated.is_empty() {
            let mut poll = poll.clone();
            poll.groups.retain(|group, _| repeated.contains(&group.as_str()));
            settled.push((*line, poll));
        }
    }
    settled
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recording::cluster_fact::{ClusterFact, Footprint};
    use crate::run::observed::written::fault;
    use crate::timeline::Sources;
    use whitewater_history::event::Event;

    fn terms(
        polls: Option<&[(u32, StatusPoll)]>,
        faults: &[FaultRecord],
        target: Option<&TargetOutline>,
    ) -> Assessment {
        super::terms(
            polls,
            (faults, &Timeline::new(&Sources { faults, ..Sources::default() })),
            target,
        )
    }

    fn poll(node: &str, role: &str, term: u64, groups: &[(&str, u64)]) -> (u32, StatusPoll) {
        let group = |(name, term): &(&str, u64)| {
            ((*name).to_owned(), GroupPoll { term: *term, leads: true })
        };
        let (node, role) = (node.to_owned(), role.to_owned());
        let groups = groups.iter().map(group).collect();
        (1, StatusPoll { node, role, term, groups, ..StatusPoll::default() })
    }

    fn polls(terms: &[(&str, u64)]) -> Vec<(u32, StatusPoll)> {
        let followers = terms.iter().map(|(node, term)| poll(node, "follower", *term, &[]).1);
        let at =
            |(at, poll): (u64, StatusPoll)| (at as u32 + 1, StatusPoll { time_ns: at, ..poll });
        (0..).zip(followers).map(at).collect()
    }

    fn led_by(leader: &str, mut polls: Vec<(u32, StatusPoll)>) -> Vec<(u32, StatusPoll)> {
        for (_, poll) in polls.iter_mut().filter(|(_, poll)| poll.node == leader) {
            poll.role = "leader".to_owned();
        }
        polls
    }

    fn kill_of_a_leader() -> FaultRecord {
        FaultRecord { leader_hit: Some(true), ..fault("kill", &[1], 0, Some(1)) }
    }

    #[test]
    fn a_term_that_goes_back_is_broken_and_another_nodes_lower_term_is_not() {
        let fine = polls(&[("n1", 3), ("n2", 2), ("n1", 3), ("n2", 4)]);
        assert_eq!(terms(Some(&fine), &[], None).state, CheckState::Holds);
        let back = polls(&[("n1", 3), ("n2", 3), ("n1", 2)]);
        let found = terms(Some(&back), &[], None);
        assert_eq!(found.state, CheckState::Broken);
        assert_eq!(found.findings[0].headline, "n1 went back from term 3 to term 2.");
        assert!(found.findings[0].evidence[1].contains(":3: n1 is follower in term 2"));
    }

    #[test]
    fn a_decrease_names_the_nodes_last_exit() {
        let exit = |node: &str, time_ns| {
            let change = ProcessChange::Exited {
                how: "exit code 1".into(),
                expected: false,
                last_words: Vec::new(),
            };
            (1, ProcessEvent { node: node.into(), time_ns, pid: 1, change })
        };
        let back = polls(&[("n2", 3), ("n1", 3), ("n2", 3), ("n1", 2)]);
        for (node, time_ns, is_named) in [("n1", 2, true), ("n1", 0, false), ("n2", 2, false)] {
            let found = with_restarts(terms(Some(&back), &[], None), &[exit(node, time_ns)], &back);
            assert_eq!(
                found.findings[0].explanation.contains("term 2. It had crashed (exit code 1)"),
                is_named
            );
        }
    }

    #[test]
    fn every_group_has_terms_of_its_own() {
        let of = |a: u64, b: u64| poll("n1", "follower", 0, &[("a", a), ("b", b)]);
        assert_eq!(terms(Some(&[of(7, 2), of(7, 3)]), &[], None).state, CheckState::Holds);
        let found = terms(Some(&[of(7, 2), of(8, 1)]), &[], None);
        let headline = "n1 went back from term 2 to term 1 of group b.";
        assert_eq!(found.findings[0].headline, headline);
    }

    #[test]
    fn a_logged_term_need_not_be_durable() {
        let back = polls(&[("n1", 3), ("n1", 2)]);
        let target =
            TargetOutline { tells_term: true, logs_term: true, ..TargetOutline::default() };
        assert_eq!(terms(Some(&back), &[], Some(&target)).state, CheckState::NotExercised);
        let same = led_by("n2", polls(&[("n1", 3), ("n1", 3), ("n1", 3), ("n2", 3)]));
        let found = terms(Some(&same), &[kill_of_a_leader()], Some(&target));
        assert_eq!(found.state, CheckState::Undecided, "the value is not a term");
    }

    #[test]
    fn nodes_without_persistence_or_terms_are_not_violations() {
        let back = polls(&[("n1", 3), ("n1", 2)]);
        let mut target = TargetOutline { tells_term: true, ..TargetOutline::default() };
        target.promises.persistent = false;
        assert_eq!(terms(Some(&back), &[], Some(&target)).state, CheckState::Holds);
        let silent = TargetOutline::default();
        assert_eq!(terms(Some(&back), &[], Some(&silent)).state, CheckState::NotExercised);
        assert_eq!(terms(None, &[], None).state, CheckState::NotExercised);
    }

    #[test]
    fn in_an_older_run_a_membership_fault_may_have_wiped_its_node() {
        let back = polls(&[("n1", 3), ("n2", 3), ("n1", 0)]);
        let replaced = |node: &str| {
            let scope = Some(Scope::Members);
            FaultRecord { scope, nodes: vec![node.to_owned()], ..kill_of_a_leader() }
        };
        assert_eq!(terms(Some(&back), &[replaced("n1")], None).state, CheckState::Holds);
        let over = FaultRecord { healed_at_ns: Some(0), ..replaced("n1") };
        let later = polls(&[("n2", 3), ("n1", 3), ("n1", 2)]);
        assert_eq!(terms(Some(&later), &[over], None).state, CheckState::Broken);
        assert_eq!(terms(Some(&back), &[replaced("n2")], None).state, CheckState::Broken);
        assert_eq!(terms(Some(&back), &[kill_of_a_leader()], None).state, CheckState::Broken);
    }

    #[test]
    fn only_a_recorded_wipe_lets_a_node_restart_its_terms() {
        let back = polls(&[("n1", 3), ("n2", 3), ("n1", 1)]);
        let removal = [FaultRecord { scope: Some(Scope::Members), ..kill_of_a_leader() }];
        let state = |wiped: &str, at_ns| {
            let footprint = Footprint { changing: NodeSet::named("n1"), ..Footprint::default() };
            let wipe = ClusterFact::Wiped { nodes: NodeSet::named(wiped) }.event();
            let facts = [
                ClusterFact::Footprint { fault: 1, footprint }.event(),
                Event { time_ns: at_ns, ..wipe },
            ];
            let sources =
                Sources { nemesis: facts.iter().collect(), faults: &removal, ..Sources::default() };
            super::terms(Some(&back), (&removal, &Timeline::new(&sources)), None).state
        };
        assert_eq!(state("n1", 1), CheckState::Holds);
        assert_eq!([state("n2", 1), state("n1", 3)], [CheckState::Broken; 2]);
    }

    #[test]
    fn term_0_after_a_restart_is_passed_over_and_the_next_term_is_compared() {
        let target = TargetOutline { tells_term: true, ..TargetOutline::default() };
        let state = |next_term, restarted: &str, target| {
            let change = ProcessChange::Exited {
                how: "signal 9".into(),
                expected: true,
                last_words: Vec::new(),
            };
            let exit = ProcessEvent { node: restarted.into(), time_ns: 0, pid: 1, change };
            let timeline = Timeline::new(&Sources { processes: vec![&exit], ..Sources::default() });
            let all = polls(&[("n1", 3), ("n1", 0), ("n1", next_term)]);
            super::terms(Some(&all), (&[], &timeline), target).state
        };
        assert_eq!(state(3, "n1", Some(&target)), CheckState::Holds);
        assert_eq!(state(2, "n1", Some(&target)), CheckState::Broken);
        assert_eq!(state(3, "n2", Some(&target)), CheckState::Broken);
        assert_eq!(state(3, "n1", None), CheckState::Broken, "the bundled server loads first");
    }

    #[test]
    fn a_term_that_never_changes_across_leaders_is_undecided() {
        let same = polls(&[("n1", 3), ("n2", 3), ("n2", 3), ("n1", 3), ("n2", 3)]);
        let succeeded = led_by("n2", same.clone());
        assert_eq!(terms(Some(&succeeded), &[], None).state, CheckState::Holds);
        let found = terms(Some(&succeeded), &[kill_of_a_leader()], None);
        assert_eq!(found.state, CheckState::Undecided);
        let came_back = led_by("n1", same);
        assert_eq!(terms(Some(&came_back), &[kill_of_a_leader()], None).state, CheckState::Holds);
        let later = polls(&[("n1", 3), ("n2", 4)]);
        assert_eq!(terms(Some(&later), &[kill_of_a_leader()], None).state, CheckState::Holds);
    }

    #[test]
    fn a_single_poll_is_not_trusted() {
        let torn = [
            poll("n1", "leader", 1, &[]),
            poll("n1", "leader", 1, &[]),
            // The role was read before the node stepped down, and the term afterwards.
            poll("n1", "leader", 2, &[]),
            poll("n2", "leader", 2, &[]),
            poll("n1", "follower", 2, &[]),
            poll("n2", "leader", 2, &[]),
        ];
        let kept: Vec<(String, u64)> =
            settled(&torn).into_iter().map(|(_, it)| (it.node, it.term)).collect();
        assert_eq!(kept, [("n1".to_owned(), 1), ("n2".to_owned(), 2)]);
    }

    #[test]
    fn each_group_is_confirmed_separately() {
        let polls =
            [poll("n1", "", 0, &[("a", 1), ("b", 1)]), poll("n1", "", 0, &[("a", 2), ("b", 1)])];
        let settled = settled(&polls);
        let groups: Vec<&String> = settled.iter().flat_map(|(_, it)| it.groups.keys()).collect();
        assert_eq!(groups, ["b"]);
    }
}
