//! Checks a history on its own, without the rest of a run.

pub(crate) mod guarantees;
mod isolation;
mod notes;
pub(crate) mod responses;
mod versions;

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;
use std::time::Instant;

use serde::{Deserialize, Serialize};

use crate::analysis::verdict::Verdict;
use crate::analysis::{
    Analysis, Assessment, CheckState, Finding, Heading, KeyReport, UNEXPLAINED, conclude,
};
use crate::error::CheckError;
use crate::history::read::memory;
use crate::history::{self, Function, History, Operation, OperationKind, Outcome, Source, Value};
use crate::linear;
use crate::numbers::grouped;
use crate::object::{self, ModelKind};
use crate::options::Options;
use crate::txn::Level;
use guarantees::{Guarantees, Reads};
use notes::{Checked, Checker};

/// The clients' operations are linearizable under the workload's model. If the target declares stale reads, a read
/// may return an old value, but never one that was not written.
pub const HEADING: Heading = Heading::new(
    "linearizability",
    "every operation appears to take effect atomically between its start and its end",
);

/// Statistics about a history check.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct HistoryReport {
    /// The number of client operations.
    pub operations: u64,
    /// The number of keys.
    pub keys: u64,
    /// The file format: `jsonl`, `json`, `edn` or `log`.
    pub format: String,
    /// The model that the history was checked against.
    pub model: String,
    /// The size of the file after decompression.
    pub bytes: u64,
    /// The time to read the file, in milliseconds.
    pub parse_ms: f64,
    /// The time to decide all keys and build witnesses, in milliseconds.
    pub check_ms: f64,
    /// How many keys each method decided: `zones`, `search`, ….
    pub keys_by_method: BTreeMap<String, u64>,
    /// The number of configurations that all searches visited.
    pub configurations: u64,
    /// The number of undecided keys.
    pub undecided: u64,
    /// Notes to show next to the verdict: ambiguities in the history, and the options that resolve
    /// them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub notes: Vec<String>,
    /// The slowest keys, at most 20, slowest first.
    pub slowest: Vec<KeyReport>,
}

/// Checks a history file. It can be JSON, Jepsen's EDN or a Jepsen log, optionally compressed with
/// gzip.
pub fn check_history(
    path: &Path,
    options: &Options,
) -> Result<(Analysis, HistoryReport), CheckError> {
    in_pool(options, || {
        let source = history::read(path, options)?;
        analyze_history(&path.display().to_string(), &source, None, options)
    })
}

/// Checks a history from any reader. Error messages use `name` as the file name.
pub fn check_reader(
    name: &str,
    input: Box<dyn Read + Send>,
    options: &Options,
) -> Result<(Analysis, HistoryReport), CheckError> {
    in_pool(options, || {
        let source = history::read_from(name, input, options)?;
        analyze_history(name, &source, None, options)
    })
}

/// Checks a history that has already been read. Error messages use `name` as the file name.
pub fn check_source(
    name: &str,
    source: &Source,
    options: &Options,
) -> Result<(Analysis, HistoryReport), CheckError> {
    in_pool(options, || analyze_history(name, source, None, options))
}

/// Like [`check_source`], but requires an isolation level other than the default, which is strict
/// serializability. If the history has no transactions, each operation counts as one.
pub fn check_source_at(
    name: &str,
    source: &Source,
    level: Level,
    options: &Options,
) -> Result<(Analysis, HistoryReport), CheckError> {
    in_pool(options, || analyze_history(name, source, Some(level), options))
}

/// Checks a history against the guarantees of a target.
#[cfg(test)]
pub(crate) fn check_with_guarantees(
    source: &Source,
    promised: Guarantees,
    options: &Options,
) -> Result<Analysis, CheckError> {
    let (check, _) = check_guarantee(promised, "test", source, None, options)?;
    Ok(conclude(vec![check, acknowledged(&source.history, source.history.census().observations)]))
}

/// Without a `level`, transactions are checked at the level of a witness file, or at the default.
fn analyze_history(
    name: &str,
    source: &Source,
    level: Option<Level>,
    options: &Options,
) -> Result<(Analysis, HistoryReport), CheckError> {
    let history = &source.history;
    refuse_custom_operations(name, history)?;
    let noted = linear::context::note(history)
        .and_then(|note| Some((note.model.as_ref()?.parse::<Level>().ok()?, note)));
    let (noted_level, note) = noted.unzip();
    let level = level.or(noted_level);
    let (mut checks, mut report) = if level.is_some() || history.has(OperationKind::Transaction) {
        isolation::isolation(name, source, level.unwrap_or_default(), note.as_ref(), options)?
    } else {
        let (check, report) = linearizability(name, source, None, options)?;
        (vec![check, acknowledged(history, history.census().observations)], report)
    };
    if !history.previous.is_empty() && level.is_some() {
        report.notes.push("previous values were not checked, because of --consistency".to_owned());
    } else if !history.previous.is_empty() && checks[0].state != CheckState::Broken {
        // A history that is wrong already would fail again, whatever its updates returned.
        checks.push(responses::check_records(name, source, options)?);
    }
    checks.extend(versions::check(history));
    for finding in checks.iter_mut().flat_map(|it| &mut it.findings) {
        responses::quote_records(finding, history);
    }
    checks.extend(options.canary.then(canary));
    Ok((conclude(checks), report))
}

/// The note for a history in which no key is checked for linearizability.
fn unused_model(options: &Options) -> Option<String> {
    let model = options.model?;
    Some(format!("--model {model} had no effect, because no key is checked for linearizability"))
}

fn refuse_custom_operations(name: &str, history: &History) -> Result<(), CheckError> {
    if !history.has(OperationKind::Custom) {
        return Ok(());
    }
    let is_custom = |operation: &&Operation| operation.kind() == OperationKind::Custom;
    let Some(operation) = history.operations.iter().find(is_custom) else { return Ok(()) };
    let message = format!(
        "`{}` is an operation of a custom model, which only the test that recorded this history \
         has. Run that test to check it",
        history.operation_name(operation)
    );
    Err(CheckError::Model { file: name.to_owned(), line: history.line(operation.invoked), message })
}

/// Requires at least one operation that observed the state. Without one, every order is valid and a
/// pass would be meaningless.
fn acknowledged(history: &History, observations: u64) -> Assessment {
    let operations = history.operations.len() as u64;
    /// At least one operation observed a value. Otherwise every order is valid, and a pass would mean nothing.
    const HEADING: Heading =
        Heading::new("acknowledged", "at least one operation observed a value");
    let summary = format!("{} of {} operations", grouped(observations), grouped(operations));
    if observations > 0 {
        return HEADING.result(CheckState::Undecided, summary, Vec::new());
    }
    let explanation = match operations {
        0 => "The history has no client operations.".to_owned(),
        _ => {
            let count = |outcome: fn(Outcome) -> bool| {
                let is = |operation: &&Operation| outcome(operation.outcome);
                grouped(history.operations.iter().filter(is).count() as u64)
            };
            format!(
                "Of {} operations, {} failed and {} have an unknown outcome. None observed the \
                 value of a key, so the history cannot reveal a violation.",
                grouped(operations),
                count(|outcome| matches!(outcome, Outcome::Fail | Outcome::Rejected)),
                count(|outcome| outcome == Outcome::Info),
            )
        }
    };
    let headline = "No operation observed a value, so a pass would be meaningless.";
    let finding = Finding::new("nothing-acknowledged", headline, explanation);
    HEADING.result(CheckState::Undecided, summary, vec![finding])
}

/// Runs a function on a thread pool of the configured size.
pub fn in_pool<R: Send>(options: &Options, run: impl FnOnce() -> R + Send) -> R {
    match rayon::ThreadPoolBuilder::new().num_threads(options.worker_threads()).build() {
        Ok(pool) => pool.install(run),
        // If no threads can be created, run on the calling thread.
        Err(_) => run(),
    }
}

/// Checks linearizability to the extent that the target guarantees it. `traces` looks up what
/// happened to an operation's command. Transactions and custom operations are left out.
pub fn check_guarantee(
    promised: Guarantees,
    name: &str,
    source: &Source,
    traces: Option<&linear::Traces<'_>>,
    options: &Options,
) -> Result<(Assessment, HistoryReport), CheckError> {
    if !source.history.is_single_key() {
        if source.history.has(OperationKind::SingleKey) {
            memory::ensure(2 * source.history.bytes()).map_err(CheckError::read(name.as_ref()))?;
        }
        let (history, from) = source.history.single_key_part();
        let traces = |operation: u32| traces?(from[operation as usize]);
        let part = Source { history, ..*source };
        let (check, mut report) = check_guarantee(promised, name, &part, Some(&traces), options)?;
        report.notes.extend(unused_model(options).filter(|_| from.is_empty()));
        let why = "the history has no single-key operations";
        let skipped = HEADING.not_exercised(why, "a single-key workload, such as register");
        return Ok((if from.is_empty() { skipped } else { check }, report));
    }
    if promised.reads == Reads::Linearizable {
        return linearizability(name, source, traces, options);
    }
    let (history, left_out) = source.history.without_stale_reads();
    let held = Source { history, ..*source };
    let (mut check, mut report) = linearizability(name, &held, traces, options)?;
    let left_out = grouped(left_out);
    let note = format!("{left_out} reads were exempt, because the target allows stale reads");
    check.summary = match check.state {
        CheckState::NotExercised => check.summary,
        _ => format!("{}; {note}", check.summary),
    };
    report.notes.push(note);
    Ok((check, report))
}

/// Checks linearizability and builds the result. `traces` looks up what happened to an operation's
/// command.
fn linearizability(
    name: &str,
    source: &Source,
    traces: Option<&linear::Traces<'_>>,
    options: &Options,
) -> Result<(Assessment, HistoryReport), CheckError> {
    let history = &source.history;
    let models = object::models(name, history, options.model)?;
    refuse_unknown_values(name, history)?;
    memory::ensure(working_bytes(history)).map_err(CheckError::read(name.as_ref()))?;
    let begun = Instant::now();
    let found = linear::check(history, &models, traces, options);
    let check_ms = begun.elapsed().as_secs_f64() * 1e3;
    let until = begun + options.budget;
    let (checker, result) = (Checker::Linearizability(&models), (&found).into());
    let notes = Checked { history, checker, result, options, until }.notes();
    let report = HistoryReport {
        operations: history.operations.len() as u64,
        keys: history.keys() as u64,
        format: source.format.word().to_owned(),
        model: models.kinds.iter().map(ModelKind::to_string).collect::<Vec<_>>().join(","),
        bytes: source.bytes,
        parse_ms: source.parse_ms,
        check_ms,
        keys_by_method: found.keys_by_method.clone(),
        configurations: found.configurations,
        undecided: found.undecided,
        notes: [history.notes.clone(), notes].concat(),
        slowest: found.slowest.clone(),
    };
    if found.verdict == Verdict::Pass && history.census().observations == 0 {
        let exercise = "a history with a successful read";
        let why = "no operation observed a value";
        return Ok((HEADING.not_exercised(why, exercise), report));
    }
    // The single finding for all unexplained keys counts as one listed violation.
    let is_listed = |it: &&Finding| it.witness.is_some() || it.anomaly == UNEXPLAINED;
    let listed = found.findings.iter().filter(is_listed).count() as u64;
    let summary = summary(&found, &report, &models.kinds);
    let check = HEADING.result(CheckState::Broken, summary, found.findings);
    let check = Assessment { state: found.verdict.into(), ..check }
        .counting(None, found.violations.saturating_sub(listed))
        .listing(linear::EXPLAINED_MAX);
    Ok((check, report))
}

/// The memory that checking linearizability needs apart from the searches, which have their own
/// limit.
fn working_bytes(history: &History) -> usize {
    const BYTES_PER_KEY: usize = 256;
    const BYTES_PER_OPERATION: usize = 128;
    let longest =
        (0..history.keys() as u32).map(|key| history.by_key().operations(key).len()).max();
    let at_once =
        (longest.unwrap_or(0) * rayon::current_num_threads()).min(history.operations.len());
    // Equal timestamps are checked in two orders, each with its own copy of the history.
    let copies = if history.has_ties { 3 * history.bytes() } else { 0 };
    history.keys() * BYTES_PER_KEY + at_once * BYTES_PER_OPERATION + copies + 2 * history.tree_bytes
}

/// Refuses an update with an unknown outcome whose value was not recorded, because it could explain
/// any read. A write of null is legal, but in a history that records written values only on
/// completion, null means that the value is missing.
fn refuse_unknown_values(name: &str, history: &History) -> Result<(), CheckError> {
    let has_late_values = history.ambiguities.requested.iter().any(|&(index, (value, _))| {
        history[index].function == Function::Write && value == Value::NIL
    });
    if !has_late_values && !history.census().has(Function::Append) {
        return Ok(());
    }
    let is_unknown = |it: &&Operation| {
        (it.outcome, it.value) == (Outcome::Info, Value::NIL)
            && (it.function == Function::Append
                || it.function == Function::Write && has_late_values)
    };
    let Some(operation) = history.operations.iter().find(is_unknown) else { return Ok(()) };
    let message = format!(
        "this {} has an unknown outcome and no value, so it could explain any read; record the \
         value in its invocation",
        operation.function.word()
    );
    Err(CheckError::Model { file: name.to_owned(), line: history.line(operation.invoked), message })
}

fn summary(
    found: &linear::Linearizability,
    report: &HistoryReport,
    models: &[ModelKind],
) -> String {
    let mut summary = format!(
        "{} {}, {} operations on {}, ",
        grouped(report.keys),
        if report.keys == 1 { "key" } else { "keys" },
        grouped(report.operations),
        models.iter().map(|model| model.plural()).collect::<Vec<_>>().join(" and ")
    );
    if found.violations > 0 {
        summary.push_str(&format!("{} violating, ", grouped(found.violations)));
    }
    let methods: Vec<String> = found
        .keys_by_method
        .iter()
        .filter(|(method, _)| *method != "undecided")
        .map(|(method, keys)| format!("{method} {}", grouped(*keys)))
        .collect();
    summary.push_str(&format!("{} undecided", grouped(found.undecided)));
    if !methods.is_empty() {
        summary.push_str(&format!(" ({})", methods.join(", ")));
    }
    summary.push_str(&format!(", {:.0} ms", report.check_ms));
    summary
}

/// The positive control: a fake violation.
pub fn canary() -> Assessment {
    /// The fake violation that `--mutant canary` requests, as a positive control.
    const HEADING: Heading = Heading::new("canary", "no fake violation was requested");
    let headline = "The checker was asked to report a fake violation.";
    let explanation = "This is the positive control: it shows that a violation reaches the verdict, the report and the exit \
                       code. It says nothing about the cluster.";
    let finding = Finding::new("canary", headline, explanation.to_owned());
    HEADING.result(CheckState::Broken, "a fake violation was requested".to_owned(), vec![finding])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_canary_makes_a_violation_of_a_pass() {
        let history = r#"{"process":1,"type":"invoke","f":"write","key":"k","value":1,"time_ns":1}
{"process":1,"type":"ok","f":"write","key":"k","value":1,"time_ns":2}
{"process":1,"type":"invoke","f":"read","key":"k","value":null,"time_ns":3}
{"process":1,"type":"ok","f":"read","key":"k","value":1,"time_ns":4}
"#;
        let check = |canary| {
            let options = Options { canary, ..Options::default() };
            let input = Box::new(std::io::Cursor::new(history.as_bytes().to_vec()));
            check_reader("test", input, &options).unwrap().0
        };
        assert_eq!(check(false).verdict, Verdict::Pass);
        assert_eq!(check(true).verdict, Verdict::Violation);
        let checks = check(true).checks;
        assert_eq!(checks.last().unwrap().findings[0].anomaly, "canary");
    }

    fn checked(lines: &[&str]) -> Analysis {
        let input = Box::new(std::io::Cursor::new(lines.join("\n").into_bytes()));
        check_reader("test", input, &Options::default()).unwrap().0
    }

    #[test]
    fn a_history_without_an_answer_is_undecided_with_the_reason() {
        let nemesis = r#"{"process":"nemesis","type":"info","f":"phase","value":{"name":"faults"},"time_ns":1}"#;
        let line = |kind: &str, f: &str, value: &str, more: &str| {
            format!(
                r#"{{"process":1,"type":"{kind}","f":"{f}","key":"k","value":{value},"time_ns":2{more}}}"#
            )
        };
        let write = [line("invoke", "write", "1", ""), line("info", "write", "1", "")];
        let failed =
            [line("invoke", "write", "1", ""), line("fail", "write", "1", r#","error":"no""#)];
        let cas = |more| [line("invoke", "cas", "[1,2]", ""), line("fail", "cas", "[1,2]", more)];
        let (rejected, seen) = (cas(""), cas(r#","saw":{"is":null}"#));
        let silent: [&[&str]; 5] = [
            &[],
            &[nemesis],
            &[nemesis, &write[0], &write[1]],
            &[&failed[0], &failed[1]],
            &[&rejected[0], &rejected[1]],
        ];
        for lines in silent {
            let found = checked(lines);
            assert_eq!(found.verdict, Verdict::Undecided, "{lines:?}");
            let states: Vec<_> = found.checks.iter().map(|check| check.state).collect();
            assert_eq!(states, [CheckState::NotExercised, CheckState::Undecided], "{lines:?}");
            assert!(!found.checks[1].findings[0].explanation.is_empty(), "{lines:?}");
        }
        // A failed cas that reports the current value counts as a read.
        assert_eq!(checked(&[&seen[0], &seen[1]]).verdict, Verdict::Pass);
        // A violation takes precedence over too little activity.
        let read = [line("invoke", "read", "null", ""), line("ok", "read", "7", "")];
        assert_eq!(checked(&[&read[0], &read[1]]).verdict, Verdict::Violation);
    }

    #[test]
    fn keys_named_after_models_are_checked_with_those_models() {
        let history = |operations: &[(&str, &str, &str)]| {
            let lines = operations.iter().flat_map(|(key, f, value)| {
                ["invoke", "ok"].map(|kind| {
                    format!(
                        r#"{{"process":1,"type":"{kind}","f":"{f}","key":"{key}","value":{value}}}"#
                    )
                })
            });
            let input = std::io::Cursor::new(lines.collect::<Vec<_>>().join("\n").into_bytes());
            check_reader("test", Box::new(input), &Options::default())
        };
        let keys = [
            ("register-k1", "write", "1", "1", "null"),
            ("append-k2", "append", r#""1;""#, r#""1;""#, r#""1;1;""#),
            ("set-k3", "add", "1", "[1]", "[]"),
            ("counter-k4", "add", "1", "1", "2"),
        ];
        let sound = keys.map(|(key, f, value, right, _)| [(key, f, value), (key, "read", right)]);
        let sound = sound.concat();
        let (found, report) = history(&sound).unwrap();
        assert_eq!((found.verdict, &*report.model), (Verdict::Pass, "register,append,set,counter"));
        for (key, .., wrong) in keys {
            let (found, _) = history(&[&sound[..], &[(key, "read", wrong)]].concat()).unwrap();
            let [finding] = &found.checks[0].findings[..] else { panic!("{found:?}") };
            assert!(
                finding.key.as_deref() == Some(key) && finding.witness.is_some(),
                "{finding:?}"
            );
        }
        let stray = history(&[&sound[..], &[("set-k3", "write", "2")]].concat()).unwrap_err();
        assert!(stray.to_string().contains("inferred from the key's name"), "{stray}");
        // One key name is not enough to select a model, because any history could use that name.
        let named = history(&[("set-k1", "write", "1"), ("set-k1", "read", "1")]).unwrap();
        assert_eq!(named.1.model, "register");
    }
}
