//! The finding for a key that could not be decided: which limit stopped the check, and what to do.

use std::collections::HashSet;

use super::context::{CheckContext, Decision};
use super::search::Halt;
use crate::analysis::Finding;
use crate::history::{Function, Outcome};

/// Describes an undecided key. `others_violate` says that another key already decides the verdict.
pub(super) fn undecided(
    setting: &CheckContext<'_>,
    key: u32,
    decision: &Decision,
    others_violate: bool,
) -> Finding {
    let (headline, advice) = match decision.halt {
        Some(_) if others_violate => (
            "The search of a key was stopped early, because another key has a violation.",
            "To decide this key, check it on its own.",
        ),
        Some(Halt::Round | Halt::Time) => (
            "The search ran out of time before it found an answer.",
            "`whitewater check` with a larger --budget may decide it.",
        ),
        Some(Halt::Memory) => (
            "The search reached its memory limit before it found an answer.",
            "A larger --memory may decide it.",
        ),
        Some(Halt::SystemMemory) => (
            "The search used all the memory available to this process before it found an answer.",
            "Raising the process's memory limit (ulimit or cgroup), or a machine with more free \
             memory, may decide it.",
        ),
        None => (
            "A suspected violation could not be confirmed.",
            "`whitewater check` with a larger --budget may confirm it. If it does not, please report this history as a bug.",
        ),
    };
    let (name, operations) = (setting.history.key(key), setting.operations(key));
    let subject = if name.is_empty() { "The history".to_owned() } else { format!("Key {name:?}") };
    let progress = decision.progress.as_deref().unwrap_or("the search did not start");
    let mut explanation =
        format!("{subject} has {} operations; {progress}. {advice}", operations.len());
    if decision.halt.is_some() && !others_violate {
        explanation.push_str(if repeats_values(setting, operations) {
            " The same value is written more than once; a workload that writes unique values is \
             much faster to check."
        } else {
            " Fewer concurrent clients, fewer timeouts or more keys make the search smaller."
        });
    }
    Finding {
        key: (!name.is_empty()).then(|| name.to_owned()),
        ..Finding::new("budget", headline, explanation)
    }
}

/// Whether a value is written twice by operations for which a workload can choose unique values.
/// Counter amounts, for example, have to repeat.
fn repeats_values(setting: &CheckContext<'_>, operations: &[u32]) -> bool {
    let mut written = HashSet::new();
    operations
        .iter()
        .map(|&index| &setting.history[index])
        .filter(|it| {
            it.function != Function::Add && matches!(it.outcome, Outcome::Ok | Outcome::Info)
        })
        .filter_map(|operation| operation.stored_value())
        .any(|value| !written.insert(value.code()))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use crate::generate::{Generate, Plant};
    use crate::internal::written::generated;
    use crate::object::register;
    use crate::options::Options;

    fn finding(options: Options) -> crate::analysis::Finding {
        let history = generated(Generate {
            operations: 3_000,
            keys: 1,
            clients: 50,
            values: 5,
            plant: Plant::StaleRead,
            ..Generate::default()
        });
        let mut result = crate::linear::check(&history, &register::KIND.into(), None, &options);
        assert_eq!(result.undecided, 1);
        result.findings.remove(0)
    }

    #[test]
    fn the_advice_names_the_limit_that_was_reached() {
        let time = finding(Options { budget: Duration::ZERO, ..Options::default() });
        assert!(time.headline.contains("out of time"), "{time:?}");
        assert!(time.explanation.contains("--budget") && !time.explanation.contains("--memory"));
        assert!(time.explanation.contains("unique values"), "{time:?}");

        let memory = finding(Options { memory_bytes: 1 << 16, ..Options::default() });
        assert!(memory.headline.contains("memory limit"), "{memory:?}");
        assert!(
            memory.explanation.contains("--memory") && !memory.explanation.contains("--budget")
        );
    }
}
