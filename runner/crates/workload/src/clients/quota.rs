//! Notices that the run's large values have filled a quota of the server.
//!
//! A correct server then refuses every write, and the run must end before that counts as an outage. The sign is a node that
//! keeps refusing writes while it serves reads. The less its error says, the less room there must be for a fault as the cause.

use std::collections::BTreeMap;

use whitewater_checker::internal::MILLISECOND;
use whitewater_target::internal::Failure;

/// A server may free space by itself.
const PATIENCE_NS: u64 = 3_000 * MILLISECOND;
/// A node counts as serving for this long after a read.
const SERVING_NS: u64 = 1_000 * MILLISECOND;

#[derive(Clone, Debug, Default)]
pub struct QuotaWatch {
    /// The active faults by id, and whether each affects a disk.
    pub faults: BTreeMap<u32, bool>,
    last_read_ns: BTreeMap<u32, u64>,
    /// What has happened since the last acknowledged write.
    refusals: Refusals,
    /// The server's error, once it has lasted.
    pub exceeded: Option<String>,
}

#[derive(Clone, Debug, Default)]
struct Refusals {
    since_ns: Option<u64>,
    had_fault: bool,
    had_disk_fault: bool,
}

impl QuotaWatch {
    pub fn fault_begins(&mut self, id: u32, is_of_disk: bool) {
        self.faults.insert(id, is_of_disk);
        // A later fault cannot be the cause.
        if self.refusals.since_ns.is_none() {
            self.refusals.had_fault = true;
            self.refusals.had_disk_fault |= is_of_disk;
        }
    }

    pub fn read(&mut self, now_ns: u64, node: u32) {
        self.last_read_ns.insert(node, now_ns);
    }

    pub fn written(&mut self) {
        let had_disk_fault = self.faults.values().any(|it| *it);
        self.refusals =
            Refusals { since_ns: None, had_fault: !self.faults.is_empty(), had_disk_fault };
    }

    /// Notes the error response to a write. `must_serve` says that the active faults leave a healthy majority.
    pub fn refused(
        &mut self,
        now_ns: u64,
        node: u32,
        (failure, text): (Failure, &str),
        must_serve: bool,
    ) {
        let Refusals { since_ns, had_fault, had_disk_fault } = &mut self.refusals;
        let is_serving = self.last_read_ns.get(&node).is_some_and(|at| now_ns <= at + SERVING_NS);
        match failure {
            // A full disk is one of our faults, and a server must recover from it.
            _ if *had_disk_fault => {}
            // The server has given another reason, so this outage is left to the liveness check.
            Failure::Refused | Failure::Other if names_consensus(text) => {}
            // This is also how a cluster looks that a fault has left stuck.
            Failure::Other if *had_fault => {}
            // A node without a majority may refuse writes and still serve reads.
            Failure::Refused | Failure::Other if !must_serve && !self.faults.is_empty() => {
                *since_ns = None
            }
            _ if !is_serving && failure != Failure::Exhausted => {}
            _ if now_ns >= *since_ns.get_or_insert(now_ns) + PATIENCE_NS => {
                self.exceeded = Some(text.to_owned())
            }
            _ => {}
        }
    }
}

fn names_consensus(error: &str) -> bool {
    let error = error.to_lowercase();
    ["leader", "election", "quorum", "majority"].iter().any(|word| error.contains(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_that_names_the_consensus_is_no_quota() {
        let is_exceeded = |text| {
            let mut watch = QuotaWatch::default();
            for now_ns in [0, PATIENCE_NS] {
                watch.read(now_ns, 1);
                watch.refused(now_ns, 1, (Failure::Refused, text), true);
            }
            watch.exceeded.is_some()
        };
        let texts = ["enough", "Leadership transfer in progress", "no quorum"];
        assert_eq!(texts.map(is_exceeded), [true, false, false]);
    }

    #[test]
    fn only_lasting_refusals_that_no_fault_explains_count() {
        for (script, expected) in [
            ("read no wait read no", [true, true, true]),
            ("read no read no", [false; 3]),
            ("read no written wait read no", [false; 3]),
            ("read no wait no", [true, false, false]),
            ("cut read no wait read no", [true, false, false]),
            ("cut heal read no wait read no", [true, true, false]),
            ("disk written heal read no wait read no", [false; 3]),
            ("disk heal written read no wait read no", [true; 3]),
        ] {
            let is_exceeded = |failure| {
                let (mut watch, mut now_ns) = (QuotaWatch::default(), 0);
                script.split(' ').for_each(|step| match step {
                    "read" => watch.read(now_ns, 1),
                    "no" => watch.refused(now_ns, 1, (failure, ""), false),
                    "written" => watch.written(),
                    "wait" => now_ns += PATIENCE_NS,
                    "heal" => watch.faults.clear(),
                    fault => watch.fault_begins(1, fault != "cut"),
                });
                watch.exceeded.is_some()
            };
            assert_eq!(
                [Failure::Exhausted, Failure::Refused, Failure::Other].map(is_exceeded),
                expected,
                "{script}"
            );
        }
    }
}
