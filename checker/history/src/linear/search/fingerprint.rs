//! 128-bit fingerprints of configurations. Each takes 16 bytes regardless of the history's length.
//!
//! A collision could hide a valid order. Even with 2^32 configurations, more than fit in memory,
//! its probability is about 2^-65. In addition, a checker without fingerprints confirms every
//! witness before it is reported.

use hashbrown::HashSet;

use super::budget::table_for;

/// The SplitMix64 finalizer.
#[inline]
pub(super) fn mix(mut x: u64) -> u64 {
    x = (x ^ (x >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    x ^ (x >> 31)
}

/// A pseudo-random constant for item `number`. Different families get unrelated constants.
#[inline]
pub(super) fn constant(family: u64, number: u64) -> u128 {
    let low = mix(number.wrapping_add(family.wrapping_mul(0x9E37_79B9_7F4A_7C15)));
    let high = mix(low ^ number.rotate_left(32) ^ 0xD6E8_FEB8_6659_FD93);
    u128::from(high) << 64 | u128::from(low)
}

#[derive(Debug, Default)]
pub(super) struct Fingerprints(HashSet<u128>);

impl Fingerprints {
    #[inline]
    pub(super) fn insert(&mut self, fingerprint: u128) -> bool {
        self.0.insert(fingerprint)
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes_with(1)
    }

    /// The peak memory while `more` fingerprints are added. A full table is copied into one twice
    /// its size.
    pub(super) fn bytes_with(&self, more: usize) -> usize {
        let wanted = self.0.len() + more;
        let growth = if wanted > self.0.capacity() { table_for::<u128>(wanted) } else { 0 };
        self.0.allocation_size() + growth
    }
}
