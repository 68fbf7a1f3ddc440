//! A server that skips its syncs loses acknowledged writes in a power loss, but not when it is only
//! killed.

use crate::deterministic::modes;
use crate::harness::Bench;

const RUN: &str = "--time 8s --nodes 3 --rate 400 --seed 1 --faults";

#[test]
fn only_a_power_loss_shows_that_nothing_is_synced() {
    let bench = Bench::new();
    let families = bench.call("faults --json").expect(0).stdout;
    let power = families.lines().find(|line| line.contains(r#""family":"power""#)).unwrap();
    if !power.contains(r#""lacking":null"#) {
        return eprintln!("skipped: {power}");
    }
    for mode in modes() {
        bench.run_decided(&format!("{mode} {RUN} power")).expect(0);
        let faults = bench.read("faults.jsonl");
        assert!(faults.contains("(power loss: lost "), "{faults}");
        bench.run_decided(&format!("{mode} {RUN} kill --mutant fsync-skipped")).expect(0);
        bench
            .run_decided(&format!("{mode} {RUN} power --mutant fsync-skipped --fail-fast"))
            .expect(1);
    }
}
