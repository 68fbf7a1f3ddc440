//! Says what the wrong responses of a run share: the node, the period, and the faults at both its ends.

use std::collections::BTreeSet;
use std::path::Path;

use whitewater_checker::internal::StaleRead;
use whitewater_checker::recording::fault::FaultRecord;
use whitewater_checker::recording::target::Reads;
use whitewater_checker::run::ranking;
use whitewater_checker::store::run_folder::{PlanOutline, RunRecord};
use whitewater_checker::store::statistics::{InForce, Statistics};
use whitewater_history::analysis::{CheckState, Finding};

use super::correlation::{blocked_operation, leads, nodes_hit};
use crate::format::words::{Clock, counted, duration, group_by_key, listed, thousands};

/// A fault that begins within this time after the last occurrence may have ended them.
const END_REACH_NS: u64 = 1_000_000_000;
/// A node with this percentage of the occurrences is described on its own.
const DOMINANT_PERCENT: usize = 80;

#[derive(Clone, Debug, Default)]
pub(crate) struct Pattern {
    /// The count, the nodes and the period.
    pub(crate) summary: String,
    /// How they relate to faults and leaders. These are correlations.
    pub(crate) circumstances: Vec<String>,
    /// The node with most of them, or else with the first.
    pub(crate) node: String,
    pub(crate) period: (u64, u64),
    /// The last fault on that node before its first one.
    pub(crate) fault: Option<u32>,
}

/// A stale read or a finding.
struct Occurrence {
    node: String,
    key: Option<String>,
    at_ns: u64,
    outdated_ns: Option<u64>,
}

impl Pattern {
    /// `None` unless the leading check was violated several times.
    pub(crate) fn read(
        folder: &Path,
        record: &RunRecord,
        statistics: &Statistics,
    ) -> Option<Pattern> {
        let (check, _) =
            ranking::leading(&record.analysis).filter(|it| it.0.state == CheckState::Broken)?;
        let target = PlanOutline::read(folder).ok().flatten().and_then(|plan| plan.target);
        // Stale reads that are allowed, or that a known finding may cover, are not what the verdict is about.
        let counts_reads = check.name == "linearizability"
            && target.is_none_or(|it| it.promises.reads == Reads::Linearizable)
            && ranking::known_findings(&record.analysis).is_none_or(|it| it.findings.is_empty());
        let reads = if counts_reads { StaleRead::read_all(folder) } else { Vec::new() };
        let of_read = |it: StaleRead| {
            Some(Occurrence {
                node: it.node?,
                key: Some(it.key),
                at_ns: it.at_ns,
                outdated_ns: Some(it.outdated_ns),
            })
        };
        let (mut all, noun): (Vec<_>, _) = match reads.len() {
            0 | 1 => (check.findings.iter().filter_map(of_finding).collect(), "listed findings"),
            _ => (reads.into_iter().filter_map(of_read).collect(), "stale reads"),
        };
        all.sort_by_key(|it| it.at_ns);
        (all.len() > 1).then(|| describe(&all, noun, statistics, Clock(record.origin_ns)))
    }
}

/// Only a finding that points to one node is an occurrence.
fn of_finding(finding: &Finding) -> Option<Occurrence> {
    let node = match (blocked_operation(finding), &finding.nodes[..]) {
        (Some(blocked), _) => blocked.node.clone()?,
        (None, [only]) => only.clone(),
        _ => return None,
    };
    Some(Occurrence { node, key: finding.key.clone(), at_ns: finding.at_ns?, outdated_ns: None })
}

fn describe(all: &[Occurrence], noun: &str, statistics: &Statistics, clock: Clock) -> Pattern {
    let by_node = group_by_key(all.iter().map(|it| (it.node.as_str(), it)));
    let span = |own: &[&Occurrence]| (own[0].at_ns, own[own.len() - 1].at_ns);
    let dominant = by_node.iter().find(|(_, own)| own.len() * 100 >= all.len() * DOMINANT_PERCENT);
    let (node, own) = dominant.unwrap_or(&by_node[0]);
    let period = span(own);
    let keys = all.iter().filter_map(|it| it.key.as_ref()).collect::<BTreeSet<_>>().len() as u64;
    let keys = if keys > 0 { format!(" of {}", counted(keys, "key")) } else { String::new() };
    let share = |(node, own): &(&str, Vec<&Occurrence>)| {
        format!("{} from {node} at {}", thousands(own.len() as u64), clock.period(span(own)))
    };
    let nodes = match by_node.len() {
        1 => format!(", all from {node}, at {}", clock.period(period)),
        _ => format!(": {}", listed(&by_node.iter().map(share).collect::<Vec<_>>())),
    };
    let before = last_fault_on(statistics, node, period.0);
    let mut circumstances = Vec::from_iter(match before {
        Some(fault) => {
            Some(format!("The first from {node} came {}.", relative_to(fault, period.0)))
        }
        None => dominant.map(|_| format!("No fault had hit {node} before the first of them.")),
    });
    let outdated_ns = own.iter().filter_map(|it| it.outdated_ns).min();
    circumstances
        .extend(outdated_ns.and_then(|at_ns| deposed(statistics, clock, node, (at_ns, period.0))));
    let mut later = faults_on(statistics, node).filter(|(_, (from_ns, _))| *from_ns > period.0);
    let end = later.find(|(_, (from_ns, to_ns))| {
        *to_ns >= period.1 && from_ns.abs_diff(period.1) <= END_REACH_NS
    });
    // A leader that had stepped down before that fault would have stopped without it.
    let leads_at = |at_ns| {
        let mut spans =
            statistics.nodes.iter().filter(|it| it.node == *node).flat_map(|it| &it.spans);
        spans.any(|it| leads(it) && (it.start_ns..=it.end_ns).contains(&at_ns))
    };
    let end = end.filter(|(_, (from_ns, _))| !leads_at(period.1) || leads_at(*from_ns));
    circumstances.extend(
        end.map(|(fault, _)| format!("There were none from {node} after {}.", named(fault))),
    );
    Pattern {
        summary: format!("{} {noun}{keys}{nodes}.", thousands(all.len() as u64)),
        circumstances,
        node: (*node).to_owned(),
        period,
        fault: before.map(|(fault, _)| fault.id),
    }
}

/// Describes how a node lost its leadership, if the first write that it missed came from its successor.
fn deposed(
    statistics: &Statistics,
    clock: Clock,
    node: &str,
    (missed_ns, first_ns): (u64, u64),
) -> Option<String> {
    let spans =
        statistics.nodes.iter().flat_map(|it| it.spans.iter().map(move |span| (&it.node, span)));
    let mut led: Vec<_> =
        spans.filter(|(_, span)| leads(span) && span.start_ns <= missed_ns).collect();
    led.sort_by_key(|(_, span)| (span.term, span.start_ns));
    let (successor, _) = led.last().filter(|(last, _)| *last != node)?;
    let before = led.iter().rposition(|(it, _)| it != successor).filter(|at| led[*at].0 == node)?;
    let replaced_ns = led[before + 1].1.start_ns;
    let fault = last_fault_on(statistics, node, replaced_ns);
    let is_named =
        fault.map(|it| it.0.id) == last_fault_on(statistics, node, first_ns).map(|it| it.0.id);
    let cause = fault
        .filter(|_| !is_named)
        .map(|it| format!(", {}", relative_to(it, replaced_ns)))
        .unwrap_or_default();
    Some(format!(
        "{successor} had replaced {node} as leader at {}{cause}.",
        clock.period((replaced_ns, replaced_ns))
    ))
}

fn faults_on<'a>(statistics: &'a Statistics, node: &str) -> impl Iterator<Item = InForce<'a>> {
    statistics
        .in_force()
        .filter(move |(fault, _)| fault.effective && fault.nodes.iter().any(|it| it == node))
}

fn last_fault_on<'a>(statistics: &'a Statistics, node: &str, at_ns: u64) -> Option<InForce<'a>> {
    let begun = faults_on(statistics, node).filter(|(_, (from_ns, _))| *from_ns <= at_ns);
    begun.max_by_key(|(_, (from_ns, to_ns))| (at_ns.min(*to_ns), *from_ns))
}

fn named(fault: &FaultRecord) -> String {
    format!("fault {} ({}, {})", fault.id, fault.name, nodes_hit(fault))
}

fn relative_to((fault, (from_ns, to_ns)): InForce<'_>, at_ns: u64) -> String {
    match at_ns.checked_sub(to_ns) {
        Some(after_ns) => format!("{} after the end of {}", duration(after_ns), named(fault)),
        None => format!("{} into {}", duration(at_ns - from_ns), named(fault)),
    }
}
