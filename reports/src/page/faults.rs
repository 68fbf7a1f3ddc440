//! The "Faults" section: each planned fault and its observed effect.

use whitewater_checker::recording::fault::{FaultRecord, FaultStatus};
use whitewater_checker::store::statistics::FaultStatistics;

use crate::format::html::{Html, num, section, some, table, tag, td, text};
use crate::format::palette::fault_look;
use crate::format::words::{Clock, counted, duration};
use crate::load::Run;
use crate::story::Story;

/// The table of planned faults and their observed effects. `None` for a standalone history.
pub(super) fn faults(run: &Run, story: &Story<'_>) -> Option<Html> {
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

pub(super) fn swatch(fault: &FaultRecord) -> Html {
    tag(&format!("span.swatch.s-{}", fault_look(fault.scope()).0), "").with("aria-hidden", "true")
}
