//! Spends a comparison's seeds on the change: repeats the sequences and the settings that have reached changed lines.

use whitewater_checker::internal::StoredFault;
use whitewater_schedule::nemesis::Block;
use whitewater_schedule::plan::Plan;
use whitewater_schedule::program::Timeline;
use whitewater_schedule::rng::SeededRng;
use whitewater_schedule::timing::Timing;
use whitewater_target::choices::Chosen;

/// The part of a run that has reached changed lines.
#[derive(Clone, Debug)]
pub(super) struct Focus {
    pub(super) nodes: u32,
    pub(super) choices: Chosen,
    /// Sequences, and the faults outside them as sequences of one statement.
    sequences: Vec<Block>,
    /// The sum of its lines, each divided by the number of runs that had reached it.
    pub(super) worth: f64,
}

impl Focus {
    /// `reached` has the time of each changed line, and the number of its runs. `None` if no fault led to one.
    pub(super) fn new(plan: &Plan, faults: &[StoredFault], reached: &[(u64, u32)]) -> Option<Self> {
        let last_before = |at_ns: u64| {
            let begun = faults.iter().filter(|it| it.started_at_ns.is_some_and(|it| it <= at_ns));
            let id = begun.max_by_key(|it| it.started_at_ns)?.planned_id();
            plan.faults.iter().find(|it| it.id == id)
        };
        let (blocks, mut sequences) = (plan.blocks(), Vec::new());
        for fault in reached.iter().filter_map(|it| last_before(it.0)) {
            let own = blocks
                .iter()
                .find(|it| it.has(fault.id) && it.step.as_sequence().is_some())
                .cloned();
            let sequence = own.unwrap_or_else(|| Block::single(fault.clone()));
            if !sequences.contains(&sequence) {
                sequences.push(sequence);
            }
        }
        let worth = reached.iter().map(|it| 1.0 / f64::from(it.1)).sum();
        (!sequences.is_empty()).then(|| Self {
            nodes: plan.nodes,
            choices: plan.choices.clone(),
            sequences,
            worth,
        })
    }

    /// Puts one of its sequences before each of the plan's own, with new random choices, as far as the time allows.
    pub(super) fn weave_into(&self, mut plan: Plan) -> Plan {
        let (mut own, mut timeline) = (plan.blocks(), Timeline::default());
        let is_opening = |it: &&Block| it.is_first_start() || !it.faults[0].optional;
        let opening = own.iter().take_while(is_opening).count();
        for block in own.drain(..opening) {
            timeline.at_ms = block.start_ms();
            timeline.push(block, Timing::default());
        }
        let (rng, mut chains) = (&mut SeededRng::new(plan.seed, 0), Block::chains(&own));
        while timeline.at_ms < plan.time_ms {
            let mut focus = self.sequences[rng.index(self.sequences.len())].clone();
            if let Some(sequence) = focus.step.as_sequence_mut() {
                (sequence.before_ms, sequence.at_once) = (Some(plan.time_ms), false);
            }
            for fault in &mut focus.faults {
                (fault.pick, fault.optional) =
                    (rng.below(whitewater_schedule::nemesis::PICK_END), true);
            }
            timeline.push(focus, Timing::default());
            chains
                .next()
                .into_iter()
                .flatten()
                .for_each(|it| timeline.push(it.clone(), Timing::default()));
        }
        let before = (plan.faults, plan.program);
        (plan.faults, plan.program) = timeline.merged(Vec::new());
        let families = plan.faults.iter().filter_map(|it| {
            Some(whitewater_schedule::nemesis::find(&it.fault)?.0.name.to_owned())
        });
        for family in families.collect::<Vec<_>>() {
            if !plan.families.contains(&family) && !plan.extras.contains(&family) {
                plan.extras.push(family);
            }
        }
        if plan.validate().is_err() {
            (plan.faults, plan.program) = before;
        }
        plan
    }
}
