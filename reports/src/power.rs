//! How often runs found which bug, as a page: what was missed comes first, and each real run links to its report.

use std::path::Path;

use whitewater_checker::Verdict;
use whitewater_checker::rate::Rate;
use whitewater_checker::run_folder::{POWER_PAGE, PowerRun, REPORT};

use crate::ReportError;
use crate::html::{
    Html, Page, code, command, link, num, section, some, table, tag, td, text, tr, verdict,
};

/// A measurement of how often bugs are found.
#[derive(Clone, Debug)]
pub struct Power<'a> {
    /// What it came to.
    pub headline: String,
    /// Which runs were made.
    pub method: String,
    /// What makes them again.
    pub command: String,
    /// Why it is not to be believed: controls that failed, runs that could not be carried out.
    pub doubts: Vec<String>,
    /// One for each bug or control, and layer.
    pub rows: Vec<PowerRow<'a>>,
}

/// The runs of one layer that were to find one bug.
#[derive(Clone, Debug)]
pub struct PowerRow<'a> {
    /// The mutant, build or control.
    pub name: &'a str,
    /// What is wrong with it.
    pub broken: &'a str,
    /// Of a control: whether every run has to find something, or none may.
    pub has_to_find: Option<bool>,
    /// What looked for it.
    pub layer: &'a str,
    /// How many runs found it.
    pub found: Rate,
    /// Within which time half of them did.
    pub median_s: Option<f64>,
    /// The check that led most of their reports.
    pub check: Option<String>,
    /// Each of them.
    pub runs: &'a [PowerRun],
}

/// Writes the page beside the runs that it is about.
pub fn write_power(runs_dir: &Path, power: &Power<'_>) -> Result<(), ReportError> {
    std::fs::create_dir_all(runs_dir).map_err(crate::failed("create", runs_dir))?;
    crate::write(&runs_dir.join(POWER_PAGE), &page(power))
}

fn page(power: &Power<'_>) -> String {
    let (controls, mut bugs): (Vec<_>, Vec<_>) =
        power.rows.iter().partition(|row| row.has_to_find.is_some());
    bugs.sort_by_key(|row| (row.layer, row.found.hits * 1_000 / row.found.runs.max(1)));
    let is_controlled = controls.iter().any(|row| row.has_to_find == Some(false));
    let (class, badge) = match (power.doubts.is_empty(), is_controlled) {
        (false, _) => ("error", "NOT TO BE BELIEVED"),
        (true, false) => ("undecided", "MEASURED WITHOUT A SOUND SERVER"),
        (true, true) => ("pass", "MEASURED"),
    };
    let doubts: Html = power.doubts.iter().map(|doubt| tag("p.lead", doubt)).collect();
    let more = [doubts, command(&power.command)];
    let rows = |rows: Vec<&PowerRow<'_>>| {
        let heads = "what is wrong|in|found|>median|>runs for 95 %|first check to fire|reports";
        some("div.card.scroll", table("table", heads, rows.into_iter().map(row)))
    };
    let main = [
        verdict(class, (badge, &power.method), &power.headline, more, Html::default()),
        section(
            "bugs",
            "Bugs",
            "the least often found first; ● found, ○ not found, ! not carried out",
            rows(bugs),
        ),
        section("controls", "Controls", "whether to believe the rest", rows(controls)),
    ];
    let page = Page {
        title: "whitewater power".to_owned(),
        place: text("power"),
        style: "th,td{white-space:nowrap}td:first-child,td:last-child{min-width:11em;white-space:normal}\
                .mark a{color:inherit;text-decoration:none}",
        main: main.into(),
        footer: "One file, no network requests. Links lead into the run folders beside it.",
        ..Page::default()
    };
    page.render()
}

fn row(row: &PowerRow<'_>) -> Html {
    let mark = |run: &PowerRun| {
        let is_found = run.verdict == Verdict::Violation;
        let tone = if is_found == row.has_to_find.unwrap_or(true) { "good" } else { "bad" };
        let (tone, sign) = match (&run.failed, is_found) {
            (Some(_), _) => ("error", "!"),
            (None, true) => (tone, "●"),
            (None, false) => (tone, "○"),
        };
        let words = format!("seed {}: {}", run.seed, run.verdict);
        let report = link(&format!("{}/{REPORT}", run.run.as_ref()?), sign);
        let report = report.with("title", &words).with("aria-label", &words);
        Some(Html::from([tag(&format!("span.mark.{tone}"), report), text(" ")]))
    };
    tr([
        td([code(row.name), tag("div.muted", row.broken)]),
        td(row.layer),
        td(row.found.to_string()),
        num(row.median_s.map(|median_s| format!("{median_s:.1} s"))),
        num(row.found.runs_for_95().map(|runs| runs.to_string())),
        td(row.check.as_ref()),
        td(row.runs.iter().filter_map(mark).collect::<Html>()),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_missed_comes_first_and_green_takes_a_control_that_held() {
        let runs = [PowerRun { run: Some("a-run".into()), ..PowerRun::default() }];
        let row = |name, hits, has_to_find| {
            let (found, median_s, check) = (Rate { hits, runs: 1 }, None, None);
            PowerRow {
                name,
                broken: "",
                has_to_find,
                layer: "",
                found,
                median_s,
                check,
                runs: &runs,
            }
        };
        let [headline, method, command] = [""; 3].map(str::to_owned);
        let rows = vec![row("<seen>", 1, None), row("<missed>", 0, None)];
        let mut power = Power { headline, method, command, doubts: Vec::new(), rows };
        let shown = page(&power);
        assert!(shown.find("&lt;missed").unwrap() < shown.find("&lt;seen").unwrap());
        assert!(shown.contains(r#"href="a-run/report.html""#));
        let is_green = |power: &Power<'_>| page(power).contains("verdict single pass");
        assert!(!is_green(&power));
        power.rows.push(row("none", 0, Some(false)));
        assert!(is_green(&power));
        power.doubts.push("the control failed".into());
        assert!(!is_green(&power) && page(&power).contains("the control failed"));
    }
}
