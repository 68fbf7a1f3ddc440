//! Compares the costs of two builds, from pairs of deterministic runs with the same seed.
//!
//! Any change sends a run down another path, so the two runs of a pair differ by chance too. A cost is:
//!
//! - **worse** or **better** if its confidence interval excludes zero, and its change exceeds the margin;
//! - **the same** if it has not risen beyond the margin, and a rise of twice the margin is ruled out;
//! - **undecided** otherwise.

use std::collections::BTreeMap;
use std::path::Path;

use serde::{Deserialize, Serialize};
use whitewater_history::internal::SharedSort;

use super::{Change, UP};
use crate::store::run_folder::comparison::MeasureResult;
use crate::store::run_folder::read_json;
use crate::store::statistics::costs::{Cost, RunCosts, Scale, Unit};

/// The error rate of one interval. There are over 30 costs, and a look after every pair. But they are strongly correlated,
/// and a false alarm must exceed its margin too. In resampled pairs of harmless edits, at most 2% of the comparisons had one.
const ERROR: f64 = 0.001;

/// The costs of both builds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct ComparedCosts {
    /// The costs that enough pairs have measured. The largest rise is first.
    pub compared: Vec<ComparedCost>,
    /// The names of the others.
    pub left_out: Vec<String>,
    /// The kinds of warning that only B has logged, with their numbers of lines. The most frequent is first.
    pub new_warnings: Vec<(String, u64)>,
}

/// One cost of both builds.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ComparedCost {
    /// Such as `syncs-per-operation`.
    pub name: String,
    /// The unit of all values.
    pub unit: Unit,
    /// The typical value of A.
    pub a: f64,
    /// The typical value of B.
    pub b: f64,
    /// The values of A and B, by the number of their pair.
    pub pairs: BTreeMap<u32, (f64, f64)>,
    /// The fraction of A's value that is too small to matter.
    pub margin: f64,
    /// The result.
    pub word: MeasureResult,
    /// The fault during or after which B gained most on A, and its share of all gains.
    pub after: Option<(String, f64)>,
}

impl ComparedCosts {
    /// Its file in a comparison's folder.
    pub const FILE: &str = "costs.json";

    /// Returns `None` for a comparison in real time.
    pub fn read(folder: &Path) -> Option<Self> {
        read_json(folder, Self::FILE)
    }

    /// Compares the runs of A and B in each pair.
    pub fn of(pairs: &BTreeMap<u32, [&RunCosts; 2]>, margin: f64) -> Self {
        // A reworded line is a kind that only A has, and an equally frequent one that only B has.
        let own = |side: usize, run: &RunCosts| {
            let is_own = |kind: &&String| {
                pairs.values().all(|it| !it[1 - side].warnings.contains_key(*kind))
            };
            Vec::from_iter(
                run.warnings.iter().filter(|it| is_own(&it.0)).map(|it| (it.0.clone(), *it.1)),
            )
        };
        let (mut by_cost, mut new_warnings) = (Vec::<BTreeMap<_, _>>::new(), BTreeMap::new());
        for (pair, runs) in pairs {
            let [a, b] = [0, 1].map(|side| {
                let parts =
                    [(None, own(side, runs[side]).iter().map(|it| it.1 as f64).sum())].into();
                let unshared = Cost {
                    name: "warnings-of-only-one-build".into(),
                    scale: Scale(Unit::Count, 10.0, 5.0),
                    parts,
                };
                runs[side].all.iter().cloned().chain([unshared])
            });
            by_cost.resize_with(runs[0].all.len() + 1, BTreeMap::new);
            by_cost
                .iter_mut()
                .zip(a.zip(b))
                .for_each(|(all, (a, b))| drop(all.insert(*pair, [a, b])));
            own(1, runs[1])
                .into_iter()
                .for_each(|(kind, lines)| *new_warnings.entry(kind).or_default() += lines);
        }
        let mut all = Self { new_warnings: Vec::from_iter(new_warnings), ..Self::default() };
        all.new_warnings.order_by_key(|it| std::cmp::Reverse(it.1));
        let mut found = Vec::new();
        for costs in &by_cost {
            match compared(costs, margin) {
                Some(it) => found.push(it),
                None => all.left_out.extend(costs.values().next().map(|it| it[0].name.clone())),
            }
        }
        found.order_by(|one, other| other.0.total_cmp(&one.0));
        Self { compared: found.into_iter().map(|it| it.1).collect(), ..all }
    }

    /// The costs with this result.
    pub fn with(&self, word: MeasureResult) -> impl Iterator<Item = &ComparedCost> {
        self.compared.iter().filter(move |it| it.word == word)
    }
}

/// Also returns the change, in margins. `None` if too few pairs have measured the cost.
fn compared(all: &BTreeMap<u32, [Cost; 2]>, margin: f64) -> Option<(f64, ComparedCost)> {
    let measured =
        Vec::from_iter(all.iter().filter(|it| it.1.iter().all(|it| !it.parts.is_empty())));
    let Cost { name, scale: Scale(unit, least, times), .. } = &measured.first()?.1[0];
    let value = |it: &Cost| it.parts.values().sum::<f64>();
    let pairs =
        BTreeMap::from_iter(measured.iter().map(|(pair, [a, b])| (**pair, (value(a), value(b)))));
    // Adding a small amount keeps a ratio of two tiny values, or of zeros, near 1.
    let raised = Vec::from_iter(pairs.values().map(|(a, b)| (a + least, b + least)));
    let (spread, margin) = (Change::of(&raised, &[], UP, ERROR).spread?, margin * times);
    let [a, b] = [|it: &(f64, f64)| it.0, |it: &(f64, f64)| it.1].map(|side| {
        ((raised.iter().map(|it| side(it).ln()).sum::<f64>() / raised.len() as f64).exp() - least)
            .max(0.0)
    });
    let margins = (b - a) / (margin * a.min(b).max(*least));
    let word = match margins {
        1.0.. if spread.wide.0 > 0.0 => MeasureResult::Worse,
        ..-1.0 if spread.wide.1 < 0.0 => MeasureResult::Better,
        ..1.0 if spread.same.1 <= 2.0 * margin.ln_1p() => MeasureResult::Same,
        _ => MeasureResult::CantTell,
    };
    let mut gains = BTreeMap::<_, f64>::new();
    for (_, [a, b]) in &measured {
        // Each pair has the same weight, although their loads and settings differ.
        let weight = 1.0 / (value(a).max(value(b)) + least);
        for (cost, weight) in [(a, -weight), (b, weight)] {
            cost.parts
                .iter()
                .for_each(|(fault, part)| *gains.entry(fault).or_default() += weight * part);
        }
    }
    gains.retain(|_, it| *it > 0.0);
    let most = gains.iter().max_by(|one, other| one.1.total_cmp(other.1));
    let after = most
        .and_then(|(fault, gain)| Some(((*fault).clone()?, gain / gains.values().sum::<f64>())));
    Some((
        margins,
        ComparedCost { name: name.clone(), unit: *unit, a, b, pairs, margin, word, after },
    ))
}

#[cfg(test)]
mod tests {
    use whitewater_history::generate::Random;

    use super::*;

    fn run(costs: impl IntoIterator<Item = Vec<(Option<&'static str>, f64)>>) -> RunCosts {
        let cost = |(at, parts): (usize, Vec<(Option<&str>, f64)>)| Cost {
            name: format!("cost-{at}"),
            scale: Scale(Unit::Count, 1.0, 3.0),
            parts: parts.into_iter().map(|it| (it.0.map(Into::into), it.1)).collect(),
        };
        RunCosts { all: costs.into_iter().enumerate().map(cost).collect(), ..RunCosts::default() }
    }

    fn compare(pairs: &[[RunCosts; 2]]) -> ComparedCosts {
        ComparedCosts::of(&(1..).zip(pairs.iter().map(<[_; 2]>::each_ref)).collect(), 0.1)
    }

    /// The result of the first look that decides, and its number of pairs. Each run's costs vary by a third.
    fn first_result(seed: u64, factor_of_first: f64) -> (MeasureResult, usize) {
        let (mut random, mut pairs) = (Random::new(seed), Vec::new());
        while pairs.len() < 50 {
            pairs.push([1.0, factor_of_first].map(|factor| {
                run([factor, 1.0, 1.0].map(|it| vec![(None, it * (70 + random.below(60)) as f64)]))
            }));
            let costs = compare(&pairs);
            let has = |word| costs.with(word).next().is_some();
            if has(MeasureResult::Worse) {
                return (MeasureResult::Worse, pairs.len());
            } else if pairs.len() >= 10 && !has(MeasureResult::CantTell) {
                return (MeasureResult::Same, pairs.len());
            }
        }
        (MeasureResult::CantTell, pairs.len())
    }

    #[test]
    fn looking_after_every_pair_tells_a_regression_from_chance() {
        for seed in 0..12 {
            assert_eq!(first_result(seed, 1.0), (MeasureResult::Same, 10), "seed {seed}");
            assert!(matches!(first_result(seed, 2.0), (MeasureResult::Worse, ..15)), "seed {seed}");
        }
    }

    #[test]
    fn a_rise_names_its_fault_and_needs_five_pairs() {
        let pair = [1.0, 31.0]
            .map(|it| run([vec![(None, 9.0), (Some("pause"), 20.0), (Some("kill"), it)], vec![]]));
        assert_eq!(compare(&vec![pair.clone(); 4]).compared, []);
        let costs = compare(&vec![pair; 5]);
        let ComparedCost { word, a, b, after, .. } = costs.compared[0].clone();
        assert_eq!((word, a.round(), b.round()), (MeasureResult::Worse, 30.0, 60.0));
        assert_eq!((after, costs.left_out), (Some(("kill".into(), 1.0)), vec!["cost-1".into()]));
    }

    #[test]
    fn the_margin_is_a_fraction_of_a_unless_that_is_tiny() {
        let word = |values: [f64; 2]| {
            compare(&vec![values.map(|it| run([vec![(None, it)]])); 5]).compared[0].word
        };
        assert_eq!(
            [[1.0, 1.35], [0.1, 0.35]].map(word),
            [MeasureResult::Worse, MeasureResult::Same]
        );
    }

    #[test]
    fn a_cost_that_is_far_higher_in_some_plans_is_not_the_same() {
        let pairs = Vec::from_iter((0..10).map(|at| {
            [1.0, if at < 2 { 5.0 } else { 1.0 }].map(|it| run([vec![(None, 100.0 * it)]]))
        }));
        assert_eq!(compare(&pairs).compared[0].word, MeasureResult::CantTell);
    }

    #[test]
    fn a_new_warning_is_worse_and_a_reworded_one_is_not() {
        let result = |of_b: &[&str]| {
            let logs = |kinds: &[&str]| RunCosts {
                warnings: kinds.iter().map(|it| ((*it).into(), 40)).collect(),
                ..RunCosts::default()
            };
            compare(&vec![[logs(&["timeout", "peer down"]), logs(of_b)]; 5]).compared[0].word
        };
        assert_eq!(result(&["timeout", "peer unreachable"]), MeasureResult::Same);
        assert_eq!(result(&["timeout", "peer down", "queue full"]), MeasureResult::Worse);
    }
}
