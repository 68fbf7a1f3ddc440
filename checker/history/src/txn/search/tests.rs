//! Compares every way to run the search with an oracle.
//!
//! A small history is decided by the first attempt, so these tests call the later ones directly.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use chacha20::ChaCha8Rng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};

use super::*;
use crate::history::Outcome;
use crate::internal::written::source;
use crate::txn::decide::{Decider, analyze, moments};
use crate::txn::level::Level;
use crate::txn::replay::replay;
use crate::txn::tests::case::{Case, Op, Txn};
use crate::txn::tests::limits::{ample, decider};
use crate::txn::tests::random::{serial_case, small_case};
use crate::txn::tests::{brute_force, setting};
use crate::txn::witness::{violation_in, with_context};

/// How often each part of the search decided a history.
type Tally = BTreeMap<&'static str, u64>;

fn guesses(dependencies: &Dependencies<'_, '_>, rng: &mut ChaCha8Rng) -> Vec<Guess> {
    let from_reads = |hint| Guess::from_reads(dependencies, hint, &mut Meter::new(&ample()));
    let mut guesses = Vec::from([Hint::Sessions, Hint::Values, Hint::Nothing].map(from_reads));
    let mut shuffled = Guess::from_clock(dependencies);
    shuffled.commits.shuffle(rng);
    let others = [shuffled, Guess::from_counter(dependencies), Guess::from_intervals(dependencies)];
    guesses.extend(others.map(Ok));
    guesses.into_iter().map(Result::unwrap).collect()
}

/// Searches from every guess, without pruning and with it. An order must pass the replay, and the
/// transactions of a conflict must fail alone. `holds` is the oracle.
fn assert_searches_agree(case: &Case, level: Level, holds: impl Fn() -> bool, tally: &mut Tally) {
    let (text, budget) = (case.text(|_| true), ample());
    let (history, meter) = (source(text.clone()).history, &mut Meter::new(&budget));
    let decider = decider(&history);
    if decider.anomalies().iter().any(|found| level.covers(found.level)) {
        return;
    }
    let seen = decider.observations(level, meter).unwrap();
    let dependencies = Dependencies::new(&decider.all, seen, level);
    let (graph, components) = analyze(&dependencies, meter).unwrap();
    let polygraph = Polygraph::new(&dependencies, &graph);
    if components.has_cycle || polygraph.spans.is_empty() {
        return;
    }
    let (holds, rng) = (holds(), &mut ChaCha8Rng::seed_from_u64(text.len() as u64));
    for guess in guesses(&dependencies, rng) {
        for window in [None, Some(rng.random_range(0..8)), Some(usize::MAX)] {
            let mut search = Search::new(&dependencies, &polygraph);
            let pruned = window.and_then(|window| search.prune(&guess, window, meter).unwrap());
            let is_pruned = pruned.is_some();
            let answer = pruned.or_else(|| search.solve(&guess, u64::MAX, meter).unwrap()).unwrap();
            let way = match (&answer, search.pruner.forced.is_empty()) {
                _ if is_pruned => "refuted by pruning",
                (Answer::Labels(_), true) => "solved",
                (Answer::Labels(_), false) => "solved after pruning",
                (Answer::Cycles(_), _) if window == Some(usize::MAX) => "refuted beyond pruning",
                (Answer::Cycles(_), _) => "refuted",
            };
            *tally.entry(way).or_default() += 1;
            assert_eq!(matches!(answer, Answer::Labels(_)), holds, "{level}, {way}\n{text}");
            match search.found(answer, components.order.clone(), meter).unwrap() {
                Found::Order(order) => {
                    let replayed = replay(&history, &moments(&dependencies, order), level);
                    assert_eq!(replayed, Ok(()), "{level}, {way}\n{text}");
                }
                Found::Conflict(txns) => {
                    assert!(
                        fails_alone(&decider, level, &txns),
                        "{level}, {way}: {txns:?}\n{text}"
                    );
                }
            }
        }
    }
}

fn fails_alone(decider: &Decider<'_>, level: Level, txns: &[u32]) -> bool {
    let txns = with_context(decider, level, txns, &mut Meter::new(&ample())).unwrap();
    let operations: Vec<u32> = BTreeSet::from_iter(txns).into_iter().collect();
    violation_in(decider.all.history, &operations, level, &ample()).unwrap().is_some()
}

fn assert_exercised(tally: &Tally, ways: &[&str]) {
    println!("{tally:?}");
    assert!(ways.iter().all(|way| tally.get(way).is_some_and(|&count| count >= 20)), "{tally:?}");
}

const USUAL_WAYS: [&str; 4] = ["solved", "solved after pruning", "refuted", "refuted by pruning"];

#[test]
fn every_search_agrees_with_brute_force() {
    let mut tally = Tally::new();
    for seed in 0..setting("WHITEWATER_RANDOM", 600) {
        let case = small_case(&mut ChaCha8Rng::seed_from_u64(seed));
        for &level in Level::ALL.iter().filter(|it| it.implies(Level::SnapshotIsolation)) {
            assert_searches_agree(&case, level, || brute_force::holds(&case, level), &mut tally);
        }
    }
    assert_exercised(&tally, &USUAL_WAYS);
}

/// A second oracle, for more transactions than brute force can try. It visits each state of a
/// database of registers once. All transactions commit, and their times do not count.
struct States<'a> {
    case: &'a Case,
    may_overlap: bool,
    visited: HashSet<(u64, u64, Vec<Vec<u32>>)>,
}

impl States<'_> {
    fn holds(case: &Case, level: Level) -> bool {
        let may_overlap = level == Level::SnapshotIsolation;
        let mut states = States { case, may_overlap, visited: HashSet::new() };
        states.can_finish(0, 0, vec![Vec::new(); case.is_register.len()])
    }

    /// `begun` and `committed` have a bit for each transaction.
    fn can_finish(&mut self, begun: u64, committed: u64, state: Vec<Vec<u32>>) -> bool {
        let txns = &self.case.txns;
        let among = |set: u64| txns.iter().zip(0..).filter(move |(_, at)| set >> at & 1 == 1);
        let is_written = |key, value: &u32| {
            among(!committed).any(|(txn, _)| txn.puts(key).any(|it| it == *value))
        };
        let is_possible = among(!begun).flat_map(|(txn, _)| &txn.ops).all(|op| match op {
            Op::Get { key, result } => {
                *result == state[*key] || result.iter().any(|value| is_written(*key, value))
            }
            Op::Put { .. } => true,
        });
        if !is_possible || !self.visited.insert((begun, committed, state.clone())) {
            return false;
        }
        let is_rival = |one: &Txn, other: &Txn| {
            (0..state.len()).any(|key| one.puts(key).count() * other.puts(key).count() > 0)
        };
        among(!committed).next().is_none()
            || among(!committed).any(|(txn, at)| {
                let (mut next, mut reads_match) = (state.clone(), true);
                for op in &txn.ops {
                    match op {
                        Op::Put { key, value } => next[*key] = vec![*value],
                        Op::Get { key, result } => reads_match &= *result == next[*key],
                    }
                }
                if begun >> at & 1 == 1 {
                    return self.can_finish(begun, committed | 1 << at, next);
                }
                let mut running = among(begun & !committed);
                reads_match
                    && running.all(|(other, _)| self.may_overlap && !is_rival(txn, other))
                    && self.can_finish(begun | 1 << at, committed, state.clone())
            })
    }
}

/// Transactions that read random values and write blindly, so the reads order few of the writes.
fn blind_case(rng: &mut ChaCha8Rng) -> Case {
    let (keys, writers) = (rng.random_range(3..6), rng.random_range(3..7));
    let mut written = vec![Vec::new(); keys];
    let mut txns = Vec::new();
    for value in 1..=writers + rng.random_range(2..6) {
        let mut ops = Vec::new();
        for key in rand::seq::index::sample(rng, keys, 3) {
            if value <= writers && rng.random_bool(0.6) {
                written[key].push(value);
                ops.push(Op::Put { key, value });
            } else if let Some(&value) = written[key].choose(rng) {
                ops.push(Op::Get { key, result: vec![value] });
            }
        }
        txns.extend((!ops.is_empty()).then_some(ops));
    }
    txns.shuffle(rng);
    concurrent(keys, txns)
}

fn concurrent(keys: usize, txns: Vec<Vec<Op>>) -> Case {
    let txn = |(ops, at)| Txn { process: at, start: at, end: 9000 + at, outcome: Outcome::Ok, ops };
    Case { is_register: vec![true; keys], txns: txns.into_iter().zip(0..).map(txn).collect() }
}

#[test]
fn every_search_agrees_with_the_reachable_states() {
    let mut tally = Tally::new();
    for seed in 0..setting("WHITEWATER_RANDOM", 600) / 4 {
        let case = blind_case(&mut ChaCha8Rng::seed_from_u64(seed));
        for level in [Level::Serializable, Level::SnapshotIsolation] {
            assert_searches_agree(&case, level, || States::holds(&case, level), &mut tally);
        }
    }
    assert_exercised(&tally, &USUAL_WAYS);
}

/// These need many learned clauses. One that is too strong would give a false violation.
#[test]
fn every_search_finds_a_serial_order() {
    let mut tally = Tally::new();
    for seed in 0..setting("WHITEWATER_RANDOM", 600) / 200 {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let (count, keys) = (rng.random_range(100..250), rng.random_range(3..12));
        let case = serial_case(rng, count, keys);
        for level in [Level::Serializable, Level::SnapshotIsolation] {
            assert_searches_agree(&case, level, || true, &mut tally);
        }
    }
    assert_exercised(&tally, &["solved", "solved after pruning"]);
}

/// A history that is serializable exactly if a formula is satisfiable. A literal is a variable and
/// the value that makes it true.
///
/// Each variable is a key with two writers, and its value is their order. Each literal of a clause
/// is another such key. It has a path if the literal is false, and a clause's paths form a circle.
fn formula_case(variables: usize, clauses: &[Vec<(usize, bool)>]) -> Case {
    let choices = variables + clauses.iter().map(Vec::len).sum::<usize>();
    let (writer, reader) = (|key, side| 4 * key + side, |key, side| 4 * key + 2 + side);
    let mut ops = vec![Vec::new(); 4 * choices];
    let mut keys = choices;
    let mut link = |from: usize, to: usize, key: Option<usize>| {
        keys += usize::from(key.is_none());
        let (key, value) = (key.unwrap_or(keys - 1), from as u32 + 1);
        ops[from].push(Op::Put { key, value });
        ops[to].push(Op::Get { key, result: vec![value] });
    };
    for (key, side) in (0..choices).flat_map(|key| [(key, 0), (key, 1)]) {
        link(writer(key, side), reader(key, side), Some(key));
    }
    // If side `s` of a key is first, there is an edge from its reader to the other side's writer.
    let mut first = variables;
    for clause in clauses {
        for (at, &(variable, value)) in clause.iter().enumerate() {
            let (own, next, side) =
                (first + at, first + (at + 1) % clause.len(), usize::from(value));
            link(writer(own, 1), reader(next, 0), None);
            link(writer(own, 0), reader(variable, 1 - side), None);
            link(writer(variable, side), reader(own, 1), None);
        }
        first += clause.len();
    }
    concurrent(keys, ops)
}

/// No choice is forced in these, so only clause learning can refute them.
#[test]
fn every_search_agrees_with_the_truth_table_of_a_formula() {
    let mut tally = Tally::new();
    for seed in 0..setting("WHITEWATER_RANDOM", 600) / 100 {
        let rng = &mut ChaCha8Rng::seed_from_u64(seed);
        let variables = rng.random_range(3..6);
        let clause = |_| {
            let chosen = rand::seq::index::sample(rng, variables, 3);
            chosen.into_iter().map(|variable| (variable, rng.random_bool(0.5))).collect()
        };
        let clauses: Vec<Vec<(usize, bool)>> = (0..6 * variables).map(clause).collect();
        let satisfies = |bits: u32| {
            clauses.iter().all(|it| it.iter().any(|&(at, value)| (bits >> at & 1 == 1) == value))
        };
        let case = formula_case(variables, &clauses);
        for level in [Level::Serializable, Level::SnapshotIsolation] {
            assert_searches_agree(&case, level, || (0..1 << variables).any(satisfies), &mut tally);
        }
    }
    assert_exercised(&tally, &["solved", "refuted beyond pruning"]);
}
