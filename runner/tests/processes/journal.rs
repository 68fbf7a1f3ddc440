//! Journal replay on real nodes: a correct server's journals replay identically across kills, a
//! mutant's diverge, and invalid files are rejected with a clear error.

use std::fs;

use serde_json::Value;

use crate::harness::{Bench, LIGHT_LOAD};
use crate::run::{a_missed_objective_leaves_the_verdict, dials, tier};

/// Returns the named check from the latest run's record.
fn check(bench: &Bench, name: &str) -> Value {
    let record = bench.record();
    let checks = record["analysis"]["checks"].as_array().unwrap();
    let found = checks.iter().find(|check| check["name"] == name);
    found.unwrap_or_else(|| panic!("no check {name} in {checks:#?}")).clone()
}

/// Also covers the proxy tier, in which servers are given proxy addresses for their peers.
#[test]
#[ignore = "in .ci/run"]
fn clean_journals_replay_identically_and_a_missed_objective_exits_with_5() {
    let bench = Bench::new();
    // No node is killed twice, so each boot includes the warm-up or the recovery.
    let faults =
        bench.faults("isolate leader until 250 writes within 200s\nkill leader+chosen for 300ms");
    let run = format!(
        "--nodes 3 --seed 11 {LIGHT_LOAD} {faults} --tier proxy --journal --slo p99<1us --slo p99<9s"
    );
    let result = bench.run_decided(&run).expect(5).json();
    assert!(result["faults_effective"]["partition"].as_u64().unwrap() >= 1, "{result}");
    assert_eq!(
        (tier(&bench).as_str(), dials(&bench)),
        ("proxy", None),
        "the proxy tier does not record connections"
    );
    assert_eq!(bench.servers(), [0; 0]);
    let conformance = check(&bench, "conformance");
    assert_eq!(conformance["state"], "holds", "{conformance:#}: whitewater run {run}");
    let replayed = bench.call("replay-journal latest --json").expect(0);
    let journals: Vec<Value> =
        replayed.stdout.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(journals.len() > 3, "no node was restarted: {}", replayed.stdout);
    for journal in &journals {
        assert!(journal["steps"].as_u64().unwrap() > 50, "{journal}");
        assert_eq!(journal["divergence"], Value::Null, "{journal}");
    }
    let entries = |journal: &Value| journal["entries"].as_u64().unwrap();
    assert!(journals.iter().map(entries).sum::<u64>() > 500, "{}", replayed.stdout);
    files_that_cannot_be_replayed_are_refused(&bench);
    a_missed_objective_leaves_the_verdict(&bench, &result);
}

fn files_that_cannot_be_replayed_are_refused(bench: &Bench) {
    let whole = fs::read(bench.latest().join("journal/n1-boot1.journal")).unwrap();
    let mut damaged = whole.clone();
    damaged[40] ^= 1;
    let newer = [b"WWJOURNL\x63\0\0\0".as_slice(), &whole[12..]].concat();
    for (name, bytes, exit, expected) in [
        ("text", b"no journal\n".to_vec(), 2, "is not a journal"),
        ("newer", newer, 2, "schema version 99"),
        ("damaged", damaged, 4, "is damaged at byte 12"),
        ("start", whole[..20].to_vec(), 4, "killed during startup"),
    ] {
        let path = bench.path(name);
        fs::write(&path, bytes).unwrap();
        let outcome = bench.call(&format!("replay-journal {}", path.display())).expect(exit);
        assert!(outcome.stderr.contains(expected), "{}\n{}", outcome.line, outcome.stderr);
    }
    let torn = bench.path("torn");
    fs::write(&torn, &whole[..whole.len() - 5]).unwrap();
    let outcome = bench.call(&format!("replay-journal {}", torn.display())).expect(0);
    assert!(outcome.stdout.contains("a torn tail of"), "{}", outcome.stdout);
    bench.call("replay-journal nowhere").expect(2);
}

#[test]
fn a_mutants_journals_show_where_it_diverged() {
    let run = format!(
        "--nodes 3 --time 2s --seed 1 {LIGHT_LOAD} --faults none --mutant ack-on-append --journal"
    );
    let bench = Bench::new();
    bench.run_decided(&run).expect(1);
    let conformance = check(&bench, "conformance");
    let finding = &conformance["findings"][0];
    assert_eq!(finding["anomaly"], "nonconformance", "{conformance:#}: whitewater run {run}");
    let explanation = finding["explanation"].as_str().unwrap();
    assert!(explanation.contains("acknowledges it; the replayed core does not"), "{explanation}");
    let again = bench.call("check latest").expect(1);
    assert!(
        again.stdout.contains("behaved differently from the reference Raft core"),
        "{}",
        again.stdout
    );
    bench.call("replay-journal latest").expect(0);
    let other = bench.call("replay-journal latest --mutant none").expect(1);
    assert!(other.stdout.contains("recorded under mutant ack-on-append"), "{}", other.stdout);
    assert!(bench.read("report.html").contains("behaved differently from the reference Raft core"));
}
