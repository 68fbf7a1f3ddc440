//! Tests of users' models against brute force, and of their witnesses.

use std::time::Duration;

use chacha20::ChaCha8Rng;
use rand::{RngExt, SeedableRng};
use serde::{Deserialize, Serialize};

use super::adapter::Object;
use super::call::CallOutcome;
use super::window::{Reduced, smallest};
use super::*;
use crate::Options;
use crate::analysis::{CheckResult, CheckState};
use crate::event::{Event, EventType, Process};
use crate::history::NEVER;
use crate::linear::search::Budget;

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Request {
    Read,
    Write(u8),
    /// Adds one modulo 4, and returns the old value.
    Next,
    /// Adds one or two modulo 4, without saying which.
    Jump,
}

/// A number from 0 to 3. [`Request::Jump`] makes it nondeterministic.
struct Dial;

impl Model for Dial {
    type State = u8;
    type Operation = Request;
    type Output = u8;

    fn initial(&self) -> u8 {
        0
    }

    fn step(
        &self,
        &at: &u8,
        request: &Request,
        output: Option<&u8>,
    ) -> impl IntoIterator<Item = u8> {
        match request {
            Request::Read | Request::Next if output.is_some_and(|seen| *seen != at) => vec![],
            Request::Read => vec![at],
            Request::Write(value) => vec![*value],
            Request::Next => vec![(at + 1) % 4],
            Request::Jump => vec![(at + 1) % 4, (at + 2) % 4],
        }
    }

    fn is_read_only(&self, request: &Request) -> bool {
        matches!(request, Request::Read)
    }
}

/// A call: its span in milliseconds, its request, how it ended, and its output.
type Written = ((u64, u64), Request, EventType, u8);

fn ok(at_ms: u64, request: Request, output: u8) -> Written {
    ((at_ms, at_ms + 1), request, EventType::Ok, output)
}

fn events(written: &[Written]) -> Vec<Event> {
    let mut events = Vec::new();
    for (process, &((from_ms, to_ms), request, kind, output)) in (0..).zip(written) {
        for (at_ms, kind) in [(from_ms, EventType::Invoke), (to_ms, kind)] {
            let output = (kind == EventType::Ok).then_some(&output);
            let value = serde_json::json!(EventValue::new(&Dial, &request, output).unwrap());
            let event = Event::new(Process::Client(process), kind, F, value);
            events.push(Event { time_ns: at_ms * 1_000_000, key: Some("k".into()), ..event });
        }
    }
    events.sort_by_key(|event| event.time_ns);
    events
}

fn check<M: Model>(model: &M, written: &[Written]) -> CheckResult {
    check_model(model, &calls(&events(written)), &Options { threads: 1, ..Options::default() })
}

/// Tries every order and every choice of the model. A call is `(call, is_required)`.
fn has_order(state: u8, left: &[(&Call, bool)]) -> bool {
    let is_next = |at: usize| {
        let call = left[at].0;
        let output: Option<u8> = call.output_as().unwrap();
        let request = call.input_as().unwrap();
        let rest = [&left[..at], &left[at + 1..]].concat();
        !rest.iter().any(|(other, is_required)| *is_required && other.ended_before(call))
            && Dial
                .step(&state, &request, output.as_ref())
                .into_iter()
                .any(|it| has_order(it, &rest))
    };
    left.iter().all(|(_, is_required)| !is_required) || (0..left.len()).any(is_next)
}

/// Runs a correct object, and then sometimes corrupts one output.
fn random_history(rng: &mut ChaCha8Rng, may_jump: bool) -> Vec<Written> {
    let (mut state, mut written) = (0, Vec::new());
    for at_ms in (10..).step_by(3).take(rng.random_range(2..10)) {
        let request = match rng.random_range(0..if may_jump { 7 } else { 5 }) {
            0..=2 => Request::Read,
            3 => Request::Write(rng.random_range(0..4)),
            4 => Request::Next,
            _ => Request::Jump,
        };
        let kinds = [EventType::Info, EventType::Fail];
        let kind = *kinds.get(rng.random_range(0..8)).unwrap_or(&EventType::Ok);
        let span = (at_ms - rng.random_range(0..6), at_ms + rng.random_range(1..6));
        let output = if rng.random_ratio(1, 5) { rng.random_range(0..4) } else { state };
        written.push((span, request, kind, output));
        if kind == EventType::Ok || kind == EventType::Info && rng.random() {
            let next: Vec<u8> = Dial.step(&state, &request, None).into_iter().collect();
            state = next[rng.random_range(0..next.len())];
        }
    }
    written
}

#[test]
fn verdicts_and_witnesses_agree_with_brute_force() {
    let (mut rng, mut counts) = (ChaCha8Rng::seed_from_u64(1), [0; 2]);
    for round in 0..4_000 {
        let written = random_history(&mut rng, round % 2 == 0);
        let all = calls(&events(&written));
        let possible = all.iter().filter(|call| call.outcome != CallOutcome::Fail);
        let possible: Vec<_> =
            possible.map(|call| (call, call.outcome == CallOutcome::Ok)).collect();
        if possible.iter().all(|(_, is_required)| !is_required) {
            continue;
        }
        let is_valid = has_order(0, &possible);
        counts[usize::from(is_valid)] += 1;
        let found = check(&Dial, &written);
        let expected = if is_valid { CheckState::Holds } else { CheckState::Broken };
        assert_eq!(found.state, expected, "{written:?}: {found:?}");
        if !is_valid {
            let witness = found.findings[0].witness.as_ref().unwrap();
            assert_eq!(witness.slots.len(), witness.order.len() + 1, "{written:?}");
            assert!(witness.slots.iter().all(|slot| !slot.reason.is_empty()), "{written:?}");
            assert_window_is_sound(&all);
        }
    }
    assert!(counts.iter().all(|count| *count > 500), "{counts:?}");
}

/// The window has no valid order, and it blames the right call: the history is valid up to the
/// return of that call, and so is the window without it.
fn assert_window_is_sound(all: &[Call]) {
    let object = Object::new(&Dial, &all.iter().collect::<Vec<_>>()).unwrap();
    let budget = Budget::new(std::time::Instant::now() + Duration::from_secs(600), 1 << 30);
    let Ok(Reduced::Window(window)) = smallest(&object, &budget) else { panic!("{all:?}") };
    let without = |skipped: Option<u32>| {
        let kept = window.calls.iter().filter(|(index, _)| Some(*index) != skipped);
        let kept: Vec<_> =
            kept.map(|(at, step)| (object.calls[*at as usize], step.returned != NEVER)).collect();
        window.start.iter().any(|&state| has_order(state, &kept))
    };
    assert!(!without(None), "{all:?}");
    assert!(without(Some(window.blocked)), "{all:?}");
    let until = |end: u32| {
        let begun = object.calls.iter().zip(&object.steps).filter(|(_, step)| step.invoked < end);
        has_order(0, &begun.map(|(call, step)| (*call, step.returned <= end)).collect::<Vec<_>>())
    };
    let end = object.steps[window.blocked as usize].returned;
    assert!(until(end - 1) && !until(end), "{all:?}");
}

/// A thousand correct calls, then a read of the value before the last update.
fn stale_read() -> Vec<Written> {
    let mut written: Vec<_> = (0..1_000).map(|n| ok(4 * n, Request::Next, (n % 4) as u8)).collect();
    written.extend((0..50).map(|n| ok(5_000 + 4 * n, Request::Read, 0)));
    written.extend([ok(6_000, Request::Read, 3), ok(7_000, Request::Next, 0)]);
    written
}

#[test]
fn a_long_history_is_reduced_to_the_last_update_and_the_illegal_call() {
    let found = check(&Dial, &stale_read());
    let [finding] = &found.findings[..] else { panic!("{found:?}") };
    assert_eq!((&*finding.anomaly, finding.key.as_deref()), ("illegal-read", Some("k")));
    assert_eq!(
        finding.explanation,
        "Client 1050 completed B (Read → 3), but after A (Next → 3) the model was in state 0, \
         which does not allow that. B would fit before A, but began 2003 ms after it ended. The \
         999 operations before these lead to state 3."
    );
    assert_eq!(finding.witness.as_ref().unwrap().operations.len(), 2);
}

#[test]
fn a_read_resolves_a_nondeterministic_choice() {
    let reads = |first, second| {
        let written =
            [ok(0, Request::Jump, 0), ok(2, Request::Read, first), ok(4, Request::Read, second)];
        check(&Dial, &written).state
    };
    assert_eq!([reads(1, 1), reads(2, 2)], [CheckState::Holds; 2]);
    assert_eq!([reads(1, 2), reads(3, 3)], [CheckState::Broken; 2]);
}

/// A model of the same calls whose step is a function.
struct Faulty(fn(u32) -> Box<dyn Iterator<Item = u32>>);

impl Model for Faulty {
    type State = u32;
    type Operation = Request;
    type Output = u8;

    fn initial(&self) -> u32 {
        0
    }

    fn step(&self, at: &u32, _: &Request, _: Option<&u8>) -> impl IntoIterator<Item = u32> {
        self.0(*at)
    }

    fn is_read_only(&self, request: &Request) -> bool {
        Dial.is_read_only(request)
    }
}

#[test]
fn a_wrong_model_is_never_a_pass_or_a_violation() {
    let outcome = |model: Faulty, request| {
        let found = check(&model, &[ok(0, request, 0)]);
        (found.state, found.findings[0].explanation.clone())
    };
    let (state, text) = outcome(Faulty(|_| panic!("no such lock")), Request::Next);
    assert_eq!(state, CheckState::Error);
    assert!(text.contains("“Next → 0” (history.jsonl:1) in state 0: no such lock"), "{text}");
    let (state, text) = outcome(Faulty(|at| Box::new([at + 1].into_iter())), Request::Read);
    assert!(state == CheckState::Error && text.contains("is_read_only"), "{text}");
    let (state, text) = outcome(Faulty(|at| Box::new(at..)), Request::Next);
    assert!(state == CheckState::Undecided && text.contains("states at once"), "{text}");
}

#[test]
fn a_search_without_time_or_a_history_without_outputs_is_undecided() {
    let options = Options { budget: Duration::ZERO, ..Options::default() };
    let found = check_model(&Dial, &calls(&events(&stale_read())), &options);
    assert_eq!((found.state, &*found.findings[0].anomaly), (CheckState::Undecided, "budget"));
    let lost = ((0, 1), Request::Next, EventType::Info, 0);
    assert_eq!(check(&Dial, &[lost]).state, CheckState::Undecided);
}

#[test]
fn a_users_check_holds_fails_with_its_calls_or_panics() {
    let all = calls(&events(&[ok(0, Request::Next, 0), ok(2, Request::Read, 1)]));
    assert_eq!(check_with("a", &all, |_| Vec::new()).state, CheckState::Holds);
    assert_eq!(check_with("a", &all, |_| panic!("oops")).state, CheckState::Error);
    let failed = check_with("Tokens increase", &all, |all| vec![Violation::new("1 after 0", all)]);
    assert_eq!(failed.findings[0].witness.as_ref().unwrap().operations[1].text, "Read → 1");
}
