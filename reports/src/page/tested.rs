//! The sections "What was tested", "What was not tested" and "Checks".

use whitewater_checker::store::statistics::{NAMED_SITUATIONS, Operation, Outcome, StateCoverage};
use whitewater_history::analysis::{CheckResult, CheckState};

use super::untested::untested;
use crate::explanation::progress;
use crate::format::html::{Html, facts, heading, prose, some, table, tag, td, text, tr};
use crate::format::palette::state_style;
use crate::format::words::{counted, duration, thousands};
use crate::load::Run;
use crate::picture::{Claim, with_claims};
use crate::story::{Story, checks_in_words, sorted};

pub(super) fn tested(run: &Run, story: &Story<'_>) -> Html {
    let progress = story.progress.as_ref().map(|it| ("liveness", progress::summary(it).into()));
    let tested = [
        heading("What was tested", ""),
        tag("p", "The verdict covers only this recorded run:"),
        facts(
            "dl",
            amounts(run)
                .into_iter()
                .filter(|_| !run.has_only_checks())
                .chain(coordination(run))
                .chain(progress),
        ),
    ];
    let parts = [
        tag("div.card", tested),
        tag("div#untested.card", [heading("What was not tested", ""), untested(run, story)]),
        tag("div.card.wide", [heading("Checks", ""), checks(run)]),
    ];
    tag("section#tested.two", parts)
}

fn checks(run: &Run) -> Html {
    let row = |check: &CheckResult| {
        let (appearance, word) = (state_style(check.state), check.state.word());
        let sign = [text(appearance.sign), tag("span.hidden", word)];
        let sign = tag(&format!("span.mark.{}", appearance.tone), sign).with("title", word);
        let check_title = tag("th", &check.title).with("scope", "row");
        tr([td(sign), check_title, tag("td.muted", prose(&check.summary))])
    };
    let analysis = &run.record.analysis;
    let (failed, others): (Vec<_>, Vec<_>) =
        sorted(analysis).into_iter().partition(|it| it.state > CheckState::NotExercised);
    let rows = |checks: Vec<&CheckResult>| {
        some("div.scroll", table("table.checks", "|check|details", checks.into_iter().map(row)))
    };
    if analysis.checks.is_empty() {
        return tag("p.muted", "No checks were run.");
    }
    let others = (!others.is_empty())
        .then(|| tag("details", [tag("summary", checks_in_words(analysis)), rows(others)]));
    [rows(failed), others.into()].into()
}

/// What the checks of watches and of leases have examined, each counted once.
fn coordination(run: &Run) -> [(&'static str, Html); 2] {
    [("watches", "watch-"), ("leases", "lease-")].map(|(name, prefix)| {
        let own = run
            .record
            .analysis
            .checks
            .iter()
            .filter(|it| it.name.starts_with(prefix) && it.state != CheckState::NotExercised);
        let mut amounts: Vec<&str> = own.map(|it| it.summary.as_str()).collect();
        amounts.dedup();
        (name, amounts.join("; ").into())
    })
}

/// The calls that are in the charts but not in the history, by kind.
fn other_calls(run: &Run) -> String {
    let kinds = run.recording.functions.iter().zip(0..).skip(run.statistics.functions.len());
    let kinds = kinds.map(|(name, number)| {
        let own = run.recording.operations.iter().filter(|it| it.function == number);
        let ok = own.clone().filter(|it| it.outcome == Outcome::Ok).count();
        format!("{} {name} ({} ok)", thousands(own.count() as u64), thousands(ok as u64))
    });
    kinds.collect::<Vec<_>>().join(", ")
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
        "{} client numbers (a client gets a new one after each unknown outcome, and probes and bursts have their \
         own), {}, {} ok operations per second",
        thousands(statistics.processes),
        counted(statistics.keys, "key"),
        thousands(statistics.rate_per_s.round() as u64)
    );
    let phases = statistics.phases.iter().filter(|phase| phase.counts.total() > 0);
    let phases = phases.map(|phase| format!("{} {}", phase.name, thousands(phase.counts.ok)));
    let mut facts: Vec<(&str, Html)> = vec![
        ("operations", operations.into()),
        ("by kind", kinds.collect::<Vec<_>>().join(", ").into()),
        ("other calls", other_calls(run).into()),
        ("load", load.into()),
        ("ok by phase", phases.collect::<Vec<_>>().join(", ").into()),
    ];
    if run.is_history() {
        return facts;
    }
    if !crate::story::has_clients(&run.record) {
        facts = vec![("operations", "none, because the run had no clients".to_owned().into())];
    }
    let (faults, effective) = (statistics.faults.len() as u64, statistics.effective_faults());
    let faults = format!("{} recorded, {effective} with an observed effect", thousands(faults));
    let elections = statistics.elections;
    let elections = match elections.highest_term {
        0 => format!("{} won; the target reports no terms", elections.won),
        term => format!("{} won, {} failed; highest term {term}", elections.won, elections.failed),
    };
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
