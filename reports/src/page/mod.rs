//! Renders report.html as one self-contained file.
//!
//! The content is static HTML and SVG, so it is readable without JavaScript. The script only adds
//! interactive charts of the whole run. Each section is a function in the file named after it, and
//! returns nothing if it does not apply. [`sections`] puts them in order.

mod banner;
mod client_errors;
mod coordination;
mod coverage;
mod crash;
mod faults;
mod figures;
mod findings;
pub(crate) mod history;
mod log_clock;
mod logs;
mod program;
mod reproduce;
mod tested;
mod transactions;
mod untested;
mod whole_run;
mod witness;

use whitewater_checker::Verdict;
use whitewater_checker::store::run_folder::{INDEX, LATEST};

use crate::format::html::{Html, Page, code, link, text};
use crate::format::palette::verdict_style;
use crate::load::Run;
use crate::story::Story;

/// Renders the page. `of_history` holds the extra sections of a standalone history.
pub(crate) fn render(run: &Run, story: &Story<'_>, of_history: Html, has_folder: bool) -> String {
    let (columns, count, note) = whole_run::encode(run, story.finding);
    let whole_run = whole_run::section(run, story, &note);
    let record = &run.record;
    let main = [
        Html::drawn(include_str!("../../templates/definitions.svg").to_owned()),
        banner::banner(run, story),
        sections(run, story, whole_run, of_history, has_folder),
        whole_run::data(run, story, &columns, count),
    ];
    let all_runs = (has_folder && has_index(run))
        .then(|| [link(&format!("../{INDEX}"), "all runs"), text(" · ")]);
    let appearance = verdict_style(run.record.verdict);
    let page = Page {
        title: format!(
            "{} {} · {} · {}",
            appearance.sign, appearance.word, story.tagline, record.id
        ),
        breadcrumb: [all_runs.into(), code(&record.id)].into(),
        style: include_str!("../../templates/drawing.css"),
        main: main.into(),
        footer: include_str!("../../templates/footer.html"),
        script: [
            include_str!("../../templates/script/data.js"),
            include_str!("../../templates/script/draw.js"),
            include_str!("../../templates/script/explore.js"),
        ]
        .into_iter()
        .filter(|_| !run.has_only_checks())
        .collect(),
        ..Page::default()
    };
    page.render()
}

/// All sections in order. The violation and its proof come first. For a pass, the chart of the
/// whole run does.
fn sections(
    run: &Run,
    story: &Story<'_>,
    whole_run: Html,
    of_history: Html,
    has_folder: bool,
) -> Html {
    let is_pass = run.record.verdict == Verdict::Pass && !run.is_history();
    let (first, later) =
        if is_pass { (whole_run, None) } else { (Html::default(), Some(whole_run)) };
    // Put the proof directly below the picture that shows its operations.
    let why = story
        .witnessed()
        .and_then(|finding| transactions::why(finding).or_else(|| witness::why(finding)));
    let picture = witness::picture(run, story);
    let shown = if story.client_impact.is_some() { [why, picture] } else { [picture, why] };
    let parts = [
        Some(first),
        crash::last_lines(story),
        witness::clients(run, story),
        shown.into_iter().flatten().collect::<Html>().into(),
        // A crash's evidence only repeats its last output.
        findings::evidence(story).filter(|_| story.crash.is_none()),
        logs::of_suspect(run, story),
        transactions::levels(&run.record.analysis),
        findings::others(run, story),
        Some(findings::known(story)),
        Some(of_history),
        Some(tested::tested(run, story)),
        Some(figures::figures(run)),
        later.filter(|_| !run.has_only_checks()),
        whole_run::vital_signs(run),
        coverage::coverage(run),
        run.lines.as_ref().map(crate::lines::section),
        program::program(run),
        faults::faults(run, story),
        client_errors::all(run),
        logs::section(run, story.finding),
        Some(reproduce::reproduce(run, story, has_folder)),
    ];
    parts.into_iter().flatten().collect()
}

/// Whether the runs directory has, or will have, an index page. The `latest` link exists from the
/// first run on, but the page only after the first report.
fn has_index(run: &Run) -> bool {
    let runs = run.folder.parent().filter(|_| !run.is_history());
    runs.is_some_and(|runs| [INDEX, LATEST].iter().any(|name| runs.join(name).exists()))
}
