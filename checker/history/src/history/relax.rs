//! Forgets the outcomes of chosen operations or attempts, which can only allow more orders.

use super::{Function, History, NEVER, NEVER_NS, Operation, Outcome, Value};

impl History {
    /// A copy in which the chosen operations observed nothing, and may or may not have taken
    /// effect. Every operation keeps its index.
    #[doc(hidden)]
    pub fn without_outcomes(&self, is_chosen: impl Fn(&Operation) -> bool) -> History {
        let mut relaxed = self.clone();
        for operation in relaxed.operations.iter_mut().filter(|it| is_chosen(it)) {
            match operation.outcome {
                // A failed write is part of a proof if a read saw its value.
                Outcome::Ok | Outcome::Fail if !operation.is_read_only() => forget(operation),
                Outcome::Ok | Outcome::Rejected => operation.outcome = Outcome::Fail,
                Outcome::Fail | Outcome::Info => {}
            }
        }
        relaxed.reindex();
        relaxed
    }

    /// A copy in which `attempts` earlier requests of each write may have taken effect too. Each is
    /// an operation with an unknown outcome, which a process of its own invokes at the same line.
    /// A failed operation stands for its first such attempt. Transactions have no others.
    #[doc(hidden)]
    pub fn with_unknown_attempts(&self, attempts: impl Fn(&Operation) -> usize) -> History {
        let mut relaxed =
            self.without_outcomes(|it| it.outcome == Outcome::Fail && attempts(it) > 0);
        let copies = |it: &Operation| match it.is_single_key() {
            true => attempts(it).saturating_sub(usize::from(it.outcome == Outcome::Fail)),
            false => 0,
        };
        let added =
            self.operations.iter().flat_map(|it| std::iter::repeat_n(it.invoked, copies(it)));
        relaxed.insert_positions(&added.collect::<Vec<_>>());
        let mut process = self.operations.iter().map(|it| it.process).max().unwrap_or(0);
        let mut moved = Vec::new();
        for (mut operation, original) in
            std::mem::take(&mut relaxed.operations).into_iter().zip(&self.operations)
        {
            moved.push(relaxed.operations.len() as u32);
            relaxed.operations.push(operation);
            for _ in 0..copies(original) {
                process += 1;
                operation = Operation {
                    process,
                    invoked: operation.invoked + 1,
                    saw: Value::UNTOLD,
                    ..operation
                };
                forget(&mut operation);
                relaxed.operations.push(operation);
            }
        }
        relaxed.renumber(&moved);
        relaxed.reindex();
        relaxed
    }

    /// Inserts a free position after each of these, which are sorted.
    pub(super) fn insert_positions(&mut self, after: &[u32]) {
        let of_clients = self.operations.iter().flat_map(|it| [it.invoked, it.completed]);
        let all = of_clients.chain(self.nemesis.iter().map(|(position, _)| *position));
        let last = all.filter(|it| *it != NEVER).max().unwrap_or(0);
        let mut origins: Vec<u32> = (0..=last).chain(after.iter().copied()).collect();
        origins.sort();
        self.lines = origins.iter().map(|it| self.line(*it) as u32).collect();
        self.indices =
            origins.iter().map_while(|it| self.indices.get(*it as usize).copied()).collect();
        self.moved.clear();
        self.events += after.len() as u64;
        let of_clients =
            self.operations.iter_mut().flat_map(|it| [&mut it.invoked, &mut it.completed]);
        let all = of_clients.chain(self.nemesis.iter_mut().map(|(position, _)| position));
        for position in all.filter(|it| **it != NEVER) {
            *position += after.partition_point(|it| it < position) as u32;
        }
    }
}

fn forget(operation: &mut Operation) {
    operation.outcome = Outcome::Info;
    (operation.completed, operation.completed_at_ns) = (NEVER, NEVER_NS);
    if operation.function.value_is_answer() {
        operation.value = Value::NIL;
    }
    // The second value is a result, except that of a cas and the internal one of a transaction.
    if operation.is_single_key() && operation.function != Function::Cas {
        operation.second = Value::UNTOLD;
    }
}
