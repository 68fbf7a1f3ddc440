//! Conflict-driven clause learning over choices (Marques-Silva and Sakallah, 1999), with two
//! watched literals in each clause (Moskewicz et al., 2001).
//!
//! A pair of spans becomes a variable when the search first looks at it. A literal is the index of
//! a choice, and the opposite choice differs in the lowest bit. Every clause remembers where it
//! came from, so a refutation leads back to the cycles that it rests on.
//!
//! A history has many small, unrelated conflicts. Backtracking is therefore chronological (Nadel and
//! Ryvchin, 2018): it keeps all decisions before the latest one in the conflict, and everything that
//! they imply. Each conflict adds a literal to a level and changes only higher levels, so the search
//! ends.

use hashbrown::HashMap;

use super::polygraph::Choice;
use crate::linear::search::vector_bytes;
use crate::txn::input::NONE;

enum Origin {
    /// The nodes of a cycle that the opposites of the literals close.
    Cycle(Vec<u32>),
    /// The clauses that it was derived from.
    Resolution(Vec<u32>),
}

struct Clause {
    /// At least one of them is true. In a derived clause, the first two are watched.
    literals: Vec<u32>,
    origin: Origin,
}

#[derive(Clone, Copy)]
struct Variable {
    /// The literal that is true, or [`NONE`].
    value: u32,
    /// The number of the latest decision that the value depends on, or 0.
    level: u32,
    /// The clause that implied the value. [`NONE`] for a decision.
    reason: u32,
    is_marked: bool,
    /// Its latest value. A decision repeats it.
    saved: u32,
    /// Its index in the trail when [`Clauses::next`] returned it, or [`NONE`].
    index: u32,
}

impl Variable {
    fn new(value: u32, level: u32, reason: u32) -> Variable {
        Variable { value, level, reason, is_marked: false, saved: value, index: NONE }
    }
}

#[derive(Default)]
pub(super) struct Clauses {
    /// The first literal of each pair of spans.
    literals: HashMap<(u32, u32), u32>,
    choices: Vec<Choice>,
    variables: Vec<Variable>,
    clauses: Vec<Clause>,
    /// The clauses that watch each literal.
    watchers: Vec<Vec<u32>>,
    /// The true literals, in order.
    trail: Vec<u32>,
    /// The number of decisions so far, with those that were taken back.
    decisions: u32,
    /// The number of literals of the trail that [`Clauses::next`] has returned.
    returned: usize,
    /// The total length of the lists in all clauses.
    numbers: usize,
    /// The number of clauses and literals that were visited so far.
    pub(super) work: u64,
}

impl Clauses {
    pub(super) fn bytes(&self) -> usize {
        /// Two allocations, and two entries in `watchers`.
        const CLAUSE_OVERHEAD: usize = 64;
        // While the table grows, it also has an allocation of twice its size.
        3 * self.literals.allocation_size()
            + vector_bytes(&self.choices)
            + vector_bytes(&self.variables)
            + vector_bytes(&self.clauses)
            + vector_bytes(&self.watchers)
            + vector_bytes(&self.trail)
            + self.clauses.len() * CLAUSE_OVERHEAD
            + self.numbers * size_of::<u32>()
    }

    pub(super) fn choice(&self, literal: u32) -> Choice {
        self.choices[literal as usize]
    }

    fn variable(&self, literal: u32) -> &Variable {
        &self.variables[literal as usize / 2]
    }

    fn is_true(&self, literal: u32) -> bool {
        self.variable(literal).value == literal
    }

    /// Decides between a choice and its opposite, neither of which is true yet.
    pub(super) fn decide(&mut self, choice: Choice) {
        let pair = (choice.earlier.min(choice.later), choice.earlier.max(choice.later));
        let new = self.choices.len() as u32;
        let literal = *self.literals.entry(pair).or_insert(new);
        if literal == new {
            self.choices.extend([choice, choice.reversed()]);
            self.watchers.extend([Vec::new(), Vec::new()]);
            self.variables.push(Variable { value: NONE, ..Variable::new(new, 0, NONE) });
        }
        let Variable { value, saved, .. } = *self.variable(literal);
        assert_eq!(value, NONE, "the edges of a true literal are in order");
        self.decisions += 1;
        self.assign(saved, self.decisions, NONE);
    }

    fn imply(&mut self, literal: u32, reason: u32) {
        self.assign(literal, self.level_of(reason), reason);
    }

    fn assign(&mut self, literal: u32, level: u32, reason: u32) {
        self.variables[literal as usize / 2] = Variable::new(literal, level, reason);
        self.trail.push(literal);
    }

    /// The next literal that has become true.
    pub(super) fn next(&mut self) -> Option<u32> {
        let literal = *self.trail.get(self.returned)?;
        self.variables[literal as usize / 2].index = self.returned as u32;
        self.returned += 1;
        Some(literal)
    }

    /// Assigns the literals that a true literal implies. Returns a clause that is false, if any.
    pub(super) fn propagate(&mut self, literal: u32) -> Option<u32> {
        let (opposite, mut conflict) = (literal ^ 1, None);
        let mut watchers = std::mem::take(&mut self.watchers[opposite as usize]);
        self.work += watchers.len() as u64;
        watchers.retain(|&clause| {
            let literals = &mut self.clauses[clause as usize].literals;
            let is_true = |literal: u32| self.variables[literal as usize / 2].value == literal;
            if literals[0] == opposite {
                literals.swap(0, 1);
            }
            let other = literals[0];
            if conflict.is_some() || is_true(other) {
                return true;
            }
            if let Some(open) = (2..literals.len()).find(|&at| !is_true(literals[at] ^ 1)) {
                literals.swap(1, open);
                self.watchers[literals[1] as usize].push(clause);
                return false;
            }
            match is_true(other ^ 1) {
                true => conflict = Some(clause),
                false => self.imply(other, clause),
            }
            true
        });
        self.watchers[opposite as usize] = watchers;
        conflict
    }

    /// Records that some true literals close a cycle. Returns the clause that forbids them.
    pub(super) fn forbid(&mut self, mut literals: Vec<u32>, cycle: Vec<u32>) -> u32 {
        literals.iter_mut().for_each(|literal| *literal ^= 1);
        self.store(literals, Origin::Cycle(cycle))
    }

    fn store(&mut self, literals: Vec<u32>, origin: Origin) -> u32 {
        let (Origin::Cycle(numbers) | Origin::Resolution(numbers)) = &origin;
        self.numbers += literals.capacity() + numbers.capacity();
        self.clauses.push(Clause { literals, origin });
        self.clauses.len() as u32 - 1
    }

    /// Learns from a false clause, and takes back a decision so that the new clause implies a
    /// literal. Returns false if the conflict depends on no decision.
    pub(super) fn learn(&mut self, conflict: u32) -> bool {
        let level = self.level_of(conflict);
        if level == 0 {
            return false;
        }
        let (mut literals, premises) = self.resolve(conflict, level);
        literals.sort_by_key(|&literal| std::cmp::Reverse(self.variable(literal).level));
        let (implied, mut clause) = (literals[0], conflict);
        self.take_back(level);
        let is_watched = matches!(self.clauses[conflict as usize].origin, Origin::Resolution(_));
        if premises.len() > 1 || !is_watched {
            clause = self.clauses.len() as u32;
            if let [first, second, ..] = literals[..] {
                self.watchers[first as usize].push(clause);
                self.watchers[second as usize].push(clause);
            }
            self.store(literals, Origin::Resolution(premises));
        }
        self.imply(implied, clause);
        true
    }

    /// The highest level among the false literals of a clause.
    fn level_of(&self, clause: u32) -> u32 {
        let literals = self.clauses[clause as usize].literals.iter();
        let levels =
            literals.filter(|&&it| self.is_true(it ^ 1)).map(|&it| self.variable(it).level);
        levels.max().unwrap_or(0)
    }

    /// Unassigns the literals of this level and all higher ones.
    fn take_back(&mut self, level: u32) {
        let is_decision =
            |&it: &u32| self.variable(it).level == level && self.variable(it).reason == NONE;
        let start = self.trail.iter().rposition(is_decision).expect("a level has a decision");
        self.returned = start;
        self.work += (self.trail.len() - start) as u64;
        for literal in self.trail.split_off(start) {
            match self.variable(literal).level < level {
                true => self.trail.push(literal),
                false => self.variables[literal as usize / 2].value = NONE,
            }
        }
    }

    /// Whether [`Clauses::next`] has returned a literal, and will not return it again.
    pub(super) fn is_returned(&self, literal: u32) -> bool {
        self.is_true(literal) && (self.variable(literal).index as usize) < self.returned
    }

    /// Resolves a false clause with the reasons of its literals, until only one has this level (the
    /// first unique implication point). Returns the literals and the clauses used.
    fn resolve(&mut self, conflict: u32, level: u32) -> (Vec<u32>, Vec<u32>) {
        let (mut literals, mut premises) = (Vec::new(), vec![conflict]);
        let (mut open, mut at, mut pivot) = (0, self.trail.len(), NONE);
        loop {
            for &literal in &self.clauses[premises[premises.len() - 1] as usize].literals {
                let variable = &mut self.variables[literal as usize / 2];
                if literal == pivot || variable.is_marked || variable.level == 0 {
                    continue;
                }
                variable.is_marked = true;
                match variable.level == level {
                    true => open += 1,
                    false => literals.push(literal),
                }
            }
            let is_open =
                |&it: &u32| self.variable(it).is_marked && self.variable(it).level == level;
            at = self.trail[..at].iter().rposition(is_open).expect("a literal is open");
            pivot = self.trail[at];
            self.variables[pivot as usize / 2].is_marked = false;
            open -= 1;
            if open == 0 {
                break;
            }
            premises.push(self.variable(pivot).reason);
        }
        literals.iter().for_each(|&literal| self.variables[literal as usize / 2].is_marked = false);
        literals.push(pivot ^ 1);
        (literals, premises)
    }

    /// The cycles that make a clause false without any decision.
    pub(super) fn into_cycles(self, conflict: u32) -> Vec<Vec<u32>> {
        let mut clauses: Vec<Option<Clause>> = self.clauses.into_iter().map(Some).collect();
        let (mut cycles, mut needed) = (Vec::new(), vec![conflict]);
        while let Some(clause) = needed.pop() {
            let Some(Clause { literals, origin }) = clauses[clause as usize].take() else {
                continue;
            };
            for literal in literals {
                let variable = self.variables[literal as usize / 2];
                let is_fixed = variable.value == literal ^ 1 && variable.level == 0;
                needed.extend(is_fixed.then_some(variable.reason));
            }
            match origin {
                Origin::Cycle(nodes) => cycles.push(nodes),
                Origin::Resolution(premises) => needed.extend(premises),
            }
        }
        cycles
    }
}
