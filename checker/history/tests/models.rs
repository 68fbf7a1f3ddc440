//! Tests every model on longer histories. They are linearizable by construction, and stop being so
//! when one result is changed.
//!
//! Clients take turns at random. An operation takes effect when it ends, so the order of
//! completions is a valid linearization.

use std::io::Cursor;
use std::time::Duration;

use serde_json::{Value, json};
use whitewater_history::generate::Random;
use whitewater_history::object::{ModelKind, append, counter, locks, queue, register, set};
use whitewater_history::{Options, Verdict, check_reader};

const CLIENTS: usize = 6;

/// A direct implementation of each data type.
struct Object {
    model: ModelKind,
    members: Vec<u64>,
    sum: i64,
    /// The holders of the lock, with one entry per acquire.
    held_by: Vec<usize>,
    next: u64,
}

impl Object {
    fn begin(&mut self, client: usize, random: &mut Random) -> (&'static str, Value) {
        self.next += 1;
        let fresh = json!(self.next);
        match (self.model, random.below(3)) {
            (append::KIND, 0) => ("read", Value::Null),
            (append::KIND, _) => ("append", json!(format!("x{fresh}y"))),
            (set::KIND, 0) if !self.members.is_empty() => {
                let index = random.below(self.members.len() as u64) as usize;
                ("remove", json!(self.members[index]))
            }
            (set::KIND, 1) => ("contains", json!(1 + random.below(self.next))),
            (set::KIND, _) => ("add", fresh),
            (counter::KIND, 0) => ("read", Value::Null),
            (counter::KIND, _) => ("add", json!(1 + random.below(9))),
            (queue::KIND | queue::UNORDERED, 0) => match random.below(4) {
                0 => ("drain", Value::Null),
                _ => ("dequeue", Value::Null),
            },
            (queue::KIND | queue::UNORDERED, _) => ("enqueue", fresh),
            (locks::REENTRANT, 0) if self.holds(client) => ("acquire", Value::Null),
            (model, 0) if model.count().is_some() && self.holds(client) => ("acquire", Value::Null),
            (_, _) if self.holds(client) => ("release", Value::Null),
            (register::KIND, _) => unreachable!("registers have their own generator"),
            (_, _) => ("acquire", Value::Null),
        }
    }

    fn holds(&self, client: usize) -> bool {
        self.held_by.contains(&client)
    }

    fn may_acquire(&self, client: usize) -> bool {
        match (self.model, self.model.count()) {
            (_, Some(permits)) => self.held_by.len() < permits as usize,
            (locks::REENTRANT, _) => self.held_by.iter().all(|holder| *holder == client),
            _ => self.held_by.is_empty(),
        }
    }

    /// The operation's result, or `None` if it cannot complete yet.
    fn end(&mut self, client: usize, f: &str, value: &Value) -> Option<Value> {
        let number = value.as_u64().unwrap_or(0);
        match f {
            "append" | "enqueue" => self.members.push(self.number(value)),
            "add" if self.model == counter::KIND => self.sum += number as i64,
            "add" => self.members.push(number),
            "remove" => self.members.retain(|member| *member != number),
            "contains" => return Some(json!([number, self.members.contains(&number)])),
            "read" if self.model == counter::KIND => return Some(json!(self.sum)),
            "read" => {
                let texts = self.members.iter().map(|member| format!("x{member}y"));
                return Some(json!(texts.collect::<String>()));
            }
            "dequeue" if self.members.is_empty() => return None,
            "dequeue" if self.model == queue::UNORDERED => {
                return Some(json!(self.members.pop()));
            }
            "dequeue" => return Some(json!(self.members.remove(0))),
            "drain" => return Some(json!(std::mem::take(&mut self.members))),
            "acquire" if !self.may_acquire(client) => return None,
            "acquire" => self.held_by.push(client),
            _ => {
                let index = self.held_by.iter().position(|holder| *holder == client);
                self.held_by.remove(index.expect("it holds what it gives back"));
            }
        }
        Some(value.clone())
    }

    fn number(&self, value: &Value) -> u64 {
        let text = value.as_str().map(|text| text.trim_matches(['x', 'y']));
        text.map_or_else(|| value.as_u64().unwrap_or(0), |text| text.parse().unwrap_or(0))
    }
}

/// The events of a history, in order: process, type, f and value.
type Events = Vec<(usize, &'static str, &'static str, Value)>;

fn play(model: ModelKind, operations: usize, seed: u64) -> Events {
    let mut random = Random::new(seed);
    let mut object = Object { model, members: Vec::new(), sum: 0, held_by: Vec::new(), next: 0 };
    let mut open: Vec<Option<(&'static str, Value)>> = vec![None; CLIENTS];
    let mut events = Events::new();
    let mut begun = 0;
    while begun < operations {
        let client = random.below(CLIENTS as u64) as usize;
        match open[client].take() {
            None => {
                let (f, value) = object.begin(client, &mut random);
                events.push((client, "invoke", f, value.clone()));
                open[client] = Some((f, value));
                begun += 1;
            }
            Some((f, value)) => match object.end(client, f, &value) {
                Some(answer) => events.push((client, "ok", f, answer)),
                None => {
                    open[client] = Some((f, value));
                    // If no operation can complete, start another one or end the history.
                    begun += usize::from(open.iter().all(Option::is_some));
                }
            },
        }
    }
    events
}

fn verdict(events: &Events, model: ModelKind) -> Verdict {
    checked(events, model).0
}

/// The verdict, and how many configurations the searches visited.
fn checked(events: &Events, model: ModelKind) -> (Verdict, u64) {
    let mut text = String::new();
    for (time, (process, kind, f, value)) in events.iter().enumerate() {
        text.push_str(&format!(
            "{{\"process\":{process},\"type\":\"{kind}\",\"f\":\"{f}\",\"key\":\"k\",\"value\":{value},\
             \"time_ns\":{time}}}\n"
        ));
    }
    let options =
        Options { model: Some(model), budget: Duration::from_secs(20), ..Options::default() };
    let (analysis, report) =
        check_reader("played", Box::new(Cursor::new(text.into_bytes())), &options)
            .expect("a played history is well formed");
    assert_ne!(analysis.verdict, Verdict::Undecided, "{report:?}");
    (analysis.verdict, report.slowest.iter().map(|key| key.configurations).sum())
}

/// Changes the last suitable result into one that no order can explain.
fn plant(events: &mut Events) {
    let index = events.iter().rposition(|(_, kind, f, _)| {
        *kind == "ok" && matches!(*f, "read" | "dequeue" | "drain" | "contains" | "release")
    });
    let (_, _, f, value) = &mut events[index.expect("an answer")];
    match (*f, &*value) {
        ("contains", _) => *value = json!([1_000_000, true]),
        ("drain", _) => *value = json!([1_000_000]),
        ("read", Value::String(text)) => *value = json!(format!("{text}{text}xnobodyy")),
        ("release", _) => {
            // Add more releases than there can be pending acquires.
            for other in CLIENTS..2 * CLIENTS + 4 {
                events.push((other, "invoke", "release", Value::Null));
                events.push((other, "ok", "release", Value::Null));
            }
        }
        _ => *value = json!(1_000_000),
    }
}

#[test]
fn simulated_histories_pass_unless_a_result_is_changed() {
    let models = ModelKind::all().filter(|model| *model != register::KIND);
    for model in models {
        for seed in 0..6 {
            let mut events = play(model, 120, seed);
            assert_eq!(verdict(&events, model), Verdict::Pass, "{} seed {seed}", model.word());
            plant(&mut events);
            assert_eq!(verdict(&events, model), Verdict::Violation, "{} seed {seed}", model.word());
        }
    }
}

#[test]
fn long_lists_and_queues_are_decided_by_their_own_order() {
    for model in [append::KIND, queue::KIND] {
        assert_eq!(checked(&play(model, 2000, 1), model), (Verdict::Pass, 0), "{}", model.word());
    }
}
