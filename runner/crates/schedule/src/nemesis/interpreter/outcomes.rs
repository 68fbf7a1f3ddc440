//! Records what became of each statement, and keeps a program from passing unless it has happened as written.
//!
//! A statement can miss by chance: a short partition meets no traffic, or an event does not come. That says nothing about
//! the server, so its sequence is tried again. All required statements must happen in one try.

use whitewater_checker::internal::{MILLISECOND, SkipCause, StatementOutcome, StatementRecord};
use whitewater_checker::recording::fault::{FaultRecord, Scope};

use super::Interpreter;
use crate::nemesis::active_fault::ActiveFault;
use crate::nemesis::catalogue::SkipReason;
use crate::nemesis::{Block, FaultBackend, FaultUpdate, Statement};

pub const RETRIES_MAX: u32 = 3;
/// The time for the further tries of all sequences. The fault phase may overrun by more than this.
const RETRY_BUDGET_NS: u64 = 45_000 * MILLISECOND;

/// One try of an outermost sequence.
#[derive(Debug)]
pub(super) struct Attempt {
    block: Block,
    begun_ns: u64,
    /// The node that `same-node` meant at its start.
    last_hit: Option<u32>,
    /// The number of statements that had an effect without any timeout.
    proven: usize,
    /// A sentence for each required statement that has not happened.
    misses: Vec<String>,
    /// Whether another try would miss again, or could harm a node that has not recovered.
    is_final: bool,
}

impl Attempt {
    pub(super) fn new(block: Block, begun_ns: u64, last_hit: Option<u32>) -> Self {
        Self { block, begun_ns, last_hit, proven: 0, misses: Vec::new(), is_final: false }
    }

    pub(super) fn has_only(&self, id: u32) -> bool {
        self.block.faults.len() == 1 && self.block.has(id)
    }
}

#[derive(Debug, Default)]
pub(super) struct Retries {
    /// The tries of the current sequence, without the first.
    count: u32,
    spent_ns: u64,
    pub(super) last_id: u32,
    /// In a program with an `at`, another try would change what overlaps.
    pub(super) are_impossible: bool,
}

impl Interpreter {
    pub(super) fn note_end(&mut self, fault: &ActiveFault, backend: &dyn FaultBackend) {
        let now_ns = backend.now_ns();
        let ActiveFault { planned, record, .. } = fault;
        let pause_ms = planned.rest_ms + if planned.is_started { 0 } else { planned.then_ms };
        self.rests_ns.insert(planned.id, now_ns + pause_ms * MILLISECOND);
        if let Some(attempt) = self.attempt_of(planned) {
            attempt.proven += usize::from(record.effective && !fault.has_timed_out);
            attempt.is_final |=
                record.healed_at_ns.is_none() || fault.has_missed_write() && !planned.optional;
        }
        let (outcome, advice) = match () {
            () if fault.has_missed_write() => (
                StatementOutcome::TimedOut,
                " in its `until`; if that is expected, raise its `within` or add `anyway`",
            ),
            () if self.is_stopped => (StatementOutcome::Interrupted, ""),
            () if self.late.contains(&planned.id) => {
                (StatementOutcome::Late, " for its `at`; use a later time, or `after`")
            }
            () if !record.effective => (
                StatementOutcome::NoEffect,
                "; check that its nodes run and that it lasts long enough, or add `optional`",
            ),
            () if fault.has_missed_successor(backend) => {
                (StatementOutcome::NoEffect, ": another node was elected")
            }
            () if record.scope == Some(Scope::Members) && record.healed_at_ns.is_none() => (
                StatementOutcome::NotUndone,
                "; use `start`, and stop it after the faults that keep its node from joining",
            ),
            () => (StatementOutcome::Happened, ""),
        };
        self.note_outcome(
            planned,
            record,
            (outcome, advice),
            record.started_at_ns.map(|it| (it, now_ns)),
        );
    }

    pub(super) fn note_skip(
        &mut self,
        planned: &Statement,
        record: &FaultRecord,
        reason: &SkipReason,
    ) {
        let cause = reason.cause();
        if let Some(attempt) = self.attempt_of(planned) {
            attempt.is_final |=
                !planned.optional && !matches!(cause, SkipCause::NoTrigger | SkipCause::NoLeader);
        }
        // For any other fault, the pass criteria decide.
        if planned.line > 0 || planned.is_wait() {
            let outcome = if cause == SkipCause::NoTrigger {
                StatementOutcome::TimedOut
            } else {
                StatementOutcome::Skipped
            };
            let record = FaultRecord { effects: vec![reason.to_string()], ..record.clone() };
            self.note_outcome(planned, &record, (outcome, &format!(": {reason}")), None);
        }
    }

    fn note_outcome(
        &mut self,
        planned: &Statement,
        record: &FaultRecord,
        (outcome, detail): (StatementOutcome, &str),
        span_ns: Option<(u64, u64)>,
    ) {
        let Statement { id, line, .. } = *planned;
        if planned.line > 0 {
            let (nodes, evidence, is_retry) =
                (record.nodes.clone(), record.effects.clone(), planned.repeats.is_some());
            self.notes.push(FaultUpdate::Statement(StatementRecord {
                id,
                line,
                outcome,
                nodes,
                span_ns,
                evidence,
                is_retry,
            }));
        }
        let place = match outcome {
            // A run that is stopped early has its own reason.
            StatementOutcome::Happened | StatementOutcome::Interrupted => return,
            _ if planned.optional => return,
            _ if planned.line > 0 => format!("line {line} of the program"),
            StatementOutcome::TimedOut => format!("statement {id} of the plan"),
            _ => return,
        };
        let text = format!("{place} ({}) {}{detail}", record.name, outcome.words());
        match self.attempt_of(planned).filter(|_| planned.line > 0) {
            Some(attempt) if attempt.misses.contains(&text) => {}
            Some(attempt) => attempt.misses.push(text),
            None => self.notes.push(FaultUpdate::Incomplete(text)),
        }
    }

    fn attempt_of(&mut self, planned: &Statement) -> Option<&mut Attempt> {
        self.running.as_mut().map(|it| &mut it.1).filter(|it| it.block.has(planned.id))
    }

    /// Counts a sequence that has ended, and queues it again if it has missed by chance.
    pub(super) fn conclude(&mut self, attempt: Attempt, now_ns: u64) {
        let Attempt { block, misses, .. } = attempt;
        self.concluded
            .extend(block.name().map(|it| (it.into(), attempt.proven == block.faults.len())));
        let spent_ns = self.retries.spent_ns + (now_ns - attempt.begun_ns);
        let is_final = attempt.is_final
            || self.is_stopped
            || self.has_exceeded_bound()
            || self.retries.are_impossible;
        if misses.is_empty()
            || is_final
            || self.retries.count == RETRIES_MAX
            || spent_ns > RETRY_BUDGET_NS
        {
            self.retries.count = 0;
            return self.notes.extend(misses.into_iter().map(FaultUpdate::Incomplete));
        }
        self.notes
            .push(FaultUpdate::Info(format!("trying the sequence again, because {}", misses[0])));
        (self.retries.count, self.retries.spent_ns, self.last_hit) =
            (self.retries.count + 1, spent_ns, attempt.last_hit);
        self.retry(block);
    }

    /// Makes a sequence the next one again, once the cluster has recovered. Its statements get new ids.
    pub fn retry(&mut self, mut block: Block) {
        block.faults.iter_mut().for_each(|it| it.repeats = it.repeats.or(Some(it.id)));
        if let Some(sequence) = block.step.as_sequence_mut() {
            (sequence.before_ms, sequence.at_once) = (None, false);
        }
        let first = self.retries.last_id + 1;
        self.retries.last_id += block.faults.len() as u32;
        if !self.is_stopped {
            self.queued.push_front(block.numbered_from(first));
        }
    }
}
