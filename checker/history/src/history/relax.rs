//! Forgets the outcomes of chosen operations, which can only allow more orders.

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
