//! Tests the direct queue check against brute force, on all small histories and on random larger ones.
//!
//! `WHITEWATER_EXHAUSTIVE=6` sets the number of operations, and `WHITEWATER_RANDOM=100000` the number of random histories.

use std::collections::HashSet;
use std::time::{Duration, Instant};

use super::object::{QueueObject, Role};
use super::{counting, decide};
use crate::generate::Random;
use crate::history::{Function, History, NEVER, NEVER_NS, Operation, Outcome, Value};
use crate::linear::search::Budget;
use crate::linear::witness::Object;

/// An operation with its answer. Elements are numbered from 1.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Call {
    Enqueue(u8),
    TimedOutEnqueue(u8),
    Dequeue(u8),
    Drain(Vec<u8>),
    Empty,
    TimedOutDequeue,
    TimedOutDrain,
}

impl Call {
    fn is_timed_out(&self) -> bool {
        matches!(self, Call::TimedOutEnqueue(_) | Call::TimedOutDequeue | Call::TimedOutDrain)
    }

    fn enqueued(&self) -> &[u8] {
        match self {
            Call::Enqueue(it) | Call::TimedOutEnqueue(it) => std::slice::from_ref(it),
            _ => &[],
        }
    }

    fn dequeued(&self) -> &[u8] {
        match self {
            Call::Dequeue(element) => std::slice::from_ref(element),
            Call::Drain(elements) => elements,
            _ => &[],
        }
    }
}

#[derive(Clone, Debug, Default)]
struct Sample {
    has_order: bool,
    initial: Vec<u8>,
    /// Each call with the positions of its invocation and completion, by invocation.
    calls: Vec<(Call, u32, u32)>,
}

/// How many steps each call has taken, and the contents of the queue.
type State = (Vec<u8>, Vec<u8>);

fn value(element: u8) -> Value {
    Value::direct(element.into()).unwrap()
}

impl Sample {
    /// The reference: tries every order, using neither the model nor the search.
    fn is_linearizable(&self) -> bool {
        let mut stack: Vec<State> = vec![(vec![0; self.calls.len()], self.initial.clone())];
        let mut visited = HashSet::new();
        while let Some((steps, queue)) = stack.pop() {
            let is_open =
                |at: &usize| usize::from(steps[*at]) < self.calls[*at].0.dequeued().len().max(1);
            let open = || (0..steps.len()).filter(is_open);
            let deadline = open().map(|at| self.calls[at].2).min().unwrap_or(NEVER);
            if deadline == NEVER {
                return true;
            }
            for at in open().filter(|&at| self.calls[at].1 < deadline) {
                let call = &self.calls[at].0;
                for mut queue in self.successors(call, steps[at], &queue) {
                    if !self.has_order {
                        queue.sort_unstable();
                    }
                    let mut steps = steps.clone();
                    steps[at] += u8::from(*call != Call::TimedOutDrain);
                    if visited.insert((steps.clone(), queue.clone())) {
                        stack.push((steps, queue));
                    }
                }
            }
        }
        false
    }

    fn successors(&self, call: &Call, step: u8, queue: &[u8]) -> Vec<Vec<u8>> {
        let reachable = if self.has_order { queue.len().min(1) } else { queue.len() };
        let wanted = call.dequeued().get(usize::from(step));
        match call {
            Call::Enqueue(_) | Call::TimedOutEnqueue(_) => vec![[queue, call.enqueued()].concat()],
            Call::Empty => queue.is_empty().then(Vec::new).into_iter().collect(),
            _ => (0..reachable)
                .filter(|&at| wanted.is_none_or(|&wanted| queue[at] == wanted))
                .map(|at| [&queue[..at], &queue[at + 1..]].concat())
                .collect(),
        }
    }

    fn history(&self) -> History {
        let mut history = History::default();
        for (process, (call, invoked, completed)) in (0..).zip(&self.calls) {
            let function = match call {
                Call::Enqueue(_) | Call::TimedOutEnqueue(_) => Function::Enqueue,
                Call::Drain(_) | Call::TimedOutDrain => Function::Drain,
                _ => Function::Dequeue,
            };
            let elements = [call.enqueued(), call.dequeued()].concat();
            for part in 0..elements.len().max(1) {
                let is_part = matches!(call, Call::Drain(_));
                history.operations.push(Operation {
                    process,
                    invoked_at_ns: (*invoked).into(),
                    completed_at_ns: if call.is_timed_out() {
                        NEVER_NS
                    } else {
                        (*completed).into()
                    },
                    invoked: *invoked,
                    completed: *completed,
                    key: 0,
                    value: elements.get(part).copied().map_or(Value::NIL, value),
                    second: if is_part { value(part as u8) } else { Value::UNTOLD },
                    saw: Value::UNTOLD,
                    term: 0,
                    node: 0,
                    function,
                    outcome: if call.is_timed_out() { Outcome::Info } else { Outcome::Ok },
                });
            }
        }
        history
    }

    fn enqueued(&self) -> Vec<u8> {
        self.initial
            .iter()
            .chain(self.calls.iter().flat_map(|it| it.0.enqueued()))
            .copied()
            .collect()
    }

    /// Compares the direct check, its proof and the counting argument with the reference. Returns the direct verdict.
    fn check(&self) -> Option<bool> {
        let (history, truth) = (self.history(), self.is_linearizable());
        let all: Vec<u32> = (0..history.operations.len() as u32).collect();
        let initial = self.initial.iter().copied().map(value).collect();
        let queue = QueueObject::with_initial(&history, self.has_order, initial, &all);
        let is_refuted = |&index: &u32| counting::refute(&queue, &all, index).is_some();
        assert!(!truth || !all.iter().any(is_refuted), "counting refutes {self:?}");
        let budget = &Budget::new(Instant::now() + Duration::from_secs(3600), 1 << 30);
        let Some(decision) = decide::directly(&queue) else {
            let enqueued = self.enqueued();
            assert!(enqueued.iter().collect::<HashSet<_>>().len() < enqueued.len(), "{self:?}");
            assert_eq!(queue.search(&all, budget), Some(truth), "{self:?}");
            return None;
        };
        assert_eq!(decision.linearizable, Some(truth), "{self:?}");
        if let Some(core) = &decision.core {
            let proof = queue.close(&queue.complete(core)).expect("a closed proof");
            assert_eq!(queue.search(&proof, budget), Some(false), "{proof:?} of {self:?}");
            let has_drain = proof.iter().any(|&index| history[index].part().is_some());
            let refutation = counting::refute(&queue, &proof, decision.failed.unwrap());
            assert!(has_drain || refutation.is_some(), "{proof:?} of {self:?}");
        }
        // Leaving an operation out of a valid history must never produce a proof.
        for left_out in all.iter().filter(|&&it| truth && queue.role(it) == Role::Unanswered) {
            let rest: Vec<u32> = all.iter().copied().filter(|it| it != left_out).collect();
            let verdict = queue.close(&rest).and_then(|rest| queue.search(&rest, budget));
            assert_ne!(verdict, Some(false), "{rest:?} of {self:?}");
        }
        decision.linearizable
    }

    /// The calls that can come next if each of three elements is enqueued and dequeued at most once. New elements appear
    /// in ascending order.
    fn next_calls(&self) -> Vec<Call> {
        let enqueued = self.enqueued();
        let dequeued: Vec<u8> = self.calls.iter().flat_map(|it| it.0.dequeued()).copied().collect();
        let newest = enqueued.iter().chain(&dequeued).copied().max().unwrap_or(0);
        let after = |newest: u8| 1..=(newest + 1).min(3);
        let mut calls = vec![Call::Empty, Call::TimedOutDequeue, Call::TimedOutDrain];
        for element in after(newest) {
            if !enqueued.contains(&element) {
                calls.extend([Call::Enqueue(element), Call::TimedOutEnqueue(element)]);
            }
            if !dequeued.contains(&element) {
                calls.push(Call::Dequeue(element));
                let seconds = after(newest.max(element));
                let seconds = seconds.filter(|it| *it != element && !dequeued.contains(it));
                calls.extend(seconds.map(|second| Call::Drain(vec![element, second])));
            }
        }
        calls
    }

    /// Visits every way to add `left` calls and complete the open ones. Consecutive completions commute, so they are
    /// generated in one order only, starting at call `from`.
    fn extend(&mut self, left: usize, now: u32, from: usize, visit: &mut impl FnMut(&Sample)) {
        let is_open = |call: &(Call, u32, u32)| !call.0.is_timed_out() && call.2 == NEVER;
        if left == 0 && !self.calls.iter().any(is_open) {
            return visit(self);
        }
        for at in from..self.calls.len() {
            if is_open(&self.calls[at]) {
                self.calls[at].2 = now;
                self.extend(left, now + 1, at + 1, visit);
                self.calls[at].2 = NEVER;
            }
        }
        for call in if left > 0 { self.next_calls() } else { Vec::new() } {
            self.calls.push((call, now, NEVER));
            self.extend(left - 1, now + 1, 0, visit);
            self.calls.pop();
        }
    }
}

/// Runs a correct queue, and surrounds each call with a random interval. Some calls are then moved, which may break it.
fn random_sample(seed: u64) -> Sample {
    let mut random = Random::new(seed);
    let mut below = |bound: usize| random.below(bound as u64) as usize;
    let (has_order, domain) = (below(2) == 0, [2, 4, 200, 200, 200][below(5)]);
    let (spread, moved, timeouts) = (1 + below(40), below(3) * 12, below(3) * 20);
    let initial: Vec<u8> = (0..below(2) * below(4)).map(|it| (1 + it % domain) as u8).collect();
    let (mut queue, mut count, mut timed) = (initial.clone(), initial.len(), Vec::new());
    for step in 0..6 + below(10) {
        let (is_timed_out, has_effect) = (below(100) < timeouts, below(4) > 0);
        let kind = below(20);
        let mut taken = Vec::new();
        let wanted = if kind < 9 || is_timed_out && !has_effect {
            0
        } else if kind < 18 {
            1
        } else {
            3
        };
        while taken.len() < wanted && !queue.is_empty() {
            taken.push(queue.remove(if has_order { 0 } else { below(queue.len()) }));
        }
        let call = if kind < 9 {
            let element = (1 + count % domain) as u8;
            count += 1;
            queue.extend((has_effect || !is_timed_out).then_some(element));
            if is_timed_out { Call::TimedOutEnqueue(element) } else { Call::Enqueue(element) }
        } else {
            match (is_timed_out, taken.len()) {
                (true, _) if kind == 19 => Call::TimedOutDrain,
                (true, _) => Call::TimedOutDequeue,
                (false, 0) => Call::Empty,
                (false, 1) => Call::Dequeue(taken[0]),
                (false, _) => Call::Drain(taken),
            }
        };
        let at = 100 + 10 * step + if below(100) < moved { below(100) } else { 50 };
        timed.push((at - below(spread), at + 1 + below(spread), call));
    }
    timed.sort();
    let ends = timed.iter().enumerate().flat_map(|(at, it)| [(it.0, at), (it.1, at)]);
    let mut events: Vec<(usize, usize)> = ends.collect();
    events.sort_unstable();
    let position = |event| events.binary_search(&event).unwrap() as u32 + 1;
    let calls = timed.into_iter().enumerate().map(|(at, (start, end, call))| {
        let completed = if call.is_timed_out() { NEVER } else { position((end, at)) };
        (call, position((start, at)), completed)
    });
    Sample { has_order, initial, calls: calls.collect() }
}

fn from_environment(variable: &str, default: usize) -> usize {
    std::env::var(variable).ok().and_then(|number| number.parse().ok()).unwrap_or(default)
}

#[test]
fn all_small_histories_of_distinct_elements_are_decided_directly() {
    let operations = from_environment("WHITEWATER_EXHAUSTIVE", 3);
    for (has_order, initial) in [true, false].into_iter().flat_map(|it| [(it, 0), (it, 2)]) {
        let mut sample = Sample { has_order, initial: (1..=initial).collect(), calls: Vec::new() };
        let mut counts = [0_u64; 2];
        for left in 1..=operations {
            sample.extend(left, 1, 0, &mut |it| counts[usize::from(it.check().unwrap())] += 1);
        }
        println!("FIFO {has_order}, {initial} initial: [invalid, valid] = {counts:?}");
        assert!(counts.iter().all(|&count| count > 0));
    }
}

#[test]
fn random_histories_agree_with_brute_force() {
    let histories = from_environment("WHITEWATER_RANDOM", 1_500);
    let verdicts: Vec<_> = (0..histories as u64).map(|seed| random_sample(seed).check()).collect();
    let count = |verdict| verdicts.iter().filter(|&&it| it == verdict).count();
    let (invalid, valid, searched) = (count(Some(false)), count(Some(true)), count(None));
    println!("{invalid} invalid, {valid} valid, {searched} left to the search");
    assert!(invalid > histories / 10 && valid > histories / 10 && searched < histories / 20);
}

/// The drain cannot take 1 before it has taken 2, whose enqueue begins after the empty dequeue.
#[test]
fn the_order_within_a_drain_keeps_an_element_in_an_unordered_queue() {
    for (drained, is_valid) in [(vec![2, 1], false), (vec![1, 2], true)] {
        let calls = vec![
            (Call::Enqueue(1), 1, 2),
            (Call::Drain(drained), 3, 8),
            (Call::Empty, 4, 5),
            (Call::Enqueue(2), 6, 7),
        ];
        assert_eq!(Sample { calls, ..Sample::default() }.check(), Some(is_valid));
    }
}
