//! Mistakes in a test get an error that says what to change.

use std::time::Duration;

use whitewater::{ChaosTest, Error, Fault, Node, Server, Verdict};

use super::fenced_lock::{lock_test, server};
use crate::harness::Bench;

#[test]
fn invalid_settings_are_rejected_before_anything_starts() {
    let (bench, lock) = (Bench::new(), || lock_test(server()));
    let fault = Fault::new("twice", async |_: &Node| Ok(String::new()));
    let cases = [
        (ChaosTest::new(server()), "the test has no client; call `key_value`"),
        (lock().nodes(0), "`nodes` is 0, but must be from 1 to 15"),
        (lock().keys(u32::MAX), "`keys` is 4294967295"),
        (lock().time(Duration::ZERO), "`time` is 0ns"),
        (lock().operation_timeout(Duration::MAX), "`operation_timeout` is"),
        (lock().faults(["partiton"]), "unknown fault family `partiton`; use one of"),
        (lock().faults(["transfer"]), "`transfer`"),
        (lock().workload("append"), "this client has no workload `append`"),
        (lock().fault(fault.clone()).fault(fault), "two faults are named `twice`"),
        (lock().transfer_leadership(async |_: &Node, _: &Node| Ok(())), "needs `status`"),
        (lock_test(server().args("{prot}")), "{prot}"),
        (lock_test(server().settings("[promisses]")), "promises"),
        (lock_test(Server::from_file("kv.toml").args("-v")), "put them into kv.toml"),
        (lock_test(Server::from_file("bundled")), "exists only on the command line"),
    ];
    for (test, expected) in cases {
        let error = test.runs_dir(bench.path("runs")).run().unwrap_err();
        assert!(
            matches!(&error, Error::Config(it) if it.contains(expected)),
            "{expected}: {error}"
        );
    }
    assert!(!bench.path("runs").exists());
}

#[test]
fn a_server_that_does_not_start_gives_its_last_words() {
    let bench = Bench::new();
    let test = lock_test(Server::new("sh").args("-c").arg("echo no config >&2; exit 3"));
    let outcome = test.faults(["kill"]).runs_dir(bench.path("runs")).run().unwrap();
    assert_eq!(outcome.verdict(), Verdict::Error, "{outcome}");
    assert!(outcome.to_string().contains("no config"), "{outcome}");
}
