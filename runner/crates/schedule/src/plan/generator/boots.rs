//! Kills a node at each durability step of its boot, once in a campaign.
//!
//! A boot repairs and rotates files, and a crash in that work can leave a node unable to start. Walks seldom get past the first few
//! of these steps, although they are the cheapest to reach: every boot takes them, and a crashed boot ends early.

use whitewater_checker::internal::StepCoverage;

use super::{Chain, Generator};

/// More would let one damaged node hide the result of too many crashes.
const CRASHES_MAX: u64 = 12;
/// The crashes may take one part in so many of a run.
const TIME_PARTS: u64 = 6;
/// The time that a crashed node is down, and that the halt at its step takes.
const DOWN_MS: u64 = 100;

impl Generator<'_> {
    /// As many crashes as earlier runs have left steps, so none in a first run. The event `step` selects those that have had no crash.
    pub(super) fn interrupted_boots(&mut self) -> Option<Chain> {
        let boot_ms = self.repertoire.cluster.timing.boot_ms;
        let affordable = self.brief.time_ms / TIME_PARTS / (boot_ms + DOWN_MS);
        let count = steps_left(&self.brief.covered.steps).min(affordable).min(CRASHES_MAX);
        if count == 0 {
            return None;
        }
        // In the second half of its wait, a fault also accepts a step that has had a crash. By then the boot is over.
        let within_ms = 2 * boot_ms + DOWN_MS;
        // A power loss would undo each step that no sync has followed, so most of them would leave the same files. It comes last, and
        // takes away what the boots have found and relied on without a sync.
        let text = format!(
            "sequence {{
               start down: crash chosen for moment
               repeat {count} {{
                 start down: kill chosen on step within {within_ms}ms anyway for moment replacing down
               }}
               stop down
               crash chosen for moment
             }}"
        );
        self.read(&text).pop()
    }
}

/// The steps of an ordinary boot that have had no crash. Those of an empty or a damaged node are much rarer, and would be awaited in vain.
fn steps_left(steps: &[StepCoverage]) -> u64 {
    let of_boots = || steps.iter().filter(|it| it.step.at_boot);
    let most_seen = of_boots().map(|it| it.seen).max().unwrap_or(0);
    of_boots().filter(|it| it.seen >= most_seen / 10 && (it.before, it.after) == (0, 0)).count()
        as u64
}
