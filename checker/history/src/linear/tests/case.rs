//! A small test history, which can be checked by brute force and written as JSON lines.

use std::fmt::Write as _;

use super::shape::NEVER_RETURNS;
use super::word::{Ending, Word};
use crate::generate::Random;
use crate::object::ModelKind;

/// The most operations in a case, limited by the size of a packed list.
const OPERATIONS_MAX: usize = 16;

/// An invocation or a completion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CaseEvent {
    Begin(usize),
    /// The operation completes with a result or a failure. An operation without this event has an
    /// unknown outcome.
    End(usize),
}

/// A history of one object.
#[derive(Clone, Debug)]
pub(super) struct Case {
    pub(super) model: ModelKind,
    pub(super) labels: Vec<(Word, Ending)>,
    pub(super) moments: Vec<CaseEvent>,
}

impl Case {
    /// Builds a case from a shape and its labels. The seed shuffles adjacent events of the same
    /// kind, which cannot affect the verdict.
    pub(super) fn of_shape(
        model: ModelKind,
        shape: &[(u8, u8)],
        labels: &[(Word, Ending)],
        seed: u64,
    ) -> Case {
        let mut random = Random::new(seed);
        let mut moments = Vec::with_capacity(2 * shape.len());
        let turns = shape.iter().map(|&(begin, _)| begin).max().map_or(0, |last| last + 1);
        for turn in 0..turns {
            let of = |chosen: fn(&(u8, u8)) -> u8, make: fn(usize) -> CaseEvent| {
                let indices = (0..shape.len()).filter(move |&index| chosen(&shape[index]) == turn);
                indices.map(make).collect::<Vec<_>>()
            };
            for mut run in [of(|one| one.0, CaseEvent::Begin), of(|one| one.1, CaseEvent::End)] {
                for index in (1..run.len()).rev() {
                    run.swap(index, random.below(index as u64 + 1) as usize);
                }
                moments.extend(run);
            }
        }
        debug_assert!(shape.iter().all(|one| one.1 == NEVER_RETURNS || one.1 < turns));
        Case { model, labels: labels.to_vec(), moments }
    }

    /// Whether each process has at most one open operation, and none after an operation with an
    /// unknown outcome.
    pub(super) fn is_well_formed(&self) -> bool {
        let mut open: Vec<u8> = Vec::new();
        self.moments.iter().all(|&moment| match moment {
            CaseEvent::Begin(index) => self.labels[index].0.process().is_none_or(|process| {
                open.push(process);
                open.iter().filter(|&&other| other == process).count() == 1
            }),
            CaseEvent::End(index) => {
                open.retain(|&process| Some(process) != self.labels[index].0.process());
                true
            }
        })
    }

    /// The most elements that could be dequeued.
    pub(super) fn added(&self) -> usize {
        let adds = |label: &&(Word, Ending)| matches!(label, (Word::Add(_), ending) if *ending != Ending::Failed);
        self.labels.iter().filter(adds).count()
    }

    /// Decides linearizability by brute force: for every subset of operations, it computes all
    /// states that a valid order can reach. A drain counts as a sequence of dequeues.
    pub(super) fn has_order(&self) -> bool {
        let has_result = |index: usize| match self.labels[index].1 {
            Ending::Answered => true,
            Ending::Failed => false,
            // A read without a result constrains nothing.
            Ending::Unknown => !matches!(self.labels[index].0, Word::Read(_)),
        };
        let taken_max = self.added();
        let mut parts: Vec<Word> = Vec::new();
        let mut own: Vec<std::ops::Range<usize>> = Vec::new();
        for (index, (word, _)) in self.labels.iter().enumerate() {
            let begin = parts.len();
            if has_result(index) {
                parts.extend(word.parts(taken_max));
            }
            own.push(begin..parts.len());
        }
        let mut before = vec![0usize; parts.len()];
        let mut required = 0usize;
        for &moment in &self.moments {
            match moment {
                CaseEvent::Begin(index) => {
                    for part in own[index].clone() {
                        let in_turn = if part > own[index].start { 1 << (part - 1) } else { 0 };
                        before[part] = required | in_turn;
                    }
                }
                CaseEvent::End(index) => own[index].clone().for_each(|part| required |= 1 << part),
            }
        }
        let mut states: Vec<Vec<u64>> = vec![Vec::new(); 1 << parts.len()];
        states[0].push(0);
        for done in 0..1usize << parts.len() {
            if states[done].is_empty() {
                continue;
            }
            if done & required == required {
                return true;
            }
            for (part, word) in parts.iter().enumerate() {
                if done >> part & 1 == 1 || before[part] & !done != 0 {
                    continue;
                }
                for at in 0..states[done].len() {
                    for next in word.steps(self.model, states[done][at]) {
                        let target = &mut states[done | 1 << part];
                        if !target.contains(&next) {
                            target.push(next);
                        }
                    }
                }
            }
        }
        false
    }

    /// Appends the history to `text` as key number `key`, using separate processes for each key.
    pub(super) fn write(&self, key: usize, text: &mut String) {
        let mut processes = vec![0; self.labels.len()];
        let mut free: Vec<usize> = (0..OPERATIONS_MAX).rev().collect();
        for (time, &moment) in self.moments.iter().enumerate() {
            let (index, is_end) = match moment {
                CaseEvent::Begin(index) => (index, false),
                CaseEvent::End(index) => (index, true),
            };
            if !is_end && let Some(process) = free.pop() {
                processes[index] = process;
            }
            let (word, ending) = self.labels[index];
            let (name, begin, end) = word.json(self.model);
            let (kind, more) = match (is_end, ending, word) {
                (false, ..) => ("invoke", String::new()),
                (_, Ending::Failed, _) => ("fail", ",\"error\":\"refused\"".to_owned()),
                (_, _, Word::Saw(_, 0)) => ("fail", ",\"saw\":{\"is\":null}".to_owned()),
                (_, _, Word::Saw(_, saw)) => ("fail", format!(",\"saw\":{{\"is\":{saw}}}")),
                (_, _, Word::Rejected(_)) => ("fail", String::new()),
                _ => ("ok", String::new()),
            };
            let value = if is_end && ending == Ending::Answered { end } else { begin };
            let at = key * 2 * OPERATIONS_MAX + time;
            let process = word.process().map_or(processes[index], usize::from);
            let process = key * OPERATIONS_MAX + process;
            if is_end {
                free.push(processes[index]);
            }
            let _ = writeln!(
                text,
                "{{\"process\":{process},\"type\":\"{kind}\",\"f\":\"{name}\",\"key\":\"k{key}\",\
                 \"value\":{value},\"time_ns\":{at}{more}}}"
            );
        }
    }

    pub(super) fn text(&self) -> String {
        let mut text = String::new();
        self.write(0, &mut text);
        text
    }
}
