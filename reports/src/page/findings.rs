//! The sections of report.html that list findings: the evidence for the leading one, its
//! consequences, the known findings, and all others.

use whitewater_checker::run::ranking;
use whitewater_history::analysis::{CheckResult, Finding};

use crate::explanation::isolation;
use crate::format::html::{Html, code, each, prose, section, some, tag, text};
use crate::format::palette::state_style;
use crate::format::words::{Clock, counted, dotted, group_by_key};
use crate::load::Run;
use crate::story::{Story, finding_headline, short_title};

/// The list of findings that follow from a crash. Empty if there are none.
pub(super) fn consequences(cause: &Finding, story: &Story<'_>) -> Html {
    let items: Html = story.causes.consequences(cause).iter().map(|it| tag("li", it)).collect();
    match items.is_empty() {
        true => items,
        false => tag("div.clue", [tag("strong", "Consequences:"), tag("ul.untested", items)]),
    }
}

pub(super) fn known(story: &Story<'_>) -> Html {
    let occurred = story.causes.known.iter().map(|it| {
        let summary = tag("summary", [text(format!("{} ", it.headline)), code(&it.anomaly)]);
        let lines = (!it.evidence.is_empty()).then(|| recorded(&isolation::evidence(it)));
        let parts = [summary, explanation(it), consequences(it, story), lines.into()];
        tag("details", parts).with("open", "open")
    });
    let absent = story.causes.absent.iter().map(|note| tag("p.muted", format!("{note}.")));
    let inside = some("div.card", occurred.chain(absent).collect::<Html>());
    section("known", "Known findings", "they do not affect the verdict", inside)
}

pub(super) fn evidence(story: &Story<'_>) -> Option<Html> {
    let lines = story.finding.map(isolation::recorded_lines).filter(|lines| !lines.is_empty())?;
    let inside = tag("div.card.scroll", recorded(lines));
    Some(section("evidence", "Evidence", "the recorded lines that support the finding", inside))
}

fn explanation(finding: &Finding) -> Html {
    // A witness quotes values, whose backticks must stay.
    tag(
        "p",
        if finding.witness.is_some() {
            text(&finding.explanation)
        } else {
            prose(&finding.explanation)
        },
    )
}

fn recorded(lines: &[String]) -> Html {
    each("ol.evidence", lines.iter().map(|line| tag("li", tag("code", line))))
}

/// The section with the remaining findings, grouped by signature.
pub(super) fn others(run: &Run, story: &Story<'_>) -> Option<Html> {
    /// The maximum number of groups shown. The table of checks still covers the rest.
    const KINDS_MAX: usize = 20;
    // The total includes unlisted findings.
    let total = story.others_total(&run.record.analysis);
    let clock = Clock(run.record.origin_ns);
    let kinds = story.others.iter().map(|it| (ranking::full_signature(*it), *it));
    let kinds = group_by_key(kinds).into_iter().take(KINDS_MAX).enumerate();
    let kinds = each("div.card", kinds.map(|(index, (_, kind))| alike(index, &kind, story, clock)));
    (total > 0).then(|| section("others", "Also found", counted(total, "finding"), kinds))
}

fn alike(index: usize, kind: &[(&CheckResult, &Finding)], story: &Story<'_>, clock: Clock) -> Html {
    /// The maximum number of explanations per group.
    const EXPLAINED_MAX: usize = 3;
    /// Groups after this many start collapsed.
    const OPEN_MAX: usize = 3;
    let ((check, first), appearance) = (kind[0], state_style(kind[0].0.state));
    let mut keys: Vec<&str> = kind.iter().filter_map(|one| one.1.key.as_deref()).collect();
    keys.sort_unstable();
    keys.dedup();
    let about = dotted([
        Some(short_title(check)),
        (check.name == "processes").then(|| ranking::full_signature(kind[0])),
        (kind.len() > 1).then(|| format!("{} times", kind.len())),
        match keys.as_slice() {
            [] => None,
            [only] => Some(format!("key {only}")),
            [first, ..] => Some(format!("{} keys, such as {first}", keys.len())),
        },
    ]);
    let at = first.at_ns.map(|at_ns| clock.bare(at_ns)).map(|at| {
        let button = tag("button.script", format!("{at} s in the chart"));
        Html::from([text(" "), button.with("type", "button").with("data-from", &at)])
    });
    let summary = [
        tag(&format!("span.mark.{}", appearance.tone), appearance.sign),
        text(format!(" {} ", finding_headline(check, first))),
        tag("span.muted", about),
        at.into(),
    ];
    let explained = kind.iter().take(EXPLAINED_MAX).map(|one| explanation(one.1));
    let lines = (!first.evidence.is_empty()).then(|| recorded(&isolation::evidence(first)));
    tag(
        "details",
        [tag("summary", summary), explained.collect(), consequences(first, story), lines.into()],
    )
    .with("open", if index < OPEN_MAX { "open" } else { "" })
}
