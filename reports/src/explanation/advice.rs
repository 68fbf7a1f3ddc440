//! Fits advice to the way in which a run was started. The checks word it for the command line.

use std::path::Path;

use whitewater_checker::run::ranking::{CheckLevel, check_level};
use whitewater_checker::store::run_folder::{RunRecord, TEST};
use whitewater_history::analysis::CheckState;

/// Each flag, with the method of `ChaosTest` and the field of a plan that set the same.
const FLAGS: [(&str, &str, &str); 12] = [
    ("--budget", "check_budget", ""),
    ("--clients", "clients", "workload.clients"),
    ("--fail-fast", "fail_fast", ""),
    ("--faults", "faults", "faults"),
    ("--keys", "keys", "workload.keys"),
    ("--known", "known", ""),
    ("--nodes", "nodes", "nodes"),
    ("--operation-deadline", "operation_timeout", "workload.operation_deadline_ms"),
    ("--rate", "rate", "workload.rate"),
    ("--snapshot-entries", "snapshot_entries", "snapshot_entries"),
    ("--time", "time", "time_ms"),
    ("--workload", "workload", "workload.name"),
];
/// The words that can follow a flag without being its value.
const CONJUNCTIONS: [&str; 9] = ["and", "cannot", "for", "if", "in", "is", "or", "so", "to"];
/// Advice about target files, and its form for a test.
const PHRASES: [(&str, &str); 3] = [
    ("a [status.*] section with `term` in the target file", "`ChaosTest::status`"),
    ("a [status.*] section in the target file", "`ChaosTest::status`"),
    ("in the target file", "in `Server::settings` or the target file"),
];

/// How a run was started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StartedBy {
    /// The flags of `run` or of a campaign.
    #[default]
    Flags,
    /// `run --plan`.
    Plan,
    /// A Rust test.
    Test,
}

impl StartedBy {
    pub(crate) fn of(folder: &Path, record: &RunRecord) -> Self {
        match record.settings.command.split([' ', '=']).any(|word| word == "--plan") {
            _ if folder.join(TEST).exists() => Self::Test,
            true => Self::Plan,
            false => Self::Flags,
        }
    }

    /// Rewords the advice in a record. Findings that quote a server's values stay as they are.
    pub fn fit_record(self, record: &mut RunRecord) {
        let mut texts: Vec<&mut String> = record.settings.families_left_out.values_mut().collect();
        for check in &mut record.analysis.checks {
            let has_advice = check.state != CheckState::Broken
                || check_level(&check.name) >= CheckLevel::Service;
            texts.extend(&mut check.exercise);
            texts.extend(
                check.findings.iter_mut().filter(|_| has_advice).map(|it| &mut it.explanation),
            );
        }
        texts.into_iter().for_each(|text| *text = self.fit(text));
    }

    /// Rewords a text, except for the commands and the output that it quotes.
    pub fn fit(self, text: &str) -> String {
        let (mut words, mut fitted) = (text.split(' ').peekable(), Vec::new());
        let (mut depth, mut ticks) = (0, 0);
        while let Some(word) = words.next() {
            let flag = word.trim_end_matches(['.', ',', ';', ':', ')']);
            let has_value =
                flag == word && words.peek().is_some_and(|next| !CONJUNCTIONS.contains(next));
            fitted.push(match self.name_of(flag).filter(|_| depth == 0 && ticks % 2 == 0) {
                Some(name) => name + if has_value { " =" } else { &word[flag.len()..] },
                None => word.to_owned(),
            });
            depth = (depth + word.matches('“').count()).saturating_sub(word.matches('”').count());
            ticks += word.matches('`').count();
        }
        let phrases = PHRASES.iter().filter(|_| self == Self::Test);
        phrases.fold(fitted.join(" "), |text, (from, to)| text.replace(from, to))
    }

    fn name_of(self, flag: &str) -> Option<String> {
        let (_, method, field) = FLAGS.iter().find(|it| it.0 == flag)?;
        match self {
            Self::Flags => None,
            Self::Plan => (!field.is_empty()).then(|| format!("the plan's `{field}`")),
            Self::Test => Some(format!("`ChaosTest::{method}`")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_are_translated_unless_they_are_quoted() {
        let text = "Raise --time or --budget, or use --rate 5.";
        assert_eq!(StartedBy::Flags.fit(text), text);
        assert_eq!(
            StartedBy::Plan.fit(text),
            "Raise the plan's `time_ms` or --budget, or use the plan's `workload.rate` = 5."
        );
        assert_eq!(
            StartedBy::Test.fit(text),
            "Raise `ChaosTest::time` or `ChaosTest::check_budget`, or use `ChaosTest::rate` = 5."
        );
        let quoted = "`kv --time 5` printed “bad --rate here” for --timeout";
        assert_eq!(StartedBy::Test.fit(quoted), quoted);
    }
}
