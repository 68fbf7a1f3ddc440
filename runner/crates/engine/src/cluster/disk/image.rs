//! Computes the contents of a file after a crash, from its durable contents and its current contents.
//!
//! Every result is a state that ext4 can leave. A length set by `ftruncate` or `fallocate` takes effect as a whole.
//! Overwritten data tears between sectors. Appended data and data in unused pages tears between pages, because ext4 makes a
//! block visible only after all of it is written.

use std::borrow::Cow;
use std::ops::Range;

use whitewater_disk::SECTOR_BYTES;

const PAGE_BYTES: usize = 4_096;

/// The durable contents of a file.
#[derive(Debug)]
pub(super) struct Image {
    bytes: Vec<u8>,
    /// The length that the server asked for just after `bytes` was read.
    requested_length: Option<usize>,
}

/// A file after a crash.
#[derive(Debug)]
pub(super) struct Crashed {
    pub(super) bytes: Vec<u8>,
    pub(super) kept_sectors: usize,
    pub(super) unsynced_sectors: usize,
}

impl Image {
    pub(super) fn new(bytes: Vec<u8>, requested_length: Option<usize>) -> Self {
        Self { bytes, requested_length }
    }

    /// Whether a sync of a file that contains `now` has nothing to do.
    pub(super) fn is_current(&self, now: &[u8]) -> bool {
        self.bytes == now
    }

    /// Whether a crash can leave some of the unsynced data and lose the rest.
    pub(super) fn can_tear(&self, now: &[u8]) -> bool {
        atomic_writes(&self.resized(now), now).len() >= 2
    }

    /// Loses the second half of the unsynced data if `is_torn`, and all of it otherwise.
    pub(super) fn crash(&self, now: &[u8], is_torn: bool) -> Crashed {
        let mut bytes = self.resized(now).into_owned();
        let writes = atomic_writes(&bytes, now);
        let kept = &writes[..if is_torn { writes.len() / 2 } else { 0 }];
        for write in kept {
            bytes.resize(bytes.len().max(write.end), 0);
            bytes[write.clone()].copy_from_slice(&now[write.clone()]);
        }
        Crashed { bytes, kept_sectors: sectors(kept), unsynced_sectors: sectors(&writes) }
    }

    /// The durable contents with the requested length applied. The result is never longer than `now`.
    fn resized<'a>(&'a self, now: &'a [u8]) -> Cow<'a, [u8]> {
        let mut bytes = Cow::from(&self.bytes);
        // The request was seen before it was executed, so only the contents show whether it succeeded.
        match self.requested_length {
            Some(length) if length < bytes.len() && !now.starts_with(&bytes) => {
                bytes.to_mut().truncate(length);
            }
            Some(length) if length > bytes.len() && length <= now.len() => {
                bytes.to_mut().resize(length, 0)
            }
            _ => {}
        }
        // After a truncation that we missed, no older state is known to be valid.
        if bytes.len() > now.len() { now.into() } else { bytes }
    }
}

/// The changed ranges in file order. Each reaches the disk completely or not at all.
fn atomic_writes(durable: &[u8], now: &[u8]) -> Vec<Range<usize>> {
    let mut writes = Vec::new();
    for page in pieces(0..now.len(), PAGE_BYTES) {
        let old = page.start.min(durable.len())..page.end.min(durable.len());
        // A preallocated log is large, and almost all of it is unchanged.
        if durable[old.clone()] == now[page.clone()] {
            continue;
        }
        let is_unused = durable[old.clone()].iter().all(|byte| *byte == 0);
        let overwrites = pieces(old, if is_unused { PAGE_BYTES } else { SECTOR_BYTES });
        writes.extend(overwrites.filter(|range| durable[range.clone()] != now[range.clone()]));
        if page.end > durable.len() {
            writes.push(page.start.max(durable.len())..page.end);
        }
    }
    writes
}

fn pieces(range: Range<usize>, size: usize) -> impl Iterator<Item = Range<usize>> {
    range.clone().step_by(size).map(move |start| start..range.end.min(start + size))
}

/// The number of distinct sectors that these sorted ranges touch.
fn sectors(writes: &[Range<usize>]) -> usize {
    let numbers =
        |write: &Range<usize>| write.start / SECTOR_BYTES..write.end.div_ceil(SECTOR_BYTES);
    let mut sectors: Vec<usize> = writes.iter().flat_map(numbers).collect();
    sectors.dedup();
    sectors.len()
}
