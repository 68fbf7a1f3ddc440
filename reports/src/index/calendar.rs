//! The data behind the index grid: the nightly campaigns with their planned and finished runs, and
//! the marks that summarize them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use whitewater_checker::Verdict;
use whitewater_checker::store::rate::Rate;
use whitewater_checker::store::run_folder::night::{
    Campaign, CampaignRun, CampaignRunResult, KnownFailure,
};
use whitewater_history::internal::SharedSort;

use super::entries::{Entry, readable};
use crate::format::palette::{VerdictStyle, verdict_style};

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
        let headline = self.entry.map(|entry| entry.line.figures.headline.as_str());
        failed.or(headline).unwrap_or_default()
    }

    pub(super) fn signature(&self) -> Option<&str> {
        let of_end = self.end.and_then(|end| end.signature.as_deref());
        self.entry.and_then(Entry::signature).or(of_end)
    }
}

/// The newest campaign's known failures by signature, each with whether it has expired.
pub(super) type KnownFailures<'a> = BTreeMap<&'a str, (&'a KnownFailure, bool)>;

/// The known failure that is about a signature, preferably one that has not expired.
pub(super) fn known_failure<'a, 'b>(
    known: &'b KnownFailures<'a>,
    signature: &str,
) -> Option<&'b (&'a KnownFailure, bool)> {
    let about = known.values().filter(|(failure, _)| failure.is_about(signature));
    about.min_by_key(|(_, is_expired)| *is_expired)
}

/// The state to show for a signature, if it is a known failure.
pub(super) fn state_of_known(known: &KnownFailures<'_>, signature: Option<&str>) -> Option<State> {
    let (known, is_expired) = *known_failure(known, signature?)?;
    let state = match is_expired {
        true => State::new("bad", "✕ known, expired"),
        false => State::new("warn", "✕ known"),
    };
    let detail = format!("{}, until {}", known.owner, known.expires);
    Some(State { detail, link: address(known), ..state })
}

/// Reads the records of the campaigns recent enough to be shown. `entries` must be sorted oldest
/// first.
pub(super) fn read(runs_dir: &Path, entries: &[Entry]) -> Vec<Campaign> {
    let (mut seen, mut begun) = (BTreeSet::new(), Vec::new());
    begun.extend(
        entries.iter().filter_map(|it| Some(it.campaign()?.0)).filter(|it| seen.insert(*it)),
    );
    let older = &begun[..begun.len().saturating_sub(CAMPAIGNS_MAX)];
    let names =
        Campaign::names(runs_dir).into_iter().filter(|name| !older.contains(&name.as_str()));
    names.filter_map(|name| Campaign::read(runs_dir, &name)).collect()
}

/// The columns of the most recent campaigns, oldest first, and the known failures of the newest
/// one.
pub(super) fn columns_of_campaigns<'a>(
    entries: &'a [Entry],
    campaigns: &'a [Campaign],
) -> (Vec<Column<'a>>, KnownFailures<'a>) {
    let mut columns: BTreeMap<&str, Column<'a>> = BTreeMap::new();
    let by_id: BTreeMap<&str, &Entry> =
        entries.iter().map(|entry| (entry.line.id.as_str(), entry)).collect();
    let newest = campaigns.iter().max_by_key(|campaign| campaign.started_at());
    let day = newest.and_then(Campaign::started_at).and_then(|at| at.get(..10)).unwrap_or_default();
    let mut known = KnownFailures::new();
    for failure in newest.into_iter().flat_map(Campaign::known) {
        known.entry(&failure.signature).or_insert((failure, *failure.expires < *day));
    }
    let mut listed = BTreeSet::new();
    for campaign in campaigns {
        let runs: Vec<CalendarRun<'a>> = planned(campaign, &by_id, &known);
        listed.extend(runs.iter().filter_map(|run| Some(run.entry?.line.id.as_str())));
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
    for entry in entries.iter().filter(|entry| !listed.contains(entry.line.id.as_str())) {
        let Some((campaign, is_control)) = entry.campaign() else { continue };
        // A resumed campaign repeats the run that was interrupted. Ignore the interrupted attempt
        // unless it found a violation.
        let mut runs = campaigns.iter().filter(|it| it.name == campaign).flat_map(Campaign::runs);
        let is_same = |run: &CampaignRun| {
            run.scenario == entry.line.scenario && Some(run.seed) == entry.line.seed
        };
        if entry.line.verdict() != Verdict::Violation
            && runs.any(|run| run.ended.is_some() && is_same(run))
        {
            continue;
        }
        let column = columns.entry(campaign).or_insert_with(|| {
            let (name, began) = (campaign.to_owned(), entry.began.clone());
            Column { name, began, ..Column::default() }
        });
        let mark = allowed(Mark::of_run(entry, is_control), entry.signature(), &known);
        let run = CalendarRun::by_hand(entry);
        column.runs.push(CalendarRun { is_control, has_expectation: is_control, mark, ..run });
    }
    let mut columns: Vec<Column<'a>> = columns.into_values().collect();
    columns.order_by(|one, other| (&one.began, &one.name).cmp(&(&other.began, &other.name)));
    columns.drain(..columns.len().saturating_sub(CAMPAIGNS_MAX));
    (columns, known)
}

fn planned<'a>(
    campaign: &'a Campaign,
    by_id: &BTreeMap<&str, &'a Entry>,
    known: &KnownFailures<'_>,
) -> Vec<CalendarRun<'a>> {
    let mut runs = Vec::new();
    for record in campaign.records() {
        let waiting = if record.ended_at.is_some() { Mark::NotMade } else { Mark::Open };
        runs.extend(record.runs.iter().map(|run| {
            let end = run.ended.as_ref();
            let entry = end.and_then(|end| by_id.get(end.run.as_deref()?).copied());
            let mark = end.map_or(waiting, |end| mark(run, end, entry, known));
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

/// The mark of a campaign run. The run's own entry takes precedence over the campaign's record,
/// because the run may have been checked again since.
fn mark(
    run: &CampaignRun,
    end: &CampaignRunResult,
    entry: Option<&Entry>,
    known: &KnownFailures<'_>,
) -> Mark {
    let is_control = run.is_to_fail();
    if end.failed.is_some() {
        return Mark::Failed;
    }
    let mark = match entry {
        Some(entry) => Mark::of_run(entry, is_control),
        None => Mark::from_verdict(end.verdict, is_control),
    };
    match (mark, end.exit) {
        // The control found a violation, but not the expected one.
        (Mark::Held, 1..) if is_control => Mark::Undecided,
        (Mark::Held, 5) => Mark::Objective,
        // A known failure does not excuse other violations in the same run.
        (Mark::Broken, _) if !end.beside.is_empty() => mark,
        _ => allowed(mark, entry.and_then(Entry::signature).or(end.signature.as_deref()), known),
    }
}

fn allowed(mark: Mark, signature: Option<&str>, known: &KnownFailures<'_>) -> Mark {
    match signature.and_then(|signature| known_failure(known, signature)) {
        Some((_, false)) if mark == Mark::Broken => Mark::Known,
        _ => mark,
    }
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
    /// The unit of a point: `night`, or `run` for manual runs.
    pub(super) unit: &'static str,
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
        Row { name, is_control, unit, points: points.collect() }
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

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct State {
    pub(super) class: &'static str,
    pub(super) text: String,
    /// Small print below the text.
    pub(super) detail: String,
    /// The URL for the detail. Empty if there is none.
    pub(super) link: String,
}

impl State {
    pub(super) fn new(class: &'static str, text: impl Into<String>) -> State {
        State { class, text: text.into(), ..State::default() }
    }
}

pub(super) fn interval(rate: Rate) -> String {
    let (low, high) = rate.interval();
    format!("95 % CI {:.0}–{:.0} %", low * 100.0, high * 100.0)
}

/// Classifies a row as new, flaky or persistently failing, by comparing its newest mark with the
/// earlier ones. `unit` is `night` or `run`.
pub(super) fn state(marks: &[Mark], unit: &str, is_control: bool) -> State {
    let decided: Vec<Mark> = marks.iter().copied().filter(|mark| mark.is_decided()).collect();
    let rate = Rate {
        hits: decided.iter().filter(|mark| mark.is_violation()).count() as u64,
        runs: decided.len() as u64,
    };
    let interval = interval(rate);
    // For a control, a failure means that its bug was missed.
    let prefix = if is_control { "missed " } else { "" };
    let Rate { hits, runs } = rate;
    let often = |class, text: String| State { detail: interval, ..State::new(class, text) };
    let is_bad = decided.last().is_some_and(|mark| mark.is_violation());
    match (hits, is_bad) {
        (0, _) => match marks.last() {
            Some(Mark::Undecided) => State::new("warn", "? undecided"),
            Some(Mark::Failed) => State::new("error", "! could not be run"),
            Some(Mark::Objective) => State::new("warn", "↓ objective missed"),
            _ => State::default(),
        },
        (1, true) if runs == 1 => State::new("bad", format!("✕ {prefix}in its only {unit}")),
        (1, true) if is_control => State::new("bad", "✕ missed"),
        (1, true) => State::new("bad", "✕ new"),
        (_, true) if hits == runs => State::new("bad", format!("✕ {prefix}in all {runs} {unit}s")),
        (_, true) => often("bad", format!("✕ {prefix}{hits} of {runs} {unit}s")),
        (_, false) => {
            let flaky = if is_control { "missed" } else { "flaky" };
            often("warn", format!("! {flaky} {hits} of {runs} {unit}s"))
        }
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

    #[test]
    fn a_row_shows_its_failure_rate() {
        let label = |marks: &[Mark], is_control| {
            let State { text, detail, .. } = state(marks, "campaign", is_control);
            [text, detail].join("|")
        };
        use Mark::{Broken, Held, Known, NotMade, Objective, Open, Undecided};
        assert_eq!(label(&[Held, Held], false), "|");
        assert_eq!(label(&[Held, Broken], false), "✕ new|");
        assert_eq!(label(&[Broken], false), "✕ in its only campaign|");
        assert_eq!(label(&[Broken, Known], false), "✕ in all 2 campaigns|");
        let marks = [&[Broken, Broken][..], &[Held; 40]].concat();
        assert_eq!(label(&marks, false), "! flaky 2 of 42 campaigns|95 % CI 1–16 %");
        assert_eq!(label(&[Broken, Held], true), "! missed 1 of 2 campaigns|95 % CI 9–91 %");
        // Runs that are missing or unfinished neither count as passes nor hide a failure.
        assert_eq!(label(&[NotMade, NotMade, Broken, Open], false), "✕ in its only campaign|");
        assert_eq!(label(&[Held, Undecided], false), "? undecided|");
        assert_eq!(label(&[Held, Objective], false), "↓ objective missed|");
    }
}
