//! Formats the result of `whitewater check` as text or JSON.
//!
//! The text starts with the findings, one block each, and ends with the verdict.

use std::path::PathBuf;

use serde_json::{Value, json};
use whitewater_checker::run::ranking::{self, Found};
use whitewater_checker::store::objectives::Outcomes;
use whitewater_checker::store::run_folder::RUN;
use whitewater_history::HistoryReport;
use whitewater_history::analysis::{Analysis, CheckResult, CheckState, Finding, WitnessOperation};
use whitewater_history::txn::{Level, Levels};
use whitewater_reports::{counted, group_by_key, isolation_lines};

use super::record::{StoredVerdict, must_keep};

#[derive(Default)]
pub(super) struct Outcome {
    pub(super) analysis: Analysis,
    pub(super) report: HistoryReport,
    /// The run's folder or archive. `None` for a history file.
    pub(super) run: Option<PathBuf>,
    pub(super) objectives: Outcomes,
    /// The share of a run's fault phase in which progress was required.
    pub(super) progress_required: Option<f64>,
    /// The stored verdict and the new one, if they differ.
    pub(super) recorded: Option<[StoredVerdict; 2]>,
    /// Errors from writing the requested output files.
    pub(super) unwritten: Vec<anyhow::Error>,
}

pub(crate) fn checks(analysis: &Analysis) -> Value {
    let to_json = |check: &CheckResult| {
        let mut object = json!(check);
        object["verdict"] = json!(check.verdict);
        object
    };
    analysis.checks.iter().map(to_json).collect()
}

/// How many kinds of finding are shown in full. The others get only their headline. Findings
/// repeat, so the first of each kind is the most useful, and ten of one kind must not hide the only
/// one of another.
const KINDS_MAX: usize = 5;

/// How many keys are named for findings that are only counted.
const KEYS_MAX: usize = 12;

impl Outcome {
    pub(super) fn new((analysis, report): (Analysis, HistoryReport)) -> Self {
        Outcome { analysis, report, ..Outcome::default() }
    }

    pub(super) fn json(&self) -> Value {
        let Outcome { analysis, report, .. } = self;
        let findings = analysis.checks.iter().flat_map(|check| &check.findings);
        let witness = findings.filter_map(|finding| finding.witness.as_ref()).next();
        let mut object = json!({
            "operations": report.operations, "keys": report.keys, "parse_ms": report.parse_ms,
            "check_ms": report.check_ms, "format": report.format, "model": report.model,
            "undecided": report.undecided, "keys_by_method": report.keys_by_method,
            "configurations": report.configurations, "slowest": report.slowest, "notes": report.notes,
            "verdict": analysis.verdict, "checks": checks(analysis),
            "signatures": ranking::violation_signatures(analysis),
            "witness": witness.map_or(&[][..], |witness| &witness.operations),
        });
        if let Some(run) = &self.run {
            object["run"] = json!(run);
            object["progress_required"] = json!(self.progress_required);
            object["recorded"] = self.recorded.as_ref().map_or(Value::Null, |[then, now]| {
                let mut object = json!(then);
                object["now"] = json!(now);
                object
            });
        }
        if !self.objectives.is_empty() {
            object["objectives"] = json!(self.objectives);
        }
        object
    }

    /// The result as text. If `is_verbose`, it includes every check, every finding, and the
    /// evidence.
    pub(super) fn text(&self, is_verbose: bool) -> String {
        let Outcome { analysis, report, .. } = self;
        let mut text =
            findings(analysis, is_verbose) + &checks_without_findings(analysis, is_verbose);
        let levels = analysis.checks.iter().filter_map(CheckResult::levels);
        let is_mixed = |levels: &Levels| levels.holds != Level::ALL;
        text.extend(levels.filter(|it| is_verbose || is_mixed(it)).map(|it| level_table(&it)));
        text.extend(report.notes.iter().map(|note| format!("note: {note}\n")));
        text.extend(self.objectives.lines().iter().map(|line| format!("{line}\n")));
        if let Some([then, now]) = &self.recorded {
            let stays = match must_keep(then.verdict, analysis) {
                true => ", and it is kept because parts of the run are missing",
                false => " (--write replaces it)",
            };
            text += &format!("The stored verdict of this run is different{stays}:\n");
            text += &(then.line(RUN) + &now.line("now     "));
        }
        let verdict = analysis.verdict.word().to_uppercase();
        let operations = counted(report.operations, "operation");
        let untested =
            if report.operations == 0 && analysis.verdict == whitewater_checker::Verdict::Pass {
                "; no data was tested"
            } else {
                ""
            };
        text + &format!("{verdict}  {operations}, {}{untested}\n", counted(report.keys, "key"))
    }
}

fn findings(analysis: &Analysis, is_verbose: bool) -> String {
    // Group the findings by check and anomaly. Groups are ordered by their most important finding.
    let ordered = ranking::in_display_order(analysis).into_iter();
    let is_own = |found: &Found<'_>| is_verbose || ranking::cause(analysis, found.1).is_none();
    let (ordered, consequences): (Vec<_>, Vec<_>) = ordered.partition(is_own);
    let kinds =
        group_by_key(ordered.into_iter().map(|found| (ranking::full_signature(found), found)));
    let mut text = String::new();
    let mut hidden = 0;
    for (rank, (_, kind)) in kinds.iter().enumerate() {
        if is_verbose {
            text.extend(kind.iter().map(|found| in_full(*found, true) + "\n"));
            continue;
        }
        let is_shown_in_full = rank < KINDS_MAX;
        text += &if is_shown_in_full { in_full(kind[0], false) } else { headline(kind[0]) };
        let is_cause = |it: Found<'_>| kind.iter().any(|own| std::ptr::eq(own.1, it.1));
        let follow =
            consequences.iter().filter(|it| ranking::cause(analysis, it.1).is_some_and(is_cause));
        let follow = group_by_key(follow.map(|(_, it)| (&it.headline, ())));
        text.extend(follow.iter().map(|(headline, _)| format!("  consequence: {headline}\n")));
        text += &(more_of_kind(&kind[1..]) + "\n");
        hidden += kind.len() - usize::from(is_shown_in_full);
    }
    let listed = kinds.iter().flat_map(|(_, kind)| kind);
    match analysis.findings_total() - (listed.clone().count() + consequences.len()) as u64 {
        0 => {}
        1 => text += "1 more finding was counted and is not listed\n",
        unlisted => text += &format!("{unlisted} more findings were counted and are not listed\n"),
    }
    let has_evidence = !is_verbose && listed.clone().any(|(_, it)| !recorded_lines(it).is_empty());
    text + &match (hidden, has_evidence) {
        (0, false) => String::new(),
        (0, true) => "-v shows the lines that prove it\n".to_owned(),
        (1, _) => "1 more finding: -v shows it, and the lines that prove each\n".to_owned(),
        _ => format!("{hidden} more findings: -v shows them, and the lines that prove each\n"),
    }
}

fn in_full((check, finding): Found<'_>, has_evidence: bool) -> String {
    let mut text = headline((check, finding));
    let evidence = recorded_lines(finding).iter().filter(|_| has_evidence).map(String::as_str);
    text.extend(finding.explanation.lines().chain(evidence).map(|line| format!("  {line}\n")));
    for operation in finding.witness.iter().flat_map(|witness| &witness.operations) {
        let position = location(finding, operation);
        text += &format!("    {}  {}{position}\n", operation.label, operation.text);
    }
    text.extend(isolation_lines(finding).iter().map(|line| format!("  {line}\n")));
    text
}

/// A finding's evidence, unless that only carries a cycle.
fn recorded_lines(finding: &Finding) -> &[String] {
    if finding.cycle().is_some() { &[] } else { &finding.evidence }
}

/// The result at every isolation level. A row has a level and its variants.
fn level_table(levels: &Levels) -> String {
    let cell = |level: &Level| {
        let state = match level {
            _ if levels.holds.contains(level) => "holds",
            _ if levels.violated.contains(level) => "violated",
            _ => "undecided",
        };
        let mark = if *level == levels.required { " (required)" } else { "" };
        format!("{:22}", format!("{state}{mark}"))
    };
    let row = |name: &str, cells: String| format!("{name:22}{}\n", cells.trim_end());
    let is_variant = |_: &Level, next: &Level| next.name().starts_with("str");
    let rows = Level::ALL.chunk_by(is_variant);
    let titles = ["in any order", "strong-session-", "strong- or strict-"];
    row("isolation level", titles.map(|title| format!("{title:22}")).concat())
        + &rows.map(|own| row(own[0].name(), own.iter().map(cell).collect())).collect::<String>()
}

/// The checks that have no findings. They are only counted, unless there are few or `is_verbose` is
/// set.
fn checks_without_findings(analysis: &Analysis, is_verbose: bool) -> String {
    const FEW: usize = 2;
    let silent: Vec<&CheckResult> =
        analysis.checks.iter().filter(|check| check.findings.is_empty()).collect();
    if is_verbose || silent.len() <= FEW {
        return silent.into_iter().map(line).collect();
    }
    let is_odd =
        |check: &&CheckResult| !matches!(check.state, CheckState::Holds | CheckState::NotExercised);
    let odd: String = silent.into_iter().filter(is_odd).map(line).collect();
    let held = counted(analysis.count(CheckState::Holds), "check");
    let idle = analysis.count(CheckState::NotExercised);
    odd + &format!("{held} held, {idle} not exercised (-v lists them)\n")
}

/// Counts the remaining findings of a kind and names their keys, so that no violating key is
/// hidden.
fn more_of_kind(more: &[Found<'_>]) -> String {
    if more.is_empty() {
        return String::new();
    }
    let mut keys: Vec<&str> = more.iter().filter_map(|(_, it)| it.key.as_deref()).collect();
    keys.sort_unstable();
    keys.dedup();
    let named = keys.iter().take(KEYS_MAX).map(|key| format!("{key:?}")).collect::<Vec<_>>();
    let on = match (keys.len(), keys.len().saturating_sub(KEYS_MAX)) {
        (0, _) => String::new(),
        (1, _) => format!(", on key {}", named[0]),
        (_, 0) => format!(", on keys {}", named.join(", ")),
        (_, rest) => format!(", on keys {} and {rest} more", named.join(", ")),
    };
    format!("  {} more of this kind{on}\n", more.len())
}

fn headline((check, finding): Found<'_>) -> String {
    if check.state == CheckState::NotExercised {
        let signature = ranking::full_signature((check, finding));
        return format!("{:9} {signature}\n  {}\n", check.name, finding.headline);
    }
    let (word, title) = (check.state.word(), &check.title);
    format!("{word:9} {title} ({})\n  {}\n", check.name, finding.headline)
}

fn line(check: &CheckResult) -> String {
    let mut line = format!("{:13} {}", check.state.word(), check.title);
    if !check.summary.is_empty() {
        line += &format!(": {}", check.summary);
    }
    line + "\n"
}

/// An operation's client and key, and its line and index in the file.
fn location(finding: &Finding, operation: &WitnessOperation) -> String {
    let mut position = format!("  (client {}", operation.process);
    // The text of a transaction names its keys.
    if let Some(key) = finding.key.as_ref().filter(|_| operation.f != "txn") {
        position += &format!(", key {key:?}");
    }
    if let Some(line) = operation.line {
        position += &format!(", line {line}");
    }
    if let Some(index) = operation.index {
        position += &format!(", :index {index}");
    }
    position + ")"
}

#[cfg(test)]
mod tests {
    use whitewater_checker::Options;
    use whitewater_history::check_reader;

    use super::*;

    fn check(name: &str, state: CheckState, findings: usize) -> CheckResult {
        let finding = Finding {
            headline: format!("{name} is wrong."),
            explanation: "Here is how.".into(),
            evidence: vec![r#"trace/n1.jsonl:7: {"node":1}"#.into()],
            ..Finding::default()
        };
        CheckResult {
            name: name.into(),
            title: format!("the promise of {name}"),
            state,
            summary: "seen".into(),
            findings: vec![finding; findings],
            ..CheckResult::default()
        }
    }

    fn text(checks: Vec<CheckResult>, is_verbose: bool) -> String {
        let report = HistoryReport { operations: 7, keys: 2, ..HistoryReport::default() };
        Outcome::new((Analysis::from_checks(checks), report)).text(is_verbose)
    }

    #[test]
    fn findings_come_first_and_the_verdict_last() {
        let mut checks: Vec<_> =
            (0..4).map(|n| check(&format!("held-{n}"), CheckState::Holds, 0)).collect();
        checks.push(check("idle", CheckState::NotExercised, 0));
        checks.push(check("vote-once", CheckState::Broken, 7));
        let short = text(checks.clone(), false);
        assert!(short.starts_with("broken    the promise of vote-once (vote-once)\n"), "{short}");
        assert_eq!(short.matches("vote-once is wrong.").count(), 1, "{short}");
        assert!(short.contains("\n  6 more of this kind\n\n"), "{short}");
        assert!(short.contains("6 more findings: -v shows them"), "{short}");
        assert!(short.contains("4 checks held, 1 not exercised (-v lists them)\n"), "{short}");
        assert!(!short.contains(r#"{"node""#) && !short.contains("held-1"), "{short}");
        assert!(short.ends_with("\nVIOLATION  7 operations, 2 keys\n"), "{short}");
        let long = text(checks, true);
        assert_eq!(long.matches(r#"{"node":1}"#).count(), 7);
        assert!(long.contains("holds         the promise of held-1: seen\n"), "{long}");
        assert!(long.contains("not exercised the promise of idle: seen\n"), "{long}");
        assert!(!long.contains("-v"), "{long}");
    }

    #[test]
    fn an_anomaly_is_followed_by_the_result_at_every_level() {
        let history = r#"{"process":0,"type":"invoke","value":[["r","x",null],["append","y",1]]}
{"process":1,"type":"invoke","value":[["r","y",null],["append","x",1]]}
{"process":0,"type":"ok","value":[["r","x",[]],["append","y",1]]}
{"process":1,"type":"ok","value":[["r","y",[]],["append","x",1]]}
"#;
        let checked = check_reader("file", Box::new(history.as_bytes()), &Options::default());
        let text = Outcome::new(checked.unwrap()).text(true);
        let words = text.split(' ').filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ");
        for expected in [
            "T1 read x without T2's append of 1",
            "T2 read y → []; append 1 to x (client 1, line 2)\n",
            "\nsnapshot-isolation holds holds holds\nrepeatable-read violated\n",
            "\nserializable violated violated violated (required)\n",
        ] {
            assert!(words.contains(expected), "{expected}\n{text}");
        }
        assert!(!text.contains("cycle: {"), "{text}");
    }

    #[test]
    fn unlisted_findings_are_counted() {
        let mut many = check("linearizability", CheckState::Broken, 2);
        many.unlisted = 38;
        let text = text(vec![many], false);
        assert!(text.contains("38 more findings were counted and are not listed\n"), "{text}");
    }

    #[test]
    fn few_checks_and_undecided_checks_are_always_listed() {
        let one = text(vec![check("linearizability", CheckState::Holds, 0)], false);
        assert_eq!(
            one,
            "holds         the promise of linearizability: seen\nPASS  7 operations, 2 keys\n"
        );
        let mut checks: Vec<_> =
            (0..3).map(|n| check(&format!("held-{n}"), CheckState::Holds, 0)).collect();
        checks.push(check("open", CheckState::Undecided, 0));
        let text = text(checks, false);
        assert!(
            text.starts_with("undecided     the promise of open: seen\n3 checks held"),
            "{text}"
        );
    }

    #[test]
    fn many_findings_of_one_kind_hide_no_other_kind_and_their_keys_are_named() {
        let mut many = check("linearizability", CheckState::Broken, 40);
        for (number, finding) in many.findings.iter_mut().enumerate() {
            finding.anomaly = "stale-read".into();
            finding.key = Some(format!("k{:02}", number / 2));
        }
        many.findings
            .push(Finding { headline: "One write was lost.".into(), ..Finding::default() });
        let mut checks: Vec<_> =
            (0..KINDS_MAX).map(|n| check(&format!("rule-{n}"), CheckState::Broken, 2)).collect();
        checks.extend([many, check("conformance", CheckState::Broken, 1)]);
        let short = text(checks.clone(), false);
        assert!(short.contains("One write was lost."), "{short}");
        assert!(short.contains("conformance is wrong."), "{short}");
        assert!(short.contains("39 more of this kind, on keys \"k00\", \"k01\""), "{short}");
        assert!(short.contains("\"k11\" and 8 more\n"), "{short}");
        // Five rules are shown in full and their duplicates are counted. The rest get only a
        // headline.
        assert!(short.contains("47 more findings: -v shows them"), "{short}");
        let long = text(checks, true);
        assert_eq!(long.matches("linearizability is wrong.").count(), 40, "{long}");
    }
}
