//! Renders runs/index.html, an overview of all runs in a runs directory.
//!
//! The page starts with the result of the newest nightly campaign, and one entry for each failure. It
//! continues with a grid of scenarios by campaign, trends, and the runs themselves. Manual runs have
//! their own section. Replays, shrink steps and comparison runs derive from other runs, so they are
//! only counted. A control is expected to find a violation, so one that passes is reported as a problem.

mod calendar;
mod entries;
mod failures;
mod news;
mod trends;

use std::collections::BTreeSet;
use std::path::Path;

use whitewater_checker::Verdict;
use whitewater_checker::internal::{FaultCoverage, LineCoverage};
use whitewater_checker::store::run_folder::night::{Campaign, ShardRecord};
use whitewater_checker::store::run_folder::{INDEX, Part, RunLine};
use whitewater_history::internal::SharedSort;

use crate::ReportError;
use crate::format::html::{
    Html, Page, command, each, heads, link, num, prose, section, some, table, tag, td, text, tr,
    verdict,
};
use crate::format::words::{
    beyond, clean, counted, dotted, duration, group_by_key, listed, thousands,
};
use crate::lines::{self, Lines};
use crate::triage::{self, Problem};
use calendar::{CalendarRun, Column, Mark, Row, leading, rows, worst};
use entries::{Entry, Runs};
use news::{Item, News};

/// The maximum number of rows in a table of runs. Older runs remain on disk.
const RUNS_MAX: usize = 400;
/// The maximum number of rows in a grid.
const SCENARIOS_MAX: usize = 100;
const CELLS_MAX: usize = 42;
const POINTS: &str = "each point is the median of a campaign's passing runs; only runs of the same length are compared";
/// The index is written after every run, and reads the line coverage of this many.
const COVERED_RUNS_MAX: usize = 200;

/// The summary at the top of the index, for reuse in other outputs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Headlines {
    /// The scope of the summary, such as `night of 2026-12-17 · 7 scenarios · 40 runs`.
    pub size: String,
    /// The news, most serious first, such as `✕ new: n1 crashed`.
    pub news: Vec<String>,
    /// Warnings about unreadable data.
    pub remarks: Vec<String>,
}

/// Writes `index.jsonl` and `index.html` in a runs directory, and returns the page's summary.
pub fn write_index(runs_dir: &Path) -> Result<Headlines, ReportError> {
    let runs = Runs::read(runs_dir)?;
    runs.keep(runs_dir)?;
    let names = Campaign::names(runs_dir);
    let campaigns = Vec::from_iter(names.iter().filter_map(|it| Campaign::read(runs_dir, it)));
    let lines = line_coverage(runs_dir, &runs.entries);
    lines.iter().try_for_each(|it| it.write_lcov(runs_dir))?;
    let (headlines, page) = page(runs_dir, &runs.entries, &campaigns, lines, &runs.remarks);
    crate::write(&runs_dir.join(INDEX), &page)?;
    Ok(headlines)
}

/// The sum of the stored runs that have the executable of the newest one with line coverage.
fn line_coverage(runs_dir: &Path, entries: &[Entry]) -> Option<Lines> {
    let own =
        entries.iter().rev().filter(|it| it.has_folder && !it.campaign().is_some_and(|it| it.1));
    Lines::merge(
        own.filter_map(|it| LineCoverage::read(&runs_dir.join(&it.line.id))).take(COVERED_RUNS_MAX),
    )
}

/// A sentence on the lines that the stored runs have reached, if any has recorded them.
pub fn line_coverage_summary(runs_dir: &Path) -> Option<String> {
    Some(line_coverage(runs_dir, &Runs::read(runs_dir).ok()?.entries)?.summary())
}

/// The index lines of all runs in a runs directory, including runs whose folder was deleted.
pub fn run_lines(runs_dir: &Path) -> Result<Vec<RunLine>, ReportError> {
    Ok(Runs::read(runs_dir)?.entries.into_iter().map(|entry| entry.line).collect())
}

/// The state of a run's leading failure and the reason for it, as the index had them after that run.
pub(crate) fn status(folder: &Path, part: Option<&Part>) -> Option<String> {
    // A search makes many failing runs, and each would read the whole directory.
    matches!(part, None | Some(Part::Night { .. })).then_some(())?;
    let (runs_dir, run) = (folder.parent()?, folder.file_name()?.to_str()?);
    triage::status_of_run(runs_dir, &run_lines(runs_dir).ok()?, run)
}

/// The recovery grid of each target, if the campaign has reached a cell of it.
fn recovery_grids(record: &ShardRecord, runs_dir: &Path) -> Html {
    let card = |(target, coverage): (String, FaultCoverage)| {
        let summary = tag("p", [tag("b", target), text(format!(": {}", coverage.summary()))]);
        let is_reached = coverage.grid.keys().any(|it| coverage.reached(it).next().is_some());
        is_reached.then(|| tag("div.card.scroll", [summary, crate::grid::grid(&coverage)]))
    };
    let cards = triage::coverage(record, runs_dir).into_iter().filter_map(card);
    let note = format!("campaign {}", record.night);
    section("recoveries", "Faults inside recoveries", note, cards.collect())
}

/// Renders the page from entries sorted oldest first. Returns its summary and the HTML.
fn page(
    runs_dir: &Path,
    entries: &[Entry],
    campaigns: &[Campaign],
    lines: Option<Lines>,
    remarks: &[String],
) -> (Headlines, String) {
    let columns = calendar::columns_of_campaigns(entries, campaigns);
    let latest_campaign = columns.last();
    // An interrupted run does not record its campaign, but the campaign's record may list it.
    let listed_runs = campaigns.iter().flat_map(Campaign::runs);
    let listed_runs =
        BTreeSet::from_iter(listed_runs.filter_map(|it| it.ended.as_ref()?.run.as_ref()));
    let is_misfiled = |entry: &Entry| entry.is_by_hand() && listed_runs.contains(&entry.line.id);
    let filed = entries.iter().filter(|it| !is_misfiled(it));
    let by_hand = Vec::from_iter(filed.clone().filter(|it| it.is_by_hand()).map(|entry| {
        let (name, runs) = (entry.began.clone(), vec![CalendarRun::by_hand(entry)]);
        Column { name, runs, ..Column::default() }
    }));
    let newest = latest_campaign.into_iter().chain(by_hand.last()).flat_map(|it| &it.runs);
    let newest = BTreeSet::from_iter(newest.filter_map(|run| Some(&*run.entry?.line.id)));
    let newest_run = news::finished(&by_hand).last().and_then(|it| it.runs.first()?.entry);
    let current = latest_campaign.map(|it| &*it.name).or(newest_run.map(|it| &*it.line.id));
    let records = Vec::from_iter(campaigns.iter().filter_map(Campaign::joined));
    let record = records.iter().find(|it| Some(&*it.night) == current);
    let problems = triage::all_problems(runs_dir, filed.map(|it| &it.line), &records, current);
    let (problems, others) = problems.split_at(problems.partition_point(|it| it.is_current));
    let mut news = news::of_campaign(&columns).unwrap_or_else(|| news::of_runs(&by_hand));
    let (badge, headline) =
        failures::headline(problems).filter(|_| news.class == "violation").unzip();
    news.badge = badge.unwrap_or(news.badge);
    let size = latest_campaign.map_or_else(|| size_of_runs(&by_hand), size_of_campaign);
    let parts = parts(entries, &listed_runs, &records);
    let parts =
        (!parts.is_empty()).then(|| format!("Not in grids and trends: {}.", listed(&parts)));
    let progress = record.and_then(|it| triage::progress(it, runs_dir));
    let has_by_hand = columns.is_empty() || !by_hand.is_empty();
    let main = [
        top(&news, &size, headline, (problems, entries), progress),
        failures::others(others, entries),
        if columns.is_empty() { Html::default() } else { grid_of_campaigns(&columns) },
        section("trends", "Trends", POINTS, trends::trend_charts(&columns, "campaign")),
        latest_campaign.map(runs_of_campaign).unwrap_or_default(),
        if has_by_hand { made_by_hand(&by_hand) } else { Html::default() },
        record.map(|it| recovery_grids(it, runs_dir)).into(),
        trends::coverage(entries, &newest),
        lines.as_ref().map(lines::section).into(),
        some("ul.remarks", Html::from_iter(remarks.iter().chain(&parts).map(|it| tag("li", it)))),
    ];
    let page = Page {
        title: format!("{} · whitewater runs", news.badge),
        breadcrumb: text("all runs"),
        style: include_str!("../../templates/index.css"),
        main: main.into(),
        footer: "One file, no network requests. Links point to the run folders next to it; deleted \
             runs have no link.",
        ..Page::default()
    };
    (
        Headlines { size, news: news_lines(&news, problems), remarks: remarks.to_vec() },
        page.render(),
    )
}

/// One line for each current failure, and for each other news item.
fn news_lines(news: &News, problems: &[Problem<'_>]) -> Vec<String> {
    let failure =
        |it: &Problem<'_>| format!("{}: {}", failures::label(it.state).0, it.failure.title);
    let item = |it: &Item| format!("{} {}", it.mark.shown(false).sign, it.headline);
    let items = [&news.first].into_iter().chain(&news.also);
    let items = items.filter(|it| !it.is_failure() || problems.is_empty());
    problems.iter().map(failure).chain(items.map(item)).map(|it| clean(&it)).collect()
}

/// The card at the top: the failures if they have a `headline`, or else the most serious news item. The others follow.
fn top(
    news: &News,
    size: &str,
    headline: Option<String>,
    (problems, runs): (&[Problem<'_>], &[Entry]),
    progress: Option<String>,
) -> Html {
    let explained = |item: &Item| {
        let report = (!item.link.is_empty()).then(|| link(&item.link, "Open its report"));
        let report = report.map(|link| Html::from([text(" "), link, text(".")]));
        Html::from([prose(&item.explanation), report.into()])
    };
    let first = headline.is_none().then_some(&news.first);
    let also = headline.iter().map(|_| &news.first).chain(&news.also);
    let also = also.filter(|it| !it.is_failure() || problems.is_empty()).map(|item| {
        let shown = item.mark.shown(false);
        let sign = tag(&format!("span.mark.{}", shown.tone), shown.sign);
        let headline = tag("b", format!("{}.", item.headline));
        tag("li", [sign, text(" "), headline, text(" "), explained(item)])
    });
    let also = some("ul.also", also.collect::<Html>());
    let more = [
        first.map(|it| [tag("div.lead", explained(it)), command(&it.command)]).into(),
        failures::current(problems, runs),
        progress.map(|it| tag("p.progress", it)).into(),
        (!also.is_empty()).then(|| [tag("h2.also", "Also"), also]).into(),
    ];
    verdict(
        news.class,
        (&news.badge, size),
        headline.as_ref().unwrap_or(&news.first.headline),
        more,
        Html::default(),
    )
}

fn size_of_campaign(campaign: &Column<'_>) -> String {
    // Controls say nothing about how much the server was tested.
    let own: Vec<_> = campaign.runs.iter().filter(|run| !run.has_expectation).collect();
    let made: Vec<&Entry> = own.iter().filter_map(|run| run.entry).collect();
    let (scenarios, ended) =
        (campaign.scenarios(), own.iter().filter(|run| run.mark.is_decided()).count());
    let runs = counted(own.len() as u64, "run");
    let runs = if ended == own.len() { runs } else { format!("{ended} of {runs}") };
    let size = format!("campaign {} · {} · {runs}", campaign.name, counted(scenarios, "scenario"));
    let shards = (campaign.shards > 1).then(|| format!("{} shards", campaign.shards));
    dotted([Some(size), Some(amount(&made)), shards])
}

fn size_of_runs(runs: &[Column<'_>]) -> String {
    let made = runs.iter().flat_map(|run| &run.runs).filter_map(|run| run.entry);
    let (runs, amount) = (counted(runs.len() as u64, "run"), amount(&made.collect::<Vec<_>>()));
    format!("newest run · {runs} · {amount}")
}

fn amount(runs: &[&Entry]) -> String {
    let sum = |value: fn(&Entry) -> u64| runs.iter().map(|entry| value(entry)).sum::<u64>();
    let ok = thousands(sum(|entry| entry.line.figures.ok));
    let faults = counted(sum(|entry| entry.line.figures.faults_effective), "effective fault");
    let time = duration(sum(|entry| entry.line.duration_ms) * 1_000_000);
    format!("{ok} ok operations · {faults} · {time} of run time")
}

/// Counts the runs that are only a part of another result, as in `3 replays`.
fn parts(entries: &[Entry], listed: &BTreeSet<&String>, records: &[ShardRecord]) -> Vec<String> {
    let is_unlisted = |entry: &Entry, night: &str| {
        entry.line.verdict() != Verdict::Violation
            && !listed.contains(&entry.line.id)
            && records.iter().any(|it| it.night == night)
    };
    let nouns = entries.iter().filter_map(|entry| match entry.line.part.as_ref()? {
        Part::Replay { .. } => Some(("replay", entry)),
        Part::Shrink { .. } => Some(("shrink step", entry)),
        Part::Compare { .. } => Some(("compared run", entry)),
        Part::Night { night, .. } => {
            is_unlisted(entry, night).then_some(("reproducer or interrupted run", entry))
        }
    });
    group_by_key(nouns).into_iter().map(|(noun, own)| counted(own.len() as u64, noun)).collect()
}

/// The grid row of a scenario or control, with one cell per point that links to its worst run.
fn row(row: &Row<'_>) -> Html {
    let Row { name, points, is_control } = row;
    let newest = points.iter().rev().find_map(|(_, runs)| leading(runs));
    let (result, tone) =
        points.last().map(|it| worst(&it.1)).unwrap_or_default().verdict(*is_control);
    let mut entries = points.iter().rev().flat_map(|(_, runs)| runs.iter().rev());
    // The time into the run at which the newest violation became certain, if recorded.
    let found = entries.find_map(|run| run.entry?.line.figures.certain_after_ns).map(duration);
    let shown = &points[points.len().saturating_sub(CELLS_MAX)..];
    tr([
        tag("th", *name).with("scope", "row"),
        each("td.cells", shown.iter().map(|(when, runs)| cell(when, runs))),
        tag("td.nowrap", tag(&format!("b.mark.{tone}"), result)),
        num(found.unwrap_or_default()),
        again(newest.and_then(|run| run.entry)),
    ])
}

fn again(entry: Option<&Entry>) -> Html {
    td(match entry.map(Entry::command).unwrap_or_default().as_str() {
        "" => Html::default(),
        line => tag("details.again", [tag("summary", "show"), command(line)]),
    })
}

fn cell(when: &str, runs: &[&CalendarRun<'_>]) -> Html {
    let (mark, run) = (worst(runs), leading(runs));
    let shown = mark.shown(run.is_some_and(|run| run.is_control));
    let count = |mark| runs.iter().filter(|run| run.mark == mark).count();
    let waiting = count(Mark::NotMade);
    let entry = run.and_then(|run| run.entry);
    let result = match (runs.len(), entry.and_then(|entry| entry.line.seed)) {
        (0, _) => "not run".to_owned(),
        (1, Some(seed)) => format!("{} · seed {seed}", shown.word),
        (all, _) => format!("{} {} of {}", shown.word, count(mark), counted(all as u64, "run")),
    };
    let title = dotted([
        Some(when.to_owned()),
        Some(result),
        (waiting > 0 && waiting < runs.len()).then(|| format!("{waiting} not run")),
        run.map(|run| run.headline().to_owned()),
        entry.map(|entry| entry.line.objectives.join(" · ")),
    ]);
    let address = entry.map(|entry| entry.link.as_str()).unwrap_or_default();
    let name = if address.is_empty() { "span" } else { "a" };
    let cell = tag(&format!("{name}.cell.{}", shown.class), shown.sign);
    cell.with("href", address).with("title", &title)
}

/// The grids of scenarios and controls, with their legend.
fn over_time(columns: &[Column<'_>], unit: &'static str) -> Html {
    let grid = |(caption, is_control): (&str, bool)| {
        let rows: Vec<Html> = rows(columns, unit, is_control).map(|it| row(&it)).collect();
        let heads = heads(&format!("{caption}|oldest → newest|newest|>found after|command"));
        let left_out = beyond(rows.len(), SCENARIOS_MAX);
        let more = some("td.muted", left_out).with("colspan", "5");
        let rows: Html = rows.into_iter().take(SCENARIOS_MAX).collect();
        if rows.is_empty() {
            rows
        } else {
            tag("tbody", [tag("tr.head", heads), rows, some("tr", more)])
        }
    };
    let grids: Html = [("scenario", false), ("control", true)].into_iter().map(grid).collect();
    if grids.is_empty() {
        return grids;
    }
    let legend = Html::drawn(include_str!("../../templates/index-legend.html").to_owned());
    let table = tag("div.scroll.newest", tag("table.grid", grids));
    tag("div.card", [table, tag("ul.legend", legend)])
}

fn grid_of_campaigns(columns: &[Column<'_>]) -> Html {
    let ends = [columns.first(), columns.last()].map(|it| it.map_or("", |campaign| &campaign.name));
    let note = format!(
        "{} → {} · each cell shows its worst run and links to that report",
        ends[0], ends[1]
    );
    let title = counted(columns.len() as u64, "campaign");
    section("nights", &title, note, over_time(columns, "campaign"))
}

fn runs_of_campaign(campaign: &Column<'_>) -> Html {
    let mut runs: Vec<_> = campaign.runs.iter().filter_map(|run| Some((run, run.entry?))).collect();
    // Sort by severity, then newest first.
    runs.order_by(|(one, first), (other, second)| {
        (other.mark, &second.began, &second.line.id).cmp(&(one.mark, &first.began, &first.line.id))
    });
    let note = format!("worst first{}", beyond(runs.len(), RUNS_MAX));
    section("tonight", "Runs of this campaign", note, runs_table(runs.into_iter().map(|run| run.0)))
}

/// The section of runs that belong to no campaign.
fn made_by_hand(columns: &[Column<'_>]) -> Html {
    let inside = [
        over_time(columns, "run"),
        trends::trend_charts(columns, "run"),
        runs_table(columns.iter().rev().flat_map(|column| &column.runs)),
    ];
    let note = format!("newest first{}", beyond(columns.len(), RUNS_MAX));
    section("runs", "Manual runs", note, inside.into())
}

fn runs_table<'a>(runs: impl Iterator<Item = &'a CalendarRun<'a>>) -> Html {
    const HEADS: &str = "began|verdict|scenario|result|>seed|>ok|>faults|>failover|>lasted|command";
    match table("table", HEADS, runs.take(RUNS_MAX).filter_map(run_row)) {
        none if none.is_empty() => tag("div.card", tag("p.muted", "No run in this folder yet.")),
        rows => tag("div.card.scroll", rows),
    }
}

fn run_row(run: &CalendarRun<'_>) -> Option<Html> {
    let entry = run.entry?;
    let (line, figures) = (&entry.line, &entry.line.figures);
    // Show a dash instead of 0 for a run without figures.
    let has_figures = figures.ok + figures.fail + figures.info + figures.faults > 0;
    let or_dash =
        |is_known: bool, text: String| num(if is_known { text } else { "–".to_owned() });
    let (verdict, tone) = run.mark.verdict(run.is_control);
    let objectives = line.objectives.iter();
    let objectives =
        objectives.map(|it| Html::from([Html::drawn("<br>".into()), tag("b.warn", it)]));
    let faults = format!("{}/{}", figures.faults_effective, figures.faults);
    let failover = figures.failover_p50_ns;
    Some(tr([
        tag("td.nowrap", link(&entry.link, &entry.began)).with("title", &line.id),
        tag("td.nowrap", tag(&format!("span.mark.{tone}"), verdict)),
        td(&line.scenario),
        td([prose(run.headline()), objectives.collect()]),
        num(line.seed.map(|seed| seed.to_string()).unwrap_or_default()),
        or_dash(has_figures, thousands(figures.ok)),
        or_dash(has_figures, faults),
        or_dash(failover.is_some(), duration(failover.unwrap_or_default())),
        or_dash(line.duration_ms > 0, duration(line.duration_ms * 1_000_000)),
        again(Some(entry)),
    ]))
}

#[cfg(test)]
mod tests;
