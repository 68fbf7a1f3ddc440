//! Decides an append list, by reducing it to a register if possible and by a search over prefixes
//! otherwise.
//!
//! If every element is appended once, the key becomes a register whose values are prefixes. An
//! append that a read shows at position k is a compare-and-set from the first k−1 elements to the
//! first k. Each prefix is written once, so the zone algorithm decides the key in O(n log n). If
//! lists are deleted, the empty list is written more than once, and the register search decides
//! instead. An append that no read shows cannot be followed by a read of the same list, so it acts
//! as a write of a value that is never read.
//!
//! If elements are repeated, the search uses a machine with few states: the prefixes that reads
//! showed, and [`LOST`] for all other lists. Such a list can never be read, and neither can any
//! extension of it. An element cannot be lost if reads show it in at least as many positions as it
//! was appended, because each of its appends then accounts for one position.

use hashbrown::{HashMap, HashSet};

use super::lists::Lists;
use super::{ListObject, ListOperation};
use crate::history::{Function, History, Outcome};
use crate::linear::context::{CheckContext, Decision};
use crate::linear::machine::{Machine, Problem};
use crate::object::register::calls::{Call, Effect, NIL};
use crate::object::register::decide_calls;
use crate::object::{by_invocation, placed};

const METHOD: &str = "list-order";

pub(super) fn decide(setting: &CheckContext<'_>, operations: &[u32]) -> Decision {
    let history = setting.history;
    if let Ok(lists) = Lists::new(history, operations) {
        let shown = Reads::new(history, operations, &lists);
        match shown.all_appended_once() {
            Ok(true) => {
                let decision = decide_calls(setting, &shown.calls(), METHOD);
                let core = decision.core.map(|core| shown.with_reads(core));
                return Decision { core, ..decision };
            }
            Ok(false) => {}
            Err(reads) => return Decision::violation(METHOD, reads),
        }
    }
    let object = ListObject::new(history, operations);
    setting.search(&PrefixMachine::problem(history, &object.calls(operations)))
}

const EMPTY: u32 = NIL;

/// A prefix tree of the lists that reads returned. Prefixes are numbered in order of appearance.
#[derive(Clone, Debug, Default)]
struct Tree {
    /// Maps a prefix and an element to the prefix extended by that element.
    longer: HashMap<(u32, u32), u32>,
    /// For each element, the pairs of prefixes before and after it.
    positions: HashMap<u32, Vec<(u32, u32)>>,
}

impl Tree {
    /// Adds a list and returns its non-empty prefixes.
    fn add(&mut self, elements: &[u32]) -> Vec<u32> {
        let mut prefix = EMPTY;
        let mut next = |&element: &u32| {
            let (before, new) = (prefix, self.longer.len() as u32 + 1);
            prefix = *self.longer.entry((before, element)).or_insert(new);
            if prefix == new {
                self.positions.entry(element).or_default().push((before, new));
            }
            prefix
        };
        elements.iter().map(&mut next).collect()
    }

    fn positions(&self, element: u32) -> &[(u32, u32)] {
        self.positions.get(&element).map_or(&[], Vec::as_slice)
    }
}

/// The lists that the reads of one key returned.
struct Reads<'a> {
    history: &'a History,
    operations: &'a [u32],
    lists: &'a Lists,
    tree: Tree,
    /// The prefixes of each sequence.
    prefixes: Vec<Vec<u32>>,
}

impl<'a> Reads<'a> {
    fn new(history: &'a History, operations: &'a [u32], lists: &'a Lists) -> Reads<'a> {
        let mut tree = Tree::default();
        let sequences = lists.sequences.iter();
        let prefixes = sequences.map(|sequence| tree.add(&sequence.elements)).collect();
        Reads { history, operations, lists, tree, prefixes }
    }

    /// Whether every element that was read was appended exactly once. Otherwise the reads do not
    /// identify the append. The error lists reads that show an element in more positions than it
    /// was appended.
    fn all_appended_once(&self) -> Result<bool, Vec<u32>> {
        let mut made: HashMap<u32, usize> = HashMap::new();
        for element in self.lists.element_of.values().flatten() {
            *made.entry(*element).or_default() += 1;
        }
        let mut all_once = true;
        for element in self.lists.sequences.iter().flat_map(|sequence| &sequence.elements) {
            let (positions, made) = (self.tree.positions(*element), made.get(element).copied());
            if positions.len() > made.unwrap_or(0) {
                let reads = positions.iter().filter_map(|&(_, prefix)| self.read_of(prefix));
                return Err(by_invocation(reads.collect()));
            }
            all_once &= made == Some(1);
        }
        Ok(all_once)
    }

    /// The prefixes of the list that a read returned.
    fn shown(&self, index: u32) -> &[u32] {
        match self.lists.results.get(&index) {
            Some(shown) if shown.length > 0 => {
                &self.prefixes[shown.sequence as usize][..shown.length as usize]
            }
            _ => &[],
        }
    }

    /// The earliest read to complete whose list has this prefix.
    fn read_of(&self, prefix: u32) -> Option<u32> {
        let shows = |index: &u32| self.shown(*index).contains(&prefix);
        let reads = self.operations.iter().copied().filter(shows);
        reads.min_by_key(|&index| self.history[index].completed)
    }

    /// Register calls that are linearizable exactly if the list operations are.
    fn calls(&self) -> Vec<Call> {
        // Each append that no read shows writes a fresh value.
        let mut unread = self.tree.longer.len() as u32;
        let mut call = |&index: &u32| {
            let operation = &self.history[index];
            let element = self.lists.element_of.get(&index).copied().flatten();
            let position = element.and_then(|element| self.tree.positions(element).first());
            let (effect, a, b) = match (operation.function, operation.outcome, position) {
                (_, Outcome::Fail, _) | (Function::Read, Outcome::Info, _) => return None,
                (Function::Read, ..) => {
                    (Effect::Read, self.shown(index).last().copied().unwrap_or(EMPTY), NIL)
                }
                (Function::Append, _, Some(&(before, after))) => (Effect::Cas, before, after),
                (Function::Write, _, Some(&(EMPTY, after))) => (Effect::Write, after, NIL),
                // An empty append changes nothing, and an empty write is a delete.
                (Function::Append, ..) if element.is_none() => return None,
                _ if element.is_none() => (Effect::Write, EMPTY, NIL),
                (_, Outcome::Info, _) => return None,
                _ => {
                    unread += 1;
                    (Effect::Write, unread, NIL)
                }
            };
            let (invoked, returned) = (operation.invoked, operation.completed);
            Some(Call { invoked, returned, a, b, index, effect })
        };
        self.operations.iter().filter_map(&mut call).collect()
    }

    /// Adds the reads that showed the prefixes of a conflict. The proof needs them.
    fn with_reads(&self, core: Vec<u32>) -> Vec<u32> {
        let prefixes = core.iter().flat_map(|index| {
            let element = self.lists.element_of.get(index).copied().flatten();
            let made = element.and_then(|element| self.tree.positions(element).first());
            [made.map(|position| position.1), self.shown(*index).first().copied()]
        });
        let reads = prefixes.flatten().filter_map(|prefix| self.read_of(prefix));
        by_invocation(core.iter().copied().chain(reads).collect())
    }
}

/// The state for every list that is not a prefix of any read.
const LOST: u32 = u32::MAX - 1;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum PrefixOperation {
    Read(u32),
    Append(Vec<u32>),
    Write(Vec<u32>),
    Impossible,
}

#[derive(Clone, Debug)]
pub(crate) struct PrefixMachine {
    acts: Vec<PrefixOperation>,
    longer: HashMap<(u32, u32), u32>,
    /// The elements that cannot have been lost.
    kept: HashSet<u32>,
}

impl PrefixMachine {
    /// Each call comes with the index of its operation.
    pub(crate) fn problem(
        history: &History,
        calls: &[(u32, ListOperation)],
    ) -> Problem<PrefixMachine> {
        let mut tree = Tree::default();
        let mut made: HashMap<u32, usize> = HashMap::new();
        let mut one_by_one = true;
        let mut count_appended = |elements: &[u32]| {
            one_by_one &= elements.len() <= 1;
            elements.iter().for_each(|element| *made.entry(*element).or_default() += 1);
            elements.to_vec()
        };
        let mut act = |(index, call): &(u32, ListOperation)| {
            let act = match call {
                ListOperation::Read(elements) => {
                    PrefixOperation::Read(tree.add(elements).last().copied().unwrap_or(EMPTY))
                }
                ListOperation::Append(elements) => {
                    PrefixOperation::Append(count_appended(elements))
                }
                ListOperation::Write(elements) => PrefixOperation::Write(count_appended(elements)),
                ListOperation::Impossible => PrefixOperation::Impossible,
            };
            (*index, act)
        };
        let acts: Vec<(u32, PrefixOperation)> = calls.iter().map(&mut act).collect();
        let stays = |(element, made): (u32, usize)| {
            (one_by_one && made <= tree.positions(element).len()).then_some(element)
        };
        let kept = made.into_iter().filter_map(stays).collect();
        let machine = |acts| PrefixMachine { acts, longer: tree.longer, kept };
        Problem::new(placed(history, acts.into_iter()), machine)
    }

    /// The state after appending elements to a prefix, or `None` if that would lose an element that
    /// cannot be lost.
    fn with(&self, prefix: u32, elements: &[u32]) -> Option<u32> {
        elements.iter().try_fold(prefix, |prefix, element| {
            match self.longer.get(&(prefix, *element)) {
                Some(&longer) => Some(longer),
                None => (!self.kept.contains(element)).then_some(LOST),
            }
        })
    }
}

impl Machine for PrefixMachine {
    fn initial(&mut self) -> u32 {
        EMPTY
    }

    fn step(&mut self, state: u32, operation: u32) -> Option<u32> {
        match &self.acts[operation as usize] {
            PrefixOperation::Read(prefix) => (state == *prefix).then_some(state),
            PrefixOperation::Append(elements) => self.with(state, elements),
            PrefixOperation::Write(elements) => self.with(EMPTY, elements),
            PrefixOperation::Impossible => None,
        }
    }

    fn observes(&self, operation: u32) -> bool {
        matches!(
            self.acts[operation as usize],
            PrefixOperation::Read(_) | PrefixOperation::Impossible
        )
    }

    fn overwrites(&self, operation: u32) -> bool {
        match &self.acts[operation as usize] {
            PrefixOperation::Write(elements) => self.with(EMPTY, elements).is_some(),
            PrefixOperation::Read(_) | PrefixOperation::Append(_) | PrefixOperation::Impossible => {
                false
            }
        }
    }

    fn bytes(&self) -> usize {
        self.longer.len() * 20 + self.acts.len() * 40
    }
}
