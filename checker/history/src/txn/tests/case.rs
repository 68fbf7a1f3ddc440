//! A small history of transactions, in a form that tests can generate and execute.

use serde_json::{Value as Json, json};

use crate::history::Outcome;

#[derive(Clone, Debug, PartialEq)]
pub(in crate::txn) enum Op {
    /// Appends to a list, or writes a register.
    Put { key: usize, value: u32 },
    /// A register's result has one element, or none if it is absent.
    Get { key: usize, result: Vec<u32> },
}

#[derive(Clone, Debug)]
pub(in crate::txn) struct Txn {
    pub(in crate::txn) process: u64,
    pub(in crate::txn) start: u64,
    pub(in crate::txn) end: u64,
    pub(in crate::txn) outcome: Outcome,
    pub(in crate::txn) ops: Vec<Op>,
}

impl Txn {
    pub(in crate::txn) fn puts(&self, of_key: usize) -> impl Iterator<Item = u32> {
        self.ops.iter().filter_map(move |op| match *op {
            Op::Put { key, value } if key == of_key => Some(value),
            _ => None,
        })
    }
}

#[derive(Clone, Debug)]
pub(in crate::txn) struct Case {
    /// Whether each key is a register or a list.
    pub(in crate::txn) is_register: Vec<bool>,
    pub(in crate::txn) txns: Vec<Txn>,
}

impl Case {
    /// The selected transactions as JSON lines. Without `f`, even a single step is a transaction.
    pub(in crate::txn) fn text(&self, is_selected: impl Fn(&Txn) -> bool) -> String {
        let mut lines = Vec::new();
        for txn in self.txns.iter().filter(|txn| is_selected(txn)) {
            for (time, kind) in [(txn.start, "invoke"), (txn.end, txn.outcome.word())] {
                let value: Json = txn.ops.iter().map(|op| self.step(op, kind == "ok")).collect();
                let process = txn.process;
                let line = format!(
                    r#"{{"process":{process},"type":"{kind}","value":{value},"time_ns":{time}}}"#
                );
                lines.push((time, line + "\n"));
            }
        }
        lines.sort_by_key(|(time, _)| *time);
        lines.into_iter().map(|(_, line)| line).collect()
    }

    fn step(&self, op: &Op, has_result: bool) -> Json {
        match op {
            Op::Put { key, value } if self.is_register[*key] => json!(["w", key, value]),
            Op::Put { key, value } => json!(["append", key, value]),
            Op::Get { key, .. } if !has_result => json!(["r", key, null]),
            Op::Get { key, result } if self.is_register[*key] => json!(["r", key, result.last()]),
            Op::Get { key, result } => json!(["r", key, result]),
        }
    }

    /// The state of a key after a write.
    pub(in crate::txn) fn apply(&self, key: usize, state: &mut Vec<u32>, value: u32) {
        if self.is_register[key] {
            state.clear();
        }
        state.push(value);
    }
}
