//! Renders the mutation testing page: how often runs detected each bug. Missed bugs come first, and
//! each real run links to its report.

use std::path::Path;

use whitewater_checker::Verdict;
use whitewater_checker::store::rate::Rate;
use whitewater_checker::store::run_folder::{POWER_PAGE, PowerRun, REPORT};
use whitewater_history::internal::SharedSort;

use crate::ReportError;
use crate::format::html::{
    Html, Page, code, command, link, num, section, some, table, tag, td, text, tr, verdict,
};

/// The results of a mutation test.
#[derive(Clone, Debug)]
pub struct Power<'a> {
    /// The overall result.
    pub headline: String,
    /// A description of the runs.
    pub method: String,
    /// The command that repeats the measurement.
    pub command: String,
    /// Reasons to distrust the results, such as failed controls or runs that could not be executed.
    pub doubts: Vec<String>,
    /// One row per layer and bug or control.
    pub rows: Vec<PowerRow<'a>>,
}

/// The results of one layer for one bug.
#[derive(Clone, Debug)]
pub struct PowerRow<'a> {
    /// The mutant, build or control.
    pub name: &'a str,
    /// A description of the bug.
    pub broken: &'a str,
    /// For a control, whether every run must find a violation (`true`) or none may (`false`).
    pub has_to_find: Option<bool>,
    /// The test layer that looked for the bug.
    pub layer: &'a str,
    /// The share of runs that found it.
    pub found: Rate,
    /// The median time to detection.
    pub median_s: Option<f64>,
    /// The check that most often reported it first.
    pub check: Option<String>,
    /// The individual runs.
    pub runs: &'a [PowerRun],
}

/// Writes the page into the runs directory.
pub fn write_power(runs_dir: &Path, power: &Power<'_>) -> Result<(), ReportError> {
    std::fs::create_dir_all(runs_dir).map_err(crate::failed("create", runs_dir))?;
    crate::write(&runs_dir.join(POWER_PAGE), &page(power))
}

fn page(power: &Power<'_>) -> String {
    let (controls, mut bugs): (Vec<_>, Vec<_>) =
        power.rows.iter().partition(|row| row.has_to_find.is_some());
    bugs.order_by_key(|row| (row.layer, row.found.hits * 1_000 / row.found.runs.max(1)));
    let is_controlled = controls.iter().any(|row| row.has_to_find == Some(false));
    let (class, badge) = match (power.doubts.is_empty(), is_controlled) {
        (false, _) => ("error", "UNRELIABLE"),
        (true, false) => ("undecided", "MEASURED WITHOUT A BUG-FREE CONTROL"),
        (true, true) => ("pass", "MEASURED"),
    };
    let doubts: Html = power.doubts.iter().map(|doubt| tag("p.lead", doubt)).collect();
    let more = [doubts, command(&power.command)];
    let rows = |rows: Vec<&PowerRow<'_>>| {
        let heads = "bug|layer|found|>median|>runs for 95 %|first check to fire|reports";
        some("div.card.scroll", table("table", heads, rows.into_iter().map(row)))
    };
    let main = [
        verdict(class, (badge, &power.method), &power.headline, more, Html::default()),
        section(
            "bugs",
            "Bugs",
            "least often found first; ● found, ○ not found, ! could not be executed",
            rows(bugs),
        ),
        section(
            "controls",
            "Controls",
            "runs with a known result, which validate the measurement",
            rows(controls),
        ),
    ];
    let page = Page {
        title: "whitewater power".to_owned(),
        breadcrumb: text("power"),
        style: "th,td{white-space:nowrap}td:first-child,td:last-child{min-width:11em;white-space:normal}\
                .mark a{color:inherit;text-decoration:none}",
        main: main.into(),
        footer: "One file, no network requests. Links point to the run folders next to it.",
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
    fn missed_bugs_come_first_and_green_requires_a_passing_control() {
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
