//! The "Program" section: each line of a user's fault program, beside what became of it.

use std::collections::BTreeMap;
use std::path::Path;

use memchr::memmem;
use serde::Deserialize;
use whitewater_checker::internal::{StatementOutcome, StatementRecord};
use whitewater_checker::store::run_folder::{HISTORY, PLAN};
use whitewater_history::event::{Event, Process};

use crate::format::html::{Html, each, num, section, table, tag, td, text, tr};
use crate::format::words::Clock;
use crate::load::Run;

/// A line in a long `repeat` lists this many of the executions that happened, and all others.
const HAPPENED_MAX: usize = 10;

#[derive(Deserialize)]
struct Program {
    source: Vec<String>,
    faults: Vec<Statement>,
}

#[derive(Deserialize)]
struct Statement {
    #[serde(default)]
    line: u32,
}

/// `None` unless the run had a user's program.
pub(super) fn program(run: &Run) -> Option<Html> {
    let plan = (!run.is_history()).then(|| std::fs::read(run.folder.join(PLAN)))?;
    let Program { source, faults } = serde_json::from_slice(&plan.ok()?).ok()?;
    let (mut records, mut planned) = (records_by_line(&run.folder), BTreeMap::new());
    faults.iter().for_each(|it| *planned.entry(it.line).or_insert(0) += 1);
    let rows =
        source.iter().zip(1_u32..).filter(|it| !it.0.trim().is_empty()).map(|(source, line)| {
            let (own, count) =
                (records.remove(&line).unwrap_or_default(), planned.remove(&line).unwrap_or(0));
            let source = tag("code", text(source)).with("style", "white-space:pre-wrap");
            let source = td(source).with("style", "width:40%");
            tr([num(line.to_string()), source, outcomes(&own, count, Clock(run.record.origin_ns))])
        });
    let inside = tag("div.card.scroll", table("table", ">line|statement|outcome", rows));
    Some(section("program", "Program", "what each statement did", inside))
}

fn outcomes(records: &[StatementRecord], planned: usize, clock: Clock) -> Html {
    let listed = records
        .iter()
        .enumerate()
        .filter(|(at, it)| *at < HAPPENED_MAX || it.outcome != StatementOutcome::Happened);
    let mut parts = Vec::from_iter(listed.map(|(_, it)| outcome(it, clock)));
    let unlisted = records.len() - parts.len();
    parts.extend((unlisted > 0).then(|| tag("div", format!("happened {unlisted} more times"))));
    let missing = planned.saturating_sub(records.iter().filter(|it| !it.is_retry).count());
    parts.extend(
        (missing > 0)
            .then(|| tag("b.warn", format!("the run ended first ({missing} of {planned})"))),
    );
    each("td", parts)
}

fn outcome(record: &StatementRecord, clock: Clock) -> Html {
    let word = tag(
        if record.outcome == StatementOutcome::Happened { "b" } else { "b.warn" },
        record.outcome.words(),
    );
    let mut facts = String::from(if record.is_retry { " in a further try" } else { "" });
    if !record.nodes.is_empty() {
        facts += &format!(" on {}", record.nodes.join(" "));
    }
    facts.extend(
        record
            .span_ns
            .map(|(from, to)| format!(" from {} to {} s", clock.bare(from), clock.bare(to))),
    );
    tag("div", [word, text(facts), tag("div.muted", record.evidence.join("; "))])
}

fn records_by_line(folder: &Path) -> BTreeMap<u32, Vec<StatementRecord>> {
    let (finder, mut all) =
        (memmem::Finder::new(StatementRecord::EVENT), BTreeMap::<_, Vec<_>>::new());
    // The recording already has remarks for read errors.
    HISTORY.each_line(folder, &mut Vec::new(), |line| {
        if finder.find(line).is_some()
            && let Ok(Event { process: Process::Nemesis, value, .. }) = serde_json::from_slice(line)
            && let Ok(record) = serde_json::from_value::<StatementRecord>(value)
        {
            all.entry(record.line).or_default().push(record);
        }
        true
    });
    all
}
