//! Splits long lists into segments, so that similar lists can share their storage.
//!
//! A set test reads the whole set thousands of times, and each read differs from the one before in a few elements.
//! The JSON text of a long list is therefore cut into segments, each distinct segment is stored once, and the list
//! is stored as an *index*: the numbers of its segments. Cut points depend on the text just before them, not on
//! their offset, so an insertion changes only the segments near it. Lists in a different random order each time
//! share nothing, and take about as much memory as their text.

use std::fmt::Write;

/// Shorter lists are stored whole.
const LONG_LIST_BYTES: usize = 1024;

/// A segment is at least this long, unless it is the last one.
const SEGMENT_BYTES_MIN: usize = 64;

/// A segment that has grown this long ends at the next comma.
const SEGMENT_BYTES_MAX: usize = 4096;

/// Starts an index. It starts like a list, but JSON text never contains a control character.
const INDEX_PREFIX: &str = "[\u{1}";

#[inline]
pub(super) fn is_long_list(text: &str) -> bool {
    text.len() >= LONG_LIST_BYTES && text.starts_with('[')
}

/// Cuts the text of a list into segments.
pub(super) fn split(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let bytes = text.as_bytes();
        let is_cut =
            |&at: &usize| bytes[at] == b',' && (at >= SEGMENT_BYTES_MAX || is_chosen(bytes, at));
        let end = (SEGMENT_BYTES_MIN..bytes.len()).find(is_cut).map_or(bytes.len(), |at| at + 1);
        let (segment, rest) = text.split_at(end);
        text = rest;
        (!segment.is_empty()).then_some(segment)
    })
}

/// Whether to split at this comma. One in 32 is chosen, by a hash of the eight bytes before it.
#[inline]
fn is_chosen(bytes: &[u8], comma: usize) -> bool {
    let before = bytes[..comma].last_chunk().map_or(0, |eight| u64::from_le_bytes(*eight));
    (before ^ before >> 32).wrapping_mul(0x9E37_79B9_7F4A_7C15) >> 59 == 0
}

/// Builds the index of a list from the numbers of its segments.
pub(super) fn index(numbers: impl Iterator<Item = u32>) -> String {
    numbers.fold(INDEX_PREFIX.to_owned(), |mut index, number| {
        write!(index, "{number} ").expect("writing to a String cannot fail");
        index
    })
}

/// The segment numbers in an index, or `None` if `entry` is not an index.
#[inline]
pub(super) fn numbers(entry: &str) -> Option<impl Iterator<Item = u32>> {
    let numbers = entry.strip_prefix(INDEX_PREFIX)?.split_ascii_whitespace();
    Some(numbers.map(|number| number.parse().expect("an index holds numbers")))
}
