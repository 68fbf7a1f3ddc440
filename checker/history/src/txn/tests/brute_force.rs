//! The oracle: tries every execution of a history on a model database.

use super::case::{Case, Op, Txn};
use crate::history::Outcome;
use crate::txn::level::{Isolation, Level, Timing};

#[derive(Clone, Copy, PartialEq)]
enum Phase {
    Waiting,
    /// It began when the database had this many versions.
    Running(usize),
    Committed,
}

struct Execution<'a> {
    case: &'a Case,
    level: Level,
    phases: Vec<Phase>,
    /// The whole database after each commit.
    versions: Vec<Vec<Vec<u32>>>,
}

pub(in crate::txn) fn holds(case: &Case, level: Level) -> bool {
    let phases = vec![Phase::Waiting; case.txns.len()];
    let versions = vec![vec![Vec::new(); case.is_register.len()]];
    Execution { case, level, phases, versions }.can_finish()
}

impl Execution<'_> {
    fn can_finish(&mut self) -> bool {
        let all = || self.case.txns.iter().zip(&self.phases);
        let is_done =
            all().all(|(txn, phase)| txn.outcome != Outcome::Ok || *phase == Phase::Committed);
        if is_done {
            // Committing more transactions with an unknown outcome cannot explain a read.
            return self.level.isolation() > Isolation::Uncommitted
                || self.case.txns.iter().all(|txn| self.reads_are_valid(txn));
        }
        let is_running = |phase: &Phase| matches!(phase, Phase::Running(_));
        let may_begin =
            self.level.isolation() == Isolation::Snapshot || !self.phases.iter().any(is_running);
        (0..self.phases.len()).any(|index| {
            let (txn, phase, versions) =
                (&self.case.txns[index], self.phases[index], self.versions.len());
            self.phases[index] = match phase {
                Phase::Waiting if may_begin && self.may_begin(txn) => Phase::Running(versions),
                Phase::Running(since) if self.commit(txn, since) => Phase::Committed,
                _ => return false,
            };
            let is_found = self.can_finish();
            self.phases[index] = phase;
            self.versions.truncate(versions);
            is_found
        })
    }

    fn may_begin(&self, txn: &Txn) -> bool {
        let must_wait = |(other, phase): (&Txn, &Phase)| {
            let is_own = other.process == txn.process && other.start < txn.start;
            let precedes = match self.level.timing() {
                Timing::Any => false,
                Timing::Session => is_own,
                Timing::RealTime => is_own || other.end < txn.start,
            };
            precedes && other.outcome == Outcome::Ok && *phase != Phase::Committed
        };
        txn.outcome != Outcome::Fail
            && !self.case.txns.iter().zip(&self.phases).any(must_wait)
            && (self.level.isolation() == Isolation::Uncommitted || self.reads_are_valid(txn))
    }

    fn commit(&mut self, txn: &Txn, since: usize) -> bool {
        let mut state = self.versions[self.versions.len() - 1].clone();
        for (key, content) in state.iter_mut().enumerate() {
            if txn.puts(key).next().is_some() && *content != self.versions[since - 1][key] {
                return false;
            }
            txn.puts(key).for_each(|value| self.case.apply(key, content, value));
        }
        self.versions.push(state);
        true
    }

    fn reads_are_valid(&self, txn: &Txn) -> bool {
        let mut own = vec![Vec::new(); self.case.is_register.len()];
        txn.outcome != Outcome::Ok
            || txn.ops.iter().all(|op| match op {
                Op::Put { key, value } => {
                    own[*key].push(*value);
                    true
                }
                Op::Get { key, result } => self.may_read(txn, *key, &own[*key], result),
            })
    }

    fn may_read(&self, txn: &Txn, key: usize, own: &[u32], result: &[u32]) -> bool {
        let gives_result = |version: &Vec<Vec<u32>>| {
            let mut content = version[key].clone();
            own.iter().for_each(|&value| self.case.apply(key, &mut content, value));
            content == result
        };
        let latest = &self.versions[self.versions.len() - 1];
        match self.level.isolation() {
            Isolation::Committed if own.is_empty() => self.versions.iter().any(gives_result),
            Isolation::Uncommitted if own.is_empty() || !self.case.is_register[key] => {
                let Some(others) = result.strip_suffix(own) else { return false };
                let writer = |value: u32| {
                    self.case.txns.iter().find(|other| other.puts(key).any(|put| put == value))
                };
                let is_of_another =
                    |value: &u32| writer(*value).is_some_and(|it| !std::ptr::eq(it, txn));
                let is_new = |at: usize| !result[..at].contains(&result[at]);
                let is_committed = |value: &u32| latest[key].contains(value);
                let committed: Vec<u32> = result.iter().copied().filter(is_committed).collect();
                others.iter().all(is_of_another)
                    && (0..result.len()).all(is_new)
                    && latest[key].starts_with(&committed)
            }
            _ => gives_result(latest),
        }
    }
}
