//! Machines that lack something: working loopback addresses, a free seccomp listener, or deterministic mode.

use std::fs;
use std::process::Command;

use crate::harness::{
    Bench, LIGHT_LOAD, Outcome, WHITEWATER, finish, large_cluster, small_cluster,
};

/// Runs a command in new user and network namespaces, after the shell commands in `setup`.
fn call_after(bench: &Bench, setup: &str, arguments: &str) -> Option<Outcome> {
    let tried = Command::new("unshare").args(["-Urn", "sh", "-ec", setup]).output();
    if !tried.is_ok_and(|it| it.status.success()) {
        eprintln!("skipped: cannot run `{setup}` in a user namespace");
        return None;
    }
    let mut command = bench.program("unshare");
    command.args(["-Urn", "sh", "-ec", &format!("{setup}; exec \"$0\" {arguments}"), WHITEWATER]);
    Some(finish(command.current_dir(bench.path("")).spawn().unwrap(), arguments))
}

#[test]
#[ignore = "in .ci/run"]
fn doctor_and_a_run_give_the_same_advice_about_loopback_addresses() {
    let (bench, _slots) = (Bench::new(), small_cluster());
    let run = format!("run --nodes 1 --faults none --time 3s {LIGHT_LOAD}");
    let firewall = "ip link set lo up; nft 'add table ip t; \
        add chain ip t c { type filter hook input priority 0; }; add rule ip t c ip daddr != 127.0.0.1 drop'";
    let one_address =
        "ip link set lo up; ip addr del 127.0.0.1/8 dev lo; ip addr add 127.0.0.1/32 dev lo";
    for setup in [firewall, one_address, "ip link set lo down"] {
        let Some(doctor) = call_after(&bench, setup, "doctor") else { return };
        let text = doctor.expect(4).stdout;
        assert!(text.contains("broken   addresses: each node needs"), "{setup}: {text}");
        let advice = text.lines().find_map(|it| it.split_once("to fix it: ")).unwrap().1;
        let refused = call_after(&bench, setup, &run).unwrap().expect(4);
        assert!(refused.stderr.contains(advice), "{setup}: {refused:?}");
        assert!(!bench.path("runs/latest").exists(), "no server may be started");
    }
    // The advice works.
    call_after(&bench, firewall, &format!("{run} --tier namespaces")).unwrap().expect(0);
}

#[test]
fn a_second_seccomp_listener_is_explained() {
    let (bench, _slots) = (Bench::new(), small_cluster());
    // A node already has a listener, like every process under WSL 2's mirrored networking.
    let inner = bench.path("inner.txt");
    let server = bench.script(&format!("{WHITEWATER} run --tier redirect 2>{}", inner.display()));
    bench.call(&format!("run --nodes 1 --faults none --server {}", server.display())).expect(4);
    let error = fs::read_to_string(inner).unwrap();
    assert!(error.contains("networkingMode=nat"), "{error}");
}

#[test]
#[ignore = "in .ci/run"]
fn a_campaign_without_deterministic_mode_runs_in_real_time() {
    let (bench, _slots) = (Bench::new(), large_cluster());
    let scenario = "[scenarios.exact]\ndeterministic = true\nline_coverage = true\nnodes = 1\n\
        faults = 'none'\ntime = '3s'\nworkload = 'append'\nrate = 80\nclients = 4\n";
    fs::write(bench.path("whitewater.toml"), scenario).unwrap();
    let setup = "ip link set lo up; echo 0 >/proc/sys/user/max_pid_namespaces";
    // So many jobs would be refused for a campaign that was written for real time.
    let Some(outcome) = call_after(&bench, setup, "nightly --seeds 1 --jobs 999") else { return };
    assert!(outcome.stderr.contains("scenario `exact` runs in real time"), "{outcome:?}");
    outcome.expect(0);
}
