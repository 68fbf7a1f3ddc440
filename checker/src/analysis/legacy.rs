//! The only code that reads facts back from Whitewater's own text.
//!
//! Released structs such as [`Finding`] and [`CheckResult`] cannot get new fields, and run folders
//! of earlier releases must stay readable. Some facts therefore travel in a line of text. Each such
//! encoding is here, with its writer beside its reader if the checker has both. No verdict depends
//! on one, unless it comes from a stored file that has no other form.
//!
//! Do not add to this module. New facts belong in an `Assessment`, or in a new type.

use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::crash::Crash;
use super::{Analysis, CheckResult, Finding};
use crate::fact::Fact;
use crate::fault::FaultRecord;
use crate::txn::cycle::Cycle;
use crate::txn::level::{Level, Levels, names, weakest};

// A check's summary ends with its isolation levels, or with the test that stored it.

const REQUIRED: &str = "required";
const HOLDS: &str = "strongest that hold";
const VIOLATED: &str = "weakest violated";
const STORED_BY: &str = "; stored by the test ";

pub(super) fn summary_with(summary: String, levels: Option<&Levels>, test: Option<&str>) -> String {
    let parts = levels.into_iter().flat_map(|levels| {
        [
            (REQUIRED, vec![levels.required]),
            (HOLDS, levels.strongest_holding()),
            (VIOLATED, levels.weakest_violated()),
            ("weakest undecided", weakest(&levels.undecided)),
        ]
    });
    let parts = parts.filter(|(_, levels)| !levels.is_empty());
    let levels: String = parts.map(|(title, own)| format!("; {title}: {}", names(&own))).collect();
    summary + &levels + &test.map(|test| format!("{STORED_BY}{test}")).unwrap_or_default()
}

/// Splits a summary into its text and its isolation levels.
pub(super) fn without_levels(summary: &str) -> (&str, Option<Levels>) {
    // Release 4c29693 put the whole summary in parentheses if its violations were known.
    let parts = summary.trim_end_matches(')').split("; ");
    let parts: BTreeMap<&str, &str> = parts.filter_map(|part| part.split_once(": ")).collect();
    let list = |title: &str| -> Vec<Level> {
        let names = parts.get(title).into_iter().flat_map(|names| names.split(", "));
        names.filter_map(|name| name.parse().ok()).collect()
    };
    let Some(&required) = list(REQUIRED).first() else { return (summary, None) };
    let text = summary.split_once(&format!("; {REQUIRED}: ")).map_or("", |(text, _)| text);
    (text, Some(Levels::new(required, &list(HOLDS), &list(VIOLATED))))
}

pub(crate) fn is_stored(check: &CheckResult) -> bool {
    check.summary.contains(STORED_BY)
}

/// The JSON form of a check's `summary`, in which the levels are a field of their own.
pub(super) mod summary {
    use super::*;

    #[derive(Serialize, Deserialize)]
    struct Fields {
        summary: String,
        #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
        levels: Option<Levels>,
    }

    pub(crate) fn serialize<S: Serializer>(summary: &str, to: S) -> Result<S::Ok, S::Error> {
        Fields { summary: summary.to_owned(), levels: without_levels(summary).1 }.serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
        Fields::deserialize(from).map(|fields| fields.summary)
    }
}

/// The reason in the summary of a version 1 check that was not exercised, and was stored as a pass.
pub(crate) fn not_checked(summary: &str) -> Option<&str> {
    Some(summary.strip_prefix("not checked")?.trim_start_matches([':', ' ']))
}

// The summaries of the `run` and `known` checks are lists of notes.

/// The beginning of the `run` check's note about an overloaded machine.
pub(crate) const BUSY: &str = "the machine was busy";

/// The end of the `known` check's note about an entry that matched no finding.
pub(crate) const ABSENT: &str = "did not occur";

/// The end of the `known` check's note about an entry that has expired.
pub(crate) const EXPIRED: &str = "no longer counts as known";

pub(super) fn busy_note(run: &CheckResult) -> Option<&str> {
    run.summary.split("; ").find(|note| note.starts_with(BUSY))
}

/// The notes of the `known` check about entries that matched no finding or have expired.
pub fn unused_known_entries(known: &CheckResult) -> impl Iterator<Item = &str> {
    known.summary.split("; ").filter(|note| note.ends_with(ABSENT) || note.ends_with(EXPIRED))
}

// A finding's evidence starts with its cycle or its crash, and ends with the crash that caused it.

const CYCLE_PREFIX: &str = "cycle: ";
const LOGGED: &str = "logged: ";

pub(crate) fn cycle_line(cycle: &Cycle) -> String {
    let json = serde_json::to_string(cycle).expect("a cycle has only string map keys");
    format!("{CYCLE_PREFIX}{json}")
}

pub(super) fn cycle_in(line: &str) -> Option<Cycle> {
    serde_json::from_str(line.strip_prefix(CYCLE_PREFIX)?).ok()
}

/// The JSON form of a finding's `evidence`, in which the cycle is a field of its own.
pub(super) mod evidence {
    use super::*;

    #[derive(Serialize, Deserialize)]
    struct Fields {
        evidence: Vec<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        cycle: Option<Cycle>,
    }

    pub(crate) fn serialize<S: Serializer>(lines: &[String], to: S) -> Result<S::Ok, S::Error> {
        let evidence = lines.iter().filter(|line| cycle_in(line).is_none()).cloned().collect();
        Fields { evidence, cycle: lines.iter().find_map(|line| cycle_in(line)) }.serialize(to)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<String>, D::Error> {
        let Fields { evidence, cycle } = Fields::deserialize(from)?;
        Ok(cycle.iter().map(cycle_line).chain(evidence).collect())
    }
}

/// The first line of a crash's evidence: `processes.jsonl:7: n2 [exit code 1, ]logged: MESSAGE`.
pub(crate) fn crash_line(place: &str, node: &str, crash: &Crash) -> String {
    let logged = crash.message.as_ref().map(|message| format!("{LOGGED}{message}"));
    let parts: Vec<String> = crash.exit.iter().cloned().chain(logged).collect();
    format!("{place}: {node} {}", parts.join(", "))
}

/// The crash of a finding of the `processes` check.
pub(crate) fn crash(finding: &Finding) -> Option<Crash> {
    let (place, rest) = finding.evidence.first()?.split_once(' ')?;
    let (_node, line) = rest.split_once(' ').filter(|_| is_record_line(place))?;
    let (exit, message) = match line.split_once(LOGGED) {
        Some((exit, message)) => (exit.trim_end_matches(", "), Some(message.to_owned())),
        None => (line, None),
    };
    // Records of older builds may start with the exit of a process that panicked.
    let is_usable = finding.anomaly != "panic" || exit.is_empty();
    is_usable.then(|| Crash { exit: (!exit.is_empty()).then(|| exit.to_owned()), message })
}

/// Links a finding to the crash whose first line of evidence is `citation`.
pub(super) fn citing(mut finding: Finding, citation: Option<String>) -> Finding {
    finding.evidence.extend(citation);
    finding
}

pub(super) fn without_citation(mut finding: Finding, has_one: bool) -> Finding {
    finding.evidence.truncate(finding.evidence.len() - usize::from(has_one));
    finding
}

/// Whether `finding` follows from `crash`.
pub(crate) fn is_cause(crash: &Finding, finding: &Finding) -> bool {
    let cited = finding.evidence.last();
    cited.is_some() && crash.evidence.first() == cited && crash != finding
}

/// Whether a line of evidence is a record of the run folder, and not a line of a server's log.
pub fn is_record_line(line: &str) -> bool {
    line.contains(".jsonl:")
}

// Reports avoid repeating an explanation, and highlight a part of it.

/// How an explanation refers to a fault.
pub(crate) fn fault_words(fault: &FaultRecord) -> String {
    let nodes = match fault.nodes.is_empty() {
        true => String::new(),
        false => format!(": {}", fault.nodes.join(", ")),
    };
    format!("fault {} ({}{nodes})", fault.id, fault.name)
}

/// Whether a finding's explanation refers to this fault.
pub fn names_fault(finding: &Finding, fault: &FaultRecord) -> bool {
    finding.explanation.contains(&format!("ault {} ({}", fault.id, fault.name))
}

/// Splits an explanation around its first time gap, such as `208 ms later`.
pub fn split_at_gap(explanation: &str) -> Option<[&str; 3]> {
    const LATER: &str = " later";
    let at = explanation.find(LATER)?;
    let (from, to) = (explanation[..at].rmatch_indices(' ').nth(1)?.0 + 1, at + LATER.len());
    Some([&explanation[..from], &explanation[from..to], &explanation[to..]])
}

// The runner stores exits, the effects of faults and the reasons for its facts as text.

/// How a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Exit {
    /// It exited with this code.
    Code(u8),
    /// This signal ended it.
    Signal(u8),
}

impl Exit {
    /// Reads the `how` of an exit in `processes.jsonl`. Text after a comma describes child
    /// processes.
    pub fn parse(how: &str) -> Option<Exit> {
        let own = how.split(',').next().unwrap_or(how);
        let code = own.strip_prefix("exit code ").and_then(|code| code.parse().ok());
        let signal = own.strip_prefix("signal ").and_then(|number| number.parse().ok());
        code.map(Exit::Code).or(signal.map(Exit::Signal))
    }

    /// Whether a process exited with code 0 and left no child process behind.
    pub fn is_clean(how: &str) -> bool {
        how == "exit code 0"
    }
}

/// Whether the `cause` of a `stepdown` in the bundled server's trace is a higher term.
pub(crate) fn saw_higher_term(cause: &str) -> bool {
    cause.contains("higher term")
}

/// The node and the description of its loss in a fault's effect, such as `n3: exited with signal 9
/// (power loss: lost 36 bytes not synced (node-id: 36)) after 2 ms`. `None` if nothing was lost.
pub fn power_loss_in(effect: &str) -> Option<(&str, &str)> {
    let (node, rest) = effect.split_once(": ")?;
    let (loss, _) = rest.split_once("(power loss: ")?.1.rsplit_once(')')?;
    let loss = loss.trim_start_matches("after a failed sync, ");
    (loss.contains('(') && !loss.starts_with("lost none")).then_some((node, loss))
}

/// The nodes that the reason of a [`Fact`] or of a skipped fault names.
pub(crate) fn nodes_in(reason: &str) -> Vec<String> {
    let is_node = |word: &&str| word.strip_prefix('n').is_some_and(|id| id.parse::<u64>().is_ok());
    reason.split(|c: char| !c.is_alphanumeric()).filter(is_node).map(str::to_owned).collect()
}

// The oldest histories have no facts. Those are only in the findings of `run.json`.

pub(crate) const INCOMPLETE_PREFIX: &str = "The recorded data was checked, but ";
pub(crate) const INCOMPLETE_ADVICE: &str =
    " Fix that cause and run again; the server logs may show more.";
pub(crate) const UNHEALED_ADVICE: &str = ". The final checks are therefore incomplete. Look for \
                                          the cause in the server logs, then run again.";

/// Recovers facts from the check results in `run.json`. It reads the wording of both older builds
/// and this one, because `run.json` may have been rewritten by a later check.
pub(crate) fn facts_of_record(analysis: &Analysis) -> Vec<Fact> {
    let mut facts = Vec::new();
    for check in &analysis.checks {
        for finding in &check.findings {
            let explanation = finding.explanation.clone();
            let signal = || {
                let text = check.summary.trim_start_matches("cut short by ");
                text.trim_start_matches("interrupted by ").to_owned()
            };
            let trouble = || explanation.trim_end_matches(UNHEALED_ADVICE).to_owned();
            let incomplete = || {
                let text = explanation.trim_start_matches("What was recorded was judged. But ");
                let text = text.trim_start_matches(INCOMPLETE_PREFIX);
                text.trim_end_matches(INCOMPLETE_ADVICE).trim_end_matches('.').to_owned()
            };
            facts.extend(match (check.name.as_str(), finding.anomaly.as_str()) {
                ("healing", "unhealed") => Some(Fact::Unhealed { trouble: trouble() }),
                ("run", "interrupted") => Some(Fact::Interrupted { signal: signal() }),
                ("run", "incomplete") => Some(Fact::Incomplete { reason: incomplete() }),
                ("run", "environment") => Some(Fact::Environment { reason: explanation.clone() }),
                ("canary", _) => Some(Fact::Recording { schema_version: 1, canary: true }),
                _ => None,
            });
        }
    }
    facts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_levels_in_a_summary_round_trip() {
        for &holds in Level::ALL {
            for &violated in Level::ALL.iter().filter(|&&it| !holds.implies(it)) {
                let levels = Levels::new(Level::Serializable, &[holds], &[violated]);
                let summary = summary_with("5 transactions".to_owned(), Some(&levels), None);
                assert_eq!(without_levels(&summary), ("5 transactions", Some(levels.clone())));
                let stored = format!("it found only known violations ({summary})");
                assert_eq!(without_levels(&stored).1, Some(levels), "{stored}");
            }
        }
        assert_eq!(without_levels("3 keys, 0 undecided"), ("3 keys, 0 undecided", None));
    }

    #[test]
    fn a_crash_round_trips() {
        let exits = [None, Some("exit code 1"), Some("signal 11, and 2 processes that it started")];
        for exit in exits {
            for message in [None, Some("bad crc"), Some("it logged: a, b")] {
                let (exit, message) = (exit.map(str::to_owned), message.map(str::to_owned));
                let own = Crash { exit, message };
                let evidence = vec![crash_line("processes.jsonl:7", "n2", &own)];
                assert_eq!(crash(&Finding { evidence, ..Finding::default() }), Some(own));
            }
        }
        assert_eq!(crash(&Finding::default()), None);
    }

    #[test]
    fn the_runners_texts_are_read() {
        assert_eq!(Exit::parse("signal 9, and 2 processes"), Some(Exit::Signal(9)));
        assert_eq!(Exit::parse("exit code 137"), Some(Exit::Code(137)));
        assert_eq!(Exit::parse("an unknown status"), None);
        assert_eq!(nodes_in("n2 (no n10) is not a node: n, nx"), ["n2", "n10"]);
        assert_eq!(split_at_gap("It came 208 ms later."), Some(["It came ", "208 ms later", "."]));
        let fault = FaultRecord { id: 3, name: "kill".into(), ..FaultRecord::default() };
        let finding = Finding { explanation: fault_words(&fault), ..Finding::default() };
        assert!(names_fault(&finding, &fault));
        assert!(!names_fault(&finding, &FaultRecord { id: 4, ..fault }));
    }
}
