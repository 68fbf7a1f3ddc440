//! Says what the wrong responses of a run share: the node, the period, and the faults at both its ends.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use whitewater_checker::internal::StaleRead;
use whitewater_checker::recording::fault::FaultRecord;
use whitewater_checker::recording::target::Reads;
use whitewater_checker::run::ranking;
use whitewater_checker::store::run_folder::{PlanOutline, RunRecord};
use whitewater_checker::store::statistics::{InForce, Statistics};
use whitewater_history::analysis::{CheckResult, CheckState};
use whitewater_history::internal::SharedSort;
use whitewater_history::internal::{NodeOccurrences, Occurrences};

use super::correlation::{leads, nodes_hit, possible_causes};
use crate::format::words::{Clock, counted, duration, listed, thousands};

/// A fault that begins within this time after the last occurrence may have ended them.
const END_REACH_NS: u64 = 1_000_000_000;
/// A node with this percentage of the occurrences is described on its own.
const DOMINANT_PERCENT: u64 = 80;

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

/// All stale reads of a run, or all findings of a check.
#[derive(Default)]
struct Subject {
    noun: &'static str,
    occurrences: Occurrences,
    /// The number of keys that they concern, or 0 if that is not known.
    keys: usize,
    /// For each node, the earliest write that one of its stale reads missed.
    outdated_ns: BTreeMap<String, u64>,
}

impl Subject {
    fn of_reads(reads: Vec<StaleRead>) -> Subject {
        let keys = reads.iter().map(|it| &it.key).collect::<BTreeSet<_>>().len();
        let mut subject = Subject { noun: "stale reads", keys, ..Subject::default() };
        for read in reads {
            if let Some(node) = read.node.clone() {
                let earliest_ns = subject.outdated_ns.entry(node).or_insert(read.outdated_ns);
                *earliest_ns = read.outdated_ns.min(*earliest_ns);
            }
            subject.occurrences.add(read.node.map(|node| (node, read.at_ns)));
        }
        subject
    }

    /// `None` if some findings are neither listed nor counted in `stored`, because the listed ones say nothing about them.
    fn of_findings(check: &CheckResult, stored: Option<&Occurrences>) -> Option<Subject> {
        let mut subject = Subject { noun: "findings", ..Subject::default() };
        if check.unlisted > 0 {
            // The file may be from an earlier check of the run.
            let total = check.findings.len() as u64 + check.unlisted;
            subject.occurrences = stored.filter(|it| it.total() == total)?.clone();
        } else {
            check.findings.iter().for_each(|it| subject.occurrences.add_finding(it));
            subject.keys = check
                .findings
                .iter()
                .filter_map(|it| it.key.as_ref())
                .collect::<BTreeSet<_>>()
                .len();
        }
        Some(subject)
    }
}

impl Pattern {
    /// `None` unless the leading check was violated several times.
    pub(crate) fn read(
        folder: &Path,
        record: &RunRecord,
        statistics: &Statistics,
        stored: &BTreeMap<String, Occurrences>,
    ) -> Option<Pattern> {
        let (check, _) =
            ranking::leading(&record.analysis).filter(|it| it.0.state == CheckState::Broken)?;
        let target = PlanOutline::read(folder).ok().flatten().and_then(|plan| plan.target);
        // Stale reads that are allowed, or that a known finding may cover, are not what the verdict is about.
        let counts_reads = check.name == "linearizability"
            && target.is_none_or(|it| it.promises.reads == Reads::Linearizable)
            && ranking::known_findings(&record.analysis).is_none_or(|it| it.findings.is_empty());
        let reads = if counts_reads { StaleRead::read_all(folder) } else { Vec::new() };
        let subject = match reads.len() {
            0 | 1 => Subject::of_findings(check, stored.get(&check.name))?,
            _ => Subject::of_reads(reads),
        };
        let Occurrences { others, .. } = subject.occurrences;
        (subject.occurrences.total() - others > 1)
            .then(|| describe(&subject, statistics, Clock(record.origin_ns)))
    }
}

/// The count, the nodes and their periods.
fn summary(subject: &Subject, by_node: &[(&String, &NodeOccurrences)], clock: Clock) -> String {
    let (total, others) = (subject.occurrences.total(), subject.occurrences.others);
    let keys = if subject.keys > 0 {
        format!(" of {}", counted(subject.keys as u64, "key"))
    } else {
        String::new()
    };
    let period = |own: &NodeOccurrences| clock.period((own.first_ns, own.last_ns));
    let share = |(node, own): &(&String, &NodeOccurrences)| {
        format!("{} from {node} at {}", thousands(own.count), period(own))
    };
    let rest = (others > 0).then(|| format!("{} that point to no single node", thousands(others)));
    let nodes = match (by_node, &rest) {
        ([(node, own)], None) => format!(", all from {node}, at {}", period(own)),
        _ => format!(": {}", listed(&by_node.iter().map(share).chain(rest).collect::<Vec<_>>())),
    };
    format!("{} {}{keys}{nodes}.", thousands(total), subject.noun)
}

fn describe(subject: &Subject, statistics: &Statistics, clock: Clock) -> Pattern {
    let mut by_node = Vec::from_iter(&subject.occurrences.nodes);
    by_node.order_by_key(|(_, own)| own.first_ns);
    let total = subject.occurrences.total();
    let dominant = by_node.iter().find(|(_, own)| own.count * 100 >= total * DOMINANT_PERCENT);
    let (node, own) = *dominant.unwrap_or(&by_node[0]);
    let period = (own.first_ns, own.last_ns);
    let before = last_fault_on(statistics, node, period.0);
    let mut circumstances = Vec::from_iter(match before {
        Some(fault) => {
            Some(format!("The first from {node} came {}.", relative_to(fault, period.0)))
        }
        None => dominant.map(|_| format!("No fault had hit {node} before the first of them.")),
    });
    let outdated_ns = subject.outdated_ns.get(node).copied();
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
    // A finding without a single node may involve this one.
    let end = end.filter(|_| subject.occurrences.others == 0);
    circumstances.extend(
        end.map(|(fault, _)| format!("There were none from {node} after {}.", named(fault))),
    );
    Pattern {
        summary: summary(subject, &by_node, clock),
        circumstances,
        node: node.clone(),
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
    led.order_by_key(|(_, span)| (span.term, span.start_ns));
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
    possible_causes(statistics)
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
