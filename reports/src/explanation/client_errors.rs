//! Chooses the client errors that are shown beside a verdict.

use std::path::Path;

use whitewater_checker::Verdict;
use whitewater_checker::internal::ErrorGroup;
use whitewater_checker::internal::StartedBy;
use whitewater_checker::internal::health::is_examined;
use whitewater_checker::run::ranking::{self, CheckLevel};
use whitewater_checker::store::run_folder::RunRecord;
use whitewater_checker::store::statistics::Statistics;
use whitewater_history::analysis::Finding;
use whitewater_history::internal::SharedSort;

use super::correlation::Correlation;
use crate::format::words::{Clock, counted, listed, shortened, thousands};

const GROUPS_MAX: usize = 3;
const TEXT_MAX: usize = 200;
const PERIODS_MAX: usize = 3;

/// The most frequent errors of the time that the leading finding is about.
#[derive(Debug)]
pub(crate) struct ErrorDigest {
    pub(crate) title: String,
    /// The key, if all of the errors are about the same.
    pub(crate) key: Option<String>,
    /// How often, where and when each error occurred, and its text.
    pub(crate) errors: Vec<(String, String)>,
}

impl ErrorDigest {
    /// `None` if the verdict is not about failing requests, or no request failed.
    pub(crate) fn read(folder: &Path, record: &RunRecord) -> Option<ErrorDigest> {
        let (check, finding) = ranking::leading(&record.analysis)?;
        let period = finding.at_ns.zip(finding.until_ns);
        let is_about_service = ranking::check_level(&check.name) == CheckLevel::Service
            && check.name != "final-state"
            && !is_examined(&finding.anomaly);
        if record.verdict == Verdict::Violation && !is_about_service {
            return None;
        }
        // The other checks look at the whole run, but these are about its end.
        let is_about_end = ["run", "healing", "durability", "agreement", "final-state"]
            .contains(&check.name.as_str());
        let last = record.phases.iter().find(|(name, _)| name == "final" && is_about_end);
        let windows = [
            (period, " in that time"),
            (last.map(|it| (it.1, u64::MAX)), " in the final phase"),
            (Some((0, u64::MAX)), ""),
        ];
        windows.into_iter().find_map(|(window, when)| {
            let mut groups = ErrorGroup::read_all(folder, window?);
            groups.retain(|group| !group.is_lost_race);
            let more = if groups.len() > GROUPS_MAX {
                format!(" ({GROUPS_MAX} of {} kinds)", groups.len())
            } else {
                String::new()
            };
            let error = |it: &ErrorGroup| {
                (occurrence(it, Clock(record.origin_ns)), shortened(&it.example, TEXT_MAX))
            };
            let errors: Vec<_> = groups.iter().take(GROUPS_MAX).map(error).collect();
            let key = groups
                .first()?
                .key
                .clone()
                .filter(|_| groups.iter().all(|it| it.key == groups[0].key));
            Some(ErrorDigest { title: format!("Client errors{when}{more}:"), key, errors })
        })
    }

    pub(crate) fn lines(&self) -> impl Iterator<Item = String> {
        self.errors.iter().map(|(occurrence, text)| format!("{occurrence}: {text}"))
    }
}

/// Quotes the error of a witness's operation that was recorded as failed. It may not have been a definite one.
pub(crate) fn refused_write(
    folder: &Path,
    finding: &Finding,
    statistics: &Statistics,
    started_by: StartedBy,
) -> Option<Correlation> {
    let failed = finding.witness.as_ref()?.operations.iter().find(|it| it.outcome == "fail")?;
    let (label, end_ns) = (&failed.label, failed.completed_at_ns?);
    let error = ErrorGroup::read_all(folder, (end_ns, end_ns))
        .into_iter()
        .find(|it| it.key == finding.key && !it.is_lost_race)?;
    let remedy = match started_by {
        StartedBy::Test => "return `ClientError::unknown` for it",
        _ => "add an [[errors]] rule with means = \"unknown\"",
    };
    let quote = format!(
        "The error of {label} was: {}. If the server does not promise that this has no effect, {remedy}.",
        shortened(&error.example, TEXT_MAX)
    );
    let fault = statistics
        .in_force()
        .filter(|(it, span)| it.effective && span.0 <= end_ns && span.1 >= failed.invoked_at_ns)
        .last()
        .map(|it| it.0);
    let during = fault.map(|it| {
        format!(
            "Fault {} ({}, {}) was active while {label} was open.",
            it.id,
            it.name,
            listed(&it.nodes)
        )
    });
    Some(Correlation {
        sentences: [quote].into_iter().chain(during).collect(),
        fault: fault.map(|it| it.id),
    })
}

/// For example `48 from n5 (40) and n1 (8), 11.4–26.1 s`.
fn occurrence(group: &ErrorGroup, clock: Clock) -> String {
    let mut nodes: Vec<_> = group.times_ns.iter().collect();
    nodes.order_by_key(|(_, times)| std::cmp::Reverse(times.len()));
    let nodes = match &nodes[..] {
        [(only, _)] => vec![(*only).clone()],
        all => all
            .iter()
            .map(|(node, times)| format!("{node} ({})", thousands(times.len() as u64)))
            .collect(),
    };
    let key = group.key.as_ref().map(|key| format!(" for key {key}")).unwrap_or_default();
    format!(
        "{} from {}{key}, {}",
        thousands(group.count()),
        listed(&nodes),
        periods(&group.periods(None), clock, PERIODS_MAX)
    )
}

/// Lists the periods, or sums them up if there are more than `most`.
pub(crate) fn periods(all: &[(u64, u64)], clock: Clock, most: usize) -> String {
    match all {
        [first, .., last] if all.len() > most => format!(
            "{} within {}",
            counted(all.len() as u64, "period"),
            clock.period((first.0, last.1))
        ),
        all => all.iter().map(|it| clock.period(*it)).collect::<Vec<_>>().join(", "),
    }
}
