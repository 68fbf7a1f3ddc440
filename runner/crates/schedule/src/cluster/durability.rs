//! Learns the steps with which a server makes its data durable, and chooses one to crash it at.
//!
//! Nearly all calls are syncs of the log, so a randomly timed crash almost never lands in a snapshot
//! or a compaction. A waiting fault therefore accepts only the rarest steps at first, and more
//! common ones as its time runs out. This module only decides; it does not intercept any call.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

pub use whitewater_checker::internal::{CrashPoint, Side};
use whitewater_checker::internal::{DurabilityStep, StepCoverage};

/// The most distinct steps. Further files count as [`OTHER_FILES`].
const STEPS_MAX: usize = 200;
const OTHER_FILES: &str = "(other files)";
/// A step is rare if the most frequent one is taken this many times as often.
const RARE_FACTOR: u32 = 10;

/// The step that a fault wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StepChoice {
    Rarest,
    /// The one that the program names.
    Named(CrashPoint),
    /// A rare step with a side on which this run has not crashed a node yet.
    New,
    AnySync,
    /// The first rare step that is new to this sequence. A crashed node begins its work again, so
    /// successive crashes visit each step of that work, even if it shares them with more frequent work.
    Next {
        sequence: Option<u32>,
    },
}

/// A fault that is waiting for a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepWait {
    /// The fault's id.
    pub fault: u32,
    /// The nodes that it may hit, or `None` for all.
    pub nodes: Option<Vec<u32>>,
    pub choice: StepChoice,
    pub span_ns: Range<u64>,
    /// Whether the other threads must keep running, which is only possible before the call.
    pub holds_thread: bool,
}

/// The steps of all nodes in a run.
#[derive(Debug, Default)]
pub struct DurabilitySteps {
    steps: BTreeMap<DurabilityStep, StepCoverage>,
    /// The crashes before and after each step in earlier runs.
    earlier: BTreeMap<DurabilityStep, (u32, u32)>,
    /// The steps that [`StepChoice::Next`] has chosen for each sequence.
    visited: BTreeSet<(Option<u32>, DurabilityStep)>,
}

impl DurabilitySteps {
    pub fn new(earlier: &[StepCoverage]) -> Self {
        let earlier = earlier.iter().map(|it| (it.step.clone(), (it.before, it.after))).collect();
        Self { earlier, ..Self::default() }
    }

    /// Counts a step that a node is about to take. Returns where to halt the node for the waiting fault.
    pub fn take(
        &mut self,
        node: u32,
        mut step: DurabilityStep,
        wait: Option<&StepWait>,
        now_ns: u64,
    ) -> Option<CrashPoint> {
        if self.steps.len() >= STEPS_MAX && !self.steps.contains_key(&step) {
            step.file = OTHER_FILES.into();
        }
        let new = || StepCoverage { step: step.clone(), ..StepCoverage::default() };
        let seen = &mut self.steps.entry(step.clone()).or_insert_with(new).seen;
        *seen = seen.saturating_add(1);
        let wait = wait.filter(|it| it.span_ns.contains(&now_ns))?;
        if wait.nodes.as_ref().is_some_and(|nodes| !nodes.contains(&node)) {
            return None;
        }
        let Range { start, end } = wait.span_ns;
        let side = match wait.choice {
            StepChoice::Named(ref point) => (point.step == step).then_some(point.side),
            StepChoice::AnySync => (step.call == "sync").then_some(Side::Before),
            StepChoice::Next { sequence } => {
                let is_wanted = !step.at_boot && self.is_rare(&step);
                (is_wanted && self.visited.insert((sequence, step.clone()))).then_some(Side::After)
            }
            StepChoice::New => {
                let StepCoverage { before, after, .. } = self.steps[&step];
                let sides = [self.side(&step), Side::Before, Side::After].into_iter();
                let mut new =
                    sides.filter(|side| (if *side == Side::Before { before } else { after }) == 0);
                // The steps of a boot are many and easy to reach, so they get the crashes that the others leave.
                let is_due = !step.at_boot || now_ns - start >= (end - start) / 4;
                new.next().filter(|_| is_due && self.is_rare(&step))
            }
            StepChoice::Rarest => {
                let is_due = now_ns - start >= (end - start) / 100 * self.wait_percent(&step);
                is_due.then(|| self.side(&step))
            }
        }?;
        Some(CrashPoint { side: if wait.holds_thread { Side::Before } else { side }, step })
    }

    fn is_rare(&self, step: &DurabilityStep) -> bool {
        let seen = self.steps[step].seen;
        self.steps.values().any(|other| seen <= other.seen / RARE_FACTOR)
    }

    /// How much of its time a fault waits for a better step than this one.
    fn wait_percent(&self, step: &DurabilityStep) -> u64 {
        let is_rare = |step: &DurabilityStep| self.is_rare(step);
        let crashes =
            |step| <[u32; 2]>::from(self.crashes(step)).map(u64::from).iter().sum::<u64>();
        let rivals = || self.steps.keys().filter(|it| it.at_boot == step.at_boot);
        let is_least_hit = rivals()
            .filter(|it| is_rare(it) == is_rare(step))
            .all(|it| crashes(it) >= crashes(step));
        match (is_rare(step), is_least_hit) {
            (true, true) => 0,
            (true, false) => 50,
            (false, true) if !rivals().any(is_rare) => 0,
            (false, true) => 70,
            (false, false) => 85,
        }
    }

    /// The side with fewer crashes. The instant before a call is usually much like the one after the
    /// previous call, except that a new or truncated file is only empty until the next write.
    fn side(&self, step: &DurabilityStep) -> Side {
        let (before, after) = self.crashes(step);
        let leaves_empty_file = matches!(step.call.as_str(), "create" | "truncate");
        if after < before || after == before && leaves_empty_file {
            Side::After
        } else {
            Side::Before
        }
    }

    fn crashes(&self, step: &DurabilityStep) -> (u32, u32) {
        let (own, (before, after)) =
            (&self.steps[step], self.earlier.get(step).copied().unwrap_or_default());
        (before.saturating_add(own.before), after.saturating_add(own.after))
    }

    pub fn note_crash(&mut self, point: &CrashPoint) {
        let Some(step) = self.steps.get_mut(&point.step) else { return };
        match point.side {
            Side::Before => step.before += 1,
            Side::After => step.after += 1,
        }
    }

    /// Whether a file is synced far less often than another one. Numbered files never count, because
    /// they are usually snapshots or segments that will not be written again.
    pub fn is_unsynced(&self, pattern: &str) -> bool {
        let syncs = || self.steps.values().filter(|it| it.step.call == "sync");
        let own = syncs().filter(|it| it.step.file == pattern).map(|it| it.seen).max().unwrap_or(0);
        !pattern.contains('*') && syncs().any(|it| it.seen / RARE_FACTOR > own)
    }

    /// The steps of this run.
    pub fn coverage(&self) -> Vec<StepCoverage> {
        self.steps.values().cloned().collect()
    }
}

/// Replaces each word that contains a digit with `*`, so that all log segments or snapshots have the
/// same pattern. In `log12`, only the number is replaced.
pub fn file_pattern(path: &str) -> String {
    let is_separator = |letter: char| !letter.is_ascii_alphanumeric();
    let mut pattern = String::new();
    for part in path.split_inclusive(is_separator) {
        let (word, separator) = part.split_at(part.trim_end_matches(is_separator).len());
        let stem = word.trim_end_matches(|letter: char| letter.is_ascii_digit());
        let is_name = stem.bytes().all(|it| it.is_ascii_lowercase())
            && !stem.bytes().all(|it| it.is_ascii_hexdigit());
        match word.bytes().any(|letter| letter.is_ascii_digit()) {
            false => pattern.push_str(word),
            true => pattern.extend([if is_name { stem } else { "" }, "*"]),
        }
        pattern.push_str(separator);
    }
    pattern
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(call: &str, file: &str) -> DurabilityStep {
        DurabilityStep { call: call.into(), file: file.into(), at_boot: false }
    }

    fn wait() -> StepWait {
        StepWait {
            holds_thread: false,
            fault: 1,
            nodes: Some(vec![2]),
            choice: StepChoice::Rarest,
            span_ns: 0..1_000,
        }
    }

    /// Runs a server that syncs its log a hundred times and then writes a snapshot, until it is crashed.
    fn crash(steps: &mut DurabilitySteps, wait: Option<&StepWait>) -> Option<String> {
        let snapshot = [step("create", "tmp"), step("sync", "tmp"), step("rename", "tmp")];
        let calls = std::iter::repeat_n(step("sync", "log"), 100).chain(snapshot).cycle();
        let point = calls.zip(0..1_000).find_map(|(call, now)| steps.take(2, call, wait, now))?;
        steps.note_crash(&point);
        Some(point.to_string().replace(" its call to", ""))
    }

    #[test]
    fn each_rare_step_is_hit_before_any_is_repeated() {
        let mut steps = DurabilitySteps::default();
        assert_eq!(crash(&mut steps, None), None);
        let hits: Vec<_> = (0..6).filter_map(|_| crash(&mut steps, Some(&wait()))).collect();
        let first = ["after create tmp", "before sync tmp", "before rename tmp"];
        let second = ["before create tmp", "after sync tmp", "after rename tmp"];
        assert_eq!(hits, [first, second].concat());
    }

    #[test]
    fn each_sequence_visits_every_rare_step_once_and_in_order() {
        let mut steps = DurabilitySteps::default();
        crash(&mut steps, None);
        for sequence in [Some(1), Some(2)] {
            let wait = StepWait { choice: StepChoice::Next { sequence }, ..wait() };
            let hits: Vec<_> = (0..5).filter_map(|_| crash(&mut steps, Some(&wait))).collect();
            assert_eq!(hits, ["after create tmp", "after sync tmp", "after rename tmp"]);
        }
    }

    #[test]
    fn a_named_step_is_hit_every_time_however_common_it_is() {
        for (call, file) in [("rename", "tmp"), ("sync", "log")] {
            let point = CrashPoint { step: step(call, file), side: Side::After };
            let wait = StepWait { choice: StepChoice::Named(point), ..wait() };
            let mut steps = DurabilitySteps::default();
            for _ in 0..3 {
                assert_eq!(crash(&mut steps, Some(&wait)), Some(format!("after {call} {file}")));
            }
        }
    }

    #[test]
    fn an_armed_crash_takes_a_step_of_a_boot_only_after_a_while() {
        let mut steps = DurabilitySteps::default();
        crash(&mut steps, None);
        let wait = StepWait { choice: StepChoice::New, ..wait() };
        let mut halts = |at_boot, now| {
            let step = DurabilityStep { at_boot, ..step("rename", "meta") };
            steps.take(2, step, Some(&wait), now).is_some()
        };
        assert_eq!([halts(false, 0), halts(true, 0), halts(true, 300)], [true, false, true]);
    }

    #[test]
    fn a_run_continues_where_earlier_ones_stopped() {
        let mut earlier = Vec::new();
        for expected in ["after create tmp", "before sync tmp"] {
            let mut steps = DurabilitySteps::new(&earlier);
            crash(&mut steps, None);
            assert_eq!(crash(&mut steps, Some(&wait())).unwrap(), expected);
            earlier = steps.coverage();
        }
    }

    #[test]
    fn a_fault_only_halts_its_own_nodes_while_it_waits() {
        let mut steps = DurabilitySteps::default();
        let wait = StepWait { choice: StepChoice::AnySync, ..wait() };
        let mut halts =
            |node, call, now| steps.take(node, step(call, "log"), Some(&wait), now).is_some();
        assert!(halts(2, "sync", 0));
        assert!(!halts(1, "sync", 0) && !halts(2, "rename", 0) && !halts(2, "sync", 1_000));
    }

    #[test]
    fn numbered_files_share_a_pattern_and_other_names_are_bounded() {
        for (path, pattern) in [
            ("member/wal/0000000000000000-00000000000a1f.wal", "member/wal/*-*.wal"),
            ("snap/tmp1234", "snap/tmp*"),
            ("ab12/MANIFEST-000005", "*/MANIFEST-*"),
            ("données/raft.db", "données/raft.db"),
        ] {
            assert_eq!(file_pattern(path), pattern);
        }
        let mut steps = DurabilitySteps::default();
        (0..1_000).for_each(|it| drop(steps.take(1, step("sync", &it.to_string()), None, 0)));
        assert_eq!(steps.coverage().len(), STEPS_MAX + 1);
    }
}
