//! Notes about queues: elements that never came out, and batches that were enqueued as one element.

use std::collections::{HashMap, HashSet};

use super::Checked;
use crate::history::{Assumption, Function, History, Operation, Outcome, Value, shortened};

impl Checked<'_> {
    /// Looks for elements that should have come out by the end, as Jepsen's `total-queue` does.
    pub(super) fn undrained(&self) -> Option<String> {
        let (history, census) = (self.history, self.history.census());
        if self.is_violation() || !census.has(Function::Drain) && !census.has(Function::Dequeue) {
            return None;
        }
        let (mut missing, mut unknown) = (Vec::new(), Vec::new());
        let mut example = None;
        for key in 0..history.keys() as u32 {
            let Some(end) = history.final_drain(key).or_else(|| final_empty_dequeue(history, key))
            else {
                continue;
            };
            let own = undrained(history, key, &history[end]);
            if let Some(&(element, _)) = own.first() {
                example.get_or_insert((element, history[end].function));
                unknown.extend(history.operations_of(key).filter(is_unknown_dequeue));
            }
            missing.extend(own.into_iter().map(|(_, enqueue)| enqueue));
        }
        let (element, end) = example?;
        let acknowledged = self.counted("acknowledged element", missing.iter().flatten().copied());
        let initial = missing.contains(&None).then(|| "some initial elements".to_owned());
        let observed = format!(
            "{} never came out of the queue, for example {}, although a later {}",
            acknowledged.into_iter().chain(initial).collect::<Vec<_>>().join(" and "),
            history.values.words(element),
            if end == Function::Drain { "drain succeeded" } else { "dequeue found it empty" },
        );
        let condition = "the last drain emptied the queue";
        let suggestion = (end == Function::Drain)
            .then(|| self.suggest(&observed, condition, &Assumption::DrainEmptiesQueue));
        suggestion.flatten().or_else(|| {
            let dequeues = self.counted("dequeue", unknown.into_iter())?;
            Some(format!(
                "{observed}. {dequeues} with an unknown outcome may have taken what is missing, so \
                 this is not a violation. Jepsen's total-queue would count it as lost"
            ))
        })
    }

    /// Looks for a list that was added as one element, but whose members were seen separately.
    pub(super) fn added_batch(&self) -> Option<String> {
        use Function::{Add, Append, Dequeue, Drain, Enqueue, Read};
        let (operations, values) = (&self.history.operations, &self.history.values);
        let updates = operations.iter().filter(|it| matches!(it.function, Enqueue | Add | Append));
        let mut lists = updates.clone().filter(|it| values.is_list(it.value)).peekable();
        lists.peek().filter(|_| self.is_violation())?;
        let mut seen = HashSet::new();
        for operation in operations.iter().filter(|it| it.outcome == Outcome::Ok) {
            match operation.function {
                Dequeue | Drain => seen.extend([operation.value]),
                Read if operation.is_single_key() => seen.extend(values.members(operation.value)),
                _ => {}
            }
        }
        updates.for_each(|update| _ = seen.remove(&update.value));
        seen.remove(&Value::UNTOLD);
        let batch = lists.find(|it| values.members(it.value).iter().any(|it| seen.contains(it)))?;
        Some(format!(
            "line {}: the list {} counts as one element, but clients saw its members separately. \
             If it is a batch, record one {} for each member",
            self.history.line(batch.invoked),
            shortened(&values.words(batch.value)),
            batch.function.word(),
        ))
    }
}

fn is_unknown_dequeue(operation: &&Operation) -> bool {
    operation.outcome == Outcome::Info && operation.function != Function::Enqueue
}

/// The last dequeue that found a queue empty, if an unknown outcome could hide a loss before it.
fn final_empty_dequeue(history: &History, key: u32) -> Option<u32> {
    history.operations_of(key).find(is_unknown_dequeue)?;
    history.by_key().operations(key).iter().copied().rfind(|&index| {
        let Operation { function, outcome, value, .. } = history[index];
        (function, outcome, value) == (Function::Dequeue, Outcome::Ok, Value::NIL)
    })
}

/// The elements that were in a queue before `end` began, and that no client is known to have
/// received. Each comes with its enqueue, unless it is part of the initial value.
fn undrained<'a>(
    history: &'a History,
    key: u32,
    end: &Operation,
) -> Vec<(Value, Option<&'a Operation>)> {
    let (enqueues, dequeues): (Vec<&Operation>, Vec<&Operation>) = (history.operations_of(key))
        .filter(|operation| operation.outcome == Outcome::Ok)
        .partition(|operation| operation.function == Function::Enqueue);
    let mut received: HashMap<Value, i64> = HashMap::new();
    dequeues.iter().for_each(|dequeue| *received.entry(dequeue.value).or_default() += 1);
    let is_missing = |(element, _): &(Value, _)| {
        let left = received.entry(*element).or_default();
        *left -= 1;
        *left < 0
    };
    let initial = history.values.members(history.initial(key)).into_iter().map(|it| (it, None));
    let enqueued = enqueues.into_iter().filter(|it| it.ended_before(end));
    initial.chain(enqueued.map(|it| (it.value, Some(it)))).filter(is_missing).collect()
}
