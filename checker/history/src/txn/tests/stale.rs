//! Long histories of stores whose snapshots are a few commits old.

use std::sync::{Arc, Mutex};

use chacha20::ChaCha8Rng;
use rand::seq::SliceRandom;
use rand::{RngExt, SeedableRng};
use serde_json::Value as Json;

use super::case::{Case, Op, Txn};
use super::{assert_witness_fails_alone, check_text};
use crate::analysis::CheckState;
use crate::generate::{Generate, Transactions};
use crate::history::Outcome;
use crate::internal::written::source;
use crate::linear::search::{Budget, Halt, Meter};
use crate::options::{Options, Progress, ProgressSink};
use crate::txn::decide::Decision;
use crate::txn::tests::limits::{ample, decider};
use crate::txn::{Level, check_transactions};

const KEYS: usize = 30;

fn generated(settings: &str) -> String {
    let mut text = Vec::new();
    settings.parse::<Transactions>().unwrap().write(&mut text).unwrap();
    String::from_utf8(text).unwrap()
}

/// A generated history of registers. Its times are multiples of 1000.
fn registers(settings: &str) -> Case {
    let mut txns: Vec<Txn> = Vec::new();
    for line in generated(&format!("model=rw-register,keys={KEYS},lag=5,{settings}")).lines() {
        let event: Json = serde_json::from_str(line).unwrap();
        let [process, time] = ["process", "time_ns"].map(|name| event[name].as_u64().unwrap());
        let op = |step: &Json| match (step[1].as_u64().unwrap() as usize, step[2].as_u64()) {
            (key, Some(value)) if step[0] == "w" => Op::Put { key, value: value as u32 },
            (key, value) => Op::Get { key, result: value.iter().map(|&it| it as u32).collect() },
        };
        let ops = event["value"].as_array().unwrap().iter().map(op).collect();
        let mut outcomes = [Outcome::Ok, Outcome::Fail, Outcome::Info].into_iter();
        match outcomes.find(|outcome| event["type"] == outcome.word()) {
            None => txns.push(Txn { process, start: time, end: 0, outcome: Outcome::Info, ops }),
            Some(outcome) => {
                let txn = txns.iter_mut().rfind(|txn| txn.process == process).unwrap();
                (txn.end, txn.outcome, txn.ops) = (time, outcome, ops);
            }
        }
    }
    Case { is_register: vec![true; KEYS], txns }
}

/// Removes everything that hints at the order: times, clients and increasing values.
fn shuffle(case: &mut Case, rng: &mut ChaCha8Rng) {
    case.txns.shuffle(rng);
    let mut values: Vec<u32> = (1..100_000).collect();
    values.shuffle(rng);
    for (txn, at) in case.txns.iter_mut().zip(0..) {
        (txn.process, txn.start, txn.end) = (at, 1000 * at, 1000 * at + 500);
        for op in &mut txn.ops {
            match op {
                Op::Put { value, .. } => *value = values[*value as usize],
                Op::Get { result, .. } => {
                    result.iter_mut().for_each(|it| *it = values[*it as usize])
                }
            }
        }
    }
}

/// Decides a level with a fixed number of clock reads, which stand for the work on any machine.
fn decide(case: &Case, level: Level, looks: u64) -> Result<bool, Halt> {
    let history = source(case.text(|_| true)).history;
    let limit = || Budget::counted(looks).0;
    let decision = decider(&history).decide(level, &mut Meter::new(&ample()), limit)?;
    Ok(matches!(decision, Decision::Order(_)))
}

#[test]
fn generated_histories_have_the_level_that_their_settings_promise() {
    for model in ["list-append", "rw-register"] {
        for (settings, strongest, violated) in [
            ("lag=0", Level::StrictSerializable, None),
            ("lag=5,stale=read-only", Level::Serializable, Some(Level::StrongSnapshotIsolation)),
            ("lag=5,keys=6", Level::SnapshotIsolation, Some(Level::Serializable)),
        ] {
            let text = generated(&format!("transactions=1000,info=5,model={model},{settings}"));
            assert_eq!(check_text(&text, strongest).state, CheckState::Holds, "{model},{settings}");
            let state = violated.map(|level| check_text(&text, level).state);
            assert_eq!(state, violated.map(|_| CheckState::Broken), "{model},{settings}");
        }
    }
}

#[test]
fn the_generators_refuse_values_that_they_do_not_know() {
    for setting in ["model=register", "stale=yes", "lag=-1", "appends=true"] {
        assert!(format!("transactions=1,{setting}").parse::<Transactions>().is_err(), "{setting}");
    }
    for name in ["appends", "cas-tells"] {
        let error = format!("{name}=yes").parse::<Generate>().unwrap_err();
        assert_eq!(error, r#""yes" is neither true nor false"#);
    }
    assert!("appends=true,cas-tells=false".parse::<Generate>().is_ok_and(|it| it.appends));
}

#[test]
fn stale_snapshots_need_little_work_with_or_without_a_clock() {
    let rng = &mut ChaCha8Rng::seed_from_u64(1);
    for (settings, level) in [
        ("seed=1", Level::SnapshotIsolation),
        ("seed=2,clients=100,info=5", Level::SnapshotIsolation),
        ("seed=3,stale=read-only,lag=50", Level::Serializable),
    ] {
        let mut case = registers(&format!("transactions=2000,{settings}"));
        assert_eq!(decide(&case, level, 20_000), Ok(true), "{settings}");
        shuffle(&mut case, rng);
        assert_eq!(decide(&case, level, 200_000), Ok(true), "shuffled, {settings}");
        assert_eq!(decide(&case, level, 100), Err(Halt::Time), "shuffled, {settings}");
    }
}

/// Adds transactions on the history's keys. A step is `KEY=VALUE` or `KEY?VALUE`, with a letter
/// for the key.
fn plant(case: &mut Case, script: &str, at: u64) {
    for (steps, number) in script.split("; ").zip(1..) {
        let op = |step: &str| {
            let (key, value) = (
                usize::from(step.as_bytes()[0] - b'a'),
                90_000 + step[2..].parse::<u32>().unwrap(),
            );
            match &step[1..2] {
                "=" => Op::Put { key, value },
                _ => Op::Get { key, result: vec![value] },
            }
        };
        let (start, ops) = (at + 2 * number, steps.split(' ').map(op).collect());
        case.txns.push(Txn {
            process: 9000 + number,
            start,
            end: start + 1,
            outcome: Outcome::Ok,
            ops,
        });
    }
}

#[test]
fn a_planted_anomaly_has_a_small_witness_that_fails_alone() {
    let rng = &mut ChaCha8Rng::seed_from_u64(1);
    let (snapshot, serial) = (Level::SnapshotIsolation, Level::Serializable);
    for (script, level) in [
        ("x=1; x?1 x=2; x?1 x=3", snapshot),
        ("x=1 y=1; x=2 y=2; x?1 y?2", snapshot),
        ("x=1 y=1; x?1 x=2; y?1 y=2; x?2 y?1; x?1 y?2", snapshot),
        ("x=1 y=1; x?1 y=2; y?1 x=2", serial),
    ] {
        for is_shuffled in [false, true] {
            let mut case = registers("transactions=600,stale=read-only");
            let at = case.txns[rng.random_range(0..600)].start;
            plant(&mut case, script, at);
            if is_shuffled {
                shuffle(&mut case, rng);
            }
            let result = check_text(&case.text(|_| true), level);
            assert_eq!(result.state, CheckState::Broken, "{script}");
            let finding = &result.findings[0];
            assert!(finding.cycle().unwrap().transactions.len() <= 5, "{script}: {finding:#?}");
            assert_witness_fails_alone(&case, finding);
        }
    }
}

/// The search finds the earliest conflict, which is a long one here.
#[test]
fn the_witness_is_the_smaller_of_two_conflicts() {
    let mut case = registers("transactions=100,stale=read-only");
    let links: String = ('c'..='p').map(|key| format!(" {key}=1; {key}?1")).collect();
    let long = format!("a=1 b=1; b?1 a=2{links} a?1");
    plant(&mut case, &long, 1000);
    let size = |case: &Case| {
        let result = check_text(&case.text(|_| true), Level::SnapshotIsolation);
        result.findings[0].cycle().unwrap().transactions.len()
    };
    assert!(size(&case) > 15);
    plant(&mut case, "x=1 y=1; x=2 y=2; x?1 y?2", 9_000_000);
    assert_eq!(size(&case), 3);
}

#[test]
fn progress_shows_the_check_and_its_searches() {
    for (model, searches) in [("list-append", false), ("rw-register", true)] {
        let history = source(generated(&format!("transactions=50,keys=3,model={model}"))).history;
        let reports = Arc::new(Mutex::new(Vec::new()));
        let sink = reports.clone();
        let progress = Some(ProgressSink::new(move |it| sink.lock().unwrap().push(it)));
        let options = Options { progress, ..Options::default() };
        check_transactions("test", &history, Level::default(), None, &options).unwrap();
        let keys = history.keys() as u64;
        let expected = [Some((0, keys)), searches.then_some((0, 0)), Some((keys, keys))];
        let expected = expected.into_iter().flatten();
        let expected = expected.map(|(keys, keys_total)| Progress::Checking { keys, keys_total });
        assert_eq!(*reports.lock().unwrap(), expected.collect::<Vec<_>>());
    }
}
