//! Tracks how much of one file's data and length would survive a power loss on ext4.
//!
//! A file has three versions:
//!
//! - The **live** version is the page cache, which programs read. The backing file holds it.
//! - The **staged** version would be on disk if the journal were committed now. Writeback copies
//!   pages into it. `ftruncate` and `fallocate` change it directly.
//! - The **durable** version is the staged version as of the last commit. A commit also flushes
//!   the drive's write cache, so nothing is durable without one.
//!
//! Only the differences between the versions are kept, page by page.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::time::Duration;

use crate::ranges::RangeSet;

/// The size of a page in the page cache, and of an ext4 block.
pub(crate) const PAGE_BYTES: u64 = 4_096;
const ALL_PAGES: Range<u64> = 0..u64::MAX;

/// Reads a byte range of the live version. The result is shorter if the file ends before it.
pub(crate) type ReadLive<'a> = &'a dyn Fn(Range<u64>) -> io::Result<Vec<u8>>;

/// The versions of one file. Call the methods that take a [`ReadLive`] before the live version
/// changes.
#[derive(Debug, Default)]
pub(crate) struct Versions {
    live_length: u64,
    staged_length: u64,
    durable_length: u64,
    /// The pages whose live contents differ from their staged contents.
    dirty: BTreeMap<u64, DirtyPage>,
    /// The durable contents of the pages whose staged contents have changed since the last commit.
    undo: BTreeMap<u64, Vec<u8>>,
    /// The pages that have a block on disk. ext4 delays allocation until writeback or `fallocate`.
    allocated: RangeSet,
    /// The allocated pages whose block holds data, and so can be overwritten in place.
    initialized: RangeSet,
    /// The pages that ext4 writes before its next commit (`data=ordered`). This one range
    /// covers all blocks that it partly zeroed, or appended with `O_DIRECT`, in this transaction.
    ordered: Option<Range<u64>>,
    /// When the oldest write that is still waiting for writeback happened.
    dirty_since: Option<Duration>,
    /// Bytes that were written and are not staged yet. Only used for reporting, as is the next field.
    dirty_bytes: u64,
    staged_bytes: u64,
}

#[derive(Debug)]
struct DirtyPage {
    /// If this is shorter than a page, the rest is zeros.
    staged: Vec<u8>,
    /// Writeback failed. Linux marks such a page clean, so later syncs skip it.
    is_failed: bool,
}

/// The pages that overlap a byte range.
fn pages_of(bytes: &Range<u64>) -> Range<u64> {
    bytes.start / PAGE_BYTES..bytes.end.div_ceil(PAGE_BYTES)
}

fn bytes_of(page: u64) -> Range<u64> {
    page * PAGE_BYTES..(page + 1) * PAGE_BYTES
}

impl Versions {
    /// A file of this length that is entirely durable.
    pub(crate) fn new(length: u64) -> Self {
        let (live_length, staged_length, durable_length) = (length, length, length);
        let mut file = Self { live_length, staged_length, durable_length, ..Self::default() };
        file.allocated.insert(pages_of(&(0..length)));
        file.initialized.insert(pages_of(&(0..length)));
        file
    }

    /// Records a buffered write.
    pub(crate) fn write(
        &mut self,
        now: Duration,
        bytes: Range<u64>,
        read: ReadLive,
    ) -> io::Result<()> {
        self.make_dirty(now, pages_of(&bytes), read)?;
        self.dirty_bytes += bytes.end - bytes.start;
        if bytes.start > self.live_length {
            self.order_partial_page(self.live_length);
        }
        // An append to a block that already holds data is journaled at once, without the data. This
        // is why logs on ext4 can end in zeros after a crash.
        let last = self.live_length / PAGE_BYTES;
        if bytes.end > self.live_length
            && pages_of(&bytes).contains(&last)
            && self.initialized.contains(last)
        {
            self.staged_length = bytes.end.min(bytes_of(last).end);
        }
        self.live_length = self.live_length.max(bytes.end);
        Ok(())
    }

    fn make_dirty(&mut self, now: Duration, pages: Range<u64>, read: ReadLive) -> io::Result<()> {
        for page in pages {
            if let Some(dirty) = self.dirty.get_mut(&page) {
                dirty.is_failed = false;
                continue;
            }
            let staged =
                if self.initialized.contains(page) { read(bytes_of(page))? } else { Vec::new() };
            self.dirty.insert(page, DirtyPage { staged, is_failed: false });
        }
        self.dirty_since.get_or_insert(now);
        Ok(())
    }

    /// Records `ftruncate`, or `open` with `O_TRUNC`.
    pub(crate) fn set_length(&mut self, length: u64, read: ReadLive) -> io::Result<()> {
        if length <= self.live_length {
            self.zero(length..u64::MAX / PAGE_BYTES * PAGE_BYTES, read)?;
        } else {
            self.order_partial_page(self.live_length);
        }
        (self.live_length, self.staged_length) = (length, length);
        Ok(())
    }

    /// Records that `fallocate` reserved blocks for a range.
    pub(crate) fn allocate(&mut self, bytes: &Range<u64>, keeps_length: bool) {
        self.allocated.insert(pages_of(bytes));
        if keeps_length {
            return;
        }
        if bytes.end > self.live_length {
            self.order_partial_page(self.live_length);
            self.live_length = bytes.end;
        }
        self.staged_length = self.staged_length.max(bytes.end);
    }

    /// Records that `fallocate` punched a hole or zeroed a range.
    pub(crate) fn punch(&mut self, bytes: &Range<u64>, read: ReadLive) -> io::Result<()> {
        // Some kernel versions write the range back first, and all of them may.
        self.write_back_pages(pages_of(bytes));
        if bytes.start >= self.live_length {
            return Ok(());
        }
        self.staged_length = self.staged_length.max(bytes.end.min(self.live_length));
        let end = bytes.end.min(self.live_length.next_multiple_of(PAGE_BYTES));
        self.zero(bytes.start..end, read)
    }

    /// Frees the blocks inside a range, and zeroes the parts of blocks at its two ends.
    fn zero(&mut self, bytes: Range<u64>, read: ReadLive) -> io::Result<()> {
        for page in pages_of(&(bytes.start..bytes.end.min(self.durable_length))) {
            if self.initialized.contains(page) && !self.undo.contains_key(&page) {
                let staged = self.dirty.get(&page).map(|it| Ok(it.staged.clone()));
                self.undo.insert(page, staged.unwrap_or_else(|| read(bytes_of(page)))?);
            }
        }
        let whole = bytes.start.div_ceil(PAGE_BYTES)..bytes.end / PAGE_BYTES;
        self.dirty.retain(|page, _| !whole.contains(page));
        self.allocated.remove(whole.clone());
        self.initialized.remove(whole);
        for edge in [bytes.start, bytes.end].into_iter().filter(|it| it % PAGE_BYTES != 0) {
            self.order_partial_page(edge);
            if let Some(dirty) = self.dirty.get_mut(&(edge / PAGE_BYTES)) {
                dirty.is_failed = false;
            }
        }
        self.settle();
        Ok(())
    }

    /// If `offset` lies inside a page, marks that page to be written before the next journal commit.
    /// ext4 does so when a change of length or a hole makes it zero a part of the page.
    fn order_partial_page(&mut self, offset: u64) {
        let page = offset / PAGE_BYTES;
        if !offset.is_multiple_of(PAGE_BYTES) && self.initialized.contains(page) {
            self.order_pages(page..page + 1);
        }
    }

    fn order_pages(&mut self, pages: Range<u64>) {
        let before = self.ordered.take().unwrap_or(pages.clone());
        self.ordered = Some(before.start.min(pages.start)..before.end.max(pages.end));
    }

    /// Completes an `O_DIRECT` write, which [`Self::write`] has recorded, to a file that had this
    /// length before.
    pub(crate) fn finish_direct_write(&mut self, bytes: &Range<u64>, old_length: u64) {
        self.write_back_pages(pages_of(bytes));
        self.staged_length = self.staged_length.max(bytes.end);
        if bytes.end > old_length {
            self.order_pages(pages_of(&(bytes.start.max(old_length)..bytes.end)));
        }
    }

    /// Writes back all dirty pages. They become durable with the next commit.
    pub(crate) fn write_back(&mut self) {
        self.write_back_pages(ALL_PAGES);
        self.staged_length = self.live_length;
    }

    fn write_back_pages(&mut self, pages: Range<u64>) {
        let pages: Vec<u64> = self.waiting(pages).collect();
        pages.into_iter().for_each(|page| self.stage(page));
        self.settle();
    }

    /// Writes back all dirty pages if any of them has no block yet (`auto_da_alloc`).
    pub(crate) fn allocate_delayed_blocks(&mut self) {
        if self.waiting(ALL_PAGES).any(|page| !self.allocated.contains(page)) {
            self.write_back();
        }
    }

    /// The pages in a range that are waiting for writeback.
    fn waiting(&self, pages: Range<u64>) -> impl Iterator<Item = u64> + '_ {
        self.dirty.range(pages).filter(|(_, dirty)| !dirty.is_failed).map(|(page, _)| *page)
    }

    fn stage(&mut self, page: u64) {
        let Some(dirty) = self.dirty.remove(&page) else { return };
        if bytes_of(page).start < self.durable_length {
            self.undo.entry(page).or_insert(dirty.staged);
        }
        // A write in place does not touch the length on disk.
        if !self.initialized.contains(page) {
            self.initialized.insert(page..page + 1);
            self.allocate_for_writeback(page);
        }
    }

    fn allocate_for_writeback(&mut self, page: u64) {
        self.allocated.insert(page..page + 1);
        self.staged_length = self.staged_length.max(bytes_of(page).end.min(self.live_length));
    }

    /// Updates the summary fields after pages have stopped being dirty.
    fn settle(&mut self) {
        let remaining = self.dirty_bytes.min(self.dirty.len() as u64 * PAGE_BYTES);
        self.staged_bytes += self.dirty_bytes - remaining;
        self.dirty_bytes = remaining;
        if self.waiting(ALL_PAGES).next().is_none() {
            self.dirty_since = None;
        }
    }

    /// Fails the writeback of all dirty pages. Returns whether there were any.
    pub(crate) fn fail_writeback(&mut self) -> bool {
        let pages: Vec<u64> = self.waiting(ALL_PAGES).collect();
        pages.iter().for_each(|page| self.allocate_for_writeback(*page));
        self.dirty.values_mut().for_each(|dirty| dirty.is_failed = true);
        self.settle();
        !pages.is_empty()
    }

    /// Makes the staged version durable.
    pub(crate) fn commit(&mut self) {
        if let Some(ordered) = self.ordered.take() {
            let in_place = self.waiting(ordered).filter(|page| self.initialized.contains(*page));
            in_place.collect::<Vec<u64>>().into_iter().for_each(|page| self.stage(page));
            self.settle();
        }
        self.undo.clear();
        (self.durable_length, self.staged_bytes) = (self.staged_length, 0);
    }

    /// Whether a power loss would leave the live version unchanged.
    pub(crate) fn is_durable(&self) -> bool {
        self.dirty.is_empty() && self.undo.is_empty() && self.durable_length == self.live_length
    }

    /// Whether the byte at `offset` may already have been written to a block on disk.
    pub(crate) fn may_be_on_disk(&self, offset: u64) -> bool {
        let page = offset / PAGE_BYTES;
        self.initialized.contains(page) || self.dirty.contains_key(&page)
    }

    pub(crate) fn dirty_since(&self) -> Option<Duration> {
        self.dirty_since
    }

    pub(crate) fn unsynced_bytes(&self) -> u64 {
        self.dirty_bytes + self.staged_bytes
    }

    pub(crate) fn live_length(&self) -> u64 {
        self.live_length
    }

    pub(crate) fn durable_length(&self) -> u64 {
        self.durable_length
    }

    /// The offset and durable contents of each page that may differ from the live version.
    pub(crate) fn durable_pages(&self) -> impl Iterator<Item = (u64, Vec<u8>)> + '_ {
        let dirty = self.dirty.iter().filter(|(page, _)| !self.undo.contains_key(page));
        let pages = dirty.map(|(page, dirty)| (page, &dirty.staged)).chain(&self.undo);
        let pages = pages.map(|(page, contents)| (bytes_of(*page).start, contents));
        pages.filter(|(start, _)| *start < self.durable_length).map(|(start, contents)| {
            let mut contents = contents.clone();
            contents.resize(PAGE_BYTES.min(self.durable_length - start) as usize, 0);
            (start, contents)
        })
    }
}
