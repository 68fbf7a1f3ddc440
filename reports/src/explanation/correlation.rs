//! The "Where to look" hints: the state of nodes and faults at the time of a finding.
//!
//! These hints are correlations from traces, status polls and fault records. They are never part of
//! a proof, and every output labels them as such.

use std::collections::BTreeSet;

use whitewater_checker::internal::coordination::witness_file;
use whitewater_checker::internal::health::is_examined;
use whitewater_checker::internal::{OUTAGE, names_fault};
use whitewater_checker::recording::fault::FaultRecord;
use whitewater_checker::store::statistics::{
    InForce, NodeRoles, Reign, Span, State, Statistics, reigns,
};
use whitewater_history::analysis::{Finding, WitnessOperation};
use whitewater_history::internal::{SharedSort, crash};
use whitewater_raft::event::Role;

use crate::format::words::{Clock, duration, listed};

/// A fault healed longer than this before a violation is not mentioned. Operations and elections
/// settle within a few seconds of a heal.
const FAULT_REACH_NS: u64 = 5_000_000_000;

/// A node whose fault was healed within this time is probably still catching up. This is about 1.5
/// election timeouts of the bundled server.
const JUST_HEALED_NS: u64 = 1_000_000_000;
/// An outage is timed from the last success, so its cause may come up to this much later.
const CAUSE_DELAY_NS: u64 = 1_000_000_000;

/// The most leaders and faults that a sentence lists.
const LEADERS_MAX: usize = 3;
/// Findings about a period. The leader at its start is usually the one that a fault has just hit.
const OUTAGES: [&str; 5] = [OUTAGE, "no-service", "no-change", "no-read", "too-little-service"];
const FAULTS_MAX: usize = 4;
/// The fault families whose name already says that a node was restarted.
const RESTARTING: [&str; 2] = ["kill", "power"];
/// The fault families that consist of a request to the server.
const REQUESTING: [&str; 3] = ["membership", "transfer", "custom"];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Correlation {
    pub(crate) sentences: Vec<String>,
    /// The ID of the nearest fault that hit one of the finding's nodes.
    pub(crate) fault: Option<u32>,
}

pub(crate) fn of_finding(statistics: &Statistics, clock: Clock, finding: &Finding) -> Correlation {
    // An examination may come long after the fault that did the harm.
    let Some(at_ns) = finding.at_ns.filter(|_| !is_examined(&finding.anomaly)) else {
        return Correlation::default();
    };
    let blocked = blocked_operation(finding);
    let suspect = blocked
        .and_then(|operation| operation.node.clone())
        .or_else(|| finding.nodes.first().cloned());
    // An outage concerns the whole cluster. The nodes that it lists are the healthy ones.
    let is_outage = finding.until_ns.is_some() && blocked.is_none();
    let (hit, concerned) = match is_outage {
        true => (None, None),
        false => (suspect.as_deref(), concerned(finding)),
    };
    let within_ns = if is_outage { CAUSE_DELAY_NS } else { 0 };
    let fault = match suspect {
        // The leader keeps the leases and assigns the revisions, whichever node got the request.
        None if witness_file(finding).is_some() => last_on_leader(statistics, at_ns),
        _ => nearest_fault(statistics, hit, concerned.as_ref(), (at_ns, within_ns)),
    };
    let mut sentences = Vec::new();
    let span = blocked.and_then(|operation| answering(&statistics.nodes, operation));
    if let Some(operation) = blocked {
        let is_restart = fault.is_some_and(|(fault, _)| {
            RESTARTING.contains(&fault.kind.as_str())
                && fault.nodes.iter().any(|it| Some(&**it) == hit)
        });
        let restart = || restarted(&statistics.nodes, clock, finding).filter(|_| !is_restart);
        sentences.extend(came_back(&statistics.nodes, clock, at_ns).or_else(restart));
        sentences.extend(answered_by(&statistics.nodes, clock, operation, span));
    } else if let Some(until_ns) = finding.until_ns.filter(|_| OUTAGES.contains(&&*finding.anomaly))
    {
        let leaders = who_led(&statistics.nodes, clock, (at_ns, until_ns));
        // A target without a status never shows a leader.
        if statistics.nodes.iter().flat_map(|it| &it.spans).any(leads) {
            sentences.push(format!(
                "During the outage, at {}, {leaders}.",
                clock.period((at_ns, until_ns))
            ));
        }
    } else if let Some(node) = hit.filter(|_| finding.anomaly == "states-diverge") {
        // The difference may be much older than the poll that showed it.
        return Correlation {
            sentences: vec![faults_before(statistics, clock, node, at_ns)],
            fault: None,
        };
    } else if !is_lost_at_the_end(finding) {
        sentences.extend(leaders_then(&statistics.nodes, at_ns));
        sentences.extend(by_stale_leader(&statistics.nodes, clock, finding));
    }
    // What last happened to the failing node comes first. A crash may follow from damage of any age.
    let own = hit.and_then(|node| {
        let is_own = |it: &InForce<'_>| {
            it.0.effective && it.1.0 <= at_ns && it.0.nodes.iter().any(|it| it == node)
        };
        let latest = || {
            possible_causes(statistics).filter(is_own).max_by_key(|it| (it.1.1.min(at_ns), it.1.0))
        };
        Some((
            fault.filter(is_own).or_else(|| latest().filter(|_| crash(finding).is_some()))?,
            node,
        ))
    });
    // Do not repeat a fault that the explanation already names, as an outage's does.
    let unless_named =
        |it: InForce<'_>| (!names_fault(finding, it.0)).then(|| fault_then(it, clock, at_ns));
    let first = own.map(|(it, node)| [unless_named(it), interrupted_write(it.0, node)]);
    sentences.splice(..0, first.into_iter().flatten().flatten());
    sentences.extend(
        fault.filter(|it| own.is_none_or(|own| own.0.0.id != it.0.id)).and_then(unless_named),
    );
    Correlation { sentences, fault: fault.map(|(fault, _)| fault.id) }
}

/// Whether a final read has missed a write. The time of that read says nothing about when the write was lost.
pub(crate) fn is_lost_at_the_end(finding: &Finding) -> bool {
    finding.anomaly == "lost-write" && finding.witness.is_none()
}

/// The faults that were active, each from the time at which it could do harm.
///
/// A request counts as effective only when its result is seen. A server that crashes on it does so
/// before that, and the crash would be blamed on an earlier fault.
pub(crate) fn possible_causes(statistics: &Statistics) -> impl Iterator<Item = InForce<'_>> {
    statistics.in_force().map(|(fault, (from_ns, to_ns))| {
        let sent_ns = fault.started_at_ns.filter(|_| REQUESTING.contains(&&*fault.kind));
        (fault, (sent_ns.map_or(from_ns, |it| it.min(from_ns)), to_ns))
    })
}

/// The nodes of a fault. A sequence assigns its roles when it begins, so a "follower" may lead by now.
pub(crate) fn nodes_hit(fault: &FaultRecord) -> String {
    let has_led = fault.leader_hit == Some(true)
        && !fault.name.contains("leader")
        && fault.name.contains("follower");
    match (has_led, fault.nodes.len()) {
        (false, _) => listed(&fault.nodes),
        (true, 1) => format!("{}, which led by then", listed(&fault.nodes)),
        (true, _) => format!("{}, one of which led by then", listed(&fault.nodes)),
    }
}

/// The hints about a finding that name no fault.
pub(crate) fn of_roles(statistics: &Statistics, clock: Clock, finding: &Finding) -> Vec<String> {
    // Its only hint is the list of faults.
    if finding.anomaly == "states-diverge" {
        return Vec::new();
    }
    let roles = Statistics { nodes: statistics.nodes.clone(), ..Statistics::default() };
    of_finding(&roles, clock, finding).sentences
}

/// The nodes that a finding lists or that served its operations. `None` if it concerns the whole
/// cluster, such as a failure to recover.
fn concerned(finding: &Finding) -> Option<BTreeSet<&str>> {
    if finding.nodes.is_empty() && finding.key.is_none() && finding.witness.is_none() {
        return None;
    }
    let operations = finding.witness.iter().flat_map(|witness| &witness.operations);
    let answered = operations.filter_map(|operation| operation.node.as_deref());
    Some(finding.nodes.iter().map(String::as_str).chain(answered).collect())
}

/// The role span in which a node served an operation. If the role changed during the operation,
/// prefers the span with the term in the response, and otherwise takes the last one.
fn answering<'a>(nodes: &'a [NodeRoles], operation: &WitnessOperation) -> Option<&'a Span> {
    let roles = nodes.iter().find(|roles| Some(&roles.node) == operation.node.as_ref())?;
    let from_ns = operation.invoked_at_ns;
    let to_ns = operation.completed_at_ns.unwrap_or(from_ns);
    let meanwhile = |span: &&Span| span.start_ns <= to_ns && from_ns < span.end_ns;
    let spans = || roles.spans.iter().filter(meanwhile);
    spans().rfind(|span| Some(span.term) == operation.term).or_else(|| spans().next_back())
}

pub(crate) fn leads(span: &Span) -> bool {
    span.role == Role::Leader && span.state == State::Running
}

/// All nodes that acted as leader at a time. There may be several, because a deposed leader may not
/// know it yet.
fn leaders_at(nodes: &[NodeRoles], time_ns: u64) -> impl Iterator<Item = (&str, &Span)> {
    let spans =
        nodes.iter().flat_map(|it| it.spans.iter().map(move |span| (it.node.as_str(), span)));
    spans.filter(move |(_, it)| leads(it) && (it.start_ns..it.end_ns).contains(&time_ns))
}

/// The leaders during a noticeable part of an interval, each with that part. The longest is first.
pub(crate) fn leaders_during(
    nodes: &[NodeRoles],
    (from_ns, to_ns): (u64, u64),
) -> Vec<(&str, Span)> {
    let cut = |it: &Span| Span {
        start_ns: it.start_ns.max(from_ns),
        end_ns: it.end_ns.min(to_ns),
        ..it.clone()
    };
    let spans =
        nodes.iter().flat_map(|it| it.spans.iter().map(move |span| (it.node.as_str(), cut(span))));
    let mut led: Vec<_> = spans
        .filter(|(_, it)| leads(it) && it.start_ns + to_ns.saturating_sub(from_ns) / 20 < it.end_ns)
        .collect();
    led.order_by_key(|(_, it)| std::cmp::Reverse(it.end_ns - it.start_ns));
    led
}

/// Says which nodes led during an outage. Only the longest leaderships get their times.
fn who_led(nodes: &[NodeRoles], clock: Clock, (from_ns, to_ns): (u64, u64)) -> String {
    let mut longest = leaders_during(nodes, (from_ns, to_ns));
    let shorter = longest.split_off(longest.len().min(LEADERS_MAX));
    // A leader that the outage began or ended with did not lead in it.
    let is_inside = |it: &Span| leads(it) && from_ns < it.start_ns && it.end_ns < to_ns;
    let is_among =
        |list: &[(&str, Span)], node: &NodeRoles| list.iter().any(|it| it.0 == node.node);
    let others = nodes.iter().filter(|it| is_among(&shorter, it) || it.spans.iter().any(is_inside));
    let others =
        Vec::from_iter(others.filter(|it| !is_among(&longest, it)).map(|it| it.node.clone()));
    let with_time = |(node, span): &(&str, Span)| {
        format!("{} at {}", led(node, span), clock.period((span.start_ns, span.end_ns)))
    };
    let mut parts = Vec::from_iter(longest.iter().map(with_time));
    let how = if parts.is_empty() { "only briefly" } else { "for less time" };
    parts.extend((!others.is_empty()).then(|| format!("{} led {how}", listed(&others))));
    if parts.is_empty() { "no running node was seen to lead".to_owned() } else { listed(&parts) }
}

/// Lists the last faults that hit a node.
fn faults_before(statistics: &Statistics, clock: Clock, node: &str, at_ns: u64) -> String {
    let own = possible_causes(statistics).filter(|(it, span)| {
        it.effective && span.0 <= at_ns && it.nodes.iter().any(|it| it == node)
    });
    let own: Vec<String> = own
        .map(|(it, span)| {
            format!(
                "fault {} ({}) at {}",
                it.id,
                it.name,
                clock.period((span.0, span.1.min(at_ns)))
            )
        })
        .collect();
    match own.len() {
        0 => format!("No fault had hit {node}."),
        1..=FAULTS_MAX => format!("{node} was hit by {}.", listed(&own)),
        all => format!(
            "{node} was hit by {all} faults, most recently {}.",
            listed(&own[all - FAULTS_MAX..])
        ),
    }
}

pub(crate) fn blocked_operation(finding: &Finding) -> Option<&WitnessOperation> {
    let witness = finding.witness.as_ref()?;
    let label = witness.blocked.as_ref()?;
    witness.operations.iter().find(|operation| &operation.label == label)
}

fn answered_by(
    nodes: &[NodeRoles],
    clock: Clock,
    operation: &WitnessOperation,
    span: Option<&Span>,
) -> Option<String> {
    let (node, span) = (operation.node.as_deref()?, span?);
    let label = &operation.label;
    let own = match (span.role, span.state) {
        (Role::Leader, _) => {
            format!("which considered itself the leader{}", term_after("of", span.term))
        }
        // It may have been elected since its last poll.
        (Role::Follower, _) => format!("last seen as a follower{}", term_after("in", span.term)),
        _ => format!("a {}{}", span.role.name(), term_after("in", span.term)),
    };
    let leader = leaders_at(nodes, operation.invoked_at_ns).max_by_key(|(_, span)| span.term);
    let other = leader.filter(|(other, _)| *other != node);
    Some(match other {
        Some((other, there)) if span.role == Role::Leader && there.term > span.term => {
            let is_own = |reign: &&Reign| reign.node == other && reign.term == there.term;
            let since = reigns(nodes).iter().find(is_own).map(|reign| reign.start_ns);
            let since = since.map(|time| format!(" since {}", clock.moment(time)));
            let since = since.unwrap_or_default();
            let own = own.replacen("considered", "still considered", 1);
            format!(
                "{label} was answered by {node}, {own}, while {other} had led term {}{since}.",
                there.term
            )
        }
        Some((other, there)) => {
            format!("{label} was answered by {node}, {own}; {}.", led(other, there))
        }
        None => format!("{label} was answered by {node}, {own}."),
    })
}

/// Describes the first operation of a witness that a deposed leader answered.
fn by_stale_leader(nodes: &[NodeRoles], clock: Clock, finding: &Finding) -> Option<String> {
    finding.witness.as_ref()?.operations.iter().find_map(|operation| {
        let span = answering(nodes, operation).filter(|span| span.role == Role::Leader)?;
        leaders_at(nodes, operation.invoked_at_ns).find(|(_, other)| other.term > span.term)?;
        answered_by(nodes, clock, operation, Some(span))
    })
}

/// Describes a leader that restarted and resumed its old term. It may not yet know everything that
/// it had acknowledged.
fn came_back(nodes: &[NodeRoles], clock: Clock, at_ns: u64) -> Option<String> {
    let was_down = |node: &str, (from_ns, to_ns): (u64, u64)| {
        let own = nodes.iter().filter(|roles| roles.node == node).flat_map(|roles| &roles.spans);
        let down = own.filter(|it| it.state == State::Down && it.start_ns < to_ns);
        down.map(|it| (it.start_ns, it.end_ns)).rfind(|(_, end_ns)| *end_ns > from_ns)
    };
    let reigns = reigns(nodes);
    let returns = reigns.iter().filter(|reign| reign.term > 0).flat_map(|reign| {
        let pauses = reign.acted.windows(2).map(|pair| (pair[0].1, pair[1].0));
        pauses.filter_map(move |pause| Some((reign, was_down(&reign.node, pause)?, pause.1)))
    });
    // Status polls show the return with a delay.
    let is_near =
        |back_ns: u64| back_ns <= at_ns + CAUSE_DELAY_NS && at_ns <= back_ns + FAULT_REACH_NS;
    let (reign, (from_ns, to_ns), back_ns) = returns
        .filter(|(_, _, back_ns)| is_near(*back_ns))
        .max_by_key(|(_, _, back_ns)| *back_ns)?;
    Some(format!(
        "{node} led term {term}, was down from {} to {}, and resumed leading term {term} at {} \
         without an election.",
        clock.moment(from_ns),
        clock.moment(to_ns),
        clock.moment(back_ns),
        node = reign.node,
        term = reign.term,
    ))
}

/// Describes the last restart, during a witness, of the node that gave the impossible answer.
fn restarted(nodes: &[NodeRoles], clock: Clock, finding: &Finding) -> Option<String> {
    let blocked = blocked_operation(finding)?;
    let operations = &finding.witness.as_ref()?.operations;
    let first = operations.iter().min_by_key(|it| it.invoked_at_ns)?;
    let roles = nodes.iter().find(|roles| Some(&roles.node) == blocked.node.as_ref())?;
    let down = roles.spans.iter().rfind(|it| {
        it.state == State::Down
            && first.invoked_at_ns <= it.start_ns
            && it.end_ns <= blocked.invoked_at_ns
    })?;
    Some(format!(
        "{} was down from {} to {}, between {} and {}.",
        roles.node,
        clock.moment(down.start_ns),
        clock.moment(down.end_ns),
        first.label,
        blocked.label
    ))
}

/// `n1 led term 7`, or `n1 led` if the term is unknown.
fn led(node: &str, span: &Span) -> String {
    match span.term {
        0 => format!("{node} led"),
        term => format!("{node} led term {term}"),
    }
}

fn leaders_then(nodes: &[NodeRoles], at_ns: u64) -> Option<String> {
    let leaders = leaders_at(nodes, at_ns).map(|(node, span)| led(node, span));
    let leaders: Vec<String> = leaders.collect();
    // Traces show every leader, but status polls may not report leaders at all.
    let has_leader = |roles: &NodeRoles| roles.spans.iter().any(|span| span.role == Role::Leader);
    if !nodes.iter().any(|roles| roles.from_trace || has_leader(roles)) {
        return None;
    }
    Some(match leaders.as_slice() {
        [] => "No running node was leader at that time.".to_owned(),
        some => format!("At that time {}.", listed(some)),
    })
}

/// The fault most likely related to a finding. It prefers an active fault on the suspect node, then
/// one just healed there, then one on another node of the finding. Faults without an effect or on
/// unrelated nodes are ignored.
fn nearest_fault<'a>(
    statistics: &'a Statistics,
    suspect: Option<&str>,
    concerned: Option<&BTreeSet<&str>>,
    (at_ns, within_ns): (u64, u64),
) -> Option<InForce<'a>> {
    let is_candidate = |(fault, (from_ns, to_ns)): &InForce<'_>| {
        let mut nodes = fault.nodes.iter().map(String::as_str);
        let touches = concerned.is_none_or(|concerned| nodes.any(|node| concerned.contains(node)));
        let is_near =
            *from_ns <= at_ns + within_ns && at_ns <= to_ns.saturating_add(FAULT_REACH_NS);
        fault.effective && touches && is_near
    };
    possible_causes(statistics).filter(is_candidate).max_by_key(|(fault, (from_ns, to_ns))| {
        let lifted_ns = at_ns.saturating_sub(*to_ns);
        let hits_suspect = fault.nodes.iter().any(|node| Some(node.as_str()) == suspect);
        let closeness = match (lifted_ns, hits_suspect) {
            _ if *from_ns > at_ns => 5,
            (0, true) => 4,
            (0..=JUST_HEALED_NS, true) => 3,
            (0, false) => 2,
            (_, true) => 1,
            (_, false) => 0,
        };
        (closeness, *from_ns)
    })
}

fn last_on_leader(statistics: &Statistics, at_ns: u64) -> Option<InForce<'_>> {
    let near = possible_causes(statistics)
        .filter(|(_, span)| (span.0..=span.1.saturating_add(FAULT_REACH_NS)).contains(&at_ns));
    near.filter(|(it, _)| it.effective && it.leader_hit == Some(true))
        .max_by_key(|(_, span)| span.0)
}

fn fault_then((fault, (from, to)): InForce<'_>, clock: Clock, at_ns: u64) -> String {
    let nodes = nodes_hit(fault);
    let name = format!("Fault {} ({}, {nodes})", fault.id, fault.name);
    if from > at_ns {
        format!("{name} was injected {} later.", duration(from - at_ns))
    } else if to >= at_ns {
        format!("{name} had been active since {}.", clock.moment(from))
    } else {
        format!(
            "{name} lasted {} and ended at {}, {} earlier.",
            duration(to - from),
            clock.moment(to),
            duration(at_ns - to)
        )
    }
}

/// Quotes the effect of a kill that was aimed at a write, which its name does not show.
pub(crate) fn interrupted_write(fault: &FaultRecord, node: &str) -> Option<String> {
    let mut own = fault.effects.iter().filter_map(|it| it.strip_prefix(node)?.strip_prefix(": "));
    let effect = own.find(|it| fault.kind == "kill" && it.contains(" as it wrote "))?;
    Some(format!("In fault {}, {node} {effect}.", fault.id))
}

/// A phrase such as ` in term 7`. Empty if the term is unknown.
pub(crate) fn term_after(before: &str, term: u64) -> String {
    if term == 0 { String::new() } else { format!(" {before} term {term}") }
}

#[cfg(test)]
mod tests {
    use whitewater_checker::recording::fault::FaultRecord;
    use whitewater_checker::store::statistics::FaultStatistics;
    use whitewater_history::analysis::Witness;

    use super::*;

    const S: u64 = 1_000_000_000;
    const RUNS: State = State::Running;

    fn span(role: Role, state: State, term: u64, (from_s, to_s): (u64, u64)) -> Span {
        Span { start_ns: from_s * S, end_ns: to_s * S, role, term, state }
    }

    fn roles(node: &str, term: u64, from_s: u64, to_s: u64) -> NodeRoles {
        let spans = vec![span(Role::Leader, RUNS, term, (from_s, to_s))];
        NodeRoles { node: node.to_owned(), from_trace: true, spans }
    }

    fn fault(id: u32, kind: &str, node: &str, from_s: u64, to_s: u64) -> FaultStatistics {
        let record = FaultRecord {
            id,
            kind: kind.to_owned(),
            name: kind.to_owned(),
            nodes: vec![node.to_owned()],
            effective: true,
            ..FaultRecord::default()
        };
        let in_force_ns = Some((from_s * S, to_s * S));
        FaultStatistics { record, in_force_ns, ..FaultStatistics::default() }
    }

    fn stale_read(node: &str, at_s: u64) -> Finding {
        let operation = WitnessOperation {
            label: "D".to_owned(),
            node: Some(node.to_owned()),
            invoked_at_ns: at_s * S,
            ..WitnessOperation::default()
        };
        let witness = Witness {
            operations: vec![operation],
            blocked: Some("D".to_owned()),
            ..Witness::default()
        };
        Finding { at_ns: Some(at_s * S), witness: Some(witness), ..Finding::default() }
    }

    fn found(nodes: &[NodeRoles], faults: &[FaultStatistics], finding: &Finding) -> Correlation {
        let (nodes, faults) = (nodes.to_vec(), faults.to_vec());
        let statistics = Statistics { nodes, faults, ..Statistics::default() };
        of_finding(&statistics, Clock(0), finding)
    }

    #[test]
    fn a_fault_named_in_the_explanation_is_not_repeated() {
        let faults = [fault(1, "pause", "n3", 4, 9)];
        let described = |explanation: &str| {
            let explanation = explanation.to_owned();
            let found = found(&[], &faults, &Finding { explanation, ..stale_read("n3", 8) });
            assert_eq!(found.fault, Some(1));
            found.sentences.len()
        };
        assert_eq!(
            (described("Nothing."), described("Active at its start: fault 1 (pause: n3).")),
            (1, 0)
        );
    }

    #[test]
    fn brief_leaders_of_an_outage_are_named() {
        let said = |nodes: &[NodeRoles]| who_led(nodes, Clock(0), (10 * S, 100 * S));
        assert_eq!(said(&[roles("n1", 1, 0, 11)]), "no running node was seen to lead");
        assert_eq!(
            said(&[roles("n1", 2, 20, 21), roles("n2", 3, 30, 31)]),
            "n1 and n2 led only briefly"
        );
        assert!(
            said(&[roles("n1", 2, 20, 60), roles("n2", 3, 70, 71)])
                .ends_with("n2 led for less time")
        );
    }

    #[test]
    fn a_fault_on_the_suspect_wins_over_a_later_one() {
        let nodes = [roles("n1", 8, 5, 30), roles("n3", 7, 1, 20)];
        let faults = [fault(1, "pause", "n3", 4, 9), fault(2, "kill", "n2", 9, 12)];
        let found = found(&nodes, &faults, &stale_read("n3", 10));
        assert_eq!(found.fault, Some(1));
        assert_eq!(
            found.sentences,
            [
                "Fault 1 (pause, n3) lasted 5.00 s and ended at 9.000 s, 1.00 s earlier.",
                "D was answered by n3, which still considered itself the leader of term 7, while \
                 n1 had led term 8 since 5.000 s.",
            ]
        );
    }

    #[test]
    fn a_leader_that_resumed_its_term_is_mentioned_first() {
        let mut nodes = [roles("n1", 3, 1, 20), roles("n2", 2, 0, 1)];
        nodes[0].spans = vec![
            span(Role::Leader, RUNS, 3, (1, 8)),
            span(Role::Leader, State::Down, 3, (8, 9)),
            span(Role::Follower, RUNS, 3, (9, 10)),
            span(Role::Leader, RUNS, 3, (10, 20)),
        ];
        let killed = [fault(1, "kill", "n1", 8, 9)];
        let described =
            |nodes: &[NodeRoles], at_s| found(nodes, &killed, &stale_read("n2", at_s)).sentences;
        let first = "n1 led term 3, was down from 8.000 s to 9.000 s, and resumed leading term 3 at \
             10.000 s without an election.";
        assert_eq!(described(&nodes, 12)[0], first);
        assert!(!described(&nodes, 16).iter().any(|it| it == first), "long ago");
        nodes[0].spans[1].state = State::Paused;
        assert!(
            !described(&nodes, 12).iter().any(|it| it == first),
            "a paused node loses no state"
        );
    }

    #[test]
    fn a_restart_during_the_witness_is_mentioned_unless_its_fault_says_so() {
        let mut node = roles("n1", 4, 9, 20);
        node.spans.insert(0, span(Role::Follower, State::Down, 3, (8, 9)));
        let described = |kind, written_s: u64| {
            let mut finding = stale_read("n1", 10);
            let (label, invoked_at_ns) = ("A".to_owned(), written_s * S);
            let write = WitnessOperation { label, invoked_at_ns, ..WitnessOperation::default() };
            finding.witness.as_mut().unwrap().operations.push(write);
            let found = found(std::slice::from_ref(&node), &[fault(1, kind, "n1", 7, 9)], &finding);
            found.sentences[1] == "n1 was down from 8.000 s to 9.000 s, between A and D."
        };
        assert!(described("disk", 6));
        assert!(!described("kill", 6) && !described("disk", 9));
    }

    #[test]
    fn a_bystander_is_not_named() {
        let mut idle = fault(9, "pause", "n2", 1, 12);
        idle.record.effective = false;
        let faults = [fault(5, "pause", "n2", 1, 7), fault(7, "partition", "n3", 9, 12), idle];
        let named = |finding: &Finding| found(&[roles("n2", 5, 5, 30)], &faults, finding).fault;
        let mut finding = stale_read("n2", 10);
        assert_eq!(named(&finding), Some(5), "the active fault is on n3, which is not involved");
        assert_eq!(named(&stale_read("n4", 10)), None);
        // A node that served another operation of the witness is involved.
        let other = WitnessOperation { node: Some("n3".to_owned()), ..WitnessOperation::default() };
        finding.witness.as_mut().unwrap().operations.push(other);
        assert_eq!(named(&finding), Some(7));
        // Any fault is relevant to a finding about the whole cluster.
        finding.witness = None;
        assert_eq!(named(&finding), Some(7));
        finding.key = Some("k1".to_owned());
        assert_eq!(named(&finding), None);
    }

    #[test]
    fn an_outage_names_the_fault_injected_right_after_the_last_success() {
        let faults = [fault(4, "pause", "n2", 1, 9), fault(5, "kill", "n1", 10, 12)];
        let outage = Finding {
            at_ns: Some(10 * S - 2_000_000),
            until_ns: Some(14 * S),
            nodes: vec!["n2".into(), "n3".into()],
            ..Finding::default()
        };
        let found = found(&[], &faults, &outage);
        assert_eq!(found.fault, Some(5));
        assert_eq!(found.sentences, ["Fault 5 (kill, n1) was injected 2.0 ms later."]);
    }

    #[test]
    fn a_response_is_attributed_to_the_role_that_gave_it() {
        let mut node = roles("n2", 8, 10, 20);
        node.spans.insert(0, span(Role::Follower, RUNS, 7, (0, 10)));
        let mut finding = stale_read("n2", 9);
        let mut described = |term: Option<u64>| {
            let operation = &mut finding.witness.as_mut().unwrap().operations[0];
            (operation.completed_at_ns, operation.term) = (Some(11 * S), term);
            found(std::slice::from_ref(&node), &[], &finding).sentences.remove(0)
        };
        assert!(described(None).contains("leader of term 8"), "{}", described(None));
        assert!(described(Some(7)).contains("a follower in term 7"), "{}", described(Some(7)));
    }

    #[test]
    fn a_request_is_named_from_when_it_was_sent() {
        let named = |kind| {
            let mut later = fault(2, kind, "n1", 11, 12);
            later.record.started_at_ns = Some(9 * S);
            found(&[], &[fault(1, "link", "n1", 5, 7), later], &stale_read("n1", 10)).fault
        };
        // A crash that waits for a durability step does nothing until then.
        assert_eq!(["membership", "transfer", "custom", "kill"].map(named), [2, 2, 2, 1].map(Some));
    }

    #[test]
    fn a_fault_long_over_is_not_mentioned() {
        let long_over = [fault(1, "pause", "n1", 1, 2)];
        let found = found(&[roles("n1", 8, 5, 30)], &long_over, &stale_read("n1", 10));
        assert_eq!(found.fault, None);
        let described = ["D was answered by n1, which considered itself the leader of term 8."];
        assert_eq!(found.sentences, described);
    }

    #[test]
    fn a_finding_without_a_time_has_no_hints() {
        assert!(found(&[], &[], &Finding::default()).sentences.is_empty());
    }

    #[test]
    fn a_kill_in_a_write_is_named_and_the_leader_of_a_final_read_is_not() {
        let mut kill = fault(1, "kill", "n1", 2, 3);
        kill.record.effects = vec!["n1: exited with signal 9 as it wrote wal".into()];
        let nodes = vec!["n1".into()];
        let lost =
            Finding { at_ns: Some(4 * S), nodes, ..Finding::new("lost-write", "", String::new()) };
        let hints = found(&[roles("n2", 5, 0, 9)], &[kill], &lost).sentences;
        assert_eq!(hints[1..], ["In fault 1, n1 exited with signal 9 as it wrote wal."]);
    }
}
