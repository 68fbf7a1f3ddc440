//! The text of an isolation anomaly that all outputs share: its dependencies and the levels that it
//! violates.

use whitewater_history::analysis::{Analysis, Finding};
use whitewater_history::txn::{Cycle, CycleTransaction, Edge, Level, Levels};

use crate::format::words::listed;

/// For a dependency cycle, one line with the reason for each edge. Empty for any other finding, and
/// if the explanation already gives every reason, as it does for a short cycle.
pub fn isolation_lines(finding: &Finding) -> Vec<String> {
    let Some(cycle) = finding.cycle().filter(Cycle::is_closed) else { return Vec::new() };
    let explanation = finding.explanation.to_lowercase();
    if cycle.edges.iter().all(|edge| explanation.contains(&edge.reason.to_lowercase())) {
        return Vec::new();
    }
    let line = |edge: &Edge| {
        format!("{} → {} ({}): {}.", edge.from, edge.to, edge.kind.word(), edge.reason)
    };
    cycle.edges.iter().map(line).collect()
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

/// The indices of a transaction's steps at which an edge starts or ends.
pub(crate) fn steps_with_edges(cycle: &Cycle, label: &str) -> Vec<usize> {
    let ends = cycle.edges.iter().flat_map(|it| [(&it.from, it.from_step), (&it.to, it.to_step)]);
    ends.filter_map(|(own, step)| step.filter(|_| own == label)).collect()
}

/// The text for a transaction's bar in the picture of a cycle: only the steps that have an edge.
pub(crate) fn caption(cycle: &Cycle, label: &str) -> Option<String> {
    let transaction = cycle.transactions.iter().find(|it| it.label == label)?;
    let used = steps_with_edges(cycle, label);
    let steps = transaction.steps.iter().enumerate();
    let mut texts: Vec<&str> =
        steps.map(|(at, step)| if used.contains(&at) { &*step.text } else { "…" }).collect();
    texts.dedup_by(|one, other| [*one, *other] == ["…"; 2]);
    let is_plain = cycle.is_closed() && transaction.outcome == "ok" && !used.is_empty();
    is_plain.then(|| texts.join("; "))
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
pub(crate) fn satisfied(analysis: &Analysis) -> Option<String> {
    let strongest = levels(analysis)?.strongest_holding();
    (!strongest.is_empty()).then(|| format!("The history satisfies {}.", names(&strongest)))
}

fn names(levels: &[Level]) -> String {
    listed(&levels.iter().map(|level| level.name()).collect::<Vec<_>>())
}
