//! The sections that show a violation: its timeline, why it is not linearizable, and its effect on
//! clients.

use whitewater_checker::Verdict;
use whitewater_checker::store::run_folder::WITNESS;
use whitewater_history::analysis::{Finding, Witness, WitnessOperation};

use crate::format::html::{
    Html, code, each, heading, num, section, some, table, tag, td, text, tr,
};
use crate::format::words::{Clock, counted, dotted, duration, listed, thousands};
use crate::load::Run;
use crate::picture::drawing::{draw, is_outage};
use crate::picture::{is_blocked, operations};
use crate::story::{Story, words};

/// Wraps a drawing in a scrollable region.
fn scrolled(selector: &str, name: &str, drawing: Html) -> Html {
    tag(selector, drawing).with("tabindex", "0").with("role", "region").with("aria-label", name)
}

/// The section on the client-visible violation, if the leading finding is server-side.
pub(super) fn clients(run: &Run, story: &Story<'_>) -> Option<Html> {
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
    let drawing = witness
        .and_then(|_| draw("clients-picture", run, finding))
        .or_else(|| Some(super::coordination::picture("clients-picture", run, finding)?.0));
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

pub(super) fn picture(run: &Run, story: &Story<'_>) -> Option<Html> {
    let finding = story.finding?;
    let (drawing, note) = super::coordination::picture("witness-picture", run, finding)
        .or_else(|| Some((draw("witness-picture", run, finding)?, note(run, finding))))?;
    let title = match run.record.verdict {
        _ if is_outage(finding) && finding.witness.is_none() => "The outage",
        Verdict::Violation => "The violation",
        _ => "The finding",
    };
    let drawing = scrolled("div.card.scroll", "Timeline of the violation", drawing);
    Some(section("witness", title, note, drawing))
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

pub(super) fn why(finding: &Finding) -> Option<Html> {
    let witness = finding.witness.as_ref()?;
    let blocked = witness.blocked.as_ref()?;
    // With so few operations, the explanation under the headline is already the whole proof.
    let essential = witness.operations.iter().filter(|it| it.essential).count();
    if essential <= 1
        || essential <= 3
            && witness.gap.is_some()
            && ["stale-read", "lost-write"].contains(&finding.anomaly.as_str())
    {
        return Some(some("p.muted.note", notes(witness).join(" ")));
    }
    let shown = |label: &str| {
        let found = witness.operations.iter().find(|operation| operation.label == label);
        text(format!(" {}", found.map(|operation| operation.text.as_str()).unwrap_or_default()))
    };
    let order_head = match (witness.order.len(), witness.operations.len()) {
        (0, _) => "No operation can come before it:".to_owned(),
        (ordered, all) => format!("The longest valid order takes {ordered} of {all} operations:"),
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
