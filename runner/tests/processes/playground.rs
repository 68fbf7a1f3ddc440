//! End-to-end tests of `whitewater cluster` and `whitewater kv`.

use std::process::Child;

use nix::sys::signal::Signal;

use crate::harness::{Bench, Outcome, finish, servers, signal, small_cluster, until};

/// Far from the default, to avoid a cluster that the developer has running.
const BASE_PORT: u16 = 27_101;

/// A `whitewater cluster` process, as if run in another terminal.
struct Playground<'a> {
    bench: &'a Bench,
    cluster: Child,
}

impl<'a> Playground<'a> {
    fn start(bench: &'a Bench) -> Playground<'a> {
        let data = bench.path("data");
        let arguments = format!(
            "cluster --nodes 3 --base-port {BASE_PORT} --data-dir {} --mutant no-dedupe",
            data.display()
        );
        Playground { bench, cluster: bench.command(&arguments).spawn().unwrap() }
    }

    fn kv(&self, request: &str) -> Outcome {
        let ports: Vec<_> = (0..3).map(|node| format!("127.0.0.1:{}", BASE_PORT + node)).collect();
        self.bench.call(&format!("kv --timeout 60s --endpoints {} {request}", ports.join(",")))
    }

    /// Returns true if all of its servers have exited.
    fn is_empty(&self) -> bool {
        servers(&self.bench.path("data").display().to_string()).is_empty()
    }
}

#[test]
fn a_person_starts_a_cluster_talks_to_it_and_leaves_nothing() {
    let (_slots, bench) = (small_cluster(), Bench::new());
    let playground = Playground::start(&bench);
    playground.kv("put greeting hello").expect(0);
    assert_eq!(playground.kv("get greeting").expect(0).stdout, "hello\n");
    let mismatch = playground.kv("cas greeting bye --expect nothing").expect(1);
    assert!(mismatch.stderr.contains("the current value is \"hello\""), "{mismatch:?}");
    playground.kv("cas greeting bye --expect hello").expect(0);
    playground.kv("append greeting !").expect(0);
    assert_eq!(playground.kv("get greeting").expect(0).stdout, "bye!\n");
    let reads = playground.kv("txn get a append a 1 append a 2 get a get greeting").expect(0);
    assert_eq!(reads.stdout, "a null\na [1, 2]\ngreeting \"bye!\"\n");
    assert!(playground.kv("txn get a append b").expect(2).stderr.contains("at `append b`"));
    playground.kv("delete greeting").expect(0);
    assert!(playground.kv("get greeting").expect(1).stderr.contains("not found"));
    let mut watch = bench
        .command(&format!(
            "kv --timeout 60s --endpoints 127.0.0.1:{BASE_PORT} watch gree --prefix --from 1"
        ))
        .spawn()
        .unwrap();
    let lines = std::io::BufRead::lines(std::io::BufReader::new(watch.stdout.take().unwrap()));
    let changes: Vec<_> =
        lines.map(Result::unwrap).take_while(|it| !it.ends_with(" delete \"greeting\"")).collect();
    assert!(changes.last().unwrap().ends_with(" put \"greeting\" \"bye!\""), "{changes:?}");
    signal(&watch, Signal::SIGINT);
    assert!(watch.wait().unwrap().success());
    playground.kv("cas other 1 --expect-absent").expect(0);
    let status = playground.kv("status --json").expect(0);
    assert_eq!(status.stdout.lines().count(), 3, "{status:?}");
    assert_eq!(status.json()["mutant"], "no-dedupe");
    assert!(playground.kv("status").expect(0).stdout.contains("leader"));

    signal(&playground.cluster, Signal::SIGINT);
    let is_empty = || playground.is_empty().then_some(());
    until("all servers to end", is_empty);
    let ended = finish(playground.cluster, "cluster").expect(0);
    for words in ["n3", "put greeting hello", "leads with the votes", "MUTANT no-dedupe"] {
        assert!(ended.stdout.contains(words), "{words} is not in {}", ended.stdout);
    }
    // A killed cluster leaves no servers behind either.
    let mut playground = Playground::start(&bench);
    playground.kv("put greeting hello").expect(0);
    assert!(!playground.is_empty());
    signal(&playground.cluster, Signal::SIGKILL);
    playground.cluster.wait().unwrap();
    until("all servers to end", || playground.is_empty().then_some(()));
}
