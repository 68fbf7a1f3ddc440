//! Writes the sequence of a cluster's first start: nodes that start late, and faults before the first leader and the first write.
//!
//! Nothing is known about the nodes yet, so the roles select random ones.

use whitewater_checker::internal::FaultCoverage;

use super::Generator;
use crate::nemesis::Block;
use crate::plan::pools::{CatalogueEntry, ClusterTraits};
use crate::rng::{Stream, stratified};

/// Each is one branch of the sequence. The seed chooses among words that `|` separates, and `CRASH` is the target's kind of crash.
const BRANCHES: [&str; 6] = [
    // One node is alone for long enough to found a cluster of its own.
    "kill followers|followers|minority|chosen for 1.2..3 elections",
    "kill leader|chosen for 50..600ms",
    // A node that has stored only a part of its first state must not take that for a cluster.
    "CRASH leader|chosen|all on step within 2s anyway for moment",
    "CRASH leader|minority|all after 10..400ms for moment",
    "CRASH previous|all on election|new-leader within 4 elections plus 0..20ms anyway for moment at-once",
    "isolate|isolate-each|hold|drop-incoming or wait leader|leader+others|followers after 1..200ms for 1..3 elections",
];

/// One seed in three has such a sequence, if the target claims to survive it.
pub(in crate::plan) fn first_start(
    seed: u64,
    cluster: ClusterTraits,
    pools: &[Vec<CatalogueEntry>],
) -> Option<Block> {
    let is_due = stratified(seed, "first start", &[true, false, false]);
    let crash = cluster.admin.first_start_crash.filter(|_| is_due)?;
    let covered = FaultCoverage::default();
    let mut generator = Generator::new(seed, cluster, pools, &covered);
    generator.rng = Stream::FirstStart.of(seed);
    let mut branches = BRANCHES;
    generator.rng.shuffle(&mut branches);
    let lines = branches[..2].join(" optional\n").replace("CRASH", crash);
    let text = format!("sequence {{\nwait on first-start\nparallel {{\n{lines} optional\n}}\n}}");
    let text = generator.choose_words(&text);
    generator.read(&text).pop()?.pop()
}
