//! A pass accounts for every node and every second. The server is a small Raft store, with one change at a time.

use std::fs;

use serde_json::Value;

use crate::deterministic;
use crate::harness::{Bench, finish, one_core};
use crate::misbehaviour::has_python;
use crate::recordings;

pub(crate) const TARGET: &str = r#"
ports = ["http", "raft"]
command = "python3 -B {here}/raft_variants.py {id} {host} {http} {raft} {all.peer} VARIANT"
[lists]
peer = "{id}={host}:{raft}"
[choices]
cold_keys = [0]
value_bytes = [0]
[client.http]
read = { get = "/kv/{key}", absent = { status = 404 } }
write = { put = "/kv/{key}", body = "{value}" }
[status.http]
get = "/status"
leads = "/leads"
leader = "/leader"
term = "/term"
commit = "/commit"
last_index = "/last_index"
[times]
liveness = "4s"
"#;
const BACKUP: &str = "[faults.backup]\nstart = { put = '/backup' }\nstop = { delete = '/backup' }\nnodes = 'leader'\n";
pub(crate) const MEMBERS: &str = "[admin.members]\nvoters = '/voters'\nindex = '/members_index'\n\
    [admin]\nadd = { put = '/members/{member.id}' }\nremove = { delete = '/members/{member.id}' }\n";

pub(crate) fn bench() -> Option<Bench> {
    deterministic::bench().filter(|_| has_python())
}

/// Runs a program. Returns the exit code, and the signature of each finding.
pub(crate) fn run(
    bench: &Bench,
    variant: &str,
    more_of_target: &str,
    program: &str,
) -> (i32, Vec<String>) {
    run_on(3, bench, variant, more_of_target, program)
}

/// Like [`run`], with this many nodes.
pub(crate) fn run_on(
    nodes: u32,
    bench: &Bench,
    variant: &str,
    more_of_target: &str,
    program: &str,
) -> (i32, Vec<String>) {
    run_target(nodes, bench, &(TARGET.replace("VARIANT", variant) + more_of_target), program)
}

/// Like [`run`], with an applied index in the status. The store applies entries as it commits them.
pub(crate) fn run_with_applied(
    bench: &Bench,
    variant: &str,
    more_of_target: &str,
    program: &str,
) -> (i32, Vec<String>) {
    let target =
        TARGET.replace("VARIANT", variant).replace("[times]", "applied = '/commit'\n[times]");
    run_target(3, bench, &(target + more_of_target), program)
}

pub(crate) fn run_target(
    nodes: u32,
    bench: &Bench,
    target: &str,
    program: &str,
) -> (i32, Vec<String>) {
    run_with_flags(nodes, bench, target, program, "")
}

/// Like [`run_target`], with more flags. Each has a space before it.
pub(crate) fn run_with_flags(
    nodes: u32,
    bench: &Bench,
    target: &str,
    program: &str,
    flags: &str,
) -> (i32, Vec<String>) {
    let files = [
        ("raft_store.py", include_str!("../targets/raft_store.py")),
        ("raft_variants.py", include_str!("../targets/raft_variants.py")),
        ("t.toml", target),
        ("it.faults", program),
    ];
    let line = &format!(
        "run --deterministic --target t.toml --program it.faults --nodes {nodes} --seed 1 --rate 40 --clients 4 --keys 3{flags}"
    );
    let outcome = recordings::run(bench, &files, line);
    eprintln!("{}{}", outcome.stderr, outcome.stdout);
    (outcome.exit, recordings::findings(bench))
}

#[track_caller]
pub(crate) fn assert_finds((exit, found): (i32, Vec<String>), expected_exit: i32, signature: &str) {
    assert!(exit == expected_exit && found.iter().any(|it| it == signature), "{exit}: {found:?}");
}

#[test]
fn a_node_that_never_rejoins_prevents_a_pass() {
    let bench = Bench::recorded();
    assert_finds(
        run(&bench, "hermit", "", "kill chosen at-once for 1s"),
        1,
        "liveness/no-catch-up",
    );
}

#[test]
fn a_follower_that_lacks_the_last_entry_is_found_by_its_last_index() {
    let bench = Bench::recorded();
    assert_finds(
        run(&bench, "stingy", "", "kill chosen at-once for 1s then 2s"),
        1,
        "liveness/no-catch-up",
    );
}

#[test]
fn a_lone_survivor_must_not_elect_itself_and_the_time_without_a_majority_is_shown() {
    let bench = Bench::recorded();
    let found = run(&bench, "optimist", "", "kill leader+chosen at-once for 2s then 2s");
    assert_finds(found, 1, "election-quorum/elected-by-minority");
    let progress = &serde_json::from_str::<Value>(&bench.read("checked.json")).unwrap()["progress"];
    assert_eq!(progress["exemptions"][0]["reason"], "no-majority");
    assert!((0.3..0.7).contains(&progress["share"].as_f64().unwrap()), "{progress}");
    assert!(bench.read("report.html").contains("no healthy majority (n"));
}

#[test]
fn the_cluster_must_serve_while_a_member_is_removed() {
    let bench = Bench::recorded();
    assert_finds(run(&bench, "sulking", MEMBERS, "remove chosen for 3s"), 1, "liveness/no-service");
}

#[test]
#[ignore = "in .ci/run"]
fn a_node_whose_addition_is_acknowledged_but_ignored_is_named() {
    let Some(bench) = bench() else { return };
    // With rare polls, the time runs out between a request and the next status.
    let admin = format!("restart = '4s'\n[status]\nevery = '700ms'\n{MEMBERS}");
    assert_finds(run(&bench, "exclusive", &admin, "remove n2 for 1s"), 3, "healing/unhealed");
    let record = bench.read("run.json");
    assert!(record.contains("n2 is still not a voter") && !record.contains("no leader reported"));
}

#[test]
fn a_node_that_is_wiped_to_undo_a_fault_starts_its_terms_again() {
    let Some(bench) = bench() else { return };
    let admin = format!("{MEMBERS}rejoin = 'start-empty-then-add'\nrejoin_arguments = 'join'");
    let program = "kill leader at-once for 2s then 1s\nmembership-cut-off-leader for 2s then 1s";
    assert_eq!(run(&bench, "", &admin, program), (0, vec![]));
    assert!(bench.read("history.jsonl").contains(r#""f":"wiped""#));
}

#[test]
#[ignore = "in .ci/run"]
fn only_a_custom_fault_that_disrupts_its_node_excuses_an_outage() {
    let Some(bench) = bench() else { return };
    let with = |disrupts| {
        run(
            &bench,
            "busy",
            &format!("{BACKUP}disrupts = {disrupts}"),
            "custom leader named backup for 5s then 3s",
        )
    };
    assert_finds(with(false), 1, "liveness/no-service");
    assert_eq!(with(true), (0, vec![]));
}

#[test]
#[ignore = "in .ci/run"]
fn only_a_custom_fault_that_may_exit_excuses_a_crash() {
    let Some(bench) = bench() else { return };
    let with = |may_exit| {
        let fault = format!("[faults.backup]\nstart.put = '/backup'\nmay_exit = {may_exit}");
        run(&bench, "fragile", &fault, "custom chosen named backup for 1s then 1s")
    };
    assert_finds(with(false), 1, "processes/unexpected-exit");
    assert_eq!(with(true), (0, vec![]));
}

#[test]
fn reads_from_followers_pass_only_if_they_are_declared_stale() {
    let Some(bench) = bench() else { return };
    let with = |promises| run(&bench, "local", promises, "isolate chosen for 2s");
    assert_finds(with(""), 1, "linearizability/stale-read");
    assert_eq!(with("[promises]\nreads = 'stale'"), (0, vec![]));
}

#[test]
#[ignore = "in .ci/run"]
fn a_custom_fault_is_sent_to_the_kind_of_node_that_it_names() {
    let Some(bench) = bench() else { return };
    for (nodes, response) in [("leader", "returned 200"), ("follower", "returned 421")] {
        let fault = format!("[faults.only-leader]\nstart.put = '/kv/own'\nnodes = '{nodes}'");
        run(&bench, "", &fault, "custom-by-role named only-leader for 100ms");
        let faults = bench.read("faults.jsonl");
        assert!(faults.lines().all(|it| it.contains(response)), "{nodes}: {faults}");
    }
}

#[test]
fn a_failed_stop_request_is_sent_again_and_otherwise_prevents_a_pass() {
    let Some(bench) = bench() else { return };
    let with = |variant| run(&bench, variant, BACKUP, "custom leader named backup for 1s then 1s");
    assert_eq!(with("sticky 1"), (0, vec![]));
    assert_finds(with("sticky 9"), 3, "healing/unhealed");
}

#[test]
#[ignore = "in .ci/run"]
fn a_write_is_given_the_whole_bound_before_its_server_is_called_stuck() {
    let Some(bench) = bench() else { return };
    let with = |variant| run(&bench, variant, "", "kill chosen at-once for 6s then 2s");
    // This exceeds a usual request's 0.9 s. It fits into the bound even after 2 s of outage and one such request.
    assert_eq!(with("thorough 1.2").0, 0);
    assert_finds(with("thorough 3600"), 1, "liveness/no-change");
}

#[test]
#[ignore = "in .ci/run"]
fn a_target_that_needs_five_nodes_passes_unless_a_smaller_size_was_asked_for() {
    let Some(bench) = bench() else { return };
    let _slots = one_core();
    let store = include_str!("../targets/raft_store.py");
    fs::write(bench.path("raft_variants.py"), include_str!("../targets/raft_variants.py")).unwrap();
    fs::write(bench.path("t.toml"), TARGET.replace("VARIANT", "correct")).unwrap();
    let fixed_quorum = store.replace("> len(self.voters)", "> 5");
    let refusing = store.replace("self.options = ", "assert len(self.peers) == 4; self.options = ");
    for (text, flags, exit, nodes, warning) in [
        (store, "", 0, 3, None),
        (&refusing, "", 0, 5, Some("3 nodes did not start")),
        (&fixed_quorum, "", 0, 5, Some("3 nodes never served without one")),
        (&fixed_quorum, "--nodes 3", 1, 3, None),
    ] {
        fs::write(bench.path("raft_store.py"), text).unwrap();
        let line = format!(
            "run --target t.toml --deterministic --lean --faults pause --time 4s --seed 1 {flags}"
        );
        let outcome =
            finish(bench.command(&line).current_dir(bench.path("")).spawn().unwrap(), &line)
                .expect(exit);
        assert_eq!(bench.record()["settings"]["nodes"], nodes);
        assert_eq!(
            outcome.stdout.contains(warning.unwrap_or("was repeated")),
            warning.is_some(),
            "{outcome:?}"
        );
    }
    assert!(bench.path("runs/rejected-size/logs").is_dir());

    let scenario = "[scenarios.a]\ntarget = 't.toml'\ndeterministic = true\nlean = true\nfaults = 'pause'\ntime = '4s'\n";
    fs::write(bench.path("whitewater.toml"), scenario).unwrap();
    let line = "nightly --night n --seeds 2";
    let outcome =
        finish(bench.command(line).current_dir(bench.path("")).spawn().unwrap(), line).expect(0);
    assert_eq!(outcome.stderr.matches("never served without").count(), 1, "{outcome:?}");
    assert!(bench.record().to_string().contains("never served without"));

    fs::write(bench.path("raft_store.py"), store).unwrap();
    let fault = "\n[faults.fifth]\nstart = { run = 'test -d {dir}/../n5' }\n";
    fs::write(bench.path("t.toml"), TARGET.replace("VARIANT", "correct") + fault).unwrap();
    let line = "run --target t.toml --deterministic --lean --faults custom --time 4s --seed 1";
    finish(bench.command(line).current_dir(bench.path("")).spawn().unwrap(), line).expect(0);
    assert!(bench.record().to_string().contains("could not get one of the target's own faults"));
}

#[test]
#[ignore = "in .ci/run"]
fn a_node_that_never_responds_is_a_violation_and_a_slow_one_is_not() {
    let Some(bench) = bench() else { return };
    let target = "restart = '4s'\n[faults.backup]\nstart = { put = '/backup' }";
    let program = "custom chosen named backup then 1s";
    assert_finds(run(&bench, "wedged 3600", target, program), 1, "liveness/node-hung");
    assert_finds(run(&bench, "wedged 3", target, program), 3, "liveness/member-not-working");
    let summary = bench.read("summary.md");
    assert!(summary.contains("unknown why a follower stood still"), "{summary}");
}
