//! Renders runs/index.html, an overview of all runs in a runs directory.
//!
//! The page starts with the changes in the newest nightly campaign. It continues with a grid of
//! scenarios by campaign, failures grouped by signature, trends, and the runs themselves. Manual runs
//! have their own section. Replays, shrink steps and comparison runs derive from other runs, so
//! they are only counted. A control is expected to find a violation, so one that passes is reported
//! as a problem.

mod calendar;
mod entries;
mod failures;
mod news;
mod trends;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use whitewater_checker::Verdict;
use whitewater_checker::internal::{FaultCoverage, LineCoverage};
use whitewater_checker::store::rate::Rate;
use whitewater_checker::store::run_folder::night::Campaign;
use whitewater_checker::store::run_folder::{INDEX, Part, RunLine};
use whitewater_history::internal::SharedSort;

use crate::ReportError;
use crate::format::html::{
    Html, Page, code, command, each, heads, link, num, prose, section, some, table, tag, td, text,
    tr, verdict,
};
use crate::format::words::{beyond, counted, dotted, duration, group_by_key, listed, thousands};
use crate::lines::{self, Lines};
use crate::triage::{self, Problem};
use calendar::{
    CalendarRun, Column, KnownFailures, Mark, Row, State, interval, leading, rows, state,
    state_of_known, worst,
};
use entries::{Entry, Runs};
use news::{Item, News};

/// The maximum number of rows in a table of runs. Older runs remain on disk.
const RUNS_MAX: usize = 400;
/// The maximum number of rows in a grid.
const SCENARIOS_MAX: usize = 100;
const CELLS_MAX: usize = 42;
const POINTS: &str =
    "each point is the median of a campaign's runs; only runs of the same length are compared";
/// The index is written after every run, and reads the line coverage of this many.
const COVERED_RUNS_MAX: usize = 200;
const SIGNATURES_MAX: usize = 60;

/// The summary at the top of the index, for reuse in other outputs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Headlines {
    /// The scope of the summary, such as `night of 2026-12-17 · 7 scenarios · 40 runs`.
    pub size: String,
    /// The news, most serious first, such as `✕ kills fails for the first time in 42 campaigns`.
    pub news: Vec<String>,
    /// Warnings about unreadable data.
    pub remarks: Vec<String>,
}

/// Writes `index.jsonl` and `index.html` in a runs directory, and returns the page's summary.
pub fn write_index(runs_dir: &Path) -> Result<Headlines, ReportError> {
    let runs = Runs::read(runs_dir)?;
    runs.keep(runs_dir)?;
    let campaigns = calendar::read(runs_dir, &runs.entries);
    let newest =
        campaigns.iter().max_by_key(|it| (it.started_at(), &it.name)).and_then(Campaign::joined);
    let morning = newest.as_ref().map(|it| Triage {
        campaign: &it.night,
        problems: triage::problems(it, runs_dir),
        progress: triage::progress(it, runs_dir),
        coverage: triage::coverage(it, runs_dir),
    });
    let lines = line_coverage(runs_dir, &runs.entries);
    lines.iter().try_for_each(|it| it.write_lcov(runs_dir))?;
    let (news, size, page) = page(&runs.entries, &campaigns, (morning, lines), &runs.remarks);
    crate::write(&runs_dir.join(INDEX), &page)?;
    let shown = |item: &Item| format!("{} {}", item.mark.shown(false).sign, item.headline);
    let news = [&news.first].into_iter().chain(&news.also).map(shown).collect();
    Ok(Headlines { size, news, remarks: runs.remarks })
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

/// The number of earlier runs of the same scenario, and the number of those that failed with the
/// same signature. `None` if there are none.
pub(crate) fn earlier(
    folder: &Path,
    (scenario, part): (&str, Option<&Part>),
    signature: &str,
) -> Option<(usize, usize)> {
    let own = folder.file_name()?.to_str()?;
    // Replays, shrink steps and comparison runs are not compared with other runs.
    let is_nightly = |part: Option<&Part>| match part {
        None => Some(false),
        Some(Part::Night { .. }) => Some(true),
        Some(Part::Replay { .. } | Part::Shrink { .. } | Part::Compare { .. }) => None,
    };
    let kind = is_nightly(part)?;
    let scenario = match part {
        Some(Part::Night { scenario, .. }) => scenario.as_str(),
        _ => scenario,
    };
    let runs = Runs::read(folder.parent()?).ok()?;
    let is_alike = |entry: &&Entry| {
        let Entry { line, is_incomplete, .. } = entry;
        let is_earlier = line.id.as_str() < own && !is_incomplete;
        is_earlier && line.scenario == scenario && is_nightly(line.part.as_ref()) == Some(kind)
    };
    let before: Vec<&Entry> = runs.entries.iter().filter(is_alike).collect();
    let same = before.iter().filter(|entry| entry.signature() == Some(signature)).count();
    (!before.is_empty()).then_some((before.len(), same))
}

/// What the newest campaign has found, and how far it has come.
#[derive(Default)]
struct Triage<'a> {
    campaign: &'a str,
    problems: Vec<Problem<'a>>,
    progress: Option<String>,
    coverage: BTreeMap<String, FaultCoverage>,
}

fn recovery_grids(triage: &Triage<'_>) -> Html {
    let card = |(target, coverage): (&String, &FaultCoverage)| {
        let summary = tag("p", [tag("b", target), text(format!(": {}", coverage.summary()))]);
        tag("div.card.scroll", [summary, crate::grid::grid(coverage)])
    };
    let cards = triage.coverage.iter().filter(|it| !it.1.grid.is_empty()).map(card);
    section(
        "recoveries",
        "Faults inside recoveries",
        format!("campaign {}", triage.campaign),
        cards.collect(),
    )
}

/// Renders the page from entries sorted oldest first. Returns the news, their scope and the HTML.
fn page(
    entries: &[Entry],
    campaigns: &[Campaign],
    (triage, lines): (Option<Triage<'_>>, Option<Lines>),
    remarks: &[String],
) -> (News, String, String) {
    let (columns, known) = calendar::columns_of_campaigns(entries, campaigns);
    let latest_campaign = columns.last();
    // An interrupted run does not record its campaign, but the campaign's record may list it.
    let nightly_runs = columns.iter().flat_map(|column| &column.runs).filter_map(|run| run.entry);
    let nightly_runs: BTreeSet<&str> = nightly_runs.map(|entry| entry.line.id.as_str()).collect();
    let is_by_hand =
        |entry: &&Entry| entry.is_by_hand() && !nightly_runs.contains(entry.line.id.as_str());
    let by_hand = entries.iter().filter(is_by_hand).map(|entry| {
        let (name, runs) = (entry.began.clone(), vec![CalendarRun::by_hand(entry)]);
        Column { name, runs, ..Column::default() }
    });
    let by_hand: Vec<Column<'_>> = by_hand.collect();
    let newest = latest_campaign.into_iter().chain(by_hand.last()).flat_map(|it| &it.runs);
    let newest: BTreeSet<&str> =
        newest.filter_map(|run| Some(run.entry?.line.id.as_str())).collect();
    let mut news = news::of_campaign(&columns, &known).unwrap_or_else(|| news::of_runs(&by_hand));
    // The record of the newest campaign may be gone.
    let triage = triage
        .filter(|it| latest_campaign.is_some_and(|column| column.name == it.campaign))
        .unwrap_or_default();
    let (badge, headline) =
        failures::headline(&triage.problems).filter(|_| news.class == "violation").unzip();
    news.badge = badge.unwrap_or(news.badge);
    let size = latest_campaign.map_or_else(|| size_of_runs(&by_hand), size_of_campaign);
    let mut remarks = remarks.to_vec();
    remarks.extend(match parts(entries.iter()).as_slice() {
        [] => None,
        parts => Some(format!(
            "Not in grids and trends: {}. Their failures are counted among the signatures.",
            listed(parts)
        )),
    });
    let has_by_hand = columns.is_empty() || !by_hand.is_empty();
    let main = [
        top(&news, &size, headline, &triage, entries),
        if columns.is_empty() { Html::default() } else { grid_of_campaigns(&columns, &known) },
        signatures(entries, &known, &newest),
        recovery_grids(&triage),
        section("trends", "Trends", POINTS, trends::trend_charts(&columns, "campaign")),
        trends::coverage(entries, &newest),
        lines.as_ref().map(lines::section).into(),
        latest_campaign.map(runs_of_campaign).unwrap_or_default(),
        if has_by_hand { made_by_hand(&by_hand) } else { Html::default() },
        some("ul.remarks", remarks.iter().map(|remark| tag("li", remark)).collect::<Html>()),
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
    (news, size, page.render())
}

/// The card at the top: the failures if they have a `headline`, or else the most serious news item. The others follow.
fn top(
    news: &News,
    size: &str,
    headline: Option<String>,
    triage: &Triage<'_>,
    runs: &[Entry],
) -> Html {
    let explained = |item: &Item| {
        let report = (!item.link.is_empty()).then(|| link(&item.link, item.link_text));
        let report = report.map(|link| Html::from([text(" "), link, text(".")]));
        let commits: Html = item.commits.iter().map(|commit| tag("li", code(commit))).collect();
        let count = counted(item.commits.len() as u64, "commit");
        let since = format!(" {count} to the server since its last pass:");
        let since = (!commits.is_empty()).then(|| [text(since), tag("ul.commits", commits)]);
        Html::from([prose(&item.explanation), report.into(), since.into()])
    };
    let first = Some(&news.first).filter(|_| headline.is_none());
    let also = headline.iter().map(|_| &news.first).chain(&news.also);
    let also = also.filter(|it| headline.is_none() || it.adds_to_failures()).map(|item| {
        let shown = item.mark.shown(false);
        let sign = tag(&format!("span.mark.{}", shown.tone), shown.sign);
        let headline = tag("b", format!("{}.", item.headline));
        tag("li", [sign, text(" "), headline, text(" "), explained(item)])
    });
    let also = some("ul.also", also.collect::<Html>());
    let more = [
        first.map(|it| [tag("div.lead", explained(it)), command(&it.command)]).into(),
        failures::entries(&triage.problems, runs),
        triage.progress.as_ref().map(|it| tag("p.progress", it)).into(),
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

/// Counts the replays, shrink steps and comparison runs, as in `3 replays`.
fn parts<'a>(entries: impl Iterator<Item = &'a Entry>) -> Vec<String> {
    let nouns = entries.filter_map(|entry| match entry.line.part {
        Some(Part::Replay { .. }) => Some(("replay", entry)),
        Some(Part::Shrink { .. }) => Some(("shrink step", entry)),
        Some(Part::Compare { .. }) => Some(("compared run", entry)),
        Some(Part::Night { .. }) | None => None,
    });
    group_by_key(nouns).into_iter().map(|(noun, own)| counted(own.len() as u64, noun)).collect()
}

/// The grid row of a scenario or control, with one cell per point that links to its worst run.
fn row(row: &Row<'_>, known: &KnownFailures<'_>) -> Html {
    let Row { name, points, .. } = row;
    let marks: Vec<Mark> = points.iter().map(|(_, runs)| worst(runs)).collect();
    let newest = points.iter().rev().find_map(|(_, runs)| leading(runs));
    let state = state(&marks, row.unit, row.is_control);
    let state = with_newest_point(state, points.last().and_then(|it| leading(&it.1)), known);
    let mut entries = points.iter().rev().flat_map(|(_, runs)| runs.iter().rev());
    // The time into the run at which the newest violation became certain, if recorded.
    let found = entries.find_map(|run| run.entry?.line.figures.certain_after_ns).map(duration);
    let shown = &points[points.len().saturating_sub(CELLS_MAX)..];
    tr([
        tag("th", *name).with("scope", "row"),
        each("td.cells", shown.iter().map(|(when, runs)| cell(when, runs))),
        of_state(&state),
        num(found.unwrap_or_default()),
        again(newest.and_then(|run| run.entry)),
    ])
}

/// The table cell of a state, with its detail and link.
fn of_state(state: &State) -> Html {
    let mark = tag(&format!("b.mark.{}", state.class), &state.text);
    tag("td.nowrap", [mark, some("small", link(&state.link, &state.detail))])
}

fn again(entry: Option<&Entry>) -> Html {
    td(match entry.map(Entry::command).unwrap_or_default().as_str() {
        "" => Html::default(),
        line => tag("details.again", [tag("summary", "show"), command(line)]),
    })
}

/// Overrides a row's state if its newest point is a known failure or did not run.
fn with_newest_point(
    state: State,
    run: Option<&CalendarRun<'_>>,
    known: &KnownFailures<'_>,
) -> State {
    match run.map_or(Mark::NotMade, |run| run.mark) {
        Mark::Known | Mark::Broken => {
            state_of_known(known, run.and_then(CalendarRun::signature)).unwrap_or(state)
        }
        Mark::NotMade if state.text.is_empty() => State::new("warn", "· not run"),
        _ => state,
    }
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
fn over_time(columns: &[Column<'_>], unit: &'static str, known: &KnownFailures<'_>) -> Html {
    let grid = |(caption, is_control): (&str, bool)| {
        let rows: Vec<Html> = rows(columns, unit, is_control).map(|it| row(&it, known)).collect();
        let heads = heads(&format!("{caption}|oldest → newest|state|>found after|command"));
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

fn grid_of_campaigns(columns: &[Column<'_>], known: &KnownFailures<'_>) -> Html {
    let ends = [columns.first(), columns.last()].map(|it| it.map_or("", |campaign| &campaign.name));
    let note = format!(
        "{} → {} · each cell shows its worst run and links to that report",
        ends[0], ends[1]
    );
    let title = counted(columns.len() as u64, "campaign");
    section("nights", &title, note, over_time(columns, "campaign", known))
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
        over_time(columns, "run", &KnownFailures::default()),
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
        td([prose(&figures.headline), objectives.collect()]),
        num(line.seed.map(|seed| seed.to_string()).unwrap_or_default()),
        or_dash(has_figures, thousands(figures.ok)),
        or_dash(has_figures, faults),
        or_dash(failover.is_some(), duration(failover.unwrap_or_default())),
        or_dash(line.duration_ms > 0, duration(line.duration_ms * 1_000_000)),
        again(Some(entry)),
    ]))
}

/// The table of failures grouped by signature, most recently seen first. `newest` holds the IDs of
/// the latest runs.
fn signatures(entries: &[Entry], known: &KnownFailures<'_>, newest: &BTreeSet<&str>) -> Html {
    const HEADS: &str = "signature|scenario|seen in|first seen|last seen|reproduces|state|command";
    let mut groups: BTreeMap<&str, Vec<&Entry>> = BTreeMap::new();
    for entry in entries {
        // A control's violation is expected, so it is not listed.
        let is_control = entry.campaign().is_some_and(|(_, is_control)| is_control);
        let failed = entry.line.verdict() == Verdict::Violation && !is_control;
        if let Some(name) = entry.signature().filter(|_| failed) {
            groups.entry(name).or_default().push(entry);
        }
    }
    let mut groups: Vec<(&str, Vec<&Entry>)> = groups.into_iter().collect();
    groups.order_by(|one, other| last(&other.1).cmp(last(&one.1)));
    let left_out = beyond(groups.len(), SIGNATURES_MAX);
    groups.truncate(SIGNATURES_MAX);
    // The number of runs per scenario, separately for manual and campaign runs.
    let mut runs: BTreeMap<(&str, bool), u64> = BTreeMap::new();
    for entry in entries.iter().filter(|entry| is_counted(entry) && !entry.is_incomplete) {
        *runs.entry(scenario(entry)).or_default() += 1;
    }
    let mut rows: Vec<_> = groups
        .iter()
        .map(|(name, own)| {
            let counted: Vec<&Entry> = own.iter().copied().filter(|one| is_counted(one)).collect();
            let state = state_of_signature(name, own, &counted, known, newest);
            // New failures come first, then known or old ones, then mutants.
            let rank = ["bad", "warn", "good"].iter().position(|it| *it == state.class);
            (rank, signature(name, own, &counted, &runs, of_state(&state)))
        })
        .collect();
    rows.order_by_key(|(rank, _)| *rank);
    let note = format!("runs that fail in the same way are grouped{left_out}");
    let rows = table("table", HEADS, rows.into_iter().map(|(_, row)| row));
    section("signatures", "Failure signatures", note, some("div.card.scroll", rows))
}

fn last<'a>(own: &[&'a Entry]) -> &'a str {
    own.last().map_or("", |entry| entry.began.as_str())
}

/// Whether a run counts towards failure rates. Replays and similar runs exist because of a failure,
/// so they would bias the rate.
fn is_counted(entry: &Entry) -> bool {
    entry.is_by_hand() || entry.campaign().is_some_and(|(_, is_control)| !is_control)
}

fn scenario(entry: &Entry) -> (&str, bool) {
    (&entry.line.scenario, entry.is_by_hand())
}

fn state_of_signature(
    name: &str,
    own: &[&Entry],
    counted: &[&Entry],
    known: &KnownFailures<'_>,
    newest: &BTreeSet<&str>,
) -> State {
    let is_news = |entry: &&Entry| newest.contains(entry.line.id.as_str());
    let is_new = !counted.is_empty() && counted.iter().all(is_news);
    match state_of_known(known, Some(name)) {
        _ if own.iter().all(|entry| entry.is_canary()) => State::new("good", "mutant"),
        Some(known) => known,
        None if is_new => State::new("bad", "✕ new"),
        None => State::new("warn", "! seen before"),
    }
}

/// The table row of a signature. `own` are all its runs, `counted_ones` those that count towards
/// its rate, and `runs` the number of runs per scenario.
fn signature(
    name: &str,
    own: &[&Entry],
    counted_ones: &[&Entry],
    runs: &BTreeMap<(&str, bool), u64>,
    state: Html,
) -> Html {
    let scenarios: BTreeSet<(&str, bool)> = counted_ones.iter().map(|it| scenario(it)).collect();
    let shown = if counted_ones.is_empty() { own } else { counted_ones };
    let names: BTreeSet<&str> = shown.iter().map(|entry| &*entry.line.scenario).collect();
    let all = scenarios.iter().filter_map(|scenario| runs.get(scenario)).sum();
    let seen = Rate { hits: counted_ones.len() as u64, runs: all };
    let rate = |rate: Rate, noun: &str| -> Html {
        let words = format!("{} of {}", rate.hits, counted(rate.runs, noun));
        [text(words), some("small", interval(rate))].into()
    };
    let seen = if seen.hits > 0 { rate(seen, "run") } else { Html::default() };
    // Replays, shrink steps and comparison runs with this signature.
    let elsewhere = match parts(own.iter().copied()).as_slice() {
        [] => Html::default(),
        parts => tag("small", format!("and {}", parts.join(", "))),
    };
    let replays = own.iter().rev().find_map(|entry| entry.line.replays);
    let replays =
        replays.map_or_else(|| tag("span.muted", "not measured"), |it| rate(it, "replay"));
    let shrunk = own.iter().rev().find(|entry| entry.line.shrunk.is_some() && entry.has_folder);
    let smallest = shrunk.and_then(|entry| entry.line.shrunk.as_ref());
    let smallest = smallest.map(|it| some("small", format!("smallest plan: {}", it.size)));
    let newest = shown.last();
    let address = newest.map(|entry| entry.link.as_str()).unwrap_or_default();
    tr([
        td(code(name)),
        td(names.into_iter().collect::<Vec<_>>().join("; ")),
        tag("td.nowrap", [seen, elsewhere]),
        tag("td.nowrap", own.first().map(|entry| entry.began.as_str()).unwrap_or_default()),
        tag("td.nowrap", link(address, last(own))),
        td([replays, smallest.unwrap_or_default()]),
        state,
        again(shrunk.or(newest).copied()),
    ])
}

#[cfg(test)]
mod tests;
