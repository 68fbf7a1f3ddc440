//! Fault programs on real processes.

use std::fs;

use crate::deterministic::{self, modes};
use crate::harness::{Bench, LIGHT_LOAD, Outcome, lines};

const CLUSTER: &str = "--target black-box --nodes 3 --seed 1";

fn run(bench: &Bench, program: &str, flags: &str) -> Outcome {
    bench.run_decided(&format!("{CLUSTER} {LIGHT_LOAD} {} {flags}", bench.faults(program)))
}

#[test]
#[ignore = "in .ci/run"]
fn the_manuals_example_exposes_its_bug_and_replays_without_its_file() {
    let Some(bench) = deterministic::bench() else { return };
    let example = include_str!("../../../docs/programs.md")
        .split("```")
        .nth(1)
        .unwrap()
        .trim_start_matches("faults");
    // Not every machine has power losses, and a failed sync loses unsynced data too.
    let example = example.replace("crash chosen on sync plus 60ms", "fail-sync chosen for 300ms");
    run(&bench, &example, "--deterministic").expect(0);
    run(&bench, &example, "--deterministic --mutant fsync-ignored").expect(1);
    fs::remove_file(bench.path("it.faults")).unwrap();
    bench.call("replay").expect(1);
}

#[test]
#[ignore = "in .ci/run"]
fn nothing_commits_while_the_followers_syncs_are_held() {
    for (mode, effect) in modes().flat_map(|mode| [(mode, "hang-disk"), (mode, "halt-thread")]) {
        let bench = Bench::new();
        run(
            &bench,
            &format!("{effect} followers for 1.5s"),
            &format!("{mode} --snapshot-entries 100000"),
        )
        .expect(0);
        let fault = &lines(&bench.latest().join("faults.jsonl"))[0];
        let from_ns = fault["effective_at_ns"].as_u64().unwrap();
        let mut history = lines(&bench.latest().join("history.jsonl"));
        history.retain(|it| {
            it["f"] == "append"
                && (from_ns..from_ns + 1_400_000_000).contains(&it["time_ns"].as_u64().unwrap())
        });
        let invoked: Vec<_> =
            history.iter().filter(|it| it["type"] == "invoke").map(|it| &it["value"]).collect();
        assert!(!invoked.is_empty(), "{effect} {mode}");
        assert!(
            !history.iter().any(|it| it["type"] == "ok" && invoked.contains(&&it["value"])),
            "{effect} {mode}"
        );
    }
}

#[test]
#[ignore = "in .ci/run"]
fn a_node_catches_up_while_idle_after_its_snapshot_was_held_open() {
    let program = "
        start down: kill chosen for 2s
        start halt: halt-thread chosen on next-step within 30s replacing down
        kill leader for 100ms
        load stopped
        wait on caught-up within 30s replacing halt";
    for mode in modes() {
        run(&Bench::new(), program, &format!("{mode} --snapshot-entries 40")).expect(0);
    }
}

#[test]
#[ignore = "in .ci/run"]
fn a_kill_lands_inside_a_write() {
    for mode in modes() {
        let bench = Bench::new();
        // Every second kill is aimed at the log, once the files that a boot writes are no longer recent.
        run(&bench, "repeat 6 {\nkill chosen for 50ms then 1s\n}", mode).expect(0);
        let faults = bench.read("faults.jsonl");
        assert!(faults.contains("exited with signal 9 as it wrote "), "{mode}: {faults}");
    }
}

#[test]
#[ignore = "in .ci/run"]
fn a_program_that_did_not_happen_as_written_does_not_pass() {
    let bench = Bench::new();
    run(&bench, "wait on restart within 200ms", "").expect(3);
    run(&bench, "kill chosen\npause on restart within 200ms", "").expect(3);
    run(&bench, "pause followers until 9999 writes within 200ms", "").expect(3);
    run(&bench, "pause followers until 9999 writes within 200ms anyway", "").expect(0);
    let stderr = run(&bench, "kill n1\nkill n4", "").expect(2).stderr;
    assert!(stderr.contains("it.faults:2"), "{stderr}");
}

#[test]
fn the_verdict_and_the_report_name_the_line_that_had_no_effect() {
    let Some(bench) = deterministic::bench() else { return };
    let program = "parallel {\npause chosen for 300ms\nsequence {\nstart kill leader for 100ms\npause leader for 50ms # <b>\n}\n}";
    run(&bench, program, "--deterministic").expect(3);
    let printed = bench.call("show latest").stdout;
    assert!(
        Vec::from_iter(printed.split_whitespace()).join(" ").contains("line 5 of the program"),
        "{printed}"
    );
    let report = bench.read("report.html");
    let row = |source| report.split("<tr").find(|it| it.contains(source)).expect(source);
    assert!(row("pause chosen for").contains(">happened<"));
    assert!(row("for 50ms # &lt;b&gt;").contains(">had no effect<"));
}

#[test]
#[ignore = "in .ci/run"]
fn a_search_learns_from_stored_runs_and_its_command_names_what_it_has_learned() {
    let bench = Bench::new();
    let read = |name| -> serde_json::Value {
        serde_json::from_slice(&fs::read(bench.latest().join(name)).unwrap()).unwrap()
    };
    run(&bench, "sequence takeover {\nkill chosen for 100ms\n}", "").expect(0);
    bench.run_decided(&format!("{CLUSTER} {LIGHT_LOAD} --time 10s --search")).expect(0);
    assert!(read("plan.json")["covered"]["sequences"]["takeover"].as_u64().unwrap() > 0);
    assert!(read("run.json")["settings"]["command"].as_str().unwrap().contains("/covered/"));
}
