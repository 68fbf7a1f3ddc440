//! Chooses the settings of a seed: the cluster's size, the snapshot interval, the data, and the
//! options that the target lists.

use whitewater_target::Target;
use whitewater_target::choices::{
    COLD_KEYS, Choices, Chosen, NODES, SNAPSHOT_ENTRIES, VALUE_BYTES, built_in_range, is_within,
    number, of_node, split_node,
};
use whitewater_target::description::suggest_names;

use super::Plan;
use super::server_settings::snapshot_interval;
use crate::rng::stratified;

/// The values of the built-in settings, unless the target lists others. The size of the cluster is not
/// among them, because a target file may depend on it.
const USUAL: [(&str, &[u64]); 3] = [
    // The last is the default of etcd and ZooKeeper, with which a run takes no snapshot.
    (SNAPSHOT_ENTRIES, &[20, 50, 100, 100, 200, 200, 400, 800, 100_000]),
    (COLD_KEYS, &[0, 20, 100, 100, 400]),
    // The largest values can triple the CPU time of a run, and few bugs need them.
    (
        VALUE_BYTES,
        &[0, 100, 100, 100, 100, 5_000, 5_000, 5_000, 100_000, 100_000, 1 << 20, 3 << 20],
    ),
];
/// Those of a lean run, whose few writes must still lead to snapshots. With fewer entries, their steps would not count as rare.
const LEAN: [(&str, &[u64]); 3] = [
    (SNAPSHOT_ENTRIES, &[40, 60, 80]),
    (COLD_KEYS, &[20, 50]),
    // Most runs of a campaign are lean. Without a large value here, ten minutes often have none, and fill no buffer or log segment.
    (VALUE_BYTES, &[100, 100, 100, 100, 5_000, 5_000, 5_000, 1 << 20]),
];
/// A snapshot is taken at most once for this many bytes of the largest value per entry. A server
/// would otherwise do little else.
const BYTES_PER_ENTRY: u64 = 2_000;
/// Larger values would make a short run take several times as long.
const SHORT_RUN_VALUE_BYTES: u64 = 5_000;

/// What limits the data of a run.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RunSize {
    pub(super) is_short: bool,
    pub(super) is_lean: bool,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ChoiceError {
    #[error("the target has no choice `{name}`; {hint}")]
    Unknown { name: String, hint: String },
    #[error("the choice `{name}` cannot be `{value}`; expected {expected}")]
    Value { name: String, value: String, expected: String },
}

fn with_defaults(defaults: &[(&str, &[u64])], listed: &Choices) -> Choices {
    let all = defaults
        .iter()
        .map(|(name, all)| ((*name).to_owned(), all.iter().map(u64::to_string).collect()));
    all.chain(listed.clone()).collect()
}

/// The choices of a lean run, which gets the smallest listed cluster that can spare a node.
///
/// One that `is_large` gets the largest instead, because three nodes cannot have a non-voter and still spare a voter.
pub(super) fn lean(listed: &Choices, is_large: bool) -> Choices {
    let sizes = listed.get(NODES).into_iter().flatten().filter_map(|it| it.parse::<u32>().ok());
    let sizes = sizes.filter(|it| *it >= 3);
    let size = if is_large { sizes.max() } else { sizes.min() };
    let size = size.map(|it| (NODES.into(), vec![it.to_string()]));
    listed.clone().into_iter().chain(size).collect()
}

/// Values become a part of the server's command, so only those that the target lists are accepted.
pub(super) fn validate(chosen: &Chosen, listed: &Choices) -> Result<(), ChoiceError> {
    for (name, value) in chosen.clone() {
        let expected = match (
            built_in_range(&name),
            listed
                .get(split_node(&name).0)
                .filter(|_| built_in_range(split_node(&name).0).is_none()),
        ) {
            (Some(range), _) if is_within(&value, &range) => continue,
            (Some(range), _) => format!("a number from {} to {}", range.start(), range.end()),
            (None, Some(values)) if values.contains(&value) => continue,
            (None, Some(values)) => {
                format!("one of those that the target lists: {}", values.join(", "))
            }
            (None, None) => {
                let hint = suggest_names(
                    &name,
                    &Vec::from_iter(with_defaults(&USUAL, listed).keys().map(String::as_str)),
                );
                return Err(ChoiceError::Unknown { name, hint });
            }
        };
        return Err(ChoiceError::Value { name, value, expected });
    }
    Ok(())
}

/// Each setting has its own stream, so fixing or adding one does not change what a seed draws for the others.
pub(super) fn draw(seed: u64, listed: &Choices, fixed: &Chosen, run: RunSize) -> Chosen {
    let defaults = if run.is_lean { &LEAN } else { &USUAL };
    let draw =
        |(name, values): (String, Vec<String>)| (name.clone(), stratified(seed, &name, &values));
    let mut chosen: Chosen =
        with_defaults(defaults, listed).into_iter().map(draw).chain(fixed.clone()).collect();
    let [entries, mut bytes] =
        [SNAPSHOT_ENTRIES, VALUE_BYTES].map(|name| number(&chosen, name).unwrap_or(0));
    let is_open = |name| !fixed.contains_key(name) && !listed.contains_key(name);
    if run.is_short && is_open(VALUE_BYTES) {
        bytes = bytes.min(SHORT_RUN_VALUE_BYTES);
        chosen.insert(VALUE_BYTES.into(), bytes.to_string());
    }
    if is_open(SNAPSHOT_ENTRIES) {
        chosen.insert(
            SNAPSHOT_ENTRIES.into(),
            entries.max(least_snapshot_entries(bytes)).to_string(),
        );
    } else if is_open(VALUE_BYTES) {
        chosen.insert(
            VALUE_BYTES.into(),
            bytes.min(entries.saturating_mul(BYTES_PER_ENTRY)).to_string(),
        );
    }
    chosen
}

/// The nodes' own values of a setting, where they differ from the cluster's. In half of the seeds, all nodes are alike.
pub(super) fn draw_per_node(
    seed: u64,
    name: &str,
    values: &[String],
    nodes: u32,
    chosen: &mut Chosen,
) {
    let others = Vec::from_iter(values.iter().filter(|it| chosen.get(name) != Some(it)).cloned());
    for node in (2..=nodes).filter(|_| stratified(seed, "per_node", &[false, true])) {
        // With independent draws alone, a rare value would leave most of these seeds with equal nodes too.
        let values = if node == 2 && !others.is_empty() { &others } else { values };
        let value = stratified(seed, &of_node(name, node), values);
        if chosen.get(name) != Some(&value) {
            chosen.entry(of_node(name, node)).or_insert(value);
        }
    }
}

/// The settings of a run that measures speed, or that a script controls: the first value of each choice, and plain data.
pub(super) fn plain(listed: &Choices, fixed: &Chosen) -> Chosen {
    let own =
        listed.iter().filter(|(name, _)| ![NODES, COLD_KEYS, VALUE_BYTES].contains(&name.as_str()));
    own.map(|(name, values)| (name.clone(), values[0].clone())).chain(fixed.clone()).collect()
}

pub(super) fn least_snapshot_entries(value_bytes: u64) -> u64 {
    value_bytes / BYTES_PER_ENTRY
}

impl Plan {
    /// Gives the target the settings of this plan.
    pub fn configure(&self, target: &dyn Target) {
        let entries = self.snapshot_entries.or(number(&self.choices, SNAPSHOT_ENTRIES));
        target.set_snapshot_entries(entries.unwrap_or(snapshot_interval(self.seed)));
        target.choose(&self.choices);
    }

    /// For example, `cold_keys=20, pre_vote=true`. `None` if there are no choices.
    pub fn describe_choices(&self) -> Option<String> {
        let all = self.choices.iter().map(|(name, value)| format!("{name}={value}"));
        let all = Vec::from_iter(
            all.chain(self.poisons_memory.then(|| "glibc poisons freed memory".into())),
        );
        (!all.is_empty()).then(|| format!("choices: {}", all.join(", ")))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn listed() -> Choices {
        ["a", "b"].map(|name| (name.to_owned(), vec!["x".to_owned(), "y".to_owned()])).into()
    }

    #[test]
    fn choices_are_independent_and_a_fixed_one_stays() {
        let fixed = Chosen::from([("a".into(), "y".into()), (SNAPSHOT_ENTRIES.into(), "7".into())]);
        let mut combinations = BTreeSet::new();
        for seed in 0..200 {
            let (free, partly) = (
                draw(seed, &listed(), &Chosen::new(), RunSize::default()),
                draw(seed, &listed(), &fixed, RunSize::default()),
            );
            assert_eq!(
                (&*partly["a"], &*partly[SNAPSHOT_ENTRIES], &partly["b"]),
                ("y", "7", &free["b"])
            );
            assert_eq!(validate(&free, &listed()), Ok(()));
            combinations.insert(["a", "b", COLD_KEYS].map(|name| free[name].clone()));
        }
        assert_eq!(combinations.len(), 2 * 2 * 4);
    }

    #[test]
    fn a_short_run_has_large_values_only_on_request() {
        let largest = |fixed: &Chosen, is_short| {
            let run = RunSize { is_short, is_lean: false };
            let bytes = |seed| number(&draw(seed, &listed(), fixed, run), VALUE_BYTES);
            (1..=12).filter_map(bytes).max().unwrap()
        };
        let (open, fixed) = (Chosen::new(), [(VALUE_BYTES.into(), "70000".into())].into());
        assert_eq!(
            [largest(&open, false), largest(&open, true), largest(&fixed, true)],
            [3 << 20, 5_000, 70_000]
        );
    }

    #[test]
    fn one_lean_run_in_eight_has_large_values_and_fewer_snapshots_unless_it_is_short() {
        let large = |is_short| {
            let run = RunSize { is_short, is_lean: true };
            let all = (1..=16).map(|seed| draw(seed, &listed(), &Chosen::new(), run));
            let all = all.map(|it| [VALUE_BYTES, SNAPSHOT_ENTRIES].map(|name| number(&it, name)));
            Vec::from_iter(all.filter(|it| it[0] > Some(5_000)))
        };
        assert_eq!(large(false), [[Some(1 << 20), Some(524)]; 2]);
        assert!(large(true).is_empty());
    }

    #[test]
    fn only_listed_values_are_accepted() {
        for (name, value) in [("a", "z"), ("c", "x"), (NODES, "0"), (VALUE_BYTES, "1MiB")] {
            assert!(validate(&[(name.into(), value.into())].into(), &listed()).is_err(), "{name}");
        }
    }
}
