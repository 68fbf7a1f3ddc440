//! The entries at the top of the index: each distinct failure of the newest campaign, with what triage needs.

use super::entries::{Entry, moved};
use crate::format::html::{Html, code, command, each, link, prose, some, tag, text};
use crate::format::words::{beyond, counted, dotted};
use crate::triage::Problem;

const PROBLEMS_MAX: usize = 20;

/// The badge and the headline. `None` if there are only known failures, or none.
pub(super) fn headline(problems: &[Problem<'_>]) -> Option<(String, String)> {
    let open: Vec<_> = problems.iter().filter(|it| it.known.is_none()).collect();
    let (first, new) = (&open.first()?.failure, open.iter().filter(|it| it.is_new()).count());
    let badge = match new {
        0 => counted(open.len() as u64, "failure"),
        _ if new == open.len() => counted(new as u64, "new failure"),
        _ => format!("{} failures, {new} new", open.len()),
    };
    let headline = match (
        open.len(),
        open.iter().all(|it| it.failure.server == first.server) && !first.server.is_empty(),
    ) {
        (1, true) => format!("{} fails in one way", first.server),
        (count, true) => format!("{} fails in {count} ways", first.server),
        (count, false) => counted(count as u64, "distinct failure"),
    };
    Some((format!("✕ {badge}"), headline))
}

pub(super) fn entries(problems: &[Problem<'_>], runs: &[Entry]) -> Html {
    let run = |problem: &Problem<'_>| runs.iter().find(|it| Some(&*it.line.id) == problem.run_id());
    let shown =
        (1..).zip(problems).take(PROBLEMS_MAX).map(|(number, it)| entry(number, it, run(it)));
    [shown.collect(), some("p.muted", beyond(problems.len(), PROBLEMS_MAX))].into()
}

fn entry(number: usize, problem: &Problem<'_>, run: Option<&Entry>) -> Html {
    let failure = &problem.failure;
    let what = match &failure.error {
        Some(error) if failure.title.ends_with(error) => Html::default(),
        Some(error) => tag("p.error", code(error)),
        None => some("p", &failure.explanation),
    };
    let label = tag("strong", format!("{}: ", problem.trigger_label()));
    let trigger = (!failure.trigger.is_empty()).then(|| tag("p", [label, text(&failure.trigger)]));
    let novelty =
        tag(if problem.is_new() { "b.mark.bad" } else { "b.mark.warn" }, problem.novelty());
    let report = run
        .filter(|it| !it.link.is_empty())
        .map(|it| Html::from([text(" · "), link(&it.link, "open the report")]));
    let relations = Vec::from_iter(problem.relations()).join(" ");
    let about = [
        novelty,
        text(format!(" · {} · ", problem.seen())),
        code(&failure.signature),
        report.into(),
    ];
    let left = [
        tag("h2", format!("{number}. {}", failure.title)),
        what,
        trigger.into(),
        tag("p.about", about),
        some("p.about", relations),
    ];
    let line = run.filter(|it| it.has_folder).map(|it| match failure.command.as_str() {
        "" => it.command(),
        line => moved(line, &it.line.id, &it.runs_dir_name),
    });
    let confirm = run.filter(|it| it.has_folder).zip(failure.confirm.as_ref()).map(|(it, line)| {
        let line = moved(line, &it.line.id, &it.runs_dir_name);
        Html::from([tag("p.about", "Confirm a fix:"), command(&line)])
    });
    let program = failure.small.as_ref().map(|it| some("pre.program", it.program.trim_end()));
    let replays = run
        .and_then(|it| it.line.replays)
        .map(|rate| format!("The whole plan failed again in {rate}."));
    let right = [
        tag("p.about", prose(&dotted([Some(problem.plan()), replays]))),
        program.into(),
        line.as_deref().map(command).into(),
        confirm.into(),
    ];
    each("article.failure", [tag("div", left), tag("div", right)])
}
