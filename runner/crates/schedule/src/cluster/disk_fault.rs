//! The kinds of disk fault.

use std::time::Duration;

use nix::errno::Errno;
use whitewater_disk::FailingCall;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskFault {
    /// The node dies during an fsync, and only half of the write reaches the disk.
    Torn,
    /// No further writes reach the disk, and fsync returns this error.
    Fails(Errno),
    /// One call fails. No data is lost, and the node is restarted only if it exits.
    FailsOnce(FailingCall),
    /// The same for every call that needs more space, until the fault ends.
    Full,
    /// Each fsync takes this much longer.
    Slow(Duration),
    /// Every durability step waits until the fault ends.
    Hangs,
    /// The steps of one thread wait until the fault ends, while the other threads go on.
    HaltsThread,
    /// Silent corruption: while the node is down, one byte of its synced data changes.
    Flipped,
    /// Silent corruption: while the node is down, the end of its synced data is removed.
    Truncated,
}

/// A smaller file may have been written all at once. Damage in its middle would then have no later
/// write after it, and could pass for a torn tail.
const LONG_BYTES: usize = 16 << 10;
/// The offset to damage in a small file. It is near the start, which is always written first.
const FIRST_BYTES: usize = 75;

impl DiskFault {
    pub fn ends_node(self) -> bool {
        !matches!(self, DiskFault::Slow(_)) && !self.refuses_calls() && !self.holds_calls()
    }

    /// Whether the emulated disk refuses calls, without losing any data.
    pub fn refuses_calls(self) -> bool {
        matches!(self, DiskFault::FailsOnce(_) | DiskFault::Full)
    }

    pub(crate) fn holds_calls(self) -> bool {
        matches!(self, DiskFault::Hangs | DiskFault::HaltsThread)
    }

    /// Whether this fault corrupts data that was already synced.
    pub fn is_corruption(self) -> bool {
        matches!(self, DiskFault::Flipped | DiskFault::Truncated)
    }

    /// Corrupts a file's content and describes the damage. Returns `None` if the file is too small.
    pub fn corrupt(self, bytes: &mut Vec<u8>) -> Option<String> {
        let written = bytes.iter().rposition(|byte| *byte != 0)? + 1;
        let part = written / 8;
        if self == DiskFault::Truncated {
            bytes.truncate(written - part);
            return Some(format!("the last {part} bytes were removed"));
        }
        let at = if written < LONG_BYTES { FIRST_BYTES } else { part };
        *bytes.get_mut(at)? ^= 1;
        Some(format!("byte {at} was corrupted"))
    }
}
