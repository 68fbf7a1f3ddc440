//! Mutants running as real processes must be detected and correctly explained.

use crate::harness::{Bench, small_cluster};

/// Clients only see this bug when the leader is isolated, so the run injects partitions. It ends at
/// the first stale read, which usually comes within seconds.
const RUN: &str = "--nodes 3 --time 90s --seed 1 --rate 400 --faults partition --mutant leader-local-read \
                   --workload register --fail-fast=linearizability/stale-read";

#[test]
fn leader_local_read_is_a_stale_read() {
    let bench = Bench::new();
    let outcome = bench.run_decided(RUN);
    assert_eq!(outcome.expect(1).json()["verdict"], "violation");
    let record = bench.record();
    assert_eq!(record["settings"]["mutant"], "leader-local-read");
    let checks = record["analysis"]["checks"].as_array().unwrap();
    let mut findings = checks.iter().flat_map(|check| check["findings"].as_array().unwrap());
    let stale = findings.find(|finding| finding["anomaly"] == "stale-read").expect("a stale read");
    let witness = &stale["witness"];
    assert!(witness["operations"].as_array().unwrap().len() >= 2, "{stale}");
    assert!(witness["gap"]["gap_ns"].as_u64().unwrap() > 0, "{stale}");
    let explanation = stale["explanation"].as_str().unwrap();
    // The explanation gives the read, both values and how late the read was.
    assert!(explanation.contains("ms") || explanation.contains(" s later"), "{explanation}");
    assert!(explanation.contains("read → "), "{explanation}");
    // It also says why the value is stale.
    let reasons = ["which is older: ", " had replaced", "the key's initial value"];
    assert!(reasons.iter().any(|reason| explanation.contains(reason)), "{explanation}");
}

/// The mutant's plan disables pre-vote, so this also checks that the setting reaches the servers.
#[test]
fn a_targeted_run_finds_a_stale_vote_and_the_page_links_to_its_report() {
    let bench = Bench::new();
    let _slots = small_cluster();
    // The mutant needs a race, which a run can miss. Each call resumes the series and adds a seed.
    let measured = |runs| {
        let line = format!("power --aimed --mutants stale-vote-counted --json --runs {runs}");
        bench.call(&line).expect(0).json()
    };
    let row = (1..=6).map(measured).find(|row| row["real_found"] == 1).expect("a find");
    let found = row["real"].as_array().unwrap().last().unwrap();
    assert_eq!(found["check"], "vote-once");
    let report = format!("{}/report.html", found["run"].as_str().unwrap());
    assert!(bench.read("../power.html").contains(&report));
    assert!(!bench.read("trace/n1.jsonl").contains(r#""pre_vote":true"#));
}
