//! Measures what all processes of a child hold: descriptors, threads and memory.
//!
//! Every read bypasses the tracer of a deterministic run. The tracer would hide the real figures, and the
//! number of reads must not affect virtual time.

use std::collections::BTreeMap;
use std::fs;

use whitewater_redirect::traced::read_untraced;

use crate::process::Child;
use crate::process_tree::{ProcessTree, pids};

/// The sums over a child and its descendants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Open file descriptors.
    pub descriptors: u64,
    /// Threads.
    pub threads: u64,
    /// Resident memory that no file backs. Mapped files are left out, because they are only a cache.
    pub memory_bytes: u64,
    /// The resident set, including mapped files.
    pub resident_bytes: u64,
    /// The largest resident set so far.
    pub resident_peak_bytes: u64,
    /// The bytes passed to `write` and its variants so far. `None` if the kernel does not count them.
    pub written_bytes: Option<u64>,
}

/// Measures one child again and again.
#[derive(Debug)]
pub struct UsageMeter {
    tree: ProcessTree,
    /// Whether each process of the machine belongs to the child. A busy machine has thousands, so each is read only once.
    is_member: BTreeMap<u32, bool>,
}

impl UsageMeter {
    /// A meter for this child and its descendants.
    pub fn new(child: &Child) -> Self {
        Self { tree: child.tree().clone(), is_member: BTreeMap::new() }
    }

    /// Returns `None` if the child has exited, or belongs to another user.
    pub fn read(&mut self) -> Option<Usage> {
        let known = std::mem::take(&mut self.is_member);
        for pid in pids() {
            let is_member = known.get(&pid).copied().unwrap_or_else(|| self.tree.includes(pid));
            self.is_member.insert(pid, is_member);
        }
        let mut sum = of_process(self.tree.first)?;
        let descendants = self.is_member.iter().filter(|it| *it.1 && *it.0 != self.tree.first);
        // A descendant may exit at any time.
        for own in descendants.filter_map(|(pid, _)| of_process(*pid)) {
            sum.descriptors += own.descriptors;
            sum.threads += own.threads;
            sum.memory_bytes += own.memory_bytes;
            sum.resident_bytes += own.resident_bytes;
            sum.resident_peak_bytes += own.resident_peak_bytes;
            sum.written_bytes = sum.written_bytes.zip(own.written_bytes).map(|it| it.0 + it.1);
        }
        Some(sum)
    }
}

fn of_process(pid: u32) -> Option<Usage> {
    let read = |name| read_untraced(format!("/proc/{pid}/{name}")).ok();
    let status = read("status")?;
    // A zombie has no lines for its memory.
    let bytes = |name| Some(field(&status, name)? << 10);
    Some(Usage {
        descriptors: fs::read_dir(format!("/proc/{pid}/fd")).ok()?.count() as u64,
        threads: field(&status, "Threads:")?,
        memory_bytes: bytes("RssAnon:")?,
        resident_bytes: bytes("VmRSS:")?,
        resident_peak_bytes: bytes("VmHWM:")?,
        written_bytes: read("io").and_then(|it| field(&it, "wchar:")),
    })
}

/// The number in a line such as `VmRSS:   4711 kB`. Other lines need not be UTF-8.
fn field(text: &[u8], name: &str) -> Option<u64> {
    let rest = text.split(|it| *it == b'\n').find_map(|it| it.strip_prefix(name.as_bytes()))?;
    std::str::from_utf8(rest).ok()?.split_whitespace().next()?.parse().ok()
}
