//! The trend charts of each scenario (failover time, latency, availability, operation count and vital signs),
//! and the combined state coverage of all runs.

use std::collections::{BTreeMap, BTreeSet};

use whitewater_checker::internal::health::Sign;
use whitewater_checker::store::run_folder::Figures;
use whitewater_checker::store::statistics::{NAMED_SITUATIONS, percentile};
use whitewater_history::internal::SharedSort;

use super::calendar::{Column, Mark};
use super::entries::Entry;
use crate::format::html::{Html, each, section, tag};
use crate::format::svg::Svg;
use crate::format::words::{counted, duration, thousands};
use crate::triage::is_regression_test;

const WIDTH: f64 = 270.0;
const HEIGHT: f64 = 78.0;
const LEFT: f64 = 58.0;
const RIGHT: f64 = 262.0;
const TOP: f64 = 12.0;
const BOTTOM: f64 = 56.0;
const POINTS_MAX: usize = 60;
/// The maximum number of scenarios with charts. The most recent ones are shown.
const SCENARIOS_MAX: usize = 30;

/// A chart's title, a function that extracts its value, and one that formats the value.
type Chart = (&'static str, fn(&Entry) -> Option<u64>, fn(u64) -> String);

const CHARTS: [Chart; 8] = [
    ("median failover", |it| it.line.figures.failover_p50_ns, duration),
    (
        "p99 latency without faults",
        |it| Some(it.line.figures.latency_p99_without_fault_ns).filter(|ns| *ns > 0),
        duration,
    ),
    (
        "availability",
        |it| Some((it.line.figures.availability? * 1e4).round() as u64),
        |it| format!("{:.1} %", it as f64 / 100.0),
    ),
    ("ok operations (amount tested)", |it| Some(it.line.figures.ok), thousands),
    ("peak descriptors", |it| it.peaks.get(&Sign::Descriptors).copied(), thousands),
    ("peak threads", |it| it.peaks.get(&Sign::Threads).copied(), thousands),
    ("peak memory", |it| it.peaks.get(&Sign::Memory).copied(), in_bytes),
    ("peak data on disk", |it| it.peaks.get(&Sign::Data).copied(), in_bytes),
];

fn in_bytes(count: u64) -> String {
    Sign::Data.format(count as f64)
}

/// A row of charts for each scenario, with one point per column. Only passing runs of the same length
/// as the newest are comparable. Controls and regression tests have plans for another purpose.
pub(super) fn trend_charts(columns: &[Column<'_>], unit: &str) -> Html {
    let runs = columns.iter().enumerate().flat_map(|(at, column)| {
        let passed =
            column.runs.iter().filter(|it| matches!(it.mark, Mark::Held | Mark::Objective));
        let own = passed.filter(|it| !it.has_expectation && !is_regression_test(it.scenario));
        own.filter_map(move |run| Some((at, run.entry?)))
    });
    let mut scenarios: BTreeMap<&str, Vec<(usize, &Entry)>> = BTreeMap::new();
    for (at, entry) in runs.filter(|(_, entry)| !entry.is_canary()) {
        scenarios.entry(&entry.line.scenario).or_default().push((at, entry));
    }
    let mut scenarios: Vec<_> = scenarios.into_iter().collect();
    let newest = |runs: &[(usize, &Entry)]| runs.iter().map(|(at, _)| *at).max();
    scenarios.order_by_key(|(_, runs)| std::cmp::Reverse(newest(runs)));
    scenarios.truncate(SCENARIOS_MAX);
    let mut trends = Vec::new();
    for (number, (name, runs)) in scenarios.into_iter().enumerate() {
        let length_ms = runs.iter().max_by_key(|(at, _)| *at).map(|(_, run)| run.line.time_ms);
        let mut points: BTreeMap<usize, Vec<&Entry>> = BTreeMap::new();
        for (at, entry) in runs.into_iter().filter(|(_, run)| Some(run.line.time_ms) == length_ms) {
            points.entry(at).or_default().push(entry);
        }
        let points: Vec<_> = points.into_values().collect();
        let points = &points[points.len().saturating_sub(POINTS_MAX)..];
        let charts = CHARTS.iter().enumerate().filter_map(|(at, (title, value, words))| {
            let values = points.iter().filter_map(|point| median(point, *value));
            let id = format!("trend-{unit}-{number}-{at}");
            draw((*title, *words), &id, unit, &values.collect::<Vec<f64>>())
        });
        let charts: Html = charts.collect();
        if !charts.is_empty() {
            trends.push(tag("div.trend-of", [tag("h3", name), charts]));
        }
    }
    if trends.is_empty() { Html::default() } else { each("div.card.trend-list", trends) }
}

/// The median of a point's runs. For an even count it is the lower middle value, so it is always a
/// measured one.
fn median(point: &[&Entry], value: fn(&Entry) -> Option<u64>) -> Option<f64> {
    percentile(&mut Vec::from_iter(point.iter().filter_map(|it| value(it))), 50).map(|it| it as f64)
}

/// Draws a line chart. `None` if there are fewer than two points.
fn draw(
    (title, words): (&str, fn(u64) -> String),
    id: &str,
    unit: &str,
    values: &[f64],
) -> Option<Html> {
    let words = |value: f64| words(value as u64);
    let newest = words(*values.last().filter(|_| values.len() >= 2)?);
    let low = values.iter().copied().fold(f64::INFINITY, f64::min);
    let high = values.iter().copied().fold(0.0, f64::max);
    // Add a margin, so that a flat line is centred and noise does not fill the chart.
    let margin = ((high - low) * 0.15).max(high * 0.1).max(1e-6);
    let (bottom, top) = ((low - margin).max(0.0), high + margin);
    let x = |index: usize| LEFT + (RIGHT - LEFT) * index as f64 / (values.len() - 1) as f64;
    let y = |value: f64| BOTTOM - (value - bottom) / (top - bottom) * (BOTTOM - TOP);
    let mut svg = Svg::default();
    svg.line("base", (LEFT, BOTTOM), (RIGHT, BOTTOM));
    svg.curve("trend", values.iter().enumerate().map(|(index, value)| Some((x(index), y(*value)))));
    svg.rect("newest", RIGHT - 3.0, y(values[values.len() - 1]) - 3.0, 6.0, 6.0);
    svg.text("axis", LEFT - 6.0, y(high) + 4.0, "end", &words(high));
    if y(low) - y(high) > 12.0 {
        svg.text("axis", LEFT - 6.0, y(low) + 4.0, "end", &words(low));
    }
    svg.text("axis", LEFT, HEIGHT - 8.0, "start", &counted(values.len() as u64, unit));
    svg.text("axis", RIGHT, HEIGHT - 8.0, "end", &format!("newest {newest}"));
    let description = format!("From {} to {}; the newest is {newest}.", words(low), words(high));
    let drawing = svg.finish(id, (WIDTH, HEIGHT), title, &description);
    Some(tag("figure", [tag("figcaption", title), drawing]))
}

/// The number of recent runs used to show whether coverage is still growing.
const RECENT: usize = 10;

/// The coverage section. `entries` must be sorted oldest first, and `newest` holds the IDs of the
/// latest runs.
pub(super) fn coverage(entries: &[Entry], newest: &BTreeSet<&str>) -> Html {
    let runs: Vec<&Figures> = entries.iter().map(|entry| &entry.line.figures).collect();
    let mut met: BTreeSet<&String> = BTreeSet::new();
    let totals = runs.iter().filter(|run| !run.situations.is_empty()).map(|run| {
        met.extend(&run.situations);
        met.len()
    });
    let totals: Vec<usize> = totals.collect();
    let Some(all) = totals.last() else { return Html::default() };
    let recent = RECENT.min(totals.len() - 1).max(1);
    let before = totals.iter().rev().nth(recent).copied().unwrap_or_default();
    let mut lines = vec![format!(
        "{} in {}; the newest {recent} added {}.",
        counted(*all as u64, "distinct cluster state"),
        counted(totals.len() as u64, "run"),
        thousands((all - before) as u64)
    )];
    let named: BTreeSet<&str> =
        runs.iter().flat_map(|run| &run.situations_named).map(String::as_str).collect();
    let never = NAMED_SITUATIONS.iter().map(|(name, _)| *name).filter(|name| !named.contains(name));
    let never: Vec<&str> = never.collect();
    if !never.is_empty() {
        lines.push(format!("Never seen: {}.", never.join(", ")));
    }
    let untested = untested(entries, newest);
    if !untested.is_empty() {
        lines.push(format!("Faults that none of the newest runs tested: {}.", untested.join("; ")));
    }
    let values: Vec<f64> = totals.iter().map(|total| *total as f64).collect();
    let values = &values[values.len().saturating_sub(POINTS_MAX)..];
    let title = "distinct cluster states so far";
    let chart = draw((title, thousands), "situations", "run", values);
    let chart = chart.map(|chart| tag("div.trend-of", [tag("h3", "all runs"), chart]));
    let lines = lines.into_iter().map(|line| tag("p", crate::format::html::prose(&line)));
    let inside = each("div.card", lines.chain(chart));
    section(
        "thoroughness",
        "State coverage",
        "a cluster state combines the states of all nodes at one time, ignoring node identity",
        inside,
    )
}

/// The fault families that none of the newest runs tested, with the first run's reason.
fn untested(entries: &[Entry], newest: &BTreeSet<&str>) -> Vec<String> {
    let newest = entries.iter().filter(|entry| newest.contains(entry.line.id.as_str()));
    let mut runs = newest.map(|entry| &entry.line.figures.families_untested);
    let mut untested = runs.next().cloned().unwrap_or_default();
    runs.for_each(|run| untested.retain(|name, _| run.contains_key(name)));
    untested.into_iter().map(|(name, why)| format!("{name} ({why})")).collect()
}

#[cfg(test)]
mod tests {
    use whitewater_checker::Verdict;
    use whitewater_checker::store::run_folder::RunLine;

    use super::super::calendar::CalendarRun;
    use super::*;

    fn run(scenario: &str, time_ms: u64, ok: u64) -> Entry {
        let figures = Figures { ok, verdict: Some(Verdict::Pass), ..Figures::default() };
        let scenario = scenario.to_owned();
        Entry {
            line: RunLine { scenario, time_ms, figures, ..RunLine::default() },
            ..Entry::default()
        }
    }

    fn drawn(entries: &[Entry]) -> String {
        let column =
            |entry| Column { runs: vec![CalendarRun::by_hand(entry)], ..Column::default() };
        let columns: Vec<Column<'_>> = entries.iter().map(column).collect();
        tag("div", trend_charts(&columns, "run")).into_string()
    }

    #[test]
    fn a_trend_has_runs_of_one_scenario_and_one_length() {
        let own = [run("register", 20_000, 1_000), run("register", 20_000, 1_200)];
        let mut others = vec![run("append", 20_000, 5), run("register", 2_000, 7)];
        let mut canary = run("register", 20_000, 9);
        canary.line.mutant = Some("vote-volatile".to_owned());
        let mut killed = run("register", 20_000, 11);
        killed.is_incomplete = true;
        let mut crashed = run("register", 20_000, 13);
        crashed.line.figures.verdict = Some(Verdict::Violation);
        others.extend([canary, killed, crashed]);
        let trends = drawn(&[&others[..], &own[..]].concat());
        assert_eq!(trends.matches("<h3>").count(), 1, "one run of a scenario is no trend");
        assert!(trends.contains("<h3>register"), "{trends}");
        assert!(trends.contains("From 1,000 to 1,200"), "{trends}");
        // The newest run determines which length is compared.
        assert_eq!(drawn(&[&own[..], &others[..2]].concat()), "<div></div>");
    }

    #[test]
    fn a_point_is_the_median_of_its_runs() {
        let of = |counts: &[u64]| {
            let runs = Vec::from_iter(counts.iter().map(|ok| run("register", 20_000, *ok)));
            median(&Vec::from_iter(&runs), CHARTS[3].1)
        };
        assert_eq!(of(&[9, 1, 5]), Some(5.0));
        assert_eq!(of(&[9, 1]), Some(1.0));
        assert_eq!(of(&[]), None);
    }
}
