//! The facts that a check's result carries in its text.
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
use super::{CheckResult, Finding};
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

/// Whether a test computed this result, which was only read from the run folder.
pub fn is_stored(check: &CheckResult) -> bool {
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

// The summary of the `run` check is a list of notes.

/// The beginning of the `run` check's note about an overloaded machine.
pub const BUSY: &str = "the machine was busy";

pub(super) fn busy_note(run: &CheckResult) -> Option<&str> {
    run.summary.split("; ").find(|note| note.starts_with(BUSY))
}

// A finding's evidence starts with its cycle or its crash, and ends with the crash that caused it.

const CYCLE_PREFIX: &str = "cycle: ";
const LOGGED: &str = "logged: ";
const FRAME: &str = "failed at ";
const NAME: &str = "is identified as ";
const FORMER_NAME: &str = "was formerly identified as ";
const FATAL_LINE: &str = "matched `panics` with: ";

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
pub fn crash_line(location: &str, node: &str, crash: &Crash) -> String {
    let logged = crash.message.as_ref().map(|message| format!("{LOGGED}{message}"));
    let parts: Vec<String> = crash.exit.iter().cloned().chain(logged).collect();
    format!("{location}: {node} {}", parts.join(", "))
}

/// The lines of evidence for the parts of a crash that [`crash_line`] leaves out. The process's last
/// words must follow them.
pub fn further_crash_lines(location: &str, node: &str, crash: &Crash) -> Vec<String> {
    let parts = [(FRAME, &crash.frame), (NAME, &crash.name), (FORMER_NAME, &crash.former_name)];
    let parts = parts.into_iter().filter_map(|(label, text)| Some((label, text.as_ref()?)));
    let all = parts.chain(crash.fatal_lines.iter().map(|it| (FATAL_LINE, it)));
    all.map(|(label, text)| format!("{location}: {node} {label}{text}")).collect()
}

/// Whether the finding for a log line lacks the end of its process, which is its second record.
pub fn is_still_running(finding: &Finding) -> bool {
    finding.evidence.get(1).is_none_or(|line| line.contains(LOGGED) || line.contains(NAME))
}

/// The crash of a finding of the `processes` check.
pub fn crash(finding: &Finding) -> Option<Crash> {
    let (location, rest) = finding.evidence.first()?.split_once(' ')?;
    let (node, line) = rest.split_once(' ').filter(|_| is_record_line(location))?;
    let (exit, message) = match line.split_once(LOGGED) {
        Some((exit, message)) => (exit.trim_end_matches(", "), Some(message.to_owned())),
        None => (line, None),
    };
    // Records of older builds may start with the exit of a process that panicked.
    let is_usable = finding.anomaly != "panic" || exit.is_empty();
    let labelled = |label: &str| {
        let prefix = format!("{location} {node} {label}");
        finding.evidence.iter().filter_map(move |it| it.strip_prefix(&prefix).map(str::to_owned))
    };
    let file = location.split(':').next()?;
    let last_word = finding.evidence.iter().rfind(|it| !exit.is_empty() && !it.starts_with(file));
    is_usable.then(|| Crash {
        exit: (!exit.is_empty()).then(|| exit.to_owned()),
        message,
        frame: labelled(FRAME).next(),
        fatal_lines: labelled(FATAL_LINE).collect(),
        last_word: last_word.cloned(),
        name: labelled(NAME).next(),
        former_name: labelled(FORMER_NAME).next(),
    })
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
pub fn is_cause(crash: &Finding, finding: &Finding) -> bool {
    let cited = finding.evidence.last();
    cited.is_some() && crash.evidence.first() == cited && crash != finding
}

/// Whether a line of evidence is a record of the run folder, and not a line of a server's log.
pub fn is_record_line(line: &str) -> bool {
    line.contains(".jsonl:")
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
                let own = Crash {
                    last_word: exit.as_ref().map(|_| "a banner".to_owned()),
                    frame: Some("log.go:88".to_owned()),
                    fatal_lines: Vec::from_iter(message.clone()),
                    name: Some("/log.go:append/bad-crc".to_owned()),
                    former_name: Some("/log.go:88/a-banner".to_owned()),
                    exit,
                    message,
                };
                let mut evidence = vec![crash_line("processes.jsonl:7", "n2", &own)];
                evidence.extend(further_crash_lines("processes.jsonl:7", "n2", &own));
                evidence.push("a banner".to_owned());
                assert_eq!(crash(&Finding { evidence, ..Finding::default() }), Some(own));
            }
        }
        assert_eq!(crash(&Finding::default()), None);
    }
}
