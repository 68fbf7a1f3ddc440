//! The text of an isolation anomaly that all outputs share: its dependencies and the levels that it
//! violates.

use whitewater_checker::analysis::{Analysis, Finding};
use whitewater_checker::txn::{Cycle, CycleTransaction, Level, Levels};

use crate::words::listed;

/// For an isolation anomaly, one line for each dependency and one for the levels that it violates.
/// Empty for any other finding.
pub fn isolation_lines(finding: &Finding) -> Vec<String> {
    let Some(cycle) = finding.cycle() else { return Vec::new() };
    let edges = cycle.edges.iter().map(|edge| {
        format!("{} → {} ({}): {}.", edge.from, edge.to, edge.kind.word(), edge.reason)
    });
    edges.chain(violates(&cycle)).collect()
}

/// A finding's evidence for display. For an isolation anomaly, that is its transactions followed by
/// its [`isolation_lines`].
pub fn evidence(finding: &Finding) -> Vec<String> {
    let Some(cycle) = finding.cycle() else { return finding.evidence.clone() };
    let transaction = |it: &CycleTransaction| {
        let steps: Vec<&str> = it.steps.iter().map(|step| step.text.as_str()).collect();
        format!("{} ({}, line {}): {}", it.label, origin(it), it.line, steps.join(", "))
    };
    cycle.transactions.iter().map(transaction).chain(isolation_lines(finding)).collect()
}

/// The recorded lines that support a finding. An isolation anomaly has none.
pub(crate) fn recorded_lines(finding: &Finding) -> &[String] {
    if finding.cycle().is_some() { &[] } else { &finding.evidence }
}

/// Who ran a transaction and how it ended, as in `client 3 on n1, committed`.
pub(crate) fn origin(transaction: &CycleTransaction) -> String {
    let node = transaction.node.as_ref().map(|node| format!(" on {node}")).unwrap_or_default();
    let outcome = match transaction.outcome.as_str() {
        "ok" => "committed",
        "fail" => "aborted",
        _ => "outcome unknown",
    };
    format!("client {}{node}, {outcome}", transaction.process)
}

/// The sentence on the levels that an anomaly violates.
pub(crate) fn violates(cycle: &Cycle) -> Option<String> {
    let weakest = cycle.weakest_violated();
    let stronger =
        if cycle.violates.len() > weakest.len() { ", and every stronger level" } else { "" };
    (!weakest.is_empty()).then(|| format!("This violates {}{stronger}.", names(&weakest)))
}

/// The result at every level, if the history has transactions.
pub(crate) fn levels(analysis: &Analysis) -> Option<Levels> {
    analysis.checks.iter().find_map(|check| check.levels())
}

/// The sentence on the strongest levels that the whole history satisfies.
pub(crate) fn satisfied(levels: &Levels) -> Option<String> {
    let strongest = levels.strongest_holding();
    (!strongest.is_empty()).then(|| format!("The history satisfies {}.", names(&strongest)))
}

fn names(levels: &[Level]) -> String {
    listed(&levels.iter().map(|level| level.name()).collect::<Vec<_>>())
}
