//! The step of the just-in-time searches: from the configurations before a return to those after
//! it.
//!
//! A configuration summarizes a partial order at one position in the event sequence. It holds the
//! model's state, the status of each open call, and how often each operation of unknown outcome has
//! been used. Three rules keep the number of configurations small:
//!
//! - A read that matches the current state is linearized immediately, because that rules nothing
//!   out.
//! - A blind write that is open during another blind write can be placed just before it, where it
//!   is invisible. We call it *covered*. It may return without further work, or it may still be
//!   linearized visibly until then. A write is therefore made visible only if it returns uncovered,
//!   or if an open call needs its value.
//! - Equal operations of unknown outcome are interchangeable, so only their count matters, and they
//!   are used only on demand. A configuration that used more of them than an otherwise equal one is
//!   dropped.

use hashbrown::{HashMap, HashSet};

use super::budget::{Halt, Meter, table_bytes, table_for, vector_bytes};
use crate::history::NEVER;
use crate::linear::machine::{Machine, Need, Step};

/// The most concurrent calls, not counting those with an unknown outcome. Each takes one bit in a
/// configuration.
pub(super) const SLOTS: usize = 64;

#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    /// A call that will complete is invoked and takes a free slot.
    Invoke { operation: u32, slot: u8 },
    Return {
        operation: u32,
        slot: u8,
        call: u32,
        /// A call that has not returned yet may need the state that this one produces.
        is_seen_later: bool,
    },
    /// A call with an unknown outcome is invoked. From here on, this operation may be used one more
    /// time.
    Offer { operation: u32 },
}

/// Lists invocations and returns in history order. An invocation is encoded as `2 * call` and a
/// return as `2 * call + 1`.
pub(super) fn points(steps: &[Step]) -> Vec<u32> {
    let mut points: Vec<(u32, u32)> = Vec::with_capacity(2 * steps.len());
    for (call, step) in steps.iter().enumerate() {
        points.push((step.invoked, 2 * call as u32));
        if step.returned != NEVER {
            points.push((step.returned, 2 * call as u32 + 1));
        }
    }
    points.sort_unstable();
    points.into_iter().map(|(_, point)| point).collect()
}

/// For a register-like model, the last position at which each state is needed. Returns `None` if
/// any state may be needed at any time.
fn needed_until<M: Machine>(machine: &M, steps: &[Step]) -> Option<HashMap<u32, u32>> {
    let mut until = HashMap::new();
    for step in steps.iter().filter(|_| machine.is_cell()) {
        match machine.needs(step.operation) {
            Need::State(state) => {
                let last = until.entry(state).or_insert(0);
                *last = step.returned.max(*last);
            }
            Need::NotState(_) => return None,
            Need::Nothing | Need::Never => {}
        }
    }
    machine.is_cell().then_some(until)
}

/// Builds the event sequence. Returns `None` if more than [`SLOTS`] calls are open at once.
pub(super) fn events<M: Machine>(machine: &M, steps: &[Step]) -> Option<Vec<Event>> {
    let needed = needed_until(machine, steps);
    let is_needed = |operation, after| {
        let until = |needed: &HashMap<u32, u32>| needed.get(&machine.leaves(operation)?).copied();
        needed.as_ref().is_none_or(|needed| until(needed).is_some_and(|until| until > after))
    };
    let mut free: u64 = u64::MAX;
    let mut slots = vec![0u8; steps.len()];
    let mut all = Vec::with_capacity(2 * steps.len());
    for point in points(steps) {
        let call = point / 2;
        let Step { operation, returned, .. } = steps[call as usize];
        if point % 2 == 1 {
            let slot = slots[call as usize];
            free |= 1 << slot;
            let is_seen_later = is_needed(operation, returned);
            all.push(Event::Return { operation, slot, call, is_seen_later });
        } else if returned == NEVER {
            all.push(Event::Offer { operation });
        } else {
            if free == 0 {
                return None;
            }
            let slot = free.trailing_zeros() as u8;
            free &= !(1 << slot);
            slots[call as usize] = slot;
            all.push(Event::Invoke { operation, slot });
        }
    }
    Some(all)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Config {
    pub(super) state: u32,
    /// The multiset of operations of unknown outcome that have been used, as an id in
    /// [`Multisets`].
    pub(super) spent: u32,
    /// The open calls that have been linearized at a fixed position.
    pub(super) used: u64,
    /// The open calls that may return without further work: covered writes, which may still be
    /// linearized visibly, and reads that have matched.
    pub(super) covered: u64,
}

impl Config {
    #[inline]
    pub(super) fn has_place(&self, slot: u8) -> bool {
        (self.used | self.covered) >> slot & 1 == 1
    }

    #[inline]
    pub(super) fn close(&mut self, slot: u8) {
        self.used &= !(1 << slot);
        self.covered &= !(1 << slot);
    }

    /// Whether this configuration can do everything that `other` can, ignoring the multisets.
    #[inline]
    pub(super) fn covers(&self, other: &Config) -> bool {
        // A covered call dominates both a used and a pending one. Used and pending are
        // incomparable.
        self.state == other.state
            && other.covered & !self.covered == 0
            && (self.used ^ other.used) & !self.covered == 0
            && self.used & self.covered == 0
    }
}

/// Interns the multisets of used operations of unknown outcome. Id 0 is the empty multiset.
#[derive(Debug, Default)]
pub(super) struct Multisets {
    /// Each multiset is a sorted list of (operation, count).
    all: Vec<Box<[(u32, u32)]>>,
    numbers: HashMap<Box<[(u32, u32)]>, u32>,
    with: HashMap<(u32, u32), u32>,
    heap_bytes: usize,
}

impl Multisets {
    pub(super) fn new() -> Self {
        let mut multisets = Multisets::default();
        multisets.number(Box::default());
        multisets
    }

    fn number(&mut self, multiset: Box<[(u32, u32)]>) -> u32 {
        if let Some(&number) = self.numbers.get(&multiset) {
            return number;
        }
        let number = self.all.len() as u32;
        // Each multiset is stored twice, in the list and as a map key. Each allocation has some
        // overhead.
        self.heap_bytes += 2 * (multiset.len() * 8 + 16);
        self.all.push(multiset.clone());
        self.numbers.insert(multiset, number);
        number
    }

    pub(super) fn members(&self, multiset: u32) -> &[(u32, u32)] {
        &self.all[multiset as usize]
    }

    pub(super) fn count(&self, multiset: u32, operation: u32) -> u32 {
        let members = &self.all[multiset as usize];
        members
            .binary_search_by_key(&operation, |member| member.0)
            .map_or(0, |index| members[index].1)
    }

    pub(super) fn with(&mut self, multiset: u32, operation: u32) -> u32 {
        if let Some(&number) = self.with.get(&(multiset, operation)) {
            return number;
        }
        let mut members = self.all[multiset as usize].to_vec();
        match members.binary_search_by_key(&operation, |member| member.0) {
            Ok(index) => members[index].1 += 1,
            Err(index) => members.insert(index, (operation, 1)),
        }
        let number = self.number(members.into_boxed_slice());
        self.with.insert((multiset, operation), number);
        number
    }

    /// Whether `less` is a sub-multiset of `more`.
    pub(super) fn is_within(&self, less: u32, more: u32) -> bool {
        if less == more || less == 0 {
            return true;
        }
        let (less, more) = (&self.all[less as usize], &self.all[more as usize]);
        let mut others = more.iter();
        less.len() <= more.len()
            && less.iter().all(|&(operation, count)| {
                others
                    .by_ref()
                    .find(|other| other.0 >= operation)
                    .is_some_and(|&other| other.0 == operation && other.1 >= count)
            })
    }

    pub(super) fn bytes(&self) -> usize {
        let (numbers, with) = (&self.numbers, &self.with);
        self.heap_bytes
            + vector_bytes(&self.all)
            + table_bytes(numbers.allocation_size(), numbers.len(), numbers.capacity())
            + table_bytes(with.allocation_size(), with.len(), with.capacity())
    }
}

/// The calls that are open at a position in the event sequence. All configurations at that position
/// share it.
#[derive(Debug)]
pub(super) struct Open {
    operations: [u32; SLOTS],
    slots: u64,
    overwriting: u64,
    observing: u64,
    /// For each operation, how many calls with an unknown outcome have been invoked. Sorted by
    /// operation.
    offers: Vec<(u32, u32)>,
}

impl Default for Open {
    fn default() -> Self {
        let operations = [0; SLOTS];
        Open { operations, slots: 0, overwriting: 0, observing: 0, offers: Vec::new() }
    }
}

impl Open {
    pub(super) fn forward<M: Machine>(&mut self, machine: &M, event: Event) {
        match event {
            Event::Invoke { operation, slot } => self.begin(machine, operation, slot),
            Event::Return { slot, .. } => self.end(slot),
            Event::Offer { operation } => self.offer(operation, 1),
        }
    }

    pub(super) fn back<M: Machine>(&mut self, machine: &M, event: Event) {
        match event {
            Event::Invoke { slot, .. } => self.end(slot),
            Event::Return { operation, slot, .. } => self.begin(machine, operation, slot),
            Event::Offer { operation } => self.offer(operation, -1),
        }
    }

    fn offer(&mut self, operation: u32, more: i32) {
        let index = self.offers.binary_search_by_key(&operation, |offer| offer.0);
        let index = index.unwrap_or_else(|index| {
            self.offers.insert(index, (operation, 0));
            index
        });
        self.offers[index].1 = self.offers[index].1.saturating_add_signed(more);
    }

    fn begin<M: Machine>(&mut self, machine: &M, operation: u32, slot: u8) {
        self.operations[usize::from(slot)] = operation;
        self.slots |= 1 << slot;
        self.overwriting |= u64::from(machine.overwrites(operation)) << slot;
        self.observing |= u64::from(machine.observes(operation)) << slot;
    }

    fn end(&mut self, slot: u8) {
        let rest = !(1 << slot);
        self.slots &= rest;
        self.overwriting &= rest;
        self.observing &= rest;
    }
}

pub(super) fn slots(mut mask: u64) -> impl Iterator<Item = u8> {
    std::iter::from_fn(move || {
        let slot = mask.trailing_zeros() as u8;
        mask &= mask.wrapping_sub(1);
        (slot < 64).then_some(slot)
    })
}

/// Computes successor configurations, reusing its buffers between steps.
#[derive(Debug)]
pub(super) struct Walker<M> {
    pub(super) machine: M,
    pub(super) open: Open,
    pub(super) multisets: Multisets,
    seen: HashSet<Config>,
    queue: Vec<Config>,
    /// For a register-like model, the states that an open call needs, directly or through a cas
    /// with an unknown outcome.
    wanted: Vec<u32>,
}

impl<M: Machine> Walker<M> {
    pub(super) fn new(machine: M) -> Self {
        Walker {
            machine,
            open: Open::default(),
            multisets: Multisets::new(),
            seen: HashSet::new(),
            queue: Vec::new(),
            wanted: Vec::new(),
        }
    }

    pub(super) fn start(&mut self) -> Config {
        Config { state: self.machine.initial(), spent: 0, used: 0, covered: 0 }
    }

    pub(super) fn bytes(&self) -> usize {
        self.machine.bytes()
            + self.multisets.bytes()
            + self.seen.allocation_size()
            + self.queue.capacity() * size_of::<Config>()
    }

    /// An upper bound on the configurations that one expansion adds.
    #[inline]
    fn more(&self) -> usize {
        self.open.slots.count_ones() as usize + self.open.offers.len() + 1
    }

    /// Reserves room for `more` configurations, and reports the peak memory to the meter before
    /// anything grows. `others` is the memory that the search holds outside the walker.
    #[inline]
    fn make_room(
        &mut self,
        results: &mut Vec<Config>,
        more: usize,
        others: usize,
        meter: &mut Meter<'_>,
    ) -> Result<(), Halt> {
        let has_room = |vector: &Vec<Config>| vector.capacity() - vector.len() >= more;
        let (seen, queue) = (&mut self.seen, &mut self.queue);
        if has_room(queue) && has_room(results) && seen.capacity() - seen.len() >= more {
            return Ok(());
        }
        let entries = queue.capacity().max(more) + results.capacity().max(more);
        let growth = table_for::<Config>(seen.len() + more) + 2 * entries * size_of::<Config>();
        meter.hold(self.held(results, others) + growth)?;
        self.seen.reserve(more);
        self.queue.reserve(more);
        results.reserve(more);
        Ok(())
    }

    /// The search's total memory, rounded up so that the shared account rarely changes.
    fn held(&self, results: &Vec<Config>, others: usize) -> usize {
        let held = self.bytes() + results.capacity() * size_of::<Config>() + others;
        held.next_multiple_of(4096)
    }

    /// Advances the configurations over an event that needs no choice, which is any event but a
    /// return.
    #[inline]
    pub(super) fn pass(&mut self, configs: &mut [Config], event: Event) {
        self.open.forward(&self.machine, event);
        // A read that matches the current state is linearized immediately.
        if let Event::Invoke { operation, slot } = event
            && self.open.observing >> slot & 1 == 1
        {
            for config in configs {
                let holds = self.machine.step(config.state, operation).is_some();
                config.covered |= u64::from(holds) << slot;
            }
        }
    }

    /// Whether the configuration has no choice to make when the call in `slot` returns. That is the
    /// case if the call is already linearized and nothing could observe it being linearized again.
    #[inline]
    pub(super) fn passes(&self, config: &Config, slot: u8, is_seen_later: bool) -> bool {
        let may_show = is_seen_later && (self.open.overwriting & config.covered) >> slot & 1 == 1;
        config.has_place(slot) && !may_show
    }

    /// Appends to `results` every useful successor of `from` when the call in `slot` returns. The
    /// call must still be in `open`, and it is closed in the results. `others` is the memory that
    /// the search holds outside the walker and the results.
    pub(super) fn successors(
        &mut self,
        from: &[Config],
        (slot, is_seen_later): (u8, bool),
        results: &mut Vec<Config>,
        others: usize,
        meter: &mut Meter<'_>,
    ) -> Result<(), Halt> {
        self.seen.clear();
        self.queue.clear();
        for &config in from {
            meter.work(1)?;
            self.make_room(results, 1, others, meter)?;
            if config.has_place(slot) {
                let mut closed = config;
                closed.close(slot);
                results.push(closed);
            }
            if !self.passes(&config, slot, is_seen_later) && self.seen.insert(config) {
                self.queue.push(config);
            }
        }
        let more = self.more();
        let mut next = 0;
        while let Some(&config) = self.queue.get(next) {
            next += 1;
            meter.step()?;
            self.make_room(results, more, others, meter)?;
            meter.hold(self.held(results, others))?;
            self.branch(config, (slot, is_seen_later), results);
        }
        Ok(())
    }

    /// Expands a configuration by each useful next call. A successor in which the returning call is
    /// linearized goes to `results`, and the others are queued.
    fn branch(
        &mut self,
        config: Config,
        (target, is_seen_later): (u8, bool),
        results: &mut Vec<Config>,
    ) {
        let any = self.find_wanted(config);
        let pending = self.open.slots & !config.used & !self.open.observing;
        for slot in slots(pending) {
            let operation = self.open.operations[usize::from(slot)];
            let overwrites = self.open.overwriting >> slot & 1 == 1;
            // Only blind writes can be covered and still be linearized later.
            if !overwrites && config.covered >> slot & 1 == 1 {
                continue;
            }
            let Some(state) = self.machine.step(config.state, operation) else { continue };
            // An uncovered returning call must be linearized now. For a covered one, this is the
            // last chance to become visible to later calls.
            let is_last_chance = slot == target && (is_seen_later || !config.has_place(target));
            if overwrites && !is_last_chance && !self.is_useful(config, state, slot, any) {
                continue;
            }
            let mut after = Config { state, used: config.used | 1 << slot, ..config };
            after.covered &= !(1 << slot);
            self.settle(&mut after, overwrites);
            self.reach(&config, after, target, results);
        }
        self.branch_offers(config, target, any, results);
    }

    fn branch_offers(&mut self, config: Config, target: u8, any: bool, results: &mut Vec<Config>) {
        for index in 0..self.open.offers.len() {
            let (operation, offered) = self.open.offers[index];
            if !any {
                match self.machine.leaves(operation) {
                    Some(state) if self.wanted.contains(&state) => {}
                    _ => continue,
                }
            }
            let Some(state) = self.machine.step(config.state, operation) else { continue };
            if self.multisets.count(config.spent, operation) >= offered {
                continue;
            }
            let overwrites = self.machine.overwrites(operation);
            // A write that does not change the state is still useful if it covers open blind
            // writes.
            let hides = overwrites && self.open.overwriting & !config.used & !config.covered != 0;
            if state == config.state && !hides {
                continue;
            }
            if overwrites && !self.is_useful(config, state, u8::MAX, any) {
                continue;
            }
            let spent = self.multisets.with(config.spent, operation);
            let mut after = Config { state, spent, ..config };
            self.settle(&mut after, overwrites);
            self.reach(&config, after, target, results);
        }
    }

    /// For a register-like model, collects the states that would let an open call proceed. Returns
    /// true if any state might.
    fn find_wanted(&mut self, config: Config) -> bool {
        self.wanted.clear();
        if !self.machine.is_cell() {
            return true;
        }
        let waiting = self.open.slots & !self.open.overwriting & !config.used & !config.covered;
        for slot in slots(waiting) {
            match self.machine.needs(self.open.operations[usize::from(slot)]) {
                Need::State(state) => self.wanted.push(state),
                Need::NotState(_) => return true,
                Need::Nothing | Need::Never => {}
            }
        }
        // If a cas with an unknown outcome produces a wanted state, its expected state is wanted
        // too.
        let mut next = 0;
        while let Some(&state) = self.wanted.get(next) {
            next += 1;
            for &(operation, _) in &self.open.offers {
                if self.machine.leaves(operation) == Some(state)
                    && let Need::State(needed) = self.machine.needs(operation)
                    && !self.wanted.contains(&needed)
                {
                    self.wanted.push(needed);
                }
            }
        }
        false
    }

    /// Whether any call could observe this blind write before it is overwritten.
    fn is_useful(&mut self, config: Config, state: u32, slot: u8, any: bool) -> bool {
        if !any {
            return self.wanted.contains(&state);
        }
        let own = if slot == u8::MAX { 0 } else { 1 << slot };
        let waiting =
            self.open.slots & !self.open.overwriting & !config.used & !config.covered & !own;
        for slot in slots(waiting) {
            let operation = self.open.operations[usize::from(slot)];
            if self.machine.step(state, operation).is_some() {
                return true;
            }
        }
        for index in 0..self.open.offers.len() {
            let operation = self.open.offers[index].0;
            if !self.machine.overwrites(operation) && self.machine.step(state, operation).is_some()
            {
                return true;
            }
        }
        false
    }

    /// Updates a configuration after a state change. A blind write covers the other open blind
    /// writes, and reads that now match are linearized.
    fn settle(&mut self, config: &mut Config, overwrote: bool) {
        if overwrote {
            config.covered |= self.open.overwriting & !config.used;
        }
        for slot in slots(self.open.observing & !config.covered) {
            let operation = self.open.operations[usize::from(slot)];
            if self.machine.step(config.state, operation).is_some() {
                config.covered |= 1 << slot;
            }
        }
    }

    fn reach(&mut self, before: &Config, config: Config, target: u8, results: &mut Vec<Config>) {
        if !self.seen.insert(config) {
            return;
        }
        if config.has_place(target) && !before.has_place(target) || config.used >> target & 1 == 1 {
            let mut closed = config;
            closed.close(target);
            results.push(closed);
        }
        let is_covered_write =
            self.open.overwriting >> target & 1 == 1 && config.used >> target & 1 == 0;
        if is_covered_write || !config.has_place(target) {
            // A covered write may still become visible later.
            self.queue.push(config);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn multisets_are_compared_member_by_member() {
        let mut sets = Multisets::new();
        let a = sets.with(0, 5);
        let aa = sets.with(a, 5);
        let ab = sets.with(a, 3);
        assert!(sets.is_within(0, a));
        assert!(sets.is_within(a, aa));
        assert!(sets.is_within(a, ab));
        assert!(!sets.is_within(aa, ab));
        assert!(!sets.is_within(ab, aa));
        assert_eq!(sets.with(a, 3), ab);
        assert_eq!(sets.count(aa, 5), 2);
    }

    #[test]
    fn covered_is_better_than_used_and_than_open() {
        let config = |used, covered| Config { state: 1, spent: 0, used, covered };
        assert!(config(0, 1).covers(&config(1, 0)));
        assert!(config(0, 1).covers(&config(0, 0)));
        assert!(!config(1, 0).covers(&config(0, 0)));
        assert!(!config(0, 0).covers(&config(1, 0)));
        assert!(!config(1, 0).covers(&config(0, 1)));
        assert!(config(2, 1).covers(&config(3, 0)));
        assert!(!config(0, 1).covers(&Config { state: 2, ..config(0, 1) }));
    }
}
