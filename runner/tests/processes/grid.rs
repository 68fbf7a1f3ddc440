//! Faults inside recoveries, and the lean runs that have most of them.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::deterministic;
use crate::harness::{Bench, lines, one_core};

fn cells(bench: &Bench) -> Vec<String> {
    let coverage: Value = serde_json::from_str(&bench.read("coverage.json")).unwrap();
    coverage["situations"].as_object().into_iter().flatten().map(|it| it.0.clone()).collect()
}

#[test]
#[ignore = "in .ci/run"]
fn a_cell_counts_only_if_its_fault_was_inside_the_recovery() {
    let Some(bench) = deterministic::bench() else { return };
    let _slots = one_core();
    let sequence = |pause: &str, fault: &str| {
        format!(
            "sequence {{\nload heavy\nstart down: isolate chosen for 1s\nload usual\n\
             start slow: hang-disk chosen on next-step replacing down\n{pause}\n{fault} for 200ms\n}}\n"
        )
    };
    let program = sequence("wait for 100ms", "pause leader")
        + &sequence("stop slow\nwait for 1s", "hold minority");
    std::fs::write(bench.path("it.faults"), program).unwrap();
    for target in ["black-box", "bundled"] {
        let flags =
            "--deterministic --nodes 3 --seed 1 --rate 100 --workload append --snapshot-entries 80";
        bench
            .call(&format!(
                "run {flags} --target {target} --program {}",
                bench.path("it.faults").display()
            ))
            .expect(0);
        assert_eq!(cells(&bench), ["snapshot, hang-disk, pause, partner"], "{target}");
        assert!(bench.read("report.html").contains("pause on the partner"));
    }
    // A second of a heavy load adds three times the rate.
    let history = lines(&bench.latest().join("history.jsonl"));
    let heavy = history
        .iter()
        .skip_while(|it| it["value"] != "heavy")
        .take_while(|it| it["value"] != "usual");
    let operations = heavy.filter(|it| it["type"] == "invoke").count();
    assert!((300..520).contains(&operations), "{operations}");
}

#[test]
#[ignore = "in .ci/run"]
fn a_lean_run_hits_several_kinds_of_recovery_and_its_command_repeats_it() {
    let Some(bench) = deterministic::bench() else { return };
    let _slots = one_core();
    // This has the length of a campaign's runs. Polls miss most quick recoveries, so a few sequences often show no cell.
    let outcome = bench.call("run --target black-box --deterministic --lean --seed 3").expect(0);
    assert!(
        outcome.stderr.contains("3 nodes, 4 clients") && outcome.stderr.contains("lean run"),
        "{outcome:?}"
    );
    let cells = cells(&bench);
    assert!(
        BTreeSet::from_iter(cells.iter().map(|it| it.split(',').next())).len() >= 2,
        "{cells:?}"
    );
    let command = bench.record()["settings"]["command"].to_string();
    assert!(
        command.contains("--lean") && command.contains("--clients 4 --keys 6 --rate 60"),
        "{command}"
    );
}
