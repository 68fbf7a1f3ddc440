//! Interrupted commands must leave no processes or temporary files behind.

use std::fs;

use nix::sys::signal::Signal;

use crate::harness::{Bench, finish, processes, small_cluster, until};
use crate::misbehaviour::{FILES, has_python};

/// A server that never responds, so `whitewater try` is still waiting when the signal arrives.
const SILENT: &str = r#"
ports = ["http"]
command = "sleep 61234 {http}"

[client.http]
read = { get = "/keys/{key}", value = "/value" }
write = { put = "/keys/{key}", body = "{value}" }

[times]
restart = "60s"
"#;

#[test]
fn an_interrupted_try_leaves_no_folder_and_no_server() {
    for (signal, exit) in [(Signal::SIGINT, 130), (Signal::SIGTERM, 143)] {
        let bench = Bench::new();
        let (target, folder) = (bench.path("silent.toml"), bench.path("temporary"));
        fs::write(&target, SILENT).unwrap();
        fs::create_dir(&folder).unwrap();
        let line = format!("try {} --nodes 1", target.display());
        let child = bench.command(&line).env("TMPDIR", &folder).spawn().unwrap();
        let is_begun = || {
            let is_made = fs::read_dir(&folder).unwrap().next().is_some();
            (is_made && !processes("sleep 61234").is_empty()).then_some(())
        };
        until("a node that was started", is_begun);
        crate::harness::signal(&child, signal);
        finish(child, &line).expect(exit);
        assert_eq!(fs::read_dir(&folder).unwrap().count(), 0, "{signal}: {}", folder.display());
        until("no node left", || processes("sleep 61234").is_empty().then_some(()));
    }
}

/// A target whose shim starts a child process.
const WITH_A_SHIM: &str = r#"
ports = ["http"]
command = "python3 {here}/misbehaving.py none {id} {dir} {all.http}"

[client.shim]
command = "sh shim.sh"
"#;

#[test]
fn children_of_a_shim_end_when_the_runner_is_killed() {
    if !has_python() {
        return;
    }
    let _slots = small_cluster();
    let bench = Bench::new();
    for (name, text) in FILES {
        fs::write(bench.path(name), text).unwrap();
    }
    // The child ignores stdin. One that reads it would exit with the runner anyway.
    let mark = "sleep 61235";
    let script = format!("{mark} &\nexec python3 misbehaving_shim.py chats\n");
    fs::write(bench.path("shim.sh"), script).unwrap();
    fs::write(bench.path("t.toml"), WITH_A_SHIM).unwrap();
    let line = "run --target t.toml --nodes 1 --time 60s --faults none --clients 2 --rate 40";
    let mut runner = bench.command(line).current_dir(bench.path("")).spawn().unwrap();
    until("the shim's child to start", || (!processes(mark).is_empty()).then_some(()));
    runner.kill().unwrap();
    runner.wait().unwrap();
    until("the shim's child to exit", || processes(mark).is_empty().then_some(()));
}
