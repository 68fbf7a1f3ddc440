//! Tests of the generated operations, and of how keys are retired.

use std::collections::BTreeSet;

use super::*;
use crate::clients::Outcome;

fn generator(name: &str) -> Generator {
    Generator::new(
        &WorkloadPlan {
            name: name.into(),
            clients: 1,
            keys: 3,
            rate: 0,
            operations_per_key: 50,
            unknown_per_key: 5,
            ..WorkloadPlan::for_tests()
        },
        3,
    )
}

#[test]
fn a_cas_chain_gets_no_plain_write_once_it_has_a_value() {
    let mut generator = generator("register");
    let mut rng = SeededRng::new(1, 0);
    generator.probing.cas_chains = true;
    let mut written = BTreeSet::new();
    let mut overwritten_slots = BTreeSet::new();
    for _ in 0..2000 {
        let operation = generator.next(true, &mut rng);
        let Action::Change(change) = &operation.action else { continue };
        if !written.insert(operation.key.clone()) && matches!(change, Change::Put(_)) {
            overwritten_slots.insert(operation.slot);
        }
        generator.learn(&operation, &Outcome::Ok(None));
    }
    assert_eq!(overwritten_slots, BTreeSet::from([0, 2]));
}

#[test]
fn written_values_are_unique_and_half_of_the_operations_are_reads() {
    let mut generator = generator("register");
    let mut rng = SeededRng::new(1, 0);
    let mut values = BTreeSet::new();
    let mut reads = 0;
    for _ in 0..2000 {
        match generator.next(true, &mut rng).action {
            Action::Read => reads += 1,
            Action::Change(Change::Put(value) | Change::Cas { new: value, .. }) => {
                assert!(values.insert(value));
            }
            other => panic!("{other:?} is not a register operation"),
        }
    }
    assert!((900..1100).contains(&reads), "{reads} of 2000 are reads");
}

#[test]
fn transactions_use_unique_elements_and_read_each_key_when_it_is_retired() {
    let mut generator = generator("txn");
    let mut rng = SeededRng::new(1, 0);
    let mut elements = BTreeSet::new();
    let mut read_alone = BTreeSet::new();
    for number in 0..1_000 {
        let may_append = number % 2 == 0;
        let action = generator.next(may_append, &mut rng).action;
        assert!(may_append || action.is_read_only());
        let Action::Transaction(steps) = action else { panic!("{action:?}") };
        assert!(steps.iter().filter_map(|it| it.element()).all(|it| elements.insert(it)));
        if let [TransactionStep::Read { key }] = &steps[..] {
            assert!(generator.keys.slots.iter().all(|slot| slot.key != *key));
            read_alone.insert(key.clone());
        }
    }
    let Keys { used, slots, unread, .. } = generator.keys.clone();
    assert!(used.len() > 20 && elements.len() > 500);
    assert_eq!(read_alone.len() + unread.len() + slots.len(), used.len());
    let (appends, reads) = generator.final_operations();
    let read_keys = reads.iter().flat_map(|read| match &read.action {
        Action::Transaction(steps) => steps.iter().map(TransactionStep::key),
        other => panic!("{other:?}"),
    });
    assert_eq!(
        (appends.len(), read_keys.collect::<Vec<_>>()),
        (3, used.iter().map(|it| &**it).collect())
    );
}

#[test]
fn a_cas_expects_the_last_observed_value() {
    let mut generator = generator("register");
    let mut rng = SeededRng::new(2, 0);
    for slot_index in 0..3 {
        let key = format!("k{}", slot_index + 1);
        let read = Operation {
            key,
            slot: slot_index,
            action: Action::Read,
            method: Method::Native,
            node: None,
        };
        generator.learn(&read, &Outcome::Ok(Some(77.into())));
    }
    let cas = (0..100).map(|_| generator.next(true, &mut rng).action);
    let from = cas.filter_map(|action| match action {
        Action::Change(Change::Cas { expected, .. }) => Some(expected),
        _ => None,
    });
    let from: Vec<_> = from.collect();
    assert!(!from.is_empty() && from.iter().all(|from| *from == Some("77".into())), "{from:?}");
}

#[test]
fn without_a_session_clients_only_read() {
    let mut generator = generator("append");
    let mut rng = SeededRng::new(1, 0);
    assert!((0..50).all(|_| generator.next(false, &mut rng).action == Action::Read));
}

#[test]
fn an_emulated_key_has_one_first_write_and_is_retired_if_that_is_unknown() {
    let plan = WorkloadPlan { keys: 1, by_cas: vec!["add".into()], ..WorkloadPlan::named("set") };
    let new = || Generator::new(&plan, 3);
    let mut rng = SeededRng::new(3, 0);
    let mut changes = |generator: &mut Generator| {
        let drawn = (0..50).map(|_| generator.next(true, &mut rng));
        drawn.filter(|it| it.action != Action::Read).collect::<Vec<_>>()
    };
    let mut keys = new();
    let first = changes(&mut keys);
    assert_eq!(
        (first.len(), first[0].method),
        (1, Method::FirstWrite),
        "other writes wait for the first"
    );
    keys.learn(&first[0], &Outcome::Fail);
    let again = changes(&mut keys);
    assert_eq!(
        (again.len(), again[0].method),
        (1, Method::FirstWrite),
        "a failed write never takes effect"
    );
    keys.learn(&again[0], &Outcome::Ok(None));
    let others = changes(&mut keys);
    assert!(others.len() > 9 && others.iter().all(|it| it.method == Method::ByCas), "{others:?}");
    let mut keys = new();
    let lost = changes(&mut keys).remove(0);
    keys.learn(&lost, &Outcome::Info);
    let next = changes(&mut keys).remove(0);
    assert!(next.key != lost.key && next.method == Method::FirstWrite, "{next:?} after {lost:?}");
}

#[test]
fn the_final_phase_writes_active_keys_and_reads_all_keys() {
    let mut generator = generator("append");
    let mut rng = SeededRng::new(1, 0);
    for _ in 0..400 {
        generator.next(true, &mut rng);
    }
    let (changes, reads) = generator.final_operations();
    assert!(reads.len() >= 8, "{} keys were used", reads.len());
    assert!(reads.iter().all(|it| it.action == Action::Read) && changes.len() == 3);
}

#[test]
fn the_final_phase_also_writes_retired_keys_that_may_be_stuck() {
    // `fails` decides from the key and the operation's number whether a write fails.
    let left_and_changed = |fails: fn(&str, u32) -> bool| {
        let mut generator = generator("register");
        let mut rng = SeededRng::new(1, 0);
        for number in 0..1_000 {
            let operation = generator.next(true, &mut rng);
            let has_failed = operation.action != Action::Read && fails(&operation.key, number);
            let outcome = if has_failed { Outcome::Fail } else { Outcome::Ok(None) };
            generator.learn(&operation, &outcome);
        }
        let changes = generator.final_operations().0.into_iter();
        changes.skip(3).map(|it| it.key).collect::<Vec<_>>()
    };
    assert_eq!(left_and_changed(|key, _| key == "k2"), ["k2"]);
    assert_eq!(left_and_changed(|key, number| key == "k2" && number < 60), [""; 0], "expired");
    assert_eq!(left_and_changed(|_, number| (99..500).contains(&number)), [""; 0], "an outage");
    assert_eq!(left_and_changed(|key, _| key.ends_with(['0', '2', '5', '7'])).len(), 3);
}

/// Clients wait for a stuck key, so most of its writes may end after it was retired.
#[test]
fn failures_count_after_a_key_was_retired() {
    let mut generator = generator("register");
    let mut rng = SeededRng::new(1, 0);
    let operations = (0..400).map(|_| generator.next(true, &mut rng));
    let writes = operations.filter(|it| it.action != Action::Read);
    for write in writes.collect::<Vec<_>>() {
        let outcome = if write.key == "k2" { Outcome::Info } else { Outcome::Ok(None) };
        generator.learn(&write, &outcome);
    }
    let suspects: Vec<_> = generator.final_operations().0.drain(3..).map(|it| it.key).collect();
    assert_eq!(suspects, ["k2"]);
}

#[test]
fn a_retired_list_that_may_be_stuck_is_written_at_the_end() {
    let mut generator = generator("txn");
    let mut rng = SeededRng::new(1, 0);
    for _ in 0..3_000 {
        let operation = generator.next(true, &mut rng);
        let Action::Transaction(steps) = &operation.action else { panic!("{operation:?}") };
        let is_stuck = steps.iter().any(|it| it.element().is_some() && it.key() == "k40");
        let outcome = if is_stuck { Outcome::Fail } else { Outcome::Ok(None) };
        generator.learn(&operation, &outcome);
    }
    let suspects: Vec<_> = generator.final_operations().0.drain(3..).map(|it| it.key).collect();
    assert!(suspects.contains(&"k40".into()), "{suspects:?}");
}

#[test]
fn one_failure_earns_a_final_write_unless_that_would_hide_a_loss() {
    for (name, is_by_cas, is_written) in [
        ("register", false, false),
        ("append", true, false),
        ("append", false, true),
        ("set", false, true),
        ("counter", false, true),
    ] {
        let mut generator = generator(name);
        generator.by_cas = Vec::from_iter(is_by_cas.then(|| name.to_owned()));
        let slot = generator.keys.take(0);
        slot.count_write(&Outcome::Fail, &mut 1);
        slot.retire();
        generator.keys.take(0);
        let has_write = generator.final_operations().0.iter().any(|it| it.key == "k1");
        assert_eq!(has_write, is_written, "{name}, by CAS: {is_by_cas}");
    }
}

#[test]
fn the_suspects_are_the_keys_with_the_most_failures() {
    let mut keys = Keys::new(&WorkloadPlan { keys: 2, ..WorkloadPlan::for_tests() });
    for failures in [4, 5, 3, 9, 7, 4] {
        let slot = keys.take(0);
        (1..=failures).for_each(|mut changes| slot.count_write(&Outcome::Fail, &mut changes));
        slot.retire();
    }
    keys.take(0);
    let suspects: Vec<&str> = keys.suspects(|_| true).iter().map(|it| it.key.as_str()).collect();
    assert_eq!(suspects, ["k5", "k6"]);
}

/// A plain write that is repeated, or that arrives late, would erase what a CAS loop has added.
#[test]
fn the_first_write_of_an_emulated_key_is_repeated_only_if_it_had_no_effect() {
    let mut generator = generator("append");
    generator.by_cas = vec!["append".into()];
    let (writes, _) = generator.final_operations();
    for (write, outcome) in writes.iter().zip([Outcome::Ok(None), Outcome::Fail, Outcome::Info]) {
        assert_eq!(write.method, Method::FirstWrite);
        generator.learn_final(write, &outcome);
    }
    let mut round = generator.repeat_final_writes();
    round.retain(|it| !it.action.is_read_only());
    let methods: Vec<_> = round.iter().map(|it| (it.key.as_str(), it.method)).collect();
    assert_eq!(methods, [("k1", Method::ByCas), ("k2", Method::FirstWrite)]);
    assert!(round.iter().all(|new| writes.iter().all(|old| old.action != new.action)));
    generator.learn_final(&round[1], &Outcome::Ok(None));
    assert_eq!((generator.unwritten_keys(), generator.has_write_to_repeat()), (1, false));
}

#[test]
fn a_key_is_retired_at_either_limit() {
    let mut keys = Keys::new(&WorkloadPlan {
        keys: 2,
        operations_per_key: 3,
        unknown_per_key: 2,
        ..WorkloadPlan::for_tests()
    });
    for _ in 0..3 {
        assert_eq!(keys.take(0).key, "k1");
    }
    assert_eq!(keys.take(0).key, "k3");
    assert_eq!(keys.state(0, "k1").unwrap().key, "k1", "a response for a retired key");
    for _ in 0..2 {
        keys.state(1, "k2").unwrap().unknown += 1;
    }
    assert_eq!(keys.take(1).key, "k4");
    let in_use: Vec<&str> = keys.slots.iter().map(|slot| slot.key.as_str()).collect();
    assert_eq!(in_use, ["k3", "k4"]);
    assert_eq!(keys.used, ["k1", "k2", "k3", "k4"]);
}

#[test]
fn only_an_early_cas_makes_a_replayed_log_change_a_register() {
    let is_changed_by_replay = |early_cas| {
        let (mut generator, mut rng) = (generator("register"), SeededRng::new(1, 0));
        (generator.probing.cas_chains, generator.probing.early_cas) = (true, early_cas);
        let apply = |value: Option<bytes::Bytes>, action: &Action| match action {
            Action::Change(Change::Cas { expected, .. }) if *expected != value => value,
            _ => action.applied_to(value.as_ref()).or(value),
        };
        let mut keys = std::collections::BTreeMap::<_, (_, Vec<Action>)>::new();
        (0..500).any(|_| {
            let operation = generator.next(true, &mut rng);
            let (value, log) = keys.entry(operation.key.clone()).or_default();
            let before = std::mem::replace(value, apply(Option::clone(value), &operation.action));
            generator.learn(
                &operation,
                &if before == *value { Outcome::Fail } else { Outcome::Ok(None) },
            );
            log.push(operation.action);
            (0..log.len()).any(|from| log[from..].iter().fold(value.clone(), apply) != *value)
        })
    };
    assert!(is_changed_by_replay(true) && !is_changed_by_replay(false));
}
