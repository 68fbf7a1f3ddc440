//! The `conformance` check, and the format of journal replay results (one journal per line).
//!
//! The runner replays the journals, because that needs the Raft core. The checker turns the results
//! into a verdict.

use serde::{Deserialize, Serialize};
use whitewater_history::analysis::{CheckState, Finding};
use whitewater_history::internal::SharedSort;
use whitewater_history::internal::{Assessment, Heading, Remedy};

/// The format version of a line. Readers reject higher versions.
pub const SCHEMA_VERSION: u32 = 1;

/// The result of replaying one journal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalReplay {
    /// [`SCHEMA_VERSION`].
    pub schema_version: u32,
    /// The journal's file name: `n1-boot1.journal`.
    pub journal: String,
    /// The node, such as `n1`. `None` if the journal was unreadable before that point.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The boot of the node that wrote the journal, starting at 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub boot: Option<u64>,
    /// The number of steps replayed, including a diverging one.
    pub steps: u64,
    /// The number of entries that the core reported as committed.
    pub entries: u64,
    /// Whether a kill truncated the journal.
    pub torn: bool,
    /// The first step in which the reference core behaved differently.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub divergence: Option<JournalDivergence>,
    /// The reason if the journal could not be replayed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The first difference between a node's core and the reference core.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalDivergence {
    /// The step, starting at 1. It is 0 if the core could not be initialized.
    pub step: u64,
    /// The difference in one sentence.
    pub headline: String,
    /// The inputs, and the outputs that only one of the cores produced, one per line.
    pub lines: Vec<String>,
}

/// With `--journal`, every node's journal replays identically.
const HEADING: Heading = Heading::new(
    "conformance",
    "every node behaves like the reference Raft core on the same inputs",
);

/// The state of a run's journals.
#[derive(Clone, Debug, Default)]
pub(crate) enum Journals {
    /// No journals were recorded.
    #[default]
    Absent,
    /// Journals were recorded but not replayed.
    Unread,
    Replayed(Vec<JournalReplay>),
}

pub(crate) fn conformance(journals: &Journals) -> Assessment {
    let replays = match journals {
        Journals::Absent => {
            return HEADING
                .not_exercised("no journals were recorded", "--journal")
                .needing(Remedy::BundledServer);
        }
        Journals::Unread => {
            let why = "the journals were not replayed";
            return HEADING.not_exercised(why, "whitewater check RUN");
        }
        Journals::Replayed(replays) => replays,
    };
    let (mut steps, mut entries, mut cut_short, mut findings) = (0, 0, 0, Vec::new());
    let mut state = CheckState::Error;
    for replay in replays {
        steps += replay.steps;
        entries += replay.entries;
        cut_short += u64::from(replay.torn);
        if let Some(divergence) = &replay.divergence {
            state = CheckState::Broken;
            findings.push(nonconformance(replay, divergence));
        }
        findings.extend(replay.error.as_deref().map(unreadable));
    }
    if steps == 0 && findings.is_empty() {
        state = CheckState::Undecided;
        findings.push(unreadable(
            "No journal contains a step. Check the server logs for a failure at startup, then \
             run again with --journal.",
        ));
    }
    // Violations come first.
    findings.order_by_key(|finding| finding.anomaly != "nonconformance");
    let summary = format!(
        "{steps} steps and {entries} entries from {} journals replayed, {cut_short} journals \
         truncated by a kill",
        replays.len()
    );
    HEADING.result(state, summary, findings)
}

fn unreadable(explanation: &str) -> Finding {
    Finding::new("unreadable-journal", "A journal could not be replayed.", explanation.to_owned())
}

fn nonconformance(replay: &JournalReplay, divergence: &JournalDivergence) -> Finding {
    let node = replay.node.clone().unwrap_or_else(|| "a node".to_owned());
    let mut evidence = vec![format!("{}, step {}", replay.journal, divergence.step)];
    evidence.extend(divergence.lines.iter().cloned());
    let explanation = format!(
        "At step {} of boot {}, {}. Until then both cores produced identical output.",
        divergence.step,
        replay.boot.unwrap_or_default(),
        divergence.headline
    );
    let headline = &format!("{node} behaved differently from the reference Raft core.");
    Finding {
        nodes: replay.node.iter().cloned().collect(),
        evidence,
        ..Finding::new("nonconformance", headline, explanation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replay(steps: u64) -> JournalReplay {
        JournalReplay {
            schema_version: 1,
            journal: "n1-boot2.journal".to_owned(),
            node: Some("n1".to_owned()),
            boot: Some(2),
            steps,
            ..JournalReplay::default()
        }
    }

    #[test]
    fn a_difference_is_broken_damage_an_error_and_nothing_is_undecided() {
        let divergence = JournalDivergence {
            step: 7,
            headline: "the recorded node says no vote".to_owned(),
            lines: vec!["input     a vote request".to_owned()],
        };
        let differs = JournalReplay { divergence: Some(divergence), ..replay(7) };
        let damaged = JournalReplay { error: Some("damaged at byte 12".to_owned()), ..replay(0) };
        let check = |replays: &[JournalReplay]| conformance(&Journals::Replayed(replays.to_vec()));
        assert_eq!(check(&[replay(5), replay(0)]).state, CheckState::Holds);
        assert_eq!(check(&[]).state, CheckState::Undecided);
        assert_eq!(check(&[replay(0)]).state, CheckState::Undecided);
        let found = check(&[replay(5), damaged.clone()]);
        assert_eq!(found.state, CheckState::Error);
        assert_eq!(found.findings[0].explanation, "damaged at byte 12");
        let found = check(&[damaged, differs]);
        assert_eq!(found.state, CheckState::Broken);
        assert_eq!(
            found.findings[0].headline,
            "n1 behaved differently from the reference Raft core."
        );
        assert_eq!(found.findings[0].evidence[0], "n1-boot2.journal, step 7");
        assert!(found.findings[0].explanation.contains("step 7 of boot 2"));
        for idle in [Journals::Absent, Journals::Unread] {
            let check = conformance(&idle);
            assert_eq!(check.state, CheckState::NotExercised);
            assert!(check.exercise.is_some());
        }
    }
}
