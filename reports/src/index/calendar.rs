//! The data behind the index grid: the nightly campaigns with their planned and finished runs, and
//! the marks that summarize them.

use std::collections::{BTreeMap, BTreeSet};

use whitewater_checker::Verdict;
use whitewater_checker::store::run_folder::night::{
    Campaign, CampaignRun, CampaignRunResult, KnownFailure,
};
use whitewater_history::internal::SharedSort;

use super::entries::{Entry, readable};
use crate::format::palette::{VerdictStyle, verdict_style};
use crate::triage::is_regression_test;

/// The maximum number of campaigns shown: six weeks.
const CAMPAIGNS_MAX: usize = 42;

#[derive(Debug, Default)]
pub(super) struct Column<'a> {
    pub(super) name: String,
    /// The campaign's profile in whitewater.toml. `None` if its record is gone.
    pub(super) profile: Option<&'a str>,
    pub(super) began: String,
    /// One sentence for each missing or unfinished shard.
    pub(super) gaps: Vec<String>,
    /// The number of shards. 0 if the record is gone.
    pub(super) shards: usize,
    pub(super) runs: Vec<CalendarRun<'a>>,
}

impl Column<'_> {
    /// The number of scenarios that test the server.
    pub(super) fn scenarios(&self) -> u64 {
        let own = self.runs.iter().filter(|it| !it.has_expectation);
        own.map(|it| it.scenario).collect::<BTreeSet<_>>().len() as u64
    }
}

/// A planned or finished run of a campaign.
#[derive(Clone, Debug)]
pub(super) struct CalendarRun<'a> {
    pub(super) scenario: &'a str,
    pub(super) is_control: bool,
    /// Whether it tests the setup instead of the server. That includes controls that must pass.
    pub(super) has_expectation: bool,
    pub(super) mark: Mark,
    /// The run's index entry, if it has a folder or a line in index.jsonl.
    pub(super) entry: Option<&'a Entry>,
    /// The run's result in the campaign's record.
    pub(super) end: Option<&'a CampaignRunResult>,
}

impl<'a> CalendarRun<'a> {
    /// A run that was started manually.
    pub(super) fn by_hand(entry: &'a Entry) -> CalendarRun<'a> {
        let is_control = entry.is_canary();
        let (scenario, mark) = (&*entry.line.scenario, Mark::of_run(entry, is_control));
        CalendarRun {
            scenario,
            is_control,
            has_expectation: is_control,
            mark,
            entry: Some(entry),
            end: None,
        }
    }

    /// The run's headline, or the reason why it could not be executed.
    pub(super) fn headline(&self) -> &str {
        let failed = self.end.and_then(|end| end.failed.as_deref());
        let recorded = self.end.and_then(|end| end.headline.as_deref());
        let headline = self.entry.map(|entry| entry.line.figures.headline.as_str());
        // The last run of a reproducer may have passed, although the reproducer is undecided.
        let is_violation = self.end.is_some_and(|end| end.verdict == Verdict::Violation);
        let doubt = recorded.filter(|_| !is_violation && self.mark != Mark::Objective);
        failed.or(doubt).or(headline).or(recorded).unwrap_or_default()
    }
}

/// The columns of the most recent campaigns, oldest first.
pub(super) fn columns_of_campaigns<'a>(
    entries: &'a [Entry],
    campaigns: &'a [Campaign],
) -> Vec<Column<'a>> {
    let mut columns: BTreeMap<&str, Column<'a>> = BTreeMap::new();
    let by_id: BTreeMap<&str, &Entry> =
        entries.iter().map(|entry| (entry.line.id.as_str(), entry)).collect();
    let newest = campaigns.iter().max_by_key(|campaign| campaign.started_at());
    let day = newest.and_then(Campaign::started_at).and_then(|at| at.get(..10)).unwrap_or_default();
    let known = newest.into_iter().flat_map(Campaign::known);
    let known = Vec::from_iter(known.filter(|it| *day <= *it.expires));
    let mut violations = BTreeSet::new();
    for campaign in campaigns {
        let runs: Vec<CalendarRun<'a>> = planned(campaign, &by_id, &known);
        let is_told =
            |run: &&CalendarRun<'_>| run.end.is_some_and(|it| it.verdict == Verdict::Violation);
        violations.extend(runs.iter().filter(is_told).filter_map(|run| Some(&*run.entry?.line.id)));
        let column = Column {
            name: campaign.name.clone(),
            profile: campaign.records().next().map(|record| record.profile.as_str()),
            began: campaign.started_at().map(readable).unwrap_or_default(),
            gaps: campaign.gaps(),
            shards: campaign.shards.len(),
            runs,
        };
        columns.insert(&campaign.name, column);
    }
    for entry in entries.iter().filter(|entry| !violations.contains(entry.line.id.as_str())) {
        let Some((campaign, is_control)) = entry.campaign() else { continue };
        // The record has the results. The other runs are seeds of a reproducer or interrupted attempts, and their
        // passes mean nothing. A violation always counts, also one that a later check has found.
        let has_record = columns.get(campaign).is_some_and(|it| it.shards > 0);
        if has_record && (is_control || entry.line.verdict() != Verdict::Violation) {
            continue;
        }
        let column = columns.entry(campaign).or_insert_with(|| {
            let (name, began) = (campaign.to_owned(), entry.began.clone());
            Column { name, began, ..Column::default() }
        });
        let mark = match Mark::of_run(entry, is_control) {
            Mark::Held if is_regression_test(&entry.line.scenario) => Mark::Undecided,
            mark => allowed(mark, entry.signature(), &known),
        };
        let run = CalendarRun::by_hand(entry);
        column.runs.push(CalendarRun { is_control, has_expectation: is_control, mark, ..run });
    }
    let mut columns: Vec<Column<'a>> = columns.into_values().collect();
    columns.order_by(|one, other| (&one.began, &one.name).cmp(&(&other.began, &other.name)));
    columns.drain(..columns.len().saturating_sub(CAMPAIGNS_MAX));
    columns
}

fn planned<'a>(
    campaign: &'a Campaign,
    by_id: &BTreeMap<&str, &'a Entry>,
    known: &[&KnownFailure],
) -> Vec<CalendarRun<'a>> {
    let mut runs = Vec::new();
    for record in campaign.records() {
        let waiting = if record.ended_at.is_some() { Mark::NotMade } else { Mark::Open };
        runs.extend(record.runs.iter().map(|run| {
            let end = run.ended.as_ref();
            let entry = end.and_then(|end| by_id.get(end.run.as_deref()?).copied());
            let mark = end.map_or(waiting, |end| mark(run, end, known));
            let is_control = run.is_to_fail();
            CalendarRun {
                scenario: &run.scenario,
                is_control,
                has_expectation: run.expect.is_some(),
                mark,
                entry,
                end,
            }
        }));
    }
    runs
}

/// The mark of a campaign run, from the campaign's record alone. One entry of it may stand for many runs.
fn mark(run: &CampaignRun, end: &CampaignRunResult, known: &[&KnownFailure]) -> Mark {
    let is_control = run.is_to_fail();
    match (Mark::from_verdict(end.verdict, is_control), end.exit) {
        _ if end.failed.is_some() => Mark::Failed,
        // The control found a violation, but not the expected one.
        (Mark::Held, 1..) if is_control => Mark::Undecided,
        // An objective was not measured, or was missed.
        (Mark::Held, 3 | 5) => Mark::Objective,
        (Mark::Held, 1..) => Mark::Failed,
        // A known failure does not excuse other violations in the same run.
        (Mark::Broken, _) if !end.beside.is_empty() => Mark::Broken,
        (mark, _) => allowed(mark, end.signature.as_deref(), known),
    }
}

/// `known` has the entries of the newest campaign that have not expired.
fn allowed(mark: Mark, signature: Option<&str>, known: &[&KnownFailure]) -> Mark {
    let is_known = signature.is_some_and(|signature| known.iter().any(|it| it.is_about(signature)));
    if is_known && mark == Mark::Broken { Mark::Known } else { mark }
}

pub(super) fn names<'a>(columns: &[Column<'a>], is_control: bool) -> Vec<&'a str> {
    let runs = columns.iter().flat_map(|column| &column.runs);
    let own = runs.filter(|run| run.is_control == is_control).map(|run| run.scenario);
    own.collect::<BTreeSet<&str>>().into_iter().collect()
}

/// The history of one scenario or control.
pub(super) struct Row<'a> {
    pub(super) name: &'a str,
    pub(super) is_control: bool,
    /// The name and the runs of each point.
    pub(super) points: Vec<(&'a str, Vec<&'a CalendarRun<'a>>)>,
}

/// The rows of all scenarios, or of all controls. A campaign always has a point, even if the
/// scenario did not run in it. Manual runs have no empty points.
pub(super) fn rows<'a>(
    columns: &'a [Column<'a>],
    unit: &'static str,
    is_control: bool,
) -> impl Iterator<Item = Row<'a>> {
    names(columns, is_control).into_iter().map(move |name| {
        let own = |run: &&CalendarRun<'_>| run.scenario == name && run.is_control == is_control;
        let points = columns.iter().map(|it| (&*it.name, it.runs.iter().filter(own).collect()));
        let points =
            points.filter(|(_, runs): &(_, Vec<_>)| unit == "campaign" || !runs.is_empty());
        Row { name, is_control, points: points.collect() }
    })
}

pub(super) fn worst(runs: &[&CalendarRun<'_>]) -> Mark {
    runs.iter().map(|run| run.mark).max().unwrap_or_default()
}

/// The run that a cell represents: the first of the worst runs, preferably one with a report.
pub(super) fn leading<'a>(runs: &[&'a CalendarRun<'a>]) -> Option<&'a CalendarRun<'a>> {
    let worst = worst(runs);
    let mut own = runs.iter().filter(|run| run.mark == worst);
    let has_report =
        |run: &&&CalendarRun<'_>| run.entry.is_some_and(|entry| !entry.link.is_empty());
    own.clone().find(has_report).or_else(|| own.next()).copied()
}

/// The link of a known failure, if it is an HTTP URL. Other schemes, such as `javascript:`, are
/// unsafe.
pub(super) fn address(known: &KnownFailure) -> String {
    let is_page = ["https://", "http://"].iter().any(|scheme| known.link.starts_with(scheme));
    if is_page { known.link.clone() } else { String::new() }
}

/// The outcome of a run in the index, ordered by increasing severity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mark {
    /// The run was planned or expected, but did not take place.
    #[default]
    NotMade,
    /// The run passed. For a control, its bug was found.
    Held,
    /// The run passed, but an objective was missed or not measured.
    Objective,
    /// The run is in progress or was killed.
    Open,
    Undecided,
    /// The run could not be executed.
    Failed,
    /// A known violation. This is not a pass.
    Known,
    /// A violation. For a control, its bug was missed.
    Broken,
}

impl Mark {
    pub(super) fn from_verdict(verdict: Verdict, is_control: bool) -> Mark {
        match (verdict, is_control) {
            (Verdict::Violation, true) | (Verdict::Pass, false) => Mark::Held,
            (Verdict::Violation, false) | (Verdict::Pass, true) => Mark::Broken,
            (Verdict::Undecided, _) => Mark::Undecided,
            (Verdict::Error, _) => Mark::Failed,
        }
    }

    pub(super) fn of_run(entry: &Entry, is_control: bool) -> Mark {
        match Mark::from_verdict(entry.line.verdict(), is_control) {
            _ if entry.is_incomplete => Mark::Open,
            Mark::Held if !is_control && !entry.line.objectives.is_empty() => Mark::Objective,
            mark => mark,
        }
    }

    /// The appearance of this mark. Controls use different words.
    pub(super) fn shown(self, is_control: bool) -> VerdictStyle {
        let of = |word, sign, class, tone| VerdictStyle { word, sign, class, tone };
        match (self, is_control) {
            (Mark::NotMade, _) => of("NOT RUN", "·", "idle", "warn"),
            (Mark::Held, true) => VerdictStyle { word: "FOUND", ..verdict_style(Verdict::Pass) },
            (Mark::Held, false) => verdict_style(Verdict::Pass),
            (Mark::Objective, _) => of("PASS", "↓", "objective", "warn"),
            (Mark::Open, _) => of("INCOMPLETE", "…", "undecided", "warn"),
            (Mark::Undecided, _) => verdict_style(Verdict::Undecided),
            (Mark::Failed, _) => verdict_style(Verdict::Error),
            (Mark::Known, _) => of("KNOWN VIOLATION", "✕", "known", "warn"),
            (Mark::Broken, true) => {
                VerdictStyle { word: "MISSED", ..verdict_style(Verdict::Violation) }
            }
            (Mark::Broken, false) => verdict_style(Verdict::Violation),
        }
    }

    /// The verdict text and its colour class. A missed objective is still shown as a pass.
    pub(super) fn verdict(self, is_control: bool) -> (String, &'static str) {
        let shown = if self == Mark::Objective { Mark::Held } else { self }.shown(is_control);
        (format!("{} {}", shown.sign, shown.word), shown.tone)
    }

    pub(super) fn is_violation(self) -> bool {
        matches!(self, Mark::Known | Mark::Broken)
    }

    /// Whether the run took place and finished.
    pub(super) fn is_decided(self) -> bool {
        !matches!(self, Mark::NotMade | Mark::Open)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_control_that_passes_is_the_bad_news() {
        let of = |verdict, is_control| {
            let mark = Mark::from_verdict(verdict, is_control);
            (mark, mark.shown(is_control).word)
        };
        assert_eq!(of(Verdict::Violation, true), (Mark::Held, "FOUND"));
        assert_eq!(of(Verdict::Pass, true), (Mark::Broken, "MISSED"));
        assert_eq!(of(Verdict::Violation, false), (Mark::Broken, "VIOLATION"));
        assert_eq!(of(Verdict::Undecided, false), (Mark::Undecided, "UNDECIDED"));
    }
}
