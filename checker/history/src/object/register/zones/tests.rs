//! Tests each rule of the zones algorithm on a small history, and compares the algorithm with the
//! search on random ones.

use std::time::{Duration, Instant};

use super::{Clusters, blocks, decide, negative};
use crate::generate::{Generate, Random};
use crate::history::NEVER;
use crate::internal::written::generated;
use crate::linear::search::{Budget, search};
use crate::object::register::calls::made::{calls, cas, not, read, write};
use crate::object::register::calls::{Call, Effect, RegisterMachine, register_calls};

/// Each line has calls and the expected result: `order` (linearizable), `none` (not linearizable),
/// `left` (needs the search), or the indices of the conflicting calls.
const DECIDED: &str = "
=> order
r0@1-2 => order
r0@1-2 w5@3-6 r5@4-5 r5@7-8 => order
# A stale read names both blocks, and the initial state is a block of its own.
w5@1-2 w6@3-4 r5@5-6 => 0 1 2
w5@1-2 r0@3-4 => 0 1
# A value nobody wrote, and one from the future.
r7@1-2 => 0
r7@1-2 w7@3-4 => 0 1
# Two orders of two writes.
w5@1-20 w6@2-19 r5@3-4 r6@5-6 => order
w5@1-20 w6@2-19 r5@3-4 r6@5-6 r5@7-8 => none
# Indeterminate writes count only if seen.
w5@1- w6@2-3 r6@4-5 => order
w5@1- w6@2-3 r6@4-5 r5@6-7 => order
w5@1- w6@2-3 r5@4-5 r6@6-7 => none
# Cas chains are one block.
w5@1-2 c5>6@3-4 c6>7@5-6 r7@7-8 => order
w5@1-2 w9@3-4 c5>6@5-6 => none
w5@1-2 c5>6@3-4 c5>7@5-6 => 1 2
c5>6@1-4 c6>5@2-3 => none
# An indeterminate cas took effect if its value was seen.
w5@1-2 c5>6@3- r6@4-5 => order
w5@1-2 c5>6@3- r6@4-5 r5@6-7 => none
w5@1-2 c5>6@3- r5@4-5 => order
# Values written twice matter only if seen.
w5@1-2 w5@3-4 w6@5-6 r6@7-8 => order
w5@1-2 w5@3-4 r5@5-6 => left
# A rejected cas without a value is placed, or refuted, or left where only an indeterminate cas that nobody saw can explain it.
w5@1-2 n5@3-4 r5@5-6 => 0 1 2
w5@1-2 w6@3-6 n5@4-5 r6@7-8 => order
w5@1-2 c5>6@3- n5@4-5 => left
n5@1-2 w5@3-4 => order
x5@1-2 => 0
# Values that never took effect may be denied at any time.
w5@1-2 c5>6@3- n6@4-5 n7@6-7 r5@8-9 => order
# No block moves to where it cannot be: 6 has returned before 5 was read last, so it came before 5.
w6@1-8 w5@2-3 n5@7-12 r5@9-10 => left
# 2 in front of 3 would put 3 just where 4 begins, and there is no room behind that.
w1@1-2 n1@3-5 w2@4-20 w3@6-10 w4@7-9 r2@8-15 n4@11-40 r4@30-31 => left
# An indeterminate write that began too late.
w5@1-2 n5@3-4 w6@5- => left
";

#[test]
fn each_rule_decides_as_it_should() {
    for line in DECIDED.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (text, wanted) = line.split_once("=> ").expect("calls and an answer");
        let decided = match decide(&calls(text)) {
            Ok(true) => "order".to_owned(),
            Ok(false) => "left".to_owned(),
            Err(_) if wanted == "none" => "none".to_owned(),
            Err(core) => core.iter().map(u32::to_string).collect::<Vec<_>>().join(" "),
        };
        assert_eq!(decided, wanted, "{line}");
    }
}

#[test]
fn a_block_moves_to_make_room_for_a_rejected_cas() {
    for text in [
        // 6 may come either before or after 5.
        "w6@1-9 w5@2-3 n5@4-8",
        // A write with an unknown outcome takes effect.
        "w5@1-2 w6@3- n5@4-5",
        // 6 can follow 5 in time if 7 moves behind it.
        "w5@1-4 r5@5-8 n5@6-9 w6@7-20 r6@10-15 w7@12-30 r6@16-17",
    ] {
        assert_eq!(decide(&calls(text)), Ok(true), "{text}");
        assert_eq!(rounds(&calls(text)), 2, "{text}");
    }
    // 9 is invoked first and takes effect last. 6 and 7 are never read, and 5 cannot be denied
    // before 9.
    let pushed = calls("w9@1-40 w5@2-3 w6@4- c5>7@5- n5@6-8 n6@9-11 n7@10-12 r5@13-14");
    assert_eq!(truth(&pushed), decide(&pushed) == Ok(true));
}

/// Decides the calls using the search.
fn truth(calls: &[Call]) -> bool {
    let budget = Budget::new(Instant::now() + Duration::from_secs(600), 1 << 30);
    search(&RegisterMachine::problem(calls), &budget).linearizable == Some(true)
}

/// Generates a seeded register history with unique values and many negative reads, a few of which
/// are wrong.
fn random_calls(seed: u64) -> Vec<Call> {
    let mut random = Random::new(seed);
    let mut calls: Vec<Call> = Vec::new();
    let mut open: Vec<(usize, bool)> = Vec::new();
    let (mut state, mut written, mut position) = (0, 0, 0);
    let length = 8 + random.below(20) as usize;
    while calls.len() < length || !open.is_empty() {
        position += 1;
        if calls.len() < length && open.len() < 6 && random.below(5) < 3 {
            open.push((calls.len(), false));
            calls.push(read(0, position, NEVER));
            continue;
        }
        if open.is_empty() {
            continue;
        }
        let chosen = random.below(open.len() as u64) as usize;
        let (index, has_effect) = open[chosen];
        let is_lost = random.below(16) == 0;
        if has_effect {
            let writes = calls[index].leaves().is_some();
            calls[index].returned = if is_lost && writes { NEVER } else { position };
            open.swap_remove(chosen);
            continue;
        }
        if is_lost {
            // A write with an unknown outcome that never took effect.
            written += 1;
            calls[index] = write(written, calls[index].invoked, NEVER);
            open.swap_remove(chosen);
            continue;
        }
        open[chosen].1 = true;
        let Call { invoked, .. } = calls[index];
        calls[index] = match random.below(10) {
            0..3 => {
                written += 1;
                state = written;
                write(state, invoked, NEVER)
            }
            3 => {
                written += 1;
                let before = std::mem::replace(&mut state, written);
                cas(before, state, invoked, NEVER)
            }
            4 => read(state, invoked, NEVER),
            // Usually deny a recent value. Occasionally deny the current one, which is a violation.
            _ => {
                let value = written.saturating_sub(random.below(3) as u32);
                let is_wrong = value == state && random.below(3) > 0;
                not(if is_wrong { written + 9 } else { value }, invoked, NEVER)
            }
        };
    }
    calls
}

#[test]
fn with_rejected_cas_without_a_value_they_agree_with_the_searches() {
    let (mut settled, mut refuted, mut left, mut moved) = (0, 0, 0, 0);
    for seed in 0..20_000 {
        let calls = random_calls(seed);
        let truth = truth(&calls);
        match decide(&calls) {
            Ok(true) => {
                assert!(truth, "seed {seed}: {calls:#?}");
                settled += 1;
                moved += u32::from(rounds(&calls) > 1);
            }
            Err(_) => {
                assert!(!truth, "seed {seed}: {calls:#?}");
                refuted += 1;
            }
            Ok(false) => left += u32::from(truth),
        }
    }
    println!(
        "{settled} have an order, {moved} of them after moves; {refuted} have none; {left} that have one were left"
    );
    assert!(settled > 5_000 && refuted > 500 && moved > 300, "{settled} {refuted} {moved}");
    assert!(left < moved / 2, "{left} left, {moved} moved");
}

/// Returns how many orders were tried until every negative read fit.
fn rounds(calls: &[Call]) -> usize {
    let clusters = Clusters::new(calls).expect("no conflict");
    let zones = blocks(calls, &clusters).expect("no conflict");
    negative::rounds(calls, &clusters, &zones).unwrap_or(0)
}

/// Realistic histories must be decided without a search, so that the cost stays near-linear on one
/// busy key.
#[test]
fn one_hot_key_of_rejected_cas_without_a_value_is_decided() {
    let mut moved = 0;
    for seed in 1..=12 {
        let (clients, info_percent) = ([5, 10, 20][seed as usize % 3], [0, 2][seed as usize % 2]);
        let hot = Generate {
            operations: 20_000,
            keys: 1,
            clients,
            info_percent,
            seed,
            ..Generate::default()
        };
        let history = generated(hot);
        let calls = register_calls(&history, history.by_key().operations(0));
        let negatives = calls.iter().filter(|call| call.effect == Effect::NotEqual).count();
        assert!(negatives > 500, "seed {seed}: {negatives}");
        assert_eq!(decide(&calls), Ok(true), "seed {seed}: {hot:?}");
        moved += usize::from(rounds(&calls) > 1);
    }
    assert!(moved > 3, "blocks had to be moved in {moved} of 12 only");
}
