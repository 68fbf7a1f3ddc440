//! Renders report.html as one self-contained file.
//!
//! The content is static HTML and SVG, so it is readable without JavaScript. The script only adds
//! interactive charts of the whole run. Each section is a function that returns nothing if it does
//! not apply, and [`sections`] puts them in order.

mod cycle;
mod findings;
mod logs;
mod run;

use std::path::Path;

use whitewater_checker::Verdict;
use whitewater_checker::analysis::{CheckResult, CheckState, Finding, Witness, WitnessOperation};
use whitewater_checker::fault::{FaultRecord, FaultStatus};
use whitewater_checker::internal::split_at_gap;
use whitewater_checker::ranking::known_findings;
use whitewater_checker::run_folder::{
    FAULTS, HISTORY, INDEX, LATEST, PLAN, PROCESSES, RUN, STATUS, Stream, WITNESS, log, trace,
};
use whitewater_checker::statistics::{
    AVAILABILITY_GAP_NS, FaultStatistics, NAMED_SITUATIONS, Operation, Outcome, StateCoverage,
};

use crate::html::{
    Html, Page, code, command, each, facts, heading, link, num, section, some, table, tag, td,
    text, tr, verdict,
};
use crate::index;
use crate::load::Run;
use crate::palette::{fault_look, state_style, verdict_style};
use crate::picture::drawing::draw;
use crate::picture::{Claim, is_blocked, operations, with_claims};
use crate::story::{
    Story, as_executed, checks_in_words, lasted, scenario, short_title, sorted, untested, words,
};
use crate::words::{Clock, counted, dotted, duration, group_by_key, listed, thousands};

/// Renders the page. `of_history` holds the extra sections of a standalone history.
pub(crate) fn render(run: &Run, story: &Story<'_>, of_history: Html, has_folder: bool) -> String {
    let (columns, count, note) = run::encode(run, story.finding);
    let (whole_run, record) = (run::section(run, story, &note), &run.record);
    let main = [
        Html::drawn(include_str!("../../templates/definitions.svg").to_owned()),
        banner(run, story),
        sections(run, story, whole_run, of_history, has_folder),
        run::data(run, story, &columns, count),
    ];
    let all_runs = (has_folder && has_index(run))
        .then(|| [link(&format!("../{INDEX}"), "all runs"), text(" · ")]);
    let look = verdict_style(run.record.verdict);
    let page = Page {
        title: format!("{} {} · {} · {}", look.sign, look.word, story.tagline, record.id),
        place: [all_runs.into(), code(&record.id)].into(),
        style: include_str!("../../templates/drawing.css"),
        main: main.into(),
        footer: include_str!("../../templates/footer.html"),
        script: [
            include_str!("../../templates/script/data.js"),
            include_str!("../../templates/script/draw.js"),
            include_str!("../../templates/script/explore.js"),
        ]
        .concat(),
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
    let why = story.witnessed().and_then(|finding| cycle::why(finding).or_else(|| why(finding)));
    let picture = picture(run, story);
    let shown = if story.client_impact.is_some() { [why, picture] } else { [picture, why] };
    let parts = [
        Some(first),
        clients(run, story),
        shown.into_iter().flatten().collect::<Html>().into(),
        findings::evidence(story),
        cycle::levels(&run.record.analysis),
        findings::others(run, story),
        Some(findings::known(story)),
        Some(of_history),
        Some(tested(run, story)),
        Some(figures(run)),
        later,
        faults(run, story),
        logs::section(run, story.finding),
        Some(reproduce(run, story, has_folder)),
    ];
    parts.into_iter().flatten().collect()
}

/// Whether the runs directory has, or will have, an index page. The `latest` link exists from the
/// first run on, but the page only after the first report.
fn has_index(run: &Run) -> bool {
    let runs = run.folder.parent().filter(|_| !run.is_history());
    runs.is_some_and(|runs| [INDEX, LATEST].iter().any(|name| runs.join(name).exists()))
}

/// The first screen: the verdict, its explanation and the key facts.
fn banner(run: &Run, story: &Story<'_>) -> Html {
    let look = verdict_style(run.record.verdict);
    let clue = (!story.correlation.sentences.is_empty()).then(|| {
        let is_traced = run.statistics.nodes.iter().any(|node| node.from_trace);
        let sources = if is_traced { "traces" } else { "status polls" };
        let label =
            format!("(Correlation from {sources} and fault records, not part of the proof.)");
        let sentences = format!(" {} ", story.correlation.sentences.join(" "));
        tag("p.clue", [tag("strong", "Where to look:"), text(sentences), tag("span.muted", label)])
    });
    let lost = story.causes.data_lost.as_ref();
    let lost = lost.map(|it| tag("p.clue", [tag("strong", "Power loss: "), text(it)]));
    let shown = [
        some("p.lead", emphasised(story)),
        lost.into(),
        story.finding.map(|finding| findings::consequences(finding, story)).into(),
        clue.into(),
        story.repeat().map(command).into(),
        each("ul.chips", chips(run, story)).with("aria-label", "Checks"),
    ];
    let aside = tag("aside", facts("dl", in_short(run, story))).with("aria-label", "Key facts");
    let badge = format!("{} {}", look.sign, look.word);
    verdict(look.class, (&badge, &story.tagline), &story.headline, shown, aside)
}

/// The explanation, with the decisive time gap (such as `208 ms later`) in bold.
fn emphasised(story: &Story<'_>) -> Html {
    let has_gap = |finding: &Finding| finding.witness.as_ref().is_some_and(|it| it.gap.is_some());
    match split_at_gap(&story.explanation).filter(|_| story.finding.is_some_and(has_gap)) {
        Some([before, gap, after]) => [text(before), tag("b", gap), text(after)].into(),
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
            let (look, title) =
                (state_style(check.state), format!("{}: {}", check.title, check.summary));
            chip(look.tone, look.sign, &short_title(check), &title)
        });
    let weak = story.weaknesses.iter().map(|weakness| chip("warn", "!", weakness, ""));
    let known = known_findings(&run.record.analysis);
    let states = [(CheckState::Holds, "held"), (CheckState::NotExercised, "not exercised")];
    let counted = states.into_iter().filter_map(|(state, word)| {
        let own = sorted.iter().filter(|check| check.state == state && Some(**check) != known);
        let own: Vec<&str> = own.map(|check| check.title.as_str()).collect();
        let (look, words) = (state_style(state), format!("{} {word}", own.len()));
        (!own.is_empty()).then(|| chip(look.tone, look.sign, &words, &own.join("; ")))
    });
    shown.chain(weak).chain(counted).collect()
}

fn in_short(run: &Run, story: &Story<'_>) -> [(&'static str, Html); 13] {
    let record = &run.record;
    let settings = &record.settings;
    let at_ns = story.finding.and_then(|finding| finding.at_ns).filter(|_| !run.is_untimed);
    let phase = record.phases.iter().rev().find(|(_, begin)| Some(*begin) <= at_ns);
    let when = dotted([
        at_ns.map(|at_ns| Clock(record.origin_ns).moment(at_ns)),
        phase.map(|(name, _)| format!("in phase {name}")),
    ]);
    let fault = run.recording.faults.iter().find(|it| story.correlation.fault == Some(it.id));
    let fault = fault.map(|fault| {
        let words = format!("{} · {} · {}", fault.id, fault.name, fault.nodes.join(" "));
        Html::from([swatch(fault), text(words)])
    });
    let subject = (&*scenario(record), settings.part.as_ref());
    let seen = story.signature.as_ref().and_then(|it| index::earlier(&run.folder, subject, it));
    // Whether this signature has occurred before in the same scenario.
    let novelty = seen.map(|(runs, same)| match (same, counted(runs as u64, "earlier run")) {
        (0, runs) => format!("first time: not in {runs}"),
        (same, runs) => format!("seen in {same} of {runs}"),
    });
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
        ("New?", novelty.into()),
        ("Replays", run.replays.map(|rate| rate.to_string()).into()),
        ("Shrunk", shrunk.into()),
        ("Target", settings.is_foreign().then(|| code(&target)).into()),
        ("Mutant", settings.mutant.as_deref().map(code).into()),
        ("Size", size.into()),
        ("Lasted", (record.duration_ms > 0).then(|| lasted(record)).into()),
        ("Seed", record.known_seed().map(|seed| code(&seed.to_string())).into()),
        ("Began", text(&record.started_at)),
    ]
}

fn swatch(fault: &FaultRecord) -> Html {
    tag(&format!("span.swatch.s-{}", fault_look(fault.scope()).0), "").with("aria-hidden", "true")
}

/// Wraps a drawing in a scrollable region.
fn scrolled(selector: &str, name: &str, drawing: Html) -> Html {
    tag(selector, drawing).with("tabindex", "0").with("role", "region").with("aria-label", name)
}

/// The section on the client-visible violation, if the leading finding is server-side.
fn clients(run: &Run, story: &Story<'_>) -> Option<Html> {
    let seen = story.client_impact.as_ref()?;
    let (finding, clock) = (seen.finding, Clock(run.record.origin_ns));
    let witness = finding.witness.as_ref();
    let note = dotted([
        Some(
            if seen.is_linked { "linked to the server-side violation" } else { "in the same run" }
                .to_owned(),
        ),
        Some(words(&finding.anomaly)),
        finding.key.as_ref().map(|key| format!("key {key}")),
    ]);
    let sentences = [
        tag("strong", &seen.headline),
        text(format!(" {} ", finding.explanation)),
        tag("span.muted", &seen.relation),
    ];
    let drawing = witness.and_then(|_| draw("clients-picture", run, finding));
    let drawing = drawing.map(|it| scrolled("div.scroll", "The operations on a time axis", it));
    let row = |one: &WitnessOperation| {
        let blocked = if is_blocked(one, finding) { " ✕" } else { "" };
        let context = if one.essential { "" } else { " (context)" };
        let end = one.completed_at_ns.map(|end| duration(end.saturating_sub(one.invoked_at_ns)));
        let cells = [
            td(tag("b", &one.label)),
            td(one.process.to_string()),
            td(one.node.as_deref().unwrap_or_default()),
            td(format!("{}{blocked}{context}", one.text)),
            num(clock.bare(one.invoked_at_ns)),
            num(end.unwrap_or_else(|| "never answered".to_owned())),
        ];
        tag(if one.essential { "tr" } else { "tr.muted" }, cells)
    };
    let heads = "|client|node|operation|>began, s|>took";
    let alone = story.commands.iter().find(|(_, line)| line.ends_with(&WITNESS.to_string()));
    let alone = alone
        .filter(|_| witness.is_some())
        .map(|(title, line)| tag("p.muted", [text(format!("{title}: ")), code(line)]));
    let parts = [
        tag("p", sentences),
        drawing.into(),
        some("div.scroll", table("table", heads, operations(finding).iter().map(row))),
        alone.into(),
    ];
    Some(section("clients", "Effect on clients", note, tag("div.card", parts)))
}

fn picture(run: &Run, story: &Story<'_>) -> Option<Html> {
    let finding = story.finding?;
    let drawing = draw("witness-picture", run, finding)?;
    let title = match run.record.verdict {
        Verdict::Violation => "The violation",
        _ => "The finding",
    };
    let drawing = scrolled("div.card.scroll", "Timeline of the violation", drawing);
    Some(section("witness", title, note(run, finding), drawing))
}

fn note(run: &Run, finding: &Finding) -> String {
    let Some(witness) = &finding.witness else { return "node roles around that time".to_owned() };
    let context = witness.operations.iter().filter(|operation| !operation.essential).count();
    let cycle = finding.cycle();
    let noun = if cycle.is_some() { "transaction" } else { "operation" };
    let essential = counted((witness.operations.len() - context) as u64, noun);
    let context = if context > 0 { format!(" + {context} for context") } else { String::new() };
    let all = thousands(run.statistics.operations.total());
    let what = match cycle {
        Some(cycle) if cycle.is_closed() => "dependency cycle",
        // Only the witness of a user's check has no initial state, and it is not minimized.
        None if witness.initial.is_empty() => "named by the check",
        _ => "smallest failing set",
    };
    format!("{what}: {essential}{context}, of {all}")
}

fn why(finding: &Finding) -> Option<Html> {
    let witness = finding.witness.as_ref()?;
    let blocked = witness.blocked.as_ref()?;
    let shown = |label: &str| {
        let found = witness.operations.iter().find(|operation| operation.label == label);
        text(format!(" {}", found.map(|operation| operation.text.as_str()).unwrap_or_default()))
    };
    let order_head = match (witness.order.len(), witness.operations.len()) {
        (0, _) => "No operation can come before it:".to_owned(),
        (placed, all) => format!("The longest valid order takes {placed} of {all} operations:"),
    };
    let key = finding.key.as_ref().map(|key| text(format!("{key} = "))).into();
    let mut order = vec![tag("li.state", [key, tag("code", &witness.initial)])];
    let mut state = &witness.initial;
    for step in &witness.order {
        order.push(tag("li.step", [tag("b", &step.label), shown(&step.label)]));
        if step.state != *state {
            order.push(tag("li.state", tag("code", &step.state)));
        }
        state = &step.state;
    }
    order.push(tag("li.step.stuck", [tag("b", blocked), shown(blocked), text(" ✕")]));
    let slots = witness
        .slots
        .iter()
        .map(|slot| tr([td(&slot.place), td(tag("code", &slot.state)), td(&slot.reason)]));
    let heads = format!("Position of {blocked}|state there|ruled out because");
    let parts = [
        heading(&format!("Why {blocked} cannot be linearized"), ""),
        tag("p", order_head),
        each("ol.order", order).with("aria-label", "The longest valid order"),
        some("div.scroll", table("table", &heads, slots)),
        notes(witness).into_iter().map(|note| tag("p.muted", note)).collect(),
    ];
    Some(tag("section#why", tag("div.card", parts)))
}

fn notes(witness: &Witness) -> Vec<String> {
    let labels = |is_it: fn(&WitnessOperation) -> bool| -> Vec<&str> {
        let own = witness.operations.iter().filter(|one| is_it(one));
        own.map(|operation| operation.label.as_str()).collect()
    };
    // Claim minimality only where the second checker has confirmed it.
    let needed = match labels(|one| one.is_needed).as_slice() {
        [] => None,
        [alone] => Some(format!("Without {alone}, the remaining operations have a valid order.")),
        several => Some(format!(
            "Without any one of {}, the remaining operations have a valid order.",
            listed(several)
        )),
    };
    let context = labels(|one| !one.essential);
    let context =
        (!context.is_empty()).then(|| format!("Shown for context: {}.", listed(&context)));
    let weaker = witness.weaker.as_ref();
    let weaker = weaker
        .map(|it| format!("Weaker guarantee that still holds: {}.", it.trim_end_matches('.')));
    [needed, context, weaker].into_iter().flatten().collect()
}

fn tested(run: &Run, story: &Story<'_>) -> Html {
    let tested = [
        heading("What was tested", ""),
        tag("p", "The verdict covers only this recorded run:"),
        facts("dl", amounts(run)),
    ];
    let untested = untested(run, story).into_iter().map(|((why, how), subject)| {
        let how = match how.as_str() {
            "" => Html::default(),
            how => tag("span.muted", format!(" · would be tested by {how}")),
        };
        let shown = |subject: &str| Html::from([tag("b", subject), text(format!(": {why}")), how]);
        let shown = match subject.as_slice() {
            [only] => shown(only),
            all => {
                let summary = tag("summary", shown(&format!("{} checks", all.len())));
                tag("details", [summary, text(all.join("; "))])
            }
        };
        tag("li", shown)
    });
    let untested: Vec<Html> = untested.collect();
    let untested = match untested.is_empty() {
        true => tag(
            "p.muted",
            "Every check was exercised, and the run has no known weakness. Properties that \
             whitewater has no check for remain untested.",
        ),
        false => each("ul.untested", untested),
    };
    let parts = [
        tag("div.card", tested),
        tag("div#untested.card", [heading("What was not tested", ""), untested]),
        tag("div.card.wide", [heading("Checks", ""), checks(run)]),
    ];
    tag("section#tested.two", parts)
}

fn checks(run: &Run) -> Html {
    let row = |check: &CheckResult| {
        let (look, word) = (state_style(check.state), check.state.word());
        let sign = [text(look.sign), tag("span.hidden", word)];
        let sign = tag(&format!("span.mark.{}", look.tone), sign).with("title", word);
        let promise = tag("th", &check.title).with("scope", "row");
        tr([td(sign), promise, tag("td.muted", &check.summary)])
    };
    let analysis = &run.record.analysis;
    let rows = table("table.checks", "|check|details", sorted(analysis).into_iter().map(row));
    if rows.is_empty() {
        return tag("p.muted", "No checks were run.");
    }
    let rows = tag("div.scroll", rows);
    match run.record.verdict {
        Verdict::Pass => tag("details", [tag("summary", checks_in_words(analysis)), rows]),
        _ => rows,
    }
}

fn amounts(run: &Run) -> Vec<(&'static str, Html)> {
    let statistics = &run.statistics;
    let counts = statistics.operations;
    let operations = format!(
        "{}: {} ok, {} rejected, {} with an unknown outcome",
        thousands(counts.total()),
        thousands(counts.ok),
        thousands(counts.fail),
        thousands(counts.info)
    );
    let kinds = statistics.functions.iter().map(|it| {
        let count = thousands(it.counts.total());
        format!("{count} {} (p99 {})", it.function, duration(it.latency.p99_ns))
    });
    let load = format!(
        "{} client processes, {}, {} ok operations per second",
        thousands(statistics.processes),
        counted(statistics.keys, "key"),
        thousands(statistics.rate_per_s.round() as u64)
    );
    let phases = statistics.phases.iter().filter(|phase| phase.counts.total() > 0);
    let phases = phases.map(|phase| format!("{} {}", phase.name, thousands(phase.counts.ok)));
    let mut facts: Vec<(&str, Html)> = vec![
        ("operations", operations.into()),
        ("by kind", kinds.collect::<Vec<_>>().join(", ").into()),
        ("load", load.into()),
        ("ok by phase", phases.collect::<Vec<_>>().join(", ").into()),
    ];
    if run.is_history() {
        return facts;
    }
    let (faults, effective) = (statistics.faults.len() as u64, statistics.effective_faults());
    let faults = format!("{} recorded, {effective} with an observed effect", thousands(faults));
    let elections = statistics.elections;
    let elections = format!(
        "{} won, {} failed; highest term {}",
        elections.won, elections.failed, elections.highest_term
    );
    let stale = stale_answers(run)
        .map(|count| format!("{count} ok operations, while another node led a higher term"));
    facts.extend([
        ("faults", faults.into()),
        ("elections", elections.into()),
        ("by a stale leader", stale.into()),
        ("state coverage", situations(&statistics.situations).into()),
    ]);
    let outcomes = &run.record.objectives;
    let met = outcomes.objectives_met.iter().map(|it| format!("objective met: {it}"));
    facts.extend(outcomes.lines().into_iter().chain(met).map(|line| ("objective", line.into())));
    facts
}

/// The state coverage: the number of distinct cluster states, and the bug-prone states that were
/// never reached.
fn situations(situations: &StateCoverage) -> String {
    let never = NAMED_SITUATIONS.iter().map(|(name, _)| *name);
    let never: Vec<&str> = never.filter(|name| !situations.named.contains(*name)).collect();
    match (situations.met.len() as u64, never.as_slice()) {
        (0, _) => String::new(),
        (met, []) => format!("{} distinct cluster states", thousands(met)),
        (met, never) => {
            format!(
                "{} distinct cluster states; never reached: {}",
                thousands(met),
                never.join(", ")
            )
        }
    }
}

/// The number of successful operations sent to a leader while another node already led a higher
/// term. These are the candidates for stale responses. `None` if there are no traces.
fn stale_answers(run: &Run) -> Option<usize> {
    let nodes = run.statistics.nodes.as_slice();
    let stale = nodes.iter().flat_map(|roles| {
        let spans = with_claims(roles, nodes).into_iter();
        let spans = spans.filter(|(_, claim)| *claim == Claim::Stale);
        spans.map(|(span, _)| (&roles.node, span.start_ns..span.end_ns))
    });
    let stale: Vec<_> = stale.collect();
    let is_stale = |one: &&Operation| {
        let node = run.recording.node_of(one);
        let mut own = stale.iter().filter(|(_, led)| led.contains(&one.invoked_at_ns));
        one.outcome == Outcome::Ok && own.any(|(stale, _)| node == Some(stale.as_str()))
    };
    let is_known = nodes.iter().any(|node| node.from_trace);
    is_known.then(|| run.recording.operations.iter().filter(is_stale).count())
}

/// The boxes with key figures. They are omitted for a standalone history, whose time unit may be
/// arbitrary and which has no defined availability.
fn figures(run: &Run) -> Html {
    if run.is_history() {
        return Html::default();
    }
    let (statistics, clock) = (&run.statistics, Clock(run.record.origin_ns));
    let served = statistics.availability.map(|availability| {
        let limit = duration(AVAILABILITY_GAP_NS);
        let share = format!("{:.2} %", availability * 100.0);
        (share, format!("availability: time without gaps > {limit} between ok replies"))
    });
    let outage = statistics.longest_outage.as_ref().map(|outage| {
        let cause = match outage.faults.as_slice() {
            [] => "no fault active".to_owned(),
            ids => format!("fault {}", listed(&ids.iter().map(u32::to_string).collect::<Vec<_>>())),
        };
        // A gap below the availability threshold is not called an outage.
        let length = outage.end_ns - outage.start_ns;
        let is_outage = length > AVAILABILITY_GAP_NS;
        let subject = if is_outage { "longest outage" } else { "longest gap between ok replies" };
        (duration(length), format!("{subject}, at {} ({cause})", clock.moment(outage.start_ns)))
    });
    let failover = statistics.median_failover_ns().map(|median| {
        let losses = statistics.failovers_ns.len();
        let noun = if losses == 1 { "leader lost" } else { "leaders lost" };
        (duration(median), format!("median failover, loss to election ({losses} {noun})"))
    });
    let latency = Some(statistics.latency).filter(|latency| latency.count > 0).map(|latency| {
        let quiet = duration(statistics.latency_without_fault.p99_ns);
        let p99 = format!("p99 latency, ok operations ({quiet} without faults)");
        let p50 = "p50 latency, ok operations".to_owned();
        [(duration(latency.p50_ns), p50), (duration(latency.p99_ns), p99)]
    });
    let unknown = (thousands(statistics.operations.info), "△ unknown outcomes".to_owned());
    let known = [served, outage, failover].into_iter().flatten();
    let figures = known.chain(latency.into_iter().flatten()).chain([unknown]);
    let figures =
        figures.map(|(value, caption)| tag("div.figure", [tag("b", value), tag("span", caption)]));
    tag("section", each("div.figures", figures)).with("aria-label", "Key figures")
}

/// The table of planned faults and their observed effects. `None` for a standalone history.
fn faults(run: &Run, story: &Story<'_>) -> Option<Html> {
    const HEADS: &str = ">#|kind|fault|target|nodes|>start s|>lasted s|>longest gap|>first ok after \
         heal|observed effect";
    let clock = Clock(run.record.origin_ns);
    let rows = run.statistics.faults.iter().map(|fault| {
        let is_near = story.signature.is_some() && story.correlation.fault == Some(fault.record.id);
        fault_row(fault, clock, is_near)
    });
    let inside = match run.recording.faults.is_empty() {
        true => tag("p.muted", "No fault was injected."),
        false => table("table", HEADS, rows),
    };
    let note = "the plan and the observed effects";
    (!run.is_history()).then(|| section("faults", "Faults", note, tag("div.card.scroll", inside)))
}

fn fault_row(figures: &FaultStatistics, clock: Clock, is_near: bool) -> Html {
    let fault = &figures.record;
    let or_dash = |known: Option<String>| num(known.unwrap_or_else(|| "–".to_owned()));
    let bare = |time: Option<u64>| time.map(|time| clock.bare(time));
    let (from_ns, to_ns) = figures.in_force_ns.unzip();
    let lasted = figures.in_force_ns.map(|(from, to)| format!("{:.2}", (to - from) as f64 / 1e9));
    let mut effects = fault.effects.clone();
    if figures.elections_won > 0 {
        effects.push(counted(figures.elections_won, "election"));
    }
    let weakness = match &fault.status {
        FaultStatus::Skipped { reason } => format!("! skipped: {reason}"),
        FaultStatus::Indeterminate { reason } => format!("! outcome unknown: {reason}"),
        FaultStatus::Installed if !fault.effective => "! no effect observed".to_owned(),
        FaultStatus::Installed => String::new(),
    };
    let near = if is_near { "✕ nearest to the violation" } else { "" };
    let nodes = if fault.detail.is_empty() { fault.nodes.join(" ") } else { fault.detail.clone() };
    let cells = [
        num(fault.id.to_string()),
        tag("td.nowrap", [swatch(fault), text(&fault.kind)]),
        td(&fault.name),
        td(&fault.target),
        td(tag("code", nodes)),
        or_dash(bare(from_ns)),
        or_dash(lasted),
        or_dash(figures.longest_gap_ns.map(duration)),
        or_dash(figures.first_ok_after_heal_ns.map(duration)),
        td([
            some("b.bad", near),
            text(" "),
            some("b.warn", weakness),
            text(format!(" {}", effects.join("; "))),
        ]),
    ];
    // The script uses these attributes to jump to the chart.
    tag(if is_near { "tr.near" } else { "tr" }, cells)
        .with("data-from", &bare(from_ns).unwrap_or_default())
        .with("data-to", &bare(to_ns).unwrap_or_default())
}

fn reproduce(run: &Run, story: &Story<'_>, has_folder: bool) -> Html {
    let commands = story.commands.iter();
    let commands = commands.map(|(title, line)| Html::from([tag("h3", *title), command(line)]));
    let titled = |title: &str, selector: &str, list: Html| match list.is_empty() {
        true => list,
        false => [tag("h3", title), tag(selector, list)].into(),
    };
    let files = if has_folder { files(run) } else { Vec::new() };
    let files = files.iter().map(|file| Html::from([link(file, file), text(" ")]));
    let remarks = run.recording.remarks.iter().map(|remark| tag("li", remark));
    let environment = [
        heading("Environment", ""),
        facts("dl.mono", environment(run)),
        titled("Files", "p.files", files.collect()),
        titled("Remarks on the recording", "ul.remarks", remarks.collect()),
    ];
    let again = [heading("Reproduce", ""), commands.collect(), some("p.muted", repetition(run))];
    let environment = (!run.is_history()).then(|| tag("div#environment.card", environment));
    let parts = [tag("div.card", again), environment.into()];
    tag("section#reproduce.two", parts)
}

/// A note on how reproducible the run is. Empty for a standalone history.
fn repetition(run: &Run) -> &'static str {
    match run.record.settings.is_simulated() {
        _ if run.is_history() => "",
        true => "A simulated run is exactly reproducible with the same build.",
        false => {
            "The seed fixes the workload and the fault schedule, but not the timing of processes \
             and threads, so another run may give a different result."
        }
    }
}

fn environment(run: &Run) -> [(&'static str, Html); 13] {
    let (settings, environment) = (&run.record.settings, &run.record.environment);
    let cluster = dotted([
        Some(counted(settings.nodes.into(), "node")),
        Some(counted(settings.clients.into(), "client")),
        Some(counted(settings.keys.into(), "key")),
        settings.snapshot_entries.map(|it| format!("a snapshot every {} entries", thousands(it))),
    ]);
    let machine = dotted([
        Some(environment.system.clone()),
        Some(counted(environment.cores.into(), "core")),
        Some(format!("{} MiB", thousands(environment.memory_mib))),
        Some(environment.file_system.clone()),
    ]);
    let (first, last) = environment.load_average;
    let load = format!("{first:.2} at the start, {last:.2} at the end");
    let tool = format!("{} {}", environment.tool_version, environment.tool_commit);
    // A reconstructed record has no host information.
    let has_host = !environment.host.is_empty();
    [
        ("server", text(&environment.server_version)),
        ("server digest", text(&environment.server_digest)),
        ("executable", settings.server.as_ref().into()),
        ("whitewater", text(tool.trim())),
        ("target", text(&settings.target)),
        ("scenario", text(as_executed(&run.record, &run.statistics))),
        ("cluster", (settings.nodes > 0).then_some(cluster).into()),
        ("fault tier", text(&environment.fault_tier)),
        ("host", text(&environment.host)),
        ("machine", has_host.then_some(machine).into()),
        ("load average", has_host.then_some(load).into()),
        ("CI", environment.ci.as_ref().into()),
        ("state hashes", state_hashes(run).into()),
    ]
}

/// The final state hashes, with identical ones merged: `3f0d55e1c2a9b871 at index 58,377 on n1, n2
/// and n3`.
fn state_hashes(run: &Run) -> String {
    let nodes = run.record.final_status.iter().filter(|(_, it)| !it.state_hash.is_empty());
    let states = group_by_key(nodes.map(|(name, it)| ((&it.state_hash, it.applied), name)));
    let states = states.into_iter().map(|((hash, index), nodes)| {
        format!("{hash} at index {} on {}", thousands(index), listed(&nodes))
    });
    states.collect::<Vec<_>>().join("; ")
}

/// The files of the run folder to link to, logs first, under their final names.
fn files(run: &Run) -> Vec<String> {
    let nodes = run.statistics.nodes.iter().map(|node| node.node.as_str());
    let nodes: Vec<&str> = nodes.filter(|name| logs::is_plain(name)).collect();
    let folder = run.folder.as_path();
    let is_there = |name: &String| folder.join(name).is_file();
    let mut files: Vec<String> = nodes.iter().map(|node| log(node)).filter(is_there).collect();
    files.extend(nodes.iter().filter_map(|node| kept(&trace(node), folder)));
    files.extend([kept(&HISTORY, folder), kept(&STATUS, folder)].into_iter().flatten());
    let others = [FAULTS.to_string(), PROCESSES.to_string(), PLAN.to_owned(), RUN.to_owned()];
    files.extend(others.into_iter().chain([WITNESS.to_string()]).filter(is_there));
    files
}

/// The name to link to for a stream. It is the stored (compressed) name if the run has finished,
/// and the current name otherwise.
fn kept<T>(stream: &Stream<T>, folder: &Path) -> Option<String> {
    let name = if folder.join(RUN).is_file() { stream.kept_name() } else { stream.to_string() };
    stream.path(folder).is_file().then_some(name)
}
