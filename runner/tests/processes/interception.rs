//! A failure that our interception of system calls can cause is not blamed on the server.

use std::fs;

use crate::harness::{Bench, small_cluster};

#[test]
fn a_run_that_eintr_prevents_names_the_interception() {
    let (bench, _slots) = (Bench::new(), small_cluster());
    let target = r#"
        ports = ["http"]
        command = ["sh", "-c", "echo 'rename: Interrupted system call'; exit 1", "{host}:{http}"]
        client.http.read = { get = "/{key}", absent = { status = 404 } }
        client.http.write = { put = "/{key}/{value}" }
    "#;
    fs::write(bench.path("t.toml"), target).unwrap();
    let line = format!("run --nodes 1 --faults none --target {}", bench.path("t.toml").display());
    let outcome = bench.call(&line).expect(4);
    assert!(outcome.stdout.contains("SA_RESTART"), "{outcome:?}");
}
