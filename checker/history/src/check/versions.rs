//! Checks the version numbers of versioned registers, as recorded by Jepsen's etcd test.
//!
//! A key starts at version 0 and every update adds 1. The linearizability check sees only the
//! values, and values repeat, so a stale read is often visible only in its version.

use std::collections::{BTreeMap, HashMap};

use crate::analysis::{Assessment, CheckState, Finding, Heading};
use crate::history::{Function, History, Operation, Outcome, Value};
use crate::linear::operation_words;
use crate::numbers::grouped;

/// Each update increases a key's version by one. Only for histories of Jepsen's etcd register.
const HEADING: Heading = Heading::new("versions", "each update increases the key's version by one");

/// How many violating keys are listed. The others are only counted.
const FINDINGS_MAX: usize = 5;

/// An operation with the version that it read or created.
type Versioned<'a> = (&'a Operation, u64);

/// Returns `None` if the history has no versions.
pub(crate) fn check(history: &History) -> Option<Assessment> {
    let mut by_key: BTreeMap<u32, Vec<Versioned<'_>>> = BTreeMap::new();
    for &(index, version) in &history.versions {
        by_key.entry(history[index].key).or_default().push((&history[index], version));
    }
    let violation = |(&key, operations): (&u32, &Vec<Versioned<'_>>)| {
        let finding = goes_back(history, operations)
            .or_else(|| conflict(history, operations))
            .or_else(|| too_high(history, key, operations))?;
        let name = history.key(key);
        Some(Finding { key: (!name.is_empty()).then(|| name.to_owned()), ..finding })
    };
    let findings: Vec<Finding> = by_key.iter().filter_map(violation).collect();
    let summary = format!("{} operations with a version", grouped(history.versions.len() as u64));
    let result = HEADING.result(CheckState::Broken, summary, findings).listing(FINDINGS_MAX);
    (!by_key.is_empty()).then_some(result)
}

fn describe(history: &History, (operation, version): Versioned<'_>) -> String {
    let (words, line) = (operation_words(history, operation), history.line(operation.completed));
    format!("“{words}” (line {line}) returned version {version}")
}

/// Finds an operation whose version is older than that of one that completed before it began.
fn goes_back(history: &History, operations: &[Versioned<'_>]) -> Option<Finding> {
    let mut by_completion = operations.to_vec();
    by_completion.sort_unstable_by_key(|(operation, _)| operation.completed);
    let mut completed = by_completion.into_iter().peekable();
    let mut newest: Option<Versioned<'_>> = None;
    for &(operation, version) in operations {
        // With a coarse clock, events that have the same timestamp may overlap.
        let is_before = |(other, _): &Versioned<'_>| {
            other.completed < operation.invoked
                && !(history.has_ties && other.completed_at_ns == operation.invoked_at_ns)
        };
        while let Some(other) = completed.next_if(is_before) {
            newest = newest.filter(|newest| newest.1 >= other.1).or(Some(other));
        }
        let Some(newest) = newest else { continue };
        if version < newest.1 || version == newest.1 && operation.function != Function::Read {
            let explanation = format!(
                "{}. Afterwards, {}.",
                describe(history, newest),
                describe(history, (operation, version))
            );
            let headline = "An operation did not see the latest version of a key.";
            return Some(Finding::new("stale-version", headline, explanation));
        }
    }
    None
}

/// Finds two updates that created the same version, or two values for the same version.
fn conflict(history: &History, operations: &[Versioned<'_>]) -> Option<Finding> {
    let mut creators: HashMap<u64, Versioned<'_>> = HashMap::new();
    let mut values: HashMap<u64, (Value, Versioned<'_>)> = HashMap::new();
    for &own @ (operation, version) in operations {
        let after = (version, operation.written().unwrap_or(operation.value));
        // A successful cas also shows the value of the previous version.
        let before = version.checked_sub(1).filter(|_| operation.function == Function::Cas);
        let mut seen = [after].into_iter().chain(before.map(|it| (it, operation.value)));
        let other_value = seen.find_map(|(version, value)| {
            let (known, other) = *values.entry(version).or_insert((value, own));
            (known != value).then_some((version, other))
        });
        let other_creator = operation.written().and_then(|_| creators.insert(version, own));
        if let Some((version, other)) = other_creator.map(|it| (version, it)).or(other_value) {
            let explanation = format!(
                "{}, and {}. They contradict each other about version {version}.",
                describe(history, other),
                describe(history, own)
            );
            let headline = "Two operations disagree about one version of a key.";
            return Some(Finding::new("version-conflict", headline, explanation));
        }
    }
    None
}

/// Finds a version that is higher than the number of updates that had begun.
fn too_high(history: &History, key: u32, operations: &[Versioned<'_>]) -> Option<Finding> {
    if history.initial(key) != Value::NIL {
        return None;
    }
    let updates: Vec<&Operation> = (history.by_key().operations(key).iter())
        .map(|&index| &history[index])
        .filter(|it| it.written().is_some() && matches!(it.outcome, Outcome::Ok | Outcome::Info))
        .collect();
    operations.iter().find_map(|&own @ (operation, version)| {
        let begun = updates.partition_point(|update| {
            update.invoked < operation.completed
                || history.has_ties && update.invoked_at_ns == operation.completed_at_ns
        });
        (version > begun as u64).then(|| {
            let explanation = format!(
                "{}, but the updates that had begun by then allow at most version {begun}.",
                describe(history, own)
            );
            let headline = "A key's version is higher than its number of updates.";
            Finding::new("version-too-high", headline, explanation)
        })
    })
}
