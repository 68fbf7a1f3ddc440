//! "What was not tested": one line for each remedy, with the details folded.

use std::collections::BTreeMap;

use whitewater_checker::internal::{Remedy, RunAdvice, Setting, StartedBy};
use whitewater_checker::run::ranking::known_findings;
use whitewater_history::analysis::{CheckResult, CheckState};

use crate::format::html::{Html, each, prose, some, tag, text};
use crate::format::words::counted;
use crate::load::Run;
use crate::story::{Story, families_by_reason};

pub(super) fn untested(run: &Run, story: &Story<'_>) -> Html {
    let weak: Html =
        story.weaknesses.iter().map(|it| tag("li", [tag("b", "Weakness: "), prose(it)])).collect();
    let servers = run.is_history().then(|| {
        tag(
            "p",
            prose(
                "A history contains no data about the servers. `whitewater run` checks those too.",
            ),
        )
    });
    let all = Html::from([
        checks(run, story.started_by),
        families(run, story.started_by).into(),
        servers.into(),
        some("ul.untested", weak),
    ]);
    let none = "Every check was exercised, and the run has no known weakness. Properties that whitewater has no check for remain untested.";
    if all.is_empty() { tag("p.muted", none) } else { all }
}

fn folded(title: &str, rest: &str, items: impl Iterator<Item = (String, String)>) -> Html {
    let items = items.map(|(subject, why)| tag("li", [tag("b", subject), text(": "), prose(&why)]));
    tag(
        "details",
        [
            tag("summary", [tag("b", prose(title)), text(format!(": {rest}"))]),
            each("ul.untested", items),
        ],
    )
}

fn checks(run: &Run, started_by: StartedBy) -> Html {
    let analysis = &run.record.analysis;
    let remedies = RunAdvice::read(&run.folder).remedies;
    let mut groups = BTreeMap::<Remedy, Vec<&CheckResult>>::new();
    // The findings of `evidence` are among the weaknesses.
    let is_idle = |it: &&CheckResult| {
        it.state == CheckState::NotExercised
            && it.findings.is_empty()
            && Some(*it) != known_findings(analysis)
    };
    for check in analysis.checks.iter().filter(is_idle) {
        let remedy = remedies.get(&check.name).copied().unwrap_or_default();
        // Only a run of the bundled server lists such checks.
        let remedy = if remedy == Remedy::BundledServer { Remedy::OtherRun } else { remedy };
        groups.entry(remedy).or_default().push(check);
    }
    let group = |(remedy, checks): (Remedy, Vec<&CheckResult>)| {
        let why = |check: &CheckResult| match (remedy, &check.exercise) {
            (_, None) => check.summary.clone(),
            (Remedy::OtherRun, Some(exercise)) => format!("{}; it needs {exercise}", check.summary),
            // The summary only says that this is missing.
            (_, Some(exercise)) => format!("it needs {exercise}"),
        };
        folded(
            // Older runs have no remedies.
            if remedies.is_empty() { "Not exercised" } else { title(remedy, started_by) },
            &counted(checks.len() as u64, "more check"),
            checks.iter().map(|it| (it.title.clone(), why(it))),
        )
    };
    groups.into_iter().map(group).collect()
}

fn title(remedy: Remedy, started_by: StartedBy) -> &'static str {
    match (remedy, started_by) {
        (Remedy::Client, _) => "Run with a client",
        (Remedy::Status, StartedBy::Test) => "Report more in `ChaosTest::status`",
        (Remedy::Status, _) => "Report more in `[status.*]`",
        (Remedy::Trace, StartedBy::Test) => "Add or extend a trace (`Server::trace`)",
        (Remedy::Trace, _) => "Add or extend a trace",
        (Remedy::State, StartedBy::Test) => "Report `Status::state_hash`",
        (Remedy::State, _) => "Add a state hash or local reads",
        (Remedy::Assertions, _) => "Add assertions to the server",
        (Remedy::OtherRun | Remedy::BundledServer, _) => {
            "Run longer, or with other faults or settings"
        }
    }
}

fn families(run: &Run, started_by: StartedBy) -> Option<Html> {
    let groups = families_by_reason(&run.record, &run.statistics);
    let all: Vec<&str> = groups.iter().flat_map(|(_, names)| names).map(String::as_str).collect();
    let item = |(why, names): &(String, Vec<String>)| {
        let is_possible = |name: &&str| run.record.settings.families().any(|own| own == *name);
        let how = match &names.iter().map(String::as_str).filter(is_possible).collect::<Vec<_>>()[..]
        {
            [] => String::new(),
            possible => {
                format!("; {}", started_by.advise(&[Setting::Faults.set_to(possible.join(","))]))
            }
        };
        (names.join(", "), format!("{why}{how}"))
    };
    (!all.is_empty()).then(|| folded("Faults", &all.join(", "), groups.iter().map(item)))
}
