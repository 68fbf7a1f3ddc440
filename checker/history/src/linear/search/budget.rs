//! Time and memory limits for the searches, checked in their innermost loops.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use super::headroom;

/// The most steps between two clock reads. Reading the clock costs about one cheap step, so at this
/// interval it is free.
const STEPS_PER_CLOCK_READ: u32 = 256;

/// If more time than this passes between two clock reads, steps are expensive, as with large states,
/// and the clock is read after every step until they become cheap again.
const SLOW_INTERVAL: Duration = Duration::from_millis(5);

/// Searches may hold this much before the operating system's limits are looked up. Almost all
/// searches stay below it and never pay for the look-up.
const UNCHECKED_BYTES: u64 = 1 << 20;

/// The time, memory and steps that searches may use. Clones share one memory account.
#[derive(Clone, Debug)]
pub(crate) struct Budget {
    pub(crate) deadline: Instant,
    memory_bytes: u64,
    /// The step limit of each search. The quick pass over all keys uses it.
    pub(super) steps_max: u64,
    used_bytes: Arc<AtomicU64>,
    /// How much the operating system lets the searches use. It is looked up on first need.
    system_bytes: Arc<OnceLock<u64>>,
    /// A fake clock for tests, which counts how often it is read.
    #[cfg(test)]
    looks: Option<Arc<CountingClock>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Halt {
    /// The search has used the steps of this round and can be resumed.
    Round,
    Time,
    /// The configured memory limit is reached.
    Memory,
    /// The process is close to its rlimit, its cgroup's limit or the machine's free memory.
    SystemMemory,
}

impl Budget {
    pub(crate) fn new(deadline: Instant, memory_bytes: u64) -> Budget {
        Budget {
            deadline,
            memory_bytes,
            steps_max: u64::MAX,
            used_bytes: Arc::default(),
            system_bytes: Arc::default(),
            #[cfg(test)]
            looks: None,
        }
    }

    /// Returns a budget that expires at the `end`th clock read, and the fake clock that counts the
    /// reads.
    #[cfg(test)]
    pub(crate) fn counted(end: u64) -> (Budget, Arc<CountingClock>) {
        let looks = Arc::new(CountingClock::new(end));
        let far = Instant::now() + std::time::Duration::from_secs(3600);
        let budget = Budget { looks: Some(looks.clone()), ..Budget::new(far, 1 << 30) };
        (budget, looks)
    }

    /// Returns this budget with a deadline no later than `deadline`.
    pub(crate) fn until(&self, deadline: Instant) -> Budget {
        Budget { deadline: deadline.min(self.deadline), ..self.clone() }
    }

    /// Returns this budget with a step limit for each search.
    pub(crate) fn at_most(&self, steps_max: u64) -> Budget {
        Budget { steps_max, ..self.clone() }
    }

    pub(crate) fn is_over(&self) -> bool {
        #[cfg(test)]
        if let Some(looks) = &self.looks {
            return looks.look();
        }
        Instant::now() >= self.deadline
    }
}

/// A resumable search.
pub(super) trait Search {
    /// Runs until it has an answer or the meter stops it.
    fn run(&mut self, meter: &mut Meter<'_>) -> Result<bool, Halt>;

    /// If no valid order exists, the call whose return made that certain, if known.
    fn failed(&self) -> Option<u32>;

    /// The largest number of completed calls that the search has linearized.
    fn reached(&self) -> usize;
}

#[derive(Debug)]
pub(crate) struct Meter<'a> {
    budget: &'a Budget,
    accounted_bytes: u64,
    until_look: u32,
    look_interval: u32,
    looked_at: Instant,
    round_left: u64,
    pub(crate) steps: u64,
}

impl<'a> Meter<'a> {
    pub(crate) fn new(budget: &'a Budget) -> Meter<'a> {
        Meter {
            budget,
            accounted_bytes: 0,
            until_look: 0,
            look_interval: 1,
            looked_at: Instant::now(),
            round_left: 0,
            steps: 0,
        }
    }

    pub(crate) fn begin_round(&mut self, steps: u64) {
        self.round_left = steps;
    }

    #[inline]
    pub(crate) fn step(&mut self) -> Result<(), Halt> {
        self.steps += 1;
        if self.round_left == 0 {
            return Err(Halt::Round);
        }
        self.round_left -= 1;
        if self.until_look > 0 {
            self.until_look -= 1;
            return Ok(());
        }
        self.check_deadline()
    }

    /// Accounts for work outside the round's step count, such as a sort, that costs as much as
    /// `steps` steps. Fails only if the deadline has passed.
    #[inline]
    pub(crate) fn work(&mut self, steps: usize) -> Result<(), Halt> {
        let steps = u32::try_from(steps).unwrap_or(u32::MAX);
        if self.until_look > steps {
            self.until_look -= steps;
            return Ok(());
        }
        self.check_deadline()
    }

    #[cold]
    fn check_deadline(&mut self) -> Result<(), Halt> {
        let now = Instant::now();
        let is_slow = now - std::mem::replace(&mut self.looked_at, now) > SLOW_INTERVAL;
        self.look_interval =
            if is_slow { 1 } else { STEPS_PER_CLOCK_READ.min(4 * self.look_interval) };
        self.until_look = self.look_interval - 1;
        if self.budget.is_over() { Err(Halt::Time) } else { Ok(()) }
    }

    /// Reports how much memory this search holds now. Fails if all searches together exceed the
    /// limit.
    #[inline]
    pub(crate) fn hold(&mut self, bytes: usize) -> Result<(), Halt> {
        let more = (bytes as u64).wrapping_sub(self.accounted_bytes);
        if more == 0 {
            return Ok(());
        }
        self.accounted_bytes = bytes as u64;
        // A decrease wraps around, and so does the atomic addition.
        let used = self.budget.used_bytes.fetch_add(more, Ordering::Relaxed).wrapping_add(more);
        // Half is left for the allocator, which keeps the address space of tables that have grown.
        let system_bytes = || headroom::bytes().map_or(u64::MAX, |bytes| bytes / 2);
        if used > self.budget.memory_bytes {
            Err(Halt::Memory)
        } else if used > UNCHECKED_BYTES
            && used > *self.budget.system_bytes.get_or_init(system_bytes)
        {
            Err(Halt::SystemMemory)
        } else {
            Ok(())
        }
    }
}

impl Drop for Meter<'_> {
    fn drop(&mut self) {
        self.budget.used_bytes.fetch_sub(self.accounted_bytes, Ordering::Relaxed);
    }
}

// The sizes below include a container's next growth, because a search must know about it in advance
// to stay within its limit. A full container allocates twice its size and moves its contents, so
// both allocations briefly exist.

/// A container with at most this many free slots is counted as about to grow. This is more than a
/// search inserts between two memory reports.
const NEAR: usize = 4096;

/// The extra memory that a container needs while it grows, as a multiple of its size.
const GROWTH: usize = 2;

/// The memory to account for a table that currently occupies `allocation` bytes.
pub(crate) fn table_bytes(allocation: usize, length: usize, capacity: usize) -> usize {
    let grows = capacity > 0 && capacity - length <= NEAR;
    allocation * if grows { 1 + GROWTH } else { 1 }
}

pub(crate) fn vector_bytes<T>(vector: &Vec<T>) -> usize {
    table_bytes(vector.capacity() * size_of::<T>(), vector.len(), vector.capacity())
}

/// The size of a hashbrown table with room for `entries` entries. It keeps one slot in eight free,
/// has a power of two of slots, and uses one control byte for each.
pub(crate) fn table_for<T>(entries: usize) -> usize {
    let slots = (entries.max(4) * 8 / 7 + 1).next_power_of_two();
    slots * (size_of::<T>() + 1)
}

/// A fake clock that counts its reads and the work done between them. This lets a test verify that
/// the deadline is checked often enough without measuring time, which is unreliable on a busy
/// machine.
#[cfg(test)]
#[derive(Debug)]
pub(crate) struct CountingClock {
    /// The deadline, as a number of reads.
    end: u64,
    looks: AtomicU64,
    /// The work since the last read. `most` is the largest amount between any two reads.
    work: AtomicU64,
    most: AtomicU64,
}

#[cfg(test)]
impl CountingClock {
    pub(super) fn new(end: u64) -> CountingClock {
        let zero = AtomicU64::default;
        CountingClock { end, looks: zero(), work: zero(), most: zero() }
    }

    /// Reads the clock and returns whether the deadline has passed.
    pub(super) fn look(&self) -> bool {
        self.most.fetch_max(self.work.swap(0, Ordering::Relaxed), Ordering::Relaxed);
        self.looks.fetch_add(1, Ordering::Relaxed) + 1 >= self.end
    }

    pub(crate) fn work(&self, steps: u64) {
        // Without this limit, code that never reads the clock would make the test hang.
        const HOPELESS: u64 = 20_000_000;
        let work = self.work.fetch_add(steps, Ordering::Relaxed) + steps;
        assert!(work < HOPELESS, "{work} steps without reading the clock");
    }

    /// The most work between two reads, including the work since the last read.
    pub(crate) fn most(&self) -> u64 {
        self.most.load(Ordering::Relaxed).max(self.work.load(Ordering::Relaxed))
    }

    pub(crate) fn looks(&self) -> u64 {
        self.looks.load(Ordering::Relaxed)
    }
}
