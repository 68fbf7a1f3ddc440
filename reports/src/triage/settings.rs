//! Finds the setting that the runs with a failure have in common.

use std::collections::BTreeMap;
use std::path::Path;

use serde::Deserialize;

pub(super) const NODES: &str = "nodes";
/// A setting is named only if chance would separate the runs this well in at most one of twenty campaigns.
const CHANCE_MAX: f64 = 0.05;

/// The size of the cluster and the choices of a run.
pub(super) type Settings = BTreeMap<String, String>;

pub(super) fn read(plan: &Path) -> Option<Settings> {
    #[derive(Deserialize)]
    struct Plan {
        nodes: u32,
        #[serde(default)]
        choices: Settings,
    }
    let Plan { nodes, mut choices } = serde_json::from_slice(&std::fs::read(plan).ok()?).ok()?;
    choices.insert(NODES.into(), nodes.to_string());
    Some(choices)
}

/// A sentence about the failing runs and those without that failure. `None` if there are too few to compare.
pub(super) fn in_common(failing: &[Settings], others: &[Settings]) -> Option<String> {
    let first = failing.first().filter(|_| failing.len() > 1 && !others.is_empty())?;
    let mut shared: Vec<(usize, String)> = Vec::new();
    for (name, value) in first {
        let count = |is_it: &dyn Fn(&String) -> bool| {
            others.iter().filter(|it| it.get(name).is_some_and(is_it)).count()
        };
        if failing.iter().all(|it| it.get(name) == Some(value)) {
            shared.push((count(&|it| it == value), format!("{name}={value}")));
            continue;
        }
        let number = |text: &String| text.parse::<u64>().ok();
        let numbers: Option<Vec<u64>> = failing.iter().map(|it| number(it.get(name)?)).collect();
        let Some((&least, &most)) =
            numbers.as_ref().and_then(|it| it.iter().min().zip(it.iter().max()))
        else {
            continue;
        };
        shared.push((
            count(&|it| number(it).is_some_and(|it| it >= least)),
            format!("{name} of at least {least}"),
        ));
        shared.push((
            count(&|it| number(it).is_some_and(|it| it <= most)),
            format!("{name} of at most {most}"),
        ));
    }
    let (count, rest) = (failing.len(), others.len());
    // Fisher's exact test: the chance that as many runs, drawn at random, all have the setting.
    let chance = |also: usize| {
        (0..count)
            .map(|at| (count + also - at) as f64 / (count + rest - at) as f64)
            .product::<f64>()
    };
    Some(match shared.into_iter().min().filter(|it| chance(it.0) <= CHANCE_MAX) {
        Some((also, setting)) => {
            format!("All {count} failing runs had {setting}, and {also} of the {rest} others did.")
        }
        None => "No setting stands out among the failing runs.".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_is_named_only_if_it_separates_the_runs() {
        let runs = |all: &[(&str, &str)]| {
            Vec::from_iter(all.iter().map(|(a, b)| {
                Settings::from([("a".into(), (*a).into()), ("b".into(), (*b).into())])
            }))
        };
        let others = runs(&[("y", "1"), ("y", "2"), ("y", "3"), ("z", "1")]);
        let common = |failing: &[(&str, &str)]| in_common(&runs(failing), &others);
        assert_eq!(
            common(&[("x", "1"), ("x", "3"), ("x", "2")]).unwrap(),
            "All 3 failing runs had a=x, and 0 of the 4 others did."
        );
        assert!(
            common(&[("y", "5"), ("z", "9"), ("y", "7")])
                .unwrap()
                .contains("b of at least 5, and 0 of")
        );
        assert!(common(&[("y", "1"), ("y", "2"), ("y", "3")]).unwrap().starts_with("No setting"));
        assert!(
            common(&[("x", "1"), ("x", "2")]).unwrap().starts_with("No setting"),
            "1 in 15 by chance"
        );
        assert_eq!(common(&[("x", "1")]), None);
    }
}
