//! Tries to construct a valid order for a counter with mixed amounts.
//!
//! The problem contains subset sum, so this is a bounded best-first search. It goes through the completions in
//! order. A step either applies the addition that completes next, or places an open observation behind a subset of
//! the open additions that leads to its sum. A step that also needs additions with unknown outcomes (the
//! [`Pool`]) has a cost, so it is tried only after the recent alternatives have failed. On a correct history the
//! search rarely goes back far, and takes about linear time. If it fails, that proves nothing.

use std::rc::Rc;

use hashbrown::HashSet;

use super::open_calls::{Entry, OpenCalls, Slots};
use super::pool::Pool;
use super::timeline::Timeline;
use crate::history::NEVER;
use crate::linear::search::Budget;

/// The cost of using an addition from the pool, in completions of progress, for each call that is typically open.
/// With more concurrency, a wrong step takes longer to show.
const POOL_COST_PER_OPEN_CALL: u32 = 3;

const POOL_COST_MIN: u32 = 16;

/// Alternatives that are this many completions behind the furthest point are forgotten.
const BACKTRACK_MAX: u32 = 512;

/// The search gives up after this many steps without progress.
const STALLED_STEPS_MAX: u32 = 200_000;

/// The search gives up once it has placed this many calls, in all alternatives, for each call of the history.
const PLACED_PER_CALL_MAX: usize = 24;

/// How many subsets of the open additions are considered in one state.
const SUBSETS_MAX: usize = 2048;

const STEPS_PER_CLOCK_CHECK: u32 = 1024;

/// Returns an order to replay. The error is the call whose completion the search could not get past, or `None` if
/// too many calls overlap to try.
pub(super) fn construct(timeline: &Timeline, budget: &Budget) -> Result<Vec<u32>, Option<u32>> {
    let has_amount = |sign: i64| timeline.calls.iter().any(|call| call.amount.signum() == sign);
    let mut search = Search {
        open_calls: OpenCalls::new(timeline).ok_or(None)?,
        pool: Pool::new(timeline),
        pool_cost: POOL_COST_MIN.max(POOL_COST_PER_OPEN_CALL * median_concurrency(timeline)),
        direction: i64::from(has_amount(1)) - i64::from(has_amount(-1)),
        end: timeline.by_completion.len() as u32,
        queue: Queue::default(),
        visited: HashSet::new(),
        trail: vec![(0, 0)],
        open: Vec::new(),
        subsets: Vec::new(),
    };
    let used = vec![0; search.pool.groups()].into();
    let start = State { rank: 0, placed: 0, sum: timeline.initial, used, cost: 0, trail: 0 };
    let last =
        search.run(start, budget).map_err(|rank| Some(timeline.by_completion[rank as usize]))?;
    let steps = std::iter::successors(Some(last), |&step| Some(search.trail[step as usize].0));
    let steps = steps.take_while(|&step| step != 0);
    let mut order: Vec<u32> = steps.map(|step| search.trail[step as usize].1).collect();
    order.reverse();
    Ok(order)
}

/// The median number of other calls that are open when a call completes, not counting those that never complete.
fn median_concurrency(timeline: &Timeline) -> u32 {
    let mut invoked = timeline.calls.iter().filter(|call| call.completed != NEVER).peekable();
    let mut open = 0;
    let at_completion = |&number: &u32| {
        while invoked.next_if(|call| call.invoked < timeline.call(number).completed).is_some() {
            open += 1;
        }
        open -= 1;
        open
    };
    let mut counts: Vec<u32> = timeline.by_completion.iter().map(at_completion).collect();
    let middle = counts.len() / 2;
    if counts.is_empty() { 0 } else { *counts.select_nth_unstable(middle).1 }
}

/// A prefix of an order.
#[derive(Clone)]
struct State {
    /// All calls with a lower rank are placed.
    rank: u32,
    /// The open calls that are placed too.
    placed: Slots,
    sum: i64,
    /// How many additions of each group of the pool are placed.
    used: Rc<[u32]>,
    cost: u32,
    /// The last call of the prefix, as a position in [`Search::trail`].
    trail: u32,
}

#[derive(Clone, Copy)]
enum Step {
    /// Place these additions, then any that are needed from the pool, then the observation in this slot.
    Place { additions: Slots, observation: Option<u8> },
    /// Queue the steps that place an observation without the pool.
    Branch,
    /// Queue the steps that place an observation with additions from the pool.
    BranchWithPool,
}

struct Candidate {
    /// Progress minus cost.
    priority: i64,
    state: State,
    step: Step,
}

/// The steps to try, best last. Of equal steps the newest is the best.
///
/// A new step nearly always belongs at the end of its list, so sorted lists are faster than a heap.
#[derive(Default)]
struct Queue {
    plain: Vec<Candidate>,
    with_pool: Vec<Candidate>,
}

impl Queue {
    fn push(&mut self, state: State, cost: u32, step: Step) {
        let priority = i64::from(state.rank) - i64::from(state.cost) - i64::from(cost);
        let uses_pool = matches!(step, Step::BranchWithPool);
        let list = if uses_pool { &mut self.with_pool } else { &mut self.plain };
        let position = list.iter().rposition(|other| other.priority <= priority);
        list.insert(position.map_or(0, |it| it + 1), Candidate { priority, state, step });
    }

    fn pop(&mut self) -> Option<Candidate> {
        let best = |list: &[Candidate]| list.last().map(|candidate| candidate.priority);
        if best(&self.with_pool) > best(&self.plain) {
            self.with_pool.pop()
        } else {
            self.plain.pop()
        }
    }

    fn forget_before(&mut self, rank: u32) {
        self.plain.retain(|candidate| candidate.state.rank >= rank);
        self.with_pool.retain(|candidate| candidate.state.rank >= rank);
    }
}

struct Search<'a> {
    open_calls: OpenCalls<'a>,
    pool: Pool,
    pool_cost: u32,
    /// 1 if the sum only grows, -1 if it only shrinks, 0 if it can do both.
    direction: i64,
    /// The number of completions.
    end: u32,
    queue: Queue,
    visited: HashSet<(u32, Slots, i64)>,
    /// All prefixes as a tree of (previous position, call). Position 0 is the empty prefix.
    trail: Vec<(u32, u32)>,
    /// The open calls that the current state has not placed, ordered by completion.
    open: Vec<Entry>,
    /// Subsets of the additions in `open`, with their totals.
    subsets: Vec<(Slots, i64)>,
}

impl Search<'_> {
    /// Returns the end of a complete order in the trail, or else the furthest rank reached.
    fn run(&mut self, mut start: State, budget: &Budget) -> Result<u32, u32> {
        if self.advance(&mut start) {
            return Ok(start.trail);
        }
        let (mut furthest, mut stalled, mut pruned_at) = (start.rank, 0, 0);
        let placed_max = (PLACED_PER_CALL_MAX * self.end as usize + (1 << 20)).min(1 << 31);
        self.visit(start);
        while let Some(Candidate { mut state, step, .. }) = self.queue.pop() {
            stalled += 1;
            let is_late = stalled % STEPS_PER_CLOCK_CHECK == 0 && budget.is_over();
            if is_late || stalled > STALLED_STEPS_MAX || self.trail.len() > placed_max {
                break;
            }
            self.load(&state);
            match step {
                Step::Branch => self.branch(&state, false),
                Step::BranchWithPool => self.branch(&state, true),
                Step::Place { additions, observation } => {
                    self.apply(&mut state, additions, observation);
                    if self.advance(&mut state) {
                        return Ok(state.trail);
                    }
                    if state.rank > furthest {
                        (furthest, stalled) = (state.rank, 0);
                    }
                    self.visit(state);
                }
            }
            if furthest > pruned_at + BACKTRACK_MAX {
                self.queue.forget_before(pruned_at);
                self.visited.retain(|&(rank, ..)| rank >= pruned_at);
                pruned_at = furthest;
                if budget.is_over() {
                    break;
                }
            }
        }
        Err(furthest)
    }

    fn load(&mut self, state: &State) {
        self.open.clear();
        let open = self.open_calls.at(state.rank);
        self.open.extend(open.filter(|entry| state.placed & entry.bit() == 0));
    }

    /// Places the open reads of the current sum, which is never a mistake, and moves past the completions of placed
    /// calls. Returns whether the order is complete. If not, the new state is loaded.
    fn advance(&mut self, state: &mut State) -> bool {
        while state.rank < self.end {
            let mut next = 0;
            self.open.clear();
            for entry in self.open_calls.at(state.rank) {
                if entry.rank == state.rank {
                    next = entry.bit();
                }
                if state.placed & entry.bit() != 0 {
                    continue;
                }
                match entry.amount == 0 && entry.sum_before == Some(state.sum) {
                    true => place(&mut self.trail, state, entry),
                    false => self.open.push(*entry),
                }
            }
            if state.placed & next == 0 {
                return false;
            }
            state.placed &= !next;
            state.rank += 1;
        }
        true
    }

    /// Queues the steps from the loaded state, unless it was visited before or is a dead end.
    fn visit(&mut self, state: State) {
        let room = self.next_observation().map(|(_, sum)| self.direction * (sum - state.sum));
        if room.is_some_and(|room| room < 0)
            || !self.visited.insert((state.rank, state.placed, state.sum))
        {
            return;
        }
        if self.open.iter().any(|entry| entry.sum_before.is_some()) {
            if self.pool.groups() > 0 {
                self.queue.push(state.clone(), self.pool_cost, Step::BranchWithPool);
            }
            self.queue.push(state.clone(), 0, Step::Branch);
        }
        let next = self.open[0];
        if next.sum_before.is_none() && room.is_none_or(|room| next.amount.abs() <= room) {
            self.queue.push(state, 0, Step::Place { additions: next.bit(), observation: None });
        }
    }

    /// If the sum moves in one direction, the slot and the sum of the open observation that must come first.
    fn next_observation(&self) -> Option<(u8, i64)> {
        let observations = self.open.iter().filter_map(|entry| Some((entry, entry.sum_before?)));
        let first =
            observations.min_by_key(|(entry, sum)| (self.direction * sum, entry.amount != 0));
        first.filter(|_| self.direction != 0).map(|(entry, sum)| (entry.slot, sum))
    }

    fn branch(&mut self, state: &State, uses_pool: bool) {
        let stock =
            uses_pool.then(|| self.pool.stock(&state.used, self.open_calls.time(state.rank)));
        if stock.as_ref().is_some_and(|stock| stock.is_empty()) {
            return;
        }
        self.list_subsets();
        let only = self.next_observation().map(|(slot, _)| slot);
        // The most promising steps are queued last: early deadlines and few additions.
        for position in (0..self.open.len()).rev() {
            let Entry { slot, sum_before, .. } = self.open[position];
            let Some(sum) = sum_before.filter(|_| only.is_none_or(|only| only == slot)) else {
                continue;
            };
            for subset in (0..self.subsets.len()).rev() {
                let (additions, total) = self.subsets[subset];
                let needed = match (&stock, sum - state.sum - total) {
                    (None, 0) => Some(0),
                    (None, _) | (_, 0) => None,
                    (Some(stock), gap) => {
                        stock.combine(gap).map(|it| it.iter().map(|it| it.1).sum())
                    }
                };
                if let Some(needed) = needed {
                    let step = Step::Place { additions, observation: Some(slot) };
                    // The cost is capped, because many additions may take effect at once when a partition heals.
                    let cost = state.cost.saturating_add(self.pool_cost * u32::min(needed, 2));
                    self.queue.push(State { cost, ..state.clone() }, 0, step);
                }
            }
        }
    }

    /// Lists the subsets of the open plain additions that are worth trying. Of additions with equal amounts, those
    /// that complete first are taken first. The addition that completes next has a step of its own.
    fn list_subsets(&mut self) {
        self.subsets.clear();
        self.subsets.push((0, 0));
        let is_addition = |entry: &Entry| entry.sum_before.is_none();
        for (position, entry) in self.open.iter().enumerate().skip(1).filter(|it| is_addition(it.1))
        {
            let mut earlier = self.open[..position].iter();
            let twin = earlier.rfind(|other| is_addition(other) && other.amount == entry.amount);
            let required = twin.map_or(0, Entry::bit);
            for subset in 0..self.subsets.len().min(SUBSETS_MAX.saturating_sub(self.subsets.len()))
            {
                let (additions, total) = self.subsets[subset];
                if additions & required == required {
                    self.subsets.push((additions | entry.bit(), total + entry.amount));
                }
            }
        }
    }

    fn apply(&mut self, state: &mut State, additions: Slots, observation: Option<u8>) {
        for entry in self.open.iter().filter(|entry| additions & entry.bit() != 0) {
            place(&mut self.trail, state, entry);
        }
        let Some(entry) = self.open.iter().find(|it| Some(it.slot) == observation) else { return };
        let gap = entry.sum_before.map_or(0, |sum| sum - state.sum);
        if gap != 0 {
            let stock = self.pool.stock(&state.used, self.open_calls.time(state.rank));
            let combination =
                stock.combine(gap).expect("the step was queued with this combination");
            let mut used = state.used.to_vec();
            self.pool.take(&combination, &mut used, |call| extend(&mut self.trail, state, call));
            state.used = used.into();
            state.sum += gap;
        }
        place(&mut self.trail, state, entry);
    }
}

fn place(trail: &mut Vec<(u32, u32)>, state: &mut State, entry: &Entry) {
    extend(trail, state, entry.number);
    state.placed |= entry.bit();
    state.sum += entry.amount;
}

fn extend(trail: &mut Vec<(u32, u32)>, state: &mut State, call: u32) {
    trail.push((state.trail, call));
    state.trail = (trail.len() - 1) as u32;
}
