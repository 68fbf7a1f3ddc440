//! Estimates how much memory the next step of reading allocates, for [`super`].

use memchr::{memchr_iter, memmem};

/// Text is searched for long events in windows of this size. The JSON tree of a shorter event fits
/// into the memory that is always kept spare.
const WINDOW_BYTES: usize = 16 << 10;

/// The most memory that a member of a list, a list and a map take in a JSON tree. That includes the
/// smaller blocks that a list has outgrown, which the allocator may not be able to reuse.
const MEMBER_BYTES: usize = 128;
const LIST_BYTES: usize = 128;
const MAP_BYTES: usize = 704;

/// The compact events and the tables that a text becomes, as a multiple of its size.
pub(crate) const PARSED_FACTOR: usize = 8;

/// The size of a table that doubles when it is full, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Table {
    pub(crate) used: usize,
    pub(crate) capacity: usize,
}

impl Table {
    pub(crate) fn new<T>(length: usize, capacity: usize) -> Table {
        Table { used: length * size_of::<T>(), capacity: capacity * size_of::<T>() }
    }

    pub(crate) fn from_vec<T>(vector: &Vec<T>) -> Table {
        Table::new::<T>(vector.len(), vector.capacity())
    }
}

/// The memory that tables allocate if `more` bytes are added to them, in any proportion.
pub(crate) fn growth(tables: impl Iterator<Item = Table>, more: usize) -> usize {
    let full = tables.filter(|table| table.used + more > table.capacity);
    2 * (more + full.map(|table| table.capacity).sum::<usize>())
}

/// The memory for the JSON tree of the longest event in a text. `marker` occurs once in every event,
/// and `separator` between the members of a list.
pub(crate) fn tree_bytes(text: &[u8], marker: &[u8], separator: u8) -> usize {
    let marker = memmem::Finder::new(marker);
    let (mut most, mut current) = (0, 0);
    for window in text.as_chunks::<WINDOW_BYTES>().0 {
        if marker.find(window).is_some() {
            current = 0;
            continue;
        }
        let count = |byte| memchr_iter(byte, window).count();
        current += 3 * WINDOW_BYTES
            + count(separator) * MEMBER_BYTES
            + count(b'[') * LIST_BYTES
            + count(b'{') * MAP_BYTES;
        most = most.max(current);
    }
    most
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_table_that_may_fill_up_is_counted() {
        let tables = [Table { used: 10, capacity: 100 }, Table { used: 990, capacity: 1000 }];
        assert_eq!(growth(tables.into_iter(), 10), 20);
        assert_eq!(growth(tables.into_iter(), 11), 2022);
    }

    #[test]
    fn the_longest_event_decides_the_size_of_the_tree() {
        let event = |members: usize| format!("[{}]\n", "1,".repeat(members));
        let bytes = |text: String| tree_bytes(text.as_bytes(), b"\n", b',');
        assert_eq!(bytes(event(100).repeat(10_000)), 0);
        let tree = 1_000_000 * size_of::<serde_json::Value>();
        assert!((3 * tree..5 * tree).contains(&bytes(event(1_000_000).repeat(3))));
    }
}
