//! The report for a standalone history. It shows only the operations, because a history has no
//! seed, node states, faults or traces.

use std::collections::{BTreeMap, HashMap};

use whitewater_checker::internal::coordination::Record;
use whitewater_checker::store::run_folder::RunRecord;
use whitewater_checker::store::statistics::{self, ClientCalls, Recording, Statistics};
use whitewater_history::analysis::{Analysis, CheckState, Finding, Witness, WitnessOperation};
use whitewater_history::history::{History, NEVER, NEVER_NS, Operation, OperationKind, Outcome};
use whitewater_history::internal::SharedSort;
use whitewater_history::linear::operation_words;

use crate::explanation::correlation::Correlation;
use crate::format::html::{Html, code, num, section, some, table, tag, td, tr};
use crate::format::words::{beyond, counted, thousands};
use crate::load::Run;
use crate::picture::drawing::draw;
use crate::story::Story;

const KEYS_MAX: usize = 1_000;
/// The maximum number of operations drawn for one key. More would overlap.
const PICTURE_MAX: usize = 40;

/// Wraps a history as a run with the display name `name`.
pub(crate) fn run_of(history: &History, analysis: &Analysis, name: &str) -> Run {
    Run { is_untimed: !history.has_times, ..run_of_recording(recording(history), analysis, name) }
}

/// The same for a file of watches and leases.
pub(crate) fn run_of_calls(records: &[Record], analysis: &Analysis, name: &str) -> Run {
    let [first_ns, last_ns] =
        [records.first(), records.last()].map(|it| it.map_or(0, |it| it.time_ns));
    let mut recording = Recording { first_ns, last_ns, ..Recording::default() };
    ClientCalls::from_records(records).add_to(&mut recording);
    run_of_recording(recording, analysis, name)
}

fn run_of_recording(recording: Recording, analysis: &Analysis, name: &str) -> Run {
    let record = RunRecord {
        id: name.to_owned(),
        verdict: analysis.verdict,
        origin_ns: recording.first_ns,
        analysis: analysis.clone(),
        ..RunRecord::default()
    };
    let statistics = Statistics::of_recording(&recording);
    Run { record, recording, statistics, ..Run::default() }
}

/// The story of a history, without the parts that only a run has.
pub(crate) fn story_of<'a>(run: &'a Run, command: &str) -> Story<'a> {
    let mut story = Story::from_run(run);
    let figures = &run.statistics;
    story.correlation = Correlation::default();
    story.signature = None;
    story.commands = vec![("Check this history again", command.to_owned())];
    if story.finding.is_none()
        && run.has_only_checks()
        && run.record.verdict == whitewater_checker::Verdict::Pass
    {
        story.headline = "No violation found".to_owned();
        story.explanation =
            "Each check below says what it examined. The verdict covers only this file.".to_owned();
    } else if story.finding.is_none() {
        let held = run.record.analysis.verdict == whitewater_checker::Verdict::Pass;
        story.headline = match held {
            true => {
                format!("No violation found in {} ok operations", thousands(figures.operations.ok))
            }
            false => "The history has no verdict".to_owned(),
        };
        story.explanation = format!(
            "Checked {} from {} client processes on {}. The verdict covers only this history.",
            counted(figures.operations.total(), "operation"),
            thousands(figures.processes),
            counted(figures.keys, "key"),
        );
    }
    story
}

/// The sections specific to a history: a picture of one key if there is no finding, and the
/// verdicts of all keys. Transactions span keys, so a history with them has neither.
pub(crate) fn sections(run: &Run, history: &History) -> Html {
    if history.has(OperationKind::Transaction) || history.operations.is_empty() {
        return Html::default();
    }
    [picture(run, history).unwrap_or_default(), keys(&run.record.analysis, history)].into()
}

fn recording(history: &History) -> Recording {
    let (mut functions, mut nodes) = (Vec::<String>::new(), Vec::<String>::new());
    let mut numbers: HashMap<String, u16> = HashMap::new();
    let mut number = |names: &mut Vec<String>, kind: char, name: &str| {
        *numbers.entry(format!("{kind}{name}")).or_insert_with(|| {
            names.push(name.to_owned());
            u16::try_from(names.len() - 1).unwrap_or(u16::MAX)
        })
    };
    let operations: Vec<statistics::Operation> = history
        .operations
        .iter()
        .map(|one| statistics::Operation {
            process: one.process,
            invoked_at_ns: one.invoked_at_ns,
            completed_at_ns: end(one),
            key: Some(one.key),
            function: number(&mut functions, 'f', &history.operation_name(one)),
            node: history.node(one).map(|node| number(&mut nodes, 'n', node)),
            outcome: match one.outcome {
                Outcome::Ok => statistics::Outcome::Ok,
                Outcome::Fail | Outcome::Rejected => statistics::Outcome::Fail,
                Outcome::Info => statistics::Outcome::Info,
            },
        })
        .collect();
    let begins = operations.iter().map(|one| one.invoked_at_ns);
    let ends = operations.iter().filter_map(|one| one.completed_at_ns);
    let mut recording = Recording {
        first_ns: begins.clone().min().unwrap_or_default(),
        last_ns: begins.chain(ends).max().unwrap_or_default(),
        keys: (0..history.keys() as u32).map(|key| history.key(key).to_owned()).collect(),
        functions,
        nodes,
        operations,
        ..Recording::default()
    };
    recording.operations.order_by_key(|one| one.invoked_at_ns);
    recording
}

fn end(operation: &Operation) -> Option<u64> {
    (operation.completed != NEVER && operation.completed_at_ns != NEVER_NS)
        .then_some(operation.completed_at_ns)
}

/// The table of verdicts per key. A key without a finding is only shown as holding if the whole
/// history passes, because not every violating key gets its own finding.
fn keys(analysis: &Analysis, history: &History) -> Html {
    let mut states: BTreeMap<&str, CheckState> = BTreeMap::new();
    let mut all_hold = false;
    for check in analysis.checks.iter().filter(|check| check.name == "linearizability") {
        all_hold = check.state == CheckState::Holds;
        for finding in &check.findings {
            let state = match finding.witness {
                Some(_) => CheckState::Broken,
                None => CheckState::Undecided,
            };
            let known = states.entry(finding.key.as_deref().unwrap_or_default()).or_insert(state);
            *known = state.max(*known);
        }
    }
    let row = |number: u32| {
        let key = history.key(number);
        let (rank, tone, word) = match states.get(key) {
            Some(CheckState::Broken) => (0, "bad", "broken"),
            Some(_) => (1, "warn", "see the findings"),
            None if all_hold => (3, "good", "holds"),
            None => (2, "idle", "no violation listed"),
        };
        let name = match key {
            "" => tag("span.muted", "the only object"),
            key => code(key),
        };
        let operations = history.by_key().operations(number).len().to_string();
        let word = tag(&format!("span.mark.{tone}"), word);
        (rank, tr([td(name), td(word), num(operations)]))
    };
    let mut rows: Vec<(u8, Html)> = (0..history.keys() as u32).map(row).collect();
    rows.order_by_key(|(rank, _)| *rank);
    let left_out = beyond(rows.len(), KEYS_MAX);
    let rows = rows.into_iter().take(KEYS_MAX).map(|(_, row)| row);
    let rows = some("div.card.scroll.log-box", table("table", "key|verdict|>operations", rows));
    let note = format!("each key is checked separately; violations first{left_out}");
    section("keys", "Keys", note, rows)
}

/// A timeline of the first operations on the busiest key, with one lane per client.
fn picture(run: &Run, history: &History) -> Option<Html> {
    if run.record.analysis.checks.iter().any(|check| !check.findings.is_empty()) {
        return None;
    }
    let by_key = history.by_key();
    let key = (0..history.keys() as u32).max_by_key(|key| by_key.operations(*key).len())?;
    let shown = by_key.operations(key).iter().take(PICTURE_MAX).enumerate();
    let operations: Vec<WitnessOperation> = shown
        .map(|(ordinal, index)| {
            let one = &history.operations[*index as usize];
            WitnessOperation {
                label: (ordinal + 1).to_string(),
                process: one.process,
                f: one.function.word().to_owned(),
                text: operation_words(history, one),
                invoked_at_ns: one.invoked_at_ns,
                completed_at_ns: end(one),
                outcome: one.outcome.word().to_owned(),
                node: history.node(one).map(str::to_owned),
                term: None,
                essential: true,
                ..WitnessOperation::default()
            }
        })
        .collect();
    let witness = Some(Witness { operations, ..Witness::default() });
    let picture = draw("witness-picture", run, &Finding { witness, ..Finding::default() })?;
    let all = by_key.operations(key).len();
    let which = match all.min(PICTURE_MAX) {
        shown if shown == all => format!("all {}", counted(all as u64, "operation")),
        shown => format!("the first {shown} of {}", counted(all as u64, "operation")),
    };
    let name = match history.key(key) {
        "" => String::new(),
        name => format!("{name} · "),
    };
    let picture = tag("div.card.scroll", picture).with("tabindex", "0").with("role", "region");
    let picture = picture.with("aria-label", "Operations of one key");
    let note = format!("{name}{which}, one lane per client");
    Some(section("lanes", "The busiest key", note, picture))
}
