//! A run removes and signals only what it has created, and says so if it cannot. The "host" is this machine.

use std::fs;
use std::process::Command;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::grpc::{CLIENT, target};
use crate::harness::{Bench, Outcome, WHITEWATER, finish, small_cluster, until};

/// Writes a target file whose node exits at once. `top` has further keys, and `hosts` is the command for its host.
fn idle_target(bench: &Bench, top: &str, hosts: Option<&str>) -> String {
    let client =
        "[client.http]\nread = { get = '/{key}' }\nwrite = { put = '/{key}', body = '{value}' }";
    let hosts = hosts.map(|it| hosts_section(bench, it)).unwrap_or_default();
    let text = format!("ports = ['http']\ncommand = 'true {{http}}'\n{top}\n{client}\n{hosts}");
    fs::write(bench.path("t.toml"), text).unwrap();
    bench.path("t.toml").display().to_string()
}

fn hosts_section(bench: &Bench, command: &str) -> String {
    fs::create_dir(bench.path("host")).unwrap();
    let dir = bench.path("host").display().to_string();
    format!(
        "[hosts]\ncommand = '{command}'\nlist = ['127.0.9.1']\nagent = '{WHITEWATER}'\ndir = '{dir}'"
    )
}

/// Runs the binary under another program, such as `unshare`. Returns `None` if that does not work here.
fn call_under(bench: &Bench, words: &[&str], line: &str) -> Option<Outcome> {
    let works = Command::new(words[0]).args(&words[1..]).arg("true").output();
    works.ok().filter(|it| it.status.success())?;
    let mut command = bench.program(words[0]);
    command.args(&words[1..]).arg(WHITEWATER).args(line.split(' '));
    Some(finish(command.spawn().unwrap(), line))
}

#[test]
fn the_cleanup_stops_at_a_mount_point_and_names_it() {
    for (hosts, warning) in [(Some("env"), "remains on 127.0.9.1"), (None, "was not deleted")] {
        let bench = Bench::new();
        let volume = bench.path("volume");
        fs::create_dir_all(volume.join("kept")).unwrap();
        let mount = format!("mkdir {{dir}}/disk && mount --bind {} {{dir}}/disk", volume.display());
        let target = idle_target(&bench, &format!("prepare = ['sh', '-c', '{mount}']"), hosts);
        let line = format!("run --target {target} --nodes 1 --faults none --keep-data never");
        let Some(outcome) = call_under(&bench, &["unshare", "--map-root-user", "--mount"], &line)
        else {
            return eprintln!("skipped: the tests of mount points need user namespaces");
        };
        assert!(volume.join("kept").exists(), "{outcome:?}");
        assert!(
            outcome.stderr.contains(warning) && outcome.stderr.contains("n1/disk"),
            "{outcome:?}"
        );
    }
}

#[test]
fn a_command_that_carries_other_sessions_is_left_to_end_by_itself() {
    let bench = Bench::new();
    // Like the master of a shared connection, it goes on after our session, and after the run.
    bench.script("sh; while [ -e t.toml ]; do sleep 0.01; done; touch survived");
    let target = idle_target(&bench, "", Some("./server.sh"));
    bench.call(&format!("run --target {target} --nodes 1 --faults none")).expect(4);
    assert_eq!(fs::read_dir(bench.path("host")).unwrap().count(), 0);
    fs::remove_file(target).unwrap();
    until("the command to end by itself", || bench.path("survived").exists().then_some(()));
}

#[test]
fn a_terminal_is_named_as_the_cause_and_nothing_remains() {
    if !crate::misbehaviour::has_python() {
        return;
    }
    let bench = Bench::new();
    bench.script("exec python3 -c 'import pty; pty.spawn(\"sh\")'");
    let target = idle_target(&bench, "", Some("./server.sh"));
    let outcome = bench.call(&format!("run --target {target} --nodes 1 --faults none")).expect(4);
    assert!(outcome.stderr.contains("the session has a terminal"), "{outcome:?}");
    assert_eq!(fs::read_dir(bench.path("host")).unwrap().count(), 0);
}

/// Root without the right to signal other users stands for a login that may use sudo.
const LOGIN: [&str; 3] = ["setpriv", "--bounding-set=-kill", "--inh-caps=-kill"];
/// Starts a process of another user. As under sudo, it loses the markers of its node.
const SUDO: &str = "bash -c 'ulimit -Sx hard; env -i setpriv --reuid=65534 sh -c \"echo; exec sleep 120\" &' | read x";

fn can_change_user() -> bool {
    let status = Command::new("setpriv").args(["--reuid=65534", "true"]).status();
    let works = status.is_ok_and(|it| it.success());
    if !works {
        eprintln!("skipped: the tests of a process of another user need root and setpriv");
    }
    works
}

/// Expects a run to end because of the process that [`SUDO`] has started, and kills that.
fn expect_survivor(bench: &Bench, flags: &str) {
    let outcome = call_under(bench, &LOGIN, &format!("run --nodes 1 {flags}")).unwrap().expect(4);
    let record = bench.read("run.json");
    let named = record.split_once(") belongs to another user").expect(&outcome.stdout).0;
    let pid = named.rsplit(' ').nth(1).unwrap().parse().unwrap();
    kill(Pid::from_raw(pid), Signal::SIGKILL).unwrap();
}

#[test]
fn a_kill_that_leaves_a_process_does_not_count_and_ends_the_run() {
    if !can_change_user() {
        return;
    }
    let (_slots, bench) = (small_cluster(), Bench::new());
    let target = target(&bench, &format!("{CLIENT}{}", hosts_section(&bench, "env")));
    let server = bench.script(&format!("{SUDO}\nexec {WHITEWATER} \"$@\""));
    let program = bench.path("p.faults");
    fs::write(&program, "kill n1 for 100ms").unwrap();
    let (server, program) = (server.display(), program.display());
    expect_survivor(
        &bench,
        &format!("--target {target} --server {server} --rate 50 --program {program}"),
    );
    assert!(bench.read("faults.jsonl").contains(r#""effective":false"#));
    assert!(!bench.read("processes.jsonl").contains("exited"));
}

#[test]
fn a_local_process_that_cannot_be_killed_ends_the_run() {
    if !can_change_user() {
        return;
    }
    let bench = Bench::new();
    let (target, server) = (idle_target(&bench, "", None), bench.script(SUDO));
    expect_survivor(
        &bench,
        &format!("--target {target} --server {} --faults none", server.display()),
    );
}
