//! Mutants running as real processes must be detected and correctly explained.

use std::fs;

use serde_json::{Value, json};

use crate::deterministic;
use crate::harness::{Bench, one_core};

/// Makes a deposed leader serve reads. It is paused until the writes have ended and the other nodes have
/// served the new values. Otherwise the same bug could look like a lost write.
pub(crate) const STALE_LEADER: &str = "
    start asleep: pause leader
    start cut: isolate leader until 10 writes within 60s
    load read-only
    wait for 1s
    stop asleep
    wait for 2s";
/// Every key is written before the faults, and none is retired.
pub(crate) const FEW_KEYS: &str =
    "--seed 1 --rate 100 --keys 6 --choice cold_keys=0 --choice value_bytes=0";

#[test]
fn leader_local_read_is_a_stale_read() {
    let bench = Bench::new();
    let faults = bench.faults(STALE_LEADER);
    let outcome =
        bench.run_decided(&format!("--nodes 3 {FEW_KEYS} {faults} --mutant leader-local-read"));
    assert_eq!(outcome.expect(1).json()["verdict"], "violation");
    let record = bench.record();
    assert_eq!(record["settings"]["mutant"], "leader-local-read");
    let checks = record["analysis"]["checks"].as_array().unwrap();
    let mut findings = checks.iter().flat_map(|check| check["findings"].as_array().unwrap());
    let stale = findings.find(|finding| finding["anomaly"] == "stale-read").expect("a stale read");
    let witness = &stale["witness"];
    assert!(witness["operations"].as_array().unwrap().len() >= 3, "{stale}");
    assert!(witness["gap"]["gap_ns"].as_u64().unwrap() > 0, "{stale}");
    let explanation = stale["explanation"].as_str().unwrap();
    // The explanation gives the read, both values and how late the read was.
    assert!(explanation.contains("ms") || explanation.contains(" s later"), "{explanation}");
    assert!(explanation.contains("read → "), "{explanation}");
    // It also says why the value is stale.
    let reasons = ["which is older: ", " had replaced"];
    assert!(reasons.iter().any(|reason| explanation.contains(reason)), "{explanation}");
    // This seed disables pre-vote, and the setting must reach the servers.
    assert!(bench.read("plan.json").contains(r#""elections": "check-quorum""#));
    for node in 1..=3 {
        assert!(!bench.read(&format!("trace/n{node}.jsonl")).contains(r#""pre_vote":true"#));
    }
}

/// Every write exposes this mutant.
#[test]
#[ignore = "in .ci/run"]
fn a_mutation_test_finds_a_mutant_in_one_run_and_the_page_links_to_its_report() {
    let (_slots, bench) = (one_core(), Bench::new());
    let line = "power --aimed --mutants ack-on-append --json --runs 1";
    let row = bench.call(line).expect(0).json();
    assert_eq!(bench.call(line).expect(0).json(), row, "the run is not executed again");
    assert_eq!(row["real_found"], 1, "{row}");
    assert_eq!(row["real"][0]["check"], "answered-after-commit");
    let report = format!("{}/report.html", row["real"][0]["run"].as_str().unwrap());
    assert!(bench.read("../power.html").contains(&report));
}

/// This mutant needs a race, which about one election in fifteen has. So the test repeats the faults of its targeted run on
/// the virtual clock, until the first violation.
#[test]
#[ignore = "in .ci/run"]
fn a_vote_that_a_slow_disk_delays_into_a_later_election_is_found() {
    let Some(bench) = deterministic::bench() else { return };
    let mut plan: Value =
        serde_json::from_str(include_str!("../../crates/sim/plans/stale-vote-counted.json"))
            .unwrap();
    let fault = |index: u64| {
        let mut fault = plan["faults"][index as usize % 2].clone();
        fault["at_ms"] = json!(fault["at_ms"].as_u64().unwrap() + index / 2 * 2_200);
        fault["id"] = json!(index + 1);
        fault
    };
    plan["faults"] = (0..200).map(fault).collect();
    (plan["time_ms"], plan["workload"]["rate"]) = (json!(221_000), json!(40));
    fs::write(bench.path("plan.json"), plan.to_string()).unwrap();
    let flags = "--deterministic --mutant stale-vote-counted --fail-fast";
    bench.run_decided(&format!("--plan {} {flags}", bench.path("plan.json").display())).expect(1);
    assert_eq!(bench.record()["signature"], "vote-once/vote-never-given");
}
