//! Tests the reports of a run that a Rust test checked with its own model.

use serde_json::json;
use whitewater_checker::Options;
use whitewater_checker::run::custom::{Test, read_calls};
use whitewater_checker::store::run_folder::{HISTORY, JUNIT, REPORT, WITNESS};
use whitewater_history::custom::{EventValue, F, Model, check_model};
use whitewater_history::event::{Event, EventType, Process};

use crate::page::assert_balanced;
use crate::read;

/// Hands out increasing tokens to named clients.
struct Tokens;

impl Model for Tokens {
    type State = u64;
    type Operation = String;
    type Output = u64;

    fn initial(&self) -> u64 {
        0
    }

    fn step(&self, last: &u64, _: &String, token: Option<&u64>) -> impl IntoIterator<Item = u64> {
        token.map_or(Some(*last), |token| (token > last).then_some(*token))
    }
}

#[test]
fn the_report_shows_the_witness_and_the_test_that_repeats_it() {
    let root = tempfile::tempdir().unwrap();
    let (folder, mut events) = (root.path(), Vec::new());
    for (process, token) in (0..).zip([1, 2, 3, 3]) {
        for (kind, output) in [(EventType::Invoke, None), (EventType::Ok, Some(&token))] {
            let value = json!(EventValue::new(&Tokens, &"<img src=x>".to_owned(), output).unwrap());
            let (time_ns, key) = (1_000_000 * (1 + events.len() as u64), Some("lock".to_owned()));
            events.push(Event {
                time_ns,
                key,
                ..Event::new(Process::Client(process), kind, F, value)
            });
        }
    }
    HISTORY.write(folder, &events).unwrap();
    let calls = read_calls(folder).unwrap();
    let checks = vec![check_model(&Tokens, &calls, &Options::default())];
    Test::new("tokens", "cargo nextest run tokens").finish(folder, &calls, checks).unwrap();
    whitewater_reports::write_all(folder).unwrap();

    let [html, junit] = [REPORT, JUNIT].map(|name| read(&folder.join(name)));
    assert_balanced(&html);
    assert!(html.contains("Why B cannot be linearized") && !html.contains("<img"));
    assert!(junit.contains("name=\"repeat\" value=\"cargo nextest run tokens\""), "{junit}");
    assert!(junit.contains("linearizability/illegal-operation"), "{junit}");
    for useless in ["whitewater replay", "whitewater shrink", "--plan", "smallest failing set</h3>"]
    {
        assert!(!html.contains(useless), "{useless}");
    }
    assert_eq!(read(&WITNESS.path(folder)).lines().count(), 4);
}
