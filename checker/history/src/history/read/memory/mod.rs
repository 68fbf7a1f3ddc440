//! Asks for memory before it is allocated, so that a lack of it is an error instead of an abort.
//!
//! A caller reserves an upper bound for its next step. Looking up the limits is slow, so it is
//! repeated only when the reservations have used up what the last look-up found.

pub(crate) mod footprint;
pub(crate) mod limits;

use std::io;
use std::sync::{Mutex, MutexGuard, PoisonError};

use crate::linear::search::headroom::{self, Limit};
use crate::numbers::grouped;

/// This much may be reserved before the first look-up, so small histories never pay for one.
const UNCHECKED_BYTES: u64 = 8 << 20;

/// This much is kept free, for the allocator and for allocations that nobody reserves.
const SPARE_BYTES: u64 = 24 << 20;

/// A look-up must find this much more than it needs, so that the next one is not due at once.
const AHEAD_BYTES: u64 = 8 << 20;

/// Returns the bytes left under each limit.
type LookUp = fn() -> Vec<(Limit, u64)>;

#[derive(Debug)]
pub(crate) struct Memory {
    look_up: LookUp,
    account: Mutex<Account>,
}

#[derive(Debug)]
struct Account {
    /// What the last look-up found, minus all reservations since.
    available: u64,
    /// The reservations whose steps are still running.
    reserved: u64,
}

/// Memory for a step that is running. Once it is dropped, a look-up sees what the step kept.
#[must_use]
pub(crate) struct Reservation<'a> {
    memory: &'a Memory,
    bytes: u64,
}

impl Default for Memory {
    fn default() -> Self {
        Memory::new(headroom::limits)
    }
}

impl Memory {
    pub(crate) fn new(look_up: LookUp) -> Self {
        Memory { look_up, account: Mutex::new(Account { available: UNCHECKED_BYTES, reserved: 0 }) }
    }

    /// Fails with [`io::ErrorKind::OutOfMemory`] if the process cannot allocate this much more.
    pub(crate) fn reserve(&self, bytes: usize) -> io::Result<Reservation<'_>> {
        self.reserve_blocks(bytes as u64, bytes as u64)
    }

    /// `largest` is the size of the largest single allocation.
    fn reserve_blocks(&self, bytes: u64, largest: u64) -> io::Result<Reservation<'_>> {
        let mut account = self.account();
        if account.available < bytes {
            account.available =
                self.at_least(account.reserved + bytes, largest)? - account.reserved;
        }
        account.available -= bytes;
        account.reserved += bytes;
        Ok(Reservation { memory: self, bytes })
    }

    fn account(&self) -> MutexGuard<'_, Account> {
        self.account.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns how much can be allocated, or fails if that is less than `needed`.
    fn at_least(&self, needed: u64, largest: u64) -> io::Result<u64> {
        let wanted = needed + AHEAD_BYTES + SPARE_BYTES;
        let mut least = u64::MAX;
        for (limit, left) in (self.look_up)() {
            // An rlimit also counts the address space that the allocator holds but does not use.
            let fits = left >= wanted || limit.is_rlimit() && can_allocate(wanted, largest);
            if !fits {
                let message = format!(
                    "the history needs more memory than {} allows: the next step takes up to {} \
                     MiB. Give the process more memory, or split the history",
                    limit.name(),
                    grouped(wanted >> 20),
                );
                return Err(io::Error::new(io::ErrorKind::OutOfMemory, message));
            }
            least = least.min(left.max(wanted) - SPARE_BYTES);
        }
        Ok(least)
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.memory.account().reserved -= self.bytes;
    }
}

/// Fails if the process cannot allocate this much more, for several tables together.
pub(crate) fn ensure(bytes: usize) -> io::Result<()> {
    Memory::default().reserve_blocks(bytes as u64, bytes as u64 / 2).map(drop)
}

/// Tries to allocate one block of the `largest` size, and the rest in small blocks.
fn can_allocate(bytes: u64, largest: u64) -> bool {
    let allocate = |bytes: u64| {
        let mut block = Vec::<u8>::new();
        block.try_reserve_exact(usize::try_from(bytes).ok()?).ok()?;
        // The compiler may otherwise remove the allocation and assume that it succeeded.
        Some(std::hint::black_box(block))
    };
    let rest = (0..(bytes - largest).div_ceil(AHEAD_BYTES)).map(|_| AHEAD_BYTES);
    std::iter::once(largest).chain(rest).map(allocate).collect::<Option<Vec<_>>>().is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn running_steps_share_the_tightest_limit() {
        let memory = Memory::new(|| vec![(Limit::Machine, 1 << 40), (Limit::Cgroup, 100 << 20)]);
        let first = memory.reserve(50 << 20).unwrap();
        let error = memory.reserve(50 << 20).err().unwrap();
        assert_eq!(error.kind(), io::ErrorKind::OutOfMemory);
        assert!(error.to_string().contains("cgroup"), "{error}");
        drop(first);
        assert!(memory.reserve(50 << 20).is_ok());
    }

    #[test]
    fn the_allocator_decides_under_an_rlimit() {
        let memory = Memory::new(|| vec![(Limit::AddressSpace, 0)]);
        assert!(memory.reserve(10 << 20).is_ok());
        assert!(memory.reserve(usize::MAX / 2).err().unwrap().to_string().contains("ulimit -v"));
    }

    #[test]
    fn small_reservations_need_no_look_up() {
        assert!(Memory::new(|| unreachable!()).reserve(1 << 20).is_ok());
    }
}
