//! Just-in-time linearization: calls are linearized only when some call returns.
//!
//! In breadth-first mode, all configurations advance from event to event together. The set after
//! each return, the frontier, is complete, so the first empty frontier marks the earliest point at
//! which a violation is certain. Dropping dominated configurations (see [`Config::covers`]) keeps
//! it small. This mode is fastest on violations and on histories with many distinct operations of
//! unknown outcome. It stores only one frontier, however long the history is.
//!
//! In depth-first mode, one configuration is followed to the end before the next is tried, and dead
//! ends are remembered. This mode is fastest if a valid order exists and the frontier is wide, as
//! with many clients and few values.
//!
//! The algorithm is from Lowe, "Testing for linearizability", 2017. The dominance rules are our own
//! and are explained in [`super::walk`].

use super::budget::{Halt, Meter, Search};
use super::fingerprint::{Fingerprints, constant};
use super::walk::{Config, Event, Multisets, Walker};
use crate::linear::machine::Machine;

/// Up to this many configurations with the same state are compared pairwise.
const PAIRS_MAX: usize = 48;

pub(super) struct JustInTime<'a, M> {
    walker: Walker<M>,
    events: &'a [Event],
    at: usize,
    /// The configurations at event `at`: the whole frontier, or the single one being followed.
    configs: Vec<Config>,
    next: Vec<Config>,
    is_depth_first: bool,
    /// In depth-first mode, the untried alternatives after each return. The most promising is last.
    stack: Vec<(usize, Vec<Config>)>,
    stacked_bytes: usize,
    visited: Fingerprints,
    farthest: usize,
}

impl<'a, M: Machine> JustInTime<'a, M> {
    pub(super) fn new(machine: M, events: &'a [Event], is_depth_first: bool) -> Self {
        let mut walker = Walker::new(machine);
        let configs = vec![walker.start()];
        JustInTime {
            walker,
            events,
            at: 0,
            configs,
            next: Vec::new(),
            is_depth_first,
            stack: Vec::new(),
            stacked_bytes: 0,
            visited: Fingerprints::default(),
            farthest: 0,
        }
    }

    /// Processes the next event. Returns false if no configuration is left.
    #[inline]
    pub(super) fn advance(&mut self, event: Event, meter: &mut Meter<'_>) -> Result<bool, Halt> {
        meter.step()?;
        meter.work(self.configs.len() - 1)?;
        if let Event::Return { slot, is_seen_later, .. } = event {
            self.farthest = self.farthest.max(self.at);
            self.close((slot, is_seen_later), meter)?;
            self.walker.open.forward(&self.walker.machine, event);
        } else {
            self.walker.pass(&mut self.configs, event);
        }
        self.at += 1;
        Ok(!self.configs.is_empty() || self.go_back())
    }

    /// In breadth-first mode, all current configurations, and the multisets that they refer to.
    pub(super) fn frontier(&self) -> (&[Config], &Multisets) {
        (&self.configs, &self.walker.multisets)
    }

    pub(super) fn into_machine(self) -> M {
        self.walker.machine
    }

    /// Processes the return of a call. If the meter interrupts this, it restarts from the beginning
    /// on the next round.
    fn close(
        &mut self,
        (slot, is_seen_later): (u8, bool),
        meter: &mut Meter<'_>,
    ) -> Result<(), Halt> {
        let walker = &mut self.walker;
        if self.configs.iter().all(|config| walker.passes(config, slot, is_seen_later)) {
            // This is by far the most common case. It can only produce duplicates, never new
            // configurations.
            self.configs.iter_mut().for_each(|config| config.close(slot));
            return self.prune(meter);
        }
        self.next.clear();
        let others = self.visited.bytes() + self.stacked_bytes + bytes(&self.configs);
        walker.successors(&self.configs, (slot, is_seen_later), &mut self.next, others, meter)?;
        if !self.is_depth_first {
            std::mem::swap(&mut self.configs, &mut self.next);
            return self.prune(meter);
        }
        // Account for the new fingerprints and the list of alternatives before allocating them.
        let visited = self.visited.bytes_with(self.next.len());
        let stacked = self.stacked_bytes + 2 * bytes(&self.next);
        meter.hold(visited + stacked + self.walker.bytes())?;
        let (at, visited) = (self.at + 1, &mut self.visited);
        // The first successor found linearizes the fewest extra calls, so try it first. Successors
        // are popped from the end, hence the reversal. A duplicate keeps its later turn; the
        // opposite choice visited four times as many configurations.
        self.next.reverse();
        self.next.retain(|way| visited.insert(fingerprint(at, way)));
        self.configs.clear();
        self.configs.extend(self.next.pop());
        if !self.next.is_empty() {
            // Copy into an exactly sized vector, because many of these lists are alive at once.
            let ways = self.next.as_slice().to_vec();
            self.stacked_bytes += bytes(&ways);
            self.stack.push((at, ways));
        }
        Ok(())
    }

    /// Backtracks to the most recent untried configuration. Returns false if there is none.
    fn go_back(&mut self) -> bool {
        let Some((at, ways)) = self.stack.last_mut() else { return false };
        let at = *at;
        self.configs.extend(ways.pop());
        if ways.is_empty() {
            self.stacked_bytes -= bytes(ways);
            self.stack.pop();
        }
        while self.at > at {
            self.at -= 1;
            self.walker.open.back(&self.walker.machine, self.events[self.at]);
        }
        true
    }

    /// Drops configurations that another one dominates. Apart from sorting this takes linear time,
    /// because only small groups are compared pairwise. It stops midway only if the deadline has
    /// passed.
    fn prune(&mut self, meter: &mut Meter<'_>) -> Result<(), Halt> {
        let multisets = &self.walker.multisets;
        let configs = &mut self.configs;
        if configs.len() < 2 {
            return Ok(());
        }
        let group = |config: &Config| (config.state, config.used, config.covered, config.spent);
        configs.sort_unstable_by_key(group);
        configs.dedup();
        let mut kept = 0;
        let (mut start, mut state_end) = (0, 0);
        while start < configs.len() {
            let first = configs[start];
            if start >= state_end {
                let same_state = |config: &&Config| config.state == first.state;
                state_end = start + configs[start..].iter().take_while(same_state).count();
            }
            let length = state_end - start;
            let exact = |config: &Config| {
                (config.state, config.used, config.covered)
                    == (first.state, first.used, first.covered)
            };
            let length = match length {
                0..=PAIRS_MAX => length,
                // Too many to compare all pairs. Compare only those that differ in the multiset
                // alone.
                _ => configs[start..].iter().take_while(|c| exact(c)).count(),
            };
            let end = start + length;
            let from = kept;
            for index in start..end {
                meter.work(length.min(4 * PAIRS_MAX) / 16)?;
                let config = configs[index];
                let better = |other: &Config| {
                    other.covers(&config) && multisets.is_within(other.spent, config.spent)
                };
                let later = &configs[index + 1..end];
                let is_covered = length <= 4 * PAIRS_MAX
                    && (configs[from..kept].iter().any(better) || later.iter().any(better));
                if !is_covered {
                    configs[kept] = config;
                    kept += 1;
                }
            }
            start = end;
        }
        configs.truncate(kept);
        Ok(())
    }
}

impl<M: Machine> Search for JustInTime<'_, M> {
    fn run(&mut self, meter: &mut Meter<'_>) -> Result<bool, Halt> {
        while let Some(&event) = self.events.get(self.at) {
            if !self.advance(event, meter)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The first call whose return no configuration got past.
    fn failed(&self) -> Option<u32> {
        match self.events.get(self.farthest)? {
            Event::Return { call, .. } => Some(*call),
            _ => None,
        }
    }

    fn reached(&self) -> usize {
        let passed = &self.events[..self.farthest];
        passed.iter().filter(|event| matches!(event, Event::Return { .. })).count()
    }
}

fn bytes(configs: &Vec<Config>) -> usize {
    configs.capacity() * size_of::<Config>() + size_of::<(usize, Vec<Config>)>()
}

fn fingerprint(at: usize, config: &Config) -> u128 {
    let numbers = u64::from(config.state) << 32 | u64::from(config.spent);
    constant(3, numbers)
        ^ constant(4, config.used).rotate_left(1)
        ^ constant(5, config.covered).rotate_left(2)
        ^ constant(6, at as u64).rotate_left(3)
}
