//! Renders a comparison of two builds: `compare.html`, a progress line per pair of runs, and the
//! terminal result.
//!
//! The checker has already decided which measures are worse, better or the same. This module only
//! presents the record.

mod costs;

use std::collections::BTreeSet;
use std::path::Path;

use anstyle::Style;
use whitewater_checker::Verdict;
use whitewater_checker::internal::ChangedLines;
use whitewater_checker::internal::costs::ComparedCosts;
use whitewater_checker::store::comparison::broken;
use whitewater_checker::store::rate::Rate;
use whitewater_checker::store::run_folder::comparison::{
    self, ComparedBuild, ComparedMeasure, ComparedRun, ComparisonOutcome, ComparisonRecord,
    Conclusion, Measure, MeasureResult, Side,
};
use whitewater_checker::store::run_folder::{REPORT, SUMMARY};

use crate::format::html::{
    Html, Page, code, command, facts, link, num, section, some, table, tag, td, text, tr, verdict,
};
use crate::format::palette::verdict_style;
use crate::format::words::{
    clean, counted, duration, group_by_key, listed, plain, thousands, wrapped,
};
use crate::lines::changed;
use crate::text_output::summary;
use crate::text_output::terminal::{indented, ink, painted};
use crate::{ReportError, TerminalStyle};

/// What only a deterministic comparison has.
#[derive(Clone, Copy, Debug, Default)]
pub struct Details<'a> {
    /// The lines that differ between the builds.
    pub changed: Option<&'a ChangedLines>,
    /// The costs of both builds.
    pub costs: Option<&'a ComparedCosts>,
}

/// Writes a comparison's page and its summary into its folder under the runs directory.
pub fn write_comparison(runs_dir: &Path, record: &ComparisonRecord) -> Result<(), ReportError> {
    let folder = comparison::folder(runs_dir, &record.name);
    let (changed, costs) = (ChangedLines::read(&folder), ComparedCosts::read(&folder));
    let details = Details { changed: changed.as_ref(), costs: costs.as_ref() };
    crate::write(&folder.join(SUMMARY), &markdown(record, details))?;
    crate::write(&comparison::page(runs_dir, &record.name), &page(record, details))
}

/// The result as a comment on a pull request.
fn markdown(record: &ComparisonRecord, details: Details<'_>) -> String {
    let Words { badge, headline, explanation, .. } = Words::of(record, details);
    let [headline, explanation] = [headline, explanation].map(|it| summary::plain(&it));
    let rows = rows(&record.judgement, details).into_iter();
    let rows = rows.map(|it| summary::row(it.each_ref().map(String::as_str)));
    let rows = summary::table("| | A | B | Change | |\n|---|--:|--:|--:|---|", rows);
    let notes = notes(&record.judgement, details).concat();
    let notes = String::from_iter(notes.iter().map(|it| format!("- {}\n", summary::plain(it))));
    let command = summary::fenced(&record.command, "sh");
    summary::limited(format!(
        "## {badge}\n\n**{headline}**\n\n{explanation}\n{rows}\n{notes}\n{command}"
    ))
}

/// The name, both values, the change and the result of each measure, and of each cost that is not the same.
fn rows(judgement: &Conclusion, details: Details<'_>) -> Vec<[String; 5]> {
    let measures = judgement.measures.iter().map(|it| {
        let (a, b) = (value(it.measure, it.a), value(it.measure, it.b));
        let seen = it.seen_from.map(|it| format!("detectable {}", percent(it))).unwrap_or_default();
        [
            measure_name(it.measure).into(),
            a,
            b,
            change(it),
            format!("{:<13} {seen}", word_of(it.word).1),
        ]
    });
    measures.chain(details.costs.into_iter().flat_map(costs::notable).map(costs::cells)).collect()
}

/// Groups of sentences: on the costs, on the changed lines, and on the limits of the result.
fn notes(judgement: &Conclusion, details: Details<'_>) -> [Vec<String>; 3] {
    [
        details.costs.map(costs::sentences).unwrap_or_default(),
        details.changed.map(changed::summary).unwrap_or_default(),
        [power(judgement), left_out(judgement), judgement.warnings.clone()].concat(),
    ]
}

fn page(record: &ComparisonRecord, details: Details<'_>) -> String {
    let (judgement, changed) = (&record.judgement, details.changed);
    let warnings = judgement.warnings.iter().map(|warning| tag("li", warning));
    let warnings = some("div.card.warnings", some("ul", warnings.collect::<Html>()));
    let power = power(judgement).into_iter().map(|sentence| tag("p.muted.note", sentence));
    let violations = [("A", judgement.violations_a), ("B", judgement.violations_b)];
    let violations = violations.map(|(side, rate)| (side, rate.to_string().into()));
    let builds = [Side::A, Side::B].map(|side| build(record, side));
    let main = [
        top(record, details),
        warnings,
        details.costs.map(costs::page_section).into(),
        changed.map(changed::section).into(),
        section(
            "violations",
            "Violations",
            "share of runs with a violation, with its 95 % confidence interval",
            tag("div.card", [facts("dl.mono", violations), power.collect()]),
        ),
        signatures(record),
        section(
            "measures",
            "Measures",
            "change from A to B; throughput and latency are measured while no fault is active",
            changed
                .map_or_else(|| tag("div.card.scroll", measures(judgement)), |_| Html::default()),
        ),
        section("failovers", "Failover", "distribution of failover times", failovers(record)),
        section("builds", "Builds", "", tag("div.two", builds)),
        section(
            "runs",
            "Runs",
            "both builds ran each plan; each result links to its report",
            tag("div.card.scroll", table("table", "plan|A|B", pairs(record))),
        ),
    ];
    let page = Page {
        title: format!("{} · whitewater compare", Words::of(record, details).badge),
        breadcrumb: text(format!("compare / {}", record.name)),
        style: include_str!("../../templates/compare.css"),
        main: main.into(),
        footer: "One file, no network requests. Links point to the run folders next to it; the data \
             is in compare.json.",
        ..Page::default()
    };
    page.render()
}

fn top(record: &ComparisonRecord, details: Details<'_>) -> Html {
    let (words, changed) = (Words::of(record, details), details.changed);
    let pairs = record.runs.iter().filter(|run| !run.again).map(|run| run.pair).max().unwrap_or(0);
    let note = format!(
        "A = {} · B = {} · {} of alternating runs with the same plans{}",
        build_name(&record.a),
        build_name(&record.b),
        counted(pairs.into(), "pair"),
        rolling(record)
    );
    let failure = broken(record, Side::B).next().map(report).filter(|address| !address.is_empty());
    let failure = failure.map(|address| {
        [text(" "), link(&address, "Open the report of B’s first failure"), text(".")]
    });
    let shrunk = record.shrunk.as_ref().map(|shrunk| {
        let words =
            format!("The smallest plan found makes B fail in {}: {}.", shrunk.rate, shrunk.size);
        let again = tag("p.note.muted", "To repeat the comparison:");
        [tag("p.note", words), command(&shrunk.command), again]
    });
    let more = [
        tag("p.lead", [text(words.explanation), failure.into()]),
        changed.map(|it| tag("p.lead", link("#lines", changed::sentence(it)))).into(),
        shrunk.into(),
        command(&record.command),
    ];
    let class = verdict_style(words.verdict).class;
    verdict(class, (words.badge, &note), &words.headline, more, Html::default())
}

fn measures(judgement: &Conclusion) -> Html {
    const HEADS: &str = "measure|>A|>B|>change|>margin|>detectable|";
    let left_out = left_out(judgement).into_iter().map(|words| tag("p.muted.note", words));
    let left_out: Html = left_out.collect();
    if judgement.measures.is_empty() {
        return [tag("p.muted", "Nothing was measured on both sides."), left_out].into();
    }
    let row = |it: &ComparedMeasure| {
        let (class, word) = word_of(it.word);
        tr([
            tag("th", measure_name(it.measure)).with("scope", "row"),
            num(value(it.measure, it.a)),
            num(value(it.measure, it.b)),
            num(change(it)),
            num(format!("±{}", percent(it.margin))),
            num(it.seen_from.map(percent).unwrap_or_else(|| "–".to_owned())),
            tag("td.nowrap", tag(&format!("b.mark.{class}"), word)),
        ])
    };
    let legend = include_str!("../../templates/measures.html");
    let rows = table("table.measures", HEADS, judgement.measures.iter().map(row));
    [rows, Html::drawn(legend.to_owned()), left_out].into()
}

fn signatures(record: &ComparisonRecord) -> Html {
    let found = record.runs.iter().filter_map(|run| Some((run.signature.as_deref()?, run)));
    let row = |(name, runs): (&str, Vec<&ComparedRun>)| {
        let [a, b] = [Side::A, Side::B].map(|side| {
            let own = runs.iter().filter(|run| run.side == side).zip(1..);
            let own = own.map(|(run, number)| [text(" "), link(&report(run), number.to_string())]);
            let own: Html = own.flatten().collect();
            td(if own.is_empty() { text("–") } else { [text("reports"), own].into() })
        });
        tr([td(code(name)), a, b])
    };
    let rows = group_by_key(found).into_iter().map(row);
    let rows = some("div.card.scroll", table("table", "signature|A|B", rows));
    let note = "runs that fail in the same way share a signature";
    section("signatures", "Failure signatures", note, rows)
}

/// The relative URL of a run's report. Empty if the run has no valid name.
fn report(run: &ComparedRun) -> String {
    let is_name = |name: &&String| name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    let name = run.run.as_ref().filter(is_name);
    name.map(|name| format!("../../{name}/{REPORT}")).unwrap_or_default()
}

fn build(record: &ComparisonRecord, side: Side) -> Html {
    let build = record.build(side);
    let ran = record.runs.iter().find(|run| run.side == side).map(|run| &run.environment);
    let known = [
        ("requested as", text(&build.name)),
        ("revision", text(build.revision.as_deref().unwrap_or_default())),
        ("program", text(build.program.display().to_string())),
        ("arguments", text(build.arguments.join(" "))),
        ("version", text(ran.map(|it| it.server_version.as_str()).unwrap_or_default())),
        ("digest", text(ran.map(|it| it.server_digest.as_str()).unwrap_or_default())),
    ];
    tag("div.card", [tag("h3", side.to_string()), facts("dl", known)])
}

/// One table row per plan, plus one for all reruns of that plan.
fn pairs(record: &ComparisonRecord) -> impl Iterator<Item = Html> {
    let mark = |run: &&ComparedRun| {
        let (tone, words) = match (&run.failed, run.verdict.map(verdict_style)) {
            (Some(why), _) => ("error", format!("! {why}")),
            (None, None) => ("error", "! no record".to_owned()),
            (None, Some(it)) => (it.tone, format!("{} {}", it.sign, it.word.to_lowercase())),
        };
        [tag(&format!("span.mark.{tone}"), link(&report(run), words)), text(" ")].into()
    };
    let name =
        |run: &ComparedRun| format!("{}{}", run.pair, if run.again { ", again" } else { "" });
    let pairs = group_by_key(record.runs.iter().map(|run| (name(run), run))).into_iter();
    pairs.map(move |(name, runs)| {
        let [a, b] = [Side::A, Side::B].map(|side| {
            let own: Html = runs.iter().filter(|run| run.side == side).map(mark).collect();
            td(if own.is_empty() { text("–") } else { own })
        });
        tr([td(name), a, b])
    })
}

/// The percentiles of failover time per side. A side with too few failovers is omitted.
fn failovers(record: &ComparisonRecord) -> Html {
    const FAILOVERS_MIN: usize = 3;
    let row = |side: Side| {
        let runs = record.runs.iter().filter(|run| run.side == side && !run.again);
        let mut times: Vec<f64> = runs.flat_map(|run| run.measured.failovers_ms.clone()).collect();
        times.sort_unstable_by(f64::total_cmp);
        let count = Some(times.len()).filter(|count| *count >= FAILOVERS_MIN)?;
        let over = [0, 25, 50, 75, 90, 100]
            .map(|percent| times[(count * percent).div_ceil(100).saturating_sub(1)]);
        let over = over.map(|ms| num(duration((ms * 1e6) as u64)));
        let name = tag("th", side.to_string()).with("scope", "row");
        Some(tr([name, num(count.to_string()), over.into()]))
    };
    let rows = [Side::A, Side::B].into_iter().filter_map(row);
    some(
        "div.card.scroll",
        table("table", "|>failovers|>fastest|>25 %|>median|>75 %|>90 %|>slowest", rows),
    )
}

/// The progress line for the latest pair, such as `pair 3 of 20  A PASS 1,024/s 3.1 ms · B PASS
/// 998/s 3.3 ms`. `None` if its second run has not finished.
pub fn comparison_line(record: &ComparisonRecord) -> Option<String> {
    let (last, earlier) = record.runs.split_last()?;
    if last.again {
        return Some(format!("plan {} again  {}", last.pair, result_of(last)));
    }
    let other = earlier.last().filter(|run| run.pair == last.pair && !run.again)?;
    let (a, b) = if last.side == Side::A { (last, other) } else { (other, last) };
    Some(format!(
        "pair {} of {}  {} · {}",
        last.pair,
        record.pairs_wanted,
        result_of(a),
        result_of(b)
    ))
}

fn result_of(run: &ComparedRun) -> String {
    let verdict = match (&run.failed, run.verdict) {
        (Some(why), _) => why.as_str(),
        (None, Some(verdict)) => verdict_style(verdict).word,
        (None, None) => "no record",
    };
    let mut parts = vec![format!("{} {verdict}", run.side)];
    parts.extend(run.signature.clone());
    for measure in
        [Measure::Throughput, Measure::P50].into_iter().filter(|_| run.signature.is_none())
    {
        parts.extend(run.measured.value(measure).map(|it| value(measure, it)));
    }
    clean(&parts.join(" "))
}

/// The result in one line, such as `B IS BROKEN: B has a violation in 1 of 1 run, A in none of 1`.
pub fn comparison_headline(record: &ComparisonRecord) -> String {
    comparison_headline_with(record, Details::default())
}

/// Like [`comparison_headline`], for a deterministic comparison.
pub fn comparison_headline_with(record: &ComparisonRecord, details: Details<'_>) -> String {
    let Words { badge, headline, .. } = Words::of(record, details);
    format!("{}: {headline}", badge.trim_start_matches(|c: char| !c.is_alphabetic()))
}

/// Renders the result for a terminal.
pub fn comparison_text(record: &ComparisonRecord, style: TerminalStyle) -> String {
    comparison_text_with(record, Details::default(), style)
}

/// Like [`comparison_text`], for a deterministic comparison.
pub fn comparison_text_with(
    record: &ComparisonRecord,
    details: Details<'_>,
    style: TerminalStyle,
) -> String {
    let style = TerminalStyle { width: style.width.clamp(40, 110), ..style };
    let (judgement, words) = (&record.judgement, Words::of(record, details));
    let paragraph = |text: &String| wrapped(&plain(text, style.unicode), style.width - 2);
    let badge = plain(words.badge.trim_start_matches(|c: char| !c.is_alphabetic()), style.unicode);
    let badge = painted(&badge, ink(words.verdict), style);
    let (a, b) = (build_name(&record.a), build_name(&record.b));
    let sides = plain(&format!("A {a} · B {b}{}", rolling(record)), style.unicode);
    let bold = |line: String| painted(&line, Style::new().bold(), style);
    let headline = paragraph(&words.headline).into_iter().map(bold);
    let rows = rows(judgement, details);
    let [names, changes] =
        [0, 3].map(|at| rows.iter().map(|it| it[at].chars().count()).max().unwrap_or(0));
    let rows = rows.iter().map(|[name, a, b, change, word]| {
        plain(
            format!("{name:<names$} {a:>9} {b:>9}  {change:<changes$}  {word}").trim_end(),
            style.unicode,
        )
    });
    let notes = notes(judgement, details).map(|it| it.iter().flat_map(paragraph).collect());
    let blocks = [headline.chain(paragraph(&words.explanation)).collect(), rows.collect()];
    let blocks = blocks.into_iter().chain(notes).filter(|it: &Vec<String>| !it.is_empty());
    let lines = std::iter::once(format!("{badge}  {sides}"));
    lines.chain(indented(blocks)).map(|line| line + "\n").collect()
}

struct Words {
    /// The verdict whose colour the page uses.
    verdict: Verdict,
    badge: &'static str,
    headline: String,
    explanation: String,
}

impl Words {
    fn of(record: &ComparisonRecord, details: Details<'_>) -> Words {
        let judgement = &record.judgement;
        let (verdict, badge) = match judgement.outcome {
            ComparisonOutcome::BBroken => (Verdict::Violation, "✕ B IS BROKEN"),
            ComparisonOutcome::Worse => (Verdict::Violation, "✕ B IS WORSE"),
            ComparisonOutcome::BothBroken => (Verdict::Undecided, "? A IS BROKEN AS WELL"),
            ComparisonOutcome::ABroken => (Verdict::Undecided, "? A IS BROKEN"),
            ComparisonOutcome::Undecided => (Verdict::Undecided, "? UNDECIDED"),
            ComparisonOutcome::Same => (Verdict::Pass, "= SAME"),
            ComparisonOutcome::Better => (Verdict::Pass, "✓ B IS BETTER"),
        };
        let mut sentences = violations(record);
        let stated = match judgement.outcome {
            // Omit the results that the headline already states.
            ComparisonOutcome::Worse => {
                vec![MeasureResult::Better, MeasureResult::Same, MeasureResult::CantTell]
            }
            ComparisonOutcome::Same => vec![],
            _ => vec![
                MeasureResult::Worse,
                MeasureResult::Better,
                MeasureResult::Same,
                MeasureResult::CantTell,
            ],
        };
        sentences.extend(stated.into_iter().filter_map(|word| sentence(judgement, word)));
        if let Some(why) = &record.ended_early {
            sentences.push(format!(
                "The comparison stopped before all {} pairs: {why}.",
                record.pairs_wanted
            ));
        } else if record.ended_at.is_none() {
            sentences.push("The comparison has not finished.".to_owned());
        }
        Words {
            verdict,
            badge,
            headline: headline(judgement, details.costs),
            explanation: sentences.join(" "),
        }
    }
}

/// The note that follows the build names in a rolling-upgrade comparison.
fn rolling(record: &ComparisonRecord) -> &'static str {
    const NOTE: &str = " · every run started with A, then restarted its nodes one by one \
                        with the build under test";
    if record.is_rolling { NOTE } else { "" }
}

fn headline(judgement: &Conclusion, costs: Option<&ComparedCosts>) -> String {
    let (a, b) = (judgement.violations_a, judgement.violations_b);
    let runs = |rate: Rate| match rate.hits {
        0 => format!("in none of {}", rate.runs),
        hits => format!("in {hits} of {}", counted(rate.runs, "run")),
    };
    let stated = |word| {
        let stated = sentence(judgement, word).or_else(|| costs::headline(costs?, word));
        stated.as_deref().unwrap_or("A cost has changed").trim_end_matches('.').to_owned()
    };
    let has_costs = costs.is_some_and(|it| !it.compared.is_empty());
    match judgement.outcome {
        ComparisonOutcome::BBroken => format!("B has a violation {}, A {}", runs(b), runs(a)),
        // Rates exclude reruns, so A may have failed only when B's failing plan was rerun.
        ComparisonOutcome::BothBroken if a.hits == 0 => {
            format!("Both have violations: B {}, and A when that plan was rerun", runs(b))
        }
        ComparisonOutcome::BothBroken => {
            format!("Both have violations: A {}, B {}", runs(a), runs(b))
        }
        ComparisonOutcome::ABroken => {
            format!("A has a violation {}, B {}: the difference may be chance", runs(a), runs(b))
        }
        ComparisonOutcome::Better if a.hits > 0 => {
            format!("B fixes a violation of A: A fails {}, B {}", runs(a), runs(b))
        }
        ComparisonOutcome::Worse => stated(MeasureResult::Worse),
        ComparisonOutcome::Better => stated(MeasureResult::Better),
        ComparisonOutcome::Same if judgement.measures.is_empty() && !has_costs => {
            format!("No violation in {}", counted(a.runs.min(b.runs), "pair"))
        }
        ComparisonOutcome::Same => {
            let pairs = counted(a.runs.min(b.runs), "pair");
            format!("No violation and no change beyond the margin in {pairs}")
        }
        ComparisonOutcome::Undecided if a.runs == 0 || b.runs == 0 => {
            "Too few runs were decided to compare the builds".to_owned()
        }
        ComparisonOutcome::Undecided => {
            "No violation, but the data cannot show whether B is worse".to_owned()
        }
    }
}

fn violations(record: &ComparisonRecord) -> Vec<String> {
    let judgement = &record.judgement;
    let mut sentences = Vec::new();
    let signatures: BTreeSet<&str> =
        broken(record, Side::B).filter_map(|run| run.signature.as_deref()).collect();
    if !signatures.is_empty() {
        let signatures: Vec<&str> = signatures.into_iter().collect();
        sentences.push(format!("Signatures of B’s failures: {}.", signatures.join(", ")));
    }
    let again = |side| {
        let runs = record.runs.iter().filter(move |run| run.again && run.side == side);
        let hits = runs.clone().filter(|run| run.verdict == Some(Verdict::Violation)).count();
        (hits, runs.count())
    };
    let ((a, a_runs), (b, b_runs)) = (again(Side::A), again(Side::B));
    if a_runs + b_runs > 0 {
        sentences.push(format!(
            "The first plan on which B failed was rerun: A failed in {a} of {a_runs} runs, B in \
             {b} of {b_runs}."
        ));
    }
    // If B is proven broken, the test is only worth mentioning when it is significant.
    let is_about_rates =
        judgement.outcome != ComparisonOutcome::BBroken || judgement.violations_p < 0.05;
    if judgement.violations_a.hits + judgement.violations_b.hits > 0 && is_about_rates {
        sentences.push(format!(
            "If both builds failed equally often, a difference this large would occur by chance \
             in {} of comparisons (Fisher’s exact test).",
            percent(judgement.violations_p)
        ));
    }
    sentences
}

/// Lists the measures with the given result, such as `B is worse in throughput by −17 % (−21 to −12
/// %).`
fn sentence(judgement: &Conclusion, word: MeasureResult) -> Option<String> {
    let own = judgement.measures.iter().filter(|measure| measure.word == word);
    let names: Vec<String> = own
        .map(|measure| match word {
            MeasureResult::Worse | MeasureResult::Better => {
                format!("{} by {}", measure_name(measure.measure), change(measure))
            }
            MeasureResult::Same | MeasureResult::CantTell => {
                measure_name(measure.measure).to_owned()
            }
        })
        .collect();
    if names.is_empty() {
        return None;
    }
    let list = listed(&names);
    Some(match word {
        MeasureResult::Worse => format!("B is worse in {list}."),
        MeasureResult::Better => format!("B is better in {list}."),
        MeasureResult::Same => format!("The same within the margin: {list}."),
        MeasureResult::CantTell => format!("Undecided: {list}."),
    })
}

/// Sentences on the violation rates that this comparison could have detected.
fn power(judgement: &Conclusion) -> Vec<String> {
    let mut sentences = Vec::new();
    if judgement.outcome == ComparisonOutcome::BBroken {
        return sentences;
    }
    let b = judgement.violations_b;
    if let Some(share) = judgement.violations_seen_from.filter(|_| b.hits == 0) {
        sentences.push(format!(
            "No violation in {} does not prove B correct. A bug that affects at least {} of runs \
             would have been found with 95 % probability.",
            counted(b.runs, "run"),
            percent(share)
        ));
    }
    let runs = judgement.violations_a.runs.min(b.runs);
    sentences.push(match judgement.rise_seen_from {
        Some(share) => format!(
            "With {} per side, an increase from zero to {} would be detected with 80 % \
             probability.",
            counted(runs, "run"),
            percent(share)
        ),
        None => format!(
            "With {} per side, no increase can be distinguished from chance.",
            counted(runs, "run")
        ),
    });
    sentences
}

/// A sentence on the correction for machine speed, if it was significant.
fn machine(judgement: &Conclusion) -> Option<String> {
    const SHOWN_MIN: f64 = 0.01;
    let part = |measure: &ComparedMeasure| {
        let share = measure.machine.filter(|share| share.abs() >= SHOWN_MIN)?;
        Some(format!("{} {} %", measure_name(measure.measure), signed(share)))
    };
    let parts: Vec<String> = judgement.measures.iter().filter_map(part).collect();
    (!parts.is_empty()).then(|| {
        format!(
            "The machine's speed differed between the builds. The changes were corrected for its \
             effect: {}.",
            listed(&parts)
        )
    })
}

/// Notes on the measures that were not compared, grouped by reason, and on the correction for
/// machine speed.
fn left_out(judgement: &Conclusion) -> Vec<String> {
    if judgement.outcome == ComparisonOutcome::BBroken {
        // The comparison stopped at the violation, so missing measures are expected.
        return Vec::new();
    }
    let left_out = judgement.left_out.iter().map(|(measure, why)| (why, measure_name(*measure)));
    let left_out = group_by_key(left_out).into_iter();
    let left_out =
        left_out.map(|(why, names)| format!("Not compared: {} ({why}).", listed(&names)));
    left_out.chain(machine(judgement)).collect()
}

/// The name of a build, followed by its extra server arguments.
fn build_name(build: &ComparedBuild) -> String {
    build.arguments.iter().fold(build.name.clone(), |name, word| name + " " + word)
}

fn measure_name(measure: Measure) -> &'static str {
    match measure {
        Measure::Throughput => "throughput",
        Measure::P50 => "p50 latency",
        Measure::P99 => "p99 latency",
        Measure::Failover => "failover",
        Measure::Served => "availability",
    }
}

fn word_of(word: MeasureResult) -> (&'static str, &'static str) {
    match word {
        MeasureResult::Worse => ("bad", "✕ worse"),
        MeasureResult::Better => ("good", "✓ better"),
        MeasureResult::Same => ("", "= same"),
        MeasureResult::CantTell => ("warn", "? undecided"),
    }
}

fn value(measure: Measure, value: f64) -> String {
    match measure {
        Measure::Throughput => format!("{}/s", thousands(value.round() as u64)),
        Measure::P50 | Measure::P99 | Measure::Failover => duration((value * 1e6) as u64),
        Measure::Served => format!("{:.1} %", value * 100.0),
    }
}

/// Formats a fraction as `17 %`, with one decimal for small values.
fn percent(share: f64) -> String {
    let percent = share * 100.0;
    let digits = usize::from(percent.fract().abs() >= 0.05 && percent.abs() < 20.0);
    format!("{percent:.digits$} %")
}

/// Formats a fraction as a signed percentage without the unit, such as `−17`.
fn signed(share: f64) -> String {
    let tenths = (share * 1000.0).round();
    let (sign, percent) = (if tenths < 0.0 { "−" } else { "+" }, tenths.abs() / 10.0);
    let digits = usize::from(percent < 10.0);
    if tenths == 0.0 { "0".to_owned() } else { format!("{sign}{percent:.digits$}") }
}

/// `−17 % (−21 to −12 %)`.
fn change(measure: &ComparedMeasure) -> String {
    let interval = measure.interval;
    let interval = interval.map(|(low, high)| format!(" ({} to {} %)", signed(low), signed(high)));
    format!("{} %{}", signed(measure.change), interval.unwrap_or_default())
}
