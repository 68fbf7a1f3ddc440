//! A server's own gRPC API, described only by its `.proto` files. The bundled server is the example.

use std::fs;

use crate::harness::{Bench, WHITEWATER};
use crate::mutants::{FEW_KEYS, STALE_LEADER};

const NODES: &str = r#"
ports = ["grpc"]
command = ["BINARY", "server", "--node-id={id}", "--listen={host}:{grpc}", "--data-dir={dir}", "{others.peer}"]
lists.peer = "--peer={id}={host}:{grpc}"
grpc.proto = ["PROTO/kv.proto", "PROTO/admin.proto"]

[status.grpc]
call = "Admin/Status"
leads = { path = "/role", equals = "leader" }
term = "/term"
vote = "/voted_for"

[admin]
transfer = { call = "TransferLeadership", body = { target = "{member.id}" } }
"#;
pub(crate) const CLIENT: &str = r#"
[client.grpc]
read = { call = "Kv/Get", body = { key = "{key}" }, value = "/value/data", absent = { path = "/value/data", present = false }, ok = { path = "/value", present = true } }
write = { call = "Kv/Write", body = { key = "{key}", put.value = "{value}" }, ok = { path = "/written", present = true } }
cas = { call = "Kv/Write", body = { key = "{key}", cas = { expected = "{old}", new = "{new}" } }, swapped = { path = "/written", present = true } }

[[errors]]
path = "/failure/kind"
equals = "NOT_LEADER"
leader = "/failure/leader/node_id"
means = "not-leader"

[[errors]]
path = "/failure"
present = true
means = "unknown"
"#;

/// Writes a target file for the bundled server, with a status and these further sections. Returns its path.
pub(crate) fn target(bench: &Bench, sections: &str) -> String {
    let proto = concat!(env!("CARGO_MANIFEST_DIR"), "/../proto");
    let text = NODES.replace("BINARY", WHITEWATER).replace("PROTO", proto) + sections;
    fs::write(bench.path("t.toml"), text).unwrap();
    bench.path("t.toml").display().to_string()
}

#[test]
#[ignore = "in .ci/run"]
fn a_correct_server_passes_and_a_stale_read_is_found() {
    let bench = Bench::new();
    let target = target(&bench, CLIENT);
    let tried = bench.call(&format!("try {target}")).expect(0);
    assert!(tried.stdout.contains("interpreted as “retry at n"), "{tried:?}");
    let flags = format!("--target {target} --nodes 3 {FEW_KEYS} {}", bench.faults(STALE_LEADER));
    bench.run_decided(&flags).expect(0);
    let found =
        bench.run_decided(&format!("{flags} --server-arg=--mutant=leader-local-read")).expect(1);
    assert_eq!(bench.record()["signature"], "linearizability/stale-read", "{found:?}");
}

#[test]
fn a_wrong_field_is_refused_before_any_node_starts() {
    let bench = Bench::new();
    let target = target(&bench, &CLIENT.replace("put.value", "put.valeu"));
    let refused = bench.call(&format!("try {target}")).expect(2);
    assert!(refused.stderr.contains("line 18: `Put` has no field `valeu`"), "{refused:?}");
}
