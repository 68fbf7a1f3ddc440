//! A server gets the resource limits of the user, not those of the runner.

use std::fs;
use std::process::{Command, Stdio};

use crate::harness::{Bench, WHITEWATER, finish};

#[test]
fn a_server_keeps_the_original_limit_on_open_files() {
    let bench = Bench::new();
    let file = "ports = ['a']\nclient.shim.command = 'cat'\n\
                command = ['sh', '-c', 'ulimit -Sn >{here}/limit; exit 1']";
    fs::write(bench.path("limit.toml"), file).unwrap();
    let line = "ulimit -Sn 345 && exec \"$0\" run --target limit.toml --nodes 1 --faults none";
    let mut command = Command::new("sh");
    command.args(["-c", line, WHITEWATER]).current_dir(bench.path(""));
    command.env("WHITEWATER_RUNS_DIR", bench.path("runs"));
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    finish(command.spawn().unwrap(), line).expect(4);
    assert_eq!(fs::read_to_string(bench.path("limit")).unwrap(), "345\n");
}
