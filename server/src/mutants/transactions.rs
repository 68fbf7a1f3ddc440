//! Mutants that break the isolation of transactions. Only the `txn` workload exposes them.
//!
//! Each is deterministic and keeps all of its state in the log or the state machine. The replicas
//! therefore agree and Raft's invariants hold, so only the isolation check can find the bug.

use bytes::Bytes;

use crate::command::Operation;
use crate::kv::{Effect, Kv};
use crate::transaction::{
    Executor, Step, Transaction, Verdict, apply_appends, evaluate, execute, values_of,
};

/// A variant of the server with one deliberate bug in its transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[non_exhaustive]
pub enum TransactionMutant {
    TwoParts,
    ReadsAtPropose,
    NoRollback,
    WriteSkew,
}

impl TransactionMutant {
    pub const ALL: &[Self] =
        &[Self::TwoParts, Self::ReadsAtPropose, Self::NoRollback, Self::WriteSkew];

    /// The name used on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::TwoParts => "txn-two-parts",
            Self::ReadsAtPropose => "txn-reads-at-propose",
            Self::NoRollback => "txn-no-rollback",
            Self::WriteSkew => "txn-write-skew",
        }
    }

    /// A description of the bug.
    pub fn broken(self) -> &'static str {
        match self {
            Self::TwoParts => {
                "only a transaction's first key is written at once, and the rest with the next one"
            }
            Self::ReadsAtPropose => {
                "a transaction reads when it is proposed, and appends when it is applied"
            }
            Self::NoRollback => "a transaction that aborts on a conflict keeps its earlier appends",
            Self::WriteSkew => "conflicts are checked for the keys written, but not the keys read",
        }
    }

    pub(crate) fn executor(self) -> Box<dyn Executor> {
        match self {
            Self::TwoParts => Box::new(TwoParts),
            Self::ReadsAtPropose => Box::new(ReadsAtPropose),
            Self::NoRollback => Box::new(NoRollback),
            Self::WriteSkew => Box::new(WriteSkew),
        }
    }
}

/// Writes the primary key and leaves the other appends as intents, as Percolator does. The next
/// writer resolves them, but read-only transactions do not look for them.
#[derive(Debug)]
struct TwoParts;

/// The key that holds the intents. Clients cannot use an empty key.
const INTENTS: &str = "";

impl Executor for TwoParts {
    fn execute(&self, transaction: &Transaction, kv: &mut Kv) -> Effect {
        let intents = kv.get(INTENTS).and_then(|it| postcard::from_bytes::<Vec<Step>>(it).ok());
        apply_appends(&intents.unwrap_or_default(), kv);
        let effect = evaluate(&transaction.steps, values_of(&transaction.steps, kv));
        let commits = matches!(effect, Effect::Written { .. });
        let appends = transaction.steps.iter().filter(|step| commits && step.suffix.is_some());
        let primary = appends.clone().next().map(|step| &step.key);
        let (now, later): (Vec<Step>, Vec<Step>) =
            appends.cloned().partition(|step| Some(&step.key) == primary);
        apply_appends(&now, kv);
        let later = postcard::to_stdvec(&later).expect("encoding into a vector cannot fail");
        kv.apply(INTENTS, &Operation::Put(Bytes::from(later)));
        effect
    }
}

/// Takes the reads from the leader's state before the entries that are still in flight.
#[derive(Debug)]
struct ReadsAtPropose;

impl Executor for ReadsAtPropose {
    fn prepare(&self, transaction: &mut Transaction, kv: &Kv) {
        take_snapshot(transaction, kv);
    }

    fn execute(&self, transaction: &Transaction, kv: &mut Kv) -> Effect {
        execute(&transaction.steps, transaction.snapshot.clone(), kv)
    }
}

/// Optimistic concurrency control that validates each key only when it gets to it, and has no undo.
#[derive(Debug)]
struct NoRollback;

impl Executor for NoRollback {
    fn prepare(&self, transaction: &mut Transaction, kv: &Kv) {
        take_snapshot(transaction, kv);
    }

    fn execute(&self, transaction: &Transaction, kv: &mut Kv) -> Effect {
        let steps = &transaction.steps;
        match steps.iter().position(|step| has_changed(step, transaction, kv)) {
            None => execute(steps, transaction.snapshot.clone(), kv),
            Some(conflict) => {
                apply_appends(&steps[..conflict], kv);
                Verdict::Aborted.to_effect()
            }
        }
    }
}

/// Optimistic concurrency control that does not validate its reads. This is snapshot isolation.
#[derive(Debug)]
struct WriteSkew;

impl Executor for WriteSkew {
    fn prepare(&self, transaction: &mut Transaction, kv: &Kv) {
        take_snapshot(transaction, kv);
    }

    fn execute(&self, transaction: &Transaction, kv: &mut Kv) -> Effect {
        let mut appends = transaction.steps.iter().filter(|step| step.suffix.is_some());
        match appends.any(|step| has_changed(step, transaction, kv)) {
            true => Verdict::Aborted.to_effect(),
            false => execute(&transaction.steps, transaction.snapshot.clone(), kv),
        }
    }
}

fn take_snapshot(transaction: &mut Transaction, kv: &Kv) {
    transaction.snapshot = values_of(&transaction.steps, kv);
}

/// Whether the step's key has changed since the transaction's snapshot.
fn has_changed(step: &Step, transaction: &Transaction, kv: &Kv) -> bool {
    transaction.snapshot.get(&step.key).map(Option::as_ref) != Some(kv.get(&step.key))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::Machine;
    use crate::transaction::tests::{apply, transaction};

    /// Proposes two transactions before either is applied. Returns their results and the final
    /// values of `a` and `b`.
    fn race(mutant: Option<TransactionMutant>, steps: [&str; 2]) -> [String; 3] {
        let mut machine = Machine::default();
        if let Some(mutant) = mutant {
            machine = machine.with_executor(mutant.executor());
        }
        let mut both = steps.map(|steps| transaction((0, 0), steps));
        both.iter_mut().for_each(|it| machine.prepare(it));
        let [first, second] = both.map(|it| apply(&mut machine, &it));
        let value = |key| machine.get(key).map_or("-".into(), |it| it.escape_ascii().to_string());
        [first, second, ["a", "b"].map(value).join(" ")]
    }

    #[test]
    fn each_mutant_shows_its_anomaly_where_the_correct_server_does_not() {
        use TransactionMutant::{NoRollback, ReadsAtPropose, TwoParts, WriteSkew};
        for (mutant, steps, correct, wrong) in [
            (TwoParts, ["a+1 b+2", "b a+3 b+4"], ["", "2", "13 24"], ["", "2", "13 2"]),
            (ReadsAtPropose, ["a a+1", "a a+2"], ["-", "1", "12 -"], ["-", "-", "12 -"]),
            (NoRollback, ["b+1", "a+2 b+3"], ["", "", "2 13"], ["", "aborted", "2 1"]),
            (WriteSkew, ["a b+1", "b a+2"], ["-", "1", "2 1"], ["-", "-", "2 1"]),
            (WriteSkew, ["a a+1", "a a+2"], ["-", "1", "12 -"], ["-", "aborted", "1 -"]),
        ] {
            assert_eq!(race(None, steps), correct, "{steps:?}");
            assert_eq!(race(Some(mutant), steps), wrong, "{mutant:?}");
        }
    }
}
