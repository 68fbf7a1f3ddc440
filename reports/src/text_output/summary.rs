//! Renders summary.md, a self-contained CI step summary of at most 64 KiB without images.

use crate::explanation::causes::known_in_words;
use crate::explanation::isolation::{isolation_lines, recorded_lines};
use crate::explanation::progress;
use crate::format::palette::{state_style, verdict_style};
use crate::format::words::{Clock, dotted, duration, thousands};
use crate::load::Run;
use crate::picture::characters;
use crate::story::{
    Story, as_executed, busy_machine, evidence_warnings, families_untested_in_words, lasted, sorted,
};
use whitewater_checker::store::run_folder::REPORT;
use whitewater_history::analysis::Finding;

/// GitHub allows 1 MiB per step, but a summary should stay short.
const BYTES_MAX: usize = 64 * 1024;
/// The width of the timeline in columns, which is about the width of a step summary.
const WIDTH: usize = 100;
const EVIDENCE_MAX: usize = 12;
const FAULTS_MAX: usize = 60;

pub(crate) fn render(run: &Run, story: &Story<'_>) -> String {
    let parts = [
        head(run, story),
        failures(story),
        proof(run, story),
        known(story),
        checks(run),
        figures(run),
        faults(run),
    ];
    let mut text = parts.concat() + "\n**Next**\n";
    for (title, line) in &story.commands {
        text.push_str(&format!("\n{title}:\n\n{}", fenced(line, "sh")));
    }
    let report_path = format!("{}/{REPORT}", run.path_shown());
    text.push_str(&format!("\nFull report: `{}`\n", code(&report_path)));
    limited(text)
}

fn head(run: &Run, story: &Story<'_>) -> String {
    let appearance = verdict_style(run.record.verdict);
    let known = known_in_words(&run.record.analysis).map(|known| format!(" ({known})"));
    let mut text = format!(
        "## {} {}{} · {}\n\n",
        appearance.sign,
        appearance.word,
        known.unwrap_or_default(),
        plain(&as_executed(&run.record, &run.statistics))
    );
    text.push_str(&format!("{}\n\n", plain(&story.tagline)));
    text.push_str(&format!("**{}**\n\n{}\n", plain(&story.headline), plain(&story.explanation)));
    text.extend(story.pattern.iter().map(|it| format!("\n**Pattern:** {}\n", plain(&it.summary))));
    if let Some(errors) = &story.errors {
        text.push_str(&format!("\n**{}**\n\n", errors.title));
        text.extend(errors.lines().map(|line| format!("- {}\n", plain(&line))));
    }
    text.extend(story.needed.iter().map(|it| format!("\n**Shrunk:** {}\n", plain(&it.sentence))));
    if let Some(lost) = &story.causes.data_lost {
        text.push_str(&format!("\n**Power loss:** {}\n", plain(lost)));
    }
    text.extend(story.finding.map(|finding| consequences(finding, story)));
    if let Some(warning) = busy_machine(run) {
        text.push_str(&format!("\n**Warning:** {}.\n", plain(&warning)));
    }
    for warning in evidence_warnings(&run.record.analysis, story) {
        text.push_str(&format!("\n**Warning:** {}\n", plain(warning)));
    }
    if let Some(seen) = &story.client_impact {
        let parts = [seen.lead(), &seen.headline, &seen.finding.explanation, &seen.relation];
        let [lead, headline, explanation, relation] = parts.map(plain);
        text.push_str(&format!("\n{lead} **{headline}** {explanation} {relation}\n"));
    }
    let lines: Vec<String> =
        run.record.objectives.lines().iter().map(|line| format!("- {}\n", plain(line))).collect();
    if !lines.is_empty() {
        text.push_str(&format!("\n{}", lines.concat()));
    }
    if !story.correlation.sentences.is_empty() {
        let sentences = plain(&story.correlation.sentences.join(" "));
        text.push_str(&format!("\n**Where to look** (correlation, not proof): {sentences}\n"));
    }
    if let Some(progress) = &story.progress {
        text.push_str(&format!("\n**Liveness:** {}.\n", plain(&progress::summary(progress))));
    }
    let facts = dotted([
        run.record.known_seed().map(|seed| format!("seed `{seed}`")),
        Some(format!("run `{}`", code(&run.record.id))),
        (run.record.duration_ms > 0).then(|| plain(&lasted(&run.record))),
        story.signature.as_ref().map(|signature| format!("signature `{}`", code(signature))),
        story.crash_signature.as_ref().map(|signature| format!("this crash `{}`", code(signature))),
    ]);
    text + &format!("\n{facts}\n")
}

fn failures(story: &Story<'_>) -> String {
    let items =
        story.failures.iter().map(|(title, it)| format!("- {} (`{}`)\n", plain(title), code(it)));
    match story.failures.len() {
        0 => String::new(),
        count => format!("\n**This run has {count} failures:**\n\n{}", items.collect::<String>()),
    }
}

/// The list of findings that follow from a crash. Empty if there are none.
fn consequences(cause: &Finding, story: &Story<'_>) -> String {
    let items = story.causes.consequences(cause).into_iter();
    let items: String = items.map(|item| format!("- {}\n", plain(&item))).collect();
    if items.is_empty() { items } else { format!("\nConsequences:\n\n{items}") }
}

fn known(story: &Story<'_>) -> String {
    let occurred = story.causes.known.iter().map(|it| {
        let (signature, follow) = (code(&it.anomaly), consequences(it, story));
        let (headline, explanation) = (plain(&it.headline), plain(&it.explanation));
        format!("\n**Known:** `{signature}` {headline} {explanation}\n{follow}")
    });
    let absent = story.causes.absent.iter().map(|note| format!("\nNote: {}.\n", plain(note)));
    occurred.chain(absent).collect()
}

fn proof(run: &Run, story: &Story<'_>) -> String {
    let Some(leading) = story.finding else { return String::new() };
    let finding = story.witnessed().unwrap_or(leading);
    let block = |title: &str, lines: &[String]| match lines {
        [] => String::new(),
        lines => format!("\n{title}{}", fenced(&lines.join("\n"), "text")),
    };
    let clock = Clock(run.record.origin_ns);
    let picture = characters::draw(finding, &run.statistics, clock, WIDTH, true);
    let witness = finding.witness.as_ref();
    let blocked = plain(witness.and_then(|witness| witness.blocked.as_deref()).unwrap_or("it"));
    let head =
        format!("| Position of {blocked} | state there | ruled out because |\n|---|---|---|");
    let slots = witness.iter().flat_map(|witness| &witness.slots);
    let slots = table(&head, slots.map(|slot| row([&slot.place, &slot.state, &slot.reason])));
    let evidence = recorded_lines(leading);
    let evidence = &evidence[..evidence.len().min(EVIDENCE_MAX)];
    [
        block("", &picture),
        block("", &isolation_lines(finding)),
        slots,
        block("Evidence:\n\n", evidence),
    ]
    .concat()
}

fn checks(run: &Run) -> String {
    let rows = sorted(&run.record.analysis).into_iter().map(|check| {
        format!("| {} {}", state_style(check.state).sign, row([&check.title, &check.summary]))
    });
    table("| | check | details |\n|---|---|---|", rows)
}

fn figures(run: &Run) -> String {
    let (it, counts) = (&run.statistics, run.statistics.operations);
    let [ok, fail, info] = [counts.ok, counts.fail, counts.info].map(thousands);
    let [p50, p99] = [it.latency.p50_ns, it.latency.p99_ns].map(duration);
    let outage = it.longest_outage.as_ref().map(|outage| duration(outage.end_ns - outage.start_ns));
    let figures = dotted([
        Some(format!("{ok} ok, {fail} rejected, {info} unknown operations · p50 {p50}, p99 {p99}")),
        it.availability.map(|served| format!("{:.2} % availability", served * 100.0)),
        outage.map(|longest| format!("longest outage {longest}")),
        it.median_failover_ns().map(|median| format!("median failover {}", duration(median))),
    ]);
    let untested = families_untested_in_words(&run.record, it);
    let untested = untested.map(|line| format!("\n{}\n", plain(&line))).unwrap_or_default();
    format!("\n{figures}\n{untested}")
}

fn faults(run: &Run) -> String {
    let faults = &run.statistics.faults;
    if faults.is_empty() {
        return "\nNo fault was injected.\n".to_owned();
    }
    let clock = Clock(run.record.origin_ns);
    let mut text = format!(
        "\n<details><summary>{} faults, {} with an observed effect</summary>\n\n| # | fault | \
         nodes | at | longest gap | observed |\n|---:|---|---|---:|---:|---|\n",
        faults.len(),
        run.statistics.effective_faults()
    );
    for figures in faults.iter().take(FAULTS_MAX) {
        let fault = &figures.record;
        let at = figures.in_force_ns.map_or("–".to_owned(), |(from_ns, _)| clock.moment(from_ns));
        let gap = figures.longest_gap_ns.map_or("–".to_owned(), duration);
        let effects =
            if fault.effective { fault.effects.join("; ") } else { "no effect".to_owned() };
        let (id, name) = (fault.id.to_string(), format!("{} · {}", fault.kind, fault.name));
        text.push_str(&row([&id, &name, &fault.nodes.join(" "), &at, &gap, &effects]));
    }
    if faults.len() > FAULTS_MAX {
        text.push_str(&format!("\n{} more in the report.\n", faults.len() - FAULTS_MAX));
    }
    text.push_str("\n</details>\n");
    text
}

pub(crate) fn row<const N: usize>(cells: [&str; N]) -> String {
    format!("| {} |\n", cells.map(plain).join(" | "))
}

/// A Markdown table. Empty if there are no rows.
pub(crate) fn table(head: &str, rows: impl Iterator<Item = String>) -> String {
    let rows: String = rows.collect();
    if rows.is_empty() { rows } else { format!("\n{head}\n{rows}") }
}

/// Escapes Markdown and HTML, so that recorded values cannot format the page.
pub(crate) fn plain(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '\\' | '`' | '*' | '_' | '[' | ']' | '|' | '#' | '~' | '!' | '@' => {
                escaped.extend(['\\', c]);
            }
            c if c.is_control() => escaped.push(' '),
            c => escaped.push(c),
        }
    }
    escaped
}

/// Replaces the characters that would break a code span.
pub(crate) fn code(text: &str) -> String {
    text.chars().map(|c| if c == '`' || c.is_control() { '\u{fffd}' } else { c }).collect()
}

/// A fenced code block whose fence is longer than any run of backquotes in the text.
pub(crate) fn fenced(text: &str, language: &str) -> String {
    let longest = text.split(|c| c != '`').map(str::len).max().unwrap_or(0);
    let fence = "`".repeat(longest.max(2) + 1);
    let text: String =
        text.chars().map(|c| if c.is_control() && c != '\n' { '\u{fffd}' } else { c }).collect();
    format!("{fence}{language}\n{text}\n{fence}\n")
}

/// Truncates a summary at a line end, closes any open code block and adds a note.
pub(crate) fn limited(mut text: String) -> String {
    const NOTE: &str = "\nTruncated at 64 KiB; the rest is in the report.\n";
    const CLOSE: &str = "\n```\n";
    if text.len() <= BYTES_MAX {
        return text;
    }
    let mut end = BYTES_MAX - NOTE.len() - CLOSE.len();
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    let end = text[..end].rfind('\n').unwrap_or(end);
    text.truncate(end);
    let fences = text.lines().filter(|line| line.starts_with("```")).count();
    if fences % 2 == 1 {
        text.push_str(CLOSE);
    }
    text.push_str(NOTE);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recorded_text_cannot_format_the_page() {
        assert_eq!(plain("a|b <img> *x*\n"), "a\\|b &lt;img&gt; \\*x\\* ");
        assert_eq!(fenced("``` out", "text"), "````text\n``` out\n````\n");
        assert_eq!(code("a`b"), "a\u{fffd}b");
    }

    #[test]
    fn a_long_summary_is_cut_at_a_line() {
        let text = limited("ä line\n".repeat(20_000));
        assert!(text.len() <= BYTES_MAX);
        assert!(text.ends_with("ä line\nTruncated at 64 KiB; the rest is in the report.\n"));
        let text = limited(format!("```text\n{}", "ä line\n".repeat(20_000)));
        assert!(text.contains("\n```\n\nTruncated at 64 KiB"));
    }
}
