//! The `final-state` check: once the cluster is idle, all nodes have the same state.
//!
//! The state hashes of nodes at the same applied index are compared. If a node does not respond or
//! lags behind, it cannot be compared and the check is undecided. Earlier polls are compared too,
//! because a snapshot may have overwritten a difference since.
//!
//! A follower that stops making progress for no reason is a violation. All of the following must
//! hold for longer than the bound for electing a leader: the follower knew the same leader, that
//! leader kept leading and had committed more, both responded to every poll, and the follower
//! applied nothing. Unlucky elections cannot cause this. An overloaded host leaves gaps in the
//! polls, and those intervals are ignored.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use whitewater_history::analysis::{CheckState, Finding};
use whitewater_history::internal::SharedSort;
use whitewater_history::internal::{Assessment, Heading, Remedy};

use super::stuck::last_write_ns;
use super::{Observed, began_ns};
use crate::recording::node_set::{NodeSet, number};
use crate::recording::observation::StatusPoll;
use crate::store::run_folder::STATUS;

/// All nodes end with the same state. Needs a state hash or a `read_local` request.
const HEADING: Heading = Heading::new("final-state", "all nodes end in the same state");

/// A longer gap between two poll responses suggests that the node was starved of CPU.
const GAP_NS: u64 = 1_000_000_000;
const LAGGING_ADVICE: &str = "Check the server logs. If a node needs longer to restart or catch up, \
                              raise the target's `[times] restart`.";

/// The time bound for a follower to make progress once the cluster is idle.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CatchingUp {
    /// The time since which the cluster is idle and the host has not stalled.
    pub(crate) since_ns: u64,
    /// A lagging follower must apply something within this time.
    pub(crate) within_ms: u64,
    /// The nodes that need not, because they may not be members, a fault was not healed, or they have every entry.
    pub(crate) exempt: NodeSet,
}

impl CatchingUp {
    /// `None` if the run did not get that far, or has no bounds.
    pub(super) fn of(observed: &Observed) -> Option<CatchingUp> {
        let (quiesce_ns, timeline) =
            (began_ns(observed.history()?, "quiesce")?, observed.timeline());
        let state = timeline.state_at(quiesce_ns);
        Some(CatchingUp {
            since_ns: quiesce_ns.max(timeline.starvation.over_ns()),
            within_ms: observed.bounds?.leader_within_ms?,
            exempt: state.doubtful_voters() | state.impaired() | only_lack_last_commit(observed),
        })
    }
}

/// The followers that end with every committed entry, and only have not learned that the last write is committed.
/// Some leaders send their commit index only together with entries.
fn only_lack_last_commit(observed: &Observed) -> NodeSet {
    let polls = || observed.status.iter().flatten().map(|(_, poll)| poll);
    let commit_before =
        |at_ns| polls().filter(|it| it.time_ns < at_ns).map(|it| it.commit).max().unwrap_or(0);
    let written_ns = observed.history().map_or(0, |it| last_write_ns(it, u64::MAX));
    let (announced, committed) = (commit_before(written_ns), commit_before(u64::MAX));
    let followers = polls()
        .filter(|it| it.is_final && it.role != "leader" && it.applied >= it.commit.max(announced));
    let has_all = |poll: &StatusPoll| {
        number(&poll.node)
            .filter(|it| observed.poll_details.at(*it, poll.time_ns).last_index >= committed)
    };
    followers.filter_map(has_all).collect()
}

/// Checks the final polls in `status.jsonl`. `polls` is `None` if the file is missing. `nodes` are
/// all known nodes. `readers` are the nodes that served a final read and so are up to date. They
/// are the ones compared if the target reports no applied index.
pub(crate) fn final_state(
    polls: Option<&[(u32, StatusPoll)]>,
    nodes: &BTreeSet<String>,
    readers: &BTreeSet<String>,
    bound: Option<CatchingUp>,
) -> Assessment {
    let Some(polls) = polls else {
        return HEADING
            .not_exercised(&format!("no {STATUS}"), "whitewater run, which polls the nodes");
    };
    if polls.is_empty() {
        let exercise = "a target file with [status.*] and [state.*] sections";
        return HEADING
            .not_exercised("no node reported its status", exercise)
            .needing(Remedy::State);
    }
    let mut last: BTreeMap<&str, &(u32, StatusPoll)> = BTreeMap::new();
    for poll in polls.iter().filter(|(_, poll)| poll.is_final) {
        last.insert(&poll.1.node, poll);
    }
    if last.is_empty() {
        if let Some(difference) = differed_before(polls) {
            let summary = "the status polls during the run were compared".to_owned();
            return HEADING.result(CheckState::Broken, summary, vec![difference]);
        }
        return HEADING.not_exercised(
            "the run did not reach its final status poll",
            "a run that is not interrupted before its quiesce phase",
        );
    }
    let mut by_applied: BTreeMap<u64, Vec<&(u32, StatusPoll)>> = BTreeMap::new();
    let is_compared = |poll: &StatusPoll| poll.applied > 0 || readers.contains(&poll.node);
    for poll in last.values().filter(|(_, poll)| is_compared(poll)) {
        by_applied.entry(poll.1.applied).or_default().push(poll);
    }
    let mut differences: Vec<Finding> =
        by_applied.values().flat_map(|polls| differs(polls)).collect();
    if differences.is_empty() {
        differences.extend(differed_before(polls).map(|mut finding| {
            finding.explanation += " The difference was no longer visible at the end of the run.";
            finding
        }));
    }
    if let Some(bound) = bound {
        differences.extend(last.values().filter_map(|poll| stuck(polls, &poll.1, &bound)));
    }
    let summary = summary(&last, &by_applied);
    let check = HEADING.result(CheckState::Broken, summary, differences);
    if last.values().all(|(_, poll)| poll.state_hash.is_none() && poll.chain.is_none()) {
        if check.state == CheckState::Broken {
            return check;
        }
        return HEADING
            .not_exercised(
                "the target reports no state hash",
                "a [state.*] section or a `read_local` request",
            )
            .needing(Remedy::State);
    }
    let unread = last.values().filter(|(_, poll)| !is_compared(poll));
    let unread = unread.map(|(_, poll)| poll.node.clone()).collect();
    let mut findings = not_compared(&last, &by_applied, nodes);
    let headline = "Not every node served a read at the end.";
    findings.extend(left_out(
        unread,
        headline,
        "served no final read and may lag behind the others",
    ));
    check.with_undecided(findings)
}

/// The nodes with a final poll, if they all report the same state, and otherwise none. Without
/// current reads, that is the only evidence that a node without an applied index is up to date.
pub(crate) fn nodes_if_equal(polls: &[(u32, StatusPoll)]) -> BTreeSet<String> {
    let finals = polls.iter().map(|(_, poll)| poll).filter(|poll| poll.is_final);
    let last: BTreeMap<&String, _> =
        finals.map(|poll| (&poll.node, (&poll.state_hash, &poll.chain))).collect();
    let is_equal = last.values().all(|state| Some(state) == last.values().next());
    last.keys().filter(|_| is_equal).map(|node| (*node).clone()).collect()
}

/// Compares nodes at the same applied index with the state that most of them have.
fn differs(polls: &[&(u32, StatusPoll)]) -> Vec<Finding> {
    let with_hash = || polls.iter().filter(|(_, it)| it.chain.is_some() || it.state_hash.is_some());
    let agreeing = |one| -> Vec<&str> {
        with_hash()
            .filter(|other| diverged(one, other, true).is_none())
            .map(|it| it.1.node.as_str())
            .collect()
    };
    let Some(usual) = with_hash().rev().max_by_key(|it| agreeing(it).len()) else {
        return Vec::new();
    };
    let most = agreeing(usual);
    let finding = |odd: &&(u32, StatusPoll)| {
        let mut finding = diverged(usual, odd, true)?;
        if 2 * most.len() > with_hash().count() {
            finding.headline = "A node ended in another state than the majority.".to_owned();
            finding.explanation.insert_str(
                0,
                &format!("{} differs from {}, which agree. ", odd.1.node, most.join(", ")),
            );
            // Reports look for the cause on the first node.
            finding.nodes.reverse();
        }
        Some(finding)
    };
    with_hash().filter_map(finding).collect()
}

/// The finding for two nodes at the same applied index whose log hashes or state hashes differ.
fn diverged(
    first: &(u32, StatusPoll),
    second: &(u32, StatusPoll),
    is_final: bool,
) -> Option<Finding> {
    let (own, other) = (&first.1, &second.1);
    let differ = |hashes: &str, own: &Option<String>, other: &Option<String>| {
        let (own, other) = own.as_ref().zip(other.as_ref()).filter(|(own, other)| own != other)?;
        Some(format!("{hashes} {own} and {other}"))
    };
    let hashes = differ("logs with chain hashes", &own.chain, &other.chain)
        .or_else(|| differ("states with hashes", &own.state_hash, &other.state_hash))?;
    let states = format!("{} and {} had {hashes}.", own.node, other.node);
    let explanation = match (is_final, own.applied) {
        // A server may report a hash without an applied index.
        (true, 0) => format!("At the end, {states}"),
        (true, index) => format!("At the end, having applied index {index}, {states}"),
        (false, index) => format!("Having applied index {index}, {states}"),
    };
    let headline = match is_final {
        true => "Two nodes ended in different states.",
        false => "Two nodes had different states at the same applied index.",
    };
    Some(Finding {
        at_ns: Some(other.time_ns),
        nodes: vec![own.node.clone(), other.node.clone()],
        evidence: vec![evidence(first), evidence(second)],
        ..Finding::new("states-diverge", headline, explanation)
    })
}

/// The first difference between two nodes at the same applied index in any poll. Only state hashes
/// are compared, because a node that has installed a snapshot does not know its chain hash
/// immediately.
///
/// A final poll has the hash of the state request, if there is one. That may be another function than the status's, so it is
/// never compared with an earlier poll.
fn differed_before(polls: &[(u32, StatusPoll)]) -> Option<Finding> {
    let mut first: HashMap<(u64, bool), &(u32, StatusPoll)> = HashMap::new();
    let has_hash = |poll: &StatusPoll| poll.applied > 0 && poll.state_hash.is_some();
    polls.iter().filter(|(_, poll)| has_hash(poll)).find_map(|poll| {
        let earlier = *first.entry((poll.1.applied, poll.1.is_final)).or_insert(poll);
        if earlier.1.node == poll.1.node || earlier.1.state_hash == poll.1.state_hash {
            return None;
        }
        let state =
            |(line, poll): &(u32, StatusPoll)| (*line, StatusPoll { chain: None, ..poll.clone() });
        diverged(&state(earlier), &state(poll), false)
    })
}

fn evidence((line, poll): &(u32, StatusPoll)) -> String {
    let text = serde_json::to_string(poll).unwrap_or_default();
    format!("{STATUS}:{line}: {text}")
}

/// The followers that this check reports as having made no progress.
pub(super) fn stuck_followers(observed: &Observed) -> NodeSet {
    let (Some(polls), Some(bound)) = (&observed.status, CatchingUp::of(observed)) else {
        return NodeSet::EMPTY;
    };
    let finals = polls.iter().map(|(_, poll)| poll).filter(|poll| poll.is_final);
    finals
        .filter(|it| stuck(polls, it, &bound).is_some())
        .map(|it| NodeSet::named(&it.node))
        .collect()
}

/// The finding for a follower that made no progress. `end` is its final poll.
fn stuck(polls: &[(u32, StatusPoll)], end: &StatusPoll, bound: &CatchingUp) -> Option<Finding> {
    let leader = end.leader.as_ref().filter(|leader| **leader != end.node)?;
    if bound.exempt.meets(NodeSet::named(leader) | NodeSet::named(&end.node)) {
        return None;
    }
    // The target may not report an applied index at all.
    polls.iter().find(|(_, poll)| poll.applied > 0 && !poll.is_final)?;
    let stayed = tail(polls, &end.node, bound.since_ns, |poll| {
        let same = (poll.term, &poll.leader, poll.applied) == (end.term, &end.leader, end.applied);
        same && poll.role == "follower"
    });
    let led = tail(polls, leader, bound.since_ns, |poll| {
        // Some state machines never see no-ops, so that even the leader stays below its commit index.
        let is_level = (poll.commit, poll.applied) == (end.commit, end.applied);
        poll.role == "leader" && poll.term == end.term && poll.commit > end.applied && !is_level
    });
    let (first, first_led) = (stayed.first()?, led.first()?);
    let from_ns = first.1.time_ns.max(first_led.1.time_ns);
    let to_ns = end.time_ns.min(led.last()?.1.time_ns);
    let stayed_ms = to_ns.saturating_sub(from_ns) / 1_000_000;
    if stayed_ms < bound.within_ms {
        return None;
    }
    let explanation = format!(
        "At the end {} followed {leader} in term {} and stayed at applied index {} for {:.1} s, \
         while {leader} had committed up to {}. No fault was active, and both nodes responded to \
         every poll. Even an election must finish within {:.1} s, and none was needed.",
        end.node,
        end.term,
        end.applied,
        stayed_ms as f64 / 1e3,
        first_led.1.commit,
        bound.within_ms as f64 / 1e3,
    );
    let headline = "A follower never caught up, although no fault was active.";
    Some(Finding {
        at_ns: Some(end.time_ns),
        // Reports take the first node for the one that failed.
        nodes: vec![end.node.clone(), leader.clone()],
        evidence: [first_led, first, stayed.last()?].map(|poll| evidence(poll)).to_vec(),
        ..Finding::new("never-caught-up", headline, explanation)
    })
}

/// The longest gap-free suffix of a node's polls in which `holds` is true.
fn tail<'a>(
    polls: &'a [(u32, StatusPoll)],
    node: &str,
    since_ns: u64,
    holds: impl Fn(&StatusPoll) -> bool,
) -> Vec<&'a (u32, StatusPoll)> {
    let mut own: Vec<&(u32, StatusPoll)> =
        polls.iter().filter(|(_, poll)| poll.node == node && poll.time_ns >= since_ns).collect();
    own.order_by_key(|(_, poll)| poll.time_ns);
    let broken = own.iter().rposition(|(_, poll)| !holds(poll)).map_or(0, |at| at + 1);
    let is_gap = |two: &[&(u32, StatusPoll)]| two[1].1.time_ns - two[0].1.time_ns > GAP_NS;
    let gap = own.windows(2).rposition(is_gap).map_or(0, |at| at + 1);
    own.split_off(broken.max(gap))
}

/// The undecided finding for nodes that could not be compared, if there are any.
fn left_out(nodes: Vec<String>, headline: &str, why: &str) -> Option<Finding> {
    let explanation = format!("{} {why}. {LAGGING_ADVICE}", nodes.join(", "));
    let finding = Finding::new("not-compared", headline, explanation);
    (!nodes.is_empty()).then_some(Finding { nodes, ..finding })
}

/// The findings for nodes that did not respond, reported no hash or lagged behind.
fn not_compared(
    last: &BTreeMap<&str, &(u32, StatusPoll)>,
    by_applied: &BTreeMap<u64, Vec<&(u32, StatusPoll)>>,
    nodes: &BTreeSet<String>,
) -> Vec<Finding> {
    let silent = nodes.iter().filter(|node| !last.contains_key(node.as_str())).cloned().collect();
    let is_mute = |poll: &StatusPoll| poll.state_hash.is_none() && poll.chain.is_none();
    let mute =
        last.values().filter(|poll| is_mute(&poll.1)).map(|poll| poll.1.node.clone()).collect();
    let mut findings = Vec::new();
    let headline = "Not every node responded at the end.";
    findings.extend(left_out(silent, headline, "did not respond to the final status poll"));
    let headline = "Not every node reported its state at the end.";
    findings.extend(left_out(mute, headline, "reported no state hash"));
    if by_applied.len() > 1 {
        let applied: Vec<String> =
            last.values().map(|(_, poll)| format!("{} {}", poll.node, poll.applied)).collect();
        let explanation = format!(
            "Only states at the same index can be compared. The applied indexes were: {}. \
             {LAGGING_ADVICE}",
            applied.join(", ")
        );
        let headline = "The nodes ended at different applied indexes.";
        findings.push(Finding {
            nodes: last.keys().map(|node| (*node).to_owned()).collect(),
            evidence: last.values().map(|poll| evidence(poll)).collect(),
            ..Finding::new("not-compared", headline, explanation)
        });
    }
    findings
}

fn summary(
    last: &BTreeMap<&str, &(u32, StatusPoll)>,
    by_applied: &BTreeMap<u64, Vec<&(u32, StatusPoll)>>,
) -> String {
    let applied: Vec<String> = by_applied
        .iter()
        .map(|(index, polls)| match index {
            // The target reports no applied index.
            0 => format!("{} of them compared", polls.len()),
            _ => format!("{} at applied index {index}", polls.len()),
        })
        .collect();
    let nodes = if last.len() == 1 { "node" } else { "nodes" };
    format!("{} {nodes} responded at the end: {}", last.len(), applied.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn poll(node: &str, applied: u64, hash: Option<&str>) -> (u32, StatusPoll) {
        let poll = StatusPoll {
            node: node.to_owned(),
            applied,
            state_hash: hash.map(str::to_owned),
            is_final: true,
            ..StatusPoll::default()
        };
        (1, poll)
    }

    fn check(polls: &[(u32, StatusPoll)]) -> Assessment {
        let nodes = ["n1", "n2", "n3"].map(str::to_owned).into();
        final_state(Some(polls), &nodes, &["n1", "n2"].map(str::to_owned).into(), None)
    }

    #[test]
    fn states_are_compared_before_the_final_poll() {
        let early = |node, hash| (1, StatusPoll { is_final: false, ..poll(node, 5, Some(hash)).1 });
        assert_eq!(check(&[early("n1", "a"), early("n2", "b")]).state, CheckState::Broken);
        assert_eq!(check(&[early("n1", "a"), early("n2", "a")]).state, CheckState::NotExercised);
    }

    type Change = fn(u64, &mut StatusPoll);

    /// Checks 12 s of polls in which n1 leads, n2 lags behind and n3 is up to date.
    fn quiet(change: impl Fn(u64, &mut StatusPoll)) -> Assessment {
        let mut polls = Vec::new();
        for second in 0..=24_u64 {
            for (node, applied) in [("n1", 9), ("n2", 6), ("n3", 9)] {
                let role = if node == "n1" { "leader" } else { "follower" };
                let mut poll = StatusPoll {
                    time_ns: second * 500_000_000,
                    role: role.to_owned(),
                    term: 3,
                    leader: Some("n1".to_owned()),
                    commit: applied,
                    is_final: second == 24,
                    ..poll(node, applied, Some("a")).1
                };
                change(second, &mut poll);
                polls.push((polls.len() as u32 + 1, poll));
            }
        }
        let nodes = ["n1", "n2", "n3"].map(str::to_owned).into();
        let bound = CatchingUp { since_ns: 0, within_ms: 10_000, exempt: NodeSet::EMPTY };
        final_state(Some(&polls), &nodes, &BTreeSet::new(), Some(bound))
    }

    #[test]
    fn a_follower_that_never_catches_up_is_a_violation() {
        let stuck = quiet(|_, _| {});
        assert_eq!(stuck.state, CheckState::Broken);
        let finding = &stuck.findings[0];
        assert_eq!(
            (finding.anomaly.as_str(), stuck.clone().into_result().findings.len()),
            ("never-caught-up", 1)
        );
        assert_eq!(finding.nodes, ["n2", "n1"]);
        assert!(
            finding.explanation.contains(
                "n2 followed n1 in term 3 and stayed at applied index 6 for 12.0 s, while n1 had committed \
                 up to 9"
            ),
            "{}",
            finding.explanation
        );
        assert_eq!(finding.evidence.len(), 3);
    }

    #[test]
    fn a_follower_that_equals_its_leader_has_caught_up() {
        let level = quiet(|_, poll| (poll.commit, poll.applied) = (9, 6));
        assert_eq!(level.state, CheckState::Holds, "{level:?}");
    }

    /// If there is any other explanation, the follower is not blamed.
    #[test]
    fn a_follower_that_something_stopped_is_undecided() {
        let changes: [(&str, Change); 6] = [
            ("it makes slow progress", |second, poll| {
                poll.applied -= u64::from(poll.node == "n2" && second < 8);
            }),
            ("it was in another term", |second, poll| {
                poll.term -= u64::from(poll.node == "n2" && second == 12);
            }),
            ("it campaigned", |second, poll| {
                if poll.node == "n2" && second == 12 {
                    poll.role = "pre_candidate".to_owned();
                }
            }),
            ("another node led", |second, poll| {
                if poll.node == "n1" && second < 12 {
                    poll.role = "follower".to_owned();
                }
            }),
            ("the leader only got ahead late", |second, poll| {
                if poll.node == "n1" && second < 12 {
                    poll.commit = 6;
                }
            }),
            ("it was starved", |second, poll| {
                if poll.node == "n2" && (10..14).contains(&second) {
                    poll.node = "n4".to_owned();
                }
            }),
        ];
        for (why, change) in changes {
            assert_eq!(quiet(change).state, CheckState::Undecided, "{why}");
        }
    }

    #[test]
    fn equal_states_pass_and_different_ones_do_not() {
        let equal = [poll("n1", 7, Some("a")), poll("n2", 7, Some("a")), poll("n3", 7, Some("a"))];
        assert_eq!(check(&equal).state, CheckState::Holds);
        assert_eq!(check(&equal).summary, "3 nodes responded at the end: 3 at applied index 7");
        let other = [equal[0].clone(), equal[1].clone(), poll("n3", 7, Some("b"))];
        let check = check(&other);
        assert_eq!(check.state, CheckState::Broken);
        assert_eq!(check.findings[0].nodes, ["n3", "n1"]);
        assert!(check.findings[0].explanation.starts_with("n3 differs from n1, n2, which agree."));
        assert_eq!(check.findings[0].evidence.len(), 2);
    }

    #[test]
    fn a_difference_that_a_snapshot_overwrote_is_reported() {
        let before = |node: &str, applied: u64, hash: &str| {
            (1, StatusPoll { is_final: false, ..poll(node, applied, Some(hash)).1 })
        };
        let end = ["n1", "n2", "n3"].map(|node| poll(node, 9, Some("z")));
        let with = |hash: &str, applied: u64| {
            let polls = [before("n1", 7, "a"), before("n1", 8, "c"), before("n2", applied, hash)];
            check(&[&polls[..], &end].concat())
        };
        assert_eq!(with("a", 7).state, CheckState::Holds);
        assert_eq!(with("b", 6).state, CheckState::Holds, "different applied indexes");
        let found = with("b", 7);
        assert_eq!(
            (found.state, &*found.findings[0].anomaly),
            (CheckState::Broken, "states-diverge")
        );
        assert!(found.findings[0].explanation.starts_with("Having applied index 7, n1 and n2 had"));
    }

    #[test]
    fn the_status_and_the_state_request_may_have_different_hashes() {
        let before = |node| (1, StatusPoll { is_final: false, ..poll(node, 9, Some("a")).1 });
        let nodes = ["n1", "n2", "n3"];
        let polls = [nodes.map(before), nodes.map(|node| poll(node, 9, Some("z")))];
        assert_eq!(check(&polls.concat()).state, CheckState::Holds);
    }

    #[test]
    fn a_node_without_a_hash_hides_no_difference_between_the_others() {
        let polls = [poll("n1", 7, None), poll("n2", 7, Some("a")), poll("n3", 7, Some("b"))];
        let check = check(&polls);
        assert_eq!(check.state, CheckState::Broken);
        assert_eq!(check.findings[0].nodes, ["n2", "n3"]);
    }

    #[test]
    fn a_node_that_is_silent_or_behind_makes_it_undecided() {
        let silent = check(&[poll("n1", 7, Some("a")), poll("n2", 7, Some("a"))]);
        assert_eq!(silent.state, CheckState::Undecided);
        assert_eq!(silent.findings[0].nodes, ["n3"]);
        let mute =
            check(&[poll("n1", 7, Some("a")), poll("n2", 7, None), poll("n3", 7, Some("a"))]);
        assert_eq!(mute.state, CheckState::Undecided);
        assert_eq!(mute.findings[0].nodes, ["n2"]);
        let behind =
            check(&[poll("n1", 7, Some("a")), poll("n2", 6, Some("b")), poll("n3", 7, Some("a"))]);
        assert_eq!(behind.state, CheckState::Undecided);
        assert!(behind.findings[0].explanation.contains("n2 6"));
    }

    #[test]
    fn without_an_index_only_nodes_with_final_reads_are_compared() {
        let polls = |other: &str, third: &str| {
            check(&[
                poll("n1", 0, Some("a")),
                poll("n2", 0, Some(other)),
                poll("n3", 0, Some(third)),
            ])
        };
        assert_eq!(polls("b", "a").findings[0].nodes, ["n1", "n2"]);
        let behind = polls("a", "b");
        assert_eq!(behind.state, CheckState::Undecided);
        assert_eq!(behind.findings[0].nodes, ["n3"]);
    }

    #[test]
    fn a_target_without_hashes_is_not_checked() {
        let blank = check(&[poll("n1", 7, None), poll("n2", 7, None)]);
        assert_eq!(blank.state, CheckState::NotExercised);
        assert!(check(&[]).exercise.unwrap().contains("[status.*]"), "the target has no status");
        let early = StatusPoll { is_final: false, ..poll("n1", 7, None).1 };
        assert_eq!(check(&[(1, early)]).state, CheckState::NotExercised);
    }
}
