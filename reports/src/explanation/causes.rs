//! What a report shows around its headline: the data that a power loss destroyed, the findings
//! that follow from a crash, and the known findings.

use std::ptr;

use whitewater_checker::Verdict;
use whitewater_checker::internal::{power_loss_in, unused_known_entries};
use whitewater_checker::recording::fault::FaultRecord;
use whitewater_checker::run::ranking::{self, Found};
use whitewater_checker::store::run_folder::RunRecord;
use whitewater_checker::store::statistics::Statistics;
use whitewater_history::analysis::{Analysis, Finding};

use crate::format::words::{Clock, counted, group_by_key};

#[derive(Debug, Default)]
pub(crate) struct Causes<'a> {
    /// A sentence on the last power loss before the leading violation, if it destroyed any data.
    pub(crate) data_lost: Option<String>,
    /// The first known finding of each signature. Its anomaly class is that signature.
    pub(crate) known: Vec<&'a Finding>,
    /// A note for each known signature that did not occur or has expired.
    pub(crate) absent: Vec<&'a str>,
    /// Each crash with a finding that follows from it.
    links: Vec<(&'a Finding, Found<'a>)>,
    all_known: &'a [Finding],
}

impl<'a> Causes<'a> {
    pub(crate) fn from_record(record: &'a RunRecord, statistics: &Statistics) -> Causes<'a> {
        let analysis = &record.analysis;
        let leading = ranking::leading(analysis).map(|(_, finding)| finding);
        let check = ranking::known_findings(analysis);
        let all_known = check.map_or(&[][..], |check| &check.findings);
        let known = group_by_key(all_known.iter().map(|finding| (&finding.anomaly, finding)));
        let is_shown =
            |finding| leading.into_iter().chain(all_known).any(|it| ptr::eq(it, finding));
        let others = ranking::ranked(analysis).into_iter().filter(|found| !is_shown(found.1));
        let violation = leading.filter(|_| record.verdict == Verdict::Violation);
        Causes {
            data_lost: violation.and_then(|it| data_lost(it, statistics, Clock(record.origin_ns))),
            known: known.into_iter().map(|(_, repeats)| repeats[0]).collect(),
            absent: check.into_iter().flat_map(unused_known_entries).collect(),
            links: others.filter_map(|it| Some((ranking::cause(analysis, it.1)?.1, it))).collect(),
            all_known,
        }
    }

    /// Mentions a power loss only if it is one of these faults.
    pub(crate) fn limit_to(
        &mut self,
        ids: &[u32],
        finding: &Finding,
        statistics: &Statistics,
        clock: Clock,
    ) {
        let faults =
            statistics.faults.iter().filter(|it| ids.contains(&it.record.id)).cloned().collect();
        self.data_lost = data_lost(finding, &Statistics { faults, ..Statistics::default() }, clock);
    }

    /// Whether a finding is shown as known or under its cause, instead of among the others.
    pub(crate) fn has(&self, finding: &Finding) -> bool {
        let linked = self.links.iter().map(|(_, (_, consequence))| *consequence);
        linked.chain(self.all_known).any(|it| ptr::eq(it, finding))
    }

    /// The number of findings that it [has](Self::has).
    pub(crate) fn count(&self) -> u64 {
        (self.links.len() + self.all_known.len()) as u64
    }

    /// One line for each kind of finding that follows from `cause`.
    pub(crate) fn consequences(&self, cause: &Finding) -> Vec<String> {
        let own = self.links.iter().filter(|(it, _)| ptr::eq(*it, cause));
        let lines = own.map(|(_, (check, finding))| match check.name.as_str() {
            // The headlines of crashes are all alike.
            "processes" => finding.explanation.clone(),
            _ => finding.headline.clone(),
        });
        let kinds = group_by_key(lines.map(|line| (line, ()))).into_iter();
        let line = |(line, repeats): (String, Vec<()>)| match repeats.len() {
            1 => line,
            count => format!("{} ({count} findings).", line.trim_end_matches('.')),
        };
        kinds.map(line).collect()
    }
}

/// For example `2 known findings`. `None` if none occurred.
pub(crate) fn known_in_words(analysis: &Analysis) -> Option<String> {
    let findings = ranking::known_findings(analysis)?.findings.iter();
    let count = group_by_key(findings.map(|finding| (&finding.anomaly, ()))).len() as u64;
    (count > 0).then(|| counted(count, "known finding"))
}

/// Describes the last power loss before a finding that destroyed data on the node where the finding
/// first occurred, or on any node if it names none.
fn data_lost(finding: &Finding, statistics: &Statistics, clock: Clock) -> Option<String> {
    let at_ns = finding.at_ns?;
    let faults = statistics.faults.iter().map(|fault| &fault.record);
    let describe = |fault: &FaultRecord| {
        let from_ns = fault.started_at_ns.filter(|from_ns| *from_ns <= at_ns)?;
        let is_own = |node: &str| finding.nodes.first().is_none_or(|own| own == node);
        let losses = fault.effects.iter().filter_map(|effect| power_loss_in(effect));
        let losses = losses.filter(|(node, _)| is_own(node));
        let losses: Vec<String> = losses.map(|(node, loss)| format!("{node} {loss}")).collect();
        // The other hints date a fault from its effect too.
        let (id, when) = (fault.id, clock.moment(fault.effective_at_ns.unwrap_or(from_ns)));
        (!losses.is_empty()).then(|| format!("In fault {id} at {when}, {}.", losses.join("; ")))
    };
    faults.rev().find_map(describe)
}

#[cfg(test)]
mod tests {
    use whitewater_checker::store::statistics::FaultStatistics;

    use super::*;

    #[test]
    fn the_last_loss_of_the_failed_node_is_shown() {
        let fault = |id: u32, node: &str, loss: &str| {
            let effects =
                vec![format!("{node}: exited with signal 9 (power loss: {loss}) after 2 ms")];
            let started_at_ns = Some(u64::from(id) * 1_000_000_000);
            let record = FaultRecord { id, effects, started_at_ns, ..FaultRecord::default() };
            FaultStatistics { record, ..FaultStatistics::default() }
        };
        let faults = vec![
            fault(1, "n3", "lost 36 bytes not synced (node-id: 36)"),
            fault(2, "n1", "lost 5 bytes not synced (wal: 5)"),
            fault(3, "n3", "lost 0 bytes not synced"),
            fault(4, "n3", "lost none of 9 bytes not synced (wal: 9)"),
            fault(6, "n3", "lost 7 bytes not synced (later: 7)"),
        ];
        let statistics = Statistics { faults, ..Statistics::default() };
        let lost = |nodes: &[&str]| {
            let nodes = nodes.iter().map(|node| (*node).to_owned()).collect();
            let finding = Finding { at_ns: Some(5_000_000_000), nodes, ..Finding::default() };
            data_lost(&finding, &statistics, Clock(0))
        };
        let expected = "In fault 1 at 1.000 s, n3 lost 36 bytes not synced (node-id: 36).";
        assert_eq!(lost(&["n3", "n1"]).unwrap(), expected);
        assert!(lost(&[]).unwrap().contains("n1 lost 5 bytes"));
        assert_eq!(lost(&["n2"]), None);
    }
}
