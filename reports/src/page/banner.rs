//! The first screen of report.html: the verdict, its explanation and the key facts.

use whitewater_checker::internal::{EXECUTION, split_at_gap};
use whitewater_checker::run::ranking::{known_findings, leading};
use whitewater_history::analysis::{CheckResult, CheckState, Finding};

use super::faults::swatch;
use super::{client_errors, findings};
use crate::format::html::{Html, code, command, each, facts, prose, some, tag, text, verdict};
use crate::format::palette::{state_style, verdict_style};
use crate::format::words::{Clock, counted, dotted};
use crate::index;
use crate::load::Run;
use crate::story::{Story, failure_title, lasted, short_title, sorted};

/// The first screen: the verdict, its explanation and the key facts.
pub(super) fn banner(run: &Run, story: &Story<'_>) -> Html {
    let appearance = verdict_style(run.record.verdict);
    let clue = (!story.correlation.sentences.is_empty()).then(|| {
        let is_traced = run.statistics.nodes.iter().any(|node| node.from_trace);
        let sources = if is_traced { "traces" } else { "status polls" };
        let label =
            format!("(Correlation from {sources} and fault records, not part of the proof.)");
        let sentences = format!(" {} ", story.correlation.sentences.join(" "));
        tag(
            "p.clue",
            [tag("strong", "Where to look:"), prose(&sentences), tag("span.muted", label)],
        )
    });
    let lost = story.causes.data_lost.as_ref();
    let lost = lost.map(|it| tag("p.clue", [tag("strong", "Power loss: "), text(it)]));
    let shown = [
        story
            .pattern
            .as_ref()
            .map(|it| tag("p.lead", [tag("strong", "Pattern: "), text(&it.summary)]))
            .into(),
        some("p.lead", emphasised(story)),
        story
            .needed
            .as_ref()
            .map(|it| tag("p.clue", [tag("strong", "Shrunk: "), text(&it.sentence)]))
            .into(),
        lost.into(),
        story.finding.map(|finding| findings::consequences(finding, story)).into(),
        clue.into(),
        story.errors.as_ref().map(client_errors::digest).into(),
        failures(story).into(),
        story.repeat().map(command).into(),
        each("ul.chips", chips(run, story)).with("aria-label", "Checks"),
    ];
    let aside = tag("aside", facts("dl", key_facts(run, story))).with("aria-label", "Key facts");
    let badge = format!("{} {}", appearance.sign, appearance.word);
    // A crash begins with its message.
    let crash = leading(&run.record.analysis).filter(|_| story.crash.is_some()).map(failure_title);
    let headline = crash.as_ref().unwrap_or(&story.headline);
    verdict(appearance.class, (&badge, &story.tagline), headline, shown, aside)
}

fn failures(story: &Story<'_>) -> Option<Html> {
    let title = tag("strong", format!("This run has {} failures:", story.failures.len()));
    let items =
        story.failures.iter().map(|(title, it)| tag("li", [text(format!("{title} ")), code(it)]));
    (!story.failures.is_empty()).then(|| tag("div.clue", [title, each("ul.untested", items)]))
}

/// The explanation, with the decisive time gap (such as `208 ms later`) in bold.
fn emphasised(story: &Story<'_>) -> Html {
    let has_gap = |finding: &Finding| finding.witness.as_ref().is_some_and(|it| it.gap.is_some());
    match split_at_gap(&story.explanation).filter(|_| story.finding.is_some_and(has_gap)) {
        Some([before, gap, after]) => [text(before), tag("b", gap), text(after)].into(),
        // A witness quotes values, whose backticks must stay.
        None if story.witnessed().is_none() => prose(&story.explanation),
        None => text(&story.explanation),
    }
}

/// One chip for each failed check and each weakness, then one each for all checks that held and all
/// that were not exercised.
fn chips(run: &Run, story: &Story<'_>) -> Vec<Html> {
    let chip = |class: &str, sign: &str, words: &str, title: &str| {
        tag(&format!("li.{class}"), format!("{sign} {words}")).with("title", title)
    };
    let sorted = sorted(&run.record.analysis);
    // A check that only shows consequences of a crash is already listed under it.
    let is_listed = |check: &CheckResult| {
        !check.findings.is_empty() && check.findings.iter().all(|it| story.causes.has(it))
    };
    let shown = sorted
        .iter()
        .filter(|it| it.state > CheckState::NotExercised && !is_listed(it))
        .map(|check| {
            let (appearance, title) =
                (state_style(check.state), format!("{}: {}", check.title, check.summary));
            chip(appearance.tone, appearance.sign, &short_title(check), &title)
        });
    let weak = story.weaknesses.iter().map(|weakness| chip("warn", "!", weakness, ""));
    let known = known_findings(&run.record.analysis);
    let states = [(CheckState::Holds, "held"), (CheckState::NotExercised, "not exercised")];
    let counted = states.into_iter().filter_map(|(state, word)| {
        let own = sorted.iter().filter(|check| check.state == state && Some(**check) != known);
        let own: Vec<&str> = own.map(|check| check.title.as_str()).collect();
        let (appearance, words) = (state_style(state), format!("{} {word}", own.len()));
        (!own.is_empty()).then(|| chip(appearance.tone, appearance.sign, &words, &own.join("; ")))
    });
    shown.chain(weak).chain(counted).collect()
}

fn key_facts(run: &Run, story: &Story<'_>) -> [(&'static str, Html); 15] {
    let record = &run.record;
    let settings = &record.settings;
    let at_ns = story.finding.and_then(|finding| finding.at_ns).filter(|_| !run.is_untimed);
    let clock = Clock(record.origin_ns);
    let period = story
        .pattern
        .as_ref()
        .map(|it| it.period)
        .or(at_ns.zip(story.finding.and_then(|it| it.until_ns)));
    let at_ns = period.map(|it| it.0).or(at_ns);
    let phase = record.phases.iter().rev().find(|(_, begin)| Some(*begin) <= at_ns);
    let when = dotted([
        period.map(|it| clock.period(it)).or(at_ns.map(|at_ns| clock.moment(at_ns))),
        phase.map(|(name, _)| format!("in phase {name}")),
    ]);
    let fault = run.recording.faults.iter().find(|it| story.correlation.fault == Some(it.id));
    let fault = fault.map(|fault| {
        let words = format!("{} · {} · {}", fault.id, fault.name, fault.nodes.join(" "));
        Html::from([swatch(fault), text(words)])
    });
    let status =
        story.signature.as_ref().and_then(|_| index::status(&run.folder, settings.part.as_ref()));
    let shrunk = run.shrunk.as_ref();
    let shrunk = shrunk.map(|it| format!("{} → {}", counted(it.faults_before, "fault"), it.faults));
    let target = dotted([Some(settings.target.clone()), settings.server.clone()]);
    let (total, faults) = (run.statistics.operations.total(), run.statistics.faults.len() as u64);
    let size = dotted([
        Some(counted(total, "operation")),
        (!run.is_history()).then(|| counted(faults, "fault")),
    ]);
    [
        ("When", when.into()),
        ("Fault", fault.into()),
        ("Signature", story.signature.as_deref().map(code).into()),
        ("This crash", story.crash_signature.as_deref().map(code).into()),
        ("State", status.as_deref().map(prose).into()),
        ("Replays", run.replays.map(|rate| rate.to_string()).into()),
        ("Shrunk", shrunk.into()),
        ("Target", settings.is_foreign().then(|| code(&target)).into()),
        ("Version", text(&record.environment.server_version)),
        (
            "Mode",
            run.folder
                .join(EXECUTION)
                .exists()
                .then_some("deterministic, in virtual time")
                .filter(|_| !run.is_history())
                .into(),
        ),
        ("Mutant", settings.mutant.as_deref().map(code).into()),
        ("Size", (!run.has_only_checks()).then_some(size).into()),
        ("Lasted", (record.duration_ms > 0).then(|| lasted(record)).into()),
        ("Seed", record.known_seed().map(|seed| code(&seed.to_string())).into()),
        ("Began", text(&record.started_at)),
    ]
}
