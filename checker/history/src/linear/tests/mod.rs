//! Compares every algorithm with brute force, on all small histories and many random ones of every
//! model.
//!
//! [`shape`] enumerates one history from each equivalence class, [`word`] defines the operations
//! with an independent specification, and [`case`] computes the true verdict. Every search strategy
//! and [`CheckContext::decide`] must agree with it, and every violation must be confirmed and explained.
//!
//! By default this covers all histories of up to three operations and a sample of those with four
//! and five ([`SAMPLED`]). Set `WHITEWATER_EXHAUSTIVE=5` to cover all of them, or
//! `WHITEWATER_RANDOM=20000` for more random histories of each model.

mod case;
mod findings;
mod random;
mod shape;
mod word;

use std::collections::HashMap;
use std::time::{Duration, Instant};

use rayon::prelude::*;

use super::context::{CheckContext, Decision, Evidence};
use super::machine::{Machine, Problem};
use super::search::{Budget, Strategy, search_by};
use super::witness::{Confirmed, Object};
use crate::history::History;
use crate::internal::written::source;
use crate::object::ModelKind;
use crate::object::append::{self, ListObject, PrefixMachine};
use crate::object::counter::{self, CounterObject};
use crate::object::locks::{self, LockObject};
use crate::object::queue::{self, QueueObject};
use crate::object::register::calls::register_calls;
use crate::object::register::greedy::Greedy;
use crate::object::register::{self, RegisterObject};
use crate::object::set::{self, SetObject};
use case::Case;
use shape::{Choice, Labels, NEVER_RETURNS, Shape};
use word::{Alphabet, Ending, Word};

/// How many histories are parsed and checked together, as the keys of one file.
const BATCH: usize = 2_000;

/// For longer histories, only one violation in [`EXPLAINED_EVERY`] is explained, because explaining
/// takes most of the time.
const EXPLAIN_ALL_UP_TO: usize = if cfg!(debug_assertions) { 2 } else { 4 };
const EXPLAINED_EVERY: u64 = 16;

/// The default samples, as (operations, stride). The stride runs over pairs of a shape and a first
/// operation. It is prime so that it does not line up with a model's list of operations.
const SAMPLED: [(usize, usize); 2] = [(4, 61), (5, 4_001)];

/// The number of violating histories and the number of linearizable ones.
type Counts = [u64; 2];

fn sum(counts: impl IntoIterator<Item = Counts>) -> Counts {
    counts.into_iter().fold([0, 0], |all, one| [all[0] + one[0], all[1] + one[1]])
}

/// One history among the keys of a file.
struct Tried<'a> {
    setting: &'a CheckContext<'a>,
    own: &'a [u32],
    case: &'a Case,
    /// Whether the history is linearizable according to brute force.
    truth: bool,
}

impl Tried<'_> {
    fn search<M: Machine>(&self, problem: &Problem<M>) {
        for kind in Strategy::ALL {
            let found = search_by(&[kind], problem, self.setting.budget);
            assert_eq!(found.linearizable, Some(self.truth), "{kind:?} on\n{}", self.case.text());
        }
    }

    fn object<O: Object>(&self, object: &O) {
        self.search(&object.problem(self.own));
        if self.truth {
            findings::parts_have_orders(object, self);
        }
    }

    fn search_all(&self) {
        let (setting, own) = (self.setting, self.own);
        let history = setting.history;
        match setting.model {
            register::KIND => {
                self.object(&RegisterObject::new(history, own));
                // The greedy pass may miss a valid order, but must never accept an invalid history.
                let found = Greedy::default().finds_order(&register_calls(history, own));
                assert!(self.truth || !found, "greedy on\n{}", self.case.text());
            }
            append::KIND => {
                let object = ListObject::new(history, own);
                self.object(&object);
                self.search(&PrefixMachine::problem(history, &object.calls(own)));
            }
            set::KIND => self.object(&SetObject::new(history, own)),
            counter::KIND => self.object(&CounterObject::new(history, own)),
            queue::KIND | queue::UNORDERED => self.object(&QueueObject::new(setting, own)),
            _ => self.object(&LockObject::new(setting, own)),
        }
    }

    /// Decides the history as a real check does, and explains it if it is a violation.
    fn decide(&self, key: usize) {
        let decision = self.setting.decide(self.own);
        let (case, method) = (self.case, decision.method);
        assert_eq!(decision.linearizable, Some(self.truth), "{method} on\n{}", case.text());
        let is_chosen = || seed_of(&case.labels).is_multiple_of(EXPLAINED_EVERY);
        if self.truth || case.labels.len() > EXPLAIN_ALL_UP_TO && !is_chosen() {
            return;
        }
        self.explain(key, &decision);
    }

    fn explain(&self, key: usize, decision: &Decision) {
        let (case, method) = (self.case, decision.method);
        let until = Instant::now() + Duration::from_secs(20);
        let budget = &self.setting.budget.until(until + Duration::from_secs(5));
        match (CheckContext { budget, ..*self.setting }).explain(self.own, decision, until) {
            Confirmed::Finding(finding) => findings::holds(&finding, key, case),
            Confirmed::Unconfirmed(why) => panic!("{why}: {method} on\n{}", case.text()),
        }
    }
}

/// Calls `run` with a check context that has a budget of one minute.
fn with_setting<R>(
    history: &History,
    model: ModelKind,
    run: impl FnOnce(&CheckContext<'_>) -> R,
) -> R {
    let budget = &Budget::new(Instant::now() + Duration::from_secs(60), 1 << 30);
    run(&CheckContext { history, model, known: &Evidence::new(history, None), budget })
}

/// Parses the cases as the keys of one file and checks each of them.
fn check_cases(cases: &[Case]) -> Counts {
    let mut text = String::new();
    for (key, case) in cases.iter().enumerate() {
        case.write(key, &mut text);
    }
    let history = source(text).history;
    sum(cases.iter().enumerate().map(|(number, case)| {
        let key = history.find_key(&format!("k{number}")).expect("every case has its key");
        with_setting(&history, case.model, |setting| {
            let (own, truth) = (setting.operations(key), case.has_order());
            let tried = Tried { setting, own, case, truth };
            tried.search_all();
            tried.decide(number);
            [u64::from(!truth), u64::from(truth)]
        })
    }))
}

fn seed_of(labels: &[(Word, Ending)]) -> u64 {
    use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
    BuildHasherDefault::<DefaultHasher>::default().hash_one(labels)
}

/// Chooses the set of operations for histories of this length.
fn alphabet(model: ModelKind, operations: usize) -> Alphabet {
    let values = match (model, operations) {
        (_, 0..=3) | (queue::KIND | queue::UNORDERED, 4..=5) => 3,
        (locks::OWNER_AWARE | locks::REENTRANT, _) => 3,
        (append::KIND | set::KIND, _) => 2,
        (_, 4) => 3,
        _ => 2,
    };
    Alphabet { values, is_rare: operations <= 3, is_silent: operations <= 3 }
}

fn choice(model: ModelKind, alphabet: Alphabet) -> Choice {
    let (answered, unknown) = word::words(model, alphabet);
    let silent = if alphabet.is_silent { word::silent(model, &unknown) } else { Vec::new() };
    let label = |ending| move |&word: &Word| (word, ending);
    let mut returning: Labels = answered.iter().map(label(Ending::Answered)).collect();
    let mut never: Labels = unknown.iter().map(label(Ending::Unknown)).collect();
    for label in silent {
        if label.1 == Ending::Failed { returning.push(label) } else { never.push(label) }
    }
    Choice { model, returning, never, renamings: word::renamings(model, alphabet.values) }
}

/// Checks all histories of a shape whose first operation has label number `first`.
fn of_shape(choice: &Choice, shape: &Shape, first: usize) -> Counts {
    let mut labels = vec![choice.at(shape[0])[first]];
    let mut counts = Counts::default();
    let mut batch = Vec::with_capacity(BATCH);
    choice.each(shape, &mut labels, &mut |labels| {
        let case = Case::of_shape(choice.model, shape, labels, seed_of(labels));
        if !case.is_well_formed() {
            return;
        }
        batch.push(case);
        if batch.len() == BATCH {
            counts = sum([counts, check_cases(&std::mem::take(&mut batch))]);
        }
    });
    sum([counts, check_cases(&batch)])
}

fn number_of(variable: &str, default: usize) -> usize {
    std::env::var(variable).ok().and_then(|number| number.parse().ok()).unwrap_or(default)
}

#[test]
fn all_small_histories_of_every_model() {
    let (operations_max, sampled) = match std::env::var("WHITEWATER_EXHAUSTIVE") {
        Ok(_) => (number_of("WHITEWATER_EXHAUSTIVE", 3), &[][..]),
        Err(_) => (3, &SAMPLED[..]),
    };
    for model in ModelKind::all() {
        let whole = (1..=operations_max).map(|operations| (operations, 1));
        for (operations, every) in whole.chain(sampled.iter().copied()) {
            let begun = Instant::now();
            let choice = choice(model, alphabet(model, operations));
            let shapes = shape::shapes(operations);
            let parts: Vec<(&Shape, usize)> = shapes
                .iter()
                .flat_map(|shape| (0..choice.at(shape[0]).len()).map(move |first| (shape, first)))
                .step_by(every)
                .collect();
            let counts: Vec<Counts> =
                parts.par_iter().map(|&(shape, first)| of_shape(&choice, shape, first)).collect();
            let counts = sum(counts);
            let (model, time) = (model.word(), begun.elapsed());
            println!("{model}: {operations} operations, 1 of {every}: {counts:?}, {time:.1?}");
            assert!(counts[1] > 0 || every > 1);
        }
    }
}

#[test]
fn random_histories_of_every_model() {
    let histories = number_of("WHITEWATER_RANDOM", 400) as u64;
    for model in ModelKind::all() {
        let seeds: Vec<u64> = (0..histories).collect();
        let counts: Vec<Counts> = seeds
            .par_chunks(100)
            .map(|seeds| {
                let cases: Vec<Case> =
                    seeds.iter().map(|&seed| random::case(model, 12, seed)).collect();
                check_cases(&cases)
            })
            .collect();
        let counts = sum(counts);
        println!("{}: {counts:?}", model.word());
        let few = histories / 20;
        assert!(counts.iter().all(|count| *count > few), "{}: one-sided", model.word());
    }
}

/// Two copies of 1 are ahead of 2, and only one dequeue can have removed a copy. Leaving out one
/// enqueue of 1 also leaves out the other, after which the first fits again.
#[test]
fn the_blamed_operation_fits_nowhere_in_the_order() {
    let [ok, unknown] = [Ending::Answered, Ending::Unknown];
    let shape = [(0, 0), (0, 1), (1, 2), (1, NEVER_RETURNS), (2, NEVER_RETURNS)];
    let labels = [
        (Word::Add(1), ok),
        (Word::Add(1), ok),
        (Word::Take(2), ok),
        (Word::TakeAny, unknown),
        (Word::Add(2), unknown),
    ];
    let case = &Case::of_shape(queue::KIND, &shape, &labels, 0);
    let history = source(case.text()).history;
    with_setting(&history, case.model, |setting| {
        let own = setting.operations(0);
        Tried { setting, own, case, truth: false }.explain(0, &setting.decide(own));
    });
}

#[test]
#[should_panic(expected = "Frontier on")]
fn a_disagreement_is_noticed() {
    let labels = [Word::Write(1), Word::Read(1)].map(|word| (word, Ending::Answered));
    let case = &Case::of_shape(register::KIND, &[(0, 0), (1, 1)], &labels, 0);
    let history = source(case.text()).history;
    with_setting(&history, case.model, |setting| {
        Tried { setting, own: setting.operations(0), case, truth: false }.search_all();
    });
}

/// Verifies that the symmetry reductions in [`shape`] preserve the verdict, by trying every
/// labelling with several event orders.
#[test]
fn one_history_of_a_class_stands_for_all() {
    let alphabet = Alphabet { values: 2, is_rare: false, is_silent: false };
    let choice = choice(register::KIND, alphabet);
    let all = Choice { renamings: Vec::new(), ..choice };
    let renamings = word::renamings(register::KIND, 2);
    for shape in shape::shapes(3) {
        let mut truths: HashMap<Labels, bool> = HashMap::new();
        let mut cases = Vec::new();
        all.each(&shape, &mut Vec::new(), &mut |labels| {
            let truth = Case::of_shape(all.model, &shape, labels, 0).has_order();
            let again = Case::of_shape(all.model, &shape, labels, seed_of(labels) | 1);
            assert_eq!(again.has_order(), truth, "{}", again.text());
            truths.insert(labels.to_vec(), truth);
            cases.push(labels.to_vec());
        });
        for labels in cases {
            for values in &renamings {
                let renamed = all.renamed(&labels, values);
                let truth = Case::of_shape(all.model, &shape, &renamed, 0).has_order();
                assert_eq!(truth, truths[&labels], "{labels:?} {values:?}");
            }
        }
    }
}

/// A delete with an unknown outcome can hide an open append even if it does not change the state.
#[test]
fn a_delete_may_come_between_two_appends() {
    let labels = [
        (Word::Add(1), Ending::Answered),
        (Word::Add(2), Ending::Answered),
        (Word::Write(0), Ending::Unknown),
        (Word::Read(1), Ending::Answered),
    ];
    let shape = [(0, 0), (0, 0), (0, NEVER_RETURNS), (1, 1)];
    assert_eq!(check_cases(&[Case::of_shape(append::KIND, &shape, &labels, 0)]), [0, 1]);
}
