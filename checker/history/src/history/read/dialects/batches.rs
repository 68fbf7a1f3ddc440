//! Splits drains, and dequeues that return a batch, into one operation for each element.

use std::collections::HashSet;

use crate::history::{Function, History, Operation, Outcome, Value};

impl History {
    /// Turns the dequeues of a client that receives batches into drains. That client's timed-out
    /// dequeues may also have taken several elements. Returns a note if there were batches.
    pub(crate) fn find_batches(&mut self) -> Option<String> {
        let is_list = |it: &&Operation| {
            (it.function, it.outcome) == (Function::Dequeue, Outcome::Ok)
                && self.values.is_list(it.value)
        };
        self.operations.iter().find(is_list)?;
        let enqueues = self.operations.iter().filter(|it| it.function == Function::Enqueue);
        let initial = self.initial.iter().flat_map(|&list| self.values.members(list));
        let elements: HashSet<Value> = enqueues.map(|it| it.value).chain(initial).collect();
        let members = |operation: &Operation| {
            let may_be_batch = is_list(&operation) && !elements.contains(&operation.value);
            let members = may_be_batch.then(|| self.values.members(operation.value))?;
            (!members.contains(&Value::NIL)).then_some(members)
        };
        let has_element = |members: Vec<Value>| members.iter().any(|it| elements.contains(it));
        let first = self.operations.iter().find(|it| members(it).is_some_and(has_element))?;
        let line = self.line(first.completed);
        let sizes: Vec<Option<usize>> =
            self.operations.iter().map(|it| members(it).map(|members| members.len())).collect();
        for (operation, size) in self.operations.iter_mut().zip(sizes) {
            let is_unknown =
                (operation.function, operation.outcome) == (Function::Dequeue, Outcome::Info);
            match size {
                Some(0) => operation.value = Value::NIL,
                None if !is_unknown => {}
                _ => operation.make_batch(),
            }
        }
        Some(format!(
            "dequeues return lists of elements (first at line {line}), so each list was checked as \
             a batch of consecutive dequeues"
        ))
    }

    /// An upper bound for the memory that [`Self::find_batches`] and [`Self::expand_drains`] need.
    pub(crate) fn expansion_bytes(&self) -> usize {
        let takes = |it: &&Operation| matches!(it.function, Function::Drain | Function::Dequeue);
        let lists = self.operations.iter().filter(takes).filter(|it| self.values.is_list(it.value));
        // An element and its comma take at least two bytes.
        let elements: usize = lists.map(|it| self.values.text_len(it.value) / 2).sum();
        2 * size_of::<Operation>() * (self.operations.len() + elements)
    }

    /// Replaces each successful drain with one operation per element.
    ///
    /// A client drains a queue one element at a time, and completes once with the list. Jepsen's
    /// `expand-queue-drain-ops` turns that into consecutive dequeues at the time of the completion.
    /// Here each element gets the drain's whole interval, because other clients may dequeue in
    /// between, and records its position in the list.
    ///
    /// A drain that failed or took nothing stays a single operation without effect. A drain with an
    /// unknown outcome may take any number of elements at any later time.
    pub(crate) fn expand_drains(&mut self) {
        let is_several = |operation: &Operation| {
            operation.function == Function::Drain && operation.outcome == Outcome::Ok
        };
        if !self.operations.iter().any(is_several) {
            return;
        }
        let before = std::mem::take(&mut self.operations);
        let mut moved: Vec<u32> = Vec::with_capacity(before.len());
        let mut after = Vec::with_capacity(before.len());
        for operation in before {
            moved.push(after.len() as u32);
            if !is_several(&operation) {
                after.push(operation);
                continue;
            }
            let taken = self.values.list(operation.value).unwrap_or_default();
            if taken.is_empty() {
                after.push(Operation { value: Value::UNTOLD, ..operation });
                continue;
            }
            for (index, element) in taken.iter().enumerate() {
                let value = self.values.intern(element);
                let second = Value::direct(index as u64).unwrap_or(Value::UNTOLD);
                after.push(Operation { value, second, ..operation });
            }
        }
        self.operations = after;
        self.renumber(&moved);
    }
}
