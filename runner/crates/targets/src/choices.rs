//! The settings for which each seed chooses one of several values.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The values of each setting. A value that is listed twice is twice as likely.
pub type Choices = BTreeMap<String, Vec<String>>;
/// One value for each setting.
pub type Chosen = BTreeMap<String, String>;

/// The size of the cluster.
pub const NODES: &str = "nodes";
/// The value of `{snapshot_entries}`.
pub const SNAPSHOT_ENTRIES: &str = "snapshot_entries";
/// The number of keys that are changed a few times and then left alone.
pub const COLD_KEYS: &str = "cold_keys";
/// The size of the largest value. With 0, all values are numbers.
pub const VALUE_BYTES: &str = "value_bytes";
/// Most gRPC servers accept messages of up to 4 MiB.
pub(crate) const VALUE_BYTES_MAX: u64 = 3 << 20;

/// The name under which [`Chosen`] has one node's own value of a setting.
pub fn of_node(name: &str, node: u32) -> String {
    format!("{name}.n{node}")
}

/// The reverse of [`of_node`].
pub fn split_node(name: &str) -> (&str, Option<u32>) {
    let parts =
        name.rsplit_once(".n").and_then(|(name, node)| Some((name, Some(node.parse().ok()?))));
    parts.unwrap_or((name, None))
}

/// The numbers that a setting can have, if Whitewater itself uses it.
pub fn built_in_range(name: &str) -> Option<RangeInclusive<u64>> {
    match name {
        NODES => Some(1..=15),
        SNAPSHOT_ENTRIES => Some(1..=1_000_000_000),
        COLD_KEYS => Some(0..=10_000),
        VALUE_BYTES => Some(0..=VALUE_BYTES_MAX),
        _ => None,
    }
}

/// Whether a value is a number in this range.
pub fn is_within(value: &str, range: &RangeInclusive<u64>) -> bool {
    value.parse().is_ok_and(|number| range.contains(&number))
}

/// The value of a built-in setting.
pub fn number(chosen: &Chosen, name: &str) -> Option<u64> {
    chosen.get(name)?.parse().ok()
}

/// The smallest snapshot chunk with which the bundled server transfers this much data within a second or so.
pub fn least_chunk_bytes(chosen: &Chosen) -> u64 {
    number(chosen, VALUE_BYTES).unwrap_or(0) / 8 + 2 * number(chosen, COLD_KEYS).unwrap_or(0)
}
