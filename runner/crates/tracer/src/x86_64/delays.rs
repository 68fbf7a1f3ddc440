//! The latency model. Computation takes almost no virtual time, so these delays open the windows in which bugs hide.
//!
//! Each is a delay that a real machine has: a disk's sync, the wake-up after a packet, and a thread or process that is
//! off the CPU.

pub(super) const MICROSECOND: i64 = 1_000;
pub(super) const MILLISECOND: i64 = 1_000_000;
pub(super) const SECOND: i64 = 1_000_000_000;
pub(super) const NEVER: i64 = i64::MAX;

/// The virtual time that an intercepted call takes.
pub(super) const CALL_NS: i64 = 10 * MICROSECOND;
/// Timed waits end at a multiple of this, as with the kernel's timer slack.
pub(super) const TIMER_SLACK_NS: i64 = 500 * MICROSECOND;

/// SplitMix64. Stored executions depend on its output, so it must never change.
#[derive(Clone, Debug)]
pub(super) struct Random(pub(super) u64);

impl Random {
    pub(super) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ mixed >> 31
    }

    pub(super) fn below(&mut self, end: i64) -> i64 {
        (self.next() % end.max(1) as u64) as i64
    }

    fn choose(&mut self, values: &[i64]) -> i64 {
        values[self.below(values.len() as i64) as usize]
    }
}

/// What happens to a thread at a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Preemption {
    /// Another thread may run first.
    Switch,
    StallThread(i64),
    StallProcess(i64),
}

pub(super) struct Delays {
    pub(super) random: Random,
    sync_ns: i64,
    wake_ns: i64,
    /// For each of the two kinds of stall: at any call, and at any place.
    pub(super) calls_per_stall: i64,
    stall_max_ns: i64,
}

impl Delays {
    pub(super) fn new(seed: u64, stall_max_ns: i64) -> Self {
        let mut random = Random(seed);
        Self {
            sync_ns: random.choose(&[500, 1_000, 2_000, 4_000]) * MICROSECOND,
            wake_ns: random.choose(&[200, 500, 1_000]) * MICROSECOND,
            calls_per_stall: random.choose(&[400, 1_000, 5_000]),
            stall_max_ns,
            random,
        }
    }

    pub(super) fn sync(&mut self) -> i64 {
        self.sync_ns / 2 + self.random.below(self.sync_ns)
    }

    /// The time from a visible change of a folder, or from a truncation, until its call returns.
    pub(super) fn file_change(&mut self) -> i64 {
        if self.random.below(4) == 0 { self.sync() } else { 0 }
    }

    /// The time from the arrival of data until the thread that waits for it runs.
    ///
    /// Data from its own process has crossed no network. Erlang passes every file operation between two threads in that
    /// way, tens of thousands of times while RabbitMQ starts.
    pub(super) fn wake(&mut self, is_from_own_process: bool) -> i64 {
        self.random.below(if is_from_own_process { self.wake_ns / 10 } else { self.wake_ns })
    }

    pub(super) fn preemption(
        &mut self,
        may_stall: bool,
        visits_per_stall: i64,
    ) -> Option<Preemption> {
        if may_stall
            && [self.calls_per_stall, visits_per_stall].iter().any(|it| self.random.below(*it) == 0)
        {
            // A process has a limited time for stalls, and many races need only a short one.
            let longest = self.stall_max_ns >> self.random.below(3);
            let time = self.random.below(longest);
            let is_process = self.random.below(4) == 0;
            return Some(if is_process {
                Preemption::StallProcess(time)
            } else {
                Preemption::StallThread(time)
            });
        }
        (self.random.below(16) == 0).then_some(Preemption::Switch)
    }
}
