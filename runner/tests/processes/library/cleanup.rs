//! No server outlives a test, however it ends.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use nix::sys::signal::Signal;
use whitewater::{ChaosTest, Client, ClientError, Error, KeyValue, Node, Server};

use super::fenced_lock::lock_test;
use crate::harness::{Bench, processes, signal, small_cluster, until};

/// The lock server, with a child that has left its process group. Both have `mark` in their command
/// lines.
fn marked_server(mark: &Path) -> Server {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/fenced_lock/server.py");
    let line = "setsid sh -c 'while sleep 1; do :; done' \"$4\" & exec python3 \"$@\"";
    let server = Server::new("sh").args("-c").arg(line).args("sh").arg(script);
    server.args("{host} {port}").arg(mark.display().to_string())
}

fn running(mark: &Path) -> usize {
    processes(&mark.display().to_string()).len()
}

/// Only the runner's own time limit would end this.
fn long_test(folder: &Path) -> ChaosTest {
    let test = lock_test(marked_server(&folder.join("mark"))).runs_dir(folder.join("runs"));
    test.faults(["none"]).time(Duration::from_secs(3_600))
}

struct Panicking;

impl Client for Panicking {
    async fn connect(_: &Node) -> Result<Self, ClientError> {
        Ok(Panicking)
    }
}

/// It claims to have a compare-and-set, but does not implement it.
impl KeyValue for Panicking {
    async fn read(&mut self, _: &str) -> Result<Option<String>, ClientError> {
        Ok(None)
    }

    async fn write(&mut self, _: &str, _: &str) -> Result<(), ClientError> {
        Ok(())
    }
}

#[test]
fn a_panic_in_a_client_fails_the_test_and_stops_the_servers() {
    let (_slots, bench) = (small_cluster(), Bench::new());
    let error = long_test(&bench.path("")).key_value::<Panicking>().run().unwrap_err();
    assert!(
        matches!(&error, Error::Panicked(it) if it.contains("implement `KeyValue::cas`")),
        "{error}"
    );
    assert_eq!(running(&bench.path("mark")), 0);
}

#[tokio::test]
async fn dropping_the_future_stops_the_servers_and_leaves_no_pass() {
    let (_slots, bench) = (small_cluster(), Bench::new());
    let (lines, mut progress) = tokio::sync::mpsc::unbounded_channel();
    let test =
        long_test(&bench.path("")).on_progress(move |line| drop(lines.send(line.to_owned())));
    let faults_begin = async {
        while progress.recv().await.unwrap() != "faults" {}
        running(&bench.path("mark"))
    };
    tokio::select! {
        outcome = test.run_async() => panic!("{outcome:?}"),
        count = faults_begin => assert!(count >= 2, "{count}"),
    }
    assert_eq!(running(&bench.path("mark")), 0);
    assert_eq!(bench.record()["verdict"], "undecided");
}

const FOLDER: &str = "WHITEWATER_TEST_KILLED_IN";

/// Starts this harness again to run only this test, which then takes the other branch.
#[test]
fn killing_the_harness_kills_the_servers() {
    if let Some(folder) = std::env::var_os(FOLDER) {
        return long_test(Path::new(&folder)).run().unwrap().assert_passed();
    }
    let (_slots, bench) = (small_cluster(), Bench::new());
    let mut harness = Command::new("/proc/self/exe");
    harness.args(["--exact", "library::cleanup::killing_the_harness_kills_the_servers"]);
    harness.env(FOLDER, bench.path("")).env("WHITEWATER_SEED", "77").stdout(Stdio::null());
    let (mut harness, mark) = (harness.spawn().unwrap(), bench.path("mark"));
    until("the server and its child", || (running(&mark) >= 2).then_some(()));
    signal(&harness, Signal::SIGKILL);
    harness.wait().unwrap();
    until("the end of all processes", || (running(&mark) == 0).then_some(()));
    assert!(bench.read("test.json").contains("WHITEWATER_SEED=77 cargo test"));
    assert_ne!(bench.call("check latest").exit, 0);
}
