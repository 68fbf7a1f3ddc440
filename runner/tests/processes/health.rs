//! What worked before the faults works as well after them. Each server here has trouble that lasts, and in its control
//! the same trouble passes.

use std::fs;

use crate::harness::{Bench, finish, one_core};
use crate::timeline::{MEMBERS, TARGET, assert_finds, bench, run_target};

const PASS: (i32, Vec<String>) = (0, Vec::new());
/// Longer than any run.
const FOR_GOOD: &str = "9999";
const KILL: &str = "wait for 1s\nkill chosen for 1s then 1s";

fn run(bench: &Bench, variant: &str, more_of_target: &str, program: &str) -> (i32, Vec<String>) {
    fs::write(bench.path("ailing.py"), include_str!("../targets/ailing.py")).unwrap();
    let target = TARGET
        .replace("raft_variants.py", "ailing.py")
        .replace("VARIANT", variant)
        .replace("[times]", "snapshot_index = '/snapshot_index'\n[times]\nrestart = '10s'");
    run_target(3, bench, &(target + more_of_target), program)
}

/// Returns the bench after the run with the lasting trouble.
fn assert_found_unless_it_passes(
    variant: &str,
    passes_after_s: u32,
    more_of_target: &str,
    program: &str,
    signature: &str,
) -> Option<Bench> {
    let bench = bench()?;
    assert_eq!(run(&bench, &format!("{variant} {passes_after_s}"), more_of_target, program), PASS);
    assert_finds(
        run(&bench, &format!("{variant} {FOR_GOOD}"), more_of_target, program),
        1,
        signature,
    );
    Some(bench)
}

#[test]
#[ignore = "in .ci/run"]
fn sockets_leak_only_if_they_outlast_the_timeouts_of_idle_connections() {
    let found = assert_found_unless_it_passes("sockets", 60, "", KILL, "health/descriptor-leak");
    let Some(bench) = found else { return };
    let (summary, page) = (bench.read("summary.md"), bench.read("report.html"));
    assert!(summary.contains("repetitions of fault") && !summary.contains("outage:"), "{summary}");
    assert!(page.contains("open descriptors: up to") && page.contains("class=\"grown\""));
}

#[test]
#[ignore = "in .ci/run"]
fn a_connection_that_its_client_has_closed_can_leak() {
    let program = "wait for 1s\nkill chosen for 4s then 1s";
    assert_found_unless_it_passes("clinging", 60, "", program, "health/descriptor-leak");
}

#[test]
#[ignore = "in .ci/run"]
fn threads_leak_only_if_they_never_end() {
    assert_found_unless_it_passes("threads", 30, "", KILL, "health/thread-leak");
}

#[test]
#[ignore = "in .ci/run"]
fn memory_that_is_never_released_is_a_warning() {
    let Some(bench) = bench() else { return };
    assert_eq!(run(&bench, "greedy 30", "", KILL), PASS);
    assert_finds(run(&bench, &format!("greedy {FOR_GOOD}"), "", KILL), 0, "health/memory-leak");
}

#[test]
#[ignore = "in .ci/run"]
fn a_node_that_has_compacted_must_go_on_doing_so() {
    let program = format!("wait for 2s\n{KILL}\nwait for 6s");
    assert_found_unless_it_passes("hoarder", 9, "", &program, "health/no-compaction");
}

#[test]
#[ignore = "in .ci/run"]
fn writes_may_be_slow_only_until_the_end_of_a_recovery() {
    assert_found_unless_it_passes("sluggish", 7, "", KILL, "health/slow-writes");
}

#[test]
#[ignore = "in .ci/run"]
fn a_leader_stays_without_a_fault() {
    assert_found_unless_it_passes("restless", 3, "", KILL, "health/needless-elections");
}

#[test]
#[ignore = "in .ci/run"]
fn an_idle_cluster_calms_down() {
    let found = assert_found_unless_it_passes("chatty", 8, "", KILL, "health/idle-traffic");
    assert!(found.is_none_or(|it| it.read("run.json").contains("idle-logging")));
}

#[test]
#[ignore = "in .ci/run"]
fn a_voter_that_could_lead_still_can() {
    let admin = "[admin]\ntransfer = { put = '/transfer/{member.id}' }";
    let program = format!("transfer-to n1 optional\n{KILL}");
    assert_found_unless_it_passes("shy", 9, admin, &program, "health/cannot-lead");
}

#[test]
#[ignore = "in .ci/run"]
fn a_membership_change_that_has_worked_still_works() {
    let program = format!("remove chosen for 500ms\n{KILL}\nremove chosen optional");
    assert_found_unless_it_passes("frozen", 10, MEMBERS, &program, "health/change-refused");
}

#[test]
#[ignore = "in .ci/run"]
fn a_leader_may_stay_on_a_hung_disk_unless_it_promises_otherwise() {
    let Some(bench) = bench().filter(|it| it.has_family("disk")) else { return };
    let (promise, program) = ("[promises]\nleaves_hung_disk = true", "hang-disk leader for 12s");
    let stubborn = format!("patient {FOR_GOOD}");
    assert_eq!(run(&bench, "patient 1", promise, program), PASS);
    assert_finds(run(&bench, &stubborn, promise, program), 1, "health/hung-leader");
    assert_finds(run(&bench, &stubborn, "", program), 0, "health/hung-leader");
    assert!(bench.read("summary.md").contains("**Warning:** The disk of n"));
}

#[test]
#[ignore = "in .ci/run"]
fn a_node_may_lose_committed_entries_of_its_own_unless_it_promises_otherwise() {
    let Some(bench) = bench() else { return };
    let events =
        "[events]\nboot = 'booted in term (?<term>\\d+) with (?<last_index>\\d+) entries'\n";
    let promise = format!("{events}[promises]\nkeeps_committed = true");
    assert_eq!(run(&bench, "hasty 0", &promise, KILL), PASS);
    assert!(bench.read("run.json").contains("the log after 1"));
    assert_finds(run(&bench, "hasty 1", &promise, KILL), 1, "boot-equals-disk/committed-forgot");
    assert_eq!(run(&bench, "hasty 1", events, KILL), PASS);
}

#[test]
#[ignore = "in .ci/run"]
fn one_seed_in_four_turns_a_use_after_free_into_a_crash() {
    let Some(bench) = bench().filter(|_| cfg!(target_env = "gnu")) else { return };
    let first = run(&bench, &format!("dangling {FOR_GOOD}"), "", KILL).0;
    let _slots = one_core();
    let others = (2..=4).map(|seed| {
        let line = &format!("run --deterministic --target t.toml --program it.faults --nodes 3 --seed {seed} --rate 40");
        finish(bench.command(line).current_dir(bench.path("")).spawn().unwrap(), line).exit
    });
    let mut exits = Vec::from_iter(others.chain([first]));
    exits.sort_unstable();
    assert_eq!(exits, [0, 0, 0, 1]);
}
