//! Tests that the searches, the second checker, shrinking and explaining all check the deadline
//! often enough. They count work instead of measuring time; see [`CountingClock`].

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::{Case, ConfirmRequest, Confirmed, Confirmer, Explanation, Object, confirm};
use crate::history::History;
use crate::internal::written::{lines, source};
use crate::linear::context::{CheckContext, Decision, Evidence};
use crate::linear::machine::{Machine, Need, Problem};
use crate::linear::search::{Budget, CountingClock, Strategy, search_by};
use crate::object::counter::CounterObject;
use crate::object::register::{self, RegisterObject};

/// The most work allowed between two clock reads, in machine steps or scanned operations. This is a
/// few milliseconds.
const WORK_MAX: u64 = 200_000;

/// A machine whose steps are counted.
#[derive(Clone)]
struct Watched<M> {
    machine: M,
    looks: Arc<CountingClock>,
}

impl<M: Machine> Machine for Watched<M> {
    fn initial(&mut self) -> u32 {
        self.machine.initial()
    }

    fn step(&mut self, state: u32, operation: u32) -> Option<u32> {
        self.looks.work(1);
        self.machine.step(state, operation)
    }

    fn observes(&self, operation: u32) -> bool {
        self.machine.observes(operation)
    }

    fn overwrites(&self, operation: u32) -> bool {
        self.machine.overwrites(operation)
    }

    fn is_cell(&self) -> bool {
        self.machine.is_cell()
    }

    fn needs(&self, operation: u32) -> Need {
        self.machine.needs(operation)
    }

    fn leaves(&self, operation: u32) -> Option<u32> {
        self.machine.leaves(operation)
    }

    fn bytes(&self) -> usize {
        self.machine.bytes()
    }
}

fn watched<M: Machine>(problem: Problem<M>, looks: &Arc<CountingClock>) -> Problem<Watched<M>> {
    let Problem { machine, steps, operations } = problem;
    Problem { machine: Watched { machine, looks: looks.clone() }, steps, operations }
}

/// An object whose work is counted.
struct WatchedObject<O> {
    object: O,
    looks: Arc<CountingClock>,
}

impl<O: Object> Object for WatchedObject<O> {
    type Machine = Watched<O::Machine>;

    fn problem(&self, operations: &[u32]) -> Problem<Self::Machine> {
        self.looks.work(operations.len() as u64);
        watched(self.object.problem(operations), &self.looks)
    }

    fn close(&self, operations: &[u32]) -> Option<Vec<u32>> {
        self.looks.work(operations.len() as u64);
        self.object.close(operations)
    }

    fn words(&self, machine: &Self::Machine, state: u32) -> String {
        self.object.words(&machine.machine, state)
    }

    fn explain(&self, case: &Case<'_>) -> Explanation {
        case.fallback("")
    }
}

/// Builds a single-key history in which every client always has an operation `f` open. A final read
/// returns an impossible value, so the history is not linearizable, and a search takes long to
/// prove that.
fn history(f: &str, operations: u64, clients: u64, values: u64) -> History {
    let mut random = crate::generate::Random::new(11);
    let mut events: Vec<String> = Vec::new();
    let mut line = |client: u64, kind: &str, f: &str, value: &str| {
        events.push(format!("{client} {kind} {f} {value}"));
    };
    for number in 0..operations {
        let client = number % clients;
        let value = (1 + random.below(values)).to_string();
        if number >= clients {
            line(client, "ok", f, "null");
        }
        line(client, "invoke", f, &value);
    }
    for client in 0..clients.min(operations) {
        line(client, "ok", f, "null");
    }
    line(0, "invoke", "read", "null");
    line(0, "ok", "read", "1000000");
    source(lines(&events)).history
}

#[test]
fn each_search_looks_at_the_clock_often_and_ends_with_it() {
    let history = history("write", 600, 30, 4);
    let own = history.by_key().operations(0);
    let registers = || RegisterObject::new(&history, own).problem(own);
    let history = self::history("add", 60, 20, 1_000_000);
    let own = history.by_key().operations(0);
    let counters = || CounterObject::new(&history, own).problem(own);
    for kind in Strategy::ALL {
        for end in [3, 200] {
            ends_with_the_clock(kind, registers(), end);
            let decided = ends_with_the_clock(kind, counters(), end);
            assert!(!decided, "{kind:?}: too easy");
        }
    }
}

/// Runs one search and returns whether it finished before the deadline.
fn ends_with_the_clock<M: Machine>(kind: Strategy, problem: Problem<M>, end: u64) -> bool {
    let (budget, looks) = Budget::counted(end);
    let found = search_by(&[kind], &watched(problem, &looks), &budget);
    let decided = found.linearizable.is_some();
    match decided {
        true => assert!(looks.looks() < end, "{kind:?}"),
        false => assert_eq!(looks.looks(), end, "{kind:?} continues after the deadline"),
    }
    assert!(looks.most() < WORK_MAX, "{kind:?}: {} steps without reading the clock", looks.most());
    decided
}

#[test]
fn the_second_checker_looks_at_the_clock_often_and_ends_with_it() {
    let history = history("add", 36, 36, 1_000_000);
    let own = history.by_key().operations(0);
    let (budget, looks) = Budget::counted(20);
    let object = WatchedObject { object: CounterObject::new(&history, own), looks: looks.clone() };
    let opinion = Confirmer { object: &object, history: &history, budget: &budget };
    let decided = opinion.decide(&object.problem(own));
    assert_eq!(decided, None);
    assert_eq!(looks.looks(), 20);
    assert!(looks.most() < WORK_MAX / 10, "{}", looks.most());
}

#[test]
fn shrinking_and_explaining_check_the_deadline_often_and_stop_at_it() {
    // With this many operations, a quadratic loop that does not read the clock exceeds the limit.
    let history = history("write", 3_000, 3, 1_000_000);
    let own = history.by_key().operations(0);
    for end in [1, 5, 50, 1_000] {
        let (budget, looks) = Budget::counted(end);
        let object = RegisterObject::new(&history, own);
        let object = WatchedObject { object, looks: looks.clone() };
        let opinion = Confirmer { object: &object, history: &history, budget: &budget };
        let shrunk = opinion.shrink(own.to_vec());
        assert!(shrunk.operations.len() == 1 || !shrunk.is_minimal);
        assert!(looks.most() < WORK_MAX, "{} while shrinking, of {end}", looks.most());

        // A witness that could not be shrunk must still be explained in the remaining time.
        let (budget, looks) = Budget::counted(end);
        let object = RegisterObject::new(&history, own);
        let object = WatchedObject { object, looks: looks.clone() };
        let known = &Evidence::default();
        let setting =
            &CheckContext { history: &history, model: register::KIND, known, budget: &budget };
        let until = Instant::now() + Duration::from_secs(3600);
        let request = ConfirmRequest { setting, all: own, decision: &Decision::default(), until };
        let is_explained = matches!(confirm(&object, &request), Confirmed::Finding(_));
        assert!(is_explained || end < 1_000);
        assert!(looks.most() < WORK_MAX, "{} while explaining, of {end}", looks.most());
        assert!(looks.looks() < end + 100, "{} clock reads of {end}", looks.looks());
    }
}
