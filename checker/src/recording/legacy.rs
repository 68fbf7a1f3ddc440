//! The facts that a run's files have only as text, because released formats had no field for them.
//!
//! This is the only code here that reads Whitewater's own text. Each encoding has its writer beside
//! its reader, if the checker has both. Do not add to this module: new facts belong in a field.

use whitewater_history::analysis::{Analysis, CheckResult, Finding};
pub(crate) use whitewater_history::internal::{
    BUSY, crash, crash_line, further_crash_lines, is_cause, is_still_running, is_stored,
};

use super::exit::Exit;
use super::fact::Fact;
use super::fault::{FaultRecord, OUT_OF_TIME};
use super::skip::SkipCause;

/// The reason in the summary of a version 1 check that was not exercised, and was stored as a pass.
pub(crate) fn not_checked(summary: &str) -> Option<&str> {
    Some(summary.strip_prefix("not checked")?.trim_start_matches([':', ' ']))
}

// The summary of the `known` check is a list of notes.

/// The end of the `known` check's note about an entry that matched no finding.
pub(crate) const ABSENT: &str = "did not occur";

/// The end of the `known` check's note about an entry that has expired.
pub(crate) const EXPIRED: &str = "no longer counts as known";

/// The notes of the `known` check about entries that matched no finding or have expired.
pub fn unused_known_entries(known: &CheckResult) -> impl Iterator<Item = &str> {
    known.summary.split("; ").filter(|note| note.ends_with(ABSENT) || note.ends_with(EXPIRED))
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

/// Whether an exit without a recorded [`CrashKind`](super::exit::CrashKind) is a crash. Releases up to eab67bb9 marked an
/// uncaught exception with one of these lines in the last words.
pub(crate) fn is_crash(signal: Option<u8>, last_words: &[String]) -> bool {
    let is_mark =
        |it: &String| it == "Traceback (most recent call last):" || it.starts_with("Node.js v");
    matches!(signal, Some(4 | 6 | 7 | 8 | 11)) || last_words.iter().any(is_mark)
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

/// The errors that only say that another client was first. The released client error and history
/// event have no field for that, so these texts are part of the format. No verdict depends on them.
pub mod lost_race {
    /// A compare-and-set found another value.
    pub const OTHER_VALUE: &str = "the key holds another value";
    /// A conditional write found another version.
    pub const OTHER_VERSION: &str = "the key has another version";
    /// A lock was not granted.
    pub const LOCK_HELD: &str = "the lock is held by another client";
    /// A compare-and-set came before the key's first write, and was not sent.
    pub const NOT_WRITTEN_YET: &str = "this target does not support a cas on an absent key";
}

/// Whether a client's error is one of [`lost_race`].
pub(crate) fn is_lost_race(error: &str) -> bool {
    [
        lost_race::OTHER_VALUE,
        lost_race::OTHER_VERSION,
        lost_race::LOCK_HELD,
        lost_race::NOT_WRITTEN_YET,
    ]
    .iter()
    .any(|it| error.starts_with(it))
}

/// The nodes that the reason of a [`Fact`] or of a skipped fault names.
pub(crate) fn nodes_in(reason: &str) -> Vec<String> {
    let is_node = |word: &&str| word.strip_prefix('n').is_some_and(|id| id.parse::<u64>().is_ok());
    reason.split(|c: char| !c.is_alphanumeric()).filter(is_node).map(str::to_owned).collect()
}

/// The cause of a skipped fault in a run that stored only its reason.
pub(super) fn skip_cause(reason: &str) -> SkipCause {
    match nodes_in(reason) {
        _ if reason == OUT_OF_TIME => SkipCause::OutOfTime,
        nodes if nodes.is_empty() => SkipCause::Other,
        nodes => SkipCause::NotRecovered { nodes },
    }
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
