//! A server that skips its syncs loses acknowledged writes in a power loss, but not when it is only
//! killed.

use crate::deterministic;
use crate::harness::{Bench, LIGHT_LOAD};

fn only_a_power_loss_shows_that_nothing_is_synced(bench: &Bench, mode: &str) {
    let families = bench.call("faults --json").expect(0).stdout;
    let power = families.lines().find(|line| line.contains(r#""family":"power""#)).unwrap();
    if !power.contains(r#""lacking":null"#) {
        return eprintln!("skipped: {power}");
    }
    let run = |effect: &str, flags: &str| {
        let program = format!("{effect} leader until write\n{effect} all for 100ms");
        let faults = bench.faults(&program);
        bench.run_decided(&format!("{mode} --nodes 3 --seed 1 {LIGHT_LOAD} {faults} {flags}"))
    };
    run("power", "").expect(0);
    let faults = bench.read("faults.jsonl");
    assert!(faults.contains("(power loss: lost "), "{faults}");
    run("kill", "--mutant fsync-skipped").expect(0);
    run("power", "--mutant fsync-skipped --fail-fast").expect(1);
}

#[test]
#[ignore = "in .ci/run"]
fn only_a_power_loss_shows_that_nothing_is_synced_in_real_time() {
    only_a_power_loss_shows_that_nothing_is_synced(&Bench::new(), "");
}

#[test]
#[ignore = "in .ci/run"]
fn only_a_power_loss_shows_that_nothing_is_synced_in_deterministic_mode() {
    let Some(bench) = deterministic::bench() else { return };
    only_a_power_loss_shows_that_nothing_is_synced(&bench, "--deterministic");
}
