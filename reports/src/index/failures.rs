//! The entries of the index: one for each distinct failure, with its state and what triage needs.

use whitewater_history::internal::SharedSort;

use super::calendar::address;
use super::entries::{Entry, moved};
use crate::format::html::{Html, code, command, each, link, prose, section, some, tag, text};
use crate::format::words::{beyond, counted, dotted, group_by_key};
use crate::triage::{Problem, State};

const CURRENT_MAX: usize = 20;
const OTHERS_MAX: usize = 60;

/// The badge and the headline for the current failures. `None` if there are only known ones, or none.
pub(super) fn headline(problems: &[Problem<'_>]) -> Option<(String, String)> {
    let open: Vec<_> = problems.iter().filter(|it| it.known.is_none()).collect();
    let first = &open.first()?.failure;
    let mut states = group_by_key(open.iter().map(|it| (it.state, ())));
    states.order_by_key(|it| it.0);
    let counts = states.iter().map(|(state, all)| format!("{} {}", all.len(), state.word()));
    let is_one_server =
        open.iter().all(|it| it.failure.server == first.server) && !first.server.is_empty();
    let headline = match (open.iter().find_map(|it| it.failed_tests()), open.len()) {
        (Some(tests), _) => tests.replace('`', ""),
        (None, 1) if is_one_server => format!("{} fails in one way", first.server),
        (None, count) if is_one_server => format!("{} fails in {count} ways", first.server),
        (None, count) => counted(count as u64, "distinct failure"),
    };
    Some((format!("✕ {}", Vec::from_iter(counts).join(", ")), headline))
}

/// The sign and the word of a state, such as `✕ new`, and its colour class.
pub(super) fn label(state: State) -> (String, &'static str) {
    let (sign, tone) = match state {
        State::Fixed => ("✓", "good"),
        State::Undecided => ("?", "warn"),
        State::BackAgain | State::New | State::StillFailing => ("✕", "bad"),
    };
    (format!("{sign} {}", state.word()), tone)
}

fn mark(state: State) -> Html {
    let (words, tone) = label(state);
    tag(&format!("b.state.mark.{tone}"), words)
}

/// The failures of the newest campaign or run.
pub(super) fn current(problems: &[Problem<'_>], runs: &[Entry]) -> Html {
    let shown = (1..).zip(problems).take(CURRENT_MAX).map(|(number, it)| {
        let title = tag("h2", format!("{number}. {}", it.failure.title));
        let state = tag("p", [mark(it.state), text(" "), prose(&it.reason())]);
        entry([title, state].into(), it, runs)
    });
    [shown.collect(), some("p.muted", beyond(problems.len(), CURRENT_MAX))].into()
}

/// The section of all other failures. Each shows its state, and the rest on request.
pub(super) fn others(problems: &[Problem<'_>], runs: &[Entry]) -> Html {
    let shown = problems.iter().take(OTHERS_MAX).map(|it| {
        let title = text(format!(" {}", it.failure.title));
        let summary = tag("summary", [mark(it.state), title, tag("small", prose(&it.reason()))]);
        tag("details.other", [summary, entry(Html::default(), it, runs)])
    });
    let note = format!("of other campaigns and runs{}", beyond(problems.len(), OTHERS_MAX));
    section("failures", "Other failures", note, some("div.card", shown.collect::<Html>()))
}

fn entry(heading: Html, problem: &Problem<'_>, runs: &[Entry]) -> Html {
    let failure = &problem.failure;
    let find = |id: Option<&str>| runs.iter().find(|it| Some(&*it.line.id) == id);
    let run = find(problem.run_id());
    let what = match &failure.error {
        Some(error) if failure.title.ends_with(error) => Html::default(),
        Some(error) => tag("p.error", code(error)),
        None => some("p", &failure.explanation),
    };
    let label = tag("strong", format!("{}: ", problem.trigger_label()));
    let trigger = (!failure.trigger.is_empty()).then(|| tag("p", [label, text(&failure.trigger)]));
    let commits = problem.commits().map(|(title, all)| {
        let list = each("ul.commits", all.iter().map(|it| tag("li", code(it))));
        [tag("p", tag("strong", title)), list]
    });
    let report = run
        .filter(|it| !it.link.is_empty())
        .map(|it| Html::from([text(" · "), link(&it.link, "open the report")]));
    let about = [text(format!("{} · ", problem.seen())), code(&failure.signature), report.into()];
    let known = problem.known.or(problem.expired).map(|it| {
        // An entry without a link has its reason there.
        let reason = it.link.contains(' ').then(|| format!(": {}", it.link));
        tag("p.about", [link(&address(it), problem.known_note()), reason.into()])
    });
    let left = [
        heading,
        what,
        trigger.into(),
        commits.into(),
        tag("p.about", about),
        known.into(),
        some("p.about", Vec::from_iter(problem.relations()).join(" ")),
    ];
    let in_folder = |line: &str, run: Option<&Entry>| {
        run.filter(|it| it.has_folder).map(|it| match line {
            "" => it.command(),
            line => moved(line, &it.line.id, &it.runs_dir_name),
        })
    };
    let line = match problem.command_run {
        None => Some(failure.command.clone()),
        id => in_folder(&failure.command, find(id)),
    };
    let confirm = failure.confirm.as_ref().filter(|_| problem.state != State::Fixed);
    let confirm = confirm.and_then(|it| in_folder(it, run));
    let program = failure.small.as_ref().map(|it| some("pre.program", it.program.trim_end()));
    let replays = run
        .and_then(|it| it.line.replays)
        .map(|rate| format!("The whole plan failed again in {rate}."));
    let right = [
        some("p.about", prose(&dotted([Some(problem.plan()), replays]))),
        program.into(),
        line.as_deref().map(command).into(),
        confirm.map(|it| [tag("p.about", "Confirm a fix:"), command(&it)]).into(),
    ];
    each("article.failure", [tag("div", left), tag("div", right)])
}
