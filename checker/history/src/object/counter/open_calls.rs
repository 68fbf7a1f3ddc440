//! A cursor over the completions of a counter's calls, which knows the calls that are open at each of them.
//!
//! Every completed call gets a *slot* that no overlapping call has, so a set of open calls is a bit mask.

use super::timeline::Timeline;

/// A set of open calls, by slot.
pub(super) type Slots = u128;

/// A completed call.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    /// Its position in [`Timeline::calls`].
    pub(super) number: u32,
    /// Its position in [`Timeline::by_completion`].
    pub(super) rank: u32,
    pub(super) slot: u8,
    pub(super) amount: i64,
    pub(super) sum_before: Option<i64>,
    invoked: u32,
}

impl Entry {
    #[inline]
    pub(super) fn bit(&self) -> Slots {
        1 << self.slot
    }
}

pub(super) struct OpenCalls<'a> {
    timeline: &'a Timeline,
    /// By rank: the call's slot, and the rank of the next call in that slot.
    slots: Vec<(u8, u32)>,
    /// The rank of the next call to complete.
    cursor: u32,
    /// For each slot that has one, its first call at or after the cursor. Ordered by rank.
    upcoming: Vec<Entry>,
}

const NO_RANK: u32 = u32::MAX;

impl<'a> OpenCalls<'a> {
    /// Returns `None` if more calls overlap than there are slots.
    pub(super) fn new(timeline: &'a Timeline) -> Option<OpenCalls<'a>> {
        let mut slots = vec![(0, NO_RANK); timeline.by_completion.len()];
        // Going backwards, each slot holds the rank and the invocation of its earliest call so far.
        let mut earliest: Vec<(u32, u32)> = Vec::new();
        for (rank, &number) in timeline.by_completion.iter().enumerate().rev() {
            let call = timeline.call(number);
            let free = earliest.iter().position(|&(_, invoked)| invoked > call.completed);
            let slot = free.unwrap_or(earliest.len());
            if slot == Slots::BITS as usize {
                return None;
            }
            earliest.extend(free.is_none().then_some((NO_RANK, 0)));
            slots[rank] = (slot as u8, earliest[slot].0);
            earliest[slot] = (rank as u32, call.invoked);
        }
        let mut open = OpenCalls { timeline, slots, cursor: 0, upcoming: Vec::new() };
        earliest.iter().for_each(|&(rank, _)| open.insert(rank));
        Some(open)
    }

    /// The position in the history of the completion with this rank.
    #[inline]
    pub(super) fn time(&self, rank: u32) -> u32 {
        self.timeline.call(self.timeline.by_completion[rank as usize]).completed
    }

    /// The calls that are open just before the completion with this rank, ordered by completion.
    #[inline]
    pub(super) fn at(&mut self, rank: u32) -> impl Iterator<Item = &Entry> {
        while self.cursor < rank {
            self.upcoming.remove(0);
            self.insert(self.slots[self.cursor as usize].1);
            self.cursor += 1;
        }
        while self.cursor > rank {
            self.cursor -= 1;
            let slot = self.slots[self.cursor as usize].0;
            self.upcoming.retain(|entry| entry.slot != slot);
            self.insert(self.cursor);
        }
        let now = self.time(rank);
        self.upcoming.iter().filter(move |entry| entry.invoked < now)
    }

    #[inline]
    fn insert(&mut self, rank: u32) {
        let Some(&number) = self.timeline.by_completion.get(rank as usize) else { return };
        let call = self.timeline.call(number);
        let (slot, amount, invoked) = (self.slots[rank as usize].0, call.amount, call.invoked);
        let entry = Entry { number, rank, slot, amount, sum_before: call.sum_before(), invoked };
        let position = self.upcoming.iter().take_while(|entry| entry.rank < rank).count();
        self.upcoming.insert(position, entry);
    }
}
