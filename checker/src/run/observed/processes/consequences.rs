//! Links findings to the crash that they follow from, so that reports can show them under it.
//!
//! A node is *out* from its crash until it next responds after a restart. A finding follows from a
//! crash if it concerns a node that was out at the time, or if a majority was out. Only findings
//! about availability and about the completeness of the run qualify. A crash never explains a wrong
//! response or a lost write.

use std::collections::BTreeMap;

use whitewater_history::analysis::{CheckState, Finding};
use whitewater_history::history::History;
use whitewater_history::internal::{Assessment, CRASHES, Cause, Problem};

use super::life::{Life, identity, lives};
use crate::recording::exit::CrashReports;
use crate::recording::node_set::NodeSet;
use crate::recording::observation::{ProcessChange, ProcessEvent};
use crate::recording::spans::{Span, overlap_ns, union};
use crate::run::observed::began_ns;
use crate::timeline::Timeline;

/// The checks that become undecided if nodes are missing at the end of a run.
const NEED_NODES: [&str; 7] =
    ["durability", "agreement", "final-state", "strength", "failover", "healing", "run"];

/// A time in which a node was out.
struct Outage<'a> {
    node: &'a str,
    span: Span,
    cause: Cause,
}

/// Sets the cause of each finding that follows from a crash.
pub(crate) fn link_consequences(
    checks: &mut [Assessment],
    events: Option<&[(u32, ProcessEvent)]>,
    reports: &CrashReports,
    history: Option<&History>,
    timeline: &Timeline,
) {
    let events = events.unwrap_or_default();
    let crashes = checks.iter().filter(|check| check.name == CRASHES).flat_map(|it| &it.findings);
    let outages = outages(&crashes.collect::<Vec<_>>(), events, reports, history);
    let end_ns = history.and_then(|it| began_ns(it, "end")).unwrap_or(u64::MAX - 1);
    for check in checks {
        for finding in &mut check.findings {
            let Some(span) = span_of(&check.name, finding, end_ns) else { continue };
            let out = out_during(&outages, span);
            let state = timeline.state_at(span.0);
            let crashed: NodeSet = out.iter().map(|it| NodeSet::named(it.node)).collect();
            let has_majority = state.is_quorum(state.nodes - state.non_voters - crashed);
            let causes = out.into_iter().filter(|it| !has_majority || concerns(finding, it.node));
            if let Some(outage) = causes.min_by_key(|outage| outage.span.0) {
                finding.cause = Some(outage.cause.clone());
                reword(&check.name, finding);
            }
        }
    }
}

/// Replaces text that blames something other than the crash.
fn reword(check: &str, finding: &mut Finding) {
    if check == "failover" {
        finding.headline = "Failover was not tested.".to_owned();
        finding.explanation = "No leader was replaced before the crash.".to_owned();
    } else if finding.anomaly == "held-up" {
        finding.headline = "The cluster was unavailable for too long.".to_owned();
    }
}

fn outages<'a>(
    crashes: &[&Problem],
    events: &'a [(u32, ProcessEvent)],
    reports: &'a CrashReports,
    history: Option<&History>,
) -> Vec<Outage<'a>> {
    let outage = |life: Life<'a>| {
        let first = life.failures(history).into_iter().next()?;
        let from_ns = life.out_since_ns(first.at_ns?, history)?;
        let is_back = |event: &&ProcessEvent| {
            event.node == life.node
                && event.time_ns > from_ns
                && event.change == ProcessChange::Ready
        };
        let back = events.iter().map(|(_, event)| event).find(is_back);
        let span = (from_ns, back.map_or(u64::MAX, |event| event.time_ns));
        let own = identity(&first);
        let crash = crashes.iter().find(|crash| identity(crash) == own)?;
        Some(Outage { node: life.node, span, cause: crash.as_cause() })
    };
    lives(events, reports).into_iter().filter_map(outage).collect()
}

/// The time that a finding is about. `None` if no crash can explain it.
fn span_of(check: &str, finding: &Problem, end_ns: u64) -> Option<Span> {
    if ["liveness", "recovery"].contains(&check) || finding.anomaly == "never-caught-up" {
        let at_ns = finding.at_ns?;
        return Some((at_ns, finding.until_ns.unwrap_or(0).max(at_ns + 1)));
    }
    let is_incomplete = finding.state == CheckState::Undecided && NEED_NODES.contains(&check);
    (is_incomplete && !finding.has_other_cause).then_some((end_ns, end_ns + 1))
}

/// The nodes that were out for more than half of `span`, each with its first outage in it.
fn out_during<'a>(outages: &'a [Outage<'a>], span: Span) -> Vec<&'a Outage<'a>> {
    let mut by_node: BTreeMap<&str, Vec<&Outage<'_>>> = BTreeMap::new();
    for outage in outages.iter().filter(|it| overlap_ns(it.span, span) > 0) {
        by_node.entry(outage.node).or_default().push(outage);
    }
    let is_mostly_out = |own: &Vec<&Outage<'_>>| {
        let spans = union(own.iter().map(|it| it.span).collect());
        spans.into_iter().map(|it| overlap_ns(it, span)).sum::<u64>() > (span.1 - span.0) / 2
    };
    by_node.into_values().filter(is_mostly_out).map(|own| own[0]).collect()
}

fn concerns(finding: &Problem, node: &str) -> bool {
    finding.nodes.iter().chain(&finding.depends_on).any(|own| own == node)
}
